"""A site whose clients are at the far end of a slow link (link.py), and downloads over each TCP protocol.

    site = make_site(SlowSite, round_trip_ms=100, rate_bits=2_000_000)
    downloads = site.start_downloads(200_000)
    site.upgrade()
    assert downloads.failures() == {}

Far clients reach a node at `node.far_host`, on its HTTP, HTTPS, TcpRoute and UdpRoute ports. The test's own thread is
on the near side, where the nodes and the endpoints are. Needs root.
"""

import asyncio
import base64
import contextlib
import fcntl
import functools
import hashlib
import random
import re
import socket
import ssl
import struct
import subprocess
import sys
import termios
import threading
from concurrent.futures import ThreadPoolExecutor

import grpc
import websockets

from support.api import backend, route, tcp_route
from support.link import slow_link
from support.pki import Pki, TlsScript, server_context
from support.ports import free_port
from support.proxy_driver import Script
from support.site import Site
from support.upgrade import Generations, start_installed
from support.wait import SLOW, until

HOST, GRPC_HOST, PASSTHROUGH_HOST = "slow.test", "grpc.test", "through.test"
TIMEOUT = 90 * SLOW
CHATTER_S = 0.3
_WEBSOCKET_GUID = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11"

# grpcio connects from threads of its own, so only a new process is sure to be on the far side.
_GRPC_CLIENT = """
import grpc, sys
address, host, request = sys.argv[1:]
options = [("grpc.default_authority", host), ("grpc.enable_retries", 0), ("grpc.enable_http_proxy", 0)]
for message in grpc.insecure_channel(address, options).unary_stream("/t/Download")(request.encode()):
    sys.stdout.buffer.write(message)
"""


@functools.cache
def content(size):
    return random.Random(size).randbytes(size)


class Downloads:
    """Transfers that run side by side. Each is a function that returns the bytes that it received."""

    def __init__(self, size):
        self._expected, self._results, self._threads = content(size), {}, []

    def start(self, name, receive):
        def run():
            try:
                body = receive()
                self._results[name] = None if body == self._expected else f"{len(body)} bytes"
            except Exception as error:
                self._results[name] = repr(error)

        self._results[name] = "unfinished"
        self._threads.append(threading.Thread(target=run, daemon=True))
        self._threads[-1].start()

    def unfinished(self):
        return [name for name, result in self._results.items() if result == "unfinished"]

    def failures(self):
        """Waits for all transfers. Returns what went wrong, by name."""
        until(lambda: not self.unfinished(), "the downloads end", 90)
        return {name: result for name, result in self._results.items() if result is not None}


class SlowSite(Site):
    """HOST serves /SIZE/NAME, also as one WebSocket message. `requested` has the names that endpoints have seen.

    The endpoints of tunnels close as soon as the node has all their data, and their clients keep sending.
    """

    def __init__(self, folder, size=2, workers=1, **link):
        super().__init__(folder, size, workers)
        self.link = self.enter_context(slow_link(**link))
        self.requested, self.processes, self.tcp_port = set(), {}, free_port()
        self.responding = threading.Event()  # while it is clear, the endpoints wait
        self.responding.set()
        self.callback(self.responding.set)
        for number, node in enumerate(self.nodes, 1):
            node.far_host = node.tcp_host = f"198.18.1.{number}"
            subprocess.run(["ip", "address", "add", node.far_host, "dev", "lo"], check=True)
        with self.link.far():
            subprocess.run(["ip", "route", "add", "198.18.1.0/24", "dev", "link0"], check=True)

    def start(self, extra=()):
        for node in self.nodes:
            start_installed(node, join=[] if node is self.owner else [self.owner.gossip_address], extra=(
                "--listen.http", f"0.0.0.0:{node.http_port}", "--listen.https", f"0.0.0.0:{node.https_port}",
                "--cluster.ownerJoin", "300ms", "--node.labels", f"name={node.name}", *extra))
            self.processes[node] = self.closing(Generations(node.data))
        self.wait_ready()
        if len(self.nodes) > 1:
            self.apply({"kind": "Shard", "metadata": {"name": "all"},
                        "spec": {"nodeSelector": f"name={self.owner.name}"}})
            until(lambda: all(node.api.metric("skein_owner_members") == len(self.nodes) for node in self),
                  "the nodes agree on the members")
        self._add_routes()
        return self

    def upgrade(self):
        """Upgrades all nodes in place. Returns their old processes, which may still be running."""
        for processes in self.processes.values():
            processes.upgrade()
        return [processes[-2] for processes in self.processes.values()]

    def drain(self):
        """Sends SIGTERM to all nodes. Returns their processes."""
        for node in self.nodes:
            node.terminate()
        return [processes[-1] for processes in self.processes.values()]

    def limit_windows(self, buffer_bytes):
        """Gives far sockets a fixed receive buffer, so that they share the link evenly and do not overflow its queue."""
        with self.link.far():
            self.link.sysctl("ipv4/tcp_rmem", f"4096 {buffer_bytes} {buffer_bytes}")

    def connections_cut(self):
        """What each process that has ended has logged."""
        return [int(count) for node in self for count in re.findall(r"connections_cut=(\d+)", node.log())]

    # ---- endpoints ----

    def _add_routes(self):
        leaf = Pki(self.folder).leaf(PASSTHROUGH_HOST)
        web, raw = self.closing(Script(self._serve_http)), self.closing(Script(self._serve_raw))
        secure = self.closing(TlsScript(server_context(leaf), self._serve_raw))
        server = grpc.server(ThreadPoolExecutor(4), handlers=[grpc.method_handlers_generic_handler(
            "t", {"Download": grpc.unary_stream_rpc_method_handler(self._serve_grpc)})])
        grpc_address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
        server.start()
        self.callback(lambda: server.stop(None).wait())
        self.apply(backend("web", web.address), backend("raw", raw.address), backend("secure", secure.address),
                   backend("grpc", grpc_address, protocol="Http2"),
                   route("web", HOST, "web", tls={"termination": "Edge", "insecure": "Allow"}),
                   route("grpc", GRPC_HOST, "grpc"), tcp_route("raw", self.tcp_port, "raw"),
                   route("through", PASSTHROUGH_HOST, "secure", tls={"termination": "Passthrough"}))

    def _body(self, path):
        _, size, name = path.split("/")
        self.requested.add(name)
        self.responding.wait()
        return content(int(size))

    def _serve_grpc(self, request, _):
        body = self._body(request.decode())
        return (body[at:at + 50_000] for at in range(0, len(body), 50_000))

    def _serve_http(self, wire, _):
        wire.sock.settimeout(TIMEOUT)
        while True:
            line, fields, _ = wire.head()
            body = self._body(line.split()[1])
            if "upgrade" in fields:
                break
            wire.send(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(body) + body)
        accept = base64.b64encode(hashlib.sha1(fields["sec-websocket-key"].encode() + _WEBSOCKET_GUID).digest())
        _send_last(wire, b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
                   b"Sec-WebSocket-Accept: " + accept + b"\r\n\r\n" + struct.pack(">BBQ", 0x82, 127, len(body)) + body)

    def _serve_raw(self, wire, _):
        wire.sock.settimeout(TIMEOUT)
        _send_last(wire, self._body(wire.until(b"\n").decode().strip()))

    # ---- clients; they must start on the far side ----

    def start_downloads(self, size, chatter=True):
        """Starts one download per protocol and node, and returns when the endpoints have all requests."""
        downloads = Downloads(size)
        for node in self.nodes:
            for protocol, receive in self._clients(node, size, CHATTER_S if chatter else None).items():
                name = f"{protocol}-{node.name}"
                with self.link.far():
                    downloads.start(name, lambda receive=receive, name=name: receive(f"/{size}/{name}"))
        until(lambda: self.requested >= set(downloads.unfinished()), "all downloads have begun", 30)
        return downloads

    def curl(self, node, path, *options, scheme="https"):
        port = node.https_port if scheme == "https" else node.http_port
        return self._output("curl", "-sSk", "--noproxy", "*", "--resolve", f"{HOST}:{port}:{node.far_host}", *options,
                            f"{scheme}://{HOST}:{port}{path}")

    def _output(self, *command):
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
            self.callback(process.kill)
            output, errors = process.communicate()
        assert process.returncode == 0, errors[-300:]
        return output

    def _clients(self, node, size, chatter_s):
        plain = f"{node.far_host}:{node.http_port}"
        return {
            "http1": lambda path: self.curl(node, path, scheme="http"),
            "https1": lambda path: self.curl(node, path, "--http1.1"),
            "https2": lambda path: self.curl(node, path, "--http2"),
            "http2": lambda path: self._output("nghttp", "-H", f":authority: {HOST}", f"http://{plain}{path}"),
            "grpc": lambda path: self._output(sys.executable, "-c", _GRPC_CLIENT, plain, GRPC_HOST, path),
            "ws": lambda path: asyncio.run(_websocket(node.far_host, node.http_port, path, chatter_s, None)),
            "wss": lambda path: asyncio.run(_websocket(node.far_host, node.https_port, path, chatter_s, _any_tls())),
            "tcp": lambda path: _raw(node.far_host, self.tcp_port, path, size, chatter_s, None),
            "passthrough": lambda path: _raw(node.far_host, node.https_port, path, size, chatter_s, _any_tls()),
        }


def _any_tls():
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def _send_last(wire, data):
    wire.send(data)
    until(lambda: fcntl.ioctl(wire.sock, termios.TIOCOUTQ, bytes(4)) == bytes(4), "the node has the data", 90)


async def _websocket(host, port, path, chatter_s, tls):
    sock = socket.create_connection((host, port), TIMEOUT)
    options = {"ssl": tls, "server_hostname": HOST} if tls else {}
    peer = await websockets.connect(f"{'wss' if tls else 'ws'}://{HOST}{path}", sock=sock, max_size=None, **options,
                                    ping_interval=None, open_timeout=TIMEOUT)
    message = asyncio.ensure_future(peer.recv())
    try:
        while not (await asyncio.wait([message], timeout=chatter_s))[0]:
            with contextlib.suppress(websockets.ConnectionClosed):
                await peer.pong()
        return message.result()
    finally:
        peer.transport.abort()


def _raw(host, port, path, size, chatter_s, tls):
    sock = socket.create_connection((host, port), TIMEOUT)
    with tls.wrap_socket(sock, server_hostname=PASSTHROUGH_HOST) if tls else sock as sock:
        sock.sendall(path.encode() + b"\n")
        body = bytearray()
        while len(body) < size and (more := sock.recv(16384)):
            body += more
            if chatter_s and len(body) < size:
                with contextlib.suppress(OSError):
                    sock.sendall(b".")
        return body
