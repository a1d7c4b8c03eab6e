"""Starts guarded writes and waits for their end."""

import contextlib
import random
import threading
from collections.abc import Callable
from typing import Any

from support.wait import until


class Repeater(threading.Thread):
    """Calls a function until it is closed, and ignores the given errors."""

    def __init__(self, call: Callable[[], Any], errors: tuple[type[Exception], ...] = (OSError,)) -> None:
        super().__init__()
        self.call, self.errors, self.sent, self.pause, self.done = call, errors, 0, 0.125, threading.Event()
        self.start()

    def run(self) -> None:
        while not self.done.wait(self.pause):
            with contextlib.suppress(*self.errors):
                self.call()
            self.sent += 1

    def close(self) -> None:
        self.done.set()
        self.join()


def guarded(node: Any, objects: list[Any], duration: str, query: str = "", ack: str | None = "all") -> Any:
    """Applies the objects and returns their guard."""
    return node.api.apply(objects, f"?guard={duration}{query}", ack=ack).json()["guard"]


def ended(node: Any, guard: Any, timeout: float = 60.0) -> Any:
    """Returns the guard when this node knows its result."""
    def result() -> Any:
        shown = node.api.call("GET", f"/v1/guards/{guard['id']}", expect=(200, 404)).json()
        return shown if shown.get("state") not in (None, "Watching") else None

    return until(result, f"guard {guard['id']} ends", timeout, pause=0.2)


def warm(*loads: Any, seconds: float = 4.5) -> None:
    """Returns when each load has sent so many requests that they span at least that time."""
    until(lambda: all(load.sent * load.pause >= seconds for load in loads), "the routes have steady traffic", 60.0)


def sometimes(share: float) -> Callable[[str], int]:
    """A status for an origin: 500 for about that share of the requests."""
    source = random.Random(1)
    return lambda path: 500 if source.random() < share else 200
