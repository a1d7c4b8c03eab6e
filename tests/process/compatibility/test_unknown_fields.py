"""A node closes what a later version wrote and it cannot enforce, and its writes lose none of it.

The objects are written by this version and then edited on disk. Every refused route has an open route
or an open wildcard host beside it, which must not get its requests.
"""

import contextlib
import json
from pathlib import Path
from types import SimpleNamespace

import pytest

from support import client, future, stored_rows
from support.api import backend, documents, route, tcp_route
from support.cluster import Cluster
from support.future import METADATA, SPEC, UNKNOWN, cluster_wide, field, https, is_open, seed, stamp, start
from support.origin import Origin
from support.pki import Pki
from support.ports import free_port
from support.wait import until

pytestmark = pytest.mark.xdist_group("unknown_fields")
HOST, PATH, PATH_TYPE, TLS, TO, RATE_LIMIT, MATCH = 1, 2, 3, 4, 5, 15, 24  # fields of RouteSpec
NEW_FIELD = field(SPEC, UNKNOWN)
EDGE = {"termination": "Edge", "insecure": "Allow"}
IS_BETA = {"headers": [{"name": "x-beta", "value": "1"}]}

# A name, further fields of the route for /NAME on site.test, and the edit.
REFUSED_PATHS = {
    "spec": ({}, NEW_FIELD),
    "metadata": ({}, field(METADATA, UNKNOWN)),
    "object": ({}, field(UNKNOWN)),
    "nested": ({"rateLimit": {"requests": 1000}}, field(SPEC, RATE_LIMIT, UNKNOWN, value=1)),
    "element": ({}, field(SPEC, TO, UNKNOWN)),
    "enum": ({"rateLimit": {"requests": 1000}}, field(SPEC, RATE_LIMIT, 4, value=9)),
    "syntax": ({}, field(SPEC, 13, value=b"geo:de")),
    "termination": ({"tls": EDGE}, field(SPEC, TLS, 1, value=9)),
    "condition": ({"match": IS_BETA}, field(SPEC, MATCH, 2, UNKNOWN)),
    "comparison": ({"match": IS_BETA}, field(SPEC, MATCH, 2, 2, value=9)),
    "stamp": ({}, stamp("9.0.0")),
    "garbled": ({}, stamp("\n<b>")),
}


def patch(node, kind, name, body, expect=200):
    return node.api.call("PATCH", node.api.path(kind, name), body, expect=expect)


@pytest.fixture(name="web", scope="module")
def fixture_web():
    with contextlib.closing(Origin("web")) as origin:
        yield origin


def site_objects(web, pki, ports):
    leaf = pki.leaf("cert.test")
    mtls = {"termination": "Edge", "clientAuth": {"policy": "Required", "ca": Path(pki.authority().cert).read_text()}}
    return [
        cluster_wide("Settings", "default", forwarded="Append"), cluster_wide("Namespace", "locked"),
        cluster_wide("Listener", "side", port=ports.side, addresses=["127.0.0.1"]),
        cluster_wide("Listener", "teams", port=ports.teams, addresses=["127.0.0.1"], namespaces=["default"]),
        {"kind": "Certificate", "metadata": {"name": "cert"},
         "spec": {"chain": Path(leaf.cert).read_text(), "key": Path(leaf.key).read_text()}},
        *(backend(name, web.address) for name in ("web", "newer", "member")),
        backend("web", web.address, namespace="locked"), backend("web", web.address, namespace="tenant"),
        route("wildcard", "*.test", "web", tls=EDGE), route("site", "site.test", "web", tls=EDGE),
        *(route(name, "site.test", "web", path=f"/{name}", **spec) for name, (spec, _) in REFUSED_PATHS.items()),
        route("deeper", "site.test", "web", path="/condition/public"),
        route("harmless", "site.test", "web", path="/harmless"),
        route("a-open", "twin.test", "web"), route("a-get", "twin.test", "web", match={"methods": ["GET"]}),
        route("b-narrow", "twin.test", "web", match={"methods": ["GET"]}),
        route("c-open", "same.test", "web"), route("d-narrow", "same.test", "web"),
        route("glob-open", "glob.test", "web", path="/x/admin"), route("glob", "glob.test", "web", path="/glob"),
        route("regex-open", "regex.test", "web"), route("regex", "regex.test", "web", path="/x", pathType="Regex"),
        route("alone", "alone.test", "web", tls=EDGE), route("star", "*.star.test", "web"),
        route("deep-star", "**.star.test", "web"),
        route("passed", "passed.test", "web", tls={"termination": "Passthrough"}),
        route("a-mtls", "mtls.test", "web", path="/a", tls=mtls),
        route("b-sibling", "mtls.test", "web", tls={"termination": "Edge"}),
        route("apps", "*.apps.example", "web"), route("pattern", "x.apps.example", "web"),
        route("a-pattern", "x.other.example", "web", namespace="tenant"), route("other", "*.other.example", "web"),
        route("newer", "newer.test", "newer"), route("member", "member.test", "member"),
        route("locked", "locked.test", "web", namespace="locked"),
        route("side", "side.test", "web", listeners=["side", "teams", "http"]),
        tcp_route("a-tcp", ports.tcp, "web"), tcp_route("b-tcp", ports.tcp, "web"),
        tcp_route("locked", ports.locked, "web", namespace="locked"), tcp_route("open", ports.open, "web"),
    ]


def site_edits(web):
    routes = {**{name: edit for name, (_, edit) in REFUSED_PATHS.items()},
              **dict.fromkeys(("d-narrow", "alone", "star", "passed", "a-mtls"), NEW_FIELD),
              "b-narrow": field(SPEC, MATCH, UNKNOWN), "glob": field(SPEC, PATH_TYPE, value=9),
              "regex": field(SPEC, PATH, value=b"(?future)"), "pattern": field(SPEC, HOST, value=b"api-*.apps.example")}
    return [
        *(("Route", f"default/{name}", edit) for name, edit in routes.items()),
        ("Route", "default/harmless", NEW_FIELD, stamp("0.2.0")),
        ("Route", "tenant/a-pattern", field(SPEC, HOST, value=b"api-*.other.example")),
        ("Listener", "teams", field(SPEC, 4, value=b"team-*")),
        *((kind, name, NEW_FIELD) for kind, name in (
            ("Settings", "default"), ("Namespace", "locked"), ("Listener", "side"), ("Token", "robot"),
            ("Certificate", "default/cert"), ("Backend", "default/newer"), ("TcpRoute", "default/a-tcp"),
            ("Endpoint", f"default/member/{web.address}"))),
    ]


@pytest.fixture(name="site", scope="module", params=[2, pytest.param(8, marks=pytest.mark.long)])
def fixture_site(request, tmp_path_factory, web):
    """The first node owns every host. The others get the rows by gossip and forward to it."""
    cluster = Cluster(tmp_path_factory.mktemp("site"), request.param, workers=1)
    ports = SimpleNamespace(**{name: free_port() for name in ("side", "teams", "tcp", "locked", "open")})
    try:
        owner = start(cluster[0]).wait_ready()
        token = owner.ctl("token", "create", "--role", "viewer", "robot").stdout.strip()
        shard = cluster_wide("Shard", "all", nodeSelector=f"name={owner.name}")
        seed(owner, [shard, *site_objects(web, Pki(tmp_path_factory.mktemp("pki")), ports)], site_edits(web))
        for node in cluster.nodes[1:]:
            start(node, [owner.gossip_address])
        cluster.wait_ready()
        until(lambda: all(node.get("site.test").status == 200 for node in cluster), "all nodes serve")
        yield SimpleNamespace(cluster=cluster, owner=owner, ports=ports, token=token)
    finally:
        cluster.stop()


@pytest.mark.parametrize("host, path", [
    *(("site.test", f"/{name}/x") for name in REFUSED_PATHS),
    ("twin.test", "/"), ("same.test", "/"), ("glob.test", "/x/admin"), ("regex.test", "/any"), ("alone.test", "/"),
    ("a.star.test", "/"), ("api-1.apps.example", "/"), ("newer.test", "/"), ("member.test", "/"), ("locked.test", "/"),
])
def test_requests_of_a_refused_route_get_503(site, host, path):
    assert {node.get(host, path).status for node in site.cluster} == {503}
    explanation = site.cluster[-1].ctl("explain", f"http://{host}{path}").stdout
    assert "503" in explanation


@pytest.mark.parametrize("host, path", [
    ("site.test", "/"), ("site.test", "/harmless"), ("site.test", "/condition/public"), ("any.test", "/"),
    ("a.b.star.test", "/"), ("side.test", "/"), ("api-1.other.example", "/"),
])
def test_other_routes_keep_serving(site, host, path):
    assert {node.get(host, path).status for node in site.cluster} == {200}


def test_other_spellings_of_a_refused_path_stay_closed(site):
    assert {node.get("site.test", path).status for node in site.cluster for path in ("//spec", "//condition")} == {403}


def test_tls_clients_do_not_reach_the_wildcard(site):
    for node in site.cluster:
        assert https(node, "any.test") == 200
        assert https(node, "alone.test") == https(node, "site.test", "/termination") == 503
        assert https(node, "passed.test") is None
        assert https(node, "mtls.test") is None  # the refused route still demands a client certificate


def test_refused_ports_stay_claimed(site):
    for node in site.cluster:
        until(lambda node=node: is_open(node, site.ports.open), "the open TcpRoute is served")
        assert not is_open(node, site.ports.tcp) and not is_open(node, site.ports.locked)
    assert site.owner.api.get("tcproutes", "b-tcp")["status"]["claimedBy"] == "default/a-tcp"
    assert [client.get(port, "side.test").status for port in (site.ports.side, site.ports.teams)] == [503, 503]


def test_a_token_with_an_unknown_field_is_rejected(site):
    site.owner.api.call("GET", "/v1/routes", headers={"Authorization": f"Bearer {site.token}"}, expect=401)


def test_status_log_metrics_and_explain_name_the_cause(site, web):
    node = site.cluster[-1]
    status = node.api.get("routes", "element")["status"]
    assert (status["admitted"], status["reason"]) == (False, "Invalid")
    assert "field 99 of spec.to[0]" in status["warnings"][0]
    assert "requires Skein 9.0.0" in node.api.get("routes", "stamp")["status"]["warnings"][0]
    assert "Namespace locked has parts" in node.api.get("routes", "locked", "locked")["status"]["warnings"][0]
    assert node.api.get("routes", "harmless")["status"]["admitted"]
    for kind, name in (("routes", "harmless"), ("settings", "default"), ("namespaces", "locked"), ("listeners", "side"),
                       ("backends", "newer"), ("certificates", "cert"), ("tcproutes", "a-tcp"),
                       ("endpoints", f"member/{web.address}")):
        assert "field 99 of spec" in json.dumps(node.api.get(kind, name)["status"])
    assert "an object needs a newer version" in node.log()
    metrics = node.api.metrics()
    assert metrics['skein_objects_unsupported{kind="Settings",effect="ignored"}'] == 1
    assert metrics['skein_objects_unsupported{kind="TcpRoute",effect="refused"}'] == 1
    for question in (["http://site.test/spec"], ["http://member.test/"], [f"tcp://:{site.ports.tcp}"]):
        assert "field 99 of spec" in node.ctl("explain", *question).stdout


# ---- objects on which all routes depend ----


@pytest.mark.parametrize("name, edit, expected", [
    ("Settings", stamp("9.0.0"), (503, 503, False)),
    ("Settings", field(SPEC, 2, 9, UNKNOWN), (200, 503, True)),  # tls.clientAuth
    ("Settings", field(SPEC, 30, UNKNOWN), (503, 503, False)),  # endpointPolicy
    ("Shard", NEW_FIELD, (503, 503, False)),
], ids=["stamp", "clientAuth", "endpointPolicy", "shard"])
def test_routes_close_and_reopen_with_what_they_depend_on(make_cluster, web, name, edit, expected):
    port, item = free_port(), cluster_wide(name, "default")
    node = seed(make_cluster(1, workers=1)[0],
                [item, backend("web", web.address), route("plain", "plain.test", "web"),
                 route("edge", "edge.test", "web", tls=EDGE), tcp_route("tcp", port, "web")],
                [(name, "default", edit)])

    def results():
        return node.get("plain.test").status, https(node, "edge.test"), is_open(node, port)

    until(lambda: results() == expected, "the routes are closed")
    node.api.apply(item)
    assert results() == (200, 200, True)


def test_a_shard_with_an_unknown_selector_keeps_its_routes_closed(make_cluster, web):
    admin = route("admin", "site.test", "web", path="/admin")
    admin["metadata"]["labels"] = {"tier": "internal"}
    node = seed(make_cluster(1, workers=1)[0],
                [cluster_wide("Shard", "public", routeSelector="!tier"), backend("web", web.address),
                 cluster_wide("Shard", "internal", routeSelector="tier"), route("site", "site.test", "web"), admin],
                [("Shard", "internal", field(SPEC, 1, value=b"tier =~ int.*"))])
    until(lambda: node.get("site.test").status == 200, "the public route is served")
    assert node.get("site.test", "/admin").status == 503


# ---- writes ----


@pytest.fixture(name="node")
def fixture_node(make_cluster, web):
    node = make_cluster(1, workers=1)[0]
    return seed(node, [
        backend("web", web.address), backend("spare"), cluster_wide("Node", node.name),
        *(route(name, f"{name}.test", "web", rateLimit={"requests": 1000}) for name in ("deep", "enum", "stamp")),
    ], [
        ("Route", "default/deep", NEW_FIELD, field(SPEC, RATE_LIMIT, UNKNOWN), field(SPEC, TO, UNKNOWN)),
        ("Route", "default/enum", field(SPEC, RATE_LIMIT, 4, value=9)), ("Route", "default/stamp", stamp("9.0.0")),
        ("Endpoint", f"default/web/{web.address}", NEW_FIELD), ("Node", node.name, NEW_FIELD),
    ])


def test_edits_keep_unknown_fields_or_fail(node, web):
    before = node.api.get("routes", "deep")["metadata"]["resourceVersion"]
    assert patch(node, "routes", "deep", {}).json()["metadata"]["resourceVersion"] == before
    assert "warnings" not in patch(node, "routes", "deep", {"spec": {"rateLimit": {"requests": 5}}}).json()
    patch(node, "routes", "deep", {"spec": {"to": [{"backend": "spare"}, {"backend": "web"}]}})
    node.api.call("PUT", node.api.path("routes", "deep"), {**node.api.get("routes", "deep"), "metadata": {
        "labels": {"edited": "yes"}}}, expect=200)
    patch(node, "backends", "web", {"spec": {"endpoints": [{"address": web.address, "weight": 7}]}})
    for action in ("drain", "undrain"):
        node.api.call("POST", f"/v1/nodes/{node.name}/{action}", {"force": True}, expect=200)

    assert "spec.to[1]" in patch(node, "routes", "deep", {"spec": {"to": [{"backend": "web", "weight": 1}]}}, 422).text
    assert "newer version" in patch(node, "routes", "enum", {"spec": {"path": "/x"}}, 422).text
    assert "Skein 9.0.0" in patch(node, "routes", "stamp", {"spec": {"path": "/x"}}, 422).text
    rollback = node.ctl("rollback", "route", "deep")
    assert rollback.returncode != 0 and "newer node" in rollback.stderr

    assert node.get("deep.test").status == 503
    node.end()
    assert future.read(node, "Route", "default/deep").count(future.CONTENT) == 3
    assert future.CONTENT in future.read(node, "Endpoint", f"default/web/{web.address}")
    assert future.CONTENT in future.read(node, "Node", node.name)
    # The node cannot tell whether an unknown field of a Route is a secret.
    assert future.CONTENT not in stored_rows.read(node.data, future.KINDS["Route"], "default/deep")[1]


def test_a_write_that_drops_unknown_fields_says_so_first(node):
    for name in ("deep", "enum", "stamp"):
        plain = route(name, f"{name}.test", "web", rateLimit={"requests": 1000})
        assert f"Route default/{name}" in node.api.apply(plain, "?dryRun=true").json()["warnings"][0]
        node.api.apply(plain, "?strict=true", expect=409)
    assert "newer version" in patch(node, "routes", "deep", {"spec": {"rateLimit": None}}).json()["warnings"][0]
    replaced = node.api.put("routes", "deep", {"host": "deep.test", "respond": {"status": 200}}).json()
    assert "newer version" in replaced["warnings"][0] and "unknownFields" not in replaced
    until(lambda: node.get("deep.test").status == 200, "the replaced route is served")
    assert node.api.metrics()['skein_objects_unsupported{kind="Route",effect="refused"}'] == 2


def test_an_export_cannot_recreate_an_object_without_its_unknown_fields(node, make_cluster, web):
    for name in ("enum", "stamp"):
        node.api.delete("routes", name)
    export = node.api.call("GET", "/v1/export", expect=200).text
    assert {item["action"] for item in node.api.apply(export).json()["items"]} == {"unchanged"}
    other = make_cluster(1, workers=1).start()[0]
    errors = other.api.apply(export, expect=422).text
    assert all(name in errors for name in ("unknownFields", "Route default/deep", f"default/web/{web.address}"))
    assert other.api.list("routes") == []


def test_a_conflict_restores_unknown_fields(make_cluster, monkeypatch):
    first, second = cluster = make_cluster(2, workers=1).start()
    monkeypatch.setenv("SKEIN_NODE_JOIN_WAIT", "200ms")  # each node restarts alone
    item = route("site", "site.test", "web")
    first.api.apply(route("site", "old.test", "web"))
    second.end()
    seed(first, [item], [("Route", "default/site", NEW_FIELD)]).end()
    start(second).wait_ready().api.apply(item, ack=None)
    start(first, [second.gossip_address])
    cluster.wait_ready()
    conflict = until(lambda: first.api.list("conflicts"), "the conflict is recorded", 30)[0]
    first.api.write("POST", f"/v1/conflicts/{conflict['id']}/restore")
    assert second.api.get("routes", "site")["unknownFields"] == ["field 99 of spec"]


def test_acme_does_not_replace_a_certificate_with_unknown_fields(make_cluster, tmp_path):
    node = start(make_cluster(1, workers=1)[0]).wait_ready()
    directory, leaf = f"https://127.0.0.1:{free_port()}/directory", Pki(tmp_path).self_signed("acme.example.com")
    node.api.apply(documents(cluster_wide("Settings", "default", acme={"directory": directory}),
                             route("acme", "acme.example.com", "web", tls={"termination": "Edge", "acme": True})))
    name = until(lambda: node.api.get("routes", "acme")["status"].get("acme", {}).get("certificate"), "a name")
    seed(node, [{"kind": "Certificate", "metadata": {"name": name, "annotations": {"skein/acme-directory": directory}},
                 "spec": {"chain": Path(leaf.cert).read_text(), "key": Path(leaf.key).read_text()}}],
         [("Certificate", f"default/{name}", NEW_FIELD)])
    status = node.api.get("routes", "acme")["status"]["acme"]
    assert status["state"] == "Blocked" and "newer version" in status["message"]


def test_rows_of_an_unknown_kind_are_reported_and_replicated(make_cluster):
    cluster = make_cluster(2, workers=1)
    first = start(cluster[0]).wait_ready()
    first.api.apply(cluster_wide("Namespace", "policy"))
    first.end()
    stored_rows.write(first.data, future.KINDS["Namespace"], "policy", future.CONTENT, new_kind=20)
    start(first).wait_ready()
    second = start(cluster[1], [first.gossip_address]).wait_ready()
    until(lambda: second.api.metric("skein_objects_unknown_kind_total") == 1, "the row arrives")
    assert "unknown kind" in second.log()
