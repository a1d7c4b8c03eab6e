"""A private network namespace for one test, so that the test can change kernel network settings. Needs root."""

import contextlib
import ctypes
import os
import subprocess

_CLONE_NEWNET = 0x40000000
_libc = ctypes.CDLL(None, use_errno=True)


def _check(result):
    if result != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def _sysctl(name, value):
    with open(f"/proc/sys/net/{name}", "w", encoding="ascii") as file:
        file.write(value)


@contextlib.contextmanager
def private_network():
    """Moves the calling thread, and what it starts, to a new namespace. Yields sysctl(name, value) for it."""
    with open("/proc/thread-self/ns/net", "rb") as original:
        _check(_libc.unshare(_CLONE_NEWNET))
        try:
            subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
            yield _sysctl
        finally:
            _check(_libc.setns(original.fileno(), _CLONE_NEWNET))


@contextlib.contextmanager
def entered_network(target):
    """Moves the calling thread to the namespace of an open file. Sockets that it opens there stay there."""
    with open("/proc/thread-self/ns/net", "rb") as original:
        _check(_libc.setns(target.fileno(), _CLONE_NEWNET))
        try:
            yield
        finally:
            _check(_libc.setns(original.fileno(), _CLONE_NEWNET))


@contextlib.contextmanager
def named_network(name):
    """Moves the calling thread to a namespace of `ip netns`."""
    with open(f"/run/netns/{name}", "rb") as target, entered_network(target):
        yield
