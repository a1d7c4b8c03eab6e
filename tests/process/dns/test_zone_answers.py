"""What the nodes answer for a DnsZone, as dnspython reads it, and what they report about it."""

import contextlib
import json
import pathlib
import signal
import socket
import struct
import subprocess

import dns.edns
import dns.flags
import dns.message
import dns.opcode
import dns.query
import dns.rcode
import pytest

from support.api import apply, backend, documents, udp_route
from support.internet import ZONE, await_answer, ip, node_object, one_site, query, values, zone
from support.problems import await_no_problem, await_only, await_problem
from support.upgrade import Generations
from support.wait import SLOW, until

pytestmark = pytest.mark.xdist_group("zone_answers")


@pytest.fixture(scope="module", name="lab")
def fixture_lab(tmp_path_factory):
    with one_site(tmp_path_factory.mktemp("lab"), private=True) as lab:
        yield lab


def public(cluster):
    return [node_object(machine, publicAddresses=[machine.address]) for machine in cluster]


@pytest.fixture(name="cluster")
def fixture_cluster(lab):
    cluster = lab[1]
    apply(cluster, zone(), *public(cluster))
    await_answer(cluster, cluster)
    yield cluster
    for kind in ("dnszones", "shards", "listeners", "udproutes"):
        for item in cluster[0].api.list(kind):
            cluster[0].api.delete(kind, item["metadata"]["name"])


def status(machine, name="lb"):
    return machine.api.get("dnszones", name)["status"]


def warns(machine, text):
    until(lambda: any(text in warning for warning in status(machine).get("warnings", [])), f"the status has {text}")


def impact(machine, *objects):
    return json.dumps(machine.api.apply(documents(*objects), "?dryRun=true", ack=None).json())


def listens(machine):
    with machine.inside():
        return subprocess.run(["ss", "-Hlntu", "sport = :53"], capture_output=True, text=True, check=True).stdout


def test_the_port_is_open_only_while_a_zone_exists(cluster):
    assert listens(cluster[1]).count("203.0.113.2:53") == 2
    result = cluster[0].ctl("delete", "dnszone", "lb", "--dry-run")
    assert f"would no longer answer for {ZONE}" in result.stdout + result.stderr
    cluster[0].api.delete("dnszones", "lb")
    until(lambda: not any(map(listens, cluster)), "the ports close")
    assert not cluster[0].api.metrics("skein_dns_zone")
    assert "there is no DnsZone" in cluster[0].ctl("dns").stderr


@pytest.mark.smoke
@pytest.mark.parametrize("tcp", [False, True])
def test_the_protocol(cluster, tcp):
    def ask(name=ZONE, kind="A", **options):
        return query(cluster[0].address, name, kind, tcp, **options)

    response = ask("lB.ExAmple.COM")
    assert response.flags == dns.flags.QR | dns.flags.AA | dns.flags.RD and response.edns == -1
    assert (response.answer[0].name.to_text(), response.answer[0].ttl) == ("lB.ExAmple.COM.", 1)
    assert {values(ask())[0] for _ in range(40)} == {machine.address for machine in cluster}
    assert values(ask(kind="NS"), "NS") == [f"ns-r{i}.{ZONE}." for i in (1, 2, 3)]
    assert values(ask(f"ns-r2.{ZONE}")) == [cluster[1].address] and len(values(ask(kind="ANY"))) == 3
    assert len({values(query(machine.address, kind="SOA"), "SOA")[0] for machine in cluster}) == 1
    empty = [(ZONE, kind, "NOERROR") for kind in ("AAAA", "CAA", "HTTPS", "MX", "TXT", "DS", "TYPE999")]
    for name, kind, code in [*empty, (f"ns-r1.{ZONE}", "SOA", "NOERROR"), (f"none.{ZONE}", "A", "NXDOMAIN"),
                             (f"*.{ZONE}", "A", "NXDOMAIN")]:
        response = ask(name, kind)
        assert (dns.rcode.to_text(response.rcode()), response.answer) == (code, []), (name, kind)
        assert response.flags & dns.flags.AA and response.authority[0].to_text().startswith(f"{ZONE}. 1 IN SOA")
    for response in (ask("example.com"), ask(f"x{ZONE}"), ask(r"a\.lb.example.com"), ask("."), ask(kind="AXFR"),
                     ask("version.bind", "TXT", rdclass="CH")):
        assert response.rcode() == dns.rcode.REFUSED and not response.flags & (dns.flags.AA | dns.flags.RA)
    response = ask(want_dnssec=True, options=[dns.edns.ECSOption("192.0.2.0", 24), dns.edns.GenericOption(100, b"x")])
    assert (response.edns, response.ednsflags, response.payload, list(response.options)) == (0, dns.flags.DO, 1232, [])
    newer = dns.message.make_query(ZONE, "A", use_edns=0)
    newer.ednsflags = 1 << 16
    response = (dns.query.tcp if tcp else dns.query.udp)(newer, cluster[0].address, 5 * SLOW)
    assert (response.rcode(), response.edns, response.answer) == (dns.rcode.BADVERS, 0, [])


def exchange(sock, machine, message):
    """The response to the message, or None. A following query shows that none comes."""
    marker = dns.message.make_query(".", "A", id=0xFFFF).to_wire()
    sock.settimeout(5 * SLOW)
    for data in (message, marker):
        sock.sendto(data, (machine.address, 53))
    first = sock.recv(4096)
    return None if first[:2] == marker[:2] else (first, sock.recv(4096))[0]


def test_malformed_queries_get_no_more_than_they_sent(cluster):
    good = dns.message.make_query(ZONE, "A", id=7).to_wire()
    update = dns.message.make_query(ZONE, "SOA", id=7)
    update.set_opcode(dns.opcode.UPDATE)
    cases = [(good[:11], None), (good[:2] + b"\x80" + good[3:], None), (good[:-1], dns.rcode.FORMERR),
             (good[:12] + b"\xc0\x0c\0\1\0\1", dns.rcode.FORMERR), (good + bytes(1300), dns.rcode.FORMERR),
             (good[:5] + b"\2" + good[6:] + good[12:], dns.rcode.FORMERR), (update.to_wire(), dns.rcode.NOTIMP)]
    with socket.socket(type=socket.SOCK_DGRAM) as sock:
        for message, code in cases:
            response = exchange(sock, cluster[0], message)
            assert (response and response[3] & 15) == code and len(response or b"") <= len(message), message


def test_a_forged_source_gains_almost_nothing(cluster):
    ip("address replace 192.0.2.77/32 dev lo")
    message = dns.message.make_query(ZONE, "NS", id=7).to_wire()
    with socket.socket(type=socket.SOCK_DGRAM) as sock:
        sock.bind(("192.0.2.77", 0))
        responses = []
        until(lambda: responses.append(exchange(sock, cluster[0], message)) or responses[-1][2] & 2,
              "a response is truncated", pause=0)
    assert len(responses[0]) > 2 * len(message) and len(responses[-1]) == len(message)
    assert len(values(query(cluster[0].address, kind="NS", tcp=True, source="192.0.2.77"), "NS")) == 3
    assert len(values(query(cluster[0].address, kind="NS"), "NS")) == 3
    assert cluster[0].api.metrics()['skein_dns_zone_queries_total{result="truncated"}'] > 0


def test_idle_connections_lock_no_resolver_out(cluster):
    message = dns.message.make_query(ZONE, "A").to_wire()
    frame = struct.pack("!H", len(message)) + message
    with contextlib.ExitStack() as stack:
        idle = [stack.enter_context(socket.create_connection((cluster[0].address, 53), 5 * SLOW)) for _ in range(40)]
        assert idle[0].recv(1) == b""
        sock = stack.enter_context(socket.create_connection((cluster[0].address, 53), 5 * SLOW))
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for part in (frame[:1], frame[1:9], frame[9:] + frame * 120):
            sock.sendall(part)
        stream, count = stack.enter_context(sock.makefile("rb")), 0
        while size := stream.read(2):
            count += len(values(dns.message.from_wire(stream.read(int.from_bytes(size))))) == 3
        assert count == 100


def test_names_select_and_prefer_nodes(cluster):
    r1, r2, r3 = cluster
    apply(cluster, {"kind": "Shard", "metadata": {"name": "gold"}, "spec": {"nodeSelector": "name!=r1"}}, zone(names=[
        {"name": "@", "nodeSelector": "name!=r3"}, {"name": f"Gold.{ZONE}.", "shard": "gold"},
        {"name": "first", "prefer": "name=r3"}, {"name": "*.apps", "nodeSelector": "name=r1"},
        {"name": "none", "nodeSelector": "name=r9"}, {"name": "typo", "shard": "glod"}]),
        zone("inner", f"in.{ZONE}", names=[{"name": "*", "nodeSelector": "name=r2"}]), zone("twin"))
    for name, expected in {"": [r1, r2], "gold.": [r2, r3], "first.": [r3], "a.b.apps.": [r1], "none.": [], "typo.": [],
                           "x.in.": [r2]}.items():
        await_answer(cluster, expected, name + ZONE)
    assert query(r1.address, f"apps.{ZONE}").rcode() == dns.rcode.NOERROR
    warns(r1, f"none.{ZONE} has no address")
    warns(r1, "there is no Shard glod")
    assert "an older DnsZone" in status(r1, "twin")["warnings"][0]
    assert "traffic stops" not in r1.ctl("delete", "dnszone", "twin", "--dry-run").stderr
    assert f"traffic stops for gold.{ZONE}" in r1.ctl("delete", "dnszone", "lb", "--dry-run").stderr
    await_problem(r2, "DnsNameFault", "lb", "has no address")
    assert f"traffic stops for gold.{ZONE}" in impact(r1, zone())
    assert f"traffic stops for {ZONE}: it would have no address" in impact(
        r1, zone(names=[{"name": "@", "nodeSelector": "name=r9"}]))


def test_drains_leave_the_answers_but_never_empty_them(cluster):
    r1, r2, r3 = cluster
    apply(cluster, zone(names=[{"name": "first", "prefer": "name=r3"}]))
    result = r1.ctl("drain", "r3")
    assert result.returncode == 0 and "Waiting until resolvers" in result.stderr and "Warning" not in result.stderr
    assert status(r1)["nodes"][2] == {"node": "r3", "state": "Out", "addresses": [r3.address],
                                      "reason": "it is drained or unfit"}
    for name in (ZONE, f"first.{ZONE}"):
        await_answer(cluster, [r1, r2], name)
    apply(cluster, *(node_object(machine, publicAddresses=[machine.address], drain=True) for machine in cluster))
    await_answer(cluster, cluster)
    await_problem(r1, "DnsNameFault", "lb", "no node that is ready")


def test_private_addresses_count_until_a_node_has_a_public_one(cluster):
    r1, r2, r3 = cluster
    assert "public addresses of Node r1" in impact(r1, node_object(r1))
    apply(cluster, *(node_object(machine) for machine in cluster))
    with r1.inside():
        await_answer(["10.0.0.1", "10.0.0.2"], ["10.0.0.1", "10.0.0.2", "10.0.0.3"])
    apply(cluster, node_object(r2, publicAddresses=[r2.address, r2.address6.upper()]))
    await_answer([r2, r2.address6], [r2])
    await_answer([r2], [r2.address6], kind="AAAA")
    warns(r1, "leaves out the nodes without a public address: r1, r3")
    warns(r1, "create Listeners with ipv6: true")
    apply(cluster, {"kind": "Listener", "metadata": {"name": "six"}, "spec": {"protocol": "Https", "ipv6": True}})
    until(lambda: "Listeners" not in str(status(r1)["warnings"]), "the node listens on IPv6")


def test_an_address_behind_nat_is_served_on_the_local_one(cluster):
    apply(cluster, node_object(cluster[0], publicAddresses=["192.0.2.200"]))
    until(lambda: values(query(cluster[0].address, f"ns-r1.{ZONE}")) == ["192.0.2.200"], "r1 has its new address")
    assert "203.0.113.1:53" in listens(cluster[0])
    await_answer(cluster, cluster.nodes[1:])  # nothing translates the address, so the others cannot reach it
    await_problem(cluster[1], "DnsAddressUnreachable", "r1", "192.0.2.200:443", severity="Warning")


def test_nodes_that_refuse_different_routes_are_reported(cluster):
    shard = {"kind": "Shard", "metadata": {"name": "inside"}, "spec": {"nodeSelector": "name=r3", "mode": "Refuse"}}
    apply(cluster, shard)
    warns(cluster[0], "r3 serves those of Shard inside, and r2 refuses them")
    await_problem(cluster[0], "DnsNameFault", "lb", "do not serve the same routes")
    apply(cluster, zone(names=[{"name": "@", "shard": "inside"}]))
    await_no_problem(cluster[0], "DnsNameFault")
    apply(cluster, zone(), {**shard, "spec": {"mode": "Refuse", "owners": 1}})
    warns(cluster[0], "only the owners of a host accept it")


@pytest.mark.parametrize("spec, error", [
    ({"zone": "lb"}, "spec.zone"), ({"zone": "*.example.com"}, "spec.zone"), ({"zone": "192.0.2.1"}, "spec.zone"),
    ({"ttl": "1500ms"}, "whole seconds"), ({"ttl": "0s"}, "spec.ttl"), ({"names": [{}]}, "is missing"),
    ({"names": [{"name": "a"}, {"name": f"A.{ZONE}"}]}, "an earlier entry"), ({"names": [{"name": "a.*"}]}, "expected"),
    ({"names": [{"name": "ns-r1"}]}, "name servers"), ({"names": [{"name": "a", "prefer": "=="}]}, "prefer"),
    ({"names": [{"name": "a", "virtualAddresses": ["192.0.2.1"]}]}, "not its address"),
    ({"nameServers": {"r1": "192.0.2.1"}}, "host name"), ({"nameServers": {"r1": ZONE}}, "fixed address"),
    ({"resolvers": ["dns.example.com"]}, "IP address")])
def test_bad_zones_are_refused(lab, spec, error):
    assert error in lab[1][0].api.put("dnszones", "bad", {"zone": ZONE, **spec}, expect=422).text


def test_only_an_admin_writes_zones_and_addresses(lab):
    node = lab[1][0]
    for address in ("192.0.2.1:53", "192.0.2.0/24", "0.0.0.0", "fe80::1", "r1.example.com"):
        assert "publicAddresses[0]" in node.api.put("nodes", "r1", {"publicAddresses": [address]}, expect=422).text
    token = node.ctl("token", "create", "editor", "--role", "editor", "-o", "json").stdout
    secret = json.loads(token)["secret"]
    node.api.put("dnszones", "theirs", {"zone": ZONE}, headers={"Authorization": f"Bearer {secret}"}, expect=403)


def test_the_delegation_is_checked_at_the_parent(lab, cluster):
    def check(state, reason=""):
        until(lambda: f"Delegation: {state}" in (text := cluster[0].ctl("dns").stdout) and reason in text,
              f"the delegation is {state}: {reason}", 30)

    network, records = lab[0], status(cluster[0])["parentRecords"]
    network.publish()
    check("Wrong", f"example.com has no NS records for {ZONE}")
    await_problem(cluster[0], "DnsDelegationWrong", "lb", "no NS records", severity="Warning")
    network.publish(*(record.replace("113.3", "113.9") for record in records))
    check("Wrong", "203.0.113.9, which is no node")
    network.publish(*(record for record in records if "r3" not in record))
    check("Outdated", f"lacks the name server ns-r3.{ZONE}")
    apply(cluster, zone(nameServers={"r1": "One.example.com.", "r2": "two.example.com"}))
    cluster[1].block("udp dport 53")
    try:
        network.publish(cluster[0].ctl("dns", ZONE).stdout)  # it is a zone file
        check("Wrong", "the node r2 does not answer at 203.0.113.2")
        warns(cluster[1], "finds the delegation wrong")  # it cannot test its own port
    finally:
        cluster[1].block()
    check("Ok")
    await_answer(network.resolvers.values(), cluster)
    assert values(query(cluster[0].address, f"ns-r3.{ZONE}")) == [cluster[2].address]
    await_only(cluster[0], timeout=20)  # the other nodes check again without being asked
    apply(cluster, node_object(cluster[1], publicAddresses=["192.0.2.200"]))  # a mistake, unlike an outage
    network.publish(cluster[0].ctl("dns", ZONE).stdout)
    check("Wrong", "192.0.2.200, which the other nodes cannot reach")


def test_a_zone_takes_the_port_from_routes(cluster):
    node = cluster[0]
    node.api.delete("dnszones", "lb")
    apply(cluster, backend("dns", "192.0.2.9:53"), udp_route("dns", 53, "dns"))
    until(lambda: "0.0.0.0:53" in listens(node), "the route has the port")
    assert "traffic stops for port 53 of UdpRoute default/dns" in impact(node, zone())
    apply(cluster, zone())
    await_answer(cluster, cluster)
    assert "listen.dns" in json.dumps(node.api.get("udproutes", "dns")["status"])
    node.api.delete("dnszones", "lb")
    until(lambda: "0.0.0.0:53" in listens(node), "the route has the port again", 30)


def test_systemd_resolved_and_an_upgrade_in_place(lab, cluster):
    r3 = cluster[2]
    with r3.inside(), socket.socket(type=socket.SOCK_DGRAM) as stub:
        r3.end()
        stub.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        stub.bind(("127.0.0.53", 53))
        cluster.restart(r3, extra=["--listen.dns", "0.0.0.0"]).wait_ready()
        await_problem(cluster[0], "DnsPortUnavailable", "r3", "set listen.dns to auto")
        r3.end()
        cluster.restart(r3).wait_ready()
        await_no_problem(cluster[0], "DnsPortUnavailable")
    await_answer(cluster, cluster)
    with contextlib.closing(Generations(r3.data)) as generations:
        generations[0].send_signal(signal.SIGUSR2)

        def has_exited():
            for machine in (cluster[0], r3):  # a closed port raises ConnectionRefusedError
                with socket.socket(type=socket.SOCK_DGRAM) as sock, contextlib.suppress(TimeoutError):
                    sock.settimeout(0.5)
                    sock.connect((machine.address, 53))
                    sock.send(dns.message.make_query(ZONE, "A").to_wire())
                    try:
                        answers.append(dns.message.from_wire(sock.recv(512)))
                    except ConnectionRefusedError as error:
                        pytest.fail(str(error))
            return r3.process.poll() is not None

        answers = []
        until(has_exited, "the old process ends", 30, pause=0.02)
        assert all(len(values(answer)) == 3 for answer in answers)
        assert generations.current_pid() != generations[0].pid
        await_answer(cluster, cluster)
    cluster.restart(r3).wait_ready()


def thread_cpu_ns(machine):
    task, = (path.parent for path in pathlib.Path(f"/proc/{machine.process.pid}/task").glob("*/comm")
             if path.read_text() == "skein-dns\n")
    return int((task / "schedstat").read_text().split()[0])


def test_many_labels_cost_little_more_than_few(cluster):
    """With compression, they cost 240 times as much."""
    def cost(name):
        before = thread_cpu_ns(cluster[0])
        for _ in range(40):
            assert query(cluster[0].address, name, tcp=True).question[0].name.to_text() == f"{name}."
        return thread_cpu_ns(cluster[0]) - before

    few = cost(f"a.{ZONE}")
    for labels in (9, 119):
        assert cost("a." * labels + ZONE) < 10 * few


def test_tcp_queries_of_one_network_are_limited(cluster):
    wire = dns.message.make_query(".", "A").to_wire()
    frames = (struct.pack(">H", len(wire)) + wire) * 100

    def has_lost_queries():
        with contextlib.ExitStack() as stack:
            address = (cluster[0].address, 53)
            sockets = [stack.enter_context(socket.create_connection(address, 30 * SLOW)) for _ in range(30)]
            with contextlib.suppress(ConnectionError):
                for sock in sockets:
                    sock.sendall(frames)
                return any(len(sock.makefile("rb").read()) < len(frames) for sock in sockets)
        return True

    until(has_lost_queries, "the node closes connections")
    assert values(query(cluster[0].address))
