"""A node that was killed together with its watchdog cleans up when it starts, and removes nothing else."""

import contextlib
import os
import shutil
import signal
from pathlib import Path

import pytest

from net.lab import VIP, VIP6, ip
from net.routed import FOUR, SIX, arp_settings, is_running, local_routes, put, show
from net.shared import SharedFleet
from support.cluster import BIN
from support.process_tree import descendants
from support.wait import until

MOVED, STATIC, FOREIGN = "10.77.0.51", "10.77.0.52", "10.77.0.53"


@pytest.fixture(name="fleet")
def fixture_fleet():
    with contextlib.closing(SharedFleet(BIN)) as fleet:
        yield fleet


def addresses(node, link):
    found = {one["local"] for one in show(node.ns, "address", "show", "dev", link)[0]["addr_info"]}
    return found & {VIP, VIP6, FOUR, SIX, MOVED, STATIC, FOREIGN}


def record(node):
    return Path(node.folder, "data", "virtual-addresses")


def kill_with_watchdog(node):
    """Kills both processes as a kill of their cgroup does, so that neither can react."""
    family = descendants(node.generations[-1].pid)
    guard, = descendants(node.generations[-1].pid, "skein-guard")
    os.kill(guard, signal.SIGSTOP)
    node.end(signal.SIGKILL)
    os.kill(guard, signal.SIGKILL)
    until(lambda: not any(map(is_running, family)), "the keeper and the watchdog end")


def add_marked(node, address):
    """Adds an address to eth0 with Skein's mark, which Debian 12's ip cannot set."""
    node.lab.run(node.ns, ["python3", "-S", "-c", f"""
import socket, struct
body = struct.pack("BBBBI", socket.AF_INET, 32, 0, 0, socket.if_nametoindex("eth0"))
body += struct.pack("HH4s", 8, 2, socket.inet_aton("{address}")) + struct.pack("HHB3x", 5, 11, 83)
socket.socket(socket.AF_NETLINK, socket.SOCK_RAW).send(struct.pack("IHHII", 16 + len(body), 20, 0x601, 1, 0) + body)
"""])
    assert node.holds(address)


@pytest.mark.parametrize("keeps_data", [True, pytest.param(False, marks=pytest.mark.scale)])
def test_one_machine_answers_after_the_holder_returns(fleet, keeps_data):
    fleet.begin(2, "Failover")
    holder, other = fleet.nodes
    for name in ("four", "six"):
        holder.ctl("vip", "move", name, holder.name)
    until(lambda: addresses(holder, "eth0") == {VIP, VIP6} and not addresses(other, "eth0"), "one node has both")
    fleet.settle()
    kill_with_watchdog(holder)
    until(lambda: addresses(other, "eth0") == {VIP, VIP6}, "the standby takes over", 20, pause=0.1)
    assert addresses(holder, "eth0") == {VIP, VIP6}
    if not keeps_data:
        shutil.rmtree(Path(holder.folder, "data"))
    holder.start()
    until(lambda: not addresses(holder, "eth0"), "the node removes what it left", 20, pause=0.1)
    fleet.settle()
    assert fleet.owners(VIP) == fleet.owners(VIP6) == [other]


def test_the_problem_names_the_member_whose_machine_still_answers(fleet):
    for _ in range(3):
        fleet.provide()
    fleet.start_routers()
    fleet.settle()
    killed, *others = sorted(fleet.nodes, key=lambda node: not node.holds())
    killed.ctl("vip", "move", "six", killed.name)
    until(lambda: fleet.owners(VIP) == fleet.owners(VIP6) == [killed], "one node has both")
    fleet.settle()
    kill_with_watchdog(killed)

    def all_say(words):
        return all(words in node.call("GET", f"/v1/virtualaddresses/{name}")[1]["status"].get("problem", "")
                   for node in others for name in ("four", "six"))

    until(lambda: all_say(f"{killed.name} is down, but its machine still answers"), "both name it", 30, pause=0.2)
    ip(killed.ns, f"address del {VIP}/32 dev eth0", f"address del {VIP6}/128 dev eth0")
    ip(f"{fleet.prefix}-cl", f"address add {VIP}/32 dev eth0", f"address add {VIP6}/128 dev eth0 nodad")
    until(lambda: all_say("another host"), "the member is not blamed for a stranger", 30, pause=0.2)


def test_shared_addresses_leave_no_rules_and_no_arp_settings(fleet):
    fleet.begin(2)
    fleet.set_mode("Shared", detectionTime="3s")
    holder, second = sorted(fleet.nodes, key=lambda node: not node.holds())
    holder.ctl("vip", "move", "six", holder.name)
    until(lambda: addresses(second, "lo") == {VIP, VIP6} and "ignore" in record(second).read_text(), "it shares both")
    kill_with_watchdog(second)
    assert addresses(second, "lo") == {VIP, VIP6} and arp_settings(second) == ["3", "2"]
    assert not fleet.run(second.ns, ["nft", "list", "tables"])
    holder.ctl("delete", "vip", "six", "--ack", "1")
    put(holder, "four", {"address": f"{MOVED}/24"})
    second.start()
    fleet.settle()
    until(lambda: not addresses(second, "lo") and arp_settings(second) == ["0", "0"], "nothing is left", pause=0.1)
    assert len(fleet.owners(MOVED)) == 1 and not fleet.owners(VIP) and not fleet.owners(VIP6)


def test_only_its_own_leftovers_go_although_no_object_names_them(fleet):
    node = fleet.provide()
    fleet.run(node.ns, ["sysctl", "-q", "net.ipv4.conf.eth0.arp_announce=1"])
    fleet.start_routers()
    put(node, "static", {"address": STATIC})
    put(node, "any4", {"address": FOUR, "mode": "Anycast"})
    put(node, "any6", {"address": SIX, "mode": "Anycast"})
    until(lambda: all(f'"{one}"' in record(node).read_text() for one in (VIP, VIP6, FOUR, SIX, STATIC)), "it has all")
    kill_with_watchdog(node)

    # The operator takes over two addresses, and another node on the machine holds a third.
    ip(node.ns, f"address del {STATIC}/32 dev eth0", f"address add {STATIC}/32 dev eth0",
       f"address del {SIX}/128 dev lo", f"address add {SIX}/128 dev lo")
    add_marked(node, FOREIGN)
    for path in Path(node.folder, "data").glob("*.db*"):
        path.unlink()
    node.start(join=False)
    until(lambda: arp_settings(node) == ["0", "1"], "the ARP settings are as before", pause=0.1)
    assert addresses(node, "eth0") == {STATIC, FOREIGN} and addresses(node, "lo") == {SIX} and not local_routes(node)


def test_an_upgrade_in_place_removes_a_leftover_and_keeps_what_it_inherits(fleet):
    """An earlier release may have run beside the leftover."""
    node = fleet.provide()
    fleet.start_routers()
    put(node, "any4", {"address": FOUR, "mode": "Anycast"})
    put(node, "elsewhere", {"address": MOVED, "nodeSelector": "name=other"})
    until(lambda: addresses(node, "eth0") == {VIP, VIP6} and addresses(node, "lo") == {FOUR}, "it has the addresses")
    add_marked(node, MOVED)
    node.generations.upgrade()
    until(lambda: not node.holds(MOVED), "the new process removes the leftover", pause=0.1)
    assert addresses(node, "eth0") == {VIP, VIP6} and addresses(node, "lo") == {FOUR}
    until(lambda: "leftover" in Path(node.log_path).read_text(), "the log reports it")
    assert Path(node.log_path).read_text().count("leftover virtual address removed") == 1
    assert arp_settings(node) == ["3", "2"]
