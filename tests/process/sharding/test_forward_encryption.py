"""Settings.encryptForwarding, observed by a relay between a non-owner and the owner."""

import contextlib
import os
import socket
import socketserver
import ssl
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import pytest

from support import client, grpc_peers
from support.api import backend, route, tcp_route
from support.h2_site import HttpSite
from support.origin import Origin
from support.ports import free_port
from support.size import sized
from support.wait import SLOW, until

SECRET = b"confidential-payload"
BULK = SECRET * 1000 + os.urandom(sized(1, 8) << 20)
TIMEOUT = 20 * SLOW
HANDSHAKE_FAULTS = 'skein_hop_faults_total{reason="handshake"}'


class Server(socketserver.ThreadingTCPServer):
    daemon_threads = allow_reuse_port = allow_reuse_address = True
    request_queue_size = 128

    def __init__(self, serve, port=None):
        super().__init__(("127.0.0.1", port or free_port()), lambda sock, *_: serve(sock))
        self.address = f"127.0.0.1:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


class Relay(Server):
    """The owner listens on the wildcard address, so this more specific socket receives its connections."""

    def __init__(self, port):
        self.streams, self.corrupt = [], False
        super().__init__(self.relay, port)

    def relay(self, front):
        with socket.create_connection(("127.0.0.2", self.server_address[1])) as owner, ThreadPoolExecutor(1) as pool:
            pool.submit(self.copy, owner, front)
            self.copy(front, owner)

    def copy(self, source, sink):
        seen = bytearray()
        self.streams.append(seen)
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                seen += data
                sink.sendall(data[:-1] + bytes([data[-1] ^ self.corrupt]))
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_WR)

    def take(self):
        seen = b"".join(map(bytes, self.streams))
        for stream in self.streams:
            stream.clear()
        return seen


def encrypt(site, enabled):
    site.apply({"kind": "Settings", "spec": {"encryptForwarding": enabled, "timeouts": {"clientFin": "1m",
                                                                                        "serverFin": "1m"}}})


@pytest.fixture(scope="module")
def relayed(module_site):
    site, port = module_site(HttpSite, start=False, workers=2), free_port()
    arguments = [*site.owner.arguments(), "--listen.cluster", f"0.0.0.0:{port}"]
    with mock.patch.object(site.owner, "arguments", return_value=arguments):
        site.start()
    site.relay = site.enter_context(Relay(port))
    site.web = site.closing(Origin(SECRET.decode()))
    return site


@pytest.fixture
def site(relayed):
    """Every test must send something through the relay, and none of it in plaintext."""
    encrypt(relayed, True)
    yield relayed
    seen = relayed.relay.take()
    assert len(seen) > 0 and seen.count(SECRET) == seen.count(b"HTTP/1.1") == 0


def serve_tcp(site, address, policy=None, **spec):
    port = free_port()
    site.apply(backend(f"t{port}", address, **spec), tcp_route(f"t{port}", port, f"t{port}", **(policy or {})))
    return lambda: socket.create_connection((site.front.tcp_host, port), TIMEOUT)


def read_all(sock):
    return b"".join(iter(lambda: sock.recv(1 << 16), b""))


def echo_at_end(sock):
    sock.sendall(read_all(sock))


def round_trip(sock, data):
    with sock:
        sock.sendall(data)
        sock.shutdown(socket.SHUT_WR)
        return read_all(sock) == data


@pytest.mark.alone  # after a handshake of more than 1 s, the node serves the host itself
def test_switching_and_key_rotation_lose_no_request(site):
    host = site.serve(site.web.address, protocol="Http1")
    with Server(echo_at_end) as echo:
        connect = serve_tcp(site, echo.address)
        before = site.owner.api.metric("skein_hop_connections_total")
        lasting = connect()
        until(lambda: site.owner.api.metric("skein_hop_connections_total") > before, "the owner has accepted it")
        with client.Load([site.front.http_port], host, pause=sized(0.05, 0.002)) as load, ThreadPoolExecutor(1) as pool:
            for step, enabled in enumerate((False, True, False, True)):
                encrypt(site, enabled)
                assert site.front.get(host, f"/http-step-{step}").status == 200
                assert round_trip(connect(), b"tcp-step-%d" % step)
                seen = site.relay.take()
                assert (b"http-step-%d" % step in seen) == (b"tcp-step-%d" % step in seen) == (not enabled)
            rotation = pool.submit(site.owner.ctl, "key", "rotate", "--keep", "3s")
            while not rotation.done():
                assert round_trip(connect(), SECRET) and site.front.api.is_ready()
                time.sleep(sized(0.05, 0))
            assert rotation.result().returncode == 0
        assert load.sent > 0 and load.lost == []
        site.relay.take()
        assert round_trip(lasting, SECRET) and round_trip(connect(), SECRET)
    assert site.front.api.metric("skein_forward_on_demand_total") == 0


def test_http_bulk_through_a_listener(site, make_nginx):
    port = free_port()
    site.apply({"kind": "Listener", "metadata": {"name": "extra"}, "spec": {"port": port, "protocol": "Http"}},
               backend("files", make_nginx("files", {"bulk": BULK}).address), backend("web", site.web.address),
               *(route(name, f"{name}.test", name, listeners=["extra"]) for name in ("files", "web")))
    where = {"host": site.front.tcp_host, "timeout": TIMEOUT}
    assert client.request(port, "GET", "/bulk", headers={"Host": "files.test"}, **where).body == BULK
    assert client.request(port, "POST", "/", BULK, {"Host": "web.test"}, **where).status == 200
    _, _, headers, body = site.web.requests[-1]
    assert body == BULK and headers["X-Forwarded-Proto"] == "http"


def test_grpc_over_h2c(site):
    with contextlib.closing(grpc_peers.Server()) as server, \
            grpc_peers.open_channel(site, site.serve(server.address), "front") as channel:
        assert channel.unary_unary("/t/Echo")(SECRET, timeout=TIMEOUT) == SECRET
        grpc_peers.check_all_kinds_of_call((channel, server))


def test_websocket_tunnel_with_half_close(site):
    upgrade = b"Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n"

    def serve(sock):
        sock.recv(4096)
        sock.sendall(b"HTTP/1.1 101 Switching Protocols\r\n" + upgrade)
        echo_at_end(sock)

    with Server(serve) as server:
        host = site.serve(server.address, protocol="Http1")
        sock = socket.create_connection(("127.0.0.1", site.front.http_port), TIMEOUT)
        sock.sendall(f"GET / HTTP/1.1\r\nHost: {host}\r\n".encode() + upgrade)
        assert sock.recv(4096).startswith(b"HTTP/1.1 101")
        assert round_trip(sock, BULK)


def test_tcp_half_close_in_both_directions(site):
    received = []

    def speak_first(sock):
        sock.sendall(BULK)
        sock.shutdown(socket.SHUT_WR)
        received.append(read_all(sock))

    with Server(echo_at_end) as echo, Server(speak_first) as speaker:
        connect = serve_tcp(site, echo.address)
        assert round_trip(connect(), BULK) and round_trip(connect(), b"")
        with serve_tcp(site, speaker.address, healthCheck={"type": "None"})() as sock:
            sock.sendall(read_all(sock))
        until(lambda: BULK in received, "the endpoint has received everything")


def test_tcp_to_a_tls_endpoint(site, tmp_path):
    (tmp_path / "leaf.pem").write_text(site.leaf.chain + site.leaf.key_pem)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "leaf.pem")

    def serve(sock):
        with context.wrap_socket(sock, server_side=True) as tls:
            tls.sendall(tls.makefile("rb").read(len(BULK)))
            tls.unwrap()

    with Server(serve) as server, serve_tcp(site, server.address, tls=site.tls)() as sock:
        sock.sendall(BULK)
        assert read_all(sock) == BULK


def test_tls_clients_are_relayed_unchanged(site):
    host = site.serve(site.web.address, protocol="Http1")
    with socket.create_connection(("127.0.0.1", site.front.https_port), TIMEOUT) as sock, \
            ssl._create_unverified_context().wrap_socket(sock, server_hostname=host) as tls:
        tls.sendall(f"GET / HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
        assert tls.recv(4096).startswith(b"HTTP/1.1 200")
    assert any(host.encode() in stream for stream in site.relay.streams)


def test_a_refusal_by_the_owner_is_final(site):
    with Server(lambda sock: sock.sendall(SECRET)) as server:
        connect = serve_tcp(site, server.address, {"rateLimit": {"requests": 1, "window": "1d"}})
        for expected in (SECRET, b"", b""):
            with connect() as sock:
                assert read_all(sock) == expected


def test_a_failed_handshake_never_falls_back_to_plaintext(site):
    """Runs last, because the non-owner distrusts the owner afterwards."""
    host = site.serve(site.web.address, protocol="Http1")
    with Server(echo_at_end) as echo, mock.patch.object(site.relay, "corrupt", True):
        assert site.front.get(host).status == 200
        assert round_trip(serve_tcp(site, echo.address)(), SECRET)
    assert site.front.api.metric("skein_forward_on_demand_total") >= 2
    until(lambda: site.owner.api.metrics()[HANDSHAKE_FAULTS] > 0, "the owner counts the failure")
