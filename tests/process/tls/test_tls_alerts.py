"""An endpoint can make a node produce many TLS alerts at once. That ends at most its own connection."""

import contextlib
import hmac
import socket
import ssl
import struct

import pytest
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from support.api import backend, documents, route, tcp_route
from support.pki import Pki, server_context
from support.ports import free_port
from support.size import sized
from support.wait import SLOW

HANDSHAKE = 22
HELLO_REQUEST = bytes(4)


class Tls12Endpoint:
    """Accepts one TLS 1.2 connection, and then encrypts records itself, which the ssl module cannot do."""

    def __init__(self, sock, leaf, key_log):
        context = server_context(leaf, ssl.TLSVersion.TLSv1_2)
        context.set_ciphers("ECDHE-ECDSA-AES128-GCM-SHA256")
        context.keylog_filename = str(key_log)
        incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        tls, sent = context.wrap_bio(incoming, outgoing, server_side=True), b""
        while tls.version() is None:
            assert incoming.write(sock.recv(65536)), "the node has closed the connection"
            with contextlib.suppress(ssl.SSLWantReadError):
                tls.do_handshake()
            flight = outgoing.read()
            sock.sendall(flight)
            sent += flight
        client_random, secret = map(bytes.fromhex, key_log.read_text().split()[-2:])
        # RFC 5246, sections 5 and 6.3: both keys, then both salts.
        seed = chained = b"key expansion" + sent[11:43] + client_random
        block = b""
        while len(block) < 40:
            chained = hmac.digest(secret, chained, "sha256")
            block += hmac.digest(secret, chained + seed, "sha256")
        self.cipher, self.salt, self.sequence = AESGCM(block[16:32]), block[36:40], 0

    def record(self, kind, content):
        self.sequence += 1
        number = struct.pack(">Q", self.sequence)
        head = struct.pack(">BH", kind, 0x0303)
        body = number + self.cipher.encrypt(self.salt + number, content,
                                            number + head + struct.pack(">H", len(content)))
        return head + struct.pack(">H", len(body)) + body


@pytest.mark.parametrize("kind", ["tcp", "http"])
def test_renegotiation_requests_of_an_endpoint_that_does_not_read(make_cluster, tmp_path, kind):
    """The node refuses each HelloRequest of 4 bytes with an alert of 31 bytes."""
    node, leaf, port = make_cluster(1, workers=1).start()[0], Pki(tmp_path).leaf("origin.test"), free_port()
    with socket.socket() as listener:
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 256)  # keeps the node's send buffer small
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2048)
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        listener.settimeout(10 * SLOW)
        node.api.apply(documents(
            backend("b", f"127.0.0.1:{listener.getsockname()[1]}", healthCheck={"type": "None"},
                    passiveCheck={"failures": 100}, tls={"enabled": True, "verify": "Skip"}),
            tcp_route("t", port, "b"), route("r", "a.test", "b", retries={"attempts": 0}),
            route("alive", "alive.test", respond={"status": 204})))
        node.api.list("tcproutes")  # a read makes the node activate what it has received
        address = (node.tcp_host, port) if kind == "tcp" else ("127.0.0.1", node.http_port)
        # The first record fills the socket to a different level each time.
        for first in range(1, 2000, sized(1000, 500)):
            with socket.create_connection(address, 10 * SLOW) as client:
                client.sendall(b"GET / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n")
                with listener.accept()[0] as server:
                    server.settimeout(10 * SLOW)
                    endpoint = Tls12Endpoint(server, leaf, tmp_path / "keys")
                    assert server.recv(1), "the request arrives after the handshake"
                    with contextlib.suppress(ConnectionError):
                        for count in [first] + [3100] * 10:
                            server.sendall(endpoint.record(HANDSHAKE, HELLO_REQUEST * count))
                            assert node.get("alive.test").status == 204
                    with contextlib.suppress(ConnectionError), client.makefile("rb") as reader:
                        assert reader.read()[:12] == (b"" if kind == "tcp" else b"HTTP/1.1 502")
            assert node.get("alive.test").status == 204
