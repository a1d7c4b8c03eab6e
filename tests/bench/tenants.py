#!/usr/bin/python3
"""Latency of one namespace while another saturates the worker. SKEIN_BASELINE adds another skeind to the rounds.

The quiet namespace makes one request at a time: on a keep-alive connection, or with a new handshake for the last load.
"""

import argparse
import contextlib
import http.client
import os
import socket
import ssl
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))

import figures  # noqa: E402
import machine  # noqa: E402
from origin import Origin, make_files  # noqa: E402
from support.api import apply, backend, route  # noqa: E402
from support.cluster import SKEIND, Node, make_key  # noqa: E402
from support.ports import free_port  # noqa: E402

TEXT = Path(__file__).resolve().parents[2] / "docs/reference/objects.md"
RAMP_SECONDS = 2


class Load(NamedTuple):
    connections: int
    url: str
    headers: tuple[str, ...] = ()


LOADS = {"requests": Load(4000, "http://localhost:{http}/1k"),
         "gzip": Load(200, "http://localhost:{http}/text", ("-H", "Accept-Encoding: gzip")),
         "handshakes": Load(500, "https://localhost:{https}/1k")}


def certificate(folder: str, namespace: str, host: str, *key_options: str) -> dict[str, object]:
    chain, key = Path(folder, "chain.pem"), Path(folder, "key.pem")
    subprocess.run(["openssl", "req", "-x509", "-nodes", "-subj", f"/CN={host}", "-newkey", *key_options,
                    "-out", chain, "-keyout", key], check=True, capture_output=True)
    return {"kind": "Certificate", "metadata": {"namespace": namespace, "name": "web"},
            "spec": {"chain": chain.read_text(), "key": key.read_text()}}


def probe(port: int, is_tls: bool, seconds: float) -> list[float]:
    context, times = ssl._create_unverified_context(), []
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    end = time.monotonic() + seconds
    while (start := time.monotonic()) < end:
        if is_tls:
            connection.close()
            connection.sock = context.wrap_socket(socket.create_connection(("127.0.0.1", port), 60),
                                                  server_hostname="quiet.test")
        connection.request("GET", "/1k", headers={"Host": "quiet.test"})
        response = connection.getresponse()
        assert response.status == 200 and response.read()
        times.append(time.monotonic() - start)
        time.sleep(0.02)
    connection.close()
    return times


def run(node: Node, https_port: int, load: Load, seconds: float) -> tuple[list[float], float]:
    """Returns the latencies of the quiet namespace, and the responses per second of both."""
    url = load.url.format(http=node.http_port, https=https_port)
    is_tls = url.startswith("https")
    command = (["ab", "-q", "-r", "-s", "60", "-t", "90"] if is_tls else
               ["wrk", "-t", "1", "-d", "90s", "--timeout", "60s"])
    with machine.pinned(machine.REST_CPUS), subprocess.Popen(
            [*command, "-c", str(load.connections), *load.headers, url], stdout=subprocess.DEVNULL) as flood:
        try:
            time.sleep(RAMP_SECONDS)
            before, start = node.api.metric("skein_responses_total"), time.monotonic()
            times = probe(https_port if is_tls else node.http_port, is_tls, seconds)
            return times, (node.api.metric("skein_responses_total") - before) / (time.monotonic() - start)
        finally:
            flood.kill()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=3, help="of each run")
    args = parser.parse_args()
    machine.raise_file_limit()
    print(machine.describe())
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as stack:
        root = make_files(folder)
        Path(root, "text").write_bytes(TEXT.read_bytes() * 4)
        objects = [certificate(folder, "busy", "localhost", "rsa:4096"),
                   certificate(folder, "quiet", "quiet.test", "ec", "-pkeyopt", "ec_paramgen_curve:P-256")]
        for namespace, host in (("busy", "localhost"), ("quiet", "quiet.test")):
            origin = Origin(folder, namespace, root, directives="location = /text { default_type text/plain; }")
            stack.callback(origin.stop)  # a shared one would have a queue of its own
            objects += [backend("web", origin.address, namespace=namespace),
                        route("web", host, "web", namespace=namespace, compression={},
                              tls={"termination": "Edge", "certificate": "web", "insecure": "Allow"})]
        nodes = []
        for name, program in (("skein", SKEIND), ("baseline", os.environ.get("SKEIN_BASELINE"))):
            if program:
                node, port = Node(folder, name, make_key(os.path.join(folder, f"{name}.key")), workers=1), free_port()
                node.program = program
                with machine.pinned(machine.ROUTER_CPUS):
                    node.start(extra=["--listen.https", f"127.0.0.1:{port}"])
                stack.callback(node.kill)
                apply(node.wait_ready(), *objects)
                nodes.append((node, port))
        rows = []
        for name, load in LOADS.items():
            rounds = [[run(node, port, load, args.seconds) for node, port in nodes] for _ in range(args.rounds)]
            for (node, _), results in zip(nodes, zip(*rounds)):
                times = [one * 1000 for latencies, _ in results for one in latencies]
                rows.append([name, node.name, f"{figures.median(times):.1f}", f"{max(times):.0f}",
                             f"{figures.median([rate for _, rate in results]):,.0f}"])
    print(figures.table(["load", "build", "quiet p50 (ms)", "slowest (ms)", "responses/s"], rows))


if __name__ == "__main__":
    main()
