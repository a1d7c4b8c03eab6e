"""Certificates and a client for the admin API over TLS."""

import http.client
import json
import os
import ssl
import subprocess

from support.cluster import skeinctl
from support.wait import SLOW


def _openssl(*args):
    subprocess.run(["openssl", *args], check=True, capture_output=True)


class Files:
    """An authority and what it signed, in a folder."""

    def __init__(self, folder):
        self.folder = str(folder)
        self.ca = self._path("ca.pem")
        _openssl("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                 "-keyout", self._path("ca.key"), "-out", self.ca, "-subj", "/CN=test authority",
                 "-days", "30", "-addext", "keyUsage=critical,keyCertSign")

    def _path(self, name):
        return os.path.join(self.folder, name)

    def sign(self, name, extensions):
        key, request, chain = (self._path(name + end) for end in (".key", ".csr", ".pem"))
        _openssl("req", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                 "-keyout", key, "-out", request, "-subj", f"/CN={name}")
        with open(self._path("ext"), "w", encoding="ascii") as file:
            file.write(extensions)
        _openssl("x509", "-req", "-in", request, "-CA", self.ca, "-CAkey", self._path("ca.key"),
                 "-CAcreateserial", "-out", chain, "-days", "30", "-extfile", self._path("ext"))
        return chain, key

    def server(self, name="server"):
        return self.sign(name, "subjectAltName=DNS:localhost,IP:127.0.0.1\n")


class Answer:
    def __init__(self, status, headers, body):
        self.status, self.headers, self.body = status, headers, body

    def json(self):
        return json.loads(self.body)

    def __repr__(self):
        return f"{self.status} {self.body[:400]!r}"


class Secure:
    """A node whose admin port speaks TLS; its unix socket makes the first token."""

    def __init__(self, node, files, context=None):
        self.node = node
        self.ca = files.ca
        self.url = f"https://localhost:{node.admin_port}"
        self.context = context or ssl.create_default_context(cafile=files.ca)

    def connect(self):
        return http.client.HTTPSConnection("127.0.0.1", self.node.admin_port, context=self.context, timeout=20 * SLOW)

    def call(self, method, path, token=None, body=None, headers=None, over=None):
        """`over` is a result of connect(), which stays open."""
        connection = over or self.connect()
        fields = dict(headers or {})
        if token:
            fields["Authorization"] = f"Bearer {token}"
        if body is not None:
            fields.setdefault("Content-Type", "application/json")
            body = body if isinstance(body, str) else json.dumps(body)
        try:
            connection.request(method, path, body, fields)
            answer = connection.getresponse()
            return Answer(answer.status, answer.headers, answer.read().decode())
        finally:
            if not over:
                connection.close()

    def local(self, *args, **kwargs):
        """skeinctl over the unix socket."""
        return skeinctl(*args, server=f"unix://{self.node.socket}", **kwargs)

    def ctl(self, *args, token=None, env=None, **kwargs):
        environ = {"SKEIN_CA": self.ca, **(env or {})}
        if token:
            environ["SKEIN_TOKEN"] = token
        return skeinctl(*args, server=self.url, env=environ, **kwargs)

    def token(self, name, role, *more):
        made = self.local("token", "create", "--role", role, *more, name)
        assert made.returncode == 0, made.stderr
        secret = made.stdout.strip()
        assert secret.startswith("skein_") and len(secret) == 49, made
        return secret

    def audit(self):
        shown = self.local("audit", "--limit", "1000", "-o", "json")
        assert shown.returncode == 0, shown.stderr
        return json.loads(shown.stdout)["items"]
