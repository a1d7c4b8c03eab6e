"""Policies, address lists, conditional header edits and references to files and variables work together."""

import base64
import json

import pytest

from support.api import address_list, backend, documents, policy, route
from support.origin import Origin
from support.wait import until

LOOPBACK = "127.0.0.0/8"


@pytest.fixture(name="web", scope="module")
def fixture_web(site):
    return site.closing(Origin("web"))


@pytest.fixture(name="host")
def fixture_host(site, web, unique):
    """The host of one Route in the namespace `unique`."""
    host = f"www.{unique}.test"
    site.apply(backend("web", web.address, namespace=unique), route("a", host, "web", namespace=unique))
    return host


def status_of(site, host, **options):
    (status,) = {node.get(host, "/", **options).status for node in site}
    return status


def test_routes_follow_the_list_that_their_policy_names(site, host, unique):
    office = address_list("office", "192.0.2.0/24", namespace=unique)
    rule = policy("p", {"allowFrom": ["list:office"]}, namespace=unique)
    assert "no AddressList" in site.api.apply(documents(rule), expect=422).text
    site.apply(office, rule)
    assert status_of(site, host) == 403

    wider = address_list("office", "192.0.2.0/24", LOOPBACK, namespace=unique)
    assert "more addresses" in site.api.apply(documents(wider), "?strict=true", expect=409).text
    site.apply(wider)
    assert status_of(site, host) == 200

    assert "names this list" in site.api.apply(documents(office), "?delete=true", expect=422).text
    site.api.apply(documents(office, rule), "?delete=true&ack=all")
    assert status_of(site, host) == 200


def test_the_condition_of_an_inherited_edit_follows_its_list(site, host, unique):
    edit = {"name": "X-Inside", "value": "yes", "when": {"clients": ["list:inside"]}}
    site.apply(policy("p", {"headers": {"response": [edit]}}, namespace=unique),
               address_list("inside", "192.0.2.0/24", namespace=unique))
    assert [node.get(host, "/").headers.get("X-Inside") for node in site] == [None, None]
    site.apply(address_list("inside", LOOPBACK, namespace=unique))
    assert [node.get(host, "/").headers.get("X-Inside") for node in site] == ["yes", "yes"]


def test_a_policy_gets_its_secret_and_its_list_from_files(site, host, unique, tmp_path):
    (tmp_path / "users").write_text("ann:{PLAIN}correct-horse-7\n")
    (tmp_path / "drop.txt").write_bytes(b"; a block list\r\n192.0.2.0/24 ; SBL1\r\n")
    drop = {**address_list("drop", namespace=unique), "spec": {"networks": {"fromFile": "drop.txt"}}}
    fields = {"auth": {"basic": {"users": {"fromFile": "users"}}}, "denyFrom": ["list:drop"]}
    manifest = tmp_path / "site.yaml"
    manifest.write_text(json.dumps([drop, policy("p", fields, namespace=unique)]))
    login = {"Authorization": "Basic " + base64.b64encode(b"ann:correct-horse-7").decode()}

    site.owner.ctl("apply", "-f", str(manifest), "--ack", "all")
    assert (status_of(site, host), status_of(site, host, headers=login)) == (401, 200)
    assert "correct-horse" not in json.dumps(site.api.get("routes", "a", unique))

    (tmp_path / "users").unlink()
    assert site.owner.ctl("diff", "-f", str(manifest), "--without-secrets").stdout == ""

    (tmp_path / "users").write_text("ann:{PLAIN}correct-horse-7\n")
    (tmp_path / "drop.txt").write_text("127.0.0.0-127.0.0.255\n")
    site.owner.ctl("apply", "-f", str(manifest), "--ack", "all")
    assert status_of(site, host, headers=login) == 403


def test_a_policy_cannot_have_a_placeholder_as_its_secret(site, unique):
    rule = policy("p", {"auth": {"basic": {"users": "ann:{PLAIN}${PASSWORD}"}}}, namespace=unique)
    assert "spec.route.auth.basic.users" in site.api.apply(documents(rule), expect=422).text


def test_a_route_that_deletes_an_inherited_security_header_is_reported(site, host, unique):
    site.apply(policy("p", {"headers": {"response": [{"name": "X-Frame-Options", "value": "DENY"}]}}, namespace=unique))
    deletion = {"response": [{"action": "Delete", "name": "x-frame-options"}]}
    for name in ("a", "new"):
        weaker = route(name, host, "web", namespace=unique, path=f"/{name}", headers=deletion)
        assert "spec.headers.response" in site.api.apply(documents(weaker), "?strict=true", expect=409).text
    site.apply(weaker)
    assert "less protection" in site.api.get("routes", "new", unique)["status"]["problems"][0]


def test_the_problems_of_a_route_follow_the_list_of_its_policy(site, host, unique):
    def troubled():
        return [item["metadata"]["name"] for item in site.api.list("routes", f"?namespace={unique}&troubled")]

    site.apply(address_list("base", "192.0.2.5", "192.0.2.9", namespace=unique),
               policy("p", {"allowFrom": ["list:base"]}, namespace=unique),
               route("a", host, "web", namespace=unique, allowFrom=["192.0.2.5"]))
    assert troubled() == []
    site.apply(address_list("base", "192.0.2.9", namespace=unique))
    until(lambda: troubled() == ["a"], "the Route admits a client that the Policy refuses")
    site.apply(address_list("base", "192.0.2.0/24", namespace=unique))
    until(lambda: troubled() == [], "the Policy admits that client again")


def test_strict_refuses_a_list_that_would_deny_everyone(site, unique):
    settings = {"kind": "Settings", "spec": {"denyFrom": [f"list:{unique}/drop"]}}
    site.apply(address_list("drop", "192.0.2.0/24", namespace=unique), settings)
    everyone = address_list("drop", "0.0.0.0/1", "128.0.0.0/1", namespace=unique)
    assert "every IPv4" in site.api.apply(documents(everyone), "?strict=true", expect=409).text
    site.api.apply(documents(address_list("drop", "192.0.0.0/16", namespace=unique)), "?strict=true")
    site.apply({"kind": "Settings", "spec": {}})
