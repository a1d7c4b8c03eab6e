"""The table: kinds of routes, kept and closed connections, 64 and 1,000 of them, 1 kB pages; and the
same with large objects."""

import os
import time
from dataclasses import dataclass

import load
import machine
import report
from origin import FILES, Origin, make_files
from rounds import run_rounds
from routers import (PASSTHROUGH_NAME, Baseline, Floor, H2o, Haproxy, HaproxySplice, Nginx, Plan, Skein,
                     with_other_builds)
from tlsfiles import SUITE, TlsFiles

HOSTS = 100
SHORT_SECONDS = 0.2
SHORT_ROUNDS = 4  # short runs get this many times the rounds


@dataclass(frozen=True)
class Cell:
    """mode: a key of Router.ports; goal: the ratio of CPU per request to the better peer."""

    mode: str
    close: bool
    connections: int
    goal: float
    full: bool = False  # every connection is a full handshake; else sessions are resumed
    key: str = "rsa"
    streams: int = 0  # HTTP/2, with so many at once on a connection
    judged: str = "cost"  # the figure that the goal applies to

    @property
    def is_short(self):
        """Runs can be short if the connections are cheap to open."""
        return self.mode in ("plain", "tcp") and self.connections < 1000

    @property
    def has_floor(self):
        """The relay cannot demultiplex HTTP/2. For a single stream, it gets HTTP/1.1 requests instead.
        It can stall when 1,000 clients connect at once."""
        return self.judged == "cost" and self.streams <= 1 and not self.full and self.connections < 1000

    @property
    def name(self):
        if self.streams:
            return f"{self.mode}-h2-{self.streams}x{self.connections}"
        if self.full:
            return f"{self.mode}-full-{self.key}-{self.connections}"
        return f"{self.mode}-{'close' if self.close else 'keepalive'}-{self.connections}"


CELLS = [
    Cell("plain", False, 1, 1.0, judged="rate"),
    *(Cell("plain", False, connections, 0.85) for connections in (2, 4, 8)),
    Cell("plain", False, 64, 0.75),
    Cell("plain", False, 1000, 0.75),
    Cell("plain", True, 64, 0.75),
    Cell("plain", True, 1000, 0.75),
    Cell("tcp", False, 64, 1.02),
    Cell("tcp", False, 1000, 1.02),
    Cell("tcp", True, 64, 0.95),
    Cell("tcp", True, 1000, 0.95),
]

TLS_CELLS = [
    Cell("edge", False, 64, 0.75),
    Cell("edge", False, 1000, 0.75),
    Cell("edge", True, 64, 0.85),
    Cell("edge", True, 1000, 0.85),
    Cell("edge", True, 64, 0.95, full=True),
    Cell("edge", True, 64, 0.95, full=True, key="p256"),
    Cell("edge", False, 16, 0.70, streams=1),
    Cell("edge", False, 16, 0.70, streams=10),
    Cell("passthrough", False, 64, 0.90),
    Cell("passthrough", False, 1000, 0.90),
    Cell("passthrough", True, 64, 0.90),
    Cell("passthrough", True, 1000, 0.90),
    Cell("reencrypt", False, 64, 0.65),
    Cell("reencrypt", False, 1000, 0.65),
    Cell("reencrypt", True, 64, 0.85),
    Cell("reencrypt", True, 1000, 0.85),
]


def prefix_of(mode):
    """Of the hosts that are served so."""
    return "r" if mode == "reencrypt" else "h"


def base_of(mode):
    """What the URLs of this mode begin with; the host in it is the server name, an address is none."""
    if mode in ("plain", "tcp"):
        return "http://127.0.0.1"
    return f"https://{PASSTHROUGH_NAME}" if mode == "passthrough" else "https://127.0.0.1"


@dataclass(frozen=True)
class Bulk:
    """An object of this size over that kind of route; goal: the ratio of CPU per response."""

    mode: str
    path: str
    connections: int
    goal: float = 0.90
    suite: str = SUITE
    judged: str = "cost"

    @property
    def is_short(self):
        return self.path == "8k"

    @property
    def has_floor(self):
        """The relay has no back-pressure, so a response must fit into the socket."""
        return self.is_short

    @property
    def name(self):
        tls = f"-{self.suite[4:11].lower().replace('_', '')}" if self.mode == "edge" else ""
        return f"bulk-{self.mode}-{self.path}{tls}"


TLS_BULK = [Bulk("edge", path, connections, 0.95, suite)
            for suite in (SUITE, "TLS_AES_256_GCM_SHA384")
            for path, connections in (("256k", 16), ("10m", 4))]
BULK = [Bulk(mode, path, connections)
        for mode in ("plain", "tcp") for path, connections in (("8k", 32), ("256k", 16), ("10m", 4))]


class Field:
    """An origin and started routers in front of it; a context."""

    def __init__(self, folder, kinds, bulk=False, hosts=HOSTS, tls=None):
        self.folder = folder
        os.makedirs(folder)
        self.root = make_files(folder)
        self.origin = Origin(folder, "origin", self.root, tls=tls)
        self.routers = []
        kinds = with_other_builds(kinds)
        if Baseline.program:  # with the same configuration as the first router, which is Skein
            kinds.append(type("Baseline", (Baseline, kinds[0]), {}))
        plan = Plan(folder, [(load.host(i), [self.origin.address]) for i in range(hosts)],
                    [] if tls else [self.origin.address], bulk, tls, self.origin.tls_address)
        try:
            for kind in kinds:
                self.routers.append(kind(plan))
                self.routers[-1].start()
        except BaseException:
            self.close()
            raise

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        for router in self.routers:
            router.stop()
        self.origin.stop()

    def serving(self, mode):
        """(routers with that mode, why others are left out)."""
        there = [router for router in self.routers if mode in router.ports]
        missing = [f"{router.name}: {router.reasons.get(mode, 'not available')}"
                   for router in self.routers if mode not in router.ports]
        return there, missing


def comparable(there):
    return len(there) >= 2 and any(router.name == "skein" for router in there)


def unavailable(out, cell, missing, rows):
    out.note(f"{cell.name}: not available: {'; '.join(missing)}")
    rows.append([cell.name, "-", f"{cell.goal:.2f}", "not available"])


def measure_full(cell, quick):
    def measure(router):
        answer = load.ab(router.ports[cell.mode], "1k", cell.connections, 600 if quick else 1500,
                         base_of(cell.mode), load.host(0))
        answer["units"] = answer["requests"]
        answer["errors"] = answer["failed"] + answer["non2xx"]
        answer.update(p50=answer["p50"] * 1000, p99=answer["p99"] * 1000)
        return answer

    return measure


def measure_h2(field, cell, quick):
    def measure(router):
        answer = load.h2load(field.folder, router.ports[cell.mode], cell.connections, cell.streams,
                             10000 if quick else 20000, http1=isinstance(router, Floor))
        answer["units"] = answer["requests"]
        return answer

    return measure


def steady_state(origin, router, warm_up, seconds):
    """CPU per request and rate after the warm-up, in which wrk's connections make their first, full handshake."""
    pids = router.pids()
    time.sleep(warm_up)
    first = origin.requests(), machine.cpu_ns(pids), time.monotonic()
    time.sleep(seconds)
    last = origin.requests(), machine.cpu_ns(pids), time.monotonic()
    requests, cpu_ns, seconds = (after - before for before, after in zip(first, last))
    return {"cost": cpu_ns / requests, "rate": requests / seconds}


def measure_wrk(field, cell, quick):
    wrk = load.Wrk(field.folder, "1k", cell.close, HOSTS, prefix_of(cell.mode))
    tls = base_of(cell.mode).startswith("https")
    if cell.connections >= 1000:
        seconds, warm_up = (4, 3) if tls else (1 if quick else 2, 0.4)
    else:
        seconds, warm_up = (0.8, 0.3) if tls else (SHORT_SECONDS, 0)

    def measure(router):
        def meanwhile():
            return steady_state(field.origin, router, warm_up, seconds - warm_up - 0.1) if warm_up else {}

        answer = wrk.run(router.ports[cell.mode], cell.connections, seconds, base_of(cell.mode), meanwhile)
        return {**answer, "units": answer["requests"]}

    return measure


def measure_cell(field, cell, quick):
    if isinstance(cell, Bulk):
        return measure_bulk(field, cell)
    if cell.full:
        return measure_full(cell, quick)
    return (measure_h2 if cell.streams else measure_wrk)(field, cell, quick)


def run_field(out, field, wanted, quick, cells, rows):
    for cell in cells:
        there, missing = field.serving(cell.mode)
        there = [router for router in there if cell.has_floor or not isinstance(router, Floor)]
        if not comparable(there):
            unavailable(out, cell, missing, rows)
            continue
        measure = measure_cell(field, cell, quick)
        rounds = run_rounds(there, field.origin.pids(), measure, wanted * (SHORT_ROUNDS if cell.is_short else 1))
        rows.append(report.cell(out, cell.name, rounds, cell.goal, cell.judged))
        for line in missing:
            out.note(f"{cell.name}: not compared with {line}")


def run_cells(out, folder, wanted, quick, cells):
    rows = []
    with Field(folder, (Skein, Haproxy, Nginx, Floor)) as field:
        run_field(out, field, wanted, quick, cells, rows)
    report.section(out, "Table", rows)
    return rows


def run_tls(out, folder, wanted, quick, cells):
    """The same with TLS 1.3, one suite and one curve for all."""
    rows = []
    for key, http2 in (("rsa", False), ("rsa", True), ("p256", False)):
        chosen = [cell for cell in cells if cell.key == key and bool(cell.streams) == http2]
        if chosen:
            tls = TlsFiles(f"{folder}-files-{key}-{http2}", key)
            kinds = (Skein, Haproxy, Nginx, Floor, *([H2o] if http2 else []))
            with Field(f"{folder}-{key}-{http2}", kinds, tls=tls) as field:
                run_field(out, field, wanted, quick, chosen, rows)
    report.section(out, f"TLS 1.3, {SUITE}, X25519, RSA 2048 (p256: P-256); close: resumed", rows)
    return rows


def measure_bulk(field, cell):
    """A run ends in the middle of large responses, so they are counted by their bytes."""
    wrk = load.Wrk(field.folder, cell.path, False, 1)

    def measure(router):
        answer = wrk.run(router.ports[cell.mode], cell.connections, SHORT_SECONDS if cell.is_short else 0.5,
                         base_of(cell.mode))
        units = answer["requests"] if cell.is_short else answer["bytes"] / FILES[cell.path]
        return {**answer, "units": units, "rate": units * 1e6 / answer["us"]}

    return measure


def run_bulk(out, folder, wanted, quick, cells):
    rows = []
    for suite in sorted({cell.suite if cell.mode == "edge" else "" for cell in cells}):
        chosen = [cell for cell in cells if suite == (cell.suite if cell.mode == "edge" else "")]
        tls = TlsFiles(f"{folder}-files-{suite}", suite=suite) if suite else None
        kinds = (Skein, Haproxy, Nginx, *(() if tls else (HaproxySplice, Floor)))
        with Field(f"{folder}-{suite}", kinds, bulk=True, hosts=1, tls=tls) as field:
            run_field(out, field, wanted, quick, chosen, rows)
    report.section(out, "Bulk", rows)
    return rows


def run_ab(out, folder, wanted, quick):
    """The oldest test of the field: a page over a TCP port, two endpoints on other addresses."""
    connections, requests = 1000, 10000 if quick else 50000
    os.makedirs(folder)
    root = make_files(folder)
    origin = Origin(folder, "origin", root, hosts=("127.0.0.2", "127.0.0.3"))
    plan = Plan(folder, [(load.host(0), origin.addresses)], origin.addresses)
    routers, rows = [], []
    try:
        for kind in (Skein, Haproxy, Nginx):
            routers.append(kind(plan).start())
        there = [router for router in routers if "tcp" in router.ports]
        for router in routers:
            if router not in there:
                out.note(f"ab: no {router.name}: {router.reasons.get('tcp', '?')}")
                rows.append([router.name, "not available"])

        def measure(router):
            answer = load.ab(router.ports["tcp"], "page", connections, requests)
            answer["units"] = answer["requests"]
            return answer

        rounds = run_rounds(there, origin.pids(), measure, wanted)
        for router in there:
            name = router.name
            rows.append([name, rounds.total(name, "failed") + rounds.total(name, "non2xx"),
                         f"{rounds.median(name, 'rate'):.0f}", f"{rounds.median(name, 'p50'):.0f}",
                         f"{rounds.median(name, 'p99'):.0f}", f"{rounds.median(name, 'max'):.0f}",
                         f"{rounds.median(name, 'cost') / 1000:.1f}", rounds.count(),
                         len(rounds.rejected)])
        out.data("ab", rounds.runs)
    finally:
        for router in routers:
            router.stop()
        origin.stop()
    out.section(f"ab -r -c {connections} -n {requests}, page of 6,459 bytes over a TCP port, two endpoints",
                ["router", "failed", "requests/s", "50 % ms", "99 % ms", "longest ms",
                 "CPU us/request", "rounds", "rejected"], rows)
    return rows
