"""skeinctl restore checks the cluster key before it replaces anything."""

import pathlib
import shutil
import subprocess

import pytest

from support.api import documents, route
from support.cluster import SKEINCTL, Cluster, make_key, skeinctl
from support.wait import until


@pytest.fixture(scope="module", name="files")
def backups_around_a_rotation(tmp_path_factory):
    """before.db and after.db with their key files, and other.key. The backups have no certificate."""
    folder = tmp_path_factory.mktemp("restore")
    cluster = Cluster(folder, 1)
    node = cluster[0]
    try:
        cluster.start()
        until(lambda: node.api.call("GET", "/v1/tickets").json()["items"], "a ticket key exists")
        node.ctl("backup", folder / "before.db").check_returncode()
        shutil.copy(node.key, folder / "before.key")
        old_key = (folder / "before.key").read_text().split()[-1]
        node.ctl("key", "rotate", "--keep", "0s").check_returncode()
        until(lambda: old_key not in pathlib.Path(node.key).read_text("ascii"), "the old key is retired")
        node.ctl("backup", folder / "after.db").check_returncode()
        shutil.copy(node.key, folder / "after.key")
    finally:
        cluster.stop()
    make_key(folder / "other.key")
    return folder


def restore(backup, data, *options, **kwargs):
    result = skeinctl("restore", backup, "--data-dir", data, *options, **kwargs)
    return result.returncode, result.stderr


def contents(folder):
    return {path.name: path.read_bytes() for path in folder.iterdir() if path.name != "lock"}


def test_a_wrong_key_changes_nothing(files, tmp_path):
    assert restore(files / "after.db", tmp_path, "--key-file", files / "after.key") == (0, "")
    before = contents(tmp_path)
    for options in ((), ("--isolated",)):
        code, text = restore(files / "after.db", tmp_path, "--key-file", files / "other.key", *options)
        assert code == 1 and "wrong cluster key" in text and "other.key" in text
    assert restore(files / "after.db", tmp_path, "--key-file", files / "missing.key")[0] != 0
    assert contents(tmp_path) == before
    code, text = restore(files / "after.db", tmp_path, "--key-file", files / "other.key", "--force")
    assert code == 0 and "does not decrypt" in text


def test_rotated_keys(files, tmp_path):
    newer = ("--key-file", files / "after.key")
    assert restore(files / "after.db", tmp_path, "--key-file", files / "before.key")[0] == 1
    assert restore(files / "before.db", tmp_path, *newer)[0] == 1
    assert restore(files / "after.db", tmp_path, *newer) == (0, "")
    assert restore(files / "before.db", tmp_path, *newer, "--isolated")[0] == 1
    code, text = restore(files / "before.db", tmp_path, *newer)
    assert code == 0 and "rotated after this backup" in text


def test_settings_count_only_for_their_own_folder(files, tmp_path):
    data, settings = tmp_path / "data", tmp_path / "skein.yaml"
    settings.write_text(f"node:\n  dataDir: {data}\ncluster:\n  keyFile: {files}/other.key\n")
    for env in ({"SKEIN_CONFIG": str(settings)},
                {"SKEIN_CLUSTER_KEY_FILE": f"{files}/other.key", "SKEIN_NODE_DATA_DIR": str(data)}):
        code, text = restore(files / "after.db", data, env=env)
        assert code == 1 and "wrong cluster key" in text
        code, text = restore(files / "after.db", tmp_path / "scratch", env=env)
        assert code == 0 and "not checked" in text
    code, text = restore(files / "after.db", data, env={"SKEIN_CLUSTER_KEY_FILE": f"{files}/missing.key"})
    assert code == 0 and "not checked" in text


def test_standard_input(files, tmp_path):
    for key, code in ((files / "other.key", 1), (files / "after.key", 0)):
        assert restore(files / "after.db", tmp_path, "--key-file", "-", stdin=key.read_text())[0] == code
        piped = subprocess.run([SKEINCTL, "restore", "-", "--data-dir", tmp_path, "--key-file", key],
                               input=(files / "after.db").read_bytes(), capture_output=True, check=False)
        assert piped.returncode == code
    assert restore("-", tmp_path, "--key-file", "-", stdin="")[0] == 2


def test_the_right_key_is_accepted_when_the_history_has_secrets(make_cluster, tmp_path):
    node = make_cluster(1).start()[0]
    node.api.apply(documents(route("api", "api.test", "web", auth={"jwt": {"secret": "0123456789abcdef" * 3}})))
    node.ctl("backup", tmp_path / "backup.db").check_returncode()
    assert restore(tmp_path / "backup.db", tmp_path / "data", "--key-file", node.key) == (0, "")
