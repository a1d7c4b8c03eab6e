"""An owner drains the TLS connections that another node relays when that node is upgraded, stopped or drained."""

import json
import socket
import ssl

import grpc
import pytest

from support import h2, h3, quic
from support.api import backend, route
from support.grpc_peers import Server, chat, open_channel
from support.origin import Origin
from support.proxy_driver import Wire, get
from support.site import Site
from support.size import sized
from support.upgrade import Generations
from support.wait import SLOW, until

LONG_TIMEOUTS = {"SKEIN_NODE_DRAIN_TIMEOUT": "10m", "SKEIN_NODE_DRAIN_DELAY": "0s"}


class RelaySite(Site):
    def start(self):
        super().start()
        origin = self.closing(Origin("origin"))
        self.apply(backend("origin", origin.address), route("plain", "plain.test", "origin"),
                   route("tls", "a.test", "origin", tls={"termination": "Edge"}))
        until(lambda: get(Wire(self.dial(self.owner, "http/1.1")))[0] == 200, "the owner has a certificate")
        return self

    def dial(self, node, protocol):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        context.set_alpn_protocols([protocol])
        sock = socket.create_connection(("127.0.0.1", node.https_port), 10 * SLOW)
        return self.closing(context.wrap_socket(sock, server_hostname="a.test"))

    def http1(self, node):
        wire = Wire(self.dial(node, "http/1.1"))
        assert not is_last_response(wire)
        return wire

    def http2(self, node):
        peer = h2.Peer(self.dial(node, "h2"))
        assert peer.ask(scheme="https")[0] == 200
        return peer


def is_last_response(wire):
    status, fields, _ = get(wire)
    if status != 200:
        raise RuntimeError(f"status {status}")  # until() would retry after an AssertionError
    return fields.get("connection") == "close"


def expect_close(wire):
    until(lambda: is_last_response(wire), "a response has Connection: close")
    assert wire.rest() == b""
    wire.sock.close()


@pytest.fixture(autouse=True)
def long_timeouts(monkeypatch):
    for name, value in LONG_TIMEOUTS.items():
        monkeypatch.setenv(name, value)


@pytest.mark.parametrize("change, size", [  # three nodes share an address
    ("upgrade", 2), ("stop", 3), ("drain", 2), *sized([], [("upgrade", 3), ("stop", 2), ("drain", 3)])])
def test_busy_clients_are_asked_to_reconnect(make_site, change, size):
    site = make_site(RelaySite, size=size)
    processes = site.closing(Generations(site.front.data)) if change == "upgrade" else None
    direct, wire, peer = site.http1(site.owner), site.http1(site.front), site.http2(site.front)
    upload = peer.open(method="POST", scheme="https", fields=[("content-length", "4")], end=False)
    peer.ping()

    if change == "upgrade":
        processes.upgrade()
    elif change == "stop":
        site.front.terminate()
    else:
        site.api.put("nodes", site.front.name, {"drain": True})

    peer.until(lambda: peer.goaway)
    assert peer.goaway == (2**31 - 1, 0)
    peer.write(upload, b"body")
    assert peer.answer(upload)[0] == 200
    assert peer.end() == 0
    peer.close()
    expect_close(wire)
    assert not is_last_response(direct)
    if change == "upgrade":
        assert processes[0].exits()
    elif change == "stop":
        site.front.check_end()


def test_idle_connection_does_not_delay_a_stop(make_site):
    site = make_site(RelaySite)
    wire = site.http1(site.front)
    site.front.terminate()
    assert wire.rest() == b""
    wire.sock.close()
    site.front.check_end()


def test_drained_node_keeps_no_later_connection_but_its_pool(make_site):
    site = make_site(RelaySite)
    first = site.http2(site.front)
    assert site.front.get("plain.test").status == 200
    site.api.put("nodes", site.front.name, {"drain": True})
    first.until(lambda: first.goaway)
    expect_close(Wire(site.dial(site.front, "http/1.1")))

    def hops():
        return site.api.metrics()['skein_hop_connections_total{encrypted="false"}']

    before = hops()
    for _ in range(10):
        assert site.front.get("plain.test").status == 200
    assert hops() == before


def test_http3_client_of_a_drained_node_gets_goaway(make_site):
    quic.require()
    site = make_site(RelaySite)
    h3.enable(site.owner)
    with h3.connect(site.front) as peer:
        assert peer.answer(peer.open())[0] == 200
        assert site.api.metric("skein_http3_connections_total") == 1
        site.api.put("nodes", site.front.name, {"drain": True})
        peer.until(lambda: peer.goaway is not None)


@pytest.mark.parametrize("change", ["upgrade", "stop"])
def test_grpc_call_that_a_timeout_aborts_is_unavailable(make_site, monkeypatch, change):
    monkeypatch.setenv("SKEIN_NODE_DRAIN_TIMEOUT", "1s")
    monkeypatch.setenv("SKEIN_NODE_UPGRADE_TIMEOUT", "1s")
    site = make_site(Site, size=1, access_log=True)
    site.apply(backend("grpc", site.closing(Server()).address, protocol="Http2"), route("grpc", "a.test", "grpc"))
    with open_channel(site, "a.test") as channel, chat(channel) as (call, _):
        if change == "upgrade":
            site.closing(Generations(site.owner.data)).upgrade()
        else:
            site.owner.terminate()
        assert call.code() == grpc.StatusCode.UNAVAILABLE
    assert site.owner.wait_exit() == 0
    assert [json.loads(line)["grpcStatus"] for line in site.access_log.read_text().splitlines()] == ["UNAVAILABLE"]
