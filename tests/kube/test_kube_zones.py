"""Zones of EndpointSlices, topology-aware Services, and the zone of the chart's nodes."""

import contextlib
import os
import subprocess

import pytest

import lab
from objects import ingress, route, service
from support import releases
from support.cluster import SKEIND, TOP
from support.wait import until


def zoned_service(ns, pods, zones, annotations=None, **spec):
    made, endpoint_slice = service(ns, "web", *pods[:len(zones)])
    made["spec"].update(spec)
    made["metadata"]["annotations"] = annotations or {}
    for endpoint, zone in zip(endpoint_slice["endpoints"], zones):
        endpoint["zone"] = zone
    return made, endpoint_slice


def wait_backend(node, ns, prefers, *zones):
    def check():
        specs = [item["spec"] for item in node.api.list("backends", f"?namespace={ns}")]
        assert [(spec.get("preferZone", False), sorted(item.get("zone", "") for item in spec.get("endpoints", [])))
                for spec in specs] == [(prefers, list(zones))]
        return True

    until(check, f"the Backend has the zones {zones}", 60)


def test_backends_follow_the_topology(kube, tier, ns, pods):
    kube.apply(*zoned_service(ns, pods, ["a", "b"]), ingress(ns, "web", "zones.test"))
    wait_backend(tier[0], ns, False, "a", "b")
    kube.apply(*zoned_service(ns, pods, ["c", "not valid"], trafficDistribution="PreferClose"))
    wait_backend(tier[0], ns, True, "", "c")
    kube.apply(*zoned_service(ns, pods, ["a"], {"service.kubernetes.io/topology-mode": "Disabled"}))
    wait_backend(tier[0], ns, False, "a")
    kube.apply(*zoned_service(ns, pods, ["a"], {"service.kubernetes.io/topology-mode": "Auto"}))
    wait_backend(tier[0], ns, True, "a")
    kube.apply(ingress(ns, "web", "zones.test", annotations={"nginx.ingress.kubernetes.io/upstream-hash-by": "$host"}))
    wait_backend(tier[0], ns, False, "a")


@contextlib.contextmanager
def node_of_release(kube, ns, folder, version):
    """Yields one node of that release, which serves old.test, and a function that upgrades it."""
    def upgrade():
        nodes[0].end()
        nodes[0].program = SKEIND
        nodes.start_node(nodes[0]).wait_ready()

    nodes = lab.Tier(folder, 1, workers=1)
    nodes[0].program = releases.skeind_of(version)
    controller = lab.Controller(kube.folder, "--kubeconfig", kube.kubeconfig(), f"--lease={ns}/leader",
                                *nodes.server_flags())
    with contextlib.ExitStack() as stack:
        stack.callback(nodes.stop)
        stack.callback(controller.stop)
        nodes.start()
        controller.start().wait_synced()
        nodes.wait_response("old.test")
        assert not controller.metric("rejected_objects")
        yield nodes[0], upgrade


@pytest.mark.long
def test_zones_wait_for_the_upgrade_of_the_nodes(kube, ns, pods, tmp_path):
    kube.apply(*zoned_service(ns, pods, ["a", "b"], trafficDistribution="PreferSameZone"),
               route(ns, "web", "old.test"))
    with node_of_release(kube, ns, tmp_path, releases.SECOND) as (node, upgrade):
        wait_backend(node, ns, False, "", "")
        upgrade()
        wait_backend(node, ns, True, "a", "b")


def test_a_field_that_0_3_lacks_waits_for_the_upgrade_of_the_nodes(kube, ns, pods, tmp_path):
    def buffers():
        routes = node.api.list("routes", f"?namespace={ns}")
        return [item["spec"].get("bufferChunkedRequests", False) for item in routes]

    buffering = {"nginx.ingress.kubernetes.io/proxy-request-buffering": "on"}
    kube.apply(*service(ns, "web", pods[0]), ingress(ns, "web", "old.test", annotations=buffering))
    with node_of_release(kube, ns, tmp_path, releases.THIRD) as (node, upgrade):
        assert buffers() == [False]
        upgrade()
        until(lambda: buffers() == [True], "the route buffers", 60)


@pytest.mark.parametrize("value, labels", [
    ("node.replicas=3", ["zone=$(NODE_ZONE)"]),
    (r"node.settings.node\.labels=tier=edge", ["zone=$(NODE_ZONE),tier=edge"]),
    (r"node.settings.node\.labels=zone=a", ["zone=a"]),
    ("node.zoneLabel=", []),
])
def test_the_chart_labels_nodes(value, labels, tmp_path):
    if reason := lab.unavailable(["helm"]):
        pytest.skip(reason)
    text = subprocess.check_output([lab.program("helm"), "template", os.path.join(TOP, "deploy/helm/skein"),
                                    "--kube-version=1.35.0", f"--set=image.repository=localhost/skein,{value}"],
                                   env={"HOME": str(tmp_path)}, text=True)
    assert [line.partition("=")[2].rstrip('"') for line in text.splitlines() if "--node.labels" in line] == labels
    assert ("metadata.labels['topology.kubernetes.io/zone']" in text) == bool(labels)
