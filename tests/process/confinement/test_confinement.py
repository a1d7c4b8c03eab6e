"""A node drops its capabilities and filters its system calls, whoever starts it, and shows the result."""

import errno
import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest

from support import confinement
from support.api import apply, backend, route
from support.cluster import Cluster
from support.confinement import (AS_NOBODY, BIND, NOBODY, assert_confined, calls, give_away, kernel_status,
                                 outer_filter, shown, wrap)
from support.crashes import EchoOrigin, status_of
from support.netns import private_network
from support.problems import await_only, await_problem
from support.process_tree import descendants
from support.waf_program import SkeinWaf
from support.wait import until

GRANTED = "+net_bind_service,+net_admin,+net_raw"
AMBIENT = [*AS_NOBODY, f"--inh-caps={GRANTED}", f"--ambient-caps={GRANTED}"]
LANDLOCK_CALLS = ("landlock_create_ruleset", "landlock_add_rule", "landlock_restrict_self")
WORKER = r"\S*worker-\d+"


@pytest.fixture(name="folder")
def fixture_folder():
    """Unlike tmp_path, another user can reach it."""
    with tempfile.TemporaryDirectory() as folder:
        os.chmod(folder, 0o755)
        yield Path(folder)


@pytest.fixture(name="node")
def fixture_node(folder):
    with private_network():
        cluster = Cluster(folder / "cluster", 1, workers=1)
        yield cluster[0]
        cluster.stop()


def install_for_nobody(node, folder):
    """The build folder may be private. Returns the copy of the library."""
    give_away(folder / "cluster")
    node.program = shutil.copy(node.program, folder)
    return shutil.copy(confinement.LIBRARY, folder)


def compress_in_a_worker(node):
    origin = EchoOrigin()
    try:
        apply(node, backend("echo", f"127.0.0.1:{origin.port}"), route("web", "web.test", "echo", compression={}))
        assert status_of(node.http_port, "web.test") == 200
    finally:
        origin.close()


def as_root(node, _):
    wrap(node, "env", f"LD_PRELOAD={confinement.LIBRARY}")


def with_ambient_capabilities(node, folder):
    library = install_for_nobody(node, folder)
    wrap(node, *AMBIENT, "env", f"LD_PRELOAD={library}")


def with_setcap(node, folder):
    """Such a program ignores LD_PRELOAD. A sanitizer cannot read its options either, and must come first."""
    library = install_for_nobody(node, folder)
    subprocess.run(["/sbin/setcap", "cap_net_bind_service,cap_net_admin,cap_net_raw=ep", node.program], check=True)
    linked = subprocess.run(["ldd", node.program], capture_output=True, text=True, check=True).stdout
    mount = confinement.private_etc(folder / "etc")
    (folder / "etc/ld.so.preload").write_text(" ".join([*re.findall(r"/\S*libasan\S*", linked), library]) + "\n")
    wrap(node, *mount, *AS_NOBODY)


@pytest.mark.parametrize("start", [as_root, with_ambient_capabilities, with_setcap])
def test_a_worker_cannot_make_the_forbidden_calls(node, folder, start):
    start(node, folder)
    node.http_port = 80
    node.start().wait_ready()
    compress_in_a_worker(node)
    assert_confined(node.log, WORKER)
    status = kernel_status(node.process.pid)
    assert (status["CapPrm"], status["CapEff"], status["NoNewPrivs"]) == (BIND, BIND, 1)
    assert (status["CapInh"] | status["CapAmb"]) & ~BIND == 0
    assert start is not as_root or status["CapBnd"] == BIND
    expected = {"capabilities": ["CAP_NET_BIND_SERVICE"], "root": start is as_root, "noNewPrivileges": True,
                "systemCallFilter": "on", "landlock": "on"}
    assert {key: value for key, value in shown(node).items() if key != "keeper"} == expected


@pytest.mark.timing  # selects the release build: LeakSanitizer needs ptrace
def test_a_worker_cannot_trace(node, folder):
    as_root(node, folder)
    node.start().wait_ready()
    compress_in_a_worker(node)
    assert (calls(node.log, "unconfined")["ptrace"], calls(node.log, WORKER)["ptrace"]) == (errno.ESRCH, errno.EPERM)


@pytest.mark.parametrize("owned", ["", "bin", "bin/skeind"])
def test_a_binary_that_the_node_can_replace_is_reported(node, folder, owned):
    (folder / "bin").mkdir(0o755)
    give_away(folder / "cluster")
    node.program = shutil.copy(node.program, folder / "bin")
    if owned:
        os.chown(folder / owned, NOBODY, NOBODY)
        (folder / owned).chmod(0o555)
    wrap(node, *AS_NOBODY)
    node.start().wait_ready()
    assert (f"leave its confinement: file={folder}/bin/skeind" in node.log()) == bool(owned)


def test_skeinctl_shows_every_node(make_cluster):
    cluster = make_cluster(2, workers=1)
    cluster[0].start(env={"SKEIN_CONFINEMENT_LANDLOCK": "false"})
    cluster.restart(cluster[1])
    cluster.wait_ready()
    assert (shown(cluster[0])["landlock"], shown(cluster[0], "r2")["landlock"]) == ("off", "on")
    rows = [line.split()[:6] for line in cluster[0].ctl("cluster", "confinement").stdout.splitlines()]
    assert rows == [["NAME", "CAPABILITIES", "ROOT", "NO-NEW-PRIVS", "FILTER", "LANDLOCK"],
                    ["r1", "CAP_NET_BIND_SERVICE", "true", "true", "on", "off"],
                    ["r2", "CAP_NET_BIND_SERVICE", "true", "true", "on", "on"]]
    assert cluster[0].ctl("cluster", "other").returncode == 2


@pytest.mark.parametrize("action", ["EPERM", "ENOSYS", "KILL"])
def test_a_node_serves_under_a_filter_that_withholds_the_mechanisms(node, folder, action):
    """Its own filter is loaded with prctl."""
    as_root(node, folder)
    wrap(node, *outer_filter(action, "seccomp", *LANDLOCK_CALLS))
    node.start(extra=["--confinement.landlock", "true"]).wait_ready()
    compress_in_a_worker(node)
    assert_confined(node.log, WORKER)
    status = shown(node)
    assert (status["systemCallFilter"], status["landlock"]) == ("on", "unavailable")
    assert "outer filter" in status["landlockReason"] and "Landlock is not in force" in node.log()
    await_problem(node, "ConfinementIncomplete", node.name, "Landlock", severity="Notice")
    assert node.ctl("problems").returncode == 0


@pytest.mark.parametrize("action", ["EPERM", "KILL"])
def test_capabilities_that_cannot_be_dropped_are_reported(node, action):
    """Without CAP_SETPCAP, root would also get them back from an execve."""
    wrap(node, "setpriv", "--bounding-set=-setpcap", *outer_filter(action, "capset"))
    node.start().wait_ready()
    status = shown(node)
    assert "CAP_NET_ADMIN" in status["capabilities"] and "capset" in status["capabilitiesReason"]
    await_problem(node, "ConfinementIncomplete", node.name, "capset", severity="Notice")
    assert "keeps surplus capabilities" in node.ctl("cluster", "confinement").stdout


def rotate_key(node):
    before = Path(node.key).read_text()
    result = node.ctl("key", "rotate", "--keep", "0s")
    assert result.returncode == 0, result.stderr
    until(lambda: Path(node.key).read_text() != before, "the key file is replaced")


def test_root_keeps_working_with_the_files_of_another_user(node, folder):
    node.start().wait_ready().stop()
    give_away(folder / "cluster")
    node.start().wait_ready()
    apply(node, backend("web", "127.0.0.1:1"))
    rotate_key(node)
    assert {path.stat().st_uid for path in (Path(node.key), *Path(node.data).glob("skein.db*"))} == {NOBODY}
    status = shown(node)
    assert status["capabilities"] == ["CAP_CHOWN", "CAP_DAC_OVERRIDE", "CAP_FOWNER", "CAP_NET_BIND_SERVICE"]
    assert "node.dataDir needs them" in status["capabilitiesReason"] and "change its owner" in node.log()
    await_problem(node, "ConfinementIncomplete", node.name, "node.dataDir", severity="Notice")
    await_only(node)


def test_root_keeps_the_group_of_the_key_file(node):
    os.chown(node.key, 0, NOBODY)
    os.chmod(node.key, 0o640)
    node.start().wait_ready()
    rotate_key(node)
    assert (os.stat(node.key).st_gid, os.stat(node.key).st_mode & 0o777) == (NOBODY, 0o640)
    assert shown(node)["capabilities"] == ["CAP_CHOWN", "CAP_NET_BIND_SERVICE"]


@pytest.mark.parametrize("setting, kept", [("--config", "CAP_DAC_READ_SEARCH"), ("--log.access", "CAP_DAC_OVERRIDE")])
def test_root_keeps_what_a_private_folder_of_another_user_needs(node, folder, setting, kept):
    (folder / "private").mkdir(mode=0o700)
    (folder / "private/file").write_text("node: {capacity: 2}\n")
    give_away(folder / "private")
    node.start(extra=[setting, str(folder / "private/file")]).wait_ready()
    status = shown(node)
    assert {"CAP_DAC_READ_SEARCH", "CAP_DAC_OVERRIDE"} & set(status["capabilities"]) == {kept}
    assert "private/file" in status["capabilitiesReason"]


def test_the_workers_of_skein_waf_are_confined(folder, monkeypatch):
    (folder / "rules").mkdir()
    (folder / "rules/one.conf").write_text('SecRule ARGS "@streq bad" "id:922110,phase:1,deny,status:403"\n')
    (folder / "rules/one.conf").chmod(0o600)
    give_away(folder / "rules")
    monkeypatch.setenv("LD_PRELOAD", confinement.LIBRARY)
    monkeypatch.setenv("ASAN_OPTIONS", "verify_asan_link_order=0")
    with SkeinWaf(folder, "--rules", folder / "rules") as waf:
        assert (waf.check("/?a=good").status, waf.check("/?a=bad").status) == (200, 403)
        assert_confined(waf.log_file.read_text, "skein-waf-check")
        server = kernel_status(waf.process.pid)
        assert (server["CapPrm"], server["Seccomp"]) == (BIND | 1 << 2, 2), "it needs CAP_DAC_READ_SEARCH to reload"
        assert {kernel_status(pid)["CapPrm"] for pid in descendants(waf.process.pid)} == {0}
