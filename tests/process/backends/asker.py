"""Which process a loopback connection comes from: for origins that treat nodes unlike."""

import os

from support.segments import Queues


def asker(port, server_port, pids):
    """Which of these processes has the client's end; None when it is not to be found."""
    queues = Queues()  # /proc/net/tcp is read too slowly while other tests have thousands of connections
    inode = queues.inode(("127.0.0.1", port), ("127.0.0.1", server_port))
    queues.close()
    if inode == 0:
        return None
    for pid in pids:
        folder = f"/proc/{pid}/fd"
        try:
            for name in os.listdir(folder):
                try:
                    if os.readlink(f"{folder}/{name}") == f"socket:[{inode}]":
                        return pid
                except FileNotFoundError:
                    continue
        except FileNotFoundError:
            continue
    return None
