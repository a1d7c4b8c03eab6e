"""The dashboard during an incident: a slow endpoint, a dead one, and a client that a rate limit refuses.

With SKEIN_SCREENSHOTS=FOLDER, the tests save pictures. Those in the manual show this incident after four minutes.
"""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from process.admin.dashboard import fixture_cluster, fixture_page, loaded, sign_in, texts, visit  # noqa: F401
from support.api import apply, backend, route
from support.client import Load
from support.origin import Origin
from support.ports import free_port
from support.wait import until

pytestmark = [pytest.mark.scale, pytest.mark.timing, pytest.mark.xdist_group("dashboard_incident")]

RULES = (Path(__file__).parents[2] / "support/layout.js").read_text()
FLOODER = "203.0.113.7"


@pytest.fixture(scope="module", autouse=True)
def fixture_incident(cluster: Any) -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        slow = stack.enter_context(contextlib.closing(Origin("slow", delay=2.2)))
        cluster.slow, cluster.dead = slow.address, f"127.0.0.1:{free_port()}"
        apply(cluster, {"kind": "Settings", "metadata": {"name": "default"}, "spec": {"trustedProxies": ["127.0.0.1"]}},
              backend("checkout", cluster.web.address, cluster.slow, cluster.dead, namespace="shop",
                      balance="RoundRobin", healthCheck={"type": "Tcp", "interval": "200ms"}),
              route("checkout", "pay.example.com", "checkout", namespace="shop", compression={}),
              route("api", "api.example.com", namespace="shop", to=[{"backend": "web", "namespace": "default"}],
                    rateLimits=[{"requests": 5, "window": "1s"}]),
              route("docs", "docs.example.com", "web"))
        ports = [node.http_port for node in cluster]
        for host, path, clients, pause, sender in (("pay.example.com", "/cart", 6, 0.1, "198.51.100.23"),
                                                   ("api.example.com", "/v1/search", 1, 0.02, FLOODER),
                                                   ("docs.example.com", "/", 2, 0.03, "2001:db8:1::5")):
            stack.enter_context(Load(ports, host, path, clients, pause=pause, headers={"X-Forwarded-For": sender}))
        until(lambda: any(problem["severity"] != "Notice" for problem in cluster[0].api.list("problems")),
              "the dead endpoint is reported", 60, pause=0.5)
        yield


def check(page: Any, name: str) -> None:
    if "SKEIN_SCREENSHOTS" in os.environ:
        page.screenshot(Path(os.environ["SKEIN_SCREENSHOTS"], f"incident-{name}.png"))
    assert page.run(RULES) == []


def top_of(page: Any, selector: str) -> float:
    return float(page.on(selector, "e.getBoundingClientRect().top + scrollY"))


@pytest.mark.parametrize("width, height", [(390, 844), (1200, 746)])
def test_what_is_wrong_comes_first(cluster: Any, page: Any, width: int, height: int) -> None:
    page.open(cluster[0].url, viewport=(width, height))
    page.wait_text("#attention", "Slow Route shop/checkout: p99 is 2.", "Refusals Route shop/api", cluster.dead)
    loaded(page)
    check(page, f"overview-{width}")
    assert top_of(page, "#attention") < min(height / 2, top_of(page, "#totals"))
    assert texts(page, "#busiest tbody th") == ["shop/api", "shop/checkout", "default/docs"]
    assert len(texts(page, "#busiest .loud")) == 2

    visit(page, "open=shop/checkout")
    page.wait_text("#symptoms", "Slow p99 is 2.")
    check(page, f"route-{width}")
    assert texts(page, "#targets tbody th") == [cluster.dead, cluster.slow, cluster.web.address, "Total"]
    assert top_of(page, "#symptoms") < top_of(page, "#targets") < min(height, top_of(page, "#chart-rate"))

    visit(page, "open=shop/api")
    page.click("#symptoms button")
    page.wait_text("#top", FLOODER, "100%")
    check(page, f"top-{width}")
    visit(page, "open=default/docs")
    assert not page.run("document.getElementById('symptoms').checkVisibility()")


def test_a_viewer_of_a_namespace_sees_its_traffic_and_cannot_ban(cluster: Any, page: Any) -> None:
    sign_in(cluster, page, cluster.secure.token("shop", "editor", "-n", "shop"))
    loaded(page)
    assert not any("v1/top" in event["request"]["url"] for event in page.seen("Network.requestWillBeSent"))
    page.click("#top-path")
    assert "docs" not in page.wait_text("#top", "api.example.com/v1/search", "pay.example.com/cart")
    page.click("#top-client")
    assert "Ban" not in page.wait_text("#top", FLOODER)


def test_a_client_is_banned_from_the_table(cluster: Any, page: Any) -> None:
    page.open(cluster[0].url)
    page.click("#top-client")
    page.click(f"[id='ban-{FLOODER}']")
    assert "Warning" not in page.wait_text("#ask-text", f"Ban {FLOODER} for 1 hour")
    assert cluster[0].api.list("bans") == []
    page.click("#ask-yes")
    page.wait_text("#ban-result", "is banned until")
    page.click("#top-reason")
    page.wait_text("#top", "403 banned")
    page.click("#unban")
    page.wait_text("#ban-result", "is removed")

    page.click("#top-client")
    for _ in range(50):
        cluster[0].get("docs.example.com")
    page.click("[id='ban-127.0.0.1']")
    page.wait_text("#ask", "your own address", "trusted proxy", "Ban anyway")
    page.click("#ask-no")
    assert cluster[0].api.list("bans") == []
