"""denyMethods, on an owner and a non-owner."""

import contextlib

import pytest

from support import quic
from support.api import apply, backend, policy, route
from support.feature_site import TCP_CLIENTS, Client, FeatureSite

PAGE = "/file/2/a/sized/60"


@pytest.fixture(scope="module", name="site")
def fixture_site(module_site):
    return module_site(FeatureSite)


def ask(site, host, method, path=PAGE, protocol="http1", node=None):
    with contextlib.closing(Client(node or site.front, protocol, f"{host}.site.test")) as client:
        return client.request(path, method=method)


def denying(site, name, methods, *features):
    item = site.route(name, features, "http1")
    item["spec"]["denyMethods"] = methods
    return item


def assert_refused_before_authentication(site, protocols):
    site.apply(site.settings(["alt_svc"]), denying(site, "closed", ["trace", "DELETE"], "auth_basic"))
    for node in site:
        for protocol in protocols:
            for method in ("TRACE", "DELETE", "delete"):
                status, headers, _ = ask(site, "closed", method, protocol=protocol, node=node)
                assert (status, headers["allow"]) == (405, "GET, HEAD, POST, PUT, OPTIONS, PATCH")
            assert ask(site, "closed", "PUT", protocol=protocol, node=node)[0] == 401


def test_a_denied_method_gets_405(site):
    assert_refused_before_authentication(site, TCP_CLIENTS)
    assert any(value for name, value in site.api.metrics().items() if '"denied_method"' in name)
    answer = site.api.call("POST", "/v1/explain", {"url": "http://closed.site.test/", "method": "TRACE"}, expect=200)
    assert "denyMethods has TRACE" in answer.text


def test_a_denied_method_gets_405_over_http3(site):
    quic.require()
    assert_refused_before_authentication(site, ["http3"])


def test_the_cache_does_not_serve_a_denied_method(site):
    site.apply(denying(site, "cached", [], "cache"))
    assert ask(site, "cached", "GET")[0] == 200
    site.apply(denying(site, "cached", ["GET"], "cache"))
    assert ask(site, "cached", "GET")[0] == 405


def test_the_lists_of_policies_add_up(site):
    site.apply(denying(site, "sum", ["PUT"]), policy("sum", {"denyMethods": ["TRACE"]}, hosts=["sum.site.test"]))
    assert [ask(site, "sum", method)[0] for method in ("PUT", "TRACE", "POST")] == [405, 405, 200]


def test_another_spelling_of_the_path_does_not_pass(site):
    site.apply(route("open", "paths.site.test", "http1"),
               route("files", "paths.site.test", "http1", path="/upload", denyMethods=["DELETE"]))
    assert ask(site, "paths", "DELETE", "/upload")[0] == 405
    assert ask(site, "paths", "DELETE", "/upload;x")[0] == 403
    assert ask(site, "paths", "DELETE")[0] == 200


def test_removing_a_method_gets_a_warning(site):
    site.apply(denying(site, "warned", ["TRACE", "PUT"]))
    assert "spec.denyMethods would" not in site.apply(denying(site, "warned", ["put", "trace", "PATCH"])).text
    assert "spec.denyMethods would lose a method" in site.apply(denying(site, "warned", ["TRACE", "A", "B"])).text


@pytest.mark.parametrize("spec, error", [
    ({"denyMethods": ["GET, PUT"]}, "is not a valid method"),
    ({"denyMethods": ["GET"], "tls": {"termination": "Passthrough"}}, "not allowed with termination"),
    ({"bufferChunkedRequests": True, "tls": {"termination": "Passthrough"}}, "not allowed with termination")])
def test_invalid_routes_are_refused(site, spec, error):
    assert error in apply(site, backend("x"), route("x", "x.site.test", "x", **spec), expect=422).text
