"""What an import does with Ingresses of other controllers, and with annotations, fields and kinds that it lacks."""

import json

import pytest

from support.import_kube import (GATEWAY, IngressSite, http_route, http_rule, ingress, openshift, resource, run,
                                 service, specs)

ALB = "alb.ingress.kubernetes.io/"
NGINX = "nginx.ingress.kubernetes.io/"
TRAEFIK = "traefik.ingress.kubernetes.io/"
PUBLIC = {ALB + "scheme": "internet-facing"}
SPECIFIC = "ImplementationSpecific"


def served(class_name, annotations=None, paths=(("/", "Prefix", "a"),), host="a.test", name=None, **spec):
    item = ingress(name or host, host, ingressClassName=class_name, **spec)
    item["metadata"]["annotations"] = annotations
    item["spec"]["rules"][0]["http"]["paths"] = [
        {"path": path, "pathType": kind, "backend": {"service": {"name": to, "port": (
            {"number": 80} if to in "ab" else {"name": "use-annotation"})}}} for path, kind, to in paths]
    return item


def annotated(item, annotations):
    return {**item, "metadata": {**item["metadata"], "annotations": annotations}}


def grouped(name, order, host, path="/", to="a", annotations=None):
    group = {**PUBLIC, ALB + "group.name": "g", ALB + "group.order": str(order)}
    return served("alb", {**group, **(annotations or {})}, [(path, "Prefix", to)], host, name)


def middlewares(**configs):
    """The annotation, and the objects that it names."""
    return {TRAEFIK + "router.middlewares": ",".join(f"default-m-{key.lower()}@kubernetescrd" for key in configs)}, [
        resource("traefik.io/v1alpha1", "Middleware", f"m-{key.lower()}", {key: value})
        for key, value in configs.items()]


def behind(path="/", host="a.test", **configs):
    annotations, objects = middlewares(**configs)
    return [served("traefik", annotations, [(path, "Prefix", "a")], host), *objects]


def test_paths_and_redirects_follow_the_controller(make_site):
    site = make_site(IngressSite, workers=1)
    tls = [{"hosts": ["other.test"]}]
    to_https = {"Type": "redirect", "RedirectConfig": {"Protocol": "HTTPS", "Port": "443", "StatusCode": "HTTP_301"}}
    gone = {"type": "fixed-response", "fixedResponseConfig": {"statusCode": "410", "messageBody": "gone"}}
    both = {**PUBLIC, ALB + "listen-ports": '[{"HTTP": 80}, {"HTTPS": 443}]'}
    sources = {
        "alb": ({**PUBLIC, ALB + "actions.gone": json.dumps(gone)}, [
            ("/img/*.p?g", SPECIFIC, "b"), ("/one", SPECIFIC, "b"), ("/gone", "Prefix", "gone"), ("/*", SPECIFIC, "a"),
            ("/late/*", SPECIFIC, "b")]),
        "alb-action": ({**both, ALB + "actions.up": json.dumps(to_https)},
                       [("/*", SPECIFIC, "up"), ("/*", SPECIFIC, "a")]),
        "alb-redirect": ({**both, ALB + "ssl-redirect": "443"}, [("/", "Prefix", "a")]),
        "gce": (None, [("/*", SPECIFIC, "a"), ("/api/*", SPECIFIC, "b"), ("/one", SPECIFIC, "b")]),
        "kong": ({"konghq.com/strip-path": "true"}, [("/api", "Prefix", "b"), (r"/~/v(\d+)", SPECIFIC, "a")]),
        "traefik": ({NGINX + "rewrite-target": "/"}, [("/api", "Prefix", "b"), ("/", "Prefix", "a")]),
        "traefik-tls": ({TRAEFIK + "router.entrypoints": "websecure"}, [("/", "Prefix", "a")]),
        "nginx": ({"konghq.com/strip-path": "true", TRAEFIK + "router.middlewares": "x"}, [("/api", "Prefix", "b")]),
    }
    objects = [served(name.split("-")[0], annotations, paths, name, tls=None if name == "nginx" else tls)
               for name, (annotations, paths) in sources.items()]
    for item in objects:  # an import takes one class, so each is translated alone
        run([item])
    upgrade, upgrade_objects = middlewares(redirectScheme={"scheme": "https", "permanent": True})
    users = {**resource("v1", "Secret", "users", None), "stringData": {"users": "u:{SHA}" + "A" * 27 + "="}}
    for group in (
            [grouped("first", 2, "order"), grouped("second", 1, "order", to="b")],
            [grouped("exact", 1, "x.wild"), grouped("wild", 2, "*.wild", "/b", "b")],
            [served("kong", {"konghq.com/methods": "GET"}, [("/s", "Prefix", "b")], "methods", "get"),
             served("kong", None, [("/s/long", "Prefix", "a"), ("/", "Prefix", "a")], "methods", "any"),
             served("kong", {"konghq.com/protocols": "https"}, [("/tls", "Prefix", "b")], "methods", "tls")],
            [served("nginx", {NGINX + "whitelist-source-range": "10.0.0.0/8"}, [("/admin/", SPECIFIC, "b")], "slash"),
             served("nginx", None, [("/", "Prefix", "a"), ("/e/", "Exact", "b"), ("/p/", "Prefix", "b"),
                                    ("/own/", SPECIFIC, "b"), ("/own", "Exact", "a")], "slash", "open")],
            [served("azure-application-gateway", None,
                    [("/", "Prefix", "b"), ("/a", "Prefix", "a"), ("/a/b", "Prefix", "b")], "azure")],
            [served("haproxy", None, [("/api/", SPECIFIC, "b")], "haproxy")],
            behind("/api", "strip", stripPrefix={"prefixes": ["/other", "/api"]}, compress={}, headers={
                "customRequestHeaders": {"X-Forwarded-Proto": "https"}, "customResponseHeaders": {"X-A": "1%"}}),
            behind(host="limited", rateLimit={"average": 1, "period": "1h", "burst": 2}),
            behind(host="office", ipAllowList={"sourceRange": ["10.0.0.0/8"]}),
            [served("traefik", {**upgrade, TRAEFIK + "router.entrypoints": "web"}, host="login", name="upgrade"),
             *upgrade_objects, *behind(host="basic", basicAuth={"secret": "users"}), users]):
        run(group)
        objects += group
    site.load(*objects, code=1)
    assert site.get("slash", "/admin?q").headers["location"].endswith("/admin/?q")
    assert [site.get("limited", "/").status for _ in range(3)] == [200, 200, 429]
    assert site.get("strip", "/api").headers["x-a"] == "1%"
    assert site.get("login", "/x?q").headers["location"] == "https://login/x?q"
    assert "http/1.1 404" in site.curl("login", "-k")
    for host, path, expected in [
            ("alb", "/x/y", "a /x/y"), ("alb", "/img/a/b.png", "b /img/a/b.png"), ("alb", "/one", "b /one"),
            ("alb", "/one/x", "a /one/x"), ("alb", "/late/x", "a /late/x"), ("alb", "/gone/x", 410),
            ("alb-action", "/x", 301), ("alb-redirect", "/x", 301), ("gce", "/api/x", "b /api/x"),
            ("gce", "/api", "a /api"), ("gce", "/one/x", "a /one/x"), ("kong", "/api/x?q", "b /x?q"),
            ("kong", "/api", "b /"), ("kong", "/apix", 404), ("kong", "/v12/x", "a /x"),
            ("traefik", "/apix", "b /apix"), ("traefik-tls", "/", 404), ("nginx", "/api/x", "b /api/x"),
            ("order", "/", "b /"), ("x.wild", "/b", "a /b"), ("methods", "/s/long", "b /s/long"),
            ("methods", "/tls", 404), ("slash", "/admin", 301), ("slash", "/admin/", 403), ("slash", "/e", 301),
            ("slash", "/p", 301), ("slash", "/own", "a /own"), ("haproxy", "/api", "b /api"),
            ("strip", "/api/x?q", "a /x?q"), ("strip", "/apix", "a /x"), ("office", "/", 403), ("basic", "/", 401),
            ("login", "/", 308), ("azure", "/a/b", "a /a/b")]:
        assert site.get(host, path).status == expected if isinstance(expected, int) else (
            f"{site.get(host, path).text[0]} {last_path(site, expected[0])}" == expected), (host, path)
    for host in ("alb-action", "traefik-tls"):
        response = site.curl(host, "-k")
        assert "http/1.1 200" in response and "strict-transport-security" not in response


def last_path(site, name):
    """Skips the health checks of an ALB's Backends, which come without X-Forwarded-Proto."""
    return [path for _, path, headers, *_ in getattr(site, name).requests if "X-Forwarded-Proto" in headers][-1]


def test_an_ssl_policy_of_gke_is_an_error_that_denies_nothing():
    config = resource("networking.gke.io/v1beta1", "FrontendConfig", "front", {"sslPolicy": "modern"})
    result = run([served("gce", {"networking.gke.io/v1beta1.FrontendConfig": "front"}), config], 1)
    assert "Settings.tls" in result.stderr and any("to" in spec for spec in specs(result, "Route"))


def test_health_checks_and_attributes_of_an_alb():
    result = run([served("alb", {**PUBLIC, ALB + "healthcheck-path": "/up", ALB + "success-codes": "200-299,302",
                                 ALB + "load-balancer-attributes": "idle_timeout.timeout_seconds=600",
                                 ALB + "target-group-attributes": "stickiness.enabled=true"})])
    [route], [backend] = specs(result, "Route"), specs(result, "Backend")
    assert (backend["healthCheck"]["path"], backend["healthCheck"]["statuses"]) == ("/up", ["200-299", "302"])
    assert (route["timeouts"]["server"], route["sticky"]["cookie"], "limits" in route) == ("600s", "AWSALB", False)


@pytest.mark.parametrize("objects", [
    [grouped("wide", 1, "*.a.test", "/admin"), grouped("own", 2, "x.a.test")],
    [grouped("wide", 1, None, "/admin"), grouped("own", 2, "x.a.test")],
    [served("traefik", None, [("/api", "Prefix", "b")], "*.a.test", "wide"), served("traefik", host="x.a.test")],
    [served("kong", {"konghq.com/methods": "GET"}, host="*.test", name="wide"), served("kong", host="x.a.test")],
])
def test_a_host_is_denied_if_the_rule_of_a_wider_one_can_win(objects):
    result = run(objects, 1)
    assert "chooses the host first" in result.stderr
    assert [spec["respond"]["status"] for spec in specs(result, "Route") if spec["host"] == "x.a.test"] == [403]


def test_what_other_ingresses_and_default_backends_add():
    narrow = served("traefik", paths=[("/a", "Prefix", "a")], host="x.a.test")
    assert "wider rule" in run([narrow, served("traefik", None, [("/b", "Prefix", "b")], "*.a.test", "w")], 1).stderr
    both = {ALB + "listen-ports": '[{"HTTP": 80}, {"HTTPS": 443}]'}
    result = run([grouped("one", 1, "a.test", annotations={**both, ALB + "ssl-redirect": "443"}),
                  grouped("two", 2, "b.test", annotations=both)])
    assert [spec["tls"]["insecure"] for spec in specs(result, "Route")] == ["Redirect"] * 2
    action = {"type": "redirect", "redirectConfig": {"protocol": "HTTPS", "port": "443", "statusCode": "HTTP_302"}}
    result = run([grouped("up", 1, "a.test", to="up", annotations={**both, ALB + "actions.up": json.dumps(action)}),
                  grouped("two", 2, "a.test", annotations=both)])
    assert [spec["tls"]["redirectStatus"] for spec in specs(result, "Route")] == ["302"]
    default = {"service": {"name": "b", "port": {"number": 80}}}
    for name, hosts in (("contour", ["*", "a.test"]), ("istio", ["a.test"]), ("gce", ["*", "a.test", "a.test"])):
        result = run([served(name, paths=[("/a", "Prefix", "a")], defaultBackend=default)])
        assert sorted(spec["host"] for spec in specs(result, "Route")) == hosts


LOST = {
    "inbound-cidrs": [grouped("one", 1, "a.test", annotations={ALB + "inbound-cidrs": "10.0.0.0/8"}),
                      grouped("two", 2, "b.test")],
    "m-ipallowlist": behind(ipAllowList={"sourceRange": ["10.0.0.0/8"], "ipStrategy": {"depth": 1}}),
    "m-basicauth": behind(basicAuth={"secret": "absent"}),
    "m-forwardauth": behind(forwardAuth={"address": "http://a.test"}),
    "stripPrefix /api": behind(stripPrefix={"prefixes": ["/api"]}),
    "made-up": [served("nginx", {NGINX + "made-up": "1"})],
    "gateway.test/rule": [served("own", {"gateway.test/rule": "1"})],
    "konghq.com/strip-path": [served(None, {"konghq.com/strip-path": "true", NGINX + "ssl-redirect": "false"})],
    "konghq.com/plugins": [served("kong", {"konghq.com/plugins": "jwt"})],
    "nginx.org/rewrites": [served("nginx", {"nginx.org/rewrites": "serviceName=a rewrite=/"})],
    "ingress.kubernetes.io/auth-type": [served("nginx", {"ingress.kubernetes.io/auth-type": "basic"})],
    "ingress.kubernetes.io/app-root": [served("traefik", {"ingress.kubernetes.io/app-root": "/a"})],
    "traefik.frontend.rule.type": [served("traefik", {"traefik.frontend.rule.type": "PathPrefixStrip"})],
    "entrypoints: office": [served("traefik", {TRAEFIK + "router.entrypoints": "office"})],
    "path /a(.*)": [served("traefik", paths=[("/a(.*)", SPECIFIC, "a")])],
    "listen-ports": [served("alb", {**PUBLIC, ALB + "listen-ports": '[{"HTTP": 8080}]'})],
    "is internal": [served("alb")],
    "FrontendConfig": [served("gce", {"networking.gke.io/v1beta1.FrontendConfig": "absent"})],
    "m-ratelimit": behind(rateLimit={"average": 1, "sourceCriterion": {"ipStrategy": {"depth": 2}}}),
    "backend-config of Service": [served("gce"), annotated(service("a"), {"cloud.google.com/backend-config": "{}"})],
    "router.middlewares": [served("edge", {TRAEFIK + "router.middlewares": "x"}), resource(
        "networking.k8s.io/v1", "IngressClass", "edge", {"controller": "traefik.io/ingress-controller"})],
    "field surplus": [served("nginx", surplus=True)],
    "rate-tcp": [openshift("web", annotations={"rate-limit-connections": "true",
                                               "rate-limit-connections.rate-tcp": 1})],
    "konghq.com/path": [GATEWAY, annotated(http_route("web", None, http_rule("a")), {"konghq.com/path": "/a"})],
    "field filter": [{**GATEWAY, "spec": {**GATEWAY["spec"], "filter": "x"}}, http_route("web", None, http_rule("a"))],
    "forwarded-for-header": [served("nginx"), {**resource("v1", "ConfigMap", "ingress-nginx-controller", None),
                                               "data": {"forwarded-for-header": "X-Client"}}],
}


@pytest.mark.parametrize("cause", LOST)
def test_what_is_not_translated_is_denied(cause):
    result = run(LOST[cause], 1)
    assert any(cause in line for line in result.stderr.splitlines() if "error:" in line), result.stderr
    assert {spec["respond"]["status"] for spec in specs(result, "Route")} <= {403, 404}
    assert 403 in [spec["respond"]["status"] for spec in specs(result, "Route")]


def test_kinds_and_annotations_without_an_effect():
    harmless = {"meta.helm.sh/release-name": "a", "cert-manager.io/issuer": "a", "description": "a",
                NGINX + "proxy-buffering": "off", NGINX + "websocket-services": "a", NGINX + "cors-max-age": "1",
                NGINX + "healthcheck-path": "/"}
    result = run([served(None, harmless), resource("apps/v1", "Deployment", "a", {}),
                  annotated(service("a"), {"prometheus.io/scrape": "true"})])
    assert "pathForm" not in specs(result, "Route")[0]
    for version, kind in (("traefik.io/v1alpha1", "Middleware"), ("security.istio.io/v1", "AuthorizationPolicy")):
        assert f"error: {kind} a: this kind" in run([served(None), resource(version, kind, "a", {})], 1).stderr
