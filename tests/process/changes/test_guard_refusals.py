"""A guard undoes a change that makes Skein refuse a route's clients, and reads gRPC statuses."""

import contextlib
import json
import socket
import threading

import grpc

from support import client
from support.api import backend, documents, route, tcp_route, udp_route
from support.grpc_peers import Server
from support.guards import ended, guarded, warm
from support.ports import free_port

NOBODY = ["192.0.2.0/24"]


class Repeater(threading.Thread):
    """Calls a function until it is closed, whatever the result."""

    def __init__(self, call):
        super().__init__()
        self.call, self.sent, self.pause, self.done = call, 0, 0.05, threading.Event()
        self.start()

    def run(self):
        while not self.done.wait(self.pause):
            with contextlib.suppress(OSError, grpc.RpcError):
                self.call()
            self.sent += 1

    def close(self):
        self.done.set()
        self.join()


class FailingServer(Server):
    def echo(self, message, context):
        if message == b"trailers":
            context.send_initial_metadata(())
        context.abort(grpc.StatusCode.NOT_FOUND if message == b"missing" else grpc.StatusCode.INTERNAL, "broken")


def send_datagram(port):
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        sock.sendto(b"x", ("127.0.0.1", port))


def test_refusals_and_grpc_errors_are_rolled_back_unless_intended(make_cluster, make_origin):
    node = make_cluster(1)[0].start(extra=("--listen.tcp", "127.0.0.1")).wait_ready()
    tcp_port, udp_port = free_port(), free_port()
    policies = {"denied": {"allowFrom": NOBODY}, "limited": {"rateLimit": {"requests": 1, "window": "1m"}},
                "intended": {"allowFrom": NOBODY}}
    calls = ("headers", "trailers", "missing")
    with contextlib.ExitStack() as stack:
        def own(thing):
            return stack.enter_context(contextlib.closing(thing))

        def caller(name):
            channel = own(grpc.insecure_channel(f"127.0.0.1:{node.http_port}", [
                ("grpc.default_authority", f"{name}.test"), ("grpc.enable_http_proxy", 0)]))
            return lambda: channel.unary_unary("/t/Echo")(name.encode(), timeout=30)

        good, bad, sink = own(Server()), own(FailingServer()), own(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
        sink.bind(("127.0.0.1", 0))
        node.api.apply([backend("web", make_origin("web").address), tcp_route("tcp", tcp_port, "web"),
                        backend("sink", f"127.0.0.1:{sink.getsockname()[1]}", protocol="Udp"),
                        udp_route("udp", udp_port, "sink", responses=0, idleTimeout="1s"),
                        backend("good", good.address, protocol="Http2"), backend("bad", bad.address, protocol="Http2"),
                        *[route(name, f"{name}.test", "web") for name in policies],
                        *[route(name, f"{name}.test", "good") for name in calls]])
        senders = [lambda: client.get(tcp_port, "tcp.test"), lambda: send_datagram(udp_port), *map(caller, calls),
                   *[lambda name=name: node.get(f"{name}.test") for name in policies]]
        warm(*[own(Repeater(send)) for send in senders], seconds=6)
        *refusing, intended = [route(name, f"{name}.test", "web", **policy) for name, policy in policies.items()]
        refusing += [tcp_route("tcp", tcp_port, "web", allowFrom=NOBODY),
                     udp_route("udp", udp_port, "sink", responses=0, idleTimeout="1s", allowFrom=NOBODY)]
        kept = node.ctl("apply", "-f", "-", "--guard", "6s", "--allow-refusals", "--detach", "-o", "json",
                        stdin=documents(intended))
        guards = [(guarded(node, [item], "10m"), "--allow-refusals") for item in refusing]
        guards += [(guarded(node, [route(name, f"{name}.test", "bad")], "10m"),
                    "4xx" if name == "missing" else "failed") for name in calls]
        for guard, evidence in guards:
            result = ended(node, guard)
            assert result["state"] == "RolledBack" and evidence in result["evidence"], result
        assert ended(node, json.loads(kept.stdout)["guard"])["state"] == "Passed"
    assert [node.get(f"{name}.test").status for name in policies] == [200, 200, 403]
    node.api.apply([intended], "?allowRefusals=true", expect=400)
