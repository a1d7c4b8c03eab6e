"""The dashboard: its files for everybody, its data for who may, and the page in a real browser."""

import contextlib
import re
import shutil
import ssl
import subprocess
import urllib.error
import urllib.request

import pytest

from process.admin.dashboard import visit
from support.api import backend, route
from support.browser import Browser
from support.wait import SLOW, until

_EVIL = "<img src=x onerror=\"document.title='taken'\"><script>document.title='taken'</script>"


def _fetch(url):
    """(status, headers, text), of whatever certificate."""
    context = ssl._create_unverified_context()  # pylint: disable=protected-access
    try:
        with urllib.request.urlopen(url, context=context, timeout=20 * SLOW) as answer:
            return answer.status, answer.headers, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.headers, error.read().decode()


def _by_socket(node, path):
    """The same over the unix socket."""
    shown = subprocess.run(["curl", "-si", "--unix-socket", node.socket, f"http://localhost{path}"],
                           capture_output=True, text=True, check=True, timeout=20 * SLOW).stdout
    head, _, text = shown.partition("\n\n")
    fields = dict(line.split(": ", 1) for line in head.split("\n")[1:])
    return int(head.split()[1]), fields, text


def test_the_files_are_for_everybody_and_the_data_is_not(make_cluster):
    node = make_cluster(1)[0]

    def check(fetch, data_status):
        status, headers, page = fetch("/")
        assert status == 200 and headers["Content-Type"] == "text/html; charset=utf-8"
        assert headers["X-Content-Type-Options"] == "nosniff"
        policy = headers["Content-Security-Policy"]
        assert "default-src 'none'" in policy and "frame-ancestors 'none'" in policy
        assert "unsafe" not in policy and "http" not in policy, policy
        files = set(re.findall(r'(?:src|href)="(web/[^"]+)"', page))
        assert {"web/main.js", "web/style.css"} <= files
        for name in files:
            status, headers, text = fetch(f"/{name}")
            assert status == 200 and text, name
            files_of_it = re.findall(r'from "\./([^"]+)"', text)
            assert all(fetch(f"/web/{other}")[0] == 200 for other in files_of_it)
            assert not re.search(r"innerHTML|(src|href)=.https?:", text), name
        for path in ("/v1/cluster", "/v1/routes", "/v1/virtualaddresses", "/metrics"):
            assert fetch(path)[0] == data_status, path

    node.start()
    node.wait_ready()
    check(lambda path: _fetch(node.url + path), 200)
    check(lambda path: _by_socket(node, path), 200)
    node.stop()
    node.start(extra=["--admin.tls.selfSigned", "true"])
    secure = f"https://127.0.0.1:{node.admin_port}"
    until(lambda: _fetch(f"{secure}/readyz")[0] == 200, "the node is ready")
    check(lambda path: _fetch(secure + path), 401)


@pytest.mark.skipif(shutil.which("chromium") is None, reason="chromium is not installed")
@pytest.mark.timing
def test_a_browser_shows_the_cluster(make_cluster, make_origin, tmp_path):
    node = make_cluster(1).start()[0]
    origin = make_origin("web")
    web = backend("web", f"127.0.0.1:{origin.port}", namespace="shop",
                  healthCheck={"type": "Tcp", "interval": "1s"})
    web["metadata"]["annotations"] = {"about": _EVIL}
    node.api.apply({"items": [web, route("cart", "cart.example.com", "web", namespace="shop"),
                              route("lost", "lost.example.com", "nowhere", namespace="shop")]})
    until(lambda: node.api.list("endpoints")[0]["status"]["health"] == "Up", "the endpoint is up")
    with contextlib.closing(Browser(tmp_path / "browser")) as page:
        page.open(f"{node.url}/#search=cart.exam")
        assert "http://lost.example.com/" not in page.wait_text("body", "1 of 1 nodes ready", "//cart.example.com/")
        assert page.run("document.title") == "Routes - r1 - Skein"

        visit(page, "page=overview")
        page.wait_text("#attention", "Notice Backend shop/nowhere", "Route shop/lost", "Create the Backend")

        visit(page, "kind=backends&open=shop/web")
        page.wait_text("#targets", f"127.0.0.1:{origin.port}\tup")
        html = page.run("document.body.outerHTML")
        assert "&lt;img src=x onerror=" in html and "&lt;script&gt;" in html, "shown as text"
        assert '<img src="x"' not in html and page.run("document.title") == "Backend shop/web - r1 - Skein"
        assert page.faults() == []
