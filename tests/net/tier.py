"""A lab whose nodes have two interfaces, four workers and a name server, and the faults that such a node can have.

eth0 (10.77.0.N) leads to the clients and the gateway. eth1 (10.78.0.N) leads to the peers, the origin and DNS.
"""

import contextlib
import http.client
import os

from net.lab import GOSSIP_PORT, VIP, Lab, ip
from support.api import backend, route
from support.netns import named_network
from support.wait import until

ORIGIN = "10.78.0.254"


class TierLab(Lab):
    environment = ()  # of the nodes, as NAME=VALUE

    def _make(self, count):
        super()._make(count)
        bridge = f"{self.prefix}-br"
        ip(bridge, "link add br1 type bridge forward_delay 0", "link set br1 up")
        for name, number in [(node.name, node.number) for node in self.nodes] + [("or", 254)]:
            ip(bridge, f"link add in-{name} type veth peer name eth1 netns {self.prefix}-{name}",
               f"link set in-{name} master br1", f"link set in-{name} up")
            ip(f"{self.prefix}-{name}", f"address add 10.78.0.{number}/24 dev eth1", "link set eth1 up")
        for node in self.nodes:
            node.public, node.address = node.address, f"10.78.0.{node.number}"
            node.rules = []
        with open(os.path.join(self.folder, "resolv.conf"), "w", encoding="ascii") as file:
            file.write(f"nameserver {ORIGIN}\n")
        self.spawn(f"{self.prefix}-or", ["dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts",
                                         "--local=/#/", f"--host-record=origin.test,{ORIGIN}"])

    def skeind(self):
        return ["unshare", "-m", "sh", "-c", f'mount --bind {self.folder}/resolv.conf /etc/resolv.conf && exec "$@"',
                "sh", "env", *self.environment, *super().skeind()]

    def spawn(self, space, command, **options):
        if "--node.workers" in command:
            command[command.index("--node.workers") + 1] = "4"
            command += ["--node.labels", f"name={space.rpartition('-')[2]}"]
        return super().spawn(space, command, **options)

    def start_shop(self, hosts, *objects):
        """Starts the nodes, with a virtual address and a tenant whose endpoint is a DNS name."""
        self.nodes[0].start(join=False)
        until(self.nodes[0].ready, "the first node is ready", 30)
        for node in self.nodes[1:]:
            node.start()
        until(self.whole, "the cluster is whole", 60, pause=0.2)
        apply(self.nodes[0], backend("web", "origin.test:8000", namespace="shop"),
              *(route(host.split(".")[0], host, "web", namespace="shop") for host in hosts),
              {"kind": "VirtualAddress", "metadata": {"name": "four"}, "spec": {"address": f"{VIP}/24"}}, *objects)
        until(lambda: self.get(VIP, hosts[0]) == 200, "the address serves", 30)

    def get(self, address, host, path="/", body=None, timeout=1.0):
        """Returns the status of a client's request, or 0."""
        connection = http.client.HTTPConnection(address, timeout=timeout)
        try:
            with named_network(f"{self.prefix}-cl"):
                connection.request("POST" if body else "GET", path, body, {"Host": host})
            return connection.getresponse().status
        except (OSError, http.client.HTTPException):
            return 0
        finally:
            connection.close()


def apply(node, *objects, ack="all"):
    status, body = node.call("POST", f"/v1/apply?ack={ack}", list(objects), timeout=60)
    assert status == 200, body
    return body


def readiness(node):
    """Returns the status and the text of /readyz as one string."""
    return "{} {}".format(*node.call("GET", "/readyz", timeout=1))


@contextlib.contextmanager
def filtered(node, *rules):
    node.rules += rules
    node.filter(node.rules)
    try:
        yield
    finally:
        node.rules = [rule for rule in node.rules if rule not in rules]
        node.filter(node.rules)


@contextlib.contextmanager
def dead_port(node):
    """The link of eth0 stays up."""
    node.bridged(False)
    try:
        yield
    finally:
        node.bridged(True)


def firewall(node, action="drop"):
    """Blocks all IP traffic between the node and its peers."""
    peers = ", ".join(f"{peer.public}, {peer.address}" for peer in node.lab.nodes if peer is not node)
    return filtered(node, f"ip saddr {{ {peers} }} {action}", f"ip saddr {{ {peers} }} drop",
                    f"ip daddr {{ {peers} }} meta l4proto udp drop")


@contextlib.contextmanager
def restart_without_dns(node, action="drop", port="dport"):
    """With "sport", the responses are filtered, so that lookups time out instead of failing immediately."""
    with filtered(node, f"meta l4proto {{ tcp, udp }} th {port} 53 {action}"):
        node.process.kill()
        node.reap()
        node.start()
        yield


@contextlib.contextmanager
def missed_write(nodes, writer):
    """The nodes lose TCP for gossip, and the write fits no datagram."""
    with contextlib.ExitStack() as stack:
        for node in nodes:
            stack.enter_context(filtered(node, f"tcp dport {GOSSIP_PORT} drop"))
        apply(writer, *(route(f"r{i}", f"{os.urandom(12).hex()}.test", "web") for i in range(100)), ack="1")
        yield
