"""What happened during a soak, and which failed requests a kill or an upgrade explains."""

import collections
import dataclasses
import math
import threading
import time

from support.wait import SLOW

FORMER_OWNER_S = 5 + 2 * SLOW  # docs/reference/shards.md, plus the time until all nodes have a change
NOTICE_S = SLOW  # a peer may use a pooled connection before it has seen that the other end is closed
RELAY_DRAIN_S = 5  # docs/reference/restarts.md, "Relayed connections"; here, all nodes have one address
READ_S = 15 * SLOW  # a client reads what the buffers hold before it sees the failure


@dataclasses.dataclass
class Fault:
    """A kill lasts until the node is ready again, and an upgrade until the old process has exited."""

    kind: str
    node: str
    start: float
    end: float = math.inf


@dataclasses.dataclass
class Request:
    """A request that failed. Only a fault of a kind in `excuses` can explain that."""

    host: str
    is_relayed: bool  # with TLS, a connection stays with the owner that it first reached
    connected: float
    start: float
    excuses: tuple


@dataclasses.dataclass
class Failure:
    time: float
    check: str
    node: str
    text: str
    request: Request | None


class Journal:
    """All times are seconds since its creation. Any thread may write to it."""

    def __init__(self):
        self._began, self._lock = time.monotonic(), threading.Lock()
        self.counts, self.faults, self._failures = collections.Counter(), [], []
        self._owned = collections.defaultdict(list)  # (node, host): the times at which it was an owner
        self._adoptions = {}  # node: the time and the counters of its last sample

    def now(self):
        return time.monotonic() - self._began

    def count(self, *names):
        with self._lock:
            self.counts.update(names)

    def fail(self, check, node, text, request=None):
        self._failures.append(Failure(self.now(), check, node, text, request))

    def begin_fault(self, kind, node):
        self.faults.append(Fault(kind, node, self.now()))
        return self.faults[-1]

    def note_owners(self, host, nodes):
        for node in nodes:
            self._owned[node, host].append(self.now())

    def note_adoptions(self, node, sampled, *counters):
        """Clients are asked to reconnect when a node adopts their host or gives it back."""
        since, before = self._adoptions.get(node, (0, counters))
        self._adoptions[node] = sampled, counters
        if counters != before:
            self.faults.append(Fault("adoption", node, since, self.now()))
            self.count("adoption")

    def _explains(self, fault, failure):
        request = failure.request
        if not request or fault.kind not in request.excuses or not fault.start <= failure.time <= fault.end + READ_S:
            return False
        if request.is_relayed and failure.check.startswith("closed"):
            return request.connected <= fault.end + RELAY_DRAIN_S + NOTICE_S
        if fault.node == failure.node:
            return request.connected <= fault.end
        if fault.kind == "upgrade" and not request.is_relayed:
            return False  # the client's connection ends at the entry node
        routed = request.connected if request.is_relayed else request.start
        last = fault.start + NOTICE_S if fault.kind == "kill" else fault.end
        return routed <= last and any(routed - FORMER_OWNER_S <= seen <= min(failure.time, last) + NOTICE_S
                                      for seen in self._owned[fault.node, request.host])

    def evaluate(self):
        """Returns the number of explained failures by kind of fault and check, and the other failures."""
        explained, others = collections.Counter(), []
        for failure in self._failures:
            kinds = [fault.kind for fault in self.faults if self._explains(fault, failure)]
            explained.update(f"{kind}: {failure.check}" for kind in kinds[:1])
            if not kinds:
                others.append(failure)
        return explained, others

    def describe(self, failure):
        since = failure.request.connected if failure.request else failure.time
        faults = [f"{fault.kind} of {fault.node} from {fault.start:.2f} to {fault.end:.2f} s" for fault in self.faults
                  if fault.start <= failure.time and since <= fault.end]
        return (f"{failure.time:.2f} s, {failure.node}, {failure.check}, during {' and '.join(faults) or 'no fault'}: "
                f"{failure.text}")
