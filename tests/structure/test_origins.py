"""The tests' own servers leave nothing behind that could serve the clients of a later test."""

import socket
import threading
from pathlib import Path

import pytest

from support.echo import Echo
from support.proxy_driver import Script
from support.wait import until


@pytest.mark.parametrize("kind", [Echo, Script])
def test_closed_origin_stops_accepting(kind):
    before = set(threading.enumerate())
    origin = kind()
    (thread,) = set(threading.enumerate()) - before
    stat = Path(f"/proc/self/task/{thread.native_id}/stat")
    until(lambda: stat.read_text().rpartition(") ")[2].startswith("S"), "the thread waits")
    origin.close()
    until(lambda: not thread.is_alive(), "the thread has ended")
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", origin.port))
