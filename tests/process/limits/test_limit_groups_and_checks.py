"""The status and group of a rate limit, endpoints with their own or no health check, and check steps."""

import contextlib
import socket

import pytest

from support.api import apply, backend, route, tcp_route
from support.auth import Server
from support.checked import Checked
from support.pki import Pki, server_context
from support.ports import free_port
from support.wait import until

DAILY = {"requests": 2, "window": "1d"}
FAST = {"interval": "100ms", "rise": 1, "fall": 1, "sharing": "Always"}


@pytest.fixture(scope="module")
def nodes(module_site):
    """r1 owns the routes, except that both nodes own those with the label `everywhere`."""
    cluster = module_site()
    apply(cluster, {"kind": "Shard", "metadata": {"name": "both"}, "spec": {"routeSelector": "everywhere"}})
    return cluster


@pytest.fixture
def origins():
    with contextlib.closing(Checked("main")) as main, contextlib.closing(Checked("sorry")) as sorry:
        yield main, sorry


def limited(name, namespace="default", labels=None, **limit):
    return {"kind": "Route", "metadata": {"namespace": namespace, "name": name, "labels": labels or {}},
            "spec": {"host": f"{name}.test", "respond": {"status": 200}, "rateLimit": {**DAILY, **limit}}}


def everywhere(document):
    document["metadata"]["labels"] = {"everywhere": "y"}
    return document


def health(node, name):
    explained = node.api.call("POST", "/v1/explain", {"url": f"http://{name}.test/"}, expect=200).json()
    return {item["address"]: item for item in explained["backends"][0]["endpoints"]}


def test_a_group_shares_buckets_within_its_namespace(nodes):
    apply(nodes, limited("a", group="g", status=503), limited("b", group="g", status=403), limited("g"),
          limited("other", group="h"), limited("more", group="g", requests=3), limited("foreign", "shop", group="g"))
    responses = [nodes[i % 2].get(f"{name}.test") for i, name in enumerate("abab")]
    assert [response.status for response in responses] == [200, 200, 503, 403]
    assert [int(value) > 1000 for value in responses[2].headers.get_all("Retry-After")] == [True]
    assert [nodes[1].get(f"{name}.test").status for name in ("g", "other", "more", "foreign")] == [200] * 4
    steps = nodes[1].api.call("POST", "/v1/explain", {"url": "http://b.test/"}, expect=200).json()["steps"]
    assert "above rateLimit clients get 403, counted per client address" in steps
    assert "rateLimit counts together with the equal limits of group g" in steps


def test_a_cluster_wide_group_spans_routes_and_nodes(nodes):
    shared = {"group": "wide", "scope": "Cluster", "key": "Header", "responseHeaders": True}
    apply(nodes, everywhere(limited("c", header="X-Key", **shared)), everywhere(limited("d", header="x-key", **shared)))
    reports = "skein_rate_limit_reports_total"
    for _ in range(2):
        before = nodes[0].api.metric(reports)
        assert nodes[0].get("c.test", headers={"X-Key": "k"}).status == 200
        until(lambda sent=before: nodes[0].api.metric(reports) > sent, "the report was sent")
    nodes[0].api.call("GET", "/v1/traffic?limit=1&timeout=15s", expect=200)  # follows the report on its connection
    assert nodes[1].get("d.test", headers={"X-Key": "k"}).status == 429


def test_a_group_shares_connection_counts(nodes):
    limit = {"connections": 1, "group": "slots", "status": 403}
    with Server() as web, socket.create_connection(("127.0.0.1", nodes[0].http_port)) as waiting:
        web.responses["/wait"] = None
        apply(nodes, backend("slow", web.address), *(route(n, f"{n}.test", "slow", rateLimit=limit) for n in "ef"))
        waiting.sendall(b"GET /wait HTTP/1.1\r\nHost: e.test\r\n\r\n")
        web.next("/wait")
        assert [node.get("f.test").status for node in nodes] == [403, 403]


def test_an_exempt_endpoint_is_up_without_probes(nodes, origins):
    main, sorry = origins
    main.status = sorry.status = 500
    document = backend("page", main.address, sorry.address, panicPercent=0,
                       healthCheck={"type": "Http", "path": "/healthz", "startDown": True, **FAST})
    page = document["spec"]["endpoints"][1]
    page.update(backup=True, healthCheck={"enabled": False})
    apply(nodes, document, everywhere(route("page", "page.test", "page")))
    until(lambda: all(health(node, "page")[main.address]["health"] == "Down" for node in nodes), "main is down")
    assert [(node.get("page.test").body, health(node, "page")[sorry.address]["health"]) for node in nodes] == [
        (b"sorry", "Up")] * 2
    assert sorry.check_count() == 0
    page["healthCheck"] = {"enabled": True}
    apply(nodes, document)
    until(lambda: health(nodes[0], "page")[sorry.address]["health"] == "Down", "the backup is probed")
    assert nodes[0].get("page.test").status == 503
    page["healthCheck"] = {"enabled": False}
    apply(nodes, document)
    assert [node.get("page.test").body for node in nodes] == [b"sorry"] * 2


def test_an_endpoint_has_its_own_timing(nodes, origins):
    quick, slow = origins
    document = backend("timed", quick.address, slow.address,
                       healthCheck={"type": "Http", "path": "/healthz", "interval": "1h", "intervalDown": "1h"})
    document["spec"]["endpoints"][0]["healthCheck"] = {"interval": "100ms", "intervalDown": "100ms", "fall": 2}
    apply(nodes, document, route("timed", "timed.test", "timed"))
    until(lambda: {item["health"] for item in health(nodes[0], "timed").values()} == {"Up"}, "both are up")
    quick.status = slow.status = 500
    until(lambda: health(nodes[0], "timed")[quick.address]["health"] == "Down", "the quick one is down")
    assert health(nodes[0], "timed")[slow.address]["health"] == "Up"


def test_steps_select_an_endpoint_by_its_responses(nodes, origins):
    main, other = origins
    main.body, other.body = "role:master", "role:slave"
    last = b"GET /healthz/role HTTP/1.1\r\nConnection: close\r\n\r\n"
    steps = [{"send": "HEAD /healthz HTTP/1.1\r\n\r\n", "expect": r"^HTTP/1\.1 200"}, {"expect": r"\x0d\x0a\r\n$"},
             {"sendHex": last.hex(), "expect": "role:master"}]
    apply(nodes, backend("role", main.address, other.address, healthCheck={"type": "Tcp", "steps": steps, **FAST}),
          route("role", "role.test", "role"))
    until(lambda: [health(nodes[0], "role")[one.address]["health"] for one in origins] == ["Up", "Down"], "the roles")
    assert "steps[2] does not match" in health(nodes[0], "role")[other.address]["message"]
    main.body, other.body = other.body, main.body
    until(lambda: [health(nodes[0], "role")[one.address]["health"] for one in origins] == ["Down", "Up"], "a failover")


def test_steps_run_inside_tls(nodes, tmp_path):
    context = server_context(Pki(tmp_path).leaf("tls.test"))
    steps = [{"send": "GET /inside HTTP/1.0\r\n\r\n", "expect": "^HTTP/1.. 200"}]
    with Server(context) as web:
        apply(nodes, backend("tls", web.address, tls={"verify": "Skip"}, healthCheck={"type": "Tcp", "steps": steps}),
              route("tls", "tls.test", "tls"))
        web.next("/inside")
        until(lambda: health(nodes[0], "tls")[web.address]["health"] == "Up", "the probe has passed")


def test_fields_without_effect_are_refused(nodes):
    def checked(own=None, **check):
        document = backend("bad", "10.0.0.1:80", healthCheck={"type": "Tcp", **check})
        document["spec"]["endpoints"][0]["healthCheck"] = own or {"fall": 1}
        return document

    for document, field in [
        (limited("bad", status=302), "rateLimit.status"),
        (limited("bad", group="a b"), "rateLimit.group"),
        (limited("bad", group=""), "rateLimit.group"),
        (tcp_route("bad", free_port(), "web", rateLimit={**DAILY, "status": 403}), "rateLimit.status"),
        (route("bad", "bad.test", "web", tls={"termination": "Passthrough"},
               rateLimit={"connections": 1, "status": 403}), "rateLimit.status"),
        (checked({"enabled": False, "port": 81}), "healthCheck.enabled"),
        (checked({"rise": 0}), "healthCheck.rise"),
        (checked(type="Http", steps=[{"send": "a"}]), "healthCheck.steps"),
        (checked(steps=[{"send": "a"}] * 17), "healthCheck.steps"),
        (checked(steps=[{}]), "steps[0]"),
        (checked(steps=[{"send": "a" * 1025}]), "steps[0].send"),
        (checked(steps=[{"sendHex": "abc"}]), "steps[0].sendHex"),
        (checked(steps=[{"expect": "("}]), "steps[0].expect"),
    ]:
        assert field in nodes[0].api.apply(document, expect=422).text
