"""Virtual addresses that no node can hold: what is said of them. What nodes hold is in tests/net."""

import pytest

from support.wait import until

ADDRESS = "203.0.113.5/24"
NOWHERE = {"address": ADDRESS, "interface": "no-such-link"}  # so that nothing happens to this machine


def status(node, name="front"):
    return node.api.call("GET", f"/v1/virtualaddresses/{name}", expect=200).json().get("status", {})


def put(node, name, spec, expect=(200, 201)):
    body = {"kind": "VirtualAddress", "metadata": {"name": name}, "spec": spec}
    return node.api.call("PUT", f"/v1/virtualaddresses/{name}", body, expect=expect)


@pytest.mark.smoke
def test_what_nobody_can_hold(cluster):
    nodes = list(cluster.nodes)
    assert not [name for name in nodes[0].api.metrics() if name.startswith("skein_vip_")]
    put(nodes[0], "front", NOWHERE)

    def all_say_so():
        seen = [status(node) for node in nodes]
        return all(len(one.get("nodes", [])) == 3 and {row["state"] for row in one["nodes"]} == {"Unable"}
                   and "not begun to serve" not in one.get("problem", "") for one in seen)
    until(all_say_so, "every node says of all that they cannot hold it", 15)
    for node in nodes:
        seen = status(node)
        # Without the capabilities that is the reason; with them there is no such link.
        assert seen["problem"].startswith("no node can hold it: ")
        assert "no-such-link" in seen["problem"] or "CAP_NET_" in seen["problem"]
        assert "owner" not in seen
        assert node.api.is_ready()
    table = nodes[1].ctl("vip", "list")
    assert table.returncode == 0 and ADDRESS in table.stdout and "no node can hold it" in table.stdout
    assert nodes[2].api.metrics()[f'skein_vip_owner{{name="front",address="{ADDRESS[:-3]}"}}'] == 0

    moved = nodes[0].ctl("vip", "move", "front", nodes[1].name)
    assert moved.returncode == 1 and f"{nodes[1].name} cannot hold front" in moved.stderr
    assert nodes[0].ctl("vip", "move", "front", "nobody").returncode == 1
    assert nodes[0].ctl("vip", "move", "other", nodes[1].name).returncode == 1

    put(nodes[1], "second", NOWHERE)
    until(lambda: 'the older VirtualAddress "front" has this address' in status(nodes[2], "second").get("problem", ""),
          "one address is one object's", 15)
    put(nodes[1], "third", {**NOWHERE, "address": "203.0.113.6", "nodeSelector": "zone=nowhere"})
    until(lambda: "does not select this node" in status(nodes[0], "third").get("problem", ""),
          "a selector of nobody is told", 15)

    put(nodes[0], "bad", {"address": "203.0.113.0/24"}, expect=422)
    put(nodes[0], "bad", {"address": "front.example.com"}, expect=422)
    cluster.wait_in_step()
    for name in ("front", "second", "third"):
        nodes[2].api.call("DELETE", f"/v1/virtualaddresses/{name}", expect=(200, 204))
    until(lambda: not [name for name in nodes[0].api.metrics() if name.startswith("skein_vip_owner{")],
          "what is gone is counted no more", 15)
