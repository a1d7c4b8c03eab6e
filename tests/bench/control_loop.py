#!/usr/bin/python3
"""Measures how long writes and a restart hold the control loop. Each route has TLS, a Backend and two endpoints.

    tests/bench/control_loop.py                                       # 50,000 routes on two nodes
    tests/bench/control_loop.py --routes 500000 --bare --only start
    tests/bench/control_loop.py --routes 0 --bulk 5000 --only inherited --cases passwords
    tests/bench/control_loop.py --routes 0 --bulk 2000 4000 8000 --only one_host
    tests/bench/control_loop.py --routes 0 --bulk 8000 --only removals         # see endpoint_removals.py
    tests/bench/control_loop.py --routes 0 --bulk 10000 --only site_hosts      # compare with own_hosts

Each row has the client's latency with ack=all, and the longest turn on the node that got the write and on its peer,
until both have settled. A turn is given as CPU time of the control thread, and as elapsed time. The last columns
have the CPU time and the resident memory of both nodes.
"""

import argparse
import contextlib
import functools
import itertools
import os
import re
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from typing import Any

from cryptography.hazmat.primitives.serialization import Encoding

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

import machine  # noqa: E402
from endpoint_removals import Removals  # noqa: E402
from many_certs import Authority  # noqa: E402
from support.api import backend, documents, policy, route  # noqa: E402
from support.cluster import BIN, Cluster, Node  # noqa: E402
from support.large_routes import large_fields, matches, routes_of_one_host  # noqa: E402
from support.ports import free_port  # noqa: E402
from support.tenants import tenant_headers  # noqa: E402
from support.wait import until  # noqa: E402

BATCH = 2000
PRELOAD = {"LD_PRELOAD": os.path.join(BIN, "bench/libturn_times.so")}
Object = dict[str, Any]


def sites(numbers: range, namespace: str = "default", **spec: Any) -> list[Object]:
    objects = []
    for i in numbers:
        network = f"127.{1 + i // 250 % 250}.{i % 250}"
        objects += [route(f"r{i}", f"h{i}.{namespace}.test", f"b{i}", "common", namespace=namespace,
                          tls={"termination": "Edge"}, **spec),
                    backend(f"b{i}", f"{network}.1:9", f"{network}.2:9", namespace=namespace)]
    for item in objects:
        item["metadata"]["labels"] = {"app": namespace}
    return objects


def named(kind: str, name: str, labels: dict[str, str] | None = None, /, **spec: Any) -> Object:
    return {"kind": kind, "metadata": {"name": name, "labels": labels or {}}, "spec": spec}


def longest_turn(node: Node, since_s: float) -> str:
    turns = [(float(cpu), float(elapsed)) for end, cpu, elapsed in re.findall(r"\nturn (\S+) (\S+) (\S+)", node.log())
             if float(end) > since_s * 1000]
    return " / ".join(f"{max(column):.0f}" for column in zip((2, 2), *turns))


class Bench:
    def __init__(self, cluster: Cluster, bulk_sizes: list[int], cases: list[str]) -> None:
        self.cluster, self.authority, self.bulk_sizes, self.cases = cluster, Authority("ec"), bulk_sizes, cases

    def send(self, body: str, query: str = "") -> None:
        self.cluster[0].api.call("POST", f"/v1/apply?ack=all{query}", body, timeout=600, expect=(200, 202))

    def settle(self) -> None:
        def is_settled() -> bool:
            pids = [node.process.pid for node in self.cluster]
            before = machine.cpu_ns(pids)
            time.sleep(0.25)
            return machine.cpu_ns(pids) - before < 8e6 and not any(
                node.api.metric("skein_owner_hosts_waiting") for node in self.cluster)

        until(is_settled, "the nodes are idle", 600)

    def measure(self, name: str, action: Callable[[], object]) -> None:
        pids = [node.process.pid for node in self.cluster]
        before = {pid: machine.cpu_ns([pid]) for pid in pids}
        began = time.monotonic()
        action()
        latency_ms = (time.monotonic() - began) * 1000
        self.settle()
        turns = " | ".join(longest_turn(node, began) for node in self.cluster)
        pids = [node.process.pid for node in self.cluster]
        cpu = " / ".join(f"{(machine.cpu_ns([pid]) - before.get(pid, 0)) / 1e6:.0f}" for pid in pids)
        memory = " / ".join(f"{machine.rss_bytes([pid]) / 1e6:.0f}" for pid in pids)
        print(f"| {name} | {latency_ms:.0f} | {turns} | {cpu} | {memory} |", flush=True)

    def write(self, name: str, *objects: Object, query: str = "") -> None:
        body = documents(*objects)
        self.measure(name, lambda: self.send(body, query))

    def write_beside_others(self, name: str, *objects: Object) -> None:
        body, waits = documents(*objects), [0.0]

        def write_all() -> None:
            with ThreadPoolExecutor() as pool:
                large = pool.submit(self.send, body)
                while wait([large], 0.2).not_done:
                    began = time.monotonic()
                    self.send(documents(route("small", f"s{len(waits)}.test", "small")))
                    waits.append(time.monotonic() - began)
                large.result()

        self.measure(name, write_all)
        print(f"| The slowest small write meanwhile | {max(waits) * 1000:.0f} | | | | |")

    def delete(self, item: Object) -> None:
        self.write(f"Delete the {item['kind']}", item, query="&delete=true")

    def add_and_delete(self, item: Object) -> None:
        body = documents(item)
        latencies: dict[str, list[float]] = {"": [], "&delete=true": []}

        def repeat() -> None:
            for _, (query, values) in itertools.product(range(20), latencies.items()):
                time.sleep(0.05)
                began = time.monotonic()
                self.send(body, query)
                values.append((time.monotonic() - began) * 1000)

        self.measure("Add and delete it 20 times", repeat)
        for name, values in zip(("add", "deletion"), latencies.values()):
            print(f"| One {name} | median {statistics.median(values):.0f}, worst {max(values):.0f} | | | | |")

    def shared(self) -> None:
        self.write("Edit the Backend of all routes", backend("common", "127.0.0.2:9"))
        self.delete(backend("common"))
        self.write("Create that Backend", backend("common", "127.0.0.1:9"))
        wildcard = self.authority.certificate("all", "*.default.test", 1)
        self.write("Renew the Certificate of all routes", wildcard)
        self.delete(wildcard)
        self.write("Create that Certificate", wildcard)
        self.write("Settings: balance", named("Settings", "default", balance="Random"))
        self.write("Settings: TLS and admission",
                   named("Settings", "default", tls={"profile": "Modern"}, admission={"ownership": "Shared"}))
        self.delete(named("Settings", "default"))
        self.write("Namespace: endpoint policy", named("Namespace", "default", endpointPolicy={"deny": ["10.0.0.0/8"]}))
        self.write("Namespace: no policy", named("Namespace", "default"))
        listener = named("Listener", "extra", port=free_port(), protocol="Https")
        self.write("Create a Listener", listener)
        self.delete(listener)

    def shards(self) -> None:
        self.write("First Shard", named("Shard", "all", owners=1))
        self.write("Namespace: labels", named("Namespace", "default", {"tier": "a"}))
        self.write("Node: labels", named("Node", "r1", labels={"tier": "a"}))
        self.write("Shard: route selector", named("Shard", "all", owners=1, routeSelector="app!=none"))
        self.delete(named("Shard", "all"))

    def bulk(self) -> None:
        for count in self.bulk_sizes:
            self.write(f"Create {count} routes", *sites(range(count), "bulk"))
            self.write(f"Edit {count} routes", *sites(range(count), "bulk", path="/new"))
            self.write(f"Prune {count} routes", *sites(range(1), "bulk"), query="&prune=true&selector=app=bulk")

    def certificates(self) -> None:
        routes = [route(f"c{i}", f"c{i}.own.test", "common", tls={"termination": "Edge"}) for i in range(2000)]
        for verb in ("Create", "Renew"):
            self.write(f"{verb} 2000 Certificates with routes", *routes,
                       *(self.authority.certificate(f"c{i}", f"c{i}.own.test", i) for i in range(2000)))

    def endpoints(self) -> None:
        addresses = [f"127.9.{i // 250}.{i % 250 + 1}:9" for i in range(30000)]
        self.write("Create a Backend of 30,000 endpoints", backend("large", *addresses),
                   route("large", "large.test", "large"))
        self.delete(backend("large"))

    def grants(self) -> None:
        self.write("Grant the Backend of all routes", backend("common", "127.0.0.1:9", allowNamespaces=["*"]))
        self.write("Withdraw it from all routes", backend("common", "127.0.0.1:9", wafOnly=True))
        self.write("Return it to all routes", backend("common", "127.0.0.1:9"))

    def patterns(self) -> None:
        api = self.cluster[0].api
        headers = tenant_headers(self.cluster[0], "tenant")
        for verb, hosts, version in (("Create", 7000, 1), ("Edit", 7000, 2), ("Move to one host", 1, 3)):
            body = documents(backend("web", "127.0.0.1:9", namespace="tenant"), *(
                route(f"p{i}", f"p{i % hosts}.tenant.test", "web", namespace="tenant", pathType="Regex",
                      path=f"/{version}/{i}/[a-z]+") for i in range(7000)))
            self.measure(f"{verb}: 7000 regex routes of a tenant", lambda: api.call(
                "POST", "/v1/apply?ack=all", body, headers=headers, timeout=600, expect=(200, 202)))
        self.write("Settings: TLS, with that host", named("Settings", "default", tls={"profile": "Modern"}))

    def removals(self) -> None:
        for count in self.bulk_sizes:
            paths = routes_of_one_host("prefix", range(count))
            moved = [{**one, "spec": {**one["spec"], "path": f"/q{i}"}} for i, one in enumerate(paths)]
            for name, objects in ((f"create {count} paths of one host", paths), ("change all paths", moved),
                                  (f"create {count} hosts with Backends", sites(range(count), "bulk")),
                                  ("edit all hosts", sites(range(count), "bulk", path="/new"))):
                with contextlib.closing(Removals(self.cluster)) as removals:
                    self.settle()
                    self.measure(f"Remove endpoints, and {name}",
                                 functools.partial(removals.run_beside, self.send, documents(*objects)))
                    for label, figures in removals.summary():
                        print(f"| {label} | {figures} | | | | |")
            for objects in (paths, sites(range(count), "bulk")):
                self.send(documents(*objects), "&delete=true")

    def list_routes(self) -> None:
        self.measure("List them", lambda: self.cluster[0].api.call("GET", "/v1/routes", timeout=600))

    def inherited(self) -> None:
        bundle = "".join(self.authority.sign(self.authority.middle.subject, key, self.authority.middle.subject, key,
                                             ca=True).public_bytes(Encoding.PEM).decode()
                         for key in (self.authority.make_key() for _ in range(30)))
        for (case, fields), count in itertools.product(large_fields(bundle).items(), self.bulk_sizes):
            if self.cases and case not in self.cases:
                continue
            routes = [route(f"i{i}", f"i{i}.heirs.test", "web", namespace="heirs") for i in range(count)]
            self.send(documents(policy("all", fields, "heirs"), backend("web", "127.0.0.1:9", namespace="heirs")))
            self.write(f"Create {count} routes that inherit: {case}", *routes)
            self.write("Edit the Policy", policy("all", {**fields, "denyMethods": ["TRACE"]}, "heirs"))
            self.list_routes()
            self.start()
            self.write("Delete them", *routes, policy("all", fields, "heirs"), query="&delete=true")

    def one_host(self) -> None:
        self.send(documents(*(backend("common", "127.0.0.1:9", namespace=f"team{i}") for i in range(8))))
        for case, count in itertools.product(matches(0), self.bulk_sizes):
            if self.cases and case not in self.cases:
                continue
            extra, *routes = routes_of_one_host(case, range(count + 1))
            self.write(f"Create {count} routes on one host: {case}", *routes)
            self.write("Add one", extra)
            self.delete(extra)
            self.add_and_delete(extra)
            self.write("Edit them", *({**one, "spec": {**one["spec"], "accessLog": False}} for one in routes))
            self.write_beside_others("Move them", *({**one, "spec": {**one["spec"], "path": f"/q{i}"}}
                                                    for i, one in enumerate(routes)))
            self.list_routes()
            self.start()
            self.write("Delete them", *routes, query="&delete=true")
            batches = [documents(*routes[first::8]) for first in range(8)]
            self.measure("Create them in 8 batches", lambda: list(map(self.send, batches)))
            self.send(documents(*routes), "&delete=true")
            self.settle()

    def own_hosts(self) -> None:
        self.hosts(as_sites=False)

    def site_hosts(self) -> None:
        self.hosts(as_sites=True)

    def hosts(self, as_sites: bool) -> None:
        """What `expose --tls` writes for each host, without and with --site."""
        fields = {"tls": {"termination": "Edge", "insecure": "Redirect"}, "forwarded": "Trusted"}

        def exposed(i: int) -> list[Object]:
            host = f"s{i}.default.test"
            return [backend(host, f"127.1.{i // 250 % 250}.{i % 250 + 1}:9"),
                    route(host, host, host, **({} if as_sites else fields)),
                    *[named("Policy", host, {"skein.dev/site": "true"}, hosts=[host], route=fields)] * as_sites]

        count = max(self.bulk_sizes)
        batches = [documents(*(item for i in range(first, min(first + 1000, count)) for item in exposed(i)))
                   for first in range(0, count, 1000)]
        singles = [documents(*exposed(count + i)) for i in range(100)]
        self.measure(f"Create {count} hosts, 1000 at a time", lambda: list(map(self.send, batches)))
        self.measure("Create 100 more, one at a time", lambda: list(map(self.send, singles)))
        self.start()

    def start(self) -> None:
        node, peer = self.cluster
        node.kill()
        until(lambda: any(one["state"] == "dead" for one in peer.api.cluster()["members"]), "the peer notices", 60)
        states, starts = ["dead"], node.log().count("ready: why=")

        def is_ready() -> bool:
            member = next(one for one in peer.api.cluster()["members"] if one["name"] == node.name)
            if member["state"] != states[-1]:
                states.append(member["state"])
            return states[-1] == "alive" and node.log().count("ready: why=") > starts

        def restart() -> None:
            self.cluster.restart(node, env=PRELOAD)
            until(is_ready, "the node is ready", 600, pause=0.1)

        self.measure("Restart", restart)
        print(f"| The peer saw the restarted node as: {', '.join(states[1:])} | | | | | |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--routes", type=int, default=50000)
    parser.add_argument("--bare", action="store_true", help="all routes share one Backend, and load sooner")
    parser.add_argument("--bulk", type=int, nargs="+", default=[500, 5000], help="routes in one apply; at most 25,000")
    parts = ["shared", "grants", "shards", "bulk", "certificates", "endpoints", "start", "patterns"]
    parser.add_argument("--only", nargs="+", default=parts,
                        choices=[*parts, "inherited", "one_host", "removals", "own_hosts", "site_hosts"])
    parser.add_argument("--cases", nargs="+", choices=[*large_fields(""), *matches(0)], default=[],
                        help="for inherited and one_host; default: all")
    options = parser.parse_args()
    assert os.path.exists(PRELOAD["LD_PRELOAD"]), "build the target turn_times first"
    with tempfile.TemporaryDirectory() as folder:
        cluster = Cluster(folder, 2, workers=1)
        try:
            cluster[0].start(env=PRELOAD)
            cluster.restart(cluster[1], env=PRELOAD)
            bench = Bench(cluster.wait_ready(), options.bulk, options.cases)
            bench.send(documents(backend("common", "127.0.0.1:9"),
                                 bench.authority.certificate("all", "*.default.test", 0)))
            for first in range(0, options.routes, BATCH):
                namespace = "default" if first < 50000 else f"n{first // 50000}"
                objects = sites(range(first, min(first + BATCH, options.routes)), namespace)
                if options.bare:
                    objects = [{**one, "spec": {**one["spec"], "to": [{"backend": "common"}]}} for one in objects[::2]]
                bench.send(documents(backend("common", "127.0.0.1:9", namespace=namespace), *objects))
            bench.settle()
            print(f"{machine.describe()}; {options.routes} routes; times in ms\n")
            print("| Write | Latency | Turn, CPU / elapsed | Turn on the peer | CPU, node / peer | MB |")
            print("| --- " * 6 + "|", flush=True)
            for part in options.only:
                getattr(bench, part)()
        finally:
            cluster.stop()


if __name__ == "__main__":
    main()
