"""Names decide no access, a Route can build on or skip what it inherits, and a rule without effect is reported."""

import itertools
import json

import pytest

from support.api import address_list, backend, documents
from support.future import cluster_wide
from support.origin import Origin
from support.policy_space import Space, login, users
from support.x509 import issue

EDGE = {"tls": {"termination": "Edge", "insecure": "Allow"}}
NUMBERS = itertools.count()
OFFICE = {"allowFrom": ["192.0.2.0/24"]}
MTLS = {"policy": "Required", "ca": issue("clients", issue("root")).document()["spec"]["chain"]}
USER_HEADER = {"headers": {"response": [{"name": "X-User", "value": "%{auth.user}"}]}}


@pytest.fixture(name="web", scope="module")
def fixture_web(site):
    return site.closing(Origin("web"))


@pytest.fixture(name="space")
def fixture_space(site, web):
    return Space(site, f"n{next(NUMBERS)}", web.address)


def within(space, selection):
    return json.loads(json.dumps(selection).replace("DOMAIN", f"{space.name}.test"))


@pytest.mark.parametrize("narrow, broad", [
    ({"hosts": ["www.DOMAIN", "x.test", "y.test"]}, {"hosts": ["*.DOMAIN"]}),
    ({"hosts": ["*.DOMAIN"]}, {"hosts": ["**.DOMAIN"]}), ({"hosts": ["**.DOMAIN"]}, {"hosts": ["*"]}),
    ({"hosts": ["www.DOMAIN"]}, {"hosts": ["www.DOMAIN", "wiki.DOMAIN"]}),
    ({"hosts": ["www.DOMAIN"], "selector": "app"}, {"hosts": ["www.DOMAIN"]}),
    ({"selector": "app=pay"}, {"selector": "app"}), ({"selector": "app=pay"}, {"selector": "env=prod"})], ids=str)
def test_a_broader_policy_wins_only_by_priority(space, narrow, broad):
    narrow, broad = within(space, narrow), within(space, broad)
    space.write(space.route(labels={"app": "pay", "env": "prod"}), space.policy(users("ann"), "payroll", **narrow),
                space.route("b", host=f"b.{space.name}", labels={"env": "prod"}))
    for query in ("", "?dryRun"):
        text = space.refusal(space.policy(users("ann", "bob"), "all-sites", **broad), query=query, status=409)
        assert f"override spec.auth of the narrower Policy {space.name}/payroll" in text and "spec.priority" in text
    space.write(space.policy(users("ann", "bob"), "sites", **broad), query="strict")
    space.write(space.policy(users("ann"), "payroll", priority=1, **narrow),
                space.policy(users("ann", "bob"), "all-sites", **broad), query="strict")
    assert space.answer(headers=login("bob")) == 401
    space.api.write("DELETE", space.api.path("policies", "payroll", space.name) + "?strict", expect=409)
    winner = space.policy(users("ann", "bob"), "sites", priority=2, **broad)
    assert "other users or keys" in space.refusal(winner, query="?strict", status=409)
    space.write(winner)
    assert space.answer(headers=login("bob")) == 200


@pytest.mark.parametrize("strict, lax, path", [
    (OFFICE, {"allowFrom": ["0.0.0.0/0"]}, "allowFrom"),
    ({"waf": {"backend": "web", "mode": "Block"}}, {"waf": {"backend": "web", "mode": "Detect"}}, "waf"),
    ({"tls": {"termination": "Edge", "insecure": "Deny"}}, EDGE, "tls.insecure"),
    ({"tls": {"termination": "Edge", "clientAuth": MTLS}}, {"tls": {"clientAuth": {"policy": "Off"}}},
     "tls.clientAuth"),
    (*({"clientAddress": {"trustedProxies": [net]}} for net in ("10.0.0.1", "10.0.0.0/8")), "clientAddress")])
def test_every_access_rule_counts_in_either_order_of_writing(space, strict, lax, path):
    policies = space.policy(strict, "b", hosts=[space.host]), space.policy(lax, "a", hosts=["*"])
    space.write(*policies)
    assert f"override spec.{path}" in space.refusal(space.route(), status=409)
    space.write(space.route(), space.policy(strict, "a", hosts=["*"]))


def test_a_stored_tie_keeps_serving_and_is_troubled(space):
    objects = [space.route(), space.policy(users("ann"), "payroll", hosts=[space.host]),
               space.policy(users("ann", "bob"), "all-sites", hosts=["*"])]
    header = space.api.call("GET", f"/v1/export?namespace={space.name}&format=yaml").text.splitlines()[0]
    space.api.apply(f"{header}\n{documents(*objects)}")
    assert space.answer(headers=login("bob")) == 200
    for kind, count in (("routes", 1), ("policies", 2)):
        assert len(space.api.list(kind, f"?namespace={space.name}&troubled")) == count
    warnings = space.write(space.route(priority=1), space.policy(users("bob"), "all-sites", hosts=["*"]))
    assert len(warnings) == 2 and all("only because of their names" in line for line in warnings)
    space.write(space.policy(users("ann"), "payroll", hosts=[space.host], priority=1), query="strict")
    assert not space.api.list("policies", f"?namespace={space.name}&troubled")


def test_policies_with_different_fields_do_not_tie_beside_a_new_address_list(space):
    space.write(space.route(labels={"access": "yes", "request": "yes"}, match={"clients": ["list:outside"]}),
                space.route("b", labels={"access": "yes"}, path="/b"),
                space.policy(OFFICE, "access", selector="access"),
                space.policy({"forwarded": "Never"}, "request", selector="request"),
                address_list("outside", "192.0.2.0/25", namespace=space.name))
    assert not space.api.list("policies", f"?namespace={space.name}&troubled")


def test_equal_selections_keep_the_order_of_names_with_a_warning(space):
    space.write(space.route(), space.policy(users("ann"), "20-base"))
    space.refusal(space.policy(users("bob"), "10-first"), query="?strict", status=409)
    assert "only because of their names" in space.write(space.policy(users("bob"), "10-first"))[-1]
    assert space.answer(headers=login("bob")) == 200


def test_a_wildcard_that_replaces_the_users_of_a_selector_warns(space):
    space.write(space.policy(users("ann"), "secret", selector="secret"), space.policy(users("bob"), hosts=["**.test"]))
    (warning,) = space.write(space.route(labels={"secret": "yes"}))
    assert "only because the first has hosts" in warning


def test_strict_keeps_the_users_of_a_host_from_a_labeled_path(space):
    space.write(space.route(), space.route("b", path="/b", labels={"secret": "yes"}),
                space.policy(users("ann"), "secret", selector="secret"))
    assert "other users" in space.refusal(space.policy(users("bob"), hosts=[space.host]), query="?strict", status=409)


def test_the_policy_of_another_domain_does_not_decide_for_a_generated_host(space):
    hostless = space.route(labels={"generated": "yes"})
    del hostless["spec"]["host"]
    space.write(cluster_wide("Shard", "named", routeSelector="generated", domain="int.test"), hostless,
                space.policy(users("ann"), "staff", hosts=["*.int.test"]))
    customers = space.policy(users("bob"), "customers", hosts=["*.public.test"])
    assert "counts in every domain" in space.refusal(customers, status=409)
    assert "counts in every domain" in space.write(hostless, space.policy(OFFICE, hosts=["*.typo.test"]))[0]


def test_strict_keeps_a_secret_header_from_moving_without_its_value(space):
    def edit(value):
        return {"headers": {"request": [{"name": "X-Key", "secretValue": value}]}}

    space.write(space.route(**edit("9f2b" * 6)))
    assert "secret value" in space.refusal(space.route(), space.policy(edit("(hidden)")), query="?strict", status=409)


def test_each_entry_that_selects_nothing_is_named(space, tmp_path):
    typo = f"grafna.{space.name}.test"
    listed = space.policy(OFFICE, hosts=[space.host, typo], selector="app in (wiki,grafna)")
    expected = [f"p: spec.hosts[1]: {typo} selects no Route, so the Policy has no effect on that host",
                "p: spec.selector: app=grafna selects no Route"]
    assert space.write(space.route(labels={"app": "wiki"}), listed) == space.write(listed) == expected
    (tmp_path / "p.yaml").write_text(documents(listed))
    for command in (["diff"], ["diff", "--without-secrets"], ["apply", "--dry-run"], ["apply"]):
        done = space.site.front.ctl(*command, "-f", str(tmp_path / "p.yaml"))
        assert done.stderr.splitlines()[-2:] == [f"  warning: Policy {space.name}/{line}" for line in expected]
    assert space.write(listed, space.route("b", host=typo, labels={"app": "grafna"})) == []
    space.api.delete("routes", "b", space.name)
    assert space.write(listed) == expected
    weaker = [space.route(f"r{9 - i}", path=f"/{i}", labels={"app": "wiki"}, allowFrom=["::/0"]) for i in range(7)]
    assert space.write(*weaker, listed)[-1] == "p: further Routes with problems: 2"


@pytest.mark.parametrize("inherited, own", [
    (users("ann"), USER_HEADER), (users("ann"), {"rateLimits": [{"requests": 5, "key": "User"}]}),
    ({"auth": {"forward": {"backend": "web"}}}, {"rewrite": {"host": "%{auth.header.x-site}"}}),
    ({"auth": {"jwt": {"secret": "9f2b" * 9, "audiences": ["app"]}}},
     {"rateLimits": [{"requests": 5, "key": "Claim", "claim": "org"}]}),
    (EDGE, {"hsts": {"maxAge": "1d"}}), (EDGE, {"tls": {"http2": False}}),
    ({"tls": {"termination": "Edge", "clientAuth": MTLS}}, {"tls": {"clientAuth": {"subjects": ["CN=a"]}}}),
    ({"tls": {"termination": "Edge", "insecure": "Redirect"}}, {"tls": {"redirectStatus": 308}}),
    ({"waf": {"backend": "web"}}, {"waf": {"level": 2}}),
    ({"cors": {"allowOrigins": ["*"]}}, {"cors": {"maxAge": "1m"}}),
    ({"interceptErrors": [500]}, {"errorBackend": {"backend": "web"}})], ids=lambda fields: next(iter(fields)))
def test_a_route_is_validated_with_what_it_inherits(space, tmp_path, inherited, own):
    assert f"spec.{next(iter(own))}" in space.refusal(space.route(**own))
    for objects, code in (([space.route(**own)], 1), ([space.route(**own), space.policy(inherited)], 0)):
        (tmp_path / "site.yaml").write_text(documents(*objects))
        assert space.site.owner.ctl("validate", "-f", str(tmp_path / "site.yaml")).returncode == code
    space.write(space.route(**own), space.policy(inherited))
    space.write(space.route(**own, priority=1))
    assert space.get()["status"]["admitted"]
    assert "relies on a Policy" in space.refusal(space.policy(inherited, selector="absent"))
    space.api.write("DELETE", space.api.path("policies", "p", space.name), expect=422)


def test_a_policy_builds_on_another(space):
    space.write(space.route(), space.policy(users("ann")), space.policy(USER_HEADER, "names", hosts=[space.host]))
    assert space.site.front.get(space.host, headers=login("ann")).headers["X-User"] == "ann"


def test_a_backend_and_its_namespace_come_from_one_source(space, web):
    space.write(backend(space.name, web.address, allowNamespaces=[space.name]), space.route(waf={"level": 2}),
                space.route("b", path="/b", waf={"backend": "web"}),
                space.policy({"waf": {"backend": space.name, "namespace": "default"}}))
    assert [space.get(name=name)["status"]["effective"]["waf"].get("namespace") for name in "ab"] == ["default", None]


def test_a_manifest_in_parts_may_rely_on_its_policy(space, tmp_path):
    routes = [space.route(f"r{i}", host=f"h{i}.{space.name}.test", hsts={"maxAge": "1d"}) for i in range(510)]
    (tmp_path / "site.yaml").write_text(documents(*routes, space.policy(EDGE)))
    done = space.site.owner.ctl("apply", "--in-parts", "--dry-run", "-f", str(tmp_path / "site.yaml"))
    assert done.returncode == 0 and "checked 511 of 511" in done.stderr, done.stderr[-500:]


def test_a_route_skips_one_field_and_keeps_the_rest(space):
    space.write(space.route(), space.policy({**users("ann"), "denyMethods": ["PUT"], "denyFrom": ["10.0.0.0/8"],
                                             "timeouts": {"server": "1m", "connect": "2m"}}))
    hook = space.route("hook", path="/hook", skipInherited=["auth", "denyFrom", "timeouts.server"])
    assert "spec.auth" in space.refusal(hook, query="?strict", status=409)
    space.write(hook)
    assert (space.answer(), space.answer("/hook"), space.answer("/hook", method="PUT")) == (401, 200, 405)
    assert sorted(space.get(name="hook")["status"]["inherited"]) == ["denyMethods", "timeouts.connect"]
    assert not space.api.list("routes", f"?namespace={space.name}&troubled")
    assert space.write(space.route(skipInherited=["waf"])) == [
        "a: spec.skipInherited[0] has no effect: no Policy of the route sets waf"]


@pytest.mark.parametrize("name, text", [
    ("auht", "the nearest is auth"), ("tls.clientauth", "the nearest is clientAuth"), ("host", "not a field that"),
    ("auth.exempt", "inherited whole"), ("allowFrom.x", "inherited whole"), ("", "not a field"),
    ("tls.", "not a field")])
def test_a_misspelled_skip_is_refused(space, name, text):
    assert text in space.refusal(space.route(skipInherited=[name]))
    assert "only a Route" in space.refusal(space.policy({"skipInherited": [name]}))


def test_an_empty_value_turns_no_inherited_rule_off(space):
    assert "spec.auth is empty" in space.refusal(space.route(allowFrom=[], auth=None, denyFrom=[]), status=409)
    space.write(space.route())
    space.write(space.policy({**users("ann"), "denyMethods": ["PUT"], "cors": {"allowOrigins": ["*"]}}))
    warnings = space.write(space.route(auth=None, denyMethods=[], cors={}))
    warnings += space.api.write("PATCH", space.api.path("routes", "a", space.name),
                                {"spec": {"auth": None, "allowFrom": None, "cors": {"maxAge": "1m"}}},
                                {"Content-Type": "application/merge-patch+json"}).json()["warnings"]
    assert len(warnings) == 4 and all("skipInherited turns it off" in line for line in warnings), warnings
    assert space.answer() == 401
