"""Cells that need their own clients or configuration. Each scenario yields rows for report.section()."""

import contextlib
import http.client
import json
import os
import re
import struct
import subprocess
import sys
import time
from pathlib import Path
from types import SimpleNamespace

import load
import machine
import profiles
import real_site
import report
import table
from origin import FILES, Origin, listens, make_files
from rounds import run_rounds
from routers import POOL, Floor, Haproxy, Nginx, Plan, Skein, with_other_builds
from support.api import backend, documents, route
from support.cluster import Cluster
from support.non_owner import start_sharded
from support.ports import free_port
from support.wait import until
from tail import start_client
from tlsfiles import TlsFiles

ROUTERS = (Skein, Haproxy, Nginx)
KEEP_ALIVE = table.Cell("plain", False, 64, 1.0)
GRPC_ECHO = [sys.executable, "-B", str(Path(__file__).with_name("grpc_echo.py"))]


def paced_result(client):
    result = json.loads(client.communicate(timeout=60)[0])
    return {"units": result["answered"], "errors": result["errors"],
            "p50": result["p50"] * 1000, "p99": result["p99"] * 1000}


def h2load(folder, router, headers, path="1k", options=()):
    options = [*options, *(f"--header={name}: {value}" for name, value in headers.items())]
    result = load.h2load(folder, router.ports["edge"], 16, 10, 30000, path, options)
    return {**result, "units": result["requests"]}


def fixed_load(out, folder, wanted):
    with table.Field(folder, (*ROUTERS, Floor)) as field:
        peers = run_rounds([router for router in field.routers if not isinstance(router, (Skein, Floor))],
                           field.origin.pids(), table.measure_wrk(field, KEEP_ALIVE, True), 9)
        capacity = max(peers.median(name, "rate") for name in peers.names)
        for percent in (10, 50, 80):
            def measure(router, rate=capacity * percent / 100):
                result = paced_result(start_client(router.ports["plain"], 0.3, rate, warm_up_ms=50))
                return {**result, "rate": result["units"] / 0.3}

            rounds = run_rounds(field.routers, field.origin.pids(), measure, wanted * table.SHORT_ROUNDS)
            yield report.cell(out, f"fixed-load-{percent}", rounds, 1.05)


def default_settings(out, folder, wanted):
    """Skein adds its five forwarded headers, which the origin has to parse. The peers add none."""
    with table.Field(folder, (profiles.DefaultSkein, Haproxy, Nginx)) as field:
        for connections in (4, 8):
            measure = table.measure_wrk(field, table.Cell("plain", False, connections, 1.0), True)
            rounds = run_rounds(field.routers, field.origin.pids(), measure, wanted * table.SHORT_ROUNDS)
            yield report.cell(out, f"defaults-keepalive-{connections}", rounds, 1.0, "rate")


def idle_tunnels(out, folder, wanted):
    """Two busy connections beside 50 idle ones, which must not count as load."""
    with table.Field(folder, ROUTERS) as field, contextlib.ExitStack() as stack:
        for router in field.routers * 50:
            idle = http.client.HTTPConnection("127.0.0.1", router.ports["tcp"], timeout=10)
            stack.callback(idle.close)
            idle.request("GET", "/1k")
            idle.getresponse().read()
        measure = table.measure_wrk(field, table.Cell("plain", False, 2, 1.0), True)
        rounds = run_rounds(field.routers, field.origin.pids(), measure, wanted * table.SHORT_ROUNDS)
        yield report.cell(out, "idle-tunnels", rounds, 1.0, "rate")


def measure_storm(router):
    """The latency is that of established connections. CPU and rate refer to the handshakes."""
    client = start_client(router.ports["plain"], 1.1, warm_up_ms=100)
    time.sleep(0.1)  # the client opens its connections first
    with machine.pinned(machine.REST_CPUS):  # ab must not delay the client that measures
        text = subprocess.run(["chrt", "--idle", "0", "ab", "-q", "-r", "-c", "64", "-t", "1",
                               "-H", f"Host: {load.host(0)}", f"https://127.0.0.1:{router.ports['edge']}/1k"],
                              capture_output=True, text=True, timeout=60, check=True).stdout
    handshakes = int(re.search(r"Complete requests:\s+(\d+)", text).group(1))
    return {**paced_result(client), "units": handshakes, "rate": handshakes}


def storm(out, folder, wanted):
    with table.Field(folder, ROUTERS, hosts=1, tls=TlsFiles(f"{folder}-tls")) as field:
        rounds = run_rounds(field.routers, field.origin.pids(), measure_storm, wanted)
        yield report.cell(out, "storm", rounds, 0.5, "p99", "handshake")


def grpc_rounds(folder, server, measure, wanted, more=()):
    """Starts the command `server` with a port as its last argument, and the routers in front of it."""
    tls, port = TlsFiles(f"{folder}/tls"), free_port()
    address = f"127.0.0.1:{port}"
    with contextlib.ExitStack() as stack:
        with machine.pinned(machine.REST_CPUS):
            origin = stack.enter_context(subprocess.Popen([*server, str(port)]))
        stack.callback(origin.kill)
        listens(address)
        plan = Plan(folder, [(load.host(0), [address])], tls=tls, tls_endpoint=address)
        kinds = with_other_builds((profiles.GrpcSkein, profiles.GrpcHaproxy, profiles.GrpcNginx, *more))
        routers = [kind(plan) for kind in kinds]
        for router in routers:
            stack.callback(router.stop)
            router.start()
        return run_rounds(routers, [origin.pid], measure, wanted)


def grpc_unary(out, folder, wanted):
    """h2load and nghttpd exchange gRPC messages and trailers fast enough to keep a router busy."""
    os.makedirs(folder)
    for name, size in (("request", 100), ("call.grpc", 1024)):
        Path(folder, name).write_bytes(struct.pack(">BI", 0, size) + b"m" * size)
    Path(folder, "types").write_text("application/grpc grpc\n", encoding="ascii")
    server = ["nghttpd", "--no-tls", "--address=127.0.0.1", f"--htdocs={folder}", "--no-content-length",
              f"--mime-types-file={folder}/types", "--trailer=grpc-status: 0"]

    def measure(router):
        return h2load(folder, router, {"content-type": "application/grpc", "te": "trailers"}, "call.grpc",
                      [f"--data={folder}/request"])

    yield report.cell(out, "grpc-unary", grpc_rounds(folder, server, measure, wanted), 0.8)


def grpc_streaming(out, folder, wanted):
    def measure(router):
        with machine.pinned(machine.REST_CPUS):
            return json.loads(subprocess.check_output(
                [*GRPC_ECHO, "call", str(router.ports["edge"]), router.plan.tls.ca, load.host(0)], timeout=120))

    rounds = grpc_rounds(folder, [*GRPC_ECHO, "serve"], measure, wanted, [Floor])
    yield report.cell(out, "grpc-streaming", rounds, 1.0, "rate")


def production(out, folder, wanted):
    kinds = (profiles.ProductionSkein, profiles.ProductionHaproxy, profiles.ProductionNginx)
    with table.Field(folder, kinds, tls=TlsFiles(f"{folder}-tls")) as field:
        headers = {router: profiles.browser_headers(router) for router in field.routers}
        rounds = run_rounds(list(headers), field.origin.pids(),
                            lambda router: h2load(folder, router, headers[router]), wanted)
        yield report.cell(out, "production", rounds, 0.7)


def forwarded(out, folder, wanted):
    """Compares a request through a non-owner with one sent to the owner. Both nodes share the router's CPU."""
    with contextlib.ExitStack() as stack:
        origin = Origin(folder, "origin", make_files(folder))
        stack.callback(origin.stop)
        cluster = Cluster(f"{folder}/nodes", 2, workers=1)
        stack.callback(cluster.stop)
        with machine.pinned(machine.ROUTER_CPUS):
            owner, other = start_sharded(cluster)
        owner.api.apply(documents(*(item for i in range(table.HOSTS) for item in (
            backend(f"b{i}", origin.address, pool=POOL), route(f"r{i}", load.host(i), f"b{i}")))))
        until(lambda: other.get(load.host(0), "/1k").status == 200, "the non-owner forwards")
        ways = [SimpleNamespace(name=name, ports={"plain": nodes[0].http_port},
                                pids=lambda nodes=nodes: [node.process.pid for node in nodes])
                for name, nodes in (("skein", (other, owner)), ("direct", (owner,)))]
        relay = Floor(Plan(folder, [(load.host(0), [f"127.0.0.1:{owner.http_port}"])]))
        stack.callback(relay.stop)
        relay.start()
        ways.append(SimpleNamespace(name="floor", ports=relay.ports, pids=lambda: [*relay.pids(), owner.process.pid]))
        measure = table.measure_wrk(SimpleNamespace(folder=folder), KEEP_ALIVE, True)
        yield report.cell(out, "forwarded", run_rounds(ways, origin.pids(), measure, wanted * table.SHORT_ROUNDS), 1.5)


def burst(out, folder, _):
    """Resident memory a minute after 2,000 busy TLS connections."""
    with table.Field(folder, ROUTERS, tls=TlsFiles(f"{folder}-tls")) as field:
        def resident():
            return [machine.rss_bytes(router.pids()) / 1e6 for router in field.routers]

        def send(connections, seconds):
            for router in field.routers:
                load.Wrk(folder).run(router.ports["edge"], connections, seconds, table.base_of("edge"))

        send(1, 1)  # pages the code in
        idle = resident()
        send(2000, 4)
        time.sleep(60)
        rows = [[router.name, round(before, 1), round(after, 1), round(after / before, 2)]
                for router, before, after in zip(field.routers, idle, resident())]
    out.data("burst", rows)
    out.section("Resident MB a minute after a burst; target 1.3", ["router", "idle", "after", "ratio"], rows)
    return []


def sizing(out, folder, wanted):
    """Each round runs all kinds of traffic, so that a change in the machine's speed affects them alike."""
    cells = {
        "": [*(table.Cell(mode, close, 64, 1.0) for mode in ("plain", "tcp") for close in (False, True)),
             table.Bulk("plain", "10m", 4), table.Bulk("tcp", "10m", 4)],
        "rsa": [*(table.Cell(mode, False, 64, 1.0) for mode in ("edge", "reencrypt", "passthrough")),
                table.Cell("edge", False, 16, 1.0, streams=10), table.Cell("passthrough", True, 64, 1.0),
                table.Cell("edge", True, 64, 1.0), table.Cell("edge", True, 64, 1.0, full=True),
                table.Bulk("edge", "10m", 4), table.Bulk("passthrough", "10m", 4)],
        "p256": [table.Cell("edge", True, 64, 1.0, full=True, key="p256")]}
    with contextlib.ExitStack() as stack:
        kinds, origins = [], []
        for key, chosen in cells.items():
            tls = TlsFiles(f"{folder}-tls-{key}", key) if key else None
            field = stack.enter_context(table.Field(f"{folder}-{key}", (Skein,), tls=tls))
            skein = field.routers[0]
            origins += field.origin.pids()
            kinds += [SimpleNamespace(name=cell.name, pids=skein.pids, router=skein, size=getattr(cell, "path", "1k"),
                                      measure=table.measure_cell(field, cell, False)) for cell in chosen]
        rounds = run_rounds(kinds, origins, lambda kind: kind.measure(kind.router), wanted)
    out.section("Sizing", ["traffic", "requests per CPU second", "Gbit per CPU second", "errors"],
                [[kind.name, f"{1e9 / rounds.median(kind.name, 'cost'):,.0f}",
                  f"{8 * FILES[kind.size] / rounds.median(kind.name, 'cost'):.2f}", rounds.total(kind.name, "errors")]
                 for kind in kinds])
    return []


SCENARIOS = {"defaults": default_settings, "fixed-load": fixed_load, "idle-tunnels": idle_tunnels, "storm": storm,
             "grpc-unary": grpc_unary, "grpc-streaming": grpc_streaming, "production": production,
             "real-site": real_site.run, "forwarded": forwarded, "burst": burst, "sizing": sizing}


def run(out, folder, wanted, words):
    rows = [row for name, scenario in SCENARIOS.items() if not words or any(word in name for word in words)
            for row in scenario(out, f"{folder}/{name}", wanted)]
    if rows:
        report.section(out, "Scenarios", rows)
