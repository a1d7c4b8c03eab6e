"""A cluster that discarded tombstones under 0.3, which keeps no deletion records."""

import pytest

from support import releases
from support.cluster import skeinctl
from support.damage import HOST, LOSE_ADMIN, assert_sound, back_up, discard_tombstones, edit, names, routes, set_up
from support.guarded import never_open
from support.wait import until

pytestmark = pytest.mark.old_release


def switch(cluster, node, program, script=None):
    node.kill()
    if script:
        edit(node, script)
    node.program = program
    cluster.restart(node).wait_ready(60)


@pytest.fixture(name="old")
def _old(make_cluster, make_origin, tmp_path):
    cluster = make_cluster(3, workers=1)
    current = cluster[0].program
    for node in cluster:
        node.program = releases.skeind_of(releases.THIRD)
    set_up(cluster.start()[0], make_origin("web"))
    cluster[0].api.apply(routes("deleted"))
    backup = back_up(cluster[0], tmp_path / "backup.db")
    cluster[0].api.delete("routes", "deleted")
    discard_tombstones(cluster[0])
    cluster.wait_in_step(60)
    return cluster, current, backup


def test_it_upgrades_one_node_at_a_time_and_rolls_back(old):
    cluster, current, backup = old
    first, second, third = cluster
    written = set()
    with never_open(cluster, lambda: [(HOST, "/admin"), ("deleted.test", "/")], 0.01):
        steps = [(first, current, LOSE_ADMIN), (first, third.program), (first, current), (second, current),
                 (third, current)]
        for number, step in enumerate(steps):
            switch(cluster, *step)
            written.add(f"step-{number}")
            step[0].api.apply(routes(f"step-{number}"))
            assert_sound(cluster, written)
        assert all("missing or outdated rows" not in node.log() for node in cluster)

        third.kill()
        assert skeinctl("restore", backup, "--data-dir", third.data).returncode == 0
        cluster.restart(third).wait_ready(60)
        assert names(third) == written
        assert [item["name"] for item in third.api.list("quarantine")] == ["Route/default/deleted"]
        assert third.ctl("quarantine", "drop", "all").returncode == 0
        assert_sound(cluster, written)


def test_upgraded_nodes_hold_what_an_old_node_has_lost(old):
    cluster, current, _ = old
    *upgraded, damaged = cluster
    for node in upgraded:
        switch(cluster, node, current)
    with never_open(upgraded, lambda: [(HOST, "/admin")], 0.01):
        switch(cluster, damaged, damaged.program, LOSE_ADMIN)
        name, node = "Route/default/shop-protected", upgraded[0]
        until(lambda: name in node.ctl("quarantine").stdout, "the removal is shown", 60, 0.2)
        assert "an unexplained removal is held" in node.log()
        assert node.ctl("quarantine", "drop", "all").returncode != 0
        assert node.ctl("quarantine", "accept", name).returncode == 0
        until(lambda: damaged.get(HOST, "/admin").status == 403, "the old node has the route again")
        assert_sound(cluster, set())


def test_a_stale_row_in_an_old_folder_does_not_spread(old):
    cluster, current, backup = old
    damaged, *others = cluster
    with never_open(others, lambda: [("deleted.test", "/")], 0.01):
        switch(cluster, damaged, current, f"ATTACH '{backup}' AS old; REPLACE INTO entry SELECT * FROM old.entry")
        for node in others:
            switch(cluster, node, current)
            until(lambda: "that this node lacks" in node.log(), f"{node.name} ignores the row", 30)
        assert damaged.ctl("quarantine", "agree").returncode == 0
        assert_sound(cluster, set())
