"""A client of HTTP/2 that reads and writes frames itself, so that it can also break the rules.

It holds the other side to them: windows, frame sizes, order, names of fields. Nothing runs in the
background: frames are read when something is waited for.
"""

import contextlib
import select
import socket
import struct

import hpack

from support.wait import SLOW

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
(DATA, HEADERS, PRIORITY, RST_STREAM, SETTINGS, PUSH_PROMISE, PING, GOAWAY, WINDOW_UPDATE,
 CONTINUATION) = range(10)
PRIORITY_UPDATE = 0x10
END_STREAM = ACK = 0x1
END_HEADERS, PADDED, PRIORITIZED = 0x4, 0x8, 0x20
TABLE_SIZE, ENABLE_PUSH, STREAMS_MAX, INITIAL_WINDOW, FRAME_MAX, LIST_MAX = range(1, 7)
(NO_ERROR, PROTOCOL_ERROR, INTERNAL_ERROR, FLOW_CONTROL_ERROR, SETTINGS_TIMEOUT, STREAM_CLOSED,
 FRAME_SIZE_ERROR, REFUSED_STREAM, CANCEL, COMPRESSION_ERROR, CONNECT_ERROR,
 ENHANCE_YOUR_CALM) = range(12)

MALFORMED = PROTOCOL_ERROR
SCHEME, VERSION = "http", "2.0"
FRAME_BYTES = 16384
WINDOW = 65535
OF_CONNECTIONS = {"connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade"}


class Reset(Exception):
    """The other side reset the stream; args: the code."""


def frame(kind, flags=0, stream=0, payload=b"", length=None):
    """length: another than that of the payload."""
    size = len(payload) if length is None else length
    return struct.pack(">IBI", size << 8 | kind, flags, stream) + payload


def settings(values):
    return frame(SETTINGS, payload=b"".join(struct.pack(">HI", k, v) for k, v in values.items()))


def window_update(stream, amount):
    return frame(WINDOW_UPDATE, stream=stream, payload=struct.pack(">I", amount))


class Stream:
    def __init__(self, number, window, credit):
        self.number = number
        self.window = window  # how much may be sent
        self.credit = credit  # how much may come
        self.held = False  # what comes is not credited
        self.interim = []
        self.pairs = None
        self.trailers = None
        self.body = bytearray()
        self.ended = False
        self.reset = None

    @property
    def over(self):
        return self.ended or self.reset is not None

    @property
    def fields(self):
        """{name: value}; repeated ones are joined by ', '."""
        found = {}
        for name, value in self.pairs:
            found[name] = f"{found[name]}, {value}" if name in found else value
        return found

    @property
    def status(self):
        return int(dict(self.pairs)[":status"])


class Peer:
    """A connection. window: of each stream, what the other side may send before it is credited."""

    def __init__(self, sock, window=WINDOW, greet=True, timeout=10.0, **more):
        self.sock = sock
        self.sock.settimeout(timeout * SLOW)
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.encoder, self.decoder = hpack.Encoder(), hpack.Decoder()
        self.data = bytearray()
        self.streams = {}
        self.settings = {INITIAL_WINDOW: WINDOW, FRAME_MAX: FRAME_BYTES}  # of the other side
        self.window, self.credit = WINDOW, WINDOW
        self.stream_credit = window
        self.next = 1
        self.goaway = None  # (last stream, code)
        self.greeted = False
        self.pongs = 0
        self.block = None  # (stream, flags, begin of a head)
        self.greeting = PREFACE + settings({ENABLE_PUSH: 0, INITIAL_WINDOW: window, **more.get("settings", {})})
        self.unsent = b""  # goes out in one write with the next frames
        if greet:
            self.send(self.greeting)

    # ---- out ----

    def send(self, data):
        data, self.unsent = self.unsent + data, b""
        self.sock.sendall(data)

    def _reply(self, data):
        """The other side may have closed already. Its last frames must still be read."""
        with contextlib.suppress(ConnectionError):
            self.send(data)

    def head(self, pairs, end=True, stream=None):
        """HEADERS of exactly these pairs; stream: one that is there (trailers), else a new one."""
        if stream is None:
            stream = self.streams[self.next] = Stream(
                self.next, self.settings[INITIAL_WINDOW], self.stream_credit)
            self.next += 2
        block = self.encoder.encode(pairs)
        flags = END_STREAM if end else 0
        parts = [block[at:at + FRAME_BYTES] for at in range(0, len(block), FRAME_BYTES)] or [b""]
        out = b""
        for i, part in enumerate(parts):
            last = END_HEADERS if i == len(parts) - 1 else 0
            out += frame(CONTINUATION if i else HEADERS, last | (0 if i else flags), stream.number, part)
        self.send(out)
        return stream

    def open(self, path="/", method="GET", host="a.test", fields=(), scheme="http", end=True):
        """Begin a request. fields: pairs."""
        return self.head([(":method", method), (":scheme", scheme), (":authority", host),
                          (":path", path), *fields], end)

    def write(self, stream, data, end=True, pad=0):
        """DATA as the windows let it; pad: so much padding in each frame."""
        view, cost = memoryview(data), pad + 1 if pad else 0
        while view:
            while self.readable():
                self.pump()
            if stream.over:
                return
            room = min(stream.window, self.window, self.settings[FRAME_MAX]) - cost
            if room <= 0:
                self.pump()
                continue
            part, view = view[:room], view[room:]
            flags = (END_STREAM if end and not view else 0) | (PADDED if pad else 0)
            payload = bytes([pad]) + part + bytes(pad) if pad else part
            self.send(frame(DATA, flags, stream.number, bytes(payload)))
            stream.window -= len(part) + cost
            self.window -= len(part) + cost
        if end and not data:
            self.send(frame(DATA, END_STREAM, stream.number))

    def reset(self, stream, code=CANCEL):
        self.send(frame(RST_STREAM, stream=stream.number, payload=struct.pack(">I", code)))

    def allow(self, stream, amount):
        """Let so much more come on a stream that is held."""
        stream.credit += amount
        self._reply(window_update(stream.number, amount))

    # ---- in ----

    def readable(self):
        if len(self.data) >= 9 and len(self.data) >= 9 + int.from_bytes(self.data[:3], "big"):
            return True
        pending = getattr(self.sock, "pending", lambda: 0)()
        poll = select.poll()  # select() fails for descriptors above 1023
        poll.register(self.sock, select.POLLIN)
        return pending or bool(poll.poll(0))

    def _take(self, count):
        while len(self.data) < count:
            more = self.sock.recv(1 << 18)
            if not more:
                raise EOFError("closed")
            self.data += more
        part = bytes(self.data[:count])
        del self.data[:count]
        return part

    def pump(self):
        """Read and heed one frame."""
        size_kind, flags, number = struct.unpack(">IBI", self._take(9))
        kind, payload = size_kind & 0xff, self._take(size_kind >> 8)
        assert len(payload) <= FRAME_BYTES, "a frame larger than was allowed"
        assert self.greeted or kind == SETTINGS, "SETTINGS come first"
        assert (self.block is None) == (kind != CONTINUATION), "a head is not interrupted"
        if kind == DATA:
            self._on_data(number, flags, payload)
        elif kind in (HEADERS, CONTINUATION):
            self._on_head(number, flags, payload)
        elif kind == RST_STREAM:
            assert number in self.streams, f"reset of stream {number}, which is none"
            self.streams[number].reset = struct.unpack(">I", payload)[0]
        elif kind == SETTINGS:
            self._on_settings(flags, payload)
        elif kind == PING:
            if flags & ACK:
                self.pongs += 1
            else:
                self._reply(frame(PING, ACK, payload=payload))
        elif kind == GOAWAY:
            last, code = struct.unpack(">II", payload[:8])
            assert self.goaway is None or last <= self.goaway[0], "the last stream went up"
            self.goaway = (last, code)
        elif kind == WINDOW_UPDATE:
            amount = struct.unpack(">I", payload)[0]
            assert amount > 0
            if number == 0:
                self.window += amount
                assert self.window < 1 << 31
            elif number in self.streams:
                self.streams[number].window += amount
        else:
            assert kind > CONTINUATION, f"frame of kind {kind} from a server"

    def _on_data(self, number, flags, payload):
        stream = self.streams[number]
        assert stream.pairs is not None and not stream.ended, "DATA outside of a body"
        assert stream.reset is None, "DATA after a reset"
        size = len(payload)
        self.credit -= size
        stream.credit -= size
        assert self.credit >= 0 and stream.credit >= 0, "more than the windows allow"
        stream.body += payload[1:size - payload[0]] if flags & PADDED else payload
        stream.ended = bool(flags & END_STREAM)
        if self.credit < WINDOW // 2:
            self._reply(window_update(0, WINDOW - self.credit))
            self.credit = WINDOW
        if stream.credit <= self.stream_credit // 2 and not stream.held and not stream.ended:
            self.allow(stream, self.stream_credit - stream.credit)

    def _on_head(self, number, flags, payload):
        if self.block is None:
            assert not flags & (PADDED | PRIORITIZED)
            self.block = (number, flags & END_STREAM, payload)
        else:
            assert number == self.block[0]
            self.block = (number, self.block[1], self.block[2] + payload)
        if not flags & END_HEADERS:
            return
        _, end, block = self.block
        self.block = None
        pairs = [(name, value) for name, value in self.decoder.decode(block)]
        for name, value in pairs:
            assert name == name.lower() and name not in OF_CONNECTIONS, f"field {name}"
            assert value == value.strip() and not set(value) & set("\r\n\0"), f"{name}: {value!r}"
        stream = self.streams[number]
        assert not stream.over
        if stream.pairs is not None:
            assert end and not any(name.startswith(":") for name, _ in pairs)
            stream.trailers = pairs
        else:
            assert pairs[0][0] == ":status" and len([1 for name, _ in pairs if name[0] == ":"]) == 1
            if pairs[0][1].startswith("1"):
                assert not end
                stream.interim.append(pairs)
            else:
                stream.pairs = pairs
        stream.ended = bool(end)

    def _on_settings(self, flags, payload):
        self.greeted = True
        if flags & ACK:
            return
        for name, value in struct.iter_unpack(">HI", payload):
            if name == INITIAL_WINDOW:
                for stream in self.streams.values():
                    stream.window += value - self.settings[INITIAL_WINDOW]
            self.settings[name] = value
        self._reply(frame(SETTINGS, ACK))

    # ---- waiting ----

    def until(self, check):
        """Read until check() is true; that is returned."""
        while not (value := check()):
            self.pump()
        return value

    def answer(self, stream):
        """(status, fields, body), when it is complete; see Reset."""
        self.until(lambda: stream.over)
        if not stream.ended:
            raise Reset(stream.reset)
        return stream.status, stream.fields, bytes(stream.body)

    def ask(self, path="/", method="GET", body=None, **more):
        stream = self.open(path, method, end=body is None, **more)
        if body is not None:
            self.write(stream, body)
        return self.answer(stream)

    def ping(self):
        """When this returns the other side has read everything up to here."""
        want = self.pongs + 1
        self.send(frame(PING, payload=b"are you?"))
        self.until(lambda: self.pongs == want)

    def end(self):
        """Read to the end of the connection; the code of its GOAWAY, None without."""
        try:
            while True:
                self.pump()
        except (EOFError, ConnectionError):
            return self.goaway and self.goaway[1]

    def close(self):
        self.sock.close()


def dial(port, **more):
    """With prior knowledge, on a plain port."""
    return Peer(socket.create_connection(("127.0.0.1", port), timeout=10 * SLOW), **more)


def connect(server, name=None, **more):
    """Like h3.connect: to a Node or a Driver."""
    return dial(getattr(server, "http_port", None) or server.port, **more)


def dial_quietly(port):
    """Sends the preface with the first request, so that a short idle timeout cannot expire between them."""
    peer = dial(port, greet=False)
    peer.unsent = peer.greeting
    return peer
