"""The annotations of other Ingress controllers: reported by default, and translated with --foreign-annotations."""

import base64
import contextlib
import hashlib
import http.client

import pytest

import lab
from gateways import open_site
from objects import encoded, ingress, make, policy, service
from support.pki import server_context
from support.wait import until

FLAG = "--foreign-annotations"
TRAEFIK = "traefik.ingress.kubernetes.io/"
NGINX = "nginx.ingress.kubernetes.io/"
ROUTER = "haproxy.router.openshift.io/"
TERMINATION = "route.openshift.io/termination"
SCHEME = TRAEFIK + "service.serversscheme"
OFFICE = "192.0.2.0/24"
TOKEN = "/.well-known/acme-challenge/aB_1-x"


@pytest.fixture(scope="module", name="shared")
def fixture_shared(kube, pods, tmp_path_factory):
    yield from open_site(kube, pods, tmp_path_factory.mktemp("tier"), "foreign", FLAG, "--service-ca", kube.ca,
                         "--ingress-class", "traefik", "--ingress-class", "nginx")


@pytest.fixture(name="site")
def fixture_site(shared):
    shared.apply(make("IngressClass", None, "traefik", spec={"controller": "traefik.io/ingress-controller"}))
    yield shared
    shared.clear()


@pytest.fixture(name="secure")
def fixture_secure(site):
    """A pod with TLS, whose certificate is valid for the Service `secure`."""
    leaf = site.kube.pki.leaf(f"secure.{site.ns}.svc", "pass.tls.test")
    with contextlib.closing(lab.Pod("secure", context=server_context(leaf))) as pod:
        site.apply(*service(site.ns, "secure", pod))
        yield pod


@contextlib.contextmanager
def restarted(site, flags):
    """The controller with other flags."""
    controller, usual = site.tier.controller, site.tier.controller.flags
    try:
        controller.stop()
        controller.flags = flags
        yield controller.start().wait_synced()
    finally:
        controller.stop()
        controller.flags = usual
        controller.start().wait_synced()


def web(site, name, annotations=None, to="p0", path="/", class_name="skein", namespace=None, host=None, port=80,
        path_type="Prefix", **spec):
    """Applies an Ingress, by default for the host NAME.test."""
    item = ingress(namespace or site.ns, name, host or f"{name}.test", to, class_name, annotations, **spec)
    entry = item["spec"]["rules"][0]["http"]["paths"][0]
    entry.update(path=path, pathType=path_type)
    entry["backend"]["service"]["port"]["number"] = port
    return site.apply(item)


def annotated_service(site, name, pod, annotations, port=80):
    made, endpoints = service(site.ns, name, pod, port=port)
    made["metadata"]["annotations"] = annotations
    site.apply(made, endpoints)


def middleware(site, name, namespace=None, **spec):
    """Applies a Middleware, and returns the annotations that name it."""
    site.apply(make("Middleware", namespace or site.ns, name, spec=spec))
    return {TRAEFIK + "router.middlewares": f"{namespace or site.ns}-{name}@kubernetescrd"}


def events(site, item, text=""):
    return [event["message"] for event in site.kube.list("Event", item["metadata"]["namespace"])
            if event["involvedObject"].get("uid") == item["metadata"]["uid"] and text in event["message"]]


def one_event(site, item, text):
    (message,) = until(lambda: events(site, item, text), f"an Event has {text}", 60)
    return message


def backend_of(site, name):
    return next(item["spec"] for item in site.tier[0].api.list("backends")
                if item["metadata"]["name"].startswith(f"{name}-"))


def test_without_the_flag_annotations_are_reported_and_access_rules_deny(site, pods):
    helps = {"haproxy.org/timeout-server": "5s", "haproxy.org/server-ssl": "true", "konghq.com/strip-path": "true",
             "nginx.org/client-max-body-size": "9m", "projectcontour.io/response-timeout": "5s",
             "haproxy-ingress.github.io/backend-protocol": "h2", TRAEFIK + "router.tls": "true",
             TERMINATION: "reencrypt", ROUTER + "timeout": "5s"}
    others = {"haproxy.org/path-rewrite": "/x", "alb.ingress.kubernetes.io/ssl-redirect": "443"}
    with restarted(site, [flag for flag in site.tier.controller.flags if flag != FLAG]):
        items = {name: web(site, f"n{number}", {name: value})
                 for number, (name, value) in enumerate({**helps, **others}.items())}
        annotated_service(site, "scheme", pods[1], {SCHEME: "https", "prometheus.io/scrape": "true"})
        annotated_service(site, "listed", pods[1], {"haproxy.org/allow-list": OFFICE})
        annotated_service(site, "port", pods[1], {}, port=443)
        scheme, shared = web(site, "scheme", to="scheme"), web(site, "shared", to="listed")
        listed = web(site, "listed", {"haproxy.org/timeout-server": "5s"}, to="listed")
        port = web(site, "port", to="port", class_name="traefik", port=443)
        web(site, "nginx", to="listed", class_name="nginx")
        site.expect({**{f"n{number}.test/": "p0" for number in range(len(items))},
                     "scheme.test/": "p1", "port.test/": "p1", "listed.test/": 403, "nginx.test/": "p1",
                     "shared.test/": "p1"})
        assert "is ignored" in one_event(site, shared, "haproxy.org/allow-list of Service listed")
        for name, item in items.items():
            assert (FLAG in one_event(site, item, name)) == (name in helps), name
        assert FLAG in one_event(site, scheme, f"{SCHEME} of Service scheme")
        assert FLAG in one_event(site, port, "Traefik uses TLS")
        assert "cannot be translated" in one_event(site, listed, "haproxy.org/allow-list of Service listed")
        assert len(events(site, scheme)) == 1


@pytest.mark.smoke
def test_backends_get_tls_and_http2(site, secure, pods):
    annotated_service(site, "secure", secure, {SCHEME: "https"})
    annotated_service(site, "stranger", secure, {SCHEME: "https"})
    annotated_service(site, "ssl", secure, {"haproxy.org/server-ssl": "true"})
    annotated_service(site, "plain", pods[1], {"haproxy.org/server-ssl": "false"})
    annotated_service(site, "bare", secure, {})
    annotated_service(site, "h2c", pods[1], {SCHEME: "h2c"})
    annotated_service(site, "h2", pods[1], {"haproxy.org/server-proto": "h2"})
    annotated_service(site, "odd", pods[1], {SCHEME: "ftp"})
    for name in ("secure", "stranger", "h2c", "odd"):
        web(site, name, to=name, class_name="traefik")
    for name in ("ssl", "h2"):
        web(site, name, {"haproxy.org/timeout-server": "5s"}, name)
    web(site, "plain", {"haproxy.org/server-ssl": "true"}, "plain")
    web(site, "bare", {"haproxy-ingress.github.io/backend-protocol": "h1-ssl"}, "bare")
    web(site, "fcgi", {"haproxy-ingress.github.io/backend-protocol": "fcgi"})
    site.expect({"secure.test/": "secure", "stranger.test/": 502, "ssl.test/": "secure", "plain.test/": "p1",
                 "bare.test/": "secure", "odd.test/": 403, "fcgi.test/": 403})
    assert backend_of(site, "h2c")["protocol"] == backend_of(site, "h2")["protocol"] == "Http2"

    annotated_service(site, "secure", secure, {}, port=443)
    web(site, "secure", to="secure", class_name="traefik", port=443, path="/port")
    site.expect({"secure.test/port": "secure"})


def test_each_dialect_is_chosen_by_its_annotations(site):
    web(site, "kong", {"konghq.com/strip-path": "true"}, path="/api")
    web(site, "haproxy", {"haproxy.org/allow-list": "127.0.0.0/8"})
    web(site, "office", {"haproxy.org/allow-list": OFFICE})
    web(site, "contour", {"projectcontour.io/response-timeout": "5s", "kubernetes.io/ingress.allow-http": "false"})
    web(site, "inc", {"nginx.org/client-max-body-size": "9m"}, path="/dir/")
    web(site, "unknown", {"haproxy.org/path-rewrite": "/x"})
    web(site, "lost", {NGINX + "whitelist-source-range": OFFICE}, class_name="traefik")
    cloud = web(site, "cloud", {"alb.ingress.kubernetes.io/group.name": "all"})
    site.expect({"kong.test/api/x": "p0", "haproxy.test/": "p0", "office.test/": 403, "contour.test/": 404,
                 "inc.test/dir": 301, "unknown.test/": 403, "lost.test/": 403, "cloud.test/": "p0"})
    assert site.get("kong.test/api/x").json()["path"] == "/x"
    one_event(site, cloud, "group.name is ignored")


def test_middlewares_follow_changes_and_keep_their_secrets(site):
    users = b"ann:{SHA}" + base64.b64encode(hashlib.sha1(b"pw").digest())
    site.apply(*(make("Secret", name, "users", data={"users": base64.b64encode(users).decode()})
                 for name in (site.ns, site.other)))
    headers = {"customRequestHeaders": {"X-Key": "secret"}}
    web(site, "own", middleware(site, "key", headers=headers))
    web(site, "basic", middleware(site, "basic", basicAuth={"secret": "users"}))
    web(site, "shared", middleware(site, "https", site.ns, redirectScheme={"scheme": "https"}), "p3",
        namespace=site.other)
    thief = web(site, "thief", middleware(site, "key", headers=headers), "p3", namespace=site.other)
    web(site, "guess", middleware(site, "basic", basicAuth={"secret": "users"}), "p3", namespace=site.other)
    unused = site.apply(make("Middleware", site.ns, "unused", spec={"compress": {}}))
    site.expect({"own.test/": "p0", "basic.test/": 401, "shared.test/": 307, "thief.test/": 403, "guess.test/": 403})
    assert site.get("own.test/").json()["headers"]["x-key"] == "secret"
    assert site.reaches("basic.test/", Authorization="Basic " + base64.b64encode(b"ann:pw").decode()) == "p0"
    one_event(site, thief, "must be in this namespace")
    assert not events(site, unused)

    # The names foreign/other-list and foreign-other/list give the same reference.
    local = {"sourceRange": ["127.0.0.0/8"]}
    named = middleware(site, "other-list", ipAllowList=local)
    one_event(site, web(site, "list", named, "p3", namespace=site.other), "is missing")
    site.expect({"list.test/": 403})
    middleware(site, "list", site.other, ipAllowList=local)
    site.expect({"list.test/": "p3"})
    site.kube.delete("Middleware", "list", site.other)
    site.expect({"list.test/": 403})


def test_a_tenant_cannot_deny_or_outrank_another(site):
    host = "shop.wide.test"
    site.wait_younger_than(web(site, "api", path="/api/v1", host=host))
    web(site, "short", to="p1", path="/a", host=host, class_name="traefik")
    guest = {"to": "p3", "namespace": site.other, "class_name": "traefik"}
    wide = web(site, "wide", path="/a/very/long/path", host="*.wide.test", **guest)
    owned = {f"{host}/api/v1": "p0", f"{host}/a": "p1"}
    site.expect({**owned, "x.wide.test/a/very/long/path": "p3"})
    site.delete(wide)
    web(site, "root", host=host, **guest)
    site.expect({**owned, f"{host}/x": "p3"})

    web(site, "pattern", path="/{id:.*}", path_type="ImplementationSpecific", host=host, **guest)
    site.expect({**owned, f"{host}/x": 404})  # the guest has no valid route left, so it leaves the host
    site.kube.delete("Ingress", "pattern", site.other)
    web(site, "kong", {"konghq.com/strip-path": "true"}, "p3", "/~/.*", namespace=site.other, host=host,
        path_type="ImplementationSpecific")
    until(lambda: '"path": "/"' in site.get(f"{host}/x").text, "the expression is served", 60)
    site.expect({f"{host}/api/v1": "p0"})


def test_policies_canaries_and_solvers_work(site):
    web(site, "closed", class_name="traefik")
    site.apply(policy(site.ns, "office", "Ingress/closed", route={"allowFrom": [OFFICE]}))
    web(site, "main", middleware(site, "strip", stripPrefix={"prefixes": ["/app"]}), path="/app", class_name="traefik")
    web(site, "canary", {NGINX + "canary": "true", NGINX + "canary-weight": "100"}, "p1", "/app", "traefik",
        host="main.test")
    web(site, "acme", middleware(site, "https", redirectScheme={"scheme": "https"}), class_name="traefik")
    web(site, "solver", {NGINX + "whitelist-source-range": "0.0.0.0/0,::/0", TRAEFIK + "router.tls": "true"}, "p2",
        TOKEN, "traefik", host="acme.test", path_type="ImplementationSpecific")
    site.expect({"closed.test/": 403, "main.test/app/x": "p1", "acme.test/": 307, f"acme.test{TOKEN}": "p2"})
    assert site.get("main.test/app/x").json()["path"] == "/x"


def test_a_dialect_escapes_no_rule_of_the_host_or_the_config_map(site):
    haproxy = {"haproxy.org/ssl-redirect": "false"}
    site.apply(make("Secret", site.ns, "ca", data={"ca.crt": encoded(site.kube.ca)}))
    web(site, "mtls", {NGINX + "auth-tls-secret": f"{site.ns}/ca"}, host="m.tls.test", tls=[{"secretName": "pair"}])
    web(site, "beside", haproxy, "p1", "/x", host="m.tls.test")
    site.expect({"m.tls.test/": 308, "m.tls.test/x": 302})

    site.apply(make("ConfigMap", site.ns, "all", data={"whitelist-source-range": OFFICE}))
    web(site, "escape", haproxy)
    site.expect({"escape.test/": "p0"})
    with restarted(site, [*site.tier.controller.flags, "--configmap", f"{site.ns}/all"]):
        site.expect({"escape.test/": 403})


def upload(site, host):
    """The status for a body above the limit of ingress-nginx."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", site.tier[0].http_port, timeout=60)) as connection:
        connection.request("POST", "/", bytes(2 << 20), {"Host": host})
        return connection.getresponse().status


def test_openshift_is_a_dialect(site, secure, pods):
    tls = [{"hosts": ["*.tls.test"], "secretName": "pair"}]
    site.apply(make("Secret", site.ns, "ca", data={"tls.crt": encoded(site.kube.ca)}),
               *service(site.ns, "renamed", secure), *service(site.ns, "two", *pods[:2]))
    named_ca = {TERMINATION: "reencrypt", "route.openshift.io/destination-ca-certificate-secret": "ca"}
    edge = web(site, "edge", {ROUTER + "hsts_header": "max-age=60", ROUTER + "rewrite-target": "/new"}, "two", "/old",
               host="edge.tls.test", tls=tls)
    web(site, "service", {TERMINATION: "reencrypt"}, "secure", host="service.tls.test", tls=tls)
    web(site, "name", {TERMINATION: "reencrypt"}, "renamed", host="name.tls.test", tls=tls)
    web(site, "own", named_ca, "renamed", host="own.tls.test", tls=tls)
    web(site, "absent", {**named_ca, "route.openshift.io/destination-ca-certificate-secret": "no"}, "secure")
    web(site, "pass", {TERMINATION: "passthrough"}, "secure", "", host="pass.tls.test",
        path_type="ImplementationSpecific")
    web(site, "office", {ROUTER + "ip_allowlist": OFFICE})
    web(site, "plain")
    site.expect({"edge.tls.test/old": 302, "https://service.tls.test/": "secure", "https://name.tls.test/": 502,
                 "https://own.tls.test/": "secure", "absent.test/": 403, "pass.tls.test/": 302, "office.test/": 403,
                 "plain.test/": "p0"})
    until(lambda: site.reaches("https://pass.tls.test/") == "secure", "TLS is passed through", 60)
    assert "x-forwarded-for" not in site.get("https://pass.tls.test/").json()["headers"]
    response = site.get("https://edge.tls.test/old/x")
    assert response.json()["path"] == "/new/x" and response.headers["Strict-Transport-Security"] == "max-age=60"
    assert "Secure" in response.headers["Set-Cookie"] and backend_of(site, "two")["healthCheck"] == {"type": "Tcp"}
    assert not events(site, edge) and not site.get("plain.test/").headers["Set-Cookie"]

    site.apply(make("IngressClass", None, "openshift-default", spec={"controller": "openshift.io/ingress-to-route"}))
    until(lambda: site.get("plain.test/").headers["Set-Cookie"], "the router's defaults apply", 60)
    assert upload(site, "plain.test") == 200
