"""A sharded cluster of a released version upgrades one node at a time, under traffic and with writes."""

import contextlib
import signal
import socket
import ssl

import pytest

from support import client, releases
from support.api import backend, documents, route, tcp_route
from support.cluster import SKEIND, Cluster
from support.origin import Origin
from support.ports import free_port
from support.upgrade import Generations, install, start_installed
from support.wait import until

pytestmark = pytest.mark.timing
HOSTS = [f"h{i}.test" for i in range(12)]


@pytest.fixture(scope="module")
def released():
    return releases.skeind_of(releases.FIRST)


def start(node, program, join):
    start_installed(node, program, join,
                    ("--cluster.ownerJoin", "300ms", "--listen.https", f"127.0.0.1:{node.https_port}"))


def serves_tls(node, host):
    with socket.create_connection(("127.0.0.1", node.https_port), 10) as plain, \
            ssl._create_unverified_context().wrap_socket(plain, server_hostname=host) as sock:
        sock.sendall(f"GET / HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
        return sock.recv(4096).startswith(b"HTTP/1.1 200")


def check_cluster(cluster, port, step):
    """Every node takes writes and deletions for all nodes, and serves every host and protocol."""
    until(lambda: all(node.api.metric("skein_owner_members") == len(cluster.nodes) for node in cluster),
          "all nodes own hosts", 20)
    for writer, deleter in zip(cluster, cluster.nodes[1:] + cluster.nodes[:1]):
        names = [f"{what}-{step}-{writer.name}" for what in ("kept", "gone")]
        writer.api.apply(documents(*(route(name, f"{name}.test", "web") for name in names)))
        deleter.api.delete("routes", names[1])
        until(lambda: all(node.get(f"{names[0]}.test").status == 200 and node.get(f"{names[1]}.test").status != 200
                          for node in cluster), "all nodes follow")
    for node in cluster:
        assert all(node.get(host).status == 200 and serves_tls(node, host) for host in HOSTS)
        assert client.request(port, "GET", "/", host=node.tcp_host).status == 200
    until(lambda: all(node.api.metric("skein_owner_view_disagreement_seconds") == 0 for node in cluster),
          "the versions agree on the owners")


@pytest.mark.parametrize("version, size", [
    pytest.param(releases.LATEST, 3, marks=pytest.mark.old_release),
    *(pytest.param(*case, marks=pytest.mark.long)
      for case in ((releases.FIRST, 3), (releases.SECOND, 8), (releases.THIRD, 8)))])
def test_rolling_upgrade(tmp_path, show, version, size):
    """Every other node upgrades in place, which 0.1 cannot do. The rest restart."""
    released, sent = releases.skeind_of(version), 0
    cluster, port = Cluster(tmp_path, size, workers=1), free_port()
    with contextlib.ExitStack() as stack:
        stack.callback(cluster.stop)
        web = stack.enter_context(contextlib.closing(Origin("web")))
        for node in cluster:
            node.https_port = free_port()
            start(node, released, [] if node is cluster[0] else [cluster[0].gossip_address])
        cluster[0].api.apply(documents(
            {"kind": "Shard", "metadata": {"name": "all"}, "spec": {"owners": 1}},
            backend("web", web.address), tcp_route("web", port, "web"),
            *(route(host.split(".")[0], host, "web", tls={"termination": "Edge", "insecure": "Allow"})
              for host in HOSTS)))
        check_cluster(cluster, port, "released")
        assert {member["version"] for member in cluster[0].api.cluster()["members"]} == {version}
        for number, node in enumerate(cluster):
            others = [other.http_port for other in cluster if other is not node]
            with contextlib.ExitStack() as running:
                loads = [running.enter_context(client.Load(others, host, clients=2, pause=0.05)) for host in HOSTS]
                if version != releases.FIRST and number % 2:
                    install(node)
                else:
                    node.stop()
                    start(node, SKEIND, cluster.others(node))
                check_cluster(cluster, port, f"restarted-{node.name}")
                stack.enter_context(contextlib.closing(Generations(node.data))).upgrade()
                check_cluster(cluster, port, f"in-place-{node.name}")
            assert all(load.sent > 0 for load in loads) and [lost for load in loads for lost in load.lost] == []
            sent += sum(load.sent for load in loads)
        for node in cluster:
            assert node.api.metrics()['skein_objects{kind="Route"}'] == len(HOSTS) + (2 * size + 1) * size
        assert version not in {member["version"] for member in cluster[0].api.cluster()["members"]}
        show(f"{size} nodes from {version}: none of {sent} requests was lost")


@pytest.mark.old_release
def test_a_route_with_waf_and_cache_does_not_reach_the_release_that_it_crashes(make_cluster, make_origin):
    new, old = cluster = make_cluster(2)
    old.program = releases.skeind_of(releases.THIRD)
    cluster.start()
    waf = {"backend": "absent", "failOpen": True}
    both = route("a", "a.test", "web", waf=waf, cache={})
    for one in ({"waf": waf}, {"cache": {}}):
        new.api.apply([backend("web", make_origin("web").address), route("a", "a.test", "web", **one)])
        assert old.get("a.test").status == 200
        assert "together with waf requires Skein 0.4.0" in new.api.apply(both, expect=422).text
    old.stop()
    until(lambda: new.api.call("POST", "/v1/apply", documents(both)).status == 200, "the old node has left")
    cluster.restart(old).wait_ready()
    cluster.wait_in_step()
    assert [node.get("a.test").status for node in cluster] == [200, 503]


@pytest.mark.old_release
def test_a_sign_in_without_a_parameter_waits_for_the_older_node(make_cluster):
    new, old = cluster = make_cluster(2)
    old.program = releases.skeind_of(releases.THIRD)
    cluster.start()
    auth = {"forward": {"backend": "sso", "signIn": "/start", "signInParameter": ""}}
    assert "requires Skein 0.4.0" in new.api.apply(route("a", "a.test", "web", auth=auth), expect=422).text


@pytest.mark.long
def test_in_place_downgrade_fails_safely(tmp_path, released):
    cluster = Cluster(tmp_path, 1)
    try:
        node = start_installed(cluster[0])
        install(node, released)
        node.process.send_signal(signal.SIGUSR2)
        until(lambda: node.api.metric("skein_upgrade_failures_total") == 1, "the upgrade fails")
        node.api.apply(backend("web", "127.0.0.1:9"))
    finally:
        cluster.stop()


@pytest.fixture(name="mixed")
def fixture_mixed(tmp_path, released):
    """A node of this version and a node of the first release."""
    cluster = Cluster(tmp_path, 2)
    try:
        start_installed(cluster[0])
        start_installed(cluster[1], released, [cluster[0].gossip_address])
        cluster.wait_members()
        yield cluster
    finally:
        cluster.stop()


@pytest.mark.long
def test_new_features_wait_for_the_last_upgrade(mixed):
    new, old = mixed
    features = {
        "spec.compression": route("zip", "zip.test", "web", compression={}),
        "spec.rateLimit.scope": route("rate", "rate.test", "web", rateLimit={"requests": 1, "scope": "Cluster"}),
        "spec.encryptForwarding": {"kind": "Settings", "spec": {"encryptForwarding": True}},
        "spec.host": route("underscore", "a_b.test", "web"),
        "spec.tls.http2": route("h1", "h1.test", "web", tls={"termination": "Edge", "http2": False}),
        "spec.match": route("post", "post.test", "web", match={"methods": ["POST"]}),
        "*": route("any", "*", "web"),
        "**.deep.test": route("deep", "**.deep.test", "web"),
        "spec.protocol": backend("h2", protocol="Http2"),
        "spec.healthCheck.type": backend("grpc", healthCheck={"type": "Grpc"}),
        "spec.endpoints.address": backend("srv", "_http._tcp.localhost"),
        "spec.endpointPolicy": {"kind": "Namespace", "metadata": {"name": "shop"},
                                "spec": {"endpointPolicy": {"deny": ["10.0.0.0/8"]}}},
        "the limit is 4096": backend("big", *(f"127.0.1.1:{port}" for port in range(1, 4098))),
    }
    for cause, item in features.items():
        for query in ("", "?dryRun=true"):
            text = new.api.apply(documents(backend("plain"), item), query, expect=422).text
            assert cause in text and f"member {old.name} runs 0.1.0" in text
    assert new.api.list("backends") == []
    old.stop()
    start_installed(old, SKEIND, [new.gossip_address])
    mixed.wait_members()
    new.api.apply(documents(*features.values()), "?dryRun=true")


@pytest.mark.long
def test_the_first_release_serves_objects_with_new_metadata(mixed, make_origin):
    new, old = mixed
    token = new.ctl("token", "create", "--role", "editor", "-n", "shop", "tenant").stdout.strip()
    web = make_origin("web")
    for namespace, user in (("default", None), ("shop", {"Authorization": f"Bearer {token}"})):
        for host in (f"first.{namespace}.test", f"edited.{namespace}.test"):
            port = free_port()
            new.api.apply(documents(backend("web", web.address, namespace=namespace),
                                    route("web", host, "web", namespace=namespace)), headers=user)
            new.api.apply(tcp_route("web", port, "web", namespace=namespace))
            until(lambda: old.get(host).status == 200
                  and client.request(port, "GET", "/", host=old.tcp_host).status == 200, "the old node serves")
    assert "claims" in new.api.call("GET", "/v1/export", expect=200).text
    assert new.api.get("backends", "web", "shop")["metadata"]["writtenBy"] == "Tenant"


@pytest.mark.long
def test_a_released_node_that_returns_keeps_restricted_routes_closed(mixed, released, make_origin):
    new, old = mixed
    restricted = {"basic": {"auth": {"basic": {"users": "ann:{PLAIN}pw"}}},
                  "forward": {"auth": {"forward": {"backend": "web"}}, "denyFrom": ["192.0.2.0/24"]},
                  "listener": {"listeners": ["internal"]}, "match": {"match": {"methods": ["PUT"]}}}
    new.api.apply(documents(backend("web", make_origin("web").address), route("open", "a.test", "web"),
                            route("basic", "a.test", "web", path="/basic")))
    old.stop()
    routes = documents(*(route(name, "a.test", "web", path=f"/{name}", **spec) for name, spec in restricted.items()))
    until(lambda: new.api.call("POST", "/v1/apply", routes).status == 200, "the old node has left")

    def statuses():
        return [old.get("a.test", f"/{name}").status for name in ("open", *restricted)]

    for _ in ("from gossip", "from disk"):
        start_installed(old, released, [new.gossip_address])
        until(lambda: statuses() == [200, 503, 503, 503, 503], "the routes are closed")
        assert "requires Skein 0.2" in str(old.api.get("routes", "basic")["status"])
        old.stop()
    start_installed(old, SKEIND, [new.gossip_address])
    until(lambda: statuses() == [200, 401, 200, 200, 200], "the upgraded node serves them")
    assert old.api.get("routes", "forward")["spec"]["denyFrom"] == ["192.0.2.0/24"]


@pytest.mark.long
def test_tier_queries_name_a_released_node(mixed):
    new, old = mixed
    nodes = new.api.call("GET", "/v1/traffic", expect=200).json()["nodes"]
    own, other = (node.get("error") for node in nodes)
    assert own is None and "0.1.0" in other and "not support" in other
    assert "peer refused" not in old.log()
    assert all(node.ctl("top", "--every", "1ms").returncode == 0 for node in (new, old))
