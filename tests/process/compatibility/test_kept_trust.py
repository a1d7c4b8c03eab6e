"""A cluster of 0.6 behind an unlisted proxy, with tenants on local addresses, upgrades under traffic."""

import contextlib

import pytest

from support import client, releases
from support.api import backend, documents, route
from support.auth import PLAIN
from support.cluster import SKEIND
from support.problems import await_no_problem, await_problem
from support.tenants import Recorder, tenant_headers
from support.wait import until

pytestmark = [pytest.mark.timing, pytest.mark.latest_release]
FROM_PROXY = {"X-Forwarded-For": "203.0.113.7", "X-Forwarded-Proto": "https"}
SETTINGS = {"kind": "Settings", "metadata": {"name": "default"}, "spec": {"balance": "RoundRobin"}}


def start_old(make_cluster, size):
    cluster = make_cluster(size, workers=1)
    for node in cluster:
        node.program = releases.skeind_of(releases.LATEST)
    return cluster.start()


def upgrade(cluster, node, is_replaced=False):
    node.stop()
    node.program = SKEIND
    if is_replaced:
        node.wipe()
    cluster.restart(node)
    node.wait_ready()


def forwards_claims(node, origin):
    assert node.get("web.test", headers=FROM_PROXY).status == 200
    return "203.0.113.7" in origin.requests[-1][2]["X-Forwarded-For"]


@pytest.mark.parametrize("is_replaced", [False, True], ids=["restarted", "replaced"])
def test_what_worked_keeps_working_and_is_written_down(make_cluster, make_origin, is_replaced):
    cluster = start_old(make_cluster, 3)
    api, origin, team_app = cluster[0].api, make_origin("web"), make_origin("team")
    tenant = tenant_headers(cluster[0], "team")
    api.apply(documents(backend("web", origin.address), route("web", "web.test", "web"),
                        route("admin", "web.test", "web", path="/admin", auth=PLAIN)))
    api.apply(documents(backend("web", f"localhost:{team_app.port}", origin.address, namespace="team"),
                        route("web", "team.test", "web", namespace="team")), headers=tenant)
    ports = [node.http_port for node in cluster]
    until(lambda: all(node.get("team.test").status == 200 for node in cluster), "the team's site serves")
    origin.status = lambda path: 200 if "203.0.113.7" in origin.requests[-1][2]["X-Forwarded-For"] else 500
    with client.Load(ports, "web.test", clients=1, failover=True, pause=0.005, headers=FROM_PROXY) as site, \
            client.Load(ports, "team.test", clients=1, failover=True, pause=0.005, headers=FROM_PROXY) as team:
        for node in cluster:
            assert "forwarded" not in str(api.list("settings")), "the upgrade writes nothing while 0.6 runs"
            upgrade(cluster, node, is_replaced)
        for node in cluster:  # each node names its own proxies
            node.get("web.test", headers=FROM_PROXY)
            await_problem(cluster[1], "ForwardedKept", node.name, "the likely proxies are 127.0.0.1")
        await_problem(cluster[2], "GrantsKept", "team")
    assert site.sent and team.sent and not site.lost and not team.lost, (site.lost, team.lost)
    origin.status = lambda path: 200
    cluster.wait_in_step()
    assert {"127.0.0.1", origin.address} <= set(api.get("namespaces", "team")["spec"]["grants"])
    assert not api.list("conflicts")
    with contextlib.closing(Recorder()) as container:  # an agent's next one
        api.apply(documents(backend("web", container.address, namespace="team")), expect=(200, 403), headers=tenant)
        assert cluster[1].get("team.test").status == 200 and container.received

    api.apply(documents(SETTINGS, {"kind": "Namespace", "metadata": {"name": "team"}}))  # as they are in Git
    assert forwards_claims(cluster[1], origin) and api.get("namespaces", "team")["spec"]["grants"]
    cluster[0].ctl("patch", "settings", "default", "--ack", "all", "-p", "spec: {forwarded: null}").check_returncode()
    await_no_problem(cluster[1], "ForwardedKept")
    upgrade(cluster, cluster[1])
    assert not any(forwards_claims(node, origin) for node in cluster)


def test_a_cluster_that_names_its_proxies_gets_the_new_default(make_cluster, make_origin):
    cluster = start_old(make_cluster, 1)
    node, origin = cluster[0], make_origin("web")
    tenant = tenant_headers(node, "team")
    node.api.put("settings", "default", {"trustedProxies": ["10.0.0.1"]})
    node.api.apply(documents(backend("web", origin.address), route("web", "web.test", "web")))
    upgrade(cluster, node)
    assert node.get("web.test", headers={"X-Real-IP": "203.0.113.7"}).status == 200
    assert "X-Real-IP" not in origin.requests[-1][2]
    manifest = documents(backend("web", origin.address, namespace="team"))
    until(lambda: node.api.apply(manifest, "?dryRun=true", (200, 403), tenant).status == 403, "tenants need grants")
    assert node.api.get("settings", "default")["spec"] == {"trustedProxies": ["10.0.0.1"]}
    assert not node.api.list("namespaces")
