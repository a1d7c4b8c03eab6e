"""A guard removes protection only if the write asks for that, and reads gRPC statuses."""

import contextlib
import json
import socket
import ssl
from pathlib import Path

import grpc

from support import client
from support.api import backend, documents, route, tcp_route, udp_route
from support.grpc_peers import Server
from support.guards import Repeater, ended, guarded, warm
from support.pki import Pki
from support.ports import free_port
from support.x509 import crl, issue

NOBODY = ["192.0.2.0/24"]


class FailingServer(Server):
    def echo(self, message, context):
        if message == b"trailers":
            context.send_initial_metadata(())
        context.abort(grpc.StatusCode.NOT_FOUND if message == b"missing" else grpc.StatusCode.INTERNAL, "broken")


def send_datagram(port):
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        sock.sendto(b"x", ("127.0.0.1", port))


def test_grpc_errors_are_rolled_back_and_refusals_on_request(make_cluster, make_origin):
    node = make_cluster(1, workers=1)[0].start(extra=("--listen.tcp", "127.0.0.1")).wait_ready()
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
        warm(*[own(Repeater(send, (OSError, grpc.RpcError))) for send in senders], seconds=6)
        *refusing, intended = [route(name, f"{name}.test", "web", **policy) for name, policy in policies.items()]
        refusing += [tcp_route("tcp", tcp_port, "web", allowFrom=NOBODY),
                     udp_route("udp", udp_port, "sink", responses=0, idleTimeout="1s", allowFrom=NOBODY)]
        kept = node.ctl("apply", "-f", "-", "--guard", "6s", "--allow-refusals", "--detach", "-o", "json",
                        stdin=documents(intended))
        guards = [(guarded(node, [item], "10m", "&undoProtection=true"), "Skein refused") for item in refusing]
        guards += [(guarded(node, [route(name, f"{name}.test", "bad")], "10m"),
                    "4xx" if name == "missing" else "failed") for name in calls]
        for guard, evidence in guards:
            result = ended(node, guard)
            assert result["state"] == "RolledBack" and evidence in result["evidence"], result
        assert ended(node, json.loads(kept.stdout)["guard"])["state"] == "Passed"
    assert [node.get(f"{name}.test").status for name in policies] == [200, 200, 403]
    node.api.apply([intended], "?allowRefusals=true", expect=400)
    assert "needs the parameter guard" in node.api.apply([intended], "?undoProtection=true", expect=400).text
    assert "excludes" in node.api.apply([intended], "?guard=1m&undoProtection=true&allowRefusals=true", expect=400).text


def test_access_rules_that_refuse_every_client_pass(make_cluster, make_origin, tmp_path):
    node, port = make_cluster(1, workers=1).start()[0], free_port()
    pki, secure = Pki(tmp_path), free_port()
    leaf = pki.leaf("mtls.test")
    pair = {"chain": Path(leaf.cert).read_text("ascii"), "key": Path(leaf.key).read_text("ascii")}
    client_auth = {"policy": "Required", "ca": Path(pki.authority("good").cert).read_text("ascii")}
    context = ssl.create_default_context(cadata=client_auth["ca"])
    tls = {"termination": "Edge", "certificate": "mtls"}

    def fetch_with_tls():
        with context.wrap_socket(socket.create_connection((node.tcp_host, secure), 30),
                                 server_hostname="mtls.test") as sock:
            sock.sendall(b"GET / HTTP/1.0\r\n\r\n")
            sock.recv(4096)

    def fetch_with_tcp():
        socket.create_connection((node.tcp_host, port), 30).close()

    node.api.apply([backend("web", make_origin("web").address), route("web", "web.test", "web"),
                    {"kind": "Certificate", "metadata": {"name": "mtls"}, "spec": pair},
                    route("get", "get.test", "web"),
                    tcp_route("peers", port, "web"), tcp_route("mtls", secure, "web", tls=tls)])
    with contextlib.ExitStack() as stack:
        warm(*[stack.enter_context(contextlib.closing(Repeater(send)))
               for send in (fetch_with_tls, fetch_with_tcp, lambda: [node.get("web.test"), node.get("get.test")])])
        guard = guarded(node, [tcp_route("peers", port, "web", allowPeers=NOBODY),
                               route("get", "get.test", "web", denyMethods=["GET"]),
                               tcp_route("mtls", secure, "web", tls={**tls, "clientAuth": client_auth})], "7s")
        done = node.ctl("patch", "route", "web", "-p", f"spec: {{allowFrom: {NOBODY}}}", "--guard", "7s")
        assert done.returncode == 0 and node.get("web.test").status == 403, done.stderr
        result = ended(node, guard)
        assert result["state"] == "Passed", result


def test_a_failing_change_stays_whole_if_it_adds_protection(make_cluster, make_origin):
    node, good = make_cluster(1, workers=1).start()[0], make_origin("good")
    local, ca = ["127.0.0.0/8"], issue("ca")

    def auth(user):
        return {"basic": {"users": f"{user}:$2y$04${'a' * 21}.{'b' * 30}."}, "exempt": local}

    def web(name, **spec):
        return route(name, f"{name}.test", name, **spec)

    def mtls(*revoked):
        client_auth = {"policy": "Required", "ca": ca.pem, "crl": crl(ca, *revoked)}
        return route("mtls", "mtls.test", "crl", tls={"termination": "Edge", "clientAuth": client_auth})

    changes = {"field": (web("field", allowFrom=local), "allowFrom"),
               "sibling": (route("admin", "sibling.test", "sibling", path="/admin", allowFrom=local), "allowFrom"),
               "methods": (route("put", "methods.test", "methods", path="/a", denyMethods=["PUT"]), "denyMethods"),
               "rate": (route("login", "rate.test", "rate", path="/a", rateLimits=[{"requests": 1}]), "rateLimits"),
               "crl": (mtls(issue("eve", ca)), "crl would be an earlier one"),
               "revoked": (web("revoked", auth=auth("bob")), "earlier credentials")}
    names = [*changes, "asked"]
    node.api.apply([item for name in names for item in (backend(name, good.address), web(name))])
    node.api.apply([web("revoked", auth=auth("ann")), mtls()])
    dead = f"127.0.0.1:{free_port()}"
    guards = {name: guarded(node, [backend(name, dead), item], "10m") for name, (item, _) in changes.items()}
    asked = node.ctl("apply", "-f", "-", "--guard", "10m", "--undo-protection", "--detach", "-o", "json",
                     stdin=documents(backend("asked", dead), web("asked", allowFrom=local)))
    with contextlib.closing(Repeater(lambda: [node.get(f"{name}.test") for name in names])):
        for name, (_, loss) in changes.items():
            result = ended(node, guards[name])
            assert result["state"] == "Failed" and loss in result["message"], result
            assert [item["address"] for item in node.api.get("backends", name)["spec"]["endpoints"]] == [dead]
        assert ended(node, json.loads(asked.stdout)["guard"])["state"] == "RolledBack"
    assert [node.api.get("routes", name)["spec"].get("allowFrom") for name in ("field", "asked")] == [local, None]
    followed = node.ctl("guard", "wait", guards["field"]["id"])
    assert followed.returncode == 1 and "skeinctl rollback" in followed.stderr


def test_the_cli_mentions_undo_protection_only_if_a_rollback_would_lose_some(site, make_origin):
    node = site.owner
    node.api.apply([backend("noted", make_origin("noted").address), route("noted", "noted.test", "noted"),
                    backend("empty"), route("mended", "mended.test", "empty")])
    for change, kind in ((route("noted", "noted.test", "noted", denyMethods=["TRACE"]), "methods"),
                         (route("mended", "mended.test", "noted"), "traffic")):
        started = node.ctl("apply", "-f", "-", "--guard", "10m", "--detach", "-o", "json", stdin=documents(change))
        path = f"/v1/guards/{json.loads(started.stdout)['guard']['id']}"
        shown = node.api.call("GET", path).json()
        assert shown["rollbackImpact"] == [{"kind": kind, "message": text} for text in shown["rollbackWarnings"]] != []
        assert ("--undo-protection" in started.stderr) == (kind != "traffic")
        assert node.api.call("DELETE", path).json()["state"] == "Cancelled"
