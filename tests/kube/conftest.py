"""Fixtures of the Kubernetes tests. Run them in a pytest process of their own: it changes its network namespace."""

import itertools
import os
import sys

import pytest

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))

import lab  # noqa: E402
import objects  # noqa: E402
from support.netns import private_network  # noqa: E402

_numbers = itertools.count(1)


def pytest_configure(config):
    config.addinivalue_line("markers", "timing: takes long; left out of sanitizer builds")
    config.addinivalue_line("markers", "long: selected only with SKEIN_LONG")


def pytest_collection_modifyitems(items):
    items[:] = [item for item in items if os.environ.get("SKEIN_LONG") or not item.get_closest_marker("long")]


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item):
    report = (yield).get_result()
    if report.failed and "kube" in item.funcargs:
        for path in sorted(item.funcargs["kube"].folder.glob("controller-*.log"), key=os.path.getmtime)[-2:]:
            report.sections.append((path.name, path.read_text(errors="replace")[-3000:]))


@pytest.fixture(scope="session")
def kube(tmp_path_factory):
    """The control plane, with all CRDs and the classes named `skein`."""
    if reason := lab.unavailable():
        pytest.skip(reason)
    with private_network():
        plane = lab.Kube(tmp_path_factory.mktemp("kube"))
        try:
            plane.start().apply(*objects.classes())
            yield plane
        finally:
            plane.stop()


@pytest.fixture(scope="module")
def nodes(kube, tmp_path_factory):
    """Three nodes without a controller."""
    cluster = lab.Tier(tmp_path_factory.mktemp("tier"), 3, workers=1)
    try:
        yield cluster.start()
    finally:
        cluster.stop()


@pytest.fixture(scope="module")
def tier(kube, nodes):
    """Three nodes with a running `controller`."""
    nodes.controller = lab.Controller(kube.folder, "--kubeconfig", kube.kubeconfig(), *nodes.server_flags()).start()
    try:
        nodes.controller.wait_synced()
        yield nodes
    finally:
        nodes.controller.stop()


@pytest.fixture
def make_ns(kube):
    """make_ns(**labels): a new namespace. Its routes and Gateways are deleted after the test."""
    made = []

    def make(**labels):
        made.append(kube.namespace(f"t{next(_numbers)}", **labels))
        return made[-1]

    yield make
    for name, kind in itertools.product(made, ("Route", "Ingress", "HTTPRoute", "GRPCRoute", "TLSRoute", "TCPRoute",
                                               "UDPRoute", "ListenerSet", "Gateway")):
        kube.delete(kind, None, name)


@pytest.fixture
def ns(make_ns):
    return make_ns()


@pytest.fixture(scope="session")
def pods(kube):
    """Four pods named p0 to p3, on port 8080."""
    made = [lab.Pod(f"p{number}") for number in range(4)]
    yield made
    for pod in made:
        pod.close()
