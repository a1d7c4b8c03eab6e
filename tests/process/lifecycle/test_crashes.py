"""A request that crashes a node stays a small problem. The crashes are real, inside library calls."""

import base64
import contextlib
import itertools
import pathlib
import signal
import socket
import ssl
import subprocess
import time

import pytest

from support import client, h3, quic
from support.api import backend, route, tcp_route, udp_route
from support.browser import Browser
from support.crashes import FATAL, EchoOrigin, Supervisor, objects, start_faulty, start_faulty_cluster, status_of
from support.ports import free_port
from support.problems import await_no_problem, await_problem
from support.size import SCALE, sized
from support.wait import SLOW, until


@pytest.fixture
def origin():
    with contextlib.closing(EchoOrigin()) as made:
        yield made


@pytest.fixture
def node(make_cluster, origin):
    made = start_faulty(make_cluster(1)[0]).wait_ready()
    made.api.apply(objects(origin))
    return made


def crash(node, send, times=1):
    """Each call of send() must kill the node, which is then restarted."""
    for _ in range(times):
        send()
        assert node.wait_exit() != 0
        start_faulty(node).wait_ready()


def fatal_request(node, path=FATAL, **headers):
    return lambda: status_of(node.http_port, "buggy.test", path, **headers)


def crash_files(node):
    return sorted(pathlib.Path(node.data, "crashes").iterdir(), key=lambda path: path.stat().st_mtime_ns)


def is_blocked(node, kind="routes", name="buggy"):
    return "blockedUntil" in node.api.get(kind, name)["status"]


def shard(cluster, *owners):
    selector = f"name in ({','.join(node.name for node in owners)})"
    cluster[0].api.apply({"kind": "Shard", "metadata": {"name": "all"},
                          "spec": {"nodeSelector": selector, "owners": len(owners)}})
    until(lambda: all(node.api.metric("skein_owner_members") == len(cluster.nodes) for node in cluster),
          "the nodes agree on the members", 30)


def explain(node, url):
    return node.api.call("POST", "/v1/explain", {"url": url}, expect=200).json()


@pytest.mark.parametrize("marker, name, library", [
    ("abort", "SIGABRT", "libcrypto"), ("segv", "SIGSEGV", "libz"), ("stack", "SIGSEGV", "library_faults")])
def test_the_next_start_reports_the_route_and_a_backtrace(node, marker, name, library):
    assert node.api.metric("skein_last_crash_timestamp_seconds") == 0
    crash(node, fatal_request(node, f"/FATAL-{marker}?private-query", Cookie="private-cookie"))
    [file] = crash_files(node)
    [line] = [line for line in node.log().splitlines() if "this node crashed" in line]
    assert "Route default/buggy" in line and name in line and "worker-" in line and str(file) in line
    assert any("backtrace" in line and library in line for line in node.log().splitlines())
    text = file.read_text()
    assert library in text and "route: Route default/buggy" in text and file.stat().st_mode & 0o77 == 0
    assert "private" not in text + node.log() and "FATAL" not in text
    assert abs(node.api.metric("skein_last_crash_timestamp_seconds") - time.time()) < 300
    node.end()
    start_faulty(node).wait_ready()
    assert node.log().count("this node crashed") == 1
    assert node.api.metric("skein_last_crash_timestamp_seconds") > 0


def test_a_signal_from_outside_blames_no_route(node):
    with client.Load([node.http_port], "good.test", pause=0.001) as load:
        until(lambda: load.sent > 20, "traffic flows")
        crash(node, lambda: node.process.send_signal(signal.SIGABRT), 3)
    assert node.log().count('route="none"') == 3
    assert status_of(node.http_port, "good.test") == 200


def test_damaged_and_surplus_crash_files_do_not_stop_a_start(node):
    crash(node, fatal_request(node))
    [file] = crash_files(node)
    node.end()
    for i in range(30):
        file.with_name(f"{i:016x}.txt").write_text(file.read_text())
    file.with_name("aa.new").write_bytes(b"")
    file.with_name("bb.new").write_bytes(b"report: \xff\x00" * 100000)
    file.with_name("notes.md").write_text("an operator's file")
    start_faulty(node).wait_ready()
    assert node.log().count("crash file is damaged") == 2
    assert len(crash_files(node)) <= 21 and file.with_name("notes.md").exists()
    assert not is_blocked(node), "copies of one crash count once"


def test_three_crashes_block_only_their_route_until_an_edit(node, origin, tmp_path):
    node.api.apply([route("sibling", "buggy.test", "echo", path="/sibling"), route("open", "*.test", "echo"),
                    tcp_route("buggy", free_port(), "echo")])
    crash(node, fatal_request(node), 2)
    assert status_of(node.http_port, "buggy.test") == 200 and not is_blocked(node)
    crash(node, fatal_request(node))

    response = node.get("buggy.test", FATAL)
    assert response.status == 503 and "Retry-After" in response.headers
    assert status_of(node.http_port, "buggy.test", "/sibling") == status_of(node.http_port, "good.test") == 200
    assert is_blocked(node) and not is_blocked(node, "tcproutes")
    assert "Blocked" in node.ctl("get", "route", "buggy").stdout
    assert "crashed nodes three times" in node.ctl("describe", "route", "buggy").stdout
    told = explain(node, "http://buggy.test/")
    assert told["status"] == 503 and "crashed nodes three times" in told["result"]
    assert node.api.metrics()['skein_answers_total{code="503",reason="route_blocked"}'] == 1
    assert node.api.metric("skein_blocked_routes") == 1 and "a route is blocked" in node.log()
    await_problem(node, "CrashBlocked", "default/buggy", severity="Critical")
    await_problem(node, "NodeCrashed", node.name)
    await_no_problem(node, "NodeKilled")
    if SCALE:
        with contextlib.closing(Browser(tmp_path)) as page:
            page.open(node.url)
            page.wait_text("body", "Route default/buggy", "crashed nodes three times")

    node.api.apply(objects(origin))
    assert is_blocked(node), "an apply that changes nothing is no edit"
    node.api.apply(objects(origin, timeouts={"server": "5s"}))
    assert status_of(node.http_port, "buggy.test") == 200 and "no longer blocked" in node.log()
    assert node.api.metric("skein_blocked_routes") == 0
    await_no_problem(node, "CrashBlocked")
    crash(node, fatal_request(node))
    assert is_blocked(node), "a tenant cannot buy three more crashes with an edit"

    node.api.put("settings", "default", {"blockCrashingRoutes": False})
    assert status_of(node.http_port, "buggy.test") == 200 and not is_blocked(node)
    node.api.delete("settings", "default")
    assert status_of(node.http_port, "buggy.test") == 503


def test_a_block_ends_after_five_minutes(node):
    crash(node, fatal_request(node), 3)
    for offset_s, expected in ((240, 503), (300, 200)):
        node.end()
        start_faulty(node, SKEIN_TEST_CLOCK_OFFSET_MS=str(offset_s * 1000)).wait_ready()
        assert status_of(node.http_port, "buggy.test") == expected


@pytest.mark.timing
@pytest.mark.scale
def test_a_block_ends_on_a_running_node(node):
    crash(node, fatal_request(node), 3)
    node.end()
    start_faulty(node, SKEIN_TEST_CLOCK_OFFSET_MS="290000").wait_ready()
    until(lambda: "no longer blocked" in node.log(), "the block ends", 20, 0.2)
    assert status_of(node.http_port, "buggy.test") == 200


def test_a_crash_in_a_condition_stops_its_evaluation(node):
    node.api.apply(route("pattern", "buggy.test", "echo", path="/v[0-9]+/.*", pathType="Regex"))
    crash(node, fatal_request(node, "/v1/FATAL-segv"), 3)
    assert "Route default/pattern, while matching" in node.log()
    assert status_of(node.http_port, "buggy.test", "/v1/FATAL-segv") == 503
    told = explain(node, "http://buggy.test/other")
    assert told["status"] == 503 and "lower precedence" in told["result"]
    assert any("cannot be compared with Route default/pattern" in step for step in told["steps"])
    assert is_blocked(node, name="pattern") and status_of(node.http_port, "good.test") == 200


def test_a_crash_in_explain_counts_for_its_route(node):
    node.api.apply(route("pattern", "buggy.test", "echo", path="/v[0-9]+/.*", pathType="Regex"))
    crash(node, lambda: node.ctl("explain", "http://buggy.test/v1/FATAL-abort"), 3)
    assert explain(node, "http://buggy.test/v1/FATAL-abort")["status"] == 503


def test_a_tenant_cannot_run_the_routes_of_others_through_explain(node):
    node.api.apply(route("pattern", "buggy.test", "echo", path="/v[0-9]+/.*", pathType="Regex"))
    token = node.ctl("token", "create", "tenant", "--role", "editor", "-n", "other").stdout.strip()
    node.api.call("POST", "/v1/explain", {"url": "http://buggy.test/v1/FATAL-abort"},
                  {"Authorization": f"Bearer {token}"}, expect=403)


def test_a_crash_on_the_password_thread_counts_for_its_route(node, origin):
    users = subprocess.check_output(["htpasswd", "-nbB", "user", "secret"], text=True)
    node.api.apply(objects(origin, auth={"basic": {"users": users}}))
    send = fatal_request(node, "/", Authorization="Basic " + base64.b64encode(b"user:FATAL-abort").decode())
    crash(node, send, 3)
    assert send() == 503
    assert node.log().count('route="Route default/buggy"') == 3, "the report names a route whose row is sealed"


def test_a_crash_in_a_handshake_stops_the_handshakes_of_its_host(node):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE

    def request(name):
        with socket.create_connection(("127.0.0.1", node.https_port), 10 * SLOW) as plain:
            try:
                with context.wrap_socket(plain, server_hostname=name) as tls:
                    tls.sendall(f"GET / HTTP/1.1\r\nHost: {name}\r\n\r\n".encode())
                    return tls.recv(12)
            except (ssl.SSLError, ConnectionError) as error:
                return str(error)

    node.api.apply([route(name, f"{name}.test", "echo", tls={"termination": "Edge"}) for name in ("fatal", "safe")])
    crash(node, lambda: request("fatal.test"), 3)
    assert "Route default/fatal, in a TLS handshake" in node.log()
    assert "alert internal error" in request("fatal.test")
    assert request("safe.test") == b"HTTP/1.1 200"


def test_a_tcp_route_is_blocked_too(make_cluster):
    port, fatal_port = free_port(), free_port()
    node = start_faulty(make_cluster(1)[0], SKEIN_FATAL_PORT=str(fatal_port)).wait_ready()
    node.api.apply([backend("db", f"127.0.0.1:{fatal_port}"), tcp_route("db", port, "db")])

    def connect():
        with socket.create_connection((node.tcp_host, port), 10 * SLOW) as sock, contextlib.suppress(ConnectionError):
            assert sock.recv(1) == b""

    crash(node, connect, 3)
    connect()
    assert is_blocked(node, "tcproutes", "db") and "TcpRoute default/db" in node.log()
    assert "crashed nodes" in explain(node, f"tcp://{node.tcp_host}:{port}")["result"]


def test_a_udp_route_is_blocked_too(make_cluster):
    port, fatal_port = free_port(), free_port()
    node = start_faulty(make_cluster(1)[0], SKEIN_FATAL_PORT=str(fatal_port)).wait_ready()
    node.api.apply([backend("dns", f"127.0.0.1:{fatal_port}", protocol="Udp"), udp_route("dns", port, "dns")])
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        crash(node, lambda: sock.sendto(b"?", (node.tcp_host, port)), 3)
    assert is_blocked(node, "udproutes", "dns") and "UdpRoute default/dns" in node.log()
    assert "crashed nodes" in explain(node, f"udp://{node.tcp_host}:{port}")["result"]


@pytest.mark.parametrize("owners, pooled, encrypted, deaths", [
    (1, False, False, 1), (1, True, False, 1), pytest.param(1, True, True, 1, marks=pytest.mark.scale),
    (3, True, False, 2)])
def test_a_fatal_request_reaches_at_most_two_owners(make_cluster, origin, owners, pooled, encrypted, deaths):
    cluster = start_faulty_cluster(make_cluster(owners + 1, workers=1))
    front, *behind = cluster
    shard(cluster, *behind)
    settings = {"kind": "Settings", "metadata": {"name": "default"}, "spec": {"encryptForwarding": encrypted}}
    front.api.apply([settings, *objects(origin)])
    for _ in range(30 if pooled else 0):
        assert status_of(front.http_port, "buggy.test") == 200
    assert status_of(front.http_port, "buggy.test", FATAL) == 502
    until(lambda: len(cluster.running()) == owners + 1 - deaths, "the owners have exited")
    assert front.api.metric("skein_forward_on_demand_total") == 0
    assert sum(line.split()[1] == FATAL for line, _, _ in origin.requests) == deaths
    assert status_of(front.http_port, "good.test") == 200


def test_crashes_in_http3_block_only_http3(make_cluster, origin):
    cluster = start_faulty_cluster(make_cluster(2, workers=1))
    victim, survivor = cluster
    settings = {"kind": "Settings", "metadata": {"name": "default"}, "spec": {"tls": {"http3": True}}}
    survivor.api.apply([settings, *objects(origin, tls={"termination": "Edge"})])

    def alt_svc(node):
        sock = socket.create_connection(("127.0.0.1", node.https_port), 10 * SLOW)
        with ssl._create_unverified_context().wrap_socket(sock, server_hostname="buggy.test") as tls:
            tls.sendall(b"GET / HTTP/1.1\r\nHost: buggy.test\r\n\r\n")
            head = tls.recv(4096).lower()
        assert head.startswith(b"http/1.1 200")
        return b"alt-svc" in head

    for marker in ("abort", "segv", "stack"):
        assert alt_svc(survivor)
        with h3.Peer(victim.https_port, "buggy.test") as peer:
            peer.open(fields=[("x-literal", f"FATAL-{marker}"), ("x-padding", "x" * 2000)])
            assert victim.wait_exit() != 0
        start_faulty(victim, cluster).wait_ready()
    for node in cluster:
        until(lambda: node.api.metric("skein_http3_blocked") == 1, f"{node.name} blocks HTTP/3")
        assert not alt_svc(node) and not is_blocked(node) and node.api.metric("skein_blocked_routes") == 0
        assert node.log().count('route="HTTP/3"') == 3 and "HTTP/3 is blocked" in node.log()
        assert any("HTTP/3 is blocked until" in text
                   for text in node.api.get("settings", "default")["status"]["warnings"])
        await_problem(node, "CrashBlocked", "default", "HTTP/3", severity="Warning")
        assert any("HTTP/3 is not offered: it is blocked" in step
                   for step in explain(node, "https://buggy.test/")["steps"])
    with contextlib.closing(quic.Connection(survivor.https_port, "buggy.test")) as link:
        until(lambda: link.bytes_sent > 2 * 1200, "the client repeats its first datagram")
        assert link.bytes_received == 0

        settings["spec"]["limits"] = {"http2Streams": 50}
        survivor.api.apply(settings)
        link.established()
    for node in cluster:
        with h3.Peer(node.https_port, "buggy.test") as peer:
            assert peer.ask()[0] == 200
        assert alt_svc(node) and "HTTP/3 is no longer blocked" in node.log()


def test_survivors_block_the_route_although_no_crashed_node_returns(make_cluster, origin):
    cluster = start_faulty_cluster(make_cluster(5, workers=1))
    cluster[0].api.apply(objects(origin))
    for node in cluster.nodes[:3]:
        assert status_of(node.http_port, "buggy.test", FATAL) is None
    for node in cluster.nodes[3:]:
        until(lambda: is_blocked(node), f"{node.name} blocks the route")
        assert status_of(node.http_port, "buggy.test", FATAL) == 503
        assert node.log().count("a member crashed") == 3
    survivor, newcomer = cluster.nodes[3:]
    survivor.kill()
    newcomer.kill()
    newcomer.wipe()
    for node in (survivor, newcomer):
        start_faulty(node, cluster)
    assert status_of(survivor.wait_ready().http_port, "buggy.test", FATAL) == 503
    newcomer.wait_ready()
    until(lambda: is_blocked(newcomer), "a node with an empty disk learns of the block")


def test_a_crashed_node_does_not_wait_long_for_absent_peers(make_cluster, origin):
    cluster = start_faulty_cluster(make_cluster(2, workers=1))
    cluster[0].api.apply(objects(origin))
    cluster[1].kill()
    crash(cluster[0], fatal_request(cluster[0]))
    assert "waited_ms=500" in cluster[0].log() and status_of(cluster[0].http_port, "good.test") == 200


@pytest.mark.alone
@pytest.mark.parametrize("size, sharded, seconds", [
    (3, False, sized(1, 3)), pytest.param(8, True, 3, marks=[pytest.mark.timing, pytest.mark.scale]),
    *(pytest.param(size, sharded, 60, marks=pytest.mark.long) for size in (3, 8) for sharded in (False, True))])
def test_ten_fatal_requests_a_second_cause_at_most_five_crashes(make_cluster, origin, show, size, sharded, seconds):
    cluster = start_faulty_cluster(make_cluster(size, workers=1))
    if sharded:
        shard(cluster, *cluster.nodes[1:])
    cluster[0].api.apply(objects(origin))
    with Supervisor(cluster) as supervisor:
        nodes = itertools.cycle(cluster)
        for _ in range(10 * seconds):
            status_of(next(nodes).http_port, "buggy.test", FATAL)
            time.sleep(0.1)  # the client's rate
        until(lambda: all([status_of(node.http_port, "buggy.test", FATAL) == 503 for node in cluster]),
              "every node responds with 503", 30, 0.1)
        assert all(status_of(node.http_port, "good.test") == 200 for node in cluster for _ in range(20))
    show(f"{supervisor.crashes} crashes on {size} nodes in {seconds} s")
    assert 3 <= supervisor.crashes <= 5
