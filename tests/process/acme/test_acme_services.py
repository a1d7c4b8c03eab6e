"""How Boulder, step-ca and ZeroSSL differ from Pebble, modeled by the proxy in front of it.

Most tests keep the default retryInterval of five minutes, so they pass only if no attempt has to wait for it.
"""

import collections
import itertools
import json
import ssl
import threading
import time
from pathlib import Path

import pytest

from support.acme_ca import EAB, edit, like_step_ca, problem, with_header
from support.acme_nodes import handshake, reaches, seconds, settings, site
from support.api import apply
from support.wait import until

from support.acme_nodes import fixture_ca, fixture_node, fixture_pebble  # noqa: F401

pytestmark = pytest.mark.xdist_group("acme-services")
NOT_FOUND = problem(404, "malformed", "not found")
THROTTLED = (429, [], b"<html>Too Many Requests</html>")


def issue(node, ca, name, **changes):
    apply(node, settings(ca, **changes), site(name))
    reaches(node, name, "Issued")
    handshake(node, f"{name}.test", ca.root)


def count_orders(ca):
    """Returns the list that receives the URL of each order that Pebble creates from now on."""
    created, inner = [], ca.rewrite

    def rewrite(request, response):
        if request.path == "/order-plz" and response[0] == 201:
            created.append(dict(response[1])["Location"])
        return inner(request, response)

    ca.rewrite = rewrite
    return created


def account(node):
    return node.api.get("settings", "default", None)["status"]["acmeAccount"]


@pytest.mark.parametrize("status", [
    "pending", pytest.param("invalid", marks=pytest.mark.scale), pytest.param("processing", marks=pytest.mark.long)])
def test_auto_moves_on_when_the_authorization_stays_pending(node, ca, status):
    ca.http.target, ca.rewrite = None, like_step_ca(status)
    issue(node, ca, "step")
    assert "http-01 validation failed: The server could not connect" in node.log()


@pytest.mark.scale
def test_the_status_shows_why_both_challenges_failed(node, ca):
    ca.http.target, ca.tls.target, ca.rewrite = None, None, like_step_ca()
    apply(node, settings(ca), site("closed"))
    status = reaches(node, "closed", "Failed", "tls-alpn-01 validation failed: The server could not connect")
    assert "http-01 validation failed: The server could not connect" in status["message"]
    assert status["failures"] == 2 and seconds(status["nextAttempt"]) > time.time() + 100


@pytest.mark.scale
@pytest.mark.parametrize("ending", [
    "dropped", pytest.param("500", marks=pytest.mark.long), pytest.param("slow", marks=pytest.mark.long)])
def test_a_lost_response_to_the_challenge_is_no_outage(node, ca, ending):
    """step-ca validates within the request for up to 30 s, although its own server gives up after 15 s."""
    step_ca = like_step_ca()

    def rewrite(request, response):
        if not request.path.startswith("/chalZ") or b"badNonce" in response[2]:
            return step_ca(request, response)
        if ending == "dropped":
            raise ConnectionResetError
        if ending == "500":
            return problem(500, "serverInternal", "error validating challenge")
        return threading.Event().wait(31 if b"http-01" in response[2] else 0)

    ca.http.target, ca.rewrite = None, rewrite
    issue(node, ca, "lost")
    assert node.api.metrics()['skein_acme_orders_total{result="failed"}'] == 1


@pytest.mark.scale
def test_a_challenge_that_is_not_offered_does_not_hide_the_cause(node, ca):
    """ZeroSSL has no TLS-ALPN-01."""
    ca.http.target = None
    ca.rewrite = edit("/authZ", lambda found: found.update(
        challenges=[item for item in found["challenges"] if item["type"] != "tls-alpn-01"]))
    apply(node, settings(ca), site("offer"))
    until(lambda: reaches(node, "offer", "Failed")["failures"] == 2, "the second attempt fails", 60)
    assert reaches(node, "offer", "Failed")["message"].startswith("http-01 validation failed")


@pytest.mark.scale
def test_retry_after_binds_only_with_an_error(node, ca):
    polls = itertools.count()

    def slow(authorization):
        if authorization["status"] == "valid" and next(polls) == 0:
            authorization["status"] = "pending"

    def rewrite(request, response):
        response = edit("/authZ", slow)(request, response) or response
        return with_header(response, "Retry-After", "86400") if request.path.startswith("/authZ") else response

    ca.rewrite = rewrite
    issue(node, ca, "zero")
    ca.http.target, ca.tls.target = None, None
    apply(node, settings(ca, challenge="Http01"), site("invalid"))
    assert seconds(reaches(node, "invalid", "Failed")["nextAttempt"]) < time.time() + 400
    ca.intercept = lambda request: "week.test" in request.payload and problem(429, "rateLimited", "wait", "604800")
    apply(node, site("week"))
    assert seconds(reaches(node, "week", "Failed")["nextAttempt"]) >= ca.orders("week.test")[0].time + 604799


@pytest.mark.parametrize("response", [
    pytest.param(NOT_FOUND, marks=pytest.mark.scale), (502, [], b"<html>Bad Gateway</html>"),
    pytest.param(THROTTLED, marks=pytest.mark.scale)], ids=["404", "502", "429"])
def test_brief_errors_at_every_step_keep_the_order(node, ca, response):
    seen = collections.Counter()

    def intercept(request):
        step = request.path.split("/")[1]
        seen[step] += 1
        return step in ("authZ", "chalZ", "my-order", "finalize-order", "certZ") and seen[step] == 1 and response

    ca.intercept = intercept
    orders = count_orders(ca)
    issue(node, ca, "lag")
    assert len(orders) == 1 and seen["certZ"] > 1


@pytest.mark.scale
def test_a_replica_reports_earlier_states_of_the_order(node, ca):
    refusals, stale = [problem(403, "orderNotReady", "pending")], ["ready", "valid"]

    def change(order):
        if order["status"] in ("processing", "valid") and stale:
            order["status"] = stale.pop(0)
            order.pop("certificate", None)

    ca.intercept = lambda request: request.path.startswith("/finalize") and refusals and refusals.pop()
    ca.rewrite = edit("/my-order", change)
    orders = count_orders(ca)
    issue(node, ca, "stale")
    assert len(orders) == 1 and not stale


@pytest.mark.scale
def test_pages_from_a_proxy_keep_the_order(node, ca):
    pages = {"my-order": [(200, [], b"<html>maintenance"), (403, [], b"<html>blocked")],
             "certZ": [(200, [], b"-----BEGIN CERTIFICATE-----\nMIIB"), (200, [], b"")]}
    ca.intercept = lambda request: (left := pages.get(request.path.split("/")[1])) and left.pop()
    orders = count_orders(ca)
    issue(node, ca, "proxy", retryInterval="100ms")
    assert len(orders) == 1 and not any(pages.values())


@pytest.mark.long
def test_an_order_that_stays_missing_is_replaced(node, ca):
    orders = count_orders(ca)
    ca.intercept = lambda request: len(orders) == 1 and request.path.startswith("/certZ") and NOT_FOUND
    issue(node, ca, "gone", retryInterval="100ms")
    assert len(orders) == 2 and node.api.metrics()['skein_acme_orders_total{result="failed"}'] == 3


@pytest.mark.scale
def test_a_relative_location_and_a_chain_with_extras_are_accepted(node, ca):
    key = Path(ca.pki.authority().key).read_bytes()

    def rewrite(request, response):
        status, headers, body = response
        if request.path == "/order-plz" and status == 201:
            return with_header(response, "Location", "/" + dict(headers)["Location"].split("/", 3)[3])
        if request.path.startswith("/certZ") and status == 200:
            return status, headers, b"issued by \xff\x1b\r\n" + body.replace(b"\n", b"\r\n") + key
        return None

    ca.rewrite = rewrite
    issue(node, ca, "odd")
    chain = node.api.get("certificates", "acme.odd.test")["spec"]["chain"]
    assert chain == "".join(ssl.DER_cert_to_PEM_cert(ssl.PEM_cert_to_DER_cert(block + ssl.PEM_FOOTER))
                            for block in chain.split(ssl.PEM_FOOTER + "\n")[:-1])


def test_a_certificate_that_is_not_valid_yet_is_not_served(node, ca):
    node.stop()
    node.start(env={"no_proxy": "*", "SKEIN_TEST_CLOCK_OFFSET_MS": "-3600000"}).wait_ready()
    apply(node, settings(ca), site("early"))
    reaches(node, "early", "Failed", "not valid yet")


@pytest.mark.parametrize("refusal", [
    problem(403, "unauthorized", 'Account is not valid, has status "deactivated"'),
    pytest.param(problem(400, "accountDoesNotExist", "not found"), marks=pytest.mark.scale),
    pytest.param(problem(400, "malformed", "kid does not have required prefix"), marks=pytest.mark.scale),
    pytest.param((500, [], b"{}"), marks=pytest.mark.long),  # step-ca 0.19 with a new database
], ids=["unauthorized", "accountDoesNotExist", "malformed", "500"])
def test_a_lost_account_is_registered_again(node, ca, refusal):
    issue(node, ca, "before", retryInterval="100ms")
    old, since, is_final = account(node), len(ca.requests), b"unauthorized" in refusal[2]

    def intercept(request):
        registered = any(earlier.path == "/sign-me-up" for earlier in ca.requests[since:])
        return request.account == old and (is_final or not registered) and refusal

    ca.intercept = intercept
    issue(node, ca, "after", retryInterval="100ms")
    assert (account(node) != old) == is_final


@pytest.mark.scale
def test_the_old_account_stays_until_a_new_one_is_accepted(node, ca):
    issue(node, ca, "first", retryInterval="100ms")
    old = account(node)
    ca.intercept = lambda request: request.path not in ("/dir", "/nonce-plz") and problem(
        401, "unauthorized", "refused" if request.account else "the binding is already used")
    apply(node, site("second"))
    reaches(node, "second", "Failed", "the binding is already used")
    assert account(node) == old
    ca.intercept = lambda request: request.path == "/sign-me-up" and problem(401, "unauthorized", "used")
    reaches(node, "second", "Issued")
    assert account(node) == old


def test_errors_about_one_host_leave_the_account_and_other_tenants_alone(node, ca):
    denial = json.dumps({"type": "urn:ietf:params:acme:error:unauthorized", "detail": "denied",
                         "subproblems": [{"detail": 'by "policy"\x1b[2J\n'}]}).encode()
    ca.intercept = lambda request: ("denied.test" in request.payload and (403, [], denial)) or (
        request.path.startswith("/finalize") and problem(500, "serverInternal", "CAA lookup", "3600"))
    apply(node, settings(ca), site("denied", "one"), site("broken", "two"))
    reaches(node, "denied", "Failed", "denied: by 'policy'?[2J?", "one")
    reaches(node, "broken", "Failed", "CAA lookup", "two")
    before = account(node)
    ca.reset()
    issue(node, ca, "other")
    assert account(node) == before and "\x1b" not in node.log()


@pytest.mark.scale
def test_a_binding_key_may_have_stray_bits(node, ca):
    assert EAB["hmacKey"].endswith("_w==")
    issue(node, ca, "bits", eab={**EAB, "hmacKey": EAB["hmacKey"].replace("_w==", "_x=")})


@pytest.mark.scale
@pytest.mark.parametrize("step", ["/finalize", pytest.param("/order-plz", marks=pytest.mark.long)])
def test_a_long_retry_after_binds_only_its_order_until_settings_change(node, ca, step):
    ca.intercept = lambda request: request.path.startswith(step) and problem(
        503, "serverInternal", "no CAA for private.test", "31536000")
    apply(node, settings(ca), site("private", "one"))
    failed = reaches(node, "private", "Failed", "no CAA", "one")
    assert 80000 < seconds(failed["nextAttempt"]) - time.time() <= 86401
    ca.reset()
    assert "private.test" not in apply(node, site("other")).text
    assert "private.test" not in str([node.api.get("routes", "other"), node.api.get("settings", "default", None)])
    reaches(node, "other", "Issued")
    assert reaches(node, "private", "Failed", namespace="one") == failed
    apply(node, settings(ca, email="new@example.com"))
    reaches(node, "private", "Issued", namespace="one")


@pytest.mark.scale
def test_only_a_rate_limit_of_the_ca_backs_off(node, ca):
    responses = [THROTTLED] * 2
    ca.intercept = lambda request: ("limit.test" in request.payload and problem(429, "rateLimited", "wait")) or (
        "busy.test" in request.payload and responses and responses.pop())
    apply(node, site("limit", "one"))
    issue(node, ca, "busy")
    assert seconds(reaches(node, "limit", "Failed", "rateLimited", "one")["nextAttempt"]) > time.time() + 100
    assert len(ca.orders("limit.test")) == 1 and not responses


@pytest.mark.scale
def test_a_new_account_may_be_unknown_to_a_replica(node, ca):
    lagging = {"order-plz", "authZ"}

    def intercept(request):
        step = request.path.split("/")[1]
        if step not in lagging:
            return None
        lagging.remove(step)
        return problem(400, "accountDoesNotExist", "not found")

    ca.intercept = intercept
    issue(node, ca, "replica")
    assert not lagging and node.api.metrics()['skein_acme_orders_total{result="failed"}'] == 0


def test_apply_warns_of_a_missing_certificate_only_if_none_is_ordered(node, ca):
    assert "no Certificate" in apply(node, site("early")).text
    with ca.hold("/dir"):
        apply(node, settings(ca))
        assert "no Certificate" not in apply(node, site("ordered")).text
        assert "no Certificate" in apply(node, site("manual", tls={"acme": False})).text


def test_an_account_url_with_control_characters_is_refused(node, ca):
    ca.rewrite = lambda request, response: with_header(response, "Location", "https://127.0.0.1:1/\x1b[2J")
    apply(node, settings(ca), site("escape"))
    reaches(node, "escape", "Failed", "no valid account URL")
    assert "acmeAccount" not in node.api.get("settings", "default", None)["status"]
