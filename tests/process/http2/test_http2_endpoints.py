"""HTTP/2 to endpoints: nginx, and scripted endpoints that stall or break the protocol."""

import contextlib
import os
import random
import socket
import ssl
import subprocess

import pytest

from support import h2
from support.api import backend, documents
from support.h2_site import Endpoint, HttpSite, data, goaway, headers, reset
from support.ports import free_port
from support.proxy_driver import Script, dial, get, quiet_for
from support.wait import SLOW, until

NGINX = """
daemon off; master_process off; pid nginx.pid; events {{}}
http {{
    access_log off; client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp;
    uwsgi_temp_path tmp; scgi_temp_path tmp;
    server {{
        listen {plain} http2; listen {tls} ssl http2;
        ssl_certificate leaf.pem; ssl_certificate_key leaf.pem;
        keepalive_requests 50; http2_max_concurrent_streams 10;
        root .; dav_methods PUT; client_max_body_size 0;
        location = / {{ return 200 $server_protocol; }}
    }}
}}
"""


@pytest.fixture(scope="module")
def site(module_site):
    opened = module_site(HttpSite)
    (opened.folder / "leaf.pem").write_text(opened.leaf.chain + opened.leaf.key_pem)
    return opened


@pytest.fixture
def own():
    """Closes its argument after the test."""
    with contextlib.ExitStack() as stack:
        yield lambda thing: stack.enter_context(contextlib.closing(thing))


@pytest.fixture
def peer(site, own):
    return own(h2.dial(site.owner.http_port))


@pytest.fixture(scope="module")
def nginx(site):
    """The plaintext and the TLS address."""
    folder = site.folder
    ports = free_port(), free_port()
    plain, tls = (f"127.0.0.1:{port}" for port in ports)
    (folder / "nginx.conf").write_text(NGINX.format(plain=plain, tls=tls))
    with subprocess.Popen(["/usr/sbin/nginx", "-p", folder, "-e", "error.log", "-c", "nginx.conf"]) as process:
        try:
            until(lambda: dial(ports[1]), "nginx listens").close()
            yield plain, tls
        finally:
            process.kill()


def run(*command, stdin=None):
    return subprocess.run(command, input=stdin, check=True, capture_output=True, timeout=60 * SLOW).stdout


def silent(_):
    return None


def wait_requests(endpoint, count):
    until(lambda: len(endpoint.requests) == count, f"{count} requests arrive")
    return endpoint.requests


@pytest.mark.parametrize("path,tls", [("owner", False), ("owner", True), ("front", False)])
def test_curl_and_nginx(site, nginx, path, tls):
    host = site.serve(nginx[tls], **({"tls": site.tls} if tls else {}))
    url = f"http://127.0.0.1:{getattr(site, path).http_port}/"
    for version in ("--http1.1", "--http2-prior-knowledge"):
        curl = ("curl", "-sSf", "--noproxy", "*", version, "-H", f"Host: {host}")
        body = os.urandom(3 << 20)
        assert run(*curl, url) == b"HTTP/2.0"
        run(*curl, "-T", "-", url + "file", stdin=body)
        assert run(*curl, url + "file") == body
        assert b"content-length: %d" % len(body) in run(*curl, "-I", url + "file").lower()


@pytest.mark.parametrize("path", ["owner", "front"])
@pytest.mark.parametrize("version", ["--http1.1", "--http2-prior-knowledge"])
def test_a_client_gets_the_100_that_nginx_omits(site, nginx, path, version):
    heads = run("curl", "-sSfi", "--noproxy", "*", version, "-H", f"Host: {site.serve(nginx[0])}", "-XPUT", "-dbody",
                "-HExpect: 100-continue", "--expect100-timeout", "20",
                f"http://127.0.0.1:{getattr(site, path).http_port}/{path}{version}")
    assert [line.split()[1] for line in heads.splitlines() if line.startswith(b"HTTP/")] == [b"100", b"201"]


def test_a_late_100_of_the_endpoint_is_not_repeated(site, own, peer):
    endpoint = own(Endpoint(lambda request: headers(request.stream, status=100) + request.echo()))
    stream = peer.open("/", "POST", site.serve(endpoint.address), [("expect", "100-continue")], end=False)
    peer.until(lambda: stream.interim)
    peer.write(stream, b"body")
    assert peer.answer(stream)[::2] == (200, b"body") and len(stream.interim) == 1


def test_no_post_fails_while_nginx_rotates_connections(site, nginx, tmp_path):
    host = site.serve(nginx[0])
    (tmp_path / "body").write_bytes(bytes(300))
    report = run("h2load", "-n2000", "-c2", "-m40", "-d", tmp_path / "body", "-H", f":authority: {host}",
                 f"http://127.0.0.1:{site.owner.http_port}/")
    assert b"2000 succeeded" in report and b"2000 2xx" in report, report.decode()


def test_http_probes_use_http2(site, nginx):
    check = {"type": "Http", "interval": "100ms", "timeout": "30s", "rise": 1, "fall": 1}
    host = site.serve()
    for change, available in (({"body": "HTTP/1"}, 0), ({"body": "HTTP/2"}, 1), ({"path": "/missing"}, 0), ({}, 1)):
        site.set_backend(host, nginx[1], tls=site.tls, healthCheck={**check, **change})
        site.wait_available(host, available)


def test_upgrades_and_ntlm_use_http1(site, nginx, own):
    host = site.serve(nginx[1], tls=site.tls)
    wire = own(dial(site.owner.http_port))
    requests = ("", "Connection: upgrade\r\nUpgrade: websocket\r\n", "", "Authorization: NTLM abc\r\n", "")
    assert [get(wire, host=host, fields=fields)[2][5:] for fields in requests] == b"2.0 1.1 2.0 1.1 1.1".split()


def test_connections_that_identify_a_client_are_not_shared(site, own, peer):
    endpoint = own(Endpoint())
    proxied, plain = site.serve(endpoint.address, proxyProtocol="V1"), site.serve(endpoint.address)
    negotiate = [("content-type", "application/grpc"), ("authorization", "Negotiate abc")]
    for host, fields in ((proxied, []), (proxied, []), (plain, []), (plain, negotiate), (plain, [])):
        assert peer.ask(method="POST", host=host, fields=fields)[0] == 200
    assert [request.connection for request in endpoint.requests] == [0, 1, 2, 3, 2]
    assert endpoint.prefixes[1].split()[4] == b"%d" % peer.sock.getsockname()[1]
    until(lambda: endpoint.open == 1, "the private connections close")


def test_fields_and_trailers_are_translated(site, own, peer):
    endpoint = own(Endpoint(lambda request: (
        headers(request.stream, status=103) + headers(request.stream, ("content-length", "2"), *announce)
        + data(request.stream, b"ok", False) + headers(request.stream, ("sum", "7"), status=None, end=True))))
    host = site.serve(endpoint.address)
    announce = [("trailer", "sum")]
    wire = own(dial(site.owner.http_port))
    wire.send(f"POST /a?b HTTP/1.1\r\nHost: {host}\r\nConnection: X-Hop\r\nX-Hop: 1\r\nTE: trailers, gzip\r\n"
              "Transfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\nX-Sum: 3\r\n\r\n")
    assert " 103 " in wire.head()[0]
    assert "content-length" not in wire.head()[1]
    assert wire.chunks() == (b"ok", b"sum: 7\r\n")
    assert {name: value for name, value in endpoint.requests[0].fields.items() if "forwarded" not in name} == {
        ":scheme": "http", ":method": "POST", ":path": "/a?b", ":authority": host, "te": "trailers", "x-sum": "3"}
    announce = []
    stream = peer.open(host=host)
    assert peer.answer(stream)[2] == b"ok" and stream.trailers == [("sum", "7")]


@pytest.mark.parametrize("streams,pool,connections", [(100, {}, 1), (4, {}, 5), (9, {"requestsPerConnection": 2}, 10)])
def test_requests_share_connections_up_to_the_limits(site, own, peer, streams, pool, connections):
    endpoint = own(Endpoint(silent, {h2.STREAMS_MAX: streams}))
    host = site.serve(endpoint.address, pool={"idleTimeout": "50ms", **pool})
    opened = [peer.open(f"/{i}", "POST", host) for i in range(20)]
    for request in reversed(wait_requests(endpoint, 20)):
        request.wire.send(headers(request.stream) + data(request.stream, request.fields[":path"].encode()))
    assert [peer.answer(stream)[2] for stream in opened] == [b"/%d" % i for i in range(20)]
    assert endpoint.accepted == connections
    until(lambda: endpoint.open == 0, "the idle connections close")


def test_requests_per_endpoint(site, own, peer):
    endpoint = own(Endpoint(silent))
    host = site.serve(endpoint.address, limits={"requestsPerEndpoint": 2, "queue": 1})
    opened = [peer.open(host=host) for _ in range(4)]
    assert peer.answer(opened[3])[0] == 503
    wait_requests(endpoint, 2)
    peer.reset(opened[0])
    assert [request.reset for request in wait_requests(endpoint, 3)] == [h2.CANCEL, None, None]
    refused = site.owner.api.apply(documents(backend("b", protocol="Http2", limits={"connectionsPerEndpoint": 2})),
                                   expect=(400, 422))
    assert "use requestsPerEndpoint" in refused.text


@pytest.mark.parametrize("refuse", [lambda request: reset(request.stream, h2.REFUSED_STREAM), lambda _: goaway(0)])
def test_an_unprocessed_post_is_retried(site, own, peer, refuse):
    bad, good = own(Endpoint(refuse)), own(Endpoint())
    host = site.serve(bad.address, good.address)
    body = os.urandom(60000)
    assert [peer.ask("/", "POST", body, host=host)[0] for _ in range(2)] == [200, 200]
    assert bad.requests and [request.body for request in good.requests] == [body, body]
    assert peer.ask("/", "POST", body, host=site.serve(bad.address))[0] == 502


@pytest.mark.parametrize("frames", [lambda n: reset(n, h2.INTERNAL_ERROR), goaway, lambda _: b"",
                                    lambda n: headers(n, status=100) + reset(n, h2.REFUSED_STREAM)])
def test_a_post_that_may_have_been_processed_is_not_retried(site, own, peer, frames):
    def fail(request):
        request.wire.send(frames(request.stream))
        request.wire.sock.shutdown(socket.SHUT_WR)

    first, second = own(Endpoint(fail)), own(Endpoint(fail))
    assert peer.ask("/", "POST", b"x", host=site.serve(first.address, second.address))[0] == 502
    assert len(first.requests + second.requests) == 1


def test_a_connect_that_hangs_is_raced(site, own, peer):
    full = own(socket.create_server(("127.0.0.1", 0), backlog=0))
    own(socket.create_connection(full.getsockname()))
    good = own(Endpoint())
    host = site.serve("%s:%d" % full.getsockname(), good.address, policy={"timeouts": {"connect": "10m"}})
    for count in (1, 10):
        opened = [peer.open("/", "POST", host) for _ in range(count)]
        assert [peer.answer(stream)[0] for stream in opened] == [200] * count
    assert len(good.requests) == 11


def test_endpoints_without_http2_are_named_in_the_log(site, own, peer):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(site.folder / "leaf.pem")

    def without_alpn(wire, _):
        with context.wrap_socket(wire.sock, server_side=True) as sock:
            sock.recv(1)

    for handler, spec, cause in ((None, {}, "HTTP/2 preface"), (without_alpn, {"tls": site.tls}, "ALPN")):
        host = site.serve(own(Script(handler)).address, **spec)
        assert peer.ask(host=host)[0] == 502
        assert cause in site.logged(host)[0]["cause"]


def test_a_paused_client_stops_only_its_own_response(site, own, peer):
    endpoint = own(Endpoint(lambda request: request.echo() if request.stream != 1 else headers(1)))
    host = site.serve(endpoint.address)
    slow = peer.open(host=host)
    slow.held = True
    peer.until(lambda: slow.pairs)
    request, sent = endpoint.requests[0], 0
    while sent + 16384 <= 256 * 1024 + request.credit:
        request.wire.send(data(1, bytes(16384), False))
        sent += 16384
        assert peer.ask(host=host)[0] == 200 and sent < 1 << 19
    credit = request.credit
    peer.allow(slow, 1 << 20)
    peer.until(lambda: len(slow.body) == sent)
    until(lambda: request.credit > credit, "the window reopens")
    assert endpoint.accepted == 1


def test_a_stalled_endpoint_stops_only_its_own_request(site, own, peer):
    endpoint = own(Endpoint())
    host = site.serve(endpoint.address)
    upload, sent = peer.open("/", "POST", host, end=False), 0
    wait_requests(endpoint, 1)
    while upload.window > 0:
        sent += upload.window
        peer.write(upload, bytes(upload.window), end=False)
        assert peer.ask("/", "POST", b"x", host=host)[2] == b"x" and sent < 1 << 20
    endpoint.requests[0].wire.send(h2.window_update(1, 1 << 20))
    peer.write(upload, b"x")
    assert peer.answer(upload)[0] == 200 and len(endpoint.requests[0].body) == sent + 1


def test_silent_endpoints_time_out_and_lose_their_connection(site, own, peer):
    policy = {"timeouts": {"connect": "100ms", "server": "100ms"}}
    for endpoint in (own(Endpoint(silent)), own(Script(lambda wire, _: wire.rest()))):
        assert peer.ask(host=site.serve(endpoint.address, policy=policy))[0] == 504
        until(lambda: (endpoint.accepted, endpoint.open) == (1, 0), "the connection closes")


def test_an_endpoint_that_reads_steadily_outlasts_the_timeout(site, own, peer):
    """The body fits into the kernel's buffer and the endpoint's windows, so only acknowledgements show progress."""
    class SlowReader(Endpoint):
        def on_frame(self, request, kind, payload):
            quiet_for(0.4 if kind == h2.DATA else 0)

    endpoint = own(SlowReader(lambda request: headers(request.stream, end=True), {h2.INITIAL_WINDOW: 1 << 30}))
    endpoint.listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2048)
    host = site.serve(endpoint.address, policy={"timeouts": {"server": "2s"}})
    assert peer.ask(host=host, method="POST", body=bytes(140_000))[0] == 200


def test_announced_limits_are_respected(site, own, peer):
    small, closed = own(Endpoint(settings={h2.LIST_MAX: 2000})), own(Endpoint(settings={h2.STREAMS_MAX: 0}))
    assert peer.ask(host=site.serve(small.address), fields=[("a", "b" * 2000)])[0] == 431
    assert peer.ask(host=site.serve(closed.address))[0] == 502
    assert small.requests + closed.requests == []


STREAM_ERRORS = {
    "no status": headers(3, ("a", "b"), status=None, end=True),
    "status 101": headers(3, status=101),
    "status 099": headers(3, status="099", end=True),
    "line break": headers(3, ("a", "b\r\nc: d"), end=True),
    "upper case": headers(3, ("A", "b"), end=True),
    "transfer-encoding": headers(3, ("transfer-encoding", "chunked"), end=True),
    "large head": headers(3, *[("a", "b" * 30000)] * 3, end=True),
    "many fields": headers(3, *[("a", "b")] * 2000, end=True),
    "many interim responses": headers(3, status=103) * 100,
    "short body": headers(3, ("content-length", "2")) + data(3, b"x"),
    "long body": headers(3, ("content-length", "1")) + data(3, b"x", False) + data(3, b"y"),
    "no body": headers(3, ("content-length", "2"), end=True),
    "only an interim response": headers(3, status=103, end=True),
    "open trailers": headers(3) + headers(3, ("a", "b"), status=None),
    "two heads": headers(3) + headers(3, end=True),
    "line break in trailers": headers(3) + headers(3, ("a", "b\r\n\r\n"), status=None, end=True),
    "reset": headers(3) + data(3, b"x", False) + reset(3, h2.NO_ERROR),
}
CONNECTION_ERRORS = {
    "data first": data(3, b"x"),
    "hpack": h2.frame(h2.HEADERS, h2.END_HEADERS, 3, b"\xff" * 9),
    "large frame": h2.frame(h2.DATA, 0, 3, length=1 << 20),
    "push": h2.frame(h2.PUSH_PROMISE, h2.END_HEADERS, 3, b"\0\0\0\2\x82"),
    "window overflow": h2.window_update(0, (1 << 31) - 1),
    "ping flood": h2.frame(h2.PING, payload=bytes(8)) * 50000,
    "empty data flood": headers(3) + data(3, b"", False) * 50000,
    "continuation flood": h2.frame(h2.HEADERS, 0, 3) + h2.frame(h2.CONTINUATION, 0, 3) * 50000,
}


@pytest.mark.parametrize("name", [*STREAM_ERRORS, *CONNECTION_ERRORS])
def test_a_malformed_endpoint_costs_only_its_own_streams(site, own, peer, name):
    frames = {**STREAM_ERRORS, **CONNECTION_ERRORS}[name]
    endpoint = own(Endpoint(lambda request: frames if request.stream == 3 else None))
    host = site.serve(endpoint.address)
    neighbour, victim = peer.open("/", "POST", host), peer.open("/", "POST", host)
    peer.until(lambda: victim.over)
    assert victim.reset == h2.INTERNAL_ERROR or victim.status == 502
    if name in STREAM_ERRORS:
        endpoint.requests[0].wire.send(headers(1, end=True))
    assert peer.answer(neighbour)[0] == (200 if name in STREAM_ERRORS else 502)
    endpoint.respond = lambda request: request.echo()
    assert peer.ask(host=host)[0] == 200


def test_random_frames_leave_nothing_behind(site, own):
    rng = random.Random(1)

    def scramble(request):
        n = request.stream
        choices = [request.echo(), headers(n), headers(n, ("content-length", "1")), headers(n, status=503),
                   headers(n, status=204), headers(n, status=100), headers(n, ("a", "b"), status=None, end=True),
                   data(n, b"x"), data(n, bytes(9000), False), reset(n, rng.choice([0, 7, 8])),
                   goaway(rng.choice([0, 1, n])), h2.settings({rng.randrange(1, 7): rng.choice([0, 1, 20000])}),
                   h2.frame(rng.randrange(11), rng.randrange(64), rng.choice([0, n]), rng.randbytes(rng.randrange(9)))]
        return b"".join(rng.choices(choices, k=rng.randrange(1, 4)))

    endpoints = [own(Endpoint(scramble)) for _ in range(2)]
    policy = {"timeouts": {"server": "50ms"}, "retries": {"attempts": 1, "on": ["Reset", "Status"], "statuses": [503]}}
    host = site.serve(*(endpoint.address for endpoint in endpoints), policy=policy,
                      healthCheck={"type": "Grpc", "interval": "100ms"}, panicPercent=100,
                      pool={"requestsPerConnection": 4})
    for _ in range(150 if os.environ.get("SKEIN_LONG") else 4):
        with contextlib.closing(h2.dial(site.owner.http_port)) as client:
            opened = [client.open("/", rng.choice(["GET", "HEAD", "POST"]), host,
                                  [("content-type", rng.choice(["application/grpc", "a/b"]))]) for _ in range(60)]
            client.until(lambda: all(stream.over for stream in opened[:30]))
    site.set_backend(host)
    until(lambda: not any(endpoint.open for endpoint in endpoints), "all connections close")
    assert all(endpoint.requests and not endpoint.faults for endpoint in endpoints)
