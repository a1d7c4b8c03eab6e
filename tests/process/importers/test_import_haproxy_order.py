"""Authentication, rate limits and hashes of an imported haproxy.cfg see what earlier rules changed, or are errors."""

import json

import pytest

from support.import_haproxy import BACKENDS, HEAD, check, request
from support.import_site import ImportSite, bound, translate
from support.ports import free_port
from support.real_proxies import wait_for

USERS = "userlist u\n user u insecure-password p\n"
AUTH = "http-request auth unless { http_auth(u) }"
TABLE = "stick-table type string len 12 size 1k expire 1h store http_req_rate(1h)"
LIMIT = "http-request deny deny_status 429 if { sc_http_req_rate(0) gt 2 }"
TRACK = "http-request track-sc0 hdr(x-k)"
RESTRICT = "option http-restrict-req-hdr-names delete"


@pytest.fixture(scope="module", name="site")
def site_fixture(module_site):
    return module_site(ImportSite)


def test_rules_see_the_request_of_their_own_place(site):
    password = "/|Authorization: Basic dTpw"
    check(site, [
        (f"{TABLE}\n http-request set-header x-k %[src]\n {TRACK}\n {LIMIT}",
         {"a": ["/|X-K: 1, 2", "/|X-K: longer-than-the-key", "/|127.0.0.2"], 429: ["/|X-K: 3", "/"]}),
        (f"{TABLE}\n {TRACK}\n http-request del-header x-k\n {LIMIT}",
         {"a": ["/|X-K: 1", "/|X-K: 1", "/|X-K: 2"], 429: ["/|X-K: 1"]}),
        (f"{TABLE}\n http-request del-header x-k\n {TRACK}\n {LIMIT}", {"a": ["/|X-K: 1"] * 4}),
        (f"{TABLE}\n http-request track-sc0 src if {{ path /old }}\n http-request set-path /new\n {LIMIT}",
         {"a": ["/old", "/old", "/new"], 429: ["/old"]}),
        (f"{TABLE}\n http-request track-sc0 src\n {AUTH}\n {LIMIT}", {401: ["/", "/"], 429: [password]}),
        (f"{AUTH}\n http-request del-header authorization", {401: ["/"], "a": [password]}),
        (f"{RESTRICT}\n http-request deny if {{ hdr(x_d) 1 }}\n http-request set-header x_b 1\n"
         " use_backend b if { hdr(x_a) 1 } || { hdr(x_b) 1 }", {"a": ["/|x_a: 1|x.c: 1"], 403: ["/|x_d: 1"]}),
        ("use_backend restricted if { hdr(x_a) 1 }", {"c": ["/|x_a: 1"]}),
        (f"{RESTRICT}\n default_backend adds", {"c": ["/|x_a: 1"]}),
        ("tcp-request connection reject unless { src 127.0.0.2 }\n http-request set-src hdr(x-f)\n"
         " use_backend b if { src 10.0.0.1 }",
         {"b": ["/|127.0.0.2|X-F: 10.0.0.1"], "a": ["/|127.0.0.2"], "closed": ["/", "/|X-F: 127.0.0.2"]}),
    ], f"{BACKENDS}{USERS}backend restricted\n {RESTRICT}\n server s @c\n"
       "backend adds\n http-request set-header x_b 1\n server s @c\n")


def test_a_hash_of_a_header_with_the_address_ignores_the_client_s_copy(site):
    text = (HEAD + "listen web\n bind @0\n http-request set-header x-k %[src]\n balance hdr(X-K)\n"
            " http-response set-header X-Reply %[srv_name]\n server a @a\n server b @b\n server c @c\n")
    port = free_port()
    with site.imported(bound(text, [port])) as notes:
        wait_for([port])
        seen = [site.observe([port], **request(f"/|X-K: {key}")) for key in range(12)]
    assert len({name for _, name, *_ in seen}) == 1 and seen[0][4][0] is None
    assert "X-Reply is left out" in notes


def test_a_preserved_cookie_stays_the_application_s():
    result = translate(f"{HEAD}listen web\n bind :80\n cookie SRV insert preserve postonly\n"
                       " server s 192.0.2.1:1 cookie a\n")
    assert result.returncode == 0 and "postonly is left out" in result.stderr
    assert json.dumps("SRV-web") in result.stdout and json.dumps("SRV") not in result.stdout


@pytest.mark.parametrize("lines, cause", [
    (f"http-request del-header authorization unless LOCALHOST\n {AUTH}", "Authorization header after line"),
    (f"http-request set-header authorization %[req.fhdr(x)]\n {AUTH}", "Authorization header after line"),
    (f"{TABLE}\n http-request set-header x-k %[req.cook(s)]\n {TRACK}\n {LIMIT}", "x-k header after line"),
    (f"{TABLE}\n {AUTH}\n http-request track-sc0 src\n {LIMIT}", "tracked after auth"),
    ("http-request set-header x-k %[req.cook(s)]\n balance hdr(x-k)", "this rule changes"),
    ("http-request set-header x-k %[src] if LOCALHOST\n balance hdr(x-k)", "only some requests"),
    ("http-request replace-path ^/v[0-9]/(.*) /\\1\n balance uri", "this rule changes"),
    ("http-request set-query k=1&%[query]\n balance url_param k", "this rule changes"),
    ("http-request del-header cookie\n stick on req.cook(s)", "this rule changes"),
    (f"{RESTRICT}\n balance hdr(x_k)", "this rule changes"),
    ("http-response set-header location /a\n http-response replace-header location ^/a /b", "an earlier rule has set"),
    ("http-response add-header Set-Cookie s=%s\n server t 192.0.2.2:1", "srv_name"),
    ("cookie SID prefix\n server t 192.0.2.2:1 cookie t", "does not remove the prefix"),
])
def test_errors(lines, cause):
    result = translate(f"{HEAD}listen web\n bind :80\n {lines}\n server s 192.0.2.1:1\n{USERS}")
    errors = [line for line in result.stderr.splitlines() if " error: " in line]
    assert result.returncode == 1 and any(cause in line for line in errors), result.stderr
