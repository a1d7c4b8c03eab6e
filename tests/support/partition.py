"""Partitions between the running nodes of a cluster on loopback. Needs root and private_network().

Each node runs with a group id of its own, by which nftables recognizes its packets.
"""

import os
import subprocess

_FIRST_GROUP = 61000


def _nft(script):
    subprocess.run(["nft", "-f", "-"], input=script, text=True, check=True)


def _listed(numbers):
    return "{" + ", ".join(map(str, numbers)) + "}"


class Partitions:
    def __init__(self, cluster):
        self.cluster = cluster
        self.groups = {node: _FIRST_GROUP + number for number, node in enumerate(cluster)}
        marks = "\n".join(f"ct state new meta skgid {group} ct mark set {group}" for group in self.groups.values())
        _nft(f"""table inet split {{
                   chain owners {{ type filter hook output priority 0; {marks}
                   }}
                   chain cut {{ type filter hook input priority 0; }}
                 }}""")

    def start(self, node, **kwargs):
        """As Node.start."""
        own = os.getgid()
        os.setgid(self.groups[node])
        try:
            return node.start(**kwargs)
        finally:
            os.setgid(own)

    def start_all(self):
        first, *others = self.cluster
        self.start(first)
        for node in others:
            self.start(node, join=[first.gossip_address])
        return self.cluster.wait_ready(60)

    def split(self, *sides):
        """Silently drops gossip between the sides. The nodes that are not named form another side."""
        rules = ["flush chain inet split cut"]
        rest = [node for node in self.cluster if not any(node in side for side in sides)]
        for side in (*sides, rest):
            others = [node.gossip_port for node in self.cluster if node not in side]
            if side and others:
                ports, groups = _listed(node.gossip_port for node in side), _listed(map(self.groups.get, side))
                rules += [f"add rule inet split cut udp sport {ports} udp dport {_listed(others)} drop",
                          f"add rule inet split cut ct mark {groups} meta l4proto tcp "
                          f"ct original proto-dst {_listed(others)} drop"]
        _nft("\n".join(rules))

    def heal(self):
        self.split()
