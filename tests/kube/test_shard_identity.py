"""A Shard has its own addresses, entries, classes and certificate, and a status names only what serves the route."""

import socket
import ssl
import time

import pytest

from gateways import ALL, listener, rule
from objects import endpoint_slice, ingress, make, route, service, tls_secret
from routers import Objects, Release, named
from support import client
from support.wait import until

GOLD = {"plan": "gold"}
MAIN, GROUP = "192.0.2.1", "gold.test"


@pytest.fixture(scope="module")
def shared(kube, tmp_path_factory):
    """Node 0 is a main node, and node 1 belongs to the group gold."""
    with Release(kube, tmp_path_factory.mktemp("shards"), "shards", labels=("zone=a", "group=gold,zone=a")) as made:
        yield made


@pytest.fixture
def objects(kube, shared, ns, pods):
    flags = shared.controller.flags
    with Objects(kube) as made:
        made.apply(*service(ns, "web", pods[0]))
        yield made
        for kind in ("Route", "Ingress", "HTTPRoute", "Gateway"):
            kube.delete(kind, None, ns)
    api = shared.tier[0].api
    until(lambda: not any(api.list(kind) for kind in ("routes", "shards", "virtualaddresses")), "Skein is empty", 60)
    shared.controller.stop()
    shared.controller.flags = flags


def balancer(objects, release, name, publish, nodes, address, **annotations):
    annotations.update({"skein.dev/nodes": nodes} if nodes else {})
    item = objects.apply(make("Service", release.ns, name, {"skein.dev/publish": publish}, annotations, spec={
        "type": "LoadBalancer", "selector": {"app": name}, "ports": [{"port": 80}]}))
    key = "ip" if address[0].isdigit() else "hostname"
    objects.kube.patch("Service", name, release.ns, {"status": {"loadBalancer": {"ingress": [{key: address}]}}})
    return item


def two_shards(release, selector="plan=gold", rest="plan!=gold", annotations=None, **fields):
    return [release.own("Shard", "gold", annotations, **{
                "mode": "Refuse", "routeSelector": selector, "nodeSelector": "group=gold", **fields}),
            release.own("Shard", "rest", routeSelector=rest, nodeSelector="!group")]


def labelled(item, labels=GOLD):
    item["metadata"]["labels"] = labels
    return item


def gateway(ns, name, class_name="skein", **spec):
    return make("Gateway", ns, name, spec={"gatewayClassName": class_name, "listeners": [listener(allowedRoutes=ALL)],
                                           **spec})


def http_route(ns, name, *parents):
    return make("HTTPRoute", ns, name, spec={"parentRefs": [{"name": parent} for parent in parents],
                                             "hostnames": [f"{name}.test"], "rules": [rule("web")]})


@pytest.mark.smoke
def test_a_refuse_shard_publishes_the_service_of_its_nodes(kube, shared, ns, objects):
    balancer(objects, shared, "main", "true", "!group", MAIN)
    items = [labelled(route(ns, "a", "a.test")), labelled(ingress(ns, "b", "b.test")), labelled(gateway(ns, "c")),
             ingress(ns, "d", "d.test"), gateway(ns, "e"), labelled(http_route(ns, "f", "c", "e"))]
    objects.apply(*two_shards(shared), *items)
    shared.restart()
    objects.expect(*zip(items, [{"default": None}, [], [], [MAIN], [MAIN]]))
    assert "Shard gold" in objects.wait_event(items[1], "NoAddress")
    objects.wait_condition(items[2], "Programmed", "False AddressNotAssigned")

    balancer(objects, shared, "gold", "group", "group=gold", GROUP)
    objects.expect(*zip(items, [{"default": GROUP}, [GROUP], [GROUP], [MAIN], [MAIN], {
        "c": ("skein.dev/gateway", "Accepted"), "e": ("skein.dev/gateway", "OtherShard")}]))
    shared.expect({"a.test": 200, "b.test": 200, "f.test": 200}, node=1)
    shared.expect({"a.test": 421, "b.test": 421, "f.test": 421, "d.test": 200})
    objects.assert_settled(items, shared)

    # The main nodes forward for the other modes, so a release without a name keeps its address.
    objects.apply(*two_shards(shared, mode="Forward"))
    objects.expect(*zip(items, [{"default": None}, [MAIN], [MAIN]]))
    objects.apply(*shared.classes("own"), labelled(ingress(ns, "b", "b.test", class_name="own")))
    shared.restart(*named("skein"))
    objects.expect((items[0], {"skein-gold": GROUP}), (items[1], [GROUP]))


def test_the_labels_of_the_nodes_decide_if_the_selectors_do_not(kube, shared, ns, objects):
    balancer(objects, shared, "main", "true", "!group", MAIN)
    item = objects.apply(*two_shards(shared, nodeSelector="zone=a"), labelled(ingress(ns, "web", "web.test")))
    shared.restart()
    objects.expect((item, [MAIN]))
    shared.tier[0].api.apply([{"kind": "Node", "metadata": {"name": "r1"}, "spec": {"labels": {"zone": "b"}}}])
    objects.expect((item, []))
    shared.expect({"web.test": 421})
    shared.tier[0].api.delete("nodes", "r1")
    objects.expect((item, [MAIN]))


def test_an_address_of_unknown_nodes_stays_only_if_every_shard_refuses(kube, shared, ns, objects):
    gold, rest = two_shards(shared)
    item = objects.apply(gold, rest, labelled(ingress(ns, "web", "web.test")))
    shared.restart(f"--address={MAIN}")
    objects.wait_event(item, "NoAddress")
    objects.expect((item, []))
    rest["spec"]["mode"] = "Refuse"
    objects.apply(rest)
    objects.expect((item, [MAIN]))
    objects.apply(two_shards(shared, annotations={"skein.dev/addresses": "2001:db8::1, 10.0.0.1"})[0])
    objects.expect((item, ["2001:db8::1", "10.0.0.1"]))
    objects.apply(two_shards(shared, annotations={"skein.dev/addresses": "10.0.0.300, 10.0.0.5"})[0])
    objects.expect((item, ["10.0.0.5"]))
    objects.wait_condition(gold, "Degraded", '"10.0.0.300" is left out')

    for name, value in (("addresses", "Gold.test"), ("addresses", "10.0.0.300"), ("adresses", "gold.test"),
                        ("publish-service", "none"), ("default-certificate", f"{ns}/none"), ("router-name", "a b")):
        objects.apply(two_shards(shared, annotations={f"skein.dev/{name}": value})[0])
        objects.wait_condition(gold, "Degraded", name if name == "adresses" else f'"{value}"')
    objects.apply(two_shards(shared, nodeSelector="group=glod")[0])
    objects.wait_condition(gold, "Degraded", "no node matches")


def test_a_shard_serves_classes(kube, shared, ns, objects):
    balancer(objects, shared, "main", "true", "!group", MAIN)
    balancer(objects, shared, "gold", "group", "group=gold", GROUP)
    label = "class.skein.dev/inner"
    items = [ingress(ns, "a", "a.test", class_name="inner"), gateway(ns, "b", "inner"),
             labelled(ingress(ns, "c", "c.test"), {label: "true"})]
    objects.apply(*shared.classes("inner"), *items, http_route(ns, "d", "b"))
    shared.restart("--require-shard")
    shared.expect({"a.test": 404, "c.test": 404})
    objects.wait_event(items[0], "NoShard")
    objects.apply(*two_shards(shared, label, f"!{label}"))
    objects.expect(*zip(items, [[GROUP], [GROUP], [MAIN]]))
    shared.expect({"a.test": 421, "d.test": 421, "c.test": 200})
    shared.expect({"a.test": 200, "d.test": 200}, node=1)


def test_a_host_stays_with_its_namespace_while_shards_are_edited(kube, shared, ns, make_ns, objects):
    gold, rest = two_shards(shared)
    objects.apply(gold, rest, labelled(route(ns, "own", "host.test")))
    shared.restart()
    shared.expect({"host.test": 200}, node=1)
    rival = objects.apply(route(make_ns(), "rival", "host.test", to="none"))
    objects.wait_event(rival, "HostAlreadyClaimed")
    gold, rest = two_shards(shared, "plan=silver", "plan!=silver")
    objects.apply(gold)
    shared.expect({"host.test": 503})  # no Shard selects the owner's Route
    objects.apply(rest)
    shared.expect({"host.test": 200})
    kube.delete("Route", "rival", rival["metadata"]["namespace"])


@pytest.mark.parametrize("restarts", [False, True])
def test_renaming_a_shard_keeps_its_hosts(kube, shared, ns, make_ns, objects, restarts):
    gold, rest = two_shards(shared)
    objects.apply(gold, rest, labelled(route(ns, "own", "host.test")))
    shared.restart(*named("skein"))
    shared.expect({"host.test": 200}, node=1)
    rival = objects.apply(route(make_ns(), "rival", "host.test", to="none"))
    objects.wait_event(rival, "HostAlreadyClaimed")
    if restarts:
        shared.controller.stop()
    kube.delete("Shard", "gold")
    objects.apply({**gold, "metadata": {**gold["metadata"], "name": "silver"}})
    if restarts:
        shared.restart()
    node, seen = shared.tier[1], set()

    def is_renamed():
        seen.add(client.request(node.http_port, "GET", "/", headers={"Host": "host.test"}).status)
        return {shard["metadata"]["name"] for shard in node.api.list("shards")} & {"gold", "silver"} == {"silver"}

    until(is_renamed, "only the new Shard is left", 60)
    objects.assert_settled([rival], shared)
    assert is_renamed() and seen == {200}
    kube.delete("Route", "rival", rival["metadata"]["namespace"])


def test_the_last_shard_waits_for_a_successor(kube, shared, ns, objects):
    objects.apply(shared.own("Shard", "only"), route(ns, "own", "host.test"))
    shared.restart(*named("skein"), "--require-shard")
    shared.expect({"host.test": 200})
    began = time.monotonic()
    kube.delete("Shard", "only")
    shared.expect({"host.test": 404})
    assert time.monotonic() - began >= 2


def test_an_ingress_loses_its_address_if_its_shard_went_during_a_restart(kube, shared, ns, objects):
    item = objects.apply(shared.own("Shard", "gold", routeSelector="plan=gold"),
                         shared.own("Shard", "rest", routeSelector="plan!=gold"), *shared.classes("own"),
                         labelled(ingress(ns, "web", "web.test", class_name="own")))
    shared.restart(*named("skein"), f"--address={MAIN}", "--require-shard")
    objects.expect((item, [MAIN]))
    assert not [event for event in kube.list("Event", ns) if event["reason"] == "NoShard"]
    shared.controller.stop()
    kube.delete("Shard", "gold")
    shared.restart()
    objects.expect((item, []))
    objects.wait_event(item, "NoShard")


@pytest.mark.parametrize("mode", ["Refuse", "Forward"])
def test_a_named_router_does_not_publish_the_route_of_an_isolated_gateway(kube, shared, ns, objects, mode):
    balancer(objects, shared, "main", "true", "!group", MAIN)
    balancer(objects, shared, "gold", "group", "group=gold", GROUP)
    gold, rest = two_shards(shared)
    rest["spec"]["mode"] = mode
    forgotten = objects.apply(gold, rest, *shared.classes("own"), labelled(gateway(ns, "inner", "own")),
                              labelled(http_route(ns, "right", "inner")), http_route(ns, "forgotten", "inner"))
    shared.restart(*named("skein"))
    objects.expect((forgotten, {"inner": ("skein.dev/gateway", "OtherShard")}))
    shared.expect({"right.test": 200, "forgotten.test": 404}, node=1)
    shared.expect({"right.test": 421, "forgotten.test": 404})

    # The nodes would keep the only Shard of a route.
    kube.delete("Shard", "gold")
    shared.expect({"right.test": 404}, node=1)
    until(lambda: len(shared.tier[0].api.list("shards")) == 1, "the Shard is gone from the nodes", 60)


def test_a_shard_has_a_default_certificate(kube, shared, ns, objects):
    leaves = {name: kube.pki.leaf("*.tls.test", label=name) for name in ("shard", "own")}
    edge = {"termination": "edge"}
    objects.apply(tls_secret(shared.ns, "gold", leaves["shard"]), tls_secret(ns, "own", leaves["own"]),
                  *two_shards(shared, annotations={"skein.dev/default-certificate": f"{shared.ns}/gold"}),
                  labelled(route(ns, "a", "a.tls.test", tls=edge)), labelled(ingress(ns, "b", "b.tls.test")),
                  labelled(route(ns, "c", "c.tls.test", tls={**edge, "externalCertificate": {"name": "own"}})),
                  route(ns, "d", "d.other.test", tls=edge))
    shared.restart()

    def shown(host, node=1):
        with socket.create_connection(("127.0.0.1", shared.tier[node].https_port)) as plain:
            der = ssl._create_unverified_context().wrap_socket(plain, server_hostname=host).getpeercert(True)
        return [name for name, leaf in leaves.items() if ssl.DER_cert_to_PEM_cert(der) in open(leaf.cert).read()]

    until(lambda: [shown(f"{name}.tls.test") for name in "abc"] == [["shard"], ["shard"], ["own"]],
          "each host has its certificate", 60)
    assert shown("d.other.test", 0) == []


def test_the_service_of_a_gateway_leads_to_the_nodes_of_its_shard(kube, shared, ns, pods, objects):
    balancer(objects, shared, "main", "true", "!group", MAIN)
    items = [labelled(gateway(ns, "gold")), gateway(ns, "plain")]
    objects.apply(*two_shards(shared), *items, endpoint_slice(shared.ns, "main", pods[1]),
                  endpoint_slice(shared.ns, "gold", pods[2]))
    shared.restart(f"--gateway-services={shared.ns}/main", "--gateway-ports=3000-3999",
                   "--gateway-service-annotation=example.com/scheme=public")
    objects.wait_condition(items[0], "Programmed", "Shard gold")
    kube.call("GET", kube.path("Service", "gold-skein", ns), expect=(404,))
    balancer(objects, shared, "gold", "group", "group=gold", GROUP,
             **{"skein.dev/gateway-defaults": '{"example.com/scheme": "internal"}'})

    def leads(name):
        found = [item for item in kube.list("EndpointSlice", ns)
                 if item["metadata"]["labels"]["kubernetes.io/service-name"] == f"{name}-skein"]
        return ([endpoint["addresses"][0] for item in found for endpoint in item["endpoints"] or []],
                kube.get("Service", f"{name}-skein", ns)["metadata"]["annotations"]["example.com/scheme"])

    until(lambda: (leads("gold"), leads("plain")) == (([pods[2].ip], "internal"), ([pods[1].ip], "public")),
          "each Service leads to its nodes", 60)
    objects.apply(endpoint_slice(shared.ns, "gold", pods[3]), gateway(ns, "plain") | {"metadata": {
        "name": "plain", "namespace": ns, "labels": GOLD}})
    until(lambda: leads("gold") == leads("plain") == ([pods[3].ip], "internal"), "both follow the group", 60)


def test_virtual_addresses_are_published_and_given_to_gateways(kube, shared, ns, objects):
    """No interface has these networks, so the addresses are withdrawn in the end."""
    def address(name, ip, nodes):
        labels = {"skein.dev/publish": "group"} if nodes != "!group" else {}
        return shared.own("VirtualAddress", name, labels=labels, address=f"{ip}/24", nodeSelector=nodes)

    pool = {"198.51.100.3": "group=gold", "198.51.100.4": "!group"}
    main = address("main", "198.51.100.1", "!group")
    items = [ingress(ns, "a", "a.test"), labelled(ingress(ns, "b", "b.test")), gateway(ns, "c"),
             labelled(gateway(ns, "d"))]
    objects.apply(main, address("gold", "198.51.100.2", "group=gold"), *two_shards(shared), *items,
                  *(address(f"pool-{ip[-1]}", ip, nodes) for ip, nodes in pool.items()))
    shared.restart(f"--gateway-addresses={','.join(pool)}")
    objects.expect(*zip(items, (["198.51.100.1"], ["198.51.100.2"], ["198.51.100.4"], ["198.51.100.3"])))
    for ip, reason in (("198.51.100.3", "another Shard"), ("198.51.100.2", "another Shard"),
                       ("198.51.100.9", "not offered")):
        objects.wait_condition(objects.apply(gateway(ns, "thief", addresses=[{"value": ip}])), "Programmed", reason)
    objects.wait_condition(main, "Degraded", "True NotHeld")
    objects.expect((items[0], ["127.0.0.1"]))
