"""A node keeps the routes of other owners packed, and still reports and takes them over correctly."""

from support.api import apply, backend, route
from support.non_owner import start_sharded
from support.wait import until

LARGE = 40  # the endpoints of a larger pool stay decoded while it is in use


def shard(owner):
    return {"kind": "Shard", "metadata": {"name": "all"}, "spec": {"nodeSelector": f"name={owner.name}"}}


def reports(node):
    return [item for kind in ("routes", "backends", "endpoints") for item in node.api.list(kind)]


def serves_all(node, hosts):
    return all(node.get(host).status == 200 for host in hosts)


def test_a_non_owner_reports_and_takes_over_what_it_keeps_packed(make_cluster, make_origin):
    owner, other = nodes = start_sharded(make_cluster(2, workers=1))
    address = make_origin("app").address
    large = backend("large", address, *(f"192.0.2.{i}:80" for i in range(LARGE)))
    for endpoint in large["spec"]["endpoints"][1:]:
        endpoint["state"] = "Disabled"
    sites = [item for i in range(300) for item in (backend(f"b{i}", address), route(f"r{i}", f"h{i}.test", f"b{i}"))]
    apply(nodes, *sites, large, route("large", "large.test", "large"), route("missing", "missing.test", "none"),
          backend("denied", "198.51.100.1:80"), route("denied", "denied.test", "denied"), backend("unused", address),
          {"kind": "Settings", "spec": {"endpointPolicy": {"deny": ["198.51.100.0/24"]}}})
    until(lambda: reports(other) == reports(owner), "both nodes report the same")
    assert any("is denied" in text for text in other.api.get("backends", "denied")["status"]["warnings"])
    assert 'backend="default/b7"' not in other.api.call("GET", "/metrics").text

    del large["spec"]["endpoints"][5:]
    apply(other, large, backend("b1", "198.51.100.2:80"), backend("denied", address))
    other.api.delete("backends", "b2")
    hosts = ["h0.test", "h299.test", "large.test", "denied.test"]
    for node in (other, owner):
        apply(node, shard(node))
        until(lambda: node.api.metric("skein_owner_hosts_waiting") == 0, "the new owner serves its hosts", 30)
        assert serves_all(owner, hosts) and serves_all(other, hosts)
        assert [node.get(host).status for host in ("h1.test", "h2.test", "missing.test")] == [503] * 3
    owner.kill()
    assert serves_all(other, hosts)
    assert other.api.get("backends", "large")["status"]["endpoints"] == 5
