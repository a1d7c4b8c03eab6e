"""HTTP/2 from clients, HTTP/1.1 to endpoints: what passes, what is translated, and who waits for whom.

Tests that take `proto` also run over HTTP/3.
"""

import hashlib
import random
import threading

import pytest

from support import h2
from support.proxy_driver import OK, get, quiet_for
from support.proxy_driver import dial as dial_h1
from support.size import sized
from support.wait import SLOW, until

BLOCK = random.Random(2).randbytes(1_000_003)  # no multiple of it is one of a frame or a buffer
SLOW_CLIENT_BYTES = sized(1_100_000, 1_500_000)  # for aioquic; test_http3_clients.py transfers more


def content(size):
    return (BLOCK * (size // len(BLOCK) + 1))[:size]


@pytest.fixture
def gate(world):
    """Origins may wait for it; it opens with the end of the test."""
    made = threading.Event()
    yield made
    made.set()


def digest(wire, fields):
    """Of a request's body, however long."""
    made = hashlib.sha256()
    if "content-length" in fields:
        left = int(fields["content-length"])
        while left:
            if not wire.data and not wire.fill():
                raise EOFError("a part of the body")
            part, wire.data = wire.data[:left], wire.data[left:]
            made.update(part)
            left -= len(part)
    else:
        while size := int(wire.until(b"\r\n"), 16):
            made.update(wire.exactly(size))
            assert wire.exactly(2) == b"\r\n"
        assert wire.exactly(2) == b"\r\n"
    return made.hexdigest()


def stalled(count):
    """No further one for a while."""
    at = count()
    quiet_for(0.2)
    return at > 0 and count() == at


# ---- requests and answers ----


@pytest.mark.smoke
def test_methods(world, proto):
    def answer(line):
        if line.startswith("HEAD"):
            return b"HTTP/1.1 200 OK\r\nContent-Length: 12345\r\n\r\n"
        return OK

    driver, origin = world(answer=answer, workers=1)
    peer = proto.connect(driver)
    for _ in range(3):
        status, fields, body = peer.ask("/x?y=z")
        assert (status, fields["content-length"], body) == (200, "2", b"ok")
        status, fields, body = peer.ask(method="HEAD")
        assert (status, fields["content-length"], body) == (200, "12345", b"")
        assert peer.ask(method="POST", body=b"abc", fields=[("content-length", "3")])[0] == 200
        assert peer.ask(method="POST", body=b"abc")[0] == 200
        assert peer.ask(method="POST")[0] == 200
    lines = [line for line, _, _ in origin.requests]
    assert lines == ["GET /x?y=z HTTP/1.1", "HEAD / HTTP/1.1", *["POST / HTTP/1.1"] * 3] * 3
    with_length, without, empty = origin.requests[2:5]
    assert with_length[1]["content-length"] == "3" and with_length[2] == b"abc"
    assert without[1]["transfer-encoding"] == "chunked" and without[2] == b"abc"
    assert "transfer-encoding" not in empty[1] and empty[1].get("content-length", "0") == "0"
    assert origin.accepted == 1
    # HTTP/1.1 is spoken at the same port.
    assert get(dial_h1(driver.port))[0] == 200


@pytest.mark.parametrize("coding", ["length", "chunked", "close"])
def test_bodies_of_responses(world, proto, coding):
    def handler(wire, _):
        while True:
            size = int(origin.request(wire)[0].split()[1][1:])
            body = content(size)
            if coding == "length":
                wire.send(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % size + body)
            elif coding == "chunked":
                wire.send("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
                for at in range(0, size, 33333):
                    part = body[at:at + 33333]
                    wire.send(b"%x\r\n%s\r\n" % (len(part), part))
                wire.send("0\r\n\r\n")
            else:
                wire.send(b"HTTP/1.1 200 OK\r\n\r\n" + body)
                return

    driver, origin = world(handler)
    peer = proto.connect(driver)
    for size in (0, 1, 16383, 16384, 16385, 300_000):
        status, fields, body = peer.ask(f"/{size}")
        assert status == 200 and body == content(size), size
        assert fields.get("content-length") == (str(size) if coding == "length" else None)


@pytest.mark.parametrize("window, size", [(1, 300), (100, sized(3000, 20_000)), (h2.WINDOW, sized(2, 64) << 20),
                                          (16 << 20, sized(8, 16) << 20)])
def test_large_responses_keep_to_the_window(world, proto, window, size):
    """The client fails when more comes than it has allowed."""
    size = size if proto is h2 else min(size, SLOW_CLIENT_BYTES)

    def handler(wire, _):
        origin.request(wire)
        wire.send(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % size)
        for at in range(0, size, len(BLOCK)):
            wire.send(BLOCK[:size - at])

    driver, origin = world(handler)
    body = proto.connect(driver, window=window, timeout=30).ask()[2]
    assert len(body) == size and body == content(size)


def test_windows_that_are_opened_in_small_steps(world):
    """As by Go's client for who reads 4 kB at a time: many frames, and no flood."""
    size = 256 << 20

    def handler(wire, _):
        wire.head()
        wire.send(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % size)
        for _ in range(size >> 20):
            wire.send(bytes(1 << 20))

    driver, _ = world(handler)
    peer = h2.dial(driver.port, window=4 << 20)
    peer.send(h2.window_update(0, 1 << 30))
    peer.ping()
    stream = peer.open()
    step, got, used = h2.window_update(0, 4096) + h2.window_update(stream.number, 4096), 0, 0
    while got < size:  # frames are not looked at: that would take long
        data = peer.sock.recv(1 << 20)
        assert data, f"it was ended after {got >> 20} MB"
        got, used = got + len(data), used + len(data)
        peer.send(step * (used // 4096))
        used %= 4096


@pytest.mark.parametrize("length, size", [(True, sized(4, 16) << 20), (False, sized(4, 64) << 20)],
                         ids=["length", "chunked"])
def test_large_uploads(world, proto, length, size):
    size = size if proto is h2 else SLOW_CLIENT_BYTES

    def handler(wire, _):
        _, fields, _ = wire.head()
        assert ("content-length" in fields) == length
        found = digest(wire, fields).encode()
        wire.send(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(found), found))

    driver, _ = world(handler)
    body = content(size)
    fields = [("content-length", str(size))] if length else []
    answer = proto.connect(driver, timeout=30).ask(method="POST", body=body, fields=fields)
    assert answer[2].decode() == hashlib.sha256(body).hexdigest()


def test_padding_is_no_content_and_uses_up_no_window(world):
    driver, origin = world()
    peer = h2.dial(driver.port)
    peer.ping()
    stream = peer.open(method="POST", end=False)
    # Longer than the window lasts, were padding not credited.
    body = content(min(2 * max(peer.window, stream.window), 8 << 20) // 3)
    for at in range(0, len(body), 100):
        peer.write(stream, body[at:at + 100], end=False, pad=255)
    peer.write(stream, b"")
    assert peer.answer(stream)[0] == 200
    assert origin.requests[0][2] == body


def test_what_nobody_reads_uses_up_no_window(world):
    """Bodies that are still on their way when the answer is there: the connection goes on."""
    driver, origin = world(body_bytes_max=100_000)
    peer = h2.dial(driver.port)
    peer.ping()
    left, block = min(2 * peer.window, 8 << 20), bytes(16384)
    while left > 0:
        stream = peer.open(method="POST", fields=[("content-length", "100001")], end=False)
        peer.until(lambda: stream.pairs or stream.over)
        assert stream.status == 413
        # All that fits, as a client does that has not read the answer.
        while stream.window >= len(block) and peer.window >= len(block) and left > 0:
            peer.send(h2.frame(h2.DATA, stream=stream.number, payload=block))
            stream.window -= len(block)
            peer.window -= len(block)
            left -= len(block)
        if not stream.over:
            peer.reset(stream)
        peer.ping()
    assert peer.ask(method="POST", body=bytes(90_000))[0] == 200
    assert [len(body) for _, _, body in origin.requests] == [90_000]


def test_bodyless_responses(world, proto):
    def answer(line):
        if "/204" in line:
            return b"HTTP/1.1 204 No Content\r\n\r\n"
        return b"HTTP/1.1 304 Not Modified\r\nContent-Length: 1000\r\nETag: \"x\"\r\n\r\n"

    driver, origin = world(answer=answer, workers=1)
    peer = proto.connect(driver)
    for _ in range(3):
        status, fields, body = peer.ask("/204")
        assert status == 204 and "content-length" not in fields and not body
        status, fields, body = peer.ask("/304")
        assert (status, fields["etag"], body) == (304, '"x"', b"")
    assert origin.accepted == 1


def test_trailers_pass_both_ways(world, proto):
    """As gRPC has them: the status comes behind the messages."""
    seen = []

    def handler(wire, _):
        while True:
            _, fields, _ = wire.head()
            seen.append((fields, wire.chunks()))
            wire.send("HTTP/1.1 200 OK\r\nContent-Type: application/grpc\r\n"
                      "Transfer-Encoding: chunked\r\n\r\n7\r\n\0\0\0\0\2ok\r\n"
                      "0\r\nGrpc-Status: 0\r\ngrpc-message: fine\r\n\r\n")

    driver, _ = world(handler)
    peer = proto.connect(driver)
    for _ in range(2):
        stream = peer.open("/s/M", "POST", end=False,
                           fields=[("te", "trailers"), ("content-type", "application/grpc")])
        peer.write(stream, b"\0\0\0\0\2hi", end=False)
        peer.head([("x-sum", "7")], stream=stream)
        status, fields, body = peer.answer(stream)
        assert (status, fields["content-type"], body) == (200, "application/grpc", b"\0\0\0\0\2ok")
        assert stream.trailers == [("grpc-status", "0"), ("grpc-message", "fine")]
        body, trailers = seen.pop()[1]
        assert (body, trailers.lower()) == (b"\0\0\0\0\2hi", b"x-sum: 7\r\n")


def test_messages_pass_as_they_come(world, proto):
    """Neither side of a conversation waits for more than what was said."""

    def handler(wire, _):
        wire.head()
        wire.send("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
        while size := int(wire.until(b"\r\n"), 16):
            said = wire.exactly(size + 2)[:-2].upper()
            wire.send(b"%x\r\n%s\r\n" % (len(said), said))
        wire.send("0\r\n\r\n")

    driver, _ = world(handler)
    peer = proto.connect(driver)
    stream = peer.open(method="POST", end=False)
    for word in (b"one", b"two", b"three"):
        peer.write(stream, word, end=False)
        peer.until(lambda word=word: bytes(stream.body).endswith(word.upper()))
    peer.write(stream, b"")
    assert peer.answer(stream)[2] == b"ONETWOTHREE"


def test_interim_responses(world, proto):
    def handler(wire, _):
        while True:
            _, fields, _ = wire.head()
            wire.send("HTTP/1.1 103 Early Hints\r\nLink: </a.css>\r\n\r\n")
            if "expect" in fields:
                wire.send("HTTP/1.1 100 Continue\r\n\r\n")
            body = wire.body(fields)
            wire.send(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))

    driver, _ = world(handler)
    peer = proto.connect(driver)
    stream = peer.open()
    assert peer.answer(stream)[0] == 200
    assert stream.interim == [[(":status", "103"), ("link", "</a.css>")]]
    stream = peer.open(method="POST", fields=[("content-length", "4"), ("expect", "100-continue")], end=False)
    peer.until(lambda: [(":status", "100")] in stream.interim)
    peer.write(stream, b"body")
    assert peer.answer(stream)[2] == b"body"


def test_fields_are_translated(world, proto):
    def answer(_):
        return (b"HTTP/1.1 200 OK\r\nConnection: X-Hop, keep-alive\r\nX-Hop: 1\r\nKeep-Alive: timeout=9\r\n"
                b"Proxy-Connection: x\r\nX-UPPER: Kept\r\nSet-Cookie: a=1\r\nSet-Cookie: b=2\r\n"
                b"Content-Length: 2\r\n\r\nok")

    driver, origin = world(answer=answer)
    peer = proto.connect(driver)
    stream = peer.open(host="A.test:8080", fields=[
        ("cookie", "a=1"), ("x-one", "1"), ("cookie", "b=2"), ("x-two", "a"), ("cookie", "c=3"),
        ("x-two", "b"), ("x-forwarded-for", "9.9.9.9"), ("proxy", "evil"), ("te", "trailers")])
    peer.answer(stream)
    assert stream.pairs[0] == (":status", "200")
    found = sorted(pair for pair in stream.pairs[1:] if pair[0] != "date")
    assert found == [("content-length", "2"), ("set-cookie", "a=1"), ("set-cookie", "b=2"), ("x-upper", "Kept")]
    _, fields, _ = origin.requests[0]
    assert fields["cookie"] == "a=1; b=2; c=3"
    assert (fields["x-one"], fields["x-two"]) == ("1", "a, b")
    assert fields["host"].lower() == "a.test:8080"
    assert fields["x-forwarded-for"] == "9.9.9.9, 127.0.0.1"
    assert fields["x-forwarded-proto"] == proto.SCHEME
    assert fields["x-forwarded-host"].lower() == "a.test:8080"
    assert "proxy" not in fields and not any(name.startswith(":") for name in fields)


def test_the_host_may_be_a_field(world, proto):
    """From a proxy that translates HTTP/1.1, without :authority."""
    driver, origin = world()
    peer = proto.connect(driver)
    begin = [(":method", "GET"), (":scheme", proto.SCHEME), (":path", "/")]
    assert peer.answer(peer.head([*begin, ("host", "a.test")]))[0] == 200
    assert peer.answer(peer.head([*begin, (":authority", "a.test"), ("host", "a.test")]))[0] == 200
    assert [fields["host"] for _, fields, _ in origin.requests] == ["a.test"] * 2


def test_own_answers(world, proto):
    driver, origin = world(header_bytes_max=4096, uri_bytes_max=1000, body_bytes_max=100)
    peer = proto.connect(driver)
    many = [(f"x-{i}", "y") for i in range(200)]
    cases = [
        (404, {"host": "unknown.test"}),
        (400, {"path": "/%zz"}),
        (400, {"path": "/a/../b"}),
        (413, {"method": "POST", "fields": [("content-length", "101")], "body": bytes(101)}),
        (413, {"method": "POST", "body": bytes(101)}),
        (414, {"path": "/" + "u" * 1200}),
        (431, {"fields": [("x", "x" * 5000)]}),
        (431, {"fields": many}),
        (417, {"fields": [("expect", "the-unexpected")]}),
        (200, {}),
    ]
    for status, request in cases:
        got, fields, body = peer.ask(**request)
        assert got == status, request
        assert int(fields["content-length"]) == len(body) > 0, request
    assert peer.answer(peer.head([(":method", "CONNECT"), (":authority", "a.test:443")], end=False))[0] == 405
    assert peer.ask()[0] == 200
    assert [line for line, _, body in origin.requests if len(body) <= 100] == ["GET / HTTP/1.1"] * 2


# ---- many on one connection ----


def test_hundred_streams_interleaved(world, proto):
    """All wait for the last one, and each gets its own."""
    count, size = 100, sized(20_000, 50_000) if proto is h2 else 20_000
    together = threading.Barrier(count)

    def handler(wire, _):
        _, fields, _ = wire.head()
        body = wire.body(fields)
        together.wait(20 * SLOW)
        wire.send(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))

    driver, _ = world(handler)
    peer = proto.connect(driver)
    peer.ping()
    assert peer.settings.get(h2.STREAMS_MAX, count) >= count
    bodies = [content(size + i)[i:] for i in range(count)]
    streams = [peer.open(f"/{i}", "POST", end=False) for i in range(count)]
    for at in range(0, size, 10_000):
        for stream, body in zip(streams, bodies):
            peer.write(stream, body[at:at + 10_000], end=at + 10_000 == size)
    for stream, body in zip(streams, bodies):
        assert peer.answer(stream)[2] == body


def test_a_slow_reader_of_one_stream_holds_no_other(world):
    sent = [0]

    def handler(wire, _):
        while True:
            if "/endless" not in origin.request(wire)[0]:
                wire.send(OK)
                continue
            wire.send("HTTP/1.1 200 OK\r\n\r\n")
            while True:
                wire.send(BLOCK[:65536])
                sent[0] += 65536

    driver, origin = world(handler, workers=1)
    peer = h2.dial(driver.port)
    assert peer.ask()[0] == 200
    before = driver.memory_kib()
    held = [peer.open("/endless") for _ in range(5)]
    for stream in held:
        stream.held = True
    peer.until(lambda: all(len(stream.body) == h2.WINDOW for stream in held))
    until(lambda: stalled(lambda: sent[0]), "the endpoint is held back")
    for _ in range(50):
        assert peer.ask()[0] == 200
    assert all(len(stream.body) == h2.WINDOW for stream in held)
    assert driver.memory_kib() - before < 4096
    peer.allow(held[0], 1000)
    peer.until(lambda: len(held[0].body) == h2.WINDOW + 1000)
    assert bytes(held[0].body) == (BLOCK[:65536] * 2)[:h2.WINDOW + 1000]
    for stream in held:
        peer.reset(stream)
    until(lambda: origin.open <= 1, "their upstream connections end")
    assert peer.ask()[0] == 200


def test_a_client_that_allows_nothing_costs_nothing(world):
    sent = [0]

    def handler(wire, _):
        origin.request(wire)
        wire.send("HTTP/1.1 200 OK\r\n\r\n")
        while True:
            wire.send(BLOCK[:65536])
            sent[0] += 65536

    driver, origin = world(handler, workers=1)
    before = driver.memory_kib()
    peer = h2.dial(driver.port, window=0)
    streams = [peer.open() for _ in range(20)]
    peer.until(lambda: all(stream.pairs for stream in streams))
    until(lambda: stalled(lambda: sent[0]), "the endpoints are held back")
    peer.ping()
    assert all(stream.status == 200 and not stream.body for stream in streams)
    assert driver.memory_kib() - before < 8192
    peer.close()
    until(lambda: origin.open == 0 and driver.connections() == 0, "all is closed")


def test_an_endpoint_that_does_not_read_holds_back_its_stream_alone(world, gate):
    def handler(wire, _):
        while True:
            line, fields, _ = wire.head()
            if "/slow" in line:
                assert gate.wait(60)
            found = digest(wire, fields).encode()
            wire.send(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(found), found))

    driver, _ = world(handler, workers=1)
    peer = h2.dial(driver.port, timeout=30)
    peer.ping()
    before = driver.memory_kib()
    slow = peer.open("/slow", "POST", end=False)
    sent = 0
    while True:  # until the window of the stream is used up, and no more is allowed
        peer.ping()
        if slow.window <= 0:
            quiet_for(0.1)
            peer.ping()
            if slow.window <= 0:
                break
        part = min(slow.window, peer.window, 1 << 20)
        assert part > 0, "one stream uses up the connection"
        peer.write(slow, content(sent + part)[sent:], end=False)
        sent += part
        assert sent < 64 << 20, "nothing holds it back"
    assert driver.memory_kib() - before < 8192
    for _ in range(5):
        answer = peer.ask("/quick", "POST", body=BLOCK)
        assert answer[2].decode() == hashlib.sha256(BLOCK).hexdigest()
    gate.set()
    peer.write(slow, b"end")
    assert peer.answer(slow)[2].decode() == hashlib.sha256(content(sent) + b"end").hexdigest()


# ---- faults of either side ----


@pytest.mark.parametrize("coding", ["length", "chunked"])
def test_an_endpoint_that_dies_in_a_body_ends_its_stream_alone(world, proto, gate, coding):
    def handler(wire, _):
        while True:
            line = origin.request(wire)[0]
            if "/dies" in line:
                wire.send("HTTP/1.1 200 OK\r\n")
                wire.send("Content-Length: 10\r\n\r\nabc" if coding == "length" else
                          "Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n")
                assert gate.wait(20)
                return
            if "/stays" in line:
                assert gate.wait(20)
            wire.send(OK)

    driver, origin = world(handler)
    peer = proto.connect(driver)
    stays, dies = peer.open("/stays"), peer.open("/dies")
    peer.until(lambda: dies.body == b"abc")
    gate.set()
    with pytest.raises(h2.Reset) as reset:
        peer.answer(dies)
    assert reset.value.args[0] != proto.NO_ERROR
    assert peer.answer(stays)[2] == b"ok"
    assert peer.ask()[2] == b"ok"


def test_a_reset_cancels_the_work_upstream(world, proto):
    asked = threading.Semaphore(0)

    def handler(wire, _):
        while "/wait" not in wire.head()[0]:
            wire.send(OK)
        asked.release()
        assert wire.rest() == b""

    driver, origin = world(handler)
    peer = proto.connect(driver)
    streams = [peer.open("/wait"), peer.open("/wait", "POST", end=False)]
    for _ in streams:
        assert asked.acquire(timeout=10 * SLOW)
    for stream in streams:
        peer.reset(stream)
    until(lambda: origin.open == 0, "the endpoint is told")
    assert peer.ask()[2] == b"ok"
    until(lambda: driver.metrics()["skein_client_aborts_total"] == 2, "they are counted")


def test_a_client_that_leaves_ends_all_its_work(world, proto):
    asked = threading.Semaphore(0)

    def handler(wire, _):
        wire.head()
        asked.release()
        wire.rest()

    driver, origin = world(handler)
    peer = proto.connect(driver)
    for _ in range(30):
        peer.open()
    for _ in range(30):
        assert asked.acquire(timeout=10 * SLOW)
    peer.close()
    until(lambda: origin.open == 0 and driver.connections() == 0, "both sides are closed")


def test_other_endpoints_are_tried(world, proto):
    driver, origin = world()
    driver.backend("b", "127.0.0.1:1", origin, balance="rr")
    peer = proto.connect(driver)
    for _ in range(6):
        assert peer.ask()[0] == 200
    assert driver.metrics()["skein_retries_total"] >= 1
    driver.backend("b", "127.0.0.1:1")
    assert peer.ask()[0] == 502
    driver.backend("b")
    assert peer.ask()[0] == 503


def test_an_answer_before_the_body_is_in(world, proto):
    """The client learns of it, may stop sending, and keeps its connection."""

    def handler(wire, _):
        wire.head()
        wire.send("HTTP/1.1 403 Forbidden\r\nContent-Length: 4\r\nConnection: close\r\n\r\nnope")

    driver, _ = world(handler)
    peer = proto.connect(driver)
    for _ in range(5):
        stream = peer.open(method="POST", end=False, fields=[("content-length", "700000")])
        peer.until(lambda: stream.ended)
        assert (stream.status, stream.body) == (403, b"nope")
        peer.ping()
        assert stream.reset in (None, proto.NO_ERROR)
        if stream.reset is None:
            peer.reset(stream)


def test_silence_of_endpoints_is_not_that_of_clients(world):
    """Each stream has its time limits, and the connection none while one is at work."""
    client_ms, server_ms = 200, 600

    def handler(wire, _):
        while True:
            if "/never" in origin.request(wire)[0]:
                wire.rest()
                return
            quiet_for(0.4)
            wire.send(OK)

    driver, origin = world(handler, client_ms=client_ms, keepalive_ms=client_ms,
                           server_ms=int(server_ms * max(SLOW, 2)))
    peer = h2.dial_quietly(driver.port)
    never, late = peer.open("/never"), peer.open("/late")
    assert peer.answer(late)[0] == 200
    assert peer.answer(never)[0] == 504
    assert peer.end() == h2.NO_ERROR


def test_a_reader_that_never_reads_is_cut_off(world, proto):
    """And its stream alone, as long as others of the connection go on."""

    def handler(wire, _):
        while True:
            if "/endless" not in origin.request(wire)[0]:
                wire.send(OK)
                continue
            wire.send("HTTP/1.1 200 OK\r\n\r\n")
            while True:
                wire.send(BLOCK[:65536])

    driver, origin = world(handler, client_ms=2000)
    peer = proto.connect(driver)
    stream = peer.open("/endless")
    stream.held = True
    while not stream.over:
        assert peer.ask()[0] == 200
        quiet_for(0.05)
    assert stream.reset == proto.CANCEL
    until(lambda: origin.open <= 1, "the endpoint's side is closed")


def test_places_are_those_of_requests(world, proto, gate):
    """Two at once for a client, however many streams its connection has."""
    asked = threading.Semaphore(0)

    def handler(wire, _):
        while True:
            if "/slow" in wire.head()[0]:
                asked.release()
                assert gate.wait(20)
            wire.send(OK)

    driver, _ = world(handler, workers=1)
    driver.rule("/", "b", at_once=2)
    driver.host()
    peer = proto.connect(driver)
    slow = [peer.open("/slow") for _ in range(2)]
    for _ in slow:
        assert asked.acquire(timeout=10 * SLOW)
    assert [peer.ask()[0] for _ in range(3)] == [503] * 3
    peer.reset(slow.pop())
    until(lambda: peer.ask()[0] == 200, "its place is free")
    gate.set()
    assert peer.answer(slow[0])[0] == 200
    assert [peer.ask()[0] for _ in range(3)] == [200] * 3


def test_large_heads_of_responses(world, proto):
    """What clients of HTTP/1.1 get, those of HTTP/2 get."""
    fields = b"".join(b"X-%d: %s\r\n" % (i, b"v" * 900) for i in range(30))
    driver, _ = world(answer=b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n" + fields + b"\r\nok")
    assert get(dial_h1(driver.port))[1]["x-29"] == "v" * 900
    peer = proto.connect(driver)
    for _ in range(3):
        status, found, body = peer.ask()
        assert (status, body) == (200, b"ok")
        assert all(found[f"x-{i}"] == "v" * 900 for i in range(30))


def test_behind_a_proxy_header(world):
    driver, origin = world(trust=("127.0.0.0/8",))
    peer = h2.dial(driver.port, greet=False)
    peer.send(b"PROXY TCP4 192.0.2.7 198.51.100.1 4711 80\r\n" + h2.PREFACE + h2.settings({}))
    assert peer.ask()[0] == 200
    assert origin.requests[0][1]["x-forwarded-for"] == "192.0.2.7"


# ---- the end of a connection ----


def test_idle_connections_are_closed_with_a_word(world):
    driver, _ = world(keepalive_ms=300)
    peer = h2.dial_quietly(driver.port)
    assert peer.ask()[0] == 200
    assert peer.end() == h2.NO_ERROR
    assert peer.goaway[0] == 1


def test_drain_completes_what_is_in_flight(world, gate):
    def handler(wire, _):
        while True:
            if "/slow" in origin.request(wire)[0]:
                assert gate.wait(20)
            wire.send(OK)

    driver, origin = world(handler)
    peer, idle = h2.dial(driver.port), h2.dial(driver.port)
    assert idle.ask()[0] == 200
    upload = peer.open("/slow", "POST", end=False)
    streams = [peer.open("/slow") for _ in range(10)]
    until(lambda: len(origin.requests) == 1 + 10, "all are with the endpoint")
    driver.cmd("drain")
    peer.until(lambda: peer.goaway)
    assert peer.goaway[1] == h2.NO_ERROR and peer.goaway[0] >= streams[-1].number
    assert idle.end() == h2.NO_ERROR
    peer.write(upload, b"the rest")
    gate.set()
    for stream in [upload, *streams]:
        assert peer.answer(stream)[2] == b"ok"
    assert peer.end() == h2.NO_ERROR
    until(lambda: driver.connections() == 0, "nobody is left")


# ---- what is spoken besides ----


def test_frames_that_mean_nothing_here_are_ignored(world):
    driver, origin = world()
    peer = h2.dial(driver.port, settings={0x99: 7, 0x8: 0})
    peer.send(h2.frame(0xbe, 0xff, 0, b"of a later version"))
    peer.send(h2.frame(0x10, 0, 0, b"\0\0\0\1u=3"))  # PRIORITY_UPDATE, as browsers send it
    peer.send(h2.frame(h2.PRIORITY, 0, 9, b"\0\0\0\0\7"))
    peer.next = 11
    block = peer.encoder.encode([(":method", "GET"), (":scheme", "http"), (":path", "/"),
                                 (":authority", "a.test")])
    stream = peer.streams[11] = h2.Stream(11, 0, h2.WINDOW)
    peer.send(h2.frame(h2.HEADERS, h2.END_STREAM | h2.PADDED | h2.PRIORITIZED, 11,
                       b"\4\x80\0\0\x09\xff" + block[:3] + bytes(4)))
    peer.send(h2.frame(h2.CONTINUATION, 0, 11, block[3:4]))
    peer.send(h2.frame(h2.CONTINUATION, h2.END_HEADERS, 11, block[4:]))
    assert peer.answer(stream)[0] == 200
    assert len(origin.requests) == 1


def test_incomplete_header_blocks_stay_with_their_connections(world):
    """The connections of a worker take turns at using the memory for header blocks."""
    driver, origin = world(workers=1)
    peers = [h2.dial(driver.port) for _ in range(3)]
    for turn in range(3):
        started = []
        for number, peer in enumerate(peers[1:]):
            peer.ping()
            fields = [(":method", "GET"), (":scheme", "http"), (":path", f"/{number}"), (":authority", "a.test"),
                      ("cookie", f"a={number}"), ("cookie", f"b={turn}")]
            block = peer.encoder.encode(fields[:-1])
            stream = peer.streams[peer.next] = h2.Stream(peer.next, 0, h2.WINDOW)
            peer.next += 2
            peer.send(h2.frame(h2.HEADERS, h2.END_STREAM, stream.number, block))
            started.append((peer, stream, peer.encoder.encode(fields[-1:])))
            assert peers[0].ask("/other", fields=[("cookie", "c=" + "x" * 3000)])[0] == 200
        for number, (peer, stream, rest) in enumerate(started):
            peer.send(h2.frame(h2.CONTINUATION, h2.END_HEADERS, stream.number, rest))
            assert peer.answer(stream)[0] == 200
            line, fields, _ = origin.requests[-1]
            assert (line, fields["cookie"]) == (f"GET /{number} HTTP/1.1", f"a={number}; b={turn}")


def test_settings_change_on_the_way(world):
    """A window that shrinks below nothing, and a table that goes and comes back."""

    def answer(line):
        return b"HTTP/1.1 200 OK\r\nX-Long: " + b"v" * 200 + b"\r\nContent-Length: 100000\r\n\r\n" + BLOCK[:100000]

    driver, _ = world(answer=answer)
    peer = h2.dial(driver.port)
    stream = peer.open()
    stream.held = True
    peer.until(lambda: len(stream.body) == h2.WINDOW)
    peer.send(h2.settings({h2.INITIAL_WINDOW: 100, h2.TABLE_SIZE: 0}))
    peer.ping()
    peer.stream_credit = 100
    stream.credit -= h2.WINDOW - 100
    peer.allow(stream, h2.WINDOW - 100 + 5)
    peer.until(lambda: len(stream.body) == h2.WINDOW + 5)
    stream.held = False
    peer.allow(stream, 50_000)
    assert peer.answer(stream)[2] == BLOCK[:100000]
    for size in (0, 4096, 100):
        peer.send(h2.settings({h2.TABLE_SIZE: size}))
        peer.ping()
        peer.decoder.max_allowed_table_size = size
        for _ in range(3):
            assert peer.ask(fields=[("x", "y" * 99)])[1]["x-long"] == "v" * 200


def test_a_preface_in_pieces(world):
    driver, _ = world()
    hello = h2.PREFACE + h2.settings({})
    for at in (1, 3, 14, 18, 23, 24, 28):
        peer = h2.dial(driver.port, greet=False)
        peer.send(hello[:at])
        quiet_for(0.01)
        peer.send(hello[at:])
        assert peer.ask()[0] == 200
        peer.close()


def test_no_upgrade_to_it(world):
    """RFC 9113 has none any more: it is an ordinary request, and the endpoint is not asked either, or
    whatever the client sent then would pass by every rule."""
    driver, origin = world()
    wire = dial_h1(driver.port)
    fields = "Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAMAAABkAAQAAP__\r\n"
    assert get(wire, fields=fields)[0] == 200
    assert not {"upgrade", "http2-settings"} & set(origin.requests[0][1])
