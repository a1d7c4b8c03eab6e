"""Conflicts that the limit per object discards are counted and logged on every node."""

import itertools
from concurrent.futures import ThreadPoolExecutor

from support.wait import until


def test_discarded_conflicts_are_counted(make_cluster):
    cluster = make_cluster(2).start()
    versions = itertools.count()

    def edit(node):
        node.api.put("namespaces", "contested", {"description": str(next(versions))}, ack=None)

    with ThreadPoolExecutor(2) as pool:
        def counted():
            list(pool.map(edit, cluster))
            return all(node.api.metric("skein_conflicts_not_kept_total") > 0 for node in cluster)

        until(counted, "concurrent edits exceed the limit", 30)
    for node in cluster:
        assert len(node.api.call("GET", "/v1/conflicts", expect=200).json()["items"]) >= 16
        assert "oldest conflict discarded: kind=Namespace id=contested" in node.log()
