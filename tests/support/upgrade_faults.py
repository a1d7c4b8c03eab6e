"""Programs that make an in-place upgrade fail at each stage."""

import os
import re
import signal
import sys

from support.api import backend
from support.cluster import SKEIND
from support.upgrade import install
from support.wait import until

# Runs the real skeind behind a relay on the upgrade channel, and signals it when it reports a stage.
FAULTY = """#!{python}
import os, select, socket, struct, subprocess, sys
old = socket.socket(fileno=os.dup(3))
new, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
os.dup2(theirs.fileno(), 3)
subprocess.run([{skeind!r}, *sys.argv[1:]], pass_fds=[3])
while True:
    source = select.select([old, new], [], [])[0][0]
    data, fds, _, _ = socket.recv_fds(source, 1024, 1)
    kind, _, value = struct.unpack_from("IiQ", data)
    if kind == 1:
        pid = value
    if kind == {stage}:
        exited = os.pidfd_open(pid)
        os.kill(pid, {signal:d})
        select.select([exited], [], [])
        break
    socket.send_fds(new if source is old else old, [data], fds)
"""
STAGES = {"checked": 2, "loaded": 3, "synced": 4}


def install_script(node, text):
    path = os.path.join(node.folder, "script")
    with open(path, "w", encoding="ascii") as file:
        file.write(text)
    os.chmod(path, 0o755)
    install(node, path)


def install_faulty(node, stage, number):
    install_script(node, FAULTY.format(python=sys.executable, skeind=SKEIND, stage=stage, signal=number))


def expect_failure(node, reason, timeout=20):
    before, seen = node.api.metric("skein_upgrade_failures_total"), len(node.log())
    node.process.send_signal(signal.SIGUSR2)
    until(lambda: node.api.metric("skein_upgrade_failures_total") == before + 1, "the old process resumes", timeout)
    until(lambda: re.search(f"upgrade failed.*{reason}", node.log()[seen:]), "the log names the cause")
    until(lambda: all(member["state"] == "alive" for member in node.api.cluster()["members"]), "it has its peers")
    node.api.apply(backend(f"after-{int(before)}", "127.0.0.1:9"))
