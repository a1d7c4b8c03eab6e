"""Response compression, decoded by curl and zlib."""

import gzip
import os
import random
import select
import subprocess
import threading

import pytest

from support.api import backend, documents, route
from support.cluster import Cluster
from support.edge import Edge
from support.non_owner import start_sharded
from support.origin import Nginx
from support.wait import SLOW, until

CODINGS = ["gzip", "br", "zstd"]
TEXT = b"".join(b"line %d of a compressible text\n" % number for number in range(30000))
SMALL = TEXT[:2000]
GZIP = {"Accept-Encoding": "gzip"}
CHUNKED = "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nTransfer-Encoding: chunked\r\n\r\n"


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    """An owner and a non-owner in front of nginx. Compression is on in Settings."""
    folder = tmp_path_factory.mktemp("compression")
    nginx = Nginx(folder, "web", {"big.txt": TEXT})
    cluster = Cluster(folder, 2)
    try:
        start_sharded(cluster)[0].api.apply(documents(
            {"kind": "Settings", "metadata": {"name": "default"}, "spec": {"compression": {}}},
            backend("web", nginx.address),
            route("on", "on.test", "web", tls={"termination": "Edge", "insecure": "Allow"}),
            route("off", "off.test", "web", compression={"enabled": False}),
            route("own", "own.test", "web", compression={"algorithms": ["Gzip", "Brotli"]})))
        yield cluster
    finally:
        cluster.stop()
        nginx.close()


@pytest.fixture(scope="module")
def edge(tmp_path_factory):
    with Edge(tmp_path_factory.mktemp("edge")) as started:
        started.serve("on.test", compression={})
        started.serve("all.test", compression={"mimeTypes": ["*/*", "text/event-stream"], "minBytes": 0})
        yield started


def curl_command(port, url, coding, *flags):
    return ["curl", "-sSk", "--noproxy", "*", "--max-time", str(30 * SLOW), "--compressed",
            "--connect-to", f"::127.0.0.1:{port}", "-H", f"Accept-Encoding: {coding}", *flags, url]


def curl(port, coding, *flags, url="http://on.test/big.txt"):
    """Returns the status, the headers and the decoded body."""
    output = subprocess.run(curl_command(port, url, coding, "-i", *flags), capture_output=True, check=True).stdout
    head, _, body = output.partition(b"\r\n\r\n")
    status, *lines = head.decode().split("\r\n")
    return int(status.split()[1]), {line.split(":")[0].lower(): line.split(": ", 1)[1] for line in lines}, body


def chunk(data):
    return b"%x\r\n%s\r\n" % (len(data), data)


def field_lines(fields):
    return "".join(f"{name}: {value}\r\n" for name, value in fields.items())


def send_get(edge, path, host="on.test", fields=GZIP):
    wire = edge.http1()
    wire.send(f"GET {path} HTTP/1.1\r\nHost: {host}\r\n{field_lines(fields)}\r\n")
    return wire


def respond_with(edge, fields, body=SMALL, status=200, host="on.test", request=GZIP):
    """Returns the headers and the raw body that the client gets for this response of the endpoint."""
    lines = field_lines({"Content-Type": "text/html", "Content-Length": len(body), **fields})
    edge.handlers["/fixed"] = lambda wire, _: wire.send(f"HTTP/1.1 {status} X\r\n{lines}\r\n".encode() + body)
    received, headers, data = send_get(edge, "/fixed", host, request).response()
    assert received == status
    return headers, data


@pytest.mark.parametrize("coding", CODINGS)
def test_curl_decodes_every_version_on_every_node(nodes, coding):
    for node in nodes:
        results = [curl(node.http_port, coding, flag) for flag in ("--http1.0", "--http1.1", "--http2-prior-knowledge")]
        results.append(curl(node.https_port, coding, "--http2", url="https://on.test/big.txt"))
        for status, headers, body in results:
            assert (status, headers["content-encoding"], headers["vary"]) == (200, coding, "Accept-Encoding")
            assert not {"content-length", "accept-ranges"} & set(headers)
            assert body == TEXT
    owner, other = (node.api for node in nodes)
    sent = owner.metric("skein_compression_output_bytes_total")
    assert 0 < sent < owner.metric("skein_compression_input_bytes_total") / 5
    assert other.metric("skein_compression_input_bytes_total") == 0


@pytest.mark.parametrize("host, accepted, coding", [
    ("on", "gzip, br, zstd", "zstd"), ("on", "zstd;q=0.5, gzip", "gzip"), ("on", "gzip;q=0", None), ("on", "", None),
    ("own", "br, zstd, gzip", "gzip"), ("own", "zstd", None), ("off", "gzip", None)])
def test_negotiation(nodes, host, accepted, coding):
    for node in nodes:
        _, headers, body = curl(node.http_port, accepted, url=f"http://{host}.test/big.txt")
        assert (headers.get("content-encoding"), "vary" in headers) == (coding, host != "off")
        assert body == TEXT


@pytest.mark.parametrize("version", ["--http1.1", "--http2-prior-knowledge"])
def test_validators_ranges_and_head(nodes, version):
    port = nodes[1].http_port
    strong = curl(port, "identity", version)[1]["etag"]
    weak = curl(port, "gzip", version)[1]["etag"]
    assert weak == f"W/{strong}"
    for tag in (weak, strong):
        status, headers, _ = curl(port, "gzip", version, "-H", f"If-None-Match: {tag}")
        assert (status, headers["etag"], headers["vary"]) == (304, tag, "Accept-Encoding")
    status, headers, body = curl(port, "gzip", version, "-r", "10-4999")
    assert (status, headers["etag"], body) == (206, strong, TEXT[10:5000]) and "content-encoding" not in headers
    status, _, body = curl(port, "gzip", version, "-r", "10-", "-H", f"If-Range: {weak}")
    assert status == 200 and body == TEXT
    _, headers, _ = curl(port, "gzip", version, "-I")
    assert (headers["content-encoding"], headers["etag"]) == ("gzip", weak) and "content-length" not in headers


@pytest.mark.parametrize("fields, options", [
    ({"Content-Type": "image/png"}, {}),
    ({"Content-Type": "text/event-stream"}, {}),
    ({"Content-Type": "application/grpc+json"}, {"host": "all.test"}),
    ({"Content-Encoding": "br"}, {}),
    ({"Cache-Control": "max-age=5, No-Transform"}, {}),
    ({"Content-Digest": "sha-256=:AA==:"}, {}),
    ({}, {"request": {**GZIP, "Cache-Control": "no-transform"}}),
    ({}, {"body": TEXT[:1023]}),
    ({}, {"body": b"", "host": "all.test"})])
def test_responses_that_pass_unchanged(edge, fields, options):
    headers, body = respond_with(edge, {"ETag": '"a"', **fields}, **options)
    assert (headers.get("content-encoding"), headers["etag"]) == (fields.get("Content-Encoding"), '"a"')
    assert body == options.get("body", SMALL)


@pytest.mark.parametrize("fields, name, value", [
    ({"Content-Type": "Application/Problem+JSON; charset=utf-8"}, "vary", "Accept-Encoding"),
    ({"Vary": "Cookie"}, "vary", "Cookie, Accept-Encoding"),
    ({"Vary": "Cookie, accept-encoding"}, "vary", "Cookie, accept-encoding"),
    ({"Vary": "*"}, "vary", "*"),
    ({"ETag": 'W/"a"'}, "etag", 'W/"a"'),
    ({"ETag": "unquoted"}, "etag", None)])
def test_headers_of_compressed_responses(edge, fields, name, value):
    headers, body = respond_with(edge, fields, status=404)
    assert (headers.get(name), gzip.decompress(body)) == (value, SMALL)


def test_responses_of_an_http2_endpoint(nodes, edge):
    """The endpoint is a node of the other cluster, with a route that does not compress."""
    edge.node.api.apply(documents(backend("h2", f"127.0.0.1:{nodes[0].http_port}", protocol="Http2"),
                                  route("h2", "off.test", "h2", compression={})))
    for version in ("--http1.0", "--http1.1", "--http2-prior-knowledge"):
        for flags, expected in (([], TEXT), (["-I"], b"")):
            _, headers, body = curl(edge.node.http_port, "br", version, *flags, url="http://off.test/big.txt")
            assert headers["content-encoding"] == "br" and body == expected


def test_header_edits_come_first(edge):
    edge.serve("edit.test", compression={}, headers={
        "request": [{"action": "Delete", "name": "Accept-Encoding"}],
        "response": [{"name": "Content-Type", "value": "text/css"}, {"name": "ETag", "value": '"b"'},
                     {"action": "Delete", "name": "Cache-Control"}]})
    headers, body = respond_with(edge, {"Content-Type": "a/b", "Cache-Control": "no-transform"}, host="edit.test")
    assert (headers["etag"], gzip.decompress(body)) == ('W/"b"', SMALL)


def test_trailers_follow_a_body_of_tiny_chunks(edge):
    edge.handlers["/trailers"] = lambda wire, _: wire.send(
        CHUNKED.encode() + chunk(b"a") * 2000 + b"0\r\nX-Done: yes\r\n\r\n")
    wire = send_get(edge, "/trailers")
    wire.head()
    body, trailers = wire.chunks()
    assert (gzip.decompress(body), trailers) == (b"a" * 2000, b"X-Done: yes\r\n") and len(body) < 200
    output = curl(edge.node.http_port, "br", "--http2-prior-knowledge", url="http://on.test/trailers")[2]
    assert output == b"a" * 2000 + b"x-done: yes\r\n"


def test_a_truncated_response_does_not_look_complete(edge):
    edge.handlers["/broken"] = lambda wire, _: wire.send(CHUNKED.encode() + chunk(SMALL) + b"not a chunk\r\n")
    with pytest.raises((EOFError, ConnectionResetError)):
        send_get(edge, "/broken").response()


@pytest.mark.parametrize("version", ["--http1.1", "--http2-prior-knowledge"])
@pytest.mark.parametrize("coding", CODINGS)
def test_each_event_arrives_before_the_next_is_sent(edge, coding, version):
    events = [b"data: %d\n\n" % number for number in range(3)]
    received = threading.Semaphore(0)

    def stream(wire, _):
        wire.send(CHUNKED.replace("plain", "event-stream"))
        for event in events:
            wire.send(chunk(event))
            received.acquire(timeout=20 * SLOW)
        wire.send(chunk(b""))

    edge.handlers["/events"] = stream
    command = curl_command(edge.node.http_port, "http://all.test/events", coding, version, "-N",
                           "-w", "%header{content-encoding}")
    with subprocess.Popen(command, stdout=subprocess.PIPE) as client:
        for event in events:
            assert select.select([client.stdout], [], [], 10 * SLOW)[0], "the event was delayed"
            assert os.read(client.stdout.fileno(), 100) == event
            received.release()
        assert client.stdout.read() == coding.encode()
    assert client.returncode == 0


@pytest.mark.timing
@pytest.mark.parametrize("version", ["--http1.1", "--http2-prior-knowledge"])
def test_a_slow_client_pauses_the_endpoint(edge, version):
    block = random.Random(1).randbytes(1 << 20)
    stalled = threading.Event()
    blocks = 64

    def flood(wire, _):
        wire.send(CHUNKED)
        rest = memoryview(chunk(block) * blocks + chunk(b""))
        while rest:
            if not select.select([], [wire.sock], [], 0.5)[1]:
                stalled.set()
            rest = rest[wire.sock.send(rest):]

    edge.handlers["/flood"] = flood
    before = edge.node.api.resident_kib()
    command = curl_command(edge.node.http_port, "http://on.test/flood", "zstd", version)
    with subprocess.Popen(command, stdout=subprocess.PIPE) as client:
        assert stalled.wait(20 * SLOW)
        assert edge.node.api.resident_kib() - before < 8192
        assert all(client.stdout.read(len(block)) == block for _ in range(blocks))
    assert client.returncode == 0


@pytest.mark.timing
def test_responses_pass_uncompressed_while_all_encoders_are_in_use(edge):
    def hold(wire, _):
        wire.send(CHUNKED.encode() + chunk(b"first"))
        wire.sock.settimeout(60 * SLOW)
        wire.rest()

    edge.handlers["/hold"] = hold
    clients = []
    for _ in range(256):
        wire = send_get(edge, "/hold")
        assert wire.head()[1]["content-encoding"] == "gzip"
        clients.append(wire)
    assert respond_with(edge, {})[1] == SMALL
    assert edge.node.api.metric("skein_compression_skipped_total") == 1
    for wire in clients:
        wire.sock.close()
    until(lambda: "content-encoding" in respond_with(edge, {})[0], "encoders are released")
