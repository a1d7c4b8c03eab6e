"""Older nodes keep an object closed if it has a restriction that they cannot enforce.

The API refuses such a write while an older member runs, so the older nodes here start afterwards.
"""

import base64
import contextlib
import json
from pathlib import Path

import pytest

from support import client, releases
from support.api import backend, documents, route, tcp_route
from support.cluster import SKEIND
from support.future import cluster_wide, https, is_open, locked_out, seed, start
from support.origin import Origin
from support.pki import Pki, server_context
from support.ports import free_port
from support.wait import until

needs_release = [pytest.mark.long, pytest.mark.timing]
EDGE = {"termination": "Edge", "insecure": "Allow"}
ED25519 = {"kty": "OKP", "crv": "Ed25519", "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}  # RFC 8037, A.2
P256 = {"kty": "EC", "crv": "P-256", "x": "f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU",
        "y": "x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0"}  # RFC 7515, A.3
FINAL_DOT = {"allowOrigins": ["https://app.test.:8443"]}
PASSWORD = {"Authorization": "Basic " + base64.b64encode(b"ann:open-sesame").decode()}
PATCHES = [
    {"metadata": {"labels": {"a": "b"}}}, {"metadata": {"annotations": None}}, {"spec": {"denyFrom": None}},
    {"metadata": {"annotations": None}, "spec": {"denyFrom": None, "to": [{"backend": "web"}]}},
    {"spec": {"auth": None, "respond": None, "denyFrom": None, "to": [{"backend": "web"}]}},
]


def jwt(*keys):
    return {"jwt": {"jwks": json.dumps({"keys": keys})}}


def program_of(version):
    return SKEIND if version == "this" else releases.skeind_of(version)


@pytest.fixture(name="tls_origin")
def fixture_tls_origin(tmp_path):
    with contextlib.closing(Origin("tls")) as origin:
        server = origin._server
        server.socket = server_context(Pki(tmp_path).self_signed("passed.test")).wrap_socket(server.socket, True)
        yield origin


@pytest.mark.parametrize("version, required", [
    ("this", "9.0.0"), pytest.param(releases.SECOND, "0.3.0", marks=needs_release)])
def test_placeholders_of_every_kind_stay_closed(make_cluster, make_origin, tls_origin, version, required):
    """The first node writes what a feature of the required version would, and the second is too old for it."""
    writer, old = cluster = make_cluster(2, workers=1)
    web, tcp_port, open_port, listener_port = make_origin("web"), free_port(), free_port(), free_port()
    token = start(writer).wait_ready().ctl("token", "create", "--role", "viewer", "robot").stdout.strip()
    seed(writer, [
        backend("web", web.address), backend("locked", web.address), backend("tls", tls_origin.address),
        cluster_wide("Namespace", "team"), backend("web", web.address, namespace="team"),
        cluster_wide("Listener", "side", port=listener_port, addresses=["127.0.0.1"]),
        route("wildcard", "*.test", "web", tls=EDGE), route("site", "site.test", "web", tls=EDGE),
        route("admin", "site.test", "web", path="/admin", tls=EDGE),
        route("a-open", "match.test", "web", match={"methods": ["GET"]}),
        route("b-match", "match.test", "web", match={"methods": ["GET"], "headers": [{"name": "a", "value": "b"}]}),
        route("path-open", "path.test", "web", path="/open"), route("path", "path.test", "web", path="/x"),
        route("passed", "passed.test", "tls", tls={"termination": "Passthrough"}),
        route("backend", "backend.test", "locked"), route("team", "team.test", "web", namespace="team"),
        route("side", "side.test", "web", listeners=["side"]),
        tcp_route("a-tcp", tcp_port, "web"), tcp_route("b-tcp", tcp_port, "web"), tcp_route("open", open_port, "web"),
    ], [(kind, name, locked_out(kind, required, *extent)) for kind, name, *extent in (
        ("Route", "default/admin"), ("Route", "default/b-match", "path"), ("Route", "default/path", "host"),
        ("Route", "default/passed"), ("TcpRoute", "default/a-tcp"), ("Backend", "default/locked"),
        ("Namespace", "team"), ("Listener", "side"), ("Token", "robot"))])

    def served(node):
        """Which of the objects let a client in."""
        statuses = [node.get(*target).status for target in (
            ("site.test", "/admin"), ("site.test", "//admin"), ("match.test", "/"), ("path.test", "/open"),
            ("backend.test", "/"), ("team.test", "/"))]
        statuses += [https(node, "site.test", "/admin"), https(node, "passed.test"),
                     client.get(listener_port, "side.test").status,
                     node.api.call("GET", "/v1/routes", headers={"Authorization": f"Bearer {token}"}).status]
        return [status == 200 for status in statuses] + [is_open(node, tcp_port)]

    start(old, [writer.gossip_address], program_of(version)).wait_ready()
    cluster.wait_in_step()
    writer.end()  # it has the port of the Listener
    until(lambda: old.api.get("listeners", "side")["status"]["admitted"] and is_open(old, open_port), "ports open", 30)
    assert old.get("site.test").status == 200 and not any(served(old))
    assert old.get("site.test", "/admin").status == https(old, "site.test", "/admin") == 503
    for kind, name in (("routes", "admin"), ("routes", "passed"), ("tcproutes", "a-tcp"), ("backends", "locked"),
                       ("namespaces", "team"), ("listeners", "side")):
        assert f"requires Skein {required}" in json.dumps(old.api.get(kind, name))
        for patch in PATCHES if kind == "routes" else PATCHES[:1]:
            old.api.call("PATCH", old.api.path(kind, name), patch, expect=422)
    old.api.apply(old.api.call("GET", "/v1/export", expect=200).text, expect=422)
    assert not any(served(old))
    if version != "this":
        old.end()
        start(old, [writer.gossip_address])
        until(lambda: all(served(old)), "the upgraded node serves the originals", 30)


@pytest.mark.parametrize("version, required", [
    ("this", "9.0.0"), pytest.param(releases.SECOND, "0.3.0", marks=needs_release)])
def test_a_placeholder_of_settings_closes_every_endpoint(make_cluster, make_origin, version, required):
    writer, old = make_cluster(2, workers=1)
    seed(writer, [cluster_wide("Settings", "default", forwarded="Never"), backend("web", make_origin("web").address),
                  route("site", "site.test", "web")], [("Settings", "default", locked_out("Settings", required))])
    start(old, [writer.gossip_address], program_of(version)).wait_ready()
    until(lambda: old.get("site.test").status == 503, "the route is closed")
    old.api.call("PATCH", "/v1/settings/default", PATCHES[1], expect=422)


@pytest.mark.long
@pytest.mark.timing
def test_a_release_without_the_waf_and_oidc_closes_their_routes(make_cluster, make_origin):
    new, old = cluster = make_cluster(2, workers=1)
    start(new).wait_ready().api.apply(documents(
        backend("web", make_origin("web").address), route("open", "a.test", "web"),
        route("app", "a.test", "web", path="/app", waf={"backend": "absent", "failOpen": True}),
        route("wiki", "b.test", "web", auth={"oidc": {"issuer": "http://127.0.0.1:1", "clientId": "a",
                                                      "clientSecret": "hidden"}})))
    start(old, [new.gossip_address], program_of(releases.SECOND)).wait_ready()
    cluster.wait_in_step()
    assert new.get("a.test", "/app").status == 200
    new.end()
    until(lambda: [old.get("a.test", path).status for path in ("/", "/app", "//app")] == [200, 503, 403],
          "the route is closed")
    assert old.get("b.test").status == 401
    assert "hidden" not in old.api.call("GET", "/v1/export", expect=200).text


@pytest.mark.long
@pytest.mark.timing
def test_releases_that_join_later_keep_new_features_closed(make_cluster, make_origin):
    """Eight nodes of three versions. Each version owns one host and forwards the others."""
    cluster = make_cluster(8, workers=1)
    versions = dict(zip(cluster, ["this", releases.SECOND, releases.FIRST, "this", *[releases.SECOND] * 4]))
    new, second, first = owners = cluster.nodes[:3]
    start(new).wait_ready()
    objects = [backend("web", make_origin("web").address)]
    for owner in owners:
        host = f"{owner.name}.test"
        routes = [route(f"{owner.name}-open", host, "web"),
                  route(f"{owner.name}-eddsa", host, "web", path="/eddsa", auth=jwt(ED25519)),
                  route(f"{owner.name}-both", host, "web", path="/both", auth=jwt(ED25519, P256)),
                  route(f"{owner.name}-secret", host, "web", path="/secret", cors=FINAL_DOT,
                        auth={"basic": {"users": "ann:{PLAIN}open-sesame"}}),
                  route(f"{owner.name}-alone", f"alone.{host}", "web", auth=jwt(ED25519)),
                  route(f"{owner.name}-wildcard", f"*.{host}", "web")]
        for item in routes:
            item["metadata"]["labels"] = {"owner": owner.name}
        objects += [*routes, cluster_wide("Shard", owner.name, routeSelector=f"owner={owner.name}",
                                          nodeSelector=f"name={owner.name}")]
    new.api.apply(documents(*objects))
    for node in cluster.nodes[1:]:
        start(node, [new.gossip_address], program_of(versions[node]))
    cluster.wait_ready()

    def statuses(node, owner):
        host = f"{owner.name}.test"
        return [node.get(host).status, node.get(host, "/eddsa").status, node.get(host, "/both").status,
                node.get(host, "/secret", headers=PASSWORD).status, node.get(f"alone.{host}").status]

    enforced = [200, 401, 401, 200, 401]
    results = {"this": enforced, releases.SECOND: [200, 503, 401, 401, 503], releases.FIRST: [200, 503, 503, 503, 503]}
    for owner in owners:
        until(lambda owner=owner: statuses(owner, owner) == results[versions[owner]], f"{owner.name} serves", 30)
        # Version 0.1 does not forward a host whose routes it all refuses.
        for node in (node for node in cluster if node is not first):
            # A node that did not reach the owner while the cluster formed serves the host itself.
            allowed = list(zip(results[versions[owner]], results[versions[node]]))
            until(lambda node=node, owner=owner, allowed=allowed: all(
                status in either for status, either in zip(statuses(node, owner), allowed)),
                f"{node.name} serves the hosts of {owner.name}", 30)
    for node in (second, first):
        for patch in PATCHES if node is second else PATCHES[:3]:
            node.api.call("PATCH", node.api.path("routes", f"{second.name}-eddsa"), patch, expect=422)

    new.api.call("PATCH", new.api.path("routes", f"{second.name}-secret") + "?ack=all", PATCHES[0], expect=200)
    second.api.call("DELETE", second.api.path("routes", f"{new.name}-secret") + "?ack=all", expect=200)
    for owner in (second, first):
        owner.end()
        assert not any(b"open-sesame" in path.read_bytes() for path in Path(owner.data).glob("skein.db*"))
        start(owner, [new.gossip_address])
        until(lambda owner=owner: statuses(owner, owner) == enforced, "the upgraded owner enforces the routes", 30)
