"""The kernel rules of a shared address bring every packet to its connection, whatever each machine's plan says."""

import contextlib
import json
import os
import re
import select
import socket
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from net.lab import VIP, VIP6, ip
from net.steered import BOUND_PORT, OTHER_PORT, PORT, REST, UDP_PORT, SteeredLab, exchange
from support.cluster import BIN
from support.wait import until

NO_PASSING, BLOCKED, NO_REPLY, WORKS = "0:0", "1:{}", "2:{}", "3:0"
DEAD_END, OLD_RELEASE, SILENT, ABSENT = 1, 2, 3, 4


@pytest.fixture(name="lab", params=[VIP, VIP6], ids=["ipv4", "ipv6"])
def fixture_lab(request):
    with contextlib.closing(SteeredLab(BIN, request.param)) as lab:
        yield lab


def limit_hops(sock, hops):
    if sock.family == socket.AF_INET:
        sock.setsockopt(socket.IPPROTO_IP, socket.IP_TTL, hops)
    else:
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_UNICAST_HOPS, hops)
    return sock


def test_each_machine_serves_and_reports_its_own_buckets(lab):
    lab.plan(lambda bucket: bucket % 4)
    for node in lab.nodes:
        assert "jhash" in lab.run(node.ns, ["sh", "-c", "nft flush ruleset && nft list ruleset"])
    assert lab.connect(client=lab.open("n3"))[0] == lab.datagram(lab.open("n3", socket.SOCK_DGRAM)) == 2
    assert not lab.used(2), "local clients need no bucket"
    index = lab.datagram()
    assert [bucket % 4 for bucket in lab.used(index)] == [index]
    assert {lab.connect(port)[0] for port in (PORT, BOUND_PORT) * 35} == {0, 1, 2, 3}
    for index in range(4):
        assert {bucket % 4 for bucket in lab.used(index)} == {index}
    assert {lab.connect(OTHER_PORT)[0] for _ in range(10)} == {0} and REST in lab.used(0)


@pytest.mark.parametrize("cookies", [1, 2], ids=["plain", "cookies"])
def test_overlapping_moves_behind_stateful_firewalls(lab, cookies):
    for index, node in enumerate(lab.nodes):
        lab.firewall(index, "prerouting", "ct state invalid drop")
        lab.firewall(index, "input", "ct state established accept", "tcp flags != syn drop")
        lab.sysctl(node.ns, f"ipv4/tcp_syncookies={cookies}", "netfilter/nf_conntrack_tcp_loose=0")
    pairs, flows = [], {}
    for owner in (2, 0, 3, 1, 2):
        lab.plan(owner, range(4))
        flows[lab.open(kind=socket.SOCK_DGRAM)] = owner
        for port in (PORT, BOUND_PORT):
            index, pair = lab.connect(port)
            assert index == owner
            pairs.append(pair)
        for pair in pairs:
            exchange(*pair)
        assert {flow: lab.datagram(flow) for flow in flows} == flows
    lab.nodes[1].sockets[PORT].close()
    for index in range(4):
        lab.plan(3 - index, range(4), on=[index])
    for pair in pairs:
        exchange(*pair)
    lab.plan(1, [3])
    lab.run(lab.nodes[1].ns, ["nft", "flush ruleset"])
    with pytest.raises(ConnectionResetError):
        pairs[0][0].send(b"x")
        pairs[0][0].recv(1)


def test_a_handshake_with_a_cookie_needs_no_keeper(lab):
    lab.sysctl(lab.nodes[0].ns, "ipv4/tcp_syncookies=2")
    lab.nodes[1].link(False)
    lab.plan(0, [1], ports=())
    assert lab.connect()[0] == 0


def test_a_port_that_is_no_longer_spread_keeps_its_connections(lab):
    lab.plan(2)
    _, pair = lab.connect(BOUND_PORT)
    lab.plan(0, [1, 2], ports=())
    exchange(*pair)
    assert lab.used(2) == {REST} and lab.connect(BOUND_PORT)[0] == 0


@pytest.mark.parametrize("first", [0, 1], ids=["holder", "other"])
def test_time_wait_does_not_hide_a_connection(lab, first):
    def connect():
        client = lab.open()
        client.bind(("", 20000))
        return lab.connect(client=client)

    lab.plan(first)
    _, (client, server) = connect()
    server.close()
    assert client.recv(1) == b""
    client.close()
    until(lambda: not lab.run(f"{lab.prefix}-cl", ["ss", "-Htan"]), "the port is free")
    assert "TIME-WAIT" in lab.run(lab.nodes[first].ns, ["ss", "-tan"])
    lab.plan(3)
    index, pair = connect()
    assert index == 3
    for owner in (first, 2):
        lab.plan(owner, range(4))
        exchange(*pair)


def test_clients_with_any_hop_limit_are_served(lab):
    lab.plan(2, [1, 3])
    for hops in (1, 2, 9, 64, 128, 217, 250, 254, 255, 136, 144, 150, 152, 183, 184, 215, 216):
        served = {lab.connect(client=limit_hops(lab.open(), hops))[0],
                  lab.datagram(limit_hops(lab.open(kind=socket.SOCK_DGRAM), hops))}
        assert served == {2} or 136 <= hops <= 216


def test_no_hop_limit_starts_anything_on_a_keeper(lab):
    for owner in (0, 2):
        lab.plan(owner, [1, 3])
        for hops in range(135, 218):
            assert lab.datagram(limit_hops(lab.open(kind=socket.SOCK_DGRAM), hops)) in (0, owner), hops
            assert lab.connect(client=limit_hops(lab.open(), hops))[0] in (0, owner), hops


@pytest.mark.parametrize("role, own_role", [(DEAD_END, 0), (OLD_RELEASE, OLD_RELEASE)])
def test_a_dead_end_with_rules_sends_nothing_back(lab, role, own_role):
    lab.plan(3)
    _, pair = lab.connect()
    lab.plan(0, [3], on=[0], roles=(0, 0, 0, role))
    lab.plan(0, [3], on=[3], roles=(0, 0, 0, own_role))
    lab.switch(f"udp dport {UDP_PORT} counter")
    assert lab.datagram() == 3 and lab.counters() == [2]
    exchange(*pair)


def test_silent_keepers_neither_swallow_nor_reset_the_packets_of_others(lab):
    pairs, flows = [], []
    for owner in (3, 2, 1):  # in the end, each machine believes that it alone has connections
        lab.plan(owner, on=[0, owner])
        pairs.append(lab.connect()[1])
        flows.append(lab.open(kind=socket.SOCK_DGRAM))
        assert lab.datagram(flows[-1]) == owner
    lab.plan(0, [1, 2, 3], on=[0, 3], roles=(0, SILENT, SILENT, 0))
    for pair in pairs:
        exchange(*pair)
    assert lab.connect()[0] == 0 and lab.datagram(flows[2]) == 1
    lab.nodes[1].link(False)
    lab.plan(0, [1, 2, 3], on=[0, 3], roles=(0, ABSENT, ABSENT, 0))
    for pair in pairs[:2]:
        exchange(*pair)
    assert lab.datagram() == 0 and lab.datagram(flows[0]) == 3


def test_the_address_of_a_client_alone_can_select_its_bucket(lab):
    def client(source, kind=socket.SOCK_STREAM):
        sock = lab.open(kind=kind)
        sock.bind((source, 0))
        return sock

    forms = ("10.77.0.{}",) * 2 if lab.address == VIP else ("fd78:0:0:{}::1", "fd78:0:0:{}:8000::2")
    clients = [[form.format(number) for form in forms] for number in range(110, 130)]
    ip(f"{lab.prefix}-cl", *(f"address replace {source} dev eth0 nodad" for pair in clients for source in pair))
    lab.plan(lambda bucket: bucket % 4)
    for node in lab.nodes:
        ip(node.ns, "route add fd78::/32 dev eth0")
        lab.ask(node, "by-client")
    for source, other in clients:
        served = {lab.connect(port, client(other))[0] for port in (PORT, PORT, BOUND_PORT)}
        assert served == {lab.datagram(client(source, socket.SOCK_DGRAM))}
    for index in range(4):
        assert {bucket % 4 for bucket in lab.used(index)} == {index}


def test_a_route_has_its_own_timeout_and_room_for_flows(lab):
    def timeouts(name):
        table = f"{lab.ip} skein_{lab.address.replace(':', '_')}"  # nft 1.0.6 garbles the JSON of a table's flag
        listing = json.loads(lab.run(node.ns, ["nft", "-j", f"list set {table} {name}"]))["nftables"]
        found, = (one["set"] for one in listing if one.get("set", {}).get("name") == name)
        return sorted(one["elem"]["timeout"] for one in found.get("elem", []))

    node, client = lab.nodes[0], lab.open(kind=socket.SOCK_DGRAM)
    lab.plan(0, ports=((socket.IPPROTO_UDP, UDP_PORT), (socket.IPPROTO_UDP, 54)))
    lab.ask(node, "route", 54, 7, 86400000)
    client.sendto(b"x", (lab.address, 54))
    assert until(lambda: timeouts("flows_7"), "the datagram arrives") == [86400]
    lab.datagram(client)
    assert timeouts("flows") == [30, 30] and timeouts("flows_0") == [30]
    assert timeouts("udp_buckets") == [30, 86400] and len(lab.used(0)) == 1


def test_no_packet_loops(lab):
    lab.switch(f"udp dport {UDP_PORT} counter")
    first, second, third, _ = (node.link_address for node in lab.nodes)
    lab.plan(0, [1], on=[0])
    lab.plan(0, [2], on=[1], addresses=[third, second, first])
    lab.datagram()
    looped, = lab.counters()
    assert 3 < looped <= 66
    ip(lab.nodes[3].ns, f"address del {lab.address} dev lo")
    lab.sysctl(lab.nodes[3].ns, "ipv4/ip_forward=1", "ipv6/conf/all/forwarding=1")
    lab.plan(3, on=[0])
    assert lab.datagram() == 0 and lab.counters()[0] - looped <= 68


def test_fragments_and_uploads_during_commits(lab):
    lab.plan(3)
    _, (client, server) = lab.connect()
    lab.plan(1, [2, 3])
    assert lab.datagram(data=os.urandom(20000)) == 1
    data = os.urandom(1 << 20)
    with ThreadPoolExecutor() as pool, server.makefile("rb") as stream:
        for turn in range(12):
            sent, received = pool.submit(client.sendall, data), pool.submit(stream.read, len(data))
            lab.plan(turn % 3, range(4))
            assert sent.result() is None and received.result() == data


def test_a_commit_drops_no_packet(lab):
    def send():
        for _ in range(2000000):
            if done.is_set():
                break
            client.sendto(b"x", (lab.address, UDP_PORT))

    def count():
        return set(re.findall(r"packets (\d+)", lab.run(lab.nodes[0].ns, ["nft", "list table inet t"])))

    lab.plan(1)
    rule = f"udp dport {UDP_PORT} counter"
    lab.firewall(0, "postrouting", rule)
    lab.run(lab.nodes[0].ns, ["nft", f"chain inet t first {{ type filter hook prerouting priority -390; {rule}; }}"])
    client, done = lab.open(kind=socket.SOCK_DGRAM), threading.Event()
    with ThreadPoolExecutor(1) as pool:
        sender = pool.submit(send)
        for turn in range(150):
            lab.plan(1, [2 + turn % 2], on=[0])
        done.set()
    assert sender.result() is None and "0" not in count()
    until(lambda: len(count()) == 1, "the holder has passed on every packet", 3)


def test_too_big_reaches_the_connection(lab):
    """The client is behind the gateway, whose route to it has a small MTU."""
    far, gateway = ("10.79.0.1", "10.77.0.254") if lab.address == VIP else ("fd79::1", "fd77::fe")
    ip(f"{lab.prefix}-or", f"link add far type veth peer name eth1 netns {lab.prefix}-cl", "link set far up",
       f"route add {far} dev far mtu lock 1280")
    ip(f"{lab.prefix}-cl", "link set eth1 up", f"address add {far} dev eth1 nodad")
    lab.sysctl(f"{lab.prefix}-or", "ipv4/ip_forward=1", "ipv6/conf/all/forwarding=1")
    lab.sysctl(f"{lab.prefix}-cl", "ipv4/conf/all/rp_filter=0", "ipv4/conf/eth1/rp_filter=0")
    pairs = []
    for index in (1, 2, 3):
        ip(lab.nodes[index].ns, f"route add {far} via {gateway}")
        lab.plan(index)
        client = lab.open()
        client.bind((far, 0))
        pairs.append(lab.connect(client=client)[1])
    used = lab.used(1)
    lab.plan(lambda bucket: int(bucket in used))
    exchange(*pairs[0], bytes(8000))
    lab.plan(1, [2])
    exchange(*pairs[1], bytes(8000))
    lab.plan(0, [1, 3], ports=())
    exchange(*pairs[2], bytes(8000))
    assert all("mtu 1280" in lab.run(node.ns, ["ip", "route", "get", far]) for node in lab.nodes[1:])


def wait_verdicts(lab, *wanted):
    """Several rounds must agree, because a path that works passes through the other verdicts."""
    until(lambda: all(tuple(lab.ask(lab.nodes[0], "probe")[1:]) == wanted for _ in range(5)), f"verdicts {wanted}")


def test_the_probe_finds_firewalls(lab):
    lab.firewall(1, "input", f"tcp dport {BOUND_PORT} reject with tcp reset")
    lab.firewall(2, "input", f"udp dport {UDP_PORT} drop")
    for index in (0, 3):
        lab.firewall(index, "input", "ct state invalid drop", "ct state established accept",
                     f"meta l4proto {{ tcp, udp }} th dport != {{ {PORT}, {BOUND_PORT}, {UDP_PORT} }} drop")
    lab.plan(0)
    wait_verdicts(lab, BLOCKED.format(BOUND_PORT), BLOCKED.format(UDP_PORT), WORKS)
    assert not select.select([sock for node in lab.nodes for sock in node.sockets.values()], [], [], 0)[0]
    until(lambda: not lab.used(3), "the probes leave nothing")


def test_the_probe_finds_filters_of_source_addresses(lab):
    lab.switch(f"iifname n2 {lab.ip} saddr {lab.address} drop")
    lab.switch(f"iifname n3 meta l4proto tcp {lab.ip} saddr != {{ {lab.address}, {lab.nodes[2].link_address} }} drop")
    lab.firewall(3, "output", "meta l4proto tcp ct state untracked drop")
    lab.plan(0)
    wait_verdicts(lab, NO_REPLY.format(PORT), NO_PASSING, NO_PASSING)


def test_a_saved_ruleset_loads_after_a_reboot(lab):
    """The bridge's namespace stands for a machine whose interface does not exist yet."""
    lab.plan(lambda bucket: bucket % 4, [1], roles=(0, SILENT, 0, 0))
    lab.ask(lab.nodes[0], "route", UDP_PORT, 1, 60000)
    wait_verdicts(lab, WORKS, WORKS, WORKS)
    for _ in range(10):
        lab.datagram()
        lab.connect()
    lab.ask(lab.nodes[3], "by-client")
    for node in lab.nodes[::3]:
        lab.run(f"{lab.prefix}-br", ["nft", "-f", "-"], lab.run(node.ns, ["nft", "list ruleset"]))
        assert not lab.run(f"{lab.prefix}-br", ["nft", "list ruleset"])


def test_link_local_addresses_are_enough():
    with contextlib.closing(SteeredLab(BIN, VIP6, 2)) as lab:
        for node in lab.nodes:
            ip(node.ns, f"address del {node.link_address}/64 dev eth0", "route replace fd77::/64 dev eth0")
            until(lambda node=node: "fe80" in lab.run(node.ns, ["ip", "address", "show", "-tentative"]), "it has one")
            node.link_address, = lab.ask(node, "link")
            assert node.link_address.startswith("fe80:")
        lab.plan(1)
        wait_verdicts(lab, WORKS)
        assert lab.connect()[0] == 1
