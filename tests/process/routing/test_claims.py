"""A claim is as old as the write that made it, so editing an old route takes nothing from another."""

import pytest

from support.api import documents, route, tcp_route
from support.cluster import Cluster
from support.ports import free_port
from support.wait import until

HOST = "shop.example.test"
EDGE = {"termination": "Edge"}


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("claims"), 1, workers=1).start()
    yield cluster[0]
    cluster.stop()


@pytest.fixture
def node(running):
    """Deletes the objects of the test when it ends."""
    yield running
    running.api.apply(export(running), "?delete")


def site(namespace, host=HOST, name="web", labels=None, **spec):
    """A Route that identifies its namespace in a redirect."""
    item = route(name, host, namespace=namespace, redirect={"host": namespace}, **spec)
    item["metadata"]["labels"] = labels or {}
    return item


def shard(name, **spec):
    return {"kind": "Shard", "metadata": {"name": name}, "spec": spec}


def admission(**fields):
    return {"kind": "Settings", "metadata": {"name": "default"}, "spec": {"admission": fields}}


def write(node, *items, headers=None):
    for item in items:
        node.api.apply(documents(item), headers=headers)


def owner(node, host=HOST, path="/"):
    """The namespace that gets the request. Explain must agree."""
    explained = node.api.call("POST", "/v1/explain", {"host": host, "path": path}, expect=200).json()
    response = node.get(host, path)
    assert response.status == 302
    namespace = {key.lower(): value for key, value in response.headers.items()}["location"].split("/")[2]
    assert explained["route"].startswith(f"{namespace}/")
    return namespace


def status(node, namespace, kind="routes"):
    return node.api.get(kind, "web", namespace)["status"]


def export(node):
    items = node.api.call("GET", "/v1/export", expect=200).json()["items"]
    return [item for item in items if item["kind"] != "Certificate"]


def test_edited_host_waits_on_every_node_and_after_restart_and_export(make_cluster, node):
    cluster = make_cluster(2, workers=1).start()
    first, second = cluster
    write(first, site("early", "other.test"), site("shop"))
    write(second, site("early"), site("early", labels={"edited": "again"}))
    write(first, site("shop", path="/moved"), site("shop"))
    assert owner(first) == owner(second) == "shop"
    second.kill()
    cluster.restart(second)
    second.wait_ready()
    assert owner(second) == "shop"

    items = export(first)
    node.api.apply(documents(*items))
    assert owner(node) == "shop"
    assert export(node) == items
    for manifest in (items, [site("early", labels={"edited": "again"})]):
        results = first.api.apply(documents(*manifest), ack=None).json()["items"]
        assert {item["action"] for item in results} == {"unchanged"}

    write(first, site("shop", "other.test"), site("shop"))
    assert owner(first) == "early"


def test_only_an_administrator_can_state_an_age(node):
    write(node, site("early"))
    saved, = export(node)
    write(node, site("early", "other.test"), site("shop"))
    made = node.ctl("token", "create", "--role", "editor", "--namespace", "early", "tenant")
    assert made.returncode == 0, made.stderr
    tenant = {"Authorization": f"Bearer {made.stdout.strip()}"}
    path = node.api.path("routes", "web", "early")
    for method, target in (("POST", "/v1/apply"), ("PUT", path), ("PATCH", path)):
        write(node, site("early", "other.test"))
        node.api.call(method, target, saved, tenant, expect=200)
        assert owner(node) == "shop", method
    node.api.delete("routes", "web", "early")
    write(node, saved, headers=tenant)
    write(node, {**saved, "metadata": {**saved["metadata"], "name": "copy"}})
    assert owner(node) == "shop"
    node.api.delete("routes", "web", "early")
    write(node, saved)
    assert owner(node) == "early"


def test_edited_path_waits(node):
    write(node, admission(ownership="Shared"), site("early", path="/a"), site("shop", path="/pay"),
          site("early", path="/pay"))
    assert owner(node, path="/pay") == "shop"


def test_edited_tls_mode_waits(node):
    write(node, admission(ownership="Shared"), site("early"), site("shop", path="/pay", tls=EDGE),
          route("web", HOST, "b", namespace="early", tls={"termination": "Passthrough"}))
    assert status(node, "shop")["admitted"]
    assert status(node, "early")["claimedBy"] == "shop/web"


def test_certificate_named_later_waits(node):
    named = {**EDGE, "certificate": "own"}
    write(node, admission(ownership="Shared"), site("early", tls=EDGE), site("shop", path="/pay", tls=named),
          site("early", tls=named))
    assert "Certificate shop/own" in status(node, "shop")["warnings"][0]


def test_edited_port_waits(node):
    port = free_port()
    write(node, tcp_route("web", free_port(), "b", namespace="early"), tcp_route("web", port, "b", namespace="shop"),
          tcp_route("web", port, "b", namespace="early"))
    assert status(node, "shop", "tcproutes")["admitted"]
    assert status(node, "early", "tcproutes")["claimedBy"] == "shop/web"


def test_route_labelled_into_a_shard_waits(node):
    live = {"live": "yes"}
    write(node, shard("live", routeSelector="live"), site("early"), site("shop", labels=live),
          site("early", labels=live))
    assert status(node, "early").get("claimedBy") == "shop/web"


@pytest.mark.parametrize("edit", [site("early", None, labels={"b": "yes"}), shard("rest", domain="b.test")],
                         ids=["route-labels", "shard-domain"])
def test_generated_host_waits(node, edit):
    if edit["kind"] == "Route":
        write(node, shard("b", routeSelector="b", domain="b.test"))
    write(node, shard("rest", domain="a.test"), site("early", None), site("shop", "web-early.b.test"), edit)
    assert status(node, "early").get("claimedBy") == "shop/web"


def test_generated_host_keeps_its_claim(make_cluster, node):
    host = "web-shop.z.test"
    write(node, shard("z", domain="z.test"), shard("a", domain="a.test"), site("shop", None), site("late", host),
          shard("z", domain="z.test", description="edited"))
    fresh = make_cluster(1, workers=1).start()[0]
    write(fresh, *sorted(export(node), key=lambda item: item["kind"] != "Shard"))
    write(node, site("shop", host))
    assert status(node, "late").get("claimedBy") == status(fresh, "late").get("claimedBy") == "shop/web"


@pytest.mark.parametrize("sharded", [False, True])
def test_wildcard_owns_later_subdomains(make_cluster, sharded):
    cluster = make_cluster(2 if sharded else 1, workers=1).start()
    first = cluster[0]

    def expect(namespace, host=HOST):
        until(lambda: all(owner(node, host) == namespace for node in cluster), f"{namespace} serves {host}")

    if sharded:
        write(first, shard("all", owners=1))
    write(first, site("early", "old.example.test"), site("shop", "*.example.test"), site("late"))
    expect("late")
    write(first, admission(wildcardOwnsSubdomains=True), site("shop", "own.example.test", name="own"))
    expect("shop")
    expect("early", "old.example.test")
    assert "wildcardOwnsSubdomains" in status(first, "late")["message"]
    assert first.api.get("routes", "own", "shop")["status"]["admitted"]
    first.api.delete("routes", "web", "shop")
    expect("late")
