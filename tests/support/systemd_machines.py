"""Debian machines with systemd and apt but without Skein, on one network, and a package for them. Needs root."""

import contextlib
import http.server
import os
import pty
import select
import shlex
import shutil
import subprocess
import tempfile
import threading
from pathlib import Path

from support.cluster import BIN, TOP
from support.netns import private_network
from support.systemd import Systemd
from support.wait import SLOW

GATEWAY = "10.0.0.254"
APPLICATION = "10.0.0.50:3000"
HOME = "/home/admin"


def shell(script):
    subprocess.run(["sh", "-ec", script], check=True)


def write(path, text, mode=0o644):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(mode)


def build_package(folder, build="1", skeind=f"{BIN}/skeind", version="1.0"):
    """The programs under test with the real unit and maintainer scripts. Builds differ, but have one version.

    A machine with the file /etc/refuse-skein fails to install it."""
    root = folder / f"package-{build}"
    write(root / "DEBIAN/control", f"Package: skein\nVersion: {version}\nArchitecture: all\n"
                                   "Maintainer: Test <unset@example.org>\nDescription: Skein\n")
    write(root / "DEBIAN/preinst", "#!/bin/sh\n[ ! -e /etc/refuse-skein ]\n", 0o755)
    for name in ("postinst", "prerm", "postrm"):
        write(root / "DEBIAN" / name, Path(TOP, "deploy/debian", name).read_text(), 0o755)
    write(root / "usr/lib/systemd/system/skeind.service", Path(TOP, "deploy/systemd/skeind.service").read_text())
    write(root / "usr/lib/sysusers.d/skein.conf", Path(TOP, "deploy/systemd/skein.sysusers.conf").read_text())
    (root / "usr/bin").mkdir()
    shell(f"cd {root}/usr/bin; strip -o skeind {skeind}; strip -o skeinctl {BIN}/skeinctl; echo {build} >>skeind")
    package = folder / f"skein_{version}+{build}.deb"
    subprocess.run(["dpkg-deb", "-Znone", "--root-owner-group", "--build", root, package], check=True,
                   capture_output=True)
    return package


class Machine(Systemd):
    """The machine rN has the addresses 10.0.0.N and 2001:db8::N. `files` maps further paths to their text."""

    namespaces = (*Systemd.namespaces, "--net")

    def __init__(self, folder, number, files):
        self.name, self.ip, self._files = f"r{number}", f"10.0.0.{number}", files
        self.ipv6 = f"2001:db8::{number}"
        super().__init__(folder)

    def _write_files(self):
        for path in ("root", "log/apt", "etc/apt/apt.conf.d", "etc/apt/preferences.d", "etc/apt/sources.list.d",
                     "files/var/lib/dpkg/updates", "files/var/lib/dpkg/info", "files/var/lib/apt/lists/partial",
                     "files/var/cache/apt/archives/partial", f"files{HOME}"):
            (self.folder / path).mkdir(parents=True)
        shutil.copytree("/etc/alternatives", self.folder / "etc/alternatives", symlinks=True)
        files = {
            "etc/passwd": f"root:x:0:0::{HOME}:/bin/sh\n_apt:x:42:42::/:/bin/false\n", "etc/group": "root:x:0:\n",
            "etc/hostname": self.name, "etc/machine-id": os.urandom(16).hex() + "\n",
            "etc/os-release": Path("/etc/os-release").read_text(), "files/var/lib/dpkg/status": "",
            "etc/systemd/system/skeind.service.d/test.conf": "[Service]\nEnvironment=SKEIN_NODE_WORKERS=1\n",
            **{f"etc/systemd/system/{name}.target": "[Unit]\n" for name in ("basic", "sysinit", "multi-user")},
            **{f"etc/systemd/system/{name}": Path("/lib/systemd/system", name).read_text()
               for name in ("systemd-journald.service", "systemd-journald.socket")},
            **self._files,
        }
        for path, text in files.items():
            write(self.folder / path, text)
        write(self.folder / "files/usr/local/bin/sudo", '#!/bin/sh\nexec "$@"\n', 0o755)

    def connect(self):
        self.wait_booted()
        shell(f"ip link delete {self.name} 2>/dev/null || true; "
              f"ip link add {self.name} up master lan type veth peer eth0 netns {self._init[0]}")
        self.run("sh", "-ec", f"ip link set lo up; ip link set eth0 up; ip address add {self.ip}/24 dev eth0; "
                              f"ip address add {self.ipv6}/64 dev eth0 nodad; "
                              f"ip route add default via {GATEWAY}; systemctl start systemd-journald")

    def login(self):
        """The start of a command line that runs its last argument in a shell on the machine."""
        return [*self.enter(), "env", "-i", "-C", HOME, f"HOME={HOME}", "PATH=/usr/local/bin:/usr/sbin:/usr/bin", "sh",
                "-c"]

    def attempt(self, script, stdin=""):
        return subprocess.run([*self.login(), script], input=stdin, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              text=True, timeout=90 * SLOW, check=False)

    def sh(self, script, stdin=""):
        result = self.attempt(script, stdin)
        assert result.returncode == 0, f"{self.name}: {script}\n{result.stdout}"
        return result.stdout

    def reject(self, match):
        self.sh("nft 'add table t; add chain t in {type filter hook input priority 0;}; "
                f"add rule t in {match} reject'")

    def put(self, path):
        shutil.copy(path, f"/proc/{self._init[0]}/root{HOME}")


def on_terminal(command, pasted=""):
    """Returns the exit status and what the terminal shows. `pasted` is typed when the command asks for a key."""
    controller, terminal = pty.openpty()
    with subprocess.Popen(command, stdin=terminal, stdout=terminal, stderr=terminal) as process:
        os.close(terminal)
        shown = b""
        with contextlib.suppress(OSError):  # the command has closed the terminal
            while select.select([controller], [], [], 90 * SLOW)[0]:
                shown += os.read(controller, 4096)
                if pasted and b"Paste the cluster key" in shown:
                    os.write(controller, pasted.encode())
                    pasted = ""
            process.kill()
        os.close(controller)
    return process.returncode, shown.decode().replace("\r\n", "\n")


class _Application(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Length", "6")
        self.send_header("X-Peer", self.client_address[0])
        self.end_headers()
        self.wfile.write(b"hello\n")

    def log_message(self, *_):
        pass


class Network(contextlib.ExitStack):
    """Moves the test to a private network, in which it is the gateway and the application."""

    def __init__(self, folder):
        super().__init__()
        self.folder, self.machines = folder, {}

    def __enter__(self):
        self.enter_context(private_network())
        host, _, port = APPLICATION.partition(":")
        shell("ip link add lan address 02:00:00:00:00:fe up type bridge; "
              "ip address add 2001:db8::fe/64 dev lan nodad; "
              f"ip address add {GATEWAY}/24 dev lan; ip address add {host}/24 dev lan")
        server = self.enter_context(http.server.ThreadingHTTPServer((host, int(port)), _Application))
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        self.callback(server.shutdown)
        self.callback(lambda: self.power_off(*self.machines))
        (self.folder / "ssh.d").mkdir()
        write(self.folder / "ssh", f'''#!/bin/bash
host=${{*: -2:1}}
[ -e {self.folder}/ssh.d/$host ] || {{ echo "ssh: connect to host $host: No route to host" >&2; exit 255; }}
exec {self.folder}/ssh.d/$host "${{@: -1}}"
''', 0o755)
        return self

    def boot(self, *numbers, files=None):
        """New machines. The program `ssh` in the folder reaches them."""
        for number in numbers:
            self.machines[number] = Machine(Path(tempfile.mkdtemp(dir=self.folder)), number, files or {})
        for machine in map(self.machines.get, numbers):
            machine.connect()
            write(self.folder / "ssh.d" / machine.ip, f'#!/bin/sh\nexec {shlex.join(machine.login())} "$1"\n', 0o755)
        return [self.machines[number] for number in numbers]

    def power_off(self, *numbers):
        for machine in map(self.machines.pop, numbers):
            (self.folder / "ssh.d" / machine.ip).unlink(missing_ok=True)
            with contextlib.suppress(AssertionError, TypeError, IndexError):  # it has not booted
                print(machine.run("journalctl", "-q", "-o", "cat", "-n", "10", "-u", "skeind"))
            machine.close()
