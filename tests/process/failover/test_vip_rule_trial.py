"""A node tries the nf_tables rules before any move needs them."""

import contextlib
from pathlib import Path

from net.lab import VIP, VIP6
from net.routed import FOUR, on_loopback, put
from net.shared import SharedFleet
from support import problems
from support.cluster import BIN
from support.crashes import LIBRARY
from support.wait import until


def preload_faults(node):
    wrapper = Path(node.folder, "with-faults")
    wrapper.write_text(f"#!/bin/sh\nexport LD_PRELOAD={LIBRARY} SKEIN_MISSING_MODULE={node.folder}/missing "
                       f'ASAN_OPTIONS=verify_asan_link_order=0\nexec {node.program} "$@"\n')
    wrapper.chmod(0o755)
    node.program = wrapper


@contextlib.contextmanager
def missing_module(node):
    Path(node.folder, "missing").touch()
    yield
    Path(node.folder, "missing").unlink()


def test_a_missing_module_is_reported_before_a_move_until_it_loads():
    with contextlib.closing(SharedFleet(BIN)) as fleet:
        node, other = fleet.provide(), fleet.provide()
        preload_faults(node)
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
