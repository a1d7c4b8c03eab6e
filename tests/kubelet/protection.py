#!/usr/bin/python3 -B
"""Keeps a kubelet or a container engine from changing the machine.

As a program, it runs a command only if that protection is in place.
"""

import contextlib
import json
import os
import pathlib
import re
import stat
import subprocess
import sys

SYSCTL = pathlib.Path("/proc/sys")
NAMESPACES = ("net", "pid", "mnt", "uts", "ipc")
HOST_VARIABLE = "SKEIN_HOST_NAMESPACES"
# The kubelet writes these values unless it finds them.
WANTED = {"vm/overcommit_memory": "1", "kernel/panic": "10", "kernel/panic_on_oops": "1"}
# The kernel changes these by itself, or reading them has an effect.
VOLATILE = {"ns_last_pid", "perf_event_max_sample_rate", "stat_refresh", "tainted"}


def namespaces():
    return {name: os.readlink(f"/proc/self/ns/{name}") for name in NAMESPACES}


def _global_paths():
    """The folders of all sysctls except those of the network namespace, and all mounts of sysfs and cgroups."""
    mounts = [line.split()[4] for line in pathlib.Path("/proc/self/mountinfo").read_text().splitlines()]
    return [*(str(path) for path in SYSCTL.iterdir() if path.name != "net"),
            *(path for path in mounts if f"{path}/".startswith("/sys/"))]


def problems():
    """Why a kubelet must not start here. This function writes nothing."""
    host = json.loads(os.environ.get(HOST_VARIABLE, "{}"))
    found = [f"the {name} namespace is not private" for name, own in namespaces().items() if host.get(name, own) == own]
    found += [f"{path} is writable" for path in _global_paths() if not os.statvfs(path).f_flag & os.ST_RDONLY]
    for name, value in WANTED.items():
        if (SYSCTL / name).stat().st_dev == SYSCTL.stat().st_dev or (SYSCTL / name).read_text().strip() != value:
            found.append(f"{SYSCTL / name} is not a plain file with the value {value}")
    return found


def protect(folder):
    """Call it in the private namespaces, whose mounts must not propagate to the host."""
    assert not [problem for problem in problems() if "namespace" in problem], problems()
    for path in _global_paths():
        if path.startswith("/proc/"):
            subprocess.run(["mount", "-n", "--bind", path, path], check=True)
        subprocess.run(["mount", "-n", "-o", "remount,bind,ro", path], check=True)
    for name, value in WANTED.items():
        plain = folder / name.replace("/", ".")
        plain.write_text(f"{value}\n")
        subprocess.run(["mount", "-n", "--bind", plain, SYSCTL / name], check=True)
    assert not problems(), problems()


def host_state():
    """The settings that a kubelet, kube-proxy or a container engine changes on an unprotected machine."""
    paths = [path for name in ("vm", "kernel", "fs") for path in (SYSCTL / name).rglob("*")]
    paths += [SYSCTL / "net/ipv4/ip_forward", SYSCTL / "net/netfilter/nf_conntrack_max",
              pathlib.Path("/sys/module/nf_conntrack/parameters/hashsize")]
    state = {}
    for path in paths:
        with contextlib.suppress(OSError):  # absent, a folder, or write-only
            if path.name not in VOLATILE and path.stat().st_mode & stat.S_IWUSR:
                state[str(path)] = path.read_text()
    assert all(str(SYSCTL / name) in state for name in WANTED)
    for folder, names, _ in os.walk("/sys/fs/cgroup"):
        state.update({f"{folder}/{name}": "exists" for name in names if re.search("kube|k8s|docker", name)})
    return state


def run_isolated(*command, pass_fds=()):
    """Runs a command, which must call protect(), in private namespaces. Returns its exit status."""
    os.environ[HOST_VARIABLE] = json.dumps(namespaces())
    refusal = subprocess.run([__file__, "true"], capture_output=True, text=True, check=False)
    assert refusal.returncode != 0 and "refusing to start" in refusal.stderr
    before = host_state()
    try:
        # The shell stays as PID 1, which must reap the orphans of the containers.
        return subprocess.run(["unshare", "--net", "--pid", "--mount", "--uts", "--ipc", "--propagation=private",
                               "--fork", "--kill-child", "--mount-proc", "sh", "-c", '"$@"; exit $?', "sh", *command],
                              pass_fds=pass_fds, check=False).returncode
    finally:
        changes = before.items() ^ host_state().items()
        assert not changes, f"the machine has changed: {sorted(changes)}"
        print(f"== {len(before)} settings of the machine are unchanged", flush=True)


if __name__ == "__main__":
    if reasons := problems():
        sys.exit(f"refusing to start {sys.argv[1]}: {'; '.join(reasons)}")
    os.execvp(sys.argv[1], sys.argv[1:])
