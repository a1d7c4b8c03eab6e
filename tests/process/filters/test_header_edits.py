"""Response edits on the node's own responses, and edits per target, on an owner and a non-owner."""

import contextlib

import pytest

from support.api import apply, backend, route, tcp_route
from support.client import request, send_raw
from support.echo import ok
from support.non_owner import start_sharded
from support.ports import free_port
from support.proxy_driver import Script
from support.reflection import explain, over_http1, reflecting, refusal, responses, value
from support.wait import until


def always(name, text):
    return {"action": "Add", "name": name, "value": text, "always": True}


TEXT = "%{method} %{host}%{path} %{request.header.x-in} %{client.address}"
SETTINGS = {"limits": {"uriBytes": 1000}, "headers": {"response": [
    always("X-Settings", TEXT), always("X-Node", "%{node}"), {"name": "X-Settings-Only", "value": "1"}]}}
EDITS = {"response": [always("X-Route", TEXT), {"name": "X-Route-Only", "value": "1"}]}


@pytest.fixture(name="nodes", scope="module")
def fixture_nodes(module_site):
    cluster = module_site()
    with reflecting() as cluster.web:
        apply(cluster, backend("web", cluster.web.address),
              backend("dead", f"127.0.0.1:{free_port()}"))
        cluster[0].api.put("settings", "default", SETTINGS)
        yield cluster


CORS = {"allowOrigins": ["*"]}
CASES = {
    "endpoint": (200, {}),
    "fixed": (418, {"to": [], "respond": {"status": 418}}),
    "redirect": (302, {"to": [], "redirect": {"host": "b"}}),
    "https": (302, {"tls": {"termination": "Edge", "insecure": "Redirect", "redirectStatus": 302}}),
    "preflight": (204, {"cors": CORS}, "OPTIONS", {"Origin": "http://a", "Access-Control-Request-Method": "PUT"}),
    "password": (401, {"auth": {"basic": {"users": "ann:{PLAIN}pw"}}, "cors": CORS}),
    "denied": (403, {"denyFrom": ["127.0.0.0/8"], "errorPages": [{"status": 403, "body": "no"}]}),
    "rate": (429, {"rateLimit": {"requests": 1, "window": "1h"}}),
    "refused": (502, {"to": [{"backend": "dead"}]}),
    "missing": (503, {"to": [{"backend": "absent"}]}),
    "grpc": (200, {"to": [{"backend": "absent"}]}, "POST", {"Content-Type": "application/grpc"}),
}


@pytest.mark.parametrize("name", CASES)
def test_always_edits_apply_once_to_every_response_of_a_route(nodes, name):
    status, spec, method, headers = (*CASES[name], "GET", {})[:4]
    apply(nodes, route(name, name, "web", headers=EDITS, **spec))
    nodes[0].get(name)  # uses up the rate limit
    for fields in responses(nodes, name, "/p", {"X-In": "in", **headers}, method):
        assert fields[":status"] == str(status)
        assert fields["x-route"] == fields["x-settings"] == f"{method} {name}/p in 127.0.0.1"
        assert fields["x-node"] == nodes[0].name
        assert ("x-route-only" in fields) == ("x-settings-only" in fields) == (name in ("endpoint", "fixed"))
    assert "headers.response" in " ".join(explain(nodes, f"http://{name}/")["steps"])


def test_always_edits_apply_to_413_and_504(nodes):
    with contextlib.closing(Script(lambda wire, _: (wire.head(), wire.at_end()))) as silent:
        apply(nodes, backend("silent", silent.address),
              route("slow", "slow", "silent", headers=EDITS, timeouts={"server": "50ms"}, limits={"bodyBytes": 1}))
        for node in nodes:
            for body, status in ((None, 504), (b"ab", 413)):
                response = request(node.http_port, "PUT", "/", body, {"Host": "slow", "X-In": "in"})
                assert (response.status, response.headers.get_all("X-Route")) == (status, ["PUT slow/ in 127.0.0.1"])


def test_settings_edit_responses_without_a_route(nodes):
    for path, status in (("/p", "404"), ("/%00", "400")):
        assert value(nodes, ":status", "unknown", path) == status
        assert value(nodes, "x-settings", "unknown", path, {"X-In": "in"}) == f"GET unknown{path} in 127.0.0.1"
    for node in nodes:
        assert f"\r\nX-Node: {node.name}\r\n".encode() in send_raw(node.http_port, b"GET / HTTP/1.1\r\n:\r\n\r\n")
        for fields in responses([node], "unknown", "/" + "a" * 2000):
            assert (fields[":status"], fields["x-node"], fields["x-settings"]) == ("414", node.name, "127.0.0.1")
            assert "x-settings-only" not in fields


def test_settings_edit_the_responses_of_a_non_owner(nodes):
    shard = {"nodeSelector": f"name={nodes[0].name}"}
    apply(nodes, route("owned", "owned", "web", headers=EDITS))
    nodes[0].api.put("shards", "all", {**shard, "mode": "Refuse"})
    try:
        until(lambda: nodes[1].get("owned").status == 421, "the non-owner refuses")
        for fields in responses([nodes[1]], "owned", "/", {"X-In": "in"}):
            assert (fields["x-node"], fields["x-settings"]) == (nodes[1].name, "GET owned/ in 127.0.0.1")
    finally:
        nodes[0].api.put("shards", "all", shard)
        until(lambda: nodes[1].get("owned").status == 200, "the non-owner forwards")


def test_a_node_that_takes_over_a_request_edits_its_response_once(make_cluster):
    owner, other = start_sharded(make_cluster(2, workers=1))
    owner.api.put("settings", "default", SETTINGS)
    apply(owner, route("lost", "lost", respond={}))
    owner.kill()
    response = other.get("lost", headers={"X-In": "in"})
    assert (response.status, response.headers.get_all("X-Settings")) == (200, ["GET lost/ in 127.0.0.1"])


def test_always_edits_replace_the_nodes_own_headers(nodes):
    own = {"retry-after": "60", "cache-control": "max-age=1", "content-type": "text/plain"}
    edits = [{"name": name, "value": text, "always": True} for name, text in own.items()]
    apply(nodes, route("own", "own", "absent", headers={"response": edits}))
    assert {name: value(nodes, name, "own") for name in own} == own
    assert value(nodes, "content-type", "own", "/", {"Content-Type": "application/grpc"}, "POST") == "application/grpc"


def test_an_edit_that_does_not_fit_is_omitted_from_a_local_response(nodes):
    edits = [always("X-Small", "1"), always("X-Big", "%{request.header.x-big}" * 20)]
    apply(nodes, route("big", "big", "absent", headers={"response": edits}))
    for fields in responses(nodes, "big", "/", {"X-Big": "x" * 4000}):
        assert (fields[":status"], fields["x-small"], fields.get("x-big")) == ("503", "1", None)


def test_always_is_refused_in_request_edits(nodes):
    assert "headers.request[0].always" in refusal(nodes, "web", headers={"request": [always("A", "b")]})


def target(backend_name, label, **fields):
    return {"backend": backend_name, **fields, "headers": {
        "request": [{"name": "X-Variant", "value": label}, {"action": "Delete", "name": "X-In"}],
        "response": [{"name": "X-Variant", "value": label + " %{request.header.x-in}"}, always("X-Target", label)]}}


def variants(nodes, host, count, *names):
    """Sends requests until `count` combinations of these response headers have appeared."""
    seen = set()

    def enough():
        seen.update(tuple(fields.get(name) for name in names) for fields in responses(nodes, host, "/", {"X-In": "in"}))
        return len(seen) >= count

    until(enough, "every target was drawn")
    for _ in range(5):
        enough()
    return seen


def test_each_target_has_its_own_edits(nodes):
    common = {"request": [{"name": "X-Variant", "value": "route"}],
              "response": [{"name": "X-Variant", "value": "route"}, {"name": "X-Backend", "value": "%{backend}"}]}
    fixed = {"respond": {}, "headers": {"response": [{"name": "X-Variant", "value": "fixed %{request.header.x-in}"}]}}
    apply(nodes, backend("plain", nodes.web.address),
          backend("web", nodes.web.address, namespace="other", allowNamespaces=["default"]),
          route("split", "split", headers=common, to=[
              fixed, target("web", "foreign", namespace="other"), target("web", "own"), {"backend": "plain"},
              target("absent", "absent")]))
    assert variants(nodes, "split", 4, "x-backend", "got-x-variant", "got-x-in", "x-variant") == {
        (None, None, None, "fixed in"), ("web", "foreign", None, "foreign in"), ("web", "own", None, "own in"),
        ("plain", "route", "in", "route")}
    steps = explain(nodes, "http://split/")["steps"]
    assert "to[2].headers edits the requests to Backend web: Set X-Variant, Delete X-In" in steps
    assert "to[0].headers edits the fixed response: Set X-Variant" in steps


def test_a_backend_may_be_listed_twice_with_different_edits(nodes):
    apply(nodes, route("twice", "twice", to=[
        target("web", "a"), target("web", "never", weight=0), target("web", "b"), {"backend": "web"}]))
    assert variants(nodes, "twice", 3, "got-x-variant", "x-target") == {("a", "a"), ("b", "b"), (None, None)}
    assert "status" not in explain(nodes, "http://twice/")


def test_a_sticky_client_keeps_the_edits_of_its_backend(nodes):
    with reflecting() as other:
        apply(nodes, backend("second", other.address),
              route("sticky", "sticky", sticky={}, to=[target("web", "a"), target("second", "b", weight=0)]))
        cookie = {"Cookie": nodes[0].get("sticky").headers["Set-Cookie"].split(";")[0]}
        apply(nodes, route("sticky", "sticky", sticky={}, to=[target("web", "a", weight=0), target("second", "b")]))
        assert value(nodes, "got-x-variant", "sticky", "/", cookie) == "a"
        assert value(nodes, "got-x-variant", "sticky") == "b"


def test_retries_mirrors_and_errors_have_the_edits_once(nodes):
    with reflecting() as mirror:
        apply(nodes, backend("flaky", nodes.web.address, f"127.0.0.1:{free_port()}", balance="RoundRobin"),
              backend("mirror", mirror.address), route("error", "error", to=[target("dead", "a")]),
              route("retry", "retry", to=[target("flaky", "a")], mirrors=[{"backend": "mirror"}]))
        assert value(nodes, "got-x-variant", "retry") == value(nodes, "x-target", "retry") == "a"
        assert until(lambda: mirror.requests, "the mirror has a copy")[0].fields("x-variant") == ["a"]
    assert [value(nodes, name, "error") for name in (":status", "x-target", "x-variant")] == ["502", "a", None]


def test_target_edits_cover_upgrades_and_trailers(nodes):
    switch = b"HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n"
    received = []

    def serve(wire, _):
        fields = wire.head()[1]
        received.append(fields["x-variant"] if "upgrade" in fields else wire.until(b"\r\n\r\n"))
        wire.send(switch if "upgrade" in fields else b"HTTP/1.1 204 OK\r\nConnection: close\r\n\r\n")

    with contextlib.closing(Script(serve)) as origin:
        apply(nodes, backend("raw", origin.address), route("raw", "raw", to=[target("raw", "a")]))
        for node in nodes:
            fields = over_http1(node.http_port, "raw", "/", {"Connection": "upgrade", "Upgrade": "websocket"})
            assert (fields[":status"], fields["x-target"], received.pop()) == ("101", "a", "a")
            send_raw(node.http_port, b"POST / HTTP/1.1\r\nHost: raw\r\nConnection: close\r\nTransfer-Encoding: chunked"
                     b"\r\n\r\n0\r\nX-Variant: forged\r\nX-Kept: 1\r\n\r\n")
            assert b"X-Kept" in received[-1] and b"forged" not in received.pop()


def test_target_edits_without_an_effect_are_refused(nodes):
    one = target("web", "a")
    cors = {"backend": "web", "headers": {"response": [{"name": "Access-Control-Max-Age", "value": "1"}]}}
    for field, spec in [
        ("to[0].headers", {"to": [one], "tls": {"termination": "Passthrough"}}),
        ("to[0].headers.request", {"to": [{"respond": {}, "headers": one["headers"]}]}),
        ("to[0].headers.request[0].name", {"to": [{**one, "headers": {"request": [{"name": "Host", "value": "a"}]}}]}),
        ("to[0].headers.response[0].name", {"to": [cors], "cors": CORS}),
        ("to[1].backend", {"to": [one, target("web", "b")], "sticky": {}}),
        ("to[1].backend", {"to": [{"backend": "web"}] * 2}),
    ]:
        assert f"spec.{field}" in refusal(nodes, **spec)
    assert "spec.to[0].headers" in apply(nodes, tcp_route("x", free_port(), to=[one]), expect=422).text


def test_a_fallback_gets_only_its_own_edits(nodes):
    fallback = {"backend": "web"}
    apply(nodes, route("spare", "spare", to=[target("dead", "a")], fallback=fallback),
          route("listed", "listed", to=[target("dead", "a"), target("web", "b", weight=0)], fallback=fallback),
          route("page", "page", to=[target("web", "a")], interceptErrors=["500"]))
    assert variants(nodes, "spare", 1, ":status", "got-x-variant", "x-target") == {("200", None, None)}
    assert variants(nodes, "listed", 1, "got-x-variant", "x-target") == {("b", "b")}
    nodes.web.answers["/fail"] = ok(b"", status="500 Failed")
    assert [value(nodes, name, "page", "/fail", {"X-In": "in"}) for name in ("x-target", "x-variant")] == ["a", "a in"]
