"""Imported annotations for errors and authentication, compared with nginx under the directives of ingress-nginx."""

import contextlib
import http.client
import itertools

import pytest

from support.auth import login
from support.cluster import Cluster
from support.failing_endpoints import response
from support.import_kube import ingress, pods, resource, run
from support.import_nginx import USERS, ConfiguredNginx
from support.ports import free_port
from support.proxy_driver import Script

CODES = (401, 403, 404, 413, 502, 503)
PAGE_HEADERS = {"X-Format": "$http_accept", "X-Namespace": "default", "X-Ingress-Name": "$host",
                "X-Service-Name": "$service", "X-Service-Port": "80", "X-Request-ID": "$http_x_request_id",
                "X-Forwarded-For": "$remote_addr", "Host": "$http_host"}
AUTH_HEADERS = {"Host": "127.0.0.1", "X-Request-ID": "$http_x_request_id", "X-Original-URI": "$request_uri",
                "X-Scheme": "$scheme", "X-Original-URL": "$scheme://$http_host$request_uri",
                "X-Original-Method": "$request_method", "X-Sent-From": "nginx-ingress-controller",
                "X-Real-IP": "$remote_addr", "X-Forwarded-For": "$remote_addr",
                "X-Auth-Request-Redirect": "$scheme://$host$request_uri", "X-Forwarded-Host": "$http_host",
                "X-Team": "a-${http_x_team}-100%", "X-Map": "$request_method"}
LISTS = {"allow": ("127.0.1.0/24", None), "both": ("127.0.1.0/24", "127.0.1.64/27"), "deny": (None, "127.0.1.64/27"),
         "covered": ("127.0.1.64/28", "127.0.1.0/24")}


def set_headers(headers):
    return "".join(f'proxy_set_header {name} "{value}";' for name, value in headers.items())


class Peers:
    """The same sites on a node and on nginx, with the same servers behind them."""

    def __init__(self, stack, folder):
        self.web, self.pages, self.auth = (stack.enter_context(contextlib.closing(Script())) for _ in range(3))
        self.web.answer = lambda line: response(line.split()[1][1:4], "web", "WWW-Authenticate: Own")
        self.pages.handler = self.serve_page
        self.auth.answer = lambda _: response(
            {"ann": 200, "bob": 403}.get(self.auth.requests[-1][1].get("x-session"), 401), "", "X-User: ann",
            "Set-Cookie: s=1")
        self.ports = {"web": self.web.port, "pages": self.pages.port, "dead": free_port()}
        self.objects = [{**resource("v1", "Secret", "users", None), "stringData": {"auth": USERS}},
                        {**resource("v1", "ConfigMap", "auth-headers", None), "data": {"X-Map": "$request_method"}},
                        *itertools.chain(*(pods(name, port) for name, port in self.ports.items())),
                        pods("empty", 1)[0], {**pods("empty", 1)[1], "endpoints": [
                            {"addresses": ["127.0.0.2"], "conditions": {"ready": False}}]}]
        self.servers = {}
        self.add_sites()
        cluster = Cluster(folder, 1, workers=1)
        stack.callback(cluster.stop)
        self.node = cluster.start()[0]
        self.node.api.apply(run(self.objects).stdout)
        self.nginx = stack.enter_context(contextlib.closing(ConfiguredNginx(folder, self.servers)))

    def serve_page(self, wire, _):
        """With 413, nginx announces the body and does not send it."""
        line, fields, _ = wire.head()
        self.pages.requests.append((line, fields, b""))
        wire.send(response(fields["x-code"], "page", "Connection: close"))

    def add(self, name, annotations, directives, service="web"):
        self.objects.append(ingress(name, name, to=service, annotations=annotations))
        port = self.ports.get(service, self.pages.port)
        self.servers[name] = f"""set $service {service};
            location / {{ {directives} proxy_pass http://127.0.0.1:{port}; }}
            location = /auth {{ internal; proxy_method POST; proxy_pass_request_body off;
                proxy_set_header Content-Length ""; {set_headers(AUTH_HEADERS)}
                proxy_pass http://{self.auth.address}/check; }}""" + "".join(
            f"""location @{code} {{ {set_headers({**PAGE_HEADERS, "X-Code": code, "X-Original-URI": "$request_uri"})}
                rewrite (.*) / break; proxy_pass http://{self.pages.address}; }}""" for code in CODES)

    def add_sites(self):
        basic = ({"auth-type": "basic", "auth-secret": "users"}, "auth_basic x; auth_basic_user_file html/users;")
        forward = ({"auth-url": f"http://{self.auth.address}/check", "auth-method": "POST",
                    "auth-response-headers": "Set-Cookie,X-User", "auth-always-set-cookie": "true",
                    "auth-request-redirect": "$scheme://$host$request_uri", "auth-proxy-set-headers": "auth-headers",
                    "auth-snippet": 'proxy_set_header X-Forwarded-Host $http_host;\n'
                                    'proxy_set_header X-Team "a-${http_x_team}-100%";'},
                   "auth_request /auth; auth_request_set $cookie $upstream_http_set_cookie;"
                   "add_header Set-Cookie $cookie always; auth_request_set $user $upstream_http_x_user;"
                   "proxy_set_header X-User $user;")
        errors = {"default-backend": "pages", "custom-http-errors": ", ".join(map(str, CODES))}
        pages = "".join(f"error_page {code} = @{code};" for code in CODES)
        intercept = pages + "proxy_intercept_errors on;"
        self.add("errors", {**errors, "proxy-body-size": "4"}, intercept + "client_max_body_size 4;")
        self.add("dead", errors, intercept, "dead")
        self.add("local", {**errors, "disable-proxy-intercept-errors": "true", "denylist-source-range": "127.0.1.1"},
                 pages + "deny 127.0.1.1;")
        self.add("locked", {**errors, **basic[0]}, intercept + basic[1])
        self.add("empty", {"default-backend": "pages"}, set_headers({**PAGE_HEADERS, "X-Code": 503}), "empty")
        self.add("refused", {"default-backend": "pages"}, "", "dead")
        self.add("forward", *forward)
        for (kind, auth), (name, (allow, deny)), satisfy in itertools.product(
                {"basic": basic, "url": forward, "none": ({}, "")}.items(), LISTS.items(), ("any", "all")):
            lists = {"whitelist-source-range": allow or "", "denylist-source-range": deny or ""}
            rules = (f"deny {deny};" if deny else "") + (f"allow {allow}; deny all;" if allow else "")
            self.add(f"{satisfy}-{kind}-{name}", {**auth[0], **lists, "satisfy": satisfy},
                     f"{rules} {auth[1]} satisfy {satisfy};")

    def compare(self, host, path="/200", client="127.0.0.1", headers=None, body=None):
        """Sends a request to both, and returns what the client and each server saw if that is the same."""
        # Unlike nginx, a node also removes this header on the application's hosts without forward authentication.
        forged = {"X-User": "root"} if host == "forward" or "-url-" in host else {}

        def ask(port):
            for server in (self.web, self.pages, self.auth):
                server.requests.clear()
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, 60, (client, 0))) as connection:
                connection.request("POST" if body else "GET", path, body, {
                    "Host": host, "Accept": "text/x-page", "X-Request-ID": "id", **forged, **(headers or {})})
                got = connection.getresponse()
                text = got.read()
            return {
                "status": got.status, "body": text if text in (b"web", b"page") else None,
                "challenge": got.status == 401 and got.getheader("WWW-Authenticate", "").split(" ")[0],
                "cookie": got.getheader("Set-Cookie"), "web": [seen.get("x-user") for _, seen, _ in self.web.requests],
                "pages": [(line.split()[1].split("?")[0], seen.get("x-original-uri"), seen["x-code"],
                           [seen.get(name.lower()) for name in PAGE_HEADERS]) for line, seen, _ in self.pages.requests],
                "auth": [(line.split()[:2], [seen.get(name.lower()) for name in AUTH_HEADERS], sent)
                         for line, seen, sent in self.auth.requests]}

        expected = ask(self.nginx.port)
        assert ask(self.node.http_port) == expected, (host, path, client, headers)
        return expected


@pytest.fixture(scope="module")
def peers(tmp_path_factory):
    with contextlib.ExitStack() as stack:
        yield Peers(stack, tmp_path_factory.mktemp("peers"))


@pytest.mark.parametrize("host, more, status, body", [
    ("errors", {"path": "/404?a=%20"}, 404, b"page"), ("errors", {"path": "/401"}, 401, b"page"),
    ("errors", {"path": "/500"}, 500, b"web"), ("errors", {"body": b"too long"}, 413, b"page"),
    ("dead", {}, 502, b"page"), ("local", {"path": "/404"}, 404, b"web"),
    ("local", {"client": "127.0.1.1"}, 403, b"page"), ("locked", {}, 401, b"page"),
    ("empty", {"path": "/a?b"}, 503, b"page"), ("refused", {}, 502, None)])
def test_error_pages(peers, host, more, status, body):
    seen = peers.compare(host, **more)
    assert (seen["status"], seen["body"]) == (status, body)


def test_the_request_to_the_auth_service(peers):
    for session, status in (("ann", 200), ("bob", 403), ("", 401)):
        seen = peers.compare("forward", "/200?a=b", headers={"X-Session": session, "X-Team": "red"}, body=b"body")
        assert (seen["status"], seen["cookie"], len(seen["auth"])) == (status, "s=1", 1)


@pytest.mark.parametrize("kind", ["basic", "url", "none"])
def test_satisfy(peers, kind):
    logins = [{}, {**login(), "X-Session": "ann"}, {**login(password="no"), "X-Session": "bob"}]
    statuses = {peers.compare(f"{satisfy}-{kind}-{lists}", client=client, headers=headers)["status"]
                for satisfy, lists, client, headers in itertools.product(
                    ("any", "all"), LISTS, ("127.0.1.63", "127.0.1.64", "127.0.1.96", "127.0.2.1"), logins)}
    assert statuses == ({200, 403} if kind == "none" else {200, 401, 403})
