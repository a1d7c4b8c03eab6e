"""Property: an accepted object is served as status and explain say, also after a restart and an import.

SKEIN_SEED=N runs one seed and SKEIN_LONG=1 runs many. Every address is a loopback address of this test.
"""

import contextlib
import http.client
import os
import socket
import socketserver
import ssl
import threading
from pathlib import Path

import pytest

from process.admin.generate import Generator
from support.api import route
from support.pki import Pki, server_context
from support.ports import free_port
from support.size import sized
from support.wait import SLOW, until

SEEDS = ([int(os.environ["SKEIN_SEED"])] if "SKEIN_SEED" in os.environ
         else range(40 if os.environ.get("SKEIN_LONG") == "1" else sized(1, 2)))
# Kinds are listed by name because the defaults of a new kind might make the node contact other hosts.
COUNTS = {"Namespace": 1, "Node": 1, "Shard": 2, "Certificate": 2, "Settings": sized(1, 3),
          "Backend": sized(3, 8), "Endpoint": sized(3, 8), "Listener": sized(1, 3),
          "Route": sized(8, 40), "TcpRoute": sized(2, 5), "UdpRoute": sized(1, 3), "VirtualAddress": 1}
ACCEPTED_PER_MISSED = sized(0.5, 2)  # fields
ORIGIN_STATUS = 203
# These fields keep most requests from an endpoint, so only some routes get them.
RARE_FIELDS = {"Route.listeners", "Route.match", "Route.priority", "Route.respond", "Route.to.respond",
               "Route.to.namespace", "TcpRoute.to.namespace"}
# Kinds share messages, and these fields apply only to HTTP or only to responses.
INAPPLICABLE = {"TcpRoute.to.respond", "TcpRoute.to.headers", "Route.tls.alpn", "Route.headers.request.always",
                "Route.to.headers.request.always", "Route.auth.forward.requestHeaders.always",
                "Settings.headers.request.always", "Settings.retries.backoff", "TcpRoute.retries.backoff",
                "TcpRoute.to.rewrite", "UdpRoute.to.respond", "UdpRoute.to.headers", "UdpRoute.to.rewrite",
                *(f"UdpRoute.rateLimit.{field}" for field in ("header", "claim", "responseHeaders", "connections")),
                *(f"TcpRoute.{limit}.{field}" for limit in ("rateLimit", "rateLimits")
                  for field in ("header", "claim", "responseHeaders")),
                *(f"TcpRoute.tls.{field}" for field in ("acme", "http2", "http3", "insecure", "redirectStatus"))}


class AnyProtocol(socketserver.BaseRequestHandler):
    """Serves one HTTP request, with or without a PROXY header and TLS."""

    def handle(self):
        sock = self.request
        with contextlib.suppress(OSError):
            start = sock.recv(5, socket.MSG_PEEK | socket.MSG_WAITALL)
            if start == b"PROXY":
                while sock.recv(1) not in (b"\n", b""):
                    pass
            elif start == b"\r\n\r\n\0":
                sock.recv(int.from_bytes(sock.recv(16, socket.MSG_WAITALL)[14:], "big"), socket.MSG_WAITALL)
            if sock.recv(1, socket.MSG_PEEK) == b"\x16":
                sock = self.server.context.wrap_socket(sock, server_side=True)
            with sock, sock.makefile("rb") as lines:
                while lines.readline().strip():
                    pass
                sock.sendall(b"HTTP/1.1 %d OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nok" % ORIGIN_STATUS)


@pytest.fixture(scope="module")
def pki(tmp_path_factory):
    return Pki(tmp_path_factory.mktemp("pki"))


def server_leaf(pki):
    return pki.leaf("localhost", "*.example.test", "127.0.0.1")


@pytest.fixture
def origin_port(pki):
    with socketserver.ThreadingTCPServer(("127.0.0.1", free_port()), AnyProtocol) as server:
        server.daemon_threads = True
        server.socket.listen(128)
        server.context = server_context(server_leaf(pki))
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        yield server.server_address[1]
        server.shutdown()


def hints(pki, port):
    """Values for fields that have a syntax, refer to other objects, or would throttle the test's requests."""
    leaf = server_leaf(pki)
    return {
        r"^Route\.(host|aliases)": [*(f"h{i}.example.test" for i in range(20)), "*.example.test", "H1.Example.test.",
                                    "127.0.0.1", "a.1", "*", "**.test"],
        r"^(TcpRoute|UdpRoute|Listener)\.port": [free_port() for _ in range(4)],
        r"^(Listener|TcpRoute|UdpRoute)\.addresses": ["127.0.0.1", "127.0.0.9"],
        r"^Listener\.namespaces": ["default", "*", "other"],
        r"^Route\.listeners": ["http", "https", "o0", "o1", "absent"],
        r"oidc\.emailDomains": ["example.com"],
        r"oidc\.(issuer|discoveryUrl|logoutUrl)|tracing\.url": [f"http://127.0.0.1:{port}"],
        r"oidc\.(clientId|clientSecret|scopes)|serviceName": ["a", "b"],
        r"oidc\.(callbackPath|logoutPath|afterLogout)": ["/a/in", "/a/out", "/bye"],
        r"TokenHeader": ["X-Token", "Authorization"],
        r"tracing\.percent": [0, 0.1, 100],
        r"tracing\.headers": ["a=b"],
        r"exclusions\.rules": ["942100", "920000-920999"],
        r"exclusions\.tags": ["attack-sqli"],
        r"exclusions\.variables": ["ARGS:a", "REQUEST_COOKIES"],
        r"allowContentTypes\.type": ["text/json", "text/plain"],
        r"purgeFrom": ["127.0.0.0/8"],
        r"tagHeader": ["xkey"],
        r"retries\.backoff|waitFor\w+": ["1ms", "5ms", "20ms", "100ms"],
        r"streamTypes": ["application/grpc"],
        r"key\.(headers|cookies|ignoreQuery|ignoreCookies)": ["a", "X-B"],
        r"waf\.level": [1, 4],
        r"[pP]ort": [port],
        r"^VirtualAddress\.address": ["127.0.0.9/8", "::1"],
        r"[aA]ddress": [f"127.0.0.1:{port}"],
        r"endpointOrder": [f"127.0.0.1:{port}"],
        r"\.backend": [f"o{i}" for i in range(COUNTS["Backend"] + 1)],
        r"\.namespace|allowNamespaces": ["default", "other"],
        r"\.match|\.replace": ["/a", "/(.*)"],
        r"defaultCertificate|^Listener\.certificates": ["default/o0", "default/o1", "default/absent"],
        r"[cC]ertificate": ["o0", "o1", "absent"],
        r"\.chain": [Path(leaf.cert).read_text()],
        r"^Certificate.*\.key": [Path(leaf.key).read_text()],
        r"\.ca|Ca|publicKeys": [Path(pki.authority().cert).read_text()],
        r"[pP]ath|Prefix": ["/", "/a", "/a/", "/a/b", "/%61", "/a%2Fb", "/a//b", "/a;b", "/a/*", ""],
        r"\.allow": ["127.0.0.0/8"],
        r"\.deny|\.exempt": ["::1", "127.9.0.0/16"],
        r"allowFrom|trustedProxies|clients": ["127.0.0.0/8"] * 6 + ["::1", "::ffff:127.0.0.1"],
        r"denyFrom": ["::1", "127.9.0.0/16"] * 6 + ["127.0.0.1"],
        r"Selector": ["!absent"] * 4 + ["tier=gold"],
        r"domain": ["example.test", "apps.example.test"],
        r"serverName": ["localhost"],
        r"subjects": ["*"],
        r"subjectPattern": ["CN=", "client"],
        r"keys\.key": ["a" * 20, "b" * 32],
        r"sha256": ["0" * 64],
        r"\.claim|\.issuer|\.query|userFrom": ["a", "b"],
        r"minVersion": ["1.2", "1.3"],
        r"ciphers": ["ECDHE-ECDSA-AES128-GCM-SHA256"],
        r"ciphersuites": ["TLS_AES_128_GCM_SHA256"],
        r"groups": ["P-256", "prime256v1"],
        r"\.name|\.header|Headers": ["X-A", "x-b", "Via", "Date", "TE", "Expect", "Keep-Alive", "X" * 256],
        r"\.value|format": ["", "a b", "%{host}", "%{route}", "%{endpoint}", "%%", "\u00fc", "%{time}" * 65, "json"],
        r"[mM]ethods?": ["GET", "HEAD"],
        r"contentType": ["text/plain", " text/plain ", "a/b\t", ""],
        r"healthCheck\.body(Pattern)?": ["ok"],
        r"healthCheck\.statuses": ["200-399"],
        r"[sS]tatus(es)?|interceptErrors": [301, 308, 403, 404, 502, 503],
        r"connections\w*|requests|burst|handshakes|headerCount|uriBytes": [256, 1000, 4096, 10**9],
    }


class Subject:
    """A node and a client for it."""

    def __init__(self, node, pki):
        self.node = node
        self.https_port = free_port()
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.context.check_hostname = False
        self.context.verify_mode = ssl.CERT_NONE
        leaf = pki.leaf("client", usage="clientAuth")
        self.context.load_cert_chain(leaf.cert, leaf.key)
        self.start()

    def start(self):
        self.node.start(extra=["--listen.https", f"127.0.0.1:{self.https_port}"]).wait_ready()

    def request(self, address, host, path, tls=False, proxy_header=False):
        """The response status, or None if the connection ends without one."""
        with socket.create_connection(address, 10 * SLOW, ("127.0.0.1", 0)) as plain:
            try:
                if proxy_header:
                    plain.sendall(b"PROXY TCP4 127.0.0.1 127.0.0.1 1024 80\r\n")
                with self.context.wrap_socket(plain, server_hostname=host) if tls else plain as sock:
                    sock.sendall(f"GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
                    with http.client.HTTPResponse(sock) as response:
                        response.begin()
                        return response.status
            except (ConnectionError, ssl.SSLError):
                return None

    def explain(self, url):
        return self.node.api.call("POST", "/v1/explain", {"url": url, "client": "127.0.0.1"}, expect=200).json()

    def may_fail_upstream(self, explained, tls):
        """Explain predicts neither which Backend is drawn nor the verification of an endpoint's certificate."""
        def is_untrusted(spec, ca):
            return spec.get("verify") != "Skip" and not (ca in spec and "serverName" in spec)

        if tls.get("termination") == "Reencrypt" and is_untrusted(tls, "destinationCa"):
            return True
        for target in explained["backends"]:
            if not target["ready"]:
                return True
            spec = self.node.api.get("backends", target["backend"].partition("/")[2])["spec"]
            if spec.get("protocol") == "Http2":  # the origin speaks only HTTP/1.1
                return True
            if "tls" in spec and spec["tls"].get("enabled", True) and is_untrusted(spec["tls"], "ca"):
                return True
        return False

    def check_route(self, item, routes):
        spec, status = item["spec"], item["status"]
        host = spec.get("host", status.get("host", "none.test")).replace("*", "any")
        path = spec.get("path", "/")
        if spec.get("pathForm") == "Decoded":
            path = path.replace("%", "%25")
        # A client sends no server name for an IP address.
        uses_tls = spec.get("tls", {}).get("termination", "None") != "None" and host != "127.0.0.1"
        for scheme in ("http", "https") if uses_tls and status["admitted"] else ("http",):
            explained = self.explain(f"{scheme}://{host}{path}")
            chosen = routes.get(explained.get("route"))
            attached = scheme in (spec.get("listeners") or [scheme]) and f"on listener {scheme}," not in str(status)
            if scheme == "https" and not attached:
                continue  # another route, or none, decides the handshake
            if status["admitted"] and attached:
                is_merged = "Settings.mergeSlashes changes" in str(explained["steps"])
                is_denied = "refused by Settings.denyFrom" in explained["result"]
                assert chosen is item or is_merged or is_denied or may_yield(spec, chosen), f"{item} {explained}"
            elif explained.get("matchedHost") not in spec.get("aliases", []):  # an alias is admitted separately
                assert chosen is not item, f"{item} {explained}"
            tls = chosen["spec"].get("tls", {}) if chosen else {}
            expected = {explained.get("status", ORIGIN_STATUS)}
            if "status" not in explained and self.may_fail_upstream(explained, tls):
                expected |= {502, 503}
            if "explain does not contact it" in str(explained.get("steps")):
                expected.add(503)  # the backend of auth.forward may be unavailable
            if "the request needs a session" in str(explained.get("steps")):
                expected.add(503)  # explain assumes a session, and the origin is no OpenID provider
            if chosen and "errorBackend" in chosen["spec"] and expected & {*chosen["spec"]["interceptErrors"]}:
                expected.add(ORIGIN_STATUS)  # the client gets the status of the error Backend
            targets = chosen["spec"].get("to", []) if chosen else []
            expected |= {None if to["respond"].get("close") else to["respond"].get("status", 200)
                         for to in targets if "respond" in to}
            if chosen and chosen["spec"].get("respond", {}).get("close") and 444 in expected:
                expected = expected - {444} | {None}
            if scheme == "https" and tls.get("termination") in ("Passthrough", "Stream"):
                expected = {code if code == ORIGIN_STATUS else None for code in expected}
            if scheme == "https" and ("TLS handshakes fail" in str(status)
                                      or "the TLS handshake is refused" in str(explained["steps"])):
                expected = {None}
            if scheme == "https" and chosen and "no CRL has arrived" in str(chosen["status"]):
                expected.add(None)  # explain assumes that the client's certificate is accepted
            port = self.https_port if scheme == "https" else self.node.http_port
            got = self.request(("127.0.0.1", port), host, path, scheme == "https")
            assert got in expected, f"{scheme} {got} {explained} {chosen}"
        return True

    def check_port(self, item):
        spec, status = item["spec"], item["status"]
        address = spec.get("addresses", [self.node.tcp_host])[0]
        explained = self.explain(f"tcp://{address}:{spec['port']}")
        is_open = status["admitted"] or status["reason"] == "NoCertificate"
        assert (explained.get("route") == identity(item)) == is_open, f"{item} {explained}"
        if is_open:
            serves = status["admitted"] and "closed" not in explained["result"]
            expected = {ORIGIN_STATUS if serves else None}
            if self.may_fail_upstream(explained, spec.get("tls", {})):
                expected.add(None)
            got = self.request((address, spec["port"]), "localhost", "/", "tls" in spec, spec.get("proxyProtocol"))
            assert got in expected, f"tcp {got} {explained} {item}"
        return True

    def check(self):
        """Checks every route against a request. Returns the admission decisions."""
        api = self.node.api
        routes = {identity(item): item for item in api.list("routes")}
        ports = api.list("tcproutes")
        for item in [*routes.values(), *ports, *api.list("backends"), *api.list("settings")]:
            assert "activation failed" not in str(item["status"]), item["status"]
        # A health check may change its verdict between explain and the request.
        for item in routes.values():
            until(lambda: self.check_route(item, routes), "the route is served as explained", 5, 0.2)
        for item in ports:
            until(lambda: self.check_port(item), "the port is served as explained", 5, 0.2)
        return [(identity(item), *map(item["status"].get, ("reason", "claimedBy", "host")))
                for item in [*routes.values(), *ports, *api.list("udproutes")]]


def may_yield(spec, chosen):
    """Whether a request for a route's own path may go to the chosen route, or to none, instead."""
    if "match" in spec or spec.get("pathType") == "Regex":
        return True
    if chosen is None:
        return False
    other = chosen["spec"]
    if other.get("pathForm", "Normalized") != spec.get("pathForm", "Normalized"):
        return True  # routes of different forms make different claims
    if spec.get("pathType") == "StringPrefix" and other.get("path", "/") == spec.get("path", "/"):
        return True
    return other.get("pathType") in ("Exact", "Regex") or "match" in other or "priority" in other


def identity(item):
    return "{namespace}/{name}".format(**item["metadata"])


def populate(api, generator, sharded):
    """Applies generated objects, some of them over earlier ones. Returns the Certificates with their keys."""
    certificates = []
    for kind, count in COUNTS.items():
        for i in range(count if sharded or kind != "Shard" else 0):
            metadata = {"name": "default" if kind in ("Settings", "Namespace") else f"o{i % 32}",
                        "labels": generator.random.choice([{}, {"tier": "gold"}])}
            if kind == "Endpoint":
                del metadata["name"]
            if kind == "Route" and i % 8 == 7:
                metadata["namespace"] = "other"
            generator.unsupported |= RARE_FIELDS
            if i % 4 == 0:
                generator.unsupported -= RARE_FIELDS
            generator.unsupported |= INAPPLICABLE
            item = generator.generate(kind, metadata)
            if item is not None:
                api.apply(item)
                certificates += [item] if kind == "Certificate" else []
    return certificates


@pytest.mark.parametrize("seed", SEEDS)
def test_accepted_objects_are_served_as_reported(make_cluster, pki, origin_port, show, seed):
    subject = Subject(make_cluster(1, workers=1)[0], pki)
    node = subject.node
    texts = ["localhost", "localhost", "", "/a", "\u00fc\n", "*", f"http://127.0.0.1:{origin_port}"]
    generator = Generator(node.api, seed, hints(pki, origin_port), texts)
    certificates = []
    for _ in range(12):  # each schema change alters what a seed covers
        if len(generator.accepted) <= ACCEPTED_PER_MISSED * len(generator.missed()):
            certificates += populate(node.api, generator, sharded=seed % 2 == 1)
    missed = generator.missed()
    show(f"{len(generator.accepted)} fields accepted, {len(missed)} missed")
    assert len(generator.accepted) > ACCEPTED_PER_MISSED * len(missed), missed
    decisions = subject.check()

    node.end()
    subject.start()
    assert subject.check() == decisions
    exported = node.api.call("GET", "/v1/export", expect=200).text  # apply recognizes an export by its first line
    # With `balance: First`, the exported list also stores the order of endpoints that were added one by one.
    ordered = {("Backend", item["metadata"]["name"]) for item in node.api.list("backends")
               if item["spec"].get("balance") == "First"}
    assert {item["action"] for item in node.api.apply(exported).json()["items"]
            if (item["kind"], item["name"]) not in ordered} == {"unchanged"}
    assert node.api.call("GET", "/v1/export", expect=200).text == exported

    node.end()
    node.wipe()
    subject.start()
    for item in [*certificates, exported]:
        node.api.apply(item)
    assert subject.check() == decisions


def test_group_listed_twice(make_cluster, pki):
    subject = Subject(make_cluster(1, workers=1)[0], pki)
    tls = {"termination": "Edge", "profile": "Custom", "groups": ["P-256", "prime256v1", "P-256"]}
    subject.node.api.apply(route("r", "a.test", tls=tls, redirect={"host": "b.test"}))
    until(lambda: subject.request(("127.0.0.1", subject.https_port), "a.test", "/", tls=True) == 302, "TLS works")
