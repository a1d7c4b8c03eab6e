"""An imported cache sends the same requests to the endpoint as that of nginx or HAProxy, and shares no more."""

import contextlib
import json

import pytest

from support.failing_endpoints import response
from support.import_haproxy import HEAD, request
from support.import_kube import config, ingress, pods, run, specs
from support.import_nginx import http
from support.import_site import ImportSite, bound, translate
from support.ports import free_port
from support.proxy_driver import Script
from support.real_proxies import HAPROXY, NGINX, wait_for

FRESH = "Cache-Control: max-age=600"
# The last segment of a path selects the response.
RESPONSES = {
    "fresh": (200, FRESH), "plain": (200,), "missing": (404,), "large": (200, FRESH), "gone": (410, FRESH),
    "public": (200, "Cache-Control: public, max-age=600"), "private": (200, "Cache-Control: private, max-age=600"),
    "cookie": (200, FRESH, "Set-Cookie: s=1"), "vary": (200, FRESH, "Vary: Accept-Encoding"),
    "moved": (302, "Location: /"), "broken": (500,), "opted-out": (200, FRESH, "X-Accel-Expires: 0"),
    "dated": (200, "Last-Modified: Mon, 01 Jan 2001 00:00:00 GMT"), "marked": (200, FRESH, "X-Private: 1")}
ZONE = "proxy_cache_path cache keys_zone=z:1m max_size=10g inactive=1h;"
SECTION = "cache z\n total-max-size 1\n max-age 300\n"
BOTH = "http-request cache-use z\n http-response cache-store z"


@pytest.fixture(scope="module")
def site(module_site):
    running = module_site(ImportSite)
    with contextlib.closing(Script()) as origin:
        def answer(line):
            kind = line.split()[1].split("?")[0].split("/")[-1]
            status, *fields = RESPONSES[kind]
            return response(status, "x" * (5000 if kind == "large" else 1), *fields,
                            f"X-Step: {origin.requests[-1][1]['x-step']}")

        origin.answer = answer
        running.origins["web"] = running.web = origin
        yield running
        del running.origins["web"]


def play(site, port, requests):
    """Returns a character for each request: "-" if it reached the endpoint, or the number of the one that did."""
    result = ""
    for step, text in enumerate(requests):
        arguments = request(text)
        arguments["headers"] = [*arguments["headers"], ("X-Step", str(step))]
        source = site.send(port, **arguments)[0].getheader("X-Step")
        assert source is not None, text
        result += "-" if source == str(step) else source
    return result


def compare(site, proxy, text, cases):
    """A case has a configuration, requests and the result of play; with two results, the second is Skein's."""
    real, ours = ([free_port() for _ in cases] for _ in range(2))
    site.proxy = proxy
    with site.real(bound(text, real), real), site.imported(bound(text, ours)):
        wait_for(ours)
        got = [(rules, play(site, real[index], requests), play(site, ours[index], requests))
               for index, (rules, requests, *_) in enumerate(cases)]
    assert got == [(rules, results[0], results[-1]) for rules, _, *results in cases]


def twice(*requests):
    return [text for text in requests for _ in range(2)]


def test_nginx_and_its_import_cache_the_same(site):
    key = "proxy_cache_key $proxy_host$request_uri"
    cases = [
        ("", twice("/fresh", "/plain", "/private", "/cookie", "/dated"), "-0--------"),
        ("", ["/fresh", "/fresh?a", "/fresh|Cache-Control: no-cache", "/fresh|Pragma: no-cache", "POST /fresh?a",
              "/vary|Accept-Encoding: a", "/vary|Accept-Encoding: b", "/vary|Accept-Encoding: a"], "--00---5"),
        ("proxy_cache off;", twice("/fresh"), "--"),
        ("proxy_buffering off;", twice("/fresh"), "--"),
        ("proxy_cache_valid any 10m;", twice("/plain", "/missing", "/private"), "-0-2--"),
        ("proxy_cache_valid any 10m;", twice("/plain|Cookie: a=1", "/fresh|Authorization: a"), "-0-2", "-0--"),
        ("proxy_cache_valid 200 10m;", twice("/plain", "/missing", "/moved", "/fresh"), "-0-----6"),
        ("proxy_cache_valid 10m; proxy_cache_valid 404 1m;", twice("/moved", "/missing"), "-0-2", "-0--"),
        ("proxy_cache_valid 200 500 1m;", twice("/broken", "/opted-out"), "-0--"),
        ("proxy_cache_valid 404 0; proxy_cache_valid any 10m;", twice("/missing"), "--"),
        (f"{key}$http_x_team;", ["/fresh|X-Team: a", "/fresh|X-Team: b", "/fresh", "/fresh|X-Team: b"], "---1"),
        (f"{key}$cookie_sid;", ["/fresh|Cookie: SID=a", "/fresh|Cookie: SID=b", "/fresh|Cookie: x=1, sid=c",
                                "/fresh", "/fresh|Cookie: SID=a"], "----0"),
        (f"{key}$device;", ["/fresh|X-Agent: phone 1", "/fresh|X-Agent: desk", "/fresh|X-Agent: phone 2", "/fresh"],
         "--01"),
        (f"{key}$office;", twice("/fresh|127.0.1.1", "/fresh"), "-0-2"),
        (f"set $v a; if ($http_x_beta) {{ set $v b; }} {key}$v;", twice("/fresh|X-Beta: 1", "/fresh"), "-0-2"),
        (f"{key}$remote_addr;", twice("/fresh|127.0.1.1", "/fresh"), "-0-2", "----"),
        ("rewrite ^/a/(.*) /b/$1 break; proxy_cache_key $proxy_host$uri$is_args$args;", twice("/a/fresh"), "-0"),
        ("proxy_cache $zone;", twice("/fresh|X-Agent: phone", "/fresh"), "---2"),
        ("proxy_cache_bypass $cookie_s $arg_a$arg_b; proxy_no_cache $cookie_s $arg_a$arg_b;",
         ["/fresh|Cookie: s=1", "/fresh", "/fresh|Cookie: S=00", "/fresh|Cookie: s=0",
          *twice("/fresh?b=1", "/fresh?a=0")], "---1---6"),
        ("proxy_cache_bypass $admin; proxy_no_cache $admin $upstream_http_set_cookie;",
         twice("/admin/fresh", "/%61dmin/fresh", "/fresh"), "-----4"),
        ("proxy_cache_bypass $http_x_renew;", ["/fresh", "/fresh|X-Renew: 1", "/fresh"], "--1", "--0"),
        ("proxy_no_cache $upstream_http_x_private;", twice("/marked", "/fresh"), "---2", "----"),
        ("proxy_ignore_headers Set-Cookie; proxy_hide_header Set-Cookie;", twice("/cookie"), "-0", "--"),
        ("error_page 502 = @spare;", twice("/fresh"), "-0"),
        ("slice 1m; proxy_set_header Range $slice_range;", twice("/fresh"), "-0"),
        ("proxy_ignore_headers Cache-Control;", twice("/fresh"), "--"),
    ]
    text = http(f"""{ZONE} proxy_cache z; proxy_set_header Host a.test;
        map $http_x_agent $device {{ ~phone small; default large; }}
        map $http_x_agent $zone {{ phone off; default z; }}
        map $uri $admin {{ ~^/admin 1; }}
        geo $office {{ 127.0.1.0/24 1; }}""" + "".join(
        f"server {{ listen @{index}; location / {{ {rules} proxy_pass http://web{index}; }}"
        f"location @spare {{ proxy_pass http://@a; }} }} upstream web{index} {{ server @web; }}\n"
        for index, (rules, *_) in enumerate(cases)))
    compare(site, NGINX, text, cases)


def test_haproxy_and_its_import_cache_the_same(site):
    use, store = BOTH.split("\n")
    cases = [
        (BOTH, twice("/fresh", "/plain", "/private", "/dated"), "-0-----6"),
        (BOTH, twice("/cookie"), "-0", "--"),
        (f"filter cache z\n {BOTH}", [*twice("/large", "/missing"), "/public", "/public|Authorization: a",
                                      "/fresh", "/fresh|Cache-Control: no-cache"], "--------"),
        (BOTH, twice("/vary|Accept-Encoding: a", "/gone"), "----", "-0--"),
        (use, twice("/fresh"), "--"),
        (store, twice("/fresh"), "--"),
        (f"{use}\n http-response cache-store other", twice("/fresh"), "--"),
        (f"{use} if {{ path_beg /static/ }}\n {store} if {{ status 200 }}", twice("/static/fresh", "/fresh"), "-0--"),
        (f"{use} unless {{ cook(s) -m found }} || {{ src 127.0.1.0/24 }}\n {store}",
         ["/fresh|Cookie: s=1", "/fresh|127.0.1.1", *twice("/fresh"), "/fresh|Cookie: s=1", "/fresh|127.0.1.1"],
         "---2--"),
        (f"http-request allow if {{ hdr(x-team) a }}\n {BOTH}",
         ["/fresh", "/fresh|X-Team: b, a", '/fresh|X-Team: "b", a', "/fresh|X-Team: b"], "---0"),
        (f"{use} unless {{ hdr_sub(cookie) sid= }}\n {store}",
         ["/fresh", '/fresh|Cookie: a="1,2"; sid=1', "/fresh|Cookie: a=1|Cookie: sid=1", "/fresh|Cookie: a=1"], "---0"),
        (f"http-request set-var(txn.p) path\n {BOTH} if {{ var(txn.p) -m beg /a/ }}",
         twice("/a/fresh", "/fresh"), "-0--"),
        (f"{BOTH} if {{ path_beg / }}", twice("/fresh"), "--"),
        (f"{BOTH} unless {{ res.hdr(x-private) -m found }}", twice("/marked", "/fresh"), "---2", "----"),
        (f"http-response set-header Cache-Control private\n {BOTH}", twice("/fresh"), "--"),
        (f"{BOTH}\n http-response set-header X-Cache %[res.cache_hit]", twice("/fresh"), "-0"),
        ("use_backend cached if { path_beg /c/ }", twice("/c/fresh", "/fresh"), "-0--"),
    ]
    text = "global\n nbthread 1\n" + HEAD + SECTION + SECTION.replace(" z", " other") + "".join(
        f"frontend f{index}\n bind @{index}\n default_backend plain\n {rules}\n"
        for index, (rules, *_) in enumerate(cases))
    text += f"backend plain\n server s @web\nbackend cached\n {BOTH}\n server s @web\n"
    # HAProxy's key has no port, so each case gets its own Host.
    cases = [(rules, [f"{line}|Host: h{index}.test" for line in requests], *results)
             for index, (rules, requests, *results) in enumerate(cases)]
    compare(site, HAPROXY, text, cases)


def caches(text, code=0):
    """Returns the cache of each route that forwards, and the findings."""
    result = translate(text)
    assert result.returncode == code, result.stderr
    routes = [item["spec"] for item in json.loads(result.stdout) if item["kind"] == "Route"]
    assert all(item["kind"] != "Settings" for item in json.loads(result.stdout))
    assert all(spec.get("respond", {}).get("status") != 503 for spec in routes)
    return [spec.get("cache") for spec in routes if "to" in spec], result.stderr


def location(rules, before=ZONE):
    return http(f"{before} server {{ listen 80; location / {{ proxy_cache z; {rules} proxy_pass http://a:1; }} }}")


def test_nginx_options_and_findings():
    [cache], notes = caches(location("""
        proxy_cache_valid any 30d; proxy_ignore_headers Expires Set-Cookie Vary; proxy_cache_methods GET POST;
        proxy_cache_use_stale error updating http_502; proxy_cache_background_update on; proxy_cache_revalidate on;
        proxy_cache_lock on; proxy_cache_lock_timeout 1500ms; proxy_cache_min_uses 3;
        slice 1m; proxy_set_header Range $slice_range; proxy_cache_key $uri$slice_range$http_x_a$cookie_b$cookie_c;
        add_header X-Cache $upstream_cache_status;"""))
    assert cache == {"defaultTtl": "2592000s", "maxTtl": "2592000s", "key": {"headers": ["x-a", "cookie"]},
                     "staleIfError": "3600s", "staleWhileRevalidate": "3600s", "lockTimeout": "1500ms",
                     "requestDirectives": False, "statuses": [200, 203, 204, 300, 301, 302, 303, 307, 308, 404, 410]}
    for subject in ("(10g)", "cache.sizeBytes", "Set-Cookie", "Vary", "GET and HEAD", "proxy_cache_min_uses", "slice",
                    "whole query", "whole Cookie", "Cache-Status", "X-Accel-Expires", "CDN-Cache-Control"):
        assert subject in notes
    [cache], notes = caches(location("proxy_cache_use_stale updating; proxy_cache_purge $arg_purge;"), code=1)
    assert cache == {"defaultTtl": "0s", "staleIfError": "0s", "lockTimeout": "0s", "requestDirectives": False,
                     "key": {"ignoreHeaders": ["Cookie"]}}
    assert "updating is left out" in notes and "error: proxy_cache_purge" in notes


def haproxy(rules, section=SECTION):
    return f"{HEAD}{section}listen web\n bind :80\n server s 192.0.2.1:80\n {rules}\n"


def test_haproxy_options_and_findings():
    found, notes = caches(haproxy(f"{BOTH}\n http-response set-header X-Cache HIT if !{{ srv_id -m found }}"))
    assert found == [None, {"statuses": [200], "key": {"ignoreHeaders": ["Cookie"]},
                            "maxTtl": "300s", "objectBytes": 4096,
                            "staleIfError": "0s", "lockTimeout": "0s"}]
    assert "cache.sizeBytes of Settings to 1048576" in notes and "Vary" in notes and "Cache-Status" in notes
    found, notes = caches(haproxy(BOTH, "cache z\n total-max-size 4095\n max-object-size 9000\n process-vary on\n"))
    assert (found[1]["maxTtl"], found[1]["objectBytes"]) == ("60s", 9000) and "Vary" not in notes


@pytest.mark.parametrize("text, cause", [
    (location("", before=""), "proxy_cache_path of zone z"),
    (location("proxy_cache_key $uri$ssl_client_fingerprint;"), "$ssl_client_fingerprint"),
    (location("proxy_cache_key $uri$undefined;"), "$undefined"),
    (location("proxy_cache_key $uri$;"), "dollar sign"),
    (location("proxy_cache_key $uri$http_;"), "request.header."),
    (location("proxy_cache_key " + "".join(f"$http_h{index}" for index in range(33)) + ";"), "h32"),
    (location("proxy_cache $http_zone;"), "value of the request"),
    (location("proxy_cache_bypass $remote_user;"), "$remote_user"),
    (location("proxy_no_cache $m;", ZONE + "map $upstream_http_content_type $m { ~html 1; }"), "content-type"),
    (location("rewrite ^/(.*) /a/$1 break; proxy_no_cache $m;", ZONE + "map $uri $m { ~b 1; }"), "after a rewrite"),
    (haproxy(BOTH, ""), "cache z is not in this file"),
    (haproxy(BOTH, "cache z\n total-max-size 1\n max-age 0\n"), "positive numbers"),
    (haproxy(BOTH.replace("use z", "use z if { rand(2) 0 }")), "rand(2)"),
    (haproxy(BOTH.replace("use z", "use z when")), "unknown argument"),
    (haproxy(f"http-request set-header Host %[src]\n {BOTH}\n http-request set-header Host a"), "before and after"),
], ids=lambda value: value if len(value) < 40 else "")
def test_what_cannot_be_expressed_leaves_an_open_route_without_a_cache(text, cause):
    found, notes = caches(text)
    assert found and not any(found)
    assert any(cause in line and ("no cache" in line or "is left out" in line) for line in notes.splitlines()), notes


def test_a_lost_allow_rule_takes_the_cache_with_it():
    found, notes = caches(haproxy(f"http-request allow if {{ rand(2) 0 }}\n {BOTH}"), code=1)
    assert found and not any(found) and "an allow rule that is left out" in notes


def test_snippets_of_ingress_nginx_inherit_as_its_blocks_do(site):
    def app(name, snippet, path="/", **more):
        return ingress(name + path.strip("/"), name, path,
                       annotations={"configuration-snippet": f"proxy_cache z; {snippet}", **more})

    result = run([
        config({"http-snippet": f"{ZONE} proxy_cache_valid any 10m;", "proxy-buffering": "on"}),
        app("on", "proxy_cache_bypass $http_upgrade; add_header X-Cache $upstream_cache_status;"
                  "if ($http_x_old) { return 410; }"),
        app("keyed", "", **{"server-snippet": "proxy_cache_key $proxy_host$request_uri$http_x_team;"}),
        app("keyed", "", "/other"), app("streamed", "", **{"proxy-buffering": "off"}),
        app("bypassed", "proxy_cache_bypass $cookie_s;"), app("personal", "proxy_cache_key $uri$remote_addr;"),
        app("moved", "", **{"permanent-redirect": "https://a.test"}), app("fixed", "return 204;"),
        ingress("none", "none"), *pods("a", site.web.port)])
    assert sorted(spec["host"] for spec in specs(result, "Route") if "cache" in spec) == ["keyed", "keyed", "on"]
    for subject in ("proxy-buffering is on", "condition $cookie_s", "have $remote_addr", "Cache-Status", "(10g)"):
        assert subject in result.stderr
    with site.applied(result.stdout):
        assert play(site, site.ports[0], twice("/plain|Host: on", "/plain|Host: none")) == "-0--"
        assert play(site, site.ports[0], [f"/other/plain|Host: keyed|X-Team: {team}" for team in "aba"]) == "--0"
