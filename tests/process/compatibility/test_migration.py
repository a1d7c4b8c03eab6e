"""A start or an upgrade that fails leaves the data folder in the format of the previous release.

No release with format 1 can upgrade in place, so the tests put the file of a current node back into that format.
"""

import contextlib
import os
import signal
import socket
import sqlite3
from pathlib import Path

from support.api import backend
from support.cluster import SKEIND, run_skeind
from support.disk import Disk
from support.upgrade import Generations, install, start_installed
from support.upgrade_faults import STAGES, expect_failure, install_faulty, install_script
from support.wait import until


def query(node, script="", sql="PRAGMA user_version"):
    with contextlib.closing(sqlite3.connect(os.path.join(node.data, "skein.db"), timeout=30)) as db:
        db.executescript(script)
        return db.execute(sql).fetchone()[0]


def downgrade(node):
    assert query(node, "DROP TABLE floor; PRAGMA user_version = 1") == 1


def is_format_1(node):
    return (query(node), query(node, sql="SELECT count(*) FROM sqlite_schema WHERE name = 'floor'"),
            query(node, sql="PRAGMA integrity_check")) == (1, 0, "ok")


def other_files(node):
    """The old process appends to its audit log, and the lock file names the last process that started."""
    return {path.name: path.read_bytes() for path in Path(node.data).iterdir()
            if not path.name.startswith(("skein.db", "audit.log", "lock"))}


def test_a_failed_upgrade_in_place_leaves_the_old_format(make_cluster):
    node = start_installed(make_cluster(1)[0])
    node.api.apply(backend("before", "127.0.0.1:9"))
    downgrade(node)
    files, disk = other_files(node), Disk(node)
    disk.does("full")
    full_disk = " ".join(f"{name}={value}" for name, value in disk.env.items())
    with contextlib.closing(Generations(node.data)) as processes, socket.create_server(("127.0.0.1", 0)) as taken:
        assert run_skeind(*node.arguments(), "--check").returncode == 0 and is_format_1(node)
        for stage in STAGES.values():
            install_faulty(node, stage, signal.SIGKILL)
            expect_failure(node, "exited")  # also writes through the old process
            assert is_format_1(node)
        for command, reason in ((f'exec {SKEIND} "$@" --node.workers many', "exited"),
                                (f'exec {SKEIND} "$@" --listen.https 127.0.0.1:{taken.getsockname()[1]}', "in use"),
                                (f'exec {SKEIND} "$@" --log.access {node.folder}', "log.access"),
                                (f'{full_disk} exec {SKEIND} "$@"', "No space left")):
            install_script(node, f"#!/bin/sh\n{command}\n")
            expect_failure(node, reason)
            assert is_format_1(node)
        assert other_files(node) == files
        install(node)
        processes.upgrade()
        node.api.apply(backend("upgraded", "127.0.0.1:9"))
        assert query(node) == 2
    assert len(node.start().wait_ready().api.list("backends")) == 9


def test_a_restart_that_fails_leaves_the_old_format(make_cluster):
    cluster = make_cluster(2).start()
    peer, node = cluster
    node.api.apply(backend("before", "127.0.0.1:9"))
    node.end()
    downgrade(node)
    files = other_files(node)

    assert cluster.restart(node, extra=["--node.name", peer.name]).wait_exit() == 75
    assert is_format_1(node)
    peer.process.send_signal(signal.SIGSTOP)
    try:
        cluster.restart(node, extra=["--node.joinWait", "1h"])
        until(lambda: node.api.get("backends", "before"), "it has loaded its database and waits for the peer")
        node.kill()
    finally:
        peer.process.send_signal(signal.SIGCONT)
    assert is_format_1(node) and other_files(node) == files

    cluster.restart(node).wait_ready().api.apply(backend("after", "127.0.0.1:9"))
    assert query(node) == 2 and len(peer.api.list("backends")) == 2


def test_a_node_that_cannot_migrate_serves_and_keeps_the_old_format(make_cluster):
    node = make_cluster(1)[0].start().wait_ready()
    node.api.apply(backend("before", "127.0.0.1:9"))
    node.end()
    downgrade(node)
    disk = Disk(node)
    disk.does("full")
    assert node.start(env=disk.env).wait_ready().api.get("backends", "before")
    node.api.apply(backend("refused", "127.0.0.1:9"), expect=(503, 507))
    assert is_format_1(node)
    disk.works()
    until(lambda: node.api.apply(backend("after", "127.0.0.1:9")), "it migrates and writes", 20, 0.2)
    assert query(node) == 2
