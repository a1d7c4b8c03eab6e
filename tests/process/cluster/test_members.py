"""What every node tells of the others: a wide table, metrics, and changes as they happen."""

import json
import os
import re
import signal
import subprocess

import pytest

from support import gossip_filter
from support.api import documents
from support.cluster import SKEINCTL, Cluster, Node
from support.netns import private_network
from support.problems import await_no_problem, await_only, await_problem
from support.wait import until


@pytest.fixture
def watch(tmp_path):
    """watch(node) begins to watch its members; the result gives those of one name as they were told."""
    begun = []

    def begin(node):
        events = tmp_path / f"events{len(begun)}"
        with open(events, "wb") as file:
            begun.append(subprocess.Popen(
                [SKEINCTL, "watch", "nodes", "-o", "json", "--server", node.url], stdout=file))
        until(events.read_text, "the watch begins")

        def told(name):
            lines = [json.loads(line) for line in events.read_text().splitlines() if line.endswith("}")]
            return [line["member"] for line in lines
                    if line["type"] == "member" and line["member"]["name"] == name]

        return told

    yield begin
    for process in begun:
        process.terminate()
        process.wait()


def state_of(via, name):
    return next(m["state"] for m in via.api.cluster()["members"] if m["name"] == name)


def test_members_are_told(cluster, watch):
    first, second = cluster[0], cluster[1]
    told = watch(first)
    second.api.put("namespaces", "one", {}, ack=None)
    cluster.wait_in_step()

    def has_synced():
        members = {m["name"]: m for m in first.api.cluster()["members"]}
        r2 = members["r2"]
        assert r2["bytesIn"] > 0 and r2["bytesOut"] > 0 and r2["rttUs"] > 0, r2
        assert r2["disk"] == "Ok" and r2["localHealth"] == 0 and r2["lagMs"] == 0, r2
        return sum(m["syncs"] for m in members.values()) > 0

    until(has_synced, "r1 has figures of r2")
    table = first.ctl("cluster", "-o", "wide").stdout.splitlines()
    assert table[0].split() == ["NAME", "STATE", "READY", "ADDRESS", "VERSION", "REVISION", "LAG", "CLOCK",
                                "HEARD", "DISK", "HEALTH", "RTT", "IN", "OUT", "SYNCS"]
    row = next(line for line in table if line.startswith("r2 "))
    assert re.search(r" Ok +0 +[\d.]+ms +[\d.]+k?B +[\d.]+k?B +\d+$", row), row
    assert "DISK" not in first.ctl("cluster").stdout
    metrics = first.api.metrics()
    alive = [key for key in metrics if key.startswith('skein_member_alive{member="r2",')]
    assert len(alive) == 1 and metrics[alive[0]] == 1
    second.kill()
    until(lambda: "dead" in [m["state"] for m in told("r2")], "the watch tells of its death", 30)
    assert first.api.metrics()[alive[0]] == 0
    for node in (first, cluster[2]):
        problem = await_problem(node, "NodeDown", "r2")
        assert problem["severity"] == "Critical" and second.gossip_address in problem["message"]
    cluster.restart(second)
    await_no_problem(first, "NodeDown", "r2")
    second.kill()
    await_problem(first, "NodeDown", "r2", "does not respond")
    cluster.restart(second)
    await_problem(first, "NodeDown", "r2", "responds again", severity="Warning")
    second.kill()
    cluster[2].kill()
    await_only(first, ("NodeIsolated", "r1"))


def test_a_death_that_only_an_isolated_node_saw_is_no_first_failure(tmp_path):
    with private_network():
        cluster = Cluster(tmp_path, 3, workers=1)
        try:
            first, second, third = gossip_filter.start_all(cluster)
            gossip_filter.split(cluster, [first])
            await_problem(first, "NodeIsolated")
            until(lambda: [member["state"] for member in first.api.cluster()["members"]].count("dead") == 2,
                  "r1 declares the others dead", 60)
            gossip_filter.drop()
            cluster.wait_ready()
            await_no_problem(first, "NodeIsolated")
            second.kill()
            await_problem(first, "NodeDown", second.name, "does not respond")
            cluster.restart(second)
            await_no_problem(first, "NodeDown", second.name)
            assert "failed repeatedly" not in first.log()
        finally:
            cluster.stop()


def test_a_watch_tells_of_every_state(cluster, watch):
    """Readiness, drain and disk change with no change of alive, suspect, dead; and who is forgotten is gone."""
    first, third = cluster[0], cluster[2]
    told = watch(first)
    assert first.ctl("drain", "r3").returncode == 0
    until(lambda: told("r3") and told("r3")[-1]["drained"] and not told("r3")[-1]["ready"], "r3 is out of traffic")
    assert first.ctl("undrain", "r3").returncode == 0
    until(lambda: not told("r3")[-1]["drained"] and told("r3")[-1]["ready"], "r3 is back")
    count = len(told("r3"))
    cluster[1].api.put("namespaces", "one", {}, ack=None)
    cluster.wait_in_step()
    third.kill()
    until(lambda: told("r3")[-1]["state"] == "dead", "r3 is dead", 30)
    await_problem(first, "NodeDown", "r3")
    assert len(told("r3")) - count <= 3, "measurements are no news"
    assert first.ctl("cluster", "forget", "r3").returncode == 0
    until(lambda: told("r3")[-1]["state"] == "forgotten", "r3 is forgotten")
    await_no_problem(first, "NodeDown", "r3")
    cluster[1].stop()
    await_problem(first, "NodeStopped", "r2", severity="Notice")
    first.api.put("settings", "default", {"forgetDeadMembersAfter": "10m"}, ack=None)
    await_no_problem(first, "NodeStopped")  # an autoscaler removes nodes on purpose


def test_a_write_waits_for_a_suspect(cluster):
    """It may well run: to have it everywhere takes its word, or its death."""
    first, third = cluster[0], cluster[2]
    os.kill(third.process.pid, signal.SIGSTOP)
    try:
        until(lambda: state_of(first, "r3") == "suspect", "r3 is suspected", 30)
        for ack in ("2", "majority", "all"):
            answer = first.api.put("namespaces", f"{ack}x", {}, ack=ack)
            assert answer.status == 201 and answer.json()["wait"]["confirmed"], answer.text
        assert state_of(first, "r3") == "dead", "all of them had it"
    finally:
        os.kill(third.process.pid, signal.SIGCONT)


def test_two_running_nodes_of_one_name(make_cluster, tmp_path):
    """Two clusters meet: both nodes stay, people are told, and a command says which one it means."""
    cluster = make_cluster(2).start()
    first, second = cluster[0], cluster[1]
    twin = Node(str(tmp_path), "r2", cluster.key)
    bridge = Node(str(tmp_path), "bridge", cluster.key)
    cluster.nodes += [twin, bridge]
    twin.start().wait_ready()
    bridge.start(join=[first.gossip_address, twin.gossip_address]).wait_ready()

    def of_one_name():
        found = [m for m in first.api.cluster()["members"] if m["name"] == "r2" and m["state"] == "alive" and m["ready"]]
        return len(found) == 2 and {m["address"]: m["id"] for m in found}

    ids = until(of_one_name, "r1 knows both")
    shown = first.ctl("cluster").stdout
    assert "Several running nodes are named r2" in shown
    assert all(f"r2 ({id_})" in shown for id_ in ids.values()), shown
    for node in (second, twin):
        until(lambda node=node: "is named r2, too" in node.api.call("GET", "/readyz", expect=200).text,
              f"the node at {node.gossip_address} says so")
    await_problem(first, "NodeNameTaken", "r2")
    first.api.apply(documents({"kind": "VirtualAddress", "metadata": {"name": "front"}, "spec": {"address": "192.0.2.7"}}),
                    ack=None)
    for command in ("drain r2", "hosts r2", "explain x.test --node r2", "vip move front r2"):
        until(lambda command=command: all(id_ in first.ctl(*command.split()).stderr for id_ in ids.values()),
              f"{command} asks which")
    for id_ in ids.values():
        assert "Node r2 owns" in until(lambda id_=id_: first.ctl("hosts", id_).stdout, "it is placed")
        assert "As r2: " in first.ctl("explain", "x.test", "--node", id_).stdout

    id_ = ids[twin.gossip_address]
    until(lambda: first.ctl("drain", id_).returncode == 0, "there are others that serve")
    until(lambda: not twin.api.is_ready(), "the twin is drained")
    assert second.api.is_ready()
    assert f"r2 is drained; skeinctl undrain {id_} " in first.ctl("cluster").stdout
    assert first.ctl("undrain", id_).returncode == 0
    until(twin.api.is_ready, "the twin is back")
