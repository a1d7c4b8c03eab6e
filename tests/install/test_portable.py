"""The tarball, the RPM and skeinctl alone, made from the programs in SKEIN_BIN, on hosts without their libraries."""

import http.client
import os
import socket
import ssl
import subprocess
import threading
from collections import namedtuple
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from old_host import OldHost
from support.acme_ca import Ca
from support.cluster import BIN, TOP
from support.pki import TlsScript, server_context
from support.systemd_machines import APPLICATION, GATEWAY, Network, build_package, write
from support.wait import until

Packages = namedtuple("Packages", "tarball rpm cli")


@pytest.fixture(scope="module")
def versions(tmp_path_factory):
    command = [f"{TOP}/deploy/package.sh", "--tarball", "--rpm", "--cli", "--from", os.path.abspath(BIN),
               "--output", tmp_path_factory.mktemp("packages")]
    return [Packages(*map(Path, subprocess.check_output(command + suffix, text=True).splitlines()))
            for suffix in ([], ["--suffix", "+next"])]


@pytest.fixture
def network(tmp_path):
    with Network(tmp_path) as made:
        yield made


@pytest.fixture
def ca(network):
    made = Ca(network.folder, network, externalAccountBindingRequired=False, httpPort=80, tlsPort=443)
    made.run("/usr/sbin/dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts",
             "--bind-interfaces", "--listen-address=127.0.0.53", "--address=/corp.test/127.0.0.1", "--local=/#/")
    made.server_context = server_context(made.pki.leaf("ca.corp.test"))
    return made


@pytest.fixture
def host(tmp_path, ca):
    with closing(OldHost(tmp_path / "old", ca.settings["ca"])) as made:
        yield made


def unpack(host, archive):
    host.put(archive)
    host.sh(f"umask 077; tar -xzf {archive.name}")
    return archive.name.partition("-linux")[0]


def by_tarball(host, packages):
    if not packages:
        return host.sh("/opt/skein/current/install.sh --uninstall")
    folder = unpack(host, packages.tarball)
    return host.sh(f"{folder}/install.sh && rm -r {folder}")


def by_rpm(host, packages):
    action = ["-U", "--oldpackage", packages.rpm] if packages else ["-e", "skein"]
    output = host.outside("rpm", "--root", host.root, "--dbpath", "/var/lib/rpm", "--nodeps", *action)
    assert "scriptlet failed" not in output, output
    return output


def status(address, name, root=None):
    with closing(http.client.HTTPConnection(name)) as client:
        client.sock = socket.create_connection((address, 443 if root else 80), 60)
        if root:
            context = ssl.create_default_context(cadata=root)
            context.verify_flags &= ~ssl.VERIFY_X509_STRICT
            client.sock = context.wrap_socket(client.sock, server_hostname=name)
        client.request("GET", "/")
        response = client.getresponse()
        response.read()
        return response.status


@contextmanager
def traffic(*target):
    def send():
        statuses = {status(*target)}
        while not done.wait(0.02):
            statuses.add(status(*target))
        return statuses

    done = threading.Event()
    with ThreadPoolExecutor() as pool:
        result = pool.submit(send)
        try:
            yield
        finally:
            done.set()
        assert result.result() == {200}


def start(host):
    host.sh_as(990, "LD_LIBRARY_PATH=/usr/lib64 skeind --config /etc/skein/skein.yaml --node.workers 1 "
                    "--virtualAddresses.command /hook >>/tmp/log 2>&1 &", ",+net_bind_service,+net_admin,+net_raw")
    until(lambda: "alive" in host.sh("skeinctl cluster"), "the node starts", 60)


def set_up(host):
    write(host.root / "hook", "#!/bin/sh\ngetconf GNU_LIBC_VERSION >/tmp/hook\n", 0o755)
    host.sh(f"skeinctl init --name old --advertise {GATEWAY}")
    start(host)


def running_program(host):
    return host.sh("readlink /proc/$(grep -o '^[0-9]*' /var/lib/skein/lock)/exe")


def order_certificate(host, ca):
    directory = ca.settings["directory"].replace("127.0.0.1", "ca.corp.test")
    host.sh(f"skeinctl expose app.test {APPLICATION} --acme-ca {directory} --timeout 2m")
    until(lambda: status(GATEWAY, "app.test", ca.root) == 200, "the certificate is served")


@pytest.mark.parametrize("install", [by_tarball, by_rpm])
def test_from_installation_to_removal(host, ca, network, versions, install):
    assert "skeinctl init" in install(host, versions[0])
    set_up(host)
    order_certificate(host, ca)
    for name, issuer, expected in (("origin", "good", 200), ("origin.hosts", "good", 200), ("other", "other", 502)):
        with closing(TlsScript(server_context(ca.pki.leaf(name, ca=issuer)))) as origin:
            host.sh(f"skeinctl expose {name}.test https://{origin.address.replace('127.0.0.1', name)}")
            until(lambda: status(GATEWAY, f"{name}.test") == expected, f"{name} gives {expected}")
        host.sh(f"skeinctl delete route {name}.test -y && skeinctl delete backend {name}.test -y")

    debian, = network.boot(1)
    debian.put(build_package(network.folder))
    debian.sh("dpkg -i skein_*.deb")
    debian.sh(f"skeinctl join {GATEWAY} --start --key-file -", (host.root / "etc/skein/cluster.key").read_text())
    until(lambda: status(debian.ip, "app.test", ca.root) == 200, "the Debian node has the certificate")

    with traffic(GATEWAY, "app.test", ca.root):
        for packages in reversed(versions):
            assert "handing over" in install(host, packages)
            assert ("+next" in running_program(host)) == (packages is versions[1])
            until(lambda: len(host.sh("grep -lsx skeind /proc/*/comm").split()) == 1, "the old process ends", 60)
    debian.sh(f"skeinctl expose later.test {APPLICATION} --wait --ack-timeout 1m")
    assert status(GATEWAY, "later.test") == 200

    debian.sh("systemctl stop skeind")
    host.sh("kill $(pidof skeind); while grep -qs '^skein' /proc/*/comm; do sleep 0.1; done")
    install(host, None)
    assert host.sh("find /opt /usr -name '*skein*'") == ""
    install(host, versions[1])
    start(host)
    until(lambda: status(GATEWAY, "app.test", ca.root) == 200, "the data has survived", 60)


def test_a_process_keeps_its_libraries_after_a_failed_upgrade(host, ca, versions):
    host.sh("mkdir /var/opt; ln -s var/opt /opt")
    by_rpm(host, versions[0])
    set_up(host)
    host.sh("echo 'nonsense: 1' >>/etc/skein/skein.yaml")
    assert "keeps serving" in by_rpm(host, versions[1])
    # Now the running version is not even the previous one.
    host.sh("mkdir /opt/skein/versions/unused; /opt/skein/rpm/*/install.sh --rpm; [ ! -e /opt/skein/versions/unused ]")
    assert "+next" not in running_program(host) and "libcurl" not in host.sh("cat /proc/*/maps || true")
    order_certificate(host, ca)
    host.sh("echo '{kind: VirtualAddress, metadata: {name: v}, spec: {address: 10.0.0.100/24}}' | skeinctl apply -f -")
    until(lambda: host.sh("cat /tmp/hook") == "glibc 2.28\n", "the command runs with the host's glibc", 60)
    assert "as an RPM" in host.sh("/opt/skein/current/install.sh --uninstall", status=1)


def test_a_supervised_node_is_not_signalled(host, versions):
    by_tarball(host, versions[0])
    host.sh(f"skeinctl init --name old --advertise {GATEWAY}")
    write(host.root / "runsv", "#!/bin/sh\necho -n runsv >/proc/$$/comm\n"
                               "sh -c 'skeind --config /etc/skein/skein.yaml & wait'\nexit\n", 0o755)
    host.sh_as(990, "/runsv >>/tmp/log 2>&1 &", ",+net_bind_service")
    until(lambda: "alive" in host.sh("skeinctl cluster"), "the node starts", 60)
    assert "Restart skeind" in by_tarball(host, versions[1])
    host.sh("kill -9 $(pidof runsv); touch /etc/skein/no-upgrade-in-place")
    assert "Restart skeind" in host.sh("/opt/skein/current/install.sh")
    assert "+next" not in running_program(host)
    assert "handing over" in host.sh("rm /etc/skein/no-upgrade-in-place; /opt/skein/current/install.sh")


def test_the_installer_refuses_damage_and_reports_fips(host, versions):
    folder = unpack(host, versions[0].tarball)
    assert "another installation" in host.sh(f"touch /usr/bin/skeind; {folder}/install.sh", status=1)
    assert "FIPS" not in host.sh(f"rm /usr/bin/skeind; {folder}/install.sh")
    host.sh(f"rm /opt/skein/current/lib/libssl.so.3; {folder}/install.sh")
    folder = unpack(host, versions[1].tarball)
    assert "damaged" in host.sh(f"truncate -s 1000 {folder}/lib/libcurl.so.4; {folder}/install.sh", status=1)
    assert "+next" not in host.sh("ls /opt/skein/versions")
    write(host.root / "etc/crypto-policies/state/current", "FIPS\n")
    for program in ("skeind", "skein-kube"):
        assert "not FIPS compliant" in host.sh(f"{program} --version")


def test_skeinctl_alone_runs_from_any_folder(host, ca, versions):
    host.put(versions[0].cli)
    host.sh_as(1000, "mkdir '/tmp/my tools'; cd /tmp/my*; tar -xzf /skeinctl-*; ln -s \"$PWD\"/*/skeinctl /tmp/ctl")
    ca.intercept = lambda request: (200, [("Content-Type", "application/json")], b'{"items": []}')
    server = ca.settings["directory"].replace("127.0.0.1", "ca.corp.test").removesuffix("/dir")
    host.sh_as(1000, f"LD_LIBRARY_PATH=/usr/lib64 /tmp/ctl -s {server} get routes -o json")
    assert ca.requests


@pytest.mark.parametrize("search_path", [[], ["-Wl,--enable-new-dtags,-rpath,/usr/lib64"],
                                         ["-Wl,--disable-new-dtags,-rpath,/usr/lib64"]],
                         ids=["none", "runpath", "rpath"])
def test_the_host_preloads_a_library_that_needs_other_parts_of_glibc(host, versions, search_path):
    host.preload_agent(*search_path)
    assert "agent in getconf" in host.sh("getconf GNU_LIBC_VERSION")
    assert "agent in skeinctl" in host.sh(f"{unpack(host, versions[0].cli)}/skeinctl --version")
    by_tarball(host, versions[0])
    for program in ("skeind", "skeinctl", "skein-kube"):
        assert f"agent in {program}" in host.sh(f"{program} --version")
    set_up(host)
    host.sh(f"skeinctl expose app.test {APPLICATION} --wait")
    assert status(GATEWAY, "app.test") == 200
    mapped = host.sh("cat /proc/$(grep -o '^[0-9]*' /var/lib/skein/lock)/maps").split()
    assert {path for path in mapped if path.startswith("/usr/lib64/")} == {"/usr/lib64/agent.so"}


def test_every_library_is_listed_with_its_licence(host, versions):
    for archive in (versions[0].tarball, versions[0].cli):
        folder = host.root / unpack(host, archive)
        rows = [line.split("\t") for line in (folder / "LIBRARIES.txt").read_text().splitlines() if line[0] != "#"]
        assert {path.name for path in folder.glob("lib/*.so.*")} == {row[0] for row in rows} - {"(compiled in)"}
        assert all(len(row) == 5 and all(row) and (folder / "licenses" / row[1]).stat().st_size for row in rows)
    relations = host.outside("rpm", "--root", host.root, "-qp", "--provides", "--requires", versions[0].rpm)
    assert "bundled(openssl) = 3." in relations and ".so" not in relations and "PayloadIsZstd" not in relations


def test_the_service_without_the_system_calls_that_linux_4_18_lacks(network, versions):
    machine, = network.boot(1, files={"etc/systemd/system/skeind.service.d/old.conf": (
        "[Service]\nSystemCallFilter=~clone3 close_range pidfd_open pidfd_send_signal faccessat2 openat2 "
        "epoll_pwait2 io_uring_setup\n")})
    machine.sh("rm /usr/bin/systemd-sysusers")  # so useradd creates the account
    by_tarball(machine, versions[0])
    machine.sh(f"skeinctl init --start --advertise {machine.ip} --virtual-address 10.0.0.100")
    machine.sh(f"skeinctl expose app.test {APPLICATION} --wait && systemctl reload skeind")
    machine.sh("setcap cap_net_bind_service,cap_net_admin,cap_net_raw+ep /opt/skein/current/bin/skeind")
    with traffic("10.0.0.100", "app.test"):
        assert "handing over" in by_tarball(machine, versions[1])
        until(lambda: "+next" in running_program(machine), "the new version runs")
    assert "cap_net_admin" in machine.sh("getcap /opt/skein/current/bin/skeind")
    by_tarball(machine, None)
    assert "10.0.0.100" not in machine.sh("ip address")
    machine.sh("[ ! -e /opt/skein ] && [ -e /etc/skein/cluster.key ] && ! systemctl is-active skeind")
