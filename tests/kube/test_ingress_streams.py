"""The tcp-services and udp-services ConfigMaps, and what the controller serves in spite of unknown input."""

import socket

import pytest

import lab
from gateways import listener, open_site
from objects import ingress, make, udp_service
from support.wait import until

SYSTEM = "streams-system"
PORT = 15022  # the network namespace is private


@pytest.fixture(scope="module", name="site")
def fixture_site(kube, pods, tmp_path_factory):
    kube.namespace(SYSTEM)
    for made in open_site(kube, pods, tmp_path_factory.mktemp("tier"), "streams", "--ingress-class", "nginx",
                          f"--tcp-services-configmap={SYSTEM}/tcp", f"--udp-services-configmap={SYSTEM}/udp"):
        yield made
        made.clear()


def reaches(site, port, prefix=b""):
    """The response to an HTTP request through the port, or None if the connection is refused or reset."""
    try:
        with socket.create_connection((site.tier[0].tcp_host, port), 20 * lab.SLOW) as connection:
            connection.sendall(prefix + b"GET / HTTP/1.0\r\n\r\n")
            return connection.makefile("rb").read()
    except ConnectionError:
        return None


def test_ports_follow_the_config_maps(site, pods):
    with lab.UdpPod(pods[1]):
        site.apply(*udp_service(site.other, "both", pods[1]),
                   make("ConfigMap", site.other, "tcp-services", data={str(PORT + 3): f"{site.ns}/p0:80"}),
                   make("ConfigMap", SYSTEM, "udp", data={str(PORT): f"{site.other}/both:80"}))
        tcp = site.apply(make("ConfigMap", SYSTEM, "tcp", data={
            str(PORT): f"{site.ns}/p0:80", str(PORT + 1): f"{site.other}/both:http:PROXY", str(PORT + 2): "p0"}))
        until(lambda: b"X-Pod: p0" in (reaches(site, PORT) or b""), "the TCP port is served", 60)
        header = b"PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\n"
        until(lambda: b"X-Pod: p1" in (reaches(site, PORT + 1, header) or b""), "the PROXY header is read", 60)
        until(lambda: lab.ask_udp(site.tier[0].tcp_host, PORT) == "p1", "the UDP port is served", 60)
    until(lambda: any(f"port {PORT + 2} is left out" in event["message"] for event in site.kube.list("Event", SYSTEM)),
          "the invalid entry has an Event", 60)
    assert reaches(site, PORT + 2) is None and reaches(site, PORT + 3) is None

    gateway = site.gateway(listener("tcp", "TCP", PORT + 1), listener("udp", "UDP", PORT))
    for section in ("tcp", "udp"):
        site.wait(gateway, section, Accepted="False PortUnavailable")
    site.apply(make("ConfigMap", SYSTEM, "tcp", data={str(PORT): f"{site.other}/both:80"}))
    until(lambda: b"X-Pod: p1" in (reaches(site, PORT) or b""), "the port has moved to another namespace", 60)
    site.wait(gateway, "tcp", Accepted=True)
    site.delete(tcp)
    until(lambda: reaches(site, PORT) is None, "the port is closed", 60)


def test_only_what_can_affect_access_denies(site):
    nginx, foreign = "nginx.ingress.kubernetes.io/", {"traefik.ingress.kubernetes.io/router.entrypoints": "office"}
    site.apply(ingress(site.ns, "left", "left.test", "p0", "nginx", {
        **foreign, nginx + "auth-realm": "Staff", nginx + "whitelist-source-range": "127.0.0.7/8",
        nginx + "stream-snippet": "server {}", nginx + "server-snippet": "expires 1h; rewrite ^/old /new last;"}),
        ingress(site.ns, "own", "own.test", "p0", annotations=foreign),
        ingress(site.ns, "typo", "typo.test", "p0", "nginx", {nginx + "auth-tpye": "basic"}))
    site.expect({"left.test/": "p0", "left.test/old": "p0", "own.test/": 403, "typo.test/": 403})
