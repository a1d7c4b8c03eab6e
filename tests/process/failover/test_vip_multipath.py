"""A router spreads a shared address over all nodes, with the manifest and files of docs/guides/multipath.md.

All nodes have strict rp_filter, and half of the open connections use IPv6.
"""

import contextlib
import itertools
import signal
import socket
import subprocess
import time

import pytest

from net import half_broken
from net.https_client import https_traffic
from net.multipath import MultipathFleet
from net.routed import ADDRESSES, FOUR, SIX, arp_settings, local_routes, metric, on_loopback, running, show
from net.shared import TUNNEL_PORT
from net.tier import apply
from support.cluster import BIN
from support.netns import named_network
from support.wait import SLOW, until

DAEMONS = ["bird", pytest.param("frr", marks=pytest.mark.scale)]


def servers_of_new_tunnels(fleet, address):
    tunnels = set(fleet.open_tunnels(15, address))
    servers = [node for node in fleet.nodes if tunnels & set(fleet.tunnels_of(node))]
    fleet.close_tunnels(tunnels)
    return servers


@contextlib.contextmanager
def tier(size, daemon="bird", is_patient=True):
    """Yields the fleet and its nodes, the holder first. Patience keeps a busy machine from looking dead."""
    with running(MultipathFleet(BIN, daemon, 1000 if is_patient else 200)) as fleet:
        fleet.begin(size)
        if is_patient:
            fleet.set_mode("Shared", detectionTime="3s")
        half_broken.add_route(fleet)
        (fleet.await_routes if daemon else fleet.route_to)(fleet.nodes)
        for address in (FOUR, SIX):
            until(lambda: servers_of_new_tunnels(fleet, address) == fleet.nodes, "the port is spread", pause=0.2)
        fleet.open_tunnels(40)
        yield fleet, *sorted(fleet.nodes, key=lambda node: not node.holds())


@contextlib.contextmanager
def traffic(fleet):
    with https_traffic(fleet) as lost, fleet.busy_tunnels():
        yield
    assert not lost


@contextlib.contextmanager
def no_withdrawal(fleet):
    command = ["ip", "-o", "monitor", "address", "dev", "lo"]
    monitors = [fleet.spawn(node.ns, command, stdout=subprocess.PIPE, text=True) for node in fleet.nodes]
    yield
    for monitor in monitors:
        monitor.terminate()
        assert "Deleted" not in monitor.communicate()[0]


@contextlib.contextmanager
def always_local(fleet):
    """Each node's kernel has a local route for each address throughout. Without one, it drops passed packets."""
    def routes(node, address):
        return len(show(node.ns, "-6" if ":" in address else "-4", "route", "show", "table", "local", address))

    command = ["ip", "-o", "monitor", "route"]
    monitors = {node: fleet.spawn(node.ns, command, stdout=subprocess.PIPE, text=True) for node in fleet.nodes}
    for node, monitor in monitors.items():
        until(lambda: f" {monitor.pid} " in fleet.run(node.ns, ["cat", "/proc/net/netlink"]), "the monitor listens")
    counts = {(node, address): routes(node, address) for node in fleet.nodes for address in (FOUR, SIX)}
    yield
    for node, monitor in monitors.items():
        monitor.terminate()
        changes = monitor.communicate()[0]
        for address in (FOUR, SIX):
            steps = [-1 if line.startswith("Deleted") else 1 for line in changes.splitlines()
                     if f"local {address} " in line]
            assert steps and min(itertools.accumulate(steps, initial=counts[node, address])) > 0, changes


def keeps_serving(fleet, seconds):
    end = time.monotonic() + seconds
    with half_broken.clients(fleet, 10, FOUR) as four, half_broken.clients(fleet, 10, SIX) as six:
        until(lambda: four and four[-1][0] > end, "the clients finish", seconds + 10)
    assert all(took for _, took in four + six)


def is_clean(node):
    assert not on_loopback(node) and not local_routes(node) and not node.holds(FOUR) and not node.holds(SIX)
    assert "skein" not in node.lab.run(node.ns, ["nft", "list", "tables"])
    return arp_settings(node) == ["0", "0"]


@pytest.mark.parametrize("daemon", DAEMONS)
def test_planned_changes_cut_nothing(daemon):
    with tier(2, daemon) as (fleet, holder, second), traffic(fleet):
        fleet.grow(1)
        third = fleet.nodes[-1]
        fleet.await_routes(fleet.nodes)
        with no_withdrawal(fleet):
            holder.generations.upgrade()
            second.generations.upgrade()
            fleet.settle()
            for name, address in ADDRESSES.items():
                holder.ctl("vip", "move", name, third.name)
                until(lambda: fleet.owners(address) == [third], "the address moves")
        fleet.open_tunnels(20)
        holder.ctl("drain", third.name)
        fleet.await_routes([holder, second])
        until(lambda: {row["node"] for row in holder.status()["nodes"] if row["announced"]} ==
              {holder.name, second.name}, "the status shows the announcements")
        assert [metric(node, "skein_vip_anycast_held") for node in (holder, second, third)] == [2, 2, 0]
        holder.ctl("undrain", third.name)
        fleet.await_routes(fleet.nodes)
        third.generations[-1].send_signal(signal.SIGTERM)
        fleet.await_routes([holder, second])
        assert not fleet.broken_tunnels()
        fleet.close_tunnels(fleet.tunnels_of(third))
        assert third.generations[-1].exits(20) and is_clean(third)
        second.stop_daemon()
        fleet.await_routes([holder])


def test_static_routes_change_freely_and_deletion_leaves_nothing():
    with tier(3, None) as (fleet, holder, second, third):
        for node in fleet.nodes:
            until(lambda: not fleet.broken_tunnels() and metric(node, "skein_vip_passed_bytes_total") >
                  metric(node, "skein_vip_passed_packets_total") > 0, "each node passes packets")
        with traffic(fleet):
            holder.ctl("drain", third.name)
            until(lambda: not on_loopback(third), "the drained node withdraws")
            for nodes in ([third], [holder, second], [second], fleet.nodes):
                fleet.route_to(nodes)
                fleet.open_tunnels(6)
                assert not fleet.broken_tunnels()
        for name in ADDRESSES:
            holder.ctl("delete", "vip", name)
        until(lambda: all(map(is_clean, fleet.nodes)), "nothing is left")


def test_the_holder_serves_a_port_that_is_not_spread():
    with tier(2, None) as (fleet, holder, second), fleet.busy_tunnels():
        second.filter([f"iif eth0 tcp dport {TUNNEL_PORT} tcp flags syn drop"])
        until(lambda: f"TCP port {TUNNEL_PORT} alone" in second.warnings(), "the port is not spread", 30)
        until(lambda: servers_of_new_tunnels(fleet, FOUR) == [holder], "the holder serves it")
        fleet.open_tunnels(10, FOUR)
        fleet.route_to([second])


@pytest.mark.scale
@pytest.mark.timing
@pytest.mark.parametrize("daemon", DAEMONS)
def test_a_failure_costs_only_the_connections_of_that_node(daemon, show):
    faults = {"power cut": lambda node: node.cut_power(), "kill": lambda node: node.end(signal.SIGKILL)}
    with tier(4, daemon, is_patient=False) as (fleet, *nodes):
        for name, holds in ((name, holds) for name in faults for holds in (True, False)):
            node = next(node for node in nodes if node.holds() == holds)
            others = [other for other in nodes if other is not node]
            fleet.close_tunnels(fleet.tunnels_of(node))
            with fleet.busy_tunnels():
                start = time.monotonic()
                faults[name](node)
                fleet.await_routes(others)
                fleet.await_sharing(others)
                took = time.monotonic() - start
                show(f"{daemon}, {name} of {'the holder' if holds else 'a node'}: {took * 1000:.0f} ms")
                assert took < 1.5 * SLOW
                fleet.open_tunnels(20)
                node.start()
                fleet.await_routes(nodes)
                fleet.settle()


@pytest.mark.scale
@pytest.mark.timing
def test_a_freeze_cuts_nothing():
    with tier(3, is_patient=False) as (fleet, holder, second, _), fleet.busy_tunnels():
        for node in (second, holder):
            with half_broken.frozen(node):
                time.sleep(1)  # the length of the fault
            fleet.settle()
            fleet.await_sharing(fleet.nodes)
            fleet.await_routes(fleet.nodes)
            keeps_serving(fleet, 1)


@pytest.mark.scale
@pytest.mark.timing
def test_a_freeze_within_the_detection_time_withdraws_nothing():
    with tier(2) as (fleet, holder, _), no_withdrawal(fleet), half_broken.frozen(holder):
        time.sleep(1)  # the length of the fault
        assert holder.holds()


@pytest.mark.scale
@pytest.mark.timing
@pytest.mark.parametrize("victim", [None, 0, 1], ids=["no-death", "holder-dies", "node-dies"])
def test_the_nodes_serve_without_gossip(victim):
    with tier(4, is_patient=False) as (fleet, *nodes), fleet.busy_tunnels():
        with half_broken.no_gossip(nodes[0]):
            with no_withdrawal(fleet):
                keeps_serving(fleet, 5)
            if victim is not None:
                fleet.close_tunnels(fleet.tunnels_of(nodes[victim]))
                fleet.destroy([nodes[victim]])
                fleet.await_routes(fleet.nodes)
                until(lambda: all(half_broken.fetch(fleet, address, 0.5) for address in [FOUR, SIX] * 15),
                      "the nodes avoid the dead one", 5)
            fleet.open_tunnels(40)
            keeps_serving(fleet, 5)
        fleet.await_sharing(fleet.nodes)
        fleet.await_routes(fleet.nodes)
        keeps_serving(fleet, 1)


@pytest.mark.scale
@pytest.mark.timing
@pytest.mark.parametrize("fault", [half_broken.lossy_cable, half_broken.closed_port])
@pytest.mark.parametrize("victim, daemon", [(0, "frr"), (0, "bird"), (1, "bird")])
def test_a_faulty_node_withdraws(victim, daemon, fault):
    with tier(3, daemon) as (fleet, *nodes):
        node = nodes.pop(victim)
        fleet.close_tunnels(fleet.tunnels_of(node))
        with fleet.busy_tunnels(), fault(node):
            until(lambda: not on_loopback(node), "the node withdraws", 40)
            fleet.await_routes(nodes)


@pytest.mark.scale
def test_udp_flows_stay_with_their_nodes():
    def open_socket(space, family):
        with named_network(space):
            sock = sockets.enter_context(socket.socket(family, socket.SOCK_DGRAM))
        sock.settimeout(2 * SLOW)
        return sock

    def source_at_origin(client):
        client.send(b"ping")
        source = origin.recvfrom(16)[1]
        origin.sendto(b"pong", source)
        assert client.recv(16) == b"pong"
        return source

    def open_flows():
        clients = []
        for family, address in [(socket.AF_INET, FOUR), (socket.AF_INET6, SIX)] * 15:
            clients.append(open_socket(f"{fleet.prefix}-cl", family))
            clients[-1].connect((address, 5300))
        return {client: source_at_origin(client) for client in clients}

    def check():
        assert {client: source_at_origin(client) for client in flows} == flows
        time.sleep(0.02)

    with tier(3) as (fleet, holder, second, third), contextlib.ExitStack() as sockets:
        origin = open_socket(fleet.router, socket.AF_INET)
        origin.bind(("10.77.0.254", 5300))
        apply(holder, *({"kind": kind, "metadata": {"name": "echo"}, "spec": spec} for kind, spec in (
            ("Backend", {"protocol": "Udp", "endpoints": [{"address": "10.77.0.254:5300"}]}),
            ("UdpRoute", {"port": 5300, "to": [{"backend": "echo"}]}))))
        until(lambda: len({(flow.family, source[0]) for flow, source in open_flows().items()}) == 6,
              "all nodes get flows of both families", pause=0.5)
        flows = open_flows()
        with half_broken.repeating(check, 10000):
            second.ctl("drain", holder.name)
            fleet.await_routes([second, third])
            fleet.grow(1)
            fleet.await_routes([second, third, fleet.nodes[-1]])
        check()


@pytest.mark.scale
def test_a_single_node_keeps_its_route():
    with tier(1) as (fleet, node), traffic(fleet), no_withdrawal(fleet):
        node.generations.upgrade()
        keeps_serving(fleet, 1)
        node.ctl("drain", node.name, "--force")
        keeps_serving(fleet, 3)


@pytest.mark.scale
def test_only_selected_nodes_announce():
    with tier(3) as (fleet, holder, second, third), traffic(fleet):
        for selector, nodes in ((f"name!={second.name}", [holder, third]), (f"name!={holder.name}", [second, third]),
                                (f"name={holder.name}", [holder]), (f"name={second.name}", [second])):
            fleet.set_mode("Shared", detectionTime="3s", nodeSelector=selector)
            fleet.await_routes(nodes)
            keeps_serving(fleet, 1)


@pytest.mark.scale
def test_multipath_is_turned_off_and_on_under_load():
    with tier(3, None) as (fleet, holder, *_), traffic(fleet), always_local(fleet):
        fleet.route_to([holder])
        fleet.set_mode("Shared", detectionTime="3s", multipath=False)
        until(lambda: not any(map(local_routes, fleet.nodes)), "the local routes are gone")
        keeps_serving(fleet, 1)
        fleet.set_mode("Shared", detectionTime="3s")
        until(lambda: all(on_loopback(node) == {FOUR, SIX} for node in fleet.nodes), "all nodes announce")
        fleet.route_to(fleet.nodes)
        keeps_serving(fleet, 1)


@pytest.mark.scale
def test_an_address_changes_to_anycast_and_back():
    with tier(3) as (fleet, *nodes), no_withdrawal(fleet):
        fleet.close_tunnels(fleet.tunnels)
        fleet.set_mode("Anycast")
        until(lambda: not any("skein" in fleet.run(node.ns, ["nft", "list", "tables"]) for node in nodes),
              "the rules are gone")
        fleet.await_routes(nodes)
        fleet.open_tunnels(40)
        with traffic(fleet):
            fleet.set_mode("Shared", detectionTime="3s")
            for name in ADDRESSES:
                fleet.await_sharing(nodes, name)
            nodes[0].stop_daemon()
            fleet.await_routes(nodes[1:])
            keeps_serving(fleet, 8)
