"""Measures how many requests an Origin serves concurrently."""

import threading
import time


class Concurrency:
    """The `status` of an Origin. The path /N takes N milliseconds, and /hold lasts until `release` is set.

    A request stops counting before its response is sent, so the count never exceeds what the nodes have in flight.
    """

    def __init__(self) -> None:
        self.release = threading.Event()
        self.now = 0
        self.peak = 0
        self.holding = 0  # requests for /hold so far
        self._lock = threading.Lock()
        self._busy = 0.0
        self._started = self._changed = time.monotonic()

    def _add(self, change: int) -> None:
        with self._lock:
            at = time.monotonic()
            self._busy += self.now * (at - self._changed)
            self._changed = at
            self.now += change
            self.peak = max(self.peak, self.now)

    def __call__(self, path: str) -> int:
        self._add(1)
        if path == "/hold":
            with self._lock:
                self.holding += 1
            self.release.wait(300)
        else:
            time.sleep(int(path[1:] or 0) / 1000)
        self._add(-1)
        return 200

    def reset(self) -> None:
        with self._lock:
            self.peak, self._busy = self.now, 0.0
            self._started = self._changed = time.monotonic()

    def average(self) -> float:
        """Since the last reset."""
        self._add(0)
        return self._busy / (self._changed - self._started)
