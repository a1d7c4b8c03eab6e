"""A service manager that receives notifications and stores descriptors."""

import array
import fcntl
import os
import socket
import subprocess

from support.cluster import SKEIND
from support.wait import until


class Manager:
    """As systemd is one: a notification socket with a store of descriptors, and sockets of its own."""

    def __init__(self, folder):
        self.path = os.path.join(folder, "notify")
        self.sock = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.sock.bind(self.path)
        self.sock.setblocking(False)
        self.said = []
        self.store = {}  # name: descriptors

    def hear(self):
        """All that was said so far."""
        while True:
            try:
                data, control, _, _ = self.sock.recvmsg(4096, socket.CMSG_SPACE(4 * 8))
            except BlockingIOError:
                return self.said
            lines = data.decode().split("\n")
            self.said += lines
            values = dict(line.split("=", 1) for line in lines)
            for _, _, payload in control:
                fds = array.array("i")
                fds.frombytes(payload[:len(payload) // 4 * 4])
                self.keep(values["FDNAME"], fds)
            if "FDSTOREREMOVE" in values:
                for fd in self.store.pop(values["FDNAME"], []):
                    os.close(fd)

    def keep(self, name, fds):
        """Each socket once."""
        known = {os.fstat(fd).st_ino for _, fd in self.held()}
        for fd in fds:
            if os.fstat(fd).st_ino in known:
                os.close(fd)
            else:
                self.store.setdefault(name, []).append(fd)

    def start(self, node, held, extra=(), watchdog=None):
        """held: [(name, descriptor)]"""
        env = {**os.environ, "NOTIFY_SOCKET": self.path, "LISTEN_FDS": str(len(held)),
               "LISTEN_FDNAMES": ":".join(name for name, _ in held)}
        if watchdog:
            env["WATCHDOG_USEC"] = str(watchdog)

        def arrange():
            high = [fcntl.fcntl(fd, fcntl.F_DUPFD, 200) for _, fd in held]
            for i, fd in enumerate(high):
                os.dup2(fd, 3 + i)

        self.said.clear()
        with open(node.log_path, "ab") as log:
            node.process = subprocess.Popen(
                ["sh", "-c", 'LISTEN_PID=$$ exec "$@"', "sh", SKEIND, *node.arguments(), *extra],
                env=env, stdout=log, stderr=log, stdin=subprocess.DEVNULL, preexec_fn=arrange,
                pass_fds=tuple(range(3, 3 + len(held))))
        until(lambda: "READY=1" in self.hear(), "the node says that it is ready")

    def held(self):
        return [(name, fd) for name, fds in self.store.items() for fd in fds]

    def close(self):
        self.sock.close()
        for _, fd in self.held():
            os.close(fd)
