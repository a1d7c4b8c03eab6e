#!/usr/bin/python3
"""CPU time, latency and memory of HTTP/3: Skein beside HAProxy and nginx, each on one CPU, in alternating rounds.

gtlsclient generates the load. It opens as many streams as a router allows, so all routers get the same limit. A run
counts only if the origin saw every request and all bytes crossed the loopback interface. A build of a peer that has no
QUIC, as on Debian 12, is left out.
"""

import argparse
import contextlib
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any, Iterator, NamedTuple

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))

import figures  # noqa: E402
import load  # noqa: E402
import machine  # noqa: E402
import routers  # noqa: E402
import tlsfiles  # noqa: E402
from origin import FILES, Origin, make_files  # noqa: E402
from rounds import Rounds, run_rounds  # noqa: E402
from support import h3, quic  # noqa: E402

HOSTS = 100
ALT_SVC = 'h3=":443"; ma=86400'
CLIENT_OPTIONS = [f"--sni={load.host(0)}", "--groups=-GROUP-ALL:+GROUP-X25519",
                  "--ciphers=NORMAL:-VERS-ALL:+VERS-TLS1.3:-CIPHER-ALL:+AES-128-GCM"]
WARM_CONNECTIONS = 50


class Cell(NamedTuple):
    file: str
    connections: int
    streams: int  # of each connection
    requests: int  # of a run

    @property
    def is_bulk(self) -> bool:
        return FILES[self.file] > 1 << 20


CELLS = {"1x100": Cell("1k", 1, 100, 20000), "10x10": Cell("1k", 10, 10, 20000), "download": Cell("10m", 1, 4, 40),
         "latency": Cell("1k", 1, 100, 500), "memory": Cell("1k", 1000, 100, 1)}


class Skein(routers.Skein):
    streams = 0

    def tls_objects(self) -> list:
        """Leaves out the Passthrough route, whose host is the server name of older versions of gtlsclient."""
        objects = [one for one in super().tls_objects() if one["metadata"]["name"] != "pass"]
        spec = next(one["spec"] for one in objects if one["kind"] == "Settings")
        spec["tls"]["http3"] = True
        spec["limits"] = {"http2Streams": self.streams}
        return objects


class Baseline(Skein, routers.Baseline):
    pass


class Haproxy(routers.Haproxy):
    streams = 0

    def tls_config(self) -> list:
        tls = self.plan.tls
        return ["global", "  limited-quic", "  tune.quic.frontend.max-idle-timeout 1h",
                f"  tune.quic.frontend.max-streams-bidi {self.streams}", *super().tls_config(), "frontend quic",
                f"  bind quic4@127.0.0.1:{self.ports['edge']} ssl crt {tls.bundle} ciphersuites {tls.suite} "
                "curves X25519 alpn h3", f"  http-response set-header alt-svc '{ALT_SVC}'",
                f"  use_backend %[req.hdr(host),map({self.folder}/hosts.map)]"]


class Nginx(routers.Nginx):
    streams = 0

    def tls_server(self, number: int, host: str, location: str) -> str:
        lines = (f"listen 127.0.0.1:{self.ports['edge']} quic{'' if number else ' reuseport default_server'}; "
                 f"quic_gso on; http3_max_concurrent_streams {self.streams}; add_header Alt-Svc '{ALT_SVC}'; "
                 f"http3_stream_buffer_size {'1m' if self.plan.bulk else '64k'};")
        return super().tls_server(number, host, location).replace("server {", f"server {{ {lines}", 1)


def has_quic(kind: Any) -> bool:
    flag, feature = ("-vv", "+QUIC ") if issubclass(kind, Haproxy) else ("-V", "http_v3_module")
    return feature in subprocess.check_output([kind.program, flag], stderr=subprocess.STDOUT, text=True)


def loopback_bytes() -> int:
    lines = Path("/proc/net/dev").read_text(encoding="ascii").splitlines()
    return next(int(line.split(":")[1].split()[0]) for line in lines if line.split()[0].startswith("lo:"))


def connect(router: Any) -> h3.Peer:
    """Returns a connection that has served one request."""
    peer = h3.Peer(router.ports["edge"], load.host(0))
    check(peer)
    return peer


def check(peer: h3.Peer) -> None:
    status, _, body = peer.ask("/1k")
    assert (status, len(body)) == (200, FILES["1k"]), f"status {status} with {len(body)} bytes"


def run_load(router: Any, cell: Cell, origin: Origin) -> dict:
    urls = [f"https://{load.host(number)}/{cell.file}" for number in range(HOSTS)]
    command = quic.gtlsclient_command(router.ports["edge"], *urls,
                                      options=["-q", "-n", cell.requests // cell.connections, *CLIENT_OPTIONS])
    requests, sent, start = origin.requests(), loopback_bytes(), time.monotonic()
    with machine.pinned(machine.REST_CPUS):
        clients = [subprocess.Popen(command) for _ in range(cell.connections)]
    codes = [client.wait() for client in clients]
    seconds, size = time.monotonic() - start, cell.requests * FILES[cell.file]
    requests = origin.requests() - requests - 1  # reading the count is a request too
    assert not any(codes) and requests == cell.requests, f"{router.name}: {requests} requests, exit codes {codes}"
    assert loopback_bytes() - sent >= 2 * size, f"{router.name}: incomplete responses"
    units = size / 1e9 if cell.is_bulk else cell.requests
    return {"units": units, "rate": units / seconds}


def run_probe(router: Any, cell: Cell) -> dict:
    """One request at a time. The times include those of the client, which is written in Python."""
    times = []
    with machine.pinned(machine.REST_CPUS), connect(router) as peer:
        for _ in range(cell.requests):
            start = time.monotonic()
            check(peer)
            times.append(time.monotonic() - start)
    return {"units": cell.requests, "rate": cell.requests / sum(times), "p50": figures.median(times),
            "p99": figures.quantile(times, 0.99)}


def idle_bytes(router: Any, connections: int, seconds: float) -> float:
    """The growth of the resident set for each connection that has served one request and then idled."""
    with machine.pinned(machine.REST_CPUS), contextlib.ExitStack() as stack:
        sizes = []
        for count in (WARM_CONNECTIONS, connections):
            peers = [stack.enter_context(connect(router)) for _ in range(count)]
            time.sleep(seconds)
            sizes.append(machine.rss_bytes(router.pids()))
        for peer in peers:
            check(peer)  # the router has kept them all
    return (sizes[1] - sizes[0]) / connections


@contextlib.contextmanager
def started(kinds: list, cell: Cell, folder: str, origin: Origin, tls: tlsfiles.TlsFiles) -> Iterator[list]:
    plan = routers.Plan(tempfile.mkdtemp(dir=folder), [(load.host(n), [origin.address]) for n in range(HOSTS)],
                        bulk=cell.is_bulk, tls=tls, tls_endpoint=origin.tls_address)
    with contextlib.ExitStack() as stack:
        running = [kind(plan) for kind in kinds]
        for router in running:
            stack.callback(router.stop)
            router.streams = cell.streams
            with connect(router.start()) as peer:
                assert peer.ask("/1k")[1]["alt-svc"] == ALT_SVC
        yield running


def report(name: str, cell: Cell, rounds: Rounds) -> None:
    columns = [("CPU per GB (s)", "cost", 1e-9), ("MB/s", "rate", 1e3)] if cell.is_bulk else [
        ("CPU per request (us)", "cost", 1e-3), ("requests/s", "rate", 1.0)]
    if name == "latency":
        columns = [columns[0], ("p50 (ms)", "p50", 1e3), ("p99 (ms)", "p99", 1e3)]
    print(f"\n{name}: {rounds.count()} rounds, {len(rounds.rejected)} rejected{', noisy' if rounds.noisy else ''}")
    print(figures.table(["router", *(title for title, _, _ in columns)],
                        [[one, *(f"{rounds.median(one, key) * scale:,.2f}" for _, key, scale in columns)]
                         for one in rounds.names]), flush=True)
    if "skein" in rounds.names and set(rounds.names) - {"skein", "baseline"}:
        for title, key, _ in columns:
            low, high = figures.interval(rounds.ratios(key))
            print(f"{title} over {rounds.best_peer(key)}: {figures.median(rounds.ratios(key)):.2f} "
                  f"(95% interval {low:.2f} to {high:.2f})", flush=True)


def measure(name: str, running: list, origin: Origin, args: argparse.Namespace) -> None:
    cell = CELLS[name]
    if name == "memory":
        print(f"\nmemory: {args.connections} connections, idle for {args.idle} s")
        print(figures.table(["router", "kB per connection"], [
            [router.name, f"{idle_bytes(router, args.connections, args.idle) / 1000:.1f}"] for router in running]))
        return
    report(name, cell, run_rounds(
        running, origin.pids(),
        lambda router: run_probe(router, cell) if name == "latency" else run_load(router, cell, origin), args.rounds))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--cells", default=",".join(CELLS), help="default: %(default)s")
    parser.add_argument("--routers", help="names, such as skein,nginx; default: all")
    parser.add_argument("--rounds", type=int, default=15)
    parser.add_argument("--connections", type=int, default=CELLS["memory"].connections, help="of the memory cell")
    parser.add_argument("--idle", type=float, default=10, help="seconds before memory is read")
    args = parser.parse_args()
    machine.raise_file_limit()
    kinds = [Skein, *([Baseline] if Baseline.program else []),
             *filter(has_quic, routers.with_other_builds([Haproxy, Nginx]))]
    kinds = [kind for kind in kinds if args.routers is None or kind.name in args.routers.split(",")]
    print(machine.describe(), routers.versions(), sep="\n")
    with tempfile.TemporaryDirectory() as folder:
        tlsfiles.configure(folder)
        tls = tlsfiles.TlsFiles(os.path.join(folder, "tls"), "p256")
        origin = Origin(folder, "origin", make_files(folder), tls=tls)
        try:
            for name in args.cells.split(","):
                with started(kinds, CELLS[name], folder, origin, tls) as running:
                    measure(name, running, origin, args)
        finally:
            origin.stop()


if __name__ == "__main__":
    main()
