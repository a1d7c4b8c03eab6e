"""Pods get the same forwarded headers throughout an upgrade of the controller and the nodes, until the admin's step."""

import pytest

import lab
from gateways import Site, rule
from objects import ingress, route
from support import releases
from support.steady_client import SteadyClient
from support.wait import until

HOSTS = ("gateway.test", "route.test", "ingress.test")
SENT = {"X-Forwarded-For": "192.0.2.1", "X-Forwarded-Host": "forged"}


@pytest.mark.latest_release
def test_an_upgrade_under_traffic_changes_no_forwarded_header(kube, pods, tmp_path):
    def believed(node):
        seen = [site.get(f"{host}/", node=node, **SENT).json()["headers"] for host in HOSTS]
        return tuple(tuple(name for name, value in SENT.items() if value in item[name.lower()]) for item in seen)

    tier = lab.Tier(tmp_path, 2, workers=1)
    controller = lab.Controller(kube.folder, "--kubeconfig", kube.kubeconfig(), *tier.server_flags())
    controller.program = releases.program_of(releases.LATEST, "skein-kube")
    for node in tier:
        node.program = releases.skeind_of(releases.LATEST)
    site = Site(kube, tier, pods, "upgrade")
    try:
        tier.start()
        controller.start()
        site.gateway()
        site.route(rule("p0"), hosts=[HOSTS[0]])
        site.apply(route(site.ns, "r", HOSTS[1], "p0"), ingress(site.ns, "i", HOSTS[2], "p0"))
        site.expect({f"{host}/": "p0" for host in HOSTS})
        with SteadyClient(tier, believed) as client:
            controller.stop()
            controller.program = lab.SKEIN_KUBE
            controller.start().wait_synced()
            client.upgrade_nodes(tier.start_node)
            controller.wait_synced()
            client.wait_for_more()
        assert list(client.seen) == [(("X-Forwarded-For",), tuple(SENT), ())]
        tier[0].ctl("patch", "settings", "default", "-p", "spec: {forwarded: Trusted}")
        until(lambda: believed(tier[1]) == ((), (), ()), "no pod gets a stranger's headers", 30)
        site.clear()
    finally:
        controller.stop()
        tier.stop()
