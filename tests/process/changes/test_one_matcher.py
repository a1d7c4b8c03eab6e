"""A write that strict mode accepts opens no refused request, and explain names the route that serves.

A real node judges generated configurations, edits and requests. SKEIN_SEED=N runs one seed, SKEIN_LONG=1 runs many,
and `-s` prints how many edits got a warning. Every request goes to a loopback address of this test's node.
"""

import collections
import contextlib
import http.client
import os
import random
import socket
import ssl
from typing import Any, NamedTuple

import pytest

from support.api import ApiError
from support.site import Site
from support.size import sized
from support.wait import until
from support.x509 import issue

Specs = dict[str, dict[str, Any]]
HOST, SHADOWED, LISTENER = "a.example.test", "127.0.0.9", "side"
ROOT = issue("root")
EDGE = {"termination": "Edge", "insecure": "Allow"}
REQUIRED = {"policy": "Required", "ca": issue("clients", ROOT).document()["spec"]["chain"]}
MTLS = {**EDGE, "clientAuth": REQUIRED}
DENY = {"respond": {"status": 403}}
NO_HANDSHAKE = 0
REFUSED = (401, 403, NO_HANDSHAKE)
SEEDS = [int(os.environ["SKEIN_SEED"])] if "SKEIN_SEED" in os.environ else range(
    50 if os.environ.get("SKEIN_LONG") else 1)
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
TLS.check_hostname, TLS.verify_mode = False, ssl.CERT_NONE


class Request(NamedTuple):
    path: str = "/"
    method: str = "GET"
    headers: tuple[tuple[str, str], ...] = ()
    host: str = HOST
    scheme: str = "http"
    address: str = "127.0.0.1"
    client: str = "127.0.0.1"


def document(name: str, spec: dict[str, Any]) -> dict[str, Any]:
    """A route responds with its name, and has it as a label."""
    if name.startswith("policy"):
        return {"kind": "Policy", "spec": spec, "metadata": {"name": name, "labels": {"generated": "yes"}}}
    if name != LISTENER:
        spec = {"host": HOST, **spec, "respond": {"body": f"default/{name}", **spec.get("respond", {})}}
    return {"kind": "Listener" if name == LISTENER else "Route", "spec": spec,
            "metadata": {"name": name, "labels": {"generated": "yes", "name": name}}}


class MatcherSite(Site):
    """One node whose HTTP listener has a wildcard address."""

    writes = 0

    def start(self):
        node = self.owner
        node.start(extra=("--listen.https", f"127.0.0.1:{node.https_port}",
                          "--listen.http", f"0.0.0.0:{node.http_port}")).wait_ready()
        return self

    def write(self, specs: Specs) -> list[str]:
        """Replaces the configuration, and returns the objections of strict mode."""
        self.writes += 1
        marker = {"host": "marker.invalid", "respond": {"body": str(self.writes)}}
        items = [document(name, spec) for name, spec in {**specs, "marker": marker}.items()]
        response = self.api.call("POST", "/v1/apply?prune&namespace=*&selector=generated&strict", {"items": items})
        assert response.status in (200, 409), response.text
        if response.status == 409:
            self.api.apply(items, "?prune&namespace=*&selector=generated")
        until(lambda: self.send([Request(host="marker.invalid")]) == [(200, str(self.writes))], "the write is active")
        return [error["message"] for error in response.json()["errors"]] if response.status == 409 else []

    def port(self, request: Request) -> int:
        return self.owner.https_port if request.scheme == "https" else self.owner.http_port

    def send(self, requests: list[Request]) -> list[tuple[int, str]]:
        results = []
        connections: dict[tuple, Any] = {}
        with contextlib.ExitStack() as stack:
            for request in requests:
                key = request[3:]
                if key not in connections:
                    connections[key] = http.client.HTTPConnection(request.address, self.port(request))
                    stack.callback(connections[key].close)
                try:
                    results.append(self.exchange(connections[key], request) if connections[key] else (NO_HANDSHAKE, ""))
                except (ssl.SSLError, ConnectionError):
                    assert request.scheme == "https"
                    connections[key] = None
                    results.append((NO_HANDSHAKE, ""))
        return results

    def exchange(self, connection, request: Request) -> tuple[int, str]:
        if connection.sock is None:
            connection.sock = socket.create_connection((request.address, self.port(request)), 30, (request.client, 0))
            connection.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if request.scheme == "https":
                connection.sock = TLS.wrap_socket(connection.sock, server_hostname=request.host)
        connection.request(request.method, request.path, headers={"Host": request.host, **dict(request.headers)})
        response = connection.getresponse()
        return response.status, response.read().decode()

    def explain(self, request: Request) -> dict[str, Any]:
        return self.api.call("POST", "/v1/explain", {
            "url": f"{request.scheme}://{request.address}:{self.port(request)}{request.path}",
            "method": request.method, "client": request.client,
            "headers": [f"{name}: {value}" for name, value in (("Host", request.host), *request.headers)],
        }, expect=200).json()


@pytest.fixture(name="site", scope="module")
def fixture_site(module_site):
    return module_site(MatcherSite, size=1)


# ---- examples ----

def regex(path: str, **spec: Any) -> dict[str, Any]:
    return {"path": path, "pathType": "Regex", **spec}


def basic(user: str) -> dict[str, Any]:
    return {"auth": {"basic": {"users": f"{user}:{{PLAIN}}x\n"}}}


ADMIN = {"path": "/admin", **DENY}
TAKES, UNPROVED = "would take requests without the same spec.", "may lose protection: the node cannot prove"
SIDE = {"addresses": [SHADOWED]}
# The routes, the edit (None deletes), a request that it opens, and the warning. An open route for / is implied.
OPENING = {
    "expression": ({"a": regex("/admin(/.*)?", **DENY)}, {"a": regex("/admin/.*", **DENY)}, Request("/admin"), TAKES),
    "case": ({"a": regex("(?i)/admiN", **DENY)}, {"a": regex("/admiN", **DENY)}, Request("/ADMIN"), TAKES),
    "no-witness": ({"a": regex("/[a-z]", **DENY)}, {"a": regex("/[a-pr-z]", **DENY)}, Request("/q"), UNPROVED),
    "exact-methods": ({"a": {**ADMIN, "match": {"methods": ["PUT"]}}},
                      {"a": {**ADMIN, "match": {"methods": ["PUT"], "exactMethods": True}}},
                      Request("/admin", "put"), TAKES),
    "path-form": ({"a": regex("/a.b", pathForm="Decoded", **DENY)}, {"a": regex("/a.b", **DENY)}, Request("/a%20b"),
                  UNPROVED),
    "mtls": ({"a": {"path": "/a", "tls": MTLS}, "open": {"path": "/b", "tls": EDGE}}, {"a": None},
             Request("/b", scheme="https"), f"other routes of {HOST} would be served without the same spec.tls.client"),
    "plaintext": ({"a": {"path": "/a", "tls": {"termination": "Edge"}}}, {"a": None}, Request("/a"), "tls.insecure"),
    "other-users": ({"a": {"path": "/a", **basic("root")}, "open": basic("ann")}, {"a": None},
                    Request("/a", headers=(("Authorization", "Basic YW5uOng="),)), TAKES + "auth"),
    "client-address": ({"a": {"path": "/a", "allowFrom": ["10.0.0.0/8"]},
                        "open": {"allowFrom": ["10.0.0.0/8"], "clientAddress": {"trustedProxies": ["127.0.0.0/8"]}}},
                       {"a": None}, Request("/a", headers=(("X-Forwarded-For", "10.0.0.1"),)), TAKES + "clientAddress"),
    "spelling": ({"a": ADMIN, "open": regex("/(?!admin).*")}, {"a": None}, Request("//admin"), UNPROVED),
    "spelling-of-503": ({"a": ADMIN}, {"a": {**ADMIN, "respond": {"status": 503}}}, Request("//admin"), UNPROVED),
    "spelling-of-410": ({"a": ADMIN}, {"a": {**ADMIN, "respond": {"status": 410}}}, Request("//admin"), UNPROVED),
    "exact-path": ({"a": regex(".*php", **DENY), "open": {"path": "/a", "pathType": "Exact"}},
                   {"open": {"path": "/php", "pathType": "Exact"}}, Request("/php"), TAKES),
    "default-denial": ({"a": DENY, "open": {"match": {"methods": ["GET"]}}},
                       {"open": {"match": {"methods": ["GET", "PUT"]}}}, Request("/", "PUT"), TAKES),
    "new-listener": ({"a": ADMIN}, {LISTENER: SIDE, "open": {"listeners": ["http", LISTENER]}},
                     Request("/admin", address=SHADOWED), TAKES),
    "deleted-listener": ({LISTENER: SIDE, "a": {**ADMIN, "listeners": [LISTENER]}}, {LISTENER: None, "a": None},
                         Request("/admin", address=SHADOWED), TAKES),
}
GUARDED = {"open": {}, "a": regex("/admin(/.*)?", **DENY), "b": {"path": "/staff", **basic("ann")},
           "c": regex("/img/[0-9]+")}
EVERYDAY = [
    {"new": {"path": "/shop"}}, {"new": {"path": "/staffroom"}}, {"new": regex("/api/v[0-9]+/(a|b)")}, {"c": None},
    {"c": regex("/img/.*")}, {"new": {"match": {"headers": [{"name": "X-Canary", "value": "1"}]}}},
    {"a": {**GUARDED["a"], "priority": 3}}, {"a": None, "renamed": GUARDED["a"]},
    {"b": {**GUARDED["b"], "pathType": "StringPrefix"}}, {"new": {"path": "/staff/x", **basic("root")}},
    {"new": {"host": "*.example.test"}}, {"new": regex(r".*\.env", **DENY)},
]


def edited(specs: dict[str, Any], edit: dict[str, Any]) -> dict[str, Any]:
    return {name: spec for name, spec in {**specs, **edit}.items() if spec is not None}


@pytest.mark.parametrize("name", OPENING)
def test_an_edit_that_opens_a_request_warns(site, name):
    specs, edit, request, text = OPENING[name]
    specs = {**specs, "open": specs.get("open", {})}
    site.write({})
    site.write(specs)
    assert site.send([request])[0][0] != 200
    warnings = site.write(edited(specs, edit))
    assert site.send([request]) == [(200, "default/open")]
    assert any(text in line for line in warnings), warnings


@pytest.mark.parametrize("specs, edit, text", [
    ({"a": {"path": "/a", "waf": {"backend": "w", "level": 2}}, "b": {"waf": {"backend": "w"}}}, {"a": None},
     TAKES + "waf.level"),
    ({LISTENER: {**SIDE, "allowPeers": ["10.0.0.0/8"]}}, {LISTENER: None}, "a listener that allows more peers"),
    (*({"a": {"tls": {**EDGE, "clientAuth": {**REQUIRED, "subjectPattern": pattern}}}}
       for pattern in ("^CN=a$", "^CN=.$")), "another subjectPattern"),
], ids=["waf", "peers", "subjects"])
def test_weaker_settings_warn(site, specs, edit, text):
    site.write(specs)
    (warning,) = site.write(edited(specs, edit))
    assert text in warning


def test_everyday_edits_beside_protected_routes_are_silent(site):
    for edit in EVERYDAY:
        site.write(GUARDED)
        assert site.write(edited(GUARDED, edit)) == [], edit


def test_an_exact_path_that_a_protecting_expression_misses_is_silent(site):
    specs = {"a": regex(r".*\.php", **DENY)}
    site.write(specs)
    assert site.write({**specs, "health": {"path": "/healthz", "pathType": "Exact"}}) == []


@pytest.mark.parametrize("guard", [ADMIN, regex("(?i)/(admin|staff)(/.*)?", **DENY)], ids=["prefix", "expression"])
def test_an_expression_warns_only_if_it_can_match_a_protected_path(site, guard):
    def warnings(pattern, **spec):
        return site.api.apply(document("new", regex(pattern, priority=1, **spec)), "?dryRun").json().get("warnings")

    site.write({"a": guard})
    for pattern in ("/(img|css)/.*", "/img/.*|/css/.*", "(?i)/(?:api|assets)/.+", "/[a-z]{2}/.*", r"(/v\d+)?/users",
                    r"/(favicon\.ico|robots\.txt)", "/admins+", "/(?<id>[0-9]+)", "(?i)/(?!admin|staff).*"):
        assert not warnings(pattern), pattern
    for pattern in ("/(img|admin)/.*", "/img/.*|/admin", "(?i)/(IMG|ADMIN)", "/[a-z]{2,}/.*", "(/img)?/.*[.]png",
                    r"/\x61dmin/q", "/(img|)admin", "/(?!admin/a).*"):
        assert warnings(pattern), pattern
    assert not warnings("/(img|css)/.*", pathForm="Raw") and warnings("/(img|%61dmin)/.*", pathForm="Raw")
    for pattern, opens in (("/(img|css)/.*", False), ("/[^aAsS].*", True)):
        site.write({"a": guard, "open": regex(pattern)})
        assert bool(site.write({"open": regex(pattern)})) == opens == (site.send([Request("//admin")])[0][0] == 200)


def test_a_listener_that_shadows_the_nodes_own(site):
    request = Request(address=SHADOWED)
    site.write({"open": {}})
    (warning,) = site.write({"open": {}, LISTENER: SIDE})
    assert "traffic stops for 2 routes: Listener side would take an address" in warning
    assert site.send([request])[0][0] == site.explain(request)["status"] == 404
    assert "Listener side takes them and has no route for this host" in site.owner.ctl("explain", HOST).stdout
    assert f"takes {SHADOWED}:{site.port(request)} from listener http" in site.api.call("GET", "/v1/listeners").text


def test_status_knows_which_route_takes_an_oidc_callback(site):
    login = {"auth": {"oidc": {"issuer": f"http://127.0.0.1:{site.owner.http_port}", "clientId": "a",
                               "emailDomains": ["*"],
                               "clientSecret": "", "callbackPath": "/app/back"}}}
    for specs, is_lost in (({"a": regex("/app/.*", **login)}, False),
                           ({"a": {"path": "/app", **login}, "b": regex(".*/back")}, True)):
        site.write(specs)
        assert ("may not match" in site.api.call("GET", "/v1/namespaces/default/routes/a").text) == is_lost


@pytest.mark.long
def test_ten_thousand_harmless_edits_are_silent(site):
    def hosts(priority: int) -> Specs:
        return {f"{name}{i}": {"host": f"h{i}.test", **spec, "priority": priority}
                for i in range(4990) for name, spec in (("open", {}), ("admin", ADMIN))}

    site.write(hosts(1))
    assert site.write(hosts(2)) == []
    site.write({})


@pytest.mark.scale
def test_a_large_host_is_checked_or_reported(site):
    specs = {"open": {}, **{f"r{i}": regex(f"/p{i}/.*", **DENY) for i in range(sized(200, 1000))}}
    site.write(specs)
    assert site.write({**specs, "new": regex("/new/.*")}) == []
    slow = [document(f"s{i}", regex(f"(/|p|[0-9]|.?)*(.*)*{i}!")) for i in range(300)]
    assert "too many paths to check" in site.api.apply(slow, "?strict", expect=409).text
    site.write({})


@pytest.mark.scale
def test_distinct_paths_of_a_large_host_are_not_compared_in_pairs(site):
    """Long paths count much, so all pairs would be beyond the limit of the check."""
    def denials(letter: str) -> Specs:
        return {f"r{i}": {"path": f"/{letter}{i}/{'x' * 1000}", **DENY} for i in range(1200)}

    site.write(denials("p"))
    moved = [document(name, spec) for name, spec in denials("q").items()]
    hole = document("hole", {"path": "/p700"})
    (warning,) = site.api.apply([*moved, hole], "?dryRun").json()["warnings"]
    assert "default/r700" in warning and "default/hole" in warning
    site.write({})


def test_the_limit_of_the_check_is_a_count(site):
    """The expression needs thousands of steps to miss each path, and its length makes them count much."""
    costly = document("costly", regex("/(a|aa)*(b|" + "c" * 900 + ")", priority=1))

    def warnings(count):
        site.write({f"r{i}": {"path": f"/{'a' * 15}-{i:03}", "pathType": "Exact", **DENY} for i in range(count)})
        return site.api.apply(costly, "?dryRun").json().get("warnings", [])

    assert warnings(16) == []
    assert "too many paths to check" in " ".join(warnings(17))
    site.write({})


# ---- generated cases ----

LITERALS = ["/", "/", "/admin", "/admin", "/admin/x", "/adm", "/api", "/api/v1", "/Admin", "/a.php"]
EXPRESSIONS = {  # with paths that they match
    "/admin(/.*)?": ["/admin"], "/admin/.*": ["/admin/"], "(?i)/admin(/.*)?": ["/aDmin"], "/admins?": ["/admins"],
    r".*\.php": ["/a.php", "/admin/a.php"], "/api/v[0-9]+": ["/api/v17"], "/api/v[1-6]": ["/api/v1"], "/.*": ["/x"],
    "/api|/admin": ["/api", "/admin"], "^/(api|adm).*$": ["/adm"], "/(?!admin).*": ["/api"], "/[^/]+/x": ["/api/x"],
    "/(img|css)/.*": ["/img/a.php"], "(/v1)?/(api|admin)/x": ["/admin/x"], "/[^a].*": ["/Admin", "//admin"],
}
HOSTS = [HOST] * 8 + ["b.example.test", "*.example.test", "**.test", "*"]
CLIENTS = ["127.0.0.1", "127.0.1.1", "127.0.1.200"]
NETWORKS = [["127.0.1.0/24"], ["127.0.1.128/25"], ["127.0.0.0/16"], ["127.0.0.1/32", "127.0.1.0/25"]]
VALUES = [{"value": "a"}, {"value": "ab"}, {"value": "a", "ignoreCase": True}, {"type": "Present"},
          {"type": "Prefix", "value": "a"}, {"type": "Suffix", "value": "b"}, {"type": "Regex", "value": "a.+"}]
RESPELLINGS = [str, str, str, str, str.upper, str.title, "{}/".format, "{}/x".format, "{}x".format, "/{}".format,
               "{}/a.php".format, "{}%2Fx".format, "/api/..{}".format, "{};x".format,
               lambda path: path.replace("a", "%61", 1), lambda path: path[:-1] or "/"]


def draw_match(rng: random.Random, old: dict[str, Any]) -> dict[str, Any]:
    def condition(name: str) -> list[dict[str, Any]]:
        return [{"name": name, **rng.choice(VALUES), "invert": rng.random() < 0.3}]

    options: list[dict[str, Any]] = [
        {"methods": rng.sample(["GET", "PUT", "POST"], rng.randint(1, 2))}, {"clients": rng.choice(NETWORKS)},
        {"methods": old.get("methods", ["PUT"]), "exactMethods": not old.get("exactMethods")},
        {"headers": condition("X-K")}, {"query": condition("k")}, {"cookies": condition("k")},
        {"values": [{"name": "%{request.target}", "type": "Contains", "value": rng.choice(["x", "k=a"])}]},
        {"paths": [{"match": rng.choice(list(EXPRESSIONS))}]},
    ]
    return {**(old if rng.random() < 0.6 else {}), **rng.choice(options)}


def draw_field(rng: random.Random, kind: str, old: dict[str, Any]) -> dict[str, Any]:
    options: dict[str, list[dict[str, Any]]] = {
        "path": [regex(rng.choice(list(EXPRESSIONS))) for _ in range(2)] + [
            {"path": rng.choice(LITERALS), "pathType": name} for name in ("Prefix", "Prefix", "Exact", "StringPrefix")],
        "match": [{"match": draw_match(rng, old.get("match", {}))}] * 3 + [{"match": None}],
        "form": [{"pathForm": form} for form in ("Raw", "Decoded", None)],
        "priority": [{"priority": priority} for priority in (None, 1, 2)],
        "host": [{"host": host} for host in HOSTS[6:]] + [{"aliases": ["c.example.test"]}, {"aliases": None}],
        "listeners": [{"listeners": names} for names in (None, ["http"], [LISTENER], ["http", "https", LISTENER])],
        "tls": [{"tls": tls} for tls in (None, EDGE, EDGE, MTLS, {**EDGE, "insecure": "Redirect"})],
        "access": [{"respond": None, "auth": None, "allowFrom": None, "denyFrom": None, **access} for access in (
            {}, {}, {}, DENY, basic("ann"), {"allowFrom": NETWORKS[0]}, {"denyFrom": rng.choice(NETWORKS)})],
        "other": [{"timeouts": {"client": f"{rng.randint(5, 50)}s"}}],
    }
    spec = edited(old, rng.choice(options[kind]))
    if "respond" in spec and (spec["path"], spec["pathType"]) == ("/", "Prefix"):
        spec["pathType"] = "StringPrefix"  # a new route beside a default denial is silent on purpose
    return spec


def draw_route(rng: random.Random, uses_tls: bool) -> dict[str, Any]:
    spec: dict[str, Any] = {"host": rng.choice(HOSTS)}
    for kind, share in (("path", 1), ("access", 1), ("match", 0.4), ("form", 0.15), ("priority", 0.2),
                        ("listeners", 0.15), ("tls", uses_tls)):
        spec = draw_field(rng, kind, spec) if rng.random() < share else spec
    return spec


def draw_edit(rng: random.Random, specs: Specs, uses_tls: bool) -> Specs:
    kind = rng.choice("add add add delete delete rename listener path path path match match match form priority "
                      "host listeners tls access other".split())
    names = [name for name in specs if name != LISTENER]
    fresh = f"r{rng.getrandbits(24)}"
    if kind == "add" or not names:
        return {**specs, fresh: draw_route(rng, uses_tls)}
    name = rng.choice(names + 3 * [name for name in names if specs[name].keys() & {"respond", "auth", "allowFrom"}])
    if kind == "listener":
        return edited(specs, {LISTENER: None if LISTENER in specs else SIDE})
    if kind in ("delete", "rename"):
        return edited(specs, {name: None, fresh: specs[name] if kind == "rename" else None})
    return {**specs, name: draw_field(rng, kind, specs[name])}


def draw_requests(rng: random.Random, before: Specs, after: Specs) -> list[Request]:
    """Most requests derive from the routes that change."""
    both = [*before.items(), *after.items()]
    routes = [spec for name, spec in both if name != LISTENER
              for _ in range(1 if before.get(name) == after.get(name) else 6)]
    requests = []
    for spec in rng.choices(routes, k=80):
        source = rng.choice([spec, spec, rng.choice(routes)])["path"]
        value = rng.choice([None, None, "a", "a", "A", "ab", "b"])
        host = rng.choice([spec["host"], *spec.get("aliases", [])])
        tls = "tls" in spec and rng.random() < 0.5
        requests.append(Request(
            rng.choice(RESPELLINGS)(rng.choice(EXPRESSIONS.get(source, [source]))) + (f"?k={value}" if value else ""),
            rng.choice(["GET", "PUT", "POST", "put", "get"]),
            tuple(rng.sample([("X-K", value), ("Cookie", f"k={value}")], rng.randint(1, 2))) if value else (),
            rng.choice([HOST, "c.example.test", "x.test"]) if "*" in host else host, "https" if tls else "http",
            SHADOWED if LISTENER in dict(both) and not tls and rng.random() < 0.5 else "127.0.0.1",
            rng.choice(CLIENTS)))
    return requests


def wrong_explanations(site, requests: list[Request], results: list[tuple[int, str]]) -> list[Any]:
    wrong = []
    for request, (status, body) in zip(requests, results):
        explained = site.explain(request)
        if status != NO_HANDSHAKE and (explained.get("status") != status or
                                       (body.startswith("default/") and explained.get("route") != body)):
            wrong.append((request, status, body, explained))
    return wrong


@pytest.mark.parametrize("seed", SEEDS)
def test_generated_edits(site, seed):
    rng = random.Random(seed)
    counts: collections.Counter[str] = collections.Counter()
    silent, wrong = [], []
    for _ in range(sized(2, 10)):
        uses_tls = rng.random() < 0.3
        specs = {f"r{i}": draw_route(rng, uses_tls) for i in range(rng.randint(2, 6))}
        if rng.random() < 0.75:
            specs["root"] = {"host": rng.choice(HOSTS), "path": "/", "pathType": "Prefix"}
        site.write({})
        site.write(specs)
        for _ in range(6):
            after = draw_edit(rng, specs, uses_tls)
            while after == specs or rng.random() < 0.15:
                after = draw_edit(rng, after, uses_tls)
            requests = draw_requests(rng, specs, after)
            old = site.send(requests)
            warnings = site.write(after)
            new = site.send(requests)
            opened = [case for case in zip(requests, old, new) if case[1][0] in REFUSED and case[2][0] == 200]
            if opened and not warnings:
                silent.append((opened[0], specs, {name: after.get(name) for name in specs | after
                                                  if after.get(name) != specs.get(name)}))
            wrong += wrong_explanations(site, requests[:4], new)
            stops = any(a[0] == 200 and b[0] != 200 for a, b in zip(old, new))
            counts[("opens" if opened else "stops" if stops else "harmless") + (
                "-silent" if not warnings else "-unproved" if all("cannot prove" in line for line in warnings)
                else "-warned")] += 1
            specs = after
    print("\nedits:", dict(counts, misexplained=len(wrong)))
    assert not silent, str(silent[0])
    assert not wrong, str(wrong[0])
    assert counts["harmless-silent"] > counts["harmless-warned"] + counts["harmless-unproved"]


def draw_policy(rng: random.Random, routes: Specs) -> dict[str, Any]:
    names = ",".join(rng.sample(list(routes), rng.randint(1, len(routes))))
    hosts = {"hosts": [rng.choice(HOSTS)]} if rng.random() < 0.4 else {}
    fields = [basic("ann"), {"allowFrom": rng.choice(NETWORKS)}, {"denyFrom": rng.choice(NETWORKS)}, {"tls": MTLS},
              {"tls": {"termination": "Edge"}}, {"timeouts": {"client": "9s"}}]
    return {**hosts, "selector": f"name in ({names})", "route": rng.choice(fields)}


def write_unless_tied(site, specs: Specs) -> list[str] | None:
    """A node refuses Policies of which the broader one wins by its name."""
    try:
        return site.write(specs)
    except ApiError as error:
        if "its name sorts first" not in str(error):
            raise
        return None


@pytest.mark.parametrize("seed", SEEDS)
def test_generated_policy_edits(site, seed):
    rng = random.Random(seed)
    openings = 0
    for count in range(20):
        if openings and count >= sized(2, 8):
            break
        routes = {f"r{i}": draw_route(rng, rng.random() < 0.3) for i in range(rng.randint(2, 4))}
        routes["root"] = {"host": HOST, "path": "/", "pathType": "Prefix"}
        policies = {f"policy{i}": draw_policy(rng, routes) for i in range(3)}
        site.write({})
        if write_unless_tied(site, routes | policies) is None:
            continue
        for _ in range(5):
            before = routes | policies
            edited_routes = draw_edit(rng, routes, True) if rng.random() < 0.4 else routes
            requests = draw_requests(rng, routes, edited_routes)
            if edited_routes is routes or rng.random() < 0.3:
                policies = edited(policies, {f"policy{rng.randrange(3)}": rng.choice([None, draw_policy(rng, routes)])})
            routes = edited_routes
            old = site.send(requests)
            warnings = write_unless_tied(site, routes | policies)
            if warnings is None:
                break
            new = site.send(requests)
            opened = [case for case in zip(requests, old, new) if case[1][0] in REFUSED and case[2][0] == 200]
            assert warnings or not opened, str((opened[0], before, routes | policies))
            assert not wrong_explanations(site, requests[:4], new)
            openings += bool(opened)
    assert openings > 0
