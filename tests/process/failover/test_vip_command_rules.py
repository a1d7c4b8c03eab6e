"""When virtualAddresses.command runs, how often, and what a change of mode does meanwhile."""

import contextlib
import os
import signal
import time

import pytest

from net.lab import VIP
from net.routed import FOUR, RouterLab, is_running, on_loopback, put, running, skeinctl, status
from net.shared import shares
from support.cluster import BIN
from support.upgrade import Generations
from support.process_tree import descendants
from support.wait import until

# A file "hold-EVENT" keeps the command running, and "fail-EVENT" makes it fail.
SCRIPT = r"""
sleep 600 &
echo "$SKEIN_VIP_EVENT $SKEIN_VIP_NAME $SKEIN_VIP_ADDRESS $SKEIN_VIP_TERM $SKEIN_VIP_MODE $SKEIN_VIP_NODE" \
     "$SKEIN_VIP_INTERFACE $! $(date +%s.%N) $2 $3 $4 $5" >> "$1/runs"
while [ -e "$1/hold-$2" ]; do sleep 0.1; done
[ ! -e "$1/fail-$2" ]
"""


class Run:
    def __init__(self, line):
        words = line.split()
        assert words[:4] == words[9:], "the arguments repeat the first variables"
        self.event, self.name, self.address, self.term, self.mode, self.node, self.interface = words[:7]
        self.child, self.time = int(words[7]), float(words[8])


@contextlib.contextmanager
def started(count):
    with running(RouterLab(BIN, count=count)) as lab:
        lab.files = lab.use_command(SCRIPT, timeout="5m")
        (lab.files / "runs").touch()
        (lab.files / "runs").chmod(0o666)
        lab.start_routers(addresses=False)
        yield lab


def runs(lab):
    return [Run(line) for line in (lab.files / "runs").read_text().split("\n")[:-1]]


def wait_runs(lab, count):
    return until(lambda: len(found := runs(lab)) >= count and found, f"the command has run {count} times", 30, 0.05)


def wait_gained(node):
    until(lambda: "gain succeeded" in str(status(node)), "the gain has succeeded", 20, pause=0.1)


def test_only_the_holder_runs_it_and_neither_a_crash_nor_the_last_stop_does():
    with started(2) as lab:
        put(lab.nodes[0], "four", {"address": f"{VIP}/24", "mode": "Shared", "detectionTime": "3s"})
        until(lambda: len(shares(lab.nodes[0])) == 2, "both nodes serve the address", 30, pause=0.1)
        first, second = sorted(lab.nodes, key=lambda node: not node.holds())
        run, = wait_runs(lab, 1)
        assert (run.event, run.name, run.address, run.term, run.mode, run.node, run.interface) == (
            "gain", "four", VIP, "1", "Failover", first.name, "eth0")
        until(lambda: not is_running(run.child), "the process group ends with the command")

        (lab.files / "hold-gain").touch()
        assert skeinctl(first, "vip", "move", "four", second.name).returncode == 0
        gain, = (run for run in wait_runs(lab, 3)[1:] if run.event == "gain")
        assert (gain.node, gain.term) == (second.name, "2") and is_running(gain.child)
        assert skeinctl(first, "vip", "move", "four", first.name).returncode == 0
        until(lambda: not is_running(gain.child), "the loss of the address kills the gain")
        wait_runs(lab, 5)
        (lab.files / "hold-gain").unlink()
        wait_gained(first)

        first.signal(signal.SIGKILL)
        until(lambda: second.holds() and runs(lab)[-1].node == second.name, "the standby takes over", 20, pause=0.1)
        wait_gained(second)
        second.process.terminate()
        assert second.reap() == 0
        assert "loss" not in [run.event for run in runs(lab)[5:]]


def test_eight_run_at_a_time_and_one_for_each_address():
    with started(1) as lab:
        node, = lab.nodes
        (lab.files / "hold-gain").touch()
        for number in range(10):
            put(node, f"any{number}", {"address": f"203.0.113.{20 + number}", "mode": "Anycast"})
        until(lambda: all(status(node, f"any{number}").get("holders") for number in range(10)), "it holds all")
        wait_runs(lab, 8)
        assert len(descendants(node.process.pid, "skein-command")) == len(runs(lab)) == 8
        (lab.files / "hold-gain").unlink()
        assert sorted(run.name for run in wait_runs(lab, 10)) == [f"any{number}" for number in range(10)]


@pytest.mark.scale
def test_a_loss_is_retried_four_times_with_growing_delays():
    with started(1) as lab:
        node, = lab.nodes
        (lab.files / "fail-loss").touch()
        put(node, "four", {"address": f"{VIP}/24"})
        wait_gained(node)
        assert node.call("DELETE", "/v1/virtualaddresses/four")[0] in (200, 204)
        losses = wait_runs(lab, 6)[1:]
        delays = [later.time - earlier.time for earlier, later in zip(losses, losses[1:])]
        assert all(delay > least - 0.01 for delay, least in zip(delays, (1, 2, 4, 8), strict=True))
        with open(node.log_path, encoding="utf-8") as log:
            until(lambda: "attempt=5 retry=no" in log.read(), "the node gives up")


@pytest.mark.scale
def test_anycast_waits_ten_seconds_for_the_first_gain():
    with started(2) as lab:
        put(lab.nodes[0], "four", {"address": FOUR, "mode": "Anycast"})
        wait_runs(lab, 2)
        (lab.files / "hold-gain").touch()
        start = time.monotonic()
        put(lab.nodes[0], "four", {"address": f"{FOUR}/32"})
        until(lambda: not any(on_loopback(node) for node in lab.nodes), "the nodes withdraw it", 15, pause=0.2)
        assert time.monotonic() - start > 9
        holder, other = sorted(lab.nodes, key=lambda node: not node.holds(FOUR))
        assert [(run.event, run.mode, run.node) for run in wait_runs(lab, 5)[2:]] == [
            ("loss", "Anycast", holder.name), ("gain", "Failover", holder.name), ("loss", "Anycast", other.name)]


def test_the_holder_repeats_its_gain_after_an_upgrade():
    with started(1) as lab:
        node, = lab.nodes
        put(node, "four", {"address": f"{VIP}/24"})
        wait_gained(node)
        with contextlib.closing(Generations(os.path.join(node.folder, "data"))) as processes:
            processes.upgrade()
            assert [(run.event, run.term) for run in wait_runs(lab, 2)] == [("gain", "1")] * 2
            processes[-1].send_signal(signal.SIGKILL)
