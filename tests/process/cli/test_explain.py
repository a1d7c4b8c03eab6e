"""Explain predicts the status of real requests, on an owner and on a non-owner."""

import socket
import ssl

import pytest

from support.api import backend, documents, route
from support.cluster import Cluster
from support.non_owner import start_sharded
from support.proxy_driver import OK, Script, Wire
from support.size import SCALE
from support.wait import until

LIMITS = {"bodyBytes": 20, "headerCount": 32, "headerBytes": 4096, "uriBytes": 1024}
EDGE = {"termination": "Edge", "insecure": "Allow"}
ROUTES = {
    "open": {"tls": EDGE},
    "plain": {},
    "secure": {"tls": {"termination": "Edge"}},
    "upgrade": {"tls": {"termination": "Edge", "insecure": "Redirect"}},
    "small": {"tls": EDGE, "limits": {"bodyBytes": 5}},
    "large": {"limits": {"bodyBytes": 0}},
    "denied": {"tls": EDGE, "denyFrom": ["127.0.0.1"]},
    "allowed": {"allowFrom": ["127.0.0.0/8"], "cors": {"allowOrigins": ["*"]}},
    "exact": {"path": "/a", "pathType": "Exact"},
    "filters": {"sticky": {}, "accessLog": False, "rewrite": {"replacePrefix": "/v2"}},
    "inflated": {"headers": {"request": [{"name": "X-Copy", "value": "%{request.header.x-big}" * 25}]}},
}
REQUESTS = [
    ("GET", "/a", []), ("GET", "/%61?q", []), ("GET", "/b/../a", []), ("GET", "/b/%2e%2e/a", []),
    ("GET", "/modern", []), ("GET", "/" + "a" * 1100, []),
    ("POST", "/a", ["Content-Length: 10"]), ("POST", "/a", ["Content-Length: 30"]),
    ("POST", "/a", ["Content-Length: x"]), ("POST", "/a", ["Transfer-Encoding: gzip, chunked"]),
    ("GET", "/a", ["Expect: magic"]), ("CONNECT", "", []), ("TRACE", "/a", ["Max-Forwards: 0"]),
    ("OPTIONS", "/a", ["Origin: http://x.test", "Access-Control-Request-Method: PUT"]),
    ("GET", "/a", ["X-Forwarded-For: 192.0.2.1", "X-Forwarded-Proto: https"]),
    ("GET", "/a", ["X-Forwarded-For: 127.0.0.2", "Skein-Hops: 99"]),
    ("GET", "/a", ["X-Big: " + "x" * 3000]), ("GET", "/a", ["X-Big: " + "x" * 5000]), ("GET", "/a", ["A: b"] * 40),
]
SAMPLE = [REQUESTS[i] for i in (4, 6, 13, 16)]  # their results depend most on the route
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
TLS.check_hostname = False
TLS.verify_mode = ssl.CERT_NONE


def serve(wire, _):
    while True:
        wire.body(wire.head()[1])
        wire.send(OK)


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    origin = Script(serve)
    cluster = Cluster(tmp_path_factory.mktemp("explain"), 2)
    try:
        api = start_sharded(cluster)[0].api
        api.apply(documents(backend("web", origin.address),
                            *(route(name, f"{name}.test", "web", **spec) for name, spec in ROUTES.items())))
        api.apply(documents(
            route("modern", "open.test", "web", path="/modern", tls={**EDGE, "profile": "Modern"}),
            route("empty", "empty.test", "missing"),
            route("limited", "limited.test", "web", rateLimit={"requests": 1, "window": "1h"}),
            route("moved", "*.moved.test", redirect={"host": "open.test"})))
        yield cluster
    finally:
        cluster.stop()
        origin.close()


def explain(node, url, **question):
    return node.api.call("POST", "/v1/explain", {"url": url, "client": "127.0.0.1", **question}, expect=200).json()


def real_status(node, scheme, host, method, path, headers):
    sock = socket.create_connection(("127.0.0.1", node.https_port if scheme == "https" else node.http_port))
    with TLS.wrap_socket(sock, server_hostname=host) if scheme == "https" else sock as connection:
        body = "".join("x" * size for size in (10, 30) if f"Content-Length: {size}" in headers)
        wire = Wire(connection)
        wire.send("\r\n".join([f"{method} {path or host + ':80'} HTTP/1.1", f"Host: {host}:80", *headers, "", body]))
        return int(wire.head()[0].split()[1])


@pytest.mark.parametrize("settings", [{}, {"dotSegments": "Keep", "trustedProxies": ["127.0.0.1"]}])
def test_explain_agrees_with_real_requests(nodes, settings):
    nodes[0].api.apply({"kind": "Settings", "metadata": {"name": "default"}, "spec": {"limits": LIMITS, **settings}})
    targets = [("http", name) for name in (*ROUTES, "empty", "a.moved", "unknown")]
    targets += [("https", name) for name in ("open", "small", "denied")]
    seen, wrong = set(), []
    for node in nodes:
        for scheme, name in targets:
            is_sampled = not SCALE and (scheme, name) != ("http", "open")
            for method, path, headers in SAMPLE if is_sampled else REQUESTS:
                explained = explain(node, f"{scheme}://{name}.test:80{path}", method=method, headers=headers)
                status = real_status(node, scheme, f"{name}.test", method, path, headers)
                seen.add(status)
                if explained.get("status", 200) != status:
                    wrong.append((node.name, scheme, name, method, path[:20], status, explained["result"]))
    assert not wrong
    assert seen == {200, 204, 302, 308, 400, 403, 404, 405, 413, 414, 417, 421, 431, 501, 503, 508}
    assert nodes[1].api.metric("skein_forward_on_demand_total") == 0


def test_explain_has_no_side_effects(nodes):
    before = nodes[0].api.metric("skein_answers_total")
    for node in [*nodes] * 3:
        assert "status" not in explain(node, "http://limited.test/")
        assert explain(node, "http://denied.test/")["status"] == 403
    assert nodes[0].api.metric("skein_answers_total") == before
    assert explain(nodes[1], "http://limited.test/")["action"] == "Forward"
    assert [nodes[1].get("limited.test").status for _ in range(2)] == [200, 429]


def test_explain_reports_what_the_filters_do(nodes):
    steps = explain(nodes[1], "http://filters.test/a?b")["steps"]
    assert "rewrite changes the target to /v2/a?b" in steps
    assert any(step.endswith("accessLog, sticky, rewrite") for step in steps)
    assert explain(nodes[1], "http://a.moved.test/x")["result"] == "302: a redirect to http://open.test/x"


def test_a_non_owner_counts_endpoints_that_only_owners_resolve(nodes, make_origin):
    address = make_origin("named").address.replace("127.0.0.1", "localhost")
    nodes[0].api.apply(documents(backend("named", address), route("named", "named.test", "named")))
    until(lambda: nodes[1].get("named.test").status == 200, "the name is resolved")
    explained = explain(nodes[1], "http://named.test/")
    assert "status" not in explained and explained["backends"][0]["ready"] == 1
    assert any("only the owners" in step for step in explained["steps"])


def test_a_refusing_non_owner_refuses_every_path(nodes):
    def set_mode(mode):
        nodes[0].api.apply({"kind": "Shard", "metadata": {"name": "all"},
                            "spec": {"nodeSelector": f"name={nodes[0].name}", "mode": mode}})

    set_mode("Refuse")
    try:
        until(lambda: nodes[1].get("exact.test", "/other").status == 421, "the non-owner refuses")
        assert [explain(node, "http://exact.test/other")["status"] for node in nodes] == [404, 421]
    finally:
        set_mode("Forward")


def test_a_fallback_with_http2_is_explained(nodes, unique):
    node = nodes[0]
    node.api.apply(documents(backend(unique, "127.0.0.1:9", protocol="Http2"), backend(f"{unique}-0"),
                             route(unique, f"{unique}.test", to=[{"backend": f"{unique}-0", "weight": 0}],
                                   fallback={"backend": unique})))
    explained = node.api.call("POST", "/v1/explain", {"url": f"http://{unique}.test/"}, expect=200).json()
    assert explained["route"] == f"default/{unique}"
