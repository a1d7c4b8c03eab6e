"""TLS listeners of the data plane: who ends the connection, what is said inside, and how it ends."""

import fcntl
import json
import socket
import ssl
import termios

import pytest

from support.pki import Pki, TlsScript, server_context
from support.ports import free_port
from support.proxy_driver import Driver, Script, Wire, dial
from support.threads import wait_idle
from support.wait import SLOW, until

GET = b"GET / HTTP/1.1\r\nHost: %s\r\n\r\n"


@pytest.fixture(name="pki", scope="module")
def fixture_pki(tmp_path_factory):
    return Pki(tmp_path_factory.mktemp("pki"))


def plain_origin(body=b"plain"):
    def serve(wire, _):
        while True:
            head = wire.head()[2]
            seen.append(head)
            wire.send(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))

    seen = []
    origin = Script(serve)
    origin.seen = seen
    return origin


class Stage:
    """A driver with a TLS listener, a default certificate and an origin."""

    def __init__(self, pki, options="", **settings):
        self.pki = pki
        self.origin = plain_origin()
        self.driver = Driver(listen=("127.0.0.1:0",), listen_tls=("127.0.0.1:0",), **settings)
        self.port = self.driver.port
        self.tls_port = int(self.driver.addresses[1].rsplit(":", 1)[1])
        default = pki.leaf("default.test")
        self.driver.cmd(f"cert default {default.cert} {default.key}")
        self.driver.cmd("policy p")
        self.driver.cmd(f"tls default p {options}")
        self.driver.cmd("tickets 1")
        self.driver.backend("b", self.origin)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.driver.close()
        self.origin.close()

    def edge(self, host, *words, route="test/edge", **options):
        """A host with a certificate of its own."""
        leaf = self.pki.leaf(host)
        self.driver.cmd(f"cert {host} {leaf.cert} {leaf.key}")
        self.driver.rule("/", "b", *words, route=route, term="edge", **options)
        self.driver.cmd(f"host {host} cert={host}")

    def context(self, version=None):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(self.pki.authority().cert)
        context.options &= ~ssl.OP_IGNORE_UNEXPECTED_EOF  # Python would hide a cut
        if version is not None:
            context.minimum_version = context.maximum_version = version
        return context

    def connect(self, name, context=None, session=None):
        sock = socket.create_connection(("127.0.0.1", self.tls_port), timeout=10 * SLOW)
        context = context or self.context()
        return Wire(context.wrap_socket(sock, server_hostname=name, session=session,
                                        suppress_ragged_eofs=False))

    def get(self, name, host=None, context=None):
        wire = self.connect(name, context)
        wire.send(GET % (host or name).encode())
        return wire, wire.head()[2]


VERSIONS = (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3)


@pytest.mark.smoke
@pytest.mark.parametrize("version", VERSIONS, ids=("1.2", "1.3"))
def test_an_edge_route_is_served(pki, version):
    with Stage(pki) as stage:
        stage.edge("a.test")
        wire = stage.connect("a.test", stage.context(version))
        for _ in range(3):
            wire.send(GET % b"a.test")
            assert wire.head()[2].startswith(b"HTTP/1.1 200 ")
            assert wire.exactly(5) == b"plain"
        assert wire.sock.version() == ("TLSv1.2" if version == VERSIONS[0] else "TLSv1.3")
        wire.close()
        head = stage.origin.seen[0]
        assert b"X-Forwarded-Proto: https\r\n" in head
        assert b";proto=https" in head
        metrics = stage.driver.metrics()
        assert metrics['skein_tls_handshakes_total{result="full"}'] == 1


def test_the_end_of_the_handshake_is_acknowledged_at_once(pki):
    """A client with Nagle's algorithm sends its request only after that."""
    def is_acknowledged():
        with stage.connect("a.test").sock as sock:
            wait_idle(getattr(stage.driver, "front", stage.driver).process.pid)
            return fcntl.ioctl(sock, termios.TIOCOUTQ, bytes(4)) == bytes(4)

    with Stage(pki) as stage:
        stage.edge("a.test")
        assert any(is_acknowledged() for _ in range(10))  # the kernel may defer a segment's delivery


def test_the_name_chooses_the_certificate(pki):
    with Stage(pki) as stage:
        stage.edge("a.test")
        stage.edge("b.test")
        for name in ("a.test", "b.test"):
            wire = stage.connect(name)
            names = wire.sock.getpeercert()["subjectAltName"]
            assert names == (("DNS", name),)
            wire.close()
        context = stage.context()
        context.check_hostname = False
        for name in (None, "unknown.test"):
            wire = stage.connect(name, context)
            assert wire.sock.getpeercert()["subjectAltName"] == (("DNS", "default.test"),)
            wire.close()


def test_unknown_names_may_be_refused(pki):
    with Stage(pki, "strict") as stage:
        stage.edge("a.test")
        stage.get("a.test")[0].close()
        with pytest.raises(ssl.SSLError, match="(?i)unrecognized.name"):
            stage.connect("unknown.test")
        context = stage.context()
        context.check_hostname = False
        stage.connect(None, context).close()


def test_schemes_are_applied_after_the_match(pki):
    with Stage(pki) as stage:
        stage.edge("deny.test")
        stage.edge("allow.test", insecure="allow")
        stage.edge("redirect.test", insecure="redirect")
        stage.driver.rule("/", "b")
        stage.driver.host("plain.test")
        answers = {}
        for name in ("deny", "allow", "redirect", "plain"):
            wire = dial(stage.port)
            wire.send(b"GET /x/y?z=1 HTTP/1.1\r\nHost: %s.test:81\r\n\r\n" % name.encode())
            answers[name] = wire.head()[2]
            wire.close()
        assert answers["deny"].startswith(b"HTTP/1.1 404 ")
        assert answers["allow"].startswith(b"HTTP/1.1 200 ")
        assert answers["plain"].startswith(b"HTTP/1.1 200 ")
        assert answers["redirect"].startswith(b"HTTP/1.1 308 ")
        place = b"Location: https://redirect.test:%d/x/y?z=1\r\n" % stage.tls_port
        assert place in answers["redirect"]
        # A route without TLS is not there on the TLS port.
        wire, head = stage.get("deny.test", "plain.test")
        assert head.startswith(b"HTTP/1.1 404 ")
        wire.close()


def test_a_host_of_another_policy_is_misdirected(pki):
    with Stage(pki) as stage:
        stage.edge("a.test")
        stage.edge("same.test")
        ca = pki.authority().cert
        stage.driver.cmd(f"policy asking auth=optional ca={ca}")
        stage.driver.rule("/", "b", term="edge")
        stage.driver.cmd("host other.test cert=a.test policy=asking")
        wire, head = stage.get("a.test", "same.test")
        assert head.startswith(b"HTTP/1.1 200 ")
        wire.exactly(5)
        wire.send(GET % b"other.test")
        assert wire.head()[2].startswith(b"HTTP/1.1 421 ")
        wire.close()


def test_client_certificates(pki):
    with Stage(pki) as stage:
        ca = pki.authority("clients")
        stage.driver.cmd(f"policy asking auth=optional ca={ca.cert}")
        leaf = pki.leaf("a.test")
        stage.driver.cmd(f"cert a.test {leaf.cert} {leaf.key}")
        stage.driver.rule("/", "b", "client_cert", term="edge")
        stage.driver.cmd("host a.test cert=a.test policy=asking")
        wire, head = stage.get("a.test")
        assert head.startswith(b"HTTP/1.1 403 ")
        wire.close()
        mine = pki.leaf("me", ca="clients", usage="clientAuth")
        context = stage.context()
        context.load_cert_chain(mine.cert, mine.key)
        wire = stage.connect("a.test", context)
        wire.send(b"GET / HTTP/1.1\r\nHost: a.test\r\nX-SSL-Client-CN: forged\r\n\r\n")
        assert wire.head()[2].startswith(b"HTTP/1.1 200 ")
        wire.close()
        head = stage.origin.seen[-1]
        assert b"X-SSL-Client-CN: me\r\n" in head and b"forged" not in head
        foreign = pki.leaf("them", ca="strangers", usage="clientAuth")
        context = stage.context(VERSIONS[0])
        context.load_cert_chain(foreign.cert, foreign.key)
        with pytest.raises((ssl.SSLError, OSError)):
            stage.get("a.test", context=context)


def test_plain_requests_bear_no_certificate(pki):
    with Stage(pki) as stage:
        stage.edge("allow.test", insecure="allow")
        ca = pki.authority("clients")
        stage.driver.cmd(f"policy asking auth=optional ca={ca.cert}")
        stage.driver.rule("/", "b", "client_cert", term="edge", insecure="allow")
        stage.driver.cmd("host asking.test cert=allow.test policy=asking")
        heads = {}
        for name in (b"allow", b"asking"):
            wire = dial(stage.port)
            wire.send(b"GET / HTTP/1.1\r\nHost: %s.test\r\nX-SSL-Client-CN: forged\r\n\r\n" % name)
            heads[name] = wire.head()[2]
            wire.close()
        assert heads[b"allow"].startswith(b"HTTP/1.1 200 ")
        assert b"forged" not in stage.origin.seen[-1]
        assert heads[b"asking"].startswith(b"HTTP/1.1 403 ")


def test_passthrough_is_untouched(pki):
    with Stage(pki) as stage:
        leaf = pki.leaf("p.test")
        origin = TlsScript(server_context(leaf))
        stage.driver.backend("t", origin)
        stage.driver.rule("", "t", route="test/pass", term="passthrough")
        stage.driver.cmd("host p.test")
        stage.edge("a.test")
        wire, head = stage.get("p.test")
        assert wire.sock.getpeercert()["subjectAltName"] == (("DNS", "p.test"),)
        assert head.startswith(b"HTTP/1.1 200 ")
        wire.close()
        assert origin.connections[0][0] == "p.test"
        wire, head = stage.get("a.test", "p.test")
        assert head.startswith(b"HTTP/1.1 421 ")
        wire.close()
        origin.close()


def tlvs_of(block):
    """{type: value} of a PROXY v2 block behind two IPv4 ends, or of what an SSL TLV holds."""
    found = {}
    while block:
        size = int.from_bytes(block[1:3], "big")
        found[block[0]] = block[3:3 + size]
        block = block[3 + size:]
    return found


def read_tlvs(recv):
    fixed = recv(16)
    assert fixed[:14] == b"\r\n\r\n\0\r\nQUIT\n\x21\x11", fixed
    return tlvs_of(recv(int.from_bytes(fixed[14:], "big"))[12:])


def test_endpoints_may_be_told_of_tls(pki, tmp_path):
    """PP2_TYPE_AUTHORITY and PP2_TYPE_SSL, where TLS ends here and where it goes through."""
    log = str(tmp_path / "access.log")
    told = []

    def serve(wire, _):
        told.append(read_tlvs(wire.exactly))
        wire.head()
        wire.send(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")

    through = TlsScript(server_context(pki.leaf("p.test")),
                        raw_first=lambda sock: told.append(read_tlvs(sock.recv)))
    origin = Script(serve)
    with Stage(pki, log=log) as stage:
        ca = pki.authority("clients")
        mine = pki.leaf("me", ca="clients", usage="clientAuth")
        stage.driver.cmd(f"policy asking auth=optional ca={ca.cert}")
        stage.driver.backend("b", origin, proxy=2, tlvs=3)
        stage.driver.backend("t", through, proxy=2, tlvs=3)
        stage.driver.rule("/", "b", term="edge", insecure="allow")
        stage.driver.cmd("host a.test cert=default policy=asking")
        stage.driver.rule("", "t", route="test/pass", term="passthrough")
        stage.driver.cmd("host p.test")
        context = stage.context(VERSIONS[1])
        context.check_hostname = False
        context.load_cert_chain(mine.cert, mine.key)
        stage.get("a.test", context=context)[0].close()
        stage.get("p.test")[0].close()
        wire = dial(stage.port)
        wire.send(GET % b"a.test")
        assert wire.head()[2].startswith(b"HTTP/1.1 200 ")
        wire.close()
        lines = until(lambda: [line for line in (json.loads(line) for line in open(
            log, encoding="utf-8")) if line["kind"] == "tcp"], "the log has it")
    assert lines[0]["tls"] == {"serverName": "p.test"}
    secure, passed, plain = told
    assert secure.pop(2) == b"a.test"
    ssl_tlv = secure.pop(0x20)
    assert ssl_tlv[:5] == b"\x07\0\0\0\0"
    inside = tlvs_of(ssl_tlv[5:])
    assert inside.pop(0x21) == b"TLSv1.3" and inside.pop(0x22) == b"me"
    assert inside.pop(0x23).startswith(b"TLS_") and not inside and not secure
    assert passed == {2: b"p.test"} and plain == {}
    through.close()
    origin.close()


def test_passthrough_goes_to_another_endpoint_and_is_limited(pki):
    def wait_released():
        until(lambda: stage.driver.connections() == 0, "the connection has ended")
        wait_idle(stage.driver.process.pid)  # behind a non-owner, the owner learns of it later

    with Stage(pki) as stage:
        origin = TlsScript(server_context(pki.leaf("p.test")))
        gone = f"127.0.0.1:{free_port()}"
        stage.driver.backend("t", gone, origin, balance="rr")
        stage.driver.rule("", "t", route="test/pass", term="passthrough", at_once=1)
        stage.driver.cmd("host p.test")
        for _ in range(4):  # whichever comes first in the round
            wire, head = stage.get("p.test")
            assert head.startswith(b"HTTP/1.1 200 ")
            wire.close()
            wait_released()
        assert stage.driver.metrics()["skein_retries_total"] >= 1
        held = stage.connect("p.test")
        with pytest.raises((ssl.SSLError, OSError)):  # one at once for this client
            stage.connect("p.test")
        held.close()
        wait_released()
        stage.connect("p.test").close()
        origin.close()


def test_requests_may_come_together(pki):
    with Stage(pki) as stage:
        stage.edge("a.test")
        for version in VERSIONS:
            wire = stage.connect("a.test", stage.context(version))
            wire.send(GET % b"a.test" * 5)
            for _ in range(5):
                assert wire.head()[2].startswith(b"HTTP/1.1 200 ")
                assert wire.exactly(5) == b"plain"
            wire.close()


def test_an_upgrade_is_a_tunnel(pki):
    def websocket(wire, _):
        assert b"Upgrade: websocket\r\n" in wire.head()[2]
        wire.send(b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\n"
                  b"Upgrade: websocket\r\n\r\nhello")
        while data := wire.sock.recv(65536):
            wire.send(data.upper())

    with Stage(pki) as stage:
        origin = Script(websocket)
        stage.driver.backend("b", origin)
        stage.edge("a.test")
        wire = stage.connect("a.test")
        wire.send(b"GET /ws HTTP/1.1\r\nHost: a.test\r\nConnection: Upgrade\r\n"
                  b"Upgrade: websocket\r\nSec-WebSocket-Key: x\r\n\r\nearly")
        assert wire.head()[2].startswith(b"HTTP/1.1 101 ")
        assert wire.exactly(10) == b"helloEARLY"
        large = bytes(range(97, 123)) * 8000
        wire.send(large)
        assert wire.exactly(len(large)) == large.upper()
        wire.close()
        until(lambda: origin.open == 0, "the other side is told")
        origin.close()


def test_a_proxy_header_comes_before_the_hello(pki):
    with Stage(pki, trust=("127.0.0.0/8",)) as stage:
        stage.edge("a.test")
        origin = TlsScript(server_context(pki.leaf("p.test")))
        stage.driver.backend("t", origin)
        stage.driver.rule("", "t", route="test/pass", term="passthrough")
        stage.driver.cmd("host p.test")
        line = b"PROXY TCP4 192.0.2.7 198.51.100.1 4711 443\r\n"

        def connect(name, pieces):
            sock = socket.create_connection(("127.0.0.1", stage.tls_port), timeout=10 * SLOW)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for i in range(0, len(line), pieces):
                sock.sendall(line[i:i + pieces])
            return Wire(stage.context().wrap_socket(sock, server_hostname=name))

        for pieces in (len(line), 1):
            wire = connect("a.test", pieces)
            wire.send(GET % b"a.test")
            assert wire.head()[2].startswith(b"HTTP/1.1 200 ")
            wire.close()
            assert b"X-Forwarded-For: 192.0.2.7\r\n" in stage.origin.seen[-1]
        wire = connect("p.test", 5)
        wire.send(GET % b"p.test")
        assert wire.head()[2].startswith(b"HTTP/1.1 200 ")
        wire.close()
        assert origin.connections[0][0] == "p.test"
        origin.close()


def client_hello(name="a.test"):
    """The bytes of one, as OpenSSL makes it."""
    inside, outside = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(inside, outside, server_hostname=name)
    try:
        client.do_handshake()
    except ssl.SSLWantReadError:
        pass
    return outside.read()


def in_records(hello, size):
    message = hello[5:]
    return b"".join(b"\x16\x03\x01" + len(part).to_bytes(2, "big") + part
                    for part in (message[i:i + size] for i in range(0, len(message), size)))


def test_hellos_may_come_in_any_pieces(pki):
    with Stage(pki) as stage:
        stage.edge("a.test")
        hello = client_hello()
        for bytes_, step in ((hello, 1), (in_records(hello, 100), 50), (in_records(hello, 1), 700)):
            with socket.create_connection(("127.0.0.1", stage.tls_port), timeout=10 * SLOW) as sock:
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                for i in range(0, len(bytes_), step):
                    sock.sendall(bytes_[i:i + step])
                assert sock.recv(3) == b"\x16\x03\x03"  # a handshake record: ServerHello


def test_what_is_no_hello_gets_a_clean_end(pki):
    with Stage(pki, "inspect=2500") as stage:
        stage.edge("a.test")

        def answer(bytes_):
            with socket.create_connection(("127.0.0.1", stage.tls_port), timeout=10 * SLOW) as sock:
                if bytes_:
                    sock.sendall(bytes_)
                data = b""
                try:
                    while part := sock.recv(4096):
                        data += part
                except ConnectionResetError:
                    pass
                return data

        assert answer(b"GET / HTTP/1.1\r\nHost: a.test\r\n\r\n").startswith(b"HTTP/1.1 400 ")
        assert answer(b"\x00\x01\x02\x03") == b""
        assert answer(b"\x16\x03\x01\x00\x05\x01\x00\x00\x01\x00") == b"\x15\x03\x03\x00\x02\x02\x32"
        assert answer(b"\x16\x03\x01\x40\x00\x01\x01\x00\x00")[:1] == b"\x15"
        assert answer(b"") == b""  # too late
        assert answer(client_hello()[:50]) == b""
        metrics = stage.driver.metrics()
        name = 'skein_tls_hello_faults_total{reason="%s"}'
        assert metrics[name % "plain_http"] == 1
        assert metrics[name % "timeout"] == 2
        assert metrics[name % "malformed"] == 3


def test_a_client_that_leaves_within_its_hello_is_not_waited_for(pki):
    """Its last bytes and its end come in one packet, of which one event tells."""
    with Stage(pki, "inspect=60000") as stage:
        hello = client_hello()
        with socket.create_connection(("127.0.0.1", stage.tls_port), timeout=20) as sock:
            sock.sendall(hello[:30])
            until(lambda: stage.driver.connections() == 1, "the hello is waited for")
            sock.send(hello[30:50], socket.MSG_MORE)
            sock.shutdown(socket.SHUT_WR)
            assert sock.recv(10) == b""
        until(lambda: stage.driver.connections() == 0, "it is gone")


def test_large_bodies_both_ways(pki):
    size = 3_000_000
    body = bytes(range(256)) * (size // 256 + 1)

    def echo(wire, _):
        head = wire.head()[2]
        length = int(head.lower().split(b"content-length: ")[1].split(b"\r\n")[0])
        data = wire.exactly(length)
        wire.send(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: %d\r\n\r\n" % length)
        wire.send(data)

    origin = Script(echo)
    with Stage(pki) as stage:
        stage.driver.backend("b", origin)
        stage.edge("a.test")
        for version in VERSIONS:
            wire = stage.connect("a.test", stage.context(version))
            wire.send(b"POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: %d\r\n\r\n" % len(body))
            wire.send(body)
            assert wire.head()[2].startswith(b"HTTP/1.1 200 ")
            assert wire.exactly(len(body)) == body
            wire.close()
    origin.close()


def test_ends_are_told_and_cuts_are_visible(pki):
    def until_close(wire, number):
        wire.head()
        if number == 0:
            wire.send(b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\nwhole")
        else:
            wire.send(b"HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\nhalf")

    origin = Script(until_close)
    with Stage(pki) as stage:
        stage.driver.backend("b", origin)
        stage.edge("a.test")
        context = stage.context()
        wire = stage.connect("a.test", context)
        wire.send(b"GET / HTTP/1.0\r\nHost: a.test\r\n\r\n")
        wire.until(b"whole")
        assert wire.sock.recv(10) == b""
        wire.close()
        wire = stage.connect("a.test", context)
        wire.send(GET % b"a.test")
        wire.until(b"half")
        with pytest.raises((ssl.SSLError, ConnectionResetError)):
            wire.sock.recv(10)
        wire.close()
    origin.close()


def test_sessions_resume_and_domains_part(pki):
    with Stage(pki) as stage:
        stage.edge("a.test")
        stage.edge("b.test")
        for version in VERSIONS:
            context = stage.context(version)
            wire, _ = stage.get("a.test", context=context)
            session = wire.sock.session
            wire.close()
            wire = stage.connect("a.test", context, session)
            assert wire.sock.session_reused
            wire.close()
            context.check_hostname = False
            for other in ("b.test", "unknown.test", None):
                wire = stage.connect(other, context, session)
                assert not wire.sock.session_reused
                wire.close()
            for other, resumes in (("unknown.test", False), (None, True)):
                wire, _ = stage.get(other, "a.test", context)
                session = wire.sock.session
                wire.close()
                wire = stage.connect(other, context, session)
                assert wire.sock.session_reused == resumes
                wire.close()


def test_a_flood_of_handshakes_is_bounded(pki):
    with Stage(pki, "handshakes=4", workers=1, client_header_ms=2000) as stage:
        stage.edge("a.test")
        hello = client_hello()
        socks = []
        for _ in range(12):
            sock = socket.create_connection(("127.0.0.1", stage.tls_port), timeout=10 * SLOW)
            sock.sendall(hello)
            socks.append(sock)
        # Those that do not go on are given up, and the others have their turn.
        for sock in socks:
            assert sock.recv(3) == b"\x16\x03\x03"
        until(lambda: stage.driver.connections() == 0, "all are given up")
        for sock in socks:
            sock.close()
        stage.driver.cmd("set client_header_ms 30000")
        stage.driver.cmd("apply")
        stage.get("a.test")[0].close()
