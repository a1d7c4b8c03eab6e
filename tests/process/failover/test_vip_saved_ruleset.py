"""Saving and loading the firewall of a node that shares an address."""

import contextlib
import re
from pathlib import Path

import pytest

from net.lab import LabError
from net.shared import SharedFleet
from support.cluster import BIN, TOP
from support.problems import await_no_problem, await_problem


def test_a_saved_table_is_reported_and_both_cures_load(tmp_path, monkeypatch):
    saved = tmp_path / "nftables.conf"
    page = Path(TOP, "docs/start/production.md").read_text()
    save, = re.findall(r"## Save the firewall.*?```sh\n(.*?)```", page, re.S)
    with contextlib.closing(SharedFleet(BIN)) as fleet:
        spawn = fleet.spawn
        own_etc = ["unshare", "--mount", "sh", "-ec", f'mount --bind {tmp_path} /etc; exec "$@"', "sh"]
        monkeypatch.setattr(fleet, "spawn", lambda space, words, **options: spawn(space, own_etc + words, **options))
        fleet.begin(2)
        node, = fleet.owners()
        fleet.open_tunnels(8)

        def run(code):
            return fleet.run(node.ns, ["sh", "-ec", code.replace("sudo ", "").replace("/etc/", f"{tmp_path}/")])

        def restart_firewall():
            assert "dport 23 drop" in run(f"nft flush ruleset; nft -f {saved}; nft list table inet own")

        run("nft 'table inet own { chain in { type filter hook input priority 0; tcp dport 23 drop; }; }'")
        saved.write_text(run("nft list ruleset"))
        with pytest.raises(LabError):
            restart_firewall()
        problem = await_problem(node, "FirewallUnloadable", node.name, "/etc/nftables.conf")
        run(problem["message"].partition("run: ")[2])
        restart_firewall()

        saved.unlink()
        run(save)
        restart_firewall()
        await_no_problem(node, "FirewallUnloadable", node.name)
        fleet.open_tunnels(8)
        assert not fleet.broken_tunnels()
