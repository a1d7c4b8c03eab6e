"""A Kubernetes cluster of several machines, each with containerd, a kubelet and kube-proxy in its own namespaces.

It extends the control plane of tests/kube/lab.py. A small name server stands in for cluster DNS.
"""

import json
import os
import pathlib
import subprocess
import threading
import time

import image
import lab
import protection
from support import name_server
from support.wait import SLOW, Hopeless, until

GATEWAY = "10.245.0.1"
API_SERVICE = "10.96.0.1"
SOCKET = "/run/containerd/containerd.sock"
CONTAINERD = f"""
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{image.BUSYBOX}"
disable_cgroup = true
disable_apparmor = true
disable_hugetlb_controller = true
restrict_oom_score_adj = true
cni = {{bin_dir = "/usr/lib/cni", conf_dir = "/var/lib/cni-config"}}
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
options = {{BinaryName = "/var/lib/runc-rootless"}}
"""
KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",
    "containerRuntimeEndpoint": f"unix://{SOCKET}", "volumePluginDir": "/var/lib/volume-plugins",
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
    "clusterDNS": [GATEWAY], "clusterDomain": "cluster.local", "resolvConf": "", "makeIPTablesUtilChains": False,
    "cgroupsPerQOS": False, "enforceNodeAllocatable": [], "oomScoreAdj": 0, "failCgroupV1": False, "failSwapOn": False,
    "localStorageCapacityIsolation": False, "evictionHard": {"memory.available": "0%"},
    "imageGCHighThresholdPercent": 100, "featureGates": {"KubeletInUserNamespace": True},
}
# The machine keeps the /proc of the lab, because a new one would lack the protection.
ENTER = """
mount -n -t tmpfs tmpfs /run
mount -n --bind lib /var/lib
mount -n --bind log /var/log
mount -n --make-rshared /
hostname "$NAME"
ip link add eth0 type veth peer name "$NAME" netns $PPID
ip address add "$ADDRESS/24" dev eth0
ip link set eth0 up
ip link set lo up
ip route add default via "$GATEWAY"
echo 1 >/proc/sys/net/ipv4/ip_forward
echo entered
exec sleep infinity
"""


def ip(*commands):
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands) + "\n", text=True, check=True)


class Machine:
    def __init__(self, cluster, number):
        self.name, self.address = f"machine-{number}", f"10.245.0.{10 + number}"
        self.cluster, self.folder = cluster, cluster.folder / self.name
        subnet = f"10.246.{number}.0/24"
        for name in ("lib/cni-config", "log"):
            (self.folder / name).mkdir(parents=True)
        (self.folder / "containerd.toml").write_text(CONTAINERD)
        (self.folder / "kubelet.json").write_text(json.dumps(KUBELET))
        (self.folder / "lib/runc-rootless").write_text('#!/bin/sh\nexec runc --rootless=true "$@"\n')
        (self.folder / "lib/runc-rootless").chmod(0o755)
        (self.folder / "lib/cni-config/lab.conflist").write_text(json.dumps({
            "cniVersion": "0.4.0", "name": "lab", "plugins": [
                {"type": "ptp", "ipam": {"type": "host-local", "subnet": subnet, "routes": [{"dst": "0.0.0.0/0"}]}}]}))
        self.holder = subprocess.Popen(
            ["unshare", "--net", "--mount", "--uts", "sh", "-ec", ENTER], cwd=self.folder, stdout=subprocess.PIPE,
            env={**os.environ, "NAME": self.name, "ADDRESS": self.address, "GATEWAY": GATEWAY})
        assert self.holder.stdout.readline() == b"entered\n"
        ip(f"link set {self.name} master machines up", f"route add {subnet} via {self.address}")
        self.enter = ["nsenter", f"--target={self.holder.pid}", "--net", "--mount", "--uts", protection.__file__]

    def run(self, *command):
        result = subprocess.run([*self.enter, *command], capture_output=True, text=True, check=False)
        assert result.returncode == 0, result.stderr
        return result.stdout

    def start(self, archives, proxy_mode):
        def spawn(name, *args):
            self.cluster.spawn(f"{self.name}-{name}", *self.enter, lab.program(name), *args)

        spawn("containerd", "--config", self.folder / "containerd.toml")
        until(lambda: self.run("test", "-S", SOCKET) == "", "containerd listens", 60, pause=0.2)
        for archive in archives:
            self.run("ctr", "-n", "k8s.io", "images", "import", archive)
        self.run("ctr", "-n", "k8s.io", "images", "tag", f"{image.SKEIN}:1", f"{image.SKEIN}:2")
        kubeconfig = f"--kubeconfig={self.cluster.kubeconfig}"
        spawn("kubelet", kubeconfig, "--config", self.folder / "kubelet.json", "--node-ip", self.address)
        spawn("kube-proxy", kubeconfig, f"--proxy-mode={proxy_mode}", "--cluster-cidr=10.246.0.0/16",
              "--oom-score-adj=0", "--conntrack-max-per-core=0", "--conntrack-tcp-timeout-established=0",
              "--conntrack-tcp-timeout-close-wait=0")


class Cluster:
    """Create it in the private namespaces. Its processes end with them."""

    def __init__(self, folder, archives, size=2):
        assert not protection.problems(), protection.problems()
        self.folder, self.archives, self.machines, self.processes = pathlib.Path(folder), archives, [], {}
        ip("link set lo up", "link add machines address 02:00:00:00:00:01 type bridge",
           f"address add {GATEWAY}/24 dev machines", "link set machines up")
        pathlib.Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        (self.folder / "hosts").write_text("127.0.0.1 localhost\n")
        subprocess.run(["mount", "-n", "--bind", self.folder / "hosts", "/etc/hosts"], check=True)
        self.kube = kube = lab.Kube(self.folder)
        kube.leaf = kube.pki.leaf(lab.API_HOST, API_SERVICE, label="api-service")
        self.kubeconfig = kube.start().kubeconfig()
        common = (f"--kubeconfig={self.kubeconfig}", "--leader-elect=false", "--secure-port=0")
        self.spawn("scheduler", lab.program("kube-scheduler"), *common)
        self.spawn("manager", lab.program("kube-controller-manager"), *common, f"--root-ca-file={kube.ca}",
                   f"--service-account-private-key-file={kube.leaf.key}",
                   f"--flex-volume-plugin-dir={self.folder}/plugins")
        threading.Thread(target=self._serve_names, daemon=True).start()
        self.add_machines(size)

    def add_machines(self, count, proxy_mode="nftables"):
        for _ in range(count):
            machine = Machine(self, len(self.machines))
            self.machines.append(machine)
            with open(self.folder / "hosts", "a") as hosts:
                hosts.write(f"{machine.address} {machine.name}\n")
            machine.start(self.archives, proxy_mode)
        for machine in self.machines:
            self.wait(lambda: not self.kube.get("Node", machine.name)["spec"].get("taints"), f"{machine.name} is ready")

    def spawn(self, name, *command):
        self.processes[name] = lab._spawn(self.folder / f"{name}.log", *command)

    def wait(self, check, what, timeout=300):
        def checked():
            for name, process in self.processes.items():
                if process.poll() is not None:
                    raise Hopeless(f"{name} ended\n{(self.folder / f'{name}.log').read_text()[-3000:]}")
            return check()

        return until(checked, what, timeout, pause=0.5)

    def tool(self, name, *args):
        """Runs helm or kubectl as the administrator."""
        result = subprocess.run([lab.program(name), *args], capture_output=True, text=True, check=False,
                                timeout=300 * SLOW, env={"HOME": str(self.folder), "KUBECONFIG": self.kubeconfig})
        assert result.returncode == 0, result.stdout + result.stderr
        return result.stdout

    def _serve_names(self):
        server = name_server.NameServer(GATEWAY)
        while True:
            slices, script = self.kube.list("EndpointSlice"), {}
            for service in self.kube.list("Service"):
                name, namespace = service["metadata"]["name"], service["metadata"]["namespace"]
                addresses = {service["spec"].get("clusterIP", "None")} - {"None"} or {
                    endpoint["addresses"][0] for item in slices for endpoint in item["endpoints"] or []
                    if item["metadata"]["namespace"] == namespace and endpoint["conditions"]["ready"]
                    and item["metadata"]["labels"]["kubernetes.io/service-name"] == name}
                if addresses:
                    script[f"{name}.{namespace}.svc.cluster.local"] = {
                        name_server.A: name_server.Reply([name_server.address(one) for one in sorted(addresses)])}
            server.script = script
            time.sleep(1)
