"""A test that hangs fails with the logs of its nodes; see tests/conftest.py."""

import os
import shutil
import subprocess
import sys

import pytest

from support.cluster import BIN, TOP
from support.wait import SLOW

SUITE = """
import atexit, signal, threading, pytest
from support.cluster import Cluster

cluster = Cluster("nodes", 1).start()
atexit.register(cluster.stop)
hang = threading.Event().wait

@pytest.fixture
def around():
    {setup}
    yield
    {teardown}

def test_hangs(around):
    try:
        {call}
    finally:
        {cleanup}

def test_next():
    assert cluster[0].is_running()
"""


@pytest.mark.parametrize("code, result", [
    ({"setup": "hang()"}, "1 passed, 1 error"),
    ({"call": "hang()", "cleanup": "hang()", "teardown": "hang()"}, "1 failed, 1 passed, 1 error"),
    ({"call": "signal.signal(signal.SIGALRM, signal.SIG_IGN); hang()"}, "cannot be interrupted"),
], ids=["setup", "everywhere", "uninterruptible"])
def test_a_hung_test_fails_with_the_logs(tmp_path, code, result):
    shutil.copy(f"{TOP}/tests/conftest.py", tmp_path)
    (tmp_path / "test_it.py").write_text(SUITE.format(
        **{**dict.fromkeys(("setup", "call", "cleanup", "teardown"), "pass"), **code}))
    done = subprocess.run([sys.executable, "-m", "pytest"], cwd=tmp_path, text=True, timeout=60 * SLOW,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          env={**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
                               "PYTHONPATH": f"{TOP}/tests", "SKEIN_TEST_TIMEOUT": "2", "SKEIN_BIN": BIN})
    assert done.returncode != 0 and result in done.stdout and "timed out" in done.stdout, done.stdout
    assert "ready" in done.stdout.partition("last lines of nodes/r1/log")[2], done.stdout
