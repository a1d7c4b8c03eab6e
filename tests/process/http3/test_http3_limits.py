"""What an HTTP/3 client can cost: handshakes, amplification, floods, memory and time. Also draining."""

import contextlib
import ctypes
import os
import re
import signal
import socket
import threading
import time
from pathlib import Path

import pytest
from cryptography.x509 import DNSName

from support import h3, quic, x509
from support.chaos import is_sanitized
from support.ports import free_port
from support.proxy_driver import OK, Script, quiet_for
from support.wait import SLOW, until

pytestmark = pytest.mark.xdist_group("http3-limits")

FLOOD = 'skein_http3_faults_total{reason="flood"}'


class Endpoint(Script):
    """/endless sends without end, /deaf reads nothing and /wait responds late; `release` ends the waiting."""

    def __init__(self):
        self.sent, self.release = 0, threading.Event()
        super().__init__(self.respond)

    def respond(self, wire, _):
        while True:
            line, fields, _ = wire.head()
            self.requests.append(path := line.split()[1])
            if path in ("/deaf", "/wait"):
                self.release.wait(60 * SLOW)
            wire.body(fields)
            wire.send(OK if path != "/endless" else "HTTP/1.1 200 OK\r\n\r\n")
            while path == "/endless":
                wire.send(bytes(65536))
                self.sent += 65536

    def is_stalled(self):
        sent = self.sent
        quiet_for(0.2)
        return 0 < sent == self.sent

    def close(self):
        self.release.set()
        super().close()


@pytest.fixture(name="own")
def fixture_own():
    with contextlib.ExitStack() as stack:
        yield lambda thing: stack.enter_context(contextlib.closing(thing))


@pytest.fixture(name="start")
def fixture_start(own):
    def start(**settings):
        origin, driver = own(Endpoint()), own(h3.Driver(workers=1, **settings))
        driver.serve(origin)
        return driver, origin

    return start


def growth_is_below(driver, before, kib):
    return driver.memory_kib() - before < kib or is_sanitized(driver)


def is_retry(datagram):
    return datagram[0] & 0xb0 == 0xb0


# ---- handshakes ----


def test_retry_under_load(start, own):
    """Clients that forge their address never see a response, and must not lock others out."""
    driver, _ = start(tls="handshakes=8 inspect=60000", client_header_ms=60000)
    assert own(h3.connect(driver)).link.retries == 0
    for _ in range(30):
        forged = own(quic.Connection(driver.https_port, deaf=True))
        forged.wait(lambda: forged.bytes_received)
    assert driver.metrics()["skein_quic_retries_total"] >= 28
    peer = own(h3.connect(driver))
    assert peer.link.retries == 1 and peer.ask()[0] == 200
    assert quic.gtlsclient(driver.https_port, "https://a.test/")[0] == [200]

    def move_after_retry(datagram, to_server):
        if not to_server and is_retry(datagram):
            nat.rebind("127.0.0.9")

    with quic.Forwarder(driver.https_port, drop=move_after_retry) as nat:
        assert own(quic.Connection(nat.port)).end() == quic.INVALID_TOKEN
    foreign = own(h3.connect(driver, token=os.urandom(40)))
    assert foreign.link.retries == 1 and foreign.ask()[0] == 200, "another server's token counts as none"


def test_a_burst_of_handshakes_is_served_in_turn(start, own):
    driver, _ = start()
    os.kill(driver.process.pid, signal.SIGSTOP)
    try:
        links = [own(quic.Connection(driver.https_port)) for _ in range(20)]
    finally:
        os.kill(driver.process.pid, signal.SIGCONT)
    assert [link.established().retries for link in links] == [0] * 20


def test_retry_for_forged_clients_that_close_at_once(start, own):
    """Initial keys are public, so such a client can free its place after it has cost a signature."""
    driver, _ = start(tls="handshakes=8")
    assert own(h3.connect(driver)).link.retries == 0
    began, signed = time.monotonic(), 0
    for _ in range(40):
        forged = quic.connection.QuicConnection(configuration=quic.QuicConfiguration(alpn_protocols=["h3"]))
        forged.connect(address := ("127.0.0.1", driver.https_port), 0)
        sock = own(quic.udp_socket())
        sock.settimeout(10 * SLOW)
        sock.sendto(forged.datagrams_to_send(0)[0][0], address)
        signed += not is_retry(sock.recv(2000))
        forged.close()
        sock.sendto(forged.datagrams_to_send(0)[0][0].ljust(1200, b"\0"), address)
    assert signed <= 3 + 25 * (time.monotonic() - began), "beyond its share, a worker signs 25 per second"
    assert own(h3.connect(driver)).ask()[0] == 200


def test_unfinished_handshakes_expire(start, own):
    limit = int(500 * SLOW)
    driver, _ = start(tls=f"handshakes=8 inspect={limit}", client_header_ms=limit)
    for _ in range(4):
        forged = quic.Connection(driver.https_port, deaf=True)
        forged.wait(lambda: forged.bytes_received)
        forged.close(None)
    until(lambda: driver.connections() == 0 and own(h3.connect(driver)).link.retries == 0, "no Retry is needed")


def test_amplification_with_a_large_certificate(start, own):
    names = [DNSName(f"{os.urandom(12).hex()}.test") for _ in range(600)]
    driver, _ = start(leaf=x509.issue("a.test", x509.issue("ca"), alt_names=names))
    forged = own(quic.Connection(driver.https_port, deaf=True, initial_rtt=100))
    forged.wait(lambda: forged.bytes_received)
    peer = own(h3.connect(driver))
    assert peer.ask()[0] == 200 and peer.link.bytes_received > 18000
    quiet_for(1.2)  # longer than the first probe timeout
    assert forged.bytes_sent == 1200 and forged.bytes_received <= 3600


def test_amplification_towards_a_new_address(start, own):
    driver, origin = start()
    link = (peer := own(h3.connect(driver, window=16 << 20))).link
    assert peer.ask()[0] == 200
    peer.ping()
    with link.changed:
        link.deaf = True
        sent, received = link.bytes_sent, link.bytes_received
        link.move("127.0.0.9")
    peer.open("/endless")
    until(origin.is_stalled, "the response is ready")
    assert 0 < link.bytes_received - received <= 3 * (link.bytes_sent - sent)


def test_a_large_hello_in_reordered_and_lost_pieces(start, own):
    driver, _ = start()
    padding = h3.frame(0x1f * 7 + 0x1b, bytes(9000))
    with quic.Forwarder(driver.https_port, loss=0.05, reorder=0.5) as nat:
        for _ in range(3):
            assert own(h3.Peer(nat.port, edit_parameters=lambda encoded: encoded + padding)).ask()[0] == 200


def test_random_and_replayed_datagrams(start, own):
    driver, origin = start()
    with quic.Forwarder(driver.https_port, log=[]) as nat, quic.udp_socket("127.0.0.9") as sock:
        peer = own(h3.Peer(nat.port))
        assert peer.ask("/once")[0] == 200
        for datagram in [datagram for to_server, datagram in nat.log if to_server]:
            for size in (0, 1, 5, 17, 21, 40, len(datagram) - 1, len(datagram)):
                sock.sendto(datagram[:size], ("127.0.0.1", driver.https_port))
                sock.sendto(datagram[:size] + os.urandom(len(datagram[size:])), ("127.0.0.1", driver.https_port))
        assert peer.ask("/after")[0] == 200
    assert origin.requests == ["/once", "/after"] and driver.metrics()["skein_quic_migrations_total"] == 0


def test_a_full_node_sheds_idle_connections_for_new_ones(start, own):
    driver, origin = start(connections_max=8)
    busy = own(h3.connect(driver))
    stream = busy.open("/wait")
    crowd = []
    for _ in range(12):
        with contextlib.suppress(quic.Closed):
            crowd.append(own(h3.connect(driver, source="127.0.0.9")))
    assert own(h3.connect(driver)).ask()[0] == 200 and driver.connections() <= 8
    assert any(peer.link.closed for peer in crowd)
    origin.release.set()
    assert busy.answer(stream)[0] == 200


def test_a_failed_assertion_of_ngtcp2_ends_only_its_connection(start, own):
    """Version 0.12 aborts when it retires one connection ID twice. Later versions tolerate it."""
    driver, origin = start()
    peer, other = own(h3.connect(driver)), own(h3.connect(driver))
    peer.open("/endless")
    peer.ping()
    retire_all, late = b"\x18\x20\x20\x08" + os.urandom(24), b"\x18\x10\0\x08" + os.urandom(24)
    peer.link.send_frame(retire_all + late + late)
    library = ctypes.CDLL(re.search(r"\S+/libngtcp2\.so\S+", Path(f"/proc/{driver.process.pid}/maps").read_text())[0])
    library.ngtcp2_version.restype = ctypes.c_void_p
    is_old = not library.ngtcp2_version(0x010000)
    assert other.ask()[0] == 200
    assert driver.metrics()['skein_http3_faults_total{reason="assertion"}'] == is_old
    if is_old:
        with pytest.raises(quic.Closed, match=quic.STATELESS_RESET):
            peer.ping()
        until(lambda: driver.connections() == 1 and origin.open == 1, "its request is cancelled")


# ---- floods ----


@pytest.mark.parametrize("how", ["cancel", "stop", "before-headers", "malformed"])
def test_a_flood_of_stream_resets(start, own, how):
    """The node tolerates 100 resets a second. Batches keep the client far above that rate on a busy machine."""
    driver, _ = start()
    silent = own(socket.create_server(("127.0.0.1", free_port()), backlog=4096))
    driver.backend("silent", "%s:%d" % silent.getsockname())
    driver.rule("/", "silent")
    driver.host("silent.test")
    peer, other = own(h3.connect(driver)), own(h3.connect(driver))
    state = peer.link.quic
    request = b"\1" if how == "before-headers" else h3.headers([
        (":method", "GET"), (":scheme", "https"), (":authority", "silent.test"), (":path", "/"),
        *[("te", "x")] * (how == "malformed")])
    with pytest.raises(quic.Closed) as closed:
        for _ in range(200):
            peer.link.wait(lambda: state._remote_max_streams_bidi >= state.get_next_available_stream_id() // 4 + 50)
            with peer.link.batch():
                streams = [peer.send(None, request, end=how != "before-headers") for _ in range(50)]
            # A reset discards unsent data, and a stream that the node has never seen costs it nothing.
            peer.link.wait(lambda: not any(map(peer.unsent, streams)))
            peer.ping()
            with peer.link.batch():
                for stream in streams * (how != "malformed"):
                    peer.reset(stream, sending=how != "stop")
    assert closed.value.code in (h3.EXCESSIVE_LOAD, quic.STATELESS_RESET) and driver.metrics()[FLOOD] == 1
    assert other.ask()[0] == 200


@pytest.mark.parametrize("where", ["control", "request", "body"])
def test_a_flood_of_empty_frames(start, own, where):
    driver, _ = start()
    peer = own(h3.connect(driver))
    stream = {"control": lambda: peer.control, "request": lambda: None,
              "body": lambda: peer.open(method="POST", end=False)}[where]()
    peer.send(stream, h3.frame(h3.DATA if where == "body" else 0x21) * 100_000)
    assert peer.end() == h3.EXCESSIVE_LOAD and driver.metrics()[FLOOD] == 1


def test_a_header_section_without_an_end(start, own):
    driver, origin = start()
    peer = own(h3.connect(driver))
    stream = peer.send(None, h3.frame(h3.HEADERS, b"\0\0" + b"\xdd" * 1_000_000, length=1 << 40))
    with contextlib.suppress(quic.Closed):
        peer.until(lambda: stream.over)
    assert (peer.link.closed.code if peer.link.closed else stream.reset or stream.status) in (431, h3.EXCESSIVE_LOAD)
    assert not origin.requests


# ---- memory ----


@pytest.mark.memory
@pytest.mark.parametrize("how", ["never-reads", "never-acknowledges"])
def test_a_stalled_client_holds_little_and_is_cut_off(start, own, how):
    driver, origin = start(client_ms=2500)
    other = own(h3.connect(driver))
    assert other.ask()[0] == 200
    before = driver.memory_kib()
    peer = own(h3.connect(driver, window=1000 if how == "never-reads" else 1 << 30, max_data=1 << 30))
    peer.link.deaf = how == "never-acknowledges"
    with peer.link.changed:
        streams = [peer.open("/endless") for _ in range(8)]
    until(origin.is_stalled, "the endpoint is held back")
    assert other.ask()[0] == 200 and growth_is_below(driver, before, 4096)
    until(lambda: origin.open <= 1 and driver.metrics()["skein_http3_streams"] == 0, "the streams time out")
    if how == "never-reads":
        for stream in streams:
            stream.held = True
        assert {peer.until(lambda: stream.reset) for stream in streams} == {h3.CANCEL}
        assert peer.ask()[0] == 200


@pytest.mark.memory
def test_an_endpoint_that_does_not_read_holds_back_only_its_stream(start, own):
    driver, origin = start()
    peer, before = own(h3.connect(driver)), driver.memory_kib()
    stream = peer.open("/deaf", "POST", end=False)
    peer.send(stream, h3.frame(h3.DATA, bytes(16 << 20)))

    def is_blocked():
        unsent = peer.unsent(stream)
        quiet_for(0.3)
        return peer.unsent(stream) == unsent > 0

    until(is_blocked, "flow control stops the upload", 30)
    assert peer.ask(method="POST", body=bytes(300_000))[0] == 200 and growth_is_below(driver, before, 4096)


@pytest.mark.memory
def send_after_gaps(peer, streams=60, step=650):
    """Sixty streams stay within the window of the connection."""
    window = peer.link.quic._remote_max_stream_data_bidi_remote
    with contextlib.suppress(quic.Closed):
        for number in range(0, 4 * streams, 4):
            peer.link.send_frame(b"".join(b"\x0e" + h3.varint(number) + h3.varint(at) + b"\1x"
                                          for at in range(1, window, step)))
            peer.link.wait(lambda: not peer.link.quic.raw_frames)
        peer.ping()


def test_data_after_gaps_is_bounded(start, own):
    """Single bytes all over the windows of all streams make the library allocate a buffer for each."""
    driver, _ = start()
    peer, before = own(h3.connect(driver)), driver.memory_kib()
    send_after_gaps(peer)
    assert not peer.link.closed
    assert growth_is_below(driver, before, 16 << 10) and own(h3.connect(driver)).ask()[0] == 200


@pytest.mark.long
def test_a_worker_at_its_memory_budget_closes_the_largest_connections(start, own):
    driver, _ = start(client_header_ms=600_000)
    for _ in range(90):
        send_after_gaps(own(h3.connect(driver)), step=8000)
    closed = driver.metrics()['skein_http3_faults_total{reason="memory"}']
    assert 0 < closed < 45
    modest = own(h3.connect(driver))
    for hog in range(3):
        send_after_gaps(modest, 10 * (hog + 1), step=8000)
        send_after_gaps(own(h3.connect(driver)), step=8000)
    modest.ping()
    assert driver.metrics()['skein_http3_faults_total{reason="memory"}'] >= closed + 3


@pytest.mark.timing
@pytest.mark.scale
def test_memory_per_idle_connection(start, own):
    driver, _ = start()

    def add(count):
        for _ in range(count):
            assert own(h3.connect(driver)).ask()[0] == 200
        return driver.memory_kib()

    before = add(20)
    add(200)
    until(lambda: (add(0) - before) * 1024 // 200 <= 50_000, "idle connections shrink")


def test_connections_wake_up_after_their_memory_was_packed(start, own):
    driver, _ = start()
    peers = [own(h3.connect(driver)) for _ in range(5)]
    assert {peer.ask()[0] for peer in peers} == {200}
    quiet_for(1.5)  # packing begins after a second
    peers[0].link.move("127.0.0.9")
    with peers[1].link.acting() as state:
        state.request_key_update()
    peers[2].close()
    for peer in (*peers[:2], peers[3]):
        assert peer.ask(method="POST", body=bytes(100_000))[0] == 200
    driver.cmd("drain")
    assert peers[4].end() == h3.NO_ERROR and peers[4].goaway == 4


# ---- time ----


def test_timeouts_of_streams_and_connections(start, own):
    limit = int(500 * max(SLOW, 2))
    driver, _ = start(client_ms=limit, client_header_ms=limit, keepalive_ms=limit, server_ms=2 * limit)
    silent, peer = own(h3.connect(driver)), own(h3.connect(driver))
    slow, bodiless = peer.open("/wait"), peer.open(method="POST", end=False)
    cut = own(h3.connect(driver))
    head = cut.send(None, h3.frame(h3.HEADERS, b"\0\0", length=9))
    assert peer.answer(bodiless)[0] == 408 and peer.answer(slow)[0] == 504
    assert peer.end() == h3.NO_ERROR and peer.goaway == 8
    assert silent.end() in (h3.NO_ERROR, quic.IDLE) and cut.end() and not head.body.startswith(b"ok")
    until(lambda: driver.connections() == 0, "the connections are gone")


def test_a_reset_that_the_client_ignores_ends_the_connection_after_the_other_requests(start, own):
    driver, origin = start(client_ms=int(500 * SLOW), server_ms=60000)
    peer = own(h3.connect(driver))
    slow, ignored = peer.open("/wait"), peer.open(method="POST", end=False)
    with peer.link.acting() as state:
        state._streams[ignored.number].sender.reset = lambda error_code: None
    assert peer.answer(ignored)[0] == 408
    peer.until(lambda: peer.goaway == 8)
    origin.release.set()
    assert peer.answer(slow)[0] == 200 and peer.end() == h3.NO_ERROR


def test_a_download_continues_when_the_path_no_longer_carries_large_datagrams(start, own):
    driver, _ = start()
    with quic.Forwarder(driver.https_port, log=[]) as path:
        peer = own(h3.Peer(path.port))
        download = peer.open("/endless")
        peer.until(lambda: sum(len(datagram) > 1300 for _, datagram in path.log) > 20)
        path.drop = lambda datagram, _: len(datagram) > 1200
        wanted = len(download.body) + (2 << 20)
        peer.until(lambda: len(download.body) > wanted)
        assert path.dropped


def test_a_client_that_disappears(start):
    limit = int(500 * max(SLOW, 2))
    driver, _ = start(keepalive_ms=limit, client_ms=limit)
    for path in ("/", "/endless"):
        peer = h3.connect(driver)
        stream = peer.open(path)
        peer.until(lambda: stream.pairs)
        peer.link.close(None)
    until(lambda: driver.connections() == 0, "the connections are gone")


def test_a_slow_response_outlasts_the_idle_timeout_of_the_client(start, own):
    """aioquic and gtlsclient send no keep-alives, so the server has to."""
    driver, origin = start()
    peer = own(h3.connect(driver, idle_timeout=max(SLOW, 2)))
    stream = peer.open("/wait")
    quiet_for(1.25 * max(SLOW, 2))
    origin.release.set()
    assert peer.answer(stream)[0] == 200


def test_drain_completes_what_is_in_flight(start, own):
    driver, origin = start()
    peer, idle = own(h3.connect(driver)), own(h3.connect(driver))
    assert idle.ask()[0] == 200
    streams = [peer.open("/wait", "POST", end=False), *(peer.open("/wait") for _ in range(10))]
    until(lambda: len(origin.requests) == 12, "all are at the endpoint")
    driver.cmd("drain")
    peer.until(lambda: peer.goaway == 44)
    assert idle.end() == h3.NO_ERROR and idle.goaway == 4
    late = peer.open("/late")
    assert peer.until(lambda: late.reset) == h3.REQUEST_REJECTED and "/late" not in origin.requests
    peer.write(streams[0], b"the rest")
    origin.release.set()
    assert {peer.answer(stream)[2] for stream in streams} == {b"ok"}
    assert peer.end() == h3.NO_ERROR
    until(lambda: driver.connections() == 0, "nobody is left")


def test_drain_waits_until_the_last_response_is_acknowledged(start, own):
    driver, origin = start()
    peer = own(h3.connect(driver))
    stream = peer.open("/wait")
    until(lambda: origin.requests, "the request arrives")
    driver.cmd("drain")
    peer.until(lambda: peer.goaway == 4)
    peer.ping()
    peer.link.deaf, received = True, peer.link.bytes_received
    origin.release.set()
    peer.link.wait(lambda: peer.link.bytes_received > received + 100)
    peer.link.deaf = False
    assert peer.answer(stream)[2] == b"ok" and peer.end() == h3.NO_ERROR
