"""Configuration that makes a library crash or hang cannot keep nodes down."""

import contextlib
import socket
from pathlib import Path

import pytest

from support.api import backend, policy, route, tcp_route
from support.crashes import EchoOrigin, Supervisor, objects, start_faulty, start_faulty_cluster, status_of
from support.pki import Pki
from support.ports import free_port
from support.problems import await_problem
from support.wait import until

NEVER = "1000000"


@pytest.fixture
def origin():
    with contextlib.closing(EchoOrigin()) as made:
        yield made


def pattern_route(name="bad", marker="abort", host="buggy.test", **fields):
    return route(name, host, "echo", path=f"/(secret|FATAL-{marker})", pathType="Regex", **fields)


def store(cluster, items):
    """Leaves the nodes stopped, with objects that they accepted while their libraries were sound."""
    cluster.start()[0].api.apply(items)
    for node in cluster:
        node.kill()


def crashes_until_ready(node, **env):
    for crashes in range(20):
        start_faulty(node, **env)
        until(lambda: not node.is_running() or node.api.is_ready(), "the node serves or ends", 60)
        if node.is_running():
            return crashes
    raise AssertionError("the node keeps crashing")


def blocked(node):
    return sorted(text.split(" is blocked")[0] for text in node.api.cluster().get("warnings", []) if "blocked" in text)


def crash_by_write(node, items, query="", headers=None):
    with pytest.raises(ConnectionError):
        node.api.apply(items, query, headers=headers, ack=None)
    assert node.wait_exit() != 0


@pytest.mark.parametrize("marker, skip", [("abort", "0"), ("segv", "1"),
                                          pytest.param("hang", "0", marks=pytest.mark.scale)],
                         ids=["validation", "data-plane", "hang"])
def test_a_stored_route_is_closed_until_it_is_corrected(make_cluster, origin, marker, skip):
    cluster, bad = make_cluster(1), pattern_route(marker=marker)
    store(cluster, [*objects(origin), bad])
    node = cluster[0]
    assert crashes_until_ready(node, SKEIN_FATAL_SKIP=skip) == 2
    assert blocked(node) == ["Route default/bad"] and node.api.metric("skein_blocked_objects") == 1
    assert "Route default/bad, while compiling" in node.log()
    node.kill()
    assert crashes_until_ready(node, SKEIN_FATAL_SKIP="0") == 0
    assert [status_of(node.http_port, host, "/secret") for host in ("good.test", "buggy.test")] == [200, 503]
    shown = node.api.get("routes", "bad")
    assert shown["spec"]["path"] == bad["spec"]["path"] and shown["status"]["reason"] == "Blocked", shown
    assert "crash" in node.api.call("POST", "/v1/explain", {"url": "http://buggy.test/secret"}, expect=200).text
    assert "FATAL" in node.api.call("GET", "/v1/export", expect=200).text
    await_problem(node, "CrashBlocked", "default/bad")
    node.api.apply([route("sibling", "buggy.test", "echo", path="/other")], "?dryRun=true")
    node.api.write("PATCH", node.api.path("routes", "bad"), {"spec": {"path": "/secret"}})
    assert status_of(node.http_port, "buggy.test", "/secret") == 200 and not blocked(node)


def test_a_crash_in_a_health_check_blocks_its_backend(make_cluster, make_origin, origin):
    cluster, check = make_cluster(1), {"type": "Http", "path": "/", "bodyPattern": "A.*t", "interval": "100ms"}
    store(cluster, [*objects(origin), backend("bad", make_origin("FATAL-abort").address, healthCheck=check),
                    route("user", "user.test", "bad")])
    for _ in range(2):
        start_faulty(cluster[0])
        assert cluster[0].wait_exit() != 0
    assert crashes_until_ready(cluster[0]) == 0 and blocked(cluster[0]) == ["Backend default/bad"]
    assert status_of(cluster[0].http_port, "good.test") == 200


@pytest.mark.scale
def test_a_route_is_not_blamed_for_a_pattern_of_settings(make_cluster, origin, tmp_path):
    cluster, pem = make_cluster(1), Path(Pki(tmp_path).leaf("ca.test").cert).read_text()
    auth = {"policy": "Required", "ca": pem, "subjectPattern": "FATAL-abort"}
    store(cluster, [*objects(origin), route("edge", "edge.test", "echo", tls={"termination": "Edge"}),
                    {"kind": "Settings", "spec": {"tls": {"clientAuth": auth}}}])
    assert crashes_until_ready(cluster[0], SKEIN_FATAL_SKIP="0") == 2
    assert [name.split()[0] for name in blocked(cluster[0])] == ["Settings"]


def test_objects_of_other_kinds_are_blocked_and_can_be_deleted(make_cluster, origin, tmp_path):
    cluster, leaf = make_cluster(1), Pki(tmp_path).leaf("FATAL-abort.test")
    pem, key = Path(leaf.cert).read_text(), Path(leaf.key).read_text()
    mtls = {"termination": "Edge", "clientAuth": {"policy": "Required", "ca": pem}}
    bad = [backend("bad", "127.0.0.1:9", tls={"ca": pem, "serverName": "tls.test"}),
           {"kind": "Certificate", "metadata": {"name": "bad"}, "spec": {"chain": pem, "key": key}},
           route("bad", "good.test", "echo", path="/secret", tls=mtls, match={"methods": ["GET"]}),
           tcp_route("bad", free_port(), "echo", tls={**mtls, "certificate": "bad"})]
    store(cluster, [*objects(origin), *bad, route("user", "user.test", "bad")])
    node = cluster[0]
    crashes = crashes_until_ready(node)
    assert blocked(node) == [f"{item['kind']} default/bad" for item in bad] and crashes == 2 * len(bad)
    assert [status_of(node.http_port, host) for host in ("good.test", "user.test")] == [200, 503]
    assert status_of(node.http_port, "good.test", "/secret") in (404, 503)
    for item in bad:
        assert "crash" in str(node.api.get(item["kind"].lower() + "s", "bad")["status"])
    node.api.apply(bad, "?delete=true")
    assert not blocked(node) and status_of(node.http_port, "good.test", "/secret") == 200


def test_a_policy_is_blocked_instead_of_each_of_its_routes(make_cluster, origin, tmp_path):
    cluster, hosts = make_cluster(1), [f"h{i}.covered.test" for i in range(3)]
    auth = {"policy": "Optional", "ca": Path(Pki(tmp_path).leaf("FATAL-abort.test").cert).read_text()}
    store(cluster, [*objects(origin), *(route(host, host, "echo") for host in hosts),
                    policy("bad", {"tls": {"termination": "Edge", "clientAuth": auth}}, hosts=["*.covered.test"])])
    node = cluster[0]
    assert crashes_until_ready(node) == 2 and blocked(node) == ["Policy default/bad"]
    assert [status_of(node.http_port, host) for host in ("good.test", *hosts)] == [200, 503, 503, 503]
    node.api.apply([policy("bad", {"denyFrom": ["10.0.0.0/8"]})])
    assert not blocked(node) and status_of(node.http_port, hosts[0]) == 200


def test_blocked_settings_close_all_routes(make_cluster, origin, tmp_path):
    cluster = make_cluster(1)
    auth = {"policy": "Required", "ca": Path(Pki(tmp_path).leaf("FATAL-abort.test").cert).read_text()}
    store(cluster, [*objects(origin), {"kind": "Settings", "spec": {"tls": {"clientAuth": auth}}}])
    node = cluster[0]
    assert crashes_until_ready(node) == 2 and blocked(node) == ["Settings default"]
    assert status_of(node.http_port, "good.test") == 503
    node.api.apply([{"kind": "Settings", "spec": {}}])
    assert status_of(node.http_port, "good.test") == 200


def test_a_replicated_object_is_blocked_on_all_nodes(make_cluster, origin):
    cluster = make_cluster(3)
    cluster[0].fault_env = {"SKEIN_FATAL_SKIP": NEVER}
    start_faulty_cluster(cluster)[0].api.apply(objects(origin))
    with Supervisor(cluster) as supervisor:
        cluster[0].api.apply([pattern_route()], ack=None)
        until(lambda: all(status_of(node.http_port, "buggy.test", "/secret") == 503 for node in cluster),
              "all nodes close the route", 60)
    assert supervisor.crashes <= 4
    cluster.wait_ready()[1].api.delete("routes", "bad")
    assert [status_of(node.http_port, "buggy.test", "/secret") for node in cluster] == [200] * 3


def test_a_tenant_cannot_take_a_crashing_write_from_node_to_node(make_cluster, origin):
    first, second, last = start_faulty_cluster(make_cluster(3))
    token = {"metadata": {"name": "shop"}, "spec": {"role": "Editor", "namespace": "shop"}}
    tenant = {"Authorization": "Bearer " + first.api.call("POST", "/v1/tokens", token, expect=201).json()["secret"]}
    first.api.apply(objects(origin))
    harmless = [route("web", "shop.test", "echo", namespace="shop")]
    crash_by_write(first, [pattern_route("good")], "?dryRun=true", tenant)  # it names another tenant's route
    until(lambda: "a member crashed" in second.log(), "the report arrives")
    refusal = second.api.apply([pattern_route("renamed", namespace="shop")], headers=tenant, expect=422).text
    assert "shop/renamed" in refusal and "crashed" in refusal
    second.api.apply(harmless, headers=tenant, ack="2")
    crash_by_write(second, [pattern_route("good", host="other.test")], headers=tenant)
    until(lambda: last.log().count("a member crashed") == 2, "the reports arrive")
    assert "only delete" in last.api.apply([pattern_route(host="third.test")], headers=tenant, expect=422).text
    last.api.apply(harmless, "?delete=true", headers=tenant, ack=None)
    last.api.apply(harmless, ack=None)
    assert status_of(last.http_port, "good.test") == 200 and not blocked(last)


def test_a_write_that_crashes_after_it_is_stored_is_refused_too(make_cluster):
    node = start_faulty(make_cluster(1)[0], SKEIN_FATAL_SKIP="1").wait_ready()
    crash_by_write(node, [pattern_route()])
    start_faulty(node, SKEIN_FATAL_SKIP=NEVER).wait_ready()
    assert "crashed" in node.api.apply([pattern_route("renamed")], expect=422).text


@pytest.mark.scale
def test_a_large_write_that_hangs_the_thread_pool_is_refused_afterwards(make_cluster):
    node = start_faulty(make_cluster(1)[0]).wait_ready()
    items = [*[route(f"r{i}", f"r{i}.test", "echo") for i in range(300)], pattern_route(marker="hang")]
    crash_by_write(node, items)
    assert "default/bad" in start_faulty(node).wait_ready().api.apply(items, expect=422).text


def test_requests_that_hang_block_their_route_on_all_nodes(make_cluster, origin):
    cluster = start_faulty_cluster(make_cluster(4))
    *victims, last = cluster
    last.api.apply(objects(origin))
    with contextlib.ExitStack() as stack:
        for node in victims:
            stack.callback(node.kill)
            sock = stack.enter_context(socket.create_connection(("127.0.0.1", node.http_port)))
            sock.sendall(b"GET /FATAL-hang HTTP/1.1\r\nHost: buggy.test\r\nAccept-Encoding: gzip\r\n\r\n")
        until(lambda: status_of(last.http_port, "buggy.test") == 503, "the route is blocked", 60)
        until(lambda: last.log().count("signal=hang") == 3, "each hang is logged once")
    assert status_of(last.http_port, "good.test") == 200


def test_nodes_with_only_the_api_delete_what_cannot_be_attributed(make_cluster, origin):
    first, second = cluster = make_cluster(2)
    others = [*objects(origin), tcp_route("tcp", free_port(), "echo"),
              {"kind": "Shard", "metadata": {"name": "all"}, "spec": {}},
              {"kind": "Listener", "metadata": {"name": "extra"}, "spec": {"port": free_port(), "protocol": "Http"}}]
    store(cluster, [*others, pattern_route()])
    for _ in range(4):
        assert start_faulty(first, SKEIN_FATAL_ANONYMOUS="1").wait_exit() != 0
    assert "--api-only" in first.log()
    start_faulty(first, cluster, SKEIN_FATAL_ANONYMOUS="1", SKEIN_NODE_API_ONLY="true")
    second.start(join=cluster.others(second), extra=("--api-only",))
    until(lambda: all("in sync with" in node.log().partition("only the API runs")[2] for node in cluster),
          "the nodes find each other", 30)
    assert "api-only" in first.api.call("GET", "/readyz", expect=503).text
    assert status_of(first.http_port, "good.test") is None
    assert "FATAL" in first.ctl("export").stdout and "bad" in first.ctl("get", "routes").stdout
    for path in first.api.call("GET", "/openapi.json", expect=200).json()["paths"]:
        if "{" not in path and "watch" not in path and "tail" not in path:
            assert first.api.call("GET", path).status != 500
    first.api.apply([{**item, "metadata": {**item["metadata"], "labels": {"a": "b"}}} for item in others])
    first.api.apply([*others[-3:], pattern_route()], "?delete=true")
    assert len(second.api.list("routes")) == 2
    first.end()
    start_faulty(first, cluster, SKEIN_FATAL_ANONYMOUS="1").wait_ready()
    assert status_of(first.http_port, "buggy.test", "/secret") == 200
