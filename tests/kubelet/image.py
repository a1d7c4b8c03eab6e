"""Builds container images without an engine or a registry. Needs root and a Debian mirror."""

import os
import pathlib
import re
import shlex
import shutil
import subprocess

TOP = pathlib.Path(__file__).resolve().parents[2]
CONTAINERFILE = TOP / "deploy/container/Containerfile"
CACHE = TOP / "build/kubelet"
PACKAGES = ("buildah", "containerd", "runc", "containernetworking-plugins", "busybox-static", "iptables")
SKEIN, BUSYBOX = "localhost/skein", "localhost/busybox:1"


def _create_once(folder, create):
    if not folder.exists():
        partial = folder.with_suffix(".partial")
        shutil.rmtree(partial, ignore_errors=True)
        partial.mkdir(parents=True)
        create(partial)
        partial.rename(folder)
    return folder


def _unpack(folder, packages):
    plan = subprocess.check_output(["apt-get", "install", "--simulate", "--reinstall", "--no-install-recommends",
                                    *packages], text=True)
    subprocess.run(["apt-get", "download", "-qq", *re.findall(r"^Inst (\S+)", plan, re.M)], cwd=folder, check=True)
    for package in folder.glob("*.deb"):
        subprocess.run(["dpkg-deb", "--extract", package, folder], check=True)
        package.unlink()
    for program in folder.glob("usr/sbin/ip*tables-nft*"):  # as update-alternatives would
        program.with_name(program.name.replace("-nft", "")).symlink_to(program.name)


def tools(packages=PACKAGES):
    """A folder with the files of these packages. Installing them would start a service."""
    return _create_once(CACHE / "+".join(packages), lambda folder: _unpack(folder, packages))


def mount_tools(packages=PACKAGES):
    """A command that adds the packages to /usr of a private mount namespace."""
    return f"mount -t overlay -o {shlex.quote(f'lowerdir={tools(packages)}/usr:/usr')} overlay /usr"


def base_image(release=None):
    """The name of the Containerfile's base image, and the folder of a minimal Debian that stands in for it."""
    name, = set(re.findall(r"^FROM (\S+)", CONTAINERFILE.read_text(), re.M))
    release = release or re.search(r":([a-z]+)", name)[1]
    return name, _create_once(CACHE / release, lambda folder: subprocess.run(
        [TOP / "tests/install/bootstrap.sh", release, folder], check=True))


def micromamba_image():
    """The name of the image from which the Containerfile copies micromamba, and a folder that stands in for it."""
    name, = re.findall(r"^COPY --from=(\S+/micromamba:\S+)", CONTAINERFILE.read_text(), re.M)
    return name, _create_once(CACHE / "micromamba", lambda folder: subprocess.run(
        ["sh", "-ec", 'install -D "$(command -v micromamba)" bin/micromamba'], cwd=folder, check=True))


def _buildah(script, **variables):
    """Runs a script in which `buildah` has empty storage. No mount or process outlives it."""
    prologue = """
        mount -t tmpfs tmpfs /run
        mount -t tmpfs tmpfs /var/lib
        echo '{"default": [{"type": "insecureAcceptAnything"}]}' >/run/policy.json
        buildah() { command buildah --root "$STORAGE" --runroot /run/storage --storage-driver overlay "$@"; }
        policy=--signature-policy=/run/policy.json
    """
    storage = CACHE / f"storage-{os.getpid()}"
    env = {**os.environ, "BUILDAH_ISOLATION": "chroot", "STORAGE": storage, **variables}
    try:
        subprocess.run(["unshare", "--mount", "--pid", "--uts", "--ipc", "--fork", "--kill-child", "--mount-proc",
                        "sh", "-ec", mount_tools() + prologue + script], env=env, stdin=subprocess.DEVNULL, check=True)
    finally:
        shutil.rmtree(storage, ignore_errors=True)


def build(archive):
    base, root = base_image()
    mamba, mamba_root = micromamba_image()
    _buildah("""
        container=$(buildah from $policy scratch)
        buildah add -q "$container" "$MAMBA_FILES" /
        buildah commit -q $policy "$container" "$MAMBA"
        container=$(buildah from $policy scratch)
        buildah add -q "$container" "$ROOT" /
        buildah config --env PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin "$container"
        buildah commit -q $policy "$container" "$BASE"
        buildah build $policy --pull-never --network host -f "$FILE" -t skein "$CONTEXT"
        rm -f "$ARCHIVE"
        buildah push -q $policy skein "docker-archive:$ARCHIVE"
    """, ROOT=root, BASE=base, MAMBA_FILES=mamba_root, MAMBA=mamba, FILE=CONTAINERFILE, CONTEXT=TOP,
             ARCHIVE=archive)
    return archive


def prepare(folder, archive, programs=None):
    """Writes two archives: SKEIN:1 from `archive`, with the programs of a local build if given, and BUSYBOX."""
    _buildah("""
        container=$(buildah from -q $policy "docker-archive:$ARCHIVE")
        if [ -n "$PROGRAMS" ]; then
            bin=$(buildah mount "$container")/usr/bin
            for name in skeind skeinctl skein-kube; do strip -o "$bin/$name" "$PROGRAMS/$name"; done
            for copy in "$bin/skeind-host" "$bin/skeind-vip"; do
                capabilities=$(getcap "$copy" | cut -d ' ' -f 2)
                cp "$bin/skeind" "$copy"
                setcap "$capabilities" "$copy"
            done
        fi
        buildah commit -q $policy "$container" "docker-archive:$FOLDER/skein.tar:$SKEIN:1"
        container=$(buildah from $policy scratch)
        buildah add -q "$container" "$BUSYBOX_FILE" /busybox
        buildah config --entrypoint '["/busybox", "sleep", "86400"]' --user 65535 "$container"
        buildah commit -q $policy "$container" "docker-archive:$FOLDER/busybox.tar:$BUSYBOX"
    """, ARCHIVE=archive, PROGRAMS=programs or "", FOLDER=folder, SKEIN=SKEIN, BUSYBOX=BUSYBOX,
             BUSYBOX_FILE=next(tools().rglob("bin/busybox")))
    return [folder / "skein.tar", folder / "busybox.tar"]
