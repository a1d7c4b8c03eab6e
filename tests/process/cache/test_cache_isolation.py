"""No client gets another's response from the cache."""

import itertools

import pytest

from support.api import backend, route
from support.cache_site import FRESH, CacheSite, Gate, head, read, response
from support.ports import free_port
from support.wait import until

pytestmark = pytest.mark.xdist_group("cache-isolation")

KEYS = [{"name": name, "key": f"a-long-enough-key-for-{name}"} for name in ("ann", "bob")]
ANN, BOB = (f"X-API-Key: {key['key']}" for key in KEYS)
TLS = {"termination": "Edge", "insecure": "Allow"}
MODIFIED = "Last-Modified: Mon, 01 Jan 2024 00:00:00 GMT"


@pytest.fixture(scope="module")
def site(module_site):
    return module_site(CacheSite)


def numbered(*lines):
    """Every response differs, so equal bodies mean that one was shared."""
    numbers = itertools.count()
    return lambda _: response(b"%d" % next(numbers), *lines)


def is_shared(host, first=(), second=(), target="/"):
    return host.get(target, *first).body == host.get(target, *second).body


@pytest.mark.parametrize("lines, detail", [
    ((FRESH, "Set-Cookie: a=b"), "set-cookie"),
    ((FRESH, "Set-Cookie: a=b", "Connection: set-cookie"), "set-cookie"),
    ((FRESH, "Cache-Control: private"), "private"),
    (("Cache-Control: max-age=600; private",), "private"),
    (('Cache-Control: max-age=600, a="b, private',), "private"),
    (('Cache-Control: max-age=600, private="X-User"',), "private"),
    (("Cache-Control: private", "Surrogate-Control: max-age=600"), "private"),
    ((FRESH, "CDN-Cache-Control: no-store"), "no-store"),
    *(((FRESH, f"CDN-Cache-Control: {value}"), "private") for value in (
        "max-age=60, ;, private", "max-age=60; private", "max-age=60 private", ";private", 'public, "private"')),
    (("Cache-Control: s-maxage=600, x no-store",), "no-store"),
    (("Surrogate-Control: max-age=600; private",), "private"),
    (("Cache-Control: private", "CDN-Cache-Control: max-age=600"), "private"),
    ((FRESH, "Age: 600, 0"), "no-lifetime"),
    ((FRESH, "Vary: X-A, *"), "vary"),
    ((FRESH, "Vary: X-A X-B"), "vary"),
    ((FRESH, "Vary: " + ",".join(f"h{number}" for number in range(33))), "vary"),
    (("X-Accel-Expires: 0",), "no-store"),
    ((FRESH, "X-Accel-Expires: @1"), "no-store"),
    (("Cache-Control: no-store", 'CDN-Cache-Control: max-age="600"'), "no-store"),
    (("Content-Type: text/event-stream",), "stream"),
])
def test_these_responses_are_never_stored(site, lines, detail):
    host = site.serve(numbered(*lines), cache={"defaultTtl": "10m"})
    assert not is_shared(host)
    assert host.get().cache == f"fwd=uri-miss; fwd-status=200; detail={detail}"


def test_a_cookie_on_a_304_reaches_only_its_client(site):
    host = site.serve(response(b"a", "Cache-Control: max-age=1", "Age: 5", 'ETag: "a"'))
    host.get()
    host.respond = lambda _: head(FRESH, "Set-Cookie: session=ann", status=304)
    own = host.get()
    assert (own.body, own.fields["set-cookie"]) == (b"a", "session=ann")
    host.respond = lambda _: response(b"b", FRESH)
    assert host.get().body == b"b"


@pytest.mark.parametrize("directives, shares", [("max-age=600", False), ("max-age=600, must-revalidate", False),
                                                ("public, max-age=600", True), ("s-maxage=600", True)])
def test_an_authenticated_response_needs_explicit_permission(site, directives, shares):
    plain = site.serve(numbered(f"Cache-Control: {directives}"))
    assert is_shared(plain, ["Authorization: Bearer a"], ["Authorization: Bearer b"]) == shares
    assert is_shared(plain, [], ["Authorization: Bearer b"], "/anonymous") == shares
    guarded = site.serve(numbered(f"Cache-Control: {directives}"), auth={"apiKey": {"keys": KEYS}})
    assert is_shared(guarded, [ANN], [BOB]) == shares
    assert guarded.get().status == guarded.get(node=1).status == 401


@pytest.mark.parametrize("ignored", [[], ["X-User"]])
def test_the_verified_user_is_in_the_key_unless_it_is_ignored(site, ignored):
    host = site.serve(numbered("Cache-Control: public, max-age=600"), cache={"key": {"ignoreHeaders": ignored}},
                      auth={"apiKey": {"keys": KEYS, "userHeader": "X-User"}})
    assert is_shared(host, [ANN], [ANN]) and is_shared(host, [ANN], [BOB]) == bool(ignored)


def test_access_rules_cors_and_sticky_cookies_apply_to_each_client(site):
    site.api.apply({"kind": "Settings", "metadata": {"name": "default"}, "spec": {
        "trustedProxies": ["127.0.0.1/32"], "uniqueId": {"header": "X-Unique"},
        "headers": {"request": [{"name": "X-Start", "value": "t=%{time}-%{random}"}]}}})
    try:
        host = site.serve(numbered(FRESH), denyFrom=["10.0.0.9/32"], sticky={},
                          cors={"allowOrigins": ["https://a.test", "https://b.test"]})
        miss, hit = (host.get("/", f"Origin: https://{name}.test", f"X-Forwarded-For: 10.0.0.{number}")
                     for number, name in enumerate("ab"))
        assert (hit.cache, hit.fields["access-control-allow-origin"]) == ("hit", "https://b.test")
        assert "set-cookie" in miss.fields and "set-cookie" not in hit.fields
        assert host.get("/", "X-Forwarded-For: 10.0.0.9").status == 403
    finally:
        site.api.apply({"kind": "Settings", "metadata": {"name": "default"}, "spec": {}})


@pytest.mark.parametrize("cache, line", [
    *(({}, f"Cache-Control: {value}") for value in ("public, max-age=600", "s-maxage=600", "max-age=600, immutable")),
    ({"key": {"cookies": ["lang"]}}, FRESH), ({"key": {"ignoreCookies": ["*"]}}, FRESH),
    ({"defaultTtl": "10m", "key": {"ignoreHeaders": ["Cookie"]}}, MODIFIED),
])
def test_the_response_or_the_route_may_say_that_cookies_do_not_count(site, cache, line):
    assert is_shared(site.serve(numbered(line), cache=cache), ["Cookie: session=ann"], ["Cookie: session=bob"])


def test_the_log_names_a_route_whose_lifetimes_are_not_enough(site):
    host = site.serve(numbered(FRESH))
    assert host.get("/", "Cookie: a=b").cache.endswith("detail=cookies")
    until(lambda: "does not share a response to a request with cookies" in site.owner.log(), "the log says why")


@pytest.mark.parametrize("cache, lines", [({"defaultTtl": "10m"}, ()), ({}, (MODIFIED,)), ({}, (FRESH,)),
                                          ({}, ("CDN-Cache-Control: max-age=600",)),
                                          ({"key": {"ignoreCookies": ["_ga*"]}}, (FRESH,))])
def test_a_lifetime_alone_never_applies_to_a_request_with_cookies(site, cache, lines):
    host = site.serve(numbered(*lines), cache=cache)
    assert not is_shared(host, ["Cookie: session=ann"], [])
    assert is_shared(host) and not is_shared(host, [], ["Cookie: session=ann"]) and is_shared(host)


def test_what_the_key_ignores_does_not_reach_the_endpoint(site):
    host = site.serve(numbered(), cache={"defaultTtl": "10m", "key": {
        "cookies": ["lang"], "ignoreCookies": ["_ga*"], "ignoreQuery": ["utm_*"], "headers": ["X-Device"]}})
    first = host.get("/?utm_a=1&b=2&%75tm_b", "Cookie: _ga1=x; lang=de")
    assert (host.seen[0].target, host.seen[0].fields["cookie"]) == ("/?b=2", "lang=de")
    assert host.get("/?b=2&utm_c=3", "Cookie: lang=de; _ga2=y").body == first.body
    for target, *lines in (("/?b=3", "Cookie: lang=de"), ("/?b=2", "Cookie: lang=fr"), ("/?b=2",),
                           ("/?b=2", "Cookie: lang=de", "X-Device: phone"), ("/?b=2", "Cookie: lang=de; session=a")):
        assert host.get(target, *lines).body != first.body


@pytest.mark.parametrize("line", [
    "X-Forwarded-Host: evil.test", "X-Forwarded-Proto: ftp", "X-Forwarded-Prefix: /evil", "X_Forwarded_Scheme: x",
    "Forwarded: for=1.2.3.4;host=evil.test", "X-Original-URL: /admin", "X-HTTP-Method-Override: DELETE",
    "Host: {host}:1337", "X-Tenant: evil", "Cookie: tenant=evil", "X-Route: other",
])
def test_a_header_that_changes_the_request_cannot_poison(site, line):
    host = site.serve(numbered(FRESH), forwarded="Append", headers={"request": [
        {"name": "X-For", "value": "%{request.header.x-tenant}%{request.cookie.tenant}"}]})
    site.api.apply(route(f"other-{host.name}", host.name, "web", cache={}, tls=TLS,
                         match={"headers": [{"name": "X-Route", "value": "other"}]}))
    assert not is_shared(host, [line.format(host=host.name)], []) and is_shared(host)


def test_a_variant_is_chosen_by_what_the_endpoint_gets(site):
    host = site.serve(numbered(FRESH, "Vary: X-A"))
    assert not is_shared(host, ["X-A: 1", "Connection: X-A"], ["X-A: 1"])
    assert not is_shared(host, ["X_A: 2"], ["X-A: 2"])
    assert not is_shared(host, ["X-A:"], [], "/empty")
    assert is_shared(host, ["X-A: 3", "X-A: 4"], ["x-a: 3,4"])


def test_a_get_with_a_body_bypasses_the_cache(site):
    host = site.serve(numbered(FRESH))
    wire = host.send("/", "Content-Length: 3")
    wire.send("a=b")
    assert wire.response()[2] != host.get().body


def test_each_backend_of_a_split_has_its_own_responses(site):
    site.api.apply(backend("canary", site.origin.address))
    host = site.serve(numbered(FRESH), to=[{"backend": "web"}, {"backend": "canary"}])
    assert {host.get().body for _ in range(40)} == {b"0", b"1"}


def test_a_changed_route_or_a_new_owner_inherits_nothing(site):
    host = site.serve(numbered(FRESH))
    bodies = [host.get().body]
    site.api.apply(route("sibling", host.name, "web", path="/sibling", tls=TLS))
    assert host.get().body == bodies[0]
    site.api.delete("routes", "sibling")
    site.change(host, rewrite={"replacePath": "/v2"})
    bodies.append(host.get().body)
    site.api.delete("routes", host.name)
    site.change(host, "other", rewrite={"replacePath": "/v2"})
    bodies.append(host.get().body)
    assert bodies == [b"0", b"1", b"2"]


def test_an_encoded_response_without_vary_reaches_only_clients_that_asked_for_it(site):
    host = site.serve(lambda request: response(b"z", FRESH, "Content-Encoding: br")
                      if "accept-encoding" in request.fields else response(b"plain", FRESH))
    assert is_shared(host, ["Accept-Encoding: br"], ["Accept-Encoding: br"]) and len(host.seen) == 1
    assert host.get().body == b"plain"


def test_a_personal_response_does_not_remove_the_shared_one(site):
    host = site.serve(response(b"shared", "Cache-Control: public, max-age=600"))
    host.get()
    host.respond = lambda _: response(b"own", "Cache-Control: private")
    for line in ("Authorization: junk", "Cookie: a=b"):
        assert host.get("/", line, "Cache-Control: no-cache").body == b"own"
    assert host.get().body == b"shared"


@pytest.mark.parametrize("status", [400, 413])
def test_an_error_that_one_request_causes_is_stored_only_if_it_is_listed(site, status):
    def respond(request):
        return response(b"", FRESH, status=status if "x-large" in request.fields else 200)

    for cache, expected in [({}, 200), ({"statuses": [200, status]}, status)]:
        host = site.serve(respond, cache=cache)
        assert host.get("/", "X-Large: " + "a" * 9000).status == status
        assert host.get().status == expected


def test_a_hit_keeps_a_new_client_on_its_version_of_a_sticky_split(site):
    site.api.apply(backend("canary", site.origin.address))
    host = site.serve(numbered(FRESH), sticky={}, to=[{"backend": "web"}, {"backend": "canary"}])
    until(lambda: host.get() and len(host.seen) == 2, "both versions are stored")
    for first in [host.get() for _ in range(8)]:
        assert first.cache == "hit"
        cookie = "Cookie: " + first.fields["set-cookie"].partition(";")[0]
        later = [host.get("/", cookie) for _ in range(8)]
        assert {(one.body, "set-cookie" in one.fields) for one in later} == {(first.body, False)}


@pytest.mark.parametrize("credential", ["Cookie", "Authorization"])
@pytest.mark.parametrize("lifetime", ["public, max-age=0", "public, no-cache", "public, max-age=5\r\nAge: 9",
                                      "public, max-age=0, stale-while-revalidate=600, stale-if-error=600",
                                      "max-age=600, stale-while-revalidate=600, stale-if-error=600"])
def test_a_personal_response_that_is_stale_or_not_public_reaches_no_other_client(site, credential, lifetime):
    gate = Gate()

    def respond(request):
        """As Express does for two files with the same size and time."""
        gate.pass_through()
        lines = (f"Cache-Control: {lifetime}", 'ETag: W/"5-1"', MODIFIED)
        user = request.fields.get(credential.lower())
        if user is None:
            return response(b"", status=401)
        return head(*lines, status=304) if "if-none-match" in request.fields else response(user.encode(), *lines)

    host = site.serve(respond)
    wires = [*host.crowd(1, "/", f"{credential}: u=ann"), *host.crowd(1, "/", f"{credential}: u=bob"), *host.crowd(1)]
    gate.set()
    assert [read(wire).body for wire in wires] == [b"u=ann", b"u=bob", b""]
    for method, lines, status in [("GET", [], 401), ("HEAD", [], 401), ("GET", ["Range: bytes=0-"], 401),
                                  ("GET", ["Cache-Control: only-if-cached"], 504)]:
        assert [host.get("/", f"{credential}: u={user}").body for user in ("ann", "bob")] == [b"u=ann", b"u=bob"]
        assert host.get("/", "Cache-Control: max-stale", *lines, method=method).status == status
    host.respond = lambda _: None
    assert host.get().status == 502


def test_a_client_cannot_ask_for_a_stale_response(site):
    host = site.serve(numbered("Cache-Control: max-age=1", "Age: 5", 'ETag: "a"'))
    assert not is_shared(host, [], ["Cache-Control: max-stale"])


def test_a_date_alone_validates_nothing_for_a_user(site):
    host = site.serve(lambda request: head(status=304) if "if-modified-since" in request.fields
                      else response(request.fields["cookie"].encode(), "Cache-Control: public, max-age=600", MODIFIED))
    assert not is_shared(host, ["Cookie: u=ann"], ["Cookie: u=bob", "Cache-Control: no-cache"])


def test_a_fallback_that_is_also_a_target_is_neither_stored_nor_shared(site):
    gate = Gate()
    site.api.apply(backend("dead", f"127.0.0.1:{free_port()}"))
    host = site.serve(lambda request: gate.pass_through() or response(request.fields.get("cookie", "").encode()),
                      to=[{"backend": "dead"}, {"backend": "web", "weight": 0}], fallback={"backend": "web"},
                      cache={"defaultTtl": "1d", "key": {"ignoreCookies": ["*"]}})
    wires = [*host.crowd(1, "/", "Cookie: u=ann"), *host.crowd(3)]
    gate.set()
    assert [read(wire).body for wire in wires] == [b"u=ann", b"", b"", b""]
    assert host.get().cache == "fwd=uri-miss; fwd-status=200; detail=fallback"


@pytest.mark.parametrize("edit", [{"name": "X-A", "action": "SetIfAbsent", "value": "0"},
                                  {"name": "X-A", "action": "Add", "value": "0"},
                                  {"name": "Cookie", "value": "a=%{request.header.x-a}"}])
def test_an_edited_header_is_in_the_key_as_the_endpoint_gets_it(site, edit):
    host = site.serve(numbered(FRESH), headers={"request": [edit]})
    assert not is_shared(host, ["X-A: 1"], ["X-A: 2"]) and is_shared(host, ["X-A: 1"], ["X-A: 1"])


def test_a_deleted_header_is_in_the_key(site):
    edits = {"request": [{"name": "X-Debug", "action": "Delete"}]}
    host = site.serve(numbered(FRESH), to=[{"backend": "web"}, {"backend": "web", "headers": edits}])
    assert {host.get("/", "X-Debug: 1").body for _ in range(40)} == {b"0", b"1"}
    site.api.apply({"kind": "Settings", "metadata": {"name": "default"}, "spec": {
        "headers": {"request": [{"name": "X-Other", "action": "Delete"}]}}})
    try:
        assert host.get().body == b"2"
    finally:
        site.api.apply({"kind": "Settings", "metadata": {"name": "default"}, "spec": {}})
