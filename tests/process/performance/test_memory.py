"""Heap bytes per route, and the return of memory after a burst of connections."""

import contextlib

import pytest

from support import gauge
from support.api import backend, documents, policy, route
from support.large_routes import large_fields
from support.proxy_driver import dial
from support.size import sized
from support.wait import until
from support.x509 import issue

ROUTES = sized(1500, 4000)
ROUTE_BYTES_MAX = 6000  # with a Backend, two endpoints and eight workers
HEIR_BYTES_MAX = 12000  # for a route that inherits more than 100 KB
BATCH = 100
CONNECTIONS = 800
HEAD_BYTES = 28000

pytestmark = pytest.mark.timing  # sanitizers replace the allocator


def site(number):
    """Returns a Backend and a Route with metadata like that of skein-kube."""
    namespace, name = f"team-{number // 50}", f"app-{number}"
    addresses = [f"127.{net}.{number // 250}.{number % 250 + 1}:8080" for net in (64, 65)]
    objects = [backend(name, *addresses, namespace=namespace),
               route(name, f"{name}.example.com", name, namespace=namespace)]
    for item in objects:
        item["metadata"]["labels"] = {"skein.dev/managed-by": "skein-kube"}
        item["metadata"]["annotations"] = {"skein.dev/inputs": "3fff", "skein.dev/source": f"Route/{namespace}/{name}"}
    return objects


def start_node(make_cluster, workers):
    return make_cluster(1, workers=workers).start()[0]


def wait_for_memory(node, limit):
    def is_within_limit():
        assert gauge.memory(node) <= limit
        return True

    until(is_within_limit, "the node returns its free memory", 90, pause=0.1)


def test_heap_bytes_per_route(make_cluster, show):
    node = start_node(make_cluster, 8)
    empty = gauge.memory(node)
    for first in range(0, ROUTES, BATCH):
        node.api.apply(documents(*(item for number in range(first, first + BATCH) for item in site(number))))
    wait_for_memory(node, empty + ROUTES * ROUTE_BYTES_MAX)
    show(f"{(gauge.memory(node) - empty) / ROUTES:.0f} bytes per route (at most {ROUTE_BYTES_MAX})")


def test_routes_share_what_they_inherit(make_cluster, show):
    node, count = start_node(make_cluster, 1), 1000
    bundle = issue("clients", issue("root")).document()["spec"]["chain"] * 30
    large = large_fields(bundle)
    logins = ("passwords", "api-keys", "jwt-keys")
    node.api.apply([backend("web", "127.0.0.1:9"), *(
        policy(name, large[name], hosts=[f"*.{name}.test"]) for name in logins), *(
        policy(name, large[name]) for name in ("networks", "error-page", "headers", "backend-ca", "client-ca"))])
    empty = gauge.memory(node)
    for first in range(0, count, BATCH):
        node.api.apply([route(f"r{i}", f"r{i}.{logins[i % 3]}.test", "web") for i in range(first, first + BATCH)])
    assert node.api.get("routes", "r0")["status"]["admitted"]
    wait_for_memory(node, empty + count * HEIR_BYTES_MAX)
    show(f"{(gauge.memory(node) - empty) / count:.0f} bytes per inheriting route (at most {HEIR_BYTES_MAX})")


def test_memory_returns_after_a_burst(make_cluster, show):
    node = start_node(make_cluster, 1)
    node.api.apply(documents({"kind": "Settings", "spec": {"timeouts": {"clientHeader": "5m"}}}))
    idle = gauge.memory(node)
    burst = CONNECTIONS * HEAD_BYTES
    unfinished = b"GET / HTTP/1.1\r\n" + (b"X: " + b"x" * 995 + b"\r\n") * (HEAD_BYTES // 1000)
    with contextlib.ExitStack() as stack:
        for _ in range(CONNECTIONS):
            stack.enter_context(contextlib.closing(dial(node.http_port))).send(unfinished)
        until(lambda: gauge.memory(node) > idle + burst * 0.8, "the node buffers the request heads", 60)
    wait_for_memory(node, idle + burst // 5)
    show(f"{(gauge.memory(node) - idle) / 1e6:.1f} MB remain of a burst of {burst / 1e6:.0f} MB")
