"""Half of the members recover an address if the others are gone, and never if they are only cut off."""

import contextlib
import re
import time

import pytest

from net.fleet import Fleet
from net.lab import GOSSIP_PORT, VIP, VIP6, ip
from net.tier import apply
from support.api import route
from support.cluster import BIN
from support.wait import until

SILENCE_S = 8  # after which a member counts as gone
SPREAD_S = 4  # after which a new node assumes that a member knows its address, with a margin


@pytest.fixture
def fleet():
    with contextlib.closing(Fleet(BIN)) as made:
        yield made


def scale(*values):
    return pytest.param(*values, marks=pytest.mark.scale)


def halves(fleet):
    """The first half has the holder."""
    ordered = sorted(fleet.nodes, key=lambda node: not node.holds())
    return ordered[:len(ordered) // 2], ordered[len(ordered) // 2:]


def check_full_strength(fleet):
    fleet.settle()
    apply(fleet.nodes[0], route("new", "new.test", "origin"), ack="majority")
    holder, = fleet.owners()
    fleet.destroy([holder])
    until(fleet.owners, "the address survives the next failure")


def has_heard_all(node, since):
    asked = time.monotonic()
    rows = node.call("GET", "/v1/cluster", timeout=60)[1]["members"]
    return all(row["heardMsAgo"] is not None and asked - row["heardMsAgo"] / 1000 > since
               for row in rows if row["name"] != node.name)


def use_ipv6_gateway(fleet):
    """Gossip stays on IPv4, so the nodes need the addresses that the others have published."""
    provide = fleet.provide

    def provide_with_ipv6():
        node = provide()
        ip(node.ns, "route del default", "route add default via fd77::fe")
        return node

    fleet.provide = provide_with_ipv6


@pytest.mark.parametrize("size, ipv6", [(3, False), scale(2, False), scale(2, True)])
def test_all_machines_are_replaced(fleet, size, ipv6):
    if ipv6:
        use_ipv6_gateway(fleet)
    fleet.begin(size)
    fleet.grow(size)
    fleet.settle()
    if ipv6:  # gossip uses IPv4, so the old nodes must have had time to learn where to send beacons
        spread = time.monotonic() + SPREAD_S
        until(lambda: all(has_heard_all(node, spread) for node in fleet.nodes[size:]), "the old nodes were heard later",
              30, pause=0.2)
    start = time.monotonic()
    fleet.destroy(fleet.nodes[:size])
    until(lambda: len(fleet.nodes[0].members()) < 2 * size, "a member is forgotten", 40, pause=0.2)
    assert time.monotonic() - start >= SILENCE_S, "the delay is only one second"
    check_full_strength(fleet)


@pytest.mark.scale
def test_no_member_is_forgotten_while_a_stranger_answers_for_the_address(fleet):
    fleet.begin(2)
    fleet.grow(2)
    fleet.settle()
    first, second = halves(fleet)
    fleet.destroy(first)
    ip(f"{fleet.prefix}-cl", f"address add {VIP}/32 dev eth0")
    until(lambda: all("four still responds" in node.warnings() for node in second), "the status says so", 30, pause=0.2)
    end = time.monotonic() + SILENCE_S + 2
    while time.monotonic() < end:
        assert all(len(node.members()) == 4 for node in second)
        time.sleep(0.5)
    ip(f"{fleet.prefix}-cl", f"address del {VIP}/32 dev eth0")
    fleet.settle()


@pytest.mark.long
@pytest.mark.parametrize("graceful", [True, False])
def test_scale_in_and_then_replace_one_by_one(fleet, graceful):
    fleet.begin(6)
    staying, leaving = halves(fleet)
    for node in leaving if graceful else ():
        node.shut_down()
    fleet.destroy(leaving)
    for node in staying:
        fleet.settle()
        fleet.destroy([node])
        fleet.grow(1)
    check_full_strength(fleet)


@pytest.mark.scale
@pytest.mark.parametrize("upgrades", [False, True])
def test_three_members_do_not_become_a_pair(fleet, upgrades):
    fleet.begin(3)
    fleet.destroy(fleet.nodes[:1])
    until(lambda: all("2 of 3" in node.warnings() for node in fleet.nodes), "the status warns", 30, pause=0.2)
    if upgrades:
        fleet.nodes[0].generations.upgrade()
    end = time.monotonic() + SILENCE_S + 5
    while time.monotonic() < end:
        assert len(fleet.nodes[1].members()) == 3
        time.sleep(0.5)


def test_a_node_that_is_still_joining_does_not_prevent_failover(fleet):
    fleet.begin(3)
    serving = list(fleet.nodes)
    new = fleet.provide()
    new.filter([f"tcp dport {GOSSIP_PORT} drop"])
    new.start()
    until(lambda: all(new.name in node.sees_alive() and not node.warnings() for node in serving), "all know it")
    fleet.destroy(fleet.owners())
    until(fleet.owners, "the address moves")
    assert not new.ready()


@pytest.mark.scale
def test_a_node_returns_after_all_its_peers_were_replaced(fleet):
    fleet.begin(2)
    retired, former = fleet.nodes
    retired.shut_down()
    fleet.nodes.remove(retired)
    fleet.grow(3)
    former.shut_down()
    fleet.nodes.remove(former)
    fleet.settle()
    isolated_ports(fleet, [retired], fleet.nodes)
    retired.start(join=False)
    until(retired.holds, "it claims the address as the survivor of its pair", 30, pause=0.2)
    for node in retired, *fleet.nodes:
        fleet.run(node.ns, ["nft", "delete", "table", "netdev", "split"])
    until(lambda: not retired.holds(), "it gives way", 70, pause=0.2)
    assert retired.sees_alive() == {retired.name} and len(fleet.owners()) == 1
    fleet.nodes.append(retired)
    until(fleet.whole, "the cluster finds it", 150, pause=1)


def firewall(fleet, first, second):
    for nodes, others in (first, second), (second, first):
        for node in nodes:
            node.filter([f"ip saddr {{ {', '.join(other.address for other in others)} }} drop"])


def isolated_ports(fleet, first, second):
    """No frame passes between the halves, and both reach the gateway and the client."""
    for nodes, others in (first, second), (second, first):
        for node in nodes:
            fleet.run(node.ns, ["nft", "-f", "-"], f"""table netdev split {{ chain ingress {{
                type filter hook ingress device eth0 priority 0
                ether saddr {{ {", ".join(other.mac() for other in others)} }} drop
            }}; }}""")


def router_without_pings(fleet, first, second):
    fleet.run(f"{fleet.prefix}-or", ["sysctl", "-q", "net.ipv4.ip_forward=1", "net.ipv4.icmp_echo_ignore_all=1"])
    isolated_ports(fleet, first, second)


def no_gateway(fleet, _, second):
    ip(f"{fleet.prefix}-br", "link add br1 up type bridge forward_delay 0",
       *(f"link set {node.name} master br1" for node in second))


def second_gateway(fleet, first, second):
    gateway = f"{fleet.prefix}-or"
    counters = "".join(f"arp operation reply arp daddr ip {node.address} counter; " for node in second)
    fleet.run(gateway, ["nft", f"table arp t {{ chain c {{ type filter hook output priority 0; {counters} }}; }}"])
    until(lambda: not re.search(r"packets [012] ", fleet.run(gateway, ["nft", "list table arp t"])),
          "the nodes know the first gateway", 30, pause=0.2)
    no_gateway(fleet, first, second)
    fleet.run(f"{fleet.prefix}-br", ["sysctl", "-q", "net.ipv4.conf.all.arp_ignore=1"])
    ip(f"{fleet.prefix}-br", "address add 10.77.0.254/24 dev br1")


def proxy_arp(fleet, first, second):
    """The gateway responds for the first half, and passes nothing on."""
    isolated_ports(fleet, first, second)
    ip(f"{fleet.prefix}-or", *(f"route add local {node.address} dev lo" for node in first))


@pytest.mark.parametrize("split, reason, ipv6", [
    (isolated_ports, "still responds", False), scale(isolated_ports, "still responds", True),
    scale(firewall, "still responds", False), scale(router_without_pings, "still responds", False),
    scale(proxy_arp, "still responds", False), scale(no_gateway, "no default gateway", False),
    scale(second_gateway, "the gateway changed", False)])
def test_a_partition_gives_no_evidence(fleet, split, reason, ipv6):
    if ipv6:
        use_ipv6_gateway(fleet)
    fleet.begin(2)
    fleet.grow(2)
    fleet.settle()
    first, second = halves(fleet)
    split(fleet, first, second)
    reason += "|according to another node" + "|may not know its address" * ipv6
    until(lambda: all(re.search(f"2 of 4.*({reason})", node.warnings()) for node in second),
          "the status says what is missing", 30, pause=0.2)
    end = time.monotonic() + SILENCE_S + 2
    while time.monotonic() < end:
        assert all(len(node.members()) == 4 and not node.holds() for node in second)
        time.sleep(0.5)


@pytest.mark.scale
def test_a_process_that_missed_the_split_follows_its_peer(fleet):
    fleet.begin(2)
    fleet.grow(2)
    fleet.settle()
    first, (witness, new) = halves(fleet)
    second_gateway(fleet, first, [witness, new])
    until(lambda: "2 of 4" in witness.warnings() and "gateway changed" in witness.warnings(), "the split shows", 30)
    new.generations.upgrade()
    until(lambda: new.holds() or "according to another node" in new.warnings(), "the node decides", 60, pause=0.2)
    assert len(new.members()) == 4 and not new.holds()


@pytest.mark.parametrize("split", [scale(no_gateway), scale(second_gateway)])
def test_the_half_that_lost_its_gateway_releases_first(fleet, split):
    fleet.begin(2)
    fleet.grow(2)
    fleet.settle()
    first, second = halves(fleet)
    apply(first[0], {"kind": "VirtualAddress", "metadata": {"name": "six"},
                     "spec": {"address": f"{VIP6}/64", "quorum": "None"}})
    first[0].ctl("vip", "move", "six", first[0].name)
    split(fleet, second, first)
    until(lambda: any(node.holds() for node in second), "the half with the gateway recovers", 40, pause=0.2)
    assert not any(node.holds() for node in first) and first[0].holds(VIP6)
    apply(first[0], route("kept", "kept.test", "origin"), ack="1")
    for node in first:
        node.bridged(True)
    fleet.settle()
    until(lambda: second[0].call("GET", "/v1/namespaces/default/routes/kept")[0] == 200, "no write is lost")
    check_full_strength(fleet)
