"""Eight nodes under random faults, with a writer on each: no protected path opens, and no ready node returns 404.

SKEIN_CHAOS_SEEDS ("7" or "100-120") replays seeds. A seed decides the faults and what the writers choose.
"""

import http.client
import itertools
import os
import random
import signal
import threading
import time

import pytest

from support import chaos, gossip_filter
from support.api import backend, documents, route
from support.guarded import filler, never_open, open_route, protected_route
from support.netns import private_network
from support.wait import SLOW, until

pytestmark = [pytest.mark.long, pytest.mark.timing]
SECONDS = 60
BASE_HOSTS = [f"base{i}.test" for i in range(4)]
NO_RESPONSE = (OSError, http.client.HTTPException)


def _seeds():
    first, _, last = os.environ.get("SKEIN_CHAOS_SEEDS", "1-4").partition("-")
    return range(int(first), int(last or first) + 1)


class Clients:
    """A writer and a readiness client for each node."""

    def __init__(self, cluster, seed):
        self.cluster, self.seed = cluster, seed
        self.targets, self.confirmed, self.problems = [], [], []
        self.acknowledged = self.ready_responses = 0
        self.stop = threading.Event()
        self.threads = [threading.Thread(target=self.guarded, args=(work, node), daemon=True)
                        for node in cluster for work in (self.write, self.check_ready)]

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.stop.set()
        for thread in self.threads:
            thread.join()

    def guarded(self, work, node):
        try:
            work(node)
        except Exception as error:  # the test reports it
            self.problems.append(f"{work.__name__} on {node.name}: {error!r}")

    def some_targets(self):
        return self.targets[-12:] + random.sample(self.targets, min(len(self.targets), 4))

    def call(self, node, method, path, body=None):
        try:
            response = node.api.call(method, path, body, timeout=3 * SLOW)
        except NO_RESPONSE:
            return None
        assert response.status in (200, 202, 404, 503), response
        self.acknowledged += method != "GET" and response.status == 200
        return response if response.status == 200 else None

    def apply(self, node, *objects, query=""):
        return self.call(node, "POST", f"/v1/apply{query}", documents(*objects))

    def write(self, node):
        rng = random.Random(f"{self.seed}/{node.name}")
        for number in itertools.count():
            if self.stop.wait(rng.uniform(0.05, 0.5)):
                return
            name = f"{node.name}-{number}"
            # The node can die at any time, but it does not start again in the middle of a sequence.
            with node.queue:
                pass
            with node.starting:
                rng.choice((self.whole, self.wildcard, self.in_order, self.after_another))(node, name, rng)

    def whole(self, node, name, rng):
        self.targets.append((f"{name}.test", "/admin"))
        response = self.apply(node, open_route(name, f"{name}.test"), *filler(name, rng.choice((0, 0, 3, 300))),
                              protected_route(name, f"{name}.test"), query=rng.choice(("", "?ack=majority")))
        if response and response.json().get("wait", {}).get("confirmed"):
            self.confirmed.append(f"{name}.test")

    def wildcard(self, node, name, rng):
        self.targets.append((f"admin.{name}.test", "/"))
        objects = [open_route(name, f"*.{name}.test"), protected_route(name, f"admin.{name}.test", "/")]
        self.apply(node, *rng.sample(objects, 2))

    def in_order(self, node, name, rng):
        self.targets.append((f"{name}.test", "/admin"))
        if (self.apply(node, protected_route(name, f"{name}.test", large=rng.random() < 0.5))
                and self.apply(node, open_route(name, f"{name}.test")) and rng.random() < 0.5
                and self.call(node, "DELETE", node.api.path("routes", f"{name}-open"))):
            self.call(node, "DELETE", node.api.path("routes", f"{name}-protected"))

    def after_another(self, node, name, rng):
        self.targets.append((f"{name}.test", "/admin"))
        other = rng.choice(self.cluster.nodes)
        if self.apply(other, protected_route(name, f"{name}.test", large=rng.random() < 0.5)):
            if any(self.call(node, "GET", node.api.path("routes", f"{name}-protected")) for _ in range(5)):
                self.apply(node, open_route(name, f"{name}.test"))

    def check_ready(self, node):
        for host in itertools.cycle(BASE_HOSTS):
            if self.stop.wait(0.02):
                return
            try:
                if node.api.call("GET", "/readyz", timeout=2 * SLOW).status == 200:
                    status = node.get(host, timeout=2 * SLOW).status
                    self.ready_responses += 1
                    if status != 200:
                        self.problems.append(f"{node.name} is ready and responded with {status} for {host}")
            except NO_RESPONSE:
                continue


class Faults:
    def __init__(self, cluster, seed):
        self.cluster, self.rng, self.done = cluster, random.Random(seed), []

    def run(self, seconds, has_enough):
        """On a busy machine, the faults go on until the clients have observed enough."""
        start = time.monotonic()
        while time.monotonic() < start + (seconds if has_enough() else 2 * SLOW * seconds):
            nodes = self.rng.sample(self.cluster.nodes, 8)
            network = self.rng.choice((self.calm, self.partition, self.no_tcp, self.loss, self.cut_transfers))
            process = self.rng.choice((self.kill, self.kill, self.kill_all, self.freeze, self.restart, self.wipe))
            self.done.append(f"{network.__name__}, {process.__name__}: {[node.name for node in nodes]}")
            gossip_filter.drop(*network(nodes))
            time.sleep(self.rng.uniform(0.3, 2))
            process(self.rng.sample(nodes, self.rng.randint(1, 3)))
            time.sleep(self.rng.uniform(0.3, 2))
        gossip_filter.drop()

    def calm(self, _):
        return []

    def partition(self, nodes):
        size = self.rng.randint(1, 4)
        return gossip_filter.between(nodes[:size], nodes[size:])

    def no_tcp(self, nodes):
        return gossip_filter.rules(self.cluster, nodes[0], "tcp")

    def loss(self, nodes):
        return [f"udp dport {node.gossip_port} numgen random mod 100 < 30" for node in nodes]

    def cut_transfers(self, nodes):
        return [f"tcp sport {node.gossip_port} ct reply bytes > 20000" for node in nodes[:4]]

    def start(self, nodes):
        for node in nodes:
            with node.queue, node.starting:  # locks are not fair, so the writer must queue behind this thread
                gossip_filter.start_marked(node, self.cluster.others(node))

    def kill(self, nodes):
        for node in nodes:
            node.kill()
        time.sleep(self.rng.choice((0, 0.5, 4)))
        self.start(nodes)

    def kill_all(self, _):
        self.kill(self.cluster.nodes)

    def freeze(self, nodes):
        nodes[0].process.send_signal(signal.SIGSTOP)
        time.sleep(self.rng.uniform(0.5, 5))
        nodes[0].process.send_signal(signal.SIGCONT)

    def restart(self, nodes):
        until(nodes[0].api.cluster, "it handles signals", 20)
        nodes[0].stop()
        self.start(nodes[:1])

    def wipe(self, nodes):
        """At most three disks are lost at a time, so a write that a majority has stored survives."""
        gossip_filter.drop()
        self.cluster.wait_ready(90)
        for node in nodes:
            node.kill()
            node.wipe()
        gossip_filter.drop(*gossip_filter.between(nodes, [node for node in self.cluster if node not in nodes]))
        self.start(nodes)


@pytest.fixture(name="network")
def _network():
    with private_network():
        yield


@pytest.mark.parametrize("seed", _seeds())
def test_guarantees_under_random_faults(network, make_cluster, make_nginx, show, seed):
    cluster = gossip_filter.start_all(make_cluster(8, workers=1))
    for node in cluster:
        node.starting, node.queue = threading.Lock(), threading.Lock()
    cluster[0].api.apply(documents(backend("web", make_nginx("web").address), *filler("base", 2000),
                                   *(route(host.split(".")[0], host, "web") for host in BASE_HOSTS)))
    faults, clients = Faults(cluster, seed), Clients(cluster, seed)

    def has_enough():
        return (clients.acknowledged > 100 and clients.confirmed and watch.refused > 1000
                and clients.ready_responses > 1000)

    try:
        with never_open(cluster, clients.some_targets, pause=0.01) as watch:
            with clients:
                faults.run(SECONDS, has_enough)
            cluster.wait_ready(90)
            chaos.wait_agreement(cluster)
        assert not clients.problems, "\n".join(clients.problems[:10])
        for node in cluster:
            assert all(node.get(host, path).status in (403, 404) for host, path in clients.targets)
            assert [host for host in clients.confirmed if node.get(host).status != 200] == []
        assert has_enough(), (clients.acknowledged, len(clients.confirmed), watch.refused, clients.ready_responses)
    except BaseException:
        show(f"SKEIN_CHAOS_SEEDS={seed} replays it; faults:\n      " + "\n      ".join(faults.done))
        raise
    show(f"seed {seed}: {len(faults.done)} rounds of faults, {clients.acknowledged} writes, {watch.refused} requests "
         f"refused by protected routes, {clients.ready_responses} responses from ready nodes")
