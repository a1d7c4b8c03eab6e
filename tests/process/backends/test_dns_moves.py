"""An endpoint that returns at a new address is found long before its TTL ends, because its failures prompt lookups."""

import contextlib
import socket
import time

import pytest

from process.backends.dns_lab import CHECK, Lab
from support.api import tcp_route
from support.netns import private_network
from support.ports import free_port
from support.proxy_driver import Script
from support.wait import until

HOUR = 3600
SRV = "_http._tcp.app.test"


@pytest.fixture(name="lab")
def fixture_lab(tmp_path):
    with private_network(), contextlib.ExitStack() as stack:
        lab = Lab(tmp_path)
        stack.callback(lab.cluster.stop)
        stack.callback(lab.stop_server)
        lab.closing = lambda resource: stack.enter_context(contextlib.closing(resource))
        lab.start(resolv="nameserver 127.0.0.53\nsearch test other")
        yield lab
        assert lab.node.faults() is None


def start_container(lab, address, port):
    container = lab.closing(Script(host=address, port=port))
    lab.serve(f"--host-record=app.test,{address}", f"--srv-host={SRV},app.test,{port}", ttl=HOUR)
    return container


def is_served(lab):
    return lab.node.get("site.test").status == 200


def lookups(lab, result):
    return lab.node.api.metrics()[f'skein_dns_lookups_total{{result="{result}"}}']


@pytest.mark.parametrize("name, address, hold", [("app.test", "127.0.0.3", "1s"), ("app.test", "::1", "1d"),
                                                 (SRV, "127.0.0.3", "1d")])
def test_requests_follow_a_name_that_was_missing(lab, show, name, address, hold):
    old = start_container(lab, "127.0.0.2", free_port())
    endpoint = name if name == SRV else f"{name}:{old.port}"
    lab.apply(endpoint, resolveHold=hold)
    until(lambda: is_served(lab), "the first address serves")
    old.close()
    lab.serve()
    until(lambda: not is_served(lab) and lookups(lab, "failed") >= 2, "lookups get NXDOMAIN")
    assert [one["address"] for one in lab.status(endpoint)["addresses"]] == [old.address], "they end no hold"
    start_container(lab, address, old.port)
    returned = time.monotonic()
    until(lambda: is_served(lab), "the new address serves")
    show(f"{name} serves {time.monotonic() - returned:.2f} s after its return at {address}")


def test_tcp_connections_follow_an_srv_record_to_a_new_port(lab):
    def is_relayed():
        with contextlib.suppress(ConnectionError), socket.create_connection((lab.node.tcp_host, port), 60) as sock:
            sock.sendall(b"GET / HTTP/1.1\r\n\r\n")
            return sock.recv(100) != b""
        return False

    old, port = start_container(lab, "127.0.0.2", free_port()), free_port()
    lab.apply(SRV)
    lab.node.api.put("tcproutes", "tcp", tcp_route("tcp", port, "web")["spec"])
    until(is_relayed, "the first address serves")
    old.close()
    start_container(lab, "127.0.0.3", free_port())
    until(is_relayed, "the new address serves")


def test_an_extra_lookup_finds_no_namesake_in_another_search_domain(lab):
    old = start_container(lab, "127.0.0.2", free_port())
    namesake = lab.closing(Script(host="127.0.0.3", port=old.port))
    lab.apply(f"app:{old.port}")
    until(lambda: is_served(lab), "the first address serves")
    old.close()
    lab.serve("--host-record=app.other,127.0.0.3", ttl=HOUR)
    until(lambda: is_served(lab) or lookups(lab, "failed") >= 2, "extra lookups have ended")
    assert not namesake.requests


def test_a_health_check_prompts_lookups_without_traffic(lab):
    old = start_container(lab, "127.0.0.2", free_port())
    endpoint = f"app.test:{old.port}"
    lab.apply(endpoint, healthCheck=CHECK)
    until(lambda: old.requests, "the first address is probed")
    old.close()
    lab.resolves(endpoint, start_container(lab, "127.0.0.3", old.port).address)


def test_many_dead_names_cause_a_bounded_number_of_lookups(lab):
    names = [f"app{i}.test:{1000 + i}" for i in range(400)]
    lab.serve(*(f"--host-record=app{i}.test,127.0.0.2" for i in range(len(names))), ttl=HOUR)
    started = time.monotonic()
    lab.apply(*names, healthCheck={"type": "Tcp", "interval": "1m", "fall": 1})
    until(lambda: lookups(lab, "good") >= len(names) + 80, "the dead names get extra lookups")
    assert lookups(lab, "good") - len(names) <= 50 * (time.monotonic() - started + 1)
