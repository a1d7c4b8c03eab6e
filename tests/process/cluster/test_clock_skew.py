"""Nodes whose clocks differ."""

import contextlib
import glob

import pytest

from support import udp
from support.api import backend, documents, tcp_route, udp_route
from support.client import request
from support.ports import free_port
from support.problems import await_no_problem, await_only, await_problem
from support.wait import until


def offset(seconds):
    return {"SKEIN_TEST_CLOCK_OFFSET_MS": str(seconds * 1000)}


def start(cluster, *environments):
    for node, env in zip(cluster, environments):
        node.start([] if node is cluster[0] else [cluster[0].gossip_address], env=env,
                   extra=("--cluster.ownerJoin", "300ms", "--node.labels", f"name={node.name}"))
    return cluster


def own_a_port(cluster, owner, origin):
    """Returns the port of a TcpRoute, which the other nodes forward with the same header as TLS."""
    port = free_port()
    cluster.wait_ready()
    owner.api.apply(documents(
        {"kind": "Shard", "metadata": {"name": "all"}, "spec": {"nodeSelector": f"name={owner.name}"}},
        backend("web", origin.address), tcp_route("web", port, "web")))
    until(lambda: all(node.api.metric("skein_owner_members") == len(cluster.nodes) for node in cluster),
          "the nodes agree on the members")
    return port


def total(node, prefix):
    return sum(value for name, value in node.api.metrics().items() if name.startswith(prefix))


def test_two_nodes_write_and_forward_whatever_their_clocks(make_cluster, make_origin):
    front, owner = cluster = start(make_cluster(2), {}, offset(300))
    port = own_a_port(cluster, owner, make_origin("web"))
    assert request(port, "GET", "/", host=front.tcp_host).status == 200
    with contextlib.closing(udp.Server()) as server, udp.Client(front.tcp_host, port) as client:
        front.api.apply(documents(udp.udp_backend("echo", server.address), udp_route("echo", port, "echo")))
        client.ask_until(b"ping", b"ping")
    for node in cluster:
        assert "clocks differ by more than 10 s" in node.api.call("GET", "/readyz", expect=200).text
        assert total(node, "skein_hop_faults_total") == 0
        assert node.api.metric('skein_hop_datagrams_dropped_total{reason="expired"}') == 0
    await_problem(front, "ClockWrong", "clocks")


def test_only_a_clock_far_from_the_majority_leaves_traffic(make_cluster):
    exact, skewed, wrong = start(make_cluster(3), {}, offset(8), offset(-300))
    until(lambda: "wrong clock" in wrong.api.call("GET", "/readyz", expect=503).text, "the node says why")
    wrong.api.put("namespaces", "refused", {}, expect=503)
    for node in (exact, skewed):
        node.wait_ready().api.put("namespaces", node.name, {})
    until(lambda: exact.api.metric("skein_owner_members") == 2, "it owns nothing")
    await_only(exact, ("ClockWrong", wrong.name))
    exact.terminate()
    skewed.terminate()
    wrong.wait_ready()  # the last node serves
    await_no_problem(wrong, "ClockWrong")


@pytest.mark.timing  # libfaketime and sanitizers intercept the same functions
def test_the_clock_of_an_owner_steps_and_is_corrected(make_cluster, make_origin, tmp_path):
    clock = tmp_path / "clock"
    clock.write_text("+0\n")
    faked = {"LD_PRELOAD": glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")[0], "FAKETIME_NO_CACHE": "1",
             "FAKETIME_TIMESTAMP_FILE": str(clock), "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
    cluster = start(make_cluster(3), {}, {}, faked)
    port = own_a_port(cluster, cluster[2], make_origin("web"))
    cluster[0].api.apply({"kind": "Shard", "metadata": {"name": "all"}, "spec": {"nodeSelector": "name!=r1"}})
    failures = []

    def is_ready_under_load():
        for node in cluster:
            try:
                request(port, "GET", "/", host=node.tcp_host)
            except OSError as error:
                failures.append((node.name, error))
        return cluster[2].api.is_ready()

    for step, ready in (("+300", False), ("+0", True)):
        (tmp_path / "next").write_text(f"{step}\n")
        (tmp_path / "next").replace(clock)
        until(lambda ready=ready: is_ready_under_load() == ready, f"readiness follows the clock at {step}")
    assert not failures and not any(total(node, "skein_hop_faults_total") for node in cluster)
