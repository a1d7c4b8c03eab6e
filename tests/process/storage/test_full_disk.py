"""Deletions and revocations succeed when the disks of all nodes are full. Each node has a small private tmpfs."""

import contextlib
import itertools
import os
import subprocess
from pathlib import Path

import pytest

from support.api import apply, route
from support.mounts import own_mounts
from support.size import sized
from support.tenants import tenant_headers
from support.wait import until

pytestmark = own_mounts


@contextlib.contextmanager
def small_disk(node):
    """Another process holds the mount, so it outlasts a restart. Yields the data folder as this process sees it."""
    os.mkdir(node.data)
    script = 'mount -t tmpfs -o size=8m,mode=700 none "$0" && echo mounted && exec cat'
    with subprocess.Popen(["unshare", "-m", "sh", "-c", script, node.data],
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout.readline() == b"mounted\n"
        launcher = Path(node.folder, "launch")
        launcher.write_text(f'#!/bin/sh\nexec nsenter -m -t {holder.pid} {node.program} "$@"\n')
        launcher.chmod(0o700)
        node.program = str(launcher)
        yield Path(f"/proc/{holder.pid}/root{node.data}")


def page(number, size, namespace="shop"):
    return route(f"r{number}", f"r{number}.test", namespace=namespace, respond={"body": "x" * size})


def fill(folder):
    with open(folder / "filler", "ab", buffering=0) as file, pytest.raises(OSError, match="No space"):
        while True:
            file.write(bytes(4096))


@pytest.mark.parametrize("cause", [pytest.param("tenant", marks=pytest.mark.scale),
                                   pytest.param("file", marks=pytest.mark.scale), "file and restart"])
def test_deletions_and_revocations_have_room(make_cluster, cause):
    nodes = make_cluster(2)
    with small_disk(nodes[0]) as first, small_disk(nodes[1]) as second:
        nodes.start()
        tenant = tenant_headers(nodes[0], "shop")
        pages = [page(i, 4000) for i in range(sized(60, 200))]
        apply(nodes, *pages, headers=tenant)
        numbers = itertools.count(len(pages))
        for count in (101, 101, 10, 1) if cause == "tenant" else ():
            while True:
                more = [page(next(numbers), 4000) for _ in range(count)]
                if apply(nodes, *more, headers=tenant, expect=(200, 507)).status == 507:
                    break
                pages += more
        if "restart" in cause:
            nodes[0].stop()
        fill(first)
        fill(second)
        if "restart" in cause:
            nodes.restart(nodes[0])
            nodes.wait_ready()

        nodes[1].api.write("DELETE", "/v1/tokens/shop")
        fill(first)  # the node has emptied its log
        apply(nodes, *(page(next(numbers), 4000) for _ in range(50)), expect=507)
        apply(nodes, *pages, query="?delete=true&dryRun=true")
        apply(nodes, *pages, query="?delete=true")
        for node in nodes:
            apply(node, page(next(numbers), 4000, "other"))
            until(lambda: node.api.metric("skein_store_writable") == 1, "the disk counts as writable")

        for node in nodes:
            node.kill()
        for node in nodes:  # alone, so that it has only its own disk
            node.start(extra=["--node.joinWait", "1s"]).wait_ready()
            assert [item["metadata"]["namespace"] for item in node.api.list("routes")] == ["other"] * 2
            node.api.call("GET", "/v1/routes", headers=tenant, expect=401)
            node.kill()
