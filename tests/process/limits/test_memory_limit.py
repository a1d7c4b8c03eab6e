"""A node in a cgroup with a memory limit: what stays below it, and what holds when the kernel kills the node."""

import itertools
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from http.client import HTTPException

import pytest

from process.limits.memory_limit import MemoryLimit
from support import h2
from support.api import backend, documents, route
from support.client import Load
from support.problems import await_problem, problems
from support.proxy_driver import OK, Script, dial
from support.site import LONG_TIMEOUTS
from support.size import sized
from support.wait import until

pytestmark = [pytest.mark.timing, pytest.mark.memory]

MIB = 1 << 20
ROOM = sized(16, 24) * MIB  # above what the idle node uses
CRASHES_THAT_BLOCK = 3
LARGE = b"HTTP/1.1 200 OK\r\nCache-Control: max-age=3600\r\nContent-Length: %d\r\n\r\n" % MIB + bytes(MIB)
UNFINISHED_HEAD = b"GET / HTTP/1.1\r\nHost: plain.test\r\n" + (b"X-Filler: " + b"x" * 7500 + b"\r\n") * 4
DISCONNECTED = (ConnectionError, EOFError, HTTPException)


@pytest.fixture
def limit():
    with closing(MemoryLimit()) as made:
        yield made


@pytest.fixture
def origin():
    with closing(Script(answer=lambda line: LARGE if " /large" in line else OK)) as made:
        yield made


@pytest.fixture
def start(limit, origin, make_cluster):
    """Starts a cluster whose first node is in the cgroup."""
    def start_cluster(size, *flags):
        cluster = make_cluster(size, workers=1)
        limit.enclose(cluster[0])
        cluster[0].start(extra=flags)
        for node in cluster.nodes[1:]:
            cluster.restart(node)
        cluster.wait_ready()
        cluster[0].api.put("settings", "default", {"timeouts": LONG_TIMEOUTS})
        cluster[0].api.apply(documents(backend("app", origin.address), route("plain", "plain.test", "app"),
                                       route("cached", "cached.test", "app", cache={})))
        return cluster

    return start_cluster


# Each load would take twice the room or more with default settings. Its connections stay open in `stack`.

def fill_the_cache(node, _stack):
    for number in range(4 * ROOM // MIB):
        assert node.get("cached.test", f"/large?{number}").status == 200


def leave_heads_unfinished(node, stack):
    for _ in range(2 * ROOM // len(UNFINISHED_HEAD)):
        stack.enter_context(closing(dial(node.http_port))).send(UNFINISHED_HEAD)


def leave_responses_unread(node, stack):
    for _ in range(2 * ROOM // MIB):
        peer = stack.enter_context(closing(h2.dial(node.http_port, window=1)))
        streams = [peer.open("/large", host="plain.test") for _ in range(16)]
        peer.until(lambda: all(stream.body for stream in streams))


def write_until_killed(node, prefix, acknowledged):
    with suppress(*DISCONNECTED):
        for name in (f"{prefix}-{number}" for number in itertools.count()):
            node.api.put("backends", name, {}, ack=None)
            acknowledged.append(name)


def await_kill(node, limit, kills):
    assert node.wait_exit() == -signal.SIGKILL
    assert limit.kills() >= kills


def names(node, kind):
    return {item["metadata"]["name"] for item in node.api.list(kind)}


def assert_nothing_is_blamed(cluster):
    for node in cluster:
        assert "crashed" not in node.log() and not problems(node, "CrashBlocked")
        assert node.get("plain.test").status == node.get("cached.test").status == 200


@pytest.mark.parametrize("load, kills", [(fill_the_cache, CRASHES_THAT_BLOCK),
                                         (leave_responses_unread, sized(1, CRASHES_THAT_BLOCK)),
                                         (leave_heads_unfinished, 1)])
def test_clients_drive_one_node_over_its_limit(start, limit, load, kills):
    cluster = start(3)
    victim, *others = cluster
    limit.leave_room(ROOM)
    acknowledged = []
    with Load([node.http_port for node in others], "plain.test", clients=2, pause=0.02) as bystanders:
        for kill in range(1, kills + 1):
            with ThreadPoolExecutor() as pool, ExitStack() as stack:
                stack.callback(victim.kill)  # ends the writer also if the test fails
                before = len(acknowledged)
                writer = pool.submit(write_until_killed, victim, f"before-kill-{kill}", acknowledged)
                until(lambda: len(acknowledged) > before, "writes are under way")
                with suppress(*DISCONNECTED):
                    load(victim, stack)
                await_kill(victim, limit, kill)
                writer.result()
            until(lambda: limit.resident() < MIB, "the memory is free, also that of the cache")
            if load is fill_the_cache and kill == kills:
                await_problem(others[0], "NodeDown", victim.name)
            cluster.restart(victim).wait_ready()
    assert bystanders.sent and not bystanders.lost, bystanders.summary()
    cluster.wait_in_step()
    for node in cluster:
        assert names(node, "backends") >= set(acknowledged)
    assert_nothing_is_blamed(cluster)


def test_an_apply_that_does_not_fit_has_no_effect_and_can_be_repeated(start, limit):
    cluster = start(2)
    victim = cluster[0]
    count = sized(2000, 10000)
    manifest = documents(*(route(f"r{number}", f"r{number}.test", "app") for number in range(count)))
    limit.leave_room(2 * MIB)
    with pytest.raises(DISCONNECTED):
        victim.api.apply(manifest)
    await_kill(victim, limit, 1)
    limit.leave_room(1024 * MIB)
    cluster.restart(victim).wait_ready()
    cluster.wait_in_step()
    assert {len(names(node, "routes")) for node in cluster} in ({2}, {2 + count})
    victim.api.apply(manifest)
    assert cluster[1].get(f"r{count - 1}.test").status == 200
    assert_nothing_is_blamed(cluster)


def test_a_node_whose_settings_fit_its_limit_survives(start, limit):
    node, = start(1, "--listen.maxConnections", "64")
    node.api.put("settings", "default", {"timeouts": LONG_TIMEOUTS, "cache": {"sizeBytes": ROOM // 4}})
    limit.leave_room(ROOM)
    fill_the_cache(node, None)
    assert node.api.metric("skein_cache_bytes") > 0
    with ExitStack() as stack:
        leave_heads_unfinished(node, stack)
        until(lambda: node.api.metric("skein_client_shed_total"), "the node sheds load")
    until(lambda: node.get("plain.test").status == 200, "the node serves again")
    assert limit.kills() == 0
