"""A scripted OpenID provider, and a client with a cookie jar."""

import base64
import contextlib
import hashlib
import json
import secrets
import socket
import ssl
import time
from typing import Any
from urllib.parse import parse_qsl, urlencode, urlsplit

import jwt
from cryptography.hazmat.primitives.asymmetric import rsa

from support.client import Answer, request
from support.echo import Echo, Request, ok
from support.tokens import RSA


def as_json(value: Any, status: str = "200 OK") -> bytes:
    return bytes(ok(json.dumps(value).encode(), "Content-Type: application/json", status=status))


def query_of(url: str) -> dict[str, str]:
    return dict(parse_qsl(urlsplit(url).query))


class MockProvider(Echo):
    """Checks PKCE and rotates refresh tokens. `claims` and `fields` override those of its token responses."""

    def __init__(self, tls: ssl.SSLContext | None = None, host: str = "127.0.0.1") -> None:
        self.tls = tls
        super().__init__(host)
        self.issuer = f"{'https' if tls else 'http'}://{self.address}"
        self.codes: dict[str, dict[str, str]] = {}
        self.refresh_tokens: set[str] = set()
        self.claims: dict[str, Any] = {}
        self.fields: dict[str, Any] = {}
        self.userinfo: dict[str, Any] = {"sub": "ann", "email": "ann@example.com"}
        self.metadata = {"issuer": self.issuer, "authorization_endpoint": f"{self.issuer}/auth?tenant=a",
                         "token_endpoint": f"{self.issuer}/token", "jwks_uri": f"{self.issuer}/keys",
                         "userinfo_endpoint": f"{self.issuer}/me", "revocation_endpoint": f"{self.issuer}/revoke"}
        self.answers = {"/.well-known/openid-configuration": lambda _: as_json(self.metadata),
                        "/token": self.token, "/me": lambda _: as_json(self.userinfo)}
        self.new_key(publish=True, key=RSA)

    def _serve(self, connection: socket.socket) -> None:
        with contextlib.suppress(OSError):
            super()._serve(self.tls.wrap_socket(connection, server_side=True) if self.tls else connection)

    def new_key(self, publish: bool, key: rsa.RSAPrivateKey | None = None) -> None:
        self.key = key or rsa.generate_private_key(65537, 2048)
        if publish:
            public = json.loads(jwt.algorithms.RSAAlgorithm.to_jwk(self.key.public_key()))
            self.answers["/keys"] = as_json({"keys": [public]})

    def count(self, path: str) -> int:
        return sum(one.path == path for one in self.requests)

    def authorize(self, url: str) -> str:
        """Returns the target of the callback."""
        query, code = query_of(url), secrets.token_hex(8)
        self.codes[code] = query
        return f"{urlsplit(query['redirect_uri']).path}?{urlencode({'code': code, 'state': query['state']})}"

    def token(self, post: Request) -> bytes:
        form = dict(parse_qsl(post.body.decode()))
        asked = self.codes.pop(form.get("code", ""), {})
        digest = hashlib.sha256(form.get("code_verifier", "").encode()).digest()
        if form.get("refresh_token") in self.refresh_tokens:
            self.refresh_tokens.remove(form["refresh_token"])
        elif (asked.get("code_challenge") != base64.urlsafe_b64encode(digest).decode().rstrip("=")
              or asked["redirect_uri"] != form["redirect_uri"]):
            return as_json({"error": "invalid_grant"}, "400 Bad Request")
        claims = {"iss": self.issuer, "aud": "app", "sub": "ann", "exp": int(time.time()) + 600,
                  "nonce": asked.get("nonce"), **self.claims}
        refresh = secrets.token_hex(8)
        self.refresh_tokens.add(refresh)
        return as_json({"access_token": "access", "token_type": "Bearer", "expires_in": 600, "refresh_token": refresh,
                        "id_token": jwt.encode(claims, self.key, "RS256"), **self.fields})


class Visitor:
    def __init__(self, port: int, host: str) -> None:
        self.port, self.host = port, host
        self.cookies: dict[str, str] = {}

    def get(self, path: str = "/", method: str = "GET", **headers: str) -> Answer:
        cookie = "; ".join(f"{name}={value}" for name, value in self.cookies.items())
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        answer: Answer = request(self.port, method, path, headers={"Host": self.host, "Cookie": cookie, **named})
        for line in answer.headers.get_all("Set-Cookie", []):
            name, _, value = line.partition(";")[0].partition("=")
            self.cookies[name] = value
            if "Max-Age=0" in line:
                del self.cookies[name]
        return answer

    def chunks(self) -> list[str]:
        return [value for name, value in self.cookies.items() if "skein-oidc" in name and name[-1].isdigit()]

    def sign_in(self, provider: MockProvider, path: str = "/", **headers: str) -> Answer:
        """Returns the response to the callback."""
        start = self.get(path, "GET", **headers)
        assert start.status == 302, start
        return self.get(provider.authorize(start.headers["Location"]), "GET", **headers)
