"""Forwarded traffic when a node vanishes without closing its connections, in the namespaces of tests/net.

n1 owns nothing. n2 is the only owner of solo.test, and shares all other routes with the remaining nodes.
"""

import contextlib
import itertools
import signal
import socket
import ssl
import time

import pytest

from net.lab import GOSSIP_PORT, Lab, permitted
from support import h2, netns
from support.api import ACK_SECONDS, backend, route, tcp_route
from support.cluster import BIN
from support.problems import await_no_problem, await_problem
from support.proxy_driver import OK, Script, Wire, get
from support.wait import SLOW, until

TCP_PORT = 5432
UPGRADE = "Connection: Upgrade\r\nUpgrade: websocket\r\n"
SWITCHED = f"HTTP/1.1 101 Switching Protocols\r\n{UPGRADE}\r\n".encode()
CLOSING = b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"
STARTED = b"HTTP/1.1 200 OK\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n"


class ForwardingLab:
    """The origin withholds its responses to /hold/... if the request comes through n2."""

    def __init__(self, lab):
        self.lab = lab
        self.front, self.owner = lab.nodes[:2]
        self.seen = {}  # path: the nodes that it came through
        self.held = {}  # path: the origin's connection
        self.numbers = itertools.count()
        self.sockets = []
        self.origin = Script(self.respond, port=8001, host="10.77.0.254")

    def respond(self, wire, _):
        peer = wire.sock.getpeername()[0]
        while True:
            line, fields, _ = wire.head()
            wire.body(fields)
            path = line.split()[1]
            if path.startswith("/hold/") and peer == self.owner.address:
                wire.send(SWITCHED if "upgrade" in fields else STARTED if "/stream" in path else b"")
                self.held[path] = wire
                self.seen.setdefault(path, []).append(peer)
                wire.sock.settimeout(None)
                with contextlib.suppress(ConnectionError):
                    wire.rest()
                del self.held[path]
                return
            self.seen.setdefault(path, []).append(peer)
            wire.send(OK)

    def apply(self, *objects):
        for item in objects:
            status, body = self.front.call("POST", f"/v1/apply?ack=all&ackTimeout={ACK_SECONDS}s", item,
                                           timeout=ACK_SECONDS + 20 * SLOW)
            assert status == 200, body

    def configure(self, settings):
        self.apply({"kind": "Settings", "metadata": {"name": "default"}, "spec": settings})
        for node in self.lab.nodes[1:]:
            labels = {"pool": "yes", "name": node.name}
            self.apply({"kind": "Node", "metadata": {"name": node.name}, "spec": {"labels": labels}})
        for name, routes, nodes in (("pool", "!solo", "pool=yes"), ("solo", "solo", "name=n2")):
            self.apply({"kind": "Shard", "metadata": {"name": name},
                        "spec": {"routeSelector": routes, "nodeSelector": nodes}})
        count = f"skein_owner_members {len(self.lab.nodes)}\n".encode()
        until(lambda: all(count in node.call("GET", "/metrics")[1] for node in self.lab.nodes), "all nodes count")
        solo = route("solo", "solo.test", "held")
        solo["metadata"]["labels"] = {"solo": "yes"}
        self.apply(backend("held", self.origin.address), route("plain", "a.test", "held"), solo,
                   route("tls", "tls.test", "held", tls={"termination": "Edge"}), tcp_route("tcp", TCP_PORT, "held"))
        for node in self.lab.nodes[1:]:
            until(lambda node=node: get(self.dial("tls", node), host="tls.test")[0] == 200, "it has a certificate")

    def dial(self, kind="get", node=None):
        port = {"tls": 443, "tcp": TCP_PORT}.get(kind, 80)
        sock = socket.create_connection(((node or self.front).address, port), 10 * SLOW)
        if kind == "tls":
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
            sock = context.wrap_socket(sock, server_hostname="tls.test")
        self.sockets.append(sock)
        return h2.Peer(sock) if kind == "h2" else Wire(sock)

    def hold(self, kind):
        """Returns the path and the client of a request that waits at the origin and has passed n1 and n2."""
        host = {"tls": "tls.test", "solo": "solo.test"}.get(kind, "a.test")
        # While n2 holds a request and the other owners are idle, it gets only one in owners ** 2.
        owners = len(self.lab.nodes) - 1
        for number in itertools.islice(self.numbers, 50 * owners ** 2):
            path, client = f"/hold/{kind}/{number}", self.dial(kind)
            if kind == "h2":
                client = (client, client.open(path))
            elif kind == "post":
                client.send(f"POST {path} HTTP/1.1\r\nHost: {host}\r\nContent-Length: 1\r\n\r\nx")
            else:
                client.send(f"GET {path} HTTP/1.1\r\nHost: {host}\r\n{UPGRADE if kind == 'ws' else ''}\r\n")
            if until(lambda path=path: self.seen.get(path), "the request arrives") == [self.owner.address]:
                if kind in ("ws", "stream"):
                    client.until(b"\r\n\r\n" if kind == "ws" else b"\r\na\r\n")
                return path, client
        raise AssertionError("n2 gets no requests")

    def hold_all(self):
        held = {kind: self.hold(kind) for kind in ("get", "h2", "post", "solo", "stream", "ws", "tls", "tcp")}
        until(self.all_acknowledged, "n2 has acknowledged the requests")
        return held

    def all_acknowledged(self):
        rows = self.lab.run(self.front.ns, ["ss", "-Htn", "state", "established", "dst", self.owner.address])
        return all(row.split()[1] == "0" for row in rows.splitlines())

    def member(self, node):
        return next(row for row in self.front.call("GET", "/v1/cluster")[1]["members"] if row["name"] == node.name)

    def check_completion(self, held):
        for kind, (path, client) in held.items():
            self.held[path].send({"ws": b"last", "stream": b"0\r\n\r\n"}.get(kind, CLOSING))
            if kind == "h2":
                assert client[0].answer(client[1])[0] == 200
            elif kind in ("ws", "stream"):
                client.until(b"last" if kind == "ws" else b"0\r\n\r\n")
            else:
                assert client.response()[0] == 200, kind
            assert self.seen[path] == [self.owner.address], kind

    def check_abort(self, held, owner_resets=False):
        assert held["get"][1].response()[0] == 200
        peer, stream = held["h2"][1]
        assert peer.answer(stream)[0] == 200
        assert held["post"][1].response()[0] == 502  # not idempotent
        # The only owner has read this GET. If its reset arrives before n1 gives up, n1 serves the request itself.
        path, client = held.pop("solo")
        expected = [(502, [self.owner.address])] + [(200, [self.owner.address, self.front.address])] * owner_resets
        assert (client.response()[0], self.seen[path]) in expected
        for kind in ("stream", "ws", "tls"):
            assert held[kind][1].at_end(), kind
        with pytest.raises(ConnectionResetError):
            held["tcp"][1].fill()
        for kind, (path, _) in held.items():
            assert len(self.seen[path]) == (2 if kind in ("get", "h2") else 1), kind
            assert self.front.address not in self.seen[path], kind

    def close(self):
        for sock in self.sockets:
            sock.close()
        self.origin.close()


def stop_nodes(lab):
    """A sanitizer's report changes the exit code."""
    for node in lab.nodes:
        node.signal(signal.SIGCONT)
        node.link(True)
        node.signal(signal.SIGTERM)
    assert [node.reap() for node in lab.nodes] == [0] * len(lab.nodes)


@pytest.fixture
def make_lab(monkeypatch):
    assert permitted() is None
    monkeypatch.setenv("SKEIN_LISTEN_HTTPS", "0.0.0.0:443")
    monkeypatch.setenv("SKEIN_CLUSTER_OWNER_JOIN", "300ms")
    with contextlib.ExitStack() as stack:
        def make(size=3, **settings):
            lab = stack.enter_context(contextlib.closing(Lab(BIN, count=size)))
            stack.enter_context(netns.named_network(f"{lab.prefix}-or"))
            lab.start_routers(addresses=False)
            stack.callback(stop_nodes, lab)
            site = stack.enter_context(contextlib.closing(ForwardingLab(lab)))
            site.configure(settings)
            return site

        yield make


@pytest.mark.parametrize("size, encrypted", [(3, False), pytest.param(8, True, marks=pytest.mark.long)])
def test_owner_loses_power(make_lab, show, size, encrypted):
    site = make_lab(size, encryptForwarding=encrypted)
    held = site.hold_all()
    pooled, connecting = site.dial(), site.dial()
    assert get(pooled, host="solo.test")[0] == 200
    site.owner.link(False)
    started = time.monotonic()
    # The owner never received these two, so n1 may serve them itself.
    pooled.send("GET /pooled HTTP/1.1\r\nHost: solo.test\r\n\r\n")
    assert get(connecting, "/connecting", host="solo.test")[0] == 200
    assert pooled.response()[0] == 200
    site.check_abort(held)
    show(f"all requests ended {time.monotonic() - started:.1f} s after the power loss")
    assert site.seen["/pooled"] == site.seen["/connecting"] == [site.front.address]
    for kind in ("get", "tls", "tcp") * size:
        assert get(site.dial(kind), host="tls.test" if kind == "tls" else "a.test")[0] == 200


@pytest.mark.long
def test_owner_freezes(make_lab):
    site = make_lab()
    held = site.hold_all()
    site.owner.signal(signal.SIGSTOP)
    site.check_abort(held)


@pytest.mark.long
def test_admin_request_stops_waiting_for_a_dead_member(make_lab):
    site = make_lab()
    site.owner.link(False)
    status, body = site.front.call("GET", "/v1/audit?allNodes=true&limit=1&timeout=20s", timeout=30 * SLOW)
    assert status == 200 and "not running" in str(body) and "timed out" not in str(body), body


@pytest.mark.long
def test_owner_that_only_gossip_has_lost_finishes_its_requests(make_lab):
    site = make_lab()
    first, second = site.hold_all(), site.hold_all()
    site.owner.filter(["meta l4proto udp drop", f"tcp dport {GOSSIP_PORT} drop", f"tcp sport {GOSSIP_PORT} drop"])
    until(lambda: site.member(site.owner)["state"] == "dead", "gossip declares it dead", 20)
    silent_ms = site.member(site.owner)["heardMsAgo"]
    until(lambda: site.member(site.owner)["heardMsAgo"] > silent_ms + 4000, "several probes have run")
    site.check_completion(first)
    assert b'skein_hop_faults_total{reason="header"} 0\n' in site.owner.call("GET", "/metrics")[1]
    site.owner.link(False)
    site.check_abort(second)


@pytest.mark.long
def test_owner_that_leaves_finishes_its_requests(make_lab):
    site = make_lab()
    held = site.hold_all()
    site.owner.signal(signal.SIGTERM)
    until(lambda: site.member(site.owner)["state"] == "left", "it announces that it leaves")
    site.check_completion(held)
    assert site.owner.reap() == 0


def test_owner_releases_what_a_dead_node_forwarded(make_lab):
    site = make_lab()
    site.hold_all()
    direct = site.dial("tcp", site.owner)
    direct.send("GET /hold/direct HTTP/1.1\r\nHost: a.test\r\n\r\n")
    until(lambda: "/hold/direct" in site.held, "a client of the owner itself waits too")
    site.front.link(False)
    until(lambda: list(site.held) == ["/hold/direct"], "the owner closes the others at the origin", 7)
    site.check_completion({"tcp": ("/hold/direct", direct)})


def port_warnings(node):
    return [text for text in node.call("GET", "/v1/cluster")[1].get("warnings", []) if "(listen.cluster)" in text]


def served_by(site, kind, host):
    path = f"/where/{next(site.numbers)}"
    client = site.dial(kind)
    with client.sock:
        assert get(client, path, host=host)[0] == 200
    return site.seen[path][-1]


@pytest.mark.parametrize("rule", ["ip saddr 10.77.0.1 tcp dport 7950 drop",
                                  pytest.param("ip daddr 10.77.0.1 tcp sport 7950 drop", marks=pytest.mark.long),
                                  pytest.param("ip saddr 10.77.0.1 tcp dport 7950 reject", marks=pytest.mark.long)])
def test_owner_with_a_blocked_port_is_avoided_until_it_opens(make_lab, monkeypatch, rule):
    monkeypatch.setenv("SKEIN_LISTEN_CLUSTER", "0.0.0.0:7950")
    site = make_lab()
    held = site.hold_all()
    site.owner.filter([rule])
    warning = "n1 cannot forward traffic to n2 (10.77.0.2:7950); allow TCP port 7950 between all nodes (listen.cluster)"
    until(lambda: all(port_warnings(node) == [warning] for node in site.lab.nodes), "every node names the port")
    site.check_abort(held, owner_resets=True)
    until(lambda: not site.held, "the owner releases its side")
    for kind, host in (("get", "a.test"), ("tls", "tls.test"), ("tcp", "a.test")) * 3:
        assert served_by(site, kind, host) == site.lab.nodes[2].address
    assert served_by(site, "get", "solo.test") == site.front.address
    await_problem(site.owner, "ForwardingBlocked", "n2", "listen.cluster", nodes=["n1"])
    site.owner.filter([])
    until(lambda: not any(port_warnings(node) for node in site.lab.nodes), "the warning ends")
    await_no_problem(site.owner, "ForwardingBlocked")
    assert served_by(site, "get", "solo.test") == site.owner.address


@pytest.mark.long
def test_connections_that_work_outlast_a_blocked_port(make_lab, monkeypatch):
    monkeypatch.setenv("SKEIN_LISTEN_CLUSTER", "0.0.0.0:7950")
    site = make_lab()
    held = site.hold_all()
    site.front.filter(["tcp dport 7950 tcp flags syn drop"])
    until(lambda: len(port_warnings(site.front)) == 2, "both owners are unreachable")
    for kind, host in (("get", "a.test"), ("tls", "tls.test"), ("tcp", "a.test")):
        assert served_by(site, kind, host) == site.front.address
    site.owner.filter(["ip saddr 10.77.0.1 tcp dport 7950 tcp flags syn drop"])
    site.front.filter([])
    until(lambda: served_by(site, "tcp", "a.test") == site.lab.nodes[2].address, "the port is forwarded again")
    site.check_completion(held)
