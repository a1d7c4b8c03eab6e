"""restore uses the WAL of the file that it is given, and no other."""

from pathlib import Path

import pytest

from support.cluster import skeinctl
from support.wait import until


@pytest.fixture
def crashed(make_cluster, tmp_path):
    """A killed node. Its backup has the namespace "before"; "after" is only in its WAL."""
    node = make_cluster(1).start()[0]
    node.api.put("namespaces", "before", {})
    node.ctl("backup", str(tmp_path / "backup")).check_returncode()
    node.api.put("namespaces", "after", {})
    node.kill()
    return node


def restore(node, file):
    result = skeinctl("restore", str(file), "--data-dir", node.data)
    assert result.returncode == 0, result.stderr
    return result.stdout


def namespaces_after_start(node):
    return {item["metadata"]["name"] for item in node.start().wait_ready().api.list("namespaces")} - {"default"}


def test_a_leftover_wal_is_set_aside(crashed, tmp_path):
    Path(crashed.data, "skein.db").rename(tmp_path / "moved")
    output = restore(crashed, tmp_path / "backup")
    assert namespaces_after_start(crashed) == {"before"}
    [kept] = Path(crashed.data).glob("skein.db.replaced-*-wal")
    assert kept.name in output


@pytest.mark.parametrize("source", ["replaced", "symlink", "damaged", "itself"])
def test_the_wal_of_the_source_is_restored(crashed, tmp_path, source):
    data = Path(crashed.data)
    file = data / "skein.db"
    if source == "damaged":  # the node sets the WAL aside; the operator then finds the database again
        file.rename(tmp_path / "moved")
        until(crashed.start().api.cluster, "the node has started", 30)
        crashed.kill()
        [file] = data.glob("skein.db.damaged-*Z")
        (tmp_path / "moved").rename(file)
    elif source != "itself":
        restore(crashed, tmp_path / "backup")
        [file] = data.glob("skein.db.replaced-*Z")
    if source == "symlink":
        (tmp_path / "link").symlink_to(file)
        file = tmp_path / "link"
    restore(crashed, file)
    assert namespaces_after_start(crashed) == {"before", "after"}


def test_a_new_backup_does_not_inherit_a_wal(crashed, tmp_path):
    (tmp_path / "backup-wal").write_bytes(Path(crashed.data, "skein.db-wal").read_bytes())
    crashed.start().wait_ready().api.put("namespaces", "latest", {})
    crashed.ctl("backup", str(tmp_path / "backup")).check_returncode()
    crashed.kill()
    restore(crashed, tmp_path / "backup")
    assert namespaces_after_start(crashed) == {"before", "after", "latest"}
