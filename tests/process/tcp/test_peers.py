"""allowPeers and denyPeers of Listeners and TcpRoutes, and a TcpRoute's proxyProtocol."""

import contextlib
import signal
import socket

import pytest

from support.api import backend, documents, tcp_route
from support.non_owner import start_sharded
from support.ports import free_port
from support.proxy_driver import Script
from support.wait import SLOW, until

BALANCER, STRANGER, BANNED = "127.0.0.2", "127.0.1.3", "127.0.0.4"
PEERS = {"allowPeers": ["127.0.0.0/24"], "denyPeers": [BANNED]}
REQUEST = b"GET / HTTP/1.1\r\nHost: a.test\r\n\r\n"


def header(client):
    return f"PROXY TCP4 {client} 192.0.2.9 1000 25\r\n".encode()


def first_line(port, source, data=b"", address="127.0.0.1"):
    """The words of the first line that the client receives; none if the node closes the connection."""
    with socket.create_connection((address, port), 10 * SLOW, (source, 0)) as sock:
        try:
            sock.sendall(data)
            return sock.makefile("rb").readline().decode().split()
        except ConnectionError:
            return []


@pytest.fixture(name="mirror")
def fixture_mirror():
    """A Backend that sends back the PROXY header that it gets."""
    with contextlib.closing(Script(lambda wire, _: wire.send(wire.until(b"\n")))) as script:
        yield backend("mirror", script.address, proxyProtocol="V1")


def check_listener(node):
    port = free_port()
    node.api.put("listeners", "lb", {"port": port, "proxyProtocol": True, **PEERS})
    node.api.put("routes", "ok", {"host": "a.test", "listeners": ["lb"], "respond": {"status": 204},
                                  "denyFrom": ["192.0.2.66"]})
    assert first_line(port, BALANCER, header(STRANGER) + REQUEST)[1] == "204"
    assert first_line(port, BALANCER, header("192.0.2.66") + REQUEST)[1] == "403"
    assert first_line(port, STRANGER, header(BALANCER) + REQUEST) == []
    assert first_line(port, BANNED, header(BALANCER) + REQUEST) == []
    until(lambda: node.api.metric("skein_peers_denied_total") == 2, "both refusals are counted")
    node.api.put("listeners", "lb", {"port": port, **PEERS})
    for client, verdict in (BALANCER, "admit the peer"), (STRANGER, "the peer may not connect"):
        assert verdict in node.ctl("explain", f"http://a.test:{port}/", "--client", client).stdout
    with socket.create_connection(("127.0.0.1", port), 10 * SLOW, (BALANCER, 0)) as kept:
        for peers in PEERS, {"denyPeers": [BALANCER]}:
            node.api.put("listeners", "lb", {"port": port, **peers})
            kept.sendall(REQUEST)
            assert kept.recv(4096).startswith(b"HTTP/1.1 204")
    assert first_line(port, BALANCER, REQUEST) == []
    assert first_line(port, STRANGER, REQUEST)[1] == "204"


def check_tcp_route(node):
    port = free_port()
    node.api.apply(tcp_route("smtp", port, "mirror", proxyProtocol=True, denyFrom=["192.0.2.66"], **PEERS))
    assert first_line(port, BALANCER, header("192.0.2.1"))[2:4] == ["192.0.2.1", "192.0.2.9"]
    for source, data in ((BALANCER, header("192.0.2.66")), (BALANCER, b"HELO a.test\r\n"),
                         (STRANGER, header(BALANCER)), (BANNED, header(BALANCER))):
        assert first_line(port, source, data) == []
    node.api.apply(tcp_route("smtp", port, "mirror", denyPeers=[BANNED]))
    assert "the peer may not connect" in node.ctl("explain", f"tcp://:{port}", "--client", BANNED).stdout
    assert first_line(port, "127.0.0.9", header("192.0.2.1"))[2] == "192.0.2.1"
    node.api.apply(tcp_route("smtp", port, "mirror", proxyProtocol=False))
    assert first_line(port, "127.0.0.9")[2] == "127.0.0.9"


def check_refused_writes(node):
    def refusal(document, *options):
        result = node.ctl(*options, "apply", "-f", "-", stdin=documents(document))
        assert result.returncode != 0
        return result.stderr

    assert "allowPeers[0]" in refusal(tcp_route("bad", 1, "mirror", allowPeers=["lb.test"]))
    assert "denyPeers[0]" in refusal({"kind": "Listener", "metadata": {"name": "bad"},
                                      "spec": {"port": 1, "denyPeers": ["10.0.0.1/8"]}})
    secret = node.ctl("token", "create", "--role", "editor", "editor").stdout.strip()
    assert "only a cluster admin" in refusal(tcp_route("any", 1, "mirror", proxyProtocol=True), "--token", secret)


def test_the_lists_test_the_peer_and_not_its_header(make_cluster, mirror):
    node = make_cluster(1)[0]
    node.start(extra=("--listen.tcp", "127.0.0.1", "--listen.proxyProtocol.trusted", "127.0.0.9")).wait_ready()
    node.api.apply(mirror)
    check_listener(node)
    check_tcp_route(node)
    check_refused_writes(node)


def test_the_node_that_accepts_a_connection_checks_the_peer(make_cluster, mirror):
    """The nodes share a machine, so each binds its address while the other is stopped."""
    cluster = start_sharded(make_cluster(2, workers=1))
    owner, edge = cluster
    port, addresses = free_port(), ["127.200.0.1", "127.200.0.2"]
    owner.api.apply(mirror)
    for count, (node, other) in enumerate(((owner, edge), (edge, owner)), 1):
        other.process.send_signal(signal.SIGSTOP)
        try:
            node.api.apply(tcp_route("smtp", port, "mirror", addresses=addresses[:count], proxyProtocol=True,
                                     allowPeers=[BALANCER]), ack=None)
        finally:
            other.process.send_signal(signal.SIGCONT)
        cluster.wait_in_step()
    assert first_line(port, BALANCER, header("192.0.2.1"), addresses[1])[2] == "192.0.2.1"
    assert first_line(port, STRANGER, header(BALANCER), addresses[1]) == []
    until(lambda: edge.api.metric("skein_peers_denied_total") == 1, "the non-owner has refused the stranger")
    until(lambda: owner.api.metric("skein_tcp_connections_total") == 1, "the owner has served the other")
