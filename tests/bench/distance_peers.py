"""The endpoints and the gRPC client of distance.py, each as a process of its own.

`http PORT` serves GET /BYTES, and responds to a POST with the size of its body. `grpc PORT` streams as many bytes as a
call asks for, and `call HOST:PORT BYTES [CA_FILE]` makes such a call and prints its seconds.
"""

import concurrent.futures
import contextlib
import http.server
import sys
import time
from pathlib import Path
from typing import Any, Iterator

PIECE = bytes(50_000)


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self) -> None:
        with contextlib.suppress(ConnectionError):
            super().handle()

    def respond(self, size: int, pieces: Iterator[bytes]) -> None:
        self.send_response(200)
        self.send_header("Content-Length", str(size))
        self.end_headers()
        for piece in pieces:
            self.wfile.write(piece)

    def do_GET(self) -> None:
        size = int(self.path[1:])
        self.respond(size, (PIECE[:size - at] for at in range(0, size, len(PIECE))))

    def do_POST(self) -> None:
        size, taken = int(self.headers["Content-Length"]), 0
        while piece := self.rfile.read(min(size - taken, 1 << 18)):
            taken += len(piece)
        self.respond(len(str(taken)), iter([str(taken).encode()]))

    def log_message(self, *_: Any) -> None:
        pass


def serve_http(port: str) -> None:
    http.server.ThreadingHTTPServer.request_queue_size = 1024
    http.server.ThreadingHTTPServer(("", int(port)), Handler).serve_forever()


def serve_grpc(port: str) -> None:
    import grpc  # here, because it takes longer than the rest of a start

    stream = grpc.unary_stream_rpc_method_handler(lambda size, _: iter([PIECE] * (int(size) // len(PIECE))))
    server = grpc.server(concurrent.futures.ThreadPoolExecutor(1),
                         [grpc.method_handlers_generic_handler("bench.Bulk", {"Get": stream})])
    server.add_insecure_port(f"0.0.0.0:{port}")
    server.start()
    server.wait_for_termination()


def call(target: str, size: str, ca: str = "") -> None:
    import grpc

    options = [("grpc.enable_http_proxy", 0)]
    start = time.monotonic()
    channel = (grpc.secure_channel(target, grpc.ssl_channel_credentials(Path(ca).read_bytes()), options) if ca
               else grpc.insecure_channel(target, options))
    received = sum(map(len, channel.unary_stream("/bench.Bulk/Get")(size.encode())))
    assert received == int(size), f"{received} bytes"
    print(time.monotonic() - start)


if __name__ == "__main__":
    COMMANDS: dict[str, Any] = {"http": serve_http, "grpc": serve_grpc, "call": call}
    COMMANDS[sys.argv[1]](*sys.argv[2:])
