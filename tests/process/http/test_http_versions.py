"""One expected result for every combination of client and endpoint protocol, through an owner and a non-owner.

docs/reference/http.md lists the differences that the protocols require.
"""

import contextlib
import gzip
import itertools
import os
from dataclasses import dataclass, field

import pytest

from support import h2, h3
from support.h2_site import Endpoint, HttpSite, data, headers, reset
from support.proxy_driver import Script, dial
from support.size import SCALE

FRAMING = {"content-length", "transfer-encoding", "connection", "date"}
ADDED = {"host", "forwarded", "x-forwarded-for", "x-forwarded-host", "x-forwarded-port", "x-forwarded-proto",
         "skein-hops"}


@dataclass
class Message:
    """`start` is a status or a request line without its version. `sized` sends Content-Length."""

    start: int | str = 200
    fields: list = field(default_factory=list)
    body: bytes | None = None
    trailers: list = field(default_factory=list)
    sized: bool = False
    interim: list = field(default_factory=list)
    aborted: bool = False

    def head(self):
        return [*self.fields, *([("content-length", str(len(self.body)))] if self.sized else [])]

    def values(self, name):
        return [value for key, value in self.fields if key == name]

    def others(self, ignored=frozenset()):
        return [pair for pair in self.fields if pair[0] not in FRAMING | ignored | {"alt-svc"}]


def lines(pairs):
    return "".join(f"{name}: {value}\r\n" for name, value in pairs).encode() + b"\r\n"


def pairs_of(raw):
    return [(name.lower(), value.strip(" \t")) for name, _, value in
            (line.partition(":") for line in raw.decode().split("\r\n") if line)]


def encode_http1(first, message):
    head = first.encode() + b"\r\n"
    if message.body is None or (message.sized and not message.trailers):
        return head + lines(message.head()) + (message.body or b"")
    chunk = b"%x\r\n%s\r\n" % (len(message.body), message.body) if message.body else b""
    return (head + lines([*message.fields, ("transfer-encoding", "chunked")]) + chunk
            + (b"" if message.aborted else b"0\r\n" + lines(message.trailers)))


def read_http1(wire, bodiless=False):
    _, fields, raw = wire.head()
    first, _, rest = raw.partition(b"\r\n")
    message = Message(first.decode(), pairs_of(rest), b"")
    if bodiless or first[9:12] in (b"204", b"304"):
        return message
    try:
        message.body, trailers = wire.chunks() if "transfer-encoding" in fields else (wire.body(fields), b"")
        message.trailers = pairs_of(trailers)
    except (EOFError, ConnectionError):
        message.aborted = True
    return message


class Link:
    """A client and an endpoint. `exchange` returns the request that arrived, or None, and the response."""

    def __init__(self, site, path, client, protocol):
        self.site, self.port, self.protocol = site, getattr(site, path).http_port, protocol
        self.ask = self.ask_http1 if client == "Http1" else self.ask_stream
        self.node, self.proto = getattr(site, path), h3 if client == "Http3" else h2
        self.endpoint = (Endpoint(self.respond_http2, {h2.INITIAL_WINDOW: 1 << 24}) if protocol == "Http2"
                         else Script(self.serve_http1))
        self.host = self.route()
        self.seen = self.reply = None

    def route(self, **policy):
        return self.site.serve(self.endpoint.address, protocol=self.protocol, policy=policy)

    def exchange(self, request=None, reply=None, host=None):
        self.seen, self.reply = None, reply or Message(body=b"ok", sized=True)
        response = self.ask(request or Message("GET /"), host or self.host)
        return self.seen, response

    def serve_http1(self, wire, _):
        while not (request := read_http1(wire)).aborted:
            request.start = request.start.removesuffix(" HTTP/1.1")
            self.seen, reply = request, self.reply
            for message in (*reply.interim, reply):
                empty = message.body is None and message.start not in (100, 103, 204, 304) and not message.fields
                wire.send(encode_http1(f"HTTP/1.1 {message.start} X",
                                       Message(message.start, body=b"", sized=True) if empty else message))
            if reply.aborted:
                return

    def respond_http2(self, request):
        head, *trailers = request.blocks
        fields = [("host", request.fields[":authority"]), *(pair for pair in head if pair[0][0] != ":")]
        self.seen = Message(f"{request.fields[':method']} {request.fields[':path']}", fields, request.body,
                            sum(trailers, []))
        reply, stream = self.reply, request.stream
        frames = [headers(stream, *message.fields, status=message.start) for message in reply.interim]
        frames.append(headers(stream, *reply.head(), status=reply.start, end=reply.body is None))
        if reply.body is not None:
            frames += [data(stream, reply.body[at:at + h2.FRAME_BYTES], False)
                       for at in range(0, len(reply.body), h2.FRAME_BYTES)]
            frames.append(reset(stream, h2.INTERNAL_ERROR) if reply.aborted else
                          headers(stream, *reply.trailers, status=None, end=True) if reply.trailers else
                          data(stream, b""))
        return b"".join(frames)

    def ask_http1(self, request, host):
        with contextlib.closing(dial(self.port)) as wire:
            wire.send(encode_http1(f"{request.start} HTTP/1.1\r\nHost: {host}", request))
            interim = []
            while True:
                response = read_http1(wire, request.start.startswith("HEAD"))
                response.start = int(response.start.split()[1])
                if response.start >= 200:
                    response.interim = interim
                    return response
                interim.append((response.start, response.fields))

    def ask_stream(self, request, host):
        with contextlib.closing(self.proto.connect(self.node, host.strip())) as peer:
            method, target = request.start.split(" ", 1)
            stream = peer.open(target, method, host, request.head(), end=request.body is None)
            if request.body is not None:
                peer.write(stream, request.body, end=not request.trailers)
            if request.trailers:
                peer.head(request.trailers, stream=stream)
            peer.until(lambda: stream.over)
            return Message(stream.status, stream.pairs[1:], bytes(stream.body), stream.trailers or [],
                           interim=[(int(pairs[0][1]), pairs[1:]) for pairs in stream.interim],
                           aborted=not stream.ended)


@pytest.fixture(scope="module")
def site(module_site):
    opened = module_site(HttpSite)
    h3.enable(opened.owner)
    return opened


@pytest.fixture(scope="module", ids="-".join, params=(
    [("front", "Http1", "Http1"), ("owner", "Http1", "Http2"), ("owner", "Http2", "Http1"),
     ("front", "Http2", "Http2"), ("front", "Http3", "Http1")] if not SCALE else
    itertools.product(["owner", "front"], ["Http1", "Http2", "Http3"], ["Http1", "Http2"])))
def link(request, site):
    made = Link(site, *request.param)
    with contextlib.closing(made.endpoint):
        yield made


def test_methods_and_targets_are_forwarded_unchanged(link):
    for start in ("GET /", "DELETE /a?", "PATCH /a%2Fb;c?d=%20&e=/../", "PROPFIND //a//", "get /", "OPTIONS *",
                  "POST /", "GET /b\u00fcro?\u6771", "GET /" + "a" * 8000, "TRACE /"):
        seen, response = link.exchange(Message(start))
        assert (response.start, seen and seen.start) == (200, start)
        assert seen.body == b"" and not seen.values("transfer-encoding")


def test_invalid_requests_get_the_same_status(link):
    for request, status in (
            (Message("GET /%zz"), 400), (Message("GET /a/../b"), 400), (Message("GET /a b"), 400),
            (Message("GET /a "), 400), (Message("GET /a\x7f"), 400), (Message("G(T /"), 400),
            (Message("GET /" + "a" * 9000), 414), (Message("GET /", [("a", "b\x01")]), 400),
            (Message("GET /", [("a", "b" * 33000)]), 431), (Message("GET /", [("a", "b")] * 128), 431),
            (Message("GET /", [("expect", "x")]), 417), (Message("GET /", [("host", "other.test")]), 400),
            (Message("POST /", [("content-length", "+1")]), 400),
            (Message("POST /", [("content-length", "0")] * 2), 400),
            (Message("TRACE /", [("max-forwards", "0")]), 405),
            (Message("POST /", body=b"x", trailers=[("a", "b")] * 65), 431),
            (Message("POST /", body=b"x", trailers=[("a", "b" * 9000)]), 431),
            (Message("POST /", body=b"x", trailers=[("a", "b" * 40000)]), 431)):
        seen, response = link.exchange(request)
        assert (seen, response.start) == (None, status), repr(request)[:100]


def test_fields_keep_their_order_and_values(link):
    fields = [("x-a", "1"), ("x-empty", ""), ("x-a", "2"), ("x_b", "a\t b"), ("x-utf8", "Z\u00fcrich"),
              ("x-large", "v" * 20000), ("set-cookie", "a=1"), ("set-cookie", "b=2"), ("priority", "u=1"),
              *((f"x-{i}", "1") for i in range(100)), ("cookie", "a=1; b=2")]
    seen, response = link.exchange(Message("GET /", fields), Message(200, [*fields, ("cookie", "c")], b""))
    assert seen.others(ADDED) == fields and seen.values("host") == [link.host]
    assert response.others() == [*fields, ("cookie", "c")] and len(response.values("date")) == 1


def test_whitespace_around_values_is_trimmed(link):
    padded = [("x-a", "1 "), ("x-b", " \t2"), ("x-c", "\t3 4\t "), ("x-d", "  ")]
    trimmed = [(name, value.strip()) for name, value in padded]
    seen, response = link.exchange(Message("POST /", padded, b"x", padded), Message(200, padded, b"x", padded),
                                   link.host + " ")
    assert response.start == 200
    assert seen.others(ADDED) == seen.trailers == response.others() == response.trailers == trimmed


def test_hop_by_hop_and_forwarded_fields(link):
    hop = [("proxy", "x"), ("http2-settings", "x"), ("skein-forwarded", "x")]
    seen, response = link.exchange(Message("GET /", [*hop, ("te", "trailers"), ("trailer", "x"),
                                                     ("x-forwarded-for", "192.0.2.1")]), Message(200, hop, b""))
    assert seen.others(ADDED) == [("te", "trailers")] and response.others() == []
    assert ", ".join(seen.values("x-forwarded-for")) == "127.0.0.1"
    assert seen.values("x-forwarded-proto") == [link.proto.SCHEME] and seen.values("x-forwarded-host") == [link.host]


@pytest.mark.parametrize("sized", [True, False])
def test_bodies(link, sized):
    for method, size in (("POST", 0), ("GET", 1), ("PUT", 65535), ("DELETE", 65536), ("POST", 250000)):
        body = os.urandom(size)
        seen, response = link.exchange(Message(f"{method} /", body=body, sized=sized), Message(body=body, sized=sized))
        assert seen.body == response.body == body and not response.aborted
        if size:
            assert seen.values("content-length") == response.values("content-length") == [str(size)] * sized


def test_statuses(link):
    for status in (201, 205, 206, 299, 301, 404, 421, 500, 599, 600, 999):
        response = link.exchange(reply=Message(status))[1]
        assert (response.start, response.body, response.aborted) == (status, b"", False)


def test_responses_without_a_body(link):
    length = [("content-length", "1234")]
    for method, status, fields, expected in (("HEAD", 200, length, ["1234"]), ("HEAD", 200, [("a", "b")], []),
                                             ("GET", 304, length, ["1234"]), ("GET", 204, [], []),
                                             ("GET", 204, [("content-length", "0")], [])):
        response = link.exchange(Message(f"{method} /"), Message(status, fields))[1]
        assert (response.start, response.body, response.values("content-length")) == (status, b"", expected)
        assert not response.aborted


def test_interim_responses(link):
    hints = [("link", "</a.css>")]
    seen, response = link.exchange(Message("POST /", [("expect", "100-continue")], b"x", sized=True),
                                   Message(body=b"ok", interim=[Message(100), Message(103, hints)]))
    assert seen.values("expect") == ["100-continue"]
    assert (response.interim, response.body) == ([(100, []), (103, hints)], b"ok")


def test_invalid_responses_become_502(link):
    for reply in (Message(200, [("a", "b\x00")], b""), Message(200, [("a b", "c")], b""), Message(101),
                  Message("099"), Message(200, [("content-length", "x")]), Message(200, [("a", "b" * 30000)] * 3, b""),
                  Message(200, [("content-length", "0"), ("content-length", "1")]),
                  Message(200, [("a", "b")] * 1100, b"")):
        assert link.exchange(reply=reply)[1].start == 502, repr(reply)[:100]


def test_an_aborted_response_is_visibly_incomplete(link):
    assert link.exchange(reply=Message(body=b"part", aborted=True))[1].aborted


@pytest.mark.parametrize("body,sized", [(b"", False), (b"x", False), (b"x", True)])
def test_announced_trailers(link, body, sized):
    announced, trailers = [("trailer", "x-sum")], [("x-sum", "1"), ("x-sum", "2")]
    seen, response = link.exchange(Message("POST /", announced, body, trailers, sized),
                                   Message(200, announced, body, trailers, sized))
    for message in (seen, response):
        assert (message.values("trailer"), message.body, message.trailers) == (["x-sum"], body, trailers)


@pytest.mark.parametrize("content_type", ["application/grpc", "text/plain"])
def test_response_trailers_pass_whatever_their_name(link, content_type):
    trailers = [(name, "1") for name in (
        "x-request-id retry-after set-cookie authorization location cookie cookie date host content-type via "
        "x-forwarded-for proxy origin trailer").split()] + [("x-large", "v" * 30000), *[("a", "b")] * 100]
    fields = [("content-type", content_type)]
    response = link.exchange(Message("POST /", fields, b"x"),
                             Message(200, fields, b"x", [("content-length", "7"), *trailers]))[1]
    assert response.trailers == trailers and response.others() == fields


def test_request_trailers_carry_no_framing_routing_or_identity(link):
    trailers = [(name, "1") for name in (
        "content-length host authorization proxy-authorization cookie forwarded x-forwarded-for x_forwarded_for "
        "x-forwarded-user x-real-ip x-ssl-client-dn x_ssl_client_cn x-request-id skein-forwarded x-sum").split()]
    assert link.exchange(Message("POST /", body=b"x", trailers=trailers))[0].trailers == [("x-sum", "1")]


def test_route_policies(link):
    host = link.route(limits={"bodyBytes": 1024}, compression={}, headers={
        "request": [{"action": "Set", "name": "X-In", "value": "1"}],
        "response": [{"action": "Delete", "name": "X-Out"}]})
    text = b"text " * 1000
    reply = Message(200, [("content-type", "text/plain"), ("x-out", "1")], text, sized=True)
    seen, response = link.exchange(Message("GET /", [("accept-encoding", "gzip"), ("x-in", "0")]), reply, host)
    assert seen.values("x-in") == ["1"] and not response.values("x-out") and gzip.decompress(response.body) == text
    for sized in (True, False):
        seen, response = link.exchange(Message("POST /", body=text, sized=sized), host=host)
        assert (seen, response.start) == (None, 413)
