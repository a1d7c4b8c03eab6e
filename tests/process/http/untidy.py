"""Generates HTTP/1 responses that break the rules, serves them, and asks nginx, HAProxy and Caddy about them."""

import contextlib
import http.client
import os
import socket
import socketserver
import subprocess
import tempfile
import threading
from pathlib import Path

from support.ports import free_port
from support.wait import until

BODY = b"hello"
STATUS, LENGTH, CHUNKED = b"HTTP/1.1 200 OK", b"Content-Length: 5", b"Transfer-Encoding: chunked"
CHUNKS = b"5\r\nhello\r\n0\r\n\r\n"
ODD_BYTES = [bytes([byte]) for byte in b'\0\1\t\x0b\x0c\r\x1b "(,/;=@[\x7f\xe4']


def response(*fields, status=STATUS, body=BODY):
    return b"\r\n".join((status, *fields, b"", body))


def heads():
    ends = (b"\r\n", b"\n", b"\r\r\n")
    yield from (STATUS + a + LENGTH + b + c + BODY for a in ends for b in ends for c in ends)
    yield from (STATUS + a + b + BODY for a in ends for b in ends)
    versions = b"HTTP/1.0 HTTP/1.2 HTTP/1.9 HTTP/1.10 HTTP/01.1 HTTP/2.0 HTTP/2 HTTP/3.0 HTTP/0.9 http/1.1 ICY".split()
    codes = (b" 200", b" 200 ", b"  200 OK", b"   200", b" 200  OK", b"\t200 OK", b" 200\tOK", b" 200OK", b" 200.1 OK",
             b" 0200 OK", b" 2000 OK", b" 20 OK", b" 099 OK", b" +20 OK", b" 999 OK", b" 200 OK ", b"")
    lines = [version + b" 200 OK" for version in versions] + [b"HTTP/1.1" + code for code in codes]
    lines += [STATUS + byte + b"K" for byte in ODD_BYTES] + [lead + STATUS for lead in (b"\r\n", b"\n", b" ")]
    yield from (response(LENGTH, status=line) for line in lines)
    fields = [b"X:", b"X:a", b": a", b"X", b"X a", b"X: a\r\n b", b"X:\r\n\tb", b"X: a\r\n ", STATUS, b"Status: 200",
              b"Host: a\r\nHost: b", b"Date: a\r\nDate: b", b"Content-Type: a\r\nContent-Type: b", b"Upgrade: h2c",
              b"Expect: a", b"TE: a b", b"Trailer: Content-Length", b"Keep-Alive: timeout=", b"Connection:",
              b"Connection: Keep Alive", b"Connection: close;", b"Connection: ,close", b'Connection: "close"',
              b"Connection: Content-Length", b"Connection: " + b",".join(b"x%d" % n for n in range(40))]
    fields += [form % byte for byte in ODD_BYTES for form in (b"%sX: a", b"X%sY: a", b"X%s: a", b"X: a%sb", b"X: a%s")]
    yield from (response(LENGTH, field) for field in fields)
    for interim in (b"100 Continue\n\n", b"103 Hints\nLink: </a>\n\n", b"100 Continue\r\nContent-Length: 0\r\n\r\n"):
        yield b"HTTP/1.1 " + interim + response(LENGTH)


def framings():
    lengths = (b"5", b"05", b"0" * 30 + b"5", b"5 ", b"\t5\t", b"+5", b"-5", b"5, 5", b"5,", b"5;", b"0x5", b"5.0",
               b"", b"7")
    codings = (b"chunked", b"Chunked ", b"identity", b"", b"chunked,", b"chunked, chunked", b"identity, chunked",
               b"none")
    sets = [(b"Content-Length: " + value, *more) for value in lengths for more in ((), (LENGTH,), (LENGTH, LENGTH))]
    sets += [(b"Transfer-Encoding: " + value, *more) for value in codings for more in ((), (LENGTH,), (CHUNKED,))]
    sets += [(b"Content-Length : 5",), (b"Transfer-Encoding : chunked",), (LENGTH, CHUNKED), ()]
    for fields in sets:
        for status in (STATUS, b"HTTP/1.0 200 OK"):
            yield response(*fields, status=status, body=CHUNKS if b"hunked" in b"".join(fields) else BODY)
        for status in (b"HTTP/1.1 204 No Content", b"HTTP/1.1 304 Not Modified", b"HTTP/1.0 304 Not Modified"):
            yield response(*fields, status=status, body=b"")


def bodies():
    ends = (b"\r\n", b"\n")
    chunks = [b"5" + a + BODY + b + b"0" + c + d for a in ends for b in (*ends, b"") for c in ends
              for d in (*ends, b"")]
    sizes = [b"%s ", b"%s\t", b"%s   ", b" %s", b"+%s", b"0x%s", b"0" * 15 + b"%s", b"0" * 20 + b"%s", b"%s;", b"%s ;a",
             b"%s; a = b", b"%s a", b'%s;a="b', b'%s;a="b\\', b"\r\n%s"] + [b"%s;a" + byte + b"b" for byte in ODD_BYTES]
    chunks += [size % b"5" + b"\r\nhello\r\n" + size % b"0" + b"\r\n\r\n" for size in sizes]
    trailers = [b"X: a\n", b"X: a\r\n b\r\n", b"X\r\n", b": a\r\n", b"X : a\r\n", b" X: a\r\n", LENGTH + b"\r\n"]
    trailers += [form % byte for byte in ODD_BYTES for form in (b"X%sY: a\r\n", b"X: a%sb\r\n")]
    chunks += [CHUNKS[:-2] + trailer + end for trailer in trailers for end in ends]
    chunks += [CHUNKS + b"\r\n", CHUNKS[:-5], CHUNKS[:-4], CHUNKS[:-1], CHUNKS[:-2] + b"X: a\r\n"]
    yield from (response(CHUNKED, body=body) for body in chunks)
    yield response(LENGTH, body=BODY + b"\r\n")


RESPONSES = list(dict.fromkeys([*heads(), *framings(), *bodies()]))


class Origin(socketserver.ThreadingTCPServer):
    """Responds to /N with RESPONSES[N], and closes."""

    class Handler(socketserver.StreamRequestHandler):
        def handle(self):
            line = self.rfile.readline()
            if line:
                http.client.parse_headers(self.rfile)
                self.wfile.write(RESPONSES[int(line.split()[1][1:])])

    daemon_threads = True

    def __init__(self):
        super().__init__(("127.0.0.1", 0), self.Handler)
        self.address = "127.0.0.1:%d" % self.server_address[1]
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def close(self):
        self.shutdown()
        self.server_close()


def fetch(port, host, path):
    """Returns all bytes that the proxy sends."""
    received = b""
    with socket.create_connection(("127.0.0.1", port), 60) as client, contextlib.suppress(ConnectionError):
        client.sendall(f"GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n".encode())
        while data := client.recv(65536):
            received += data
    return received


def is_served(received):
    """Whether a tolerant client gets the origin's whole response."""
    while received[9:10] == b"1":
        received = received.partition(b"\r\n\r\n")[2]
    head, _, body = received.partition(b"\r\n\r\n")
    if head[9:12] in (b"204", b"304"):
        return True
    if b"transfer-encoding: chunked" in head.lower():
        return body.lstrip(b"0").startswith(CHUNKS[:-2]) and body.endswith(b"\r\n\r\n")
    return body == BODY and b"content-length: 7" not in head.lower()


PEERS = {
    "nginx": ("-e stderr -p . -c config", """
        daemon off; master_process off; pid pid; events {}
        http { access_log off; client_body_temp_path t; proxy_temp_path t;
               fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t;
               server { listen 127.0.0.1:%d; location / { proxy_http_version 1.1; proxy_pass http://%s; } } }"""),
    "haproxy": ("-f config", "global\n maxconn 100\nlisten peer\n mode http\n bind 127.0.0.1:%d\n server origin %s\n"),
    "caddy": ("run --adapter caddyfile --config config",
              "{\n admin off\n auto_https off\n}\n:%d {\n bind 127.0.0.1\n reverse_proxy %s\n}\n"),
}


@contextlib.contextmanager
def running(peer, origin):
    """Runs the peer without privileges in front of the origin, and yields its port."""
    arguments, config = PEERS[peer]
    port = free_port()

    def listens():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        Path(folder, "config").write_text(config % (port, origin.address))
        user = 65534 if os.geteuid() == 0 else None
        if user:
            os.chown(folder, user, user)
        with subprocess.Popen([peer, *arguments.split()], cwd=folder, user=user, group=user, stderr=subprocess.DEVNULL,
                              env={"HOME": folder, "PATH": os.environ["PATH"]}) as process:
            try:
                until(listens, f"{peer} listens")
                yield port
            finally:
                process.kill()


def served_by(peer, origin):
    """The responses that the peer serves."""
    with running(peer, origin) as port:
        return {raw for index, raw in enumerate(RESPONSES) if is_served(fetch(port, "peer.test", f"/{index}"))}
