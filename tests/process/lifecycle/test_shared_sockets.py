"""A closed socket leaves the worker's epoll set, even while another process holds a copy of it.

A process that the node spawns holds such copies until its exec. An event of a socket that stayed
in the set would point to freed memory.
"""

import contextlib
import re
import socket
from pathlib import Path

import pytest

from support.api import backend, route, tcp_route
from support.cluster import Cluster
from support.ports import free_port
from support.segments import sockets_of
from support.upgrade import TunnelOrigin, open_tunnel
from support.wait import SLOW, until


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with contextlib.ExitStack() as stack:
        cluster = Cluster(tmp_path_factory.mktemp("shared"), 1)
        stack.callback(cluster.stop)
        cluster.start()
        node = cluster[0]
        node.ports = {name: free_port() for name in ("tcp", "Https", "Http")}
        listeners = [{"kind": "Listener", "metadata": {"name": protocol.lower() + "-extra"},
                      "spec": {"port": node.ports[protocol], "protocol": protocol, "proxyProtocol": protocol == "Http"}}
                     for protocol in ("Https", "Http")]
        settings = {"kind": "Settings", "metadata": {"name": "default"},
                    "spec": {"timeouts": {"clientHeader": "5m", "tlsInspect": "1m"}}}
        node.api.apply({"items": [settings, *listeners, backend("ws", stack.enter_context(TunnelOrigin()).address),
                                  route("ws", "ws.test", "ws"), tcp_route("ws", node.ports["tcp"], "ws")]})
        node.api.list("listeners")  # a read makes the node activate what it has received
        yield node


def send(address, data):
    sock = socket.create_connection(address, 10 * SLOW)
    sock.sendall(data)
    return sock


def registered(pid):
    """Returns the inodes in all epoll sets of the process."""
    inodes = set()
    for path in Path(f"/proc/{pid}/fdinfo").iterdir():
        with contextlib.suppress(FileNotFoundError):
            inodes |= {int(inode, 16) for inode in re.findall(r"^tfd:.* ino:(\w+)", path.read_text(), re.M)}
    return inodes


def connections(ports):
    """Returns the inodes of the established connections from or to one of the ports."""
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    return {int(row[9]) for row in rows if row[3] == "01" and any(int(end[-4:], 16) in ports for end in row[1:3])}


CASES = {
    "http head": (1, lambda node: send(("127.0.0.1", node.http_port), b"GET /")),
    "http tunnel": (2, lambda node: open_tunnel(node.http_port)),
    "tcp": (2, lambda node: open_tunnel(node.ports["tcp"], node.tcp_host)),
    "client hello": (1, lambda node: send((node.tcp_host, node.ports["Https"]), b"\x16\x03\x01")),
    "proxy header": (1, lambda node: send((node.tcp_host, node.ports["Http"]), b"PROXY TCP4 ")),
}


@pytest.mark.parametrize("case", CASES)
def test_a_closed_socket_leaves_the_epoll_set(node, case):
    count, connect = CASES[case]
    pid = node.process.pid
    origin = int(node.api.get("backends", "ws")["spec"]["endpoints"][0]["address"].rsplit(":", 1)[1])
    ports = {node.http_port, origin, *node.ports.values()}
    before = registered(pid)

    def watched():
        inodes = (registered(pid) - before) & connections(ports)
        return inodes if len(inodes) == count else None

    with contextlib.ExitStack() as stack:
        client = stack.enter_context(connect(node))
        inodes = until(watched, "the worker watches its sockets")
        copies = [stack.enter_context(copy) for copy in sockets_of(pid, {f"socket:[{inode}]" for inode in inodes})]
        assert len(copies) == count
        for copy in copies:
            with contextlib.suppress(OSError):  # the end of the first socket can close the second
                copy.shutdown(socket.SHUT_RDWR)
        client.close()
        until(lambda: not inodes & registered(pid), "the closed sockets have left the epoll set", 5)
        assert node.get("unknown.test").status in (404, 503), "a node that has crashed has no epoll set either"
