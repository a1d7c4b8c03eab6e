"""Routes with a protected path, and clients that check on every node that the path never opens."""

import contextlib
import http.client
import threading
from typing import Any, Callable, Iterator

from support.api import route
from support.wait import SLOW

Target = tuple[str, str]  # host and path


def open_route(name: str, host: str) -> dict[str, Any]:
    return route(f"{name}-open", host, "web")


def protected_route(name: str, host: str, path: str = "/admin", large: bool = False) -> dict[str, Any]:
    """Responds with 403 on loopback. A large one fits no datagram, so it travels by TCP."""
    allowed = [f"10.{i}.0.0/16" for i in range(120 if large else 1)]
    return route(f"{name}-protected", host, "web", path=path, allowFrom=allowed)


def filler(name: str, count: int) -> list[dict[str, Any]]:
    return [route(f"{name}-{i}", f"{name}-{i}.filler.test", "web") for i in range(count)]


class Watch:
    """One client per node that requests the targets in turn and keeps every 200."""

    def __init__(self, targets: Callable[[], list[Target]], pause: float) -> None:
        self.targets, self.pause = targets, pause
        self.opened: list[str] = []
        self.refused = 0
        self.stop = threading.Event()

    def run(self, node: Any) -> None:
        connection = http.client.HTTPConnection("127.0.0.1", node.http_port, timeout=2 * SLOW)
        while not self.stop.wait(self.pause):
            try:
                for host, path in self.targets():
                    connection.request("GET", path, headers={"Host": host})
                    response = connection.getresponse()
                    response.read()
                    self.refused += response.status == 403
                    if response.status == 200:
                        self.opened.append(f"{node.name} served {host}{path}")
            except (OSError, http.client.HTTPException):
                connection.close()
                self.stop.wait(0.01)
        connection.close()


@contextlib.contextmanager
def never_open(nodes: Any, targets: Callable[[], list[Target]], pause: float = 0.0) -> Iterator[Watch]:
    watch = Watch(targets, pause)
    threads = [threading.Thread(target=watch.run, args=(node,), daemon=True) for node in nodes]
    for thread in threads:
        thread.start()
    try:
        yield watch
    finally:
        watch.stop.set()
        for thread in threads:
            thread.join()
    assert not watch.opened, f"{len(watch.opened)} responses: {sorted(set(watch.opened))[:10]}"
