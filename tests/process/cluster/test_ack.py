"""How many nodes `ack` requires, and how long a write waits for them."""

import contextlib
import http.client
import json

import pytest

from support.api import backend
from support.threads import stopped
from support.upgrade import Generations
from support.wait import SLOW, until

WRITES = [
    ("PUT", "/v1/namespaces/lonely", {}),
    ("POST", "/v1/apply", backend("web", "192.0.2.1:80")),
    ("POST", "/v1/purge", {"all": True}),
    ("POST", "/v1/bans", {"addresses": ["192.0.2.7"], "duration": "1h"}),
    ("POST", "/v1/unban", {"addresses": ["192.0.2.7"]}),
    ("POST", "/v1/tickets/rotate", {}),
]


@pytest.fixture
def pair(make_cluster):
    """Only the first node runs, so it cannot confirm ack=2."""
    cluster = make_cluster(2, workers=1)
    cluster[0].start().wait_ready()
    return cluster


@contextlib.contextmanager
def waiting_write(node, name, headers=None):
    path = node.api.path("backends", name)
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.admin_port, timeout=30 * SLOW)) as connection:
        connection.request("PUT", f"{path}?ack=2&ackTimeout=10m", json.dumps(backend(name)), headers or {})
        until(lambda: node.api.get("backends", name), "the write is stored")
        yield connection


def test_a_write_stands_after_the_timeout(pair):
    node = pair[0]
    for method, path, body in WRITES:
        response = node.api.call(method, f"{path}?ack=2&ackTimeout=20ms", body, expect=202)
        assert "of the 2 required nodes" in response.text and "after 0.02 s" in response.text
    assert node.api.get("namespaces", "lonely")
    result = node.ctl("delete", "backend", "web", "--ack", "2", "--ack-timeout", "30ms")
    assert result.returncode == 1 and "1 of the 2 required nodes had it after 0.03 s" in result.stderr
    assert node.api.list("backends") == []


def test_a_bad_timeout_writes_nothing(pair):
    node = pair[0]
    for method, path, body in WRITES:
        assert "needs the parameter ack" in node.api.call(method, f"{path}?ackTimeout=1s", body, expect=400).text
        for value in ("", "soon", "0s", "-1s", "600001ms"):
            assert "1ms to 10m" in node.api.call(method, f"{path}?ack=2&ackTimeout={value}", body, expect=400).text
    for words, error in ((["1s"], "needs --ack"), (["11m", "--wait"], "1ms to 10m"), (["x", "--wait"], "1ms to 10m")):
        result = node.ctl("expose", "a.test", "192.0.2.1:80", "--ack-timeout", *words)
        assert result.returncode == 2 and error in result.stderr
    assert node.api.list("backends") == node.api.list("bans") == []


def test_every_operation_with_ack_has_the_timeout(pair):
    paths = pair[0].api.call("GET", "/openapi.json").json()["paths"]
    texts = [json.dumps(operation) for path in paths.values() for operation in path.values()]
    with_ack = [text for text in texts if '"ack"' in text or '/ack"' in text]
    assert with_ack and all("ackTimeout" in text for text in with_ack)


def test_a_namespace_has_a_limit_of_long_waits(pair):
    node = pair[0]
    token = {"metadata": {"name": "team"}, "spec": {"role": "Editor", "namespace": "default"}}
    tenant = {"Authorization": "Bearer " + node.api.call("POST", "/v1/tokens", token).json()["secret"]}
    for i in range(16):
        with waiting_write(node, f"b{i}", tenant):
            pass  # the wait outlasts its client
    node.api.apply(backend("more"), "?ack=2&ackTimeout=11s", 429, tenant)
    assert len(node.api.list("backends")) == 16
    node.api.apply(backend("short"), "?ack=2&ackTimeout=1ms", 202, tenant)
    with waiting_write(node, "of-admin") as connection:
        pair.restart(pair[1])
        assert json.load(connection.getresponse())["wait"] == {"confirmed": True}
    node.api.apply(backend("more"), "?ack=2&ackTimeout=10m", 200, tenant)


def test_a_stop_ends_the_wait(pair):
    with waiting_write(pair[0], "web") as connection:
        pair[0].stop()
        assert connection.getresponse().status == 503


def test_an_upgrade_ends_the_wait(pair):
    node = pair[0]
    with contextlib.closing(Generations(node.data)) as processes, waiting_write(node, "web") as connection:
        processes.upgrade()
        assert connection.getresponse().status == 503
        assert node.wait_exit() == 0 and node.api.get("backends", "web")


def test_half_of_the_members_are_no_majority(make_cluster):
    node, other = make_cluster(2, workers=1).start()
    node.api.apply(backend("both"), ack="majority")
    other.kill()
    wait = node.api.apply(backend("half"), "?ack=majority&ackTimeout=20ms", 202).json()["wait"]
    assert not wait["confirmed"] and "1 of the 2 required nodes" in wait["detail"]
    until(lambda: any(member["state"] == "dead" for member in node.api.cluster()["members"]), "a member is dead", 60)
    wait = node.api.apply(backend("alone"), "?ack=all&ackTimeout=20ms", 202).json()["wait"]
    assert not wait["confirmed"] and "1 of the 2 required nodes" in wait["detail"]


def test_a_member_that_lacks_only_the_last_row_does_not_confirm(make_cluster):
    """A Token has no history, so creating one writes a single row."""
    node, other = make_cluster(2, workers=1).start()
    node.api.apply(backend("both"))
    token = {"metadata": {"name": "last"}, "spec": {"role": "Viewer"}}
    with stopped(other.process):
        response = node.api.call("POST", "/v1/tokens?ack=2&ackTimeout=20ms", token, expect=202)
    assert "1 of the 2 required nodes" in response.text
