"""An open connection is evaluated under its host's new TLS policy, and is then served or closed."""

import contextlib
import itertools
import json
import ssl
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from ipaddress import ip_address

import pytest
from cryptography.x509 import IPAddress

from support import h2, quic
from support.api import backend, documents, policy, route
from support.pooled import FAILURES, AnyEndpoint, HttpClient
from support.ports import free_port
from support.site import LONG_TIMEOUTS, Site
from support.size import sized
from support.wait import SLOW, until
from support.x509 import crl, issue

ROOT, OTHER_ROOT = issue("root"), issue("other root")
ISSUER = issue("issuer", ROOT, ca=True)
ANN, BOB, EVE = issue("ann", ISSUER), issue("bob", ISSUER), issue("eve", OTHER_ROOT)
SERVER = issue("*.site.test", ROOT)
PROTOCOLS = ("h1", "h2", *(("h3",) if quic.connection else ()))
TLS12 = ssl.TLSVersion.TLSv1_2
SHOW = {"response": [{"name": "X-Client", "value": "%{cert.verify} %{cert.subject}"}]}
NUMBERS = itertools.count()


def settings(**tls):
    return {"kind": "Settings", "metadata": {"name": "default"},
            "spec": {"timeouts": LONG_TIMEOUTS, "tls": {"http3": True, **tls}}}


def mtls(mode="Required", ca=ROOT.pem, **more):
    return {"clientAuth": {"policy": mode, "ca": ca, **more}, "tickets": True}


@pytest.fixture(name="site", scope="module")
def fixture_site(module_site):
    site = module_site(Site)
    site.apply(settings(), SERVER.document(), backend("web", site.closing(AnyEndpoint(SERVER)).address))
    return site


class Host(contextlib.ExitStack):
    """A host of one test, with its clients."""

    def __init__(self, site):
        super().__init__()
        self.site, self.label = site, f"h{next(NUMBERS)}"
        self.name = f"{self.label}.site.test"

    def route(self, tls=None, host=None, label="", **spec):
        return route(self.label + label, host or self.name, "web", headers=SHOW,
                     tls={"termination": "Edge", **(tls or {})}, **spec)

    def set(self, tls=None, **spec):
        self.site.apply(self.route(tls, **spec))

    def connect(self, protocols=PROTOCOLS, nodes=None, host=None, resumed=False, address=None, **options):
        """Returns clients that have had a response, directly and through the non-owner."""
        clients = [HttpClient(address or ("127.0.0.1", node.https_port), protocol, host or self.name, **options)
                   for node in nodes or self.site.nodes for protocol in protocols]
        for client in clients:
            self.callback(client.close)
            assert client.ask() == 200, str(client)
            if resumed:
                client.resume()
                assert client.ask() == 200 and client.is_resumed, str(client)
            client.connections = 0
        return clients


@pytest.fixture(name="host")
def fixture_host(site):
    with Host(site) as host:
        yield host


def assert_stay(clients, identity=None):
    for client in clients:
        assert (client.ask("POST"), client.ask(), client.connections) == (200, 200, 0), str(client)
        assert identity in (None, client.fields["x-client"].strip()), str(client)


def assert_reconnect(clients):
    """No request fails, and the node moves each client to a new connection."""
    def have_moved():
        assert [client.ask("POST") for client in clients] == [200] * len(clients)
        return all(client.connections for client in clients)
    until(have_moved, "the clients reconnect")
    assert [client.connections for client in clients] == [1] * len(clients)


def assert_closed(clients):
    for client in clients:
        with pytest.raises(FAILURES) as failure:
            client.ask()
        assert not isinstance(failure.value, (AssertionError, TimeoutError)), str(client)


def test_a_connection_that_the_new_profile_allows_stays(host):
    host.set()
    clients, old = host.connect(), host.connect(("h1", "h2"), version=TLS12)
    host.set({"profile": "Old"})
    assert_stay(clients + old)
    host.set({"profile": "Modern"})
    assert_stay(clients)
    assert_closed(old)


def test_wildcards_aliases_policies_and_listeners(site, host):
    port = free_port()
    listener = {"kind": "Listener", "metadata": {"name": host.label}, "spec": {"port": port, "protocol": "Https"}}
    site.apply(listener, host.route(aliases=["*.wild.test", "alias.test"], listeners=["https", host.label]))
    clients = host.connect(host="a.wild.test") + host.connect(host="alias.test")
    clients += host.connect(nodes=[site.front], address=(site.front.tcp_host, port))
    site.apply(policy(host.label, {"tls": {"profile": "Modern"}}, hosts=[host.name, "*.wild.test", "alias.test"]))
    assert_stay(clients)
    assert clients[0].ask(host="b.wild.test") == 200
    site.api.delete("policies", host.label)
    assert_stay(clients)


def test_settings_apply_to_shared_connections_and_those_without_a_name(site, host):
    site.apply(host.route(), host.route(host="second.site.test", label="b"))
    clients = host.connect() + host.connect(name=None) + host.connect(host="second.site.test", name=host.name)
    old = host.connect(("h1",), name=None, version=TLS12)
    host.callback(site.apply, settings())
    site.apply(settings(profile="Modern"))
    assert_stay(clients)
    assert_closed(old)


def test_the_host_of_an_address_decides_for_a_client_without_a_name(site, host):
    site.apply(issue("address", ROOT, alt_names=[IPAddress(ip_address("127.0.0.1"))]).document("address"),
               host.route(host="127.0.0.1"))
    host.callback(site.api.delete, "routes", host.label)
    clients = host.connect(host="127.0.0.1", name=None)
    host.set({"profile": "Modern"}, host="127.0.0.1")
    assert_stay(clients)


def test_a_client_that_offered_an_allowed_cipher_or_group_reconnects(host):
    custom = {"profile": "Custom", "minVersion": "1.2"}
    host.set()
    clients, old = host.connect(), host.connect(("h1",), version=TLS12)
    host.set({**custom, "groups": ["secp384r1", "X25519", "prime256v1"]})
    assert_stay(clients + old)
    host.set({**custom, "ciphersuites": ["TLS_AES_256_GCM_SHA384"], "ciphers": ["ECDHE-ECDSA-AES256-GCM-SHA384"]})
    assert_reconnect(clients + old)
    clients = host.connect(("h1", "h2"))
    host.set({**custom, "groups": ["P-256"], "ciphersuites": ["TLS_AES_256_GCM_SHA384"]})
    assert_reconnect(clients)
    clients = host.connect(("h1", "h2"))
    host.set({**custom, "groups": ["P-256"], "ciphersuites": ["TLS_AES_128_CCM_SHA256"]})
    assert_closed(clients)


@pytest.mark.parametrize("resumed", (False, True), ids=("full", "resumed"))
def test_a_certificate_is_verified_against_the_new_cas_and_crl(host, resumed):
    host.set(mtls(ca=ROOT.pem + OTHER_ROOT.pem))
    ann, bob, eve = (host.connect(identity=one, resumed=resumed) for one in (ANN, BOB, EVE))
    ann += host.connect(("h1",), identity=ANN, resumed=resumed, version=TLS12)
    host.set(mtls())
    assert_stay(ann + bob)
    assert_closed(eve)
    host.set(mtls(crl=crl(ROOT) + crl(ISSUER, BOB)))
    assert_stay(ann, "SUCCESS /CN=ann")
    assert_closed(bob)
    host.set(mtls(verifyDepth=0))
    assert_closed(ann)


def test_expiry_ends_resumption_but_no_open_connection(site, host):
    life = 2 + 2 * SLOW
    over = time.time() + life
    brief_issuer = issue("brief issuer", ROOT, ca=True, expires=life)
    site.apply(host.route(mtls()), host.route(mtls(crl=crl(ROOT) + crl(ISSUER, expires=life)), "crl.site.test", "b"),
               host.route(mtls(crl=crl(ROOT, expires=life) + crl(ISSUER)), "root-crl.site.test", "c"))

    def connect(name, identity):
        options = {"nodes": [site.owner], "host": name, "identity": identity, "resumed": True}
        return host.connect(("h1",), **options) + host.connect(("h1",), version=TLS12, **options)

    expiring = connect(host.name, issue("brief", ISSUER, expires=life)) + connect(host.name, issue("x", brief_issuer))
    listed, lasting = connect("crl.site.test", ANN), connect("root-crl.site.test", ANN)
    until(lambda: time.time() > over + 1, "the certificates and CRLs expire", life + 5)
    assert_stay(expiring + listed)
    for client in expiring + listed + lasting:
        client.resume()
    for client in expiring:
        client.renew(BOB)
        assert (client.ask(), client.is_resumed, client.fields["x-client"]) == (200, False, "SUCCESS /CN=bob")
    assert_closed(listed)
    assert [(client.ask(), client.is_resumed) for client in lasting] == [(200, True)] * 2


def test_an_identity_lasts_only_while_the_policy_vouches_for_it(site, host):
    def routes(tls):
        verified = {"values": [{"name": "%{cert.verify}", "value": "SUCCESS"}]}
        own = {"host": host.name, "tls": {"termination": "Edge"}, "match": verified, "respond": {"status": 202}}
        return host.route(tls), {"kind": "Route", "metadata": {"name": f"{host.label}-bob"}, "spec": own}

    host.set(mtls())
    clients = host.connect(identity=BOB)
    for tls, status in ((mtls("Unverified"), 202), (mtls("Unverified", crl=crl(ROOT) + crl(ISSUER, BOB)), 200),
                        (mtls("Optional"), 202), (None, 200)):
        site.apply(*routes(tls))
        assert [client.ask() for client in clients] == [status] * len(clients), tls
    assert_stay(clients, "NONE")


def test_a_client_that_was_never_asked_for_its_certificate_reconnects(host):
    host.set()
    clients = host.connect(identity=ANN)
    host.set(mtls("Optional"))
    assert_reconnect(clients)
    assert {client.fields["x-client"] for client in clients} == {"SUCCESS /CN=ann"}
    anonymous = host.connect()
    host.set(mtls("Optional", crl=crl(ROOT) + crl(ISSUER)))
    assert_stay(anonymous, "NONE")
    host.set(mtls())
    assert_closed(anonymous)


@pytest.mark.parametrize("tls", (mtls(), {"termination": "Passthrough"}, {"termination": "Stream"}),
                         ids=("required", "passthrough", "stream"))
def test_idle_connections_end_when_no_request_can_succeed_on_them(site, host, tls):
    host.set()
    clients = host.connect(PROTOCOLS if "clientAuth" in tls else ("h1", "h2"), identity=ANN)
    site.apply(route(host.label, host.name, "web", tls={"termination": "Edge", **tls}))
    for client in clients:
        if client.is_http1:
            assert client.sock.recv(1) == b""
            client.close()
        else:
            client.peer.until(lambda peer=client.peer: peer.goaway is not None)
        assert (client.ask("POST"), client.connections) == (200, 1), str(client)


def test_settings_that_start_to_require_a_certificate_end_idle_connections(site, host):
    host.set()
    clients = host.connect(("h1",), identity=ANN) + host.connect(("h1",), identity=ANN, name=None)
    host.callback(site.apply, settings())
    site.apply(settings(clientAuth=mtls()["clientAuth"]))
    assert [client.sock.recv(1) for client in clients] == [b""] * len(clients)


def test_a_protocol_that_the_host_no_longer_offers_ends_gracefully(host):
    host.set()
    clients = host.connect(PROTOCOLS[1:])
    host.set({"http2": False})
    for client in clients:
        assert client.ask("POST") == 200
        client.peer.until(lambda peer=client.peer: peer.goaway is not None)
        if isinstance(client.peer, h2.Peer):
            assert client.ask() == 200 and client.is_http1


def test_a_client_without_the_name_gets_421_while_the_policies_differ(site, host):
    site.apply(host.route(), host.route(host=f"other-{host.name}", label="b"))
    clients = host.connect(("h1",), name=None) + host.connect(("h2",), name=f"other-{host.name}")
    host.set({"profile": "Modern"})
    for _ in ("open", "new"):
        for client in clients:
            assert client.ask() == 421, str(client)
            client.close()


def test_other_hosts_keep_their_421(site, host):
    def other(tls):
        return host.route(tls, host=f"other-{host.name}", label="b")

    site.apply(host.route(mtls()), other(mtls()))
    clients = host.connect(identity=ANN)
    assert {client.ask(host=f"other-{host.name}") for client in clients} == {200}
    for objects in ([other(mtls(ca=ROOT.pem + OTHER_ROOT.pem))],
                    [host.route(mtls("Optional")), other(mtls(verifyDepth=5))]):
        site.apply(*objects)
        assert {client.ask(host=f"other-{host.name}") for client in clients} == {421}
        assert_stay(clients)


NODE_CLIENT = """
const https = require("https");
const agent = new https.Agent({keepAlive: true, rejectUnauthorized: false, ...JSON.parse(process.argv[1])});
const [port, host] = process.argv.slice(2);
require("readline").createInterface(process.stdin).on("line", () => {
  const request = https.request({agent, port, host: "127.0.0.1", servername: host, headers: {host}, method: "POST"},
    (response) => response.resume().on("end", () => console.log(response.statusCode, request.reusedSocket)));
  request.on("error", (error) => console.log(error.code)).end("body");
}).on("close", () => process.exit());
"""


def test_node_keeps_its_pool_working(site, host):
    host.set()
    options = json.dumps({"cert": ANN.chain, "key": ANN.key_pem})
    with subprocess.Popen(["node", "-e", NODE_CLIENT, options, str(site.front.https_port), host.name], text=True,
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as program:
        def ask():
            print(file=program.stdin, flush=True)
            return program.stdout.readline().strip()

        assert ask() == "200 false"
        host.set({"profile": "Modern"})
        assert ask() == "200 true"
        host.set(mtls("Optional"))
        assert (ask(), ask()) == ("200 true", "200 false")
        host.set(mtls())
        assert ask() == "200 true"


@pytest.mark.parametrize("version", ("--http1.1", "--http2"))
def test_curl_recovers(site, host, tmp_path, version):
    """curl waits for the body of its second request, which comes from a pipe, while the policy changes."""
    host.set()
    (tmp_path / "ann.pem").write_text(ANN.chain + ANN.key_pem)
    port = site.owner.https_port
    request = ["-sk", "-m", str(30 * SLOW), "--noproxy", "*", version, "--cert", tmp_path / "ann.pem",
               "-o", "/dev/null", "-w", "%{stderr}%{http_code} %{num_connects}\n",
               "--resolve", f"{host.name}:{port}:127.0.0.1", f"https://{host.name}:{port}/"]
    pause = ["--next", "-s", "-T", "-", "-w", "%{stderr}paused\n", "file:///dev/null", "--next"]
    with subprocess.Popen(["curl", *request, *pause, *request, "-d", "body"], text=True,
                          stdin=subprocess.PIPE, stderr=subprocess.PIPE) as program:
        assert program.stderr.readline() == "200 1\n"
        host.set(mtls())
        assert program.communicate("")[1] == "paused\n200 1\n"


def test_a_relayed_connection_ends_when_its_owner_refuses_the_host(site, host):
    def shard(node, mode):
        return {"kind": "Shard", "metadata": {"name": "all"},
                "spec": {"nodeSelector": f"name={node.name}", "mode": mode}}

    host.set()
    (client,) = host.connect(("h2",), nodes=[site.front])
    host.callback(site.apply, shard(site.owner, "Forward"))
    site.apply(shard(site.front, "Refuse"))
    until(lambda: client.ask() == 200 and client.connections == 1, "the client reaches the new owner")


def statuses_during(change, site, host, identity):
    """The statuses on new connections while Settings change. None stands for a refused connection."""
    statuses = set()
    client = HttpClient(("127.0.0.1", site.owner.https_port), "h1", host.name, identity=identity)
    with ThreadPoolExecutor(1) as pool:
        applied = pool.submit(site.apply, settings(**change))
        while not (statuses and applied.done()):
            with contextlib.closing(client):
                try:
                    statuses.add(client.ask())
                except FAILURES:
                    statuses.add(None)
        applied.result()
    return statuses


def test_hosts_keep_the_client_auth_of_settings_whole_while_it_changes(site, host):
    """The other hosts only make the change take longer."""
    others = [host.route(host=f"{i}.{host.name}", label=f"-{i}") for i in range(sized(300, 3000))]
    host.set()
    site.apply(*others)
    host.callback(site.apply, settings())
    host.callback(site.api.apply, documents(*others), "?delete=true")
    anyone, nobody = mtls()["clientAuth"], mtls(ca=OTHER_ROOT.pem, subjects=["CN=nobody"])["clientAuth"]
    for _ in range(sized(2, 10)):
        site.apply(settings(clientAuth=anyone))
        assert statuses_during({}, site, host, ANN) == {200}
        site.apply(settings(clientAuth=anyone))
        assert 200 not in statuses_during({"clientAuth": nobody}, site, host, EVE)
