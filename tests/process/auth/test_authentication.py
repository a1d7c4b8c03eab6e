"""Basic, forward and JWT authentication, and mirrors, on an owner and a non-owner."""

import asyncio
import json
import os
import socket
import ssl
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
import pytest
import websockets
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from support.api import apply, backend, documents, route
from support.auth import (PLAIN, SECRET, TIMEOUT, Server, bearer, curl, digest, explain, forward, htpasswd, jwks, login,
                          send, site)
from support.cluster import make_key
from support.non_owner import start_sharded
from support.pki import Pki
from support.ports import free_port
from support.tokens import RSA
from support.wait import until

from support.auth import fixture_nodes, fixture_service  # noqa: F401


def test_basic_accepts_the_formats_of_htpasswd(nodes):
    password = "p:\u00e4 w"
    lines = ["\ufeff# staff", "", *(htpasswd(flag, flag, password) + " " for flag in "Bmsd25"),
             htpasswd("B", "noted", password) + ":a comment", htpasswd("B", "B", "duplicate")]
    apply(nodes, site("basic", {"basic": {"users": "\r\n".join(lines), "realm": "Staff", "userHeader": "X-User"}}))
    for user in [*"Bmsd25", "noted"]:
        seen = send(nodes[1], "basic", {**login(user, password), "X-User": "root", "x_user": "root"}).json()
        assert seen["x-user"] == user and not {"x_user", "authorization"} & set(seen)
        assert send(nodes[1], "basic", login(user, "duplicate")).status == 401
    hashes = nodes[0].api.metric("skein_auth_password_hashes_total")
    assert {status for status, _, _ in curl(nodes, "basic", "-u", f"B:{password}".encode())} == {200}
    assert nodes[0].api.metric("skein_auth_password_hashes_total") <= hashes + 1
    for status, headers, _ in curl(nodes, "basic", "-u", f"unknown:{password}".encode()):
        assert (status, headers["www-authenticate"]) == (401, ['Basic realm="Staff", charset="UTF-8"'])
    for headers in ({}, login("B", password + "\0"), login("B", "x" * 256), login("", ""), login("x" * 2000),
                    {"Authorization": "Basic ===="}, {"Authorization": "Basic"}):
        assert send(nodes[0], "basic", headers).status == 401
    assert [explain(nodes[1], "http://basic/", headers) for headers in ({}, login("B", password))] == [401, 200]
    apply(nodes, site("basic", {"basic": {"users": htpasswd("B", "B", "new"), "keepAuthorization": True}}))
    assert send(nodes[0], "basic", login("B", password)).status == 401
    assert "authorization" in send(nodes[0], "basic", login("B", "new")).json()
    apply(nodes, site("basic", {"basic": {"users": ""}}))
    assert send(nodes[0], "basic", login("B", "new")).status == 401


def test_concurrent_logins_get_their_own_results(nodes):
    apply(nodes, site("many", {"basic": {"users": htpasswd("B", "ann", "0")}}))
    with ThreadPoolExecutor(24) as pool:
        statuses = pool.map(lambda n: send(nodes[0], "many", login("ann", n % 6)).status, range(48))
    assert list(statuses) == [200, 401, 401, 401, 401, 401] * 8


def test_secrets_stay_hidden_and_routes_stay_closed_without_them(make_cluster):
    nodes = make_cluster(1).start()
    node = nodes[0]
    line = htpasswd("B", "ann", "pw")
    objects = [route("open", "h", respond={}), route("token", "j", respond={}, auth={"jwt": {"secret": SECRET}}),
               route("closed", "h", path="/a", respond={}, auth={"basic": {"users": line}})]
    shown = node.ctl("diff", "-f", "-", stdin=documents(*objects)).stdout
    apply(nodes, *objects)
    export = node.ctl("export").stdout
    assert "basic" in shown and "basic" in export
    node.api.apply(export)
    node.api.call("PATCH", node.api.path("routes", "closed"), {"spec": {"auth": {"basic": {"realm": "r"}}}},
                  {"Content-Type": "application/merge-patch+json"}, expect=200)
    shown += export + "".join(node.api.call("GET", path, expect=200).text for path in ("/v1/routes", "/v1/audit"))
    node.kill()
    stored = b"".join(path.read_bytes() for path in Path(node.folder).rglob("*") if path.is_file())
    for secret in (line[-31:], SECRET):
        assert secret not in shown and secret.encode() not in stored
    node.start().wait_ready()
    assert send(node, "h", login(), "/a").status == send(node, "j", bearer(SECRET, "HS256")).status == 200
    node.kill()
    node.key = make_key(node.key + ".other")
    node.start().wait_ready()
    assert send(node, "h", login(), "/a").status == send(node, "j", bearer(SECRET, "HS256")).status == 401
    assert "every request gets 401" in str(node.api.get("routes", "closed")["status"]["warnings"])


def test_invalid_settings_name_their_cause(nodes):
    for auth, message in (
            ({}, "exactly one"), ({**PLAIN, **forward("/")}, "exactly one"),
            ({"basic": {"users": "\nann:hunter2"}}, "line 2: the hash"), ({"basic": {"users": "hunter2"}}, "name:hash"),
            ({"basic": {"users": "a:$2y$17$" + "a" * 53}}, "cost 17"), ({"basic": {"realm": 'a"b'}}, "quote"),
            ({"basic": {"users": "#" * 131073}}, "131072"), (forward("/a b"), "percent-encoded"),
            (forward("/", responseHeaders=["Content-Length"]), "cannot be changed"),
            ({"jwt": {"secret": "hunter2"}}, "32 to"), ({"jwt": {"jwks": "{"}}, "expected JSON"),
            ({"jwt": {"jwks": '{"keys": [{"kty": "EC", "crv": "P-1", "x": "AA", "y": "AA"}]}'}}, "auth.jwt.jwks"),
            ({"jwt": {"jwks": '{"keys": [{"kty": "oct", "k": "hunter2"}]}'}}, "symmetric")):
        response = nodes[0].api.call("POST", "/v1/apply", site("bad", auth), expect=422)
        assert message in response.text and "hunter2" not in response.text


def test_preflights_pass_and_browsers_can_read_a_rejection(nodes):
    origin = {"Origin": "https://app.test"}
    apply(nodes, site("cors", PLAIN, cors={"allowOrigins": ["https://app.test"]}), site("no-cors", PLAIN),
          route("moved", "moved", redirect={"host": "hidden"}, auth=PLAIN))
    preflight = {**origin, "Access-Control-Request-Method": "PUT"}
    assert [send(nodes[1], host, preflight, method="OPTIONS").status for host in ("cors", "no-cors")] == [204, 401]
    response = send(nodes[1], "cors", origin)
    assert (response.status, response.headers["access-control-allow-origin"]) == (401, "https://app.test")
    assert [send(nodes[1], "moved", headers).status for headers in ({}, login())] == [401, 302]


@pytest.mark.parametrize("guard", [{"auth": PLAIN}, {"allowFrom": ["192.0.2.0/24"]},
                                   {"auth": PLAIN, "pathType": "Regex", "path": "/admin(/.*)?"}])
def test_other_spellings_do_not_reach_an_open_route(nodes, guard):
    apply(nodes, route("root", "paths", "web"), route("admin", "paths", "web", **{"path": "/admin", **guard}),
          route("public", "paths", "web", path="/admin/public", priority=1),
          route("local", "paths", "web", path="/local", allowFrom=["127.0.0.0/8"]))
    for path in ("//admin", "/admin%2fx", "/%2Fadmin", "/admin;x/y", "/;x/admin", "/admin%5Cx", "//admin/public%2Fx"):
        assert send(nodes[1], "paths", path=path).status == explain(nodes[1], "http://paths" + path) == 403, path
    for path in ("/a//b", "/a%2Fadmin", "/administrator;x", "/admin/public//x", "//local"):
        assert send(nodes[1], "paths", path=path).status == 200, path


def test_forward_auth_passes_identity_cookies_and_the_body(nodes, service):
    service.responses["/ok?a=b"] = (202, [("Remote-User", "ann"), ("Other", "x"), ("Set-Cookie", "a=1"),
                                          ("Set-Cookie", "b=2")], "accepted")
    apply(nodes, site("sso", forward("/ok?a=b", responseHeaders=["Remote-User", "Remote-Groups"]),
                      rateLimit={"requests": 4, "window": "1d"}))
    body = os.urandom(2 << 20)
    forged = [f"-H{name}: forged" for name in ("Remote-User", "Remote_Groups", "X-Forwarded-Uri", "X_Original_URL")]
    for status, headers, text in curl(nodes, "sso", *forged, "-HCookie: s=1", path="/%61?q=1", body=body):
        seen, asked = json.loads(text), service.next("/ok?a=b")
        assert (status, headers["set-cookie"]) == (200, ["a=1", "b=2"])
        assert (seen["body"], seen["remote-user"]) == (digest(body), "ann")
        assert not {"remote_groups", "other"} & set(seen) and "forged" not in str(asked)
        assert asked.items() >= {
            "method": "GET", "body": digest(b""), "cookie": "s=1", "host": "sso", "x-forwarded-method": "POST",
            "x-forwarded-uri": "/a?q=1", "x-forwarded-for": "127.0.0.1", "x-forwarded-host": "sso",
            "x-original-url": seen["x-forwarded-proto"] + "://sso/a?q=1"}.items()
    assert explain(nodes[1], "http://sso/") == 200 and service.seen["/ok?a=b"].empty()


def test_forward_auth_relays_denials_and_redirects_to_sign_in(nodes, service):
    apply(nodes, site("deny", forward("/deny")), site("near", forward("/deny", signIn="/start")),
          site("far", forward("/deny", signIn="https://sso.test/?a=b", signInParameter="next")))
    for code in (302, 403, 401):
        service.responses["/deny"] = (code, [("Location", "/portal"), ("Content-Type", "text/x")], "no")
        for status, headers, body in curl(nodes, "deny"):
            assert (status, headers["location"], headers["content-type"], body) == (code, ["/portal"], ["text/x"], "no")
    for host, location in (("near", "/start?rd="), ("far", "https://sso.test/?a=b&next=http%3A%2F%2Ffar")):
        response = send(nodes[1], host, path="/x?y&z")
        assert (response.status, response.headers["location"]) == (302, location + "%2Fx%3Fy%26z")


def test_an_empty_sign_in_parameter_makes_sign_in_the_whole_location(nodes, service):
    locations = {"portal": ("%{auth.header.Location}", "/portal"), "fixed": ("/start", "/start"),
                 "target": ("/start?%{request.target}%{auth.header.X-None}", "/start?/x?y&z")}
    apply(nodes, *(site(host, forward("/deny", signIn=url, signInParameter=""))
                   for host, (url, _) in locations.items()))
    service.responses["/deny"] = (401, [("Location", "/portal")], "no")
    for host, (_, location) in locations.items():
        response = send(nodes[1], host, path="/x?y&z")
        assert (response.status, response.headers["location"]) == (302, location)


def test_forward_auth_fails_closed(nodes, service):
    service.responses.update({"/broken": (500, [], ""), "/slow": None})
    shared = forward("/", namespace="shared")
    apply(nodes, backend("service", service.address, namespace="shared"))
    for auth in (forward("/broken"), forward("/slow", timeout="50ms"), forward("/", backend="dead"), shared):
        apply(nodes, site("closed", auth))
        assert send(nodes[1], "closed", path="/private").status == 503
    assert nodes.web.seen["/private"].empty()
    assert nodes[0].api.get("routes", "closed")["status"]["missingBackends"] == ["shared/service"]
    apply(nodes, backend("service", service.address, namespace="shared", allowNamespaces=["default"]))
    assert send(nodes[1], "closed").status == 200
    apply(nodes, {"kind": "Namespace", "metadata": {"name": "shared"},
                  "spec": {"endpointPolicy": {"deny": ["127.0.0.0/8"]}}})
    assert send(nodes[1], "closed").status == 503


def test_a_client_that_leaves_cancels_the_subrequest(nodes, service):
    service.responses["/wait"] = None
    apply(nodes, site("wait", forward("/wait"), timeouts={"clientFin": "1ms"}))
    with socket.create_connection(("127.0.0.1", nodes[0].http_port)) as client:
        client.sendall(b"GET / HTTP/1.1\r\nHost: wait\r\n\r\n")
        service.next("/wait")
        apply(nodes, site("wait", PLAIN))
        assert send(nodes[0], "wait", login()).status == 200
    assert service.seen["/wait"].get(timeout=TIMEOUT / 2) == "closed"


def test_grpc_and_websocket_requests_resume(nodes, service):
    address, port = f"127.0.0.1:{free_port()}", free_port()
    chat = grpc.method_handlers_generic_handler("t", {"Chat": grpc.stream_stream_rpc_method_handler(lambda x, _: x)})
    server = grpc.server(ThreadPoolExecutor(2), handlers=[chat])
    server.add_insecure_port(address)
    server.start()
    apply(nodes, backend("rpc", address, protocol="Http2"), site("rpc", forward("/rpc", signIn="/in"), "rpc"),
          backend("ws", f"127.0.0.1:{port}"), site("ws", forward("/ws"), "ws", mirrors=[{"backend": "service"}]))

    async def echo(peer):
        await peer.send(await peer.recv())

    async def talk(node):
        async with websockets.serve(echo, "127.0.0.1", port):
            sock = socket.create_connection(("127.0.0.1", node.http_port))
            async with websockets.connect("ws://ws/", sock=sock) as peer:
                await peer.send("hello")
                return await peer.recv()

    try:
        for node in nodes:
            assert asyncio.run(asyncio.wait_for(talk(node), TIMEOUT)) == "hello"
            options = [("grpc.default_authority", "rpc"), ("grpc.enable_http_proxy", 0)]
            with grpc.insecure_channel(f"127.0.0.1:{node.http_port}", options) as channel:
                call, messages = channel.stream_stream("/t/Chat"), [b"a" * 200000, b"b"]
                service.responses["/rpc"] = (200, [], "")
                assert list(call(iter(messages), timeout=TIMEOUT)) == messages
                service.responses["/rpc"] = (401, [], "")
                assert call(iter([]), timeout=TIMEOUT).code() == grpc.StatusCode.UNAUTHENTICATED
    finally:
        server.stop(0)


def test_jwt_signatures_and_claims(nodes):
    key, stranger, large = (ec.generate_private_key(curve()) for curve in (ec.SECP256R1, ec.SECP256R1, ec.SECP521R1))
    strong, weak = RSA, rsa.generate_private_key(65537, 1024)
    keys = jwks(e=key, r=strong, w=weak, p=large)
    claims = {"sub": "X-User", "realm.roles": "X-Roles", "https://a.test/n": "X-N", "name": "X-Name", "no": "X-No"}
    apply(nodes, site("jwt", {"jwt": {
        "jwks": keys, "issuer": "idp", "audiences": ["api"], "cookie": "t", "clockSkew": "10m",
        "claimHeaders": [{"claim": claim, "header": header} for claim, header in claims.items()]}}))
    now = time.time()
    valid = [bearer(key), bearer(large, "ES512"), bearer(strong, "RS256", {"kid": "r"}), bearer(strong, "PS384"),
             bearer(key, aud="api", exp=now - 5, nbf=now + 300), {"Cookie": "t=" + bearer(key)["Authorization"][7:]}]
    invalid = [{}, bearer(stranger), bearer(weak, "RS256"), bearer(None, "none"), bearer(key, header={"kid": "r"}),
               bearer(json.loads(keys)["keys"][2]["n"], "HS256", {"kid": "r"}), bearer(key, header={"crit": ["x"]}),
               {**valid[-1], **bearer(stranger)},
               {"Authorization": bearer(key)["Authorization"].rsplit(".", 1)[0] + "."},
               *({"Authorization": f"Bearer {text}"} for text in ("x", "..", "W10.e30.AA", "e30.e30.AA")),
               *(bearer(key, **claim) for claim in ({"exp": now - 700}, {"exp": None}, {"exp": "9999999999"},
                                                    {"nbf": now + 3000}, {"iss": "idp2"}, {"iss": "idp\0"},
                                                    {"aud": "x"}, {"aud": None}))]
    for expected, cases in ((200, valid), (401, invalid)):
        for headers in cases:
            assert send(nodes[1], "jwt", headers).status == explain(nodes[1], "http://jwt/", headers) == expected
    token = bearer(key, sub="ann", realm={"roles": ["a", "b"]}, name="a\r\nX-No: 1", **{"https://a.test/n": 7})
    for _, _, body in curl(nodes, "jwt", "-HAuthorization: " + token["Authorization"], "-HX-No: forged"):
        assert [json.loads(body).get(name.lower()) for name in claims.values()] == ["ann", "a,b", "7", None, None]


def test_fetched_keys_rotate_and_survive_an_outage(nodes, tmp_path):
    leaf = Pki(tmp_path).leaf("idp.test")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(leaf.cert, leaf.key)
    old, new = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))

    def use(path, refresh):
        source = {"backend": "idp", "host": "idp.test:8443", "path": path, "refresh": refresh}
        apply(nodes, site("keys", {"jwt": {"jwksFrom": source}}))

    def status(key, kid):
        return send(nodes[1], "keys", bearer(key, header={"kid": kid})).status

    with Server(tls) as idp:
        idp.responses["/keys"] = (200, [], jwks(old=old))
        apply(nodes, backend("idp", idp.address, tls={"verify": "Skip"}))
        use("/not-keys", "1h")
        assert status(old, "old") == 503
        use("/keys", "1h")
        began = time.monotonic()
        with ThreadPoolExecutor(8) as pool:
            assert set(pool.map(status, [old] * 8, ["old"] * 8)) == {200}
        assert {status(new, str(n)) for n in range(20)} == {401}
        assert idp.seen["/keys"].qsize() <= 1 + (time.monotonic() - began) / 9
        assert idp.next("/keys")["host"] == "idp.test:8443"
        idp.responses["/keys"] = (200, [], jwks(new=new))
        use("/keys", "100ms")
        until(lambda: status(new, "new") == 200, "the new key is accepted")
        assert status(old, "old") == 401
        idp.responses["/keys"] = (404, [], "")
        statuses, before = set(), idp.seen["/keys"].qsize()
        until(lambda: statuses.add(status(new, "new")) or idp.seen["/keys"].qsize() > before + 3, "fetches fail")
        assert statuses == {200}


def test_mirrors_get_the_edited_request_after_authentication(nodes, service):
    apply(nodes, site("copy", forward("/allow"), rewrite={"replacePath": "/copy"},
                      mirrors=[{"backend": "dead"}, {"backend": "service"}, {"backend": "service", "percent": 0}]))
    for size, args in ((0, ()), (10, ()), (1 << 20, ()), (70000, ["-HTransfer-Encoding: chunked"])):
        for _, _, text in curl(nodes, "copy", "-HExpect:", *args, body=b"x" * size):
            assert service.next("/copy") == json.loads(text) and digest(b"x" * size) in text
    large = b"x" * ((1 << 20) + 1)
    for body in (large, iter([large])):
        assert send(nodes[1], "copy", method="POST", body=body).json()["body"] == digest(large)
    assert nodes[0].api.metrics()['skein_mirror_requests_total{result="dropped"}'] == 4
    service.responses["/allow"] = (403, [], "")
    assert send(nodes[1], "copy").status == 403
    assert explain(nodes[0], "http://copy/") == 200 and service.seen["/copy"].empty()


def test_subrequests_use_the_protocol_of_their_backend(nodes, service, make_cluster):
    other = make_cluster(1).start()
    apply(other, backend("service", service.address), route("any", "*", "service", forwarded="Append"))
    apply(nodes, backend("h2", f"127.0.0.1:{other[0].http_port}", protocol="Http2"),
          site("h2", forward("/h2-auth", backend="h2"), mirrors=[{"backend": "h2"}]))
    body = os.urandom(300000)
    for status, _, _ in curl(nodes, "h2", path="/h2-copy", body=body):
        assert (status, service.next("/h2-auth")["x-forwarded-uri"]) == (200, "/h2-copy")
        assert service.next("/h2-copy")["body"] == digest(body)
    assert other[0].api.metric("skein_http2_connections_total") >= 1


def test_requests_succeed_with_a_silent_mirror_and_without_the_owner(make_cluster, service):
    nodes = start_sharded(make_cluster(2))
    with socket.create_server(("127.0.0.1", 0), backlog=1) as silent:
        apply(nodes, backend("service", service.address), backend("silent", "%s:%d" % silent.getsockname()),
              site("silent", forward("/"), "service", mirrors=[{"backend": "silent"}] * 4))
        nodes[0].kill()
        body = b"x" * (1 << 20)
        for _ in range(20):
            assert send(nodes[1], "silent", method="POST", body=body).json()["body"] == digest(body)
        nodes.stop()  # copies are still in flight
