"""npm's http-cache-tests against a route with `cache: {}`. Exactly the documented tests fail."""

import contextlib
import json
import os
import re
import socket
import subprocess
from pathlib import Path

import pytest

from support.api import apply, backend, route
from support.cluster import Cluster
from support.netns import private_network
from support.ports import free_port
from support.wait import SLOW, until

TOP = Path(__file__).resolve().parents[3]
PACKAGE = TOP / "build/http-cache-tests/node_modules/http-cache-tests"
PAGE = Path(__file__).with_name("conformance.md")
TOTALS = {"required": 157, "optimal": 86}

pytestmark = [pytest.mark.scale,
              pytest.mark.skipif(not PACKAGE.exists(), reason="tests/run.sh --ci installs http-cache-tests")]


def verdicts(*arguments):
    """The required and optimal tests by ID. The others only record what a cache does."""
    output = subprocess.check_output(["node", "--no-warnings", TOP / "tests/support/cache_suite.mjs", PACKAGE,
                                      *arguments], timeout=60 * SLOW)
    return {name: test for name, test in json.loads(output).items() if test["kind"] in TOTALS}


def count(tests):
    """The suite's summary leaves out the tests of Surrogate-Control, which its command line runs."""
    return {kind: sum(test["kind"] == kind and test["group"] != "surrogate-control" for test in tests)
            for kind in TOTALS}


def passes(tests):
    return count([test for test in tests.values() if test["passed"]])


def documented_failures():
    """{ID: kind}, from the rows that have an explanation."""
    rows = re.findall(r"^\| (`.+`) \| (required|optimal) \| \S.* \|$", PAGE.read_text(), re.M)
    return {name: kind for names, kind in rows for name in re.findall(r"`([^`]+)`", names)}


@pytest.fixture(name="node")
def fixture_node(tmp_path):
    """A node in front of the suite's server, which listens on every address and so gets a private network."""
    with private_network(), contextlib.ExitStack() as stack:
        port = free_port()
        settings = {"npm_config_protocol": "http", "npm_config_port": str(port), "npm_config_pidfile": "server.pid"}
        server = stack.enter_context(subprocess.Popen(["node", PACKAGE / "server/server.mjs"], cwd=tmp_path,
                                                      env={**os.environ, **settings}))
        stack.callback(server.kill)
        cluster = Cluster(tmp_path / "cluster", 1)
        stack.callback(cluster.stop)
        cluster.start()
        until(lambda: socket.create_connection(("127.0.0.1", port)).close() is None, "the suite's server listens")
        apply(cluster, backend("suite", f"127.0.0.1:{port}"), route("suite", "cache.test", "suite", cache={}))
        yield cluster[0]


def test_counting_reproduces_the_published_results():
    assert passes(verdicts("published", "squid")) == {"required": 120, "optimal": 49}
    assert passes(verdicts("published", "apache")) == {"required": 118, "optimal": 59}


def test_only_the_documented_tests_fail(node, show):
    tests = verdicts("run", str(node.http_port))
    passed = passes(tests)
    show(", ".join(f"{passed[kind]} of {total} {kind} tests" for kind, total in TOTALS.items()))
    assert count(tests.values()) == TOTALS
    failures = {name: test["kind"] for name, test in tests.items() if not test["passed"]}
    assert failures == documented_failures(), "\n".join(
        f"{name} ({kind}): {tests[name]['message']}" for name, kind in failures.items())
