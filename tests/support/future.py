"""Runs nodes with objects as a later version would have stored them."""

import base64
import contextlib
import hashlib
import hmac
import os
import socket
import ssl
import struct
import subprocess
from collections.abc import Callable, Sequence

from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from support import client, stored_rows
from support.api import documents
from support.cluster import BIN, SKEIND, Node
from support.ports import free_port
from support.wait import SLOW

KINDS = {"Namespace": 1, "Route": 2, "Backend": 3, "Endpoint": 4, "Settings": 5, "Node": 6, "TcpRoute": 7,
         "Certificate": 8, "Shard": 9, "Token": 11, "Listener": 12, "UdpRoute": 14, "Policy": 15}  # proto/kinds.c
METADATA, SPEC, STAMP, UNKNOWN = 1, 2, 13, 99
CONTENT = b"a restriction from the future"
_https_ports: dict[Node, int] = {}
Edit = Callable[[bytes], bytes]


def _varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + _varint(number >> 7)


def _read_varint(data: bytes, at: int) -> tuple[int, int]:
    if data[at] < 128:
        return data[at], at + 1
    rest, end = _read_varint(data, at + 1)
    return rest << 7 | data[at] & 127, end


def _field(number: int, value: int | bytes) -> bytes:
    if isinstance(value, int):
        return _varint(number << 3) + _varint(value)
    return _varint(number << 3 | 2) + _varint(len(value)) + value


def _append(message: bytes, path: tuple[int, ...], value: int | bytes) -> bytes:
    at = 0
    while len(path) > 1 and at < len(message):
        start = at
        key, at = _read_varint(message, at)
        size, at = _read_varint(message, at)
        end = at + size if key & 7 == 2 else at
        if key >> 3 == path[0]:
            return message[:start] + _field(path[0], _append(message[at:end], path[1:], value)) + message[end:]
        at = end
    return message + _field(path[0], value if len(path) == 1 else _append(b"", path[1:], value))


def field(*path: int, value: int | bytes = CONTENT) -> Edit:
    """Sets the field with this path of numbers. In a list, the path continues in the first element."""
    return lambda packed: _append(packed, path, value)


def stamp(version: str) -> Edit:
    """States the oldest version that can enforce the object."""
    return field(STAMP, value=version.encode())


def locked_out(kind: str, version: str, extent: str = "exact") -> Edit:
    """Stores the object as if it used a protective feature of that version."""
    command = [os.path.join(BIN, "unit", "lock_out"), kind, version, extent]
    return lambda packed: subprocess.check_output(command, input=packed)


def _cipher(node: Node) -> AESGCM:
    """Derives the key of node/control/cluster/row_seal.c."""
    with open(node.key, encoding="ascii") as file:
        key = base64.b64decode(next(line for line in file if line.startswith("skein-key-1:")).partition(":")[2])
    extracted = hmac.digest(bytes(32), key, hashlib.sha256)
    return AESGCM(hmac.digest(extracted, b"skein secret rows\x01", hashlib.sha256))


def read(node: Node, kind: str, name: str) -> bytes:
    """Returns the packed object, decrypted if necessary."""
    flags, value = stored_rows.read(node.data, KINDS[kind], name)
    if flags == 0:
        return value
    if value[0] == 15 << 3 | 2:
        size, at = _read_varint(value, 1)
        value = value[at:at + size]
    return _cipher(node).decrypt(value[5:17], value[17:], struct.pack(">H", KINDS[kind]) + name.encode())


def edit(node: Node, kind: str, name: str, *edits: Edit) -> None:
    """Edits an object. It must be either plaintext or entirely encrypted, as a Token is."""
    flags, value = stored_rows.read(node.data, KINDS[kind], name)
    packed = read(node, kind, name)
    for change in edits:
        packed = change(packed)
    if flags != 0:
        nonce, row = os.urandom(12), struct.pack(">H", KINDS[kind]) + name.encode()
        packed = value[:5] + nonce + _cipher(node).encrypt(nonce, packed, row)
    stored_rows.write(node.data, KINDS[kind], name, packed)


def cluster_wide(kind: str, name: str, **spec: object) -> dict:
    return {"kind": kind, "metadata": {"name": name}, "spec": spec}


def start(node: Node, join: Sequence[str] = (), program: str = SKEIND) -> Node:
    """Starts the node with an HTTPS listener and the label name=NAME."""
    node.program = program
    return node.start(join, ("--cluster.ownerJoin", "300ms", "--node.labels", f"name={node.name}",
                             "--listen.https", f"127.0.0.1:{_https_ports.setdefault(node, free_port())}"))


def https_port(node: Node) -> int:
    return _https_ports[node]


def seed(node: Node, objects: Sequence[dict], edits: Sequence[tuple]) -> Node:
    """Applies the objects, makes the edits (kind, id, edit, ...) on disk and restarts the node."""
    if not node.is_running():
        start(node).wait_ready()
    node.api.apply(documents(*objects), ack=None)
    node.end()
    for kind, name, *changes in edits:
        edit(node, kind, name, *changes)
    return start(node).wait_ready()


def https(node: Node, host: str, path: str = "/") -> int | None:
    """Returns the status, or None if the connection ends without one."""
    with contextlib.suppress(ssl.SSLError, ConnectionError), \
            socket.create_connection(("127.0.0.1", _https_ports[node]), 10 * SLOW) as plain, \
            ssl._create_unverified_context().wrap_socket(plain, server_hostname=host) as sock:
        sock.sendall(f"GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
        return int(sock.recv(4096)[9:12] or 0) or None
    return None


def is_open(node: Node, port: int) -> bool:
    """Returns whether the port of a TcpRoute leads to an HTTP origin."""
    with contextlib.suppress(ConnectionError):
        return client.request(port, "GET", "/", host=node.tcp_host).status == 200
    return False
