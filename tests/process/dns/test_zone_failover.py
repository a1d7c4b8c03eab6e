"""Clients of real resolvers follow the nodes through reboots, power cuts, dead links and partitions."""

import json
import re
import subprocess
import time

import dns.rcode
import pytest
import yaml

from support.acme_ca import Ca
from support.acme_nodes import handshake, reaches, settings, site
from support.api import apply
from support.cluster import TOP
from support.internet import (ZONE, Clients, await_answer, follow_page, node_object, one_site, query, two_sites, values,
                              zone)
from support.problems import await_no_problem, await_only, await_problem
from support.size import sized
from support.wait import until


def shorten_ttl(machine):
    assert machine.ctl("patch", "dnszone", "lb", "-p", "spec: {ttl: 2s}", "--ack", "all").returncode == 0


def await_delegation(machine):
    until(lambda: "Delegation: Ok" in machine.ctl("dns").stdout, "the delegation is in order", 30)


def await_probes(cluster, match=""):
    """Waits until each node has reached the others."""
    def is_probed(machine):
        with machine.inside():
            rules = subprocess.check_output(["nft", "list", "ruleset"], text=True)
        return int(rules.partition("packets ")[2].split()[0]) >= 2 * len(cluster.nodes)

    for machine in cluster:
        machine.block(f"{match} tcp dport 443 tcp flags syn counter accept; udp dport 1")
    until(lambda: all(map(is_probed, cluster)), "the nodes probe each other", 20)


def test_three_rented_servers(tmp_path):
    with one_site(tmp_path, start=False) as (network, cluster):
        network.serve_application("198.51.100.80")
        follow_page("docs/guides/rented-servers.md", [network], cluster)
        assert "profile: wan" in open(cluster[2].settings, encoding="utf-8").read()
        await_delegation(cluster[0])
        shorten_ttl(cluster[0])
        network.delegate(cluster[0])
        with Clients(network) as clients:
            for machine in cluster.nodes[:sized(1, 3)]:
                clients.await_served_by(cluster)
                machine.stop()
                machine.block("iifname != lo")  # the machine is off
                clients.await_served_by(cluster.running())
                machine.block()
                machine.start().wait_ready()
            clients.await_served_by(cluster)
            assert not clients.failures()

            cluster[1].lose_power()
            await_answer(cluster.running(), cluster.running())
            detected = time.monotonic()
            clients.await_served_by(cluster.running())
            late = [visit for visit in clients.visits if visit.address == cluster[1].address
                    and visit.began > detected + 3]  # the TTL, which resolvers round up
            assert not late and all(visit.address == cluster[1].address for visit in clients.failures())


def test_two_sites(tmp_path):
    with two_sites(tmp_path) as (link, networks, cluster):
        near, far = cluster.nodes[:2], cluster.nodes[2:]
        for network in networks:
            network.serve_application(f"{network.subnet}.80")
        follow_page("docs/guides/two-sites.md", networks, cluster)
        await_delegation(far[0])
        shorten_ttl(near[0])
        await_answer(cluster, near, f"a-first.{ZONE}")
        with Clients(networks[0]) as here, Clients(networks[1]) as there:
            here.await_served_by(cluster)
            link.configure(round_trip_ms=80, loss=1)
            for clients, machines in ((here, near), (there, far)):
                clients.await_served_by(machines)
                machines[0].api.apply(json.dumps({"kind": "Route", "metadata": {"name": machines[0].name},
                                                  "spec": {"host": f"{machines[0].name}.test", "respond": {}}}),
                                      ack=None)
            with networks[1].inside():
                await_answer(far, far, f"a-first.{ZONE}")
            if sized(False, True):
                until(lambda: [member["state"] for member in near[0].api.cluster()["members"]].count("dead") == 2,
                      "gossip gives the other site up", 120)
            link.configure(round_trip_ms=80)
            await_answer(cluster, cluster, timeout=120)
            until(lambda: all(len(machine.api.list("routes")) == 3 for machine in cluster), "both have all writes", 60)

        page = open(f"{TOP}/docs/guides/two-sites.md", encoding="utf-8").read()
        objects = yaml.safe_load(page.rpartition("```yaml\n")[2].partition("```")[0])["items"]
        objects[-1]["spec"]["ttl"] = "2s"
        apply(cluster, *objects)
        await_answer(cluster, ["203.0.113.100", "192.0.2.100"], timeout=60)
        await_answer(cluster, ["203.0.113.100"], f"a-first.{ZONE}")
        for machine in far:
            machine.lose_power()
        await_answer([*near, *networks[0].resolvers.values()], ["203.0.113.100"], timeout=60)


@pytest.mark.parametrize("size", [2, 3])
def test_a_dead_public_link_while_gossip_works(tmp_path, size):
    with one_site(tmp_path, size, private=True) as (network, cluster):
        apply(cluster, zone(), *(node_object(machine, publicAddresses=[machine.address]) for machine in cluster))
        network.delegate(cluster[0])
        first, *others = cluster
        await_probes(cluster)
        await_delegation(others[0])
        first.lose_public_link()
        shorten_ttl(others[0])  # this starts a check of the delegation, before the probes have failed
        await_answer([*others, network.resolver], others)
        await_problem(others[0], "DnsAddressUnreachable", "r1", "leave it out", severity="Warning")
        assert "Delegation: Ok" in others[0].ctl("dns").stdout, "an outage is no fault of the delegation"
        assert {member["state"] for member in others[0].api.cluster()["members"]} == {"alive"}

        first.block("tcp dport 443")  # it gets queries, and must leave itself out
        await_answer(cluster, others)
        first.block()
        await_answer(cluster, cluster)
        await_no_problem(first, "DnsAddressUnreachable")
        errors = {name: count for name, count in first.api.metrics().items()
                  if count and re.match("skein_(tls|client|request|conn).*(fail|error|refus|reject)", name)}
        assert not errors, "probes count as failures"


def test_two_nodes_cannot_tell_which_has_lost_ipv6(tmp_path):
    with one_site(tmp_path, 2) as (_, cluster):
        apply(cluster, zone(), {"kind": "Listener", "metadata": {"name": "six"},
                                "spec": {"protocol": "Https", "ipv6": True}},
              *(node_object(machine, publicAddresses=[machine.address, machine.address6]) for machine in cluster))
        await_probes(cluster, "meta nfproto ipv6")
        cluster[1].block("meta nfproto ipv6")
        for machine in cluster:
            await_problem(machine, "DnsAddressUnreachable", machine.name, "the fault may be theirs")
        await_answer(cluster, [machine.address6 for machine in cluster], kind="AAAA")
        cluster[1].stop()
        assert "update the parent zone" in until(lambda: cluster[0].ctl("forget", "r2").stderr, "r2 is forgotten")


def test_a_node_that_loses_the_family_of_gossip_keeps_its_dead_address_from_resolvers(tmp_path):
    with one_site(tmp_path) as (_, cluster):
        apply(cluster, zone(), {"kind": "Listener", "metadata": {"name": "six"},
                                "spec": {"protocol": "Https", "ipv6": True}},
              *(node_object(machine, publicAddresses=[machine.address, machine.address6]) for machine in cluster))
        await_probes(cluster, "meta nfproto ipv6")
        cut, *others = cluster
        cut.block("iifname public meta nfproto ipv4", "oifname public meta nfproto ipv4")
        await_problem(cut, "DnsNameFault", "lb", "r1 has lost IPv4")
        for tcp in (False, True):
            until(lambda: query(cut.address6, tcp=tcp).rcode() == dns.rcode.SERVFAIL, "it sends resolvers on")
        await_answer([cut.address6], [cut.address6], kind="AAAA")
        await_answer([machine.address6 for machine in others], others)

        # A wrong diagnosis: its link works, and only the others are cut off.
        cut.block("ip saddr 203.0.113.2-203.0.113.3", "ip daddr 203.0.113.2-203.0.113.3")
        await_answer([cut], [cut])
        for machine in others:
            machine.lose_power()
        await_answer([cut, cut.address6], [cut])
        await_no_problem(cut, "DnsNameFault")


def test_a_firewall_between_all_nodes_changes_no_answer(tmp_path):
    with one_site(tmp_path) as (_, cluster):
        for machine in cluster.nodes[1:]:
            machine.block("ip saddr 203.0.113.1-203.0.113.3 tcp dport 443")
        apply(cluster, zone())
        for machine in cluster:
            until(lambda: all("most addresses are unreachable" in node.get("reason", "")
                              for node in machine.api.get("dnszones", "lb")["status"]["nodes"][1:]), "both fail", 30)
        await_answer(cluster, cluster)


def test_a_wildcard_certificate_needs_no_provider(tmp_path):
    with one_site(tmp_path, 2) as (network, cluster):
        apply(cluster, zone())
        network.delegate(cluster[0], f"*.apps CNAME {ZONE}.", "plain A 192.0.2.9",
                         f"_acme-challenge.shop CNAME shop.example.com._acme.{ZONE}.")
        with cluster[0].inside():  # only this node reaches the CA, and the other one must serve its records too
            (tmp_path / "ca").mkdir()
            ca = Ca(tmp_path / "ca", network.stack, dns_server=f"{network.resolver}:53")
        cluster[0].block("th dport 53 ip daddr 203.0.113.1 reject; udp dport 1")
        assert cluster[1].ctl("drain", "r2").returncode == 0
        provider = {"name": "own", "domains": ["example.com"], "dnsZone": "LB.example.com."}
        apply(cluster, settings(ca, dns=[provider]), site("apps", host="*.apps.example.com"),
              site("shop", host="*.shop.example.com", aliases=["shop.example.com"]),
              site("astray", host="*.astray.example.com"), site("plain", host="plain.example.com"))
        for name in ("apps", "shop"):
            assert reaches(cluster[0], name, "Issued")["challenge"] == "dns-01"
        for host in ("x.apps.example.com", "x.shop.example.com", "shop.example.com"):
            until(lambda: handshake(None, host, ca.root, port=443, ip=cluster[1].address), "the other node has it")
        reaches(cluster[0], "astray", "Failed", f"make it a CNAME to astray.example.com._acme.{ZONE}")
        reaches(cluster[0], "plain", "Failed", "http-01")
        until(lambda: not values(query(cluster[1].address, kind="TXT"), "TXT"), "the records are removed", 30)
        apply(cluster, settings(ca, dns=[{**provider, "dnsZone": "bl.example.com"}]))
        assert "no DnsZone has the spec.zone bl." in str(cluster[0].api.get("settings", "default")["status"])


@pytest.mark.scale
def test_zonemaster_finds_no_error_of_ours(tmp_path):
    with one_site(tmp_path) as (network, cluster):
        apply(cluster, zone(ttl="10s"), {"kind": "Listener", "metadata": {"name": "six"},
                                         "spec": {"protocol": "Https", "ipv6": True}},
              *(node_object(machine, publicAddresses=[machine.address, machine.address6]) for machine in cluster))
        network.delegate(cluster[0])
        await_delegation(cluster[0])
        report = subprocess.run(["zonemaster-cli", "--hints", network.folder / "hints", "--raw", "--level", "INFO",
                                 ZONE], capture_output=True, text=True, timeout=300, check=False).stdout
        found = re.findall(r"\b(INFO|WARNING|ERROR|CRITICAL) +(\w+)", report)
        assert len(found) > 40, report
        # The lab has documentation addresses in one subnet, no reverse zones, and no data on autonomous systems.
        of_the_lab = ("NAMESERVER_IP_PRIVATE_NETWORK", "NAMESERVER_IP_WITHOUT_REVERSE", "A01_", "CN04_")
        assert not [tag for level, tag in found if level != "INFO" and not tag.startswith(of_the_lab)], report
        await_only(cluster[0])
