"""The features that a soak runs beside its routes. Each round changes something, and waits until the nodes follow.

A killed node may own any host, so a round accepts failures until its deadline.
"""

import http.client
import itertools
import time

import dns.exception
import dns.message
import dns.query
import jwt

from support import x509
from support.acme_ca import Ca
from support.acme_nodes import handshake, validate_at
from support.alerts import Fault, Receiver, incidents
from support.api import backend, route
from support.cluster import skeinctl
from support.docker_agent import Agent, Engine, traefik
from support.internet import ZONE, values, zone
from support.origin import Origin
from support.pooled import FAILURES, HttpClient
from support.wait import until

DEADLINE_S = 90
# The names of objects repeat. Each new one would add a tombstone, history records and an hour of traffic figures,
# whose limits a soak does not reach. What a node must not keep, such as a stranger's name, is always new.
NAMES = 8


def eventually(check, what):
    return until(check, what, DEADLINE_S, pause=0.5)


def await_origin(site, host, origin):
    def is_reached():
        try:
            return all(node.get(host).text.strip() == origin.name for node in site.steady)
        except http.client.HTTPException:  # its owner was killed
            return False

    eventually(is_reached, f"{host} reaches {origin.name}")


class Feature:
    settings = {}  # its part of Settings
    incidents = ()  # the pairs of code and subject that it causes on purpose

    def objects(self):
        return []


class OnDemandTls(Feature):
    """Customers come and go, and strangers send names that nobody has."""

    def __init__(self, site):
        (site.folder / "ca").mkdir()
        self.site, self.ca, self.name, self.numbers = site, Ca(site.folder / "ca", site), None, itertools.count()
        self.ask = site.closing(Origin("ask", status=lambda path: 200 if path.endswith(f"={self.name}") else 404))
        validate_at(self.ca, site.owner)
        self.settings = {"acme": {**self.ca.settings, "retryInterval": "1s", "namespaceOrders": 10000}}

    def objects(self):
        tls = {"termination": "Edge", "onDemand": {"ask": {"backend": "ask", "path": "/"}}}
        return [backend("ask", self.ask.address),
                {"kind": "Route", "metadata": {"name": "customers"},
                 "spec": {"host": "*.customers.test", "respond": {"body": "customer"}, "tls": tls}}]

    def round(self, rng):
        node = rng.choice(self.site.steady)
        name = self.name = f"c{next(self.numbers) % NAMES}.customers.test"
        eventually(lambda: handshake(node, name, self.ca.root), f"{name} gets a certificate")
        self.name = None
        for _ in range(20):
            stranger = f"s{rng.getrandbits(48):x}.customers.test"
            served = eventually(lambda name=stranger: handshake(node, name), "a stranger's handshake ends")
            assert stranger.encode() not in served, f"{stranger} got a certificate"
        eventually(lambda: node.api.delete("certificates", f"acme.{name}", ack=None), f"{name} is deleted")


class FetchedCrls(Feature):
    """Each new list revokes the other one of two clients."""

    def __init__(self, site):
        self.site, self.ca, self.numbers = site, x509.issue("clients"), itertools.count(2)
        self.clients = [x509.issue(name, self.ca) for name in ("ann", "bob")]
        self.server, self.origin = site.enter_context(Receiver()), site.closing(Origin("mtls"))
        self.server.body = x509.crl(self.ca, number=1).encode()

    def objects(self):
        auth = {"policy": "Required", "ca": self.ca.pem, "crlUrls": [self.server.url], "crlInterval": "2s"}
        return [backend("mtls", self.origin.address),
                route("mtls", "mtls.site.test", "mtls", tls={"termination": "Edge", "clientAuth": auth})]

    @staticmethod
    def admits(node, identity):
        client = HttpClient(("127.0.0.1", node.https_port), "h1", "mtls.site.test", identity=identity)
        try:
            client.begin("GET")
            return client.peer.getresponse().status == 200
        except FAILURES:
            return False
        finally:
            client.close()

    def round(self, rng):
        self.clients.reverse()
        (valid, revoked), node = self.clients, rng.choice(self.site.steady)
        self.server.body = x509.crl(self.ca, revoked, number=next(self.numbers), strangers=500).encode()
        eventually(lambda: not self.admits(node, revoked) and self.admits(node, valid), "the new list applies")


class Alerts(Feature):
    """An endpoint fails its check and recovers, and a webhook is told of both."""

    def __init__(self, site):
        self.receiver, self.fault = site.enter_context(Receiver()), site.enter_context(Fault(site.owner))
        self.settings = {"alerts": {"openAfter": "1s", "closeAfter": "3s", "webhooks": [self.receiver.webhook("ops")],
                                    "heartbeat": {"url": f"{self.receiver.url}/heartbeat", "interval": "10s"}}}
        self.node, self.incidents = site.owner, [("EndpointDown", self.fault.subject)]

    def _told(self, state):
        return {number for number, told in self.receiver.told("ops", self.fault.subject) if told == state}

    def _open(self):
        return {item["id"] for item in incidents(self.node, self.fault.subject) if item["state"] == "Open"}

    def round(self, _):
        self.fault.begin()
        try:
            opened = eventually(lambda: self._open() & self._told("Open"), "the webhook hears of the open incident")
        finally:
            self.fault.end()
        eventually(lambda: not self._open() and opened & self._told("Closed"), "the webhook hears of its end")
        del self.receiver.accepted[:-50]


class DnsAnswers(Feature):
    def __init__(self, site):
        self.site = site
        self.addresses = {node: f"127.0.53.{number}" for number, node in enumerate(site, 1)}

    def objects(self):
        return [zone(), *({"kind": "Node", "metadata": {"name": node.name}, "spec": {"publicAddresses": [address]}}
                          for node, address in self.addresses.items())]

    def _has_steady_nodes(self, node, send):
        try:
            response = send(dns.message.make_query(ZONE, "A"), "127.0.0.1", 5, node.dns_port)
        except dns.exception.Timeout:
            return False
        return {self.addresses[one] for one in self.site.steady} <= set(values(response))

    def round(self, rng):
        for send in rng.choices([dns.query.udp, dns.query.tcp], k=20):
            eventually(lambda send=send: self._has_steady_nodes(rng.choice(self.site.steady), send), "DNS answers")


class Deployments(Feature):
    def __init__(self, site):
        self.site, self.origins = site, [site.closing(Origin(name)) for name in ("blue", "green")]

    def objects(self):
        return [backend("deployed", self.origins[0].address), route("deployed", "deployed.test", "deployed")]

    def round(self, rng):
        self.origins.reverse()
        result = skeinctl("deploy", "deployed", self.origins[0].address, "--successes", "2", "--drain-timeout", "10s",
                          server=rng.choice(self.site.steady), timeout=3 * DEADLINE_S)
        assert result.returncode in (0, 4), result.stderr  # 4: a node was killed before it had confirmed
        await_origin(self.site, "deployed.test", self.origins[0])


class Containers(Feature):
    """The agent follows containers, each of which has a new host."""

    def __init__(self, site):
        self.site, self.numbers = site, itertools.count()
        self.engine, self.origin = site.closing(Engine()), site.closing(Origin("container"))
        agent = Agent(f"unix://{self.engine.socket}", site.folder / "agent.log", "-n", "containers", "--machine", "m1",
                      "--entrypoint", "web=http", "--machine-address", "127.0.0.1", "--linger", "1s",
                      "--server", ",".join(node.url for node in site.steady))
        site.callback(agent.stop)

    def round(self, _):
        number = next(self.numbers)
        name, host = f"web{number % NAMES}x", f"web{number}.test"
        container = self.engine.run(name, traefik(name, f"Host(`{host}`)"), self.origin.port)
        try:
            await_origin(self.site, host, self.origin)
        finally:
            self.engine.remove(container)
        eventually(lambda: not self.site.api.list("routes", "?namespace=containers"), "the route is removed")


class AdminSignIn(Feature):
    """Ever new users read what the dashboard shows."""

    def __init__(self, site):
        self.site, self.provider = site, site.provider
        rule = {"require": [{"claim": "groups", "values": ["ops"]}], "role": "Viewer", "namespaces": ["*"]}
        self.settings = {"adminAuth": {"issuers": [
            {"name": "staff", "issuer": self.provider.issuer, "audiences": ["admin"], "rules": [rule]}]}}

    def round(self, rng):
        node = rng.choice(self.site.steady)
        for group, status in (("ops", 200), ("sales", 403)):
            claims = {"iss": self.provider.issuer, "aud": "admin", "sub": f"user{rng.getrandbits(32)}",
                      "exp": int(time.time()) + 600, "groups": [group]}
            headers = {"Authorization": f"Bearer {jwt.encode(claims, self.provider.key, 'RS256')}"}
            for path in ("problems", "incidents", "traffic", "routes") if status == 200 else ("routes",):
                node.api.call("GET", f"/v1/{path}", headers=headers, timeout=DEADLINE_S, expect=status)


FEATURES = (OnDemandTls, FetchedCrls, Alerts, DnsAnswers, Deployments, Containers, AdminSignIn)
