"""When a client gets a session ticket, and when it gets none."""

import socket
import ssl

import pytest
from cryptography import x509

from support.visit import VERSIONS, context_of, visit
from support.wait import SLOW, until
from support.x509 import TlsSite, edge, issue

HOST = "a.example.test"


@pytest.fixture(name="site")
def fixture_site(make_site):
    site = make_site(TlsSite, workers=1)
    site.node.https_port = site.port
    until(lambda: visit(site.node, context_of("1.3"), host=HOST)[1].has_ticket, "the node has a ticket key")
    return site


def test_a_client_that_sends_no_request_gets_a_ticket(site):
    context = context_of("1.3")
    with context.wrap_socket(socket.create_connection(("127.0.0.1", site.port)), server_hostname=HOST) as sock:
        def has_ticket():
            with pytest.raises(ssl.SSLWantReadError):
                sock.recv(1)
            return sock.session.has_ticket

        sock.setblocking(False)
        until(has_ticket, "the ticket arrives", 2 * SLOW)
        assert visit(site.node, context, sock.session, HOST)[0]


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("kilobytes, resumes", [(11, True), (20, False)])
def test_a_large_client_certificate_does_not_lock_its_owner_out(site, version, kilobytes, resumes):
    site.apply(edge(tickets=True, clientAuth={"policy": "Required", "ca": site.root.pem}))
    client = issue("ann", site.root, alt_names=[x509.DNSName(f"{i:043}.test") for i in range(20 * kilobytes)])
    context = context_of(version)
    context.load_cert_chain(site.file("client.pem", client.pem + client.key_pem))
    session = visit(site.node, context, host=HOST)[1]
    assert session.has_ticket == resumes
    assert visit(site.node, context, session, HOST)[0] == resumes
