"""A host with auth.oidc, its scripted provider and its endpoint. Visitors use the second node."""

import itertools

from support.api import backend, route
from support.echo import Echo
from support.oidc import MockProvider, Visitor
from support.wait import until

NUMBERS = itertools.count()


class ProtectedHost:
    def __init__(self, nodes):
        self.api, self.port, self.nodes = nodes[0].api, nodes[1].http_port, nodes
        self.provider, self.app = MockProvider(), Echo()
        self.name = f"s{next(NUMBERS)}"
        self.host = f"{self.name}.test"
        self.api.apply(backend(self.name, self.app.address))

    def route(self, suffix="", spec=None, **oidc):
        auth = {"oidc": {"issuer": self.provider.issuer, "clientId": "app", "clientSecret": "hidden",
                         **({} if "require" in oidc else {"emailDomains": ["*"]}), **oidc}}
        return route(self.name + suffix, self.host, self.name, auth=auth, **(spec or {}))

    def serve(self, *routes):
        self.api.apply(list(routes or [self.route()]))
        until(lambda: self.visitor().get("/", "POST").status == 401, "the route is served")
        return self.visitor()

    def visitor(self):
        return Visitor(self.port, self.host)

    def status(self, name=None, namespace="default"):
        return str(self.nodes[1].api.get("routes", name or self.name, namespace)["status"])

    def shows(self, text, *where):
        until(lambda: text in self.status(*where), f"the status has {text!r}")
