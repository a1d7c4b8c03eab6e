"""The window of a distant upload grows with its rate, also beside idle streams and through a non-owner."""

import socket
import ssl

from support import h2
from support.api import backend, route
from support.proxy_driver import Script
from support.slow_site import SlowSite
from support.wait import until


def discard(wire, _):
    while wire.sock.recv(1 << 20):
        pass


def test_the_window_grows_beside_idle_streams(make_site):
    site = make_site(SlowSite, size=1, round_trip_ms=200)
    site.apply(backend("sink", site.closing(Script(discard)).address), route("sink", "a.test", "sink"))
    with site.link.far():
        peer = site.closing(h2.Peer(socket.create_connection((site.owner.far_host, site.owner.http_port))))
    *idle, upload = [peer.open(method="POST", end=False) for _ in range(5)]
    for stream in idle:
        peer.write(stream, bytes(70_000), end=False)
    until(lambda: peer.write(upload, bytes(50_000), end=False) or upload.window > 1 << 20, "the window grows", 20, 0)
    assert all(stream.window <= 512 << 10 for stream in idle)


def test_the_window_grows_through_a_node_that_relays_tls(make_site):
    site = make_site(SlowSite, size=2, round_trip_ms=200)
    site.apply(backend("sink", site.closing(Script(discard)).address),
               route("sink", "a.test", "sink", tls={"termination": "Edge"}))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_alpn_protocols(["h2"])
    with site.link.far():
        sock = socket.create_connection((site.nodes[1].far_host, site.nodes[1].https_port))
    peer = site.closing(h2.Peer(context.wrap_socket(sock, server_hostname="a.test")))
    upload = peer.open(method="POST", scheme="https", end=False)
    until(lambda: peer.write(upload, bytes(50_000), end=False) or upload.window > 1 << 20, "the window grows", 20, 0)
