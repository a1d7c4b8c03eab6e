"""A stopping node serves the clients whose TCP handshake is in progress."""

import ctypes
import select
import socket
import struct

from support.threads import frozen_thread, step_loop
from support.wait import SLOW, until

SO_ATTACH_FILTER, SO_DETACH_FILTER = 26, 27
DROP_ALL = ctypes.create_string_buffer(struct.pack("HBBI", 0x06, 0, 0, 0))


def is_refused(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) != 0


def test_a_handshake_in_progress_outlives_the_refusal_of_new_clients(make_cluster):
    """The control thread stays frozen from the end of the turn in which it begins to refuse."""
    node = make_cluster(1).start()[0]

    def refuses_after_a_step():
        step_loop(node.process.pid)
        return is_refused(node.http_port)

    with socket.socket() as slow, frozen_thread(node.process.pid):
        slow.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, struct.pack("HP", 1, ctypes.addressof(DROP_ALL)))
        slow.setblocking(False)
        slow.connect_ex(("127.0.0.1", node.http_port))  # the SYN-ACK is dropped
        node.terminate()
        until(refuses_after_a_step, "new clients are refused", pause=0)
        slow.setsockopt(socket.SOL_SOCKET, SO_DETACH_FILTER, 0)
        assert select.select([], [slow], [], 30 * SLOW)[1]
        slow.settimeout(10 * SLOW)
        slow.sendall(b"GET / HTTP/1.1\r\nHost: a.test\r\n\r\n")
        assert slow.recv(12) == b"HTTP/1.1 404"
    node.check_end()
