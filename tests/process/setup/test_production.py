"""`init --start` and `join --start` on machines with systemd, and the page that uses them."""

import json
import os
import re
import subprocess
from pathlib import Path

import pytest

from support.acme_ca import Ca
from support.cluster import BIN, TOP
from support.pki import server_context
from support.recipe import _first_missing_line
from support.systemd_machines import GATEWAY, Network, build_package, on_terminal, shell
from support.wait import SLOW, until

pytestmark = pytest.mark.timing

CA_HOST = "acme-v02.api.letsencrypt.org"
BLOCK = re.compile(r"<!-- on: (.*?) -->\n```sh\n(.*?)```\n(?:\n```text\n(.*?)```)?", re.S)


@pytest.fixture
def network(tmp_path):
    with Network(tmp_path) as made:
        yield made


def start_ca(network):
    """Pebble at the name of Let's Encrypt, in the private network. It validates through a virtual address."""
    ca = Ca(network.folder, network, "127.0.0.1:53", externalAccountBindingRequired=False, httpPort=80, tlsPort=443)
    ca.run("/usr/sbin/dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts",
           "--bind-interfaces",
           "--listen-address=127.0.0.1", "--address=/app.example.com/10.0.0.100", "--local=/example.com/",
           "--address=/app.example.com/2001:db8::100")
    ca.server_context = server_context(ca.pki.leaf(CA_HOST))
    ca.intercept = lambda request: (
        ca.fetch(ca.port, "GET", "/dir", None, {"Host": CA_HOST, "User-Agent": "test"})
        if request.path == "/directory" else None)
    proxy = ca.settings["directory"].split("/")[2]
    shell("echo 1 >/proc/sys/net/ipv4/conf/lan/route_localnet; nft 'add table ip ca; "
          "add chain ip ca in {type nat hook prerouting priority -100;}; "
          f"add rule ip ca in ip daddr {GATEWAY} tcp dport 443 dnat to {proxy}'")
    return ca


def test_the_production_page(network, tmp_path):
    ca = start_ca(network)
    r1, *_ = machines = network.boot(1, 2, 3, files={
        "etc/hosts": f"{GATEWAY} {CA_HOST}\n", "etc/ssl/certs/ca-certificates.crt": ca.settings["ca"]})
    package = build_package(tmp_path)
    (tmp_path / "root.pem").write_text(ca.root)
    (tmp_path / ".curlrc").write_text(
        f"resolve app.example.com:443:10.0.0.100,[2001:db8::100]\ncacert {tmp_path}/root.pem\nmax-time {3 * SLOW}\n")

    def on_client(code):
        result = subprocess.run(["sh", "-ec", code], cwd=tmp_path,
                                env={"HOME": tmp_path, "PATH": f"{BIN}:{os.environ['PATH']}"},
                                stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=30 * SLOW,
                                check=False)
        assert result.returncode == 0, result.stdout
        return result.stdout

    blocks = BLOCK.findall(Path(TOP, "docs/start/production.md").read_text())
    key = ""
    for machine in machines:
        machine.put(package)
        commands = sum(code.count("sudo ") for names, code, _ in blocks if machine.name in names)
        assert commands + (machine is r1) <= 3  # the first machine also shows the key
    for names, code, expected in blocks:
        for machine in (machine for machine in machines if machine.name in names.split()):
            status, shown = on_terminal([*machine.login(), f"set -e\n{code}"], key)
            assert status == 0 and _first_missing_line(expected, shown) is None and "skein-key-1:" not in shown, shown
            if "init" in code:
                assert re.search("sudo skeinctl join.*", shown)[0] in blocks[1][1]
                key = r1.sh(re.search("sudo skeinctl key show.*", shown)[0])

    assert r1.sh("stat -c %a admin.token; systemctl is-enabled skeind").split() == ["600", "enabled"]
    (tmp_path / "admin.token").write_text(r1.sh("cat admin.token"))
    for names, code, expected in blocks:
        def run(code=code, expected=expected):
            shown = on_client(code)
            assert _first_missing_line(expected, shown) is None, shown
            return True

        if names == "client":
            run()
        elif names == "client, retry":
            until(run, code, 30)

    def serving(family):
        """The nodes that served 20 new connections, none of which may fail."""
        lines = on_client(f"curl -{family} -fsS --fail-early --http1.1 -H 'Connection: close' -o /dev/null "
                          "-w '%{remote_ip} %header{x-peer}\\n' 'https://app.example.com/?[1-20]'").splitlines()
        addresses, nodes = zip(*map(str.split, lines))
        assert addresses == ({4: "10.0.0.100", 6: "2001:db8::100"}[family],) * 20
        return set(nodes)

    def wait_until_all_serve():
        running = {machine.ip for machine in network.machines.values()}
        for family in (4, 6):
            until(lambda: serving(family) == running, f"{running} serve IPv{family}", 30)

    def address(name):
        return json.loads(on_client(f"skeinctl get virtualaddress {name} -o json"))["status"]

    wait_until_all_serve()
    assert "alt-svc" not in on_client("curl -fi https://app.example.com/"), "the page says that HTTP/3 is off"
    assert "Fingerprint" in on_client("skeinctl admin-cert")

    # The addresses may have different holders. One machine holds both, so that its death moves both.
    for name in ("front", "front6"):
        if address(name).get("owner") != "r1":
            on_client(f"skeinctl vip move {name} r1")
        until(lambda: sorted(address(name).get("standbys", [])) == ["r2", "r3"], f"{name} has two standbys", 30)
    shell("ip link delete r1")
    network.power_off(1)
    until(lambda: on_client(blocks[-1][1]).count("hello") == 2, "the page's last commands work again", 30)
    wait_until_all_serve()


def test_a_failed_upgrade_is_reported_and_the_old_process_keeps_serving(network, tmp_path):
    r1, = network.boot(1)
    r1.put(build_package(tmp_path))
    r1.put(build_package(tmp_path, "2", skeind="/usr/bin/false"))
    r1.sh("dpkg -i skein_*+1.deb && skeinctl init --start")
    main_pid = "systemctl show --property MainPID --value skeind"
    old = r1.sh(main_pid).strip()

    def fails(command, reason):
        shown = r1.sh(command)
        assert f"Reason: {reason}" in shown, shown
        assert f"the upgrade of skeind has failed. Process {old} keeps serving" in shown, shown
        assert r1.sh(f"skeinctl get routes >/dev/null 2>&1 && {main_pid}").strip() == old

    fails("dpkg -i skein_*+2.deb", "the new program exited with status 1")
    # The next attempt seems to start in the same second, and the journal lags until it has been read twice.
    journald = r1.sh("systemctl show --property MainPID --value systemd-journald").strip()
    r1.sh("mkdir late && printf '#!/bin/sh\\necho 1\\n' >late/date && printf '%s\\n' '#!/bin/sh' "
          f"'/usr/bin/journalctl \"$@\"' 'mkdir /run/journal-read || kill -s CONT {journald}' >late/journalctl && "
          f"chmod +x late/* && kill -s STOP {journald}")
    fails("echo 'nonsense: 1' >>/etc/skein/skein.yaml && PATH=$PWD/late:$PATH dpkg -i skein_*+1.deb",
          "the new process exited: /etc/skein/skein.yaml:")
    shown = r1.sh("sed -i /nonsense/d /etc/skein/skein.yaml && dpkg -i skein_*+1.deb")
    assert f"from process {old} to process {r1.sh(main_pid).strip()}." in shown and "Warning" not in shown, shown


def test_a_node_that_is_out_of_reach_or_stopped_names_the_next_step(network, tmp_path):
    r1, = network.boot(1)
    r1.put(build_package(tmp_path))
    r1.put(build_package(tmp_path, "2", version="0.5.0"))
    r1.sh("dpkg -i skein_*+1.deb && skeinctl init --start")
    assert "with sudo" in r1.attempt("setpriv --reuid 42 --regid 42 --clear-groups skeinctl cluster").stdout
    assert "systemctl start skeind" in r1.sh("systemctl stop skeind && dpkg -r skein && dpkg -i skein_*+1.deb")

    key, init = r1.sh("skeinctl keygen"), "skeinctl init --start --key-file - --timeout 1s"
    shown = r1.attempt(init, key).stdout
    r1.sh("\n".join(re.findall("^  sudo .*", shown, re.M)))
    assert "already set up" in shown and "already set up" not in r1.attempt(init, key).stdout
    assert key.strip() in r1.sh("cat /etc/skein/cluster.key") and r1.sh("ls /var/lib/skein.old")

    assert re.search(r"cannot start until .*\n\d+:confinement:\n\d+:  networks:\nThe", r1.sh("dpkg -i skein_*+2.deb"))


@pytest.mark.scale
def test_start_checks_first_and_can_be_repeated(network, tmp_path):
    r1, r2, r3 = network.boot(1, 2, 3)
    package = build_package(tmp_path)
    for machine in (r1, r2, r3):
        machine.put(package)
        machine.sh("dpkg -i skein_*.deb")

    def fails(machine, command, *texts, stdin=""):
        result = machine.attempt(command, stdin)
        assert result.returncode in (1, 2) and all(text in result.stdout for text in texts), result.stdout

    for options, text in (
            ("--virtual-address 10.9.0.1", "in no subnet of this node (10.0.0.1/24 on eth0"),
            ("--virtual-address 10.0.0.1", "this machine has 10.0.0.1 already"),
            ("--virtual-address front", "--virtual-address"),
            ("--admin-listen 0.0.0.0:443", "TCP port 443 on 0.0.0.0: Address already in use"),
            ("--monitoring-listen 10.0.0.9", "TCP port 7981 on 10.0.0.9"),
            ("--admin-token-file missing/token", "No such file"),
            ("--admin-token-file /etc/hostname", "File exists"),
            ("--config-dir /tmp", "cannot be combined")):
        fails(r1, f"skeinctl init --start {options}", text)
    fails(r1, "setpriv --reuid 42 skeinctl init --start", "needs root")
    fails(r1, "unshare -m sh -c 'mount -t tmpfs none /run && skeinctl init --start'", "needs systemd")
    r1.sh("test ! -e /etc/skein && ! systemctl is-enabled skeind")

    # The service fails, then another machine has the address, and then all is well.
    init = ("SKEIN_SERVER=unix:///elsewhere skeinctl init --start --advertise :9000 --admin-listen self "
            "--admin-token-file token")
    unit = "/etc/systemd/system/skeind.service.d/test.conf"
    r1.sh(f"echo Environment=SKEIN_LOG_LEVEL=loud >>{unit}; systemctl daemon-reload")
    fails(r1, init, "the service has failed", "loud", "repeat this command")
    key = r1.sh(f"sed -i /loud/d {unit}; systemctl daemon-reload; cat /etc/skein/cluster.key")
    fails(r1, f"{init} --virtual-address 10.0.0.2 --timeout 4s", "no node holds 10.0.0.2", "the node is running")
    shown = r1.sh(f"{init} --virtual-address 10.0.0.100")
    assert "r1 holds 10.0.0.100" in shown and "TCP and UDP 9000 and 9001, and UDP 9002" in shown
    assert "10.0.0.100" in r1.sh("ip address")
    token = r1.sh("cat token")
    r1.sh(f"{init} --virtual-address 10.0.0.100")
    fails(r1, f"{init} --shared", "--shared needs --virtual-address")
    for flag, is_shared in (("", False), ("--shared", True), ("", True)):
        r1.sh(f"{init} --virtual-address 10.0.0.100 {flag}")
        assert ("r1:100%" in r1.sh("skeinctl vip list")) == is_shared
    assert r1.sh("cat token /etc/skein/cluster.key") == token + key
    fails(r1, "skeinctl init --start", "already set up", "edit that file", "advertise: 10.0.0.1:7946")

    join = re.search("sudo skeinctl join.*", shown)[0]
    r1.reject("udp dport 9002")
    fails(r2, join, "UDP port 9002 is blocked from this machine to 10.0.0.1 (rejected)", "nothing was written",
          stdin=key)
    r2.sh("test ! -e /etc/skein")
    r1.sh("nft flush ruleset")
    for _ in range(2):
        assert "in sync" in r2.sh(join, key)
    assert "10.0.0.2:9000" in r2.sh("skeinctl cluster --server https://10.0.0.2:7980 --token-file /dev/stdin", token)
    assert "advertise: 10.0.0.2:9000" in r2.sh("cat /etc/skein/skein.yaml"), "it must boot before its network"

    r2.reject("ip saddr 10.0.0.3 udp dport 9002")
    fails(r3, join, "UDP port 9002 is blocked from this machine to 10.0.0.2", "has joined and is running", stdin=key)
    r2.sh("nft flush ruleset")
    assert "in sync" in r3.sh(join, key)
    r1.sh("skeinctl drain r2 --ack all")
    until(lambda: "r2 is not ready" in r2.sh("skeinctl cluster"), "r2 is drained")
    fails(r2, f"{join} --timeout 1s", "the node is not ready: drained", stdin=key)
    fails(r2, join, "cluster.key differs", stdin=r2.sh("skeinctl keygen"))
