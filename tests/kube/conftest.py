"""Fixtures of the Kubernetes tests. Run them in a pytest process of their own: it changes its network namespace."""

import itertools

import pytest

import lab
import objects
from support.netns import private_network

_numbers = itertools.count(1)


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
