"""skeinctl and the admin API read certificates, keys and CRLs in the forms in which CAs deliver them."""

import base64
import datetime
import json
import subprocess
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding

from support import future, stored_rows
from support.api import documents
from support.x509 import TlsSite, edge, issue

PASSWORD = "s\u00e9same"


@pytest.fixture(name="tls", scope="module")
def fixture_tls(tmp_path_factory):
    site = TlsSite(tmp_path_factory.mktemp("files"), workers=1)
    try:
        yield site.start()
    finally:
        site.close()


def openssl(*words, stdin=""):
    return subprocess.run(["openssl", *words], input=stdin.encode(), check=True, capture_output=True).stdout


def archive(tls, *options, password=PASSWORD):
    return openssl("pkcs12", "-export", "-in", tls.file("all.pem", tls.leaf.key_pem + tls.leaf.chain),
                   "-passout", f"pass:{password}", *options)


def convert(tls, *files, expect=200, **more):
    body = {"files": [base64.b64encode(file).decode() for file in files], **more}
    return tls.node.api.call("POST", "/v1/certificate-files", body, expect=expect)


def test_every_form_gives_the_same_chain_and_key(tls):
    leaf, middle, key = tls.leaf.pem, tls.intermediate.pem, tls.leaf.key_pem
    bundle = ("crl2pkcs7", "-nocrl", "-certfile", tls.file("reversed.pem", middle + leaf))
    der = [one.cert.public_bytes(Encoding.DER) for one in (tls.intermediate, tls.leaf)]
    encrypt = ("-passout", f"pass:{PASSWORD}")
    forms = [
        [(key + middle + leaf + middle).encode()],
        [(middle + leaf).replace("\n", "\r\n").encode("utf-16"), key.encode("utf-8-sig")],
        [middle.encode() + leaf.encode("utf-16"), key.encode("utf-16-be")],
        [*der, openssl("pkcs8", "-topk8", "-nocrypt", "-outform", "der", stdin=key)],
        [b"".join(der), openssl("pkcs8", "-topk8", "-outform", "der", *encrypt, stdin=key)],
        [openssl(*bundle), openssl("pkey", "-aes128", *encrypt, stdin=key)],
        [openssl(*bundle, "-outform", "der"), key.encode()],
        [openssl(*bundle).replace(b"PKCS7", b"CERTIFICATE"), key.encode()],  # as Microsoft's CA labels it
        [archive(tls)],
        [archive(tls, "-legacy")],  # RC2 and 3DES
        [base64.encodebytes(archive(tls, "-certpbe", "NONE", "-keypbe", "NONE"))],
    ]
    expected = {"chain": leaf + middle, "key": key, "commonName": "a.example.test"}
    for index, files in enumerate(forms):
        assert convert(tls, *files, password=PASSWORD).json() == expected, index
    assert convert(tls, archive(tls, "-legacy", password="")).json() == expected
    traditional = openssl("ec", stdin=key).decode()
    for options in (("-outform", "der"), ("-des3", *encrypt)):
        assert convert(tls, openssl("ec", *options, stdin=key), password=PASSWORD).json()["key"] == traditional
    old_mac = openssl("ec", "-aes128", *encrypt, stdin=key).replace(b"\n", b"\r")
    assert convert(tls, old_mac, password=PASSWORD).json()["key"] == traditional


def test_errors_name_the_cause(tls):
    key = tls.leaf.key_pem
    slow = openssl("pkcs8", "-topk8", "-outform", "der", "-iter", "65536", "-passout", "pass:a", stdin=key)
    for files, password, text in (
            ([archive(tls)], None, "needs a password"), ([archive(tls, "-legacy")], "other", "with this password"),
            ([archive(tls)[:-200]], PASSWORD, "incomplete"), ([tls.leaf.chain[:-100].encode()], None, "incomplete"),
            ([b"hello"], None, "has no certificate"), ([(key + tls.root.key_pem).encode()], None, "several"),
            ([tls.root.pem.encode() * 257], None, "limit of 256"),
            ([slow.replace(b"\x02\x03\x01\x00\x00", b"\x02\x03\x7f\xff\xff")], "a", "2000000 iterations"),
            ([openssl("pkcs8", "-topk8", "-scrypt", "-passout", "pass:a", stdin=key)], "a", "scrypt")):
        assert text in convert(tls, *files, expect=422, **({"password": password} if password else {})).text
    convert(tls, expect=400)


def test_skeinctl_takes_the_password_from_a_file_or_the_environment(tls):
    path = Path(tls.node.folder, "site.pfx")
    path.write_bytes(archive(tls, "-legacy"))
    create = ("create", "certificate", "web", "--cert", str(path))
    assert "SKEIN_CERT_PASSWORD" in tls.node.ctl(*create, stdin="").stderr
    assert "unchanged" in tls.node.ctl(*create, "--password-file", "-", stdin=PASSWORD + "\r\n").stdout
    manifest = documents({"kind": "Certificate", "metadata": {"name": "web"},
                          "spec": {"chain": {"fromFile": str(path)}, "key": {"fromFile": str(path)}}})
    result = tls.node.ctl("apply", "-f", "-", stdin=manifest, env={"SKEIN_CERT_PASSWORD": PASSWORD})
    assert result.returncode == 0, result.stderr
    assert tls.node.api.get("certificates", "web")["spec"] == {"chain": tls.leaf.chain}
    assert tls.curl() == 200


def long_crl(issuer, revoked, count):
    now, day = datetime.datetime.now(datetime.timezone.utc).replace(tzinfo=None), datetime.timedelta(days=1)
    entries = [x509.RevokedCertificateBuilder(revoked.cert.serial_number + i, now - day).build() for i in range(count)]
    builder = x509.CertificateRevocationListBuilder(issuer.cert.subject, now - day, now + 30 * day, [], entries)
    return builder.sign(issuer.key, hashes.SHA256()).public_bytes(Encoding.DER)


@pytest.mark.parametrize("kind, name", [("Route", "r"), ("Settings", "default")])
def test_a_der_crl_with_thousands_of_entries(tls, kind, name):
    good, revoked = issue("good", tls.root), issue("revoked", tls.root)
    path = Path(tls.node.folder, "ca.crl")
    auth = {"policy": "Required", "ca": tls.root.pem, "crl": {"fromFile": str(path)}}

    def patch(count):
        path.write_bytes(long_crl(tls.root, revoked, count))
        return tls.node.ctl("patch", kind, name, "-p", json.dumps({"spec": {"tls": {"clientAuth": auth}}}))

    tls.apply(edge(), {"kind": "Settings", "metadata": {"name": "default"}, "spec": {}})
    assert "at most 196608" in patch(4000).stderr
    for count in (3500, 3501):
        result = patch(count)
        assert result.returncode == 0, result.stderr
    assert (tls.curl(client=good), tls.curl(client=revoked)) == (200, 0)
    row = stored_rows.read(tls.node.data, future.KINDS[kind], "default/r" if kind == "Route" else name)
    assert b"requires Skein 0.6.0" in row[1]
