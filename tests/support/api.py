"""The admin API of one node, as the tests speak it."""

import json
import re

from support import client
from support.threads import wait_idle
from support.wait import SLOW, until

ACK_SECONDS = min(round(40 * SLOW), 600)


class ApiError(AssertionError):
    """A status that the test did not ask for."""


def _accepts(expect, status):
    return expect is None or status in (expect if isinstance(expect, (tuple, list, set)) else (expect,))


def _checked(answer, expect, method, path):
    if not _accepts(expect, answer.status):
        raise ApiError(f"{method} {path}: wanted {expect}, got {answer}")
    return answer


class Api:
    def __init__(self, port):
        self.port = port
        self.pid = None  # of the node, if known

    def call(self, method, path, body=None, headers=None, timeout=20.0, expect=None):
        """body: bytes or text as they are, anything else as JSON. expect: status or statuses.

        A write that is refused for its impact is confirmed, as with `skeinctl --yes`, unless the test expects 409 or
        the path has `strict` or `accept`. The endpoints of tests are on loopback, so a tenant that is refused one gets
        the grant, unless the test expects 403.
        """
        headers = dict(headers or {})
        if body is not None and not isinstance(body, (bytes, str)):
            body = json.dumps(body)
            headers.setdefault("Content-Type", "application/json")
        if isinstance(body, str):
            body = body.encode()
        if path == "/metrics" and self.pid:
            wait_idle(self.pid)
        answer = client.request(self.port, method, path, body, headers, timeout)
        while answer.status == 403 and (expect is None or not _accepts(expect, 403)) and (
                wanted := re.search(r"loopback.*skeinctl grant (\S+) .*'(127\.[\d.]+|::1)'", answer.text)):
            self.grant(*wanted.groups())
            answer = client.request(self.port, method, path, body, headers, timeout)
        if (answer.status == 409 and "warningKind" in answer.text and (expect is None or not _accepts(expect, 409))
                and not re.search(r"[?&](strict|accept)\b", path)):
            confirmed = f"{path}{'&' if '?' in path else '?'}accept=all"
            answer = client.request(self.port, method, confirmed, body, headers, timeout)
        return _checked(answer, expect, method, path)

    @staticmethod
    def path(kind, name=None, namespace="default"):
        """Path of a kind's objects ("routes"), or of one of them."""
        if name is None:
            return f"/v1/{kind}"
        if kind in _CLUSTER_WIDE:
            return f"/v1/{kind}/{name}"
        return f"/v1/namespaces/{namespace}/{kind}/{name}"

    def get(self, kind, name, namespace="default"):
        return self.call("GET", self.path(kind, name, namespace), expect=200).json()

    def list(self, kind, query=""):
        return self.call("GET", f"/v1/{kind}{query}", expect=200).json()["items"]

    def write(self, method, path, body=None, headers=None, expect=200, ack="all"):
        """Writes, and returns when every running node has the result and routes by it.

        A test of partitions, killed nodes, failing disks, latency or ordering passes ack=None. That waits for this
        node alone, and ack="default" sends no parameter. An `ack`, `wait` or `ackTimeout` parameter in the path is sent as it
        is. Otherwise the node gets ACK_SECONDS to confirm, unless the test accepts the status 202.
        """
        if ack != "default" and not re.search(r"[?&](ack|wait)=", path):
            path += f"{'&' if '?' in path else '?'}ack={ack or 1}"
        if re.search(r"[?&](ack|wait)=", path) and "ackTimeout=" not in path and not _accepts(expect, 202):
            path += f"&ackTimeout={ACK_SECONDS}s"
            return self.call(method, path, body, headers, ACK_SECONDS + 20.0 * SLOW, expect)
        return self.call(method, path, body, headers, timeout=20.0 * SLOW, expect=expect)

    def put(self, kind, name, spec, namespace="default", labels=None, headers=None, expect=(200, 201), ack="all"):
        metadata = {"name": name}
        if kind not in _CLUSTER_WIDE:
            metadata["namespace"] = namespace
        if labels:
            metadata["labels"] = labels
        body = {"kind": _KINDS[kind], "metadata": metadata, "spec": spec}
        return self.write("PUT", self.path(kind, name, namespace), body, headers, expect, ack)

    def grant(self, namespace, *grants):
        """Adds to the grants of a Namespace, which need not exist."""
        stored = self.call("GET", self.path("namespaces", namespace), expect=(200, 404))
        document = stored.json() if stored.status == 200 else {"kind": "Namespace", "metadata": {"name": namespace}}
        spec = document.setdefault("spec", {})
        assert not set(grants) <= set(spec.get("grants", [])), f"{namespace} has {grants} already"
        spec["grants"] = [*spec.get("grants", []), *grants]
        self.write("POST", "/v1/apply", document, expect=(200, 202))

    def delete(self, kind, name, namespace="default", expect=(200, 204), ack="all"):
        return self.write("DELETE", self.path(kind, name, namespace), expect=expect, ack=ack)

    def apply(self, manifest, query="", expect=200, headers=None, ack="all"):
        return self.write("POST", f"/v1/apply{query}", manifest, headers, expect, ack)

    def cluster(self):
        return self.call("GET", "/v1/cluster", expect=200).json()

    def metrics(self, prefix=""):
        """{"name{label="x"}": value}"""
        text = self.call("GET", "/metrics", expect=200).text
        samples = {}
        for line in text.splitlines():
            match = line.startswith(prefix) and _SAMPLE.fullmatch(line)
            if match:
                samples[match.group(1)] = float(match.group(2))
        return samples

    def metric(self, name):
        """The sum over all label sets of a metric."""
        return sum(
            value for key, value in self.metrics(name).items() if key.partition("{")[0] == name
        )

    def resident_kib(self):
        return self.metrics()["process_resident_memory_bytes"] / 1024

    def is_ready(self):
        return self.call("GET", "/readyz").status == 200

    def wait_ready(self, timeout=30.0):
        until(self.is_ready, f"node with admin port {self.port} is ready", timeout)


_SAMPLE = re.compile(r"([a-zA-Z_:][\w:]*(?:\{.*\})?) (\S+)")
_CLUSTER_WIDE = ("namespaces", "settings", "nodes", "shards", "listeners", "dnszones")
_KINDS = {
    "namespaces": "Namespace",
    "routes": "Route",
    "backends": "Backend",
    "endpoints": "Endpoint",
    "settings": "Settings",
    "tcproutes": "TcpRoute",
    "udproutes": "UdpRoute",
    "nodes": "Node",
    "shards": "Shard",
    "listeners": "Listener",
    "addresslists": "AddressList",
    "dnszones": "DnsZone",
}


def route(name, host, *targets, namespace="default", path=None, **spec):
    """A Route object. A target is a backend's name or (name, weight)."""
    to = [{"backend": t} if isinstance(t, str) else {"backend": t[0], "weight": t[1]} for t in targets]
    body = {"host": host, "to": to, **spec}
    if path is not None:
        body["path"] = path
    return {"kind": "Route", "metadata": {"namespace": namespace, "name": name}, "spec": body}


def tcp_route(name, port, *targets, namespace="default", **spec):
    """A TcpRoute object. A target is a backend's name or (name, weight)."""
    to = [{"backend": t} if isinstance(t, str) else {"backend": t[0], "weight": t[1]} for t in targets]
    return {"kind": "TcpRoute", "metadata": {"namespace": namespace, "name": name},
            "spec": {"port": port, "to": to, **spec}}


def udp_route(name, port, *targets, namespace="default", **spec):
    """A UdpRoute object, with the arguments of tcp_route."""
    return {**tcp_route(name, port, *targets, namespace=namespace, **spec), "kind": "UdpRoute"}


def policy(name, fields, namespace="default", **selection):
    """A Policy object that gives these fields to the Routes that `hosts` and `selector` select."""
    return {"kind": "Policy", "metadata": {"namespace": namespace, "name": name},
            "spec": {**selection, "route": fields}}


def backend(name, *addresses, namespace="default", **spec):
    """A Backend object with its endpoints."""
    body = {"endpoints": [{"address": address} for address in addresses], **spec}
    return {"kind": "Backend", "metadata": {"namespace": namespace, "name": name}, "spec": body}


def address_list(name, *networks, namespace="default", **spec):
    return {"kind": "AddressList", "metadata": {"namespace": namespace, "name": name},
            "spec": {"networks": list(networks), **spec}}


def documents(*objects):
    """One manifest of several objects: JSON is YAML."""
    return "\n---\n".join(json.dumps(item) for item in objects)


def apply(nodes, *objects, **options):
    """Applies the objects through a node, or the first of several, and returns when every running node serves them."""
    node = nodes if hasattr(nodes, "api") else nodes[0]
    return node.api.apply(documents(*objects), **options)
