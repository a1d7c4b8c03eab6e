"""Nodes of the preset no-http3, whose Settings ask for HTTP/3. Set SKEIN_BIN to build/no-http3.

The preset also leaves out ISA-L.
"""

import socket
import subprocess

import pytest

from support import x509
from support.api import backend, route
from support.cluster import BIN
from support.origin import Origin
from support.site import Site
from support.wait import until

HOST = "shop.test"


@pytest.fixture(name="site", scope="module")
def fixture_site(tmp_path_factory):
    with Site(tmp_path_factory.mktemp("site")) as site:
        origin = site.closing(Origin("web"))
        site.start().apply(
            {"kind": "Settings", "metadata": {"name": "default"}, "spec": {"tls": {"http3": True}}},
            x509.issue(HOST, x509.issue("ca")).document(), backend("web", origin.address),
            route("shop", HOST, "web", tls={"termination": "Edge"}, compression={"minBytes": 1}))
        yield site


def test_the_node_needs_no_quic_library():
    libraries = subprocess.check_output(["ldd", f"{BIN}/skeind"], text=True)
    assert "libuv" in libraries and "ngtcp2" not in libraries and "nghttp3" not in libraries


@pytest.mark.parametrize("version", ["1.1", "2"])
def test_https_is_served_without_an_offer_of_http3(site, version):
    for node in site:
        response = subprocess.check_output(
            ["curl", "-sSik", "--noproxy", "*", f"--http{version}", "--resolve", f"{HOST}:{node.https_port}:127.0.0.1",
             f"https://{HOST}:{node.https_port}/"], text=True)
        assert response.startswith(f"HTTP/{version} 200") and response.endswith("web\n")
        assert "alt-svc" not in response.lower()


def test_gzip_works_without_isal(site):
    assert "libisal" not in subprocess.check_output(["ldd", f"{BIN}/skeind"], text=True)
    for node in site:
        response = subprocess.check_output(
            ["curl", "-sSik", "--noproxy", "*", "--compressed", "-H", "Accept-Encoding: gzip", "--resolve",
             f"{HOST}:{node.https_port}:127.0.0.1", f"https://{HOST}:{node.https_port}/"], text=True)
        assert "content-encoding: gzip" in response.lower() and response.endswith("web\n")


def test_no_quic_port_is_opened(site):
    for node in site:
        with socket.socket(type=socket.SOCK_DGRAM) as sock:
            sock.bind(("127.0.0.1", node.https_port))


def test_status_log_and_explain_name_the_cause(site):
    cause = "built without ngtcp2 and nghttp3"
    for node in site:
        assert cause in str(node.api.get("settings", "default")["status"]["warnings"])
        until(lambda node=node: cause in node.log(), "the node logs the warning")
        assert "this build has no HTTP/3" in node.ctl("explain", f"https://{HOST}/").stdout
