"""An import states what its source means, whatever Skein's defaults are: address families, scopes and rules."""

import json

import pytest

from support import import_kube
from support.import_haproxy import HEAD
from support.import_site import ImportSite, translate
from support.pki import Pki
from support.ports import free_port
from support.real_proxies import HAPROXY, NGINX
from support.wait import until

V4, V6 = "127.0.0.1", "::1"
NGINX_SOCKETS = [("[::]:PORT", [V6]), ("PORT", [V4]), ("PORT|[::]:PORT", [V4, V6]),
                 ("[::]:PORT ipv6only=off", [V4, V6]), ("[::1]:PORT", [V6]), ("127.0.0.1:PORT|[::]:PORT", [V4, V6])]
HAPROXY_SOCKETS = [(":::PORT v6only", [V6]), ("*:PORT", [V4]), ("*:PORT|[::]:PORT v6only", [V4, V6]),
                   (":::PORT", [V4, V6]), ("ipv6@:PORT v4v6", [V4, V6]), ("[::1]:PORT", [V6])]


class LoopbackSite(ImportSite):
    def __init__(self, folder):
        super().__init__(folder)
        self.owner.tcp_host = V4


@pytest.fixture(scope="module", name="site")
def fixture_site(module_site):
    return module_site(LoopbackSite)


def nginx(sockets, mode):
    listens = "".join(f"listen {socket}{' ssl' * (mode == 'https')}; " for socket in sockets)
    if mode == "tcp":
        return ("load_module /usr/lib/nginx/modules/ngx_stream_module.so; events {} "
                f"stream {{ server {{ {listens} proxy_pass @a; }} }}")
    keys = "ssl_certificate site.pem; ssl_certificate_key site.pem;" * (mode == "https")
    return ("events {} http { access_log off; "
            f"server {{ {listens} {keys} location / {{ proxy_pass http://@a; }} }} }}")


def haproxy(sockets, mode):
    binds = "".join(f" bind {socket}{' ssl crt site.pem' * (mode == 'https')}\n" for socket in sockets)
    return f"{HEAD}listen web\n mode {'tcp' if mode == 'tcp' else 'http'}\n{binds} server s @a\n"


def served(site, port, secure):
    return [address for address in (V4, V6)
            if site.attempt(port, secure=secure, address=address, source=address)[1] == "a"]


@pytest.mark.parametrize("mode", ["http", "https", "tcp"])
@pytest.mark.parametrize("proxy, write, cases", [(NGINX, nginx, NGINX_SOCKETS), (HAPROXY, haproxy, HAPROXY_SOCKETS)],
                         ids=["nginx", "haproxy"])
def test_a_port_has_the_families_of_the_file(site, proxy, write, cases, mode):
    secure = mode == "https"
    site.proxy = proxy
    for sockets, expected in cases:
        text = write(sockets.split("|"), mode)
        real, ours = free_port(), free_port()
        with site.real(text.replace("PORT", str(real)), []):
            until(lambda: served(site, real, secure) == expected, f"the real proxy serves {sockets}")
        with site.imported(text.replace("PORT", str(ours))):
            until(lambda: served(site, ours, secure) == expected, f"Skein serves {sockets}")


@pytest.mark.parametrize("mode, port", [("http", "80"), ("https", "443")])
@pytest.mark.parametrize("sockets, expected", NGINX_SOCKETS[:4])
def test_a_main_port_has_the_families_of_the_file(site, sockets, expected, mode, port):
    secure = mode == "https"
    site.proxy = NGINX
    with site.imported(nginx(sockets.replace("PORT", port).split("|"), mode)):
        until(lambda: served(site, site.ports[secure], secure) == expected, f"Skein serves {sockets}")


def found(value, key):
    """The values of a key at any depth."""
    if isinstance(value, dict):
        return ([value[key]] if key in value else []) + found(list(value.values()), key)
    return [hit for item in value for hit in found(item, key)] if isinstance(value, list) else []


def objects_of(source):
    result = translate(source if isinstance(source, str) else json.dumps({"apiVersion": "v1", "items": source}))
    assert result.returncode in (0, 1) and result.stdout, result.stderr
    return json.loads(result.stdout)


def limited(path):
    return f"location {path} {{ limit_req zone=z; limit_conn c 2; allow 10.0.0.0/8; deny all; proxy_pass http://a; }}"


ZONES = "limit_req_zone $binary_remote_addr zone=z:1m rate=1r/s; limit_conn_zone $binary_remote_addr zone=c:1m;"
TRACKED = (f"{HEAD}listen l\n bind :81\n server s 192.0.2.1:1\n stick-table type ip size 1k PEERS store "
           "http_req_rate(10s)\n http-request track-sc0 src\n http-request deny if { sc0_http_req_rate gt 5 }\n")


@pytest.mark.parametrize("source, scope", [
    (f"{ZONES} server {{ {limited('/')} }}", "Node"),
    (f"{ZONES} server {{ {''.join(limited(f'/{number}') for number in range(9))} }}", "Node"),
    (TRACKED.replace("PEERS", ""), "Node"),
    (TRACKED.replace("PEERS", "peers p") + "peers p\n peer a 192.0.2.1:1\n", "Cluster"),
    ([import_kube.ingress("a", "a.test", annotations={"limit-rps": "1", "limit-rpm": "9"})], "Node"),
    ([import_kube.openshift("a", host="a.test", annotations={
        "rate-limit-connections": "true", "rate-limit-connections.rate-http": "5"})], "Node"),
], ids=["nginx", "policy", "haproxy", "peers", "ingress", "openshift"])
def test_a_rate_states_its_scope(source, scope):
    objects = objects_of(source)
    limits = found(objects, "rateLimit") + sum(found(objects, "rateLimits"), [])
    assert {limit.get("scope") for limit in limits if "requests" in limit} == {scope}
    assert not any("scope" in limit for limit in limits if "requests" not in limit)


@pytest.mark.parametrize("given, written", [
    ("CN=app", ["^.*(?:CN=app).*$"]), ("^CN=app$", ["^CN=app$"]), ("^CN=a|CN=b$", ["^.*(?:^CN=a|CN=b$).*$"]),
    ("^CN=a\\$", ["^.*(?:^CN=a\\$).*$"]), ("\\QCN=a+", ["^.*(?:\\QCN=a+\\E).*$"]), ("a)|(b", [])])
def test_a_subject_pattern_gets_anchors_and_keeps_its_meaning(tmp_path, given, written):
    ingress = import_kube.ingress("a", "a.test", tls=[{"hosts": ["a.test"]}],
                                  annotations={"auth-tls-secret": "default/ca", "auth-tls-match-cn": given})
    objects = objects_of([ingress, import_kube.secret("ca", {"ca.crt": Pki(tmp_path).self_signed("ca").cert})])
    assert sorted(set(found(objects, "subjectPattern"))) == written
    assert written or not found(objects, "to")


def annotated(**annotations):
    return [import_kube.ingress("a", "a.test", annotations={
        key.replace("_", "-"): value for key, value in annotations.items()})]


@pytest.mark.parametrize("source", [
    "server { location / { deny all; proxy_pass http://a; } }",
    "server { location / { allow unix:; deny all; proxy_pass http://a; } }",
    "server { location / { deny 10.0.0.0/8; allow 10.1.0.0/16; deny all; proxy_pass http://a; } }",
    "server { location / { auth_basic off; auth_request off; satisfy any; deny all; proxy_pass http://a; } }",
    f"{HEAD}listen l\n bind :81\n server s 192.0.2.1:1\n"
    " http-request deny unless { src 10.0.0.0/8 } { src 192.0.2.0/24 }\n",
    f"{HEAD}listen l\n bind :81\n server s 192.0.2.1:1\n"
    " http-request deny unless { src 10.0.0.0/8 }\n http-request deny unless { src 192.0.2.0/24 }\n",
    annotated(whitelist_source_range=","),
    annotated(whitelist_source_range="nonsense"),
    annotated(auth_type="basic", auth_secret="absent"),
])
def test_a_rule_that_admits_no_client_does_not_become_an_empty_one(source):
    objects = objects_of(source)
    assert all(found(objects, "allowFrom")) and all(found(objects, "auth"))
    assert not found(objects, "to"), objects


@pytest.mark.parametrize("annotations", [{"kubernetes.io/ingress.class": "alb",
                                          "alb.ingress.kubernetes.io/scheme": "internet-facing"},
                                         {"kubernetes.io/ingress.class": "gce"},
                                         {"nginx.ingress.kubernetes.io/use-regex": "true"}])
def test_a_star_that_is_a_wildcard_does_not_stay_in_a_prefix(annotations):
    ingress = import_kube.ingress("a", "a.test", "/admin/*", path_type="ImplementationSpecific")
    ingress["metadata"]["annotations"] = annotations
    routes = [item["spec"] for item in objects_of([ingress]) if "to" in item["spec"]]
    assert routes and not any("*" in spec["path"] for spec in routes if spec.get("pathType") != "Regex"), routes


@pytest.mark.parametrize("mode", ["http", "tcp"])
@pytest.mark.parametrize("write, socket", [(nginx, "8000 proxy_protocol"), (haproxy, ":8000 accept-proxy")])
def test_a_proxy_header_is_taken_from_any_peer(write, socket, mode):
    result = translate(write([socket], mode).replace("@a", "192.0.2.1:80"))
    assert result.returncode == 0, result.stderr
    port, = (item["spec"] for item in json.loads(result.stdout) if item["kind"] in ("Listener", "TcpRoute"))
    assert (port["proxyProtocol"], port["allowPeers"]) == (True, ["0.0.0.0/0", "::/0"])


def test_each_source_has_the_forwarded_headers_of_its_router():
    kube = import_kube
    inputs = [[kube.GATEWAY, kube.http_route("web", "a.gw.test", kube.http_rule("a"))],
              [kube.openshift("a", host="openshift"),
               kube.openshift("b", annotations={"set-forwarded-headers": "Never"}, host="annotated")],
              *([kube.ingress(name, name, ingressClassName=name)] for name in ("nginx", "traefik", "kong"))]
    routes = [spec for objects in inputs for spec in kube.specs(kube.run(objects), "Route")]
    assert {spec["host"]: spec.get("forwarded") for spec in routes if "to" in spec} == {
        "a.gw.test": None, "openshift": "Append", "annotated": "Never", "nginx": "Replace", "traefik": "Trusted",
        "kong": "Append"}


@pytest.mark.parametrize("fields, cause", [
    ({"filters": {"requests": [{"type": "ExternalAuth"}]}}, "the filter ExternalAuth is not supported"),
    ({"requireLogin": True}, "the field requireLogin is unknown")])
def test_the_routes_of_a_listener_that_may_restrict_are_denied(fields, cause):
    kube = import_kube
    gateway = {**kube.GATEWAY, "spec": {"listeners": [{"name": "http", "protocol": "HTTP", "port": 80, **fields}]}}
    result = kube.run([gateway, kube.http_route("web", "a.gw.test", kube.http_rule("a"))], code=1)
    assert cause in result.stderr
    assert [spec.get("respond", {}).get("status") for spec in kube.specs(result, "Route")] == [403]
