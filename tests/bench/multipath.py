#!/usr/bin/python3
"""Measures which part of the uploads to a shared address crosses the busiest link, with and without multipath.

The nodes run in the namespaces of tests/net, behind a Linux router with static routes. Bytes are counted on each
node's port of the bridge. The ceilings are computed; the CPU times for them come from shared_address.py. Needs root.
"""

import argparse
import contextlib
import os
import sys

import figures
import machine

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from net.lab import permitted  # noqa: E402
from net.multipath import MultipathFleet  # noqa: E402
from net.routed import FOUR, show  # noqa: E402
from support.cluster import BIN  # noqa: E402
from support.wait import until  # noqa: E402

CONNECTIONS = 2000
BODY = bytes(200000)


def counters(fleet: MultipathFleet, space: str, direction: str) -> dict[str, int]:
    links = show(f"{fleet.prefix}-{space}", "-s", "link")
    return {link["ifname"]: link["stats64"][direction]["bytes"] for link in links}


def busiest_link(fleet: MultipathFleet) -> list[float]:
    """The largest part of the client's bytes that a node receives, and that one sends."""
    places = (("cl", "tx"), ("br", "tx"), ("br", "rx"))
    before = [counters(fleet, *place) for place in places]
    for _ in range(CONNECTIONS):
        tunnel, = fleet.open_tunnels(1, FOUR)
        tunnel.request("POST", "/", BODY)
        assert tunnel.getresponse().read() and tunnel.works()  # the second response follows the whole body
        fleet.close_tunnels([tunnel])
    client, *ports = ({name: count - old[name] for name, count in counters(fleet, *place).items()}
                      for place, old in zip(places, before))
    return [max(counts[node.name] for node in fleet.nodes) / client["far"] for counts in ports]


def measure(count: int, multipath: bool) -> list[float]:
    with contextlib.closing(MultipathFleet(BIN, None)) as fleet:
        fleet.begin(count)
        fleet.set_mode("Shared", detectionTime="3s", multipath=multipath)
        fleet.route_to(fleet.nodes if multipath else fleet.owners())
        until(lambda: fleet.open_tunnels(5, FOUR) and all(map(fleet.tunnels_of, fleet.nodes)), "all nodes serve", 30)
        return busiest_link(fleet)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nodes", type=int, nargs="*", default=[2, 4, 8])
    parser.add_argument("--request-us", type=float, default=38, help="CPU time of a request with one inbound packet")
    parser.add_argument("--pass-us", type=float, default=5.7, help="CPU time of a passed packet")
    args = parser.parse_args()
    if problem := permitted():
        sys.exit(problem)
    print(machine.describe())
    rows = []
    for count in args.nodes:
        shared, multipath = measure(count, False), measure(count, True)
        cpu = count / (1 + (1 - 1 / count) * args.pass_us / args.request_us)
        rows.append([str(count), *("{:.2f}; {:.2f}".format(*parts) for parts in (shared, multipath)),
                     f"{count * count / (2 * count - 1):.1f}", f"{cpu:.1f}"])
    print(figures.table(["nodes", "Shared: in; out", "multipath: in; out", "links (computed)", "CPU (computed)"], rows))


if __name__ == "__main__":
    main()
