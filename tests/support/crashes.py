"""Nodes whose libraries crash on marked input (library_faults.c), and a supervisor that restarts them."""

import http.client
import os
import threading

from support.api import backend, route
from support.cluster import BIN
from support.ports import free_port
from support.proxy_driver import Script

LIBRARY = os.path.join(BIN, "unit/library_faults.so")
FATAL = "/FATAL-abort"


class EchoOrigin(Script):
    """Responds with the request line, repeated until it is worth compressing."""

    def __init__(self):
        super().__init__(self._echo)

    def _echo(self, wire, _):
        while True:
            body = self.request(wire)[0] * 200
            wire.send(f"HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: {len(body)}\r\n\r\n{body}")


def objects(origin, **spec):
    """A request for FATAL crashes the node that serves it on buggy.test. good.test is harmless."""
    return [backend("echo", f"127.0.0.1:{origin.port}"), route("good", "good.test", "echo"),
            route("buggy", "buggy.test", "echo", compression={}, **spec)]


def status_of(port, host, path="/", **headers):
    """The status of a complete response, or None if the connection fails."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    try:
        connection.request("GET", path, headers={"Host": host, "Accept-Encoding": "gzip", **headers})
        response = connection.getresponse()
        response.read()
        return response.status
    except (ConnectionError, http.client.HTTPException):
        return None
    finally:
        connection.close()


def start_faulty(node, cluster=None, **env):
    """Starts or restarts a node with the faulty libraries. Its labels let a Shard select it."""
    node.expected_faults = True
    node.https_port = getattr(node, "https_port", None) or free_port()
    node.fault_env = env or getattr(node, "fault_env", {})
    return node.start(join=cluster.others(node) if cluster else [], env={"LD_PRELOAD": LIBRARY, **node.fault_env},
                      extra=("--cluster.ownerJoin", "300ms", "--node.labels", f"name={node.name}",
                             "--listen.https", f"127.0.0.1:{node.https_port}"))


def start_faulty_cluster(cluster):
    start_faulty(cluster[0])
    for node in cluster.nodes[1:]:
        start_faulty(node, cluster)
    return cluster.wait_ready(60)


class Supervisor:
    """Restarts the nodes that die, and counts them."""

    def __init__(self, cluster):
        self.crashes = 0
        self._cluster = cluster
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run)

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._stop.set()
        self._thread.join()

    def _run(self):
        while not self._stop.wait(0.1):
            for node in self._cluster:
                if not node.is_running():
                    self.crashes += 1
                    start_faulty(node, self._cluster)
