"""Certificates that clients refuse, or soon will, are problems, and explain does not call such requests served."""

import contextlib
import socket
import ssl

import pytest

from support.problems import await_no_problem, await_problem, problems
from support.wait import SLOW, until
from support.x509 import DAY, TlsSite, crl, edge, issue

HOST = "a.example.test"


@pytest.fixture(name="site")
def fixture_site(make_site):
    site = make_site(TlsSite, start=False)
    return site.start({"SSL_CERT_FILE": site.file("system.pem", site.root.pem)})


def is_accepted(site, source, root=None, name=HOST):
    context = ssl.create_default_context(cadata=(root or site.root).pem)
    with socket.create_connection(("127.0.0.1", site.port), 30 * SLOW, (f"127.0.0.{source}", 0)) as sock:
        with contextlib.suppress(ssl.SSLError), context.wrap_socket(sock, server_hostname=name):
            return True
    return False


def explained(site):
    return site.node.api.call("POST", "/v1/explain", {"url": f"https://{HOST}/"}, expect=200).json()


def test_a_chain_without_its_intermediate(site):
    site.apply(site.leaf.document(chain=site.leaf.pem))
    assert site.curl() == 0
    await_problem(site.node, "HandshakesRefused", "default/web", "lacks an intermediate", severity="Notice")
    assert "intermediate" in site.warnings("certificates", "web")
    assert explained(site)["result"].startswith("some clients refuse the TLS handshake")
    assert [one["code"] for one in explained(site)["problemRecords"]] == ["HandshakesRefused"]
    assert not any(is_accepted(site, source) for source in range(2, 7))
    await_problem(site.node, "HandshakesRefused", "default/web", severity="Critical")
    assert not site.apply(site.leaf.document())
    await_no_problem(site.node, "HandshakesRefused")


def test_strangers_cannot_make_a_sound_certificate_severe(site):
    other = issue("other root")
    for source in range(1, 21):
        assert not is_accepted(site, source, other)
        assert not is_accepted(site, source, name=f"unknown{source}.test")
    await_problem(site.node, "HandshakesRefused", "default/web", "although this node trusts", severity="Notice")
    assert len(problems(site.node, "HandshakesRefused")) == 1
    until(lambda: is_accepted(site, 1) and site.curl() and not problems(site.node, "HandshakesRefused"),
          "successes end it", 30)


def test_scanners_of_a_private_site_stay_a_notice(site):
    root = issue("private root")
    site.apply(issue(HOST, root).document())
    outgoing = ssl.MemoryBIO()
    with pytest.raises(ssl.SSLWantReadError):
        ssl.create_default_context().wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname=HOST).do_handshake()
    hello = outgoing.read()
    for source in range(1, 11):
        with socket.create_connection(("127.0.0.1", site.port), 30 * SLOW, (f"127.0.0.{source}", 0)) as sock:
            sock.sendall(hello)
            assert sock.recv(1)
    assert await_problem(site.node, "HandshakesRefused", "default/web")["severity"] == "Notice"
    site.apply(issue(HOST, issue("private intermediate", root, ca=True)).document())
    await_no_problem(site.node, "HandshakesRefused")
    assert not any(is_accepted(site, source) for source in range(1, 11))
    assert await_problem(site.node, "HandshakesRefused", "default/web")["severity"] == "Notice"


@pytest.mark.parametrize("public, severity", [(False, "Notice"), (True, "Critical")])
def test_an_accepted_lone_certificate_is_severe_only_if_it_is_public(site, public, severity):
    issuer = issue("unknown issuer")
    site.apply(issue(HOST, issuer, public=public).document())
    assert is_accepted(site, 1, issuer)
    assert not any(is_accepted(site, source) for source in range(2, 12))
    await_problem(site.node, "HandshakesRefused", "default/web", severity=severity)


def test_a_certificate_for_another_name(site):
    assert explained(site)["result"].startswith("the request goes to")
    site.apply(issue("b.example.test", site.intermediate).document(), edge(certificate="web"))
    assert explained(site)["result"].startswith(
        f"clients refuse the TLS handshake, because Certificate default/web does not cover {HOST}")
    assert not any(is_accepted(site, source) for source in range(1, 6))
    await_problem(site.node, "HandshakesRefused", "default/r", "does not cover", severity="Critical")
    site.apply(site.leaf.document())
    await_no_problem(site.node, "HandshakesRefused")


def test_expiry_needs_no_traffic(site):
    site.apply(issue(HOST, site.intermediate, expires=DAY).document(),
               issue("unused.test", site.intermediate, expires=-DAY).document("unused"),
               edge(clientAuth={"policy": "Required", "ca": site.root.pem, "crl": crl(site.root, expires=-DAY)}))
    await_problem(site.node, "CertificateExpiring", "default/web", "expires at", severity="Warning")
    await_problem(site.node, "TlsMaterialOutdated", "default/r", "the CRL of CN=root expired")
    assert not problems(site.node, "CertificateInvalid")
    site.apply(issue(HOST, site.intermediate, expires=-DAY).document(), edge())
    await_problem(site.node, "CertificateInvalid", "default/web", "expired at", severity="Critical")
    assert not problems(site.node, subject="default/r", code="ObjectWarning")
    assert "Certificate default/web has expired; without verification" in explained(site)["result"]
    site.apply(site.leaf.document())
    await_no_problem(site.node, "CertificateInvalid")
    await_no_problem(site.node, "TlsMaterialOutdated")
