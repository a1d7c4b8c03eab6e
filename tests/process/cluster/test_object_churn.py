"""A new node receives each row once, and deleted routes neither fill the store nor return."""

import contextlib
import os
import sqlite3
from pathlib import Path
from typing import Any

import pytest

from support.api import backend, documents, route
from support.cluster import skeinctl
from support.wait import until

KEPT = 4096  # tombstones
ROUTES = 1800  # with its Backend and the list of endpoints, each leaves three tombstones


def apps(prefix: str, count: int) -> str:
    names = [f"{prefix}-{number}" for number in range(count)]
    return documents(*(backend(name) for name in names), *(route(name, f"{name}.example.com", name) for name in names))


def stored_rows(node: Any, path: Path, condition: str) -> int:
    path.write_bytes(node.api.call("POST", "/v1/backup", expect=200).body)
    with contextlib.closing(sqlite3.connect(path)) as database:
        return int(database.execute(f"SELECT count(*) FROM entry WHERE {condition}").fetchone()[0])


def route_names(node: Any) -> set[str]:
    return {item["metadata"]["name"] for item in node.api.list("routes")}


@pytest.mark.long
def test_catch_up_after_churn(make_cluster: Any, tmp_path: Path) -> None:
    cluster = make_cluster(4)
    writer, other, away, new = cluster
    for node in (writer, other, away):
        node.start([] if node is writer else [writer.gossip_address])
    cluster.wait_ready()
    writer.api.apply(apps("steady", 1))
    away.api.apply(apps("old", 150))  # more than an audit would remove without an operator
    backup = tmp_path / "backup.db"
    backup.write_bytes(away.api.call("POST", "/v1/backup", expect=200).body)
    away.kill()
    until(lambda: writer.api.call("DELETE", f"/v1/cluster/members/{away.name}").status < 300,
          "it is forgotten", 60, 0.1)

    writer.api.apply(apps("old", 150), "?delete=1", ack=None)
    writer.api.apply(apps("brief", ROUTES), ack=None)
    writer.api.apply(apps("brief", ROUTES), "?delete=1", ack=None)
    for node in (writer, other):
        until(lambda: KEPT <= stored_rows(node, tmp_path / "count.db", "kind != 35 AND flags & 1") <= KEPT + 5,
              f"the store of {node.name} shrinks", 60, 0.2)

    cluster.wait_in_step(60)
    new.start([writer.gossip_address, other.gossip_address]).wait_ready(60)
    rows = stored_rows(writer, tmp_path / "count.db", "1")
    assert KEPT < new.api.metric("skein_gossip_rows_received_total") < 1.5 * rows

    restored = skeinctl("restore", os.fspath(backup), "--data-dir", away.data)
    assert restored.returncode == 0, restored.stderr
    away.start([new.gossip_address], extra=["--node.joinWait", "10m"]).wait_ready(60)
    for node in (away, new, writer):
        assert route_names(node) == {"steady-0"}
        assert node.api.list("quarantine") == node.api.list("conflicts") == []
        assert node.api.metric("skein_objects_unknown_kind_total") == 0
        assert "await confirmation" not in node.log()

    away.api.apply(apps("old", 1))  # a name can be used again
    assert route_names(writer) == {"steady-0", "old-0"}
