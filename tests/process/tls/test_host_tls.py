"""The node follows the host's OpenSSL: system CAs, providers and key shares. PROXY v2 reports client certificates."""

import os
import shutil
import socket
import ssl
import subprocess
from contextlib import closing

import pytest

from support.api import backend, documents, route
from support.cluster import SKEIND, Node, make_key
from support.edge import Edge
from support.pki import Pki, TlsScript, server_context
from support.proxy_driver import OK, Script, Wire
from support.wait import until
from support.x509 import TlsSite, edge, issue

NAME = "origin.test"


@pytest.fixture(name="pki", scope="module")
def fixture_pki(tmp_path_factory):
    return Pki(tmp_path_factory.mktemp("pki"))


def status_from(node, name, origin, **tls):
    node.api.apply(documents(backend(name, origin.address, tls={"serverName": NAME, **tls}),
                             route(name, f"{name}.test", name)))
    return node.get(f"{name}.test").status


@pytest.mark.parametrize("variable", ["SSL_CERT_FILE", "SSL_CERT_DIR"])
def test_the_environment_names_the_system_cas(tmp_path, monkeypatch, pki, variable):
    file = shutil.copy(pki.authority().cert, tmp_path)
    subprocess.run(["openssl", "rehash", tmp_path], check=True)
    monkeypatch.setenv(variable, file if variable == "SSL_CERT_FILE" else f"{tmp_path}/missing:{tmp_path}")
    with Edge(tmp_path) as site:
        for ca, status in (("good", 200), ("other", 502)):
            with closing(TlsScript(server_context(pki.leaf(NAME, ca=ca)))) as origin:
                assert status_from(site.node, ca, origin) == status


@pytest.mark.parametrize("section, advice", [
    ("alg_section = a\n[a]\ndefault_properties = fips=yes\n", "no FIPS provider is active"),
    ("providers = p\n[p]\nbase = b\n[b]\nactivate = 1\n", "must activate the default provider"),
], ids=["fips", "base"])
def test_an_unusable_openssl_configuration_is_named(tmp_path, section, advice):
    config = tmp_path / "openssl.cnf"
    config.write_text("openssl_conf = init\n[init]\n" + section)
    node = Node(str(tmp_path), "a", make_key(str(tmp_path / "key")))
    run = subprocess.run([SKEIND, *node.arguments(())], env={**os.environ, "OPENSSL_CONF": str(config)},
                         capture_output=True, text=True, timeout=60, check=False)
    assert run.returncode == 78 and advice in run.stderr and str(config) in run.stderr, run


def test_the_first_client_hello_has_an_x25519_key_share(tmp_path, pki):
    """OpenSSL 3.5 prefers a post-quantum group; its share alone would cost most endpoints a round trip."""
    hellos = []
    origin = TlsScript(server_context(pki.leaf(NAME)),
                       raw_first=lambda sock: hellos.append(sock.recv(16384, socket.MSG_PEEK)))
    with closing(origin), Edge(tmp_path) as site:
        assert status_from(site.node, "b", origin, verify="Skip") == 200
    assert b"\x00\x1d\x00\x20" in hellos[0]  # the group and the length of its key


def test_proxy_v2_distinguishes_a_resumed_client_certificate(make_site):
    flags = []

    def serve(wire, _):
        tlv = wire.exactly(int.from_bytes(wire.exactly(16)[14:], "big"))[12:]
        flags.append(tlv[3])
        wire.head()
        wire.send(OK)

    with closing(Script(serve)) as origin:
        site = make_site(TlsSite, origin=origin)
        site.apply(backend("b", origin.address, proxyProtocol="V2", proxyTlvs=["Tls"]),
                   edge(tickets=True, clientAuth={"policy": "Required", "ca": site.root.pem}))
        client = issue("client", site.root)
        context = ssl.create_default_context(cadata=site.root.pem)
        context.maximum_version = ssl.TLSVersion.TLSv1_2  # its ticket arrives within the handshake
        context.load_cert_chain(site.file("client.pem", client.chain + client.key_pem))

        def visit(session=None):
            with context.wrap_socket(socket.create_connection(("127.0.0.1", site.port)),
                                     server_hostname="a.example.test", session=session) as sock:
                wire = Wire(sock, 10)
                wire.send(b"GET / HTTP/1.1\r\nHost: a.example.test\r\n\r\n")
                assert " 200 " in wire.head()[0]
                return sock.session, sock.session_reused

        until(lambda: visit(visit()[0])[1], "a session is resumed")
    secure, cert_conn, cert_sess = 1, 2, 4
    assert flags[-2:] == [secure | cert_conn | cert_sess, secure | cert_sess]
