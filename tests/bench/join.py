#!/usr/bin/python3
"""Bytes on the wire, peak memory and stalls while nodes catch up. Needs root and nft.

    tests/bench/join.py --routes 50000 --seeds 6   # all cases
    tests/bench/join.py --routes 500000 --seeds 1 new

Each route has a Backend with two endpoints, and the seeds write in turn. The bytes are those of all IP packets on the
gossip ports of all nodes, per joining node. The exit status is 1 if they exceed 1.5 times the checkpointed database.
"""

import argparse
import contextlib
import json
import os
import pathlib
import re
import signal
import sqlite3
import subprocess
import sys
import tempfile
import threading
import time
from typing import Any

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from churn import backends  # noqa: E402
from support.api import documents, route  # noqa: E402
from support.cluster import Cluster  # noqa: E402
from support.netns import private_network  # noqa: E402
from support.wait import until  # noqa: E402

BATCH = 500
PATIENCE = 900
ROUTE_BYTES = 670  # on the wire
CASES = {
    "new": "one empty node",
    "three": "three empty nodes together",
    "writes": "one empty node, while a route changes ten times a second",
    "away": "a node that was a member before the routes were written",
    "dies": "the sender is killed after 70% of the rows",
}


def count_bytes(cluster: Any) -> None:
    ports = ", ".join(str(node.gossip_port) for node in cluster)
    rules = "".join(f"meta l4proto {{ tcp, udp }} th {side} {{ {ports} }} counter accept\n"
                    for side in ("sport", "dport"))
    script = f"table inet join {{\nchain out {{ type filter hook output priority 0;\n{rules}}}\n}}\n"
    subprocess.run(["nft", "-f", "-"], input=script, text=True, check=True)


def wire_bytes() -> int:
    listing = subprocess.check_output(["nft", "list", "table", "inet", "join"], text=True)
    return sum(map(int, re.findall(r"bytes (\d+)", listing)))


def database_bytes(node: Any) -> int:
    """Of a node that has stopped."""
    path = pathlib.Path(node.data, "skein.db")
    with contextlib.closing(sqlite3.connect(path)) as database:
        database.execute("PRAGMA wal_checkpoint(TRUNCATE)")
    return path.stat().st_size


def memory_mb(node: Any, field: str) -> float:
    status = pathlib.Path(f"/proc/{node.process.pid}/status").read_text(encoding="ascii")
    return int(status.split(f"{field}:")[1].split()[0]) * 1024 / 1e6


def metric(node: Any, name: str) -> dict[str, float]:
    """The samples of one metric by their labels. Unlike Api.metrics, it does not wait for an idle node."""
    text = node.api.call("GET", "/metrics", timeout=PATIENCE).text
    return {labels: float(value) for labels, value in re.findall(rf"^{name}({{.*}})? (\S+)$", text, re.MULTILINE)}


def total(nodes: list[Any], name: str) -> int:
    return int(sum(metric(node, f"skein_gossip_{name}_total")[""] for node in nodes))


def longest_turn(node: Any) -> str:
    buckets = metric(node, "skein_control_turn_seconds_bucket")
    return next(labels for labels, count in buckets.items() if count == max(buckets.values())).split('"')[1]


def keep_writing(seeds: list[Any], stop: threading.Event) -> None:
    turn = 0
    while not stop.wait(0.1):
        turn += 1
        seeds[turn % len(seeds)].api.apply(json.dumps(route("busy", f"v{turn}.example.com", "app-0")), ack=None)


def kill_sender(joiner: Any, seeds: list[Any], before: dict[Any, int], at_bytes: int) -> None:
    until(lambda: wire_bytes() >= at_bytes, "most rows have arrived", PATIENCE, 0.001)
    joiner.process.send_signal(signal.SIGSTOP)  # the transfer must not end while the sender is looked up
    sender = max(seeds, key=lambda seed: total([seed], "chunks_sent") - before[seed])
    sender.kill()
    joiner.process.send_signal(signal.SIGCONT)


def measure(case: str, seeds: list[Any], joiners: list[Any], routes: int) -> bool:
    for seed in seeds:
        pathlib.Path(f"/proc/{seed.process.pid}/clear_refs").write_text("5", encoding="ascii")
    steady = [memory_mb(seed, "VmRSS") for seed in seeds]
    stop = threading.Event()
    writer = threading.Thread(target=keep_writing, args=(seeds, stop), daemon=True)
    suspicions = {seed: total([seed], "suspicions") for seed in seeds}
    chunks = {seed: total([seed], "chunks_sent") for seed in seeds}
    before, started = wire_bytes(), time.monotonic()
    if case == "writes":
        writer.start()
    for node in joiners:
        node.start([seed.gossip_address for seed in seeds])
    if case == "dies":
        kill_sender(joiners[0], seeds, chunks, before + ROUTE_BYTES * routes * 7 // 10)
    for node in joiners:
        node.wait_ready(PATIENCE)
    seconds = time.monotonic() - started
    stop.set()
    time.sleep(5)  # late duplicate transfers count, and the node trims its heap
    wire = (wire_bytes() - before) / len(joiners)
    node, alive = joiners[0], [seed for seed in seeds if seed.is_running()]
    growth = max(memory_mb(seed, "VmHWM") - mb for seed, mb in zip(seeds, steady) if seed in alive)
    suspected = sum(total([seed], "suspicions") - suspicions[seed] for seed in alive)
    figures = (f"{total([node], 'rows_received'):9} {seconds:7.1f} {memory_mb(node, 'VmHWM'):7.0f} "
               f"{memory_mb(node, 'VmRSS'):7.0f} {growth:9.1f} {longest_turn(node):>6} {suspected:10}")
    for joiner in joiners:
        joiner.end()
    database = database_bytes(node)
    print(f"{case:6} {wire / 1e6:7.1f} {database / 1e6:7.1f} {wire / database:5.2f} {figures}", flush=True)
    return wire <= 1.5 * database


def run(cluster: Any, options: argparse.Namespace) -> bool:
    seeds, spares = cluster.nodes[:options.seeds], cluster.nodes[options.seeds:]
    count_bytes(cluster)
    away = spares.pop()
    for node in [*seeds, away]:
        node.start([] if node is seeds[0] else [seeds[0].gossip_address])
    cluster.wait_ready()
    away.stop()
    for turn, first in enumerate(range(0, options.routes, BATCH)):
        numbers = range(first, min(first + BATCH, options.routes))
        routes = [route(f"app-{number}", f"app-{number}.example.com", f"app-{number}") for number in numbers]
        seeds[turn % len(seeds)].api.apply(documents(*backends(numbers), *routes), ack=None)
    for seed in seeds[1:] if options.rewrite else ():
        for first in range(0, options.routes, BATCH):
            numbers = range(first, min(first + BATCH, options.routes))
            routes = [route(f"app-{number}", f"app-{number}.{seed.name}.com", f"app-{number}") for number in numbers]
            seed.api.apply(documents(*routes))
    cluster.wait_in_step(PATIENCE)
    print("case   wire MB   db MB ratio      rows ready s peak MB  end MB sender+MB turn s suspicions")
    passed = True
    for case in options.cases or CASES:
        if case != "dies" or len(seeds) > 1:
            joiners = [away] if case == "away" else [spares.pop() for _ in range(3 if case == "three" else 1)]
            passed = measure(case, seeds, joiners, options.routes) and passed
    return passed


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--routes", type=int, default=5000)
    parser.add_argument("--seeds", type=int, default=2)
    parser.add_argument("--rewrite", action="store_true", help="every seed also changes every route")
    parser.add_argument("--joiner", help="another skeind for the joining nodes, such as that of an older version")
    parser.add_argument("--seed", help="the same for the seeds")
    parser.add_argument("cases", nargs="*", help="; ".join(f"{name}: {text}" for name, text in CASES.items()))
    options = parser.parse_args()
    with private_network(), tempfile.TemporaryDirectory() as folder:
        cluster = Cluster(folder, options.seeds + 7)
        for index, node in enumerate(cluster):
            node.program = (options.seed if index < options.seeds else options.joiner) or node.program
        try:
            return 0 if run(cluster, options) else 1
        finally:
            cluster.stop()


if __name__ == "__main__":
    sys.exit(main())
