"""A client that leaves responses unread keeps no slot of an endpoint from others, as far as the budget allows."""

import os
import socket

import pytest

from support import h2, h3
from support.h2_site import HttpSite
from support.proxy_driver import OK, Script, Wire
from support.site import LONG_TIMEOUTS
from support.wait import until

CONTENT = os.urandom(1 << 20) * 32


@pytest.fixture(scope="module")
def site(module_site):
    opened = module_site(HttpSite)
    h3.enable(opened.owner, timeouts=LONG_TIMEOUTS)
    return opened


def respond(line):
    size = int(line.split()[1][1:] or 0)
    return b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % size + CONTENT[:size] if size else OK


def serve(site, slots, protocol="Http1", wait="1m"):
    """For Http2, the endpoint is another route of the owner."""
    origin = site.closing(Script(answer=respond))
    address, policy = origin.address, None
    if protocol == "Http2":
        policy = {"rewrite": {"host": site.serve(address, protocol="Http1")}}
        address = f"127.0.0.1:{site.owner.http_port}"
    limits = {"requestsPerEndpoint": slots, "queueTimeout": wait}
    return site.serve(address, protocol=protocol, policy=policy, limits=limits)


def stall(site, node, host, size):
    sock = socket.socket()
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
    sock.connect(("127.0.0.1", node.http_port))
    wire = site.closing(Wire(sock))
    wire.send(f"GET /{size} HTTP/1.1\r\nHost: {host}\r\n\r\n")
    wire.head()
    return wire


@pytest.mark.parametrize("protocol", ["Http1", "Http2"])
@pytest.mark.parametrize("entry", ["owner", "front"])
def test_http1_readers(site, entry, protocol):
    size, host = 7 << 20, serve(site, 2, protocol)
    reader, *leavers = [stall(site, getattr(site, entry), host, size) for _ in range(3)]
    assert site.owner.get(host).status == 200
    for wire in leavers:
        wire.reset()
    reader.send(f"GET / HTTP/1.1\r\nHost: {host}\r\n\r\n")
    assert reader.exactly(size) == CONTENT[:size]
    assert reader.response()[2] == b"ok"


@pytest.mark.parametrize("entry", ["owner", "front"])
def test_stream_readers(site, proto, entry):
    size, host = 3 << 19, serve(site, 3)
    peer = site.closing(proto.connect(getattr(site, entry), host))
    streams = [peer.open(f"/{size}", host=host) for _ in range(3)]
    for stream in streams:
        stream.held = True
    peer.until(lambda: all(stream.pairs for stream in streams))
    assert site.owner.get(host).status == 200
    peer.allow(streams[0], size)
    assert peer.answer(streams[0])[2] == CONTENT[:size]
    peer.close()


def test_a_buffered_response_is_logged_as_complete(site, proto):
    size, host = 3 << 19, serve(site, 1)
    peer = site.closing(proto.connect(site.owner, host))
    stream = peer.open(f"/{size}", host=host)
    stream.held = True
    peer.until(lambda: stream.pairs)
    assert site.owner.get(host).status == 200
    peer.allow(stream, size)
    assert peer.answer(stream)[2] == CONTENT[:size]
    peer.ping()
    assert [record["status"] for record in site.logged(host, 2)] == [200, 200]


def test_a_response_above_the_limit_keeps_its_slot(site):
    host = serve(site, 1, wait="500ms")
    wire = stall(site, site.owner, host, len(CONTENT))
    assert site.owner.get(host).status == 503
    assert wire.exactly(len(CONTENT)) == CONTENT


def test_finished_responses_count_until_their_client_leaves(site):
    host = serve(site, 1, wait="1s")
    peer = h2.connect(site.owner)
    streams = [peer.open(f"/{7 << 20}", host=host) for _ in range(10)]
    for stream in streams:
        stream.held = True
    peer.until(lambda: all(stream.pairs for stream in streams))
    assert 503 in [stream.status for stream in streams]
    peer.close()
    until(lambda: site.owner.get(host).status == 200, "the slot is free")
    stall(site, site.owner, host, 7 << 20)
    until(lambda: site.owner.get(host).status == 200, "the budget is free")
