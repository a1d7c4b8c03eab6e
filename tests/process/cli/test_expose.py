"""expose and create on existing objects, passwords, and certificates in one command."""

import base64
import contextlib
import json
import os
import pty
import select
import socket
import ssl
import subprocess
from pathlib import Path

import pytest

from support.acme_ca import Ca, Relay, Server
from support.api import backend, route
from support.cluster import SKEINCTL, TOP, Cluster
from support.netns import private_network
from support.pki import Pki, server_context
from support.ports import free_port
from support.wait import SLOW, until

LETS_ENCRYPT = "https://acme-v02.api.letsencrypt.org/directory"
ADDRESS = "127.0.0.1:9"


@contextlib.contextmanager
def started(folder, https=True):
    """A node that cannot reach a public CA, because its proxy does not exist."""
    cluster = Cluster(folder, 1, workers=1)
    node = cluster[0]
    node.https_port = free_port()
    try:
        node.start(env={"https_proxy": f"http://{ADDRESS}", "no_proxy": "127.0.0.1"},
                   extra=("--listen.https", f"127.0.0.1:{node.https_port}") if https else ()).wait_ready()
        yield node
    finally:
        cluster.stop()


@pytest.fixture(name="node", scope="module")
def fixture_node(tmp_path_factory):
    with started(tmp_path_factory.mktemp("expose"), https=False) as node:
        yield node


def succeeds(result) -> str:
    assert result.returncode == 0, result.stderr
    return result.stdout


def fails(result, code: int, text: str) -> None:
    assert result.returncode == code and text in result.stderr, result.stderr


def login(node, host: str, credentials: str):
    return node.get(host, headers={"Authorization": "Basic " + base64.b64encode(credentials.encode()).decode()})


def tenant(node) -> list[str]:
    token = {"kind": "Token", "metadata": {"name": "team"}, "spec": {"role": "Editor", "namespace": "team"}}
    return ["-n", "team", "--token", node.api.call("POST", "/v1/tokens", token).json()["secret"]]


def test_force_keeps_what_the_command_does_not_state(node, make_origin):
    old, new = make_origin("old").address, make_origin("new").address
    succeeds(node.ctl("expose", "app.test", old, "--basic-auth", "ann", stdin="\ufeffp\u00e4ss word\r\n"))
    stored = [node.api.get(kind, "app.test") for kind in ("routes", "backends")]
    stored[0]["metadata"]["labels"] = {"team": "a"}
    stored[0]["spec"]["errorPages"] = [{"status": 503, "body": "two\nlines"}]
    stored[1]["spec"]["balance"] = "RoundRobin"
    node.api.apply(stored)
    fails(node.ctl("expose", "app.test", new), 1, "--force")
    result = node.ctl("expose", "app.test", new, "--force", "--strict")
    assert "Route default/app.test unchanged" in succeeds(result)
    until(lambda: "new" in login(node, "app.test", "ann:p\u00e4ss word").text, "the new address serves")
    assert node.get("app.test").status == login(node, "app.test", "ann:wrong").status == 401
    assert node.api.get("backends", "app.test")["spec"]["balance"] == "RoundRobin"


def test_force_keeps_tls(node):
    succeeds(node.ctl("expose", "bare.test", ADDRESS, "--tls"))
    succeeds(node.ctl("expose", "bare.test", "127.0.0.1:10", "--force", "--strict"))
    assert node.api.get("routes", "bare.test")["status"]["effective"]["tls"] == {
        "termination": "Edge", "insecure": "Redirect"}


def test_a_password_for_an_existing_route(node, make_origin):
    node.api.apply([backend("web", make_origin("web").address), route("web", "web.test", "web")])
    for words, stdin, code, text in [
        (["web.test"], "", 2, "usage"),
        (["web.test", "--basic-auth", "ann:secret"], "", 2, "only a user name"),
        (["web.test", "--basic-auth", "ann"], "", 2, "1 to 72 bytes"),
        (["web.test", "--basic-auth", "ann"], "x" * 73, 2, "1 to 72 bytes"),
        (["web.test", "--htpasswd", "-"], "no colon\n", 1, "line 1"),
        (["none.test", "--basic-auth", "ann"], "x", 1, "add an ADDRESS"),
    ]:
        fails(node.ctl("expose", *words, stdin=stdin), code, text)
    succeeds(node.ctl("expose", "web.test", "--htpasswd", "-", stdin="ann:{PLAIN}a\nbob:{PLAIN}b\n"))
    until(lambda: node.get("web.test").status == 401, "the route is closed")
    assert login(node, "web.test", "bob:b").status == 200
    fails(node.ctl("expose", "web.test", "--basic-auth", "eve", stdin="e"), 1, "all its users")
    leader, follower = pty.openpty()
    with subprocess.Popen([SKEINCTL, "-s", node.url, "expose", "web.test", "--basic-auth", "eve", "--force"],
                          stdin=follower, stdout=follower, stderr=follower, start_new_session=True) as process:
        shown = b""
        for prompt in (b"Password: ", b"Repeat the password: ", b"configured"):
            while prompt not in shown:
                assert select.select([leader], [], [], 30 * SLOW)[0], shown
                shown += os.read(leader, 4096)
            os.write(leader, b"typed\n")
    os.close(leader)
    os.close(follower)
    assert process.returncode == 0 and b"typed" not in shown
    until(lambda: login(node, "web.test", "eve:typed").status == 200, "the typed password works")


def test_a_renewed_certificate_keeps_its_labels(node, tmp_path):
    first, second = (Pki(tmp_path).leaf("a.test", label=label) for label in ("first", "second"))
    node.api.apply({"kind": "Certificate", "metadata": {"name": "a", "labels": {"app": "x"}},
                    "spec": {"chain": Path(first.cert).read_text(), "key": Path(first.key).read_text()}})
    succeeds(node.ctl("create", "certificate", "a", "--cert", second.cert, "--key", second.key, "--force"))
    stored = node.api.get("certificates", "a")
    assert stored["metadata"]["labels"] == {"app": "x"} and stored["spec"]["chain"] == Path(second.cert).read_text()


def test_acme_errors_write_nothing(node):
    team = tenant(node)
    node.api.grant("team", "127.0.0.1")
    before = node.api.call("GET", "/v1/export").text
    for words, code, text in [
        (["shop.example.com", "--acme"], 1, "no HTTPS listener"),
        (["*.example.com", "--acme"], 1, "DNS-01"),
        (["192.0.2.1", "--acme"], 2, "not an IP address"),
        (["shop.internal", "--acme"], 1, "not a name in the public DNS"),
        (["shop.example.com", "--acme-ca", "letsencript"], 2, "letsencrypt-staging"),
        (["shop.example.com", "--acme-ca", "zerossl"], 1, "keyId"),
        (["shop.example.com", "--acme-email", "nobody"], 1, "acme.email"),
        (["shop.example.com", "--acme", *team], 1, "ask an admin"),
        (["shop.example.com", "--acme-ca", "letsencrypt", *team], 1, "only a cluster admin"),
    ]:
        fails(node.ctl("expose", words[0], ADDRESS, *words[1:]), code, text)
    result = node.ctl("expose", "shop.example.com", ADDRESS, "--acme", "--dry-run")
    assert LETS_ENCRYPT in succeeds(result) and "terms of service" in result.stderr
    assert node.api.call("GET", "/v1/export").text == before


def test_settings_store_the_url_of_a_named_ca(node):
    """No route asks for a certificate, so the node contacts no CA."""
    def settings(name: str):
        return {"kind": "Settings", "metadata": {"name": "default"}, "spec": {"acme": {"directory": name}}}

    node.api.apply(settings("LetsEncrypt"))
    assert node.api.get("settings", "default")["spec"]["acme"] == {"directory": LETS_ENCRYPT}
    assert node.api.apply(settings("letsencrypt")).json()["items"][0]["action"] == "unchanged"
    assert "do not trust" in node.api.apply(settings("letsencrypt-staging"), "?strict", expect=409).text
    names = node.api.apply(settings("buypass"), expect=422).text.split("one of ")[1].split(";")[0].split(", ")
    assert len(names) == 7
    for name in names:
        node.api.apply(settings(name), "?dryRun")
    node.api.apply(settings("letsencrypt"), "?delete")


@pytest.mark.long
def test_a_private_ca_issues_in_one_command(tmp_path):
    with contextlib.ExitStack() as stack:
        ca = Ca(tmp_path, stack)
        node = stack.enter_context(started(tmp_path / "node"))
        spec = {"trustedProxies": ["10.0.0.0/8"], "acme": {**ca.settings, "email": None}}
        node.api.apply({"kind": "Settings", "metadata": {"name": "default"}, "spec": spec})
        fails(node.ctl("expose", "closed.test", ADDRESS, "--acme"), 1, "port 80 or 443")
        ca.tls.target = node.https_port  # port 80 stays closed, so the first validation fails
        assert "issued" in succeeds(node.ctl("expose", "a.test", ADDRESS, "--acme-email", "ops@example.com"))
        ca.http.target = node.http_port
        assert "issued" in succeeds(node.ctl("expose", "b.test", ADDRESS, "--acme", *tenant(node)))
        succeeds(node.ctl("expose", "a.test", "127.0.0.1:10", "--force", "--strict"))
        context = ssl.create_default_context(cadata=ca.root)
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        for host in ("a.test", "b.test"):
            context.wrap_socket(socket.create_connection(("127.0.0.1", node.https_port)), server_hostname=host).close()
        stored = node.api.get("settings", "default")["spec"]
        assert stored["trustedProxies"] == ["10.0.0.0/8"] and stored["acme"]["email"] == "ops@example.com"
        fails(node.ctl("expose", "shop.example.com", ADDRESS, "--acme-ca", "letsencrypt"), 1, "all hosts")


def test_an_unreachable_ca_is_reported(tmp_path):
    with started(tmp_path) as node:
        result = node.ctl("expose", "a.test", ADDRESS, "--acme-ca", f"https://{ADDRESS}/directory", "--timeout", "20s")
        fails(result, 1, "The cluster must reach the CA")


class Tunnel(Relay):
    """An HTTPS proxy that leads every CONNECT to one port."""

    def handle(self) -> None:
        head = b""
        while not head.endswith(b"\r\n\r\n"):
            head += self.request.recv(1) or b"\r\n\r\n"
        self.request.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
        super().handle()


class PublicCa(Ca):
    """Pebble without account binding, which also resolves example.com."""

    def run(self, *command: str) -> None:
        is_dns = "dnsmasq" in command[0]
        super().run(*command, *(["--address=/example.com/127.0.0.1", "--local=/example.com/"] if is_dns else []))


@pytest.mark.long
def test_the_recipe_of_the_manual(tmp_path):
    """In a private network, Pebble has the name of Let's Encrypt, and the node's trust store has its CA."""
    commands = Path(TOP, "docs/guides/acme.md").read_text().split("```sh\n")[1]
    with private_network(), contextlib.ExitStack() as stack:
        ca = PublicCa(tmp_path, stack, externalAccountBindingRequired=False)
        ca.server_context = server_context(ca.pki.leaf("acme-v02.api.letsencrypt.org"))
        ca.intercept = lambda request: request.path == "/directory" and ca.fetch(
            ca.port, "GET", "/dir", headers={"Host": "acme-v02.api.letsencrypt.org"})
        proxy = Server(Tunnel, ca)
        proxy.target = int(ca.settings["directory"].split(":")[2].split("/")[0])
        wrapper = tmp_path / "skeind"
        cluster = Cluster(tmp_path / "node", 1, workers=1)
        stack.callback(cluster.stop)
        node = cluster[0]
        wrapper.write_text(f"""#!/bin/sh
exec unshare -m sh -c 'mount --bind {ca.pki.authority().cert} /etc/ssl/certs/ca-certificates.crt && exec "$@"' \\
    - {node.program} "$@"
""")
        wrapper.chmod(0o755)
        node.program, ca.http.target = str(wrapper), node.http_port
        node.start(env={"https_proxy": f"http://127.0.0.1:{proxy.port}", "no_proxy": ""},
                   extra=("--listen.https", "127.0.0.1:443")).wait_ready()
        result = node.ctl(*commands.split("```")[0].split()[1:])
        output = succeeds(result) + result.stderr
        expected = commands.split("```text\n")[1].split("```")[0]
        assert not [line for line in expected.splitlines() if line.split(" until ")[0] not in output], output
        assert json.dumps(LETS_ENCRYPT) in node.api.call("GET", "/v1/settings/default").text
        context = ssl.create_default_context(cadata=ca.root)
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        context.wrap_socket(socket.create_connection(("127.0.0.1", 443)), server_hostname="shop.example.com").close()


def test_health_check(node) -> None:
    def check(*options: str) -> object:
        succeeds(node.ctl("expose", "checked.test", ADDRESS, "--force", *options))
        return node.api.get("backends", "checked.test")["spec"]["healthCheck"]

    assert check("--health-check", "/up") == check() == {"type": "Http", "path": "/up"}
    succeeds(node.ctl("patch", "backend", "checked.test", "-p", "spec: {healthCheck: {fall: 5}}"))
    assert check("--health-check", "/ready") == {"type": "Http", "path": "/ready", "fall": 5}
    assert check("--health-check", "tcp") == {"type": "Tcp"}
    for words, text in (([ADDRESS, "--health-check", "up"], "expected a path"), (["--health-check", "/"], "ADDRESS")):
        result = node.ctl("expose", "checked.test", *words)
        assert result.returncode == 2 and text in result.stderr
