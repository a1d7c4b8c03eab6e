"""Health checks shared by nodes: who looks, who is believed, and who doubts itself.

All nodes and endpoints are on one loopback, so the checks say `sharing: Always`. Endpoints tell the
nodes that look at them apart by the process at the other end, and can turn one of them away: to that
node it looks as if it were cut off.
"""

import contextlib
import time

import pytest

from process.backends.asker import asker
from support.api import backend, documents, route
from support.checked import Checked
from support.cluster import Cluster
from support.ports import free_port
from support.problems import await_problem
from support.wait import until

# One after the other: they share a cluster, and later ones have more nodes.
pytestmark = pytest.mark.xdist_group("shared_health")

INTERVAL = 0.5
CHECK = {"type": "Http", "path": "/healthz", "interval": "500ms", "intervalDown": "200ms",
         "timeout": "2s", "rise": 2, "fall": 3, "sharing": "Always"}
ENDPOINTS = 6
SOON = ("--cluster.ownerJoin", "300ms")


class Field:
    """The endpoints, and whom they turn away."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.away = set()
        self.seen = {}
        self.origins = [Checked(f"e{i}") for i in range(ENDPOINTS)]
        for origin in self.origins:
            origin.cut = self._cut

    def _cut(self, port, server_port):
        pids = [node.process.pid for node in self.cluster.running()]
        pid = asker(port, server_port, pids)
        self.seen.setdefault(server_port, []).append(pid)
        return pid in self.away

    def close(self):
        for origin in self.origins:
            origin.close()

    def askers(self, rounds):
        """Who looked at each endpoint, until each was looked at so often."""
        self.seen = {}
        until(lambda: all(len(self.seen.get(o.port, [])) >= rounds for o in self.origins),
              "checks", 20)
        return [set(self.seen[o.port]) - {None} for o in self.origins]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    made = Cluster(tmp_path_factory.mktemp("shared"), 5)
    made.nodes[0].start(extra=SOON)
    for node in made.nodes[1:3]:
        node.start(join=[made.nodes[0].gossip_address], extra=SOON)
    made.wait_ready()
    yield made
    made.stop()


@pytest.fixture(scope="module")
def field(cluster):
    made = Field(cluster)
    addresses = [origin.address for origin in made.origins]
    web = route("web", "s.example.com", "web", namespace="s")
    web["metadata"]["labels"] = {"app": "web"}
    cluster[0].api.apply(documents(
        {"kind": "Namespace", "metadata": {"name": "s"}},
        backend("web", *addresses, namespace="s", healthCheck=CHECK), web))
    wait_health(cluster, made, "Up")
    yield made
    made.close()


def health(node, origin):
    return node.api.get("endpoints", f"web/{origin.address}", "s").get("status", {})


def all_are(cluster, field, wanted):
    return all(health(node, origin).get("health") == wanted
               for node in cluster.running() for origin in field.origins)


def wait_health(cluster, field, wanted):
    until(lambda: all_are(cluster, field, wanted), f"all are {wanted}", 20)


def metric(node, name):
    return node.api.metrics(name).get(name)


def downs(cluster):
    return [line for node in cluster.running() for line in node.log().splitlines()
            if "endpoint is down" in line]


@pytest.fixture
def reconnected_afterwards(cluster, field):
    """A node trusts itself again before all its checks pass. Its last Down votes must not reach the next test."""
    yield
    field.away = set()
    until(lambda: all(metric(node, "skein_health_degraded") == 0 and
                      metric(node, "skein_health_alarm") == 0 for node in cluster.running()),
          "everybody is trusted", 20)
    until(lambda: all(observer.get("health") == "Up" for node in cluster.running() for origin in field.origins
                      for observer in health(node, origin)["observers"]), "every vote is Up", 20)


def test_three_nodes_look_and_say_so(cluster, field):
    assert field.askers(12) == [{n.process.pid for n in cluster.running()}] * ENDPOINTS

    def all_say():
        for node in cluster.running():
            observers = health(node, field.origins[0])["observers"]
            assert sorted(o["node"] for o in observers) == ["r1", "r2", "r3"], observers
            assert all(o["health"] == "Up" and o.get("since") for o in observers), observers
        return True

    until(all_say, "three votes")
    text = cluster[1].ctl("describe", "endpoint", "-n", "s", f"web/{field.origins[0].address}")
    assert "r3" in text.stdout, text.stdout + text.stderr
    until(lambda: metric(cluster[0], 'skein_health_observers{state="trusted"}') == 3, "all are trusted")


@pytest.mark.usefixtures("reconnected_afterwards")
def test_one_checker_is_cut_off(cluster, field):
    before = len(downs(cluster))
    field.away = {cluster[0].process.pid}
    until(lambda: metric(cluster[0], "skein_health_degraded") == 1, "r1 doubts itself", 20)
    until(lambda: metric(cluster[1], 'skein_health_observers{state="degraded"}') == 1, "r2 knows")
    field.askers(12)  # longer than the two intervals that it holds its votes back by itself
    assert all_are(cluster, field, "Up")
    assert downs(cluster)[before:] == []
    assert metric(cluster[2], "skein_health_alarm") == 0, "two are enough"
    observers = health(cluster[1], field.origins[0])["observers"]
    assert [o["node"] for o in observers if o.get("degraded")] == ["r1"], observers


@pytest.mark.usefixtures("reconnected_afterwards")
def test_two_checkers_are_cut_off(cluster, field):
    before = len(downs(cluster))
    field.away = {cluster[0].process.pid, cluster[1].process.pid}
    for node in cluster.running():
        until(lambda node=node: metric(node, "skein_health_alarm") == 1, "an alarm", 20)
    await_problem(cluster[2], "HealthChecksDegraded")
    field.askers(12)
    assert all_are(cluster, field, "Up")
    assert downs(cluster)[before:] == []
    view = cluster[2].api.get("backends", "web", "s")["status"]
    assert any("too few nodes can be trusted" in text for text in view["warnings"]), view


def test_own_failures_count_at_once(cluster, field):
    """Traffic cannot connect though checks, at another port, find all well: who meets it ejects."""
    closed = f"127.0.0.1:{free_port()}"
    good = field.origins[0]
    cluster[0].api.apply(documents(
        backend("own", closed, good.address, namespace="s",
                healthCheck={**CHECK, "port": good.port}, passiveCheck={"failures": 2},
                balance="RoundRobin"),
        route("own", "own.example.com", "own", namespace="s")))
    name = 'skein_backend_ejections_total{backend="s/own"}'

    def ejects():
        cluster[0].get("own.example.com")
        return (metric(cluster[0], name) or 0) >= 1

    until(ejects, "r1 ejects it")
    assert not metric(cluster[1], name), "others have met nothing"
    cluster[0].api.delete("routes", "own", "s")


def test_own_traffic_is_believed(cluster, field):
    """Two of three checkers find it down, and the third has traffic that goes well."""
    blind = {cluster[0].process.pid, cluster[1].process.pid}
    origin = Checked("kept")
    try:
        cluster[0].api.apply(documents(
            backend("kept", origin.address, namespace="s", healthCheck=CHECK),
            route("kept", "kept.example.com", "kept", namespace="s")))

        def state(node):
            return node.api.get("endpoints", f"kept/{origin.address}", "s").get("status", {})

        until(lambda: all(state(n).get("health") == "Up" for n in cluster.running()), "all are Up")
        origin.cut = lambda port, to: asker(port, to, blind) is not None

        def goes_on():
            assert cluster[2].get("kept.example.com").status == 200
            return state(cluster[0])["health"] == "Down" and metric(
                cluster[2], "skein_health_kept_total") >= 1

        until(goes_on, "r1 has no traffic, and r3 keeps it", 20)
        status = state(cluster[2])
        assert status["health"] == "Up" and "requests succeed" in status["message"], status
        origin.cut = None
        origin.status = 503  # it says so itself: no traffic speaks against that
        until(lambda: cluster[2].get("kept.example.com").status and
              state(cluster[2])["health"] == "Down", "r3 sees it, too")
    finally:
        cluster[0].api.delete("routes", "kept", "s")
        origin.close()


def all_five(cluster):
    for node in cluster.nodes[3:]:
        if not node.is_running():
            node.start(join=[cluster[0].gossip_address], extra=SOON)
    cluster.wait_ready()
    cluster.wait_in_step()


def test_five_nodes_and_one_endpoint_dies(cluster, field):
    all_five(cluster)
    until(lambda: all(metric(node, 'skein_health_observers{state="trusted"}') == 5 and
                      metric(node, "skein_health_lacking") == 0 for node in cluster.running()),
          "five observers, and votes of all", 20)
    start = time.monotonic()
    askers = field.askers(15)
    took = time.monotonic() - start
    assert [len(pids) for pids in askers] == [3] * ENDPOINTS, askers
    looks = sum(len(seen) for seen in field.seen.values()) / ENDPOINTS
    print(f"looks at an endpoint per interval: {looks / (took / INTERVAL):.2f}")
    # Each of three looks after 0.9 intervals at the soonest, and at the beginning.
    assert looks <= 3 * (took / (0.9 * INTERVAL) + 1)
    dead = field.origins.pop()
    dead.close()
    start = time.monotonic()
    until(lambda: all(health(node, dead)["health"] == "Down" for node in cluster.running()),
          "all nodes agree", 20)
    print(f"all agree after {time.monotonic() - start:.2f} s of {INTERVAL * 3 + 2} s")
    assert all_are(cluster, field, "Up")
    assert "refused" in health(cluster[4], dead)["message"]


def test_with_shards_the_owners_look(cluster, field):
    all_five(cluster)
    cluster[0].api.apply(documents({"kind": "Shard", "metadata": {"name": "s"},
                                    "spec": {"routeSelector": "app=web", "owners": 2}}))
    pids = {node.name: node.process.pid for node in cluster}

    def only_owners():
        owners = set(cluster[3].api.get("routes", "web", "s")["status"].get("nodes", []))
        assert len(owners) == 2, owners
        return all(asked == {pids[name] for name in owners} for asked in field.askers(4))

    until(only_owners, "the two owners look, and nobody else", 20)


@pytest.mark.scale
@pytest.mark.parametrize("size", [4, pytest.param(8, marks=pytest.mark.long)])
def test_the_last_node_does_not_leave_its_checks_to_others(make_cluster, size):
    """Gossip probes of dead members fail, so the survivor takes itself for late."""
    nodes = make_cluster(size)
    nodes.start()
    last, *victims = nodes
    with contextlib.closing(Checked("e")) as origin:
        last.api.apply(documents(backend("web", origin.address, namespace="s", healthCheck=CHECK),
                                 route("web", "s.example.com", "web", namespace="s")))
        until(lambda: health(last, origin).get("health") == "Up", "the endpoint is up")
        for node in victims:
            node.kill()
        until(lambda: last.log().count("state=dead") == len(victims), "the others are dead", 40)
    until(lambda: health(last, origin)["health"] == "Down", "the endpoint is down")
    assert metric(last, "skein_health_unfit") == 0
    assert last.log().rpartition("state=dead")[2].count("leaves health checks to others") <= 1


def test_what_is_refused(cluster):
    for check, text in (({**CHECK, "checkers": 17}, "healthCheck.checkers"),
                        ({**CHECK, "checkers": 0}, "healthCheck.checkers"),
                        ({**CHECK, "sharing": "Never", "checkers": 3}, "when sharing is Never")):
        answer = cluster[0].api.apply(
            documents(backend("bad", "10.0.0.1:80", healthCheck=check)), expect=(400, 422))
        assert text in answer.text, answer.text
