"""AddressLists work in every field that takes networks, at any size, and fail closed."""

import contextlib
import ipaddress
import json
import random
import sqlite3

import pytest

from support import client, stored_rows
from support.access_site import HOST, PROTOCOLS, AccessSite, new_address
from support.api import address_list, backend, route, tcp_route
from support.client import Load
from support.future import cluster_wide
from support.guards import ended, guarded, warm
from support.ports import free_port
from support.proxy_driver import Script
from support.size import SCALE, sized
from support.tenants import tenant_headers
from support.wait import until

pytestmark = pytest.mark.xdist_group("address_lists")
PART_KIND = 42
PARTS_COUNT = 40000  # so many networks need more than one part
BASIC = {"basic": {"users": "ann:{PLAIN}secret\n"}}


@pytest.fixture(name="shared_site", scope="module")
def fixture_shared_site(module_site):
    return module_site(AccessSite)


@pytest.fixture(name="site")
def fixture_site(shared_site):
    shared_site.apply(shared_site.settings(), *shared_site.routes())
    return shared_site


@pytest.fixture(name="node")
def fixture_node(make_cluster):
    return make_cluster(1, workers=1).start()[0]


def networks(count, seed=1):
    """Returns distinct networks of both families, outside the loopback range and in the order that a node uses."""
    rng = random.Random(seed)
    v4 = sorted(rng.sample(range(1 << 24, 120 << 24), count // 2))
    v6 = sorted(rng.sample(range(1 << 60), count - len(v4)))
    return [*(str(ipaddress.IPv4Address(n)) for n in v4),
            *(f"{ipaddress.IPv6Address(2 << 124 | n << 64)}/64" for n in v6)]


def parts(node):
    with contextlib.closing(sqlite3.connect(f"file:{node.data}/skein.db?mode=ro", uri=True)) as db:
        return [name.decode() for name, in db.execute("SELECT id FROM entry WHERE kind = ? AND length(value) > 0",
                                                      (PART_KIND,))]


@pytest.mark.parametrize("field", ["allowFrom", "denyFrom"])
def test_a_list_change_applies_to_new_and_open_connections(site, field):
    leaves, stays = new_address(), new_address()
    before, after = ([leaves], []) if field == "allowFrom" else ([], [leaves])
    site.apply(address_list("clients", *before),
               *site.routes(**{field: ["list:clients", stays if field == "allowFrom" else "192.0.2.1"]}))
    held = [site.visitor(node, protocol, leaves) for node in site for protocol in ("http1", "https", "http2", "http3")]
    others = [site.visitor(node, protocol, stays) for node in site for protocol in PROTOCOLS]
    assert all(visitor.is_served() for visitor in held + others)
    site.apply(address_list("clients", *after))
    assert {visitor.status() for visitor in held} == {403}
    assert site.served(leaves) == {False}
    assert [visitor for visitor in others if not visitor.is_served()] == []
    assert f"403: {field}" in site.owner.ctl("explain", f"http://{HOST}/", "--client", leaves).stdout


def test_every_http_field_follows_its_list(site):
    source, ref = new_address(), ["list:default/members"]
    real = {"x-forwarded-for": "192.0.2.1"}
    limit = {"requests": 1, "window": "1h", "scope": "Node", "exempt": ref}
    # The fields of the route and of Settings, and the status for a client inside and outside the list.
    for spec, settings, inside, outside in [
        ({"match": {"clients": ref}}, {}, 200, 404),
        ({"auth": {**BASIC, "exempt": ref}}, {}, 200, 401),
        ({"rateLimit": limit}, {}, 200, 429),
        ({"rateLimits": [{**limit, "key": "Route"}]}, {}, 200, 429),
        ({"clientAddress": {"trustedProxies": ref}, "allowFrom": ["192.0.2.1"]}, {}, 200, 403),
        ({"allowFrom": ["192.0.2.1"]}, {"trustedProxies": ref}, 200, 403),
    ]:
        site.apply(address_list("members", source), site.routes(**spec)[0], site.settings(**settings))
        for members, expected in ([source], inside), ([], outside):
            site.apply(address_list("members", *members))
            for node in site:
                statuses = [site.visitor(node, "http1", source).status("/", real) for _ in range(2)]
                assert statuses[1] == expected, (spec, settings, members, node.name)


def test_purges_peers_and_endpoints_follow_their_list(node):
    port, tcp_port, ref = free_port(), free_port(), ["list:default/members"]

    def is_open(number, host):
        with contextlib.suppress(ConnectionError):
            return client.request(number, "GET", "/", headers={"Host": "side.test"}, host=host).status == 200
        return False

    with contextlib.closing(Script()) as origin:
        node.api.apply([
            address_list("members"), backend("web", origin.address), backend("web", origin.address, namespace="t"),
            route("web", HOST, "web", cache={"purgeFrom": ref}), route("t", "t.test", "web", namespace="t"),
            cluster_wide("Listener", "side", port=port, addresses=["127.0.0.1"], allowPeers=ref),
            route("side", "side.test", "web", listeners=["side"]), tcp_route("tcp", tcp_port, "web", allowPeers=ref),
            cluster_wide("Namespace", "t", endpointPolicy={"deny": ref})])
        for members in [], ["127.0.0.0/8"], []:
            node.api.apply(address_list("members", *members))
            purge = client.request(node.http_port, "PURGE", "/", headers={"Host": HOST})
            assert [purge.status == 200, is_open(port, "127.0.0.1"), is_open(tcp_port, node.tcp_host),
                    node.get("t.test").status != 200] == [bool(members)] * 4


def test_references_stay_intact(node):
    def refused(change, text, query="", **options):
        answer = node.api.apply(change, query, expect=422, **options).text
        assert text in answer, answer
        return answer

    def user(namespace, entry):
        return route("secret-name", f"{namespace}.test", namespace=namespace, respond={}, allowFrom=[entry])

    office = address_list("office", "127.0.0.9/8", namespace="it", allowNamespaces=["shop"])
    refused(user("it", "list:office"), "there is no AddressList")
    refused(address_list("bad", "list:office"), "spec.networks[0]")
    node.api.apply([user("it", "list:office"), user("shop", "list:it/office"), office])
    shown = node.api.get("addresslists", "office", "it")
    assert shown["spec"]["networks"] == ["127.0.0.0/8"]
    assert shown["status"]["usedBy"] == ["Route it/secret-name", "1 other object"]
    assert node.get("it.test").status == node.get("shop.test").status == 200
    refused(cluster_wide("Settings", "default", denyFrom=["list:office"]), "list:NAMESPACE/office")
    refused(office, "names this list", "?delete=true")
    closed = address_list("office", namespace="it")
    refused(closed, "Route shop/secret-name names this list")
    assert "secret-name" not in refused(closed, "outside this namespace", headers=tenant_headers(node, "it"))

    bank = tenant_headers(node, "bank")
    errors = [refused(user("bank", f"list:it/{name}"), "allowNamespaces", headers=bank)
              for name in ("office", "absent")]
    assert errors[0].replace("office", "absent") == errors[1]
    node.api.call("GET", "/v1/namespaces/it/addresslists/office", headers=bank, expect=403)
    node.api.apply(cluster_wide("Namespace", "bank", quota={"storedBytes": 100000}))
    assert "storedBytes" in node.api.apply(address_list("big", *networks(3000), namespace="bank"), headers=bank,
                                           expect=(403, 409, 422)).text
    node.api.apply([office, user("it", "list:office"), user("shop", "list:it/office")], "?delete=true")


def test_a_list_that_a_concurrent_write_deleted_closes_its_users(make_cluster):
    cluster = make_cluster(2, workers=1).start()
    first, second = cluster
    first.api.apply([address_list("gone", "192.0.2.1"), route("open", "*.test", respond={})])
    second.end()
    first.api.delete("addresslists", "gone", ack=None)
    first.end()
    second.start(extra=("--node.joinWait", "100ms")).wait_ready()
    second.api.apply([route(name.lower(), f"{name}.test".lower(), respond={}, **{name: ["list:gone"]})
                      for name in ("allowFrom", "denyFrom")], ack=None)
    cluster.restart(first).wait_ready()
    until(lambda: {node.get(host).status for node in cluster for host in ("allowfrom.test", "denyfrom.test")} == {503},
          "both routes are closed")
    assert "default/gone" in json.dumps(first.api.get("routes", "denyfrom")["status"])
    first.api.apply(address_list("gone", "192.0.2.1"))
    assert [second.get(host).status for host in ("allowfrom.test", "denyfrom.test")] == [403, 200]


def test_200000_networks(make_cluster):
    count = sized(PARTS_COUNT, 200000)
    cluster = make_cluster(2, workers=1).start()
    first, second = cluster
    many = networks(count - 1)
    many.insert(count // 2 - 1, "127.0.0.1")
    if SCALE:
        assert "200000" in first.api.apply(address_list("big", *many, "::1"), expect=422).text
    written = first.api.apply([address_list("big", *many[::-1]), route("web", HOST, respond={}, denyFrom=["list:big"])])
    assert first.get(HOST).status == second.get(HOST).status == 403
    assert second.api.get("addresslists", "big")["spec"]["networks"] == many
    exported = second.api.call("GET", "/v1/export").json()["items"]
    assert "configured" not in first.api.apply(exported).text
    old_parts = parts(second)
    assert len(old_parts) > 1

    many.remove("127.0.0.1")
    changed = second.api.apply(address_list("big", *many))
    assert first.get(HOST).status == 200
    bounded = [written, changed, *(first.api.call("GET", path, expect=200) for path in (
        "/v1/addresslists", "/v1/audit", "/v1/history?kind=AddressList&namespace=default&name=big"))]
    assert max(len(answer.body) for answer in bounded) < 10000
    until(lambda: not any(set(old_parts) & set(parts(node)) for node in cluster), "the old parts are deleted", 90)

    summary = first.api.list("addresslists")[0]
    assert "networks" not in summary["spec"] and summary["status"]["networks"] == count - 1
    first.api.write("PATCH", first.api.path("addresslists", "big"), {"spec": {"allowNamespaces": ["a"]}})
    assert "spec.digest" in first.api.apply({**address_list("copy"), "spec": summary["spec"]}, expect=422).text
    second.end()
    assert cluster.restart(second).wait_ready().api.get("addresslists", "big")["spec"]["networks"] == many


def test_backup_and_a_damaged_part(node, tmp_path):
    many = networks(PARTS_COUNT)
    big = address_list("big", *many)
    node.api.apply([big, route("web", HOST, respond={}, denyFrom=["list:big"]), route("open", "b.test", respond={})])
    assert node.ctl("backup", str(tmp_path / "backup.db")).returncode == 0
    offline = node.ctl("export", "--backup", str(tmp_path / "backup.db"), "--key-file", node.key)
    assert all(network in offline.stdout for network in many[::1000]), offline.stderr
    part = parts(node)[0]
    node.end()
    stored_rows.write(node.data, PART_KIND, part, stored_rows.read(node.data, PART_KIND, part)[1][::-1])
    node.start().wait_ready()
    assert [node.get(host).status for host in (HOST, "b.test")] == [503, 200]
    assert "lacks the networks" in node.api.get("addresslists", "big")["status"]["warnings"][0]
    node.api.apply(cluster_wide("Settings", "default", denyFrom=["list:default/big"]))
    assert node.get("b.test").status == 403
    assert "all clients are refused" in node.api.get("settings", "default")["status"]["warnings"][0]
    node.api.apply(big)
    assert [node.get(host).status for host in (HOST, "b.test")] == [200, 200]


def test_rollback(node):
    node.api.apply([address_list("blocked", *networks(2000)),
                    route("web", HOST, respond={}, denyFrom=["list:blocked"])])
    node.api.apply(address_list("blocked", "127.0.0.1"))
    assert node.get(HOST).status == 403
    result = node.ctl("rollback", "addresslist", "blocked")
    assert result.returncode == 0 and node.get(HOST).status == 200, result.stderr
    assert node.api.get("addresslists", "blocked")["spec"]["networks"] == networks(2000)


@pytest.mark.long
def test_a_guard_restores_a_large_list(node):
    many = networks(60000)
    node.api.apply([address_list("blocked", *many), route("web", HOST, respond={}, denyFrom=["list:blocked"])])
    with Load([node.http_port], HOST, clients=1, pause=0.02) as load:
        warm(load)
        guard = ended(node, guarded(node, [address_list("blocked", "127.0.0.0/8")], "1m", "&undoProtection=true"))
    assert guard["state"] == "RolledBack", guard
    assert node.api.get("addresslists", "blocked")["spec"]["networks"] == many


@pytest.mark.scale
def test_concurrent_writes_never_mix_two_lists(make_cluster):
    cluster = make_cluster(2, workers=1).start()
    first, second = cluster
    earlier, later = networks(40000, 1), networks(40000, 2)
    first.api.apply(address_list("other", "10.0.0.0/8"))  # a node without any row does not start alone
    second.end()
    first.api.apply(address_list("big", *earlier), ack=None)
    first.end()
    second.start(extra=("--node.joinWait", "100ms")).wait_ready().api.apply(address_list("big", *later), ack=None)
    kept = sorted(parts(second))
    cluster.restart(first).wait_ready()
    until(lambda: all(sorted(parts(node)) == kept for node in cluster), "only the winner's parts remain", 90)
    assert all(node.api.get("addresslists", "big")["spec"]["networks"] == later for node in cluster)
