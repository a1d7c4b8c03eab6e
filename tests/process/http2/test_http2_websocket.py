"""WebSockets over HTTP/2 (RFC 8441) and HTTP/3 (RFC 9220), through the owner of a route and through a non-owner."""

import asyncio
import base64
import contextlib
import hashlib
import http
import os
import queue
import signal
import socket
import subprocess
import threading

import pytest
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from websockets.legacy.server import serve

from support import h2, h3, quic
from support.api import backend, documents, route
from support.browser import Browser
from support.browser import CHROMIUM
from support.cluster import Cluster
from support.non_owner import start_sharded
from support.proxy_driver import OK, Script, Wire
from support.wait import SLOW

pytestmark = pytest.mark.xdist_group("http2-websocket")

BOTH = {"termination": "Edge", "insecure": "Allow"}
SWITCH = b"HTTP/1.1 101 OK\r\nConnection: upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Accept: %s\r\n\r\n"
REFUSALS = {"/ok": OK, "/wrong-key": SWITCH % (b"A" * 28), "/denied": b"HTTP/1.1 403 No\r\nContent-Length: 0\r\n\r\n"}
PAGE = b"""<script>
const socket = new WebSocket(`wss://${location.host}/socket`, ['chat']);
const text = Array.from({length: 30000}, Math.random).join();
let echoed = false;
socket.onopen = () => socket.send(text);
socket.onmessage = event => { echoed = event.data === text; socket.close(4000); };
socket.onclose = event => fetch(`/result/${echoed}/${socket.protocol}/${event.code}/${event.wasClean}`);
</script>"""


def endpoint(wire, events):
    """Echoes raw bytes after the handshake, unless the path asks for something else."""
    line, fields, _ = wire.head()
    path = line.split()[1]
    if path in REFUSALS:
        wire.send(REFUSALS[path].replace(b"\r\n", b"\r\nConnection: close\r\n", 1))
        events.put(wire.rest())
        return
    assert line.startswith("GET") and len(fields["sec-websocket-key"]) == 24 and "transfer-encoding" not in fields
    digest = hashlib.sha1((fields["sec-websocket-key"] + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11").encode()).digest()
    wire.send(SWITCH % base64.b64encode(digest) + b"<")
    if path == "/half-close":
        wire.sock.shutdown(socket.SHUT_WR)
    if path != "/echo":
        events.put(wire.rest())
        return
    while wire.fill():
        wire.send(wire.exactly(len(wire.data)))
    wire.send(b">")


@contextlib.contextmanager
def application(events):
    """A real WebSocket server, which also serves the page. Yields its address."""

    async def echo(connection):
        # Only HTTP/2 spells the names in lower case.
        events.put("h2" if "origin" in dict(connection.request_headers.raw_items()) else "http/1.1")
        await connection.send(await connection.recv())
        await connection.wait_closed()

    async def page(path, _):
        if path.startswith("/result"):
            events.put(path)
        return None if path == "/socket" else (http.HTTPStatus.OK, {"Content-Type": "text/html"}, PAGE)

    async def run():
        async with serve(echo, sock=listener, process_request=page, subprotocols=["chat"]):
            await asyncio.to_thread(stop.wait)

    listener, stop = socket.create_server(("127.0.0.1", 0)), threading.Event()
    threading.Thread(target=asyncio.run, args=(run(),), daemon=True).start()
    try:
        yield f"127.0.0.1:{listener.getsockname()[1]}"
    finally:
        stop.set()


@pytest.fixture(name="tier", scope="module")
def fixture_tier(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("websocket"), 2)
    events = queue.Queue()
    cluster.next_event = lambda: events.get(timeout=60 * SLOW)
    with contextlib.ExitStack() as stack:
        raw = stack.enter_context(contextlib.closing(Script(lambda wire, _: endpoint(wire, events))))
        plain = stack.enter_context(contextlib.closing(Script()))
        address = stack.enter_context(application(events))
        stack.callback(cluster.stop)
        start_sharded(cluster)[0].api.apply(documents(
            {"kind": "Settings", "metadata": {"name": "default"},
             "spec": {"limits": {"headerCount": 1024}, "tls": {"http3": True}}},
            backend("raw", raw.address), backend("app", address), backend("plain", plain.address),
            route("raw", "a.test", "raw", tls=BOTH), route("plain", "plain.test", "plain", tls=BOTH),
            route("idle", "idle.test", "raw", tls=BOTH, timeouts={"tunnel": "300ms"}),
            route("app", "app.test", "app", tls={"termination": "Edge"})))
        yield cluster


@pytest.fixture(name="entry", params=[0, 1], ids=["owner", "non-owner"])
def fixture_entry(tier, request):
    return tier[request.param]


@pytest.fixture(name="peer")
def fixture_peer(entry, proto):
    with contextlib.closing(proto.connect(entry)) as peer:
        yield peer
        assert peer.ask(host="plain.test")[0] == 200, "the connection outlives its WebSockets"


def connect(peer, path, host="a.test", protocol="websocket"):
    fields = [(":protocol", protocol), ("sec-websocket-version", "13"), ("sec-websocket-key", "ignored")]
    return peer.open(path, "CONNECT", host, fields, end=False)


@pytest.mark.parametrize("size", [0, 10, 3 << 20])
def test_echo_with_early_data_and_half_close(peer, proto, size):
    data = os.urandom(size if proto is h2 else size // 4)
    stream = connect(peer, "/echo")
    peer.write(stream, data)
    status, fields, body = peer.answer(stream)
    assert status == 200 and body == b"<" + data + b">"
    assert not {"sec-websocket-accept", "content-length"} & set(fields)


def test_client_sends_after_the_endpoint_has_finished(tier, proto, peer):
    stream = connect(peer, "/half-close")
    assert peer.answer(stream)[2] == b"<"
    if proto is h2:
        peer.send(h2.frame(h2.DATA, h2.END_STREAM, stream.number, b"last words"))
    else:
        peer.write(stream, b"last words")
    assert tier.next_event() == b"last words"


@pytest.mark.parametrize("path, status", [("/ok", 502), ("/wrong-key", 502), ("/denied", 403)])
def test_no_data_reaches_an_endpoint_that_declines(tier, peer, path, status):
    stream = connect(peer, path)
    peer.write(stream, b"GET /second HTTP/1.1\r\nHost: a.test\r\n\r\n", end=False)
    assert peer.answer(stream)[0] == status
    assert tier.next_event() == b""


def test_other_protocols_are_refused(peer):
    assert peer.answer(connect(peer, "/echo", protocol="h2c"))[0] == 400


@pytest.mark.parametrize("host", ["a.test", "idle.test"], ids=["reset", "timeout"])
def test_the_endpoint_connection_closes_with_the_stream(tier, peer, host):
    stream = connect(peer, "/silent", host)
    assert peer.until(lambda: stream.body or stream.over) == b"<"
    if host == "a.test":
        peer.reset(stream)
    else:
        peer.until(lambda: stream.over)
    assert tier.next_event() == b""


@pytest.mark.parametrize("count, status", [(1024, 200), (1025, 431)])
def test_the_highest_header_count(entry, peer, count, status):
    fields = [(f"x-{i}", "1") for i in range(count - 1)]
    assert peer.ask(host="plain.test", fields=fields)[0] == status
    with socket.create_connection(("127.0.0.1", entry.http_port)) as sock:
        wire = Wire(sock)
        wire.send("GET / HTTP/1.1\r\nHost: plain.test\r\n" + "".join(f"{name}: 1\r\n" for name, _ in fields) + "\r\n")
        assert wire.head()[0].split()[1] == str(status)


@pytest.mark.timing
@pytest.mark.scale
def test_chromium(tier, entry, tmp_path):
    with subprocess.Popen(
            [*CHROMIUM, "--headless", "--no-sandbox", "--disable-gpu", "--no-first-run", "--disable-dev-shm-usage",
             "--disable-background-networking", "--ignore-certificate-errors", "--remote-debugging-port=0",
             f"--user-data-dir={tmp_path}/profile", "--host-resolver-rules=MAP app.test 127.0.0.1, MAP * ~NOTFOUND",
             f"https://app.test:{entry.https_port}/"],
            stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, start_new_session=True) as browser:
        try:
            assert [tier.next_event(), tier.next_event()] == ["h2", "/result/true/chat/4000/true"]
        finally:
            os.killpg(browser.pid, signal.SIGKILL)


@pytest.mark.long
@pytest.mark.timing
def test_chromium_over_http3(tier, tmp_path):
    """The forwarder's port has no TCP."""
    with h3.connect(tier[0], "app.test") as peer:
        key = peer.link.certificate.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    with quic.Forwarder(tier[0].https_port) as nat, contextlib.closing(Browser(
            tmp_path, "--host-resolver-rules=MAP app.test 127.0.0.1, MAP * ~NOTFOUND",
            "--enable-features=EnableWebsocketsOverHttp3", f"--origin-to-force-quic-on=app.test:{nat.port}",
            f"--ignore-certificate-errors-spki-list={base64.b64encode(hashlib.sha256(key).digest()).decode()}"
    )) as browser:
        browser.open(f"https://app.test:{nat.port}/")
        assert [tier.next_event(), tier.next_event()] == ["h2", "/result/true/chat/4000/true"]
