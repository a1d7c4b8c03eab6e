"""What nodes tell each other about traffic: failing endpoints, and nothing while all is well."""

import re
import time

import pytest

from support.api import backend, route
from support.ports import free_port
from support.wait import until


def test_explain_marks_the_endpoints_that_fail(make_cluster, make_origin):
    first, second = make_cluster(2).start()
    good, refusing = make_origin("web").address, [f"127.0.0.1:{free_port()}" for _ in range(3)]
    named = f"localhost:{free_port()}"
    targets = [{"backend": "good"}, {"backend": "bad"}, {"backend": "named"}, {"backend": "lent", "namespace": "shop"}]
    first.api.apply({"items": [backend("good", good), backend("bad", *refusing[:2]), backend("named", named),
                               backend("lent", refusing[2], namespace="shop", allowNamespaces=["default"]),
                               route("mixed", "mixed.test", to=targets)]})

    def marked():
        for _ in range(10):
            first.get("mixed.test")
        lines = second.ctl("explain", "http://mixed.test/").stdout.splitlines()
        rows = [line.split() for line in lines if line.startswith(("default/", "shop/"))]
        assert {row[2]: row[4] for row in rows} == {good: "Ready", **dict.fromkeys([*refusing, named], "Failing")}
        assert all(re.search(f"r1, all .*refused.* {address}", "\n".join(lines)) for address in refusing), lines
        return True

    until(marked, "another node marks the endpoints, and names the causes", 30, pause=0.1)


@pytest.mark.long
def test_a_repair_clears_the_problem_without_new_traffic(make_cluster, make_origin):
    first, second = make_cluster(2).start()
    good, dead, names = make_origin("web").address, f"127.0.0.1:{free_port()}", ["left", "moved", "replaced"]
    first.api.apply([item for name in names for item in (backend(name, dead), route(name, f"{name}.test", name))])

    def troubled():
        return [item["metadata"]["name"] for item in first.api.list("routes", "?troubled=true")]

    assert [second.get(f"{name}.test").status for name in names] == [502] * 3
    until(lambda: troubled() == names, "the routes fail", 30)
    first.api.apply([backend("replaced", good), route("moved", "moved.test", "replaced")])
    until(lambda: troubled() == ["left"], "the repaired routes recover first", 50, pause=0.2)


def beyond_idle(node):
    """Counts what a node has sent, other than probes and periodic synchronization."""
    count = {name.removeprefix("skein_gossip_"): value for name, value in node.api.metrics().items()}
    periodic = ("syncs_started", "audits_started", "fact_sessions_started", "probes_by_stream")
    return {"connections": count['streams_total{direction="out"}'] - sum(count[f"{name}_total"] for name in periodic),
            **{name: count[f"{name}_total"] for name in ("facts_set", "fact_rumours_sent", "rumours_sent")}}


@pytest.mark.timing
def test_tier_queries_add_no_idle_gossip(make_cluster, make_origin):
    first, second = cluster = make_cluster(2).start()
    first.api.apply({"items": [backend("web", make_origin("web").address), route("web", "web.test", "web")]})
    assert second.get("web.test").status == 200

    def quiet_during(queries):
        before = [beyond_idle(node) for node in cluster]
        probes = first.api.metric("skein_gossip_probes_sent_total")
        while first.api.metric("skein_gossip_probes_sent_total") < probes + 3:
            time.sleep(0.05)
            second.get("web.test")
            for path in queries:
                first.api.call("GET", path, expect=200)
        assert [beyond_idle(node) for node in cluster] == before
        return before

    # The first intervals may still contain gossip about the start and the write.
    idle = until(lambda: quiet_during([]), "healthy traffic causes no gossip", 60)
    queries = ["/v1/traffic", "/v1/traffic/history", "/v1/audit?allNodes=true"]
    first.api.call("GET", "/v1/tail?host=web.test&timeout=15s", expect=200)
    asked = until(lambda: quiet_during(queries), "queries share a connection and cause no gossip", 60)
    assert asked[0]["connections"] > idle[0]["connections"], "no connection for queries existed before the first one"
