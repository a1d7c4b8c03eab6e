"""ListenerSets, and how the Gateways of several namespaces divide addresses, ports and certificates."""

import pathlib
import socket
import ssl

import pytest

from gateways import grant, https, listener, open_site, rule
from objects import ingress, tls_secret
from support.ports import free_port
from support.wait import SLOW, until

PUBLISHED, FIRST, SECOND = (f"10.244.203.{number}" for number in (1, 2, 3))
ANYONE = {"namespaces": {"from": "All"}}
UNUSABLE, UNAVAILABLE = "False AddressNotUsable", "False PortUnavailable"


@pytest.fixture(scope="module")
def shared(kube, pods, tmp_path_factory):
    """The offered networks include the published address and that of the node."""
    yield from open_site(kube, pods, tmp_path_factory.mktemp("tier"), "sharing", "--address", PUBLISHED,
                         "--gateway-static-addresses", "10.244.203.0/24,127.0.0.0/24,fd00::/64")


@pytest.fixture
def site(shared):
    yield shared
    shared.clear()


def at(*addresses):
    return [{"value": address} for address in addresses]


def secure(port, hostname, *secrets):
    return listener("https", "HTTPS", port, hostname=hostname,
                    tls={"certificateRefs": [{"name": name} for name in secrets]})


def presents(address, port, name, leaf):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with context.wrap_socket(socket.create_connection((address, port), 20 * SLOW), server_hostname=name) as client:
        pem = ssl.DER_cert_to_PEM_cert(client.getpeercert(binary_form=True))
    return pathlib.Path(leaf.cert).read_text().startswith(pem)


def test_listener_sets(site):
    wide = listener(hostname="*.set.test")
    gateway = site.gateway(wide, listener("own", hostname="own.test"))
    site.route(rule("p0"))
    team = site.listener_set("team", listener(hostname="team.set.test"), listener("taken", hostname="own.test"),
                             https(hostname="a.tls.test", secret={"namespace": site.ns}), listener("tcp", "TCP"),
                             namespace=site.other)
    route = site.attach(team, rule("p3", "/app"))
    site.wait(team, Accepted="False NotAllowed", Programmed="False NotAllowed")
    site.wait(route, Accepted="False NoMatchingParent")
    site.expect({"team.set.test/app": "p0"})

    site.apply(grant(site.ns, "g", "Gateway", site.other, "Secret"))
    gateway = site.gateway(*gateway["spec"]["listeners"], allowedListeners=ANYONE)
    late = site.listener_set("zz", listener(hostname="team.set.test"), namespace=site.other)
    site.wait(team, "taken", Conflicted="True HostnameConflict", Programmed="False HostnameConflict")
    site.wait(team, "https", ResolvedRefs="False RefNotPermitted")
    site.wait(team, Accepted="True ListenersNotValid", Programmed=True)
    site.wait(late, Accepted="False ListenersNotValid", Programmed="False ListenersNotValid")
    site.wait(team, "tcp", Conflicted="True ProtocolConflict")
    site.wait(gateway, Accepted=True, attachedListenerSets=1)
    assert site.wait(route, Accepted=True)["parents"][0]["parentRef"]["kind"] == "ListenerSet"
    site.apply(grant(site.ns, "g", "ListenerSet", site.other, "Secret"))
    site.expect({"team.set.test/app": "p3", "team.set.test/": 404, "x.set.test/app": "p0", "own.test/app": "p0",
                 "https://a.tls.test/app": "p3"})

    site.delete(team)
    site.wait(late, Accepted=True, Programmed=True)
    site.gateway(wide, allowedListeners=ANYONE, addresses=at("192.0.2.1"))
    site.wait(late, Accepted=True, Programmed="False ParentNotProgrammed")
    site.delete(gateway)
    site.wait(late, Accepted="False ParentNotAccepted")


def test_only_offered_addresses_are_usable(site):
    site.apply(ingress(site.ns, "web", "shop.test", "p0"))
    for addresses in (["10.244.204.1"], ["127.0.0.1"], ["::ffff:127.0.0.1"], [PUBLISHED, FIRST], ["::ffff:0.0.0.0"]):
        gateway = site.gateway(namespace=site.other, addresses=at(*addresses))
        assert not site.wait(gateway, Accepted=True, Programmed=UNUSABLE).get("addresses")
    gateway = site.gateway(namespace=site.other, addresses=at(f"::ffff:{PUBLISHED}"))
    site.attach(gateway, rule("p3"))
    site.wait(gateway, Programmed=True, addresses=[{"type": "IPAddress", "value": PUBLISHED}])
    site.expect({"shop.test/": "p0", "any.test/": "p3"})
    assert not site.tier[0].api.list("listeners")


def test_holders_keep_their_addresses_and_ports(site):
    """The rival is older, wins ties by its namespace, and claims in its status what it does not have."""
    web, raw, idle = free_port(), free_port(), free_port()
    shared_host = site.tier[0].tcp_host
    site.gateway(name="rival", namespace=site.other)
    site.gateway(name="rival-ports", namespace=site.other)
    holder = site.gateway(listener(), listener("tcp", "TCP", raw), addresses=at(FIRST, "fd00::1"))
    ports = site.gateway(listener(port=web), listener("idle", "TCP", idle), name="ports")
    site.attach(holder, rule("p0"))
    site.attach(holder, rule("p0"), kind="TCPRoute")
    site.attach(ports, rule("p0"))
    site.wait(ports, "idle", Programmed=True)

    def check_traffic():
        site.expect({"/": "p0"}, address=FIRST)
        site.expect({"/": "p0"}, address=FIRST, port=raw)
        site.expect({"/": "p0"}, address=shared_host, port=web)

    def contend(address):
        wanted = {"a": web, "b": idle, "c": raw}
        both = (site.gateway(name="rival", namespace=site.other, addresses=at(address)),
                site.gateway(*(listener(name, "TCP", port) for name, port in wanted.items()),
                             name="rival-ports", namespace=site.other))
        site.kube.patch("Gateway", "rival", site.other, {"status": {"addresses": at(address)}})
        site.attach(both[0], rule("p3"))
        site.attach(both[1], rule("p3"), kind="TCPRoute")
        return both

    def check_refusals(rival, rival_ports):
        site.wait(rival, Programmed=UNUSABLE)
        until(lambda: not site.status(rival).get("addresses"), "the false status is corrected", 60)
        for name in "abc":
            site.wait(rival_ports, name, Accepted=UNAVAILABLE)
        site.tier.controller.wait_synced()
        check_traffic()

    check_traffic()
    check_refusals(*contend("FD00:0::1"))
    site.tier.controller.stop()
    rivals = contend(FIRST)
    site.tier.controller.start()
    check_refusals(*rivals)

    mistake = site.gateway(listener(), addresses=at("192.0.2.1"))
    site.wait(mistake, Programmed=UNUSABLE)
    site.expect({"/": 404}, address=FIRST)
    site.wait(rivals[0], Programmed=UNUSABLE)
    site.delete(mistake)
    site.expect({"/": "p3"}, address=FIRST)


def test_addresses_use_one_port_differently(site):
    port = free_port()
    plain = site.gateway(listener(port=port), addresses=at(FIRST))
    raw = site.gateway(listener("tcp", "TCP", port), namespace=site.other, addresses=at(SECOND))
    site.attach(plain, rule("p0"))
    site.attach(raw, rule("p3"), kind="TCPRoute")
    site.expect({"/": "p0"}, address=FIRST, port=port)
    site.expect({"/": "p3"}, address=SECOND, port=port)
    with pytest.raises(ConnectionRefusedError):
        site.get("/", address=site.tier[0].tcp_host, port=port)
    site.wait(site.gateway(listener(port=site.tier[0].http_port), name="node"), "http", Accepted=UNAVAILABLE)


def test_certificates_of_one_namespace_never_serve_another(site):
    port, host = free_port(), site.tier[0].tcp_host
    leaves = {name: site.kube.pki.leaf(*names) for name, names in {
        "a": ["a.test"], "greedy": ["b.test", "x.a.test"], "b": ["b.test"], "spare": ["spare.test"]}.items()}
    site.apply(*(tls_secret(site.other, name, leaves[name]) for name in ("a", "greedy")),
               *(tls_secret(site.ns, name, leaves[name]) for name in ("b", "spare")))
    site.gateway(namespace=site.other)
    first = site.gateway(secure(port, "b.test", "spare", "b"))
    site.attach(first, rule("p0"))
    site.expect({"https://b.test/": "p0"}, address=host, port=port)
    site.attach(site.gateway(secure(port, "a.test", "greedy", "a"), namespace=site.other), rule("p3"))
    site.expect({"https://a.test/": "p3", "https://b.test/": "p0"}, address=host, port=port)
    assert presents(host, port, "b.test", leaves["b"]) and presents(host, port, "a.test", leaves["a"])
    [stored] = site.tier[0].api.list("listeners")
    assert {name.partition("/")[0] for name in stored["spec"]["certificates"]} == {site.ns}


def test_conditions_and_features(site):
    terminate = {"mode": "Terminate", "certificateRefs": [{"name": "pair"}]}
    gateway = site.gateway(listener("tls", "TLS", 443, tls=terminate),
                           tls={"backend": {"clientCertificateRef": {"name": "absent"}},
                                "frontend": {"default": {"validation": {"mode": "AllowInsecureFallback"}}}})
    site.wait(gateway, "tls", Accepted=True, kinds=["TLSRoute"])
    site.wait(gateway, Programmed=True, ResolvedRefs="False InvalidClientCertificateRef",
              InsecureFrontendValidationMode="True ConfigurationChanged")
    site.wait(site.gateway(https(secret={"name": "absent"})), ResolvedRefs="False ListenersNotResolved",
              InsecureFrontendValidationMode=None)
    features = until(lambda: site.kube.get("GatewayClass", "skein")["status"]["supportedFeatures"], "features", 60)
    names = [feature["name"] for feature in features]
    assert names == sorted(set(names)) and "ListenerSet" in names and "UDPRoute" in names
