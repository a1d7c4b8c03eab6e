"""HTTPS clients of a lab's virtual address: one keeps its connection alive, and one opens a new one each time."""

import contextlib
import http.client
import socket
import ssl
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from net.lab import VIP
from support.netns import named_network
from support.wait import SLOW

HOST = "secure.test"
PAUSE_S = 0.05


class Client(http.client.HTTPConnection):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    address = VIP

    def connect(self):
        plain = socket.create_connection((self.address, 443), 2 * SLOW)
        self.sock = self.context.wrap_socket(plain, server_hostname=HOST)

    def fetch(self):
        """Returns the failure or None. Like a browser, it repeats a request if an idle connection was closed."""
        is_reused = self.sock is not None
        try:
            self.request("GET", "/")
            response = self.getresponse()
        except OSError as error:
            self.close()
            return self.fetch() if is_reused and not isinstance(error, TimeoutError) else repr(error)
        return None if response.read() == b"origin\n" else str(response.status)


def send(lab, keeps_alive, done):
    start = time.monotonic()
    failures = []
    with named_network(f"{lab.prefix}-cl"), contextlib.closing(Client(HOST)) as client:
        client.address = lab.vip
        while not done.wait(PAUSE_S):
            sent = round(time.monotonic() - start, 3)
            if failure := client.fetch():
                failures.append((sent, f"HTTPS with keep-alive {keeps_alive}: {failure}"))
            if not keeps_alive:
                client.close()
    return failures


@contextlib.contextmanager
def https_traffic(lab):
    """Yields a list that has the failed requests after the block."""
    done = threading.Event()
    failures = []
    with ThreadPoolExecutor(2) as pool:
        clients = [pool.submit(send, lab, keeps_alive, done) for keeps_alive in (True, False)]
        try:
            yield failures
        finally:
            done.set()
    for client in clients:
        failures += client.result()
