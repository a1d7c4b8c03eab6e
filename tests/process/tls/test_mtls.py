"""mTLS: revocation, subject patterns, and the identity that the endpoint receives."""

import pytest
from cryptography.hazmat.primitives.asymmetric import ec

from support.api import route
from support.x509 import DAY, TlsSite, crl, edge, issue


@pytest.fixture(name="site", scope="module")
def fixture_site(module_site):
    """Each test replaces the route. A test that changes anything else makes its own site."""
    return module_site(TlsSite)


def mtls(ca, **auth):
    return edge(clientAuth={"policy": "Required", "ca": ca, **auth})


def test_a_revoked_intermediate_revokes_its_clients(site):
    root, good, bad = site.root, site.intermediate, issue("bad", site.root, ca=True)
    ann, bob, eve = issue("ann", good), issue("bob", good), issue("eve", bad)
    lower = crl(good, bob) + crl(bad)
    for ca in (root.pem, root.pem + good.pem + bad.pem):
        for expires in (30 * DAY, -DAY):
            site.apply(mtls(ca, crl=crl(root, bad, expires=expires) + lower))
            assert [site.curl(client=one) for one in (ann, bob, eve)] == [200, 0, 0]
    assert "no CRL is signed by CN=root" in site.apply(mtls(root.pem, crl=lower))
    assert [site.curl(client=one) for one in (ann, bob, issue("direct", root))] == [200, 0, 0]


def test_an_intermediate_alone_is_a_trust_anchor(site):
    ca = site.intermediate
    ann, bob = issue("ann", ca), issue("bob", ca)
    namesake = issue("intermediate", issue("root"), ca=True)
    strangers = [issue("eve", issuer) for issuer in (site.root, issue("sibling", site.root, ca=True), namesake, ann)]
    assert site.apply(mtls(ca.pem)) == ""
    assert site.curl(client=ann) == 200
    assert site.received()["x-ssl-client-cn"] == "ann"
    assert [site.curl(client=one) for one in (*strangers, issue("old", ca, expires=-DAY))] == [0] * 5
    for above, status in (("", 200), (crl(site.root), 200), (crl(site.root, ca), 0)):
        site.apply(mtls(ca.pem, crl=above + crl(ca, bob)))
        assert [site.curl(client=one) for one in (ann, bob)] == [status, 0]
    expired = issue("expired", site.root, ca=True, expires=-DAY)
    assert "CN=expired expired at" in site.apply(mtls(expired.pem))
    assert site.curl(client=issue("eve", expired)) == 0


def test_subject_patterns_match_attributes(site):
    site.apply(mtls(site.root.pem, subjects=["*,O=Shop", "*,O=M\u00fcller", r"*,O=K\C3\B6ln", r"CN=*,O=A\, Inc."]))
    padding = ("OU=" + "x" * 59 + ",") * 7 + "OU=" + "x" * 60  # byte 511 ends ",O=Shop"
    expected = {"CN=bob,O=Shop": 200, r"CN=bob\,O=Shop": 403, r"CN=bob\\,O=Shop": 200, "CN=bob,O=shop": 403,
                "CN=bob,O=M\u00fcller": 200, "CN=bob,O=M\u00f6ller": 403, "CN=bob,O=K\u00f6ln": 200,
                r"CN=bob,O=A\, Inc.": 200, f"{padding},O=Shoplifters": 403, f"CN=bob,{padding},O=Shop": 200}
    assert {text: site.curl(client=issue("c", site.root, subject=text)) for text in expected} == expected
    assert site.received()["x-ssl-client-dn"] == f"CN=bob,{padding},O=Shop"


def test_the_common_name_is_exact_or_empty(site):
    site.apply(mtls(site.root.pem))
    for name, sent in (("J\u00f6rg", "J\u00f6rg"), ("J\u00fcrg", "J\u00fcrg"), (r"admin\ ", ""), (r"a\0D\0AX: 1", "")):
        assert site.curl(client=issue("c", site.root, subject=f"CN={name}")) == 200
        assert site.received()["x-ssl-client-cn"] == sent
        assert "x" not in site.received()


@pytest.mark.parametrize("version", ("--http1.1", "--http2"))
def test_aliases_of_the_nodes_headers_are_dropped(site, version):
    document = mtls(site.root.pem)
    document["spec"]["headers"] = {"request": [{"action": "Set", "name": "X-User", "value": "ann"},
                                               {"action": "Delete", "name": "X-Request-Id"}]}
    site.apply(document)
    names = ("X_SSL_Client_DN", "x.ssl.client.cn", "X_Forwarded_For", "X-Forwarded_Proto", "X_FORWARDED_HOST",
             "X_Forwarded-Port", "X_User", "X_Request_Id", "X_Custom")
    for value in ("forged", "forged \u00fc"):  # the parser has a second path for non-ASCII values
        assert site.curl(version, *(f"-H{name}: {value}" for name in names), client=issue("ann", site.root)) == 200
        assert [name for name, text in site.received().items() if "forged" in text] == ["x_custom"]


def test_p521_with_tls_12(make_site):
    site = make_site(TlsSite)
    key = ec.generate_private_key(ec.SECP521R1())
    site.apply(issue("a.example.test", site.root, key=key).document(), mtls(site.root.pem))
    assert site.curl("--tls-max", "1.2", client=issue("ann", site.root, key=key)) == 200


@pytest.mark.parametrize("source", ("route", "older route", "settings", "nowhere"))
def test_the_cache_shares_nothing_between_certificates(make_site, source):
    site = make_site(TlsSite)
    auth = {"policy": "Required", "ca": site.root.pem}
    cached = route("cached", "a.example.test", "b", tls={"termination": "Edge"}, cache={"defaultTtl": "10m"})
    older = edge(clientAuth=auth) if source in ("route", "older route") else edge()
    older["spec"]["path"] = "/other"
    if source == "route":
        cached["spec"]["tls"]["clientAuth"] = auth
    elif source == "settings":
        site.node.api.put("settings", "default", {"tls": {"clientAuth": auth}})
    site.apply(older)
    site.apply(cached)
    assert [site.curl(client=issue(name, site.root)) for name in ("ann", "bob", "ann")] == [200] * 3
    assert len(site.origin.requests) == (1 if source == "nowhere" else 3)
    explained = site.node.ctl("explain", f"https://a.example.test:{site.port}/",
                              "--response-header", "Cache-Control: max-age=60")
    verdict = "would store" if source == "nowhere" else "would not store"
    assert f"{verdict} the given response" in explained.stdout, explained
