"""Endpoint names against dnsmasq, in private network and mount namespaces."""

import socket
import shutil
import subprocess

import pytest

from process.backends.dns_lab import CHECK, Lab
from support.api import backend, documents, route
from support.cluster import BIN
from support.netns import private_network
from support.non_owner import start_sharded
from support.wait import until

SRV = "_http._tcp.web.test"


@pytest.fixture(name="lab")
def fixture_lab(tmp_path):
    with private_network():
        lab = Lab(tmp_path)
        try:
            yield lab
        finally:
            lab.stop_server()
            lab.cluster.stop()
        assert lab.node.faults() is None


def host(name, address="127.0.0.1"):
    return f"--host-record={name},{address}"


def srv(target, port, priority=0, weight=0):
    return f"--srv-host={SRV},{target},{port},{priority},{weight}"


@pytest.mark.parametrize("modules", ["files dns", "files absent dns"])
def test_ttl_causes_a_lookup(lab, modules):
    stable = host("one.test", "127.0.0.2,3600"), host("two.test", "127.0.0.3,3600")
    lab.serve(*stable, host("web.test", "127.0.0.2"), "--cname=alias.test,one.test,1")
    lab.start(modules)
    lab.apply("web.test:80", "alias.test:80", "one.test:80")
    for name in ("web", "alias", "one"):
        lab.resolves(f"{name}.test:80", "127.0.0.2:80")
    until(lambda: lab.node.api.metrics()['skein_dns_lookups_total{result="good"}'] >= 5, "two TTLs have ended")
    lab.serve(host("one.test", "127.0.0.9"), stable[1], host("web.test", "127.0.0.3"), "--cname=alias.test,two.test,1")
    lab.resolves("web.test:80", "127.0.0.3:80")
    lab.resolves("alias.test:80", "127.0.0.3:80")
    lab.resolves("one.test:80", "127.0.0.2:80")


def test_system_search_list_hosts_file_and_their_changes(lab):
    records = [host("web.b.test", "127.0.0.2"), host("x.y", "127.0.0.3"), host("x.y.a.test", "127.0.0.4"),
               host("pinned.test", "127.0.0.5"), host("localhost.a.test", "127.0.0.6")]
    lab.serve(*records)
    lab.start(resolv="nameserver 127.0.0.53\nsearch a.test b.test\noptions ndots:2", hosts="127.0.0.7\tp Pinned.test")
    expected = {"web:80": 2, "x.y:80": 4, "pinned.test:80": 7, "localhost:80": 1}
    lab.apply(*expected, resolveInterval="1s")
    for name, last in expected.items():
        lab.resolves(name, f"127.0.0.{last}:80")
    lab.serve(*records, address="127.0.0.54")
    lab.write("resolv.conf", "nameserver 127.0.0.55\nnameserver 127.0.0.54\nsearch a.test b.test")
    lab.write("hosts", "127.0.0.8 web # pinned.test")
    for name, last in {"web:80": 8, "x.y:80": 3, "pinned.test:80": 5}.items():
        lab.resolves(name, f"127.0.0.{last}:80")


@pytest.mark.parametrize("modules, winner", [("files fixed dns", 63), ("files dns fixed", 2), ("fixed", 63)])
def test_system_nss_modules_keep_their_order(lab, modules, winner):
    shutil.copy(f"{BIN}/unit/nss_fixed.so", lab.folder / "libnss_fixed.so.2")
    lab.serve(host("nss-both.test", "127.0.0.2"))
    lab.start(modules)
    lab.apply("nss-only.test:80", "nss-both.test:80")
    lab.resolves("nss-only.test:80", "127.0.0.63:80")
    lab.resolves("nss-both.test:80", f"127.0.0.{winner}:80")


def test_system_without_ipv6_ignores_aaaa(lab):
    subprocess.run(["ip", "address", "add", "192.0.2.1/32", "dev", "lo"], check=True)
    lab.serve(host("web.test", "127.0.0.2,::1"))
    lab.start()
    lab.apply("web.test:80")
    lab.resolves("web.test:80", "127.0.0.2:80")


def test_many_names_and_large_responses_need_no_thread(lab):
    names = [f"shop_web_{i}" for i in range(200)]
    lab.serve(*(host(f"{name}.test", "127.0.0.1,::1") for name in names), host("app.test"),
              *(srv("app.test", 1000 + i, priority=100 - i) for i in range(100)), ttl=3600)
    lab.start(resolv="nameserver 127.0.0.53\nsearch other.test test")
    threads = lab.node.api.metric("process_threads")
    lab.apply(SRV, *(f"{name}:80" for name in names))
    until(lambda: lab.node.api.metrics()['skein_dns_lookups_total{result="good"}'] == 202, "all names resolve")
    lab.resolves("shop_web_199:80", "127.0.0.1:80", "[::1]:80")
    lab.resolves(SRV, *(f"127.0.0.1:{port}" for port in range(1036, 1100)))
    assert lab.node.api.metric("process_threads") == threads


def test_srv_weights_and_failover_by_priority(lab, make_origin):
    big, small, backup = (make_origin(name) for name in ("big", "small", "backup"))
    lab.serve(host("app.test"), srv("app.test", big.port, 1, 40000), srv("app.test", small.port, 1, 10000),
              srv("backup.test", backup.port, 2))
    lab.start(hosts="127.0.0.1 backup.test")
    lab.apply(SRV.upper(), healthCheck=CHECK, balance="RoundRobin")
    lab.resolves(SRV, big.address, small.address, backup.address)
    lab.spreads(big=20, small=5)
    until(lambda: backup.requests, "the backup is probed")
    assert {(path, headers["Host"]) for _, path, headers, _ in backup.requests} == {
        ("/probe", f"backup.test:{backup.port}")}
    big.close()
    small.close()
    lab.spreads(backup=10)
    make_origin("small", port=small.port)
    lab.spreads(small=10)
    assert lab.node.ctl("delete", "endpoint", f"web/{SRV}", "--yes").returncode == 0
    until(lambda: lab.node.get("site.test").status == 503, "the endpoint is gone")


def test_srv_policy_changes_and_outage(lab, make_origin):
    origin = make_origin("app")
    lab.serve(host("app.test"), host("denied.test", "127.0.0.2"), srv("denied.test", origin.port),
              srv("missing.test", 80), srv("app.test", origin.port, 1))
    lab.start()
    lab.node.api.apply(documents({"kind": "Namespace", "metadata": {"name": "default"},
                                  "spec": {"endpointPolicy": {"deny": ["127.0.0.2/32"]}}}))
    lab.apply(SRV)
    lab.resolves(SRV, origin.address, f"127.0.0.2:{origin.port}")
    lab.reports(SRV, "SRV target missing.test")
    lab.spreads(app=5)
    assert "denied" in " ".join(lab.node.api.get("backends", "web")["status"]["warnings"])
    lab.stop_server()
    lab.reports(SRV, "Could not contact DNS servers")
    lab.spreads(app=5)
    lab.apply(SRV, resolveHold="1s")
    lab.resolves(SRV)
    lab.serve(f"--srv-host={SRV}")
    lab.apply(SRV, resolveInterval="1s")
    lab.reports(SRV, "no usable target")
    assert lab.node.get("site.test").status == 503
    lab.apply(f"{SRV}:80")
    lab.reports(f"{SRV}:80", "remove the port")
    refused = lab.node.api.apply(documents(backend("web", "_http._udp.web.test")), expect=422)
    assert "is not an SRV name" in refused.text


def test_silent_server_delays_neither_the_hosts_file_nor_shutdown(lab):
    with socket.socket(type=socket.SOCK_DGRAM) as silent:
        silent.bind(("127.0.0.53", 53))
        lab.start(resolv="nameserver 127.0.0.53\noptions timeout:30", hosts="127.0.0.2 web")
        names = [SRV, *(f"n{i}.test:80" for i in range(100))]
        lab.apply(*names)
        lab.apply(*names, "web:80")
        lab.resolves("web:80", "127.0.0.2:80")
        lab.node.end()


def test_non_owner_counts_a_name_as_ready(make_cluster, make_origin):
    owner, other = start_sharded(make_cluster(2))
    addresses = f"localhost:{make_origin('a').port}", make_origin("b").address
    owner.api.apply(documents(backend("web", *addresses, healthCheck=CHECK), route("web", "site.test", "web")))

    def statuses(node):
        return [node.api.get("endpoints", f"web/{address}")["status"] for address in addresses]

    until(lambda: all(one["health"] == "Up" for one in statuses(owner)), "the owner has probed both")
    until(lambda: all(one["health"] == "Up" and one["message"] == f"reported by {owner.name}"
                      for one in statuses(other)), "the non-owner shows what the owner reports")
    assert other.api.get("backends", "web")["status"]["ready"] == 2
