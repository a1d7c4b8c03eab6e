"""Probes connect the way traffic connects: TLS, SNI, client certificates and the PROXY protocol."""

import socket
from contextlib import closing
from pathlib import Path

import pytest

from support.api import backend, documents, route
from support.cluster import Cluster
from support.pki import Pki, TlsNginx, TlsScript, server_context
from support.ports import free_port
from support.proxy_driver import Script
from support.wait import until

NAME = "origin.test"
CHECK = {"type": "Http", "interval": "100ms", "timeout": "30s", "rise": 1, "fall": 1}


@pytest.fixture(name="node", scope="module")
def fixture_node(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("probes"), 1).start()
    yield cluster[0]
    cluster.stop()


@pytest.fixture(name="pki", scope="module")
def fixture_pki(tmp_path_factory):
    return Pki(tmp_path_factory.mktemp("pki"))


def reencrypt(pki, name=NAME):
    return {"termination": "Reencrypt", "serverName": name,
            "destinationCa": Path(pki.authority("good").cert).read_text()}


def apply(node, name, origin, route_tls, **spec):
    node.api.apply(documents(backend(name, origin.address, **{"healthCheck": CHECK, **spec}),
                             route(name, f"{name}.test", name, tls=route_tls)))


def becomes(node, name, origin, health, text=""):
    def reached():
        status = node.api.get("endpoints", f"{name}/{origin.address}")["status"]
        assert status["health"] == health and text in status.get("message", ""), status
        return True

    until(reached, f"the endpoint is {health}")


def test_probes_follow_a_reencrypt_route(node, unique, pki, tmp_path):
    with closing(TlsNginx(tmp_path, pki.leaf(NAME), free_port(), {"index.html": b"up"})) as origin:
        apply(node, unique, origin, reencrypt(pki))
        becomes(node, unique, origin, "Up")
        apply(node, unique, origin, reencrypt(pki, "wrong.test"))
        becomes(node, unique, origin, "Down", "certificate")
        apply(node, unique, origin, {"termination": "Edge"})
        becomes(node, unique, origin, "Down", "400")


def test_routes_that_disagree(node, unique, pki):
    def warnings(kind, name):
        return str(node.api.get(kind, name)["status"].get("warnings"))

    other = f"{unique}-b"
    with closing(TlsScript(server_context(pki.leaf(NAME)))) as origin:
        apply(node, unique, origin, reencrypt(pki, "wrong.test"))
        becomes(node, unique, origin, "Down", "certificate")
        node.api.apply(documents(route(other, f"{other}.test", unique, tls=reencrypt(pki))))
        becomes(node, unique, origin, "Up")
        assert "healthCheck.tls" not in warnings("backends", unique)
        node.api.apply(documents(route(other, f"{other}.test", unique)))
        becomes(node, unique, origin, "Down")
        assert "healthCheck.tls" in warnings("backends", unique) and "healthCheck.tls" in warnings("routes", other)
        apply(node, unique, origin, reencrypt(pki), healthCheck={**CHECK, "tls": True},
              tls={"enabled": False, "verify": "Skip"})
        becomes(node, unique, origin, "Up")
        assert "healthCheck.tls" not in warnings("backends", unique)


def test_probes_behind_passthrough_send_the_host_as_sni(node, unique, pki):
    with closing(TlsScript(server_context(pki.self_signed(NAME)))) as origin:
        apply(node, unique, origin, {"termination": "Passthrough"})
        becomes(node, unique, origin, "Up")
        assert origin.connections[0][0] == f"{unique}.test"


@pytest.mark.parametrize("version", ["V1", "V2"])
def test_probes_send_the_proxy_header_before_mtls(node, unique, pki, version):
    def read_header(sock):
        source, target = sock.getpeername()[1], sock.getsockname()[1]
        expected = f"PROXY TCP4 127.0.0.1 127.0.0.1 {source} {target}\r\n".encode()
        if version == "V2":
            expected = (b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c" + socket.inet_aton("127.0.0.1") * 2
                        + source.to_bytes(2, "big") + target.to_bytes(2, "big"))
        header = sock.recv(len(expected))
        if not header:
            raise EOFError("the test ended during this probe")
        assert header == expected

    leaf = pki.self_signed("client.test")
    spec = {"chain": Path(leaf.cert).read_text(), "key": Path(leaf.key).read_text()}
    node.api.apply(documents({"kind": "Certificate", "metadata": {"name": unique}, "spec": spec}))
    with closing(TlsScript(server_context(pki.leaf(NAME), client_ca=leaf), raw_first=read_header)) as origin:
        apply(node, unique, origin, {"termination": "Edge"}, proxyProtocol=version,
              tls={"verify": "Skip", "clientCertificate": unique})
        becomes(node, unique, origin, "Up")


def test_a_separate_probe_port_stays_plaintext(node, unique, pki):
    with closing(TlsScript(server_context(pki.leaf(NAME)))) as origin, closing(Script()) as side:
        apply(node, unique, origin, reencrypt(pki), proxyProtocol="V2", healthCheck={**CHECK, "port": side.port})
        becomes(node, unique, origin, "Up")
        assert origin.accepted == 0
