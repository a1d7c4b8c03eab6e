"""Certificates with spec.request, named issuers and early replacement, with two Pebbles and a non-owner."""

import contextlib
import json
import socket
import ssl
import threading

import pytest
import yaml
from cryptography import x509

from support.acme_ca import EAB, Ca, problem
from support.acme_nodes import await_request, certificate, handshake, reaches, request, settings, site, start
from support.acme_nodes import fixture_ca, fixture_pebble, validate_at  # noqa: F401
from support.api import apply
from support.cluster import Cluster
from support.ports import free_port
from support.problems import await_no_problem, await_problem
from support.wait import until

pytestmark = pytest.mark.xdist_group("requested_certificates")


@pytest.fixture(scope="module", name="private")
def fixture_private(tmp_path_factory):
    with contextlib.ExitStack() as stack:
        yield Ca(tmp_path_factory.mktemp("private"), stack)


@pytest.fixture(scope="module", name="tier")
def fixture_tier(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("tier"), 2, workers=1)
    try:
        start(cluster[0])
        start(cluster[1], [cluster[0].gossip_address])
        cluster.wait_ready()
        apply(cluster[0], {"kind": "Shard", "metadata": {"name": "all"}, "spec": {"nodeSelector": "name=r1"}})
        yield cluster
    finally:
        cluster.stop()


@pytest.fixture(name="node")
def fixture_node(tier, ca, private):
    """The non-owner."""
    validate_at(ca, tier[1])
    validate_at(private, tier[1])
    configure(tier[1], ca)
    return tier[1]


def configure(node, ca, admission=None, **acme):
    document = settings(ca, **acme)
    document["spec"].update(admission=admission or {}, clusterCa={"names": ["corp.test", "127.0.0.0/8", "::1/128"]})
    return apply(node, document)


def named(name, ca, *names, **fields):
    return {"name": name, "names": names, **{key: ca.settings[key] for key in ("directory", "ca", "eab")}, **fields}


def served(node, host, root, **where):
    return until(lambda: x509.load_der_x509_certificate(handshake(node, host, root, **where)), f"{host} is served", 30)


def names_of(leaf):
    return {str(name.value) for name in leaf.extensions.get_extension_for_class(x509.SubjectAlternativeName).value}


def plain(name, namespace="default", **spec):
    return site(name, namespace, {"acme": False}, **spec)


def test_one_certificate_has_several_hosts_and_serves_a_tcp_route(tier, node, ca):
    hosts, port = ["mqtt.test", "broker.test", "www.broker.test"], free_port()
    tcp = {"port": port, "ip": node.tcp_host}
    wanted = request("mqtt", "MQTT.test.", *hosts[1:], keyType="Rsa2048")
    with socket.create_server(("127.0.0.1", 0)) as endpoint:
        apply(node, wanted, site("covered", host="broker.test"),
              {"kind": "Backend", "metadata": {"name": "mqtt"},
               "spec": {"endpoints": [{"address": f"127.0.0.1:{endpoint.getsockname()[1]}"}]}},
              {"kind": "TcpRoute", "metadata": {"name": "mqtt"},
               "spec": {"port": port, "to": [{"backend": "mqtt"}],
                        "tls": {"termination": "Edge", "certificate": "mqtt"}}})
        assert await_request(node, "mqtt", "Issued")["issuer"] == ca.settings["directory"]
        leaf = served(node, "mqtt.test", ca.root, **tcp)
        assert names_of(leaf) == set(hosts) and leaf.public_key().key_size == 2048
        assert reaches(node, "covered", "Issued")["certificate"] == "mqtt"
        assert served(node, "broker.test", ca.root) == leaf
        assert all('"mqtt.test"' in order.payload for order in ca.orders("broker.test"))

        assert [item["action"] for item in apply(node, wanted).json()["items"]] == ["unchanged"]
        exported = [item for item in yaml.safe_load_all(node.ctl("export").stdout) if item["kind"] == "Certificate"]
        assert [item["spec"] for item in exported] == [{"request": {"hosts": hosts, "keyType": "Rsa2048"}}]
        assert "PRIVATE KEY" not in json.dumps(node.api.get("certificates", "mqtt"))

        orders = len(ca.orders("mqtt.test"))
        tier[0].stop()
        start(tier[0], [node.gossip_address]).wait_ready()
        assert served(tier[0], "broker.test", ca.root) == leaf and len(ca.orders("mqtt.test")) == orders

        with ca.hold("/finalize") as arrived:
            apply(node, request("mqtt", "mqtt.test", "new.test", keyType="EcdsaP384"))
            arrived()
            assert served(node, "mqtt.test", ca.root, **tcp) == leaf
        until(lambda: served(node, "new.test", ca.root, **tcp).public_key().key_size == 384, "the new one", 60)
        assert reaches(node, "covered", "Issued")["certificate"] == "acme.broker.test"
    node.api.delete("tcproutes", "mqtt")


def test_another_node_continues_between_two_hosts(tier, node, ca):
    hosts = [f"{name}.failover.test" for name in ("a", "b", "c")]
    leader, = until(lambda: [one for one in tier if one.api.metric("skein_acme_leader")], "a node orders", 30)
    other, = [one for one in tier if one is not leader]
    validate_at(ca, other)
    ca.http.target = None  # so each host needs the type that has worked for the first
    valid = 'skein_acme_validations_total{challenge="tls-alpn-01",result="valid"}'
    before = leader.api.metrics()[valid]
    interrupted = threading.Event()

    def refuse_after_the_first_host(_):
        if interrupted.is_set() or leader.api.metrics()[valid] > before:
            interrupted.set()
            return problem(503, "serverInternal", "wait")
        return None

    ca.intercept = refuse_after_the_first_host
    apply(node, request("failover", *hosts))
    until(interrupted.is_set, "the first host is valid", 60)
    leader.kill()
    ca.reset()
    orders = len(ca.orders(hosts[0]))
    await_request(other, "failover", "Issued")
    assert len(ca.orders(hosts[0])) == orders
    start(leader, [other.gossip_address]).wait_ready()
    assert set(leader.api.get("certificates", "failover")["status"]["names"]) == set(hosts)


def test_an_uploaded_pair_serves_until_the_first_order_succeeds(node, ca):
    leaf = ca.pki.leaf("moved.test")
    document = certificate("moved", leaf)
    apply(node, document, plain("moved"))
    uploaded = served(node, "moved.test", ca.settings["ca"])
    document["spec"]["request"] = {"hosts": ["moved.test"]}
    with ca.hold("/finalize") as arrived:
        apply(node, document)
        arrived()
        assert served(node, "moved.test", ca.settings["ca"]) == uploaded
    assert served(node, "moved.test", ca.root) != uploaded


def test_a_failing_host_is_named_and_an_edit_ends_the_delay(node, ca):
    apply(node, request("typo", "good.test", "bad.invalid"))
    await_request(node, "typo", "Failed", "bad.invalid: ")
    await_problem(node, "OrderFailing", "default/typo")
    apply(node, request("typo", "good.test", "bad.test"))
    await_request(node, "typo", "Issued")
    await_no_problem(node, "OrderFailing", "default/typo")


def test_requests_obey_claims_domains_and_quotas(node, ca):
    configure(node, ca, {"deniedDomains": ["denied.test"]}, namespaceOrders=1)
    apply(node, plain("theirs", "other"), plain("below", "other", host="*.below.test"),
          request("first", "first.test", namespace="other"))
    await_request(node, "first", "Issued", namespace="other")
    for number, (host, message) in enumerate((
            ("theirs.test", "another namespace has the oldest claim"), ("a.below.test", "the oldest claim"),
            ("first.test", "has requested a certificate for this host first"), ("a.denied.test", "deniedDomains"))):
        apply(node, request(f"r{number}", "own.test", host, namespace="tenant"))
        assert await_request(node, f"r{number}", "Blocked", message, "tenant")["message"].startswith(f"{host}: ")
    apply(node, plain("inside", "other", host="a.corp.test"),
          request("wide", "*.corp.test", namespace="tenant", issuer="cluster-ca"),
          request("second", "second.test", namespace="other"))
    await_request(node, "wide", "Blocked", "another namespace owns", "tenant")
    await_request(node, "second", "Pending", "quota", "other")
    assert not ca.orders("own.test") and not ca.orders("second.test")
    assert node.ctl("renew", "first", "-n", "other").returncode == 0  # replacements have their own quota
    for kind, name in (("certificates", "second"), ("routes", "inside")):
        node.api.delete(kind, name, "other")
    node.api.delete("certificates", "wide", "tenant")


def test_named_issuers_get_their_own_names(node, ca, private):
    issuers = [named("internal", private, "Internal.test"), named("pay", private, "pay.test", namespaces=["pay"])]
    configure(node, ca, issuers=issuers)
    stored = node.api.get("settings", "default", None)
    assert EAB["hmacKey"] not in json.dumps(stored)
    apply(node, {key: stored[key] for key in ("kind", "spec")})  # keeps the secrets
    apply(node, site("public"), site("wiki", host="wiki.internal.test"), site("pay"),
          request("leak", "a.internal.test", issuer="acme"), request("astray", "b.test", issuer="internal"),
          request("mixed", "c.test", "c.internal.test"), request("chosen", "d.internal.test", issuer="internal"))
    warnings = apply(node, request("unknown", "e.test", issuer="intrenal")).json()["items"][0]["warnings"]
    assert any("e.test: the issuer is not" in warning for warning in warnings)
    served(node, "public.test", ca.root)
    served(node, "wiki.internal.test", private.root)
    assert await_request(node, "chosen", "Issued")["issuer"] == private.settings["directory"]
    reaches(node, "pay", "Blocked", "does not list this namespace")
    for name, message in (("leak", "reserves"), ("astray", "does not cover"), ("mixed", "another CA")):
        await_request(node, name, "Blocked", message)
    assert not [order for order in ca.requests if "internal.test" in order.payload or "pay.test" in order.payload]

    # An outage of the default CA leaves the other one alone.
    ca.intercept = lambda _: problem(503, "serverInternal", "down")
    configure(node, ca, issuers=issuers, email="new@example.com")
    apply(node, site("later", host="later.internal.test"))
    served(node, "later.internal.test", private.root)
    for name in ("wiki", "later", "pay"):
        node.api.delete("routes", name)
    for name in ("leak", "astray", "mixed", "chosen", "unknown"):
        node.api.delete("certificates", name)


def test_the_cluster_ca_signs_names_and_addresses(node):
    apply(node, request("db", "db.corp.test", "127.0.0.1", "[::1]", issuer="cluster-ca", keyType="Rsa2048"),
          plain("db", host="db.corp.test"))
    assert await_request(node, "db", "Issued")["issuer"] == "cluster-ca"
    root = node.ctl("ca").stdout
    leaf = served(node, "db.corp.test", root)
    assert names_of(leaf) == {"db.corp.test", "127.0.0.1", "::1"} and leaf.public_key().key_size == 2048
    assert node.ctl("renew", "db").returncode == 0
    until(lambda: served(node, "db.corp.test", root) != leaf, "the new certificate", 30)
    node.api.delete("certificates", "db")
    until(lambda: pytest.raises(ssl.SSLError, handshake, node, "db.corp.test", root), "it is not served", 30)


def test_renew_replaces_a_certificate_without_a_gap(node, ca):
    apply(node, site("early"), certificate("uploaded", ca.pki.leaf("uploaded.test")))
    reaches(node, "early", "Issued")
    first = served(node, "early.test", ca.root)
    with ca.hold("/finalize") as arrived:
        assert node.ctl("renew", "early.test", "--timeout", "0").returncode == 0
        arrived()
        assert served(node, "early.test", ca.root) == first
    second = until(lambda: (leaf := served(node, "early.test", ca.root)) != first and leaf, "the new one", 60)
    assert second.public_key().public_numbers() != first.public_key().public_numbers()

    page = "https://ca.test/terms"
    refusal = problem(403, "userActionRequired", "accept the new terms")
    body = json.dumps({**json.loads(refusal[2]), "instance": page}).encode()
    ca.intercept = lambda order: (*refusal[:2], body) if "early.test" in order.payload else None
    result = node.ctl("renew", "acme.early.test")
    assert result.returncode == 1 and f"a person must visit {page}" in result.stderr
    assert served(node, "early.test", ca.root) == second
    ca.intercept = lambda _: None
    result = node.ctl("renew", "early.test")
    assert result.returncode == 1 and "waits until" in result.stderr and page in result.stderr
    configure(node, ca, email="retry@example.com")
    until(lambda: served(node, "early.test", ca.root) != second, "a change of the settings ends the delay", 60)
    for name, message in (("uploaded", "it was uploaded"), ("none.test", "has no Certificate")):
        result = node.ctl("renew", name)
        assert result.returncode == 1 and message in result.stderr


def test_losing_a_host_or_an_issuer_warns(node, ca, private):
    configure(node, ca, issuers=[named("internal", private, "internal.test")])
    apply(node, request("pair", "a.corp.test", "b.corp.test", issuer="cluster-ca"))
    for document, words in (
            (request("pair", "a.corp.test", issuer="cluster-ca"), "would lose a host"),
            (request("pair", "*.corp.test", issuer="cluster-ca"), None),
            (request("pair", "a.corp.test", "b.corp.test"), "may not trust"),
            (settings(ca), "may publish them")):
        result = node.ctl("apply", "--strict", "--dry-run", "-f", "-", stdin=json.dumps(document))
        assert (words in result.stderr and result.returncode != 0) if words else result.returncode == 0, result.stderr
    node.api.delete("certificates", "pair")


@pytest.mark.parametrize("spec, message", [
    ({}, "spec.request.hosts"), ({"hosts": ["*"]}, "one label"), ({"hosts": ["a b"]}, "hosts[0]"),
    ({"hosts": ["a.test", "A.test"]}, "repeats"), ({"hosts": ["a.b.test", "*.b.test"]}, "overlaps"),
    ({"hosts": [f"h{i}.test" for i in range(21)]}, "20"), ({"hosts": ["a.test"], "issuer": "A B"}, "issuer"),
    ({"hosts": ["a.test"], "keyType": "Rsa1024"}, "Rsa2048")])
def test_a_wrong_request_is_refused(tier, spec, message):
    response = tier[0].api.call("PUT", tier[0].api.path("certificates", "wrong"), {"spec": {"request": spec}})
    assert response.status in (400, 422) and message in response.text
