"""TcpRoutes that terminate TLS, and nonTls on them and on HTTPS listeners, at an owner and through a non-owner."""

import contextlib
import hashlib
import json
import os
import pathlib
import select
import socket
import ssl
import struct
import subprocess

import pytest

from support.api import backend, documents, route, tcp_route
from support.pki import TlsScript
from support.ports import free_port
from support.proxy_driver import Script, Wire
from support.size import SCALE, sized
from support.threads import stopped
from support.wait import SLOW, until
from support.x509 import DAY, costly_key, crl, issue

ROOT = issue("root")
LEAF = issue("db.test", ROOT)
TLS = {"certificate": "db"}
REFUSED = (ssl.SSLError, ConnectionError)


def greets(name):
    """An endpoint that speaks first, echoes, and says "bye" after the client's end."""
    def handler(wire, _):
        wire.send(name + "\n")
        while data := wire.sock.recv(65536):
            wire.sock.sendall(data)
        wire.send("bye")
    return handler


def certificate(namespace, identity=LEAF):
    return {**identity.document(), "metadata": {"namespace": namespace, "name": "db"}}


class TlsPort:
    """One namespace with the Backends `main` and `other` and the Certificate `db`."""

    def __init__(self, cluster, namespace, folder, stack):
        self.owner, self.edge = self.nodes = cluster.nodes
        self.namespace, self.folder, self.stack = namespace, folder, stack
        self.port = free_port()
        self.main = self.endpoint("main", Script(greets("main")))
        self.other = self.endpoint("other", Script(greets("other")))
        self.apply(certificate(namespace))

    def apply(self, *objects, **options):
        return self.owner.api.apply(documents(*objects), **options)

    def endpoint(self, name, script, **spec):
        self.stack.callback(script.close)
        self.apply(backend(name, script.address, namespace=self.namespace, **spec))
        return script

    def route(self, expect=200, **spec):
        document = tcp_route("db", self.port, "main", namespace=self.namespace, **{"tls": TLS, **spec})
        return self.apply(document, expect=expect)

    def settings(self, **spec):
        self.stack.callback(self.owner.api.put, "settings", "default", {})
        self.owner.api.put("settings", "default", spec)

    def status(self, node):
        return node.api.get("tcproutes", "db", self.namespace)["status"]

    def pem(self, identity):
        path = pathlib.Path(self.folder, f"{identity.cert.serial_number}.pem")
        path.write_text(identity.chain + identity.key_pem, encoding="ascii")
        return str(path)

    def context(self, identity=None, alpn=()):
        context = ssl.create_default_context(cadata=ROOT.pem)
        context.check_hostname = False
        if identity is not None:
            context.load_cert_chain(self.pem(identity))
        if alpn:
            context.set_alpn_protocols(alpn)
        return context

    def client_hello(self):
        outgoing = ssl.MemoryBIO()
        with contextlib.suppress(ssl.SSLWantReadError):
            self.context().wrap_bio(ssl.MemoryBIO(), outgoing).do_handshake()
        return outgoing.read()

    def plain(self, node, address=None):
        sock = socket.create_connection(address or (node.tcp_host, self.port), 10 * SLOW)
        return Wire(self.stack.enter_context(sock), 10)

    def secure(self, node, context=None, **options):
        sock = (context or self.context()).wrap_socket(self.plain(node).sock, suppress_ragged_eofs=False, **options)
        return Wire(self.stack.enter_context(sock), 10)

    def greeting(self, node, context=None):
        """Returns the first bytes after the handshake, or None if the node refuses the client."""
        try:
            return self.secure(node, context).sock.recv(100) or None
        except REFUSED:
            return None

    def failures(self, reason):
        labels = f'listener="{self.owner.tcp_host}:{self.port}",reason="{reason}"'
        return self.owner.api.metrics()[f"skein_listener_tls_failures_total{{{labels}}}"]

    def explain(self, port=None):
        result = self.edge.ctl("explain", f"tcp://:{port or self.port}")
        assert result.returncode == 0, result.stderr
        return result.stdout


class MemoryClient:
    """A TLS client whose records the test sends itself, so that it can half-close."""

    def __init__(self, site, node):
        self.sock = site.plain(node).sock
        self.incoming, self.outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = site.context().wrap_bio(self.incoming, self.outgoing)
        self.run(self.tls.do_handshake)

    def run(self, step):
        while True:
            try:
                return step()
            except ssl.SSLWantReadError:
                if self.outgoing.pending:
                    self.sock.sendall(self.outgoing.read())
                data = self.sock.recv(65536)
                assert data, "the node closed without close_notify"
                self.incoming.write(data)

    def send_last(self, data, notify):
        """The data shares a segment with the client's Finished."""
        self.tls.write(data)
        if notify:
            with contextlib.suppress(ssl.SSLWantReadError):
                self.tls.unwrap()
        self.sock.sendall(self.outgoing.read())
        self.sock.shutdown(socket.SHUT_WR)

    def rest(self):
        received = b""
        with contextlib.suppress(ssl.SSLZeroReturnError):
            while data := self.run(lambda: self.tls.read(65536)):
                received += data
        return received


@pytest.fixture(name="pair", scope="module")
def fixture_pair(module_site):
    return module_site()


@pytest.fixture(name="site")
def fixture_site(pair, unique, tmp_path):
    with contextlib.ExitStack() as stack:
        yield TlsPort(pair, unique, tmp_path, stack)


def test_openssl_gets_the_greeting_without_sni(site):
    site.route()
    for node in site.nodes:
        command = ["openssl", "s_client", "-quiet", "-noservername", f"{node.tcp_host}:{site.port}"]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                              stderr=subprocess.DEVNULL) as client:
            line = client.stdout.readline()
            client.kill()
        assert line == b"main\n"
        assert site.status(node)["reason"] == "Admitted"
    assert site.owner.api.get("certificates", "db", site.namespace)["status"]["routes"] == 1
    assert f"terminates TLS with Certificate {site.namespace}/db" in site.explain()


@pytest.mark.parametrize("encrypted", (False, True))
def test_each_direction_ends_by_itself(site, encrypted):
    site.settings(encryptForwarding=encrypted)
    site.route()
    for node in site.nodes:
        for notify in (True, False) * sized(3, 10):  # the two nodes race to close
            client = MemoryClient(site, node)
            client.send_last(b"last words", notify)
            assert client.rest() == b"main\nlast wordsbye"


@pytest.mark.parametrize("encrypted", (False, True))
def test_large_transfers_wait_for_slow_readers(site, encrypted):
    data = os.urandom(1 << 20) * sized(6, 12)

    def receive(wire):
        with wire.sock.makefile("rb") as stream:
            return stream.read(len(data))

    def download_then_upload(wire, _):
        wire.sock.sendall(data)
        wire.send(hashlib.sha256(receive(wire)).digest())

    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(site.pem(LEAF))
    site.endpoint("main", TlsScript(server, download_then_upload), tls={"verify": "Skip"})
    site.settings(encryptForwarding=encrypted)
    site.route()
    wire = site.secure(site.edge if encrypted else site.owner)
    assert hashlib.sha256(receive(wire)).digest() == hashlib.sha256(data).digest()
    wire.send(data)
    assert wire.exactly(32) == hashlib.sha256(data).digest()


def test_mtls_checks_the_ca_the_crl_and_the_subject(site):
    ann, bob, eve = (issue("c", ROOT, subject=text) for text in ("CN=ann,O=Shop", "CN=bob,O=Shop", "CN=eve"))
    clients = [site.context(one) for one in (ann, bob, eve, issue("ann", issue("root")), None)]
    auth = {"ca": ROOT.pem, "crl": crl(ROOT, bob), "subjects": ["*,O=Shop"]}
    for policy, anonymous in (("Required", None), ("Optional", b"main\n")):
        site.route(tls={**TLS, "clientAuth": {"policy": policy, **auth}})
        assert [site.greeting(site.edge, one) for one in clients] == [b"main\n", None, None, None, anonymous]
    assert site.main.accepted == 3
    assert (site.failures("client_certificate_revoked"), site.failures("client_certificate_missing")) == (2, 1)


def test_settings_apply_unless_the_route_overrides_them(site):
    site.route(nonTls={"backend": "main"})
    site.settings(tls={"profile": "Modern", "clientAuth": {"policy": "Required", "ca": ROOT.pem}})
    old = site.context(issue("ann", ROOT))
    assert (site.greeting(site.owner), site.greeting(site.owner, old)) == (None, b"main\n")
    old.maximum_version = ssl.TLSVersion.TLSv1_2
    assert site.greeting(site.owner, old) is None
    bypass = site.plain(site.owner)
    bypass.send("hello\n")
    assert bypass.rest() == b""
    assert "nonTls is off" in site.status(site.owner)["warnings"][0]
    site.route(tls={**TLS, "profile": "Intermediate"})
    assert site.greeting(site.owner, old) == b"main\n"


def test_a_ticket_resumes_only_on_its_route_and_policy(site):
    def connect(session=None):
        wire = site.secure(site.edge, context, session=session)
        wire.until(b"\n")
        return wire.sock

    context = site.context(issue("ann", ROOT))
    site.route()
    until(lambda: connect().session.has_ticket, "the owner has ticket keys")
    session = connect().session
    assert connect(session).session_reused
    site.route(tls={**TLS, "tickets": True, "clientAuth": {"policy": "Required", "ca": ROOT.pem}})
    assert not connect(session).session_reused
    site.port = free_port()
    site.apply(tcp_route("twin", site.port, "main", namespace=site.namespace, tls=TLS))
    assert not connect(session).session_reused


@pytest.mark.parametrize("via", ["owner", "edge"])
def test_a_burst_of_handshakes_does_not_hold_up_established_connections(site, via):
    node, hello = getattr(site, via), site.client_hello()
    site.settings(timeouts={"tlsInspect": "5m", "clientHeader": "5m"})
    site.apply(certificate(site.namespace, issue("db.test", ROOT, key=costly_key() if SCALE else None)))
    server = site.stack.enter_context(socket.create_server(("127.0.0.1", free_port())))
    server.settimeout(10 * SLOW)
    site.apply(backend("main", "%s:%d" % server.getsockname(), namespace=site.namespace))
    site.route()
    established = site.secure(site.owner)
    endpoint = site.stack.enter_context(server.accept()[0])
    endpoint.sendall(b"main\n")
    established.until(b"\n")
    socks = [site.plain(node).sock for _ in range(sized(40, 200))]
    until(lambda: site.owner.api.metric("skein_worker_connections") > len(socks), "the owner has accepted them")
    poller, order = site.stack.enter_context(select.epoll()), []  # it reports sockets in the order of arrival
    with stopped(site.owner.process):
        for sock in socks:
            sock.sendall(hello)
        for sock in socks[::10]:  # some leave the queue before their turn
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            sock.close()
        established.send("ping\n")
        waiting = [sock for sock in socks if sock.fileno() >= 0]
        for sock in (*waiting, endpoint):
            poller.register(sock, select.EPOLLIN | select.EPOLLONESHOT)
    until(lambda: order.extend(fd for fd, _ in poller.poll(0)) or endpoint.fileno() in order, "the data arrives")
    assert order.index(endpoint.fileno()) < len(socks) // 2
    assert all(sock.recv(1) == b"\x16" for sock in waiting)


def test_no_handshake_is_computed_for_a_client_that_has_left(site):
    site.route()
    socks, hello = [site.plain(site.owner).sock for _ in range(20)], site.client_hello()
    with stopped(site.owner.process):
        for sock in socks:
            sock.sendall(hello)
            sock.shutdown(socket.SHUT_WR)
    assert [sock.recv(1) for sock in socks] == [b""] * len(socks)
    assert site.greeting(site.owner) == b"main\n"


def test_a_route_is_deleted_while_handshakes_wait(site):
    site.apply(certificate(site.namespace, issue("db.test", ROOT, key=costly_key() if SCALE else None)))
    site.route()
    socks = [site.plain(site.owner).sock for _ in range(sized(60, 300))]
    hello = site.client_hello()
    for sock in socks:
        sock.sendall(hello)
    site.owner.api.delete("tcproutes", "db", site.namespace)
    for sock in socks:
        with contextlib.suppress(ConnectionError):
            while sock.recv(65536):
                pass
    site.route()
    assert site.greeting(site.owner) == b"main\n"


def test_alpn(site):
    def selected(*offer):
        return site.secure(site.owner, site.context(alpn=offer)).sock.selected_alpn_protocol()

    site.route()
    assert [selected("postgresql"), selected("h2", "http/1.1"), selected("acme-tls/1")] == ["postgresql", None, None]
    site.route(tls={**TLS, "alpn": ["mqtt", "x"]})
    assert [selected("x", "mqtt"), selected()] == ["mqtt", None]
    with pytest.raises(ssl.SSLError):
        selected("h2")


def test_reencrypt_verifies_the_endpoint_and_passes_early_data_and_alpn(site):
    def answer(wire, _):
        wire.send(wire.exactly(5) + str(wire.sock.selected_alpn_protocol()).encode())
        wire.sock.unwrap()

    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(site.pem(LEAF))
    server.set_alpn_protocols(["mqtt"])
    site.endpoint("main", TlsScript(server, answer))
    onward = {**TLS, "termination": "Reencrypt", "destinationCa": ROOT.pem}
    site.route(tls={**onward, "serverName": "db.test"})
    client = MemoryClient(site, site.owner)
    client.send_last(b"early", True)
    assert client.rest() == b"earlyNone"
    wire = site.secure(site.edge, site.context(alpn=["mqtt"]))
    wire.send("later")
    assert wire.exactly(9) == b"latermqtt"
    site.route(tls={**onward, "serverName": "wrong.test"})
    assert site.greeting(site.owner) is None


def test_the_endpoint_learns_the_client_and_its_tls(site):
    site.endpoint("main", Script(greets("main")), proxyProtocol="V2", proxyTlvs=["Tls", "Authority"])
    site.route(tls={**TLS, "clientAuth": {"policy": "Required", "ca": ROOT.pem}})
    wire = site.secure(site.edge, site.context(issue("ann", ROOT)), server_hostname="db.test")
    wire.until(b"\n")
    header = wire.exactly(int.from_bytes(wire.exactly(16)[14:], "big"))
    assert int.from_bytes(header[8:10], "big") == wire.sock.getsockname()[1]
    for tlv in (b"\x02\x00\x07db.test", b"\x21\x00\x07TLSv1.3", b"\x22\x00\x03ann"):
        assert tlv in header


def test_renewal_and_loss_of_the_certificate_keep_open_connections(site):
    site.route()
    wire = site.secure(site.edge)
    wire.until(b"\n")
    renewed = issue("db.test", ROOT)
    site.apply(certificate(site.namespace, renewed))
    assert site.secure(site.edge).sock.getpeercert(True) == ssl.PEM_cert_to_DER_cert(renewed.pem)
    site.apply(certificate(site.namespace + "-2"))
    for lose in (lambda: site.apply(certificate(site.namespace, issue("db.test", ROOT, expires=-DAY))),
                 lambda: site.owner.api.delete("certificates", "db", site.namespace)):
        lose()
        for node in site.nodes:
            with pytest.raises(ssl.SSLError, match="INTERNAL_ERROR"):
                site.secure(node)
            assert (site.status(node)["admitted"], site.status(node)["reason"]) == (False, "NoCertificate")
    assert "TLS clients are refused" in site.explain()
    plain = site.plain(site.owner)
    plain.send("hello\n")
    assert plain.rest() == b""
    wire.send("still")
    assert wire.exactly(5) == b"still"
    site.apply(certificate(site.namespace))
    assert site.greeting(site.edge) == b"main\n"


def test_access_lists_and_limits_come_before_the_handshake(site):
    site.route(denyFrom=["127.0.0.0/8"], nonTls={"backend": "other"})
    assert [site.plain(node).rest() for node in site.nodes] == [b"", b""]
    site.route(rateLimit={"requests": 1, "window": "1h"})
    assert site.greeting(site.owner) == b"main\n"
    with pytest.raises(REFUSED):
        site.secure(site.edge)


def client_hello(site):
    outgoing = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        site.context().wrap_bio(ssl.MemoryBIO(), outgoing).do_handshake()
    return outgoing.read()


def test_a_stalled_handshake_times_out_or_makes_room(site):
    site.settings(limits={"handshakes": 1}, timeouts={"clientHeader": "2s"})
    site.route()
    stalled = [site.plain(site.owner) for _ in range(3)]
    for wire in stalled:
        wire.send(client_hello(site))
    until(lambda: site.failures("limit") + site.failures("timeout") == 3, "all handshakes have ended")
    assert site.failures("timeout") >= 1
    assert site.owner.api.metric("skein_listener_tls_handshakes") == 0
    assert site.main.accepted == 0


def check_non_tls(site, node, address, shorten):
    """shorten() sets a short inspection timeout."""
    for first in (b"SSH-2.0-x\r\n", b"S", b"GET / HTTP/1.1\r\n\r\n", b"\x00\x0e\x38", b"\x16\x00"):
        wire = site.plain(node, address)
        wire.send(first)
        assert wire.exactly(6 + len(first)) == b"other\n" + first
    malformed = site.plain(node, address)
    malformed.send(b"\x16\x03\x01\x00\x05\x01\x00\x00\x01\x00")
    assert malformed.rest()[:1] == b"\x15"
    fragment = site.plain(node, address)
    fragment.send(client_hello(site)[:40])
    fragment.sock.shutdown(socket.SHUT_WR)
    assert fragment.rest() == b""
    shorten()
    assert site.plain(node, address).until(b"\n") == b"other\n"


@pytest.mark.parametrize("encrypted", (False, True))
def test_non_tls_of_a_tcp_route(site, encrypted):
    site.settings(encryptForwarding=encrypted)
    spec = {"nonTls": {"backend": "other"}, "tls": {**TLS, "clientAuth": {"policy": "Required", "ca": ROOT.pem}}}
    site.route(timeouts={"tlsInspect": "1m"}, **spec)
    assert site.greeting(site.edge, site.context(issue("ann", ROOT))) == b"main\n"
    check_non_tls(site, site.edge, None, lambda: site.route(timeouts={"tlsInspect": "100ms"}, **spec))
    assert site.other.accepted == 6
    assert f"do not speak TLS go to Backend {site.namespace}/other" in site.explain()


def test_non_tls_of_a_tcp_route_needs_a_grant(site):
    foreign = site.namespace + "-2"
    site.apply(backend("ssh", site.other.address, namespace=foreign))
    site.route(nonTls={"namespace": foreign, "backend": "ssh"})
    assert site.status(site.owner)["missingBackends"] == [f"{foreign}/ssh"]
    for granted, expected in (([], b""), ([site.namespace], b"other\nhibye")):
        site.apply(backend("ssh", site.other.address, namespace=foreign, allowNamespaces=granted))
        wire = site.plain(site.owner)
        wire.send("hi")
        wire.sock.shutdown(socket.SHUT_WR)
        assert wire.rest() == expected


@pytest.mark.parametrize("builtin", (False, True))
def test_non_tls_of_an_https_listener_is_served_by_every_node(site, builtin):
    target = {"namespace": site.namespace, "backend": "other"}
    tls = {"nonTls": target} if builtin else {}
    address = ("127.0.0.1", site.edge.https_port) if builtin else (site.edge.tcp_host, site.port)
    site.settings(tls=tls, timeouts={"tlsInspect": "1m"})
    if not builtin:
        site.stack.callback(site.owner.api.delete, "listeners", "extra")
        site.owner.api.put("listeners", "extra", {"port": site.port, "protocol": "Https", "nonTls": target})
    site.apply(route("web", f"{site.namespace}.test", namespace=site.namespace, respond={"status": 204},
                     listeners=["https" if builtin else "extra"], tls={"termination": "Edge", **TLS}))
    https = site.context().wrap_socket(site.plain(site.edge, address).sock, server_hostname=f"{site.namespace}.test")
    with https:
        https.sendall(f"GET / HTTP/1.1\r\nHost: {site.namespace}.test\r\n\r\n".encode())
        assert https.recv(12) == b"HTTP/1.1 204"
    assert "connections without TLS go to the only ready endpoint" in site.explain(address[1])
    check_non_tls(site, site.edge, address, lambda: site.settings(tls=tls, timeouts={"tlsInspect": "100ms"}))
    assert site.other.accepted == 6

    site.apply(backend("other", f"127.0.0.1:{free_port()}", namespace=site.namespace, panicPercent=0,
                       healthCheck={"type": "Tcp", "interval": "100ms"}))
    until(lambda: "no endpoint is ready" in site.explain(address[1]), "the non-owner has probed the endpoint")
    looping = backend("other", f"127.0.0.1:{site.owner.https_port}", namespace=site.namespace)
    assert "nonTls connections could loop" in site.apply(looping).text


@pytest.mark.parametrize("field, spec", [
    ("tls.certificate", {"tls": {}}),
    ("tls.termination", {"tls": {**TLS, "termination": "Passthrough"}}),
    ("tls.serverName", {"tls": {**TLS, "termination": "Reencrypt"}}),
    ("tls.insecure", {"tls": {**TLS, "insecure": "Allow"}}),
    ("tls.acme", {"tls": {**TLS, "acme": True}}),
    ("tls.alpn[0]", {"tls": {**TLS, "alpn": ["acme-tls/1"]}}),
    ("nonTls", {"nonTls": {"backend": "other"}}),
    ("nonTls", {"nonTls": {"backend": "main"}, "tls": {**TLS, "clientAuth": {"policy": "Required", "ca": ROOT.pem}}}),
    ("addresses[0]", {"addresses": ["10.0.0.1:80"]}),
])
def test_invalid_fields_are_refused(pair, field, spec):
    response = pair[0].api.apply(tcp_route("bad", 9000, "main", **spec), expect=422)
    assert f"spec.{field}" in response.text


def test_the_access_log_has_the_tls_of_a_connection(make_cluster, tmp_path):
    node = make_cluster(1, workers=1)[0]
    log = tmp_path / "access"
    node.start(extra=["--log.access", str(log)]).wait_ready()
    port = free_port()
    with contextlib.closing(Script(greets("main"))) as origin:
        node.api.apply(documents(backend("main", origin.address), certificate("default"),
                                 tcp_route("db", port, "main", tls=TLS)))
        subprocess.run(["openssl", "s_client", "-alpn", "mqtt", "-servername", "db.test", f"{node.tcp_host}:{port}"],
                       input=b"", capture_output=True, check=True, timeout=30)
        record = json.loads(until(lambda: log.read_text().endswith("\n") and log.read_text(), "a record is written"))
    assert (record["kind"], record["route"]) == ("tcp", "default/db")
    assert (record["tls"]["serverName"], record["tls"]["alpn"]) == ("db.test", "mqtt")
