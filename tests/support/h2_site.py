"""An owner and a non-owner in front of Http2 backends, and a scripted HTTP/2 endpoint."""

import itertools
import json
import struct

import hpack

from support import h2, x509
from support.api import backend, route
from support.proxy_driver import Script
from support.site import Site
from support.wait import until


class HttpSite(Site):
    """Gives each test its own hosts. `leaf` is valid for *.h2.test, and both nodes and endpoints use it."""

    def __init__(self, folder, **options):
        super().__init__(folder, access_log=True, **options)
        self.ca = x509.issue("ca")
        self.leaf = x509.issue("*.h2.test", self.ca)
        self.tls = {"ca": self.ca.pem, "serverName": "endpoint.h2.test"}
        self._numbers = itertools.count()

    def start(self):
        super().start().apply(self.leaf.document())
        return self

    def set_backend(self, host, *addresses, **spec):
        self.apply(backend(host.split(".")[0], *addresses, **{"protocol": "Http2", "balance": "RoundRobin", **spec}))

    def serve(self, *addresses, policy=None, **spec):
        """Creates a Backend with `spec` and a Route with `policy`. Returns the new host."""
        name = f"s{next(self._numbers)}"
        host = f"{name}.h2.test"
        self.set_backend(host, *addresses, **spec)
        tls = {"termination": "Edge", "insecure": "Allow", "certificate": "web"}
        self.apply(route(name, host, name, tls=tls, **(policy or {})))
        return host

    def metric(self, name, host, labels=""):
        return self.owner.api.metrics().get(f'skein_backend_{name}{{backend="default/{host.split(".")[0]}"{labels}}}')

    def wait_available(self, host, count):
        until(lambda: self.metric("endpoints_available", host) == count, f"{count} endpoints are available")

    def logged(self, host, count=1):
        """Waits for `count` records of the host in the owner's access log."""

        def find():
            lines = self.access_log.read_bytes().split(b"\n")[:-1]
            records = [json.loads(line) for line in lines if f'"{host}"'.encode() in line]
            return len(records) >= count and records

        return until(find, f"{host} is logged")


def reset(stream, code):
    return h2.frame(h2.RST_STREAM, 0, stream, struct.pack(">I", code))


def goaway(last_stream):
    return h2.frame(h2.GOAWAY, payload=struct.pack(">II", last_stream, h2.NO_ERROR))


def data(stream, body, end=True):
    return h2.frame(h2.DATA, int(end), stream, body)


def headers(stream, *fields, status=200, end=False):
    """Encodes without the dynamic table. A status of None gives trailers."""
    pairs = [(":status", str(status)), *fields] if status else fields
    block = hpack.Encoder().encode([(name, value, True) for name, value in pairs], huffman=False)
    starts = range(0, len(block), h2.FRAME_BYTES)
    return b"".join(h2.frame(h2.CONTINUATION if at else h2.HEADERS,
                             (h2.END_HEADERS if at == starts[-1] else 0) | int(end and not at),
                             stream, block[at:at + h2.FRAME_BYTES]) for at in starts)


class Request:
    def __init__(self, wire, connection, stream):
        self.wire, self.connection, self.stream = wire, connection, stream
        self.fields = {}  # trailers included
        self.blocks = []  # the head and the trailers, as lists of pairs
        self.body = b""
        self.credit = 0  # the sum of the node's WINDOW_UPDATE frames
        self.reset = None

    def echo(self):
        return headers(self.stream) + data(self.stream, self.body[:h2.FRAME_BYTES])


class Endpoint(Script):
    """Sends what respond(request) returns for each complete request. It never reopens a stream's window."""

    window = 1 << 30  # of a new connection

    def __init__(self, respond=Request.echo, settings=None):
        self.respond = respond
        self.settings = settings or {}
        self.prefixes = []  # the bytes before each preface
        super().__init__()

    def on_frame(self, request, kind, payload):
        """Runs for each frame, after it has been recorded in `request`."""

    def _serve(self, wire, number):
        self.prefixes.append(wire.until(h2.PREFACE)[:-len(h2.PREFACE)])
        wire.send(h2.settings(self.settings) + h2.frame(h2.SETTINGS, h2.ACK)
                  + h2.window_update(0, self.window - h2.WINDOW))
        decoder, streams = hpack.Decoder(), {}
        while True:
            size_kind, flags, stream = struct.unpack(">IBI", wire.exactly(9))
            kind, payload = size_kind & 0xff, wire.exactly(size_kind >> 8)
            request = streams.setdefault(stream, Request(wire, number, stream))
            if kind == h2.HEADERS:
                last = flags
                while not last & h2.END_HEADERS:
                    size_kind, last, _ = struct.unpack(">IBI", wire.exactly(9))
                    payload += wire.exactly(size_kind >> 8)
                request.blocks.append(decoder.decode(payload))
                request.fields.update(request.blocks[-1])
                if request not in self.requests:
                    self.requests.append(request)
            elif kind == h2.DATA:
                request.body += payload
            elif kind == h2.RST_STREAM:
                request.reset = int.from_bytes(payload, "big")
            elif kind == h2.WINDOW_UPDATE:
                request.credit += int.from_bytes(payload, "big")
            self.on_frame(request, kind, payload)
            if kind in (h2.HEADERS, h2.DATA) and flags & h2.END_STREAM:
                wire.send(self.respond(request) or b"")
