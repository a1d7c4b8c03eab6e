"""Concurrent misses: one request to the endpoint, and no client that depends on another."""

import os
import resource
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.api import backend
from support.cache_site import FRESH, CacheSite, Gate, chunk, head, read, response
from support.h2_site import Endpoint, data, headers
from support.size import sized
from support.wait import until

pytestmark = pytest.mark.xdist_group("cache-collapsing")

BODY = os.urandom(sized(6_000_000, 12_000_000))  # more than the sockets buffer
LONG_LOCK = {"lockTimeout": "5m"}


@pytest.fixture(scope="module")
def site(module_site):
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    return module_site(CacheSite)


def held(gate, reply):
    return lambda request: gate.pass_through() or (reply(request) if callable(reply) else reply)


def in_two_parts(gate, is_chunked, body=BODY, is_cut=False):
    def respond(_):
        frame = chunk if is_chunked else bytes
        yield head(FRESH, "Transfer-Encoding: chunked" if is_chunked else f"Content-Length: {len(body)}")
        yield frame(body[:1000])
        gate.pass_through()
        yield None if is_cut else frame(body[1000:]) + frame(b"")

    return respond


def leave(site, wire):
    before = site.api.metric("skein_client_aborts_total")
    wire.sock.close()
    until(lambda: site.api.metric("skein_client_aborts_total") > before, "the node has noticed")


@pytest.mark.smoke
@pytest.mark.parametrize("lines", [(), ("Vary: Accept-Encoding",)])
def test_a_thousand_misses_on_all_workers_make_one_request(site, lines):
    gate = Gate()
    host = site.serve(held(gate, response(b"shared", FRESH, *lines)), cache=LONG_LOCK)
    wires = host.crowd(sized(100, 1000))
    gate.set()
    results = [read(wire) for wire in wires]
    assert {result.body for result in results} == {b"shared"} and len(host.seen) == 1
    assert sum(result.cache == "fwd=uri-miss; collapsed" for result in results) == len(wires) - 1
    for wire in wires:
        wire.sock.close()


def test_each_variant_makes_one_request(site):
    gate = Gate()
    host = site.serve(held(gate, lambda request: response(request.fields["x-a"].encode(), FRESH, "Vary: X-A")),
                      cache=LONG_LOCK)
    crowds = {value: host.crowd(20, "/", f"X-A: {value}") for value in "abc"}
    gate.set()
    for value, wires in crowds.items():
        assert {read(wire).body for wire in wires} == {value.encode()}
    assert len(host.seen) == 3


@pytest.mark.parametrize("status, line", [(200, "Cache-Control: private"), (200, "Set-Cookie: a=b"),
                                          (200, "Cache-Control: no-cache"), (500, "X-A: 1")])
def test_uncacheable_responses_do_not_queue(site, status, line):
    first, rest, later = Gate(), Gate(), Gate()
    reply = response(b"own", line, 'ETag: "a"', status=status)
    host = site.serve(held(first, reply), cache=LONG_LOCK)
    wires = host.crowd(20)
    host.wait_for_requests(1)
    host.respond = held(rest, reply)
    first.set()
    host.wait_for_requests(20)
    rest.set()
    assert [read(wire).status for wire in wires] == [status] * 20
    host.respond = held(later, reply)
    wires = host.crowd(20)
    host.wait_for_requests(21 if status == 500 else 40)  # an error may pass, so the next misses collapse again
    later.set()
    assert [read(wire).status for wire in wires] == [status] * 20
    host.respond = lambda _: response(b"shared", FRESH)
    assert [host.get().cache == "hit" for _ in range(2)] == [False, True]


def test_no_request_waits_longer_than_the_lock_timeout(site):
    gate = Gate()
    host = site.serve(held(gate, response(b"slow", FRESH)), cache={"lockTimeout": "50ms"})
    wires = host.crowd(5)
    host.wait_for_requests(5)
    gate.set()
    assert [read(wire).body for wire in wires] == [b"slow"] * 5


@pytest.mark.smoke
@pytest.mark.parametrize("is_chunked", [False, True])
@pytest.mark.parametrize("first_client", ["stalls", "leaves"])
def test_a_miss_streams_and_the_others_do_not_depend_on_its_client(site, is_chunked, first_client):
    gate = Gate()
    host = site.serve(in_two_parts(gate, is_chunked), cache=LONG_LOCK)
    first = host.send(receive_buffer=4096)
    first.until(BODY[990:1000])
    others = host.crowd(sized(2, 4))
    if first_client == "leaves":
        leave(site, first)
    gate.set()
    assert [read(wire).body == BODY for wire in others] == [True] * len(others) and len(host.seen) == 1
    first.sock.close()


def test_a_request_goes_on_when_its_client_leaves_before_the_head(site):
    gate = Gate()
    host = site.serve(held(gate, response(b"slow", FRESH)))
    first = host.send()
    host.wait_for_requests(1)
    leave(site, first)
    gate.set()
    assert host.get().body == b"slow" and len(host.seen) == 1


@pytest.mark.parametrize("is_chunked", [False, True])
def test_a_body_that_breaks_off_is_neither_stored_nor_delivered_as_complete(site, is_chunked):
    gate = Gate()
    host = site.serve(in_two_parts(gate, is_chunked, is_cut=True))
    first = host.send()
    first.until(BODY[990:1000])
    second = host.send()
    _, fields, _ = second.head()
    host.respond = lambda _: response(b"whole", FRESH)
    gate.set()
    assert not first.rest().endswith(b"0\r\n\r\n")
    with pytest.raises((EOFError, ConnectionResetError)):
        second.body(fields)
    assert host.get().body == b"whole"


def test_the_waiters_of_a_failed_revalidation_get_the_stale_response(site):
    gate = Gate()
    host = site.serve(response(b"old", "Cache-Control: max-age=1, stale-if-error=600", "Age: 5"), cache=LONG_LOCK)
    host.get()
    host.respond = held(gate, response(b"down", status=503))
    wires = host.crowd(30)
    gate.set()
    assert {read(wire).body for wire in wires} == {b"old"} and len(host.seen) == 2


@pytest.mark.parametrize("is_chunked", [False, True])
def test_a_stale_response_stays_until_its_successor_is_complete(site, is_chunked):
    gate, has_begun = Gate(), Gate()
    host = site.serve(response(b"old", "Cache-Control: max-age=1, stale-while-revalidate=600", "Age: 5"))
    host.get()

    def break_off(request):
        parts = in_two_parts(gate, is_chunked, is_cut=True)(request)
        yield next(parts) + next(parts)
        has_begun.set()
        yield from parts

    host.respond = break_off
    host.get()
    has_begun.pass_through()
    assert [host.get().body for _ in range(5)] == [b"old"] * 5
    host.respond = lambda _: response(b"new", FRESH)
    gate.set()
    until(lambda: host.get().body == b"new", "the next revalidation succeeds")


def test_a_body_outlives_its_entry_and_its_route(site):
    host = site.serve(response(BODY, FRESH))
    host.get()
    slow = host.send(receive_buffer=4096)
    _, fields, _ = slow.head()
    stored = site.api.metric("skein_cache_responses")
    host.respond = lambda _: response(BODY[::-1], FRESH)
    host.get("/", "Cache-Control: no-cache")
    site.change(host, cache={"defaultTtl": "1s"})
    assert host.get().body == BODY[::-1]
    assert slow.body(fields) == BODY
    until(lambda: site.api.metric("skein_cache_responses") == stored, "the old route's response is gone")


def test_an_http2_endpoint_fills_and_revalidates(site):
    def respond(request):
        if "if-none-match" in request.fields:
            return headers(request.stream, ("cache-control", "max-age=600"), status=304, end=True)
        fields = [("cache-control", "no-cache"), ("etag", '"a"')]
        return headers(request.stream, *fields) + data(request.stream, request.fields[":path"].encode())

    endpoint = Endpoint(respond)
    try:
        site.api.apply(backend("h2", endpoint.address, protocol="Http2"))
        host = site.serve(b"", to=[{"backend": "h2"}], cache={"key": {"ignoreQuery": ["utm_*"]}})
        results = [host.get(f"/?utm_a={number}") for number in range(3)]
    finally:
        endpoint.close()
    assert [result.body for result in results] == [b"/"] * 3
    assert [result.cache for result in results] == [
        "fwd=uri-miss; fwd-status=200; stored", "fwd=stale; fwd-status=304; stored", "hit"]


def test_clients_that_leave_start_a_limited_number_of_fetches(site):
    gate = Gate()
    host = site.serve(held(gate, response(b"slow", FRESH)))
    wires = [host.send(f"/{number}") for number in range(80)]
    host.wait_for_requests(80)
    before = site.api.metric("skein_client_aborts_total")
    for wire in wires:
        wire.sock.close()
    until(lambda: site.api.metric("skein_client_aborts_total") == before + 80, "the node has noticed")
    gate.set()
    for number in range(80):
        host.get(f"/{number}")
    assert len(host.seen) == 80 + 16


@pytest.mark.parametrize("limit", [len(BODY), 2000])
@pytest.mark.parametrize("first_client", ["stalls", "leaves"])
def test_waiters_get_a_chunked_body_as_it_arrives_even_if_it_is_too_large(site, limit, first_client):
    start, rest = Gate(), Gate()
    host = site.serve(held(start, in_two_parts(rest, True)), cache={"objectBytes": limit, "lockTimeout": "5m"})
    first = host.send(receive_buffer=4096)
    host.wait_for_requests(1)
    others = host.crowd(3)
    start.set()
    for wire in others:
        wire.until(BODY[990:1000] + b"\r\n")
    if first_client == "leaves":
        leave(site, first)
    rest.set()
    assert [wire.body({"transfer-encoding": "chunked"}) == BODY[1000:] for wire in others] == [True] * 3
    assert first_client == "leaves" or read(first).body == BODY
    assert len(host.seen) == 1


def test_an_overflow_without_room_follows_its_slowest_reader_and_frees_everything(site):
    gate = Gate()
    site.api.apply({"kind": "Namespace", "metadata": {"name": "tight"}, "spec": {"cacheBytes": 200_000}})
    host = site.serve(in_two_parts(gate, True), namespace="tight", cache=LONG_LOCK)
    wires = host.crowd(4)
    heads = [wire.head()[1] for wire in wires]
    gate.set()
    with ThreadPoolExecutor(3) as pool:
        bodies = [pool.submit(wire.body, fields) for wire, fields in zip(wires[:3], heads)]
        assert wires[3].sock.recv(300_000, socket.MSG_WAITALL)
        wires[3].sock.close()
        assert [body.result() == BODY for body in bodies] == [True] * 3
    until(lambda: site.api.metrics()['skein_cache_namespace_bytes{namespace="tight"}'] == 0, "the queue is freed")


@pytest.mark.parametrize("prefix, fetches", [("/news/", 1), ("/ho", 2)])
def test_a_purge_voids_only_the_fetches_below_its_prefix(site, prefix, fetches):
    gate = Gate()
    host = site.serve(held(gate, response(b"a", FRESH)), cache=LONG_LOCK)
    wires = host.crowd(10, "/home")
    host.wait_for_requests(1)
    site.api.call("POST", "/v1/purge", {"prefixes": [host.name + prefix]}, expect=200)
    gate.set()
    assert {read(wire).body for wire in wires} == {b"a"} and len(host.seen) == fetches


def test_waiters_share_the_new_fetch_after_an_http2_304_for_another_version(site):
    gate, versions = Gate(), iter([("old", "600"), ("new", "0")])

    def respond(request):
        if "if-none-match" in request.fields:
            return gate.pass_through() or headers(request.stream, ("etag", '"new"'), status=304, end=True)
        name, age = next(versions)
        fields = [("cache-control", "max-age=600"), ("age", age), ("etag", f'"{name}"')]
        return headers(request.stream, *fields) + data(request.stream, name.encode())

    site.api.apply(backend("versions", site.closing(Endpoint(respond)).address, protocol="Http2"))
    host = site.serve(b"", to=[{"backend": "versions"}], cache=LONG_LOCK)
    host.get()
    wires = host.crowd(5)
    gate.set()
    assert [read(wire).body for wire in wires] == [b"new"] * 5
