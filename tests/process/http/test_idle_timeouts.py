"""Half-closed connections, TCP keepalive, and timeouts that must not depend on the node that a client reaches."""

import contextlib
import re
import socket
import ssl
import subprocess
import types
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.api import backend, documents, route, tcp_route
from support.non_owner import ForwardedDriver
from support.ports import free_port
from support.proxy_driver import OK, Script, Wire, dial, get, quiet_for
from support.wait import until

PAUSE = 1.4  # longer than the half-close timeout of HTTP requests
SHORT = {"tunnel": "200ms", "client": "200ms", "clientFin": "200ms", "serverFin": "200ms"}
UPGRADE = "Connection: upgrade\r\nUpgrade: websocket\r\n\r\n"
KINDS = ("tcp", "passthrough", "upgrade")


def insecure_context():
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


@pytest.fixture(scope="module")
def site(module_site):
    received = []

    def stream(wire, _):
        """The client names the side that closes first."""
        if wire.until(b" closes first\n").endswith(b"client closes first\n"):
            wire.rest()
            quiet_for(PAUSE)
            wire.send("late")
        else:
            wire.sock.shutdown(socket.SHUT_WR)
            received.append(wire.rest())

    def http(wire, number):
        while True:
            line, fields, _ = wire.head()
            wire.body(fields)
            if "upgrade" in fields:
                wire.send("HTTP/1.1 101 Switching Protocols\r\n" + UPGRADE)
                return stream(wire, number)
            if "/slow" in line:
                quiet_for(0.6)
            wire.send(OK)

    cluster = module_site(workers=2)
    with contextlib.closing(Script(http)) as web, contextlib.closing(Script(stream)) as raw:
        port = free_port()
        edge = {"termination": "Edge", "insecure": "Allow"}
        cluster[0].api.apply(documents(
            backend("web", web.address), backend("raw", raw.address), tcp_route("tcp", port, "raw"),
            route("through", "through.test", "raw", tls={"termination": "Passthrough"}),
            route("default", "a.test", "web", tls=edge),
            route("timed", "a.test", "web", path="/timed", tls=edge, timeouts={"request": "1s"}),
            route("short", "a.test", "web", path="/short", tls=edge, timeouts=SHORT)))
        yield types.SimpleNamespace(nodes=cluster.nodes, port=port, web=web, received=received)


def connect(site, node, kind, path="/"):
    if kind == "tcp":
        return Wire(socket.create_connection((node.tcp_host, site.port)))
    if kind == "passthrough":
        hello = ssl.MemoryBIO()
        with pytest.raises(ssl.SSLWantReadError):
            insecure_context().wrap_bio(ssl.MemoryBIO(), hello, server_hostname="through.test").do_handshake()
        wire = dial(node.https_port)
        wire.send(hello.read())
        return wire
    wire = dial(node.http_port)
    wire.send(f"GET {path} HTTP/1.1\r\nHost: a.test\r\n{UPGRADE}")
    assert wire.head()[0].startswith("HTTP/1.1 101")
    return wire


def test_a_response_after_the_clients_half_close_arrives(site):
    wires = [connect(site, node, kind) for node in site.nodes for kind in KINDS]
    for wire in wires:
        wire.send("client closes first\n")
        wire.sock.shutdown(socket.SHUT_WR)
    assert [wire.rest() for wire in wires] == [b"late"] * 6


def test_an_upload_after_the_servers_half_close_arrives(site):
    wires = [connect(site, node, kind) for node in site.nodes for kind in KINDS]
    for wire in wires:
        wire.send("server closes first\n")
        assert wire.at_end()
    quiet_for(PAUSE)
    for wire in wires:
        wire.send("late")
        wire.close()
    until(lambda: len(site.received) == 6, "all uploads end")
    assert site.received == [b"late"] * 6


def test_a_reset_ends_a_half_closed_connection(world):
    held = []
    driver, _ = world(lambda wire, _: held.append((wire.rest(), wire.sock.dup())), client_fin_ms=3600000)
    wire = dial(driver.open_port("b"))
    wire.sock.shutdown(socket.SHUT_WR)
    until(lambda: held, "the endpoint sees the FIN")
    wire.reset()
    until(lambda: driver.connections() == 0, "the connection ends")


def test_a_tunnels_upstream_socket_has_keepalive(site):
    def probe_is_due_within_a_minute():
        sockets = subprocess.check_output(["ss", "-tno", "dst", site.web.address], text=True)
        return re.search(r"keepalive,(\d+sec|1min),", sockets)

    with contextlib.closing(connect(site, site.nodes[0], "upgrade")):
        until(probe_is_due_within_a_minute, "keepalive is on")


def test_the_tunnel_timeout_applies_to_tunnels_only(site):
    def check(node):
        wire = Wire(insecure_context().wrap_socket(dial(node.https_port).sock, server_hostname="a.test"))
        assert get(wire, "/short/slow")[0] == 200
        quiet_for(0.5)
        wire.send(f"GET /short HTTP/1.1\r\nHost: a.test\r\n{UPGRADE}")
        assert wire.head()[0].startswith("HTTP/1.1 101")
        with contextlib.suppress(ssl.SSLError):
            assert wire.at_end()
        assert connect(site, node, "upgrade", "/short").at_end()

    with ThreadPoolExecutor() as pool:
        list(pool.map(check, site.nodes))


def test_a_tunnel_outlasts_the_request_timeout(site):
    wires = [until(lambda node=node: connect(site, node, "upgrade", "/timed"), "an upgrade") for node in site.nodes]
    for wire in wires:
        wire.send("client closes first\n")
        wire.sock.shutdown(socket.SHUT_WR)
    assert [wire.rest() for wire in wires] == [b"late"] * len(wires)


def test_the_timeouts_of_one_path_do_not_apply_to_another(site):
    wires = {path: [dial(node.http_port) for node in site.nodes] for path in ("/", "/short")}
    for path, pair in wires.items():
        for wire in pair:
            wire.send(f"POST {path} HTTP/1.1\r\nHost: a.test\r\nContent-Length: 2\r\n\r\nx")
    assert [wire.response()[0] for wire in wires["/short"]] == [408, 408]
    quiet_for(0.2)
    for wire in wires["/"]:
        wire.send("y")
        assert wire.response()[0] == 200


@pytest.mark.timing
def test_a_non_owner_waits_while_the_owner_is_within_its_timeouts():
    """The non-owner cannot know how long retries or a Backend's queue may take."""
    def respond(_):
        quiet_for(6.2)
        return OK

    with contextlib.closing(Script(answer=respond)) as origin, contextlib.closing(ForwardedDriver()) as driver:
        driver.serve(origin)
        for command in ("set server_ms 1", "set queue_ms 1", "set connect_ms 300", "apply"):
            driver.front.cmd(command)
        assert get(dial(driver.port, 20))[0] == 200
