"""A node that lacks a resource responds with 503, logs the cause and does not blame the endpoint."""

import contextlib
import errno
import socket

import pytest

from support.api import backend, documents, route, tcp_route
from support.netns import private_network
from support.ports import free_port
from support.proxy_driver import Script, Wire, dial, get
from support.wait import until

PORTS = range(61000, 61064)


@pytest.fixture
def sysctl():
    with private_network() as setter:
        yield setter


@pytest.fixture
def node(sysctl, make_cluster):
    return make_cluster(1, workers=1).start()[0]


@pytest.fixture
def origins(sysctl):
    with contextlib.closing(Script()) as first, contextlib.closing(Script()) as second:
        yield first, second


@contextlib.contextmanager
def no_ports_to(sysctl, *origins):
    """Uses up the local ports towards these origins. Other destinations remain reachable."""
    sysctl("ipv4/ip_local_port_range", f"{PORTS[0]} {PORTS[-1]}")
    with contextlib.ExitStack() as held:
        for origin in origins:
            with pytest.raises(OSError) as raised:
                for _ in range(len(PORTS) + 1):
                    held.callback(dial(origin.port).reset)
            assert raised.value.errno == errno.EADDRNOTAVAIL
        yield


def serve(node, *addresses):
    """Returns the address of a TcpRoute that has the same backend as the host a.test."""
    port = free_port()
    pool = backend("b", *addresses, balance="RoundRobin", passiveCheck={"failures": 2})
    node.api.apply(documents(pool, route("r", "a.test", "b"), tcp_route("t", port, "b")))
    return node.tcp_host, port


def blame(node):
    metrics = node.api.metrics()
    values = [value for name, value in metrics.items()
              if name.startswith(("skein_endpoint_connect_failures_total", "skein_backend_ejections_total"))]
    assert values
    return sum(values)


@pytest.mark.parametrize("protocol", ["http", "tcp"])
def test_out_of_local_ports(sysctl, node, origins, protocol):
    tcp = serve(node, *(origin.address for origin in origins))
    wire = dial(node.http_port)
    with no_ports_to(sysctl, *origins):
        for _ in range(12):
            if protocol == "http":
                assert get(wire)[0] == 503
            else:
                assert Wire(socket.create_connection(tcp)).at_end()
        until(lambda: "out of local ports" in node.log(), "the log names the cause")
    assert [get(wire)[0] for _ in range(4)] == [200] * 4
    assert [len(origin.requests) for origin in origins] == [2, 2]
    assert blame(node) == 0


def test_another_endpoint_takes_over_without_using_the_retry_budget(sysctl, node, origins):
    serve(node, *(origin.address for origin in origins))
    wire = dial(node.http_port)
    with no_ports_to(sysctl, origins[0]):
        assert {get(wire, method="POST")[0] for _ in range(200)} == {200}
    assert blame(node) == 0


def test_an_ipv6_endpoint_is_unreachable_when_ipv6_is_disabled(sysctl, node):
    """The kernel reports this with the same errno as port exhaustion."""
    sysctl("ipv6/conf/lo/disable_ipv6", "1")
    serve(node, f"[::1]:{free_port()}")
    assert node.get("a.test").status == 502
    assert blame(node) == 1
