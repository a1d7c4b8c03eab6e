"""A wall clock that is 40 days ahead for a moment leaves no lasting damage."""

import email.utils
import glob
import time

import pytest

from support.wait import until

DAY = 86400
AHEAD = {"SKEIN_TEST_CLOCK_OFFSET_MS": str(40 * DAY * 1000)}


def ticket_keys(node):
    return node.api.call("GET", "/v1/tickets", expect=200).json()["items"]


def newest_epoch(node):
    return max((key["epoch"] for key in ticket_keys(node)), default=0)


def ctl(node, *words):
    result = node.ctl(*words)
    assert result.returncode == 0, result.stderr


def key_count(node):
    with open(node.key, encoding="ascii") as file:
        return sum(1 for line in file if line.strip() and not line.startswith("#"))


@pytest.mark.parametrize("revoke", [False, True])
def test_rotations_continue(make_cluster, revoke):
    node = make_cluster(1)[0].start(env=AHEAD).wait_ready()
    node.api.apply("{kind: Settings, metadata: {name: default}, spec: {tls: {tickets: {rotation: 1s, life: 1s}}}}")
    until(lambda: newest_epoch(node) >= 2, "keys are dated in the future")
    ctl(node, "key", "rotate", "--keep", "1s")
    if revoke:
        ctl(node, "tickets", "rotate", "--revoke")
    last = newest_epoch(node)
    node.kill()
    node.start().wait_ready()
    # The first key has the default life if the node made it before the Settings arrived.
    until(lambda: min((key["epoch"] for key in ticket_keys(node) if revoke or key["epoch"] > 1), default=0) > last,
          "new ticket keys replace them")
    until(lambda: key_count(node) == 1, "the old cluster key is removed")


@pytest.mark.timing  # libfaketime and sanitizers intercept the same functions
def test_jump_in_a_running_node(make_cluster, tmp_path):
    libraries = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
    assert libraries, "install libfaketime"
    clock = tmp_path / "clock"
    clock.write_text("+0d\n")
    node = make_cluster(1)[0].start(env={"LD_PRELOAD": libraries[0], "FAKETIME_TIMESTAMP_FILE": str(clock),
                                         "FAKETIME_NO_CACHE": "1", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}).wait_ready()

    def set_clock(days):
        (tmp_path / "next").write_text(f"+{days}d\n")
        (tmp_path / "next").replace(clock)
        date = email.utils.parsedate_to_datetime(node.api.call("GET", "/healthz").headers["Date"])
        assert round((date.timestamp() - time.time()) / DAY) == days

    until(lambda: newest_epoch(node) == 1, "the first ticket key exists")
    ctl(node, "tickets", "rotate")
    ctl(node, "key", "rotate")
    set_clock(40)
    until(lambda: newest_epoch(node) == 3, "the node writes with the wrong date")
    set_clock(0)
    assert {1, 2} <= {key["epoch"] for key in ticket_keys(node)}, "issued tickets still resume"
    assert key_count(node) == 2, "the old cluster key is still accepted"
    node.api.put("namespaces", "later", {})
    tomorrow = time.strftime("%Y-%m-%dT%H", time.gmtime(time.time() + DAY))
    assert node.api.get("namespaces", "later")["metadata"]["created"] < tomorrow
