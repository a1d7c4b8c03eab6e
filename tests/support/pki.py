"""Authorities and certificates for tests, and origins that speak TLS with them."""

import os
import socket
import ssl
import subprocess
import threading
import time
from datetime import datetime, timedelta, timezone
from ipaddress import ip_address
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from support.proxy_driver import Script
from support.wait import SLOW

PAST = ("20200101000000Z", "20200201000000Z")
_USAGES = {"serverAuth": x509.OID_SERVER_AUTH, "clientAuth": x509.OID_CLIENT_AUTH}
_SIGNING = x509.KeyUsage(
    key_cert_sign=True, crl_sign=True, digital_signature=False, content_commitment=False, key_encipherment=False,
    data_encipherment=False, key_agreement=False, encipher_only=False, decipher_only=False)


class Leaf:
    """Paths of a chain and its key."""

    def __init__(self, cert, key):
        self.cert = cert
        self.key = key


class Pki:
    """Certificates in a folder; each is made once."""

    def __init__(self, folder):
        self.folder = str(folder)
        self.made = {}
        self.serial = 1000
        self._signers = {}

    def _issue(self, label, name, period, extensions, signer=None, kind="ec"):
        """extensions: pairs of a value and whether it is critical. Without a signer, the result is a root CA."""
        key = rsa.generate_private_key(65537, 2048) if kind == "rsa" else ec.generate_private_key(ec.SECP256R1())
        subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
        issuer, issuer_key = self._signers[signer] if signer else (subject, key)
        self.serial += bool(signer)
        builder = x509.CertificateBuilder(issuer, subject, key.public_key(),
                                          self.serial if signer else x509.random_serial_number(), *period)
        for extension in (*extensions, (x509.BasicConstraints(not signer, None), not signer),
                          (x509.SubjectKeyIdentifier.from_public_key(key.public_key()), False),
                          (x509.AuthorityKeyIdentifier.from_issuer_public_key(issuer_key.public_key()), False)):
            builder = builder.add_extension(*extension)
        made = Leaf(*(os.path.join(self.folder, f"{label}.{what}.pem") for what in ("cert", "key")))
        Path(made.cert).write_bytes(builder.sign(issuer_key, hashes.SHA256()).public_bytes(Encoding.PEM))
        Path(made.key).touch(0o600)
        Path(made.key).write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
        self.made[label], self._signers[made] = made, (subject, key)
        return made

    def authority(self, name="good"):
        label = f"ca-{name}"
        return self.made.get(label) or self._issue(label, f"test {name}", _next_days(30), [(_SIGNING, True)])

    def leaf(self, *names, ca="good", label=None, kind="ec", span=None, usage="serverAuth"):
        """Signed by an authority; names may be DNS names or IP addresses. span: (from, to)."""
        label = label or f"{ca}-{kind}-{names[0]}".replace("*", "any")
        if label in self.made:
            return self.made[label]
        period = [datetime.strptime(one, "%Y%m%d%H%M%SZ") for one in span] if span else _next_days(20)
        alternatives = [x509.IPAddress(ip_address(name)) if ":" in name or name.replace(".", "").isdigit()
                        else x509.DNSName(name) for name in names]
        extensions = [(x509.SubjectAlternativeName(alternatives), False),
                      (x509.ExtendedKeyUsage([_USAGES[usage]]), False)]
        return self._issue(label, names[0], period, extensions, self.authority(ca), kind)

    def self_signed(self, name):
        label, names = f"self-{name}", x509.SubjectAlternativeName([x509.DNSName(name)])
        return self.made.get(label) or self._issue(label, name, _next_days(9), [(names, False)])


def _next_days(count):
    """Starts a second early, because verifiers read a coarser clock."""
    start = datetime.now(timezone.utc).replace(tzinfo=None) - timedelta(seconds=1)
    return start, start + timedelta(days=count)


def server_context(leaf, version=None, client_ca=None):
    """For an origin. version: the only one; client_ca: it demands a certificate of this one."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(leaf.cert, leaf.key)
    if version is not None:
        context.minimum_version = context.maximum_version = version
    if client_ca is not None:
        context.load_verify_locations(client_ca.cert)
        context.verify_mode = ssl.CERT_REQUIRED
    return context


class TlsScript(Script):
    """A Script whose connections speak TLS. `connections` keeps what each handshake came to:
    (server name, resumed, version, client's certificate), `failed` the errors of others."""

    def __init__(self, context, handler=None, raw_first=None, **options):
        """raw_first(socket): before the handshake, such as to read a PROXY header."""
        self.context = context
        self.raw_first = raw_first
        self.connections = []
        self.failed = []
        self.names = threading.local()
        context.sni_callback = self._on_name
        self.tls_handler = handler or self._serve
        super().__init__(self._secure, **options)

    def _on_name(self, sock, name, context):
        del sock, context
        self.names.value = name

    def _secure(self, wire, number):
        if self.raw_first is not None:
            self.raw_first(wire.sock)
        self.names.value = None
        try:
            wire.sock = self.context.wrap_socket(wire.sock, server_side=True)
        except (ssl.SSLError, OSError) as error:
            self.failed.append(error)
            raise ConnectionError("no handshake") from error
        sock = wire.sock
        self.connections.append((self.names.value, sock.session_reused, sock.version(),
                                 sock.getpeercert()))
        self.tls_handler(wire, number)


def close_notify(wire):
    """End this direction properly; what the other side says to it is not waited for."""
    try:
        wire.sock.settimeout(2)
        wire.sock.unwrap()
    except (ssl.SSLError, OSError):
        pass


_NGINX = """
{user}
daemon off;
master_process off;
pid nginx.pid;
error_log error.log;
events {{ worker_connections 1024; }}
http {{
    log_format own '$connection $connection_requests $ssl_session_reused $ssl_protocol';
    access_log connections.log own;
    client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp;
    uwsgi_temp_path tmp; scgi_temp_path tmp;
    client_max_body_size 64m;
    keepalive_requests 1000000;
    server {{
        listen 127.0.0.1:{port} ssl;
        ssl_certificate {cert};
        ssl_certificate_key {key};
        ssl_protocols {protocols};
        ssl_session_tickets on;
        ssl_session_cache shared:t:1m;
        root html;
        default_type text/plain;
        location / {{ try_files $uri /index.html =404; }}
    }}
}}
"""


class TlsNginx:
    """A real nginx that speaks TLS; connections() tells of each request by what it came."""

    def __init__(self, folder, leaf, port, files, protocols="TLSv1.2 TLSv1.3"):
        self.folder = os.path.join(str(folder), f"nginx-{port}")
        self.port = port
        self.address = f"127.0.0.1:{port}"
        os.makedirs(os.path.join(self.folder, "html"))
        os.makedirs(os.path.join(self.folder, "tmp"))
        for name, content in files.items():
            with open(os.path.join(self.folder, "html", name), "wb") as file:
                file.write(content)
        user = "user root;" if os.getuid() == 0 else ""
        with open(os.path.join(self.folder, "nginx.conf"), "w", encoding="ascii") as file:
            file.write(_NGINX.format(user=user, port=port, cert=leaf.cert, key=leaf.key,
                                     protocols=protocols))
        with open(os.path.join(self.folder, "error.log"), "ab") as log:
            self.process = subprocess.Popen(
                ["/usr/sbin/nginx", "-p", self.folder, "-e", "error.log", "-c", "nginx.conf"],
                stdout=log, stderr=log, stdin=subprocess.DEVNULL)
        deadline = time.monotonic() + 10 * SLOW
        while True:
            try:
                socket.create_connection(("127.0.0.1", port), timeout=1).close()
                return
            except OSError:
                assert self.process.poll() is None and time.monotonic() < deadline, self.errors()
                time.sleep(0.02)

    def errors(self):
        with open(os.path.join(self.folder, "error.log"), encoding="utf-8") as file:
            return file.read()

    def connections(self):
        """[(connection, number of the request on it, resumed, protocol)]"""
        with open(os.path.join(self.folder, "connections.log"), encoding="ascii") as file:
            rows = [line.split() for line in file]
        return [(row[0], int(row[1]), row[2] == "r", row[3]) for row in rows]

    def close(self):
        self.process.terminate()
        self.process.wait(10)
