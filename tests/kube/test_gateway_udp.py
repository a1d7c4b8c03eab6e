"""UDP listeners and UDPRoutes, and the flag --http3."""

import collections
import contextlib
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

import lab
from gateways import ALL, grant, https, listener, open_site, ref, rule
from objects import udp_service
from support.api import documents
from support.ports import free_port
from support.wait import until

FIRST, SECOND = "10.244.204.1", "10.244.204.2"
UNAVAILABLE = "False PortUnavailable"


@pytest.fixture(scope="module")
def shared(kube, pods, tmp_path_factory):
    """Adds the Services u0 to u2, and u3 in the other namespace. Each has port 80 for both TCP and UDP."""
    with contextlib.ExitStack() as stack:
        site = stack.enter_context(contextlib.contextmanager(open_site)(
            kube, pods, tmp_path_factory.mktemp("tier"), "udp", "--gateway-static-addresses", "10.244.204.0/24"))
        for number, pod in enumerate(pods):
            stack.enter_context(lab.UdpPod(pod))
            kube.apply(*udp_service(site.other if number == 3 else site.ns, f"u{number}", pod))
        yield site


@pytest.fixture
def site(shared):
    yield shared
    shared.clear()


def udp(port, name="udp", **fields):
    return listener(name, "UDP", port, **fields)


def wait_answer(site, port, answer, address=None):
    until(lambda: lab.ask_udp(address or site.tier[0].tcp_host, port) == answer, f"port {port} gives {answer}", 30)


def sample(site, port, count):
    with ThreadPoolExecutor(40) as pool:
        return collections.Counter(pool.map(lambda _: lab.ask_udp(site.tier[0].tcp_host, port), range(count)))


def test_the_oldest_route_gets_the_port_and_follows_its_pods(site, pods):
    port = free_port()
    gateway = site.gateway(udp(port))
    site.apply(*udp_service(site.ns, "moving", pods[1]))
    older, newer = (site.route(rule(to), kind="UDPRoute", name=name) for name, to in (("a", "u0"), ("b", "moving")))
    site.wait(gateway, "udp", Accepted=True, Programmed=True, kinds=["UDPRoute"], attachedRoutes=2)
    site.wait(newer, Accepted=True, ResolvedRefs=True)
    wait_answer(site, port, "p0")
    site.delete(older)
    wait_answer(site, port, "p1")
    site.apply(*udp_service(site.ns, "moving", pods[2]))
    wait_answer(site, port, "p2")
    site.delete(newer)
    wait_answer(site, port, "closed")
    until(lambda: not site.tier[0].api.list("backends"), "the Backends are deleted")


@pytest.mark.parametrize("protocol, kind", [("TCP", "TCPRoute"), ("HTTP", "HTTPRoute")])
def test_tcp_and_udp_share_a_port_number_and_a_service(site, protocol, kind):
    port = free_port()
    gateway = site.gateway(listener("stream", protocol, port), udp(port))
    for each in (kind, "UDPRoute"):
        site.route(rule("u1"), kind=each)
    for name in ("stream", "udp"):
        site.wait(gateway, name, Accepted=True, Conflicted=None, attachedRoutes=1)
    wait_answer(site, port, "p1")
    site.expect({"/": "p1"}, address=site.tier[0].tcp_host, port=port)


def test_routes_attach_only_to_listeners_of_their_protocol(site):
    gateway = site.gateway(listener("tcp", "TCP", free_port()),
                           udp(free_port(), allowedRoutes={"kinds": [{"kind": "TCPRoute"}, {"kind": "UDPRoute"}]}))
    for kind, section in (("UDPRoute", "tcp"), ("TCPRoute", "udp")):
        site.wait(site.route(rule("u0"), kind=kind, sectionName=section), Accepted="False NotAllowedByListeners")
    site.wait(gateway, "udp", ResolvedRefs="False InvalidRouteKinds", kinds=["UDPRoute"], attachedRoutes=0)
    site.wait(site.route(rule("u3"), kind="UDPRoute", namespace=site.other), Accepted="False NotAllowedByListeners")


def test_listener_sets_conflict_only_within_a_protocol(site):
    port = free_port()
    site.gateway(listener("tcp", "TCP", port), allowedListeners=ALL)
    first, second = (site.listener_set(name, udp(port)) for name in "ab")
    site.wait(second, "udp", Conflicted="True HostnameConflict")
    site.attach(first, rule("u2"), kind="UDPRoute")
    wait_answer(site, port, "p2")


def test_a_service_of_another_namespace_needs_a_grant_for_udp_routes(site):
    port = free_port()
    site.gateway(udp(port))
    site.apply(grant(site.other, "tcp", "TCPRoute", site.ns, "Service"))
    route = site.route(rule([ref("u3", namespace=site.other)]), kind="UDPRoute")
    site.wait(route, Accepted=True, ResolvedRefs="False RefNotPermitted")
    wait_answer(site, port, None)
    permission = site.apply(grant(site.other, "udp", "UDPRoute", site.ns, "Service"))
    wait_answer(site, port, "p3")
    site.delete(permission)
    wait_answer(site, port, None)


def test_weights_and_the_share_of_an_invalid_backend(site):
    """The Service p2 has no UDP port."""
    port = free_port()
    site.gateway(udp(port))
    route = site.route(rule([ref("u0", weight=6), ref("u1", weight=2), ref("u2", weight=0), ref("p2", weight=2)]),
                       kind="UDPRoute")
    status = site.wait(route, Accepted=True, ResolvedRefs="False BackendNotFound")
    assert "no such UDP port" in str(status)
    wait_answer(site, port, "p1")
    found = sample(site, port, 200)
    assert set(found) == {"p0", "p1", None} and found["p0"] > 1.5 * found["p1"] and 15 < found[None] < 80, found


def test_a_port_stays_with_its_namespace_across_a_restart(site):
    """The rival is older. It may use the same number for TCP, but not for HTTPS, which includes HTTP/3."""
    port = free_port()
    site.wait_younger_than(site.gateway(name="rival", namespace=site.other))
    site.attach(site.gateway(udp(port)), rule("u0"), kind="UDPRoute")
    wait_answer(site, port, "p0")
    site.tier.controller.stop()
    rival = site.gateway(udp(port), listener("tcp", "TCP", port), name="rival", namespace=site.other)
    site.attach(rival, rule("u3"), kind="UDPRoute")
    site.kube.patch("Gateway", "edge", site.ns, {"status": {"listeners": None}})
    site.tier.controller.start().wait_synced()
    site.wait(rival, "udp", Accepted=UNAVAILABLE)
    site.wait(rival, "tcp", Accepted=True)
    site.wait(site.gateway(https(port=port), name="rival", namespace=site.other), "https", Accepted=UNAVAILABLE)
    assert sample(site, port, 5) == {"p0": 5}


def test_gateways_with_addresses_use_the_same_port(site):
    port = free_port()
    for namespace, address, to in ((site.ns, FIRST, "u0"), (site.other, SECOND, "u3")):
        gateway = site.gateway(udp(port), namespace=namespace, addresses=[{"value": address}])
        site.attach(gateway, rule(to), kind="UDPRoute")
    wait_answer(site, port, "p0", FIRST)
    wait_answer(site, port, "p3", SECOND)
    site.wait(site.gateway(udp(port), name="shared"), "udp", Accepted=UNAVAILABLE)


def test_a_port_that_the_node_cannot_open_fails_only_its_listener(site):
    port, busy = free_port(), free_port()
    with socket.socket(type=socket.SOCK_DGRAM) as other_program:
        other_program.bind((site.tier[0].tcp_host, busy))
        gateway = site.gateway(udp(port), udp(busy, "busy"), udp(site.tier[0].gossip_port, "gossip"))
        route = site.route(rule("u0"), kind="UDPRoute")
        for name in ("busy", "gossip"):
            site.wait(gateway, name, Accepted=UNAVAILABLE)
        site.wait(gateway, "udp", Accepted=True, Programmed=True)
        wait_answer(site, port, "p0")
        site.wait(route, Accepted=True)


def test_http3_flag_changes_one_setting_and_undoes_only_its_own_change(site):
    api, controller = site.tier[0].api, site.tier.controller
    flags = controller.flags

    def restart(*more):
        controller.stop()
        controller.flags = (*flags, *more)
        controller.start().wait_synced()

    def write(**tls):
        api.apply(documents({"kind": "Settings", "metadata": {"name": "default"}, "spec": {"tls": tls}}))

    def stored():
        return api.list("settings")[0]["spec"].get("tls", {})

    assert api.list("settings") == []
    restart("--http3")
    assert stored() == {"http3": True}
    write(profile="Modern")
    until(lambda: stored() == {"profile": "Modern", "http3": True}, "the controller sets the field again")
    restart()
    assert stored() == {"profile": "Modern"}
    write(http3=True)
    restart()
    assert stored() == {"http3": True}
