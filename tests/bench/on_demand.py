#!/usr/bin/python3
"""The time of a name's first handshake with on-demand TLS and Pebble, in a private network namespace. Needs root.

    tests/bench/on_demand.py --caddy /opt/bin/caddy        # three Skein nodes, and then one Caddy
    tests/bench/on_demand.py --beside 10000 --flood 10000  # beside stored certificates, and during random names
"""

import argparse
import contextlib
import json
import multiprocessing
import os
import socket
import ssl
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from acme import DIRECTORY, cpu_s, send, start_ca  # noqa: E402
from control_loop import named  # noqa: E402
from support.api import backend  # noqa: E402
from support.cluster import Cluster  # noqa: E402
from support.netns import private_network  # noqa: E402
from support.origin import Origin  # noqa: E402
from support.pki import Pki  # noqa: E402
from support.wait import until  # noqa: E402
from support.x509 import issue  # noqa: E402

CONTEXT = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
CONTEXT.check_hostname, CONTEXT.verify_mode = False, ssl.CERT_NONE


def handshake(address, name):
    """Returns the seconds, and the certificate."""
    began = time.monotonic()
    with CONTEXT.wrap_socket(socket.create_connection((address, 443), 60), server_hostname=name) as tls:
        return time.monotonic() - began, tls.getpeercert(True)


def first_handshake(address, name):
    seconds, certificate = handshake(address, name)
    assert b"Pebble" in certificate and name.encode() in certificate, f"{name} has the wrong certificate"
    return seconds


def report(label, seconds):
    print(f"{label}: median {statistics.median(seconds) * 1000:.0f} ms, longest {max(seconds) * 1000:.0f} ms "
          f"of {len(seconds)}", flush=True)


def measure(label, addresses, count):
    """The first name also registers the account. The pause keeps orders from waiting for each other."""
    until(lambda: first_handshake(addresses[0], f"customer-{label}.test"), "the first order", 120, 1)
    seconds = []
    for i in range(count):
        time.sleep(0.2)
        seconds.append(first_handshake(addresses[i % len(addresses)], f"customer{i}-{label}.test"))
    report(f"{label}, first handshake", seconds)


def flood(count):
    for i in range(count):
        handshake("192.0.2.1", f"random{i}.test")


def measure_flood(cluster, count):
    node, writes = cluster[0], "skein_gossip_writes_accepted_total"
    before, began = node.api.metrics(), time.monotonic()
    first, stored = [], []
    with multiprocessing.get_context("fork").Pool(1) as pool:
        result = pool.map_async(flood, [count])
        while not result.ready():
            stored.append(handshake("192.0.2.1", "customer-skein.test")[0])
            if len(first) < 10:
                first.append(first_handshake("192.0.2.1", f"customer{len(first)}-flood.test"))
            result.wait(0.1)
        result.get()
    after = node.api.metrics()
    approved, memory = (after[name] - before[name]
                        for name in ("skein_tls_on_demand_approved_names", "process_resident_memory_bytes"))
    print(f"{count} random names in {time.monotonic() - began:.1f} s: {approved - len(first):.0f} approved, "
          f"{after[writes] - before[writes]:.0f} writes with those of {len(first)} orders, {memory / 1e6:+.1f} MB")
    report("during the flood, first handshake", first)
    report("during the flood, stored certificate", stored)


def measure_uploads(cluster, count):
    root = issue("root")
    stored = [issue(f"old{i}.test", root).document(f"old{i}") for i in range(count + 200)]
    for batch, bulk in ((stored[:100], stored[200:]), (stored[100:200], [])):
        before = cpu_s(cluster)
        for document in batch:
            send(cluster[0], [document])
        print(f"one more certificate: {(cpu_s(cluster) - before) * 1000 / len(batch) / 3:.1f} ms of CPU per node, "
              f"beside {0 if bulk else count}")
        send(cluster[0], bulk)
    assert f"old{count}.test".encode() in handshake("192.0.2.2", f"old{count}.test")[1]


def run_skein(options, folder, ca_file, ask):
    cluster = Cluster(folder, 3, workers=1)
    try:
        for number, node in enumerate(cluster, 1):
            node.start([cluster[0].gossip_address][:number - 1], env={"no_proxy": "*"}, extra=(
                "--listen.http", f"192.0.2.{number}:80", "--listen.https", f"192.0.2.{number}:443"))
        cluster.wait_ready()
        acme = {"directory": DIRECTORY, "ca": Path(ca_file).read_text(), "namespaceOrders": options.new + 100}
        tls = {"termination": "Edge", "onDemand": {"ask": {"backend": "ask"}}}
        send(cluster[0], [named("Settings", "default", acme=acme), backend("ask", ask.address),
                          named("Route", "customers", host="*", respond={"body": "ok"}, tls=tls)])
        if options.beside:
            measure_uploads(cluster, options.beside)
        measure("skein", ["192.0.2.1", "192.0.2.2", "192.0.2.3"], options.new)
        if options.flood:
            measure_flood(cluster, options.flood)
    finally:
        cluster.stop()


def run_caddy(options, folder, ca_file, ask):
    """Caddy gets a home of its own, and has no internal CA that it could install."""
    home = folder / "caddy"
    home.mkdir()
    issuer = {"module": "acme", "ca": DIRECTORY, "trusted_roots_pem_files": [str(ca_file)]}
    permission = {"module": "http", "endpoint": f"http://{ask.address}/"}
    (home / "caddy.json").write_text(json.dumps({"admin": {"disabled": True}, "apps": {
        "http": {"servers": {"main": {"listen": ["192.0.2.1:443"], "tls_connection_policies": [{}]}}},
        "tls": {"automation": {"policies": [{"on_demand": True, "issuers": [issuer]}],
                               "on_demand": {"permission": permission}}}}}))
    with open(home / "log", "wb") as log, subprocess.Popen(
            [options.caddy, "run", "--config", "caddy.json"], cwd=home, env={"HOME": str(home)}, stderr=log) as caddy:
        try:
            until(lambda: caddy.poll() or b"serving initial" in (home / "log").read_bytes(), "Caddy starts", 60)
            assert caddy.poll() is None, (home / "log").read_text()
            measure("caddy", ["192.0.2.1"], options.new)
        finally:
            caddy.kill()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for name, default in (("new", 15), ("beside", 0), ("flood", 0)):
        parser.add_argument(f"--{name}", type=int, default=default)
    parser.add_argument("--caddy", help="the path of Caddy 2.8 or later")
    options = parser.parse_args()
    with private_network(), tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as stack:
        folder = Path(name)
        subprocess.run(["ip", "route", "add", "local", "192.0.2.0/24", "dev", "lo"], check=True)
        pki = Pki(folder)
        start_ca(stack, folder, pki)
        ask = Origin("ask", status=lambda path: 200 if "domain=customer" in path else 404)
        stack.callback(ask.close)
        run_skein(options, folder, pki.authority().cert, ask)
        if options.caddy:
            run_caddy(options, folder, pki.authority().cert, ask)


if __name__ == "__main__":
    main()
