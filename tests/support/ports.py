"""Free ports on loopback.

The ports lie below the kernel's ephemeral range, and each pytest-xdist worker has its own share. A server that a
node may probe must use one of them instead of port 0: the probes can outlast the server, and would then reach the
server of another test that got the same port from the kernel.
"""

import itertools
import os
import socket

WORKER = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
_PARTS = max(WORKER + 1, int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1")))
# The gap holds the fixed ports of tests/fixtures and deploy/run.sh.
_ALL = [*range(11000, 19700), *range(22000, 31900)]
_SHARE = len(_ALL) // _PARTS
_turns = itertools.count(os.getpid() * 61)


def _is_free(port):
    for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
        with socket.socket(socket.AF_INET, kind) as probe:
            try:
                probe.bind(("", port))  # TcpRoutes listen on other loopback addresses than 127.0.0.1
            except OSError:
                return False
    return True


def free_port():
    """A port that is free for TCP and UDP. It is not returned again until the worker has used its whole share."""
    for _ in range(_SHARE):
        port = _ALL[WORKER * _SHARE + next(_turns) % _SHARE]
        if port % 1000 != 443 and _is_free(port):  # the HAProxy importer expects TLS on such a port
            return port
    raise RuntimeError("no free port")
