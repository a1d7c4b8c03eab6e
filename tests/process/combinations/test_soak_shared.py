"""Five nodes share one address for an Adaptive Shard, while nodes are drained, upgraded and killed.

Each node needs its own network namespace, which those of test_soak.py do not have. The variables are the same.
"""

import collections
import contextlib
import os
import random
import signal
import time
from pathlib import Path

import pytest

from net import https_client
from net.operations import SharedOperator
from net.shared import SharedFleet
from support import process_logs
from support.cluster import BIN, _sanitizer_options
from support.problems import assert_no_incident
from support.wait import until

pytestmark = pytest.mark.soak

SEED = int(os.environ.get("SKEIN_SEED", "1"))
SECONDS = float(os.environ.get("SKEIN_SOAK_SECONDS", "120")) / 4
TUNNELS = 60


def usage(node):
    folder = Path(f"/proc/{node.generations[-1].pid}")
    return len(os.listdir(folder / "fd")), len(node.lab.run(node.ns, ["nft", "-t", "list", "ruleset"]).splitlines())


def test_a_shared_address_under_faults(show, tmp_path, monkeypatch):
    for name, value in _sanitizer_options(tmp_path / "san").items():
        monkeypatch.setenv(name, value)
    rng, counts = random.Random(SEED), collections.Counter()
    with contextlib.closing(SharedFleet(BIN)) as fleet:
        operator = SharedOperator(fleet, SEED, size=5)
        operator.shard = {"owners": 2}
        operator.apply_shard()
        steady, *victims = fleet.nodes
        descriptors, rules = usage(steady)

        def drain(node):
            operator.drain(node)
            fleet.await_sharing([other for other in fleet.nodes if other is not node])
            steady.ctl("undrain", node.name)

        def move(_):
            until(lambda: steady.ctl("vip", "move", "four", rng.choice(fleet.nodes).name), "the address moves")

        def kill(node):
            node.end(signal.SIGKILL)
            node.start()

        end = time.monotonic() + SECONDS
        while time.monotonic() < end:
            for action in rng.sample([drain, move, kill, operator.upgrade, operator.change_mode], 5):
                fleet.open_tunnels(max(0, TUNNELS - len(fleet.tunnels)))
                node = rng.choice(victims)
                print(action.__name__, node.name)
                with https_client.https_traffic(fleet) as lost, fleet.busy_tunnels():
                    action(node)
                    fleet.settle()
                    fleet.await_sharing(fleet.nodes)
                assert action is kill or not lost, f"{action.__name__} lost requests"
                fleet.close_tunnels(rng.sample(fleet.tunnels, len(fleet.tunnels) // 10))
                operator.probe.forget()
                counts[action.__name__] += 1
        fleet.close_tunnels(fleet.tunnels)
        until(lambda: (now := usage(steady))[0] <= descriptors + 30 and now[1] <= 1.5 * rules,
              "descriptors and rules return to their level", 75, pause=1)
        assert_no_incident(steady, *((code, node.name) for node in victims for code in ("NodeDown", "NodeKilled")))
    assert [report.read_text() for report in process_logs.sanitizer_reports(tmp_path)] == []
    show(f"seed {SEED}, {SECONDS:g} s: {dict(counts)}")
