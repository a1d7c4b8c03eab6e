"""Which addresses an endpoint may have: the cluster's own listeners, CIDR lists and loops."""

import socket

import pytest

from support.api import backend, documents, route, tcp_route
from support.client import request
from support.cluster import Cluster
from support.ports import free_port
from support.wait import SLOW, until


@pytest.fixture(name="pair", scope="module")
def fixture_pair(tmp_path_factory):
    """Two nodes; the first has a wildcard HTTPS listener."""
    cluster = Cluster(tmp_path_factory.mktemp("egress"), 2)
    cluster[0].https_port = free_port()
    try:
        cluster[0].start(extra=["--listen.https", f"0.0.0.0:{cluster[0].https_port}"]).wait_ready()
        cluster[1].start(join=[cluster[0].gossip_address]).wait_ready()
        cluster.wait_members()
        yield cluster
    finally:
        cluster.stop()


def editor(node, name, *scope):
    made = node.ctl("token", "create", "--role", "editor", *scope, name)
    assert made.returncode == 0, made.stderr
    return {"Authorization": f"Bearer {made.stdout.strip()}"}


@pytest.fixture(name="tenant")
def fixture_tenant(pair, unique):
    return editor(pair[0], unique, "-n", unique)


def apply(node, *objects, user=None):
    """Returns the warnings by kind."""
    items = node.api.apply(documents(*objects), headers=user).json()["items"]
    return {item["kind"]: " ".join(item.get("warnings", [])) for item in items}


def site(name, *addresses, **spec):
    return backend("b", *addresses, namespace=name), route("r", f"{name}.test", "b", namespace=name, **spec)


def policy(kind, name, **spec):
    return {"kind": kind, "metadata": {"name": name}, "spec": {"endpointPolicy": spec}}


def responds(node, name, status, path="/"):
    until(lambda: node.get(f"{name}.test", path).status == status, f"{name}.test responds with {status}")


def warns(node, name, text):
    until(lambda: text in " ".join(node.api.get("backends", "b", name)["status"].get("warnings", [])),
          f"the Backend warns: {text}")


def is_closed(host, port):
    with socket.create_connection((host, port), timeout=10 * SLOW) as sock:
        try:
            return sock.recv(1) == b""
        except ConnectionResetError:
            return True


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost", "[::ffff:127.0.0.1]"])
def test_a_tenant_cannot_publish_the_admin_api(pair, unique, tenant, host):
    apply(pair[0], *site(unique, f"{host}:{pair[0].admin_port}", rewrite={"host": "localhost"}), user=tenant)
    for node in pair:
        warns(node, unique, "admin API and is denied")
        assert node.get(f"{unique}.test", "/v1/export").status in (502, 503)  # 502: localhost is [::1] too


def test_wildcard_listeners_and_node_ports_are_denied(pair, unique, tenant):
    for address, name in ((f"127.0.0.9:{pair[0].https_port}", "HTTPS listener"),
                          (pair[1].gossip_address, "node-to-node port")):
        apply(pair[0], *site(unique, address), user=tenant)
        warns(pair[0], unique, f"{name} and is denied")


def test_a_probe_cannot_call_the_admin_api(pair, unique, tenant, make_origin):
    node, origin = pair[0], make_origin("app")
    apply(node, route(unique, f"other.{unique}.test", "none"))
    check = {"type": "Http", "method": "DELETE", "path": node.api.path("routes", unique), "port": node.admin_port}
    warnings = apply(node, backend("b", origin.address, namespace=unique, healthCheck=check), site(unique)[1],
                     user=tenant)
    assert "(healthCheck.port)" in warnings["Backend"]
    assert node.api.metric("skein_health_targets") == 0
    assert node.api.get("routes", unique)


def test_an_admin_may_publish_the_api_but_an_editor_may_not(pair, unique):
    node, user = pair[0], editor(pair[0], unique)
    objects = site(unique, f"127.0.0.1:{node.admin_port}", rewrite={"host": "localhost"})
    assert "refuses requests that have passed a route" in apply(node, *objects)["Route"]
    assert "denied" not in apply(node, *objects, user=user)["Backend"]  # nothing has changed
    responds(node, unique, 200, "/healthz")
    objects[0]["metadata"]["writtenBy"] = "Admin"
    objects[0]["spec"]["balance"] = "LeastConn"
    apply(node, objects[0], policy("Namespace", unique, clusterListeners="Allow"), user=user)
    responds(node, unique, 503, "/healthz")
    apply(node, objects[0])
    responds(node, unique, 200, "/healthz")
    apply(node, policy("Namespace", unique, clusterListeners="Deny"))
    responds(node, unique, 503, "/healthz")


def test_a_tenant_needs_permission_to_reach_other_routes(pair, unique, tenant, make_origin):
    node, origin, port = pair[0], make_origin("private"), free_port()
    private = f"private.{unique}.test"
    apply(node, backend(unique, origin.address), route(unique, private, unique, allowFrom=["127.0.0.1"]),
          tcp_route(unique, port, unique))
    addresses = [text for one in pair for text in (f"127.0.0.1:{one.http_port}", f"{one.tcp_host}:{port}")]
    apply(node, *site(unique, *addresses, rewrite={"host": private}), user=tenant)
    warns(node, unique, "4 addresses are denied")
    responds(node, unique, 503)
    grant = policy("Namespace", unique, clusterListeners="Allow")
    node.api.apply(documents(grant), headers=tenant, expect=403)
    apply(node, grant)
    responds(node, unique, 200)


def test_a_tcp_route_that_cannot_open_does_not_deny_the_server_on_its_port(pair, unique, tenant):
    with socket.create_server((pair[0].tcp_host, free_port())) as server:
        host, port = server.getsockname()
        apply(pair[0], tcp_route(unique, port, "none"))
        apply(pair[0], *site(unique, f"{host}:{port}"), user=tenant)
        until(lambda: all(node.api.get("backends", "b", unique)["status"]["ready"] == 1 for node in pair),
              "the endpoint is ready on both nodes")


def test_the_writer_survives_export_and_restart(make_cluster):
    node = make_cluster(1).start()[0]
    user, address = editor(node, "shop", "-n", "shop"), f"127.0.0.1:{node.admin_port}"
    apply(node, *site("shop", rewrite={"host": "localhost"}))
    apply(node, *site("shop", address, rewrite={"host": "localhost"}), user=user)  # writes only the Endpoint
    export = node.api.call("GET", "/v1/export", expect=200).text
    node.api.delete("backends", "b", "shop")
    node.api.apply(export)
    node.end()
    node.start().wait_ready()
    assert node.get("shop.test", "/v1/export").status == 503
    warns(node, "shop", "admin API and is denied")


def test_cidr_lists_of_settings_and_namespace_both_apply(make_cluster, make_origin):
    node, origin, port = make_cluster(1).start()[0], make_origin("app"), free_port()
    apply(node, *site("shop", origin.address), *site("bank", origin.address.replace("127.0.0.1", "localhost")),
          tcp_route("t", port, "b", namespace="shop"))
    responds(node, "shop", 200)
    apply(node, policy("Namespace", "shop", allow=["127.0.0.2"]))
    responds(node, "shop", 503)
    responds(node, "bank", 200)
    assert is_closed(node.tcp_host, port)
    reason = "not in endpointPolicy.allow of its Namespace"
    assert reason in node.api.get("endpoints", f"b/{origin.address}", "shop")["status"]["message"]
    explained = node.api.call("POST", "/v1/explain", {"host": "shop.test"}, expect=200).text
    assert reason in explained and "503: no endpoint" in explained
    apply(node, policy("Namespace", "shop", allow=["127.0.0.0/8"]),
          policy("Settings", "default", deny=["127.0.0.1", "::1"]))
    for name in ("shop", "bank"):
        warns(node, name, "endpointPolicy.deny of Settings")
        responds(node, name, 503)
    apply(node, policy("Settings", "default"))
    responds(node, "shop", 200)
    for kind in ("Namespace", "Settings"):
        refusal = node.api.apply(documents(policy(kind, "default", deny=["127.0.0.0/33"])), expect=422)
        assert "spec.endpointPolicy.deny" in refusal.text


@pytest.mark.parametrize("spec", [
    {}, {"forwarded": "Never"}, {"forwarded": "Replace"},
    {"headers": {"request": [{"name": name, "action": "Delete"} for name in ("Skein-Hops", "X-Forwarded-For")]}},
], ids=["append", "never", "replace", "edited"])
def test_an_http_loop_through_two_nodes_ends_with_508(pair, unique, spec):
    looping = backend("b", *(f"127.0.0.1:{node.http_port}" for node in pair), namespace=unique,
                      balance="RoundRobin", limits={"connectionsPerEndpoint": 12, "queue": 0})
    apply(pair[0], looping, site(unique, **spec)[1])
    responds(pair[0], unique, 508)


def test_a_tcp_chain_works_until_it_becomes_a_loop(pair, unique, make_origin):
    node, first, second = pair[0], free_port(), free_port()
    apply(node, *site(unique, make_origin("app").address),
          backend("first", f"{pair[1].tcp_host}:{second}", namespace=unique),
          backend("second", f"127.0.0.1:{node.http_port}", namespace=unique),
          tcp_route("first", first, "first", namespace=unique), tcp_route("second", second, "second", namespace=unique))

    def serves():
        return request(first, "GET", "/", headers={"Host": f"{unique}.test"}, host=node.tcp_host).status == 200

    until(serves, "the chain serves")
    loop = backend("second", f"{node.tcp_host}:{first}", namespace=unique)
    until(lambda: "would loop" in node.api.apply(loop, "?dryRun").text, "the node knows the listeners of its peer")
    assert "would loop" in apply(node, loop)["Backend"]
    assert is_closed(node.tcp_host, first)
    apply(node, backend("second", f"127.0.0.1:{node.http_port}", namespace=unique))
    until(serves, "the chain serves again")


def test_a_passthrough_loop_is_denied(pair, unique):
    objects = site(unique, f"127.0.0.1:{pair[0].https_port}", tls={"termination": "Passthrough"})
    assert "Passthrough connections would loop" in apply(pair[0], *objects)["Route"]
    assert pair[0].api.get("backends", "b", unique)["status"]["ready"] == 0
