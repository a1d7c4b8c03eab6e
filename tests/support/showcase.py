"""Two nodes with an object of every kind and some traffic, so that every status and metric exists."""

import contextlib
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from support.api import backend, route, tcp_route, udp_route
from support.cluster import Cluster
from support.netns import private_network
from support.origin import Origin
from support.pki import Pki
from support.ports import free_port
from support.wait import until

HOST = "shop.example.com"
LINK = """link add lan type veth peer name lan-peer
link set lan up
link set lan-peer up
address add 192.0.2.1/24 dev lan
"""


def objects(folder: Path, address: str) -> list[Any]:
    leaf = Pki(folder).leaf(HOST)
    others = [
        ("Namespace", "default", {"description": "Shop"}),
        ("Settings", "default", {"accessLog": {"enabled": True}}),
        ("Node", "r2", {"drain": False}),
        ("Listener", "internal", {"port": 9080}),
        ("AddressList", "office", {"networks": ["198.51.100.0/24"]}),
        ("Shard", "all", {"owners": 1}),
        ("DnsZone", "lb", {"zone": "lb.example.com"}),
        ("VirtualAddress", "front", {"address": "192.0.2.10/24", "nodeSelector": "edge"}),
        ("VirtualAddress", "routed", {"address": "203.0.113.10", "mode": "Anycast", "nodeSelector": "bgp"}),
        ("Policy", "shop", {"hosts": [HOST], "route": {"denyFrom": ["198.51.100.0/24"]}}),
        ("Certificate", "shop", {"chain": Path(leaf.cert).read_text(), "key": Path(leaf.key).read_text()}),
    ]
    return [*({"kind": kind, "metadata": {"name": name}, "spec": spec} for kind, name, spec in others),
            backend("web", address, healthCheck={"type": "Tcp", "interval": "1s", "sharing": "Never"},
                    limits={"requestsPerEndpoint": 1000, "scope": "Cluster"}),
            route("shop", HOST, "web", tls={"termination": "Edge", "insecure": "Allow"}, cache={}),
            tcp_route("db", 9000, "web"),
            backend("dns", address, protocol="Udp"), udp_route("dns", 9053, "dns")]


@contextlib.contextmanager
def showcase(folder: Path) -> Iterator[Any]:
    """Yields the cluster, in a private network namespace. Needs root."""
    with private_network(), contextlib.ExitStack() as cleanup:
        subprocess.run(["ip", "-batch", "-"], input=LINK, text=True, check=True)
        origin = Origin("web")
        cleanup.callback(origin.close)
        cluster = Cluster(folder, 2, workers=1)
        cleanup.callback(cluster.stop)
        for node, label, join in zip(cluster, ("edge", "inner"), ([], [cluster[0].gossip_address])):
            node.start(join, ["--listen.https", f"127.0.0.1:{free_port()}", "--node.labels", f"{label}=yes",
                              "--listen.cluster", f"127.0.0.1:{free_port()}",
                              "--listen.dns", f"127.0.0.1:{free_port()}"])
        api = cluster.wait_ready()[0].api
        api.apply({"items": objects(folder, f"127.0.0.1:{origin.port}")})
        until(lambda: all(node.get(HOST).status == 200 for node in cluster), "both nodes serve the route", 30)
        until(lambda: api.metric("skein_vip_owner") == 1, "r1 holds the virtual address", 30)
        until(lambda: api.metrics()['skein_ticket_keys{state="Active"}'] == 1, "a ticket key is active", 30)
        yield cluster
