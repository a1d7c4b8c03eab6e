"""Reads what confines a process: from the kernel, from the API, and from the calls of forbidden_calls.c."""

import errno
import os
import re
import shlex
import shutil
import sys
from pathlib import Path

from support.cluster import BIN
from support.wait import until

LIBRARY = os.path.join(BIN, "unit/forbidden_calls.so")
NOBODY = 65534
BIND = 1 << 10  # CAP_NET_BIND_SERVICE
AS_NOBODY = ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups"]

# Sanitized builds allow ptrace, so it has a test of its own.
DENIED = {
    **dict.fromkeys(("execve", "execveat", "fork", "spawn", "process_vm_readv", "process_vm_writev", "pidfd_getfd",
                     "unshare", "setns", "mount", "bpf", "perf_event_open", "userfaultfd", "keyctl", "finit_module",
                     "open_by_handle_at", "tiocsti", "tiocsti_wide", "raw", "prlimit_other"), errno.EPERM),
    **dict.fromkeys(("clone3", "io_uring_setup"), errno.ENOSYS),
    **dict.fromkeys(("packet", "packet_wide", "netlink_wide"), errno.EAFNOSUPPORT),
    **dict.fromkeys(("netlink_usersock", "netfilter", "netfilter_wide"), errno.EPROTONOSUPPORT),
}
ALLOWED = ("netlink_route", "netlink_diag", "tcp", "unix", "kill", "prlimit_own")
# Without confinement these succeed, or the kernel rejects their arguments. The others depend on its configuration.
SUCCEED = ("fork", "spawn", "unshare", "raw", "packet", "packet_wide", "netlink_usersock", "netfilter",
           "netfilter_wide", "netlink_wide")
REACH_THE_KERNEL = ("execve", "execveat", "clone3", "pidfd_getfd", "process_vm_readv", "setns", "mount", "tiocsti",
                    "tiocsti_wide", "prlimit_other")


def calls(read_log, place):
    """The errno value of each call of the first run in a place, which is a regular expression."""
    until(lambda: re.search(rf"^call {place} end", read_log(), re.M), f"the calls in {place} are done")
    found = re.findall(rf"^call {place} (\w+) (\d+)$", read_log(), re.M)
    return {name: int(error) for name, error in reversed(found)}


def assert_confined(read_log, place):
    before, after = calls(read_log, "unconfined"), calls(read_log, place)
    assert {name: before[name] for name in SUCCEED} == dict.fromkeys(SUCCEED, 0)
    assert not [name for name in REACH_THE_KERNEL if before[name] == DENIED[name]]
    assert {name: after[name] for name in DENIED} == DENIED
    assert {name: after[name] for name in ALLOWED} == dict.fromkeys(ALLOWED, 0)
    if "i386" in before and place != "skein-waf-check":  # its loader is already confined when it looks for that ABI
        assert (before["i386"], after["i386"]) == (0, errno.ENOSYS)


def kernel_status(pid):
    """The capability sets and related numbers, which must be the same in every thread."""
    found = []
    for task in Path(f"/proc/{pid}/task").iterdir():
        try:
            text = (task / "status").read_text()
        except OSError:  # the thread has ended
            continue
        found.append({name: int(value, 16) for name, value in
                      re.findall(r"^(Cap\w+|NoNewPrivs|Seccomp\w*):\s+(\w+)$", text, re.M)})
    assert all(status == found[0] for status in found), found
    return found[0]


def shown(node, name=None):
    """What the node's API shows of a member, by default of itself."""
    def find():
        return next(member["confinement"] for member in node.api.cluster()["members"]
                    if member["name"] == (name or node.name))

    return until(find, f"{node.name} shows the confinement")


def wrap(node, *words):
    """Makes the node start through these words, which may be a program with its arguments."""
    script = Path(node.folder, f"wrapper-{len(os.listdir(node.folder))}")
    script.write_text(f'#!/bin/sh\nexec {shlex.join(map(str, (*words, node.program)))} "$@"\n')
    script.chmod(0o755)
    node.program = str(script)


def outer_filter(action, *names):
    return [sys.executable, "-IS", Path(__file__).with_name("outer_filter.py"), action, ",".join(names)]


def private_etc(folder):
    """Returns the words that give a program this new folder as /etc."""
    folder.mkdir(mode=0o755)
    shutil.copy("/etc/ld.so.cache", folder)
    (folder / "nsswitch.conf").write_text("hosts: files\n")
    return ["unshare", "-m", "sh", "-c", 'mount --bind "$0" /etc && exec "$@"', folder]


def give_away(folder):
    for path in (Path(folder), *Path(folder).rglob("*")):
        os.chown(path, NOBODY, NOBODY)
