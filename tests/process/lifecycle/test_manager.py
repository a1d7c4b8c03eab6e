"""A node under a service manager: what it is told, what it keeps, and restarts that refuse nobody."""

import signal
import socket
import threading

import pytest

from support import client
from support.api import backend, documents, route, tcp_route
from support.cluster import Node, make_key
from support.origin import Origin
from support.ports import free_port
from support.service_manager import Manager
from support.size import sized
from support.wait import SLOW, until


@pytest.fixture
def node(tmp_path):
    made = Node(str(tmp_path), "r1", make_key(str(tmp_path / "key")))
    yield made
    if made.process is not None and made.process.poll() is None:
        made.process.kill()
        made.process.wait()
    assert made.faults() is None


@pytest.fixture
def manager(tmp_path):
    made = Manager(str(tmp_path))
    yield made
    made.close()


@pytest.fixture
def origin():
    made = Origin("origin")
    yield made
    made.close()


class Callers(threading.Thread):
    """A connection after the other, each with one request; none is tried twice."""

    def __init__(self, host, port):
        super().__init__()
        self.host, self.port, self.lost, self.served = host, port, [], 0
        self.over = threading.Event()

    def run(self):
        while not self.over.wait(sized(0.03, 0)):
            try:
                assert client.request(self.port, "GET", "/", headers={"Host": "held.test"},
                                      timeout=30, host=self.host).status == 200
                self.served += 1
            except (OSError, AssertionError) as error:
                self.lost.append(repr(error))


def restart_under_load(manager, node, first, origin):
    """first: what the manager holds at the start. What the restarts lost, on both ports."""
    port = free_port()
    manager.start(node, first)
    node.api.apply(documents(backend("b", origin.address), route("r", "held.test", "b"),
                             tcp_route("t", port, "b")))
    assert node.get("held.test").status == 200
    until(lambda: manager.hear() and f"{node.tcp_host}_{port}" in manager.store, "it is kept")
    callers = [Callers(*address) for address in
               2 * [("127.0.0.1", node.http_port), (node.tcp_host, port)]]
    for caller in callers:
        caller.start()
    for _ in range(sized(1, 2)):
        served = sum(caller.served for caller in callers)
        until(lambda: sum(caller.served for caller in callers) > served + sized(12, 40), "under load")
        node.process.send_signal(signal.SIGTERM)
        assert node.process.wait(30 * SLOW) == 0
        assert "STOPPING=1" in manager.hear()
        manager.start(node, first + manager.held())
    served = sum(caller.served for caller in callers)
    until(lambda: sum(caller.served for caller in callers) > served + sized(12, 40), "served again")
    for caller in callers:
        caller.over.set()
    for caller in callers:
        caller.join()
    return sum((caller.lost for caller in callers), [])


def test_sockets_of_a_socket_unit_survive_restarts(manager, node, origin):
    with socket.create_server(("127.0.0.1", node.http_port), backlog=1024) as held:
        assert restart_under_load(manager, node, [("http.socket", held.fileno())], origin) == []


def test_stored_sockets_survive_restarts(manager, node, origin):
    assert restart_under_load(manager, node, [], origin) == []
    assert f"127.0.0.1_{node.http_port}" in manager.store


def test_what_is_not_needed_is_given_back(manager, node):
    with socket.create_server(("127.0.0.1", 0)) as other:
        manager.start(node, [("other", other.fileno())])
    until(lambda: "FDSTOREREMOVE=1" in manager.hear(), "it is given back")
    assert manager.said[manager.said.index("FDSTOREREMOVE=1") + 1] == "FDNAME=other"


def test_a_port_that_closes_is_given_back(manager, node, origin):
    port = free_port()
    manager.start(node, [])
    node.api.apply(documents(backend("b", origin.address), tcp_route("t", port, "b")))
    name = f"{node.tcp_host}_{port}"
    until(lambda: manager.hear() and name in manager.store, "it is kept")
    assert node.api.call("DELETE", "/v1/namespaces/default/tcproutes/t").status == 200
    until(lambda: manager.hear() and name not in manager.store, "it is given back")
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((node.tcp_host, port), 5)


def test_the_watchdog_is_fed_while_all_is_well(manager, node):
    manager.start(node, [], watchdog=1000000)
    until(lambda: manager.hear().count("WATCHDOG=1") >= 2, "the watchdog is fed")
    assert "STATUS=serving" in manager.said
    node.process.send_signal(signal.SIGTERM)
    until(lambda: "STATUS=draining" in manager.hear(), "it says that it drains")
    node.process.send_signal(signal.SIGTERM)
    assert node.process.wait(30 * SLOW) in (0, -signal.SIGTERM)  # it may listen to none any more
