"""TLS sessions begun at one node go on at any other: every pair, while keys change and nodes restart."""

import os
import signal
import socket
import ssl
import time

import pytest

from support.api import backend, documents, route
from support.pki import Pki
from support.ports import free_port
from support.size import sized
from support.visit import VERSIONS, context_of, visit
from support.wait import SLOW, until

LONG = os.environ.get("SKEIN_LONG") == "1"


pytestmark = pytest.mark.timing


def start(node, peers):
    node.start(join=[peer.gossip_address for peer in peers if peer is not node],
               extra=["--listen.https", f"127.0.0.1:{node.https_port}"])


def seals(node):
    items = node.api.call("GET", "/v1/tickets", expect=200).json()["items"]
    return [key["name"] for key in items if key["state"] == "Active"]


def settle(nodes):
    until(lambda: seals(nodes[0]) and len({tuple(seals(n)) for n in nodes}) == 1, "one key", 20)


@pytest.fixture(name="nodes")
def fixture_nodes(make_cluster, make_origin):
    origin = make_origin("a")
    nodes = list(make_cluster(3).nodes)
    for node in nodes:
        node.https_port = free_port()
        start(node, [] if node is nodes[0] else nodes)
        node.wait_ready()
    nodes[0].api.apply(documents(
        backend("b", origin.address),
        route("a", "a.test", "b", tls={"termination": "Edge"}),
        route("z", "z.test", "b", tls={"termination": "Edge"})))
    settle(nodes)
    return nodes


def every_pair(nodes):
    """How many resumptions failed, and of how many, of every pair in both versions."""
    failed = total = 0
    for version in VERSIONS:
        context = context_of(version)
        for first in nodes:
            session = visit(first, context)[1]
            for second in nodes:
                reused, later = visit(second, context, session)
                session = later if version == "1.3" else session
                failed += not reused
                total += 1
    return failed, total


def test_every_pair_and_a_chain_of_tickets_used_once(nodes, show):
    failed, total = every_pair(nodes)
    show(f"{total} resumptions, {failed} failed")
    assert failed == 0
    context = context_of("1.3")
    session = visit(nodes[0], context)[1]
    for i in range(sized(4, 20)):
        reused, session = visit(nodes[i % 3], context, session)
        assert reused, f"link {i}"


@pytest.mark.scale
def test_under_rotation(nodes, show):
    nodes[0].api.put("settings", "default", {"tls": {"tickets": {"rotation": "5s", "life": "5s"}}})
    seen, failed, total, end = set(), 0, 0, time.monotonic() + (120 if LONG else 12)
    while time.monotonic() < end or len(seen) < 2:
        assert time.monotonic() < end + 30 * SLOW, "the key does not change"
        seen.update(seals(nodes[0]))
        bad, count = every_pair(nodes)
        failed, total = failed + bad, total + count
    show(f"{total} resumptions under {len(seen)} keys, {failed} failed")
    assert failed == 0 and len(seen) >= 2


def test_over_restarts(nodes):
    contexts = {version: context_of(version) for version in VERSIONS}
    sessions = {version: visit(nodes[0], context)[1] for version, context in contexts.items()}

    def all_resume():
        for version, context in contexts.items():
            for node in nodes:
                reused, later = visit(node, context, sessions[version])
                assert reused, (version, node.name)
                sessions[version] = later if version == "1.3" else sessions[version]

    for node in sized(nodes[:1], nodes):  # one after the other
        node.stop()
        start(node, nodes)
        node.wait_ready()
        all_resume()
    for node in nodes:
        node.stop()
    for node in nodes:
        start(node, nodes)
    for node in nodes:
        node.wait_ready()
    all_resume()


@pytest.mark.parametrize("version", sized(["1.3"], VERSIONS))
def test_what_is_refused(nodes, version):
    context = context_of(version)
    old = visit(nodes[0], context)[1]
    assert not visit(nodes[1], context, old, host="z.test")[0]  # of another host
    result = nodes[1].ctl("tickets", "rotate", "--revoke", "--wait")
    assert result.returncode == 0, result.stderr
    settle(nodes)
    for node in nodes:
        assert not visit(node, context, old)[0]  # revoked
    nodes[0].api.put("settings", "default", {"tls": {"tickets": {"rotation": "60s", "life": "2s"}}})
    until(lambda: 0 < visit(nodes[0], context)[1].ticket_lifetime_hint <= 2, "tickets live two seconds", 10)
    short = visit(nodes[0], context)[1]
    time.sleep(3.1)  # its life, in whole seconds
    for node in nodes:
        assert not visit(node, context, short)[0]  # expired


def test_a_node_that_was_away_for_a_rotation(nodes):
    """It hears nothing and says nothing meanwhile: for the others it is cut off."""
    away, here = nodes[2], nodes[:2]
    before = seals(here[0])
    away.process.send_signal(signal.SIGSTOP)
    try:
        result = here[0].ctl("tickets", "rotate")
        assert result.returncode == 0, result.stderr
        until(lambda: seals(here[0]) not in ([], before) and seals(here[0]) == seals(here[1]),
              "the others seal with another key", 60)
        contexts = {version: context_of(version) for version in VERSIONS}
        sessions = {version: visit(here[1], contexts[version])[1] for version in VERSIONS}
    finally:
        away.process.send_signal(signal.SIGCONT)
    healed = time.monotonic()
    for version in VERSIONS:
        def resumes(version=version):
            reused, later = visit(away, contexts[version], sessions[version])
            sessions[version] = later if reused and version == "1.3" else sessions[version]
            return reused

        until(resumes, f"{version}: it takes what the others sealed", 10)
    assert time.monotonic() - healed < 10 * SLOW
    until(lambda: seals(away) == seals(here[0]), "it seals alike", 10)


# ---- clients with certificates ----


class Clients:
    """A node with a route that asks for certificates and gives tickets all the same."""

    def __init__(self, node, origin, pki):
        self.node, self.pki = node, pki
        leaf = pki.leaf("m.test")
        self.objects = [
            backend("b", origin.address),
            {"kind": "Certificate", "metadata": {"name": "m"},
             "spec": {"chain": self.text(leaf.cert), "key": self.text(leaf.key)}}]

    @staticmethod
    def text(path):
        with open(path, encoding="ascii") as file:
            return file.read()

    def demand(self, ca, policy="Required"):
        auth = {"policy": policy, "ca": self.text(self.pki.authority(ca).cert)}
        self.node.api.apply(documents(*self.objects, route("m", "m.test", "b", tls={
            "termination": "Edge", "tickets": True, "clientAuth": auth})))

    @staticmethod
    def context(version, leaf):
        context = context_of(version)
        if leaf is not None:
            context.load_cert_chain(leaf.cert, leaf.key)
        return context


@pytest.fixture(name="clients")
def fixture_clients(make_cluster, make_origin, tmp_path):
    node = make_cluster(1)[0]
    node.https_port = free_port()
    start(node, [])
    node.wait_ready()
    settle([node])
    return Clients(node, make_origin("m"), Pki(tmp_path))


def stamp(seconds):
    return time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() + seconds))


def attempt(node, context, session):
    """Whether an old session led to an answer."""
    try:
        return visit(node, context, session, "m.test")[0]
    except (OSError, AssertionError):
        return False  # refused: as good


def test_a_client_certificate_that_has_expired_since(clients):
    clients.demand("people")
    good = clients.pki.leaf("long", ca="people", usage="clientAuth")
    life = sized(8, 5 * SLOW)
    short = clients.pki.leaf("short", ca="people", usage="clientAuth",
                             span=(stamp(-60), stamp(life)))
    over = time.monotonic() + life + 1
    kept = {}
    for version in VERSIONS:
        for leaf in (good, short):
            context = clients.context(version, leaf)
            session = visit(clients.node, context, host="m.test")[1]
            reused, session = visit(clients.node, context, session, "m.test")
            assert reused, (version, leaf.cert)
            kept[version, leaf.cert] = context, session
    time.sleep(max(0.0, over - time.monotonic()))  # until it has expired: wall time
    for version in VERSIONS:
        assert attempt(clients.node, *kept[version, good.cert])
        assert not attempt(clients.node, *kept[version, short.cert])


def test_tickets_of_before_another_authority(clients):
    clients.demand("people", "Optional")
    leaf = clients.pki.leaf("me", ca="people", usage="clientAuth")
    kept = []
    for version in VERSIONS:
        for mine in (leaf, None):
            context = clients.context(version, mine)
            session = visit(clients.node, context, host="m.test")[1]
            assert visit(clients.node, context, session, "m.test")[0], version
            kept.append((context, session))
    clients.demand("others", "Optional")
    accepted = sum(attempt(clients.node, *one) for one in kept for _ in range(3))
    assert accepted == 0
