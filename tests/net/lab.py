"""Namespaces, a bridge between them, and what runs in them.

    br       the bridge; one port per namespace
    n1..n3   nodes: eth0 10.77.0.1..3, fd77::1..3
    or       the origin (nginx) and the gateway of the nodes: 10.77.0.254
    cl       the client: 10.77.0.100

The virtual addresses are 10.77.0.50 and fd77::50. Every namespace has a name of this process, so labs
do not meet. What is made ends with Lab.close(), whatever happened.
"""

import http.client
import json
import os
import shutil
import signal
import socket
import subprocess
import tempfile
import time

from support import process_logs

TOP = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
VIP = "10.77.0.50"
VIP6 = "fd77::50"
HOST = "lab.example.com"
GOSSIP_PORT = 7946
NOBODY = 65534
CAPABILITIES = "-all,+net_bind_service,+net_admin,+net_raw"


class LabError(Exception):
    """The lab itself does not work; says nothing about what is tested."""


def ip(space, *lines):
    """Several commands of ip(8) inside a namespace in one go."""
    result = subprocess.run(["ip", "-n", space, "-batch", "-"], input="\n".join(lines) + "\n", text=True,
                            capture_output=True, check=False)
    if result.returncode != 0:
        raise LabError(f"ip: {result.stderr.strip()} in {lines}")


def permitted():
    """Why no lab can be made here, or None."""
    if os.geteuid() != 0:
        return "needs root"
    for program in ("ip", "nft", "nsenter"):
        if shutil.which(program) is None:
            return f"needs {program}"
    name = f"sk{os.getpid()}-try"
    made = subprocess.run(["ip", "netns", "add", name], capture_output=True, text=True, check=False)
    if made.returncode != 0:
        return f"network namespaces are not permitted: {made.stderr.strip()}"
    try:
        for words in (["link", "add", "br0", "type", "bridge"],
                      ["link", "add", "v0", "type", "veth", "peer", "name", "v1"]):
            one = subprocess.run(["ip", "-n", name, *words], capture_output=True, text=True, check=False)
            if one.returncode != 0:
                return f"no bridges or pairs here: {one.stderr.strip()}"
        one = subprocess.run(["nsenter", f"--net=/run/netns/{name}", "nft", "add table inet t"],
                             capture_output=True, text=True, check=False)
        return None if one.returncode == 0 else f"no nftables here: {one.stderr.strip()}"
    finally:
        subprocess.run(["ip", "netns", "del", name], capture_output=True, check=False)


class _UnixConnection(http.client.HTTPConnection):
    def __init__(self, path, timeout):
        super().__init__("localhost", timeout=timeout)
        self.path = path

    def connect(self):
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(self.timeout)
        self.sock.connect(self.path)


class Node:
    def __init__(self, lab, number):
        self.lab = lab
        self.number = number
        self.name = f"n{number}"
        self.ns = f"{lab.prefix}-{self.name}"
        self.address = f"10.77.0.{number}"
        self.folder = os.path.join(lab.folder, self.name)
        self.socket = os.path.join(self.folder, "sock")
        self.log_path = os.path.join(lab.folder, f"{self.name}.log")
        self.process = None
        self.keepalived = None
        os.makedirs(self.folder)
        if lab.unprivileged:
            os.chown(self.folder, NOBODY, NOBODY)

    # ---- the router ----

    def start(self, join=True):
        others = [f"{n.address}:{GOSSIP_PORT}" for n in self.lab.nodes if n is not self]
        with open(self.log_path, "ab") as log:
            self.process = self.lab.spawn(self.ns, [
                *self.lab.skeind(),
                "--node.name", self.name,
                "--node.dataDir", os.path.join(self.folder, "data"),
                "--node.workers", "1",
                "--node.drainTimeout", "5s",
                "--listen.http", "0.0.0.0:80,[::]:80",
                "--cluster.bind", f"{self.address}:{GOSSIP_PORT}",
                "--cluster.join", ",".join(others) if join else "",
                "--cluster.keyFile", self.lab.key,
                "--admin.unix", self.socket,
                "--log.format", "text", "--log.access", "off",
            ], stdout=log, stderr=log)
        process_logs.watch(self.process, self.log_path)

    def alive(self):
        return self.process is not None and self.process.poll() is None

    def signal(self, number):
        self.process.send_signal(number)

    def reap(self, timeout=60.0):
        try:
            return self.process.wait(timeout)
        except subprocess.TimeoutExpired as error:
            raise LabError(f"{self.name} does not end") from error

    def call(self, method, path, body=None, timeout=5.0, token=None):
        """(status, parsed body); (0, None) if there is no answer."""
        connection = _UnixConnection(self.socket, timeout)
        try:
            headers = {"Content-Type": "application/json"} if body is not None else {}
            headers |= {"Authorization": f"Bearer {token}"} if token else {}
            connection.request(method, path, json.dumps(body) if body is not None else None, headers)
            answer = connection.getresponse()
            text = answer.read()
        except (OSError, http.client.HTTPException):
            return 0, None
        finally:
            connection.close()
        try:
            return answer.status, json.loads(text)
        except ValueError:
            return answer.status, text

    def ready(self):
        return self.alive() and self.call("GET", "/readyz")[0] == 200

    def sees_alive(self):
        status, body = self.call("GET", "/v1/cluster")
        return {m["name"] for m in body["members"] if m["state"] == "alive"} if status == 200 else set()

    # ---- its link ----

    def holds(self, address=None):
        """Does its Ethernet link have the address?"""
        result = subprocess.run(["ip", "-n", self.ns, "-o", "address", "show", "dev", "eth0"],
                                capture_output=True, text=True, check=True)
        return any(word.split("/")[0] == (address or self.lab.vip) for word in result.stdout.split())

    def mac(self):
        return f"02:77:00:00:00:{self.number:02x}"

    def link(self, up):
        """The bridge's side of the wire: down is what a power cut looks like to the others."""
        ip(f"{self.lab.prefix}-br", f"link set {self.name} {'up' if up else 'down'}")

    def bridged(self, on):
        """In the bridge or out of it, with a carrier either way: a partition."""
        ip(f"{self.lab.prefix}-br", f"link set {self.name} {'master br0' if on else 'nomaster'}")

    def filter(self, rules):
        """nftables rules for what comes in and goes out; none: everything passes."""
        script = "add table inet lab\ndelete table inet lab\n"
        if rules:
            script += "table inet lab {\n"
            for hook in ("input", "output"):
                script += f"chain {hook} {{ type filter hook {hook} priority 0;\n" + "\n".join(rules) + "\n}\n"
            script += "}\n"
        self.lab.run(self.ns, ["nft", "-f", "-"], script)

    def cut_gossip(self):
        """Nothing between routers passes; ARP, HTTP and everybody else do."""
        nodes = ", ".join(n.address for n in self.lab.nodes)
        self.filter([f"ip saddr {{ {nodes} }} ip daddr {{ {nodes} }} meta l4proto udp drop",
                     f"tcp dport {GOSSIP_PORT} drop", f"tcp sport {GOSSIP_PORT} drop"])

    # ---- keepalived ----

    def start_keepalived(self, interval):
        conf = os.path.join(self.folder, "keepalived.conf")
        for name in ("k.pid", "v.pid"):  # a killed one left them, and would be taken for running
            if os.path.exists(os.path.join(self.folder, name)):
                os.unlink(os.path.join(self.folder, name))
        version = 2 if interval >= 1 else 3
        with open(conf, "w", encoding="ascii") as file:
            file.write(f"""global_defs {{
    router_id {self.name}
    vrrp_version {version}
}}
vrrp_instance lab {{
    state BACKUP
    interface eth0
    virtual_router_id 77
    priority {100 + 10 * self.number}
    advert_int {interval}
    virtual_ipaddress {{
        {VIP}/32
    }}
}}
""")
        with open(os.path.join(self.folder, "keepalived.log"), "ab") as log:
            self.keepalived = self.lab.spawn(self.ns, [
                "keepalived", "--dont-fork", "--log-console", "--use-file", conf,
                "--pid", os.path.join(self.folder, "k.pid"),
                "--vrrp_pid", os.path.join(self.folder, "v.pid"),
            ], stdout=log, stderr=log)

    def keepalived_pids(self):
        """The parent and its children, one of which speaks VRRP."""
        pid = self.keepalived.pid
        with open(f"/proc/{pid}/task/{pid}/children", encoding="ascii") as file:
            return [pid, *map(int, file.read().split())]


class Lab:
    vip = VIP

    def __init__(self, binaries, count=3, nice=0, unprivileged=False):
        self.bin = binaries
        self.unprivileged = unprivileged
        self.nice = nice
        self.prefix = f"sk{os.getpid()}"
        self.folder = tempfile.mkdtemp(prefix="sknet-", dir="/tmp")
        self.key = os.path.join(self.folder, "key")
        self.processes = []
        self.spaces = []
        self.nodes = []
        try:
            self._make(count)
        except BaseException:
            self.close()
            raise

    def _space(self, name):
        space = f"{self.prefix}-{name}"
        made = subprocess.run(["ip", "netns", "add", space], capture_output=True, text=True, check=False)
        if made.returncode != 0:
            raise LabError(made.stderr.strip())
        self.spaces.append(space)
        ip(space, "link set lo up")

    def _wire(self, name, number):
        """eth0 in that namespace, the other end a port of the bridge under its name."""
        space, bridge = f"{self.prefix}-{name}", f"{self.prefix}-br"
        ip(bridge, f"link add {name} type veth peer name eth0 netns {space}",
           f"link set {name} master br0", f"link set {name} up")
        ip(space, f"link set eth0 address 02:77:00:00:00:{number:02x}",
           f"address add 10.77.0.{number}/24 dev eth0",
           f"address add fd77::{number:x}/64 dev eth0 nodad", "link set eth0 up")

    def _make(self, count):
        self._space("br")
        ip(f"{self.prefix}-br", "link add br0 type bridge forward_delay 0", "link set br0 up")
        for name, number in [(f"n{i}", i) for i in range(1, count + 1)] + [("or", 254), ("cl", 100)]:
            self._space(name)
            self._wire(name, number)
        for number in range(1, count + 1):
            self.nodes.append(Node(self, number))
            ip(f"{self.prefix}-n{number}", "route add default via 10.77.0.254")
        made = subprocess.run([os.path.join(self.bin, "skeinctl"), "keygen"], capture_output=True,
                              text=True, check=True)
        with open(os.open(self.key, os.O_WRONLY | os.O_CREAT, 0o600), "w", encoding="ascii") as file:
            file.write(made.stdout)
        if self.unprivileged:
            os.chmod(self.folder, 0o755)
            os.chown(self.key, NOBODY, NOBODY)
            os.mknod(f"{self.key}.peers")  # as `skeinctl init` does; without it the first node waits for peers
            os.chown(f"{self.key}.peers", NOBODY, NOBODY)
            shutil.copy(os.path.join(self.bin, "skeind"), self.folder)  # where nobody can reach it
        self._start_origin()

    def _start_origin(self):
        conf = os.path.join(self.folder, "nginx.conf")
        with open(os.path.join(self.folder, "long"), "wb") as file:
            file.write(bytes(2500))
        with open(conf, "w", encoding="ascii") as file:
            file.write(f"""daemon off; master_process off; pid {self.folder}/nginx.pid;
error_log {self.folder}/nginx.log;
events {{ worker_connections 4096; }}
http {{
    access_log off; keepalive_requests 100000000;
    client_body_temp_path {self.folder}; proxy_temp_path {self.folder};
    fastcgi_temp_path {self.folder}; uwsgi_temp_path {self.folder}; scgi_temp_path {self.folder};
    server {{
        listen 8000;
        location / {{ return 200 "origin\\n"; }}
        location /page {{ root {self.folder}; }}
        location /long {{ root {self.folder}; limit_rate 1000; }}  # two seconds
    }}
}}
""")
        # nginx takes over the folder of its temporary files. A node must see the new owner when it starts.
        os.chown(self.folder, NOBODY, -1)
        self.spawn(f"{self.prefix}-or", ["nginx", "-e", f"{self.folder}/nginx.log", "-c", conf])

    # ---- running things ----

    def skeind(self):
        """The command: as root, or as nobody with the capabilities of the systemd unit."""
        if not self.unprivileged:
            return [os.path.join(self.bin, "skeind")]
        return ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups", "--no-new-privs",
                f"--inh-caps={CAPABILITIES}", f"--ambient-caps={CAPABILITIES}",
                f"--bounding-set={CAPABILITIES}", os.path.join(self.folder, "skeind")]

    def spawn(self, space, command, **options):
        process = subprocess.Popen(["nsenter", f"--net=/run/netns/{space}", *command],
                                   stdin=subprocess.DEVNULL, start_new_session=True, **options)
        self.processes.append(process)
        if self.nice:
            os.setpriority(os.PRIO_PROCESS, process.pid, self.nice)
        return process

    def run(self, space, command, text=None):
        result = subprocess.run(["nsenter", f"--net=/run/netns/{space}", *command], input=text,
                                text=True, capture_output=True, check=False)
        if result.returncode != 0:
            raise LabError(f"{command}: {result.stderr.strip()}")
        return result.stdout

    def client(self, command, **options):
        return self.spawn(f"{self.prefix}-cl", command, **options)

    def close(self):
        for node in self.nodes:
            if node.process is not None and node.process.poll() is None:
                os.kill(node.process.pid, signal.SIGCONT)
        for process in self.processes:
            if process.poll() is None:
                process.kill()
            process.wait()
        for space in self.spaces:
            subprocess.run(["ip", "netns", "del", space], capture_output=True, check=False)
        shutil.rmtree(self.folder, ignore_errors=True)

    # ---- the cluster ----

    def start_routers(self, addresses=True):
        """All nodes, one route to the origin, and the virtual addresses unless told otherwise."""
        for node in self.nodes:
            node.start(join=node.number != 1)
            if node.number == 1:
                self.until("the first node is ready", node.ready)
        self.until("the cluster is whole", self.whole)
        objects = [
            {"kind": "Backend", "metadata": {"name": "origin"},
             "spec": {"endpoints": [{"address": "10.77.0.254:8000"}]}},
            {"kind": "Route", "metadata": {"name": "lab"},
             "spec": {"host": HOST, "path": "/", "to": [{"backend": "origin"}]}},
        ]
        if addresses:
            objects += [{"kind": "VirtualAddress", "metadata": {"name": name}, "spec": {"address": address}}
                        for name, address in (("four", f"{VIP}/24"), ("six", f"{VIP6}/64"))]
        for kind in objects:
            plural = {"Backend": "namespaces/default/backends", "Route": "namespaces/default/routes",
                      "VirtualAddress": "virtualaddresses"}[kind["kind"]]
            status, body = self.nodes[0].call("PUT", f"/v1/{plural}/{kind['metadata']['name']}", kind)
            if status not in (200, 201):
                raise LabError(f"{kind['kind']}: {status} {body}")

    def whole(self):
        names = {n.name for n in self.nodes}
        return all(n.ready() and n.sees_alive() == names for n in self.nodes)

    def owners(self, address=None):
        return [n for n in self.nodes if n.holds(address)]

    def moves(self):
        """The term of the IPv4 address: how often it has had a new owner."""
        for node in self.nodes:
            status, body = node.call("GET", "/v1/virtualaddresses/four")
            if status == 200 and "term" in body.get("status", {}):
                return int(body["status"]["term"])
        return 0

    @staticmethod
    def until(what, condition, timeout=30.0):
        """The monotonic time at which it held."""
        limit = time.monotonic() + timeout
        while True:
            if condition():
                return time.monotonic()
            if time.monotonic() > limit:
                raise LabError(f"not in {timeout:.0f} s: {what}")
            time.sleep(0.005)
