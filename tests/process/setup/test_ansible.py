"""The playbook of deploy/ansible, with the real ansible-playbook against three machines."""

import base64
import contextlib
import json
import os
import re
import subprocess
import threading
import time
from pathlib import Path

import pytest
import yaml

from support import client
from support.cluster import TOP
from support.systemd_machines import APPLICATION, Network, build_package
from support.wait import SLOW, until

pytestmark = [pytest.mark.timing, pytest.mark.scale]

FOLDER = Path(TOP, "deploy/ansible")
KEY, ROTATED_KEY = "/etc/skein/cluster.key", "/var/lib/skein/cluster-*.key"


def play(folder, package, *options, fails="", inventory=FOLDER / "inventory.yaml"):
    """Returns the output. `fails` is a part of the expected error."""
    result = subprocess.run(
        ["ansible-playbook", "-i", inventory, FOLDER / "skein.yaml", "-u", "root", "-e",
         f"skein_package={package.name}",
         "-e", f"skein_timeout={60 * SLOW:.0f}", "--timeout", f"{10 * SLOW:.0f}", *options],
        env={"PATH": os.environ["PATH"], "HOME": folder / "control", "LC_ALL": "C.UTF-8",
             "ANSIBLE_LOG_PATH": folder / "ansible.log",
             "ANSIBLE_SSH_EXECUTABLE": folder / "ssh", "ANSIBLE_SSH_TRANSFER_METHOD": "piped",
             "ANSIBLE_PYTHON_INTERPRETER": "/usr/bin/python3"},
        cwd=package.parent, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
        timeout=280 * SLOW, check=False)
    assert (result.returncode != 0) == bool(fails) and fails in result.stdout, result.stdout[-6000:]
    return result.stdout


def changed(output):
    return set(re.findall(r"^(r\d) +: ok=\d+ +changed=[1-9]", output, re.M))


def members(machine):
    return sorted(member["name"] for member in json.loads(machine.sh("skeinctl cluster -o json"))["members"]
                  if member["state"] == "alive" and member["ready"])


def first_key(machine, path):
    return machine.sh(f"grep -m1 ^skein-key {path}")


def builds(*machines):
    """The build that each running node comes from."""
    return [machine.sh("tail -c 2 /proc/$(systemctl show --value -p MainPID skeind)/exe").strip()
            for machine in machines]


@contextlib.contextmanager
def no_request_lost(*addresses):
    results, stop = [], threading.Event()

    def send():
        while not stop.is_set():
            for address in addresses:
                try:
                    results.append(client.request(80, "GET", "/", headers={"Host": "app.test"}, host=address).status)
                except Exception as error:
                    results.append((address, error))
            time.sleep(0.05)

    thread = threading.Thread(target=send)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
    assert len(results) > 40 and [result for result in results if result != 200] == []


def test_install_upgrade_and_replace(tmp_path):
    first, second = build_package(tmp_path, "1"), build_package(tmp_path, "2")
    with Network(tmp_path) as network:
        r1, r2, r3 = network.boot(1, 2, 3)
        r3.reject("tcp dport 7947")
        output = play(tmp_path, first, "-vvv", fails="TCP port 7947 is blocked from 10.0.0.1 to this machine")
        assert members(r2) == ["r1", "r2"]
        key = r1.sh("cat /etc/skein/cluster.key")
        for text in (output, (tmp_path / "ansible.log").read_text(), r2.sh("journalctl")):
            assert key.split(":")[-1].strip() not in text and base64.b64encode(key.encode()).decode()[-40:] not in text
        # Without pipelining, the module and its arguments would pass through a local file.
        assert "AnsiballZ" not in output

        # The new host comes first in the inventory, and a node is stopped.
        r3.sh("nft flush ruleset")
        r2.sh("systemctl stop skeind")
        inventory = yaml.safe_load((FOLDER / "inventory.yaml").read_text())
        inventory["skein"]["hosts"] = dict(reversed(inventory["skein"]["hosts"].items()))
        (tmp_path / "reversed.yaml").write_text(yaml.safe_dump(inventory, sort_keys=False))
        assert changed(play(tmp_path, first, inventory=tmp_path / "reversed.yaml")) == {"r2", "r3"}
        assert members(r3) == ["r1", "r2", "r3"]
        assert changed(play(tmp_path, first)) == set()
        play(tmp_path, first, "--limit", "r1", "-e", "skein_advertise=10.0.0.11", fails="r1 advertises 10.0.0.1:7946")
        assert changed(play(tmp_path, second, "--check")) == {"r1", "r2", "r3"}
        token = r1.sh("skeinctl token create --role viewer --ack all ann 2>/dev/null")
        assert "10.0.0.100" in r2.sh("skeinctl vip list --server https://10.0.0.100:7980 --token-file /dev/stdin",
                                     token)

        # Draining the holder would move the address, which delays an upgrade by up to two minutes.
        drained = "r2" if "10.0.0.100" in r3.sh("ip address") else "r3"
        r1.sh(f"skeinctl expose app.test {APPLICATION} --ack all && skeinctl drain {drained} --ack all")
        until(lambda: drained not in members(r1), "the node is drained")
        play(tmp_path, second, fails=f"{drained} is not ready")
        assert builds(r1, r2, r3) == ["1", "1", "1"]
        r1.sh(f"skeinctl undrain {drained} --ack all")
        until(lambda: all(len(members(machine)) == 3 for machine in (r1, r2, r3)), "all nodes are ready")

        with no_request_lost(r1.ip, r2.ip, r3.ip, "10.0.0.100"):
            r2.sh("touch /etc/refuse-skein")
            play(tmp_path, second, fails="pre-installation script")
            assert builds(r1, r2, r3) == ["2", "1", "1"]
            r2.sh("rm /etc/refuse-skein")
            assert changed(play(tmp_path, second)) == {"r2", "r3"}
            assert builds(r1, r2, r3) == ["2", "2", "2"]

        # The first host is replaced after a key rotation, and the others are unreachable at first.
        r2.sh("skeinctl key rotate")
        until(lambda: all(first_key(machine, ROTATED_KEY) not in key for machine in (r2, r3)), "the key is new", 30)
        network.power_off(1)
        r1, = network.boot(1)
        (tmp_path / "ssh.d").rename(tmp_path / "away")
        (tmp_path / "ssh.d").mkdir()
        (tmp_path / "ssh.d" / r1.ip).symlink_to(tmp_path / "away" / r1.ip)
        play(tmp_path, second, "--limit", "r1", fails="No route to host")
        r1.sh("test ! -e /etc/skein")
        for machine in (r2, r3):
            (tmp_path / "away" / machine.ip).rename(tmp_path / "ssh.d" / machine.ip)
        play(tmp_path, second, "--limit", "r1")
        assert members(r1) == ["r1", "r2", "r3"] and "app.test" in r1.sh("skeinctl get routes")
        assert first_key(r1, KEY) == first_key(r2, ROTATED_KEY)


def test_foreign_and_stopped_clusters_are_refused(tmp_path):
    package = build_package(tmp_path)
    with Network(tmp_path) as network:
        r1, r2, r3 = network.boot(1, 2, 3)
        r3.sh("mkdir -p /var/lib/skein && touch /var/lib/skein/skein.db")
        play(tmp_path, package, fails="these hosts have the settings, key or data of a cluster: r3")
        for machine in (r1, r2):
            machine.put(package)
            machine.sh("test ! -e /etc/skein && dpkg -i skein_*.deb && skeinctl init --start")
        play(tmp_path, package, fails="r2 and r1 belong to different clusters")


@pytest.mark.long
def test_a_program_that_does_not_take_over_ends_the_run(tmp_path):
    with Network(tmp_path) as network:
        machines = network.boot(1, 2, 3)
        play(tmp_path, build_package(tmp_path))
        output = play(tmp_path, build_package(tmp_path, "2", "/usr/bin/false"), fails="does not run the installed")
        assert changed(output) == {"r1"} and builds(*machines) == ["1", "1", "1"]
        play(tmp_path, build_package(tmp_path, "3"))
        assert builds(*machines) == ["3", "3", "3"]
