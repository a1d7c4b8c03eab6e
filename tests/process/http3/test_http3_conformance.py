"""The error handling that RFC 9000, 9001, 9114 and 9204 require of a server. The cases follow those of h3spec."""

import contextlib
import os

import pytest

from support import h3, quic
from support.h3 import frame, varint
from support.proxy_driver import Script
from support.wait import SLOW, until

pytestmark = pytest.mark.xdist_group("http3-conformance")

GET = [(":method", "GET"), (":scheme", "https"), (":authority", "a.test"), (":path", "/")]
POST = [(":method", "POST"), *GET[1:]]
UNEXPECTED_MESSAGE = quic.CRYPTO_ERROR + 10


@pytest.fixture(scope="module", name="running")
def fixture_running():
    with contextlib.closing(Script()) as origin, contextlib.closing(h3.Driver(workers=1)) as driver:
        driver.serve(origin)
        with h3.connect(driver) as driver.witness:
            yield driver


@pytest.fixture(name="driver")
def fixture_driver(running):
    yield running
    assert running.witness.ask()[0] == 200, "another connection is unaffected"


def numbers(*values):
    return b"".join(map(varint, values))


QUIC_FRAMES = {
    "stream-beyond-the-window": (numbers(0x0e, 0, 1 << 40, 1) + b"x", quic.FLOW_CONTROL_ERROR),
    "stream-beyond-the-limit": (numbers(0x0a, 4 * 5000, 1) + b"x", quic.STREAM_LIMIT_ERROR),
    "stream-of-the-server": (numbers(0x0a, 1, 1) + b"x", quic.STREAM_STATE_ERROR),
    "stream-that-is-send-only": (numbers(0x0a, 3, 1) + b"x", quic.STREAM_STATE_ERROR),
    "reset-of-send-only": (numbers(0x04, 3, 0, 0), quic.STREAM_STATE_ERROR),
    "stop-of-unopened": (numbers(0x05, 1, 0), quic.STREAM_STATE_ERROR),
    "stop-of-receive-only": (numbers(0x05, 2, 0), quic.STREAM_STATE_ERROR),
    "window-of-unopened": (numbers(0x11, 1, 9), quic.STREAM_STATE_ERROR),
    "window-of-receive-only": (numbers(0x11, 2, 9), quic.STREAM_STATE_ERROR),
    "unknown-type": (numbers(0x3f, 0), quic.FRAME_ENCODING_ERROR),
    "max-streams": (numbers(0x12, (1 << 60) + 1), quic.FRAME_ENCODING_ERROR),
    "retire-above-sequence": (numbers(0x18, 20, 21, 8) + bytes(24), quic.FRAME_ENCODING_ERROR),
    "empty-connection-id": (numbers(0x18, 20, 0, 0) + bytes(16), quic.FRAME_ENCODING_ERROR),
    "new-token": (numbers(0x07, 1) + b"x", quic.PROTOCOL_VIOLATION),
    "handshake-done": (numbers(0x1e, 0), quic.PROTOCOL_VIOLATION),
    "datagram": (numbers(0x31, 1) + b"x", quic.PROTOCOL_VIOLATION),
    "ack-of-unsent": (numbers(0x02, 1 << 20, 0, 0, 0), quic.PROTOCOL_VIOLATION),
}
LIBRARY_CODES = {"reset-of-send-only": quic.PROTOCOL_VIOLATION}  # a general code, as RFC 9000 11 allows


@pytest.mark.parametrize("name", QUIC_FRAMES)
def test_quic_frames(driver, name):
    data, code = QUIC_FRAMES[name]
    with h3.connect(driver) as peer:
        peer.ping()
        for _ in range(3 if name == "ack-of-unsent" else 1):  # ngtcp2 1.x reads only the first ACK of a packet
            peer.link.send_frame(data)
        assert peer.end() in (code, LIBRARY_CODES.get(name))


def without_source_id(encoded):
    kept = b""
    while encoded:
        name, size, at = h3.read_varints(encoded, 2)
        kept += encoded[:at + size] if name != 0x0f else b""
        encoded = encoded[at + size:]
    return kept


PARAMETERS = {
    "original-destination-id": frame(0x00, bytes(8)),
    "stateless-reset-token": frame(0x02, bytes(16)),
    "small-datagrams": frame(0x03, varint(1199)),
    "ack-delay-exponent": frame(0x0a, varint(21)),
    "max-ack-delay": frame(0x0b, varint(1 << 14)),
    "preferred-address": frame(0x0d, bytes(24) + b"\x08" + bytes(24)),
    "retry-source-id": frame(0x10, bytes(8)),
    "truncated": frame(0x21, b"x", length=9),
    "no-source-id": None,
}


@pytest.mark.parametrize("name", PARAMETERS)
def test_transport_parameters(driver, name):
    edit = (lambda encoded: encoded + PARAMETERS[name]) if PARAMETERS[name] else without_source_id
    assert quic.Connection(driver.https_port, edit_parameters=edit).end() == quic.TRANSPORT_PARAMETER_ERROR


def test_a_hello_without_transport_parameters(driver, monkeypatch):
    quic.require()
    push = quic.tls.push_client_hello
    monkeypatch.setattr(quic.tls, "push_client_hello", lambda out, hello: (hello.other_extensions.clear(),
                                                                           push(out, hello)))
    assert quic.Connection(driver.https_port).end() == quic.CRYPTO_ERROR + 109


@pytest.mark.parametrize("offered", [["h2", "http/1.1"], ["h3-29"], None])
def test_other_application_protocols(driver, offered):
    assert quic.Connection(driver.https_port, alpn_protocols=offered).end() == quic.CRYPTO_ERROR + 120


@pytest.mark.parametrize("message", [b"\x18\0\0\1\0", b"\x18\0\0\1\1", b"\x05\0\0\0"],
                         ids=["key-update", "key-update-requested", "end-of-early-data"])
def test_tls_messages_after_the_handshake(driver, message):
    with h3.connect(driver) as peer:
        peer.link.send_tls(message)
        assert peer.end() == UNEXPECTED_MESSAGE


def test_version_negotiation(driver):
    peer = h3.connect(driver, supported_versions=[0x6b3343cf, 1])
    assert peer.ask()[0] == 200
    unknown = b"\xc0\x1a\x2a\x3a\x4a\x08" + b"d" * 8 + b"\x04" + b"s" * 4
    negotiation = b"\xc0" + bytes(4) + unknown[5:]
    with quic.udp_socket() as sock:
        sock.settimeout(10 * SLOW)
        # The short datagram and the Version Negotiation packet get no response.
        for datagram in (unknown.replace(b"s", b"t").ljust(1199, b"\0"),
                         negotiation.replace(b"s", b"u").ljust(1200, b"\0"), unknown.ljust(1200, b"\0")):
            sock.sendto(datagram, ("127.0.0.1", driver.https_port))
        reply = sock.recv(2000)
    assert reply[0] & 0x80 and reply[1:19] == bytes(4) + b"\x04ssss\x08dddddddd"
    assert b"\0\0\0\1" in [reply[at:at + 4] for at in range(19, len(reply), 4)]


CONTROL = {
    "data": (frame(h3.DATA, b"x"), h3.FRAME_UNEXPECTED),
    "headers": (frame(h3.HEADERS, b"\0\0"), h3.FRAME_UNEXPECTED),
    "second-settings": (h3.settings(), h3.FRAME_UNEXPECTED),
    "push-promise": (frame(h3.PUSH_PROMISE, b"\0\0\0"), h3.FRAME_UNEXPECTED),
    **{f"http2-frame-{kind}": (frame(kind, bytes(4)), h3.FRAME_UNEXPECTED) for kind in (2, 6, 8, 9)},
    "cancel-push": (frame(h3.CANCEL_PUSH, b"\0"), h3.ID_ERROR),
    **{f"{name}-{kind}": (frame(kind, payload), h3.FRAME_ERROR)
       for kind in (h3.CANCEL_PUSH, h3.GOAWAY, h3.MAX_PUSH_ID)
       for name, payload in {"empty": b"", "cut-id": b"\x40", "after-id": b"\0\0", "long": bytes(9)}.items()},
    "rising-goaway": (frame(h3.GOAWAY, b"\1") + frame(h3.GOAWAY, b"\2"), h3.ID_ERROR),
    "falling-max-push-id": (frame(h3.MAX_PUSH_ID, b"\1") + frame(h3.MAX_PUSH_ID, b"\0"), h3.ID_ERROR),
    "empty-priority": (frame(h3.PRIORITY_UPDATE), h3.FRAME_ERROR),
    **{f"priority-of-stream-{number}": (frame(h3.PRIORITY_UPDATE, varint(number) + b"u=1"), h3.ID_ERROR)
       for number in (1, 2, 3, 400)},
    "priority-of-a-push": (frame(h3.PUSH_PRIORITY_UPDATE, b"\0u=1"), h3.ID_ERROR),
}


@pytest.mark.parametrize("name", CONTROL)
def test_frames_on_the_control_stream(driver, name):
    with h3.connect(driver) as peer:
        peer.send(peer.control, CONTROL[name][0])
        assert peer.end() == CONTROL[name][1]


STREAMS = {
    "no-settings": ([(h3.CONTROL_STREAM, frame(h3.MAX_PUSH_ID, b"\0"))], h3.MISSING_SETTINGS),
    **{f"http2-setting-{name}": ([(h3.CONTROL_STREAM, h3.settings((name, 1)))], h3.SETTINGS_ERROR)
       for name in (0, 2, 3, 4, 5)},
    "half-a-setting": ([(h3.CONTROL_STREAM, frame(h3.SETTINGS, b"\6"))], h3.FRAME_ERROR),
    "two-control-streams": ([(h3.CONTROL_STREAM, h3.settings())] * 2, h3.STREAM_CREATION_ERROR),
    "two-encoders": ([(h3.ENCODER_STREAM, b"")] * 2, h3.STREAM_CREATION_ERROR),
    "two-decoders": ([(h3.DECODER_STREAM, b"")] * 2, h3.STREAM_CREATION_ERROR),
    "push-stream": ([(h3.PUSH_STREAM, b"\0")], h3.STREAM_CREATION_ERROR),
    "table-capacity": ([(h3.ENCODER_STREAM, b"\x3f\xe1\x1f")], h3.ENCODER_STREAM_ERROR),
    "table-insert": ([(h3.ENCODER_STREAM, b"\x41x\x01y")], h3.ENCODER_STREAM_ERROR),
    "zero-increment": ([(h3.DECODER_STREAM, b"\0")], h3.DECODER_STREAM_ERROR),
    "unknown-section": ([(h3.DECODER_STREAM, b"\x84")], h3.DECODER_STREAM_ERROR),
}


@pytest.mark.parametrize("name", STREAMS)
def test_unidirectional_streams(driver, name):
    with h3.connect(driver, greet=False) as peer:
        for kind, data in STREAMS[name][0]:
            peer.unidirectional(kind, data)
        assert peer.end() == STREAMS[name][1]


@pytest.mark.parametrize("how", ["fin", "reset"])
@pytest.mark.parametrize("kind", [h3.CONTROL_STREAM, h3.ENCODER_STREAM, h3.DECODER_STREAM])
def test_closing_a_critical_stream(driver, kind, how):
    with h3.connect(driver) as peer:
        stream = peer.unidirectional(kind) if kind else peer.control
        peer.ping()
        if how == "fin":
            peer.send(stream, b"", end=True)
        else:
            peer.reset(stream, receiving=False)
        assert peer.end() == h3.CLOSED_CRITICAL_STREAM


def test_stopping_the_servers_control_stream(driver):
    with h3.connect(driver) as peer:
        peer.until(lambda: peer.settings is not None)
        control = next(stream for stream in peer.streams.values() if stream.kind == h3.CONTROL_STREAM)
        peer.reset(control, sending=False)
        assert peer.end() == h3.CLOSED_CRITICAL_STREAM


HEAD, TRAILERS = frame(h3.HEADERS, b"\0\0\xd4\xd7\xc1\x50\x06a.test"), frame(h3.HEADERS, b"\0\0\x21x\x01y")
REQUESTS = {
    "data-first": (frame(h3.DATA, b"x") + HEAD, h3.FRAME_UNEXPECTED),
    "data-after-trailers": (HEAD + TRAILERS + frame(h3.DATA, b"x"), h3.FRAME_UNEXPECTED),
    "two-trailers": (HEAD + TRAILERS * 2, h3.FRAME_UNEXPECTED),
    **{f"frame-{kind}": (HEAD + frame(kind, b"\0\0"), h3.FRAME_UNEXPECTED)
       for kind in (h3.CANCEL_PUSH, h3.SETTINGS, h3.PUSH_PROMISE, h3.GOAWAY, h3.MAX_PUSH_ID, 2, 6, 8, 9,
                    h3.PRIORITY_UPDATE, h3.PUSH_PRIORITY_UPDATE)},
    "cut-data": (HEAD + frame(h3.DATA, b"x", length=2), h3.FRAME_ERROR),
    "cut-headers": (HEAD[:-1], h3.FRAME_ERROR),
    "cut-type": (HEAD + b"\x40", h3.FRAME_ERROR),
    "static-index": (frame(h3.HEADERS, b"\0\0\xff\x7f"), h3.DECOMPRESSION_FAILED),
    "dynamic-index": (frame(h3.HEADERS, b"\0\0\x80"), h3.DECOMPRESSION_FAILED),
    "blocked": (frame(h3.HEADERS, b"\2\0\x80"), h3.DECOMPRESSION_FAILED),
    "cut-field": (frame(h3.HEADERS, b"\0\0\x50\x06a"), h3.DECOMPRESSION_FAILED),
    "huffman": (frame(h3.HEADERS, b"\0\0\x50\x84\xff\xff\xff\xff"), h3.DECOMPRESSION_FAILED),
}


@pytest.mark.parametrize("name", REQUESTS)
def test_frames_on_a_request_stream(driver, name):
    with h3.connect(driver) as peer:
        peer.send(None, REQUESTS[name][0], end=True)
        assert peer.end() == REQUESTS[name][1]


def test_a_stream_that_ends_without_a_request(driver):
    with h3.connect(driver) as peer:
        for data in (b"", frame(0x21, b"reserved")):
            stream = peer.send(None, data, end=True)
            assert peer.until(lambda: stream.reset) == h3.REQUEST_INCOMPLETE
        assert peer.ask()[0] == 200


def test_valid_control_frames_in_pieces(driver):
    frames = [frame(h3.MAX_PUSH_ID, b"\x40\5"), frame(h3.MAX_PUSH_ID, b"\5"), frame(h3.GOAWAY, b"\5"),
              frame(h3.GOAWAY, b"\5"), frame(h3.GOAWAY, b"\0"), frame(h3.PRIORITY_UPDATE, varint(396)),
              frame(h3.PRIORITY_UPDATE, b"\0\xff,=")]
    with h3.connect(driver) as peer:
        for byte in b"".join(frames):
            peer.send(peer.control, bytes([byte]))
            until(lambda: not peer.unsent(peer.control), "the byte is sent", pause=0.001)
        peer.send(peer.control, frame(h3.PRIORITY_UPDATE, b"\0" + b"x, " * 1000))
        peer.ping()
        assert peer.ask()[0] == 200


@pytest.mark.parametrize("update, order", [(None, [1, 2, 0]), ("before", [0, 1, 2]), ("after", [0, 1, 2])])
def test_priorities_order_responses(driver, update, order):
    with h3.connect(driver, window=1) as peer:
        def send_update(when):
            if update == when:
                peer.send(peer.control, frame(h3.PRIORITY_UPDATE, b"\0u=0"))
                peer.ping()

        send_update("before")
        streams = [peer.open(host="none.test", fields=[("priority", value)]) for value in ("u=5", "i, u=1", "u=9")]
        for stream in streams:
            stream.held = True
        peer.until(lambda: all(stream.unread for stream in streams))
        send_update("after")
        with peer.link.acting() as state:  # in one packet
            for stream in streams:
                state._streams[stream.number].max_stream_data_local = h3.WINDOW
        for count, position in enumerate(order, 1):
            peer.answer(streams[position])
            assert sum(stream.ended for stream in streams) == count


def test_extensions_are_ignored(driver):
    reserved = frame(0x1f * 1000 + 0x21, os.urandom(3000)) + frame(0x21)
    with h3.connect(driver, greet=False) as peer:
        early = peer.open()
        control = peer.unidirectional(h3.CONTROL_STREAM, h3.settings((0x21, 7), (h3.TABLE_SIZE, 4096), (0x33, 1)))
        peer.send(control, reserved + frame(h3.MAX_PUSH_ID, b"\x08") + frame(0xf0700, b"\4u=1"))
        peer.unidirectional(h3.ENCODER_STREAM, b"\x20")
        peer.unidirectional(h3.DECODER_STREAM, b"\x44")
        for end in (False, True) * 2:
            peer.unidirectional(0x21, b"reserved", end)
        stream = peer.send(None, reserved + HEAD + reserved + frame(h3.DATA) + frame(h3.DATA, b"x") + TRAILERS
                           + reserved, end=True)
        assert peer.answer(early)[0] == peer.answer(stream)[0] == peer.ask()[0] == 200
        assert peer.settings[h3.ENABLE_CONNECT] == 1 and peer.settings.get(h3.TABLE_SIZE, 0) == 0


@pytest.mark.parametrize("first", [numbers(0x11, 0, 1 << 20), numbers(0x15, 0, 0), numbers(0x0e, 0, 3, 0)],
                         ids=["max-stream-data", "stream-data-blocked", "empty-stream-frame"])
def test_other_frames_may_open_a_stream(driver, first):
    """Reordering causes this."""
    with h3.connect(driver) as peer:
        peer.link.send_frame(first)
        peer.ping()
        assert peer.ask()[0] == 200


def test_a_request_of_one_byte_per_packet(driver):
    with h3.connect(driver) as peer:
        stream = None
        for byte in h3.headers(POST) + b"\x40\0\x80\0\0\3abc" + TRAILERS:  # with integers longer than necessary
            stream = peer.send(stream, bytes([byte]))
            until(lambda: not peer.unsent(stream), "the byte is sent", pause=0.001)
        peer.send(stream, b"", end=True)
        assert peer.answer(stream)[0] == 200
