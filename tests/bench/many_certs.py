#!/usr/bin/python3
"""Many certificates on one node: what an apply of hundreds holds up, how long a start takes, what
memory they cost, and what the first handshake of a cold one costs beside a warm one.

    tests/bench/many_certs.py             # 10,000 certificates with as many hosts
    tests/bench/many_certs.py 2000 --kind rsa

It is run by hand: times are those of this machine. What must hold anywhere is counted in
tests/process/tls/test_certificates.py and in the unit tests. Needs python3-cryptography.
"""

import argparse
import datetime
import os
import socket
import ssl
import statistics
import sys
import tempfile
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from cryptography import x509  # noqa: E402
from cryptography.hazmat.primitives import hashes, serialization  # noqa: E402
from cryptography.hazmat.primitives.asymmetric import ec, rsa  # noqa: E402
from cryptography.x509.oid import NameOID  # noqa: E402

from support.api import backend, documents, route  # noqa: E402
from support.cluster import Node, make_key  # noqa: E402
from support.ports import free_port  # noqa: E402

KEYS = 50  # making RSA keys is slow; certificates share these
BATCH = 500
HANDSHAKES = 300


def pem(certificate):
    return certificate.public_bytes(serialization.Encoding.PEM).decode()


def named(name):
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])


class Authority:
    """A root and what stands between it and the leaves."""

    def __init__(self, kind):
        self.kind = kind
        self.root_key, self.key = self.make_key(), self.make_key()
        root = self.sign(named("bench root"), self.root_key, named("bench root"), self.root_key)
        del root
        self.middle = self.sign(named("bench middle"), self.key, named("bench root"),
                                self.root_key, ca=True)
        self.keys = [self.make_key() for _ in range(KEYS)]
        self.texts = [key.private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8,
            serialization.NoEncryption()).decode() for key in self.keys]

    def make_key(self):
        if self.kind == "rsa":
            return rsa.generate_private_key(public_exponent=65537, key_size=2048)
        return ec.generate_private_key(ec.SECP256R1())

    @staticmethod
    def sign(subject, key, issuer, issuer_key, host=None, ca=False):
        now = datetime.datetime.utcnow()
        builder = (x509.CertificateBuilder().subject_name(subject).issuer_name(issuer)
                   .public_key(key.public_key()).serial_number(x509.random_serial_number())
                   .not_valid_before(now - datetime.timedelta(days=1))
                   .not_valid_after(now + datetime.timedelta(days=30))
                   .add_extension(x509.BasicConstraints(ca=ca, path_length=None), critical=True))
        if host is not None:
            builder = builder.add_extension(
                x509.SubjectAlternativeName([x509.DNSName(host)]), critical=False)
        return builder.sign(issuer_key, hashes.SHA256())

    def certificate(self, name, host, idx):
        leaf = self.sign(named(host), self.keys[idx % KEYS], self.middle.subject, self.key, host)
        return {"kind": "Certificate", "metadata": {"name": name},
                "spec": {"chain": pem(leaf) + pem(self.middle), "key": self.texts[idx % KEYS]}}


class Pulse:
    """Asks a node how it is, all the time: the slowest answer is what something held up its loop."""

    def __init__(self, node):
        self.node, self.worst, self.stopping = node, 0.0, False
        self.thread = threading.Thread(target=self.run)

    def run(self):
        with socket.create_connection(("127.0.0.1", self.node.admin_port), timeout=60) as sock:
            while not self.stopping:
                begin = time.monotonic()
                sock.sendall(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n")
                sock.recv(4096)
                self.worst = max(self.worst, time.monotonic() - begin)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.stopping = True
        self.thread.join()


def resident_mb(node):
    with open(f"/proc/{node.process.pid}/statm", encoding="ascii") as file:
        return int(file.read().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 1e6


def handshakes(port, hosts):
    """Milliseconds each: without a session, and nobody checks the certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    times = []
    for host in hosts:
        with socket.create_connection(("127.0.0.1", port), timeout=30) as plain:
            begin = time.monotonic()
            with context.wrap_socket(plain, server_hostname=host) as sock:
                names = sock.getpeercert(binary_form=True)
            times.append((time.monotonic() - begin) * 1e3)
            assert host.encode() in names, f"{host} is shown another certificate"
    return times


def told(times):
    return f"median {statistics.median(times):.2f} ms, slowest {max(times):.2f} ms"


def measure(folder, count, kind):
    authority = Authority(kind)
    node = Node(folder, "n", make_key(os.path.join(folder, "key")), workers=1)
    port = free_port()
    extra = ["--listen.https", f"127.0.0.1:{port}"]
    node.start(extra=extra)
    node.wait_ready()
    node.api.apply(documents(backend("b", "127.0.0.1:9")))
    print(f"empty: {resident_mb(node):.1f} MB")
    spent, worst = [], []
    for begin in range(0, count, BATCH):
        some = range(begin, min(begin + BATCH, count))
        objects = [authority.certificate(f"c{i}", f"h{i}.test", i) for i in some]
        objects += [route(f"r{i}", f"h{i}.test", "b", tls={"termination": "Edge"}) for i in some]
        text = documents(*objects)
        with Pulse(node) as pulse:
            start = time.monotonic()
            node.api.call("POST", "/v1/apply", text, timeout=120, expect=200)
            spent.append(time.monotonic() - start)
        worst.append(pulse.worst)
    print(f"applies of {BATCH} certificates and routes: median {statistics.median(spent):.2f} s; "
          f"slowest answer meanwhile: median {statistics.median(worst) * 1e3:.0f} ms, "
          f"worst {max(worst) * 1e3:.0f} ms")
    print(f"with {count} certificates: {resident_mb(node):.1f} MB")
    node.stop()
    start = time.monotonic()
    node.start(extra=extra)
    node.wait_ready(timeout=120)
    print(f"restart to ready: {time.monotonic() - start:.2f} s, {resident_mb(node):.1f} MB")
    hosts = [f"h{i}.test" for i in range(min(count, HANDSHAKES))]
    print(f"handshakes, cold: {told(handshakes(port, hosts))}")
    print(f"handshakes, warm: {told(handshakes(port, hosts))}")
    wild = authority.certificate("wild", "*.else.test", 0)
    node.api.apply(documents(wild, route("e", "e.else.test", "b", tls={"termination": "Edge"})))
    with Pulse(node) as pulse:
        start = time.monotonic()
        node.api.apply(documents(authority.certificate("wild", "*.else.test", 1)))
        spent = time.monotonic() - start
    print(f"a wildcard of one host changes: {spent * 1e3:.1f} ms, slowest answer meanwhile "
          f"{pulse.worst * 1e3:.1f} ms")
    node.stop()


def main():
    parser = argparse.ArgumentParser(description=__doc__.split("\n\n", maxsplit=1)[0])
    parser.add_argument("count", nargs="?", type=int, default=10000)
    parser.add_argument("--kind", choices=("ec", "rsa"), default="ec")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="skein-certs-") as folder:
        measure(folder, options.count, options.kind)


if __name__ == "__main__":
    main()
