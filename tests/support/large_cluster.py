"""A scenario for a large cluster of real nodes with one worker each, shared by a test and a benchmark."""

import contextlib
import http.client
import os
import signal
import statistics
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from support.api import documents
from support.cluster import Cluster, Node
from support.wait import until

Report = Callable[[str], None]
FORWARDERS = 8
LIMIT, OFFERED = 20, 50  # per second; each request causes a message to every node, and all share a few CPUs


def cpu_seconds(cluster: Cluster) -> float:
    ticks = 0
    for node in cluster:
        with open(f"/proc/{node.last_pid}/stat", encoding="ascii") as file:
            ticks += sum(int(field) for field in file.read().rsplit(")", 1)[1].split()[11:13])
    return ticks / os.sysconf("SC_CLK_TCK")


def wait_quiet(cluster: Cluster) -> None:
    """All nodes share a few CPUs, so each step waits until they have finished the work of the previous one."""
    def is_quiet() -> bool:
        before = cpu_seconds(cluster)
        time.sleep(2)
        return cpu_seconds(cluster) - before < 2

    until(is_quiet, "the nodes use less than one CPU together", 120)


@contextlib.contextmanager
def large_cluster(folder: str, size: int, old_program: str | None = None) -> Iterator[Cluster]:
    """The first nodes have the label role=front. With `old_program`, every third node runs that binary."""
    cluster = Cluster(folder, size, workers=1)
    try:
        for index, node in enumerate(cluster):
            if old_program is not None and index % 3 == 2:
                node.program = old_program
            role = "front" if index < FORWARDERS else "owner"
            node.start(join=[cluster[0].gossip_address] if index else [],
                       extra=("--node.labels", f"role={role}", "--cluster.ownerJoin", "300ms"))
            if index % 10 == 0:
                node.wait_ready(60)
        wait_quiet(cluster)
        cluster.wait_ready(120)
        yield cluster
    finally:
        cluster.stop()


def fixed_route(name: str, **spec: Any) -> dict[str, Any]:
    return {"kind": "Route", "metadata": {"name": name},
            "spec": {"host": f"{name}.test", "respond": {"status": 200}, **spec}}


def apply_everywhere(cluster: Cluster, *objects: dict[str, Any]) -> None:
    response = cluster[0].api.apply(documents(*objects), ack="all").json()
    assert response["wait"]["confirmed"], response


def loopback_bytes() -> int:
    with open("/proc/thread-self/net/dev", encoding="ascii") as file:
        return next(int(line.split(":")[1].split()[0]) for line in file if line.strip().startswith("lo:"))


def resources(cluster: Cluster) -> str:
    memory = [int(Path(f"/proc/{node.last_pid}/statm").read_text("ascii").split()[1]) * os.sysconf("SC_PAGE_SIZE")
              / 2**20 for node in cluster]
    files = [len(os.listdir(f"/proc/{node.last_pid}/fd")) for node in cluster]
    return (f"{statistics.median(memory):.0f} MiB resident (most: {max(memory):.0f}), "
            f"{statistics.median(files):.0f} descriptors (most: {max(files):.0f})")


def measure_idle(cluster: Cluster, report: Report) -> None:
    """Counts IP bytes on the loopback interface, so the cluster needs a network namespace of its own."""
    time.sleep(15)  # connections for calls close after about 12 s
    before, cpu_before, seconds = loopback_bytes(), cpu_seconds(cluster), 10
    time.sleep(seconds)
    rate = (loopback_bytes() - before) / seconds / len(cluster.nodes)
    cpu = (cpu_seconds(cluster) - cpu_before) / seconds / len(cluster.nodes)
    report(f"idle, per node: {rate:.0f} bytes/s sent, {cpu:.1%} CPU, {resources(cluster)}")


def check_writes(cluster: Cluster, report: Report) -> None:
    times = []
    for index in range(5):
        start = time.monotonic()
        apply_everywhere(cluster, fixed_route(f"written{index}"))
        times.append((time.monotonic() - start) * 1000)
    assert [node.name for node in cluster if node.get("written4.test").status != 200] == []
    report(f"a write with ack=all: median {statistics.median(times):.0f} ms, worst {max(times):.0f} ms")


def offer_load(nodes: list[Node], host: str, seconds: int) -> tuple[int, int]:
    """Sends requests to the nodes in turn. Returns the requests sent and admitted."""
    connections = [http.client.HTTPConnection("127.0.0.1", node.http_port, timeout=30) for node in nodes]
    senders = min(len(nodes), 5)
    start = time.monotonic()

    def send(index: int) -> list[int]:
        own = connections[index::senders]
        statuses: list[int] = []
        while (elapsed := time.monotonic() - start) < seconds:
            time.sleep(max(0.0, (len(statuses) * senders + index) / OFFERED - elapsed))
            connection = own[len(statuses) % len(own)]
            connection.request("GET", "/", headers={"Host": host})
            response = connection.getresponse()
            response.read()
            statuses.append(response.status)
        return statuses

    with ThreadPoolExecutor(senders) as pool:
        statuses = sum(pool.map(send, range(senders)), [])
    for connection in connections:
        connection.close()
    assert set(statuses) <= {200, 429}
    return len(statuses), statuses.count(200)


def check_rate_limit(cluster: Cluster, report: Report) -> None:
    seconds = 15
    expected = LIMIT * (seconds + 1)
    limit = {"requests": LIMIT, "scope": "Cluster"}
    apply_everywhere(cluster, *(fixed_route(name, rateLimit=limit) for name in ("ramp", "one-node", "all-nodes")))
    wait_quiet(cluster)
    for name, nodes in (("one-node", [cluster[1]]), ("all-nodes", cluster.nodes)):
        # The nodes start reporting one by one, because one machine has to make all their handshakes.
        for count in range(len(nodes)):
            for node in nodes[count::-40]:
                node.get("ramp.test")
            time.sleep(0.2)
        before, cpu_before = loopback_bytes(), cpu_seconds(cluster)
        sent, admitted = offer_load(nodes, f"{name}.test", seconds)
        rate = (loopback_bytes() - before) / seconds / len(cluster.nodes)
        cpu = (cpu_seconds(cluster) - cpu_before) / seconds / len(cluster.nodes)
        report(f"shared limit, load on {name}: {admitted} of {sent} admitted, a single bucket admits {expected}; "
               f"per node: {rate / 1000:.1f} kB/s sent, {cpu:.1%} CPU, {resources(cluster)}")
        assert abs(admitted - expected) <= expected / 10


def missing_nodes(response: dict[str, Any]) -> list[str]:
    return [node["name"] for node in response["nodes"] if "error" in node]


def check_queries(cluster: Cluster, report: Report) -> None:
    def ask(node: Node, path: str) -> Any:
        response = node.api.call("GET", f"{path}&timeout=20s", timeout=60, expect=200).json()
        assert len(response["nodes"]) == len(cluster.nodes) and missing_nodes(response) == []
        return response

    asker = cluster[0]
    apply_everywhere(cluster, fixed_route("counted"))
    tail = "/v1/tail?host=counted.test"
    tail += "&session=" + ask(asker, tail)["session"]
    tailed: set[str] = set()

    def tail_is_complete() -> bool:
        tailed.update(item["node"] for item in ask(asker, tail)["items"])
        return len(tailed) == len(cluster.nodes)

    for index, node in enumerate(cluster):
        assert node.get("counted.test").status == 200
        if index % 20 == 0:  # a session ends 10 s after its last poll
            tail_is_complete()
    until(tail_is_complete, "the tail shows a request of every node")
    traffic = "/v1/traffic?route=default/counted&window=60s"
    until(lambda: ask(asker, traffic)["total"]["requests"] == len(cluster.nodes), "every request is counted")
    for path in ("/v1/traffic?limit=100", "/v1/traffic/history?", tail, "/v1/audit?allNodes=true"):
        start = time.monotonic()
        ask(asker, path)
        report(f"{path.split('?', maxsplit=1)[0]}: {(time.monotonic() - start) * 1000:.0f} ms")
    for command in (("cluster",), ("top", "--every", "1s")):
        result = asker.ctl(*command)
        rows = {line.split()[0] for line in result.stdout.splitlines() if line.strip()}
        assert result.returncode == 0 and rows >= {node.name for node in cluster}, result

    start = time.monotonic()
    with ThreadPoolExecutor(2) as pool:
        list(pool.map(lambda node: ask(node, traffic), cluster.nodes[:10]))
    report(f"a query from each of 10 nodes, 2 at a time: {time.monotonic() - start:.1f} s; "
           f"per node: {resources(cluster)}")


def check_stalled_node(cluster: Cluster, report: Report) -> None:
    stalled = cluster[-1]
    os.kill(stalled.last_pid, signal.SIGSTOP)
    try:
        start = time.monotonic()
        response = cluster[0].api.call("GET", "/v1/traffic", expect=200).json()
        report(f"/v1/traffic with a stalled node: {time.monotonic() - start:.1f} s")
        assert missing_nodes(response) == [stalled.name]
    finally:
        os.kill(stalled.last_pid, signal.SIGCONT)
    cluster.wait_members(60)


def check_key_rotation(cluster: Cluster, report: Report) -> None:
    start = time.monotonic()
    rotated = cluster[0].ctl("key", "rotate")
    assert rotated.returncode == 0, rotated
    report(f"rotation of the cluster key: {time.monotonic() - start:.1f} s")
    keys = cluster[0].api.call("GET", "/v1/keys", expect=200).json()["items"]
    assert len(keys[0]["sealing"]) == len(cluster.nodes)
    assert max(len(line) for line in rotated.stdout.splitlines()) < 200, rotated.stdout
    wait_quiet(cluster)
    tickets = cluster[0].ctl("tickets", "rotate", "--revoke", "--ack", "all")
    assert tickets.returncode == 0 and max(len(line) for line in tickets.stdout.splitlines()) < 200, tickets


def check_forwarding(cluster: Cluster, report: Report) -> None:
    """All nodes but the first few own every host, which may be more owners than one node forwards to."""
    fronts, owners = cluster.nodes[:FORWARDERS], cluster.nodes[FORWARDERS:]
    until(lambda: all(node.api.metric("skein_owner_members") == len(cluster.nodes) for node in cluster),
          "the nodes agree on the members", 60)
    shard = {"kind": "Shard", "metadata": {"name": "owners"}, "spec": {"nodeSelector": "role=owner"}}
    apply_everywhere(cluster, shard, fixed_route("sharded"))
    for node in owners:
        steps = cluster[0].ctl("explain", "http://sharded.test/", "--node", node.name).stdout
        assert f"owners: {len(owners)}, including this node" in steps, steps
    count = 200
    assert {node.get("sharded.test").status for node in fronts for _ in range(count)} == {200}

    def servers() -> list[str]:
        response = cluster[0].api.call("GET", "/v1/traffic?route=default/sharded&window=60s&timeout=20s").json()
        names = [node["name"] for node in response["nodes"] if node.get("requests")]
        return names if response["total"]["requests"] == count * FORWARDERS else []

    names = set(until(servers, "every forwarded request is counted"))
    report(f"{FORWARDERS} nodes forwarded to {len(names)} of {len(owners)} owners")
    assert names <= {node.name for node in owners} and len(names) > min(64, len(owners) - 1)


CHECKS = (check_writes, check_queries, check_rate_limit, check_key_rotation, check_stalled_node, check_forwarding)
