"""The Policy of skein.dev, with the generated CRD on a real API server."""

import base64
import contextlib
import json
import pathlib
import re
import subprocess
import types

import pytest

import lab
from fault_proxy import FaultProxy
from gateways import ALL, grant, https, listener, open_site, rule
from objects import encoded, ingress, make, nginx, policy, route, service
from support.cluster import TOP
from support.echo import Echo, ok
from support.oidc import MockProvider, Visitor
from support.waf_program import SkeinWaf
from support.wait import until

OFFICE = {"allowFrom": ["192.0.2.0/24"]}
ANN = {"Authorization": "Basic YW5uOnB3"}
INVALID, CONFLICTED, NOT_FOUND = "False Invalid", "False Conflicted", "False TargetNotFound"


@pytest.fixture(scope="module")
def shared(kube, pods, tmp_path_factory):
    yield from open_site(kube, pods, tmp_path_factory.mktemp("tier"), "policy", "--waf-service", "policy-other/waf",
                         count=2)


@pytest.fixture
def site(shared):
    yield shared
    shared.clear()


def kubectl(site, *args, text=None):
    return subprocess.run([lab.program("kubectl"), "--kubeconfig", site.kube.kubeconfig(), "--cache-dir",
                           site.kube.folder, "-n", site.ns, *args], input=text, stdout=subprocess.PIPE, text=True,
                          check=True).stdout


def secret(namespace, name, **values):
    return make("Secret", namespace, name,
                data={key: base64.b64encode(value.encode()).decode() for key, value in values.items()})


def basic(**ref):
    return {"auth": {"basic": {"users": {"secretKeyRef": {"name": "users", "key": "list", **ref}}}}}


def mark(value):
    return {"headers": {"response": [{"name": "X-Mark", "value": value}]}}


def behind_service(namespace, name, address):
    host, port = address.split(":")
    return service(namespace, name, types.SimpleNamespace(ip=host, port=int(port)))


def test_the_example_of_the_guide(site, pods, tmp_path):
    """An HTTPRoute gets OIDC, a cluster-wide rate limit, the cache and the WAF by `kubectl apply` alone."""
    guide = pathlib.Path(TOP, "docs/guides/kubernetes-policies.md").read_text()
    example = re.findall(r"```yaml\n(.*?)```", guide, re.S)[0]
    with (contextlib.closing(MockProvider(host=pods[0].ip)) as provider, contextlib.closing(Echo(pods[0].ip)) as origin,
          SkeinWaf(tmp_path, host=pods[0].ip) as waf):
        provider.claims |= {"aud": "shop", "email": "ann@example.com", "email_verified": True}
        origin.answers["/item"] = bytes(ok(b"item", "Cache-Control: public, max-age=3600"))
        site.apply(*behind_service(site.ns, "shop", origin.address), *behind_service(site.other, "waf", waf.address))
        example = example.replace("https://sso.example.com", provider.issuer).replace("FROM-THE-PROVIDER", "k3Xq9v")
        example = example.replace("shop.example.com", "shop.test")
        kubectl(site, "apply", "-f", "-", text=example.replace("waf: {}", "waf: {timeout: 1m}"))  # for slow machines
        site.gateway()
        site.wait(site.kube.get("Policy", "shop", site.ns), Accepted=True, ResolvedRefs=True)
        assert re.search(r"shop +True +Accepted", kubectl(site, "get", "policies.skein.dev"))
        visitor = Visitor(site.tier[0].http_port, "shop.test")
        until(lambda: visitor.get("/item").status == 302, "the visitor is sent to the provider", 60, pause=0.5)
        assert visitor.sign_in(provider, "/item").status == 302 and not origin.requests
        exchange = next(request for request in provider.requests if request.path == "/token")
        assert base64.b64encode(b"shop:k3Xq9v") in exchange.head
        assert [visitor.get("/item").text for _ in range(3)] == ["item"] * 3 and len(origin.requests) == 1
        assert visitor.get("/item?file=../../etc/passwd").status == 403 and len(origin.requests) == 1
        assert any(visitor.get("/item").status == 429 for _ in range(400))
        visitor.port, statuses = site.tier[1].http_port, []
        until(lambda: statuses.append(visitor.get("/item").status) or 429 in statuses, "the limit is shared", 60,
              pause=1)
        assert len(statuses) < 200
        kubectl(site, "delete", "policies.skein.dev,httproutes", "shop")


def test_kubectl_applies_and_explains_the_definitions(site):
    kubectl(site, "apply", "-f", f"{TOP}/deploy/helm/skein/crds")
    until(lambda: "The provider's issuer URL" in kubectl(site, "explain", "policies.skein.dev.spec.route.auth.oidc"),
          "kubectl explains a field", 60, pause=1)


def test_every_kind_of_target_is_protected_and_closes_without_its_secret(site):
    targets = ["Ingress/web", "Route/web", "HTTPRoute/web/private", "GRPCRoute/rpc"]
    item = site.apply(policy(site.ns, "login", *targets, route=basic()))
    site.gateway()
    site.route(rule("p0"), rule("p1", "/private", name="private"), hosts=["http.test"])
    site.route(rule("p0"), name="rpc", kind="GRPCRoute", hosts=["rpc.test"])
    site.apply(ingress(site.ns, "web", "ingress.test", "p0"), route(site.ns, "web", "route.test", "p0"),
               ingress(site.ns, "open", "open.test", "p2"))
    unaffected = {"open.test/": "p2", "http.test/": "p0"}
    closed = {"ingress.test/": 403, "route.test/": 403, "http.test/private": 500, "rpc.test/": 500}
    site.expect({**closed, **unaffected})
    assert len(site.wait(item, Accepted=INVALID)["ancestors"]) == len(targets)
    users = site.apply(secret(site.ns, "users", list="ann:{PLAIN}pw"))
    site.expect({**dict.fromkeys(closed, 401), **unaffected})
    site.expect({"ingress.test/": "p0", "route.test/": "p0", "http.test/private": "p1"}, **ANN)
    site.wait(item, Accepted=True)
    site.delete(users)
    site.expect({**closed, **unaffected}, **ANN)
    site.delete(item)
    site.expect({"ingress.test/": "p0", "http.test/private": "p1"})
    absent = ["Ingress/wbe", "HTTPRoute/web/none", "Gateway/edge/none"]
    site.wait(site.apply(policy(site.ns, "typo", *absent, route=OFFICE)), Accepted=NOT_FOUND)


def test_the_hash_of_a_secret_depends_on_the_controllers_token(site, tmp_path):
    """A viewer reads that hash, and must not be able to compute it from a guessed password."""
    node, usual, hashes = site.tier[0], site.tier.controller, []
    site.apply(secret(site.ns, "users", list="ann:{PLAIN}pw"), policy(site.ns, "login", "Route/web", route=basic()),
               route(site.ns, "web", "hash.test", "p0"))
    site.expect({"hash.test/": 401})
    for name in ("one", "two"):
        (tmp_path / name).write_text(node.ctl("token", "create", "--role", "admin", "--ack", "all", name).stdout)
    usual.stop()
    try:
        for name in ("one", "one", "two"):
            controller = lab.Controller(site.kube.folder, *usual.flags, "--token-file", tmp_path / name)
            try:
                controller.start().wait_synced()
            finally:
                controller.stop()
            hashes.append({item["metadata"]["annotations"]["skein.dev/hash"]
                           for item in node.api.list("routes", f"?namespace={site.ns}")})
    finally:
        usual.start().wait_synced()
    assert hashes[0] and hashes[0] == hashes[1] and not hashes[1] & hashes[2]
    site.expect({"hash.test/": "p0"}, **ANN)


def test_without_a_token_the_hash_of_a_secret_has_the_random_key_of_the_lease(site):
    node, usual, hashes = site.tier[0], site.tier.controller, []
    site.apply(secret(site.ns, "users", list="ann:{PLAIN}pw"), policy(site.ns, "login", "Route/web", route=basic()),
               route(site.ns, "web", "hash.test", "p0"))
    site.expect({"hash.test/": 401})
    for loses_lease in (False, False, True):
        usual.stop()
        if loses_lease:
            site.kube.delete("Lease", "skein-kube", "default")
        usual.start().wait_synced()
        hashes.append({item["metadata"]["annotations"]["skein.dev/hash"]
                       for item in node.api.list("routes", f"?namespace={site.ns}")})
        site.expect({"hash.test/": "p0"}, **ANN)
    assert hashes[0] and hashes[0] == hashes[1] and not hashes[1] & hashes[2]


@pytest.fixture
def outdated_crd(kube):
    with kube.lenient("Policy"):
        yield


def test_an_invalid_policy_closes_a_route_that_was_open(site, outdated_crd):
    site.apply(route(site.ns, "web", "web.test", "p0"), secret(site.other, "users", list="ann:{PLAIN}pw"),
               secret(site.ns, "users", list="canary-text"))
    canary = {"secretKeyRef": {"name": "users", "key": "list"}}
    for spec, cause in [
        ({"route": {"alowFrom": ["192.0.2.0/24"]}}, "spec.route.alowFrom"),  # the API server has not pruned it
        ({"route": {"auth": {"jwt": {"secret": "k" * 32, "audience": "app"}}}}, "jwt.audience"),
        ({"route": {"allowFrom": []}}, "at least one network"),
        ({"rout": OFFICE, "backend": {}}, "expected only"),
        ({"route": basic(namespace=site.other)}, "ReferenceGrant"),
        ({"route": {"auth": {"forward": {"backend": {"name": "p3", "namespace": site.other}}}}}, "ReferenceGrant"),
        ({"route": {"auth": {"forward": {"backend": {"name": "p0"}, "namespace": site.other}}}}, "namespace"),
        ({"route": basic()}, "users"),
        ({"route": {"auth": {"jwt": {"publicKeys": canary}}}}, "publicKeys"),
        ({"route": {"auth": {"apiKey": {"keys": [{"name": "a", "sha256": canary}]}}}}, "sha256"),
        ({"route": {"auth": {"oidc": {"issuer": "https://sso.test", "clientId": "a", "ca": canary}}}}, "oidc.ca"),
        ({"backend": {"tls": {"serverName": "a", "ca": canary}}}, "ca"),
        ({"route": {"allowFrom": ["list:missing"]}}, "kube-system/missing"),  # only a node can tell
    ]:
        site.expect({"web.test/": "p0"})
        item = site.apply(policy(site.ns, "bad", "Route/web", **spec))
        site.expect({"web.test/": 403})
        assert cause in json.dumps(site.wait(item, Accepted=INVALID))
        site.delete(item)
    assert "canary-text" not in json.dumps(site.kube.list("Event", site.ns)) + site.tier.controller.log()


def test_a_policy_cannot_change_the_destination(site, pods, outdated_crd):
    site.apply(route(site.ns, "web", "web.test", "p0"))
    for spec in ({"route": {"to": [{"backend": {"name": "p1"}}]}},
                 {"backend": {"endpoints": [{"address": f"{pods[1].ip}:8080"}]}}):
        item = site.apply(policy(site.ns, "bad", "Route/web", **spec))
        assert "not allowed" in json.dumps(site.wait(item, Accepted=INVALID))
        site.expect({"web.test/": "p0"})


def test_a_canary_gets_no_requests_that_its_own_policy_would_not_see(site):
    site.apply(nginx(site, "shop", {}), nginx(site, "shop", {"canary": "true", "canary-by-header": "X-C"}, "p1"))
    canary = {"X-C": "always"}
    site.expect({"shop/": "p1"}, **canary)
    site.wait(site.apply(policy(site.ns, "office", "Ingress/shop-p1", route=OFFICE)), Accepted=INVALID)
    site.expect({"shop/": "p0"}, **canary)
    both = site.apply(policy(site.ns, "office", "Ingress/shop-p0", "Ingress/shop-p1", route=mark("both")))
    site.wait(both, Accepted=True)
    site.expect({"shop/": "p1"}, **canary)


def test_a_longer_server_timeout_also_covers_a_silent_grpc_client(site):
    site.gateway()
    site.route(rule("p0"), name="rpc", kind="GRPCRoute", hosts=["rpc.test"])
    site.apply(nginx(site, "grpc", {"backend-protocol": "GRPC"}),
               policy(site.ns, "long", "Ingress/grpc-p0", "GRPCRoute/rpc", route={"timeouts": {"server": "5h"}}))
    until(lambda: {item["spec"]["host"]: item["spec"].get("timeouts", {}).get("client")
                   for item in site.tier[0].api.list("routes", f"?namespace={site.ns}") if "to" in item["spec"]}
          == {"grpc": "5h", "rpc.test": "5h"}, "both routes have the timeout", 60)


def test_a_grant_allows_the_secret_and_service_of_another_namespace(site):
    site.apply(secret(site.other, "users", list="ann:{PLAIN}pw"), route(site.ns, "a", "a.test", "p0"),
               route(site.ns, "b", "b.test", "p0"), policy(site.ns, "a", "Route/a", route=basic(namespace=site.other)),
               policy(site.ns, "b", "Route/b", route={"auth": {"forward": {
                   "backend": {"name": "p3", "namespace": site.other, "port": "http"}, "userFrom": "X-Pod"}}}))
    grants = [site.apply(grant(site.other, kind.lower(), "Policy", site.ns, kind, "skein.dev"))
              for kind in ("Secret", "Service")]
    site.expect({"a.test/": 401, "b.test/": "p0"})
    for item in grants:
        site.delete(item)
    site.expect({"a.test/": 403, "b.test/": 403})


def test_policies_combine_and_the_older_one_wins_a_field(site):
    site.apply(route(site.ns, "web", "web.test", "p0"))
    older = site.apply(policy(site.ns, "z", "Route/web", route=mark("older")))
    site.wait_younger_than(older)
    newer = site.apply(policy(site.ns, "a", "Route/web", route=mark("newer")))
    site.wait(site.apply(policy(site.ns, "b", "Route/web", route={"limits": {"bodyBytes": "1KiB"}})), Accepted=True)
    site.wait(newer, Accepted=CONFLICTED)
    site.wait(older, Accepted=True)
    until(lambda: site.get("web.test/").headers["X-Mark"] == "older", "the older Policy applies", 60)
    newer = site.apply(policy(site.ns, "a", "Route/web", route={**mark("newer"), "allowFrom": ["127.0.0.0/8"]}))
    site.expect({"web.test/": 403})
    site.delete(older)
    site.wait(newer, Accepted=True)
    until(lambda: site.get("web.test/").headers["X-Mark"] == "newer", "the newer Policy applies", 60)


def test_a_tenant_cannot_undo_the_policy_of_a_gateway(site):
    site.gateway(listener(allowedRoutes=ALL), https(allowedRoutes=ALL))
    site.gateway(https(allowedRoutes=ALL), name="lax")
    gateway = site.apply(policy(site.ns, "office", "Gateway/edge/https", route=OFFICE))
    site.wait(gateway, Accepted=True)
    site.route(rule("p3"), namespace=site.other, hosts=["a.tls.test"], parents=["edge", "lax"])
    site.route(rule("p0"), hosts=["own.tls.test"])
    site.expect({"https://a.tls.test/": 403, "a.tls.test/": "p3", "https://own.tls.test/": 403})
    everyone = {"allowFrom": ["0.0.0.0/0"]}
    for fields in (everyone, {"clientAddress": {"trustedProxies": ["0.0.0.0/0"]}}):
        site.wait(site.apply(policy(site.other, "mine", "HTTPRoute/web", route=fields)), Accepted=CONFLICTED)
        site.expect({"https://a.tls.test/": 500}, **{"X-Forwarded-For": "192.0.2.1"})
    site.wait(site.apply(policy(site.other, "mine", "HTTPRoute/web", route={"tls": {"clientAuth": {"policy": "Off"}}})),
              Accepted=INVALID)
    site.wait(site.apply(policy(site.other, "mine", "HTTPRoute/web", route=mark("mine"))), Accepted=True)
    site.apply(policy(site.ns, "exception", "HTTPRoute/web", route=everyone))
    site.expect({"https://a.tls.test/": 403, "https://own.tls.test/": "p0"})
    site.wait(gateway, Accepted=True)


def test_only_the_owner_of_a_host_sets_its_tls(site):
    def attach(namespace):
        return site.apply(policy(namespace, "mtls", "Ingress/web", route={"tls": {"clientAuth": {
            "policy": "Required", "ca": {"secretKeyRef": {"name": "ca", "key": "pem"}}}}}))

    tls = [{"hosts": ["a.tls.test"], "secretName": "pair"}]
    site.apply(*(make("Secret", name, "ca", data={"pem": encoded(site.kube.ca)}) for name in (site.ns, site.other)),
               ingress(site.ns, "web", "a.tls.test", "p0", tls=tls))
    site.expect({"https://a.tls.test/": "p0"})
    guest = ingress(site.other, "web", "a.tls.test", "p3", tls=tls)
    guest["spec"]["rules"][0]["http"]["paths"][0]["path"] = "/guest"
    site.apply(guest)
    site.wait(attach(site.other), Accepted=INVALID)
    site.expect({"https://a.tls.test/": "p0", "https://a.tls.test/guest": 403})
    site.wait(attach(site.ns), Accepted=True)

    def is_refused():
        try:
            return site.reaches("https://a.tls.test/") != "p0"
        except OSError:
            return True

    until(is_refused, "a client needs a certificate", 60)


def test_a_tenants_provider_cannot_be_on_loopback(site):
    with contextlib.closing(MockProvider()) as provider:
        site.apply(policy(site.ns, "sso", "Route/web", route={"auth": {"oidc": {
            "issuer": provider.issuer, "clientId": "app", "clientSecret": "text"}}}))
        site.apply(route(site.ns, "web", "web.test", "p0"))
        site.expect({"web.test/": 503})
        assert not provider.requests


def test_routes_wait_while_policies_cannot_be_read(site):
    site.apply(policy(site.ns, "office", "Route/old", "Route/new", route=OFFICE),
               route(site.ns, "old", "old.test", "p0"))
    site.expect({"old.test/": 403})
    site.tier.controller.stop()
    site.apply(route(site.ns, "new", "new.test", "p0"))
    with FaultProxy(site.kube) as proxy:
        proxy.fault = lambda exchange: exchange.resource == "policies" and exchange.reply(403)
        blind = lab.Controller(site.kube.folder, *site.tier.controller.flags, "--kubeconfig", proxy.kubeconfig).start()
        try:
            until(lambda: blind.metric("synced") and blind.metric("held_objects") >= 2, "both routes are held", 60)
            site.expect({"old.test/": 403, "new.test/": 404})
        finally:
            blind.stop()
            proxy.shutdown()
    site.tier.controller.start()
    site.expect({"old.test/": 403, "new.test/": 403})


def test_a_route_that_is_not_admitted_is_not_served(site):
    leaf, other = site.leaf, site.kube.pki.leaf("another.test")
    pair = {"termination": "edge", "insecureEdgeTerminationPolicy": "Allow",
            "certificate": pathlib.Path(leaf.cert).read_text(), "key": pathlib.Path(leaf.key).read_text()}
    mismatched = {**pair, "key": pathlib.Path(other.key).read_text()}
    site.apply(route(site.ns, "edited", "edited.tls.test", "p0", tls=pair))
    site.expect({"edited.tls.test/": "p0"})
    site.tier.controller.stop()  # so that the Routes arrive in a list
    items = [site.apply(route(site.ns, name, f"{name}.tls.test", "p0", tls=tls)) for name, tls in {
        "edited": mismatched, "new": mismatched,
        "ca": {**pair, "termination": "reencrypt", "destinationCACertificate":
               "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"}}.items()]
    site.tier.controller.start()
    for item in items:
        site.wait(item, Admitted="False ExtendedValidationFailed")
    site.expect({"edited.tls.test/": 403, "new.tls.test/": 404, "ca.tls.test/": 404})
    versions = until(lambda: {event["involvedObject"]["apiVersion"] for event in site.kube.list("Event", site.ns)
                              if event["involvedObject"].get("uid") == items[1]["metadata"]["uid"]}, "an Event", 60)
    assert versions == {"route.openshift.io/v1"}
