#!/usr/bin/python3
"""Measures what the admin API costs as the number of routes grows. Each route has a Backend and two endpoints.

    tests/bench/admin_api.py                       # 5,000 and 50,000 routes
    tests/bench/admin_api.py --routes 100000 --only long

dashboard  CPU time of all nodes for one refresh of each page. Chromium opens the pages, and its requests are replayed.
single     CPU time of all nodes for one read or write, and for one idle second.
long       The most CPU time that the control thread spends between two /readyz responses during each long call.

Each part runs without Shards, and then with one. Background work during a measurement counts towards it.
"""

import argparse
import contextlib
import http.client
import itertools
import json
import os
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from urllib.parse import urlsplit

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

import machine  # noqa: E402
from support.api import backend, documents, route  # noqa: E402
from support.browser import Browser  # noqa: E402
from support.cluster import Cluster  # noqa: E402
from support.wait import until  # noqa: E402

Request = tuple[str, str, Any]
Results = dict[str, dict[str, float]]

BATCH = 1000
REFRESHES = 10
CHANGES_PER_REFRESH = 50
CALLS = 40
PAGES = {
    "overview": "", "namespace": "namespace=big", "backends": "kind=backends&sort=-routes",
    "sorted by host": "sort=-host", "sorted by change": "sort=-modified", "problems": "troubled=1",
    "search": "search=r123", "search for an address": "search=10.0.7.1", "search for a URL": "search=http://h7.test/",
    "routes of a Backend": "backend=big/b7", "route": "kind=routes&open=big/r7", "Backend": "kind=backends&open=big/b7",
    "Shards": "kind=shards",
}
TENANT_PAGES = ("overview", "search", "Backend")
SHARD = {"kind": "Shard", "metadata": {"name": "all"}, "spec": {"owners": 1}}


def site(number: int, namespace: str = "") -> list[dict[str, Any]]:
    """Half of the routes are in one namespace, and the others in 100."""
    namespace = namespace or ("big" if number % 2 else f"n{number // 2 % 100}")
    network = f"10.{number // 250 % 250}.{number % 250}"
    return [route(f"r{number}", f"h{number}.test", f"b{number}", namespace=namespace),
            backend(f"b{number}", f"{network}.1:80", f"{network}.2:80", namespace=namespace)]


def record(folder: str, port: int, token: str) -> dict[str, list[Request]]:
    """Returns the requests of the second refresh of each page."""
    pages = [(name, place, "") for name, place in PAGES.items()]
    pages += [(f"{name}, namespace token", PAGES[name], token) for name in TENANT_PAGES]
    recorded = {}
    with contextlib.closing(Browser(folder)) as browser:
        def is_quiet() -> bool:
            count = len(browser.events)
            browser.run("new Promise(done => setTimeout(done, 300))")
            sent = {event["requestId"] for event in browser.seen("Network.requestWillBeSent")}
            ended = browser.seen("Network.loadingFinished") + browser.seen("Network.loadingFailed")
            return count == len(browser.events) and sent <= {event["requestId"] for event in ended}

        browser.open(f"http://127.0.0.1:{port}/")
        browser.wait_text("#summary", "ready")
        # The poll timer must not add a second refresh.
        browser.run("Object.defineProperty(document, 'hidden', {value: true});"
                    "document.dispatchEvent(new Event('visibilitychange'))")
        for name, place, secret in pages:
            browser.run(f"sessionStorage.setItem('skein.token', '{secret}'); location.hash = '{place}'")
            for _ in range(2):
                until(is_quiet, f"the page {name} has loaded", 120)
                browser.events.clear()
                browser.run("document.dispatchEvent(new Event('refresh'))")
            until(is_quiet, f"the page {name} has refreshed", 120)
            requests = [event["request"] for event in browser.seen("Network.requestWillBeSent")]
            recorded[name] = [(one["method"], urlsplit(one["url"])._replace(scheme="", netloc="").geturl(),
                               one.get("postData")) for one in requests]
            assert len(requests) >= 3, (name, requests)
    return recorded


class Bench:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.api = cluster, cluster[0].api
        self.size, self.numbers, self.token = 0, itertools.count(10**7), ""

    def send(self, method: str, path: str, body: Any = None, token: str = "") -> None:
        headers = {"Authorization": f"Bearer {token}"} if token else {}
        headers["Content-Type"] = "application/merge-patch+json" if method == "PATCH" else "application/json"
        self.api.call(method, path, body, headers, timeout=600, expect=(200, 201))

    def grow(self, size: int) -> None:
        for first in range(self.size, size, BATCH):
            self.api.apply(documents(*(item for i in range(first, min(size, first + BATCH)) for item in site(i))))
        self.size = size

    def cpu_ms(self, action: Callable[[], object]) -> float:
        pids = [node.process.pid for node in self.cluster]
        before = machine.cpu_ns(pids)
        action()
        return float(machine.cpu_ns(pids) - before) / 1e6

    def settle(self) -> None:
        def is_settled() -> bool:
            return not any(node.api.metric("skein_owner_hosts_waiting") for node in self.cluster)

        self.cluster.wait_in_step(600)
        until(is_settled, "no host is moving", 600, pause=1)

    def dashboard(self, recorded: dict[str, list[Request]]) -> Iterator[tuple[str, float]]:
        for name, requests in recorded.items():
            def refresh() -> None:
                for request in requests:
                    self.send(*request, token=self.token if "token" in name else "")

            refresh()
            yield f"refresh: {name} (CPU ms)", sum(self.cpu_ms(refresh) for _ in range(REFRESHES)) / REFRESHES
            if name in ("overview", "search for an address"):
                spent = 0.0
                for _ in range(REFRESHES):
                    added = documents(*(item for _ in range(CHANGES_PER_REFRESH // 2)
                                        for item in site(next(self.numbers))))
                    edited = [{**site(i)[0], "spec": {**site(i)[0]["spec"], "path": f"/{next(self.numbers)}"}}
                              for i in range(100, 100 + CHANGES_PER_REFRESH // 2)]
                    self.api.apply(added)
                    self.api.apply(documents(*edited))
                    spent += self.cpu_ms(refresh)
                yield f"refresh: {name}, after {CHANGES_PER_REFRESH} changes (CPU ms)", spent / REFRESHES

    def single(self) -> Iterator[tuple[str, float]]:
        base, first = "/v1/namespaces/big", next(self.numbers) * 100

        def endpoint(i: int) -> dict[str, Any]:
            return {"kind": "Endpoint", "spec": {"backend": f"b{i}", "address": "10.255.0.1:80"},
                    "metadata": {"namespace": "big"}}

        calls: dict[str, Callable[[int], Request]] = {
            "PUT Backend": lambda i: ("PUT", f"{base}/backends/b{i}", site(i, "big")[1]),
            "PUT Route": lambda i: ("PUT", f"{base}/routes/r{i}", site(i, "big")[0]),
            "apply a second Route of a Backend": lambda i: (
                "POST", "/v1/apply", route(f"s{i}", f"s{i}.test", f"b{i}", namespace="big")),
            "apply Endpoint": lambda i: ("POST", "/v1/apply", endpoint(i)),
            "PATCH Route": lambda i: ("PATCH", f"{base}/routes/r{i}", {"spec": {"path": "/new"}}),
            "PATCH Backend": lambda i: ("PATCH", f"{base}/backends/b{i}", {"spec": {"balance": "RoundRobin"}}),
            "GET Route": lambda i: ("GET", f"{base}/routes/r{i}", None),
            "GET Backend": lambda i: ("GET", f"{base}/backends/b{i}", None),
            "explain": lambda i: ("POST", "/v1/explain", {"url": f"http://h{i}.test/new"}),
            "DELETE Endpoint": lambda i: ("DELETE", f"{base}/endpoints/b{i}%2F10.255.0.1:80", None),
            "DELETE a Backend in use": lambda i: ("DELETE", f"{base}/backends/b{i}", None),
            "DELETE Route": lambda i: ("DELETE", f"{base}/routes/r{i}", None),
            "delete by apply": lambda i: (
                "POST", "/v1/apply?delete=true", route(f"s{i}", f"s{i}.test", f"b{i}", namespace="big")),
        }
        for name, make in calls.items():
            yield f"{name} (CPU ms)", self.cpu_ms(lambda: [self.send(*make(first + i)) for i in range(CALLS)]) / CALLS
        for path in ("/v1/routes?limit=50&continue=big/r3", "/v1/totals", "/v1/shards", "/metrics", "/readyz",
                     "/v1/cluster"):
            fetch = self.stream if path == "/metrics" else self.send
            yield f"GET {path} (CPU ms)", self.cpu_ms(lambda: [fetch("GET", path) for _ in range(CALLS)]) / CALLS
        yield "idle second (CPU ms)", self.cpu_ms(lambda: time.sleep(5)) / 5

    def stream(self, method: str, path: str, body: Any = None) -> None:
        """Discards the response as it arrives."""
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.api.port, timeout=600)) as connection:
            connection.request(method, path, body and json.dumps(body), {"Content-Type": "application/json"})
            response = connection.getresponse()
            assert response.status == 200, (path, response.read())
            while response.read(1 << 16):
                pass

    def control_ns(self) -> int:
        """The CPU time of the first node's control thread. The kernel updates it at least once a timer tick."""
        with open(f"/proc/{self.cluster[0].process.pid}/schedstat", encoding="ascii") as file:
            return int(file.read().split()[0])

    def stall_ms(self, request: Request) -> float:
        worst = 0
        connection = http.client.HTTPConnection("127.0.0.1", self.api.port, timeout=600)
        with contextlib.closing(connection), ThreadPoolExecutor(1) as executor:
            before = self.control_ns()
            call = executor.submit(self.stream, *request)
            while not worst or not call.done():
                connection.request("GET", "/readyz")
                connection.getresponse().read()
                now = self.control_ns()
                worst, before = max(worst, now - before), now
            call.result()
        return worst / 1e6

    def long(self, is_sharded: bool) -> Iterator[tuple[str, float]]:
        def dry_run(kind: str, name: str, spec: dict[str, Any]) -> Request:
            return "POST", "/v1/apply?dryRun=true", {"kind": kind, "metadata": {"name": name}, "spec": spec}

        labelled = site(1)[0]
        labelled["metadata"]["labels"] = {"app": "one"}
        paths = ["routes", "backends", "routes?selector=app=none", "endpoints?search=none", "routes?troubled=true",
                 "routes?sort=host&selector=app=none", "export", "namespaces?implicit=true", "nodes/r1/hosts"]
        calls: dict[str, Request] = {f"GET {path}": ("GET", f"/v1/{path}", None)
                                     for path in paths + ["shards/all/hosts"] * is_sharded}
        calls.update({
            "backup": ("POST", "/v1/backup", None),
            "prune": ("POST", "/v1/apply?prune=true&selector=app=one", labelled),
            "dry run of a Shard": dry_run("Shard", "all", {"owners": 2}),
            "dry run of a Shard that drops all routes": dry_run("Shard", "all", {"routeSelector": "app=none"}),
            "dry run of Settings.admission": dry_run("Settings", "default", {"admission": {"ownership": "Shared"}}),
            "dry run of an endpoint policy": dry_run(
                "Namespace", "big", {"endpointPolicy": {"deny": ["192.0.2.0/24"]}}),
        })
        for name, request in calls.items():
            yield f"stall: {name} (CPU ms)", self.stall_ms(request)


def measure(bench: Bench, options: argparse.Namespace, folder: str) -> Results:
    results: Results = {}
    recorded: dict[str, list[Request]] = {}
    for size in options.routes:
        bench.grow(size)
        if "dashboard" in options.only and not recorded:
            token = {"metadata": {"name": "tenant"}, "spec": {"role": "Viewer", "namespace": "big"}}
            bench.token = bench.api.call("POST", "/v1/tokens", token, expect=201).json()["secret"]
            recorded = record(os.path.join(folder, "browser"), bench.api.port, bench.token)
        for is_sharded in (False, True):
            if is_sharded:
                bench.api.apply(documents(SHARD), ack=None)  # settle waits for longer than an ack does
            bench.settle()
            parts = {"dashboard": bench.dashboard(recorded), "single": bench.single(), "long": bench.long(is_sharded)}
            for name, value in itertools.chain(*(parts[part] for part in options.only)):
                results.setdefault(name, {})[f"{size}{', Shard' * is_sharded}"] = value
                print(f"{size}{', Shard' * is_sharded}: {name}: {value:.1f}", file=sys.stderr)
        bench.api.delete("shards", "all", ack=None)
        bench.settle()
    return results


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--routes", type=int, nargs="+", default=[5000, 50000], help="in ascending order")
    parser.add_argument("--nodes", type=int, default=3)
    parts = ["dashboard", "single", "long"]
    parser.add_argument("--only", nargs="+", choices=parts, default=parts)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        cluster = Cluster(folder, options.nodes, workers=1)
        try:
            results = measure(Bench(cluster.start()), options, folder)
        finally:
            cluster.stop()
    columns = [f"{size}{suffix}" for suffix in ("", ", Shard") for size in options.routes]
    print(f"{machine.describe()}; {options.nodes} nodes\n")
    print("| routes |", " | ".join(columns), "|\n|" + " --- |" * (len(columns) + 1))
    for name, row in results.items():
        print(f"| {name} |", " | ".join(f"{row[column]:.1f}" if column in row else "-" for column in columns), "|")


if __name__ == "__main__":
    main()
