"""Helpers for in-place upgrades: nodes whose process changes, and connections that stay open."""

import contextlib
import os
import select
import signal
import socket
import socketserver
import subprocess
import threading

from support.cluster import SKEIND
from support.wait import SLOW, until

UPGRADE = b"Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n"


class Process:
    """A process that need not be our child. Its pidfd cannot come to mean another process."""

    def __init__(self, pid):
        self.pid = pid
        self._fd = os.pidfd_open(pid)
        self._poll = select.poll()
        self._poll.register(self._fd, select.POLLIN)

    def send_signal(self, number):
        with contextlib.suppress(ProcessLookupError):
            signal.pidfd_send_signal(self._fd, number)

    def exits(self, timeout=15):
        return bool(self._poll.poll(timeout * SLOW * 1000))

    def close(self):
        for number, timeout in ((signal.SIGINT, 0), (signal.SIGTERM, 15), (signal.SIGKILL, 15)):
            self.send_signal(number)
            self.exits(timeout)
        self.release()

    def release(self):
        """Leaves the process running."""
        os.close(self._fd)


class Generations(list):
    """The processes of one running node, oldest first."""

    def __init__(self, data):
        super().__init__()
        self._lock = os.path.join(data, "lock")
        self.append(Process(self.current_pid()))

    def current_pid(self):
        with open(self._lock, encoding="ascii") as file:
            return int(file.read().split()[0])

    def upgrade(self):
        self[-1].send_signal(signal.SIGUSR2)
        until(lambda: self.current_pid() != self[-1].pid, "a new process takes over", 20)
        self.append(Process(self.current_pid()))

    def close(self):
        if self.current_pid() != self[-1].pid:
            with contextlib.suppress(ProcessLookupError):
                self.append(Process(self.current_pid()))
        for process in self:
            process.close()


def install(node, program=SKEIND):
    """Points the node's own path of skeind at program."""
    link = os.path.join(node.folder, "skeind")
    os.symlink(program, link + ".new")
    os.replace(link + ".new", link)
    return link


def start_installed(node, program=SKEIND, join=(), extra=(), pass_fds=()):
    """As Node.start, through a path that install() can change. Waits until the node is ready."""
    env = node.environment()
    with open(node.log_path, "ab") as log:
        node.process = subprocess.Popen([install(node, program), *node.arguments(join), *extra],
                                        stdout=log, stderr=log, stdin=subprocess.DEVNULL, env=env, pass_fds=pass_fds)
    return node.wait_ready()


class _EchoHandler(socketserver.StreamRequestHandler):
    disable_nagle_algorithm = True

    def handle(self):
        with contextlib.suppress(OSError):
            while self.rfile.readline().strip():
                pass
            self.wfile.write(b"HTTP/1.1 101 Switching Protocols\r\n" + UPGRADE)
            while data := self.rfile.read1():
                self.wfile.write(data)


class TunnelOrigin(socketserver.ThreadingTCPServer):
    """Accepts a WebSocket upgrade, then echoes bytes."""

    daemon_threads = True

    def __init__(self):
        super().__init__(("127.0.0.1", 0), _EchoHandler)
        self.address = f"127.0.0.1:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


def open_tunnel(port, host="127.0.0.1", tls=None):
    """Connects to a TunnelOrigin through the Route of ws.test, or through a TcpRoute."""
    sock = socket.create_connection((host, port), 10 * SLOW)
    if tls is not None:
        sock = tls.wrap_socket(sock, server_hostname="ws.test")
    sock.sendall(b"GET / HTTP/1.1\r\nHost: ws.test\r\n" + UPGRADE)
    with sock.makefile("rb") as reader:
        assert reader.readline().startswith(b"HTTP/1.1 101")
        while reader.readline().strip():
            pass
    return sock


def echoes(tunnel):
    try:
        tunnel.sendall(b"x")
        return tunnel.recv(1) == b"x"
    except OSError:
        return False
