"""The window of a distant upload grows with its rate, also beside idle streams that once carried data."""

import socket

from support import h2
from support.api import backend, route
from support.proxy_driver import Script
from support.slow_site import SlowSite
from support.wait import until


def test_the_window_grows_beside_idle_streams(make_site):
    def discard(wire, _):
        while wire.sock.recv(1 << 20):
            pass

    site = make_site(SlowSite, size=1, round_trip_ms=200)
    site.apply(backend("sink", site.closing(Script(discard)).address), route("sink", "a.test", "sink"))
    with site.link.far():
        peer = site.closing(h2.Peer(socket.create_connection((site.owner.far_host, site.owner.http_port))))
    *idle, upload = [peer.open(method="POST", end=False) for _ in range(5)]
    for stream in idle:
        peer.write(stream, bytes(70_000), end=False)
    until(lambda: peer.write(upload, bytes(50_000), end=False) or upload.window > 1 << 20, "the window grows", 20, 0)
    assert all(stream.window <= 512 << 10 for stream in idle)
