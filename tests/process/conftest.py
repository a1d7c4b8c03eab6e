"""Fixtures of the process tests. The support modules are imported as `support.<name>`."""

import contextlib
import os

import pytest

from support import h2, h3
from support.cluster import BIN, SKEIND, Cluster
from support.h2_site import HttpSite
from support.origin import Nginx, Origin
from support.proxy_driver import OK, Driver, Script
from support.site import Site
from support.wait import until


def pytest_sessionstart(session):
    if not session.config.option.collectonly and not os.access(SKEIND, os.X_OK):
        pytest.exit(f"no {SKEIND}: build first, or set SKEIN_BIN", returncode=3)


def pytest_report_header(config):
    return f"binaries: {BIN}"


@pytest.fixture(params=[h2, h3], ids=["h2", "h3"])
def proto(request):
    """Runs a test over HTTP/2 and over HTTP/3. The two client modules have the same interface."""
    return request.param


@pytest.fixture
def world(request):
    """world(handler=, answer=, **driver settings) -> (driver, origin); ended with the test.

    The driver routes a.test to the origin, as backend "b", unless serve is false. origin= replaces the scripted one.
    """
    made = []
    has_http3 = "proto" in request.fixturenames and request.getfixturevalue("proto") is h3

    def make(handler=None, answer=OK, serve=True, origin=None, **settings):
        origin = origin or Script(handler, answer)
        driver = (h3.Driver if has_http3 else Driver)(**settings)
        made.append((driver, origin))
        if serve:
            driver.serve(origin)
        return driver, origin

    yield make
    for driver, origin in made:
        driver.close()
        origin.close()


@pytest.fixture
def show(request):
    """Print a measured number, at the end of the run."""
    return lambda text: request.node.user_properties.append(("measured", text))


def pytest_terminal_summary(terminalreporter):
    reports = [report for some in terminalreporter.stats.values() for report in some]
    measured = [
        f"{report.nodeid.rpartition('/')[2]}: {text}"
        for report in reports if getattr(report, "when", None) == "teardown"
        for name, text in report.user_properties if name == "measured"
    ]
    if measured:
        terminalreporter.section("measured")
        terminalreporter.write("\n".join(measured) + "\n")


@pytest.fixture
def make_cluster(tmp_path):
    """make_cluster(size=3, ...): clusters of this test alone, not started yet."""
    made = []

    def make(size=3, **kwargs):
        cluster = Cluster(tmp_path / f"c{len(made)}", size, **kwargs)
        made.append(cluster)
        return cluster

    yield make
    errors = []
    for cluster in made:
        try:
            cluster.stop()
        except AssertionError as error:
            errors.append(str(error))
    assert not errors, "\n".join(errors)


def _site_factory(tmp_path_factory):
    with contextlib.ExitStack() as stack:
        def make(kind=Site, start=True, **options):
            made = stack.enter_context(kind(tmp_path_factory.mktemp("site"), **options))
            return made.start() if start else made

        yield make


@pytest.fixture
def make_site(tmp_path_factory):
    """make_site(kind=Site, start=True, **options): a site that ends with the test; see support/site.py."""
    yield from _site_factory(tmp_path_factory)


@pytest.fixture(scope="module")
def module_site(tmp_path_factory):
    """The same for a fixture that the tests of one file share."""
    yield from _site_factory(tmp_path_factory)


@pytest.fixture(scope="module")
def site(module_site):
    """An owner and a non-owner that the tests of one file share. A file may extend or replace this fixture."""
    return module_site(HttpSite)


@pytest.fixture
def cluster(make_cluster):
    """Three nodes of this test alone: it may kill them."""
    return make_cluster(3).start()


@pytest.fixture(scope="module")
def _shared_cluster(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("shared"), 3).start()
    until(lambda: all(node.api.call("GET", "/v1/tickets").json()["items"] for node in cluster),
          "nodes have written what they write by themselves")
    yield cluster
    cluster.stop()


@pytest.fixture
def shared(_shared_cluster):
    """Three nodes that the tests of one file share: none stops them, each uses names of its own."""
    for node in _shared_cluster:
        assert node.is_running(), f"{node.name} has ended\n{node.log_tail()}"
    # The test before may have kept a node so busy that it is suspected, and what it wrote last may be
    # on its way.
    _shared_cluster.wait_members()
    _shared_cluster.wait_in_step()
    yield _shared_cluster
    for node in _shared_cluster:
        assert node.is_running(), f"{node.name} has ended\n{node.log_tail()}"


@pytest.fixture
def make_origin():
    """make_origin(name, delay=0): scripted origins."""
    made = []

    def make(name, **kwargs):
        made.append(Origin(name, **kwargs))
        return made[-1]

    yield make
    for origin in made:
        origin.close()


@pytest.fixture
def make_nginx(tmp_path):
    """make_nginx(name, files=None): real origins."""
    made = []

    def make(name, files=None):
        made.append(Nginx(tmp_path, name, files))
        return made[-1]

    yield make
    for nginx in made:
        nginx.close()


@pytest.fixture
def unique(request):
    """A name that no other test uses: fit for namespaces, objects and host labels."""
    text = "".join(c if c.isalnum() else "-" for c in request.node.name.lower())
    return text.removeprefix("test-")[:50].strip("-")
