"""A sample for each row of FILTER_TABLE, and sets of samples that cover every pair.

A name with a colon is a further sample of its row. A name that starts with a colon is a feature without a filter.
"""

import itertools
import random
import re
from pathlib import Path

from support.auth import SECRET
from support.cluster import TOP

USERS = ("user1", "user2")


def secret_of(user):
    return f"secret-of-{user}-0123456789"


def _edit(name, **more):
    return [{"name": f"X-Edit-{name}", "value": "%{method}", **more}]


def _service(name, **more):
    return {"backend": name, "namespace": "services", **more}


def _jwt(**source):
    return {"auth": {"jwt": {"secret": SECRET, "claimHeaders": _CLAIMS, **source}}}


def _api_key(**source):
    keys = [{"name": user, "key": secret_of(user)} for user in USERS]
    return {"auth": {"apiKey": {"userHeader": "X-User", "keys": keys, **source}}}


_CLAIMS = [{"claim": "sub", "header": "X-User"}]
_GET = {"methods": ["GET"], "clients": ["127.0.0.0/8"], "paths": [{"match": "/.*"}]}
_NEVER = {"headers": [{"name": "X-Absent", "type": "Present"}]}
_LIMIT = {"requests": 1000000, "scope": "Node"}

# FeatureSite adds what depends on a port, and the Backend of `target`.
ROUTE = {
    ":proxies": {"forwarded": "Trusted", "clientAddress": {"trustedProxies": ["127.0.0.0/8"]}},
    "untraced": {"tracing": False},
    "access_log": {"captures": {"request": [{"name": name, "maxLength": 1000}
                                            for name in ("Authorization", "Cookie", "X-API-Key")]}},
    "always_headers": {"headers": {"response": _edit("Always", always=True)}},
    "header_conditions": {"headers": {
        "request": [*_edit("Get", when=_GET), *_edit("Never", when=_NEVER)],
        "response": [*_edit("Get", when=_GET, always=True), *_edit("Never", when=_NEVER)]}},
    "unusual_headers": {"dropUnusualHeaders": True},
    "error_pages": {"errorPages": [{"status": status, "body": "static page"} for status in (401, 500)]},
    "error_backend": {"errorBackend": _service("errors"), "interceptErrors": [401, 403, 500, 502]},
    "compression": {"compression": {}},
    "sticky": {"sticky": {}},
    "hsts": {"hsts": {"maxAge": "1h"}},
    "cors": {"cors": {"allowOrigins": ["https://other.test"]}},
    "deny_methods": {"denyMethods": ["TRACE"]},
    "access": {"denyFrom": ["192.0.2.0/24"]},
    "access:list": {"allowFrom": ["list:services/loopback"]},
    "cors_preflight": {"cors": {"allowOrigins": ["https://other.test"], "allowMethods": ["GET", "POST"]}},
    "rate_limit": {"rateLimits": [{**_LIMIT, "connections": 1000}]},
    "rate_limit:paced": {"rateLimits": [{"requests": 500, "burst": 100000, "delayAfter": 1}]},
    "rate_limit_headers": {"rateLimits": [{**_LIMIT, "key": "Route", "responseHeaders": True}]},
    "body_limit": {"limits": {"bodyBytes": 1 << 20}},
    "auth_basic": {"auth": {"basic": {"userHeader": "X-User", "users": "".join(
        f"{user}:{{PLAIN}}{secret_of(user)}\n" for user in USERS)}}},
    "auth_forward": {"auth": {"forward": _service("auth", responseHeaders=["X-User"], userFrom="X-User",
                                                  timeout="1m")}},
    "auth_jwt": _jwt(),
    "auth_jwt:cookie": _jwt(cookie="token"),
    "auth_api_key": _api_key(),
    "auth_api_key:query": _api_key(query="key"),
    "auth_oidc": {"auth": {"oidc": {"clientId": "app", "clientSecret": "client-secret", "claimHeaders": _CLAIMS}}},
    "user_rate_limit": {"rateLimits": [{**_LIMIT, "key": "User"}]},
    "waf": {"waf": _service("waf", timeout="1m")},
    "mirror": {"mirrors": [_service("mirror")]},
    "redirect": {"redirect": {"scheme": "Https", "host": "moved.test", "port": 443, "status": 308}},
    "upgrades": {"upgrades": False},
    "buffer_requests": {"bufferChunkedRequests": True},
    "fallback": {"fallback": _service("fallback")},
    "fallback:used": {"fallback": _service("fallback"), "target": {"backend": "dead"}},
    "hash_key": {"hashKey": "%{host}%{path}"},
    "request_headers": {"headers": {"request": _edit("Route")}},
    "target_headers": {"target": {"headers": {"request": _edit("Target"), "response": _edit("Target")}}},
    "fallback_headers": {"fallback": _service("fallback", requestHeaders=_edit("Fallback"))},
    "response_headers": {"headers": {"response": _edit("Route")}},
    "cookie_attributes": {"headers": {"cookies": [{"httpOnly": True}]}},
    "respond": {"respond": {"status": 202, "body": "fixed"}},
    "rewrite_response": {"rewrite": {"responses": True}},
    "intercept_errors": {"interceptErrors": [500]},
    "rewrite": {"rewrite": {"replacePrefix": "/v2/"}},
    "cache": {"cache": {"defaultTtl": "1m"}},
    "purge_method": {"cache": {"purgeFrom": ["127.0.0.0/8"]}},
    ":retries": {"retries": {"attempts": 2, "on": ["ConnectFailure", "Reset", "Status"], "statuses": [500],
                             "backoff": "1ms"}},
    ":timeouts": {"timeouts": {"request": "5m"}},
}
SETTINGS = {
    "merge_slashes": {"mergeSlashes": True},
    "trusted_proxies": {"trustedProxies": ["127.0.0.0/8"]},
    "request_id": {"uniqueId": {"header": "X-Request-Id"}},
    "settings_always_headers": {"headers": {"response": _edit("Settings-Always", always=True)}},
    "settings_header_conditions": {"headers": {"request": _edit("Settings-Get", when=_GET),
                                               "response": _edit("Settings-Get", when=_GET, always=True)}},
    "header_case": {"headerNameCase": ["X-EDITS"]},
    "settings_request_headers": {"headers": {"request": _edit("Settings")}},
    "settings_response_headers": {"headers": {"response": _edit("Settings")}},
    "settings_cookie_attributes": {"headers": {"cookies": [{"sameSite": "Lax"}]}},
    "tracing": {"tracing": {"percent": 100}},
    "alt_svc": {"tls": {"http3": True}},
    "cache_settings": {"cache": {"sizeBytes": 32 << 20}, "headers": {"request": _edit("Added", action="Add")}},
    ":deny_from": {"denyFrom": ["192.0.2.0/24", "list:services/nobody"]},
    ":encryption": {"encryptForwarding": True},
}
IMPLIED = {"oidc_cookies": "auth_oidc"}  # rows that only run together with another one
NAMES = [*ROUTE, *SETTINGS]
AUTH = [name for name in ROUTE if name.startswith("auth_")]
LOCAL = {"redirect": 308, "respond": 202}  # these respond without an endpoint
_NEED_ENDPOINT = ("fallback", "fallback:used", "fallback_headers", "target_headers", "rewrite", "rewrite_response",
                  "mirror", "cache", "purge_method", "error_backend",
                  "intercept_errors", "upgrades", "unusual_headers", "hash_key", ":retries")
CONFLICTS = [*itertools.combinations(AUTH, 2), tuple(LOCAL), *itertools.product(LOCAL, _NEED_ENDPOINT)]


def row_of(name):
    return name.partition(":")[0]


def filter_names():
    """Maps each row of FILTER_TABLE to the name that explain shows, which is empty for a row without hooks."""
    proxy = Path(TOP, "node/proxy")
    source = "".join(path.read_text() for path in proxy.glob("*/*.c"))
    names = dict(re.findall(r'^FILTER\((\w+)\) = \{\s*(?:\.name = "(.*?)")?', source, re.M))
    table = (proxy / "exchange/filter_table.h").read_text()
    return {row: names[row] for row in re.findall(r"^ +X\((\w+)\)", table, re.M)}


def merge(one, other):
    if isinstance(one, dict):
        return {**one, **{key: merge(one.get(key), value) for key, value in other.items()}}
    return one + [item for item in other if item not in one] if isinstance(one, list) else other


def random_set(rng, required=(), excluded=()):
    """Returns features that apply accepts together. Those of AUTH and LOCAL come only from `required`."""
    chosen, density = set(required), rng.uniform(0.2, 1)
    barred = {*excluded, *AUTH, *LOCAL, *(name for pair in CONFLICTS if chosen.intersection(pair) for name in pair)}
    chosen |= {name for name in NAMES if name not in barred and rng.random() < density}
    return chosen if chosen.intersection(AUTH) else chosen - {"user_rate_limit"}


def _pairs_in(chosen):
    """A feature that keeps requests from their endpoint hides the others, so only its own pairs count."""
    hiding = chosen & {*LOCAL, "fallback:used"}
    return {(one, other, other in chosen) for one in chosen for other in NAMES
            if one != other and hiding <= {one, other}}


def covering_sets():
    """Returns a covering array: each feature occurs with every other one that it allows, and without it."""
    rng = random.Random(1)
    missing = {(one, other, both) for one, other in itertools.permutations(NAMES, 2) for both in (True, False)}
    missing -= {(*order, True) for pair in CONFLICTS for order in (pair, pair[::-1])}
    sets = []
    while missing:
        one, other, both = min(missing)
        required, excluded = ({one, other}, []) if both else ({one}, [other])
        methods = [[]] if required.intersection(AUTH) else [[], *([name] for name in AUTH if name != other)]
        best = max((random_set(rng, [*required, *rng.choice(methods)], [*excluded, "fallback:used"])
                    for _ in range(30)), key=lambda chosen: len(_pairs_in(chosen) & missing))
        missing -= _pairs_in(best)
        sets.append(best)
    return sets
