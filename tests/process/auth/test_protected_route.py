"""One tenant's route with sign-in, a shared WAF, CORS and traces, through a non-owner over HTTP/2 and TLS."""

import secrets
import subprocess
from types import SimpleNamespace

import pytest

from support import otlp
from support.api import backend, route
from support.cluster import Cluster
from support.echo import Echo
from support.non_owner import start_sharded
from support.oidc import MockProvider, query_of
from support.waf_program import SkeinWaf
from support.wait import until

pytestmark = [pytest.mark.skipif(otlp.schema() is None, reason=otlp.INSTALL),
              pytest.mark.xdist_group("protected-route")]

HOST, ORIGIN, ATTACK = "shop.test", "https://front.test", "id=1%27%20OR%20%271%27=%271"


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    folder = tmp_path_factory.mktemp("protected")
    nodes = start_sharded(Cluster(folder, 2))
    site = SimpleNamespace(folder=folder, nodes=nodes, provider=MockProvider(), app=Echo(), collector=otlp.Collector())
    oidc = {"issuer": site.provider.issuer, "clientId": "app", "clientSecret": "hidden",
            "claimHeaders": [{"claim": "email", "header": "X-Email"}]}
    with SkeinWaf(folder) as site.waf:
        nodes[0].api.apply([
            {"kind": "Settings", "metadata": {"name": "default"}, "spec": {"tracing": {"url": site.collector.url}}},
            backend("waf", site.waf.address, wafOnly=True, allowNamespaces=["shop"]),
            backend("app", site.app.address, namespace="shop"),
            route("shop", HOST, "app", namespace="shop", tls={"termination": "Edge"}, auth={"oidc": oidc},
                  cors={"allowOrigins": [ORIGIN], "allowCredentials": True},
                  waf={"backend": "waf", "namespace": "default", "level": 2, "timeout": "1m"})])
        yield site
        nodes.stop()
    for server in (site.provider, site.app, site.collector):
        server.close()


def curl(site, target, *options, node=1):
    """Returns the status, the headers and the trace ID. All calls share one cookie jar."""
    port, jar, trace = site.nodes[node].https_port, site.folder / "cookies", secrets.token_hex(16)
    head = subprocess.check_output(
        ["curl", "-sSk", "--http2", "--max-time", "120", "--connect-to", f"{HOST}:443:127.0.0.1:{port}", "-b", jar,
         "-c", jar, "-D", "-", "-o", "/dev/null", "-H", f"traceparent: 00-{trace}-00f067aa0ba902b7-01", *options,
         f"https://{HOST}{target}"], text=True).splitlines()
    assert head[0].startswith("HTTP/2 ")
    return SimpleNamespace(status=int(head[0].split()[1]), trace=trace,
                           headers=dict(line.split(": ", 1) for line in head[1:] if line))


def sign_in(site):
    (site.folder / "cookies").unlink(missing_ok=True)
    start = curl(site, "/cart", "-H", "Accept: text/html")
    assert start.status == 302
    callback = site.provider.authorize(start.headers["location"])
    done = curl(site, callback, node=0)
    assert (done.status, done.headers["location"]) == (302, f"https://{HOST}/cart")
    return callback, done


def test_only_a_signed_in_and_inspected_request_reaches_the_endpoint(site):
    script = ("-H", f"Origin: {ORIGIN}", "-H", "Sec-Fetch-Mode: cors")
    assert curl(site, "/", "-X", "OPTIONS", "-H", "Access-Control-Request-Method: POST", *script).status == 204
    anonymous = curl(site, "/", "-d", ATTACK, *script)
    assert (anonymous.status, anonymous.headers["access-control-allow-origin"]) == (401, ORIGIN)
    assert site.waf.events("rule matched") == []

    callback, done = sign_in(site)
    blocked = curl(site, "/", "-d", ATTACK, *script)
    assert (blocked.status, blocked.headers["access-control-allow-origin"]) == (403, ORIGIN)
    assert site.app.requests == []

    passed = curl(site, "/", "-d", "note=" + "a" * 100_000, "-H", "X-Email: forged", *script)
    seen = site.app.last()
    assert (passed.status, len(seen.body), seen.fields("X-Email")) == (200, 100_005, ["ann@example.com"])
    assert seen.fields("Cookie") == [] and passed.trace in seen.field("traceparent")
    assert [span.name for span in site.collector.trace(passed.trace, 5)] == [
        "POST shop/shop", "auth.oidc", "waf", "POST", "POST"]

    exported = str(site.collector.trace(done.trace, 2))
    assert "/oauth2/callback" in exported and query_of(callback)["code"] not in exported


def test_the_waf_neither_sees_the_session_nor_loses_its_refresh(site):
    site.provider.fields = {"expires_in": 1}
    sign_in(site)
    renewed = until(lambda: [one for one in [curl(site, f"/?{ATTACK}")] if "set-cookie" in one.headers], "a refresh")
    assert renewed[0].status == 403
    assert curl(site, "/").status == 200
    # At level 2, the rules for SQL comments match "--" in a sealed cookie.
    assert curl(site, "/", "-H", "Cookie: __Host-skein-oidc-00000000-5=a--b'--").status == 200
    assert not any("COOKIES" in event["variable"] for event in site.waf.events("rule matched"))
