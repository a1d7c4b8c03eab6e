"""When all requests of a Route fail and its clients are few, the node's own request decides about the alert."""

import contextlib
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from support import client
from support.alerts import Receiver, await_incident, incidents, set_alerts
from support.api import apply, backend, route
from support.client import Load
from support.cluster import Cluster
from support.name_server import NameServer
from support.ports import free_port
from support.problems import await_problem, problems, subject_of
from support.wait import until

ROUND_S = 10


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """The first node owns all routes, and the second forwards to it."""
    made = Cluster(tmp_path_factory.mktemp("outages"), 2, workers=1).start()
    apply(made, {"kind": "Node", "metadata": {"name": made[0].name}, "spec": {"labels": {"edge": "yes"}}},
          {"kind": "Shard", "metadata": {"name": "all"}, "spec": {"nodeSelector": "edge"}})
    until(lambda: all(node.api.metric("skein_owner_members") == 2 for node in made), "the nodes agree", 30)
    yield made
    made.stop()


@pytest.fixture
def receiver(cluster):
    with Receiver() as made:
        set_alerts(cluster[0], made.webhook("chat"))
        yield made


def deploy(cluster, space, *origins, **spec):
    apply(cluster, backend("app", *(origin.address for origin in origins), namespace=space, **spec),
          route("web", f"{space}.test", "app", namespace=space))
    return f"{space}.test"


def probes(*origins):
    """The method and path of the node's own requests."""
    return [(method, path) for origin in origins for method, path, headers, _ in list(origin.requests)
            if headers.get("User-Agent", "").startswith("skein/")]


def states(receiver, subject):
    return [state for _, state in receiver.told("chat", subject)]


def test_one_client_cannot_page_and_without_a_webhook_nothing_is_sent(cluster, receiver, unique, make_origin):
    node, subject = cluster[0], f"{unique}/app"
    *origins, checked = [make_origin(name, status=lambda path: 500 if path == "/bug" else 200) for name in "abcdef"]
    check = {"type": "Http", "path": "/healthz", "interval": "1h"}
    hosts = deploy(cluster, unique, *origins), deploy(cluster, f"{unique}-c", checked, healthCheck=check)

    def fail():
        for host in hosts:
            client.request(node.http_port, "POST", "/bug", headers={"Host": host})
        listed = [one for one in problems(node) if subject_of(one).startswith(unique)]
        if any(one["severity"] != "Notice" for one in listed):
            pytest.fail(f"one client has caused {listed}")
        return [one["message"] for one in listed if subject_of(one) == subject]

    set_alerts(node)
    seen = []
    until(lambda: seen.extend(fail()) or len(seen) >= 12, "the notice has lasted", 60, pause=0.25)
    assert not probes(*origins)

    began = time.monotonic()
    set_alerts(node, receiver.webhook("chat"))
    until(lambda: "own GET / gets a status below 500" in "".join(fail()) and len(probes(*origins)) >= 6,
          "two rounds have passed", 60, pause=0.25)
    assert len(probes(*origins)) <= 3 * (1 + (time.monotonic() - began) // ROUND_S)
    assert set(probes(*origins)) == {("GET", "/")} and set(probes(checked)) <= {("GET", "/healthz")}
    assert not incidents(node, subject) and not receiver.got("chat")


def test_the_node_requests_only_the_root_with_the_host_of_the_failing_route(cluster, receiver, unique, make_origin):
    """Each case has the Routes of one Backend, and the path that fails. A final space tells equal paths apart."""
    closed, local = {"allowFrom": ["192.0.2.1"]}, {"allowFrom": ["127.0.0.0/8"]}
    idle = {"backend": "app", "weight": 0, "rewrite": {"host": "idle.test", "replacePath": "/job"}}
    used = {"backend": "app", "rewrite": {"host": "ui.test", "replacePrefix": "/job"}}
    cases = {
        "open": ({"/ui": {}}, "/ui/bug"),
        "refused": ({"/job": closed, "/shop": {}}, "/shop/bug"),
        "denied": ({"/job": {"denyFrom": ["0.0.0.0/0", "::/0"]}, "/shop": {}}, "/shop/bug"),
        "admitted": ({"/job": local}, "/job"),
        "rewritten": ({"/": {**local, "rewrite": {"replacePath": "/job"}}}, "/"),
        "plaintext": ({"/job": {"tls": {"termination": "None"}},
                       "/job ": {**closed, "pathType": "Exact", "listeners": ["http"]}}, "/job/bug"),
        "ui-second": ({"/": {"rewrite": {"host": "www.test"}}, "/ui": {"rewrite": {"host": "ui.test"}}}, "/ui/bug"),
        "ui-first": ({"/ui": {"to": [used, idle]}}, "/ui/bug"),
        "ui-last": ({"/ui": {"to": [idle, used]}}, "/ui/bug"),
    }
    origins = {name: make_origin(name, status=lambda path: 200 if path == "/" else 500) for name in cases}
    for name, (routes, _) in cases.items():
        space = f"{unique}-{name}"
        apply(cluster, backend("app", origins[name].address, namespace=space),
              *(route(f"r{i}", f"{space}.test", "app", namespace=space, path=path.strip(), **spec)
                for i, (path, spec) in enumerate(routes.items())))

    def fail():
        for name, (_, path) in cases.items():
            headers = {"Host": f"{unique}-{name}.test"}
            assert client.request(cluster[0].http_port, "POST", path, headers=headers).status == 500, name
        return all(map(probes, origins.values()))

    until(fail, "the node sends its own requests", 60, pause=0.25)
    assert {name: set(probes(origin)) for name, origin in origins.items()} == dict.fromkeys(cases, {("GET", "/")})
    for name, origin in origins.items():
        host = "ui.test" if name.startswith("ui-") else f"{unique}-{name}.test"
        assert {headers["Host"] for _, _, headers, _ in list(origin.requests)} == {host}, name


def test_a_health_check_reports_the_outage_of_an_application_below_a_prefix(cluster, receiver, unique, make_origin):
    origin = make_origin("app", status=lambda path: 500 if path.startswith("/wiki") else 404)
    node, subject = cluster[0], f"{unique}/{origin.address}"
    apply(cluster, backend("app", origin.address, namespace=unique),
          route("web", f"{unique}.test", "app", namespace=unique, path="/wiki"))

    def fail():
        client.request(node.http_port, "GET", "/wiki", headers={"Host": f"{unique}.test"})
        return [(one["severity"], one["message"]) for one in problems(node) if subject_of(one).startswith(unique)]

    until(lambda: any(severity == "Notice" and message.endswith("five clients or a health check")
                      for severity, message in fail()), "the problem names the remedy", 60, pause=0.25)
    apply(cluster, backend("app", origin.address, namespace=unique,
                           healthCheck={"type": "Http", "path": "/wiki", "interval": "1s"}))
    until(lambda: fail() and states(receiver, subject) == ["Open"], "the webhook has the outage", 60, pause=0.25)


def test_the_current_address_of_a_name_stands_in_for_a_former_one(cluster, receiver, unique, make_origin):
    node, old, port = cluster[0], make_origin("old", delay=300, status=lambda _: 500), free_port()
    with contextlib.closing(NameServer("127.0.0.9", port)) as server, ThreadPoolExecutor() as pool:
        def move_to(address):
            server.serve("app.test", address)
            until(lambda: [one["address"] for one in node.api.list("endpoints", f"?namespace={unique}")[0]["status"]
                           .get("addresses", [])] == [f"{address}:{old.port}"], f"the name has the address {address}")

        apply(cluster, route("web", f"{unique}.test", "app", namespace=unique),
              backend("app", f"app.test:{old.port}", namespace=unique, nameservers=[f"127.0.0.9:{port}"],
                      resolveInterval="1s"))
        move_to("127.0.0.1")
        result = pool.submit(client.request, node.http_port, "GET", "/", headers={"Host": f"{unique}.test"})
        until(lambda: old.count == 1, "the request has arrived")
        move_to("127.0.0.2")  # nothing listens there
        old.released.set()
        assert result.result().status == 500
        until(lambda: any("own request fails too" in one["message"] for one in problems(node)
                          if subject_of(one).startswith(unique)), "the outage is confirmed", 60, pause=0.25)


def test_an_outage_with_one_client_is_sent_and_resolved(cluster, receiver, unique, make_origin):
    """The client uses the node that is no owner. With passiveCheck, ejections are the only other problems."""
    sole, *pair = origins = [make_origin(name, status=lambda _: 500) for name in "abc"]
    hosts = deploy(cluster, unique, sole), deploy(cluster, f"{unique}-p", *pair, passiveCheck={})
    subjects = f"{unique}/{sole.address}", f"{unique}-p/app"
    port = cluster[1].http_port
    with Load([port], hosts[0], clients=1, pause=0.2), Load([port], hosts[1], clients=1, pause=0.2):
        for code, subject in zip(("EndpointFailing", "TrafficFailing"), subjects):
            await_problem(cluster[1], code, subject, "the node's own request fails too", severity="Critical",
                          nodes=[cluster[0].name])
            until(lambda own=subject: states(receiver, own) == ["Open"], "the webhook has the outage", 60)
        assert len(probes(sole)) >= 2
        for origin in origins:
            origin.status = lambda _: 200
        until(lambda: all(states(receiver, one) == ["Open", "Closed"] for one in subjects), "both are resolved", 90)


def test_an_incident_stays_open_when_the_other_endpoint_fails_too(cluster, receiver, unique, make_origin):
    first, second = make_origin("first", status=lambda _: 500), make_origin("second")
    host, subject = deploy(cluster, unique, first, second), f"{unique}/{first.address}"
    # The endpoint's problem pauses until 5 s have had only failures, and the confirmation takes longer than this.
    set_alerts(cluster[0], receiver.webhook("chat"), closeAfter="10s")
    with Load([cluster[0].http_port], host, clients=2, pause=0.1):
        await_incident(cluster[0], subject)
        second.status = first.status
        until(lambda: any(one["severity"] == "Critical" for one in incidents(cluster[0], f"{unique}/app")),
              "the outage is a critical incident", 90)
        assert [one["state"] for one in incidents(cluster[0], subject)] == ["Open"]
        first.status = second.status = lambda _: 200
        until(lambda: states(receiver, subject) == ["Open", "Closed"], "the repair ends the incident", 90)


@pytest.mark.scale
def test_eight_backends_are_probed_at_a_time_and_namespaces_take_turns(cluster, receiver, unique, make_origin):
    origin, arrivals = make_origin("app"), []

    def hang_for_probes(path):
        if path == "/":
            arrivals.append(time.monotonic())
            origin.released.wait(2 * ROUND_S)
        return 500

    def fail(*hosts):
        for host in hosts:
            client.request(cluster[0].http_port, "POST", "/bug", headers={"Host": host})
        return [headers["Host"] for _, path, headers, _ in list(origin.requests) if path == "/"]

    origin.status = hang_for_probes
    many = [f"{unique}-{number}.test" for number in range(64)]
    apply(cluster, *(backend(host, origin.address, namespace=unique) for host in many),
          *(route(host, host, host, namespace=unique) for host in many))
    other = deploy(cluster, f"{unique}-b", origin)
    probed = {}
    until(lambda: probed.update(dict.fromkeys(fail(*many))) or len(arrivals) > 8, "a second batch begins", 60, pause=1)
    assert arrivals[8] - arrivals[0] > 3, "a probe takes 5 s to time out"
    until(lambda: probed.update(dict.fromkeys(fail(*many, other))) or other in probed, "the other namespace is probed",
          90, pause=1)
    origin.released.set()
    assert list(probed).index(other) < len(many), "it has waited for all Backends of the first namespace"
