"""An HTTP/3 response is finished when the client has it: over a slow link, in upgrades and drains, for slow readers."""

import contextlib
import subprocess

import pytest

from support import h3, quic
from support.api import backend, route
from support.proxy_driver import Script, quiet_for
from support.slow_site import HOST, SlowSite, content
from support.wait import SLOW, until

SIZE = 150_000


@pytest.fixture(name="make_slow")
def fixture_make_slow(make_site):
    def make(**options):
        site = make_site(SlowSite, **options)
        site.apply({"kind": "Settings", "metadata": {"name": "default"}, "spec": {"tls": {"http3": True}}},
                   route("local", "localhost", "web", tls={"termination": "Edge"}))
        for node in site:
            until(lambda: any(f":{node.https_port} " in line for line in
                              subprocess.check_output(["ss", "-uln"], text=True).splitlines()), "the UDP port is open")
        return site

    return make


def far_peer(site, **options):
    with site.link.far():
        return site.closing(h3.Peer((site.owner.far_host, site.owner.https_port), HOST, source=site.link.FAR,
                                    **options))


@pytest.mark.parametrize("event", ["upgrade", "drain"])
def test_downloads_of_gtlsclient_survive(make_slow, tmp_path, event):
    """The nodes have each whole response at once. The link is slow until they have begun to stop."""
    site = make_slow(round_trip_ms=100, rate_bits=200_000)
    clients = {}
    for node in site:
        with site.link.far():
            clients[node.name] = site.enter_context(subprocess.Popen(quic.gtlsclient_command(
                (node.far_host, node.https_port), f"https://localhost/{4 * SIZE}/{node.name}",
                options=["-q", "--sni=localhost", f"--download={tmp_path}"])))
        site.callback(clients[node.name].kill)
    until(lambda: site.requested >= set(clients), "the downloads have begun", 30)
    old = getattr(site, event)()
    assert all(client.poll() is None for client in clients.values())
    # The queue must hold the backlog of the slow phase. A shorter one drops whole flights, and a stopping non-owner
    # takes the three seconds of silence that can follow for the end of the transfer.
    # The client answers its last data only with one CONNECTION_CLOSE. If that is lost, the node rightly reports a cut.
    site.link.configure(round_trip_ms=100, rate_bits=2_000_000, loss=0.01, loss_from_far=0, queue_bytes=400_000)
    for name, client in clients.items():
        assert client.wait(15 * SLOW) == 0 and (tmp_path / name).read_bytes() == content(4 * SIZE)
    assert all(process.exits(30) for process in old) and site.connections_cut() == [0, 0]


def test_a_request_that_crosses_a_lost_goaway_is_served(make_slow):
    site = make_slow(size=1, round_trip_ms=int(400 * max(SLOW, 2)))
    peer = far_peer(site, initial_rtt=2 * SLOW)
    peer.link.deaf = True
    site.upgrade()
    quiet_for(1.1)  # the pause between the two GOAWAY frames
    stream = peer.open("/100/late")
    peer.link.deaf = False
    assert peer.answer(stream)[2] == content(100) and peer.end() == h3.NO_ERROR


def test_the_window_of_a_distant_upload_grows(make_slow):
    site = make_slow(size=1, round_trip_ms=400)
    sink = site.closing(Script(lambda wire, _: [None for _ in iter(lambda: wire.sock.recv(1 << 20), b"")]))
    site.apply(backend("web", sink.address))
    peer = far_peer(site, initial_rtt=2 * SLOW)
    peer.link.quic._loss._cc.congestion_window = 1 << 20  # a busy machine would end aioquic's slow start early
    stream = peer.open("/", "POST", end=False)
    peer.send(stream, h3.frame(h3.DATA, bytes(8 << 20)))
    state = peer.link.quic._streams[stream.number]
    peer.link.wait(lambda: state.max_stream_data_remote - state.sender._buffer_start > 700_000)


# ---- clients that read more slowly than the link delivers ----


@contextlib.contextmanager
def serving(size, **settings):
    answer = b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % size + bytes(size)
    with contextlib.closing(Script(lambda wire, _: (wire.head(), wire.send(answer), wire.sock.recv(1)))) as origin, \
            contextlib.closing(h3.Driver(workers=1, **settings)) as driver:
        driver.serve(origin)
        yield driver


@pytest.mark.parametrize("limit", ["stream", "connection"])
def test_a_client_has_time_to_read_its_window(limit):
    """A window of 1.8 MB is worth four timeouts."""
    window, timeout_s = 1_800_000, 0.35 * max(SLOW, 2)
    options = {"window": window} if limit == "stream" else {"window": 1 << 30, "max_data": window}
    with serving(3 * window, client_ms=int(timeout_s * 1000)) as driver, h3.connect(driver, **options) as peer:
        state = peer.link.quic
        state._write_connection_limits = lambda **_: None
        stream = peer.open()
        stream.held = True
        peer.until(lambda: len(stream.body) > window - 1000)
        quiet_for(2.2 * timeout_s)
        assert driver.metrics()["skein_http3_streams"] == 1
        assert peer.until(lambda: stream.reset) == h3.CANCEL, "a client that never reads is still cut"


def test_a_drain_waits_while_a_slow_client_reads_its_last_window():
    window, pause_s = 20_000, 0.5 * max(SLOW, 2)
    with serving(window * 5 // 4) as driver, h3.connect(driver, window=window) as peer:
        stream = peer.open()
        stream.held = True
        peer.until(lambda: stream.credit == 0)
        driver.cmd("drain")
        quiet_for(pause_s)
        peer.allow(stream, window // 2)
        peer.answer(stream)
        quiet_for(pause_s)
        peer.ping()
        assert peer.end() == h3.NO_ERROR


@pytest.mark.long
def test_an_early_response_outlasts_the_limit_for_the_rest_of_its_request():
    with serving(1000) as driver, h3.connect(driver) as peer:
        peer.ping()
        peer.link.deaf = True
        stream = peer.open(method="POST", end=False)
        quiet_for(13)
        peer.link.deaf = False
        peer.ping()
        assert peer.answer(stream)[2] == bytes(1000) and peer.goaway is None
