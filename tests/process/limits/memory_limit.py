"""A memory cgroup below the test's own, without swap. Needs root."""

import os
import re
import shlex
import subprocess
import tempfile
from pathlib import Path

import pytest

from support.wait import until


def _own_cgroup():
    """The folder of this process in the hierarchy that has the memory controller, of version 1 or 2."""
    membership = Path("/proc/self/cgroup").read_text()
    version_1 = re.search(r"^\d+:memory:(.*)", membership, re.M)
    which = ("-t", "cgroup", "-O", "memory") if version_1 else ("-t", "cgroup2")
    mount = subprocess.check_output(["findmnt", "-fn", *which, "-o", "TARGET"], text=True).strip()
    return mount + (version_1.group(1) if version_1 else membership.rpartition("0::")[2].strip())


class MemoryLimit:
    def __init__(self):
        self.folder = Path(tempfile.mkdtemp(prefix="skein-test-", dir=_own_cgroup()))
        self._version_1 = (self.folder / "memory.limit_in_bytes").exists()
        if not self._version_1 and not (self.folder / "memory.max").exists():
            self.close()
            pytest.skip("needs the memory controller in cgroup.subtree_control of the test's cgroup")
        swap = self._file("memory.swappiness", "memory.swap.max")
        if swap.exists():
            swap.write_text("0")

    def _file(self, version_1, version_2):
        return self.folder / (version_1 if self._version_1 else version_2)

    def enclose(self, node):
        """The node runs in the cgroup from its next start on."""
        script = Path(node.folder, "limited")
        script.write_text(f'#!/bin/sh\necho $$ >{shlex.quote(str(self.folder))}/cgroup.procs &&\n'
                          f'exec {shlex.quote(node.program)} "$@"\n')
        script.chmod(0o755)
        node.program = str(script)

    def resident(self):
        """The bytes of processes and of shared memory. Unlike cached files, the kernel cannot drop them."""
        stat = dict(line.split() for line in (self.folder / "memory.stat").read_text().splitlines())
        return int(stat["rss" if self._version_1 else "anon"]) + int(stat["shmem"])

    def leave_room(self, size):
        """Sets the limit so many bytes above the current use."""
        used = int(self._file("memory.usage_in_bytes", "memory.current").read_text())
        self._file("memory.limit_in_bytes", "memory.max").write_text(str(used + size))

    def kills(self):
        events = self._file("memory.oom_control", "memory.events").read_text()
        return int(re.search(r"^oom_kill (\d+)", events, re.M).group(1))

    def close(self):
        until(lambda: os.rmdir(self.folder) or True, "the cgroup is empty")
