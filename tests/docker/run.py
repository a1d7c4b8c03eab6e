#!/usr/bin/python3 -B
"""Runs the commands of docs/start/containers.md with Docker, then stops, kills and replaces the containers.

Needs root, debootstrap, overlayfs, a Debian mirror, and Compose in build/compose/bin. The engine runs in
private namespaces, which have a route out only during the build. No registry is contacted.
"""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path += [str(HERE.parent), str(HERE.parent / "kubelet")]

import checks  # noqa: E402
import engine  # noqa: E402
import image  # noqa: E402
import protection  # noqa: E402


def base_image(args):
    return image.base_image(engine.HOST_RELEASE if args.programs else None)


def prepare(folder, args):
    """Copies the repository, because the manual writes files into it, and lays out the image `busybox`."""
    shutil.copytree(image.TOP, folder / "source", symlinks=True,
                    ignore=lambda parent, _: (".git", "build") if Path(parent) == image.TOP else ())
    if args.programs:
        subprocess.run([HERE / "prebuilt.sh", args.programs.resolve()], cwd=folder / "source", check=True)
    if not args.image:
        base_image(args)
        image.micromamba_image()
    programs = folder / "busybox/bin"
    programs.mkdir(parents=True)
    busybox = shutil.copy(next(image.tools(engine.PACKAGES).rglob("bin/busybox")), programs)
    subprocess.run([busybox, "--install", programs], check=True)


def run_inside(folder, args):
    engine.start(folder)
    engine.import_image("busybox", folder / "busybox")
    if args.image:
        subprocess.run(["docker", "load", "--input", args.image], check=True)
    else:
        engine.import_image(*base_image(args))
        engine.import_image(*image.micromamba_image())
        with engine.route_out(folder, args.host_network):
            subprocess.run(["sh", "-ec", checks.BLOCKS["Build the image"]], cwd=folder / "source", check=True)
        subprocess.run(["docker", "save", "--output", image.CACHE / "docker.tar", image.SKEIN], check=True)
    os.close(args.host_network)
    os.chdir(folder / "source/deploy/container")
    if args.shell:
        return subprocess.run(["bash"], check=False).returncode
    try:
        for check in checks.IN_ORDER:
            check()
            print(f"== {check.__name__} passed", flush=True)
    except Exception:
        subprocess.run(["sh", "-c", "docker compose ps --all; docker compose logs --tail 15"], check=False)
        raise
    return 0


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    source = parser.add_mutually_exclusive_group()
    source.add_argument("--image", type=Path, help="reuse this archive; each build writes build/kubelet/docker.tar")
    source.add_argument("--programs", type=Path, help="package the programs of this build folder instead of compiling")
    parser.add_argument("--shell", action="store_true", help="start a shell with the engine and the image instead")
    parser.add_argument("--inside", type=Path, help=argparse.SUPPRESS)
    parser.add_argument("--host-network", type=int, help=argparse.SUPPRESS)
    args = parser.parse_args()
    if args.inside:
        return run_inside(args.inside, args)
    if os.geteuid() != 0:
        parser.error("this test needs root")
    if not (engine.PLUGINS / "docker-compose").exists():
        parser.error(f"run: micromamba create -p {engine.PLUGINS.parent} -c conda-forge docker-compose")
    with tempfile.TemporaryDirectory(prefix="skein-docker.", dir="/var/tmp") as folder:
        prepare(Path(folder), args)
        network = os.open("/proc/self/ns/net", os.O_RDONLY)
        return protection.run_isolated(__file__, *sys.argv[1:], "--inside", folder, "--host-network", str(network),
                                       pass_fds=[network])


if __name__ == "__main__":
    sys.exit(main())
