"""The ConfigMap of ingress-nginx, HTTP-01 solvers and the further hosts of an Ingress."""

import base64

import pytest

import lab
from gateways import open_site
from objects import encoded, ingress, make, service
from support.problems import await_no_problem, await_problem
from support.wait import until

FOLDER = "/.well-known/acme-challenge"
TOKEN = f"{FOLDER}/aB_1-x"
OFFICE = {"whitelist-source-range": "192.0.2.0/24"}


@pytest.fixture(scope="module", name="shared")
def fixture_shared(kube, pods, tmp_path_factory):
    yield from open_site(kube, pods, tmp_path_factory.mktemp("tier"), "nginx", "--ingress-class", "nginx")


@pytest.fixture(name="site")
def fixture_site(shared):
    yield shared
    shared.clear()


def nginx(namespace, name, host, paths, annotations=None, **spec):
    """paths: {path: Service}"""
    item = ingress(namespace, name, host, class_name="nginx", annotations={
        f"nginx.ingress.kubernetes.io/{key}": value for key, value in (annotations or {}).items()}, **spec)
    item["spec"]["rules"][0]["http"]["paths"] = [
        {"path": path, "pathType": "ImplementationSpecific",
         "backend": {"service": {"name": to, "port": {"number": 80}}}}
        for path, to in paths.items()]
    return item


def wait_event(site, item, reason, text):
    until(lambda: any(event["involvedObject"].get("uid") == item["metadata"]["uid"] and event["reason"] == reason
                      and text in event["message"] for event in site.kube.list("Event", item["metadata"]["namespace"])),
          f"an Event {reason} has {text}", 60)


def test_the_config_map_of_the_helm_release_applies(site):
    system = site.kube.namespace("edge-system")
    name = "edge-ingress-nginx-controller"
    web = site.apply(nginx(site.ns, "web", "web.test", {"/": "p0"}))
    site.apply(ingress(site.ns, "own", "own.test", "p1"),
               nginx(site.ns, "open", "open.test", {"/": "p1"}, {"whitelist-source-range": "0.0.0.0/0"}),
               make("IngressClass", None, "nginx", spec={"controller": "k8s.io/ingress-nginx"}, annotations={
                   "meta.helm.sh/release-name": "edge", "meta.helm.sh/release-namespace": system}))
    labels = {"app.kubernetes.io/name": "ingress-nginx", "app.kubernetes.io/instance": "edge"}
    wait_event(site, site.apply(make("ConfigMap", site.other, name, labels, data=OFFICE)), "NotUsed", "--configmap")
    site.tier.controller.wait_synced()
    site.expect({"web.test/": "p0", "own.test/": "p1", "open.test/": "p1"})

    site.apply(make("ConfigMap", system, name, data=OFFICE))
    site.expect({"web.test/": 403, "own.test/": "p1", "open.test/": "p1"})
    assert f"use the ConfigMap {system}/{name}; not used: {site.other}/{name}" in site.tier.controller.log()

    local = {"whitelist-source-range": "127.0.0.0/8"}
    for data, reason, text in (({"whitelist-source-range": "office"}, "Invalid", "office"),
                               ({"http-snippet": "deny all;"}, "Invalid", name), (None, "Invalid", "is gone")):
        settings = site.apply(make("ConfigMap", system, name, data=local))
        site.expect({"web.test/": "p0"})
        if data:
            site.apply(make("ConfigMap", system, name, data=data))
        else:
            site.delete(settings)
        site.expect({"web.test/": 403, "own.test/": "p1"})
        wait_event(site, web, reason, text)

    site.apply(make("ConfigMap", system, name, data={"proxy-set-headers": f"{system}/sent"}))
    for value in ("1", "2"):
        site.apply(make("ConfigMap", system, "sent", data={"X-Version": value}))
        until(lambda value=value: site.reaches("web.test/") == "p0"
              and site.get("web.test/").json()["headers"].get("x-version") == value, "the header changes")


def test_a_named_config_map_must_exist(site):
    site.tier.controller.stop()
    named = lab.Controller(site.kube.folder, *site.tier.controller.flags, "--configmap", f"{site.other}/settings")
    try:
        named.start()
        web = site.apply(ingress(site.ns, "web", "web.test", "p0"))
        site.expect({"web.test/": 403})
        wait_event(site, web, "Invalid", "--configmap")
        await_problem(site.tier[0], "SourceDenied", f"{site.ns}/Ingress/web", severity="Warning")
        site.apply(make("ConfigMap", site.other, "settings", data={"block-user-agents": "~bot"}))
        site.expect({"web.test/": "p0"})
        site.expect({"web.test/": 403}, **{"User-Agent": "a bot"})
        await_no_problem(site.tier[0], "SourceDenied")
    finally:
        named.stop()
        site.tier.controller.start().wait_synced()


def test_a_cache_follows_the_snippets_and_the_config_map(site):
    def caches():
        return "; hit" in [site.get("web.test/").headers.get("Cache-Status", "") for _ in range(2)][1]

    def settings(more):
        site.apply(make("ConfigMap", site.other, "settings", data={
            "proxy-buffering": "on", "http-snippet": f"proxy_cache_path /tmp/c keys_zone=z:1m; {more}"}))

    site.tier.controller.stop()
    named = lab.Controller(site.kube.folder, *site.tier.controller.flags, "--configmap", f"{site.other}/settings")
    try:
        settings("")
        named.start()
        web = site.apply(nginx(site.ns, "web", "web.test", {"/": "p0"},
                               {"configuration-snippet": "proxy_cache z; proxy_cache_valid 10m;"}))
        until(caches, "the response is cached", 60)
        settings("proxy_cache_key $request_uri$remote_addr;")
        wait_event(site, web, "Approximated", "the route has no cache")
        until(lambda: not caches(), "the cache is gone", 60)
        site.expect({"web.test/": "p0"})
    finally:
        named.stop()
        site.tier.controller.start().wait_synced()


def test_solvers_are_reachable(site, pods):
    basic = {"auth-type": "basic", "auth-secret": "users"}
    cases = {  # annotations, and what other paths get over HTTP
        "passthrough": ({"ssl-passthrough": "true"}, 308),
        "basic": (basic, 401),
        "forward": ({"auth-url": f"http://{pods[2].ip}:1/"}, None),
        "forced": ({"force-ssl-redirect": "true", "backend-protocol": "HTTPS"}, 308),
        "mtls": ({"auth-tls-secret": f"{site.ns}/ca"}, 308),
        "regex": ({"use-regex": "true", "rewrite-target": "/$1", **basic}, 401),
        "moved": ({"permanent-redirect": "https://new.test"}, 301),
        "root": ({"app-root": "/app", **basic}, 401),
    }
    site.apply(make("Secret", site.ns, "users", data={"auth": base64.b64encode(b"ann:{PLAIN}pw").decode()}),
               make("Secret", site.ns, "ca", data={"ca.crt": encoded(site.kube.ca)}))
    expected = {}
    for name, (annotations, status) in cases.items():
        main = {"/(.*)|/a-longer-expression-than-the-path-of-the-token" if name == "regex" else "/": "p0"}
        site.apply(nginx(site.ns, f"a-solver-{name}", f"{name}.test", {TOKEN: "p1"},
                         {"whitelist-source-range": "0.0.0.0/0,::/0"}),
                   nginx(site.ns, name, f"{name}.test", main, annotations),
                   nginx(site.ns, f"in-{name}", f"in-{name}.test", {TOKEN: "p1", **main}, annotations))
        for host in (f"{name}.test", f"in-{name}.test"):
            expected |= {f"{host}{TOKEN}": "p1", **({f"{host}/x": status} if status else {})}
    site.apply(nginx(site.ns, "office", "office.test", {TOKEN: "p1", "/": "p0"}, OFFICE),
               nginx(site.ns, "stable", "canary.test", {"/": "p0"}, basic),
               nginx(site.ns, "canary", "canary.test", {TOKEN: "p1", "/": "p2"}, {"canary": "true"}),
               nginx(site.ns, "folder", "folder.test", {FOLDER: "p1", "/": "p0"}, {"rewrite-target": "/in", **basic}))
    site.expect({**expected, f"office.test{TOKEN}": 403, f"canary.test{TOKEN}": "p1", f"folder.test{TOKEN}": "p1"})
    assert {site.get(f"{host}.test{TOKEN}").json()["path"] for host in ("in-regex", "folder")} == {TOKEN}
    for host in ("in-basic", "in-regex", "folder"):
        for path in (f"{TOKEN}/../../../x", f"{TOKEN}/%2e%2e/%2e%2e/%2e%2e/x", f"{TOKEN}%2f..%2f..%2f..%2fx",
                     f"{FOLDER}/..;/..;/x", f"{FOLDER}/..%5c..%5cx", f"{FOLDER}x", TOKEN.replace(".", "x"),
                     TOKEN.upper()):
            assert site.reaches(f"{host}.test{path}") in (400, 401, 403), (host, path)


def test_aliases_and_www_redirects(site, pods):
    tls = [{"hosts": ["*.tls.test"], "secretName": "pair"}]
    site.apply(nginx(site.ns, "web", "web.tls.test", {"/": "p0"},
                     {"server-alias": "alias.tls.test, real.test, plain.test"}, tls=tls),
               nginx(site.ns, "api", "web.tls.test", {"/api": "p1", "/admin": "p1"}, OFFICE),
               nginx(site.ns, "real", "real.test", {"/only": "p2"}),
               nginx(site.ns, "shop", "www.shop.tls.test", {"/": "p0"}, {"from-to-www-redirect": "true"}, tls=tls),
               nginx(site.ns, "blog", "blog.test", {"/": "p0"}, {
                   "from-to-www-redirect": "true", "server-snippet": "rewrite ^/old/(.*) /new/$1 permanent;"}),
               nginx(site.ns, "solver-www", "www.blog.test", {TOKEN: "p1"}),
               nginx(site.ns, "solver-alias", "plain.test", {TOKEN: "p1"}))
    served = {"https://alias.tls.test/": "p0", "alias.tls.test/": 308, "https://alias.tls.test/admin": 403,
              "plain.test/": "p0", "plain.test/api": 403, f"plain.test{TOKEN}": "p1", "real.test/": 404,
              "real.test/only": "p2", "www.blog.test/a": 308, f"www.blog.test{TOKEN}": "p1", "blog.test/": "p0",
              "https://shop.tls.test/": 308}
    site.expect(served)
    assert [site.get(url).headers["Location"] for url in ("www.blog.test/a?b=1", "https://shop.tls.test/a")] == [
        "http://blog.test/a?b=1", "https://www.shop.tls.test/a"]
    assert site.get("blog.test/old/a?b=1").headers["Location"].endswith("/new/a?b=1")

    later = site.kube.namespace(f"{site.ns}2")  # this name loses a tie of timestamps
    site.apply(*service(later, "p3", pods[3]), nginx(later, "root", "real.test", {"/b": "p3"}, {"app-root": "/b"}),
               nginx(later, "alias", "other.test", {"/": "p3"}, {"server-alias": "real.test,www.blog.test"}))
    site.expect({"other.test/": "p3"})
    site.tier.controller.wait_synced()
    site.expect(served)

    site.apply(nginx(site.ns, "web", "web.tls.test", {"/": "p0"}))
    site.expect({"plain.test/": 404, "plain.test/api": 404, "web.tls.test/": "p0"})


def test_service_upstream_and_custom_headers(site):
    site.apply(make("ConfigMap", site.ns, "headers", data={"X-Team": "blue"}),
               nginx(site.ns, "web", "web.test", {"/": "p0"}, {"custom-headers": f"{site.ns}/headers"}),
               nginx(site.ns, "whole", "whole.test", {"/": "p1"}, {"service-upstream": "true"}))
    foreign = site.apply(nginx(site.other, "web", "other.test", {"/": "p3"}, {"custom-headers": f"{site.ns}/headers"}))
    site.expect({"web.test/": "p0", "other.test/": 403})
    assert site.get("web.test/").headers["X-Team"] == "blue"
    wait_event(site, foreign, "Invalid", "namespace of the Ingress")
    address = site.kube.get("Service", "p1", site.ns)["spec"]["clusterIP"] + ":80"
    until(lambda: address in [item["spec"]["address"] for item in site.tier[0].api.list("endpoints")],
          "the Service's address is an endpoint")


def test_snippet_rules_stay_with_their_tenant_and_unknown_annotations_deny_nothing(site, pods):
    site.apply(*service(site.other, "guest", pods[1]))
    owner = site.apply(nginx(site.ns, "owner", "rules.test", {"/": "p0"}, {
        "made-up": "1", "server-snippet": "location /private { deny all; }",
        "configuration-snippet": "if ($request_uri ~ gone) { return 410; }"}))
    site.expect({"rules.test/": "p0", "rules.test//private": 403, "rules.test/gone": 410})
    wait_event(site, owner, "Approximated", "made-up is ignored")
    site.apply(nginx(site.other, "open", "rules.test", {"/guest": "guest"},
                     {"configuration-snippet": "if ($request_uri ~ own) { return 410; }"}))
    site.expect({"rules.test/guest/gone": "p1", "rules.test/guest/own": 410, "rules.test/own": "p0"})
    guest = site.apply(nginx(site.other, "all", "rules.test", {"/all": "guest"}, {"server-snippet": "return 410;"}))
    wait_event(site, guest, "NotServed", "rules.test")
    site.expect({"rules.test/": "p0", "rules.test/private": 403})


def test_a_path_without_its_final_slash_is_redirected_unless_it_is_taken(site):
    site.apply(nginx(site.ns, "open", "slash.test", {"/": "p0", "/own": "p1"}),
               nginx(site.ns, "office", "slash.test", {"/admin/": "p1", "/own/": "p1"}, OFFICE))
    site.expect({"slash.test/admin": 301, "slash.test/admin/": 403, "slash.test/own": "p1", "slash.test/x": "p0"})
