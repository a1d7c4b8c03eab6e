"""A pytest plugin that lists passed tests in a file, and leaves out those that an earlier run has listed.

A test runs again if its file has changed. tests/runner/record.py names a new list when any other input changes.
"""

import functools
import hashlib
import inspect
from pathlib import Path

import pytest


@functools.cache
def _digest(path):
    return hashlib.sha256(Path(path).read_bytes()).hexdigest()


def _key(item):
    """A file may collect the tests of another one."""
    digests = _digest(item.path), _digest(inspect.getfile(item.function))
    return hashlib.sha256(repr((item.nodeid, digests)).encode()).hexdigest()


class Resume:
    def __init__(self, path):
        self._path = Path(path)
        self._passed = set(self._path.read_text().split()) if self._path.exists() else set()
        self._keys, self._pending, self._unsuccessful, self._is_last = {}, [], set(), False

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, config, items):
        self._keys = {item: _key(item) for item in items}
        # pytest fails if it has no test left, so the last one then runs again.
        left = dict.fromkeys([item for item in items if self._keys[item] not in self._passed] or items[-1:])
        config.hook.pytest_deselected(items=[item for item in items if item not in left])
        items[:] = left

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_makereport(self, item):
        report = (yield).get_result()
        if not report.passed:
            self._unsuccessful.add(item.path)
        if report.failed and report.when == "teardown" and self._is_last:
            self._path.write_text("")  # any earlier test may have harmed a fixture of the whole session

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_protocol(self, item, nextitem):
        """A file passes only as a whole, because a leak in its shared nodes shows when they stop."""
        self._is_last = nextitem is None
        if (yield).excinfo:
            return
        self._pending.append(self._keys[item])
        if self._is_last or nextitem.path != item.path:
            if item.path not in self._unsuccessful:
                with self._path.open("a") as file:
                    file.write("".join(f"{key}\n" for key in self._pending))
            self._pending.clear()
