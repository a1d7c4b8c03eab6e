"""Every kind of traffic is spread over the nodes of a shared address, and survives when their roles change.

The nodes run without root, gossip over IPv4 on another network, and have strict rp_filter and stateful firewalls.
"""

import contextlib
import http.client
import os
import re
import signal

import pytest

from net.lab import HOST, VIP, VIP6
from net.routed import metric, skeinctl
from net.shared import SharedFleet
from net.tier import ORIGIN, TierLab, apply
from support import h3, quic, udp
from support.api import backend, route, tcp_route, udp_route
from support.cluster import BIN
from support.netns import named_network
from support.upgrade import Generations
from support.wait import SLOW, until

ADDRESSES = {"four": VIP, "six": VIP6}
SOURCES = {VIP: "10.77.0.100", VIP6: "fd77::64"}
TCP_PORT, BOUND_PORT, UDP_PORT = 9000, 9001, 9002


class DualStackLab(TierLab):
    environment = ("SKEIN_LISTEN_TCP=0.0.0.0,::", "SKEIN_LISTEN_HTTPS=0.0.0.0:443,[::]:443")
    set_mode, await_sharing = SharedFleet.set_mode, SharedFleet.await_sharing

    def wait_shared(self, nodes):
        for name in ADDRESSES:
            self.await_sharing(nodes, name)


@pytest.fixture(name="lab", scope="module")
def fixture_lab():
    with contextlib.ExitStack() as stack:
        lab = stack.enter_context(contextlib.closing(DualStackLab(BIN, 3, unprivileged=True)))
        with named_network(f"{lab.prefix}-or"):
            lab.echo = stack.enter_context(contextlib.closing(udp.Server(host=ORIGIN)))
        for node in lab.nodes:
            lab.run(node.ns, ["sysctl", "net.ipv4.conf.all.rp_filter=1"])
            node.filter(["iif eth0 ct state invalid drop", "iif eth0 ct state new tcp flags & syn == 0 drop"])
        lab.start_routers(addresses=False)
        apply(lab.nodes[0], {"kind": "Settings", "metadata": {"name": "default"}, "spec": {"tls": {"http3": True}}},
              route("secure", "a.test", "origin", tls={"termination": "Edge"}),
              tcp_route("any", TCP_PORT, "origin"), tcp_route("bound", BOUND_PORT, "origin", addresses=[VIP, VIP6]),
              backend("echo", lab.echo.address, protocol="Udp"), udp_route("echo", UDP_PORT, "echo", idleTimeout="10m"))
        lab.set_mode("Shared", detectionTime="2s")
        for node in lab.nodes:
            node.generations = Generations(os.path.join(node.folder, "data"))
        try:
            lab.wait_shared(lab.nodes)
            yield lab
        finally:
            for node in lab.nodes:
                for process in node.generations:
                    process.send_signal(signal.SIGKILL)
                    process.release()


def fetch(client):
    client.request("GET", "/", headers={"Host": HOST})
    assert client.getresponse().read() == b"origin\n"


def connect(space, address, port):
    client = http.client.HTTPConnection(address, port, timeout=20 * SLOW)
    with named_network(space):
        client.connect()
    client.auto_open = False
    fetch(client)
    return contextlib.closing(client)


def flow_of(lab, client):
    """The node's socket that carries this client's datagrams, which are fragmented."""
    data = b"x" + os.urandom(3000)
    client.ask_until(data, data)
    return lab.echo.source_of(data)


def test_clients_on_the_nodes_are_served(lab):
    for node in lab.nodes:
        for address in ADDRESSES.values():
            with connect(node.ns, address, 80), connect(node.ns, address, BOUND_PORT):
                assert lab.run(node.ns, ["ss", "-Htn", f"sport = {BOUND_PORT}"])


@pytest.mark.parametrize("address", ADDRESSES.values())
def test_http3_is_spread_and_follows_a_migrating_client(lab, address):
    def counts(name):
        return [metric(node, name) for node in lab.nodes]

    def connect_again():
        peers.append(stack.enter_context(h3.Peer((address, 443), source=SOURCES[address])))
        assert peers[-1].ask()[0] == 200
        return all(now > then for now, then in zip(counts(accepted), before))

    def migrate():
        peers[0].link.move(SOURCES[address], new_id=False)
        assert peers[0].ask()[0] == 200
        return counts(relayed) != relays

    quic.require()
    accepted, relayed = "skein_http3_connections_total", 'skein_quic_steered_datagrams_total{to="node"}'
    peers, before, relays = [], counts(accepted), counts(relayed)
    with named_network(f"{lab.prefix}-cl"), contextlib.ExitStack() as stack:
        assert any(connect_again() for _ in range(80)), "every node gets a connection"
        assert any(migrate() for _ in range(30)), "another node relays it"
        assert all(peer.link.senders == {(address, 443)} for peer in peers)


def test_tunnels_and_flows_survive_changes(lab):
    def check():
        for client in tunnels:
            fetch(client)
        assert {client: flow_of(lab, client) for client in flows} == flows

    def open_tunnels(address, port):
        tunnels.extend(stack.enter_context(connect(f"{lab.prefix}-cl", address, port)) for _ in range(8))
        return all(address in lab.run(node.ns, ["ss", "-Htn", f"sport = {port} and dst [{SOURCES[address]}]"])
                   for node in lab.nodes)

    def open_flow(address):
        with named_network(f"{lab.prefix}-cl"):
            client = stack.enter_context(udp.Client(address, UDP_PORT))
        flows[client] = flow_of(lab, client)
        return len({flow[0] for one, flow in flows.items() if one.family == client.family}) == len(lab.nodes)

    tunnels, flows = [], {}
    with contextlib.ExitStack() as stack:
        for address in ADDRESSES.values():
            assert all(any(open_tunnels(address, port) for _ in range(10)) for port in (TCP_PORT, BOUND_PORT))
            assert any(open_flow(address) for _ in range(80))
        holder, = lab.owners()
        assert skeinctl(holder, "drain", holder.name).returncode == 0
        lab.wait_shared([node for node in lab.nodes if node is not holder])
        check()
        for node in lab.nodes:
            lab.run(node.ns, ["nft", "flush ruleset"])
            node.generations.upgrade()
            check()
        until(lambda: skeinctl(holder, "undrain", holder.name).returncode == 0, "the drain ends")
        lab.wait_shared(lab.nodes)
        check()


@pytest.mark.parametrize("holds", [False, True])
def test_flows_do_not_return_to_a_frozen_node(lab, holds):
    lab.wait_shared(lab.nodes)
    frozen = next(node for node in lab.nodes if node.holds() == holds)
    with contextlib.ExitStack() as stack:
        with named_network(f"{lab.prefix}-cl"):
            clients = [stack.enter_context(udp.Client(VIP, UDP_PORT)) for _ in range(60)]
        before = [flow_of(lab, client) for client in clients]
        frozen.generations[-1].send_signal(signal.SIGSTOP)
        try:
            lab.wait_shared([node for node in lab.nodes if node is not frozen])
            moved = [flow_of(lab, client) for client in clients]
        finally:
            frozen.generations[-1].send_signal(signal.SIGCONT)
        lab.wait_shared(lab.nodes)
        assert before != moved == [flow_of(lab, client) for client in clients]


def test_an_idle_timeout_applies_only_to_the_ports_of_its_route(lab):
    def timeouts():
        rules = lab.run(node.ns, ["nft", f"list chain ip skein_{VIP} deliver"])
        return set(re.findall(r"(?:dport (\d+) )?update @flows[^}]* timeout (\w+)", rules))

    node = lab.nodes[0]
    apply(node, udp_route("rejected", UDP_PORT, "echo", idleTimeout="24h"),
          udp_route("elsewhere", 9003, "echo", idleTimeout="2h", addresses=[VIP6]),
          udp_route("here", 9003, "echo", idleTimeout="1h", addresses=[VIP]))
    until(lambda: timeouts() == {("", "30s"), (str(UDP_PORT), "10m"), ("9003", "1h")}, "each has its own", pause=0.1)
