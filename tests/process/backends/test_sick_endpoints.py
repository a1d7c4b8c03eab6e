"""Debt, verdicts, panic mode, waitForEndpoint, backupOnlyWhenDown and the standing queue, through a non-owner."""

import contextlib
import http.client
import itertools
import socket
import ssl
import threading
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

import pytest

from support import h2
from support.api import backend, documents, route, tcp_route
from support.checked import Checked
from support.h2_site import Endpoint, headers
from support.origin import Origin
from support.pki import Pki, server_context
from support.ports import free_port
from support.problems import await_problem, problems
from support.proxy_driver import Script, Wire, dial, quiet_for
from support.wait import SLOW, until

CHECK = {"type": "Http", "path": "/healthz", "interval": "100ms", "timeout": "30s", "rise": 1, "fall": 1}
DEFAULT = {"protocol": "Http1", "balance": "Random"}
WAITING = {**DEFAULT, "waitForEndpoint": "5m"}


@pytest.fixture(name="own")
def fixture_own():
    """Closes its argument after the test."""
    with contextlib.ExitStack() as stack:
        yield lambda thing: stack.enter_context(contextlib.closing(thing))


def penalties(site, host):
    steps = site.api.call("POST", "/v1/explain", {"host": host}, expect=200).json()["steps"]
    return "\n".join(step for step in steps if step.startswith("penalty"))


def status(site, host, source="127.0.0.1"):
    connection = http.client.HTTPConnection("127.0.0.1", site.front.http_port, 10 * SLOW, (source, 0))
    with contextlib.closing(connection):
        connection.request("GET", "/", headers={"Host": host})
        return connection.getresponse().status


def send(wire, host, path="/", body=b""):
    wire.send(f"POST {path} HTTP/1.1\r\nHost: {host}\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body)
    return wire


def tcp_dialer(site, host):
    port = free_port()
    site.apply(tcp_route(f"t{port}", port, host.split(".")[0]))
    return lambda: Wire(until(lambda: socket.create_connection((site.front.tcp_host, port)), "the port opens"))


def wait_queued(site, host, count):
    until(lambda: site.metric("queue_length", host) == count, f"{count} requests wait")


def learn(site, host, request, words):
    """Sends requests until explain shows a penalty with these words."""
    until(lambda: [request() for _ in range(5)] and words in penalties(site, host), words, timeout=30, pause=0.01)


def await_code(site, request, code, address):
    """Sends requests until the non-owner lists the problem."""
    until(lambda: [request()] and problems(site.front, code, f"default/{address}"), code, 60, pause=0.02)


def verdict(node, host, address):
    path = node.api.path("endpoints", quote(f"{host.split('.')[0]}/{address}", safe=""))
    return node.api.call("GET", path, expect=200).json()["status"]["verdict"]


def gauge(site, address):
    lines = site.owner.api.call("GET", "/metrics", expect=200).text.splitlines()
    return [line.split('reason="')[1] for line in lines
            if line.startswith("skein_endpoint_verdict{") and f'"{address}"' in line]


def test_a_failing_endpoint_is_avoided_and_every_node_says_so(site, own):
    good, bad = own(Checked()), own(Checked("bad"))
    bad.traffic_status = 503
    host = site.serve(good.address, bad.address, **DEFAULT)
    learn(site, host, lambda: status(site, host), f"this node avoids {bad.address} of Backend default/")
    assert [status(site, host) for _ in range(40)].count(503) <= 10
    expected = {"reason": "Avoided", "message": "it fails", "node": site.owner.name}
    for node in (site.owner, site.front):
        until(lambda: status(site, host) and verdict(node, host, bad.address) == expected, "the verdict", pause=0.02)
        assert verdict(node, host, good.address)["reason"] == "Serving"
    explanation = site.front.api.call("POST", "/v1/explain", {"host": host}, expect=200).json()
    assert expected in [endpoint["verdict"] for endpoint in explanation["backends"][0]["endpoints"]]
    assert f"penalty: node {site.owner.name} avoids {bad.address} " in "\n".join(explanation["steps"])
    until(lambda: status(site, host) and gauge(site, bad.address) == ['avoided"} 1'], "the gauge", pause=0.02)
    assert gauge(site, good.address) == ['serving"} 1']
    await_code(site, lambda: status(site, host), "EndpointFailing", bad.address)
    bad.traffic_status = 200
    until(lambda: site.front.get(host).text == "bad", "it gets requests again", pause=0.02)
    until(lambda: status(site, host) and verdict(site.front, host, bad.address)["reason"] == "Serving", "the end",
          timeout=30)


def test_each_reason_reaches_the_status(site, own):
    servers = {name: own(Checked()) for name in ("Serving", "Ejected", "Down", "Backup", "Draining")}
    addresses = {name: server.address for name, server in servers.items()}
    addresses["ConnectFailed"] = f"[::1]:{free_port()}"
    servers["Ejected"].traffic_status = servers["Down"].status = 503
    extras = {"Backup": {"backup": True}, "Draining": {"weight": 0},
              "ConnectFailed": {"healthCheck": {"enabled": False}}}
    host = site.serve(endpoints=[{"address": address, **extras.get(name, {})} for name, address in addresses.items()],
                      healthCheck=CHECK, passiveCheck={"failures": 1, "on": ["Status"], "eject": "10m"}, **DEFAULT)

    def reasons(node):
        status(site, host)
        return {verdict(node, host, address)["reason"]: address for address in addresses.values()}

    for node in (site.owner, site.front):
        until(lambda: reasons(node) == addresses, f"{node.name} has every reason", timeout=30)
    assert gauge(site, addresses["ConnectFailed"]) == ['connect_failed"} 1']
    for reason, code, severity in (("Down", "EndpointDown", "Warning"), ("Ejected", "EndpointFailing", "Notice"),
                                   ("ConnectFailed", "EndpointUnreachable", "Warning")):
        await_problem(site.front, code, f"default/{addresses[reason]}", severity=severity, nodes=[site.owner.name])


def test_an_endpoint_that_only_redirects_takes_no_turns_from_a_busy_one(site, own):
    busy, wrong = own(Origin("busy", delay=300)), own(Checked())
    wrong.traffic_status = 307
    host = site.serve(busy.address, wrong.address, **DEFAULT)
    for count in range(1, 41):
        redirects = wrong.count
        wire = send(own(dial(site.owner.http_port)), host)
        until(lambda: busy.count + wrong.count == count, "the request arrives", pause=0.002)
        if wrong.count > redirects:
            assert wire.response()[0] == 307
    busy.released.set()
    assert 20 <= wrong.count <= 24


@pytest.mark.parametrize("response", ["200 OK\r\nContent-Length: 9", "429 Busy\r\nContent-Length: 1"])
@pytest.mark.parametrize("policy", [{}, {"cache": {"defaultTtl": "1m"}}], ids=["plain", "cached"])
def test_a_quick_broken_body_or_refusal_is_a_failure(site, own, response, policy):
    def respond(wire, _):
        wire.head()
        wire.send(f"HTTP/1.1 {response}\r\nConnection: close\r\n\r\nx")
        wire.close()

    def request():
        with contextlib.suppress(OSError, http.client.HTTPException):
            site.front.get(host, f"/{next(numbers)}")

    bad, numbers = own(Script(respond)), itertools.count()
    host = site.serve(own(Checked()).address, bad.address, policy=policy, **DEFAULT)
    learn(site, host, request, "because it fails")
    assert bad.address in penalties(site, host)


def test_a_hanging_endpoint_is_found_while_its_clients_wait_and_returns_with_its_responses(site, own):
    good, bad = own(Origin("good")), own(Origin("bad", delay=300))
    host = site.serve(good.address, bad.address, **DEFAULT)

    def request():
        count = good.count + bad.count
        send(own(dial(site.front.http_port)), host)
        until(lambda: good.count + bad.count > count, "the request arrives")
        quiet_for(0.02)

    learn(site, host, request, f"{bad.address} of Backend default/{host.split('.')[0]}, because it hangs")
    await_code(site, request, "EndpointHanging", bad.address)
    bad.released.set()
    until(lambda: site.front.get(host).text == "bad\n", "it gets requests again", pause=0.01)


@pytest.mark.parametrize("in_trailers, error", [(False, "14"), (True, "14"), (False, "8")])
def test_grpc_errors_count_as_failures(site, own, in_trailers, error):
    kind = ("content-type", "application/grpc")

    def server(code):
        def respond(request):
            if in_trailers:
                return headers(request.stream, kind) + headers(request.stream, code, status=None, end=True)
            return headers(request.stream, kind, code, end=True)

        return own(Endpoint(respond))

    good, bad = server(("grpc-status", "5")), server(("grpc-status", error))
    host = site.serve(good.address, bad.address, balance="Random")
    peer = own(h2.dial(site.front.http_port))
    learn(site, host, lambda: peer.ask("/a/b", "POST", bytes(5), host=host, fields=[kind]), "because it fails")
    assert bad.address in penalties(site, host)


def test_a_tcp_endpoint_that_closes_without_a_byte_is_avoided(site, own):
    def greeter(text):
        return own(Script(lambda wire, _: (wire.send(text), wire.close())))

    host = site.serve(greeter(b"x").address, greeter(b"").address, **DEFAULT)
    connect = tcp_dialer(site, host)

    def greeting():
        with contextlib.closing(connect()) as wire:
            return wire.sock.recv(1)

    learn(site, host, greeting, "because it fails")
    assert [greeting() for _ in range(40)].count(b"") <= 10


def test_panic_mode_uses_only_the_down_endpoints_that_serve(site, own):
    servers = [own(Checked(name)) for name in ("up", "serving", "failing")]
    servers[1].status = servers[2].status = servers[2].traffic_status = 503
    host = site.serve(*(server.address for server in servers), protocol="Http1", healthCheck=CHECK)
    site.wait_available(host, 1)
    assert {site.front.get(host).text for _ in range(30)} == {"up", "serving"}
    assert servers[2].count == 1 and "because it fails" in penalties(site, host)
    servers[2].status = servers[2].traffic_status = 200
    until(lambda: site.front.get(host).text == "failing", "the check brings it back")


@pytest.mark.parametrize("balance", ["Random", "RoundRobin"])
def test_panic_mode_relieves_a_busy_endpoint_only_with_those_that_succeed(site, own, balance):
    up, serving, standby = own(Checked()), own(Checked()), own(Checked())
    serving.status = standby.status = 503
    standby.traffic_status = 307
    busy = own(Origin("busy", delay=300))
    endpoints = [{"address": busy.address, "healthCheck": {"port": up.port}}, {"address": serving.address},
                 {"address": standby.address}]
    host = site.serve(endpoints=endpoints, protocol="Http1", healthCheck=CHECK, balance=balance)
    site.wait_available(host, 1)
    for count in range(1, 41):
        waiting = busy.count
        wire = send(own(dial(site.owner.http_port)), host)
        until(lambda: busy.count + serving.count + standby.count == count, "the request arrives", pause=0.002)
        assert busy.count > waiting or wire.response()
    busy.released.set()
    assert serving.count >= 8 and 1 <= standby.count <= 4, (busy.count, serving.count, standby.count)
    assert verdict(site.owner, host, standby.address)["message"] == "it fails"


def test_panic_mode_never_repeats_a_post(site, own):
    up, down = own(Checked()), own(Checked())
    down.status = down.traffic_status = 503
    host = site.serve(up.address, down.address, protocol="Http1", healthCheck=CHECK, panicPercent=100)
    site.wait_available(host, 1)
    statuses = [send(own(dial(site.front.http_port)), host).response()[0] for _ in range(10)]
    assert (statuses.count(503), down.count, up.count) == (1, 1, 9)


@pytest.mark.parametrize("spec", [{}, {"limits": {"requestsPerEndpoint": 2, "queueTimeout": "1ms"}}],
                         ids=["unlimited", "limited"])
def test_no_request_is_lost_while_the_only_endpoint_restarts(site, own, spec):
    port = free_port()
    host = site.serve(f"127.0.0.1:{port}", **WAITING, **spec)
    bodies = [b"%d" % i for i in range(150)]
    wires = [send(own(dial(site[i % 2].http_port)), host, body=body) for i, body in enumerate(bodies)]
    wires.append(send(own(tcp_dialer(site, host)()), host, body=b"tcp"))
    large = bytes(range(251)) * 8000
    with ThreadPoolExecutor() as pool:
        upload = pool.submit(send, own(dial(site.front.http_port)), host, body=large)
        until(lambda: site.metric("queue_length", host) == 152, "all wait")
        origin = own(Origin("a", port))
        for wire in (*wires, upload.result()):
            assert wire.response()[0] == 200
    assert sorted(request[3] for request in origin.requests) == sorted([*bodies, b"tcp", large])


def test_requests_wait_for_the_first_endpoint_of_an_empty_backend(site, own):
    host = site.serve(waitForEndpoint="5m")
    peer = own(h2.dial(site.front.http_port))
    stream = peer.open("/", "POST", end=False, host=host)
    peer.write(stream, b"body")
    wait_queued(site, host, 1)
    site.set_backend(host, own(Endpoint()).address, waitForEndpoint="5m")
    assert peer.answer(stream)[2] == b"body"


@pytest.mark.parametrize("protocol", ["Http1", "Http2"])
def test_attempts_of_a_held_upload_grant_no_window(site, own, protocol):
    origin, body = own(Origin("a")), bytes(6 << 20)
    host = site.serve(f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}", protocol=protocol, waitForEndpoint="5m")
    peer = own(h2.dial(site.owner.http_port))
    stream, sent = peer.open("/", "POST", host, [("content-length", str(len(body)))], end=False), 0
    for _ in range(25):
        before = site.metric("connect_errors_total", host)
        until(lambda: site.metric("connect_errors_total", host) != before, "another attempt fails")
        peer.ping()
        room = min(stream.window, peer.window)
        peer.write(stream, bytes(room), end=False)
        sent += room
    assert sent < 3 << 20
    if protocol == "Http2":
        origin = own(Endpoint(settings={h2.INITIAL_WINDOW: 1 << 30}))
    site.set_backend(host, origin.address, protocol=protocol, waitForEndpoint="5m")
    peer.write(stream, body[sent:])
    assert peer.answer(stream)[0] == 200
    assert (origin.requests[0].body if protocol == "Http2" else origin.requests[0][3]) == body


def test_a_post_that_was_read_does_not_wait_after_a_tls_alert(site, own, tmp_path):
    context, seen = server_context(Pki(str(tmp_path)).leaf("a.test")), []

    def read_and_alert(wire, _):
        incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        tls = context.wrap_bio(incoming, outgoing, True)
        while data := wire.sock.recv(65536):
            incoming.write(data)
            with contextlib.suppress(ssl.SSLError):
                seen.append(tls.read(65536))
                incoming.write(b"\x17\3\3\0\x20" + bytes(32))  # a record that cannot be decrypted
                tls.read(1)
            wire.send(outgoing.read())

    host = site.serve(own(Script(read_and_alert)).address, tls={"verify": "Skip"}, **WAITING)
    assert send(own(dial(site.owner.http_port)), host).response()[0] == 502
    assert sum(data.startswith(b"POST") for data in seen) == 1


@pytest.mark.parametrize("leaving", [0, 1])
def test_requests_wait_for_an_endpoint_that_is_down(site, own, leaving):
    server = own(Checked())
    server.status = 503
    host = site.serve(server.address, healthCheck=CHECK, panicPercent=0, limits={"queue": 2}, **WAITING)
    site.wait_available(host, 0)
    clients = []
    for count in (1, 2):
        clients.append(send(own(dial(site.front.http_port)), host))
        wait_queued(site, host, count)
    assert status(site, host) == 503
    clients.pop(leaving).reset()
    wait_queued(site, host, 1)
    server.status = 200
    assert clients[0].response()[0] == 200


def test_the_wait_has_a_limit_and_a_fallback_comes_first(site, own):
    address = f"127.0.0.1:{free_port()}"
    host = site.serve(address, waitForEndpoint="200ms", **DEFAULT)
    assert status(site, host) == 502
    assert site.metric("queue_timeouts_total", host) == 1
    site.apply(backend("spare", own(Checked("spare")).address))
    assert site.front.get(site.serve(address, policy={"fallback": {"backend": "spare"}}, **WAITING)).text == "spare"


def test_a_backup_serves_only_after_a_verdict(site, own):
    monitor, spare = own(Checked()), own(Checked("spare"))
    endpoints = [{"address": f"127.0.0.1:{free_port()}", "healthCheck": {"port": monitor.port}},
                 {"address": spare.address, "backup": True}]
    probed = threading.Event()
    monitor.cut = lambda *_: not probed.wait(60)
    host = site.serve(endpoints=endpoints, healthCheck={**CHECK, "startDown": True}, backupOnlyWhenDown=True, **DEFAULT)
    site.wait_available(host, 1)
    assert status(site, host) == 503
    probed.set()
    site.wait_available(host, 2)
    assert [status(site, host) for _ in range(3)] == [502] * 3
    monitor.status = 503
    until(lambda: site.front.get(host).text == "spare", "the backup serves")


@pytest.mark.parametrize("over_tcp", [False, True])
def test_a_new_request_overtakes_a_queue_whose_clients_leave(site, own, over_tcp):
    def overtakes():
        """A stall of the machine can make the new request too old."""
        origin = own(Origin("a"))
        host = site.serve(origin.address, limits={"requestsPerEndpoint": 1, "queueTimeout": "5m"}, **DEFAULT)
        connect = tcp_dialer(site, host) if over_tcp else lambda: dial(site.owner.http_port)
        assert status(site, host) == 200  # the counters appear with the first response
        origin.delay = 300
        origin.requests.clear()
        wires = [send(own(dial(site.owner.http_port)), host)]
        until(lambda: origin.requests, "the slot is taken")
        leaving = [send(connect(), host) for _ in range(8)]
        wires.append(send(own(dial(site.owner.http_port)), host))
        wait_queued(site, host, 9)
        quiet_for(1.2)
        for wire in leaving:
            wire.close()
        wires.append(send(own(dial(site.owner.http_port)), host, "/new"))
        until(lambda: site.metric("queued_total", host) == 10, "the new request waits")
        origin.released.set()
        assert [wire.response()[0] for wire in wires] == [200] * 3
        return origin.requests[1][1] == "/new"

    until(overtakes, "the new request goes first", timeout=40)


def test_a_non_owner_allows_for_a_wait_that_is_added_later(make_site, own):
    site, host = make_site(), "late.test"
    site.apply(backend("late"), route("late", host, "late"))
    site.api.put("settings", "default", {"timeouts": {"connect": "500ms", "queue": "1ms", "server": "1ms"}})
    site.apply(backend("late", waitForEndpoint="7s"))
    assert send(own(dial(site.front.http_port, 30)), host).response()[0] == 503  # the hop would give 504


@pytest.mark.parametrize("spec, words", [
    ({"backupOnlyWhenDown": True}, "requires a healthCheck"),
    ({"waitForEndpoint": "1s", "protocol": "Udp"}, "protocol Udp"),
    ({"waitForEndpoint": "1s", "limits": {"queue": 0}}, "limits.queue"),
])
def test_options_without_an_effect_are_refused(site, spec, words):
    assert words in site.api.call("POST", "/v1/apply", documents(backend("refused", **spec)), expect=422).text
