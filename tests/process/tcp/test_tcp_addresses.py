"""TcpRoute.spec.addresses: shared ports, claims, changes under load, tenants and non-owners."""

import concurrent.futures
import contextlib
import signal
import socket
import ssl
import threading

import pytest

from support.api import backend, documents, tcp_route
from support.cluster import Cluster
from support.non_owner import start_sharded
from support.ports import free_port
from support.proxy_driver import Script, Wire
from support.size import sized
from support.upgrade import Generations, start_installed
from support.wait import SLOW, until
from support.x509 import issue

A, B, C = "127.200.0.1", "127.200.0.2", "127.200.0.3"
NAMESPACES = ("default", "shop")


def says(name):
    def handler(wire, _):
        wire.send(name + "\n")
        while data := wire.sock.recv(65536):
            wire.sock.sendall(data)
    return handler


def dial(address, port):
    return Wire(socket.create_connection((address, port), 10 * SLOW), 10)


def who(address, port):
    """Returns the endpoint's name, "" if the node closes the connection, or None if nothing listens."""
    try:
        with socket.create_connection((address, port), 10 * SLOW) as sock:
            return sock.recv(100).decode().strip()
    except ConnectionRefusedError:
        return None


def status(node, name, namespace="default"):
    return node.api.get("tcproutes", name, namespace)["status"]


@pytest.fixture(name="backends", scope="module")
def fixture_backends():
    with contextlib.closing(Script(says("one"))) as one, contextlib.closing(Script(says("two"))) as two:
        yield documents(*(backend(name, script.address, namespace=namespace)
                          for name, script in (("one", one), ("two", two)) for namespace in NAMESPACES))


@pytest.fixture(name="node", scope="module")
def fixture_node(tmp_path_factory, backends):
    cluster = Cluster(tmp_path_factory.mktemp("addresses"), 1)
    try:
        cluster[0].start(extra=["--listen.tcp", "0.0.0.0"]).wait_ready()
        cluster[0].api.apply(backends)
        yield cluster[0]
    finally:
        cluster.stop()


def test_routes_and_a_listener_share_a_port(node):
    port = free_port()
    node.api.apply(tcp_route("a", port, "one", addresses=[A, "192.0.2.1"]))
    node.api.apply(tcp_route("b", port, "two", namespace="shop", addresses=[B]))
    assert [who(address, port) for address in (A, B, C)] == ["one", "two", None]
    node.api.put("listeners", "c", {"port": port, "addresses": [C]})
    wire = dial(C, port)
    wire.send("GET / HTTP/1.1\r\nHost: x\r\n\r\n")
    assert wire.exactly(12) == b"HTTP/1.1 404"
    assert "TcpRoute shop/b has the port" in node.ctl("explain", f"tcp://{B}:{port}").stdout
    node.api.put("listeners", "late", {"port": port, "addresses": ["0.0.0.0"]})
    assert node.api.get("listeners", "late")["status"]["claimedBy"] == "default/a"
    node.api.apply(tcp_route("late", port, "two", addresses=[C]))
    assert status(node, "late")["claimedBy"] == "c"
    staying, leaving = dial(A, port), dial(B, port)
    assert (staying.until(b"\n"), leaving.until(b"\n")) == (b"one\n", b"two\n")
    node.api.delete("tcproutes", "b", "shop")
    assert leaving.rest() == b""
    staying.send("still")
    assert staying.exactly(5) == b"still"


@pytest.mark.parametrize("first, second", [([], [A]), (["0.0.0.0"], [A]), ([A], ["0.0.0.0"]), ([A], [B, A])])
def test_another_namespace_cannot_overlap(node, unique, first, second):
    port = free_port()
    node.api.apply(tcp_route(unique, port, "one", addresses=first))
    node.api.apply(tcp_route(unique, port, "two", namespace="shop", addresses=second))
    assert status(node, unique, "shop")["reason"] == "PortAlreadyClaimed"
    assert who(A, port) == "one"
    assert who(B, port) != "two"


def test_an_older_route_cannot_grow_into_a_younger_one(node):
    port = free_port()
    node.api.apply(tcp_route("old", port, "two", namespace="shop", addresses=[B]))
    node.api.apply(tcp_route("young", port, "one", addresses=[A]))
    node.api.apply(tcp_route("old", port, "two", namespace="shop", addresses=[B, C]))
    assert [who(address, port) for address in (A, B, C)] == ["one", "two", "two"]
    for addresses, named in (([], "all addresses"), ([B, A], A)):
        for query in ("", "?dryRun"):
            growing = tcp_route("old", port, "two", namespace="shop", addresses=addresses)
            refused = node.api.apply(growing, query, expect=422)
            assert f"cannot add {named} on port {port}: TcpRoute default/young" in refused.text
    assert [who(address, port) for address in (A, B, C)] == ["one", "two", "two"]
    assert f" {B},{C} " in node.ctl("get", "tcproutes", "-n", "shop", "-o", "wide").stdout


def test_one_apply_moves_an_address_and_keeps_the_claim(node):
    port = free_port()
    node.api.apply(documents(tcp_route("x1", port, "one", addresses=[A]), tcp_route("x2", port, "two", addresses=[B])))
    node.api.apply(tcp_route("x3", port, "two", namespace="shop", addresses=[A]))
    node.api.apply(documents(tcp_route("x1", port, "one", addresses=[A, B]),
                             tcp_route("x2", port, "two", addresses=[C])), "?strict")
    assert [who(address, port) for address in (A, B, C)] == ["one", "one", "two"]


def test_a_specific_address_precedes_the_wildcard_of_its_namespace(node):
    port = free_port()
    node.api.apply(documents(tcp_route("all", port, "one"), tcp_route("some", port, "two", addresses=[B])))
    assert [who(A, port), who(B, port)] == ["one", "two"]
    node.api.apply(tcp_route("some", port, "two", addresses=[B], tls={"certificate": "missing"},
                             timeouts={"tlsInspect": "50ms"}))
    assert who(B, port) == ""
    node.api.delete("tcproutes", "some")
    assert who(B, port) == "one"


def test_addresses_change_under_load(node):
    def load():
        count = 0
        while not done.is_set() and count < 5000:
            assert who(A, port) == "one"
            count += 1

    port, done = free_port(), threading.Event()
    node.api.apply(tcp_route("busy", port, "one"))
    wire = dial(C, port)
    wire.until(b"\n")
    node.api.apply(tcp_route("busy", port, "one", addresses=[A]))
    with concurrent.futures.ThreadPoolExecutor() as pool:
        running = pool.submit(load)
        try:
            for addresses in ([A, B], [A], [C, A], [B, A], [A]) * 2:
                node.api.apply(tcp_route("busy", port, "one", addresses=addresses))
                assert who(B, port) == ("one" if B in addresses else None)
        finally:
            done.set()
        running.result()
    wire.send("still")
    assert wire.exactly(5) == b"still"


def test_clients_are_not_reset_when_a_wildcard_and_a_specific_address_replace_each_other(node):
    def load():
        count = 0
        while not done.is_set() and count < 5000:
            assert who(A, port) == "one"
            count += 1

    port, done = free_port(), threading.Event()
    node.api.apply(tcp_route("swap", port, "one"))
    with concurrent.futures.ThreadPoolExecutor() as pool:
        running = [pool.submit(load) for _ in range(4)]
        try:
            for _ in range(sized(5, 25)):
                node.api.apply(tcp_route("swap", port, "one", addresses=[A]))
                assert who(B, port) is None
                node.api.apply(tcp_route("swap", port, "one"))
        finally:
            done.set()
        for client in running:
            client.result()
    # The former sockets are still open for their last handshakes. They must not count as another program's.
    node.api.delete("tcproutes", "swap")
    node.api.apply(tcp_route("swap", port, "two", addresses=[A]))
    assert who(A, port) == "two"
    node.api.delete("tcproutes", "swap")

    def is_free():
        with contextlib.suppress(OSError), socket.create_server(("0.0.0.0", port)):
            return True
    until(is_free, "every socket of the port is closed")


def test_an_address_in_use_leaves_the_others_open(node):
    port = free_port()
    with socket.create_server((B, port)):
        node.api.apply(tcp_route("partial", port, "one", addresses=[B, A]))
        assert status(node, "partial")["reason"] == "PortNotAvailable"
        assert who(A, port) == "one"


def test_tenants_stay_within_listen_tcp_and_off_the_nodes_ports(node):
    secret = node.ctl("token", "create", "--role", "editor", "-n", "shop", "shop").stdout.strip()
    port = free_port()
    for address, reason in (("192.0.2.1", "Admitted"), (A, "PortNotAvailable"), ("::", "PortNotAvailable")):
        node.api.apply(tcp_route("tenant", port, "one", namespace="shop", addresses=[address]),
                       headers={"Authorization": f"Bearer {secret}"})
        assert status(node, "tenant", "shop")["reason"] == reason
        assert who(A, port) is None
    for own, address in ((node.admin_port, A), (node.gossip_port, A), (node.http_port, "0.0.0.0")):
        node.api.apply(tcp_route("own", own, "one", addresses=[address]))
        assert status(node, "own")["reason"] == "PortNotAvailable"


@contextlib.contextmanager
def paused(node):
    node.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        node.process.send_signal(signal.SIGCONT)


def test_a_non_owner_forwards_to_the_route_of_the_address(make_cluster, backends):
    """The nodes share a machine, so the test decides which of them binds an address first."""
    def routes(*extra):
        return documents(tcp_route("a", port, "one", addresses=[A, *extra[:1]]),
                         tcp_route("b", port, "two", namespace="shop", addresses=[B, *extra[1:]]))

    cluster = start_sharded(make_cluster(2, workers=1))
    owner, edge = cluster
    port, others = free_port(), ("127.200.1.1", "127.200.1.2")
    owner.api.apply(backends)
    for node, other, objects in ((owner, edge, routes()), (edge, owner, routes(*others))):
        with paused(other):
            node.api.apply(objects, ack=None)
        cluster.wait_in_step()
    for encrypted in (False, True):
        owner.api.put("settings", "default", {"encryptForwarding": encrypted})
        assert [who(address, port) for address in others] == ["one", "two"]
    until(lambda: owner.api.metric("skein_tcp_connections_total") == 4, "the owner has served them")

    def warnings(name, namespace, address):
        return owner.api.apply(backend(name, f"{address}:{port}", namespace=namespace)).text
    until(lambda: "would loop" in warnings("one", "default", A), "the policy knows the address")
    assert "would loop" not in warnings("one", "default", B)


def test_an_upgrade_keeps_the_addresses_and_tls_connections(make_cluster, backends):
    node = start_installed(make_cluster(1, workers=1)[0])
    port = free_port()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    node.api.apply(backends)
    node.api.apply(documents(issue("db.test", issue("root")).document("db"),
                             tcp_route("db", port, "one", addresses=[A], tls={"certificate": "db"})))
    with contextlib.closing(Generations(node.data)) as generations:
        with context.wrap_socket(dial(A, port).sock) as old:
            assert old.recv(100) == b"one\n"
            generations.upgrade()
            with context.wrap_socket(dial(A, port).sock) as new:
                assert new.recv(100) == b"one\n"
            old.sendall(b"still")
            assert old.recv(100) == b"still"
        assert "a TCP port is not open" not in node.log()
