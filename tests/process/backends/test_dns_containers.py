"""Docker gives a stopped container's address to another one, so a node must not hold it as it holds other addresses."""

import pathlib
from typing import Any, Iterator

import pytest

from process.backends.dns_lab import Lab
from support import name_server as dns
from support.api import backend, documents, route
from support.netns import private_network
from support.problems import await_problem
from support.wait import until

DOCKER = "127.0.0.11"


@pytest.fixture(name="lab")
def fixture_lab(tmp_path: pathlib.Path) -> Iterator[Any]:
    with private_network():
        lab: Any = Lab(tmp_path)
        lab.dns = dns.NameServer(DOCKER)
        try:
            yield lab
        finally:
            lab.cluster.stop()
            lab.dns.close()
        assert lab.node.faults() is None


def run(lab: Any, name: str, address: str, ttl: int = 600) -> None:
    lab.dns.serve(name, a=[dns.address(address, ttl=ttl)])


def apply(lab: Any, *addresses: str, **spec: str) -> None:
    lab.node.api.apply(documents(backend("web", *addresses, **spec), route("web", "site.test", "web")))


@pytest.mark.parametrize("modules", ["files dns", "files absent dns"], ids=["c-ares", "getaddrinfo"])
def test_a_name_follows_its_container(lab: Any, modules: str) -> None:
    run(lab, "app", "127.0.0.2")
    run(lab, "app.corp.test", "127.0.0.9")
    lab.start(modules, f"nameserver {DOCKER}\nsearch corp.test\noptions ndots:0")
    apply(lab, "app:80")
    lab.resolves("app:80", "127.0.0.2:80")
    for stopped in (dns.error(dns.NXDOMAIN), dns.error(dns.SERVFAIL), dns.Reply(is_silent=True)):
        lab.dns.fail("app", stopped)
        lab.resolves("app:80")
        assert lab.node.get("site.test").status == 503
        run(lab, "app", "127.0.0.3")
        lab.resolves("app:80", "127.0.0.3:80")
    assert "app.corp.test" not in lab.dns.questions

    lab.dns.close()  # the engine stops, and leaves its containers running
    lab.reports("app:80", "in use")
    lab.resolves("app:80", "127.0.0.3:80")


def test_other_names_and_explicit_times_are_unchanged(lab: Any) -> None:
    run(lab, "app", "127.0.0.2")
    run(lab, "far.test", "192.0.2.1")
    run(lab, "near.test", "127.0.0.4", ttl=599)
    lab.start(resolv=f"nameserver {DOCKER}")
    apply(lab, "app:80", "far.test:80", "near.test:80")
    until(lambda: lab.dns.questions.count("app") > 6, "the container's name is resolved again and again")
    assert lab.dns.questions.count("far.test") <= 2 and lab.dns.questions.count("near.test") <= 2

    apply(lab, "app:80", resolveHold="1h")
    lab.dns.script.clear()
    lab.reports("app:80", "in use")
    lab.resolves("app:80", "127.0.0.2:80")
    await_problem(lab.node, "EndpointUnresolved", "default/app:80", "has only the last known addresses")
