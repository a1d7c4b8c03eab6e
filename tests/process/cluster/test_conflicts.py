"""Edits on both sides of a split: what lost is kept, shown on every node, and may be put back."""

from support.api import documents, route
from support.pki import Pki
from support.wait import until


def _certificate(leaf, name="cert"):
    with open(leaf.cert, encoding="ascii") as chain, open(leaf.key, encoding="ascii") as key:
        return {"kind": "Certificate", "metadata": {"name": name},
                "spec": {"chain": chain.read(), "key": key.read()}}


def _conflicts(node):
    items = node.api.call("GET", "/v1/conflicts", expect=200).json()["items"]
    return {item["name"]: item for item in items}


def _ctl(node, *words):
    result = node.ctl("conflicts", *words)
    assert result.returncode == 0, result.stderr
    return result.stdout


def test_losers_of_a_split_are_kept(make_cluster, tmp_path):
    """A split of two nodes: first only the one is up, then only the other."""
    pki = Pki(tmp_path)
    mine, theirs = pki.leaf("a.test", label="mine"), pki.leaf("a.test", label="theirs")
    one, two = cluster = make_cluster(2).start()
    one.api.apply(documents(*(route(name, f"{name}.test", "web") for name in
                              ("edited", "deleted", "kept", "same"))))
    two.kill()
    one.api.apply(documents(route("edited", "one.test", "web"), route("deleted", "back.test", "web"),
                            route("same", "equal.test", "web"), _certificate(mine), _certificate(mine, "skein-default")),
                  ack=None)
    one.api.delete("routes", "kept", ack=None)
    one.kill()
    two.start(join=[one.gossip_address], extra=["--node.joinWait", "200ms"]).wait_ready()
    two.api.apply(documents(route("edited", "two.test", "web"), route("kept", "kept.test", "web", path="/x"),
                            route("same", "equal.test", "web"), _certificate(theirs), _certificate(theirs, "skein-default")),
                  ack=None)
    two.api.delete("routes", "deleted", ack=None)
    cluster.restart(one)
    cluster.wait_ready()

    for node in cluster:
        until(lambda node=node: len(_conflicts(node)) == 5, f"{node.name} shows what lost")
    found = _conflicts(two)
    assert set(found) == {"edited", "deleted", "kept", "cert", "skein-default"}, "no equal ones"
    for item in found.values():
        assert (item["lost"]["node"], item["won"]["node"], item["stands"]) == ("r1", "r2", True)
    assert found["kept"]["lost"]["action"] == found["deleted"]["won"]["action"] == "deleted"
    warnings = one.api.get("routes", "edited")["status"]["warnings"]
    assert any("ConcurrentEdit: an edit on r1" in text for text in warnings), warnings

    ids = {name: item["id"] for name, item in found.items()}
    assert 'spec.host: "two.test" -> "one.test"' in _ctl(two, "diff", ids["edited"])
    assert _ctl(two, "restore", ids["edited"], "--ack", "2") == "Route default/edited configured\n"
    assert _ctl(one, "restore", ids["deleted"]) == "Route default/deleted created\n"
    assert _ctl(one, "restore", ids["kept"]) == "Route default/kept deleted\n"
    assert _ctl(two, "restore", ids["cert"]) == "Certificate default/cert configured\n"
    assert _ctl(two, "restore", ids["skein-default"]) == "Certificate default/skein-default configured\n"
    assert one.api.get("routes", "edited")["spec"]["host"] == "one.test"
    assert "warnings" not in one.api.get("routes", "edited")["status"]
    # Its key came back as well: the same document changes nothing.
    again = two.api.apply(documents(_certificate(mine))).json()
    assert again["items"][0]["action"] == "unchanged"

    # They outlive a restart, and a restored version is no conflict of its own.
    two.kill()
    cluster.restart(two)
    cluster.wait_ready()
    cluster.wait_in_step()
    assert {name: item["id"] for name, item in _conflicts(two).items()} == ids
    assert not any(item["stands"] for item in _conflicts(two).values())
