"""Sites in expose, get and delete, and the warning about a plain route that hides a part of an HTTPS host."""

import itertools
import json
import shlex
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from support.api import backend, documents, policy, route
from support.https import https
from support.origin import Origin
from support.pki import Pki
from support.wait import until

EDGE = {"termination": "Edge", "insecure": "Redirect"}
MOVED = {"path": "/old", "redirect": {"replacePath": "/new"}}
ANN = {"Authorization": "Basic YW5uOnB3"}
NUMBERS = itertools.count()


class Space:
    """A namespace with one host. Requests go through the node that does not own it."""

    def __init__(self, nodes, name):
        self.nodes, self.api, self.name, self.host, self.web = nodes, nodes.api, name, f"{name}.test", nodes.web
        leaf = nodes.pki.leaf(self.host, f"*.{self.host}")
        self.ctl("create", "certificate", "own", "--cert", leaf.cert, "--key", leaf.key)
        nodes.apply(backend("web", self.web, namespace=name))

    def ctl(self, *words, code=0, stdin=""):
        namespace = [] if "-n" in words else ["-n", self.name]
        result = self.nodes.owner.ctl(*words, *namespace, "--ack", "all", stdin=stdin)
        assert result.returncode == code, result.stderr
        return result.stdout + result.stderr

    def expose(self, *words, **options):
        return self.ctl("expose", self.host, *words, **options)

    def route(self, name, host=None, **spec):
        targets = [] if {"redirect", "respond"} & set(spec) else ["web"]
        return route(name, host or self.host, *targets, namespace=self.name, **spec)

    def spec(self, kind, name=None):
        return self.api.get(kind, name or self.host, self.name)["spec"]

    def get(self, path="/", host=None, **options):
        return https(self.nodes.front, host or self.host, path, **options)

    def read(self, *words):
        result = self.nodes.owner.ctl(*words, *([] if "-A" in words else ["-n", self.name]))
        assert result.returncode == 0, result.stderr
        return result.stdout

    def names(self):
        return self.read("get", "policies,routes,backends", "-o", "name").split()

    def troubles(self):
        return [text for item in self.api.list("routes", f"?namespace={self.name}&troubled")
                for field in ("warnings", "problems") for text in item["status"].get(field, [])]

    def run_printed_command(self):
        (text,) = self.troubles()
        self.ctl(*shlex.split(text.partition("run: skeinctl ")[2]))
        assert self.troubles() == []

    def editor(self):
        token = {"metadata": {"name": self.name}, "spec": {"role": "Editor", "namespace": self.name}}
        return "--token", self.api.call("POST", "/v1/tokens", token).json()["secret"]


@pytest.fixture(name="nodes", scope="module")
def fixture_nodes(module_site):
    nodes = module_site()
    nodes.web, nodes.pki = nodes.closing(Origin("echo", echoes=True)).address, Pki(nodes.folder)
    return nodes


@pytest.fixture(name="space")
def fixture_space(nodes):
    return Space(nodes, f"space{next(NUMBERS)}")


def test_later_routes_and_commands_keep_the_site(space, make_origin):
    space.expose(space.web, "--tls", "--basic-auth", "ann", "--strict", stdin="pw")
    space.nodes.apply(space.route("moved", **MOVED))
    space.expose(space.web, "--path", "/api", "--strict")
    space.expose(space.web, "--path", "/admin", "--site", "--basic-auth", "bob", stdin="other")
    assert "configured" not in space.expose(space.web, "--site", "--tls")
    new = make_origin("new").address
    assert "--force" in space.expose(new, "--site", code=1)
    space.expose(new, "--force", "--strict")
    assert [space.get(path).status for path in ("/", "/old", "/api")] == [401] * 3
    assert [space.get(path, headers=ANN).status for path in ("/", "/old", "/api", "/admin")] == [200, 302, 200, 401]
    assert set(space.spec("routes")) == {"host", "path", "to"} and space.troubles() == []
    assert "--force" in space.expose("--basic-auth", "eve", stdin="pw", code=1)
    space.expose("--basic-auth", "eve", "--force", stdin="pw")
    assert space.get("/api", headers=ANN).status == 401


def test_tls_for_a_plain_site_keeps_its_password(space):
    space.expose(space.web, "--basic-auth", "ann", stdin="pw")
    assert "--force" in space.expose(space.web, "--path", "/api", "--tls", code=1)
    space.expose(space.web, "--path", "/api")
    space.expose("--tls", "--strict")
    assert (space.get("/api").status, space.get("/api", headers=ANN).status) == (401, 200)


@pytest.mark.parametrize("order", ["together", "plain first", "plain last"])
@pytest.mark.parametrize("tls, plain, status", [
    (EDGE, MOVED, 302), ({"termination": "Edge"}, {"priority": 9, "respond": {"status": 503}}, 503),
    ({**EDGE, "insecure": "Allow"}, {"match": {"methods": ["GET"]}}, 200),
    (EDGE, {"path": "/o.*", "pathType": "Regex", "listeners": ["http", "https"]}, 200)])
def test_a_hiding_route_is_reported_with_its_remedy(space, order, tls, plain, status):
    objects = [space.route("main", tls=tls), space.route("plain", **plain)]
    if order != "together":
        space.nodes.apply(objects.pop(order == "plain first"))
    assert "HTTPS" in space.api.call("POST", "/v1/apply?strict=true", documents(*objects), expect=409).text
    assert "run: skeinctl" in space.nodes.apply(*objects).text
    assert space.get("/old").status == 404
    space.run_printed_command()
    assert space.get("/old").status == status


@pytest.mark.parametrize("plain", [{}, {"path": "/apple"}, {"path": "/app/x", "listeners": ["http"]}])
def test_a_route_that_hides_nothing_is_not_reported(space, plain):
    space.api.apply(documents(space.route("main", path="/app", tls=EDGE),
                              space.route("plain", redirect={"host": "other.test"}, **plain)), "?strict=true")
    assert space.troubles() == []


def test_conversion_fails_no_request(space):
    alias, denied = f"www.{space.host}", {"denyFrom": ["127.0.0.9"]}
    space.nodes.apply(space.route("main", tls={**EDGE, "certificate": "own"}, aliases=[alias], **denied),
                      space.route("http", path="/http", listeners=["http"], **denied))
    done, statuses = threading.Event(), []

    def load():
        while not done.wait(0.002):
            statuses.extend((space.get().status, space.nodes.front.get(space.host, "/http").status))

    with ThreadPoolExecutor() as pool:
        running = pool.submit(load)
        try:
            until(lambda: statuses, "requests are served")
            space.expose("--site", "--strict")
            count = len(statuses)
            until(lambda: len(statuses) > count + 4, "requests are still served")
        finally:
            done.set()
        running.result()
    assert set(statuses) == {200} and not {"tls", "denyFrom"} & set(space.spec("routes", "main"))
    space.nodes.apply(space.route("moved", alias, **MOVED))
    assert [space.get("/old", alias, source=source).status for source in ("127.0.0.1", "127.0.0.9")] == [302, 403]


def test_conversion_keeps_the_protection_of_each_route(space):
    space.nodes.apply(space.route(space.host, tls=EDGE, auth={"basic": {"users": "ann:{PLAIN}pw"}}),
                      space.route("public", path="/public", tls=EDGE))
    assert "spec.auth protects only" in space.expose("--site", "--strict")
    assert [space.get().status, space.get(headers=ANN).status, space.get("/public").status] == [401, 200, 200]
    space.expose("--basic-auth", "ann", "--force", stdin="pw")
    assert space.get("/public").status == 401 and "auth" not in space.spec("routes")


def test_conversion_leaves_the_tls_to_endpoints_on_its_route(space):
    ca = Path(space.nodes.pki.authority().cert).read_text()
    tls = {"termination": "Reencrypt", "destinationCa": ca, "serverName": "inner.test"}
    space.nodes.apply(space.route("main", tls=tls), space.route("api", path="/api"))
    space.run_printed_command()
    assert space.spec("routes", "main")["tls"] == tls and space.get("/api").status == 200


def test_a_site_precedes_its_wildcard(space):
    first, second = f"zz1.{space.host}", f"zz2.{space.host}"
    words = (space.web, "--site", "--tls", "--basic-auth")
    space.ctl("expose", first, *words, "ann", stdin="pw")
    assert "other hosts" in space.ctl("expose", f"*.{space.host}", *words, "bob", stdin="pw", code=1)
    space.ctl("expose", f"*.{space.host}", *words, "bob", "--force", stdin="pw")
    space.ctl("expose", second, *words, "ann", stdin="pw")
    assert [space.get(host=host, headers=ANN).status for host in (first, second, f"a.{space.host}")] == [200, 200, 401]


def test_a_site_without_routes_needs_no_force(space):
    space.expose(space.web)
    assert "configured" not in space.expose(space.web)
    space.ctl("delete", "route", space.host)
    assert "Policy" not in space.nodes.owner.ctl("problems", "-n", space.name, "--severity", "warning").stdout
    space.expose(space.web, "--tls", "--basic-auth", "bob", stdin="other")
    space.ctl("delete", "route", space.host)
    space.expose(space.web, "--basic-auth", "ann", stdin="pw")
    assert [space.get().status, space.get(headers=ANN).status] == [401, 200]


def test_an_address_is_a_site(space):
    space.ctl("expose", "127.0.0.1", space.web, "--site", "--tls")
    space.nodes.apply(space.route("moved", "127.0.0.1", **MOVED))
    assert space.get("/old", "127.0.0.1").status == 302


def test_a_tenant_makes_a_site_under_an_enforced_policy(space):
    space.nodes.apply(policy("rules", {"tls": {**EDGE, "insecure": "Deny"}, "forwarded": "Replace"}, space.name,
                             enforced=True))
    space.expose("192.0.2.1:80", "--site", "--tls", "--basic-auth", "ann", *space.editor(), stdin="pw")
    assert (space.get().status, space.nodes.front.get(space.host).status) == (401, 308)


def test_the_cluster_ca_certifies_a_site(space, tmp_path):
    node, words = space.nodes.front, (space.web, "--site", "--cluster-ca")
    node.api.grant(space.name, "127.0.0.1", space.web)
    for user in ((), space.editor()):
        assert "clusterCa: {names:" in space.expose(*words, *user, code=1)
    assert "clusterCa: {names:" in node.ctl("ca").stderr
    space.ctl("patch", "settings", "default", "-p", 'spec: {clusterCa: {names: [corp.test, 127.0.0.0/8, "::1/128"]}}')
    (tmp_path / "root.pem").write_text(until(lambda: node.ctl("ca").stdout, "the root is printed"))
    assert "does not cover" in space.expose(*words, code=1)
    for number, host in enumerate(("wiki.corp.test", "127.0.0.7", "[::1]", "*.apps.corp.test")):
        assert "issued, valid until" in space.ctl("expose", host, *words)
        space.nodes.apply(space.route(f"moved{number}", host, **MOVED))
    curl = ["curl", "-fs", "--noproxy", "*", "--cacert", tmp_path / "root.pem",
            "--connect-to", f"::127.0.0.1:{node.https_port}", "https://wiki.corp.test/old"]
    until(lambda: subprocess.run(curl, check=False).returncode == 0, "a client trusts the site")


def test_refusals(space):
    assert "add an ADDRESS" in space.expose("--site", code=1)
    assert "either" in space.expose(space.web, "--acme", "--cluster-ca", code=2)
    assert "use --cluster-ca" in space.ctl("expose", "127.0.0.5", space.web, "--acme", "--dry-run", code=2)
    space.nodes.apply(space.route("relay", tls={"termination": "Passthrough"}))
    assert "Passthrough" in space.expose("--site", code=1)
    space.nodes.apply(policy(space.host, {"denyFrom": ["192.0.2.1"]}, space.name))
    assert "is not the site" in space.expose("--site", "--force", code=1)


@pytest.mark.parametrize("source", ["site", "settings", "clientAddress"])
def test_only_trusted_proxies_send_forwarded_headers(space, source):
    def patch(kind, name, **spec):
        space.ctl("patch", kind, name, "-p", json.dumps({"spec": spec}))

    def received(peer):
        return space.get(source=peer, headers={"X-Forwarded-Host": "sent.test", "X-Forwarded-For": "192.0.2.7",
                                               "Forwarded": "host=sent.test", "X-Forwarded-Prefix": "/sent.test",
                                               "X_Forwarded_Server": "sent.test", "X-Real-IP": "sent.test"}).text

    patch("settings", "default", trustedProxies=None, forwarded="Trusted" if source == "settings" else None)
    if source == "settings":
        space.nodes.apply(space.route("main", tls=EDGE))
    else:
        space.expose(space.web, "--tls")
    assert f"X-Forwarded-Host: {space.host}" in received("127.0.0.2") and "sent.test" not in received("127.0.0.2")
    if source == "clientAddress":
        patch("policy", space.host, route={"clientAddress": {"trustedProxies": ["127.0.0.2"]}})
    else:
        patch("settings", "default", trustedProxies=["127.0.0.2"])
    assert {"X-Forwarded-Host: sent.test", "X-Forwarded-For: 192.0.2.7, 127.0.0.2"} <= set(
        received("127.0.0.2").splitlines())
    assert "sent.test" not in received("127.0.0.3") and "Prefix: /sent.test" in received("127.0.0.2")


def test_an_alias_does_not_avoid_the_rules_of_a_path(space):
    alias = f"www.{space.host}"
    space.expose(space.web, "--site", "--tls")
    space.ctl("patch", "route", space.host, "-p", json.dumps({"spec": {"aliases": [alias]}}))
    space.expose(space.web, "--path", "/admin", "--name", "admin", "--basic-auth", "ann", stdin="pw")
    until(lambda: space.get("/admin", alias).status == 401, "the alias has the password")
    assert space.troubles() == []
    assert f"{alias} avoid the rules" in space.api.apply([space.route("in", path="/in", allowFrom=["::1"])]).text
    assert len(space.troubles()) == 2
    space.api.apply([space.route("in", path="/in", allowFrom=["::1"], aliases=[alias])])
    assert space.troubles() == []
    space.expose("--basic-auth", "ann", stdin="pw")
    assert "avoid the rules" not in space.api.apply([space.route("inherits", path="/inherits")]).text
    more = json.dumps({"spec": {"aliases": [alias, f"m.{space.host}"]}})
    assert f"m.{space.host} avoid the rules" in space.ctl("patch", "route", space.host, "-p", more, code=1)


def test_the_password_of_a_named_first_route_is_that_of_the_site(space):
    space.expose(space.web, "--name", "app", "--basic-auth", "bob", "--tls", stdin="other")
    space.expose(space.web, "--path", "/api", "--name", "api")
    space.expose(space.web, "--name", "app", "--basic-auth", "ann", "--force", stdin="pw")
    assert [space.get("/api").status, space.get("/api", headers=ANN).status] == [401, 200]


def test_the_password_of_a_path_stays_on_its_route(space):
    space.expose(space.web, "--path", "/admin", "--basic-auth", "ann", "--tls", stdin="pw")
    space.expose(space.web, "--name", "other", "--path", "/other", "--yes")
    assert [space.get("/admin").status, space.get("/other").status] == [401, 200]


def test_a_route_on_a_host_that_is_no_site_gets_its_tls(space):
    space.nodes.apply(space.route("main", tls={**EDGE, "certificate": "own"}))
    space.expose(space.web, "--path", "/api", "--name", "api", "--strict")
    assert space.spec("routes", "api")["tls"] == {**EDGE, "certificate": "own"} and space.get("/api").status == 200
    assert space.read("get", "sites") == "" and "--site" in space.ctl("delete", "site", space.host, code=1)


def test_other_policies_do_not_replace_what_the_command_states(space):
    other = policy(space.host, {"auth": {"basic": {"users": "bob:{PLAIN}other"}}}, space.name, priority=5)
    space.nodes.apply(other)
    space.expose(space.web, "--tls", "--basic-auth", "ann", stdin="pw")
    assert space.get(headers=ANN).status == 200
    space.ctl("delete", "site", space.host)
    assert space.names() == [f"policy/{space.host}", "backend/web"]


def test_a_wildcard_leaves_existing_names_alone(space):
    space.nodes.apply(space.route("single", f"a.{space.host}", tls=EDGE))
    assert "no site" in space.ctl("expose", f"*.{space.host}", space.web, "--tls", "--basic-auth", "ann", stdin="pw")
    assert [space.get(host=f"{name}.{space.host}").status for name in "ab"] == [200, 401]


def test_a_site_is_listed_and_deleted_as_one_thing(space):
    space.expose(space.web, "--tls", "--basic-auth", "ann", stdin="pw")
    space.expose(space.web, "--path", "/api", "--name", "api")
    space.nodes.apply(space.route("shared", path="/shared"), space.route("other", f"other.{space.host}"))
    head, row = (line.split() for line in space.read("get", "sites").splitlines())
    assert dict(zip(head, row)) | {"AGE": ""} == {
        "HOST": space.host, "ROUTES": f"api,shared,{space.host}", "BACKENDS": f"api,web,{space.host}", "TLS": "Edge",
        "PROTECTION": "basic", "AGE": "", "PROBLEMS": "-"}
    assert space.read("get", f"site/{space.host.upper()}", "-o", "name") == f"site/{space.host}\n"
    name = f"site/{space.name}/{space.host}"
    assert name in space.read("get", "sites", "-A", "-o", "name").split()
    assert space.read("get", "sites", "-l", "absent") == ""
    saved = space.read("get", "site", space.host, "-o", "yaml")
    assert space.nodes.owner.ctl("apply", "-f", "-", stdin=saved).stdout.count("unchanged") == 7
    for words, offered in ((["get", "si"], "sites"), (["delete", "site", ""], space.host)):
        assert space.nodes.owner.ctl("__complete", "--", "-n", space.name, *words).stdout.split() == [offered]
    before = space.names()
    assert space.ctl("delete", "site", space.host, "--dry-run").count("(dry run)") == 6
    assert "no site" in space.ctl("delete", "site", space.host, "typo.test", code=1)
    assert "only get and delete" in space.ctl("patch", "site", space.host, "-p", "{}", code=2)
    assert space.names() == before
    assert "web stays, because Route other uses it" in space.ctl("delete", name, "--strict")
    assert space.names() == ["route/other", "backend/web"]
    history = space.api.call("GET", f"/v1/history?namespace={space.name}&limit=1").json()
    assert history["items"][0]["writeObjects"] == 6


@pytest.mark.parametrize("host", ["*.{}", "127.0.0.9", "[2001:db8::9]"])
def test_a_tenant_deletes_a_site(space, host):
    host, token = host.format(space.host), space.editor()
    space.ctl("expose", host, "192.0.2.77:80", "--tls", *token)
    assert space.read("get", "sites", "-A", "-o", "name", *token) == f"site/{space.name}/{host}\n"
    assert len(json.loads(space.ctl("delete", "site", host, "-o", "json", *token))["items"]) == 3
    assert space.names() == ["backend/web"]


def test_deleting_a_site_leaves_no_route_unprotected(space):
    wildcard, single = f"*.{space.host}", f"a.{space.host}"
    space.ctl("expose", wildcard, space.web, "--tls", "--basic-auth", "ann", stdin="pw")
    space.ctl("expose", single, space.web)
    assert f"{single} would stay" in space.ctl("delete", "site", wildcard, "--yes", code=1)
    assert space.get(host=single).status == 401
    space.ctl("delete", "site", wildcard, single)
    assert space.names() == ["backend/web"]


@pytest.mark.parametrize("is_listed", [False, True])
def test_an_alias_finds_its_site_but_does_not_delete_it(space, is_listed):
    alias = f"www.{space.host}"
    space.expose(space.web)
    space.ctl("patch", "route", space.host, "-p", json.dumps({"spec": {"aliases": [alias]}}))
    if is_listed:
        space.expose("--site")
        space.nodes.apply(space.route("moved", alias, **MOVED))
    assert space.read("get", "site", alias, "-o", "name") == f"site/{space.host}\n"
    assert "is an alias" in space.ctl("delete", "site", alias, code=1)
    space.ctl("delete", "site", space.host)
    assert space.names() == ["backend/web"]


def test_a_site_without_routes_goes_with_its_backend(space):
    space.expose(space.web)
    space.ctl("delete", "route", space.host)
    space.ctl("delete", "site", space.host)
    assert space.names() == ["backend/web"]


def test_a_weaker_route_on_a_host_that_is_no_site_is_refused(space):
    space.nodes.apply(space.route("main", tls=EDGE, auth={"basic": {"users": "ann:{PLAIN}pw"}}))
    assert "--accept" in space.expose(space.web, "--path", "/api", code=1)
    space.expose(space.web, "--path", "/api", "--basic-auth", "bob", stdin="other")
    assert space.get("/api").status == 401
