#!/usr/bin/python3
"""Where six real nodes in three zones send requests: to owners, and to endpoints with preferZone.

    tests/bench/zones.py    # about two minutes
"""

import collections
import contextlib
import http.client
import os
import sys
import tempfile
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from support.api import apply, backend, route  # noqa: E402
from support.cluster import Cluster  # noqa: E402
from support.origin import Origin  # noqa: E402
from support.wait import until  # noqa: E402

NODE_ZONES = "abcabc"
CONNECTIONS_PER_NODE, ROUND_PAUSE_SECONDS, WARM_UP_SECONDS, MEASURED_SECONDS = 4, 0.03, 7, 8
# The name, the zones of the endpoints, the nodes that get requests, how many endpoints fail, and the owners.
CASES = [
    ("even", "aabbcc", range(6), 0, None),
    ("small zone", "abbbbcccc", range(6), 0, None),
    ("all clients in zone a", "aabbcc", (0, 3), 0, None),
    ("one endpoint of zone a fails", "aabbcc", range(6), 1, None),
    ("zone a fails", "aabbcc", range(6), 2, None),
    ("owners only in zones a and b", "aabbcc", range(6), 0, "zone!=c"),
]


def set_shard(cluster, **spec):
    apply(cluster, {"kind": "Shard", "metadata": {"name": "all"}, "spec": spec})
    until(lambda: not any(node.api.metric("skein_owner_hosts_waiting") for node in cluster), "hosts have moved", 30)


def send(connections, host, seconds):
    """Sends rounds of one request on each connection. Counts by the node's zone and the origin."""
    counts, end = collections.Counter(), time.monotonic() + seconds
    while time.monotonic() < end:
        for _, connection in connections:
            connection.request("GET", "/", headers={"Host": host})
        for zone, connection in connections:
            response = connection.getresponse()
            response.read()
            counts[zone, response.headers["X-Origin"] if response.status == 200 else "error"] += 1
        time.sleep(ROUND_PAUSE_SECONDS)
    return counts


def measure_endpoints(cluster, number, name, zones, senders, failing, selector):
    with contextlib.ExitStack() as stack:
        origins = [stack.enter_context(contextlib.closing(Origin(f"{zone}{i}"))) for i, zone in enumerate(zones)]
        host = f"case{number}.test"
        apply(cluster, route(host, host, host),
              backend(host, preferZone=True, healthCheck={"type": "Http", "interval": "500ms"},
                      endpoints=[{"address": origin.address, "zone": origin.name[0]} for origin in origins]))
        if selector:
            set_shard(cluster, nodeSelector=selector)
        for origin in origins[:failing]:
            origin.status = lambda path: 503
        connections = [(NODE_ZONES[i], http.client.HTTPConnection("127.0.0.1", cluster[i].http_port, timeout=20))
                       for i in senders for _ in range(CONNECTIONS_PER_NODE)]
        send(connections, host, WARM_UP_SECONDS)
        counts = send(connections, host, MEASURED_SECONDS)
    total = sum(counts.values())
    by_origin, by_zone = collections.Counter(), collections.Counter()
    for (_, origin), count in counts.items():
        by_origin[origin] += count
        by_zone[origin[0]] += count
    local = sum(count for (zone, origin), count in counts.items() if zone == origin[0])
    busiest = max(by_origin.values()) * (len(zones) - failing) / total
    shares = " / ".join(f"{by_zone[zone] / total:.0%}" for zone in "abc")
    print(f"{name}: {total} requests, zones {shares}, {local / total:.0%} in the client's zone, "
          f"busiest endpoint {busiest:.2f} times its share, {by_origin['error']} errors", flush=True)


def measure_forwarding(cluster, owners):
    def count(zone):
        return sum(node.api.metric(f"skein_forward_{zone}_zone_total") for node in cluster)

    hosts = [f"h{i}.test" for i in range(200)]
    with contextlib.closing(Origin("origin")) as origin:
        apply(cluster, backend("plain", origin.address), *(route(host, host, "plain") for host in hosts))
        set_shard(cluster, owners=owners)
        same, other = count("same"), count("other")
        assert all(node.get(host).status == 200 for node in cluster for host in hosts)
        print(f"{owners} owners, {len(hosts) * len(NODE_ZONES)} requests: {count('same') - same:.0f} forwarded "
              f"within a zone, {count('other') - other:.0f} across zones", flush=True)


def main():
    with tempfile.TemporaryDirectory() as folder:
        cluster = Cluster(folder, len(NODE_ZONES), workers=1)
        try:
            for node, zone in zip(cluster, NODE_ZONES):
                node.start(join=[other.gossip_address for other in cluster.running()],
                           extra=("--cluster.ownerJoin", "300ms", "--node.labels", f"zone={zone}"))
            cluster.wait_ready()
            for number, case in enumerate(CASES):
                measure_endpoints(cluster, number, *case)
            for owners in (3, 2):
                measure_forwarding(cluster, owners)
        finally:
            cluster.stop()


if __name__ == "__main__":
    main()
