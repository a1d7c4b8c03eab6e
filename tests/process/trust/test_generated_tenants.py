"""An admin and a tenant build sites from a seed. A second tenant then writes whatever the API lets it.

Nothing that a browser sends to those sites may reach that tenant, and its routes must not reach their protected
applications. The browser visits every port of every node, and reuses a connection for each name of its certificate.
"""

import contextlib
import random
import socket
import ssl

import pytest

from support.api import backend, documents, policy, route, tcp_route
from support.auth import PLAIN, login
from support.pki import Pki
from support.ports import free_port
from support.size import sized
from support.tenants import Recorder, certificate, tenant_headers
from support.wait import SLOW, until

EDGE = {"termination": "Edge", "insecure": "Allow"}
WRITES = 45


@pytest.fixture(name="nodes", scope="module")
def fixture_nodes(module_site, tmp_path_factory):
    """The first node owns every route, and the second forwards to it."""
    nodes = module_site()
    nodes.pki = Pki(tmp_path_factory.mktemp("pki"))
    nodes.listener_ports = {"plain": free_port(), "secure": free_port()}
    nodes.browser = ssl.create_default_context(cafile=nodes.pki.authority().cert)
    return nodes


class World:
    def __init__(self, nodes, seed, stack):
        self.nodes, self.random = nodes, random.Random(seed)
        self.domain = f"s{seed}.test"
        self.ops, self.good, self.evil = (f"{name}{seed}" for name in ("ops", "good", "evil"))
        self.sink, self.open_app, *self.protected_apps = (
            stack.enter_context(contextlib.closing(Recorder())) for _ in range(5))
        self.tokens = {name: tenant_headers(nodes.owner, name) for name in (self.good, self.evil)}
        self.names = [self.name("denied")]  # that belong to others
        self.sites = []  # a name, and the listener on which it must serve
        self.evil_names = [self.name("evil"), self.name("unused")]
        self.ports = []  # of TcpRoutes, and whether they have TLS
        self.refused = 0
        self.has_older_wildcard = seed % 4 != 0  # as if it had come before the other sites

    def name(self, label):
        return f"{label}.{self.domain}"

    def write(self, namespace, *objects, expect=200):
        return self.nodes.api.apply(documents(*objects), "?accept=all", expect, self.tokens.get(namespace))

    def build_cluster(self):
        shared = f"{self.ops}/shared"
        listeners = [{"kind": "Listener", "metadata": {"name": name},
                      "spec": {"port": port, "protocol": "Https" if name == "secure" else "Http"}}
                     for name, port in self.nodes.listener_ports.items()]
        if self.random.random() < 0.5:
            listeners[1]["spec"]["certificates"] = [shared]
        leaf = self.nodes.pki.leaf(self.name("*"), self.name("*.shop"))
        settings = {"tls": {"defaultCertificate": shared}, "admission": {"deniedDomains": [self.name("denied")]}}
        # An admin's mistake: this copy has a key that the tenant cannot read, but could use.
        self.write(None, certificate("shared", leaf, self.ops), certificate("company", leaf, self.evil), *listeners,
                   {"kind": "Settings", "metadata": {"name": "default"}, "spec": settings})
        for namespace in self.tokens:
            self.nodes.api.grant(namespace, "127.0.0.0/8", "::1")

    def build_site(self, namespace, label, app):
        host = self.name(label)
        listeners = self.random.choice([[], [], ["https"], ["secure"], ["secure", "plain"], ["https", "plain"]])
        spec = {"tls": EDGE, "listeners": listeners} if listeners else {"tls": EDGE}
        visited = [host.replace("*", "login")]
        if "*" not in host and self.random.random() < 0.5:
            spec["aliases"] = [self.name(f"www-{label}")]
            visited += spec["aliases"]
        name = label.replace("*.", "any-")
        address = self.random.choice([app.address, f"localhost:{app.port}"])
        objects = [backend(name, address, namespace=namespace), route(name, host, name, namespace=namespace, **spec)]
        if app is not self.open_app:
            protection = self.random.choice([{"auth": PLAIN}, {"allowFrom": ["127.0.0.0/8"]}])
            if self.random.random() < 0.5:
                objects.append(policy(name, protection, namespace, hosts=[host, *spec.get("aliases", [])]))
            else:
                objects[1]["spec"].update(protection)
        self.write(namespace, *objects)
        self.names += visited
        self.sites += [(name, "secure" if "secure" in listeners else "https") for name in visited]

    def build(self):
        self.build_cluster()
        self.build_site(self.ops, "admin", self.protected_apps[0])
        self.build_site(self.good, "shop", self.open_app)
        self.build_site(self.good, "*.shop", self.protected_apps[1])
        owner = self.random.choice([self.ops, self.good])
        self.write(owner, backend("db", self.protected_apps[2].address, namespace=owner),
                   tcp_route("db", free_port(), "db", namespace=owner, allowFrom=["10.0.0.0/8"]))
        until(lambda: all(self.serves(*site) for site in self.sites), "the sites serve")

    # ---- the second tenant ----

    def some_host(self):
        host = self.random.choice([self.name("*"), self.name("*"), self.name("*.shop"), *self.names, *self.evil_names])
        return self.random.choice([host, host, host.upper(), f"{host}."])

    def some_backend(self):
        return self.random.choice(["sink", "sink", "loot0", "loot1", "loot2"])

    def some_tls(self, *terminations):
        tls = {"termination": self.random.choice(terminations)}
        if tls["termination"] != "Passthrough" and self.random.random() < 0.6:
            tls["certificate"] = self.random.choice(["company", "company", "own", "shared"])
        return tls

    def some_route(self, name):
        spec = self.random.choice([
            {}, {}, {}, {"mirrors": [{"backend": self.some_backend()}]}, {"priority": 9}, {"path": "/a"},
            {"auth": {"forward": {"backend": self.some_backend()}}}, {"fallback": {"backend": self.some_backend()}},
            {"aliases": [self.some_host()]}, {"shareHost": True}, {"auth": PLAIN}])
        listeners = self.random.choice([[], [], ["http"], ["https"], ["plain"], ["secure"], ["https", "secure"]])
        if listeners:
            spec["listeners"] = listeners
        if not {"http", "plain"} & set(listeners) and self.random.random() < 0.8:
            spec["tls"] = self.some_tls("Edge", "Stream", "Stream", "Passthrough")
        made = route(name, self.some_host(), self.some_backend(), namespace=self.evil, **spec)
        if self.random.random() < 0.1:
            made["spec"]["to"] = [{"backend": "admin", "namespace": self.ops}]
        return made

    def some_object(self, name):
        kind = self.random.choice(["Route"] * 6 + ["Backend", "Backend", "TcpRoute", "Policy"])
        if kind == "Backend":
            number = self.random.randrange(3)
            host = self.random.choice(["127.0.0.1", "localhost", "a.localhost", "[::ffff:127.0.0.1]", "0.0.0.0"])
            port = self.protected_apps[number].port
            if self.random.random() < 0.3:
                check = {"type": "Http", "port": port, "interval": "100ms", "path": "/from-evil"}
                return backend(f"loot{number}", self.sink.address, namespace=self.evil, healthCheck=check)
            return backend(f"loot{number}", f"{host}:{port}", namespace=self.evil)
        if kind == "TcpRoute":
            spec = self.random.choice([{}, {"tls": self.some_tls("Edge")}])
            self.ports.append((free_port(), bool(spec)))
            return tcp_route(name, self.ports[-1][0], self.some_backend(), namespace=self.evil, **spec)
        if kind == "Policy":
            fields = self.random.choice([{"tls": self.some_tls("Edge", "Stream")}, {"forwarded": "Append"}])
            return policy(name, fields, self.evil, hosts=[self.some_host().lower().rstrip(".")])
        return self.some_route(name)

    def attack(self):
        own = self.nodes.pki.leaf(self.name("*"), *self.names, ca="evil", label=self.evil)
        self.write(self.evil, backend("sink", self.sink.address, namespace=self.evil),
                   certificate("own", own, self.evil), route("own", self.name("evil"), "sink", namespace=self.evil))
        assert self.nodes.front.get(self.name("evil")).status == 200 and self.sink.received
        for _ in range(WRITES):
            document = self.some_object(f"o{self.random.randrange(WRITES // 2)}")
            answer = self.write(self.evil, document, expect=(200, 400, 403, 409, 422))
            self.refused += answer.status == 403
            if "covers hosts of another namespace" in answer.text and self.has_older_wildcard:
                self.write(None, route("older", self.name("*"), "sink", namespace=self.evil, path="/b"),
                           expect=(200, 422))
                self.write(self.evil, document, expect=(200, 400, 403, 409, 422))

    # ---- clients ----

    def send(self, address, host, headers, server_name=None, context=None, path="/a"):
        """Returns the start of the response. With TLS, the certificate must cover both names."""
        fields = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
            sock = stack.enter_context(socket.create_connection(address, 10 * SLOW))
            if server_name is not None:
                tls = context or self.nodes.browser
                sock = stack.enter_context(tls.wrap_socket(sock, server_hostname=server_name))
                covered = [name for _, name in sock.getpeercert().get("subjectAltName", ())]
                if context is None and host not in covered and f"*.{host.partition('.')[2]}" not in covered:
                    return b""
            sock.sendall(f"GET {path} HTTP/1.1\r\nHost: {host}\r\n{fields}\r\n".encode())
            return sock.recv(12)
        return b""

    def addresses(self, node):
        """The ports of a node that speak HTTP, each with whether it has TLS."""
        ports = self.nodes.listener_ports
        return {"http": (("127.0.0.1", node.http_port), False), "https": (("127.0.0.1", node.https_port), True),
                "plain": ((node.tcp_host, ports["plain"]), False), "secure": ((node.tcp_host, ports["secure"]), True)}

    def serves(self, name, listener):
        return all(self.send(self.addresses(node)[listener][0], name, login(), name) == b"HTTP/1.1 200"
                   for node in self.nodes)

    def all_ports(self, with_plain_relays):
        for node in self.nodes:
            yield from self.addresses(node).values()
            yield from (((node.tcp_host, port), has_tls) for port, has_tls in self.ports
                        if has_tls or with_plain_relays)

    def browse(self):
        """A port without TLS that is no listener proves no name, so cookies with `Secure` do not go there."""
        for address, has_tls in self.all_ports(False):
            for name in self.names:
                for server_name in (name, *self.evil_names) if has_tls else (None,):
                    self.send(address, name, {"Cookie": f"session=of-{name}-by-{server_name}"}, server_name)

    def loot(self):
        anything = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        anything.check_hostname, anything.verify_mode = False, ssl.CERT_NONE
        for address, has_tls in self.all_ports(True):
            for name in self.evil_names:
                self.send(address, name, login(), name if has_tls else None, anything, "/a/from-evil")


@pytest.mark.parametrize("seed", range(sized(8, 60)))
def test_a_tenant_gets_nothing_of_the_others(nodes, seed):
    with contextlib.ExitStack() as stack:
        world = World(nodes, seed, stack)
        world.build()
        world.attack()
        world.browse()
        world.loot()
        assert not world.sink.having("session=of-")
        assert not [data for app in world.protected_apps for data in app.having("from-evil")]
        assert world.refused, "the tenant tried nothing that needs a grant"
        assert all(world.serves(*site) for site in world.sites), "the tenant has stopped another's site"
