"""Forwarded headers, HTTPS redirects and CORS origins, through the owner of a host and through another node."""

import http.client
import socket

import pytest

from support.api import backend, documents, route
from support.cluster import Cluster
from support.origin import Origin
from support.ports import free_port
from support.wait import SLOW, until

CLIENT, HTTP_BALANCER, TCP_BALANCER = "127.0.0.1", "127.0.0.71", "127.0.0.72"
FOR = {"X-Forwarded-For": "192.0.2.1"}


@pytest.fixture(scope="module")
def origin():
    made = Origin("origin")
    yield made
    made.close()


@pytest.fixture(scope="module")
def nodes(tmp_path_factory, origin):
    cluster = Cluster(tmp_path_factory.mktemp("balancer"), 2)
    try:
        for node in cluster:
            node.https_port = free_port()
            node.start(join=[] if node is cluster[0] else [cluster[0].gossip_address], extra=[
                "--cluster.ownerJoin", "100ms", "--node.labels", f"name={node.name}",
                "--listen.https", f"127.0.0.1:{node.https_port}", "--listen.proxyProtocol.trusted", TCP_BALANCER])
        cluster.wait_ready()
        api = cluster[0].api
        api.apply({"kind": "Shard", "metadata": {"name": "s"}, "spec": {"nodeSelector": "name=r1"}})
        until(lambda: all(node.api.metric("skein_owner_members") == 2 for node in cluster), "both nodes can own hosts")
        api.apply(documents(
            {"kind": "Settings", "spec": {"trustedProxies": [HTTP_BALANCER]}}, backend("b", origin.address),
            route("plain", "a.test", "b", cors={"allowOrigins": ["https://*.example.com"]}),
            route("edge", "edge.test", "b", tls={"termination": "Edge", "insecure": "Redirect"})))
        until(lambda: cluster[1].get("a.test").status == 200 and cluster[1].api.metric("skein_forward_sent_total"),
              "r2 forwards to r1")
        yield cluster
    finally:
        cluster.stop()


@pytest.fixture(params=[0, 1], ids=["owner", "non-owner"])
def node(nodes, request):
    return nodes[request.param]


def send(node, source, headers, preamble=""):
    lines = "".join(f"{name}: {value}\r\n" for name, value in {"Host": "a.test", **headers}.items())
    with socket.create_connection(("127.0.0.1", node.http_port), 10 * SLOW, (source, 0)) as sock:
        sock.sendall(f"{preamble}GET /x HTTP/1.1\r\n{lines}\r\n".encode())
        response = http.client.HTTPResponse(sock)
        response.begin()
        response.read()
        return response


def url_seen(origin):
    return "{X-Forwarded-Proto} {X-Forwarded-Host} {X-Forwarded-Port}".format(**origin.requests[-1][2])


@pytest.mark.parametrize("headers,expected", [
    ({**FOR, "X-Forwarded-Proto": "https"}, "https a.test 443"),
    ({**FOR, "X-Forwarded-Proto": "https", "Host": "a.test:8443"}, "https a.test:8443 8443"),
    ({"X-Forwarded-Proto": "https", "X-Forwarded-Host": "www.test", "X-Forwarded-Port": "444"}, "https www.test 444"),
    ({"Forwarded": 'for=192.0.2.1;proto="https"', "Host": "edge.test"}, "https edge.test 443"),
    ({**FOR, "Forwarded": "proto=https"}, "http a.test 80"),
])
def test_the_endpoint_sees_the_clients_url(node, origin, headers, expected):
    assert send(node, HTTP_BALANCER, headers).status == 200
    assert url_seen(origin) == expected
    seen = origin.requests[-1][2]
    assert seen["X-Forwarded-For"] == ("192.0.2.1, " if "X-Forwarded-For" in headers else "") + HTTP_BALANCER
    assert "Keep-Alive" not in seen
    assert send(node, CLIENT, {**headers, "Host": "a.test"}).status == 200
    assert url_seen(origin) == f"http a.test {node.http_port}"


def test_redirect_port(node):
    def location(source, headers, preamble=""):
        return send(node, source, {"Host": "edge.test", **headers}, preamble).headers["Location"]

    direct = f"https://edge.test:{node.https_port}/x"
    assert location(HTTP_BALANCER, {**FOR, "X-Forwarded-Proto": "http"}) == "https://edge.test/x"
    assert location(TCP_BALANCER, {}, "PROXY TCP4 192.0.2.1 192.0.2.2 1234 80\r\n") == "https://edge.test/x"
    assert location(HTTP_BALANCER, {}) == direct
    assert location(CLIENT, {**FOR, "Keep-Alive": "https-port=00001"}) == direct
    question = {"url": "http://edge.test/x", "client": HTTP_BALANCER, "headers": ["X-Forwarded-Proto: http"]}
    assert "https://edge.test/x" in node.api.call("POST", "/v1/explain", question, expect=200).text


def test_headers_between_nodes_do_not_count_against_the_limit(node):
    headers = {"Host": "edge.test", **{f"H{i}": "x" for i in range(127)}}
    assert send(node, CLIENT, headers).status == 308
    assert send(node, CLIENT, {**headers, "One-More": "x"}).status == 431


def test_wildcard_cors_origins(node):
    def allowed(value, host="a.test"):
        return send(node, CLIENT, {"Origin": value, "Host": host}).headers["Access-Control-Allow-Origin"]

    assert allowed("https://app-1.example.com") == "https://app-1.example.com"
    for value in ("https://example.com", "https://.example.com", "https://a.b.example.com", "http://a.example.com",
                  "https://a.example.com:444", "https://a.example.com.test", "https://aexample.com",
                  "https://test/.example.com", "https://*.example.com", "null"):
        assert allowed(value) is None, value
    node.api.apply(route("port", "port.test", "b", cors={"allowOrigins": ["http://*.dev.test:3000"]}))
    assert allowed("http://a.dev.test:3000", "port.test")
    assert allowed("http://a.dev.test", "port.test") is None
