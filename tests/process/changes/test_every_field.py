"""No change of a field fails a client that both configurations accept, also on a connection that is already open.

field_samples.yaml has the changes, and the schema says which fields they must cover. At the small size, each
client has a request in progress or an idle connection during a change, and makes a request after it. At the full size,
all clients are busy all the time, and each field of a sample is also changed alone.
"""

import base64
import contextlib
import copy
import json
import runpy
import threading
from pathlib import Path

import jwt
import pytest
import yaml
from cryptography.hazmat.primitives import serialization

from support import quic, tokens, udp, x509
from support.api import address_list, backend, documents, policy, route, tcp_route, udp_route
from support.auth import SECRET
from support.cluster import TOP
from support.oidc import RSA, MockProvider
from support.pooled import FAILURES, AnyEndpoint, EchoClient, HttpClient, client_context
from support.ports import free_port
from support.site import LONG_TIMEOUTS, Site
from support.size import SCALE
from support.wait import SLOW, until

SAMPLES = yaml.safe_load(Path(__file__).with_name("field_samples.yaml").read_text())
ALONE = SAMPLES.pop("alone")
HOST = "a.site.test"
API_KEY = "key-of-ann-0123456789"

EXCLUDED = {
    "Token": "a token grants access to the admin API, and no route reads it",
    "VirtualAddress": "it needs network namespaces; tests/net/operations.py changes it under traffic",
    "DnsZone": "no route reads it; the tests in process/dns change it under traffic",
    "Settings.adminAuth": "no route reads it; admin/test_sign_in.py changes it",
    "Listener.port": "the old and the new port have no client in common",
    "Listener.protocol": "plaintext and TLS have no client in common",
    "Endpoint.address": "it is the identity of the Endpoint; the samples of Backend.endpoints replace addresses",
    "Endpoint.backend": "it is the identity of the Endpoint",
    "Backend.denyLocalAddresses": "it refuses every endpoint that a test has",
    "Backend.wafOnly": "it refuses every route that sends clients to the Backend",
    "Route.respond.close": "it serves no client",
    "AddressList.digest": "the node sets it",
    "AddressList.packed": "it is a stored form that the API does not accept",
}


# ---- the fields that the samples must cover ----

def changed_paths(old, new, path):
    """The paths of all fields whose values differ, without the positions in lists."""
    if old == new:
        return set()
    paths = {path}
    if isinstance(old, list) or isinstance(new, list):
        for item in (old or []) + (new or []):
            paths |= changed_paths(None, item, path)
    elif isinstance(old, dict) or isinstance(new, dict):
        for name in {*(old or {}), *(new or {})}:
            paths |= changed_paths((old or {}).get(name), (new or {}).get(name), f"{path}.{name}")
    return paths


def test_each_field_has_a_sample_or_a_reason():
    """A message that several fields share needs each of its fields once."""
    generator = runpy.run_path(str(Path(TOP, "proto/generate.py")))
    schema = generator["Schema"]({name: Path(TOP, name).read_text() for name in generator["SOURCES"]})
    sampled = set()
    for key, samples in (*SAMPLES.items(), *ALONE.items()):
        for sample in samples:
            sampled |= changed_paths(None, sample, key.partition("/")[0])
    paths_of = {}
    for kind in schema.kinds:
        for path, field, _ in schema.walk(kind.fields[1], kind.name):
            paths_of.setdefault(field.place, []).append(path)
    known = {path for paths in paths_of.values() for path in paths}
    assert EXCLUDED.keys() <= known and not EXCLUDED.keys() & sampled

    def is_covered(path):
        return path in sampled or any(f"{path}.".startswith(f"{prefix}.") for prefix in EXCLUDED)

    assert not [paths[0] for paths in paths_of.values() if not any(map(is_covered, paths))]


# ---- the site ----

def document(kind, name, **spec):
    return {"kind": kind, "metadata": {"name": name}, "spec": spec}


def merged(spec, sample):
    if not isinstance(spec, dict) or not isinstance(sample, dict):
        return sample
    both = {**spec, **{name: merged(spec.get(name), value) for name, value in sample.items()}}
    return {name: value for name, value in both.items() if value is not None}


def three_ports():
    """Returns the middle one of three consecutive ports."""
    ports = [free_port(), free_port(), free_port()]
    while ports[-1] - ports[-3] != 2:
        ports.append(free_port())
    return ports[-2]


class FieldSite(Site):
    """`objects` has the unchanged objects by the keys of the samples, and `values` what their $NAMEs stand for."""

    def start(self):
        super().start()
        self.ca = x509.issue("ca")
        self.leaf, self.ann = x509.issue("*.site.test", self.ca), x509.issue("ann", self.ca)
        self.ports = {"tcp": three_ports(), "tls": free_port(), "secure": free_port(), "plain": free_port()}
        self.web, self.second = (self.closing(AnyEndpoint(self.leaf)) for _ in range(2))
        self.provider = self.closing(MockProvider())
        self.values = self._values()
        self.objects = self._objects()
        self.apply(*(item for key, item in self.objects.items() if not key.startswith("EndpointDrain/")))
        return self

    def _values(self):
        renewed, rsa = x509.issue("*.site.test", self.ca), x509.issue("*.site.test", self.ca, key=RSA)
        closed, port = f"127.0.0.1:{free_port()}", self.ports["tcp"]
        values = {
            "INTERMEDIATE": x509.issue("issuing", self.ca, ca=True).pem + self.ca.pem,
            "CA": self.ca.pem, "CAS": self.ca.pem + x509.issue("other").pem, "CRL": x509.crl(self.ca),
            "CRL_URL": f"http://{closed}/ca.crl", "JWT_SECRET": SECRET, "API_KEY": API_KEY, "HASH": "ab" * 32,
            "JWKS": json.dumps({"keys": [json.loads(jwt.algorithms.RSAAlgorithm.to_jwk(RSA.public_key()))]}),
            "PUBLIC_KEY": RSA.public_key().public_bytes(
                x509.PEM, serialization.PublicFormat.SubjectPublicKeyInfo).decode(),
            "PROVIDER": self.provider.issuer, "DISCOVERY": f"{self.provider.issuer}/.well-known/openid-configuration",
            "ENDPOINT": self.web.address, "SECOND": self.second.address, "PORT": self.web.port, "CLOSED": closed,
            "COLLECTOR": f"https://{self.web.address}", "DIRECTORY": f"https://{closed}/a",
            "SECOND_DIRECTORY": f"https://{closed}/b", "TCP_PORT": port, "TCP_PORT_BELOW": port - 1,
            "TCP_PORT_ABOVE": port + 1, "FRONT_SELECTOR": f"name={self.front.name}",
            "NODE_ADDRESS": self.owner.tcp_host}
        for name, leaf in (("NEW", renewed), ("RSA", rsa)):
            values |= {f"{name}_CHAIN": leaf.chain, f"{name}_KEY": leaf.key_pem,
                       f"{name}_OCSP": base64.b64encode(x509.ocsp_response(leaf, self.ca, self.ca)).decode()}
        return values

    def _objects(self):
        edge = {"termination": "Edge", "insecure": "Allow"}
        listed = f"listed/{self.web.address}"
        objects = [
            document("Namespace", "default"),
            document("Settings", "default", timeouts=LONG_TIMEOUTS, tls={"http3": True}),
            self.leaf.document(), x509.issue(HOST, self.ca).document("second"), address_list("clients", "127.0.0.0/8"),
            document("Listener", "secure", port=self.ports["secure"], protocol="Https"),
            document("Listener", "plain", port=self.ports["plain"]),
            backend("web", self.web.address), backend("spare", self.second.address),
            backend("keys", self.provider.address),
            backend("udp", self.closing(udp.Server()).address, protocol="Udp"),
            document("Backend", "listed", healthCheck={"type": "Http", "interval": "1m"}),
            document("Endpoint", listed, backend="listed", address=self.web.address),
            document("Endpoint", f"listed/{self.second.address}", backend="listed",
                     address=self.second.address),
            document("EndpointDrain", listed),
            route("site", HOST, "web", tls={**edge, "certificate": "web"},
                  listeners=["https", "http", "secure", "plain"]),
            route("listed", "listed.site.test", "listed", tls=edge, allowFrom=["list:clients"]),
            route("stream", "stream.site.test", "web", tls={"termination": "Stream"}),
            policy("site", {"timeouts": {"queue": "2m"}}, hosts=[HOST]),
            tcp_route("tcp", self.ports["tcp"], "raw"), udp_route("udp", self.ports["tcp"], "udp"),
            tcp_route("tls", self.ports["tls"], "spare", tls={"termination": "Edge", "certificate": "web"})]
        if self.front is self.owner:
            objects.append(backend("raw", self.web.address))
        else:
            raw = self.closing(AnyEndpoint(self.leaf, ("127.255.0.9", self.ports["tcp"])))
            objects += [backend("raw", raw.address), document("Shard", "all", nodeSelector=f"name={self.owner.name}"),
                        document("Node", self.front.name)]
        names = {listed: "listed", self.front.name: "front"}
        return {f"{item['kind']}/{names.get(item['metadata']['name'], item['metadata']['name'])}": item
                for item in objects}

    def filled(self, sample):
        if isinstance(sample, dict):
            return {name: self.filled(value) for name, value in sample.items() if name != "refuses"}
        if isinstance(sample, list):
            return [self.filled(value) for value in sample]
        return self.values[sample[1:]] if isinstance(sample, str) and sample.startswith("$") else sample

    def change(self, key, sample, expect=200):
        item = self.objects[key]
        return self.api.apply(documents({**item, "spec": merged(item["spec"], self.filled(sample))}), expect=expect)

    def clients(self, key):
        """The clients that the object can affect, through each node."""
        claims = {"sub": "ann", "iss": "issuer", "aud": "site", "exp": 4000000000}
        headers = {"authorization": f"Basic {base64.b64encode(b'ann:secret').decode()}", "x-key": API_KEY,
                   "x-token": tokens.token('"sub":"ann","iss":"issuer","aud":"site"'),
                   "x-signed": jwt.encode(claims, RSA, "RS256")}
        kind, _, name = key.partition("/")
        is_global = kind in ("Settings", "Namespace", "Shard", "Node", "Certificate")
        host = "listed.site.test" if name in ("listed", "clients") else HOST
        for node in self.nodes:
            secure, plain = ("127.0.0.1", node.https_port), ("127.0.0.1", node.http_port)
            if kind == "Listener":
                secure, plain = (node.tcp_host, self.ports["secure"]), (node.tcp_host, self.ports["plain"])
            if kind not in ("TcpRoute", "UdpRoute") and name not in ("raw", "stream"):
                for protocol in ("h1", "h1", "h1c", "h1c", "h2", "h2c", *(("h3",) if quic.connection else ())):
                    yield HttpClient(plain if protocol.endswith("c") else secure, protocol, host, identity=self.ann,
                                     path="/app/page", headers=headers)
            if is_global or key in ("Route/stream", "Backend/web"):
                yield EchoClient(secure, "stream", client_context(["echo"], self.ann), "stream.site.test")
            if is_global or kind == "TcpRoute" or name == "raw":
                yield EchoClient((node.tcp_host, self.ports["tcp"]))
                yield EchoClient((node.tcp_host, self.ports["tls"]), "tls", client_context(["echo"], self.ann))
            if is_global or kind == "UdpRoute":
                yield EchoClient((node.tcp_host, self.ports["tcp"]), "udp")


@pytest.fixture(name="site", scope="module")
def fixture_site(module_site):
    return module_site(FieldSite)


@pytest.fixture(name="lone_site", scope="module")
def fixture_lone_site(module_site):
    return module_site(FieldSite, size=1)


# ---- traffic ----

def attempt(client, action, *args):
    """Returns None, or why the request failed."""
    try:
        status = action(*args)
        if status is None or 200 <= status < 400:
            return None
        failure = f"status {status}"
    except FAILURES as error:
        failure = repr(error)
    client.close()
    return f"{client}: {failure}"


class HeldTraffic:
    """One HTTP/1 client of each pair is idle during a change. All other HTTP clients are in the middle of a request."""

    def __init__(self, clients):
        self.clients = clients
        self.idle = [client for client, twin in zip(clients, clients[1:]) if str(client) == str(twin)]

    def failures(self):
        """Maps each client that has failed since the last call to the reason."""
        found = {}
        for client in self.clients:
            failure = attempt(client, client.finish) if client.is_pending else None
            failure = failure or attempt(client, client.ask, "GET")
            if not failure and isinstance(client, HttpClient) and client not in self.idle:
                failure = attempt(client, client.begin)
            if failure:
                found[client] = failure
        return found

    def close(self):
        for client in self.clients:
            client.close()


class BusyTraffic:
    """Each client sends requests without end. One HTTP/1 client of each pair opens a connection for each of them."""

    def __init__(self, clients):
        self.clients, self.found, self.counts = clients, {}, dict.fromkeys(clients, 0)
        self.unpooled = [client for client, twin in zip(clients, clients[1:]) if str(client) == str(twin)]
        self.changed, self.stopped = threading.Condition(), threading.Event()
        self.threads = [threading.Thread(target=self._run, args=(client,)) for client in clients]
        for thread in self.threads:
            thread.start()

    def _run(self, client):
        while not self.stopped.wait(0.02):
            failure = attempt(client, client.ask, "POST" if self.counts[client] % 2 else "GET")
            if client in self.unpooled:
                client.close()
            with self.changed:
                self.counts[client] += 1
                if failure:
                    self.found[client] = failure
                self.changed.notify_all()
        client.close()

    def failures(self):
        with self.changed:
            due = {client: count + 2 for client, count in self.counts.items()}
            assert self.changed.wait_for(lambda: all(self.counts[client] >= due[client] for client in due), 60 * SLOW)
            found, self.found = self.found, {}
        return found

    def close(self):
        self.stopped.set()
        for thread in self.threads:
            thread.join()


def without_one_field(sample):
    """Yields the name of each innermost field, and the sample without it."""
    items = sample.items() if isinstance(sample, dict) else enumerate(sample)
    for key, value in items:
        if isinstance(value, dict) or (isinstance(value, list) and isinstance(value[0], dict)):
            parts = [(f"{key}.{name}", rest) for name, rest in without_one_field(value)]
        else:
            parts = [(key, None)] if key != "refuses" and value is not None else []
        for name, rest in parts:
            smaller = copy.copy(sample)
            smaller[key] = rest
            if rest is None:
                del smaller[key]
            yield name, smaller


def refused_anew(site, key):
    """The clients that the current configuration refuses on a new connection. An open one may not have failed yet."""
    refused = set()
    for client in site.clients(key):
        if attempt(client, client.ask, "POST"):
            refused.add(str(client))
        client.close()
    return refused


@contextlib.contextmanager
def traffic_of(site, key, refused=()):
    clients = [client for client in site.clients(key) if client.protocol not in refused]
    for client in clients:
        until(lambda one=client: not attempt(one, one.ask), f"{client} is served")
    with contextlib.ExitStack() as stack:
        stack.callback(site.change, key, {})
        traffic = stack.enter_context(contextlib.closing((BusyTraffic if SCALE else HeldTraffic)(clients)))
        assert not traffic.failures()
        yield traffic


def site_for(request, samples):
    return request.getfixturevalue("site" if samples is SAMPLES else "lone_site")


@pytest.mark.parametrize("samples, key", [pytest.param(samples, key, id=key + suffix) for samples, suffix in
                                          ((SAMPLES, ""), (ALONE, "-addresses")) for key in samples])
def test_no_change_fails_a_client(request, samples, key):
    site, found, before = site_for(request, samples), [], {}
    with traffic_of(site, key) as traffic:
        for sample in (*samples[key], {}):
            site.change(key, sample)
            refused = [*before.get("refuses", ()), *sample.get("refuses", ())]
            found += [f"{failure}, from {before} to {sample}" for client, failure in traffic.failures().items()
                      if client.protocol not in refused]
            before = sample
    assert not found, "\n".join(found)


@pytest.mark.scale
@pytest.mark.parametrize("key, index", [(key, index) for key in SAMPLES for index in range(len(SAMPLES[key]))])
def test_no_change_of_a_single_field_fails_a_client(site, key, index):
    """Without one of its fields, a sample may be invalid, or refuse some clients."""
    sample, found = SAMPLES[key][index], []
    site.change(key, sample)
    with traffic_of(site, key, sample.get("refuses", ())) as traffic:
        for name, smaller in without_one_field(sample):
            if site.change(key, smaller, expect=(200, 422)).status == 422:
                continue
            failures = traffic.failures()
            refused = refused_anew(site, key)
            site.change(key, sample)
            found += [f"{failure}, without {name}" for client, failure in (failures | traffic.failures()).items()
                      if str(client) not in refused]
    assert not found, "\n".join(found)


@pytest.mark.parametrize("before, after", [(1, 2), (2, 1)])
def test_a_waiting_request_uses_the_new_protocol_of_its_backend(lone_site, before, after):
    site, name = lone_site, f"waits-for-{after}"
    site.apply(backend(name, site.values["CLOSED"], protocol=f"Http{before}", waitForEndpoint="1m"),
               route(name, f"{name}.test", name))
    with contextlib.closing(AnyEndpoint(site.leaf)) as endpoint, contextlib.closing(
            HttpClient(("127.0.0.1", site.owner.http_port), "h2c", f"{name}.test")) as client:
        client.begin()
        client.peer.ping()
        site.apply(backend(name, endpoint.address, protocol=f"Http{after}", waitForEndpoint="1m"))
        assert (client.finish(), endpoint.versions) == (200, [after])
