"""errorBackend, the options of a fallback and auth.exempt, on an owner and a non-owner, over HTTP/1.1 and HTTP/2."""

import contextlib
import threading

import pytest

from support import h2
from support.api import backend, documents, route
from support.failing_endpoints import every_way, refusing, response, results
from support.proxy_driver import dial
from support.wait import SLOW, until

from support.failing_endpoints import fixture_name, fixture_serve  # noqa: F401


BASIC = {"basic": {"users": "ann:{PLAIN}pw", "userHeader": "X-User", "keepAuthorization": True}}
LOGIN = {"Authorization": "Basic YW5uOnB3"}
KEY = "0123456789abcdef0123456789"


@pytest.fixture
def pages(serve):
    """Responds with the status that X-Code names."""
    def handle(wire, _):
        while True:
            code = script.request(wire)[1]["x-code"]
            wire.send(response(code, f"page {code}", "Content-Type: text/x-page", "X-Page: 1"))

    script = serve(handle)
    return script


def publish(site, name, main, pages, statuses, options=None, **spec):
    site.apply(backend(name, *main), backend(f"{name}-pages", *pages), route(
        name, name, name, interceptErrors=statuses, errorBackend={"backend": f"{name}-pages", **(options or {})},
        **spec))


def test_the_page_replaces_an_endpoints_error(site, name, serve, pages):
    main = serve(answer=lambda line: response(
        line.split()[1][1:4], "own", "WWW-Authenticate: Bearer", "Set-Cookie: a=b", "X-Own: 1"))
    publish(site, name, [main.address], [pages.address], [401, 404], cors={"allowOrigins": ["https://a.test"]},
            options={"requestHeaders": [{"name": "X-Route", "value": "%{route} %{request.target}"}]})
    fields = {"Accept": "text/x-page", "Origin": "https://a.test", "X-Code": "200", "X-Route": "forged",
              "X-Original-URI": "/forged", "Accept-Language": "de", **LOGIN}
    for status, headers, body in every_way(site, name, "/401?a=%20", "POST", b"secret", fields):
        assert (status, body, headers["content-type"]) == (401, b"page 401", "text/x-page")
        assert (headers["www-authenticate"], headers["set-cookie"], headers["x-page"]) == ("Bearer", "a=b", "1")
        assert headers["access-control-allow-origin"] == "https://a.test" and "x-own" not in headers
    assert len(pages.requests) == 4
    for line, seen, body in pages.requests:
        assert (line, body, seen["host"], seen["x-forwarded-for"]) == ("GET / HTTP/1.1", b"", name, "127.0.0.1")
        assert (seen["x-code"], seen["x-format"], seen["x-original-uri"]) == ("401", "text/x-page", "/401?a=%20")
        assert (seen["x-route"], seen["accept-language"]) == (f"{name} /401?a=%20", "de")
        assert "authorization" not in seen
    assert results(site, name, path="/404", method="HEAD") == {(404, b"")}
    assert results(site, name, path="/500") == {(500, b"own")}
    record = site.logged(name)[0]
    assert (record["status"], record["reason"], record["endpoint"]) == (401, "intercepted", main.address)
    upgrade = {"Connection": "Upgrade", "Upgrade": "websocket"}
    assert site.front.get(name, "/404", headers=upgrade).body == b"page 404"
    steps = site.owner.api.call("POST", "/v1/explain", {"url": f"http://{name}/"}, expect=200).text
    assert f"{name}-pages serves the pages" in steps

    publish(site, name, [main.address], [pages.address], [404], {"localOnly": True})
    assert results(site, name, path="/404") == {(404, b"own")}


@pytest.mark.parametrize("status, endpoint, spec", [
    (502, "refusing", {}), (503, "none", {}), (504, "silent", {"timeouts": {"request": "100ms"}}),
    (413, "open", {"limits": {"bodyBytes": 1}}), (403, "open", {"allowFrom": ["192.0.2.0/24"]}),
    (401, "open", {"auth": BASIC}), (503, "open", {"auth": {"forward": {"backend": "silent", "timeout": "100ms"}}})])
def test_the_page_replaces_an_error_of_the_node(site, name, serve, pages, status, endpoint, spec):
    main, silent = serve(), serve(lambda wire, _: wire.rest())
    site.apply(backend("silent", silent.address))
    addresses = {"refusing": [refusing()], "none": [], "silent": [silent.address], "open": [main.address]}
    publish(site, name, addresses[endpoint], [pages.address], [status], {"localOnly": True}, **spec)
    upload = None if status == 504 else b"body"  # a body that misses the request timeout gets 408
    for got, headers, body in every_way(site, name, method="POST", body=upload):
        assert (got, body) == (status, b"page %d" % status)
        assert ("www-authenticate" in headers) == (status == 401)
    assert main.requests == []


def test_a_body_that_outgrows_the_limit_gets_the_page(site, name, serve, pages):
    main = serve()
    publish(site, name, [main.address], [pages.address], [400, 413], limits={"bodyBytes": 10})
    head = f"POST / HTTP/1.1\r\nHost: {name}\r\nTransfer-Encoding: chunked\r\n\r\n"
    for body, status, has_page in (("8\r\n12345678\r\n" * 5 + "0\r\n\r\n", 413, True), ("x\r\n", 400, False)):
        with contextlib.closing(dial(site.owner.http_port)) as wire:
            wire.send(head + body)
            got, _, page = wire.response()
            assert (got, page.startswith(b"page")) == (status, has_page)
    assert main.requests == []


def test_the_client_gets_the_status_of_the_page_but_never_the_endpoint(site, name, serve):
    main, pages = serve(), serve()
    publish(site, name, [main.address], [pages.address], [401], auth=BASIC)
    pages.answer = response(302, "", "Location: /login")
    assert {(status, headers["location"]) for status, headers, _ in every_way(site, name)} == {(302, "/login")}
    large = "x" * (256 << 10)
    pages.answer = response(200, large)
    assert results(site, name) == {(200, large.encode())} and main.accepted == 0
    assert results(site, name, method="HEAD") == {(200, b"")}
    assert results(site, name, fields=LOGIN) == {(200, b"ok")}


@pytest.mark.parametrize("cause", ["missing", "refusing", "too large", "cut", "loop",
                                   pytest.param("silent", marks=pytest.mark.long)])
def test_a_failing_error_backend_leaves_the_usual_page(site, name, serve, cause):
    handlers = {"too large": lambda wire, _: (wire.head(), wire.send(response(200, "x" * ((256 << 10) + 1)))),
                "cut": lambda wire, _: (wire.head(), wire.send(response(200, "page")[:-1])),
                "silent": lambda wire, _: wire.rest()}
    addresses = {"missing": [], "refusing": [refusing()], "loop": [f"127.0.0.1:{site.owner.http_port}"]}
    publish(site, name, [], addresses[cause] if cause in addresses else [serve(handlers[cause]).address], [401],
            auth=BASIC, errorPages=[{"status": 401, "body": "usual"}])
    for status, headers, body in every_way(site, name):
        assert (status, body) == (401, b"usual") and "Basic" in headers["www-authenticate"]


def test_a_client_that_leaves_cancels_the_page(site, name, serve):
    silent = serve(lambda wire, _: wire.rest())
    publish(site, name, [], [silent.address], [503])
    wire = dial(site.owner.http_port)
    wire.send(f"GET / HTTP/1.1\r\nHost: {name}\r\n\r\n")
    until(lambda: silent.open == 1, "the page is requested")
    wire.reset()
    until(lambda: silent.open == 0, "the request for the page is cancelled")
    assert site.logged(name)[0]["status"] == 0


def test_a_late_decision_does_not_revive_a_failed_request(site, name, serve):
    timed_out, decided = threading.Event(), threading.Event()

    def allow(wire, _):
        wire.head()
        timed_out.wait(60)
        try:
            wire.send(response(200, ""))
        finally:
            decided.set()

    def page(wire, _):
        wire.head()
        timed_out.set()
        decided.wait(60)
        wire.send(response(503, "page"))

    main = serve()
    site.apply(backend(f"{name}-auth", serve(allow).address))
    publish(site, name, [main.address], [serve(page).address], [503],
            auth={"forward": {"backend": f"{name}-auth", "timeout": f"{500 * SLOW:.0f}ms"}})
    assert site.owner.get(name).body == b"page" and main.accepted == 0


def test_a_grpc_call_gets_its_status_and_no_page(site, name, pages):
    publish(site, name, [], [pages.address], [503])
    with contextlib.closing(h2.dial(site.owner.http_port)) as peer:
        _, headers, _ = peer.ask("/a.B/C", "POST", b"", host=name, fields=[("content-type", "application/grpc")])
    assert headers["grpc-status"] == "14" and pages.accepted == 0


def test_a_fallback_has_its_own_headers_and_may_leave_connect_failures(site, name, serve):
    main, spare = serve(), serve(answer=response(200, "spare"))
    fallback = {"backend": f"{name}-spare", "onConnectFailure": False,
                "requestHeaders": [{"name": "X-Code", "value": "503"}]}
    site.apply(backend(name), backend(f"{name}-spare", spare.address), route(
        name, name, name, fallback=fallback, headers={"request": [{"name": "X-Code", "value": "route"}]}))
    assert results(site, name) == {(200, b"spare")}
    assert {seen["x-code"] for _, seen, _ in spare.requests} == {"503"}
    site.apply(backend(name, main.address))
    assert results(site, name) == {(200, b"ok")}
    assert {seen["x-code"] for _, seen, _ in main.requests} == {"route"}
    site.apply(backend(name, refusing()))
    assert {status for status, _ in results(site, name)} == {502}


@pytest.mark.parametrize("auth, credential", [
    (BASIC, "Authorization"),
    ({"forward": {"backend": "deny", "responseHeaders": ["X-User", "Authorization"]}}, "Authorization"),
    ({"jwt": {"secret": KEY * 2, "query": "key", "claimHeaders": [{"claim": "sub", "header": "X-User"}]}},
     "Authorization"),
    ({"apiKey": {"keys": [{"name": "a", "key": KEY}], "query": "key", "keepKey": True, "userHeader": "X-User"}},
     "X-API-Key")])
def test_an_exempt_client_passes_without_an_identity(site, name, serve, auth, credential):
    main, deny = serve(), serve(answer=response(401, ""))
    forged = {"X-User": "root", "X_User": "root", credential: "Bearer forged"}

    def exempt(network):
        site.apply(backend(name, main.address), backend("deny", deny.address), route(name, name, name),
                   route(f"{name}-admin", name, name, path="/admin", auth={**auth, "exempt": [network]}))

    exempt("127.0.0.0/8")
    assert results(site, name, path="/admin?key=forged", fields=forged) == {(200, b"ok")} and deny.accepted == 0
    for line, seen, _ in main.requests:
        assert not {"x-user", "x_user", credential.lower()} & set(seen)
        assert ("forged" in line) == ("basic" in auth or "forward" in auth)
    assert results(site, name, path="//admin") == {(200, b"ok")}
    steps = site.owner.api.call("POST", "/v1/explain", {"url": f"http://{name}/admin", "client": "127.0.0.9"},
                                expect=200).text
    assert "auth.exempt has the client" in steps
    exempt("192.0.2.0/24")
    spoofed = {**forged, "X-Forwarded-For": "192.0.2.1"}
    assert {status for status, _ in results(site, name, path="/admin", fields=spoofed)} == {401}
    assert {status for status, _ in results(site, name, path="//admin")} == {403}


def test_forward_auth_takes_a_method_and_variables_in_sign_in(site, name, serve):
    service = serve(answer=response(401, ""))
    forward = {"backend": f"{name}-auth", "method": "POST", "signIn": "%{scheme}://auth.%{host}/?rm=%{method}&a=%%20"}
    site.apply(backend(f"{name}-auth", service.address), route(name, name, name, auth={"forward": forward}))
    assert {(status, headers["location"]) for status, headers, _ in every_way(site, name, "/x", "PUT", b"a")} == {
        (302, f"http://auth.{name}/?rm=PUT&a=%20&rd=http%3A%2F%2F{name}%2Fx")}
    assert {(line, body) for line, _, body in service.requests} == {("POST / HTTP/1.1", b"")}


@pytest.mark.parametrize("spec, field", [
    ({"errorBackend": {"backend": "a"}}, "spec.errorBackend"),
    ({"interceptErrors": [500], "errorBackend": {}}, "spec.errorBackend.backend"),
    ({"auth": {**BASIC, "exempt": ["office"]}}, "spec.auth.exempt[0]"),
    ({"auth": {"exempt": ["10.0.0.0/8"]}}, "spec.auth"),
    ({"auth": {"jwt": {"secret": KEY * 2, "cookie": "t"}, "exempt": ["10.0.0.0/8"]}}, "spec.auth.exempt"),
    ({"auth": {"forward": {"backend": "a", "method": "CONNECT"}}}, "spec.auth.forward.method"),
    ({"auth": {"forward": {"backend": "a", "signIn": "%{auth.header.Location}"}}}, "spec.auth.forward.signIn"),
    ({"auth": {"forward": {"backend": "a", "signIn": "%{path}", "signInParameter": ""}}}, "spec.auth.forward.signIn"),
    ({"auth": {"forward": {"backend": "a", "signIn": "/%{path}"}}}, "spec.auth.forward.signIn")])
def test_invalid_fields_are_refused(site, spec, field):
    refusal = site.owner.ctl("apply", "-f", "-", stdin=documents(route("bad", "bad.test", "a", **spec)))
    assert refusal.returncode != 0 and f"{field}:" in refusal.stderr
