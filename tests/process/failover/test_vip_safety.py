"""Virtual addresses that would cut a node off, lose their last holder, or move during a partition."""

import pytest

from net.lab import ip
from net.routed import (FOUR, CloudLab, RouterLab, Watch, arp_settings, local_routes, on_loopback, put, running,
                        skeinctl, status)
from support.cluster import BIN
from support.problems import await_no_problem, await_problem
from support.wait import until

pytestmark = [pytest.mark.long, pytest.mark.timing, pytest.mark.alone]


def anycast(address=FOUR, **spec):
    return {"address": address, "mode": "Anycast", **spec}


def write(node, plural, kind, name, spec, query=""):
    """Returns the impact warnings as one text."""
    code, body = node.call("PUT", f"/v1/{plural}/{name}{query}",
                           {"kind": kind, "metadata": {"name": name}, "spec": spec})
    assert code in (200, 201), body
    return " ".join(body.get("warnings", []))


def wait_problem(node, name, text):
    until(lambda: text in status(node, name).get("problem", ""), f"the problem of {name} is: {text}", 30)


def command_of(node):
    return next((row.get("command", "") for row in status(node).get("nodes", []) if row["node"] == node.name), "")


def test_addresses_of_members_and_the_network_are_never_added():
    with running(RouterLab(BIN, count=2)) as lab:
        first, second = lab.nodes
        first.start(join=False)
        until(first.ready, "the first node is ready")
        ip(first.ns, "route add 198.18.0.0/24 nexthop via 192.0.2.7 nexthop via 192.0.2.8")
        for spec, reason in ((anycast(first.address), "cluster address of the member n1"),
                             ({"address": first.address}, "cluster address of the member n1"),
                             (anycast("192.0.2.11"), "static address of the member n1, on eth0"),
                             (anycast("10.77.0.254"), "gateway of n1"), (anycast("fd77::fe"), "gateway of n1"),
                             (anycast("192.0.2.8"), "gateway of n1"), (anycast("192.0.2.255"), "broadcast"),
                             ({"address": "192.0.2.0"}, "broadcast")):
            assert reason in str(put(first, "bad", spec, expect=(422,)))

        # The API accepts these, because the member and the route do not exist yet.
        put(first, "member", anycast(second.address, nodeSelector="role=edge"))
        put(first, "static", anycast("192.0.2.12"))
        put(first, "gateway", anycast("192.0.2.9"))
        until(lambda: local_routes(first) == {"192.0.2.12", "192.0.2.9"}, "the node adds two of them")
        for node in lab.nodes:
            ip(node.ns, "route add 198.18.1.0/24 via 192.0.2.9")
        second.start()
        until(lab.whole, "the second node joins", 30)
        wait_problem(first, "member", "cluster address of the member n2")
        wait_problem(first, "static", "static address of the member n2, on eth0")
        wait_problem(first, "gateway", "gateway of n")
        write(first, "nodes", "Node", "n1", {"labels": {"role": "edge"}})
        put(first, "four", anycast(nodeSelector="role=edge"))
        until(lambda: local_routes(first) == {FOUR} and not local_routes(second), "only the harmless address is held")
        assert lab.whole()


def test_losing_the_last_holder_is_announced():
    with running(RouterLab(BIN, count=2)) as lab:
        first, second = lab.nodes
        lab.start_routers(addresses=False)
        edge = {"labels": {"role": "edge"}}
        write(first, "nodes", "Node", "n2", edge)
        write(first, "shards", "Shard", "edge", {"nodeSelector": "role"})
        until(lambda: not write(first, "virtualaddresses", "VirtualAddress", "four", anycast(nodeSelector="role=edge"),
                                "?dryRun=true"), "the label is in force")
        put(first, "four", anycast(nodeSelector="role=edge"))
        put(first, "sharded", {"address": "10.77.0.60", "shard": "edge"})
        until(lambda: all(status(node).get("holders") == ["n2"] for node in lab.nodes), "one node holds it", 20)

        address = ("virtualaddresses", "VirtualAddress")
        for change, warning in (((*address, "four", anycast(nodeSelector="role=typo")), "four: spec.nodeSelector"),
                                ((*address, "four", anycast(shard="nope")), "four: the Shard"),
                                ((*address, "new", anycast("203.0.113.11", shard="nope")), "new: the Shard"),
                                ((*address, "sharded", {"address": "10.77.0.60", "interface": "x9"}), "sharded: this"),
                                (("nodes", "Node", "n2", {}), "four: spec.nodeSelector"),
                                (("nodes", "Node", "n2", {**edge, "drain": True}), "four: all nodes"),
                                (("shards", "Shard", "edge", {"nodeSelector": "typo"}), "sharded: spec.shard")):
            assert f"no node can hold VirtualAddress {warning}" in write(first, *change, "?dryRun=true")
        assert not write(first, "nodes", "Node", "n1", {"drain": True}, "?dryRun=true")

        lab.run(second.ns, ["sh", "-c", "echo 0 > /proc/sys/net/ipv4/conf/eth0/arp_ignore"])
        until(lambda: arp_settings(second) == ["3", "2"], "the node sets arp_ignore again")

        for node in lab.nodes:
            result = skeinctl(node, "drain", "n2")
            assert result.returncode != 0 and "last holder of VirtualAddress four" in result.stderr
        assert skeinctl(first, "drain", "n2", "--force").returncode == 0
        wait_problem(first, "four", "n2 is drained or not ready")
        await_problem(first, "VirtualAddressUnheld", "four", "n2 is drained", severity="Critical")
        assert skeinctl(first, "undrain", "n2").returncode == 0
        await_no_problem(first, "VirtualAddressUnheld", "four")


def test_a_node_without_its_gateway_holds_no_routed_address():
    with running(RouterLab(BIN, count=2)) as lab:
        lab.start_routers(addresses=False)
        put(lab.nodes[0], "four", {"address": f"{FOUR}/32"})
        owner = until(lambda: lab.owners(FOUR), "a node holds it", 20)[0]
        standby = lab.nodes[owner.number % 2]
        until(lambda: status(standby).get("standbys") == [standby.name], "the other node is its standby")
        watch = Watch(owner)
        for count, node in enumerate((standby, owner) * 2, 1):
            assert skeinctl(owner, "vip", "move", "four", node.name).returncode == 0
            until(lambda: len(watch.moves()) >= count, "the watch reports the move")
        assert [move.get("owner") for move in watch.moves()] == [standby.name, owner.name] * 2

        standby.bridged(False)
        wait_problem(standby, "four", "neither a member nor its gateway")
        assert lab.owners(FOUR) == [owner]
        standby.bridged(True)
        until(lab.whole, "the standby is back", 30)
        owner.bridged(False)
        until(lambda: lab.owners(FOUR) == [standby], "the owner releases the address", 20)


def test_a_standby_that_returns_as_owner_causes_no_outage():
    """The cloud's gateway answers ARP, so a standby that is cut off claims the address."""
    with running(CloudLab(BIN, 2)) as lab:
        lab.use_command(lab.SCRIPT)
        lab.start_routers(addresses=False)
        put(lab.nodes[0], "four", {"address": f"{FOUR}/32"})
        until(lambda: lab.serves(FOUR), "the address serves", 30)
        (owner,) = lab.owners(FOUR)
        standby = lab.nodes[owner.number % 2]
        lab.refused.add(standby.name)
        standby.cut_gossip()
        until(lambda: "(attempt 6)" in command_of(standby), "the backoff reaches 30 seconds", 60)
        standby.filter([])
        until(lambda: not owner.holds(FOUR), "the owner yields", 20)
        assert lab.assigned[FOUR] == owner.name and lab.serves(FOUR)
        until(lambda: "(attempt 8)" in command_of(standby), "the backoff starts again", 20)
        lab.refused.clear()
        until(lambda: lab.assigned[FOUR] == standby.name and lab.serves(FOUR), "the new owner serves", 20)


def test_anycast_ends_after_the_first_gain():
    with running(RouterLab(BIN, count=2)) as lab:
        folder = lab.use_command('while [ "$2 $SKEIN_VIP_MODE" = "gain Failover" ] && [ ! -e "$1/go" ]; do\n'
                                 'touch "$1/waiting"; sleep 0.05; done')
        lab.start_routers(addresses=False)
        put(lab.nodes[0], "four", anycast())
        until(lambda: all(command_of(node) == "gain succeeded" for node in lab.nodes), "both nodes hold it", 20)
        put(lab.nodes[0], "four", {"address": f"{FOUR}/32"})
        until((folder / "waiting").exists, "the owner's gain runs")
        other = lab.nodes[lab.owners(FOUR)[0].number % 2]
        until(lambda: "gain is running" in str(status(other)), "the other node knows of it")
        assert all(on_loopback(node) for node in lab.nodes) and command_of(other) != "loss succeeded"
        (folder / "go").touch()
        until(lambda: not any(on_loopback(node) for node in lab.nodes), "the nodes withdraw it")
