"""A client that is still uploading receives the response, even if it reads only after its last byte."""

import contextlib
import http.client
import socket
import ssl
import subprocess
import time
import urllib.error
import urllib.request

import pytest

from support import h2, h3
from support.h2_site import Endpoint, HttpSite, data, headers, reset
from support.ports import free_port
from support.proxy_driver import Script, dial
from support.size import sized
from support.wait import SLOW, until

MIB = 1 << 20
CASES = {"auth": 401, "denied": 403, "no-route": 404, "too-large": 413, "rate": 429, "refused": 502, "closed": 502,
         "no-endpoint": 503, "redirect": 308, "fixed": 200, "endpoint": 422, "h2-endpoint": 422}
PATHS = sized(["owner-tls", "front"], ["owner", "owner-tls", "front", "front-tls"])


def reject_early(wire, _):
    wire.head()
    wire.send("HTTP/1.1 422 No\r\nTransfer-Encoding: chunked\r\nConnection: close\r\n\r\n2\r\nno\r\n0\r\n\r\n")


class EarlyEndpoint(Endpoint):
    def on_frame(self, request, kind, payload):
        if kind == h2.HEADERS:
            request.wire.send(headers(request.stream, status=422) + data(request.stream, b"no")
                              + reset(request.stream, h2.NO_ERROR))


@pytest.fixture(scope="module")
def site(module_site):
    opened = module_site(HttpSite)
    with contextlib.ExitStack() as stack:
        early, closing, early2 = (stack.enter_context(contextlib.closing(endpoint)).address for endpoint in (
            Script(reject_early), Script(lambda wire, _: wire.head()), EarlyEndpoint(lambda _: None)))

        def serve(*addresses, **policy):
            return opened.serve(*addresses, protocol="Http1", policy=policy)

        opened.hosts = {
            "auth": serve(early, auth={"basic": {"users": "ann:{PLAIN}pw"}}),
            "denied": serve(early, denyFrom=["127.0.0.0/8"]),
            "no-route": serve(early, path="/other"),
            "too-large": serve(stack.enter_context(contextlib.closing(Script())).address, limits={"bodyBytes": 1024}),
            "rate": serve(early, rateLimit={"requests": 1, "window": "1h"}),
            "refused": serve(f"127.0.0.1:{free_port()}"),
            "closed": serve(closing),
            "no-endpoint": serve(),
            "redirect": serve(to=None, redirect={"host": "other.test", "status": 308}),
            "fixed": serve(to=None, respond={"status": 200, "body": "ok"}),
            "endpoint": serve(early),
            "h2-endpoint": opened.serve(early2),
        }
        assert opened.owner.get(opened.hosts["rate"]).status == 422
        h3.enable(opened.owner)
        for size in (4, 40):
            (opened.folder / str(size)).write_bytes(bytes(size * MIB))
        yield opened


def port_of(site, path):
    node = getattr(site, path.removesuffix("-tls"))
    return node.https_port if path.endswith("-tls") else node.http_port


def post_with_urllib(site, path, host, body):
    """urllib always sends `Connection: close`, and chunks for an iterator."""

    class Handler(urllib.request.HTTPHandler):
        def http_open(self, request):
            return self.do_open(connect, request)

    def connect(*_, **__):
        connection = http.client.HTTPConnection("127.0.0.1", port_of(site, path), timeout=20 * SLOW)
        connection.connect()
        if path.endswith("-tls"):
            context = ssl.create_default_context(cadata=site.ca.pem)
            connection.sock = context.wrap_socket(connection.sock, server_hostname=host)
        return connection

    try:
        response = urllib.request.build_opener(Handler, urllib.request.ProxyHandler({})).open(f"http://{host}/", body)
    except urllib.error.HTTPError as error:
        response = error
    with response:
        assert response.read()
        return response.status


@pytest.mark.parametrize("path", PATHS)
@pytest.mark.parametrize("case", CASES)
def test_urllib(site, path, case):
    for body in (bytes(4 * MIB), iter([bytes(MIB)] * 4), *([bytes(40 * MIB)] if case in ("auth", "endpoint") else [])):
        assert post_with_urllib(site, path, site.hosts[case], body) == CASES[case]


@pytest.mark.parametrize("path", PATHS)
@pytest.mark.parametrize("options", ["--http1.1 -HExpect:", "--http1.1 -HExpect:100-continue",
                                     "--http2-prior-knowledge"])
def test_curl(site, path, options):
    port, scheme = port_of(site, path), "https" if path.endswith("-tls") else "http"
    uploads = [("auth", "40"), ("endpoint", "40"), *((case, "4") for case in CASES)]
    for case, body in sized([("auth", "4"), ("endpoint", "4")], uploads):
        host = site.hosts[case]
        done = subprocess.run(["curl", "-sSk", "--noproxy", "*", *options.split(), "-o", "/dev/null", "-w",
                               "%{http_code}", "--data-binary", f"@{site.folder / body}", "--resolve",
                               f"{host}:{port}:127.0.0.1", f"{scheme}://{host}:{port}/"],
                              capture_output=True, text=True, timeout=20 * SLOW)
        assert (case, done.stdout, done.stderr) == (case, str(CASES[case]), "")


@pytest.mark.parametrize("path", sized(["front"], ["owner", "front"]))
def test_http3(site, path):
    for case, status in CASES.items():
        with h3.connect(getattr(site, path), site.hosts[case]) as peer:
            stream = peer.open(method="POST", end=False)
            peer.write(stream, bytes(150_000))
            assert (case, peer.answer(stream)[0], stream.stopped) == (case, status, None)


@pytest.mark.parametrize("head,status", [("X: " + "x" * 40000, 431), ("Content-Length: 1", 400), ("Expect: x", 417)],
                         ids=["431", "400", "417"])
def test_a_refused_head(site, head, status):
    with contextlib.closing(dial(site.owner.http_port)) as wire:
        wire.send(f"POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: {16 * MIB}\r\n{head}\r\n\r\n")
        wire.send(bytes(16 * MIB))
        assert wire.response()[0] == status


@pytest.mark.parametrize("path", ["owner", "front"])
def test_an_aborted_early_response_arrives_as_far_as_it_goes(site, path):
    def abort(wire, _):
        wire.head()
        wire.send("HTTP/1.1 422 No\r\nContent-Length: 9\r\n\r\nno")

    with contextlib.closing(Script(abort)) as endpoint, contextlib.closing(dial(port_of(site, path))) as wire:
        host = site.serve(endpoint.address, protocol="Http1")
        wire.send(f"POST / HTTP/1.1\r\nHost: {host}\r\nContent-Length: {40 * MIB}\r\n\r\n")
        wire.send(bytes(40 * MIB))
        assert " 422 " in wire.head()[0] and wire.rest() == b"no"


@pytest.mark.long
@pytest.mark.timing
@pytest.mark.parametrize("version", ["1.1", "2", "3"])
@pytest.mark.parametrize("pause,limit", [(3, 30), (7, 5)], ids=["total", "idle"])
def test_the_rest_is_discarded_for_a_limited_time(site, version, pause, limit):
    host, began = site.hosts["auth"], time.monotonic()
    if version == "3":
        with h3.connect(site.owner, host) as peer:
            stream = peer.open("/", "POST", end=False)
            assert peer.answer(stream)[0] == 401

            def is_stopped():
                peer.write(stream, b"x", end=False)
                peer.ping()
                return stream.stopped == h3.NO_ERROR

            until(is_stopped, "the stream is stopped", 40, pause)
    elif version == "2":
        with contextlib.closing(h2.dial(site.owner.http_port)) as peer:
            stream = peer.open("/", "POST", host, end=False)
            assert peer.answer(stream)[0] == 401

            def is_over():
                peer.send(h2.frame(h2.DATA, 0, stream.number, b"x"))
                peer.ping()
                return stream.reset == h2.NO_ERROR

            until(is_over, "the stream is reset", 40, pause)
    else:
        with contextlib.closing(dial(site.owner.http_port)) as wire:
            wire.send(f"POST / HTTP/1.1\r\nHost: {host}\r\nContent-Length: {MIB}\r\n\r\n")
            assert wire.response()[0] == 401

            def is_reset():
                wire.send("x")
                return wire.sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)

            until(is_reset, "the connection is reset", 40, pause)
    assert limit - 1 < time.monotonic() - began < limit + 2 * pause + 1
