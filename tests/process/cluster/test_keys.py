"""The cluster's key is changed: no packet, write or sealed object is lost by it."""

import os
import re
import shutil
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.api import backend, documents, route
from support.cluster import make_key
from support.pki import Pki
from support.ports import free_port
from support.problems import await_no_problem, await_only
from support.size import sized
from support.visit import context_of, visit
from support.wait import SLOW, until

DROP = {"SKEIN_TEST_GOSSIP_DROP": "5"}


def keys(node):
    return node.api.call("GET", "/v1/keys", expect=200).json()["items"]


def has_keys(node, count):
    """All nodes have so many, and nothing is left to do."""
    told = node.api.call("GET", "/v1/keys", expect=200).json()
    return (len(told["items"]) == count and not told["problems"]
            and not any(key["missing"] for key in told["items"]))


def sealing(node):
    return [key["id"] for key in keys(node) if key["state"] == "Seals"]


def lines(node):
    with open(node.key, encoding="ascii") as file:
        return [line.strip() for line in file if line.startswith("skein-key-1:")]


def write_keys(node, *texts):
    with open(node.key, "w", encoding="ascii") as file:
        file.write("# by hand\n" + "\n".join(texts) + "\n")


def start(node, peers):
    node.start(join=[peer.gossip_address for peer in peers if peer is not node], env=DROP,
               extra=["--listen.https", f"127.0.0.1:{node.https_port}"])


def settled(nodes, old):
    """One key, the same on all, and not the old one."""
    seen = [lines(node) for node in nodes]
    return len(seen[0]) == 1 and seen[0] != old and all(one == seen[0] for one in seen)


@pytest.fixture(name="nodes")
def fixture_nodes(make_cluster, make_origin, tmp_path):
    """Three nodes with key files of their own, which serve TLS with a stored certificate."""
    cluster = make_cluster(3)
    nodes = list(cluster.nodes)
    for node in nodes:
        node.key = shutil.copy(cluster.key, os.path.join(node.folder, "cluster.key"))
        node.https_port = free_port()
        start(node, [] if node is nodes[0] else nodes)
        node.wait_ready()
    leaf = Pki(str(tmp_path)).leaf("a.test")
    with open(leaf.cert, encoding="ascii") as cert, open(leaf.key, encoding="ascii") as key:
        spec = {"chain": cert.read(), "key": key.read()}
    nodes[0].api.apply(documents(
        {"kind": "Certificate", "metadata": {"name": "a"}, "spec": spec},
        backend("b", make_origin("a").address),
        route("a", "a.test", "b", tls={"termination": "Edge", "certificate": "a"})))
    until(lambda: all(has_keys(node, 1) for node in nodes), "everybody says which key it has")
    return nodes


class Writer(threading.Thread):
    """Writes on one node until it is told to stop; every write must be taken."""

    def __init__(self, node):
        super().__init__()
        self.node, self.count, self.failed, self.over = node, 0, [], threading.Event()
        self.start()

    def run(self):
        while not self.over.wait(sized(0.1, 0.01)):
            name = f"{self.node.name}-{self.count}"
            answer = self.node.api.call("PUT", f"/v1/namespaces/{name}",
                                        {"kind": "Namespace", "metadata": {"name": name}})
            if answer.status not in (200, 201):
                self.failed.append((name, answer.status, answer.text))
            self.count += 1

    def end(self):
        self.over.set()
        self.join()
        assert not self.failed, self.failed[:3]
        return self.count


def test_rotation_loses_nothing(nodes, show):
    old = lines(nodes[0])
    context = context_of("1.3")
    session = visit(nodes[0], context)[1]
    writers = [Writer(node) for node in nodes]
    result = nodes[1].ctl("key", "rotate", "--keep", "3s")
    assert result.returncode == 0, result.stdout + result.stderr
    assert until(lambda: sealing(nodes[2]), "the third node seals with the new key")[0] in result.stdout
    until(lambda: settled(nodes, old), "the old key is gone from all files", 20)
    count = sum(writer.end() for writer in writers)
    for node in nodes:
        until(lambda node=node: len(node.api.list("namespaces")) >= count, f"{node.name} has all", 20)
    for node in nodes:
        refused = [value for name, value in node.api.metrics().items()
                   if name.startswith("skein_gossip_datagrams_dropped") and re.search("unknown_key|broken_seal", name)]
        assert refused == [0, 0], f"{node.name} could not read {refused} packets"
    show(f"{count} writes at three nodes during a change of the key, none lost")

    # What was sealed under the old key is read without it, also by who starts anew.
    for node in nodes:
        node.end()
    for node in nodes:
        start(node, nodes)
    for node in nodes:
        node.wait_ready()
        assert "cannot be read" not in node.log()
        assert visit(node, context, session)[0], f"{node.name} resumes"
        assert visit(node, context_of("1.2"))[1]


def members(node):
    return {m["name"] for m in node.api.cluster()["members"] if m["state"] == "alive"}


def test_a_node_that_was_down(nodes):
    """It gets in with its old key while that one is accepted; later it is told what to do."""
    first, late, old = nodes[0], nodes[2], lines(nodes[0])
    late.end()
    until(lambda: "r3" not in members(first), "r3 is away")
    result = first.ctl("key", "rotate", "--keep", f"{sized(3, 6) * max(SLOW, 2):.0f}s")
    assert result.returncode == 0, result.stdout + result.stderr
    assert lines(late) == old != lines(first)[:1]
    start(late, nodes)
    late.wait_ready()
    until(lambda: settled(nodes, old), "r3 has the new key, and nobody the old one", 30)
    assert visit(late, context_of("1.3"))[1]

    kept = lines(late)
    late.end()
    until(lambda: "r3" not in members(first), "r3 is away")
    # Twice at once: one of the two keys is taken, everywhere the same. Both may be told to try again.
    with ThreadPoolExecutor() as pool:
        until(lambda: 0 in [done.returncode for done in
                            pool.map(lambda node: node.ctl("key", "rotate", "--keep", "0s"), nodes[:2])],
              "a new key is taken")
    until(lambda: settled(nodes[:2], kept), "the key is changed", 20)
    start(late, nodes)
    until(lambda: re.search(r"copy .*key file", late.log()), "r3 says what to do", 20)
    assert "r3" not in members(first)
    await_only(late, ("ClusterKeyRejected", "r3"))
    write_keys(late, *lines(first))
    late.process.send_signal(signal.SIGHUP)
    until(lambda: "r3" in members(first), "r3 is back", 20)
    await_no_problem(late, "ClusterKeyRejected")
    late.wait_ready()
    assert visit(late, context_of("1.3"))[1]


def test_by_hand(nodes, tmp_path):
    """Files are edited and read again; what was sealed before stays readable, and nodes that hand over
    connections to each other go on with it."""
    until(lambda: all(node.api.metric("skein_owner_members") == 3 for node in nodes), "no host will move", 30)
    nodes[0].api.put("shards", "one", {"owners": 1})
    nodes[0].api.apply(documents(
        route("z", "z.test", "b", tls={"termination": "Edge", "certificate": "a"})))
    (old,) = lines(nodes[0])
    with open(make_key(str(tmp_path / "other.key")), encoding="ascii") as file:
        new = file.read().splitlines()[-1]
    context, before = context_of("1.3"), sealing(nodes[0])

    def change(*texts):
        for node in nodes:
            write_keys(node, *texts)
            node.process.send_signal(signal.SIGHUP)
        until(lambda: all(has_keys(node, len(texts)) and (sealing(node) == before) == (texts[0] == old)
                          for node in nodes), f"all have {len(texts)} keys", 20)
        for node in nodes:
            assert visit(node, context, host="z.test")[1]

    change(old, new)
    assert nodes[1].ctl("key", "rotate").returncode != 0  # not with two keys
    change(new, old)
    change(new)
    assert sum(node.api.metric("skein_forward_sent_total") for node in nodes) >= 6
    assert not any(node.api.metric("skein_hop_faults_total") for node in nodes)
    for node in nodes:
        node.end()
    for node in nodes:
        start(node, nodes)
    for node in nodes:
        node.wait_ready()
        assert "cannot be read" not in node.log()
        assert visit(node, context, host="z.test")[1]
        until(lambda node=node: members(node) == {"r1", "r2", "r3"}, "all are there")
