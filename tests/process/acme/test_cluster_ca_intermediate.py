"""The cluster CA signs below a company's root, and its rotation works for clients that import one root at a time."""

import datetime
import os
import ssl
import subprocess

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes

from support.acme_nodes import handshake, reaches, site
from support.api import apply
from support.browser import CHROMIUM, FLAGS
from support.site import Site
from support.wait import SLOW, until
from support.x509 import DAY, PEM, issue


def authority(**fields):
    spec = {"clusterCa": {"names": ["test", "127.0.0.0/8"], **fields}}
    return {"kind": "Settings", "metadata": {"name": "default"}, "spec": spec}


def private(name, **spec):
    return site(name, tls={"acme": False, "clusterCa": True}, **spec)


def ca(node, *options):
    result = node.ctl("ca", *options)
    assert result.returncode == 0, result.stderr
    return result.stdout


def certify(request_pem, issuer, seconds=400 * DAY, replaced=()):
    """Signs the request as a company's CA does, under a subject of its own."""
    request = x509.load_pem_x509_csr(request_pem.encode())
    assert request.is_signature_valid
    now = datetime.datetime.now(datetime.timezone.utc).replace(tzinfo=None)
    builder = x509.CertificateBuilder(
        issuer.cert.subject, x509.Name.from_rfc4514_string("CN=Routers,O=Company"), request.public_key(),
        x509.random_serial_number(), now - datetime.timedelta(days=100), now + datetime.timedelta(seconds=seconds))
    extensions = {one.oid: (one.value, one.critical) for one in request.extensions}
    extensions.update({value.oid: (value, True) for value in replaced})
    identifier = x509.AuthorityKeyIdentifier.from_issuer_public_key(issuer.key.public_key())
    for value, is_critical in [*extensions.values(), (identifier, False)]:
        builder = builder.add_extension(value, is_critical)
    return builder.sign(issuer.key, hashes.SHA256()).public_bytes(PEM).decode()


def warnings(node):
    return "\n".join(node.api.get("settings", "default", None)["status"].get("warnings", []))


def is_signed_by(node, name, intermediate, root):
    """Every attempt must verify."""
    handshake(node, f"{name}.test", root)
    return intermediate in node.api.get("certificates", f"acme.{name}.test")["spec"]["chain"]


@pytest.fixture(name="node")
def fixture_node(tmp_path):
    with Site(tmp_path, 1) as nodes:
        nodes.start_owner()
        apply(nodes.owner, authority(), private("wiki"))
        reaches(nodes.owner, "wiki", "Issued")
        yield nodes.owner


def test_renewal_and_rotation_below_a_company_root_fail_no_client(node, tmp_path):
    root = issue("root")
    middle = issue("issuing", root, ca=True)
    own, request = ca(node), ca(node, "--request")
    asked = x509.load_pem_x509_csr(request.encode()).extensions
    assert asked.get_extension_for_class(x509.BasicConstraints).value.ca
    assert x509.DNSName("test") in asked.get_extension_for_class(x509.NameConstraints).value.permitted_subtrees
    first = certify(request, middle, DAY)
    (tmp_path / "chain").write_text(root.pem + first + middle.pem)
    patch = "spec: {clusterCa: {intermediates: [{fromFile: %s}]}}" % (tmp_path / "chain")
    assert node.ctl("patch", "settings", "default", "-p", patch).returncode == 0
    assert ca(node) == root.pem != own
    leaf = x509.load_der_x509_certificate(until(lambda: handshake(node, "wiki.test", root.pem), "a new leaf", 30))
    assert leaf.not_valid_after == x509.load_pem_x509_certificate(first.encode()).not_valid_after
    assert node.api.get("certificates", "acme.wiki.test")["spec"]["chain"].endswith(first + middle.pem)
    assert "intermediates[0] expires at" in warnings(node)
    until(lambda: "intermediates[0] expires at" in node.ctl("problems").stdout, "a problem", 30, 0.5)

    def listing(*certificates, **fields):
        return authority(intermediates=[one + middle.pem + root.pem for one in certificates], **fields)

    def never_fails_until(intermediate):
        def check():
            try:
                return is_signed_by(node, "wiki", intermediate, root.pem)
            except ssl.SSLError as error:
                pytest.fail(str(error))
        until(check, "the leaf has the new chain", 30)

    renewed = certify(request, middle)
    apply(node, listing(first, renewed))
    never_fails_until(renewed)
    assert warnings(node) == ""
    apply(node, listing(renewed, nextRoot=2))
    second = certify(ca(node, "--request"), middle)
    assert ca(node) == root.pem
    apply(node, listing(renewed, root=2))  # too early
    reaches(node, "wiki", "Blocked", "is for the signing key")
    assert "matches neither" in warnings(node) and is_signed_by(node, "wiki", renewed, root.pem)
    apply(node, listing(second, root=2))
    never_fails_until(second)


def test_an_unusable_intermediate_signs_nothing(node):
    root, request, own = issue("root"), ca(node, "--request"), ca(node)
    usual, below_own = certify(request, root), issue("other", root, ca=True)
    no_ca = certify(request, root, replaced=[x509.BasicConstraints(False, None)])
    for_clients = certify(request, root, replaced=[x509.ExtendedKeyUsage([x509.OID_CLIENT_AUTH])])
    for text, message in ((no_ca + root.pem, "is no CA"), (usual, "lacks its issuers"), (root.pem, "is a root"),
                          (for_clients + root.pem, "serverAuth"), (usual + issue("root").pem, "intermediates[0]"),
                          ("text", "is not PEM")):
        assert message in apply(node, authority(intermediates=[text]), expect=422).text
    for text, message in ((below_own.pem, "matches neither"), (certify(request, root, -DAY), "expired at")):
        assert message in apply(node, authority(intermediates=[text + root.pem]), private("new")).text
        reaches(node, "new", "Blocked", "intermediates")
        handshake(node, "wiki.test", own)
    narrow = certify(request, root, replaced=[x509.NameConstraints([x509.DNSName("new.test")], None)])
    apply(node, authority(intermediates=[narrow + root.pem]))
    reaches(node, "new", "Issued")
    reaches(node, "wiki", "Failed", "name constraints")
    handshake(node, "wiki.test", own)
    apply(node, authority(intermediates=[usual + root.pem]))
    until(lambda: handshake(node, "wiki.test", root.pem), "the repair ends the delay", 20)
    apply(node, authority())
    until(lambda: handshake(node, "wiki.test", own), "the own root signs again", 30)


def test_the_own_root_signs_until_clients_have_moved(node):
    root, own = issue("root"), ca(node)
    assert "no nextRoot" in node.ctl("ca", "--next").stderr
    apply(node, authority(nextRoot=2))
    assert ca(node, "--current") == own and ca(node) == own + ca(node, "--next")
    chain = [certify(ca(node, "--request"), root) + root.pem]
    apply(node, authority(nextRoot=2, intermediates=chain), private("new"))
    assert ca(node, "--next") == root.pem and warnings(node) == ""
    until(lambda: handshake(node, "new.test", own), "the own root signs", 30)
    node.api.apply(authority(root=2, intermediates=chain), "?strict")
    until(lambda: handshake(node, "new.test", root.pem), "the intermediate signs", 30)
    request = {"hosts": ["a.test", "b.test"], "keyType": "Rsa2048", "issuer": "cluster-ca"}
    apply(node, {"kind": "Certificate", "metadata": {"name": "both"}, "spec": {"request": request}},
          site("b", tls={"acme": False}))
    until(lambda: handshake(node, "b.test", root.pem), "a requested Certificate has the chain", 60)


FETCH = """class Fetch { public static void main(String[] words) throws Exception {
    System.out.write(new java.net.URL(words[0]).openStream().readAllBytes()); System.out.flush(); } }"""


@pytest.mark.scale
def test_java_and_chromium_follow_the_guide(node, tmp_path):
    url, store, database = f"https://127.0.0.1:{node.https_port}/", tmp_path / "store", tmp_path / ".pki/nssdb"

    def run(*words):
        return subprocess.run(words, capture_output=True, text=True, timeout=120 * SLOW, check=True, cwd=tmp_path,
                              env={**os.environ, "HOME": str(tmp_path)}).stdout

    def install(name, pem):
        (tmp_path / name).write_text(pem)
        run("keytool", "-importcert", "-noprompt", "-keystore", store, "-storepass", "changeit", "-alias", name,
            "-file", name)
        run("certutil", "-d", f"sql:{database}", "-A", "-t", "C,,", "-n", name, "-i", name)

    def both_fetch(root):
        until(lambda: ssl.get_server_certificate(("127.0.0.1", node.https_port), ca_certs=tmp_path / root), root, 30)
        assert run("java", f"-Djavax.net.ssl.trustStore={store}", "-Djavax.net.ssl.trustStorePassword=changeit",
                   "Fetch.java", url) == "application"
        flags = [flag for flag in FLAGS if flag not in ("--ignore-certificate-errors", "--remote-debugging-pipe")]
        assert ">application<" in run(*CHROMIUM, *flags, f"--user-data-dir={tmp_path}/profile", "--dump-dom", url)

    (tmp_path / "Fetch.java").write_text(FETCH)
    database.mkdir(parents=True)
    run("certutil", "-d", f"sql:{database}", "-N", "--empty-password")
    apply(node, private("address", host="127.0.0.1"))
    install("skein-1", ca(node))
    apply(node, authority(nextRoot=2))
    install("skein-2", ca(node, "--next"))
    both_fetch("skein-1")
    apply(node, authority(root=2))
    both_fetch("skein-2")
    company = issue("company")
    install("company", company.pem)
    apply(node, authority(root=2, intermediates=[certify(ca(node, "--request"), company) + company.pem]))
    both_fetch("company")
