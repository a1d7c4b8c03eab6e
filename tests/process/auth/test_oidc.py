"""auth.oidc against a scripted provider, through a non-owner. test_oidc_browser.py uses a real provider."""

import itertools
import secrets
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from process.auth.oidc_host import ProtectedHost
from support import h2
from support.api import backend, route
from support.client import request
from support.echo import ok
from support.oidc import MockProvider, Visitor, as_json, query_of
from support.pki import Pki, server_context
from support.ports import free_port
from support.problems import await_problem
from support.site import LONG_TIMEOUTS
from support.wait import until

pytestmark = pytest.mark.xdist_group("oidc")
EMAIL = [{"claim": "email", "header": "X-Email"}]


@pytest.fixture(scope="module")
def nodes(module_site):
    cluster = module_site(workers=2)
    cluster[0].api.put("settings", "default", {"trustedProxies": ["127.0.0.0/8"], "accessLog": {"enabled": True},
                                               "timeouts": LONG_TIMEOUTS})
    return cluster


@pytest.fixture
def site(nodes):
    site = ProtectedHost(nodes)
    yield site
    site.provider.close()
    site.app.close()


def test_the_endpoint_gets_claims_and_no_route_gets_the_cookies(site):
    edits = {"headers": {"request": [{"name": "X-Who", "value": "%{auth.user} %{auth.claim.org.id}"}]}}
    site.provider.claims = {"org": {"id": 7}}
    ann = site.serve(site.route(spec=edits, claimHeaders=EMAIL, accessTokenHeader="Authorization"),
                     route(site.name + "-open", site.host, site.name, path="/open"))
    ann.cookies["first"] = "1"
    done = ann.sign_in(site.provider, "/a?b=c")
    assert (done.headers["Location"], done.headers["Cache-Control"]) == (f"http://{site.host}/a?b=c", "no-store")
    assert "HttpOnly; SameSite=Lax" in done.headers["Set-Cookie"]
    ann.cookies["last"] = "2"
    assert ann.get(X_Email="forged", Authorization="forged").status == 200
    assert [site.app.last().fields(name) for name in ("X-Email", "X-Who", "Authorization")] == [
        ["ann@example.com"], ["ann 7"], ["Bearer access"]]
    for path in ("/", "/open"):
        assert ann.get(path).status == 200 and b"Cookie: first=1; last=2\r\n" in site.app.last().head + b"\r\n"
        assert b"skein-oidc" not in site.app.last().head
    assert "hidden" not in str(site.api.get("routes", site.name))
    assert site.provider.issuer in site.nodes[0].ctl("explain", f"http://{site.host}/").stdout

    assert ann.get("/oauth2/logout").status == 200 and site.provider.count("/revoke") == 1
    assert ann.get().status == 302
    assert ann.get(Sec_Fetch_Mode="cors").status == 401


def test_a_route_on_another_listener_does_not_get_the_session(site):
    site.provider.fields = {"access_token": "a" * 5000}
    ann = site.serve(site.route(accessTokenHeader="X-Token"))
    ann.cookies["own"] = "1"
    ann.sign_in(site.provider)
    assert len(ann.chunks()) == 2
    port, rival = free_port(), {"namespace": "rival", "listeners": ["side"]}
    edits = {"request": [{"name": "X-Copy", "value": "%{request.header.Cookie}"}]}
    probe = {"cookies": [{"name": name, "type": "Present"} for name in ann.cookies if name.endswith("-0")]}
    site.api.apply([{"kind": "Listener", "metadata": {"name": "side"}, "spec": {"port": port, "namespaces": ["rival"]}},
                    backend("web", site.app.address, namespace="rival"), route("plain", site.host, "web", **rival),
                    route("edits", site.host, "web", path="/edits", headers=edits, **rival),
                    route("probe", site.host, "web", path="/probe", match=probe, denyMethods=["GET"], **rival)])
    for node in site.nodes:
        for path in ("/", "/edits", "/probe"):
            headers = {"Host": site.host, "Cookie": "; ".join(map("=".join, ann.cookies.items()))}
            assert request(port, "GET", path, headers=headers, host=node.tcp_host).status == 200
            assert site.app.last().fields("Cookie") == ["own=1"] and b"skein-oidc" not in site.app.last().head
        ann.port = node.http_port
        assert ann.get().status == 200


def test_the_sessions_of_a_cluster_pass_another_cluster_in_front(site, make_site):
    ann, front = site.serve(), make_site(size=1)
    front.apply(backend("inner", f"127.0.0.1:{site.port}"), route("outer", site.host, "inner"))
    ann.port = front.owner.http_port
    ann.sign_in(site.provider)
    assert ann.get().status == 200


def test_a_namespace_that_uses_many_clients_displaces_only_its_own_providers(make_site):
    site = make_site(size=1)
    first, other, rest = (site.closing(MockProvider()) for _ in range(3))

    def client(name, provider, namespace):
        auth = {"oidc": {"issuer": provider.issuer, "clientId": name, "clientSecret": ""}}
        return route(name, f"{name}.{namespace}.test", namespace=namespace, respond={}, auth=auth)

    def discoveries(provider, host=None):
        assert host is None or site.owner.get(host).status == 302
        return provider.count("/.well-known/openid-configuration")

    site.api.apply([client("first", first, "many"), client("other", other, "few")])
    until(lambda: discoveries(first) and discoveries(other), "the node has probed both providers")
    site.api.apply([client(f"c{n}", rest, "many") for n in range(256)])
    for n in range(256):
        discoveries(rest, f"c{n}.many.test")
    until(lambda: discoveries(first, "first.many.test") == 2, "the node has dropped the oldest provider")
    assert discoveries(other, "other.few.test") == 1


def test_the_return_address_stays_on_the_host(site):
    site.serve()
    for path in ("//evil.test/", "/\\evil.test", "/%2F/evil.test", "/?next=//evil.test"):
        done = site.visitor().sign_in(site.provider, path, X_Forwarded_Host="evil.test")
        assert done.headers["Location"].startswith(f"http://{site.host}/")
    ann = Visitor(site.port, f"{site.host}:8443")
    done = ann.sign_in(site.provider, X_Forwarded_Proto="https")
    assert done.headers["Location"] == f"https://{site.host}:8443/"
    assert done.headers["Set-Cookie"].startswith("__Host-") and done.headers["Set-Cookie"].endswith("; Secure")


def test_a_session_is_bound_to_its_host_and_meets_each_routes_rules(site):
    def strict(name, group):
        return site.route(name, {"path": f"/{name}", "pathType": "Exact"}, callbackPath="/oauth2/callback",
                          require=[{"claim": "groups", "values": [group]}])

    site.provider.claims = {"groups": ["staff"] + [f"group-{number:030}" for number in range(200)]}
    ann = site.serve(site.route(spec={"aliases": [f"alias.{site.host}"]}), strict("admin", "admins"))
    ann.sign_in(site.provider)
    assert (ann.get().status, ann.get("/admin").status) == (200, 403)
    site.serve(strict("staff", "staff"))
    ann.sign_in(site.provider, "/staff")
    assert ann.get("/staff").status == 200 and len(str(ann.cookies)) < 600
    assert "may not match" not in site.status(site.name + "staff")
    ann.host = f"alias.{site.host}"
    assert ann.get().status == 302

    site.serve(site.route("lost", {"path": "/lost", "pathType": "Exact"}, callbackPath="/elsewhere"))
    assert "may not match" in site.status(site.name + "lost") and site.visitor().get("/lost").status == 503


@pytest.mark.parametrize("listener", ["http", "side"])
def test_status_warns_of_a_callback_that_a_withheld_route_refuses(site, listener):
    site.api.put("shards", "all", {**site.api.get("shards", "all")["spec"], "routeSelector": "!parked"})
    site.api.put("listeners", "side", {"port": free_port()})
    callback = site.route("back", {"path": "/back", "listeners": ["http", "side"]}, callbackPath="/back")
    site.api.apply([site.route("", {"path": "/app", "listeners": [listener]}, callbackPath="/back")])
    site.shows("may not match")
    site.api.apply([callback])
    until(lambda: "may not match" not in site.status(), "the new route takes the callback")
    site.api.put("routes", site.name + "back", callback["spec"], labels={"parked": "yes"})
    site.shows("may not match")


def test_status_looks_for_the_callback_of_a_plaintext_route_on_http(site):
    site.api.apply([site.route("", {"path": "/app", "tls": {"termination": "None"}}, callbackPath="/back")])
    site.shows("may not match")
    site.api.apply([site.route("back", {"path": "/back", "listeners": ["http"]}, callbackPath="/back")])
    until(lambda: "may not match" not in site.status(), "the new route takes the callback")


def test_status_does_not_compile_more_networks_than_its_limit(site):
    networks = [f"10.{i >> 8}.{i & 255}.0/24" for i in range(4096)]
    large = {"match": {"clients": networks}, "clientAddress": {"trustedProxies": networks}}
    site.api.apply([*(route(f"{site.name}-{i}", site.host, site.name, path=f"/{i}", **large) for i in range(2)),
                    site.route("", {"path": "/app"}, callbackPath="/back")])
    site.shows("may not match")
    site.api.apply([route(f"{site.name}-2", site.host, site.name, path="/2", match={"clients": networks[:1]})])
    until(lambda: "may not match" not in site.status(), "one more network ends the check")


def test_callbacks_that_are_reloaded_foreign_or_forged(site):
    ann, eve = site.serve(), site.visitor()
    callback = site.provider.authorize(ann.get("/page").headers["Location"])
    assert eve.get(callback).headers["Location"].startswith(site.provider.issuer)
    for bad in (callback + "&state=again", callback + "&iss=http://other.test", callback[:-4], callback + "%00"):
        assert ann.get(bad).status == 400
    assert ann.get(callback + "&error=access_denied").status == 403
    assert site.provider.count("/token") == 0
    assert {ann.get(callback).headers["Location"] for _ in range(2)} == {f"http://{site.host}/page"}
    assert site.provider.count("/token") == 1

    answer = site.visitor().get()
    for _ in range(3):  # a browser that keeps no cookies
        answer = site.visitor().get(site.provider.authorize(answer.headers["Location"]))
    assert answer.status == 400 and "cookies" in answer.text


@pytest.mark.parametrize("claims, fields, problem", [
    ({"iss": "http://other.test"}, {}, "issuer"), ({"aud": "other"}, {}, "audience"), ({"exp": 1}, {}, "expired"),
    ({"aud": ["app", "other"]}, {}, "azp"), ({"nonce": "other"}, {}, "nonce"), ({"sub": "eve"}, {}, "UserInfo"),
    ({}, {"id_token": "eyJhbGciOiJub25lIn0.e30."}, "malformed"), ({}, {"id_token": None}, "no ID token"),
    ({}, {"access_token": "a\r\nX: y"}, "malformed"), ({}, {"padding": "x" * 200000}, "larger than")])
def test_bad_token_responses_make_no_session(site, claims, fields, problem):
    site.provider.claims, site.provider.fields = claims, fields
    ann = site.serve(site.route(claimHeaders=EMAIL))
    assert ann.sign_in(site.provider).status == 503 and not ann.chunks()
    site.shows(problem)
    await_problem(site.nodes[1], "SignInFailing", f"default/{site.name}", problem, severity="Notice")


def test_an_unknown_key_is_fetched_and_a_forged_one_refused(site):
    assert site.serve().sign_in(site.provider).status == 302
    for publish, status in ((False, 503), (True, 302)):
        site.provider.new_key(publish)
        assert site.visitor().sign_in(site.provider).status == status
    assert site.provider.count("/keys") == 3


def test_large_sessions_are_split_or_refused(site):
    site.provider.fields = {"access_token": "a" * 12000, "expires_in": 1}
    ann = site.serve(site.route(accessTokenHeader="X-Token"))
    ann.sign_in(site.provider)
    assert ann.get().status == 200 and len(site.app.last().field("X-Token")) == 12000 and len(ann.chunks()) == 5
    site.provider.fields = {}
    until(lambda: ann.get().status == 200 and len(ann.chunks()) == 1, "the stale chunks are deleted")
    site.provider.fields = {"access_token": "a" * 20000}
    answer = site.visitor().sign_in(site.provider)
    assert answer.status == 500 and "too large" in answer.text


def test_refreshes_survive_outages_and_end_with_the_grant(site):
    provider = site.provider
    provider.fields = {"expires_in": 1}
    site.app.answers["/"] = ok(b"page", "Cache-Control: public, max-age=600")
    site.app.answers["/ws"] = b"HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n"
    site.app.answers["/broken"] = b"nonsense\r\n\r\n"
    ann = site.serve(site.route(claimHeaders=EMAIL))
    ann.sign_in(provider)

    def refreshed(path, **headers):
        return until(lambda: [a for a in [ann.get(path, **headers)] if "Set-Cookie" in a.headers], "a refresh")[0]

    assert refreshed("/").headers.get_all("Cache-Control") == ["no-store"]
    assert refreshed("/ws", Connection="upgrade", Upgrade="websocket").status == 101
    assert refreshed("/broken").status == 502
    for path in ("/token", "/me"):  # the second fails after the refresh token has been replaced
        working, provider.answers[path] = provider.answers[path], ok(b"", status="502 Bad Gateway")
        until(lambda: ann.get().status == 503, "the route fails closed")
        provider.answers[path] = working
        until(lambda: ann.get().status == 200, "the session works again")
    provider.claims = {"sub": "eve"}
    until(lambda: ann.get(Accept="application/json").status == 401, "another user ends the session")
    provider.claims = {}
    ann.sign_in(provider)
    provider.refresh_tokens.clear()
    until(lambda: ann.get().status == 302, "invalid_grant ends the session")
    assert not ann.chunks()
    await_problem(site.nodes[1], "SignInFailing", f"default/{site.name}", severity="Notice")


def test_floods_and_a_slow_provider_stay_contained(site, nodes):
    slow, other, release = ProtectedHost(nodes), ProtectedHost(nodes), threading.Event()
    slow.provider.answers["/token"] = lambda _: release.wait(60) and as_json({"error": "invalid_client"}, "401 No")
    waiting = threading.Thread(target=slow.serve().sign_in, args=(slow.provider,))
    ann = other.serve()
    waiting.start()
    until(lambda: slow.provider.count("/token"), "the slow provider has the request")
    assert ann.sign_in(other.provider).status == 302 and ann.get().status == 200
    release.set()
    waiting.join()
    slow.shows("check clientId and clientSecret")

    eve = site.serve()
    state = query_of(eve.get().headers["Location"])["state"]

    def flood(number):
        return eve.get(f"/oauth2/callback?state={state}&code={secrets.token_hex(4)}",
                       X_Forwarded_For=f"192.0.2.{number % 4}").status

    with ThreadPoolExecutor(4) as pool:
        until(lambda: 503 in list(pool.map(flood, range(100))), "the flood is limited", 30)
        rest = pool.map(flood, range(100))
        ann = site.visitor()
        # One address in 500 shares its counter with one of the flood.
        assert any(ann.sign_in(site.provider, X_Forwarded_For=f"198.51.100.{i}").status == 302 for i in (1, 2))
        assert ann.get().status == 200
        assert 503 in list(rest)
    assert site.provider.count("/.well-known/openid-configuration") == 1


def test_discovery_errors_and_the_address_policy_show_in_the_status(site):
    site.provider.metadata["issuer"] += "/"
    assert site.serve().get().status == 503
    site.shows("ends with a slash")
    await_problem(site.nodes[1], "SignInFailing", "default/127.0.0.1", severity="Warning")

    made = site.api.call("POST", "/v1/tokens", {"metadata": {"name": site.name}, "spec": {
        "role": "Editor", "namespace": "default"}}, expect=201).json()
    asked = len(site.provider.requests)
    issuer = site.provider.issuer.replace("127.0.0.1", "localhost") + "/tenant"
    site.api.apply(site.route("tenant", {"path": "/tenant"}, issuer=issuer),
                   headers={"Authorization": "Bearer " + made["secret"]})
    site.shows("a tenant needs endpointPolicy.allow", site.name + "tenant")
    site.api.put("namespaces", "closed", {"endpointPolicy": {"deny": ["127.0.0.0/8", "::1/128"]}})
    site.api.apply({**route("r", "closed.test", "none", namespace="closed", auth={"oidc": {
        "issuer": issuer, "clientId": "app"}})})
    site.shows("endpointPolicy.deny of its Namespace", "r", "closed")
    site.api.apply(site.route("admin", {"path": "/admin"}, issuer=site.nodes[0].url))
    site.shows("admin or node-to-node port", site.name + "admin")
    assert not [one for one in site.provider.requests[asked:] if one.path.startswith("/tenant")]


def test_the_stored_secret_goes_to_no_other_issuer(site):
    ann, kept = site.serve(), site.route(scopes=["email"])
    del kept["spec"]["auth"]["oidc"]["clientSecret"]
    site.serve(kept)
    ann.sign_in(site.provider)
    assert site.provider.last().field("Authorization") == "Basic YXBwOmhpZGRlbg=="
    kept["spec"]["auth"]["oidc"]["issuer"] += "/other"
    assert "state the secret again" in site.api.apply(kept, expect=422).text
    patch = {"spec": {"auth": {"oidc": {"issuer": site.provider.issuer + "/other"}}}}
    site.api.write("PATCH", site.api.path("routes", site.name), patch,
                   {"Content-Type": "application/merge-patch+json"}, expect=422)
    site.serve(site.route(clientSecret=""))
    site.visitor().sign_in(site.provider)
    assert site.provider.last().field("Authorization") is None and b"client_id=app" in site.provider.last().body
    for bad in ({"issuer": "login.test"}, {"scopes": ["a b"]}, {"parameters": {"state": "a"}}, {"callbackPath": "//a"},
                {"afterLogout": "/oauth2/logout"}):
        assert next(iter(bad)) in site.api.apply(site.route(**bad), expect=422).text


def test_without_a_refresh_token_the_session_ends_with_its_tokens(site):
    site.provider.fields = {"expires_in": 1, "refresh_token": None}
    ann = site.serve(site.route(), site.route("long", {"path": "/long"}, sessionLifetime="1h"))
    ann.sign_in(site.provider)
    until(lambda: ann.get().status == 302, "the session ends")
    assert ann.get("/long").status == 200


def test_an_https_provider_is_verified_for_each_route(site, tmp_path):
    pki = Pki(tmp_path)
    site.provider.close()
    site.provider = MockProvider(server_context(pki.leaf("127.0.0.1")))
    with open(pki.authority().cert) as file:
        ca = file.read()
    assert site.serve().get().status == 503
    site.shows("certificate")
    ann = site.serve(site.route("own", {"path": "/own"}, ca=ca))
    assert ann.sign_in(site.provider, "/own").status == 302 and ann.get("/own").status == 200
    site.provider.metadata["token_endpoint"] = f"http://{site.provider.address}/token"
    site.serve(site.route("plain", {"path": "/plain"}, ca=ca, clientId="plain"),
               site.route("system", {"path": "/system"}, clientId="system"))
    site.shows("not https:// like the issuer", site.name + "plain")
    site.shows("certificate", site.name + "system")


def test_with_http2_mirrors_rate_limits_exempt_clients_and_the_log(site):
    site.provider.claims = {"team": "red"}
    protected = site.route(claimHeaders=EMAIL, spec={
        "mirrors": [{"backend": site.name}], "captures": {"request": [{"name": "Cookie", "maxLength": 1000}]},
        "rateLimits": [{"requests": 1, "window": "1h", "key": "Claim", "claim": "team"}]})
    protected["spec"]["auth"]["exempt"] = ["192.0.2.0/24"]
    ann, other = site.serve(protected), site.visitor()
    for visitor in (ann, other):
        visitor.sign_in(site.provider)
    peer = h2.dial(site.port)
    crumbs = [("cookie", f"{name}={value}") for name, value in {**ann.cookies, "own": "1"}.items()]
    assert peer.ask("/h2", host=site.host, fields=crumbs)[0] == 200
    peer.close()
    until(lambda: len(site.app.requests) == 2, "the endpoint and the mirror have the request")
    assert [one.fields("Cookie") for one in site.app.requests] == [["own=1"]] * 2
    assert other.get(X_Forwarded_For="198.51.100.1").status == 429
    assert ann.get("/exempt", X_Forwarded_For="192.0.2.1", X_Email="forged").status == 200
    assert b"forged" not in site.app.last().head and b"skein-oidc" not in site.app.last().head
    line = until(lambda: [one for one in site.nodes[0].log().splitlines() if '"/h2"' in one], "the log has it")[0]
    assert '"user":"ann"' in line
    assert not [value for value in ann.chunks() for node in site.nodes if value in node.log()]
    assert "/oauth2/callback?code=***&state=***" in site.nodes[0].log()


def test_a_slow_response_or_an_old_cookie_does_not_undo_a_logout(site):
    site.provider.fields = {"expires_in": 1}
    ann, copy = site.serve(), site.visitor()
    ann.sign_in(site.provider)
    site.provider.fields, copy.cookies = {}, dict(ann.cookies)
    until(lambda: "Set-Cookie" in ann.get().headers, "a refresh")
    restored = dict(ann.cookies)
    ann.get("/oauth2/logout")
    ann.cookies.update(restored)
    assert ann.get().status == 302
    old = dict(copy.cookies)  # a worker repeats its last result for a second
    until(lambda: copy.cookies.update(old) or copy.get().status == 302, "the nodes have forgotten the refresh")
    ann.sign_in(site.provider)
    assert ann.get().status == 200


def test_sessions_together_stay_below_the_header_limit(site):
    ann = site.serve(site.route(accessTokenHeader="X-Token"),
                     site.route("b", {"path": "/b"}, accessTokenHeader="X-Token", scopes=["b"]))
    for size, first in ((100, 200), (12000, 302)):
        site.provider.fields = {"access_token": "a" * size}
        ann.cookies.clear()
        for path in ("/", "/b"):
            ann.sign_in(site.provider, path)
        assert (ann.get("/b").status, ann.get().status) == (200, first)


def test_refusals_explain_themselves(site):
    site.provider.claims = {"email": "boss@example.com", "email_verified": False}
    ann = site.serve(site.route(claimHeaders=EMAIL), site.route("any", {"path": "/any"}, claimHeaders=EMAIL, require=[
        {"claim": "email_verified", "values": ["true", "false"]}]))
    ann.sign_in(site.provider)
    refusal = ann.get()
    assert refusal.status == 403 and 'href="/oauth2/logout"' in refusal.text and ann.get("/any").status == 200
    assert ann.get("/oauth2/callback").headers["Location"] == f"http://{site.host}/"

    other = site.visitor()
    other.get(site.provider.authorize(other.get().headers["Location"]) + "&error=invalid_scope")
    site.shows("invalid_scope")
    site.provider.claims, site.provider.answers["/me"] = {}, ok(b"", status="401 Unauthorized")
    for _ in range(4):  # a browser that loses only the session
        other.sign_in(site.provider)
        other.cookies = {name: value for name, value in other.cookies.items() if value not in other.chunks()}
    assert other.get().status == 400
    site.shows("UserInfo refuses")


def test_an_old_cookie_survives_the_loss_of_the_node_that_refreshed(cluster):
    site = ProtectedHost(cluster)
    site.provider.fields = {"expires_in": 1}
    site.serve()
    visitors = [site.visitor() for _ in range(12)]
    for visitor in visitors:
        visitor.sign_in(site.provider)
    site.provider.fields, old = {}, [dict(visitor.cookies) for visitor in visitors]
    for visitor in visitors:
        until(lambda: "Set-Cookie" in visitor.get().headers, "a refresh")
    asked = site.provider.count("/token")

    def old_cookies_work(node):
        for visitor, cookies in zip(visitors, old):
            visitor.port, visitor.cookies = node.http_port, dict(cookies)
            assert visitor.get().status == 200

    cluster[1].kill()
    old_cookies_work(cluster[0])
    cluster.restart(cluster[1])
    cluster.wait_ready()
    old_cookies_work(cluster[1])
    assert site.provider.count("/token") == asked


@pytest.mark.long
def test_eight_nodes_refresh_once_while_one_is_frozen_one_dies_and_one_is_new(make_cluster):
    cluster = make_cluster(8, workers=1)
    for node in cluster.nodes[:7]:
        node.start(join=[] if node is cluster[0] else [cluster[0].gossip_address]).wait_ready()
    cluster.wait_members()
    site = ProtectedHost(cluster)
    site.provider.fields = {"expires_in": 1}
    site.serve()
    visitors = [site.visitor() for _ in range(25)]
    for visitor in visitors:
        visitor.sign_in(site.provider)
    site.provider.fields = {}
    cluster[7].start(join=[cluster[0].gossip_address]).wait_ready()
    cluster.wait_members()
    until(lambda: "Set-Cookie" in visitors[-1].get().headers, "the last session has expired")
    asked = site.provider.count("/token")

    def status(visitor, node):
        cookie = "; ".join(f"{name}={value}" for name, value in visitor.cookies.items())
        return node.get(site.host, headers={"Cookie": cookie}, timeout=60).status

    cluster[2].process.send_signal(signal.SIGSTOP)
    cluster[3].kill()
    try:
        with ThreadPoolExecutor(72) as pool:
            statuses = pool.map(lambda pair: status(*pair),
                                itertools.product(visitors[:-1], [cluster[0], cluster[4], cluster[7]]))
            assert list(statuses) == [200] * 72
        assert site.provider.count("/token") == asked + 24
    finally:
        cluster[2].process.send_signal(signal.SIGCONT)
    cluster.wait_members()
    assert site.provider.count("/token") == asked + 24  # a second use of a token would end its session


def test_an_unverified_address_is_refused_wherever_the_flag_is(site):
    site.provider.userinfo["email_verified"] = False
    site.serve(site.route(require=[{"claim": "email", "values": ["ann@example.com"]}],
                          claimHeaders=[{"claim": "email_verified", "header": "X-Verified"}]))
    for claims, status in (({"email": "ann@example.com"}, 403), ({"email_verified": True}, 403),
                           ({"email": "ann@example.com", "email_verified": True}, 200)):
        site.provider.claims, ann = claims, site.visitor()
        ann.sign_in(site.provider)
        assert ann.get().status == status
