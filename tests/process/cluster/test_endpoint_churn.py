"""Replaced endpoints do not fill the store, and do not return with a node that missed their deletion."""

import contextlib
import os
import sqlite3

from support.api import backend, documents, route
from support.cluster import skeinctl
from support.wait import until

KEPT = 4096  # tombstones
SIZE = 1500


def addresses(turn):
    return {f"127.{100 + turn}.{number // 250}.{1 + number % 250}:8080" for number in range(SIZE)}


def endpoints(node, name):
    return {item["address"] for item in node.api.get("backends", name)["spec"]["endpoints"]}


def replace(node, turn):
    until(lambda: node.api.apply(documents(backend("web", *addresses(turn))), ack=None),
          f"{node.name} accepts the write", 60)


def back_up(node, path):
    path.write_bytes(node.api.call("POST", "/v1/backup", expect=200).body)
    return path


def stored_endpoints(node, path):
    with contextlib.closing(sqlite3.connect(back_up(node, path))) as database:
        return database.execute("SELECT count(*) FROM entry WHERE kind = 4").fetchone()[0]


def test_tombstones_are_bounded_and_a_restored_node_catches_up(make_cluster, tmp_path):
    cluster = make_cluster(2).start()
    writer, away = cluster
    writer.api.apply(documents(backend("steady", "127.99.0.1:8080"), route("old", "old.example.com", "steady")))
    replace(away, 0)
    cluster.wait_in_step(60)
    backup = back_up(away, tmp_path / "backup.db")
    away.kill()

    writer.api.delete("routes", "old", ack=None)
    for turn in range(1, 5):
        replace(writer, turn)
    # Besides the newest tombstones: the live endpoints, and one tombstone that names the other writer.
    until(lambda: stored_endpoints(writer, tmp_path / "count.db") == KEPT + SIZE + 2, "the store shrinks", 60, 0.2)
    writer.kill()

    restored = skeinctl("restore", os.fspath(backup), "--data-dir", away.data)
    assert restored.returncode == 0, restored.stderr
    cluster.restart(writer, extra=["--node.joinWait", "10m"])
    cluster.restart(away, extra=["--node.joinWait", "10m"])
    for node in (away, writer):
        node.wait_ready(60)
        assert endpoints(node, "web") == addresses(4)
        assert endpoints(node, "steady") == {"127.99.0.1:8080"}
        assert node.api.list("routes") == node.api.list("quarantine") == node.api.list("conflicts") == []
        assert "await confirmation" not in node.log()

    replace(away, 0)  # pods get their addresses from a pool, so deleted ones return
    until(lambda: endpoints(writer, "web") == addresses(0), "the reused addresses arrive", 60)
