"""The worker count follows the CPUs that the node may use, and listen.maxConnections holds for the whole node."""

import os
import subprocess
import threading
import time

import pytest

from support.edge import Edge
from support.proxy_driver import OK
from support.size import sized
from support.wait import until


def node_with(folder, workers, *flags):
    edge = Edge(folder, *flags)
    edge.node.workers = workers
    return edge


def request(edge, number, path="/"):
    """Each client has its own address, so that none is a heavy source."""
    wire = edge.http1(f"127.0.1.{number + 1}")
    wire.send(f"GET {path} HTTP/1.1\r\nHost: a.test\r\n\r\n".encode())
    return wire


def accept_queues(edge):
    """Returns the number of waiting connections for each worker's HTTP listener."""
    rows = subprocess.check_output(["ss", "-Hltn", "src", f"127.0.0.1:{edge.node.http_port}"], text=True)
    return [int(row.split()[1]) for row in rows.splitlines()]


def test_workers_follow_cpu_affinity(tmp_path):
    allowed = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {min(allowed)})
    try:
        with node_with(tmp_path, 0) as edge:
            until(lambda: len(accept_queues(edge)) == 1, "one worker listens")
    finally:
        os.sched_setaffinity(0, allowed)


@pytest.mark.parametrize("limit", sized([3, 20], [3, 100]))
def test_the_connection_limit_is_exact_for_the_node(tmp_path, limit):
    release = threading.Event()

    def hold(wire, _):
        release.wait(120)
        wire.send(OK)

    with node_with(tmp_path, 16, "--listen.maxConnections", str(limit)) as edge:
        edge.callback(release.set)
        edge.handlers["/hold"] = hold
        held = [request(edge, number, "/hold") for number in range(limit)]
        until(lambda: edge.seen.count("/hold") == limit, "all clients within the limit are served")
        waiting = [request(edge, limit + number, "/more") for number in range(3)]
        until(lambda: sum(accept_queues(edge)) == len(waiting), "the others wait in the accept queues")
        released = time.monotonic()
        release.set()
        for wire in held:
            assert " 200 " in wire.head()[0]
        assert "/more" not in edge.seen or time.monotonic() - released >= 1, "only idle connections make room"
        for wire in held:
            wire.close()
        for wire in waiting:
            assert " 200 " in wire.head()[0]


@pytest.mark.timing
def test_idle_connections_of_other_workers_make_room(tmp_path):
    with node_with(tmp_path, 16, "--listen.maxConnections", "2") as edge:
        for number in range(4):
            assert " 200 " in request(edge, number).head()[0]
