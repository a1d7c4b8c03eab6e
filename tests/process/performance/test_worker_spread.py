"""A few long-lived connections spread evenly over the workers."""

import contextlib
import resource
from pathlib import Path

import pytest

from support.proxy_driver import Driver, Script, dial, get
from support.wait import until

WORKERS = 4
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes.fromhex("000000040000000000")
SETTINGS = 4


@pytest.fixture
def stack():
    with contextlib.ExitStack() as exits:
        yield exits


@pytest.fixture(params=[0, 1000], ids=["unlimited", "limited"])
def driver(request, stack):
    """Workers with few descriptors do not pass connections on."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, 4096), hard))
    stack.callback(resource.setrlimit, resource.RLIMIT_NOFILE, (soft, hard))
    return stack.enter_context(contextlib.closing(Driver(workers=WORKERS, connections_max=request.param)))


def test_http2_connections_spread_evenly(driver, stack):
    for each in range(1, 6):
        for _ in range(WORKERS):
            wire = stack.enter_context(contextlib.closing(dial(driver.port)))
            wire.send(PREFACE)
            assert wire.exactly(9)[3] == SETTINGS
        series = driver.metrics()
        assert [series[f'skein_worker_connections{{worker="{i}"}}'] for i in range(WORKERS)] == [each] * WORKERS
    names = {path.read_text().strip() for path in Path(f"/proc/{driver.process.pid}/task").glob("*/comm")}
    assert names >= {f"worker-{i}" for i in range(WORKERS)}


def test_a_burst_of_connections_is_served_and_released(driver, stack):
    driver.serve(stack.enter_context(contextlib.closing(Script())))
    wires = [stack.enter_context(contextlib.closing(dial(driver.port))) for _ in range(40)]
    for wire in wires:
        wire.send("GET / HTTP/1.1\r\nHost: a.test\r\n\r\n")
    for wire in wires:
        assert wire.response()[0] == 200
        assert get(wire, fields="Connection: close\r\n")[0] == 200
        assert wire.at_end()
    until(lambda: driver.connections() == 0, "all connections are closed")
