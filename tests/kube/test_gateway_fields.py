"""A field of the Gateway API that Skein does not know closes what has it, unless it is the default of its CRD."""

import contextlib
import copy

import pytest

import lab
from gateways import ALL, grant, listener, open_site, ref, rule
from objects import make
from support.wait import until

AUTH = {"type": "ExternalAuth", "externalAuth": {"protocol": "HTTP", "http": {}, "backendRef": ref("p2")}}
REFUSED = "False UnsupportedValue"
LATER = {"requireLogin": True}


@pytest.fixture(name="shared", scope="module")
def fixture_shared(kube, pods, tmp_path_factory):
    yield from open_site(kube, pods, tmp_path_factory.mktemp("tier"), "fields")


@pytest.fixture(name="site")
def fixture_site(shared):
    yield shared
    shared.clear()


@pytest.mark.smoke
def test_a_listener_with_a_filter_serves_nobody(site):
    wide, private = listener(), listener("private", hostname="private.test")
    site.gateway(wide, {**private, "filters": {}}, allowedListeners=ALL)
    site.route(rule("p0"), hosts=["private.test", "open.test", "set.test"])
    site.expect({"private.test/": "p0"})
    gateway = site.gateway(wide, {**private, "filters": {"requests": [AUTH]}}, allowedListeners=ALL)
    extra = site.listener_set("extra", listener(hostname="set.test", filters={"requests": [AUTH]}))
    site.attach(extra, rule("p1"))
    site.wait(gateway, "private", Accepted=REFUSED, Programmed="False Invalid")
    site.wait(extra, "http", Accepted=REFUSED, Programmed="False Invalid")
    site.wait(gateway, Accepted="True ListenersNotValid")
    assert "ExternalAuth" in site.wait_event(gateway, "UnsupportedValue")
    site.expect({"private.test/": 404, "set.test/": 404, "open.test/": "p0"})


def test_an_external_auth_filter_denies_only_its_rule(site):
    site.gateway()
    route = site.route(rule("p0"), rule("p1", "/a", filters=[AUTH]), rule([ref("p1", filters=[AUTH])], "/b"))
    site.expect({"/": "p0", "/a": 500, "/b": 500})
    site.wait(route, Accepted=True, PartiallyInvalid="True UnsupportedValue")


def test_an_internal_address_is_not_served_as_a_public_one(site):
    site.gateway()
    site.route(rule("p0"))
    site.expect({"/": "p0"})
    site.wait(site.gateway(addresses=[{"routability": "Cluster"}]), Accepted="False UnsupportedAddress")
    site.expect({"/": 404})


def test_an_unknown_field_closes_its_listener_or_gateway(site):
    site.route(rule("p0"), hosts=["a.test", "b.test"])
    first, second = listener("a", hostname="a.test"), listener("b", hostname="b.test")
    gateway = site.gateway(first, {**second, "allowedRoutes": LATER})
    status = site.wait(gateway, "b", Accepted=REFUSED)
    assert "spec.listeners.allowedRoutes.requireLogin" in str(status)
    site.expect({"a.test/": "p0", "b.test/": 404})
    site.wait(site.gateway(first, second, **LATER), Accepted="False Invalid", Programmed="False Invalid")
    site.expect({"a.test/": 404, "b.test/": 404})
    site.wait(site.gateway(first, second, defaultScope="All"), Accepted=True)
    site.expect({"a.test/": "p0", "b.test/": "p0"})


def test_an_unknown_field_closes_a_listener_set_and_the_gateways_of_a_class(site):
    site.gateway(listener(hostname="a.test"), allowedListeners=ALL)
    site.route(rule("p0"))
    extra = site.listener_set("extra", listener(hostname="b.test"))
    site.attach(extra, rule("p1"))
    site.expect({"a.test/": "p0", "b.test/": "p1"})
    site.wait(site.kube.patch("ListenerSet", "extra", site.ns, {"spec": LATER}), Accepted="False Invalid")
    site.expect({"a.test/": "p0", "b.test/": 404})
    later = site.apply(make("GatewayClass", None, "later", spec={"controllerName": "skein.dev/gateway", **LATER}))
    site.wait(later, Accepted="False Unsupported")
    site.wait(site.gateway(listener(hostname="a.test"), gatewayClassName="later"), Accepted="False Invalid")
    site.expect({"a.test/": 404})


@pytest.mark.parametrize("kind, closed, status", [
    ("HTTPRoute", rule("p1", **LATER), 500),
    ("HTTPRoute", rule("p1", {"path": {"value": "/"}, **LATER}), 500),
    ("HTTPRoute", rule([ref("p1", **LATER)]), 500),
    ("HTTPRoute", rule("p1", filters=[{"type": "CORS", "cors": LATER}]), 500),
    ("GRPCRoute", rule("p1", **LATER), 500),
], ids=["rule", "match", "backendRef", "filter", "grpc"])
def test_an_unknown_field_denies_its_route(site, kind, closed, status):
    site.gateway()
    site.route(rule("p0"), name="fallback")
    site.wait(site.route(closed, kind=kind, hosts=["a.test"]), Accepted=REFUSED)
    site.expect({"a.test/": status, "b.test/": "p0"})


@pytest.mark.parametrize("protocol", ["TCP", "UDP"])
def test_a_route_for_a_port_has_no_matches(site, protocol):
    def stored():
        return site.tier[0].api.list(f"{protocol.lower()}routes")

    site.gateway(listener("port", protocol, 7000))
    site.route(rule("p0"), kind=f"{protocol}Route")
    until(stored, "the port is open", 30)
    site.wait(site.route(rule("p0", {"headers": []}), kind=f"{protocol}Route"), Accepted=REFUSED)
    until(lambda: not stored(), "the port is closed", 30)


def test_a_grant_or_a_tls_policy_with_an_unknown_field_admits_nothing(site):
    site.gateway()
    route = site.route(rule([ref("p3", namespace=site.other)]), rule("p0", "/own"))
    granted = site.apply(grant(site.other, "all", "HTTPRoute", site.ns, "Service"))
    site.expect({"/": "p3", "/own": "p0"})
    site.kube.patch("ReferenceGrant", "all", site.other, {"spec": LATER})
    site.wait(route, ResolvedRefs="False RefNotPermitted")
    assert "spec.requireLogin" in site.wait_event(granted, "Invalid")
    policy = site.apply(make("BackendTLSPolicy", site.ns, "tls", spec={
        "targetRefs": [{"group": "", "kind": "Service", "name": "p0"}], "options": {"a.test/minVersion": "1.3"},
        "validation": {"hostname": "p0.test", "wellKnownCACertificates": "System"}}))
    site.wait(policy, Accepted="False Invalid")
    site.expect({"/": 500, "/own": 500})


def test_a_field_that_cannot_restrict_is_ignored(site):
    site.gateway()
    route = site.route(rule("p0", retry={"jitter": "1s"}, sessionPersistence={"idleTimeout": "1h"}))
    site.wait(route, Accepted=True, PartiallyInvalid=None)
    site.expect({"/": "p0"})
    assert "is ignored" in site.wait_event(route, "Approximated")


@contextlib.contextmanager
def later_crd(site, kind, member, fields):
    """Gives the items of a list in the spec further fields, and then restores the installed definition."""
    def object_of(**properties):
        return {"type": "object", "x-kubernetes-preserve-unknown-fields": True, "properties": properties}

    def install(versions, has_fields):
        site.kube.patch("CustomResourceDefinition", name, None, {"spec": {"versions": versions}})
        until(lambda: fields.keys() <= site.kube.list(kind, site.ns)[0]["spec"][member][0].keys() or not has_fields,
              "the definition is in effect", 60)

    name = lab.crd(kind)["metadata"]["name"]
    installed = site.kube.get("CustomResourceDefinition", name)["spec"]["versions"]
    later = copy.deepcopy(installed)
    for version in later:
        spec = version["schema"]["openAPIV3Schema"].setdefault("properties", {}).setdefault(
            "spec", object_of(**{member: {"type": "array", "items": object_of()}}))
        spec["properties"][member]["items"]["properties"].update(fields)
    install(later, True)
    try:
        yield
    finally:
        install(installed, False)


@pytest.mark.parametrize("kind, member", [("Gateway", "listeners"), ("HTTPRoute", "rules")])
def test_new_defaults_of_a_crd_close_nothing(site, kind, member):
    def write(**fields):
        return site.gateway(listener(**fields)) if kind == "Gateway" else site.route(rule("p0", **fields))

    site.gateway()
    site.route(rule("p0"))
    site.expect({"/": "p0"})
    controller = site.tier.controller.wait_synced()
    writes = controller.metric("object_writes_total")
    mode = {"type": "string", "default": "Open"}
    fields = {"access": {"type": "object", "default": {}, "properties": {"mode": mode}},
              "level": {"type": "integer", "default": 1}}
    with later_crd(site, kind, member, fields):
        item = write()
        assert item["spec"][member][0]["access"] == {"mode": "Open"}
        site.kube.patch(kind, item["metadata"]["name"], site.ns, {"spec": {"defaultScope": "None"} if kind == "Gateway"
                                                                  else {"useDefaultGateways": "None"}})
        site.wait(site.kube.get(kind, item["metadata"]["name"], site.ns), Accepted=True)
        assert controller.wait_synced().metric("object_writes_total") == writes
        controller.stop()
        assert controller.start().wait_synced().metric("object_writes_total") == 0
        site.expect({"/": "p0"})
        write(access={"mode": "Staff"})
        site.expect({"/": 404 if kind == "Gateway" else 500})
