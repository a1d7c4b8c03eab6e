"""A write that takes many turns stays whole and valid, whatever happens between its turns."""

import contextlib
import http.client
import itertools
import json
import re
import select
from concurrent.futures import ThreadPoolExecutor
from threading import Event

import pytest

from support import client
from support.api import backend, documents, route
from support.cluster import Cluster
from support.disk import Disk
from support.guarded import never_open, open_route, protected_route
from support.origin import Origin
from support.size import sized
from support.wait import SLOW, until

pytestmark = pytest.mark.xdist_group("large_writes")

COUNT = sized(400, 1500)  # the preview needs several slices; at full size, the rows and their application do too
VERSIONS = itertools.count()


def sites(version, target="web"):
    routes = [route(f"r{i}", f"h{i}.test", target, path=f"/v{version}") for i in range(COUNT)]
    return [{**item, "metadata": {**item["metadata"], "labels": {"version": str(version)}}} for item in routes]


@pytest.fixture(name="pair", scope="module")
def fixture_pair(tmp_path_factory):
    with contextlib.closing(Origin("web")) as origin:
        cluster = Cluster(tmp_path_factory.mktemp("large_writes"), 2, workers=1).start()
        cluster[0].api.apply(documents(backend("web", origin.address), *sites(next(VERSIONS))))
        yield cluster
        cluster.stop()


def post(node, query, *objects):
    return node.api.call("POST", f"/v1/apply{query}", documents(*objects), timeout=60 * SLOW)


def stored(node, version):
    path = f"/v1/routes?selector=version={version}&sort=name&limit=1"
    return node.api.call("GET", path, timeout=60 * SLOW, expect=200).json()["total"]


def slices(node):
    """Api.metric would wait until the node is idle."""
    text = client.request(node.admin_port, "GET", "/metrics", None, {}, 20 * SLOW).text
    return int(re.search(r"^skein_admin_slices_total (\d+)", text, re.M).group(1))


@contextlib.contextmanager
def under_way(node, query, objects, part):
    """Yields the connection of a write, after `part` of the slices that its dry run has needed."""
    before = slices(node)
    assert post(node, "?dryRun=true", *objects).status == 200
    after = slices(node)
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.admin_port, timeout=60 * SLOW)) as connection:
        connection.request("POST", f"/v1/apply{query}", documents(*objects))
        # A slice ends by time, so the write can need far fewer of them than a dry run on a busier machine.
        until(lambda: slices(node) >= after + part * (after - before) or select.select([connection.sock], [], [], 0)[0],
              "the write is under way", 60, pause=0.005)
        yield connection


@contextlib.contextmanager
def small_writes(nodes):
    """Writes to each node without a break. Every write has to succeed."""
    stop = Event()

    def write(node):
        for number in itertools.count():
            response = post(node, "", backend(f"churn-{node.name}", f"192.0.2.1:{1 + number % 60000}"))
            assert response.status == 200, response.text
            if stop.is_set():
                return

    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(write, node) for node in nodes]
        try:
            yield
        finally:
            stop.set()
    for writer in writers:
        writer.result()


@pytest.mark.long
def test_it_is_served_whole_and_ends_under_a_stream_of_writes(pair):
    version = next(VERSIONS)
    objects = [open_route("a", "whole.test"), *sites(version), protected_route("z", "whole.test")]
    with never_open(pair, lambda: [("whole.test", "/admin")], pause=0.002), small_writes(pair):
        pair[0].api.apply(documents(*objects))
        for node in pair:
            assert [node.get(f"h{i}.test", f"/v{version}").status for i in (0, COUNT - 1)] == [200, 200]
            assert node.get("whole.test", "/admin").status == 403
    until(lambda: len({node.api.get("backends", f"churn-{pair[1].name}")["spec"]["endpoints"][0]["address"]
                       for node in pair}) == 1, "the writes that were held back arrive")


def test_a_paused_preview_finds_every_route_and_status(pair):
    result = post(pair[0], "?dryRun=true", *sites(next(VERSIONS), "missing")).json()
    expected = f"traffic stops for {COUNT} routes: Backend default/missing would not exist"
    assert any(expected in warning for warning in result["warnings"])
    assert sum("warnings" in item for item in result["items"]) == COUNT


@pytest.mark.long
def test_a_preview_that_other_writes_outdate_gives_the_same_result(pair):
    """The write is small, so writes are still waiting for the disk when the preview of its large host pauses."""
    def guarded(**spec):
        return route("p0", "patterns.test", "web", pathType="Regex", path="/0/[a-z]+", **spec)

    pair[0].api.apply(documents(guarded(allowFrom=["10.0.0.0/8"]), *(
        route(f"p{i}", "patterns.test", "web", pathType="Regex", path=f"/{i}/[a-z]+") for i in range(1, COUNT))))

    def losses():
        return [line for line in post(pair[0], "?dryRun=true", guarded()).json()["warnings"] if "allowFrom" in line]

    quiet = losses()
    assert quiet
    with small_writes([pair[0], pair[0], pair[1]]):
        for _ in range(3):
            assert losses() == quiet
            assert post(pair[0], "?strict=true", guarded()).status == 409


@pytest.mark.parametrize("part", [pytest.param(0.1, marks=pytest.mark.long), 0.5])
def test_strict_mode_holds_at_the_commit(pair, part):
    node, version = pair[0], next(VERSIONS)
    node.api.apply(documents(backend(f"spare{version}", "192.0.2.1:80")))
    with under_way(node, "?strict=true", sites(version, f"spare{version}"), part) as connection:
        deletion = post(node, "?delete=true&strict=true", backend(f"spare{version}"))
        response = connection.getresponse()
        result = json.load(response)
    assert sorted([response.status, deletion.status]) == [200, 409], (result.get("detail"), deletion.text)
    assert stored(node, version) == (COUNT if response.status == 200 else 0)


@pytest.mark.parametrize("deletes_first", [False, True])
def test_strict_mode_sees_a_write_that_waits_for_the_disk(make_cluster, deletes_first):
    """Each of the two writes is harmless alone. Together, they leave the route without its Backend."""
    node = make_cluster(1, workers=1)[0]
    disk = Disk(node)
    node.start(env=disk.env).wait_ready()
    node.api.apply(documents(backend("old", "192.0.2.1:80"), backend("new", "192.0.2.2:80"),
                             route("a", "a.test", "old")))
    writes = [("", route("a", "a.test", "new")), ("&delete=true", backend("new"))]
    with contextlib.ExitStack() as stack:
        stack.callback(disk.works)
        disk.does("stall")
        connections = []
        for query, item in reversed(writes) if deletes_first else writes:
            connections.append(stack.enter_context(contextlib.closing(
                http.client.HTTPConnection("127.0.0.1", node.admin_port, timeout=60 * SLOW))))
            connections[-1].request("POST", f"/v1/apply?strict=true{query}", documents(item))
            for _ in range(2):  # the node has read the write when it has responded to two later requests
                slices(node)
        disk.works()
        assert [connection.getresponse().status for connection in connections] == [200, 409]


def test_strict_writes_end_under_a_stream_of_writes(pair):
    with small_writes([pair[0]] * 4):
        for number in range(5):
            assert post(pair[0], "?strict=true", backend("strict", f"192.0.2.1:{80 + number}")).status == 200


def test_a_precondition_holds_at_the_commit(pair):
    """The other write takes the first route out of the selector, so the large one may only precede it."""
    node, version = pair[0], next(VERSIONS)
    with under_way(node, "?ifLabels=version", sites(version), 0.05) as connection:
        node.api.apply(documents(route("r0", "h0.test", "web", path="/adopted")))
        status = connection.getresponse().status
    assert (status, stored(node, version)) in ((412, 0), (200, COUNT - 1))
    assert node.api.get("routes", "r0")["spec"]["path"] == "/adopted"


def test_a_client_that_disconnects_leaves_all_or_nothing(pair):
    node, version = pair[0], next(VERSIONS)
    with under_way(node, "", sites(version), 0.5):
        pass
    node.api.apply(documents(backend("after-disconnect", "192.0.2.1:80")))
    assert stored(node, version) == stored(pair[1], version) in (0, COUNT)
    node.api.apply(documents(*sites(version)))
    assert stored(pair[1], version) == COUNT


@pytest.mark.long
def test_a_node_that_stops_leaves_all_or_nothing(pair):
    node, version = pair[0], next(VERSIONS)
    with under_way(node, "", sites(version), 0.5):
        node.stop()
    pair.restart(node)
    pair.wait_ready()
    node.api.apply(documents(backend("after-stop", "192.0.2.1:80")))
    assert stored(node, version) == stored(pair[1], version) in (0, COUNT)
