"""The cluster fetches the lists of clientAuth.crlUrls, keeps the newest one, and reports failures."""

import collections
import http.server
import socket
import ssl
import subprocess
import threading

import pytest
from cryptography import x509

from support.api import backend, documents, policy, route, tcp_route
from support.pki import Leaf, server_context
from support.pooled import FAILURES, AnyEndpoint, HttpClient
from support.ports import free_port
from support.problems import await_no_problem, await_problem, problems
from support.site import Site
from support.size import sized
from support.tenants import tenant_headers
from support.wait import SLOW, until
from support.x509 import DAY, crl, issue

ROOT = issue("root")
SERVER = issue("*.site.test", ROOT)


def der(pem):
    return ssl.PEM_cert_to_DER_cert(pem.replace("X509 CRL", "CERTIFICATE"))


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):  # noqa: N802
        self.server.counts[self.path] += 1
        response = self.server.files.get(self.path, 404)
        if isinstance(response, threading.Event):
            response.wait()
            return
        is_redirect = isinstance(response, str) and "://" in response
        body = response.encode() if isinstance(response, str) else response if isinstance(response, bytes) else b""
        self.send_response(302 if is_redirect else response if isinstance(response, int) else 200)
        if is_redirect:
            self.send_header("Location", response)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


class CrlServer(http.server.ThreadingHTTPServer):
    """`files` maps a path to a body, a status, the URL of a redirect, or an Event for which the request waits."""

    def __init__(self, host="127.0.0.1", context=None):
        self.address_family = socket.AF_INET6 if ":" in host else socket.AF_INET
        super().__init__((host, 0), Handler)
        if context is not None:
            self.socket = context.wrap_socket(self.socket, server_side=True)
        self.files, self.counts = {}, collections.Counter()
        self.url = f"http{'s' * bool(context)}://{f'[{host}]' if ':' in host else host}:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, args=(0.1,), daemon=True).start()

    def handle_error(self, request, client_address):
        """The node closes a connection whose response is too large."""

    def close(self):
        self.shutdown()
        self.server_close()


class CrlSite(Site):
    def start(self):
        self.server = self.closing(CrlServer())
        self.endpoint = self.closing(AnyEndpoint(SERVER))
        for node in self.nodes:
            self.run(node)
        self.wait_ready()
        return self

    def run(self, node):
        node.start(self.others(node) if node is not self.owner or node.last_pid else (),
                   ("--listen.https", f"127.0.0.1:{node.https_port}")).wait_ready()


class Tenant:
    """A namespace with its own CA, and a host that requires the CA's certificates."""

    def __init__(self, site, name):
        self.site, self.name, self.host = site, name, f"{name}.site.test"
        self.ca = issue(f"{name} CA")
        self.ann, self.bob = issue("ann", self.ca), issue("bob", self.ca)
        self.url = f"{site.server.url}/{name}"
        certificate = SERVER.document()
        certificate["metadata"]["namespace"] = name
        site.apply(certificate, backend("web", site.endpoint.address, namespace=name))

    def publish(self, response):
        self.site.server.files[f"/{self.name}"] = response

    def auth(self, **more):
        return {"policy": "Required", "ca": self.ca.pem, "crlUrls": [self.url], "crlInterval": "1s", **more}

    def route(self, **more):
        return route("r", self.host, "web", namespace=self.name,
                     tls={"termination": "Edge", "tickets": True, "clientAuth": self.auth(**more)})

    def client(self, identity, node=None, address=None):
        address = address or ("127.0.0.1", (node or self.site.owner).https_port)
        return self.site.closing(HttpClient(address, "h1", self.host, identity=identity))

    def admits(self, identity, node=None, address=None):
        try:
            return self.client(identity, node, address).ask() == 200
        except FAILURES:
            return False

    def await_only_ann(self, **where):
        until(lambda: self.admits(self.ann, **where) and not self.admits(self.bob, **where), "only ann passes", 20)

    def warnings(self, node=None, kind="routes"):
        return "\n".join((node or self.site.owner).api.get(kind, "r", self.name)["status"].get("warnings", []))

    def await_warning(self, text, node=None):
        def has_warning():
            assert text in self.warnings(node), self.warnings(node)
            return True
        until(has_warning, "the route has the warning", 20)


@pytest.fixture(name="site", scope="module")
def fixture_site(module_site):
    return module_site(CrlSite, size=1)


def test_a_revocation_reaches_new_open_and_resumed_connections(site):
    one = Tenant(site, "revoke")
    written = site.apply(one.route()).json()["items"][0]["warnings"]
    assert "no CRL has arrived from crlUrls yet" in written[0]
    await_problem(site.owner, "CrlFetchFailing", "revoke/r", "status 404", severity="Critical")
    assert not one.admits(one.ann)
    one.publish(crl(one.ca, number=1))
    until(lambda: not one.warnings(), "the list arrives")
    await_no_problem(site.owner, "CrlFetchFailing")
    ann, bob, resuming = one.client(one.ann), one.client(one.bob), one.client(one.bob)
    assert (ann.ask(), bob.ask(), resuming.ask()) == (200, 200, 200)
    resuming.resume()
    assert resuming.ask() == 200 and resuming.is_resumed
    resuming.resume()
    one.publish(der(crl(one.ca, one.bob, number=2, strangers=sized(7000, 55000))))
    one.await_only_ann()
    assert (ann.ask(), ann.connections) == (200, 1)
    for client in (bob, resuming):
        with pytest.raises(FAILURES):
            client.ask()
    for identity, fails in ((one.ann, False), (one.bob, True)):
        path = site.folder / "client.pem"
        path.write_text(identity.chain + identity.key_pem)
        curl = ["curl", "-sSk", "--noproxy", "*", "--cert", str(path), "--resolve",
                f"{one.host}:{site.owner.https_port}:127.0.0.1", f"https://{one.host}:{site.owner.https_port}/"]
        assert bool(subprocess.run(curl, capture_output=True, check=False, timeout=30 * SLOW).returncode) == fails


def test_bad_responses_leave_the_list_in_place(site):
    one = Tenant(site, "bad")
    one.publish(crl(one.ca, one.bob, number=5))
    site.apply(one.route())
    one.await_only_ann()
    cases = {"older than the one": crl(one.ca, number=4, issued=-60), "has signed the list": crl(issue("bad CA")),
             "no CRL in DER or PEM": b"<html>", "not valid yet": crl(one.ca, number=9, issued=DAY),
             "a delta CRL": crl(one.ca, number=9, extension=x509.DeltaCRLIndicator(5)), "status 503": 503,
             "several CRLs": crl(one.ca, number=9) * 2, "more than 3145728 bytes": bytes(4 << 20)}
    site.server.files.update({f"/bad{i}": response for i, response in enumerate(cases.values())})
    site.apply(one.route(crlUrls=[f"{one.url}{i}" for i in range(len(cases))]))
    for text in cases:
        one.await_warning(text)
    assert one.admits(one.ann) and not one.admits(one.bob)
    until(lambda: site.server.counts["/bad0"] > 3, "the node retries")
    assert not problems(site.owner, "CrlFetchFailing", "bad/r"), "the list is far from its end"
    site.apply(one.route(crl=crl(one.ca, number=3)))
    assert one.admits(one.ann) and not one.admits(one.bob)
    for url in ("ldap://pki.test/", "http://user:secret@pki.test/", "http://pki.test/a b"):
        assert "crlUrls[0]" in site.api.apply(documents(one.route(crlUrls=[url])), "?dryRun=true", expect=422).text


def test_a_failure_is_a_problem_before_the_list_expires(site):
    one = Tenant(site, "aging")
    one.publish(crl(one.ca, one.bob, number=1, issued=-3 * DAY, expires=DAY))
    site.apply(one.route())
    one.await_only_ann()
    one.publish(500)
    await_problem(site.owner, "CrlFetchFailing", "aging/r", "status 500", severity="Warning")
    assert one.admits(one.ann)
    one.publish(crl(one.ca, one.bob, number=2, expires=3))
    site.apply(one.route(crlInterval="1h", crl=crl(one.ca, number=1)))
    one.await_warning("the server's list has expired")
    assert not one.admits(one.ann) and not one.admits(one.bob), "the older list in `crl` does not apply again"
    one.publish(crl(one.ca, one.bob, number=3))
    one.await_only_ann()


def test_policies_tcp_routes_and_settings(site):
    one = Tenant(site, "kinds")
    one.publish(crl(one.ca, number=1))
    plain = route("r", one.host, "web", namespace=one.name, tls={"termination": "Edge"})
    address = (site.owner.tcp_host, free_port())
    site.apply(plain, policy("r", {"tls": {"clientAuth": one.auth()}}, namespace=one.name),
               tcp_route("r", address[1], "web", namespace=one.name,
                         tls={"termination": "Edge", "certificate": "web", "clientAuth": one.auth()}))
    until(lambda: one.admits(one.bob) and one.admits(one.bob, address=address), "the first list arrives")
    one.publish(crl(one.ca, one.bob, number=2))
    one.await_only_ann()
    one.await_only_ann(address=address)
    one.publish(503)
    until(lambda: "Route kinds/r: spec.tls.clientAuth.crlUrls: cannot fetch" in one.warnings(kind="policies"),
          "the Policy shows the failure")
    site.api.delete("policies", "r", one.name)
    site.api.put("settings", "default", {"tls": {"clientAuth": one.auth()}})
    assert not one.admits(one.ann), "Settings do not use the list of a namespace"
    one.publish(crl(one.ca, one.bob, number=3))
    one.await_only_ann()
    site.api.put("settings", "default", {})


@pytest.mark.parametrize("host, name", (("127.0.0.1", "four"), ("::1", "six")))
def test_the_endpoint_address_policy_applies_after_names_and_redirects(site, host, name):
    one, target, first = Tenant(site, name), site.closing(CrlServer(host)), site.closing(CrlServer("127.0.0.2"))
    target.files["/"] = crl(one.ca, one.bob)
    first.files.update({"/": f"{target.url}/", "/loop": f"{first.url}/loop", "/ftp": "ftp://127.0.0.2/"})
    urls = [f"{first.url}/", f"{target.url}/", f"http://localhost:{target.server_address[1]}/"]
    headers = tenant_headers(site.owner, name)
    bare = route("r", one.host, "web", namespace=name, tls={"termination": "Edge"})
    for objects in ([one.route(crlUrls=urls)],
                    [bare, policy("r", {"tls": {"clientAuth": one.auth(crlUrls=urls[1:])}}, namespace=name)]):
        site.api.apply(documents(*objects), headers=headers)
        one.await_warning("a tenant needs endpointPolicy.allow for a local address")
    assert not first.counts
    site.api.put("namespaces", name, {"endpointPolicy": {"allow": ["127.0.0.2/32"]}})
    site.apply(one.route(crlUrls=[*urls, f"{first.url}/loop", f"{first.url}/ftp"]))
    for text in ("more than 3 redirects", "leads to no http:// or https:// URL"):
        one.await_warning(text)
    until(lambda: one.warnings().count("the endpoint address policy denies") == 3, "all three ways are denied")
    assert first.counts["/"] and not target.counts
    site.api.put("namespaces", name, {"endpointPolicy": {"allow": ["127.0.0.0/8", "::1/128"]}})
    site.apply(one.route(crlUrls=urls[:1]))
    one.await_only_ann()
    site.api.delete("routes", "r", name)


def test_namespaces_share_neither_lists_nor_requests(site):
    slow, one, never = Tenant(site, "slow"), Tenant(site, "secure"), threading.Event()
    site.callback(never.set)
    site.server.files.update({f"/slow{i}": never for i in range(8)})
    site.apply(slow.route(ca=one.ca.pem, crlUrls=[f"{slow.url}{i}" for i in range(8)]))
    leaf = issue("localhost", one.ca)
    files = Leaf(site.folder / "server.pem", site.folder / "server.key")
    files.cert.write_text(leaf.chain)
    files.key.write_text(leaf.key_pem)
    secure = site.closing(CrlServer(context=server_context(files)))
    secure.files["/"] = crl(one.ca, one.bob)
    site.apply(one.route(crlUrls=[f"https://localhost:{secure.server_address[1]}/"]))
    one.await_only_ann()
    assert not slow.admits(one.ann)
    assert sum(count for path, count in site.server.counts.items() if path.startswith("/slow")) == 4


def test_the_cluster_keeps_its_list_without_the_server_and_removes_it_when_unused(make_site):
    site = make_site(CrlSite, size=2)
    one = Tenant(site, "kept")
    old = crl(one.ca, number=1)
    one.publish(old)
    site.apply(one.route())
    until(lambda: all(one.admits(one.bob, node) for node in site.nodes), "both nodes have the first list")
    one.publish(crl(one.ca, one.bob, number=2, strangers=7000))
    for node in site.nodes:
        one.await_only_ann(node=node)
    fetcher, other = sorted(site.nodes, key=lambda node: -node.api.metric("skein_crl_fetches_total"))
    assert other.api.metric("skein_crl_fetches_total") == 0
    one.publish(old)
    one.await_warning("older than the one", other)
    until(lambda: other.api.metric("skein_crl_fetches_total") > 0, "the other node tries too")
    until(lambda: [node.api.metric("skein_crls_stored") for node in site.nodes] == [1, 1], "the old list goes", 20)
    fetcher.kill()
    fetcher.wipe()
    site.run(fetcher)
    assert one.admits(one.ann, fetcher) and not one.admits(one.bob, fetcher)
    other.end()
    site.run(other)
    assert one.admits(one.ann, other) and not one.admits(one.bob, other)
    site.api.delete("routes", "r", one.name)
    until(lambda: not any(node.api.metric("skein_crls_stored") for node in site.nodes), "the list goes", 30)
