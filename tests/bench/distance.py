#!/usr/bin/python3
"""Transfers over a link with a round trip of 100 ms: Skein beside nginx, HAProxy and Caddy with their default settings.

Each run has its own link, router, endpoint and connections, so none inherits a window. Runs mostly wait, so several go
on at the same time, in a new random order in each round. Needs root.
"""

import argparse
import concurrent.futures
import contextlib
import json
import os
import random
import shutil
import socket
import ssl
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any, Callable, Iterator, NamedTuple

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))

import figures  # noqa: E402
import machine  # noqa: E402
import routers  # noqa: E402
import tlsfiles  # noqa: E402
from origin import listens, user_line  # noqa: E402
from support import h2, quic  # noqa: E402
from support.api import backend, documents, route  # noqa: E402
from support.cluster import Node  # noqa: E402
from support.link import Link, slow_link  # noqa: E402
from support.wait import until  # noqa: E402

ROUND_TRIP_S = 0.1
LIMIT_S = 15  # of a transfer
HOST = "localhost"  # older versions of gtlsclient send no other server name
PORT, ENDPOINT_PORT = 8443, 8081
MB = 1_000_000
PEERS = [sys.executable, str(Path(__file__).with_name("distance_peers.py"))]
CADDY = shutil.which("caddy") or "/usr/bin/caddy"


# ---- routers: only TLS, the protocols and the endpoint are configured ----


class Skein(routers.Skein):
    is_grpc = is_relayed = False

    def __init__(self, plan: routers.Plan) -> None:
        super().__init__(plan)
        self.nodes: list[Node] = []

    def start_node(self, node: Node, port: int) -> None:
        seeds = [other.gossip_address for other in self.nodes]
        self.nodes.append(node)
        node.program = self.program or node.program
        with machine.pinned(machine.ROUTER_CPUS):
            node.start(join=seeds, extra=["--log.level", "warn", "--listen.https", f"0.0.0.0:{port}",
                                          "--node.labels", f"name={node.name}", "--cluster.ownerJoin", "300ms"])
        node.wait_ready()

    def start(self) -> "Skein":
        tls = self.plan.tls
        self.start_node(self.node, PORT)
        if self.is_relayed:
            self.start_node(Node(self.folder, "owner", os.path.join(self.folder, "cluster.key"), workers=1), PORT + 1)
            self.api.apply({"kind": "Shard", "metadata": {"name": "all"}, "spec": {"nodeSelector": "name=owner"}})
            until(lambda: all(node.api.metric("skein_owner_members") == 2 for node in self.nodes), "the owner is known")
        self.api.apply(documents(
            {"kind": "Settings", "metadata": {"name": "default"}, "spec": {"tls": {"http3": True}}},
            {"kind": "Certificate", "metadata": {"name": "web"},
             "spec": {"chain": tls.text(tls.cert), "key": tls.text(tls.key)}},
            backend("web", *self.plan.hosts[0][1], **({"protocol": "Http2"} if self.is_grpc else {})),
            route("web", HOST, "web", tls={"termination": "Edge", "certificate": "web"})))
        return self

    def pids(self) -> list[int]:
        return [node.process.pid for node in self.nodes]

    def stop(self) -> None:
        for node in self.nodes:
            node.end()


class Baseline(Skein):
    name, program = routers.Baseline.name, routers.Baseline.program


class Peer(routers.Router):
    is_grpc = False

    def command(self, endpoint: str, tls: tlsfiles.TlsFiles) -> list[str]:
        raise NotImplementedError

    def start(self) -> "Peer":
        self.ports["edge"] = PORT
        self.spawn(*self.command(self.plan.hosts[0][1][0], self.plan.tls))
        return self


class Nginx(Peer):
    """Its default would refuse bodies above 1 MB."""

    name, program = "nginx", routers.NGINX

    def command(self, endpoint: str, tls: tlsfiles.TlsFiles) -> list[str]:
        paths = " ".join(f"{what}_temp_path tmp;" for what in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        target = f"grpc_pass {endpoint}" if self.is_grpc else f"proxy_pass http://{endpoint}"
        self.write("nginx.conf", f"""{user_line()} daemon off; pid nginx.pid; events {{}}
            http {{ access_log off; {paths} client_max_body_size 0;
                server {{ listen {PORT} ssl http2; ssl_protocols TLSv1.3; ssl_certificate {tls.cert};
                    ssl_certificate_key {tls.key}; location / {{ {target}; }} }} }}""")
        return [self.program, "-p", self.folder, "-e", "error.log", "-c", "nginx.conf"]


class Haproxy(Peer):
    name, program = "haproxy", routers.HAPROXY

    def command(self, endpoint: str, tls: tlsfiles.TlsFiles) -> list[str]:
        lines = ["global", "maxconn 1000", "listen web", "mode http",
                 *(f"timeout {what} 30s" for what in ("connect", "client", "server")),
                 f"bind :{PORT} ssl crt {tls.bundle} alpn h2,http/1.1",
                 f"server one {endpoint}{' proto h2' if self.is_grpc else ''}", ""]
        return [self.program, "-f", self.write("haproxy.cfg", "\n".join(lines))]


class Caddy(Peer):
    """It manages no certificates, and keeps its files in its folder."""

    name, program = "caddy", CADDY

    def command(self, endpoint: str, tls: tlsfiles.TlsFiles) -> list[str]:
        lines = ["{", "admin off", "auto_https off", "skip_install_trust", "}", f"https://{HOST}:{PORT} {{",
                 f"tls {tls.cert} {tls.key}", f"reverse_proxy {'h2c://' if self.is_grpc else ''}{endpoint}", "}", ""]
        return ["env", *(f"{name}={self.folder}" for name in ("HOME", "XDG_DATA_HOME", "XDG_CONFIG_HOME")),
                self.program, "run", "--config", self.write("Caddyfile", "\n".join(lines))]


ROUTERS: dict[str, Any] = {kind.name: kind
                           for kind in routers.with_other_builds((Skein, Baseline, Nginx, Haproxy, Caddy))
                           if kind is Skein or (kind.program and os.path.exists(kind.program))}


# ---- clients: each returns the figure of its cell ----


class Run(NamedTuple):
    cell: str
    control: str  # the congestion control of TCP on both sides, and of gtlsclient
    router: str
    tls: tlsfiles.TlsFiles
    seed: int
    folder: str = ""


def output(*command: Any) -> str:
    return subprocess.run(list(map(str, command)), stdout=subprocess.PIPE, text=True, check=True,
                          timeout=LIMIT_S).stdout


def zeros(run: Run, size: int) -> Path:
    with open(path := Path(run.folder, "zeros"), "wb") as file:
        file.truncate(size)
    return path


def grpc_download(run: Run) -> float:
    target = [f"{Link.FAR}:{ENDPOINT_PORT}", 20 * MB] if run.router == "direct" else [
        f"{HOST}:{PORT}", 20 * MB, run.tls.ca]
    return float(output(*PEERS, "call", *target)) / ROUND_TRIP_S


def curl(run: Run, version: str, path: str, *options: Any) -> tuple[float, bytes]:
    """Returns the round trips and the body. The direct connection has no TLS, which saves it one round trip."""
    origin = f"http://{HOST}:{ENDPOINT_PORT}" if run.router == "direct" else f"https://{HOST}:{PORT}"
    body = Path(run.folder, "body")
    used, seconds = output("curl", "-fsS", "--noproxy", "*", f"--http{version}", "--cacert", run.tls.ca, "--connect-to",
                           f"::{Link.NEAR}:", "-o", body, "-w", "%{http_version} %{time_total}", *options,
                           origin + path).split()
    assert used == version, f"HTTP/{used}"
    return float(seconds) / ROUND_TRIP_S, body.read_bytes()


def gtlsclient(run: Run, path: str, *options: Any) -> tuple[float, bytes]:
    start = time.monotonic()
    output(*quic.gtlsclient_command((Link.NEAR, PORT), f"https://{HOST}:{PORT}{path}", options=[
        "-q", f"--sni={HOST}", f"--cc={run.control}", f"--download={run.folder}", *options]))
    return (time.monotonic() - start) / ROUND_TRIP_S, Path(run.folder + path).read_bytes()


def upload(run: Run, version: str) -> float:
    file = zeros(run, 40 * MB)
    trips, body = (gtlsclient(run, "/body", "-m", "POST", "-d", file) if version == "3" else
                   curl(run, version, "/body", "-X", "POST", "-H", "Expect:", "-T", file))
    assert int(body) == 40 * MB, body
    return trips


def download(run: Run, version: str) -> float:
    trips, body = gtlsclient(run, f"/{3 * MB}") if version == "3" else curl(run, version, f"/{3 * MB}")
    assert len(body) == 3 * MB, f"{len(body)} bytes"
    return trips


@contextlib.contextmanager
def http2(run: Run) -> Iterator[h2.Peer]:
    """A connection whose windows are so large that only TCP limits it."""
    context = ssl.create_default_context(cafile=run.tls.ca)
    context.set_alpn_protocols(["h2"])
    with context.wrap_socket(socket.create_connection((Link.NEAR, PORT)), server_hostname=HOST) as sock:
        peer = h2.Peer(sock, window=1 << 30)
        peer.send(h2.window_update(0, 1 << 30))
        peer.credit += 1 << 30
        peer.ping()
        yield peer


def upload_after_others(run: Run, are_idle: bool) -> float:
    """Four streams carry 600 kB each. They either end, or stay open with one byte missing."""
    with http2(run) as peer:
        def post(size: int, missing: int = 0) -> h2.Stream:
            stream = peer.open("/", "POST", HOST, [("content-length", str(size + missing))], "https", end=False)
            peer.write(stream, bytes(size), end=not missing)
            return stream

        for _ in range(4):
            post(600_000, int(are_idle))
        peer.ping()
        start = time.monotonic()
        assert int(peer.answer(post(3 * MB))[2]) == 3 * MB
        return (time.monotonic() - start) / ROUND_TRIP_S


def kilobytes_ahead(run: Run, size: int = 1000, after: int = 3 * MB) -> float:
    """Of a download, between the request for an urgent response and its end. Each round asks at another moment."""
    after += random.Random(run.seed).randrange(after // 8)
    with http2(run) as peer:
        large = peer.open(f"/{40 * MB}", host=HOST, scheme="https", fields=[("priority", "u=5")])
        peer.until(lambda: len(large.body) > after)
        before = len(large.body)
        assert len(peer.ask(f"/{size}", host=HOST, scheme="https", fields=[("priority", "u=0")])[2]) == size
        return (len(large.body) - before) / 1000


def many_clients(run: Run, size: int, count: int, *options: Any) -> float:
    """Each of 50 clients fetches `count` responses. Returns the mean round trips of one."""
    log = Path(run.folder, "requests")
    text = output("h2load", "-c", 50, "-n", 50 * count, f"--connect-to={Link.NEAR}:{PORT}", *options,
                  f"--log-file={log}", f"https://{HOST}:{PORT}/{size}")
    assert f"({50 * count * size}) data" in text, text
    times_us = [int(line.split()[2]) for line in log.read_text("ascii").splitlines()]
    return sum(times_us) / len(times_us) / 1e6 / ROUND_TRIP_S


class Cell(NamedTuple):
    title: str
    client: Callable[[Run], float]
    controls: tuple[str, ...] = ("cubic", "bbr")
    routers: tuple[str, ...] = tuple(ROUTERS)
    rate_bits: int = 200_000_000
    loss: float = 0.0
    is_relayed: bool = False


WITH_DIRECT = (*ROUTERS, "direct")
WITH_HTTP3 = tuple(name for name in ROUTERS if not name.startswith(("nginx", "haproxy")))
ONLY_SKEIN = tuple(name for name, kind in ROUTERS.items() if issubclass(kind, Skein))
CELLS = {
    "grpc": Cell("gRPC, 20 MB from a distant endpoint", grpc_download, routers=WITH_DIRECT),
    "upload-h1": Cell("Upload of 40 MB, HTTP/1.1", lambda run: upload(run, "1.1"), routers=WITH_DIRECT),
    "upload-h2": Cell("Upload of 40 MB, HTTP/2", lambda run: upload(run, "2")),
    "upload-relayed": Cell("Upload of 40 MB, HTTP/2 through a non-owner", lambda run: upload(run, "2"),
                           routers=ONLY_SKEIN, is_relayed=True),
    "upload-h3": Cell("Upload of 40 MB, HTTP/3", lambda run: upload(run, "3"), routers=WITH_HTTP3),
    "idle": Cell("Upload of 3 MB beside four idle streams", lambda run: upload_after_others(run, True), ("bbr",)),
    "idle-none": Cell("The same without them", lambda run: upload_after_others(run, False), ("bbr",)),
    "loss-h2": Cell("3 MB with 1% loss, HTTP/2", lambda run: download(run, "2"), loss=0.01),
    "loss-h3": Cell("3 MB with 1% loss, HTTP/3", lambda run: download(run, "3"), ("bbr",), WITH_HTTP3, loss=0.01),
    "urgent": Cell("kB ahead of an urgent HTTP/2 response", kilobytes_ahead, rate_bits=10_000_000),
    "urgent-large": Cell("The same if it has 1 MB", lambda run: kilobytes_ahead(run, MB), rate_bits=10_000_000),
    "urgent-slow": Cell("kB ahead at 1 Mbit/s", lambda run: kilobytes_ahead(run, after=MB // 2), rate_bits=1_000_000),
    "many": Cell("50 clients, 1 MB each with 1% loss", lambda run: many_clients(run, MB, 1), loss=0.01),
    "many-streams": Cell("50 clients, 12 responses of 80 kB each",
                         lambda run: many_clients(run, 80_000, 12, "-m", 6, "-H", "priority: u=2"),
                         rate_bits=100_000_000),
}


# ---- runs and rounds ----


def measure(run: Run) -> tuple[float, float]:
    """Returns the figure, which is infinite after LIMIT_S, and the router's CPU time in milliseconds."""
    cell, is_grpc = CELLS[run.cell], run.cell == "grpc"
    with contextlib.ExitStack() as stack:
        run = run._replace(folder=stack.enter_context(tempfile.TemporaryDirectory()))
        link = stack.enter_context(slow_link())
        output("ip", "route", "replace", Link.FAR, "dev", "link0", "congctl", run.control)
        with link.far():
            output("ip", "route", "replace", Link.NEAR, "dev", "link0", "congctl", run.control)
        endpoint = f"{Link.FAR if is_grpc else '127.0.0.1'}:{ENDPOINT_PORT}"
        with link.far() if is_grpc else contextlib.nullcontext():
            server = stack.enter_context(subprocess.Popen([*PEERS, "grpc" if is_grpc else "http", str(ENDPOINT_PORT)]))
        stack.callback(server.kill)
        listens(endpoint)
        router = routers.Direct(endpoint)
        if run.router != "direct":
            router = ROUTERS[run.router](routers.Plan(run.folder, [(HOST, [endpoint])], tls=run.tls))
            router.is_grpc, router.is_relayed = is_grpc, cell.is_relayed
            stack.callback(router.stop)
            router.start()
            if not is_grpc:
                curl(run, "2", "/1000")  # the first handshake of a process also initializes its TLS library
        link.configure(int(ROUND_TRIP_S * 1000), cell.rate_bits, cell.loss, seed=run.seed)
        before = machine.cpu_ns(router.pids())
        try:
            with contextlib.nullcontext() if is_grpc else link.far():
                figure = cell.client(run)
        except subprocess.TimeoutExpired:
            figure = float("inf")
        return figure, (machine.cpu_ns(router.pids()) - before) / 1e6


def report(results: dict[tuple[str, str, str], list[tuple[float, float]]]) -> None:
    def text(values: list[tuple[float, float]], index: int) -> str:
        if not values:
            return "-"
        ordered = sorted(value[index] for value in values if value[0] != float("inf"))
        if 2 * len(ordered) <= len(values):
            return "-" if index else f">{LIMIT_S / ROUND_TRIP_S:.0f}"
        ordered += [LIMIT_S / ROUND_TRIP_S] * (0 if index else len(values) - len(ordered))
        return f"{figures.median(ordered):.0f} [{ordered[0]:.0f} {ordered[-1]:.0f}]"

    names = [name for name in WITH_DIRECT if any(key[2] == name for key in results)]
    rows = list(dict.fromkeys(key[:2] for key in results))
    for index, title in enumerate(("Round trips of 100 ms", "CPU time of the router (ms)")):
        print(f"\n{title}: median [lowest highest]")
        print(figures.table(["cell", "control", *names], [
            [CELLS[cell].title, control, *(text(results.get((cell, control, name), []), index) for name in names)]
            for cell, control in rows]))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", default=",".join(CELLS), help="cells; default: %(default)s")
    parser.add_argument("--routers", default=",".join(WITH_DIRECT), help="default: %(default)s")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--jobs", type=int, default=4, help="concurrent runs; default: %(default)s")
    parser.add_argument("--json", help="a file for the figures of all runs")
    args = parser.parse_args()
    if unknown := set(args.only.split(",")) - set(CELLS) | set(args.routers.split(",")) - set(WITH_DIRECT):
        parser.error(f"unknown or not installed: {', '.join(unknown)}")
    available = Path("/proc/sys/net/ipv4/tcp_available_congestion_control").read_text(encoding="ascii").split()
    results: dict[tuple[str, str, str], list[tuple[float, float]]] = {
        (cell, control, name): [] for cell in args.only.split(",") for control in CELLS[cell].controls
        for name in CELLS[cell].routers if name in args.routers.split(",") and control in available}
    print(machine.describe(), routers.versions(), sep="\n")
    print("Caddy", output(CADDY, "version").strip() if "caddy" in ROUTERS else "is not installed", flush=True)
    with tempfile.TemporaryDirectory() as folder, concurrent.futures.ProcessPoolExecutor(args.jobs) as pool:
        tlsfiles.configure(folder, "X25519:P-256")  # grpcio offers only the second
        tls = tlsfiles.TlsFiles(os.path.join(folder, "tls"), "p256")
        tls.make("router", "p256", HOST)
        Path(tls.bundle).write_text(tls.text(tls.cert) + tls.text(tls.key), encoding="ascii")
        runs = [Run(*key, tls, seed) for seed in range(1, args.rounds + 1)
                for key in random.sample(list(results), len(results))]
        futures = [pool.submit(measure, run) for run in runs]
        for run, future in zip(runs, futures):
            if error := future.exception():
                print(f"FAILED: {run.cell} {run.control} {run.router}: {error!r}", flush=True)
            else:
                results[run.cell, run.control, run.router].append(future.result())
    report(results)
    if args.json:
        Path(args.json).write_text(json.dumps({" ".join(key): values for key, values in results.items()}), "ascii")
    sys.exit(any(future.exception() for future in futures))


if __name__ == "__main__":
    main()
