"""Ways to reach a route through a node that does not own it."""

from support.ports import free_port
from support.proxy_driver import Driver
from support.wait import until


def start_sharded(cluster):
    """Starts the nodes with HTTPS listeners (https_port) and makes the first node the only owner."""
    owner = cluster[0]
    for node in cluster:
        node.https_port = free_port()
        node.start(join=[] if node is owner else [owner.gossip_address],
                   extra=("--cluster.ownerJoin", "300ms", "--node.labels", f"name={node.name}",
                          "--listen.https", f"127.0.0.1:{node.https_port}"))
    cluster.wait_ready()
    owner.api.apply({"kind": "Shard", "metadata": {"name": "all"}, "spec": {"nodeSelector": f"name={owner.name}"}})
    until(lambda: all(node.api.metric("skein_owner_members") == len(cluster.nodes) for node in cluster),
          "the nodes agree on the members")
    return cluster


class ForwardedDriver(Driver):
    """An owner behind a non-owner. Commands and metrics are the owner's; the addresses are the non-owner's."""

    _CLUSTER_WIDE = ("set", "apply", "cert", "policy", "tls", "tickets")

    def __init__(self, log="off", **settings):
        self.front = None
        self._forward = {}
        super().__init__(hop="key", log=log, **settings)
        self.front = Driver(hop="key", **settings)
        self.front.backend("owner", self.addresses[-1], proxy=3)
        self.addresses, self.port = self.front.addresses[:-1], self.front.port

    def cmd(self, line):
        if line == "drain":  # it concerns the clients' connections
            return self.front.cmd(line)
        result = super().cmd(line)
        if self.front is not None:
            self._mirror(*line.split())
        return result

    def _mirror(self, command, *words):
        """Configures the non-owner as its control plane would."""
        if command in self._CLUSTER_WIDE:
            self.front.cmd(" ".join([command, *words]))
        elif command == "rule":
            self._forward["forward"] = "all"
            for name, _, value in (word.partition("=") for word in words):
                if name == "term":
                    self._forward[name] = "passthrough"
                elif name.endswith("_ms"):
                    self._forward[name] = max(int(value), self._forward.get(name, 0))
        elif command == "host":
            if self._forward:
                self.front.rule("/", "owner", **self._forward)
            self.front.host(words[0])
            self._forward = {}

    def metrics(self):
        """Either node may be the one that refuses a client."""
        series = super().metrics()
        for name, value in self.front.metrics().items():
            if name.startswith(("skein_answers_total", "skein_tls_")):
                series[name] = series.get(name, 0) + value
        return series

    def connections(self):
        return self.front.connections()

    def memory_kib(self):
        return super().memory_kib() + self.front.memory_kib()

    def close(self):
        try:
            self.front.close()
        finally:
            super().close()
