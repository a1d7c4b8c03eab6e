"""What a user does with the chart, while clients send requests."""

import contextlib
import json
import time

import image
import lab
import objects
from machines import ip
from support import client

CHART = str(image.TOP / "deploy/helm/skein")
HOST, INTERNAL_HOST = "app.example.com", "internal.example.com"
OUTAGE_MAX_S = 5
# After a kill, the kubelet decides how soon a container starts. A node that waited for peers would take 45 s.
KILLED_OUTAGE_MAX_S = 20


def get(address, host):
    return client.request(80, "GET", "/", headers={"Host": host}, host=address).status


class Release:
    """The release `skein` in a namespace of its own, and an Ingress that it serves."""

    def __init__(self, cluster, namespace, level):
        self.cluster, self.kube, self.namespace = cluster, cluster.kube, namespace
        self.kube.namespace(namespace, **{"pod-security.kubernetes.io/enforce": level})
        self.kube.apply(*objects.service(namespace, "web", lab.Pod("web")), objects.ingress(namespace, "web", HOST))

    def kubectl(self, *args):
        return self.cluster.tool("kubectl", "-n", self.namespace, *args)

    def helm(self, *args):
        return self.cluster.tool("helm", "-n", self.namespace, *args)

    def upgrade(self, *values):
        # Without cgroups, the kubelet can panic when it tries to resize a pod that was deleted by force.
        self.helm("upgrade", "--install", "--reset-then-reuse-values", "skein", CHART,
                  "--set=node.resources.requests=null", *values)

    def install(self, *values):
        self.upgrade(f"--set=image.repository={image.SKEIN},image.pullPolicy=Never", "--set-string=image.tag=1",
                     *values)

    def uninstall(self):
        self.helm("uninstall", "skein")
        self.kube.delete("Ingress", None, self.namespace)
        self.cluster.wait(lambda: not self.kube.list("Pod", self.namespace), "all pods are gone")

    def pods(self, component="node"):
        return [pod for pod in self.kube.list("Pod", self.namespace)
                if pod["metadata"]["labels"]["app.kubernetes.io/component"] == component]

    def wait_pods(self, count, without=(), restarts=0):
        """Waits until `count` node pods are ready and form one cluster, and the pods `without` are gone."""
        def check():
            pods = self.pods()
            assert len(pods) == count
            assert not {pod["metadata"]["uid"] for pod in pods} & {pod["metadata"]["uid"] for pod in without}
            for pod in pods + self.pods("controller"):
                assert "deletionTimestamp" not in pod["metadata"]
                assert [item["ready"] for item in pod["status"].get("containerStatuses", [])] == [True], pod["status"]
            members = json.loads(self.kubectl("exec", "service/skein-admin", "--", "skeinctl", "cluster", "-o", "json"))
            # A pod with an emptyDir is a new member, and its predecessor is still listed.
            states = [item["state"] for item in members["members"] if item["state"] != "left"]
            return states == ["alive"] * count and pods

        pods = self.cluster.wait(check, f"{count} nodes are ready", 180 + 90 * count)
        assert restarts in (None, sum(pod["status"]["containerStatuses"][0]["restartCount"] for pod in pods))
        return pods

    def wait_served(self, addresses, host=HOST):
        for address in addresses:
            self.cluster.wait(lambda: get(address, host) == 200,
                              f"{address} serves {host}")

    def wait_status(self, name, addresses):
        self.cluster.wait(lambda: sorted(addresses) == sorted(
            item["ip"] for item in self.kube.get("Ingress", name, self.namespace)["status"]["loadBalancer"]
            .get("ingress", [])), f"the Ingress {name} reports {addresses}")


@contextlib.contextmanager
def under_load(what, addresses, may_refuse=False):
    """Each address gets one client with a new connection for each request, and one that keeps its connection.

    Like a browser, the second one repeats a request if it finds its idle connection closed.
    """
    def watch(address, keep_alive):
        times = [time.monotonic()]

        def expect(answer):
            times.append(time.monotonic())
            return answer.status == 200

        return times, client.Load([80], HOST, clients=1, pause=0.02, expect=expect, address=address,
                                  keep_alive=keep_alive, failover=keep_alive)

    clients = [watch(address, keep_alive) for address in addresses for keep_alive in (False, True)]
    with contextlib.ExitStack() as stack:
        for _, load in clients:
            stack.enter_context(load)
        yield
    end = time.monotonic()
    gap = max(later - earlier for times, _ in clients for earlier, later in zip(times, [*times[1:], end]))
    lost = [failure for _, load in clients for failure in load.lost]
    print(f"== {what}: {len(lost)} of {sum(load.sent for _, load in clients)} requests failed, "
          f"{sum(load.repeated for _, load in clients)} repeated, longest time without a response {gap:.2f} s, "
          f"in {end - clients[0][0][0]:.0f} s", flush=True)
    assert not [failure for failure in lost if not may_refuse or failure.startswith("<")], sorted(set(lost))
    assert gap < (KILLED_OUTAGE_MAX_S if may_refuse else OUTAGE_MAX_S)


def add_volumes(release, count):
    """Stands in for a provisioner. The volumes put the pods on the machines in turn."""
    for number in range(count):
        machine = release.cluster.machines[number % len(release.cluster.machines)]
        (machine.folder / f"lib/volume-{number}").mkdir()
        release.kube.call("POST", "/api/v1/persistentvolumes", objects.make(
            "PersistentVolume", None, f"volume-{number}", spec={
                "capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"],
                "local": {"path": f"/var/lib/volume-{number}"},
                "claimRef": {"namespace": release.namespace, "name": f"data-skein-{number}"},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [
                    {"key": "kubernetes.io/hostname", "operator": "In", "values": [machine.name]}]}]}}}))


def add_balancer(release, service, network):
    """Stands in for a load balancer: one address for each machine, routed to that machine's kube-proxy."""
    routes = {f"{network}.{number}": machine.address for number, machine in enumerate(release.cluster.machines, 1)}
    ip(*(f"route add {address} via {machine}" for address, machine in routes.items()))
    release.kube.patch("Service", service, release.namespace,
                       {"status": {"loadBalancer": {"ingress": [{"ip": address} for address in routes]}}})
    return list(routes)


def load_balancer(cluster):
    release = Release(cluster, "balanced", "restricted")
    add_volumes(release, 6)
    release.install("--set-json=extraIngressClasses=" + json.dumps([
        {"name": "internal", "httpPort": 8080, "httpsPort": 8443}]))
    addresses = add_balancer(release, "skein", "10.247.0")
    release.wait_pods(3)
    release.wait_served(addresses)
    release.wait_status("web", addresses)

    internal = add_balancer(release, "skein-ingress-internal", "10.247.1")
    release.kube.apply(objects.ingress(release.namespace, "internal", INTERNAL_HOST, class_name="internal"))
    release.wait_served(internal, INTERNAL_HOST)
    release.wait_status("internal", internal)
    assert get(addresses[0], INTERNAL_HOST) == get(internal[0], HOST) == 404

    with under_load("scale from 3 to 6", addresses):
        release.upgrade("--set=node.replicas=6")
        pods = release.wait_pods(6)
    with under_load("upgrade of 6 pods", addresses):
        release.upgrade("--set-string=image.tag=2")
        release.wait_pods(6, without=pods)
    release.uninstall()


def restart_in_all_ways(release, addresses, where):
    count = len(addresses)
    pods = release.wait_pods(count)
    release.wait_served(addresses)
    release.wait_status("web", addresses)
    with under_load(f"rollout restart {where}", addresses):
        release.kubectl("rollout", "restart", "daemonset/skein")
        pods = release.wait_pods(count, without=pods)
    with under_load(f"upgrade {where}", addresses):
        release.upgrade(f"--set-string=image.tag={count % 2 + 1}")
        pods = release.wait_pods(count, without=pods)
    with under_load(f"deleted pod {where}", addresses):
        release.kube.delete("Pod", pods[0]["metadata"]["name"], release.namespace)
        pods = release.wait_pods(count, without=pods[:1])
    with under_load(f"killed container {where}", addresses, may_refuse=True):
        machine, = [machine for machine in release.cluster.machines if machine.name == pods[0]["spec"]["nodeName"]]
        container = pods[0]["status"]["containerStatuses"][0]["containerID"]
        machine.run("ctr", "-n", "k8s.io", "tasks", "kill", "--signal=KILL", container.partition("://")[2])
        release.cluster.wait(lambda: container not in [
            pod["status"]["containerStatuses"][0]["containerID"] for pod in release.pods()], "the container restarts")
        release.wait_pods(count, restarts=1)
    with under_load(f"pod deleted by force {where}", addresses, may_refuse=True):
        release.kubectl("delete", "pod", pods[0]["metadata"]["name"], "--force", "--grace-period=0")
        release.wait_pods(count, without=pods[:1])


def refuse_upgrade(release, address):
    """The new pod needs an address that overlaps the old one's. It must not become ready by the old pod's responses."""
    old, = release.pods()

    def has_failed_twice():
        new, = [pod for pod in release.pods() if pod["metadata"]["uid"] != old["metadata"]["uid"]] or [{"status": {}}]
        return any(item["restartCount"] > 0 and not item["ready"] and "waiting" in item["state"]
                   for item in new["status"].get("containerStatuses", []))

    with under_load("refused upgrade on the only machine", [address]):
        release.upgrade(rf"--set=node.settings.listen\.http={address}:80")
        release.cluster.wait(has_failed_twice, "the new pod fails")
        release.helm("rollback", "skein")
        assert release.wait_pods(1)[0]["metadata"]["uid"] == old["metadata"]["uid"]


def host_network(cluster):
    release = Release(cluster, "hosted", "privileged")
    addresses = [machine.address for machine in cluster.machines]
    release.kubectl("label", "node", cluster.machines[0].name, "router=yes")
    release.install("--set=strategy=HostNetwork", "--set-string=node.nodeSelector.router=yes")
    restart_in_all_ways(release, addresses[:1], "on the only machine")
    refuse_upgrade(release, addresses[0])
    release.kubectl("label", "node", cluster.machines[1].name, "router=yes")
    restart_in_all_ways(release, addresses, "with two machines")
    release.uninstall()
