"""Clones of a machine image: the data folder is the same, down to the inode of its lock."""

import pathlib
import shutil
import socket

import pytest

from support import gossip_filter
from support.netns import private_network
from support.ports import free_port
from support.problems import await_problem
from support.wait import SLOW, until


@pytest.fixture(autouse=True)
def network():
    with private_network():
        yield


def clone(original, *copies):
    for copy in copies:
        shutil.copytree(original.data, copy.data)
        lock = pathlib.Path(copy.data, "lock")
        lock.write_text(f"1 inode {lock.stat().st_ino}\n", "ascii")


def identity(node):
    return pathlib.Path(node.data, "identity").read_text("ascii").split()[4]


def publish(node, name):
    node.api.apply({"kind": "Route", "metadata": {"name": name},
                    "spec": {"host": f"{name}.test", "respond": {"body": name}}})


def assert_one_cluster(cluster):
    until(lambda: len({identity(node) for node in cluster}) == len(cluster.nodes), "the identities differ", 20)
    cluster.wait_ready()
    publish(cluster[-1], "later")
    for node in cluster:
        assert [node.get(host).status for host in ("image.test", "later.test")] == [200, 200]


def image_of_a_lone_node(cluster):
    publish(cluster[0].start().wait_ready(), "image")
    cluster[0].kill()
    clone(*cluster)
    return cluster


def image_of_a_member(cluster):
    peer, original, *copies = cluster
    peer.start().wait_ready()
    original.start([peer.gossip_address]).wait_ready()
    publish(original, "image")
    original.kill()
    clone(original, *copies)
    original.start().wait_ready()
    return cluster


@pytest.mark.parametrize("size", [3, pytest.param(8, marks=pytest.mark.long)])
def test_clones_of_a_lone_node_start_together(make_cluster, size):
    cluster = image_of_a_lone_node(make_cluster(size))
    first = identity(cluster[0])
    for node in cluster:
        cluster.restart(node)
    assert_one_cluster(cluster)
    assert first in map(identity, cluster)


def test_clones_of_a_running_member(make_cluster):
    peer, original, distant, namesake = cluster = image_of_a_member(make_cluster(4))
    before = identity(original)
    gossip_filter.drop(*gossip_filter.between([original], [distant]))  # only the peer connects them
    distant.start()
    namesake.start(extra=["--node.name", original.name])
    until(lambda: "its own node.name" in namesake.api.call("GET", "/readyz", expect=503).text, "the clone says why")
    until(lambda: identity(distant) != before, "the other clone has its own identity")
    gossip_filter.drop()
    namesake.end()
    namesake.start()
    assert_one_cluster(cluster)
    assert identity(original) == before
    assert "clone" not in original.log().replace(cluster.folder, "") and "r2 is dead" not in peer.log()


@pytest.mark.long
def test_clones_of_a_member_that_is_gone(make_cluster):
    _, original, *copies = cluster = image_of_a_member(make_cluster(5))
    original.kill()
    cluster.nodes.remove(original)
    for copy in copies:
        copy.start()
    assert_one_cluster(cluster)


@pytest.mark.long
def test_serving_islands_meet(make_cluster):
    older, younger = cluster = image_of_a_lone_node(make_cluster(2))
    before = identity(older)
    gossip_filter.split(cluster, [older])
    cluster.restart(older, extra=["--node.joinWait", "2s"]).wait_ready()
    publish(younger.start().wait_ready(), "island")
    gossip_filter.drop()
    assert_one_cluster(cluster)
    assert identity(older) == before and older.get("island.test").status == 200


def test_a_clone_that_advertises_its_original(make_cluster):
    original, copy = image_of_a_lone_node(make_cluster(2))
    original.start().wait_ready()
    copy.start([f"127.0.0.1:{free_port()}"], extra=["--cluster.advertise", original.gossip_address])
    until(lambda: "cluster.advertise" in copy.api.call("GET", "/readyz", expect=503).text, "the clone says why")
    assert original.api.is_ready()
    await_problem(copy, "NodeUnconfigured", copy.name, "clone")


def test_a_moved_node_that_hears_itself_is_no_clone(make_cluster):
    peer, node = cluster = make_cluster(2).start()
    before = identity(node)
    node.kill()
    with socket.socket(type=socket.SOCK_DGRAM) as nat:  # the old address now leads to the new one
        nat.bind(("127.0.0.1", node.gossip_port))
        nat.settimeout(10 * SLOW)
        join = [node.gossip_address, peer.gossip_address]
        node.name, node.gossip_port = "renamed", free_port()
        node.gossip_address = f"127.0.0.1:{node.gossip_port}"
        node.start(join)

        def forward():
            nat.sendto(nat.recv(2000), ("127.0.0.1", node.gossip_port))
            return node.api.is_ready()

        until(forward, "the node is ready", pause=0)
    cluster.wait_ready()
    publish(node, "later")
    assert identity(node) == before and "under our own identity" in node.log()
