"""Disks that fail while a node runs: it serves, gossips, refuses writes with the reason, says so
everywhere, and takes writes again by itself."""

import contextlib
import glob
import os
import re
import sqlite3
import threading

import pytest

from support.api import backend, documents, route
from support.disk import Disk
from support.problems import await_no_problem, await_only, await_problem
from support.wait import until


def _namespace(node, name):
    return node.api.call("PUT", f"/v1/namespaces/{name}",
                         {"kind": "Namespace", "metadata": {"name": name}})


def _disk_of(node, name):
    """What `node` knows of the disk of the member `name`."""
    return next(m for m in node.api.cluster()["members"] if m["name"] == name)


def _readyz(node):
    answer = node.api.call("GET", "/readyz")
    assert answer.status == 200, answer
    return answer.text


def _make_cache_stale(node):
    """Another's write: the node has to read the database again before its next one."""
    with contextlib.closing(sqlite3.connect(os.path.join(node.data, "skein.db"))) as other:
        other.execute("PRAGMA user_version = %d" % other.execute("PRAGMA user_version").fetchone())


def _start(cluster, node):
    """All nodes, one of them with a disk that can be told to fail."""
    disk = Disk(node)
    cluster[0].start(env=disk.env if node is cluster[0] else None)
    for other in cluster.nodes[1:]:
        other.start(join=[cluster[0].gossip_address], env=disk.env if other is node else None)
    cluster.wait_ready()
    return disk


def test_a_disk_that_refuses(make_cluster, make_origin):
    cluster = make_cluster(2)
    node = cluster[1]
    disk = _start(cluster, node)
    node.api.apply(documents(backend("web", make_origin("web").address),
                             route("web", "web.example.com", "web")))
    for what, status, state, reason in (
        ("eio", 503, "Failing", "Input/output error"),
        ("full", 507, "Full", "full"),
        ("readonly", 503, "Failing", "Read-only file system"),
    ):
        _make_cache_stale(node)
        disk.does(what)
        answer = _namespace(node, f"refused-{what}")
        assert answer.status == status and re.search(reason, answer.text), answer
        assert "nothing was changed" in answer.text, answer
        assert node.api.call("GET", f"/v1/namespaces/refused-{what}").status == 404
        assert re.match(f"ready, but its disk is not writable: .*({reason})", _readyz(node))
        seen = until(lambda: _disk_of(cluster[0], "r2")["disk"] == state and _disk_of(cluster[0], "r2"),
                     f"r1 hears of {what}")
        assert re.search(reason, seen["diskReason"]) and seen["diskSince"], seen
        shown = cluster[0].ctl("cluster").stdout
        assert re.search(f"r2 has been read-only since .*({reason})", shown), shown
        assert re.search(reason, await_problem(cluster[0], f"Disk{state}", "r2")["message"])
        # What others write serves here all the same.
        cluster[0].api.apply(documents(route(what, f"{what}.example.com", "web")), ack=None)
        until(lambda: node.get(f"{what}.example.com").status == 200, "a change of r1 serves on r2")
        disk.works()
        until(lambda: _readyz(node) == "ready\n", "it sees that the disk works")
        assert _namespace(node, f"taken-{what}").status == 201
    until(lambda: _disk_of(cluster[0], "r2")["disk"] == "Ok", "r1 hears of it")
    assert "read-only" not in cluster[0].ctl("cluster").stdout
    await_only(cluster[0])
    assert not glob.glob(os.path.join(node.data, "skein.db.damaged-*"))


def test_a_disk_that_does_not_answer(make_cluster, make_origin):
    cluster = make_cluster(3)
    node = cluster[2]
    disk = _start(cluster, node)
    node.api.apply(documents(backend("web", make_origin("web").address),
                             route("web", "web.example.com", "web")))
    disk.does("stall")
    waiting = []
    thread = threading.Thread(target=lambda: waiting.append(_namespace(node, "waits")))
    thread.start()
    served = []

    def is_told():
        served.append(node.get("web.example.com").status)
        return _disk_of(cluster[0], "r3")["disk"] == "Stalled"

    until(is_told, "r1 hears of it")
    thread.join()
    assert waiting[0].status == 503 and "may still become durable" in waiting[0].text, waiting
    answer = _namespace(node, "refused")
    assert answer.status == 503 and "does not respond" in answer.text, answer
    for i in range(20):
        cluster[i % 2].api.apply(documents(route(f"r{i}", f"h{i}.example.com", "web")), ack=None)
    until(lambda: all(node.get(f"h{i}.example.com").status == 200 for i in range(20)),
          "what others write serves")
    assert set(served) == {200}
    await_problem(cluster[0], "DiskFailing", "r3", "does not respond")
    for other in cluster.nodes[:2]:
        until(lambda other=other: _disk_of(other, "r3")["state"] == "alive", "nobody suspects r3")
        assert re.search(r"^skein_gossip_deaths_total 0$", other.api.call("GET", "/metrics").text, re.M)
    disk.works()
    until(lambda: _readyz(node) == "ready\n", "it sees that the disk works")
    until(lambda: node.api.call("GET", "/v1/namespaces/waits").status == 200, "the late write is there")
    assert _namespace(node, "taken").status == 201


def test_a_database_damaged_while_it_runs(make_cluster):
    """There is no peer to take anything from: it comes from memory."""
    cluster = make_cluster(1)
    node = cluster.start()[0]
    names = [f"n{i}" for i in range(300)]
    node.api.apply(documents(*({"kind": "Namespace", "metadata": {"name": name}} for name in names)))
    path = os.path.join(node.data, "skein.db")
    other = sqlite3.connect(path, isolation_level=None)
    other.execute("PRAGMA wal_checkpoint(TRUNCATE)")
    size = other.execute("PRAGMA page_count").fetchone()[0]
    with open(path, "r+b") as file:
        for page in range(1, size):
            file.seek(4096 * page)
            file.write(b"\xa5" * 4096)
    other.close()
    _make_cache_stale(node)

    def is_aside():
        answer = _namespace(node, "late")
        assert answer.status in (200, 201) or answer.status == 503 and "damaged" in answer.text, answer
        return answer.status < 300 and glob.glob(path + ".damaged-*")

    until(is_aside, "it has begun another database")
    until(lambda: _readyz(node) == "ready\n", "all is well")

    def is_whole():
        with contextlib.closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as reader:
            rows = reader.execute("SELECT count(*) FROM entry").fetchone()[0]
            return rows > 300 and reader.execute("SELECT count(*) FROM frontier").fetchone()[0] > 1

    until(is_whole, "everything is on the disk again")
    node.kill()
    cluster.restart(node).wait_ready()
    assert {"late", *names} <= {item["metadata"]["name"] for item in node.api.list("namespaces")}
    assert _namespace(node, "again").status == 201


def test_a_disk_that_is_read_only_at_the_start(make_cluster, make_origin):
    """As after an error that made the kernel mount it so, and a crash before."""
    cluster = make_cluster(2)
    node = cluster[1]
    disk = _start(cluster, node)
    node.api.apply(documents(backend("web", make_origin("web").address),
                             route("web", "web.example.com", "web")))
    node.kill()
    disk.does("readonly")
    cluster.restart(node, env=disk.env).wait_ready()
    assert node.get("web.example.com").status == 200
    for i in range(3):
        answer = _namespace(node, f"refused-{i}")
        assert answer.status == 503 and "Read-only file system" in answer.text, answer
        assert "nothing was changed" in answer.text, answer
    assert re.match("ready, but its disk is not writable: .*Read-only file system", _readyz(node))
    until(lambda: _disk_of(cluster[0], "r2")["disk"] == "Failing", "r1 hears of it")
    assert re.search("r2 has been read-only since .*Read-only", cluster[0].ctl("cluster").stdout)
    cluster[0].api.apply(documents(route("late", "late.example.com", "web")), ack=None)
    until(lambda: node.get("late.example.com").status == 200, "a change of r1 serves on r2")
    disk.works()
    until(lambda: _readyz(node) == "ready\n", "it sees that the disk works")
    until(lambda: _namespace(node, "taken").status == 201, "it accepts writes again")
    until(lambda: cluster[0].api.call("GET", "/v1/namespaces/taken").status == 200, "r1 has it")
    cluster[0].stop()
    node.kill()
    node.start(extra=["--node.joinWait", "1s"]).wait_ready()
    assert node.get("web.example.com").status == 200
    assert node.api.call("GET", "/v1/namespaces/taken").status == 200
    assert not glob.glob(os.path.join(node.data, "skein.db.damaged-*"))


@pytest.mark.parametrize("what, status", [("readonly", 503), ("full", 507)])
def test_a_node_alone_on_a_disk_that_takes_nothing(make_cluster, make_origin, what, status):
    cluster = make_cluster(1)
    node = cluster[0]
    disk = _start(cluster, node)
    node.api.apply(documents(backend("web", make_origin("web").address),
                             route("web", "web.example.com", "web")))
    node.stop()
    disk.does(what)
    node.start(env=disk.env).wait_ready()
    assert node.get("web.example.com").status == 200
    answer = _namespace(node, "refused")
    assert answer.status == status and "nothing was changed" in answer.text, answer
    assert node.ctl("export").stdout.count("web.example.com") == 1
    disk.works()
    until(lambda: _namespace(node, "taken").status in (200, 201), "it takes writes again")


def test_a_disk_that_leaves_nothing_to_serve(make_cluster):
    """It says what is wrong, where, and what to do."""
    cluster = make_cluster(1)
    node = cluster[0]
    disk = _start(cluster, node)
    node.stop()
    disk.does("page")
    assert node.start(env=disk.env).wait_exit() == 74, node.log_tail()
    for words in (f"the data folder {node.data} cannot be used", "Input/output error", "repair it, or give the node an empty one"):
        assert words in node.log(), node.log_tail()
    with open(os.path.join(node.data, "skein.db"), "r+b") as file:
        file.seek(4096)
        file.write(b"\xa5" * 4096)
    disk.does("readonly")
    assert node.start(env=disk.env).wait_exit() == 74, node.log_tail()
    for words in ("Read-only file system", "the database is damaged"):
        assert words in node.log(), node.log_tail()
    disk.works()
    node.start()  # now it can be set aside
    until(lambda: "database was lost" in node.api.call("GET", "/readyz").text, "it reports the loss")
    assert glob.glob(os.path.join(node.data, "skein.db.damaged-*"))


def test_an_audit_log_that_cannot_be_written_is_a_problem(make_cluster):
    cluster = make_cluster(1)
    node, path = cluster[0], os.path.join(cluster[0].data, "audit.log")
    os.makedirs(node.data, mode=0o700)
    os.mkdir(path)
    cluster.start()
    node.api.put("backends", "first", {})
    await_problem(node, "AuditLogLost", node.name, severity="Warning")
    os.rmdir(path)
    node.api.put("backends", "second", {})
    await_no_problem(node, "AuditLogLost")
