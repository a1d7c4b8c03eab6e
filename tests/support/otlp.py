"""A trace collector that decodes OTLP/HTTP with the official schema, which tests/run.sh installs in build/otlp."""

import contextlib
import importlib
import ssl
import sys
import threading
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, Callable, Optional

from support.ports import free_port
from support.wait import until

INSTALL = "the tracing tests need the OTLP schema: run tests/run.sh with micromamba, which fetches opentelemetry-proto"
Reply = tuple[int, dict[str, str], bytes]


def schema() -> Any:
    """Returns the module of the trace service, or None if it is not installed."""
    prefix = (Path(__file__).resolve().parents[2] / "build/otlp").resolve()
    for found in prefix.glob("**/opentelemetry/proto/trace"):
        if str(found.parents[2]) not in sys.path:
            sys.path.append(str(found.parents[2]))
        return importlib.import_module("opentelemetry.proto.collector.trace.v1.trace_service_pb2")
    return None


def _attributes(pairs: Any) -> dict[str, Any]:
    result = {pair.key: getattr(pair.value, pair.value.WhichOneof("value")) for pair in pairs}
    assert len(result) == len(pairs), "an attribute is repeated"
    return result


@dataclass
class Span:
    name: str
    kind: str  # SERVER, CLIENT or INTERNAL
    trace: str
    id: str
    parent: str
    start: int
    end: int
    failed: bool
    flags: int
    state: str
    attributes: dict[str, Any]
    resource: dict[str, Any]

    @property
    def node(self) -> str:
        return str(self.resource["service.instance.id"])

    def get(self, *keys: str) -> tuple:
        return tuple(self.attributes.get(key) for key in keys)


def decode(body: bytes) -> list[Span]:
    """Fails for invalid UTF-8, and for a field that the schema lacks or gives another wire type."""
    request = schema().ExportTraceServiceRequest.FromString(body)
    size = request.ByteSize()
    request.DiscardUnknownFields()
    assert request.ByteSize() == size, "the export has unknown fields"
    return [Span(span.name, span.SpanKind.Name(span.kind).removeprefix("SPAN_KIND_"), span.trace_id.hex(),
                 span.span_id.hex(), span.parent_span_id.hex(), span.start_time_unix_nano, span.end_time_unix_nano,
                 span.status.code == span.status.STATUS_CODE_ERROR, span.flags, span.trace_state,
                 _attributes(span.attributes), _attributes(group.resource.attributes))
            for group in request.resource_spans for scope in group.scope_spans for span in scope.spans]


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    collector: "Collector"

    def do_POST(self) -> None:
        length = int(self.headers["Content-Length"])
        body = self.rfile.read(length)
        if len(body) < length:
            return
        collector = self.collector
        collector.requests.append(self)
        status, headers, text = collector.reply()
        if status == 200 and collector.decodes:
            try:
                collector.spans += decode(body)
            except Exception as error:
                collector.errors.append(error)
        self.send_response(status)
        for name, value in {"Content-Length": str(len(text)), **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(text)

    def handle(self) -> None:
        with contextlib.suppress(OSError):
            super().handle()

    def log_message(self, *_: Any) -> None:
        pass


class Collector:
    """Keeps the spans of every request that `reply` accepts."""

    def __init__(self, tls: Optional[ssl.SSLContext] = None, decodes: bool = True) -> None:
        self.spans: list[Span] = []
        self.requests: list[_Handler] = []  # one object for all requests of a connection
        self.errors: list[Exception] = []
        self.reply: Callable[[], Reply] = lambda: (200, {}, b"")
        self.decodes = decodes
        port = free_port()
        self._server = ThreadingHTTPServer(("127.0.0.1", port), type("Handler", (_Handler,), {"collector": self}))
        if tls:
            self._server.socket = tls.wrap_socket(self._server.socket, server_side=True)
        self.url = f"https://localhost:{port}" if tls else f"http://127.0.0.1:{port}"
        threading.Thread(target=self._server.serve_forever, args=(0.02,), daemon=True).start()

    def close(self) -> None:
        self._server.shutdown()
        self._server.server_close()
        assert self.errors == []

    def of(self, trace: str) -> list[Span]:
        assert self.errors == []
        return sorted((span for span in self.spans if span.trace == trace), key=lambda span: span.start)

    def trace(self, trace: str, count: int) -> list[Span]:
        """Waits for exactly `count` spans, checks that each lies within its parent, and sorts them by start."""
        until(lambda: len(self.of(trace)) >= count, f"{count} spans of trace {trace} are exported")
        spans = self.of(trace)
        by_id = {span.id: span for span in spans}
        assert len(by_id) == len(spans) == count, spans
        for span in spans[1:]:
            assert by_id[span.parent].start <= span.start <= span.end <= by_id[span.parent].end, spans
        return spans
