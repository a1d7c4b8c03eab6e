"""monitoring.listen: probes and metrics on a plain port of their own."""

import contextlib
import select
import socket
from pathlib import Path

import pytest

from support import client
from support.api import backend, documents, tcp_route
from support.ports import free_port
from support.upgrade import Generations, start_installed
from support.wait import SLOW, until


@pytest.fixture
def port():
    return free_port()


@pytest.fixture
def node(make_cluster, port):
    return start_installed(make_cluster(1, workers=1)[0],
                           extra=[f"--monitoring.listen=127.0.0.1:{port}", "--node.drainDelay=1m",
                                  "--listen.tcp=127.0.0.1"])


def status(port, path, method="GET", **options):
    return client.request(port, method, path, **options).status


def test_port_serves_probes_and_metrics_only(node, port):
    assert status(port, "/healthz") == status(port, "/readyz") == status(port, "/readyz", "HEAD") == 200
    assert "\nskein_ready 1\n" in client.request(port, "GET", "/metrics").text
    token = node.ctl("token", "create", "--role", "admin", "root").stdout.strip()
    audit = Path(node.data, "audit.log").read_text()
    for method, path in (("GET", "/"), ("GET", "/v1/routes"), ("GET", "/web/main.js"), ("POST", "/v1/backup"),
                         ("POST", "/metrics"), ("GET", "/metrics/../v1"), ("GET", "/nothing")):
        assert status(port, path, method) == 404
        assert status(port, path, method, headers={"Authorization": f"Bearer {token}"}) == 404
    assert status(port, "/metrics", body=b"x") == 404
    assert client.send_raw(port, b"GET /healthz HTTP/1.1\r\nHost: a\r\n\r\n" * 3).count(b"HTTP/1.1 200") == 1
    assert client.send_raw(port, b"\x16\x03\x01 bad\r\n\r\n").startswith(b"HTTP/1.1 400")
    assert Path(node.data, "audit.log").read_text() == audit

    node.api.apply(documents(backend("b", f"127.0.0.1:{port}"), tcp_route("t", port, "b")))
    assert "monitoring.listen" in str(node.api.get("tcproutes", "t")["status"])
    assert "this cluster's admin API" in str(node.api.get("backends", "b")["status"])

    with contextlib.ExitStack() as stack:
        for _ in range(100):
            stack.enter_context(socket.create_connection(("127.0.0.1", port), 10 * SLOW))
        until(lambda: node.api.metric("skein_admin_displaced_total") > 0, "the oldest is closed")
        assert status(port, "/readyz") == 200 and node.api.is_ready()

    assert node.ctl("drain", "r1", "--force").returncode == 0
    until(lambda: status(port, "/readyz") == 503, "a drained node is not ready")
    assert node.ctl("undrain", "r1").returncode == 0
    until(lambda: status(port, "/readyz") == 200, "the node is ready again")
    node.terminate()
    until(lambda: status(port, "/readyz") == 503, "a stopping node is not ready")
    assert status(port, "/healthz") == status(port, "/metrics") == 200
    node.kill()


@pytest.mark.long
def test_no_probe_fails_during_upgrades(node, port):
    with contextlib.closing(Generations(node.data)) as processes:
        with client.Load([port], "node", "/readyz", clients=2, pause=0.005) as load:
            for _ in range(3):
                processes.upgrade()
                assert status(port, "/readyz") == 200
        assert load.sent > 0 and not load.lost, load.summary()
        processes[-1].send_signal(9)


@pytest.mark.long
def test_slow_client_is_closed(node, port):
    with socket.create_connection(("127.0.0.1", port)) as sock:
        assert select.select([sock], [], [], 15 * SLOW)[0] and sock.recv(1) == b""
    node.kill()


@pytest.mark.long
def test_probe_passes_a_full_port(node, port):
    with contextlib.ExitStack() as stack:
        for _ in range(300):
            stack.enter_context(socket.create_connection(("127.0.0.1", port), 10 * SLOW))
        assert node.api.is_ready()
        assert status(port, "/readyz", timeout=5) == 200
    node.kill()
