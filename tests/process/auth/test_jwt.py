"""The form of tokens and keys, claims of any shape, and keys that must not be trusted."""

import base64
import json
import os
import textwrap

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, utils
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from support.api import apply, backend
from support.auth import SECRET, Server, bearer, explain, jwks, send, site
from support.problems import await_problem, problems
from support.tokens import EC, ED448, ED25519, RSA, encode, sign, token
from support.wait import until
from support.x509 import issue

RSA_JWK, EC_JWK = json.loads(jwks(r=RSA, e=EC))["keys"][1:]


@pytest.fixture(name="pair", scope="module")
def fixture_pair(module_site):
    cluster = module_site()
    with Server() as cluster.web:
        apply(cluster, backend("web", cluster.web.address))
        yield cluster


@pytest.fixture(name="nodes")
def fixture_nodes(pair):
    yield pair
    pair.api.delete("routes", "jwt", expect=(200, 404))


def number(value):
    return encode(value.to_bytes((value.bit_length() + 7) // 8, "big"))


def key_set(*keys):
    return json.dumps({"keys": keys})


def okp(key):
    raw = key.public_key().public_bytes(Encoding.Raw, PublicFormat.Raw)
    return {"kty": "OKP", "crv": "Ed25519" if len(raw) == 32 else "Ed448", "x": encode(raw)}


def use(nodes, text):
    """Sends the token through the non-owner, and checks that explain agrees."""
    headers = text if isinstance(text, dict) else {"Authorization": "Bearer " + text}
    response = send(nodes[1], "jwt", headers)
    assert explain(nodes[1], "http://jwt/", headers) == response.status, text
    return response


def test_malformed_tokens_get_401(nodes):
    apply(nodes, site("jwt", {"jwt": {"secret": SECRET}}))
    good = token()
    header, payload, signature = good.split(".")
    assert use(nodes, good).status == 200
    for text in (
            "A=.e30.AAAA", "e30.A=.AAAA", f"{header}.{payload}.A=", "=.=.=", good + "==", good + ".", good + "AAAA",
            good[:-1] + chr(ord(good[-1]) + 1), f"{header}.{payload}.{signature[:40]}", f"{header}.{payload}",
            f"{header}.{payload}.{'A' * 4000}", sign(f"{header}.{payload}=="), sign(f"{header}."), sign(f".{payload}"),
            sign(f"{header}.{payload}.{payload}"), sign(f"{header}.{encode(b'[]')}"), token('"a":"%s"' % ("x" * 12300)),
            *(token(header=text) for text in (
                '{"alg":"none","alg":"HS256"}', '{"alg":"HS256","kid":"a","k\\u0069d":"b"}', '{"alg":"hs256"}',
                '{"alg":"HS256\\u0000"}', '{"alg":["HS256"]}', '{"alg":"HS256","crit":[]}', '{"alg":"HS256"}x',
                '{"alg":"HS256","b64":false,"crit":["b64"]}', '{"alg":"HS256"}\0', '\ufeff{"alg":"HS256"}')),
            *(token(expiry=text) for text in ('"4000000000"', "1e999", "null", "true", "[4e9]", "04000000000", "NaN")),
            *(token(text) for text in (
                '"exp":4000000001', '"\\u0065xp":4000000001', '"sub":"a","sub":"b"', '"nbf":"0"', '"nbf":-1e999',
                '"a":"\udcff"', '"a":"\udced\udca0\udc80"', '"a":"\n"', '"a":"\\x"', '"a":[1,]', '"a":[}', '"a":1.',
                '"a":{1:2}', '"a"', '"a":' + "[" * 5000))):
        assert use(nodes, text).status == 401, text


@pytest.mark.parametrize("user", ["a", "an", "ann"])
def test_only_correct_padding_is_accepted(nodes, user):
    """An AWS load balancer pads all three parts. The users give claims with each length of padding."""
    apply(nodes, site("jwt", {"jwt": {"jwks": key_set(EC_JWK), "claimHeaders": [{"claim": "sub", "header": "X-U"}]}}))

    def signed(*parts):
        signature = jwt.algorithms.get_default_algorithms()["ES256"].sign(".".join(parts).encode(), EC)
        return ".".join([*parts, base64.urlsafe_b64encode(signature).decode()])

    header, payload = (base64.urlsafe_b64encode(json.dumps(part).encode()).decode()
                       for part in ({"alg": "ES256"}, {"exp": 4000000000, "sub": user}))
    good = signed(header, payload)
    assert header.endswith("==") and good.endswith("==")
    for text in (good, good[:-2], signed(header[:-2], payload)):
        assert use(nodes, text).json()["x-u"] == jwt.decode(text, EC.public_key(), ["ES256"])["sub"] == user
    for text in (good[:-1], good + "=", good + "====", good + "AAAA", good.replace("=", ""),
                 signed(header[:-1], payload), signed("==" + header[:-2], payload), signed(header + "ICAg", payload),
                 signed(header, payload + "="), signed(header, payload + "===="), signed(header, "====")):
        assert use(nodes, text).status == 401, text


def test_unused_claims_may_have_any_shape(nodes):
    apply(nodes, site("jwt", {"jwt": {"secret": SECRET, "claimHeaders": [{"claim": "sub", "header": "X-User"}]}}))
    for claim in ('"n":18446744073709551616', '"n":-1e999', '"n":' + "9" * 2000, '"s":"a\\u0000b"', '"a\\u0000":1',
                  '"sub\\u0000":"root"', '"s":"\\ud83d"', '"d":' + "[" * 2500 + "]" * 2500, '"d":1,"d":2', '"":{}',
                  '"o":{"sub":"root","sub":1}', '"iat":"yesterday"', '"iss":7,"aud":{}', '"s" : "\\"}\\\\"\r\n'):
        assert use(nodes, token(claim + ',"sub":"ann"')).json()["x-user"] == "ann", claim
    assert use(nodes, token(header='{"x":18446744073709551616,"kid":null,"alg":"HS256"}')).status == 200
    assert {use(nodes, token(expiry=text)).status for text in ("4e9", "4000000000.5", "9" * 30)} == {200}


def test_claim_names_may_contain_dots(nodes):
    expected = {
        "kubernetes.io.namespace": "shop", "kubernetes.io.pod.name": "web-0", "https://example.com/claims.user": "ann",
        "https://example.com/claims.a.b": "1,x", "a.b": "whole", "a.c.d": "second", "big": "18446744073709551616",
        "object": '{"k":["a b",null]}', "text": "\u00e4\U0001f600", "nul": None, "half": None, "a.b.c": None}
    headers = [{"claim": claim, "header": f"x-{i}"} for i, claim in enumerate(expected)]
    apply(nodes, site("jwt", {"jwt": {"secret": SECRET, "claimHeaders": headers}}))
    claims = json.dumps({
        "kubernetes.io": {"namespace": "shop", "pod": {"name": "web-0"}}, "kubernetes": {"io": 1},
        "https://example.com/claims": {"user": "ann", "a.b": [1, "x"]}, "a": {"b": "nested", "c": {}},
        "a.b": "whole", "a.c": {"d": "second"}, "big": 2**64, "object": {"k": ["a b", None]},
        "text": "\u00e4\U0001f600", "nul": "admin\0x", "half": "admin\ud800"})
    seen = use(nodes, token(claims[1:-1])).json()
    for item, value in zip(headers, expected.values()):
        assert seen.get(item["header"]) == (value and value.encode().decode("latin-1")), item
    assert use(nodes, token('"kubernetes.io":{"namespace":"a","namespace":"b"}')).status == 401
    question = {"url": "http://jwt/", "headers": ["Authorization: Bearer " + token()]}
    assert "x-0 is not set" in nodes[0].api.call("POST", "/v1/explain", question, expect=200).text


def test_every_algorithm_of_pyjwt(nodes):
    p384, p521 = ec.generate_private_key(ec.SECP384R1()), ec.generate_private_key(ec.SECP521R1())
    keys = key_set(RSA_JWK, EC_JWK, *json.loads(jwks(a=p384, b=p521))["keys"], okp(ED25519), okp(ED448))
    apply(nodes, site("jwt", {"jwt": {"jwks": keys}}))
    for key, algorithm in ((EC, "ES256"), (p384, "ES384"), (p521, "ES512"), (ED25519, "EdDSA"), (ED448, "EdDSA"),
                           *((RSA, f"{kind}S{bits}") for kind in "RP" for bits in (256, 384, 512))):
        good = jwt.encode({"exp": 4e9}, key, algorithm)
        signed, signature = good.rsplit(".", 1)
        raw = base64.urlsafe_b64decode(signature + "==")
        half = len(raw) // 2
        assert use(nodes, good).status == 200, algorithm
        for other in (b"\0" + raw, raw + b"\0", raw[:-1], bytes(len(raw)), raw[::-1],
                      b"\0" + raw[:half] + b"\0" + raw[half:],
                      utils.encode_dss_signature(*(int.from_bytes(part, "big") for part in (raw[:half], raw[half:])))):
            assert use(nodes, f"{signed}.{encode(other)}").status == 401, algorithm
    apply(nodes, site("jwt", {"jwt": {"jwks": key_set(okp(ED25519))}}))
    other = ed25519.Ed25519PrivateKey.generate()
    assert [use(nodes, bearer(key, "EdDSA")).status for key in (ED25519, other)] == [200, 401]


ORDER_8 = 0x05fc536d880238b13933c6d305acdfd5f098eff289f4c345b027b2c28f95e826
BAD_KEYS = [
    *(({**RSA_JWK, "e": text}, "base64url") for text in ("AQABA=", "AQAB=", "A=", "====", "", "AQ AB", 65537)),
    *(({**RSA_JWK, "e": number(value)}, "e is not") for value in (1, 65536, 2**64 - 1, 2**2000 + 1)),
    ({**RSA_JWK, "n": number(2**2047)}, "modulus"), ({**RSA_JWK, "n": number(2**8192 + 1)}, "modulus"),
    ({**RSA_JWK, "n": number(2**40000 + 1)}, "8192 bits"), ({**RSA_JWK, "n": "AAAA" * 90 + "AQAB"}, "modulus"),
    ({**RSA_JWK, "use": "enc"}, "use or key_ops"), ({**RSA_JWK, "key_ops": ["encrypt"]}, "use or key_ops"),
    *(({**RSA_JWK, "alg": name}, "alg is not") for name in ("HS256", "ES256", "RSA-OAEP", 1)),
    ({**EC_JWK, "y": EC_JWK["x"]}, "not on the curve"), ({**EC_JWK, "x": "A" * 43, "y": "A" * 43}, "not on the curve"),
    ({**EC_JWK, "x": "A" * 41 + "=A"}, "coordinate"), ({**EC_JWK, "crv": "P-384"}, "coordinate"),
    ({**okp(ED25519), "crv": "X25519"}, "kty and crv"), ({**okp(ED25519), "x": "AAAA"}, "coordinate"),
    *(({**okp(ED25519), "x": encode(y.to_bytes(32, "little"))}, "small order")
      for y in (0, 1, 2, 2**255 - 20, 2**255 - 16, ORDER_8, 2**255 + ORDER_8)),
    *(({**okp(ED448), "x": encode(y.to_bytes(57, "little"))}, "small order") for y in (0, 1, 2, 2**450))]


def test_malformed_keys_are_refused_with_their_cause(nodes):
    texts = [(key_set(key), cause) for key, cause in BAD_KEYS]
    for text, cause in (*texts, (key_set(RSA_JWK).replace('"e"', '"e": "Aw", "e"'), "twice")):
        for query in ("?dryRun=true", ""):
            response = nodes[0].api.call("POST", "/v1/apply" + query, site("jwt", {"jwt": {"jwks": text}}), expect=422)
            assert cause in response.text, text


def test_keys_as_providers_publish_them(nodes):
    modulus = RSA.public_key().public_numbers().n
    for extra in ({"n": encode(modulus.to_bytes(257, "big"))}, {"n": RSA_JWK["n"] + "==", "e": "AAEAAQ=="},
                  {"key_ops": [], "x5c": [], "alg": None}, {"use": "sig", "key_ops": ["verify"], "alg": "RS256"}):
        apply(nodes, site("jwt", {"jwt": {"jwks": "\ufeff" + key_set({**EC_JWK, "use": "enc"}, {**RSA_JWK, **extra})}}))
        assert use(nodes, bearer(RSA, "RS256", {"kid": "r"})).status == 200, extra
    assert use(nodes, bearer(RSA, "PS256")).status == use(nodes, bearer(EC)).status == 401


def test_a_key_set_without_the_key_withdraws_it(nodes):
    def status():
        return send(nodes[1], "jwt", bearer(EC)).status

    def publish(code, text):
        """The first fetch may get the old text, and the start of the third proves that the second has ended."""
        nodes.web.responses["/keys"] = (code, [], text)
        before = nodes.web.seen["/keys"].qsize()
        until(lambda: status() and nodes.web.seen["/keys"].qsize() >= before + 3, "the node has read the key set")
        return status()

    source = {"backend": "web", "host": "idp", "path": "/keys", "refresh": "100ms"}
    apply(nodes, site("jwt", {"jwt": {"jwksFrom": source}}))
    mixed = key_set(*(key for key, _ in BAD_KEYS), {**EC_JWK, "serial": 2**70})
    for text in (key_set(), '{"keys": null}', key_set({**EC_JWK, "use": "enc"}), key_set({**RSA_JWK, "e": "AQABA="}),
                 key_set(*[RSA_JWK] * 65)):
        assert publish(200, key_set(EC_JWK)) == 200
        assert publish(200, text) == 401, text
    assert publish(500, "") == 401
    assert "the set has no keys" in nodes[0].log_tail(1000)
    assert publish(200, mixed) == 200
    for code, text in ((500, key_set()), (200, "<html>"), (200, '{"error": "busy"}'), (200, '{"keys": [')):
        assert publish(code, text) == 200, text
    await_problem(nodes[1], "JwksFailing", "default/web")
    assert publish(200, mixed) == 200
    until(lambda: status() and not problems(nodes[1], "JwksFailing"), "a fetch ends the problem", 30)


def public_encodings():
    spki = PublicFormat.SubjectPublicKeyInfo
    keys = [key.public_key() for key in (RSA, EC, ED25519)]
    certificate = issue("idp")
    pems = [key.public_bytes(Encoding.PEM, spki).decode() for key in keys]
    pems += [certificate.pem, keys[0].public_bytes(Encoding.PEM, PublicFormat.PKCS1).decode()]
    for pem in pems:
        body = "".join(pem.splitlines()[1:-1])
        der = base64.b64decode(body)
        yield from (pem, "\ufeff  " + pem.replace("\n", "\r\n"), pem.replace("\n", "\\n"), "key: " + body, body,
                    "\\n".join(textwrap.wrap(body, 20)), encode(der), der.hex(),
                    *(base64.b64encode(text.encode()).decode() for text in (pem, body)))
    yield from (key.public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).decode() + " ann@host" for key in keys)
    yield from (json.dumps(RSA_JWK), key_set(EC_JWK), str(EC_JWK), encode(json.dumps(okp(ED448)).encode()),
                f"<RSAKeyValue><Modulus>{RSA_JWK['n']}</Modulus><Exponent>AQAB</Exponent></RSAKeyValue>")


def test_a_public_key_is_no_secret(nodes):
    def dry_run(secret):
        return nodes[0].api.call("POST", "/v1/apply?dryRun=true", site("jwt", {"jwt": {"secret": secret}}))

    for text in public_encodings():
        response = dry_run(text)
        assert response.status == 422 and "is a public key" in response.text and text[-30:] not in response.text, text
    assert "is a private key" in dry_run(issue("idp").key_pem).text
    for text in (os.urandom(32).hex(), encode(os.urandom(1500)), "this is not the PUBLIC KEY of anyone",
                 json.dumps({"kty": "oct", "k": encode(os.urandom(32))})):
        assert dry_run(text).status == 200, text
