"""A node leaves traffic and comes back, and nobody who uses it notices."""

import socket
import threading

import pytest

from support.api import backend, documents, route
from support.cluster import Cluster
from support.origin import Origin
from support.problems import await_only
from support.proxy_driver import Wire
from support.size import sized
from support.wait import SLOW, until

SOON = ("--cluster.ownerJoin", "300ms", "--cluster.ownerLoss", "300ms")


@pytest.fixture(scope="module")
def origin():
    made = Origin("origin")
    yield made
    made.close()


@pytest.fixture(scope="module")
def pair(tmp_path_factory, origin):
    """Two nodes; r1 in zone a, r2 in zone b."""
    made = Cluster(tmp_path_factory.mktemp("drain"), 2)
    join = []
    for node, zone in zip(made, "ab"):
        node.start(join=join, extra=(*SOON, "--node.labels", f"zone={zone}"))
        join = [made[0].gossip_address]
    made.wait_ready()
    made[0].api.apply(documents(backend("b", origin.address), route("r", "drain.test", "b")))
    until(lambda: may_leave(made), "both count as owners")
    yield made
    made.stop()


def ready(node):
    members = node.api.call("GET", "/v1/cluster", expect=200).json()["members"]
    return sum(member["ready"] for member in members)


def readyz(node):
    return node.api.call("GET", "/readyz").status


def drain(via, name, **body):
    return via.api.call("POST", f"/v1/nodes/{name}/drain", body)


def may_leave(nodes):
    """With ?dryRun=true nothing is written, and the answer says whether each could be drained."""
    return all(via.api.call("POST", f"/v1/nodes/{node.name}/drain?dryRun=true", {}).status == 200
               for via in nodes for node in nodes)


def undrain(via, name):
    assert via.api.call("POST", f"/v1/nodes/{name}/undrain", {}).status in (200, 201)


def connect(node):
    return Wire(socket.create_connection(("127.0.0.1", node.http_port), timeout=20 * SLOW))


def ask(wire):
    """One request; does the connection stay?"""
    wire.send(b"GET / HTTP/1.1\r\nHost: drain.test\r\n\r\n")
    status, fields, _ = wire.response()
    assert status == 200
    return fields.get("connection", "").lower() != "close"


def is_served(wire):
    try:
        ask(wire)
        return True
    except (OSError, EOFError):
        return False


class Clients(threading.Thread):
    """Keep-alive clients that connect anew only when they were told to."""

    def __init__(self, node, count=8):
        super().__init__()
        self.wires = [connect(node) for _ in range(count)]
        self.node, self.failures, self.told, self.asked = node, [], 0, 0
        self.over = threading.Event()
        self.start()

    def run(self):
        while not self.over.wait(sized(0.02, 0)):
            for i, wire in enumerate(self.wires):
                try:
                    self.asked += 1
                    if not ask(wire):
                        self.told += 1
                        wire.close()
                        self.wires[i] = connect(self.node)
                except (OSError, AssertionError) as error:
                    self.failures.append(repr(error))
                    self.wires[i] = connect(self.node)

    def end(self):
        self.over.set()
        self.join()
        for wire in self.wires:
            wire.close()
        return self.failures


def test_out_of_traffic_and_back(pair):
    until(lambda: may_leave(pair), "both count")
    clients = Clients(pair[0])
    until(lambda: clients.asked > 50, "clients are served")
    assert clients.told == 0
    # The other node takes the command.
    assert drain(pair[1], "r1").status in (200, 201)
    until(lambda: readyz(pair[0]) == 503, "the drained node says that it is not ready")
    assert "spec.drain" in pair[0].api.call("GET", "/readyz").text
    until(lambda: clients.told >= 8, "clients are told to connect elsewhere")
    until(lambda: ready(pair[1]) == 1, "the other node knows")
    # Who comes all the same is served.
    assert pair[0].get("drain.test").status == 200
    await_only(pair[1])
    undrain(pair[1], "r1")
    until(lambda: readyz(pair[0]) == 200, "it is back")
    until(lambda: ready(pair[1]) == 2, "and the other knows")
    told, asked = clients.told, clients.asked
    until(lambda: clients.asked > asked + 50, "clients are served")
    assert clients.end() == []
    assert clients.told - told <= 8, "connections are kept again"


def test_it_holds_over_a_restart(pair):
    until(lambda: may_leave(pair), "both count")
    assert drain(pair[0], "r2").status in (200, 201)
    until(lambda: readyz(pair[1]) == 503, "drained")
    pair[1].terminate()
    pair[1].wait_exit()
    pair[1].start(join=[pair[0].gossip_address], extra=(*SOON, "--node.labels", "zone=b"))
    until(lambda: "spec.drain" in pair[1].api.call("GET", "/readyz").text,
          "still drained after a restart")
    undrain(pair[0], "r2")
    until(lambda: readyz(pair[1]) == 200, "back")
    until(lambda: ready(pair[0]) == 2, "both are ready")


def test_the_last_one_stays(pair):
    until(lambda: may_leave(pair), "both count")
    assert drain(pair[0], "r1").status in (200, 201)
    until(lambda: ready(pair[1]) == 1, "one is left")
    pair.wait_in_step()  # the Node object can arrive after the change of readiness
    answer = drain(pair[1], "r2")
    assert answer.status == 409 and "last node in service" in answer.text
    assert "skeinctl undrain r1" in pair[1].ctl("cluster").stdout
    ctl = pair[1].ctl("drain", "r2")
    assert ctl.returncode != 0 and "--force" in ctl.stderr
    assert readyz(pair[1]) == 200
    forced = pair[1].ctl("drain", "r2", "--force")
    assert forced.returncode == 0, forced.stderr
    until(lambda: readyz(pair[1]) == 503, "it was meant so")
    pair.wait_in_step()  # r1 can undo only a drain that it has received
    for name in ("r1", "r2"):
        assert pair[0].ctl("undrain", name).returncode == 0
    until(lambda: readyz(pair[0]) == readyz(pair[1]) == 200, "both are back")
    assert drain(pair[0], "nobody").status == 404


def test_the_last_node_of_a_shard_stays(pair):
    until(lambda: may_leave(pair), "both count")
    pair[0].api.apply(documents({"kind": "Shard", "metadata": {"name": "east"},
                                 "spec": {"nodeSelector": "zone=a"}}))
    until(lambda: drain(pair[0], "r1", force=False).status == 409, "it is the shard's last node")
    assert "Shard east" in drain(pair[1], "r1").text
    assert pair[0].api.delete("shards", "east").status == 200


def test_a_request_that_ends_while_the_node_stops(make_cluster):
    """Its routes and objects are gone by then: it is refused, and nobody else notices."""
    node = make_cluster(1).start()[0]
    token = b"Authorization: Bearer skein_" + 43 * b"A" + b"\r\n"
    late = {"read": b"GET /v1/routes HTTP/1.1\r\nHost: localhost\r\n",
            "with a token": b"GET /v1/routes HTTP/1.1\r\nHost: localhost\r\n" + token,
            "write": b"DELETE /v1/namespaces/default/routes/a HTTP/1.1\r\nHost: localhost\r\n"}
    wires = {what: socket.create_connection(("127.0.0.1", node.admin_port), 10 * SLOW) for what in late}
    for what, wire in wires.items():
        wire.sendall(late[what])
    assert node.api.is_ready()  # by now it has read them
    node.terminate()
    until(lambda: "drained: " in node.log(), "it stops")

    def is_closed():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", node.admin_port)) != 0

    until(is_closed, "the admin API stops too, up to one loop turn later")
    for wire in wires.values():
        wire.sendall(b"\r\n")
    for what, wire in wires.items():
        answer = wire.makefile("rb").read()
        assert answer.startswith(b"HTTP/1.1 503 "), what
        assert b"the node is stopping" in answer
    assert node.wait_exit() == 0


def test_who_is_silent_when_the_node_stops_is_served(make_cluster, origin):
    """The kernel keeps silent connections to itself for a second: the listener has to last as long."""
    node = make_cluster(1).start()[0]
    node.api.apply(documents(backend("b", origin.address), route("r", "drain.test", "b")))
    early = [connect(node) for _ in range(8)]
    node.terminate()
    late = []

    def refuses():
        try:
            late.append(connect(node))
        except ConnectionRefusedError:
            return True
        return False

    until(refuses, "nobody is let in any more")
    assert [ask(wire) for wire in early] == [False] * 8, "answered, and told to connect elsewhere"
    # The very last ones may have met the end of the listeners themselves, of which each worker has one.
    assert all(is_served(wire) for wire in late[:-4])
    assert node.wait_exit() == 0
