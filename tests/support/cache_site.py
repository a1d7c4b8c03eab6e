"""An owner and a non-owner with cached routes, in front of one scripted endpoint."""

import itertools
import socket
import threading
from types import SimpleNamespace

from support.api import backend, route
from support.proxy_driver import Script, Wire
from support.site import Site
from support.wait import SLOW, until

FRESH = "Cache-Control: max-age=600"


def head(*lines, status=200):
    return "\r\n".join([f"HTTP/1.1 {status} Any", *lines, "", ""]).encode("latin-1")


def response(body, *lines, status=200):
    return head(f"Content-Length: {len(body)}", *lines, status=status) + body


def chunk(data):
    return b"%x\r\n%s\r\n" % (len(data), data)


class Gate(threading.Event):
    """Holds the endpoint until the test sets it."""

    def pass_through(self):
        assert self.wait(30 * SLOW)


class Host:
    """One route. `respond(request)` returns the response, or yields its parts; None closes the connection."""

    def __init__(self, site, name, respond):
        self.site, self.name, self.respond, self.seen = site, name, respond, []

    def send(self, target="/", *lines, method="GET", node=0, receive_buffer=None):
        sock = self.site.enter_context(socket.socket())
        if receive_buffer:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer)
        sock.connect(("127.0.0.1", self.site.nodes[node].http_port))
        host = [] if any(line.startswith("Host:") for line in lines) else [f"Host: {self.name}"]
        wire = Wire(sock)
        wire.send("\r\n".join([f"{method} {target} HTTP/1.1", *host, *lines, "", ""]))
        return wire

    def get(self, target="/", *lines, method="GET", **options):
        wire = self.send(target, *lines, method=method, **options)
        with wire.sock:
            return read(wire, method)

    def crowd(self, count, target="/", *lines):
        """Sends that many requests, and returns when the owner has read them all."""
        api = self.site.nodes[0].api
        before = api.metric("skein_requests_total")
        wires = [self.send(target, *lines) for _ in range(count)]
        until(lambda: api.metric("skein_requests_total") >= before + count, "the requests have arrived")
        return wires

    def wait_for_requests(self, count):
        until(lambda: len(self.seen) >= count, f"the endpoint has {count} requests")


def read(wire, method="GET"):
    status, fields, body = wire.response(method)
    parts = [part.strip() for part in fields.get("cache-status", "").split(";")[1:]]
    return SimpleNamespace(status=status, fields=fields, body=body,
                           cache="; ".join(part for part in parts if not part.startswith("ttl=")))


class CacheSite(Site):
    _numbers = itertools.count()

    def __init__(self, folder):
        super().__init__(folder, workers=3)
        self.hosts = {}
        self.origin = self.closing(Script(self._serve))

    def _serve(self, wire, _):
        while True:
            line, fields, _ = wire.head()
            method, target, _ = line.split(" ")
            request = SimpleNamespace(method=method, target=target, fields=fields, body=wire.body(fields))
            host = self.hosts[fields["host"].partition(":")[0]]
            host.seen.append(request)
            reply = host.respond(request)
            for part in [reply] if reply is None or isinstance(reply, bytes) else reply:
                if part is None:
                    return
                wire.send(part)

    def serve(self, respond, namespace="default", **spec):
        """Adds a route on a new host. `respond` may be a fixed response."""
        name = f"h{next(self._numbers)}.test"
        host = self.hosts[name] = Host(self, name, respond if callable(respond) else lambda _: respond)
        self.change(host, namespace, **spec)
        return host

    def change(self, host, namespace="default", **spec):
        spec = {"cache": {}, "tls": {"termination": "Edge", "insecure": "Allow"}, **spec}
        self.api.apply([backend("web", self.origin.address, namespace=namespace),
                        route(host.name, host.name, "web", namespace=namespace, **spec)])
