"""A guard undoes an edit of an address that stops a route's traffic, also if no request fails."""

import contextlib
import functools
import socket
import subprocess

from support import udp
from support.api import backend, route, tcp_route, udp_route
from support.guards import Repeater, ended, guarded, warm
from support.netns import private_network
from support.ports import free_port
from support.size import sized
from support.wait import until

HERE, ELSEWHERE = "127.0.0.1", "127.0.0.2"


def item(kind, name, **spec):
    return {"kind": kind, "metadata": {"name": name}, "spec": spec}


def fetch(port, name, address=HERE):
    """Sends one request, and gives up before any timeout of the node."""
    with socket.create_connection((address, port), timeout=2) as sock:
        sock.sendall(f"GET /a HTTP/1.0\r\nHost: {name}.test\r\n\r\n".encode())
        while sock.recv(4096):
            pass


class Cases(contextlib.ExitStack):
    """Routes that each have a client and an edit."""

    def __init__(self, node, origin):
        super().__init__()
        self.node, self.web, self.echo = node, origin.address, self.own(udp.Server()).address
        self.objects, self.clients, self.edits = [], [], {}

    def own(self, thing):
        return self.enter_context(contextlib.closing(thing))

    def add(self, protocol, name, **options):
        """Returns the route or Listener, and the Backend."""
        port = self.node.http_port if protocol == "http" else free_port()
        send = functools.partial(fetch, port, name)
        target = backend(name, self.web, **options)
        if protocol == "udp":
            send = functools.partial(self.own(udp.Client(HERE, port)).send, b"x")
            entry, target = udp_route(name, port, name, addresses=[HERE]), udp.udp_backend(name, self.echo)
        elif protocol == "tcp":
            entry = tcp_route(name, port, name, addresses=[HERE])
        elif protocol == "listener":
            entry = item("Listener", name, port=port, addresses=[HERE])
            self.objects.append(route(name, f"{name}.test", name, listeners=[name]))
        else:
            entry = route(name, f"{name}.test", name, path="/a")
        self.objects += [entry, target]
        self.clients.append(send)
        return entry, target

    def edit(self, original, **fields):
        self.edits[original["metadata"]["name"]] = {**original, "spec": {**original["spec"], **fields}}

    def start(self):
        self.node.api.apply(self.objects)
        clients = [self.own(Repeater(send)) for send in self.clients]
        for client in clients:
            self.callback(client.done.set)
        warm(*clients, seconds=6)

    def check_rollbacks(self):
        guards = {name: guarded(self.node, [edit], "40s") for name, edit in self.edits.items()}
        results = {name: ended(self.node, guard) for name, guard in guards.items()}
        kept = [f"{name}: {result['message']}" for name, result in results.items() if result["state"] != "RolledBack"]
        assert not kept, "\n".join(kept)


def test_a_wrong_address_of_a_route_is_rolled_back(make_cluster, make_origin):
    node = make_cluster(1, workers=1).start()[0]
    with Cases(node, make_origin("web")) as cases:
        for protocol in ("tcp", "udp"):
            cases.edit(cases.add(protocol, f"{protocol}-port")[0], port=free_port())
            cases.edit(cases.add(protocol, f"{protocol}-address")[0], addresses=[ELSEWHERE])
        cases.edit(cases.add("http", "path")[0], path="/typo")
        cases.objects.append(route("rest", "path.test", respond={"status": 404}))
        cases.edit(cases.add("tcp", "intended")[0], port=free_port())
        cases.edit(cases.add("tcp", "protected")[0], port=free_port(), allowFrom=["127.0.0.0/8"])
        wide = cases.add("tcp", "narrowed")[0]
        wide["spec"]["addresses"] = [HERE, ELSEWHERE]
        cases.edit(wide, addresses=[ELSEWHERE])
        cases.start()
        intended = guarded(node, [cases.edits.pop("intended")], "8s", "&allowRefusals=true")
        kept = [guarded(node, [cases.edits.pop(name)], "40s") for name in ("protected", "narrowed")]
        cases.check_rollbacks()
        assert [ended(node, guard)["state"] for guard in (intended, *kept)] == ["Passed", "Failed", "Failed"]


def test_through_a_non_owner_while_a_node_is_dead(make_site, make_origin):
    site = make_site(size=sized(3, 8))
    with Cases(site.front, make_origin("web")) as cases:
        cases.edit(cases.add("http", "closed")[0], allowFrom=["192.0.2.0/24"])
        cases.edit(cases.add("http", "host")[0], host="typo.test")
        cases.start()
        guards = [guarded(site.front, [cases.edits[name]], time) for name, time in (("closed", "10s"), ("host", "10m"))]
        site[1].kill()
        assert [ended(site.front, guard)["state"] for guard in guards] == ["Passed", "RolledBack"]
    until(lambda: all(node.get("host.test", "/a").status == 200 for node in site.running()), "the host is back")
    assert {node.get("closed.test", "/a").status for node in site.running()} == {403}


def test_a_wrong_address_of_a_listener_is_rolled_back(make_cluster, make_origin):
    with Cases(make_cluster(1, workers=1).start()[0], make_origin("web")) as cases:
        cases.edit(cases.add("listener", "address")[0], addresses=[ELSEWHERE])
        cases.start()
        cases.check_rollbacks()


def test_a_wrong_virtual_address_is_rolled_back(make_cluster, make_origin):
    with private_network(), Cases(make_cluster(1, workers=1).start()[0], make_origin("web")) as cases:
        address, port = item("VirtualAddress", "front", address="192.0.2.1", mode="Anycast"), free_port()
        cases.node.api.apply([address])
        until(lambda: b"192.0.2.1" in subprocess.check_output(["ip", "address"]), "the node holds the address", 30)
        cases.objects += [backend("web", cases.web), tcp_route("web", port, "web", addresses=["0.0.0.0"])]
        cases.clients.append(lambda: fetch(port, "web", "192.0.2.1"))
        cases.edit(address, address="192.0.2.2")
        cases.start()
        cases.check_rollbacks()


def test_a_wrong_address_of_an_endpoint_is_rolled_back(make_cluster, make_origin):
    """The private network keeps the DNS queries on this machine."""
    with private_network(), Cases(make_cluster(1, workers=1).start()[0], make_origin("web")) as cases:
        full = cases.own(socket.create_server((HERE, free_port()), backlog=0))
        cases.own(socket.create_connection(full.getsockname()))
        cases.own(socket.socket(socket.AF_INET, socket.SOCK_DGRAM)).bind(full.getsockname())
        wrong = {"closed": f"{HERE}:{free_port()}", "silent": f"{HERE}:{full.getsockname()[1]}",
                 "unknown": "typo.invalid:80", "forbidden": f"{ELSEWHERE}:80"}
        cases.objects.append(item("Settings", "default", endpointPolicy={"deny": [f"{ELSEWHERE}/32"]}))
        for protocol in ("http", "tcp", "udp"):
            for fault, address in wrong.items():
                cases.edit(cases.add(protocol, f"{protocol}-{fault}")[1], endpoints=[{"address": address}])
        cases.edit(cases.add("http", "checked", healthCheck={"type": "Tcp"})[1],
                   endpoints=[{"address": wrong["silent"]}])
        cases.start()
        cases.check_rollbacks()
