"""A cluster that has discarded tombstones, and ways to damage its nodes."""

import contextlib
import os
import sqlite3
from typing import Any

from support.api import backend, documents, route
from support.guarded import open_route, protected_route
from support.wait import until

HOST = "shop.test"
LOSE_ADMIN = "DELETE FROM entry WHERE id = CAST('default/shop-protected' AS BLOB)"


def edit(node: Any, script: str) -> None:
    with contextlib.closing(sqlite3.connect(os.path.join(node.data, "skein.db"))) as database:
        database.executescript(script)
        assert database.total_changes > 0


def back_up(node: Any, path: Any) -> str:
    path.write_bytes(node.api.call("POST", "/v1/backup", expect=200).body)
    return os.fspath(path)


def routes(*names: str) -> str:
    return documents(*(route(name, f"{name}.test", "web") for name in names))


def names(node: Any) -> set[str]:
    """The routes besides those of `set_up`."""
    return {item["metadata"]["name"] for item in node.api.list("routes")} - {"shop-open", "shop-protected"}


def set_up(node: Any, origin: Any) -> None:
    node.api.apply(documents(backend("web", origin.address), open_route("shop", HOST), protected_route("shop", HOST)))


def discard_tombstones(node: Any) -> None:
    """Makes 4,300 tombstones, and waits until the node has discarded the oldest."""
    brief = documents(*(backend(f"brief-{number}") for number in range(2150)))  # each leaves two
    node.api.apply(brief, ack=None)
    node.api.apply(brief, "?delete=1", ack=None)
    until(lambda: node.api.metric("skein_gossip_rows_purged_total") >= 200, "tombstones are discarded", 60, 0.1)


def assert_sound(cluster: Any, expected: set[str]) -> None:
    for node in cluster:
        until(lambda: names(node) == expected, f"{node.name} has the routes {sorted(expected)}", 60, 0.1)
        assert (node.get(HOST).status, node.get(HOST, "/admin").status) == (200, 403)
        until(lambda: node.api.metric("skein_deletions_waiting") == 0, f"no deletion waits on {node.name}", 30, 0.1)
        assert node.api.list("quarantine") == []
