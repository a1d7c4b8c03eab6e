"""Labels become routes that serve as Traefik's do, and whatever is not understood closes them and is reported."""

import base64

import pytest

from support.api import apply, policy, route
from support.client import request
from support.cluster import skeinctl
from support.docker_agent import Engine, middleware, traefik
from support.https import https
from support.ports import free_port
from support.problems import await_no_problem, await_problem, problems
from support.size import sized
from support.wait import until

ANN = {"Authorization": "Basic " + base64.b64encode(b"ann:secret").decode()}
DENY = middleware("deny", "ipallowlist", sourcerange="192.0.2.0/24")


def closed(fleet, container, says):
    return await_problem(fleet.node, "ContainerClosed", f"{fleet.namespace}/m1/{container}", says)


def test_a_labeled_container_is_served_and_others_are_not(fleet):
    engine, origin = fleet.machine(), fleet.origin("web")
    engine.run("db-1", {"traefik.http.routers.db.rule": f"Host(`db.{fleet.host}`)"}, origin.port)
    engine.run("web-1", traefik("web", f"Host(`{fleet.host}`)"), origin.port)
    assert fleet.await_status(200).text == "web\n"
    assert list(fleet.objects("routes")) == ["shop.web"]
    endpoint, = fleet.objects("endpoints").values()
    assert endpoint["spec"]["agent"] == "m1"


def test_a_container_gets_no_forwarded_header_of_a_stranger(fleet):
    fleet.machine().run("web-1", traefik("web", f"Host(`{fleet.host}`)"), fleet.origin("web", echoes=True).port)
    fleet.await_status(200)
    names = ("X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Forwarded-Prefix", "X-Real-Ip", "Forwarded")
    echo = fleet.node.get(fleet.host, "/", headers=dict.fromkeys(names, "forged")).text.lower()
    assert "forged" not in echo and "x-forwarded-for: 127.0.0.1\n" in echo, echo


def test_a_missing_grant_closes_only_its_container_and_names_the_command(make_fleet, shared):
    fleet = make_fleet(shared, grants=())
    fleet.stack.callback(fleet.delete_objects)
    granted, other = fleet.origin("web"), fleet.origin("other")
    fleet.node.api.grant(fleet.namespace, f"127.0.0.1:{granted.port}")
    engine = fleet.machine()
    engine.run("other-1", traefik("other", f"Host(`other.{fleet.host}`)"), other.port)
    engine.run("web-1", traefik("web", f"Host(`{fleet.host}`)"), granted.port)
    assert fleet.await_status(200).text == "web\n"
    closed(fleet, "other-1", f"skeinctl grant {fleet.namespace} '127.0.0.1:")
    assert fleet.node.ctl("grant", fleet.namespace, "127.0.0.1").returncode == 0
    assert fleet.await_status(200, host=f"other.{fleet.host}").text == "other\n"


def test_rules_priorities_and_paths(fleet):
    engine, web, api = fleet.machine(), fleet.origin("web"), fleet.origin("api", echoes=True)
    engine.run("web-1", traefik("web", f"Host(`{fleet.host}`) || Host(`www.{fleet.host}`)"), web.port)
    rule = f"Host(`{fleet.host}`) && (PathPrefix(`/api`) || Path(`/v1/ping`)) && !PathPrefix(`/api/private`)"
    engine.run("api-1", traefik("api", rule, middlewares="strip, tag")
               | middleware("strip", "stripprefix", prefixes="/api,/v1")
               | middleware("tag", "headers.customRequestHeaders", **{"X-Share": "100%"}), api.port)
    until(lambda: fleet.node.get(fleet.host, "/api").text != "web\n" and api.count, "/api is served")
    assert fleet.node.get(fleet.host, "/api/users?a=1").text.startswith("GET /users?a=1 ")
    echo = fleet.node.get(fleet.host, "/v1/ping").text.lower()
    assert echo.startswith("get /ping ") and "x-forwarded-prefix: /v1\n" in echo and "x-share: 100%\n" in echo
    for path in ("/", "/v1/ping/x", "/api/private/x", "/api/%70rivate"):
        assert fleet.node.get(fleet.host, path).text == "web\n", path
    assert fleet.node.get(f"www.{fleet.host}", "/api").text == "web\n"


def test_redirects_come_before_the_password(fleet):
    engine, origin = fleet.machine(), fleet.origin("web")
    engine.run("web-1", traefik("web", f"Host(`{fleet.host}`)", middlewares="again,secure,login")
               | traefik("www", f"Host(`www.{fleet.host}`, `bare.{fleet.host}`)", middlewares="bare")
               | middleware("again", "retry", attempts="3")
               | middleware("secure", "redirectscheme", scheme="https", permanent="true")
               | middleware("bare", "redirectregex", regex=r"^http://(?:www\.)?(.+)", replacement="http://${1}")
               | middleware("login", "basicauth", users="ann:{PLAIN}secret"), origin.port)
    assert fleet.await_status(308, "/a?b").headers["location"] == f"https://{fleet.host}/a?b"
    assert fleet.await_status(307, "/a?b", f"www.{fleet.host}").headers["location"] == f"http://{fleet.host}/a?b"
    fleet.await_status(200, "/a?b", f"bare.{fleet.host}")
    assert "has no effect with redirect" not in str(fleet.objects("routes"))


def test_passwords_and_forward_authentication(fleet):
    engine, origin = fleet.machine(), fleet.origin("web")
    judge = fleet.origin("judge", status=lambda path: 401 if path == "/verify" else 200)
    engine.run("sso-1", traefik("sso", f"Host(`sso.{fleet.host}`)")
               | middleware("sso", "forwardauth", address="http://sso:80/verify"), judge.port)
    engine.run("web-1", traefik("web", f"Host(`{fleet.host}`)", middlewares="login")
               | traefik("staff", f"Host(`staff.{fleet.host}`)", middlewares="sso@docker")
               | middleware("login", "basicauth", users="ann:{PLAIN}secret"), origin.port)
    fleet.await_status(401)
    fleet.await_status(200, headers=ANN)
    assert fleet.await_status(401, host=f"staff.{fleet.host}").text == "judge\n"
    await_problem(fleet.node, "ContainerExposed", f"{fleet.namespace}/m1/web-1", "port 80 is published")
    # The engine may give a port that it has chosen to another container.
    engine.run("loose", traefik("loose", f"Host(`loose.{fleet.host}`)", middlewares="login"), origin.port,
               is_port_fixed=False)
    engine.run("risky", traefik("risky", f"Host(`risky.{fleet.host}`)", middlewares="risky")
               | middleware("risky", "forwardauth", address="http://loose"), origin.port)
    await_problem(fleet.node, "ContainerExposed", f"{fleet.namespace}/m1/loose", "publish a fixed host port")
    fleet.await_status(200, host=f"loose.{fleet.host}", headers=ANN)
    closed(fleet, "risky", "publish a fixed host port")
    fleet.await_status(503, host=f"risky.{fleet.host}")


def test_a_new_password_applies_and_leaves_no_hash(fleet):
    engine = fleet.machine()
    engine.run("users-1", {"traefik.enable": "true"} | middleware("login", "basicauth", users="ann:{PLAIN}old"))
    engine.run("web-1", traefik("web", f"Host(`{fleet.host}`)", middlewares="login"), fleet.origin("web").port)
    fleet.await_status(401, headers=ANN)
    before = fleet.objects("routes")["shop.web"]["metadata"]["annotations"]
    new = engine.run("users-2", {"traefik.enable": "true"}
                     | middleware("login", "basicauth", users="ann:{PLAIN}secret"))
    fleet.await_status(200, headers=ANN)
    after = fleet.objects("routes")["shop.web"]["metadata"]["annotations"]
    assert after == before | {"skein.dev/users-from": new["Id"]}


def test_a_router_does_not_take_the_requests_of_a_protected_manifest(fleet):
    engine, origin = fleet.machine(), fleet.origin("web")

    def manifest(name, **fields):
        return route(name, f"{name}.{fleet.host}", "shop.web-shop", namespace=fleet.namespace,
                     **{"path": "/admin", **fields})

    def run(name, condition=""):
        engine.run(name, traefik(name, f"Host(`{name}.{fleet.host}`){condition}"), origin.port)

    lan = {"allowFrom": ["192.0.2.0/24"]}
    run("web")
    fleet.await_status(200, "/admin", f"web.{fleet.host}")
    selected = manifest("selected")
    selected["metadata"]["labels"] = {"staff": "yes"}
    apply(fleet.nodes, manifest("web", **lan), manifest("apart", **lan), selected,
          policy("staff", lan, fleet.namespace, selector="staff"),
          manifest("regex", path=".*/admin", pathType="Regex", **lan))
    run("regex", " && PathPrefix(`/app`)")
    fleet.await_status(503, "/app/admin", f"regex.{fleet.host}")
    fleet.await_status(403, "/admin", f"regex.{fleet.host}")
    run("selected")
    run("apart", " && !PathPrefix(`/admin`)")
    for name, status in (("web", 503), ("selected", 503), ("apart", 403)):
        fleet.await_status(200, "/", f"{name}.{fleet.host}")
        fleet.await_status(status, "/admin", f"{name}.{fleet.host}")
    priority = fleet.objects("routes")["shop.web"]["spec"]["priority"]
    closed(fleet, "web", f"give that Route a priority above {priority}")
    apply(fleet.nodes, manifest("web", priority=priority + 1, **lan))
    await_no_problem(fleet.node, "ContainerClosed", f"{fleet.namespace}/m1/web")
    fleet.await_status(403, "/admin", f"web.{fleet.host}")


def test_forward_authentication_asks_only_the_project_of_the_middleware(fleet):
    engine, origin, stranger = fleet.machine(), fleet.origin("web"), fleet.origin("stranger")

    def run(name, port, project, service=None, labels=(), **router):
        return engine.run(name, traefik(name, f"Host(`{name}.{fleet.host}`)", **router) | dict(labels), port, project,
                          service)

    gate = run("idp-gate", fleet.origin("judge", status=lambda path: 401).port, "idp", "gate",
               middleware("corp", "chain", middlewares="ask") | middleware("ask", "forwardauth", address="http://gate"))
    run("own", origin.port, "idp", labels=middleware("ask", "forwardauth", address="http://gate"), middlewares="ask")
    run("gate", stranger.port, "shop", labels=middleware("ask", "headers", framedeny="true"))
    run("guest", origin.port, "shop", middlewares="corp@docker")
    for name in ("guest", "own"):
        assert fleet.await_status(401, host=f"{name}.{fleet.host}").text == "judge\n"
    engine.remove(gate)
    closed(fleet, "own", "no container with traefik.enable has the name gate")
    fleet.await_status(503, host=f"own.{fleet.host}")
    assert stranger.count == origin.count == 0


def test_what_is_not_understood_closes_the_route(fleet):
    """Each case protects /admin of a host whose other paths are open."""
    router = "traefik.http.routers.NAME"
    cases = {
        "unknown": ({f"{router}.middlewares": "sso@file"}, "middlewares: the middleware sso is unknown"),
        "typo": ({f"{router}.midlewares": "sso"}, "midlewares: the label is not supported"),
        "section": ({"traefik.http.router.NAME.middlewares": "sso"}, "http.router.section.middlewares"),
        "mtls": ({f"{router}.tls.options": "mtls@file", f"{router}.entrypoints": "websecure"}, "tls.options"),
        "file": ({f"{router}.middlewares": "NAME", **middleware("NAME", "basicauth", usersfile="/u")}, "usersfile"),
        "range": ({f"{router}.middlewares": "NAME", **middleware("NAME", "ipallowlist", sourcerange="10.0.0.0/33")},
                  "allowFrom"),
        "internal": ({f"{router}.entrypoints": "web,lan"}, "entrypoints: the entry point lan is not mapped"),
        "matcher": ({f"{router}.rule": "Host(`HOST`) && PathPrefix(`/admin`) && Planet(`x`)"}, "Planet"),
        "hostless": ({f"{router}.rule": "PathPrefix(`/admin`)", f"{router}.middlewares": "sso"}, "middlewares"),
        "loop": ({f"{router}.middlewares": "NAME", **middleware("NAME", "chain", middlewares="NAME")}, "at most 64"),
    }
    engine, origin = fleet.machine(), fleet.origin("web")
    for name, (extra, _) in cases.items():
        labels = traefik(f"{name}-all", "Host(`HOST`)") | traefik("NAME", "Host(`HOST`) && PathPrefix(`/admin`)")
        labels |= extra
        engine.run(name, {key.replace("NAME", name): value.replace("NAME", name).replace("HOST", f"{name}.{fleet.host}")
                          for key, value in labels.items()}, origin.port)
    for name, (_, says) in cases.items():
        closed(fleet, name, says)
        if name != "mtls":  # its router serves only TLS
            fleet.await_status(503, "/admin/x", f"{name}.{fleet.host}")
    assert origin.count == 0
    assert fleet.objects("routes")["shop.mtls.tls"]["spec"]["respond"]["status"] == 503
    fleet.await_status(200, "/", f"unknown.{fleet.host}")
    assert f"{fleet.namespace}/m1/typo" in fleet.node.ctl("problems").stdout


def test_an_access_rule_without_a_host_closes_its_service(fleet):
    engine = fleet.machine()
    engine.run("web-1", traefik("web", f"Host(`{fleet.host}`)")
               | {"traefik.http.services.web.loadbalancer.server.port": "80"}, fleet.origin("web").port)
    fleet.await_status(200, "/admin")
    engine.run("gate-1", traefik("gate", "PathPrefix(`/admin`)", service="web", middlewares="sso", priority="99"))
    closed(fleet, "web-1", "another router restricts the same service")
    fleet.await_status(503, "/admin")


def test_a_middleware_of_another_provider_is_a_policy(fleet):
    engine, origin = fleet.machine(), fleet.origin("web")
    engine.run("web-1", traefik("web", f"Host(`{fleet.host}`)", middlewares="office@file"), origin.port)
    closed(fleet, "web-1", "create the Policy office with the selector middleware.skein.dev/office")
    apply(fleet.nodes, policy("office", {"allowFrom": ["192.0.2.0/24"]}, fleet.namespace,
                              selector="middleware.skein.dev/office"))
    fleet.await_status(403)
    await_no_problem(fleet.node, "ContainerClosed", f"{fleet.namespace}/m1/web-1")
    engine.run("two-1", traefik("two", f"Host(`two.{fleet.host}`)", middlewares="office@file,all")
               | middleware("all", "ipallowlist", sourcerange="0.0.0.0/0"), origin.port)
    closed(fleet, "two-1", "two middlewares set allowFrom")
    fleet.await_status(503, host=f"two.{fleet.host}")
    lan = engine.run("lan-1", traefik("lan", "Host(`lan.invalid`)")
                     | middleware("lan", "ipallowlist", sourcerange="192.0.2.0/24"), origin.port)
    for name in ("office", "lan"):
        engine.run(name, traefik(f"to-{name}", f"Host(`{name}.{fleet.host}`)", middlewares=name), origin.port)
        fleet.await_status(403, host=f"{name}.{fleet.host}")
    engine.run("unrelated", {"traefik.enable": "true"} | middleware("office", "headers", framedeny="true")
               | middleware("lan", "headers", framedeny="true"), origin.port, project="other")
    engine.remove(lan)
    closed(fleet, "office", "both a Policy and the container unrelated define office")
    closed(fleet, "lan", "the project no longer defines the middleware lan")
    for name in ("office", "lan"):
        fleet.await_status(503, host=f"{name}.{fleet.host}")
    assert origin.count == 0


def test_the_native_label_and_a_refused_change(fleet):
    engine, origin = fleet.machine(), fleet.origin("web")
    engine.run("web-1", {"skein.route": f"{{host: {fleet.host}, port: 80}}"}, origin.port)
    fleet.await_status(200)
    engine.run("web-2", {"skein.route": f"{{host: {fleet.host}, alowFrom: [192.0.2.0/24]}}"}, fleet.origin("2").port)
    closed(fleet, "web-2", "alowFrom")
    fleet.await_status(503)
    engine.run("web-3", {"skein.route": f"{{host: {fleet.host}}}"}, fleet.origin("3").port)
    fleet.await_status(200)
    # Only a node can find this error, and the previous, open Route must not remain.
    engine.run("web-4", {"skein.route": f"{{host: {fleet.host}, allowFrom: ['list:absent']}}"}, fleet.origin("4").port)
    closed(fleet, "web-4", "absent")
    fleet.await_status(503)


def test_tls_tcp_and_a_redirecting_entry_point(make_fleet, make_cluster):
    cluster = make_cluster(1)
    node, port = cluster[0], free_port()
    node.https_port = free_port()
    node.start(extra=["--listen.https", f"127.0.0.1:{node.https_port}"])
    node.wait_ready()
    fleet = make_fleet(cluster)
    engine = fleet.machine("--entrypoint", "old=redirect", "--entrypoint", f"db=tcp:{port}")
    engine.run("web-1", traefik("web", f"Host(`{fleet.host}`)", "websecure", tls="true")
               | traefik("acme", f"Host(`acme.{fleet.host}`)", "websecure", tls_certresolver="ca")
               | {"traefik.tcp.routers.db.rule": "HostSNI(`*`)", "traefik.tcp.routers.db.entrypoints": "db",
                  "traefik.tcp.routers.raw.rule": f"HostSNI(`raw.{fleet.host}`)", "traefik.port": "80",
                  "traefik.tcp.routers.raw.entrypoints": "websecure",
                  "traefik.tcp.routers.raw.tls.passthrough": "true"},
               fleet.origin("web").port)
    assert fleet.await_status(308).headers["location"].startswith(f"https://{fleet.host}")
    assert https(node, fleet.host).text == "web\n"
    until(lambda: request(port, "GET", "/", host=node.tcp_host).text == "web\n", "the TCP port serves")
    assert fleet.objects("routes")["shop.raw.tcp"]["spec"]["tls"]["termination"] == "Passthrough"
    await_problem(node, "ContainerLabelIgnored", f"{fleet.namespace}/m1/web-1", "traefik.port")
    assert fleet.objects("routes")["shop.acme.tls"]["spec"]["tls"]["acme"]
    assert not problems(node, "ContainerExposed") and not problems(node, "ContainerClosed")
    # A router without tls has an access rule, beside a TLS router that is wider, has other rules, or is its twin.
    origin, admin = fleet.origin("app"), "Host(`HOST`) && PathPrefix(`/admin`)"
    cases = {"wider": ("Host(`HOST`)", "", 403), "rival": ("Host(`HOST`)", "login", 503), "twin": (admin, "", 503),
             "pair": (admin, "login", 401)}
    for name, (rule, middlewares, _) in cases.items():
        labels = (traefik(f"{name}-1", rule, "websecure", tls="true", middlewares=middlewares)
                  | traefik(f"{name}-2", admin, "web,websecure", middlewares="deny") | DENY
                  | middleware("login", "basicauth", users="ann:{PLAIN}secret"))
        engine.run(name, {key: value.replace("HOST", f"{name}.{fleet.host}") for key, value in labels.items()},
                   origin.port)
    for name, (_, _, status) in cases.items():
        until(lambda name=name, status=status: https(node, f"{name}.{fleet.host}", "/admin").status == status, name)
    closed(fleet, "rival", "compete on HTTPS with the router rival-1")
    assert origin.count == 0 and https(node, f"wider.{fleet.host}").status == 200


def test_the_plaintext_router_of_a_pair_stays_off_https(fleet):
    rule = f"Host(`{fleet.host}`)"
    fleet.machine().run("web-1", traefik("a", rule, "web,websecure", middlewares="secure")
                        | traefik("b", rule, "web,websecure", tls="true", middlewares="login")
                        | traefik("c", f"Host(`c.{fleet.host}`)", tls="yes")
                        | middleware("secure", "redirectscheme", scheme="https")
                        | middleware("login", "basicauth", users="ann:{PLAIN}secret"), fleet.origin("web").port)
    fleet.await_status(307)
    fleet.await_status(503, host=f"c.{fleet.host}")
    assert [name for name, route in fleet.objects("routes").items() if "tls" in route["spec"]] == ["shop.b.tls"]


def test_many_containers(fleet):
    engine, origin, count = Engine(), fleet.origin("web"), sized(40, 400)
    for number in range(count):
        engine.run(f"web{number}x", traefik(f"web{number}", f"Host(`{number}.{fleet.host}`)"), origin.port)
    fleet.machine(engine=engine)
    until(lambda: len(fleet.objects("endpoints")) == count, "all are written", 60)
    fleet.await_status(200, host=f"{count - 1}.{fleet.host}")
    for container in list(engine.containers.values()):
        engine.event(container, "kill", signal="15")
    until(lambda: all(item["spec"].get("state") == "Disabled" for item in fleet.objects("endpoints").values()),
          "all are drained", 15)


def test_addresses_are_never_guessed(fleet):
    engine = fleet.machine("--routed-network", "a", "--routed-network", "b")
    both = {"a": "127.0.0.2", "b": "127.0.0.3", "bridge": "127.0.0.4"}
    engine.run("chosen", traefik("chosen", f"Host(`1.{fleet.host}`)") | {"traefik.docker.network": "b"}, networks=both)
    engine.run("several", traefik("several", f"Host(`2.{fleet.host}`)"), networks=both)
    engine.run("bridged", traefik("bridged", f"Host(`3.{fleet.host}`)"), networks={"bridge": "127.0.0.4"})
    engine.run("six", traefik("six", f"Host(`4.{fleet.host}`)"), networks={"a": "0:0::1"})
    closed(fleet, "several", "has 2 networks")
    closed(fleet, "bridged", "cannot reach port 80; publish it")
    until(lambda: list(fleet.objects("endpoints")) == ["shop.chosen-shop/127.0.0.3:80", "shop.six-shop/[::1]:80"],
          "only two containers have an endpoint")


def test_bridge_addresses_need_a_single_node(make_fleet, make_cluster):
    cluster = make_cluster(2)
    cluster[0].start()
    cluster[0].wait_ready()
    fleet = make_fleet([cluster[0]])
    engine, origin = fleet.machine(address=()), fleet.origin("web")
    engine.run("web-1", traefik("web", f"Host(`{fleet.host}`)")
               | {"traefik.http.services.web.loadbalancer.server.port": str(origin.port)}, networks={"n": "127.0.0.1"})
    fleet.await_status(200)
    cluster[1].start([cluster[0].gossip_address])
    cluster.wait_members()
    fleet.agents[0].stop()
    fleet.agents[0].start()
    closed(fleet, "web-1", "the cluster has several nodes")
    until(lambda: not fleet.objects("endpoints"), "the endpoint is removed")


@pytest.mark.parametrize("arguments, says", [
    (["--entrypoint", "web=htp"], "expected NAME=http"),
    (["--entrypoint", "db=tcp"], "NAME=tcp:PORT"),
    (["--machine-address", "10.0.0.1:80"], "without a port"),
    (["--machine", "A_b"], "--machine"),
    (["--linger", "0s"], "from 1s"),
    (["--engine", "ssh://host"], "expected unix:///"),
    (["-s", "https://node.invalid:7980"], "needs --machine-address or --routed-network"),
    (["--machine-address", "127.0.0.1", "--token", "x", "-s", "http://127.0.0.1:1,http://node.invalid"],
     "in plaintext"),
])
def test_wrong_options(arguments, says, tmp_path):
    result = skeinctl("docker", "--machine", "m1", *arguments,
                      env={"DOCKER_HOST": f"unix://{tmp_path}/none", "SKEIN_SERVER": f"unix://{tmp_path}/node"})
    assert result.returncode == 2 and says in result.stderr, result.stderr


def test_no_access_rule_is_lost_to_a_wider_router(fleet):
    engine, origin = fleet.machine(), fleet.origin("web")

    def run(name, labels):
        engine.run(name, traefik(name, f"Host(`{name}.{fleet.host}`)") | labels, origin.port)

    run("case", {"traefik.http.routers.CASE.middlewares": "deny", **DENY})
    run("lost", traefik("admin", f"Host(`lost.{fleet.host}`) && PathPrefix(`/admin`)", "wbe", middlewares="deny")
        | traefik("harmless", f"Host(`lost.{fleet.host}`) && PathPrefix(`/other`)", "wbe") | DENY)
    run("native", {"skein.route": f"{{host: native.{fleet.host}, path: /admin, allowFrom: [192.0.2.0/24]}}"})
    run("long", {"skein.route": f"{{host: long.{fleet.host}, path: /admin, allowFrom: [192.0.2.0/24]}}"}
        | traefik("long", f"Host(`long.{fleet.host}`) || Host(`www.long.{fleet.host}`)"))
    engine.run("alias", {"skein.route": f"{{host: alias.{fleet.host}, aliases: [{'w' * 60}.alias.{fleet.host}]}}"},
               origin.port)
    engine.run("guard", traefik("guard", f"Host(`alias.{fleet.host}`) && PathPrefix(`/admin`)", middlewares="deny")
               | DENY, origin.port)
    run("typo", {"skein.route": f"{{host: 'bad host', aliases: [typo.{fleet.host}, TYPO.{fleet.host}, '!'], "
                                "listeners: [http, http], priority: 2000000, path: /admin, allowFrom: [192.0.2.0/24]}"})
    engine.run("plain", {"skein.route": f"{{host: plain.{fleet.host}}}"}, origin.port)
    for name in ("alias", "plain"):
        fleet.await_status(200, "/other", f"{name}.{fleet.host}")
    apply(fleet.nodes, route("by-hand", f"plain.{fleet.host}", "shop.plain.route", namespace=fleet.namespace,
                             path="/admin", allowFrom=["192.0.2.0/24"]))
    for name, status in (("case", 403), ("lost", 503), ("native", 403), ("long", 403), ("alias", 403), ("plain", 403),
                         ("typo", 503)):
        fleet.await_status(status, "/admin", f"{name}.{fleet.host}")
    for name in ("lost", "native", "long", "typo"):
        fleet.await_status(200, "/other", f"{name}.{fleet.host}")


def test_native_routes_keep_their_order_and_report_labels_that_are_off(fleet):
    engine, origin = fleet.machine(), fleet.origin("web")
    for name, fields in {"prefix": "path: /a/long/path, respond: {status: 201}",
                         "regex": "path: '/a.*x', pathType: Regex, respond: {status: 202}",
                         "exact": "path: /ax, pathType: Exact, respond: {status: 203}",
                         "root": f"aliases: [{'w' * 60}.{fleet.host}]"}.items():
        engine.run(name, {"skein.route": f"{{host: {fleet.host}, {fields}}}", "traefik.enable": "false",
                          "traefik.http.routers.old.rule": "Host(`old`)"}, origin.port)
    for path, status in {"/": 200, "/a/long/path": 201, "/a/long/path/x": 202, "/ax": 203}.items():
        fleet.await_status(status, path)
    await_problem(fleet.node, "ContainerLabelIgnored", f"{fleet.namespace}/m1/root", "without traefik.enable=true")
    engine.run("off", {"skein.route": f"{{host: off.{fleet.host}}}", "traefik.http.routers.off.middlewares": "sso"},
               origin.port)
    closed(fleet, "off", "needs traefik.enable=true")
    fleet.await_status(503, host=f"off.{fleet.host}")


def test_the_policy_of_an_entry_point_applies_together_with_middlewares(fleet):
    engine, origin = fleet.machine(), fleet.origin("web")
    apply(fleet.nodes, policy("web", {"allowFrom": ["192.0.2.0/24", "10.0.0.0/8"]}, fleet.namespace,
                              selector="entrypoint.skein.dev/web"))
    for name, networks in (("both", "127.0.0.0/8,10.1.0.0/16"), ("disjoint", "127.0.0.0/8")):
        engine.run(name, traefik(name, f"Host(`{name}.{fleet.host}`)", middlewares=name)
                   | middleware(name, "ipallowlist", sourcerange=networks), origin.port)
    fleet.await_status(403, host=f"both.{fleet.host}")
    assert fleet.objects("routes")["shop.both"]["spec"]["allowFrom"] == ["10.1.0.0/16"]
    closed(fleet, "disjoint", "the Policy of an entry point sets allowFrom")
    fleet.await_status(503, host=f"disjoint.{fleet.host}")


def test_an_enforced_policy_closes_only_the_router_that_would_weaken_it(fleet):
    engine, origin = fleet.machine(), fleet.origin("web")
    apply(fleet.nodes, policy("lan", {"allowFrom": ["192.0.2.0/24"]}, fleet.namespace, hosts=[fleet.host],
                              enforced=True))
    engine.run("wide", traefik("wide", f"Host(`{fleet.host}`)", middlewares="all")
               | middleware("all", "ipallowlist", sourcerange="0.0.0.0/0"), origin.port)
    engine.run("other", traefik("other", f"Host(`other.{fleet.host}`)"), origin.port)
    closed(fleet, "wide", "enforced")
    fleet.await_status(200, host=f"other.{fleet.host}")
    fleet.await_status(403)


def test_a_container_in_the_network_of_another(fleet):
    engine = Engine()
    owner = engine.run("vpn", {}, fleet.origin("first").port)
    side = engine.run("side", traefik("side", f"Host(`{fleet.host}`)", middlewares="ok"))
    side["HostConfig"]["NetworkMode"] = f"container:{owner['Id']}"
    engine.run("rules", traefik("rules", f"Host(`rules.{fleet.host}`)")
               | {"traefik.http.routers.rulse.middlewares": "typo"}
               | middleware("typo", "ipallowlist", sourcerange="192.0.2.0/24")
               | middleware("ok", "ipallowlist", sourcerange="127.0.0.0/8"), fleet.origin("rules").port)
    fleet.machine(engine=engine)
    assert fleet.await_status(200).text == "first\n"
    owner["NetworkSettings"]["Ports"]["80/tcp"][0]["HostPort"] = str(fleet.origin("second").port)
    engine.event(owner, "start")
    until(lambda: fleet.node.get(fleet.host).text == "second\n", "the endpoint follows the owner")
    await_problem(fleet.node, "ContainerLabelIgnored", f"{fleet.namespace}/m1/rules", "middlewares.typo: no router")
    assert "is unknown" not in fleet.agents[0].log()


def test_no_label_makes_a_socket_endpoint(fleet, tmp_path):
    engine, origin, path = fleet.machine(), fleet.origin("web"), tmp_path / "app.sock"
    cases = {"port": {"traefik.http.services.port.loadbalancer.server.port": f"unix:{path}"},
             "url": {"traefik.http.services.url.loadbalancer.server.url": f"unix:{path}"}}
    for name, address in {"auth": f"unix:{path}", "scheme": f"http://unix:{path}"}.items():
        cases[name] = {f"traefik.http.routers.{name}.middlewares": name,
                       **middleware(name, "forwardauth", address=address)}
    for name, labels in cases.items():
        engine.run(name, traefik(name, f"Host(`{name}.{fleet.host}`)") | labels, origin.port)
    native = {"own-port": f"port: 'unix:{path}'", "own-to": f"to: [{{backend: 'unix:{path}'}}]",
              "own-list": f"endpoints: [{{address: 'unix:{path}'}}]"}
    for name, fields in native.items():
        engine.run(name, {"skein.route": f"{{host: {name}.{fleet.host}, {fields}}}"}, origin.port)
    for name in (*cases, *native):
        closed(fleet, name, "")
    assert not [name for name in fleet.objects("endpoints") if "unix:" in name]


def test_a_rate_counts_on_each_node_as_in_traefik(fleet):
    engine, origin = fleet.machine(), fleet.origin("web")
    engine.run("web-1", traefik("web", f"Host(`{fleet.host}`)", middlewares="slow")
               | middleware("slow", "ratelimit", average="1000", burst="1000"), origin.port)
    fleet.await_status(200)
    assert [limit["scope"] for limit in fleet.objects("routes")["shop.web"]["spec"]["rateLimits"]] == ["Node"]
