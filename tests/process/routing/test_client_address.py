"""spec.clientAddress: a route takes its client from a header of trusted peers."""

import contextlib
import json

import pytest

from process.routing.balancers import (AUTH, EDGE, HTTP_BALANCER, OFFICE, OUTSIDE, TCP_BALANCER, apply, ask, connect,
                                       exchange, explain, fixed)
from process.routing.balancers import fixture_node, fixture_nodes  # noqa: F401
from support import h2
from support.api import backend, documents, route
from support.proxy_driver import Script
from support.wait import until


CDN, INNER, NAME = "127.0.30.1", "127.0.30.2", "CF-Connecting-IP"
SOURCE = {"trustedProxies": ["127.0.30.0/24"], "header": NAME}


@pytest.fixture(scope="module", autouse=True)
def routes(nodes):
    common = {"tls": EDGE, "clientAddress": SOURCE}
    apply(nodes, fixed("rest", "c.test", tls=EDGE),
          fixed("allowed", "c.test", path="/allowed", allowFrom=[OFFICE], **common),
          fixed("denied", "c.test", path="/denied", denyFrom=[OUTSIDE], **common),
          fixed("sibling", "c.test", path="/sibling", allowFrom=[OFFICE], tls=EDGE),
          fixed("inner", "c.test", path="/allowed/inner", allowFrom=[OFFICE], tls=EDGE),
          fixed("matched", "c.test", path="/match", match={"clients": [OFFICE]}, **common),
          fixed("unmatched", "c.test", path="/match", match={"clients": [OUTSIDE]}, tls=EDGE),
          fixed("value", "c.test", path="/value", **common,
                match={"values": [{"name": "%{client.address}", "value": OFFICE}]}),
          fixed("exempt", "c.test", path="/exempt", auth={**AUTH, "exempt": [OFFICE]}, **common),
          fixed("limited", "c.test", path="/limited", rateLimit={"requests": 1, "window": "1h"}, **common),
          *(fixed(select.lower(), "c.test", path=f"/{select}", allowFrom=[OFFICE], tls=EDGE,
                  clientAddress={"trustedProxies": SOURCE["trustedProxies"], "select": select})
            for select in ("LastUntrusted", "Last", "First")))


def get(node, source, path, client, name=NAME, **options):
    return ask(node, source, "c.test", path, {name: client}, **options)


@pytest.mark.parametrize("server_name", [None, "c.test"])
def test_access_rules_and_matches(node, server_name):
    expected = {
        (CDN, "/allowed", OFFICE): "allowed", (CDN, "/allowed", OUTSIDE): 403, (CDN, "/allowed", "unknown"): 403,
        (OUTSIDE, "/allowed", OFFICE): 403, (OFFICE, "/allowed", OUTSIDE): "allowed",
        (CDN, "/denied", OUTSIDE): 403, (CDN, "/denied", OFFICE): "denied", (OUTSIDE, "/denied", OFFICE): 403,
        (CDN, "/match", OFFICE): "matched", (CDN, "/value", OFFICE): "value", (OUTSIDE, "/value", OFFICE): "rest",
        (CDN, "/exempt", OFFICE): "exempt", (CDN, "/exempt", OUTSIDE): 401,
        # Routes without the field never see the header.
        (CDN, "/sibling", OFFICE): 403, (CDN, "/match", OUTSIDE): "rest", (OUTSIDE, "/match", OFFICE): "unmatched",
        # Each route judges an ambiguous path by its own client.
        (CDN, "/denied;x", OUTSIDE): 403, (CDN, "/denied;x", OFFICE): "rest",
        (CDN, "/allowed/inner;x", OFFICE): 403, (CDN, "/allowed/a;b", OFFICE): "allowed"}
    assert {case: get(node, *case, server_name=server_name) for case in expected} == expected


def test_select(node):
    expected = {OFFICE: "lastuntrusted last first", f"{OFFICE}, {INNER}": "lastuntrusted 403 first",
                f"{OFFICE}, {OUTSIDE}": "403 403 first", f"{OUTSIDE}, {OFFICE}:81": "lastuntrusted last 403",
                f"{OUTSIDE}\r\nx-forwarded-for: {OFFICE}": "lastuntrusted last 403",
                OFFICE + f", {OUTSIDE}" * 40: "403 403 first", "": "403 403 403"}
    with connect(node, CDN) as sock:
        assert {value: " ".join(str(exchange(sock, "c.test", path, {"X-Forwarded-For": value}))
                                for path in ("/LastUntrusted", "/Last", "/First")) for value in expected} == expected


def test_other_sources_of_an_address(node):
    assert get(node, HTTP_BALANCER, "/sibling", OFFICE, "X-Forwarded-For") == "sibling"
    assert get(node, HTTP_BALANCER, "/allowed", OFFICE, "X-Forwarded-For") == 403
    preamble = f"PROXY TCP4 {CDN} 192.0.2.1 1234 80\r\n"
    assert get(node, TCP_BALANCER, "/allowed", OFFICE, preamble=preamble) == "allowed"
    assert ask(node, CDN, "c.test", "/allowed", {NAME: OFFICE, "Connection": NAME}) == "allowed"


def test_a_client_cannot_pass_as_the_proxy(node):
    assert ask(node, CDN, "c.test", "/denied", {NAME: OUTSIDE, "Connection": f"close, {NAME}"}) == 403
    assert ask(node, CDN, "c.test", "/denied") == "denied"
    for value in (f"{OUTSIDE},", "1.2.3.04", "", f"{OUTSIDE}\r\n{NAME}: {INNER}", OUTSIDE + f", {INNER}" * 40):
        assert [get(node, CDN, path, value) for path in ("/denied", "/denied;x", "/match", "/value", "/other")] == [
            403, 403, 403, 403, "rest"], value
    assert get(node, OUTSIDE, "/match", "unknown") == "unmatched"


def test_rules_see_hop_by_hop_headers_through_every_node(nodes):
    def rule(path, name, value):
        condition = {"name": f"%{{request.{name}}}", "value": value}
        return fixed(path, "h.test", path=f"/{path}", match={"values": [condition]})

    apply(nodes, fixed("open", "h.test"), rule("first", "header.x-a:nginx", "1"), rule("last", "header.x-a:last", "1"),
          rule("any", "header.x-a:any", "1"), rule("cookie", "cookie.k:nginx", "1"),
          rule("te", "header.te:nginx", "gzip"),
          rule("upgrade", "header.upgrade:nginx", "h2c"), rule("options", "header.connection:nginx", "X-A, Cookie"),
          fixed("header", "h.test", path="/header", match={"headers": [{"name": "X-A", "value": "1"}]}))
    headers = {"X-A": "1", "Cookie": "k=1", "TE": "gzip", "Upgrade": "h2c", "Connection": "X-A, Cookie"}
    names = ["first", "last", "any", "cookie", "te", "upgrade", "options", "header"]
    for entry in nodes:
        assert [ask(entry, OFFICE, "h.test", f"/{name}", headers) for name in names] == names


def test_http2_and_rate_limits(node):
    first, second = (f"192.0.{node.name[1:]}.{number}" for number in (1, 2))
    with contextlib.closing(h2.Peer(connect(node, CDN, "c.test", alpn="h2"))) as peer:
        assert [peer.ask(path, host="c.test", scheme="https", fields=[(NAME.lower(), client)])[0]
                for path, client in (("/allowed", OFFICE), ("/allowed", OUTSIDE), ("/limited", first),
                                     ("/limited", first), ("/limited", second))] == [200, 403, 200, 429, 200]


def test_the_scheme_of_a_trusted_peer(nodes, node):
    secure = {**EDGE, "insecure": "Redirect"}
    apply(nodes, fixed("reads", "s.test", path="/reads", tls=secure, clientAddress={**SOURCE, "readScheme": True}),
          fixed("ignores", "s.test", path="/ignores", tls=secure, clientAddress=SOURCE))
    expected = {(CDN, "/reads", "https"): "reads", (CDN, "/reads", "http"): 308,
                (OUTSIDE, "/reads", "https"): 308, (CDN, "/ignores", "https"): 308}
    assert {key: ask(node, key[0], "s.test", key[1], {"X-Forwarded-Proto": key[2]}) for key in expected} == expected


def test_explain(node):
    for peer, client, step in ((CDN, OFFICE, f"reads {NAME}: the client is {OFFICE}"),
                               (OUTSIDE, OUTSIDE, "does not trust")):
        result = explain(node, "http://c.test/allowed", client=peer, headers=[f"{NAME}: {OFFICE}"])
        assert result["client"] == client and step in json.dumps(result)


def test_what_endpoints_and_the_log_get(nodes):
    def serve(conn, _):
        head = b""
        while b"\r\n\r\n" not in head and (data := conn.sock.recv(4096)):
            head += data
        conn.send(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s" % (len(head), head))

    with contextlib.closing(Script(serve)) as origin:
        address = f"127.0.0.1:{origin.port}"
        shared = backend("shared", address, proxyProtocol="V1", allowNamespaces=["default"])
        shared["metadata"]["namespace"] = "other"
        edits = {"request": [{"name": "X-Seen", "value": "%{client.address}|%{forwardedFor}"}]}
        foreign = route("foreign", "e.test", "shared", clientAddress=SOURCE)
        foreign["spec"]["to"][0]["namespace"] = "other"
        apply(nodes, {"kind": "Settings", "spec": {"trustedProxies": [HTTP_BALANCER], "accessLog": {"enabled": True}}},
              {"kind": "Namespace", "metadata": {"name": "other"}}, shared, foreign,
              backend("own", address, proxyProtocol="V1"),
              route("own", "d.test", "own", clientAddress=SOURCE, headers=edits))
        headers = {NAME: "192.0.2.99", "X-Forwarded-For": "10.0.0.1"}
        for entry in nodes:
            received = ask(entry, CDN, "d.test", "/", headers)
            assert received.startswith("PROXY TCP4 192.0.2.99 ")
            assert "X-Seen: 192.0.2.99|10.0.0.1, 192.0.2.99" in received
            assert ask(entry, CDN, "e.test", "/", headers).startswith(f"PROXY TCP4 {CDN} ")
    until(lambda: "192.0.2.99" in nodes[0].log(), "the owner logs the client")


@pytest.mark.parametrize("spec, error", [
    ({"clientAddress": {"header": NAME}}, "clientAddress.trustedProxies: is missing"),
    ({"clientAddress": {"trustedProxies": ["any"]}}, "clientAddress.trustedProxies[0]"),
    ({"clientAddress": {**SOURCE, "header": ""}}, "clientAddress.header"),
    ({"clientAddress": SOURCE, "tls": {"termination": "Passthrough"}}, "clientAddress: is not allowed")])
def test_validation(nodes, spec, error):
    response = nodes[0].api.call("POST", "/v1/apply", documents(route("bad", "bad.test", "b", **spec)), expect=422)
    assert error.split(": ")[0] in response.text and error.split(": ")[-1] in response.text
