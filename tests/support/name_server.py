"""A scripted name server on 127.0.0.53, over UDP and TCP. Use it in a private network namespace."""

import contextlib
import dataclasses
import ipaddress
import socket
import socketserver
import struct
import threading
from typing import Any, Optional, Union

A, NS, CNAME, SOA, AAAA, SRV = 1, 2, 5, 6, 28, 33
FORMERR, SERVFAIL, NXDOMAIN, NOTIMP, REFUSED = 1, 2, 3, 4, 5
RECURSIVE, TRUNCATED = 0x8180, 0x0200


def encode(name: str) -> bytes:
    return b"".join(bytes([len(label)]) + label.encode() for label in name.split(".") if label) + b"\0"


def record(kind: int, data: bytes, owner: str = "", ttl: int = 1) -> bytes:
    """The default owner is the name in the question."""
    return (encode(owner) if owner else b"\xc0\x0c") + struct.pack(">HHIH", kind, 1, ttl, len(data)) + data


def address(text: str, owner: str = "", ttl: int = 1) -> bytes:
    return record(AAAA if ":" in text else A, ipaddress.ip_address(text).packed, owner, ttl)


def service(target: str, port: int) -> bytes:
    return record(SRV, struct.pack(">3H", 0, 0, port) + encode(target))


ZONE = record(SOA, encode("ns.test") + encode("root.test") + struct.pack(">5I", 1, 1, 1, 1, 1), "test")


@dataclasses.dataclass
class Reply:
    """The response to one question."""

    answers: list[bytes] = dataclasses.field(default_factory=list)
    authority: list[bytes] = dataclasses.field(default_factory=list)
    flags: int = RECURSIVE
    is_silent: bool = False
    cut: int = 0  # bytes that are missing at the end
    over_tcp: Optional["Reply"] = None  # None: the server closes a TCP connection without a response


def error(code: int) -> Reply:
    return Reply(flags=RECURSIVE | code)


class _TcpServer(socketserver.ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True


class NameServer:
    """A name that is not in the script gets NXDOMAIN, and a type that is not gets an empty answer."""

    def __init__(self, host: str = "127.0.0.53", port: int = 53) -> None:
        self.script: dict[str, dict[int, Reply]] = {}
        self.questions: list[str] = []
        # Replies that are used once each, for queries with the AD flag. glibc sets it with `options trust-ad`.
        self.once_for_glibc: dict[tuple[str, int], Reply] = {}
        self.servers = [socketserver.UDPServer((host, port), self._on_datagram),
                        _TcpServer((host, port), self._on_connection)]
        for server in self.servers:
            threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()

    def close(self) -> None:
        for server in self.servers:
            server.shutdown()
            server.server_close()

    def serve(self, name: str, *addresses: str, **replies: Union[Reply, list[bytes]]) -> None:
        """Replaces all records of a name. The keywords are a, aaaa and srv."""
        types = {AAAA if ":" in one else A: Reply([address(one)]) for one in addresses}
        for key, reply in replies.items():
            types[{"a": A, "aaaa": AAAA, "srv": SRV}[key]] = reply if isinstance(reply, Reply) else Reply(reply)
        self.script[name] = types

    def fail(self, name: str, reply: Reply) -> None:
        self.serve(name, a=reply, aaaa=reply, srv=reply)

    def _respond(self, request: bytes, is_tcp: bool) -> bytes:
        labels, at = [], 12
        while request[at]:
            labels.append(request[at + 1:at + 1 + request[at]].decode().lower())
            at += 1 + request[at]
        name = ".".join(labels)
        self.questions.append(name)
        types = self.script.get(name)
        reply: Optional[Reply] = Reply(authority=[ZONE], flags=RECURSIVE | (NXDOMAIN if types is None else 0))
        kind = int.from_bytes(request[at + 1:at + 3], "big")
        reply = (types or {}).get(kind, reply)
        if request[3] & 0x20:
            reply = self.once_for_glibc.pop((name, kind), reply)
        if is_tcp and reply is not None and reply.flags & TRUNCATED:
            reply = reply.over_tcp
        if reply is None or reply.is_silent:
            return b""
        head = request[:2] + struct.pack(">5H", reply.flags, 1, len(reply.answers), len(reply.authority), 0)
        message = head + request[12:at + 5] + b"".join(reply.answers + reply.authority)
        return message[:len(message) - reply.cut]

    def _on_datagram(self, request: Any, client: Any, _server: Any) -> Any:
        if response := self._respond(request[0], False):
            request[1].sendto(response, client)

    def _on_connection(self, sock: Any, _client: Any, _server: Any) -> Any:
        with contextlib.suppress(OSError):
            while size := int.from_bytes(sock.recv(2, socket.MSG_WAITALL), "big"):
                response = self._respond(sock.recv(size, socket.MSG_WAITALL), True)
                if not response:
                    return
                sock.sendall(len(response).to_bytes(2, "big") + response)
