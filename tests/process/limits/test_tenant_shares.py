"""When a shared resource is scarce, the namespace that holds the most gives way."""

import contextlib
import json
import select
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.api import apply, backend, documents, route, tcp_route
from support.auth import htpasswd, login
from support.edge import Edge
from support.non_owner import start_sharded
from support.ports import free_port
from support.proxy_driver import get
from support.size import sized
from support.tenants import tenant_headers
from support.threads import stopped
from support.wait import until


@pytest.fixture
def edge(tmp_path):
    with Edge(tmp_path) as edge:
        yield edge


def head(path, headers, method="GET", host="localhost"):
    fields = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    return f"{method} {path} HTTP/1.1\r\nHost: {host}\r\n{fields}\r\n"


def send(edge, text, source="127.0.0.1", address=None):
    wire = edge.http1(source, address)
    wire.send(text)
    return wire


def ask(edge, text):
    return send(edge, text, address=("127.0.0.1", edge.node.admin_port))


def responded(wires):
    poll = select.poll()
    for wire in wires:
        poll.register(wire.sock, select.POLLIN)
    return len(poll.poll(0))


def serve(edge, space, **spec):
    apply(edge.node, backend("web", edge.origin.address, namespace=space),
          route("web", f"{space}.test", "web", namespace=space, **spec))


def hang(wire, _):
    wire.sock.settimeout(None)
    wire.rest()


def test_watches(edge):
    hog, other = (tenant_headers(edge.node, space) for space in ("hog", "other"))
    statuses = [ask(edge, head("/v1/watch", user)).head()[0].split()[1] for user in [hog] * 65 + [other, {}, hog]]
    assert statuses == ["200"] * 64 + ["503", "200", "200", "503"]


def test_admin_connections(edge):
    hog, other = (tenant_headers(edge.node, space) for space in ("hog", "other"))
    oldest = ask(edge, head("/v1/totals", other))
    assert oldest.response()[0] == 200
    for _ in range(300):
        assert ask(edge, head("/v1/totals", hog)).response()[0] == 200
    oldest.send(head("/v1/totals", other))
    assert oldest.response()[0] == 200
    edge.node.api.call("DELETE", "/v1/tokens/hog", expect=200)


@pytest.mark.parametrize("is_revoked", [False, True])
def test_large_bodies_wait_for_their_namespace(edge, is_revoked):
    def write(user, space, name):
        body = json.dumps(route(name, f"{name}.test", "web", namespace=space)).ljust(70000)
        return head("/v1/apply", {**user, "Content-Type": "application/json", "Content-Length": 70000}, "POST") + body

    hog, other = (tenant_headers(edge.node, space) for space in ("hog", "other"))
    incomplete = [ask(edge, write(hog, "hog", "early")[:-1]) for _ in range(3)]
    assert ask(edge, write(other, "other", "first")).response()[0] == 200
    waiting = ask(edge, write(hog, "hog", "late"))
    assert ask(edge, write(other, "other", "second")).response()[0] == 200
    assert not edge.node.api.call("GET", "/v1/routes", headers=hog).json()["items"]
    if is_revoked:
        edge.node.api.call("DELETE", "/v1/tokens/hog", expect=200)
    incomplete[0].sock.close()
    until(lambda: responded([waiting]), "the wait ends")
    edge.node.api.call("GET", "/v1/namespaces/hog/routes/late", expect=404 if is_revoked else 200)


@pytest.mark.parametrize("is_name_reused", [False, True])
def test_a_write_ends_when_its_token_is_revoked_during_the_upload(edge, is_name_reused):
    body = json.dumps(route("late", "late.test", "web", namespace="hog"))
    fields = {**tenant_headers(edge.node, "hog"), "Content-Type": "application/json", "Content-Length": len(body)}
    wire = ask(edge, head("/v1/apply", {**fields, "Expect": "100-continue"}, "POST"))
    assert " 100 " in wire.head()[0]
    edge.node.api.call("DELETE", "/v1/tokens/hog", expect=200)
    if is_name_reused:
        tenant_headers(edge.node, "hog")
    wire.send(body.encode())
    assert wire.response()[0] == 401
    edge.node.api.call("GET", "/v1/namespaces/hog/routes/late", expect=404)


def test_no_large_write_is_committed_after_the_revocation(edge):
    hog = tenant_headers(edge.node, "hog")

    def write(i):
        routes = [route(f"r{i}-{k}", f"r{i}-{k}.test", "web", namespace="hog") for k in range(sized(500, 1500))]
        body = documents(*routes)
        fields = {**hog, "Content-Type": "application/yaml", "Content-Length": len(body)}
        return head("/v1/apply", fields, "POST") + body

    def stored():
        return [edge.node.api.call("GET", f"/v1/namespaces/hog/routes/r{i}-0").status == 200 for i in range(3)]

    wires = [ask(edge, text) for text in [write(i) for i in range(3)]]
    edge.node.api.call("DELETE", "/v1/tokens/hog", expect=200)
    before = stored()
    until(lambda: responded(wires) == len(wires), "all writes end", 60)
    assert stored() == before


def test_all_waiting_writes_end(edge):
    users = [tenant_headers(edge.node, f"team{i}") for i in range(2)]

    def write(i):
        routes = [route(f"r{i}-{k}", f"r{i}-{k}.test", "web", namespace=f"team{i % 2}") for k in range(20 * i + 1)]
        return apply(edge.node, *routes, headers=users[i % 2], query="?dryRun=true").status

    with ThreadPoolExecutor(32) as pool:
        assert set(pool.map(write, sized([0, 1, 2, 3, 22, 24, 26, 28, 30], range(32)))) == {200}


def test_a_revocation_overtakes_pipelined_requests(edge):
    hog = tenant_headers(edge.node, "hog")
    wire, admin = (ask(edge, head("/v1/totals", user)) for user in (hog, {}))
    assert wire.response()[0] == admin.response()[0] == 200
    with stopped(edge.node.process):
        wire.send(head("/openapi.json", hog, "HEAD") * 300)
        admin.send(head("/v1/tokens/hog", {}, "DELETE"))
    assert admin.response()[0] == 200
    with contextlib.suppress(ConnectionError, EOFError):
        assert any(wire.response("HEAD")[0] == 401 for _ in range(300))


@pytest.mark.parametrize("kind", ["http", "http2", "tcp"])
def test_connections_from_many_addresses(tmp_path, kind):
    with Edge(tmp_path, "--listen.maxConnections", "20") as edge:
        edge.handlers["/hang"] = hang
        serve(edge, "other")
        address = (edge.node.tcp_host, free_port()) if kind == "tcp" else None
        if address:
            apply(edge.node, tcp_route("raw", address[1], "web"))
            until(lambda: edge.connect(address=address), "the port is open")
        request = head("/hang", {}, host="a.test")
        kept = [send(edge, head("/hang", {}, host="other.test")), send(edge, request)]
        until(lambda: edge.seen.count("/hang") == 2, "the oldest requests are in progress")
        for i in range(1, 26):
            with contextlib.suppress(ConnectionError):
                if kind == "http2":
                    edge.http2(f"127.0.1.{i}").open("/hang")
                else:
                    send(edge, request, f"127.0.1.{i}", address)
        until(lambda: edge.node.api.metric("skein_client_shed_total") > 0, "the node sheds load")
        assert get(edge.http1("127.0.0.2"), host="other.test")[0] == 200
        assert not responded(kept)


def test_connections_through_a_non_owner(edge, make_cluster):
    edge.handlers["/hang"] = hang
    nodes = start_sharded(make_cluster(2, workers=1))
    for space in ("hog", "other"):
        apply(nodes, backend("web", edge.origin.address, namespace=space),
              route("web", f"{space}.test", "web", namespace=space))
    nodes[1].stop()
    nodes[1].start(join=[nodes[0].gossip_address], extra=("--listen.maxConnections", "20"))
    nodes[1].wait_ready()
    until(lambda: nodes[1].get("hog.test").status == 200, "the node forwards")
    for i in range(1, 26):
        send(edge, head("/hang", {}, host="hog.test"), f"127.0.1.{i}", ("127.0.0.1", nodes[1].http_port))
    assert nodes[1].get("other.test").status == 200
    assert nodes[1].api.metric("skein_client_shed_total") > 0


def test_a_namespace_alone_keeps_its_requests(tmp_path):
    with Edge(tmp_path, "--listen.maxConnections", "20") as edge:
        edge.handlers["/hang"] = hang
        apply(edge.node, tcp_route("raw", free_port(), "web"))
        apply(edge.node, route("b", "b.test", "web", timeouts={"request": "2s"}))
        wires = [send(edge, head("/hang", {}, host="b.test"), f"127.0.1.{i}") for i in range(1, 23)]
        assert {wire.response()[0] for wire in wires[:20]} == {504}


def test_password_hashing(edge):
    serve(edge, "hog", auth={"basic": {"users": htpasswd("B", "ann", "pw").replace("$05$", "$12$")}})
    serve(edge, "other", auth={"basic": {"users": htpasswd("B", "ann", "pw")}})
    wires = [send(edge, head("/", login("ann", str(i)), host="hog.test"), f"127.0.{1 + i // 200}.{1 + i % 200}")
             for i in range(1100)]
    assert send(edge, head("/", login(), host="other.test")).response()[0] == 200
    assert responded(wires) < 500


@pytest.mark.scale
def test_password_hashing_time_counts_while_a_namespace_has_no_waiting_request(edge):
    for space, cost in (("hog", "$11$"), ("other", "$07$")):
        serve(edge, space, auth={"basic": {"users": htpasswd("B", "ann", "pw").replace("$05$", cost)}})
    wires = [send(edge, head("/", login("ann", str(i)), host="other.test")) for i in range(32)]
    turns = 0
    while responded(wires) < len(wires):
        assert send(edge, head("/", login("ann", str(turns)), host="hog.test")).response()[0] == 401
        turns += 1
    assert turns <= 8  # the 32 cheap hashes take as long as two of the others


def test_encoders(edge):
    def hold(wire, fields):
        wire.send("HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n")
        hang(wire, fields)

    def is_compressed(host):
        return "content-encoding" in send(edge, head("/hold", {"Accept-Encoding": "gzip"}, host=host)).head()[1]

    edge.handlers["/hold"] = hold
    for space in ("hog", "other"):
        serve(edge, space, compression={})
    assert sum(is_compressed("hog.test") for _ in range(260)) == 256
    assert is_compressed("other.test")
