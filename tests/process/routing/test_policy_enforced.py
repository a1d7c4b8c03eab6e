"""An editor can neither weaken, leave nor delete an enforced Policy."""

import itertools

import pytest

from support.api import address_list, backend, documents, tcp_route
from support.origin import Origin
from support.policy_space import Space, login, users
from support.ports import free_port
from support.x509 import issue

NUMBERS = itertools.count()
OFFICE = {"allowFrom": ["192.0.2.0/24"]}
MTLS = {"policy": "Required", "ca": issue("clients", issue("root")).document()["spec"]["chain"]}
EDGE = {"termination": "Edge"}
FRAMES = {"headers": {"response": [{"name": "X-Frame-Options", "value": "DENY"}]}}
NO_FRAMES = {"headers": {"response": [{"name": "x-frame-options", "action": "Delete"}]}}


@pytest.fixture(name="web", scope="module")
def fixture_web(site):
    return site.closing(Origin("web"))


@pytest.fixture(name="space")
def fixture_space(site, web):
    return Space(site, f"n{next(NUMBERS)}", web.address)


@pytest.fixture(name="editor", params=["tenant", "all-namespaces"])
def fixture_editor(request, space):
    if request.param == "tenant":
        return space.tenant()
    made = space.site.owner.ctl("token", "create", "--role", "editor", space.name)
    return {"Authorization": f"Bearer {made.stdout.strip()}"}


def is_forbidden(space, editor, *objects, query=""):
    return all("enforced Policy" in space.refusal(*objects, query=f"?{mode}{query}", status=403, headers=editor)
               for mode in ("dryRun=true", "dryRun=false"))


@pytest.mark.parametrize("required, weaker", [
    (OFFICE, {"allowFrom": ["0.0.0.0/0"]}), (OFFICE, {"allowFrom": ["list:mine"]}),
    (OFFICE, {"clientAddress": {"trustedProxies": ["0.0.0.0/0"]}}), (users("ann"), users("bob")),
    (users("ann"), {"auth": {**users("ann")["auth"], "exempt": ["0.0.0.0/0"]}}),
    (users("ann"), {"skipInherited": ["auth"]}), ({"denyMethods": ["PUT"]}, {"skipInherited": ["denyMethods"]}),
    ({"waf": {"backend": "waf"}}, {"waf": {"mode": "Detect"}}), ({"tls": EDGE}, {"tls": {"insecure": "Allow"}}),
    ({"tls": EDGE}, {"tls": {"termination": "Passthrough"}}),
    ({"tls": {"termination": "Reencrypt"}}, {"tls": {"verify": "Skip"}}),
    ({"tls": {**EDGE, "clientAuth": MTLS}}, {"tls": {"clientAuth": {"policy": "Optional"}}}),
    ({"limits": {"bodyBytes": 1000}}, {"limits": {"bodyBytes": 1001}}), ({"accessLog": True}, {"accessLog": False}),
    (FRAMES, NO_FRAMES), (FRAMES, {"to": [{"backend": "web", **NO_FRAMES}]})], ids=lambda fields: next(iter(fields)))
def test_no_value_weakens_it(space, required, weaker):
    def effective(name):
        spec = space.get(name=name)["status"]["effective"]
        assert not spec["to"][0].get("headers")
        return {key: value for key, value in spec.items() if key not in ("host", "to", "skipInherited")}

    earlier = space.route("earlier", host=f"old.{space.name}.test", **weaker)
    space.write(address_list("mine", "192.0.2.1", namespace=space.name), space.route(), earlier, space.policy(required))
    expected = effective("a")
    space.write(space.policy(required, enforced=True))
    tenant = space.tenant()
    assert is_forbidden(space, tenant, space.route(**weaker))
    earlier["metadata"]["labels"] = {"edited": "yes"}
    assert "has no effect, because Policy" in str(space.write(earlier, headers=tenant))
    if not weaker.keys() & {"to", "skipInherited"}:
        assert "is enforced" in str(space.write(space.policy(weaker, "own", priority=1000), headers=tenant))
    assert effective("earlier") == effective("a") == expected
    if "auth" in required:
        assert space.answer(headers=login("bob")) == space.answer(host=f"old.{space.name}.test") == 401


def test_a_route_can_add_protection(space):
    space.write(space.policy({"allowFrom": ["127.0.0.0/8"], "denyMethods": ["PUT"], "limits": {"bodyBytes": 1000},
                              "timeouts": {"server": "1m"}, **FRAMES}, enforced=True))
    own = {"denyMethods": ["POST"], "limits": {"bodyBytes": 10}, "timeouts": {"client": "1m"}, **users("ann"),
           "headers": {"response": [{"name": "X-Own", "value": "1"}]}}
    assert space.write(space.route(**own), space.route("b", path="/b", allowFrom=["127.9.0.0/16"]),
                       headers=space.tenant()) == []
    assert (space.answer(), space.answer("/b"), space.answer(method="PUT")) == (401, 403, 405)
    headers = space.site.front.get(space.host, headers=login("ann")).headers
    assert (headers["X-Frame-Options"], headers["X-Own"]) == ("DENY", "1")


def test_only_an_admin_writes_the_policy_and_its_inputs(space, editor, web):
    fields = {"allowFrom": ["list:office"], "auth": {"forward": {"backend": "login"}}}
    inputs = [address_list("office", "192.0.2.1", namespace=space.name),
              backend("login", web.address, namespace=space.name)]
    enforced = space.policy(fields, enforced=True)
    enforced["metadata"]["labels"] = {"site": "a"}
    space.site.api.grant(space.name, web.address)
    space.write(space.route(), space.policy(fields), *inputs, headers=editor)
    assert is_forbidden(space, editor, enforced)
    space.write(enforced)
    space.write(enforced, *inputs, space.route(priority=1), headers=editor)
    for change in (space.policy(fields), address_list("office", "0.0.0.0/0", namespace=space.name),
                   backend("login", web.address, "127.0.0.1:9", namespace=space.name),
                   tcp_route("raw", free_port(), "web", namespace=space.name)):
        assert is_forbidden(space, editor, change)
    assert is_forbidden(space, editor, enforced, query="&delete")
    assert is_forbidden(space, editor, space.route(labels={"site": "a"}),
                        query=f"&prune&selector=site&namespace={space.name}")
    assert is_forbidden(space, editor, space.policy(fields), query="&guard=1m")
    done = space.site.front.ctl("--token", editor["Authorization"].split()[1], "rollback", "policy", "p", "-n",
                                space.name, "--yes")
    assert "enforced Policy" in done.stderr and space.answer() == 403
    assert "spec.enforced" in space.refusal(space.policy(fields), query="?strict", status=409)
    space.write(space.policy(fields))
    space.write(address_list("office", "0.0.0.0/0", namespace=space.name), headers=editor)


def test_only_an_admin_makes_exceptions(space, editor):
    public = {"labels": {"public": "yes"}}
    space.write(space.route(), space.route("hook", path="/hook", **public), space.route("keys", path="/hook/keys"),
                space.policy(OFFICE, hosts=[space.host], selector="!public", enforced=True))
    for change in (space.route(**public), space.route(host=f"new.{space.name}.test"),
                   space.route("new", path="/new", **public), space.route("any", host=f"*.{space.name}.test"),
                   space.route("hook", path="/", priority=1, **public), space.route("keys", path="/elsewhere"),
                   space.route("hook", path="/hook", to=[{"backend": "private"}], **public),
                   space.route("hook", path="/hook", fallback={"backend": "private"}, **public),
                   space.route("hook", path="/hook", auth={"forward": {"backend": "private"}}, **public),
                   space.route("hook", path="/hook", rewrite={"replacePrefix": "/"}, **public)):
        assert is_forbidden(space, editor, change), change
    assert is_forbidden(space, editor, space.route("keys"), query="&delete")
    space.write(space.route("hook", path="/hook", timeouts={"server": "1m"}, **public), space.route("new", path="/new"),
                space.route("blog", host=f"blog.{space.name}.test"), headers=editor)
    assert [space.answer(path) for path in ("/", "/new", "/hook/keys", "/hook")] == [403, 403, 403, 200]
    space.api.apply(documents(space.route("new"), space.route("hook")), "?delete", headers=editor)
    space.api.apply(documents(space.route("keys")), "?delete", headers=editor)
