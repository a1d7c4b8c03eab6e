"""A node with its own resolver files, and dnsmasq."""

import collections
import os
import socket
import subprocess

from support.api import backend, documents, route
from support.cluster import SKEIND, Cluster, _sanitizer_options
from support.wait import until

CHECK = {"type": "Http", "path": "/probe", "interval": "100ms", "rise": 1, "fall": 1}


class Lab:
    """One node with its own resolver configuration, and a DNS server."""

    def __init__(self, folder):
        self.folder = folder
        self.cluster = Cluster(folder, 1)
        self.node = self.cluster[0]
        self.server = None

    def write(self, name, text):
        (self.folder / name).write_text(text + "\n")

    def start(self, modules="files dns", resolv="nameserver 127.0.0.53", *flags, hosts=""):
        script = ""
        for name, text in (("nsswitch.conf", f"hosts: {modules}"), ("resolv.conf", resolv),
                           ("hosts", f"127.0.0.1 localhost\n{hosts}")):
            self.write(name, text)
            script += f'mount --bind "{self.folder / name}" /etc/{name} && '
        environ = {**os.environ, **_sanitizer_options(f"{self.node.folder}/san"), "LD_LIBRARY_PATH": str(self.folder)}
        with open(self.node.log_path, "ab") as log:
            self.node.process = subprocess.Popen(
                ["unshare", "-m", "sh", "-c", script + 'exec "$0" "$@"', SKEIND, *self.node.arguments(), *flags],
                stdout=log, stderr=log, stdin=subprocess.DEVNULL, env=environ)
        self.node.wait_ready()

    def serve(self, *records, ttl=1, address="127.0.0.53"):
        self.stop_server()
        self.server = subprocess.Popen(
            ["/usr/sbin/dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--local=/#/",
             "--bind-interfaces", f"--listen-address={address}", f"--local-ttl={ttl}", *records])

        def listens():
            with socket.socket() as sock:
                return sock.connect_ex((address, 53)) == 0

        until(listens, "dnsmasq listens")

    def stop_server(self):
        if self.server is not None:
            self.server.kill()
            self.server.wait()

    def apply(self, *addresses, **spec):
        self.node.api.apply(documents(backend("web", *addresses, **{"resolveInterval": "1h", **spec}),
                                      route("web", "site.test", "web")))

    def status(self, name):
        return self.node.api.get("endpoints", f"web/{name}")["status"]

    def resolves(self, name, *addresses):
        until(lambda: sorted(one["address"] for one in self.status(name).get("addresses", [])) == sorted(addresses),
              f"{name} resolves to {addresses}")

    def reports(self, name, text):
        until(lambda: text in self.status(name).get("message", ""), f"{name} reports: {text}")

    def spreads(self, **counts):
        def sample():
            return collections.Counter(self.node.get("site.test").text.strip() for _ in range(sum(counts.values())))

        until(lambda: sample() == counts, f"requests spread as {counts}")
