"""A worker serves the established connections of a batch before it works on TLS handshakes.

The node is stopped while the messages arrive, so that they all fall into one batch.
"""

import contextlib
import json
import socket
import ssl

from support.ports import free_port
from support.segments import Queues
from support.threads import stopped
from support.wait import SLOW, until


def request(path):
    return f"GET {path} HTTP/1.1\r\nHost: a.test\r\n\r\n".encode()


def begin_handshake(sock, path):
    """Returns the client's last flight and a request, without sending them."""
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    tls = ssl._create_unverified_context().wrap_bio(incoming, outgoing, server_hostname="a.test")
    while True:
        try:
            tls.do_handshake()
            break
        except ssl.SSLWantReadError:
            sock.sendall(outgoing.read())
            data = sock.recv(65536)
            assert data, "the node has closed the connection"
            incoming.write(data)
    tls.write(request(path))
    return outgoing.read()


def test_an_established_connection_overtakes_a_handshake(make_cluster, tmp_path):
    node, port, log = make_cluster(1, workers=1)[0], free_port(), tmp_path / "access.log"
    node.start(extra=["--listen.https", f"127.0.0.1:{port}", "--log.access", str(log)])
    node.wait_ready()
    spec = {"host": "a.test", "respond": {"body": "ok"}, "tls": {"termination": "Edge", "insecure": "Allow"}}
    node.api.apply({"items": [{"kind": "Route", "metadata": {"name": "a"}, "spec": spec}]})
    assert node.get("a.test").status == 200

    def paths():
        lines = [line for line in log.read_text().splitlines(keepends=True) if line.endswith("\n")]
        return [path for line in lines if (path := json.loads(line).get("path")) in ("/new", "/established")]

    with (socket.create_connection(("127.0.0.1", port), 10 * SLOW) as new,
          socket.create_connection(("127.0.0.1", node.http_port), 10 * SLOW) as established,
          contextlib.closing(Queues()) as queues):
        flight = begin_handshake(new, "/new")
        established.sendall(request("/"))
        assert established.recv(65536).startswith(b"HTTP/1.1 200")
        until(lambda: log.read_text().count("\n") >= 2, "the worker has finished its turn")
        with stopped(node.process):
            for sock, data in ((new, flight), (established, request("/established"))):
                sock.sendall(data)
                until(lambda sock=sock: queues.unread(sock.getpeername(), sock.getsockname()), "the data has arrived")
        until(lambda: len(paths()) == 2, "both requests are logged")
    assert paths() == ["/established", "/new"]
