"""Any node responds for the whole tier: traffic, history, tail, audit, and status from real traffic.

r1 owns every route. r3 has a TLS admin port, for tokens.
"""

import contextlib
import json
import signal
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from support import client
from support.admin_tls import Files, Secure
from support.api import apply, backend, route, tcp_route
from support.cluster import Cluster
from support.origin import Origin
from support.ports import free_port
from support.wait import until

pytestmark = pytest.mark.xdist_group("tier")


@pytest.fixture(scope="module", name="tier")
def fixture_tier(tmp_path_factory):
    cluster, files = Cluster(tmp_path_factory.mktemp("tier"), 3), Files(tmp_path_factory.mktemp("pki"))
    chain, key = files.server()
    with contextlib.ExitStack() as stack:
        stack.callback(cluster.stop)
        cluster.web = stack.enter_context(contextlib.closing(Origin("web")))
        for node in cluster:
            node.https_port = free_port()
            tls = ("--admin.tls.certificate", chain, "--admin.tls.key", key) if node is cluster[2] else ()
            node.start(join=[] if node is cluster[0] else [cluster[0].gossip_address],
                       extra=("--cluster.ownerJoin", "300ms", "--node.labels", f"name={node.name}",
                              "--listen.https", f"127.0.0.1:{node.https_port}", *tls))
        cluster.secure = Secure(cluster[2], files)
        for node in cluster.nodes[:2]:
            node.wait_ready()
        apply(cluster, {"kind": "Shard", "metadata": {"name": "all"}, "spec": {"nodeSelector": "name=r1"}},
              *(backend("web", cluster.web.address, namespace=name) for name in ("default", "shop", "shop2")))
        until(lambda: all(node.api.metric("skein_owner_members") == 3 for node in cluster.nodes[:2]),
              "the nodes agree on the members", 30)
        yield cluster


def ask(node, path):
    return node.api.call("GET", f"{path}&timeout=15s", expect=200).json()


def errors(response):
    return {node["name"]: node["error"] for node in response["nodes"] if "error" in node}


def follow(poll, path):
    """Starts a tail. Returns a function that polls it and gives all items and the number dropped so far."""
    first, items, dropped = poll(path), [], []
    assert errors(first) == {}

    def more():
        response = poll(f"{path}&session={first['session']}")
        items.extend(response["items"])
        dropped.append(response["dropped"])
        return items, sum(dropped)

    return more


def test_traffic_is_counted_once(tier):
    port = free_port()
    apply(tier, route("once", "once.test", "web", tls={"termination": "Edge", "insecure": "Allow"}),
          tcp_route("once", port, "web"))
    for node in tier:
        for _ in range(4):
            assert client.request(node.http_port, "POST", "/", b"12345", {"Host": "once.test"}).status == 200
    address = f"once.test:{tier[1].https_port}"
    assert subprocess.check_output(["curl", "-sk", "--noproxy", "*", "--http2", "-w", "%{http_version}", "--resolve",
                                    f"{address}:127.0.0.1", f"https://{address}/"]) == b"web\n2"
    until(lambda: client.request(port, "GET", "/", host=tier[1].tcp_host).status == 200, "the port is open")

    path = "/v1/traffic?window=60s&route=default/once"
    until(lambda: ask(tier[1], path)["total"]["requests"] == 14, "all traffic is counted")
    report = ask(tier[1], path)
    http, tcp = report["routes"]
    assert (http["kind"], http["responses"]["2xx"], http["bytesIn"], http["bytesOut"]) == ("Route", 13, 60, 52)
    assert 0 < http["latencyMs"]["p50"] <= http["latencyMs"]["p99"] and http["requestsPerSecond"] > 0
    assert (tcp["kind"], tcp["requests"]) == ("TcpRoute", 1) and "latencyMs" not in tcp
    assert [(row["backend"], row["address"], row["requests"]) for row in report["endpoints"]] == [
        ("default/web", tier.web.address, 14)]
    everything = ask(tier[1], "/v1/traffic?window=60s")
    assert everything["total"]["bytesIn"] == report["total"]["bytesIn"], "no other test sends a body"

    points = ask(tier[1], "/v1/traffic/history?route=default/once")["points"]
    assert len(points) == 60 and sum(point["requests"] for point in points) == 14
    points = ask(tier[0], "/v1/traffic/history?namespace=")["points"]
    assert len(points) == 360 and sum(point["requests"] for point in points) >= 14

    def top_shows_the_route():
        tier[0].get("once.test")
        shown = json.loads(tier[1].ctl("top", "--every", "1ms", "-o", "json").stdout)
        return ([node["name"] for node in shown["nodes"] if "memoryMegabytes" in node] == ["r1", "r2", "r3"]
                and "default/once" in [row["name"] for row in shown["routes"]])

    until(top_shows_the_route, "top on another node shows the route", 30, pause=0.1)


def test_failures_show_on_every_node_and_clear(tier):
    port, tcp_port = free_port(), free_port()
    apply(tier, backend("dead", f"127.0.0.1:{port}"), route("dead", "dead.test", "dead"),
          tcp_route("dead", tcp_port, "dead"), route("closed", "closed.test", respond={"status": 503}),
          backend("probed", f"127.0.0.1:{port}", healthCheck={"type": "Tcp", "interval": "200ms"}),
          route("probed", "probed.test", "probed"))
    cause = f"on r1, all traffic is failing: connection refused by 127.0.0.1:{port}"

    def problems(kind):
        return {item["metadata"]["name"]: item["status"]["problems"]
                for item in tier[1].api.list(kind, "?troubled=true") if "problems" in item["status"]}

    def health():
        return tier[1].api.get("endpoints", f"probed/127.0.0.1:{port}")["status"]

    assert tier[1].get("closed.test").status == 503
    assert tier[1].get("dead.test").status == 502
    with until(lambda: socket.create_connection((tier[0].tcp_host, tcp_port), 20), "the port is open") as sock:
        with contextlib.suppress(ConnectionResetError):
            assert sock.recv(1) == b""
    down = {"probed": ["all endpoints of Backend default/probed are down"]}
    until(lambda: problems("routes") == {"dead": [cause], **down} and problems("tcproutes") == {"dead": [cause]},
          "the routes are troubled", 30)
    assert cause in tier[1].ctl("explain", "http://dead.test/").stdout
    until(lambda: "refused" in tier.secure.local("describe", "route", "dead").stdout, "describe has the cause", 30)
    until(lambda: health()["health"] == "Down" and "refused" in health()["message"], "a non-owner sees Down", 30)

    with contextlib.closing(Origin("back", port)):
        until(lambda: tier[1].get("dead.test").status == 200 and not problems("routes"), "the route recovers", 30)
        until(lambda: health()["health"] == "Up", "a non-owner sees Up", 30)


def test_tail(tier):
    apply(tier, route("tailed", "tailed.test", "web", accessLog=False),
          route("flood", "flood.test", respond={"status": 204}))
    more = follow(lambda path: ask(tier[1], path), "/v1/tail?host=Tailed.Test")
    for node in tier:
        node.get("flood.test")
        node.get("tailed.test", f"/{node.name}?secret=1")
        more()
    until(lambda: len(more()[0]) >= 3, "the requests arrive")
    assert sorted((item["path"], item["status"], item["endpoint"]) for item in more()[0]) == [
        (f"/{node.name}", 200, tier.web.address) for node in tier]
    assert "secret" not in tier[0].log()

    more = follow(lambda path: ask(tier[1], path), "/v1/tail?host=flood.test")
    head = b"GET / HTTP/1.1\r\nHost: flood.test\r\n"
    client.send_raw(tier[0].http_port, (head + b"\r\n") * 999 + head + b"Connection: close\r\n\r\n")
    until(lambda: len(more()[0]) + more()[1] == 1000, "every request is shown or counted")
    assert more()[1] > 0


@pytest.mark.parametrize("output", ["table", "json"])
def test_tail_command_escapes_control_characters(tier, output):
    request = "GET /a\u009b\u202e HTTP/1.0\r\nHost: unrouted.test\r\nUser-Agent: \u009b2J\r\n\r\n".encode()
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(tier[1].ctl, "tail", "unrouted.test", "--limit", "1", "-o", output)
        until(lambda: client.send_raw(tier[0].http_port, request) and running.done(), "tail prints a request", 30)
    result = running.result()
    assert result.returncode == 0 and result.stdout.count("\n") == 1, result
    assert result.stdout.isascii() and "\\u009b" in result.stdout.lower()


def test_audit_of_all_nodes(tier):
    for node in (tier[1], tier[0]):
        node.api.apply(route(f"by-{node.name}", f"{node.name}.test", "web"))
    lines = tier.secure.local("audit", "--all-nodes", "--limit", "2").stdout.splitlines()
    assert sorted((line.split()[0], line.split("/")[1][:5]) for line in lines[1:]) == [("r1", "by-r1"), ("r2", "by-r2")]


def test_a_namespace_token_sees_only_its_routes(tier):
    apply(tier, route("own", "own.test", "web", namespace="shop"),
          route("other", "other.test", "web", namespace="shop2"))
    token = tier.secure.token("shop", "viewer", "-n", "shop")

    def get(path):
        return tier.secure.call("GET", f"{path}&timeout=15s", token).json()

    def explain(host):
        return tier.secure.call("POST", "/v1/explain", token, {"host": host})

    own, other = follow(get, "/v1/tail?host=own.test"), follow(get, "/v1/tail?host=other.test")
    tier[1].get("other.test")
    tier[1].get("own.test")
    until(lambda: own()[0], "the own request is tailed")
    assert other() == ([], 0)
    until(lambda: any("too many tails" in error for error in errors(get("/v1/tail?host=own.test")).values()),
          "the namespace reaches its limit")
    until(lambda: get("/v1/traffic?window=60s")["routes"], "the request is counted")
    report = get("/v1/traffic?window=60s")
    assert report["total"]["requests"] == 1 and "shop2" not in str(report) and "cpuPercent" not in str(report)
    assert get("/v1/traffic?window=60s&route=shop2/other")["total"]["requests"] == 0
    assert sum(point["requests"] for point in get("/v1/traffic/history?namespace=")["points"]) == 1
    for path in ("/v1/traffic?namespace=shop2", "/v1/tail?host=a.test&namespace=shop2", "/v1/audit?allNodes=true"):
        assert get(path)["status"] == 403
    until(lambda: "with -n" in tier[0].ctl("get", "routes", "--token", token).stderr, "skeinctl suggests -n")
    assert explain("own.test").json()["route"] == "shop/own"
    assert explain("other.test").status == 403 and explain("other.test").body == explain("absent.test").body


def test_bad_parameters(tier):
    for path in ("traffic?window=61s", "traffic?window=x", "traffic?timeout=21s", "traffic?limit=0", "traffic?route=a",
                 "tail?host=", "tail?host=*.test", "tail?session=&host=a.test", "audit?allNodes=maybe"):
        name = path.split("?")[1].split("=")[0]
        assert name in tier[0].api.call("GET", f"/v1/{path}", expect=400).json()["detail"]


def test_a_silent_node_is_named(make_cluster):
    first, second = make_cluster(2).start()
    with ThreadPoolExecutor(20) as pool:  # more calls than one member may have gossip streams
        assert not any(pool.map(lambda _: errors(ask(first, "/v1/traffic?limit=1")), range(20)))
    second.process.send_signal(signal.SIGSTOP)
    try:
        until(lambda: list(errors(first.api.call("GET", "/v1/traffic?timeout=100ms").json())) == ["r2"], "r2 is named")
    finally:
        second.process.send_signal(signal.SIGCONT)
    until(lambda: not errors(ask(first, "/v1/traffic?limit=1")), "r2 responds again", 30)
    second.kill()
    result = first.ctl("top", "--every", "1ms")
    assert result.returncode == 0 and "no data from node r2" in result.stderr and "r1" in result.stdout
