"""Unverified credentials and sessions reach no endpoint, and one namespace's auth does not delay another's."""

import contextlib
import math
import secrets
import select
import socket

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from support import future
from support.api import apply, backend, route
from support.auth import SECRET, Server, bearer, htpasswd, jwks, login, send, site
from support.client import request
from support.echo import Echo
from support.ports import free_port
from support.size import SCALE, sized
from support.tokens import RSA
from support.wait import until
from support.x509 import issue

from support.auth import fixture_nodes, fixture_service  # noqa: F401


def token(secret, user):
    return bearer(secret, "HS256", sub=user)["Authorization"].split()[1]


GOOD, FORGED = token(SECRET, "ann"), token("x" * 32, "root")


@pytest.mark.parametrize("path, headers", [
    ("/", {"Cookie": f"a=1; t={GOOD}; t={FORGED}"}),
    ("/", {"Authorization": f"Bearer {GOOD}", "Cookie": f"a=1; t={FORGED}"}),
    (f"/?t={GOOD}", {"Cookie": f"a=1; t={FORGED}"}),
], ids=["cookie", "header", "query"])
def test_a_valid_token_does_not_carry_a_forged_cookie_to_the_endpoint(nodes, path, headers):
    apply(nodes, site("cookie", {"jwt": {"secret": SECRET, "cookie": "t", "query": "t"}}))
    assert send(nodes[0], "cookie", {"Cookie": f"t={FORGED}"}).status == 401
    cookies = send(nodes[0], "cookie", headers, path).json()["cookie"]
    assert "a=1" in cookies and FORGED not in cookies


def test_an_edit_does_not_copy_the_unverified_token_of_an_exempt_client(nodes):
    edits = {"request": [{"name": "X-Token", "value": "%{request.header.Authorization}"}]}
    apply(nodes, site("exempt", {"jwt": {"secret": SECRET}, "exempt": ["127.0.0.0/8"]}, headers=edits))
    seen = send(nodes[0], "exempt", {"Authorization": f"Bearer {FORGED}"}).json()
    assert "authorization" not in seen and "x-token" not in seen


def test_a_refused_route_does_not_give_its_sessions_to_the_other_routes(make_cluster):
    auth = {"oidc": {"issuer": "http://127.0.0.1:9", "clientId": "app"}}
    with contextlib.closing(Echo()) as other:
        node = future.seed(make_cluster(1, workers=1)[0],
                           [backend("web", other.address), route("app", "app.test", "web", auth=auth),
                            route("open", "app.test", "web", path="/open")],
                           [("Route", "default/app", future.stamp("99.0.0"))])
        headers = {"Host": "app.test", "Cookie": "a=1; skein-oidc-0123456789abcdef=session"}
        assert request(node.http_port, "GET", "/", headers=headers).status == 503
        assert request(node.http_port, "GET", "/open", headers=headers).status == 200
        assert b"a=1" in other.last().head and b"skein-oidc" not in other.last().head


def with_long_exponent(key):
    numbers = key.private_numbers()
    p, q, n = numbers.p, numbers.q, numbers.public_numbers.n
    order, e = (p - 1) * (q - 1), 0
    while math.gcd(e, order) != 1:
        e = secrets.randbelow(order)
    d = pow(e, -1, order)
    return rsa.RSAPrivateNumbers(p, q, d, d % (p - 1), d % (q - 1), numbers.iqmp,
                                 rsa.RSAPublicNumbers(e, n)).private_key()


def test_the_ca_of_a_chain_has_the_same_limits_as_a_signer(nodes):
    base, chain = rsa.generate_private_key(65537, 3072) if SCALE else RSA, []
    for i in range(sized(1, 7)):
        chain.append(issue(f"ca{i}", chain[-1] if chain else None, ca=True, key=with_long_exponent(base)))
    chain.append(issue("signer", chain[-1], key=ec.generate_private_key(ec.SECP256R1())))
    auth = {"jwt": {"publicKeys": "".join(one.pem for one in chain)}}
    assert "33 bits" in nodes[0].api.call("POST", "/v1/apply", site("chain", auth), expect=422).text


def start_request(stack, node, host, headers):
    """Sends a request without waiting for the response, and returns its socket."""
    client = stack.enter_context(socket.create_connection(("127.0.0.1", node.http_port)))
    lines = "".join(f"{name}: {value}\r\n" for name, value in {"Host": host, **headers}.items())
    client.sendall(f"GET / HTTP/1.1\r\n{lines}\r\n".encode())
    return client


def readable(sockets):
    poller = select.poll()
    for one in sockets:
        poller.register(one, select.POLLIN)
    return len(poller.poll(0))


def test_wrong_passwords_for_one_namespace_do_not_lock_their_address_out_of_another(nodes):
    slow = {"basic": {"users": htpasswd("B", "ann", "pw").replace("$05$", "$13$")}}
    apply(nodes, route("guessed", "guessed", namespace="rival", respond={}, auth=slow),
          site("calm", {"basic": {"users": "ann:{PLAIN}calm"}}))
    with contextlib.ExitStack() as stack:
        flood = [start_request(stack, nodes[0], "guessed", login("ann", n)) for n in range(300)]
        until(lambda: readable(flood) >= 300 - 256, "the address has filled its part of the queue")
        assert send(nodes[0], "calm", login("ann", "calm")).status == 200


KEY = ec.generate_private_key(ec.SECP256R1())


def many_sources(node, namespace, address, count):
    """Makes routes with this many key sources, and returns the host and the headers that use each."""
    def issuers(number):
        return [{"issuer": str(i), "jwksFrom": {"backend": "idp", "host": f"h{number}-{i}", "path": "/many"}}
                for i in range(8)]

    hosts = [f"r{number}.{namespace}" for number in range(count // 8)]
    apply(node, backend("idp", address, namespace=namespace),
          *(route(f"r{number}", host, namespace=namespace, respond={}, auth={"jwt": {"issuers": issuers(number)}})
            for number, host in enumerate(hosts)))
    tokens = [bearer(KEY, iss=str(i)) for i in range(8)]
    return [(host, headers) for host in hosts for headers in tokens]


@pytest.mark.parametrize("count, padding", [pytest.param(1032, 0, marks=pytest.mark.scale), (136, 250_000)],
                         ids=["many", "large"])
def test_the_key_sets_of_a_namespace_displace_only_its_own(make_site, count, padding):
    node = make_site(size=1).owner
    with Server() as idp:
        idp.responses = {"/keys": (200, [], jwks(k=KEY)), "/many": (200, [], jwks(k=KEY) + " " * padding)}
        sources = {"borrowed": ("rival", "common"), "shared": ("default", "common"), "private": ("default", "own")}
        apply(node, backend("idp", idp.address, allowNamespaces=["rival"]), *(
            route(name, name, namespace=namespace, respond={},
                  auth={"jwt": {"jwksFrom": {"namespace": "default", "backend": "idp", "host": host, "path": "/keys"}}})
            for name, (namespace, host) in sources.items()))
        assert [send(node, name, bearer(KEY)).status for name in sources] == [200] * 3
        assert idp.seen["/keys"].qsize() == 2
        idp.responses["/keys"] = (500, [], "")
        uses = many_sources(node, "rival", idp.address, count)
        assert {send(node, *use).status for use in [*uses, uses[0]]} == {200}
        assert [send(node, name, bearer(KEY)).status for name in sources] == [200] * 3
        assert idp.seen["/many"].qsize() == count + 1


def test_the_key_fetches_of_a_namespace_are_limited(nodes):
    with contextlib.ExitStack() as stack:
        silent = stack.enter_context(socket.create_server(("127.0.0.1", free_port()), backlog=512))
        uses = many_sources(nodes[0], "stalled", "%s:%d" % silent.getsockname(), 272)
        clients, fetches = [start_request(stack, nodes[0], *use) for use in uses], []

        def all_are_handled():
            while readable([silent]):
                fetches.append(stack.enter_context(silent.accept()[0]))
                fetches[-1].recv(4096)  # only its end makes it readable again
            return readable(clients) + len(fetches) >= len(uses)

        until(all_are_handled, "each request has a response or a fetch")
        assert 0 < len(fetches) and len(fetches) - readable(fetches) <= 256
