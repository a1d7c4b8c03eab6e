"""Drops the gossip packets of single nodes on loopback. Use it in a private network namespace."""

import os
import subprocess
from typing import Any

_GROUP_BASE = 100000


def start_marked(node: Any, *args: Any, **kwargs: Any) -> Any:
    """Starts the node under a group id of its own, by which `drop` recognizes its outbound connections."""
    before = os.getresgid()
    os.setresgid(*[_GROUP_BASE + node.gossip_port] * 3)
    try:
        return node.start(*args, **kwargs)
    finally:
        os.setresgid(*before)


def rules(cluster: Any, node: Any, transport: str, direction: str = "both") -> list[str]:
    """Rules for "tcp" or "udp", and for "in", "out" or "both". Outbound TCP needs `start_marked`."""
    ports = ", ".join(str(other.gossip_port) for other in cluster)
    outbound = (f"udp sport {node.gossip_port}" if transport == "udp"
                else f"meta skgid {_GROUP_BASE + node.gossip_port} tcp dport {{ {ports} }}")
    matches = {"in": f"{transport} dport {node.gossip_port}", "out": outbound}
    return [match for name, match in matches.items() if direction in (name, "both")]


def between(nodes: Any, others: Any) -> list[str]:
    """Rules that separate two groups of nodes, including their open connections. Needs `start_marked`."""
    matches = []
    for sources, targets in ((nodes, others), (others, nodes)):
        ports, target_ports = (", ".join(str(node.gossip_port) for node in group) for group in (sources, targets))
        groups = ", ".join(str(_GROUP_BASE + node.gossip_port) for node in sources)
        matches += [f"udp sport {{ {ports} }} udp dport {{ {target_ports} }}",
                    f"meta skgid {{ {groups} }} tcp dport {{ {target_ports} }}"]
    return matches


def split(cluster: Any, *sides: Any) -> None:
    """Partitions the cluster. The nodes that are not named form another side."""
    drop(*(match for side in sides for match in between(side, [node for node in cluster if node not in side])))


def start_all(cluster: Any) -> Any:
    """As Cluster.start, with `start_marked`."""
    for node in cluster:
        start_marked(node, [] if node is cluster[0] else [cluster[0].gossip_address])
    return cluster.wait_ready(60)


def drop(*matches: str) -> None:
    """Replaces all rules. Packets are lost on arrival, so their senders see no error."""
    marks = "".join(f"{match} meta mark set 1\n" for match in matches)
    script = ("flush ruleset\ntable inet skein {\n"
              f"chain out {{ type filter hook output priority 0;\n{marks}}}\n"
              "chain in { type filter hook input priority 0;\nmeta mark 1 drop\n}\n}\n")
    subprocess.run(["nft", "-f", "-"], input=script, text=True, check=True)
