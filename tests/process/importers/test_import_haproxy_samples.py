"""An imported haproxy.cfg reads cookies, header lines, server names and client addresses as HAProxy does."""

import json
import random

import pytest

from support.import_haproxy import BACKENDS, HEAD, check, frontends, request
from support.import_site import ImportSite, bound, translate
from support.ports import free_port
from support.real_proxies import NGINX, wait_for
from support.size import sized

SET_SRC = "http-request set-src hdr(x-forwarded-for)"
COOKIE_PARTS = ["k=1", "k=2", "k=1", "K=3", "k = 2", "k=", "k", "a=1", "ak=1", 'a="', '"', "\\", 'k="1,2"', "k=1 x"]


@pytest.fixture(scope="module", name="site")
def site_fixture(module_site):
    return module_site(ImportSite)


def cookie_requests(count):
    """Headers with one or two Cookie lines, most of which RFC 6265 does not allow."""
    source = random.Random(1)

    def line():
        parts = source.choices(COOKIE_PARTS, k=source.randint(1, 4))
        return "".join(part + source.choice(["; ", ";", ",", ", ", " ; "]) for part in parts[1:]) + parts[0]

    return [[("Host", "a.test"), *(("Cookie", line()) for _ in range(source.choice([1, 1, 2])))]
            for _ in range(count)]


def test_cookies_are_read_as_haproxy_reads_them(site):
    (site.folder / "cookies.map").write_text("1 b\n2 c\n")
    lookup = "http-request set-header X-K [%[req.cook(k)]]\n use_backend %[req.cook(k),map(cookies.map)]"
    rules = [lookup, "http-request deny if { cook(k) 1 }", "http-request deny unless { cook(k) -m found }",
             "use_backend b if { cook_reg(k) ^.1,2.$ } || { cook_sub(k) -i X }"]
    requests = cookie_requests(sized(30, 60))
    with site.both(frontends([(rule, None) for rule in rules]), len(rules)) as outcome:
        seen = [{outcome(index, headers=headers) for headers in requests} for index in range(len(rules))]
    assert seen == [{"a", "b", "c"}, {"a", 403}, {"a", 403}, {"a", "b"}]


def test_the_nginx_form_of_a_cookie_equals_that_of_nginx(site):
    port = free_port()
    text = ("events {} http { access_log off; server { listen 127.0.0.1:%d; return 302 http://x/[$cookie_k]; } }"
            % port)
    (site.folder / "nginx.conf").write_text(text)
    route = {"kind": "Route", "metadata": {"name": "cookie"},
             "spec": {"host": "a.test", "respond": {"status": 200}, "headers": {"response": [
                 {"name": "Location", "value": "http://x/[%{request.cookie.k:nginx}]", "always": True}]}}}
    with NGINX.running(site.folder / "nginx.conf", [port]), site.applied(json.dumps(route)):
        for headers in cookie_requests(60):
            expected, got = (site.send(target, headers=headers)[0].getheader("Location")
                             for target in (port, site.ports[0]))
            assert got == expected, headers


def test_repeated_headers_and_parameters(site):
    (site.folder / "lines.map").write_text("one b\ntwo c\n")
    check(site, [
        ("use_backend b if { req.fhdr(x) one }\n use_backend c if { req.fhdr(x) -m reg ^a,.*b$ }",
         {"b": ["/|X: one|X: two", "/|X: two|X: one"], "c": ["/|X: a, b"], "a": ["/|X: one, two", "/|X: a|X: b"]}),
        ("http-request deny unless { req.fhdr(x) -m beg ok }", {"a": ["/|X: no|X: ok"], 403: ["/", "/|X: no, ok"]}),
        ("http-request set-header Y [%[req.fhdr(x)]]\n use_backend %[req.fhdr(x),map(lines.map)]",
         {"b": ["/|X: two|X: one"], "c": ["/|X: one|X: two"], "a": ["/", "/|X: two, one"]}),
        ("use_backend b if { req.fhdr(x,-1) -m reg ^a*$ }", {"b": ["/|X: b|X: a"], "a": ["/", "/|X: a|X: b"]}),
        ("http-request deny if { hdr_cnt(x) gt 1 } || { hdr(y,2) bad }",
         {403: ['/|X: "|X: a', '/|Y: "|Y: bad'], "a": ['/|X: "a"', "/|Y: bad, a"]}),
        (r"http-request deny unless { hdr_len(x) gt 3 } || { hdr_reg(x) \sb }",
         {403: ["/|X: abc ,d", "/|X: a, b"], "a": ["/|X: abcd ,e", "/|X: a b"]}),
        ("use_backend %[urlp(x),map(lines.map)]",
         {"b": ["/?x=one&x=two"], "c": ["/?x=two&x=one"], "a": ["/?x=&x=one"]}),
        ("http-request set-var(txn.k) req.cook(k)\n http-request deny if { var(txn.k) -m str 1 }",
         {403: ["/|Cookie: k=2, k=1"], "a": ["/", "/|Cookie: k=1; k=2"]}),
        (r"http-request redirect prefix https://%[hdr(host),regsub(^www\.,,i)] if { hdr_beg(host) -i www. }",
         {"https://b.test:81/x?y": ["/x?y|Host: WWW.b.test:81"], "a": ["/"]}),
        ("http-response set-header X-Reply hit if !{ srv_id -m found } || { res.cache_hit }\n"
         " http-response set-header X-Reply miss if { srv_id -m found }", {"a": ["/"]}),
    ])


def test_the_server_name_can_differ_from_the_host(site):
    text = HEAD + """frontend f\n bind @0 ssl crt site.pem\n default_backend a
        http-request deny if { path /private } !{ ssl_fc_sni b.test }
        http-request set-header X-Name %[ssl_fc_sni]
        use_backend b if { ssl_fc_sni b.test }
        use_backend c unless { ssl_fc_sni -m found }\n""".replace("site.pem", str(site.folder / "site.pem"))
    with site.both(text + BACKENDS, 1) as outcome:
        for name, path, host, expected in [("b.test", "/", "a.test", "b"), ("a.test", "/", "b.test", "a"),
                                           ("", "/", "b.test", "c"), ("a.test", "/private", "b.test", 403),
                                           ("b.test", "/private", "a.test", "b")]:
            assert outcome(0, secure=True, server_name=name, path=path, headers={"Host": host}) == expected


def test_set_src_changes_the_address_for_later_rules(site):
    check(site, [
        (f"option forwardfor header X-Client except 10.0.0.3\n {SET_SRC}\n http-request deny if {{ src 10.0.0.1 }}\n"
         " use_backend b if { src 10.0.0.2 127.0.0.2 }",
         {403: ["/|X-Forwarded-For: 10.0.0.2, 10.0.0.1"], "a": ["/", "/|X-Forwarded-For: 10.0.0.3"],
          "b": ["/|X-Forwarded-For: 10.0.0.2", "/|127.0.0.2"]}),
        ("http-request deny deny_status 429 if { src 127.0.0.3 }\n http-request allow if { path /early }\n"
         " http-request set-src req.hdr_ip(x,1) if { src 127.0.0.2 } { req.hdr(x) -m found }\n"
         " use_backend b if { src 127.0.0.3 }",
         {429: ["/|127.0.0.3|X: 10.0.0.1"], "b": ["/|127.0.0.2|X: 127.0.0.3, 10.0.0.1"],
          "a": ["/|X: 127.0.0.3", "/early|127.0.0.2|X: 127.0.0.3"]}),
    ])


def test_option_forwarded_adds_the_header_of_rfc_7239(site):
    """HAProxy has this option since 2.8, so the installed version cannot be compared."""
    text = HEAD + """ option forwarded
    frontend web\n bind @0\n bind [::1]:@port0\n bind @1 ssl crt site.pem
        use_backend %[path,field(2,/)]
    backend a\n http-request allow\n http-request deny\n server s @a
    backend b\n option forwarded for\n server s @b
    backend c\n no option forwarded\n server s @c\n"""
    ports = [free_port(), free_port()]

    def received(path, **arguments):
        return site.observe(ports, path=path, **arguments)[3].get("forwarded")

    with site.imported(bound(text, ports)):
        wait_for(ports)
        assert received("/a", source="127.0.0.2") == "proto=http;for=127.0.0.2"
        assert received("/a", secure=True) == "proto=https;for=127.0.0.1"
        assert received("/a", address="::1", source="::1") == 'proto=http;for="[::1]"'
        assert received("/b") == "for=127.0.0.1"
        assert received("/c") is None
        assert received("/c", headers=request("/|Forwarded: for=192.0.2.1")["headers"]) == "for=192.0.2.1"


def test_the_request_line_needs_a_frontend_that_stores_it(site):
    backend = "backend r\n http-request redirect location /%[capture.req.method]%[capture.req.uri]\n"
    check(site, [(f"{line}\n use_backend r", {"/GET/x?y": ["/x?y"]})
                 for line in ("option httplog", "log-format %{+Q}r", "http-request set-header X %[path]")],
          BACKENDS + backend)
    for line in "", "option httplog\n log-format %ci", "use_backend r if { path /x }":
        result = translate(f"{HEAD}frontend f\n bind :80\n default_backend r\n {line}\n{backend}")
        assert result.returncode == 1 and "add option httplog" in result.stderr


@pytest.mark.parametrize("lines, cause", [
    ("option forwarded by", "option forwarded"),
    ("option forwarded\n use_backend web if { path /x }", "option forwarded"),
    (f"{SET_SRC} now", "first or last"),
    (f"{SET_SRC} if {{ src 10.0.0.1 }} || {{ path /x }}", "alternatives"),
    (f"{SET_SRC}\n {SET_SRC}", "earlier rules"),
    (f"http-request deny unless LOCALHOST\n {SET_SRC}", "earlier rules"),
    (f"http-request set-header X %ci\n {SET_SRC}", "earlier rules"),
    (f"http-request del-header X-Forwarded-For\n {SET_SRC}", "earlier rules"),
    (f"stick-table type ip size 9 store http_req_rate(1s)\n http-request track-sc0 src\n {SET_SRC}\n"
     " http-request deny if { sc0_http_req_rate gt 9 }", "tracked before set-src"),
    ("acl x paht_beg /a", "unknown fetch paht_beg"),
    ("acl x req.hdr_beg(x) a", "unknown fetch"),
    ("acl x path,lowr /a", "unknown converter lowr"),
    ("acl x path -m begin /a", "unknown match method"),
    ("acl x path_reg (", "regular expression"),
    ("acl x hdr(x a", "malformed"),
    ("http-request set-var(x) path", "scope"),
    ("http-request set-var(txn.x) paht", "unknown fetch"),
    ("http-request set-var(txn.x) path more", "one value"),
    ("http-request set-var(txn.x) path if { paht /a }", "unknown fetch"),
])
def test_errors(lines, cause):
    result = translate(f"{HEAD}listen web\n bind :80\n {lines}\n server s 192.0.2.1:1\n")
    assert result.returncode == 1 and any(" error: " in line and cause in line for line in result.stderr.splitlines())
