"""Each process of a holder is killed and frozen in turn. No address is held twice, and the node recovers by itself."""

import collections
import contextlib
import json
import os
import re
import select
import signal
import socket
import struct
import threading
from pathlib import Path

import pytest

from net.lab import VIP, VIP6, LabError, ip
from net.routed import is_running, put
from net.shared import SharedFleet
from support import releases
from support.cluster import BIN, SKEIND
from support.netns import named_network
from support.process_tree import descendants, status_field
from support.upgrade import install
from support.wait import until

RTM_NEWADDR, RTM_DELADDR, RTMGRP_IPV4_IFADDR, RTMGRP_IPV6_IFADDR = 20, 21, 0x10, 0x100


class Overlaps:
    """Follows the kernels' events, and lists each time that an address is added while another node has it."""

    def __init__(self, fleet):
        self.found = []
        self._held = {(node, address) for node in fleet.nodes for address in (VIP, VIP6) if node.holds(address)}
        self._sockets = {}
        for node in fleet.nodes:
            with named_network(node.ns):
                sock = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK)
                sock.bind((0, RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR))
                self._sockets[sock] = node, socket.if_nametoindex("eth0")
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def _read(self):
        added = set()
        for sock, (node, link) in self._sockets.items():
            while select.select([sock], [], [], 0)[0]:
                message = sock.recv(4096)
                kind, family, ifindex = struct.unpack_from("4xH10xB3xI", message)
                for address in (VIP, VIP6):
                    is_same_family = (family == socket.AF_INET6) == (":" in address)
                    if ifindex == link and is_same_family and socket.inet_pton(family, address) in message:
                        (self._held.add if kind == RTM_NEWADDR else self._held.discard)((node, address))
                        added |= {address} if kind == RTM_NEWADDR else set()
        return added

    def _run(self):
        while not self._stop.is_set():
            select.select(list(self._sockets), [], [], 0.1)
            added = self._read()
            while more := self._read():  # an earlier removal is queued by now
                added |= more
            self.found += [address for address in added if sum(held == address for _, held in self._held) > 1]

    def close(self):
        self._stop.set()
        self._thread.join()
        for sock in self._sockets:
            sock.close()


@contextlib.contextmanager
def no_overlap(fleet):
    """Not for planned moves: their new holder adds the address before the old one removes it."""
    with contextlib.closing(Overlaps(fleet)) as overlaps:
        yield
    assert overlaps.found == []


@pytest.fixture(name="fleet")
def fixture_fleet():
    with contextlib.closing(SharedFleet(BIN)) as fleet:
        yield fleet


def process_of(node, name):
    pid = node.generations[-1].pid
    if name == "skeind":
        return pid
    return until(lambda: [one for one in descendants(pid, name) if is_running(one)], f"{node.name} has a {name}")[0]


def problems(node):
    found = {item["code"]: item for item in node.call("GET", "/v1/problems")[1]["items"]
             if item["subject"]["name"] == node.name}
    return collections.defaultdict(lambda: {"message": "", "severity": ""}, found)


def keeper_state(observer, node):
    members = json.loads(observer.ctl("cluster", "-o", "json"))["members"]
    return next(member for member in members if member["name"] == node.name)["confinement"]["keeper"]


def holds_both(node):
    return node.holds(VIP) and node.holds(VIP6)


def make_holder(fleet, node):
    fleet.settle()
    for name in ("four", "six"):
        until(lambda name=name: node.ctl("vip", "move", name, node.name), f"{node.name} takes {name}", 30, 0.2)
    until(lambda: holds_both(node), "one node has both addresses")
    fleet.settle()


@contextlib.contextmanager
def frozen(pid):
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGCONT)


def is_served(fleet):
    return fleet.run(f"{fleet.prefix}-cl", ["curl", "-sm2", "--noproxy", "*", "-H", "Host: lab.example.com",
                                            f"http://{VIP}/"]) == "origin\n"


def await_service(fleet):
    def serves():
        with contextlib.suppress(LabError):
            return is_served(fleet)

    until(serves, "the address serves", 20, 0.1)


@pytest.mark.alone
@pytest.mark.timing
def test_each_process_is_killed_and_frozen_in_turn(fleet):
    fleet.begin(3, "Failover")
    node = fleet.nodes[0]
    make_holder(fleet, node)

    def others_took_over():
        return all([one for one in fleet.owners(address) if one is not node] for address in (VIP, VIP6))

    with no_overlap(fleet):
        guard = process_of(node, "skein-guard")
        with frozen(guard), frozen(process_of(node, "skein-spawner")):
            assert is_served(fleet)
        os.kill(guard, signal.SIGKILL)
        until(lambda: not is_running(guard) and process_of(node, "skein-guard") != guard, "the watchdog is replaced")
        assert holds_both(node)

    for name in ("skeind", "skein-keeper"):
        with no_overlap(fleet):
            with frozen(process_of(node, name)):
                until(others_took_over, f"others take over from a frozen {name}", 4, 0.05)
                await_service(fleet)
            fleet.settle()
        make_holder(fleet, node)

    with no_overlap(fleet):
        keeper = process_of(node, "skein-keeper")
        os.kill(keeper, signal.SIGKILL)
        until(lambda: process_of(node, "skein-keeper") != keeper, "the keeper is replaced")
        await_service(fleet)
        fleet.settle()
    make_holder(fleet, node)
    until(lambda: node.ready() and problems(node)["KeeperFailed"]["severity"] == "Notice", "it is reported")

    with no_overlap(fleet):
        family = descendants(node.generations[-1].pid)
        node.end(signal.SIGKILL)
        until(others_took_over, "others take over from a killed node", 4, 0.05)
        until(lambda: not any(map(is_running, family)), "no process outlives the node")


def test_a_lone_node_replaces_a_frozen_keeper_and_serves_meanwhile(fleet):
    node = fleet.provide()
    fleet.start_routers()
    await_service(fleet)
    keeper = process_of(node, "skein-keeper")
    with frozen(keeper):
        until(lambda: not node.holds(), "the watchdog removes the address")
        assert node.ready() and node.call("GET", "/metrics")[0] == 200
        until(lambda: not is_running(keeper), "the node has the keeper killed", 20, 0.1)
    await_service(fleet)
    assert keeper_state(node, node) == "running" and "replacing the keeper" in Path(node.log_path).read_text()


def test_the_next_keeper_cleans_up_after_one_that_died_with_its_watchdog(fleet):
    fleet.begin(2)
    node, other = sorted(fleet.nodes, key=lambda one: not one.holds())
    guard = process_of(node, "skein-guard")
    os.kill(guard, signal.SIGSTOP)
    os.kill(process_of(node, "skein-keeper"), signal.SIGKILL)
    os.kill(guard, signal.SIGKILL)
    until(lambda: "leftover virtual address removed" in Path(node.log_path).read_text(), "the new keeper cleans up")
    fleet.await_sharing([node, other])
    fleet.settle()
    assert len(fleet.owners(VIP)) == len(fleet.owners(VIP6)) == 1


def test_without_a_spawner_an_upgrade_repairs_and_a_lost_keeper_is_reported(fleet):
    fleet.begin(2, "Failover")
    node, other = fleet.nodes
    make_holder(fleet, node)
    os.kill(process_of(node, "skein-spawner"), signal.SIGKILL)
    until(lambda: "skein-spawner" in problems(node)["KeeperFailed"]["message"], "the node reports it", 10, 0.2)
    node.generations.upgrade()
    assert holds_both(node)
    make_holder(fleet, node)  # returns once the new keeper has adopted the addresses
    keeper = process_of(node, "skein-keeper")
    os.kill(process_of(node, "skein-spawner"), signal.SIGKILL)
    os.kill(keeper, signal.SIGKILL)
    until(lambda: holds_both(other) and not node.holds(), "the other node takes over", 20, 0.1)
    until(lambda: keeper_state(other, node) == "lost" and problems(node)["KeeperFailed"]["severity"] == "Warning",
          "both nodes report it", 20, 0.2)
    until(lambda: node.ready() and node.status().get("owner") == other.name, "it knows the holder", 10, 0.1)
    node.generations[-1].send_signal(signal.SIGUSR2)
    until(lambda: "keeper" in problems(node)["UpgradeFailed"]["message"], "an upgrade fails cleanly", 10, 0.2)


def test_a_keeper_that_dies_during_the_handover_leaves_one_holder(fleet):
    fleet.begin(2, "Failover")
    node = fleet.nodes[0]
    make_holder(fleet, node)
    node.generations.upgrade()
    keeper = process_of(node, "skein-keeper")
    os.kill(keeper, signal.SIGKILL)
    until(lambda: process_of(node, "skein-keeper") != keeper, "the keeper is replaced")
    make_holder(fleet, fleet.nodes[1])
    await_service(fleet)
    assert len(fleet.owners(VIP)) == len(fleet.owners(VIP6)) == 1


def test_only_the_keeper_has_the_capabilities_and_it_keeps_to_the_settings(fleet):
    node = fleet.provide()
    configure = node.configure

    def with_policy(join):
        configure(join)
        with open(node.config, "a", encoding="ascii") as file:
            file.write("virtualAddresses: {networks: [10.77.0.48/29, 'fd77::/64'], interfaces: [eth0]}\n")

    node.configure = with_policy
    ip(node.ns, "link add eth1 type veth peer name other", "link set eth1 up", "link set other up")
    fleet.start_routers()
    until(lambda: holds_both(node), "the permitted addresses are held", 20, 0.1)
    net_admin = 1 << 12
    assert int(status_field(process_of(node, "skein-keeper"), "CapEff"), 16) & net_admin
    for task in os.listdir(f"/proc/{node.generations[-1].pid}/task"):
        assert not int(status_field(task, "CapPrm"), 16) & net_admin
    for name, spec, setting in (("far", {"address": "10.77.0.60/24"}, "networks"),
                                ("side", {"address": "10.77.0.51/32", "interface": "eth1"}, "interfaces"),
                                ("any", {"address": "10.77.0.52", "mode": "Anycast"}, "interfaces")):
        put(node, name, spec)
        until(lambda name=name, setting=setting: f"virtualAddresses.{setting}" in node.ctl("describe", "vip", name),
              f"the status of {name} names the setting", 10, 0.2)
        assert "add it on each node" in node.ctl("vip", "list")
    assert not any(f"10.77.0.{number}/" in fleet.run(node.ns, ["ip", "address"]) for number in (51, 52, 60))


@pytest.mark.parametrize("version", [None, pytest.param(releases.LATEST, marks=pytest.mark.latest_release)])
def test_a_successor_without_capabilities_does_not_take_the_addresses(fleet, version):
    node = fleet.provide()
    install(node, releases.skeind_of(version) if version else SKEIND)
    fleet.start_routers()
    until(lambda: holds_both(node), "it holds them")
    wrapper = Path(node.folder, "plain")
    wrapper.write_text(f'#!/bin/sh\nexec setpriv --bounding-set=-net_admin --inh-caps=-all {SKEIND} "$@"\n')
    wrapper.chmod(0o755)
    install(node, wrapper)
    node.generations[-1].send_signal(signal.SIGUSR2)
    until(lambda: re.search("upgrade failed.*run setcap", Path(node.log_path).read_text()), "the upgrade fails", 20)
    assert holds_both(node) and node.ready()


def test_an_address_without_a_holder_is_reported_without_a_keeper(fleet):
    node = fleet.provide()
    fleet.start_routers()
    until(lambda: holds_both(node), "it holds them")
    for pid in (process_of(node, "skein-spawner"), process_of(node, "skein-keeper")):
        os.kill(pid, signal.SIGKILL)
    until(lambda: "VirtualAddressUnheld" in str(node.call("GET", "/v1/problems")[1]), "no holder is left", 30, 0.2)
