#!/usr/bin/python3
"""Random ordinary operations on two to six nodes under traffic. After each one, the holder loses its power.

    operations.py                                      every operation once
    operations.py --seeds 20 --steps 30 --jobs 4       seeds 1 to 20, each in its own namespaces
    operations.py --shared                             with a Shared address, an Adaptive Shard and open connections
    operations.py --multipath                          the same behind a multipath router, with BIRD and BFD

The address must serve again within its detection time, unless the status warned beforehand. A warning must clear by
itself, and the power cut is then repeated. Planned operations lose no request, and two nodes never hold the address
for longer than a handover takes. SKEIN_TEST_SLOW multiplies the bounds. Needs root.

A seed fixes the operations. Node identities are random, so the holders can differ between runs.
"""

import argparse
import contextlib
import os
import random
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from net import https_client  # noqa: E402
from net.fleet import Fleet  # noqa: E402
from net.half_broken import changed  # noqa: E402
from net.lab import HOST, VIP, ip, permitted  # noqa: E402
from net.measure import Probe  # noqa: E402
from net.multipath import MultipathFleet  # noqa: E402
from net.routed import FOUR, SIX  # noqa: E402
from net.shared import SharedFleet  # noqa: E402
from net.tier import apply  # noqa: E402
from support import process_logs  # noqa: E402
from support.cluster import BIN  # noqa: E402
from support.upgrade import install  # noqa: E402
from support.wait import SLOW, until  # noqa: E402

DETECTION_S = 0.4
BFD_S = 0.6
HANDOVER_S = 0.1
REQUEST_TIMEOUT_S = 0.9  # of netprobe
NODES_MIN, NODES_MAX = 2, 6
OPERATIONS = ("reboot", "replace", "add", "remove", "renumber", "upgrade", "rotate_key", "change_shard")
UNPLANNED = ("replace_dead", "lose_half")


class Operator:
    """Each operation gets a node, which is the holder at least half of the time."""

    operations: tuple[str, ...] = OPERATIONS
    detection_s = DETECTION_S

    def __init__(self, fleet, seed, size=None):
        self.fleet = fleet
        self.seed = seed
        self.random = random.Random(seed)
        fleet.begin(size or self.random.randint(NODES_MIN, NODES_MAX))
        secure = {"host": https_client.HOST, "to": [{"backend": "origin"}], "tls": {"termination": "Edge"}}
        apply(fleet.nodes[0], {"kind": "Route", "metadata": {"name": "secure"}, "spec": secure})
        self.shard = None
        self.probe = Probe(fleet, BIN, fleet.vip, HOST, every_us=10000, arp_every_us=10000)

    def other(self, node):
        return next(other for other in self.fleet.nodes if other is not node)

    def drain(self, node):
        """The API refuses while the only other node of the Shard has just restarted and owns no hosts yet."""
        until(lambda: self.other(node).ctl("drain", node.name), "the drain is accepted", 45, pause=1)

    def reboot(self, node):
        drains = self.random.random() < 0.5
        if drains:
            self.drain(node)
        node.shut_down()
        node.start()
        if drains:
            until(lambda: node.name in self.other(node).sees_alive(), "the node is alive", 30)
            self.other(node).ctl("undrain", node.name)
        until(self.fleet.whole, "all nodes are ready", 30)

    def add(self, _):
        self.fleet.grow(1)

    def remove(self, node):
        self.select_all()
        other = self.other(node)
        by_hand = self.random.random() < 0.5  # an autoscaler only shuts the machine down
        if by_hand:
            self.drain(node)
        node.shut_down()
        self.fleet.nodes.remove(node)
        if by_hand:
            until(lambda: other.ctl("forget", node.name), "the node is forgotten")
            other.ctl("delete", "node", node.name)

    def replace(self, node):
        steps = (self.add, self.remove) if len(self.fleet.nodes) < NODES_MAX else (self.remove, self.add)
        for step in steps:
            step(node)

    def replace_dead(self, node):
        self.select_all()
        self.fleet.destroy([node])
        self.await_service()
        self.add(node)
        until(lambda: all(other.members().get(node.name, "dead") == "dead" for other in self.fleet.nodes),
              "the death is noticed", 30)

    def lose_half(self, _):
        self.select_all()
        self.fleet.grow((4 if len(self.fleet.nodes) in (2, 4) else 6) - len(self.fleet.nodes))
        self.fleet.settle()
        self.fleet.destroy(self.fleet.nodes[:len(self.fleet.nodes) // 2])
        self.fleet.settle()

    def renumber(self, node):
        former, node.address = node.address, f"10.77.0.{next(self.fleet.numbers)}"
        ip(node.ns, f"address add {node.address}/24 dev eth0",
           f"route replace 10.77.0.0/24 dev eth0 src {node.address}")
        node.configure()
        self.upgrade(node)
        until(lambda: all(f"{node.address}:" in other.ctl("cluster", "-o", "json") for other in self.fleet.nodes),
              "all nodes know the new address", 30)
        ip(node.ns, f"address del {former}/24 dev eth0")

    def upgrade(self, node):
        install(node)
        node.generations.upgrade()
        self.release_former_process(node)
        assert node.generations[-2].exits(40), "the former process does not end"
        until(node.ready, "the new process is ready")

    def release_former_process(self, node):
        """Closes the connections that would keep it running."""

    def rotate_key(self, node):
        until(lambda: node.ctl("key", "rotate", "--keep", "5s"), "the previous rotation has ended", 30, pause=1)
        until(lambda: node.key.read_text() != Path(self.fleet.key).read_text(), "the key file has the new key")
        Path(self.fleet.key).write_text(node.key.read_text())

    def change_shard(self, node):
        self.shard = {"owners": self.random.randint(1, 3)}
        if len(self.fleet.nodes) > NODES_MIN:
            self.shard["nodeSelector"] = f"name!={node.name}"
        self.apply_shard()

    def select_all(self):
        """Keeps two nodes in the Shard when others go."""
        if self.shard and self.shard.pop("nodeSelector", None):
            self.apply_shard()

    def apply_shard(self):
        address = {"address": f"{VIP}/24", "shard": "all"}
        apply(self.fleet.nodes[0], {"kind": "Shard", "metadata": {"name": "all"}, "spec": self.shard},
              {"kind": "VirtualAddress", "metadata": {"name": "four"}, "spec": address})

    def holder(self):
        return until(lambda: len(holders := self.fleet.owners()) == 1 and holders[0], "one node holds the address")

    def await_service(self):
        since = time.monotonic()
        until(lambda: self.probe.served(max(since, time.monotonic() - 0.5)), "the address serves", 30)

    def gap(self, since):
        return self.probe.gap(since, time.monotonic())

    def is_warned(self):
        warnings = self.holder().warnings()
        return "no failover: " in warnings or "no node can take over" in warnings

    def cut_power(self, is_warned):
        """Returns the clients' gap in seconds, or None if the status warned of it."""
        holder = self.holder()
        start = time.monotonic()
        holder.cut_power()
        gap = None
        if not is_warned:
            self.await_service()
            gap = self.gap(start - HANDOVER_S * SLOW)
            assert gap <= (self.detection_s + HANDOVER_S) * SLOW, \
                f"no service for {gap:.3f} s after {holder.name} failed"
        until(lambda: not holder.holds(), "the machine has lost its addresses")
        holder.start()
        self.fleet.settle()
        return gap

    def step(self, name):
        self.await_service()
        self.probe.forget()
        start = time.monotonic()
        node = self.random.choice([self.holder(), self.random.choice(self.fleet.nodes)])
        print(f"seed {self.seed}: {name} {node.name} of {len(self.fleet.nodes)} nodes", flush=True)
        with https_client.https_traffic(self.fleet) as lost:
            getattr(self, name)(node)
            end = time.monotonic()
            until(lambda: self.probe.good(end + REQUEST_TIMEOUT_S), "the requests of that time have ended", 30)
        lost += [(round(when - start, 3), result) for when, _, result in self.probe.requests
                 if when >= start and result != "200"]
        assert name in UNPLANNED or not lost, f"{name} took {end - start:.3f} s and lost requests: {lost}"
        gap = self.cut_power(self.is_warned())
        note = ""
        if gap is None:
            self.await_service()
            until(lambda: not self.is_warned(), "the warning clears")
            gap, note = self.cut_power(False), ", after a warning had cleared"
        doubled = self.probe.doubled(start, time.monotonic())
        assert doubled <= HANDOVER_S * SLOW, f"two holders for {doubled:.3f} s"
        print(f"seed {self.seed}:   gap {gap * 1000:.0f} ms, overlap {doubled * 1000:.0f} ms{note}", flush=True)

    def run(self, steps):
        pending = list(self.operations)
        for _ in range(steps):
            impossible = {NODES_MIN: "remove", NODES_MAX: "add"}.get(len(self.fleet.nodes))
            if set(pending) <= {impossible}:
                pending += self.operations + UNPLANNED
            name = self.random.choice([name for name in pending if name != impossible])
            pending.remove(name)
            self.step(name)


class SharedOperator(Operator):
    """Connections stay open through all steps, and each may end only with its own node."""

    operations = (*OPERATIONS, "change_mode")
    address: dict[str, object] = {"address": f"{VIP}/24"}
    modes = ("mode: Failover", "mode: Shared")

    def __init__(self, fleet, seed, size=None):
        super().__init__(fleet, seed, size)
        fleet.before_end = lambda node: fleet.close_tunnels(fleet.tunnels_of(node))

    def check_tunnels(self):
        broken = self.fleet.broken_tunnels()
        assert not broken, f"{len(broken)} of {len(self.fleet.tunnels)} open connections were cut"

    def release_former_process(self, node):
        self.check_tunnels()
        self.fleet.before_end(node)

    def change_mode(self, node):
        for mode in self.modes:
            node.ctl("patch", "vip", "four", "-p", f"spec: {{{mode}}}", "--ack=all")
            self.await_service()
            self.fleet.open_tunnels(5)
            self.check_tunnels()

    def apply_shard(self):
        """No node forwards a tunnel, so that it depends on one node only."""
        shards = {"all": {**self.shard, "mode": "Adaptive", "routeSelector": "tunnel!=yes"},
                  "tunnels": {"mode": "Refuse", "routeSelector": "tunnel=yes"}}
        address = {**self.address, "shard": "all", "mode": "Shared"}
        apply(self.fleet.nodes[0], {"kind": "VirtualAddress", "metadata": {"name": "four"}, "spec": address},
              *({"kind": "Shard", "metadata": {"name": name}, "spec": spec} for name, spec in shards.items()))

    def cut_power(self, *args, **options):
        self.check_tunnels()
        return super().cut_power(*args, **options)

    def selected(self):
        selector = (self.shard or {}).get("nodeSelector")
        return [node for node in self.fleet.nodes if selector != f"name!={node.name}"]

    def step(self, name):
        self.fleet.await_sharing(self.selected())
        self.fleet.open_tunnels(20)
        super().step(name)
        self.check_tunnels()


class MultipathOperator(SharedOperator):
    operations = (*SharedOperator.operations, "restart_daemon")
    detection_s = BFD_S
    address = {"address": f"{FOUR}/32", "multipath": True}
    modes = ("multipath: false", "multipath: true")

    def await_routes(self):
        self.fleet.await_routes(self.selected(), [FOUR])
        self.fleet.await_routes(self.fleet.nodes, [SIX])  # it has no Shard

    def await_service(self):
        """Most requests succeed even during an outage, so a short gap proves little."""
        def is_flawless():
            end = time.monotonic() - REQUEST_TIMEOUT_S - HANDOVER_S
            return self.probe.good(since, end - 0.3) and not self.probe.failed(end - 0.3, end)

        since = time.monotonic()
        until(is_flawless, "all requests succeed", 30)

    def gap(self, since):
        if self.shard:  # forwarded requests also wait until gossip notices the death of their owner
            return super().gap(since)
        failed = [when for when, _, result in self.probe.requests if when >= since and result != "200"]
        return max(failed, default=0) - min(failed, default=0)

    def restart_daemon(self, node):
        node.stop_daemon()
        node.link(True)

    def change_mode(self, node):
        """Without multipath, the router needs another route to the address."""
        route = f"{FOUR} via {self.holder().hops[FOUR]} metric 1"
        with changed(self.fleet.router, f"route add {route}", f"route delete {route}"):
            super().change_mode(node)

    def add(self, node):
        """Skein cannot see whether the new node's BGP session is up, so the operator checks."""
        super().add(node)
        self.await_routes()

    def cut_power(self, *args, **options):
        self.await_routes()
        return super().cut_power(*args, **options)

    def step(self, name):
        self.await_routes()
        super().step(name)


SETUPS = {None: (Fleet, Operator), "--shared": (SharedFleet, SharedOperator),
          "--multipath": (MultipathFleet, MultipathOperator)}


def run_seed(seed, steps, setup):
    lab, operator = SETUPS[setup]
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    with contextlib.closing(lab(BIN)) as fleet:
        try:
            operator(fleet, seed).run(steps)
        except Exception:
            print(f"seed {seed} FAILED", process_logs.tails(),
                  *(f"{node.name}: {node.status()}" for node in fleet.nodes), sep="\n", flush=True)
            raise


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seed", type=int, default=1, help="the first seed")
    parser.add_argument("--seeds", type=int, default=1, help="how many seeds")
    parser.add_argument("--steps", type=int, default=len(OPERATIONS), help="operations for each seed")
    parser.add_argument("--jobs", type=int, default=1, help="concurrent seeds")
    for flag, text in (("--shared", "use the modes Shared and Adaptive"), ("--multipath", "also use multipath")):
        parser.add_argument(flag, dest="setup", action="store_const", const=flag, help=text)
    args = parser.parse_args()
    if (reason := permitted()) is not None:
        print(f"SKIPPED tests/net: {reason}")
        return 0
    if args.seeds == 1:
        run_seed(args.seed, args.steps, args.setup)
        return 0
    seeds = range(args.seed, args.seed + args.seeds)
    flags = [args.setup] if args.setup else []
    commands = [[sys.executable, "-B", __file__, f"--seed={seed}", f"--steps={args.steps}", *flags] for seed in seeds]
    with ThreadPoolExecutor(args.jobs) as pool:
        failed = [seed for seed, code in zip(seeds, pool.map(subprocess.call, commands)) if code != 0]
    print(f"{len(seeds) - len(failed)} of {len(seeds)} seeds passed; failed: {failed}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
