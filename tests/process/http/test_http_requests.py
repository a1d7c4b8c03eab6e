"""Ordinary requests that a strict parser might refuse, and what the access log says about refused messages."""

import re
import socket
import ssl

import pytest

from support import h3
from support.api import documents, route
from support.edge import Edge
from support.proxy_driver import Wire, get


@pytest.fixture(name="edge", scope="module")
def fixture_edge(tmp_path_factory):
    with Edge(tmp_path_factory.mktemp("edge")) as edge:
        h3.enable(edge.node)
        yield edge


def status_of(edge, version, target, value="x"):
    if version != "1.1":
        peer = edge.http2() if version == "2.0" else h3.connect(edge)
        return peer.ask(target, fields=[("x-value", value)])[0]
    wire = edge.http1()
    wire.send(b"GET %s HTTP/1.1\r\nHost: a.test\r\nX-Value: %s\r\n\r\n" % (target, value.encode()))
    return wire.response()[0]


@pytest.mark.parametrize("version", ["1.1", "2.0", "3.0"])
def test_unescaped_utf8_in_the_target(edge, version):
    for target in (b"/find?city=Z\xc3\xbcrich", b"/\xc3\xa0", b"/a/long/path/to/\xe6\x9d\xb1/and/on", b"/latin\xfc"):
        assert status_of(edge, version, target) == 200
        assert edge.seen[-1].encode("latin-1") == target
    assert edge.logged("/find")["path"] == "/find?city=Z\u00fcrich"
    edge.node.api.apply(documents(route("private", "a.test", "web", path="/b%C3%BCro", denyFrom=["127.0.0.0/8"],
                                        tls={"termination": "Edge", "insecure": "Allow"})))
    assert status_of(edge, version, b"/b%c3%bcro") == 403
    for target in (b"/b\xc3\xbcro", b"/b\xc3%BCro", b"/b\xc3\xbcro/a/longer/path"):
        assert status_of(edge, version, target) == 403, "no spelling bypasses the route"
    assert status_of(edge, version, b"/\xc3\xbc/../x") == 400


def test_underscore_in_host_and_server_name(edge):
    edge.serve("my_app.example.com")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    plain = edge.connect(address=("127.0.0.1", edge.https_port))
    with context.wrap_socket(plain, server_hostname="my_app.example.com") as sock:
        assert get(Wire(sock, 10), host="my_app.example.com")[0] == 200
    assert edge.http2().ask(host="My_App.example.com")[0] == 200


UPGRADE = "Connection: Upgrade\r\nUpgrade: tcp\r\n"


@pytest.mark.parametrize("early", [False, True], ids=["101-after-body", "101-within-body"])
@pytest.mark.parametrize("first, rest", [("Content-Length: 4\r\n\r\nbo", "dy"),
                                         ("Transfer-Encoding: chunked\r\n\r\n4\r\nbo", "dy\r\n0\r\n\r\n")],
                         ids=["length", "chunked"])
def test_upgrade_with_a_body(edge, early, first, rest):
    """As `docker exec` sends it."""

    def attach(wire, fields):
        body = None if early else wire.body(fields)
        wire.send(f"HTTP/1.1 101 UPGRADED\r\n{UPGRADE}\r\n")
        wire.send((body or wire.body(fields)) + wire.exactly(5) + fields["upgrade"].encode())

    edge.handlers["/exec"] = attach
    wire = edge.http1()
    wire.send(f"POST /exec HTTP/1.1\r\nHost: a.test\r\n{UPGRADE}{first}{'' if early else rest}")
    assert wire.head()[0].startswith("HTTP/1.1 101")
    wire.send((rest if early else "") + "stdin")
    assert wire.exactly(12) == b"bodystdintcp"


def test_declined_upgrade_opens_no_tunnel(edge):
    wire = edge.http1()
    wire.send(f"POST / HTTP/1.1\r\nHost: a.test\r\n{UPGRADE}Content-Length: 4\r\n\r\nbody"
              "GET /hidden HTTP/1.1\r\nHost: other.test\r\n\r\n")
    assert [wire.response()[0], wire.response()[0]] == [200, 404]
    assert "/hidden" not in edge.seen


@pytest.mark.parametrize("version", ["1.1", "2.0", "3.0"])
def test_log_of_oversized_requests(edge, version):
    assert status_of(edge, version, f"/big-{version}".encode(), "a" * 40000) == 431
    record = edge.logged(f"/big-{version}")
    assert record == {**record, "status": 431, "host": "a.test", "method": "GET", "version": version}
    cause, size = record["cause"].split(" (")
    assert re.match("request: .*header.*too large", cause) and 32768 <= int(size.split()[0]) < 40200
    assert status_of(edge, version, f"/long-{version}".encode() + b"a" * 9000) == 414
    assert edge.logged(f"/long-{version}")["host"] == "a.test"


def test_log_of_malformed_and_abandoned_requests(edge):
    wire = edge.http1()
    wire.send('GET /bad\x1b" HTTP/1.1\r\nhOST:A.test:80\r\n\r\n')
    assert wire.response()[0] == 400
    record = edge.logged("/bad")
    assert (record["host"], record["path"]) == ("a.test", '/bad\x1b"') and "control byte" in record["cause"]
    wire = edge.http1()
    wire.send("GET /abandoned HTTP/1.1\r\nHost: a.test\r\nUser-Ag")
    wire.sock.shutdown(socket.SHUT_WR)
    assert edge.logged("/abandoned")["host"] == "a.test"


def test_log_of_failed_responses(edge):
    edge.handlers["/huge"] = lambda wire, _: wire.send(f"HTTP/1.1 200 OK\r\nX: {'a' * 70000}\r\n\r\n")
    edge.handlers["/closed"] = lambda wire, _: wire.close()
    for path in ("/huge", "/closed"):
        assert edge.node.get("a.test", path).status == 502
        record = edge.logged(path)
        assert record == {**record, "host": "a.test", "endpoint": edge.origin.address}
    assert edge.logged("/huge")["cause"].startswith("response: the header section is too large (655")


def test_log_names_an_endpoint_that_speaks_http2(edge):
    edge.handlers["/h2"] = lambda wire, _: wire.send(bytes.fromhex("000006 04 00 00000000 0003 00000064"))
    assert edge.node.get("a.test", "/h2").status == 502
    assert "set protocol: Http2" in edge.logged("/h2")["cause"]
