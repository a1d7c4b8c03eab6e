"""The flows of UdpRoutes on one node."""

import collections
import contextlib
import json
import os
import socket
import subprocess

import pytest

from support.api import apply, backend, route, tcp_route, udp_route
from support.cluster import SKEIND, Cluster
from support.netns import private_network
from support.ports import free_port
from support.udp import DNS_ANSWER, DNS_NAME, Client, Server, dig, dnsmasq, dropped, udp_backend
from support.wait import SLOW, until

UDP_SEGMENT = 103


@pytest.fixture(name="node", scope="module")
def fixture_node(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("udp"), 1)
    node = cluster[0]
    node.access_log = os.path.join(node.folder, "access")
    try:
        yield node.start(extra=("--log.access", node.access_log)).wait_ready()
    finally:
        cluster.stop()


class UdpService:
    """One route with one Backend. It closes its servers and clients at the end of the test."""

    def __init__(self, stack, node, name, namespace="default"):
        self.stack, self.node, self.name, self.namespace, self.port = stack, node, name, namespace, free_port()

    def server(self, *args):
        return self.stack.enter_context(contextlib.closing(Server(*args)))

    def client(self, source=None, host=None):
        return self.stack.enter_context(Client(host or self.node.tcp_host, self.port, source))

    def endpoints(self, *endpoints, **spec):
        addresses = [getattr(item, "address", item) for item in endpoints]
        apply(self.node, udp_backend(self.name, *addresses, namespace=self.namespace, **spec))

    def route(self, **spec):
        apply(self.node, udp_route(self.name, self.port, self.name, namespace=self.namespace, **spec))

    def serve(self, **spec):
        server = self.server()
        self.endpoints(server)
        self.route(**spec)
        return server

    def records(self, count):
        def logged():
            with open(self.node.access_log, encoding="utf-8") as file:
                lines = [json.loads(line) for line in file if line.endswith("\n")]
            found = [line for line in lines if line.get("route") == f"default/{self.name}"]
            return len(found) >= count and found

        return until(logged, f"{count} flows are logged")

    def wait_dropped(self, reason, client):
        before = dropped(self.node, reason)
        client.send(b"dropped")
        until(lambda: dropped(self.node, reason) > before, f"the datagram is dropped as {reason}")
        assert client.take() == []


@pytest.fixture(name="stack")
def fixture_stack():
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture(name="site")
def fixture_site(stack, node, unique):
    return UdpService(stack, node, unique)


@pytest.mark.smoke
def test_dns_over_udp_and_tcp_on_one_port(node, site):
    text = ",".join(4 * [250 * "x"])
    with dnsmasq(f"--txt-record=big.test,{text}") as address:
        site.endpoints(address)
        site.route(responses=1)
        apply(node, backend("dns-tcp", address, protocol="Tcp"), tcp_route("dns-tcp", site.port, "dns-tcp"))
        assert dig(node.tcp_host, site.port, "+notcp", DNS_NAME) == DNS_ANSWER
        assert dig(node.tcp_host, site.port, "+tcp", DNS_NAME) == DNS_ANSWER
        assert dig(node.tcp_host, site.port, "+notcp", "+bufsize=1232", "big.test", "TXT").count("x") == 1000
    records = site.records(2)
    assert [(item["kind"], item["endpoint"], item["listener"], item.get("end")) for item in records] == \
        2 * [("udp", address, f"{node.tcp_host}:{site.port}", None)]
    assert max(item["bytesOut"] for item in records) > 1000


def test_datagrams_keep_their_size_and_order(node, site):
    server, client = site.serve(), site.client()
    before = node.api.metrics()
    sizes = [0, 1, 1472, 2048, 2049, 9000, 65507]
    for size in sizes:
        data = os.urandom(size)
        assert client.ask(data) == data
    train = [bytes([i]) * 1000 for i in range(40)] + [b"last"]
    client.sendmsg([b"".join(train)], [(socket.SOL_UDP, UDP_SEGMENT, (1000).to_bytes(2, "little"))])
    assert [client.recv(65536) for _ in train] == train
    assert len({source for _, source in server.received}) == 1
    after = node.api.metrics()
    for direction in ("in", "out"):
        for name, count in (("datagrams", len(sizes) + len(train)), ("bytes", sum(sizes) + 40004)):
            series = f'skein_udp_{name}_total{{direction="{direction}"}}'
            assert after[series] - before[series] == count


def test_only_the_endpoint_reaches_the_client_until_the_flow_is_idle(site):
    server, client = site.serve(), site.client()
    assert client.ask(b"first") == b"first"
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as stranger:
        stranger.sendto(b"stranger", server.source_of(b"first"))
    server.sock.sendto(b"pushed", server.source_of(b"first"))
    assert client.recv(100) == b"pushed"
    site.route(idleTimeout="100ms")
    record, = site.records(1)
    assert (record["bytesIn"], record["bytesOut"], record.get("end")) == (5, 11, None)
    assert record["client"] == "%s:%d" % client.getsockname()
    site.route()
    assert client.ask(b"second") == b"second"


def test_the_number_of_responses_ends_a_flow(site):
    server, client = site.serve(responses=2), site.client()
    client.send(b"mute a")
    client.send(b"mute b")
    source = server.source_of(b"mute b")
    for data in b"12345":
        server.sock.sendto(bytes([data]), source)
    assert site.records(1)[0]["bytesOut"] == 4
    assert [client.recv(9) for _ in range(4)] + client.take() == [b"1", b"2", b"3", b"4"]

    site.route(responses=0, idleTimeout="300ms")
    client.send(b"one way")
    server.source_of(b"one way")
    assert site.records(2)[1]["bytesOut"] == 0
    assert client.take() == []


def test_flows_are_balanced_by_weight_and_stay(node, site):
    servers = [site.server(name) for name in (b"a", b"b", b"c")]
    site.endpoints(*servers[:2], balance="RoundRobin")
    apply(node, udp_backend("light", servers[2].address),
          udp_route(site.name, site.port, (site.name, 4), ("light", 1)))
    clients = {client: client.ask() for client in (site.client() for _ in range(200))}
    counts = collections.Counter(clients.values())
    assert 10 < counts[b"c"] < 75 and abs(counts[b"a"] - counts[b"b"]) <= 2
    assert all(client.ask() == name for client, name in clients.items())

    site.route()
    for client, name in clients.items():
        if name == b"c":
            until(lambda: client.ask() != b"c", "it leaves the Backend")
        else:
            assert client.ask() == name
    assert len({source for server in servers[:2] for _, source in server.received}) == 200


def test_a_closed_endpoint_costs_no_query(site):
    first, second = site.server(b"1"), site.server(b"2")
    site.endpoints(f"127.0.0.1:{free_port()}", first, second, balance="First")
    site.route()
    client = site.client()
    client.send(b"A")
    client.send(b"AAAA")
    assert [client.recv(9), client.recv(9)] == [b"1A", b"1AAAA"]

    first.close()
    client.ask_until(b"x", b"2x")
    record = site.records(1)[0]
    assert (record["retries"], record["reason"], record["endpoint"]) == (1, "connect_failed", first.address)
    second.close()
    site.wait_dropped("unavailable", site.client())


def test_flows_leave_an_endpoint_that_is_removed_or_down(site):
    old, new = site.server(b"old "), site.server(b"new ")
    site.endpoints(old)
    site.route()
    client = site.client()
    client.send(b"mute")
    source = old.source_of(b"mute")
    site.endpoints(new)
    assert client.ask(b"x") == b"new x"
    old.sock.sendto(b"late", source)
    assert client.recv(9) == b"late"

    with socket.create_server(("127.0.0.1", old.sock.getsockname()[1])):
        site.endpoints(new, old, healthCheck={"type": "Tcp", "interval": "500ms", "rise": 1, "fall": 1})
        client.ask_until(b"y", b"old y")


def test_a_silent_endpoint_is_ejected_but_ignored_requests_eject_none(node, site):
    first, second = site.server(b"1"), site.server(b"2")
    site.endpoints(first, second, balance="First", passiveCheck={"failures": 1})
    site.route(responses=1, idleTimeout="2s")
    site.client().send(b"mute")
    first.source_of(b"mute")
    busy = site.client()
    until(lambda: busy.ask() == b"1" and any("reason" in item for item in site.records(1)), "the request times out")
    assert busy.ask() == b"1"

    first.mute = True
    site.client("127.8.0.2").send(b"lost")
    busy.ask_until(b"x", b"2x")
    until(lambda: node.api.metrics()[f'skein_backend_ejections_total{{backend="default/{site.name}"}}'] == 1,
          "the endpoint is ejected")


def silences(site):
    return site.node.api.metrics()[f'skein_backend_response_errors_total{{backend="default/{site.name}"}}']


def ignore(site, *sources):
    """Sends a request that gets no response from each source, and waits until the node has noticed."""
    goal = silences(site) + len(sources)
    for source in sources:
        site.client(source).send(b"mute")
    until(lambda: silences(site) == goal, "the silence is noticed")


def test_new_flows_avoid_a_silent_endpoint(node, site):
    servers = {name: site.server(name) for name in (b"1", b"2")}
    site.endpoints(*servers.values(), balance="Source")
    site.route(responses=1, idleTimeout="3s")
    kept = site.client("127.8.0.1")
    silent = kept.ask()
    other, = set(servers) - {silent}
    neighbours = [source for source in (f"127.8.1.{i}" for i in range(1, 40)) if site.client(source).ask() == silent]
    servers[silent].mute = True
    ignore(site, "127.8.0.1")
    assert {client.ask() for _ in range(24) for client in (kept, site.client("127.8.0.1"))} == {other}
    ignore(site, neighbours[0])
    assert {site.client(source).ask() for source in neighbours} == {other}
    assert not any(name.startswith("skein_route_duration") and "udp " in name for name in node.api.metrics())


def test_one_client_cannot_take_an_endpoint_from_others(node, site):
    site.endpoints(site.server(b"1"), site.server(b"2"), balance="First", passiveCheck={"failures": 1})
    site.route(responses=1, idleTimeout="3s")
    ignore(site, *8 * ["127.8.0.1"])
    assert site.client("127.8.0.1").ask() == b"2"
    assert site.client("127.8.0.2").ask() == b"1"
    assert site.client("127.8.0.1").ask() == b"1"
    assert not node.api.metrics().get(f'skein_backend_ejections_total{{backend="default/{site.name}"}}')


def probe(site, source="127.8.0.1"):
    """The responses to one request on a new flow."""
    with Client(site.node.tcp_host, site.port, source) as client:
        client.send(b"")
        return client.take(0.05 * SLOW)


@pytest.mark.parametrize("spec", [{}, {"passiveCheck": {"failures": 1, "eject": "10m"}}], ids=["avoided", "ejected"])
def test_traffic_finds_the_silent_endpoint_that_recovers(site, spec):
    first, second = site.server(b"1"), site.server(b"2")
    site.endpoints(first, second, balance="First", **spec)
    site.route(responses=1, idleTimeout="500ms")
    for _ in range(2):
        ignore(site, "127.8.0.1", "127.8.0.2")
    assert (len(first.received), len(second.received)) == (2, 2)
    for _ in range(40):
        site.client().send(b"mute")
    until(lambda: silences(site) >= 42, "the silence is noticed")  # a trial is not counted
    assert min(len(first.received), len(second.received)) > 5

    site.route(responses=1)  # a response that is merely late must not count as silence
    second.mute = True
    until(lambda: probe(site) == [b"1"], "the first endpoint is found")
    before = len(first.received)
    for _ in range(20):
        site.client().send(b"")
    until(lambda: len(first.received) >= before + 19, "all flows but a trial reach it")
    up = f'skein_endpoint_up{{backend="default/{site.name}",endpoint="{first.address}"}}'
    assert site.node.api.metrics()[up] == 1


@pytest.mark.parametrize("fault", ["closed", "silent"])
def test_other_backends_take_the_share_of_one_that_fails(node, site, fault):
    broken, working, unweighted = site.server(b"broken"), site.server(b"working"), site.server(b"unweighted")
    site.endpoints(broken)
    site.route(responses=1, idleTimeout="500ms")
    broken.mute, kept = True, site.client()
    if fault == "closed":
        broken.close()
    else:
        ignore(site, "127.8.0.1", "127.8.0.2")
    manifest = udp_route(site.name, site.port, (site.name, 256), (f"{site.name}-0", 0), (f"{site.name}-1", 1),
                         responses=1)
    apply(node, udp_backend(f"{site.name}-0", unweighted.address), udp_backend(f"{site.name}-1", working.address),
          manifest)
    kept.ask_until(b"", b"working")
    before = len(working.received)
    for _ in range(20):
        site.client().send(b"")
    until(lambda: len(working.received) >= before + 19, "all flows but a trial reach the working Backend")

    manifest["spec"]["to"][0]["keepShare"] = True
    apply(node, manifest)
    before, unavailable, lost = len(working.received), dropped(node, "unavailable"), len(broken.received)
    for _ in range(20):
        site.client().send(b"")
    until(lambda: dropped(node, "unavailable") - unavailable + len(broken.received) - lost >= 15,
          "the broken Backend keeps its share")
    assert len(working.received) <= before + 5 and not unweighted.received


def test_a_udp_route_has_its_own_series(node, site):
    def series(label):
        return {name.partition("{")[0]: value for name, value in node.api.metrics().items()
                if f'route="{label}"' in name}

    name = f"default/{site.name}"
    site.serve(responses=1)
    assert [site.client().ask(b"abc") for _ in range(3)] == 3 * [b"abc"]
    until(lambda: series(f"udp {name}").get("skein_route_connections_total") == 3, "the flows are counted")
    assert series(name) == {}
    with socket.create_server(("127.0.0.1", free_port())) as listener:
        apply(node, backend(f"{site.name}-tcp", "%s:%d" % listener.getsockname(), protocol="Tcp"),
              tcp_route(site.name, site.port, f"{site.name}-tcp"))
        socket.create_connection((node.tcp_host, site.port)).close()
        listener.accept()[0].close()
    until(lambda: series(name).get("skein_route_connections_total") == 1, "the connection is counted")
    assert series(name)["skein_route_request_bytes_total"] == 0
    assert series(f"udp {name}") == {"skein_route_connections_total": 3, "skein_route_request_bytes_total": 9,
                                     "skein_route_response_bytes_total": 9, "skein_route_responses_total": 0}


@pytest.mark.long
def test_a_silent_endpoint_gets_trials_and_returns(site):
    first, second = site.server(b"1"), site.server(b"2")
    site.endpoints(first, second, balance="First")
    site.route(responses=1, idleTimeout="1s")
    first.mute = True
    ignore(site, "127.8.0.1", "127.8.0.2")
    client = site.client()

    def is_tried():
        client.send(b"x")
        client.take(0.1)
        return len(first.received) > 2

    until(is_tried, "the first endpoint gets a trial", 30)
    client.ask_until(b"y", b"2y")
    assert len(first.received) == 3
    first.mute = False
    client.ask_until(b"z", b"1z")
    assert site.client().ask() == b"1"


def test_access_lists_apply_to_open_flows(site):
    server = site.serve(allowFrom=["127.8.0.0/16"])
    good, bad = site.client("127.8.0.1"), site.client("127.8.0.2")
    site.wait_dropped("denied", site.client("127.9.0.1"))
    assert (good.ask(b"good"), bad.ask(b"bad")) == (b"good", b"bad")
    site.route(allowFrom=["127.8.0.0/16"], denyFrom=["127.8.0.2"])
    assert site.records(1)[0]["reason"] == "denied"
    site.wait_dropped("denied", bad)
    assert good.ask(b"again") == b"again"
    assert server.source_of(b"again") == server.source_of(b"good")
    assert b"dropped" not in dict(server.received)


@pytest.mark.parametrize("spec", [{"limits": {"flowsPerClient": 2}},
                                  {"rateLimit": {"requests": 2, "window": "1h", "key": "ClientAddress"}}])
def test_limits_per_client(site, spec):
    site.serve(**spec)
    clients = [site.client("127.8.0.1") for _ in range(2)]
    assert [client.ask(b"x") for client in 3 * clients] == 6 * [b"x"]
    site.wait_dropped("limited", site.client("127.8.0.1"))
    assert site.client("127.8.0.2").ask(b"x") == b"x"


def flood(site, count, datagrams=1):
    """Opens flows from many addresses, and waits until the node has handled them."""
    def handled():
        metrics = site.node.api.metrics()
        return metrics['skein_udp_datagrams_total{direction="in"}'] + \
            metrics['skein_udp_datagrams_dropped_total{reason="full"}']

    for first in range(0, count, 50):
        with contextlib.ExitStack() as stack:
            clients = [stack.enter_context(Client(site.node.tcp_host, site.port, f"127.7.{first // 50}.{i + 1}"))
                       for i in range(50)]
            for _ in range(datagrams):
                goal = handled() + len(clients)
                for client in clients:
                    client.send(b"flood")
                until(lambda: handled() >= goal, "the flood is handled")


def establish(site, server, count):
    clients = {b"%d" % i: site.client() for i in range(count)}
    for _ in range(2):
        assert all(client.ask(name) == name for name, client in clients.items())
    return {name: (client, server.source_of(name)) for name, client in clients.items()}


def are_intact(server, established):
    return all(client.ask(name + b"!") == name + b"!" and server.source_of(name + b"!") == source
               for name, (client, source) in established.items())


def test_a_flood_evicts_no_established_flow_and_locks_nobody_out(node, site):
    server = site.serve(limits={"flows": 160})
    established = establish(site, server, 5)
    flows, evicted = node.api.metric("skein_udp_flows"), node.api.metric("skein_udp_flows_evicted_total")
    until(lambda: flood(site, 300, datagrams=3) or node.api.metric("skein_udp_flows_evicted_total") > evicted,
          "flows are evicted")
    assert node.api.metric("skein_udp_flows") <= flows + 155
    assert are_intact(server, established)
    site.client().ask_until(b"new", b"new")


def test_busy_flows_cannot_keep_a_full_table(make_cluster, stack):
    site = UdpService(stack, make_cluster(1, workers=1).start()[0], "small")
    site.serve(limits={"flows": 8})
    holders, newcomer = [site.client() for _ in range(8)], site.client()
    assert [holder.ask(b"x") for holder in 2 * holders] == 16 * [b"x"]

    def is_served():
        for holder in holders:
            holder.send(b"again")
        newcomer.send(b"new")
        return newcomer.take(0.02)

    until(is_served, "the newcomer gets a flow")


def test_a_flood_leaves_descriptors_for_http_and_other_tenants(make_cluster, make_origin, stack, tmp_path):
    node = make_cluster(1, workers=1)[0]
    node.program = tmp_path / "limited"
    node.program.write_text(f'#!/bin/sh\nulimit -n 512\nexec {SKEIND} "$@"\n')
    node.program.chmod(0o755)
    node.start().wait_ready()
    apply(node, backend("web", make_origin("web").address), route("web", "web.test", "web"))
    attacked, other = UdpService(stack, node, "a", "attacked"), UdpService(stack, node, "b", "other")
    attacked.serve()
    server = other.serve()
    established = establish(other, server, 3)
    flood(attacked, 600, datagrams=3)
    assert 40 < node.api.metric("skein_udp_flows") < 64
    assert node.get("web.test").status == 200
    assert are_intact(server, established)
    assert [other.client().ask(b"new") for _ in range(3)] == 3 * [b"new"]


def test_a_port_of_another_process_is_in_use_and_a_closed_one_is_free(node, site):
    def reason():
        return node.api.get("udproutes", site.name)["status"].get("reason")

    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as other:
        other.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        other.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        other.bind((node.tcp_host, site.port))
        site.serve()
        assert reason().startswith("Port")
    site.client().ask_until(b"x", b"x")
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as thief, pytest.raises(OSError):
        thief.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        thief.bind((node.tcp_host, site.port))

    for _ in range(3):
        node.api.delete("udproutes", site.name)
        with pytest.raises(ConnectionRefusedError):
            site.client().ask()
        site.route()
        assert [site.client().ask(b"x") for _ in range(8)] == 8 * [b"x"]


def ip(commands):
    subprocess.run(["ip", "-batch", "-"], input=commands, text=True, check=True)


@pytest.fixture(name="wildcard")
def fixture_wildcard(make_cluster, stack):
    """A site on a node that listens on all addresses of a private network."""
    with private_network() as sysctl:
        sysctl("ipv6/conf/default/accept_dad", "0")
        ip("link add va type veth peer name vb\nlink set va up\nlink set vb up\n"
           "addr add fe80::a/64 dev va\naddr add fe80::b/64 dev vb\naddr add fd00::1/64 dev vb\n"
           "addr add 10.9.0.1/24 dev vb\naddr add 10.9.0.2/24 dev vb\nroute add local fd01::/64 dev lo\n")
        node = make_cluster(1)[0]
        node.tcp_host = "0.0.0.0,::"
        yield UdpService(stack, node.start().wait_ready(), "wildcard")
        node.end()


def test_responses_come_from_the_address_that_the_client_used(wildcard):
    site, big = wildcard, os.urandom(20000)
    server = site.server(b"", "::1")
    site.endpoints(server)
    site.route()
    for host, source in (("127.0.0.5", "127.0.0.1"), ("10.9.0.2", "10.9.0.1"), ("10.9.0.1", "127.0.0.1"),
                         ("fd00::1", "::1"), ("fd01::5", "fd00::1"), ("fe80::b%va", None)):
        assert site.client(source, host).ask(big) == big, host

    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        sock.settimeout(30)
        sock.sendto(b"broadcast", ("127.255.255.255", site.port))
        for host in ("127.0.0.2", "127.0.0.3"):
            sock.sendto(host.encode(), (host, site.port))
            assert sock.recvfrom(99) == (host.encode(), (host, site.port))
    assert server.source_of(b"127.0.0.2") != server.source_of(b"127.0.0.3")
    assert b"broadcast" not in dict(server.received)

    virtual = UdpService(site.stack, site.node, "virtual")
    virtual.port = site.port
    virtual.endpoints(virtual.server(b"virtual"))
    virtual.route(addresses=["10.9.0.77"])
    ip("addr add 10.9.0.77/32 dev vb\n")
    assert [site.client("10.9.0.1", host).ask() for host in ("10.9.0.77", "10.9.0.2")] == [b"virtual", b""]


def test_a_loop_between_routes_ends_with_its_first_datagram(wildcard):
    first, second = wildcard, UdpService(wildcard.stack, wildcard.node, "second")
    for site, target in ((first, second), (second, first)):
        site.endpoints(f"[fd01::9]:{target.port}")
        site.route()
    first.wait_dropped("loop", first.client(host="127.0.0.1"))
    assert first.node.api.metric("skein_udp_flows_total") == 1
