"""One client cannot take all connections, descriptors or handshakes of a node."""

import contextlib
import socket
import ssl

import pytest

from support.api import documents, tcp_route
from support.edge import Edge
from support.ports import free_port
from support.problems import await_problem
from support.proxy_driver import Wire, get
from support.size import sized
from support.wait import until

HOG, BYSTANDER, NEWCOMER = "127.0.0.2", "127.0.0.3", "127.0.0.4"
UPLOAD = "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 2\r\n\r\nx"
HANG = "GET /hang HTTP/1.1\r\nHost: a.test\r\n\r\n"


def hang(wire, _):
    wire.rest()


@pytest.mark.parametrize("kind", ["body", "head", "idle", "response", "tcp", "http2"])
def test_one_address_cannot_hold_all_connections(tmp_path, kind):
    with Edge(tmp_path, "--listen.maxConnections", "20") as edge:
        edge.handlers["/hang"] = hang
        address = (edge.node.tcp_host, free_port()) if kind == "tcp" else None
        if address:
            edge.node.api.apply(documents(tcp_route("raw", address[1], "web")))
            until(lambda: edge.connect(HOG, address), "the port is open")
        bystander = edge.http1(BYSTANDER)
        bystander.send(UPLOAD.replace(": 2", ": 60002") + "x" * 60000)
        for _ in range(25 if kind == "idle" else sized(40, 100)):  # most of them wait in the accept queue
            with contextlib.suppress(ConnectionError):
                if kind == "http2":
                    edge.http2(HOG).open("/hang")
                else:
                    edge.http1(HOG, address).send(
                        {"body": UPLOAD, "head": "GET / HT", "idle": UPLOAD + "x"}.get(kind, HANG))
        until(lambda: edge.node.api.metric("skein_client_shed_total") > 0, "the node sheds load")
        assert get(edge.http1(NEWCOMER))[0] == 200
        bystander.send("x")
        assert bystander.response()[0] == 200, "the oldest connection is not the offender's"
        until(lambda: f"limit=connections client={HOG}" in edge.node.log(), "the log names the offender")


@pytest.mark.parametrize("addresses, severity", [(1, "Notice"), (40, "Warning")])
def test_only_an_overload_by_many_clients_is_a_warning(tmp_path, addresses, severity):
    with Edge(tmp_path, "--listen.maxConnections", "20") as edge:
        def overloads():
            with contextlib.ExitStack() as held:
                for number in range(40):
                    held.enter_context(edge.connect(f"127.0.1.{1 + number % addresses}"))
                return await_problem(edge.node, "NodeOverloaded", edge.node.name, "connections", 5, severity=severity)

        until(overloads, "the node reports the overload", 60)


def test_client_behind_the_offenders_address_is_served(tmp_path):
    with Edge(tmp_path, "--listen.maxConnections", "20") as edge:
        slow = []
        for _ in range(100):
            slow.append(edge.http1(HOG))
            slow[-1].send(UPLOAD)
        assert get(edge.http1(HOG))[0] == 200
        assert slow[0].response()[0] == 503


def test_a_client_that_is_still_receiving_is_not_shed_as_idle(tmp_path):
    with Edge(tmp_path, "--listen.maxConnections", "6") as edge:
        edge.handlers["/large"] = lambda wire, _: wire.send(
            b"HTTP/1.1 200 OK\r\nContent-Length: 12000\r\n\r\n" + bytes(12000))
        reader = Wire(edge.enter_context(socket.socket()))
        reader.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2048)
        reader.sock.bind((HOG, 0))
        reader.sock.connect(("127.0.0.1", edge.node.http_port))
        reader.send(HANG.replace("/hang", "/large"))
        edge.logged("/large")
        for _ in range(7):  # the last two must replace idle ones, and the reader is the oldest
            assert get(edge.http1(HOG))[0] == 200
        assert len(reader.response()[2]) == 12000 and get(reader)[0] == 200


def test_http2_streams_cannot_use_all_descriptors(tmp_path):
    with Edge(tmp_path, files=256) as edge:
        edge.handlers["/hang"] = hang
        for _ in range(3):
            peer = edge.http2(HOG)
            streams = [peer.open("/hang") for _ in range(100)]
            assert peer.answer(streams[-1])[0] == 503
        assert 0 < edge.node.api.metric("process_open_fds") < 256 - 64
        assert edge.node.api.is_ready()
        assert get(edge.http1(BYSTANDER))[0] == 200
        peer = edge.http2(NEWCOMER)
        streams = [peer.open(method="POST", end=False) for _ in range(15)]
        for stream in streams:
            peer.write(stream, b"x")
        assert [peer.answer(stream)[0] for stream in streams] == [200] * 15


def test_one_address_cannot_hold_all_handshakes(tmp_path):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    out = ssl.MemoryBIO()
    with pytest.raises(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), out, server_hostname="a.test").do_handshake()
    hello = out.read()
    with Edge(tmp_path) as edge:
        edge.node.api.put("settings", "default", {"limits": {"handshakes": 8}, "timeouts": {"clientHeader": "5m"}})
        edge.serve("b.test")
        address = ("127.0.0.1", edge.https_port)
        for _ in range(8):
            sock = edge.connect(HOG, address)
            sock.sendall(hello)
            assert sock.recv(1)
        with context.wrap_socket(edge.connect(NEWCOMER, address), server_hostname="a.test") as sock:
            assert get(Wire(sock, 10))[0] == 200
        assert edge.node.api.metric("skein_client_shed_total") > 0
