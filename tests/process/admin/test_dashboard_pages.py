"""The dashboard in Chromium: traffic, problems, edits, rollback and tokens."""

import base64
import contextlib
import hashlib
import re
import socket
from pathlib import Path

import pytest
import yaml

from process.admin.dashboard import (confirm, fixture_cluster, fixture_page, sign_in, texts, visit,  # noqa: F401
                                     wait_closed)
from support.api import apply, backend, policy, route, tcp_route, udp_route
from support.client import Load
from support.long_responses import fixture_origin  # noqa: F401
from support.ports import free_port
from support.waf_program import SkeinWaf
from support.wait import until

pytestmark = [pytest.mark.scale, pytest.mark.timing, pytest.mark.xdist_group("dashboard")]

MARKUP = "<img src=x><b>bold</b>\u202e"


def peak(page, chart):
    return page.run(f"Math.max(...Chart.getChart('chart-{chart}').data.datasets[0].data.map(point => point.y))")


def edit(page, change):
    page.click("#edit")
    document = yaml.safe_load(page.on("#editor-text", "e.value"))
    change(document)
    page.type("#editor-text", yaml.safe_dump(document))
    page.click("#editor-review")


def test_a_route_that_fails_on_another_node(cluster, page):
    dead = f"127.0.0.1:{free_port()}"
    apply(cluster, backend("dead", dead), route("dead", "dead.test", "dead"), route("idle", "idle.test", "web"),
          *(route(f"a{i}", f"a{i}.test", "missing") for i in range(60)))
    # Problems and rates expire, so the requests must continue however long the browser takes.
    with Load([cluster[1].http_port], "dead.test", clients=1, pause=0.1):
        until(lambda: cluster[0].api.get("routes", "dead")["status"].get("problems"), "the route fails", 30)
        page.open(cluster[0].url)
        page.wait_text("#attention", f"Endpoint default/{dead}", "found on r2", "Notice Backend default/missing")
        assert len(texts(page, "#attention a[href*=missing]")) == 1
        page.click("#attention a[href*=missing]")
        page.wait_text("#objects", "Next page", "of 60")
        assert page.run("document.querySelectorAll('#objects tbody tr').length") == 25
        page.run("history.back()")
        page.click("#attention a[href$=dead]")
        page.wait_text("#targets", "on r2, ")
        page.run("location.hash = 'open=default/dead'")
        page.wait_text("#targets", f"{dead}\tfailing")
        page.wait_text("#traffic", "5xx 100%")
    until(lambda: peak(page, "errors") == peak(page, "rate") > 0 and peak(page, "latency") > 0, "the charts agree", 60)
    assert page.run("Chart.getChart('chart-rate').options.plugins.changes.times.length") == 2  # Route and Backend

    page.run("location.hash = 'open=default/idle'")
    page.wait_text("#targets", "100% to Backend default/web", cluster.web.address)
    page.wait_text("#traffic", "last hour")
    assert peak(page, "rate") == 0 and page.run("Object.keys(Chart.instances).length") == 3


def test_an_event_stream_does_not_flatten_the_latency_chart(cluster, page, origin):
    apply(cluster, backend("events", origin), route("events", "events.test", "events"))
    assert [cluster[0].get("events.test", path).status for path in ("/", "/", "/events")] == [200] * 3
    until(lambda: any(point.get("latencyMs", {}).get("p99", 0) > 2500 for point in cluster[0].api.call(
        "GET", "/v1/traffic/history?route=default/events").json()["points"]), "the stream is counted")
    page.open(f"{cluster[0].url}/#open=default/events")
    page.wait_text("#traffic", "last hour")
    assert page.run("Chart.getChart('chart-rate').data.datasets[0].data[0].y") is None, "no node ran an hour ago"
    assert peak(page, "latency") > 0 and page.run("Chart.getChart('chart-latency').scales.y.max") <= 1000


def test_a_stalled_browser_keeps_polling(cluster, page):
    page.open(cluster[0].url)
    page.wait_text("#traffic", "last hour")
    delay = page.run("""new Promise((resolve) => {
        let clock = 0;
        performance.now = () => (clock += 1e6);
        window.setTimeout = (callback, ms) => (clock > 6e6 ? resolve(ms) : queueMicrotask(callback));
        document.dispatchEvent(new Event("visibilitychange"));
    })""")
    assert delay <= 30000


def test_an_edit_shows_its_diff_and_keeps_secrets(cluster, page):
    users = "ann:{SHA}" + base64.b64encode(hashlib.sha1(b"secret").digest()).decode()
    apply(cluster, route("staff", "staff.test", "web", auth={"basic": {"users": users}}))

    def change(document):
        document["metadata"]["annotations"] = {"note": MARKUP}
        document["spec"]["host"] = "moved.test"

    page.open(f"{cluster[0].url}/#open=default/staff")
    edit(page, change)
    assert "hidden" not in page.wait_text("#editor-result", "staff.test", "moved.test", "<b>bold</b>\\u202E")
    assert cluster[0].api.get("routes", "staff")["spec"]["host"] == "staff.test"
    confirm(page)
    page.wait_text("#history", "<b>bold</b>\\u202E")
    login = {"Authorization": "Basic " + base64.b64encode(b"ann:secret").decode()}
    until(lambda: cluster[0].get("moved.test", headers=login).status == 200, "the password still works")
    assert cluster[0].get("moved.test").status == 401

    page.click("#edit")
    page.click("#editor-review")
    page.wait_text("#editor-result", "Nothing would change")
    page.type("#editor-text", "spec:\n  hots: a.test\n")
    page.click("#editor-review")
    page.wait_text("#editor-result", "line 2: spec.hots")
    page.click("#editor-close")
    page.click("#ask-yes")
    wait_closed(page, "editor")

    edit(page, lambda document: document["spec"].update(path="/new", auth={"basic": {"users": "jo" + users}}))
    page.wait_text("#editor-result", "spec.path", "spec.auth.basic.users", "(hidden)")
    page.type("#editor-text", "{}")
    assert page.run("document.getElementById('editor-apply').disabled"), "new text needs a new review"


def test_an_edit_is_not_discarded_without_a_question(cluster, page):
    apply(cluster, route("draft", "draft.test", "web"))
    page.open(f"{cluster[0].url}/#page=routes")
    page.wait_text("#objects", "Name")
    page.run("location.hash = 'open=default/draft'")
    page.click("#edit")
    assert "  host: draft.test\n" in page.on("#editor-text", "e.value")
    page.press("Escape", 27)
    wait_closed(page, "editor")

    page.click("#edit")
    page.type("#editor-text", "my work")
    for leave in (lambda: page.press("Escape", 27), lambda: page.press("Escape", 27), lambda: page.drag((2, 2), (2, 2)),
                  lambda: page.run("history.back()")):
        leave()
        page.wait_text("#ask", "Discard your changes?")
        page.press("Escape", 27)
        wait_closed(page, "ask")
        assert page.on("#editor-text", "e.value + location.hash") == "my work#open=default/draft"
    assert not page.run("dispatchEvent(new Event('beforeunload', {cancelable: true}))")
    page.run("history.back()")
    page.click("#ask-yes")
    page.wait_text("#objects", "Name")
    assert page.run("dispatchEvent(new Event('beforeunload', {cancelable: true}))")


def test_lists_are_filtered_sorted_and_searched_by_the_node(cluster, page):
    routes = [route(f"r{i:03}", f"h{119 - i:03}.many.test", "pool", namespace="many") for i in range(120)]
    apply(cluster, backend("pool", *(f"127.0.0.1:{port}" for port in range(100, 160)), namespace="many"), *routes,
          route("wild", "*.wild.test", "gone", namespace="many", path="/api"),
          tcp_route("db", free_port(), "pool", namespace="many"))
    page.open(cluster[0].url)
    page.type("#namespace input", "many")
    page.press("Enter", 13)
    page.wait_text("#totals", "121 Routes", "1 with problems", "1 TCP route", "1 Backend", "60 endpoints")
    page.click("#page-changes")
    page.wait_text("#changes", "and 122 more", "applied by")
    assert len(texts(page, "#changes tbody tr")) == 1

    page.click("#page-routes")
    page.click("#sort-Serves")
    page.wait_text("#objects tbody tr:nth-child(2)", "many/r119")
    page.click("#next-page")
    page.wait_text("#objects", "26\u201350 of 121")
    assert texts(page, "#objects tbody th")[0] == "many/r095"
    page.click("#sort-State")
    page.wait_text("#objects tbody tr", "many/wild")

    page.type("#search input", "https://x.nothing.test/")
    page.wait_text("#objects", "No route matches this URL")
    page.type("#search input", "http://X.wild.test:8443/api/v1?q=1#top")
    page.wait_text("#objects", "Route many/wild matches this URL", "1\u20131 of 1")
    page.type("#search input", "127.0.0.1:157")
    page.wait_text("#objects", "127.0.0.1:157 is an endpoint of Backend many/pool", "of 120")
    page.click(".findings a")
    page.wait_text("#targets", "127.0.0.1:157", "3 of 60 endpoints")
    page.wait_text("#users", "Route many/r000", "TcpRoute many/db", "All 120 routes")
    page.click("#users p a")
    page.wait_text("#objects", "use Backend many/pool", "1\u201325 of 120")


def test_a_unix_socket_is_found_and_drained(cluster, page):
    address = "unix:/run/App/web.sock"
    apply(cluster, backend("app", address, "unix:/run/App/x.sock", namespace="sockets"),
          route("app", "socket.test", "app", namespace="sockets"))
    page.open(cluster[0].url)
    page.click("#page-routes")
    page.type("#search input", address)
    page.wait_text("#objects", f"{address} is an endpoint of Backend sockets/app")
    page.click(".findings a")
    page.wait_text("#targets tbody tr", address)
    page.click("#targets tbody tr .drain")
    page.click("#ask-yes")
    until(lambda: cluster[0].api.get("endpoints", f"app/{address}", "sockets")["status"].get("drained"), "the drain")
    cluster[0].api.delete("endpointdrains", f"app/{address}", "sockets")
    cluster[0].api.delete("routes", "app", "sockets")
    cluster[0].api.delete("backends", "app", "sockets")


def test_a_udp_route_has_a_list_and_a_page(cluster, page):
    port = free_port()
    apply(cluster, backend("dns", f"127.0.0.1:{free_port()}", namespace="udp", protocol="Udp"),
          udp_route("dns", port, "dns", namespace="udp", responses=1, limits={"flowsPerClient": 7}))
    page.open(cluster[0].url)
    page.wait_text("#totals", "1 UDP route")
    page.click("#page-routes")
    page.type("#search input", f"udp://:{port}")
    page.wait_text("#objects", "UdpRoute udp/dns matches this URL")
    page.click(".findings a")
    page.wait_text("#chain", "7 per client", "1 response per datagram")
    page.wait_text("#targets", f"udp://:{port}", "udp/dns")


def test_a_route_shows_what_it_inherits(cluster, page):
    apply(cluster, route("shop", "policy.test", "web", namespace="inherit"),
          policy("office", {"allowFrom": ["192.0.2.0/24"]}, namespace="inherit"))
    page.open(f"{cluster[0].url}#kind=routes&open=inherit/shop")
    page.wait_text("#chain", "192.0.2.0/24", "allowFrom", "inherit/office")
    page.click("#chain table a")
    page.wait_text("#definition", '"Policy"')


def test_charts_zoom_together(cluster, page):
    def minutes():
        spans = page.run("Object.values(Chart.instances).map(({scales: {x}}) => (x.max - x.min) / 60000)")
        assert len(spans) == 3 and len(set(spans)) == 1
        return round(spans[0])

    page.open(cluster[0].url)
    page.wait_text("#traffic", "last hour")
    page.on("#zoom-in", "e.focus()")
    page.press("Enter", 13)
    page.press("Enter", 13)
    assert minutes() == 15
    page.click("#zoom-reset")
    assert minutes() == 60
    start, end = page.on("#chart-rate", """e.scrollIntoView(), [0.25, 0.75].map(part => {
        const {left, width} = Chart.getChart(e).chartArea, box = e.getBoundingClientRect();
        return [box.left + left + part * width, box.top + 50];
    })""")
    page.drag(start, end)
    assert minutes() == 30


def test_the_chain_has_the_order_of_the_filter_table(cluster, page):
    apply(cluster, route("chain", "chain.test", "web", allowFrom=["10.0.0.0/8"], compression={},
                         rateLimits=[{"requests": 5, "key": "User"}, {"requests": 9}],
                         auth={"apiKey": {"keys": [{"name": "ci", "sha256": "0" * 64}]}},
                         rewrite={"replacePrefix": "/v2"}, mirrors=[{"backend": "web"}], fallback={"backend": "spare"},
                         headers={"request": [{"name": "X-In", "value": "1"}],
                                  "response": [{"name": "X-Out", "value": "1", "when": {"methods": ["GET"]}}]}))
    page.open(f"{cluster[0].url}/#open=default/chain")
    page.wait_text("#chain", "9 per 1s by address", "set X-In", "set X-Out (conditional)")
    assert texts(page, "#chain strong") == ["Access list", "Rate limit", "API key", "User rate limit",
                                            "Request headers", "Rewrite", "Mirror", "Backend", "Fallback",
                                            "Response headers", "Compression"]

    folder = Path(__file__).parents[3] / "node/proxy/exchange"
    rows = re.findall(r"^ +X\((\w+)\)", (folder / "filter_table.h").read_text(), re.M)
    source = "".join(path.read_text() for path in folder.parent.glob("*/*.c"))
    hooks = dict(re.findall(r"^FILTER\((\w+)\) = \{(.*?)^\};", source, re.M | re.S))
    phases = page.run("import('./web/chain.js').then(({PHASES}) => Object.entries(PHASES)"
                      ".map(([phase, steps]) => [phase, steps.map(([row]) => row)]))")
    for phase, steps in phases:
        assert steps == sorted(steps, key=rows.index, reverse="RESPONSE" in phase)
        assert all(f"[FILTER_{phase}]" in hooks[step] for step in steps), phase
    drawn_elsewhere = {"settings_always_headers", "always_headers", "error_backend", "fallback_headers", "body_limit",
                       "cache_settings", "oidc_cookies", "purge_method", "settings_header_conditions",
                       "header_conditions"}
    assert {step for _, steps in phases for step in steps} == set(rows) - drawn_elsewhere


def test_the_cache_shows_only_where_it_is_used(cluster, page):
    apply(cluster, route("cached", "cached.test", "web", cache={"defaultTtl": "1h", "key": {"cookies": ["lang"]}}),
          route("uncached", "uncached.test", "web"))
    with Load([cluster[1].http_port], "cached.test", clients=1, pause=0.1):
        page.open(f"{cluster[0].url}/#open=default/cached")
        page.wait_text("#chain", "Cache", "default 1h; by lang")
        page.wait_text("#now-cache", "%")
        until(lambda: peak(page, "cache") > 50, "the chart has the hit ratio", 60)
        page.open(cluster[0].url)
        page.wait_text("#traffic", "of 512 MiB. Responses: 1.")
        page.wait_text("#busiest", "Cache hits", "default/cached")
        page.click("#page-nodes")
        page.wait_text("#cluster", "0 B of 256 MiB", "evictions 0")
    page.run("location.hash = 'open=default/uncached'")
    page.wait_text("#targets", cluster.web.address)
    page.wait_text("#traffic", "last hour")
    assert page.run("document.getElementById('figure-cache').hidden")


def test_a_route_page_watches_the_matches_of_its_waf(cluster, page, tmp_path):
    with SkeinWaf(tmp_path) as waf:
        apply(cluster, backend("waf", waf.address),
              route("inspected", "waf.test", "web", waf={"backend": "waf", "mode": "Detect"}))
        page.open(f"{cluster[0].url}/#open=default/inspected")
        page.wait_text("#chain", "WAF", "Detect")
        page.wait_text("#waf", "Watch the host")
        page.click("#waf-watch button")
        page.wait_text("#waf", "No rule has matched")
        with Load([cluster[1].http_port], "waf.test", "/<img>?id=1%27%20or%20%271%27=%271", clients=1, pause=0.2):
            page.wait_text("#waf", "detected", "942100", "GET /<img>")
        page.click("#waf-watch button")
        page.wait_text("#waf-watch", "Watch")


def test_endpoint_load_is_summed_over_nodes_and_drains(cluster, page):
    def cells(address):
        return page.run(f"""[...[...document.querySelectorAll('#targets tbody tr')]
            .find(row => row.cells[0].textContent == '{address}')?.cells ?? []].slice(6, 9).map(e => e.textContent)""")

    def wait_cells(address, expected):
        until(lambda: cells(address) == expected, f"{address} shows {expected}", 60, pause=0.05)

    def all_arrived():
        (row,) = cluster[0].api.call("GET", "/v1/traffic?backend=default/busy", expect=200).json()["backends"]
        assert (row["active"], row["queued"]) == (2, 1)
        return True

    with contextlib.ExitStack() as stack:
        silent = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        address, dead = f"127.0.0.1:{silent.getsockname()[1]}", f"127.0.0.1:{free_port()}"
        apply(cluster, backend("busy", address, limits={"connectionsPerEndpoint": 1}),
              backend("flaky", dead, cluster.web.address),
              route("busy", "busy.test", "busy", timeouts={"server": "10m", "queue": "10m"}),
              route("flaky", "flaky.test", "flaky"))
        for node in (cluster[0], cluster[1], cluster[1]):
            client = stack.enter_context(socket.create_connection(("127.0.0.1", node.http_port)))
            client.sendall(b"GET / HTTP/1.1\r\nHost: busy.test\r\n\r\n")
        until(all_arrived, "each node has one active request, and r2 queues another")
        page.open(f"{cluster[0].url}/#open=default/busy")
        wait_cells("Total", ["2", "1", "0"])
        assert cells(address) == ["2", "0", "0"]

        page.click("#targets .drain")
        page.click("#ask-yes")
        page.wait_text("#ask", "Route default/busy", "Drain anyway")
        assert not cluster[0].api.list("endpointdrains")
        page.click("#ask-yes")
        page.wait_text("#targets", "drained", "Undrain")
        assert cells(address)[0] == "2" and len(cluster[0].api.list("endpointdrains")) == 1
        page.click("#targets .drain")
        page.click("#ask-yes")
        until(lambda: not cluster[0].api.list("endpointdrains"), "the endpoint is undrained")

    retries = 'skein_backend_retries_total{backend="default/flaky"}'
    until(lambda: cluster[0].get("flaky.test").status == 200 and cluster[0].api.metrics().get(retries),
          "a request is retried")
    page.run("location.hash = 'kind=backends&open=default/flaky'")
    wait_cells(dead, ["0", "0", f"{cluster[0].api.metrics()[retries]:.0f}"])
    assert cells(cluster.web.address) == ["0", "0", "0"]


def guarded_edit(page, **spec):
    edit(page, lambda document: document["spec"].update(spec))
    page.on("#editor-guard", "e.value = '10m'")
    confirm(page)


def test_a_guard_is_shown_until_it_is_dismissed(cluster, page):
    apply(cluster, route("kept", "kept.test", "web"))
    page.open(f"{cluster[0].url}/#open=default/kept")
    guarded_edit(page, priority=1)
    page.wait_text("#guards", "Guard running: Route default/kept", " left")
    page.open(cluster[0].url)
    page.click("#guards [id^=keep]")
    page.wait_text("#guards", "Change kept")
    assert cluster[0].api.list("guards")[0]["state"] == "Cancelled"
    page.open(cluster[0].url)
    page.click("#guards [id^=dismiss]")
    page.run("import('./web/guards.js').then(guards => guards.loadGuards())")
    assert texts(page, "#guards *") == []


@pytest.mark.long
def test_a_rollback_is_shown_with_its_evidence(cluster, page):
    apply(cluster, backend("broken", f"127.0.0.1:{free_port()}"), route("risky", "risky.test", "web"))
    with Load([cluster[0].http_port], "risky.test", clients=2, pause=0.02):
        page.open(f"{cluster[0].url}/#open=default/risky")
        page.wait_text("#traffic", "2xx 100%")
        guarded_edit(page, to=[{"backend": "broken"}])
        page.wait_text("#guards", "Change rolled back")
    guard = cluster[0].api.list("guards")[0]
    page.wait_text("#guards", guard["message"])
    page.wait_text("#history", f"guard {guard['id']}")
    page.click("#guards [id^=dismiss]")


def test_a_concurrent_edit_is_not_overwritten(cluster, page):
    apply(cluster, backend("raced", "127.0.0.1:1"))
    page.open(f"{cluster[0].url}/#kind=backends&open=default/raced")
    edit(page, lambda document: document["spec"]["endpoints"][0].update(weight=7))
    page.wait_text("#editor-result", "weight")
    apply(cluster, backend("raced", "127.0.0.1:1", "127.0.0.1:2"))
    page.click("#editor-apply")
    page.wait_text("#editor-result", "nothing was written")
    assert len(cluster[0].api.get("backends", "raced")["spec"]["endpoints"]) == 2
    assert "weight: 7" in page.on("#editor-text", "e.value")


def test_a_deletion_warns_and_can_be_undone(cluster, page):
    apply(cluster, backend("used", cluster.web.address))
    page.open(f"{cluster[0].url}/#kind=backends&open=default/used")
    page.click("#delete")
    assert page.on("#editor-apply", "e.innerText") == "Apply"
    apply(cluster, route("user", "user.test", "used"))
    page.click("#editor-apply")
    page.wait_text("#editor-result .notice", "traffic stops")
    page.click("#editor-review")
    page.wait_text(".impact", "refused", "traffic stops", "Route default/user")
    assert page.run("document.querySelector('#editor-apply').disabled")
    page.click("#editor-confirm")
    confirm(page)
    page.wait_text("#object", "does not exist")
    page.click("#restore-1")
    page.wait_text("#editor-result", cluster.web.address)
    confirm(page)
    page.wait_text("#object", "1 of 1 ready")


def test_a_namespace_token_sees_only_its_routes(cluster, page):
    apply(cluster, route("own", "own.test", namespace="shop", to=[{"backend": "web", "namespace": "default"}]),
          route("vault", "vault.test", "missing", namespace="bank"))
    sign_in(cluster, page, cluster.secure.token("shop", "viewer", "-n", "shop"))
    page.wait_text("#traffic", "last hour")
    page.wait_text("#attention", "No problems")
    page.run("""window.realFetch = fetch;
        window.fetch = (path, init) => (path.includes("problems") ? Promise.reject(Error()) : realFetch(path, init));
        document.dispatchEvent(new Event("refresh"))""")
    assert "No problems" not in page.wait_text("#attention", "Could not load")
    page.run("window.fetch = realFetch, document.dispatchEvent(new Event('refresh'))")
    page.wait_text("#attention", "No problems")
    page.wait_text("#totals", "1 Route")
    text = page.wait_text("body", "Namespace shop")
    assert not any(word in text for word in ("vault", "Shards", "Drain", "Could not")), text
    assert peak(page, "rate") == 0
    assert texts(page, "#totals strong") == ["1", "0", "0"]
    for name in ("changes", "routes"):
        text = visit(page, f"page={name}")
        assert "shop/own" in text and "vault" not in text
    page.click("#objects tbody a")
    page.wait_text("#chain", "cannot read the Settings")
    page.wait_text("#targets", "cannot read")
    for path in ("totals", "history?byWrite=true", "routes?sort=host", "traffic?backend=default/web"):
        text = page.run(f"import('./web/api.js').then(api => api.call('GET', 'v1/{path}')).then(JSON.stringify)")
        assert not any(word in text for word in ("bank", "writeObjects", '"active"')), text
    assert "Edit" not in page.wait_text("#object", "Route shop/own")
    assert all(event["response"]["status"] != 403 for event in page.seen("Network.responseReceived")), \
        "polling must not fill the audit log with denials"
    page.click("#object a")
    for host, expected in (("own.test", "shop/own"), ("vault.test", "Could not")):
        page.type("#explain input", host)
        page.click("#explain button")
        assert "bank" not in page.wait_text("#explained", expected)


def test_shards_by_node_and_a_silent_node(make_cluster, page):
    cluster = make_cluster(2)
    first, second = cluster
    for node, join in ((first, []), (second, [first.gossip_address])):
        node.start(join, ["--cluster.ownerJoin", "300ms", "--node.labels", f"name={node.name}"])
    cluster.wait_ready()
    first.api.put("shards", "edge", {"nodeSelector": "name=r1"})
    until(lambda: first.api.get("shards", "edge")["status"].get("nodes") == ["r1"], "r1 is an owner", 30)
    first.api.put("settings", "default", {"alerts": {"openAfter": "1s"}})
    second.kill()
    page.open(first.url)
    page.wait_text("#attention", "Critical Node r2", "NodeDown for", "skeinctl forget r2")
    page.wait_text("#traffic", "The traffic of r2 is missing")
    until(lambda: page.run("Chart.getChart('chart-rate').options.plugins.changes.spans.length"), "it is marked", 60)
    page.click("#attention a[href$=nodes]")
    page.wait_text("#cluster tbody tr:first-child", "r1", "edge")
    assert "edge" not in page.wait_text("#cluster tbody tr:last-child", "r2", "Critical")
    page.click("#page-changes")
    text = page.wait_text("#changes", "Node r2", "NodeDown, open for", "Shard edge")
    assert text.index("Node r2") < text.index("Shard edge")


def test_zones_and_limits_are_shown(cluster, page):
    limits = {"requestsPerEndpoint": 7, "scope": "Cluster"}
    apply(cluster, backend("zoned", "192.0.2.1:80", preferZone=True, limits=limits))
    page.open(f"http://127.0.0.1:{cluster[0].admin_port}/#kind=backends&open=default/zoned")
    page.wait_text("#object", "prefers the node's zone", "7 requests per endpoint, from all nodes together")
    cluster[0].api.delete("backends", "zoned")
    cluster[0].api.put("nodes", "r1", {"labels": {"zone": "north"}})
    page.open(f"http://127.0.0.1:{cluster[0].admin_port}/#page=nodes")
    page.wait_text("#cluster", "north")
    cluster[0].api.delete("nodes", "r1")
