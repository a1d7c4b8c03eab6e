"""Virtual addresses with a detection time, and packet loss, in the network namespaces of tests/net."""

from typing import Any


def set_address(node: Any, name: str, address: str, detection_time: str | None) -> None:
    """Creates or replaces a VirtualAddress. None leaves the detection time unset."""
    spec = {"address": address} | ({"detectionTime": detection_time} if detection_time else {})
    document = {"kind": "VirtualAddress", "metadata": {"name": name}, "spec": spec}
    status, body = node.call("PUT", f"/v1/virtualaddresses/{name}", document, timeout=30)
    assert status in (200, 201), body


def drop_frames(lab: Any, percent: int) -> None:
    """Makes the bridge drop frames of every protocol, independently for each receiver."""
    lab.run(f"{lab.prefix}-br", ["nft", "-f", "-"], f"""
        add table bridge loss
        delete table bridge loss
        table bridge loss {{
            chain forward {{
                type filter hook forward priority 0
                numgen random mod 100 < {percent} drop
            }}
        }}
        """)
