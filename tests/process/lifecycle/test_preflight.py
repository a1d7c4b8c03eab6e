"""`skeind --check` refuses what a start refuses, with the same exit code, and changes nothing."""

import contextlib
import os
import socket
import sqlite3

import pytest

from support.cluster import run_skeind


@pytest.fixture
def node(make_cluster):
    return make_cluster(1)[0]


def assert_refused(node, flags, code, text):
    for mode in ([], ["--check"]):
        result = run_skeind(*node.arguments(), *flags, *mode)
        assert result.returncode == code and text in result.stderr, (mode, result.stderr)


@pytest.mark.parametrize("flags, code", [
    ("--log.access {folder}/missing/log", 70),
    ("--log.access {folder}", 70),
    ("--tls.keyLog {folder}/missing/log", 70),
    ("--node.dataDir {folder}/missing/data", 74),
    ("--node.dataDir {key}", 74),
    ("--admin.unix /missing/socket", 70),
    ("--admin.unix /" + "x" * 110, 64),
    ("--admin.unix /", 69),
    ("--admin.tls.key {key} --admin.tls.certificate {folder}/missing", 78),
    ("--admin.tls.selfSigned true --admin.tls.clientCa {folder}/missing", 78),
    ("--cluster.advertise 0.0.0.0:7946", 64),
    ("--cluster.bind 127.0.0.1:0", 64),
    ("--listen.https 127.0.0.1:{http_port}", 69),
    ("--listen.cluster 127.0.0.1:{admin_port}", 69),
])
def test_unusable_setting(node, flags, code):
    words = [word.format(**vars(node)) for word in flags.split()]
    assert_refused(node, words, code, words[-1])


def test_advice_on_permissions_names_the_uid(node):
    assert_refused(node, ["--node.dataDir", node.key], 74, f"(uid {os.geteuid()})")


def test_port_of_another_program(node):
    with socket.create_server(("127.0.0.1", node.http_port)):
        assert_refused(node, [], 69, str(node.http_port))


def test_database_of_a_newer_version(node):
    node.start().wait_ready().end()
    with contextlib.closing(sqlite3.connect(os.path.join(node.data, "skein.db"))) as database:
        database.execute("PRAGMA user_version = 99")
    assert_refused(node, [], 74, "schema version 99")


def test_check_creates_nothing(node):
    result = run_skeind(*node.arguments(), "--log.access", f"{node.data}/access.log",
                        "--admin.tls.selfSigned", "true", "--check")
    assert result.returncode == 0, result.stderr
    assert not os.listdir(node.folder) and not os.path.exists(node.socket)


def test_check_passes_beside_the_running_node(node):
    node.start().wait_ready()
    result = run_skeind(*node.arguments(), "--check")
    assert result.returncode == 0, result.stderr
    assert node.api.is_ready() and os.path.exists(node.socket)
