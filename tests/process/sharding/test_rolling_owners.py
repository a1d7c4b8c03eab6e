"""Hosts stay spread over the nodes in a rolling restart that waits only for /readyz."""

import collections
import contextlib
import re
import threading
import time

import pytest

from support.api import backend, documents, route
from support.origin import Origin
from support.problems import assert_no_incident, await_only
from support.size import sized
from support.wait import until

HOSTS = [f"h{i}.test" for i in range(sized(60, 240))]


def start(cluster, node, first=False):
    node.start([] if first else cluster.others(node), ("--cluster.ownerJoin", f"{cluster.join_s}s")).wait_ready()


def shares(node):
    rows = node.api.call("GET", "/v1/shards/all/hosts?limit=1000", expect=200).json()["hosts"]
    assert len(rows) == len(HOSTS)
    return collections.Counter(name for row in rows for name in row["owners"])


def waits_ms(node):
    """How long the node was ready before it became an owner, for each time that it did."""
    return [int(ms) for ms in re.findall(r"counts as an owner.*ready_for_ms=(\d+)", node.log())]


@pytest.fixture
def make_sharded(make_cluster):
    with contextlib.closing(Origin("origin")) as origin:
        def make(size, owners, join_s):
            cluster = make_cluster(size, workers=1)
            cluster.join_s = join_s
            for node in cluster:
                start(cluster, node, first=node is cluster[0])
            stable_at = time.monotonic() + join_s + 1  # nodes evaluate that once a second
            shard = {"kind": "Shard", "metadata": {"name": "all"}, "spec": {"owners": owners}}
            routes = [route(f"h{i}", host, "b") for i, host in enumerate(HOSTS)]
            cluster.wait_ready()[0].api.apply(documents(shard, backend("b", origin.address), *routes))
            until(lambda: time.monotonic() > stable_at and all(len(shares(node)) == size for node in cluster),
                  "all nodes are stable owners", join_s + 10)
            return cluster

        yield make


@contextlib.contextmanager
def traffic(nodes):
    """Sends requests for all hosts through these nodes, and yields the list of results."""
    results, stop = [], threading.Event()

    def run():
        while not stop.wait(sized(0.03, 0.002)):
            try:
                results.append(nodes[len(results) % len(nodes)].get(HOSTS[len(results) * 7 % len(HOSTS)]).status)
            except OSError as error:
                results.append(repr(error))

    thread = threading.Thread(target=run)
    thread.start()
    try:
        until(lambda: results, "traffic flows")
        yield results
    finally:
        stop.set()
        thread.join()


def long_case(*values):
    return pytest.param(*values, marks=pytest.mark.long)


@pytest.mark.parametrize("size, owners, how, join_s", [
    (3, 1, "stop", 6), long_case(3, 2, "kill", 15), long_case(3, 1, "kill", 15),
    long_case(8, 1, "kill", 15), long_case(8, 2, "stop", 15),
])
def test_hosts_stay_spread(make_sharded, size, owners, how, join_s):
    cluster = make_sharded(size, owners, join_s)
    placed = shares(cluster[0])
    for node in cluster:
        with traffic([other for other in cluster if other is not node]) as results:
            getattr(node, how)()
            start(cluster, node)
            until(lambda: all(len(shares(other)) >= size - 1 for other in cluster),
                  f"at most one node waits after the restart of {node.name}", 0.7)
        assert how == "kill" or set(results) == {200}
    if join_s > 10:  # else a slow machine may take longer than that for a restart, and the last node waits
        until(lambda: all(shares(node) == placed for node in cluster), "each node has its share back", 1)
    until(lambda: all(node.get(host).status == 200 for node in cluster for host in HOSTS[:20]), "all nodes serve")
    if how != "kill":
        await_only(cluster[0])
        assert_no_incident(cluster[0])


@pytest.mark.long
def test_nodes_that_keep_crashing_get_no_hosts(make_sharded):
    cluster = make_sharded(8, 1, 15)
    steady, crashing = cluster.nodes[:6], cluster.nodes[6:]

    def crash_in_turn():
        for node in crashing:
            node.kill()
            start(cluster, node)

    crash_in_turn()  # so far, this is a rolling restart
    until(lambda: len(shares(steady[0])) == 8, "both are owners again", 1)
    until(lambda: all(node.api.metric("skein_owner_members") == 8 for node in crashing), "and know that", 1)
    before = [waits_ms(node) for node in crashing]
    for _ in range(3):
        crash_in_turn()
    assert [waits_ms(node) for node in crashing] == before
    until(lambda: set(shares(steady[0])) == {node.name for node in steady}, "the steady nodes own all hosts")
    until(lambda: len(shares(steady[0])) == 8, "the two get hosts once they stay up", 20)
    assert all(waits_ms(node)[-1] >= 15000 for node in crashing)
