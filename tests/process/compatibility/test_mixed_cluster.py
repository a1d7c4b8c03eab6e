"""A sharded cluster of a released version upgrades one node at a time, under traffic and with writes."""

import contextlib
import json
import os
import shutil
import signal
import subprocess

import pytest

from support import client, releases
from support.api import address_list, backend, documents, route, tcp_route
from support.cluster import SKEIND, Cluster, run_skeind, skeinctl
from support.ports import free_port
from support.problems import assert_no_incident
from support.release_site import ELSEWHERE, HOSTS, ReleaseSite, Traffic, assert_full_round, named
from support.upgrade import Generations, echoes, install, open_tunnel, start_installed
from support.visit import VERSIONS, context_of, visit
from support.wait import SLOW, until

pytestmark = pytest.mark.timing
KINDS = {**dict.fromkeys(("routes", "backends", "endpoints", "tcproutes", "certificates", "tokens", "settings",
                          "shards"), releases.FIRST), "listeners": releases.SECOND, "udproutes": releases.THIRD,
         "policies": releases.FOURTH, "addresslists": releases.FOURTH}
UNEXPORTED = ("certificates", "tokens")
# An object that needs each version. The API refuses it while an older member runs.
ADDITIONS = {releases.FOURTH: address_list("new", *ELSEWHERE),
             releases.FIFTH: backend("lenient", lenientResponses=True),
             "0.6.0": backend("continuing", sendContinue=True)}


@pytest.fixture(scope="module")
def released():
    return releases.skeind_of(releases.FIRST)


def start(node, program, join=()):
    start_installed(node, program, join,
                    ("--cluster.ownerJoin", "300ms", "--listen.https", f"127.0.0.1:{node.https_port}"))


def run(program, node, *words):
    return subprocess.run([program, *words], env={**os.environ, "SKEIN_SERVER": node.url}, stdout=subprocess.PIPE,
                          text=True, timeout=30 * SLOW, check=True).stdout


def objects_of(node, version, fields=("created",), without=()):
    """The stored objects of all kinds that the release has, by kind, namespace and name."""
    kinds = [kind for kind, since in KINDS.items() if since <= version and kind not in without]
    return {(kind, item["metadata"].get("namespace"), item["metadata"]["name"]):
            (item.get("spec"), [item["metadata"].get(key) for key in ("labels", "annotations", *fields)])
            for kind in kinds for item in node.api.list(kind)}


def write_and_delete(nodes, step):
    """Each node writes an open route, a closed one, and one that the next node deletes. Returns the statuses."""
    statuses = {}
    for writer, deleter in zip(nodes, nodes[1:] + nodes[:1]):
        kept, closed, gone = (f"{what}-{step}-{writer.name}" for what in ("kept", "closed", "gone"))
        writer.api.apply(documents(named(kept), named(closed, allowFrom=ELSEWHERE), named(gone)))
        deleter.api.delete("routes", gone)
        statuses |= {kept: 200, closed: 403, gone: nodes[0].get("unknown.test").status}
    return statuses


def wait_for_owners(cluster):
    until(lambda: all(node.api.metric("skein_owner_members") == len(cluster.nodes)
                      and node.api.metric("skein_owner_view_disagreement_seconds") == 0 for node in cluster),
          "all nodes own hosts, and agree on the owners", 30)


def wait_until_upgraded(node):
    def is_upgraded():
        members = json.loads(node.ctl("cluster", "-o", "json").stdout or "{}").get("members", [])
        return any((member["name"], member["ready"], member["version"], member["lag"]) == (node.name, True, version, 0)
                   for member in members)

    version = run_skeind("--version").stdout.split()[1]
    until(is_upgraded, "the node is ready, with the new version and a lag of 0", 30)


def upgrade_in_place(node, stack):
    """A WebSocket stays open, and the old process exits after it."""
    install(node)
    processes = stack.enter_context(contextlib.closing(Generations(node.data)))
    with open_tunnel(node.http_port) as tunnel:
        processes.upgrade()
        wait_until_upgraded(node)
        assert echoes(tunnel)
    assert node.wait_exit(60) == 0


def check_backup_and_export(make_cluster, folder, key, site, expected):
    """The backup opens as an isolated node, and the export in an empty cluster."""
    restored, empty = make_cluster(1, workers=1)[0], make_cluster(1, workers=1)[0]
    shutil.copyfile(key, restored.key)
    skeinctl("restore", str(folder / "backup.db"), "--isolated", "--data-dir", restored.data,
             "--key-file", restored.key).check_returncode()
    for node in (restored, empty):
        node.https_port = free_port()
        start(node, SKEIND)
    empty.ctl("apply", "-f", str(folder / "export.yaml")).check_returncode()
    assert objects_of(restored, site.version) == expected["backup"]
    assert objects_of(empty, site.version, (), UNEXPORTED) == expected["export"]
    for node, checks in ((restored, site.uploads + site.checks), (empty, site.uploads)):
        until(lambda: [check(node) for check in checks], "the node serves", 30)
        for check in site.refusals:
            check(node)


@pytest.mark.parametrize("version, size", [
    pytest.param(releases.LATEST, 3, marks=pytest.mark.latest_release),
    *(pytest.param(version, 3, marks=pytest.mark.old_release) for version in (releases.THIRD, releases.FOURTH)),
    *(pytest.param(*case, marks=pytest.mark.long)
      for case in ((releases.FIRST, 3), (releases.SECOND, 8), (releases.THIRD, 8), (releases.LATEST, 8)))])
def test_rolling_upgrade(tmp_path, make_cluster, show, version, size):
    """Follows docs/guides/upgrading.md. Every other node upgrades in place, which 0.1 cannot do. The rest restart.

    A stopped node refuses connections, so its own clients pause during the restart, as behind a load balancer.
    """
    old_skeind, old_skeinctl = releases.skeind_of(version), releases.program_of(version, "skeinctl")
    cluster, statuses = make_cluster(size, workers=1), {}
    newer = [item for since, item in ADDITIONS.items() if since > version]
    with contextlib.ExitStack() as stack:
        site = stack.enter_context(ReleaseSite(tmp_path, version))
        for node in cluster:
            node.https_port = free_port()
            start(node, old_skeind, [] if node is cluster[0] else [cluster[0].gossip_address])
        assert {member["version"] for member in cluster[0].api.cluster()["members"]} == {version}
        wait_for_owners(cluster)
        cluster[0].api.apply(documents(*site.objects))
        token = run(old_skeinctl, cluster[0], "token", "create", "--role", "viewer", "reader").strip()
        viewer = {"Authorization": f"Bearer {token}"}
        until(lambda: all(node.api.list("tokens") and node.api.metrics()['skein_ticket_keys{state="Active"}']
                          and [check(node) for check in site.uploads + site.checks] for node in cluster),
              "the old nodes serve", 60)
        tickets = [(context, host, visit(cluster[0], context, host=host)[1])
                   for context, host in zip(map(context_of, VERSIONS), HOSTS)]

        def check_cluster(step):
            wait_for_owners(cluster)
            statuses.update(write_and_delete(cluster.nodes, step))
            recent = {name: statuses[name] for name in list(statuses)[-3 * (size + 2):]}
            for node in cluster:
                until(lambda: {name: node.get(f"{name}.test").status for name in recent} == recent, "the writes apply")
                assert all(visit(node, context, session, host)[0] for context, host, session in tickets)
                node.api.call("GET", "/v1/routes", headers=viewer, expect=200)
                node.api.call("DELETE", "/v1/namespaces/default/routes/private", headers=viewer, expect=403)
            assert_full_round(traffic.values())

        upgraded = stack.enter_context(contextlib.ExitStack())
        traffic = {node: Traffic(site, node, pause=0.015 * size) for node in cluster}
        for clients in traffic.values():
            clients.start()
            stack.callback(clients.stop)
        check_cluster("released")
        assert version >= "0.6" or "needs 0.6 or later" in cluster[0].ctl("problems").stderr
        run(old_skeinctl, cluster[0], "backup", str(tmp_path / "backup.db"))
        (tmp_path / "export.yaml").write_text(run(old_skeinctl, cluster[0], "export"))
        before = {"backup": objects_of(cluster[0], version), "export": objects_of(cluster[0], version, (), UNEXPORTED)}

        for number, node in enumerate(cluster):
            others = [other for other in cluster if other is not node]
            for item in newer if number > 0 else ():
                assert "requires Skein" in cluster[0].api.apply(item, expect=422).text
            with client.Load([other.http_port for other in others], HOSTS[number], clients=2, pause=0.05) as kept_alive:
                restarts = version == releases.FIRST or number % 2 == 0
                if restarts:
                    traffic[node].stop()
                    node.stop()
                    statuses.update(write_and_delete(others[-2:], f"without-{node.name}"))
                    start(node, SKEIND, cluster.others(node))
                    traffic[node].start()
                    wait_until_upgraded(node)
                    check_cluster(f"restarted-{node.name}")
                if not restarts or number == 0:  # the first node also replaces a new process beside old peers
                    upgrade_in_place(node, upgraded)
                    check_cluster(f"in-place-{node.name}")
            assert kept_alive.sent > 0 and kept_alive.lost == []

        for clients in traffic.values():
            clients.stop()
        assert [failure for clients in traffic.values() for failure in clients.failures] == []
        assert_no_incident(cluster[0], in_namespaces=False)  # the site has faulty endpoints on purpose
        after = objects_of(cluster[0], version)
        assert all(objects_of(node, version) == after for node in cluster)
        assert {key: after.get(key) for key in before["backup"]} == before["backup"]
        written = {("routes", "default", name) for name in statuses if not name.startswith("gone")}
        assert {key for key in after if key[0] == "routes"} == {
            key for key in before["backup"] if key[0] == "routes"} | written
        cluster[0].api.apply(documents(*newer))
        upgraded.close()
        check_backup_and_export(make_cluster, tmp_path, cluster.key, site, before)
        assert not site.was_breached()
        show(f"{size} nodes from {version}: {sum(clients.count() for clients in traffic.values())} checks passed")


@pytest.mark.old_release
def test_a_route_with_waf_and_cache_does_not_reach_the_release_that_it_crashes(make_cluster, make_origin):
    new, old = cluster = make_cluster(2)
    old.program = releases.skeind_of(releases.THIRD)
    cluster.start()
    waf = {"backend": "absent", "failOpen": True}
    both = route("a", "a.test", "web", waf=waf, cache={})
    for one in ({"waf": waf}, {"cache": {}}):
        new.api.apply([backend("web", make_origin("web").address), route("a", "a.test", "web", **one)])
        assert old.get("a.test").status == 200
        assert "together with waf requires Skein 0.4.0" in new.api.apply(both, expect=422).text
    old.stop()
    until(lambda: new.api.call("POST", "/v1/apply", documents(both)).status == 200, "the old node has left")
    cluster.restart(old).wait_ready()
    cluster.wait_in_step()
    assert [node.get("a.test").status for node in cluster] == [200, 503]


@pytest.mark.old_release
def test_a_sign_in_without_a_parameter_waits_for_the_older_node(make_cluster):
    new, old = cluster = make_cluster(2)
    old.program = releases.skeind_of(releases.THIRD)
    cluster.start()
    auth = {"forward": {"backend": "sso", "signIn": "/start", "signInParameter": ""}}
    assert "requires Skein 0.4.0" in new.api.apply(route("a", "a.test", "web", auth=auth), expect=422).text


@pytest.mark.long
def test_in_place_downgrade_fails_safely(tmp_path, released):
    cluster = Cluster(tmp_path, 1)
    try:
        node = start_installed(cluster[0])
        install(node, released)
        node.process.send_signal(signal.SIGUSR2)
        until(lambda: node.api.metric("skein_upgrade_failures_total") == 1, "the upgrade fails")
        node.api.apply(backend("web", "127.0.0.1:9"))
    finally:
        cluster.stop()


@pytest.fixture(name="mixed")
def fixture_mixed(tmp_path, released):
    """A node of this version and a node of the first release."""
    cluster = Cluster(tmp_path, 2)
    try:
        start_installed(cluster[0])
        start_installed(cluster[1], released, [cluster[0].gossip_address])
        cluster.wait_members()
        yield cluster
    finally:
        cluster.stop()


@pytest.mark.long
def test_new_features_wait_for_the_last_upgrade(mixed):
    new, old = mixed
    features = {
        "spec.compression": route("zip", "zip.test", "web", compression={}),
        "spec.rateLimit.scope": route("rate", "rate.test", "web", rateLimit={"requests": 1, "scope": "Cluster"}),
        "spec.encryptForwarding": {"kind": "Settings", "spec": {"encryptForwarding": True}},
        "spec.host": route("underscore", "a_b.test", "web"),
        "spec.tls.http2": route("h1", "h1.test", "web", tls={"termination": "Edge", "http2": False}),
        "spec.match": route("post", "post.test", "web", match={"methods": ["POST"]}),
        "*": route("any", "*", "web"),
        "**.deep.test": route("deep", "**.deep.test", "web"),
        "spec.protocol": backend("h2", protocol="Http2"),
        "spec.healthCheck.type": backend("grpc", healthCheck={"type": "Grpc"}),
        "spec.endpoints.address": backend("srv", "_http._tcp.localhost"),
        "spec.endpointPolicy": {"kind": "Namespace", "metadata": {"name": "shop"},
                                "spec": {"endpointPolicy": {"deny": ["10.0.0.0/8"]}}},
        "the limit is 4096": backend("big", *(f"127.0.1.1:{port}" for port in range(1, 4098))),
    }
    for cause, item in features.items():
        for query in ("", "?dryRun=true"):
            text = new.api.apply(documents(backend("plain"), item), query, expect=422).text
            assert cause in text and f"member {old.name} runs 0.1.0" in text
    assert new.api.list("backends") == []
    old.stop()
    start_installed(old, SKEIND, [new.gossip_address])
    mixed.wait_members()
    new.api.apply(documents(*features.values()), "?dryRun=true")


@pytest.mark.long
def test_the_first_release_serves_objects_with_new_metadata(mixed, make_origin):
    new, old = mixed
    token = new.ctl("token", "create", "--role", "editor", "-n", "shop", "tenant").stdout.strip()
    web = make_origin("web")
    for namespace, user in (("default", None), ("shop", {"Authorization": f"Bearer {token}"})):
        for host in (f"first.{namespace}.test", f"edited.{namespace}.test"):
            port = free_port()
            new.api.apply(documents(backend("web", web.address, namespace=namespace),
                                    route("web", host, "web", namespace=namespace)), headers=user)
            new.api.apply(tcp_route("web", port, "web", namespace=namespace))
            until(lambda: old.get(host).status == 200
                  and client.request(port, "GET", "/", host=old.tcp_host).status == 200, "the old node serves")
    assert "claims" in new.api.call("GET", "/v1/export", expect=200).text
    assert new.api.get("backends", "web", "shop")["metadata"]["writtenBy"] == "Tenant"


@pytest.mark.long
def test_a_released_node_that_returns_keeps_restricted_routes_closed(mixed, released, make_origin):
    new, old = mixed
    restricted = {"basic": {"auth": {"basic": {"users": "ann:{PLAIN}pw"}}},
                  "forward": {"auth": {"forward": {"backend": "web"}}, "denyFrom": ["192.0.2.0/24"]},
                  "listener": {"listeners": ["internal"]}, "match": {"match": {"methods": ["PUT"]}}}
    new.api.apply(documents(backend("web", make_origin("web").address), route("open", "a.test", "web"),
                            route("basic", "a.test", "web", path="/basic")))
    old.stop()
    routes = documents(*(route(name, "a.test", "web", path=f"/{name}", **spec) for name, spec in restricted.items()))
    until(lambda: new.api.call("POST", "/v1/apply", routes).status == 200, "the old node has left")

    def statuses():
        return [old.get("a.test", f"/{name}").status for name in ("open", *restricted)]

    for _ in ("from gossip", "from disk"):
        start_installed(old, released, [new.gossip_address])
        until(lambda: statuses() == [200, 503, 503, 503, 503], "the routes are closed")
        assert "requires Skein 0.2" in str(old.api.get("routes", "basic")["status"])
        old.stop()
    start_installed(old, SKEIND, [new.gossip_address])
    until(lambda: statuses() == [200, 401, 200, 200, 200], "the upgraded node serves them")
    assert old.api.get("routes", "forward")["spec"]["denyFrom"] == ["192.0.2.0/24"]


@pytest.mark.long
def test_tier_queries_name_a_released_node(mixed):
    new, old = mixed
    nodes = new.api.call("GET", "/v1/traffic", expect=200).json()["nodes"]
    own, other = (node.get("error") for node in nodes)
    assert own is None and "0.1.0" in other and "not support" in other
    assert "peer refused" not in old.log()
    assert all(node.ctl("top", "--every", "1ms").returncode == 0 for node in (new, old))
