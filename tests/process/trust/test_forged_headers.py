"""No stranger's word about its address or identity reaches an application, by any route, protocol or node."""

import contextlib
import random
from pathlib import Path

import pytest

from support import client, h2, h3, quic
from support.api import backend, route
from support.auth import EDGE, PLAIN, SECRET, login
from support.https import https
from support.pki import Pki
from support.size import sized
from support.tenants import Recorder
from support.wait import until

ADDRESS_HEADERS = ["X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Forwarded-Port", "X-Forwarded-Prefix",
                   "X-Forwarded-Ssl", "Forwarded", "X-Real-IP", "True-Client-IP", "CF-Connecting-IP", "Client-IP",
                   "X-SSL-Client-DN", "Ssl-Client-Verify", "X-Original-URL", "X-Rewrite-URL", "X-Scheme", "CF-Visitor",
                   "X-Envoy-External-Address"]


@pytest.fixture(name="nodes", scope="module")
def fixture_nodes(module_site, tmp_path_factory):
    nodes = module_site()
    h3.enable(nodes.owner)
    nodes.ca = Path(Pki(tmp_path_factory.mktemp("pki")).authority().cert).read_text()
    return nodes


@pytest.fixture(name="apps")
def fixture_apps():
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(contextlib.closing(Recorder())) for _ in range(2)]


def access_rules(ca):
    """Each rule with the headers in which it passes an identity."""
    claims = {"secret": SECRET, "audiences": ["app"], "claimHeaders": [{"claim": "sub", "header": "X-Subject"}]}
    edit = {"request": [{"name": "X-Who", "value": "%{auth.user}"}]}
    subject = {"request": [{"name": "X-Holder", "value": "%{cert.subject}"}]}
    return [
        ({"auth": {"basic": {**PLAIN["basic"], "userHeader": "X-User"}}}, ["X-User"]),
        ({"auth": {"apiKey": {"keys": [{"name": "ci", "key": "k" * 32}], "userHeader": "Key-Name"}}}, ["Key-Name"]),
        ({"auth": {"jwt": claims}}, ["X-Subject"]),
        ({"auth": PLAIN, "headers": edit}, ["X-Who"]),
        ({"auth": {"forward": {"backend": "other", "responseHeaders": ["X-Account"]}}},
         ["X-Account", "Remote-User", "Remote-Groups", "X-Auth-Request-User", "X-authentik-username"]),
        ({"tls": {**EDGE, "clientAuth": {"policy": "Optional", "ca": ca}}, "headers": subject}, ["X-Holder"]),
    ]


def open_routes(space, app, other):
    """The ways in which a route without that rule can lead to the application."""
    def named(name, to, namespace=space, **spec):
        return route(name, f"{name}.{space}.test", to, namespace=namespace, tls=EDGE, **spec)

    guest = named("guest", "app", f"{space}-guest")
    guest["spec"]["to"][0]["namespace"] = space
    return [
        [route("sibling", f"site.{space}.test", "twin", namespace=space, path="/open", tls=EDGE)],
        [named("second", "app")],
        [named("twin", "twin")],
        [named("by-name", "by-name"), backend("by-name", f"localhost:{app.port}", namespace=space)],
        [named("mirror", "other", mirrors=[{"backend": "app"}])],
        [named("fallback", "empty", fallback={"backend": "app"}), backend("empty", namespace=space)],
        [named("errors", "empty", errorBackend={"backend": "app"}, interceptErrors=[503]),
         backend("empty", namespace=space)],
        [named("elsewhere", "app", f"{space}-next"), backend("app", app.address, namespace=f"{space}-next")],
        [guest],
    ], [backend("app", app.address, namespace=space, allowNamespaces=[f"{space}-guest"]),
        backend("twin", app.address, namespace=space), backend("other", other.address, namespace=space)]


def spell(rng, name):
    return rng.choice([name, name.lower(), name.upper(), name.replace("-", "_"), name.replace("-", ".", 1)])


def send_http1(node, host, fields):
    node.get(host, "/open", headers=fields)


def send_https(node, host, fields):
    https(node, host, "/open", fields)


def send_trailers(node, host, fields):
    forged = "".join(f"{name}: {value}\r\n" for name, value in fields.items() if name != "X-Mark")
    client.send_raw(node.http_port, (f"POST /open HTTP/1.1\r\nHost: {host}\r\nX-Mark: {fields['X-Mark']}\r\n"
                                     "Connection: close\r\nTransfer-Encoding: chunked\r\n\r\n"
                                     f"1\r\nx\r\n0\r\n{forged}\r\n").encode())


def send_frames(module):
    def send(node, host, fields):
        with contextlib.closing(module.connect(node, host)) as peer:
            peer.answer(peer.open("/open", host=host, fields=[(name.lower(), value) for name, value in fields.items()]))

    return send


@pytest.mark.parametrize("seed", range(sized(6, 36)))
def test_no_forged_header_reaches_the_application(nodes, apps, seed):
    quic.require()
    rng = random.Random(seed)
    space = f"s{seed}"
    rule, identity_headers = access_rules(nodes.ca)[seed % 6]
    ways, backends = open_routes(space, *apps)
    writes = [[route("site", f"site.{space}.test", "app", namespace=space, **{"tls": EDGE, **rule})], *ways]
    rng.shuffle(writes)
    nodes.apply(*backends)
    for objects in writes:
        nodes.apply(*objects)
    for way in ways:
        host = way[0]["spec"]["host"]
        until(lambda host=host: nodes.owner.get(host, "/open") and apps[0].having(host), f"{host} reaches the app")
        for node in nodes:
            for number, send in enumerate((send_http1, send_https, send_trailers, send_frames(h2), send_frames(h3))):
                mark = f"{host}-{node.name}-{number}"
                names = [*identity_headers, *rng.sample(ADDRESS_HEADERS, 4)]
                send(node, host, {"X-Mark": mark, **{spell(rng, name): "forged" for name in names}})
                if way[0]["metadata"]["name"] != "errors" or send is not send_trailers:
                    until(lambda mark=mark: apps[0].having(mark), f"{mark} arrives")
    assert not apps[0].having("forged")
    assert "removed an identity header that a client sent" in nodes.owner.log()


def test_other_applications_still_get_that_header(nodes, apps):
    rule, _ = access_rules(nodes.ca)[0]
    nodes.apply(backend("first", apps[0].address), route("first", "first.test", "first", **rule),
                backend("second", apps[1].address), route("second", "second.test", "second"),
                route("open", "open.test", "first"))
    assert nodes.front.get("first.test", headers={"X-User": "forged", **login()}).status == 200
    assert nodes.front.get("second.test", headers={"X-User": "bob"}).status == 200
    assert apps[0].having("X-User: ann") and apps[1].having("X-User: bob") and not apps[0].having("forged")
    nodes.api.delete("routes", "first")
    assert nodes.front.get("open.test", headers={"X-User": "eve"}).status == 200
    assert apps[0].having("X-User: eve")


def test_a_named_proxy_is_believed(make_site, apps):
    nodes = make_site()
    cdn = {"trustedProxies": ["127.0.0.3"], "header": "X-Visitor"}
    nodes.apply(backend("web", apps[0].address), route("web", "web.test", "web", tls=EDGE),
                route("cdn", "cdn.test", "web", tls=EDGE, clientAddress=cdn))
    nodes.api.put("settings", "default", {"trustedProxies": ["127.0.0.2"]})
    claims = {"X-Forwarded-For": "203.0.113.7", "X-Real-IP": "203.0.113.7", "X-Visitor": "203.0.113.7"}
    for host, source, count in (("web", 2, 3), ("web", 3, 1), ("cdn", 2, 2), ("cdn", 3, 3), ("cdn", 4, 0)):
        apps[0].received.clear()
        assert https(nodes.front, f"{host}.test", headers=claims, source=f"127.0.0.{source}").status == 200
        assert apps[0].received[-1].count(b"203.0.113.7") == count, (host, source, apps[0].received)
    assert "dropped the forwarded headers of a peer that is not in trustedProxies" in nodes.owner.log()


@pytest.mark.parametrize("sent, passed", [
    ({"X-Forwarded-For": "203.0.113.7", "CF-Connecting-IP": "203.0.113.7", "X-Real-IP": "192.0.2.6"},
     "CF-Connecting-IP"),
    ({"X-Forwarded-For": "2001:db8::7", "X-Real-IP": "2001:DB8:0::7", "X_Real_IP": "192.0.2.6"}, "X-Real-IP"),
    ({"Forwarded": "for=203.0.113.7", "X-Scheme": "https", "Client-IP": "192.0.2.6, 203.0.113.7"}, "X-Scheme"),
    ({"X-Real-IP": "203.0.113.7"}, "X-Real-IP")])
def test_a_named_proxy_passes_on_no_second_address(make_site, apps, sent, passed):
    nodes = make_site()
    nodes.apply(backend("web", apps[0].address), route("web", "web.test", "web", tls=EDGE))
    nodes.api.put("settings", "default", {"trustedProxies": ["127.0.0.2"]})
    for node in nodes:
        apps[0].received.clear()
        assert https(node, "web.test", headers=sent, source="127.0.0.2").status == 200
        assert apps[0].having(f"{passed}: {sent[passed]}") and not apps[0].having("192.0.2.6")
