"""Several routers on one API server: releases of Skein, and a model of the OpenShift router."""

import contextlib
import http.server
import json
import pathlib
import threading

import lab
from objects import make
from support import client
from support.wait import until

LABEL = "skein.dev/controller"


class Release(contextlib.ExitStack):
    """Nodes, a controller and classes, as the chart makes them. Each item of `labels` gives one node."""

    def __init__(self, kube, folder, namespace, *flags, name=None, labels=("",), credentials=None):
        super().__init__()
        self.kube, self.ns, self.id = kube, kube.namespace(namespace), f"{namespace}.controller"
        self.suffix = f"/{name}" if name else ""
        self.tier = lab.Tier(folder / namespace, len(labels), workers=1)
        self.callback(self.tier.stop)
        for node, own in zip(self.tier, labels):
            node.https_port = lab.free_port()
            node.start([] if node is self.tier[0] else [self.tier[0].gossip_address],
                       ["--listen.https", f"127.0.0.1:{node.https_port}", f"--node.labels={own}"])
        self.tier.wait_ready()
        kubeconfig = pathlib.Path(credentials or kube.kubeconfig())
        content = json.loads(kubeconfig.read_text())
        content["contexts"][0]["context"]["namespace"] = namespace
        kubeconfig.write_text(json.dumps(content))
        self.controller = lab.Controller(
            kube.folder, "--kubeconfig", kubeconfig, *self.tier.server_flags(),
            f"--lease={namespace}/controller", *flags, *(named(name) if name else ()))
        self.callback(self.controller.stop)

    def classes(self, name, **annotations):
        return [make("IngressClass", None, name, {LABEL: self.id}, annotations,
                     spec={"controller": f"skein.dev/ingress{self.suffix}"}),
                make("GatewayClass", None, name, {LABEL: self.id},
                     spec={"controllerName": f"skein.dev/gateway{self.suffix}"})]

    def own(self, kind, name, annotations=None, labels=None, **spec):
        """A cluster-wide object of this release."""
        return make(kind, None, name, {LABEL: self.id, **(labels or {})}, annotations, spec=spec)

    def restart(self, *flags):
        self.controller.stop()
        self.controller.flags += flags
        return self.controller.start().wait_synced()

    def expect(self, table, node=0):
        """Waits until each host gives its status."""
        def check():
            found = {host: self.tier[node].get(host, "/").status for host in table}
            assert found == table, found
            return True

        until(check, f"{self.ns} responds with {table}", 60)


def named(name):
    return f"--router-name={name}", "--named-router", "--managed-by=default"


class Objects(contextlib.ExitStack):
    """Applies objects, and deletes them when the context ends."""

    def __init__(self, kube):
        super().__init__()
        self.kube = kube

    def apply(self, *objects):
        for item in objects:
            self.callback(self.kube.delete, item["kind"], item["metadata"]["name"], item["metadata"].get("namespace"))
            stored = self.kube.apply(item)
        return stored

    def get(self, item):
        return self.kube.get(item["kind"], item["metadata"]["name"], item["metadata"].get("namespace"))

    def summary(self, item):
        """What the status says about where the object is served."""
        status = self.get(item).get("status", {})
        if item["kind"] == "Route":
            return {entry["routerName"]: entry.get("routerCanonicalHostname") for entry in status.get("ingress") or []}
        if item["kind"] == "Ingress":
            return [entry.get("ip") or entry["hostname"] for entry in status["loadBalancer"].get("ingress", [])]
        if item["kind"] == "Gateway":
            return [entry["value"] for entry in status.get("addresses", [])]
        return {(entry.get("parentRef") or entry["ancestorRef"])["name"]:
                (entry["controllerName"], entry["conditions"][0]["reason"])
                for entry in status.get("parents") or status.get("ancestors") or []}

    def expect(self, *pairs):
        def check():
            for item, wanted in pairs:
                assert self.summary(item) == wanted, (item["metadata"]["name"], self.get(item).get("status"))
            return True

        until(check, "the statuses are right", 60)

    def condition(self, item, kind):
        found = [one for one in self.get(item).get("status", {}).get("conditions", []) if one["type"] == kind]
        return found and f"{found[0]['status']} {found[0]['reason']} {found[0]['message']}"

    def wait_condition(self, item, kind, text):
        def check():
            assert text in self.condition(item, kind)
            return True

        until(check, f"{kind} of {item['metadata']['name']} says {text}", 60)

    def wait_event(self, item, reason):
        return until(lambda: [event["message"] for event in self.kube.list("Event")
                              if (event["involvedObject"]["name"], event["involvedObject"].get("namespace", ""),
                                  event["reason"])
                              == (item["metadata"]["name"], item["metadata"].get("namespace", ""), reason)],
                     f"there is an Event {reason}", 60)[0]

    def assert_settled(self, items, *releases):
        """No object changes while each controller restarts and compares everything again."""
        def versions():
            return {(item["kind"], item["metadata"]["name"]): self.get(item)["metadata"]["resourceVersion"]
                    for item in items}

        for release in releases:
            release.controller.wait_synced()
        before = versions()
        for release in releases:
            assert release.restart().metric("status_writes_total") == 0
        assert versions() == before


class _Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200 if self.headers["Host"] in self.server.hosts else 503)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *arguments):
        """The tests count responses instead."""


class OpenShiftRouter(http.server.ThreadingHTTPServer):
    """Admits the Routes that `selects` accepts, and responds for their hosts.

    Like the real router, it takes any entry with its name for its own, and corrects the host names and the condition
    Admitted. Like its operator, it removes that entry from a Route that it no longer selects.
    """

    def __init__(self, kube, name="default", hostname="router-default.apps.test", selects=lambda route: True):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.kube, self.name, self.hostname, self.selects = kube, name, hostname, selects
        self.hosts, self.corrections = set(), 0
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def __exit__(self, *error):
        self.shutdown()
        self.server_close()

    def _entries(self, route):
        entries = route.get("status", {}).get("ingress") or []
        others = [entry for entry in entries if entry["routerName"] != self.name]
        own = {"routerName": self.name, "host": route["spec"]["host"], "wildcardPolicy": "None",
               "conditions": [{"type": "Admitted", "status": "True"}],
               **({"routerCanonicalHostname": self.hostname} if self.hostname else {})}
        if not self.selects(route):
            return entries, others
        return entries, entries if own in entries else [*others, own]

    def sync(self):
        """One pass over all Routes. Returns whether it had nothing to write."""
        routes, is_done = self.kube.list("Route"), True
        self.hosts = {route["spec"]["host"] for route in routes if self.selects(route)}
        for route in routes:
            old, new = self._entries(route)
            if new != old:
                metadata, is_done = route["metadata"], False
                answer = self.kube.call(
                    "PATCH", self.kube.path("Route", metadata["name"], metadata["namespace"]) + "/status",
                    {"metadata": {"resourceVersion": metadata["resourceVersion"]}, "status": {"ingress": new}},
                    "application/merge-patch+json", expect=(200, 404, 409))
                self.corrections += answer.status == 200 and len(new) == len(old)
        return is_done

    def settle(self):
        until(self.sync, "the OpenShift router has written its entries", 60)

    def get(self, host, path):
        return client.request(self.server_port, "GET", path, headers={"Host": host})
