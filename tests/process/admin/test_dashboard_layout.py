"""The dashboard's pages: their URLs, what they request, who may see them, and their layout at three widths.

With SKEIN_SCREENSHOTS=FOLDER, the layout test saves a picture of each page.
"""

import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from process.admin.dashboard import (confirm, discard, fill_expose, fixture_cluster, fixture_page, loaded,  # noqa: F401
                                     sign_in, texts, visit)
from support.api import apply, backend, documents, route, tcp_route
from support.client import Load
from support.ports import free_port
from support.wait import until
from support.x509 import DAY, issue

pytestmark = [pytest.mark.scale, pytest.mark.timing, pytest.mark.xdist_group("dashboard_layout")]

PAGES = ["overview", "routes", "backends", "certificates", "nodes", "changes"]
LONG = "customer-notifications-preferences-service"
LONG_HOST = "notification-preferences.eu-central-1.staging.example.com"
RULES = (Path(__file__).parents[2] / "support/layout.js").read_text()


@pytest.fixture(scope="module", autouse=True)
def fixture_objects(cluster):
    root, web = issue("Example CA"), cluster.web.address
    cluster[0].api.put("nodes", "r1", {"labels": {"zone": "eu-central-1a"}})
    apply(cluster, {"kind": "Shard", "metadata": {"name": "public-edge"}, "spec": {"owners": 2}},
          backend("store-front", web, namespace="shop"),
          backend("canary", f"127.0.0.1:{free_port()}", namespace="shop"),
          backend(LONG, web, namespace="platform-engineering", limits={"requestsPerEndpoint": 100}),
          route("store-front", "shop.example.com", "store-front", namespace="shop", cache={"defaultTtl": "1s"}),
          route("checkout", "pay.example.com", namespace="shop", retries={"attempts": 0}, compression={},
                to=[{"backend": "store-front", "weight": 80}, {"backend": "canary", "weight": 20}]),
          route(LONG, LONG_HOST, LONG, namespace="platform-engineering"),
          route("old-blog", "blog.example.com", "wordpress-legacy", path="/archive/2019"),
          tcp_route("orders-db", free_port(), "web"),
          issue("shop.example.com", root).document("shop-example-com"),
          issue(LONG_HOST, root, expires=9 * DAY).document(LONG))
    cluster[0].api.apply(documents(route("docs", "docs.example.com", "web")), "?guard=10m")
    cluster[0].api.call("DELETE", f"/v1/guards/{cluster[0].api.list('guards')[0]['id']}", expect=200)

    token, path = cluster.secure.token("ops", "admin"), "/v1/namespaces/contested"

    def edit(i):
        body = {"spec": {"description": f"{cluster[i % 2].name} {os.urandom(4).hex()}"}}
        return cluster.secure.call("PUT", path, token, body) if i % 2 else cluster[0].api.call("PUT", path, body)

    with ThreadPoolExecutor(4) as pool:
        until(lambda: list(pool.map(edit, range(8))) and cluster[0].api.list("conflicts"), "two edits conflict", 30)
    cluster[0].api.put("namespaces", "contested", {"description": "later"})


def test_each_page_has_its_url_and_title(cluster, page):
    def is_at(name):
        page.wait_text("#pages [aria-current=page]", name.title())
        assert page.run("document.title") == f"{name.title()} - r1 - Skein"

    page.open(cluster[0].url)
    is_at("overview")
    for name in PAGES[1:]:
        page.on(f"#page-{name}", "e.focus()")
        page.press("Enter", 13)
        is_at(name)
    for step, name in (("back", "nodes"), ("back", "certificates"), ("forward", "nodes")):
        page.run(f"history.{step}()")
        is_at(name)
    page.open(page.run("location.href"))
    is_at("nodes")

    for place, name, text in (("search=checkout", "Routes", "1\u20131 of 1"), ("kind=shards", "Nodes", "public-edge"),
                              ("open=shop/checkout", "Routes", "Route shop/checkout"),
                              ("kind=x&page=y", "Overview", "Top routes"),
                              ("namespace=shop&top=latency", "Overview", "2 Routes")):
        visit(page, place)
        page.wait_text("main", text)
        assert texts(page, "#pages [aria-current]") == [name]
    listed, known = page.run("Promise.all([import('./web/place.js'), import('./web/kinds.js')]).then(([a, b]) => "
                             "[Object.values(a.PAGES).flatMap(page => page.kinds), Object.keys(b.kinds)])")
    assert sorted(listed) == sorted(known)


def test_a_page_requests_only_what_it_shows(cluster, page):
    for name, expected in (("routes", {"routes"}), ("backends", {"backends"}),
                           ("certificates", {"certificates", "routes"}),
                           ("nodes", {"traffic", "virtualaddresses", "shards", "problems"}),
                           ("changes", {"history", "incidents", "conflicts", "audit"})):
        page.open(f"{cluster[0].url}/#page={name}")
        loaded(page)
        paths = {urlsplit(event["params"]["request"]["url"]).path for event in page.events
                 if event.get("method") == "Network.requestWillBeSent" and page.session.items() <= event.items()}
        assert {path[4:] for path in paths if path.startswith("/v1/")} == {"cluster", "guards", *expected}


@pytest.mark.parametrize("options", [[], ["-n", "shop"]], ids=["viewer", "namespace"])
def test_a_token_meets_no_error_on_any_page(cluster, page, options):
    sign_in(cluster, page, cluster.secure.token(f"viewer{len(options)}", "viewer", *options), "page=backends")
    page.wait_text("#objects", "shop/canary")
    assert ("Nodes" in texts(page, "#pages a")) != bool(options)
    for place in (*(f"page={name}" for name in PAGES), "kind=settings&open=default"):
        text = visit(page, place)
        assert not any(word in text for word in ("Could not", "Expose", "Drain", "Restore", "Audit log", "Upload",
                                                 "Add a")), text
        assert not options or "platform" not in text
    assert all(event["response"]["status"] != 403 for event in page.seen("Network.responseReceived"))


def test_changes_shows_guards_conflicts_and_the_audit_log(cluster, page):
    page.open(f"{cluster[0].url}/#page=changes")
    page.wait_text("#guard-list", "Route default/docs", "Change kept")
    page.click("#more-audit")
    page.wait_text("#audit", "PUT /v1/namespaces/contested", "on r2", "Show fewer")
    page.wait_text("#conflicts", "Namespace contested")
    lost = cluster[0].api.list("conflicts")[0]["lost"]["node"]
    page.click("#conflicts button")
    page.wait_text("#editor-result", "later")
    confirm(page)
    assert cluster[0].api.get("namespaces", "contested")["spec"]["description"].startswith(lost)


def test_the_layout_rules_notice_a_broken_page(cluster, page):
    page.open(cluster[0].url, viewport=(390, 844))
    loaded(page)
    page.run("""const p = document.body.appendChild(document.createElement('p'));
        p.textContent = 'checkout 12 ms';
        Object.assign(p.style, {width: '2ch', marginLeft: '400px'})""")
    assert {"wraps: checkout", "wraps: 12 ms", "scrolls sideways: HTML null"} <= set(page.run(RULES))


@pytest.mark.parametrize("width, height", [(390, 844), (1360, 860), (1920, 1080)])
def test_layout(cluster, page, width, height):
    def check(name):
        if "SKEIN_SCREENSHOTS" in os.environ:
            page.screenshot(Path(os.environ["SKEIN_SCREENSHOTS"], f"{name}-{width}.png"))
        faults.extend(f"{name}: {fault}" for fault in page.run(RULES))

    faults, ports = [], [node.http_port for node in cluster]
    with Load(ports, "pay.example.com", clients=1, pause=0.05), Load(ports, LONG_HOST, clients=1, pause=0.1), \
            Load(ports, "shop.example.com", clients=1, pause=0.1):
        until(lambda: len(cluster[0].api.call("GET", "/v1/traffic").json()["routes"]) == 3, "traffic is counted")
        page.open(cluster[0].url, viewport=(width, height))
        for name in PAGES:
            visit(page, f"page={name}")
            check(name)
        for name, place in (("route", "open=shop/checkout"),
                            ("backend", f"kind=backends&open=platform-engineering/{LONG}")):
            visit(page, place)
            check(name)
        visit(page, "page=overview")
        assert width < 1000 or page.run("document.documentElement.scrollHeight") <= 1.1 * height
        for _ in range(7):
            page.click("#zoom-in")
            faults.extend(f"zoomed: {fault}" for fault in page.run(RULES))
    fill_expose(page, host=f"new.{LONG_HOST}", endpoints="https://[::1]")
    page.wait_text("#expose-serverName-error", "missing")
    check("expose")
    page.type("#expose-serverName", LONG_HOST)
    page.click("#editor-review")
    page.wait_text("#editor-result", "will be created")
    check("review")
    discard(page)
    for name, place in (("redirect", "routes"), ("upload", "certificates")):
        visit(page, f"page={place}")
        page.click(f"#{name}-open")
        check(name)
        page.click("#editor-close")
    assert faults == []
