"""What the tests of skeinctl deploy and skeinctl register share."""

import contextlib
import http.client
import os
import socket
import ssl
import subprocess
import threading
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from support.cluster import SKEINCTL
from support.wait import SLOW, until


def addresses(node: Any, name: str, namespace: str = "default") -> set[str]:
    return {item["address"] for item in node.api.get("backends", name, namespace)["spec"]["endpoints"]}


class Command:
    """A skeinctl that runs in the background. Both of its outputs go to one file."""

    def __init__(self, log: Path, nodes: Sequence[Any], *args: str) -> None:
        self.log = log
        with open(log, "wb") as out:
            self.process = subprocess.Popen([SKEINCTL, *args], stdin=subprocess.DEVNULL, stdout=out, stderr=out,
                                            env={**os.environ, "SKEIN_SERVER": ",".join(node.url for node in nodes)})

    def text(self) -> str:
        return self.log.read_text()

    def await_text(self, text: str, count: int = 1) -> "Command":
        until(lambda: self.text().count(text) >= count, f"{self.log} has {text!r}", 30)
        return self

    def wait(self) -> int:
        code = self.process.wait(60 * SLOW)
        assert "Sanitizer" not in self.text() and "runtime error" not in self.text(), self.text()
        return code

    def stop(self) -> int:
        self.process.terminate()
        return self.wait()

    def close(self) -> None:
        self.process.kill()
        self.process.wait()


class HttpsLoad:
    """Two clients on each node that send POSTs, which no node repeats, over keep-alive HTTPS connections."""

    def __init__(self, nodes: Any, host: str, pause: float = 0.02) -> None:
        self.host, self.pause = host, pause
        self.served: list[str] = []
        self.failures: list[str] = []
        self._stop = threading.Event()
        self._threads = [threading.Thread(target=self._run, args=(node,)) for node in nodes for _ in range(2)]

    def _run(self, node: Any) -> None:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        try:
            with contextlib.closing(http.client.HTTPConnection(self.host)) as connection:
                connection.auto_open = 0
                connection.sock = context.wrap_socket(
                    socket.create_connection(("127.0.0.1", node.https_port), 20 * SLOW), server_hostname=self.host)
                while not self._stop.wait(self.pause):
                    connection.request("POST", "/order", b"x")
                    response = connection.getresponse()
                    body = response.read().decode().strip()
                    (self.served if response.status == 200 else self.failures).append(body)
        except (OSError, http.client.HTTPException) as error:
            self.failures.append(repr(error))

    @contextlib.contextmanager
    def running(self) -> Iterator["HttpsLoad"]:
        for thread in self._threads:
            thread.start()
        try:
            until(lambda: self.served or self.failures, "the load has begun")
            yield self
        finally:
            self._stop.set()
            for thread in self._threads:
                thread.join()
