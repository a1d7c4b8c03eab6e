"""Waits for the threads of a node to finish their work, or stops them."""

import contextlib
import ctypes
import os
import re
import signal
import time
from pathlib import Path

from support.wait import SLOW, until

PTRACE_DETACH, PTRACE_SEIZE, PTRACE_INTERRUPT, WAIT_ALL = 17, 0x4206, 0x4207, 0x40000000
PTRACE_SYSCALL = 24
EPOLL_WAITS = {"232", "281", "22", "441"}  # system call numbers of x86-64 and arm64


def _is_busy(task):
    with open(f"{task}/stat", "rb") as file:
        return file.read().rpartition(b") ")[2][:1] in (b"R", b"D")


def wait_idle(pid):
    """Returns when each thread, except the main one, has been seen asleep.

    A worker can send a response or close a connection first and count it afterwards, but it does both before it
    sleeps. Under load it may never sleep, so reaching the deadline is not an error.
    """
    deadline = time.monotonic() + SLOW
    threads = set()
    with contextlib.suppress(OSError):  # the process has exited
        threads = set(os.listdir(f"/proc/{pid}/task")) - {str(pid)}
    for thread in threads:
        with contextlib.suppress(OSError):  # the thread has exited
            while _is_busy(f"/proc/{pid}/task/{thread}") and time.monotonic() < deadline:
                time.sleep(0.001)


@contextlib.contextmanager
def stopped(process):
    """Suspends the process, so that all that arrives meanwhile falls into one batch of events."""
    def states():
        return {path.read_text().rpartition(") ")[2][0] for path in Path(f"/proc/{process.pid}/task").glob("*/stat")}

    process.send_signal(signal.SIGSTOP)
    try:
        until(lambda: states() == {"T"}, "all threads have stopped")
        yield
    finally:
        process.send_signal(signal.SIGCONT)


def frozen_worker(node):
    """Stops one worker: a thread, other than the main one, that waits in epoll."""
    tasks = Path(f"/proc/{node.process.pid}/task")
    thread = until(lambda: [int(task.name) for task in tasks.iterdir() if int(task.name) != node.process.pid
                            and re.search("ep_poll|epoll", (task / "wchan").read_text())], "a worker runs")[0]
    return frozen_thread(thread)


@contextlib.contextmanager
def frozen_thread(thread):
    """Stops one thread while it waits, so that it holds no lock. The control thread has the id of the process."""
    libc = ctypes.CDLL(None, use_errno=True)

    def stop():
        for request in (PTRACE_SEIZE, PTRACE_INTERRUPT):
            assert libc.ptrace(request, thread, None, None) == 0, os.strerror(ctypes.get_errno())
        os.waitpid(thread, WAIT_ALL)
        if Path(f"/proc/{thread}/syscall").read_text().split()[0] in EPOLL_WAITS:
            return True
        libc.ptrace(PTRACE_DETACH, thread, None, None)
        return False

    until(stop, "the thread waits for events")
    try:
        yield
    finally:
        libc.ptrace(PTRACE_DETACH, thread, None, None)


def step_loop(thread):
    """Within frozen_thread: lets the thread run until it next begins or ends a wait for events."""
    libc, pending = ctypes.CDLL(None, use_errno=True), 0
    while True:
        assert libc.ptrace(PTRACE_SYSCALL, thread, None, ctypes.c_long(pending)) == 0, os.strerror(ctypes.get_errno())
        status = os.waitpid(thread, WAIT_ALL)[1]
        assert os.WIFSTOPPED(status), "the thread has ended"
        pending = 0 if os.WSTOPSIG(status) == signal.SIGTRAP else os.WSTOPSIG(status)
        if not pending and Path(f"/proc/{thread}/syscall").read_text().split()[0] in EPOLL_WAITS:
            return
