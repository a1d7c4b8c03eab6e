"""A namespace with many connections, handshakes or log records does not make another one wait behind them."""

import contextlib
import json
import os
import select
import socket
import ssl
import time
from pathlib import Path

import pytest

from support.api import apply, backend, route, tcp_route
from support.edge import Edge
from support.ports import free_port
from support.site import LONG_TIMEOUTS
from support.size import sized
from support.tenants import tenant_headers
from support.threads import stopped
from support.wait import SLOW, until

TLS = {"termination": "Edge", "insecure": "Allow"}


@pytest.fixture
def edge(tmp_path):
    with Edge(tmp_path) as edge:
        add_tenants(edge)
        yield edge


def add_tenants(edge):
    edge.node.api.put("settings", "default", {"timeouts": LONG_TIMEOUTS})
    apply(edge.node, *(route("web", f"{space}.test", namespace=space, respond={"body": "ok"}, tls=TLS)
                       for space in ("hog", "other")))


def request(space, path="/"):
    return f"GET {path} HTTP/1.1\r\nHost: {space}.test\r\n\r\n".encode()


def client_hello(space):
    wire = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(
            ssl.MemoryBIO(), wire, server_hostname=f"{space}.test").do_handshake()
    return wire.read()


def arrivals(edge, send):
    """Calls send(watch) while the node is suspended. Returns (socket, bytes) for the sockets that it has passed to
    watch, in the order in which the node wrote to them; epoll reports them in that order."""
    socks, order = {}, []
    with select.epoll() as poll:
        def watch(sock):
            socks[sock.fileno()] = sock
            poll.register(sock, select.EPOLLIN | select.EPOLLONESHOT)
            return sock

        with stopped(edge.node.process):
            send(watch)
        while len(order) < len(socks):
            events = poll.poll(30 * SLOW)
            assert events, f"{len(order)} of {len(socks)} connections got a response"
            order += [socks[fd] for fd, _ in events]
    return [(sock, sock.recv(65536)) for sock in order]


def wait_until_the_last_overtakes(edge, senders, receivers, messages):
    """The worker needs a round to notice that it is behind, and one to learn the tenant of each connection."""
    def send(watch):
        for sender, receiver, message in zip(senders, receivers, messages):
            watch(receiver)
            sender.sendall(message)

    def overtakes():
        order = arrivals(edge, send)
        assert all(data.endswith(b"ok") for _, data in order)
        return [sock for sock, _ in order].index(receivers[-1]) < len(receivers) * 3 // 4

    until(overtakes, "the other namespace is served before the rest of the busy one", 30)


def test_requests(edge):
    socks = [edge.connect() for _ in range(1201)]
    wait_until_the_last_overtakes(edge, socks, socks, [request("hog")] * 1200 + [request("other")])


def test_first_requests_of_new_connections(edge):
    """Each request of the busy namespace spends a millisecond on its expression."""
    apply(edge.node, route("slow", "hog.test", namespace="hog", path="/(a|aa)+[cd]", pathType="Regex",
                           respond={"body": "ok"}, tls=TLS))
    socks = []

    def send(watch):
        for message in [request("hog", f"/{'a' * 60}!")] * sized(300, 800) + [request("other")]:
            socks.append(watch(edge.connect()))
            socks[-1].sendall(message)

    order = arrivals(edge, send)
    assert [sock for sock, _ in order].index(socks[-1]) < len(socks) // 2


def test_tcp_connections(edge):
    server = edge.enter_context(socket.create_server(("127.0.0.1", 0)))
    server.settimeout(10 * SLOW)
    clients, endpoints = [], []
    for space, count in (("hog", 1200), ("other", 1)):
        port = free_port()
        apply(edge.node, backend("raw", f"127.0.0.1:{server.getsockname()[1]}", namespace=space),
              tcp_route("raw", port, "raw", namespace=space))
        for _ in range(count):
            clients.append(until(lambda: edge.connect(address=(edge.node.tcp_host, port)), "the port is open"))
            endpoints.append(edge.enter_context(server.accept()[0]))
    wait_until_the_last_overtakes(edge, clients, endpoints, [b"ok"] * len(clients))


def test_handshakes(edge):
    hellos = [client_hello("hog")] * sized(80, 400) + [client_hello("other")]
    socks = []

    def send(watch):
        for hello in hellos:
            socks.append(watch(edge.connect(address=("127.0.0.1", edge.https_port))))
            socks[-1].sendall(hello)

    order = arrivals(edge, send)
    assert {data[0] for _, data in order} == {22}, "every client gets a ServerHello"
    assert [sock for sock, _ in order].index(socks[-1]) < len(socks) * 3 // 4


def test_a_burst_above_the_queue_waits_in_the_kernel(tmp_path):
    """The node refuses a burst only after 3 s. On a busy machine, the handshakes can take that long."""
    capacity, count = sized((16, 40), (50, 120))
    with Edge(tmp_path, "--listen.maxConnections", str(4 * capacity)) as edge:
        add_tenants(edge)
        hello = client_hello("hog")

        def send(watch):
            for _ in range(count):
                watch(edge.connect(address=("127.0.0.1", edge.https_port))).sendall(hello)

        began = time.monotonic()
        kinds = [data[:1] for _, data in arrivals(edge, send)]
        assert kinds.count(b"\x16") == len(kinds) or time.monotonic() - began >= 3
        assert kinds.count(b"\x16") >= capacity * 3 // 4, "the queue has room for these"


def test_clients_that_leave_the_queue(edge):
    hello = client_hello("hog")
    with stopped(edge.node.process):
        for _ in range(200):
            with socket.create_connection(("127.0.0.1", edge.https_port)) as sock:
                sock.sendall(hello)
    until(lambda: edge.node.api.metrics()['skein_tls_handshakes_total{result="failed"}'] == 200, "all have ended")


def test_access_log(make_cluster, tmp_path):
    node, path = make_cluster(1, workers=1)[0], str(tmp_path / "fifo")
    os.mkfifo(path)
    node.start(extra=["--log.access", path]).wait_ready()
    apply(node, *(route("web", f"{space}.test", namespace=space, respond={}) for space in ("hog", "other")))

    def flood():
        for _ in range(100):
            assert node.get("hog.test", "/" + "x" * 2000).status == 200
        return node.api.metrics()['skein_access_log_dropped_total{reason="full"}'] > 100

    until(flood, "the buffer of the log is full", 60)
    assert node.get("other.test", "/" + "y" * 2000).status == 200
    text = bytearray()
    with open(os.open(path, os.O_RDONLY | os.O_NONBLOCK), "rb", buffering=0) as fifo:
        until(lambda: text.extend(fifo.read(1 << 20) or b"") or b"other.test" in text, "the record is logged", 30, 0)


def test_a_flood_of_refusals_hides_none_of_another_namespace(edge):
    hog, other = (tenant_headers(edge.node, space) for space in ("hog", "other"))
    for user in [hog] * 100 + [other]:
        edge.node.api.call("DELETE", "/v1/tokens/hog", headers=user, expect=403)

    def refused():
        records = map(json.loads, Path(edge.node.data, "audit.log").read_text().split("\n")[:-1])
        return {record["namespace"] for record in records if record["status"] == 403}

    until(lambda: refused() == {"hog", "other"}, "both are recorded")
