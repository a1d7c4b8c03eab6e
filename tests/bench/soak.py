#!/usr/bin/python3
"""Memory and disk of three nodes while routes with ever new names are created, used and deleted.

    tests/bench/soak.py                 # 15 minutes, 60 routes a second
    tests/bench/soak.py --shard --dead  # two owners per host, and a fourth member that is dead

Every node writes in turn, and each route gets a request. The exit status is 1 if a node's peak memory
in the last third exceeds that of the second third by 3%, or its database by 10%.
"""

import argparse
import collections
import itertools
import os
import sys
import tempfile
import time
from typing import Any

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from churn import ADDRESSES, megabytes  # noqa: E402
from machine import rss_bytes  # noqa: E402
from support.api import backend, documents, route  # noqa: E402
from support.cluster import Cluster  # noqa: E402
from support.origin import Origin  # noqa: E402
from support.wait import until  # noqa: E402

LIVE_BATCHES = 10
SAMPLES = 15


def objects_of(number: int, origin: str) -> list[Any]:
    name = f"app-{number}"
    pods = backend(name, origin, next(ADDRESSES))
    pods["spec"]["endpoints"][1]["state"] = "Drain"
    limit = {"rateLimit": {"requests": 1000}} if number % 10 == 0 else {}
    return [pods, route(name, f"{name}.example.com", name, **limit)]


def sample(nodes: list[Any]) -> list[tuple[float, float]]:
    return [(rss_bytes([node.process.pid]) / 1e6, megabytes(node, "skein.db")) for node in nodes]


def run(cluster: Any, origin: str, options: argparse.Namespace) -> bool:
    if options.dead:
        cluster[3].kill()
        until(lambda: all(sum(member["state"] == "dead" for member in node.api.cluster()["members"]) == 1
                          for node in cluster.running()), "the fourth member is dead", 30)
    nodes = cluster.running()
    if options.shard:
        nodes[0].api.put("shards", "all", {"owners": 2})
    live: collections.deque[list[Any]] = collections.deque()
    seconds = options.minutes * 60
    samples, statuses = [], collections.Counter[int]()
    started = time.monotonic()
    print("minute  routes  memory MB and database MB of each node")
    for turn in itertools.count():
        numbers = range(turn * options.rate, (turn + 1) * options.rate)
        writer = nodes[turn % len(nodes)]
        live.append([item for number in numbers for item in objects_of(number, origin)])
        writer.api.apply(documents(*live[-1]), expect=(200, 202))
        statuses.update(nodes[number % len(nodes)].get(f"app-{number}.example.com").status for number in numbers)
        if len(live) > LIVE_BATCHES:
            writer.api.apply(documents(*live.popleft()), "?delete=1", expect=(200, 202))
        elapsed = time.monotonic() - started
        samples.append((elapsed, sample(nodes)))
        if turn == 0 or elapsed * SAMPLES // seconds > samples[-2][0] * SAMPLES // seconds:
            figures = "".join(f"{memory:9.1f}{database:6.1f}" for memory, database in samples[-1][1])
            print(f"{elapsed / 60:6.1f} {numbers.stop:7} {figures}", flush=True)
        if elapsed >= seconds:
            break
        time.sleep(max(0.0, turn + 1 - elapsed))
    print("responses:", dict(statuses))

    def peak(third: int, node: int, column: int) -> float:
        return max(row[node][column] for at, row in samples if min(3 * at // seconds, 2) == third)

    for index, node in enumerate(nodes):
        print(node.name, "peak MB in each third:", *(f"{peak(third, index, 0):.1f}" for third in range(3)))
    return all(peak(2, node, 0) < 1.03 * peak(1, node, 0) and peak(2, node, 1) < 1.1 * peak(1, node, 1)
               for node in range(len(nodes)))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=float, default=15)
    parser.add_argument("--rate", type=int, default=60, help="routes per second")
    parser.add_argument("--shard", action="store_true")
    parser.add_argument("--dead", action="store_true")
    options = parser.parse_args()
    origin = Origin("soak")
    with tempfile.TemporaryDirectory() as folder:
        cluster = Cluster(folder, 4 if options.dead else 3)
        try:
            return 0 if run(cluster.start(), origin.address, options) else 1
        finally:
            cluster.stop()
            origin.close()


if __name__ == "__main__":
    sys.exit(main())
