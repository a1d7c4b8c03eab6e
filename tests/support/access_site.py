"""An owner and a non-owner with a route for every protocol, and clients that choose their source address."""

import contextlib
import itertools
import socket
import ssl
from typing import Any

from support import h2, h3, quic, udp
from support.api import backend, route, tcp_route, udp_route
from support.h2_site import HttpSite
from support.pki import Pki, TlsScript, server_context
from support.ports import free_port
from support.proxy_driver import OK, Script, Wire
from support.wait import SLOW

HOST, PASSTHROUGH_HOST = "web.h2.test", "through.test"
PROTOCOLS = ("http1", "https", "http2", "http3", "passthrough", "tcp", "udp")
REFUSALS = (ConnectionError, EOFError, ssl.SSLError, h2.Reset, quic.Closed)
_numbers = itertools.count(1)


def new_address() -> str:
    """Returns a loopback address in a /24 that no other client of this process uses."""
    number = next(_numbers)
    return f"127.{200 + number // 250}.{number % 250}.1"


def _serve(wire: Wire, _: int) -> None:
    """/hold gets a response that never ends, and /tunnel an upgrade."""
    while True:
        line, fields, _ = wire.head()
        wire.body(fields)
        wire.send({"/hold": b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n",
                   "/tunnel": b"HTTP/1.1 101 Switching\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"}
                  .get(line.split(" ")[1], OK))


class AccessSite(HttpSite):
    def __init__(self, folder: Any, **options: Any) -> None:
        super().__init__(folder, **options)
        self.origin = self.closing(Script(_serve))
        self.tls_origin = self.closing(TlsScript(server_context(Pki(folder).leaf(PASSTHROUGH_HOST)), _serve))
        self.udp_origin = self.closing(udp.Server())
        self.port = free_port()

    def start(self) -> "AccessSite":
        super().start()
        self.apply(backend("web", self.origin.address), backend("tls", self.tls_origin.address),
                   udp.udp_backend("udp", self.udp_origin.address), self.settings(), *self.routes())
        return self

    @staticmethod
    def settings(**spec: Any) -> dict:
        return {"kind": "Settings", "metadata": {"name": "default"}, "spec": {"tls": {"http3": True}, **spec}}

    def routes(self, **spec: Any) -> list[dict]:
        return [route("web", HOST, "web", tls={"termination": "Edge", "insecure": "Allow"}, **spec),
                route("through", PASSTHROUGH_HOST, "tls", tls={"termination": "Passthrough"}, **spec),
                tcp_route("tcp", self.port, "web", **spec), udp_route("udp", self.port, "udp", **spec)]

    def visitor(self, node: Any, protocol: str, source: str) -> "Visitor":
        return self.closing(Visitor(self, node, protocol, source))

    def served(self, source: str, protocols: tuple = PROTOCOLS) -> set[bool]:
        """Whether new connections of the source are served, for all nodes and protocols together."""
        results = set()
        for node, protocol in itertools.product(self.nodes, protocols):
            with contextlib.closing(Visitor(self, node, protocol, source)) as visitor:
                results.add(visitor.is_served())
        return results


class Visitor:
    """One connection or flow, which opens with its first request."""

    def __init__(self, site: AccessSite, node: Any, protocol: str, source: str) -> None:
        self.site, self.node, self.protocol, self.source = site, node, protocol, source
        self.peer: Any = None
        self.stream = None

    def __repr__(self) -> str:
        return f"{self.protocol} from {self.source} to {self.node.name}"

    def _connect(self) -> Any:
        node, protocol = self.node, self.protocol
        if protocol == "udp":
            return udp.Client(node.tcp_host, self.site.port, self.source)
        if protocol == "http3":
            return h3.connect(node, HOST, source=self.source)
        port = {"http1": node.http_port, "http2": node.http_port, "tcp": self.site.port}.get(protocol, node.https_port)
        sock = socket.create_connection((node.tcp_host if protocol == "tcp" else "127.0.0.1", port), 10 * SLOW,
                                        (self.source, 0))
        if protocol in ("https", "passthrough"):
            name = HOST if protocol == "https" else PASSTHROUGH_HOST
            sock = ssl._create_unverified_context().wrap_socket(sock, server_hostname=name)
        return h2.Peer(sock) if protocol == "http2" else sock

    def status(self, path: str = "/", headers: dict | None = None) -> int:
        self.peer = self.peer or self._connect()
        fields = list((headers or {}).items())
        if self.protocol in ("http2", "http3"):
            self.stream = stream = self.peer.open(path, host=HOST, fields=fields)
            self.peer.until(lambda: stream.over or stream.pairs)
            return stream.status if stream.pairs else 0
        lines = "".join(f"{name}: {value}\r\n" for name, value in fields)
        self.peer.sendall(f"GET {path} HTTP/1.1\r\nHost: {HOST}\r\n{lines}\r\n".encode())
        data = b""
        while not data.endswith((b"ok", b"x\r\n")) and (data[9:12] == b"200" or b"\r\n\r\n" not in data):
            if not (more := self.peer.recv(4096)):
                return 0
            data += more
        return int(data[9:12])

    def _is_echoed(self) -> bool:
        """A refused datagram gets no response, but a node counts it."""
        def dropped() -> float:
            return sum(node.api.metric("skein_udp_datagrams_dropped_total") for node in self.site.nodes)

        self.peer = self.peer or self._connect()
        before = dropped()
        self.peer.send(b"ping")
        for _ in range(int(500 * SLOW)):
            if self.peer.take(0.02):
                return True
            if dropped() > before:
                return False
        raise TimeoutError(self)

    def is_served(self, path: str = "/", headers: dict | None = None) -> bool:
        try:
            return self._is_echoed() if self.protocol == "udp" else self.status(path, headers) in (101, 200)
        except REFUSALS:
            return False

    def wait_ended(self) -> None:
        """Returns when the node has ended the connection, or the latest stream."""
        with contextlib.suppress(*REFUSALS):
            if self.protocol == "udp":
                assert not self._is_echoed(), self
            elif self.stream is not None:
                self.peer.until(lambda: self.stream.over)
            else:
                assert self.peer.recv(1) == b"", self

    def close(self) -> None:
        if self.peer is not None:
            self.peer.close()
