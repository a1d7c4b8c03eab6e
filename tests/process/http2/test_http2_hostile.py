"""Clients of HTTP/2 that keep no rule: nothing of it reaches an endpoint, others are served on, and it
costs nothing that lasts.
"""

import random
import struct
import threading

import pytest

from support import h2, h3
from support.chaos import is_sanitized
from support.client import end_sending
from support.h2 import frame
from support.origin import Nginx
from support.proxy_driver import Script
from support.wait import SLOW, until

pytestmark = pytest.mark.smoke

GET = [(":method", "GET"), (":scheme", "http"), (":authority", "a.test"), (":path", "/")]
POST = [(":method", "POST"), *GET[1:]]
MEMORY_KIB = 6 * 1024
HEADER_TIMEOUT_MS = 60000  # it also limits the time from the handshake to the first request


@pytest.fixture(scope="module")
def driver(tmp_path_factory):
    """a.test is a script, b.test a server that bears a thousand connections at once."""
    nginx = Nginx(tmp_path_factory.mktemp("origin"), "nginx")
    driver = h3.Driver(workers=1, client_header_ms=HEADER_TIMEOUT_MS, client_ms=3000)
    driver.backend("nginx", nginx)
    driver.rule("/", "nginx")
    driver.host("b.test")
    yield driver
    driver.close()
    nginx.close()


@pytest.fixture
def node(driver, request):
    """The data plane; after the test it must serve as before, and be as small as before."""
    origin = Script()  # a shared one could record a request of the previous test late
    request.addfinalizer(origin.close)
    driver.serve(origin)
    witness = h2.dial(driver.port)
    assert witness.ask("/witness")[0] == 200
    peers = [witness]

    def dial(proto=h2, **more):
        peers.append(proto.connect(driver, **more))
        return peers[-1]

    before = driver.memory_kib()
    driver.origin, driver.dial = origin, dial
    yield driver
    try:
        assert witness.goaway is None and witness.ask("/witness")[0] == 200
    finally:
        for peer in peers:
            peer.close()
    until(lambda: driver.connections() == 0, "its connections are gone")
    assert driver.memory_kib() - before < MEMORY_KIB or is_sanitized(driver)


def seen(driver):
    """What reached the endpoint, but for the witness."""
    return [request for request in driver.origin.requests if "/witness" not in request[0]]


def replaced(name, *values):
    """GET with these values of a field instead of its own."""
    found = []
    for pair in GET:
        found += [(name, value) for value in values] if pair[0] == name else [pair]
    return found


def refused(peer, stream):
    """400, or a reset: then the code."""
    try:
        return peer.answer(stream)[0]
    except h2.Reset as reset:
        return reset.args[0]


# ---- heads ----

HEADS = {
    # What would be other lines, other words or other requests in HTTP/1.1.
    "upper-case": [*GET, ("X-Name", "1")],
    "name-crlf": [*GET, ("x\r\ny", "1")],
    "name-lf": [*GET, ("x\ny", "1")],
    "name-nul": [*GET, ("x\0", "1")],
    "name-colon": [*GET, ("x:y", "1")],
    "name-blank": [*GET, ("x y", "1")],
    "name-blank-behind": [*GET, ("content-length ", "5")],
    "name-high": [*GET, (b"x\xe9", "1")],
    "name-empty": [*GET, ("", "1")],
    "value-crlf": [*GET, ("x", "1\r\ntransfer-encoding: chunked")],
    "value-request": [*GET, ("x", "1\r\n\r\nGET /smuggled HTTP/1.1\r\nhost: a.test\r\n\r\n")],
    "value-lf": [*GET, ("x", "1\ny: 2")],
    "value-cr": [*GET, ("x", "1\ry: 2")],
    "value-nul": [*GET, ("x", "1\0")],
    "cookie-crlf": [*GET, ("cookie", "a=1"), ("cookie", "b\r\nx: y")],
    "method-line": replaced(":method", "GET / HTTP/1.1\r\nhost: a.test\r\n\r\nGET"),
    "method-blank": replaced(":method", "GET /other"),
    "method-empty": replaced(":method", ""),
    "path-line": replaced(":path", "/ HTTP/1.1\r\nx: y"),
    "path-blank": replaced(":path", "/ HTTP/1.1"),
    "path-tab": replaced(":path", "/\tx"),
    "path-nul": replaced(":path", "/\0"),
    "path-empty": replaced(":path", ""),
    "path-without-slash": replaced(":path", "x"),
    "path-absolute": replaced(":path", "http://other.test/"),
    "path-asterisk": replaced(":path", "*"),
    "authority-line": replaced(":authority", "a.test\r\nx: y"),
    "authority-blank": replaced(":authority", "a.test b"),
    "authority-user": replaced(":authority", "me@a.test"),
    "authority-path": replaced(":authority", "a.test/x"),
    "authority-empty": replaced(":authority", ""),
    "scheme-line": replaced(":scheme", "http\r\nx: y"),
    "scheme-url": replaced(":scheme", "http://other.test/?"),
    # Which of two would count?
    "two-methods": replaced(":method", "GET", "POST"),
    "two-paths": replaced(":path", "/", "/other"),
    "two-authorities": replaced(":authority", "a.test", "other.test"),
    "two-schemes": replaced(":scheme", "http", "https"),
    "two-hosts": [*replaced(":authority"), ("host", "a.test"), ("host", "other.test")],
    "host-is-another": [*GET, ("host", "other.test")],
    "two-lengths": [*POST, ("content-length", "1"), ("content-length", "2")],
    "no-method": replaced(":method"),
    "no-path": replaced(":path"),
    "no-scheme": replaced(":scheme"),
    "no-authority": replaced(":authority"),
    "pseudo-behind": [*GET[:3], ("x", "1"), GET[3]],
    "pseudo-unknown": [*GET, (":x", "1")],
    "pseudo-of-answers": [*GET, (":status", "200")],
    "pseudo-protocol": [(":protocol", "websocket"), *GET],
    # RFC 9113 8.2.2: of connections, which end here.
    "connection": [*GET, ("connection", "close")],
    "keep-alive": [*GET, ("keep-alive", "timeout=5")],
    "proxy-connection": [*GET, ("proxy-connection", "keep-alive")],
    "transfer-encoding": [*POST, ("transfer-encoding", "chunked")],
    "upgrade": [*GET, ("upgrade", "websocket")],
    "te": [*GET, ("te", "gzip")],
    # Lengths that are none, or that end with the head.
    "length-sign": [*POST, ("content-length", "+5")],
    "length-negative": [*POST, ("content-length", "-1")],
    "length-list": [*POST, ("content-length", "5, 5, 6")],
    "length-word": [*POST, ("content-length", "five")],
    "length-endless": [*POST, ("content-length", "9" * 40)],
    "length-without-body": [*POST, ("content-length", "5")],
}


@pytest.mark.parametrize("plain", [False, True], ids=["huffman", "plain"])
@pytest.mark.parametrize("name", HEADS)
def test_heads_that_are_none(node, name, plain):
    peer = node.dial()
    encode = peer.encoder.encode
    peer.encoder.encode = lambda pairs: encode(pairs, huffman=not plain)
    assert refused(peer, peer.head(HEADS[name])) in (400, h2.PROTOCOL_ERROR)
    assert peer.ask("/after")[0] == 200, "a fault of one request is none of the connection"
    assert [line for line, _, _ in seen(node)] == ["GET /after HTTP/1.1"]


def test_malformed_heads_over_http3(node):
    peer = node.dial(h3)
    for name, pairs in HEADS.items():
        pairs = [(":scheme", "https") if pair == (":scheme", "http") else pair for pair in pairs]
        assert refused(peer, peer.head(pairs)) in (400, h3.MALFORMED), name
    assert peer.ask("/after")[0] == 200
    assert [line for line, _, _ in seen(node)] == ["GET /after HTTP/1.1"]


@pytest.mark.parametrize("length, sent", [(5, b"abc"), (2, b"abc"), (3, b"")])
def test_bodies_of_another_length(node, proto, length, sent):
    peer = node.dial(proto)
    stream = peer.head([*POST, ("content-length", str(length))], end=False)
    peer.write(stream, sent)
    assert refused(peer, stream) in (400, proto.MALFORMED)
    assert peer.ask("/after")[0] == 200
    assert [line for line, _, _ in seen(node)] == ["GET /after HTTP/1.1"], "half a request is none"


TRAILERS = {
    "crlf": [("x", "1\r\ny: 2")],
    "request": [("x", "1\r\n\r\nGET /smuggled HTTP/1.1\r\nhost: a.test\r\n\r\n")],
    "upper-case": [("X-Name", "1")],
    "pseudo": [(":path", "/other")],
    "many": [(f"x-{i}", "y" * 1000) for i in range(100)],
}


@pytest.mark.parametrize("name", TRAILERS)
def test_trailers_that_are_none(node, proto, name):
    node.serve(node.origin, client_ms=60000)  # on a busy machine, encoding large trailers takes over a second
    peer = node.dial(proto)
    stream = peer.head(POST, end=False)
    peer.write(stream, b"abc", end=False)
    peer.head(TRAILERS[name], stream=stream)
    assert refused(peer, stream) in (400, 431, proto.MALFORMED)
    assert peer.ask("/after")[0] == 200
    assert [line for line, _, _ in seen(node)] == ["GET /after HTTP/1.1"]


def test_trailers_that_say_how_long_the_body_was(node, proto):
    """Fields of the framing are none behind it: they do not pass, whatever becomes of the rest."""
    peer = node.dial(proto)
    stream = peer.head(POST, end=False)
    peer.write(stream, b"abc", end=False)
    peer.head([("content-length", "1"), ("host", "other.test")], stream=stream)
    refused(peer, stream)
    assert peer.ask("/after")[0] == 200
    assert {len(body) for _, _, body in seen(node)} <= {0, 3}
    assert not any("other.test" in str(fields) for _, fields, _ in seen(node))


# ---- frames ----

def block(pairs):
    return h2.hpack.Encoder().encode(pairs)


HELD = frame(h2.HEADERS, h2.END_HEADERS, 1, block([*POST, ("content-length", "9")]))  # it waits for its body
DONE = frame(h2.HEADERS, h2.END_HEADERS | h2.END_STREAM, 1, block(GET))
FRAMES = {
    "data-on-idle": frame(h2.DATA, 0, 1, b"x"),
    "data-on-connection": HELD + frame(h2.DATA, 0, 0, b"x"),
    "data-padded-more": HELD + frame(h2.DATA, h2.PADDED, 1, b"\x05abc"),
    "data-too-large": HELD + frame(h2.DATA, 0, 1, bytes(h2.FRAME_BYTES + 1)),
    "head-on-connection": frame(h2.HEADERS, h2.END_HEADERS, 0, block(GET)),
    "head-on-even": frame(h2.HEADERS, h2.END_HEADERS | h2.END_STREAM, 2, block(GET)),
    "head-too-large": frame(h2.HEADERS, 0, 1, bytes(h2.FRAME_BYTES + 1)),
    "head-padded-more": frame(h2.HEADERS, h2.END_HEADERS | h2.PADDED, 1, b"\xff" + block(GET)),
    "head-garbage": frame(h2.HEADERS, h2.END_HEADERS | h2.END_STREAM, 1, b"\xff" * 20),
    "head-of-no-index": frame(h2.HEADERS, h2.END_HEADERS | h2.END_STREAM, 1, b"\xbe\xbf"),
    "head-of-large-table": frame(h2.HEADERS, h2.END_HEADERS | h2.END_STREAM, 1, b"\x3f\xff\xff\x7f" + block(GET)),
    "head-interrupted": frame(h2.HEADERS, 0, 1, block(GET)) + frame(h2.PING, payload=bytes(8)),
    "head-continued-elsewhere": frame(h2.HEADERS, 0, 1, block(GET)) + frame(h2.CONTINUATION, 4, 3),
    "continuation-of-nothing": frame(h2.CONTINUATION, h2.END_HEADERS, 1, block(GET)),
    "continuation-behind": DONE + frame(h2.CONTINUATION, h2.END_HEADERS, 1, block(GET)),
    "reset-of-idle": frame(h2.RST_STREAM, 0, 1, bytes(4)),
    "reset-of-connection": frame(h2.RST_STREAM, 0, 0, bytes(4)),
    "reset-short": HELD + frame(h2.RST_STREAM, 0, 1, bytes(3)),
    "settings-short": frame(h2.SETTINGS, payload=bytes(5)),
    "settings-on-stream": frame(h2.SETTINGS, 0, 1),
    "settings-ack-with-more": frame(h2.SETTINGS, h2.ACK, payload=bytes(6)),
    "settings-window": h2.settings({h2.INITIAL_WINDOW: 1 << 31}),
    "settings-frame-small": h2.settings({h2.FRAME_MAX: 100}),
    "settings-push": h2.settings({h2.ENABLE_PUSH: 2}),
    "push": frame(h2.PUSH_PROMISE, h2.END_HEADERS, 1, b"\0\0\0\2" + block(GET)),
    "ping-short": frame(h2.PING, payload=bytes(7)),
    "ping-on-stream": frame(h2.PING, 0, 1, bytes(8)),
    "goaway-short": frame(h2.GOAWAY, payload=bytes(7)),
    "goaway-on-stream": frame(h2.GOAWAY, 0, 1, bytes(8)),
    "window-of-idle": h2.window_update(1, 1),
    "window-of-nothing": h2.window_update(0, 0),
    "window-short": frame(h2.WINDOW_UPDATE, payload=bytes(3)),
    "window-overflow": h2.window_update(0, (1 << 31) - 1),
}


@pytest.mark.parametrize("name", FRAMES)
def test_frames_out_of_order(node, name):
    """They end the connection, with a word where one can be said."""
    peer = node.dial()
    peer.ping()
    for number in (1, 5):
        peer.streams[number] = h2.Stream(number, 0, h2.WINDOW)
    peer.send(FRAMES[name])
    assert peer.end() in (None, h2.PROTOCOL_ERROR, h2.FLOW_CONTROL_ERROR, h2.STREAM_CLOSED,
                          h2.FRAME_SIZE_ERROR, h2.COMPRESSION_ERROR)
    assert not any(body for _, _, body in seen(node))


def test_a_window_of_one_stream_that_overflows(node):
    peer = node.dial()
    stream = peer.open(method="POST", end=False)
    peer.send(h2.window_update(stream.number, (1 << 31) - 1))
    peer.until(lambda: stream.over or peer.goaway)
    if peer.goaway:  # nghttp2 1.68 makes it a connection error, as RFC 9113 5.4.1 allows
        assert peer.goaway[1] == h2.FLOW_CONTROL_ERROR
    else:
        assert stream.reset == h2.FLOW_CONTROL_ERROR and peer.ask()[0] == 200


def test_more_data_than_the_window(node):
    """To an endpoint that does not read, so that no window is opened again."""
    gate = threading.Event()
    deaf = Script(lambda wire, _: gate.wait(20 * SLOW))
    node.backend("deaf", deaf)
    node.rule("/", "deaf")
    node.host("deaf.test")
    peer = node.dial()
    stream = peer.open(host="deaf.test", method="POST", end=False)
    flood(peer, lambda _: frame(h2.DATA, 0, stream.number, bytes(h2.FRAME_BYTES)), 4000, heed=True)
    assert stream.reset == h2.FLOW_CONTROL_ERROR or peer.end() in (None, h2.FLOW_CONTROL_ERROR)
    gate.set()
    node.host("deaf.test")
    deaf.close()


def test_data_behind_the_end(node):
    peer = node.dial()
    stream = peer.open(method="POST", end=False)
    peer.write(stream, b"abc")
    assert peer.answer(stream)[0] == 200
    for _ in range(3):
        try:
            peer.send(frame(h2.DATA, h2.END_STREAM, stream.number, b"more"))
            peer.ping()
        except (ConnectionError, EOFError):
            break
    assert peer.goaway is None or peer.goaway[1] in (h2.STREAM_CLOSED, h2.PROTOCOL_ERROR)
    assert [body for _, _, body in seen(node)] == [b"abc"]


def test_more_streams_than_allowed(node):
    node.serve(node.origin, client_ms=60000)
    peer = node.dial()
    peer.ping()
    most = peer.settings[h2.STREAMS_MAX]
    assert 100 <= most <= 1000
    streams = [peer.open(method="POST", end=False) for _ in range(most)]
    peer.ping()
    try:
        assert refused(peer, peer.open()) in (h2.REFUSED_STREAM, h2.PROTOCOL_ERROR)
    except EOFError:
        assert peer.goaway[1] == h2.PROTOCOL_ERROR
        return
    for stream in streams:
        peer.write(stream, b"x")
        assert peer.answer(stream)[0] == 200


# ---- prefaces ----


def test_cut_prefaces(node):
    hello = h2.PREFACE + h2.settings({})
    for at in range(len(hello) + 1):
        peer = node.dial(greet=False)
        peer.send(hello[:at])
        if at % 2:
            end_sending(peer.sock)
        peer.close()
    for at in (4, 16, 20, 23):  # another one from there on
        peer = node.dial(greet=False)
        peer.send(hello[:at] + b"\r\n\r\nGET / HTTP/1.1\r\nhost: a.test\r\n\r\n" * 3)
        end_sending(peer.sock)
        answer = b""
        try:
            while more := peer.sock.recv(65536):
                answer += more
        except ConnectionError:
            pass
        assert b" 200 OK" not in answer
        peer.close()
    assert seen(node) == []


@pytest.mark.parametrize("said", ["preface", "settings", "half-a-head", "half-a-frame", "no-body"])
def test_silence_has_an_end(node, said, request):
    def set_header_timeout(milliseconds):
        node.cmd(f"set client_header_ms {milliseconds}")
        node.cmd("apply")

    set_header_timeout(int(500 * max(SLOW, 2)))
    request.addfinalizer(lambda: set_header_timeout(HEADER_TIMEOUT_MS))
    peer = node.dial(greet=False)
    words = {
        "preface": h2.PREFACE[:20],
        "settings": h2.PREFACE,
        "half-a-head": h2.PREFACE + h2.settings({}) + frame(h2.HEADERS, 0, 1, block(GET)),
        "half-a-frame": h2.PREFACE + h2.settings({}) + DONE[:15],
        "no-body": h2.PREFACE + h2.settings({}) + HELD,
    }[said]
    stream = peer.streams[1] = h2.Stream(1, 0, h2.WINDOW)
    peer.send(words)
    if said == "no-body":
        assert refused(peer, stream) in (408, h2.CANCEL)
    elif said == "preface":
        peer.sock.settimeout(5 * SLOW)
        while peer.sock.recv(65536):
            pass
    else:
        peer.end()
    assert seen(node) == []


# ---- floods ----


def flood(peer, make, batches, heed=False):
    """Send so many batches, or as long as they are taken. heed: read what is said meanwhile."""
    peer.sock.settimeout(5 * SLOW)
    try:
        for i in range(batches):
            peer.send(make(i))
            while heed and peer.readable():
                peer.pump()
    except (ConnectionError, EOFError, TimeoutError):
        pass


def test_rapid_reset(node):
    """CVE-2023-44487: requests that are cancelled at once."""
    peer = node.dial()
    pairs = replaced(":authority", "b.test")
    first, request = peer.encoder.encode(pairs), peer.encoder.encode(pairs)  # then the table has it

    def batch(turn):
        out = b""
        for i in range(100):
            number = turn * 200 + i * 2 + 1
            head = first if number == 1 else request
            out += frame(h2.HEADERS, h2.END_HEADERS | h2.END_STREAM, number, head)
            out += frame(h2.RST_STREAM, 0, number, struct.pack(">I", h2.CANCEL))
            peer.streams[number] = h2.Stream(number, 0, h2.WINDOW)
        return out

    before = node.metrics()["skein_upstream_connections_total"]
    flood(peer, batch, 300, heed=True)
    assert peer.end() in (None, h2.ENHANCE_YOUR_CALM), "30,000 are not borne"
    assert node.metrics()["skein_upstream_connections_total"] - before < 700


def test_some_resets_are_no_attack(node, proto):
    """A browser that leaves a page with a hundred pictures, and does so again."""
    peer = node.dial(proto)
    for _ in range(3):
        for stream in [peer.open(host="b.test") for _ in range(90)]:
            peer.reset(stream)
        assert peer.ask(host="b.test")[0] == 200


def test_continuation_flood(node):
    """CVE-2024-27316 and kin: a head without an end."""
    for part in (b"", block([("x", "y" * 100)]), b"\x00\x01x\x7f\xff\xff\x01" + bytes(1000)):
        peer = node.dial()
        peer.ping()
        peer.send(frame(h2.HEADERS, 0, 1, block(GET)))
        flood(peer, lambda _, part=part: frame(h2.CONTINUATION, 0, 1, part) * 100, 500)
        assert peer.end() in (None, h2.ENHANCE_YOUR_CALM, h2.PROTOCOL_ERROR, h2.INTERNAL_ERROR)
    assert seen(node) == []


def test_a_head_that_unpacks_to_much(node):
    """One byte each for 4 kB: what comes of it is not kept."""
    peer = node.dial()
    large = [("x", "y" * 4000)]
    assert peer.ask(fields=large)[0] == 200
    stream = peer.head([*GET, *large * 16000])
    assert refused(peer, stream) in (431, h2.PROTOCOL_ERROR, h2.ENHANCE_YOUR_CALM)
    assert peer.ask()[0] == 200
    assert len(seen(node)) == 2


FLOODS = {
    "ping": lambda _: frame(h2.PING, payload=bytes(8)) * 1000,
    "settings": lambda _: frame(h2.SETTINGS) * 1000,
    "settings-window": lambda i: h2.settings({h2.INITIAL_WINDOW: i % 1000}) * 1000,
    "window": lambda _: h2.window_update(0, 1) * 1000,
    "priority": lambda i: b"".join(frame(h2.PRIORITY, 0, 2 * (i * 1000 + j) + 5, bytes(4) + b"\1")
                                   for j in range(1000)),
    "unknown": lambda _: frame(0xbb, 0, 0, b"x") * 1000,
    "empty-data": lambda _: frame(h2.DATA, 0, 1) * 1000,
    "padding": lambda _: frame(h2.DATA, h2.PADDED, 1, b"\0") * 1000,
}


@pytest.mark.parametrize("heed", [True, False], ids=["read", "unread"])
@pytest.mark.parametrize("name", FLOODS)
def test_floods(node, name, heed):
    """Either it is ended or it is borne, but nothing grows, and others are served meanwhile."""
    peer, other = node.dial(), node.dial()
    before = node.memory_kib()
    peer.open(method="POST", end=False)
    batches = 30 if "data" in name or name == "padding" else 200
    flood(peer, FLOODS[name], batches, heed)
    assert other.ask("/witness")[0] == 200
    assert node.memory_kib() - before < MEMORY_KIB or is_sanitized(node)


def test_a_crowd_that_is_silent_in_all_its_streams(node):
    for _ in range(20):
        peer = node.dial(window=0)
        for _ in range(100):
            peer.open()


def test_garbage(node):
    """Sessions with some bytes changed, cut or doubled, by seed."""
    rng = random.Random(9)
    body = frame(h2.DATA, h2.PADDED, 3, b"\3abc" + bytes(3)) + frame(h2.DATA, 0, 3, b"de")
    session = [h2.settings({h2.INITIAL_WINDOW: 9}), DONE, frame(h2.HEADERS, 0, 3, block(POST)[:5]),
               frame(h2.CONTINUATION, h2.END_HEADERS, 3, block(POST)[5:]), body, h2.window_update(0, 9),
               frame(h2.HEADERS, h2.END_HEADERS | h2.END_STREAM, 3, block([("x", "y")])),
               frame(h2.RST_STREAM, 0, 1, bytes(4)), frame(h2.PING, payload=bytes(8))]
    for _ in range(300):
        frames = [rng.choice(session) if rng.random() < 0.2 else part for part in session]
        data = bytearray(b"".join(frames))
        for _ in range(rng.randrange(4)):
            data[rng.randrange(len(data))] = rng.randrange(256)
        if rng.random() < 0.2:
            del data[rng.randrange(len(data)):]
        peer = node.dial(greet=False)
        try:
            peer.send(h2.PREFACE + data)
            end_sending(peer.sock)
            while peer.sock.recv(65536):
                pass
        except ConnectionError:
            pass
        peer.close()
