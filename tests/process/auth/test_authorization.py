"""Claim requirements, issuers, PEM keys, API keys, auth variables and forward auth options, through a non-owner too."""

import hashlib
import json
import pathlib
import secrets
import textwrap

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat

from process.auth.identity import captures, logged, settings, unique_path
from support.api import apply, backend, documents, route
from support.auth import EDGE, PLAIN, SECRET, Server, bearer, curl, explain, forward, jwks, login, send, site
from support.client import send_raw
from support.tokens import EC, ED448, ED25519, RSA, token
from support.x509 import issue

KEY, OTHER_KEY = "k+/=" + secrets.token_hex(16), secrets.token_hex(16)
KEYS = [{"name": "ci", "key": KEY}, {"name": "ops", "sha256": hashlib.sha256(OTHER_KEY.encode()).hexdigest().upper()}]


@pytest.fixture(name="nodes", scope="module")
def fixture_nodes(module_site):
    cluster = module_site()
    with Server() as cluster.web:
        apply(cluster, backend("web", cluster.web.address), backend("service", cluster.web.address))
        yield cluster


def status(nodes, host, headers=None, path="/"):
    """Sends a request through the non-owner, and checks that explain agrees."""
    result = send(nodes[1], host, headers, path).status
    assert explain(nodes[1], f"http://{host}{path}", headers) == result
    return result


def refusal(nodes, document):
    return nodes[0].api.call("POST", "/v1/apply", document, expect=422).text


def signed(**claims):
    return bearer(SECRET, "HS256", **claims)


def bare(headers):
    return headers["Authorization"].split()[1]


def pem(key, form=PublicFormat.SubjectPublicKeyInfo):
    return key.public_key().public_bytes(Encoding.PEM, form).decode()


def edits(**values):
    return [{"name": name.replace("_", "-"), "value": value} for name, value in values.items()]


@pytest.mark.parametrize("claim, values, accepted, forbidden", [
    ("scope", ["write", "all"], ["write", "read write", "all  x", ["x", "all"]],
     ["writer", "read,write", "Write", "read\twrite", "x write\0", ["read write"], "", None]),
    ("groups", ["Admins", "Site Staff"], ["Admins", "Site Staff", ["x", "Site Staff"]],
     ["Not Admins", ["Not Admins"], [["Admins"]], {"Admins": 1}, []]),
    ("https://example.com/roles", ["a"], [["a"]], [["b"], "b a"]),
    ("level", ["3", "true", "null"], [3, "3", True, [1, 3]], [30, 3.5, False, [None]]),
])
def test_require_compares_each_type_of_claim(nodes, claim, values, accepted, forbidden):
    apply(nodes, site("need", {"jwt": {"secret": SECRET, "require": [{"claim": claim, "values": values}]}}))
    for expected, samples in ((200, accepted), (403, forbidden)):
        for value in samples:
            assert status(nodes, "need", signed(**{claim: value})) == expected, value


def test_all_requirements_hold_on_every_spelling_of_the_path(nodes):
    require = [{"claim": "realm_access.roles", "values": ["admin"]}, {"claim": "scp", "values": ["w"]}]
    apply(nodes, settings(), site("need", {"jwt": {"secret": SECRET}}),
          route("admin", "need", "web", path="/a/b", tls=EDGE, auth={"jwt": {"secret": SECRET, "require": require}}))
    admin = {"sub": "ann", "realm_access": {"roles": ["admin"]}}
    assert status(nodes, "need", signed(**admin, scp="r w"), "/a/b") == 200
    assert status(nodes, "need", signed(**admin, scp="w", exp=1), "/a/b") == 401
    assert status(nodes, "need", {"Authorization": "Bearer " + token('"scp":"w","scp":"r"')}, "/a/b") == 401
    assert [status(nodes, "need", signed(), path) for path in ("/a", "/a%2Fb", "/a//b")] == [200, 403, 403]
    path = "/a/b" + unique_path()
    for code, headers, _ in curl(nodes, "need", "--oauth2-bearer", bare(signed(**admin, scp="r")), path=path):
        assert (code, headers["www-authenticate"]) == (403, ['Bearer error="insufficient_scope"'])
    line = logged(nodes[0], path)
    assert json.loads(line)["user"] == "ann" and '"insufficient_scope"' in line and "the claim scp" in line


def test_each_issuer_has_its_own_keys(nodes):
    keys = {name: ec.generate_private_key(ec.SECP256R1()) for name in ("fetched", "also", "text", "pem", "shared")}
    for name in ("fetched", "also"):
        nodes.web.responses["/" + name] = (200, [], jwks(k=keys[name]))
    apply(nodes, site("issuers", {"jwt": {"publicKeys": pem(keys["shared"]), "audiences": ["api"], "issuers": [
        *({"issuer": name, "jwksFrom": {"backend": source, "host": "idp", "path": "/" + name}}
          for name, source in (("fetched", "web"), ("also", "service"))),
        {"issuer": "text", "jwks": jwks(k=keys["text"]), "audiences": ["x"]},
        {"issuer": "pem", "publicKeys": pem(keys["pem"])}, {"issuer": "shared"},
        {"issuer": "down", "jwksFrom": {"backend": "missing", "host": "idp"}}]}}))
    for signer, key in keys.items():
        for issuer in (*keys, "unknown", None):
            response = send(nodes[1], "issuers", bearer(key, header={"kid": "k"}, iss=issuer))
            assert response.status == (200 if issuer == signer else 401), (signer, issuer)
    assert [status(nodes, "issuers", bearer(keys[issuer], iss=issuer, aud=audience))
            for issuer in ("text", "pem") for audience in ("x", "api")] == [200, 401, 401, 200]
    assert send(nodes[1], "issuers", bearer(EC, iss="down")).status == 503


def test_pem_keys_as_people_save_them(nodes):
    ca_key = ec.generate_private_key(ec.SECP256R1())
    authority = issue("ca", ca=True, key=ca_key)
    chain = issue("signer", authority, key=EC).pem + authority.pem
    curves = [ec.generate_private_key(curve()) for curve in (*[ec.SECP256R1] * 4, ec.SECP521R1)]
    for text, signers in (
            (pem(RSA), [(RSA, "RS256"), (RSA, "PS512")]), (pem(RSA, PublicFormat.PKCS1), [(RSA, "RS256")]),
            ("\ufeff" + pem(ED25519).replace("\n", "\r\n") + "# next\r\n" + pem(ED448).strip(),
             [(ED25519, "EdDSA"), (ED448, "EdDSA")]),
            (textwrap.indent(pem(EC), "  "), [(EC, "ES256")]), (pem(RSA).replace("\n", " "), [(RSA, "RS256")]),
            (issue("self", key=RSA).pem * 2, [(RSA, "RS256")]),
            ("".join(map(pem, [*curves, EC])), [(EC, "ES256"), (curves[4], "ES512")]), (chain, [(EC, "ES256")])):
        apply(nodes, site("pem", {"jwt": {"publicKeys": text}}))
        for key, algorithm in signers:
            for header in (None, {"kid": "any"}):
                assert status(nodes, "pem", bearer(key, algorithm, header)) == 200, text
        assert status(nodes, "pem", bearer(ca_key)) == status(nodes, "pem", signed()) == 401


def test_a_token_in_another_header_or_in_the_query(nodes):
    good = bare(signed())
    apply(nodes, site("where", {"jwt": {"secret": SECRET, "header": "X-Token"}}))
    for value in (good, "bearer " + good):
        seen = send(nodes[1], "where", {"X-Token": value, "X_Token": "forged", **login()}).json()
        assert seen["x-token"] == value and "x_token" not in seen and "authorization" in seen
    assert status(nodes, "where", signed()) == 401
    apply(nodes, site("where", {"jwt": {"secret": SECRET, "query": "t"}}))
    for query, rest in ((f"t={good}", ""), (f"a=%20&%74={good}&tt=2", "?a=%20&tt=2"), (f"a&t={good}", "?a")):
        for code, _, body in curl(nodes, "where", path="/p?" + query):
            seen = json.loads(body)
            assert (code, seen["path"], seen["authorization"]) == (200, "/p" + rest, "Bearer " + good)
    absolute = f"GET http://where/absolute?t={good} HTTP/1.1\r\nHost: where\r\nConnection: close\r\n\r\n"
    assert b'"path": "/absolute"' in send_raw(nodes[0].http_port, absolute.encode())
    assert send(nodes[1], "where", signed(), "/?t=forged&a&t=2").json()["path"] == "/?a"
    assert [status(nodes, "where", headers, "/?" + query) for headers, query in (
        (None, f"t={good}"), (None, f"t={good}&t={good}"), (None, "t=%"), (login(), f"t={good}"))] == [200] + [401] * 3
    path = unique_path()
    apply(nodes, settings())
    assert send(nodes[0], "where", login(), f"{path}?t={good}").status == 401
    assert "cannot use the query" in logged(nodes[0], path)


def test_api_keys(nodes):
    many = [{"name": f"user-{n}", "key": f"{n:020}\n"} for n in range(1022)]
    apply(nodes, site("keys", {"apiKey": {"keys": KEYS + many, "query": "key", "userHeader": "X-User"}}))
    for args, path in ((("-H", "X-API-Key: " + KEY), "/p"), ((), "/p?key=" + KEY)):
        for code, _, body in curl(nodes, "keys", *args, "-H", "X_User: root", "-H", "X_API_Key: root", path=path):
            assert (code, json.loads(body)["x-user"], json.loads(body)["path"]) == (200, "ci", "/p")
            assert KEY not in body and "root" not in body
    for key, user in ((OTHER_KEY, "ops"), (f"{0:020}", "user-0"), (f"Bearer {1021:020}", "user-1021")):
        assert send(nodes[1], "keys", {"X-API-Key": key}).json()["x-user"] == user
    assert status(nodes, "keys", {"X-API-Key": KEY}) == 200
    for key in ("", KEY[:-1], KEY + "x", KEYS[1]["sha256"].lower()):
        assert status(nodes, "keys", {"X-API-Key": key}) == 401
    apply(nodes, site("keys", {"apiKey": {"keys": KEYS, "query": "key", "header": "Authorization", "keepKey": True}}))
    assert send(nodes[1], "keys", None, "/?key=" + KEY).json()["path"] == "/?key=" + KEY
    seen = send(nodes[1], "keys", {"Authorization": "Bearer " + KEY}, "/?key=unverified").json()
    assert (seen["authorization"], seen["path"]) == ("Bearer " + KEY, "/")


def test_api_keys_are_stored_as_hidden_hashes(nodes):
    def write(*keys, expect=200):
        return nodes[0].api.apply(documents(site("stored", {"apiKey": {"keys": keys}})), expect=expect).text

    def accepted():
        return [send(nodes[1], "stored", {"X-API-Key": key}).status == 200 for key in (KEY, OTHER_KEY)]

    document = documents(site("stored", {"apiKey": {"keys": KEYS}}))
    shown = nodes[0].ctl("diff", "-f", "-", stdin=document).stdout + write(*KEYS)
    assert "unchanged" in write(*KEYS) and "unchanged" in write({"name": "ops"}, {"name": "ci"}) + write(*KEYS[::-1])
    shown += write(KEYS[0]) + write({"name": "ci"}, {"name": "ci", "key": OTHER_KEY})
    assert accepted() == [True, True]
    assert "needs key or sha256" in write({"name": "ci"}, expect=422)
    shown += nodes[1].ctl("export").stdout + nodes[0].ctl("history", "route", "stored").stdout
    shown += nodes[0].api.call("GET", "/v1/audit", expect=200).text + nodes[0].log()
    stored = b"".join(path.read_bytes() for node in nodes for path in pathlib.Path(node.folder).rglob("*")
                      if path.is_file())
    for key in (KEY, OTHER_KEY):
        for secret in (key, hashlib.sha256(key.encode()).hexdigest()):
            assert secret not in shown and secret.encode() not in stored
    write({"name": "ci", "key": OTHER_KEY}, {"name": "lost"})
    assert accepted() == [False, True]
    assert "keys[1] (lost) has neither key" in str(nodes[0].api.get("routes", "stored")["status"]["warnings"])


@pytest.mark.parametrize("log_format", ["json", "combined"])
def test_credentials_stay_out_of_logs_and_redirects(nodes, log_format):
    jwt_auth = {"jwt": {"secret": SECRET, "query": "t", "header": "X-Token", "cookie": "session"}}
    key_auth = {"apiKey": {"keys": KEYS, "query": "key"}}
    wanted = {**captures("X-Token", "X-API-Key", "Cookie", "X-Kept"), "cookies": [{"name": "session"}]}
    apply(nodes, settings(log_format, captures=wanted), route("plain", "plain", "web"),
          route("log-open", "log", "web"), route("log-jwt", "log", "web", path="/jwt", auth=jwt_auth),
          route("log-key", "log", "web", path="/key", auth=key_auth),
          route("log-denied", "log", "web", path="/denied", auth=key_auth, denyFrom=["127.0.0.0/8"]),
          route("log-away", "log", path="/away", auth=key_auth, redirect={"host": "other"}),
          route("log-tls", "log", "web", path="/tls", auth=key_auth, tls={**EDGE, "insecure": "Redirect"}))
    good = bare(signed())
    headers = {"X-Token": good, "X-API-Key": OTHER_KEY, "Cookie": f"session={good}; a=1", "X-Kept": "kept",
               "Referer": f"http://log/?key={OTHER_KEY}"}
    for host, prefix, expected in (("log", "/jwt", 200), ("log", "/key", 200), ("log", "/open", 200),
                                   ("log", "/denied", 403), ("log", "/away", 302), ("log", "/tls", 308),
                                   ("log", "/%00", 400), ("unknown", "", 404)):
        path = prefix + unique_path()
        query = f"?a=1&%6Bey={OTHER_KEY}" + (f"&t={good}" if expected // 100 != 3 else "")
        response = send(nodes[1], host, headers, path + query)
        assert response.status == expected, prefix
        for node in nodes if expected not in (400, 404) else [nodes[1]]:
            line = logged(node, path)
            assert path + "?a=1&%6Bey=***" in line and OTHER_KEY not in line and good[-20:] not in line
            assert ('"kept"' in line) == (log_format == "json")
        if expected // 100 == 3:
            assert response.headers["location"].endswith(path + "?a=1")
            question = {"url": f"http://log{path}{query}"}
            assert OTHER_KEY not in nodes[1].api.call("POST", "/v1/explain", question, expect=200).text
    path = unique_path()
    malformed = f"GET {path}?key={OTHER_KEY} HTTP/1.1\r\nHost: log\r\nno colon\r\n\r\n"
    assert send_raw(nodes[1].http_port, malformed.encode()).startswith(b"HTTP/1.1 400")
    assert path + "?key=***" in logged(nodes[1], path)
    path = unique_path()
    assert send(nodes[0], "plain", None, path + "?key=public").status == 200
    assert path + "?key=public" in logged(nodes[0], path)


@pytest.mark.parametrize("auth, credentials, variable", [
    ({"basic": {**PLAIN["basic"], "userHeader": "X-Own"}}, login(), "auth.user"),
    ({"apiKey": {"keys": [{"name": "ann", "key": KEY}], "userHeader": "X-Own"}}, {"X-API-Key": KEY}, "auth.user"),
    ({"jwt": {"secret": SECRET, "claimHeaders": [{"claim": "sub", "header": "X-Own"}]}},
     signed(sub="ann", **{"https://a.test/x": {"Name": "ann"}}), "auth.claim.https://a.test/x.Name"),
    (forward("/allow", userFrom="X-Login", responseHeaders=["X-Own"]), {}, "auth.header.x-LOGIN"),
], ids=["basic", "apiKey", "jwt", "forward"])
def test_variables_hold_the_verified_identity(nodes, auth, credentials, variable):
    nodes.web.responses["/allow"] = (200, [("X-Login", "ann"), ("X-Own", "ann")], "")
    values = edits(x_a="%{auth.user}", x_b=f"%{{{variable}}}", x_c="%{request.header.x-own}")
    apply(nodes, site("vars", auth, headers={"request": values, "response": values}))
    sent = {**credentials, "X-A": "root", "X_B": "root", "X-Own": "root", "X-Login": "root"}
    for code, headers, body in curl(nodes, "vars", *(f"-H{name}: {value}" for name, value in sent.items())):
        seen = json.loads(body)
        assert code == 200 and "x_b" not in seen
        assert all([seen[name]] == headers[name] == ["ann"] for name in ("x-a", "x-b", "x-c"))


def test_variables_in_the_query_and_for_one_target(nodes):
    document = site("vars", {"jwt": {"secret": SECRET, "query": "t"}}, rewrite={"query": edits(user="%{auth.user}")})
    document["spec"]["to"][0]["headers"] = {"request": edits(x_a="%{auth.user}")}
    apply(nodes, document)
    for user, path in (("a&b", "/?user=a%26b"), (None, "/")):
        seen = send(nodes[1], "vars", {"X-A": "root"}, f"/?user=root&t={bare(signed(sub=user))}").json()
        assert (seen["path"], seen.get("x-a")) == (path, user)


def test_an_absent_value_leaves_no_header_of_the_client(nodes):
    values = [*edits(x_a="%{auth.user}", x_token="%{auth.claim.none}"),
              {"action": "Add", "name": "X-B", "value": "%{auth.claim.role}"}]
    apply(nodes, site("vars", {"jwt": {"secret": SECRET, "header": "X-Token"}}, headers={"request": values}))
    for claims in ({}, {"sub": "root ", "role": "root\r\nX: 1"}):
        forged = "X-A: root\r\nX_A: root\r\nX-B: root\r\nX_B: root\r\n"
        head = f"POST / HTTP/1.1\r\nHost: vars\r\nX-Token: {bare(signed(**claims))}\r\nConnection: close\r\n{forged}"
        response = send_raw(nodes[1].http_port, f"{head}Transfer-Encoding: chunked\r\n\r\n0\r\n{forged}\r\n".encode())
        assert response.startswith(b"HTTP/1.1 200") and b"root" not in response and b"x-token" not in response


def test_forward_auth_sends_fixed_headers_and_the_certificate(nodes, tmp_path):
    authority = issue("ca", ca=True)
    client = issue("ann", authority)
    (tmp_path / "client.pem").write_text(client.pem + client.key_pem)
    path = unique_path()
    nodes.web.responses[path] = (200, [("Set-Cookie", "a=1"), ("Set-Cookie", "b=2")], "")
    values = [*edits(x_app="wiki", x_cn="%{cert.cn}", x_forwarded_proto="own"),
              {"action": "Delete", "name": "Authorization"}, {"action": "Add", "name": "X-Path", "value": "%{path}"}]
    tls = {**EDGE, "clientAuth": {"policy": "Optional", "ca": authority.pem}}
    apply(nodes, route("sub", "sub", "web", tls=tls,
                       auth=forward(path, requestHeaders=values, responseHeaders=["Set-Cookie"])))
    forged = [f"-H{name}: root" for name in ("X-App", "X_App", "X-CN", "x_cn", "X-Path", "Authorization")]
    results = curl(nodes, "sub", "--cert", tmp_path / "client.pem", *forged, path="/p")
    for name, (code, headers, _) in zip([None, "ann"] * 2, results):
        seen = nodes.web.next(path)
        assert (code, headers["set-cookie"], seen.get("x-cn")) == (200, ["a=1", "b=2"], name)
        assert (seen["x-app"], seen["x-forwarded-proto"], seen["x-path"]) == ("wiki", "own", "/p")
        assert "root" not in seen.values()


BROWSERS = [{}, {"Accept": "*/*"}, {"Accept": "text/html,*/*;q=0.8", "X-Requested-With": "com.example.app"},
            {"Sec-Fetch-Mode": "navigate", "Accept": "image/png"},
            {"Sec-Fetch-Mode": "same-origin", "Accept": "text/html"}]
SCRIPTS = [{"Sec-Fetch-Mode": "cors", "Accept": "text/html"}, {"Sec-Fetch-Mode": "same-origin", "Accept": "*/*"},
           {"X-Requested-With": "xmlhttprequest", "Accept": "text/html"}, {"Accept": "application/json, */*"},
           {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13"}]


@pytest.mark.parametrize("code, fields, options", [(401, [], {"signIn": "/in"}),
                                                   (302, [("Location", "/in?rd=%2F")], {})])
def test_scripts_get_401_instead_of_the_sign_in_redirect(nodes, code, fields, options):
    nodes.web.responses["/deny"] = (code, [*fields, ("Set-Cookie", "a=1")], "")
    apply(nodes, site("sso", forward("/deny", **options)), site("all", forward("/deny", signInFor="All", **options)))
    for host, expected, samples in (("sso", 302, BROWSERS), ("sso", 401, SCRIPTS), ("all", 302, SCRIPTS)):
        for headers in samples:
            response = send(nodes[1], host, headers)
            assert response.status == expected, headers
            assert (response.headers["location"], response.headers["set-cookie"]) == ("/in?rd=%2F", "a=1")
    assert {result for result, _, _ in curl(nodes, "sso", "-HAccept: application/json")} == {401}


def test_a_route_for_some_clients_removes_the_identity_headers_of_its_host(nodes):
    office = {"match": {"clients": ["127.0.0.0/8"]}, "tls": EDGE}
    apply(nodes, route("office", "office-or-login", "web", **office),
          route("office-set", "office-or-login", "web", path="/set", **office,
                headers={"request": edits(X_Copy="%{request.header.x-user}", X_User="office")}),
          route("office-open", "office-or-login", "web", path="/open", tls=EDGE),
          route("office-sso", "office-or-login", "web", path="/sso", tls=EDGE,
                auth=forward("/", responseHeaders=["Authorization", "X-Email"])),
          site("office-or-login", {"basic": {**PLAIN["basic"], "userHeader": "X-User"}}))
    forged = ("-HX-User: boss", "-HX_User: boss", "-HX-Email: boss", "-HAuthorization: own")
    for path, user in (("/", None), ("/set", "office")):
        for code, _, body in curl(nodes, "office-or-login", *forged, path=path):
            seen = json.loads(body)
            assert (code, seen.get("x-user"), seen["authorization"]) == (200, user, "own") and "boss" not in body
    assert "x-user" not in send(nodes[1], "office-or-login", {"X-User": "own"}, "/open").json()


def test_a_stored_secret_does_not_pass_to_another_issuer(nodes):
    issuers = [{"issuer": "a", "publicKeys": pem(EC)}, {"issuer": "b"}]
    apply(nodes, site("kept", {"jwt": {"secret": SECRET}}))
    assert "not kept" in refusal(nodes, site("kept", {"jwt": {"issuers": issuers}}))
    apply(nodes, site("kept", {"jwt": {"secret": SECRET, "issuers": issuers}}))
    apply(nodes, site("kept", {"jwt": {"issuers": issuers[::-1]}}))
    assert status(nodes, "kept", signed(iss="b")) == 200
    for changed in ({"issuers": [*issuers, {"issuer": "c"}]}, {"issuers": [{"issuer": "a"}]}, {"issuer": "a"}, {}):
        assert "not kept" in refusal(nodes, site("kept", {"jwt": changed}))
    assert "placeholder" in refusal(nodes, site("kept", {"jwt": {"secret": "${THE_JWT_SECRET_FROM_THE_ENVIRONMENT}"}}))


def test_captures_hide_authorization_and_the_tokens_of_the_service(nodes):
    names = ("Authorization", "X-Access-Token", "X-Group")
    nodes.web.responses["/tokens"] = (200, list(zip(names, ("Bearer " + KEY, KEY, "staff"))), "")
    apply(nodes, settings(captures=captures(*names)), site("tokens", forward("/tokens", responseHeaders=names)),
          site("mistake", {"apiKey": {"keys": KEYS}}))
    for host, expected in (("mistake", 401), ("tokens", 200)):
        path = unique_path()
        assert send(nodes[1], host, {"Authorization": "Bearer " + KEY}, path).status == expected
        assert KEY not in logged(nodes[1], path)
        line = logged(nodes[0], path)
        assert KEY not in line and '"***"' in line and ('"staff"' in line) == (host == "tokens")


def test_a_limit_by_an_identity_header_is_reported(nodes):
    auth = {"apiKey": {"keys": KEYS, "userHeader": "X-User"}}
    for header, by_address in (("x-user", True), ("X-API-Key", False)):
        limit = {"requests": 9, "key": "Header", "header": header}
        assert ("use key: User" in apply(nodes, site("limited", auth, rateLimits=[limit])).text) == by_address
        steps = nodes[1].api.call("POST", "/v1/explain", {"url": "http://limited/"}, expect=200).text
        assert ("counted per client address" in steps) == by_address


def test_invalid_settings_name_their_cause(nodes):
    private = EC.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
    own = {"issuer": "a", "publicKeys": pem(EC)}
    for auth, message in (
            *(({"jwt": {"publicKeys": text}}, message) for text, message in (
                (private, "private key"), (pem(EC) + private, "private key"), (jwks(k=EC), "has no key"),
                (pem(EC) + pem(RSA)[:200], "block 2"), (pem(EC) * 9, "more than 8"),
                (pem(rsa.generate_private_key(65537, 1024)), "2048"),
                (pem(ec.generate_private_key(ec.SECP256K1())), "none of"))),
            ({"jwt": {"issuers": [own, own]}}, "repeats"), ({"jwt": {"issuers": [own], "issuer": "a"}}, "with issuers"),
            ({"jwt": {"issuers": [own], "secret": SECRET}}, "nothing uses"),
            ({"jwt": {"issuers": [{**own, "publicKeys": "x"}]}}, "issuers[0].publicKeys"),
            ({"jwt": {"require": [{"claim": "a"}]}}, "values"), ({"jwt": {"query": "a&b"}}, "parameter name"),
            *(({"apiKey": {"keys": keys}}, message) for keys, message in (
                ([{"name": "a", "key": "hunter2"}], "20 to"), ([{"name": "a", "sha256": "hunter2"}], "64 hex"),
                ([{"key": KEY}], "name"), ([KEYS[0], KEYS[0]], "same key"), ([{"name": "a"}] * 1025, "1024"),
                ([KEY], "expected"), (KEY, "expected"), ([{"name": "a", "key": 123456789123456789}], "expected"))),
            *(({"apiKey": {"keys": [{"name": "a", "key": form % "API_KEY_FROM_THE_ENVIRONMENT"}]}}, "placeholder")
              for form in ("${%s}", "key-${%s}", "$%s", "$(%s)", "{{%s}}", "{{ .%s }}", "<%s>", "%%%s%%")),
            ({"apiKey": {"keys": [{"name": "a", "key:" + KEY: None}]}}, "is not known"),
            ({"apiKey": {"keys": [{KEY: "ci"}]}}, "is not known"), ({"jwt": {"secret:hunter2": None}}, "is not known"),
            ({"apiKey": {"keys": [{"nmae": "ci"}]}}, "keys[0].nmae"),
            ({"apiKey": {"header": "X-API-Key: " + KEY}}, "X-API-Key:***"),
            ({"jwt": {"jwks": pem(EC)}}, "into publicKeys"), ({"jwt": {"jwks": "https://idp/keys"}}, "use jwksFrom"),
            (forward("/", requestHeaders=edits(a="%{auth.user}")), "before the service"),
            (forward("/", requestHeaders=edits(Host="a")), "cannot be changed")):
        text = refusal(nodes, site("bad", auth))
        assert message in text, text
        assert not any(secret in text for secret in ("hunter2", KEY, "123456789", private.split()[3]))
    for auth, variable in ((None, "user"), (forward("/"), "user"), (PLAIN, "claim.a"), (PLAIN, "header.a")):
        for side in ("request", "response"):
            headers = {side: edits(a=f"%{{auth.{variable}}}")}
            assert "available only" in refusal(nodes, site("bad", auth, headers=headers))
    assert "use rateLimits" in refusal(nodes, site("bad", PLAIN, rateLimit=[{"requests": 1}]))
    query = [{"action": "Add", "name": "user", "value": "%{auth.user}"}]
    assert "must be Set" in refusal(nodes, site("bad", PLAIN, rewrite={"query": query}))
    assert "available only" in refusal(nodes, settings(headers={"request": edits(a="%{auth.user}")}))
