"""Servers, clients and DNS load for the tests of UdpRoutes."""

import contextlib
import functools
import itertools
import os
import select
import socket
import struct
import subprocess
import threading
import time
from collections.abc import Iterator
from typing import Any

from support.api import backend
from support.ports import free_port
from support.size import sized
from support.wait import SLOW, until

udp_backend = functools.partial(backend, protocol="Udp")
DNS_NAME, DNS_ANSWER = "a.test", "192.0.2.7"
_QUESTION = b"\x01a\x04test\x00\x00\x01\x00\x01"


def _family(host: str) -> socket.AddressFamily:
    return socket.AF_INET6 if ":" in host else socket.AF_INET


class Server(threading.Thread):
    """Responds with its name and the request, unless it is mute or the request begins with "mute"."""

    def __init__(self, name: bytes = b"", host: str = "127.0.0.1") -> None:
        super().__init__(daemon=True)
        self.prefix, self.mute = name, False
        self.received: list[tuple[bytes, Any]] = []
        self.sock = socket.socket(_family(host), socket.SOCK_DGRAM)
        self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 21)
        port = free_port()
        self.sock.bind((host, port))
        self.address = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
        self._stop_fd = os.eventfd(0)
        self.start()

    def run(self) -> None:
        poll = select.poll()
        poll.register(self.sock, select.POLLIN)
        poll.register(self._stop_fd, select.POLLIN)
        while all(fd != self._stop_fd for fd, _ in poll.poll()):
            data, source = self.sock.recvfrom(65536)
            responds = not self.mute and not data.startswith(b"mute")
            self.received.append((data, source))
            if responds:
                self.sock.sendto(self.prefix + data, source)

    def source_of(self, data: bytes) -> Any:
        """Waits for a request, and returns the address of its flow."""
        return until(lambda: dict(list(self.received)).get(data), f"the server receives {data!r}")

    def close(self) -> None:
        if self.is_alive():
            os.eventfd_write(self._stop_fd, 1)
            self.join()
            os.close(self._stop_fd)
            self.sock.close()


class Client(socket.socket):
    """A connected socket, so it receives only what comes from the address that it sends to."""

    def __init__(self, host: str, port: int, source: str | None = None) -> None:
        super().__init__(_family(host), socket.SOCK_DGRAM)
        self.settimeout(10 * SLOW)
        if source is not None:
            self.bind((source, 0))
        self.connect(socket.getaddrinfo(host, port, type=socket.SOCK_DGRAM)[0][4])

    def ask(self, data: bytes = b"") -> bytes:
        self.send(data)
        return self.recv(65536)

    def ask_until(self, data: bytes, expected: bytes) -> None:
        """Repeats the request, as a client does that may lose datagrams."""
        def answered() -> bool:
            self.send(data)
            return expected in self.take(0.1)

        until(answered, f"the response is {expected!r}", 30)

    def take(self, timeout: float = 0) -> list[bytes]:
        """Returns the datagrams that have arrived."""
        poll = select.poll()
        poll.register(self, select.POLLIN)
        found: list[bytes] = []
        while poll.poll(0 if found else timeout * 1000):
            found.append(self.recv(65536))
        return found


def dropped(node: Any, reason: str) -> float:
    return float(node.api.metrics()[f'skein_udp_datagrams_dropped_total{{reason="{reason}"}}'])


def dig(host: str, port: int, *options: str) -> str:
    command = ["kdig", f"@{host}", "-p", str(port), "+short", "+retry=0", f"+timeout={int(5 * SLOW)}", *options]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout.strip()


@contextlib.contextmanager
def dnsmasq(*options: str) -> Iterator[str]:
    """A DNS server that knows DNS_NAME. Yields its address."""
    port = free_port()
    with subprocess.Popen(
            ["/usr/sbin/dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--local=/#/",
             "--bind-interfaces", "--listen-address=127.0.0.1", f"--port={port}",
             f"--host-record={DNS_NAME},{DNS_ANSWER}", *options], stderr=subprocess.DEVNULL) as process:
        try:
            until(lambda: dig("127.0.0.1", port, "+tcp", DNS_NAME) == DNS_ANSWER, "dnsmasq responds")
            yield f"127.0.0.1:{port}"
        finally:
            process.terminate()


class DnsLoad:
    """Clients that repeat no query. Half of them keep their socket, and half use a new one for each query."""

    def __init__(self, host: str, port: int, clients: int = 8) -> None:
        self.host, self.port = host, port
        self.answered = 0
        self.lost: list[str] = []
        self._over = threading.Event()
        self._threads = [threading.Thread(target=self._run, args=(i % 2 == 0,)) for i in range(clients)]

    def _query(self, client: Client, number: int) -> None:
        try:
            response = client.ask(struct.pack("!6H", number, 0x100, 1, 0, 0, 0) + _QUESTION)
        except OSError as error:
            self.lost.append(repr(error))
            return
        if response[:2] == struct.pack("!H", number) and response.endswith(socket.inet_aton(DNS_ANSWER)):
            self.answered += 1
        else:
            self.lost.append(repr(response))

    def _run(self, keeps_socket: bool) -> None:
        with Client(self.host, self.port) as kept:
            for number in itertools.takewhile(lambda _: not self._over.is_set(), itertools.cycle(range(65536))):
                with contextlib.nullcontext(kept) if keeps_socket else Client(self.host, self.port) as client:
                    self._query(client, number)
                time.sleep(sized(0.04, 0.004))

    def wait_for_more(self, count: int = sized(20, 100)) -> None:
        goal = self.answered + count
        until(lambda: self.answered >= goal or self.lost, "queries are answered", 30)

    def __enter__(self) -> "DnsLoad":
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._over.set()
        for thread in self._threads:
            thread.join()
