"""The verified user in the access log, forged copies of identity headers, and CORS on local responses."""

import contextlib
import json

import pytest

from process.auth.identity import captures, logged, settings, unique_path
from support import h2
from support.api import apply, backend, route
from support.auth import EDGE, PLAIN, SECRET, Server, bearer, curl, forward, login, send, site
from support.browser import Browser
from support.client import send_raw
from support.ports import free_port
from support.site import LONG_TIMEOUTS
from support.x509 import issue

ORIGIN = "https://app.test"
METHODS = {
    "basic": ({"basic": {**PLAIN["basic"], "userHeader": "X-User"}}, login()),
    "forward": (forward("/auth", responseHeaders=["X-Access-Token", "X-Email", "X-User", "X-Role"]), {}),
    "jwt": ({"jwt": {"secret": SECRET, "claimHeaders": [{"claim": "sub", "header": "X-User"}]}},
            bearer(SECRET, "HS256", sub="ann")),
}


@pytest.fixture(name="pair", scope="module")
def fixture_pair(module_site):
    return module_site()


@pytest.fixture(name="nodes")
def fixture_nodes(pair):
    """Each test gets a new endpoint, no routes and the initial Settings."""
    with Server() as pair.web:
        pair.web.responses["/auth"] = (200, [("X-Access-Token", "t"), ("X-Email", "a@b"), ("X-User", "ann")], "")
        apply(pair, backend("web", pair.web.address), backend("service", pair.web.address))
        yield pair
    pair.api.apply(pair.api.list("routes"), "?delete")
    pair.api.put("settings", "default", {"timeouts": LONG_TIMEOUTS})


@pytest.mark.parametrize("method", METHODS)
def test_the_log_has_the_verified_user_and_no_forged_one(nodes, method):
    auth, credentials = METHODS[method]
    forged = {"X-User": "forged", "x_user": "forged", "X-Id": "forged", "X-SSL-Client-CN": "forged", "X-Other": "kept"}
    wanted = captures(*forged)
    for of_settings, of_route in ((wanted, None), (None, wanted)):
        apply(nodes, settings(captures=of_settings, uniqueId={"header": "X-Id"}), site("a", auth, captures=of_route),
              site("denied", auth, captures=of_route, denyFrom=["127.0.0.0/8"]),
              route("moved", "moved", "web", auth=auth, tls={**EDGE, "insecure": "Redirect"}))
        path = unique_path()
        seen = send(nodes[1], "a", {**credentials, **forged}, path).json()
        line = json.loads(logged(nodes[0], path))
        assert line["user"] == "ann"
        assert line["requestHeaders"] == {"x-user": "ann", "x-id": seen["x-id"], "x-other": "kept"}
        assert "forged" not in logged(nodes[1], path) and ("kept" in logged(nodes[1], path)) == bool(of_settings)
        for host, status in (("denied", 403), ("moved", 302)):
            path = unique_path()
            assert send(nodes[0], host, forged, path).status // 100 == status // 100
            assert "forged" not in logged(nodes[0], path) and '"user"' not in logged(nodes[0], path)
        path = unique_path()
        assert send(nodes[0], "unknown", {"X-Id": "forged"}, path).status == 404
        assert "forged" not in logged(nodes[0], path)
    apply(nodes, settings("combined"))
    path = unique_path()
    assert send(nodes[0], "a", credentials, path).status == 200
    assert logged(nodes[0], path).startswith("127.0.0.1 - ann [")


def test_the_client_cannot_hide_or_disguise_its_user(nodes):
    padding = {f"X-{n}": "x" * 1500 for n in range(6)}
    apply(nodes, settings(), site("basic", PLAIN), site("jwt", METHODS["jwt"][0]),
          route("fixed", "fixed", respond={}, auth=PLAIN, captures=captures(*padding, maxLength=1500)))
    for host, headers, user in (("fixed", {**login(), **padding}, "ann"), ("basic", login("ann", "wrong"), None),
                                ("jwt", bearer(SECRET + "x", "HS256", sub="ann"), None)):
        path = unique_path()
        send(nodes[0], host, headers, path)
        assert json.loads(logged(nodes[0], path)).get("user") == user
    apply(nodes, settings("combined"))
    for user, text in (('a [b] "c"\n', r"a\x20\x5bb]\x20\x22c\x22\x0a"), ("-", r"\x2d")):
        path = unique_path()
        send(nodes[0], "jwt", bearer(SECRET, "HS256", sub=user), path)
        assert logged(nodes[0], path).split(" ")[2] == text


@pytest.mark.parametrize("method", METHODS)
def test_no_forged_header_reaches_the_endpoint_the_mirror_or_the_service(nodes, method):
    auth, credentials = METHODS[method]
    edits = {"request": [{"action": "Set", "name": "X-Copy", "value": "%{request.header.x-user}"},
                         {"action": "Set", "name": "X-Cn", "value": "%{request.header.x-ssl-client-cn}"},
                         {"action": "Set", "name": "X-Cert", "value": "%{cert.subject}"}],
             "response": [{"action": "Set", "name": "X-Hello", "value": "%{request.header.x-user}"}]}
    apply(nodes, settings(uniqueId={"header": "X-Id"}), site("a", auth, headers=edits, mirrors=[{"backend": "web"}]))
    names = ("x-user", "x-user", "x_user", "x.user", "x~user", "x-ssl", "x-ssl-client-cn", "x-id", "x-cert")
    fields = [*((name.lower(), value) for name, value in credentials.items()), *((name, "forged") for name in names)]
    trailers = [("x-sum", "1"), *((name, "forged") for name in (*names, "x-copy", "x_forwarded_for", "authorization"))]

    def lines(pairs):
        return "".join(f"{name}: {value}\r\n" for name, value in pairs)

    def over_http1(port):
        return send_raw(port, ("POST /p HTTP/1.1\r\nHost: a\r\nConnection: close, x-user\r\nTransfer-Encoding: chunked"
                               f"\r\n{lines(fields)}\r\n1\r\nx\r\n0\r\n{lines(trailers)}\r\n").encode()).decode()

    def over_http2(port):
        with contextlib.closing(h2.dial(port)) as peer:
            stream = peer.open("/p", "POST", "a", fields, end=False)
            peer.write(stream, b"x", end=False)
            peer.head(trailers, stream=stream)
            return str(peer.answer(stream))

    for node in nodes:
        for client in (over_http1, over_http2):
            assert "forged" not in client(node.http_port)
            for seen in (nodes.web.next("/p"), nodes.web.next("/p")):
                assert (seen["x-user"], seen["trailers"]) == ("ann", "x-sum: 1")
                assert "forged" not in str(seen) and seen["x-copy"] == "ann"
            if method == "forward":
                asked = nodes.web.next("/auth")
                assert "forged" not in str(asked) and asked["x-id"] == seen["x-id"]


def test_a_deleted_header_does_not_return_as_a_trailer(nodes):
    apply(nodes, route("open", "open", "web", headers={"request": [{"action": "Delete", "name": "X-User"}]}))
    send_raw(nodes[1].http_port, b"POST /p HTTP/1.1\r\nHost: open\r\nConnection: close\r\nTransfer-Encoding: chunked"
                                 b"\r\n\r\n0\r\nX-User: forged\r\nX-Sum: 1\r\n\r\n")
    assert nodes.web.next("/p")["trailers"] == "x-sum: 1"


def test_trailers_are_filtered_when_a_non_owner_serves_on_demand(make_site):
    nodes = make_site()
    web = nodes.enter_context(Server())
    apply(nodes, backend("web", web.address), site("a", METHODS["basic"][0]))
    nodes[0].kill()
    send_raw(nodes[1].http_port, (f"POST /p HTTP/1.1\r\nHost: a\r\nAuthorization: {login()['Authorization']}\r\n"
                                  "Connection: close\r\nTransfer-Encoding: chunked\r\n\r\n"
                                  "0\r\nX-User: forged\r\nX-Sum: 1\r\n\r\n").encode())
    assert web.next("/p")["trailers"] == "x-sum: 1"


def test_the_service_may_replace_authorization(nodes):
    apply(nodes, site("swap", forward("/swap", responseHeaders=["Authorization"])), site("basic", PLAIN))
    for headers, expected in (([("Authorization", "inner")], "inner"), ([], None)):
        nodes.web.responses["/swap"] = (200, headers, "")
        assert send(nodes[1], "swap", {"Authorization": "outer"}).json().get("authorization") == expected
        assert nodes.web.next("/swap")["authorization"] == "outer"
    assert {send(node, "basic", {**login(), "Connection": "authorization"}).status for node in nodes} == {401}


def test_a_denial_has_one_set_of_policy_headers(nodes):
    own = [("Access-Control-Allow-Origin", "*"), ("access-control-expose-headers", "*"), ("Vary", "Origin"),
           ("Strict-Transport-Security", "max-age=1"), ("Content-Encoding", "gzip"), ("grpc-status", "0")]
    nodes.web.responses["/deny"] = (401, own, "")
    cors = {"allowOrigins": [ORIGIN]}
    edit = {"response": [{"action": "Set", "name": "Access-Control-Allow-Origin", "value": "*"}]}
    apply(nodes, site("deny", forward("/deny"), cors=cors, hsts={"maxAge": "1h"}), settings(headers=edit),
          route("fixed", "fixed", respond={}, cors=cors))
    responses = list(curl(nodes, "deny", f"-HOrigin: {ORIGIN}"))
    for status, headers, _ in responses:
        assert (status, headers["access-control-allow-origin"], headers["vary"]) == (401, [ORIGIN], ["Origin"])
        assert not {"access-control-expose-headers", "content-encoding"} & set(headers)
    assert [headers["strict-transport-security"] for _, headers, _ in responses[1::2]] == [["max-age=3600"]] * 2
    for host in ("deny", "fixed"):
        for origin, expected in ((ORIGIN, [ORIGIN]), ("https://other.test", None)):
            assert send(nodes[1], host, {"Origin": origin}).headers.get_all("Access-Control-Allow-Origin") == expected
    call = send(nodes[0], "deny", {"Content-Type": "application/grpc"}, method="POST", body=b"")
    assert call.headers.get_all("grpc-status") == ["16"]


def test_refusals_before_the_filters_have_cors_headers(nodes):
    cors = {"allowOrigins": [ORIGIN]}
    mtls = {**EDGE, "clientAuth": {"policy": "Required", "ca": issue("ca").pem}}
    apply(nodes, route("mtls", "mtls", "web", cors=cors, tls=mtls),
          route("moved", "moved", "web", cors=cors, tls={**EDGE, "insecure": "Redirect"}),
          route("root", "paths", "web", cors=cors), route("admin", "paths", "web", path="/admin", auth=PLAIN))
    for host, path, status in (("mtls", "/", 403), ("moved", "/", 302), ("paths", "//admin", 403)):
        response = send(nodes[1], host, {"Origin": ORIGIN}, path)
        assert (response.status // 100, response.headers["Access-Control-Allow-Origin"]) == (status // 100, ORIGIN)
        assert ("Location" in response.headers) == (host == "moved")


@pytest.mark.scale
def test_chromium_can_read_every_refusal(nodes, tmp_path):
    page = f"http://{nodes.web.address}"
    nodes.web.responses["/page"] = (200, [("Content-Type", "text/html")], "<p>page")
    nodes.web.responses["/deny"] = (401, [("Access-Control-Allow-Origin", page)], "no")
    cors = {"allowOrigins": [page]}
    specs = {"limit": {"rateLimit": {"requests": 4, "window": "1d"}}, "sso": {"auth": forward("/deny")},
             "jwt": {"auth": METHODS["jwt"][0]}, "large": {"limits": {"bodyBytes": 1}},
             "down": {"auth": forward("/", backend="dead")}, "denied": {"denyFrom": ["127.0.0.0/8"]}}
    apply(nodes, backend("dead", f"127.0.0.1:{free_port()}"), route("dead", "*", "dead", path="/dead", cors=cors),
          *(route(name, "*", "web", path=f"/{name}", cors=cors, **spec) for name, spec in specs.items()))
    with contextlib.closing(Browser(tmp_path / "browser")) as browser:
        browser.open(page + "/page")
        browser.wait_text("p", "page")

        def fetch(name, preflight=True):
            """A new URL keeps the browser from reusing a preflight."""
            options = {"method": "POST", "body": "text", "headers": {"X-App": "1"} if preflight else {}}
            url = f"http://127.0.0.1:{nodes[1].http_port}/{name}{unique_path()}"
            return browser.run(f"fetch('{url}', {json.dumps(options)}).then(r => r.status, e => e.message)")

        assert [fetch("limit") for _ in range(6)] == [200, 200, 200, 200, 429, 429]
        assert [fetch(name) for name in ("sso", "jwt", "large", "dead", "down")] == [401, 401, 413, 502, 503]
        assert [fetch("denied", preflight) for preflight in (False, True)] == [403, "Failed to fetch"]
