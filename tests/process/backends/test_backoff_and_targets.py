"""Retries with a backoff, rewrites per target and CORS wildcards, on an owner and a non-owner."""

import contextlib
import socket
import time
import uuid

import pytest

from support import h2
from support.api import apply, backend, route, tcp_route
from support.client import request
from support.echo import Echo, ok
from support.ports import free_port
from support.proxy_driver import Script
from support.reflection import explain, reflecting, refusal, sending, value
from support.wait import SLOW, until

RETRY = {"attempts": 3, "on": ["ConnectFailure", "Reset", "Status"], "statuses": [503], "backoff": "1ms"}


@pytest.fixture(name="nodes", scope="module")
def fixture_nodes(module_site):
    cluster = module_site()
    with reflecting() as cluster.web, contextlib.closing(Echo()) as cluster.flaky:
        apply(cluster, backend("web", cluster.web.address), backend("other", cluster.web.address),
              backend("flaky", cluster.flaky.address))
        yield cluster


def failing(origin, count):
    """A new path that responds with 503 `count` times, and the list of its requests' times and bodies."""
    path, seen = f"/{uuid.uuid4().hex}", []

    def respond(received):
        seen.append((time.monotonic(), received.body))
        return ok(b"", status="503 Busy" if len(seen) <= count else "200 OK")

    origin.answers[path] = respond
    return path, seen


def retries(nodes):
    return sum(node.api.metric("skein_retries_total") for node in nodes)


def test_a_backoff_retries_the_only_endpoint_if_the_request_is_safe(nodes):
    apply(nodes, route("wait", "wait", "flaky", retries={**RETRY, "backoff": "60ms"}),
          route("quick", "quick", "flaky", retries=RETRY),
          route("once", "once", "flaky", retries={"on": ["Status"], "statuses": [503]}))
    for node in nodes:
        for host, method, size, failures, status, attempts in [
                ("quick", "GET", 0, 9, 503, 4), ("quick", "POST", 5, 1, 503, 1), ("quick", "PUT", 200_000, 1, 503, 1),
                ("once", "GET", 0, 1, 503, 1), ("wait", "PUT", 5, 2, 200, 3)]:
            path, seen = failing(nodes.flaky, failures)
            assert request(node.http_port, method, path, b"x" * size, {"Host": host}).status == status
            assert [body for _, body in seen] == [b"x" * size] * attempts
        assert min(later[0] - earlier[0] for earlier, later in zip(seen, seen[1:])) >= 0.06
        path, seen = failing(nodes.flaky, 1)
        with contextlib.closing(h2.dial(node.http_port)) as peer:
            _, fields, *_ = peer.ask(path, "PUT", b"body", host="quick", fields=[("content-length", "4")])
            assert fields[":status"] == "200"
        assert [body for _, body in seen] == [b"body"] * 2
    assert "each retry waits for 60 ms" in str(explain(nodes, "http://wait/"))


def test_a_backoff_prefers_another_endpoint(nodes):
    apply(nodes, backend("pair", nodes.flaky.address, nodes.web.address, balance="RoundRobin"),
          route("pair", "pair", "pair", retries={**RETRY, "attempts": 1}))
    path, seen = failing(nodes.flaky, 99)
    assert value(nodes, ":status", "pair", path) == "200" and seen


def test_a_request_that_waits_gets_its_whole_body_to_an_endpoint_that_starts_late(nodes):
    port, body = free_port(), bytes(range(256)) * 200
    apply(nodes, backend("late", f"127.0.0.1:{port}"),
          route("late", "late", "late", retries={**RETRY, "attempts": 8, "backoff": f"{int(300 * SLOW)}ms"}))
    before = retries(nodes)
    with socket.create_connection(("127.0.0.1", nodes[0].http_port), 20 * SLOW) as client:
        client.sendall(b"POST / HTTP/1.1\r\nHost: late\r\nContent-Length: %d\r\n\r\n" % len(body) + body[:100])
        until(lambda: retries(nodes) > before, "the connect has failed")
        client.sendall(body[100:])
        with contextlib.closing(Script(port=port)) as origin:
            assert client.recv(4096).startswith(b"HTTP/1.1 200")
            assert [received[2] for received in origin.requests] == [body]


def test_the_request_timeout_and_the_client_end_a_backoff(nodes):
    apply(nodes, backend("dead", f"127.0.0.1:{free_port()}"),
          route("short", "short", "dead", retries={**RETRY, "backoff": "1m"}, timeouts={"request": "50ms"}),
          route("long", "long", "dead", retries={**RETRY, "backoff": "1m"}))
    assert value(nodes, ":status", "short") == "504"
    before = retries(nodes)
    with socket.create_connection(("127.0.0.1", nodes[0].http_port)) as client:
        client.sendall(b"GET / HTTP/1.1\r\nHost: long\r\n\r\n")
        until(lambda: retries(nodes) > before, "the request waits")
    until(lambda: nodes[0].api.metric("skein_client_aborts_total"), "the node sees the client leave")


def test_each_target_has_its_own_rewrite(nodes):
    def targets(first, second):
        return [{"backend": "web", "weight": first, "rewrite": {"host": "One.test:81"}},
                {"backend": "web", "weight": second, "rewrite": {"replacePrefix": "/two"},
                 "headers": {"request": [{"name": "X-Two", "value": "2"}]}}]

    rewrite = {"host": "route.test", "replacePath": "/route", "query": [{"name": "q", "value": "1"}]}
    apply(nodes, route("one", "one", path="/a", to=targets(1, 0), rewrite=rewrite),
          route("two", "two", path="/a", to=targets(0, 1), rewrite=rewrite),
          route("both", "both", path="/a", to=targets(1, 1)),
          route("regex", "regex", path="/a/(.*)", pathType="Regex",
                to=[{"backend": "web", "rewrite": {"replacePath": "/$1/z"}}]),
          route("spare", "spare", to=[{"backend": "absent", "rewrite": {"host": "absent.test"}}],
                fallback={"backend": "other"}))
    for host, expected in {"one": ["one.test:81", "/route?q=1"], "two": ["route.test", "/two/b?q=1"],
                           "regex": ["regex", "/b/z"], "spare": ["spare", "/a/b"]}.items():
        assert [value(nodes, name, host, "/a/b") for name in ("got-host", "got-target")] == expected
    drawn = (nodes[0].get("both", "/a/b").headers for _ in range(40))
    assert {(fields["Got-Host"], fields["Got-Target"], fields["Got-X-Two"]) for fields in drawn} == {
        ("one.test:81", "/a/b", None), ("both", "/two/b", "2")}
    assert "to[1]" in str(explain(nodes, "http://two/a/b"))


def test_cors_wildcards(nodes):
    apply(nodes, route("some", "some", "web", cors={"allowOrigins": [
        "https://**.deep.test", "https://*.flat.test", "http://**.port.test:81", "http://**:82"]}),
        route("all", "all", "web", cors={"allowOrigins": ["**"], "allowCredentials": True, "exposeHeaders": ["**"]}),
        route("age", "age", "web", cors={"allowOrigins": ["*"], "exposeHeaders": ["X-A"], "maxAge": "20d"}))
    allowed = ["https://a.deep.test", "https://a.b.deep.test", "https://a.flat.test", "http://a.b.port.test:81",
               "http://a.b:82"]
    refused = ["https://deep.test", "https://.deep.test", "https://a..deep.test", "https://adeep.test", "null",
               "https://a.deep.test.evil", "https://evil/.deep.test", "https://a.deep.test:1", "http://a.deep.test",
               "https://a.b.flat.test", "http://a.port.test", "http://a:1:82", "https://a.b:82"]
    found = [value(nodes, "access-control-allow-origin", "some", "/", {"Origin": text}) for text in allowed + refused]
    assert found == allowed + [None] * len(refused)

    headers = {"Origin": "https://any.test", **sending("Set-Cookie", "a=b")}
    assert [value(nodes, name, "all", "/", headers) for name in (
        "access-control-allow-origin", "access-control-allow-credentials", "vary")] == [
            "https://any.test", "true", "Origin"]
    exposed = nodes[0].get("all", headers=headers).headers["Access-Control-Expose-Headers"].split(", ")
    assert "Got-Target" in exposed and not {"Set-Cookie", "*", "**"} & set(exposed)
    assert value(nodes, "access-control-expose-headers", "all") is None

    preflight = {"Origin": "https://any.test", "Access-Control-Request-Method": "PUT"}
    assert [value(nodes, f"access-control-{name}", "age", "/", preflight, "OPTIONS")
            for name in ("expose-headers", "max-age")] == ["X-A", "1728000"]


def test_fields_without_an_effect_are_refused(nodes):
    backoff, rewritten = {"backoff": "1s"}, {"backend": "web", "rewrite": {"host": "a"}}
    passthrough = {"termination": "Passthrough"}
    for field, spec in [
            ("retries.backoff", {"retries": {"backoff": "61s"}}),
            ("retries.backoff", {"retries": backoff, "tls": passthrough}),
            ("retries.backoff", {"retries": backoff, "to": [], "redirect": {"host": "b"}}),
            ("to[0].rewrite", {"to": [rewritten], "tls": passthrough}),
            ("to[0].rewrite", {"to": [rewritten], "rewrite": {"host": "b", "responses": True}}),
            ("to[0].rewrite", {"to": [{"respond": {"status": 200}, "rewrite": {"host": "a"}}]}),
            ("to[0].rewrite", {"to": [{"backend": "web", "rewrite": {}}]}),
            ("to[0].rewrite.host", {"to": [{"backend": "web", "rewrite": {"host": "a b"}}]}),
            ("cors.allowOrigins[0]", {"cors": {"allowOrigins": ["https://**:x"]}})]:
        assert field in refusal(nodes, "web", **spec)
    for field, item in [
            ("retries.backoff", tcp_route("x", free_port(), "web", retries=backoff)),
            ("to[0].rewrite", tcp_route("x", free_port(), to=[rewritten])),
            ("retries.backoff", {"kind": "Settings", "metadata": {"name": "default"}, "spec": {"retries": backoff}})]:
        assert field in apply(nodes, item, expect=422).text
