"""The impact review and explain evaluate every variable of match.values without a real connection."""

import pytest

from support.api import backend, route

VARIABLES = ["request.target", "path", "query", "host", "method", "scheme", "client.address", "listener.port",
             "tls.serverName", "request.header.X-A", "request.cookie.a", "request.query.a", "cert.verify",
             "cert.presented.subject", "cert.presented.issuer"]


@pytest.fixture(scope="module")
def node(module_site):
    return module_site(size=1).owner


@pytest.mark.parametrize("variable", VARIABLES)
def test_a_route_with_a_variable_beside_a_redirect_to_https(node, unique, variable):
    host = f"{unique}.test"
    node.api.apply([backend(unique, "127.0.0.1:9"),
                    route(unique, host, unique, tls={"termination": "Edge", "insecure": "Redirect"})])
    condition = {"name": f"%{{{variable}}}", "value": "other", "invert": True}
    refusal = {"kind": "Route", "metadata": {"name": f"{unique}-refusal"}, "spec": {
        "host": host, "tls": {"termination": "Edge"}, "match": {"values": [condition]}, "respond": {"status": 403}}}
    node.api.apply(refusal)
    assert f"{unique}-refusal" in node.ctl("explain", f"https://{host}/", "--client", "192.0.2.1").stdout
    node.api.delete("routes", f"{unique}-refusal")
