"""Cases at the edges of the key, of revalidation and of the limits."""

import itertools
from http.cookies import SimpleCookie

import pytest

from support.cache_site import FRESH, CacheSite, Gate, head, read, response
from support.wait import until

pytestmark = pytest.mark.xdist_group("cache-edges")


@pytest.fixture(scope="module")
def site(module_site):
    return module_site(CacheSite)


@pytest.fixture
def settings(site):
    def apply(**spec):
        site.api.apply({"kind": "Settings", "metadata": {"name": "default"}, "spec": spec})

    yield apply
    apply()


def test_a_304_with_a_shorter_vary_does_not_share_a_personal_body(site):
    def respond(request):
        """One middleware adds its Vary to every response. The page adds Cookie only when it is rendered."""
        user = request.fields.get("cookie", "nobody")
        if request.fields.get("if-none-match") == f'"{user}"':
            return head("Vary: Accept-Language", status=304)
        return response(user.encode(), FRESH, f'ETag: "{user}"', "Vary: Accept-Language, Cookie")

    host = site.serve(respond)
    assert host.get("/", "Cookie: u=ann").body == b"u=ann"
    assert host.get("/", "Cookie: u=ann", "Cache-Control: max-age=0").body == b"u=ann"
    assert [host.get("/", "Cookie: u=bob").body, host.get().body] == [b"u=bob", b"nobody"]


@pytest.mark.parametrize("cookie", ["lang =evil", "a=b lang=evil"])
def test_another_spelling_of_a_key_cookie_cannot_poison(site, cookie):
    def respond(request):
        cookies = SimpleCookie(request.fields.get("cookie", ""))
        return response(cookies["lang"].value.encode() if "lang" in cookies else b"default", FRESH)

    host = site.serve(respond, cache={"key": {"cookies": ["lang"]}})
    host.get("/", f"Cookie: {cookie}")
    assert host.get().body == b"default"


def test_a_header_of_the_route_is_in_the_key_even_if_settings_make_it_unique(site, settings):
    settings(headers={"request": [{"name": "X-Context", "value": "%{random}"}]})
    host = site.serve(lambda request: response(request.fields["x-context"].encode(), FRESH),
                      headers={"request": [{"name": "X-Context", "value": "%{request.header.x-tenant}"}]})
    assert [host.get("/", f"X-Tenant: {name}").body for name in "ab"] == [b"a", b"b"]


def test_pairs_of_clients_that_leave_start_a_limited_number_of_fetches(site):
    more, end = Gate(), Gate()

    def respond(_):
        yield head(FRESH, "Content-Length: 3") + b"a"
        more.pass_through()
        yield b"b"
        end.pass_through()
        yield b"c"

    def join():
        wires = [host.send(f"/{number}") for number in range(80)]
        for wire in wires:
            wire.head()
        return wires

    def leave(wires):
        aborts = site.api.metric("skein_client_aborts_total") + len(wires)
        for wire in wires:
            wire.sock.close()
        until(lambda: site.api.metric("skein_client_aborts_total") == aborts, "the node has noticed")

    host = site.serve(respond)
    for wires in [join(), join()]:
        leave(wires)
    before = site.api.metric("skein_cache_responses")
    more.set()
    try:
        until(lambda: site.api.metric("skein_cache_responses") <= before - 16, "only 64 fetches go on")
    finally:
        end.set()


def test_a_false_public_does_not_override_private(site):
    numbers = itertools.count()
    host = site.serve(lambda _: response(b"%d" % next(numbers), "Cache-Control: private",
                                         "CDN-Cache-Control: max-age=60, public=?0"))
    assert [host.get().body, host.get().body] == [b"0", b"1"]


def test_respelling_a_hit_does_not_change_the_stored_response(site, settings):
    def raw_head():
        wire = host.send("/", "Connection: close")
        return b"".join(iter(lambda: wire.sock.recv(65536), b""))

    host = site.serve(response(b"a", FRESH, "x-thing: 1"))
    assert b"x-thing" in raw_head()
    settings(headerNameCase=["X-THING"])
    assert b"X-THING" in raw_head()
    settings()
    assert b"x-thing" in raw_head()


RELOAD = "Cache-Control: max-age=0"
PAGE = (FRESH, 'ETag: "a"')


def overtaken(host, reply, *lines):
    """Sends a request. The result lets the endpoint respond to it, and reads the response."""
    arrived, gate = Gate(), Gate()
    host.respond = lambda _: arrived.set() or gate.pass_through() or reply
    wire = host.send("/", *lines)
    arrived.pass_through()
    return lambda: gate.set() or read(wire)


def reload_with(host, reply, *lines):
    host.respond = lambda _: reply
    return host.get("/", RELOAD, *lines)


@pytest.mark.parametrize("older", [head(status=304), response(b"page", *PAGE), response(b"page", FRESH, "Vary: X-B")],
                         ids=["304", "200", "another-vary"])
@pytest.mark.parametrize("vary", [(), ("Vary: X-A",)], ids=["plain", "variant"])
@pytest.mark.parametrize("status, line", [(404, "X-A: 1"), (200, "Cache-Control: private")])
def test_an_older_fetch_does_not_bring_back_a_withdrawn_page(site, older, vary, status, line):
    host = site.serve(response(b"page", *PAGE, *vary))
    host.get()
    finish = overtaken(host, older, RELOAD)
    assert reload_with(host, response(b"gone", line, status=status)).body == b"gone"
    assert finish().body == b"page"
    assert host.get().body == b"gone"


def test_a_withdrawal_removes_the_page_that_was_renewed_meanwhile(site):
    host = site.serve(response(b"page", *PAGE))
    host.get()
    renew = overtaken(host, head(status=304), RELOAD)
    withdraw = overtaken(host, gone := response(b"gone", status=404), RELOAD)
    assert [renew().body, withdraw().body] == [b"page", b"gone"]
    host.respond = lambda _: gone
    assert host.get().body == b"gone"


def test_a_withdrawn_page_does_not_stand_in_for_an_error(site):
    host = site.serve(response(b"page", "Cache-Control: max-age=600, stale-if-error=600"))
    host.get()
    finish = overtaken(host, response(b"error", status=500), RELOAD)
    assert reload_with(host, response(b"gone", status=404)).status == 404
    assert finish().status == 500


def test_a_withdrawal_keeps_other_variants_and_later_responses(site):
    page = response(b"page", *PAGE, "Vary: X-A")
    host = site.serve(page)
    for value in "12":
        host.get("/", f"X-A: {value}")
    assert reload_with(host, response(b"gone", status=404), "X-A: 1").status == 404
    assert reload_with(host, page, "X-A: 1").body == b"page"
    assert [host.get("/", f"X-A: {value}").cache for value in "12"] == ["hit", "hit"]


def test_a_variant_that_was_refused_is_not_served_later(site):
    host = site.serve(None)
    finish = overtaken(host, response(b"old", FRESH, "Vary: X-A"), "X-A: 1")
    assert reload_with(host, response(b"for all", FRESH)).body == b"for all"
    assert finish().body == b"old"
    assert reload_with(host, response(b"new", FRESH, "Vary: X-A"), "X-A: 2").body == b"new"
    assert host.get("/", "X-A: 1").body == b"new"


@pytest.mark.parametrize("change", ["deleted", "reverted", "uncached", "harmless"])
def test_an_open_request_does_not_keep_the_responses_of_a_route_that_returns(site, change):
    host = site.serve(response(b"old", FRESH))
    host.get()
    finish = overtaken(host, response(b"late", FRESH), RELOAD)
    if change == "deleted":
        site.api.delete("routes", host.name)
    else:
        site.change(host, **{"reverted": {"cache": {"maxTtl": "1h"}}, "uncached": {"cache": None},
                             "harmless": {"denyFrom": ["192.0.2.1/32"]}}[change])
    site.change(host)
    host.respond = lambda _: response(b"new", FRESH)
    assert host.get().body == (b"old" if change == "harmless" else b"new")
    assert finish().body == b"late"
    assert host.get().body == (b"late" if change == "harmless" else b"new")


PRIVATE = response(b"gone", "Cache-Control: private")


@pytest.mark.parametrize("ends_first", ["older", "newer"])
@pytest.mark.parametrize("vary", [(), ("Vary: X-A",)], ids=["plain", "variant"])
@pytest.mark.parametrize("gone, lines", [
    (PRIVATE, ()), (response(b"gone", status=404), ()),
    (response(b"gone", "Cache-Control: private", "Content-Range: bytes 0-3/9", status=206), ("Range: bytes=0-3",)),
], ids=["private", "404", "private-range"])
def test_a_first_fetch_does_not_store_a_page_that_was_withdrawn_meanwhile(site, gone, lines, vary, ends_first):
    host = site.serve(None)
    older = overtaken(host, response(b"page", FRESH, *vary))
    newer = overtaken(host, gone, RELOAD, *lines)
    for finish in (older, newer) if ends_first == "older" else (newer, older):
        assert finish().body == (b"page" if finish is older else b"gone")
    host.respond = lambda _: PRIVATE
    assert host.get().body == b"gone"


def test_a_withdrawal_cancels_the_first_fetch_of_its_own_variant_only(site):
    page = response(b"page", FRESH, "Vary: X-A")
    host = site.serve(page)
    host.get("/", "X-A: 0")
    fetches = [overtaken(host, page, f"X-A: {value}") for value in "12"]
    assert reload_with(host, PRIVATE, "X-A: 1").body == b"gone"
    assert [finish().body for finish in fetches] == [b"page", b"page"]
    assert [host.get("/", f"X-A: {value}").body for value in "012"] == [b"page", b"gone", b"page"]


@pytest.mark.parametrize("reply, line", [
    (PRIVATE, "Cookie: user=1"), (response(b"who?", status=403), "Authorization: Bearer x"),
    (response(b"error", status=500), "X-A: 1"),
], ids=["cookie", "credentials", "error"])
def test_a_personal_response_or_an_error_does_not_cancel_a_first_fetch(site, reply, line):
    host = site.serve(None)
    finish = overtaken(host, response(b"page", FRESH))
    reload_with(host, reply, line)
    finish()
    assert host.get().cache == "hit"


def test_constant_refusals_for_some_clients_do_not_keep_a_page_out(site):
    host = site.serve(None)
    reload_with(host, blocked := response(b"blocked", status=403))
    finish = overtaken(host, response(b"page", FRESH))
    reload_with(host, blocked)
    finish()
    assert host.get().cache == "hit"


@pytest.mark.parametrize("before, after", [((), ("Vary: X-A",)), (("Vary: X-A",), ())], ids=["added", "removed"])
def test_a_withdrawal_removes_the_page_whose_vary_has_changed_meanwhile(site, before, after):
    host = site.serve(response(b"page", FRESH, *before))
    host.get()
    renew = overtaken(host, response(b"page", FRESH, *after), RELOAD)
    withdraw = overtaken(host, PRIVATE, RELOAD)
    assert [renew().body, withdraw().body] == [b"page", b"gone"]
    if after:
        reload_with(host, response(b"other", FRESH, *after), "X-A: 2")
    host.respond = lambda _: PRIVATE
    assert host.get().body == b"gone"
