"""A sharded cluster of the latest release upgrades one node at a time, under traffic and with writes."""

import contextlib
import json
import os
import shutil
import subprocess

import pytest

from support import client, releases
from support.api import documents
from support.cluster import SKEIND, run_skeind, skeinctl
from support.ports import free_port
from support.problems import assert_no_incident
from support.release_site import ELSEWHERE, HOSTS, ReleaseSite, Traffic, assert_full_round, named
from support.tenants import without_kept_trust
from support.upgrade import Generations, echoes, install, open_tunnel, start_installed
from support.visit import VERSIONS, context_of, visit
from support.wait import SLOW, until

pytestmark = [pytest.mark.timing, pytest.mark.latest_release]
KINDS = ("routes", "backends", "endpoints", "tcproutes", "certificates", "tokens", "settings", "shards", "listeners",
         "udproutes", "policies", "addresslists")
UNEXPORTED = ("certificates", "tokens")


def start(node, program, join=()):
    start_installed(node, program, join,
                    ("--cluster.ownerJoin", "300ms", "--listen.https", f"127.0.0.1:{node.https_port}"))


def run(program, node, *words):
    return subprocess.run([program, *words], env={**os.environ, "SKEIN_SERVER": node.url}, stdout=subprocess.PIPE,
                          text=True, timeout=30 * SLOW, check=True).stdout


def objects_of(node, fields=("created",), without=()):
    """The stored objects, by kind, namespace and name."""
    kinds = [kind for kind in KINDS if kind not in without]
    return {(kind, item["metadata"].get("namespace"), item["metadata"]["name"]):
            (item.get("spec"), [item["metadata"].get(key) for key in ("labels", "annotations", *fields)])
            for kind in kinds for item in map(without_kept_trust, node.api.list(kind))}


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
    empty.ctl("apply", "-f", str(folder / "export.yaml"), "--accept", "ineffective").check_returncode()
    assert objects_of(restored) == expected["backup"]
    assert objects_of(empty, (), UNEXPORTED) == expected["export"]
    for node, checks in ((restored, site.uploads + site.checks), (empty, site.uploads)):
        until(lambda: [check(node) for check in checks], "the node serves", 30)
        for check in site.refusals:
            check(node)


@pytest.mark.parametrize("size", [3, pytest.param(8, marks=pytest.mark.long)])
def test_rolling_upgrade(tmp_path, make_cluster, show, size):
    """Follows docs/guides/upgrading.md. Every other node upgrades in place, and the rest restart.

    A stopped node refuses connections, so its own clients pause during the restart, as behind a load balancer.
    """
    version = releases.LATEST
    old_skeind, old_skeinctl = releases.skeind_of(version), releases.program_of(version, "skeinctl")
    cluster, statuses = make_cluster(size, workers=1), {}
    with contextlib.ExitStack() as stack:
        site = stack.enter_context(ReleaseSite(tmp_path))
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
        run(old_skeinctl, cluster[0], "backup", str(tmp_path / "backup.db"))
        (tmp_path / "export.yaml").write_text(run(old_skeinctl, cluster[0], "export"))
        before = {"backup": objects_of(cluster[0]), "export": objects_of(cluster[0], (), UNEXPORTED)}

        for number, node in enumerate(cluster):
            others = [other for other in cluster if other is not node]
            with client.Load([other.http_port for other in others], HOSTS[number], clients=2, pause=0.05) as kept_alive:
                restarts = number % 2 == 0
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
        after = objects_of(cluster[0])
        assert all(objects_of(node) == after for node in cluster)
        assert {key: after.get(key) for key in before["backup"]} == before["backup"]
        written = {("routes", "default", name) for name in statuses if not name.startswith("gone")}
        assert {key for key in after if key[0] == "routes"} == {
            key for key in before["backup"] if key[0] == "routes"} | written
        upgraded.close()
        check_backup_and_export(make_cluster, tmp_path, cluster.key, site, before)
        assert not site.was_breached()
        show(f"{size} nodes from {version}: {sum(clients.count() for clients in traffic.values())} checks passed")
