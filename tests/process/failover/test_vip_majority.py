"""Dead members and the majority for virtual addresses, in the namespaces of tests/net."""

import contextlib
import signal

import pytest

from net.lab import Lab, permitted
from support.api import route
from support.cluster import BIN, skeinctl
from support.problems import await_no_problem, await_problem, problems
from support.wait import SLOW, until

AT_RISK = b'skein_vip_majority_at_risk{name="four"} %d\n'


@pytest.fixture
def make_lab():
    assert permitted() is None
    with contextlib.ExitStack() as stack:
        def make(size, spare=0):
            lab = stack.enter_context(contextlib.closing(Lab(BIN, count=size + spare)))
            lab.spare = lab.nodes[size:]
            del lab.nodes[size:]
            lab.start_routers()
            until(lambda: all(able(node) == size for node in lab.nodes) and lab.owners(), "the address has an owner")
            return lab

        yield make


def status(node):
    return node.call("GET", "/v1/virtualaddresses/four")[1].get("status", {})


def able(node):
    return sum(row["state"] in ("Owner", "Standby", "Able") for row in status(node).get("nodes", []))


def members(node):
    return {row["name"]: row for row in node.call("GET", "/v1/cluster")[1]["members"]}


def ctl(node, *args):
    result = skeinctl(*args, server=f"unix://{node.socket}")
    assert result.returncode == 0, result.stderr
    return result.stdout


def log(node):
    with open(node.log_path, encoding="utf-8") as file:
        return file.read()


def apply(node, item, expect=200):
    code, body = node.call("POST", "/v1/apply", item, timeout=20 * SLOW)
    assert code == expect, body
    return body


def forget_after(node, delay, expect=200):
    spec = {"forgetDeadMembersAfter": delay}
    return apply(node, {"kind": "Settings", "metadata": {"name": "default"}, "spec": spec}, expect)


def kill(node):
    node.signal(signal.SIGKILL)
    node.reap()


def check_failover(nodes):
    until(lambda: all(able(node) == len(nodes) for node in nodes), "the nodes know each other")
    owner = until(lambda: [node for node in nodes if node.holds()], "the address has an owner")[0]
    kill(owner)
    until(lambda: any(node.holds() for node in nodes if node is not owner), "another node takes the address")


@pytest.mark.parametrize("how", ["setting", pytest.param("command", marks=pytest.mark.long)])
def test_replaced_node(make_lab, how):
    lab = make_lab(3, spare=1)
    first, second, dead = lab.nodes
    until(lambda: len(status(first).get("standbys", [])) == 2, "the address has its standbys")
    assert "warnings" not in status(first) and AT_RISK % 0 in first.call("GET", "/metrics")[1]
    kill(dead)
    lab.spare[0].start()
    running = [first, second, lab.spare[0]]
    until(lab.spare[0].ready, "the new node is ready")
    for node in running:
        until(lambda node=node: "3 of 4 members" in "".join(status(node).get("warnings", [])), "the status warns")
        assert "'skeinctl forget n3'" in status(node)["warnings"][0]
        until(lambda node=node: AT_RISK % 1 in node.call("GET", "/metrics")[1], "the metric warns")
        until(lambda node=node: "skeinctl forget n3" in log(node), "the log warns")
    assert "skeinctl forget n3" in ctl(first, "vip", "list")
    assert "skeinctl forget n3" in ctl(first, "cluster")
    await_problem(first, "FailoverAtRisk", "majority", "skeinctl forget n3", severity="Warning")
    until(lambda: not problems(first, "ObjectWarning"), "the address does not repeat that problem")
    if how == "setting":
        assert "forgetDeadMembersAfter" in str(forget_after(first, "0s", expect=422))
        forget_after(first, "1s")
    else:
        ctl(first, "forget", "n3")
    until(lambda: all("n3" not in members(node) and "warnings" not in status(node) for node in running),
          "all nodes forget it")
    assert AT_RISK % 0 in first.call("GET", "/metrics")[1] and "forget" not in ctl(first, "vip", "list")
    await_no_problem(first, "FailoverAtRisk")
    check_failover(running)
    survivor = next(node for node in running if node.alive())
    assert survivor.call("POST", "/v1/apply?ack=majority", route("two", "two.test", "origin"), 20 * SLOW)[0] == 200


def separate(nodes, others):
    for node in nodes:
        node.filter([f"ip saddr {{ {', '.join(other.address for other in others)} }} drop"])


def all_dead_for(node, others, silent_ms):
    seen = members(node)
    return all(seen[other.name]["state"] == "dead" and seen[other.name]["heardMsAgo"] > silent_ms for other in others)


@pytest.mark.long
def test_only_the_majority_forgets_and_the_forgotten_return(make_lab):
    lab = make_lab(8)
    forget_after(lab.nodes[0], "1s")
    until(lambda: all(node.call("GET", "/v1/settings/default")[0] == 200 for node in lab.nodes), "all have the setting")
    until(lambda: all(row.get("heardMsAgo") is not None for node in lab.nodes for row in members(node).values()),
          "all have heard from each other", 20)
    ordered = sorted(lab.nodes, key=lambda node: not node.holds())
    majority, minority = ordered[:5], ordered[5:]
    separate(majority, minority)
    separate(minority, majority)
    until(lambda: all(len(members(node)) == 5 for node in majority), "the majority forgets the minority", 40)
    until(lambda: all(all_dead_for(node, majority, 20000) for node in minority), "the minority forgets no node", 40)
    assert not [node for node in minority if node.holds()]
    for node in lab.nodes:
        apply(node, route(node.name, f"{node.name}.test", "origin"))
    assert majority[0].call("DELETE", "/v1/namespaces/default/routes/lab")[0] in (200, 204)

    # Three of five are a majority, but three of the original eight are not.
    separate(majority[:3], majority[3:] + minority)
    separate(majority[3:], majority[:3] + minority)
    until(lambda: all(all_dead_for(node, majority[3:], 15000) for node in majority[:3]), "three forget no node", 40)

    for node in lab.nodes:
        node.filter([])
    until(lab.whole, "the forgotten nodes rejoin", 60)
    names = {node.name for node in lab.nodes}
    until(lambda: all({item["metadata"]["name"] for item in node.call("GET", "/v1/routes")[1]["items"]} == names
                      for node in lab.nodes), "all nodes have the writes of both sides", 30)
    until(lambda: len(lab.owners()) == 1, "the address has one owner")


@pytest.mark.long
def test_forgotten_node_restarts_with_its_own_write(make_lab):
    lab = make_lab(4)
    first, gone = lab.nodes[0], lab.nodes[3]
    forget_after(first, "1s")
    gone.link(False)
    apply(gone, route("kept", "kept.test", "origin"))
    kill(gone)
    until(lambda: all("n4" not in members(node) for node in lab.nodes[:3]), "it is forgotten", 20)
    gone.link(True)
    gone.start(join=False)
    until(lab.whole, "it rejoins", 30)
    until(lambda: first.call("GET", "/v1/namespaces/default/routes/kept")[0] == 200, "its write arrives")
