"""Users who are limited to one namespace."""

import contextlib
import socketserver
import threading
from pathlib import Path

from support.ports import free_port


def tenant_headers(node, namespace):
    """Creates an editor token with the name of the namespace, and returns the headers that present it."""
    token = {"metadata": {"name": namespace}, "spec": {"role": "Editor", "namespace": namespace}}
    return {"Authorization": "Bearer " + node.api.write("POST", "/v1/tokens", token, expect=201).json()["secret"]}


def certificate(name, leaf, namespace="default"):
    return {"kind": "Certificate", "metadata": {"namespace": namespace, "name": name},
            "spec": {"chain": Path(leaf.cert).read_text(), "key": Path(leaf.key).read_text()}}


class _Recording(socketserver.BaseRequestHandler):
    def handle(self):
        received = b""
        with contextlib.suppress(OSError):
            while chunk := self.request.recv(65536):
                received += chunk
                self.server.received.append(received)
                end = b"\r\n0\r\n" if b"chunked" in received else b""
                if received.startswith(b"\x16") or (end in received and b"\r\n\r\n" in received[received.find(end):]):
                    self.request.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
                    break


class Recorder(socketserver.ThreadingTCPServer):
    """An endpoint that keeps every byte that it gets, and responds with 200."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(self):
        super().__init__(("127.0.0.1", free_port()), _Recording)
        self.received = []
        self.port = self.server_address[1]
        self.address = f"127.0.0.1:{self.port}"
        threading.Thread(target=self.serve_forever, kwargs={"poll_interval": 0.02}, daemon=True).start()

    def having(self, text):
        return [data for data in list(self.received) if text.encode() in data]

    def close(self):
        self.shutdown()
        self.server_close()


def without_kept_trust(item):
    """A stored object without what an upgrade adds to it a moment after the start; see test_kept_trust.py."""
    annotations = item["metadata"].get("annotations", {})
    if annotations.pop("skein.dev/kept-from", None):
        del item["spec"]["forwarded" if item["kind"] == "Settings" else "grants"]
        if not annotations:
            del item["metadata"]["annotations"]
    return item
