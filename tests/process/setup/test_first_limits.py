"""The commands that set up a node or an issuer of certificates also write its limits."""

import subprocess

import pytest
import yaml

from support.cluster import SKEINCTL, SKEIND

MACHINE = """
for name in lan wan docker0; do ip link add $name type veth peer name $name-peer; ip link set $name-peer up; done
for name in lo lan wan docker0; do ip link set $name up; done
ip address add 10.0.0.1/24 dev lan
ip address add 10.0.1.1/25 dev lan label lan:1
ip address add 2001:db8::1/64 dev lan nodad
ip address add 192.0.2.2/28 dev wan
ip address add 172.17.0.1/16 dev docker0
ip route add default via 192.0.2.1
"""
SUBNETS = ["10.0.0.0/24", "10.0.1.0/25", "2001:db8::/64", "192.0.2.0/28"]


def init(folder, options, machine=MACHINE):
    script = f"""{machine}
        {SKEINCTL} init --name r1 --config-dir {folder} --data-dir {folder}/data {options}
        {SKEIND} --check --config {folder}/skein.yaml --admin.unix {folder}/admin.sock"""
    return subprocess.run(["unshare", "--net", "sh", "-ec", script], capture_output=True, text=True, check=False)


@pytest.mark.parametrize("options, machine, networks", [
    ("--advertise 10.0.0.1", MACHINE, SUBNETS),
    ("--advertise 203.0.113.1", MACHINE, ["192.0.2.0/28"]),
    ("--advertise 10.0.0.1 --virtual-networks 198.51.100.7,2001:db8:a::/48", MACHINE,
     ["198.51.100.7", "2001:db8:a::/48", *SUBNETS]),
    ("--advertise 10.0.0.1", "ip link set lo up", ["127.0.0.1"]),
], ids=["subnets", "behind NAT", "named", "no network"])
def test_init_limits_the_virtual_addresses(tmp_path, options, machine, networks):
    result = init(tmp_path, options, machine)
    assert result.returncode == 0, result.stderr
    assert yaml.safe_load((tmp_path / "skein.yaml").read_text())["virtualAddresses"] == {"networks": networks}
    assert ("--virtual-networks 198.51.100.7,2001:db8:a::/48\n" in result.stdout) == ("--virtual" in options)


@pytest.mark.parametrize("networks", ["''", "eth0", "10.0.0.0/8,"])
def test_init_refuses_a_wrong_network(tmp_path, networks):
    result = init(tmp_path, f"--virtual-networks {networks}")
    assert result.returncode == 2 and "--virtual-networks" in result.stderr and not list(tmp_path.iterdir())


def test_patch_limits_a_new_issuer_to_the_current_namespace(make_cluster):
    node = make_cluster(1, workers=1)[0].start().wait_ready()

    def patch(spec, *options):
        result = node.ctl("patch", "settings", "default", "--yes", "-p", f"spec: {spec}", *options)
        assert result.returncode == 0, result.stderr
        return node.api.get("settings", "default", None)["spec"]

    def providers(*items, namespace):
        listed = ", ".join(f"{{{item}, domains: [{number}.test], command: true}}" for number, item in enumerate(items))
        spec = patch(f"{{acme: {{directory: 'https://127.0.0.1:1/', dns: [{listed}]}}}}", "-n", namespace)
        return [item.get("namespaces") for item in spec["acme"]["dns"]]

    assert patch("{clusterCa: {names: [corp.test]}}")["clusterCa"]["namespaces"] == ["default"]
    assert patch("{clusterCa: {lifetime: 2d}}", "-n", "shop")["clusterCa"]["namespaces"] == ["default"]
    assert "namespaces" not in patch("{clusterCa: {namespaces: []}}")["clusterCa"]
    assert "namespaces" not in patch("{clusterCa: {lifetime: 3d}}")["clusterCa"]
    assert providers("name: a", "name: b, namespaces: []", namespace="shop") == [["shop"], None]
    assert providers("name: a", "name: b", "name: c", namespace="blog") == [["shop"], None, ["blog"]]
