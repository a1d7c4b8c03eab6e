"""A pytest plugin that records the CPU time of each test, including its child processes.

A shared fixture counts toward the tests that start and stop it. SKEIN_CPU_REPORT names a file for all results.
"""

import collections
import glob
import os

import pytest

_LARGEST = 30
_TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
_seconds = collections.Counter()
_previous = 0.0


def _read(path):
    try:
        with open(path, "rb") as file:
            return file.read()
    except OSError:  # the process has ended
        return b""


def of_tree(pid):
    """The CPU seconds of a process, its running descendants, and those that they have waited for."""
    own = sum(map(int, _read(f"/proc/{pid}/stat").rpartition(b")")[2].split()[11:15])) / _TICKS_PER_SECOND
    children = (child for path in glob.glob(f"/proc/{pid}/task/*/children") for child in _read(path).split())
    return own + sum(of_tree(int(child)) for child in children)


def _since_last_call():
    global _previous
    before, _previous = _previous, of_tree(os.getpid())
    return max(0.0, _previous - before)


def pytest_collection_finish():
    _since_last_call()


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(call):
    report = (yield).get_result()
    if call.when == "teardown":
        report.cpu_seconds = _since_last_call()


def pytest_runtest_logreport(report):
    _seconds[report.nodeid] += getattr(report, "cpu_seconds", 0)


def pytest_terminal_summary(terminalreporter):
    lines = [f"{seconds:7.2f} {name}\n" for name, seconds in _seconds.most_common()]
    if path := os.environ.get("SKEIN_CPU_REPORT"):
        with open(path, "w", encoding="utf-8") as file:
            file.writelines(lines)
    terminalreporter.section(f"{sum(_seconds.values()):.0f} CPU seconds")
    terminalreporter.write("".join(lines[:min(_LARGEST, sum(seconds >= 1 for seconds in _seconds.values()))]))
