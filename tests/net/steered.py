"""Machines that have the rules of a shared address, but plain sockets in place of Skein. Machine 0 is the holder."""

import contextlib
import os
import re
import select
import socket
import subprocess

from net.lab import Lab, ip
from support.netns import named_network
from support.wait import SLOW

PORT, BOUND_PORT, UDP_PORT, OTHER_PORT = 80, 81, 53, 22
PORTS = ((socket.IPPROTO_TCP, PORT), (socket.IPPROTO_TCP, BOUND_PORT), (socket.IPPROTO_UDP, UDP_PORT))
REST = 256
TIMEOUT = 10 * SLOW


def exchange(client, server, data=b"x"):
    for sender, receiver in ((client, server), (server, client)):
        sender.sendall(data)
        with receiver.makefile("rb") as stream:
            assert stream.read(len(data)) == data


class SteeredLab(Lab):
    def __init__(self, binaries, address, count=4):
        self.address = address
        self.family, self.ip = (socket.AF_INET6, "ip6") if ":" in address else (socket.AF_INET, "ip")
        self.files = contextlib.ExitStack()
        super().__init__(binaries, count)

    def _start_origin(self):
        for node in self.nodes:
            self.sysctl(node.ns, *(f"ipv4/conf/all/{one}" for one in ("arp_ignore=1", "arp_announce=2", "rp_filter=1")))
            ip(node.ns, f"address add {self.address} dev {'eth0' if node.number == 1 else 'lo'} nodad preferred_lft 0")
            with named_network(node.ns):
                node.driver = self.files.enter_context(subprocess.Popen(
                    [os.path.join(self.bin, "net/steer_driver")], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                    text=True))
            node.link_address, = self.ask(node, self.address, "link")
            node.sockets = {UDP_PORT: self.open(node.name, socket.SOCK_DGRAM)}
            node.sockets[UDP_PORT].bind((self.address, UDP_PORT))
            for host, port in (("", PORT), (self.address, BOUND_PORT), ("", OTHER_PORT)):
                node.sockets[port] = self.open(node.name)
                node.sockets[port].bind((host, port))
                node.sockets[port].listen()

    def _wire(self, name, number):
        self.sysctl(f"{self.prefix}-{name}", "ipv6/conf/default/accept_dad=0")
        super()._wire(name, number)

    def close(self):
        super().close()
        self.files.close()

    @staticmethod
    def sysctl(space, *settings):
        with named_network(space):
            for name, value in (setting.split("=") for setting in settings):
                with open(f"/proc/sys/net/{name}", "w", encoding="ascii") as file:
                    file.write(value)

    @staticmethod
    def ask(node, *words):
        print(*words, file=node.driver.stdin, flush=True)
        answer = node.driver.stdout.readline().split()
        assert answer[-1:] == ["ok"], " ".join(answer)
        return answer[:-1]

    def plan(self, owner, keepers=(), on=None, ports=PORTS, addresses=None, roles=(0, 0, 0, 0)):
        """`owner` is an index, or a function of the bucket. `on` lists the machines that get the plan."""
        mask = sum(1 << keeper for keeper in keepers)
        addresses = addresses or [node.link_address for node in self.nodes]
        nodes = [f"{address} {role}" for address, role in zip(addresses, roles)]
        owners = [owner(bucket) if callable(owner) else owner for bucket in range(REST)] + [0]
        for index in on or range(len(self.nodes)):
            self.ask(self.nodes[index], "apply", index, len(nodes), *nodes, len(ports),
                     *(f"{protocol} {number}" for protocol, number in ports), *(f"{one} {mask}" for one in owners))

    def used(self, index):
        return set(map(int, self.ask(self.nodes[index], "used")))

    def open(self, name="cl", kind=socket.SOCK_STREAM):
        with named_network(f"{self.prefix}-{name}"):
            sock = self.files.enter_context(socket.socket(self.family, kind))
        sock.settimeout(TIMEOUT)
        return sock

    def _receiver(self, port):
        sockets = [node.sockets[port] for node in self.nodes]
        ready, = select.select(sockets, [], [], TIMEOUT)[0]
        return sockets.index(ready), ready

    def connect(self, port=PORT, client=None):
        """Returns the index of the machine that accepts, and both ends."""
        client = client or self.open()
        client.connect((self.address, port))
        index, listener = self._receiver(port)
        server = self.files.enter_context(listener.accept()[0])
        server.settimeout(TIMEOUT)
        exchange(client, server)
        return index, (client, server)

    def datagram(self, client=None, data=b"x"):
        """Returns the index of the machine that echoes it."""
        client = client or self.open(kind=socket.SOCK_DGRAM)
        client.sendto(data, (self.address, UDP_PORT))
        index, server = self._receiver(UDP_PORT)
        server.sendto(*server.recvfrom(65536))
        assert client.recv(65536) == data
        return index

    def firewall(self, index, hook, *rules):
        self.run(self.nodes[index].ns, ["nft", f"table inet t {{ chain {hook} {{ type filter hook {hook} priority 0;"
                                               f"{';'.join(rules)}; }}; }}"])

    def switch(self, rule):
        self.run(f"{self.prefix}-br",
                 ["nft", f"table bridge t {{ chain c {{ type filter hook prerouting priority 0; {rule}; }}; }}"])

    def counters(self):
        return [int(n) for n in re.findall(r"packets (\d+)", self.run(f"{self.prefix}-br", ["nft", "list ruleset"]))]
