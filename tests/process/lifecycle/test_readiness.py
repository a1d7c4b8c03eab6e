"""A node that cannot serve reports 503 with the reason, and recovers without a restart."""

import contextlib
import pathlib
import shutil
import signal

import pytest

from net.lab import Lab
from support.api import backend, documents, route
from support.cluster import BIN, make_key
from support.ports import free_port
from support.problems import await_no_problem, await_problem
from support.threads import frozen_worker
from support.wait import until

SHORT_WAIT = ["--node.joinWait", "200ms"]


@pytest.fixture
def site(make_origin):
    return documents(backend("web", make_origin("web").address), route("web", "web.test", "web"))


def wait_unready(node, reason):
    def reported():
        response = node.api.call("GET", "/readyz")
        return response.status == 503 and reason in response.text

    until(reported, f"/readyz reports: {reason}")
    assert node.api.metric("skein_ready") == 0


def reload_key(node, key):
    shutil.copy(key, node.key)
    node.process.send_signal(signal.SIGHUP)
    node.wait_ready()


def test_hung_worker(make_cluster):
    node, peer = make_cluster(2).start()

    def ready_members():
        return {member["name"] for member in peer.api.cluster()["members"] if member["ready"]}

    with frozen_worker(node):
        wait_unready(node, "worker")
        until(lambda: ready_members() == {peer.name}, "the peer stops using the node")
        await_problem(peer, "NodeHung", node.name, "worker")
    node.wait_ready()
    until(lambda: node.name in ready_members(), "the peer uses the node again")
    await_no_problem(peer, "NodeHung")


@pytest.mark.timing
@pytest.mark.scale
def test_hung_worker_hands_over_its_virtual_address():
    with contextlib.closing(Lab(BIN, count=2)) as lab:
        lab.start_routers()
        owner = until(lab.owners, "a node takes the address", 20)[0]
        others = [node for node in lab.nodes if node is not owner]
        with frozen_worker(owner):
            until(lambda: lab.owners() == others, "the other node takes over", 20, pause=0.2)


@pytest.mark.parametrize("recovery", ["peer", "apply"])
def test_lost_database_without_a_peer(make_cluster, site, recovery):
    cluster = make_cluster(2 if recovery == "peer" else 1).start()
    node = cluster[0]
    node.api.apply(site)
    for member in cluster:
        member.end()
    pathlib.Path(node.data, "skein.db").write_bytes(b"garbage" * 1000)
    cluster.restart(node, extra=SHORT_WAIT)
    wait_unready(node, "database was lost")
    node.kill()
    cluster.restart(node, extra=["--node.joinWait", "0s"])
    wait_unready(node, "database was lost")
    with pytest.raises(ConnectionRefusedError):
        node.get("web.test")
    await_problem(node, "NodeUnconfigured", node.name, "database was lost", severity="Critical")
    if recovery == "peer":
        cluster.restart(cluster[1])
    else:
        node.api.apply(site, ack=None)
    assert node.wait_ready().get("web.test").status == 200
    await_no_problem(node, "NodeUnconfigured")


def test_new_node_with_the_wrong_key(make_cluster, site, tmp_path):
    peer, node = cluster = make_cluster(2)
    peer.start().wait_ready().api.apply(site)
    node.key = make_key(str(tmp_path / "wrong.key"))
    cluster.restart(node, extra=SHORT_WAIT)
    wait_unready(node, "wrong cluster key")
    assert peer.api.is_ready()
    node.kill()
    cluster.restart(node, extra=SHORT_WAIT)
    wait_unready(node, "wrong cluster key")
    reload_key(node, cluster.key)
    assert node.get("web.test").status == 200


def test_key_that_does_not_decrypt_the_database(make_cluster, tmp_path):
    cluster = make_cluster(1)
    https = ["--listen.https", f"127.0.0.1:{free_port()}"]
    node = cluster[0].start(extra=https).wait_ready()
    before = until(lambda: node.api.list("certificates"), "the default certificate exists")
    node.end()
    node.key = make_key(str(tmp_path / "wrong.key"))
    node.start(extra=https)
    wait_unready(node, "wrong cluster key")
    reload_key(node, cluster.key)
    assert node.api.list("certificates")[0]["spec"] == before[0]["spec"]
