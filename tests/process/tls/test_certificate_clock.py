"""The choice of a certificate follows notBefore and notAfter without a delay, also when the clock jumps."""

import datetime
import pathlib
import signal
import socket
import ssl
import time
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes

from support.api import backend, documents, route
from support.cluster import skeinctl
from support.ports import free_port
from support.wait import until
from support.wall_clock import Clock
from support.x509 import DAY, PEM, Identity, TlsSite, crl
from support.x509 import edge as edge_route
from support.x509 import issue, stapled

HOST = "a.example.test"


def dated(start: float, end: float, name: str = HOST) -> Identity:
    """A self-signed certificate that is valid between two Unix times."""
    base = issue(name)
    period = [datetime.datetime.fromtimestamp(int(one), datetime.timezone.utc).replace(tzinfo=None)
              for one in (start, end)]
    builder = x509.CertificateBuilder(base.cert.subject, base.cert.subject, base.key.public_key(),
                                      x509.random_serial_number(), period[0], period[1])
    cert = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName(name)]), False).sign(
        base.key, hashes.SHA256())
    pem = cert.public_bytes(PEM).decode()
    return Identity(cert, base.key, pem, base.key_pem, pem)


def presented(port: int) -> str:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    with socket.create_connection(("127.0.0.1", port), timeout=30) as plain:
        with context.wrap_socket(plain, server_hostname=HOST) as sock:
            return ssl.DER_cert_to_PEM_cert(sock.getpeercert(binary_form=True) or b"")


def serve(node: Any, certificates: list[Identity], **options: Any) -> int:
    port: int = free_port()
    node.start(extra=["--listen.https", f"127.0.0.1:{port}"], **options).wait_ready()
    node.api.apply(documents(backend("b", "127.0.0.1:1"), route("r", HOST, "b", tls={"termination": "Edge"}),
                             *(one.document(f"c{i}") for i, one in enumerate(certificates))))
    return port


def turn_loop(node: Any) -> None:
    """The control loop completes a turn between two requests."""
    for _ in range(2):
        node.api.call("GET", "/healthz", expect=200)


@pytest.mark.timing  # libfaketime and sanitizers intercept the same functions
def test_choice_follows_the_clock_in_both_directions(make_cluster: Any, tmp_path: pathlib.Path) -> None:
    node, clock, edge = make_cluster(1)[0], Clock(tmp_path), int(time.time()) + DAY
    old, new = dated(edge - 9 * DAY, edge), dated(edge, edge + DAY)
    wildcard = dated(edge - 9 * DAY, edge + 9 * DAY, "*.example.test")
    port = serve(node, [old, new, wildcard], env=clock.env)
    for moment, expected in ((edge - 60, old), (edge, new), (edge + DAY, wildcard), (edge + 60, new), (edge - 60, old)):
        clock.move_to(moment + 0.1)
        turn_loop(node)
        assert presented(port) == expected.pem, moment - edge


@pytest.mark.long
def test_successors_take_over_as_time_passes(make_cluster: Any) -> None:
    node, first = make_cluster(1)[0], int(time.time()) + 5
    edges = [first - DAY, first, first + 3, first + DAY]
    certificates = [dated(start, end) for start, end in zip(edges, edges[1:])]
    port = serve(node, certificates)
    for i in (1, 2):
        time.sleep(max(0.0, edges[i] - time.time()))
        turn_loop(node)
        assert presented(port) in [one.pem for one in certificates[i:]]


def test_listener_prefers_a_valid_certificate(make_cluster: Any) -> None:
    node, now, port = make_cluster(1)[0], time.time(), free_port()
    valid = dated(now - DAY, now + DAY, "*.example.test")
    serve(node, [dated(now - 2 * DAY, now - DAY), dated(now + DAY, now + 2 * DAY), valid])
    node.api.apply(documents(
        {"kind": "Listener", "metadata": {"name": "extra"},
         "spec": {"port": port, "protocol": "Https", "addresses": ["127.0.0.1"],
                  "certificates": [f"default/c{i}" for i in range(3)]}},
        route("extra", HOST, "b", tls={"termination": "Edge"}, listeners=["extra"])))
    assert until(lambda: presented(port), "the Listener serves") == valid.pem


@pytest.mark.timing
def test_admin_certificate_waits_until_it_is_valid(make_cluster: Any, tmp_path: pathlib.Path) -> None:
    node, clock, now = make_cluster(1)[0], Clock(tmp_path), time.time()
    old, new = dated(now - DAY, now + 2 * DAY), dated(now + DAY, now + 9 * DAY)

    def install(identity: Identity) -> None:
        (tmp_path / "cert").write_text(identity.pem)
        (tmp_path / "key").write_text(identity.key_pem)

    install(old)
    node.start(extra=["--admin.tls.certificate", str(tmp_path / "cert"), "--admin.tls.key", str(tmp_path / "key")],
               env=clock.env)
    until(lambda: skeinctl("cluster", server=f"unix://{node.socket}").returncode == 0, "the node starts")
    install(new)
    node.process.send_signal(signal.SIGHUP)
    until(lambda: "is not valid before" in node.log(), "the reload is deferred")
    assert presented(node.admin_port) == old.pem
    clock.move_to(now + DAY + 1)
    until(lambda: presented(node.admin_port) == new.pem, "the new certificate is used")


@pytest.mark.timing
def test_staples_and_crls_expire_with_the_clock(make_site: Any, tmp_path: pathlib.Path) -> None:
    clock = Clock(tmp_path)
    site = make_site(TlsSite, start=False).start(clock.env)
    site.apply(stapled(site, site.intermediate, expires=DAY))
    for days, text in ((0, "Cert Status: good"), (2, "no response sent"), (0, "Cert Status: good")):
        clock.move_to(time.time() + days * DAY)
        assert text in site.s_client()
    client = issue("client", site.root)
    site.apply(edge_route(clientAuth={"policy": "Required", "ca": site.root.pem, "crl": crl(site.root, expires=DAY)}))
    for days, status in ((0, 200), (2, 0), (0, 200)):
        clock.move_to(time.time() + days * DAY)
        assert site.curl(client=client) == status
