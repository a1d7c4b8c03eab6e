"""A host with RHEL 8's glibc and file layout, and a static BusyBox. It shares the test's network."""

import shutil
import subprocess
from pathlib import Path

import pytest

from support.cluster import TOP
from support.systemd_machines import write

FILES = {
    "etc/passwd": "root:x:0:0::/:/bin/sh\nskein:x:990:990::/:/bin/sh\nuser:x:1000:1000::/tmp:/bin/sh\n",
    "etc/group": "root:x:0:\nskein:x:990:\nuser:x:1000:\n",
    "etc/hosts": "127.0.0.1 localhost origin.hosts\n",
    "etc/resolv.conf": "nameserver 127.0.0.53\nsearch corp.test\n",
    "etc/nsswitch.conf": "passwd: sss files systemd\ngroup: sss files systemd\nservices: sss files\n"
                         "hosts: files myhostname mdns4_minimal [NOTFOUND=return] resolve [!UNAVAIL=return] dns\n",
    "etc/ld.so.conf": "/usr/lib64\n",
    # Ubuntu's path, with a provider that only the host's OpenSSL could use
    "usr/lib/ssl/openssl.cnf": "openssl_conf = i\n[i]\nproviders = p\n[p]\nhost = h\n"
                               "[h]\nmodule = /usr/lib64/libssl.so.3\nactivate = 1\n",
}
# Each of these ends a Skein program that loads it.
INCOMPATIBLE = ("libssl.so.3", "libcurl.so.4", "libgcc_s.so.1",
                *(f"libnss_{name}.so.2" for name in ("sss", "systemd", "myhostname", "mdns4_minimal", "resolve")))
INCOMPATIBLE_CODE = """
#define _GNU_SOURCE
#include <errno.h>
#include <string.h>
#include <unistd.h>
__attribute__((constructor)) static void refuse(void) { if (strstr(program_invocation_name, "skein")) _exit(99); }
"""
# Like a monitoring agent, it calls functions that glibc 2.28 keeps outside of libc.
AGENT_CODE = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <pthread.h>
#include <stdio.h>
static void *report(void *found) { fprintf(stderr, "agent in %s\\n", program_invocation_short_name); return found; }
__attribute__((constructor)) static void start(void) {
    pthread_t thread;
    if (pthread_create(&thread, NULL, report, dlsym(RTLD_NEXT, "open")) == 0) pthread_join(thread, NULL);
}
"""
GLIBC_PARTS = ("libanl.so.1", "libdl.so.2", "libm.so.6", "libmvec.so.1", "libpthread.so.0", "libresolv.so.2",
               "librt.so.1", "libutil.so.1")


class OldHost:
    def __init__(self, root, ca):
        self.root = root
        glibc = next(Path(TOP, "build/sysroot").glob("*/sysroot"), None)
        busybox = next(Path(TOP, "build/busybox-static").glob("**/bin/busybox"), None)
        if not glibc or not busybox:
            pytest.skip("needs micromamba, with which tests/run.sh --long installs glibc 2.28")
        for path, text in {**FILES, "etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem": ca}.items():
            write(root / path, text)
        shutil.copytree(glibc / "lib64", root / "usr/lib64", symlinks=True)
        subprocess.run(["cc", "-shared", "-fPIC", "-xc", "-", "-o", root / "plugin"], input=INCOMPATIBLE_CODE,
                       text=True, check=True)
        for name in INCOMPATIBLE:
            shutil.copy(root / "plugin", root / "usr/lib64" / name)
        subprocess.run(["sh", "-ec", f"""
            mkdir -p usr/bin usr/sbin dev proc run/skein var/lib etc/ssl etc/pki/tls/certs
            mkdir -m 1777 tmp var/tmp
            chown 990:990 run/skein
            for name in bin sbin lib lib64; do ln -s usr/$name .; done
            ln -s ../pki/tls/certs etc/ssl/certs
            cp -a /dev/null /dev/urandom dev
            cp {busybox} {glibc}/usr/bin/getconf usr/bin
            chroot . /usr/bin/busybox --install -s /usr/bin
            ldconfig -X -r .
        """], cwd=root, check=True)
        self._init = subprocess.Popen(["unshare", "--pid", "--kill-child", f"--mount-proc={root}/proc", "sh", "-c",
                                       "echo; while sleep 600; do :; done"], stdout=subprocess.PIPE)
        self._init.stdout.readline()

    def outside(self, *command, status=0):
        """Runs one of this machine's programs among the host's processes."""
        spaces = f"/proc/{self._init.pid}/ns"
        result = subprocess.run(["nsenter", f"--mount={spaces}/mnt", f"--pid={spaces}/pid_for_children", *command],
                                env={"PATH": "/usr/sbin:/usr/bin"}, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                stderr=subprocess.STDOUT, text=True, timeout=300, check=False)
        assert result.returncode == status, f"{command}\n{result.stdout}"
        return result.stdout

    def sh(self, script, status=0):
        return self.outside("chroot", self.root, "sh", "-ec", script, status=status)

    def sh_as(self, uid, script, capabilities="", status=0):
        """Only entering the root needs a capability."""
        kept = "+sys_chroot" + capabilities
        return self.outside("env", "-C", self.root, "setpriv", f"--reuid={uid}", f"--regid={uid}", "--clear-groups",
                            f"--inh-caps={kept}", f"--ambient-caps={kept}", "chroot", ".", "sh", "-ec", script,
                            status=status)

    def preload_agent(self, *link_options):
        """Names a library in this host's /etc/ld.so.preload that is linked with all parts of its glibc."""
        libraries = self.root / "usr/lib64"
        subprocess.run(["cc", "-shared", "-fPIC", "-nostdlib", "-Wl,--no-as-needed", *link_options, "-xc", "-",
                        "-xnone", *(libraries / name for name in (*GLIBC_PARTS, "libc.so.6")),
                        "-o", libraries / "agent.so"], input=AGENT_CODE, text=True, check=True)
        write(self.root / "etc/ld.so.preload", "/usr/lib64/agent.so\n")

    def put(self, path):
        shutil.copy(path, self.root)

    def close(self):
        self._init.kill()
        self._init.communicate()
        if (self.root / "tmp/log").exists():
            print((self.root / "tmp/log").read_text()[-4000:])
