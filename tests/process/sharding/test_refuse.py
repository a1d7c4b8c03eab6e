"""What a non-owner serves on demand: in mode Forward only what it cannot forward, and in mode Refuse nothing."""

import http.client
import socket
import ssl

import pytest

from support.api import backend, route, tcp_route
from support.future import cluster_wide
from support.ports import free_port
from support.problems import await_no_problem, await_problem
from support.wait import SLOW, until


def shard(owner, mode):
    return cluster_wide("Shard", "all", nodeSelector=f"name={owner}", mode=mode)


def connect(site, node):
    conn = site.closing(http.client.HTTPConnection("a.test"))
    conn.auto_open = False
    plain = socket.create_connection(("127.0.0.1", node.https_port), 10 * SLOW)
    conn.sock = ssl._create_unverified_context().wrap_socket(plain, server_hostname="a.test")
    return conn


def get(conn):
    conn.request("GET", "/")
    response = conn.getresponse()
    response.read()
    return response.status


def is_closed(node, port):
    with socket.socket() as sock:
        return sock.connect_ex((node.tcp_host, port)) != 0


@pytest.fixture(name="site")
def fixture_site(make_site, make_origin):
    site = make_site()
    site.apply(backend("web", make_origin("web").address),
               route("web", "a.test", "web", tls={"termination": "Edge", "insecure": "Allow"}))
    return site


def test_refuse_ends_service_on_demand(site):
    node, port = site.front, free_port()
    site.apply(shard("absent", "Forward"), tcp_route("raw", port, "web"))

    def serves_both():
        tcp = site.closing(http.client.HTTPConnection(node.tcp_host, port, timeout=10 * SLOW))
        return get(tcp) == node.get("a.test").status == 200 and node.api.metric("skein_owner_demands_total") == 2

    until(serves_both, "the host and the port are served on demand")
    name = await_problem(node, "ShardUnderstaffed", severity="Notice")["subject"]["name"]
    site.apply(shard(site.owner.name, "Refuse"))
    until(lambda: node.get("a.test").status == 421, "the host is refused")
    until(lambda: is_closed(node, port), "the port closes")
    until(lambda: site.owner.get("a.test").status == 200, "the owner serves")
    await_no_problem(node, "ShardUnderstaffed", name)


@pytest.mark.parametrize("entry", ["owner", "front"])
def test_an_old_connection_keeps_no_former_owner_open(site, entry):
    old = connect(site, getattr(site, entry))
    assert get(old) == 200
    site.apply(shard(site.front.name, "Refuse"))
    until(lambda: get(old) == 421, "the old connection is refused")
    assert site.owner.get("a.test").status == 421
    with pytest.raises(ssl.SSLError):
        connect(site, site.owner)
    assert get(connect(site, site.front)) == 200


@pytest.mark.parametrize("entry, more", [("owner", {}), ("front", {}), ("owner", {"listeners": ["https"]})])
def test_only_an_old_connection_stays_with_a_former_owner(site, entry, more):
    def respond(status):
        site.apply({"kind": "Route", "metadata": {"name": "web"},
                    "spec": {"host": "a.test", "tls": {"termination": "Edge", "insecure": "Allow"},
                             "respond": {"status": status}, **more}})

    def forwarded():
        return site.owner.api.metric("skein_forward_sent_total")

    def relays_a_new_client():
        before = forwarded()
        get(connect(site, site.owner))
        return forwarded() > before

    respond(200)
    old = connect(site, getattr(site, entry))
    assert get(old) == 200
    site.apply(shard(site.front.name, "Forward"))

    def is_loaded_on_demand():
        assert get(old) == 200
        return site.owner.api.metric("skein_owner_demands_total") == 1

    until(is_loaded_on_demand, "the host has moved")
    for status in (201, 202):
        respond(status)
        before = forwarded()
        assert get(old) == status and forwarded() == before
        assert get(connect(site, site.owner)) == status
        assert site.owner.get("a.test").status == (404 if more else status)
        assert forwarded() == before + (1 if more else 2)

    site.apply(shard(site.owner.name, "Forward"))
    until(lambda: not relays_a_new_client(), "the host has moved back")
    respond(203)
    site.apply(shard(site.front.name, "Forward"))
    until(relays_a_new_client, "the host has moved again")
    assert get(old) == 203
    site.apply(shard(site.front.name, "Refuse"))
    assert get(old) == 421
