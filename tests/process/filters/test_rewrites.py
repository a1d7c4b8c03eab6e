"""Rewrites of the host, query, slashes and cookie domains, on an owner and a non-owner, over HTTP/1.1 and HTTP/2."""

import contextlib
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import pytest

from support.api import apply, backend, route
from support.pki import Pki, TlsScript, server_context
from support.reflection import explain, nginx, over_http1, reflecting, refusal, responses, sending, value
from support.wait import until


@pytest.fixture(name="nodes", scope="module")
def fixture_nodes(module_site):
    cluster = module_site()
    with reflecting() as cluster.web:
        apply(cluster, backend("web", cluster.web.address))
        yield cluster


@pytest.mark.parametrize("host, sent, other", [
    ("App.Internal.:8080", "app.internal:8080", "app.internal:8081"), ("10.0.0.1:80", "10.0.0.1:80", "10.0.0.10"),
    ("[2001:DB8:0::1]:8080", "[2001:db8::1]:8080", "[2001:db8::1]:1"), ("[::1]", "[::1]", "[::2]")])
def test_the_host_may_have_a_port_or_be_an_address(nodes, host, sent, other):
    apply(nodes, route("host", "host", "web", rewrite={"host": host, "responses": True}))
    assert value(nodes, "got-host", "host") == sent
    assert value(nodes, "got-x-forwarded-host", "host") == "host"
    assert f"rewrite changes the host to {sent}" in explain(nodes, "http://host/")["steps"]
    name = sent if sent.endswith("]") else sent.rpartition(":")[0]
    for location, expected in ((sent, "host:81"), (name, "host:81"), (f"{name}:{nodes.web.port}", "host:81"),
                               (other, other)):
        assert value(nodes, "location", "host:81", "/", sending("Location", f"http://{location}/a")) == \
            f"http://{expected}/a"


def test_an_http2_endpoint_gets_the_port_in_the_authority(nodes, tmp_path):
    with nginx(tmp_path, "http2; add_header Got '$server_protocol $http_host'; return 204;") as port:
        apply(nodes, backend("h2", f"127.0.0.1:{port}", protocol="Http2"),
              route("h2", "h2", "h2", rewrite={"host": "[::1]:8080"}))
        assert value(nodes, "got", "h2") == "HTTP/2.0 [::1]:8080"


def test_the_host_does_not_change_the_tls_server_name(nodes, tmp_path):
    pki = Pki(tmp_path)
    with contextlib.closing(TlsScript(server_context(pki.leaf("sni.test")))) as origin:
        tls = {"termination": "Reencrypt", "insecure": "Allow", "destinationCa": Path(pki.authority().cert).read_text()}
        apply(nodes, backend("sni", origin.address),
              route("sni", "sni.test", "sni", tls=tls, rewrite={"host": "app.internal:8443"}))
        assert value(nodes, ":status", "sni.test") == "200"
        assert {name for name, *_ in origin.connections} == {"sni.test"}
        assert {fields["host"] for _, fields, _ in origin.requests} == {"app.internal:8443"}


def test_probes_and_auth_services_accept_the_same_hosts(nodes):
    with reflecting() as service:
        auth = {"forward": {"backend": "probed", "host": "[::1]:9000"}}
        apply(nodes, backend("probed", service.address, healthCheck={"type": "Http", "host": "app.internal:8008"}),
              route("probed", "probed", "probed", auth=auth))
        assert value(nodes, ":status", "probed") == "200"
        until(lambda: {"app.internal:8008", "[::1]:9000"} <= {seen.field("host") for seen in service.requests},
              "the probe and the subrequest have their hosts")
        nodes[0].api.delete("backends", "probed")


@pytest.mark.parametrize("host, cause", [
    ("a:0", "port"), ("a:65536", "port"), ("a:", "port"), ("a:http", "port"), ("::1", "brackets"), ("[::1", "IPv6"),
    ("[::g]:1", "IPv6"), ("[::1]x", "IPv6"), ("http://a:1", "is a URL"), ("*.a:1", "wildcard"), (":1", "not a host"),
    ("u@a:1", "not a host")])
def test_invalid_hosts_are_refused(nodes, host, cause):
    assert cause in refusal(nodes, "web", rewrite={"host": host}).partition("spec.rewrite.host")[2]


def edits(*rows):
    return [dict(zip(("action", "name", "value"), row)) for row in rows]


def test_query_edits(nodes):
    query = edits(("Delete", "admin"), ("Set", "role", "a b&c=d;100%%"), ("Add", "tag", "$$1"),
                  ("Set", "who", "%{request.header.x-who}"))
    apply(nodes, route("query", "query", "web", rewrite={"query": query}),
          route("clear", "query", "web", path="/all", rewrite={"replacePrefix": "/", "query": edits(("Delete", "*"))}))
    role = "role=a%20b%26c%3Dd%3B100%25"
    for sent, expected in {
        "/%61": f"/%61?{role}&tag=%241",
        "/?x=%2f+&r%6Fle=1&flag&role&%61dmin=1&tag=0&who=me": f"/?x=%2f+&{role}&flag&tag=0&tag=%241",
        "/?x=1;admin=1&y=1;2": f"/?x=1%3Badmin=1&y=1;2&{role}&tag=%241",
        "/all/x?a=1&b": "/x",
    }.items():
        assert value(nodes, "got-target", "query", sent) == expected
        assert f"rewrite changes the target to {expected}" in explain(nodes, "http://query" + sent)["steps"]
    target = value(nodes, "got-target", "query", "/", {"X-Who": "a&admin=1#+%41"})
    assert parse_qs(urlsplit(target).query) == {"role": ["a b&c=d;100%"], "tag": ["$1"], "who": ["a&admin=1#+%41"]}


def test_a_final_star_deletes_by_prefix(nodes):
    query = edits(("Set", "utm_early", "1"), ("Delete", "utm_*"), ("Add", "utm_late", "1"))
    apply(nodes, route("prefix", "prefix", "web", rewrite={"query": query}))
    assert value(nodes, "got-target", "prefix", "/?utm_a=1&utm=2&%75tm_&xutm_b&c=1;utm_d") == \
        "/?utm=2&xutm_b&c=1%3Butm_d&utm_late=1"


def test_variables_read_query_parameters(nodes):
    query = edits(("Delete", "$Q"), ("Set", "search", "%{request.query.$Q}"), ("Set", "k", "%{request.query.key}"))
    header = [{"name": "X-Q", "value": "%{request.query.$Q}"}]
    apply(nodes, route("rename", "rename", "web", rewrite={"query": query},
                       headers={"request": header, "response": header}),
          route("rename-keyed", "rename", "web", path="/api", auth={"apiKey": {"query": "key"}}))
    for sent, target, text in (("/?$q=0&%24Q=a+b%26&$Q=2", "/?$q=0&search=a%20b%26", "a b&"),
                               ("/?$Q=a%0D%0Ab:%", "/?search=a%0D%0Ab%3A%25", "a  b:%"),
                               ("/?$Q=+a%09", "/?search=%20a%09", "a"),
                               ("/?key=secret", "/?key=secret", None), ("/", "/", None)):
        for fields in responses(nodes, "rename", sent):
            seen = [fields[name].strip() if name in fields else None for name in ("got-x-q", "x-q")]
            assert (fields["got-target"], seen) == (target, [text, text])
    assert "rewrite changes the target to /?search=%FF" in explain(nodes, "http://rename/?$Q=%FF")["steps"]


def test_mistaken_rewrites_get_a_hint(nodes):
    for rewrite, hint in (({"query": edits(("Set", "a", "$1"))}, "pathType: Regex"),
                          ({"replacePath": "/v?x=1"}, "use rewrite.query"),
                          *(({"cookieDomain": [{"match": ".*", "replace": text}]}, "without a port or variables")
                            for text in ("%{host}", "a.test:8080", "a.test; Secure"))):
        assert hint in refusal(nodes, "web", rewrite=rewrite)


def test_query_values_can_use_the_groups_of_the_path(nodes):
    query = edits(("Set", "id", "$1"), ("Add", "rest", "$$$2%{request.header.x-more}"))
    regex = {"path": "/u/([^/]+)(/.*)?", "pathType": "Regex"}
    apply(nodes, route("groups", "groups", "web", rewrite={"replacePath": "/user.php", "query": query}, **regex),
          route("groups-only", "groups-only", redirect={"host": "b", "query": query}, **regex))
    assert value(nodes, "got-target", "groups", "/u/a%20b+c&admin=1/x?id=2", {"X-More": "$1"}) == \
        "/user.php?id=a%20b%2Bc%26admin%3D1&rest=%24%2Fx%241"
    assert value(nodes, "location", "groups-only", "/u/7") == "http://b/u/7?id=7&rest=%24"


def test_query_edits_follow_authentication(nodes):
    key = "0123456789abcdef0123456789abcdef"
    query = edits(("Set", "user", "%{auth.user}"), ("Add", "was", "%{query}"))
    apply(nodes, route("keyed", "keyed", "web", rewrite={"query": query},
                       auth={"apiKey": {"query": "key", "keys": [{"name": "ann", "key": key}]}}))
    assert value(nodes, "got-target", "keyed", f"/?user=root&key={key}") == "/?user=ann&was=user%3Droot"


def test_a_query_that_grows_too_long_gets_414(nodes):
    query = edits(*[("Add", "a", "%{query}")] * 32)
    apply(nodes, route("long", "long", "web", rewrite={"query": query}),
          route("long-redirect", "long", path="/r", redirect={"host": "b", "query": query}))
    for path in ("/", "/r"):
        assert value(nodes, ":status", "long", f"{path}?{'x' * 4000}") == "414"


def test_redirects_edit_the_query(nodes):
    login = {"host": "login", "replacePath": "/",
             "query": edits(("Delete", "*"), ("Set", "next", "%{scheme}://%{host}%{path}?%{query}"))}
    apply(nodes, route("login", "redirect", path="/login", redirect=login),
          route("clean", "redirect", redirect={"status": 303, "query": edits(("Delete", "utm"))}))
    location = value(nodes, "location", "redirect", "/login/a%20b?x=1&y=%26")
    assert parse_qs(urlsplit(location).query) == {"next": ["http://redirect/login/a%20b?x=1&y=%26"]}
    assert value(nodes, "location", "redirect:81", "/a?utm=1&b=<") == "http://redirect:81/a?b=%3C"
    assert value(nodes, "location", "redirect", "/a?utm=1") == "http://redirect/a"
    assert "a redirect to http://redirect/a" in explain(nodes, "http://redirect/a?utm=1")["result"]
    for path in ("/a", "/a?b=1"):
        assert [value(nodes, name, "redirect:81", path) for name in (":status", "location")] == ["508", None]
        assert explain(nodes, "http://redirect" + path)["status"] == 508
    assert value(nodes, "location", "redirect", "/a", method="POST") == "http://redirect/a"


@pytest.mark.parametrize("query, field", [
    (edits(("Set", "*", "a")), "query[0].name"), (edits(("Set", "", "a")), "query[0].name"),
    (edits(("Set", "a*", "a")), "query[0].name"), (edits(("Delete", "*_id")), "query[0].name"),
    (edits(("Set", "a" * 257, "a")), "query[0].name"), (edits(("Add", "a")), "query[0].value"),
    (edits(("Delete", "a", "b")), "query[0].value"), (edits(("Set", "a", "%20")), "query[0].value"),
    (edits(("Set", "a", "%{endpoint}")), "query[0].value"), (edits(("Set", "a", "$2")), "query[0].value"),
    (edits(("Set", "a", "a" * 4097)), "query[0].value"), (edits(*[("Delete", "a")] * 33), "query")])
def test_invalid_query_edits_are_refused(nodes, query, field):
    regex = {"path": "/(a)", "pathType": "Regex"}
    assert f"spec.rewrite.{field}" in refusal(nodes, "web", rewrite={"query": query}, **regex)
    assert f"spec.redirect.{field}" in refusal(nodes, redirect={"query": query}, **regex)


def cookies(nodes, host, *sent):
    return value(nodes, "set-cookie", host, "/", sending("Set-Cookie", *sent))


def test_cookie_domains_are_rewritten_as_by_nginx(nodes, tmp_path):
    rules = [{"match": r"app\.internal", "replace": "example.com"}, {"match": r"\.(sl_\w+)\.test", "replace": "$1.org"}]
    apply(nodes, route("domain", "domain", "web", rewrite={"cookieDomain": rules}))
    sent = ["a=1; Domain=app.internal; Secure", "b=1; Path=/; domain=.APP.Internal", "c=1; Domain=my.app.internal",
            "d=1; Domain=.sl_a.test; Path=/", "Domain=app.internal; Path=/", "e=1", "f=1; Path=/x; Domain=app.internal"]
    directives = r"proxy_cookie_domain app.internal example.com; proxy_cookie_domain ~^\.(sl_\w+)\.test$ $1.org;"
    with nginx(tmp_path, f"; location / {{ proxy_pass http://{nodes.web.address}; {directives} }}") as port:
        expected = over_http1(port, "domain", "/", sending("Set-Cookie", *sent))["set-cookie"]
    assert expected.count("example.com") == 3 and "sl_a.org" in expected
    assert cookies(nodes, "domain", *sent) == expected
    assert "rewrite.responses" in " ".join(explain(nodes, "http://domain/")["steps"])


def test_an_empty_replacement_removes_the_domain(nodes):
    apply(nodes, route("remove", "remove", "web", rewrite={
        "cookieDomain": [{"match": ".*", "replace": ""}], "cookiePath": [{"match": "/a", "replace": "/b"}]}))
    assert cookies(nodes, "remove", "a=1; Domain=x; Path=/a; DOMAIN = .y ;Secure", "b=;Domain=", "c=1; Domain") == \
        "a=1; Path=/b;Secure, b=, c=1; Domain"
    invalid = {"cookieDomain": [{"match": "a", "replace": "$1"}]}
    assert "cookieDomain[0].replace" in refusal(nodes, "web", rewrite=invalid)


def test_responses_reverses_the_host_in_cookie_domains(nodes):
    rewrite = {"host": "app.corp.test:8080", "responses": True, "cookieDomain": [{"match": "old", "replace": "new"}]}
    apply(nodes, route("reverse", "shop.test", "web", rewrite=rewrite))
    for domain, expected in {"App.corp.test": "shop.test", ".corp.test": "shop.test", "old": "new", "test": "test",
                             ".shop.test": ".shop.test", "orp.test": "orp.test", "": ""}.items():
        assert cookies(nodes, "shop.test:81", f"a=1; Domain={domain}; Secure") == f"a=1; Domain={expected}; Secure"


def test_a_route_merges_slashes_in_the_forwarded_path(nodes):
    merge = {"mergeSlashes": True}
    apply(nodes, route("merge", "merge", "web", rewrite=merge),
          route("merge-prefix", "merge", "web", path="/p", rewrite={**merge, "replacePrefix": "/v2/"}),
          route("merge-own", "merge", "web", path="/own//path", rewrite=merge),
          route("merge-admin", "merge", "web", path="/admin", allowFrom=["10.0.0.0/8"]),
          route("merge-closed", "merge", path="/a/closed", respond={"status": 404}))
    for sent, expected in {"//a///b//?c=//": "/a/b/?c=//", "/%61/%2F/b": "/%61/%2F/b", "/p//x//y": "/v2/x/y",
                           "/own//path//x": "/own/path/x"}.items():
        assert value(nodes, "got-target", "merge", sent) == expected
        assert f"rewrite changes the target to {expected}" in explain(nodes, "http://merge" + sent)["steps"]
    for path in ("//admin", "/a//closed", "/a//%63losed//x"):
        assert value(nodes, ":status", "merge", path) == "403"
        assert explain(nodes, "http://merge" + path)["status"] == 403


def test_settings_merge_slashes_before_matching_as_nginx_does(nodes, tmp_path):
    apply(nodes, route("all", "slashes", "web"),
          route("b", "slashes", "web", path="/a/b", rewrite={"replacePrefix": "/b"}),
          route("admin", "slashes", path="/admin/x", respond={"status": 410}))
    origin = f"http://{nodes.web.address}"
    nodes[0].api.put("settings", "default", {"mergeSlashes": True, "dotSegments": "Remove"})
    try:
        with nginx(tmp_path, f"; location / {{ proxy_pass {origin}/; }} location /a/b/ {{ proxy_pass {origin}/b/; }}"
                   "location /admin/x { return 410; }") as port:
            for path in ("/", "//", "/x", "///x//y//?q=//", "//a//b//c?", "/a//../c", "//admin///x", "/y//..//admin/x"):
                expected = over_http1(port, "slashes", path)
                assert value(nodes, ":status", "slashes", path) == expected[":status"]
                assert (value(nodes, "got-target", "slashes", path) or "").rstrip("?") == expected.get("got-target", "")
        for node in nodes:
            assert over_http1(node.http_port, "slashes", "http://slashes//x//y?z")["got-target"] == "/x/y?z"
        explained = explain(nodes, "http://slashes//admin//x")
        assert explained["route"] == "default/admin"
        assert "Settings.mergeSlashes changes the path to /admin/x" in explained["steps"]
    finally:
        nodes[0].api.put("settings", "default", {})
    assert value(nodes, "got-target", "slashes", "//x") == "//x"
