"""Starts the real HAProxy or nginx with a configuration file, to compare an import with it."""

import contextlib
import functools
import os
import re
import shutil
import socket
import subprocess
from pathlib import Path

from support.wait import until


def wait_for(ports, process=None):
    """Waits until each port (or pair of address and port) accepts connections, or until the process has ended."""
    def ready():
        if process and process.poll() is not None:
            return True
        for port in ports:
            socket.create_connection(port if isinstance(port, tuple) else ("127.0.0.1", port), 20).close()
        return True

    until(ready, "the ports are open", timeout=30)


class RealProxy:
    """A program that reads file_name. Relative paths in the file start at the file's folder."""

    file_name = ""

    def command(self, path, check_only):
        raise NotImplementedError

    @functools.cache
    def version(self):
        """The major and minor number of the installed program."""
        text = subprocess.check_output([self.command(Path(), True)[0], "-v"], stderr=subprocess.STDOUT, text=True)
        return tuple(map(int, re.search(r"(\d+)\.(\d+)", text).groups()))

    def respell(self, text):
        """Replaces what only older versions accept by its equivalent for the installed one."""
        return text

    def check(self, path):
        """Runs the program's own check of the file. The result has returncode and stderr."""
        return subprocess.run(self.command(path, True), cwd=path.parent, capture_output=True, text=True, check=False)

    @contextlib.contextmanager
    def running(self, path, ports):
        log = path.with_name("real.log")
        with log.open("w") as output, subprocess.Popen(self.command(path, False), cwd=path.parent, stdout=output,
                                                       stderr=output, stdin=subprocess.DEVNULL) as process:
            try:
                wait_for(ports, process)
                assert process.poll() is None, f"{log.read_text()}\n{path.read_text(errors='replace')}"
                yield process
            finally:
                process.kill()


class Haproxy(RealProxy):
    file_name = "haproxy.cfg"

    def command(self, path, check_only):
        return [shutil.which("haproxy") or "/usr/sbin/haproxy", "-c" if check_only else "-db", "-n", "50", "-f", path]

    def respell(self, text):
        def send_headers(match):
            fields = (field.replace(":\\ ", " ", 1) for field in match[2].split(r"\r\n"))
            return f"{match[1]}\n http-check send hdr {' hdr '.join(fields)}"

        if self.version() < (3, 0):
            return text
        text = re.sub(r"(?m)^( *server \S+ @\w+)/\w+", r"\1", text)  # older versions ignore a path
        return re.sub(r"(?m)^( *option httpchk \S+ \S+ HTTP/1\.1)\\r\\n(.*)", send_headers, text)


class Nginx(RealProxy):
    """The file must not set daemon, master_process, pid or user."""

    file_name = "nginx.conf"

    def command(self, path, check_only):
        settings = "daemon off; master_process off; pid nginx.pid;" + (" user root;" if os.getuid() == 0 else "")
        return [shutil.which("nginx") or "/usr/sbin/nginx", *(["-t"] if check_only else []),
                "-p", path.parent, "-e", "stderr", "-g", settings, "-c", path]


HAPROXY = Haproxy()
NGINX = Nginx()
