"""HTTP/2 where it meets the rest: TLS, policies of routes, owners of hosts, changes and ends of nodes,
and the clients that people have."""

import json
import re
import socket
import ssl
import subprocess
import threading

import pytest

from support import h2
from support.api import backend, documents, route
from support.cluster import Cluster
from support.pki import Pki
from support.proxy_driver import Driver, Script
from support.size import sized
from support.wait import SLOW, until


@pytest.fixture(name="pki", scope="module")
def fixture_pki(tmp_path_factory):
    return Pki(tmp_path_factory.mktemp("pki"))


@pytest.fixture
def made():
    """Whatever has a close() and is to be closed at the end, in reverse."""
    things = []
    yield lambda thing: things.append(thing) or thing
    for thing in reversed(things):
        thing.close()


class Secure:
    """A data plane with a TLS listener and hosts that a client may believe to be one server."""

    def __init__(self, pki, made, **settings):
        self.pki = pki
        self.origin = made(Script())
        self.driver = made(Driver(listen_tls=("127.0.0.1:0",), **settings))
        self.port = int(self.driver.addresses[1].rsplit(":", 1)[1])
        leaf = pki.leaf("a.test", "same.test", "other.test")
        self.driver.cmd(f"cert shared {leaf.cert} {leaf.key}")
        self.driver.cmd("policy p")
        self.driver.cmd("tls shared p")
        self.driver.backend("b", self.origin)

    def host(self, name, *words):
        self.driver.rule("/", "b", term="edge")
        self.driver.cmd(" ".join(["host", name, "cert=shared", *words]))

    def connect(self, name="a.test", protocols=("h2", "http/1.1")):
        context = ssl.create_default_context(cafile=self.pki.authority().cert)
        if protocols:
            context.set_alpn_protocols(protocols)
        sock = socket.create_connection(("127.0.0.1", self.port), timeout=10 * SLOW)
        return context.wrap_socket(sock, server_hostname=name)


@pytest.mark.smoke
def test_over_tls(pki, made):
    secure = Secure(pki, made)
    secure.host("a.test")
    for protocols, chosen in [(("h2", "http/1.1"), "h2"), (("h2",), "h2"), (("http/1.1",), "http/1.1"),
                              (("spdy/3", "h2"), "h2"), ((), None)]:
        sock = secure.connect(protocols=protocols)
        assert sock.selected_alpn_protocol() == chosen
        if chosen == "h2":
            peer = made(h2.Peer(sock))
            for _ in range(3):
                assert peer.ask(scheme="https")[0] == 200
            large = bytes(range(256)) * 4000
            assert peer.ask(method="POST", body=large, scheme="https")[0] == 200
            assert secure.origin.requests[-1][2] == large
            assert secure.origin.requests[-1][1]["x-forwarded-proto"] == "https"
        else:
            sock.sendall(b"GET / HTTP/1.1\r\nHost: a.test\r\n\r\n")
            assert sock.recv(100).startswith(b"HTTP/1.1 200 ")
            sock.close()


def test_a_connection_for_several_hosts(pki, made):
    """Clients use one for all names of its certificate: 421 sends them back where rules differ."""
    secure = Secure(pki, made)
    secure.host("a.test")
    secure.host("same.test")
    secure.driver.cmd(f"policy asking auth=optional ca={pki.authority().cert}")
    secure.host("other.test", "policy=asking")
    peer = made(h2.Peer(secure.connect()))
    for _ in range(2):
        assert peer.ask(scheme="https")[0] == 200
        assert peer.ask(host="same.test", scheme="https")[0] == 200
        assert peer.ask(host="other.test", scheme="https")[0] == 421
    assert made(h2.Peer(secure.connect("other.test"))).ask(host="other.test", scheme="https")[0] == 200


# ---- another node owns the host ----

KEY = "the-key-of-the-cluster"


def test_requests_go_on_to_the_owner(made):
    origin = made(Script())
    owner = made(Driver(hop=KEY, workers=1))
    owner.serve(origin)
    node = made(Driver(hop=KEY, workers=1))
    node.backend("owners", owner.addresses[-1], proxy=3, idle_ms=60000)
    node.rule("/", "owners", route="(forwarded)/edge", forward="edge")
    node.host("a.test")
    peer = made(h2.dial(node.port))
    streams = [peer.open(f"/{i}", "POST", end=False) for i in range(20)]
    for i, stream in enumerate(streams):
        peer.write(stream, b"%d" % i * 5000)
    assert [peer.answer(stream)[0] for stream in streams] == [200] * 20
    assert {(line, body) for line, _, body in origin.requests} == {
        (f"POST /{i} HTTP/1.1", b"%d" % i * 5000) for i in range(20)}
    fields = origin.requests[0][1]
    assert fields["x-forwarded-for"] == "127.0.0.1" and fields["x-forwarded-port"] == str(node.port)
    assert "skein-forwarded" not in fields
    # Only nodes say for whom they ask.
    assert peer.ask(fields=[("skein-forwarded", "00 00 https")])[0] == 200
    assert "skein-forwarded" not in origin.requests[-1][1]
    assert origin.requests[-1][1]["x-forwarded-proto"] == "http"


# ---- nodes ----


@pytest.fixture(scope="module")
def origin():
    made = Script()
    yield made
    made.close()


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    made = Cluster(tmp_path_factory.mktemp("h2"), 2).start()
    yield made
    made.stop()


def serve(cluster, name, address, **spec):
    """A route of its own for a test, in force on all nodes; returns its host."""
    host = f"{name}.h2.test"
    main = route("web", host, "web", namespace=name, **spec)
    if "redirect" in spec:
        del main["spec"]["to"]
    cluster[0].api.apply(documents(
        {"kind": "Namespace", "metadata": {"name": name}}, backend("web", address, namespace=name), main))
    return host


def test_policies_of_routes(cluster, origin, unique, made):
    peer = made(h2.dial(cluster[0].http_port))
    host = serve(cluster, unique, origin.address, redirect={"scheme": "Https", "status": 308})
    status, fields, _ = peer.ask("/x?y", host=host)
    assert status == 308 and fields["location"].startswith(f"https://{host}") and fields["location"].endswith("/x?y")

    cors = {"allowOrigins": ["https://a.test"], "allowMethods": ["PUT"]}
    host = serve(cluster, f"{unique}-cors", origin.address, cors=cors, limits={"bodyBytes": 1000},
                 headers={"response": [{"action": "Set", "name": "X-Mine", "value": "%{method}"}]})
    asked = [("origin", "https://a.test"), ("access-control-request-method", "PUT")]
    status, fields, _ = peer.ask(method="OPTIONS", host=host, fields=asked)
    assert status == 204 and fields["access-control-allow-origin"] == "https://a.test"
    status, fields, _ = peer.ask(host=host, fields=asked[:1])
    assert (status, fields["access-control-allow-origin"], fields["x-mine"]) == (200, "https://a.test", "GET")
    assert peer.ask(method="POST", body=bytes(1000), host=host)[0] == 200
    assert peer.ask(method="POST", body=bytes(1001), host=host)[0] == 413

    host = serve(cluster, f"{unique}-rate", origin.address,
                 rateLimit={"requests": 3, "window": "1h", "scope": "Node"})
    streams = [peer.open(host=host) for _ in range(6)]
    answers = [peer.answer(stream) for stream in streams]
    assert sorted(status for status, _, _ in answers) == [200] * 3 + [429] * 3
    assert all("retry-after" in fields for status, fields, _ in answers if status == 429)

    host = serve(cluster, f"{unique}-deny", origin.address, denyFrom=["127.0.0.0/8"])
    assert peer.ask(host=host)[0] == 403
    host = serve(cluster, f"{unique}-sticky", origin.address, sticky={"cookie": "where"})
    cookie = peer.ask(host=host)[1]["set-cookie"]
    assert cookie.startswith("where=")
    crumbs = [("cookie", "a=1"), ("cookie", cookie.partition(";")[0]), ("cookie", "b=2")]
    assert "set-cookie" not in peer.ask(host=host, fields=crumbs)[1], "it is found among crumbs"


def speaks(node, host):
    try:
        peer = h2.dial(node.http_port)
        try:
            return peer.ask(host=host)[0] == 200
        finally:
            peer.close()
    except (AssertionError, EOFError, OSError):  # an answer of HTTP/1.1, or the end
        return False


def test_it_can_be_switched_off(cluster, origin, unique, made):
    host = serve(cluster, unique, origin.address)
    early = made(h2.dial(cluster[0].http_port))
    assert early.ask(host=host)[0] == 200
    cluster[1].api.put("settings", "default", {"tls": {"http2": False}})
    try:
        for node in cluster:
            until(lambda node=node: not speaks(node, host), "it is off")
            assert node.get(host).status == 200
        assert early.ask(host=host)[0] == 200, "for new connections"
    finally:
        cluster[1].api.put("settings", "default", {})
    for node in cluster:
        until(lambda node=node: speaks(node, host), "it is on again")


def test_told_in_log_and_metrics(made, tmp_path):
    log = tmp_path / "access.log"
    origin = made(Script())
    driver = made(Driver(log=str(log), workers=1))
    driver.serve(origin)
    peer = made(h2.dial(driver.port))
    assert peer.ask("/x?y=1", "POST", body=b"abc")[0] == 200
    assert peer.ask(host="none.test")[0] == 404
    assert peer.ask(fields=[("x", "y" * 40000)])[0] == 431
    until(lambda: log.exists() and len(log.read_bytes().splitlines()) == 3, "lines are written")
    lines = [json.loads(line) for line in log.read_text().splitlines()]
    assert lines[0] == {**lines[0], "version": "2.0", "method": "POST", "path": "/x?y=1", "host": "a.test",
                        "status": 200, "bytesIn": 3, "bytesOut": 2, "endpoint": origin.address,
                        "client": "127.0.0.1:%d" % peer.sock.getsockname()[1]}
    assert (lines[1]["version"], lines[1]["status"], lines[1]["reason"]) == ("2.0", 404, "no_route")
    assert (lines[2]["version"], lines[2]["status"]) == ("2.0", 431)
    metrics = driver.metrics()
    assert metrics["skein_http2_connections_total"] == 1 == metrics["skein_http2_connections"]
    peer.open(method="POST", end=False)
    peer.ping()
    assert driver.metrics()["skein_http2_streams"] == 1
    peer.close()
    until(lambda: driver.metrics()["skein_http2_connections"] == 0 == driver.metrics()["skein_http2_streams"],
          "nothing is left")


class Clients:
    """Connections with several requests at a time, which go elsewhere when they are told to. What was
    surely not served is asked again, as RFC 9113 8.7 lets clients do; all else is a loss."""

    def __init__(self, ports, host, count=4):
        self.ports, self.host = ports, host
        self.over = threading.Event()
        self.asked = self.repeated = 0
        self.lost = []
        self.threads = [threading.Thread(target=self._run, args=(i,)) for i in range(count)]
        for thread in self.threads:
            thread.start()

    def _connect(self, turn):
        for port in self.ports[turn % len(self.ports):] + self.ports:
            try:
                return h2.dial(port)
            except ConnectionRefusedError:
                continue
        raise ConnectionError("no node listens")

    def _run(self, turn):
        peer = None
        while not self.over.wait(sized(0.02, 0)):
            if peer is None:
                peer, turn = self._connect(turn), turn + 1
            if not self._round(peer):
                peer.close()
                peer = None
        if peer is not None:
            peer.close()

    def _round(self, peer):
        """False: it is of no further use."""
        streams = []
        try:
            for _ in range(5):
                streams.append(peer.open(host=self.host))
            peer.until(lambda: all(stream.over for stream in streams))
        except (OSError, EOFError) as error:
            while not all(stream.over for stream in streams):  # what had come nevertheless
                try:
                    peer.pump()
                except (OSError, EOFError):
                    break
            if peer.goaway is None:
                self.lost.append(f"no GOAWAY: {error!r}")
        last = peer.goaway[0] if peer.goaway else streams[-1].number
        for stream in streams:
            self.asked += 1
            if stream.number > last or stream.reset == h2.REFUSED_STREAM:
                self.repeated += 1
            elif not stream.ended or stream.status != 200:
                self.lost.append(f"stream {stream.number}: {stream.pairs} {stream.reset} {peer.goaway}")
        return peer.goaway is None

    def more(self, count=100):
        want = self.asked + count
        until(lambda: self.asked >= want or self.lost, "requests are served", 30)

    def end(self):
        self.over.set()
        for thread in self.threads:
            thread.join()
        assert not self.lost, (len(self.lost), self.lost[:5])


def test_changes_under_load_lose_nothing(cluster, origin, unique, made):
    second = made(Script())
    host = serve(cluster, unique, origin.address)
    clients = Clients([node.http_port for node in cluster], host)
    try:
        for turn in range(8):
            clients.more(50)
            address = (second if turn % 2 else origin).address
            cluster[turn % 2].api.apply(documents(
                backend("web", address, namespace=unique),
                route("web", host, "web", namespace=unique, timeouts={"server": f"{20 + turn}s"}),
                *(route(f"o{turn}-{i}", f"o{turn}-{i}.{host}", "web", namespace=unique) for i in range(50))), ack=None)
    finally:
        clients.end()
    assert second.requests and clients.repeated == 0


def test_nodes_that_stop_under_load_lose_nothing(cluster, origin, unique, show):
    host = serve(cluster, unique, origin.address)
    clients = Clients([node.http_port for node in cluster], host)
    try:
        for node in cluster:
            clients.more()
            node.stop()
            clients.more()
            cluster.restart(node).wait_ready()
            cluster.wait_members()
            until(lambda node=node: node.get(host).status == 200, "it serves again")
    finally:
        clients.end()
    show(f"two nodes stopped under load: {clients.asked} requests, {clients.repeated} asked again")


# ---- clients that people have ----


def run(*words):
    done = subprocess.run(words, capture_output=True, text=True, timeout=60 * SLOW, check=False)
    assert done.returncode == 0, (words, done.stdout[-2000:], done.stderr[-2000:])
    return done.stdout


def test_curl_nghttp_and_h2load(pki, made, tmp_path):
    secure = Secure(pki, made, workers=1)
    secure.host("a.test")
    large = tmp_path / "large"
    large.write_bytes(bytes(range(256)) * 20_000)
    ca = pki.authority().cert
    told = "%{http_version} %{http_code}\\n"
    out = run("curl", "-sS", "--http2", "--cacert", ca, "--resolve", f"a.test:{secure.port}:127.0.0.1", "-o",
              "/dev/null", "-o", "/dev/null", "-w", told, "--data-binary", f"@{large}",
              f"https://a.test:{secure.port}/1", f"https://a.test:{secure.port}/2")
    assert out == "2 200\n2 200\n"
    assert [body == large.read_bytes() for _, _, body in secure.origin.requests] == [True, True]
    plain = ("--http2-prior-knowledge", "--http2", "--http1.1")
    secure.driver.serve(secure.origin)
    versions = [run("curl", "-sS", way, "-H", "Host: a.test", "-o", "/dev/null", "-w", told,
                    f"http://127.0.0.1:{secure.driver.port}/") for way in plain]
    assert versions == ["2 200\n", "1.1 200\n", "1.1 200\n"]
    out = run("nghttp", "-nsv", "-H", ":authority: a.test", "-m", "5", f"http://127.0.0.1:{secure.driver.port}/")
    assert out.count(":status: 200") == 5 and "error_code=NO_ERROR" in out
    out = run("h2load", "-n", "2000", "-c", "4", "-m", "25", "-H", ":authority: a.test",
              f"http://127.0.0.1:{secure.driver.port}/")
    assert re.search(r"2000 succeeded, 0 failed, 0 errored, 0 timeout", out), out
