"""An upstream connection that carried NTLM or Negotiate credentials belongs to one client connection."""

import base64
import contextlib
import socket
import struct
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from support import h2
from support.api import backend, documents, route
from support.pki import Pki, TlsScript, server_context
from support.ports import free_port
from support.proxy_driver import Driver, Script, Wire, dial, get
from support.wait import SLOW, until

SIGNATURE = b"NTLMSSP\0"
CHALLENGE = base64.b64encode(SIGNATURE + struct.pack("<I8xI8s8x", 2, 0x8202, b"12345678")).decode()
NTLM_START, NTLM_ANN = (f"Authorization: NTLM {base64.b64encode(SIGNATURE + message).decode()}\r\n"
                        for message in (b"\1\0\0\0", struct.pack("<I24xHHI3s", 3, 3, 3, 44, b"ann")))
ANN = "Authorization: Negotiate ann\r\n"


def windows_server(wire, _):
    """Remembers the user per connection and responds with the name. Tokens other than NTLM's are plain names."""
    user, challenged = "", False
    while True:
        line, fields, _ = wire.head()
        wire.body(fields)
        assert "keep-alive" not in fields
        credentials = fields.get("authorization", fields.get("proxy-authorization", ""))
        scheme, _, token = credentials.rpartition(", ")[2].partition(" ")
        if scheme == "NTLM":
            message = base64.b64decode(token)
            user = ""
            if message[8] == 3 and challenged:
                length, _, offset = struct.unpack_from("<HHI", message, 36)
                user = message[offset:offset + length].decode()
            challenged = message[8] == 1
        elif token:
            user = token
        status = "200 OK" if user else f"401 Unauthorized\r\nWWW-Authenticate: NTLM {CHALLENGE if challenged else ''}"
        # Without the header, the node could reuse the connection just before it closes.
        close = "Connection: close\r\n" if "/close" in line else ""
        wire.send(f"HTTP/1.1 {status}\r\n{close}Content-Length: {len(user)}\r\n\r\n{user}")
        if close:
            return


def behind_proxy_header(wire, number):
    assert wire.until(b"\r\n").startswith(b"PROXY ")
    windows_server(wire, number)


@pytest.fixture(scope="module")
def nodes(module_site):
    return module_site()


class BoundHost:
    """One test's host, as seen through one node."""

    def __init__(self, node, name, stack):
        self.node, self.name, self.stack = node, name, stack
        self.host = f"{name}.test"

    def own(self, thing):
        return self.stack.enter_context(contextlib.closing(thing))

    def origins(self, count, handler=windows_server):
        return [self.own(Script(handler)) for _ in range(count)]

    def serve(self, *groups, backend_spec=None, **spec):
        """Creates one backend for each group of addresses."""
        backends = {f"{self.name}-{i}": group for i, group in enumerate(groups)}
        spec.setdefault("tls", {"termination": "Edge", "insecure": "Allow"})
        self.node.api.apply(documents(
            *(backend(name, *group, balance="RoundRobin", **(backend_spec or {})) for name, group in backends.items()),
            route(self.name, self.host, *backends, **spec)))
        assert self.node.get(self.host, "/close").status == 401

    def dial(self):
        return self.own(dial(self.node.http_port))

    def user(self, wire, fields="", path="/"):
        status, _, body = get(wire, path, self.host, fields=fields)
        assert status == (200 if body else 401)
        return body.decode()

    def curl(self, scheme, *options):
        """Requests three URLs with one curl."""
        authority = f"{self.host}:{self.node.https_port if scheme == 'https' else self.node.http_port}"
        return subprocess.run(
            ["curl", "-sSk", "--noproxy", "*", "--resolve", f"{authority}:127.0.0.1", "-w", ":%{http_code} ",
             *options, *[f"{scheme}://{authority}/"] * 3],
            capture_output=True, text=True, check=True, timeout=20 * SLOW).stdout.split()

    def check_curl(self, scheme="http", user="ann"):
        assert self.curl(scheme, "--ntlm", "-u", f"{user}:pw") == [f"{user}:200"] * 3
        assert self.curl(scheme) == [":401"] * 3


@pytest.fixture(params=[0, 1], ids=["owner", "non-owner"])
def site(request, nodes):
    with contextlib.ExitStack() as stack:
        yield BoundHost(nodes[request.param], f"site{free_port()}", stack)
    assert nodes[1].api.metric("skein_forward_on_demand_total") == 0


def addresses(origins):
    return [origin.address for origin in origins]


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_the_next_client_is_not_signed_in(site, scheme):
    site.serve(addresses(site.origins(1)))
    site.check_curl(scheme)


def test_concurrent_users_with_several_backends_and_endpoints(site):
    site.serve(addresses(site.origins(2)), addresses(site.origins(2)))
    with ThreadPoolExecutor(6) as pool:
        list(pool.map(lambda i: site.check_curl(user=f"user{i}"), range(6)))


def test_reencrypt(site, tmp_path):
    pki = Pki(tmp_path)
    context = server_context(pki.leaf(site.host, label="site"))
    origins = [site.own(TlsScript(context, windows_server)) for _ in range(2)]
    with open(pki.authority().cert, encoding="ascii") as file:
        site.serve(addresses(origins), tls={"termination": "Reencrypt", "insecure": "Allow",
                                            "destinationCa": file.read()})
    site.check_curl("https")


@pytest.mark.parametrize("spec, handler", [({"proxyProtocol": "V1"}, behind_proxy_header),
                                           ({"pool": {"idlePerEndpoint": 0}}, windows_server)])
def test_backends_without_a_pool(site, spec, handler):
    site.serve(addresses(site.origins(2, handler)), backend_spec=spec)
    site.check_curl()


def test_a_retry_binds_the_new_connection(site):
    def drop_credentials(wire, _):
        while "authorization" not in wire.head()[1]:
            wire.send("HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\n\r\n")

    site.serve(addresses(site.origins(1, drop_credentials) + site.origins(1)))
    for wire in (site.dial(), site.dial()):
        assert [site.user(wire, fields) for fields in (NTLM_START, NTLM_ANN, "")] == ["", "ann", "ann"]
    assert site.curl("http") == [":401"] * 3


@pytest.mark.parametrize("fields", [ANN, "authorization: nEGOTIATE ann\r\n", "Authorization: Kerberos ann\r\n",
                                    "Proxy-" + ANN, "Authorization: Basic x\r\n" + ANN])
def test_the_connection_is_private_and_closes_with_its_client(site, fields):
    (origin,) = site.origins(1)
    site.serve([origin.address])
    ann = site.dial()
    assert site.user(ann, fields) == "ann"
    assert site.user(site.dial(), path="/close") == ""
    assert site.user(ann) == "ann"
    ann.close()
    until(lambda: origin.open == 0, "the bound connection closes")


def test_other_schemes_share_the_pool(site):
    origin = site.own(Script(answer=b"HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\n\r\n"))
    site.serve([origin.address])
    for scheme in ("Basic", "Bearer", "Digest"):
        site.user(site.dial(), f"Authorization: {scheme} ntlm\r\n")
    assert origin.accepted == 1


def test_a_client_signs_in_again_after_a_close_or_a_change(site):
    first, second = site.origins(2)
    site.serve([first.address])
    ann = site.dial()
    assert site.user(ann, ANN, "/close") == "ann"
    assert [site.user(ann, fields) for fields in ("", ANN, "")] == ["", "ann", "ann"]
    site.serve([second.address])
    until(lambda: site.user(ann) == "", "the removed endpoint is no longer used")
    assert [site.user(ann, fields) for fields in (ANN, "")] == ["ann", "ann"]


def test_http2_streams_bind_to_their_connection_within_the_limit(site):
    (origin,) = site.origins(1)
    site.serve([origin.address])
    ann, other = (site.own(h2.dial(site.node.http_port)) for _ in range(2))
    streams = [ann.open(method="POST", host=site.host, fields=[("authorization", "Negotiate ann")], end=False)
               for _ in range(20)]
    until(lambda: origin.open == 20, "every stream has a connection")
    for stream in streams:
        ann.write(stream, b"x")
        assert ann.answer(stream)[0] == 200
    assert other.ask("/close", host=site.host)[0] == 401
    assert ann.ask(host=site.host)[0] == 200
    until(lambda: origin.open == 8, "eight idle connections remain")
    ann.close()
    until(lambda: origin.open == 0, "the bound connections close")


def test_the_winner_of_a_connection_race_is_bound(world):
    driver, origin = world(windows_server, workers=1)
    with socket.create_server(("127.0.0.1", 0), backlog=0) as full, socket.create_connection(full.getsockname()):
        driver.serve(f"127.0.0.1:{full.getsockname()[1]}", origin, balance="rr")
        clients = [dial(driver.port) for _ in range(2)]
        for wire in clients:
            assert [get(wire, fields=fields)[0] for fields in (NTLM_START, NTLM_ANN, "")] == [401, 200, 200]
        assert sum(value for name, value in driver.metrics().items() if "race" in name) > 0
        assert get(dial(driver.port))[0] == 401


def test_an_older_node_that_shares_one_hop_connection_between_clients():
    """Such a node does not report that a client closed, and the next client may have the same address and port."""
    with contextlib.closing(Script(windows_server)) as origin, contextlib.closing(Driver(hop="key")) as owner:
        owner.serve(origin)
        hop = owner.addresses[-1]
        wire = Wire(socket.create_connection(hop.split(":")))
        wire.send(bytes.fromhex(owner.cmd(f"hop-header 1 key {hop} 192.0.2.7:1 198.51.100.1:80 0")))

        def user(port, fields=""):
            return get(wire, fields=f"{fields}Skein-Forwarded: {'0' * 20}ffffc0000207{port:04x} - http\r\n")[2]

        assert [user(1, NTLM_START), user(2, NTLM_ANN), user(1, NTLM_ANN)] == [b"", b"", b"ann"]
        assert [user(2), user(1)] == [b"", b""]
