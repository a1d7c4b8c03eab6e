#!/usr/bin/python3
"""What sick and overloaded endpoints cost behind three Skein nodes, and behind three HAProxy processes.

    tests/bench/sick.py                                          # about ten minutes; prints the manual's table
    tests/bench/sick.py --cells hang,slow --routers skein --rounds 1
"""

import argparse
import asyncio
import contextlib
import math
import os
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

import machine  # noqa: E402
from figures import median, quantile  # noqa: E402
from sick_traffic import HOST, Clients, Endpoint  # noqa: E402
from support.api import apply, backend, route  # noqa: E402
from support.cluster import Cluster  # noqa: E402
from support.ports import free_port  # noqa: E402
from support.wait import until  # noqa: E402

NODES = 3
ROUTERS = {"skein": "Skein", "turns": "Skein `RoundRobin`", "roundrobin": "HAProxy `roundrobin`",
           "random": "HAProxy `random`", "leastconn": "HAProxy `leastconn`"}
HAPROXY = """global
    nbthread 1
    maxconn 2000
    stats socket {path}.sock level admin
listen app
    bind 127.0.0.1:{port}
    mode http
    timeout connect 5s
    timeout client 30s
    timeout server 30s
    http-reuse always
    option httpchk GET /health
    balance {policy}
    retries {retries}
"""


class Run(contextlib.ExitStack):
    """One cell on freshly started routers of one kind."""

    starting = asyncio.Lock()

    def __init__(self, router, seed):
        super().__init__()
        self.router = router
        self.folder = self.enter_context(tempfile.TemporaryDirectory())
        self.endpoints, self.pids, self.clients, self.cpu_before = [], [], Clients(seed), 0
        self.cluster = self.spec = None

    def start_skein(self, check, limit, hold):
        cluster = Cluster(self.folder, NODES, workers=1)
        self.callback(cluster.stop)
        spec = {"endpoints": [{"address": f"127.0.0.1:{e.port}", "weight": e.weight} for e in self.endpoints]}
        if self.router == "turns":
            spec["balance"] = "RoundRobin"
        if check:
            spec["healthCheck"] = {"type": "Http", "path": "/health", "interval": "1s"}
        if limit:
            spec["limits"] = {"requestsPerEndpoint": limit}
        if hold:
            spec["waitForEndpoint"] = f"{hold}s"
        apply(cluster.start(), backend("app", **spec), route("app", HOST, "app"))
        self.cluster, self.spec = cluster, spec
        self.pids += [node.process.pid for node in cluster]
        self.clients.ports += [node.http_port for node in cluster]

    def start_haproxy(self, check, limit, hold):
        """`random` draws from a hash ring, which is uneven with small weights. Retries are a second apart."""
        servers = "".join(f"    server s{i} 127.0.0.1:{e.port} weight {64 * e.weight} maxconn {limit}"
                          f"{' check inter 1s' * check}\n" for i, e in enumerate(self.endpoints))
        for _ in range(NODES):
            port = free_port()
            path = Path(self.folder, f"{port}.cfg")
            path.write_text(HAPROXY.format(path=path, port=port, policy=self.router, retries=hold or 3) + servers)
            program = os.environ.get("SKEIN_HAPROXY", "/usr/sbin/haproxy")
            process = self.enter_context(subprocess.Popen([program, "-q", "-db", "-f", path]))
            self.callback(process.kill)
            until(lambda: socket.create_connection(("127.0.0.1", port)), "HAProxy listens").close()
            self.pids.append(process.pid)
            self.clients.ports.append(port)

    def retire(self, *indices):
        """Takes endpoints out of the configuration, as the last step of a deployment does."""
        if self.cluster:
            kept = [e for i, e in enumerate(self.spec["endpoints"]) if i not in indices]
            apply(self.cluster, backend("app", **{**self.spec, "endpoints": kept}))
        for path in Path(self.folder).glob("*.cfg.sock"):
            with socket.socket(socket.AF_UNIX) as admin:
                admin.connect(str(path))
                admin.sendall(";".join(f"set server app/s{i} state drain" for i in indices).encode() + b"\n")
                admin.recv(4096)

    async def start(self, endpoints, check=False, limit=0, hold=0):
        self.endpoints = endpoints
        async with self.starting:
            for endpoint in endpoints:
                endpoint.port = free_port()
                await endpoint.start()
            await asyncio.to_thread(self.start_skein if self.router in ("skein", "turns") else self.start_haproxy,
                                    check, limit, hold)
        await asyncio.sleep(5 if check else 0.5)
        self.cpu_before = machine.cpu_ns(self.pids)
        return self.clients

    async def stop(self):
        self.clients.resources.close()
        for endpoint in self.endpoints:
            endpoint.stop()
        await asyncio.to_thread(self.close)

    def share(self, count=1, start=0, end=math.inf):
        """The percentage of the requests that arrived at the first `count` endpoints."""
        arrivals = [sum(start <= at < end for at in endpoint.arrivals) for endpoint in self.endpoints]
        return 100 * sum(arrivals[:count]) / max(sum(arrivals), 1)

    def figures(self, results, result=math.nan):
        latencies = [1000 * (r.end - r.start) for r in results if r.is_ok]
        return {"Result": result, "Failed, %": 100 * (1 - len(latencies) / len(results)),
                "p50, ms": median(latencies), "p99, ms": quantile(latencies, 0.99),
                "CPU, us": (machine.cpu_ns(self.pids) - self.cpu_before) / 1000 / len(self.clients.delays)}


def many(count, **attributes):
    return [Endpoint(**attributes) for _ in range(count)]


async def shares(run, watched, others, check=False):
    clients = await run.start(watched + others, check)
    return run.figures(await clients.send(), run.share(len(watched)))


async def beside(run, watched, **other_traffic):
    """The share includes long polls, and the failures and latencies are those of the ordinary requests."""
    clients = await run.start([watched, *many(7)])
    results, _ = await asyncio.gather(clients.send(), clients.send(seconds=13, timeout=10, **other_traffic))
    return run.figures(results, run.share())


async def recovery(run, sick):
    """The time until a period of 3 s begins in which the endpoint has three quarters of its share."""
    clients = await run.start([sick, *many(7)])
    results = await clients.send(seconds=6)
    sick.delay, sick.status, healed = 0.05, 200, time.monotonic()
    for _ in range(20):
        results += await clients.send(seconds=3)
        for second in range(int(time.monotonic() - healed) - 2):
            if run.share(1, healed + second, healed + second + 3) >= 0.75 * 100 / 8:
                return run.figures(results, second)
    return run.figures(results, 60)


async def tight(run, seconds):
    """Two endpoints are 80% busy, and the first returns 503 from the third second on."""
    sick = Endpoint(capacity=2)
    clients = await run.start([sick, Endpoint(capacity=2)])
    results = asyncio.create_task(clients.send(62, 16))
    await asyncio.sleep(3)
    sick.status = 503
    await asyncio.wait([results], timeout=seconds)
    sick.status = 200
    return run.figures(await results, run.share())


async def cold(run):
    """The new endpoints stand beside the old ones for 8 s, and then have to carry everything."""
    new, old = many(2, capacity=4, delay=0.04), many(2, capacity=4, delay=0.04)
    for endpoint in new:
        endpoint.cold_requests = 150
    clients = await run.start(new + old)
    results = asyncio.create_task(clients.send(80, 18))
    await asyncio.sleep(8)
    await asyncio.to_thread(run.retire, 2, 3)
    return run.figures(await results, run.share(2))


async def restart(run):
    endpoint = Endpoint()
    clients = await run.start([endpoint], hold=10)
    await clients.send(30, 1)
    endpoint.stop()
    await asyncio.sleep(0.1)
    results = asyncio.create_task(clients.send(30, 5, timeout=10, method="POST"))
    await asyncio.sleep(3.9)
    await endpoint.start()
    return run.figures(await results)


async def standing_queue(run):
    clients = await run.start([Endpoint(0.1)], limit=4)
    capacity, start = NODES * 4 / 0.1, time.monotonic()
    results = await clients.send(2 * capacity, 18, timeout=2)
    served = sum(r.is_ok and 8 <= r.end - start < 18 for r in results)
    return run.figures(results, 100 * served / (10 * capacity))


async def burst(run):
    clients = await run.start([Endpoint(0.1)], limit=4)
    return run.figures(await clients.send(NODES * 240, 0.5, timeout=10))


async def unread(run):
    clients = await run.start([Endpoint()], limit=6)
    for port in clients.ports * 6:
        clients.leave_unread(port)
    await asyncio.sleep(0.5)
    return run.figures(await clients.send(30, 5))


CELLS = {
    "heal-503": ("1 of 8 stops returning 503: seconds to regain its share",
                 lambda run: recovery(run, Endpoint(0, 503))),
    "heal-slow": ("1 of 8 stops being slow: seconds to regain its share", lambda run: recovery(run, Endpoint(0.5))),
    "blip": ("2 are 80% busy, and 1 returns 503 for 1 s: % to it", lambda run: tight(run, 1)),
    "lasting": ("The same, but the error lasts: % to it", lambda run: tight(run, 60)),
    "cold": ("2 new ones are slow for 150 requests, and replace 2 old ones: % to them", cold),
    "redirect": ("1 of 2 redirects at once, and the other takes 80 ms: % to the former",
                 lambda run: shares(run, [Endpoint(status=307)], many(1, delay=0.08))),
    "standby": ("2 of 3 fail checks and return 307: % to them",
                lambda run: shares(run, many(2, status=307, check_status=503), many(1), check=True)),
    "half-check": ("3 are 80% busy, and 2 fail only their checks: % to those",
                   lambda run: shares(run, many(2, delay=0.06, capacity=3, check_status=404),
                                      many(1, delay=0.06, capacity=3), check=True)),
    "healthy": ("8 are healthy: % to the first", lambda run: shares(run, many(1), many(7))),
    "down": ("2 of 3 fail checks and requests: % to them",
             lambda run: shares(run, many(2, delay=0, status=503, check_status=503), many(1), check=True)),
    "broken-check": ("All 3 fail only their checks: % to the first",
                     lambda run: shares(run, many(1, check_status=404), many(2, check_status=404), check=True)),
    "hang": ("1 of 2 hangs: % to it", lambda run: shares(run, [Endpoint(3600)], many(1))),
    "503": ("1 of 8 returns 503 at once: % to it", lambda run: shares(run, [Endpoint(0, 503)], many(7))),
    "slow": ("1 of 8 takes 500 ms: % to it", lambda run: shares(run, [Endpoint(0.5)], many(7))),
    "weights": ("Weights 4, 2, 1, 1: % to the first",
                lambda run: shares(run, [Endpoint(weight=4)], [Endpoint(weight=2), *many(2)])),
    "weights-slow": ("The same, and the first takes 500 ms: % to it",
                     lambda run: shares(run, [Endpoint(0.5, weight=4)], [Endpoint(weight=2), *many(2)])),
    "capacity": ("2 take 250 ms, and 2 can serve only 40 requests/s each: % to the former",
                 lambda run: shares(run, many(2, delay=0.25), many(2, capacity=2))),
    "polls": ("8 are healthy, with long polls: % to the first",
              lambda run: beside(run, Endpoint(), rate=12, path="/poll")),
    "polls-slow": ("1 of 8 takes 500 ms, with long polls: % to it",
                   lambda run: beside(run, Endpoint(0.5), rate=12, path="/poll")),
    "bad-client": ("8 are healthy, and another client causes errors: % to the first",
                   lambda run: beside(run, Endpoint(), rate=30, path="/error", source="127.0.0.2")),
    "queue": ("Twice the capacity: % of the capacity delivered", standing_queue),
    "burst": ("A burst of 3 s of work", burst),
    "restart": ("The only endpoint restarts for 4 s", restart),
    "unread": ("Unread responses in all 6 slots", unread),
}
ALONE = ("queue", "burst")  # several such runs at a time would saturate the clients


def number(values, column):
    """The median of the rounds that have a value."""
    value = median([figures[column] for figures in values if not math.isnan(figures[column])])
    if math.isnan(value):
        return "-"
    return f"{value:,.{int(column in ('Result', 'Failed, %'))}f}".removesuffix(".0")


async def measure(cell, router, seed, jobs):
    async with jobs:
        run = Run(router, seed)
        try:
            figures = await CELLS[cell][1](run)
        finally:
            await run.stop()
    print(cell, router, "; ".join(f"{name}: {number([figures], name)}" for name in figures), file=sys.stderr)
    if (late := quantile(run.clients.delays, 0.99)) > 0.05:
        print(f"  noisy: 1% of the requests were sent over {1000 * late:.0f} ms late", file=sys.stderr)
    return figures


async def compare(cells, routers, rounds, jobs):
    """Returns the figures of each round, by cell and router. The order of the routers rotates."""
    plan = [(cell, routers[(seed + i) % len(routers)], seed)
            for seed in range(rounds) for cell in cells for i in range(len(routers))]
    results = {cell: {router: [] for router in routers} for cell in cells}
    for (cell, router, _), figures in zip(plan, await asyncio.gather(*(measure(*run, jobs) for run in plan))):
        results[cell][router].append(figures)
    return results


def print_table(results, routers):
    columns = list(next(iter(results.values()))[routers[0]][0])
    print(f"Each entry is {' / '.join(ROUTERS[router] for router in routers)}.\n")
    print("| Cell | Endpoints: result |", " | ".join(columns), "|")
    print("| --- " * (2 + len(columns)) + "|")
    for cell, by_router in results.items():
        entries = [" / ".join(number(values, column) for values in by_router.values()) for column in columns]
        entries = [text if text.strip("- /") else "" for text in entries]
        print(f"| `{cell}` | {CELLS[cell][0]} |", " | ".join(entries), "|")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for option, known in (("--cells", CELLS), ("--routers", ROUTERS)):
        parser.add_argument(option, type=lambda text: text.split(","), default=list(known), help=", ".join(known))
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument("--jobs", type=int, default=3, help="runs at a time; too many delay the clients")
    parser.add_argument("--addresses", type=int, default=1, help="client addresses, up to 254")
    args = parser.parse_args()
    Clients.addresses = args.addresses
    if unknown := (set(args.cells) - set(CELLS)) | (set(args.routers) - set(ROUTERS)):
        parser.error(f"unknown cells or routers: {', '.join(sorted(unknown))}")
    machine.raise_file_limit()
    print(machine.describe(), file=sys.stderr)
    results = {}
    for is_alone, jobs in ((False, args.jobs), (True, 1)):
        cells = [cell for cell in args.cells if (cell in ALONE) == is_alone]
        results |= asyncio.run(compare(cells, args.routers, args.rounds, asyncio.Semaphore(jobs)))
    print_table(results, args.routers)


if __name__ == "__main__":
    main()
