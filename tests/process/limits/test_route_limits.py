"""Large hosts and Backends are served in full, and apply refuses to grow them past the limit."""

import pytest

from support.api import backend, documents, route
from support.wait import SLOW

LIMIT = 32768
HOST = "big.test"

pytestmark = pytest.mark.timing


def apply_all(node, items):
    # Small writes up to the size that a node once stopped at, then large ones to save time.
    bounds = [*range(0, 5000, 1000), *range(5000, len(items), 14000), len(items)]
    for start, end in zip(bounds, bounds[1:]):
        node.api.call("POST", "/v1/apply", {"items": items[start:end]}, timeout=60 * SLOW, expect=200)
        yield end - 1


def assert_refused(node, item):
    for query in ("?dryRun=true", ""):
        assert f"the limit is {LIMIT}" in node.api.apply(documents(item), query, expect=422).text


@pytest.mark.scale
def test_paths_of_one_host(make_cluster, make_origin):
    node = make_cluster(1).start()[0]
    node.api.apply(documents(backend("b", make_origin("a").address)))
    for last in apply_all(node, [route(f"r{i}", HOST, "b", path=f"/p{i}") for i in range(LIMIT)]):
        assert node.get(HOST, f"/p{last}/x").status == 200
    extra = route("extra", HOST, "b", path="/extra")
    assert_refused(node, extra)
    # Each namespace has its own count. One pass over the host per namespace once stalled the node.
    others = [route("r", HOST, "b", namespace=f"n{i}") for i in range(5000)]
    assert f"default would have {LIMIT + 1} " in node.api.apply({"items": [*others, extra]}, expect=422).text
    node.api.apply({"items": others[:3]})
    node.api.apply(documents(extra, route("r1", "other.test", "b"),
                             route("r0", HOST, "b", path="/p0", denyFrom=["127.0.0.0/8"])))
    expected = {"/p0": 403, "/p1": 404, "/extra": 200, f"/p{LIMIT - 1}": 200}
    assert {path: node.get(HOST, path).status for path in expected} == expected
    node.kill()
    node.start().wait_ready()
    assert {path: node.get(HOST, path).status for path in expected} == expected


def endpoint(address, weight):
    return {"kind": "Endpoint", "spec": {"backend": "b", "address": address, "weight": weight}}


@pytest.mark.scale
def test_endpoints_of_one_backend(make_cluster, make_origin):
    node = make_cluster(1).start()[0]
    origins = [make_origin("a"), make_origin("b")]
    node.api.apply(documents(backend("b"), route("r", HOST, "b")))
    # The node never connects to an endpoint of weight 0.
    idle = [endpoint(f"127.200.{i // 250}.{1 + i % 250}:{origins[0].port}", 0) for i in range(LIMIT - 2)]
    for _ in apply_all(node, idle):
        origins.reverse()
        node.api.apply(documents(endpoint(origins[0].address, 1), endpoint(origins[1].address, 0)))
        assert node.get(HOST).text.strip() == origins[0].name
    assert_refused(node, endpoint(f"127.201.0.1:{origins[0].port}", 0))
    node.kill()
    node.start().wait_ready()
    assert node.get(HOST).text.strip() == origins[0].name
