"""Weighted fixed responses, grants, backups, response rewriting and long names, on an owner and a non-owner."""

import contextlib
import json
import subprocess
from collections import Counter

import pytest

from support.api import apply, backend, route, tcp_route
from support.client import request, send_raw
from support.ports import free_port
from support.proxy_driver import Script
from support.wait import until

PROBE = {"type": "Http", "path": "/health", "interval": "200ms", "timeout": "30s", "rise": 1, "fall": 1}


class Server(Script):
    """Responds with its name, the request's Host, and the header lines that X-Send lists."""

    def __init__(self, name):
        self.name, self.health, self.status = name, 200, 200
        super().__init__(self.respond)

    def respond(self, wire, _):
        while True:
            line, fields, _ = wire.head()
            extra = "".join(f"{field}\r\n" for field in json.loads(fields.get("x-send", "[]")))
            wire.send(f"HTTP/1.1 {self.health if '/health' in line else self.status} X\r\n{extra}"
                      f"X-Host: {fields['host']}\r\nContent-Length: 1\r\n\r\n{self.name}")


@pytest.fixture(scope="module")
def nodes(module_site):
    return module_site(workers=2)


@pytest.fixture
def servers():
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(contextlib.closing(Server(name))) for name in "abc"]


def explain(node, host):
    return node.api.call("POST", "/v1/explain", {"url": f"http://{host}/"}, expect=200).json()


def over_tcp(node, port):
    try:
        return request(port, "GET", "/", host=node.tcp_host).text
    except ConnectionError:
        return None


def sticky_header(response):
    return {"Cookie": response.headers["Set-Cookie"].split(";")[0]}


def with_backups(name, primary, *backups, **spec):
    return backend(name, endpoints=[{"address": primary}, *({"address": b, "backup": True} for b in backups)], **spec)


def test_a_fixed_response_takes_its_share(nodes, servers):
    to = [{"backend": "share", "weight": 1}, {"backend": "absent", "weight": 2},
          {"respond": {"status": 418}, "weight": 0}, {"respond": {"status": 500}, "weight": 1}]
    apply(nodes, backend("share", servers[0].address), route("share", "share.test", to=to))
    counts = Counter(nodes[i % 2].get("share.test").status for i in range(400))
    assert set(counts) == {200, 500} and 45 <= counts[500] <= 160  # mean 100, sigma 8.7
    assert nodes[0].api.get("routes", "share")["status"]["missingBackends"] == ["absent"]
    assert "1 of 4 requests get a fixed response with status 500" in explain(nodes[1], "share.test")["steps"]
    assert not [name for name in nodes[0].api.metrics() if '"default/"' in name]


@pytest.mark.parametrize("spec", [{"respond": {"status": 410}}, {"to": [{"respond": {"status": 410}}]}])
def test_response_headers_apply_to_fixed_responses(nodes, spec):
    edits = [{"name": "X-Path", "value": "%{path}"}, {"name": "Cache-Control", "value": "max-age=5"}]
    apply(nodes, route("fixed", "fixed.test", headers={"response": edits}, **spec))
    for node in nodes:
        assert explain(node, "fixed.test")["status"] == 410
        for version in ("--http1.1", "--http2-prior-knowledge"):
            head = subprocess.check_output(["curl", "-sSi", "--noproxy", "*", version, "-HHost: fixed.test",
                                            f"http://127.0.0.1:{node.http_port}/p"], text=True, timeout=60).lower()
            assert " 410 " in head and "x-path: /p\n" in head and "max-age=5" in head and "no-store" not in head


def test_a_grant_is_given_and_revoked_live(nodes, servers):
    api, port = nodes[0].api, free_port()
    secret = nodes[0].ctl("token", "create", "--role", "editor", "--namespace", "guest", "guest").stdout.strip()
    token = {"Authorization": f"Bearer {secret}"}
    to = [{"namespace": "host", "backend": "web"}]
    apply(nodes, route("r", "grant.test", namespace="guest", to=to), headers=token)
    apply(nodes, tcp_route("r", port, namespace="guest", to=to), backend("web", servers[1].address, namespace="guest"))

    def visible():
        status = api.get("routes", "r", "guest")["status"]
        # The 503s of this test become a problem a moment later.
        status["problems"] = [text for text in status.get("problems", []) if "traffic is failing" not in text]
        return status, explain(nodes[0], "grant.test")["backends"]

    absent = visible()
    assert absent[0]["missingBackends"] == ["host/web"]
    for allowed, granted in (([], False), (["x", "guest"], True), (["x", "guests"], False), (["*"], True)):
        apply(nodes, backend("web", servers[0].address, namespace="host", allowNamespaces=allowed))
        for node in nodes:
            assert node.get("grant.test").status == (200 if granted else 503)
            until(lambda: over_tcp(node, port) == ("a" if granted else None), "the port follows the grant")
        assert (visible() == absent) != granted
        assert api.get("backends", "web", "host")["status"]["routes"] == (2 if granted else 0)
    api.call("GET", api.path("backends", "web", "host"), headers=token, expect=403)
    api.delete("backends", "web", "host")
    apply(nodes, backend("web", servers[0].address, namespace="host"))
    assert nodes[0].get("grant.test").status == 503


def test_cookies_and_metrics_distinguish_namespaces(nodes, servers):
    spaces = ("one", "two")
    apply(nodes, *(backend("web", servers[0].address, namespace=ns, allowNamespaces=["default"]) for ns in spaces),
          route("both", "both.test", sticky={}, to=[{"namespace": ns, "backend": "web"} for ns in spaces]))
    assert len({nodes[0].get("both.test").headers["Set-Cookie"] for _ in range(40)}) == 2
    assert all(f'backend="{ns}/web"' in " ".join(nodes[0].api.metrics()) for ns in spaces)


@pytest.mark.parametrize("balance", ["Random", "RoundRobin", "LeastConn", "Source"])
def test_backups_serve_only_while_the_primary_is_down(nodes, servers, balance):
    name, port = balance.lower(), free_port()
    apply(nodes, with_backups(name, *(s.address for s in servers), balance=balance, healthCheck=PROBE),
          route(name, name, name, sticky={}), tcp_route(name, port, name))

    def served(**options):
        return {nodes[i % 2].get(name, **options).text for i in range(40)}

    until(lambda: all(nodes[0].api.get("endpoints", f"{name}/{server.address}")["status"]["health"] == "Up"
                      for server in servers), "all endpoints are probed")
    assert served() == {"a"}
    servers[0].health = 500
    until(lambda: "only backup" in str(nodes[0].api.get("backends", name)["status"]), "the primary is down")
    assert served() in ([{"b"}, {"c"}] if balance == "Source" else [{"b", "c"}])
    assert over_tcp(nodes[0], port) in ("b", "c")
    assert explain(nodes[0], name)["backends"][0]["ready"] == 2
    bound = nodes[0].get(name)
    assert served(headers=sticky_header(bound)) == {bound.text}
    servers[0].health = 200
    until(lambda: nodes[0].get(name, headers=sticky_header(bound)).text == "a", "the client returns")
    for server in servers:
        server.health = 500
    until(lambda: nodes[0].api.get("backends", name)["status"]["down"] == 3, "all are down")
    assert nodes[0].get(name).text == "a"  # panic mode
    nodes[0].api.delete("backends", name)


@pytest.mark.parametrize("state", ["Active", "Disabled"])
def test_ordered_backups_serve_one_at_a_time(nodes, servers, state):
    name, port = state.lower(), free_port()
    endpoints = [{"address": servers[0].address, "state": state},
                 *({"address": servers[i].address, "backup": True, "weight": i} for i in (1, 2))]
    apply(nodes, backend(name, endpoints=endpoints, orderedBackups=True, balance="RoundRobin", panicPercent=0,
                         healthCheck=PROBE), route(name, name, name), tcp_route(name, port, name))
    servers[0].health = 500
    for health, expected in ((200, "c"), (500, "b"), (200, "c")):
        servers[2].health = health
        until(lambda: {nodes[i % 2].get(name).text for i in range(12)} | {over_tcp(nodes[0], port)} == {expected},
              f"only {expected} serves")
    nodes[0].api.delete("backends", name)


def test_backups_without_health_checks(nodes, servers):
    failing, spare = servers[0].address, servers[1].address
    servers[0].status = 500
    apply(nodes, with_backups("refused", f"127.0.0.1:{free_port()}", spare.replace("127.0.0.1", "localhost")),
          with_backups("ejected", failing, spare, passiveCheck={"failures": 1, "eject": "10m"}),
          with_backups("retried", failing, spare),
          backend("drained", endpoints=[{"address": failing, "state": "Drain"}, {"address": spare, "backup": True}]),
          *(route(name, name, name) for name in ("refused", "ejected", "drained")),
          route("retried", "retried", "retried", retries={"on": ["Status"], "statuses": [500]}))
    until(lambda: nodes[0].api.get("backends", "refused")["status"]["ready"] == 2, "the name is resolved")
    until(lambda: nodes[0].get("refused").text == "b", "a retry reaches the backup")
    assert [nodes[0].get(name).text for name in ("ejected", "ejected", "retried", "drained")] == list("abbb")


def check_rewrites(nodes, path, name, cases):
    for node in nodes:
        response = node.get("rw.test:81", path, headers={"X-Send": json.dumps([f"{name}: {sent}" for sent in cases])})
        assert response.headers.get_all(name) == [expected or sent for sent, expected in cases.items()]


def test_locations_and_cookie_paths_are_rewritten(nodes, servers):
    reverse = {"replacePrefix": "/app", "host": "inner", "responses": True}
    rules = {"location": [{"match": "http://blog/(.*)", "replace": "/$1"}, {"match": ".*blog.*", "replace": "/$$"}],
             "cookiePath": [{"match": "/two/(.*)", "replace": "/$1"}]}
    apply(nodes, backend("rw", servers[0].address), route("rw-root", "rw.test", "rw", rewrite=reverse),
          route("rw-shop", "rw.test", "rw", path="/shop", rewrite=reverse),
          route("rw-strip", "rw.test", "rw", path="/strip", rewrite={**reverse, "replacePrefix": "/"}),
          route("rw-rules", "rw.test", "rw", path="/rules", rewrite=rules))
    check_rewrites(nodes, "/shop", "Location", {
        "/app/x?y=/app#z": "/shop/x?y=/app#z", "/app?y": "/shop?y", "/apple": None, "app/x": None, "/": None, "": None,
        "HTTP://Inner:8080/app/": "http://rw.test:81/shop/", f"//{servers[0].address}/app": "http://rw.test:81/shop",
        "https://inner/app": "https://rw.test/shop", "http://rw.test/app": "http://rw.test:81/shop",
        "http://rw.test:82/app": None, "http://inner.test/app": None, "http://": None})
    check_rewrites(nodes, "/", "Location", {"/app": "/", "/app//other.test": "/other.test", "/app/\\x": "/x"})
    check_rewrites(nodes, "/strip", "Location", {"/": "/strip/", "http://inner?a": "http://rw.test:81/strip/?a"})
    check_rewrites(nodes, "/strip", "Set-Cookie", {
        "a=1; path = / ; Secure": "a=1; path = /strip ; Secure", "path=/": None, "__Host-a=1; Path=/": None,
        "b=;;Path=/x": "b=;;Path=/strip/x", "c=1; Path;": None})
    check_rewrites(nodes, "/rules", "Location", {"http://blog/a?b": "/a?b", "/blog": "/$", "http://rw.test/": None})
    check_rewrites(nodes, "/rules", "Set-Cookie", {"a=1; Path=/two/x; Secure": "a=1; Path=/x; Secure"})


def test_a_request_without_host_reaches_the_catch_all_route(nodes, servers):
    apply(nodes, backend("any", servers[0].address), route("any", "*", "any"))
    for node in nodes:
        raw = send_raw(node.http_port, b"GET / HTTP/1.0\r\nConnection: keep-alive\r\n\r\nGET / HTTP/1.0\r\n\r\n")
        assert raw.count(b"X-Host: 127.0.0.1:%d\r\n" % node.http_port) == 2, raw


def test_invalid_objects_are_refused(nodes):
    fixed, address = [{"respond": {}}], ".".join(["a" * 60] * 3) + ".localhost:1"
    for expected, item in [
        ("to[0].respond", tcp_route("x", free_port(), to=fixed)),
        ("to[0].respond", route("x", "x", to=fixed, tls={"termination": "Passthrough"})),
        ("to[0].backend", route("x", "x", to=[{"respond": {}, "backend": "b"}])),
        ("to[0].namespace", route("x", "x", to=[{"namespace": "a/b", "backend": "b"}])),
        ("allowNamespaces[0]", backend("x", allowNamespaces=["a*"])),
        ("location[0].replace", route("x", "x", "b", rewrite={"location": [{"match": "a", "replace": "$1"}]})),
        ("cookiePath[0].match", route("x", "x", "b", rewrite={"cookiePath": [{"match": "(", "replace": "/"}]})),
        ("at most 253", backend("x" * 254)),
        ("at most 418", backend("x" * 253, address)),
        ("at most 418", {"kind": "Endpoint", "spec": {"backend": "x" * 253, "address": address}}),
    ]:
        assert expected in apply(nodes, item, expect=422).text


def test_names_of_253_bytes_are_served_and_stored(make_cluster, servers):
    nodes = make_cluster(2).start()
    namespace, names = "n" * 63, {server: "x" * 252 + server.name for server in servers}
    for server, name in names.items():
        apply(nodes, backend(name, server.address, namespace=namespace, healthCheck=PROBE),
              route(name, server.name, name, namespace=namespace, sticky={}, rateLimit={"requests": 100}))
    node = nodes[1]
    node.end()
    nodes.restart(node)
    node.wait_ready()
    for server, name in names.items():
        assert node.get(server.name).text == server.name
        assert explain(node, server.name)["backends"][0]["backend"] == f"{namespace}/{name}"
        assert f'backend="{namespace}/{name}"' in " ".join(node.api.metrics())
        assert server.address in node.ctl("describe", "route", name, "-n", namespace).stdout
        node.api.delete("backends", name, namespace)
    assert node.api.list("endpoints") == []
