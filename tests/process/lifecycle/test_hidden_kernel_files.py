"""A node whose sandbox hides /proc/sys, /sys or all of /proc does no harm, and says what it lacks."""

import contextlib
import os
import re
import signal
import subprocess
from pathlib import Path

import pytest

from support.api import apply, backend, route, tcp_route, udp_route
from support.netns import private_network
from support.problems import await_no_problem, await_problem, problems
from support.upgrade import Generations
from support.wait import until

ONLY_PROCESSES = "mount -t proc -o subset=pid proc /proc"  # what ProcSubset=pid does
SHMEM = "/sys/kernel/mm/transparent_hugepage/shmem_enabled"
ANYCAST = {"kind": "VirtualAddress", "metadata": {"name": "any"},
           "spec": {"address": "203.0.113.10", "mode": "Anycast"}}


@pytest.fixture(name="sysctl", autouse=True)
def fixture_sysctl():
    with private_network() as sysctl:
        yield sysctl


@pytest.fixture(name="start")
def fixture_start(make_cluster, tmp_path):
    def start(mount, env=None):
        node, wrapper = make_cluster(1)[0], tmp_path / "sandboxed"
        wrapper.write_text(f"""#!/bin/sh\nexec unshare -m sh -c '{mount} && exec "$@"' sh {node.program} "$@"\n""")
        wrapper.chmod(0o755)
        node.program = str(wrapper)
        node.start(env=env).wait_ready()
        return node

    return start


def warnings(node):
    return " ".join(node.api.call("GET", "/v1/cluster", expect=200).json().get("warnings", []))


def logged_paths(node):
    return set(re.findall(r"kernel is hidden.*?path=(\S+)", node.log()))


@pytest.mark.parametrize("mount", [ONLY_PROCESSES, "mount --bind /dev/null /proc/sys/net/ipv4/ip_local_port_range"],
                         ids=["hidden", "masked"])
def test_port_ranges_leave_outgoing_ports(start, sysctl, make_origin, mount):
    def check():
        for kind in ("tcproutes", "udproutes"):
            status = str(node.api.get(kind, "all")["status"])
            assert 150 <= int(re.search(r"(\d+) of 400 ports are not open.*estimated", status)[1]) <= 200
        assert node.get("web.test").status == 200

    node = start(mount)
    assert not warnings(node), "a warning would stop the playbook in an upgrade under an old unit"
    assert "/proc/sys/net/ipv4/ip_local_port_range" in logged_paths(node)
    origin = make_origin("web")
    sysctl("ipv4/ip_local_port_range", "7000 7399")
    apply(node, backend("web", origin.address), route("web", "web.test", "web"),
          backend("udp", "127.200.0.1:53", protocol="Udp"),
          tcp_route("all", 7000, "web", endPort=7399), udp_route("all", 7000, "udp", endPort=7399))
    check()
    with contextlib.closing(Generations(node.data)) as processes:
        processes.upgrade()  # the kernel no longer offers the inherited ports to an estimate
        assert processes[0].exits()
        check()
        processes[-1].send_signal(signal.SIGKILL)


def test_an_upgrade_under_the_unit_of_0_5_asks_for_a_restart(start, tmp_path):
    node = start(ONLY_PROCESSES, {"NOTIFY_SOCKET": str(tmp_path / "notify")})
    with contextlib.closing(Generations(node.data)) as processes:
        processes.upgrade()
        assert processes[0].exits()
        await_problem(node, "ConfinementIncomplete", node.name, "systemctl restart", timeout=10, severity="Notice")
        processes[-1].send_signal(signal.SIGKILL)
        assert processes[-1].exits()
    node.wait_exit()
    node.start(env={"NOTIFY_SOCKET": str(tmp_path / "notify")}).wait_ready()
    await_problem(node, "NodeKilled")
    assert not problems(node, "ConfinementIncomplete")


@pytest.mark.parametrize("service_on_lo, expected", [(False, "1"), (True, "3")])
def test_a_stricter_arp_setting_is_not_overridden(start, service_on_lo, expected):
    """1 is at least as strict as any hidden value, but would silence the operator's address on lo."""
    commands = "link add eth0 up type veth\naddress add 10.90.0.1/24 dev eth0\n"
    commands += "address add 10.90.0.9/32 dev lo\n" * service_on_lo
    subprocess.run(["ip", "-batch", "-"], input=commands, text=True, check=True)
    setting = Path("/proc/sys/net/ipv4/conf/eth0/arp_ignore")
    node = start(ONLY_PROCESSES)
    apply(node, ANYCAST)
    assert until(lambda: setting.read_text().strip("0\n"), "the node changes the setting") == expected
    assert "/proc/sys/net/ipv4/conf/all/arp_ignore" in logged_paths(node)


@pytest.mark.parametrize("modes, has_file", [("always [never]", True), ("", False), (None, False)])
def test_the_cache_does_not_guess_the_size_of_pages(start, make_origin, tmp_path, modes, has_file):
    """With huge pages, a file would corrupt responses."""
    (tmp_path / "modes").write_text(modes or "")
    node = start("mount -t tmpfs none /sys" if modes is None else
                 f"mount -t tmpfs none /sys && mkdir -p {os.path.dirname(SHMEM)} && cp {tmp_path}/modes {SHMEM}")
    apply(node, backend("web", make_origin("web").address), route("web", "web.test", "web", cache={"defaultTtl": "1m"}))
    assert node.get("web.test").status == 200
    files = [os.path.realpath(path) for path in Path(f"/proc/{node.process.pid}/fd").iterdir()]
    assert ("skein-cache" in str(files)) == has_file == (SHMEM not in logged_paths(node))
    assert "/sys/fs/cgroup" in logged_paths(node)


def test_without_its_process_files_a_node_serves_and_invents_no_metric(start):
    """A sanitizer needs the rest of /proc. The shell becomes the node, so $$ is its process."""
    node = start("mount --bind /dev/null /proc/$$/stat && mount -t tmpfs none /proc/$$/fd")
    metrics = node.api.metrics()
    assert metrics["process_cpu_seconds_total"] > 0
    assert not {"process_resident_memory_bytes", "process_open_fds"} & set(metrics)
    assert {"/proc/self/stat", "/proc/self/fd"} <= logged_paths(node)


def test_the_cluster_warns_of_a_fault_that_the_node_cannot_make_up_for(start):
    """The mask ends before the node does, because a sanitizer needs the folder then."""
    node = start("true")
    enter, folder = ["nsenter", "--mount", "--target", str(node.process.pid)], f"/proc/{node.process.pid}/task"
    subprocess.run([*enter, "mount", "-t", "tmpfs", "none", folder], check=True)
    try:
        assert "/proc/self/task is hidden" in warnings(node)
        await_problem(node, "KernelFileHidden", node.name, "/proc/self/task")
    finally:
        subprocess.run([*enter, "umount", folder], check=True)
    assert not warnings(node)
    await_no_problem(node, "KernelFileHidden")


def test_an_ordinary_machine_has_no_warning(start):
    node = start("true")
    assert "hidden" not in warnings(node) and not [path for path in logged_paths(node) if path.startswith("/proc")]
