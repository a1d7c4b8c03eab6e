"""The health checks of some namespaces do not keep another namespace's failed endpoint in service."""

import contextlib
import socket

import pytest

from support.api import backend, documents, route
from support.checked import Checked
from support.ports import free_port
from support.size import sized
from support.wait import until

CHECK = {"type": "Http", "path": "/healthz", "interval": "200ms", "timeout": "5s", "sharing": "Always"}


def checked(namespace, name, *addresses, **check):
    return [route(name, f"{name}.{namespace}.test", name, namespace=namespace),
            backend(name, *addresses, namespace=namespace, healthCheck={**CHECK, **check})]


def assert_failure_is_detected(nodes):
    with contextlib.closing(Checked()) as origin:
        nodes[0].api.apply(documents(*checked("shop", "web", origin.address)))
        for origin.status, health in ((200, "Up"), (500, "Down")):
            until(lambda: all(node.api.get("endpoints", f"web/{origin.address}", "shop")["status"].get("health")
                              == health for node in nodes), f"the endpoint is {health}", 20)


@pytest.mark.parametrize("namespaces", sized([5], [1, 5, 600]))
def test_silent_endpoints_give_up_their_probe_slots(make_cluster, namespaces):
    nodes = make_cluster(1).start()
    with socket.create_server(("127.0.0.1", 0), backlog=1024) as silent:
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        nodes[0].api.apply(documents(*(item for i in range(600)
                                       for item in checked(f"n{i % namespaces}", f"b{i}", address, timeout="10m"))))
        until(lambda: nodes[0].api.metric("skein_health_checks_in_flight") == max(512, namespaces), "no slot is free")
        assert_failure_is_detected(nodes)


def test_mass_failures_do_not_suspend_the_verdicts_of_another_namespace(make_cluster):
    nodes = make_cluster(2)
    for node in nodes:
        node.start(join=[] if node is nodes[0] else [nodes[0].gossip_address], extra=("--cluster.ownerJoin", "300ms"))
    nodes.wait_ready()
    closed = [f"127.0.0.1:{free_port()}" for _ in range(4)]
    nodes[0].api.apply(documents(*(one for i in range(3) for one in checked(f"n{i}", "web", *closed, interval="10m"))))
    until(lambda: any(node.api.metric("skein_health_degraded") for node in nodes), "a node suspects isolation", 20)
    assert_failure_is_detected(nodes)
