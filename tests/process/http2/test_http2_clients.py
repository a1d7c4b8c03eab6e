"""HTTP/2 as real clients use it: cancelled requests, stalled uploads, early responses."""

import os
import queue
import signal
import subprocess
import threading
import time

import pytest

from support import h2
from support.browser import CHROMIUM
from support.edge import Edge
from support.proxy_driver import OK, quiet_for
from support.wait import SLOW, until

FLOODS = 'skein_http2_faults_total{reason="flood"}'
SHORT_TIMEOUT = f"{500 * max(SLOW, 2):.0f}ms"


@pytest.fixture(name="edge")
def fixture_edge(tmp_path):
    with Edge(tmp_path) as edge:
        edge.gate = threading.Event()
        edge.callback(edge.gate.set)
        edge.handlers["/hang"] = lambda wire, _: wire.rest()
        edge.handlers["/wait"] = lambda wire, fields: (edge.gate.wait(120), wire.body(fields), wire.send(OK))
        yield edge


@pytest.fixture(name="shared_edge", scope="module")
def fixture_shared_edge(tmp_path_factory):
    with Edge(tmp_path_factory.mktemp("edge")) as edge:
        yield edge


@pytest.mark.parametrize("event", ["data", "abort"])
def test_stream_error_in_the_same_turn_as_an_endpoint_event(edge, event):
    """Sending the response flushes the pending reset, which closes the stream. A leak aborts the node at exit."""
    wires = queue.Queue()

    def begin(wire, _):
        wire.send("HTTP/1.1 200 OK\r\nContent-Length: 100000\r\n\r\n")
        wires.put(wire)
        edge.gate.wait(60)

    edge.handlers["/begin"] = begin
    peer = edge.http2()
    for _ in range(5):
        stream = peer.open("/begin", "POST", fields=[("content-length", "10")], end=False)
        peer.write(stream, b"x", end=False)
        peer.until(lambda: stream.pairs)
        peer.ping()
        wire = wires.get(timeout=10 * SLOW)
        edge.node.process.send_signal(signal.SIGSTOP)
        try:
            os.waitpid(edge.node.process.pid, os.WUNTRACED)
            peer.write(stream, b"")
            if event == "data":
                wire.send(bytes(30000))
            else:
                wire.reset()
        finally:
            edge.node.process.send_signal(signal.SIGCONT)
        assert peer.until(lambda: stream.reset) == h2.PROTOCOL_ERROR
    assert peer.ask()[0] == 200


def test_flood_guard_lets_accepted_requests_finish(edge):
    peer = edge.http2()
    post = peer.open("/wait", "POST", end=False)
    peer.write(post, b"pay")
    peer.ping()
    peer.send(h2.window_update(0, 1) * 18000)
    late = peer.open("/late")
    last, code = peer.until(lambda: peer.goaway)
    assert (last, code) == (post.number, h2.NO_ERROR)
    edge.gate.set()
    assert peer.answer(post)[0] == 200
    assert peer.end() == h2.ENHANCE_YOUR_CALM
    assert late.pairs is None and "/late" not in edge.seen
    assert edge.node.api.metrics()[FLOODS] == 1


def test_flood_that_ignores_goaway_is_aborted(edge):
    peer = edge.http2()
    peer.open("/hang")
    peer.send(h2.window_update(0, 1) * 50000)
    assert peer.end() == h2.ENHANCE_YOUR_CALM


PAGE = b"""<script>(async () => {
  const post = fetch("/wait", {method: "POST", body: "pay"});
  // On GOAWAY, Chromium fails the requests that it has queued but not sent.
  const get = path => fetch(path, {cache: "no-store"}).catch(() => get(path));
  for (let round = 0; round < %d; round++) {
    const control = new AbortController();
    for (let i = 0; i < %d; i++) fetch("/hang", {signal: control.signal, cache: "no-store"}).catch(() => {});
    await get("/sync");
    control.abort();
    await new Promise(done => setTimeout(done, %d));
  }
  await get("/cancelled");
  get("/status-" + (await post).status);
})()</script>"""


@pytest.mark.timing
@pytest.mark.parametrize("rounds, width, pause_ms", [(30, 50, 0)] + [(45, 20, 1000)] * ("SKEIN_LONG" in os.environ))
@pytest.mark.scale
def test_chromium_cancels_fetches_while_a_post_waits(edge, tmp_path, rounds, width, pause_ms):
    page = PAGE % (rounds, width, pause_ms)
    edge.handlers["/page"] = lambda wire, _: wire.send(
        b"HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nContent-Length: %d\r\n\r\n%s" % (len(page), page))
    edge.serve("page.test", timeouts={"server": "120s"})
    with subprocess.Popen(
            [*CHROMIUM, "--headless", "--no-sandbox", "--disable-gpu", "--no-first-run", "--disable-dev-shm-usage",
             "--disable-background-networking", "--ignore-certificate-errors", "--remote-debugging-port=0",
             f"--user-data-dir={tmp_path}/profile", "--host-resolver-rules=MAP page.test 127.0.0.1, MAP * ~NOTFOUND",
             f"https://page.test:{edge.https_port}/page"],
            stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, start_new_session=True) as browser:
        try:
            until(lambda: "/cancelled" in edge.seen, "the page has cancelled its fetches", 100)
            edge.gate.set()
            until(lambda: "/status-200" in edge.seen, "the page has the response to its POST")
        finally:
            os.killpg(browser.pid, signal.SIGKILL)
    assert edge.seen.count("/wait") == 1
    assert edge.logged("/wait")["version"] == "2.0"
    if pause_ms:
        assert edge.node.api.metrics()[FLOODS] == 0


def test_stalled_uploads_do_not_block_other_streams(edge):
    peer = edge.http2()
    uploads = [peer.open("/wait", "POST", end=False) for _ in range(10)]
    while peer.window > 0 and any(stream.window > 0 for stream in uploads):
        for stream in uploads:
            peer.write(stream, bytes(min(stream.window, peer.window)), end=False)
        peer.ping()
        peer.ping()
    assert peer.window > 0
    assert peer.ask(method="POST", body=b"sixsix")[0] == 200


def test_curl_sees_early_responses(edge, tmp_path):
    edge.serve("small.test", limits={"bodyBytes": 1000})
    edge.handlers["/deny"] = lambda wire, _: (
        wire.send("HTTP/1.1 401 Unauthorized\r\nConnection: close\r\nContent-Length: 2\r\n\r\n"),
        quiet_for(0.05), wire.send("no"), wire.rest())
    upload = tmp_path / "upload"
    for size in (100_000, 20_000_000):
        upload.write_bytes(bytes(size))
        for host, path, status in [("small.test", "/", 413), ("a.test", "/deny", 401), ("none.test", "/", 404)]:
            for how in (["--data-binary", f"@{upload}"], ["-T", str(upload)]):
                result = subprocess.run(
                    ["curl", "-sSk", "--http2", "-o", os.devnull, "-w", "%{http_version} %{http_code}", *how,
                     "--resolve", f"{host}:{edge.https_port}:127.0.0.1", f"https://{host}:{edge.https_port}{path}"],
                    capture_output=True, text=True, timeout=20 * SLOW, check=False)
                assert (result.returncode, result.stdout) == (0, f"2 {status}"), result


def test_curl_finishes_an_upload_that_outlasts_a_200(edge):
    edge.handlers["/early"] = lambda wire, _: (
        wire.send("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nok"), wire.rest())
    for size in (100_000, 3_000_000):
        result = subprocess.run(
            ["curl", "-sSk", "--http2", "--data-binary", "@-", "--resolve", f"a.test:{edge.https_port}:127.0.0.1",
             f"https://a.test:{edge.https_port}/early"], input=bytes(size), capture_output=True, timeout=15 * SLOW)
        assert (result.returncode, result.stdout) == (0, b"ok"), result


EARLY = {
    "length": "HTTP/1.1 401 No\r\nContent-Length: 2\r\n\r\nno",
    "success": "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nno",
    "empty": "HTTP/1.1 204 None\r\n\r\n",
    "trailers": "HTTP/1.1 422 No\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nno\r\n0\r\nX-Why: early\r\n\r\n",
}


@pytest.mark.parametrize("case", EARLY)
def test_end_stream_waits_until_the_upload_ends_or_pauses(shared_edge, case):
    shared_edge.handlers["/early"] = lambda wire, _: (wire.send(EARLY[case]), wire.rest())
    peer, body = shared_edge.http2(), b"" if case == "empty" else b"no"
    for ends_upload in (True, False):
        began = time.monotonic()
        stream = peer.open("/early", "POST", end=False)
        peer.write(stream, b"x", end=False)
        peer.until(lambda: stream.pairs and stream.body == body)
        peer.write(stream, bytes(200_000), end=False)
        peer.ping()
        assert not stream.over or time.monotonic() - began > (4 if stream.status < 300 else 0.09)  # the pause
        if ends_upload:
            peer.write(stream, b"")
            peer.ping()
            peer.ping()
            assert stream.ended
        assert peer.answer(stream)[2] == body and stream.reset is None
        assert bool(stream.trailers) == (case == "trailers")


def test_a_grpc_call_ends_with_its_response(edge):
    peer = edge.http2()
    stream = peer.open("/t/Chat", "POST", "none.test", [("content-type", "application/grpc")], end=False)
    peer.until(lambda: stream.pairs)
    assert stream.ended and "grpc-status" in stream.fields


@pytest.mark.parametrize("response, timeout", [
    (EARLY["success"], SHORT_TIMEOUT), (EARLY["length"], "1m"), (EARLY["trailers"].replace("422", "200"), "1m"),
], ids=["before-the-reset", "error", "duplex"])
def test_an_endless_upload_gets_end_stream(shared_edge, response, timeout):
    shared_edge.handlers["/early"] = lambda wire, _: (wire.send(response), wire.rest())
    shared_edge.serve("endless.test", timeouts={"client": timeout})
    peer = shared_edge.http2()
    stream = peer.open("/early", "POST", "endless.test", end=False)

    def is_over():
        peer.write(stream, bytes(2000), end=False)
        peer.ping()
        return stream.over

    until(is_over, "the response ends although data keeps arriving", 5)
    assert peer.answer(stream)[2] == b"no"


def test_discarding_a_request_body_has_a_deadline(shared_edge):
    shared_edge.serve("small.test", limits={"bodyBytes": 1000}, timeouts={"client": SHORT_TIMEOUT})
    peer = shared_edge.http2()
    stream = peer.open(method="POST", host="small.test", end=False)
    peer.write(stream, bytes(2000), end=False)
    assert peer.answer(stream)[0] == 413

    def is_reset():
        peer.send(h2.frame(h2.DATA, 0, stream.number, b"x"))
        peer.ping()
        return stream.reset == h2.NO_ERROR

    until(is_reset, "the stream is reset although data keeps arriving")
