"""All ports of a range follow a virtual address, and a Shared one spreads them."""

import contextlib

from net.shared import TUNNEL_PORT, VIP, SharedFleet
from net.tier import apply
from support.api import tcp_route
from support.cluster import BIN
from support.wait import until


def test_a_range_is_spread_and_survives_the_holder():
    with contextlib.closing(SharedFleet(BIN)) as fleet:
        fleet.begin(2)
        fleet.set_mode("Shared", detectionTime="3s")
        holder, other = sorted(fleet.nodes, key=lambda node: not node.holds())
        fleet.open_tunnels(30)
        with fleet.busy_tunnels():  # their port becomes the last of more than an address can list
            apply(holder, tcp_route("raw", TUNNEL_PORT - 200, "origin", endPort=TUNNEL_PORT))
            until(lambda: all(str(TUNNEL_PORT - 200) in fleet.run(node.ns, ["nft", "list", "ruleset"])
                              for node in fleet.nodes), "the rules have the range", 30, pause=0.2)
        fleet.close_tunnels(fleet.tunnels)
        fleet.open_tunnels(40)
        own = fleet.tunnels_of(holder)
        assert own and fleet.tunnels_of(other)
        holder.cut_power()
        fleet.await_sharing([other])
        assert fleet.broken_tunnels() == own


def test_a_range_moves_with_an_ordinary_address():
    with contextlib.closing(SharedFleet(BIN)) as fleet:
        fleet.begin(2, "Failover")
        fleet.set_mode("Failover", detectionTime="3s")
        apply(fleet.nodes[0], tcp_route("raw", TUNNEL_PORT - 200, "origin", endPort=TUNNEL_PORT, addresses=[VIP]))
        holder, other = sorted(fleet.nodes, key=lambda node: not node.holds())
        until(lambda: fleet.open_tunnels(1)[0] in fleet.tunnels_of(holder), "the holder serves the last port")
        holder.cut_power()
        until(other.holds, "the address moves", 30, pause=0.1)
        until(lambda: fleet.open_tunnels(1)[0] in fleet.tunnels_of(other), "the new holder serves it")
