"""Measures for control_loop.py how long a removed endpoint stays in traffic during a large apply.

The first node gets the apply. Until both nodes have it, an endpoint is removed every 50 ms, through each node in turn.
Each one is the first choice of its own Backend, so one request shows whether a node still uses it.
"""

import statistics
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor, wait
from queue import Queue

from support.api import backend, documents, route
from support.cluster import Cluster, Node
from support.origin import Origin

INTERVAL_S = 0.05
POLL_S = 0.004
COUNT = 300
ROLES = ("writer", "peer")


class Removals:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.leaving, self.staying = cluster, Origin("leaving"), Origin("staying")
        self.delays_ms: dict[tuple[int, int], list[float]] = {}  # by the receiving and the observed node
        cluster[0].api.apply(documents(*(item for i in range(COUNT) for item in (
            backend(f"gone{i}", self.leaving.address, self.staying.address, balance="First"),
            route(f"gone{i}", f"gone{i}.test", f"gone{i}")))))
        assert all(self.is_used(node, 0) for node in cluster)

    def close(self) -> None:
        self.leaving.close()
        self.staying.close()

    def is_used(self, node: Node, number: int) -> bool:
        response = node.get(f"gone{number}.test")
        assert response.status == 200, response.text
        return bool(response.text.strip() == self.leaving.name)

    def remove(self, number: int) -> None:
        path = f"/v1/namespaces/default/endpoints/gone{number}/{self.leaving.address}"
        self.cluster[number % 2].api.call("DELETE", path, timeout=600, expect=200)

    def observe(self, receiver: int, observed: int, removals: "Queue[tuple[int, float] | None]") -> None:
        for number, began in iter(removals.get, None):
            while self.is_used(self.cluster[observed], number):
                assert time.monotonic() < began + 60, "the removal has no effect"
                time.sleep(POLL_S)
            self.delays_ms.setdefault((receiver, observed), []).append((time.monotonic() - began) * 1000)

    def run_beside(self, send: Callable[[str], None], body: str) -> None:
        queues: dict[tuple[int, int], Queue[tuple[int, float] | None]] = {
            (receiver, observed): Queue() for receiver in (0, 1) for observed in (0, 1)}
        with ThreadPoolExecutor(COUNT + len(queues) + 1) as pool:
            tasks: list[Future[None]] = [pool.submit(self.observe, *key, queue) for key, queue in queues.items()]
            large = pool.submit(send, body)
            for number in range(COUNT):
                if wait([large], INTERVAL_S).done:
                    break
                began = time.monotonic()
                tasks.append(pool.submit(self.remove, number))
                for observed in (0, 1):
                    queues[number % 2, observed].put((number, began))
            for queue in queues.values():
                queue.put(None)
            for task in (large, *tasks):
                task.result()

    def summary(self) -> Iterator[tuple[str, str]]:
        for (receiver, observed), delays in sorted(self.delays_ms.items()):
            yield (f"Sent to the {ROLES[receiver]}, out of traffic on the {ROLES[observed]}",
                   f"median {statistics.median(delays):.0f}, worst {max(delays):.0f}, "
                   f"{sum(delay <= 100 for delay in delays)} of {len(delays)} within 100")
