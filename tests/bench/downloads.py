#!/usr/bin/python3
"""Downloads of 10 MB with several clients, to separate the router's part in rate and latency from the client's.

wrk reads one connection until it is empty, and copies every byte. The `even` client reads its connections in turns,
and in plaintext the kernel discards the bytes for it.
"""

import argparse
import contextlib
import functools
import os
import select
import socket
import ssl
import sys
import tempfile
import time
from typing import Any, Callable

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))

import figures  # noqa: E402
import load  # noqa: E402
import machine  # noqa: E402
import routers  # noqa: E402
import table  # noqa: E402
from origin import FILES  # noqa: E402
from rounds import run_rounds  # noqa: E402
from tlsfiles import TlsFiles, configure  # noqa: E402

SECONDS = 0.5
SIZE = FILES["10m"]
BUFFER = bytearray(1 << 20)
COLUMNS = {"rate": ("per second", 1), "mean": ("mean ms", 1e3), "p50": ("p50 ms", 1e3), "p99": ("p99 ms", 1e3),
           "cost": ("CPU ms", 1e6), "others": ("client and origin CPU ms", 1e6), "share": ("largest share %", 0.01)}
Result = dict[str, float]


class Connection:
    def __init__(self, sock: socket.socket) -> None:
        self.sock, self.received = sock, 0
        self.times_us: list[float] = []
        sock.setblocking(False)

    def request(self) -> None:
        self.start, self.left, self.has_head = time.monotonic(), SIZE, False
        self.sock.sendall(f"GET /10m HTTP/1.1\r\nHost: {load.host(0)}\r\n\r\n".encode())

    def read(self) -> None:
        discards = self.has_head and not isinstance(self.sock, ssl.SSLSocket)
        count = self.sock.recv_into(BUFFER, len(BUFFER) if discards else 16384, socket.MSG_TRUNC if discards else 0)
        assert count, "the router has closed the connection"
        if not self.has_head:
            assert BUFFER.startswith(b"HTTP/1.1 200"), BUFFER[:100]
            count -= BUFFER.index(b"\r\n\r\n", 0, count) + 4
            self.has_head = True
        self.received += count
        self.left -= count
        if self.left == 0:
            self.times_us.append((time.monotonic() - self.start) * 1e6)
            self.request()

    def take_turn(self) -> None:
        end = self.received + len(BUFFER) // 4
        with contextlib.suppress(BlockingIOError, ssl.SSLWantReadError):
            while self.received < end:
                self.read()


def even(_: table.Field, mode: str, count: int, router: Any) -> Result:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with contextlib.ExitStack() as stack, machine.pinned(machine.REST_CPUS):
        connections = {}
        while len(connections) < count:
            sock = stack.enter_context(socket.create_connection(("127.0.0.1", router.ports[mode])))
            if mode == "edge":
                sock = stack.enter_context(context.wrap_socket(sock))
            connections[sock] = Connection(sock)
        start = time.monotonic()
        for connection in connections.values():
            connection.request()
        while (seconds := time.monotonic() - start) < SECONDS:
            for sock in select.select(list(connections), [], [], SECONDS)[0]:
                connections[sock].take_turn()
    times = sorted(value for connection in connections.values() for value in connection.times_us)
    received = [connection.received for connection in connections.values()]
    units = sum(received) / SIZE
    return {"units": units, "rate": units / seconds, "p50": figures.median(times), "p99": times[len(times) * 99 // 100],
            "share": max(received) / sum(received)}


def wrk(field: table.Field, mode: str, count: int, router: Any) -> Result:
    return dict(table.measure_bulk(field, table.Bulk(mode, "10m", count))(router))


def measure(client: Callable[..., Result], field: table.Field, mode: str, count: int, router: Any) -> Result:
    """Each connection always has one request open, so the mean latency follows from the rate."""
    before = load.children_ns() + machine.cpu_ns(field.origin.pids())
    result = client(field, mode, count, router)
    others = load.children_ns() + machine.cpu_ns(field.origin.pids()) - before
    return {**result, "mean": count * 1e6 / result["rate"], "others": others / result["units"]}


def compare(field: table.Field, mode: str, client: Callable[..., Result], count: int, wanted: int) -> None:
    rounds = run_rounds(field.routers, field.origin.pids(), functools.partial(measure, client, field, mode, count),
                        wanted)
    keys = [key for key in COLUMNS if key in rounds.runs["skein"][0]]
    rows = [[name, *(f"{rounds.median(name, key) / COLUMNS[key][1]:.1f}" for key in keys)] for name in rounds.names]
    rows.append(["skein / best peer", *(f"{figures.median(rounds.ratios(key)):.2f}" for key in keys)])
    print(f"\n{mode}, {client.__name__}, connections: {count}{' (noisy)' if rounds.noisy else ''}")
    print(figures.table(["router", *(COLUMNS[key][0] for key in keys)], rows), flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--modes", nargs="+", choices=("plain", "tcp", "edge"), default=("plain", "edge"))
    parser.add_argument("--rounds", type=int, default=9)
    args = parser.parse_args()
    print(machine.describe(), routers.versions(), sep="\n")
    for mode in args.modes:
        with tempfile.TemporaryDirectory() as folder:
            configure(folder)
            tls = TlsFiles(f"{folder}/tls") if mode == "edge" else None
            kinds = (routers.Skein, routers.Haproxy, routers.Nginx, *(() if tls else (routers.HaproxySplice,)))
            with table.Field(f"{folder}/field", kinds, bulk=True, hosts=1, tls=tls) as field:
                for client, count in ((wrk, 4), (wrk, 1), (even, 4)):
                    compare(field, mode, client, count, args.rounds)


if __name__ == "__main__":
    main()
