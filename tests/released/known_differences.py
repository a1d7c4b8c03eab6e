"""A pytest plugin that expects the tests of differences.txt to fail.

An entry whose test passes fails the run, unless the fault lies in the test or the entry says that it depends on timing.
"""

from pathlib import Path

import pytest

FAILURES = (AssertionError, ConnectionError, EOFError, LookupError, ValueError, pytest.fail.Exception)


def read_differences():
    lines = Path(__file__).with_name("differences.txt").read_text().splitlines()
    entries = "\n".join(line for line in lines if not line.startswith("#")).strip().split("\n\n")
    reasons = {name: " ".join(reason.split()) for name, _, reason in (entry.partition("\n") for entry in entries)}
    return {name: reason for name, reason in reasons.items() if name}


@pytest.hookimpl(tryfirst=True)  # before any test is deselected
def pytest_collection_modifyitems(items):
    tests = {item.nodeid.removeprefix("process/").partition("@")[0]: item for item in items}
    for name, reason in read_differences().items():
        if name not in tests or not reason:
            raise pytest.UsageError(f"differences.txt: {name} is no test of the release, or has no reason")
        may_pass = reason.startswith("Faulty test:") or reason.endswith("It fails only in some runs.")
        tests[name].add_marker(pytest.mark.xfail(reason=reason, strict=not may_pass, raises=FAILURES))
