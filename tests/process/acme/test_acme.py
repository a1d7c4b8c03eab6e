"""Certificates from Pebble, which rejects 15 % of all nonces. r1 owns every route, and the other nodes refuse them."""

import contextlib
import email.utils
import hashlib
import socket
import ssl
import time
from pathlib import Path

import pytest

from support import client
from support.acme_ca import EAB, Ca, problem
from support.acme_nodes import certificate, handshake, reaches, seconds, settings, site, start, validate_at
from support.api import apply, backend
from support.cluster import Cluster, skeinctl
from support.pki import Pki
from support.ports import free_port
from support.problems import await_no_problem, await_only, await_problem
from support.wait import until

from support.acme_nodes import fixture_ca, fixture_node, fixture_pebble  # noqa: F401

pytestmark = pytest.mark.xdist_group("acme")
WELL_KNOWN = "/.well-known/acme-challenge/"


@pytest.fixture(scope="module", name="tier")
def fixture_tier(tmp_path_factory, pebble):
    cluster = Cluster(tmp_path_factory.mktemp("tier"), 3, workers=1)
    try:
        for node in cluster:
            start(node, [] if node is cluster[0] else [cluster[0].gossip_address])
        cluster.wait_ready()
        apply(cluster[0], settings(pebble, retryInterval="200ms"),
              {"kind": "Shard", "metadata": {"name": "all"}, "spec": {"nodeSelector": "name=r1", "mode": "Refuse"}})
        until(lambda: all(node.api.metric("skein_owner_members") == 3 for node in cluster), "owners are known", 30)
        yield cluster
    finally:
        cluster.stop()


def test_every_node_responds_to_http_01_before_any_policy(tier, ca):
    validate_at(ca, tier[2])
    with ca.hold("/chalZ") as arrival:
        apply(tier[1], site("guarded", tls={"insecure": "Redirect"}, allowFrom=["192.0.2.0/24"], auth={"basic": {}}),
              site("own", tls={"acme": False, "insecure": "Allow"}))
        arrival()
        token = ca.tokens["guarded.test"]["http-01"]
        for node in tier:
            response = node.get("Guarded.test:80", WELL_KNOWN + token)
            assert response.status == 200 and response.text.startswith(token + ".")
        explained = tier[2].api.call("POST", "/v1/explain", {"host": "guarded.test", "path": WELL_KNOWN + token})
        assert explained.json()["status"] == 200 and "ACME challenge" in explained.text
        until(lambda: tier[0].get("own.test", WELL_KNOWN + token).text == "application", "the application responds")
        for other in ("", token[:-1], token + "x"):
            assert tier[0].get("guarded.test", WELL_KNOWN + other).status == 308
        until(lambda: tier[2].get("guarded.test").status == 421, "the non-owner refuses other requests", 30)
    for node in tier:
        assert reaches(node, "guarded", "Issued")["certificate"] == "acme.guarded.test"
        until(lambda: node.api.metrics()['skein_acme_routes{state="issued"}'] >= 1, f"{node.name} counts the route")
    served = hashlib.sha256(handshake(tier[0], "guarded.test", ca.root)).hexdigest()
    assert tier[2].api.get("certificates", "acme.guarded.test")["status"]["fingerprint"] == served
    assert "state: Issued" in tier[1].ctl("describe", "route", "guarded").stdout
    until(lambda: tier[0].get("guarded.test", WELL_KNOWN + token).status == 308, "the challenge is withdrawn")


def test_an_imported_copy_serves_until_the_ca_replaces_it(node, ca, tmp_path):
    copy = Pki(tmp_path).self_signed("old.test")
    (tmp_path / "nginx.conf").write_text(f"""
        server {{ listen 80; server_name old.test; return 301 https://$host$request_uri; }}
        server {{ listen 443 ssl; server_name old.test www.old.test *.w.test; ssl_certificate {copy.cert};
                  ssl_certificate_key {copy.key}; location / {{ return 204; }} location /a {{ return 410; }} }}""")
    manifest = skeinctl("import", "--name", "old", "--acme", "-f", str(tmp_path / "nginx.conf"))
    assert manifest.returncode == 0 and "renew" not in manifest.stderr, manifest.stderr

    def replace():
        result = node.ctl("apply", "--prune", "-l", "skein.dev/import=old", "-f", "-", stdin=manifest.stdout)
        assert result.returncode == 0, result.stderr

    replace()
    copied = ssl.PEM_cert_to_DER_cert(Path(copy.cert).read_text())
    assert handshake(node, "old.test") == copied
    apply(node, settings(ca))
    issued = {host: until(lambda host=host: handshake(node, host, ca.root), f"{host} has a certificate", 60)
              for host in ("old.test", "www.old.test")}
    replace()
    assert {host: handshake(node, host) for host in issued} == issued
    assert handshake(node, "unknown.test") == copied


def test_each_alias_gets_its_own_certificate(node, ca):
    ca.intercept = lambda request: (problem(400, "rejectedIdentifier", "refused by policy")
                                    if '"refused.test"' in request.payload else None)
    apply(node, settings(ca, namespaceOrders=3), site("taken", "other", tls={"acme": False}))
    apply(node, site("shop", aliases=["refused.test", "taken.test", "www.shop.test", "waits.test"]))

    def has_states():
        status = node.api.get("routes", "shop")["status"]
        states = [host["acme"]["state"] for host in (status, *status["aliases"])]
        assert states == ["Issued", "Failed", "Blocked", "Issued", "Pending"], status
        return status

    status = until(has_states, "the quota is used up", 60)
    assert "quota" in status["aliases"][3]["acme"]["message"] and not ca.orders("taken.test")
    assert any(text.startswith("alias refused.test: ACME:") for text in status["warnings"])
    served = [handshake(node, host, ca.root) for host in ("shop.test", "www.shop.test")]
    assert served[0] != served[1]
    assert node.api.metrics()['skein_acme_routes{state="failed"}'] == 1

    apply(node, settings(ca, retainUnused="0s"), site("shop", host="www.shop.test", aliases=["waits.test"]))
    until(lambda: handshake(node, "waits.test", ca.root), "the last alias has its certificate", 60)
    until(lambda: node.api.call("GET", node.api.path("certificates", "acme.shop.test")).status == 404, "cleanup", 30)
    assert handshake(node, "www.shop.test", ca.root) == served[1]


def test_tls_alpn_01_follows_when_port_80_is_closed(tier, ca):
    ca.http.target, ca.tls.target = None, tier[1].https_port
    with ca.hold("/finalize") as arrival:
        apply(tier[0], site("mtls", tls={"clientAuth": {"policy": "Required", "ca": ca.settings["ca"]}}))
        arrival()
        challenges = {handshake(node, "mtls.test", alpn="acme-tls/1") for node in tier}
        assert len(challenges) == 1 and handshake(tier[0], "mtls.test") not in challenges
        with pytest.raises(ssl.SSLError):
            handshake(tier[0], "other.test", alpn="acme-tls/1")
    reaches(tier[0], "mtls", "Issued")
    handshake(tier[0], "mtls.test", ca.root)


def test_another_node_finishes_the_order_and_keeps_the_backoff(tier, ca):
    validate_at(ca, tier[0])
    tier[0].api.delete("shards", "all", None)
    ca.intercept = lambda request: "limited.test" in request.payload and problem(429, "rateLimited", "wait", "7200")
    apply(tier[0], site("limited"))
    limited = reaches(tier[0], "limited", "Failed", "429 rateLimited: wait")
    assert seconds(limited["nextAttempt"]) >= ca.orders("limited.test")[0].time + 7199
    with ca.hold("/certZ") as arrival:
        apply(tier[0], site("failover"))
        arrival()
        before = ca.orders("failover.test"), ca.orders("limited.test")
        leader = tier[0].api.get("settings", "default", None)["status"]["acmeNode"]
        next(node for node in tier if node.name == leader).kill()
    for node in tier.running():
        reaches(node, "failover", "Issued")
        handshake(node, "failover.test", ca.root)
        assert reaches(node, "limited", "Failed") == limited
    assert (ca.orders("failover.test"), ca.orders("limited.test")) == before


def test_the_old_certificate_serves_until_renewal_succeeds(node, ca):
    old = ca.pki.leaf("renew.test", span=("20000101000000Z", time.strftime("%Y%m%d%H%M%SZ",
                                                                           time.gmtime(time.time() + 86400))))
    ca.intercept = lambda request: request.path.startswith("/certZ") and (200, [], Path(old.cert).read_bytes())
    apply(node, settings(ca, retryInterval="100ms"), site("renew"),
          certificate("acme.renew.test", old, annotations={"skein/acme-directory": ca.settings["directory"]}))
    reaches(node, "renew", "Failed", "unusable certificate")
    assert len(node.api.list("routes", "?troubled=true")) == 1
    await_problem(node, "OrderFailing", "default/renew", "unusable certificate")
    handshake(node, "renew.test", ca.settings["ca"])
    ca.intercept = lambda request: None
    renewal = seconds(reaches(node, "renew", "Issued")["nextAttempt"])
    handshake(node, "renew.test", ca.root)
    status = node.api.get("certificates", "acme.renew.test")["status"]
    assert abs(renewal - (seconds(status["notBefore"]) + 2 * seconds(status["notAfter"])) / 3) < 1
    assert node.api.list("routes", "?troubled=true") == []
    await_no_problem(node, "OrderFailing")
    refusal = node.api.apply({**settings(ca), "spec": {"encryptForwarding": True}}, "?strict", expect=409)
    assert "without Settings.acme, the certificate would expire (Route default/renew)" in refusal.text


def test_tenants_are_isolated(node, ca):
    apply(node, settings(ca, namespaceOrders=1), site("shop", "shop", shareHost=True),
          {"kind": "Listener", "metadata": {"name": "extra"},
           "spec": {"port": free_port(), "protocol": "Https", "namespaces": ["rival"]}})
    reaches(node, "shop", "Issued", namespace="shop")
    before = ca.orders("shop.test")
    apply(node, site("shop", "rival"), site("port", "rival", host="shop.test", listeners=["extra"]),
          site("guest", "rival", host="shop.test", path="/guest", shareHost=True),
          site("taken"), certificate("acme.taken.test", ca.pki.leaf("taken.test")),
          site("second", "shop"), site("cart", "shop", host="shop.test", path="/cart", shareHost=True),
          site("rival", "rival"))
    reaches(node, "rival", "Issued", namespace="rival")
    reaches(node, "shop", "Blocked", "not admitted", "rival")
    reaches(node, "port", "Blocked", "another listener", "rival")
    reaches(node, "guest", "Blocked", "another namespace decides", "rival")
    reaches(node, "taken", "Blocked", "uploaded Certificate")
    reaches(node, "cart", "Issued", namespace="shop")
    node.kill()
    reaches(start(node).wait_ready(), "second", "Pending", "quota", "shop")
    assert ca.orders("shop.test") == before and not ca.orders("second.test") and not ca.orders("taken.test")


@pytest.mark.parametrize("challenge", ["Http01", pytest.param("TlsAlpn01", marks=pytest.mark.scale)])
def test_a_tenant_orders_for_authenticated_routes_on_listeners(node, ca, challenge):
    ports = {"Http": free_port(), "Https": free_port()}
    ca.http.target, ca.tls.target = ports.values()
    apply(node, settings(ca, challenge=challenge), *(
        {"kind": "Listener", "metadata": {"name": f"own-{protocol.lower()}"},
         "spec": {"port": port, "protocol": protocol, "addresses": ["127.0.0.1"], "namespaces": ["shop"]}}
        for protocol, port in ports.items()))
    for port in ports.values():
        until(lambda: socket.create_connection(("127.0.0.1", port)).close() is None, "the Listener is open")
    made = node.api.call("POST", "/v1/tokens", {"metadata": {"name": "shop"},
                                                "spec": {"role": "Editor", "namespace": "shop"}}, expect=201).json()
    tenant = {"Authorization": "Bearer " + made["secret"]}
    guards = {f"jwt-{challenge.lower()}": ({"jwt": {"secret": "s" * 40}}, 401),
              f"forward-{challenge.lower()}": ({"forward": {"backend": "down"}}, 503)}
    apply(node, backend("down", f"127.0.0.1:{free_port()}", namespace="shop"),
          *(site(name, "shop", {"insecure": "Allow"}, auth=auth, listeners=["own-http", "own-https"])
            for name, (auth, _) in guards.items()), headers=tenant)
    for name, (_, status) in guards.items():
        reaches(node, name, "Issued", namespace="shop")
        handshake(node, f"{name}.test", ca.root, port=ports["Https"])
        assert client.request(ports["Http"], "GET", WELL_KNOWN + "x", headers={"Host": f"{name}.test"}).status == status
        shown = node.api.call("GET", node.api.path("certificates", f"acme.{name}.test", "shop"), headers=tenant)
        assert shown.status == 200 and "PRIVATE KEY" not in shown.text
    apply(node, settings(ca, namespaceOrders=100), headers=tenant, expect=403)
    history = "/v1/history?kind=settings&name=default"
    node.api.call("GET", history, headers=tenant, expect=403)
    for path in (history, "/v1/audit?allNodes=true"):
        assert EAB["hmacKey"] not in node.api.call("GET", path, expect=200).text


def test_secrets_export_restore_and_cleanup(node, ca, tmp_path):
    long_host = ".".join(["a" * 61] * 4) + ".test"
    apply(node, settings(ca, challenge="TlsAlpn01"), site("kept"), site("long", "other", host=long_host))
    reaches(node, "kept", "Issued")
    name = reaches(node, "long", "Issued", namespace="other")["certificate"]
    served = handshake(node, "kept.test", ca.root)
    stored = node.api.get("settings", "default", None)
    export = node.ctl("export").stdout
    assert "keyId" in export and "kind: Certificate" not in export
    node.api.apply(export)
    backup = tmp_path / "backup"
    assert node.ctl("backup", str(backup)).returncode == 0
    visible = f"{export}{stored}{node.api.list('certificates')}{node.log()}".encode() + backup.read_bytes()
    for secret in (EAB["hmacKey"], "PRIVATE KEY", '"kty"'):
        assert secret.encode() not in visible
    node.kill()
    node.wipe()
    assert skeinctl("restore", str(backup), "--data-dir", node.data).returncode == 0
    assert handshake(start(node).wait_ready(), "kept.test", ca.root) == served
    restored = node.api.get("settings", "default", None)
    assert restored["status"]["acmeAccount"] == stored["status"]["acmeAccount"]
    assert restored["metadata"]["resourceVersion"] == stored["metadata"]["resourceVersion"]

    apply(node, settings(ca, retainUnused="0s"), site("kept", tls={"acme": False}))
    node.api.delete("routes", "long", "other")
    until(lambda: node.api.call("GET", node.api.path("certificates", name, "other")).status == 404, "cleanup", 30)
    assert handshake(node, "kept.test", ca.root) == served


def test_node_runs_without_libcurl_and_loads_it_later(node, ca, tmp_path):
    broken = tmp_path / "libcurl.so.4"
    broken.write_text("not a library")
    node.stop()
    start(node, LD_LIBRARY_PATH=str(tmp_path)).wait_ready()
    apply(node, settings(ca), site("library"))
    reaches(node, "library", "Failed", "cannot load libcurl")
    broken.unlink()
    apply(node, settings(ca, eab=None))
    reaches(node, "library", "Failed", "set Settings.acme.eab")  # known from the CA's directory


def test_account_failures_name_their_cause(node, ca):
    apply(node, site("account"))
    reaches(node, "account", "Blocked", "Settings.acme is not set")
    for changes, message in (({"ca": ca.root}, "cannot reach the CA"), ({"eab": None}, "set Settings.acme.eab"),
                             ({"eab": {"keyId": "test"}}, "hmacKey is missing"),
                             ({"eab": {**EAB, "hmacKey": "A" * 43}}, "unauthorized")):
        apply(node, settings(ca, **changes))
        reaches(node, "account", "Failed", message)
    end = int(time.time()) + 7200
    for number, (response, message) in enumerate((
            ((200, [], b"<html>"), "not the URL of an ACME directory"), ((200, [], b" " * 300000), "exceeds"),
            (problem(503, "serverInternal", "a\x1b\nb", email.utils.formatdate(end, usegmt=True)), "a??b"))):
        ca.intercept = lambda request: response
        apply(node, settings(ca, email=f"ops{number}@example.com"))
        status = reaches(node, "account", "Failed", message)
    assert end - 3601 <= seconds(status["nextAttempt"]) <= time.time() + 3601, "the pause lasts an hour"
    node.kill()
    assert reaches(start(node).wait_ready(), "account", "Failed") == status
    assert "503" in node.api.get("settings", "default", None)["status"]["warnings"][0]
    await_only(node, ("IssuerFailing", "acme"))
    ca.reset()
    apply(node, settings(ca))
    reaches(node, "account", "Issued")
    await_only(node)


def test_retry_after_delays_the_retry_and_a_challenge_survives_a_restart(node, ca):
    responses = [problem(503, "serverInternal", "maintenance", "1")]
    ca.intercept = lambda request: "later.test" in request.payload and responses and responses.pop()
    apply(node, settings(ca, retryInterval="100ms"), site("later"))
    reaches(node, "later", "Issued")
    first, second = ca.orders("later.test")[:2]
    assert second.time - first.time >= 0.99
    with ca.hold("/chalZ") as arrival:
        apply(node, site("resumed"))
        arrival()
        before = ca.orders("resumed.test")
        node.end()
        start(node).wait_ready()
        until(lambda: node.get("resumed.test", WELL_KNOWN + ca.tokens["resumed.test"]["http-01"]).status == 200,
              "the challenge is served after a restart")
        node.api.delete("routes", "resumed")
        until(lambda: node.api.metric("skein_acme_challenges") == 0, "the challenge goes with its route", 30)
    assert ca.orders("resumed.test") == before


def test_invalid_input(node, ca):
    assert "needs its eab.hmacKey" in apply(node, settings(ca, eab={"keyId": "new"})).text
    for invalid, message in (
            (site("a", host="**.a.test"), "one label"), (site("a", host="127.0.0.256"), "IP address"),
            (site("a", tls={"certificate": "a"}), "beside tls.certificate"),
            (site("a", tls={"termination": "None"}), "Edge or Reencrypt"),
            (settings(ca, directory=None), "there is no default"),
            (settings(ca, directory=ca.settings["directory"].replace("https", "http")), "https://"),
            (settings(ca, email="nobody"), "acme.email"), (settings(ca, ca="text"), "acme.ca"),
            (settings(ca, eab={"keyId": "a", "hmacKey": "top secret"}), "base64url")):
        text = apply(node, invalid, expect=422).text
        assert message in text and "top secret" not in text


@pytest.mark.long
def test_short_lived_certificates_renew_and_a_new_ca_replaces_them(node, ca, tmp_path):
    with contextlib.ExitStack() as stack:
        short = Ca(tmp_path, stack, certificateValidityPeriod=9, profiles={"default": {"validityPeriod": 9}})
        validate_at(short, node)
        apply(node, settings(short, retryInterval="100ms"), site("short"))
        seen = set()
        until(lambda: seen.add(handshake(node, "short.test", short.root)) or len(seen) == 3, "two renewals", 90, 0.2)
        until(lambda: not node.api.list("certificates", "?troubled=true"), "no warning while renewals work", 30)
    apply(node, settings(ca), *(site(f"many{i}", f"team{i % 10}") for i in range(100)))
    until(lambda: node.api.metrics()['skein_acme_routes{state="issued"}'] == 101, "all are issued", 240, 0.5)
    handshake(node, "short.test", ca.root)
