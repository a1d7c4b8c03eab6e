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
from support.pki import Pki
from support.ports import free_port
from support.problems import await_problem, problems, subject_of
from support.wait import until

ROUND_S = 10


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """The first node owns all routes without labels, and the second forwards to it. No Shard selects `parked`."""
    made = Cluster(tmp_path_factory.mktemp("outages"), 2, workers=1).start()
    apply(made, {"kind": "Node", "metadata": {"name": made[0].name}, "spec": {"labels": {"edge": "yes"}}},
          {"kind": "Shard", "metadata": {"name": "all"},
           "spec": {"nodeSelector": "edge", "routeSelector": "!internal,!parked"}},
          {"kind": "Shard", "metadata": {"name": "internal"},
           "spec": {"nodeSelector": "!edge", "routeSelector": "internal", "mode": "Refuse"}})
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
    until(lambda: "own request succeeds, so no alert" in "".join(fail()) and len(probes(*origins)) >= 6,
          "two rounds have passed", 60, pause=0.25)
    assert len(probes(*origins)) <= 3 * (1 + (time.monotonic() - began) // ROUND_S)
    assert set(probes(*origins)) == {("GET", "/")} and set(probes(checked)) <= {("GET", "/healthz")}
    assert not incidents(node, subject) and not receiver.got("chat")


def test_a_client_cannot_choose_the_path_and_protected_paths_are_never_requested(cluster, receiver, unique,
                                                                                 make_origin, tmp_path):
    """Each case has the Routes of one Backend, the path that fails, and the path that the node requests.

    A final space tells two Routes with one path apart.
    """
    closed, local = {"allowFrom": ["192.0.2.1"]}, {"allowFrom": ["127.0.0.0/8"]}
    refusal = {"to": [], "respond": {"status": 403}}
    conditions = [{"name": f"X-{i}", "type": "Present"} for i in range(16)]
    node, edge, side_port = cluster[0], {"termination": "Edge"}, free_port()
    with open(Pki(tmp_path).authority().cert, encoding="ascii") as file:
        mutual = {**edge, "clientAuth": {"policy": "Required", "ca": file.read()}}
    modern, side, both = {**edge, "profile": "Modern"}, {"listeners": ["side"]}, {"listeners": ["side", "http"]}
    idle = {"backend": "app", "weight": 0, "rewrite": {"replacePath": "/job"}}
    cases = {
        "refused": ({"/job": closed, "/shop": {}}, "/shop/bug", "/shop"),
        "quiet": ({"/hook": {}, "/ui": {}}, "/hook", "/ui"),
        "admitted": ({"/job": local}, "/job", "/"),
        "rewritten": ({"/": {**local, "rewrite": {"replacePath": "/job"}}}, "/", "/"),
        "method": ({"/job": {"match": {"methods": ["POST"]}}}, "/job", "/"),
        "no-get": ({"/job": {"denyMethods": ["get"]}}, "/job", "/"),
        "no-trace": ({"/ui": {"denyMethods": ["TRACE"], "listeners": ["http"]}}, "/ui/bug", "/ui"),
        "standby": ({"/": {"to": [{"backend": "old"}, {"backend": "app", "weight": 0}]}, "/ui": {}}, "/ui/bug", "/ui"),
        "inherited": ({"/job": {}}, "/job", "/"),
        "isolated": ({"/job": {}, "/shop": {}}, "/shop/bug", "/shop"),
        "exact": ({"/job": {}, "/job ": {**closed, "pathType": "Exact"}, "/shop": {}}, "/shop/bug", "/"),
        "priority": ({"/a/job": {}, "/a": {**closed, "priority": 1}, "/b/shop": {}}, "/b/shop/bug", "/"),
        "condition": ({"/job": {}, "/job ": {**closed, "match": {"methods": ["GET"]}}}, "/job/bug", "/"),
        "closed-regex": ({"/job": {}, "^/j..$": {**closed, "pathType": "Regex"}}, "/job/bug", "/"),
        "below": ({"/": closed, "/ui": {}, "/ui/job": closed, "/u": {**closed, "pathType": "Exact", "priority": 1}},
                  "/ui/bug", "/ui"),
        "canary": ({"/ui": {}, "/ui ": {"match": {"headers": [{"name": "X-New", "type": "Present"}]}}},
                   "/ui/bug", "/ui"),
        "blockers": ({"/ui": {}, r"/\.git(/.*)?": {**refusal, "pathType": "Regex"}, "/u": {**closed, "priority": 1},
                      "/": {**refusal, "priority": 9, "match": {"headers": [{"name": "User-Agent", "value": "bot"}]}}},
                     "/ui/bug", "/ui"),
        "answered": ({"/job": {}, "/job ": {"to": [], "respond": {"status": 200}, "pathType": "Exact"}},
                     "/job/bug", "/"),
        "decoded": ({"/%C3%A9/j": {}, "/\u00e9": {**closed, "pathForm": "Decoded", "priority": 1}, "/shop/basket": {}},
                    "/shop/basket", "/"),
        "crowded": ({"/ui": {}, **{f"/c{i}": {"match": {"headers": conditions}} for i in range(16)}}, "/ui/bug", "/"),
        "regex": ({"^/v": {"pathType": "Regex"}, "/shop": {}}, "/shop/bug", "/shop"),
        "other-host": ({"/": {"rewrite": {"host": "www.test"}}, "/ui": {"rewrite": {"host": "ui.test"}}},
                       "/ui/bug", "/ui"),
        "withheld": ({"/job": {"pathType": "Exact"}, "/job ": {}}, "/job/bug", "/"),
        "idle-last": ({"/ui": {"to": [{"backend": "app"}, idle]}}, "/ui/bug", "/ui"),
        "idle-first": ({"/ui": {"to": [idle, {"backend": "app"}]}}, "/ui/bug", "/ui"),
        "handshake": ({"/admin": {"tls": mutual}, "/job": {"tls": edge}, "/shop": {}}, "/shop/bug", "/"),
        "misdirected": ({"/oldest": {"tls": edge}, "/job": {"tls": modern}, "/shop": {}}, "/shop/bug", "/"),
        "same-policy": ({"/oldest": {"tls": modern}, "/ui": {"tls": modern}, "/shop": {}}, "/shop/bug", "/ui"),
        "no-https": ({"/job": {"tls": edge, "listeners": ["http"]}, "/shop": {}}, "/shop/bug", "/shop"),
        "side-only": ({"/shop": side, "/job": both, "/job ": {**closed, "pathType": "Exact"}}, "/shop/bug", "/"),
        "side-exact": ({"/job": both, "/job ": {**closed, "pathType": "Exact"}}, "/job/bug", "/"),
        "side-open": ({"/ui": both, "/j": side}, "/ui/bug", "/ui"),
        "slashes": ({"//job": {}, "/job": closed, "/shop/basket": {}}, "/shop/basket", "/"),
        "parameter": ({"/job;a": {}, "/job": closed, "/shop/basket": {}}, "/shop/basket", "/"),
        "full": ({"/ui": {}, **{f"/job{i}": {} for i in range(255)}}, "/ui/bug", "/ui"),
        "large": ({"/ui": {}, **{f"/job{i}": {} for i in range(256)}}, "/ui/bug", "/"),
    }
    origins = {name: make_origin(name, status=lambda path: 200 if path in ("/", "/shop", "/ui") else 500)
               for name in cases}
    apply(cluster, {"kind": "Policy", "metadata": {"name": "local", "namespace": f"{unique}-inherited"},
                    "spec": {"hosts": [f"{unique}-inherited.test"], "route": local}},
          {"kind": "Listener", "metadata": {"name": "side"}, "spec": {"port": side_port}})
    for name, (routes, _, _) in cases.items():
        space = f"{unique}-{name}"
        apply(cluster, backend("app", origins[name].address, namespace=space),
              *(route(f"r{i}", f"{space}.test", "app", namespace=space, path=path.strip(), **spec)
                for i, (path, spec) in enumerate(routes.items())))
    for space, label in (f"{unique}-isolated", "internal"), (f"{unique}-withheld", "parked"):
        node.api.put("routes", "r0", node.api.get("routes", "r0", space)["spec"], space, labels={label: "yes"})

    def fail():
        for name, (_, path, _) in cases.items():
            port, address = (side_port, node.tcp_host) if name.startswith("side-") else (node.http_port, "127.0.0.1")
            headers = {"Host": f"{unique}-{name}.test"}
            assert client.request(port, "POST", path, headers=headers, host=address).status == 500, name
        return all(map(probes, origins.values()))

    until(fail, "the node sends its own requests", 60, pause=0.25)
    assert {name: set(probes(origin)) for name, origin in origins.items()} == \
        {name: {("GET", path)} for name, (_, _, path) in cases.items()}
    assert {headers["Host"] for _, _, headers, _ in list(origins["other-host"].requests)} == {"ui.test"}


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
