"""Faults of endpoints and routes become problems that name their cause once, and that end after the repair."""

import contextlib
import http.client
import itertools
import socket
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.api import backend, documents, route, tcp_route
from support.client import Load
from support.name_server import NameServer
from support.ports import free_port
from support.problems import await_no_problem, await_problem, problems, subject_of
from support.wait import SLOW, until

CHECK = {"type": "Http", "path": "/healthz", "interval": "100ms", "timeout": "30s", "rise": 1, "fall": 1}


def deploy(cluster, space, *addresses, backend_spec=None, **route_spec):
    """Returns the host of a new route."""
    cluster[0].api.apply(documents(backend("app", *addresses, namespace=space, **(backend_spec or {})),
                                   route("web", f"{space}.test", "app", namespace=space, **route_spec)))
    return f"{space}.test"


def status(node, host, source=1, path="/"):
    connection = http.client.HTTPConnection("127.0.0.1", node.http_port, 30 * SLOW, (f"127.0.0.{source}", 0))
    with contextlib.closing(connection):
        connection.request("GET", path, headers={"Host": host})
        return connection.getresponse().status


def listed(node, space):
    return sorted((one["code"], one["severity"], subject_of(one)) for one in problems(node)
                  if one["subject"].get("namespace") == space)


def await_listed(node, space, *expected, traffic=lambda: None):
    def is_exact():
        traffic()
        assert listed(node, space) == sorted(expected)
        return True

    until(is_exact, f"the problems are {expected}", 60, pause=0.1)


def troubled(node, kind, space):
    return [item["metadata"]["name"] for item in node.api.list(kind, f"?troubled=true&namespace={space}")]


def test_an_endpoint_without_a_check_is_dead_until_it_returns(shared, unique, make_origin):
    first, _, last = shared
    port = free_port()
    host = deploy(shared, unique, make_origin("good").address, f"127.0.0.1:{port}")
    failures = f'skein_endpoint_connect_failures_total{{backend="{unique}/app",endpoint="127.0.0.1:{port}"}}'
    until(lambda: status(first, host) == 200 and first.api.metrics()[failures], "one request has met the endpoint")
    subject = f"{unique}/127.0.0.1:{port}"
    problem = await_problem(last, "EndpointUnreachable", subject, "refuses connections", severity="Warning")
    assert problem["nodes"] == [first.name] and problem["subject"]["backend"] == "app" and problem["remedy"]
    until(lambda: last.api.get("backends", "app", unique)["status"]["ready"] == 1, "the status agrees")
    assert troubled(last, "backends", unique) == ["app"] and len(troubled(last, "endpoints", unique)) == 1
    assert last.api.metrics()['skein_problems{code="EndpointUnreachable",severity="Warning"}'] >= 1
    explained = last.api.call("POST", "/v1/explain", {"host": host}, expect=200).json()
    assert [one["id"] for one in explained["problemRecords"]] == [problem["id"]]
    states = {one["address"]: one["state"] for one in explained["backends"][0]["endpoints"]}
    assert states.pop(f"127.0.0.1:{port}") == "Failing" and list(states.values()) == ["Ready"]
    until(lambda: f"problem found: code=EndpointUnreachable severity=Warning kind=Endpoint id={subject}" in first.log(),
          "the log has it", 30)

    with socket.create_server(("127.0.0.1", port)) as back:  # no request follows
        back.settimeout(30 * SLOW)
        back.accept()[0].close()
        await_no_problem(last, "EndpointUnreachable", subject)
    until(lambda: not troubled(last, "backends", unique), "the Backend is well")


def test_one_dead_address_behind_many_routes_is_one_problem(shared, unique):
    node, dead, count = shared[0], f"127.0.0.1:{free_port()}", 40
    node.api.apply(documents(*(item for number in range(count) for item in (
        backend(f"b{number}", dead, namespace=unique),
        route(f"r{number}", f"r{number}.{unique}.test", f"b{number}", namespace=unique)))))
    assert {status(node, f"r{number}.{unique}.test") for number in range(count)} == {502}
    await_listed(shared[1], unique, ("EndpointUnreachable", "Critical", f"{unique}/{dead}"))
    until(lambda: len(troubled(shared[1], "routes", unique)) == count, "each route is troubled")


def test_a_dead_auth_service_is_the_cause_of_its_routes_failures(shared, unique, make_origin):
    dead = f"127.0.0.1:{free_port()}"
    shared[0].api.apply(documents(backend("auth", dead, namespace=unique)))
    host = deploy(shared, unique, make_origin("app").address, auth={"forward": {"backend": "auth"}})
    await_listed(shared[1], unique, ("EndpointUnreachable", "Critical", f"{unique}/{dead}"),
                 traffic=lambda: status(shared[0], host))


def test_an_endpoint_that_speaks_no_tls(shared, unique, make_origin):
    origin = make_origin("plain")
    host = deploy(shared, unique, origin.address, backend_spec={"tls": {"serverName": "app.test"}})
    assert status(shared[0], host) == 502
    await_problem(shared[1], "EndpointUnreachable", f"{unique}/{origin.address}", "TLS handshakes with it fail")
    deploy(shared, unique, origin.address)
    await_listed(shared[1], unique, traffic=lambda: status(shared[0], host))


def test_a_tcp_connection_that_stays_open_shows_the_dead_endpoint(shared, unique):
    node, port, dead = shared[0], free_port(), f"127.0.0.1:{free_port()}"
    with contextlib.ExitStack() as stack:
        good = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        node.api.apply(documents(
            backend("app", dead, f"127.0.0.1:{good.getsockname()[1]}", namespace=unique, balance="RoundRobin"),
            tcp_route("db", port, "app", namespace=unique)))
        for _ in range(6):
            stack.enter_context(until(lambda: socket.create_connection((node.tcp_host, port)), "the port opens"))
        await_problem(shared[1], "EndpointUnreachable", f"{unique}/{dead}", severity="Warning")


def test_health_checks_name_a_few_endpoints_and_sum_up_many(shared, unique, make_origin):
    sick = set()
    origins = [make_origin(str(number), status=lambda _, own=number: 500 if own in sick else 200)
               for number in range(5)]
    deploy(shared, unique, *(origin.address for origin in origins), backend_spec={"healthCheck": CHECK})
    sick.add(0)
    await_listed(shared[2], unique, ("EndpointDown", "Warning", f"{unique}/{origins[0].address}"))
    await_problem(shared[2], "EndpointDown", f"{unique}/{origins[0].address}", "500")
    sick.update(range(5))
    await_listed(shared[2], unique, ("BackendDegraded", "Critical", f"{unique}/app"))
    sick.clear()
    await_listed(shared[2], unique)


@pytest.mark.parametrize("balance, clients, severity", [("Random", 8, "Warning"), ("RoundRobin", 2, "Notice")])
def test_a_slow_endpoint(shared, unique, make_origin, balance, clients, severity):
    slow, sources = make_origin("slow", delay=1.1), itertools.count()
    host = deploy(shared, unique, make_origin("a").address, make_origin("b").address, slow.address,
                  backend_spec={"balance": balance})
    with Load([shared[0].http_port], host, clients=clients, pause=0.05):
        await_problem(shared[1], "EndpointSlow", f"{unique}/{slow.address}", "take more than", severity=severity)
        if severity == "Notice":  # one client could time its slow pages for that endpoint's turns
            await_listed(shared[1], unique, ("EndpointSlow", "Warning", f"{unique}/{slow.address}"),
                         traffic=lambda: [status(shared[0], host, next(sources) % 20 + 2) for _ in range(3)])
        slow.delay = 0
        await_no_problem(shared[1], "EndpointSlow", f"{unique}/{slow.address}")


@pytest.mark.parametrize("balance", ["Random", "RoundRobin"])
def test_a_client_that_alternates_pages_gets_no_endpoint_blamed(shared, unique, make_origin, balance):
    origins = [make_origin(name, status=lambda path: 500 if path == "/bug" else 200) for name in "ab"]
    host = deploy(shared, unique, *(origin.address for origin in origins), backend_spec={"balance": balance})
    connection = http.client.HTTPConnection("127.0.0.1", shared[0].http_port, 30 * SLOW)
    seen = []

    def alternate():
        for path in ("/", "/bug"):
            connection.request("GET", path, headers={"Host": host})
            connection.getresponse().read()
        seen.extend(severity for _, severity, _ in listed(shared[0], unique))
        return len(seen) >= 20

    with contextlib.closing(connection):
        until(alternate, "the failures have been listed for a while", 60, pause=0.4)
    assert set(seen) == {"Notice"}


@pytest.mark.parametrize("fault, code, words", [({"delay": 300}, "EndpointHanging", "it hangs"),
                                                ({"status": lambda _: 500}, "EndpointFailing", "status 500")],
                         ids=["hangs", "fails"])
def test_a_broken_endpoint_with_little_traffic(shared, unique, make_origin, fault, code, words):
    bad = make_origin("bad", **fault)
    host = deploy(shared, unique, make_origin("good").address, bad.address, timeouts={"server": "2s"})
    with Load([shared[0].http_port], host, clients=4, pause=0.3):
        await_listed(shared[1], unique, (code, "Warning", f"{unique}/{bad.address}"))
        await_problem(shared[1], code, f"{unique}/{bad.address}", words)
        bad.released.set()


def test_an_endpoint_hangs_if_its_clients_give_up_before_the_timeout(shared, unique, make_origin):
    node, bad = shared[0], make_origin("bad")
    host = deploy(shared, unique, make_origin("good").address, bad.address)
    until(lambda: status(node, host) and bad.count > 3, "the endpoint has worked", pause=0.01)
    bad.delay, waiting, seen = 300, [], []

    def request():
        """Each client leaves after 4.5 s. Returns whether the problem has been a warning for 30 requests."""
        client = socket.create_connection(("127.0.0.1", node.http_port))
        client.sendall(f"POST / HTTP/1.1\r\nHost: {host}\r\nContent-Length: 1\r\n\r\nx".encode())
        waiting.append((time.monotonic() + 4.5, client))
        while waiting[0][0] < time.monotonic():
            waiting.pop(0)[1].close()
        seen.extend(one for one in problems(node, subject=f"{unique}/{bad.address}")
                    if seen or one["severity"] == "Warning")
        return len(seen) >= 30

    try:
        until(request, "the endpoint has a lasting warning", 60, pause=0.1)
    finally:
        bad.released.set()
        for _, client in waiting:
            client.close()
    assert {(one["code"], one["severity"]) for one in seen} == {("EndpointHanging", "Warning")}
    assert f"`skeinctl drain endpoint app/{bad.address} -n {unique}`" in seen[0]["remedy"]


def test_a_failure_of_a_deleted_endpoint_is_no_problem(shared, unique, make_origin):
    node, old = shared[0], make_origin("old", delay=300, status=lambda _: 500)
    host = deploy(shared, unique, old.address)
    witness = deploy(shared, f"{unique}-w", old.address)
    with ThreadPoolExecutor() as pool:
        results = [pool.submit(status, node, name) for name in (host, witness)]
        until(lambda: old.count == 2, "the requests have arrived")
        deploy(shared, unique, make_origin("new").address)
        old.released.set()
        assert [result.result() for result in results] == [500, 500]
    await_problem(node, "EndpointFailing", f"{unique}-w/{old.address}")
    assert listed(node, unique) == [] and troubled(node, "backends", unique) == []


def test_a_failure_at_a_former_address_of_a_name_counts_unless_the_name_is_deleted(shared, unique, make_origin):
    node, old, port = shared[0], make_origin("old", delay=300, status=lambda _: 500), free_port()
    spec = {"nameservers": [f"127.0.0.9:{port}"], "resolveInterval": "1s"}

    def await_address(space, name, address):
        until(lambda: [one["address"] for one in node.api.list("endpoints", f"?namespace={space}")[0]["status"]
                       .get("addresses", [])] == [f"{address}:{old.port}"], f"{name} has the address {address}")

    with contextlib.closing(NameServer("127.0.0.9", port)) as server, ThreadPoolExecutor() as pool:
        server.serve("app.test", "127.0.0.1")
        server.serve("new.test", "127.0.0.2")
        spaces = moved, replaced = unique, f"{unique}-r"
        hosts = [deploy(shared, space, f"app.test:{old.port}", backend_spec=spec) for space in spaces]
        for space in spaces:
            await_address(space, "app.test", "127.0.0.1")
        results = [pool.submit(status, node, host) for host in hosts]
        until(lambda: old.count == 2, "the requests have arrived")
        server.serve("app.test", "127.0.0.2")
        deploy(shared, replaced, f"new.test:{old.port}", backend_spec=spec)
        await_address(moved, "app.test", "127.0.0.2")
        await_address(replaced, "new.test", "127.0.0.2")
        old.released.set()
        assert [result.result() for result in results] == [500, 500]
        await_problem(node, "EndpointFailing", f"{moved}/app.test:{old.port}")
        assert listed(node, replaced) == []


def test_errors_are_severe_only_if_several_clients_get_them(shared, unique, make_origin):
    origin = make_origin("app", status=lambda path: 500 if path == "/bug" else 200)
    host = deploy(shared, unique, origin.address)
    subject = f"{unique}/{origin.address}"
    await_listed(shared[2], unique, ("EndpointFailing", "Notice", subject),
                 traffic=lambda: [status(node, host, path="/bug") for node in shared])
    # No node sees five clients by itself.
    await_listed(shared[2], unique, ("EndpointFailing", "Critical", subject),
                 traffic=lambda: [status(shared[source % 3], host, source, "/bug") for source in range(2, 7)])
    await_problem(shared[2], "EndpointFailing", subject, "all traffic of Route web is failing: status 500")
    await_listed(shared[2], unique, traffic=lambda: [status(node, host) for node in shared])


def test_requests_for_a_missing_backend(shared, unique):
    shared[0].api.apply(documents(route("web", f"{unique}.test", "absent", namespace=unique)))
    await_listed(shared[2], unique, ("TrafficFailing", "Critical", f"{unique}/absent"),
                 traffic=lambda: [status(shared[0], f"{unique}.test", source) for source in range(1, 6)])
    await_problem(shared[2], "TrafficFailing", f"{unique}/absent", "the Backend does not exist")


@pytest.mark.parametrize("was_serving, severity", [(True, "Critical"), (False, "Notice")])
def test_lost_endpoints(shared, unique, make_origin, was_serving, severity):
    """One client raises an alert only for a route that was in use."""
    host = deploy(shared, unique, make_origin("app").address)
    if was_serving:
        assert status(shared[0], host) == 200
    deploy(shared, unique)
    until(lambda: status(shared[0], host) == 503 and severity in [one[1] for one in listed(shared[2], unique)
                                                                  if one[0] == "TrafficFailing"],
          f"the outage is listed as {severity}", 60, pause=0.1)


@pytest.mark.parametrize("refusal, code, words", [(429, "RequestsRefused", "429 (rate_limited)"),
                                                  (503, "TrafficFailing", "all traffic")], ids=["429", "503"])
def test_refusals_stay_a_notice(shared, unique, make_origin, refusal, code, words):
    host = deploy(shared, unique, make_origin("app").address,
                  rateLimits=[{"requests": 1, "window": "1h", "status": refusal}])
    until(lambda: [status(shared[0], host, source) for source in range(1, 11)]
          and any(words in one["message"] for one in problems(shared[1], code, f"{unique}/web")), code, 60, pause=0.1)
    assert listed(shared[1], unique) == [(code, "Notice", f"{unique}/web")]
    assert troubled(shared[1], "routes", unique) == ["web"]


def test_failing_clients_of_non_tls_are_a_problem_of_its_backend(shared, unique):
    node, port = shared[0], free_port()
    listener = {"kind": "Listener", "metadata": {"name": unique},
                "spec": {"protocol": "Https", "port": port, "nonTls": {"namespace": unique, "backend": "app"}}}
    node.api.apply(documents(backend("app", namespace=unique), listener))

    def connect():
        with socket.create_connection((node.tcp_host, port), 30 * SLOW) as client, contextlib.suppress(ConnectionError):
            client.sendall(b"SSH-2.0-client\r\n")
            client.recv(1)

    try:
        until(lambda: connect() or any(f"nonTls on listener:{unique} is failing" in one["message"]
                                       for one in problems(node)), "the problem names the Listener", 60, pause=0.1)
    finally:
        node.api.delete("listeners", unique)


def test_a_dead_address_beside_a_name(shared, unique, make_origin):
    """A failed connect prompts a lookup, which an endpoint without a name must be spared."""
    dead = f"127.0.0.1:{free_port()}"
    host = deploy(shared, unique, f"localhost:{make_origin('good').port}", dead)
    until(lambda: status(shared[0], host) == 200
          and ("EndpointUnreachable", "Warning", f"{unique}/{dead}") in listed(shared[0], unique),
          "the dead address is a problem", 60, pause=0.1)
