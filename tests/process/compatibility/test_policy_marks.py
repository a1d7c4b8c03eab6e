"""A node that does not know Policies refuses the routes of every namespace that has one."""

import pytest

from support import future, releases, stored_rows
from support.api import backend, documents, policy, route
from support.future import cluster_wide, seed, start
from support.wait import until

OFFICE = {"allowFrom": ["192.0.2.0/24"]}


def is_marked(node, namespace):
    row = stored_rows.read(node.data, future.KINDS["Namespace"], namespace)
    return row is not None and b"requires Skein 0.4.0" in (row[1] or b"")


def test_the_mark_follows_the_policies_and_is_invisible(make_cluster):
    node = start(make_cluster(1, workers=1)[0]).wait_ready()
    api = node.api
    api.apply(documents(policy("p", OFFICE, namespace="team"), policy("q", OFFICE, namespace="team")))
    assert is_marked(node, "team") and "kind: Namespace" not in node.ctl("export").stdout
    api.put("namespaces", "team", {"description": "ours"})
    assert is_marked(node, "team") and api.get("namespaces", "team")["spec"] == {"description": "ours"}
    api.delete("namespaces", "team")
    api.delete("policies", "p", "team")
    assert is_marked(node, "team") and "kind: Namespace" not in node.ctl("export").stdout
    api.put("namespaces", "team", {"description": "again"})
    api.delete("policies", "q", "team")
    assert not is_marked(node, "team") and api.get("namespaces", "team")["spec"] == {"description": "again"}


def test_concurrent_writes_lose_neither_the_mark_nor_an_edit(make_cluster, make_origin):
    first, second = cluster = make_cluster(2, workers=1).start()
    cluster.wait_ready()
    first.api.apply(documents(backend("web", make_origin("web").address), route("a", "a.test", "web")))
    second.end()
    first.api.apply(documents(cluster_wide("Namespace", "default", description="ours"),
                              route("a", "a.test", "web", tls={"termination": "None"})), ack=None)
    first.end()
    second.start(extra=("--node.joinWait", "1s")).wait_ready()
    second.api.apply(documents(policy("p", {"tls": {"termination": "Edge", "insecure": "Redirect"}})), ack=None)
    cluster.restart(first)
    for node in cluster:
        until(lambda: "ours" in node.api.call("GET", "/v1/namespaces/default").text and is_marked(node, "default"),
              "the edited Namespace has the mark", 30)
        assert not node.api.list("conflicts")
        until(lambda: node.get("a.test").status == 503, "the invalid combination is closed")
        assert "Route default/a is closed" in node.api.get("policies", "p")["status"]["warnings"][0]


@pytest.mark.long
@pytest.mark.timing
def test_an_older_node_serves_no_route_without_its_policy(make_cluster, make_origin):
    writer, old = cluster = make_cluster(2, workers=1)
    address, names = make_origin("web").address, ("implicit", "stored", "free")
    seed(writer, [*(item for name in names for item in (backend("web", address, namespace=name),
                                                        route("a", f"{name}.test", "web", namespace=name))),
                  cluster_wide("Namespace", "stored", description="ours"),
                  *(policy("p", OFFICE, namespace=name) for name in names[:2])], [])
    start(old, [writer.gossip_address], releases.skeind_of(releases.THIRD)).wait_ready()
    cluster.wait_members()
    assert [old.get(f"{name}.test").status for name in names] == [503, 503, 200]
    assert "requires Skein 0.4.0" in writer.api.apply(documents(policy("p", OFFICE, namespace="free")), expect=422).text
    manifest = documents(route("new", "new.test", "web", namespace="free"), policy("p", OFFICE, namespace="free"))
    old.api.apply(manifest, expect=422, ack=None)
    assert old.get("new.test").status == 404

    old.api.put("namespaces", "stored", {"description": "replaced"}, ack=None)
    until(lambda: writer.api.get("namespaces", "stored")["spec"] == {"description": "replaced"}, "the edit arrives")
    until(lambda: old.get("stored.test").status == 503, "the mark is repaired")
    for name in names[:2]:
        writer.api.delete("policies", "p", name, ack=None)
        until(lambda: old.get(f"{name}.test").status == 200, "the mark is removed")
