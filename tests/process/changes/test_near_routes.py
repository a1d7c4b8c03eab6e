"""A small write to a large host previews only the routes near it. A dry run previews all, and must warn the same."""

import random

import pytest

from support.api import backend, documents, policy, route
from support.size import sized

HOST = "large.test"
PREVIEWED = "skein_admin_previewed_objects_total"
EDGE = {"termination": "Edge", "insecure": "Allow"}
OTHER_TLS = [{"termination": "Edge"}, {"termination": "Edge", "profile": "Modern"}, {"termination": "Passthrough"}]
FOLDERS = [f"/{first}{second}" for first in "abcdef" for second in ("a", "b", "ab", "B")]
PROTECTIONS = [{"allowFrom": ["10.0.0.0/8"]}, {"denyMethods": ["PUT"]}, {"allowFrom": ["10.0.0.0/8", "::1"]}]
MATCHES = [{"methods": ["GET"]}, {"clients": ["10.0.0.0/8"]}, {"headers": [{"name": "X-A", "value": "1"}]}]


def random_route(rng, name, tls, is_odd):
    """An odd route may have something that makes the node preview the whole host."""
    path = rng.choice(FOLDERS) + rng.choice(["", "", "/x", "/x/y", "/y", "/x.y"])
    spec = {"path": path, **rng.choice([{}] * 4 + [
        {"pathType": "Exact"}, {"pathType": "StringPrefix"}, {"pathType": "Regex", "path": f"{path}/[a-z]+"},
        {"pathType": "Regex", "path": f"(?i){path}.*"}])}
    for chance, fields in ((0.3, rng.choice(PROTECTIONS)), (0.2, {"match": rng.choice(MATCHES)}),
                           (0.1, {"priority": 5}), (0.1, {"listeners": [rng.choice(["http", "https"])]}),
                           (tls, {"tls": EDGE})):
        if rng.random() < chance:
            spec |= fields
    if is_odd:
        spec |= rng.choice([{"tls": rng.choice(OTHER_TLS)}, {"aliases": ["alias.test"]}, {"path": "/"},
                            {"pathType": "Regex", "path": ".*/x"}, {"pathType": "Regex", "path": "/aa//x"},
                            {"namespace": "other"}, {"host": "other.test"}])
    return route(name, spec.pop("host", HOST), rng.choice(["web"] * 5 + ["app", "empty"]), **spec)


class Comparison:
    def __init__(self, node):
        self.api = node.api
        self.has_narrowed = False  # a write with warnings

    def send(self, objects, query):
        response = self.api.call("POST", f"/v1/apply?{query}", documents(*objects), expect=(200, 422))
        return response.status, response.json().get("impact", [])

    def write(self, objects, deletes=False):
        """Returns whether the objects are valid."""
        query = f"delete={str(deletes).lower()}"
        status, warnings = self.send(objects, f"{query}&dryRun=true")
        before = self.api.metric(PREVIEWED) if warnings and not self.has_narrowed else None
        assert self.send(objects, query) == (status, warnings), (objects, deletes)
        self.has_narrowed |= before is not None and 0 < self.api.metric(PREVIEWED) - before < 64
        return status == 200


@pytest.mark.parametrize("seed", range(sized(2, 12)))
def test_the_warnings_are_those_of_the_whole_host(make_cluster, seed):
    rng, node, tls = random.Random(seed), make_cluster(1, workers=1).start()[0], (0.6, 0, 1)[seed % 3]
    node.api.apply(documents(backend("web", "192.0.2.1:80"), backend("app", "192.0.2.2:80"), backend("empty")))
    stored = {}
    for number in range(90):
        item = random_route(rng, f"r{number}", tls, False)
        if "tls" in item["spec"] or item["spec"].get("listeners") != ["https"]:
            stored[f"r{number}"] = item
    if seed % 2:
        stored["root"] = route("root", HOST, "web")
    node.api.apply(documents(*stored.values()))
    comparison = Comparison(node)
    for _ in range(sized(15, 100)):
        names = rng.sample([*stored, *(f"new{i}" for i in range(20))], rng.choice([1, 1, 2, 3]))
        old = [stored[name] for name in names if name in stored]
        new = [random_route(rng, name, tls, rng.random() < 0.15) for name in names]
        if old and rng.random() < 0.4:
            assert comparison.write(old, deletes=True)
        elif comparison.write(new):
            assert comparison.write(new, deletes=True)
        assert not old or comparison.write(old)
    assert comparison.has_narrowed


def test_a_change_of_the_tls_policy_counts_the_distant_routes(make_cluster):
    node = make_cluster(1, workers=1).start()[0]
    routes = [route(f"r{i}", HOST, "web", path=f"/{i}/x", tls={**EDGE, "profile": "Modern"}) for i in range(70)]
    node.api.apply(documents(backend("web", "192.0.2.1:80"), routes[0]))
    node.api.apply(documents(*routes))
    routes[0]["spec"]["tls"]["profile"] = "Intermediate"
    _, warnings = Comparison(node).send(routes[:1], "")
    assert any("traffic stops for 69 routes" in warning["message"] for warning in warnings), warnings


def test_a_host_whose_routes_stay_decoded_follows_every_change(make_cluster):
    """From 1,000 routes on, the index points to the decoded Routes of a host."""
    node = make_cluster(1, workers=1).start()[0]
    routes = [route(f"r{i}", HOST, path=f"/{i}", respond={"status": 200}) for i in range(1002)]

    def statuses(*paths):
        return [node.get(HOST, path).status for path in paths]

    node.api.apply(documents(*routes))
    node.api.apply(documents(route("r0", HOST, path="/moved", respond={"status": 201})))
    node.api.delete("routes", "r1")
    assert statuses("/0", "/moved", "/1", "/2") == [404, 201, 404, 200]
    node.api.apply(documents(policy("closed", {"allowFrom": ["10.0.0.0/8"]})))
    assert statuses("/moved", "/2") == [403, 403]
    node.api.delete("policies", "closed")
    for deleted in (routes[10:20], routes[20:]):
        node.api.apply(documents(*deleted), "?delete=true")
        assert statuses("/moved", "/2", deleted[0]["spec"]["path"]) == [201, 200, 404]
