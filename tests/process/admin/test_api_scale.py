"""Long API calls run in slices and follow concurrent changes, and sorted lists reuse statuses. The tests count work."""

import contextlib
import http.client
import json
import signal
from urllib.parse import urlencode

import pytest

from support.api import backend, documents, route
from support.cluster import Cluster
from support.origin import Origin
from support.problems import await_no_problem, await_problem
from support.size import sized
from support.wait import SLOW, until

pytestmark = pytest.mark.xdist_group("api_scale")

COUNT = sized(2200, 4200)  # more than one or two slices of the longest kind
OWN_BACKENDS = 1100  # enough for their list to be cached; the other routes share one Backend


def labelled(item, **labels):
    return {**item, "metadata": {**item["metadata"], "labels": labels}}


def numbered(i):
    return labelled(route(f"r{i:04}", f"h{i}.test", f"b{i}" if i < OWN_BACKENDS else "shared"), tier="web")


def shard(name, **spec):
    return {"kind": "Shard", "metadata": {"name": name}, "spec": spec}


@pytest.fixture(name="node", scope="module")
def fixture_node(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("api_scale"), 1).start()
    cluster[0].api.apply(documents(
        shard("web", routeSelector="tier=web"), shard("rest", routeSelector="tier!=web"),
        backend("shared", "192.0.2.1:80"), *(backend(f"b{i}", "192.0.2.1:80") for i in range(OWN_BACKENDS)),
        *map(numbered, range(COUNT))))
    # Any change of a member discards the cached statuses, and the first report of its disk is one.
    until(lambda: cluster[0].api.cluster()["members"][0]["disk"], "the node reports its disk")
    yield cluster[0]
    cluster.stop()


def get(node, path, **query):
    return node.api.call("GET", f"/v1/{path}?{urlencode(query)}", timeout=20 * SLOW, expect=200).json()


def names(response):
    return [item["metadata"]["name"] for item in response["items"]]


def troubled(node, kind="routes"):
    return names(get(node, kind, troubled="true", sort="name", limit=5))


def test_sorted_lists_compute_only_what_has_changed(node):
    api = node.api
    assert troubled(node) == troubled(node, "backends") == []
    before = api.metric("skein_admin_list_summaries_total")
    api.apply(documents(route("late", "h7.test", "shared"), route("orphan", "orphan.test", "none")))
    api.delete("backends", "b500")
    assert troubled(node) == ["late", "orphan", "r0500"] == names(get(node, "routes", troubled="true"))
    assert api.metric("skein_admin_list_summaries_total") - before < COUNT / 10

    api.delete("routes", "r0007")
    api.delete("routes", "orphan")
    api.apply(documents(backend("b500", "192.0.2.1:80")))
    assert troubled(node) == []
    assert names(get(node, "routes", sort="-modified", limit=1)) == ["late"]
    assert names(get(node, "routes", sort="host", search="H7.TEST")) == ["late"]
    assert names(get(node, "routes", sort="name", backend="default/b9,default/b77")) == ["r0009", "r0077"]
    assert get(node, "routes", sort="name")["total"] == get(node, "totals")["objects"]["routes"] == COUNT
    api.delete("routes", "late")
    api.apply(documents(numbered(7), backend("shared")))
    assert get(node, "routes", troubled="true", sort="name")["total"] == COUNT - OWN_BACKENDS
    api.apply(documents(backend("shared", "192.0.2.1:80")))
    assert troubled(node) == []


def test_problems_name_a_shared_backend_once(node):
    def work(**query):
        before = node.api.metric("skein_admin_list_summaries_total")
        response = get(node, "problems", namespace="default", **query)
        found = [(item["code"], item["subject"]["name"]) for item in response["items"]]
        return found, node.api.metric("skein_admin_list_summaries_total") - before

    node.api.apply(documents(backend("shared")))
    assert work(severity="Warning") == ([], 0)
    assert work()[0] == [("BackendEmpty", "shared")]
    found, computed = work()
    assert found == [("BackendEmpty", "shared")] and computed < COUNT / 3
    node.api.delete("backends", "shared")
    assert work()[0] == [("BackendMissing", "shared")]
    node.api.apply(documents(backend("shared", "192.0.2.1:80")))
    assert work()[0] == []

    extra = [route(f"x{i}", "h1.test", "shared") for i in range(60)]
    node.api.apply(documents(*(labelled(item, tier="web") for item in extra)))
    response = get(node, "problems", code="NotAdmitted")
    assert (len(response["items"]), response["total"], response["truncated"]) == (50, 60, True)
    node.api.apply(documents(*extra), "?delete=true")


def test_sorted_lists_follow_health(node):
    with contextlib.closing(Origin("web")) as origin:
        check = {"type": "Tcp", "interval": "100ms", "fall": 1}
        node.api.apply(documents(backend("b3", origin.address, healthCheck=check)))
        until(lambda: get(node, "endpoints", backend="default/b3")["items"][0]["status"]["health"] == "Up", "it is up")
        assert troubled(node) == troubled(node, "backends") == []
    until(lambda: node.api.get("backends", "b3")["status"]["down"], "the endpoint is down")
    assert (troubled(node), troubled(node, "backends")) == (["r0003"], ["b3"])
    node.api.apply(documents(backend("b3", "192.0.2.1:80")))


def test_sorted_lists_follow_the_problems_of_endpoints(node):
    """One of two endpoints is down, so no route's status changes."""
    check = {"type": "Tcp", "interval": "100ms", "fall": 1}
    with contextlib.closing(Origin("good")) as good:
        with contextlib.closing(Origin("bad")) as bad:
            node.api.apply(documents(*(backend(name, good.address, bad.address, healthCheck=check)
                                       for name in ("b3", "shared"))))
            until(lambda: troubled(node) == [], "earlier problems have ended", 60)
        await_problem(node, "EndpointDown", f"default/{bad.address}")
        assert get(node, "routes", troubled="true", sort="name")["total"] == COUNT - OWN_BACKENDS + 1
        until(lambda: [item["code"] for item in node.api.list("problems", "?namespace=default")] == ["EndpointDown"],
              "one problem explains all routes")
        node.api.apply(documents(*(backend(name, "192.0.2.1:80") for name in ("b3", "shared"))))
        await_no_problem(node, "EndpointDown")
        assert troubled(node) == []


def test_scans_take_several_turns(node):
    def in_slices(path, body=None):
        before = node.api.metric("skein_admin_slices_total")
        response = node.api.call("POST" if body else "GET", path, body, timeout=60 * SLOW, expect=200).json()
        assert node.api.metric("skein_admin_slices_total") - before >= COUNT // 2000, path
        return response

    assert in_slices("/v1/routes?selector=tier=none")["items"] == []
    page = in_slices("/v1/shards/web/hosts?limit=3&continue=h1.test")
    assert [host["host"] for host in page["hosts"]] == ["h10.test", "h100.test", "h1000.test"]
    assert page["hostCount"] == page["nodes"][0]["hosts"] == page["routes"] == COUNT
    assert in_slices("/v1/nodes/r1/hosts")["hostCount"] == COUNT
    narrowed = in_slices("/v1/apply?dryRun=true", shard("web", routeSelector="tier=web,app"))
    assert (narrowed["moves"]["hosts"], narrowed["moves"]["unselected"]) == (COUNT, COUNT)
    assert "traffic stops for at least 2" in narrowed["warnings"][0]
    settings = {"kind": "Settings", "metadata": {"name": "default"},
                "spec": {"admission": {"deniedDomains": [f"h{COUNT - 1}.test"]}}}
    assert "traffic stops for 1 route" in in_slices("/v1/apply?dryRun=true", settings)["warnings"][0]
    assert f"{COUNT} hosts (default/r0000 is one)" in node.api.delete("shards", "web", expect=409).text

    node.api.apply(documents(*(labelled(route(name, f"{name}.test", "shared"), app="old") for name in ("a", "z"))))
    pruned = in_slices("/v1/apply?prune=true&selector=app=old", labelled(numbered(0), tier="web", app="old"))
    assert [item["name"] for item in pruned["items"] if item["action"] == "deleted"] == ["a", "z"]


def test_prune_follows_changes_behind_its_cursor(node):
    """The routes sort first, so the first slice of the prune has passed them when the other write arrives."""
    def member(name, app):
        return labelled(route(name, f"{name}.test", "shared"), app=app)

    def race():
        node.api.apply(documents(member("a-adopted", "other"), member("a-released", "shop"), member("a-stale", "shop")))
        writes = [("?prune=true&selector=app=shop", member("a-kept", "shop")),
                  ("", [member("a-adopted", "shop"), member("a-new", "shop"), member("a-released", "other")])]
        with contextlib.ExitStack() as stack:
            connections = [http.client.HTTPConnection("127.0.0.1", node.admin_port, timeout=60 * SLOW) for _ in writes]
            for connection in connections:
                stack.callback(connection.close)
                connection.request("GET", "/readyz")
                connection.getresponse().read()
            node.process.send_signal(signal.SIGSTOP)  # the node then reads both requests in one turn
            try:
                for connection, (query, body) in zip(connections, writes):
                    connection.request("POST", f"/v1/apply{query}", json.dumps(body))
            finally:
                node.process.send_signal(signal.SIGCONT)
            pruned, changed = (json.load(connection.getresponse()) for connection in connections)
        left = names(get(node, "routes", search="a-"))
        for name in left:
            node.api.delete("routes", name)
        return changed["revision"] < pruned["revision"] and (pruned, left)

    pruned, left = until(race, "the other write commits first", 30)
    deleted = sorted(item["name"] for item in pruned["items"] if item["action"] == "deleted")
    assert (deleted, left) == (["a-adopted", "a-new", "a-stale"], ["a-kept", "a-released"])


@pytest.mark.long
def test_the_impact_check_sees_a_route_behind_its_cursor(node):
    """The policy makes the node preview every route, in more than 30 slices."""
    policy = {"kind": "Namespace", "metadata": {"name": "default"},
              "spec": {"endpointPolicy": {"deny": ["198.51.100.0/24"]}}}
    node.api.apply(documents(backend("denied", "198.51.100.1:80")))

    def race():
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.admin_port, timeout=60 * SLOW)) as slow:
            slow.request("POST", "/v1/apply?strict=true", json.dumps(policy))
            node.api.apply(documents(route("a-first", "first.test", "denied")))
            response = slow.getresponse()
            text = response.read().decode()
        node.api.delete("routes", "a-first")
        if response.status == 200:  # the check ended before the route was stored
            node.api.delete("namespaces", "default")
        return response.status == 409 and text

    assert "Route default/a-first" in until(race, "strict mode refuses the policy", 30)
