"""Traffic leaves a node that cannot serve it while a better one exists, and never leaves the last node that can."""

import contextlib
import signal
import socket

import pytest

from net.lab import VIP, ip
from net.routed import metric, on_loopback, skeinctl, status
from net.tier import (ORIGIN, TierLab, apply, dead_port, filtered, firewall, missed_write, readiness,
                      restart_without_dns)
from support.api import backend, route, tcp_route
from support.cluster import BIN
from support.future import cluster_wide
from support.problems import await_no_problem, await_problem
from support.size import sized
from support.threads import frozen_thread, frozen_worker
from support.wait import SLOW, until

HOSTS = [f"shop{i}.test" for i in range(12)]
HOST = HOSTS[0]


@pytest.fixture(name="start")
def fixture_start():
    with contextlib.ExitStack() as stack:
        def start(count, *objects):
            lab = stack.enter_context(contextlib.closing(TierLab(BIN, count)))
            stack.callback(lambda: [print(node.name, log_of(node)[-4000:]) for node in lab.nodes])
            lab.start_shop(HOSTS, *objects)
            until(lambda: all(len(status(node).get("standbys", [])) == min(count - 1, 2) for node in lab.nodes),
                  "the address has its standbys")
            holder, = lab.owners()
            return lab, holder, [node for node in lab.nodes if node is not holder]

        yield start


def log_of(node):
    with open(node.log_path, encoding="utf-8") as file:
        return file.read()


def wait_readiness(node, code, text):
    until(lambda: (found := readiness(node)).startswith(str(code)) and text in found,
          f"{node.name} responds with {code}: {text}", 30, pause=0.1)


def wait_moved(lab, holder):
    until(lambda: len(lab.owners()) == 1 and not holder.holds() and lab.get(VIP, HOST) == 200,
          "another node serves the address", 20, pause=0.2)


def statuses(lab, address, **request):
    return {lab.get(address, host, timeout=5 * SLOW, **request) for host in HOSTS * sized(1, 2)}


def test_a_worker_hangs_on_every_node(start):
    lab, holder, others = start(3, tcp_route("raw", 9000, "web", namespace="shop"))
    with frozen_worker(holder):
        with frozen_worker(others[0]), frozen_worker(others[1]):
            for node in lab.nodes:
                wait_readiness(node, 200, "the cluster has no better node")
            until(lambda: sorted(node.call("GET", "/healthz")[0] for node in lab.nodes) == [200, 200, 503],
                  "one node at a time asks for a restart")
            for node in lab.nodes:
                assert statuses(lab, node.public) == statuses(lab, f"{node.public}:9000") == {200}
            assert metric(holder, "skein_node_faulty") == 1
        wait_readiness(holder, 503, "worker")
        assert holder.call("GET", "/healthz")[0] == 503
        until(lambda: f"{holder.name} is out of traffic: a worker" in skeinctl(others[0], "cluster").stdout,
              "a peer shows the reason")
        wait_moved(lab, holder)
        for node in others:
            node.process.kill()
        wait_readiness(holder, 200, "no better node")
    until(lambda: holder.call("GET", "/healthz")[0] == 200, "the node needs no restart")


def test_the_connections_of_a_hung_worker_are_reset(make_cluster):
    node, = make_cluster(1).start()
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(socket.create_connection(("127.0.0.1", node.http_port), 20 * SLOW))
                   for _ in range(30)]

        def is_served(client):
            with contextlib.suppress(ConnectionResetError):
                client.sendall(b"HEAD / HTTP/1.1\r\nHost: a.test\r\n\r\n")
                assert client.recv(4096).startswith(b"HTTP/1.1 404")
                return True
            return False

        assert all(map(is_served, clients))
        with frozen_worker(node):
            assert set(map(is_served, clients)) == {True, False}
    until(lambda: node.api.call("GET", "/readyz").text == "ready\n", "the worker continues")


def test_a_shard_keeps_its_nodes_when_all_are_behind(start):
    lab, _, _ = start(4)
    apply(lab.nodes[0], cluster_wide("Shard", "shop", nodeSelector="name in (n3,n4)", mode="Refuse"))
    with missed_write(lab.nodes[2:], lab.nodes[0]):
        for node in lab.nodes[2:]:
            wait_readiness(node, 200, "Shard shop has no better node")
            assert statuses(lab, node.public) == {200}


def test_the_control_thread_hangs(start):
    lab, holder, others = start(3, cluster_wide("VirtualAddress", "any", address="203.0.113.10", mode="Anycast"))
    until(lambda: len(status(holder, "any").get("holders", [])) == 3, "all nodes hold the anycast address")
    with frozen_thread(holder.process.pid):
        wait_moved(lab, holder)
        until(lambda: holder.name not in others[0].sees_alive(), "the node is not alive")
        apply(others[0], route("closed", HOST, "web", namespace="shop", path="/admin", allowFrom=["192.0.2.1"]))
        until(lambda: lab.get(holder.public, HOST, "/admin") == 503, "the node refuses requests")
        until(lambda: not on_loopback(holder), "the node withdraws the anycast address")
    assert until(lambda: (code := lab.get(holder.public, HOST, "/admin")) != 503 and code, "it serves") == 403
    until(lambda: lab.whole() and on_loopback(holder), "the node is back", 20)


def test_the_control_thread_hangs_on_every_node(start):
    lab, holder, (other,) = start(2)
    with frozen_thread(holder.process.pid), frozen_thread(other.process.pid):
        until(lambda: all("keeps serving" in log_of(node) for node in lab.nodes), "the nodes notice")
        assert statuses(lab, VIP) == statuses(lab, holder.public) == statuses(lab, other.public) == {200}


@pytest.mark.parametrize("pings", [True, pytest.param(False, marks=pytest.mark.scale)])
def test_a_port_passes_nothing(start, pings):
    lab, holder, (other,) = start(2)
    if not pings:
        lab.run(f"{lab.prefix}-or", ["sysctl", "net.ipv4.icmp_echo_ignore_all=1"])
        until(lambda: all("pings" in str(status(node)) for node in lab.nodes), "the nodes notice")
        (holder,) = lab.owners()
        (other,) = set(lab.nodes) - {holder}
    with dead_port(holder):
        wait_readiness(holder, 503, "the gateway on eth0 does not respond")
        wait_moved(lab, holder)
        assert "gateway" in status(other)["problem"]
    wait_readiness(holder, 200, "ready")


def test_the_holder_loses_its_peers_and_endpoints(start):
    lab, holder, _ = start(2)
    ip(f"{lab.prefix}-br", f"link set in-{holder.name} down")
    until(lambda: lab.get(VIP, HOST, timeout=6) == 200, "the address serves again", 30)
    wait_moved(lab, holder)
    assert holder.ready()


@pytest.mark.scale
def test_the_last_node_takes_the_address_although_its_control_thread_hangs(start):
    lab, holder, (other,) = start(2)
    with frozen_thread(holder.process.pid):
        wait_moved(lab, holder)
        until(lambda: not status(other).get("standbys"), "the new holder has no standby", 30, pause=0.2)
        other.process.kill()
        wait_moved(lab, other)


@pytest.mark.parametrize("action, shards", [
    pytest.param("drop", [], marks=pytest.mark.scale), ("reject", [cluster_wide("Shard", "all")])])
def test_an_upgrade_without_dns_is_refused(start, action, shards):
    lab, node, _ = start(1, *shards)
    with filtered(node, f"udp dport 53 {action}"):
        node.signal(signal.SIGUSR2)
        until(lambda: "would lose its addresses" in log_of(node), "the upgrade fails")
        assert statuses(lab, VIP) == {200}


@pytest.mark.scale
def test_the_gateway_fails(start):
    lab, _, _ = start(2)
    ip(f"{lab.prefix}-br", "link set or nomaster")
    for node in lab.nodes:
        wait_readiness(node, 200, "no better node")
    assert statuses(lab, VIP) == {200}


@pytest.mark.parametrize("count", [2, pytest.param(3, marks=pytest.mark.scale)])
def test_a_firewall_between_the_nodes_moves_nothing(start, count):
    lab, holder, others = start(count)
    with firewall(holder):
        until(lambda: sum(metric(node, "skein_vip_checks_total") for node in others) > 6, "standbys check", 20)
        assert any("check the firewall" in str(status(node)) for node in others)
        assert lab.owners() == [holder] and statuses(lab, VIP) == {200}
        holder.process.kill()
        wait_moved(lab, holder)


@pytest.mark.parametrize("fault", [lambda node: firewall(node, "reject with tcp reset"),
                                   pytest.param(lambda node: filtered(node, "drop"), marks=pytest.mark.scale)],
                         ids=["rejects peers", "drops clients too"])
def test_other_firewalls_leave_one_holder(start, fault):
    lab, holder, _ = start(3)
    with fault(holder):
        wait_moved(lab, holder)
        assert statuses(lab, VIP) == {200}


@pytest.mark.parametrize("action, shards", [
    pytest.param("drop", [], marks=pytest.mark.scale), ("reject", [cluster_wide("Shard", "all", owners=1)])])
def test_a_node_restarts_without_dns(start, action, shards):
    lab, node, others = start(3, backend("web", f"{ORIGIN}:8000"), route("web", "other.test", "web"), *shards)
    with restart_without_dns(node, action):
        wait_readiness(node, 503, "DNS fails on this node")
        until(lambda: all(statuses(lab, peer.public) == {200} for peer in others), "the others serve")
        await_problem(others[0], "NodeCutOff", node.name, "DNS fails")
    wait_readiness(node, 200, "ready")
    until(lambda: statuses(lab, node.public) == {200}, "the node serves")
    await_no_problem(others[0], "NodeCutOff")


def test_a_node_that_restarts_without_dns_gets_no_connections_from_its_peers(start):
    """A TcpRoute is relayed unread, so no node could retry what that owner has accepted."""
    lab, _, _ = start(3, cluster_wide("Shard", "all", nodeSelector="name!=n1"),
                      tcp_route("raw", 9000, "web", namespace="shop"))
    front, owner, _ = lab.nodes
    address = f"{front.public}:9000"
    until(lambda: statuses(lab, address) == {200}, "the port is served")
    seen = []

    def is_out_of_traffic():
        seen.append(lab.get(address, HOST, timeout=5 * SLOW))
        return "DNS fails on this node" in readiness(owner)

    with restart_without_dns(owner, port="sport"):
        until(is_out_of_traffic, "the owner reports its fault", 30, pause=0)
        assert set(seen) | statuses(lab, address) == {200}


def test_a_local_failure_of_an_owner_is_retried_on_another(start):
    """Two more namespaces reach their endpoint, so the owner stays in traffic."""
    others = [item for name in "ab" for item in (backend("web", "10.77.0.254:8000", namespace=name),
                                                 route("web", f"{name}.test", "web", namespace=name))]
    lab, _, _ = start(3, cluster_wide("Shard", "all", nodeSelector="name!=n1"), *others)
    front, first, second = lab.nodes
    ip(f"{lab.prefix}-or", "address add 10.78.0.253/24 dev eth1")  # no node has a connection to it yet
    refusal = "ip daddr 10.78.0.253 reject with tcp reset"
    with filtered(first, refusal):
        apply(front, backend("web", "10.78.0.253:8000", namespace="shop"))
        until(lambda: lab.get(first.public, HOST) >= 500, "the owner fails")
        assert statuses(lab, front.public) == statuses(lab, front.public, body=b"x" * 2000) == {200}
        with filtered(second, refusal):
            assert statuses(lab, front.public) <= {502, 503}
