"""Upgrades, drains and timeouts cut no download over a slow link, in any TCP protocol, directly or forwarded."""

import socket

import pytest

from support.proxy_driver import quiet_for
from support.size import sized
from support.slow_site import HOST, SlowSite
from support.wait import until


@pytest.mark.parametrize("event", sized(["upgrade"], ["upgrade", "drain"]))
def test_a_process_ends_only_when_its_clients_have_everything(make_site, event):
    site = make_site(SlowSite, start=False, round_trip_ms=40).start(extra=("--node.drainTimeout", "5m"))
    site.limit_windows(16_000)
    site.responding.clear()
    downloads = site.start_downloads(sized(80_000, 200_000))
    site.link.configure(round_trip_ms=40, rate_bits=3_500_000, queue_bytes=400_000)
    site.responding.set()
    processes = getattr(site, event)()
    assert all(process.exits(60) for process in processes)
    site.link.configure(loss=1)  # as when a container's network ends with its process
    assert downloads.failures() == {}
    assert site.connections_cut() == [0, 0]
    assert [node.wait_exit() for node in site] == [0, 0]


def test_an_undelivered_response_counts_as_cut(make_site):
    site = make_site(SlowSite, start=False, size=1).start(extra=("--node.upgradeTimeout", "2s"))
    site.limit_windows(4096)
    with site.link.far(), socket.create_connection((site.owner.far_host, site.owner.http_port)) as sock:
        sock.sendall(f"GET /12000/unread HTTP/1.1\r\nHost: {HOST}\r\n\r\n".encode())
        until(lambda: site.requested, "the endpoint has the request")
        assert site.upgrade()[0].exits()
    assert site.connections_cut() == [1]


@pytest.mark.scale
def test_steady_readers_outlast_every_timeout(make_site):
    """Each client gets about 125 kB/s, so its socket reports room only every eight seconds."""
    site = make_site(SlowSite, round_trip_ms=200)
    site.limit_windows(32_000)
    site.link.sysctl("ipv4/tcp_wmem", "4096 3000000 3000000")
    site.link.sysctl("ipv4/tcp_rmem", "4096 131072 131072")  # scales the steps between the nodes to the timeouts
    timeouts = {"client": "3s", "server": "3s", "tunnel": "3s", "keepAlive": "1s"}
    site.apply({"kind": "Settings", "metadata": {"name": "default"}, "spec": {"timeouts": timeouts}})
    downloads = site.start_downloads(4_000_000, chatter=False)
    quiet_for(8)
    site.link.configure(round_trip_ms=2)
    assert downloads.failures() == {}
