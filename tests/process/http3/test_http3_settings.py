"""Settings.tls.http3 and Route.tls.http3: who gets Alt-Svc, and what status and explain report."""

import http.client
import socket
import ssl

import pytest

from support import h3, quic, x509
from support.api import apply, backend, route, tcp_route
from support.ports import free_port
from support.proxy_driver import Script
from support.wait import SLOW, until

OFFER = ['h3=":443"; ma=86400']
OWN = ['h2="endpoint.test:1"']
RESPONSE = f"HTTP/1.1 200 OK\r\nAlt-Svc: {OWN[0]}\r\nCache-Control: max-age=600\r\nContent-Length: 0\r\n\r\n".encode()
PROXY_HEADER = b"PROXY TCP4 192.0.2.1 192.0.2.2 1000 443\r\n"
ONLY_CCM = {"profile": "Custom", "minVersion": "1.3", "ciphersuites": ["TLS_AES_128_CCM_SHA256"]}


def settings(tls=(), **spec):
    return {"kind": "Settings", "metadata": {"name": "default"}, "spec": {"tls": {"http3": True, **dict(tls)}, **spec}}


def edge(name, tls=(), host=None, **spec):
    return route(name, host or f"{name}.test", "web", tls={"termination": "Edge", **dict(tls)}, **spec)


def fetch(port, host, path="/", tls=True, server_name=None, fields="", source="127.0.0.1", first=b""):
    """Returns the status and all values of Alt-Svc."""
    sock = socket.create_connection(("127.0.0.1", port), 10 * SLOW, (source, 0))
    sock.sendall(first)
    if tls:
        sock = ssl._create_unverified_context().wrap_socket(sock, server_hostname=server_name or host.split(":")[0])
    with sock, http.client.HTTPResponse(sock) as response:
        sock.sendall(f"GET {path} HTTP/1.1\r\nHost: {host}\r\n{fields}\r\n".encode())
        response.begin()
        return response.status, response.headers.get_all("Alt-Svc", [])


def warnings(node, kind, name):
    return "\n".join(node.api.get(kind, name)["status"].get("warnings", []))


def steps(node, url):
    return "\n".join(node.api.call("POST", "/v1/explain", {"url": url}, expect=200).json()["steps"])


@pytest.fixture(scope="module")
def origin():
    script = Script(answer=RESPONSE)
    yield script
    script.close()


@pytest.fixture(scope="module")
def sharded(module_site, origin):
    cluster = module_site(workers=2)
    apply(cluster, backend("web", origin.address), edge("web", {"insecure": "Allow"}))
    return cluster


@pytest.fixture
def nodes(sharded):
    """An owner and a non-owner, with HTTP/3 on."""
    apply(sharded, settings())
    return sharded


def test_alt_svc_names_the_public_port_and_replaces_that_of_the_endpoint(nodes):
    for node in nodes:
        assert fetch(node.https_port, "web.test") == (200, OFFER)
        assert fetch(node.https_port, "web.test:8443") == (200, ['h3=":8443"; ma=86400'])
        assert fetch(node.https_port, "web.test:0") == (200, OWN)
        assert fetch(node.http_port, "web.test", tls=False) == (200, OWN)
    assert "HTTP/3 is offered with Alt-Svc on UDP port 443" in steps(nodes[1], "https://web.test/")

    apply(nodes, settings({"http3": False}))
    assert [fetch(node.https_port, "web.test") for node in nodes] == [(200, OWN)] * 2
    assert "HTTP/3" not in steps(nodes[1], "https://web.test/")


def test_the_offer_works_and_is_renewed_over_http3(nodes):
    apply(nodes, edge("off", {"http3": False}), edge("plain", upgrades=False))
    websocket = [(":method", "CONNECT"), (":protocol", "websocket"), (":scheme", "https"), (":authority", "plain.test"),
                 (":path", "/"), ("sec-websocket-version", "13")]
    for node in nodes:
        with h3.Peer(node.https_port, "web.test") as peer:
            assert [peer.ask()[1]["alt-svc"]] == OFFER
            status, fields, _ = peer.ask(host="off.test")
            assert (status, fields.get("alt-svc")) == (421, None)
            assert peer.answer(peer.head(websocket, end=False))[0] == 405
        with pytest.raises(quic.Closed):
            h3.Peer(node.https_port, "off.test")


def test_local_responses_have_it_except_421(nodes):
    apply(nodes, edge("denied", denyFrom=["127.0.0.0/8"]), edge("modern", {"profile": "Modern"}))
    for node in nodes:
        assert fetch(node.https_port, "denied.test") == (403, OFFER)
        assert fetch(node.https_port, "modern.test", server_name="web.test") == (421, [])
        assert fetch(node.https_port, "unknown.test") == (404, [])


def test_the_cache_stores_no_offer(nodes, origin):
    apply(nodes, edge("cached", cache={}))
    before = len(origin.requests)
    assert [fetch(node.https_port, "cached.test") for node in nodes] == [(200, OFFER)] * 2
    apply(nodes, settings({"http3": False}))
    assert fetch(nodes[0].https_port, "cached.test") == (200, OWN)
    assert len(origin.requests) == before + 1


def test_header_rules_win(nodes):
    apply(nodes, edge("set", headers={"response": [{"name": "Alt-Svc", "value": "clear"}]}),
          edge("deleted", headers={"response": [{"name": "Alt-Svc", "action": "Delete"}]}))
    assert fetch(nodes[0].https_port, "set.test") == (200, ["clear"])
    assert fetch(nodes[0].https_port, "deleted.test") == (200, [])
    apply(nodes, settings(headers={"response": [{"name": "Alt-Svc", "value": 'h3=":444"'}]}))
    assert fetch(nodes[0].https_port, "web.test") == (200, ['h3=":444"'])


def test_any_route_turns_it_off_for_its_host(nodes):
    apply(nodes, edge("older", {"http3": True}, "shared.test"))
    assert fetch(nodes[1].https_port, "shared.test") == (200, OFFER)
    apply(nodes, edge("younger", {"http3": False}, "shared.test", path="/younger"))
    assert [fetch(node.https_port, "shared.test") for node in nodes] == [(200, OWN)] * 2
    assert "spec.tls.http3 has no effect: a route of this host sets" in warnings(nodes[0], "routes", "older")
    assert "HTTP/3 is not offered: a route of this host" in steps(nodes[1], "https://shared.test/")

    nodes[0].api.delete("routes", "younger")
    assert fetch(nodes[1].https_port, "shared.test") == (200, OFFER)
    assert "http3" not in warnings(nodes[0], "routes", "older")
    apply(nodes, settings({"http3": False}))
    assert "Settings.tls.http3 is off" in warnings(nodes[0], "routes", "older")


def test_a_host_without_http2_must_ask_for_it(nodes):
    apply(nodes, edge("ntlm", {"http2": False}), edge("both", {"http2": False, "http3": True}))
    assert fetch(nodes[0].https_port, "ntlm.test") == (200, OWN)
    assert fetch(nodes[0].https_port, "both.test") == (200, OFFER)


def test_a_profile_without_a_suite_for_quic(nodes):
    apply(nodes, edge("ccm", ONLY_CCM))
    assert "not served over HTTP/3" in warnings(nodes[0], "routes", "ccm")
    response = nodes[0].api.apply(settings(ONLY_CCM)).json()
    assert "spec.tls.ciphersuites has no AES-GCM" in " ".join(response["items"][0]["warnings"])
    assert "spec.tls.ciphersuites has no AES-GCM" in nodes[1].log()
    assert "HTTP/3 is not offered: the host's TLS profile" in steps(nodes[0], "https://web.test/")


@pytest.mark.parametrize("termination", ["None", "Passthrough", "Stream", "TcpRoute"])
def test_the_field_needs_a_route_that_serves_https(nodes, termination):
    document = route("bad", "bad.test", "web", tls={"termination": termination, "http3": False})
    if termination == "TcpRoute":
        document = tcp_route("bad", free_port(), "web", tls={"certificate": "web", "http3": False})
    assert "spec.tls.http3" in nodes[0].api.apply(document, expect=422).text


def test_relayed_hosts_get_no_offer(nodes):
    apply(nodes, x509.issue("stream.test", x509.issue("root")).document("stream"),
          edge("stream", {"termination": "Stream"}))
    assert fetch(nodes[0].https_port, "stream.test") == (200, OWN)
    assert fetch(nodes[0].https_port, "stream.test", server_name="web.test") == (421, [])
    assert "HTTP/3 is not offered: the host is relayed" in steps(nodes[0], "https://stream.test/")


def test_clients_of_a_trusted_proxy_get_no_offer(nodes):
    apply(nodes, settings(trustedProxies=["127.0.0.1/32"]))
    assert fetch(nodes[0].https_port, "web.test", fields="X-Forwarded-For: 192.0.2.1\r\n") == (200, OWN)
    assert fetch(nodes[0].https_port, "web.test") == (200, OFFER)


def test_only_listeners_that_serve_quic_offer_it(make_cluster, origin):
    node = make_cluster(1)[0]
    own, plain, proxied, blocked = (free_port() for _ in range(4))
    node.start(extra=["--listen.https", f"127.0.0.1:{own}", "--listen.proxyProtocol.trusted", "127.0.0.2/32"])
    node.wait_ready()
    specs = {"plain": {"port": plain}, "proxied": {"port": proxied, "proxyProtocol": True},
             "blocked": {"port": blocked}}
    listeners = [{"kind": "Listener", "metadata": {"name": name},
                  "spec": {"protocol": "Https", "addresses": ["127.0.0.1"], "namespaces": ["default"], **spec}}
                 for name, spec in specs.items()]
    with quic.udp_socket(port=blocked):
        apply([node], settings(), backend("web", origin.address), *listeners, edge("web", listeners=["https", *specs]))
        until(lambda: str(blocked) in warnings(node, "listeners", "blocked"), "the status names the UDP port")
        assert "Listener blocked" in warnings(node, "settings", "default")
        assert fetch(own, "web.test") == fetch(plain, "web.test") == (200, OFFER)
        assert fetch(own, "web.test", source="127.0.0.2", first=PROXY_HEADER) == (200, OWN)
        assert fetch(proxied, "web.test", first=PROXY_HEADER) == (200, OWN)
        assert fetch(blocked, "web.test") == (200, OWN)
    until(lambda: fetch(blocked, "web.test") == (200, OFFER), "the node opens the UDP port")
    assert "blocked" not in warnings(node, "settings", "default")
