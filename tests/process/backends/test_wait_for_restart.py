"""waitForRestart and connectFailureStatus, through a non-owner."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from support.api import backend, route
from support.failing_endpoint import FailingEndpoint
from support.site import Site
from support.wait import until


@pytest.fixture(scope="module")
def site(module_site):
    return module_site(Site)


def publish(site, name, **spec):
    """Returns the endpoint that serves this client, and the other one."""
    endpoints = [site.closing(FailingEndpoint(own)) for own in "ab"]
    site.api.put("backends", name, {"balance": "Source", **spec,
                                    "endpoints": [{"address": endpoint.address} for endpoint in endpoints]})
    site.apply(route(name, f"{name}.test", name))
    until(lambda: site.front.get(f"{name}.test").status == 200, "the route serves")
    return sorted(endpoints, key=lambda endpoint: not endpoint.requests)


def test_more_requests_than_the_retry_budget_keep_their_endpoint(site):
    own, _ = publish(site, "burst", waitForRestart="5m")
    own.stop()
    with ThreadPoolExecutor(60) as pool:
        results = [pool.submit(site.front.get, "burst.test") for _ in range(60)]
        until(lambda: 60 in site.api.metrics("skein_backend_queue_length").values(), "all requests wait")
        own.start()
        assert {result.result().text for result in results} == {own.name}


def test_a_request_moves_after_the_wait_and_then_fails(site):
    own, other = publish(site, "short", waitForRestart="50ms", connectFailureStatus=503)
    own.stop()
    assert site.front.get("short.test").text == other.name
    other.stop()
    assert site.front.get("short.test").status == 503


def test_the_two_waits_exclude_each_other(site):
    with pytest.raises(AssertionError, match="together with waitForEndpoint"):
        publish(site, "both", waitForRestart="1s", waitForEndpoint="1s")


@pytest.mark.parametrize("own, fallback", [(502, None), (504, 0), (0, 502), (502, 504), (0, None)])
def test_explain_names_the_status_of_a_backend_without_endpoints(site, own, fallback):
    name = f"empty-{own}-{fallback}".lower()
    site.apply(*(backend(f"{name}{end}", **({"connectFailureStatus": status} if status else {}))
                 for end, status in (("", own), ("-spare", fallback))),
               route(name, f"{name}.test", name,
                     **({} if fallback is None else {"fallback": {"backend": f"{name}-spare"}})))
    explained = site.api.call("POST", "/v1/explain", {"url": f"http://{name}.test/"}, expect=200).json()
    assert explained["status"] == site.owner.get(f"{name}.test").status
