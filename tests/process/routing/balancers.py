"""Clients with different addresses, which connect directly or through a load balancer."""

import http.client
import socket
import ssl

import pytest

from support import future
from support.api import documents
from support.cluster import Cluster
from support.ports import free_port
from support.wait import SLOW, until

OFFICE, LAB, OUTSIDE = "127.0.10.1", "127.0.10.130", "127.0.20.1"
HTTP_BALANCER, TCP_BALANCER = "127.0.0.71", "127.0.0.72"
NETWORKS = ["127.0.10.0/24", "2001:db8:10::/48", "192.0.2.7"]
AUTH = {"basic": {"users": "ann:{PLAIN}open-sesame"}}
EDGE = {"termination": "Edge", "insecure": "Allow"}


def fixed(name, host, **spec):
    """A Route that responds with its name."""
    return {"kind": "Route", "metadata": {"name": name},
            "spec": {"host": host, "respond": {"status": 200, "body": name}, **spec}}


def office_or_password(**common):
    return [fixed("password", "a.test", path="/admin", auth=AUTH, **common),
            fixed("office", "a.test", path="/admin", match={"clients": NETWORKS}, **common),
            fixed("public", "a.test", **common)]


@pytest.fixture(name="nodes", scope="module")
def fixture_nodes(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("clients"), 2, workers=1)
    try:
        for node in cluster:
            node.https_port = free_port()
            node.start(join=[] if node is cluster[0] else [cluster[0].gossip_address], extra=[
                "--cluster.ownerJoin", "100ms", "--node.labels", f"name={node.name}",
                "--listen.https", f"127.0.0.1:{node.https_port}", "--listen.proxyProtocol.trusted", TCP_BALANCER])
        cluster.wait_ready()
        apply(cluster, future.cluster_wide("Shard", "s", nodeSelector="name=r1"))
        until(lambda: all(node.api.metric("skein_owner_members") == 2 for node in cluster), "both nodes can own hosts")
        apply(cluster, {"kind": "Settings", "spec": {"trustedProxies": [HTTP_BALANCER]}},
              *office_or_password(tls=EDGE, cors={"allowOrigins": ["https://app.test"]}))
        until(lambda: cluster[1].get("a.test").status == 200 and cluster[1].api.metric("skein_forward_sent_total"),
              "r2 forwards to r1")
        yield cluster
    finally:
        cluster.stop()


@pytest.fixture(name="node", params=[0, 1], ids=["owner", "non-owner"])
def fixture_node(nodes, request):
    return nodes[request.param]


def apply(nodes, *objects):
    return nodes[0].api.apply(documents(*objects), "?wait=all")


def connect(node, source, server_name=None, preamble="", alpn="http/1.1"):
    port = node.https_port if server_name else node.http_port
    sock = socket.create_connection(("127.0.0.1", port), 10 * SLOW, (source, 0))
    sock.sendall(preamble.encode())
    context = ssl._create_unverified_context()
    context.set_alpn_protocols([alpn])
    return context.wrap_socket(sock, server_hostname=server_name) if server_name else sock


def exchange(sock, host="a.test", path="/admin", headers=None, method="GET"):
    """Returns the body of a 200, otherwise the status."""
    lines = "".join(f"{name}: {value}\r\n" for name, value in {"Host": host, **(headers or {})}.items())
    sock.sendall(f"{method} {path} HTTP/1.1\r\n{lines}\r\n".encode())
    response = http.client.HTTPResponse(sock)
    response.begin()
    body = response.read().decode().strip()
    return body if response.status == 200 else response.status


def ask(node, source, *args, server_name=None, preamble="", **kwargs):
    with connect(node, source, server_name, preamble) as sock:
        return exchange(sock, *args, **kwargs)


def explain(node, url, **question):
    return node.api.call("POST", "/v1/explain", {"url": url, **question}, expect=200).json()
