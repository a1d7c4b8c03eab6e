"""Sorted and filtered lists, totals, one object as YAML, and bulk writes in the history."""

from urllib.parse import urlencode

import pytest
import yaml

from support.api import apply, backend, route
from support.cluster import Cluster

pytestmark = pytest.mark.xdist_group("list_order")

COUNT = 1100  # more than one part of a streamed list examines


@pytest.fixture(name="node", scope="module")
def fixture_node(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("list_order"), 1).start()
    routes = [route(f"r{i}", f"h{i * 7 % 500}.test", "web", namespace="a", path=f"/{i}") for i in range(COUNT)]
    apply(cluster, *routes, backend("web", "127.0.0.1:1", namespace="a", allowNamespaces=["b"]),
          route("same-name", "b1.test", "web", namespace="b"),
          route("mirrored", "b2.test", "web2", namespace="b", mirrors=[{"backend": "web", "namespace": "a"}]))
    yield cluster[0]
    cluster.stop()


def get(node, path, expect=200, **query):
    return node.api.call("GET", f"/v1/{path}?{urlencode(query)}", expect=expect).json()


def names(response):
    return [item["metadata"]["name"] for item in response["items"]]


@pytest.mark.parametrize("sort", ["host", "-host"])
def test_pages_follow_one_order(node, sort):
    found, query = [], {}
    while True:
        page = get(node, "routes", namespace="a", sort=sort, limit=500, **query)
        assert (page["total"], page["offset"]) == (COUNT, len(found))
        found += [(item["spec"]["host"], item["spec"]["path"]) for item in page["items"]]
        if "continue" not in page:
            break
        query = {"continue": page["continue"]}
    assert len(found) == COUNT and found == sorted(set(found), reverse=sort == "-host")


def test_filters_and_totals(node):
    assert names(get(node, "routes", sort="-troubled", limit=2)) == ["same-name", "mirrored"]
    assert names(get(node, "routes", namespace="b", backend="a/web")) == ["mirrored"]
    assert names(get(node, "routes", backend="b/web,b/none")) == ["same-name"]
    assert names(get(node, "backends", backend="b/web,a/web")) == ["web"]
    assert get(node, "routes", sort="name", search="nothing")["total"] == 0
    totals = get(node, "totals", namespace="b")
    assert totals["objects"]["routes"] == 2 and {"a", "b"} <= set(totals["namespaces"])
    assert get(node, "totals")["objects"]["routes"] == COUNT + 2


def test_bad_parameters_are_named(node):
    for path, name, query in (("routes", "sort", {"sort": "spec.auth"}), ("routes", "sort", {"sort": ""}),
                              ("routes", "limit", {"sort": "host", "limit": 1001}),
                              ("routes", "continue", {"sort": "host", "continue": "a/r1"}),
                              ("routes", "backend", {"backend": "web"}), ("traffic", "backend", {"backend": "web"}),
                              ("traffic", "sort", {"sort": "host"}),
                              ("namespaces/a/routes/r1", "format", {"format": "xml"})):
        assert name in get(node, path, 400, **query)["detail"]


def test_yaml_can_be_written_back(node):
    path = "/v1/namespaces/a/backends/web"
    text = node.api.call("GET", f"{path}?format=yaml", expect=200).text
    assert text.startswith("kind: Backend\n") and "status" not in yaml.safe_load(text)
    assert node.api.call("PUT", f"{path}?dryRun=true", text, expect=200).json()["items"][0]["action"] == "unchanged"


def test_a_bulk_write_is_one_change(node):
    def counts(**query):
        return [item.get("writeObjects") for item in get(node, "history", **query)["items"]]

    assert counts(byWrite="true") == [COUNT + 3]
    apply(node, *(route(f"r{i}", f"new{i}.test", "web", namespace="a") for i in range(3)))
    node.api.delete("backends", "web", "a")
    assert counts(byWrite="true") == [None, 3, COUNT + 3]
    assert counts(namespace="a") == [None, 3, 3, 3, COUNT + 1]
    assert counts(namespace="b", byWrite="true") == [2]
