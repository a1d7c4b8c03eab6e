"""RFC 9113 error handling, and the settings for HTTP/2 clients."""

import ctypes
import json
import ssl

import pytest

from support import h2
from support.api import documents, route
from support.edge import Edge
from support.h2 import frame
from support.wait import until

GET = [(":method", "GET"), (":scheme", "http"), (":authority", "a.test"), (":path", "/")]
BLOCK = h2.hpack.Encoder().encode(GET)
WHOLE = h2.END_HEADERS | h2.END_STREAM
# From version 1.66, nghttp2 refuses to reset a closed stream.
RESETS_CLOSED = not ctypes.CDLL("libnghttp2.so.14").nghttp2_version(0x014200)


@pytest.fixture(name="edge", scope="module")
def fixture_edge(tmp_path_factory):
    with Edge(tmp_path_factory.mktemp("edge")) as edge:
        edge.handlers["/hang"] = lambda wire, _: wire.rest()
        yield edge


@pytest.fixture(name="peer")
def fixture_peer(edge):
    """Stream 1 was skipped, 3 is complete, the client has reset 5, and 7 waits for its response."""
    peer = edge.http2()
    peer.next = 3
    assert peer.ask()[0] == 200
    peer.reset(peer.open("/hang", "POST", end=False))
    peer.open("/hang")
    peer.ping()
    return peer


CONNECTION_ERRORS = {
    "lower-stream-id": (frame(h2.HEADERS, WHOLE, 1, BLOCK), h2.PROTOCOL_ERROR),
    "headers-on-closed": (frame(h2.HEADERS, WHOLE, 3, BLOCK), h2.STREAM_CLOSED),
    "headers-after-reset": (frame(h2.HEADERS, WHOLE, 5, BLOCK), h2.STREAM_CLOSED),
    "headers-on-half-closed": (frame(h2.HEADERS, WHOLE, 7, BLOCK), h2.STREAM_CLOSED),
    "priority-on-connection": (frame(h2.PRIORITY, 0, 0, b"\0\0\0\3\1"), h2.PROTOCOL_ERROR),
    "priority-too-short": (frame(h2.PRIORITY, 0, 7, bytes(4)), h2.FRAME_SIZE_ERROR),
    "priority-on-itself": (frame(h2.PRIORITY, 0, 7, b"\0\0\0\7\1"), h2.PROTOCOL_ERROR),
    "headers-on-itself": (frame(h2.HEADERS, WHOLE | h2.PRIORITIZED, 9, b"\0\0\0\x09\1" + BLOCK), h2.PROTOCOL_ERROR),
}


@pytest.mark.parametrize("name", CONNECTION_ERRORS)
def test_connection_errors(peer, name):
    data, code = CONNECTION_ERRORS[name]
    peer.send(data)
    assert peer.until(lambda: peer.goaway) == (7, code)


@pytest.mark.parametrize("number", [3, 5])
def test_data_on_a_closed_stream_is_a_stream_error(peer, number):
    peer.send(frame(h2.DATA, 0, number, b"late"))
    assert peer.ask()[0] == 200
    assert peer.streams[number].reset == (h2.STREAM_CLOSED if RESETS_CLOSED else None)


def test_frames_that_may_follow_a_close_are_ignored(edge, peer):
    stream = peer.open("/malformed", "POST", fields=[("connection", "close")], end=False)
    assert peer.until(lambda: stream.reset) == h2.PROTOCOL_ERROR
    peer.send(frame(h2.DATA, 0, stream.number, b"in flight"))
    peer.head([("x-trailer", "1")], stream=stream)
    peer.send(h2.window_update(3, 1) + frame(h2.PRIORITY, 0, 3, bytes(5)) + frame(h2.RST_STREAM, 0, 3, bytes(4)))
    assert peer.ask()[0] == 200 and peer.goaway is None and stream.reset == h2.PROTOCOL_ERROR
    record = edge.logged("/malformed")
    assert (record["method"], record["host"], record["status"]) == ("POST", "a.test", 400)


def test_trailers_must_end_the_stream(peer):
    stream = peer.open("/hang", "POST", end=False)
    peer.head([("x-trailer", "1")], end=False, stream=stream)
    assert peer.until(lambda: stream.reset) == h2.PROTOCOL_ERROR
    assert peer.ask()[0] == 200


def test_priority_header_orders_responses(edge):
    peer = h2.Peer(edge.connect(), window=0)
    streams = [peer.open(host="none.test", fields=[("priority", value)]) for value in ("u=5", "i, u=1", "u=9")]
    peer.until(lambda: all(stream.pairs for stream in streams))
    for stream in streams:
        stream.credit = h2.WINDOW
    peer.send(h2.settings({h2.INITIAL_WINDOW: h2.WINDOW}))
    for count, position in enumerate((1, 2, 0), 1):
        peer.answer(streams[position])
        assert sum(stream.ended for stream in streams) == count


def test_priority_updates_override_the_header(edge):
    def update(number, value):
        peer.send(h2.frame(h2.PRIORITY_UPDATE, payload=number.to_bytes(4, "big") + value))

    peer = h2.Peer(edge.connect(), window=0)
    update(5, b"u=0")  # before its request
    streams = [peer.open(host="none.test", fields=[("priority", value)]) for value in ("u=3", "u=4", "u=5")]
    update(3, b"u=1")
    update(1, b"u=0, " + b"x" * 100)  # too long
    peer.until(lambda: all(stream.pairs for stream in streams))
    for stream in streams:
        stream.credit = h2.WINDOW
    peer.send(h2.settings({h2.INITIAL_WINDOW: h2.WINDOW}))
    for count, stream in enumerate(reversed(streams), 1):
        peer.answer(stream)
        assert sum(stream.ended for stream in streams) == count
    update(0, b"u=1")
    assert peer.end() == h2.PROTOCOL_ERROR


@pytest.mark.parametrize("limit", [2, 150])
def test_stream_limit(edge, limit):
    def announced():
        peer = edge.http2()
        peer.ping()
        return peer.settings[h2.STREAMS_MAX]

    edge.node.api.put("settings", "default", {"limits": {"http2Streams": limit}})
    until(lambda: announced() == limit, "the limit is announced")
    peer = edge.http2()
    *accepted, excess = [peer.open(host="none.test", method="POST", end=False) for _ in range(limit + 1)]
    assert peer.until(lambda: excess.reset) == h2.REFUSED_STREAM
    assert {peer.answer(stream)[0] for stream in accepted} == {404}
    edge.node.api.put("settings", "default", {})
    until(lambda: announced() == 100, "the default is back")


def test_http2_per_route(edge):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_alpn_protocols(["h2", "http/1.1"])

    def connect(host):
        sock = edge.connect(address=("127.0.0.1", edge.https_port))
        return edge.enter_context(context.wrap_socket(sock, server_hostname=host))

    def apply(name, http2, **spec):
        edge.node.api.apply(documents(route(name, "b.test", "web", tls={"termination": "Edge", "http2": http2},
                                            **spec)))

    def expect(*protocols):
        until(lambda: tuple(connect(host).selected_alpn_protocol() for host in ("a.test", "b.test")) == protocols,
              f"ALPN selects {protocols}")

    earlier = h2.Peer(connect("b.test"))
    apply("first", False)
    apply("second", True, path="/second")
    until(lambda: "tls.http2 has no effect" in json.dumps(edge.node.api.get("routes", "second")), "the warning")
    expect("h2", "http/1.1")
    assert h2.Peer(connect("a.test")).ask(host="b.test", scheme="https")[0] == 421
    assert earlier.ask(host="b.test", scheme="https")[0] == 200
    edge.node.api.put("settings", "default", {"tls": {"http2": False}})
    apply("first", True)
    expect("http/1.1", "h2")
    edge.node.api.put("settings", "default", {})
    expect("h2", "h2")
