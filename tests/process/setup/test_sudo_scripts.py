"""The README's scripts for a sudo user. The user is `nobody`, and stubs replace the build and apt. Needs root."""

import os
import pwd
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest

from support.cluster import SKEINCTL, SKEIND, TOP
from support.netns import private_network
from support.wait import SLOW

USER = pwd.getpwnam("nobody")
SUDO = {"SUDO_UID": str(USER.pw_uid), "SUDO_GID": str(USER.pw_gid), "SUDO_USER": USER.pw_name}


@pytest.fixture
def clone():
    with tempfile.TemporaryDirectory() as folder:
        shutil.copytree(f"{TOP}/deploy", f"{folder}/deploy")
        os.mkdir(f"{folder}/stubs")
        os.chown(folder, USER.pw_uid, USER.pw_gid)
        stub(Path(folder), "dpkg-query", "printf installed")
        stub(Path(folder), "cc", "echo 16")
        yield Path(folder)


def stub(clone, name, script):
    (clone / "stubs" / name).write_text(f"#!/bin/sh\n{script}\n")
    (clone / "stubs" / name).chmod(0o755)


def stub_cmake(clone, script):
    stub(clone, "cmake", f'[ "$1" != --version ] || exec echo cmake version 4.4.0\n{script}')


def shell(clone, command, sudo=False):
    user = {} if sudo else {"user": USER.pw_uid, "group": USER.pw_gid, "extra_groups": []}
    env = {"PATH": f"{clone}/stubs:/usr/bin:/bin", **(SUDO if sudo else {})}
    return subprocess.run(["bash", "-c", command], cwd=clone, env=env, stdin=subprocess.DEVNULL, text=True,
                          capture_output=True, timeout=60 * SLOW, check=False, **user)


def test_sudo_builds_as_the_user_and_returns_the_build_folder(clone):
    (clone / "build").mkdir()
    (clone / "build/left-by-root").touch()
    assert "sudo chown" in shell(clone, "deploy/run.sh --once").stderr
    stub_cmake(clone, "id -u >>build/builders; exit 1")
    for script in ("deploy/package.sh", "deploy/run.sh --once"):
        shell(clone, script, sudo=True)
    assert (clone / "build/builders").read_text().split() == [str(USER.pw_uid)] * 2
    assert {path.stat().st_uid for path in (clone / "build").iterdir()} == {USER.pw_uid}


def test_missing_packages_are_installed_through_sudo_into_a_redirected_log(clone):
    stub(clone, "dpkg-query", "exit 1")
    stub(clone, "apt-cache", "exit 1")
    stub(clone, "sudo", 'for last; do :; done; [ "$1" = -n ] || echo "installed $last"')
    need = ". deploy/packages.sh; { echo before; packages_need nginx; echo after; } >log"
    shell(clone, need)
    assert (clone / "log").read_text() == "before\nInstalling with sudo: nginx \ninstalled nginx \nafter\n"
    stub(clone, "sudo", "exit 1")
    assert "as root: apt-get install --no-install-recommends nginx" in shell(clone, need).stderr


def test_demo_runs_without_root(clone):
    for program in (SKEIND, SKEINCTL):
        shutil.copy(program, clone / "stubs")
    stub_cmake(clone, "mkdir -p build/quick && ln -sf $PWD/stubs/skein* build/quick")
    with private_network():
        for sudo in (True, False):
            result = shell(clone, "deploy/run.sh --once", sudo)
            assert result.returncode == 0, result.stdout + result.stderr
