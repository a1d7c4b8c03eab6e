"""A namespace stores only what its quota allows, and its regular expressions use only its share of a worker."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from support import future
from support.api import apply, backend, route, tcp_route, udp_route
from support.cluster import Cluster
from support.ports import free_port
from support.size import sized
from support.tenants import tenant_headers
from support.wait import until

LARGE = "(a*)(?1){20000}"
QUADRATIC = r".*?\X*+[bc]"  # each step scans the rest of the subject, which PCRE2 does not count
EXCEEDED = "skein_match_budget_exceeded_total"


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("quotas"), 1, workers=1)
    try:
        yield cluster.start()[0]
    finally:
        cluster.stop()


def page(space, name, **spec):
    return route(name, f"{name}.{space}.test", namespace=space, **{"respond": {"body": name}, **spec})


def used(node, space):
    item = next(item for item in node.api.list("namespaces", "?implicit=true") if item["metadata"]["name"] == space)
    return {field: int(amount) for field, amount in item["status"]["used"].items()}


USES = {
    "objects": page,
    "storedBytes": page,
    "endpoints": lambda space, name: backend(name, "127.0.0.1:1", "127.0.0.1:2", namespace=space),
    "hosts": lambda space, name: page(space, name, aliases=[f"{name}.alias.test"]),
    "ports": lambda space, name: (tcp_route if name == "a" else udp_route)(name, free_port(), "web", namespace=space),
    "patternBytes": lambda space, name: page(space, name, path="/[a-z]+", pathType="Regex"),
}


@pytest.mark.parametrize("field", USES)
def test_a_quota_refuses_only_growth(node, field):
    space = field.lower()
    tenant = tenant_headers(node, space)
    first, second, third = (USES[field](space, name) for name in "abc")
    first["metadata"]["labels"] = {"version": "1"}
    apply(node, first, headers=tenant)
    one = used(node, space)[field]
    node.api.put("namespaces", space, {"quota": {field: 2 * one}})
    for query, user in (("", tenant), ("?dryRun=true", tenant), ("?guard=1m", tenant), ("", None)):
        assert f"spec.quota.{field}" in apply(node, second, third, query=query, headers=user, expect=422).text
    assert used(node, space)[field] == one
    totals = node.api.call("GET", "/v1/totals", headers=tenant).json()
    assert (int(totals["used"][field]), int(totals["quota"][field])) == (one, 2 * one)
    apply(node, second, headers=tenant)
    node.api.put("namespaces", space, {}, headers=tenant, expect=403)

    node.api.put("namespaces", space, {"quota": {field: 0}})
    first["metadata"]["labels"] = {"version": "2"}
    apply(node, first, headers=tenant)
    apply(node, first, second, query="?delete=true", headers=tenant)
    assert set(used(node, space).values()) == {0}


def test_concurrent_writes_share_the_quota(node):
    node.api.put("namespaces", "race", {"quota": {"objects": 3}})
    with ThreadPoolExecutor(16) as pool:
        results = list(pool.map(lambda i: apply(node, page("race", f"r{i}"), expect=(200, 422)).status, range(16)))
    assert results.count(200) == 3


def test_settings_give_defaults_and_usage_survives_a_restart(make_cluster):
    nodes = make_cluster(2).start()
    nodes[0].api.put("settings", "default", {"namespaceQuota": {"objects": 1, "ports": 7}})
    pages = [page("shop", name) for name in "ab"]
    apply(nodes, *pages, expect=422)
    apply(nodes, *pages, {"kind": "Namespace", "metadata": {"name": "shop"}, "spec": {"quota": {"objects": 2}}})
    nodes[1].stop()
    nodes.restart(nodes[1]).wait_ready()
    assert used(nodes[1], "shop") == used(nodes[0], "shop")
    shown = nodes[1].ctl("describe", "namespace", "shop").stdout
    assert all(line in shown for line in ("used:", 'hosts: "2"', 'ports: "7"', 'endpoints: "200000"')), shown


def test_built_in_limits_apply_only_to_namespace_tokens(node):
    tenant = tenant_headers(node, "many")
    pages = [page("many", f"r{i}", path="/(ab){400}", pathType="Regex") for i in range(350)]
    assert "split the manifest" in apply(node, *pages[:100], headers=tenant, expect=422).text
    apply(node, *pages[1:])
    assert "spec.quota.patternBytes" in apply(node, pages[0], headers=tenant, expect=422).text


@pytest.mark.parametrize("item", [
    page("large", "a", path="/" + LARGE, pathType="Regex"),
    page("large", "a", path=r"/(a)\E{900}", pathType="Regex"),
    page("large", "a", match={"headers": [{"name": "x", "type": "Regex", "value": LARGE}]}),
    page("large", "a", match={"paths": [{"match": LARGE}]}),
    route("a", "a.test", "web", rewrite={"location": [{"match": LARGE, "replace": "/"}]}),
    backend("a", healthCheck={"type": "Http", "bodyPattern": LARGE}),
    backend("a", healthCheck={"type": "Tcp", "steps": [{"expect": LARGE}]}),
    backend("a", healthCheck={"type": "Http"},
            endpoints=[{"address": "127.0.0.1:1", "healthCheck": {"bodyPattern": LARGE}}]),
])
def test_a_large_expression_is_refused_for_tenants(node, item):
    space = f"large{free_port()}"
    item = {**item, "metadata": {"name": "a", "namespace": space}}
    assert "too large when compiled" in apply(node, item, expect=422, headers=tenant_headers(node, space)).text
    apply(node, item, query="?dryRun=true")


def test_a_stored_large_expression_keeps_serving_and_can_be_edited(make_cluster):
    path = "/(?:ab){5000}"
    node = future.seed(make_cluster(1)[0], [page("old", "a", path="/x", pathType="Regex")],
                       [("Route", "old/a", future.field(future.SPEC, 2, value=f"{path}|/x+".encode()))])
    assert node.get("a.old.test", "/xxx").text == "a"
    headers = tenant_headers(node, "old")
    node.api.write("PATCH", node.api.path("routes", "a", "old"), {"spec": {"respond": {"body": "edited"}}}, headers)
    assert node.get("a.old.test", "/xxx").text == "edited"
    apply(node, page("old", "a", path=path, pathType="Regex"), expect=422, headers=headers)


def test_common_expressions_are_accepted(node):
    paths = [r"/([a-z0-9-]{1,63}\.){1,127}x", r"/\d{1,3}(\.\d{1,3}){3}", "/" + "[ab]" * 255, "/" + "()" * 500,
             "/" + "|".join(f"word{i}" for i in range(130)), r"/(\((?:[^()]|(?1))*\))", "/(?<name>a)[a-z]{1,60000}"]
    apply(node, *(page("common", f"r{i}", path=path, pathType="Regex") for i, path in enumerate(paths)),
          headers=tenant_headers(node, "common"))


@pytest.mark.parametrize("space, slow", [("jit", QUADRATIC), ("interpreter", "(*NO_JIT)" + QUADRATIC),
                                         ("references", r"(?i)(a{7000}).*?(?=\1){500}[bc]")])
def test_a_slow_match_is_interrupted(node, space, slow):
    apply(node, page(space, "a", match={"headers": [{"name": "x", "type": "Regex", "value": slow}]}),
          page(space + "2", "a", match={"headers": [{"name": "x", "type": "Regex", "value": ".*?[bc]"}]}))
    before = node.api.metric(EXCEEDED)
    for _ in range(sized(3, 10)):
        assert node.get(f"a.{space}.test", headers={"x": "a" * 15000}).status == 500
    assert node.api.metric(EXCEEDED) == before + sized(3, 10)
    until(lambda: node.get(f"a.{space}.test", headers={"x": "a"}).status == 404, "a fast match is decided")
    assert node.get(f"a.{space}2.test", headers={"x": "a" * 15000 + "b"}).status == 200


def test_a_group_is_never_left_empty_for_lack_of_time(node):
    match = {"values": [{"name": "%{request.header.x}", "type": "Regex", "value": f"{QUADRATIC}|(a).*"}]}
    apply(node, route("a", "groups.test", namespace="groups", match=match, redirect={"url": "/" + "%{match.0.1}" * 20}))
    statuses = set()
    for size in (1, 250, 500, 1000, 2000, 4000, 8000):
        response = node.get("groups.test", headers={"x": "a" * size})
        assert response.headers.get("Location") == ("/" + "a" * 20 if response.status == 302 else None)
        statuses.add(response.status)
    assert statuses == {302, 500}
