"""In-place upgrades through node.upgradeSocket, by a process that the node did not start."""

import contextlib
import copy
import os
import socket
import struct

import pytest

from support.api import backend, documents, route
from support.client import Load
from support.upgrade import TunnelOrigin, echoes, open_tunnel
from support.wait import SLOW, until

FAILED, CHECKED, END = 6, 2, 20


@pytest.fixture
def start(make_cluster):
    """start(*flags): the first call starts a node, and later ones a further process with its settings."""
    cluster = make_cluster(1, workers=1)
    node, others = cluster[0], []
    node.end()
    path = node.socket + ".upgrade"

    def run(*flags):
        process = node
        if node.is_running() or others:
            process = copy.copy(node)
            process.process, process.log_path = None, f"{node.log_path}-{len(others)}"
            others.append(process)
        process.upgrade_socket = path
        return process.start(extra=["--node.upgradeSocket", path, "--node.drainDelay", "1h", *flags])

    yield run
    for process in others:
        process.end()
    with contextlib.suppress(FileNotFoundError):
        os.unlink(path)


def wait_log(process, text):
    until(lambda: text in process.log(), f"the log has {text!r}", 30)


def test_processes_replace_each_other(start, make_origin):
    first = start().wait_ready()
    assert os.stat(first.upgrade_socket).st_mode & 0o777 == 0o600
    with TunnelOrigin() as origin:
        first.api.apply(documents(backend("web", make_origin("web").address), route("web", "web.test", "web"),
                                  backend("ws", origin.address), route("ws", "ws.test", "ws")))
        with Load([first.http_port], "web.test", clients=1, pause=0.01, keep_alive=False) as load:
            refused = start("--node.dataDir", first.data + "-other")
            assert refused.wait_exit() == 69 and "needs a restart" in refused.log()

            os.utime(first.upgrade_socket, (1, 1))
            with open_tunnel(first.http_port) as tunnel:
                second = start()
                wait_log(second, "why=")
                assert os.stat(first.upgrade_socket).st_mtime > 1
                second.api.apply(route("new", "new.test", "web"))
                assert second.get("new.test").status == 200

                second.terminate()  # as when its pod is deleted
                until(lambda: not second.api.is_ready(), "the second process drains")
                third = start()
                assert second.wait_exit() == 0
                third.wait_ready()
                assert echoes(tunnel)
        assert load.sent > 0 and not load.lost, load.lost
    assert third.get("new.test").status == 200

    # A container runtime would restart the first process, so it stays as long as a node is running.
    assert first.is_running() and "old process finished" not in first.log()
    third.kill()
    assert first.wait_exit() == 0
    assert start().wait_ready().get("new.test").status == 200


def test_node_resumes_after_a_process_vanishes(start):
    node = start("--node.drainDelay", "0s").wait_ready()
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as channel:
        channel.settimeout(10 * SLOW)
        channel.connect(node.upgrade_socket)
        message = channel.recv(1024)
        channel.send(struct.pack("I", CHECKED) + message[4:])
        while struct.unpack_from("I", channel.recv(1024))[0] != END:  # the node has paused its store
            pass
    until(lambda: node.api.metric("skein_upgrade_failures_total") == 1, "the node resumes")
    node.api.apply(backend("after", "127.0.0.1:9"))

    # A node that stops tells the new process, which it cannot kill, not to continue.
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as channel:
        channel.settimeout(10 * SLOW)
        channel.connect(node.upgrade_socket)
        channel.recv(1024)
        node.stop()
        assert struct.unpack_from("I", channel.recv(1024))[0] == FAILED


def test_process_waits_for_a_node_that_cannot_hand_over(start):
    joining = start("--cluster.join", "127.0.0.1:9", "--node.joinWait", "1h")
    wait_log(joining, "waiting for the cluster")
    waiting = start()
    wait_log(waiting, "waiting for the running node")
    joining.stop()
    wait_log(waiting, "why=")


def test_a_file_at_the_path_is_kept(start, tmp_path):
    path = tmp_path / "f"
    path.write_text("mine")
    node = start("--node.upgradeSocket", str(path))
    assert node.wait_exit() == 70 and "node.upgradeSocket: cannot use" in node.log()
    assert path.read_text() == "mine"
