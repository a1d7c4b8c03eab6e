"""Neither the access log nor the API shows the credentials of a request or of a health check."""

import http.client
import json

import pytest

from support.api import backend, route
from support.echo import Echo, ok
from support.site import Site
from support.wait import until

FIRST, SECOND = "Bearer 5f1c0d9e7a3b", "Bearer 8a2e4c6b1d7f"
SETTINGS = {"kind": "Settings", "metadata": {"name": "default"}}


@pytest.fixture(name="site")
def fixture_site(make_site):
    site = make_site(Site, size=1, access_log=True)
    site.app = site.closing(Echo())
    return site


def test_captures_mask_credentials_on_a_host_without_auth(site):
    sent = {"Authorization": FIRST, "Proxy-Authorization": FIRST, "X-API-Key": FIRST, "X-Tenant": "shop",
            "Cookie": "lang=de; PHPSESSID=5f1c0d9e7a3b; sid=5f1c0d9e7a3b; 5f1c0d9e7a3b"}
    site.app.answers["/"] = ok(b"", "Set-Cookie: a=5f1c0d9e7a3b; Path=/", "Set-Cookie: b=5f1c0d9e7a3b")
    site.apply({**SETTINGS, "spec": {"accessLog": {"enabled": True, "format": "json"}}},
               backend("app", site.app.address), route("a", "a.test", "app", captures={
                   "request": [{"name": name} for name in sent], "response": [{"name": "Set-Cookie"}],
                   "cookies": [{"name": "lang"}, {"name": "PHPSESSID"}, {"name": "sid", "maxLength": 4}]}))
    assert site.owner.get("a.test", headers=sent).status == 200
    record = json.loads(until(lambda: site.access_log.read_text(), "the request is logged"))
    assert record["requestHeaders"] == {"authorization": "***", "proxy-authorization": "***", "x-api-key": "***",
                                        "x-tenant": "shop", "cookie": "lang=***; PHPSESSID=***; sid=***;***"}
    assert record["responseHeaders"] == {"set-cookie": "a=***; Path=/, b=***"}
    assert record["cookies"] == {"lang": "de", "PHPSESSID": "***", "sid": "5f1c"}


def checked(site, place, value):
    check = {"type": "Http", "interval": "100ms", "headers": {"Authorization": value, "X-Probe": "plain"}}
    app = backend("app", site.app.address)
    if place == "Settings":
        return [app, {**SETTINGS, "spec": {"healthCheck": check}}]
    app["spec"]["healthCheck"] = check
    return [app]


def await_probe(site, value):
    seen = len(site.app.requests)
    until(lambda: len(site.app.requests) > seen and site.app.last().field("Authorization") == value, "a probe has it")


@pytest.mark.parametrize("place", ["Backend", "Settings"])
def test_the_credential_of_a_health_check_is_never_read_and_is_kept(site, place):
    api, kind = site.api, ("backend", "app") if place == "Backend" else ("settings", "default")
    site.apply(route("a", "a.test", "app"), *checked(site, place, FIRST))
    await_probe(site, FIRST)
    watch = http.client.HTTPConnection("127.0.0.1", site.owner.admin_port, timeout=30)
    watch.request("GET", "/v1/watch")
    events = watch.getresponse()
    assert "configured" in site.apply(*checked(site, place, SECOND)).text
    await_probe(site, SECOND)
    shown = [next(line for line in events if b"X-Probe" in line).decode()]
    watch.close()
    shown += [api.call("GET", path, expect=200).text
              for path in ("/v1/backends", "/v1/settings", "/v1/export", "/v1/history")]
    shown += [site.owner.ctl(*words).stdout
              for words in (("describe", *kind), ("history", *kind), ("explain", "http://a.test/"))]
    guesses = [api.call("POST", "/v1/diff", checked(site, place, guess), expect=200).text for guess in (FIRST, SECOND)]
    assert guesses[0] == guesses[1]
    assert not [text for text in shown + guesses if FIRST in text or SECOND in text]
    assert "(hidden)" in shown[0] and "plain" in shown[0]

    export = api.call("GET", "/v1/export").json()["items"]
    assert {item["action"] for item in api.apply(export).json()["items"]} == {"unchanged"}
    assert site.owner.ctl("patch", *kind, "-p", "spec: {healthCheck: {interval: 150ms}}").returncode == 0
    await_probe(site, SECOND)
    assert site.owner.ctl("rollback", *kind).returncode == 0
    await_probe(site, SECOND)


def test_an_export_on_a_new_cluster_says_that_the_credential_is_missing(site):
    assert "lacks the value of Authorization" in site.apply(*checked(site, "Backend", "(hidden)")).text
