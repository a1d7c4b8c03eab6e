#!/usr/bin/python3
"""Measures the gap that a power cut causes, and false moves, for Skein and keepalived under loss and CPU load.

    failover.py --bin build/release                     all contenders in alternating runs
    failover.py --contenders skein:150ms --cuts 0 --hold 600 --runs 1

A contender is skein:DETECTION_TIME, skein:unset or keepalived:ADVERT_SECONDS. Each run builds the namespaces of
tests/net anew. The bridge drops --loss percent of all frames, including ARP and the client's. A client starts a
request every 2 ms, and the gap is the longest time between the starts of two successful ones. `ip monitor` counts
the false moves: every time that a node adds the address while nothing has failed. Needs root and keepalived.
"""

import argparse
import contextlib
import dataclasses
import glob
import os
import random
import signal
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from net.lab import HOST, TOP, VIP, VIP6, Lab, ip, permitted  # noqa: E402
from net.measure import Probe  # noqa: E402
from support.detection import drop_frames, set_address  # noqa: E402
from support.wait import until  # noqa: E402

IDLE_SECONDS = 4
CLIENT_STALL_SECONDS = 0.02  # a cut during which the client itself paused for longer is repeated


@dataclasses.dataclass
class Result:
    gaps_ms: list[float] = dataclasses.field(default_factory=list)
    repeated: int = 0
    false_moves: int = 0
    bytes_per_second: list[float] = dataclasses.field(default_factory=list)
    cpu_percent: list[float] = dataclasses.field(default_factory=list)


class Run:
    """One contender in one lab."""

    def __init__(self, args: argparse.Namespace, lab: Any, contender: str) -> None:
        self.args = args
        self.lab = lab
        self.address = VIP6 if args.ipv6 else VIP
        program, setting = contender.split(":")
        self.is_keepalived = program == "keepalived"
        lab.start_routers(addresses=False)
        self.pin_neighbors()
        for process in lab.processes if args.nice else []:
            # With autogroups, a process's own nice value only counts within its session.
            with contextlib.suppress(FileNotFoundError), open(f"/proc/{process.pid}/autogroup", "w") as file:
                file.write(str(args.nice))
        if self.is_keepalived:
            for node in lab.nodes:
                node.start_keepalived(float(setting))
        else:
            set_address(lab.nodes[0], "front", self.address, None if setting == "unset" else setting)
        self.owner()
        if self.is_keepalived and args.priority == "realtime":
            for pid in (pid for node in lab.nodes for pid in node.keepalived_pids()):
                os.sched_setscheduler(pid, os.SCHED_RR, os.sched_param(1))
        time.sleep(3)  # a new Skein node claims nothing for a second, and its peers must learn of it

    def pin_neighbors(self) -> None:
        """A lost ARP exchange with the origin or for the client would add a second to any contender's gap."""
        for node in self.lab.nodes:
            ip(node.ns, *(f"neighbor replace {address} lladdr 02:77:00:00:00:{number:02x} dev eth0"
                          for address, number in (("10.77.0.254", 254), ("10.77.0.100", 100), ("fd77::64", 100))))
            ip(f"{self.lab.prefix}-or", f"neighbor replace {node.address} lladdr {node.mac()} dev eth0")

    def are_resolved(self) -> bool:
        """A node whose link was down has no neighbor entries, and each lost ARP request costs it a second."""
        for node in self.lab.nodes:
            known = self.lab.run(node.ns, ["ip", "-4", "neighbor"])
            if any(f"{other.address} dev eth0 lladdr" not in known for other in self.lab.nodes if other is not node):
                return False
        return True

    def owner(self) -> Any:
        """Waits for one owner. keepalived always returns the address to the last node."""
        def settled() -> Any:
            owners = self.lab.owners(self.address)
            preempted = self.is_keepalived and owners != self.lab.nodes[-1:]
            return len(owners) == 1 and not preempted and self.lab.whole() and self.are_resolved() and owners[0]

        return until(settled, "one owner", 60, pause=0.2)

    def measure_idle(self, result: Result) -> None:
        """The owner's traffic in both directions and its CPU time. With keepalived, both include an idle skeind."""
        node = self.owner()
        pids = [node.process.pid, *(node.keepalived_pids() if self.is_keepalived else [])]

        def counters() -> tuple[int, int]:
            with open(f"/proc/{pids[0]}/net/dev", encoding="ascii") as file:
                words = next(line for line in file if "eth0:" in line).split()
            cpu_ns = 0
            for path in (path for pid in pids for path in glob.glob(f"/proc/{pid}/task/*/schedstat")):
                with open(path, encoding="ascii") as file:
                    cpu_ns += int(file.read().split()[0])
            return int(words[1]) + int(words[9]), cpu_ns

        before = counters()
        time.sleep(IDLE_SECONDS)
        after = counters()
        result.bytes_per_second.append((after[0] - before[0]) / IDLE_SECONDS)
        result.cpu_percent.append((after[1] - before[1]) / IDLE_SECONDS / 1e7)

    @contextlib.contextmanager
    def cpu_load(self) -> Iterator[None]:
        seconds = self.args.load_seconds
        spin = f"import time\nend = time.monotonic() + {seconds}\nwhile time.monotonic() < end: pass"
        burners = [subprocess.Popen([sys.executable, "-c", spin]) for _ in range(self.args.load)]
        try:
            yield
        finally:
            for burner in burners:
                burner.kill()
                burner.wait()

    def count_false_moves(self, result: Result) -> None:
        self.owner()
        monitors = [self.lab.spawn(node.ns, ["ip", "-o", "monitor", "address"], stdout=subprocess.PIPE, text=True)
                    for node in self.lab.nodes]
        with self.cpu_load():
            time.sleep(self.args.hold)
        for monitor in monitors:
            monitor.terminate()
            lines = monitor.communicate()[0].splitlines()
            result.false_moves += sum(f" {self.address}/" in line and "Deleted" not in line for line in lines)

    def cut_power(self, probe: Any) -> float | None:
        """The gap in milliseconds, or None if the client paused."""
        def wait_until_served(since: float) -> None:
            until(lambda: probe.served(max(since, time.monotonic() - 0.6), 0.3), "the client is served", 90, pause=0.1)

        owner = self.owner()
        wait_until_served(time.monotonic())
        time.sleep(random.uniform(0, 0.1))  # any phase of the heartbeat
        start = time.monotonic()
        owner.link(False)
        wait_until_served(time.monotonic())
        end = time.monotonic()
        owner.link(True)
        time.sleep(1)  # the client reports a failed request when it times out
        gap, stall = probe.gap(start - 0.1, end), probe.stalled(start - 0.1, end)
        probe.forget()
        return float(gap) * 1000 if stall <= CLIENT_STALL_SECONDS else None

    def measure_gaps(self, result: Result) -> None:
        probe = Probe(self.lab, self.args.bin, self.address, HOST, arp_every_us=0)
        os.sched_setscheduler(probe.process.pid, os.SCHED_RR, os.sched_param(2))
        wanted = len(result.gaps_ms) + self.args.cuts
        with self.cpu_load():
            for _ in range(3 * self.args.cuts):
                gap_ms = self.cut_power(probe)
                if gap_ms is None:
                    result.repeated += 1
                else:
                    result.gaps_ms.append(gap_ms)
                if len(result.gaps_ms) == wanted:
                    break


def run_once(args: argparse.Namespace, contender: str, result: Result) -> None:
    with contextlib.closing(Lab(args.bin, args.nodes, args.nice, unprivileged=args.priority != "realtime")) as lab:
        run = Run(args, lab, contender)
        run.measure_idle(result)
        drop_frames(lab, args.loss)
        if args.hold:
            run.count_false_moves(result)
        if args.cuts:
            run.measure_gaps(result)


def print_table(args: argparse.Namespace, results: dict[str, Result]) -> None:
    print(f"\n{args.nodes} nodes, {args.loss} % loss, priority {args.priority}, load average {os.getloadavg()[1]:.1f}")
    print(f"| Contender | Cuts (repeated) | Median gap | Worst gap | False moves in {args.hold * args.runs} s "
          "| Idle owner |\n| --- | --- | --- | --- | --- | --- |")
    for name, result in results.items():
        gaps = f"{statistics.median(result.gaps_ms):.0f} ms | {max(result.gaps_ms):.0f} ms" if result.gaps_ms else " | "
        print(f"| {name} | {len(result.gaps_ms)} ({result.repeated}) | {gaps} | {result.false_moves} "
              f"| {statistics.median(result.bytes_per_second) / 1000:.1f} kB/s, "
              f"{statistics.median(result.cpu_percent):.2f} % CPU |")


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--bin", type=os.path.abspath,
                        default=os.environ.get("SKEIN_BIN", os.path.join(TOP, "build/release")))
    parser.add_argument("--contenders", default="skein:150ms,keepalived:0.1,keepalived:0.04,skein:unset")
    parser.add_argument("--runs", type=int, default=3, help="of each contender")
    parser.add_argument("--cuts", type=int, default=10, help="power cuts in a run")
    parser.add_argument("--hold", type=int, default=100, help="seconds without a failure in a run")
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--loss", type=int, default=5, help="percent of all frames")
    parser.add_argument("--load", type=int, default=2 * (os.cpu_count() or 1), help="busy processes")
    parser.add_argument("--load-seconds", type=int, default=100, help="their limit in each phase of a run")
    parser.add_argument("--nice", type=int, default=0, help="of the nodes and the origin, on a shared machine")
    parser.add_argument("--ipv6", action="store_true", help="Skein only")
    parser.add_argument("--priority", choices=("realtime", "none"), default="realtime",
                        help="of heartbeats: real-time, or like any process")
    args = parser.parse_args()
    if args.ipv6 and "keepalived" in args.contenders:
        parser.error("--ipv6 needs --contenders without keepalived")
    return args


def main() -> None:
    args = parse_arguments()
    if permitted() is not None:
        sys.exit(f"cannot create network namespaces: {permitted()}")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # removes the namespaces
    results = {name: Result() for name in args.contenders.split(",")}
    for _ in range(args.runs):
        for name, result in results.items():
            run_once(args, name, result)
            print(f"{name}: false moves {result.false_moves}, gaps {[round(gap) for gap in result.gaps_ms]}",
                  flush=True)
    print_table(args, results)


if __name__ == "__main__":
    main()
