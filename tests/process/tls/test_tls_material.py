"""TLS material that is accepted either serves or has a warning, also as time passes."""

import base64
import contextlib
import ssl
import subprocess
import textwrap

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from support import stored_rows
from support.api import backend, documents, route
from support.pki import Leaf, TlsScript, server_context
from support.size import sized
from support.wait import SLOW, until
from support.x509 import DAY, TlsSite, crl, edge, issue, stapled


@pytest.fixture(name="site")
def fixture_site(make_site):
    return make_site(TlsSite)


def settings(**tls):
    return {"kind": "Settings", "metadata": {"name": "default"}, "spec": {"tls": tls}}


def test_reencrypt_without_a_host(site):
    site.apply({"kind": "Shard", "metadata": {"name": "all"}, "spec": {"domain": "apps.example.test"}})
    document = route("hostless", "unused", "b", tls={"termination": "Reencrypt"})
    del document["spec"]["host"]
    site.apply(document)
    assert site.node.api.get("routes", "hostless")["status"]["host"].endswith(".apps.example.test")


def test_http_10(site):
    assert site.curl("--http1.0") == 200


def test_a_p521_endpoint_under_an_intermediate(site):
    leaf = issue("a.example.test", site.intermediate, key=ec.generate_private_key(ec.SECP521R1()))
    files = Leaf(site.file("endpoint.pem", leaf.chain), site.file("endpoint.key", leaf.key_pem))
    with contextlib.closing(TlsScript(server_context(files, ssl.TLSVersion.TLSv1_2))) as endpoint:
        for name, status in (("a.example.test", 200), ("other.test", 502)):
            site.apply(backend("b", endpoint.address),
                       edge(termination="Reencrypt", destinationCa=site.intermediate.pem, serverName=name))
            assert site.curl() == status


def test_pem_files_as_people_save_them(site):
    client = issue("ann", site.root)
    for save in (lambda pem: "\ufeff" + pem.replace("\n", "\r\n"),
                 lambda pem: "Bag Attributes\n    localKeyID: 01 00\nsubject=CN = a\n" + pem,
                 lambda pem: textwrap.indent(pem, "  "), lambda pem: pem.replace("\n", " "), str.strip):
        leaf = issue("a.example.test", site.intermediate)
        combined = "".join(map(save, (leaf.key_pem, leaf.pem, site.intermediate.pem)))
        auth = {"policy": "Required", "ca": save(site.intermediate.pem) + save(site.root.pem),
                "crl": save(crl(site.intermediate)) + save(crl(site.root))}
        assert site.apply(leaf.document(chain=combined, key=None), edge(clientAuth=auth)) == ""
        assert site.curl(client=client) == 200
    commented = site.intermediate.pem + textwrap.indent(site.root.pem, "# ")
    site.apply(edge(clientAuth={"policy": "Required", "ca": commented}))
    assert site.curl(client=client) == 0


def test_a_weak_intermediate_is_served_with_a_warning(site):
    weak = issue("weak", site.root, ca=True, key=rsa.generate_private_key(65537, 1024))
    assert "CN=weak has a weak key (RSA 1024)" in site.apply(issue("a.example.test", weak).document())
    assert site.curl("--ciphers", "DEFAULT:@SECLEVEL=1") == 200
    assert "CN=weak has a weak key" in site.apply(edge(clientAuth={"policy": "Required", "ca": weak.pem}))


def test_ciphers_must_fit_the_certificate(site):
    has_dhe = subprocess.run(["openssl", "ciphers", "DHE"], capture_output=True, check=False).returncode == 0
    exchange = "DHE" if has_dhe else "ECDHE"  # some builds of OpenSSL have no DHE ciphers
    cipher = f"{exchange}-RSA-AES128-GCM-SHA256"
    custom = edge(profile="Custom", minVersion="1.2", ciphers=[cipher])
    assert "a trial handshake with TLS 1.2 failed" in site.apply(custom)
    site.apply(issue("a.example.test", site.root, key=rsa.generate_private_key(65537, 2048)).document())
    assert site.warnings("routes", "r") == ""
    assert site.curl("--tls-max", "1.2", "--ciphers", cipher) == 200  # curl may not offer it by default


def test_what_can_never_serve_is_refused(site):
    der = bytearray(base64.b64decode("".join(site.leaf.key_pem.splitlines()[1:-1])))
    der[50] ^= 1  # in the private scalar; the public half still matches the certificate
    first, *_, last = site.leaf.key_pem.splitlines()
    damaged = site.leaf.document(key=f"{first}\n{base64.encodebytes(der).decode()}{last}\n")
    for document in (damaged, settings(profile="Custom", minVersion="1.3", groups=["secp256k1"])):
        assert "trial handshake failed" in site.node.api.apply(documents(document), expect=422).text
    assert site.curl() == 200


@pytest.mark.parametrize("others", ([], ["P-256"]))
def test_a_group_that_this_openssl_lacks(site, others):
    site.apply(settings(profile="Custom", minVersion="1.2", groups=["secp384r1", *others]))
    site.node.end()
    assert stored_rows.replace(site.node.data, "secp384r1", "FutureKEM") == 2  # with its history record
    site.start_owner()
    assert site.curl() == 200
    assert site.curl("--tlsv1.3", "--curves", "X25519") == (0 if others else 200)
    assert "OpenSSL lacks FutureKEM" in site.warnings("settings", "default")


def test_only_good_ocsp_responses_are_stapled(site):
    ca = site.intermediate
    for document, warning in (
            (stapled(site, ca), ""), (stapled(site, issue("responder", ca, responder=True)), ""),
            (stapled(site, ca, expires=-DAY), "expired at"), (stapled(site, ca, status="REVOKED"), "revoked"),
            (stapled(site, ca, status="UNKNOWN"), "unknown"), (stapled(site, issue("stranger")), "not signed by"),
            (stapled(site, issue("customer", ca)), "not signed by")):
        for chain in sized([site.leaf.chain], (site.leaf.chain, site.leaf.pem)):
            document["spec"]["chain"] = chain
            warnings = site.apply(document)
            assert warning in warnings and bool(warnings) == bool(warning)
            assert ("no response sent" if warning else "Cert Status: good") in site.s_client()


def test_a_valid_wildcard_beats_an_expired_exact_certificate(site):
    site.apply(issue("a.example.test", site.root, expires=-DAY).document(),
               issue("*.example.test", site.root).document("wildcard"))
    assert site.curl() == 200


def test_an_expired_crl_has_a_warning(site):
    auth = {"policy": "Required", "ca": site.root.pem, "crl": crl(site.root, expires=-DAY)}
    assert "the CRL of CN=root expired at" in site.apply(settings(clientAuth=auth))
    assert site.node.api.metric("skein_tls_material_warnings") == 1
    assert site.curl(client=issue("ann", site.root)) == 0
    assert site.apply(settings(clientAuth={**auth, "crl": crl(site.root)})) == ""
    assert site.node.api.metric("skein_tls_material_warnings") == 0


@pytest.mark.timing
@pytest.mark.scale
def test_expiry_is_noticed_without_a_write(site):
    life = 7 * SLOW
    short = issue("short", site.root, ca=True, expires=life)
    auth = {"policy": "Optional", "ca": site.root.pem, "crl": crl(site.root, expires=life)}
    warnings = site.apply(stapled(site, site.intermediate, expires=life), issue("b.test", short).document("other"),
                          edge(clientAuth=auth), backend("tls", tls={"ca": short.pem, "serverName": "b.test"}))
    assert warnings.count("expires at") == 4, warnings
    until(lambda: site.node.log().count("expired at") == 4, "the log reports each expiry", timeout=40)
    for kind, name in (("certificates", "web"), ("certificates", "other"), ("routes", "r"), ("backends", "tls")):
        assert "expired at" in site.warnings(kind, name)
    assert "no response sent" in site.s_client()
