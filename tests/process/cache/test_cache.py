"""The response cache: hits, validation, ranges, stale responses, compression and limits."""

import gzip
import os
import socket
import subprocess

import pytest

from support import h2
from support.api import backend
from support.cache_site import FRESH, CacheSite, Gate, chunk, head, read, response
from support.ports import free_port
from support.size import sized
from support.wait import until

pytestmark = pytest.mark.xdist_group("cache")

LARGE = os.urandom(3_000_001)
TEXT = b"".join(b"line %d of a compressible text\n" % number for number in range(20000))
STORED = "fwd=uri-miss; fwd-status=200; stored"
EXPIRED = ("Age: 100", 'ETag: "v1"')


@pytest.fixture(scope="module")
def site(module_site):
    return module_site(CacheSite)


def chunked(body, *lines):
    pieces = [chunk(body[at:at + 50_000]) for at in range(0, len(body), 50_000)]
    return head("Transfer-Encoding: chunked", *lines) + b"".join(pieces) + chunk(b"")


def curl(site, host, *flags, node=0):
    return subprocess.check_output(["curl", "-sSk", "--max-time", "60", *flags, "--connect-to",
                                    f"::127.0.0.1:{site.nodes[node].https_port}", f"https://{host.name}/"])


@pytest.mark.smoke
@pytest.mark.parametrize("size", sized([0, 32767, 300_001], [0, 1000, 32767, 32768, len(LARGE)]))
@pytest.mark.parametrize("frame", [response, chunked])
def test_a_hit_has_the_bytes_of_the_miss_on_every_protocol_and_node(site, frame, size):
    host = site.serve(frame(LARGE[:size], FRESH, "X-Own: 1"))
    miss, hit, forwarded = host.get(), host.get(receive_buffer=4096), host.get(node=1)
    assert (miss.cache, hit.cache, forwarded.cache) == (STORED, "hit", "hit")
    assert miss.body == hit.body == forwarded.body == LARGE[:size]
    assert (hit.fields["x-own"], hit.fields["content-length"], "age" in hit.fields) == ("1", str(size), True)
    assert host.get(method="HEAD").fields["content-length"] == str(size)
    for flags, node in (("--http2", 0), ("--http1.1", 0), ("--http2", 1)):
        assert curl(site, host, flags, node=node) == LARGE[:size]
    assert len(host.seen) == 2  # one for each scheme


def test_pipelined_hits_arrive_in_order(site):
    host = site.serve(lambda request: response(LARGE[:int(request.target[1:])], FRESH))
    sizes = [10, 200_000, 17_000, 0, 900_000] * 4
    wire = host.send("/1", receive_buffer=8192)
    wire.send("".join(f"GET /{size} HTTP/1.1\r\nHost: {host.name}\r\n\r\n" for size in sizes))
    assert [read(wire).body for _ in range(len(sizes) + 1)] == [LARGE[:size] for size in [1, *sizes]]
    assert len(host.seen) == 6


def test_a_client_that_reads_nothing_holds_no_copy_of_the_body(site):
    host = site.serve(response(LARGE * sized(2, 5), FRESH))
    host.get()
    before = site.api.resident_kib()
    peer = h2.Peer(socket.create_connection(("127.0.0.1", site.nodes[0].http_port)), window=0)
    streams = [peer.open(host=host.name) for _ in range(30)]
    peer.until(lambda: all(stream.pairs for stream in streams))
    wires = host.crowd(30)
    assert site.api.resident_kib() - before < 100_000  # 60 copies have 360 MB or more
    peer.close()
    assert read(wires[0]).body == LARGE * sized(2, 5)
    for wire in wires:
        wire.sock.close()


def test_conditions_and_ranges_are_answered_from_the_store(site):
    modified = "Mon, 01 Jan 2024 00:00:00 GMT"
    host = site.serve(response(LARGE, FRESH, 'ETag: "v1"', f"Last-Modified: {modified}"))
    assert host.get("/", 'If-None-Match: "v1"').status == 304
    assert "if-none-match" not in host.seen[0].fields
    assert host.get("/", f"If-Modified-Since: {modified}").status == 304
    assert host.get("/", 'If-None-Match: "v0"').body == LARGE
    part = host.get("/", "Range: bytes=1000000-2000000", 'If-Range: "v1"')
    assert (part.status, part.fields["content-range"]) == (206, f"bytes 1000000-2000000/{len(LARGE)}")
    assert part.body == LARGE[1_000_000:2_000_001]
    assert host.get("/", "Range: bytes=-5").body == LARGE[-5:]
    assert host.get("/", "Range: bytes=0-1", 'If-Range: "v0"').body == LARGE
    beyond = host.get("/", "Range: bytes=9000000-")
    assert (beyond.status, beyond.fields["content-range"], beyond.body) == (416, f"bytes */{len(LARGE)}", b"")
    assert "cache-control" not in beyond.fields and len(host.seen) == 1


@pytest.mark.parametrize("limit, is_stored", [(100, True), (99, False)])
def test_a_range_that_misses_fetches_the_whole_response_if_it_fits(site, limit, is_stored):
    def respond(request):
        if "range" in request.fields:
            return response(LARGE[2:4], FRESH, "Content-Range: bytes 2-3/100", status=206)
        return response(LARGE[:100], FRESH)

    host = site.serve(respond, cache={"objectBytes": limit})
    first = host.get("/", "Range: bytes=2-3")
    if is_stored:
        until(lambda: len(host.seen) == 2, "the node fetches the whole response")
        assert host.get().body == LARGE[:100]  # this waits for the end of that fetch
    second = host.get("/", "Range: bytes=2-3")
    assert first.body == second.body == LARGE[2:4]
    assert ("fwd-status" not in second.cache) == is_stored
    assert ["range" in request.fields for request in host.seen] == [True, not is_stored]


def test_a_304_refreshes_the_headers_and_keeps_the_body(site):
    host = site.serve(response(LARGE, "Cache-Control: max-age=100", "X-A: 1", "X-B: 1", *EXPIRED))
    assert host.get().cache == STORED
    host.respond = lambda _: head(FRESH, "X-A: 2", status=304)
    validated, hit = host.get("/", 'If-None-Match: "other"'), host.get()
    assert (validated.cache, hit.cache) == ("fwd=stale; fwd-status=304; stored", "hit")
    assert host.seen[1].fields["if-none-match"] == '"v1"'
    assert validated.body == hit.body == LARGE and (hit.fields["x-a"], hit.fields["x-b"]) == ("2", "1")


def test_request_directives_count_unless_the_route_ignores_them(site):
    honoring, ignoring = (site.serve(response(b"a", FRESH), cache={"requestDirectives": value})
                          for value in (True, False))
    assert honoring.get("/", "Cache-Control: only-if-cached").status == 504
    assert honoring.get("/", "Cache-Control: no-store").cache == "fwd=bypass; fwd-status=200; detail=request-no-store"
    for host, expected in ((honoring, "fwd=request; fwd-status=200; stored"), (ignoring, "hit")):
        assert host.get().cache == STORED
        assert host.get("/", "Cache-Control: no-cache").cache == host.get("/", "Pragma: no-cache").cache == expected


def test_stale_while_revalidate_serves_at_once_and_asks_once(site):
    gate = Gate()
    host = site.serve(response(b"old", "Cache-Control: s-maxage=50, stale-while-revalidate=600", *EXPIRED))
    assert host.get().cache == STORED
    host.respond = lambda _: gate.pass_through() or response(b"new", FRESH)
    assert [host.get(method=method).cache for method in ("HEAD", "GET", "GET")] == ["hit"] * 3
    assert host.get().body == b"old"
    gate.set()
    until(lambda: host.get().body == b"new", "the new response is stored")
    assert [request.method for request in host.seen] == ["GET", "GET"]


@pytest.mark.parametrize("directives, cache, failure, status", [
    (", stale-if-error=600", {}, response(b"down", status=503), 200),
    (", stale-if-error=600", {}, None, 200),
    (", stale-if-error=600", {}, response(b"gone", status=404), 404),
    (", stale-if-error=600, must-revalidate", {}, None, 502),
    (", stale-if-error=5", {}, response(b"down", status=503), 503),
    ("", {}, response(b"down", status=503), 503),
    ("", {}, None, 200),
    ("", {"staleIfError": "0s"}, None, 502),
    ("", {"staleIfError": "10m"}, response(b"down", status=500), 200),
])
def test_a_stale_response_covers_a_failure_only_where_it_may(site, directives, cache, failure, status):
    host = site.serve(response(b"old", f"Cache-Control: max-age=90{directives}", *EXPIRED), cache=cache)
    assert host.get().cache == STORED
    host.respond = lambda _: failure
    result = host.get()
    assert (result.status, result.body == b"old") == (status, status == 200)
    assert result.cache.endswith("detail=stale-if-error") == (status == 200)


def test_hits_go_on_without_an_endpoint_and_a_fallback_is_not_stored(site):
    site.api.apply([backend("first", site.origin.address), backend("second", site.origin.address)])
    host = site.serve(response(b"a", FRESH), to=[{"backend": "first"}], fallback={"backend": "second"})
    host.get()
    for endpoints in ([f"127.0.0.1:{free_port()}"], []):
        site.api.apply(backend("first", *endpoints))
        assert host.get().cache == "hit"
        assert [host.get("/other").cache.endswith("detail=fallback") for _ in range(2)] == [True, True]


def test_an_unsafe_request_invalidates_its_url_and_the_one_it_names(site):
    host = site.serve(lambda request: response(b"a", FRESH, "Location: b?x=%31", status=200))
    for target in ("/d/a", "/d/b?x=1", "/d/c"):
        host.get(target)
    assert host.get("/d/a", "Content-Length: 0", method="POST").cache == "fwd=method; fwd-status=200"
    assert [host.get(target).cache for target in ("/d/a", "/d/b?x=1", "/d/c")] == [STORED, STORED, "hit"]


@pytest.mark.parametrize("frame", [response, chunked])
def test_a_hit_is_compressed_once_for_each_coding(site, frame):
    host = site.serve(frame(TEXT, FRESH, "Content-Type: text/plain", 'ETag: "v1"'), compression={})
    before = site.api.metric("skein_compression_responses_total")
    results = [host.get("/", "Accept-Encoding: gzip") for _ in range(4)]
    assert [gzip.decompress(result.body) for result in results] == [TEXT] * 4
    assert (results[-1].fields["etag"], results[-1].fields["vary"]) == ('W/"v1"', "Accept-Encoding")
    assert int(results[-1].fields["content-length"]) == len(results[-1].body)
    assert host.get().body == TEXT and len(host.seen) == 1
    assert host.get("/", "Accept-Encoding: gzip", "Range: bytes=5-9").body == TEXT[5:10]
    for coding in ("br", "zstd") * 3:
        assert curl(site, host, "--compressed", "-H", f"Accept-Encoding: {coding}") == TEXT
    assert site.api.metric("skein_compression_responses_total") - before == 3


def test_a_stored_redirect_is_still_rewritten(site):
    host = site.serve(response(b"", FRESH, f"Location: http://{site.origin.address}/next", status=301),
                      rewrite={"responses": True, "replacePrefix": "/"})
    assert [host.get().fields["location"] for _ in range(2)] == [f"http://{host.name}/next"] * 2
    assert len(host.seen) == 1


@pytest.mark.parametrize("frame", [response, chunked])
def test_a_body_above_the_limit_passes_whole_and_is_not_stored(site, frame):
    host = site.serve(frame(LARGE, FRESH), cache={"objectBytes": 100_000})
    assert host.get(receive_buffer=4096).body == host.get().body == curl(site, host, "--http2") == LARGE
    assert len(host.seen) == 3


def test_a_namespace_stays_within_its_quota_and_displaces_no_other(site):
    quiet, noisy = (site.serve(response(LARGE[:40_000], FRESH), namespace=name) for name in ("quiet", "noisy"))
    settings = {"kind": "Settings", "metadata": {"name": "default"}}
    try:
        for limits in ({"namespaceBytes": 1_000_000}, {"sizeBytes": 1_000_000}):
            site.api.apply({**settings, "spec": {"cache": limits}})
            until(lambda: site.api.metric("skein_cache_bytes") <= limits.get("sizeBytes", 1e12), "the cache shrinks")
            for _ in range(3):
                quiet.get(), noisy.get("/hot")
            before = site.api.metric("skein_cache_evictions_total")
            for number in range(100):
                assert noisy.get(f"/{next(iter(limits))}/{number}").cache == STORED
            assert site.api.metrics()['skein_cache_namespace_bytes{namespace="noisy"}'] <= 1_000_000
            assert site.api.metric("skein_cache_evictions_total") - before > 70
            assert (quiet.get().cache, noisy.get("/hot").cache) == ("hit", "hit")
        site.api.apply({**settings, "spec": {"cache": {"sizeBytes": 0}}})
        until(lambda: site.api.metric("skein_cache_bytes") == 0, "all memory is released")
        assert quiet.get().cache.endswith("detail=no-room")
    finally:
        site.api.apply({**settings, "spec": {}})


def test_a_list_of_statuses_decides_what_is_stored(site):
    host = site.serve(lambda request: response(b"a", status=int(request.target[1:])),
                      cache={"defaultTtl": "10m", "statuses": [200, 302]})
    assert [[host.get(f"/{status}").cache for _ in range(2)][1] for status in (200, 302, 404)] == [
        "hit", "hit", "fwd=uri-miss; fwd-status=404; detail=status"]


@pytest.mark.parametrize("lines", [(), ("Vary: X-Any",)])
def test_a_slow_fetch_does_not_replace_a_later_one(site, lines):
    gate = Gate()

    def respond(request):
        is_slow = "x-slow" in request.fields
        if is_slow:
            gate.pass_through()
        return response(b"old" if is_slow else b"new", FRESH, *lines)

    host = site.serve(respond)
    slow = host.send("/", "X-Slow: 1")
    host.wait_for_requests(1)
    assert host.get("/", "Cache-Control: no-cache").body == b"new"
    gate.set()
    late = read(slow)
    assert late.body == b"old" and "detail=outdated" in late.cache
    assert host.get().body == b"new"


@pytest.mark.parametrize("status", [401, 403, 404, 410, 451])
def test_a_withdrawn_page_is_not_served_stale(site, status):
    host = site.serve(response(b"page", "Cache-Control: public, max-age=1, stale-while-revalidate=600", *EXPIRED))
    host.get()
    host.respond = lambda _: response(b"", "Cache-Control: no-store", status=status)
    until(lambda: host.get("/", "Cookie: a=b").status == status, "the page is gone")
    assert host.get().status == status


@pytest.mark.parametrize("line, body", [('ETag: "v2"', b"new"), ('ETag: W/"v1"', b"old"),
                                        ("Last-Modified: Sun, 01 Jan 2023 00:00:00 GMT", b"new")])
def test_a_304_for_another_version_causes_a_new_fetch(site, line, body):
    host = site.serve(response(b"old", "Cache-Control: max-age=1", *EXPIRED,
                               "Last-Modified: Mon, 01 Jan 2024 00:00:00 GMT"))
    host.get()
    host.respond = lambda request: (head(FRESH, line, status=304) if "if-none-match" in request.fields
                                    else response(b"new", FRESH))
    first, second = host.get(), host.get()
    assert (first.body, second.body, second.cache) == (body, body, "hit")


@pytest.mark.parametrize("outage", ["health check", "refused", "no endpoint"])
def test_stored_responses_come_before_the_fallback(site, outage):
    lines = {"/stale": ("Cache-Control: s-maxage=1", *EXPIRED),
             "/strict": ("Cache-Control: max-age=1, must-revalidate", *EXPIRED)}
    site.api.apply(backend("primary", site.origin.address))
    host = site.serve(lambda request: response(b"page", *lines.get(request.target, [FRESH])),
                      to=[{"backend": "primary"}], fallback={"backend": "web"}, cache={"staleIfError": "10m"})
    assert [host.get(target).cache for target in ("/", *lines)] == [STORED] * 3
    host.respond = lambda _: response(b"sorry", "Cache-Control: no-store")
    check = {"type": "Tcp", "port": free_port(), "interval": "100ms", "fall": 1}
    site.api.apply({"health check": backend("primary", site.origin.address, healthCheck=check),
                    "refused": backend("primary", f"127.0.0.1:{free_port()}"),
                    "no endpoint": backend("primary")}[outage])
    until(lambda: host.get("/other").cache.endswith("detail=fallback"), "the fallback is in use")
    assert [host.get(target, node=1).body for target in ("/", *lines)] == [b"page", b"page", b"sorry"]
    assert "if-none-match" not in host.seen[-1].fields


@pytest.mark.parametrize("is_chunked", [False, True])
def test_a_range_with_the_whole_body_is_fetched_once(site, is_chunked):
    whole = f"bytes 0-{len(LARGE) - 1}/{len(LARGE)}"
    reply = (chunked if is_chunked else response)(LARGE, FRESH, f"Content-Range: {whole}")
    host = site.serve(reply.replace(b"200", b"206", 1))
    first, second = host.get("/", "Range: bytes=0-"), host.get()
    assert (first.status, first.fields["content-range"]) == (206, whole)
    assert (second.status, second.cache, "content-range" in second.fields) == (200, "hit", False)
    assert first.body == second.body == LARGE and len(host.seen) == 1


def test_a_range_that_is_shorter_than_it_claims_is_not_kept(site):
    host = site.serve(chunked(b"abc", FRESH, "Content-Range: bytes 0-4/5").replace(b"200", b"206", 1))
    with pytest.raises((EOFError, ConnectionResetError)):
        host.get("/", "Range: bytes=0-")
    host.respond = lambda _: response(b"abcde", FRESH)
    assert host.get().body == b"abcde"


def test_with_ignored_parameters_only_the_same_query_is_removed(site):
    site.serve(b"", cache={"key": {"ignoreQuery": ["*"]}})
    host = site.serve(response(b"a", FRESH), cache={"key": {"ignoreQuery": ["utm_*"]}})
    targets = ["/", "/?p=1&utm_a=1", "/?p=2", "/x"]

    def misses():
        return [target for target in targets if host.get(target).cache != "hit"]

    assert misses() == targets
    for target, removed in [("/?x=1", []), ("/?utm_b=2&p=1", ["/?p=1&utm_a=1"]), ("/", ["/"]), ("/?utm_a", ["/"])]:
        host.get(target, "Content-Length: 0", method="POST")
        assert misses() == removed
        site.api.call("POST", "/v1/purge", {"urls": [host.name + target]}, expect=200)
        assert misses() == removed
    site.api.call("POST", "/v1/purge", {"prefixes": [f"{host.name}/?utm_a="]}, expect=200)
    assert misses() == targets[:3]


def test_a_change_that_does_not_affect_the_request_keeps_the_responses(site):
    host = site.serve(response(b"a", FRESH))
    host.get()
    site.api.apply(backend("canary", site.origin.address))
    site.change(host, denyFrom=["10.0.0.0/8"], timeouts={"server": "9s"}, compression={},
                fallback={"backend": "canary"}, to=[{"backend": "canary", "weight": 0}, {"backend": "web"}],
                headers={"response": [{"name": "X-New", "value": "1"}]}, cache={"purgeFrom": ["10.0.0.1/32"]})
    kept = host.get()
    assert (kept.cache, kept.fields["x-new"]) == ("hit", "1")
    site.change(host, headers={"request": [{"name": "X-A", "action": "Delete"}]})
    assert host.get().cache == STORED


@pytest.mark.parametrize("frame, is_warm", [(response, False), (response, True), (chunked, False)])
def test_slow_downloads_leave_another_namespace_its_share(site, frame, is_warm):
    videos = site.serve(frame(LARGE[:500_000], FRESH), namespace="videos")
    pages = site.serve(response(LARGE[:100_000], FRESH), namespace="pages")
    settings = {"kind": "Settings", "metadata": {"name": "default"}}
    site.api.call("POST", "/v1/purge", {"all": True}, expect=200)
    site.api.apply({**settings, "spec": {"cache": {"sizeBytes": 8_200_000}}})
    peer = h2.Peer(socket.create_connection(("127.0.0.1", site.owner.http_port)), window=0)
    try:
        for number in range(16):
            if is_warm:
                videos.get(f"/{number}")
        streams = [peer.open(path=f"/{number}", host=videos.name) for number in range(16)]
        peer.until(lambda: all(stream.pairs for stream in streams))
        until(lambda: {pages.get(f"/{number}").cache for number in range(30)} == {"hit"}, "the pages are hits")
        assert videos.get("/15").body == LARGE[:500_000]
    finally:
        peer.close()
        site.api.apply({**settings, "spec": {}})
