"""Nodes share an address although further interfaces on its segment answer ARP for them."""

import contextlib

import pytest

from net.lab import VIP, ip
from net.routed import metric
from net.shared import SharedFleet
from support.cluster import BIN
from support.wait import until


@pytest.fixture(name="fleet")
def fixture_fleet():
    with contextlib.closing(SharedFleet(BIN)) as fleet:
        fleet.begin(2, "Failover")
        fleet.set_mode("Failover", detectionTime="3s")
        fleet.nodes[0].ctl("vip", "move", "four", "n1")
        yield fleet


def mac_of(node, number):
    return f"02:77:00:00:{number:02x}:{node.number:02x}"


def add_interface(node, number=1, kind="spare"):
    name, port = f"eth{number}", f"{node.name}-{number}"
    if kind == "macvlan":
        ip(node.ns, f"link add {name} link eth0 type macvlan mode bridge")
    else:
        ip(f"{node.lab.prefix}-br", f"link add {port} type veth peer name {name} netns {node.ns}",
           f"link set {port} master br0 up")
    ip(node.ns, f"link set {name} address {mac_of(node, number)} up")
    if kind == "addressed":
        ip(node.ns, f"address add 10.77.0.{200 + node.number}/24 dev {name}")


def answers_first(node, number, asker, address=None):
    """Decides the race between the ARP replies of the node's interfaces."""
    ip(asker, f"neigh replace {address or node.address} lladdr {mac_of(node, number)} dev eth0 nud permanent")


def arp_ignore(node, link):
    return int(node.lab.run(node.ns, ["sysctl", "-n", f"net.ipv4.conf.{link}.arp_ignore"]))


def await_problem(node, text):
    until(lambda: text in node.status().get("problem", ""), f"the status says: {text}", 30, pause=0.1)


@pytest.mark.parametrize("kind", ["spare", "addressed", "macvlan"])
def test_packets_may_arrive_on_another_interface(fleet, kind):
    holder, other = fleet.nodes
    for node, peer in ((holder, other), (other, holder)):
        add_interface(node, kind=kind)
        answers_first(node, 1, peer.ns)
    answers_first(holder, 1, f"{fleet.prefix}-cl", VIP)
    fleet.set_mode("Shared", detectionTime="3s")
    for name in ("four", "six"):
        fleet.await_sharing(fleet.nodes, name)
    fleet.open_tunnels(40)
    assert fleet.tunnels_of(holder) and fleet.tunnels_of(other)
    with fleet.busy_tunnels():
        other.generations.upgrade()
        until(lambda: arp_ignore(other, "eth1") == 3, "it does not answer for the address on lo", pause=0.1)


@pytest.mark.parametrize("failure", ["down", "nomaster"])
def test_neighbors_forget_an_interface_that_fails(fleet, failure):
    def announcements():
        return metric(holder, "skein_vip_announced_frames_total")

    holder, client = fleet.nodes[0], f"{fleet.prefix}-cl"
    add_interface(holder)
    goal = metric(holder, "skein_vip_beats_sent_total") + 70  # the announcements of the move have ended by then
    until(lambda: metric(holder, "skein_vip_beats_sent_total") > goal, "the node is settled", 30, pause=0.3)
    before = announcements()
    ip(client, f"neigh replace {VIP} lladdr {mac_of(holder, 1)} dev eth0 nud reachable")
    ip(f"{fleet.prefix}-br", f"link set n1-1 {failure}")
    until(lambda: holder.mac() in fleet.run(client, ["ip", "neigh", "show", VIP]) and announcements() > before,
          "the holder announces the address", 12, pause=0.2)


def test_only_interfaces_on_the_segment_get_the_arp_settings(fleet):
    holder, other = fleet.nodes
    fleet.set_mode("Shared", detectionTime="3s")
    ip(other.ns, *(line for n in range(100) for line in (f"link add pod{n} up type veth peer name peer{n}",
                                                         f"link set peer{n} up")))
    add_interface(other, 1)
    until(lambda: arp_ignore(other, "eth1") == 3, "the spare port has them", pause=0.1)
    ip(other.ns, "link add bridge up type bridge", f"link add eth2 type veth peer name more netns {fleet.prefix}-br",
       "link set eth2 master bridge up")
    ip(f"{fleet.prefix}-br", "link set more master br0 up")
    until(lambda: arp_ignore(other, "bridge") == 3, "the bridge has them", pause=0.1)
    assert arp_ignore(other, "eth2") == arp_ignore(other, "pod0") == 0
    holder.ctl("delete", "vip", "four")
    until(lambda: arp_ignore(other, "eth1") == arp_ignore(other, "bridge") == 0, "they are restored", pause=0.1)


def test_the_status_names_the_other_interface(fleet):
    holder, other = fleet.nodes
    add_interface(other)
    answers_first(other, 1, holder.ns)
    other.filter([f"iifname eth1 ip daddr {VIP} drop"])
    fleet.set_mode("Shared", detectionTime="3s")
    await_problem(holder, "eth0 and eth1 are on one segment")
    other.filter([])
    for number in (2, 3, 4):
        add_interface(other, number)
        until(lambda: arp_ignore(other, f"eth{number}") == 3, "the node finds it", pause=0.1)
    answers_first(other, 4, holder.ns)
    await_problem(holder, "n2 cannot share the address: more than 3 other interfaces")
