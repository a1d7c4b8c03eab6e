"""The running nodes of a test, together with the endpoints and clients that end with them."""

import contextlib
from pathlib import Path

from support.api import apply
from support.cluster import Cluster
from support.non_owner import start_sharded
from support.ports import free_port

# No stall of a busy machine reaches these timeouts. A test shortens the one that it examines.
LONG_TIMEOUTS = dict.fromkeys(("connect", "client", "server", "clientHeader", "tlsInspect"), "5m")


class Site(Cluster, contextlib.ExitStack):
    """Nodes with HTTP and HTTPS listeners. `owner` owns every host, and `front` forwards to it.

    Tests get one from the fixtures `make_site` and `module_site`. A subclass adds the objects and requests of a
    feature. With `access_log`, the owner writes its access log to the file of that name.
    """

    def __init__(self, folder, size=2, workers=1, access_log=False):
        Cluster.__init__(self, folder, size, workers)
        contextlib.ExitStack.__init__(self)
        self.callback(self.stop)
        self.folder = Path(folder)
        self.owner, self.front = self.nodes[0], self.nodes[-1]
        self.api = self.owner.api
        for node in self.nodes:
            node.https_port = free_port()
        if access_log:
            self.access_log = self.owner.access_log = self.folder / "access.log"

    def start(self):
        """A single node gets no Shard."""
        if len(self.nodes) > 1:
            start_sharded(self)
        else:
            self.start_owner()
        self.api.put("settings", "default", {"timeouts": LONG_TIMEOUTS})
        return self

    def start_owner(self, env=None):
        self.owner.start(extra=("--listen.https", f"127.0.0.1:{self.owner.https_port}"), env=env).wait_ready()

    def closing(self, resource):
        """Returns the resource, and closes it before the nodes stop."""
        return self.enter_context(contextlib.closing(resource))

    def apply(self, *objects):
        return apply(self, *objects)
