"""After tombstones were discarded, sound nodes repair a node that lost rows, regained old ones or was reverted."""

import os
import shutil
import signal
from pathlib import Path

import pytest

from support import gossip_filter
from support.cluster import skeinctl
from support.damage import HOST, LOSE_ADMIN, assert_sound, back_up, discard_tombstones, edit, names, routes, set_up
from support.guarded import never_open
from support.netns import private_network
from support.size import sized
from support.wait import until


def test_peers_repair_lost_and_stale_rows(make_cluster, make_origin, tmp_path):
    cluster = make_cluster(3, workers=1).start()
    first, second, third = cluster
    set_up(first, make_origin("web"))
    first.api.apply(routes("deleted"))
    backup = back_up(first, tmp_path / "backup.db")
    first.api.delete("routes", "deleted")
    discard_tombstones(cluster[0])
    cluster.wait_in_step(60)
    stale = f"ATTACH '{backup}' AS old; REPLACE INTO entry SELECT * FROM old.entry"
    with never_open(cluster, lambda: [(HOST, "/admin"), ("deleted.test", "/")], sized(0.05, 0.01)):
        for node, script in ((first, LOSE_ADMIN), (second, stale + "; DELETE FROM deletion"),
                             (third, LOSE_ADMIN + "; DELETE FROM checksum")):
            node.kill()
            edit(node, script)
            node.start([] if node is first else [first.gossip_address]).wait_ready(60)
            assert_sound(cluster, set())
    assert "missing or outdated rows" in first.log() and "missing or outdated rows" in second.log()
    assert "repaired 1 entries" in third.log()


def test_a_lone_node_with_a_lost_row_waits_for_its_operator(make_cluster, make_origin, tmp_path):
    node = make_cluster(1).start()[0]
    origin = make_origin("web")
    set_up(node, origin)
    node.api.apply(routes("kept"))
    edit(node, LOSE_ADMIN)
    backup = os.fspath(tmp_path / "backup.db")
    for result in (node.ctl("backup", backup), skeinctl("export", "--backup", backup, "--key-file", node.key)):
        assert result.returncode == 0 and "missing or outdated rows" in result.stderr
    with never_open([node], lambda: [(HOST, "/admin")], 0.01):
        for restores in (False, False, True):
            node.kill()
            if restores:
                node.wipe()
                assert "missing or outdated rows" in skeinctl("restore", backup, "--data-dir", node.data).stderr
            node.start()
            until(lambda: b"outdated rows" in node.api.call("GET", "/readyz", expect=503).body, "it says why")
        assert names(node) == {"kept"}
        set_up(node, origin)
        node.api.call("GET", "/readyz", expect=503)  # any write might come from a controller
        assert node.ctl("quarantine", "agree").returncode == 0
        node.wait_ready().end()
        assert_sound([node.start().wait_ready()], {"kept"})


@pytest.fixture(name="network")
def _network():
    with private_network():
        yield


@pytest.mark.parametrize("count", [3, pytest.param(1, marks=pytest.mark.long), pytest.param(9, marks=pytest.mark.long)])
def test_writes_on_both_sides_of_a_reverted_snapshot_survive(network, make_cluster, make_origin, count):
    """The stopped process is the snapshot. A second one continues its data folder, and ends when it resumes."""
    cluster = make_cluster(4, workers=1)
    reverted, *peers, later = cluster
    for node in (reverted, *peers):
        gossip_filter.start_marked(node, [] if node is reverted else [reverted.gossip_address])
    cluster.wait_ready()
    set_up(reverted, make_origin("web"))
    discard_tombstones(reverted)
    cluster.wait_in_step()

    gossip_filter.split(cluster, [reverted])
    os.kill(reverted.process.pid, signal.SIGSTOP)
    try:
        shutil.copytree(reverted.data, later.data, dirs_exist_ok=True)
        Path(later.data, "lock").unlink()  # it would reveal the copy
        later.name = reverted.name
        gossip_filter.start_marked(later, [peer.gossip_address for peer in peers]).wait_ready(60)
        confirmed = {f"confirmed-{number}" for number in range(3)}
        later.api.apply(routes(*confirmed))
        assert "new generation" not in later.log()
        later.kill()
    finally:
        os.kill(reverted.process.pid, signal.SIGCONT)
    local = {f"local-{number}" for number in range(count)}
    reverted.api.apply(routes(*local), ack=None)
    gossip_filter.drop()
    assert_sound([reverted, *peers], confirmed | local)


def test_a_peer_that_never_had_the_lost_row_repairs_nothing(make_cluster, make_origin):
    cluster = make_cluster(3, workers=1).start()
    damaged, sound, stale = cluster
    damaged.api.apply(routes("early"))
    stale.end()
    until(lambda: set_up(damaged, make_origin("web")) is None, "two nodes have the routes", 60)
    sound.kill()
    damaged.kill()
    edit(damaged, LOSE_ADMIN)
    with never_open(cluster, lambda: [(HOST, "/admin")], 0.01):
        cluster.restart(stale, extra=["--node.joinWait", "100ms"]).wait_ready()
        cluster.restart(damaged, extra=["--node.joinWait", "100ms"])
        until(lambda: damaged.api.metric("skein_gossip_syncs_completed_total") >= 2, "it has synchronized")
        damaged.api.call("GET", "/readyz", expect=503)
        assert stale.get(HOST).status == 404
        cluster.restart(sound)
        cluster.wait_ready(60).wait_in_step()
        assert_sound(cluster, {"early"})


def test_damaged_nodes_pool_their_rows(make_cluster, make_origin):
    cluster = make_cluster(2, workers=1).start()
    set_up(cluster[0], make_origin("web"))
    for node, script in zip(cluster, (LOSE_ADMIN, LOSE_ADMIN.replace("protected", "open"))):
        node.kill()
        edit(node, script)
    with never_open(cluster, lambda: [(HOST, "/admin")], 0.01):
        for node in cluster:
            cluster.restart(node)
        until(lambda: len(cluster[0].api.list("routes")) == 2, "the node has both routes")
        assert "missing or outdated rows" in cluster[0].ctl("quarantine").stdout
        assert cluster[0].ctl("quarantine", "agree").returncode == 0
        assert_sound(cluster.wait_ready(60), set())
