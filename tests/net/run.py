#!/usr/bin/python3
"""Failover of virtual addresses, in network namespaces: three nodes on a bridge, one fault after the other.

    run.py --bin build/release                  each fault once, judged by what happened, not by how fast
    run.py --bin build/release --rounds 20      the table: gaps, double owners, moves
    run.py --bin build/release --keepalived     the same faults for keepalived, --advert SECONDS
    run.py --faults kill,partition              only those

Needs root, namespaces, bridges and nftables; says so and ends with 0 where they are not to be had
(with 1 if --required). The client asks the address over HTTP every 2 ms (--every-ms), each time anew. Gaps are from
the start of the last request that was answered to the start of the first one that is again.
"""

import argparse
import contextlib
import json
import os
import signal
import subprocess
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
# pylint: disable=wrong-import-position
from lab import GOSSIP_PORT, HOST, TOP, VIP, VIP6, Lab, LabError, permitted  # noqa: E402
from measure import Probe, spread  # noqa: E402
from support.process_tree import descendants  # noqa: E402

assert GOSSIP_PORT  # used by rules of the lab

QUIET_S = 0.3  # how long the client must have been served before a fault
STALL_S = 0.03  # a round in which the client itself stood still for longer says nothing of gaps


class Failure(Exception):
    """What is tested did not do what it must."""


class Round:
    """What one round showed."""

    def __init__(self, gap, stalled, double, moves, failed, healed=None):
        self.gap = gap
        self.stalled = stalled
        self.double = double
        self.moves = moves
        self.failed = failed
        self.healed = healed  # (one owner, served) after the healing, in seconds


class Skein:
    """Routers with virtual addresses of their own."""

    def __init__(self, lab):
        self.lab = lab
        self.faults = FAULTS | KEEPER_FAULTS
        lab.start_routers()

    def whole(self):
        return self.lab.whole() and len(self.lab.owners(VIP)) == 1 and len(self.lab.owners(VIP6)) == 1

    @staticmethod
    def kill(node):
        node.signal(signal.SIGKILL)

    @staticmethod
    def stop(node, stopped):
        node.signal(signal.SIGSTOP if stopped else signal.SIGCONT)

    @staticmethod
    def end(node):
        node.signal(signal.SIGTERM)

    @staticmethod
    def again(node):
        node.reap()
        node.start()

    @staticmethod
    def cut_gossip(node):
        node.cut_gossip()


class Keepalived:
    """Routers without addresses, keepalived beside them; faults are keepalived's."""

    def __init__(self, lab, interval):
        self.lab = lab
        self.interval = interval
        self.faults = {n: FAULTS[n] for n in ("cut", "kill", "stop", "term", "partition")}
        lab.start_routers(addresses=False)
        for node in lab.nodes:
            node.start_keepalived(interval)

    def whole(self):
        """The one with the highest priority has it: it takes it back whenever it is there."""
        return self.lab.whole() and self.lab.owners(VIP) == [self.lab.nodes[-1]]

    @staticmethod
    def kill(node):
        for pid in node.keepalived_pids():
            os.kill(pid, signal.SIGKILL)

    @staticmethod
    def stop(node, stopped):
        for pid in node.keepalived_pids():
            os.kill(pid, signal.SIGSTOP if stopped else signal.SIGCONT)

    @staticmethod
    def end(node):
        node.keepalived.terminate()

    def again(self, node):
        node.keepalived.wait(30)
        subprocess.run(["ip", "-n", node.ns, "address", "del", f"{VIP}/32", "dev", "eth0"],
                       capture_output=True, check=False)  # what a killed one left
        node.start_keepalived(self.interval)


# ---- faults: each a function of the session that returns a Round ----

class Session:
    def __init__(self, args, side, lab, probe):
        self.args = args
        self.side = side
        self.lab = lab
        self.probe = probe
        self.address = VIP6 if args.six else VIP
        self.ports = 10000  # below those that the kernel chooses

    def owners(self):
        return self.lab.owners(self.address)

    def settle(self):
        """Everything up, one owner, the client served; its node."""
        self.lab.until("all is well", self.side.whole, 60.0)
        self.served_again(time.monotonic())
        owners = self.owners()
        if len(owners) != 1:
            raise Failure(f"owners: {[n.name for n in owners]}")
        self.probe.forget()
        time.sleep(0.05)  # so that there is a before
        return owners[0]

    def taken_over(self, owner, timeout=30.0):
        self.lab.until(f"another node than {owner.name} has the address",
                       lambda: any(n is not owner for n in self.owners()), timeout)

    def served_again(self, since, timeout=60.0):
        """Wait until the client has been served for a while; when that began."""
        self.lab.until("the client is served again",
                       lambda: self.probe.served(max(since, time.monotonic() - 1.0), QUIET_S), timeout)

    def one_owner(self, since, timeout=30.0):
        """Seconds after which there was one owner for good (looked at for a second)."""
        limit = since + timeout
        while True:
            first = self.lab.until("one owner", lambda: len(self.owners()) == 1,
                                   max(0.1, limit - time.monotonic()))
            stays = time.monotonic() + 1.0
            while len(self.owners()) == 1:
                if time.monotonic() > stays:
                    return max(0.0, first - since)
                time.sleep(0.005)

    def result(self, owner, start, healed=None):
        end = time.monotonic()
        time.sleep(1.0 if self.args.rounds > 1 else 0.02)  # the last requests' fate
        if self.args.verbose:
            print(f"  announced: {self.probe.story(start, end)}")
        return Round(self.probe.gap(start - 0.05, end), self.probe.stalled(start - 0.05, end),
                     self.probe.doubled(start, end), self.probe.moved(start, end, owner.mac()),
                     self.probe.failed(start, end), healed)


def fault_cut(s):
    """Power cut: the bridge's side of the owner's wire goes down."""
    owner = s.settle()
    start = time.monotonic()
    owner.link(False)
    s.taken_over(owner)
    s.served_again(start)
    round_ = s.result(owner, start)
    owner.link(True)
    s.one_owner(time.monotonic())
    return round_


def fault_kill(s):
    """SIGKILL of the router (of keepalived with all its processes)."""
    owner = s.settle()
    start = time.monotonic()
    s.side.kill(owner)
    s.taken_over(owner)
    s.served_again(start)
    round_ = s.result(owner, start)
    s.side.again(owner)
    s.one_owner(time.monotonic())
    return round_


def fault_stop(s):
    """SIGSTOP for two seconds."""
    owner = s.settle()
    start = time.monotonic()
    s.side.stop(owner, True)
    time.sleep(2.0)
    s.side.stop(owner, False)
    healed = time.monotonic()
    alone = s.one_owner(healed)
    s.served_again(healed)
    first = s.probe.first_served(healed)
    return s.result(owner, start, (alone, first - healed if first else float("inf")))


def fault_kill_keeper(s):
    """SIGKILL of the keeper alone. The node replaces it, and may take the address again."""
    owner = s.settle()
    start = time.monotonic()
    keeper, = descendants(owner.process.pid, "skein-keeper")
    os.kill(keeper, signal.SIGKILL)
    s.lab.until("the keeper is replaced", lambda: set(descendants(owner.process.pid, "skein-keeper")) - {keeper}, 60.0)
    s.one_owner(time.monotonic())
    s.served_again(start)
    return s.result(owner, start)


def fault_stop_keeper(s):
    """SIGSTOP of the keeper alone, until another node has the address."""
    owner = s.settle()
    start = time.monotonic()
    keeper, = descendants(owner.process.pid, "skein-keeper")
    os.kill(keeper, signal.SIGSTOP)
    s.taken_over(owner)
    s.served_again(start)
    with contextlib.suppress(ProcessLookupError):  # the node replaces it after five seconds
        os.kill(keeper, signal.SIGCONT)
    s.one_owner(time.monotonic())
    return s.result(owner, start)


def fault_term(s):
    """SIGTERM."""
    owner = s.settle()
    start = time.monotonic()
    s.side.end(owner)
    s.taken_over(owner)
    s.served_again(start)
    round_ = s.result(owner, start)
    s.side.again(owner)
    s.one_owner(time.monotonic())
    return round_


def fault_long(s):
    """SIGTERM while responses are under way that take two seconds each (over IPv4): none may end early.
    Each round has ports of its own: those of connections that the new owner has ended lately are not free (steer.h)."""
    owner = s.settle()
    s.ports = s.ports + 200 if s.ports < 30000 else 10000
    load = s.lab.client(
        [os.path.join(s.args.bin, "bench/paced"), "--connect", f"{VIP}:80", "--host", HOST, "--path", "/long",
         "--rate", "20", "--connections", "100", "--seconds", "4", "--timeout-ms", "5000",
         "--from-port", str(s.ports)],
        stdout=subprocess.PIPE)
    time.sleep(2.0)
    start = time.monotonic()
    s.side.end(owner)
    s.taken_over(owner)
    s.served_again(start)
    report = json.loads(load.communicate(timeout=60)[0])
    round_ = s.result(owner, start)
    if report["errors"]:
        print(f"  what the load saw: {report}")
    round_.failed += report["errors"]
    s.side.again(owner)
    s.one_owner(time.monotonic())
    return round_


def fault_gossip(s):
    """Nothing between the owner's router and the others passes for three seconds; all else does."""
    owner = s.settle()
    start = time.monotonic()
    s.side.cut_gossip(owner)
    time.sleep(3.0)
    owner.filter([])
    s.one_owner(time.monotonic())
    s.served_again(start)
    return s.result(owner, start)


def fault_partition(s):
    """The owner is alone, with a carrier, for three seconds; then all see each other again."""
    owner = s.settle()
    start = time.monotonic()
    owner.bridged(False)
    time.sleep(3.0)
    owner.bridged(True)
    healed = time.monotonic()
    alone = s.one_owner(healed)
    s.served_again(healed)
    end = time.monotonic()
    # Served for good: the end of the last gap that is longer than a few requests.
    good = [healed, *s.probe.good(healed, end)]
    served = max((b for a, b in zip(good, good[1:]) if b - a > 0.05), default=healed) - healed
    return s.result(owner, start, (alone, served))


FAULTS = {"cut": fault_cut, "kill": fault_kill, "stop": fault_stop, "term": fault_term, "long": fault_long,
          "gossip": fault_gossip, "partition": fault_partition}
KEEPER_FAULTS = {"kill-keeper": fault_kill_keeper, "stop-keeper": fault_stop_keeper}

# What another owner must follow (True), must not (False), or may (None), however slow the machine.
TAKEN = {"cut": True, "kill": True, "term": True, "long": True, "gossip": None, "stop": None, "partition": None,
         "kill-keeper": None, "stop-keeper": True}


# ---- longer ones ----

def rolling(s, binaries, rate, number, seconds_a_node=6):
    """Every node ends by that signal and starts again, one after the other, under load; what failed."""
    s.settle()
    seconds = seconds_a_node * len(s.lab.nodes) + 4
    load = s.lab.client(
        [os.path.join(binaries, "bench/paced"), "--connect", f"{VIP}:80", "--host", HOST, "--path", "/",
         "--rate", str(rate), "--connections", "20", "--seconds", str(seconds), "--timeout-ms", "2000"],
        stdout=subprocess.PIPE)
    time.sleep(1.0)
    for node in s.lab.nodes:
        node.signal(number)
        node.reap()
        node.start()
        s.lab.until("the cluster is whole again", s.side.whole, 60.0)
        time.sleep(2.5)  # a machine that boots takes longer than that
    output = load.communicate(timeout=seconds + 30)[0]
    return json.loads(output)


def disturbed(s, seconds):
    """5 % loss on every node, the owner stopped for 200 ms every ten seconds: nothing may move."""
    owner = s.settle()
    before = s.lab.moves()
    for node in s.lab.nodes:
        node.filter(["numgen random mod 100 < 5 drop"])
    end = time.monotonic() + seconds
    try:
        while time.monotonic() < end:
            owner.signal(signal.SIGSTOP)
            time.sleep(0.2)
            owner.signal(signal.SIGCONT)
            time.sleep(min(9.8, max(0.0, end - time.monotonic())))
    finally:
        for node in s.lab.nodes:
            node.filter([])
    s.settle()
    return s.lab.moves() - before


# ---- the whole ----

def ms(seconds):
    return f"{seconds * 1000:.0f}"


def print_table(results):
    print(f"\n{'fault':<12}{'rounds':>7}{'gap ms: median':>16}{'p99':>8}{'max':>8}"
          f"{'double ms max':>15}{'moves':>7}{'failed':>8}   after healing, max ms")
    for name, rounds in results.items():
        median, p99, largest = spread([r.gap for r in rounds])
        healed = [r.healed for r in rounds if r.healed is not None]
        after = f"one owner {ms(max(h[0] for h in healed))}, served {ms(max(h[1] for h in healed))}" \
            if healed else "-"
        print(f"{name:<12}{len(rounds):>7}{ms(median):>16}{ms(p99):>8}{ms(largest):>8}"
              f"{ms(max(r.double for r in rounds)):>15}{sum(r.moves for r in rounds):>7}"
              f"{sum(r.failed for r in rounds):>8}   {after}")


def one_round(session, name, number):
    try:
        one = session.side.faults[name](session)
    except (LabError, Failure) as error:
        raise Failure(f"{name}, round {number}: {error}") from error
    print(f"{name} {number}: gap {ms(one.gap)} ms, double {ms(one.double)} ms, moves {one.moves}, "
          f"failed {one.failed}" + (f", healed: one owner {ms(one.healed[0])} ms, "
                                    f"served {ms(one.healed[1])} ms" if one.healed else ""), flush=True)
    return one


def run_faults(session, args):
    results, wrong = {}, []
    names = [n for n in args.faults.split(",") if n] if args.faults else list(session.side.faults)
    for name in names:
        if name not in session.side.faults:
            raise LabError(f"no such fault here: {name} (there are {', '.join(session.side.faults)})")
        kept = results.setdefault(name, [])
        for number in range(1, 3 * args.rounds + 1):
            one = one_round(session, name, number)
            if TAKEN[name] and one.moves == 0:
                wrong.append(f"{name}: nobody announced the address")
            if name == "long" and one.failed != 0:
                wrong.append(f"{name}: {one.failed} requests were cut")
            if one.stalled > STALL_S and 1 < args.rounds and number < 2 * args.rounds:
                print(f"  the client itself stood still for {ms(one.stalled)} ms: once more")
                continue
            kept.append(one)
            if len(kept) == args.rounds:
                break
    session.settle()  # one owner of each address, and the client is served
    return results, wrong


def logs_of(lab, lines=25):
    for node in lab.nodes:
        if os.path.exists(node.log_path):
            with open(node.log_path, encoding="utf-8", errors="replace") as file:
                print(f"---- {node.name}\n" + "".join(file.readlines()[-lines:]), file=sys.stderr)


def session_of(args, lab):
    side = Keepalived(lab, args.advert) if args.keepalived else Skein(lab)
    address = VIP6 if args.six else VIP
    probe = Probe(lab, args.bin, address, HOST, args.every_ms * 1000, args.arp_every_ms * 1000)
    return Session(args, side, lab, probe)


def parse():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--bin", default=os.environ.get("SKEIN_BIN", os.path.join(TOP, "build/release")))
    parser.add_argument("--rounds", type=int, default=1, help="of each fault")
    parser.add_argument("--faults", help="names, by commas")
    parser.add_argument("--six", action="store_true", help="the client asks the IPv6 address")
    parser.add_argument("--rolling", action="store_true", help="also a rolling restart under load")
    parser.add_argument("--rate", type=int, default=1000, help="requests a second of that load")
    parser.add_argument("--disturbed", type=int, default=0, metavar="SECONDS",
                        help="also with loss and short stops for so long")
    parser.add_argument("--keepalived", action="store_true", help="keepalived instead (Debian: keepalived)")
    parser.add_argument("--advert", type=float, default=1.0, help="its interval of adverts, seconds")
    parser.add_argument("--unprivileged", action="store_true",
                        help="routers as nobody, with the capabilities of the systemd unit")
    parser.add_argument("--every-ms", type=int, default=2, help="requests of the client")
    parser.add_argument("--arp-every-ms", type=int, default=5, help="questions of the client to its link")
    parser.add_argument("--nice", type=int, default=0, help="priority of what the lab runs")
    parser.add_argument("--required", action="store_true", help="fail where no lab can be made")
    parser.add_argument("--verbose", action="store_true", help="who announced when")
    parser.add_argument("--logs", action="store_true", help="print the nodes' last lines in any case")
    args = parser.parse_args()
    args.bin = os.path.abspath(args.bin)
    return args


def main():
    args = parse()
    why = permitted()
    if why is not None:
        print(f"SKIPPED tests/net: {why}")
        return 1 if args.required else 0
    lab = None
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # the lab is taken down then, too
    try:
        lab = Lab(args.bin, nice=args.nice, unprivileged=args.unprivileged)
        session = session_of(args, lab)
        results, wrong = run_faults(session, args)
        print_table(results)
        if args.rolling:
            for number in (signal.SIGTERM, signal.SIGKILL):
                report = rolling(session, args.bin, args.rate, number)
                print(f"rolling restart by {number.name} at {args.rate}/s, 20 connections: {report['answered']} "
                      f"answered, {report['errors']} failed {json.dumps(report['faults'])}, "
                      f"longest {report['max']:.0f} ms")
        if args.disturbed:
            print(f"5 % loss, stops of 200 ms, {args.disturbed} s: {disturbed(session, args.disturbed)} moves")
        for line in wrong:
            print(f"WRONG: {line}", file=sys.stderr)
        if args.logs or wrong:
            logs_of(lab)
        return 1 if wrong else 0
    except (LabError, Failure) as error:
        print(f"FAILED: {error}", file=sys.stderr)
        if lab is not None:
            logs_of(lab)
        return 1
    finally:
        if lab is not None:
            lab.close()


if __name__ == "__main__":
    sys.exit(main())
