#!/usr/bin/python3
"""Upgrades one node in place under HTTP/3 load, and reports failed requests, cut downloads and the longest pause.

The clients (aioquic) honor GOAWAY: they open a new connection, and repeat only a request that the node has declared
unprocessed. A download (gtlsclient) is in progress during each upgrade. The exit code is 1 if anything failed,
or if the clients could not keep the rate.
"""

import argparse
import contextlib
import filecmp
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any, Optional

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))

from origin import FILES, Origin, make_files  # noqa: E402
from support import h3, quic  # noqa: E402
from support.api import apply, backend, route  # noqa: E402
from support.cluster import Cluster  # noqa: E402
from support.ports import free_port  # noqa: E402
from support.upgrade import Generations  # noqa: E402
from support.wait import until  # noqa: E402
from upgrade import CLIENTS, Traffic  # noqa: E402

HOST = "localhost"  # the only server name that older versions of gtlsclient send
BATCH = 5  # concurrent requests of a client; one at a time, Python could not keep the rate
DOWNLOAD = "10m"
ORIGIN = f"location = /{DOWNLOAD} {{ limit_rate 2m; }}"


class Client:
    def __init__(self, port: int) -> None:
        self.port = port
        self.peer: Optional[h3.Peer] = None
        self.connections = self.completed = self.repeated = 0

    def close(self) -> None:
        if self.peer is not None:
            self.peer.close()
        self.peer = None

    def usable_peer(self) -> h3.Peer:
        while self.peer is not None and self.peer.readable():
            self.peer.pump()
        if self.peer is None or self.peer.goaway is not None:
            self.close()
            self.peer = h3.Peer(self.port, HOST)
            self.connections += 1
        return self.peer

    def attempt(self, count: int) -> int:
        """Sends concurrent requests, and returns how many the node has not processed (RFC 9114 5.2)."""
        peer = self.usable_peer()
        streams = [peer.open("/1k") for _ in range(count)]
        peer.until(lambda: all(one.over or (peer.goaway is not None and peer.goaway <= one.number) for one in streams))
        self.completed += sum(one.ended and one.status == 200 and len(one.body) == FILES["1k"] for one in streams)
        unprocessed = sum(not one.over or one.reset == h3.REQUEST_REJECTED for one in streams)
        if unprocessed:
            self.close()
        return unprocessed

    def exchange(self) -> bool:
        before = self.completed
        try:
            if unprocessed := self.attempt(BATCH):
                self.repeated += unprocessed
                self.attempt(unprocessed)
        except (quic.Closed, TimeoutError) as error:
            print(f"a connection failed: {error!r}", file=sys.stderr)
            self.close()
        return self.completed == before + BATCH


class Download:
    """Begins when it is created."""

    def __init__(self, stack: contextlib.ExitStack, folder: str, port: int) -> None:
        self.file = Path(tempfile.mkdtemp(dir=folder), DOWNLOAD)
        self.process = subprocess.Popen(quic.gtlsclient_command(
            port, f"https://{HOST}/{DOWNLOAD}", options=["-q", f"--download={self.file.parent}", f"--sni={HOST}"]))
        stack.callback(self.process.kill)
        until(lambda: self.file.exists() and self.file.stat().st_size > 0, "the download begins")

    def is_complete(self, original: Path) -> bool:
        return self.process.wait(120) == 0 and filecmp.cmp(self.file, original, shallow=False)


def start_cluster(stack: contextlib.ExitStack, folder: str, size: int, origin: Origin) -> tuple[Any, int]:
    """Returns the first node and its HTTPS port."""
    cluster, ports = Cluster(folder, size), [free_port() for _ in range(size)]
    stack.callback(cluster.stop)
    for node, port in zip(cluster, ports):
        node.start(join=[] if node is cluster[0] else [cluster[0].gossip_address],
                   extra=["--listen.https", f"127.0.0.1:{port}"])
    cluster.wait_ready()
    apply(cluster, {"kind": "Settings", "metadata": {"name": "default"}, "spec": {"tls": {"http3": True}}},
          backend("web", origin.address), route("web", HOST, "web", tls={"termination": "Edge"}))
    return cluster[0], ports[0]


def measure(stack: contextlib.ExitStack, options: argparse.Namespace) -> bool:
    folder = stack.enter_context(tempfile.TemporaryDirectory())
    root = make_files(folder)
    origin = Origin(folder, "origin", root, directives=ORIGIN)
    stack.callback(origin.stop)
    node, port = start_cluster(stack, folder, options.nodes, origin)
    processes = stack.enter_context(contextlib.closing(Generations(node.data)))
    clients = [stack.enter_context(contextlib.closing(Client(port))) for _ in range(CLIENTS)]
    start, downloads = time.monotonic(), []
    with contextlib.closing(Traffic()) as traffic:
        for client in clients:
            traffic.add("HTTP/3", client.exchange, CLIENTS * BATCH / options.rate)
        for _ in range(options.upgrades):
            downloads.append(Download(stack, folder, port))
            time.sleep(0.5)
            processes.upgrade()
            assert downloads[-1].file.stat().st_size < FILES[DOWNLOAD], "the download ended before the upgrade"
            time.sleep(0.5)
    results, seconds = traffic.results["HTTP/3"], time.monotonic() - start
    sent = len(results) * BATCH
    failed = sent - sum(client.completed for client in clients)
    cut = sum(not download.is_complete(Path(root, DOWNLOAD)) for download in downloads)
    print(f"{options.upgrades} upgrades at {sent / seconds:.0f} requests/s\n"
          f"{sent} requests on {sum(client.connections for client in clients)} connections: {failed} failed, "
          f"{sum(client.repeated for client in clients)} repeated after GOAWAY, "
          f"longest {max(took for _, took in results) * 1000:.0f} ms\n{len(downloads)} downloads: {cut} cut")
    return failed == 0 and cut == 0 and sent / seconds >= 0.95 * options.rate


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--upgrades", type=int, default=20)
    parser.add_argument("--rate", type=int, default=1000, help="requests per second")
    parser.add_argument("--nodes", type=int, default=3)
    with contextlib.ExitStack() as stack:
        return 0 if measure(stack, parser.parse_args()) else 1


if __name__ == "__main__":
    sys.exit(main())
