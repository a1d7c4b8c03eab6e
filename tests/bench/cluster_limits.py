#!/usr/bin/python3
"""Measures limits.scope: Cluster with real nodes and an origin that records its concurrency.

For each shape of load it reports the peak, the average as a share of the limit, and the lease datagrams per node.
Then it counts the datagrams of an idle cluster with many such endpoints. The exit code is 1 if the limit was
exceeded or a request failed.
"""

import argparse
import contextlib
import os
import sys
import tempfile
import time
from typing import Any

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))

from support.api import apply, backend, route  # noqa: E402
from support.client import Load  # noqa: E402
from support.cluster import Cluster  # noqa: E402
from support.concurrency import Concurrency  # noqa: E402
from support.origin import Origin  # noqa: E402
from support.wait import until  # noqa: E402


def total(cluster: Any, metric: str) -> float:
    return float(sum(node.api.metric(metric) for node in cluster))


def messages(cluster: Any) -> float:
    return total(cluster, "skein_lease_messages_total") / len(cluster.nodes)


def measure(cluster: Any, gauge: Concurrency, args: argparse.Namespace, shape: str) -> bool:
    """Offers one and a half times the limit. Moving load goes to another node every second."""
    clients = max(args.limit * 3 // 2, args.nodes if shape == "even" else 2)
    ports = [node.http_port for node in cluster]
    with contextlib.ExitStack() as stack:
        def begin(to: list[int]) -> Any:
            return stack.enter_context(Load(to, "app.test", f"/{args.request_ms}", clients))

        loads = [begin(ports if shape == "even" else ports[:1])]
        time.sleep(1)
        peak, before, started = gauge.peak, messages(cluster), time.monotonic()
        gauge.reset()
        for second in range(1, args.seconds + 1):
            if shape == "moving":
                loads.append(begin([ports[second % len(ports)]]))
                loads[-2].stop()
            time.sleep(max(0.0, started + second - time.monotonic()))
        average, rate = gauge.average(), (messages(cluster) - before) / (time.monotonic() - started)
    peak, failed = max(peak, gauge.peak), sum(len(load.lost) for load in loads)
    print(f"{shape:7} peak {peak} of {args.limit}, average {100 * average / args.limit:.1f} %, {failed} failed, "
          f"slowest {max(load.slowest for load in loads):.2f} s, {rate:.1f} datagrams/s per node", flush=True)
    return peak <= args.limit and failed == 0


def measure_idle(cluster: Any, args: argparse.Namespace) -> None:
    before = messages(cluster)
    for first in range(0, args.endpoints, 100):
        addresses = [f"127.1.{i // 250}.{i % 250 + 1}:9" for i in range(first, min(first + 100, args.endpoints))]
        name = f"idle{first}"
        apply(cluster, backend(name, *addresses, limits={"requestsPerEndpoint": 100, "scope": "Cluster"}),
              route(name, f"{name}.test", name))
    until(lambda: total(cluster, "skein_leases_coordinated") == args.endpoints + 1, "all leases exist", 60)
    time.sleep(2)
    settled = messages(cluster)
    time.sleep(args.seconds)
    print(f"idle    {args.endpoints} endpoints: {settled - before:.0f} datagrams per node once, then "
          f"{messages(cluster) - settled:.0f} in {args.seconds} s")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    for name, default in (("nodes", 3), ("limit", 100), ("request-ms", 200), ("seconds", 10), ("endpoints", 10000)):
        parser.add_argument(f"--{name}", type=int, default=default)
    args = parser.parse_args()
    gauge = Concurrency()
    with tempfile.TemporaryDirectory() as folder, contextlib.closing(Origin("app", status=gauge)) as origin:
        cluster = Cluster(folder, args.nodes)
        try:
            cluster.start()
            limits = {"requestsPerEndpoint": args.limit, "scope": "Cluster", "queue": 10000}
            apply(cluster, backend("app", origin.address, limits=limits), route("app", "app.test", "app"))
            results = [measure(cluster, gauge, args, shape) for shape in ("even", "single", "moving")]
            if args.endpoints:
                measure_idle(cluster, args)
        finally:
            cluster.stop()
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
