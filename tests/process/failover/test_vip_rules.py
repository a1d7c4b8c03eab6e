"""The limits, times and log lines that docs/reference/failover.md states."""

import collections
import contextlib
import http.client
import re
import signal
import time
from pathlib import Path

import pytest

from net.lab import HOST, VIP, VIP6, Lab, ip
from net.routed import FOUR, arp_settings, local_routes, on_loopback, put, show
from net.shared import SharedFleet, shares
from net.tier import apply
from support.api import backend, udp_route
from support.cluster import BIN
from support.future import cluster_wide
from support.netns import named_network
from support.wait import SLOW, until


@pytest.fixture(name="fleet")
def fixture_fleet():
    with contextlib.closing(SharedFleet(BIN)) as fleet:
        yield fleet


def alone(fleet):
    node = fleet.provide()
    fleet.start_routers(addresses=False)
    return node


def pair(fleet):
    """Returns the holder of both addresses, and its standby."""
    fleet.begin(2, "Failover")
    fleet.set_mode("Failover", detectionTime="3s")
    holder, other = fleet.nodes
    for name in ("four", "six"):
        holder.ctl("vip", "move", name, holder.name)
    fleet.settle()
    return holder, other


def wait_logged(node, pattern):
    return until(lambda: re.search(pattern, Path(node.log_path).read_text()), f"the log has: {pattern}", pause=0.1)


def count_at_gateway(fleet, match):
    """Returns a function that gives the number of matching packets since this call."""
    gateway = f"{fleet.prefix}-or"
    fleet.run(gateway, ["nft", f"table ip t {{ chain c {{ type filter hook input priority 0; {match} counter; }}; }}"])
    return lambda: int(re.search(r"packets (\d+)", fleet.run(gateway, ["nft", "list table ip t"]))[1])


@pytest.mark.parametrize("urgent", [{"address": f"{VIP6}/64", "detectionTime": "2s"},
                                    {"address": FOUR, "mode": "Anycast"}], ids=["shorter", "anycast"])
def test_the_watchdog_follows_the_most_urgent_address(fleet, urgent):
    node = alone(fleet)
    put(node, "four", {"address": f"{VIP}/24", "detectionTime": "30s"})
    until(node.holds, "it holds the patient address", 60, pause=0.1)
    put(node, "urgent", urgent)
    until(lambda: node.holds(VIP6) or on_loopback(node), "it holds the urgent one", 20, pause=0.1)
    pings = count_at_gateway(fleet, "icmp type echo-request")
    until(lambda: pings() >= 2, "the heartbeat thread has reported to the watchdog since", pause=0.2)
    start = time.monotonic()
    node.generations[-1].send_signal(signal.SIGSTOP)
    until(lambda: not node.holds(), "the watchdog removes all addresses", 25, pause=0.1)
    assert time.monotonic() - start < 25


@pytest.mark.parametrize("more, expected", [(None, "yes"), (",+sys_nice", "yes"), ("", "no")],
                         ids=["root", "CAP_SYS_NICE", "neither"])
def test_the_log_says_whether_heartbeats_have_priority(more, expected):
    with contextlib.closing(Lab(BIN, count=1, unprivileged=more is not None)) as lab:
        command = [word + more if word.endswith("+net_raw") else word for word in lab.skeind()]
        lab.skeind = lambda: ["prlimit", "--nice=0", "--rtprio=0", *command]
        lab.start_routers()
        assert wait_logged(lab.nodes[0], r"virtual addresses.* realtime=(\w+)")[1] == expected


def test_a_gateway_that_ignores_one_nodes_pings(fleet):
    holder, other = pair(fleet)
    start = time.monotonic()
    pings = count_at_gateway(fleet, f"ip saddr {holder.address} icmp type echo-request")
    seen = until(lambda: (count := pings()) >= 3 and count, "the holder pings its gateway", pause=0.3)
    assert seen <= time.monotonic() - start + 2
    holder.filter(["icmp type echo-reply drop"])
    until(other.holds, "the address moves", 30, pause=0.2)
    assert holder.ready() and "pings" in str(holder.status())
    holder.generations.upgrade()
    until(lambda: "pings" not in str(other.status()), "the warning ends", pause=0.2)


def test_a_node_whose_gateway_fails_gives_up_its_share(fleet):
    holder, other = pair(fleet)
    fleet.set_mode("Shared", detectionTime="3s")
    fleet.await_sharing(fleet.nodes)
    fleet.run(f"{fleet.prefix}-or", ["nft", "-f", "-"], f"""table netdev cut {{ chain ingress {{
        type filter hook ingress device eth0 priority 0
        ether saddr {other.mac()} drop
    }}; }}""")
    until(lambda: set(shares(holder)) == {holder.name}, "the holder has all shares", 5, pause=0.1)


def test_a_drain_keeps_connections_unless_the_log_says_otherwise(fleet):
    holder, other = pair(fleet)
    fleet.open_tunnels(3)
    add_interfaces(holder, 40)
    holder.ctl("drain", holder.name)
    until(lambda: fleet.owners() == fleet.owners(VIP6) == [other], "the addresses move", pause=0.1)
    assert not fleet.broken_tunnels() and len(fleet.tunnels_of(holder)) == 3
    assert f"skein_{VIP}" in fleet.run(other.ns, ["nft", "list tables"])
    assert VIP in str(show(holder.ns, "address", "show", "dev", "lo")) and arp_settings(holder) == ["3", "2"]
    assert arp_ignores(holder)["3"] in (32, 33)
    wait_logged(other, r"connections are reset.* name=six .*other IP address family")


def test_the_log_says_that_the_kernel_rejects_the_rules(fleet):
    other = fleet.provide()
    fleet.run(other.ns, ["nft", f"add table ip skein_{VIP}"])  # before the node can make and own it
    fleet.begin(1, "Failover")
    holder = fleet.nodes[1]
    holder.ctl("vip", "move", "four", holder.name)
    fleet.settle()
    holder.ctl("vip", "move", "four", other.name)
    wait_logged(other, r"connections are reset.* name=four .*kernel rejected")
    assert other.holds()


@pytest.mark.long
def test_a_former_holder_receives_for_two_minutes(fleet):
    def kept():
        return {VIP, FOUR} & ({one["local"] for one in show(holder.ns, "address", "show", "dev", "lo")[0]["addr_info"]}
                              | local_routes(holder))

    holder, _ = pair(fleet)
    put(holder, "any", {"address": FOUR, "mode": "Anycast"})
    until(lambda: on_loopback(holder), "it holds the anycast address")
    start = time.monotonic()
    holder.ctl("drain", holder.name, "--force")
    until(lambda: kept() == {VIP, FOUR} and not on_loopback(holder), "it has given up both")
    until(lambda: kept() != {VIP, FOUR}, "the time ends", 150, pause=1)
    assert time.monotonic() - start >= 120
    until(lambda: not kept() and arp_settings(holder) == ["0", "0"], "nothing is left", pause=0.5)


def add_interfaces(node, count):
    ip(node.ns, *(line for number in range(count) for line in (f"link add more{number} type veth",
                                                               f"address add 10.90.{number}.1/24 dev more{number}")))


def arp_ignores(node):
    return collections.Counter(node.lab.run(node.ns, ["sh", "-c", "cat /proc/sys/net/ipv4/conf/*/arp_ignore"]).split())


def test_the_arp_settings_cover_many_interfaces_and_keep_stricter_ones(fleet):
    node = alone(fleet)
    add_interfaces(node, 70)
    fleet.run(node.ns, ["sysctl", *(f"net.ipv4.conf.more{value}.arp_ignore={value}" for value in (1, 2, 8))])
    before = arp_ignores(node)
    put(node, "any", {"address": FOUR, "mode": "Anycast"})
    until(lambda: arp_ignores(node) - before == {"3": 64 - 3}, "64 interfaces have the settings", pause=0.1)
    assert set(before - arp_ignores(node)) == {"0"}
    node.ctl("delete", "vip", "any")
    until(lambda: arp_ignores(node) == before, "the settings are restored", pause=0.1)


def test_a_draining_node_closes_connections_before_it_withdraws(fleet):
    def is_closed():
        client.request("GET", "/", headers={"Host": HOST})
        response = client.getresponse()
        assert response.read() == b"origin\n"
        return response.will_close

    node = alone(fleet)
    put(node, "any", {"address": FOUR, "mode": "Anycast"})
    until(lambda: on_loopback(node), "it holds the address")
    with contextlib.closing(http.client.HTTPConnection(FOUR, timeout=10 * SLOW)) as client:
        with named_network(node.ns):
            client.connect()
        client.auto_open = False
        assert not is_closed()
        start = time.monotonic()
        node.ctl("drain", node.name, "--force")
        until(is_closed, "a response closes the connection", pause=0.02)
    until(lambda: not on_loopback(node), "the node withdraws the address")
    assert time.monotonic() - start >= 0.5


@pytest.mark.scale
def test_the_limits_of_sharing(fleet):
    def status(name):
        return str(node.call("GET", f"/v1/virtualaddresses/{name}")[1].get("status"))

    def flow_ports():
        return set(map(int, re.findall(r"dport (\d+) update @flows", fleet.run(node.ns, ["nft", "list ruleset"]))))

    node, _ = pair(fleet)
    put(node, "four", {"address": f"{VIP}/24", "mode": "Shared", "detectionTime": "3s"})
    apply(node, backend("udp", "10.77.0.254:53", protocol="Udp"),
          *(udp_route(f"r{port}", port, "udp", idleTimeout="1h") for port in range(2, 262, 2)))
    until(lambda: "only 128 of 133 ports are shared" in status("four"), "the status counts the ports", pause=0.1)
    until(lambda: flow_ports() == set(range(2, 254, 2)), "126 ports are left beside 80 and 443", 20, pause=0.3)

    node.ctl("delete", "udproutes", *(f"r{port}" for port in range(2, 262, 2)))
    apply(node, *(cluster_wide("VirtualAddress", f"a{number}", address=f"10.77.0.{110 + number}", mode="Shared")
                  for number in range(31)))
    put(node, "last", {"address": "10.77.0.109", "mode": "Shared"})
    until(lambda: fleet.owners("10.77.0.109") and "only the 32 oldest" in status("last"), "the status says so",
          pause=0.2)
    assert "oldest" not in status("four") + status("a30")


def test_a_dead_member_keeps_its_addresses_and_gets_beacons(fleet):
    fleet.begin(3)
    node, _, dead = fleet.nodes
    fleet.destroy([dead])
    until(lambda: node.members()[dead.name] == "dead", "the member is dead", 30, pause=0.2)
    assert f"address of the member {dead.name}" in str(put(node, "bad", {"address": dead.address}, expect=(422,)))
    beacons = count_at_gateway(fleet, f"ip saddr {dead.address} icmp type echo-request")
    until(lambda: beacons() >= 2, "beacons have the silent member's address as their source", pause=0.2)
