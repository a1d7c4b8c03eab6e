"""The warning about nodes that can hold an address, but do not serve the admin API on it."""

import contextlib

from net.shared import SharedFleet
from support.cluster import BIN
from support.wait import until


def test_a_node_without_the_admin_port_is_named(monkeypatch):
    with contextlib.closing(SharedFleet(BIN)) as fleet:
        with monkeypatch.context() as patch:
            patch.setenv("SKEIN_ADMIN_LISTEN", "0.0.0.0:7980")
            patch.setenv("SKEIN_ADMIN_TLS_SHARED", "true")
            fleet.begin(2)
        fleet.grow(1)
        until(lambda: all("holds it: n3; set admin.listen to 0.0.0.0:7980" in node.warnings() for node in fleet.nodes),
              "all nodes warn")
        first = fleet.nodes[0]
        assert "admin.listen" not in first.ctl("get", "vip", "six", "-o", "json")
        fleet.set_mode("Shared", nodeSelector="name!=n3")
        until(lambda: "admin.listen" not in first.warnings(), "n3 cannot hold the address")
