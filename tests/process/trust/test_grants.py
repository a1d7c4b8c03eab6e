"""What a tenant needs a grant for, and that one command gives it."""

import contextlib
import socket
import ssl
import subprocess

import pytest

from support import client
from support.api import backend, documents, route, tcp_route
from support.auth import PLAIN
from support.cluster import skeinctl
from support.name_server import NameServer
from support.netns import private_network
from support.pki import Pki
from support.ports import free_port
from support.problems import await_problem
from support.tenants import Recorder, certificate, tenant_headers
from support.wait import until


@pytest.fixture(name="nodes")
def fixture_nodes(make_site):
    nodes = make_site()
    nodes.app = nodes.closing(Recorder())
    nodes.tokens = {name: tenant_headers(nodes.owner, name) for name in ("shop", "blog")}
    return nodes


def write(nodes, *objects, expect=200):
    """Writes as the tenant of the objects' namespace, through the node that owns nothing."""
    headers = nodes.tokens[objects[0]["metadata"]["namespace"]]
    return nodes.front.api.apply(documents(*objects), "?accept=all", expect, headers)


def grant(nodes, *words):
    nodes.front.ctl("grant", "--ack", "all", *words).check_returncode()


def warnings(nodes, kind, name, namespace):
    return " ".join(nodes.api.get(kind, name, namespace)["status"].get("warnings", []))


@pytest.mark.parametrize("address, needed", [
    ("127.0.0.1:3000", "127.0.0.1"), ("127.8.9.1:3000", "127.8.9.1"), ("[::1]:3000", "::1"),
    ("[::ffff:127.0.0.1]:3000", "127.0.0.1"), ("localhost:3001", "127.0.0.1"), ("a.localhost:3001", "127.0.0.1"),
    ("169.254.1.1:80", "169.254.1.1"), ("[fe80::1]:80", "fe80::1")])
def test_a_local_address_needs_a_grant(shared, unique, address, needed):
    """The Backend has no route and no health check, so nothing connects."""
    headers = tenant_headers(shared[0], unique)
    manifest = documents(backend("web", address, namespace=unique))
    refusal = shared[1].api.apply(manifest, "?accept=all", 403, headers)
    assert f"skeinctl grant {unique} '" in refusal.text and f"(or '{needed}' for all ports)" in refusal.text
    assert not shared[1].api.list("backends", f"?namespace={unique}")
    shared[2].ctl("grant", "--ack", "all", unique, needed).check_returncode()
    shared[1].api.apply(manifest, "", (200, 403), headers)
    assert shared[1].api.get("backends", "web", unique)["status"]["endpoints"] == 1


@pytest.mark.parametrize("text", ["", "10.0.0.1/8", "10.0.0.1:0", "db.internal:5432", "a b", "*.*.test", "::1:x",
                                  "10.0.0.256", "10.0.0", "localhost"])
def test_a_malformed_grant_is_refused(shared, unique, text):
    result = shared[0].ctl("grant", unique, text)
    assert result.returncode != 0 and "grants[0]" in result.stderr


def test_an_address_of_a_node_needs_a_grant_or_an_allow_list(make_cluster):
    with private_network():
        subprocess.run(["ip", "address", "add", "10.7.0.1/24", "dev", "lo"], check=True)
        cluster = make_cluster(1)
        node = cluster[0].start(extra=("--listen.tcp", "0.0.0.0")).wait_ready()
        headers = tenant_headers(node, "shop")
        manifest = documents(backend("web", "10.7.0.1:3000", namespace="shop"))
        assert "an address of a node" in node.api.apply(manifest, "", 403, headers).text
        node.api.put("namespaces", "shop", {"endpointPolicy": {"allow": ["0.0.0.0/0"]}})
        node.api.apply(manifest, "", 403, headers)
        node.api.put("namespaces", "shop", {"endpointPolicy": {"allow": ["10.7.0.0/16"]}})
        assert "denied" not in node.api.apply(manifest, "", 200, headers).text
        cluster.stop()


def test_a_revoked_grant_ends_the_traffic(nodes):
    grant(nodes, "shop", "127.0.0.0/8")
    write(nodes, backend("web", nodes.app.address, namespace="shop"),
          route("web", "shop.test", "web", namespace="shop"))
    assert nodes.front.get("shop.test").status == 200
    nodes.api.put("namespaces", "shop", {})
    assert nodes.front.get("shop.test").status == 503
    assert f"an admin can add '{nodes.app.address}'" in warnings(nodes, "backends", "web", "shop")


def test_the_suggested_grant_opens_one_port(nodes):
    refusal = write(nodes, backend("web", nodes.app.address, namespace="shop"), expect=403)
    assert f"skeinctl grant shop '{nodes.app.address}'" in refusal.text
    grant(nodes, "shop", nodes.app.address)
    write(nodes, backend("web", nodes.app.address, namespace="shop"),
          route("web", "shop.test", "web", namespace="shop"))
    assert nodes.front.get("shop.test").status == 200
    write(nodes, backend("other", f"127.0.0.1:{free_port()}", namespace="shop"), expect=403)
    write(nodes, backend("ports", nodes.app.address, namespace="shop", clientPorts={"first": 20000, "last": 20009}))
    assert "an admin can add '127.0.0.1'" in warnings(nodes, "backends", "ports", "shop")


def test_a_tenant_may_edit_a_backend_whose_local_endpoint_an_admin_added(nodes):
    nodes.apply(backend("web", nodes.app.address, namespace="shop"), route("web", "shop.test", "web", namespace="shop"))
    write(nodes, backend("web", nodes.app.address, namespace="shop", healthCheck={"type": "Tcp"}))
    assert nodes.front.get("shop.test").status == 200
    write(nodes, backend("web", nodes.app.address, namespace="shop", healthCheck={"type": "Tcp", "port": free_port()}))
    assert "needs a grant" in warnings(nodes, "backends", "web", "shop")


def test_a_protected_application_is_closed_to_other_tenants(nodes):
    for namespace in nodes.tokens:
        grant(nodes, namespace, "127.0.0.1")
    sites = {name: [backend("web", nodes.app.address, namespace=name),
                    route("web", f"{name}.test", "web", namespace=name)] for name in nodes.tokens}
    write(nodes, *sites["shop"])
    write(nodes, *sites["blog"])
    assert nodes.front.get("blog.test").status == 200  # nobody protects it
    write(nodes, route("web", "blog.test", "web", namespace="blog", auth=PLAIN))
    assert nodes.front.get("shop.test").status == 200  # the younger one cannot take it away
    write(nodes, *sites["blog"])
    write(nodes, route("web", "shop.test", "web", namespace="shop", auth=PLAIN))
    assert nodes.front.get("blog.test").status == 503
    refusal = write(nodes, backend("more", nodes.app.address, namespace="blog"), expect=403)
    assert f"skeinctl grant blog '{nodes.app.address}'" in refusal.text
    write(nodes, backend("web", nodes.app.address, namespace="shop", allowNamespaces=["blog"]))
    assert nodes.front.get("blog.test").status == 200
    write(nodes, backend("web", nodes.app.address, namespace="shop"))
    assert nodes.front.get("blog.test").status == 503
    grant(nodes, "blog", nodes.app.address)
    assert nodes.front.get("blog.test").status == 200


def test_a_name_cannot_be_pointed_at_a_protected_application(nodes):
    """The tenant's route is on the node that does not own the other, and its Endpoint is the older one."""
    dns_port = free_port()
    names = nodes.closing(NameServer("127.0.0.1", dns_port))
    names.serve("app.example.com", "127.0.0.9")
    names.serve("own.example.com", "127.0.0.1")
    lookups = {"nameservers": [f"127.0.0.1:{dns_port}"], "resolveInterval": "1s"}
    nodes.api.put("shards", "all", {"nodeSelector": f"name={nodes.owner.name}", "routeSelector": "!elsewhere"})
    nodes.api.put("shards", "other", {"nodeSelector": f"name={nodes.front.name}", "routeSelector": "elsewhere"})
    grant(nodes, "blog", "127.0.0.0/8")
    blog = route("web", "blog.test", "web", namespace="blog")
    blog["metadata"]["labels"] = {"elsewhere": "true"}
    write(nodes, backend("web", f"app.example.com:{nodes.app.port}", namespace="blog", **lookups), blog)
    nodes.apply(backend("web", f"own.example.com:{nodes.app.port}", **lookups),
                route("web", "admin.test", "web", auth=PLAIN))
    names.serve("app.example.com", "127.0.0.1")
    until(lambda: "protects that application" in str(nodes.front.api.get("backends", "web", "blog")["status"]),
          "the address is denied")
    assert nodes.front.get("blog.test").status == 503 and not nodes.app.received


def test_a_host_below_a_wildcard_or_on_another_port_needs_a_grant(nodes):
    listener = {"kind": "Listener", "metadata": {"name": "extra"}, "spec": {"port": free_port()}}
    nodes.apply(listener, route("deep", "**.deep.test", "web"), route("all", "*", "web"))
    write(nodes, route("any", "*.shop.test", "web", namespace="shop"),
          route("www", "shop.test", "web", namespace="shop"))
    write(nodes, route("own", "cart.shop.test", "web", namespace="shop", listeners=["extra"]))
    for host, spec in (("login.shop.test", {}), ("a.b.deep.test", {}), ("*.b.deep.test", {}),
                       ("a.login.shop.test", {}), ("*.eu.shop.test", {}),
                       ("shop.test", {"listeners": ["extra"]}), ("shop.test", {"listeners": ["later"]}),
                       ("*.shop.test", {"listeners": ["extra"]}), ("cart.shop.test", {})):
        for fields in ({"host": host}, {"host": "blog.test", "aliases": [host]}):
            document = route("web", None, "web", namespace="blog", **spec)
            document["spec"].update(fields)
            assert f"skeinctl grant blog '{host}'" in write(nodes, document, expect=403).text
    write(nodes, route("web", "blog.test", "web", namespace="blog"))
    grant(nodes, "blog", "*.shop.test")
    write(nodes, route("web", "login.shop.test", "web", namespace="blog"))
    assert not warnings(nodes, "routes", "web", "blog").count("cookies")


def test_a_wildcard_needs_a_free_domain_or_a_grant(nodes):
    nodes.apply(route("admin", "admin.a.test", "web"), route("deep", "x.y.b.test", "web"))
    write(nodes, route("any", "*.shop.c.test", "web", namespace="shop"))
    for host in ("*.a.test", "*.b.test", "*.c.test", "*.com"):
        refusal = write(nodes, route("any", host, "web", namespace="blog"), expect=403)
        assert f"skeinctl grant blog '{host}'" in refusal.text
    write(nodes, route("www", "www.d.test", "web", namespace="blog"), route("any", "*.d.test", "web", namespace="blog"))
    nodes.apply(route("status", "status.d.test", "web"))
    write(nodes, route("more", "*.d.test", "web", namespace="blog", path="/more"))
    grant(nodes, "blog", "*.a.test")
    write(nodes, route("any", "*.a.test", "web", namespace="blog"))


def test_a_stored_host_keeps_serving_and_raises_a_problem(nodes):
    nodes.apply(route("any", "*.shop.test", "web", namespace="shop"),
                backend("web", nodes.app.address, namespace="blog"))
    nodes.apply(route("web", "login.shop.test", "web", namespace="blog"))
    write(nodes, route("web", "login.shop.test", "web", namespace="blog", timeouts={"server": "9s"}))
    assert nodes.front.get("login.shop.test").status == 200
    await_problem(nodes.owner, "ObjectWarning", "blog/web", "is below *.shop.test")


def test_a_wildcard_does_not_serve_a_denied_name(nodes):
    grant(nodes, "shop", "127.0.0.1")
    write(nodes, backend("web", nodes.app.address, namespace="shop"), route("any", "*.a.test", "web", namespace="shop"))
    nodes.apply(backend("web", nodes.app.address), route("all", "*", "web"))
    nodes.api.put("settings", "default", {"admission": {"deniedDomains": ["admin.a.test", "*.b.test"]}})
    for node in nodes:
        statuses = {host: node.get(host).status
                    for host in ("admin.a.test", "x.admin.a.test", "x.b.test", "x.a.test", "b.test")}
        assert [host for host, status in statuses.items() if status == 200] == ["x.a.test", "b.test"]
    nodes.api.put("settings", "default", {})
    assert nodes.front.get("admin.a.test").status == 200


def relays(nodes, pki, name, address=None):
    context = ssl.create_default_context(cafile=pki.authority().cert)
    address = address or ("127.0.0.1", nodes.front.https_port)
    with contextlib.suppress(OSError), socket.create_connection(address, 30) as plain:
        with context.wrap_socket(plain, server_hostname=name) as sock:
            sock.sendall(b"GET / HTTP/1.1\r\n\r\n")
            return sock.recv(12) == b"HTTP/1.1 200"
    return False


def test_a_tenants_relay_proves_only_its_own_names(nodes, tmp_path):
    pki = Pki(tmp_path)
    port = free_port()
    stream = {"termination": "Stream"}
    grant(nodes, "shop", "127.0.0.1")
    nodes.apply(certificate("shared", pki.leaf("*.a.test")), backend("web", nodes.app.address),
                route("own", "own.a.test", "web", tls=stream))
    nodes.api.put("settings", "default", {"tls": {"defaultCertificate": "default/shared"}})
    write(nodes, backend("db", nodes.app.address, namespace="shop"),
          certificate("team", pki.leaf("*.shop.test"), "shop"),
          route("shared", "db.a.test", "db", namespace="shop", tls=stream),
          route("team", "*.shop.test", "db", namespace="shop", tls=stream),
          tcp_route("team", port, "db", namespace="shop", tls={"termination": "Edge", "certificate": "team"}))

    def serving():
        return [relays(nodes, pki, "own.a.test"), relays(nodes, pki, "db.a.test"), relays(nodes, pki, "db.shop.test"),
                relays(nodes, pki, "db.shop.test", (nodes.front.tcp_host, port))]

    until(lambda: serving() == [True, False, True, True], "only the route with the shared certificate is closed")
    assert "grants of the Namespace" in str(nodes.api.get("routes", "shared", "shop")["status"])
    nodes.apply(route("admin", "admin.shop.test", "web"))
    until(lambda: serving() == [True, False, False, False], "the team's wildcard covers another's host")
    grant(nodes, "shop", "*.a.test", "*.shop.test")
    until(lambda: all(serving()), "the grants open all routes")


def test_a_secret_of_settings_and_a_tenant_exclude_each_other(make_site):
    node = make_site(size=1).owner
    settings = {"kind": "Settings", "metadata": {"name": "default"},
                "spec": {"headers": {"request": [{"name": "X-Origin-Key", "secretValue": "hush"}]}}}
    tenant_headers(node, "shop")
    assert "tenants of namespace shop could read" in node.api.apply(settings, expect=409).text
    node.ctl("token", "revoke", "shop").check_returncode()
    node.api.apply(settings, expect=(200, 409))
    node.ctl("token", "create", "--role", "viewer", "-n", "shop", "viewer").check_returncode()
    words = ("token", "create", "--role", "editor", "-n", "shop", "shop")
    refusal = node.ctl(*words)
    assert refusal.returncode != 0 and "--accept secret" in refusal.stderr, refusal.stderr
    node.ctl(*words, "--accept", "secret").check_returncode()
    await_problem(node, "ObjectWarning", "default", "X-Origin-Key")


def test_a_token_gets_the_namespace_of_the_context(shared, tmp_path):
    unique = "context"

    def run(*words):
        return skeinctl(*words, env={"SKEIN_CONTEXT_FILE": str(tmp_path / "contexts.yaml")})

    run("context", "set", "prod", "--server", shared[0].url, "-n", unique).check_returncode()
    run("context", "use", "prod").check_returncode()
    assert f"namespace {unique}" in run("token", "create", "--role", "editor", unique).stderr
    assert "namespace" not in run("token", "create", "--role", "editor", "-A", f"{unique}-all").stderr
    assert "add -A" in run("token", "create", "--role", "admin", f"{unique}-admin").stderr


@pytest.mark.parametrize("spec", [{}, {"forwarded": "Never"}, {"rewrite": {"host": "localhost"}},
                                  {"headers": {"request": [{"action": "Delete", "namePattern": "*-*"},
                                                           {"action": "Delete", "name": "Forwarded"}]}}])
def test_a_route_makes_no_visitor_an_admin(shared, unique, spec):
    node = shared[0]
    node.api.apply(documents(backend(unique, f"127.0.0.1:{node.admin_port}"),
                             route(unique, f"{unique}.localhost", unique, **spec)))
    refusal = node.get(f"{unique}.localhost", "/v1/routes")
    assert refusal.status == 403 and "needs a token" in refusal.text
    assert node.get(f"{unique}.localhost", "/readyz").status == 200


def test_a_tcp_route_makes_no_visitor_an_admin(shared, unique):
    node, port = shared[0], free_port()
    node.api.apply(documents(backend(unique, f"127.0.0.1:{node.admin_port}"), tcp_route(unique, port, unique)))
    with pytest.raises(OSError):
        client.request(port, "GET", "/v1/routes", host=node.tcp_host)
    assert "would be an admin" in str(node.api.get("backends", unique)["status"])
