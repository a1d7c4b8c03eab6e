"""An HTTP/3 client with the interface of h2.Peer. It writes frames itself, so that it can also break the rules.

aioquic provides QUIC and ls-qpack provides QPACK. Frames are read, and credited, only while something is waited for.
"""

import contextlib
import tempfile
import weakref

from support import h2, proxy_driver, quic, x509
from support.h2 import Reset
from support.ports import free_port
from support.wait import SLOW

with contextlib.suppress(ModuleNotFoundError):  # quic.require() skips the test
    import pylsqpack

DATA, HEADERS, CANCEL_PUSH, SETTINGS, PUSH_PROMISE, GOAWAY, MAX_PUSH_ID = 0, 1, 3, 4, 5, 7, 13
PRIORITY_UPDATE, PUSH_PRIORITY_UPDATE = 0xf0700, 0xf0701
CONTROL_STREAM, PUSH_STREAM, ENCODER_STREAM, DECODER_STREAM = range(4)
TABLE_SIZE, LIST_MAX, BLOCKED_STREAMS, ENABLE_CONNECT = 1, 6, 7, 8
(NO_ERROR, PROTOCOL_ERROR, INTERNAL_ERROR, STREAM_CREATION_ERROR, CLOSED_CRITICAL_STREAM, FRAME_UNEXPECTED,
 FRAME_ERROR, EXCESSIVE_LOAD, ID_ERROR, SETTINGS_ERROR, MISSING_SETTINGS, REQUEST_REJECTED, CANCEL,
 REQUEST_INCOMPLETE, MESSAGE_ERROR, CONNECT_ERROR) = range(0x100, 0x110)
DECOMPRESSION_FAILED, ENCODER_STREAM_ERROR, DECODER_STREAM_ERROR = range(0x200, 0x203)
MALFORMED = MESSAGE_ERROR
SCHEME, VERSION = "https", "3.0"
WINDOW = 1 << 18


def varint(value):
    bits = next(bits for bits in range(4) if value < 1 << (8 << bits) - 2)
    return (value | bits << (8 << bits) - 2).to_bytes(1 << bits, "big")


def read_varints(data, count):
    """Returns (*values, length), or None if the data is incomplete."""
    values, at = [], 0
    for _ in range(count):
        if at >= len(data) or at + (size := 1 << (data[at] >> 6)) > len(data):
            return None
        values.append(int.from_bytes(data[at:at + size], "big") & (1 << 8 * size - 2) - 1)
        at += size
    return (*values, at)


def frame(kind, payload=b"", length=None):
    return varint(kind) + varint(len(payload) if length is None else length) + payload


def settings(*pairs):
    return frame(SETTINGS, b"".join(varint(name) + varint(value) for name, value in pairs))


def _prefixed(flags, bits, value):
    limit = (1 << bits) - 1
    if value < limit:
        return bytes([flags | value])
    out, value = [flags | limit], value - limit
    while value >= 128:
        out.append(value & 127 | 128)
        value >>= 7
    return bytes([*out, value])


def headers(pairs):
    """A HEADERS frame of exactly these pairs. ls-qpack encodes what it can, and the rest becomes literals."""
    pairs = [tuple(part if isinstance(part, bytes) else part.encode() for part in pair) for pair in pairs]
    if all(name for name, _ in pairs) and sum(len(name) + len(value) + 8 for name, value in pairs) < 2000:
        return frame(HEADERS, pylsqpack.Encoder().encode(0, pairs)[1])
    return frame(HEADERS, b"\0\0" + b"".join(_prefixed(0x20, 3, len(name)) + name + _prefixed(0, 7, len(value)) + value
                                             for name, value in pairs))


class Stream(h2.Stream):
    """`reset` is the code of RESET_STREAM, and `stopped` that of STOP_SENDING. `credit` counts frame headers too."""

    def __init__(self, number, credit):
        super().__init__(number, None, credit)
        self.stopped = None
        self.kind = None  # of a unidirectional stream
        self.unread = bytearray()
        self.data_left = 0


class Peer:
    """Options are those of quic.Connection, which is `link`. greet=False opens no control stream.

    The handshake is complete when this returns; a refusal raises quic.Closed.
    """

    def __init__(self, target, name="a.test", window=WINDOW, greet=True, **options):
        self.link = quic.Connection(target, name, window=window, **options)
        weakref.finalize(self, self.link.close)
        self.name, self.stream_credit = name, window
        self.streams = {}
        self.settings = None  # of the server
        self.goaway = None  # the first stream ID that the server does not process
        self.decoder = pylsqpack.Decoder(0, 0)
        self.link.established()
        if greet:
            self.control = self.unidirectional(CONTROL_STREAM, settings())

    # ---- out ----

    def _new_stream(self, unidirectional=False):
        state = self.link.quic
        number = state.get_next_available_stream_id(unidirectional)
        self._wait(lambda: number // 4 < (state._remote_max_streams_uni if unidirectional else
                                          state._remote_max_streams_bidi))
        with self.link.changed:
            state.send_stream_data(number, b"")
        self.streams[number] = Stream(number, self.stream_credit)
        return self.streams[number]

    def unidirectional(self, kind, data=b"", end=False):
        return self.send(self._new_stream(True), varint(kind) + data, end)

    def send(self, stream, data, end=False):
        """Queues raw bytes. stream=None opens a request stream. Returns the stream."""
        stream = stream or self._new_stream()
        with self.link.acting() as state:
            if self._sender(stream):
                state.send_stream_data(stream.number, data, end)
        return stream

    def _sender(self, stream):
        found = self.link.quic._streams.get(stream.number)
        return found.sender if found and found.sender._reset_error_code is None else None

    def unsent(self, stream):
        """The number of queued bytes that flow control or congestion control holds back."""
        sender = self._sender(stream)
        return sender._buffer_stop - sender.highest_offset if sender else 0

    def head(self, pairs, end=True, stream=None):
        return self.send(stream, headers(pairs), end)

    def open(self, path="/", method="GET", host=None, fields=(), scheme="https", end=True):
        return self.head([(":method", method), (":scheme", scheme), (":authority", host or self.name),
                          (":path", path), *fields], end)

    def write(self, stream, data, end=True):
        """Returns when the data has been sent, or the server has stopped the stream."""
        for at in range(0, len(data), 50_000):
            self.send(stream, frame(DATA, data[at:at + 50_000]), end and at + 50_000 >= len(data))
            self._wait(lambda: not self.unsent(stream))
        if end and not data:
            self.send(stream, b"", True)

    def reset(self, stream, code=CANCEL, sending=True, receiving=True):
        with self.link.acting() as state:
            if sending and stream.number in state._streams:
                state.reset_stream(stream.number, code)
            if receiving and stream.number in state._streams:
                state.stop_stream(stream.number, code)

    def allow(self, stream, amount):
        stream.credit += amount
        with self.link.acting() as state:
            if stream.number in state._streams:
                state._streams[stream.number].max_stream_data_local += amount

    # ---- in ----

    def _wait(self, check):
        """Waits for a state of the transport, and reads meanwhile."""
        while not self.link.wait(lambda: [bool(check())] if self.link.events or check() else None)[0]:
            self.pump()

    def readable(self):
        return bool(self.link.events)

    def pump(self):
        """Handles one event of the transport."""
        if not self.link.events:
            self.link.wait(lambda: self.link.events)
        event = self.link.events.popleft()
        if event.stream_id not in self.streams:
            assert event.stream_id % 4 == 3, "a server opens only unidirectional streams"
            self.streams[event.stream_id] = Stream(event.stream_id, 1 << 60)
        stream = self.streams[event.stream_id]
        if isinstance(event, quic.events.StopSendingReceived):
            stream.stopped = event.error_code
        elif isinstance(event, quic.events.StreamReset):
            stream.reset = event.error_code
        elif not stream.over:
            stream.unread += event.data
            stream.credit -= len(event.data)
            self._parse(stream)
            if event.end_stream:
                assert stream.pairs and not stream.unread and not stream.data_left, "the stream ended too early"
                stream.ended = True
            elif stream.credit <= self.stream_credit // 2 and not stream.held:
                self.allow(stream, self.stream_credit - stream.credit)

    def _parse(self, stream):
        data = stream.unread
        if stream.number % 4 == 3 and stream.kind is None and (found := read_varints(data, 1)):
            stream.kind = found[0]
            del data[:found[1]]
        while data and stream.kind in (None, CONTROL_STREAM):
            if stream.data_left:
                part = data[:stream.data_left]
                stream.body += part
                stream.data_left -= len(part)
                del data[:len(part)]
                continue
            kind, size, at = read_varints(data, 2) or (None, len(data), 1)
            if kind == DATA:
                assert stream.pairs and stream.trailers is None, "DATA outside of a body"
                stream.data_left, size = size, 0
            elif at + size > len(data):
                return
            elif stream.kind == CONTROL_STREAM:
                self._on_control(kind, bytes(data[at:at + size]))
            else:
                assert kind == HEADERS, f"frame of type {kind} in a response"
                self._on_head(stream, bytes(data[at:at + size]))
            del data[:at + size]

    def _on_control(self, kind, payload):
        assert (self.settings is None) == (kind == SETTINGS), "SETTINGS come first, and once"
        if kind == SETTINGS:
            self.settings = {}
            while payload:
                name, self.settings[name], at = read_varints(payload, 2)
                payload = payload[at:]
        else:
            assert kind == GOAWAY, f"frame of type {kind} on the control stream"
            first, _ = read_varints(payload, 1)
            assert first % 4 == 0 and (self.goaway is None or first <= self.goaway), f"GOAWAY {first}"
            self.goaway = first

    def _on_head(self, stream, block):
        pairs = [(name.decode(), value.decode()) for name, value in self.decoder.feed_header(stream.number, block)[1]]
        for name, value in pairs:
            assert name == name.lower() and name not in h2.OF_CONNECTIONS, f"field {name}"
            assert value == value.strip() and not set(value) & set("\r\n\0"), f"{name}: {value!r}"
        pseudo = [name for name, _ in pairs if name.startswith(":")]
        if stream.pairs is not None:
            assert stream.trailers is None and not pseudo
            stream.trailers = pairs
        else:
            assert pseudo == [pairs[0][0]] == [":status"]
            if pairs[0][1].startswith("1"):
                stream.interim.append(pairs)
            else:
                stream.pairs = pairs

    # ---- waiting ----

    def until(self, check):
        while not (value := check()):
            self.pump()
        return value

    def answer(self, stream):
        """Returns (status, fields, body), or raises h2.Reset."""
        self.until(lambda: stream.over)
        if not stream.ended:
            raise Reset(stream.reset)
        return stream.status, stream.fields, bytes(stream.body)

    ask = h2.Peer.ask

    def ping(self):
        """Waits for a round trip, and reads what has arrived."""
        self.link.ping()
        while self.readable():
            self.pump()

    def end(self):
        """Reads to the end of the connection, and returns quic.Closed.code."""
        try:
            while True:
                self.pump()
        except quic.Closed as closed:
            return closed.code

    def close(self):
        self.link.close()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()


def connect(server, name="a.test", **options):
    """To a Node with an `https_port`, or to a Driver.

    It retransmits its ClientHello late, so that a non-owner does not give up on a slow owner.
    """
    return Peer(server.https_port, name, **{"initial_rtt": 2 * SLOW, **options})


def enable(node, tls=None, **spec):
    """Replaces the Settings with ones that turn HTTP/3 on."""
    node.api.put("settings", "default", {"tls": {"http3": True, **(tls or {})}, **spec})


class Driver(proxy_driver.Driver):
    """A data plane that serves every rule over HTTP/3 too. `leaf` is its only certificate."""

    def __init__(self, leaf=None, tls="", **settings):
        self.https_port = free_port()
        super().__init__(listen_tls=(f"127.0.0.1:{self.https_port}",), http3=1, **settings)
        self.leaf = leaf or x509.issue("a.test", x509.issue("ca"))
        with tempfile.NamedTemporaryFile("w") as chain, tempfile.NamedTemporaryFile("w") as key:
            print(self.leaf.chain, file=chain, flush=True)
            print(self.leaf.key_pem, file=key, flush=True)
            self.cmd(f"cert default {chain.name} {key.name}")
        self.cmd("policy default-policy")
        self.cmd(f"tls default default-policy {tls}")

    def rule(self, *words, **options):
        super().rule(*words, **{"term": "edge", "insecure": "allow", **options})
