"""A node tries the nf_tables rules before any move needs them."""

import contextlib
import subprocess
from pathlib import Path

from net.lab import VIP, VIP6
from net.routed import FOUR, on_loopback, put
from net.shared import SharedFleet
from support import problems
from support.cluster import BIN
from support.wait import until


@contextlib.contextmanager
def missing_module(node):
    """Transactions of the thread pool fail as they do without a module. The other threads are not affected."""
    tasks = Path(f"/proc/{node.generations[-1].pid}/task")
    pool = until(lambda: [task.name for task in tasks.iterdir() if task.name != tasks.parent.name
                          and (task / "comm").read_text() in ("libuv-worker\n", (tasks.parent / "comm").read_text())],
                 "the thread pool runs")
    command = ["strace", "-p", ",".join(pool), "-o", "/dev/null", "-e", "sendto", "-e", "inject=sendto:error=ENOENT"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as tracer:
        try:
            assert all("attached" in tracer.stderr.readline() for _ in pool)
            yield
        finally:
            tracer.terminate()


def test_a_missing_module_is_reported_before_a_move_until_it_loads():
    with contextlib.closing(SharedFleet(BIN)) as fleet:
        node, other = fleet.provide(), fleet.provide()
        fleet.start_routers(addresses=False)
        put(node, "any", {"address": FOUR, "mode": "Anycast"})
        until(lambda: on_loopback(node), "it holds an address that needs no rules", pause=0.1)
        with missing_module(node):
            for name, address in (("four", f"{VIP}/24"), ("six", f"{VIP6}/64")):
                put(node, name, {"address": address})
            until(lambda: "the kernel lacks" in other.status().get("problem", ""), "the status has it", pause=0.1)
            for name in ("four", "six"):
                problems.await_problem(other, "VirtualAddressFault", name, "n1 may reset connections")
            assert not problems.problems(other, "VirtualAddressFault", "any")
        problems.await_no_problem(other, "VirtualAddressFault")
        assert "problem" not in node.status()
        tables = fleet.run(node.ns, ["nft", "list tables"])
        assert "skein_0." not in tables and "skein_100_" not in tables
