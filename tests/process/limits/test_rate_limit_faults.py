"""Cluster-wide rate limits while nodes restart, upgrade, stall and lose each other.

The long tests measure the table in docs/reference/protection.md on eight nodes in network namespaces.
"""

import contextlib
import http.client
import os
import signal
import time

import pytest

from net.lab import GOSSIP_PORT, Lab
from support.cluster import BIN
from support.netns import named_network
from support.upgrade import Generations, start_installed
from support.wait import SLOW, until

RATE = 100
DAILY = {"requests": 3, "window": "1d"}


def limited(name, limit):
    return {"kind": "Route", "metadata": {"name": name}, "spec": {
        "host": f"{name}.test", "respond": {"status": 200},
        "rateLimit": {"key": "Header", "header": "X-Key", "scope": "Cluster", **limit}}}


def status(node, key):
    return node.get("daily.test", headers={"X-Key": str(key)}).status


def test_restarted_and_new_nodes_get_the_buckets_from_their_peers(make_cluster):
    cluster = make_cluster(3, workers=1)
    first, restarted, new = cluster
    first.start().wait_ready().api.apply(limited("daily", DAILY))
    # A request changes its bucket, so each attempt uses another key. Each wait makes at most 41 attempts.
    assert all(status(first, key) == 200 for key in range(150) for _ in range(3))
    keys = iter(range(150))
    for turn, node in enumerate((restarted, restarted, new)):
        node.end()
        cluster.restart(node).wait_ready()
        until(lambda node=node: status(node, next(keys)) == 429, f"{node.name} knows the buckets", 10, SLOW / 4)
        assert status(node, f"unused-{turn}") == 200


def test_an_upgrade_in_place_keeps_the_buckets(make_cluster):
    node = start_installed(make_cluster(1)[0])
    node.api.apply(limited("daily", DAILY))
    assert [status(node, key) for key in "aaab"] == [200] * 4
    with contextlib.closing(Generations(node.data)) as processes:
        processes.upgrade()
        assert processes[0].exits()
        assert [status(node, key) for key in "abbb"] == [429, 200, 200, 429]


# ---- eight nodes ----

@pytest.fixture(scope="module", name="tier")
def fixture_tier():
    with contextlib.closing(Lab(BIN, count=8)) as lab:
        lab.start_routers(addresses=False)
        yield lab


class Traffic:
    """Requests for one key of a new route, spread evenly over nodes."""

    def __init__(self, lab, name, limit):
        self.lab, self.name, self.connections = lab, name, {}
        lab.until("the cluster is whole", lab.whole, 60)
        self.set_limit(limit)

    def set_limit(self, limit):
        code, body = self.lab.nodes[0].call("POST", "/v1/apply?ack=all", limited(self.name, limit), 20)
        assert code == 200, body

    def admits(self, node):
        if node not in self.connections:
            with named_network(f"{self.lab.prefix}-cl"):
                self.connections[node] = http.client.HTTPConnection(node.address, timeout=10)
                self.connections[node].connect()
        self.connections[node].request("GET", "/", headers={"Host": f"{self.name}.test", "X-Key": "k"})
        response = self.connections[node].getresponse()
        response.read()
        assert response.status in (200, 429)
        return response.status == 200

    def run(self, rate, seconds, nodes=None):
        """Returns the admitted requests of each second, and the number of refusals."""
        nodes = nodes or self.lab.nodes
        admitted, sent, start = [0] * seconds, 0, time.monotonic()
        while (elapsed := time.monotonic() - start) < seconds:
            time.sleep(max(0, sent / rate - elapsed))
            admitted[int(elapsed)] += self.admits(nodes[sent % len(nodes)])
            sent += 1
        while self.connections:
            self.connections.popitem()[1].close()
        return admitted, sent - sum(admitted)


@contextlib.contextmanager
def filtered(nodes, rules):
    for node in nodes:
        node.filter(rules)
    try:
        yield
    finally:
        for node in nodes:
            node.filter([])


def partition(lab, size):
    others = ", ".join(node.address for node in lab.nodes[size:])
    return filtered(lab.nodes[:size], [f"ip saddr {{ {others} }} drop", f"ip daddr {{ {others} }} drop"])


def eight_nodes(test):
    for mark in (pytest.mark.long, pytest.mark.timing, pytest.mark.alone):
        test = mark(test)
    return test


def mean(counts):
    return sum(counts) / len(counts)


@eight_nodes
@pytest.mark.parametrize("size, seconds, window", [(4, 2, 1), (4, 9, 1), (1, 9, 5)])
def test_each_group_enforces_the_limit_and_nothing_is_paid_back(tier, show, unique, size, seconds, window):
    traffic = Traffic(tier, unique, {"requests": RATE * window, "window": f"{window}s"})
    rate = 4 * RATE if size > 1 else 10 * RATE
    before, _ = traffic.run(rate, 3)
    with partition(tier, size):
        during, _ = traffic.run(rate, seconds)
    after, _ = traffic.run(rate, 12)
    show(f"limit {RATE}/s; admitted before {before}, during {during}, after {after}")
    assert 1.2 * RATE <= mean(during) <= 2.3 * RATE
    assert min(mean(after[i:i + 2]) for i in range(11)) >= 0.5 * RATE
    assert mean(after[6:]) == pytest.approx(RATE, rel=0.15)


@eight_nodes
@pytest.mark.parametrize("seconds", [2, 6])
def test_a_stalled_node_refuses_nothing_under_the_limit(tier, show, unique, seconds):
    traffic = Traffic(tier, unique, {"requests": RATE})
    traffic.run(0.8 * RATE, 2)
    tier.nodes[-1].signal(signal.SIGSTOP)
    try:
        during = traffic.run(0.8 * RATE, seconds, tier.nodes[:-1])
    finally:
        tier.nodes[-1].signal(signal.SIGCONT)
    after = traffic.run(0.8 * RATE, 4)
    show(f"admitted and refused during {during}, after {after}")
    assert during[1] == after[1] == 0


@eight_nodes
def test_a_quota_used_up_in_a_partition_is_used_up_everywhere_after_it(tier, unique):
    traffic = Traffic(tier, unique, {"requests": 50, "window": "1d"})
    with partition(tier, 1):
        assert sum(traffic.run(25, 6, tier.nodes[:1])[0]) == 50
    tier.until("the cluster is whole", tier.whole, 60)
    time.sleep(3)  # the time that the manual allows
    assert sum(traffic.run(25, 1, tier.nodes[1:])[0]) == 0


@eight_nodes
@pytest.mark.parametrize("rules, groups", [
    ([f"udp dport {GOSSIP_PORT} drop"], 1),
    ([f"tcp dport {GOSSIP_PORT} drop", f"tcp sport {GOSSIP_PORT} drop"], 2)], ids=["udp", "tcp"])
def test_one_node_loses_a_gossip_transport(tier, show, unique, rules, groups):
    traffic = Traffic(tier, unique, {"requests": RATE})
    traffic.run(10 * RATE, 2)
    with filtered(tier.nodes[-1:], rules):
        during, _ = traffic.run(10 * RATE, 8)
    after, _ = traffic.run(10 * RATE, 8)
    show(f"admitted during {during}, after {after}")
    assert mean(during[2:]) == pytest.approx(groups * RATE, rel=0.15)
    assert min(after) >= 0.3 * RATE and mean(after[4:]) == pytest.approx(RATE, rel=0.15)


@eight_nodes
def test_a_changed_limit_starts_with_a_full_bucket(tier, unique):
    traffic = Traffic(tier, unique, {"requests": 10, "window": "1d"})
    assert 10 <= sum(traffic.run(5, 4)[0]) <= 12
    traffic.set_limit({"requests": 5, "window": "1d"})
    assert 5 <= sum(traffic.run(5, 2)[0]) <= 7


@eight_nodes
def test_a_quota_survives_upgrades_and_restarts_of_all_nodes(tier, unique):
    traffic = Traffic(tier, unique, {"requests": 10, "window": "1d"})
    assert sum(traffic.run(20, 1, tier.nodes[:1])[0]) == 10
    for node in tier.nodes:
        with contextlib.closing(Generations(os.path.join(node.folder, "data"))) as processes:
            processes.upgrade()
            assert processes[0].exits() and sum(traffic.run(3, 1, [node])[0]) == 0
        node.start()
        tier.until("the cluster is whole", tier.whole, 60)
        time.sleep(2)  # the time that the manual allows
    assert sum(traffic.run(16, 1)[0]) == 0


@eight_nodes
def test_owners_of_a_shard_share_the_limit_while_they_change(tier, show, unique):
    shard = {"kind": "Shard", "metadata": {"name": "all"}, "spec": {"owners": 2}}
    tier.until("all nodes own hosts", lambda: all(
        b"\nskein_owner_members 8\n" in (node.call("GET", "/metrics")[1] or b"") for node in tier.nodes), 90)
    try:
        assert tier.nodes[0].call("POST", "/v1/apply?ack=all", shard, 20)[0] == 200
        traffic = Traffic(tier, unique, {"requests": RATE})
        before, _ = traffic.run(4 * RATE, 5)
        shard["spec"]["owners"] = 5
        assert tier.nodes[0].call("POST", "/v1/apply?ack=all", shard, 20)[0] == 200
        after, _ = traffic.run(4 * RATE, 5)
    finally:
        tier.nodes[0].call("DELETE", "/v1/shards/all?ack=all", timeout=20)
    show(f"admitted with 2 owners {before}, with 5 owners {after}")
    assert mean(before[2:] + after) == pytest.approx(RATE, rel=0.1)
