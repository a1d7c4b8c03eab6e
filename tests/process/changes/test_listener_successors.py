"""A Listener that takes over an address serves the open connections that it would have accepted, and no others."""

import contextlib
import itertools
import socket

import pytest

from support import quic
from support.api import backend, documents, route
from support.cluster import Cluster
from support.netns import private_network
from support.pooled import FAILURES, AnyEndpoint, HttpClient
from support.ports import free_port
from support.site import LONG_TIMEOUTS, Site
from support.wait import SLOW
from support.x509 import issue

SERVER = issue("*.site.test", issue("root"))
PROTOCOLS = {"Http": ("h1c", "h2c"), "Https": ("h1", "h2", *(("h3",) if quic.connection else ()))}
NUMBERS = itertools.count()


@pytest.fixture(name="site", scope="module")
def fixture_site(module_site):
    site = module_site(Site)
    site.apply({"kind": "Settings", "metadata": {"name": "default"},
                "spec": {"timeouts": LONG_TIMEOUTS, "tls": {"http3": True}}},
               SERVER.document(), backend("web", site.closing(AnyEndpoint(SERVER)).address))
    return site


class Port(contextlib.ExitStack):
    """The Listeners of one test, with a route and its clients."""

    def __init__(self, site, protocol):
        super().__init__()
        self.site, self.protocol, self.number = site, protocol, free_port()
        self.label = f"p{next(NUMBERS)}"
        self.host = f"{self.label}.site.test"

    def set(self, *names, **spec):
        """Replaces all Listeners in one apply."""
        names = [f"{self.label}-{name}" for name in names]
        spec = {"port": self.number, "protocol": self.protocol, **spec}
        items = [{"kind": "Listener", "metadata": {"name": name}, "spec": spec} for name in names]
        items.append(route(self.label, self.host, "web", listeners=names,
                           tls={"termination": "Edge", "insecure": "Allow"}))
        for item in items:
            item["metadata"]["labels"] = {"test": self.label}
        self.site.api.apply(documents(*items), f"?prune&selector=test%3D{self.label}")

    def connect(self, node):
        clients = [HttpClient((node.tcp_host, self.number), one, self.host) for one in PROTOCOLS[self.protocol]]
        for client in clients:
            self.callback(client.close)
            assert client.ask() == 200, str(client)
        return clients


@pytest.fixture(name="port", params=PROTOCOLS)
def fixture_port(site, request):
    with Port(site, request.param) as port:
        yield port


def cross(client):
    """Sends a request as a client does that has not yet read the node's GOAWAY."""
    client.is_ending = lambda: False
    try:
        client.begin("GET")
        return client.finish(may_repeat=False)
    except FAILURES:
        return None
    finally:
        del client.is_ending


@pytest.mark.parametrize("before", (["old"], ["new", "old"]), ids=("renamed", "deleted"))
def test_the_successor_serves_open_connections(site, port, before):
    port.set("old")
    port.set(*before)
    clients = port.connect(site.owner)
    relayed = port.connect(site.front)
    port.set("new")
    for client in clients:
        assert (client.ask() if client.protocol == "h3" else cross(client)) == 200, str(client)
    for client in relayed:
        assert cross(client) in ((200, None) if port.protocol == "Https" else (200,)), str(client)
    for client in clients + relayed:
        client.close()
        assert client.ask("POST") == 200, str(client)


def test_a_connection_that_has_sent_nothing_reaches_the_successor(site, port, monkeypatch):
    port.set("old")
    port.connect(site.owner)
    with socket.create_connection((site.owner.tcp_host, port.number), 10 * SLOW) as sock:
        port.set("new")
        client = port.enter_context(contextlib.closing(HttpClient(None, PROTOCOLS[port.protocol][0], port.host)))
        with monkeypatch.context() as patch:
            patch.setattr(socket, "create_connection", lambda *_: sock)
            assert client.ask() == 200


@pytest.mark.parametrize("spec", ({"denyPeers": ["127.0.0.0/8"]}, {"allowPeers": ["192.0.2.1"]},
                                  {"proxyProtocol": True, "allowPeers": ["127.0.0.0/8"]}, {"protocol": None},
                                  {"port": None}), ids=lambda spec: next(iter(spec)))
def test_a_connection_that_no_successor_accepts_is_closed_without_a_response(site, port, spec):
    others = {"protocol": "Http" if port.protocol == "Https" else "Https", "port": free_port()}
    port.set("old")
    clients = [client for client in port.connect(site.owner) if client.protocol != "h3"]
    port.set("new", **{name: value or others[name] for name, value in spec.items()})
    assert [cross(client) for client in clients] == [None] * len(clients)


def test_the_successor_checks_the_server_name(site):
    with Port(site, "Https") as port:
        port.set("old")
        client = port.enter_context(contextlib.closing(
            HttpClient((site.owner.tcp_host, port.number), "h1", port.host, name="unknown.test")))
        assert client.ask() == 200
        port.set("new", strictSni=True)
        assert cross(client) is None


def test_a_listener_that_takes_one_address_from_a_wildcard_serves_its_open_connections(tmp_path):
    def fixed(**spec):
        return {"kind": "Route", "metadata": {"name": "a"},
                "spec": {"host": "a.test", "respond": {"status": 200}, **spec}}

    with private_network(), contextlib.ExitStack() as stack:
        nodes = Cluster(tmp_path, 1, workers=1)
        stack.callback(nodes.stop)
        node = nodes[0]
        arguments = [word.replace(f"127.0.0.1:{node.http_port}", f"0.0.0.0:{node.http_port}")
                     for word in node.arguments()]
        node.arguments = lambda join=(): arguments
        node.start().wait_ready()
        node.api.apply(documents(fixed()))
        moved, other = ([stack.enter_context(contextlib.closing(HttpClient((ip, node.http_port), protocol, "a.test")))
                         for protocol in PROTOCOLS["Http"]] for ip in (node.tcp_host, "127.0.0.1"))
        assert [client.ask() for client in moved + other] == [200] * 4
        spec = {"port": node.http_port, "protocol": "Http", "addresses": [node.tcp_host]}
        node.api.apply(documents({"kind": "Listener", "metadata": {"name": "inner"}, "spec": spec},
                                 fixed(listeners=["inner"])))
        assert [cross(client) for client in moved] == [200] * 2
        assert [client.ask() for client in moved + other] == [200, 200, 404, 404]
