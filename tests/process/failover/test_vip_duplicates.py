"""A virtual address that a machine also has statically, in the network namespaces of tests/net."""

import pytest

from net.lab import VIP, VIP6, Lab, ip, permitted
from net.tier import apply
from support.cluster import BIN
from support.wait import until

pytestmark = pytest.mark.timing
ADDRESSES = {"four": VIP, "six": VIP6}
ADD_BOTH = (f"address add {VIP}/32 dev eth0", f"address add {VIP6}/128 dev eth0 nodad")


@pytest.fixture
def lab():
    assert permitted() is None
    made = Lab(BIN, count=1)
    yield made
    made.close()


def problems(node):
    return [node.call("GET", f"/v1/virtualaddresses/{name}")[1]["status"].get("problem", "") for name in ADDRESSES]


def holds_both(node):
    return all(node.holds(address) for address in ADDRESSES.values())


def test_static_address_is_never_removed(lab):
    node = lab.nodes[0]
    ip(node.ns, *ADD_BOTH)
    lab.start_routers()
    until(lambda: all("static address" in text for text in problems(node)), "status names the cause", 15)
    for name in ADDRESSES:
        assert node.call("DELETE", f"/v1/virtualaddresses/{name}")[0] in (200, 204)
    node.process.terminate()
    assert node.reap() == 0
    assert holds_both(node)


def test_a_removed_address_returns_although_other_objects_name_it(lab):
    node = lab.nodes[0]
    lab.start_routers()
    until(lambda: holds_both(node), "the node takes both addresses", 15)
    apply(node, *({"kind": "VirtualAddress", "metadata": {"name": f"copy{i}"}, "spec": {"address": VIP}}
                  for i in range(20)),
          {"kind": "VirtualAddress", "metadata": {"name": "last"}, "spec": {"address": "10.77.0.177"}})
    until(lambda: node.holds("10.77.0.177"), "the objects are in force", 15)
    ip(node.ns, f"address del {VIP}/32 dev eth0")
    until(node.holds, "the node adds it again", 15, pause=0.1)


def test_silent_second_holder_is_reported(lab):
    node, other = lab.nodes[0], f"{lab.prefix}-cl"
    lab.start_routers()
    until(lambda: holds_both(node), "the node takes both addresses", 15)
    ip(other, *ADD_BOTH)
    until(lambda: all("another host" in text for text in problems(node)), "status reports it", 25, pause=0.2)
    assert holds_both(node)
