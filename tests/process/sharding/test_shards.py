"""Shards on real nodes: who owns which hosts, what happens to the others, and what people are told."""

import json

import pytest

from support.api import ApiError, backend, documents, route
from support.cluster import Cluster
from support.origin import Origin
from support.wait import until

# Times of minutes in production.
SOON = ("--cluster.ownerJoin", "300ms", "--cluster.ownerLoss", "300ms")
HOSTS = [f"h{i}.lead.test" for i in range(24)]  # so many that each of two nodes owns some


def shard(name, **spec):
    return {"kind": "Shard", "metadata": {"name": name}, "spec": spec}


def labelled(name, host, tier):
    made = json.loads(json.dumps(route(name, host, "b")))
    made["metadata"]["labels"] = {"tier": tier}
    return made


def owners(node, name):
    """Host to names of owners, as a node sees it."""
    answer = node.api.call("GET", f"/v1/shards/{name}/hosts", expect=200).json()
    return {row["host"]: row["owners"] for row in answer["hosts"]}


def explain(via, url, **more):
    return via.api.call("POST", "/v1/explain", {"url": url, **more}, expect=200).json()


def agree(nodes, name, wanted):
    """All nodes have the same owners of a shard, and these are as wanted."""
    seen = [owners(node, name) for node in nodes]
    return all(one == seen[0] for one in seen) and wanted(seen[0]) and seen[0]


@pytest.fixture(scope="module")
def origin():
    made = Origin("origin")
    yield made
    made.close()


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, origin):
    made = Cluster(tmp_path_factory.mktemp("shards"))
    join = []
    for node, zone in zip(made, "abb"):
        node.start(join=join, extra=(*SOON, "--node.labels", f"zone={zone}"))
        join = [made[0].gossip_address]
    made.wait_ready()
    made[0].api.apply(documents(
        backend("b", origin.address),
        labelled("gold", "gold.test", "gold"),
        *(labelled(f"lead{i}", host, "lead") for i, host in enumerate(HOSTS)),
        labelled("wood", "wood.test", "wood"),
    ))
    yield made
    made.stop()


@pytest.fixture(scope="module")
def sharded(cluster):
    cluster[0].api.apply(documents(
        shard("gold", routeSelector="tier=gold", nodeSelector="zone=a"),
        shard("lead", routeSelector="tier in (lead)", nodeSelector="zone!=a", owners=1),
    ))
    until(lambda: agree(cluster, "lead", lambda seen: set(sum(seen.values(), [])) == {"r2", "r3"}),
          "two nodes own the hosts of a shard")
    until(lambda: agree(cluster, "gold", lambda seen: seen == {"gold.test": ["r1"]}),
          "one owns that of the other")
    return cluster


def test_labels_decide(sharded):
    assert agree(sharded, "gold", lambda seen: seen == {"gold.test": ["r1"]})
    placed = owners(sharded[0], "lead")
    assert sorted(placed) == sorted(HOSTS) and all(len(names) == 1 for names in placed.values())
    for node in sharded:  # whoever owns it
        for host in [*HOSTS, "gold.test"]:
            until(lambda node=node, host=host: node.get(host).status == 200,
                  f"{node.name} answers for {host}")

    status = sharded[1].api.get("routes", "lead0")["status"]
    assert status["shards"] == ["lead"] and status["nodes"] == placed[HOSTS[0]]
    status = sharded[2].api.get("routes", "wood")["status"]
    assert not status["admitted"] and status["reason"] == "NoShard" and "label the route" in status["message"]
    for node in sharded:
        assert until(lambda node=node: node.get("wood.test").status == 404, "wood.test is nowhere")
        until(lambda node=node: node.api.metric("skein_owner_view_disagreement_seconds") == 0,
              "nodes agree")
    states = {n["metadata"]["name"]: n["status"] for n in sharded[0].api.list("shards")}
    assert states["lead"]["hosts"] == len(HOSTS) and sorted(states["lead"]["nodes"]) == ["r2", "r3"]
    assert "problems" not in states["lead"]


def test_explained(sharded):
    owner = owners(sharded[0], "lead")[HOSTS[0]][0]
    other = "r3" if owner == "r2" else "r2"
    answer = explain(sharded[0], f"http://{HOSTS[0]}/a?b=c", node=owner)
    assert answer["route"] == "default/lead0" and answer["action"] == "Serve"
    assert answer["owners"] == [owner] and answer["shards"] == ["lead"]
    endpoint = answer["backends"][0]["endpoints"][0]
    assert endpoint["state"] == "Ready" and answer["backends"][0]["percent"] == 100
    assert "the only ready endpoint" in answer["result"]
    assert explain(sharded[0], f"http://{HOSTS[0]}/", node=other)["action"] == "Forward"
    until(lambda: explain(sharded[1], "http://wood.test/").get("status") == 404, "wood.test is nowhere")
    answer = explain(sharded[1], "http://wood.test/")
    assert answer["action"] == "None"
    assert any("no Shard selects it" in step for step in answer["steps"])
    assert explain(sharded[1], "https://gold.test/").get("status") == 404
    assert explain(sharded[1], "tcp://:9")["action"] == "None"
    for wrong in ({"url": "ftp://x/"}, {"host": "x", "url": "http://x/"}, {"path": "/"}, []):
        sharded[0].api.call("POST", "/v1/explain", wrong, expect=400)
    sharded[0].api.call("POST", "/v1/explain", {"host": "x", "node": "r9"}, expect=404)


def test_load_is_told_everywhere(sharded):
    owner = owners(sharded[0], "lead")[HOSTS[0]][0]
    other = "r3" if owner == "r2" else "r2"
    # The owner itself is asked: who found no owner ready a while ago serves the host on demand for now.
    serves = next(node for node in sharded if node.name == owner)

    def carried():
        for _ in range(20):
            assert serves.get(HOSTS[0]).status == 200
        answer = sharded[0].api.call("GET", "/v1/shards/lead/hosts", expect=200).json()
        return {n["name"]: n["requestsPerSecond"] for n in answer["nodes"]}

    # What the other had before counts until its next five seconds are over.
    until(lambda: (seen := carried())[owner] > 0 and seen[other] == 0, "the owner alone carries it", 20, 0.5)
    assert "REQUESTS/S" in sharded[1].ctl("shard", "lead").stdout


def test_the_command_line(sharded):
    text = sharded[0].ctl("shards").stdout
    assert "gold" in text and ("r2,r3" in text or "r3,r2" in text)
    text = sharded[1].ctl("shard", "lead").stdout
    assert f"{len(HOSTS)} routes of {len(HOSTS)} hosts, owners per host: 1" in text and HOSTS[3] in text
    text = sharded[1].ctl("shard", "lead", "--limit", "2").stdout
    assert "There are more" in text and HOSTS[9] not in text
    text = sharded[1].ctl("hosts", "r1").stdout
    assert "Node r1 owns 1 routes of 1 hosts" in text and "gold.test" in text
    result = sharded[0].ctl("explain", "http://gold.test/", "--node", "r2")
    assert "As r2:" in result.stdout and "Action: Forward" in result.stdout
    assert sharded[0].ctl("explain", "http://gold.test/", "--node", "r9").returncode == 1
    result = sharded[0].ctl("explain", "http://10.0.0.50/", "-H", "Host: gold.test", "-X", "PUT")
    assert "matches Route default/gold" in result.stdout
    result = sharded[0].ctl("explain", "http://gold.test/", "-H", "Cookie")
    assert result.returncode == 1 and 'expected "Name: value"' in result.stderr
    assert sharded[0].ctl("hosts", "r9").returncode == 1


def test_bad_changes(sharded):
    api = sharded[0].api
    with pytest.raises(ApiError, match="409"):
        api.delete("shards", "gold")
    assert sharded[0].get("gold.test").status == 200
    api.call("PUT", "/v1/shards/bad", {"spec": {"routeSelector": "a in b", "owners": 65}}, expect=422)
    hostless = {"kind": "Route", "metadata": {"name": "x"}, "spec": {"to": [{"backend": "b"}]}}
    answer = api.call("POST", "/v1/apply", hostless, expect=422)
    assert "a Shard with a domain" in answer.text
    nobody = shard("nobody", routeSelector="tier=none", nodeSelector="zone=x", owners=3)
    api.apply(documents(nobody))
    problems = api.get("shards", "nobody")["status"]["problems"]
    assert any("selects no node" in text for text in problems)
    assert any("selects no route" in text for text in problems)
    api.delete("shards", "nobody")
    moves = api.call("POST", "/v1/apply?dryRun=true", shard(
        "gold", routeSelector="tier=gold", nodeSelector="zone!=a"), expect=200).json()["moves"]
    assert moves["moved"] == 1 and moves["unselected"] == 0
    counts = {row["name"]: (row["before"], row["after"]) for row in moves["nodes"]}
    assert counts["r1"] == (1, 0)
    assert counts["r2"][1] == counts["r2"][0] + 1


def test_hosts_of_a_killed_owner_move(sharded):
    before = owners(sharded[0], "lead")
    assert {"r2", "r3"} == set(sum(before.values(), []))
    sharded[1].kill()
    left = [sharded[0], sharded[2]]
    for node in left:  # at once: on demand, where its owner is gone
        for host in HOSTS:
            assert node.get(host).status == 200, (node.name, host, before[host])
    until(lambda: agree(left, "lead", lambda seen: set(sum(seen.values(), [])) == {"r3"}),
          "the hosts of a dead node move", 40)
    for host in HOSTS:
        until(lambda host=host: sharded[2].get(host).status == 200, f"{host} is served by r3")
    answer = sharded[0].api.call("GET", "/v1/shards/lead/hosts", expect=200).json()
    moved = sum(names == ["r2"] for names in before.values())
    assert answer["moves"]["last"] == moved and answer["moves"]["total"] >= moved
    status = sharded[0].api.get("shards", "lead")["status"]
    assert status["waiting"] == ["r2: it is dead"]

    # It comes back as a joiner, and has what it had.
    sharded.restart(sharded[1], extra=(*SOON, "--node.labels", "zone=b"))
    sharded.wait_ready()
    until(lambda: agree(sharded, "lead", lambda seen: seen == before), "the same owners as before")
