"""Settings.adminAuth: the admin API accepts the JWTs of an issuer, and rules give them roles."""

import http.client
import json
import time
from types import SimpleNamespace

import jwt
import pytest
import yaml

from support.api import backend, documents, route
from support.client import request
from support.cluster import Cluster
from support.echo import Echo
from support.files import TOP
from support.oidc import MockProvider, Visitor
from support.ports import free_port
from support.wait import until

pytestmark = pytest.mark.xdist_group("admin_sign_in")


def rule(claim, value, role, *namespaces):
    return {"require": [{"claim": claim, "values": [value]}], "role": role, "namespaces": list(namespaces)}


RULES = [rule("groups", "ops", "Admin", "*"), rule("groups", "support", "Viewer", "*"),
         rule("groups", "editors", "Editor", "*"), rule("groups", "shop", "Editor", "shop"),
         rule("groups", "blog", "Viewer", "blog"), rule("email", "boss@example.com", "Admin", "*"),
         rule("azp", "bot", "Editor", "ci")]


def settings(provider, routes=("ops/dashboard",), **fields):
    issuer = {"name": "staff", "issuer": provider.issuer, "audiences": ["app"], "userClaim": "email", "rules": RULES}
    return {"adminAuth": {"routes": list(routes), "issuers": [{**issuer, **fields}]}}


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    cluster, provider, app = Cluster(tmp_path_factory.mktemp("sign_in"), 2).start(), MockProvider(), Echo()

    def token(**claims):
        claims = {"iss": provider.issuer, "aud": "app", "sub": "ann", "exp": int(time.time()) + 600, **claims}
        return jwt.encode({name: value for name, value in claims.items() if value is not None}, provider.key, "RS256")

    def call(method, path, body=None, headers=None, node=1, **claims):
        headers = {"Authorization": f"Bearer {token(**claims)}", **(headers or {})}
        return cluster[node].api.call(method, path, body, headers)

    try:
        yield SimpleNamespace(cluster=cluster, api=cluster[0].api, provider=provider, app=app, token=token, call=call)
    finally:
        provider.close()
        app.close()
        cluster.stop()


@pytest.fixture(autouse=True)
def configured(world):
    world.api.put("settings", "default", settings(world.provider))


def test_nothing_is_granted_by_default(world):
    world.api.put("settings", "default", {})
    assert world.call("GET", "/v1", groups=["ops"]).status == 401
    world.api.put("settings", "default", settings(world.provider, rules=[]))
    answer = world.call("GET", "/v1", groups=["ops"])
    assert answer.status == 403 and "staff:ann is signed in, but has no role" in answer.text
    assert world.call("GET", "/metrics", groups=["ops"]).status == 403


@pytest.mark.parametrize("claims, status, words", [
    ({"aud": "wiki"}, 401, "the audience is not accepted"),
    ({"aud": None}, 401, "the audience is not accepted"),
    ({"exp": 1}, 401, "has expired"),
    ({"exp": None}, 401, "no numeric exp"),
    ({"iss": "https://other.test"}, 401, "equals no issuer"),
    ({"groups": ["Ops", "ops2"]}, 403, "no rule"),
    ({"groups": "not ops"}, 403, "no rule"),
    ({"groups": None, "_claim_names": {"groups": "src1"}}, 403, "Entra ID"),
    ({"groups": None, "email": "boss@example.com"}, 403, "email_verified"),
    ({"groups": None, "email": "boss@example.com", "email_verified": True}, 200, '"admin"'),
    ({"aud": ["app", "account"], "azp": "wiki"}, 403, "another client"),
    ({"client_id": "wiki"}, 403, "another client"),
    ({"appid": "wiki"}, 403, "another client"),
    ({"cid": "wiki"}, 403, "another client"),
    ({"cid": "app"}, 200, '"admin"'),
    ({"azp": "app"}, 200, '"admin"'),
    ({"azp": "bot"}, 200, '"namespace":"ci"'),
    ({"sub": "a\x1b[2J\nb"}, 200, "staff:a?[2J?b"),
    ({"sub": "eve", "email": "ann@example.com", "email_verified": False}, 200, '"staff:eve"'),
])
def test_claims(world, claims, status, words):
    answer = world.call("GET", "/v1", **{"groups": ["ops"], **claims})
    assert answer.status == status and words in answer.text, answer.text


@pytest.mark.parametrize("name, push, others", [
    ("github", {"repository_id": "123456", "ref": "refs/heads/main", "event_name": "push"},
     [{"repository_id": "7"}, {"ref": "refs/tags/main"},
      *({"event_name": event} for event in ("pull_request_target", "workflow_run", "issue_comment"))]),
    ("gitlab", {"project_id": "123456", "ref": "main", "ref_path": "refs/heads/main", "pipeline_source": "push"},
     [{"project_id": "7"}, {"ref_path": "refs/tags/main"}, {"ref": "a", "ref_path": "refs/heads/a"},
      *({"pipeline_source": source} for source in ("merge_request_event", "external_pull_request_event", "trigger"))]),
])
def test_the_guides_rules_for_ci_admit_only_pushes_to_the_branch(world, name, push, others):
    page = (TOP / "docs/guides/admin-sign-in.md").read_text()
    [issuer] = [one for one in yaml.safe_load(page.split("```yaml")[1].split("```")[0]) if one["name"] == name]
    world.api.put("settings", "default", {"adminAuth": {"issuers": [{**issuer, "issuer": world.provider.issuer}]}})
    push = {**push, "aud": issuer["audiences"][0]}
    assert world.call("GET", "/v1", **push).json()["user"]["roles"] == {"shop": "editor"}
    assert [world.call("GET", "/v1", **{**push, **other}).status for other in others] == [403] * len(others)


def test_forged_tokens_are_refused(world):
    claims = {"iss": world.provider.issuer, "aud": "app", "exp": int(time.time()) + 600, "groups": ["ops"]}
    head, _, signature = world.token(groups=["support"]).split(".")
    for forged in (jwt.encode(claims, None, "none"), jwt.encode(claims, "k" * 32, "HS256"),
                   f"{head}.{world.token(groups=['ops']).split('.')[1]}.{signature}"):
        answer = world.api.call("GET", "/v1", headers={"Authorization": f"Bearer {forged}"})
        assert answer.status == 401 and "invalid_token" in answer.headers["WWW-Authenticate"]


def test_a_user_acts_in_one_of_several_namespaces(world, tmp_path):
    team = {"groups": ["shop", "blog"], "email": "ann@example.com", "email_verified": True}
    world.api.apply([backend("b", "10.0.0.1:80", namespace=name) for name in ("blog", "other")])
    assert world.call("GET", "/v1", **team).json()["user"]["roles"] == {"shop": "editor", "blog": "viewer"}
    assert "has shop, blog" in world.call("GET", "/v1/backends", **team).text
    for path, headers in (("/v1/backends?namespace=blog", {}), ("/v1/backends", {"Skein-Namespace": "blog"})):
        items = world.call("GET", path, headers=headers, **team).json()["items"]
        assert [item["metadata"]["namespace"] for item in items] == ["blog"]
    for path in ("/v1/namespaces/other/backends/b", "/v1/backends?namespace=other", "/v1/cluster", "/v1/export"):
        assert world.call("GET", path, **team).status == 403
    assert "is cluster-wide" in world.call("GET", "/v1/cluster", **team).text
    assert world.call("GET", "/v1/settings/default", headers={"Skein-Namespace": "shop"}, **team).status == 403

    def apply(*namespaces, query="", **claims):
        objects = [backend("mine", "10.0.0.2:80", namespace=name) for name in namespaces]
        return world.call("POST", f"/v1/apply{query}", objects, **claims).status

    assert [apply(*names, **team) for names in (["blog"], ["other"], ["shop", "blog"])] == [403, 403, 403]
    assert apply("shop", **team) == 200
    assert apply("shop", query="?namespace=blog", **team) == 403
    assert world.cluster[1].api.get("backends", "mine", "shop")["metadata"]["writtenBy"] == "Tenant"
    record = world.cluster[1].api.call("GET", "/v1/audit?user=staff:ann@example.com").json()["items"]
    assert [(one["via"], one["namespace"]) for one in record if "changes" in one] == [("jwt", "shop")]
    # A viewer of the whole cluster who edits one namespace
    assert [apply(name, groups=["support", "shop"]) for name in ("shop", "blog")] == [200, 403]
    assert world.call("GET", "/v1/cluster", groups=["support", "shop"]).status == 200
    assert world.call("POST", "/v1/apply", [{"kind": "Settings", "metadata": {"name": "default"}, "spec": {}}],
                      groups=["support", "shop"]).status == 403

    (tmp_path / "jwt").write_text(world.token(filler="x" * 4000, **team) + "\n")

    def ctl(*words, **options):
        result = world.cluster[1].ctl("-s", world.cluster[1].url, "--token-file", tmp_path / "jwt", *words, **options)
        assert result.returncode == 0, result.stderr
        return result.stdout

    world.api.apply([route("r", f"{name}.test", "b", namespace=name) for name in ("shop", "blog", "other")])
    assert all(f"{name}/r" in ctl("explain", f"http://{name}.test/") for name in ("shop", "blog"))
    assert "requests in the last" in ctl("top", "--by", "client", "--route", "shop/r", "--every", "50ms")
    ctl("top", "-n", "blog", "--every", "50ms")
    assert world.call("POST", "/v1/explain", {"host": "other.test"}, **team).status == 403
    ctl("apply", "-f", "-", "--guard", "1m", "--detach", stdin=documents(backend("b", "10.0.0.3:80", namespace="shop")))
    guard = json.loads(ctl("guard", "list", "-n", "shop", "-o", "json"))["items"][0]["id"]
    assert world.call("GET", f"/v1/guards/{guard}", groups=["blog"]).status == 404
    assert world.call("DELETE", f"/v1/guards/{guard}", groups=["blog", "support"]).status == 403
    ctl("guard", "cancel", guard)


def test_a_changed_rule_ends_a_watch(world):
    connection = http.client.HTTPConnection("127.0.0.1", world.cluster[1].admin_port, timeout=30)
    connection.request("GET", "/v1/watch", headers={"Authorization": f"Bearer {world.token(groups=['support'])}"})
    response = connection.getresponse()
    assert response.status == 200
    world.api.put("settings", "default", settings(world.provider, rules=RULES[:1]))
    with pytest.raises(http.client.IncompleteRead):
        response.read()


def test_a_withdrawn_key_ends_a_watch_and_a_begun_write(world):
    headers = {"Authorization": f"Bearer {world.token(groups=['ops'])}"}
    watch, write = (http.client.HTTPConnection("127.0.0.1", world.cluster[1].admin_port, timeout=30) for _ in "ab")
    body = json.dumps({"kind": "Token", "metadata": {"name": "late"}, "spec": {"role": "Admin"}}).encode()
    write.request("POST", "/v1/tokens", body[:-1], {**headers, "Content-Length": str(len(body))})
    watch.request("GET", "/v1/watch", headers=headers)
    response = watch.getresponse()
    assert response.status == 200
    other = MockProvider()
    try:
        other.new_key(publish=True)
        keys = other.answers["/keys"].partition(b"\r\n\r\n")[2].decode()
        world.api.put("settings", "default", settings(world.provider, jwks=keys))
    finally:
        other.close()
    with pytest.raises(http.client.IncompleteRead):
        response.read()
    write.send(body[-1:])
    assert write.getresponse().status == 401


@pytest.mark.parametrize("change", [None, {"issuers": []}, {"routes": []}])
def test_removing_sign_in_warns(world, change):
    spec = {"adminAuth": {**settings(world.provider)["adminAuth"], **change}} if change else {}
    document = {"kind": "Settings", "metadata": {"name": "default"}, "spec": spec}
    answer = world.api.call("POST", "/v1/apply?dryRun=true&strict=true", [document])
    assert answer.status == 409 and "adminAuth" in answer.text


def test_keys_rotate_and_an_outage_stops_only_new_keys(world):
    provider, node = world.provider, world.cluster[1]
    assert world.call("GET", "/v1", groups=["ops"]).status == 200
    provider.new_key(publish=True)
    assert world.call("GET", "/v1", groups=["ops"]).status == 200
    secret = world.api.write("POST", "/v1/tokens", {"kind": "Token", "metadata": {"name": "spare"},
                                                    "spec": {"role": "Admin"}}, expect=201).json()["secret"]
    issued, keys = world.token(groups=["ops"]), provider.answers["/keys"]
    known = provider.key
    provider.answers["/keys"] = b"HTTP/1.1 503 Down\r\nContent-Length: 0\r\n\r\n"
    try:
        provider.new_key(publish=False)
        assert world.call("GET", "/v1", groups=["ops"]).status == 503
        for credential in (issued, secret):
            node.api.call("GET", "/v1", headers={"Authorization": f"Bearer {credential}"}, expect=200)
        until(lambda: "AdminSignInFailing" in node.ctl("problems").stdout, "the outage is a problem")
    finally:
        provider.answers["/keys"], provider.key = keys, known


def test_an_issuer_with_only_keys_or_with_fixed_keys(world):
    ci = MockProvider()
    try:
        ci.metadata = {"issuer": ci.issuer, "jwks_uri": f"{ci.issuer}/keys"}
        keys = ci.answers["/keys"].partition(b"\r\n\r\n")[2].decode()
        for fields in ({}, {"issuer": "kubernetes", "jwks": keys}):
            world.api.put("settings", "default", settings(ci, **fields))
            token = jwt.encode({"iss": fields.get("issuer", ci.issuer), "aud": "app", "groups": ["ops"],
                                "exp": int(time.time()) + 60}, ci.key, "RS256")
            world.api.call("GET", "/v1/cluster", headers={"Authorization": f"Bearer {token}"}, expect=200)
    finally:
        ci.close()


@pytest.mark.parametrize("fields, words", [
    ({"audiences": []}, "every application"),
    ({"issuer": "http://login.example.com"}, "must be an https:// URL"),
    ({"issuer": "http://id%70.example.com"}, "must be an https:// URL"),
    ({"issuer": "http://login.example.com:0"}, "must be an https:// URL"),
    ({"issuer": "login.example.com"}, "expected an https:// URL"),
    ({"jwks": "{}"}, "jwks"),
    ({"rules": [{"role": "Admin", "namespaces": ["*"]}]}, "everyone with an account"),
    ({"rules": [{**RULES[0], "namespaces": []}]}, "for the whole cluster"),
    ({"rules": [{**RULES[0], "namespaces": ["team-*"]}]}, "patterns do not work"),
    ({"rules": [{**RULES[0], "role": None}]}, "expected Viewer, Editor or Admin"),
    ({"routes": ["dashboard"]}, "NAMESPACE/NAME"),
    ({"routes": ["default/dashboard"]}, "a namespace of its own"),
])
def test_bad_settings(world, fields, words):
    assert words in world.api.put("settings", "default", settings(world.provider, **fields), expect=422).text


def signed_route(world, name, host, namespace, **oidc):
    return route(name, host, name, namespace=namespace, auth={"oidc": {
        "issuer": world.provider.issuer, "clientId": "app", "clientSecret": "s", "idTokenHeader": "Authorization",
        **oidc}})


def test_only_the_listed_route_passes_tokens_on(world):
    api, node, provider = world.api, world.cluster[0], world.provider
    provider.claims = {"groups": ["ops"]}
    api.apply([backend("dashboard", f"127.0.0.1:{node.admin_port}", namespace="ops"),
               backend("wiki", world.app.address),
               signed_route(world, "dashboard", "skein.test", "ops")])
    visitor = Visitor(node.http_port, "skein.test")
    assert visitor.sign_in(provider, Accept="text/html").status == 302
    assert visitor.get("/v1").json()["user"]["name"] == "staff:ann"
    for headers in ({"Sec_Fetch_Site": "same-site"}, {"Sec_Fetch_Site": "cross-site"},
                    {"Origin": "http://a.skein.test"}):
        assert visitor.get("/v1/namespaces/default/backends/wiki", "DELETE", **headers).status == 403

    jwks = json.dumps(json.loads(provider.answers["/keys"].partition(b"\r\n\r\n")[2]))
    for wiki in (signed_route(world, "wiki", "wiki.test", "default"),
                 route("wiki", "wiki.test", "wiki", auth={"jwt": {"jwks": jwks, "audiences": ["app"]}})):
        assert "tokens that the admin API accepts" in api.apply([wiki]).text
        assert node.get("wiki.test").status == 503
        api.put("settings", "default", settings(provider, audiences=["other"]))
        assert node.get("wiki.test").status in (302, 401)
        assert "Route default/wiki gives tokens" in api.put("settings", "default", settings(provider), expect=422).text
        api.delete("routes", "wiki")
        api.put("settings", "default", settings(provider))
    api.apply([signed_route(world, "wiki", "wiki.test", "default", idTokenHeader=None)])
    assert node.get("wiki.test").status == 302

    api.put("settings", "default", {**settings(provider), "admission": {"ownership": "Shared"}})
    api.apply([route("script", "skein.test", "wiki", path="/script")])
    assert node.get("skein.test", "/script").status == 503 and visitor.get("/v1").status == 200

    port = free_port()
    api.apply([{"kind": "Listener", "metadata": {"name": "open"}, "spec": {"port": port, "protocol": "Http"}},
               route("script", "skein.test", "wiki", listeners=["open"], aliases=["moved.test"])])

    def statuses():
        return [request(port, "GET", "/", headers={"Host": host}, host=node.tcp_host).status
                for host in ("skein.test", "moved.test")]

    assert statuses() == [503, 200]
    api.apply([signed_route(world, "dashboard", "moved.test", "ops")])
    assert statuses() == [200, 503]


@pytest.mark.parametrize("namespace, tls, warns", [("ops", True, False), ("ops", False, True), ("default", True, True)])
def test_only_the_dashboards_backend_with_tls_has_no_warning(world, namespace, tls, warns):
    own = backend("own", f"127.0.0.1:{world.cluster[0].admin_port}", namespace=namespace,
                  tls={"enabled": tls, "serverName": "admin.skein.internal"})
    world.api.apply([own])
    assert ("this cluster's admin API" in json.dumps(world.api.get("backends", "own", namespace))) == warns


def test_only_cluster_admins_change_the_namespace_of_the_dashboard(world):
    thief = backend("dashboard", "10.0.0.9:80", namespace="ops")
    for method, path, body in (("POST", "/v1/apply", [thief]), ("PUT", "/v1/namespaces/ops/backends/dashboard", thief),
                               ("DELETE", "/v1/namespaces/ops", None),
                               ("POST", "/v1/apply", [{"kind": "Shard", "metadata": {"name": "s"}, "spec": {}}]),
                               ("POST", "/v1/rollback?kind=Backend&namespace=ops&name=dashboard", None),
                               ("POST", "/v1/namespaces/ops/endpoints/dashboard/10.0.0.9:80/drain", None)):
        answer = world.call(method, path, body, groups=["editors"])
        assert answer.status == 403 and "only a cluster admin" in answer.text, path
    assert world.call("POST", "/v1/apply?dryRun=true", [thief], groups=["ops"]).status == 200
    assert world.call("POST", "/v1/apply", [backend("free", "10.0.0.9:80")], groups=["editors"]).status == 200
