"""A sign-out ends every copy of the session on every node, for routes and for the admin API."""

import contextlib
import http.client
import socket

import pytest

from process.auth.oidc_host import ProtectedHost
from support import releases
from support.api import backend, route
from support.cluster import SKEIND
from support.oidc import Visitor, query_of
from support.upgrade import Generations
from support.wait import until

ENTRIES = "skein_auth_oidc_sign_outs"


@pytest.fixture
def protect():
    hosts = []

    def make(nodes):
        hosts.append(ProtectedHost(nodes))
        del hosts[-1].provider.metadata["revocation_endpoint"]
        return hosts[-1]

    yield make
    for host in hosts:
        host.provider.close()
        host.app.close()


def signed_in(host, user="ann"):
    visitor = host.visitor()
    host.provider.claims["sub"] = host.provider.userinfo["sub"] = user
    assert visitor.sign_in(host.provider).status == 302 and visitor.chunks()
    return visitor


def status_of(cookies, host, node, path="/"):
    copy = Visitor(node.http_port, host.host)
    copy.cookies = dict(cookies)
    return copy.get(path, Sec_Fetch_Mode="cors").status


def await_ended(cookies, host, nodes, path="/"):
    for node in nodes:
        until(lambda node=node: status_of(cookies, host, node, path) == 401, f"{node.name} refuses the session")


def connect(host):
    return http.client.HTTPConnection("127.0.0.1", host.port, timeout=30)


def open_response(host, cookies, path, connection=None, **headers):
    connection = connection or connect(host)
    cookie = "; ".join(f"{name}={value}" for name, value in cookies.items())
    connection.request("GET", path, headers={"Host": host.host, "Cookie": cookie, **headers})
    return connection.getresponse()


def test_a_sign_out_reaches_a_node_that_was_down_and_outlasts_restarts(cluster, protect):
    host = protect(cluster)
    host.serve()
    ann, other_browser = signed_in(host), signed_in(host)
    copy = dict(ann.cookies)
    assert [status_of(copy, host, node) for node in cluster] == [200] * 3
    cluster[2].kill()
    assert ann.get("/oauth2/logout").status == 200
    assert status_of(copy, host, cluster[1]) == 401
    cluster.restart(cluster[2]).wait_ready()
    await_ended(copy, host, cluster)
    for node in cluster:
        node.stop()
    for node in cluster:
        cluster.restart(node)
    cluster.wait_ready()
    assert [status_of(copy, host, node) for node in cluster] == [401] * 3
    assert [status_of(other_browser.cookies, host, node) for node in cluster] == [200] * 3
    assert signed_in(host).get().status == 200


@pytest.mark.parametrize("leaving", ["older", "newer"])
def test_either_cookie_of_a_refreshed_session_ends_both(site, protect, leaving):
    host = protect(site)
    host.serve()
    host.provider.fields = {"expires_in": 1}
    ann = signed_in(host)
    host.provider.fields, cookies = {}, {"older": dict(ann.cookies)}
    until(lambda: "Set-Cookie" in ann.get().headers, "a refresh")
    cookies["newer"], grants = dict(ann.cookies), host.provider.count("/token")
    ann.cookies = dict(cookies[leaving])
    assert ann.get("/oauth2/logout").status == 200
    assert [status_of(copy, host, node) for copy in cookies.values() for node in site] == [401] * 4
    assert host.provider.count("/token") == grants


def test_a_sign_out_closes_the_websockets_of_its_session(site, protect):
    host = protect(site)
    host.app.answers["/ws"] = b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
    host.serve()
    ann, bob = signed_in(host), signed_in(host, "bob")
    with (open_response(host, ann.cookies, "/ws", Connection="Upgrade", Upgrade="websocket") as ended,
          open_response(host, bob.cookies, "/ws", Connection="Upgrade", Upgrade="websocket") as kept):
        assert (ended.status, kept.status) == (101, 101)
        ann.get("/oauth2/logout")
        try:
            assert ended.fp.read(1) == b""
        except ConnectionResetError:
            pass
        with socket.fromfd(kept.fileno(), socket.AF_INET, socket.SOCK_STREAM) as tunnel:
            tunnel.sendall(b"GET /inside HTTP/1.1\r\nHost: a\r\n\r\n")
        assert kept.fp.readline().startswith(b"HTTP/1.1 200")


def test_the_old_process_of_an_upgrade_passes_a_sign_out_on(make_cluster, protect):
    node = make_cluster(1).start()[0]
    host = protect([node, node])
    host.serve()
    ann, leaving, idle = signed_in(host), connect(host), connect(host)
    copy = dict(ann.cookies)
    for connection in (leaving, idle):
        assert open_response(host, copy, "/", connection).read() == b"ok"
    with contextlib.closing(Generations(node.data)) as processes:
        processes.upgrade()
        until(lambda: "upgraded; finishing open connections" in node.log(), "the old process has retired")
        response = open_response(host, copy, "/oauth2/logout", leaving)
        assert response.headers["Location"].endswith("/oauth2/logout")
        assert response.will_close and "Set-Cookie" not in response.headers
        assert ann.get("/oauth2/logout").status == 200
        assert idle.sock.recv(1) == b"" and status_of(copy, host, node) == 401


def test_one_account_cannot_fill_the_record(site, protect):
    host = protect(site)
    host.serve()
    ann, bob = signed_in(host), signed_in(host, "bob")
    ended = [dict(ann.cookies)]
    ann.get("/oauth2/logout")
    before = site.api.metric(ENTRIES)
    for _ in range(14):
        assert host.visitor().get("/oauth2/logout").status == 200
        eve = signed_in(host, "eve")
        ended.append(dict(eve.cookies))
        assert eve.get("/oauth2/logout").status == 200
    assert site.api.metric(ENTRIES) == before + 8
    assert {status_of(copy, host, site.front) for copy in ended} == {401}
    assert bob.get().status == 200 and signed_in(host, "eve").get().status == 200


def test_a_sign_out_closes_the_admin_api(make_cluster, protect):
    cluster = make_cluster(2).start()
    host = protect(cluster)
    provider = host.provider
    provider.metadata["end_session_endpoint"] = f"{provider.issuer}/bye"
    rule = {"require": [{"claim": "sub", "values": ["ann"]}], "role": "Admin", "namespaces": ["*"]}
    host.api.put("settings", "default", {"adminAuth": {"routes": ["ops/dashboard"], "issuers": [
        {"name": "staff", "issuer": provider.issuer, "audiences": ["app"], "rules": [rule]}]}})
    host.serve(backend("api", f"127.0.0.1:{cluster[0].admin_port}", namespace="ops"),
               route("dashboard", host.host, "api", namespace="ops",
                     auth=host.route(idTokenHeader="Authorization")["spec"]["auth"]))
    ann, other_browser = signed_in(host), signed_in(host)
    copy = dict(ann.cookies)
    watch = open_response(host, copy, "/v1/watch")
    assert watch.status == 200

    hint = query_of(ann.get("/oauth2/logout").headers["Location"])["id_token_hint"]
    with pytest.raises((http.client.IncompleteRead, ConnectionResetError)):
        watch.read()
    await_ended(copy, host, cluster, "/v1")
    for node in cluster:
        answer = node.api.call("GET", "/v1", headers={"Authorization": f"Bearer {hint}"})
        assert answer.status == 401 and "has signed out" in answer.text
    ann.cookies = dict(copy)
    assert "id_token_hint" not in ann.get("/oauth2/logout").headers["Location"]
    assert other_browser.get("/v1").json()["user"]["name"] == "staff:ann"


@pytest.mark.latest_release
def test_a_session_of_the_latest_release_works_and_can_end(make_cluster, protect):
    cluster = make_cluster(2)
    old = cluster[1]
    old.program = releases.skeind_of(releases.LATEST)
    host = protect(cluster.start())
    host.serve(host.route(require=[{"claim": "sub", "values": ["ann"]}]))
    ann, other_browser = signed_in(host), signed_in(host)
    copy, ann.port = dict(ann.cookies), cluster[0].http_port
    assert ann.get().status == 200 and ann.get("/oauth2/logout").status == 200
    assert status_of(copy, host, cluster[0]) == 401
    cluster.wait_in_step()
    for node in cluster:
        node.stop()
    old.program = SKEIND
    old.start().wait_ready()
    assert [status_of(cookies, host, old) for cookies in (copy, other_browser.cookies)] == [401, 200]
