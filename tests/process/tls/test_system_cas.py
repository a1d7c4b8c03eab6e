"""Each program finds the host's CA certificates where its distribution keeps them."""

import os
import shutil
import subprocess
from contextlib import closing

import pytest

from support.api import backend, route
from support.cluster import BIN, SKEINCTL, SKEIND, Node
from support.edge import Edge
from support.mounts import own_mounts
from support.pki import Pki, TlsScript, server_context
from support.proxy_driver import OK
from support.wait import until

pytestmark = own_mounts
RHEL = "pki/ca-trust/extracted/pem/tls-ca-bundle.pem"


class Host:
    """An /etc of its own, and a server whose CA is "good"."""

    def __init__(self, folder):
        self.folder, self.pki, self.paths = folder, Pki(folder), []
        self.origin = TlsScript(server_context(self.pki.leaf("127.0.0.1")), self._serve)
        self.url = f"https://{self.origin.address}"

    def _serve(self, wire, _):
        self.paths.append(wire.head()[0].split()[1])
        wire.send(OK.replace(b"\r\n", b"\r\nConnection: close\r\n", 1))

    def trust(self, path, ca="good"):
        (self.folder / "etc" / path).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(self.pki.authority(ca).cert, self.folder / "etc" / path)

    def program(self, path):
        script = self.folder / os.path.basename(path)
        script.write_text(f"#!/bin/sh\nexec unshare -m sh -c 'mount --bind {self.folder}/etc /etc && exec \"$@\"' - "
                          f'{path} "$@"\n')
        script.chmod(0o755)
        return str(script)

    def skeinctl_connects(self, **variables):
        self.paths.clear()
        subprocess.run([self.program(SKEINCTL), "-s", self.url, "get", "routes"], env={**os.environ, **variables},
                       timeout=120, check=False)
        return bool(self.paths)


@pytest.fixture(name="host")
def fixture_host(tmp_path, monkeypatch):
    for name in ("SSL_CERT_FILE", "SSL_CERT_DIR", "https_proxy", "HTTPS_PROXY"):
        monkeypatch.delenv(name, raising=False)
    host = Host(tmp_path)
    with closing(host.origin):
        yield host


@pytest.mark.parametrize("path", [RHEL, "pki/tls/certs/ca-bundle.crt", "ssl/ca-bundle.pem", "ssl/cert.pem"])
def test_skeinctl_finds_the_bundle(host, path):
    host.trust(path)
    assert host.skeinctl_connects()


def test_only_the_first_bundle_counts_unless_a_variable_names_another(host):
    host.trust(RHEL, "other")
    host.trust("ssl/cert.pem")
    assert not host.skeinctl_connects()
    assert host.skeinctl_connects(SSL_CERT_FILE="/etc/ssl/cert.pem")
    host.trust(RHEL)
    assert host.skeinctl_connects(SSL_CERT_FILE="/etc/missing")


def test_the_node_finds_it_for_endpoints_and_its_own_requests(host, monkeypatch):
    host.trust(RHEL)
    monkeypatch.setattr(Node, "program", host.program(SKEIND))
    with Edge(host.folder) as site:
        site.node.api.apply([
            backend("b", host.origin.address, tls={"verify": "CaOnly"}), route("b", "b.test", "b"),
            {"kind": "Settings", "metadata": {"name": "default"}, "spec": {"acme": {"directory": f"{host.url}/dir"}}},
            route("c", "c.test", "b", tls={"termination": "Edge", "acme": True})])
        assert site.node.get("b.test").status == 200
        until(lambda: "/dir" in host.paths, "the node asks the CA", 40)


def test_the_controller_finds_it(host):
    host.trust(RHEL)
    config = host.folder / "kubeconfig"
    config.write_text("current-context: c\ncontexts: [{name: c, context: {cluster: c, user: u}}]\n"
                      "users: [{name: u, user: {token: t}}]\n"
                      f"clusters: [{{name: c, cluster: {{server: '{host.url}'}}}}]\n")
    with subprocess.Popen([host.program(f"{BIN}/skein-kube"), "--server", host.url, "--kubeconfig", config]) as process:
        try:
            until(lambda: host.paths, "the controller sends a request", 40)
        finally:
            process.kill()
