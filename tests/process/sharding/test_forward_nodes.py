"""Real nodes that hand over to each other what they do not own: HTTP, TCP and TLS, and owners that die."""

import json
import socket
import ssl
import threading

import pytest

from support.api import backend, documents, route, tcp_route
from support.cluster import Cluster
from support.origin import Origin
from support.ports import free_port
from support.proxy_driver import Script, Wire, get
from support.wait import SLOW, until

SOON = ("--cluster.ownerJoin", "300ms", "--cluster.ownerLoss", "5s")
HOSTS = [f"f{i}.test" for i in range(54)]  # so many that each of three nodes owns some
CLIENT = "127.0.0.77"


def labelled(made):
    made = json.loads(json.dumps(made))
    made["metadata"]["labels"] = {"tier": "shared"}
    return made


def dial_as(address, host, port):
    return Wire(socket.create_connection((host, port), timeout=10 * SLOW,
                                         source_address=(address, 0)))


def echo(wire, _):
    while wire.data or wire.fill():
        data, wire.data = wire.data, b""
        wire.send(data)


@pytest.fixture(scope="module")
def origin():
    made = Origin("origin")
    yield made
    made.close()


@pytest.fixture(scope="module")
def echoing():
    made = Script(echo)
    yield made
    made.close()


@pytest.fixture(scope="module")
def port():
    return free_port()


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, origin, echoing, port):
    made = Cluster(tmp_path_factory.mktemp("forward"))
    join = []
    for node in made:
        node.https_port = free_port()
        node.extra = (*SOON, "--listen.https", f"127.0.0.1:{node.https_port}")
        node.start(join=join, extra=node.extra)
        join = [made[0].gossip_address]
    made.wait_ready()
    # First who owns what, then what there is: so nobody has to let go of anything.
    made[0].api.apply({"kind": "Shard", "metadata": {"name": "shared"},
                       "spec": {"routeSelector": "tier=shared", "owners": 1}})
    until(lambda: all(node.api.metric("skein_owner_members") == 3 for node in made),
          "three nodes count as owners")
    made[0].api.apply(documents(
        backend("b", origin.address), backend("echo", echoing.address),
        *(labelled(route(f"f{i}", host, "b")) for i, host in enumerate(HOSTS)),
        labelled(tcp_route("tcp", port, "echo")),
        *(labelled(route(f"t{i}", f"t{i}.test", "b", tls={"termination": "Edge"}))
          for i in range(4)),
    ))
    names = {node.name for node in made}
    until(lambda: all(set(sum(owners(node).values(), [])) == names for node in made),
          "every node owns some of the hosts")
    until(lambda: len({json.dumps(owners(node), sort_keys=True) for node in made}) == 1,
          "and all nodes agree")
    yield made
    made.stop()


def owners(node):
    answer = node.api.call("GET", "/v1/shards/shared/hosts", expect=200).json()
    return {row["host"]: row["owners"] for row in answer["hosts"] if row["host"] in HOSTS}


def fate(node, name, kind="http"):
    series = f'skein_forward_{name}_total{{shard="shared",kind="{kind}"}}'
    return node.api.metrics().get(series, 0)


def sent(nodes):
    return sum(fate(node, "sent") for node in nodes)


def mishaps(nodes):
    return [(fate(node, "failures"), fate(node, "on_demand")) for node in nodes]


def ask(node, host):
    """The status, and what the origin says of the client."""
    wire = dial_as(CLIENT, "127.0.0.1", node.http_port)
    try:
        return get(wire, host=host)[0]
    finally:
        wire.close()


def test_every_node_answers_for_every_host(cluster, origin):
    until(lambda: all(ask(node, host) == 200 for node in cluster for host in HOSTS),
          "every node answers for every host")
    del origin.requests[:]
    before, earlier = sent(cluster), mishaps(cluster)
    for node in cluster:
        for host in HOSTS:
            assert ask(node, host) == 200, (node.name, host)
    assert len(origin.requests) == 3 * len(HOSTS)
    for _, _, headers, _ in origin.requests:
        assert headers["X-Forwarded-For"] == CLIENT
        assert headers["Forwarded"].count("for=") == 1 and "Skein-Forwarded" not in headers
    assert sent(cluster) - before == 2 * len(HOSTS)  # its owner is asked itself once
    for node in cluster:
        assert node.api.metric("skein_forward_share") >= 0
    assert mishaps(cluster) == earlier


def test_tcp_is_answered_by_every_node(cluster, port):
    def answers(node):
        try:
            wire = dial_as(CLIENT, node.tcp_host, port)
        except OSError:
            return False
        try:
            wire.send(b"hello")
            return wire.exactly(5) == b"hello"
        except (EOFError, ConnectionError):
            return False
        finally:
            wire.close()

    for node in cluster:
        until(lambda node=node: answers(node), f"{node.name} answers on its port")
    assert sum(fate(node, "sent", "tcp") for node in cluster) >= 2


def test_tls_is_answered_by_every_node(cluster, origin):
    """Ended by the owner, with the certificate of the cluster; who was asked only passes it on."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    before = sum(fate(node, "sent", "tls") for node in cluster)
    for node in cluster:
        for i in range(4):
            sock = socket.create_connection(("127.0.0.1", node.https_port), timeout=10 * SLOW,
                                            source_address=(CLIENT, 0))
            wire = Wire(context.wrap_socket(sock, server_hostname=f"t{i}.test"))
            del origin.requests[:]
            assert get(wire, host=f"t{i}.test")[0] == 200, (node.name, i)
            headers = origin.requests[0][2]
            assert headers["X-Forwarded-For"] == CLIENT and headers["X-Forwarded-Proto"] == "https"
            assert headers["X-Forwarded-Port"] == str(node.https_port)
            wire.close()
    assert sum(fate(node, "sent", "tls") for node in cluster) - before == 8


def test_the_death_of_an_owner_costs_no_request(cluster):
    """Every request is answered while an owner is dead and nobody knows it yet."""
    placed = owners(cluster[0])
    victim = next(node for node in list(cluster)[1:]
                  if any(names == [node.name] for names in placed.values()))
    others = [node for node in cluster if node is not victim]
    hosts = [host for host, names in placed.items() if names == [victim.name]]
    for node in others:
        for host in hosts:
            assert ask(node, host) == 200
    results = []

    def keep_asking():
        while not stop.is_set():
            for node in others:
                for host in hosts:
                    results.append(ask(node, host))

    stop = threading.Event()
    victim.kill()
    thread = threading.Thread(target=keep_asking)
    thread.start()
    until(lambda: len(results) > 100, "many are answered")
    stop.set()
    thread.join()
    assert set(results) == {200}
    assert sum(fate(node, "on_demand") for node in others) >= 1
    cluster.restart(victim, extra=victim.extra)
    cluster.wait_ready()
    until(lambda: all(owners(node) == placed for node in cluster), "it owns what it had", 30)
    assert all(ask(node, host) == 200 for node in cluster for host in hosts)
