"""A client that keeps asking while the nodes are upgraded, one at a time."""

import collections
import threading

from support.cluster import SKEIND
from support.wait import until


class SteadyClient:
    """Calls ask(node) in a loop, and counts its results and errors in `seen`."""

    def __init__(self, cluster, ask):
        self.cluster, self.ask, self.node = cluster, ask, cluster[0]
        self.seen = collections.Counter()
        self._lock, self._ends = threading.Lock(), threading.Event()
        self._thread = threading.Thread(target=self._run)

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._ends.set()
        self._thread.join()

    def _run(self):
        while not self._ends.wait(0.01):
            with self._lock:
                try:
                    self.seen[self.ask(self.node)] += 1
                except Exception as error:  # the test compares all results
                    self.seen[repr(error)] += 1

    def wait_for_more(self):
        count = self.seen.total()
        until(lambda: self.seen.total() > count + 5, "the client gets further results")

    def upgrade_nodes(self, start):
        """Replaces each node while another one serves. start(node, peers) starts it again."""
        for node in self.cluster:
            with self._lock:
                self.node = next(other for other in self.cluster if other is not node)
            node.stop()
            node.program = SKEIND
            start(node, self.cluster.others(node))
            self.cluster.wait_ready()
            self.wait_for_more()
        until(lambda: any(item["spec"].get("forwarded") == "Append" for item in self.node.api.list("settings")),
              "the upgrade is recorded", 30)
        self.wait_for_more()
