"""What must keep working when Skein runs beside another controller, and then replaces it."""

import pytest

from gateways import open_site, rule
from objects import ingress, nginx, route, service
from support.wait import until


@pytest.fixture(scope="module")
def shared(kube, pods, tmp_path_factory):
    yield from open_site(kube, pods, tmp_path_factory.mktemp("tier"), "beside", "--no-status")


@pytest.fixture
def site(shared):
    yield shared
    shared.clear()


@pytest.mark.smoke
def test_without_status_the_address_of_the_old_controller_stays(site):
    old = {"loadBalancer": {"ingress": [{"ip": "192.0.2.7"}]}}
    item = site.apply(ingress(site.ns, "web", "i.test", "p0"))
    site.kube.patch("Ingress", "web", site.ns, {"status": old})
    others = [site.gateway(), site.route(rule("p1"), hosts=["h.test"]), site.apply(route(site.ns, "r", "r.test", "p2"))]
    site.expect({"i.test/": "p0", "h.test/": "p1", "r.test/": "p2"})
    assert site.tier.controller.wait_synced().metric("status_writes_total") == 0
    assert site.status(item) == old and not any(site.status(other).get("addresses") for other in others)


def test_only_a_trusted_proxy_names_the_scheme_on_a_gateway(site):
    def scheme():
        return site.get("h.test/", **{"X-Forwarded-Proto": "https"}).json()["headers"]["x-forwarded-proto"]

    site.gateway()
    site.route(rule("p0"), hosts=["h.test"])
    site.expect({"h.test/": "p0"})
    assert scheme() == "http"
    seen = site.get("h.test/", Forwarded="proto=https", **{"X-Forwarded-Port": "443", "X-Forwarded-For": "192.0.2.1"})
    assert [seen.json()["headers"][name] for name in ("forwarded", "x-forwarded-port", "x-forwarded-for")] == [
        "for=127.0.0.1;host=h.test;proto=http", str(site.tier[0].http_port), "127.0.0.1"]
    for spec, wanted in (({"trustedProxies": ["127.0.0.0/8"]}, "https"), ({}, "http"),
                         ({"forwarded": "IfNone"}, "https"), ({}, "http")):
        site.tier[0].api.write("PUT", "/v1/settings/default", {"spec": spec}, expect=(200, 201))
        until(lambda: scheme() == wanted, f"the pod sees {wanted}", 60)


def test_a_gateway_keeps_the_forwarded_for_of_settings(site):
    site.gateway()
    site.route(rule("p0"), hosts=["h.test"])
    site.expect({"h.test/": "p0"})
    edits = {"request": [{"name": "X-Forwarded-For", "value": "via %{client.address}"}]}
    for spec, wanted in (({"headers": edits}, "via 127.0.0.1"), ({"forwarded": "Append"}, "a, 127.0.0.1"),
                         ({}, "127.0.0.1")):
        site.tier[0].api.write("PUT", "/v1/settings/default", {"spec": spec}, expect=(200, 201))
        until(lambda: site.get("h.test/", **{"X-Forwarded-For": "a"}).json()["headers"]["x-forwarded-for"] == wanted,
              f"the pod sees {wanted}", 60)


def test_each_kind_keeps_the_forwarded_headers_of_its_own_router(site):
    def seen(host):
        sent = {"X-Forwarded-For": "192.0.2.1", "X-Forwarded-Host": "forged"}
        headers = site.get(f"{host}/", **sent).json()["headers"]
        return "192.0.2.1" in headers["x-forwarded-for"], "forged" in headers["x-forwarded-host"]

    site.gateway()
    site.route(rule("p0"), hosts=["h.test"])
    site.apply(ingress(site.ns, "web", "i.test", "p0"), route(site.ns, "r", "r.test", "p0"))
    site.expect({"h.test/": "p0", "i.test/": "p0", "r.test/": "p0"})
    dropped, kept = (False, False), (True, True)
    upgraded = {"annotations": {"skein.dev/kept-from": "0.6"}}
    for metadata, spec, gateway, openshift in (
            (upgraded, {"forwarded": "Append"}, (True, False), kept),
            (upgraded, {"forwarded": "Trusted"}, dropped, dropped),
            ({}, {"forwarded": "Append"}, kept, kept),
            ({}, {"trustedProxies": ["198.51.100.0/24"]}, dropped, dropped),
            ({}, {}, dropped, kept)):
        site.tier[0].api.write("PUT", "/v1/settings/default", {"metadata": metadata, "spec": spec}, expect=(200, 201))
        until(lambda: [seen(host) for host in ("h.test", "r.test", "i.test")] == [gateway, openshift, dropped],
              f"the pods see what {spec} allows", 60)


def test_a_redirect_has_the_headers_of_its_filter(site):
    site.gateway()
    site.route(rule([], filters=[
        {"type": "ResponseHeaderModifier", "responseHeaderModifier": {"set": [{"name": "X-A", "value": "b"}]}},
        {"type": "RequestRedirect", "requestRedirect": {"scheme": "https"}}]), hosts=["h.test"])
    site.expect({"h.test/": 302})
    assert site.get("h.test/").headers["X-A"] == "b"


def test_plaintext_to_a_port_that_expects_tls_is_reported(site, pods):
    objects = service(site.ns, "secure", pods[0])
    objects[0]["spec"]["ports"][0]["appProtocol"] = "kubernetes.io/wss"
    site.apply(*objects)
    site.gateway()
    assert "BackendTLSPolicy" in site.wait_event(site.route(rule("secure")), "UnsupportedProtocol")


def test_cors_keeps_the_origins_of_apps(site):
    site.apply(nginx(site, "api", {"enable-cors": "true",
                                   "cors-allow-origin": "capacitor://localhost, null, https://a.test:443"}))
    site.expect({"api/": "p0"})
    for origin in ("capacitor://localhost", "null", "https://a.test"):
        assert site.get("api/", Origin=origin).headers["Access-Control-Allow-Origin"] == origin
    assert site.get("api/", Origin="ionic://localhost").headers["Access-Control-Allow-Origin"] is None
