#!/usr/bin/python3
"""Measures what routes cost a node: resident memory, and CPU time until it is ready after a restart.

    tests/bench/scale.py memory                   # 50,000 routes; one node owns all, one owns none
    tests/bench/scale.py shards --routes 500000   # 6 nodes, 2 owners for each host; then one is killed

Each route has its own Backend with two endpoints. Memory per route is the resident set size minus
that of the same node before it had routes.
"""

import argparse
import collections
import os
import random
import sys
import tempfile
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from support.api import backend, documents, route  # noqa: E402
from support.cluster import Cluster, Node  # noqa: E402
from support.origin import Origin  # noqa: E402
from support.wait import until  # noqa: E402

BATCH = 500
LIVE_HOSTS = 300  # these get requests
PATIENCE = 1800
SETTLE_SECONDS = 25  # a node returns free memory to the system within 20 s


def site(number: int, realistic: bool) -> list[dict]:
    """Realistic sites have random names and addresses, and the metadata that skein-kube adds."""
    rng = random.Random(number)
    namespace, name = "default", f"app-{number}"
    addresses = [f"127.{net + number // 62500}.{number // 250 % 250}.{number % 250 + 1}:8080" for net in (64, 96)]
    if realistic:
        namespace, name = f"team-{number // 50}", f"{rng.getrandbits(32):08x}-{number}"
        addresses = [f"127.{net}.{rng.randrange(250)}.{rng.randrange(1, 250)}:8080" for net in (64, 96)]
    objects = [backend(name, *addresses, namespace=namespace),
               route(name, f"{name}.example.com", name, namespace=namespace)]
    for item in objects if realistic else ():
        item["metadata"]["labels"] = {"skein.dev/managed-by": "skein-kube"}
        item["metadata"]["annotations"] = {"skein.dev/inputs": f"{rng.getrandbits(16):x}",
                                           "skein.dev/source": f"Route/{namespace}/{name}"}
    return objects


def fill(cluster: Cluster, options: argparse.Namespace) -> None:
    for first in range(0, options.routes, BATCH):
        numbers = range(first, min(first + BATCH, options.routes))
        manifest = documents(*(item for number in numbers for item in site(number, options.realistic)))
        cluster[0].api.call("POST", "/v1/apply", manifest, timeout=PATIENCE, expect=200)
    cluster.wait_in_step(PATIENCE)


def memory_of(node: Node, field: str = "VmRSS") -> int:
    with open(f"/proc/{node.process.pid}/status", encoding="ascii") as file:
        return next(int(line.split()[1]) * 1024 for line in file if line.startswith(field))


def cpu_seconds(node: Node) -> float:
    with open(f"/proc/{node.process.pid}/stat", encoding="ascii") as file:
        fields = file.read().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def report(what: str, empty: dict[Node, int], routes: int) -> None:
    time.sleep(SETTLE_SECONDS)
    for node, before in empty.items():
        now = memory_of(node)
        print(f"{node.name} {what}: {now / 1e6:.0f} MB, {(now - before) / routes:.0f} bytes per route, "
              f"peak {memory_of(node, 'VmHWM') / 1e6:.0f} MB", flush=True)


def restart(node: Node, peer: Node, extra: tuple[str, ...]) -> None:
    if node.is_running():
        node.kill()
    node.start(join=[peer.gossip_address], extra=extra).wait_ready(PATIENCE)
    print(f"{node.name} is ready after {cpu_seconds(node):.1f} CPU seconds", flush=True)


def send_requests(node: Node, outcomes: collections.Counter[str], done: threading.Event) -> None:
    while not done.wait(0.02):
        try:
            outcomes[str(node.get(f"live-{random.randrange(LIVE_HOSTS)}.test").status)] += 1
        except OSError as error:
            outcomes[type(error).__name__] += 1


def wait_for_owners(cluster: Cluster) -> None:
    nodes = cluster.running()
    until(lambda: all(node.api.metric("skein_owner_members") == len(nodes) and
                      node.api.metric("skein_owner_hosts_waiting") == 0 for node in nodes),
          "all hosts have moved", PATIENCE, pause=5)


def shard(**spec: object) -> str:
    return documents({"kind": "Shard", "metadata": {"name": "all"}, "spec": spec})


def memory(cluster: Cluster, options: argparse.Namespace) -> None:
    owner, other = cluster
    labels = ("--node.labels", "owner=yes")
    owner.start(extra=labels).wait_ready()
    other.start(join=[owner.gossip_address]).wait_ready()
    owner.api.apply(shard(nodeSelector="owner=yes"), "?ack=all")
    print(f"{owner.name} owns all routes, and {other.name} owns none")
    empty = {node: memory_of(node) for node in cluster}
    fill(cluster, options)
    report("after the writes", empty, options.routes)
    restart(other, owner, ())
    restart(owner, other, labels)
    report("after a restart", empty, options.routes)


def shards(cluster: Cluster, options: argparse.Namespace) -> None:
    cluster.start()
    cluster[0].api.apply(shard(owners=2), "?ack=all")
    empty = {node: memory_of(node) for node in cluster}
    fill(cluster, options)
    report("after the writes", empty, options.routes)
    origin = Origin("app")
    cluster[0].api.apply(documents(*(item for i in range(LIVE_HOSTS) for item in (
        backend(f"live-{i}", origin.address), route(f"live-{i}", f"live-{i}.test", f"live-{i}")))), "?ack=all")
    outcomes: collections.Counter[str] = collections.Counter()
    done = threading.Event()
    client = threading.Thread(target=send_requests, args=(cluster[2], outcomes, done), daemon=True)
    client.start()
    cluster[1].kill()
    wait_for_owners(cluster)
    report(f"without {cluster[1].name}", {node: empty[node] for node in cluster.running()}, options.routes)
    restart(cluster[1], cluster[0], ())
    wait_for_owners(cluster)
    done.set()
    client.join()
    origin.close()
    report(f"after the return of {cluster[1].name}", empty, options.routes)
    deaths = sum(node.api.metric("skein_gossip_deaths_total") for node in cluster)
    print(f"responses meanwhile: {dict(outcomes)}; deaths that the nodes counted: {deaths:.0f}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("scenario", choices=("memory", "shards"))
    parser.add_argument("--routes", type=int, default=50000)
    parser.add_argument("--workers", type=int, default=2)
    parser.add_argument("--realistic", action="store_true", help="random names, labels and annotations")
    parser.add_argument("--folder", help="keeps the nodes' data and logs in this new folder")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as temporary:
        folder = options.folder or temporary
        os.makedirs(folder, exist_ok=True)
        scenario, size = (memory, 2) if options.scenario == "memory" else (shards, 6)
        cluster = Cluster(folder, size, workers=options.workers)
        try:
            scenario(cluster, options)
        finally:
            for node in cluster.running():
                node.kill()


if __name__ == "__main__":
    main()
