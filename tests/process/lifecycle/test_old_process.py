"""Bans, health checks and the access log also apply to a process that only finishes its connections."""

import contextlib
import json
import os
import signal
from pathlib import Path

import pytest

from support.access_site import AccessSite, new_address
from support.api import address_list, backend, documents, tcp_route
from support.checked import Checked
from support.ports import free_port
from support.cluster import Cluster
from support.size import sized
from support.upgrade import Generations, TunnelOrigin, echoes, open_tunnel
from support.wait import until

UPGRADE = {"Connection": "Upgrade", "Upgrade": "websocket"}


class HastySite(AccessSite):
    def start_owner(self, env=None):
        super().start_owner({"SKEIN_NODE_UPGRADE_TIMEOUT": "200ms", "SKEIN_NODE_DRAIN_TIMEOUT": "200ms"})


def hold(site, source):
    """Opens a WebSocket, and an endless response for each protocol."""
    held = [site.visitor(site.owner, name, source) for name in ("http1", "http1", "http2", "http3", "tcp")]
    assert held[0].is_served("/tunnel", UPGRADE) and all(visitor.is_served("/hold") for visitor in held[1:])
    return held


def records_of(site, source, count):
    def find():
        lines = site.access_log.read_bytes().split(b"\n")[:-1]
        records = [json.loads(line) for line in lines if f'"{source}:'.encode() in line]
        return len(records) == count and records

    return until(find, f"{count} records of {source} are logged")


def descriptors(process):
    """Maps the target of each descriptor to its path in /proc."""
    found = {}
    for path in Path(f"/proc/{process.pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            found[os.readlink(path)] = path
    return found


def ban(site, source):
    site.api.write("POST", "/v1/bans", {"addresses": [source], "duration": "10m"})


def test_bans_and_deny_from_reach_every_old_process(make_site):
    site = make_site(AccessSite, size=1)
    processes = site.closing(Generations(site.owner.data))
    banned, denied, bystander = new_address(), new_address(), new_address()
    first = hold(site, banned), hold(site, denied), hold(site, bystander)
    processes.upgrade()
    processes.upgrade()
    assert processes[1].exits()  # the oldest process does not depend on its successor
    second = hold(site, banned), hold(site, denied), hold(site, bystander)
    processes.upgrade()
    ban(site, banned)
    for visitor in first[0] + second[0]:
        visitor.wait_ended()
    site.apply(address_list("blocked", denied), site.settings(denyFrom=["list:default/blocked"]))
    for visitor in first[1] + second[1]:
        visitor.wait_ended()
    assert {record["reason"] for record in records_of(site, banned, 10)} == {"banned"}
    assert {record["reason"] for record in records_of(site, denied, 10)} == {"denied"}

    processes[0].send_signal(signal.SIGTERM)
    processes[2].send_signal(signal.SIGTERM)
    records = records_of(site, bystander, 10)
    assert not any("reason" in record for record in records)


def test_lifted_ban_spares_the_next_old_process(make_site):
    site = make_site(AccessSite, size=1)
    processes = site.closing(Generations(site.owner.data))
    source, witness = new_address(), new_address()
    hold(site, new_address())  # keeps the first process running
    first = hold(site, source)
    processes.upgrade()
    ban(site, source)
    first[0].wait_ended()
    site.api.write("POST", "/v1/unban", {"addresses": [source]})
    until(lambda: site.served(source, ("http1",)) == {True}, "the ban is lifted")
    again = site.visitor(site.owner, "tcp", source)
    other = site.visitor(site.owner, "tcp", witness)
    assert again.is_served() and other.is_served()
    processes.upgrade()
    ban(site, witness)
    other.wait_ended()
    assert again.is_served()


def test_old_process_ends_its_connections_if_it_cannot_read_the_bans(make_site):
    site = make_site(AccessSite, size=1)
    processes = site.closing(Generations(site.owner.data))
    held = hold(site, new_address())
    processes.upgrade()
    with open(descriptors(processes[0])["/memfd:blocked (deleted)"], "r+b", buffering=0) as file:

        def is_noticed():
            file.truncate(1 << 30)  # repeated, because the current process may overwrite it
            os.pwrite(file.fileno(), b"a digest", 0)
            return "cannot read the bans" in site.owner.log()

        until(is_noticed, "the old process reads an oversized file")
    for visitor in held:
        visitor.wait_ended()
    assert site.served(new_address(), ("http1",)) == {True}


@pytest.mark.parametrize("event", sized(["upgrade"], ["upgrade", "stop"]))
def test_close_on_down_applies_without_the_votes_of_peers(tmp_path, event):
    with contextlib.ExitStack() as stack:
        node, *peers = cluster = Cluster(tmp_path, 3)
        stack.callback(cluster.stop)
        cluster.start()
        processes = stack.enter_context(contextlib.closing(Generations(node.data)))
        agent, port = stack.enter_context(contextlib.closing(Checked())), free_port()
        check = {"type": "Http", "path": "/healthz", "port": agent.port, "interval": "100ms", "fall": 1,
                 "timeout": "60s", "sharing": "Always", "startDown": True, "closeOnDown": True}
        primary = stack.enter_context(TunnelOrigin()).address
        node.api.apply(documents(backend("db", primary, healthCheck=check, panicPercent=0),
                                 tcp_route("db", port, "db")))
        available = 'skein_backend_endpoints_available{backend="default/db"}'
        until(lambda: all(each.api.metrics().get(available) == 1 for each in cluster), "the endpoint is up")
        tunnel = stack.enter_context(open_tunnel(port, node.tcp_host))
        if event == "upgrade":
            processes.upgrade()
        else:
            processes[0].send_signal(signal.SIGTERM)
            for peer in peers:
                until(lambda peer=peer: "left" in [member["state"] for member in peer.api.cluster()["members"]],
                      "the node has left")
            seen = agent.check_count()
            until(lambda: agent.check_count() > seen + 40, "the remaining nodes have taken over the probes")
            for peer in peers:  # they would keep sending votes for a few seconds
                peer.process.send_signal(signal.SIGSTOP)
                stack.callback(peer.process.send_signal, signal.SIGCONT)
        assert echoes(tunnel)
        agent.status = 503
        until(lambda: not echoes(tunnel), "the connection is closed")
        assert processes[0].exits() and "connections_cut=0" in node.log()


@pytest.mark.parametrize("event", sized(["stop"], ["upgrade", "stop"]))
def test_connections_that_a_timeout_aborts_are_logged_as_ended_by_the_proxy(make_site, event):
    site = make_site(HastySite, size=1)
    processes, source = site.closing(Generations(site.owner.data)), new_address()
    hold(site, source)
    if event == "upgrade":
        processes.upgrade()
    else:
        processes[0].send_signal(signal.SIGTERM)
    ends = sorted(record["end"] for record in records_of(site, source, 5))
    assert ends == 3 * ["proxy.response"] + 2 * ["proxy.tunnel"]


def test_idle_processes_release_a_rotated_access_log(make_site):
    site = make_site(AccessSite, size=1)
    processes = site.closing(Generations(site.owner.data))
    hold(site, new_address())
    processes.upgrade()
    site.access_log.rename(site.folder / "rotated.log")
    path = str(site.access_log.resolve())
    until(lambda: all(path in descriptors(process) for process in processes), "both processes reopen the log")
    until(lambda: not any("rotated.log" in target for process in processes for target in descriptors(process)),
          "both processes close the rotated file")
