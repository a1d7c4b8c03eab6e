"""The annotations of ingress-nginx for error pages and authentication, in the controller."""

import base64
import contextlib
import types

import pytest

from gateways import open_site
from objects import endpoint_slice, make, nginx, service
from support.proxy_driver import Script
from support.wait import until

SPACE = "errors"
OUTPOST = "/outpost.goauthentik.io"
LARGE_COOKIES = """auth_request_set $name_upstream_1 $upstream_cookie__oauth2_proxy_1;
auth_request_set $email $upstream_http_x_auth_request_email;
proxy_set_header X-Email $email;

access_by_lua_block {
  if ngx.var.name_upstream_1 ~= "" then
    ngx.header["Set-Cookie"] = "_oauth2_proxy_1=" .. ngx.var.name_upstream_1 .. ngx.var.auth_cookie:match("(; .*)")
  end
}
"""
GRANTED = (b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nSet-Cookie: a=1\r\nSet-Cookie: a_1=2\r\nRemote-User: ann\r\n"
           b"X-authentik-username: ann\r\nX-Auth-Request-Email: ann\r\nAuthorization: ann\r\n\r\n")


def settings(**data):
    return make("ConfigMap", f"{SPACE}-other", "settings", data={key.replace("_", "-"): data[key] for key in data})


@pytest.fixture(scope="module")
def site(kube, pods, tmp_path_factory):
    for opened in open_site(kube, pods, tmp_path_factory.mktemp("tier"), SPACE, "--configmap",
                            f"{SPACE}-other/settings", "--default-backend-service", f"{SPACE}-other/p3"):
        kube.apply(settings())
        yield opened
        opened.clear()


@pytest.fixture
def auth(site, pods):
    """The Service `auth`, which accepts requests with a cookie."""
    with contextlib.closing(Script(host=pods[0].ip)) as script:
        script.answer = lambda _: GRANTED if "cookie" in script.requests[-1][1] else (
            b"HTTP/1.1 401 No\r\nContent-Length: 0\r\n\r\n")
        site.apply(*service(site.ns, "auth", types.SimpleNamespace(ip=pods[0].ip, port=script.port)))
        yield script


def test_default_backends_serve_errors_and_services_without_endpoints(site, pods):
    denied = {"whitelist-source-range": "192.0.2.0/24", "custom-http-errors": "403"}
    site.apply(*service(site.ns, "app"), nginx(site, "empty", {"default-backend": "p1"}, "app"),
               nginx(site, "own", {**denied, "default-backend": "p1"}), nginx(site, "shared", denied),
               nginx(site, "absent", {**denied, "default-backend": "absent"}),
               nginx(site, "foreign", {"default-backend": f"{site.other}/p3"}, "app"))
    site.expect({"empty/": "p1", "own/": "p1", "shared/": "p3", "absent/": "p3", "foreign/": 503})
    for host, to, code, path in (("empty", "app", "503", "/a"), ("own", "p0", "403", "/")):
        seen = site.get(f"{host}/a", Accept="text/html").json()
        names = ("code", "format", "namespace", "ingress-name", "service-name", "service-port")
        assert [seen["headers"][f"x-{name}"] for name in names] == [code, "text/html", SPACE, f"{host}-{to}", to, "80"]
        assert seen["path"] == path and len(seen["headers"]["x-request-id"]) == 32
    site.apply(endpoint_slice(site.ns, "app", pods[2]))
    site.expect({"empty/": "p2"})
    assert "x-code" not in site.get("empty/").json()["headers"]


def test_the_annotations_from_the_manuals_of_auth_services(site, auth):
    url = f"http://auth.{site.ns}.svc.cluster.local"
    site.apply(
        nginx(site, "authentik", {
            "auth-url": f"{url}:80{OUTPOST}/auth/nginx",
            "auth-signin": f"https://authentik{OUTPOST}/start?rd=$scheme://$http_host$escaped_request_uri",
            "auth-response-headers": "Set-Cookie,X-authentik-username,X-authentik-groups,X-authentik-email",
            "auth-snippet": "proxy_set_header X-Forwarded-Host $http_host;\n"}),
        nginx(site, "authentik", {}, "p1", OUTPOST),
        nginx(site, "authelia", {
            "auth-method": "GET", "auth-url": f"{url}/api/authz/auth-request",
            "auth-signin": "https://auth.example.com?rm=$request_method",
            "auth-response-headers": "Remote-User,Remote-Name,Remote-Groups,Remote-Email"}),
        nginx(site, "oauth2", {
            "auth-url": "https://$host/oauth2/auth", "auth-response-headers": "Authorization",
            "auth-signin": "https://$host/oauth2/start?rd=$escaped_request_uri",
            "configuration-snippet": LARGE_COOKIES, "server-alias": "alias"}),
        nginx(site, "oauth2", {"backend-protocol": "HTTP"}, "auth", "/oauth2"))
    site.expect({"authentik/": "p0", "authelia/": "p0", "oauth2/": "p0", "alias/": "p0"}, Cookie="a=1")
    intruder = nginx(site, "oauth2", {}, "p3", "/oauth2/auth")
    intruder["metadata"]["namespace"] = site.other
    site.apply(intruder, nginx(site, "later", {}))
    site.expect({"later/": "p0", "oauth2/": 302, "alias/": 302})
    site.expect({f"authentik{OUTPOST}/start": "p1"})
    for host, header, location in (
            ("authentik", "x-authentik-username", f"https://authentik{OUTPOST}/start?rd=http%3A%2F%2Fauthentik%2Fa"),
            ("authelia", "remote-user", "https://auth.example.com?rm=GET&rd=http%3A%2F%2Fauthelia%2Fa"),
            ("oauth2", "x-email", "/oauth2/start?rd=%2Fa")):
        assert site.get(f"{host}/a").headers["Location"] == location
        granted = site.get(f"{host}/a", **{"Cookie": "a=1", header: "root"})
        asked, seen = auth.requests[-1][1], granted.json()["headers"]
        assert (seen[header], granted.headers.get_all("Set-Cookie")) == ("ann", ["a=1", "a_1=2"])
        assert (asked["x-forwarded-host"], asked["x-original-url"]) == (host, f"http://{host}/a")
        assert asked["x-request-id"] == seen["x-request-id"]


def test_secrets_and_config_maps_of_the_own_namespace_are_followed(site, auth):
    def users(name):
        return make("Secret", site.ns, "users", data={name: base64.b64encode(b"{PLAIN}pw").decode()})

    def headers(namespace, value):
        return make("ConfigMap", namespace, "headers", data={"X-Team": value})

    url = f"http://auth.{site.ns}.svc.cluster.local/"
    basic = {"auth-type": "basic", "auth-secret": "users", "auth-secret-type": "auth-map"}
    site.apply(users("ann"), headers(site.ns, "red"), headers(site.other, "private"), nginx(site, "map", basic),
               nginx(site, "any", {**basic, "satisfy": "any", "whitelist-source-range": "127.0.0.0/8"}),
               nginx(site, "team", {"auth-url": url, "auth-proxy-set-headers": f"{site.ns}/headers"}),
               nginx(site, "thief", {"auth-url": url, "auth-proxy-set-headers": f"{site.other}/headers"}))
    site.expect({"map/": 401, "any/": "p0", "thief/": 403, "team/": 401})
    assert auth.requests[-1][1]["x-team"] == "red"
    site.expect({"map/": "p0"}, Authorization="Basic YW5uOnB3")
    site.apply(users("bob"), headers(site.ns, "blue"))
    site.expect({"map/": 401}, Authorization="Basic YW5uOnB3")
    until(lambda: site.get("team/") and auth.requests[-1][1]["x-team"] == "blue", "the new header is sent")


def test_only_the_operators_auth_url_may_be_local(site):
    with contextlib.closing(Script()) as local:
        url = f"http://{local.address}"
        site.apply(nginx(site, "tenant", {"auth-url": url}),
                   nginx(site, "mirror", {"mirror-target": f"{url}$request_uri"}))
        site.expect({"tenant/": 503, "mirror/": "p0"})
        site.kube.apply(settings(global_auth_url=f"{url}/global"))
        site.apply(nginx(site, "global", {"auth-method": "DELETE"}))
        site.expect({"global/": "p0", "tenant/": 503})
        until(lambda: site.get("global/") and local.requests, "the global service is asked")
        assert {line for line, _, _ in local.requests} == {"GET /global HTTP/1.1"}
        site.kube.apply(settings())
