"""By default, a write is refused for what it opens or breaks without spelling it out, and only for that."""

import json
import subprocess

import pytest

from support import client, releases
from support.api import address_list, backend, documents, policy, route, tcp_route
from support.origin import Origin
from support.ports import free_port
from support.restrictions import SAMPLES
from support.site import Site
from support.x509 import issue

ONE, TWO = ["10.1.0.0/16"], ["10.1.0.0/16", "10.7.0.0/16"]
AUTH, LIST = SAMPLES["auth"], ["list:nets"]
CLI = {"Skein-Refuse": "traffic"}
PATCH = {"Content-Type": "application/merge-patch+json"}
EDGE = {"termination": "Edge", "insecure": "Redirect"}
CSP = {"action": "Set", "name": "Content-Security-Policy", "value": "default-src 'self'"}
OTHER_HEADER = {"action": "Set", "name": "X-Other", "value": "1"}
CERTIFICATE = issue("a.test", issue("root")).document()
PORT = free_port()
MAINTENANCE = route("maintenance", "a.test", priority=1000, respond={"status": 503})


@pytest.fixture(name="shared_site", scope="module")
def fixture_shared_site(module_site):
    site = module_site(Site, size=1)
    site.origin = site.closing(Origin("app"))
    return site


@pytest.fixture(name="site")
def fixture_site(shared_site):
    shared_site.apply(backend("app", shared_site.origin.address), address_list("nets", *TWO))
    yield shared_site
    shared_site.api.apply(shared_site.api.call("GET", "/v1/export").json()["items"], "?delete")


def web(name="web", to="app", host="a.test", **spec):
    return route(name, host, to, **spec)


def site_policy(**fields):
    return policy("site", fields, hosts=["a.test"])


def settings(**spec):
    return {"kind": "Settings", "metadata": {"name": "default"}, "spec": spec}


def admins(*claims):
    rule = {"role": "Editor", "namespaces": ["*"], "require": [{"claim": claim, "values": ["x"]} for claim in claims]}
    return settings(adminAuth={"issuers": [{"name": "ci", "issuer": "https://127.0.0.1:9", "audiences": ["skein"],
                                            "rules": [rule]}]})


def patch(kind, name, **spec):
    return lambda api, query, headers, expect: api.write("PATCH", api.path(kind, name) + query, {"spec": spec},
                                                         {**headers, **PATCH}, expect)


def delete(*objects):
    return lambda api, query, headers, expect: api.apply(list(objects), f"{query or '?'}&delete", expect, headers)


def write(site, change, query="", headers=None, expect=200):
    if callable(change):
        return change(site.api, query, headers or {}, expect).json()
    return site.api.apply(change, query, expect, headers).json()


def status_of(site, path="/", **headers):
    return client.request(site.owner.http_port, "GET", path, headers={"Host": "a.test", **headers}).status


@pytest.mark.parametrize("kind, stored, change", [
    ("auth", [web(**AUTH)], web()),
    ("address-rule", [web(allowFrom=ONE)], web()),
    ("address-rule", [web(denyFrom=LIST)], address_list("nets")),
    ("address-rule", [tcp_route("db", PORT, "app", allowFrom=ONE)], tcp_route("db", PORT, "app")),
    ("limits", [web(rateLimits=[{"requests": 3}, {"connections": 5}])], web(rateLimits=[{"connections": 5}])),
    ("headers", [web(headers={"response": [CSP]})], web(headers={"response": [OTHER_HEADER]})),
    ("headers", [web(headers={"response": [CSP]})], patch("routes", "web", headers={"response": [OTHER_HEADER]})),
    ("headers", [{**web(), "spec": {"host": "a.test", "to": [{"backend": "app", "headers": {"response": [CSP]}}]}}],
     web()),
    ("auth", [admins("repository", "ref")], admins("repository")),
    ("allow-list", [site_policy(allowFrom=TWO), web(allowFrom=ONE)], web()),
    ("allow-list", [site_policy(allowFrom=ONE), policy("all", {"allowFrom": TWO}), web()], delete(site_policy())),
    ("auth", [site_policy(**AUTH), web()], delete(site_policy())),
    ("auth", [site_policy(**AUTH), web()], patch("policies", "site", hosts=["b.test"])),
    ("auth", [site_policy(**AUTH), web()], patch("routes", "web", host="b.test")),
    ("auth", [site_policy(**AUTH), web(skipInherited=["auth"], **AUTH)], web(skipInherited=["auth"])),
    ("moved-requests", [web(**AUTH)], web("api", path="/api")),
    ("moved-requests", [web(allowFrom=ONE)], web("cookie", match={"cookies": [{"name": "s", "type": "Present"}]})),
    ("moved-requests", [web(), web("admin", path="/admin", **AUTH)], delete(web("admin"))),
    ("moved-requests", [site_policy(**AUTH), web(skipInherited=["auth"]), web("admin", path="/admin")],
     delete(web("admin"))),
    ("moved-requests", [web(), web("admin", path="/admin", **AUTH), MAINTENANCE], delete(web("admin"))),
    ("moved-requests", [web(), web("admin", path="/admin", **AUTH), MAINTENANCE], web("logs", path="/admin/logs")),
    ("second-host", [web(), web("admin", "other", path="/admin", **AUTH)], web(aliases=["www.a.test"])),
    ("second-host", [web(), web("admin", path="/admin", **AUTH)], patch("routes", "web", aliases=["www.a.test"])),
    ("tls", [CERTIFICATE, web(tls=EDGE)], web()),
])
def test_the_api_refuses_lost_protection(site, kind, stored, change):
    site.apply(*stored)
    before = site.api.call("GET", "/v1/export").text
    refusal = write(site, change, expect=409)
    assert {error["warningKind"] for error in refusal["errors"]} == {kind}
    assert refusal["detail"].endswith(f"add accept={kind}") and all(error["cure"] for error in refusal["errors"])
    assert site.api.call("GET", "/v1/export").text == before
    assert not any(warning.get("intended") for warning in write(site, change, "?dryRun")["impact"])
    assert write(site, change, f"?accept={kind}")["warnings"]


@pytest.mark.parametrize("stored, change", [
    ([web()], web(to="typo")),
    ([web()], patch("routes", "web", to=[{"backend": "typo"}])),
    ([web()], delete(backend("app"))),
    ([web()], backend("app")),
    ([web()], web(tls=EDGE)),
    ([web(aliases=["www.a.test"])], web()),
    ([web(), settings(trustedProxies=ONE)], web(tls={"termination": "Edge", "insecure": "Redirect"}, to="typo")),
    ([CERTIFICATE, web(tls=EDGE)], delete(CERTIFICATE)),
])
def test_lost_traffic_is_refused_only_if_the_client_asks(site, stored, change):
    site.apply(*stored)
    assert {error["warningKind"] for error in write(site, change, "", CLI, 409)["errors"]} == {"traffic"}
    assert {warning["kind"] for warning in write(site, change, "?accept=auth")["impact"]} == {"traffic"}


def drain(api, query, headers, expect):
    address = api.get("backends", "app")["spec"]["endpoints"][0]["address"]
    return patch("backends", "app", endpoints=[{"address": address, "state": "Drain"}])(api, query, headers, expect)


@pytest.mark.parametrize("stored, change", [
    ([web(allowFrom=ONE)], web(allowFrom=TWO)),
    ([site_policy(allowFrom=ONE), web()], site_policy(allowFrom=TWO)),
    ([site_policy(allowFrom=ONE), web()], web(allowFrom=TWO)),
    ([site_policy(**AUTH), web()], patch("policies", "site", route={"auth": {"exempt": ONE}})),
    ([web(**SAMPLES["clientAuth"])], web(tls={**EDGE, "insecure": "Allow", "clientAuth": {"policy": "Off"}})),
    ([web(allowFrom=LIST)], address_list("nets", *TWO, "10.9.0.0/16")),
    ([web(denyFrom=LIST)], address_list("nets", *ONE)),
    ([web(**AUTH), web("office", match={"clients": ONE})], web("office", match={"clients": TWO})),
    ([web(rateLimit={"requests": 3})], web(rateLimit={"requests": 3000})),
    ([web(limits={"bodyBytes": 1000})], web(limits={"bodyBytes": 1000000})),
    ([web(**AUTH)], patch("routes", "web", auth=None)),
    ([web(denyFrom=ONE)], patch("routes", "web", denyFrom=[])),
    ([site_policy(**AUTH), web()], patch("policies", "site", route={"auth": None})),
    ([site_policy(**AUTH), web()], web(skipInherited=["auth"])),
    ([site_policy(**AUTH), web()], web("public", path="/public", skipInherited=["auth"])),
    ([settings(forwarded="Append"), site_policy(forwarded="Trusted"), web()], web(host="b.test")),
    ([CERTIFICATE, web(tls=EDGE)], web(tls={**EDGE, "insecure": "Allow"})),
    ([CERTIFICATE, web(tls=EDGE)], patch("routes", "web", tls=None)),
    ([web(aliases=["www.a.test"])], patch("routes", "web", aliases=None)),
    ([web(), settings(trustedProxies=ONE)], web(tls=EDGE)),
    ([web(upgrades=False)], route("web", "a.test", respond={"status": 503})),
    ([web(denyMethods=["TRACE"])], web("api", path="/api")),
    ([CERTIFICATE, web(aliases=["*"], tls=EDGE, **AUTH)], [backend("b", "127.0.0.1:9"), web("b", "b", "b.test")]),
    ([web()], drain),
])
def test_what_a_write_spells_out_is_refused_only_in_strict_mode(site, stored, change):
    site.apply(*stored)
    write(site, change, "?strict", expect=409)
    impact = write(site, change, "?accept=cache", CLI)["impact"]
    assert impact and all(warning["intended"] for warning in impact)


@pytest.mark.parametrize("stored, change", [
    ([web(**AUTH)], web(auth={"basic": {"users": "ann:{PLAIN}another\n"}})),
    ([web(**AUTH)], delete(web())),
    ([CERTIFICATE, web(tls={**EDGE, "insecure": "Allow"})], web("plain", path="/plain", listeners=["http"])),
    ([web(**AUTH), web("api", path="/api", **AUTH)], delete(web("api"))),
])
def test_what_takes_nothing_away_has_no_impact(site, stored, change):
    site.apply(*stored)
    assert "impact" not in write(site, change, "?strict")


def test_a_changed_host_is_named(site):
    site.apply(web())
    result = site.owner.ctl("apply", "-f", "-", "--strict", stdin=documents(web(host="aa.test")))
    assert result.returncode == 0 and "requests for a.test no longer reach this route" in result.stderr
    assert "warnings" not in write(site, web(aliases=["aa.test"]))["items"][0]


def test_the_command_line_prints_the_cure_and_the_flag(site):
    def apply(change, *options):
        return site.owner.ctl("apply", "-f", "-", *options, stdin=documents(change))

    site.apply(web(**AUTH))
    canary = web("canary", match={"headers": [{"name": "X-Canary", "value": "1"}]})
    for options in ([], ["--dry-run"], ["--in-parts"], ["--accept", "auth"], ["--yes", "--strict"]):
        result = apply(canary, *options)
        assert result.returncode == 1 and "--accept moved-requests" in result.stderr, options
        assert "the same protection" in result.stderr and status_of(site, **{"X-Canary": "1"}) == 401
    result = site.owner.ctl("diff", "-f", "-", stdin=documents(canary))
    assert result.returncode == 1 and "created" in result.stdout and "loses protection" in result.stderr
    assert apply(canary, "--accept", "moved-requests").returncode == 0
    assert status_of(site, **{"X-Canary": "1"}) == 200
    result = apply(web(to="typo"))
    assert result.returncode == 1 and "--accept auth,traffic" in result.stderr
    result = apply(web(to="typo"), "--yes")
    assert result.returncode == 0 and result.stderr.count("loses protection") == 1 and status_of(site) == 503


def test_routes_are_deleted_together_in_any_order(site):
    site.apply(web(), web("admin", path="/admin", allowFrom=ONE), web("root", path="/admin/root", **AUTH))
    result = site.owner.ctl("delete", "route", "root", "admin")
    assert result.returncode == 1 and len(site.api.list("routes")) == 3
    result = site.owner.ctl("delete", "route", "root", "admin", "web")
    assert (result.returncode, result.stderr) == (0, "") and not site.api.list("routes")


def test_a_refusal_in_a_late_part_changes_nothing(site):
    site.apply(web("z", "other", "z.test", **AUTH))
    manifest = [*(web(f"r{i}", host=f"r{i}.test") for i in range(600)), web("z", "other", "z.test")]
    result = site.owner.ctl("apply", "-f", "-", "--in-parts", stdin=json.dumps(manifest))
    assert result.returncode == 1 and "--accept auth" in result.stderr and len(site.api.list("routes")) == 1
    assert site.owner.ctl("apply", "-f", "-", "--in-parts", "--yes", stdin=json.dumps(manifest)).returncode == 0
    result = site.owner.ctl("delete", "-f", "-", "--in-parts", stdin=json.dumps([*manifest, backend("app")]))
    assert result.returncode == 0 and not site.api.list("backends"), result.stderr


def test_only_yes_passes_a_write_that_is_too_large_to_check(site):
    site.api.apply([web(f"r{i}", host=f"r{i}.test") for i in range(2400)])
    assert "add accept=all" in write(site, delete(backend("app")), expect=409)["detail"]
    write(site, delete(backend("app")), "?strict&accept=all", expect=400)
    assert "add --yes" in site.owner.ctl("delete", "backend", "app").stderr
    result = site.owner.ctl("endpoint", "drain", "app", site.origin.address, "--yes")
    assert result.returncode == 0, result.stderr
    site.owner.ctl("endpoint", "undrain", "app", site.origin.address)
    assert site.owner.ctl("delete", "backend", "app", "--yes").returncode == 0


def test_nothing_passes_the_limit_of_an_admin(site):
    site.apply({"kind": "Namespace", "metadata": {"name": "small"}, "spec": {"quota": {"objects": 1}}})
    manifest = documents(backend("a", namespace="small"), backend("b", namespace="small"))
    result = site.owner.ctl("apply", "-f", "-", "--yes", stdin=manifest)
    assert result.returncode == 1 and "quota" in result.stderr


def test_a_rollback_is_refused_only_for_lost_protection(site):
    site.apply(web("undone", to="typo"))
    site.apply(web("undone"))
    result = site.owner.ctl("rollback", "route", "undone")
    assert result.returncode == 0 and "traffic stops" in result.stderr
    site.apply(web("undone"))
    site.apply(web("undone", allowFrom=ONE))
    result = site.owner.ctl("rollback", "route", "undone")
    assert result.returncode == 1 and "--accept address-rule" in result.stderr


def test_a_deleted_site_returns_only_with_its_policy(site):
    ctl = site.owner.ctl
    assert ctl("expose", "a.test", site.origin.address, "--basic-auth", "ann", stdin="secret\n").returncode == 0
    assert ctl("delete", "site", "a.test").returncode == ctl("rollback", "backend", "a.test").returncode == 0
    result = ctl("rollback", "route", "a.test")
    assert result.returncode == 1 and "without Policy default/a.test" in result.stderr and status_of(site) == 404
    assert ctl("rollback", "policy", "a.test").returncode == ctl("rollback", "route", "a.test").returncode == 0
    assert status_of(site) == 401


@pytest.mark.parametrize("query, headers", [("?ifLabels=skein.dev/managed-by%3Dskeinctl-docker", {}),
                                            ("", {"User-Agent": "skein-kube/0.6.0"})])
def test_the_write_of_a_controller_takes_effect_and_reports_its_impact(site, query, headers):
    stored, change = web(**AUTH), web()
    stored["metadata"]["labels"] = change["metadata"]["labels"] = {"skein.dev/managed-by": "skeinctl-docker"}
    site.apply(stored)
    written = write(site, change, query, headers, (200, 409))
    assert [warning["kind"] for warning in written["impact"]] == ["auth"] and status_of(site) == 200


@pytest.mark.latest_release
def test_a_released_node_takes_the_confirmations_of_this_command_line(make_cluster):
    node = make_cluster(1)[0]
    node.program = releases.skeind_of(releases.LATEST)
    node.start().wait_ready()
    for options in (["--yes"], ["--accept", "auth"]):
        node.api.apply([backend("app", "127.0.0.1:9"), web(**AUTH)])
        result = node.ctl("apply", "-f", "-", *options, stdin=documents(web()))
        assert result.returncode == 0 and "loses protection" in result.stderr


@pytest.mark.latest_release
def test_the_released_command_line_has_a_way_through(site):
    def apply(change, *options):
        return subprocess.run([releases.program_of(releases.LATEST, "skeinctl"), "-s", site.owner.url, "apply", "-f",
                               "-", *options], input=documents(change), capture_output=True, text=True, check=False)

    site.apply(web(**AUTH))
    result = apply(web(), "--yes")
    assert result.returncode == 1 and "add --strict --accept auth" in result.stderr and status_of(site) == 401
    assert apply(web(), "--strict", "--accept", "auth").returncode == 0 and status_of(site) == 200
    result = apply(web(allowFrom=[]), "--strict")
    assert result.returncode == 0 and "admits every client" in result.stderr
