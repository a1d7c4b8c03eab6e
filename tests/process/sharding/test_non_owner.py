"""The HTTP and TLS suites, run again through a node that does not own the host.

Each suite becomes a class here. SKEIN_SCALE=1 and SKEIN_LONG=1 add the slower suites.
"""

import copy
import importlib
import os
import sys
from pathlib import Path

import pytest

from support.non_owner import ForwardedDriver
from support.proxy_driver import dial, get
from support.size import sized

SUITES = ["http/test_proxy_http", *sized([], ["tls/test_tls", "filters/test_shape"])]
LONG_SUITES = ["http2/test_http2", "http/test_proxy_faults", "tls/test_reencrypt"]

pytestmark = pytest.mark.timing

EXCLUDED = {
    "test_kept_connections_cost_no_more_calls",  # measures a single process
    "test_access_log_and_metrics",  # expects all lines in one node's log
    "test_sessions_resume_and_domains_part",  # needs on-demand activation, which the driver lacks
    "test_answer_survives_an_unread_body",  # replaced below
}


@pytest.fixture(autouse=True)
def forwarded_drivers(request, monkeypatch):
    conftest = request.config.pluginmanager.get_plugin(str(request.path.parents[1] / "conftest.py"))
    monkeypatch.setattr(conftest, "Driver", ForwardedDriver)
    monkeypatch.setattr(f"{request.function.__module__}.Driver", ForwardedDriver, raising=False)


@pytest.fixture(scope="module")
def node(module_site):
    """The owner's API with the non-owner's name and HTTP port."""
    cluster = module_site(workers=2)
    owner, front = cluster
    view = copy.copy(owner)
    view.http_port = front.http_port
    view.name = front.name
    yield view
    assert front.api.metric("skein_forward_on_demand_total") == 0


def test_an_early_response_survives_an_unread_body(world):
    """A non-owner that has already read the whole body may keep the connection open."""
    driver, _ = world(body_bytes_max=1000)
    for _ in range(5):
        wire = dial(driver.port)
        wire.send(b"POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 900000\r\n\r\n" + b"x" * 900000)
        status, fields, _ = wire.response()
        assert status == 413
        assert wire.at_end() if fields.get("connection") == "close" else get(wire)[0] == 200


def test_header_limits_count_only_the_clients_fields(world):
    driver, _ = world()
    assert [get(dial(driver.port), fields="A: b\r\n" * count)[0] for count in (127, 128)] == [200, 431]
    assert [get(dial(driver.port), fields=f"A: {'b' * size}\r\n")[0] for size in (32720, 32768)] == [200, 431]


def _adopt(path):
    """Copies the suite's tests and fixtures, except for `node`, into a class."""
    folder, suite = path.split("/")
    sys.path.append(str(Path(__file__).parents[1] / folder))
    members = {name: staticmethod(value) for name, value in vars(importlib.import_module(suite)).items()
               if getattr(value, "__module__", None) == suite and name not in EXCLUDED | {"node"}}
    title = suite.title().replace("_", "")
    globals()[title] = type(title, (), members)


for _suite in SUITES + (LONG_SUITES if os.environ.get("SKEIN_LONG") == "1" else []):
    _adopt(_suite)
