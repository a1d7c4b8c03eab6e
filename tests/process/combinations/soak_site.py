"""A FeatureSite whose nodes are upgraded in place, killed and measured. It must start at the near end of a link."""

import contextlib
import ctypes
import os
import signal
import struct
import subprocess
import tempfile
import zlib
from pathlib import Path

from process.combinations.soak_features import FEATURES
from process.combinations.soak_journal import Journal
from support import features, process_logs
from support.api import address_list, apply, backend
from support.chaos import is_sanitized
from support.cluster import BIN
from support.feature_site import FeatureSite
from support.link import Link
from support.ports import free_port
from support.upgrade import Generations
from support.wait import SLOW, until

_PR_SET_CHILD_SUBREAPER = 36
_HEAP_REPORT = struct.Struct("QQ")  # see heap_report.c
_SERVICE_MS = ([20], [20], [20, 20, 200])  # the third endpoint is ten times slower for a third of the time


class _Successor:
    """The part of Popen that Node uses, for a process that became our child when its predecessor exited."""

    def __init__(self, pid):
        self.pid, self.returncode = pid, None

    def poll(self):
        if self.returncode is None:
            pid, status = os.waitpid(self.pid, os.WNOHANG)
            self.returncode = os.waitstatus_to_exitcode(status) if pid else None
        return self.returncode

    def wait(self, timeout=30):
        until(lambda: self.poll() is not None, f"process {self.pid} exits", timeout / SLOW)
        return self.returncode

    def send_signal(self, number):
        if self.poll() is None:
            os.kill(self.pid, number)

    def kill(self):
        self.send_signal(signal.SIGKILL)


def _adopt_orphans(is_on):
    assert ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, int(is_on), 0, 0, 0) == 0


def _processes(node):
    for folder in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):  # the process has exited
            if node.data.encode() in (folder / "cmdline").read_bytes().split(b"\0"):
                yield folder


def _file_bytes(folder, pattern):
    total = 0
    for path in Path(folder).rglob(pattern):
        with contextlib.suppress(FileNotFoundError):
            total += path.stat().st_size
    return total


class SoakSite(FeatureSite):
    """The `steady` nodes take the writes, and keep one process throughout so that a leak adds up in it."""

    more_backends = ("socket", *["finite"] * 4)

    def __init__(self, folder, **options):
        sockets = tempfile.TemporaryDirectory(dir="/tmp")  # the path of a Unix socket must be short
        self.socket, self.finite_ports = Path(sockets.name, "web.sock"), [free_port() for _ in _SERVICE_MS]
        servers = [{"role": "web", "port": port, "workers": 2, "serviceMs": times}
                   for port, times in zip(self.finite_ports, _SERVICE_MS)]
        super().__init__(folder, more_servers=[*servers, {"role": "web", "port": str(self.socket)}], **options)
        self.enter_context(sockets)
        self.steady, self.victims = self.nodes[:2], self.nodes[2:]
        self.journal, self.ack, self.features = Journal(), "all", []
        for node in self.nodes:
            node.dns_port = free_port()
        _adopt_orphans(True)
        self.callback(_adopt_orphans, False)

    def start(self):
        for node in self.nodes:
            self.start_node(node, [] if node is self.owner else [self.owner.gossip_address])
        self.wait_ready()
        self.is_sanitized = is_sanitized(self.owner)
        self.add_services()
        self.apply(address_list("loopback", Link.FAR, namespace="services", allowNamespaces=["default"]),
                   backend("finite", *(f"127.0.0.1:{port}" for port in self.finite_ports)),
                   backend("socket", f"unix:{self.socket}"))
        self.features = [feature(self) for feature in FEATURES]
        self.apply(self.settings(()), *(item for feature in self.features for item in feature.objects()))
        return self

    def settings(self, chosen):
        item = super().settings(chosen)
        for feature in self.features:
            item["spec"] = features.merge(item["spec"], feature.settings)
        return item

    def start_node(self, node, join):
        env = {"no_proxy": "*"}
        if node in self.steady:
            Path(node.folder, "heap").write_bytes(bytes(_HEAP_REPORT.size))
            env |= {"LD_PRELOAD": f"{BIN}/unit/heap_report.so", "SKEIN_HEAP_FILE": f"{node.folder}/heap"}
        node.start(join, ("--listen.http", f"{Link.NEAR}:{node.http_port},127.0.0.1:{node.http_port}",
                          "--listen.https", f"{Link.NEAR}:{node.https_port},127.0.0.1:{node.https_port}",
                          "--listen.dns", f"127.0.0.1:{node.dns_port}", "--node.socketFolders", str(self.socket.parent),
                          "--confinement.landlock", "true",
                          "--cluster.ownerJoin", "2s", "--cluster.ownerLoss", "2s", "--cluster.adaptiveWindow", "5s"),
                   env)
        node.api.pid = None  # reading metrics must not wait for idle workers

    @staticmethod
    def heap(node):
        """The bytes in use on a steady node's heap: the lower of its next two reports."""
        def read():
            return _HEAP_REPORT.unpack(Path(node.folder, "heap").read_bytes())

        def next_report():
            trims = read()[0]
            until(lambda: read()[0] > trims, f"{node.name} trims its heap", 60)
            return read()[1]

        return min(next_report(), next_report())

    def stop(self):
        """An upgrade that went wrong may have left a process that its Node does not know."""
        try:
            super().stop()
        finally:
            for node in self.nodes:
                for folder in _processes(node):
                    os.kill(int(folder.name), signal.SIGKILL)

    def apply(self, *objects):
        """An object always goes through the same node, so that its writes keep their order."""
        node = self.steady[zlib.crc32(objects[0]["metadata"]["name"].encode()) % len(self.steady)]
        apply(node, *objects, ack=self.ack)
        self.journal.count(f"change {objects[0]['kind']}")
        if objects[0]["kind"] == "Shard":
            self.owners(node)

    def owners(self, node):
        """Returns the owners of each host as the node sees them, and records them."""
        rows = node.api.call("GET", "/v1/shards/all/hosts", expect=200).json()["hosts"]
        for row in rows:
            self.journal.note_owners(row["host"], row["owners"])
        return {row["host"]: sorted(row["owners"]) for row in rows}

    @contextlib.contextmanager
    def _fault(self, kind, node):
        self.owners(self.owner)
        fault = self.journal.begin_fault(kind, node.name)
        try:
            yield
        finally:
            fault.end = self.journal.now()
        self.journal.count(kind)

    def kill_and_restart(self, node, while_down):
        with self._fault("kill", node):
            node.kill()
            while_down()
            self.start_node(node, self.others(node))
            node.wait_ready()

    def upgrade(self, node):
        """Returns when the old process has exited, which it must do when its last connection ends."""
        old, generations = node.process, Generations(node.data)
        with self._fault("upgrade", node), contextlib.ExitStack() as stack:
            stack.callback(lambda: [process.release() for process in generations])
            generations.upgrade()
            has_exited = generations[0].exits(60)
            old.kill()
            code = old.wait()
            node.process = process_logs.watch(_Successor(generations[1].pid), node.log_path)
            assert has_exited and code == 0, f"the old process {f'ended with {code}' if has_exited else 'stayed'}"
            node.wait_ready()

    @staticmethod
    def sockets(node):
        lines = subprocess.check_output(["ss", "-Hanp"], text=True).splitlines()
        return "\n".join(" ".join(line.split()) for line in lines if f"pid={node.process.pid}," in line)

    @staticmethod
    def usage(node):
        """Reads /proc, because metrics omit old processes. Each figure is that of the process that has the most."""
        processes = []
        for folder in _processes(node):
            with contextlib.suppress(OSError):
                processes.append({
                    "memory": int((folder / "statm").read_text().split()[1]) * os.sysconf("SC_PAGESIZE"),
                    "descriptors": len(os.listdir(folder / "fd")), "threads": len(os.listdir(folder / "task"))})
        audit = _file_bytes(node.data, "audit.log*")
        disk = _file_bytes(node.data, "*") - audit
        return {"processes": len(processes), "disk": disk, "audit log": audit,
                "disk without WAL": disk - _file_bytes(node.data, "*-wal"),
                **{name: max((one[name] for one in processes), default=0)
                   for name in ("memory", "descriptors", "threads")}}
