"""A backup of one node brings back a whole lost cluster, and does no harm in a living one."""

import os
import re
import shutil
import stat

from support.api import documents
from support.cluster import skeinctl
from support.size import sized
from support.wait import until


def _namespaces(node):
    return {item["metadata"]["name"] for item in node.api.list("namespaces")}


def _apply(node, names, **spec):
    node.api.apply(documents(*({"kind": "Namespace", "metadata": {"name": name}, "spec": spec}
                               for name in names)))


def _backup(node, path):
    result = node.ctl("backup", path)
    assert result.returncode == 0, result.stderr
    assert stat.S_IMODE(os.stat(path).st_mode) == 0o600
    return path


def _restore(node, path):
    result = skeinctl("restore", path, "--data-dir", node.data)
    assert result.returncode == 0, result.stderr
    return result.stdout


def test_a_lost_cluster_comes_back(make_cluster, tmp_path):
    cluster = make_cluster(2).start()
    names = {f"n{i}" for i in range(sized(200, 900))}
    _apply(cluster[0], sorted(names), description="x" * 500)
    path = _backup(cluster[1], str(tmp_path / "backup"))
    assert '"path":"/v1/backup"' in re.sub(r'": "', '":"', cluster[1].ctl("audit", "-o", "json").stdout)
    for node in cluster:
        node.kill()
        shutil.rmtree(node.data)
    assert "Restored " in _restore(cluster[0], path)
    cluster[0].start(extra=["--node.joinWait", "500ms"]).wait_ready()
    cluster.restart(cluster[1]).wait_ready()
    for node in cluster:
        until(lambda node=node: names <= _namespaces(node), f"{node.name} has all")
    _apply(cluster[0], ["later"])
    until(lambda: "later" in _namespaces(cluster[1]), "it goes on")


def test_an_old_backup_in_a_living_cluster(cluster, tmp_path):
    # Who made the first ticket key has written something that stays: see the end.
    until(lambda: all(node.api.call("GET", "/v1/tickets").json()["items"] for node in cluster),
          "there is a ticket key")
    cluster.wait_in_step()
    node = next(node for node in cluster if "ticket key generated" not in node.log())
    other = next(other for other in cluster if other is not node)
    other.api.put("settings", "default", {})  # the first write of a cluster leaves a row too
    _apply(node, ["stays", "changes", "goes"], description="old")
    path = _backup(node, str(tmp_path / "backup"))
    _apply(node, ["changes", "new"], description="new")
    assert other.api.delete("namespaces", "goes").status == 200
    refused = skeinctl("restore", path, "--data-dir", node.data)
    assert refused.returncode == 1 and "stop that node first" in refused.stderr, refused.stderr
    node.stop()
    assert "skein.db.replaced-" in _restore(node, path)
    cluster.restart(node).wait_ready()
    # What it writes now has numbers that nobody knows: all take it.
    _apply(node, ["after"], description="new")
    cluster.wait_in_step()
    for other in cluster:
        until(lambda other=other: {"stays", "changes", "new", "after"} <= _namespaces(other), "all is there")
        assert "goes" not in _namespaces(other)
        assert other.api.get("namespaces", "changes")["spec"]["description"] == "new"

    # Nothing is in force any more that the node wrote before: its former life is forgotten, for good.
    writers = node.api.metric("skein_origins")
    _apply(node, ["stays", "changes", "new"], description="newest")
    for name in ("stays", "changes", "new", "goes"):
        node.api.call("DELETE", f"/v1/history?kind=namespaces&name={name}", expect=200)
    for other in cluster:
        until(lambda other=other: other.api.metric("skein_origins") == writers - 1, "it is forgotten")
    cluster.wait_in_step()
    node.stop()
    cluster.restart(node).wait_ready()
    assert node.api.metric("skein_origins") == writers - 1


def test_what_is_no_backup(tmp_path):
    path = tmp_path / "routes.yaml"
    path.write_text("kind: Route\n")
    data = tmp_path / "data"
    for file, reason in ((path, "not a valid copy of a node's database"), (tmp_path / "none", "No such file")):
        result = skeinctl("restore", str(file), "--data-dir", str(data))
        assert result.returncode == 1 and reason in result.stderr, result.stderr
        assert "nothing was replaced" in result.stderr
