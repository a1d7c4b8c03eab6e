"""A cluster and a browser for the tests of the dashboard. r2 has a TLS admin port, for tokens."""

import contextlib

import pytest

from support.admin_tls import Files, Secure
from support.api import apply, backend
from support.browser import Browser
from support.cluster import Cluster
from support.origin import Origin
from support.ports import free_port
from support.wait import until


@pytest.fixture(scope="module", name="cluster")
def fixture_cluster(tmp_path_factory):
    cluster, files = Cluster(tmp_path_factory.mktemp("cluster"), 2), Files(tmp_path_factory.mktemp("pki"))
    chain, key = files.server()
    with contextlib.ExitStack() as stack:
        stack.callback(cluster.stop)
        cluster.web = stack.enter_context(contextlib.closing(Origin("web")))
        cluster.browser = stack.enter_context(contextlib.closing(Browser(tmp_path_factory.mktemp("browser"))))
        for node in cluster:
            node.https_port = free_port()
        cluster[0].start([], ["--listen.https", f"127.0.0.1:{cluster[0].https_port}"]).wait_ready()
        cluster[1].start([cluster[0].gossip_address], ["--listen.https", f"127.0.0.1:{cluster[1].https_port}",
                                                       "--admin.tls.certificate", chain, "--admin.tls.key", key])
        cluster.secure = Secure(cluster[1], files)
        until(lambda: [member["ready"] for member in cluster[0].api.cluster()["members"]] == [True, True],
              "both nodes are ready", 30)
        apply(cluster, backend("web", cluster.web.address, allowNamespaces=["shop"]))
        yield cluster


@pytest.fixture(name="page")
def fixture_page(cluster):
    page = cluster.browser
    page.events.clear()
    yield page
    assert page.faults() == []
    assert page.run("document.querySelectorAll('main img, dialog img').length") == 0
    for event in page.seen("Network.requestWillBeSent"):
        assert event["request"]["url"].startswith(("http://127.0.0.1:", "https://127.0.0.1:"))


def sign_in(cluster, page, token, place=""):
    page.open(f"https://127.0.0.1:{cluster[1].admin_port}/#{place}")
    page.type("#sign-in input", token)
    page.click("#sign-in button")


def visit(page, place):
    """Goes to a URL of the open dashboard, and returns the text of the page when all of it has loaded."""
    page.run(f"""location.hash == '#{place}' || new Promise(done => {{
        addEventListener('hashchange', () => setTimeout(done), {{once: true}});
        location.hash = '{place}';
    }})""")
    return loaded(page)


def loaded(page):
    def text():
        shown = page.on("#pages a", "document.body.innerText")
        return "Loading" not in shown and shown

    return until(text, "the page has loaded", 60, pause=0.05)


def wait_closed(page, dialog):
    until(lambda: page.run(f"!document.getElementById('{dialog}').open"), f"the dialog {dialog} is closed", 60)


def texts(page, selector):
    return page.run(f"[...document.querySelectorAll('{selector}')].map(e => e.textContent)")


def confirm(page):
    page.click("#editor-apply")
    wait_closed(page, "editor")


def fill_expose(page, button="#expose-open", **fields):
    """Opens the form, fills its fields in their order, and starts the review."""
    page.click(button)
    for name, value in fields.items():
        if page.on(f"#expose-{name}", "e.tagName") == "SELECT":
            page.on(f"#expose-{name}", f"e.value = '{value}', e.dispatchEvent(new Event('input', {{bubbles: true}}))")
        else:
            page.type(f"#expose-{name}", value)
    page.click("#editor-review")


def discard(page):
    page.click("#editor-close")
    page.click("#ask-yes")
    wait_closed(page, "editor")
