"""Certificates, CRLs and OCSP responses with exact times and subjects, and a node that serves them."""

import base64
import dataclasses
import datetime
import functools
import pathlib
import subprocess
from typing import Any, Optional, Sequence

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509 import ocsp

from support.api import backend, documents, route
from support.origin import Origin
from support.site import Site

DAY = 86400
PEM = serialization.Encoding.PEM


def _from_now(seconds: float) -> datetime.datetime:
    return datetime.datetime.now(datetime.timezone.utc).replace(tzinfo=None) + datetime.timedelta(seconds=seconds)


@dataclasses.dataclass
class Identity:
    """A certificate and its key. chain is PEM text without the root."""

    cert: Any
    key: Any
    pem: str
    key_pem: str
    chain: str

    def document(self, name: str = "web", **spec: Any) -> dict:
        return {"kind": "Certificate", "metadata": {"name": name},
                "spec": {"chain": self.chain, "key": self.key_pem, **spec}}


def issue(name: str, issuer: Optional[Identity] = None, *, ca: bool = False, key: Any = None,
          expires: float = 400 * DAY, subject: str = "", responder: bool = False,
          alt_names: Sequence[Any] = (), public: bool = False, extensions: Sequence[Any] = ()) -> Identity:
    """Without an issuer, the result is a root CA. subject is RFC 4514 text that replaces CN=name."""
    key = key or ec.generate_private_key(ec.SECP256R1())
    own = x509.Name.from_rfc4514_string(subject or f"CN={name}")
    builder = x509.CertificateBuilder(issuer.cert.subject if issuer else own, own, key.public_key(),
                                      x509.random_serial_number(), _from_now(-9 * DAY), _from_now(expires))
    builder = builder.add_extension(x509.BasicConstraints(ca or issuer is None, None), True)
    builder = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName(name), *alt_names]), False)
    # Python 3.13 verifies strictly by default, which requires the next three extensions.
    builder = builder.add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), False)
    if issuer:
        builder = builder.add_extension(
            x509.AuthorityKeyIdentifier.from_issuer_public_key(issuer.key.public_key()), False)
    if ca or issuer is None:
        builder = builder.add_extension(x509.KeyUsage(
            digital_signature=True, key_cert_sign=True, crl_sign=True, content_commitment=False, key_encipherment=False,
            data_encipherment=False, key_agreement=False, encipher_only=False, decipher_only=False), True)
    if public:  # an empty list of signed certificate timestamps
        timestamps = x509.UnrecognizedExtension(x509.ObjectIdentifier("1.3.6.1.4.1.11129.2.4.2"), b"\x04\x02\x00\x00")
        builder = builder.add_extension(timestamps, False)
    if responder:
        builder = builder.add_extension(x509.ExtendedKeyUsage([x509.OID_OCSP_SIGNING]), False)
    for extension in extensions:
        builder = builder.add_extension(extension, False)
    cert = builder.sign(issuer.key if issuer else key, hashes.SHA256())
    pem = cert.public_bytes(PEM).decode()
    key_pem = key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()).decode()
    return Identity(cert, key, pem, key_pem, pem + issuer.chain if issuer else "")


@functools.cache
def costly_key(bits: int = 4096) -> Any:
    """An RSA key, whose signatures take long. Generating it takes far longer, so tests share it."""
    return rsa.generate_private_key(65537, bits)


def crl(issuer: Identity, *revoked: Identity, expires: float = 30 * DAY, issued: float = -2 * DAY,
        number: Optional[int] = None, strangers: int = 0, extension: Any = None) -> str:
    """`strangers` adds that many entries for other certificates, with serial numbers of 16 bytes."""
    serials = [one.cert.serial_number for one in revoked] + [2**126 + i for i in range(strangers)]
    when = _from_now(-3 * DAY)
    builder = x509.CertificateRevocationListBuilder(
        issuer.cert.subject, _from_now(issued), _from_now(expires),
        revoked_certificates=[x509.RevokedCertificateBuilder(serial, when).build() for serial in serials])
    if number is not None:
        builder = builder.add_extension(x509.CRLNumber(number), False)
    if extension is not None:
        builder = builder.add_extension(extension, True)
    return builder.sign(issuer.key, hashes.SHA256()).public_bytes(PEM).decode()


def ocsp_response(leaf: Identity, issuer: Identity, signer: Identity, status: str = "GOOD",
                  expires: float = 5 * DAY) -> bytes:
    builder = ocsp.OCSPResponseBuilder().add_response(
        leaf.cert, issuer.cert, hashes.SHA1(), ocsp.OCSPCertStatus[status], _from_now(-2 * DAY), _from_now(expires),
        _from_now(-DAY) if status == "REVOKED" else None, None)
    builder = builder.responder_id(ocsp.OCSPResponderEncoding.HASH, signer.cert)
    if signer is not issuer:
        builder = builder.certificates([signer.cert])
    return builder.sign(signer.key, hashes.SHA256()).public_bytes(serialization.Encoding.DER)


def stapled(site, signer, **response):
    der = ocsp_response(site.leaf, site.intermediate, signer, **response)
    return site.leaf.document(ocsp=base64.b64encode(der).decode())


def edge(**tls: Any) -> dict:
    return route("r", "a.example.test", "b", tls={"termination": "Edge", **tls})


class TlsSite(Site):
    """A node that serves https://a.example.test with a certificate from root -> intermediate."""

    def __init__(self, folder: pathlib.Path, workers: int = 2, origin: Any = None) -> None:
        super().__init__(folder, 1, workers)
        self.node, self.port = self.owner, self.owner.https_port
        self.origin = origin or self.closing(Origin("origin"))
        self.root = issue("root")
        self.intermediate = issue("intermediate", self.root, ca=True)
        self.leaf = issue("a.example.test", self.intermediate)

    def start(self, env: Optional[dict] = None) -> "TlsSite":
        self.start_owner(env)
        self.apply(backend("b", self.origin.address), self.leaf.document(), edge())
        return self

    def apply(self, *objects: dict) -> str:
        """Returns the warnings of the response."""
        items = self.node.api.apply(documents(*objects)).json()["items"]
        return "\n".join(text for item in items for text in item.get("warnings", []))

    def warnings(self, kind: str, name: str) -> str:
        return "\n".join(self.node.api.get(kind, name).get("status", {}).get("warnings", []))

    def file(self, name: str, text: str) -> str:
        path = pathlib.Path(self.node.folder, name)
        path.write_text(text, encoding="utf-8")
        return str(path)

    def curl(self, *options: str, client: Optional[Identity] = None) -> int:
        """Returns the HTTP status, or 0 if TLS failed."""
        if client is not None:
            options += ("--cert", self.file("client.pem", client.chain + client.key_pem))
        command = ["curl", "-s", "-m", "30", "--noproxy", "*", "-o", "/dev/null", "-w", "%{http_code}",
                   "--cacert", self.file("root.pem", self.root.pem), *options,
                   "--resolve", f"a.example.test:{self.port}:127.0.0.1", f"https://a.example.test:{self.port}/"]
        return int(subprocess.run(command, capture_output=True, check=False).stdout)

    def s_client(self) -> str:
        command = ["openssl", "s_client", "-status", "-servername", "a.example.test", f"127.0.0.1:{self.port}"]
        return subprocess.run(command, input="", capture_output=True, text=True, check=False, timeout=30).stdout

    def received(self) -> dict:
        """Returns the headers of the last request at the endpoint, with lower-case names."""
        return {name.lower(): value.encode("latin-1").decode() for name, value in self.origin.requests[-1][2].items()}
