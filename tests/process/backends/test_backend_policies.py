"""balance: First, stickiness by a header, and health checks per endpoint, through an owner and a non-owner."""

import contextlib
import json
import socket
import struct
import threading

import grpc
import pytest

from support import client, h2
from support.api import backend, documents, route, tcp_route
from support.checked import Checked
from support.h2_site import Endpoint, data, headers
from support.ports import free_port
from support.wait import SLOW, until

CHECK = {"type": "Http", "path": "/healthz", "interval": "100ms", "timeout": "30s", "rise": 1, "fall": 1}
STICKY = {"header": "X-Session"}
FIRST = {"protocol": "Http1", "balance": "First"}


@pytest.fixture(name="own")
def fixture_own():
    """Closes its argument after the test."""
    with contextlib.ExitStack() as stack:
        yield lambda thing: stack.enter_context(contextlib.closing(thing))


@pytest.fixture(name="servers")
def fixture_servers(own):
    """Three origins named a, b and c, whose addresses sort the other way round."""
    ports = sorted((free_port() for _ in range(3)), key=str, reverse=True)
    return [own(Checked(name, port)) for name, port in zip("abc", ports)]


def name_of(host):
    return host.split(".")[0]


def served_by(site, host):
    """The origins that respond through both nodes, over HTTP/1.1 and HTTP/2."""
    names = set()
    for node in (site.owner, site.front):
        names.update(node.get(host).text for _ in range(3))
        with contextlib.closing(h2.dial(node.http_port)) as peer:
            names.add(peer.ask(host=host)[2].decode())
    return names


def listed(node, host):
    return [item["address"] for item in node.api.get("backends", name_of(host))["spec"]["endpoints"]]


def explain(node, host, **question):
    return node.api.call("POST", "/v1/explain", {"host": host, **question}, expect=200).text


def health(site, host, address):
    return site.owner.api.get("endpoints", f"{name_of(host)}/{address}")["status"]


def connect(own, site, host):
    """Opens a keep-alive connection through a new TcpRoute on the non-owner."""
    port = free_port()
    site.apply(tcp_route(f"t{port}", port, name_of(host)))

    def dial():
        with contextlib.suppress(ConnectionRefusedError):
            return own(socket.create_connection((site.front.tcp_host, port), 10 * SLOW))
        return None

    return lambda: until(dial, "the port opens")


def origin_of(sock):
    sock.sendall(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n")
    response = b""
    while not response.partition(b"\r\n\r\n")[2]:
        part = sock.recv(4096)
        assert part
        response += part
    return response[-1:].decode()


def test_first_follows_the_order_of_the_list(site, servers):
    a, b, c = (server.address for server in servers)
    host = site.serve(b, a, c, **FIRST)
    api, name = site.front.api, name_of(host)
    assert served_by(site, host) == {"b"} and listed(site.front, host) == [b, a, c]
    assert f"balance First sends it to {b}" in explain(site.owner, host)
    assert f"balance First tries {b}" in explain(site.front, host)
    assert [item["address"] for item in json.loads(explain(site.front, host))["backends"][0]["endpoints"]] == [b, a, c]

    site.set_backend(host, a, c, b, **FIRST)
    assert served_by(site, host) == {"a"}
    api.write("PATCH", api.path("backends", name), {"spec": {"slowStart": "0s"}})
    api.put("backends", name, FIRST)
    api.put("endpoints", f"{name}/{a}", {"weight": 1})
    assert served_by(site, host) == {"a"} and listed(site.owner, host) == [a, c, b]

    export = api.call("GET", "/v1/export?namespace=default", expect=200).text
    assert "endpointOrder" not in export
    assert {item["action"] for item in api.apply(export).json()["items"]} == {"unchanged"}
    api.write("PATCH", api.path("backends", name), {"spec": {"endpointOrder": [c]}})
    assert served_by(site, host) == {"c"} and listed(site.owner, host) == [c, b, a]
    api.write("POST", f"/v1/rollback?kind=backends&namespace=default&name={name}")
    assert served_by(site, host) == {"a"} and listed(site.owner, host) == [a, c, b]


def test_first_fails_over_and_back_even_in_panic_mode(site, servers):
    a, b, c = servers
    endpoints = [{"address": c.address, "backup": True}, {"address": f"localhost:{a.port}"}, {"address": b.address}]
    host = site.serve(endpoints=endpoints, healthCheck=CHECK, panicPercent=100, **FIRST)
    until(lambda: served_by(site, host) == {"a"}, "the name is first")
    c.status = a.status = 503
    until(lambda: served_by(site, host) == {"b"}, "the second takes over")
    b.status, c.status = 503, 200
    until(lambda: served_by(site, host) == {"c"}, "the backup takes over")
    a.status = 200
    until(lambda: served_by(site, host) == {"a"}, "the first returns")


def test_first_retries_spills_and_queues(site, servers, own):
    addresses = [f"127.0.0.1:{free_port()}", *(server.address for server in servers[:2])]
    host = site.serve(*addresses, limits={"connectionsPerEndpoint": 2, "queueTimeout": "1m"}, **FIRST)
    dial, connections, names = connect(own, site, host), [], ""
    for _ in range(4):
        connections.append(dial())
        names += origin_of(connections[-1])
    assert names == "aabb"
    queued = dial()
    until(lambda: site.metric("queue_length", host) == 1, "the fifth waits")
    connections[3].close()
    assert origin_of(queued) == "b"


def test_a_sticky_header_binds_across_weights_and_drains(site, make_origin):
    origins = {name: make_origin(name) for name in "abc"}
    host = site.serve(origins["a"].address, origins["b"].address, protocol="Http1")
    name, cors = name_of(host), {"allowOrigins": ["https://app.test"], "allowHeaders": ["X-Other"]}

    def weigh(own_weight, other_weight):
        site.apply(backend("canary", origins["c"].address),
                   route(name, host, (name, own_weight), ("canary", other_weight), sticky=STICKY, cors=cors))

    weigh(1, 0)
    first = site.front.get(host, headers={"Origin": "https://app.test", "X-Session": "forged"})
    token, origin = first.headers["X-Session"], origins[first.text.strip()]
    assert "Set-Cookie" not in first.headers and first.headers["Cache-Control"] == "private"
    assert first.headers.get_all("Access-Control-Expose-Headers") == ["X-Session"]
    preflight = client.request(site.front.http_port, "OPTIONS", "/", headers={
        "Host": host, "Origin": "https://app.test", "Access-Control-Request-Method": "GET"})
    assert preflight.headers.get_all("Access-Control-Allow-Headers") == ["X-Other", "X-Session"]

    weigh(0, 1)
    site.owner.api.write("POST", f"/v1/namespaces/default/endpoints/{name}/{origin.address}/drain", {"force": True})
    for node in (site.owner, site.front):
        response = node.get(host, headers={"x-session": token})
        assert response.text == first.text and "X-Session" not in response.headers
        with contextlib.closing(h2.dial(node.http_port)) as peer:
            assert peer.ask(host=host, fields=[("x-session", token)])[2] == first.body
        assert node.get(host).text == "c\n"
    assert not any(key.lower() == "x-session" for request in origin.requests for key in request[2])
    explained = explain(site.owner, host, headers=[f"X-Session: {token}"])
    assert f"the sticky header binds it to {origin.address}" in explained

    site.owner.api.delete("endpoints", f"{name}/{origin.address}")
    moved = site.front.get(host, headers={"X-Session": token})
    assert moved.text == "c\n" and moved.headers["X-Session"] != token


def test_a_sticky_header_is_grpc_metadata(site, own):
    def serve(number):
        return own(Endpoint(lambda request: headers(request.stream, ("content-type", "application/grpc"),
                                                    ("x-session", "theirs"))
                            + data(request.stream, struct.pack(">BIB", 0, 1, number), end=False)
                            + headers(request.stream, ("grpc-status", "0"), status=None, end=True)))

    host = site.serve(serve(1).address, serve(2).address, policy={"sticky": STICKY})
    options = [("grpc.default_authority", host), ("grpc.enable_http_proxy", 0)]
    call = own(grpc.insecure_channel(f"127.0.0.1:{site.front.http_port}", options)).unary_unary("/t/Who")
    first, details = call.with_call(b"", timeout=10 * SLOW)
    token, = (item for item in details.initial_metadata() if item.key == "x-session")
    assert {call(b"", metadata=[token], timeout=10 * SLOW) for _ in range(4)} == {first}
    assert len({call(b"", timeout=10 * SLOW) for _ in range(4)}) == 2


@pytest.mark.long
def test_a_sticky_header_survives_a_key_rotation(site, servers):
    host = site.serve(*(server.address for server in servers), protocol="Http1", policy={"sticky": STICKY})
    first = site.front.get(host)
    site.owner.api.call("POST", "/v1/keys/rotate", expect=(200, 202))

    def renewed():
        response = site.front.get(host, headers={"X-Session": first.headers["X-Session"]})
        assert response.text == first.text
        return response.headers["X-Session"]

    token = until(renewed, "the token is replaced", 120)
    assert {site.front.get(host, headers={"X-Session": token}).text for _ in range(6)} == {first.text}


def test_hashing_on_a_header_needs_no_token(site, servers):
    host = site.serve(*(server.address for server in servers), protocol="Http1", balance="Hash",
                      hash={"on": "Header", "name": "X-User"})
    chosen = [{node.get(host, headers={"x-user": str(user)}).text for node in (site.owner, site.front) * 2}
              for user in range(20)]
    assert all(len(names) == 1 for names in chosen) and len(set.union(*chosen)) > 1


@pytest.mark.parametrize("sticky, field", [
    ({"header": "Cookie"}, "header"), ({"header": "Authorization"}, "header"), ({"header": "grpc-status"}, "header"),
    ({"header": "a b"}, "header"), ({"header": ""}, "header"), ({**STICKY, "cookie": "c"}, "cookie"),
    ({**STICKY, "maxAge": "1h"}, "maxAge")])
def test_invalid_sticky_headers_are_refused(site, sticky, field):
    spec = route("invalid", "invalid.test", "b", sticky=sticky)["spec"]
    assert f'"spec.sticky.{field}"' in site.owner.api.put("routes", "invalid", spec, expect=422).text


def test_each_endpoint_has_its_own_check(site, servers, own):
    """As with Patroni: each server has an agent on another port, and two Backends ask it different questions."""
    agents = [own(Checked()) for _ in servers]
    endpoints = [{"address": server.address, "healthCheck": {"port": agent.port}}
                 for server, agent in zip(servers, agents)]
    endpoints[2]["healthCheck"] |= {"path": "/healthz/c", "bodyPattern": "^ready$"}

    def serve(role):
        check = {**CHECK, "method": "OPTIONS", "bodyPattern": rf'"role":\s*"{role}"', "sharing": "Always"}
        return site.serve(endpoints=endpoints, protocol="Http1", healthCheck=check, panicPercent=0)

    def assign(*roles):
        for agent, role in zip(agents, roles):
            agent.body = json.dumps({"state": "running", "role": role})

    assign("primary", "replica", "replica")
    primary, replica = serve("primary"), serve("replica")
    until(lambda: (served_by(site, primary), served_by(site, replica)) == ({"a"}, {"b"}), "the roles")
    assert 'body does not match "^ready$"' in health(site, replica, servers[2].address)["message"]
    assign("replica", "primary")
    agents[2].body = "ready\n"
    until(lambda: (served_by(site, primary), served_by(site, replica)) == ({"b", "c"}, {"a", "c"}), "the new roles")
    assert {check[:2] for check in agents[2].checks} == {("OPTIONS", "/healthz/c")}
    assert not any(server.checks for server in servers)

    changed = {"healthCheck": {"bodyPattern": "well"}}
    site.owner.api.put("endpoints", f"{name_of(primary)}/{servers[0].address}", changed)
    until(lambda: health(site, primary, servers[0].address)["health"] == "Up", "the changed check runs")


def test_start_down_keeps_an_unchecked_endpoint_out(site, servers):
    a, b, _ = servers
    spec = {"protocol": "Http1", "panicPercent": 0, "healthCheck": {**CHECK, "timeout": "60s", "startDown": True}}
    host = site.serve(a.address, **spec)
    site.wait_available(host, 1)
    for state in ("Active", "Disabled"):
        checked = threading.Event()
        b.cut = lambda *_, checked=checked: not checked.wait(60)
        site.set_backend(host, endpoints=[{"address": a.address}, {"address": b.address, "state": state}], **spec)
        site.set_backend(host, a.address, b.address, **spec)
        assert served_by(site, host) == {"a"} and health(site, host, b.address)["health"] == "Unknown"
        assert "the only ready endpoint" in explain(site.owner, host)
        checked.set()
        until(lambda: served_by(site, host) == {"a", "b"}, "its probe has passed")


def test_the_drain_guard_knows_health_and_fallbacks(site, servers):
    def drain(host, server, expect):
        path = f"/v1/namespaces/default/endpoints/{name_of(host)}/{server.address}/drain"
        return site.owner.api.write("POST", path, None, expect=expect).text

    a, b, c = servers
    b.status = 503
    host = site.serve(a.address, b.address, protocol="Http1", healthCheck=CHECK)
    until(lambda: health(site, host, b.address)["health"] == "Down", "b is down")
    assert "only endpoints that are down" in drain(host, a, 409)
    site.set_backend("spare", c.address, protocol="Http1")
    site.apply(route(name_of(host), host, name_of(host), fallback={"backend": "spare"}))
    drain(host, a, 200)
    assert served_by(site, host) == {"c"}
    assert "Backend default/spare would have no usable endpoint" in drain("spare", c, 409)
    drain(host, b, 200)
    assert "traffic stops" in drain("spare", c, 409)


def test_a_slow_pattern_fails_its_own_check_only(site, servers):
    slow, fast, _ = servers
    slow.body = "a" * 65000
    hosts = [site.serve(server.address, protocol="Http1", healthCheck={**CHECK, "bodyPattern": pattern})
             for server, pattern in ((slow, "(?:a*+[bc])"), (fast, "is (well|fine)"))]
    until(lambda: "more than 10 ms" in health(site, hosts[0], slow.address).get("message", ""), "it is aborted")
    until(lambda: health(site, hosts[1], fast.address)["health"] == "Up", "the other is up")


def test_a_tenant_cannot_probe_the_clusters_listeners(site, servers, unique):
    made = site.owner.ctl("token", "create", "--role", "editor", "-n", unique, unique)
    endpoints = [{"address": servers[0].address, "healthCheck": {"port": site.owner.admin_port}}]
    manifest = documents(backend("b", namespace=unique, endpoints=endpoints, healthCheck=CHECK))
    result = site.owner.api.apply(manifest, headers={"Authorization": f"Bearer {made.stdout.strip()}"})
    assert "(healthCheck.port) is this cluster's admin API and is denied" in result.text


@pytest.mark.parametrize("close", [False, True])
def test_close_on_down_aborts_tcp_connections(site, servers, own, close):
    a, b, _ = servers
    host = site.serve(a.address, b.address, healthCheck={**CHECK, "closeOnDown": close}, **FIRST)
    dial = connect(own, site, host)
    old = dial()
    assert origin_of(old) == "a"
    a.status = 503
    until(lambda: origin_of(dial()) == "b", "new connections go to the second")
    if close:
        with pytest.raises(ConnectionResetError):
            old.recv(1)
    else:
        assert origin_of(old) == "a"


@pytest.mark.parametrize("protocol", ["Http1", "Http2"])
def test_close_on_down_aborts_requests(site, own, protocol):
    agent = own(Checked())
    silent = own(socket.create_server(("127.0.0.1", free_port())))
    streaming = own(Endpoint(lambda request: headers(request.stream)))
    address = streaming.address if protocol == "Http2" else f"127.0.0.1:{silent.getsockname()[1]}"
    host = site.serve(address, protocol=protocol, panicPercent=0, policy={"timeouts": {"server": "1h"}},
                      healthCheck={**CHECK, "port": agent.port, "closeOnDown": True})
    peer = own(h2.dial(site.front.http_port))
    stream = peer.open(host=host, method="POST")
    if protocol == "Http2":
        peer.until(lambda: stream.pairs)
    else:
        silent.settimeout(10 * SLOW)
        assert own(silent.accept()[0]).recv(4) == b"POST"
    agent.status = 503
    peer.until(lambda: stream.over)
    assert stream.reset is not None if protocol == "Http2" else stream.status == 502


def test_a_separate_endpoint_needs_a_check_to_override(site):
    api, override = site.owner.api, {"healthCheck": {"path": "/x"}}
    api.put("endpoints", "later/127.0.0.1:1", override)
    assert "healthCheck.path" in api.put("backends", "later", {"healthCheck": {"type": "Tcp"}}, expect=422).text
    api.put("backends", "later", {"healthCheck": {**CHECK, "method": "HEAD"}})
    refused = api.put("endpoints", "later/127.0.0.1:2", {"healthCheck": {"bodyPattern": "a"}}, expect=422)
    assert "spec.healthCheck.bodyPattern" in refused.text


def with_check(check, **spec):
    return {"endpoints": [{"address": "127.0.0.1:1", "healthCheck": check}], **spec}


@pytest.mark.parametrize("spec, field", [
    (with_check({"port": 1}), "endpoints[0].healthCheck"),
    (with_check({"port": 1}, healthCheck={"type": "None"}), "endpoints[0].healthCheck"),
    (with_check({"port": 65536}, healthCheck=CHECK), "endpoints[0].healthCheck.port"),
    (with_check({"path": "/a"}, healthCheck={"type": "Tcp"}), "endpoints[0].healthCheck.path"),
    (with_check({"path": "/a\r\nX: y"}, healthCheck=CHECK), "endpoints[0].healthCheck.path"),
    (with_check({"bodyPattern": "a"}, healthCheck={**CHECK, "method": "HEAD"}), "endpoints[0].healthCheck.bodyPattern"),
    ({"healthCheck": {**CHECK, "bodyPattern": "("}}, "healthCheck.bodyPattern"),
    ({"healthCheck": {**CHECK, "bodyPattern": "a" * 1025}}, "healthCheck.bodyPattern"),
    ({"healthCheck": {"type": "Grpc", "bodyPattern": "a"}}, "healthCheck.bodyPattern"),
    ({"healthCheck": {"type": "None", "closeOnDown": True}}, "healthCheck.closeOnDown"),
    ({"healthCheck": {"type": "None", "startDown": True}}, "healthCheck.startDown"),
    ({"balance": "First", "orderedBackups": True}, "orderedBackups"),
    ({"balance": "First", "endpoints": [{"address": f"127.0.0.1:{port}"} for port in range(1, 514)]}, "endpoints"),
    ({"balance": "First", "endpointOrder": ["no port"]}, "endpointOrder[0]"),
    ({"endpointOrder": ["127.0.0.1:1"]}, "endpointOrder"),
])
def test_invalid_backends_are_refused(site, spec, field):
    assert f'"spec.{field}"' in site.owner.api.put("backends", "invalid", spec, expect=422).text


def test_settings_cannot_make_first_the_default(site):
    assert "spec.balance" in site.owner.api.put("settings", "default", {"balance": "First"}, expect=422).text
