"""Routes with a WAF, on an owner and a non-owner: against the real skein-waf, and a mock that misbehaves."""

import asyncio
import collections
import contextlib
import gzip
import http.client
import json
import os
import re
import select
import socket
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

import grpc
import pytest
import websockets

from support import h2, h3
from support.api import apply, backend, route, tcp_route
from support.auth import EDGE, PLAIN, TIMEOUT, Handler, Server, curl, digest, login, send
from support.client import send_raw
from support.cluster import BIN
from support.origin import Origin
from support.ports import free_port
from support.problems import problems
from support.size import sized
from support.waf_program import SkeinWaf, field
from support.wait import until

pytestmark = pytest.mark.xdist_group("waf")

MIB = 1 << 20
SQL = "/?id=1%27%20or%20%271%27=%271"
SCRIPT = b"q=<script>alert(1)</script>"
FORM = {"Content-Type": "application/x-www-form-urlencoded"}
PASS, DENY = field(1, 1), field(1, 2) + field(2, 403) + field(3, 7) + field(3, 9)
RESPONSES = {"/garbage": (200, b"\xff\xff"), "/empty": (200, b""), "/no-action": (200, field(3, 7)),
             "/new-action": (200, field(1, 3)), "/huge": (200, PASS + field(9, bytes(5000))), "/other": (404, PASS),
             "/busy": (503, b""), "/odd-status": (200, field(1, 2) + field(2, 200)),
             "/noted": (200, PASS + field(3, 5))}


def unpack(data):
    """Maps each field number of a protobuf message to its values."""
    def varint():
        nonlocal at
        start = at
        while data[(at := at + 1) - 1] & 128:
            pass
        return sum((byte & 127) << 7 * place for place, byte in enumerate(data[start:at]))

    fields, at = collections.defaultdict(list), 0
    while at < len(data):
        key, value = varint(), varint()
        fields[key >> 3].append(data[at:(at := at + value)] if key & 7 == 2 else value)
    return fields


class MockHandler(Handler):
    """Denies what contains "evil". A check of /wait stays open until `release` is set."""

    def do_POST(self):
        check = unpack(self.read_body())
        target, body = check[2][0].decode(), b"".join(check[5])
        headers = [(unpack(header)[1][0].decode().lower(), unpack(header)[2][0].decode()) for header in check[4]]
        self.server.seen[target].put({"body": body, "truncated": bool(check[6]), "headers": dict(headers),
                                      "exclusions": len(check[13]), "tenant": check[14], "client": check[7]})
        if target.startswith("/wait"):
            self.server.release.wait(TIMEOUT)
        is_evil = b"evil" in body + repr((target, headers)).encode()
        status, verdict = RESPONSES.get(target, (200, DENY if is_evil else PASS))
        with contextlib.suppress(OSError):
            self.wfile.write(b"HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n%s" % (status, len(verdict), verdict))


@pytest.fixture(scope="module", name="nodes")
def fixture_nodes(module_site):
    cluster = module_site(access_log=True)
    with Server() as cluster.web, Server() as cluster.mock, SkeinWaf(cluster.folder) as cluster.real:
        cluster.mock.RequestHandlerClass, cluster.mock.release = MockHandler, threading.Event()
        apply(cluster, backend("web", cluster.web.address, allowNamespaces=["*"]),
              backend("real", cluster.real.address),
              backend("mock", cluster.mock.address, allowNamespaces=["shop"]),
              backend("dead", f"127.0.0.1:{free_port()}"))
        h3.enable(cluster[0])
        yield cluster


@pytest.fixture(autouse=True)
def nothing_stays_buffered(nodes):
    nodes.mock.release.clear()
    yield
    nodes.mock.release.set()
    until(lambda: buffered(nodes) == 0, "the budget is free again", 30)


def buffered(nodes):
    return nodes[0].api.metric("skein_request_buffer_bytes")


def site(host, to="web", spec=None, **waf):
    return route(host, host, to, tls=EDGE, waf={"backend": "mock", "timeout": "1m", **waf}, **spec or {})


def logged(nodes, host, path):
    def find():
        lines = [json.loads(line) for line in nodes.access_log.read_text().split("\n")[:-1] if line.startswith("{")]
        return [line for line in lines if line.get("host") == host and line["path"] == path]
    return until(find, f"{host}{path} is in the access log")[-1]


def statuses(nodes, host, *args, **options):
    return {status for status, _, _ in curl(sized(nodes[-1:], nodes), host, *args, **options)}


def begin(node, host, path, *lines, source="127.0.0.1"):
    sock = socket.create_connection(("127.0.0.1", node.http_port), TIMEOUT, (source, 0))
    sock.sendall("\r\n".join([f"POST {path} HTTP/1.1", f"Host: {host}", *lines, "", ""]).encode())
    return sock


def finish(sock):
    with sock:
        response = http.client.HTTPResponse(sock)
        response.begin()
        return response.status, response.read()


def explain(nodes, url, **question):
    return nodes[0].api.call("POST", "/v1/explain", {"url": url, **question}, expect=200).json()


def test_a_cached_route_checks_misses_and_hits(nodes):
    apply(nodes, site("cached.test", spec={"cache": {}}))
    nodes.web.responses["/stored"] = (200, [("Cache-Control", "max-age=600")], "page")
    for _ in ("miss", "hit"):
        results = list(curl(nodes, "cached.test", path="/stored"))
        assert {(status, body) for status, _, body in results} == {(200, "page")}
    assert all("hit" in headers["cache-status"][0] for _, headers, _ in results)
    assert statuses(nodes, "cached.test", "-HX-Note: evil", path="/stored") == {403}


def test_the_core_rule_set_blocks_attacks_and_names_its_rules(nodes):
    apply(nodes, site("crs.test", backend="real"), site("detect.test", backend="real", mode="Detect"))
    assert statuses(nodes, "crs.test", path="/?id=1") == statuses(nodes, "crs.test", body=b"q=hello") == {200}
    assert statuses(nodes, "crs.test", path=SQL) == statuses(nodes, "crs.test", body=SCRIPT) == {403}
    assert statuses(nodes, "crs.test", "-HTransfer-Encoding: chunked", body=b"a=%09000d&%s" % (1, SCRIPT)) == {403}
    assert statuses(nodes, "crs.test", "-HContent-Type: application/json", body=b'{"a": ') == {400}
    assert nodes.web.seen[SQL].empty() and statuses(nodes, "detect.test", path=SQL) == {200}
    blocked, detected = logged(nodes, "crs.test", SQL), logged(nodes, "detect.test", SQL)
    assert (blocked["waf"], blocked["reason"], detected["waf"]) == ("blocked", "waf_blocked", "detected")
    assert 942100 in blocked["wafRules"] and detected["wafRules"] == blocked["wafRules"]
    until(lambda: blocked["requestId"] in nodes.real.log_file.read_text(), "both logs have the same request ID")
    table = {line.split()[0]: line.split() for line in nodes[1].ctl("get", "routes").stdout.splitlines()}
    assert "waf" in table["crs.test"] and "wafDetect" in table["detect.test"]
    assert "wafRules" not in logged(nodes, "crs.test", "/?id=1")
    metrics = nodes[0].api.metrics()
    for name in ("passed", "blocked", "detected"):
        assert metrics[f'skein_waf_requests_total{{result="{name}"}}'] >= sized(2, 4)


def test_the_core_rule_set_accepts_http3(nodes):
    apply(nodes, site("h3.test", backend="real"),
          {"kind": "Settings", "metadata": {"name": "default"}, "spec": {"tls": {"http3": True}}})
    form = [("user-agent", "test"), ("content-type", FORM["Content-Type"])]
    with h3.Peer(nodes[0].https_port, "h3.test") as peer:
        assert [peer.ask(path, fields=form[:1])[0] for path in ("/h3", SQL)] == [200, 403]
        assert [peer.ask("/form", "POST", body, fields=form)[0] for body in (b"q=hello", SCRIPT)] == [200, 403]
    assert logged(nodes, "h3.test", "/h3")["version"] == "3.0"


def test_levels_thresholds_and_exclusions_reach_the_rules(nodes):
    apply(nodes, site("strict.test", backend="real", level=4), site("lax.test", backend="real", threshold=100),
          site("tuned.test", backend="real", exclusions=[{"tags": ["attack-sqli"], "path": "/sql/"},
                                                         {"rules": ["941000-941999"], "variables": ["ARGS:q"]}]))
    assert [send(nodes[1], host, path="/?a=%22b%22;{c}").status for host in ("strict.test", "tuned.test")] == [403, 200]
    assert send(nodes[1], "lax.test", path=SQL).status == 200
    assert (line := logged(nodes, "lax.test", SQL))["waf"] == "passed" and 942100 in line["wafRules"]
    assert [send(nodes[1], "tuned.test", path=path + SQL).status for path in ("/sql", "/sqlx", "")] == [200, 403, 403]
    assert [send(nodes[1], "tuned.test", FORM, "/", "POST", body).status
            for body in (SCRIPT, b"x" + SCRIPT)] == [200, 403]


def test_no_spelling_of_a_path_leaves_the_waf_or_borrows_an_exclusion(nodes):
    waf = {"backend": "mock", "timeout": "1m", "exclusions": [{"rules": ["1"], "path": "/app/upload"}]}
    apply(nodes, route("open", "paths", "web"), route("app", "paths", "web", path="/app", waf=waf),
          route("same", "paths", "web", path="/same", waf=waf),
          route("weak", "paths", "web", path="/weak", waf={**waf, "mode": "Detect"}),
          {"kind": "Settings", "metadata": {"name": "default"}, "spec": {"dotSegments": "Keep"}})
    try:
        for path in ("//app/x", "/app;a/x", "/x/../app", "/x/%2e%2e/app", "/app%2Fx", "/weak/..;/app"):
            assert send(nodes[1], "paths", path=path).status == 403
            assert logged(nodes, "paths", path)["reason"] == "ambiguous_path"
        assert [send(nodes[1], "paths", path=path).status for path in ("//weak", "/same/../app/x")] == [200, 200]
        for count, rests in enumerate((["s", "/../admin", "/%2e%2E/admin", "/..;/admin", "/a;b", "/%252e%252e/admin",
                                        "/a\\b", "/.%09./admin", "/%c0%ae%c0%ae/admin"], ["", "/", "/a%20b/.c.txt"])):
            for path in (f"/app/upload{rest}" for rest in rests):
                assert send(nodes[1], "paths", path=path).status == 200
                assert nodes.mock.next(path)["exclusions"] == count, path
    finally:
        nodes[0].api.delete("settings", "default")
    assert "waf.exclusions[0] applies" in str(explain(nodes, "http://paths/app/upload/x")["steps"])
    steps = str(explain(nodes, "http://paths/app/explained")["steps"])
    assert "the WAF at Backend default/mock" in steps and "exclusions" not in steps
    assert nodes.mock.seen["/app/explained"].empty()


@pytest.mark.parametrize("options", [["-HTransfer-Encoding: chunked"], ["-HExpect: 100-continue"],
                                     pytest.param([], marks=pytest.mark.scale)])
def test_the_endpoint_and_its_mirror_get_the_inspected_bytes(nodes, options):
    with Server() as mirror:
        apply(nodes, backend("mirror", mirror.address), site("bytes", spec={"mirrors": [{"backend": "mirror"}]}))
        body = os.urandom(MIB).replace(b"evil", b"good")
        for status, _, text in curl(nodes, "bytes", *options, "--expect100-timeout", "600", path="/bytes", body=body):
            check, seen = nodes.mock.next("/bytes"), json.loads(text)
            assert (status, seen["body"], mirror.next("/bytes")["body"]) == (200, digest(body), digest(body))
            assert check["body"] == body and not check["truncated"] and "expect" not in seen
            assert check["headers"]["host"] == "bytes"
            assert (check["tenant"], check["client"]) == ([b"default"], [b"127.0.0.1"])
            assert not any(name.startswith("skein") for name in check["headers"])
        assert statuses(nodes, "bytes", *options, path="/denied", body=body[:-4] + b"evil") == {403}
        assert nodes.web.seen["/denied"].empty() and mirror.seen["/denied"].empty()


def test_trailers_are_inspected_and_forwarded(nodes):
    apply(nodes, site("trailers"))
    for node in nodes:
        for value, expected in (("good", 200), ("evil", 403)):
            sock = begin(node, "trailers", "/t", "Transfer-Encoding: chunked")
            sock.sendall(f"1\r\na\r\n0\r\nX-Sum: {value}\r\n\r\n".encode())
            assert finish(sock)[0] == expected
        assert nodes.web.next("/t")["trailers"] == "x-sum: good"


def test_bodies_beyond_the_limit(nodes):
    apply(nodes, site("reject", bodyBytes=100), site("partial", bodyBytes=100, oversize="Partial"),
          site("watch", bodyBytes=100, mode="Detect"), site("none", bodyBytes=0, oversize="Partial"),
          site("limited", spec={"limits": {"bodyBytes": 50}}), site("largest", bodyBytes=16 * MIB))
    body = b"x" * 100 + b"evil" * 100000
    for options in ([], ["-HTransfer-Encoding: chunked"]):
        assert statuses(nodes, "reject", *options, body=body[:100]) == {200}
        assert statuses(nodes, "reject", *options, body=body[:101]) == {413}
        assert statuses(nodes, "limited", *options, body=body[:51]) == {413}
        for host, size in (("partial", 100), ("watch", 100), ("none", 0)):
            for _, _, text in curl(sized(nodes[-1:], nodes), host, *options, path="/big", body=body):
                check = nodes.mock.next("/big")
                assert json.loads(text)["body"] == digest(body) and check["body"] == body[:size] and check["truncated"]
    with begin(nodes[1], "reject", "/early", "Content-Length: 101", "Expect: 100-continue") as sock:
        assert sock.recv(12) == b"HTTP/1.1 413"
    assert "waf.bodyBytes" in logged(nodes, "reject", "/early")["cause"]
    large = bytes(sized(2, 16) * MIB)
    assert send(nodes[1], "largest", None, "/", "POST", large).json()["body"] == digest(large)


def test_compressed_bodies_are_refused(nodes):
    apply(nodes, site("gzip", failOpen=True), site("gzip-detect", mode="Detect"))
    response = send(nodes[1], "gzip", {"Content-Encoding": "gzip"}, "/z", "POST", gzip.compress(b"evil"))
    assert (response.status, response.headers["Accept-Encoding"]) == (415, "identity")
    assert logged(nodes, "gzip", "/z")["reason"] == "waf_encoding"
    assert send(nodes[1], "gzip", {"Content-Encoding": "Identity"}, "/", "POST", b"a").status == 200
    assert send(nodes[1], "gzip-detect", {"Content-Encoding": "gzip"}, "/z", "POST", b"a").status == 200
    assert "Content-Encoding" in logged(nodes, "gzip-detect", "/z")["cause"]


def test_requests_without_a_verdict(nodes):
    modes = {"closed": {}, "open": {"failOpen": True}, "detect": {"mode": "Detect"}}
    apply(nodes, *(site(f"{name}.{mode}", **waf, **more) for mode, waf in modes.items() for name, more in (
        ("mock", {}), ("slow", {"timeout": "100ms"}), ("dead", {"backend": "dead"}),
        ("absent", {"backend": "absent"}))))
    malformed = ("/garbage", "/empty", "/no-action", "/new-action", "/huge", "/other")
    cases = [("slow", "/wait", "waf.timeout"), ("dead", "/", "failed"), ("absent", "/", "no_endpoint"),
             ("mock", "/busy", "overloaded"), *(("mock", path, "no verdict") for path in malformed)]
    for name, path, cause in cases:
        for mode in modes:
            response = send(nodes[1], f"{name}.{mode}", None, path, "POST", b"body")
            line = logged(nodes, f"{name}.{mode}", path)
            assert (response.status, line["waf"]) == ((503, "failed") if mode == "closed" else (200, "unchecked"))
            assert cause in line["cause"] and (mode == "closed" or response.json()["body"] == digest(b"body"))
    assert send(nodes[1], "mock.open", path="/odd-status").status == 403
    metrics = nodes[0].api.metrics()
    for reason in ("timeout", "unreachable", "overloaded", "bad_verdict"):
        assert metrics[f'skein_waf_failures_total{{reason="{reason}"}}'] >= 3
    assert "absent" in str(nodes[1].api.get("routes", "absent.closed")["status"]["missingBackends"])
    for host, text in (("dead.closed", "firewall cannot inspect"), ("dead.open", "pass uninspected")):
        until(lambda: send(nodes[0], host) and text in str(nodes[1].api.get("routes", host)["status"].get("problems")),
              f"the status of {host} has the problem", 30, pause=0.2)
    until(lambda: send(nodes[0], "dead.open") and problems(nodes[1], "WafBypassed", "default/dead.open"),
          "the bypass is a problem", 60, pause=0.2)


def test_a_waf_of_another_namespace_needs_a_grant_and_a_loop_ends(nodes):
    shared = {"waf": {"backend": "mock", "namespace": "default", "timeout": "1m"}}
    routes = [route("a", f"{name}.tenant", namespace=name, respond={}, **shared) for name in ("shop", "other")]
    apply(nodes, *routes, backend("self", f"127.0.0.1:{nodes[0].http_port}"), site("skein-waf", backend="self"))
    assert [send(nodes[1], host, path="/grant").status for host in ("shop.tenant", "other.tenant")] == [200, 503]
    assert nodes.mock.next("/grant")["tenant"] == [b"shop"] and nodes.mock.seen["/grant"].empty()
    assert send(nodes[1], "shop.tenant", path="/evil").status == send(nodes[1], "skein-waf").status - 100 == 403


def test_only_waf_backend_can_name_a_backend_with_waf_only(nodes):
    def shared(**spec):
        return backend("shared", nodes.mock.address, **spec)

    def results(names=("check", "target", "both", "own", "auth")):
        return [send(nodes[1], f"{name}.only", None, "/", "POST", field(2, "/")).status for name in names]

    named = {"backend": "shared", "namespace": "default"}
    waf = {"waf": {**named, "timeout": "1m"}}
    uses = {"check": {"respond": {}, **waf}, "target": {"to": [named]}, "both": {"to": [named], **waf},
            "auth": {"respond": {}, "auth": {"forward": named}}, "own": {"to": [named]}}
    routes = [route(name, f"{name}.only", namespace="default" if name == "own" else "shop") for name in uses]
    for item, spec in zip(routes, uses.values()):
        item["spec"].update(spec)
    tcp = tcp_route("raw", free_port(), namespace="shop")
    tcp["spec"]["to"] = [named]
    apply(nodes, *routes, tcp)
    for grant in ("shop", "*"):
        apply(nodes, shared(allowNamespaces=[grant], wafOnly=True))
        assert results() == [200, 503, 503, 503, 503]
        for kind, name in (("routes", "both"), ("routes", "auth"), ("tcproutes", "raw")):
            assert "wafOnly" in str(nodes[1].api.get(kind, name, "shop")["status"]["problems"])
        apply(nodes, shared(allowNamespaces=[grant]))
        assert results(("check", "target", "both", "own")) == [200] * 4
    warnings = str(apply(nodes, shared(allowNamespaces=["*"], wafOnly=True)).json()["warnings"])
    assert "shop/target" in warnings and "shop/check" not in warnings
    apply(nodes, shared(wafOnly=True))
    assert results() == [503] * 5 and "wafOnly" not in str(nodes[1].api.get("routes", "target", "shop")["status"])


def test_cheap_rejections_come_first_and_other_policies_still_apply(nodes):
    apply(nodes, site("both", "dead", {
        "auth": {"forward": {"backend": "web", "path": "/auth"}}, "fallback": {"backend": "web"},
        "cors": {"allowOrigins": ["https://a.test"]}, "errorPages": [{"status": 403, "body": "sorry"}]}),
        site("private", spec={"auth": PLAIN}), site("listed", spec={"denyFrom": ["127.0.0.0/8"]}),
        site("pages", spec={"interceptErrors": [403], "errorBackend": {"backend": "web"}}))
    assert [send(nodes[1], host, path="/cheap").status for host in ("private", "listed")] == [401, 403]
    assert nodes.mock.seen["/cheap"].empty() and send(nodes[1], "private", login(), "/evil").status == 403
    body = b"x" * 300000
    for status, _, text in curl(nodes, "both", "-HExpect: 100-continue", body=body):
        assert (status, json.loads(text)["body"]) == (200, digest(body))
    for status, headers, text in curl(nodes, "both", "-HOrigin: https://a.test", body=body + b"evil"):
        assert (status, headers["access-control-allow-origin"], text) == (403, ["https://a.test"], "sorry")
    assert send(nodes[1], "pages", None, "/", "POST", b"evil").json()["x-code"] == "403"


def test_retries_and_pipelined_requests_keep_their_bodies(nodes):
    with contextlib.closing(Origin("busy", status=lambda _: 503)) as busy, contextlib.closing(Origin("up")) as up:
        apply(nodes, backend("pair", busy.address, up.address, balance="RoundRobin"),
              site("retried", "pair", {"retries": {"attempts": 2, "on": ["Status"], "statuses": [503]}}))
        bodies = [b"a" * 100000, b"evil", b"b" * 100000, b"c"]
        for node in nodes:
            sent = b"".join(b"PUT / HTTP/1.1\r\nHost: retried\r\nContent-Length: %d\r\n%s\r\n%s" % (
                len(body), b"Connection: close\r\n" * (body == b"c"), body) for body in bodies)
            assert re.findall(rb"HTTP/1.1 (\d+)", send_raw(node.http_port, sent, TIMEOUT)) == b"200 403 200 200".split()
        assert busy.count and [body for *_, body in up.requests] == [bodies[0], *bodies[2:]] * 2


@pytest.mark.parametrize("proto", [h2, pytest.param(h3, marks=pytest.mark.scale)], ids=["h2", "h3"])
def test_many_streams_buffer_on_one_http2_connection(nodes, proto):
    apply(nodes, site("streams"),
          {"kind": "Settings", "metadata": {"name": "default"}, "spec": {"tls": {"http3": True}}})
    body = os.urandom(200000).replace(b"evil", b"good")
    with contextlib.closing(proto.connect(nodes[0], "streams", timeout=TIMEOUT)) as peer:
        streams = [peer.open("/many", "POST", "streams", end=False) for _ in range(40)]
        for stream in streams:  # together, more than the connection's window
            peer.write(stream, body, end=False)
        peer.reset(streams.pop())
        peer.write(denied := streams.pop(), b"evil")
        for stream in reversed(streams):
            peer.head([("x-sum", "1")], stream=stream)
        assert peer.answer(denied)[0] == 403
        assert {json.loads(peer.answer(stream)[2])["body"] for stream in streams} == {digest(body)}


def test_slow_and_departed_clients_hold_only_what_they_sent(nodes):
    apply(nodes, site("patient"), site("hasty", spec={"timeouts": {"client": "1s"}}),
          site("lenient", mode="Detect", timeout="2s"))
    with begin(nodes[1], "patient", "/left", f"Content-Length: {MIB}") as sock:
        sock.sendall(bytes(10000))
        until(lambda: 10000 < buffered(nodes) < 20000, "the bytes that arrived are counted")
    with begin(nodes[0], "patient", "/wait-left", "Content-Length: 1") as sock:
        sock.sendall(b"a")
        nodes.mock.next("/wait-left")
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\1\0\0\0\0\0\0\0")
    until(lambda: buffered(nodes) == 0, "the memory of both is free")
    assert nodes.web.seen["/wait-left"].empty()
    with begin(nodes[0], "hasty", "/trickle", f"Content-Length: {MIB}") as sock:
        until(lambda: select.select([sock], [], [], 0)[0] or not sock.send(b"x"), "the trickle is refused", 30)
        assert logged(nodes, "hasty", "/trickle")["status"] == 408
    sock = begin(nodes[1], "lenient", "/slowly", "Content-Length: 2")
    assert nodes.mock.next("/slowly")["truncated"]
    sock.sendall(b"ab")
    assert json.loads(finish(sock)[1])["body"] == digest(b"ab")


def test_a_stalled_waf_and_a_greedy_client_leave_room_for_others(nodes):
    apply(nodes, site("greedy", bodyBytes=16 * MIB), site("modest"),
          site("greedy-open", bodyBytes=16 * MIB, failOpen=True),
          site("greedy-detect", bodyBytes=16 * MIB, mode="Detect"))
    body, waiting = bytes(15 * MIB), []
    for _ in range(2):
        waiting.append(begin(nodes[0], "greedy", "/wait-greedy", f"Content-Length: {len(body)}"))
        waiting[-1].sendall(body)
        nodes.mock.next("/wait-greedy")
    assert statuses(nodes[:1], "greedy", path="/full", body=body) == {503}
    assert "memory" in logged(nodes, "greedy", "/full")["cause"] and buffered(nodes) < 32 * MIB
    for host in ("greedy-detect", "greedy-open"):
        assert send(nodes[0], host, None, "/full", "POST", body).json()["body"] == digest(body)
        assert logged(nodes, host, "/full")["waf"] == "unchecked"
    for host in ("greedy", "modest"):
        sock = begin(nodes[0], host, "/", f"Content-Length: {MIB}", source="127.0.0.2")
        sock.sendall(bytes(MIB))
        assert finish(sock)[0] == 200
    assert nodes.web.seen["/wait-greedy"].empty()
    nodes.mock.release.set()
    assert [json.loads(finish(sock)[1])["body"] for sock in waiting] == [digest(body)] * 2


def test_unfinished_uploads_do_not_make_a_route_fail_open(nodes):
    apply(nodes, site("uploads", bodyBytes=16 * MIB, failOpen=True, spec={"timeouts": {"client": "5m"}}))
    with contextlib.ExitStack() as stack:
        for _ in range(2):
            stack.enter_context(begin(nodes[0], "uploads", "/", f"Content-Length: {16 * MIB}")).sendall(bytes(15 * MIB))
        until(lambda: buffered(nodes) > 30 * MIB, "both uploads are buffered", 30)
        assert statuses(nodes[:1], "uploads", body=b"evil" * MIB) == {503}


def test_websockets_grpc_and_other_streams(nodes):
    def chat(port, path):
        async def talk():
            with socket.create_connection(("127.0.0.1", port), TIMEOUT) as sock:
                async with websockets.connect(f"ws://socket{path}", sock=sock) as peer:
                    await peer.send("evil")
                    return await peer.recv()
        return talk()

    def connect(path):
        with contextlib.closing(h2.dial(nodes[0].http_port, timeout=TIMEOUT)) as peer:
            stream = peer.open(path, "CONNECT", "socket", [(":protocol", "websocket"), ("sec-websocket-version", "13")],
                               end=False)
            return peer.until(lambda: stream.pairs) and stream.status

    async def echo(peer, *_):
        async for message in peer:
            await peer.send(message)

    async def sockets():
        async with websockets.serve(echo, "127.0.0.1", socket_port):
            for node in nodes:
                assert await chat(node.http_port, "/") == "evil"
                with pytest.raises(websockets.InvalidHandshake, match="403"):
                    await chat(node.http_port, "/evil")
            assert [await asyncio.to_thread(connect, path) for path in ("/", "/evil")] == [200, 403]

    socket_port, rpc_port = free_port(), free_port()
    server = grpc.server(ThreadPoolExecutor(2), handlers=[
        grpc.method_handlers_generic_handler("t", {"Chat": grpc.stream_stream_rpc_method_handler(lambda x, _: x)})])
    server.add_insecure_port(f"127.0.0.1:{rpc_port}")
    server.start()
    apply(nodes, backend("socket", f"127.0.0.1:{socket_port}"),
          backend("rpc", f"127.0.0.1:{rpc_port}", protocol="Http2"),
          site("socket", "socket"), site("unary", "rpc"), site("duplex", "rpc", streamTypes=["application/grpc"]),
          site("duplex-detect", "rpc", mode="Detect"), site("typed", streamTypes=["video/mp4"]))
    asyncio.run(asyncio.wait_for(sockets(), TIMEOUT))
    try:
        for node, host in ((node, host) for node in nodes for host in ("unary", "duplex", "duplex-detect")):
            options = [("grpc.default_authority", host), ("grpc.enable_http_proxy", 0)]
            with grpc.insecure_channel(f"127.0.0.1:{node.http_port}", options) as channel:
                call, answered = channel.stream_stream("/t/Chat"), threading.Event()
                if host == "unary":
                    assert list(call(iter([b"a" * 200000]), timeout=TIMEOUT)) == [b"a" * 200000]
                    assert call(iter([b"evil"]), timeout=TIMEOUT).code() == grpc.StatusCode.PERMISSION_DENIED
                    continue
                replies = call((b"evil" for turn in range(2) if not turn or answered.wait(TIMEOUT)), timeout=TIMEOUT)
                assert next(replies) == b"evil" and not answered.set() and list(replies) == [b"evil"]
    finally:
        server.stop(0)
    kinds = ("Video/MP4; a=b", "video/mp4+json", "video/mp4;, text/plain")
    assert [send(nodes[1], "typed", {"Content-Type": kind}, "/", "POST", b"evil").status
            for kind in kinds] == [200, 403, 403]


def test_a_node_stops_while_requests_wait_for_their_bodies_and_verdicts(nodes, make_cluster):
    node = make_cluster(1, workers=1).start()[0]
    apply(node, backend("web", nodes.web.address), backend("mock", nodes.mock.address), site("stop"))
    with begin(node, "stop", "/", "Content-Length: 2"), begin(node, "stop", "/wait-stop", "Content-Length: 0"):
        nodes.mock.next("/wait-stop")
        node.end()
    assert nodes.web.seen["/wait-stop"].empty()


def test_tail_and_the_combined_log_show_the_rules(nodes):
    apply(nodes, site("tailed"))
    with subprocess.Popen([os.path.join(BIN, "skeinctl"), "--server", nodes[1].url, "tail", "tailed", "--limit", "1"],
                          stdout=subprocess.PIPE, text=True) as tail:
        until(lambda: send(nodes[1], "tailed", path="/evil") and tail.poll() is not None, "tail has a line", 30)
        assert tail.stdout.read().endswith(" waf_blocked waf=blocked:7,9\n")
    nodes[0].api.put("settings", "default", {"accessLog": {"format": "combined"}})
    try:
        until(lambda: send(nodes[1], "tailed", path="/noted")
              and ' "waf:result=passed" "waf:rules=5"\n' in nodes.access_log.read_text(), "the combined log has them")
    finally:
        nodes[0].api.delete("settings", "default")


@pytest.mark.parametrize("waf, text", [
    ({"exclusions": [{"rules": ["942100", "949110"]}]}, "attacks pass"), ({"streamTypes": ["a/json"]}, "uninspected"),
    ({"exclusions": [{"tags": ["attack-generic"]}]}, "attacks pass"),
    ({"exclusions": [{"rules": ["1"], "path": "/a/*"}]}, "literal prefix"),
    ({"exclusions": [{"rules": ["949110"], "path": "/a"}], "streamTypes": ["application/grpc"]}, None)])
def test_settings_that_defeat_the_waf_get_a_warning(nodes, waf, text):
    response = apply(nodes, route("warned", "warned", "web", waf={"backend": "mock", **waf})).text
    warnings = nodes[0].api.get("routes", "warned")["status"].get("warnings")
    assert text in response and text in warnings[0] if text else not warnings


@pytest.mark.parametrize("waf, path", [
    ({"backend": None}, "backend"), ({"level": 5}, "level"), ({"threshold": 0}, "threshold"),
    ({"bodyBytes": 16 * MIB + 1}, "bodyBytes"), ({"bodyBytes": 0}, "bodyBytes"), ({"timeout": "2m"}, "timeout"),
    ({"streamTypes": ["video/*"]}, "streamTypes[0]"), ({"exclusions": [{"path": "/a"}]}, "exclusions[0].rules"),
    ({"exclusions": [{"rules": ["2-1"]}]}, "exclusions[0].rules[0]"),
    ({"exclusions": [{"tags": ["a,ctl:ruleEngine=Off"]}]}, "exclusions[0].tags[0]"),
    ({"exclusions": [{"rules": ["1"], "variables": ["TX:score"]}]}, "exclusions[0].variables[0]"),
    ({"allowMethods": ["put"]}, "allowMethods[0]"),
    ({"allowContentTypes": [{"type": "text/json"}]}, "allowContentTypes[0].parser"),
    ({"allowContentTypes": [{"type": "text/*", "parser": "Text"}]}, "allowContentTypes[0].type"),
    ({"allowContentTypes": [{"type": "a/b", "parser": "Text"}] * 2}, "allowContentTypes[1].type"),
    ({"allowContentTypes": [{"type": "a/b", "parser": "Text"}], "streamTypes": ["a/b"]}, "allowContentTypes[0].parser"),
    ({"exclusions": [{"rules": ["1"], "variables": ["ARGS:/a/"]}]}, "exclusions[0].variables[0]"),
    ({"exclusions": [{"rules": ["1"], "variables": ['ARGS:a"']}]}, "exclusions[0].variables[0]"),
    ({"exclusions": [{"rules": ["1"], "path": "/a/../b"}]}, "exclusions[0].path"), ({}, "")])
def test_invalid_settings_are_refused(nodes, waf, path):
    item = site("invalid", **waf)
    item["spec"]["tls"] = {"termination": "Edge" if waf else "Passthrough"}
    errors = apply(nodes, item, expect=422).json()["errors"]
    assert [error["path"].split()[-1] for error in errors] == [f"spec.waf.{path}".rstrip(".")]


def test_allowed_methods_and_types_are_inspected(nodes):
    bodies = {"Json": '{"a": "%s"}', "Xml": "<a>%s</a>", "Form": "a=%s", "Text": "%s", "None": "%s"}
    types = [{"type": f"text/a{parser}", "parser": parser} for parser in bodies]
    apply(nodes, site("allowed", backend="real", allowMethods=["PUT"], allowContentTypes=types))

    def status(kind, body, method="PUT"):
        return send(nodes[1], "allowed", {"Content-Type": kind}, "/", method, body.encode()).status

    for parser, body in bodies.items():
        kind = f"TEXT/A{parser}; charset=utf-8"
        assert status(kind, body % "fine") == 200, parser
        assert status(kind, body % "1' OR '1'='1") == (200 if parser == "None" else 403), parser
    assert status("text/aJson", "{") == 400
    assert status("text/aJson", "{}", "PATCH") == status("text/aNone2", "{}") == status("text/aNone, a/b", "{}") == 403


@pytest.mark.parametrize("name", ["$filter", "ctl00$Main$Text", "@type", "dc:title", "First Name", "gr\u00fc\u00dfe"])
def test_any_field_name_can_be_excluded(nodes, name):
    apply(nodes, site("names", backend="real", exclusions=[{"tags": ["attack-sqli"], "variables": [f"ARGS:{name}"]}]))
    assert [send(nodes[1], "names", path=SQL.replace("id", quote(sent))).status
            for sent in (name, name + "2")] == [200, 403]


def test_the_framing_between_nodes_is_not_held_against_an_http2_client(nodes):
    apply(nodes, site("framing.test", backend="real"))
    for node in nodes:
        with contextlib.closing(h2.connect(node)) as peer:
            for method, ends in (("GET", False), ("POST", True)):
                stream = peer.open("/", method, "framing.test", [("user-agent", "a"), ("accept", "*/*")], end=ends)
                if not ends:
                    peer.write(stream, b"")
                assert peer.answer(stream)[0] == 200
        forged = {"Transfer-Encoding": "chunked", "Keep-Alive": "skein-multiplexed"}
        assert node.get("framing.test", headers=forged, body=b"0\r\n\r\n").status == 403
