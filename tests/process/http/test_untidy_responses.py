"""Malformed responses that other proxies serve reach clients in canonical form, and count in health checks."""

import re
import shutil

import pytest

from process.http import untidy
from process.http.untidy import BODY, CHUNKED, CHUNKS, LENGTH, response
from support import h2
from support.api import backend
from support.proxy_driver import Script, dial, get
from support.wait import until

FIELDS = rb"([\w-]+:[\t -~\x80-\xff]*\r\n)*\r\n"
CANONICAL = re.compile(rb"(HTTP/1\.1 \d{3} [\t -~\x80-\xff]*\r\n%s)+(hello|5\r\nhello\r\n0\r\n%s)?" % (FIELDS, FIELDS))
CACHEABLE = b"Cache-Control: max-age=600"
MIXED = {
    "status line": response(LENGTH, CACHEABLE).replace(b"\r\n", b"\n", 1),
    "last field": response(LENGTH, CACHEABLE).replace(b"\r\n\r\n", b"\n\r\n"),
    "empty line": response(LENGTH, CACHEABLE).replace(b"\r\n\r\n", b"\r\n\n"),
    "all but the empty line": response(LENGTH, CACHEABLE).replace(b"\r\n", b"\n", 3),
    "interim head": b"HTTP/1.1 103 Hints\n\n" + response(LENGTH, CACHEABLE),
    "interim status line": b"HTTP/1.1 103 Hints\n\r\n" + response(LENGTH, CACHEABLE),
    "all but the interim head": b"HTTP/1.1 103 Hints\r\n\r\n" + response(LENGTH, CACHEABLE).replace(b"\r", b""),
    "chunk size": response(CHUNKED, CACHEABLE, body=b"5\nhello\r\n0\r\n\r\n"),
    "chunk data": response(CHUNKED, CACHEABLE, body=b"5\r\nhello\n0\r\n\r\n"),
    "trailer": response(CHUNKED, CACHEABLE, body=b"5\r\nhello\r\n0\r\nA: 1\nB: 2\r\n\r\n"),
    "malformed trailer": response(CHUNKED, CACHEABLE, body=b"5\r\nhello\r\n0\r\nA: \1\nB: 2\r\n\r\n"),
    "last line": response(CHUNKED, CACHEABLE, body=b"5\r\nhello\r\n0\r\n\n"),
}
UNIFORM = {
    "line feeds": (b"HTTP/1.1 103 Hints\r\n\r\n" + response(CHUNKED, CACHEABLE, body=CHUNKS)).replace(b"\r", b""),
    "other repairs": response(CHUNKED, CACHEABLE, body=b"5 \r\nhello\r\n0\r\nno colon\r\n\r\n"),
}


def serve(site, raw, **spec):
    origin = site.closing(Script(answer=raw))
    return site.serve(origin.address, protocol="Http1", **spec), origin


def served_by_skein(site, origin, **spec):
    host = site.serve(origin.address, protocol="Http1", **spec)
    served = set()
    for index, raw in enumerate(untidy.RESPONSES):
        received = untidy.fetch(site.owner.http_port, host, f"/{index}")
        if untidy.is_served(received):
            assert CANONICAL.fullmatch(received), raw
            assert len(re.findall(rb"(?i)\n(content-length|transfer-encoding):", received)) <= 1, raw
            served.add(raw)
    return served


def test_all_that_is_served_is_canonical(site):
    assert len(served_by_skein(site, site.closing(untidy.Origin()), lenientResponses=True)) > 500


@pytest.mark.scale
@pytest.mark.skipif(not all(map(shutil.which, untidy.PEERS)), reason="needs nginx, HAProxy and Caddy")
def test_all_that_three_peers_serve_is_served(site):
    origin = site.closing(untidy.Origin())
    common = set.intersection(*(untidy.served_by(peer, origin) for peer in untidy.PEERS))
    assert len(common) > 100
    assert common - served_by_skein(site, origin) == set()


@pytest.mark.parametrize("raw", [response(LENGTH).replace(b"\r", b""), response(LENGTH, LENGTH),
                                 b"HTTP/1.1 103 Hints\n\n" + response(LENGTH),
                                 response(CHUNKED, body=b"5\nhello\n0\n\n")])
def test_only_the_endpoint_loses_its_connection(site, raw):
    host, origin = serve(site, raw)
    wire = site.closing(dial(site.front.http_port))
    assert [get(wire, host=host)[::2] for _ in range(2)] == [(200, BODY)] * 2
    assert site.closing(h2.connect(site.owner)).ask(host=host)[::2] == (200, BODY)
    assert origin.accepted == 3


@pytest.mark.parametrize("raw", [response(b"Content-Length: +5"), response(LENGTH, b"X: a\r\n b"),
                                 b"\r\n" + response(LENGTH),
                                 response(CHUNKED, body=CHUNKS[:-2])])
def test_the_log_names_the_option(site, raw):
    origin = site.closing(Script(lambda wire, _: wire.head() and wire.send(raw)))
    host = site.serve(origin.address, protocol="Http1")
    assert not untidy.is_served(untidy.fetch(site.owner.http_port, host, "/"))
    assert "lenientResponses" in site.logged(host)[0]["cause"]
    site.set_backend(host, origin.address, protocol="Http1", lenientResponses=True)
    assert site.owner.get(host).body == BODY


@pytest.mark.parametrize("field", [b"Content-Length: 4", b"Content-Length : 4", b"Content-Length: x",
                                   b"Transfer-Encoding: gzip"])
def test_no_option_accepts_two_lengths(site, field):
    host, _ = serve(site, response(LENGTH, field), lenientResponses=True)
    assert site.owner.get(host).status == 502


@pytest.mark.parametrize("raw, fetches", [
    (response(LENGTH, LENGTH, CACHEABLE).replace(b"\r", b""), 1), (response(LENGTH, b"X: a\n" + CACHEABLE), 2),
    (response(LENGTH, CHUNKED, CACHEABLE, body=CHUNKS), 2), (response(LENGTH, CACHEABLE + b", private\1"), 2),
    (response(LENGTH, CACHEABLE, b"Vary Cookie"), 2),
    (response(b"X: a\n" + LENGTH + b"\n" + CACHEABLE + b"\n\n" + BODY), 2)])
def test_the_cache_stores_no_guess(site, raw, fetches):
    host, origin = serve(site, raw, lenientResponses=True, policy={"cache": {}})
    assert [site.owner.get(host).body for _ in range(2)] == [BODY] * 2
    assert len(origin.requests) == fetches


def test_the_cache_stores_no_response_that_mixes_line_ends(site):
    host, origin = serve(site, b"", policy={"cache": {}})
    stored = set()
    for index, (name, origin.answer) in enumerate((MIXED | UNIFORM).items()):
        origin.requests.clear()
        wire = site.closing(dial(site.front.http_port))
        assert [get(wire, f"/{index}", host)[::2] for _ in range(2)] == [(200, BODY)] * 2, name
        if len(origin.requests) == 1:
            stored.add(name)
    assert stored == set(UNIFORM)


def test_an_auth_service_that_mixes_line_ends_needs_the_option(site):
    service = site.closing(Script())
    site.apply(backend("mixing", service.address))
    host, _ = serve(site, response(LENGTH), policy={"auth": {"forward": {"backend": "mixing", "timeout": "1m"}}})

    def accepted():
        return {name for name, service.answer in (MIXED | UNIFORM).items() if site.front.get(host).status == 200}

    assert accepted() == set(UNIFORM)
    site.apply(backend("mixing", service.address, lenientResponses=True))
    assert accepted() == set(MIXED | UNIFORM)


@pytest.mark.parametrize("raw, is_lenient", [(b"HTTP/1.1 200 OK\r\n\n", False), (response(b"no colon"), True)])
def test_health_checks(site, raw, is_lenient):
    check = {"type": "Http", "interval": "100ms", "rise": 1, "fall": 1}
    host, origin = serve(site, raw.replace(b"200", b"503"), healthCheck=check, lenientResponses=is_lenient)
    site.wait_available(host, 0)
    origin.answer = raw
    site.wait_available(host, 1)
    if is_lenient:
        site.set_backend(host, origin.address, protocol="Http1", healthCheck=check)
        until(lambda: "lenientResponses" in site.owner.log(), "the log names the option")


def test_forward_auth_takes_no_identity_from_an_echoed_line_feed(site):
    service = site.closing(Script(answer=b"HTTP/1.1 204 OK\r\nX-Name: a\nX-User: admin\r\n\r\n"))
    site.apply(backend("echoing", service.address))
    auth = {"forward": {"backend": "echoing", "timeout": "1m", "responseHeaders": ["X-User"]}}
    host, origin = serve(site, response(LENGTH), policy={"auth": auth})
    assert site.owner.get(host).status >= 500
    assert service.requests and not origin.requests


def test_forward_auth_keeps_names_apart(site):
    service = site.closing(Script(answer=b"HTTP/1.1 204 OK\nX-User: admin\x0b\n\n"))
    site.apply(backend("service", service.address))
    auth = {"forward": {"backend": "service", "timeout": "1m", "responseHeaders": ["X-User"]}}
    host, origin = serve(site, response(LENGTH), policy={"auth": auth})
    assert site.owner.get(host).status == 200
    assert origin.requests[0][1]["x-user"] == "admin%0B"
