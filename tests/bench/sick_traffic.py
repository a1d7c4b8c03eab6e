"""The sleeping endpoints and the open-loop clients of sick.py."""

import asyncio
import contextlib
import random
import re
import socket
import time
from dataclasses import dataclass

HOST = "app.test"
LONG_POLL_SECONDS = 5
COLD_FACTOR = 5
LARGE_BYTES = 300_000
READ_BYTES = 4096  # by default, asyncio allocates 256 KiB for each read
BROKEN = (OSError, EOFError)  # includes timeouts


class Endpoint:
    """Responds with 200 after `delay` seconds, to at most `capacity` requests at a time, or immediately with another
    status. A cell may change its attributes."""

    def __init__(self, delay=0.05, status=200, check_status=200, weight=1, capacity=100_000):
        self.delay, self.status, self.check_status, self.weight = delay, status, check_status, weight
        self.slots = asyncio.Semaphore(capacity)
        self.cold_requests = 0  # the next ones are slow
        self.arrivals = []
        self.writers = set()
        self.port = self.server = None

    async def start(self):
        self.server = await asyncio.start_server(self.serve, "127.0.0.1", self.port, backlog=1024)

    def stop(self):
        self.server.close()
        for writer in self.writers:
            writer.close()

    async def work(self, path):
        if path == b"/health":
            return self.check_status
        if path == b"/error":
            return 500
        self.arrivals.append(time.monotonic())
        if self.status != 200:
            return self.status
        async with self.slots:
            self.cold_requests -= 1
            delay = self.delay * (COLD_FACTOR if self.cold_requests >= 0 else 1)
            await asyncio.sleep(LONG_POLL_SECONDS if path == b"/poll" else delay)
        return 200

    async def serve(self, reader, writer):
        self.writers.add(writer)
        writer.transport.max_size = READ_BYTES
        with contextlib.closing(writer), contextlib.suppress(*BROKEN, asyncio.CancelledError):
            while True:
                path = (await reader.readuntil(b"\r\n\r\n")).split()[1]
                status, size = await self.work(path), LARGE_BYTES if path == b"/large" else 2
                writer.write(b"HTTP/1.1 %d Status\r\nContent-Length: %d\r\n\r\n" % (status, size) + bytes(size))
        self.writers.discard(writer)


@dataclass
class Result:
    start: float
    end: float
    is_ok: bool


def head(method, path):
    length = "Content-Length: 0\r\n" if method == "POST" else ""
    return f"{method} {path} HTTP/1.1\r\nHost: {HOST}\r\n{length}\r\n".encode()


class Clients:
    """Sends requests to the routers in turn, and reuses idle connections. It never repeats a request."""

    addresses = 1

    def __init__(self, seed):
        self.seed = seed
        self.ports = []
        self.idle = {}
        self.delays = []  # how late each request was sent
        self.resources = contextlib.ExitStack()

    async def exchange(self, port, method="GET", path="/", source=None):
        source = source or f"127.0.1.{random.randint(1, self.addresses)}"
        idle = self.idle.setdefault((port, source), [])
        while idle and idle[-1][0].at_eof():
            idle.pop()
        if idle:
            reader, writer = idle.pop()
        else:
            reader, writer = await asyncio.open_connection("127.0.0.1", port, local_addr=(source, 0))
            self.resources.callback(writer.close)
            writer.transport.max_size = READ_BYTES
        with contextlib.ExitStack() as unless_reused:
            unless_reused.callback(writer.close)
            writer.write(head(method, path))
            response = (await reader.readuntil(b"\r\n\r\n")).lower()
            await reader.readexactly(int(re.search(rb"content-length: (\d+)", response)[1]))
            is_ok = response.split()[1] == b"200"
            if is_ok and b"connection: close" not in response:
                unless_reused.pop_all()
                idle.append((reader, writer))
            return is_ok

    async def request(self, start, timeout=3, **options):
        self.delays.append(time.monotonic() - start)
        try:
            async with asyncio.timeout(timeout):
                is_ok = await self.exchange(self.ports[len(self.delays) % len(self.ports)], **options)
        except BROKEN:
            is_ok = False
        return Result(start, time.monotonic(), is_ok)

    async def send(self, rate=120, seconds=15, **options):
        """Requests arrive at random times. A latency counts from the planned time."""
        start, chance, tasks = time.monotonic(), random.Random(self.seed * 100_000 + rate), []
        for due in sorted(start + chance.uniform(0, seconds) for _ in range(round(rate * seconds))):
            await asyncio.sleep(due - time.monotonic())
            tasks.append(asyncio.create_task(self.request(due, **options)))
        return await asyncio.gather(*tasks)

    def leave_unread(self, port):
        """The segment size is Ethernet's: with that of loopback, the router's send buffer starts at megabytes."""
        sock = self.resources.enter_context(socket.socket())
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1460)
        sock.connect(("127.0.0.1", port))
        sock.sendall(head("GET", "/large"))
