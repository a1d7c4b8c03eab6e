"""Writes that remove protection, directly or by moving requests to another route, are impacts. Others are not."""

import json
from typing import Any

import pytest

from support.api import address_list, backend, route, tcp_route
from support.cluster import Cluster
from support.ports import free_port
from support.wait import until
from support.x509 import issue

Document = dict[str, Any]
HOST = "a.example.test"
ADDRESS = "127.0.0.1:9"
BASIC = {"basic": {"users": "ann:{PLAIN}secret\n"}}
JWT = {"secret": "0123456789abcdef0123456789abcdef-test", "audiences": ["app"]}
ROOT = issue("root")
CA, OTHER_CA = (issue(name, ROOT).document()["spec"]["chain"] for name in ("one", "two"))
MTLS = {"policy": "Required", "ca": CA}
PORT = free_port()


@pytest.fixture(name="node", scope="module")
def fixture_node(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("protection"), 1, workers=1).start()
    yield cluster[0]
    cluster.stop()


def clear(node) -> None:
    items = node.api.call("GET", "/v1/export").json()["items"]
    node.api.apply([*items, thing("Namespace", "none")], "?delete=true")


def edit(side: str, **fields: Any) -> Document:
    return {"headers": {side: [{"name": "X-Frame-Options", **fields}]}}


def thing(kind: str, name: str, **spec: Any) -> Document:
    return {"kind": kind, "metadata": {"name": name}, "spec": spec}


def site(name: str, path: str = "/", host: str = HOST, **spec: Any) -> Document:
    """A route that responds with its name, unless it has targets."""
    return thing("Route", name, host=host, path=path, **({} if "to" in spec else {"respond": {"body": name}}) | spec)


def impact(node, change, query: str = "", **options: Any) -> list[str]:
    """Writes, and returns the warnings, on which strict mode, the dry run and the write agree."""
    warnings = node.api.apply(change, f"?dryRun{query}", **options).json().get("warnings", [])
    if warnings:
        refused = node.api.apply(change, f"?strict{query}", expect=409, **options).json()
        assert [error["message"] for error in refused["errors"]] == warnings
    written = node.api.apply(change, f"?{'accept=all' if warnings else 'strict'}{query}", **options).json()
    assert written.get("warnings", []) == warnings
    return warnings


def edge(**tls: Any) -> Document:
    return {"tls": {"termination": "Edge", **tls}}


def jwt(**fields: Any) -> Document:
    return {"auth": {"jwt": {**JWT, **fields}}}


def role(*values: str) -> Document:
    return jwt(require=[{"claim": "role", "values": list(values)}])


def limit(requests: int, **fields: Any) -> Document:
    return {"requests": requests, **fields}


def waf(**fields: Any) -> Document:
    return {"waf": {"backend": "b", **fields}}


def excluding(*rules: str, **scope: Any) -> Document:
    return waf(exclusions=[{"rules": list(rules), **scope}])


def cache_key(**key: Any) -> Document:
    return {"cache": {"key": key}}


def origins(*allowed: str) -> Document:
    return {"cors": {"allowOrigins": list(allowed)}}


REENCRYPT = {"termination": "Reencrypt", "destinationCa": CA}
NETS = ["10.0.0.0/8", "2001:db8::/32"]
# The kind, the stricter spec, the looser spec, and the warning. The way back must not warn.
LOOSENED = [
    ("Route", {"auth": BASIC}, {}, "spec.auth would be removed"),
    ("Route", {"auth": BASIC}, {"auth": {**BASIC, "exempt": NETS}}, "spec.auth.exempt"),
    ("Route", {"auth": {"basic": {**BASIC["basic"], "userHeader": "X-User"}}}, {"auth": BASIC}, "identity header"),
    ("Route", {"auth": {"apiKey": {"keys": [{"name": "a", "sha256": "ab" * 32}]}}}, {}, "spec.auth would"),
    ("Route", {"auth": {"forward": {"backend": "b", "path": "/?group=x"}}}, {"auth": {"forward": {"backend": "b"}}},
     "spec.auth.forward.path"),
    ("Route", role("admin"), jwt(), "spec.auth.jwt.require would be removed"),
    ("Route", role("admin"), role("user", "admin"), "spec.auth.jwt.require would be less strict"),
    ("Route", jwt(issuer="i"), jwt(), "spec.auth.jwt.issuer would be removed"),
    ("Route", jwt(audiences=["a"]), jwt(audiences=["b", "a"]), "spec.auth.jwt.audiences"),
    ("Route", waf(), {}, "spec.waf would be removed"),
    ("Route", waf(), waf(mode="Detect"), "spec.waf would only detect"),
    ("Route", waf(), waf(failOpen=True), "spec.waf.failOpen"),
    ("Route", waf(level=2), waf(), "spec.waf.level"),
    ("Route", waf(), waf(threshold=6), "spec.waf.threshold"),
    ("Route", waf(bodyBytes=9), waf(oversize="Partial"), "spec.waf.oversize"),
    ("Route", waf(oversize="Partial"), waf(oversize="Partial", bodyBytes=9), "spec.waf.bodyBytes"),
    ("Route", waf(), waf(streamTypes=["a/b"]), "spec.waf.streamTypes"),
    ("Route", excluding("5", "7"), excluding("1-9"), "spec.waf.exclusions"),
    ("Route", excluding("5"), excluding("5", tags=["a"]), "spec.waf.exclusions"),
    ("Route", excluding("5", path="/a/b"), excluding("5", path="/a"), "spec.waf.exclusions"),
    ("Route", excluding("5", variables=["ARGS:a"]), excluding("5"), "spec.waf.exclusions"),
    ("Proxy", cache_key(headers=["X-A", "X-B"]), cache_key(headers=["x-b"]), "spec.cache.key.headers would lose"),
    ("Proxy", cache_key(cookies=["lang"]), {"cache": {}}, "spec.cache.key.cookies would lose"),
    ("Proxy", {"cache": {}}, cache_key(ignoreHeaders=["X-User"]), "spec.cache.key.ignoreHeaders"),
    ("Proxy", {"cache": {"requestDirectives": False}}, {"cache": {}}, "spec.cache.requestDirectives"),
    ("Route", {"allowFrom": NETS}, {}, "spec.allowFrom would be removed"),
    ("Route", {"allowFrom": ["10.0.0.0/9"]}, {"allowFrom": NETS[:1]}, "spec.allowFrom would allow more"),
    ("Route", {"denyFrom": NETS}, {"denyFrom": NETS[:1]}, "spec.denyFrom would no longer cover"),
    ("Route", {"allowFrom": ["list:narrow"]}, {"allowFrom": ["list:wide"]}, "spec.allowFrom would allow more"),
    ("Route", {"denyFrom": ["list:wide"]}, {"denyFrom": NETS[:1]}, "spec.denyFrom would no longer cover"),
    ("Settings", {"denyFrom": NETS}, {}, "spec.denyFrom would be removed"),
    ("Settings", {"denyFrom": NETS}, {"denyFrom": ["list:default/narrow"]}, "spec.denyFrom would no longer cover"),
    ("Route", {"match": {"clients": NETS}}, {}, "spec.match.clients"),
    ("Route", {"respond": {"status": 403}}, {}, "spec.respond"),
    ("Route", edge(clientAuth=MTLS), edge(), "spec.tls.clientAuth would be removed"),
    ("Route", edge(clientAuth=MTLS), edge(clientAuth={**MTLS, "policy": "Optional"}), "clientAuth.policy"),
    ("Route", edge(clientAuth=MTLS), edge(clientAuth={**MTLS, "ca": OTHER_CA + CA}), "another CA"),
    ("Route", edge(clientAuth={**MTLS, "subjects": ["CN=a"]}), edge(clientAuth=MTLS), "clientAuth.subjects"),
    ("Route", edge(insecure="Redirect"), edge(insecure="Allow"), "spec.tls.insecure"),
    ("Route", edge(profile="Modern"), edge(), "older TLS versions"),
    ("Route", {**edge(), "hsts": {"maxAge": "1d"}}, edge(), "spec.hsts would be removed"),
    ("Route", {**edge(), "hsts": {"maxAge": "1d"}}, {**edge(), "hsts": {"maxAge": "1h"}}, "spec.hsts.maxAge"),
    ("Proxy", {"tls": REENCRYPT}, edge(), "plaintext"),
    ("Proxy", {"tls": {"termination": "Reencrypt"}}, {"tls": {"termination": "Reencrypt", "verify": "Skip"}},
     "spec.tls.verify"),
    ("Route", {"rateLimit": limit(10)}, {}, "spec.rateLimit would be removed"),
    ("Route", {"rateLimit": limit(10, window="1m")}, {"rateLimit": limit(10)}, "spec.rateLimit would be less"),
    ("Route", {"rateLimits": [limit(9), limit(50, key="Route")]}, {"rateLimits": [limit(9)]}, "spec.rateLimits"),
    ("Route", {"limits": {"connections": 5}}, {"limits": {"connections": 50}}, "tenfold"),
    ("Route", origins("https://a.b.test"), origins("https://*.b.test"), "spec.cors.allowOrigins"),
    ("Route", {"headers": {"request": [{"name": "X-User", "action": "Delete"}]}}, {}, "spec.headers.request"),
    ("Route", {"headers": {"response": [{"name": "X-Frame-Options", "value": "DENY"}]}}, {}, "security header"),
    *((kind, edit(side, **fields), edit(side, **fields, when={"methods": ["GET"]}), "only under a new condition")
      for kind in ("Route", "Settings")
      for side, fields in (("request", {"action": "Delete"}), ("request", {"value": "1"}),
                           ("response", {"value": "1"}))),
    ("Route", edit("request", action="Delete", when={"clients": NETS}), {}, "no longer delete"),
    ("TcpRoute", {"allowPeers": NETS}, {}, "spec.allowPeers"),
    ("TcpRoute", {"addresses": ["127.0.0.2"]}, {}, "spec.addresses"),
    ("Listener", {"namespaces": ["a"]}, {"namespaces": ["*"]}, "spec.namespaces"),
    ("Listener", {"addresses": ["127.0.0.2"]}, {}, "spec.addresses"),
    ("Listener", {"denyPeers": NETS}, {}, "spec.denyPeers would be removed"),
    ("Backend", {"tls": {"serverName": "b.test"}}, {}, "spec.tls would be removed"),
    ("Backend", {"tls": {"serverName": "b.test"}}, {"tls": {"verify": "Skip"}}, "spec.tls.verify"),
    ("Backend", {"wafOnly": True}, {}, "spec.wafOnly"),
    ("Backend", {"allowNamespaces": ["a"]}, {"allowNamespaces": ["*"]}, "every namespace"),
    ("Namespace", {"endpointPolicy": {"deny": NETS}}, {}, "spec.endpointPolicy.deny"),
    ("Namespace", {"cacheBytes": 0}, {}, "spec.cacheBytes would be removed"),
    ("Settings", {"cache": {"namespaceBytes": 1000}}, {"cache": {"namespaceBytes": 10000}}, "tenfold"),
    ("Settings", {"endpointPolicy": {"clusterListeners": "Deny"}}, {}, "clusterListeners"),
    ("Settings", {"trustedProxies": NETS}, {}, "spec.trustedProxies would be removed"),
    ("Settings", {"trustedProxies": NETS[:1]}, {"trustedProxies": NETS}, "spec.trustedProxies would cover more"),
    ("Settings", {"tls": {"profile": "Modern"}}, {}, "spec.tls.profile"),
    ("Settings", {"admission": {"deniedDomains": ["x.test"]}}, {"admission": {"deniedDomains": ["a.x.test"]}},
     "deniedDomains"),
    ("Settings", {}, {"admission": {"ownership": "Shared"}}, "spec.admission.ownership"),
    ("Settings", {"requiredHsts": [{"domains": ["x.test"]}]}, {}, "spec.requiredHsts"),
    ("Settings", {"encryptForwarding": True}, {}, "spec.encryptForwarding"),
]
# Neither direction may warn.
EQUIVALENT = [
    ("Route", {"auth": BASIC}, {"auth": {"basic": {"users": "ann:{PLAIN}new\nbob:{PLAIN}x\n", "realm": "R"}}}),
    ("Route", {"auth": BASIC}, jwt()),
    ("Route", edit("response", value="1", when={"clients": NETS}), edit("response", value="2", when={"clients": NETS})),
    ("Proxy", cache_key(headers=["X-A"], cookies=["a"]), {}),
    ("Proxy", cache_key(headers=["X-A"], query=["a"]), cache_key(headers=["x-a"], ignoreCookies=["*"])),
    ("Route", jwt(issuer="i", audiences=["a", "b"]), jwt(issuers=[{"issuer": "i", "audiences": ["b", "a"]}])),
    ("Route", {"allowFrom": NETS}, {"allowFrom": [NETS[1], "10.128.0.0/9", "10.0.0.0/9"]}),
    ("Route", {"allowFrom": NETS[:1], "denyFrom": ["10.0.0.0/9"]}, {"allowFrom": ["10.128.0.0/9"]}),
    ("Route", {"allowFrom": NETS}, {"allowFrom": ["list:wide"]}),
    ("Settings", {"denyFrom": NETS}, {"denyFrom": ["list:default/narrow", NETS[1]]}),
    ("Route", {"rateLimit": limit(10)}, {"rateLimits": [limit(900, window="1m")]}),
    ("Route", edge(clientAuth={**MTLS, "ca": CA + OTHER_CA}), edge(clientAuth={**MTLS, "ca": f"{OTHER_CA}\n{CA}"})),
    ("Route", {"respond": {"status": 503}}, {"timeouts": {"client": "1s"}}),
    ("Route", origins("https://a.test", "https://b.test"), origins("https://b.test", "https://a.test")),
    ("Settings", {"trustedProxies": NETS}, {"trustedProxies": NETS[::-1], "timeouts": {"server": "1h"}}),
]


def document(kind: str, spec: Document) -> Document:
    if kind in ("Route", "Proxy"):
        return site("x", **({"to": [{"backend": "b"}]} if kind == "Proxy" else {}), **spec)
    if kind == "TcpRoute":
        return thing(kind, "x", port=PORT, to=[{"backend": "b"}], **spec)
    if kind == "Listener":
        return thing(kind, "x", port=PORT, **spec)
    return thing(kind, "default" if kind == "Settings" else "x", **spec)


def test_each_loosened_field_warns_and_tightening_does_not(node):
    clear(node)
    node.api.apply([backend("b", ADDRESS), site("other", host="other.test"),
                    address_list("narrow", NETS[0]), address_list("wide", *NETS)])
    for kind, strict, loose, text in LOOSENED:
        node.api.apply(document(kind, strict))
        warnings = impact(node, document(kind, loose))
        assert len(warnings) == 1 and "loses protection: " in warnings[0] and text in warnings[0], (strict, warnings)
        back = node.api.apply(document(kind, strict), "?dryRun").json()
        assert "warnings" not in back, (strict, back["warnings"])
        node.api.apply(document(kind, loose), "?delete")
    for kind, first, second in EQUIVALENT:
        node.api.apply(document(kind, first))
        assert impact(node, document(kind, second)) + impact(node, document(kind, first)) == [], (first, second)
        node.api.apply(document(kind, first), "?delete")


def test_a_list_warns_as_the_fields_that_name_it(node):
    ref = ["list:default/nets"]
    narrow, wide = address_list("nets", NETS[0]), address_list("nets", *NETS)
    for kind, spec, strict, loose, text in [
        *(("Route", spec, narrow, wide, "more addresses in Route default/x") for spec in (
            {"allowFrom": ref}, {"match": {"clients": ref}}, {"auth": {**BASIC, "exempt": ref}},
            {"rateLimit": limit(1, exempt=ref)}, {"clientAddress": {"trustedProxies": ref}})),
        ("Proxy", {"cache": {"purgeFrom": ref}}, narrow, wide, "more addresses in Route default/x"),
        ("Route", {"denyFrom": ref}, wide, narrow, "no longer cover some addresses in Route default/x"),
        ("TcpRoute", {"allowPeers": ref}, narrow, wide, "more addresses in TcpRoute default/x"),
        ("Listener", {"denyPeers": ref}, wide, narrow, "no longer cover some addresses in Listener x"),
        ("Settings", {"denyFrom": ref}, wide, narrow, "no longer cover some addresses in Settings default"),
        ("Settings", {"trustedProxies": ref}, narrow, wide, "more addresses in Settings default"),
    ]:
        clear(node)
        node.api.apply([backend("b", ADDRESS), strict, document(kind, spec)])
        warnings = impact(node, loose)
        assert len(warnings) == 1 and "default/nets loses protection" in warnings[0] and text in warnings[0], warnings
        assert len(impact(node, strict)) == ("match" in spec), "only there may another route take the clients"
    clear(node)
    assert impact(node, wide) + impact(node, narrow) + impact(node, wide) == [], "no object names it"
    node.api.apply(OPEN)
    assert "every IPv4 or IPv6 address" in impact(node, thing("Settings", "default", denyFrom=["0.0.0.0/0"]))[0]


def locked(name: str, path: str = "/", host: str = HOST, **spec: Any) -> Document:
    return site(name, path, host, auth=BASIC, **spec)


def broken(name: str, path: str = "/", host: str = HOST, **spec: Any) -> Document:
    return site(name, path, host, to=[{"backend": "typo"}], **spec)


def gone(item: Document) -> Document:
    return {**item, "deleted": True}


OPEN, ADMIN, WILD = site("open"), locked("admin", "/admin"), "*.example.test"
DENY = site("deny", "/admin", respond={"status": 403})
TAKES = "would take requests without the same spec."
CANARY = {"headers": [{"name": "X-Canary", "value": "1"}]}
# The routes, the change, a request, its status before and after, and the warning or None.
MOVES = [
    ([OPEN, ADMIN], [gone(ADMIN)], "/admin", 401, 200, f"admin loses protection: Route default/open {TAKES}auth"),
    ([OPEN, ADMIN], [locked("admin", "/staff")], "/admin", 401, 200, TAKES),
    ([OPEN, ADMIN], [locked("admin", "/admin", pathType="Exact")], "/admin/x", 401, 200, TAKES),
    ([OPEN, ADMIN], [locked("admin", "/admin", match={"methods": ["POST"]})], "/admin", 401, 200, TAKES),
    ([OPEN, ADMIN], [locked("admin", "/admin", match={"query": [{"name": "a", "type": "Present", "invert": True}]})],
     "/admin?a", 401, 200, TAKES),
    ([OPEN, ADMIN], [locked("admin", "/admin", match={"clients": NETS})], "/admin", 401, 200, TAKES),
    ([OPEN, ADMIN], [locked("admin", "/admin", "b.test")], "/admin", 401, 200, TAKES),
    ([OPEN, ADMIN, issue(HOST, ROOT).document()], [locked("admin", "/admin", listeners=["https"], **edge())],
     "/admin", 401, 200, TAKES),
    ([OPEN, DENY], [gone(DENY)], "/admin", 403, 200, TAKES + "respond"),
    ([OPEN, locked("re", "/(a|b)/[0-9]+", pathType="Regex")], [locked("re", "/a/[0-9]+", pathType="Regex")],
     "/b/1", 401, 200, TAKES),
    ([site("wild", host=WILD), ADMIN], [gone(ADMIN)], "/admin", 401, 200, "Route default/wild"),
    ([site("any", host="*"), locked("wild", host=WILD)], [gone(locked("wild"))], "/", 401, 200, "Route default/any"),
    ([site("wild", host="**.test"), locked("b", host="b.x", aliases=[HOST])], [locked("b", host="b.x")],
     "/", 401, 200, TAKES),
    ([ADMIN], [site("new", "/admin/x")], "/admin/x", 401, 200, TAKES),
    ([ADMIN], [site("new", priority=1)], "/admin", 401, 200, TAKES),
    ([ADMIN], [site("new", "/admin", match=CANARY)], "/admin", 401, 200, TAKES),
    ([ADMIN], [site("new", r".*\.php", pathType="Regex")], "/admin/a.php", 401, 200, TAKES),
    ([ADMIN], [gone(ADMIN), site("renamed", "/admin")], "/admin", 401, 200, TAKES),
    ([site("office", allowFrom=NETS)], [site("new", "/x")], "/x", 403, 200, TAKES + "allowFrom"),
    ([locked("wild", host=WILD)], [site("new")], "/", 401, 200, TAKES),
    ([locked("wild", host=WILD), site("b", host="b.x")], [site("b", host="b.x", aliases=[HOST])], "/", 401, 200, TAKES),
    ([OPEN], [broken("api", "/api")], "/api", 200, 503, "Backend default/typo would not exist (Route default/api)"),
    ([OPEN], [broken("api", priority=1)], "/", 200, 503, "default/typo"),
    ([OPEN], [broken("api", match=CANARY)], "/", 200, 503, "default/typo"),
    ([site("wild", host=WILD)], [broken("api")], "/", 200, 503, "default/typo"),
    ([site("any", host="*")], [broken("api")], "/", 200, 503, "default/typo"),
    ([OPEN], [backend("typo"), broken("api", "/api")], "/api", 200, 503, "no usable endpoint"),
    ([OPEN, broken("api", "/api", "b.test")], [broken("api", "/api")], "/api", 200, 503, "default/typo"),
    ([site("wild", host=WILD)], [site("api", "/api")], "/", 200, 404, "a narrower host"),
    ([ADMIN], [gone(ADMIN)], "/admin", 401, 404, None),
    ([ADMIN], [OPEN], "/admin", 401, 401, None),
    ([ADMIN], [site("new", "/administrator")], "/admin", 401, 401, None),
    ([ADMIN], [locked("new", "/admin/x")], "/admin/x", 401, 401, None),
    ([OPEN, ADMIN], [gone(ADMIN), locked("renamed", "/admin")], "/admin", 401, 401, None),
    ([OPEN, ADMIN], [locked("admin", "/admin", priority=5, pathType="StringPrefix")], "/admin", 401, 401, None),
    ([OPEN, ADMIN], [gone(OPEN), gone(ADMIN)], "/admin", 401, 404, None),
    ([OPEN, ADMIN, locked("deep", "/admin/x")], [gone(locked("deep"))], "/admin/x", 401, 401, None),
    ([locked("all"), site("public", "/public")], [site("public", "/public/x")], "/public", 200, 401, None),
    ([site("wild", host=WILD), ADMIN, locked("all")], [gone(ADMIN)], "/admin", 401, 401, None),
    ([site("any", host="*", respond={"status": 404})], [OPEN], "/", 404, 200, None),
    ([site("rest", respond={"status": 403})], [site("new", "/x")], "/x", 403, 200, None),
    ([OPEN], [ADMIN], "/admin", 200, 401, None),
    ([ADMIN], [broken("api", "/api")], "/api", 404, 503, None),
]


def labeled(item: Document) -> Document:
    return {**item, "metadata": {**item["metadata"], "labels": {"app": "x"}}}


def test_requests_that_move_to_another_route(node):
    """The data plane confirms each case. Deletions are part of a prune."""
    def status(path: str, expected: int) -> None:
        until(lambda: node.get(HOST, path, headers={"X-Canary": "1"}).status == expected, f"{path}: {expected}")

    anchor = labeled(backend("anchor"))
    for routes, change, path, before, after, text in MOVES:
        clear(node)
        deleted = {item["metadata"]["name"] for item in change if "deleted" in item}
        node.api.apply([labeled(item) if item["metadata"]["name"] in deleted else item for item in routes])
        status(path, before)
        warnings = impact(node, [anchor, *(item for item in change if "deleted" not in item)], "&prune&selector=app")
        status(path, after)
        assert len(warnings) == (text is not None) and all(text in line for line in warnings), (change, warnings)


def test_targets_tls_and_ports(node):
    clear(node)
    node.api.apply([backend("b", ADDRESS), route("r", HOST, "b", **edge(insecure="Redirect")),
                    tcp_route("first", PORT, "b", allowFrom=NETS), tcp_route("second", PORT, "b")])
    targets = [{"backend": "b", "weight": 90}, {"backend": "typo", "weight": 10}]
    assert "default/typo would not exist" in impact(node, site("r", to=targets, **edge(insecure="Redirect")))[0]
    assert "no longer accept HTTPS (Route default/plain)" in impact(node, site("plain", "/x"))[0]
    assert impact(node, tcp_route("first", PORT, "b"), "&delete") == [
        "TcpRoute default/first loses protection: TcpRoute default/second would take the port without the same "
        "spec.allowFrom"]
    node.api.apply(tcp_route("second", PORT, "b", addresses=["127.0.0.2", "127.0.0.3"], allowFrom=NETS))
    split = [tcp_route("second", PORT, "b", addresses=["127.0.0.2"], allowFrom=NETS),
             tcp_route("third", PORT, "b", addresses=["127.0.0.3"])]
    (warning,) = impact(node, split)
    assert "TcpRoute default/third would take the port without the same spec.allowFrom" in warning


def test_a_further_host_needs_the_routes_that_protect_its_backend(node):
    to, other, www = [{"backend": "b"}], [{"backend": "other"}], "www.example.test"
    app, admin = site("app", to=to), locked("admin", "/admin", to=to)
    aliased = site("app", to=to, aliases=[www])
    opens = f"would serve its paths on {www} without the same spec."
    for routes, change, text in [
        ([app, admin], [aliased], f"Route default/admin loses protection: Route default/app {opens}auth"),
        ([app, admin], [site("app", host=www, to=to)], opens),
        ([app, admin], [site("new", host=www, to=to)], opens),
        ([app, admin, site("new", host=www, to=other)], [site("new", host=www, to=to)], opens),
        ([app, admin, site("new", "/api", www, to=to)], [site("new", host=www, to=to)], opens),
        ([app, admin, site("new", "/api", www, to=to)], [site("new", "/v2", www, to=to)], None),
        ([app, admin, site("new", host=www, to=other)], [site("new", host=www, to=other + to)], opens),
        ([app, admin, site("new", host=www, to=[*other, {**to[0], "weight": 0}])],
         [site("new", host=www, to=other + to)], opens),
        ([app, admin], [site("new", host=www, to=other, fallback=to[0])], opens),
        ([site("app", to=to, listeners=["http", "late"]), admin], [thing("Listener", "late", port=free_port())],
         f"would serve its paths on {HOST} without the same spec.auth"),
        ([site("app", to=to, listeners=["http", "late"]), locked("admin", "/admin", to=to, listeners=["http", "late"])],
         [thing("Listener", "late", port=free_port())], None),
        *(([app, admin, site("cover", path, www, to=other), site("new", host=www, to=to)],
           [site("cover", "/elsewhere", www, to=other)], text) for path, text in (("/admin", opens), ("/blog", None))),
        ([app, DENY], [aliased], opens + "respond"),
        ([app, admin], [aliased, locked("admin", "/admin", to=to, aliases=[www])], None),
        ([app, admin], [site("new", host=www, to=to), locked("new-admin", "/admin", www, to=to)], None),
        ([app, admin], [site("new", "/public", www, to=to)], None),
        ([app, admin], [locked("new", host=www, to=to)], None),
        ([aliased, admin], [site("app", to=to, aliases=[www], timeouts={"server": "9s"})], None),
        ([app, admin, site("public", host="b.test", to=to)], [site("new", host=www, to=to)], None),
    ]:
        clear(node)
        node.api.apply([backend("b", ADDRESS), backend("other", ADDRESS), *routes])
        warnings = [line for line in impact(node, change) if text is None or "avoid the rules" not in line]
        assert len(warnings) == (text is not None) and all(text in line for line in warnings), (change, warnings)
    clear(node)
    node.api.apply([backend("b", ADDRESS), backend("other", ADDRESS), app, locked("admin", "/admin", to=other)])
    (warning,) = impact(node, [aliased])
    assert f"requests for {www} avoid the rules of Route default/admin" in warning


def test_protection_that_lies_outside_the_routes_own_fields(node):
    inner = thing("Listener", "inner", port=free_port(), allowPeers=["10.0.0.0/8"])
    outer = thing("Listener", "outer", port=free_port())
    proxies = thing("Settings", "default", trustedProxies=["10.0.0.0/24"])
    refusing = site("r", "/admin", to=[{"respond": {"status": 403}}])

    def trusting(*networks):
        return site("r", clientAddress={"trustedProxies": networks})

    for objects, change, text in [
        ([inner, outer, site("r", listeners=["inner"])], site("r", listeners=["inner", "outer"]), "allows more peers"),
        ([inner, outer, site("r", listeners=["outer"])], site("r", listeners=["inner", "outer"]), None),
        ([inner, site("r", listeners=["inner", "outer"])], outer, "allows more peers"),
        ([proxies, trusting("10.0.0.0/24")], site("r"), None),
        ([proxies, trusting("10.0.0.0/25")], site("r"), "would cover more addresses"),
        ([proxies, site("r")], trusting("10.0.0.0/8"), "would cover more addresses"),
        ([proxies, site("r")], trusting("10.0.0.0/25"), None),
        ([site("r")], trusting("0.0.0.0/1", "128.0.0.0/1"), "would cover every address"),
        ([refusing], site("r", "/admin"), "would no longer refuse"),
        ([refusing], site("new", "/admin/x"), "would take requests"),
        ([thing("Settings", "default", mergeSlashes=True)], thing("Settings", "default"), "mergeSlashes"),
    ]:
        clear(node)
        node.api.apply(objects)
        warnings = impact(node, [change])
        assert len(warnings) == (text is not None) and all(text in line for line in warnings), (change, warnings)


def test_edits_that_lock_clients_out(node):
    for before, after, text in [
        ({}, edge(), "plain HTTP would get 404"),
        (edge(insecure="Allow"), edge(), "plain HTTP would get 404"),
        (edge(insecure="Redirect"), edge(), "plain HTTP would get 404"),
        ({}, edge(insecure="Redirect"), None),
        ({"auth": BASIC}, {"auth": {"basic": {"users": ""}}}, "no user or key"),
        ({"auth": BASIC}, {"auth": {"basic": {"users": "# nobody\n\n"}}}, "no user or key"),
        ({"auth": BASIC}, {"auth": {"basic": {}}}, None),  # the stored users stay
        ({}, {"auth": {"basic": {}}}, "no user or key"),
        ({"aliases": ["b.test"]}, {}, "spec.aliases would be removed (Route default/x at its alias b.test)"),
        ({"aliases": ["b.test", "c.test"]}, {"aliases": ["b.test"]}, None),
    ]:
        clear(node)
        node.api.apply([issue(HOST, ROOT).document(), site("x", **before)])
        warnings = impact(node, site("x", **after))
        assert len(warnings) == (text is not None) and all(text in line for line in warnings), (after, warnings)
    refused = node.api.apply(thing("Node", "r1", drain=True), "?strict", expect=409).json()
    assert "the last node in service" in refused["errors"][0]["message"]


def test_inherited_values_count(node):
    clear(node)
    shared = {"hsts": {"maxAge": "1d"}, "tls": {"profile": "Modern", "clientAuth": MTLS}}
    node.api.apply(site("r", hsts=shared["hsts"], **edge(**shared["tls"])))
    assert impact(node, [thing("Settings", "default", **shared), site("r", **edge())]) == []
    assert "clientAuth would be turned off" in impact(node, site("r", **edge(clientAuth={"policy": "Off"})))[0]
    assert len(impact(node, thing("Settings", "default"), "&delete")) == 3


def test_patch_rollback_and_parts(node):
    clear(node)
    node.api.apply(OPEN)
    node.api.apply(locked("open"))
    warning = "Route default/open loses protection: spec.auth would be removed"
    assert warning in node.api.call("PATCH", "/v1/namespaces/default/routes/open?strict", {"spec": {"auth": None}},
                                    headers={"Content-Type": "application/merge-patch+json"}, expect=409).text
    for words in (["rollback", "route", "open"], ["apply", "-f", "-", "--in-parts"]):
        result = node.ctl(*words, "--strict", stdin=json.dumps(OPEN))
        assert result.returncode == 1 and warning in result.stderr
    assert warning in node.ctl("diff", "-f", "-", stdin=json.dumps(OPEN)).stderr
    result = node.ctl("apply", "-f", "-", "--in-parts", "--yes", "-o", "json", stdin=json.dumps(OPEN))
    assert result.returncode == 0 and json.loads(result.stdout)["warnings"] == [warning]
    # The Backend fills the first part, which the dry run of the second does not store.
    many = backend("many", *(f"127.0.0.1:{port}" for port in range(1, 500)))
    manifest = json.dumps([route("api", HOST, "many", path="/api"), many])
    result = node.ctl("apply", "-f", "-", "--in-parts", "--strict", stdin=manifest)
    assert result.returncode == 0 and "writing in parts" in result.stderr, result.stderr


@pytest.mark.long
def test_thousands_of_harmless_paths_do_not_warn(node):
    clear(node)
    node.api.apply(site("any", host="*"))
    for batch in "ab":
        assert impact(node, [OPEN, ADMIN, *(site(f"{batch}{i}", f"/{batch}/{i}") for i in range(3000))]) == []
    assert TAKES in impact(node, site("hole", "/admin/x"))[0]


@pytest.mark.scale
def test_deletions_on_a_large_host_are_bounded(node):
    clear(node)
    routes = [site(f"r{i}", f"/{i}/", to=[{"backend": "b"}]) for i in range(1500)]
    node.api.apply([thing("Backend", "b", endpoints=[{"address": "192.0.2.1:80"}]), *routes])

    def warnings(deleted):
        return node.api.apply(deleted, "?dryRun&delete").json().get("warnings", [])

    assert warnings(routes) == warnings(routes[:50]) == []  # no route is left to compare, or few are deleted
    assert "too many paths to check" in warnings(routes[1:])[0]


def test_a_tenant_learns_nothing_about_other_namespaces(node):
    clear(node)
    made = node.api.call("POST", "/v1/tokens", thing("Token", "t", role="Editor", namespace="default")).json()
    tenant = {"headers": {"Authorization": "Bearer " + made["secret"]}}
    node.api.grant("default", WILD)
    for wildcard in (locked("secret", host=WILD), site("secret", host=WILD)):
        node.api.apply({**wildcard, "metadata": {"namespace": "other", "name": "secret"}})
        taken = "Route default/api loses protection: it would take traffic that another namespace protects"
        assert impact(node, broken("api", "/api"), **tenant) == [taken] * ("auth" in wildcard["spec"])
        assert impact(node, locked("api"), **tenant) == []
        assert "Route default/api loses protection" in impact(node, site("new", "/x"), **tenant)[0]
        assert impact(node, [site("api"), site("new")], "&delete", **tenant) == [
            "Route default/api loses protection: a route of another namespace would take its traffic"]
