"""Clients that keep their connection as a pool does, and an endpoint that serves whatever a Backend sends it.

A client reconnects only when its protocol says so, and repeats only a request that was refused unprocessed.
"""

import contextlib
import http.client
import socket
import ssl
import struct
import tempfile
import threading

from support import h2, h3, udp
from support.ports import free_port
from support.wait import SLOW

TIMEOUT = 10
BODY = b"two parts"
FAILURES = (OSError, EOFError, h2.Reset, http.client.HTTPException, AssertionError)


def _load(context, identity):
    with tempfile.NamedTemporaryFile("w") as file:
        print(identity.chain + identity.key_pem, file=file, flush=True)
        context.load_cert_chain(file.name)


def client_context(alpn, identity=None, version=None):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_alpn_protocols(alpn)
    if version:
        context.maximum_version = version
    if identity:
        _load(context, identity)
    return context


class HttpClient:
    """`protocol` is h1, h2 or h3 over TLS, or h1c or h2c in plaintext. Like a browser, it falls back to HTTP/1.1.

    `name` is the server name, and None sends none. `connections` counts the handshakes.
    """

    def __init__(self, address, protocol, host, name="", identity=None, version=None, path="/", headers=None):
        self.address, self.protocol, self.host, self.identity = address, protocol, host, identity
        self.name = host if name == "" else name
        self.path, self.headers = path, headers or {}
        self.scheme = "http" if protocol.endswith("c") else "https"
        self.context = client_context(["h2", "http/1.1"] if protocol == "h2" else ["http/1.1"], identity, version)
        self.peer = self.session = self.stream = self.sock = None
        self.connections = 0
        self.is_resumed = self.is_pending = False

    def __str__(self):
        return f"{self.protocol} to {self.address} for {self.name}"

    def _connect(self):
        self.connections += 1
        if self.protocol == "h3":
            self.peer = h3.Peer(self.address, self.name, identity=self.identity, ticket=self.session,
                                initial_rtt=2 * SLOW)
            self.is_resumed = self.peer.link.handshake.session_resumed
            return
        self.sock = socket.create_connection(self.address, TIMEOUT * SLOW)
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if self.scheme == "https":
            self.sock = self.context.wrap_socket(self.sock, server_hostname=self.name, session=self.session)
            self.is_resumed = self.sock.session_reused
        if self.protocol == "h2c" or (self.scheme == "https" and self.sock.selected_alpn_protocol() == "h2"):
            self.peer = h2.Peer(self.sock, timeout=TIMEOUT)
        else:
            self.peer = http.client.HTTPConnection(self.host)
            self.peer.sock = self.sock

    @property
    def is_http1(self):
        return isinstance(self.peer, http.client.HTTPConnection)

    def is_ending(self):
        """Whether the node has announced the end of the connection."""
        if self.is_http1:
            return self.peer.sock is None
        with contextlib.suppress(EOFError, ConnectionError):
            while self.peer.readable() and self.peer.goaway is None and self._has_frame():
                self.peer.pump()
        return self.peer.goaway is not None

    def _has_frame(self):
        """A readable TLS socket may hold nothing but a session ticket."""
        if self.protocol == "h3" or self.peer.data:
            return True
        self.sock.setblocking(False)
        try:
            self.peer.data += self.sock.recv(1 << 16)
        except (BlockingIOError, ssl.SSLWantReadError):
            return False
        finally:
            self.sock.settimeout(TIMEOUT * SLOW)
        return True

    def begin(self, method="POST", host=None):
        """Sends a request. A POST lacks the end of its body until finish()."""
        if self.peer is None or self.is_ending():
            self.close()
            self._connect()
        self.request = method, host
        body = BODY[:3] if method == "POST" else None
        headers = {**self.headers, **({"content-length": str(len(BODY))} if body else {})}
        self.is_pending = True
        if self.is_http1:
            self.peer.request(method, self.path, body, {"host": host or self.host, **headers})
            return
        self.stream = self.peer.open(self.path, method, host or self.host, list(headers.items()), self.scheme, not body)
        if body:
            self.peer.write(self.stream, body, False)

    def _was_refused(self):
        if self.protocol == "h3":
            return self.stream.reset == h3.REQUEST_REJECTED or (
                self.peer.goaway is not None and self.stream.number >= self.peer.goaway)
        return self.stream.reset == h2.REFUSED_STREAM or (
            self.peer.goaway is not None and self.stream.number > self.peer.goaway[0])

    def finish(self, may_repeat=True):
        """Returns the status, and keeps the response's `fields`."""
        self.is_pending = False
        if self.is_http1:
            if self.request[0] == "POST":
                self.peer.send(BODY[3:])
            response = self.peer.getresponse()
            response.read()
            self.fields = {name.lower(): value for name, value in response.getheaders()}
            return response.status
        try:
            if self.request[0] == "POST":
                self.peer.write(self.stream, BODY[3:])
            self.peer.until(lambda: self.stream.over or self._was_refused())
        except (EOFError, ConnectionError, ssl.SSLError):
            if not self._was_refused():
                raise
        if self._was_refused() and may_repeat:
            self.close()
            self.begin(*self.request)
            return self.finish(may_repeat=False)
        status, self.fields, _ = self.peer.answer(self.stream)
        return status

    def ask(self, method="GET", host=None):
        self.begin(method, host)
        return self.finish()

    def resume(self):
        """Makes the next connection resume the session of this one."""
        self.session = self.peer.link.ticket() if self.protocol == "h3" else self.sock.session
        self.close()

    def renew(self, identity):
        """Presents this certificate in later handshakes."""
        self.identity = identity
        _load(self.context, identity)

    def close(self):
        if self.peer is not None:
            self.peer.close()
        self.peer, self.is_pending = None, False


class EchoClient:
    """A connection through a TcpRoute, with TLS if it has a context, or with `protocol` udp a flow."""

    is_pending = False

    def __init__(self, address, protocol="tcp", context=None, name=None):
        self.address, self.protocol, self.context, self.name, self.sock = address, protocol, context, name, None

    def __str__(self):
        return f"{self.protocol} to {self.address}"

    def ask(self, _method=None):
        if self.sock is None and self.protocol == "udp":
            self.sock = udp.Client(*self.address)
        elif self.sock is None:
            self.sock = socket.create_connection(self.address, TIMEOUT * SLOW)
            if self.context:
                self.sock = self.context.wrap_socket(self.sock, server_hostname=self.name)
        self.sock.sendall(b"echo\n")
        assert self.sock.recv(100) == b"echo\n", "the connection was closed"
        return 200

    def close(self):
        if self.sock is not None:
            self.sock.close()
        self.sock = None


class AnyEndpoint:
    """Responds with 200 to HTTP/1 and HTTP/2, and returns the line "echo", with or without PROXY header and TLS.

    `versions` has the major version of each request.
    """

    def __init__(self, identity, address=None):
        self.versions = []
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.context.set_alpn_protocols(["h2", "http/1.1"])
        _load(self.context, identity)
        self.sock = socket.create_server(address or ("127.0.0.1", free_port()), backlog=256)
        self.host, self.port = self.sock.getsockname()
        self.address = f"{self.host}:{self.port}"
        self.thread = threading.Thread(target=self._accept, daemon=True)
        self.thread.start()

    def close(self):
        self.sock.shutdown(socket.SHUT_RDWR)
        self.thread.join()
        self.sock.close()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=(self.sock.accept()[0],), daemon=True).start()

    def _serve(self, sock):
        with contextlib.suppress(OSError, struct.error), contextlib.ExitStack() as stack:
            stack.enter_context(sock).setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            start = sock.recv(256, socket.MSG_PEEK)
            if start.startswith(b"PROXY "):
                sock.recv(start.index(b"\n") + 1)
            elif start.startswith(b"\r\n\r\n\0"):
                sock.recv(16 + int.from_bytes(start[14:16], "big"), socket.MSG_WAITALL)
            if sock.recv(1, socket.MSG_PEEK) == b"\x16":
                sock = stack.enter_context(self.context.wrap_socket(sock, server_side=True))
            reader = stack.enter_context(sock.makefile("rb"))
            while line := reader.readline():
                if line == b"echo\n":
                    sock.sendall(line)
                elif h2.PREFACE.startswith(line):
                    reader.read(len(h2.PREFACE) - len(line))
                    self._serve_http2(sock, reader)
                else:
                    self._serve_http1(sock, reader, line)

    def _serve_http1(self, sock, reader, line):
        length = 0
        while (field := reader.readline().lower()).strip():
            if field.startswith(b"content-length:"):
                length = int(field.partition(b":")[2])
        reader.read(length)
        self.versions.append(1)
        sock.sendall(b"HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: 2\r\n\r\n"
                     + (b"" if line.startswith(b"HEAD ") else b"ok"))

    def _serve_http2(self, sock, reader):
        sock.sendall(h2.settings({}) + h2.window_update(0, 1 << 30))
        while True:
            size_kind, flags, stream = struct.unpack(">IBI", reader.read(9))
            kind, payload = size_kind & 0xff, reader.read(size_kind >> 8)
            if kind in (h2.SETTINGS, h2.PING) and not flags & h2.ACK:
                sock.sendall(h2.frame(kind, h2.ACK, payload=payload if kind == h2.PING else b""))
            elif kind in (h2.HEADERS, h2.DATA) and flags & h2.END_STREAM:
                self.versions.append(2)
                sock.sendall(h2.frame(h2.HEADERS, h2.END_HEADERS, stream, b"\x88")
                             + h2.frame(h2.DATA, h2.END_STREAM, stream, b"ok"))
