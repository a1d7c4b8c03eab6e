"""Each alias of a Route has its own claim, certificate and status."""

import contextlib
import json
import socket
import ssl
from pathlib import Path

import pytest

from support import client, h2
from support.api import apply, backend, documents, route
from support.cluster import Cluster
from support.future import cluster_wide
from support.pki import Pki, TlsScript, server_context
from support.ports import free_port
from support.wait import SLOW, until

EDGE = {"termination": "Edge"}


@pytest.fixture(scope="module", name="running")
def fixture_running(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("aliases"), 1, workers=1)
    try:
        cluster[0].https_port = free_port()
        yield cluster[0].start(extra=("--listen.https", f"127.0.0.1:{cluster[0].https_port}")).wait_ready()
    finally:
        cluster.stop()


@pytest.fixture(name="node")
def fixture_node(running):
    """Deletes the objects of the test when it ends."""
    yield running
    items = running.api.call("GET", "/v1/export", expect=200).json()["items"]
    made = [item for item in items if item["kind"] != "Token"]
    if made:
        running.api.apply(documents(*made), "?delete")


@pytest.fixture(scope="module", name="pki")
def fixture_pki(tmp_path_factory):
    return Pki(tmp_path_factory.mktemp("pki"))


def site(namespace, host, *aliases, name="web", **spec):
    """A Route that responds with its namespace."""
    return route(name, host, namespace=namespace, aliases=aliases, respond={"body": namespace}, **spec)


def settings(**spec):
    return cluster_wide("Settings", "default", **spec)


def certificate(name, leaf):
    return {"kind": "Certificate", "metadata": {"namespace": "shop", "name": name},
            "spec": {"chain": Path(leaf.cert).read_text(), "key": Path(leaf.key).read_text()}}


def write(node, *items, **options):
    for item in items:
        apply(node, item, **options)


def owner(node, host, path="/"):
    """The namespace that gets the request, or None. Explain must agree."""
    explained = node.api.call("POST", "/v1/explain", {"host": host, "path": path}, expect=200).json()
    response = node.get(host, path)
    namespace = response.text if response.status == 200 else None
    assert (explained.get("route", "").partition("/")[0] or None) == namespace
    return namespace


def status(node, namespace="shop"):
    return node.api.get("routes", "web", namespace)["status"]


def reasons(node, namespace="shop"):
    found = status(node, namespace)
    return [found["reason"], *(alias["reason"] for alias in found["aliases"])]


def tenant(node, namespace, name):
    made = node.ctl("token", "create", "--role", "editor", "--namespace", namespace, name)
    assert made.returncode == 0, made.stderr
    return {"Authorization": f"Bearer {made.stdout.strip()}"}


def connect(node, pki, host, leaf=None):
    """An HTTP/2 connection that has verified the certificate for the host."""
    context = ssl.create_default_context(cafile=pki.authority().cert)
    context.set_alpn_protocols(["h2"])
    if leaf:
        context.load_cert_chain(leaf.cert, leaf.key)
    plain = socket.create_connection(("127.0.0.1", node.https_port), 10 * SLOW)
    return contextlib.closing(h2.Peer(context.wrap_socket(plain, server_hostname=host)))


def test_aliases_serve_and_are_shown(node, make_origin):
    web = make_origin("web")
    apply(node, backend("web", web.address, namespace="shop"), route(
        "web", "shop.test", "web", namespace="shop", aliases=["WWW.Shop.Test.", "*.eu.shop.test", "shop.example"]))
    stored = node.api.get("routes", "web", "shop")
    assert stored["spec"]["aliases"] == ["www.shop.test", "*.eu.shop.test", "shop.example"]
    assert stored["status"]["aliases"] == [
        {"host": host, "admitted": True, "reason": "Admitted"} for host in stored["spec"]["aliases"]]
    assert "warnings" not in stored["status"]
    for host in ("shop.test", "www.shop.test", "de.eu.shop.test", "shop.example"):
        assert node.get(host).status == 200 and web.requests[-1][2]["Host"] == host
    assert node.get("eu.shop.test").status == 404
    assert node.api.get("backends", "web", "shop")["status"]["routes"] == 1
    assert [len(node.api.list("routes", f"?search={text}")) for text in ("shop.example", "other")] == [1, 0]
    assert " shop.test,www.shop.test,*.eu.shop.test,+1 " in node.ctl("get", "routes", "-n", "shop").stdout
    assert ",shop.example " in node.ctl("get", "routes", "-n", "shop", "-o", "wide").stdout
    assert "host: shop.example" in node.ctl("describe", "route", "web", "-n", "shop").stdout
    assert "Route shop/web" in node.ctl("explain", "http://de.eu.shop.test/").stdout
    node.api.write("PATCH", node.api.path("routes", "web", "shop"), {"spec": {"aliases": ["shop.example"]}})
    assert [node.get(host).status for host in ("www.shop.test", "shop.example")] == [404, 200]


@pytest.mark.parametrize("aliases, spec, error", [
    (["b.test", "B.test."], {}, 'aliases[1]: "b.test" is listed twice'),
    (["A.test"], {}, "aliases[0]: \"a.test\" is already the route's host"),
    (["b.test:8080"], {}, "aliases[0]"), ([""], {}, "aliases[0]"),
    ([f"h{i}.test" for i in range(101)], {}, "100"),
    (["**.b.test"], {"tls": {**EDGE, "acme": True}}, "for aliases[0], a wildcard certificate covers one label"),
    (["*.b.test"], {"tls": {"termination": "Reencrypt"}}, "needs tls.serverName"),
    ([f"h{i}.test" for i in range(100)],
     {"errorPages": [{"status": code, "body": "x" * 30000} for code in (502, 503)]}, "use fewer aliases"),
], ids=["twice", "own", "port", "empty", "count", "acme", "reencrypt", "size"])
def test_bad_aliases_are_refused(node, aliases, spec, error):
    response = apply(node, route("web", "a.test", "web", aliases=aliases, **spec), expect=422)
    fault, = response.json()["errors"]
    assert error in f"{fault['path']}: {fault['message']}"


def test_an_added_alias_is_as_young_as_the_edit(node):
    early = tenant(node, "early", "adds")
    write(node, site("early", "early.test", "shop.test"))
    saved, = node.api.call("GET", "/v1/export", expect=200).json()["items"][:1]
    write(node, site("early", "early.test"), site("shop", "shop.test", "www.shop.test"))
    taking = site("early", "early.test", "shop.test", "www.shop.test", "free.test")
    for item in (saved, taking, taking | {"metadata": {**taking["metadata"], "labels": {"a": "b"}}},
                 site("early", "www.shop.test", "early.test", "shop.test", "free.test"), taking):
        response = apply(node, item, headers=early)
        assert "alias shop.test: not served" in response.text
        assert owner(node, "shop.test") == owner(node, "www.shop.test") == "shop"
    assert owner(node, "early.test") == owner(node, "free.test") == "early"
    assert reasons(node, "early") == ["Admitted", "HostAlreadyClaimed", "HostAlreadyClaimed", "Admitted"]
    assert status(node, "early")["aliases"][1]["claimedBy"] == "shop/web"
    assert [item["metadata"]["namespace"] for item in node.api.list("routes", "?troubled=true")] == ["early"]

    write(node, site("shop", "shop.test"), site("shop", "shop.test", "www.shop.test"))
    assert [owner(node, host) for host in ("shop.test", "www.shop.test")] == ["shop", "early"]


def test_reordering_swapping_and_exporting_keep_the_ages(node):
    hosts = ["a.test", "b.test", "c.test"]
    write(node, site("late", "late.test"), site("shop", *hosts), site("late", "late.test", *hosts))
    for order in ("acb", "bca", "cab", "abc"):
        write(node, site("shop", *(f"{letter}.test" for letter in order)))
        assert [owner(node, host) for host in hosts] == ["shop"] * 3
    write(node, site("shop", "new.test", *hosts))
    assert status(node)["heir"] == "late/web"
    items = [item for item in node.api.call("GET", "/v1/export", expect=200).json()["items"] if item["kind"] == "Route"]
    node.api.apply(documents(*items), "?delete")
    write(node, *items)  # "late" comes first
    assert [owner(node, host) for host in hosts] == ["shop"] * 3
    assert node.api.call("GET", "/v1/export", expect=200).json()["items"][:2] == items


def test_one_write_moves_a_host_within_its_namespace(node):
    write(node, site("shop", "a.test", "x.test"), site("late", "x.test"))
    for web, other in ((["a.test"], ["x.test"]), (["x.test"], ["b.test"]), (["a.test"], ["b.test", "x.test"])):
        apply(node, site("shop", *other, name="other"), site("shop", *web), query="?strict")
        assert owner(node, "x.test") == "shop"
    refused = apply(node, site("shop", "b.test", name="other"), query="?strict", expect=409)
    assert "x.test of Route shop/other passes to the namespace of its oldest remaining route: late/web" in refused.text
    apply(node, site("shop", "b.test", name="other"), site("third", "x.test"))
    assert owner(node, "x.test") == "late"


@pytest.mark.parametrize("field", ["alias", "hosts"])
def test_similar_fields_suggest_aliases(node, field):
    assert "did you mean aliases?" in apply(node, site("shop", "a.test", **{field: ["b.test"]}), expect=422).text


def test_aliases_serve_when_the_own_host_is_lost_and_share_paths(node):
    write(node, site("other", "a.test"), site("other", "b.test", name="b"), site("shop", "a.test", "c.test"))
    assert reasons(node) == ["HostAlreadyClaimed", "Admitted"] and owner(node, "c.test") == "shop"
    write(node, site("shop", "c.test", "b.test", path="/pay"))
    assert owner(node, "b.test", "/pay") == "other"
    write(node, settings(admission={"ownership": "Shared"}))
    assert [owner(node, "b.test", path) for path in ("/", "/pay")] == ["other", "shop"]


def test_host_policies_apply_to_each_alias(node):
    write(node, settings(admission={"allowedDomains": ["shop.test"], "wildcards": False}),
          site("shop", "shop.test", "bank.test", "*.shop.test", "www.shop.test"))
    assert reasons(node) == ["Admitted", "HostNotAllowed", "WildcardNotAllowed", "Admitted"]
    assert [owner(node, host) for host in ("bank.test", "x.shop.test", "www.shop.test")] == [None, None, "shop"]

    write(node, settings(admission={"wildcardOwnsSubdomains": True},
                         requiredHsts=[{"domains": ["bank.test"], "minMaxAge": "24h"}]),
          site("other", "other.test", "x.shop.test"))
    assert reasons(node, "other") == ["Admitted", "HostAlreadyClaimed"] and owner(node, "x.shop.test") == "shop"
    assert "requiredHsts" in apply(node, site("shop", "shop.test", "bank.test", tls=EDGE), expect=422).text
    limited = tenant(node, "shop", "catches")
    for host in ("*", "**.test"):
        apply(node, site("shop", "shop.test", host), headers=limited, expect=403)


def test_listeners_have_their_own_claims_on_an_alias(node):
    port = free_port()
    write(node, cluster_wide("Listener", "side", port=port, addresses=["127.0.0.1"]),
          site("shop", "a.test", "b.test", "c.test"), site("other", "b.test", listeners=["side"]),
          site("shop", "a.test", "b.test", "c.test", listeners=["http", "side"]))
    until(lambda: client.get(port, "c.test").text == "shop", "the Listener is open")
    assert client.get(port, "b.test").text == "other"
    assert node.api.get("listeners", "side")["status"]["routes"] == 2
    assert any(text.startswith("alias b.test: on listener side") for text in status(node)["warnings"])


def test_dry_runs_predict_the_effect_on_aliases(node):
    write(node, site("other", "taken.test"), site("shop", "shop.test", "shop.example"))
    taking = apply(node, site("shop", "shop.test", "taken.test"), query="?dryRun").json()
    assert "alias taken.test: not served" in json.dumps(taking["items"])
    refused = apply(node, settings(admission={"allowedDomains": ["shop.test", "taken.test"]}), query="?strict",
                    expect=409)
    assert "1 route: Settings.admission would deny the host (Route shop/web at its alias shop.example)" in refused.text
    apply(node, site("shop", "shop.example", "shop.test"), query="?strict")
    refused = apply(node, site("shop", "shop.example"), query="?strict", expect=409)
    assert "spec.aliases would be removed (Route shop/web at its alias shop.test)" in refused.text


def test_limits_and_sticky_cookies_belong_to_the_route(node, make_origin):
    origins = [make_origin(name) for name in "ab"]
    apply(node, backend("web", *(origin.address for origin in origins)),
          route("web", "a.test", "web", aliases=["b.test"], sticky={"cookie": "route"},
                rateLimit={"requests": 5, "window": "1h"}))
    first = node.get("a.test")
    cookie = {"Cookie": first.headers["Set-Cookie"].partition(";")[0]}
    assert {node.get("b.test", headers=cookie).text for _ in range(4)} == {first.text}
    assert node.get("a.test").status == node.get("b.test").status == 429


def test_each_host_gets_a_certificate_that_covers_it(node, pki):
    hosts = ["shop.test", "www.shop.test", "shop.example", "bare.test"]
    apply(node, certificate("main", pki.leaf(*hosts[:2])), certificate("second", pki.leaf("shop.example")),
          site("shop", *hosts, tls={**EDGE, "certificate": "main", "insecure": "Redirect"}))
    for host in hosts[:3]:
        with connect(node, pki, host) as peer:
            assert peer.ask(host=host, scheme="https")[::2] == (200, b"shop")
        assert node.get(host, "/a?b").headers["Location"] == f"https://{host}:{node.https_port}/a?b"
    warning, = status(node)["warnings"]
    assert warning.startswith("alias bare.test: Certificate shop/main does not cover bare.test")
    assert node.api.get("certificates", "main", "shop")["status"]["routes"] == 1
    refused = node.api.apply(documents(certificate("second", pki.leaf("shop.example"))), "?delete&strict", expect=409)
    assert "at its alias shop.example" in refused.text

    apply(node, certificate("third", pki.leaf("bare.test")))
    with connect(node, pki, "bare.test"):
        assert "warnings" not in status(node)


def test_a_reused_connection_does_not_bypass_mtls_on_an_alias(node, pki):
    mtls = {**EDGE, "clientAuth": {"policy": "Required", "ca": Path(pki.authority().cert).read_text()}}
    write(node, certificate("all", pki.leaf("*.m.test")), site("shop", "open.m.test", name="open", tls=EDGE),
          site("shop", "a.m.test", "b.m.test", "open.m.test", path="/admin", tls=mtls))
    hosts = ("a.m.test", "b.m.test", "open.m.test")
    with connect(node, pki, "open.m.test") as peer:
        assert [peer.ask("/admin", host=host, scheme="https")[0] for host in hosts] == [421, 421, 421]
    with connect(node, pki, "b.m.test", pki.leaf("ann", usage="clientAuth")) as peer:
        assert [peer.ask("/admin", host=host, scheme="https")[0] for host in hosts] == [200, 200, 421]
    with pytest.raises((ssl.SSLError, ConnectionError, EOFError)), connect(node, pki, "b.m.test") as peer:
        peer.ask("/admin", host="b.m.test", scheme="https")
    assert "421" in status(node)["aliases"][1]["message"]


def test_endpoints_get_the_alias_as_the_server_name(node, pki):
    leaf = pki.leaf("*.e.test")
    reencrypt = {"termination": "Reencrypt", "destinationCa": Path(pki.authority().cert).read_text()}
    with contextlib.closing(TlsScript(server_context(leaf))) as origin:
        apply(node, certificate("all", leaf), backend("tls", origin.address, namespace="shop"),
              route("re", "a.e.test", "tls", namespace="shop", aliases=["b.e.test"], tls=reencrypt),
              route("one", "c.e.test", "tls", namespace="shop", aliases=["d.e.test"],
                    tls={**reencrypt, "serverName": "one.e.test"}),
              route("pass", "e.e.test", "tls", namespace="shop", aliases=["f.e.test"],
                    tls={"termination": "Passthrough"}))
        for host in ("a.e.test", "b.e.test", "d.e.test"):
            with connect(node, pki, host) as peer:
                assert peer.ask(host=host, scheme="https")[0] == 200
        with ssl.create_default_context(cafile=pki.authority().cert).wrap_socket(
                socket.create_connection(("127.0.0.1", node.https_port), 10 * SLOW), server_hostname="f.e.test") as tls:
            tls.sendall(b"GET / HTTP/1.1\r\nHost: f.e.test\r\n\r\n")
            assert tls.recv(4096).startswith(b"HTTP/1.1 200")
        assert [name for name, *_ in origin.connections] == ["a.e.test", "b.e.test", "one.e.test", "f.e.test"]


def test_a_generated_host_can_have_aliases(node):
    hostless = site("shop", None, "www.shop.test", "web-shop.apps.test")
    del hostless["spec"]["host"]
    write(node, cluster_wide("Shard", "all", domain="apps.test"), hostless)
    assert reasons(node) == ["Admitted"] * 3 and status(node)["host"] == "web-shop.apps.test"
    write(node, cluster_wide("Shard", "all"))
    assert reasons(node) == ["NoHost", "Admitted", "Admitted"]
    assert owner(node, "www.shop.test") == owner(node, "web-shop.apps.test") == "shop"
