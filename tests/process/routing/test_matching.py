"""Catch-all hosts, request conditions, path patterns and fixed responses, on an owner and a non-owner."""

import socket
import ssl
import subprocess
from pathlib import Path

import pytest

from support.api import apply, backend, route
from support.cluster import Cluster
from support.non_owner import start_sharded
from support.pki import Pki
from support.proxy_driver import Script, Wire, dial
from support.size import sized
from support.wait import until

EDGE = {"termination": "Edge", "insecure": "Allow"}


def echo_target(wire, _):
    while True:
        target = wire.head()[0].split()[1]
        wire.send(f"HTTP/1.1 200 OK\r\nContent-Length: {len(target)}\r\n\r\n{target}")


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    origin = Script(echo_target)
    cluster = Cluster(tmp_path_factory.mktemp("matching"), 2)
    try:
        apply(start_sharded(cluster), backend("web", origin.address))
        yield cluster
    finally:
        cluster.stop()
        origin.close()


def named(name, host, **spec):
    """A route that responds with its name."""
    return route(name, host, **{"respond": {"body": name}, "tls": EDGE, **spec})


def condition(source, name, value=None, **options):
    return {source: [{"name": name, **({} if value is None else {"value": value}), **options}]}


def check(nodes, host, target, expected, *headers, method="GET"):
    """expected is a body or a status. Both nodes give it over HTTP/1.1 and HTTP/2, and explain agrees."""
    for node in nodes:
        ways = [("http", node.http_port, "1.1"), ("https", node.https_port, "2")]
        for scheme, port, version in sized(ways[:1], ways) if node is nodes[0] else ways:
            url = f"{scheme}://{host}{target}"
            output = subprocess.check_output(
                ["curl", "-sSkg", "--noproxy", "*", "--connect-to", f"::127.0.0.1:{port}", "-X", method, url,
                 "-w", "\n%{http_code}\n%{http_version}", *(f"-H{line}" for line in headers)], text=True, timeout=60)
            body, status, used = output.rsplit("\n", 2)
            assert (int(status) if isinstance(expected, int) else body, used) == (expected, version), (node.name, url)
        question = {"url": url, "method": method, "headers": headers}
        explained = node.api.call("POST", "/v1/explain", question, expect=200).json()
        assert explained.get("status", 200) == int(status), explained
        if isinstance(expected, str) and not expected.startswith("/"):
            assert explained["route"].endswith(f"/{expected}"), explained
    return explained


def test_the_most_specific_host_wins(nodes):
    apply(nodes, named("any", "*"), named("deep", "**.W.test."), named("deeper", "**.b.w.test"),
          named("one", "*.w.test"), named("own", "own.w.test", path="/own"))
    for host, expected in (("a.w.test", "one"), ("a.a.w.test", "deep"), ("a.b.w.test", "deeper"),
                           ("a." * 100 + "b.w.test", "deeper"), ("own.w.test", 404), ("w.test", "any"),
                           ("localhost", "any"), ("127.0.0.1", "any"), ("[::1]", "any")):
        check(nodes, host, "/", expected)
    assert nodes[1].api.metric("skein_forward_on_demand_total") == 0
    nodes[0].api.delete("routes", "any", expect=200)
    assert [node.get("w.test").status for node in nodes] == [404, 404]


def test_catch_all_hosts_keep_their_certificates_without_the_owner(make_cluster, tmp_path):
    nodes = start_sharded(make_cluster(2))
    pki = Pki(tmp_path)
    apply(nodes, named("any", "*", tls={**EDGE, "certificate": "address"}), named("deep", "**.w.test"))
    for name, leaf in (("address", pki.leaf("localhost", "127.0.0.1")), ("wild", pki.leaf("*.w.test"))):
        apply(nodes, {"kind": "Certificate", "metadata": {"name": name},
                      "spec": {"chain": Path(leaf.cert).read_text(), "key": Path(leaf.key).read_text()}})
    assert not any(item["status"].get("warnings") for item in nodes[0].api.list("routes"))
    context = ssl.create_default_context(cafile=pki.authority().cert)

    def fetch(host):
        with socket.create_connection(("127.0.0.1", nodes[1].https_port)) as plain:
            with context.wrap_socket(plain, server_hostname=host) as sock:
                wire = Wire(sock)
                wire.send(f"GET / HTTP/1.1\r\nHost: {host}\r\n\r\n")
                return wire.body(wire.head()[1])

    assert (fetch("127.0.0.1"), fetch("a.w.test")) == (b"any", b"deep")
    nodes[0].end()
    assert (fetch("127.0.0.1"), fetch("a.w.test")) == (b"any", b"deep")


def test_a_namespace_token_cannot_claim_a_catch_all_host(nodes):
    api = nodes[0].api
    made = nodes[0].ctl("token", "create", "--role", "editor", "--namespace", "tenant", "tenant")
    token = {"Authorization": f"Bearer {made.stdout.strip()}"}
    api.apply(named("r", "*.tenant.test", namespace="tenant"), headers=token)
    path = api.path("routes", "r", "tenant")
    for host in ("*", "**.test"):
        for method, target in (("POST", "/v1/apply"), ("PUT", path), ("PATCH", path)):
            response = api.call(method, target, named("r", host, namespace="tenant"), token, expect=403)
            assert "not limited to a namespace" in response.text
    assert api.get("routes", "r", "tenant")["spec"]["host"] == "*.tenant.test"


def test_expose_any_host(make_cluster, make_origin):
    node = make_cluster(1).start()[0]
    result = node.ctl("expose", "*", make_origin("a").address)
    assert result.returncode == 0, result.stderr
    assert node.get("127.0.0.1").status == 200


def test_precedence(nodes):
    header = condition("headers", "X-A", "1")
    weakest_first = [
        {}, {"path": "/a", "pathType": "StringPrefix"}, {"path": "/a"},
        *({"path": "/a", "match": match} for match in (
            condition("cookies", "c", "1"), condition("query", "q", "1"), header,
            {"headers": [*header["headers"], {"name": "Cookie", "type": "Present"}]}, {"methods": ["GET"]})),
        {"path": "/a/", "pathType": "StringPrefix"}, {"path": "/a/b"},
        {"path": ".*", "pathType": "Regex"}, {"path": "/a/.", "pathType": "Regex"},
        {"path": "/a/b", "pathType": "Exact"}, {"path": "/a/b", "pathType": "Exact", "match": header},
        {"priority": 1}, {"priority": 1000000, "match": header},
    ]
    for i, spec in enumerate(weakest_first):
        apply(nodes, named(f"p{i}", "order.test", **spec))
        assert nodes[1].get("order.test", "/a/b?q=1", headers={"X-A": "1", "Cookie": "c=1"}).text == f"p{i}"
    apply(nodes, named("a-younger", "order.test", priority=1000000, match=condition("headers", "X-B", "1")))
    check(nodes, "order.test", "/", "p15", "X-A: 1", "X-B: 1")
    check(nodes, "order.test", "/", "a-younger", "X-B: 1")


@pytest.mark.parametrize("options, matching, other", [
    ({"value": "ab"}, "ab", "Ab"),
    ({"value": "ab", "ignoreCase": True}, "AB", "abc"),
    ({"value": "ab", "type": "Prefix"}, "abc", "cab"),
    ({"value": "ab", "type": "Suffix"}, "cab", "b"),
    ({"value": "ab", "type": "Contains"}, "caabc", "acb"),
    ({"value": "a|ab+", "type": "Regex", "ignoreCase": True}, "aBb", "abc"),
    ({"type": "Present"}, "", None),
    ({"value": "ab", "invert": True}, None, "ab"),
])
def test_comparisons(nodes, options, matching, other):
    for source in ("headers", "query", "cookies"):
        apply(nodes, named("compare", "compare.test", match=condition(source, "n", **options)))
        for value, status in ((matching, 200), (other, 404)):
            request = {"headers": {"headers": {"N": value}}, "query": {"path": f"/?nn=x&n={value}"},
                       "cookies": {"headers": {"Cookie": f"nn=x; n={value}"}}}[source] if value is not None else {}
            assert [node.get("compare.test", **request).status for node in nodes] == [status] * 2, (source, value)


def test_how_requests_are_read(nodes):
    matches = {"lines": condition("headers", "X-A", "1,2"), "query": condition("query", "a b", "c/d%"),
               "cookie": condition("cookies", "c", "1"), "host": condition("headers", "Host", "b.read.test"),
               "method": {"methods": ["PUT", "PURGE"]}}
    apply(nodes, *(named(name, "*.read.test", path="/a", match=match) for name, match in matches.items()))
    check(nodes, "a.read.test", "/a", "lines", "X-A: 1", "x-a: 2")
    check(nodes, "a.read.test", "/%61/b?%61+b=c%2fd%&a+b=other", "query")
    check(nodes, "a.read.test", "/a", "cookie", "Cookie: b=0", "Cookie: c=1; c=2")
    check(nodes, "B.read.test:81", "/a", "host")
    check(nodes, "a.read.test", "/a", "method", method="purge")
    check(nodes, "a.read.test", "/ab", 404, method="PUT")
    assert "Route default/lines does not match the header X-A" in check(nodes, "a.read.test", "/a", 404)["steps"]


def test_rewrites(nodes):
    def pattern(name, path_type, path, *to, **spec):
        return route(name, "rewrite.test", *to, path=path, pathType=path_type, tls=EDGE, **spec)

    apply(nodes, pattern("groups", "Regex", r"(?i)/u/(x)?(\d+)/(.*)", "web", rewrite={"replacePath": "/$3/$1$2$$"}),
          pattern("cut", "Regex", "/cut(.*)", "web", rewrite={"replacePath": "/files/$1"}),
          pattern("string", "StringPrefix", "/static", "web", rewrite={"replacePrefix": "/files/"}),
          pattern("moved", "Regex", r"/(.*)\.php", redirect={"replacePath": "/new/$1"}))
    for target, expected in (("/U/%312/a%20b?q=$1", "/a%20b/12$?q=$1"), ("/x/u/1/a", 404), ("/static/a", "/files/a"),
                             ("/st%61tic2", "/files/2"), ("/static../a", 400), ("/cut%2e./a", 400)):
        check(nodes, "rewrite.test", target, expected)
    assert nodes[1].get("rewrite.test", "/a/b.php?q").headers["Location"] == "http://rewrite.test/new/a/b?q"
    assert "literally" not in str(nodes[0].api.get("routes", "groups")["status"])
    apply(nodes, pattern("search", "Regex", "^/admin", "web"))
    assert "add .* at its end" in str(nodes[0].api.get("routes", "search")["status"])


@pytest.mark.parametrize("engine", ["", "(*NO_JIT)"])
def test_the_match_limit_fails_closed(nodes, engine):
    slow = engine + "/(a|aa)+[bc]"
    apply(nodes, named("open", "limit.test"), named("slow-path", "limit.test", path=slow, pathType="Regex"),
          named("slow-value", "limit.test", path="/v", match=condition("query", "q", slow, type="Regex", invert=True)))
    check(nodes, "limit.test", "/" + "a" * 60, 500)
    check(nodes, "limit.test", "/v?q=/" + "a" * 60, 500)
    check(nodes, "limit.test", "/" + "a" * 900 + "b", "slow-path")


def test_many_expressions_share_one_budget(make_cluster):
    nodes = make_cluster(1).start()
    slow = [named(f"r{i}", "many.test", path=f"(*NO_JIT)/(a|aa)+(b{i}|c)", pathType="Regex") for i in range(2000)]
    apply(nodes, named("open", "many.test"), slow[0])
    assert nodes[0].get("many.test", "/" + "a" * 18).text == "open"
    apply(nodes, *slow)
    assert nodes[0].get("many.test", "/" + "a" * 18).status == 500
    assert nodes[0].get("many.test", "/x").text == "open"


def test_claims_survive_a_restart(make_cluster):
    nodes = make_cluster(1).start()
    canary = condition("headers", "X-Canary", "1")
    nodes[0].api.put("settings", "default", {"admission": {"ownership": "Shared"}})
    for item in (named("edited", "a.test"), named("first", "a.test", match=canary),
                 named("edited", "a.test", match=condition("headers", "x-canary", "1")),
                 named("guest", "a.test", namespace="other", priority=9)):
        apply(nodes, item)
    nodes[0].end()
    nodes[0].start().wait_ready()
    until(lambda: nodes[0].get("a.test", headers={"X-Canary": "1"}).text == "first", "the oldest claim is served")
    assert nodes[0].api.get("routes", "edited")["status"]["claimedBy"] == "default/first"
    guest = nodes[0].api.get("routes", "guest", "other")["status"]
    assert not guest["admitted"] and "may use match" in str(guest)


def test_fixed_responses(nodes):
    big = "x" * 32768
    specs = {"big": {"respond": {"body": "/" + big[1:], "contentType": "text/csv"}},
             "page": {"respond": {"status": 503}, "errorPages": [{"status": 503, "body": "page"}]},
             "denied": {"denyFrom": ["127.0.0.0/8"]},
             **{f"s{status}": {"respond": {"status": status}} for status in (200, 204, 304)}}
    apply(nodes, *(named(name, "fixed.test", path=f"/{name}", **spec) for name, spec in specs.items()))
    for path, expected in (("/big", "/" + big[1:]), ("/page", "page"), ("/s204", 204), ("/s304", 304)):
        check(nodes, "fixed.test", path, expected)
    for node in nodes:
        assert node.get("fixed.test", "/denied").status == 403
        assert node.get("fixed.test", "/big").headers["Content-Type"] == "text/csv"
        wire = dial(node.http_port)
        for request, status in (("HEAD /big", 200), ("GET /s204", 204), ("GET /s304", 304), ("GET /s200", 200)) * 2:
            wire.send(f"{request} HTTP/1.1\r\nHost: fixed.test\r\n\r\n")
            assert wire.head()[0].startswith(f"HTTP/1.1 {status}")
        wire.close()


def test_invalid_routes_name_the_field(nodes):
    regex = {"pathType": "Regex", "path": "/(.*)"}
    for field, spec in (
        *(("host", {"host": host}) for host in ("**", "*.", "**.", "***.a", "a.**.b", "**.*.a")),
        *(("path", {**regex, "path": path}) for path in ("/(", "", "(*UTF)/", "/\x1b", "/" * 1025)),
        ("rewrite.replacePath", {**regex, "rewrite": {"replacePath": "/$2"}}),
        ("rewrite.replacePath", {**regex, "rewrite": {"replacePath": "/$"}}),
        ("rewrite.replacePrefix", {**regex, "rewrite": {"replacePrefix": "/"}}),
        ("match.headers[0].value", {"match": condition("headers", "a")}),
        ("match.query[0].value", {"match": condition("query", "a", "[", type="Regex")}),
        ("match.cookies[0].name", {"match": condition("cookies", "a b", "c")}),
        ("match.methods", {"match": {"methods": ["GET"] * 17}}),
        ("match", {"match": {"methods": ["GET"]}, "tls": {"termination": "Passthrough"}}),
        ("priority", {"priority": 1000001}),
        ("to", {"respond": {}}),
        ("respond.body", {"to": [], "respond": {"status": 204, "body": "x"}}),
        ("respond.contentType", {"to": [], "respond": {"contentType": "a/b\r\nX: y"}}),
    ):
        item = route("invalid", "invalid.test", "web")
        item["spec"].update(spec)
        error, = nodes[0].api.apply(item, expect=422).json()["errors"]
        assert error["path"].endswith(f"spec.{field}"), error
