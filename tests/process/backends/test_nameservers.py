"""The name servers of a Backend."""

import pytest

from process.backends.dns_lab import Lab
from support.api import route
from support.failing_endpoint import FailingEndpoint
from support.name_server import NameServer, service
from support.netns import private_network
from support.ports import free_port
from support.site import Site
from support.wait import until


@pytest.fixture(scope="module")
def site(module_site):
    return module_site(Site)


def zone(site, endpoint):
    """Starts a name server that leads to the endpoint. Returns it and its address."""
    port = free_port()
    server = site.closing(NameServer("127.0.0.9", port))
    server.serve("app.test", endpoint.host)
    server.serve("_web._tcp.app.test", srv=[service("app.test", endpoint.port)])
    return server, f"127.0.0.9:{port}"


def publish(site, name, address, *servers):
    site.api.put("backends", name, {"nameservers": servers, "endpoints": [{"address": address}]})
    site.apply(route(name, f"{name}.test", name))


def wait_served(site, name, endpoint):
    until(lambda: site.front.get(f"{name}.test").text == endpoint.name, f"{name} reaches {endpoint.name}")


def test_each_backend_has_its_own_answers(site):
    one = site.closing(FailingEndpoint("one", "127.0.0.2"))
    two = site.closing(FailingEndpoint("two", "127.0.0.3", one.port))
    first, second = zone(site, one)[1], zone(site, two)[1]
    publish(site, "a", f"app.test:{one.port}", first)
    publish(site, "b", f"app.test:{one.port}", f"127.0.0.9:{free_port()}", second)
    publish(site, "srv", "_web._tcp.app.test", second)
    for name, endpoint in ("a", one), ("b", two), ("srv", two):
        wait_served(site, name, endpoint)
    publish(site, "a", f"app.test:{one.port}", second)
    wait_served(site, "a", two)


def test_a_denied_server_gets_no_query(site):
    endpoint = site.closing(FailingEndpoint("one"))
    server, address = zone(site, endpoint)
    site.api.put("settings", "default", {"endpointPolicy": {"deny": ["127.0.0.9/32"]}})
    publish(site, "denied", f"app.test:{endpoint.port}", address)
    until(lambda: any("all name servers are denied" in str(item["status"]) for item in site.api.list("endpoints")
                      if item["spec"]["backend"] == "denied"), "the lookup fails")
    assert f"{address} is denied" in str(site.api.list("backends")) and not server.questions
    site.api.put("settings", "default", {})
    wait_served(site, "denied", endpoint)


def test_an_srv_target_cannot_name_other_servers(site):
    endpoint = site.closing(FailingEndpoint("one"))
    (server, address), (other, other_address) = zone(site, endpoint), zone(site, endpoint)
    server.serve("_web._tcp.app.test", srv=[service(f"app.test\t{other_address}\tx", endpoint.port)])
    publish(site, "tab", "_web._tcp.app.test", address)
    until(lambda: "no usable target" in str(site.api.list("endpoints")), "the target is refused")
    assert not other.questions


@pytest.mark.parametrize("server", ["dns.test", "127.0.0.9:0", "127.0.0.9,127.0.0.8", ""])
def test_a_server_is_an_ip_address(site, server):
    with pytest.raises(AssertionError, match="expected an IP address"):
        publish(site, "invalid", "app.test:80", server)


def test_the_node_s_own_server_is_never_denied(tmp_path):
    with private_network():
        lab = Lab(tmp_path)
        try:
            lab.serve("--host-record=app.test,127.0.0.7")
            lab.start()
            lab.node.api.put("settings", "default", {"endpointPolicy": {"deny": ["127.0.0.53/32"]}})
            lab.apply("app.test:80", nameservers=["127.0.0.53"])
            lab.resolves("app.test:80", "127.0.0.7:80")
        finally:
            lab.stop_server()
            lab.cluster.stop()
