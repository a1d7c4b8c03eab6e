"""A link with delay, loss and a rate limit between two private network namespaces. Needs root.

    with slow_link(round_trip_ms=100, rate_bits=2_000_000) as link:
        ...                     # this thread, and what it starts, is at link.NEAR and has its own loopback
        with link.far():
            ...                 # sockets and processes that start here stay at link.FAR

The kernel may lack netem, so link_relay.c copies the packets between two tun devices.
"""

import contextlib
import fcntl
import os
import struct
import subprocess

from support.cluster import BIN
from support.netns import entered_network, private_network

_TUNSETIFF, _IFF_TUN, _IFF_NO_PI = 0x400454CA, 0x0001, 0x1000


def _tun(address, peer):
    """Creates the device in the namespace of the calling thread. Closing the file removes it."""
    file = open("/dev/net/tun", "r+b", buffering=0)
    fcntl.ioctl(file, _TUNSETIFF, struct.pack("16sH22x", b"link0", _IFF_TUN | _IFF_NO_PI))
    os.set_blocking(file.fileno(), False)
    commands = f"address add {address} peer {peer} dev link0\nlink set link0 txqueuelen 20000 up\n"
    subprocess.run(["ip", "-batch", "-"], input=commands, text=True, check=True)
    return file


class Link:
    NEAR, FAR = "198.18.0.1", "198.18.0.2"

    def __init__(self, relay, far_namespace, sysctl):
        self._relay, self._far_namespace = relay, far_namespace
        self.sysctl = sysctl  # sysctl(name, value), for the side on which the calling thread is

    def configure(self, round_trip_ms=0, rate_bits=0, loss=0.0, queue_bytes=None, seed=1, loss_from_far=None):
        """Replaces all properties, for both directions. The default queue holds one round trip, or 32 kB.

        `loss_from_far` replaces `loss` for the packets that the far side sends.
        """
        if queue_bytes is None:
            queue_bytes = max(32_000, rate_bits * round_trip_ms // 8000)
        if loss_from_far is None:
            loss_from_far = loss
        numbers = (round_trip_ms * 500, rate_bits, queue_bytes, loss * 1e6, loss_from_far * 1e6, seed)
        print(*(int(number) for number in numbers), file=self._relay.stdin, flush=True)
        assert self._relay.stdout.readline() == "ok\n", "link_relay has ended"

    def far(self):
        """Moves the calling thread to the far side."""
        return entered_network(self._far_namespace)


@contextlib.contextmanager
def slow_link(**properties):
    """Moves the calling thread to the near side, and yields the Link. The properties are those of Link.configure."""
    with contextlib.ExitStack() as stack:
        with private_network() as sysctl:
            far_namespace = stack.enter_context(open("/proc/thread-self/ns/net", "rb"))
            far = stack.enter_context(_tun(Link.FAR, Link.NEAR))
            sysctl("ipv4/tcp_no_metrics_save", "1")
        sysctl = stack.enter_context(private_network())
        sysctl("ipv4/tcp_no_metrics_save", "1")  # a connection must not inherit the results of an earlier one
        devices = (stack.enter_context(_tun(Link.NEAR, Link.FAR)).fileno(), far.fileno())
        relay = stack.enter_context(subprocess.Popen(
            [os.path.join(BIN, "unit/link_relay"), *map(str, devices)], pass_fds=devices,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
        stack.callback(relay.kill)
        with contextlib.suppress(PermissionError):
            os.setpriority(os.PRIO_PROCESS, relay.pid, -15)  # a busy machine must not lengthen the delay
        link = Link(relay, far_namespace, sysctl)
        link.configure(**properties)
        yield link
