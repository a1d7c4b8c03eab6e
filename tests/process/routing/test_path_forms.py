"""pathForm, match.paths and match.values, on an owner and a non-owner, over HTTP/1.1 and HTTP/2."""

import contextlib
import http.client
import socket

import pytest

from support import h2
from support.api import apply, backend, documents, route
from support.echo import Echo, ok
from support.ports import free_port
from support.real_proxies import NGINX
from support.wait import SLOW

RAW, DECODED = {"pathForm": "Raw"}, {"pathForm": "Decoded"}
REGEX, STRING = {"pathType": "Regex"}, {"pathType": "StringPrefix"}
AUTH = {"basic": {"users": "ann:{PLAIN}open-sesame"}}


class Reflect(dict):
    """Makes an Echo respond with the target that it got, or with its X-Report header."""

    def get(self, path):
        return lambda seen: ok((seen.field("x-report") or seen.target).encode("latin-1"),
                               *(f"Location: {value}" for value in seen.fields("x-location")))


@pytest.fixture(name="nodes", scope="module")
def fixture_nodes(module_site):
    cluster = module_site()
    with contextlib.closing(Echo()) as cluster.web:
        cluster.web.answers = Reflect()
        apply(cluster, backend("web", cluster.web.address))
        yield cluster


def proxy(name, path=None, **spec):
    """A Route to the origin. The first part of the name is its host."""
    return route(name, f"{name.split('-')[0]}.test", "web", path=path, **spec)


def local(name, path=None, **spec):
    item = proxy(name, path, **spec)
    del item["spec"]["to"]
    return item


def fixed(name, path=None, status=200, **spec):
    return local(name, path, respond={"status": status, "body": name}, **spec)


def steps(*items):
    return {"paths": [dict(zip(("match", "replace"), item)) for item in items]}


def outcome(status, location, body):
    return location or (body.decode("latin-1") if status == 200 else status)


def over_http1(port, host, target, headers=(), method="GET"):
    """Sends the target byte for byte. Returns a Location, else the body of a 200, else the status."""
    lines = "".join(f"{name}: {value}\r\n" for name, value in (("Host", host), *headers))
    with socket.create_connection(("127.0.0.1", port), 10 * SLOW) as sock:
        sock.sendall(f"{method} {target} HTTP/1.1\r\n{lines}\r\n".encode("latin-1"))
        with http.client.HTTPResponse(sock) as response:
            response.begin()
            return outcome(response.status, response.getheader("Location"), response.read())


def expect(nodes, host, expected, headers=()):
    for node in nodes:
        assert {target: over_http1(node.http_port, host, target, headers) for target in expected} == expected
        with contextlib.closing(h2.dial(node.http_port)) as peer:
            for target in filter(str.isascii, expected):
                status, fields, body = peer.ask(target, host=host, fields=headers)
                assert outcome(status, fields.get("location"), body) == expected[target], target


def explain(nodes, url):
    return nodes[1].api.call("POST", "/v1/explain", {"url": url}, expect=200).json()["steps"]


def test_raw(nodes):
    apply(nodes, proxy("raw", **RAW), fixed("raw-dot", "(?i).*%2e.*", 403, **RAW, **REGEX),
          fixed("raw-escaped", "/%61/", **RAW), fixed("raw-plain", "/a", **RAW), fixed("raw-normal", "/n"),
          fixed("raw-busy", "/busy", 429, **RAW), fixed("raw-hidden", "/.", **RAW, **STRING),
          proxy("raw-groups", "/g/(.*)", **RAW, **REGEX, rewrite={"replacePath": "/to/$1"}),
          proxy("raw-string", "/%73", **RAW, **STRING, rewrite={"replacePrefix": "/t"}))
    assert nodes[0].api.get("routes", "raw-escaped")["spec"]["path"] == "/%61"
    expect(nodes, "raw.test", {
        "/report%2ephp": 403, "/report.php": "/report.php", "/%61/x": "raw-escaped", "/a/x": "raw-plain",
        "/busy": 429, "/%62usy": 403,
        "/%6e": "raw-normal", "/.git": "raw-hidden", "/g/%7e%2f//x?%61": "/to/%7e%2f//x?%61", "/%73%61": "/t%61"})
    assert "Route default/raw-escaped has pathForm Raw and reads the path as /%61" in explain(nodes, "raw.test/%61")


LOCATIONS = """
events {{}}
http {{
    access_log off; client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .;
    scgi_temp_path .;
    server {{
        listen 127.0.0.1:{port};
        location / {{ return 404; }}
        location /keep/ {{ proxy_pass http://{web}; }}
        location /api/ {{ proxy_pass http://{web}/v1/; }}
        location /cut {{ proxy_pass http://{web}/; }}
        location "/a b%#?\u00e9/" {{ proxy_pass http://{web}/odd/; }}
        location /re/ {{ rewrite (?s)^/re/(.*)$ "/x y//$1" break; proxy_pass http://{web}; }}
        location ~ (?s)^/keep/.*secret {{ return 403; }}
    }}
}}
"""


def test_decoded_paths_are_those_of_nginx(nodes, tmp_path):
    apply(nodes, {"kind": "Settings", "spec": {"dotSegments": "Keep"}},
          fixed("ng", status=404, **DECODED), proxy("ng-keep", "/keep/", **DECODED, **STRING),
          proxy("ng-api", "/api/", **DECODED, **STRING, rewrite={"replacePrefix": "/v1/"}),
          proxy("ng-cut", "/cut", **DECODED, **STRING, rewrite={"replacePrefix": "/"}),
          proxy("ng-odd", "/a b%#?\u00e9/", **DECODED, **STRING, rewrite={"replacePrefix": "/odd/"}),
          proxy("ng-re", "/re/(.*)", **DECODED, **REGEX, rewrite={"replacePath": "/x y//$1"}),
          fixed("ng-secret", "/keep/.*secret.*", 403, **DECODED, **REGEX))
    every_escape = "".join(f"%{byte:02x}" for byte in range(1, 256))
    every_byte = "".join(chr(byte) for byte in range(0x21, 256) if chr(byte) not in "%?#\x7f")
    tails = ["", "x?a=%2f&b", "a%2Fb", "a//b/", "%2F%2Fa", "%252F", "%2561", "a%0d%0aX:%20y", "a%3Fb?c", "a%00", "a%4",
             "a/./b", "a/../b", "a%2F%2e%2E%2Fb", "a//../b", "a/b/..", "a/.", "..a/...", "../../x", "..%2F..%2Fx",
             "a;b=c", "a+b", "a%0Asecret", every_escape, every_byte, every_byte + "%41"]
    heads = ["/keep/", "/api/", "//api/", "/%61pi%2F", "/cut/", "/re/", "/a%20b%25%23%3F%C3%A9/", "/other/"]
    port = free_port()
    (tmp_path / "nginx.conf").write_text(LOCATIONS.format(port=port, web=nodes.web.address), encoding="utf-8")
    try:
        with NGINX.running(tmp_path / "nginx.conf", [port]):
            real = {head + tail: over_http1(port, "ng.test", head + tail) for head in heads for tail in tails}
        # Resolved before decoding, these lead to the 404 route, so the guard refuses them.
        real.update({"/%61pi%2Fa/../b": 403, "/%61pi%2Fa//../b": 403})
        assert real["/cut/a%2Fb"] == "//a/b" and real["/keep/a%0Asecret"] == 403 and real["/api/../../x"] == 400
        assert {target: over_http1(nodes[0].http_port, "ng.test", target) for target in real} == real
        expect(nodes, "ng.test", {target: real[target] for target in ("//api/" + tail for tail in tails)})
    finally:
        apply(nodes, {"kind": "Settings", "spec": {}})


def test_removed_dot_segments_do_not_leave_a_route(nodes):
    apply(nodes, {"kind": "Settings", "spec": {"dotSegments": "Remove"}},
          proxy("dots-raw", "/raw", **RAW), proxy("dots-decoded", "/decoded", **DECODED))
    try:
        expect(nodes, "dots.test", {"/raw/../x": 404, "/x//../decoded": 404, "/x/../raw": "/raw",
                                    "/decoded/a/../b": "/decoded/b"})
    finally:
        apply(nodes, {"kind": "Settings", "spec": {}})


def test_decoded_text_is_escaped_wherever_it_goes(nodes):
    report = {"request": [{"action": "Set", "name": "X-Report", "value": "%{path} %{request.target}"}]}
    apply(nodes, proxy("out-variable", "/v", **DECODED, headers=report),
          proxy("out-query", "/q/(.*)", **DECODED, **REGEX,
                rewrite={"replacePath": "/", "query": [{"action": "Set", "name": "p", "value": "$1"}]}),
          proxy("out-literal", "/l", **DECODED, rewrite={"replacePath": "/100% a?$1"}),
          proxy("out-prefix", "/a b", **DECODED, rewrite={"replacePrefix": "/\u00e9", "responses": True}),
          local("out-redirect", "/r/(.*)", **DECODED, **REGEX, redirect={"replacePath": "/n w/$1"}),
          local("out-url", "/u", **DECODED, match=steps(("/u/(.*)",)), redirect={"url": "/%%41/$1?p=$1"}),
          local("out-host", "/h", **DECODED, redirect={"host": "other.test"}))
    expect(nodes, "out.test", {
        "//v/%61%0d%0a%3f?q": "/v/a%0D%0A%3F //v/%61%0d%0a%3f?q", "/q/a%26%2541+%0a": "/?p=a%26%2541%2B%0A",
        "/l/x": "/100%25%20a%3F$1", "/a%20b//c%2Fd": "/%C3%A9/c/d", "/a%20b": "/%C3%A9",
        "/r/%0d%0a%3f%25?q": "http://out.test/n%20w/%0D%0A%3F%25?q", "//h/%61": "http://other.test//h/%61",
        "/u/a%26%0d/%25": "/%41/a&%0D/%25?p=a%26%0D/%25", "/a%20b/..%3B/x": 400})
    expect(nodes, "out.test", {"/a%20b/x": "/a%20b/next"}, [("x-location", "/%C3%A9/next")])
    assert any(step.endswith(r"reads the path as /v/\x0A\xFF") for step in explain(nodes, "out.test//v/%0a%ff"))


@pytest.mark.parametrize("opened", ["Normalized", "Raw", "Decoded"])
def test_the_guard_protects_across_forms(nodes, opened):
    for closed in ("Normalized", "Raw", "Decoded"):
        name = f"{opened}{closed}".lower()
        apply(nodes, proxy(name, pathForm=opened), fixed(f"{name}-deny", "/admin", 403, pathForm=closed),
              proxy(f"{name}-login", "/api/own", pathForm=closed, auth=AUTH),
              proxy(f"{name}-api", "/api", pathForm=opened))
        targets = ["/%61dmin", "//admin", "/admin%2fx", "/%2F%61dmin;x", "/admin\\x", "/%61pi/own", "/api/%6fwn"]
        assert {over_http1(nodes[1].http_port, f"{name}.test", target) for target in targets} <= {401, 403}
        expect(nodes, f"{name}.test", {"/%61dmins": "/%61dmins", "/api/a%2fb": "/api/a%2fb"})


def test_the_guard_accepts_intended_spellings(nodes):
    apply(nodes, fixed("own", status=403, **RAW), proxy("own-raw", "/%61", **RAW),
          fixed("own-deny", "/a/b", 401, **RAW),
          proxy("own-decoded", "/x;y", **DECODED), proxy("own-api", "/api", **DECODED, rewrite={"replacePrefix": "/"}),
          proxy("own-login", "/api/own", **DECODED, auth=AUTH))
    expect(nodes, "own.test", {"/%61/%62c": "/%61/%62c", "/%61/b": 403, "/x;y/z": "/x;y/z", "//api/a%2Fb": "/a/b",
                               "/api/a%3Bb": "/a;b", "/api/own%3Bb": 403, "//api/own": 401})


def test_steps(nodes):
    apply(nodes, fixed("step"),
          proxy("step-chain", "/old", match=steps(("/old/(.*)", "new:$1$$"), ("new:.*x.*",), ("new:(.)(.*)", "/$2/$1"),
                                                  ("(.*)",)),
                rewrite={"replacePath": "$1", "query": [{"action": "Add", "name": "p", "value": "$1"}]}),
          proxy("step-both", "/(b)/.*", **REGEX, match=steps((r".*/(\w+)\.png",)), rewrite={"replacePath": "/i/$1"}),
          proxy("step-prefix", "/p", match=steps((r".*\d",)), rewrite={"replacePrefix": "/q"}),
          proxy("step-text", "/t", match=steps(("/t(.*)", "a b?\r\n$1"), ("(.*)",)), rewrite={"replacePath": "/$1"}),
          local("step-decoded", "/d", **DECODED, match=steps(("/d/(.*) (.*)", "$2%$1"), ("(.*)",)),
                redirect={"replacePath": "/$1"}),
          proxy("step-empty", "/e", match=steps(("/e/?(.*)",)), rewrite={"replacePath": "$1"}),
          fixed("step-grow", "/grow", match=steps(*[("(.*)", "$1$1$1$1")] * 15, (".*",))))
    expect(nodes, "step.test", {
        "/old/axb": "/xb$/a?p=%2Fxb%24%2Fa", "/old/ab": "step", "/b/c/d.png": "/i/d", "/b/c/d.gif": "step",
        "/p/1": "/q/1", "/p/a": "step", "/t/%20": "/a%20b%3F%0D%0A/%20", "/d/a%20b": "http://step.test/b%25a",
        "/e": 400, "/e/x": 400, "/e//x": "/x", "/grow": 500})
    explained = explain(nodes, "step.test/old/ab")
    assert "Route default/step-chain does not match the path new:ab$ in match.paths[1]" in explained


def when(name, path, template, **condition):
    return fixed(f"val-{name}", path, match={"values": [{"name": template, **condition}]})


def test_values(nodes):
    ports = "|".join(str(node.http_port) for node in nodes)
    apply(nodes, fixed("val"),
          when("target", "/a", "%{request.target}", value="/%61?x=%20"),
          when("parts", "/b", "%{method} %{scheme}://%{host}%{path}|%{query}|%{client.address}|100%%",
               value="GET http://val.test/%62||127.0.0.1|100%"),
          when("port", "/c", "%{listener.port}", type="Regex", value=ports),
          when("host", "/d", "%{request.header.Host}", value="VAL.test:81"),
          when("empty", "/e", "%{request.query.a}%{request.header.x-a}", value=""),
          when("present", "/f", "%{request.query.a}", type="Present"),
          when("absent", "/g", "%{request.query.a}", type="Present", invert=True),
          when("decoded", "/h", "<%{request.query.a}>", value="<B C>", ignoreCase=True),
          fixed("val-uri", "/m", **DECODED, match={"values": [
              {"name": "%{method}:%{path} %{request.target}", "value": "GET:/m/a b% //m/a%20b%25"}]}),
          when("cookie", "/l", "%{request.cookie.b}", value="2"),
          when("lines", "/i", "%{request.header.x-a}", value="1, 2"),
          when("hop", "/j", "%{request.header.x-a}%{request.header.connection}%{request.header.keep-alive}"
               "%{request.header.skein-forwarded}%{request.header.content-length}", value="0"),
          when("upgrade", "/k", "%{request.header.connection} %{request.header.upgrade}", value="upgrade websocket"))
    expect(nodes, "val.test", {
        "/%61?x=%20": "val-target", "/a?x=%20": "val", "/%62": "val-parts", "/b": "val", "/c": "val-port", "/d": "val",
        "/e": "val-empty", "/e?a=": "val-empty", "/e?a=1": "val", "/f?a=1": "val-present", "/f?a=": "val", "/f": "val",
        "/g?a=": "val-absent", "/g?a=1": "val", "/h?a=b+%63": "val-decoded", "//m/a%20b%25": "val-uri"})
    expect(nodes, "VAL.test:81", {"/d": "val-host", "/i": "val-lines", "/e": "val", "/l": "val-cookie"},
           [("x-a", "1"), ("x-a", "2"), ("cookie", "a=1; b=2")])
    for node in nodes:
        hop = [("Connection", "keep-alive, X-A"), ("Keep-Alive", "5"), ("X-A", "1"), ("Content-Length", "00")]
        upgrade = [("Connection", "keep-alive, Upgrade"), ("Upgrade", "websocket")]
        assert over_http1(node.http_port, "val.test", "/j", hop) == "val-hop"
        assert over_http1(node.http_port, "val.test", "/k", upgrade) == "val-upgrade"
        assert over_http1(node.http_port, "val.test", "http://val.test/%61?x=%20") == "val-target"
    assert "Route default/val-present does not match the value %{request.query.a}" in explain(nodes, "val.test/f")


def test_each_field_is_part_of_the_claim(nodes):
    specs = [{}, RAW, DECODED, {"match": steps(("/a",))}, {"match": steps(("/b",))},
             {"match": steps(("/b", ""), ("",))}, {"match": steps(("/b", "x"), ("",))},
             {"match": {"values": [{"name": "%{query}", "value": "a"}]}},
             {"match": {"values": [{"name": "%{path}", "value": "a"}]}}]
    apply(nodes, *(fixed(f"claim-{i}", **spec) for i, spec in enumerate(specs)))
    apply(nodes, fixed("claim-late", **RAW))
    assert all(nodes[0].api.get("routes", f"claim-{i}")["status"]["admitted"] for i in range(len(specs)))
    assert not nodes[0].api.get("routes", "claim-late")["status"].get("admitted")


def test_errors(nodes):
    passthrough = {"tls": {"termination": "Passthrough"}}
    for error, spec in [
        ("never matches", {"path": "/a//b", **DECODED}),
        ("never matches", {"path": "/a/..", **DECODED}),
        ("control byte 0x0A", {"path": "/a\nb", **DECODED}),
        ("does not start with /", {"path": "a", **RAW}),
        ("only as %20", {"path": "/a b", **RAW}),
        ("control byte 0x0D", {**DECODED, "rewrite": {"replacePath": "/a\rb"}}),
        ("has a . or .. segment", {**DECODED, "rewrite": {"replacePrefix": "/a/../"}}),
        ("pathForm", {**RAW, **passthrough}),
        ("unless it has only clients", {"match": {"clients": ["10.0.0.0/8"], **steps((".*",))}, **passthrough}),
        ("in the last step", {"match": steps((".*", "/"))}),
        ("at most 16", {"match": steps(*[(".*",)] * 17)}),
        ("is missing", {"match": {"paths": [{}]}}),
        ("not a regular expression", {"match": steps(("(",))}),
        ("no such group", {"match": steps((".*", "$1"), (".*",))}),
        ("the last step of match.paths has no such group",
         {"path": "/(.*)", **REGEX, "match": steps((".*",)), "rewrite": {"replacePath": "/$1"}}),
        ("with a replace in match.paths", {"match": steps((".*", "/"), (".*",)), "rewrite": {"replacePrefix": "/a"}}),
        ("has no variable", {"match": {"values": [{"name": "path", "value": ""}]}}),
        ("at most 16", {"match": {"values": [{"name": "%{path}", "value": ""}] * 17}}),
        *(("unknown while routes are matched", {"match": {"values": [{"name": name, "value": ""}]}})
          for name in ("%{auth.user}", "%{node}", "%{random}", "%{response.header.a}", "%{cert.cn}", "%{nothing}")),
    ]:
        response = nodes[0].api.apply(documents(proxy("bad", **spec)), expect=(200, 422))
        assert response.status == 422 and error in response.text, spec
