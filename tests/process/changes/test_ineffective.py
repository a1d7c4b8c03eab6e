"""A new rule that protects nothing is refused. A stored one keeps serving, and raises a problem."""

import copy

import jwt
import pytest

from support.api import backend, documents, policy, route, tcp_route
from support.cluster import skeinctl
from support.ports import free_port
from support.restrictions import SAMPLES
from support.site import Site

AUTH, ALLOW = SAMPLES["auth"], SAMPLES["allowFrom"]
SECRET = {"secret": "0123456789abcdef" * 4}
JWT = {**SECRET, "audiences": ["app"]}
OIDC = {"issuer": "http://127.0.0.1:9", "clientId": "app", "clientSecret": ""}
PORT = free_port()


@pytest.fixture(name="shared_site", scope="module")
def fixture_shared_site(module_site):
    return module_site(Site, size=1)


@pytest.fixture(name="site")
def fixture_site(shared_site):
    shared_site.apply(backend("app", "127.0.0.1:9"))
    yield shared_site
    shared_site.api.apply(shared_site.api.call("GET", "/v1/export").json()["items"], "?delete")


def web(name="web", **spec):
    return route(name, "a.test", "app", **spec)


def client_auth(**fields):
    tls = copy.deepcopy(SAMPLES["clientAuth"]["tls"])
    tls["clientAuth"].update(fields)
    return web(tls=tls)


def refusal(site, manifest, query=""):
    errors = site.api.apply(manifest, query, expect=409).json()["errors"]
    assert {error["warningKind"] for error in errors} == {"ineffective"}
    return " ".join(error["message"] for error in errors)


@pytest.mark.parametrize("path, document", [
    ("spec.allowFrom", web(allowFrom=[])),
    ("spec.allowFrom", web(allowFrom=None)),
    ("spec.auth", web(auth=None)),
    ("spec.listeners", web(listeners=[])),
    ("spec.tls.clientAuth.subjects", client_auth(subjects=[])),
    ("spec.auth.jwt.require", web(auth={"jwt": {**JWT, "require": []}})),
    ("spec.auth.jwt.issuers[0].audiences", web(auth={"jwt": {**JWT, "issuers": [{"issuer": "a", "audiences": []}]}})),
    ("spec.allowFrom", tcp_route("db", PORT, "app", allowFrom=[])),
    ("spec.route.auth", policy("site", {"auth": None})),
    ("spec.hosts", policy("site", ALLOW, hosts=[])),
    ("spec.allowPeers", {"kind": "Listener", "metadata": {"name": "l"}, "spec": {"port": PORT, "allowPeers": []}}),
    ("spec.admission.allowedDomains",
     {"kind": "Settings", "metadata": {"name": "default"}, "spec": {"admission": {"allowedDomains": []}}}),
])
def test_an_empty_rule_is_refused(site, path, document):
    for query in ("", "?strict"):
        assert f"{path} is empty" in refusal(site, document, query)
    assert path in skeinctl("validate", "-f", "-", stdin=documents(document)).stderr
    site.api.apply(document, "?accept=ineffective")


def test_a_patch_removes_a_rule_only_with_null(site):
    site.apply(web(**ALLOW))
    result = site.owner.ctl("patch", "route", "web", "-p", "spec: {allowFrom: []}", "--accept", "address-rule")
    assert result.returncode == 1 and "--accept ineffective" in result.stderr
    assert site.owner.ctl("patch", "route", "web", "-p", "spec: {allowFrom: null}").returncode == 0


@pytest.mark.parametrize("path, document", [
    ("spec.path", web(path="/admin/*", **ALLOW)),
    ("spec.path", web(path="/admin/:id", **AUTH)),
    ("spec.path", web(path="^/admin", pathType="Regex", **AUTH)),
    ("spec.path", web(path="/admin", pathType="Regex", **AUTH)),
    ("spec.path", route("web", "a.test", path="/*.php", respond={"status": 403})),
    *(("spec.tls.clientAuth.subjectPattern", client_auth(subjectPattern=pattern))
      for pattern in ("CN=app", "^CN=app", "CN=app$", "^CN=a|CN=b$", r"^CN=app\$", "[^a]CN=app[$]", "^CN=a$|")),
    ("spec.tls.clientAuth.policy", client_auth(policy="Unverified", subjects=["CN=app"])),
    ("spec.auth.basic.users", web(auth={"basic": {"users": "u:MyPassword123"}})),
    ("spec.route.auth.basic.users", policy("site", {"auth": {"basic": {"users": "u:MyPassword123"}}})),
    ("spec.auth.jwt.audiences", web(auth={"jwt": SECRET})),
    ("spec.auth.jwt.audiences",
     web(auth={"jwt": {**SECRET, "issuers": [{"issuer": "a", "audiences": ["app"]}, {"issuer": "b"}]}})),
    ("spec.route.auth.jwt.audiences", policy("site", {"auth": {"jwt": SECRET}})),
    ("spec.auth.oidc.emailDomains", web(auth={"oidc": OIDC})),
    ("spec.auth.oidc.emailDomains",
     web(auth={"oidc": {**OIDC, "require": [{"claim": "email_verified", "values": ["true"]}]}})),
    ("spec.route.auth.oidc.emailDomains", policy("site", {"auth": {"oidc": OIDC}})),
    ("spec.proxyProtocol", tcp_route("db", PORT, "app", proxyProtocol=True)),
    ("spec.proxyProtocol",
     {"kind": "Listener", "metadata": {"name": "l"}, "spec": {"port": PORT, "proxyProtocol": True}}),
    ("spec.denyMethods", web(denyMethods=["PUT|DELETE"])),
    ("spec.denyFrom", web(denyFrom=["0.0.0.0/0"])),
    ("spec.allowFrom", web(denyFrom=["0.0.0.0/0", "::/0"], **ALLOW)),
    ("spec.headers.request[0].name", web(headers={"request": [{"action": "Delete", "name": "X-Internal-*"}]})),
    ("spec.match.headers[0].value", web(match={"headers": [{"name": "X-Key", "type": "Prefix", "value": ""}]})),
    ("spec.waf.exclusions[0].rules", web(waf={"backend": "app", "exclusions": [{"rules": ["949110"]}]})),
])
def test_a_stored_rule_stays_and_raises_a_problem(site, path, document):
    assert f": {path} " in refusal(site, document)
    assert "MyPassword" not in refusal(site, document, "?strict")
    site.api.apply(document, "?accept=ineffective")
    problem, = site.api.call("GET", "/v1/problems?code=RuleIneffective").json()["items"]
    assert problem["message"].startswith(path)
    edited = {**document, "metadata": {**document["metadata"], "labels": {"edited": "yes"}}}
    assert site.api.apply(edited, "?strict").json()["items"][0]["action"] == "configured"


@pytest.mark.parametrize("document", [
    web(denyFrom=[], denyMethods=[], rateLimits=[]),
    web(path="/files/*"),
    web(auth={"jwt": {**SECRET, "audiences": ["*"]}}),
    web(auth={"jwt": {**SECRET, "issuers": [{"issuer": "a", "audiences": ["app"]}]}}),
    web(auth={"oidc": {**OIDC, "emailDomains": ["*"]}}),
    tcp_route("db", PORT, "app", proxyProtocol=True, allowPeers=["0.0.0.0/0", "::/0"]),
    web(path="/admin(/.*)?", pathType="Regex", **AUTH),
    web(path="/$metadata", **AUTH),
    web(denyFrom=["::/0"]),
    web(auth={"basic": {"users": "u:{PLAIN}123456"}}),
    client_auth(policy="Optional", subjects=["CN=app"]),
    *(client_auth(subjectPattern=pattern) for pattern in (
        "^CN=app$", "^CN=(a|b)$", "^CN=a$|^CN=b$", "(?i)^cn=app$", r"\ACN=[|$]\z", "(^|,)CN=app(,|$)", "^.*(?:a).*$")),
    [policy("site", ALLOW, hosts=["a.test"]), web(allowFrom=[])],
    policy("early", AUTH, hosts=["later.test"]),
])
def test_a_rule_that_works_passes(site, document):
    site.api.apply(document, "?strict")


@pytest.mark.parametrize("method, fields, name, narrow", [("jwt", SECRET, "audiences", "app"),
                                                          ("oidc", OIDC, "emailDomains", "example.com")])
def test_a_star_is_as_wide_as_no_list(site, method, fields, name, narrow):
    def rule(*values):
        return web(auth={method: {**fields, **({name: list(values)} if values else {})}})

    site.apply(rule())
    site.api.apply(rule("*"), "?strict")
    site.api.apply(rule(narrow), "?strict")
    assert f"spec.auth.{method}.{name}" in site.api.apply(rule("*"), "?strict", expect=409).text


def test_any_audience_admits_tokens_with_and_without_one(site):
    site.apply(route("web", "a.test", respond={}, auth={"jwt": {**SECRET, "audiences": ["*"]}}))
    for claims in ({}, {"aud": "other"}):
        token = jwt.encode({"exp": 2**32, **claims}, SECRET["secret"], "HS256")
        assert site.owner.get("a.test", headers={"Authorization": f"Bearer {token}"}).status == 200


def test_an_export_is_listed_by_validate_and_applies_with_the_flag(site):
    site.apply(web(path="/admin/*", **ALLOW))
    export = site.owner.ctl("export").stdout
    result = skeinctl("validate", "-f", "-", stdin=export)
    assert result.returncode == 1 and "Route default/web: spec.path" in result.stderr
    assert skeinctl("validate", "-f", "-", "--accept", "ineffective", stdin=export).returncode == 0
    assert site.owner.ctl("apply", "-f", "-", stdin=export).returncode == 0
    site.api.delete("routes", "web")
    assert "add --accept ineffective" in site.owner.ctl("apply", "-f", "-", stdin=export).stderr
    assert site.owner.ctl("apply", "-f", "-", "--accept", "ineffective", stdin=export).returncode == 0


def test_validate_lists_what_an_upgrade_concerns():
    imported = web("imported")
    imported["metadata"]["annotations"] = {"skein.dev/import": "unnamed"}
    objects = documents(web(), web("admin", path="/admin", **ALLOW), web("login", rateLimit={"requests": 3}), imported)
    assert "upgrade" not in skeinctl("validate", "-f", "-", stdin=objects).stderr
    result = skeinctl("validate", "-f", "-", stdin=f"# All objects; skeinctl apply takes them back.\n---\n{objects}")
    assert result.returncode == 0 and "default/web" not in result.stderr
    for step, name in (("another letter case", "admin"), ("without scope", "login"), ("import requires", "imported")):
        assert f"{step}:\n  Route default/{name}\n" in result.stderr


@pytest.mark.parametrize("older, protected, text", [
    (web("old"), web(**AUTH), "Route default/old has the older claim"),
    (web("old"), web(**ALLOW), "Route default/old has the older claim"),
    (web("old", aliases=["www.a.test"]), web(path="/admin", **AUTH), "requests for www.a.test avoid the rules"),
    (tcp_route("old", PORT, "app"), tcp_route("web", PORT, "app", **ALLOW), "TcpRoute default/old has the older"),
])
def test_a_protecting_route_must_get_its_requests(site, older, protected, text):
    assert text in refusal(site, [older, protected])
    site.apply(older)
    assert text in refusal(site, protected)
    site.api.apply(protected, "?accept=ineffective")
    site.api.apply({**protected, "metadata": {**protected["metadata"], "labels": {"edited": "yes"}}}, "?strict")


def test_an_equally_protected_route_may_wait_for_the_claim(site):
    site.apply(web("old", **AUTH))
    site.api.apply(web(**AUTH), "?strict")


def test_a_policy_in_the_wrong_namespace_is_refused(site):
    site.apply(web())
    assert "from another namespace" in refusal(site, policy("site", AUTH, namespace="shop", hosts=["a.test"]))
