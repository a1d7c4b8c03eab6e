"""The response cache in the traffic API, top, tail, the access log, explain and a route's status.

r1 owns every route. r3 has a TLS admin port, for tokens.
"""

import contextlib
import json
import signal
from pathlib import Path

import pytest

from support.admin_tls import Files, Secure
from support.api import apply, backend, route
from support.cache_site import FRESH, response
from support.client import Load
from support.cluster import Cluster
from support.proxy_driver import Script
from support.wait import until

pytestmark = pytest.mark.xdist_group("cache_views")


def serve(wire, _):
    while True:
        target = wire.head()[0].split(" ")[1]
        wire.send(response(b"x" * 20000, "Cache-Control: private" if target == "/private" else FRESH,
                           status=404 if target.startswith("/missing") else 200))


def namespace(name, **spec):
    return {"kind": "Namespace", "metadata": {"name": name}, "spec": spec}


@pytest.fixture(scope="module", name="tier")
def fixture_tier(tmp_path_factory):
    cluster, files = Cluster(tmp_path_factory.mktemp("tier"), 3, workers=1), Files(tmp_path_factory.mktemp("pki"))
    chain, key = files.server()
    cluster.access_log = Path(cluster.folder, "access.log")
    arguments = cluster[0].arguments
    cluster[0].arguments = lambda join=(): [*arguments(join)[:-1], str(cluster.access_log)]
    with contextlib.closing(Script(serve)) as origin, contextlib.ExitStack() as stack:
        stack.callback(cluster.stop)
        for node in cluster:
            tls = ("--admin.tls.certificate", chain, "--admin.tls.key", key) if node is cluster[2] else ()
            node.start(join=[] if node is cluster[0] else [cluster[0].gossip_address],
                       extra=("--cluster.ownerJoin", "300ms", "--node.labels", f"name={node.name}", *tls))
        cluster.secure = Secure(cluster[2], files)
        for node in cluster.nodes[:2]:
            node.wait_ready()
            until(lambda: node.api.metric("skein_owner_members") == 3, "the nodes agree on the members", 30)
        apply(cluster, {"kind": "Shard", "metadata": {"name": "all"}, "spec": {"nodeSelector": "name=r1"}},
              *(backend("web", origin.address, namespace=name) for name in ("default", "shop", "idle")),
              route("plain", "plain.test", "web"))
        cluster.top_without_cache = cluster[1].ctl("top", "--every", "1ms").stdout
        cluster.token = cluster.secure.token("shop", "editor", "--namespace", "shop")
        yield cluster


def traffic(tier, query=""):
    return tier[1].api.call("GET", f"/v1/traffic?window=60s&timeout=15s&{query}", expect=200).json()


def steps(node, *words):
    result = node.ctl("explain", *words, "-o", "json")
    assert result.returncode == 0, result.stderr
    assert "cacheQuery" not in result.stdout
    return "\n".join(json.loads(result.stdout)["steps"])


def test_hits_count_for_the_route_but_for_no_backend(tier):
    apply(tier, route("counted", "counted.test", "web", cache={}))
    assert [node.get("counted.test").status for node in (*tier, tier[0])] == [200] * 4
    tier[0].get("counted.test", headers={"Cache-Control": "no-store"})
    until(lambda: traffic(tier, "route=default/counted")["total"]["requests"] == 5, "all requests are counted")
    report = traffic(tier, "route=default/counted")
    [row] = report["routes"]
    assert (row["cacheLookups"], row["cacheHits"], row["cacheHitPercent"]) == (4, 3, 75)
    assert [row["requests"] for row in report["backends"] + report["endpoints"]] == [2, 2]
    assert "cacheBytes" not in report["total"]

    report = traffic(tier)
    sizes = {node["name"]: node["cacheBytes"] for node in report["nodes"]}
    assert sizes == {"r1": tier[0].api.metric("skein_cache_bytes"), "r2": 0, "r3": 0}
    assert report["total"]["cacheBytes"] == sizes["r1"] > 20000 and report["total"]["cacheLimitBytes"] == 3 * 256 << 20
    assert "cache" not in json.dumps(traffic(tier, "namespace=idle"))


def test_top_has_cache_columns_only_with_a_cache(tier):
    assert "MEMORY MB" in tier.top_without_cache and "HIT" not in tier.top_without_cache
    apply(tier, route("top", "top.test", "web", cache={}))

    def owner_has_only_hits(*servers):
        lines = [line.split() for line in tier[1].ctl("top", "--every", "200ms", *servers).stdout.splitlines()]
        rows = {line[0]: line for line in lines if line}
        return rows["NODE"][-5:] == ["HIT", "%", "CACHE", "MB", "EVICTIONS"] and rows["r1"][-3] == "100" and rows

    with Load([tier[1].http_port], "top.test", clients=1, pause=0.02):
        until(lambda: (owner_has_only_hits() or {}).get("default/top", [""])[-1] == "100",
              "top shows the hit ratio of the node and the route", 30)
        until(lambda: owner_has_only_hits(tier[0].url), "so does top from the metrics of a named server", 30)


def test_a_tenant_sees_only_its_own_share_and_cannot_raise_it(tier):
    apply(tier, route("other", "other.test", "web", cache={}), route("shop", "shop.test", "web", namespace="shop",
                                                                     cache={}))
    tier[0].get("other.test")
    tier[0].get("shop.test")
    total = tier.secure.call("GET", "/v1/traffic?timeout=15s", tier.token).json()["total"]
    assert total["cacheBytes"] == tier[0].api.metrics()['skein_cache_namespace_bytes{namespace="shop"}']
    assert total["cacheResponses"] == 1 < traffic(tier)["total"]["cacheResponses"]
    assert tier.secure.call("GET", "/v1/traffic?namespace=default", tier.token).status == 403

    own = tier.secure.ctl("explain", "http://shop.test/", token=tier.token)
    other = tier.secure.ctl("explain", "http://other.test/", token=tier.token)
    assert "on r1, the cache has 1 response" in own.stdout
    assert other.returncode != 0 and "cache" not in other.stdout + other.stderr

    raised = namespace("shop", cacheBytes=1 << 40)
    assert tier.secure.call("POST", "/v1/apply", tier.token, raised).status == 403
    assert tier.secure.call("PUT", "/v1/namespaces/shop", tier.token, raised).status == 403


def test_evictions_are_summed(tier):
    apply(tier, route("small", "small.test", "web", cache={}))
    tier[0].api.put("settings", "default", {"cache": {"sizeBytes": 400000}})
    try:
        for i in range(40):
            tier[0].get("small.test", f"/{i}")
        total = traffic(tier)["total"]
        assert total["cacheEvictions"] == tier[0].api.metric("skein_cache_evictions_total") > 10
        assert total["cacheLimitBytes"] == 3 * 400000
    finally:
        tier[0].api.delete("settings", "default")


def test_the_result_is_in_the_log_and_in_tail(tier):
    apply(tier, route("logged", "logged.test", "web", cache={}))
    for path in ("/a", "/a"):
        tier[1].get("logged.test", path)

    def logged():
        lines = [json.loads(line) for line in tier.access_log.read_text().split("\n")[:-1] if "logged.test" in line]
        return len(lines) == 2 and [(line["cache"], "endpoint" in line) for line in lines]

    assert until(logged, "both requests are in the log") == [("miss", True), ("hit", False)]
    tier[0].api.put("settings", "default", {"accessLog": {"format": "combined"}})
    try:
        with Load([tier[1].http_port], "logged.test", "/a", clients=1, pause=0.02):
            assert tier[1].ctl("tail", "logged.test", "--limit", "1").stdout.endswith(" cache=hit\n")
            until(lambda: ' "cache:result=hit"\n' in tier.access_log.read_text(), "the combined log has the result")
    finally:
        tier[0].api.delete("settings", "default")


def test_explain_asks_the_node_that_serves(tier):
    apply(tier, route("held", "held.test", "web", cache={}))
    assert "on r1, the cache has no response" in steps(tier[1], "http://held.test/a?b")
    tier[1].get("held.test", "/a?b")
    tier[1].get("held.test", "/private")
    for node, words in ((tier[0], ()), (tier[1], ()), (tier[1], ("--node", "r1"))):
        assert "on r1, the cache has 1 response for this URL, fresh" in steps(node, "http://held.test/a?b", *words)
    assert "not stored because" in steps(tier[1], "http://held.test/private")
    assert "cache" not in steps(tier[1], "http://plain.test/")


def test_explain_evaluates_a_given_response(tier):
    apply(tier, route("given", "given.test", "web", cache={}),
          route("closed", "closed.test", "web", cache={}, auth={"basic": {"users": "ann:{PLAIN}secret\n"}}))

    def verdict(host, *headers, status="200"):
        return steps(tier[1], f"http://{host}.test/", "--response-status", status,
                     *(f"--response-header={header}" for header in headers))

    assert "would store the given response, and serve it for 600 s" in verdict("given", FRESH)
    assert "would not store the given response" in verdict("given", FRESH, "Set-Cookie: a=b")
    assert "would not store the given response" in verdict("given", status="500")
    assert "malformed" in verdict("given", "Content-Length: x")
    assert "the route has no cache" in verdict("plain", FRESH)
    assert "not evaluated" in verdict("closed", FRESH)
    assert "bypasses the cache" in steps(tier[1], "http://given.test/", "-X", "POST")

    for fields, text in (({"responseStatus": 199}, "responseStatus: 199"), ({"responseStatus": 600}, "600"),
                         ({"responseHeaders": ["A: b\r\nC: d"]}, "responseHeaders[0]"),
                         ({"responseHeaders": ["A: b"] * 101}, "too many"),
                         ({"responseHeaders": ["A: " + "b" * 60000] * 20}, "bytes"),
                         ({"url": "tcp://:9000", "responseStatus": 200}, "TcpRoute")):
        refused = tier[1].api.call("POST", "/v1/explain", {"url": "http://given.test/", **fields}, expect=(400, 413))
        assert text in refused.json()["detail"]
    assert "--response-status" in tier[1].ctl("explain", "http://given.test/", "--response-status", "ok").stderr


def test_the_status_warns_of_a_quota_that_defeats_the_cache(tier):
    def warnings():
        return tier[1].api.get("routes", "large", "idle")["status"].get("warnings", [])

    apply(tier, route("large", "large.test", "web", namespace="idle", cache={"objectBytes": 2000000}))
    assert warnings() == []
    apply(tier, namespace("idle", cacheBytes=1000000))
    assert "objectBytes is above cacheBytes of the Namespace" in warnings()[0]


@pytest.mark.long
def test_a_guard_counts_cached_404_responses(tier):
    apply(tier, route("guarded", "guarded.test", "web", cache={}))
    broken = route("guarded", "guarded.test", "web", cache={}, rewrite={"replacePrefix": "/missing"})
    with Load([tier[1].http_port], "guarded.test", clients=2, pause=0.02):
        until(lambda: traffic(tier, "route=default/guarded")["total"]["requests"] > 300, "there is a baseline", 30)
        result = tier[1].ctl("apply", "--guard", "15s", "-f", "-", stdin=json.dumps(broken))
    assert "RolledBack" in result.stderr, result


@pytest.mark.long
def test_explain_names_an_owner_that_does_not_respond(tier):
    apply(tier, route("silent", "silent.test", "web", cache={}))
    tier[0].process.send_signal(signal.SIGSTOP)
    try:
        assert "r1 did not report what its cache has" in steps(tier[1], "http://silent.test/")
    finally:
        tier[0].process.send_signal(signal.SIGCONT)
