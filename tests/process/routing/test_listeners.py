"""Listener objects, Route.spec.listeners and Route.spec.shareHost, on an owner and through a non-owner."""

import contextlib
import http.client
import socket
import ssl
import subprocess
from pathlib import Path

import pytest

from support.api import apply, backend, route, tcp_route
from support.cluster import Cluster
from support.netns import private_network
from support.non_owner import start_sharded
from support.pki import Pki
from support.ports import free_port
from support.problems import await_no_problem, await_problem
from support.upgrade import Generations, TunnelOrigin, echoes, open_tunnel, start_installed
from support.wait import SLOW, until

EDGE = {"termination": "Edge"}


@pytest.fixture(scope="module")
def pki(tmp_path_factory):
    return Pki(tmp_path_factory.mktemp("pki"))


@pytest.fixture(scope="module")
def nodes(module_site):
    return module_site(workers=2)


def listener(name, port=None, **spec):
    return {"kind": "Listener", "metadata": {"name": name}, "spec": {**spec, "port": port} if port else spec}


def fixed(name, host, *listeners, namespace="default", **spec):
    """A route that responds with its own name."""
    return {"kind": "Route", "metadata": {"name": name, "namespace": namespace},
            "spec": {"host": host, "listeners": listeners, "respond": {"body": name}, **spec}}


def certificate(name, leaf):
    return {"kind": "Certificate", "metadata": {"name": name, "namespace": "infra"},
            "spec": {"chain": Path(leaf.cert).read_text(), "key": Path(leaf.key).read_text()}}


def status(node, kind, name, namespace="default"):
    return node.api.get(kind, name, namespace)["status"]


def connect(address, server_name=None, context=None, session=None):
    sock = socket.create_connection(address, 10 * SLOW)
    if server_name is None:
        return sock
    return (context or ssl._create_unverified_context()).wrap_socket(sock, server_hostname=server_name, session=session)


def ask(sock, host, path="/"):
    """The body of a 200 response, or else the status."""
    sock.sendall(f"GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
    with http.client.HTTPResponse(sock) as response:
        response.begin()
        body = response.read().decode()
        return body if response.status == 200 else response.status


def get(address, host, path="/", tls=False):
    with connect(address, host if tls else None) as sock:
        return ask(sock, host, path)


def explain(node, url, **question):
    return node.api.call("POST", "/v1/explain", {"url": url, **question}, expect=200).json().get("route")


def token(node, name, *options):
    return {"Authorization": "Bearer " + node.ctl("token", "create", "--role", "editor", *options, name).stdout.strip()}


def test_each_listener_has_its_own_routes_and_claims(nodes):
    one, two = free_port(), free_port()
    apply(nodes, listener("one", one), listener("two", two, protocol="Https"), fixed("own", "a.test"),
          fixed("one", "a.test", "one", namespace="x"), fixed("two", "a.test", "two", namespace="y", tls=EDGE),
          fixed("any", "*", "one", "two", tls={**EDGE, "insecure": "Allow"}))
    for node in nodes:
        assert node.get("a.test").text == "own" and node.get("b.test").status == 404
        assert [get((node.tcp_host, one), host) for host in ("a.test", "b.test")] == ["one", "any"]
        assert [get((node.tcp_host, two), host, tls=True) for host in ("a.test", "b.test")] == ["two", "any"]
        assert subprocess.check_output(["curl", "-sk", "--noproxy", "*", "--http2", "-w", " %{http_version}",
                                        "--resolve", f"a.test:{two}:{node.tcp_host}", f"https://a.test:{two}/"],
                                       text=True) == "two 2"
        assert explain(node, "http://a.test") == "default/own"
        assert explain(node, f"http://a.test:{one}") == "x/one"
        assert "y/two" in node.ctl("explain", "https://a.test", "--listener", "two").stdout
        assert status(node, "listeners", "one")["routes"] == 2
        assert status(node, "routes", "any")["listeners"] == ["one", "two"]
        assert node.api.metrics()[f'skein_listener_connections_total{{listener="{node.tcp_host}:{one}"}}'] == 2
    for command in (("get", "listeners"), ("describe", "listener", "one")):
        assert f"{nodes[0].tcp_host}:{one}" in nodes[0].ctl(*command).stdout
    for name in ("absent", "two"):
        assert name in nodes[0].ctl("explain", "http://a.test", "--listener", name).stderr


def test_the_public_port_replaces_the_local_one(nodes):
    def headers(address, host, tls=False):
        with connect(address, host if tls else None) as sock:
            sock.sendall(f"GET / HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
            with http.client.HTTPResponse(sock) as response:
                response.begin()
                return response.headers

    plain, secure = free_port(), free_port()
    edits = {"response": [{"action": "Set", "name": "Port", "value": "%{listener.port}"}]}
    apply(nodes, listener("outer", plain, publicPort=80), *(
        fixed(mode.lower(), f"{mode.lower()}.test", "outer", "outer-tls", tls={**EDGE, "insecure": mode}, headers=edits)
        for mode in ("Allow", "Redirect")))
    for public, suffix in ((443, ""), (8443, ":8443")):
        apply(nodes, listener("outer-tls", secure, protocol="Https", publicPort=public))
        for node in nodes:
            assert headers((node.tcp_host, plain), "allow.test")["Port"] == "80"
            assert headers((node.tcp_host, secure), "allow.test", tls=True)["Port"] == str(public)
            assert headers((node.tcp_host, plain), "redirect.test")["Location"] == f"https://redirect.test{suffix}/"


def test_an_added_certificate_reaches_the_routes_that_name_none(nodes, pki):
    port = free_port()
    apply(nodes, listener("gains", port, protocol="Https"), fixed("gains", "gains.test", "gains", tls=EDGE),
          certificate("gains", pki.leaf("gains.test")))
    assert "default certificate" in str(status(nodes[0], "routes", "gains"))
    apply(nodes, listener("gains", port, protocol="Https", certificates=["infra/gains"]))
    assert "default certificate" not in str(status(nodes[0], "routes", "gains"))


def test_the_list_of_unadmitted_routes_agrees_with_their_statuses(nodes):
    def check(*expected):
        for node in nodes:
            found, page = [], {"continue": ""}
            while "continue" in page:
                page = node.api.call("GET", "/v1/routes?namespace=lost&unadmitted=true&limit=1&continue=" +
                                     page["continue"], expect=200).json()
                found += [item["metadata"]["name"] for item in page["items"]]
            assert found == list(expected)

    apply(nodes, fixed("first", "lost.test"), fixed("elsewhere", "lost.test", "late"))
    check()
    apply(nodes, fixed("z", "lost.test", namespace="lost"), fixed("a", "a.lost.test", "late", namespace="lost"),
          fixed("half", "half.test", "late", "http", namespace="lost"))
    check("a", "z")
    apply(nodes, listener("late", free_port()))
    check("z")
    nodes[0].api.delete("routes", "first")
    check()
    nodes[0].api.delete("listeners", "late")
    check("a")
    shard, = nodes[0].api.list("shards")
    path = f"/v1/shards/{shard['metadata']['name']}"
    for selector, expected in (("a=b", ["a", "half", "z"]), (None, ["a"])):
        nodes[0].api.write("PATCH", path, {"spec": {"routeSelector": selector}},
                           {"Content-Type": "application/merge-patch+json"})
        check(*expected)


def test_a_redirect_leads_to_the_https_listener_of_the_route(nodes):
    def location(address, host):
        with contextlib.closing(http.client.HTTPConnection(*address, timeout=10 * SLOW)) as connection:
            connection.request("GET", "/x", headers={"Host": host})
            return connection.getresponse().getheader("Location")

    plain, tls = free_port(), {**EDGE, "insecure": "Redirect"}
    apply(nodes, listener("from", plain), fixed("pair", "pair.test", "http", "from", "to", tls=tls),
          fixed("builtin", "builtin.test", "from", "https", tls=tls),
          fixed("mapped", "mapped.test", "from", "to", tls={**tls, "redirectPort": 443}))
    for secure in (free_port(), free_port()):
        apply(nodes, listener("to", secure, protocol="Https"))
        for node in nodes:
            expected = f"https://pair.test:{secure}/x"
            assert location((node.tcp_host, plain), "pair.test") == expected
            assert location(("127.0.0.1", node.http_port), "pair.test") == expected
            assert location((node.tcp_host, plain), "mapped.test") == "https://mapped.test/x"
            assert expected in node.ctl("explain", f"http://pair.test:{plain}/x").stdout
            assert location((node.tcp_host, plain), "builtin.test") == f"https://builtin.test:{node.https_port}/x"


def test_http_and_https_serve_one_path_differently(nodes):
    def check(host, plain, secure):
        for node in nodes:
            assert get(("127.0.0.1", node.http_port), host) == plain
            assert get(("127.0.0.1", node.https_port), host, tls=True) == secure
            assert explain(node, f"http://{host}") == f"default/{plain}"
            assert explain(node, f"https://{host}") == f"default/{secure}"

    apply(nodes, fixed("plain", "a.split.test", "http"), fixed("secure", "a.split.test", "https", tls=EDGE),
          fixed("rest", "*.split.test", "http"), fixed("only", "b.split.test", "https", tls=EDGE))
    check("a.split.test", "plain", "secure")
    check("b.split.test", "rest", "only")
    apply(nodes, fixed("both", "b.split.test", tls={**EDGE, "insecure": "Allow"}))
    check("b.split.test", "both", "only")
    assert "on listener https" in str(status(nodes[0], "routes", "both")["warnings"])
    apply(nodes, fixed("only", "c.split.test", "https", tls=EDGE))
    check("b.split.test", "both", "both")


def test_only_allowed_namespaces_attach(nodes):
    node, port = nodes[0], free_port()
    apply(nodes, fixed("guest", "n.test", "private", namespace="guest"))
    assert status(node, "routes", "guest", "guest")["message"] == "Listener private does not exist"
    apply(nodes, listener("private", port, namespaces=["staff"]))
    assert status(node, "routes", "guest", "guest")["reason"] == "NoListener"
    assert get((node.tcp_host, port), "n.test") == 404
    apply(nodes, listener("private", port, namespaces=["*"]), fixed("public", "n.test"))
    assert get((node.tcp_host, port), "n.test") == "guest"
    apply(nodes, fixed("guest", "n.test", "private", "http", namespace="guest"))
    assert node.get("n.test").text == "public"  # the older route has the younger claim here
    node.api.apply(listener("mine", port), headers=token(node, "editor"), expect=403)


def test_share_host_merges_namespaces(nodes):
    node = nodes[0]
    apply(nodes, fixed("first", "m.test", namespace="a", shareHost=True), fixed("kept", "k.test"))
    apply(nodes, fixed("second", "m.test", namespace="b", shareHost=True, path="/b.*", pathType="Regex"),
          fixed("third", "m.test", namespace="c", path="/c"),
          fixed("late", "k.test", namespace="b", shareHost=True, path="/b"))
    assert [node.get("m.test", path).text for path in ("/", "/bb", "/c")] == ["first", "second", "first"]
    assert node.get("k.test", "/b").text == "kept"
    tenant = token(node, "tenant-b", "--namespace", "b")
    node.api.apply(fixed("mine", "m.test", namespace="b", shareHost=True), headers=tenant, expect=403)
    node.api.call("PATCH", node.api.path("routes", "second", "b"), {"spec": {"path": "/.*"}}, tenant, expect=403)


def test_certificates_are_chosen_by_server_name(nodes, pki):
    def check(name, leaf):
        for node in nodes:
            with connect((node.tcp_host, port), name) as sock:
                assert ssl.DER_cert_to_PEM_cert(sock.getpeercert(True)) in Path(leaf.cert).read_text()

    port, leaves = free_port(), {"wild": pki.leaf("*.c.test"), "exact": pki.leaf("a.c.test"), "rest": pki.leaf("rest")}
    apply(nodes, fixed("sni", "*", "sni", tls=EDGE),
          listener("sni", port, protocol="Https", certificates=["infra/wild", "infra/exact"],
                   defaultCertificate="infra/rest"))
    assert "Certificate infra/wild does not exist" in status(nodes[0], "listeners", "sni")["warnings"]
    apply(nodes, *(certificate(name, leaf) for name, leaf in leaves.items()),
          fixed("named", "n.c.test", "sni", namespace="infra", tls={**EDGE, "certificate": "rest"}))
    for name, leaf in (("a.c.test", "exact"), ("b.c.test", "wild"), ("other.test", "rest"), ("n.c.test", "rest")):
        check(name, leaves[leaf])
    assert "warnings" not in status(nodes[0], "routes", "sni")


def test_tickets_and_reused_connections_do_not_bypass_client_auth(nodes, pki):
    ports = {name: free_port() for name in ("open", "twin", "mtls")}
    auth = {"policy": "Required", "ca": Path(pki.authority().cert).read_text()}
    apply(nodes, *(listener(name, port, protocol="Https") for name, port in ports.items()),
          fixed("open", "t.test", "open", "twin", tls=EDGE), fixed("lobby", "lobby.test", "mtls", tls=EDGE),
          fixed("mtls", "t.test", "mtls", tls={**EDGE, "clientAuth": auth, "tickets": True}))
    context = ssl._create_unverified_context()

    def resumes(host, name):
        with connect((host, ports["open"]), "t.test", context) as sock:
            assert ask(sock, "t.test") == "open"
            session = sock.session
        with connect((host, ports[name]), "t.test", context, session) as sock:
            ask(sock, "t.test")
            return sock.session_reused

    for node in nodes:
        until(lambda: resumes(node.tcp_host, "open"), "a ticket key is active")
        assert not resumes(node.tcp_host, "twin")
        with pytest.raises((ssl.SSLError, ConnectionError)):
            resumes(node.tcp_host, "mtls")
        with connect((node.tcp_host, ports["mtls"]), "lobby.test") as sock:
            assert ask(sock, "t.test") == 421


def test_passthrough_and_endpoint_policy(nodes, make_cluster):
    node, origin, port, inner = nodes[0], make_cluster(1).start()[0], free_port(), free_port()
    apply([origin], listener("inner", inner, protocol="Https"), fixed("inner", "p.test", "inner", tls=EDGE))
    until(lambda: origin.api.list("certificates"), "an Https Listener gets the default certificate")
    apply(nodes, listener("pass", port, protocol="Https"), backend("pass", f"{origin.tcp_host}:{inner}"),
          route("pass", "p.test", "pass", listeners=["pass"], tls={"termination": "Passthrough"}))
    assert [get((each.tcp_host, port), "p.test", tls=True) for each in nodes] == ["inner", "inner"]
    apply(nodes, backend("pass", f"{node.tcp_host}:{port}"))
    until(lambda: "would loop" in str(status(node, "backends", "pass")), "the loop is refused")
    node.api.apply(backend("in", f"{nodes[1].tcp_host}:{port}", namespace="t"),
                   headers=token(node, "tenant-t", "--namespace", "t"))
    until(lambda: "HTTPS listener and is denied" in str(status(node, "backends", "in", "t")), "the tenant is refused")


def test_the_oldest_claim_gets_a_port(nodes):
    node, port = nodes[0], free_port()
    claims = [tcp_route("c0", port, "none"), listener("c1", port), listener("c2", port), tcp_route("c3", port, "none")]
    for item in claims:
        apply(nodes, item)
    names = [(item["kind"].lower() + "s", item["metadata"]["name"]) for item in claims]
    for at, winner in enumerate(names):
        until(lambda: status(node, *winner)["admitted"], f"{winner} has the port")
        for loser in names[at + 1:]:
            assert status(node, *loser)["reason"] == "PortAlreadyClaimed"
            assert status(node, *loser)["claimedBy"].endswith(winner[1])
        node.api.delete(*winner)


def test_a_busy_port_is_reported_and_retried(nodes):
    node, port = nodes[0], free_port()
    with socket.create_server((node.tcp_host, port), reuse_port=True):
        apply(nodes, listener("busy", port), listener("clash", addresses=["127.0.0.1"]))
        assert status(node, "listeners", "busy")["reason"] == "PortNotAvailable"
        assert "this node itself listens" in status(node, "listeners", "clash")["message"]
        await_problem(node, "PortUnavailable", "busy")
    until(lambda: status(node, "listeners", "busy")["admitted"], "the node retries", 20)
    await_no_problem(node, "PortUnavailable", "busy")


def test_changes_leave_other_connections_alone(nodes):
    node, port, moved = nodes[0], free_port(), free_port()
    with TunnelOrigin() as origin:
        apply(nodes, listener("live", port), fixed("live", "l.test", "live", "http"), backend("ws", origin.address),
              route("ws", "ws.test", "ws", listeners=["live", "http"]))
        assert status(node, "backends", "ws")["routes"] == 1
        with (connect((node.tcp_host, port)) as sock, connect(("127.0.0.1", node.http_port)) as other,
              open_tunnel(port, node.tcp_host) as tunnel):
            assert ask(sock, "l.test") == ask(other, "l.test") == "live"
            apply(nodes, listener("live", port, namespaces=["default"]))
            assert ask(sock, "l.test") == "live"
            apply(nodes, listener("live", moved, proxyProtocol=True),
                  fixed("live", "l.test", "live", "http", allowFrom=["192.0.2.1", "127.0.0.0/8"]))
            assert sock.recv(1) == b"" and ask(other, "l.test") == "live" and echoes(tunnel)
    with pytest.raises(ConnectionRefusedError):
        connect((node.tcp_host, port))
    for client, expected in (("192.0.2.1", "live"), ("192.0.2.2", 403)):
        with connect((nodes[1].tcp_host, moved)) as sock:
            sock.sendall(f"PROXY TCP4 {client} 192.0.2.9 1000 80\r\n".encode())
            assert ask(sock, "l.test") == expected


def test_a_non_owner_serves_on_demand(make_cluster):
    nodes, plain, secure = start_sharded(make_cluster(2)), free_port(), free_port()
    apply(nodes, listener("plain", plain), listener("secure", secure, protocol="Https"),
          fixed("plain", "a.test", "plain"), fixed("secure", "b.test", "secure", tls=EDGE))
    nodes[0].kill()
    assert get((nodes[1].tcp_host, plain), "a.test") == "plain"
    assert get((nodes[1].tcp_host, secure), "b.test", tls=True) == "secure"


def test_addresses_survive_a_restart_and_an_upgrade(tmp_path):
    with private_network(), contextlib.ExitStack() as stack:
        nodes, log = Cluster(tmp_path, 1), tmp_path / "access.log"
        stack.callback(nodes.stop)
        node, port = nodes[0], free_port()
        arguments = [word.replace(f"127.0.0.1:{node.http_port}", f"0.0.0.0:{node.http_port}")
                     for word in node.arguments()]
        node.arguments = lambda join=(): [*arguments, "--log.access", str(log)]
        start_installed(node)
        apply(nodes, listener("shared", addresses=["192.0.2.5"]), listener("wide", port, addresses=["0.0.0.0"]),
              listener("narrow", port, addresses=["192.0.2.5", "2001:db8::5"]),
              *(fixed(name, "a.test", name) for name in ("http", "shared", "wide", "narrow")))
        assert all(item["status"]["admitted"] for item in node.api.list("listeners"))
        subprocess.run(["ip", "address", "add", "192.0.2.5/32", "dev", "lo"], check=True)

        def check():
            assert [get((host, number), "a.test") for number in (node.http_port, port)
                    for host in ("127.0.0.1", "192.0.2.5")] == ["http", "shared", "wide", "narrow"]

        check()
        until(lambda: f'"listener":"192.0.2.5:{node.http_port}"' in log.read_text(), "the log names the address")
        node.end()
        start_installed(node)
        check()
        processes = stack.enter_context(contextlib.closing(Generations(node.data)))
        processes.upgrade()
        check()
        assert processes[0].exits()
        check()
