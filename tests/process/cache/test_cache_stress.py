"""Many clients on a small cache whose endpoint, clients and route all misbehave. Every body must be its URL's."""

import hashlib
import random
import socket
import threading
import time
import zlib
from concurrent.futures import ThreadPoolExecutor

import pytest

from support import h2
from support.cache_site import CacheSite, chunk, head, read
from support.size import sized
from support.wait import until

SIZES = [0, 700, 20_000, 40_000, 150_000, 600_000]
DIRECTIVES = ["max-age=600", "max-age=600", "max-age=1, stale-while-revalidate=600", "no-cache", "private",
              "max-age=1, stale-if-error=600"]


def body_of(target, variant):
    seed = hashlib.sha256(f"{target} {variant}".encode()).hexdigest().encode()
    size = SIZES[int(target[1:]) % len(SIZES)]
    return (seed * (size // len(seed) + 1))[:size]


def respond(request):
    if request.method == "POST":
        yield head("Content-Length: 0")
        return
    number, fate = int(request.target[1:]), random.random()
    body = body_of(request.target, request.fields["x-variant"] if number % 5 == 0 else "")
    lines = [f"Cache-Control: {DIRECTIVES[number // 6 % 6]}", "Age: 1", 'ETag: "a"', "Content-Type: text/plain",
             *(["Vary: X-Variant"] if number % 5 == 0 else [])]
    if fate < 0.03:
        yield head("Content-Length: 0", status=503) if fate < 0.02 else None
    elif "if-none-match" in request.fields and fate < 0.6:
        yield head(*lines, status=304)
    else:
        frame = chunk if number % 7 < 3 else bytes
        yield head(*lines, "Transfer-Encoding: chunked" if frame is chunk else f"Content-Length: {len(body)}")
        for at in range(0, len(body), 30_000):
            time.sleep(0)
            yield None if fate > 0.97 and at else frame(body[at:at + 30_000])
        yield frame(b"")


def fetch(site, host, dice, target, fields):
    """Returns the status, headers and body, or None for a client that leaves."""
    if dice.random() < 0.3:
        with socket.create_connection(("127.0.0.1", site.nodes[dice.randrange(2)].http_port)) as sock:
            return h2.Peer(sock).ask(target, host=host.name, fields=fields)
    wire = host.send(target, *(f"{name}: {value}" for name, value in fields))
    with wire.sock:
        if dice.random() < 0.15:
            wire.exactly(dice.choice([0, 1]))
            return None
        result = read(wire)
        return result.status, result.fields, result.body


def browse(site, host, seed, count):
    dice, checked = random.Random(seed), 0
    for _ in range(count):
        target, variant = f"/{min(dice.randrange(72), dice.randrange(72))}", dice.choice("ab")
        expected = body_of(target, variant if int(target[1:]) % 5 == 0 else "")
        extra = dice.choice([[], [], [("range", "bytes=100-")], [("accept-encoding", "gzip")],
                             [("cache-control", "no-cache")]])
        try:
            if dice.random() < 0.03:
                host.get(target, "Content-Length: 0", method="POST")
            result = fetch(site, host, dice, target, [("x-variant", variant), *extra])
        except (EOFError, ConnectionResetError, h2.Reset):
            continue  # the endpoint broke off
        if result and result[0] in (200, 206):
            status, fields, body = result
            body = zlib.decompress(body, 31) if "content-encoding" in fields else body
            assert body == (expected if status == 200 else expected[100:]), (target, fields)
            checked += 1
    return checked


@pytest.mark.smoke
@pytest.mark.parametrize("requests", [sized(40, 150), pytest.param(3000, marks=pytest.mark.long)])
def test_every_client_gets_the_right_body_and_all_memory_returns(make_site, requests):
    site = make_site(CacheSite)
    site.api.apply({"kind": "Settings", "metadata": {"name": "default"},
                    "spec": {"cache": {"sizeBytes": 1_500_000}, "compression": {}}})
    host, done = site.serve(respond, cache={"objectBytes": 200_000}), threading.Event()
    with ThreadPoolExecutor(12) as pool:
        clients = [pool.submit(browse, site, host, seed, requests) for seed in range(12)]
        clients[0].add_done_callback(lambda _: done.set())
        while not done.wait(sized(0.5, 1)):
            site.change(host, cache={"objectBytes": random.randrange(200_000, 300_000)})
        assert sum(client.result() for client in clients) > 12 * requests * 0.6
    metrics = site.api.metrics()
    assert metrics['skein_cache_requests_total{result="hit"}'] and metrics["skein_cache_evictions_total"]
    site.api.delete("routes", host.name)
    until(lambda: site.api.metric("skein_cache_bytes") == 0, "all memory is released")
