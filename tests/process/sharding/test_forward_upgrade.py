"""A forwarded TcpRoute connection survives the upgrade of its owner, whichever process accepts it."""

import contextlib
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import pytest

from support.api import backend, documents, tcp_route
from support.cluster import Cluster
from support.non_owner import start_sharded
from support.ports import free_port
from support.segments import Queues
from support.size import sized
from support.threads import wait_idle
from support.upgrade import Generations, TunnelOrigin, echoes, open_tunnel
from support.wait import SLOW, until


class Pair:
    """An owner and a non-owner of one TcpRoute. The owner's hop port is on the wildcard address."""

    def __init__(self, stack, folder, *settings, workers=1):
        cluster, self.hop_port, self.port = Cluster(folder, 2, workers=workers), free_port(), free_port()
        stack.callback(cluster.stop)
        arguments = [*cluster[0].arguments(), "--listen.cluster", f"0.0.0.0:{self.hop_port}", *settings]
        with mock.patch.object(cluster[0], "arguments", return_value=arguments):
            self.owner, self.front = start_sharded(cluster)
        origin = stack.enter_context(TunnelOrigin())
        self.owner.api.apply(documents({"kind": "Settings", "spec": {"timeouts": {"clientHeader": "2m"}}},
                                       backend("b", origin.address), tcp_route("t", self.port, "b")))
        self.processes = stack.enter_context(contextlib.closing(Generations(self.owner.data)))

    def connect(self):
        return open_tunnel(self.port, self.front.tcp_host)


@pytest.fixture
def stack():
    with contextlib.ExitStack() as made:
        yield made


def copy(source, sink):
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            sink.sendall(data)
    with contextlib.suppress(OSError):
        sink.shutdown(socket.SHUT_WR)


def test_the_hop_header_arrives_after_the_old_process_has_closed_its_ports(stack, tmp_path):
    pair = Pair(stack, tmp_path)
    # This socket is more specific than the owner's, so it receives the non-owner's connection.
    relay = stack.enter_context(socket.create_server(("127.0.0.1", pair.hop_port), reuse_port=True))
    relay.settimeout(10 * SLOW)
    tunnel = stack.enter_context(ThreadPoolExecutor(1)).submit(pair.connect)
    front = stack.enter_context(relay.accept()[0])
    owner = stack.enter_context(socket.create_connection(("127.0.0.2", pair.hop_port)))
    owner.sendall(front.recv(1))
    queues = stack.enter_context(contextlib.closing(Queues()))
    until(lambda: queues.inode(owner.getpeername(), owner.getsockname()), "the old process has accepted it")

    pair.processes.upgrade()
    until(lambda: "upgraded; finishing open connections" in pair.owner.log(), "the old process drains")
    wait_idle(pair.processes[0].pid)
    for ends in ((front, owner), (owner, front)):
        threading.Thread(target=copy, args=ends, daemon=True).start()
    with tunnel.result() as sock:
        assert echoes(sock)
    assert pair.processes[0].exits()


def test_a_connection_is_already_queued_when_the_new_process_starts(stack, tmp_path):
    pair = Pair(stack, tmp_path, "--listen.maxConnections", "1")
    with pair.connect() as first:
        queued = stack.enter_context(ThreadPoolExecutor(1)).submit(pair.connect)
        until(lambda: pair.owner.api.metric("skein_client_connections_refused_total"), "the second connection waits")
        pair.processes.upgrade()
        with queued.result() as second:
            assert echoes(first) and echoes(second)


def test_short_connections_survive_repeated_upgrades(stack, tmp_path):
    pair, done = Pair(stack, tmp_path, workers=2), threading.Event()

    def connect_until_done():
        count = 0
        while not done.wait(sized(0.005, 0) if count else 0) and count < 2000:
            with pair.connect() as sock:
                assert echoes(sock)
            count += 1
        return count

    with ThreadPoolExecutor(4) as pool:
        clients = [pool.submit(connect_until_done) for _ in range(4)]
        try:
            for _ in range(sized(2, 5)):
                pair.processes.upgrade()
        finally:
            done.set()
    assert all(client.result() > 0 for client in clients)
    assert all(process.exits() for process in pair.processes[:-1])
