"""Debian's Docker engine in the private namespaces of tests/kubelet/protection.py."""

import contextlib
import os
import platform
import subprocess
from pathlib import Path

import image
import protection
from support.wait import Hopeless, until

HOST_RELEASE = platform.freedesktop_os_release()["VERSION_CODENAME"]
PACKAGES = ("docker.io", "busybox-static", "slirp4netns", *(() if HOST_RELEASE == "bookworm" else ("docker-cli",)))
PLUGINS = image.TOP / "build/compose/bin"
SLIRP_DNS = "10.0.2.3"
SETUP = """
mkdir lib etc etc-work bin .docker
cp -L /etc/resolv.conf host-resolv.conf
mount -n -t overlay -o lowerdir=/etc,upperdir=etc,workdir=etc-work overlay /etc
mount -n --bind lib /var/lib
mount -n -t tmpfs tmpfs /run
[ ! -d /opt ] || mount -n --bind -o ro /opt /opt
rm -rf /etc/docker /etc/resolv.conf
echo "nameserver $1" >/etc/resolv.conf
ln -s "$2" bin/runc
ln -s "$3" .docker/cli-plugins
ip link set lo up
"""


def start(folder):
    """Starts the engine, and leaves only variables that lead `docker` to it. It ends with the namespaces."""
    protection.protect(folder)
    kept = {name: os.environ[name] for name in (protection.HOST_VARIABLE, "TERM") if name in os.environ}
    os.environ.clear()
    os.environ.update(kept, HOME=str(folder), PATH=f"{folder}/bin:/usr/sbin:/usr/bin", LANG="C.UTF-8",
                      DOCKER_HOST=f"unix://{folder}/docker.sock")
    subprocess.run(["sh", "-ec", image.mount_tools(PACKAGES) + SETUP, "sh", SLIRP_DNS,
                    Path(__file__).with_name("runc.py"), PLUGINS], cwd=folder, check=True)
    log = folder / "dockerd.log"
    with log.open("w") as output:
        daemon = subprocess.Popen([protection.__file__, "dockerd", "--host", os.environ["DOCKER_HOST"]],
                                  stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True)

    def responds():
        if daemon.poll() is not None:
            raise Hopeless(log.read_text()[-3000:])
        return subprocess.run(["docker", "version"], capture_output=True, check=False).returncode == 0

    until(responds, "the engine responds", 120, pause=0.5)


def import_image(name, root):
    subprocess.run(["bash", "-eo", "pipefail", "-c", 'tar -C "$1" -c . | docker import - "$0"', name, root], check=True)


@contextlib.contextmanager
def route_out(folder, host_network):
    """Lets a build reach the Debian mirror. slirp4netns uses ordinary sockets, so the host's network is unchanged."""
    script = f"""
        mount -n --bind host-resolv.conf /etc/resolv.conf
        exec nsenter --net=/proc/{os.getpid()}/fd/{host_network} \\
            slirp4netns --configure --disable-host-loopback {os.getpid()} tap0
    """
    with subprocess.Popen(["unshare", "--mount", "sh", "-ec", script], cwd=folder, stdout=subprocess.DEVNULL) as slirp:
        try:
            until(lambda: subprocess.check_output(["ip", "route", "show", "default"]), "there is a route out", 60)
            yield
        finally:
            slirp.kill()
