"""Every field of the Policy CRD on every shape of rule and target, with objects that arrive in a shuffled order."""

import random

import pytest

import lab
from gateways import https, listener, match, open_site, rule
from objects import ingress, make, nginx, policy, route, udp_service
from support.wait import until

SERVICE = {"name": "p1"}
SAMPLES = {
    "route": {
        "tls": {"profile": "Modern"}, "timeouts": {"server": "9s"}, "forwarded": "Never", "hsts": {"maxAge": "1h"},
        "headers": {"response": [{"name": "X-A", "value": "b"}]}, "cors": {"allowOrigins": ["capacitor://localhost"]},
        "allowFrom": ["192.0.2.0/24"], "denyFrom": ["127.0.0.0/8"], "denyMethods": ["GET"],
        "limits": {"connections": 900}, "sticky": {"cookie": "id"}, "retries": {"backoff": "5ms"}, "accessLog": False,
        "captures": {"request": [{"name": "X-A"}]}, "errorPages": [{"status": 502, "body": "later"}],
        "compression": {"mimeTypes": ["text/css"]}, "auth": {"basic": {"users": "ann:{PLAIN}pw"}},
        "rateLimits": [{"requests": 9000}], "interceptErrors": [502], "errorBackend": {"backend": SERVICE},
        "dropUnusualHeaders": False, "upgrades": False, "clientAddress": {"trustedProxies": ["192.0.2.0/24"]},
        "waf": {"backend": SERVICE, "failOpen": True}, "tracing": False, "cache": {"maxTtl": "1m"},
        "bufferChunkedRequests": True, "hashKey": "%{host}%{path}"},
    "backend": {
        "balance": "LeastConn", "hash": {"on": "Header", "name": "X-A"}, "healthCheck": {"type": "Http", "path": "/"},
        "passiveCheck": {"failures": 9}, "limits": {"requestsPerEndpoint": 90}, "slowStart": "1s",
        "protocol": "Http1", "tls": {"verify": "Skip"}, "proxyProtocol": "V1", "pool": {"idlePerEndpoint": 9},
        "panicPercent": 9, "resolveInterval": "9s", "resolveHold": "9s", "proxyTlvs": ["Authority"],
        "orderedBackups": True, "preferZone": True, "lenientResponses": True, "waitForEndpoint": "1s",
        "backupOnlyWhenDown": True, "waitForRestart": "1s", "connectFailureStatus": 503, "sendContinue": True},
}
COMPANIONS = {"errorBackend": {"interceptErrors": [502]}, "hash": {"balance": "Hash"},
              "proxyTlvs": {"proxyProtocol": "V2"}, "backupOnlyWhenDown": {"healthCheck": {"type": "Tcp"}},
              "auth": {"headers": {"request": [{"name": "X-User", "value": "%{auth.user}"}]},
                       "rateLimits": [{"requests": 9000, "key": "User"}]}}
SCHEMA = lab.OWN_CRDS["Policy"]["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]
FIELDS = [(part, name) for part in SAMPLES for name in SCHEMA[part]["properties"]]

TOKEN = "/.well-known/acme-challenge/abc"
CLASSIC = {"Ingress/web", "Ingress/moved-p0", "Ingress/solver-p0", "Ingress/relay-p0", "Route/plain", "Route/edge",
           "Route/relay"}
HTTP = {"HTTPRoute/web", "GRPCRoute/web"}
STREAMS = {"TLSRoute/web", "TCPRoute/web", "UDPRoute/web"}
RELAYED = STREAMS | {"Ingress/relay-p0", "Route/relay"}
ORDINARY = HTTP | {"Ingress/web", "Route/edge"}
EVERYTHING = CLASSIC | HTTP | STREAMS
# The targets of a Policy, and the sources that it then covers.
LEVELS = [(sorted(CLASSIC | HTTP), CLASSIC | HTTP), (["HTTPRoute/web/main", "GRPCRoute/web/main"], HTTP),
          (["Gateway/edge"], HTTP | STREAMS), (["Gateway/edge/https"], HTTP), (["Service/p0"], EVERYTHING),
          (["Service/p0/http"], EVERYTHING - {"UDPRoute/web"})]
RESPONSES = {"web.test/": "p0", "moved/": 301, f"solver{TOKEN}": "p0", "plain.test/": "p0", "h.tls.test/": "p0",
             "https://h.tls.test/": "p0", "h.tls.test/old": 302, f"h.tls.test{TOKEN}": "p0", "h.tls.test/none": 500}


@pytest.fixture(scope="module")
def shared(kube, pods, tmp_path_factory):
    for site in open_site(kube, pods, tmp_path_factory.mktemp("tier"), "matrix"):
        kube.apply(*udp_service(site.ns, "p0", pods[0]))
        yield site


@pytest.fixture
def site(shared):
    yield shared
    shared.clear()


def shapes(site):
    def attached(kind, *rules, **spec):
        return make(kind, site.ns, "web", spec={"parentRefs": [{"name": "edge"}], "rules": rules, **spec})

    redirect = [{"type": "RequestRedirect", "requestRedirect": {"scheme": "https"}}]
    return [
        ingress(site.ns, "web", "web.test", "p0"), nginx(site, "moved", {"permanent-redirect": "https://web.test"}),
        nginx(site, "solver", {}, path=TOKEN), nginx(site, "relay", {"ssl-passthrough": "true"}),
        route(site.ns, "plain", "plain.test", "p0"),
        route(site.ns, "edge", "e.test", "p0", tls={"termination": "edge"}),
        route(site.ns, "relay", "relay.test", "p0", tls={"termination": "passthrough"}),
        make("Gateway", site.ns, "edge", spec={"gatewayClassName": "skein", "listeners": [
            listener(), https(), listener("tls", "TLS", 9443, tls={"mode": "Passthrough"}),
            listener("tcp", "TCP", 9000), listener("udp", "UDP", 9001)]}),
        attached("HTTPRoute", rule("p0", name="main"), rule([], "/old", filters=redirect), rule([], "/none"),
                 rule("p0", match(exact=TOKEN)), hostnames=["h.tls.test"]),
        attached("GRPCRoute", rule("p0", name="main"), hostnames=["g.tls.test"]),
        attached("TLSRoute", rule("p0"), hostnames=["t.test"]), attached("TCPRoute", rule("p0")),
        attached("UDPRoute", rule("p0"))]


def contains(stored, wanted):
    """Secrets are not shown, and Services have become Backends."""
    if isinstance(wanted, dict):
        return stored is not None and all(key in ("users", "backend") or contains(stored.get(key), value)
                                          for key, value in wanted.items())
    if isinstance(wanted, list):
        return all(any(contains(item, value) for item in stored or []) for value in wanted)
    return stored == wanted


def survey(site, part, name):
    """The sources that the node serves, and those among them that have the field."""
    api, query = site.tier[0].api, f"?namespace={site.ns}"
    backends = {item["metadata"]["name"]: item["spec"] for item in api.list("backends", query)}
    served, affected = set(), set()
    for item in (item for plural in ("routes", "tcproutes", "udproutes") for item in api.list(plural, query)):
        source, spec = item["metadata"]["annotations"]["skein.dev/source"].replace(f"/{site.ns}/", "/"), item["spec"]
        backend = backends.get(spec.get("to", [{}])[0].get("backend"))
        if backend or "redirect" in spec:
            served.add(source)
            if contains(spec if part == "route" else backend, {name: SAMPLES[part][name]}):
                affected.add(source)
    return served, affected


def expected_responses(name):
    if name == "auth":
        return {url: usual if usual in (301, 302) or TOKEN in url else 401 for url, usual in RESPONSES.items()}
    refusal = {"allowFrom": 403, "denyFrom": 403, "denyMethods": 405}.get(name)
    return dict.fromkeys(RESPONSES, refusal) if refusal else RESPONSES


@pytest.mark.parametrize(("part", "name"), FIELDS)
def test_a_field_applies_or_is_reported_and_only_an_access_rule_closes(site, part, name):
    def attach(targets):
        return policy(site.ns, "p", *targets, **{part: {name: SAMPLES[part][name], **COMPANIONS.get(name, {})}})

    def check():
        served, affected = survey(site, part, name)
        assert EVERYTHING - served == covered & closes
        assert covered & usable <= affected <= covered
        for entry in site.wait(item)["ancestors"]:
            source = "{kind}/{name}".format(**entry["ancestorRef"])
            reasons = {condition["reason"] for condition in entry["conditions"]}
            assert source not in EVERYTHING - affected or reasons - {"Accepted", "ResolvedRefs"}, entry
        return True

    closes = RELAYED if name in ("auth", "waf", "denyMethods", "clientAddress") else set()
    if (part, name) == ("backend", "tls"):
        closes = {"UDPRoute/web"}
    chance = random.Random(part + name)
    objects = [*shapes(site), attach([*sorted(CLASSIC), "Gateway/edge"])]
    chance.shuffle(objects)
    stored = [site.apply(item) for item in objects]
    levels = LEVELS[:4] if part == "route" else LEVELS
    for targets, covered in [([*sorted(CLASSIC), "Gateway/edge"], EVERYTHING), *chance.sample(levels, len(levels))]:
        usable = EVERYTHING if name in ("allowFrom", "denyFrom") else ORDINARY
        if (part, name) == ("route", "tls") and "Gateway" not in targets[-1]:
            usable = ORDINARY - HTTP
        item = site.apply(attach(targets))
        until(check, f"{name} applies to {targets}", 20, pause=0.05)
        if part == "route" and covered == EVERYTHING:
            site.expect(expected_responses(name))
            for each in stored:
                if each["kind"].endswith("Route"):
                    site.wait(each, **{"Admitted" if each["kind"] == "Route" else "Accepted": True})
