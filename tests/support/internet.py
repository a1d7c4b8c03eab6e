"""A small internet in private network namespaces: the parent zones, real resolvers, and nodes on machines of their own.

The calling thread is the router between them, and also the client. Needs root.
"""

import contextlib
import dataclasses
import http.client
import os
import re
import shlex
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import dns.exception
import dns.message
import dns.query
import dns.rcode
import dns.rdatatype

from support import process_logs
from support.api import Api, apply
from support.cluster import SKEINCTL, SKEIND, TOP, Cluster, Node
from support.link import Link, slow_link
from support.netns import entered_network, private_network
from support.size import sized
from support.wait import SLOW, until

ZONE = "lb.example.com"
PARENT = "198.51.100.1"
RESOLVERS = sized(("unbound",), ("unbound", "named"))
_GATEWAY = "169.254.0.1"
_ZONES = {
    ".": f"@ NS ns.example.com.\ncom. NS ns.example.com.\nns.example.com. A {PARENT}",
    "com": f"@ NS ns.example.com.\nexample NS ns.example.com.\nns.example A {PARENT}",
    "example.com": f"@ NS ns\nns A {PARENT}",
}


def ip(*commands):
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands) + "\n", text=True, check=True)


def query(server, name=ZONE, kind="A", tcp=False, timeout=5, source=None, **options):
    message = dns.message.make_query(name, kind, **options)
    return (dns.query.tcp if tcp else dns.query.udp)(message, server, timeout=timeout * SLOW, source=source)


def values(response, kind="A"):
    wanted = dns.rdatatype.from_text(kind)
    return [item.to_text() for records in response.answer if records.rdtype == wanted for item in records]


def await_answer(servers, expected, name=ZONE, kind="A", timeout=30):
    """Waits until each server, a Machine or an address, answers with exactly these nodes or addresses."""
    wanted = sorted(getattr(item, "address", item) for item in expected)

    def matches():
        for server in servers:
            try:
                found = sorted(values(query(getattr(server, "address", server), name, kind, timeout=1), kind))
            except dns.exception.Timeout as error:
                raise OSError(error) from None
            assert found == wanted, (getattr(server, "name", server), found)
        return True

    until(matches, f"{name} has {wanted}", timeout)


def zone(name="lb", domain=ZONE, **spec):
    return {"kind": "DnsZone", "metadata": {"name": name}, "spec": {"zone": domain, "ttl": "1s", **spec}}


def node_object(machine, **spec):
    return {"kind": "Node", "metadata": {"name": machine.name}, "spec": spec}


class _Api(Api):
    def __init__(self, machine):
        super().__init__(machine.admin_port)
        self._machine = machine

    def call(self, *args, **kwargs):
        with self._machine.inside():
            return super().call(*args, **kwargs)


class Machine(Node):
    """A node with the default ports. It has the link `public`, and with `private` also one of that name."""

    def __init__(self, network, cluster, name, address, private=None):
        super().__init__(cluster.folder, name, cluster.key, workers=1)
        self.network, self.address, self.address6 = network, address, f"2001:db8::{address.rpartition('.')[2]}"
        self.gossip_address = f"{private or address}:7946"
        self.api = _Api(self)
        self.settings = None  # a file that replaces most flags
        with private_network() as sysctl:
            self._namespace = network.stack.enter_context(open("/proc/thread-self/ns/net", "rb"))
            sysctl("ipv6/conf/default/accept_dad", "0")
        path = f"/proc/{os.getpid()}/fd/{self._namespace.fileno()}"
        links = {"public": "internet", **({"private": "backbone"} if private else {})}
        with network.inside():
            for link, bridge in links.items():
                ip(f"link add {name}-{link} type veth peer name {link} netns {path}",
                   f"link set {name}-{link} master {bridge} up")
        with self.inside():
            ip("link set public up", f"address add {address}/24 dev public",
               f"address add {self.address6}/64 dev public nodad",
               f"route add default via {_GATEWAY} dev public onlink")
            if private:
                ip("link set private up", f"address add {private}/24 dev private")
        self.program = str(Path(self.folder, "run"))
        Path(self.program).write_text(f"#!/bin/sh\nexec unshare -m sh -c 'mount --bind {network.folder}/resolv.conf "
                                      f"/etc/resolv.conf && exec \"$0\" \"$@\"' {SKEIND} \"$@\"\n")
        os.chmod(self.program, 0o755)
        cluster.nodes.append(self)

    def inside(self):
        return entered_network(self._namespace)

    def arguments(self, join=()):
        own = ["--node.workers", "1", "--admin.unix", self.socket, "--admin.listen", f"127.0.0.1:{self.admin_port}",
               "--log.format", "text"]
        if self.settings:
            return ["--config", self.settings, *own]
        return [*own, "--node.name", self.name, "--node.dataDir", self.data, "--cluster.keyFile", self.key,
                "--cluster.advertise", self.gossip_address, "--cluster.join", ",".join(join),
                "--listen.https", "0.0.0.0:443", "--node.labels", f"name={self.name}"]

    def start(self, *args, **kwargs):
        with self.inside():
            return super().start(*args, **kwargs)

    def ctl(self, *args, **kwargs):
        with self.inside():
            return super().ctl(*args, **kwargs)

    def block(self, inbound="", outbound=""):
        """Silently drops the packets that match these nftables expressions, and no others."""
        chains = "".join(f"chain {hook} {{ type filter hook {hook} priority 0; {match} drop; }}\n"
                         for hook, match in (("input", inbound), ("output", outbound)) if match)
        with self.inside():
            subprocess.run(["nft", "-f", "-"], text=True, check=True,
                           input=f"table inet fault\ndelete table inet fault\ntable inet fault {{\n{chains}}}\n")

    def lose_public_link(self):
        self.block("iifname public", "oifname public")

    def lose_power(self):
        self.block("iifname != lo", "oifname != lo")
        self.kill()


class Network:
    """One site's router, with a copy of the parent zones and its own resolvers."""

    def __init__(self, folder, stack, subnet="203.0.113", first_resolver=53):
        self.folder, self.stack, self.subnet = Path(folder), stack, subnet
        self.folder.mkdir(exist_ok=True)
        self._namespace = stack.enter_context(open("/proc/thread-self/ns/net", "rb"))
        self.resolvers = {name: f"198.51.100.{first_resolver + i}" for i, name in enumerate(RESOLVERS)}
        self.resolver = self.resolvers["unbound"]
        self._processes = {}
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        ip("link add internet up type bridge", "link add backbone up type bridge",
           f"address add {_GATEWAY}/32 dev internet", f"address add {subnet}.254/24 dev internet",
           "address add 2001:db8::254/64 dev internet nodad",
           *(f"address add {address}/32 dev lo" for address in (PARENT, *self.resolvers.values())))
        (self.folder / "resolv.conf").write_text(f"nameserver {self.resolver}\n")
        (self.folder / "hints").write_text(f". 3600 NS ns.example.com.\nns.example.com. 3600 A {PARENT}\n")
        stack.callback(self._stop_servers)
        self.publish()

    def inside(self):
        return entered_network(self._namespace)

    def _stop_servers(self):
        for process in self._processes.values():
            process.kill()
            process.wait()

    def _run(self, name, address, config, *command):
        (self.folder / f"{name}.conf").write_text(config)
        with open(self.folder / f"{name}.log", "ab") as log:
            self._processes[name] = subprocess.Popen(
                [f"/usr/sbin/{name}", "-c", self.folder / f"{name}.conf", *command], stdout=log, stderr=log)
        process_logs.watch(self._processes[name], self.folder / f"{name}.log")
        until(lambda: query(address, "example.com", "SOA", tcp=True).answer, f"{name} answers", 30)

    def publish(self, *records):
        """Replaces the further records of example.com, and empties the caches of the resolvers."""
        self._stop_servers()
        for name, text in _ZONES.items():
            further = "\n".join(records) if name == "example.com" else ""
            (self.folder / f"zone-{name}").write_text(
                f"$TTL 3600\n@ SOA ns.example.com. ops.example.com. 1 14400 3600 1209600 3600\n{text}\n{further}\n")
        zones = "".join(f"  - domain: {name}\n    file: {self.folder}/zone-{name}\n" for name in _ZONES)
        with self.inside():
            self._run("knotd", PARENT, f"""server:
    rundir: {self.folder}
    listen: {PARENT}@53
    udp-workers: 1
    tcp-workers: 1
    background-workers: 1
database:
    storage: {self.folder}
zone:
{zones}""")
            self._run("unbound", self.resolver, f"""server:
    interface: {self.resolver}
    outgoing-interface: {self.resolver}
    do-ip6: no
    access-control: 0.0.0.0/0 allow
    root-hints: {self.folder}/hints
    module-config: iterator
    use-caps-for-id: yes
    username: ""
    chroot: ""
    pidfile: ""
    use-syslog: no
""", "-d")
            if address := self.resolvers.get("named"):
                self._run("named", address, f"""options {{
    directory "{self.folder}"; pid-file none; session-keyfile none; listen-on {{ {address}; }};
    query-source address {address}; allow-recursion {{ any; }}; dnssec-validation no;
}};
controls {{ }};
zone "." {{ type hint; file "hints"; }};
""", "-g", "-4", "-n", "1")

    def delegate(self, machine, *records):
        """Publishes what `skeinctl dns` prints, and a host that points at the zone."""
        status = machine.api.get("dnszones", "lb")["status"]
        self.publish(*status["parentRecords"], f"app CNAME {ZONE}.", *records)

    def serve_application(self, address):
        """An origin on port 3000."""
        class Handler(BaseHTTPRequestHandler):
            def do_GET(self):
                self.send_response(200)
                self.end_headers()

            def log_message(self, *_):
                pass

        with self.inside():
            ip(f"address add {address}/32 dev lo")
            server = ThreadingHTTPServer((address, 3000), Handler)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.stack.callback(server.server_close)
        self.stack.callback(server.shutdown)


@contextlib.contextmanager
def one_site(folder, size=3, private=False, start=True):
    """Yields the Network, and a Cluster of the Machines r1, r2, ... that serves app.example.com."""
    with private_network(), contextlib.ExitStack() as stack:
        network, cluster = Network(folder / "internet", stack), Cluster(folder, 0)
        stack.callback(cluster.stop)
        for i in range(1, size + 1):
            Machine(network, cluster, f"r{i}", f"203.0.113.{i}", f"10.0.0.{i}" if private else None)
        if start:
            cluster.start()
            apply(cluster, {"kind": "Route", "metadata": {"name": "app"},
                            "spec": {"host": "app.example.com", "respond": {"body": "application"}}})
        yield network, cluster


@contextlib.contextmanager
def two_sites(folder, round_trip_ms=80):
    """Yields the Link, both Networks, and a Cluster of a1, a2, b1 and b2, which is not started."""
    with slow_link(round_trip_ms=round_trip_ms) as link, contextlib.ExitStack() as stack:
        near, cluster = Network(folder / "a", stack), Cluster(folder, 0)
        ip(f"route add default via {Link.FAR}")
        with link.far():
            far = Network(folder / "b", stack, "192.0.2", first_resolver=63)
            ip(f"route add default via {Link.NEAR}")
        stack.callback(cluster.stop)
        for site, network in (("a", near), ("b", far)):
            for i in (1, 2):
                Machine(network, cluster, f"{site}{i}", f"{network.subnet}.{i}")
        yield link, (near, far), cluster


def follow_page(page, networks, cluster):
    """Runs each block after `<!-- on: NODE... -->` on those machines. The block `on: parent` must have the records
    that `skeinctl dns` has printed, and is published. The test starts the nodes in place of systemd."""
    printed = ""
    for names, code in re.findall(r"<!-- on: (.*?) -->\n```\w+\n(.*?)^```", Path(TOP, page).read_text(), re.S | re.M):
        if names == "parent":
            records = code.splitlines()
            assert [line for line in records if "CNAME" not in line] == re.findall(r"(?m)^\S+ IN .*", printed), printed
            for network in networks:
                network.publish(*records)
        for machine in (machine for machine in cluster if machine.name in names.split()):
            sets_up, stdin = " --start" in code, None
            script = f"skeinctl() {{ {shlex.quote(SKEINCTL)} \"$@\"; }}\n" + code.replace("sudo ", "")
            if sets_up:
                script = script.replace(" --start", f" --name {machine.name} --config-dir {machine.folder}/etc "
                                                    f"--data-dir {machine.data}")
                stdin = Path(cluster[0].folder, "etc/cluster.key").read_text() if "join" in code else None
            with machine.inside():
                result = subprocess.run(["bash", "-ec", script], input=stdin, capture_output=True, text=True,
                                        env={**os.environ, "SKEIN_SERVER": machine.url}, timeout=60 * SLOW, check=False)
            assert result.returncode == 0, f"{code}\n{result.stdout}{result.stderr}"
            printed = result.stdout
            if sets_up:
                machine.settings = f"{machine.folder}/etc/skein.yaml"
                machine.start()
                cluster.wait_ready(60)


@dataclasses.dataclass
class Visit:
    resolver: str
    began: float
    resolved: float = 0.0
    address: str = ""
    error: str = ""


class Clients:
    """For each resolver, a client that looks the host up for every request, and tries only the first address."""

    def __init__(self, network, host="app.example.com", pause=0.05):
        self.visits, self._stop = [], threading.Event()
        self._threads = [threading.Thread(target=self._run, args=(network, name, host, pause))
                         for name in network.resolvers]

    def __enter__(self):
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self._stop.set()
        for thread in self._threads:
            thread.join()

    def _run(self, network, resolver, host, pause):
        with network.inside():
            while not self._stop.wait(pause):
                visit = Visit(resolver, time.monotonic())
                try:
                    response = query(network.resolvers[resolver], host, timeout=10)
                    assert values(response), dns.rcode.to_text(response.rcode())
                    visit.resolved, visit.address = time.monotonic(), values(response)[0]
                    with contextlib.closing(http.client.HTTPConnection(visit.address, timeout=SLOW)) as connection:
                        connection.request("GET", "/", headers={"Host": host})
                        assert (status := connection.getresponse().status) == 200, status
                except (OSError, AssertionError, http.client.HTTPException, dns.exception.DNSException) as error:
                    visit.error = repr(error)
                self.visits.append(visit)

    def failures(self, since=0.0):
        return [visit for visit in self.visits if visit.error and visit.began >= since]

    def await_served_by(self, machines, timeout=60):
        """Waits until each client's latest 20 requests have succeeded, on exactly these machines."""
        since, wanted = time.monotonic(), {machine.address for machine in machines}

        def is_served():
            for resolver in RESOLVERS:
                last = [visit for visit in self.visits if visit.resolver == resolver and visit.began > since][-20:]
                assert len(last) == 20 and not any(visit.error for visit in last), last[-3:]
                assert {visit.address for visit in last} == wanted, last[-3:]
            return True

        until(is_served, f"the clients use {sorted(wanted)}", timeout)
