#!/usr/bin/python3
"""Compares the cost of a request in several builds of proxy_driver, for example with other compiler flags.

    builds.py [--rounds N] BUILD-FOLDER...

Ratios are to the first build. Instructions are those of user space, counted by valgrind while requests arrive
in fixed batches. CPU time includes the kernel, and is the median of N alternating runs of h2load.
"""

import argparse
import os
import random
import re
import socket
import ssl
import statistics
import subprocess
import sys
import tempfile
from contextlib import closing
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from support import gauge, h2, proxy_driver  # noqa: E402
from support.pki import Pki  # noqa: E402
from support.ports import free_port  # noqa: E402
from support.proxy_driver import Driver, Wire  # noqa: E402
from support.wait import until  # noqa: E402

KINDS = ("plain", "tls", "h2")
RESPONSE = (b"HTTP/1.1 200 OK\r\nServer: nginx\r\nDate: Mon, 04 Jan 2027 00:00:00 GMT\r\nContent-Type: text/html\r\n"
            b"Content-Length: 1024\r\nConnection: keep-alive\r\n\r\n" + gauge.BODY)
TIMED_REQUESTS = 5000


def start(build, kind, leaf, origin_port, under=()):
    """Returns the driver and the port for that kind of request."""
    proxy_driver.DRIVER = os.path.join(build, "proxy_driver")
    driver = Driver(workers=1, under=under, listen_tls=("127.0.0.1:0",))
    driver.serve(f"127.0.0.1:{origin_port}")
    if kind == "plain":
        return driver, driver.port
    for line in (f"cert a {leaf.cert} {leaf.key}", "policy p", "tls a p", "rule / prefix test/route b term=edge",
                 "host a.test cert=a"):
        driver.cmd(line)
    return driver, int(driver.addresses[1].rpartition(":")[2])


def connect(kind, port, pki):
    sock = socket.create_connection(("127.0.0.1", port), 60)
    if kind != "plain":
        context = ssl.create_default_context(cafile=pki.authority().cert)
        context.set_alpn_protocols(["h2" if kind == "h2" else "http/1.1"])
        sock = context.wrap_socket(sock, server_hostname="a.test")
    return h2.Peer(sock, timeout=60) if kind == "h2" else Wire(sock, 60)


def count_instructions(build, kind, pki, leaf, rounds):
    with tempfile.NamedTemporaryFile("r") as report, socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(60)
        driver, port = start(build, kind, leaf, listener.getsockname()[1],
                             ("valgrind", "--tool=callgrind", "-q", f"--callgrind-out-file={report.name}"))
        clients, upstreams = [connect(kind, port, pki) for _ in range(gauge.CONNECTIONS)], []
        for _ in range(rounds):
            with gauge.paused(driver.process):
                sent = [client.open("/1k.html", scheme="https") if kind == "h2" else client.send(gauge.REQUEST)
                        for client in clients]
            upstreams = upstreams or [Wire(listener.accept()[0], 60) for _ in clients]
            for wire in upstreams:
                wire.until(b"\r\n\r\n")
            with gauge.paused(driver.process):
                for wire in upstreams:
                    wire.send(RESPONSE)
            for client, stream in zip(clients, sent):
                if kind == "h2":
                    assert client.answer(stream)[2] == gauge.BODY
                else:
                    gauge.answer(client)
        driver.close()
        for wire in clients + upstreams:
            wire.close()
        return int(re.search(r"^(?:summary|totals): (\d+)", Path(report.name).read_text(), re.M).group(1))


def instructions(*arguments):
    few, many = (count_instructions(*arguments, gauge.WARM_ROUNDS + more) for more in (0, gauge.ROUNDS))
    return (many - few) / gauge.EXCHANGES


def start_origin(folder):
    port = free_port()
    (folder / "nginx.conf").write_text(
        f"daemon off; master_process off; pid {folder}/pid; events {{}} http {{ access_log off; keepalive_requests "
        f"1000000; server {{ listen 127.0.0.1:{port}; return 200 {gauge.BODY.decode()}; }} }}")
    process = subprocess.Popen(["/usr/sbin/nginx", "-e", "stderr", "-c", folder / "nginx.conf"])
    until((folder / "pid").exists, "nginx listens")
    return process, port


def microseconds(kind, driver, port):
    def used():
        tasks = Path(f"/proc/{driver.process.pid}/task").glob("*/schedstat")
        return sum(int(path.read_text().split()[0]) for path in tasks)

    before = used()
    output = subprocess.check_output(
        ["h2load", "-n", str(TIMED_REQUESTS), "-c", str(gauge.CONNECTIONS), *([] if kind == "h2" else ["--h1"]),
         f"--connect-to=127.0.0.1:{port}", f"{'http' if kind == 'plain' else 'https'}://a.test/"], text=True)
    assert f"{TIMED_REQUESTS} 2xx" in output, output
    return (used() - before) / TIMED_REQUESTS / 1000


def compare_times(builds, kind, leaf, origin_port, rounds):
    times = {build: [] for build in builds}
    for _ in range(rounds):
        for build in random.sample(builds, len(builds)):
            driver, port = start(build, kind, leaf, origin_port)
            with closing(driver):
                times[build].append(microseconds(kind, driver, port))
    for build in builds:
        low, median, high = statistics.quantiles([own / first for own, first in zip(times[build], times[builds[0]])])
        print(f"{kind:6}{build:24}{statistics.median(times[build]):8.1f} us of CPU    {median:.3f}"
              f" (quartiles {low:.3f} to {high:.3f})", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=15, help="of CPU time; 0 only counts instructions")
    parser.add_argument("builds", nargs="+")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as name:
        pki = Pki(Path(name))
        leaf = pki.leaf("a.test")
        for kind in KINDS:
            counts = [instructions(build, kind, pki, leaf) for build in options.builds]
            for build, count in zip(options.builds, counts):
                print(f"{kind:6}{build:24}{count:8.0f} instructions {count / counts[0]:.3f}", flush=True)
        if options.rounds:
            origin, port = start_origin(Path(name))
            try:
                for kind in KINDS:
                    compare_times(options.builds, kind, leaf, port, options.rounds)
            finally:
                origin.terminate()
                origin.wait()


if __name__ == "__main__":
    main()
