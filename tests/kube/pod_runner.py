"""Runs the container of a pod template as a process, in place of a kubelet.

Each pod has network and mount namespaces of its own, with the template's user, capabilities, sysctls, variables and
volumes. A hosts file stands in for cluster DNS. Image, seccomp profile and resource limits are not applied.
"""

import base64
import contextlib
import http.client
import itertools
import os
import pathlib
import re
import shutil
import ssl
import struct
import subprocess

from support.cluster import BIN
from support.wait import SLOW, Hopeless, until

NETWORK = "10.245.0"
_links = itertools.count()
_CAPABILITIES = {"NET_BIND_SERVICE": 10, "NET_ADMIN": 12, "NET_RAW": 13}
_EFFECTIVE_V2 = 0x02000001  # the header of a file's capabilities, as `setcap ...=ep` writes it
# The pod's end of the link is created here, and the other end is handed to the test's namespace.
_ENTER = """
ip link add eth0 type veth peer name "$LINK" netns $PPID
nsenter --target $PPID --net ip link set "$LINK" master pods up
ip address add "$ADDRESS/24" dev eth0
ip link set eth0 up
ip link set lo up
ip route add default via "${ADDRESS%.*}.1"
for pair in $SYSCTLS; do echo "${pair#*=}" > "/proc/sys/${pair%=*}"; done
mount -n --bind ../hosts /etc/hosts
mount -n --bind /dev/null /etc/resolv.conf
mount -n --bind "$PROGRAM" run/program
mount -nc --rbind run /run
mount -nc --bind var/lib /var/lib
cd /
exec "$@"
"""


class Runner(contextlib.ExitStack):
    """Owns the pod network. Leaving the context kills the pods and prints the ends of their logs."""

    def __init__(self, kube, folder):
        super().__init__()
        self.kube, self.folder = kube, folder
        subprocess.run(["ip", "-batch", "-"], check=True, text=True, input=(
            f"link add pods address 02:00:00:00:00:01 type bridge\naddress add {NETWORK}.1/24 dev pods\n"
            "link set pods up\n"))
        self.callback(subprocess.run, ["ip", "link", "delete", "pods"], check=True)

    def publish(self, namespace, labels, addresses):
        """Resolves the Services that select these labels, for pods that are not ready yet."""
        lines = []
        for service in self.kube.list("Service", namespace):
            spec = service["spec"]
            if spec.get("selector") and spec["selector"].items() <= labels.items():
                headless = addresses if spec.get("publishNotReadyAddresses") else []
                lines += [f"{address} {service['metadata']['name']}.{namespace}.svc\n"
                          for address in (headless if spec["clusterIP"] == "None" else addresses[:1])]
        (self.folder / "hosts").write_text("".join(lines))
        (self.folder / "hosts").chmod(0o644)

    def start(self, workload, number, address):
        subprocess.run(["ip", "neigh", "flush", "dev", "pods"], check=True)
        pod = RunningPod(self, workload, number, address)
        self.callback(lambda: print(pod.log()[-3000:]))
        self.callback(pod.kill)
        return pod


class RunningPod:
    def __init__(self, runner, workload, number, address):
        self.spec, self.address = workload["spec"]["template"]["spec"], address
        self.container, = self.spec["containers"]
        self.name = f"{workload['metadata']['name']}-{number}"
        self.root, self.link = runner.folder / self.name, f"pod{next(_links)}"
        self._make_volumes(runner.kube, workload["metadata"]["namespace"])
        fields = {"status.podIP": address, "metadata.name": self.name, "spec.nodeName": f"machine-{number}.example.com",
                  "metadata.labels['topology.kubernetes.io/zone']": ["a", "b", ""][number % 3]}
        env = {item["name"]: item.get("value") or fields[item["valueFrom"]["fieldRef"]["fieldPath"]]
               for item in self.container.get("env", [])}
        args = [re.sub(r"\$\((\w+)\)", lambda match: env[match[1]], arg) for arg in self.container["args"]]
        security = self.spec["securityContext"]
        added = self.container["securityContext"]["capabilities"].get("add", [])
        capabilities = ",".join(["-all", *(f"+{name.lower()}" for name in added)])
        program = os.path.join(BIN, self.container["command"][0].removesuffix("-host").removesuffix("-vip"))
        command = ["/run/program", *args]
        if not self.container["securityContext"]["allowPrivilegeEscalation"]:
            # As under a runtime, the process that starts the file has only the added capabilities, and gains no other.
            command = ["--no-new-privs", "env", *command]
            if added:
                program = shutil.copy(program, self.root / "program")
                permitted = sum(1 << _CAPABILITIES[name] for name in added)
                os.setxattr(program, "security.capability", struct.pack("<5I", _EFFECTIVE_V2, permitted, 0, 0, 0))
        env.update(
            PATH=os.environ["PATH"], LINK=self.link, ADDRESS=address, PROGRAM=str(program),
            SYSCTLS=" ".join(f"{item['name'].replace('.', '/')}={item['value']}"
                             for item in security.get("sysctls", [])),
            KUBERNETES_SERVICE_HOST=runner.kube.host, KUBERNETES_SERVICE_PORT=str(runner.kube.port))
        with open(self.root / "log", "wb") as log:
            self.process = subprocess.Popen(
                ["unshare", "--net", "--mount", "sh", "-ec", _ENTER, "sh", "setpriv", "--pdeathsig=KILL",
                 f"--reuid={security['runAsUser']}", f"--regid={security.get('runAsGroup', 0)}",
                 f"--groups={security['fsGroup']}", f"--inh-caps={capabilities}", f"--ambient-caps={capabilities}",
                 *command],
                cwd=self.root, env=env, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def _mount(self, path, files, file_mode=0o644, mode=0o755):
        folder = self.root
        for part in pathlib.Path(path).parts[1:]:
            folder /= part
            folder.mkdir(parents=True, exist_ok=True)
            folder.chmod(0o755)
        os.chown(folder, 0, self.spec["securityContext"]["fsGroup"])
        folder.chmod(0o2000 | mode)
        for name, content in files.items():
            (folder / name).write_bytes(content)
            (folder / name).chmod(file_mode)

    def _make_volumes(self, kube, namespace):
        self._mount("/run", {"program": b""})
        self._mount("/var/lib", {})
        secrets = {volume["name"]: volume.get("secret") for volume in self.spec.get("volumes", [])}
        config_maps = {volume["name"]: volume.get("configMap") for volume in self.spec.get("volumes", [])}
        for mount in self.container.get("volumeMounts", []):
            if secret := secrets.get(mount["name"]):
                data = kube.get("Secret", secret["secretName"], namespace)["data"]
                files = {name: base64.b64decode(content) for name, content in data.items()}
                self._mount(mount["mountPath"], files, secret["defaultMode"])
            elif config_map := config_maps.get(mount["name"]):
                data = kube.get("ConfigMap", config_map["name"], namespace)["data"]
                self._mount(mount["mountPath"], {name: text.encode() for name, text in data.items()})
            else:
                self._mount(mount["mountPath"], {}, mode=0o775)
        if self.spec.get("automountServiceAccountToken", True):
            self._mount("/run/secrets/kubernetes.io/serviceaccount", {
                "token": kube.token(self.spec["serviceAccountName"], namespace).encode(),
                "ca.crt": pathlib.Path(kube.ca).read_bytes(), "namespace": namespace.encode()})

    def log(self):
        return (self.root / "log").read_text(errors="replace")

    def port(self, wanted):
        ports = self.container.get("ports", [])
        return next((port["containerPort"] for port in ports if port["name"] == wanted), wanted)

    def probe(self, kind, path=None):
        """The HTTP status. Like a kubelet, this client has no credential and does not verify the certificate."""
        if self.process.poll() is not None:
            raise Hopeless(f"{self.name} ended with {self.process.returncode}\n{self.log()[-3000:]}")
        get = self.container[f"{kind}Probe"]["httpGet"]
        target = (self.address, self.port(get["port"]))
        connection = (http.client.HTTPConnection(*target, timeout=10 * SLOW) if get["scheme"] == "HTTP" else
                      http.client.HTTPSConnection(*target, timeout=10 * SLOW, context=ssl._create_unverified_context()))
        with contextlib.closing(connection):
            connection.request("GET", path or get["path"])
            return connection.getresponse().status

    def wait_ready(self):
        until(self.log, f"{self.name} starts", 60)
        until(lambda: self.probe("liveness") == self.probe("readiness") == 200, f"{self.name} is ready", 90)
        return self

    def kill(self):
        self.process.kill()
        self.process.wait()
        # The namespace may outlive the process, and would still answer ARP requests for its address.
        subprocess.run(["ip", "link", "delete", self.link], capture_output=True, check=False)
