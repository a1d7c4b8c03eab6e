"""Pebble on loopback, with its DNS server, a proxy that injects faults, and relays for ports 80 and 443."""

import base64
import collections
import contextlib
import http.client
import http.server
import json
import os
import select
import socket
import socketserver
import ssl
import subprocess
import threading
import time
from pathlib import Path

from support.pki import Pki, server_context
from support.ports import free_port
from support.wait import until

EAB = {"keyId": "test", "hmacKey": base64.urlsafe_b64encode(b"a test key for account binding: 43 bytes, \xff").decode()}
Request = collections.namedtuple("Request", "path payload time account")
RENEWAL_INFO = "/renewal-info/"


def problem(status, kind, detail, retry_after=None):
    body = json.dumps({"type": f"urn:ietf:params:acme:error:{kind}", "detail": detail}).encode()
    return status, [("Retry-After", retry_after)] if retry_after else [], body


def window(start, end, retry_after="21600", **members):
    """Renewal information for two Unix times."""
    start, end = (time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(moment)) for moment in (start, end))
    body = json.dumps({"suggestedWindow": {"start": start, "end": end}, **members}).encode()
    return 200, [("Retry-After", retry_after)], body


def with_header(response, name, value):
    status, headers, body = response
    return status, [header for header in headers if header[0].lower() != name.lower()] + [(name, value)], body


def edit(prefix, change):
    """A value for ca.rewrite that calls change(document) on the successful responses for a path."""
    def rewrite(request, response):
        status, headers, body = response
        if not request.path.startswith(prefix) or status >= 300:
            return None
        document = json.loads(body)
        change(document)
        return status, headers, json.dumps(document).encode()

    return rewrite


def like_step_ca(challenge_status="pending"):
    """step-ca keeps the authorization pending after a failed validation, and puts the error into the challenge."""
    def change(authorization):
        for challenge in authorization["challenges"]:
            if challenge["status"] == "invalid":
                authorization["status"], challenge["status"] = "pending", challenge_status
                challenge["error"]["detail"] = "The server could not connect to validation target"

    return edit("/authZ", change)


class Server(socketserver.ThreadingTCPServer):
    daemon_threads = True
    allow_reuse_address = True
    request_queue_size = 64
    target = None

    def __init__(self, handler, ca):
        self.port, self.ca = free_port(), ca
        super().__init__(("127.0.0.1", self.port), handler)
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        ca.stack.callback(self.server_close)
        ca.stack.callback(self.shutdown)

    def finish_request(self, request, client_address):
        with contextlib.suppress(OSError):  # tests kill nodes and distrust the certificate
            super().finish_request(request, client_address)


class Relay(socketserver.BaseRequestHandler):
    """Connects the CA's validation to the port server.target, or closes the connection."""

    def handle(self):
        if self.server.target is None:
            return
        with socket.create_connection(("127.0.0.1", self.server.target)) as node:
            while True:
                ready = select.select([self.request, node], [], [])[0][0]
                data = ready.recv(65536)
                if not data:
                    return
                (self.request if ready is node else node).sendall(data)


class Proxy(http.server.BaseHTTPRequestHandler):
    """Records requests. ca.intercept(request) may block, or return (status, headers, body) in place of Pebble.

    ca.rewrite(request, response) may replace any response. Either may raise OSError to drop the connection.
    """

    disable_nagle_algorithm = True

    def setup(self):
        self.request = self.server.ca.server_context.wrap_socket(self.request, server_side=True)
        super().setup()

    def finish(self):
        super().finish()
        self.request.close()

    def log_message(self, *_):
        pass

    def ask_pebble(self, body):
        """Only some versions of Pebble have renewal information, so the proxy provides it."""
        ca = self.server.ca
        if self.path.startswith(RENEWAL_INFO):
            return ca.renewal_info(self.path[len(RENEWAL_INFO):])
        status, headers, body = ca.fetch(ca.port, self.command, self.path, body, dict(self.headers))
        if self.path == "/dir":
            found = {name: url for name, url in json.loads(body).items() if name != "renewalInfo"}
            if ca.renewal_info:
                found["renewalInfo"] = f"https://127.0.0.1:{self.server.port}{RENEWAL_INFO[:-1]}"
            body = json.dumps(found).encode()
        elif self.path.startswith("/authZ") and status == 200:
            found = json.loads(body)
            ca.tokens[found["identifier"]["value"]] = {item["type"]: item["token"] for item in found["challenges"]}
        return status, headers, body

    def do_POST(self):
        ca = self.server.ca
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        header, payload = (base64.urlsafe_b64decode(json.loads(body)[part] + "==").decode() if body else ""
                           for part in ("protected", "payload"))
        request = Request(self.path, payload, time.time(), json.loads(header or "{}").get("kid"))
        ca.requests.append(request)
        response = ca.intercept(request) or self.ask_pebble(body)
        status, headers, body = ca.rewrite(request, response) or response
        self.send_response_only(status)
        for name, value in headers:
            if name.lower() not in ("content-length", "transfer-encoding"):
                self.send_header(name, value)
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_POST


class Ca:
    """Requires external account binding. `options` are added to Pebble's configuration."""

    def __init__(self, folder, stack, dns_server=None, **options):
        self.stack, self.folder, self.pki = stack, folder, Pki(folder)
        self.requests, self.tokens, self.connections = [], {}, {}
        self.reset()
        self.lock = threading.Lock()  # Pebble gets one request at a time
        leaf = self.pki.leaf("127.0.0.1")
        self.server_context = server_context(leaf)
        trusted = Path(self.pki.authority().cert).read_text()
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.context.load_verify_locations(cadata=trusted)
        self.http, self.tls, proxy = Server(Relay, self), Server(Relay, self), Server(Proxy, self)
        self.settings = {"directory": f"https://127.0.0.1:{proxy.port}/dir", "email": "ops@example.com",
                         "ca": trusted, "eab": EAB}
        self.port, management, dns = free_port(), free_port(), free_port()
        (folder / "pebble.json").write_text(json.dumps({"pebble": {
            "listenAddress": f"127.0.0.1:{self.port}", "managementListenAddress": f"127.0.0.1:{management}",
            "certificate": leaf.cert, "privateKey": leaf.key, "httpPort": self.http.port, "tlsPort": self.tls.port,
            "externalAccountBindingRequired": True,
            "externalAccountMACKeys": {EAB["keyId"]: EAB["hmacKey"].rstrip("=")},
            "retryAfter": {"authz": 1, "order": 1}, **options}}))
        self.run("/usr/sbin/dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts",
                 "--bind-interfaces", "--listen-address=127.0.0.1", f"--port={dns}", "--address=/test/127.0.0.1",
                 "--local=/test/")
        self.run("pebble", "-config", "pebble.json", "-strict", "-dnsserver", dns_server or f"127.0.0.1:{dns}")
        for port in (dns, management, self.port):
            until(lambda: socket.create_connection(("127.0.0.1", port)).close() is None, "the CA starts", 90)
        self.root = self.fetch(management, "GET", "/roots/0")[2].decode()

    def reset(self):
        """Behaves like plain Pebble again. renewal_info(identifier) returns the response about one certificate."""
        self.intercept, self.rewrite, self.renewal_info = lambda request: None, lambda request, response: None, None

    def run(self, *command):
        env = {"PATH": os.environ["PATH"], "PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "15",
               "PEBBLE_AUTHZREUSE": "100"}
        with open(self.folder / "log", "ab") as log:
            process = subprocess.Popen(command, cwd=self.folder, env=env, stdout=log, stderr=log)
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)

    def fetch(self, port, method, path, body=None, headers=None):
        with self.lock:
            if port not in self.connections:
                self.connections[port] = http.client.HTTPSConnection("127.0.0.1", port, context=self.context)
                self.stack.callback(self.connections[port].close)
            connection = self.connections[port]
            connection.request(method, path, body, headers or {})
            response = connection.getresponse()
            return response.status, response.getheaders(), response.read()

    def orders(self, host):
        """The newOrder requests for a host, including those with a rejected nonce."""
        return [request for request in self.requests if f'"{host}"' in request.payload]

    @contextlib.contextmanager
    def hold(self, prefix):
        """Delays requests for a path until the block ends. Yields a function that waits for the first one."""
        arrived, released = threading.Event(), threading.Event()

        def intercept(request):
            if request.path.startswith(prefix):
                arrived.set()
                released.wait()

        self.intercept = intercept
        try:
            yield lambda: until(arrived.is_set, f"a request for {prefix}", 60)
        finally:
            released.set()
