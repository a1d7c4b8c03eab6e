"""A Kubernetes control plane, pods, Skein nodes and the controller, all inside a private network namespace.

No kubelet runs. A pod is a server of this process on an address in 10.244.0.0/16, and tests write the EndpointSlices.
"""

import contextlib
import copy
import http.client
import http.server
import itertools
import json
import os
import pathlib
import shutil
import socket
import socketserver
import ssl
import subprocess
import threading

import yaml

from support import client, process_logs
from support.api import Api
from support.cluster import BIN, TOP, Cluster
from support.pki import Pki
from support.ports import free_port
from support.wait import SLOW, Hopeless, until

SKEIN_KUBE = os.path.join(BIN, "skein-kube")
API_HOST = "10.244.0.1"
ADMIN_TOKEN = "lab-admin"
GATEWAY = "gateway.networking.k8s.io/v1"
RBAC = "rbac.authorization.k8s.io/v1"
CUSTOM = {"Route": "route.openshift.io/v1", "Middleware": "traefik.io/v1alpha1", **dict.fromkeys(
    ("GatewayClass Gateway ListenerSet HTTPRoute GRPCRoute TLSRoute TCPRoute UDPRoute ReferenceGrant "
     "BackendTLSPolicy").split(), GATEWAY)}
OWN_CRDS = {item["spec"]["names"]["kind"]: item for item in (
    yaml.load(path.read_text(), yaml.CSafeLoader) for path in pathlib.Path(TOP, "deploy/helm/skein/crds").iterdir())}
VERSIONS = {
    **CUSTOM,
    **dict.fromkeys(OWN_CRDS, "skein.dev/v1alpha1"),
    **dict.fromkeys(["Role", "RoleBinding", "ClusterRole", "ClusterRoleBinding"], RBAC),
    **dict.fromkeys(["Ingress", "IngressClass", "NetworkPolicy"], "networking.k8s.io/v1"),
    **dict.fromkeys(["Deployment", "DaemonSet", "StatefulSet"], "apps/v1"),
    "EndpointSlice": "discovery.k8s.io/v1",
    "Lease": "coordination.k8s.io/v1",
    "PodDisruptionBudget": "policy/v1",
    "CustomResourceDefinition": "apiextensions.k8s.io/v1",
}
CLUSTER_WIDE = {"Namespace", "IngressClass", "GatewayClass", "ClusterRole", "ClusterRoleBinding",
                "CustomResourceDefinition"}


def program(name):
    """The path of a program in SKEIN_KUBE_BIN or on PATH, or None."""
    return shutil.which(name, path=os.environ.get("SKEIN_KUBE_BIN", "")) or shutil.which(name)


def unavailable(programs=("etcd", "kube-apiserver", "helm")):
    """Why the lab cannot run on this machine, or None."""
    missing = [name for name in programs if not program(name)]
    if missing:
        return (f"{' and '.join(missing)} not found: run `micromamba create -p DIR -c conda-forge kubernetes-server "
                "kubernetes-client kubernetes-helm etcd` and set SKEIN_KUBE_BIN=DIR/bin")
    if subprocess.run(["unshare", "--net", "true"], capture_output=True, check=False).returncode:
        return "cannot create a network namespace: run as root"
    return None


def plural(kind):
    if kind in OWN_CRDS:
        return OWN_CRDS[kind]["spec"]["names"]["plural"]
    name = kind.lower()
    return name + "es" if name.endswith("s") else name[:-1] + "ies" if name.endswith("cy") else name + "s"


def crd(kind, version=None):
    """A definition that accepts any content. Unlike the upstream ones, it fills in no defaults."""
    group, _, usual = CUSTOM[kind].partition("/")
    return {
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural(kind)}.{group}",
                     "annotations": {"api-approved.kubernetes.io": "unapproved, for tests"}},
        "spec": {"group": group, "names": {"kind": kind, "plural": plural(kind)},
                 "scope": "Cluster" if kind in CLUSTER_WIDE else "Namespaced",
                 "versions": [{"name": version or usual, "served": True, "storage": True,
                               "subresources": {"status": {}},
                               "schema": {"openAPIV3Schema": {"type": "object",
                                                              "x-kubernetes-preserve-unknown-fields": True}}}]},
    }


def _spawn(log_path, *command, env=None):
    """Starts a process that ends with this one at the latest."""
    with open(log_path, "ab") as log:
        process = subprocess.Popen(["setpriv", "--pdeathsig", "KILL", *map(str, command)], stdin=subprocess.DEVNULL,
                                   stdout=log, stderr=log, env={**os.environ, **(env or {})})
    return process_logs.watch(process, log_path)


class Kube:
    """etcd, kube-apiserver and an administrator's client. Create it inside support.netns.private_network()."""

    def __init__(self, folder):
        self.folder = pathlib.Path(folder)
        self.pki = Pki(folder)
        self.ca = self.pki.authority().cert
        self.leaf = self.pki.leaf(API_HOST, "api.test")
        self.host, self.port, self.etcd_port = API_HOST, free_port(), free_port()
        self._etcd_url = f"http://127.0.0.1:{self.etcd_port}"
        self.url = f"https://{API_HOST}:{self.port}"
        self.context = ssl.create_default_context(cafile=self.ca)
        self.context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        self._local = threading.local()
        self._etcd = self._server = None

    def start(self):
        subprocess.run(["ip", "address", "add", f"{API_HOST}/16", "dev", "lo"], check=True)
        (self.folder / "tokens").write_text(f"{ADMIN_TOKEN},admin,1,system:masters\n")
        self._etcd = _spawn(self.folder / "etcd.log", program("etcd"), "--data-dir", self.folder / "etcd",
                            "--listen-client-urls", self._etcd_url, "--advertise-client-urls", self._etcd_url,
                            "--unsafe-no-fsync", "--heartbeat-interval=10", "--election-timeout=100")
        until(lambda: client.request(self.etcd_port, "GET", "/health").status == 200,
              "etcd is ready", 120)
        self.start_server()
        self.apply(*map(crd, CUSTOM), *OWN_CRDS.values())
        if folder := os.environ.get("SKEIN_KUBE_CRDS"):  # upstream definitions instead of the minimal ones
            subprocess.run([program("kubectl"), "--kubeconfig", self.kubeconfig(), "--cache-dir", self.folder, "apply",
                            "--server-side", "--force-conflicts", "-f", folder], check=True)
        return self.wait_served()

    def wait_served(self):
        """/readyz does not wait for the storage of custom kinds or for the allocator of Service addresses."""
        for kind in (*CUSTOM, *OWN_CRDS):
            until(lambda: self.call("GET", self.path(kind)), f"{kind} is served", 60)
        probe = {"metadata": {"name": "probe"}, "spec": {"ports": [{"port": 80}]}}
        until(lambda: self.call("POST", self.path("Service", None, "default"), probe, expect=(201, 409)),
              "Services get addresses", 60)
        self.delete("Service", "probe", "default")
        return self

    def start_server(self):
        self._server = _spawn(
            self.folder / "apiserver.log", program("kube-apiserver"), f"--etcd-servers={self._etcd_url}",
            f"--bind-address={API_HOST}", f"--advertise-address={API_HOST}", f"--secure-port={self.port}",
            f"--tls-cert-file={self.leaf.cert}", f"--tls-private-key-file={self.leaf.key}",
            f"--client-ca-file={self.ca}", f"--token-auth-file={self.folder}/tokens", "--authorization-mode=RBAC",
            "--service-cluster-ip-range=10.96.0.0/14", "--service-account-issuer=https://lab.invalid",
            f"--service-account-key-file={self.leaf.cert}", f"--service-account-signing-key-file={self.leaf.key}",
            "--enable-priority-and-fairness=false", env={"GOGC": "200"})

        def ready():
            if self._server.poll() is not None:
                raise Hopeless((self.folder / "apiserver.log").read_text()[-3000:])
            return self.call("GET", "/readyz")

        until(ready, "kube-apiserver is ready", 300, pause=0.1)

    def stop_server(self):
        self._server.kill()
        self._server.wait()

    def stop(self):
        for process in filter(None, (self._server, self._etcd)):
            process.kill()
            process.wait()

    def call(self, method, path, body=None, content_type="application/json", expect=(200, 201, 202), token=ADMIN_TOKEN):
        """One request on the calling thread's connection. expect=None accepts any status."""
        if not hasattr(self._local, "connection"):
            self._local.connection = http.client.HTTPSConnection(API_HOST, self.port, context=self.context, timeout=90)
        connection = self._local.connection
        while True:
            reused = connection.sock is not None
            try:
                connection.request(method, path, None if body is None else json.dumps(body).encode(),
                                   {"Authorization": f"Bearer {token}", "Content-Type": content_type})
                response = connection.getresponse()
                answer = client.Answer(response.status, response.headers, response.read())
                break
            except OSError:
                connection.close()
                if not reused:
                    raise
        assert expect is None or answer.status in expect, f"{method} {path}: {answer.status} {answer.text[:2000]}"
        return answer

    @staticmethod
    def path(kind, name=None, namespace=None, version=None):
        version = version or VERSIONS.get(kind, "v1")
        scope = f"/namespaces/{namespace}" if namespace and kind not in CLUSTER_WIDE else ""
        return f"/{'apis' if '/' in version else 'api'}/{version}{scope}/{plural(kind)}" + (f"/{name}" if name else "")

    def apply(self, *objects):
        """Creates or replaces objects, whose apiVersion is optional. Returns the last one as stored."""
        for item in objects:
            item = {"apiVersion": VERSIONS.get(item["kind"], "v1"), **item}
            path = self.path(item["kind"], item["metadata"]["name"], item["metadata"].get("namespace"),
                             item["apiVersion"])
            answer = self.call("PATCH", path + "?fieldManager=test&force=true", item, "application/apply-patch+yaml")
        return answer.json()

    def dry_run(self, item):
        """The response to a client that does not ask for field validation."""
        path = self.path(item["kind"], None, item["metadata"].get("namespace")) + "?dryRun=All&fieldValidation=Ignore"
        return self.call("POST", path, {"apiVersion": VERSIONS[item["kind"]], **item}, expect=None)

    @contextlib.contextmanager
    def lenient(self, kind):
        """Lets any spec of one of Skein's kinds reach the controller, as an outdated CRD can."""
        def install(definition, status):
            self.apply(definition)
            metadata = {"name": "probe", **({"namespace": "default"} if kind == "Policy" else {})}
            until(lambda: self.dry_run({"kind": kind, "metadata": metadata, "spec": {"typo": 1}}).status == status,
                  "the definition is in effect", 60)

        loose = copy.deepcopy(OWN_CRDS[kind])
        loose["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"] = {
            "type": "object", "x-kubernetes-preserve-unknown-fields": True}
        install(loose, 201)
        try:
            yield
        finally:
            install(OWN_CRDS[kind], 422)

    def get(self, kind, name, namespace=None):
        return self.call("GET", self.path(kind, name, namespace)).json()

    def list(self, kind, namespace=None):
        # With a limit the server reads etcd. Its cache would wait for a progress report that etcd 3.4.16 lacks.
        return self.call("GET", self.path(kind, None, namespace) + "?limit=1000000").json()["items"]

    def patch(self, kind, name, namespace, patch):
        """A merge patch. It goes to the status subresource if it has the key "status"."""
        path = self.path(kind, name, namespace) + ("/status" if "status" in patch else "")
        return self.call("PATCH", path, patch, "application/merge-patch+json").json()

    def delete(self, kind, name=None, namespace=None):
        """Without a name, deletes all objects of the kind in the namespace."""
        self.call("DELETE", self.path(kind, name, namespace), expect=(200, 202, 404))

    def namespace(self, name, **labels):
        self.apply({"kind": "Namespace", "metadata": {"name": name, "labels": labels}})
        return name

    def token(self, account, namespace):
        """A new token of an existing service account."""
        path = self.path("ServiceAccount", account, namespace) + "/token"
        return self.call("POST", path, {"spec": {}}).json()["status"]["token"]

    def kubeconfig(self, user=None, **cluster):
        """The path of a new kubeconfig file, by default the administrator's."""
        path = self.folder / f"kubeconfig-{free_port()}"
        path.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "lab",
            "contexts": [{"name": "lab", "context": {"cluster": "lab", "user": "lab"}}],
            "clusters": [{"name": "lab", "cluster": {"server": self.url, "certificate-authority": self.ca, **cluster}}],
            "users": [{"name": "lab", "user": user or {"token": ADMIN_TOKEN}}]}))
        return str(path)


class _PodHandler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def respond(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        headers = {name.lower(): ",".join(self.headers.get_all(name)) for name in self.headers}
        body = json.dumps({"pod": self.server.name, "method": self.command, "path": self.path, "headers": headers})
        head = f"HTTP/1.1 200 OK\r\nX-Pod: {self.server.name}\r\nContent-Length: {len(body)}\r\n\r\n"
        self.wfile.write((head + ("" if self.command == "HEAD" else body)).encode())

    do_GET = do_HEAD = do_POST = do_PUT = do_PATCH = do_DELETE = do_OPTIONS = respond


class Pod(socketserver.ThreadingTCPServer):
    """Responds with the JSON {pod, method, path, headers} and the header X-Pod. context: serve TLS."""

    daemon_threads = True
    request_queue_size = 128
    _numbers = itertools.count()

    def __init__(self, name, port=8080, context=None):
        number = next(self._numbers)
        self.name, self.ip, self.port = name, f"10.244.{1 + number // 250}.{1 + number % 250}", port
        super().__init__((self.ip, port), _PodHandler)
        if context:
            self.socket = context.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, request, client_address):
        """Routers may reset their connections."""

    def close(self):
        self.socket.shutdown(socket.SHUT_RDWR)
        self.shutdown()
        self.server_close()


class _UdpHandler(socketserver.BaseRequestHandler):
    def handle(self):
        self.request[1].sendto(self.server.name.encode(), self.client_address)


class UdpPod(socketserver.UDPServer):
    """The UDP side of a Pod, as a context manager. It responds to each datagram with the pod's name."""

    PORT = 9090

    def __init__(self, pod):
        self.name = pod.name
        super().__init__((pod.ip, self.PORT), _UdpHandler)
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def __exit__(self, *error):
        self.shutdown()
        self.server_close()


def ask_udp(address, port, timeout=0.5 * SLOW):
    """The response to one datagram of a new flow: a UdpPod's name, "closed", or None if there is none."""
    with socket.socket(type=socket.SOCK_DGRAM) as sock:
        sock.settimeout(timeout)
        sock.connect((address, port))
        sock.send(b"who")
        try:
            return sock.recv(100).decode()
        except ConnectionRefusedError:
            return "closed"
        except TimeoutError:
            return None


def run_controller(*flags):
    """Runs a skein-kube that ends by itself."""
    return subprocess.run([SKEIN_KUBE, *flags], capture_output=True, text=True, timeout=30 * SLOW, check=False)


class Controller:
    """A skein-kube process. `api` reaches its probes and metrics."""

    program = SKEIN_KUBE

    def __init__(self, folder, *flags, env=None):
        self.flags, self.env, self.process = flags, env, None
        self.api = Api(free_port())
        self.log_path = pathlib.Path(folder) / f"controller-{self.api.port}.log"

    def start(self):
        self.process = _spawn(self.log_path, self.program, "--listen", f"127.0.0.1:{self.api.port}", *self.flags,
                              env=self.env)
        return self

    def log(self):
        return self.log_path.read_text(errors="replace")

    def metric(self, name):
        if self.process.poll() is not None:
            raise Hopeless(f"skein-kube ended with {self.process.returncode}\n{self.log()[-4000:]}")
        return self.api.metric(f"skein_kube_{name}")

    def wait_synced(self, timeout=60.0):
        """Waits until it leads and has written everything that follows from what it has read."""
        until(lambda: self.metric("synced"), "the controller is in sync", timeout)
        return self

    def kill(self):
        self.process.kill()
        self.process.wait()
        self.process = None

    def stop(self):
        if self.process:
            process, self.process = self.process, None
            process.terminate()
            assert process.wait(30 * SLOW) == 0 and "runtime error:" not in self.log(), self.log()[-8000:]


class Tier(Cluster):
    """Nodes that also have an `https_port`."""

    controller = None

    def start(self):
        for node in self:
            node.https_port = free_port()
            self.start_node(node, [] if node is self[0] else [self[0].gossip_address])
        return self.wait_ready()

    @staticmethod
    def start_node(node, join=()):
        return node.start(join, ["--listen.https", f"127.0.0.1:{node.https_port}"])

    def server_flags(self):
        return [f"--server={node.url}" for node in self]

    def wait_response(self, host, path="/", status=200, pod=None):
        """Waits until every node responds with the status, from the pod if one is given."""
        def check(node):
            answer = node.get(host, path)
            assert answer.status == status and (pod is None or answer.headers["X-Pod"] == pod.name), answer
            return True

        for node in self.running():
            until(lambda: check(node), f"{node.name} responds to {host}{path} with {status}", 60)
