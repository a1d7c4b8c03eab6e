"""values-openshift.yaml against a model of OpenShift's admission. No real OpenShift takes part."""

import re

import pytest

import objects
import scc
from pod_runner import NETWORK, Runner
from support import client
from support.wait import until
from test_chart import CHART, start_nodes, wait_served, wait_status
from test_chart_routers import GROUPS_ON_HOSTS, HOST, find, render

PROFILE = f"--values={CHART}/values-openshift.yaml"
OWN = "skein-node.edge"


def workloads(release):
    return {item["metadata"]["name"]: item for item in release if "template" in item.get("spec", {})}


@pytest.mark.smoke
@pytest.mark.parametrize("values, nodes, gold", [
    ("nodeGroups.gold.replicas=1", "restricted-v2", "restricted-v2"),
    (GROUPS_ON_HOSTS, "hostnetwork-v2", "hostnetwork-v2"),
    (f"{GROUPS_ON_HOSTS},nodeGroups.gold.virtualAddress=192.0.2.10/24", "hostnetwork-v2", OWN),
    (f"{GROUPS_ON_HOSTS},storage.hostPath=/srv/skein", OWN, OWN)], ids=["pods", "host", "address", "folder"])
def test_each_pod_gets_the_least_scc(values, nodes, gold):
    release = render(values, "waf.enabled=true,node.podAnnotations.a=b", flags=[PROFILE])
    admitted = {name: scc.admit(item, release) for name, item in workloads(release).items()}
    assert all(item["spec"]["template"]["spec"]["securityContext"]["fsGroup"] for _, item in admitted.values())
    assert [admitted.pop(name)[0] for name in ("skein", "skein-group-gold")] == [nodes, gold]
    assert [name for name, _ in admitted.values()] == ["restricted-v2"] * 3
    assert scc.usable("skein-node", release).keys() == {"restricted-v2", nodes, gold}
    for account in ("skein-controller", "skein-waf", "skein-secrets"):
        assert scc.usable(account, release).keys() == {"restricted-v2"}
    if gold == OWN:
        own, = find(release, "SecurityContextConstraints").values()
        assert ("NET_ADMIN" in own["allowedCapabilities"]) == ("virtualAddress" in values)
        assert ("hostPath" in own["volumes"]) == own["allowHostDirVolumePlugin"] == ("hostPath" in values)
        assert not {"users", "groups"} & own.keys()
    assert find(release, "IngressClass")["skein"]["metadata"]["annotations"] == {
        "ingressclass.kubernetes.io/is-default-class": "false"}


@pytest.mark.parametrize("values, name, fields", [
    ("strategy=LoadBalancer", "restricted-v2", {"runAsUser", "fsGroup"}),
    (f"{HOST},runAsUser=null", "hostnetwork-v2", {"allowPrivilegeEscalation"}),
    (f"{HOST},openshift.enabled=true", "restricted-v2", {"allowHostNetwork", "allowHostPorts"}),
    (f"{HOST},openshift.enabled=true,node.virtualAddress=192.0.2.10/24,storage.hostPath=/srv", "hostnetwork-v2",
     {"allowedCapabilities", "volumes"})])
def test_a_lesser_scc_refuses_the_nodes(values, name, fields):
    pod = workloads(render(values))["skein"]["spec"]["template"]["spec"]
    assert scc.objections(scc.STOCK[name], pod) == fields
    assert not scc.objections(scc.STOCK["privileged"], pod)


@pytest.mark.timing
@pytest.mark.parametrize("values, first", [
    ("node.replicas=1,storage.persistent=false", 150), (HOST, 160),
    (f"{HOST},node.virtualAddress={NETWORK}.179/24", 170)], ids=["pods", "host", "address"])
def test_the_pods_run_with_the_ids_that_admission_assigns(kube, make_ns, ns, pods, tmp_path, values, first):
    system, host = make_ns(), f"route{first}.test"
    release = render(values, rf"routerName={system},waf.enabled=true,node.settings.node\.joinWait=1s",
                     flags=[PROFILE], namespace=system)
    made = [item for item in release if item["kind"] != "SecurityContextConstraints"]
    try:
        kube.apply(*made, *objects.service(ns, "web", pods[0]), objects.route(ns, "web", host))
        admitted = {re.sub("-[0-9a-f]{8}$", "", name): scc.admit(kube.call("GET", kube.path(
            item["kind"], name, system, item["apiVersion"])).json(), release)[1]
            for name, item in workloads(release).items()}
        with Runner(kube, tmp_path) as runner:
            runner.publish(system, {}, [])

            def job_succeeds():
                pod = runner.start(admitted["skein-secrets"], 0, f"{NETWORK}.{first}")
                until(lambda: pod.process.poll() is not None, "the Job ends", 60)
                pod.kill()
                assert pod.process.returncode == 0, pod.log()
                return True

            until(job_succeeds, "the Job completes", 60, pause=0.5)
            nodes = start_nodes(runner, admitted["skein"], first + 1)
            runner.start(admitted["skein-waf"], 0, f"{NETWORK}.{first + 2}").wait_ready()
            controller = runner.start(admitted["skein-controller"], 0, f"{NETWORK}.{first + 3}").wait_ready()
            wait_served(nodes, host)
            wait_status(kube, "Route", "web", ns, f'"routerName": "{system}"')
            if "virtualAddress" in values:
                until(lambda: client.request(80, "GET", "/", headers={"Host": host},
                                             host=f"{NETWORK}.179").status == 200, "the address serves", 60)
            assert not re.search("forbidden", controller.log(), re.I)
    finally:
        for item in made:
            if item["kind"] in ("IngressClass", "GatewayClass", "VirtualAddress"):
                kube.delete(item["kind"], item["metadata"]["name"])
