"""Nodes and routes that get their certificates from Pebble."""

import contextlib
import socket
import ssl
from datetime import datetime
from pathlib import Path

import pytest

from support.acme_ca import Ca
from support.cluster import Cluster
from support.ports import free_port
from support.wait import until


def start(node, join=(), **env):
    node.https_port = getattr(node, "https_port", None) or free_port()
    return node.start(join, env={"no_proxy": "*", **env}, extra=(
        "--listen.https", f"127.0.0.1:{node.https_port}", "--node.labels", f"name={node.name}",
        "--cluster.ownerJoin", "300ms"))


def settings(ca, /, **changes):
    acme = {key: value for key, value in {**ca.settings, **changes}.items() if value is not None}
    return {"kind": "Settings", "metadata": {"name": "default"}, "spec": {"acme": acme}}


def site(name, namespace="default", tls=None, **spec):
    return {"kind": "Route", "metadata": {"namespace": namespace, "name": name}, "spec": {
        "host": f"{name}.test", "respond": {"body": "application"},
        "tls": {"termination": "Edge", "acme": True, **(tls or {})}, **spec}}


def certificate(name, leaf, **metadata):
    return {"kind": "Certificate", "metadata": {"name": name, **metadata},
            "spec": {"chain": Path(leaf.cert).read_text(), "key": Path(leaf.key).read_text()}}


def reaches(node, name, state, message="", namespace="default", kind="routes"):
    def check():
        status = node.api.get(kind, name, namespace)["status"]["acme"]
        assert status["state"] == state and message in status.get("message", ""), status
        return status

    return until(check, f"{name} is {state}", 60)


def request(name, *hosts, namespace="default", **fields):
    return {"kind": "Certificate", "metadata": {"namespace": namespace, "name": name},
            "spec": {"request": {"hosts": hosts, **fields}}}


def await_request(node, name, state, message="", namespace="default"):
    return reaches(node, name, state, message, namespace, "certificates")


def seconds(text):
    return datetime.fromisoformat(text).timestamp()


def handshake(node, host, root=None, alpn="http/1.1", port=None, ip="127.0.0.1"):
    """The certificate that a node serves, verified if there is a root."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if root:
        context.load_verify_locations(cadata=root)
    else:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_alpn_protocols([alpn])
    address = (ip, port or node.https_port)
    with context.wrap_socket(socket.create_connection(address, 30), server_hostname=host) as tls:
        assert tls.selected_alpn_protocol() == alpn
        return tls.getpeercert(True)


def validate_at(ca, node):
    ca.http.target, ca.tls.target = node.http_port, node.https_port


@pytest.fixture(scope="module", name="pebble")
def fixture_pebble(tmp_path_factory):
    with contextlib.ExitStack() as stack:
        yield Ca(tmp_path_factory.mktemp("ca"), stack)


@pytest.fixture(name="ca")
def fixture_ca(pebble):
    pebble.reset()
    return pebble


@pytest.fixture(name="node")
def fixture_node(tmp_path, ca):
    cluster = Cluster(tmp_path, 1, workers=1)
    try:
        validate_at(ca, start(cluster[0]).wait_ready())
        yield cluster[0]
    finally:
        cluster.stop()
