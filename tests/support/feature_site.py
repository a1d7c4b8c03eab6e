"""Nodes, services and clients for routes with any set of the samples in features.py."""

import base64
import functools
import gzip
import hashlib
import http.client
import json
import socket
import ssl
import subprocess
import threading
from pathlib import Path

from support import features, h2, h3, tokens, x509
from support.api import address_list, backend, policy, route
from support.oidc import MockProvider
from support.ports import free_port
from support.site import Site
from support.waf_program import SkeinWaf
from support.wait import SLOW

ENDPOINTS = {"http1": {}, "http1-tls": {"tls": True}, "http2": {"http2": True},
             "http2-tls": {"http2": True, "tls": True}}
TCP_CLIENTS = ("http1", "http1-tls", "http2", "http2-tls")
SERVICES = ("fallback", "mirror", "errors", "auth", "collector")
TIMEOUT = 30
ROUTE_ONLY = {"host", "aliases", "path", "pathType", "pathForm", "match", "priority", "listeners", "to", "redirect",
              "respond", "rewrite", "mirrors", "fallback", "rateLimit"}


@functools.lru_cache(256)
def content(size, seed):
    return hashlib.shake_128(seed.encode()).hexdigest(size // 2).encode()


@functools.cache
def _tls_context(alpn):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_alpn_protocols([alpn])
    return context


class Client:
    """A connection with one of TCP_CLIENTS or with "http3". An identity is the result of FeatureSite.identity."""

    address = "127.0.0.1"
    decompress = staticmethod(gzip.decompress)

    def __init__(self, node, protocol, host):
        self.node, self.protocol, self.host = node, protocol, host
        self.scheme = "http" if protocol in ("http1", "http2") else "https"
        self.is_http1 = protocol.startswith("http1")
        if self.is_http1:
            self.peer = http.client.HTTPConnection(host)
            self.peer.connect = lambda: setattr(self.peer, "sock", self._dial("http/1.1"))
        elif protocol == "http3":
            self.peer = h3.connect(node, host, timeout=TIMEOUT)
        else:
            self.peer = h2.Peer(self._dial("h2"), timeout=TIMEOUT)

    def _dial(self, alpn):
        is_plain = self.scheme == "http"
        sock = socket.create_connection((self.address, self.node.http_port if is_plain else self.node.https_port),
                                        TIMEOUT * SLOW)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return sock if is_plain else _tls_context(alpn).wrap_socket(sock, server_hostname=self.host)

    def send(self, path, identity=None, method="GET", body=None, headers=None, complete=True):
        """Returns the argument for receive. An incomplete request lacks the last byte of its body."""
        headers = {**(identity or {}), **(headers or {})}
        path += headers.pop("query", "")
        if body is not None:
            headers |= {"content-type": "application/octet-stream", "content-length": str(len(body) + (not complete))}
        if self.is_http1:
            return self.peer.request(method, path, body, headers)
        stream = self.peer.open(path, method, self.host, list(headers.items()), self.scheme, body is None)
        if body is not None:
            self.peer.write(stream, body, complete)
        return stream

    def receive(self, stream):
        """Returns the status, the headers and the decoded body, and keeps the response's cookies in `cookies`."""
        if self.is_http1:
            response = self.peer.getresponse()
            status, body = response.status, response.read()
            pairs = [(name.lower(), value) for name, value in response.getheaders()]
        else:
            status, _, body = self.peer.answer(stream)
            pairs = stream.pairs[1:]
        self.cookies = "; ".join(value.partition(";")[0] for name, value in pairs
                                 if name == "set-cookie" and "Max-Age=0" not in value)
        return status, dict(pairs), self.decompress(body) if body and ("content-encoding", "gzip") in pairs else body

    def request(self, *args, **options):
        return self.receive(self.send(*args, **options))

    def close(self):
        self.peer.close()


class FeatureSite(Site):
    """With `records`, each endpoint and service writes the requests that it gets to ROLE.log in the folder.

    `more_servers` are further entries for feature_endpoint.mjs, and `more_backends` names their Backends.
    """

    more_backends = ()

    def __init__(self, folder, records=False, more_servers=(), **options):
        super().__init__(folder, **options)
        self.leaf = x509.issue("*.site.test", x509.issue("ca"))
        self.ports = {name: free_port() for name in (*ENDPOINTS, *SERVICES, "dead")}
        servers = [{"role": "web" if name in ENDPOINTS else name, "port": self.ports[name], **ENDPOINTS.get(name, {})}
                   for name in (*ENDPOINTS, *SERVICES)] + list(more_servers)
        config = {"key": self.leaf.key_pem, "cert": self.leaf.chain, "log": records and str(folder), "servers": servers}
        program = self.enter_context(subprocess.Popen(
            ["node", Path(__file__).with_name("feature_endpoint.mjs"), json.dumps(config)],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        assert program.stdout.readline() == b"ready\n"
        (self.folder / "waf.conf").write_text('SecRule REQUEST_URI "@contains attack" "id:1,phase:2,deny,log"\n')
        self.ports["waf"] = self.enter_context(SkeinWaf(folder, "--rules", folder)).port
        self.provider, self.sign_in_lock = self.closing(MockProvider()), threading.RLock()
        for node in self.nodes:
            node.access_log = self.folder / f"{node.name}.log"

    def address(self, name):
        return f"127.0.0.1:{self.ports[name]}"

    def start(self):
        super().start()
        return self.add_services()

    def add_services(self):
        self.apply(self.leaf.document(), backend("dead", self.address("dead")),
                   address_list("loopback", "127.0.0.0/8", namespace="services", allowNamespaces=["default"]),
                   address_list("nobody", "2001:db8::/32", namespace="services"),
                   *(backend(name, self.address(name), protocol="Http2" if "http2" in kind else "Http1",
                             **({"tls": {"verify": "Skip"}} if "tls" in kind else {}))
                     for name, kind in ENDPOINTS.items()),
                   *(backend(name, self.address(name), namespace="services", allowNamespaces=["default"])
                     for name in (*SERVICES, "waf")))
        return self

    def route(self, name, chosen, to):
        """The Route of the host NAME.site.test."""
        spec = functools.reduce(features.merge, (part for key, part in features.ROUTE.items() if key in chosen),
                                {"tls": {"termination": "Edge", "insecure": "Allow"}})
        if "auth_oidc" in chosen:
            spec = features.merge(spec, {"auth": {"oidc": {"issuer": self.provider.issuer}}})
        if "target" in spec or not features.LOCAL.keys() & chosen:
            spec["to"] = [{"backend": to, **spec.pop("target", {})}]
        return route(name, f"{name}.site.test", **spec)

    def route_with_policy(self, name, chosen, to):
        """The same Route, with as many of its fields as possible in a Policy."""
        item = self.route(name, chosen, to)
        fields = {key: item["spec"].pop(key) for key in list(item["spec"]) if key not in ROUTE_ONLY}
        return [item, policy(name, fields, hosts=[item["spec"]["host"]])]

    def settings(self, chosen):
        spec = functools.reduce(features.merge, (part for key, part in features.SETTINGS.items() if key in chosen), {})
        if "tracing" in chosen:
            spec = features.merge(spec, {"tracing": {"url": f"http://{self.address('collector')}"}})
        return {"kind": "Settings", "metadata": {"name": "default"}, "spec": spec}

    def _sign_in(self, client, user):
        with self.sign_in_lock:
            self.provider.claims = self.provider.userinfo = {"sub": user}
            status, headers, _ = client.request("/", headers={"accept": "text/html"})
            assert status == 302, (status, headers)
            callback = self.provider.authorize(headers["location"])
            status, headers, _ = client.request(callback, {"cookie": client.cookies})
            assert status == 302, (status, headers)
            return client.cookies

    def identity(self, client, chosen, user):
        """Returns the headers and the `query` that identify the user, and a secret text in them or None."""
        secret, token = features.secret_of(user), tokens.token(f'"sub":"{user}"')
        basic = base64.b64encode(f"{user}:{secret}".encode()).decode()
        method = next((name for name in features.AUTH if name in chosen), None)
        if method == "auth_oidc":
            cookies = self._sign_in(client, user)
            return {"cookie": cookies}, max(cookies.split("; "), key=len).partition("=")[2][:60]
        return {None: ({"cookie": f"app={user}"}, None),
                "auth_basic": ({"authorization": f"Basic {basic}"}, basic),
                "auth_forward": ({"authorization": f"Bearer ticket-of-{user}"}, f"ticket-of-{user}"),
                "auth_jwt": ({"authorization": f"Bearer {token}"}, token),
                "auth_jwt:cookie": ({"cookie": f"token={token}"}, token),
                "auth_api_key": ({"x-api-key": secret}, secret),
                "auth_api_key:query": ({"query": f"?key={secret}"}, secret)}[method]

    def assert_running(self):
        for node in self.nodes:
            assert node.is_running(), node.log_tail()
