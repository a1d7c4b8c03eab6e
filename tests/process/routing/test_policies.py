"""A Policy gives Routes its fields on every node, and the stored Routes stay as they were written."""

import json
import socket

import pytest

from support import future, stored_rows
from support.api import address_list, backend, documents, policy, route
from support.origin import Origin
from support.policy_space import Space, login, users
from support.wait import SLOW, until
from support.x509 import issue

EDGE = {"termination": "Edge", "insecure": "Redirect"}
OFFICE = {"allowFrom": ["192.0.2.0/24"]}
USERS, LOGIN = users("ann"), login("ann")
MTLS = {"policy": "Required", "ca": issue("clients", issue("root")).document()["spec"]["chain"]}


@pytest.fixture(name="web", scope="module")
def fixture_web(site):
    return site.closing(Origin("web"))


@pytest.fixture(name="space")
def fixture_space(site, web, unique):
    return Space(site, unique, web.address)


def test_a_policy_covers_present_and_later_routes_until_it_is_deleted(space):
    space.site.apply(space.route(), space.route("other", host=f"other.{space.name}.test"))
    version = space.get()["metadata"]["resourceVersion"]
    space.site.apply(space.policy(OFFICE, hosts=[space.host.upper()]))
    space.site.apply(space.route("api", path="/api"))
    assert (space.answer(), space.answer("/api"), space.answer(host=f"other.{space.name}.test")) == (403, 403, 200)
    stored = space.get()
    assert "allowFrom" not in stored["spec"] and stored["metadata"]["resourceVersion"] == version
    assert stored["status"]["inherited"] == {"allowFrom": f"{space.name}/p"}
    assert space.get("policies", "p")["status"] == {"routes": 2}
    assert space.api.call("GET", f"/v1/export?namespace={space.name}", expect=200).text.count("192.0.2.0") == 1
    assert "allow" in space.site.front.ctl("get", "routes", "a", "-n", space.name).stdout
    for command in (("explain", space.host), ("describe", "route", "a", "-n", space.name)):
        shown = space.site.front.ctl(*command).stdout
        assert "192.0.2.0/24" in shown and f"{space.name}/p" in shown, shown
    space.api.write("PATCH", space.api.path("routes", "a", space.name), {"spec": {"priority": 1}},
                    {"Content-Type": "application/merge-patch+json"})
    space.api.delete("policies", "p", space.name)
    assert (space.answer(), space.answer("/api")) == (200, 200)
    assert "effective" not in space.get()["status"]


@pytest.mark.parametrize("selection, covered", [
    ({}, "abcd"), ({"selector": "tier=gold"}, "a"), ({"hosts": ["alias.{}"]}, "b"), ({"hosts": ["*.{}"]}, "ab"),
    ({"hosts": ["**.{}"]}, "abcd"), ({"hosts": ["*.x.{}"]}, "cd"), ({"hosts": ["c.x.{}"]}, "c"),
    ({"hosts": ["*.{}"], "selector": "!tier"}, "b"), ({"hosts": ["{}"]}, "")])
def test_selection(space, web, selection, covered):
    domain = f"{space.name}.test"
    selection = json.loads(json.dumps(selection).replace('{}"', f'{domain}"'))
    space.site.apply(space.route(labels={"tier": "gold"}),
                     space.route("b", host=f"b.{domain}", aliases=[f"alias.{domain}"]),
                     space.route("c", host=f"c.x.{domain}"), space.route("d", host=f"*.x.{domain}"),
                     backend("web", web.address), route(space.name, f"foreign.{domain}", "web"),
                     space.policy(OFFICE, **selection))
    hosts = {"a": "www", "b": "b", "c": "c.x", "d": "d.x", "e": "foreign"}
    assert "".join(name for name, host in hosts.items() if space.answer(host=f"{host}.{domain}") == 403) == covered
    assert bool(space.get("policies", "p")["status"].get("warnings")) == (not covered)


def test_routes_that_share_a_password_file_follow_each_change(space, web):
    other = Space(space.site, f"{space.name}-other", web.address)
    limited = {"rateLimits": [{"requests": 2, "window": "1h", "key": "User"}]}
    space.site.apply(space.route(), space.route("b", path="/b"), space.policy(users("ann", "bob")),
                     other.route(), other.route("b", path="/b"), other.policy({**users("ann", "bob"), **limited}))
    for kept, removed in [("ann", "bob"), ("bob", "ann")] * 3:  # a new version may get the memory of an old one
        space.site.apply(space.policy(users(kept)))
        for path in ("/", "/b"):
            assert [space.answer(path, headers=login(name)) for name in (kept, removed)] == [200, 401]
    assert [other.answer(path, headers=LOGIN) for path in ("/", "/", "/b")] == [200, 429, 200]


def test_a_long_inherited_list_adds_up_with_own_networks_and_named_lists(space):
    networks = [f"10.{i}.0.0/16" for i in range(40)]
    space.site.apply(address_list("bad", "192.0.2.1", namespace=space.name), space.route(),
                     space.route("own", path="/own", denyFrom=["127.0.0.0/8"]),
                     space.policy({"denyFrom": [*networks[:20], "list:bad", *networks[20:]]}))
    assert (space.answer(), space.answer("/own")) == (200, 403)
    space.site.apply(address_list("bad", "127.0.0.0/8", namespace=space.name))
    assert space.answer() == 403
    for last, status in (("192.0.2.0/24", 200), ("127.0.0.0/8", 403)):
        space.site.apply(space.policy({"denyFrom": [*networks, last]}))
        assert (space.answer(), space.answer("/own")) == (status, 403)


def test_precedence(space):
    def fields(name, **more):
        return {"denyFrom": [f"10.{len(name)}.0.0/16"], "rateLimits": [{"requests": 1000 + len(name), "window": "1s"}],
                "headers": {"response": [{"name": "X-Source", "value": name}]}, **more}

    optional = {**MTLS, "policy": "Optional"}
    space.site.apply(
        space.policy(fields("all", allowFrom=["10.0.0.0/8"],
                            timeouts={"connect": "1m", "server": "1m", "client": "9m"},
                            tls={"termination": "Edge", "acme": True, "clientAuth": optional},
                            auth={"forward": {"backend": "web"}, "exempt": ["127.0.0.0/8"]}), "a-all"),
        space.policy(fields("label", allowFrom=["127.0.0.0/8"], timeouts={"connect": "2m", "server": "8m"}), "b-label",
                     selector="x"),
        space.policy({"timeouts": {"connect": "3m"}}, "c-host", hosts=[space.host]),
        space.policy({"timeouts": {"connect": "4m"}}, "d-host", hosts=["*"]),
        space.route(labels={"x": "y"}, **fields("itself", **USERS),
                    tls={"termination": "Edge", "insecure": "Allow", "certificate": "own"}))
    status = space.get()["status"]
    effective = status["effective"]
    assert [name.split("/")[1] for name in status["policies"]] == ["c-host", "d-host", "b-label", "a-all"]
    assert effective["timeouts"] == {"connect": "3m", "server": "8m", "client": "9m"}
    assert effective["tls"] == {"termination": "Edge", "insecure": "Allow", "certificate": "own",
                                "clientAuth": optional}
    assert (effective["auth"], effective["allowFrom"]) == ({"basic": {}}, ["127.0.0.0/8"])
    assert (len(effective["denyFrom"]), len(effective["rateLimits"])) == (3, 3)
    assert status["inherited"]["denyFrom"] == f"{space.name}/b-label, {space.name}/a-all"
    assert space.answer() == 401
    assert space.site.front.get(space.host, headers=LOGIN).headers.get_all("X-Source") == ["itself"]


@pytest.mark.parametrize("fields, selection, text", [
    *(({name: value}, {}, f"spec.route.{name}") for name, value in {
        "host": "a.test", "aliases": ["a.test"], "path": "/a", "pathForm": "Raw", "match": {"methods": ["GET"]},
        "priority": 1, "listeners": ["http"], "shareHost": True, "to": [{"backend": "web"}], "respond": {},
        "rateLimit": {"requests": 1}, "allowFrom": ["nonsense"], "timeouts": {"keepAlive": "1s"}}.items()),
    ({"auth": {"jwt": {"jwks": "{}"}}}, {}, "spec.route.auth.jwt.jwks"), (None, {}, "spec.route"),
    (OFFICE, {"hosts": ["a b"]}, "spec.hosts[0]"), (OFFICE, {"selector": "a in"}, "spec.selector"),
    (OFFICE, {"selector": ""}, "spec.selector")])
def test_bad_policies_are_refused(site, fields, selection, text):
    assert text in site.api.apply(documents(policy("bad", fields, **selection)), expect=422).text


def test_an_invalid_combination_is_refused_from_either_side(space):
    passthrough = space.route(tls={"termination": "Passthrough"})
    space.site.apply(passthrough)
    expected = f"Route {space.name}/a would be invalid with Policy {space.name}/p: spec.auth"
    assert expected in space.refusal(space.policy(USERS))
    assert expected in space.refusal(space.policy(USERS), query="?dryRun")
    space.site.apply(space.policy(USERS), space.route())
    assert expected in space.refusal(passthrough)
    assert space.answer() == 401


def test_a_redirect_inherits_only_what_it_can_use(space):
    moved = space.route(redirect={"host": "new.test"})
    del moved["spec"]["to"]
    space.site.apply(moved, space.policy({"interceptErrors": [500], "upgrades": False, "dropUnusualHeaders": True,
                                          "cache": {}, "sticky": {}, **OFFICE}))
    assert list(space.get()["status"]["inherited"]) == ["allowFrom"] and space.answer() == 403


def test_secrets_are_sealed_kept_and_never_shown(space):
    space.site.apply(space.route(), space.policy(USERS))
    hidden = space.policy({"auth": {"basic": {"realm": "staff"}}})
    shown = space.site.apply(hidden).text + space.api.apply(documents(space.policy(USERS)), "?dryRun").text
    assert (space.answer(), space.answer(headers=LOGIN)) == (401, 200)
    for command in (("get", "routes", "-o", "json"), ("get", "policies", "-o", "json"), ("export",),
                    ("history", "policy", "p", "-o", "json")):
        done = space.site.front.ctl(*command, "-n", space.name)
        assert done.returncode == 0, done.stderr
        shown += done.stdout
    shown += space.api.call("POST", "/v1/explain", {"url": space.host}, expect=200).text
    assert "staff" in shown and "correct-horse" not in shown
    space.site.apply(space.policy({"auth": {"apiKey": {"keys": [{"name": "k", "key": "k3y-" + "9f2b" * 6}]}}}))
    assert (space.answer(), space.answer(headers={"X-API-Key": "k3y-" + "9f2b" * 6})) == (401, 200)
    assert "sha256" not in json.dumps(space.get())


def test_strict_refuses_every_way_out_of_a_policy(space):
    covered = space.route(labels={"x": "y"})
    selection = {"hosts": [space.host], "selector": "x"}
    space.site.apply(space.route(labels={"x": "y"}, **OFFICE))
    space.api.apply(documents(covered, space.policy(OFFICE, **selection)), "?strict")
    everyone = {"allowFrom": ["0.0.0.0/0"]}
    for change in (space.policy(OFFICE, hosts=["other.test"]), space.policy(everyone, **selection), space.route(),
                   space.route(labels={"x": "y"}, host=f"new.{space.name}.test"),
                   space.route(labels={"x": "y"}, **everyone),
                   space.route("new", labels={"x": "y"}, host=f"n.{space.name}.test", aliases=[space.host],
                               path="/new", **everyone),
                   space.route("unlabeled", path="/new"), space.policy(everyone, "a-first", hosts=[space.host])):
        assert "spec.allowFrom" in space.refusal(change, query="?strict", status=409), change
    path = space.api.path("policies", "p", space.name)
    assert f"Route {space.name}/a loses protection" in space.api.write("DELETE", f"{path}?strict", expect=409).text
    space.api.apply(documents(space.route("new", labels={"x": "y"}, path="/new")), "?strict")
    assert (space.answer(), space.answer("/new")) == (403, 403)


def test_an_override_is_a_problem_of_both_objects(space):
    space.site.apply(space.policy(OFFICE), space.route(allowFrom=["127.0.0.0/8"]),
                     space.route("stricter", path="/s", allowFrom=["192.0.2.1"]))
    (problem,) = space.get("policies", "p")["status"]["warnings"]
    assert problem == f"Route {space.name}/a has less protection than Policy {space.name}/p gives: spec.allowFrom"
    troubled = space.api.list("routes", f"?namespace={space.name}&troubled")
    assert [item["metadata"]["name"] for item in troubled] == ["a"]
    space.site.apply(space.route())
    assert space.get("policies", "p")["status"] == {"routes": 2}
    assert not space.api.list("routes", f"?namespace={space.name}&troubled")


def test_rollback_and_guard_restore_what_was_written(space):
    space.site.apply(space.route(), space.policy(OFFICE))
    space.site.apply(space.policy({"denyFrom": ["10.0.0.0/8"]}))
    done = space.site.owner.ctl("rollback", "policy", "p", "-n", space.name, "--yes")
    assert done.returncode == 0, done.stderr
    assert space.answer() == 403
    space.site.apply(space.policy({"denyFrom": ["10.0.0.0/8"]}))
    space.api.apply(documents(space.policy({"auth": {"forward": {"backend": "absent"}}}), space.route(priority=1)),
                    "?guard=1m&undoProtection=true")
    until(lambda: space.site.owner.get(space.host).status == 200, "the guard rolls back", 60, pause=0.005)
    assert space.get()["spec"] == space.route()["spec"]
    assert space.get()["status"]["effective"]["denyFrom"] == ["10.0.0.0/8"]


def test_a_waiting_request_reaches_no_endpoint_that_comes_with_a_policy(space):
    with socket.create_server(("127.0.0.1", 0)) as service:
        service.settimeout(10 * SLOW)
        checked = space.route(auth={"forward": {"backend": "service", "timeout": "1m"}})
        space.site.apply(backend("service", f"127.0.0.1:{service.getsockname()[1]}", namespace=space.name), checked)
        with socket.create_connection(("127.0.0.1", space.site.owner.http_port), 10 * SLOW) as client:
            client.sendall(f"GET / HTTP/1.1\r\nHost: {space.host}\r\n\r\n".encode())
            with service.accept()[0] as check:
                check.recv(4096)
                private = space.site.closing(Origin("private"))
                space.site.apply(space.policy(OFFICE), backend("web", private.address, namespace=space.name))
                check.sendall(b"HTTP/1.1 204 OK\r\n\r\n")
                assert client.recv(4096).startswith(b"HTTP/1.1 503")


def test_a_tenant_gains_no_rights(space, web):
    tenant = space.tenant()
    space.site.apply(space.route(), space.route("b", path="/b"), backend("private", web.address),
                     future.cluster_wide("Namespace", space.name, quota={"storedBytes": 8000}))
    space.refusal(policy("p", OFFICE), headers=tenant, status=403)
    large = {"errorPages": [{"status": 503, "body": "x" * 3000}]}
    assert "storedBytes" in space.refusal(space.policy(large), headers=tenant)
    foreign = {"auth": {"forward": {"backend": "private", "namespace": "default"}}}
    space.api.apply(documents(space.policy(foreign)), headers=tenant)
    assert space.answer() == 503 and space.get()["status"]["missingBackends"] == ["default/private"]
    oidc = {"issuer": f"http://{web.address}", "clientId": "a", "clientSecret": ""}
    space.api.apply(documents(space.policy({"auth": {"oidc": oidc}})), headers=tenant)
    assert space.get("policies", "p")["metadata"]["writtenBy"] == "Tenant"
    assert "writtenBy" not in space.get()["metadata"]
    space.api.delete("policies", "p", space.name)
    assert "the limit is 128" in space.refusal(*(policy(f"p{i}", OFFICE, namespace="many") for i in range(129)))


def test_a_policy_takes_no_handshake_from_another_namespace(space):
    space.site.apply(space.route(shareHost=True))
    space.site.apply(route(space.name, space.host, "web", path="/b", shareHost=True, tls=EDGE))
    assert "TLS routes of another namespace" in space.refusal(space.policy({"tls": EDGE}))


@pytest.mark.parametrize("strong, weak, text", [
    (EDGE, {}, "has no tls"), (EDGE, {"listeners": ["http"]}, None), (EDGE, {"tls": EDGE}, None),
    ({**EDGE, "insecure": "Allow"}, {}, None),
    ({**EDGE, "clientAuth": MTLS}, {"tls": {**EDGE, "insecure": "Allow"}}, "accepts plaintext"),
    ({**EDGE, "clientAuth": {**MTLS, "subjects": ["CN=a"]}}, {"tls": EDGE}, "any subject")])
def test_a_weaker_sibling_is_reported(space, strong, weak, text):
    space.site.apply(space.route(tls=strong))
    sibling = space.route("api", path="/api", **weak)
    predicted = space.api.apply(documents(sibling), "?dryRun").text
    printed = space.site.apply(sibling).text
    problems = space.get(name="api")["status"].get("problems", [])
    assert len(problems) == bool(text) and "problems" not in space.get()["status"]
    if text:
        assert text in problems[0] and problems[0] in printed and problems[0] in predicted
        space.site.apply(space.policy({"tls": strong}), space.route("api", path="/api"))
        assert "problems" not in space.get(name="api")["status"] and space.answer("/api") == 308


def test_a_large_namespace_changes_whole(space):
    hosts = [f"h{i}.{space.name}.test" for i in range(600)]
    space.site.apply(*(space.route(f"r{i:04}", host=host) for i, host in enumerate(hosts)))
    space.api.apply(documents(space.policy(OFFICE)), ack=None)
    until(lambda: space.site.owner.get(hosts[0]).status == 403, "the first route has the Policy")
    assert space.site.owner.get(hosts[-1]).status == 403
    assert space.get("policies", "p")["status"] == {"routes": len(hosts)}


SPEC, ROUTE = future.SPEC, 3


@pytest.mark.parametrize("edit, other_status, text", [
    (lambda packed: packed, 200, None),
    (future.field(SPEC, ROUTE, future.UNKNOWN), 200, "Policy default/p has parts"),
    (future.field(SPEC, future.UNKNOWN), 503, "Policy default/p has parts"),
    (lambda packed: future.stamp("0.4.0")(future.field(SPEC, ROUTE, 4, future.UNKNOWN)(packed)), 200, None),
    (future.stamp("9.0.0"), 200, "requires Skein 9.0.0"),
    (future.field(SPEC, ROUTE, 13, value=b"new syntax"), 200, "Policy default/p is not valid"),
    (future.field(SPEC, ROUTE, 4, 16, value=1), 200, "spec.tls.acme"),  # valid, but not for the Route's alias
    (lambda packed: packed[:-1], 503, "Policy default/p cannot be read"),
], ids=["intact", "field", "selection", "ignorable", "stamp", "invalid", "combination", "damaged"])
def test_a_restart_keeps_routes_protected_or_closed(make_cluster, web, edit, other_status, text):
    node = future.seed(make_cluster(1, workers=1)[0], [
        backend("web", web.address), route("a", "a.test", "web", aliases=["a_b.test"]), route("b", "b.test", "web"),
        policy("p", {**OFFICE, "tls": {"termination": "Edge", "insecure": "Allow"}}, hosts=["a.test"]),
        policy("secret", USERS, namespace="team"), route("t", "t.test", "web", namespace="team"),
    ], [("Policy", "default/p", edit)])
    statuses = [node.get(host).status for host in ("a.test", "b.test", "t.test")]
    assert statuses == [503 if text else 403, other_status, 401]
    status = node.api.get("routes", "a")["status"]
    assert status["admitted"] == (not text) and (text or "") in str(status)
    node.api.apply(documents(policy("p", OFFICE, hosts=["a.test"])))
    assert (node.get("a.test").status, node.get("b.test").status) == (403, 200)
    node.end()
    assert b"correct-horse" not in stored_rows.read(node.data, future.KINDS["Policy"], "team/secret")[1]


def test_a_policy_whose_secrets_cannot_be_decrypted_closes_its_routes(make_cluster, web):
    node = future.seed(make_cluster(1, workers=1)[0],
                       [backend("web", web.address), route("a", "a.test", "web"), policy("p", USERS)], [])
    node.end()
    value = bytearray(stored_rows.read(node.data, future.KINDS["Policy"], "default/p")[1])
    value[30] ^= 1
    stored_rows.write(node.data, future.KINDS["Policy"], "default/p", bytes(value))
    assert future.start(node).wait_ready().get("a.test", headers=LOGIN).status == 503
    assert "no cluster key decrypts" in str(node.api.get("policies", "p")["status"]["warnings"])
