"""A log reader that stops reading does not stop the node."""

import contextlib
import os
import signal
import socket
import subprocess
import time

import pytest

from support.cluster import SKEIND
from support.size import sized
from support.wait import until


def fill(descriptor):
    os.set_blocking(descriptor, False)
    with contextlib.suppress(BlockingIOError):
        while True:
            os.write(descriptor, b"\n" * 4096)
    os.set_blocking(descriptor, True)


@pytest.mark.parametrize("kind", sized(["socket"], ["pipe", "socket"]))
def test_full_stderr_drops_and_counts_lines(make_cluster, kind):
    node = make_cluster(1)[0]
    reader, writer = os.pipe() if kind == "pipe" else (end.detach() for end in socket.socketpair())
    received = bytearray()

    def overflow():
        for _ in range(10):
            node.process.send_signal(signal.SIGHUP)  # logs that the key file is missing
            time.sleep(0.002)  # pending signals merge
        return node.api.metric("skein_log_dropped_total") > 0

    def reported():
        received.extend(os.read(reader, 1 << 20))
        return b"log lines dropped: count=" in received

    try:
        fill(writer)
        with open(node.log_path, "wb") as log:
            node.process = subprocess.Popen([SKEIND, *node.arguments()], stdout=log, stderr=writer)
        node.wait_ready(10)
        os.unlink(node.key)
        until(overflow, "the queue overflows", 60, pause=0)
        assert node.get("unknown.test").status == 404
        assert os.get_blocking(writer), "other processes share this flag"
        os.set_blocking(reader, False)
        until(reported, "the log reports the gap")
        fill(writer)
        node.stop()
    finally:
        os.close(reader)
        os.close(writer)


def test_access_log_fifo_without_a_reader(make_cluster, tmp_path):
    node = make_cluster(1)[0]
    path = str(tmp_path / "fifo")
    os.mkfifo(path)
    node.start(extra=["--log.access", path]).wait_ready(10)
    assert node.get("late-reader.test").status == 404
    with open(os.open(path, os.O_RDONLY | os.O_NONBLOCK), "rb", buffering=0) as fifo:
        until(lambda: b"late-reader.test" in (fifo.read(4096) or b""), "a late reader gets the line")
