"""tls.onDemand with Pebble. r1 owns every route, and the other nodes forward to it."""

import concurrent.futures
import contextlib
import functools
import socket
import ssl
import time
import urllib.parse

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from support import h2, h3, quic
from support.acme_nodes import settings, validate_at
from support.api import apply, backend, documents, policy
from support.cluster import Cluster
from support.origin import Origin
from support.ports import free_port
from support.problems import await_no_problem, await_problem
from support.size import sized
from support.tenants import tenant_headers
from support.wait import until
from support.wall_clock import Clock
from support.x509 import DAY, issue

from support.acme_nodes import fixture_pebble  # noqa: F401

pytestmark = pytest.mark.xdist_group("on_demand")
FAMILIES = pytest.mark.parametrize("address", ["127.0.0.1", "::1"])
WRITES = "skein_gossip_writes_accepted_total"
APPROVED, PAUSED = "skein_tls_on_demand_approved_names", "skein_tls_on_demand_paused_handshakes"


class Ask(Origin):
    """Permits the names in `known`. `outage` replaces every status, names with "held" wait, and "odd" gets 500."""

    def __init__(self):
        super().__init__("ask", status=self.decide)
        self.known, self.outage, self.names = set(), None, []

    def decide(self, path):
        name, = urllib.parse.parse_qs(urllib.parse.urlsplit(path).query)["domain"]
        self.names.append(name)
        if name.startswith("held"):
            self.released.wait()
        if name.startswith("odd"):
            return 500
        return self.outage or (204 if name in self.known else 404)

    def permit(self, name):
        self.known.add(name)
        return name


def customers(name="customers", host="*", namespace="shop", ask=None, tls=None, **spec):
    ask = {"backend": "ask", "namespace": "platform", "path": "/check?key=1", **(ask or {})}
    return {"kind": "Route", "metadata": {"namespace": namespace, "name": name}, "spec": {
        "host": host, "respond": {"body": name},
        "tls": {"termination": "Edge", "onDemand": {"ask": ask}, **(tls or {})}, **spec}}


def ask_backend(*addresses):
    return backend("ask", *addresses, namespace="platform", allowNamespaces=["shop"])


def uploaded(name, host, namespace="shop"):
    return {**issue(host, issue("root")).document(), "metadata": {"namespace": namespace, "name": name}}


def cluster_settings(ca, **tls):
    document = settings(ca, retryInterval="200ms")
    document["spec"].update(tls={"http3": True, **tls}, admission={"deniedDomains": ["denied.test"]})
    return document


def start(node, join=(), **env):
    node.https_port = getattr(node, "https_port", None) or free_port()
    return node.start(join, env={"no_proxy": "*", **env}, extra=(
        "--listen.https", f"127.0.0.1:{node.https_port},[::1]:{node.https_port}",
        "--node.labels", f"name={node.name}", "--cluster.ownerJoin", "300ms"))


@functools.cache
def context_for(root, alpn="http/1.1"):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if root:
        context.load_verify_locations(cadata=root)
    else:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_alpn_protocols([alpn])
    return context


def connect(node, name, root=None, address="127.0.0.1", alpn="http/1.1", session=None):
    plain = socket.create_connection((address, node.https_port), 30)
    return context_for(root, alpn).wrap_socket(plain, server_hostname=name, session=session)


def served(node, name, root=None, **options):
    with connect(node, name, root, **options) as tls:
        return tls.getpeercert(True)


def gets_default(node, name, **options):
    return served(node, name, **options) == served(node, None)


def send_hello(node, name, source="127.0.0.1"):
    """Begins a handshake, and returns its socket."""
    outgoing = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        context_for(None).wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname=name).do_handshake()
    sock = socket.create_connection(("::1" if ":" in source else "127.0.0.1", node.https_port), 30, (source, 0))
    sock.sendall(outgoing.read())
    return sock


def status(node, name="customers", namespace="shop"):
    return node.api.get("routes", name, namespace)["status"]


def predicted(node, *objects, query=""):
    return node.api.apply(documents(*objects), f"?dryRun{query}").text


def order_count(ca, name):
    return sum(f'"{name}"' in payload for payload in ca.accepted_orders)


@pytest.fixture(name="ca")
def fixture_ca(pebble):
    """Records the orders that Pebble accepts, without those whose nonce it rejects."""
    pebble.reset()
    pebble.accepted_orders = []

    def record(request, response):
        if response[0] == 201:
            pebble.accepted_orders.append(request.payload)

    pebble.rewrite = record
    return pebble


@pytest.fixture(scope="module", name="ask_server")
def fixture_ask_server():
    with contextlib.closing(Ask()) as server:
        yield server
        server.released.set()


@pytest.fixture(name="ask")
def fixture_ask(ask_server):
    ask_server.outage = None
    ask_server.released.clear()
    yield ask_server
    ask_server.outage = None
    ask_server.released.set()


@pytest.fixture(scope="module", name="tier")
def fixture_tier(tmp_path_factory, pebble, ask_server):
    cluster = Cluster(tmp_path_factory.mktemp("tier"), 3, workers=2)
    try:
        for node in cluster:
            start(node, [] if node is cluster[0] else [cluster[0].gossip_address])
        cluster.wait_ready()
        validate_at(pebble, cluster[1])
        apply(cluster[0], cluster_settings(pebble), ask_backend(ask_server.address), customers(),
              {"kind": "Shard", "metadata": {"name": "all"}, "spec": {"nodeSelector": "name=r1"}})
        until(lambda: all(node.api.metric("skein_owner_members") == 3 for node in cluster), "owners are known", 30)
        ask_server.permit("first.test")
        until(lambda: served(cluster[0], "first.test", pebble.root), "the account and one order are done", 90)
        yield cluster
    finally:
        cluster.stop()


@FAMILIES
def test_first_handshakes_on_all_nodes_share_one_order(tier, ca, ask, address):
    name = ask.permit(f"shop{len(address)}.test")
    before = status(tier[2])["approvedNames"]
    with concurrent.futures.ThreadPoolExecutor(6) as pool:
        certificates = set(pool.map(lambda node: served(node, name.upper(), ca.root, address=address), [*tier] * 2))
    assert len(certificates) == 1 and order_count(ca, name) == 1
    assert ask.names.count(name) == 1
    method, path, headers, _ = next(request for request in ask.requests if name in request[1])
    assert (method, path, headers["Host"]) == ("GET", f"/check?key=1&domain={name}", "ask")
    until(lambda: status(tier[2])["approvedNames"] == before + 1, "a non-owner counts the name")
    assert tier[0].api.get("certificates", f"acme.{name}", "shop")["status"]["routes"] == 1


@FAMILIES
@pytest.mark.parametrize("index", [0, 2])
def test_the_first_handshake_may_be_quic(tier, ca, ask, address, index):
    name = ask.permit(f"quic{len(address)}-{index}.test")
    peer = h3.Peer((address, tier[index].https_port), name, timeout=30)
    assert peer.link.certificate.public_bytes(Encoding.DER) == served(tier[0], name, ca.root)
    assert peer.ask()[2] == b"customers" and order_count(ca, name) == 1


def test_a_slow_order_continues_after_the_pause(tier, ca, ask):
    name = ask.permit("slow.test")
    default = served(tier[0], None)
    with ca.hold("/chalZ") as arrival, concurrent.futures.ThreadPoolExecutor(2) as pool:
        over_tcp = pool.submit(served, tier[1], name)
        over_quic = pool.submit(lambda: quic.Connection(tier[2].https_port, name, timeout=30).established())
        arrival()
        until(lambda: tier[0].api.metric(PAUSED) == 2, "both handshakes wait at the owner")
        with contextlib.suppress(ssl.SSLError):  # the CA's own handshake must not wait for its order
            served(tier[0], name, alpn="acme-tls/1")
        assert not over_tcp.done() and not over_quic.done()
        assert over_tcp.result() == default
        with contextlib.closing(over_quic.result()) as link:
            assert link.certificate.public_bytes(Encoding.DER) == default
    until(lambda: served(tier[1], name, ca.root), "the order ends", 60)
    assert order_count(ca, name) == 1


def test_names_that_the_route_may_not_have_reach_no_service(tier, ca, ask):
    names = ["a.denied.test", "under_score.test", "single", "192.0.2.1.", "theirs.test", "a.wild.test", "port.test"]
    ask.known.update(names)

    def other(name, host, **spec):
        return {"kind": "Route", "metadata": {"namespace": "other", "name": name},
                "spec": {"host": host, "respond": {"body": name}, **spec}}

    apply(tier[0], other("exact", "theirs.test", listeners=["http"]), other("wild", "*.wild.test"),
          {"kind": "Listener", "metadata": {"name": "extra"},
           "spec": {"port": free_port(), "protocol": "Http", "namespaces": ["other"]}},
          other("port", "port.test", listeners=["extra"]))
    assert status(tier[0], "port", "other")["admitted"]
    for name in names:
        assert gets_default(tier[0], name), name
    assert not set(names) & set(ask.names)
    tier[0].api.delete("routes", "port", "other")
    assert served(tier[0], "port.test", ca.root)


def test_stored_certificates_serve_by_name_and_resume_only_for_it(tier, ask):
    own = [uploaded("stored0", "one.stored.test"), uploaded("stored1", "*.stored.test")]
    apply(tier[0], *own, uploaded("foreign", "foreign.test", "other"))
    exact, wildcard = (ssl.PEM_cert_to_DER_cert(document["spec"]["chain"]) for document in own)
    assert served(tier[1], "one.stored.test") == exact and served(tier[1], "two.stored.test") == wildcard
    assert gets_default(tier[0], "foreign.test")
    assert not [name for name in ask.names if name.endswith("stored.test")]

    def visit(name, session=None):
        with connect(tier[0], name, session=session) as tls:
            tls.sendall(f"GET / HTTP/1.0\r\nHost: {name}\r\n\r\n".encode())
            assert b" 200 " in tls.recv(4096)
            return tls.session, tls.session_reused

    session, _ = visit("one.stored.test")
    assert visit("one.stored.test", session)[1] and not visit("two.stored.test", session)[1]
    assert not visit("foreign.test", visit("foreign.test")[0])[1]
    peer = h2.Peer(connect(tier[1], "two.stored.test", alpn="h2"))
    assert {peer.ask(host=f"{label}.stored.test", scheme="https")[0] for label in ("two", "three")} == {200}
    tier[0].api.delete("certificates", "stored0", "shop")
    assert served(tier[0], "one.stored.test") == wildcard


def test_random_names_cause_no_order_and_no_write(tier, ca, ask):
    owner, count = tier[0], sized(400, 10000)
    tier.wait_in_step()
    before, asked = owner.api.metrics(), len(ask.names)
    for i in range(count):
        send_hello(owner, f"random{i}.test", f"127.0.1.{i % 200 + 1}" if i % 2 else "::1").close()
        if i % 100 == 0:
            assert served(owner, "first.test", ca.root)
    assert gets_default(owner, "refused.test") and gets_default(owner, "refused.test", address="::1")
    assert ask.names.count("refused.test") == 1 and len(ask.names) > asked + count // 4
    after = owner.api.metrics()
    assert after[APPROVED] == before[APPROVED] and after[WRITES] == before[WRITES]
    assert not [request for request in ca.requests if "random" in request.payload]
    assert after[PAUSED] == 0


@pytest.mark.parametrize("source", ["127.0.2.1", "::1"])
def test_one_client_cannot_use_up_the_pauses(tier, ca, ask, source):
    owner, overflows = tier[0], "skein_tls_on_demand_overflows_total"
    name = ask.permit(f"patient{len(source)}.test")
    before = owner.api.metric(overflows)
    with contextlib.ExitStack() as stack:
        for i in range(50):
            stack.enter_context(send_hello(owner, f"held{i}-{len(source)}.test", source))
        until(lambda: owner.api.metric(overflows) == before + 18, "the client has reached its limit")
        assert served(owner, "first.test", ca.root)
        patient = stack.enter_context(send_hello(owner, name))
        until(lambda: name in ask.names, "another client's name reaches the service")
        assert owner.api.metric(PAUSED) >= 32, "it has not waited for the slow names"
        assert patient.recv(1) and served(owner, name, ca.root)
    until(lambda: owner.api.metric(PAUSED) == 0, "clients that leave free their pauses")


def test_unvalidated_quic_addresses_are_one_client(tier, ask):
    owner, overflows = tier[0], "skein_tls_on_demand_overflows_total"
    before = owner.api.metric(overflows)
    with contextlib.ExitStack() as stack:
        for i in range(34):
            stack.callback(quic.Connection(owner.https_port, f"held-quic{i}.test", f"127.0.{i + 3}.1", deaf=True).close)
        until(lambda: owner.api.metric(overflows) == before + 2, "together they have reached the limit of one")
        stack.enter_context(send_hello(owner, "beside-quic.test"))
        until(lambda: "beside-quic.test" in ask.names, "another client's name reaches the service")
        ask.released.set()
    until(lambda: owner.api.metric(PAUSED) == 0, "the pauses end")


def test_only_a_probe_confirms_a_failure_and_tenants_see_no_foreign_address(tier, ask):
    node = tier[0]
    known = len(ask.names)
    assert gets_default(node, "odd.test")
    assert "fails" not in str(status(node).get("warnings"))
    until(lambda: any(name.startswith("skein-probe-") for name in ask.names[known:]), "a probe follows")
    address, headers = f"127.0.0.1:{free_port()}", tenant_headers(node, "shop")
    try:
        apply(node, ask_backend(address))
        assert gets_default(node, "unasked.test")
        await_problem(node, "OnDemandImpaired", "shop/customers", "the connection failed")
        for path in ("/v1/problems", node.api.path("routes", "customers", "shop")):
            text = node.api.call("GET", path, headers=headers, expect=200).text
            assert "`ask` fails" in text and address not in text, text
        assert f'route=shop/customers reason="connect to {address}' in node.log()
    finally:
        apply(node, ask_backend(ask.address))
    await_no_problem(node, "OnDemandImpaired")


def renew(node, name):
    """What `skeinctl renew` does before it waits."""
    path = node.api.path("certificates", f"acme.{name}", "shop")
    fingerprint = node.api.call("GET", path, expect=200).json()["status"]["fingerprint"]
    node.api.write("PATCH", path, {"metadata": {"annotations": {"skein.dev/renew": fingerprint}}},
                   {"Content-Type": "application/merge-patch+json"})


def test_an_outage_delays_renewals_and_only_a_refusal_withdraws(tier, ca, ask):
    name = ask.permit("renewed.test")
    first = served(tier[0], name, ca.root)
    approved = tier[0].api.metric(APPROVED)
    ask.outage = 302
    renew(tier[0], name)
    until(lambda: ask.names.count(name) >= 3, "the request is repeated", 30)
    await_problem(tier[2], "OnDemandImpaired", "shop/customers", "status 302")
    assert "status 302" in str(status(tier[0])["warnings"])
    assert "waiting for the `ask` Backend" in tier[0].ctl("renew", name, "-n", "shop", "--timeout", "1ms").stderr
    assert served(tier[1], name) == first and gets_default(tier[1], ask.permit("during.test"))
    assert order_count(ca, name) == 1 and tier[0].api.metric(APPROVED) == approved
    ask.outage = None
    second = until(lambda: {served(tier[0], name, ca.root)} - {first}, "the renewal happens", 60).pop()
    await_no_problem(tier[2], "OnDemandImpaired")
    ask.known.remove(name)
    assert "has refused its name" in tier[0].ctl("renew", name, "-n", "shop").stderr
    until(lambda: all(node.api.metric(APPROVED) == approved - 1 for node in tier), "the approval is withdrawn", 30)
    assert order_count(ca, name) == 2 and served(tier[0], name) == second


def test_writes_that_would_hurt_approved_names_warn(tier, ca, ask):
    node, root = tier[0], issue("root")
    middle = issue("middle", root, ca=True)

    def customer(name, leaf, *chain):
        document = {**leaf.document(), "metadata": {"namespace": "shop", "name": name}}
        document["spec"]["chain"] = "".join(one.pem for one in (leaf, *chain))
        return document

    warnings = functools.partial(predicted, node)
    apply(node, customer("own", issue("own.test", middle), middle))
    for name in ("own", "newer"):
        assert "lacks the intermediate" in warnings(customer(name, issue("own.test", middle)))
        assert "Route shop/customers" not in warnings(customer(name, issue("own.test", middle), middle))
    for_clients = issue("other.test", middle, extensions=[x509.ExtendedKeyUsage([x509.OID_CLIENT_AUTH])])
    assert "it is served, but" in warnings(customer("other", for_clients, middle))
    without_ca = cluster_settings(ca)
    without_ca["spec"]["admission"]["deniedDomains"].append("first.test")
    assert "such as first.test, would not be renewed" in warnings(without_ca)
    assert "would not be renewed" not in warnings(cluster_settings(ca, strictSni=True))
    del without_ca["spec"]["acme"]
    assert "without an issuer" in warnings(without_ca)
    assert "without a usable Backend" in warnings(ask_backend(), query="&delete=true")
    misspelled = {"onDemand": {"ask": {"backend": "ask"}, "issuer": "crop"}}
    assert "the issuer is not" in warnings(customers("new", "*.new.test", tls=misspelled))


def test_a_name_with_a_route_of_its_own_keeps_renewing(tier, ca, ask):
    node, name = tier[0], ask.permit("special.test")
    first = served(node, name, ca.root)
    exact = customers("special", name)
    del exact["spec"]["tls"]["onDemand"]
    apply(node, exact)
    assert "issued" in node.ctl("renew", name, "-n", "shop").stdout
    until(lambda: served(tier[1], name, ca.root) != first, "the route serves the renewed certificate")
    assert ask.names.count(name) == 2
    orphaned = "Route shop/customers, the certificate would expire (Route shop/special)"
    assert orphaned in predicted(node, customers(), query="&delete=true")
    assert orphaned in predicted(node, customers(host="*.other.test"))
    assert orphaned not in predicted(node, customers(host="*.test"))
    exact["spec"]["tls"]["certificate"] = f"acme.{name}"
    apply(node, exact)
    assert "issued" in node.ctl("renew", name, "-n", "shop").stdout
    exact["spec"]["tls"]["certificate"] = "special"
    apply(node, uploaded("special", name), exact)
    assert "no route asks for it" in node.ctl("renew", name, "-n", "shop").stderr


def test_a_route_that_takes_a_name_from_its_certificate_warns(tier, ca, ask):
    node, name = tier[0], ask.permit("a.taken.test")
    served(node, name, ca.root)

    def plain(host, route="taker", namespace="shop", **tls):
        document = customers(route, host, namespace, tls=tls)
        del document["spec"]["tls"]["onDemand"]
        return document

    lost = "would lose their certificates"
    apply(node, uploaded("unrelated", "unrelated.test"))
    for document in (plain(name, namespace="other"), plain("*.taken.test"), plain("**.taken.test", namespace="other"),
                     plain(name, certificate="unrelated")):
        assert f"{name}, {lost}" in predicted(node, document), document
    assert lost in predicted(node, plain("*", "customers"))
    for objects in ([plain(name)], [plain("b.taken.test", namespace="other")], [plain("*.untaken.test")],
                    [customers("taker", "*.taken.test")], [customers(respond={"body": "edited"})],
                    [plain("*.taken.test"), uploaded("taken", "*.taken.test")]):
        assert "traffic stops" not in predicted(node, *objects), objects
    apply(node, customers("redirected", "*.taken.test", tls={"insecure": "Redirect"}))
    assert "plain HTTP would get 404" in predicted(node, plain(name))
    assert "plain HTTP would get 404" in predicted(node, plain(name, namespace="other"), uploaded("own", name, "other"))
    assert "traffic stops" not in predicted(node, plain(name, insecure="Redirect"))
    denying = cluster_settings(ca)
    denying["spec"]["admission"]["deniedDomains"] += [name, "first.test"]
    assert predicted(node, denying).count("would not be renewed") >= 2
    node.api.delete("routes", "redirected", "shop")


def test_explain_promises_no_certificate_to_a_denied_name(tier):
    def steps(name):
        return str(tier[2].api.call("POST", "/v1/explain", {"host": name, "scheme": "https"}).json()["steps"])

    assert "a handshake causes an order" in steps("unknown.test")
    for name in ("a_b.test", "a.denied.test"):
        assert "gets no certificate on demand" in steps(name) and "causes an order" not in steps(name)


def test_a_blocked_name_keeps_its_certificate(tier, ca, ask):
    node, name = tier[0], ask.permit("a.corp.test")
    document, route = cluster_settings(ca), customers("corp", "*.corp.test")
    document["spec"]["clusterCa"] = {"names": ["corp.test"]}
    route["spec"]["tls"]["onDemand"]["issuer"] = "cluster-ca"
    apply(node, document, route)
    until(lambda: not gets_default(node, name), "the cluster CA signs", 30)
    before = served(node, name)
    document["spec"]["clusterCa"] = {"names": ["other.test"]}
    assert "without an issuer" in apply(node, document).text
    await_problem(tier[1], "OrderFailing", "shop/corp", "does not cover this host")
    assert "does not cover this host" in node.ctl("renew", name, "-n", "shop").stderr
    tier.wait_in_step()
    assert served(node, name) == before
    node.api.delete("routes", "corp", "shop")
    ask.known.remove(name)
    apply(node, cluster_settings(ca))
    await_no_problem(tier[1], "OrderFailing")


def test_an_ask_that_permits_everything_is_a_problem(tier, ask):
    with contextlib.closing(Origin("page")) as page:
        apply(tier[0], backend("page", f"127.0.0.1:{free_port()}", page.address, namespace="shop"),
              customers("open", "**.open.test", ask={"backend": "page", "namespace": "shop", "host": "app.test"}))
        await_problem(tier[1], "OnDemandUnrestricted", "shop/open")
        assert "approves a random name" in str(status(tier[0], "open")["warnings"])
        _, path, headers, _ = page.requests[0]
        assert path.endswith(".open.test") and headers["Host"] == "app.test"
        assert status(tier[0], "open")["approvedNames"] == 0 and "random" not in str(status(tier[0]))
        tier[0].api.delete("routes", "open", "shop")
    await_no_problem(tier[1], "OnDemandUnrestricted")


def test_only_operators_set_it_and_grants_apply(tier, ask):
    node, tenant = tier[0], tenant_headers(tier[0], "team")
    own = customers("own", "*.team.test", "team")
    assert "not limited to a namespace" in apply(node, own, headers=tenant, expect=403).text
    inherited = policy("all", {"tls": own["spec"]["tls"]}, "team")
    assert "not allowed in a Policy" in apply(node, inherited, headers=tenant, expect=422).text
    for invalid, message in (
            ({**own, "metadata": {**own["metadata"], "writtenBy": "Tenant"}}, "writtenBy"),
            ({**own, "metadata": {**own["metadata"], "labels": {"skein.dev/managed-by": "a"}}}, "Kubernetes"),
            (customers(host="exact.test"), "for a single name"),
            (customers(aliases=["exact.test"]), "for a single name"),
            (customers(tls={"onDemand": {}}), "ask"),
            (customers(ask={"path": "/a b"}), "ask.path"),
            (customers(tls={"termination": "Passthrough"}), "Edge or Reencrypt")):
        assert message in apply(node, invalid, expect=422).text
    apply(node, own)
    assert status(node, "own", "team")["missingBackends"]
    await_problem(node, "OnDemandImpaired", "team/own", "does not allow this namespace")
    assert gets_default(node, ask.permit("a.team.test")) and "a.team.test" not in ask.names
    node.api.delete("routes", "own", "team")


def test_strict_sni_refuses_names_without_a_certificate(tier, ca, ask):
    apply(tier[0], cluster_settings(ca, strictSni=True))
    try:
        with pytest.raises(ssl.SSLError, match="UNRECOGNIZED_NAME"):
            served(tier[1], "stranger.test")
        assert served(tier[1], ask.permit("strict.test"), ca.root)
        explained = tier[0].api.call("POST", "/v1/explain", {"host": "a.denied.test", "scheme": "https"}).json()
        assert "strictSni is set" in explained["result"]
    finally:
        apply(tier[0], cluster_settings(ca))


def test_approvals_survive_a_restart_and_end_by_themselves(tmp_path, ask):
    cluster, clock = Cluster(tmp_path, 1, workers=1), Clock(tmp_path)
    node = cluster[0]

    def examine_at(moment):
        clock.move_to(moment)
        apply(node, customers("trigger", f"*.t{int(moment)}.test"))

    try:
        start(node, **clock.env).wait_ready()
        apply(node, ask_backend(ask.address), customers(), customers("gone", "*.gone.test"))
        for name in ("kept.test", "never.test", "a.gone.test"):  # there is no CA
            assert gets_default(node, ask.permit(name))
        apply(node, uploaded("kept", "kept.test"))
        node.stop()
        start(node, **clock.env).wait_ready()
        assert not gets_default(node, "kept.test") and node.api.metric(APPROVED) == 3
        apply(node, customers("gone", "*.gone.test", tls={"onDemand": None}))
        examine_at(time.time() + 2 * 3600)
        until(lambda: node.api.metric(APPROVED) == 2, "the approval without a route ends")
        examine_at(time.time() + DAY + 60)
        until(lambda: node.api.metric(APPROVED) == 1, "the approval without a certificate ends")
        assert status(node)["approvedNames"] == 1

        exact = customers("exact", ask.permit("exact.test"), tls={"onDemand": None})
        assert gets_default(node, "exact.test") and gets_default(node, ask.permit("a.witness.test"))
        apply(node, exact, customers("witness", "*.witness.test", tls={"onDemand": None}))
        node.api.delete("certificates", "kept", "shop")
        examine_at(time.time() + DAY + 120)
        until(lambda: node.api.metric(APPROVED) == 3, "all three lack a certificate")
        examine_at(time.time() + DAY + 3 * 3600)
        until(lambda: node.api.metric(APPROVED) <= 2, "the witness ends")
        assert node.api.metric(APPROVED) == 2, "an old approval also gets a whole day"
        examine_at(time.time() + 3 * DAY)
        until(lambda: node.api.metric(APPROVED) <= 1, "that day ends")
        assert node.api.metric(APPROVED) == 1, "a route for the name keeps its approval"
    finally:
        cluster.stop()
