"""A stopping node serves the clients whose TCP handshake is in progress."""

import ctypes
import select
import signal
import socket
import struct

from support.wait import SLOW, until

SO_ATTACH_FILTER, SO_DETACH_FILTER = 26, 27
DROP_ALL = ctypes.create_string_buffer(struct.pack("HBBI", 0x06, 0, 0, 0))


def is_refused(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) != 0


def request_across_shutdown(node):
    """Returns the response, or None if the listener closed before the test could pause the node."""
    with socket.socket() as slow:
        slow.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, struct.pack("HP", 1, ctypes.addressof(DROP_ALL)))
        slow.setblocking(False)
        slow.connect_ex(("127.0.0.1", node.http_port))  # the SYN-ACK is dropped
        node.terminate()
        until(lambda: is_refused(node.http_port), "new clients are refused")
        node.process.send_signal(signal.SIGSTOP)
        try:
            slow.setsockopt(socket.SOL_SOCKET, SO_DETACH_FILTER, 0)
            assert select.select([], [slow], [], 30 * SLOW)[1]
            if slow.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
                return None
            slow.settimeout(10 * SLOW)
            slow.sendall(b"GET / HTTP/1.1\r\nHost: a.test\r\n\r\n")
        finally:
            node.process.send_signal(signal.SIGCONT)
        return slow.recv(12)


def test_a_handshake_in_progress_outlives_the_refusal_of_new_clients(make_cluster):
    for _ in range(5):
        node = make_cluster(1).start()[0]
        response = request_across_shutdown(node)
        node.check_end()
        if response is not None:
            break
    assert response == b"HTTP/1.1 404"
