"""auth.oidc with Chromium and npm's oidc-provider, on three nodes behind a load balancer."""

import json
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest

from support.api import backend, route
from support.browser import Browser
from support.client import request
from support.cluster import TOP, Cluster
from support.echo import Echo
from support.oidc import Visitor
from support.ports import free_port
from support.wait import Timeout, until

MODULE = os.path.join(TOP, "build/oidc-provider/node_modules/oidc-provider/lib/index.js")
pytestmark = [pytest.mark.scale, pytest.mark.xdist_group("oidc_browser"),
              pytest.mark.skipif(not os.path.exists(MODULE), reason="tests/run.sh --ci installs oidc-provider")]


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    folder, port, front, app = tmp_path_factory.mktemp("sso"), free_port(), free_port(), Echo()
    cluster = Cluster(folder, 3).start()
    server = subprocess.Popen(["node", os.path.join(TOP, "tests/support/oidc_server.mjs"), MODULE, str(port),
                               str(front), *(str(node.http_port) for node in cluster)], stdout=subprocess.DEVNULL)
    browser = Browser(folder / "browser", "--host-resolver-rules=MAP *.test 127.0.0.1, MAP * ~NOTFOUND, "
                                          "EXCLUDE 127.0.0.1")

    def protected(name, client, claim):
        return route(name, f"{name}.test", "app", auth={"oidc": {
            "issuer": f"http://127.0.0.1:{port}", "clientId": client, "clientSecret": "a secret: +%&=",
            "afterLogout": "/open/bye", "claimHeaders": [{"claim": claim, "header": "X-Claim"}]}})

    def counts():
        return request(port, "GET", "/counts").json()

    try:
        until(counts, "the provider listens", 60)
        cluster[0].api.apply([backend("app", app.address), protected("app", "app", "email"),
                              protected("large", "app", "groups"), protected("short", "short", "email"),
                              route("open", "app.test", "app", path="/open")])
        yield SimpleNamespace(cluster=cluster, browser=browser, app=app, front=front, counts=counts,
                              issuer=f"http://127.0.0.1:{port}")
    finally:
        browser.close()
        server.kill()
        server.wait()
        app.close()
        cluster.stop()


def arrives(site, path):
    try:
        return until(lambda: [one for one in site.app.requests if one.target == path], f"{path} is served", 60)[0]
    except Timeout:
        print("The tabs are at:", *site.browser.call("Target.getTargets")["targetInfos"], sep="\n")
        raise


def start(site, name, path):
    """Opens the page in a browser without cookies, and waits for the provider's form."""
    site.browser.open("about:blank")
    site.browser.call("Network.clearBrowserCookies")
    site.browser.open(f"http://{name}.test:{site.front}{path}")
    site.browser.on("#login", "true")


def sign_in(site, name, path):
    start(site, name, path)
    site.browser.click("#login")
    seen = arrives(site, path)
    site.browser.wait_text("body", "ok")
    return seen


def jar(site, name):
    cookies = site.browser.call("Network.getCookies", urls=[f"http://{name}.test/"])["cookies"]
    return {cookie["name"]: cookie["value"] for cookie in cookies}


def status_on(node, name, cookies):
    visitor = Visitor(node.http_port, f"{name}.test")
    visitor.cookies = dict(cookies)
    return visitor.get(Accept="application/json").status, visitor.cookies


def test_sign_in_scripts_tabs_and_logout(site):
    browser, home = site.browser, f"http://app.test:{site.front}"
    assert sign_in(site, "app", "/first?a=b").field("X-Claim") == "ann@example.com"
    assert browser.run("fetch('/api').then(r => r.status + document.cookie)") == "200"
    for name in jar(site, "app"):
        browser.call("Network.deleteCookies", name=name, url=home)
    assert browser.run("fetch('/api', {headers: {Accept: 'application/json'}}).then(r => r.status)") == 401

    tabs = [browser.call("Target.createTarget", url=f"{home}/tab/{number}") for number in range(8)]
    for number, tab in enumerate(tabs):
        arrives(site, f"/tab/{number}")
        browser.call("Target.closeTarget", **tab)
    assert len(jar(site, "app")) <= 3

    browser.open(f"{home}/oauth2/logout")
    browser.click("button[value=yes]")
    arrives(site, "/open/bye")
    browser.open(f"{home}/again")
    browser.on("#login", "true")


def test_large_claims(site):
    assert len(sign_in(site, "large", "/large").field("X-Claim").split(",")) == 300
    assert len(jar(site, "large")) > 3


def test_parallel_requests_on_all_nodes_refresh_once(site):
    sign_in(site, "short", "/short")
    cookies, before = jar(site, "short"), site.counts()
    site.browser.open("about:blank")
    with ThreadPoolExecutor(18) as pool:
        for _ in range(3):
            def renewed():
                results = list(pool.map(lambda node: status_on(node, "short", cookies), site.cluster.nodes * 6))
                if {status for status, _ in results} != {200}:
                    pytest.fail(json.dumps(results))
                return [new for _, new in results if new != cookies]

            cookies = until(renewed, "the session is refreshed")[0]
    after = site.counts()
    assert after["refresh_token.consumed"] >= before["refresh_token.consumed"] + 3
    assert after["grant.revoked"] == before["grant.revoked"]
    assert after["refresh_token.consumed"] == sum(
        node.api.metrics()['skein_auth_oidc_operations_total{operation="refresh",result="ok"}']
        for node in site.cluster)


def test_the_dashboard_signs_in_and_other_sites_change_nothing(site):
    browser, node, home = site.browser, site.cluster[0], f"http://admin.corp.test:{site.front}"
    rules = [{"require": [{"claim": "sub", "values": ["ann"]}], "role": role, "namespaces": [name]}
             for name, role in (("shop", "Editor"), ("blog", "Viewer"))]
    node.api.apply([
        {"kind": "Settings", "metadata": {"name": "default"},
         "spec": {"adminAuth": {"routes": ["ops/dashboard"], "issuers": [
            {"name": "staff", "issuer": site.issuer, "audiences": ["dashboard"], "rules": rules}]}}},
        backend("dashboard", f"127.0.0.1:{node.admin_port}", namespace="ops"),
        route("dashboard", "admin.corp.test", "dashboard", namespace="ops", auth={"oidc": {
            "issuer": site.issuer, "clientId": "dashboard", "clientSecret": "a secret: +%&=",
            "idTokenHeader": "Authorization"}}),
        route("sibling", "app.corp.test", "app"), route("post", "blog.test", "post", namespace="blog")])
    start(site, "admin.corp", "/#page=routes")
    browser.click("#login")
    browser.wait_text("#user", "staff:ann (editor)")
    manifest = json.dumps(json.dumps(backend("made", "10.0.0.1:80", namespace="shop")))
    post = f"fetch('{home}/v1/apply', {{method: 'POST', mode: 'no-cors', credentials: 'include', body: {manifest}}})"

    browser.on("#acting", "e.value = 'blog', e.dispatchEvent(new Event('change'))")
    browser.wait_text("#user", "staff:ann (viewer)")
    browser.open(f"{home}/#page=routes&namespace=blog")
    browser.wait_text("main", "blog.test")

    refused = node.api.metric("skein_admin_forbidden_total")
    browser.open(f"http://app.corp.test:{site.front}/")
    browser.run(f"{post}.then(() => true)")
    assert node.api.metric("skein_admin_forbidden_total") == refused + 1, "the cookie was sent, and the API refused"
    node.api.call("GET", "/v1/namespaces/shop/backends/made", expect=404)
    browser.open(f"{home}/")
    assert browser.run(f"import('./web/api.js').then(api => api.call('POST', 'v1/apply', {manifest}))")
    assert node.api.call("GET", "/v1/history?namespace=shop").json()["items"][0]["user"] == "staff:ann"

    browser.wait_text("#user", "staff:ann")
    browser.click("#new-open")
    browser.wait_text("#editor-help", "Fields of")
    browser.type("#editor textarea", "# an unsaved edit")
    for name in jar(site, "admin.corp"):
        browser.call("Network.deleteCookies", name=name, url=home)
    browser.wait_text("#sign-in-why", "in another tab")
    tab = browser.call("Target.createTarget", url=f"{home}/", background=True)
    until(lambda: browser.run("document.querySelector('#sign-in').hidden"), "the page has the new session", 30)
    browser.call("Target.closeTarget", targetId=tab["targetId"])
    assert "an unsaved edit" in browser.on("#editor textarea", "e.value")
    browser.click("#editor-close")
    browser.click("#ask-yes")

    browser.click("#sign-out")
    browser.wait_text("body", "sign-out")
    assert not [name for name in jar(site, "admin.corp") if name[-1].isdigit()]


def test_sessions_outlive_nodes_and_keys(site):
    """This test comes last, because it leaves two nodes dead."""
    cluster = site.cluster
    sign_in(site, "app", "/idle")
    idle = jar(site, "app")
    old_keys = open(cluster.key).read().split()
    assert cluster[0].ctl("key", "rotate", "--keep", "0s").returncode == 0
    until(lambda: all("accepted=1" in node.log() for node in cluster), "the old key is gone", 60)
    assert open(cluster.key).read().split() != old_keys

    start(site, "short", "/killed")
    for node in cluster:
        node.kill()
    cluster[2].start().wait_ready(60)
    site.browser.click("#login")
    arrives(site, "/killed")
    assert status_on(cluster[2], "app", idle)[0] == 200
    site.browser.wait_text("body", "ok")
    cookies = jar(site, "short")
    site.browser.open("about:blank")
    status, _ = until(lambda: [r for r in [status_on(cluster[2], "short", cookies)] if r[1] != cookies], "a refresh")[0]
    assert status == 200
