"""History and rollback."""

import pathlib

import pytest

from support.api import backend, route
from support.cluster import Cluster
from support.disk import Disk
from support.wait import until
from support.x509 import TlsSite, issue


@pytest.fixture(name="node", scope="module")
def fixture_node(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("history"), 1).start()
    yield cluster[0]
    cluster.stop()


def ctl(node, *args):
    result = node.ctl(*args)
    assert result.returncode == 0, result.stderr
    return result.stdout


def history(node, kind, name, namespace="default"):
    url = f"/v1/history?kind={kind}&namespace={namespace}&name={name}"
    return node.api.call("GET", url, expect=200).json()["items"]


def token(node, name, **spec):
    made = node.api.call("POST", "/v1/tokens", {"metadata": {"name": name}, "spec": spec}, expect=201).json()
    return {"Authorization": "Bearer " + made["secret"]}


def test_a_later_node_rolls_back_after_the_writer_is_gone(make_cluster, make_origin):
    one, two = cluster = make_cluster(2)
    one.start().wait_ready()
    one.api.apply([backend("web", make_origin("origin").address), route("web", "a.test", "web")])
    one.api.apply(route("web", "b.test", "web"), headers=token(one, "deploy", role="Editor"))
    one.api.delete("backends", "web")
    cluster.restart(two).wait_ready()
    cluster.wait_in_step()
    one.kill()
    shown = ctl(two, "history", "route", "web")
    assert 'by deploy on r1\n  ~ spec.host: "a.test" -> "b.test"\nrevision 1: created at ' in shown
    assert ctl(two, "history").splitlines()[1].split()[1:5] == ["Backend", "default/web", "2", "deleted"]
    assert '"b.test" -> "a.test"' in ctl(two, "rollback", "route", "web", "--dry-run")
    ctl(two, "rollback", "route", "default/web")
    ctl(two, "rollback", "backend", "web")
    until(lambda: two.get("a.test").status == 200, "the restored route serves")
    assert [(item["revision"], item["node"]) for item in history(two, "routes", "web")] == [
        (3, "r2"), (2, "r1"), (1, "r1")]


def test_a_private_key_returns_after_a_key_rotation_and_a_restart(make_site):
    site = make_site(TlsSite)
    node = site.node
    other = issue("a.example.test", issue("untrusted"))
    site.apply(other.document())
    node.api.delete("certificates", "web")
    old = node.api.list("keys")[0]["id"]
    ctl(node, "key", "rotate", "--keep", "0s")
    until(lambda: [key["id"] != old for key in node.api.list("keys")] == [True], "the old key is gone", 30)
    node.end()
    site.start_owner()
    shown = ctl(node, "history", "cert", "web", "-o", "json") + ctl(node, "rollback", "cert", "web", "--dry-run")
    assert "(hidden)" in shown and "PRIVATE" not in shown
    for path in pathlib.Path(node.data).glob("skein.db*"):
        assert b"PRIVATE KEY" not in path.read_bytes()
    ctl(node, "rollback", "cert", "web", "--to", "1")
    until(lambda: site.curl() == 200, "the first certificate serves")
    ctl(node, "history", "cert", "web", "--clear")
    assert "has no earlier revision" in node.ctl("rollback", "cert", "web").stderr


def test_route_secrets_are_hidden_and_restored(node):
    versions = [route("jwt", "jwt.test", "web", auth={"jwt": {"secret": letter * 40, "audiences": ["app"]}})
                for letter in "ab"]
    for version in (route("jwt", "jwt.test", "web"), *versions):
        node.api.apply(version)
    items = history(node, "routes", "jwt")
    assert items[0]["diff"] == [{"path": "spec.auth.jwt.secret", "new": "(hidden)"}]
    assert "a" * 40 not in str(items)
    assert b"a" * 40 not in node.api.call("POST", "/v1/backup", expect=200).body
    ctl(node, "rollback", "route", "jwt")
    assert node.api.apply(versions[0]).json()["items"][0]["action"] == "unchanged"


def test_a_restored_route_does_not_regain_its_claim(node):
    for host in ("before.test", "claimed.test"):
        node.api.apply(route("r", host, "web", namespace="first"))
    node.api.apply(route("r", "claimed.test", "web", namespace="second"))
    node.api.delete("routes", "r", "first")
    ctl(node, "rollback", "route", "first/r")
    assert node.api.get("routes", "r", "first")["status"]["claimedBy"] == "second/r"


def test_roles_and_bad_requests(node):
    tenant, viewer = token(node, "tenant", role="Editor", namespace="own"), token(node, "viewer", role="Viewer")
    node.api.apply([route("r", "*", "web", namespace="own"), route("r", "x.test", "web", namespace="owner")])
    node.api.apply(route("r", "own.test", "web", namespace="own"))
    node.api.delete("routes", "r", "own")
    assert {item["id"] for item in node.api.call("GET", "/v1/history", headers=tenant).json()["items"]} == {"own/r"}
    for method, url, headers, status in [
        ("GET", "history?kind=routes&namespace=owner&name=r", tenant, 403),
        ("GET", "history?kind=namespaces&name=own", tenant, 403),
        ("DELETE", "history?kind=routes&name=r", tenant, 403),
        ("POST", "rollback?kind=routes&namespace=owner&name=r", tenant, 403),
        ("POST", "rollback?kind=routes&namespace=own&name=r", viewer, 403),
        ("POST", "rollback?kind=routes&name=r&to=1", tenant, 403),  # a catch-all host
        ("POST", "rollback?kind=routes&name=r&to=3", tenant, 409),
        ("POST", "rollback?kind=routes&name=r&to=9", tenant, 404),
        ("POST", "rollback?kind=routes&name=r&to=x", tenant, 422),
        ("POST", "rollback?kind=routes&name=r", {**tenant, "If-Match": "*"}, 412),
        ("POST", "rollback?kind=routes&name=r", tenant, 200),
        ("POST", "rollback?kind=tokens&name=viewer", None, 422),
        ("POST", "rollback", None, 422),
        ("GET", "history?kind=routes&name=%ff", None, 404),
    ]:
        node.api.call(method, "/v1/" + url, headers=headers, expect=status)


def test_endpoints_follow_their_backend(node):
    def ports():
        return [item["address"][-1] for item in node.api.get("backends", "pods")["spec"]["endpoints"]]

    node.api.apply([backend("pods", "127.0.0.1:1"), route("pods", "pods.test", "pods")])
    node.api.apply(backend("pods", "127.0.0.1:1", balance="Random"))
    node.api.put("endpoints", "pods/127.0.0.1:2", {}, labels={"zone": "a"})
    node.api.delete("endpoints", "pods/127.0.0.1:1")
    assert len(history(node, "backends", "pods")) == 2
    ctl(node, "rollback", "backend", "pods")
    assert ports() == ["2"] and "balance" not in node.api.get("backends", "pods")["spec"]
    node.api.delete("endpoints", "pods/127.0.0.1:2")  # the last one
    ctl(node, "rollback", "backend", "pods")
    assert node.api.get("endpoints", "pods/127.0.0.1:2")["metadata"]["labels"] == {"zone": "a"}
    for port in range(100, 125):
        node.api.apply(backend("pods", f"127.0.0.1:{port}"))
    assert sum("time" in item for item in history(node, "backends", "pods")) == 3 + 10
    ctl(node, "rollback", "backend", "pods", "--to", "2")
    assert ports() == ["1"]


def test_a_rollback_keeps_unrecorded_endpoint_writes(node):
    for ports in ("123", "234"):
        node.api.apply(backend("mixed", *(f"127.0.0.1:{port}" for port in ports)))
    node.api.delete("endpoints", "mixed/127.0.0.1:2")
    node.api.put("endpoints", "mixed/127.0.0.1:3", {"weight": 7})
    node.api.put("endpoints", "mixed/127.0.0.1:5", {}, labels={"zone": "a"})
    added = node.api.get("endpoints", "mixed/127.0.0.1:5")["metadata"]
    for expected in ({"1": None, "3": 7, "5": None}, {"3": 7, "4": None, "5": None}):
        ctl(node, "rollback", "backend", "mixed")
        endpoints = node.api.get("backends", "mixed")["spec"]["endpoints"]
        assert {item["address"][-1]: item.get("weight") for item in endpoints} == expected
    assert node.api.get("endpoints", "mixed/127.0.0.1:5")["metadata"] == added


def test_rollback_after_a_bulk_creation(node):
    node.api.apply(backend("b0", "127.0.0.1:1", namespace="bulk"))
    node.api.delete("backends", "b0", "bulk")
    node.api.apply([backend(f"b{i}", "127.0.0.1:2", namespace="bulk") for i in range(101)])
    assert [item["action"] for item in history(node, "backends", "b0", "bulk")] == ["created", "deleted", "created"]
    node.api.apply(backend("b1", "127.0.0.1:3", namespace="bulk"))
    node.api.delete("backends", "b2", "bulk")
    for name, port in (("b0", 1), ("b1", 2), ("b2", 2)):
        ctl(node, "rollback", "backend", f"bulk/{name}")
        assert node.api.get("backends", name, "bulk")["spec"]["endpoints"] == [{"address": f"127.0.0.1:{port}"}]
    assert "has no earlier revision" in node.ctl("rollback", "backend", "bulk/b3").stderr


@pytest.mark.timing
def test_a_busy_namespace_evicts_only_its_own_records(node):
    def recorded(index):
        return any("time" in item for item in history(node, "backends", f"b{index:04}", "busy"))

    for port in (1, 2):
        node.api.apply(backend("b", f"127.0.0.1:{port}", namespace="quiet"))
        node.api.apply([backend(f"b{i:04}", f"127.0.0.1:{port}", namespace="busy") for i in range(2100)])
    until(lambda: not recorded(299), "the oldest records are evicted", 30)
    assert recorded(400)
    assert [item["action"] for item in history(node, "backends", "b", "quiet")] == ["configured", "created"]
    ctl(node, "rollback", "backend", "busy/b2099")
    assert node.api.get("backends", "b2099", "busy")["spec"]["endpoints"] == [{"address": "127.0.0.1:1"}]


@pytest.mark.long
@pytest.mark.timing
def test_records_are_evicted_after_a_slow_write(make_cluster):
    node = make_cluster(1)[0]
    disk = Disk(node)
    node.start(env=disk.env).wait_ready()
    first, second = ([backend(f"b{i:04}", f"127.0.0.1:{port}") for i in range(2100)] for port in (1, 2))
    node.api.apply(first)
    disk.does("stall")
    try:
        assert "may still become durable" in node.api.apply(second, expect=503).text
    finally:
        disk.works()

    def recorded(name):
        return any("time" in item for item in history(node, "backends", name))

    until(lambda: recorded("b2099") and not recorded("b0001"), "the eviction")


@pytest.mark.scale
@pytest.mark.timing
def test_large_backends(node):
    for count in (3000, 3001, 6000, 1):
        node.api.apply(backend("large", *(f"127.0.0.1:{port + 1}" for port in range(count))))
    assert "too large" in node.ctl("rollback", "backend", "large").stderr
    assert "3000 created" in ctl(node, "rollback", "backend", "large", "--to", "2")


def test_a_drain_returns_with_its_endpoint(node):
    def drains():
        return [item["spec"] for item in node.api.list("endpointdrains") if "drained/" in item["metadata"]["name"]]

    def drain():
        ctl(node, "endpoint", "drain", "drained", "127.0.0.1:82", "--reason", "bad disk")

    both = backend("drained", "127.0.0.1:81", "127.0.0.1:82")
    node.api.apply(both)
    drain()
    ctl(node, "delete", "backend", "drained")
    assert drains() == []
    (write,) = node.api.call("GET", "/v1/history?byWrite=true&limit=1").json()["items"]
    assert (write["kind"], write["action"]) == ("Backend", "deleted")
    timeline = ctl(node, "incidents").splitlines()
    assert any("Backend default/drained" in line and "deleted by" in line for line in timeline)
    ctl(node, "rollback", "backend", "drained")
    assert drains() == [{"reason": "bad disk"}] and node.api.get("backends", "drained")["status"]["draining"] == 1
    node.api.apply(backend("drained", "127.0.0.1:81"))
    ctl(node, "rollback", "backend", "drained")
    assert drains() == [{"reason": "bad disk"}], "also after a write that has removed only the endpoint"
    ctl(node, "delete", "backend", "drained")
    node.api.apply(both)
    ctl(node, "delete", "backend", "drained")
    ctl(node, "rollback", "backend", "drained")
    assert drains() == [], "the drain of an earlier Backend of that name stays deleted"
    drain()
    ctl(node, "endpoint", "undrain", "drained", "127.0.0.1:82")
    ctl(node, "delete", "backend", "drained")
    ctl(node, "rollback", "backend", "drained")
    assert drains() == []
