"""Closes and timeouts follow what the peer has acknowledged, and a peer that reads nothing is still cut."""

import base64
import contextlib
import fcntl
import hashlib
import queue
import socket
import ssl
import struct
import termios
import threading

import pytest

from support import h2
from support.edge import Edge
from support.non_owner import ForwardedDriver
from support.proxy_driver import OK, Script, Wire, dial, quiet_for
from support.segments import Queues, sockets_of
from support.threads import wait_idle
from support.wait import SLOW, until

BODY = bytes(range(256)) * 120  # the kernel takes it in one write, and a narrow client does not
REQUEST = b"GET / HTTP/1.1\r\nHost: a.test\r\n"
UPGRADE = b"Connection: upgrade\r\nUpgrade: websocket\r\n\r\n"
KINDS = ("keep-alive", "close", "half-close", "http2", "tunnel", "tcp")


def response(body):
    return b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(body) + body


def narrow(port):
    """Its kernel acknowledges only a few kilobytes more than the test has read."""
    sock = socket.socket()
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2048)
    sock.connect(("127.0.0.1", port))
    return sock


def respond_and_close(wire, _):
    if "upgrade" in wire.head()[1]:
        wire.send(b"HTTP/1.1 101 Switching Protocols\r\n" + UPGRADE + BODY)
    else:
        wire.send(response(BODY).replace(b"\r\n", b"\r\nConnection: close\r\n", 1))


def begin(driver, origin, kind):
    """Sends a request, and returns the client when the endpoint has responded and closed."""
    if kind == "http2":
        client = h2.Peer(narrow(driver.port), greet=False)
        client.unsent = client.greeting
        client.open()
    else:
        client = Wire(narrow(driver.open_port("b") if kind == "tcp" else driver.port))
        client.send(REQUEST + {"close": b"Connection: close\r\n\r\n", "tunnel": UPGRADE}.get(kind, b"\r\n"))
    until(lambda: origin.accepted and not origin.open, "the endpoint has closed")
    if kind == "half-close":
        client.sock.shutdown(socket.SHUT_WR)
    if kind in ("tunnel", "tcp"):
        for _ in range(2):  # the first write draws the endpoint's reset, and the second one meets it
            client.send(b".")
            driver.connections()
    return client


@pytest.mark.parametrize("kind", KINDS)
def test_late_input_does_not_destroy_undelivered_output(world, kind):
    driver, origin = world(respond_and_close, keepalive_ms=50, client_ms=600000)
    client = begin(driver, origin, kind)
    quiet_for(0.3)
    assert driver.connections() == 1
    if kind == "http2":
        client.send(h2.window_update(0, 1))
        client.credit += 1
        assert client.answer(client.streams[1])[2] == BODY
    else:
        if kind != "half-close":
            client.send(b"\r\n")
        client.head()
        assert client.exactly(len(BODY)) == BODY
    client.close()
    until(lambda: driver.connections() == 0, "the connection ends")


@pytest.mark.parametrize("kind", KINDS)
def test_a_client_that_reads_nothing_is_cut(world, kind):
    driver, origin = world(respond_and_close, keepalive_ms=50, client_ms=500)
    with contextlib.closing(begin(driver, origin, kind)):
        until(lambda: driver.connections() == 0, "the connection ends")


def test_the_owner_lets_go_of_a_forwarded_client_that_reads_nothing():
    with contextlib.closing(Script(answer=response(bytes(30 << 20)))) as origin, \
            contextlib.closing(ForwardedDriver(client_ms=300)) as driver, narrow(driver.port) as sock:
        driver.serve(origin)
        sock.sendall(REQUEST + b"\r\n")
        until(lambda: origin.accepted and not origin.open, "the endpoint is released")


def test_an_http2_websocket_gets_the_data_that_preceded_a_reset(world):
    def serve(wire, _):
        key = wire.head()[1]["sec-websocket-key"] + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
        accept = base64.b64encode(hashlib.sha1(key.encode()).digest())
        wire.send(b"HTTP/1.1 101 OK\r\nSec-WebSocket-Accept: " + accept + b"\r\n" + UPGRADE + BODY[:5000])
        wire.exactly(1)
        wire.reset()

    driver, _ = world(serve)
    peer = h2.dial(driver.port, window=1000)
    stream = peer.open(method="CONNECT", fields=[(":protocol", "websocket")], end=False)
    stream.held = True
    peer.until(lambda: stream.body)
    peer.write(stream, b".", end=False)
    until(lambda: driver.metrics()["skein_responses_cut_total"] == 1, "the node sees the reset")
    peer.allow(stream, 10000)
    assert peer.until(lambda: stream.reset) == h2.INTERNAL_ERROR
    assert stream.body == BODY[:5000]


def test_a_session_ticket_that_the_timer_sends_is_no_stalled_output(tmp_path):
    """The node holds the ticket back if the request arrives together with the client's Finished."""
    with Edge(tmp_path) as edge:
        edge.handlers["/"] = lambda wire, _: (quiet_for(0.6), wire.send(OK))
        edge.serve("b.test", timeouts={"client": "200ms"})
        sock = edge.connect(address=("127.0.0.1", edge.https_port))
        sock = ssl._create_unverified_context().wrap_socket(
            sock, server_hostname="b.test", do_handshake_on_connect=False)
        with contextlib.closing(Wire(sock)) as wire:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
            sock.do_handshake()
            wire.send(REQUEST.replace(b"a.test", b"b.test") + b"\r\n")
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 0)
            assert wire.response()[0] == 200


@pytest.mark.parametrize("kind", ["http1", "http2", "tunnel"])
def test_a_stalled_client_is_logged_as_a_timeout(tmp_path, kind):
    with Edge(tmp_path) as edge:
        reply = b"HTTP/1.1 101 Switching Protocols\r\n" + UPGRADE if kind == "tunnel" else response(bytes(30 << 20))
        edge.handlers["/stalled"] = lambda wire, _: (wire.send(reply), wire.sock.recv(1))
        edge.serve("b.test", timeouts={"client": "300ms", "tunnel": "300ms"})
        if kind == "http2":
            edge.http2().open(host="b.test", path="/stalled")
        else:
            ending = UPGRADE if kind == "tunnel" else b"\r\n"
            edge.connect().sendall(b"GET /stalled HTTP/1.1\r\nHost: b.test\r\n" + ending)
        assert edge.logged("/stalled")["end"] == ("time.tunnel" if kind == "tunnel" else "time.response")


def test_a_client_has_time_to_read_a_grown_receive_buffer(world):
    """After 32 MiB, a silence may last 4.6 timeouts."""
    timeout_s = 0.5 * max(SLOW, 2)
    driver, _ = world(answer=response(bytes(120 << 20)), client_ms=int(timeout_s * 1000))
    wire = dial(driver.port)
    wire.send(REQUEST + b"\r\n")
    count = 0
    while count < 34 << 20:
        data = wire.sock.recv(1 << 20)
        assert data, "the node has closed the connection"
        count += len(data)
    quiet_for(2.5 * timeout_s)
    assert driver.connections() == 1
    until(lambda: driver.connections() == 0, "a client that never reads again is cut")


def test_pings_do_not_keep_a_stalled_stream_open(world):
    driver, _ = world(answer=response(BODY), client_ms=300)
    peer = h2.dial(driver.port, window=1000)
    stream = peer.open()
    stream.held = True
    assert until(lambda: peer.ping() or stream.reset, "the stream is reset") == h2.CANCEL


@pytest.mark.parametrize("limit", ["stream", "connection"])
def test_an_http2_client_has_time_to_read_its_window(world, limit):
    """A window of 2.7 MB is worth six timeouts."""
    window, timeout_s = 2_700_000, 0.4 * max(SLOW, 2)
    driver, _ = world(answer=response(bytes(3 * window)), client_ms=int(timeout_s * 1000))
    peer = h2.dial(driver.port, window=window if limit == "stream" else 1 << 30)
    peer.send(h2.window_update(0, (1 << 30 if limit == "stream" else window) - peer.credit))
    peer.credit = 1 << 30  # so that it sends no further update
    stream = peer.open()
    stream.held = True
    peer.until(lambda: len(stream.body) == window)
    quiet_for(2.3 * timeout_s)
    peer.ping()
    assert stream.reset is None
    assert until(lambda: peer.ping() or stream.reset, "a client that never reads is cut") == h2.CANCEL


@pytest.mark.parametrize("upgrade", [False, True])
def test_an_endpoint_that_reads_steadily_outlasts_the_timeout(world, upgrade):
    def read_slowly(wire, _):
        wire.head()
        if upgrade:
            wire.send(b"HTTP/1.1 101 Switching Protocols\r\n" + UPGRADE)
        count = len(wire.data)
        while count < len(BODY):
            quiet_for(0.1)
            count += len(wire.sock.recv(1024))
        wire.send(OK)

    origin = Script(read_slowly)
    origin.listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2048)
    driver, _ = world(origin=origin, server_ms=2000, tunnel_ms=2000)
    wire = dial(driver.port)
    wire.send(REQUEST + (UPGRADE if upgrade else b"Content-Length: %d\r\n\r\n" % len(BODY)))
    if upgrade:
        wire.head()
    wire.send(BODY)
    assert wire.response()[0] == 200


def test_a_finished_tunnel_counts_until_its_endpoint_has_the_last_bytes(world):
    """A drain waits for the connections that are counted."""
    endpoints, ended = queue.Queue(), threading.Event()

    def finish_without_reading(wire, _):
        wire.head()
        wire.send(b"HTTP/1.1 101 Switching Protocols\r\n" + UPGRADE)
        wire.sock.shutdown(socket.SHUT_WR)
        endpoints.put(wire)
        ended.wait()

    origin = Script(finish_without_reading)
    origin.listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2048)
    driver, _ = world(origin=origin, server_fin_ms=600000)
    with contextlib.ExitStack() as stack:
        stack.callback(ended.set)
        queues = stack.enter_context(contextlib.closing(Queues()))
        client = dial(driver.port)
        client.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        client.send(REQUEST + UPGRADE)
        client.head()
        endpoint = endpoints.get(timeout=30)
        near, far = endpoint.sock.getpeername(), endpoint.sock.getsockname()
        own, port = client.sock.getsockname(), client.sock.getpeername()
        (upstream,) = sockets_of(driver.process.pid, {f"socket:[{queues.inode(near, far)}]"})
        sent = 0

        def held_by_node():
            wait_idle(driver.process.pid)
            unacknowledged = queues.unacknowledged(near, far)  # first, so that no byte in transit is missed
            (unread,) = struct.unpack("i", fcntl.ioctl(endpoint.sock, termios.FIONREAD, bytes(4)))
            return sent - unacknowledged - unread

        def send(size):
            client.send(bytes(size))
            until(lambda: queues.unacknowledged(own, port) == 0, "the node's kernel has the bytes")
            queues.wait_read(client.sock)
            return size

        # The node's send buffer is filled and then made smaller, so that its kernel cannot take the last bytes later.
        with upstream:
            upstream.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 128 * 1024)
            sent += send(32768)
            upstream.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1)
        while held_by_node() <= 0:
            sent += send(8192)
        client.sock.shutdown(socket.SHUT_WR)
        assert client.at_end()
        until(lambda: not queues.inode(port, own), "the node has closed the client's connection")
        assert held_by_node() > 0
        assert driver.connections() == 1
        assert len(endpoint.rest()) == sent
        until(lambda: driver.connections() == 0, "the tunnel ends")


def test_an_endpoint_that_stops_reading_times_out(world):
    ended = threading.Event()
    origin = Script(lambda *_: ended.wait())
    origin.listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2048)
    driver, _ = world(origin=origin, server_ms=300)
    wire = dial(driver.port)
    try:
        wire.send(REQUEST + b"Content-Length: %d\r\n\r\n" % len(BODY) + BODY)
        assert wire.response()[0] == 504
    finally:
        ended.set()


def test_little_is_written_ahead_of_an_urgent_response(world):
    driver, _ = world(answer=response(bytes(8 << 20)))
    peer = h2.Peer(narrow(driver.port), window=1 << 30)
    peer.send(h2.window_update(0, 1 << 30))
    peer.credit += 1 << 30
    large = peer.open(fields=[("priority", "u=5")])
    peer.until(lambda: large.body)
    quiet_for(0.2)
    urgent = peer.open(host="none.test", fields=[("priority", "u=0")])
    until(lambda: driver.metrics()["skein_requests_total"] == 2, "the node has the request")
    assert peer.answer(urgent)[0] == 404
    assert len(large.body) < 300_000


def test_batches_complete_the_responses_of_all_priorities(world):
    driver, _ = world(answer=response(BODY * 10))
    with contextlib.closing(h2.Peer(narrow(driver.port), window=1 << 30)) as peer:
        peer.send(h2.window_update(0, 1 << 30))
        peer.credit += 1 << 30
        streams = [peer.open(fields=[("priority", priority)]) for priority in ("u=5", "u=3, i", "u=3, i", "u=0")]
        assert all(peer.answer(stream)[2] == BODY * 10 for stream in streams)
