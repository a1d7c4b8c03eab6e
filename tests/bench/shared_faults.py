#!/usr/bin/python3
"""What clients of a shared address see while one of four nodes is half broken. Needs root.

    shared_faults.py                            all faults
    shared_faults.py lossy_cable:holder         one fault of net/half_broken.py, at the holder or at another node

Clients open HTTPS connections at a fixed rate. A request counts as bad if it fails or takes over 150 ms. Forty TCP
connections stay open and busy. SKEIN_BIN selects the build.
"""

import argparse
import contextlib
import os
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from net import half_broken  # noqa: E402
from net.lab import HOST, VIP, VIP6  # noqa: E402
from net.shared import SharedFleet, shares  # noqa: E402
from support.cluster import BIN  # noqa: E402
from support.wait import until  # noqa: E402

OF_ONE = ("closed_port", "port_for_peers_only", "full_conntrack", "output_filter", "small_mtu", "small_switch_port",
          "black_hole_to_clients", "lossy_cable", "short_pauses", "long_pauses", "busy_neighbors")
OF_ALL = ("lossy_clients", "syn_flood", "full_link", "no_gossip")
CASES = [f"{fault}:{where}" for fault in OF_ONE for where in ("holder", "other")] + [f"{one}:all" for one in OF_ALL]
SLOW_S = 0.15


def measure(fleet, case, args):
    def use_tunnels():
        for tunnel in fleet.tunnels:
            try:
                tunnel.sock.send(f"GET / HTTP/1.1\r\nHost: {HOST}\r\n\r\n".encode())
            except ConnectionError:
                cut.add(tunnel)
        time.sleep(0.3)

    def status():
        return witness.call("GET", f"/v1/virtualaddresses/{name}")[1]["status"]

    name, address = ("six", VIP6) if args.ipv6 else ("four", VIP)
    fault, where = case.split(":")
    fleet.begin(args.nodes)
    fleet.nodes[0].ctl("delete", "settings", "default")
    half_broken.add_route(fleet)
    holder, other, *_ = sorted(fleet.nodes, key=lambda node: not node.holds(address))
    node, witness = (holder, other) if where == "holder" else (other, holder)
    term, cut = int(status()["term"]), set()
    fleet.open_tunnels(40, address)
    with half_broken.clients(fleet, args.rate, address) as results, half_broken.repeating(use_tunnels, 1000):
        time.sleep(6)
        with getattr(half_broken, fault)(node):
            start = time.monotonic()
            time.sleep(args.seconds)
            during, split, end = status(), shares(witness, name), time.monotonic()
        until(lambda: "problem" not in status() and len(shares(witness, name)) == args.nodes, "it heals", 150, pause=1)
        healed = time.monotonic() - end
    requests = [(when - start, took is None or took > SLOW_S) for when, took in results if start <= when < end - 1]
    late = [is_bad for when, is_bad in requests if when >= 10]
    print(f"{case} ({node.name}): last bad request at {max((when for when, bad in requests if bad), default=0):.1f} s; "
          f"{sum(late)} of {len(late)} bad after 10 s; {len(cut)} cut; {int(during['term']) - term} moves; "
          f"healed in {healed:.0f} s; {dict(sorted(split.items()))}\n    {during.get('problem')}", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("cases", nargs="*", default=CASES)
    parser.add_argument("--nodes", type=int, default=4)
    parser.add_argument("--rate", type=int, default=12, help="new connections per second")
    parser.add_argument("--seconds", type=int, default=16, help="how long each fault lasts")
    parser.add_argument("--ipv6", action="store_true")
    args = parser.parse_args()
    for case in args.cases:
        with contextlib.closing(SharedFleet(BIN)) as fleet:
            measure(fleet, case, args)


if __name__ == "__main__":
    main()
