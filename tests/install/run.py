#!/usr/bin/python3 -B
"""Installs, uses, upgrades and removes the committed Skein on bare Debian systems.

Needs root, debootstrap, overlayfs, micromamba, a Debian mirror and conda-forge.
Each release compiles once, without test libraries.
"""

import argparse
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from system import System

HERE = Path(__file__).resolve().parent
TOP = HERE.parents[1]
RELEASES = ("bookworm", "trixie")


class Release:
    def __init__(self, name, cache):
        self.name, self.folder = name, cache / name
        base = self.folder / "base"
        if not base.exists():
            subprocess.run([HERE / "bootstrap.sh", name, self.folder / "partial"], check=True)
            (self.folder / "partial").rename(base)
        self.bare = System(self.folder / "bare", base)
        self.builder = System(self.folder / "builder", base)

    def build(self):
        origin = self.builder.files / "origin.git"
        subprocess.run(["git", "init", "-q", "--bare", "-b", "main", origin], check=True)
        subprocess.run(["git", "-C", origin, "fetch", "-q", "--update-shallow", TOP, "+HEAD:main"], check=True)
        self.builder.install("git")
        self.builder.copy(shutil.which("micromamba"), "/usr/bin/")
        self.builder.run("""
            [ -d /src ] || git clone -q file:///origin.git /src
            cd /src
            git fetch -q
            git reset -q --hard origin/main
            cp "$(deploy/package.sh)" /skein.deb
            cp "$(deploy/package.sh --suffix +next)" /next.deb
            cp "$(deploy/package.sh --waf)" /waf.deb
            if dpkg-deb --field /skein.deb Depends | grep modsecurity; then exit 1; fi
            bash -c '. deploy/toolchain.sh && toolchain_need gcc cmake && cmake --build --preset release'
            if pkg-config --exists cmocka || grep -q -e -Werror build/release/build.ninja; then exit 1; fi
        """)

    def lintian(self):
        self.builder.install("lintian")
        self.builder.run("lintian --allow-root --fail-on error,warning /skein.deb /waf.deb")

    def installed(self, name, *others):
        system = self.bare.derive(self.folder / name)
        packages = [self.builder.files / f"{package}.deb" for package in ("skein", "next", "waf")]
        for path in (*packages, HERE / "scenarios.sh"):
            system.copy(path, "/")
        system.install(" ".join((*others, "/skein.deb", "busybox")))
        return system

    def package(self):
        self.installed("package").run("/scenarios.sh from_package", offline=True)

    def systemd(self):
        system = self.installed("systemd", "systemd", "/waf.deb")
        system.boot()
        assert (system.files / "passed").exists()

    def portable(self):
        """Each release can build these packages. test_portable.py examines them."""
        self.builder.run("cd /src; rm -rf /portable; deploy/package.sh --tarball --rpm --cli --output /portable "
                         "2>/portable.log || { cat /portable.log; exit 1; }")
        warned = "bundles OpenSSL 3.0" in (self.builder.files / "portable.log").read_text()
        assert warned == (self.name == "bookworm")
        system = self.bare.derive(self.folder / "portable")
        for path in self.builder.files.glob("portable/*.tar.gz"):
            system.copy(path, "/")
            system.run(f"tar -xf {path.name}")
        system.run("skein-*/install.sh; skein-kube --version; skeinctl-*/skeinctl help", offline=True)
        libraries = next(system.files.glob("skein-*/LIBRARIES.txt")).read_text()
        assert ("openssl=3.0." in libraries) == warned

    def source(self):
        system = self.builder.derive(self.folder / "source")
        system.install("busybox systemd-standalone-sysusers")
        system.copy(HERE / "scenarios.sh", "/")
        system.run("/scenarios.sh from_source", offline=True)


def main():
    steps = ("build", "lintian", "package", "systemd", "source", "portable")
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--release", choices=RELEASES, nargs="+", default=RELEASES)
    parser.add_argument("--step", choices=steps, nargs="+", default=steps)
    parser.add_argument("--cache", help="keep the systems and their builds in this folder, and reuse them")
    args = parser.parse_args()
    if os.geteuid() != 0:
        parser.error("this test needs root")
    if not shutil.which("micromamba"):
        parser.error("this test needs micromamba")
    with tempfile.TemporaryDirectory(prefix="skein-install.", dir="/var/tmp") as temporary:
        for name in args.release:
            release = Release(name, Path(args.cache or temporary).resolve())
            for step in args.step:
                getattr(release, step)()
                print(f"== {name}: {step} passed", flush=True)


if __name__ == "__main__":
    main()
