"""virtualAddresses.command, and Failover addresses in a network where only a cloud's API moves them."""

import contextlib
import os
import signal
from pathlib import Path

import pytest

from net.routed import (ADDRESSES, FOUR, SIX, Clients, CloudLab, RouterLab, Watch, is_running, metric, put,
                        running, skeinctl, status)
from support.cluster import BIN, run_skeind
from support.netns import private_network
from support.problems import await_no_problem, await_problem
from support.systemd import Systemd
from support.upgrade import Generations
from support.process_tree import descendants
from support.wait import until

# Records what it inherits, with a child that outlives it. The file "hang" makes it wait for that child.
INSPECT = r"""
sleep 600 &
echo $! > "$1/$2-child"
cat /proc/$$/environ > "$1/environment"
grep -E '^(CapPrm|CapEff|CapAmb|SigBlk|SigIgn)' /proc/self/status > "$1/status"
ls /proc/self/fd > "$1/descriptors"
head -c 1000000 /dev/zero | tr '\0' x
printf '\n\033[31m"quota"\texceeded\377\n' >&2
[ ! -e "$1/hang" ] || wait
[ ! -e "$1/fail" ]
"""


def command_of(node, name="four"):
    return next(row.get("command", "") for row in status(node, name).get("nodes", [{"node": node.name}])
                if row["node"] == node.name)


def assert_isolated(folder):
    masks = {name: int(mask, 16) for name, mask in map(str.split, (folder / "status").read_text().splitlines())}
    masks["SigIgn:"] &= 0x7fffffff  # posix_spawn ignores the two signals that glibc reserves
    assert len(masks) == 5 and set(masks.values()) == {0}
    assert (folder / "descriptors").read_text().split() == ["0", "1", "2", "3"]  # the last is that of ls
    names = {variable.split("=")[0] for variable in (folder / "environment").read_text().split("\0")[:-1]}
    assert names == {"PATH", *(f"SKEIN_VIP_{name}" for name in "EVENT NAME ADDRESS TERM MODE NODE INTERFACE".split())}


def next_child(folder):
    (folder / "gain-child").unlink(missing_ok=True)
    return int(until((folder / "gain-child").read_text, "the command runs", 20))


def test_settings_are_validated():
    for flags, reason in ((["--virtualAddresses.command", "move.sh"], "not the absolute path"),
                          (["--virtualAddresses.command", "/bin/sh -c true"], "write arguments as a list"),
                          (["--virtualAddresses.commandTimeout", "0s"], "from 100ms to 10m")):
        result = run_skeind("--check", *flags)
        assert result.returncode == 64 and reason in result.stderr


@pytest.mark.long
@pytest.mark.timing
@pytest.mark.alone
@pytest.mark.parametrize("unprivileged", [True, False])
def test_failures_and_isolation(unprivileged):
    with running(RouterLab(BIN, count=1, unprivileged=unprivileged)) as lab:
        node = lab.nodes[0]
        folder = lab.use_command(INSPECT, timeout="2s")
        (folder / "fail").touch()
        lab.start_routers(addresses=False)
        put(node, "four", {"address": f"{FOUR}/32"})
        text = until(lambda: "(attempt 2)" in command_of(node) and command_of(node), "the gain is retried", 20)
        assert text.startswith("gain failed (attempt 2): exit status 1: xxx") and len(text) < 200
        assert text.endswith("x ?[31m'quota' exceeded?")
        assert status(node)["problem"].startswith("command of n1: gain failed")
        assert "gain failed" in skeinctl(node, "get", "vip", "--troubled").stdout
        assert metric(node, "skein_vip_command_failing") == metric(node, "skein_vip_problem") == 1
        assert metric(node, "skein_vip_command_failures_total") >= 2
        assert "virtual address command failed" in Path(node.log_path).read_text()
        assert_isolated(folder)
        await_problem(node, "VirtualAddressFault", "four", "command of n1")

        (folder / "hang").touch()
        child = next_child(folder)
        until(lambda: "timed out" in command_of(node) and not is_running(child), "a timeout kills the group")
        for name in ("hang", "fail"):
            (folder / name).unlink()
        until(lambda: command_of(node) == "gain succeeded" and "problem" not in status(node), "it recovers", 20)
        await_no_problem(node, "VirtualAddressFault")
        assert not descendants(node.process.pid, "skein-command")
        (folder / "run").unlink()
        assert node.call("DELETE", "/v1/virtualaddresses/four")[0] in (200, 204)
        until(lambda: "No such file" in Path(node.log_path).read_text(), "the loss of a deleted address is tried")


@pytest.mark.long
@pytest.mark.timing
@pytest.mark.alone
def test_gain_does_not_outlive_its_node():
    with running(RouterLab(BIN, count=1)) as lab:
        node = lab.nodes[0]
        folder = lab.use_command(INSPECT, timeout="5m")
        (folder / "hang").touch()
        lab.start_routers(addresses=False)
        put(node, "four", {"address": f"{FOUR}/32", "mode": "Anycast"})
        child = int(until((folder / "gain-child").read_text, "the command runs", 20))
        with contextlib.closing(Generations(os.path.join(node.folder, "data"))) as processes:
            (folder / "gain-child").unlink()
            processes.upgrade()
            until(lambda: not is_running(child), "an upgrade kills it")
            child = int(until((folder / "gain-child").read_text, "the new process repeats the gain"))

            processes[-1].send_signal(signal.SIGSTOP)
            until(lambda: not is_running(child), "the guard's removal of the address kills it")
            (folder / "gain-child").unlink()
            (folder / "hang").unlink()
            processes[-1].send_signal(signal.SIGCONT)
            until(lambda: command_of(node) == "gain succeeded", "the node gains the address again")

            (folder / "hang").touch()
            (folder / "gain-child").unlink()
            put(node, "six", {"address": SIX, "mode": "Anycast"})
            child = int(until((folder / "gain-child").read_text, "the command runs"))
            processes[-1].send_signal(signal.SIGKILL)
            until(lambda: not is_running(child), "a crash kills it")


@pytest.mark.long
@pytest.mark.timing
def test_under_the_systemd_unit(tmp_path):
    with private_network(), contextlib.closing(Systemd(tmp_path)) as systemd:
        systemd.wait_booted()
        systemd.configure()
        script = tmp_path / "etc/skein/command"
        script.write_text(f'#!/bin/sh\n{INSPECT}\necho "$2" >> "$1/events"\n')
        script.chmod(0o755)
        (systemd.units / "skeind.service.d/command.conf").write_text(
            "[Service]\nEnvironment=SKEIN_VIRTUAL_ADDRESSES_COMMAND=/etc/skein/command,/var/log/skein\n")
        systemd.systemctl("daemon-reload")
        systemd.systemctl("start", "skeind")
        systemd.api.call("PUT", "/v1/virtualaddresses/four", expect=201, body={
            "kind": "VirtualAddress", "metadata": {"name": "four"}, "spec": {"address": FOUR, "mode": "Anycast"}})
        folder = tmp_path / "log/skein"
        until(lambda: systemd.api.metric("skein_vip_command_runs_total") == 1 and (folder / "events").read_text()
              and "gain succeeded" in systemd.api.call("GET", "/v1/virtualaddresses/four").text, "the gain succeeds")
        assert_isolated(folder)
        systemd.systemctl("stop", "skeind")
        assert (folder / "events").read_text() == "gain\nloss\n"
        assert FOUR not in systemd.run("ip", "route", "show", "table", "all")


@contextlib.contextmanager
def cloud(count=3):
    with running(CloudLab(BIN, count)) as lab:
        lab.use_command(lab.SCRIPT)
        lab.flags += ["--node.drainTimeout", "60s"]
        lab.start_routers(addresses=False)
        put(lab.nodes[0], "four", {"address": f"{FOUR}/32"})
        put(lab.nodes[0], "six", {"address": f"{SIX}/128"})
        settle(lab, lab.nodes)
        yield lab


def settle(lab, nodes):
    """Waits until the cloud routes each address to its one owner among the nodes. Returns that of FOUR."""
    def is_settled():
        return all([node.name for node in nodes if node.holds(address)] == [lab.assigned.get(address)]
                   and lab.serves(address) for address in ADDRESSES.values())

    until(is_settled, "the cloud routes each address to its owner", 30)
    return next(node for node in nodes if node.name == lab.assigned[FOUR])


def others(lab, node):
    return [other for other in lab.nodes if other is not node]


def test_the_cloud_routes_to_the_successor_of_a_stopped_holder():
    with cloud(count=2) as lab:
        owner = settle(lab, lab.nodes)
        owner.process.terminate()
        assert settle(lab, others(lab, owner)) is not owner


@pytest.mark.long
@pytest.mark.timing
@pytest.mark.alone
def test_failover_in_a_cloud():
    with cloud() as lab:
        owner = settle(lab, lab.nodes)
        watch = Watch(others(lab, owner)[0])
        answers = lab.answers
        until(lambda: lab.answers > answers + 3, "the fabric answers the owners' probes", 30)
        assert sum(metric(node, "skein_vip_foreign_frames_total") for node in lab.nodes) == 0

        owner.link(False)
        owner.signal(signal.SIGKILL)
        successor = settle(lab, others(lab, owner))
        move = until(lambda: [move for move in watch.moves() if move.get("owner") == successor.name],
                     "the watch reports the new owner")[0]
        assert int(move["term"]) == 2
        owner.reap()
        owner.link(True)
        lab.run(lab.router, ["ip", "address", "replace", f"fd77:{owner.number}::1/64", "dev", owner.name, "nodad"])
        owner.start()
        until(lab.whole, "the node is back", 30)

        with Clients(lab) as clients:  # a stopping node serves until the slow API has moved the address
            lab.gate.clear()
            successor.process.terminate()
            until(lambda: not successor.holds(FOUR), "the node hands the address over")
            clients.progress(400)
            assert successor.alive() and lab.assigned[FOUR] == successor.name
            lab.gate.set()
            assert successor.reap() == 0
            settle(lab, others(lab, successor))
            clients.progress()
        assert clients.failed <= len(ADDRESSES)  # a request that is under way when the route changes
        assert ("loss", FOUR, successor.name, 2) in lab.attempts
        until(lambda: {member["name"]: member["state"] for member in owner.call("GET", "/v1/cluster")[1]["members"]}
              [successor.name] == "left", "the peers know that it left")


@pytest.mark.long
@pytest.mark.timing
@pytest.mark.alone
@pytest.mark.parametrize("count", [3, 2])
def test_late_retry_does_not_steal_the_address(count):
    """With two nodes there is no majority to stop the retry, so the new owner repeats its gain."""
    with cloud(count) as lab:
        stale = others(lab, settle(lab, lab.nodes))[0]
        lab.refused.add(stale.name)
        assert skeinctl(stale, "vip", "move", "four", stale.name).returncode == 0
        until(lambda: "gain failed (attempt 2)" in command_of(stale), "the gain fails")
        until(lambda: f"command of {stale.name}" in status(others(lab, stale)[0]).get("problem", ""),
              "the peers show the failure")
        stale.cut_gossip()
        lab.refused.clear()
        successor = until(lambda: [node for node in others(lab, stale) if node.holds(FOUR)], "a peer takes over")[0]
        until(lambda: command_of(successor) == "gain succeeded", "the peer's gain succeeds")
        if count == 2:
            until(lambda: lab.assigned[FOUR] == stale.name, "the retry takes the route")
        else:
            until(lambda: "1 of 3 members are up" in str(status(stale)) and status(successor).get("warnings"),
                  "the partition lasts longer than the backoff", 60)
            assert stale.holds(FOUR) and "gain failed (attempt 2)" in command_of(stale)
            assert lab.assigned[FOUR] == successor.name
        stale.filter([])
        assert settle(lab, lab.nodes) is successor
        until(lambda: command_of(stale) == "loss succeeded", "the former owner reports its loss")
