"""With Landlock, a node can use the files of its settings, also after they are replaced, and no others."""

import errno
import os
import signal
import socket
import ssl
from pathlib import Path

import pytest

from support import confinement, releases, x509
from support.api import apply, backend, route
from support.cluster import SKEIND, run_skeind, skeinctl
from support.confinement import calls, shown, wrap
from support.crashes import EchoOrigin, status_of
from support.ports import free_port
from support.problems import await_problem
from support.wait import until


@pytest.fixture(name="node")
def fixture_node(make_cluster, tmp_path):
    """The node may write the folder of its key, so the key gets one of its own."""
    node = make_cluster(1, workers=1)[0]
    for name in ("key", "logs", "settings", "run", "elsewhere"):
        (tmp_path / name).mkdir()
    node.key = str(Path(node.key).rename(tmp_path / "key/cluster.key"))
    return node


def start(node, *extra, **env):
    node.start(extra=["--confinement.landlock", "true", *map(str, extra)], env=env)
    return node


def assert_nothing_refused(node):
    assert shown(node)["landlock"] == "on"
    assert not [line for line in node.log().splitlines() if "Landlock" in line or "Permission denied" in line]
    assert "kernel is hidden" not in node.log()


def replace_link(link, target):
    link.with_name("new").symlink_to(target)
    link.with_name("new").rename(link)


def write_identity(path):
    identity = x509.issue("localhost", x509.issue("root"))
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(identity.pem + identity.key_pem)
    return identity.pem


def await_certificate(node, pem):
    def is_served():
        node.process.send_signal(signal.SIGHUP)
        return ssl.get_server_certificate(("127.0.0.1", node.admin_port)) == pem

    until(is_served, "the admin API has the certificate", pause=0.1)


def start_with_certificate(node, path):
    start(node, "--admin.tls.certificate", path, "--admin.tls.key", path)
    until(lambda: " ready: " in node.log(), "the node is ready")


@pytest.mark.parametrize("setting, errors", [(None, (errno.EACCES, errno.EACCES)),
                                             ("readPaths", (0, errno.EACCES)), ("writePaths", (0, 0))])
def test_a_worker_opens_only_listed_files(node, tmp_path, setting, errors):
    secret = tmp_path / "elsewhere/secret"
    secret.touch()
    wrap(node, "env", f"LD_PRELOAD={confinement.LIBRARY}")
    listed = [f"--confinement.{setting}", secret.parent] if setting else []
    start(node, *listed, SKEIN_FORBIDDEN_PATH=str(secret)).wait_ready()
    origin = EchoOrigin()
    try:
        apply(node, backend("echo", f"127.0.0.1:{origin.port}"), route("web", "web.test", "echo", compression={}))
        assert status_of(node.http_port, "web.test") == 200
    finally:
        origin.close()
    before, after = calls(node.log, "unconfined"), calls(node.log, r"\S*worker-\d+")
    assert (before["open_read"], before["open_write"]) == (0, 0)
    assert (after["open_read"], after["open_write"]) == errors


def test_tls_cache_backup_and_key_rotation(node, tmp_path, make_origin):
    port, origin, root = free_port(), make_origin("web"), x509.issue("root")
    leaf = x509.issue("a.example.test", root)
    start(node, "--listen.https", f"127.0.0.1:{port}", "--tls.keyLog", tmp_path / "logs/keys").wait_ready()
    apply(node, backend("b", origin.address), leaf.document(), x509.edge(),
          route("cached", "web.test", "b", cache={"defaultTtl": "1m"}))
    context = ssl.create_default_context(cadata=root.pem)
    with socket.create_connection(("127.0.0.1", port)) as plain:
        context.wrap_socket(plain, server_hostname="a.example.test").close()
    until((tmp_path / "logs/keys").read_text, "the key log has the session")
    assert (node.get("web.test").status, node.get("web.test").status, len(origin.requests)) == (200, 200, 1)
    assert node.ctl("backup", str(tmp_path / "elsewhere/backup")).returncode == 0
    key = Path(node.key).read_text()
    assert node.ctl("key", "rotate", "--keep", "0s").returncode == 0
    until(lambda: Path(node.key).read_text() != key, "the key file is replaced")
    assert_nothing_refused(node)


def test_the_first_node_records_its_peers(make_cluster):
    cluster = make_cluster(2, workers=1)
    start(cluster[0])
    cluster.restart(cluster[1])
    until(lambda: cluster[1].gossip_address in Path(f"{cluster.key}.peers").read_text(), "the peer is recorded", 30)


def test_a_rotated_log_is_created_again(node, tmp_path):
    log = node.access_log = tmp_path / "logs/access.log"
    start(node).wait_ready()
    log.rename(tmp_path / "logs/access.log.1")
    until(lambda: node.get("after.test") and log.exists() and "after.test" in log.read_text(), "the new file has lines")
    assert_nothing_refused(node)


def test_a_reload_reads_a_replaced_settings_file(node, tmp_path):
    settings, report = tmp_path / "settings/skein.yaml", tmp_path / "run/report"
    settings.write_text("node: {capacity: 2}\n")
    start(node, "--config", settings, SKEIN_RELOAD_REPORT=str(report)).wait_ready()
    settings.with_name("new").write_text("node: {capacity: 3}\n")
    settings.with_name("new").rename(settings)
    node.process.send_signal(signal.SIGHUP)
    until(report.exists, "the node reports the reload")
    assert "node.capacity" in report.read_text()
    assert_nothing_refused(node)


def test_a_certificate_is_renewed_as_by_certbot(node, tmp_path):
    link = tmp_path / "live/both.pem"
    link.parent.mkdir()
    write_identity(tmp_path / "archive/both1.pem")
    link.symlink_to("../archive/both1.pem")
    start_with_certificate(node, link)
    renewed = write_identity(tmp_path / "archive/both2.pem")
    replace_link(link, "../archive/both2.pem")
    await_certificate(node, renewed)


def test_a_certificate_is_renewed_as_by_kubernetes(node, tmp_path):
    volume = tmp_path / "volume"
    write_identity(volume / "..1/both.pem")
    (volume / "..data").symlink_to("..1")
    (volume / "both.pem").symlink_to("..data/both.pem")
    start_with_certificate(node, volume / "both.pem")
    renewed = write_identity(volume / "..2/both.pem")
    replace_link(volume / "..data", "..2")
    await_certificate(node, renewed)


def test_a_replaced_hosts_file_is_read(node, tmp_path, make_origin):
    origin = make_origin("web")
    wrap(node, *confinement.private_etc(tmp_path / "etc"))
    (tmp_path / "etc/hosts").write_text("127.0.0.1 localhost\n")
    start(node).wait_ready()
    (tmp_path / "etc/new").write_text("127.0.0.1 app.internal\n")
    (tmp_path / "etc/new").rename(tmp_path / "etc/hosts")
    apply(node, backend("web", origin.address.replace("127.0.0.1", "app.internal")), route("web", "web.test", "web"))
    until(lambda: node.get("web.test").status == 200, "the name resolves")
    assert_nothing_refused(node)


def test_a_crash_is_reported(node):
    node.expected_faults = True
    start(node).wait_ready()
    node.process.send_signal(signal.SIGABRT)
    node.wait_exit()
    start(node).wait_ready()
    assert "this node crashed" in node.log() and "backtrace" in node.log()


def test_a_refused_path_is_reported_with_its_remedy(node, tmp_path):
    settings, moved = tmp_path / "settings/skein.yaml", tmp_path / "elsewhere/skein.yaml"
    for path in (settings, moved):
        path.write_text("node: {capacity: 2}\n")
    start(node, "--config", settings).wait_ready()
    replace_link(settings, moved)
    for count in (1, 2):
        node.process.send_signal(signal.SIGHUP)
        until(lambda: node.log().count("the settings file is invalid") == count, "the reload fails")
    [line] = [line for line in node.log().splitlines() if "Landlock refused a path" in line]
    assert str(moved) in line and "confinement.readPaths" in line
    await_problem(node, "PathRefused", node.name, "confinement.readPaths")
    until(lambda: shown(node).get("refusedPath") == str(moved)[:127], "the status has the path")


def test_the_modes_of_a_file_are_not_blamed_on_landlock(node, tmp_path):
    settings = tmp_path / "settings/skein.yaml"
    settings.write_text("node: {capacity: 2}\n")
    start(node, "--config", settings).wait_ready()
    os.chmod(settings, 0)
    node.process.send_signal(signal.SIGHUP)
    until(lambda: "the settings file is invalid" in node.log(), "the reload fails")
    assert "Landlock" not in node.log()


def test_the_lists_of_paths_are_checked(node, tmp_path):
    relative = run_skeind(*node.arguments(), "--check", "--confinement.readPaths", "certs")
    assert relative.returncode == 64 and 'confinement.readPaths: "certs" is not an absolute path' in relative.stderr
    missing = run_skeind(*node.arguments(), "--check", "--confinement.landlock", "true",
                         "--confinement.writePaths", str(tmp_path / "none"))
    assert missing.returncode == 64 and "create it, or list its folder" in missing.stderr


def test_a_shortage_does_not_turn_landlock_off(node):
    wrap(node, *confinement.outer_filter("ENFILE", "landlock_create_ruleset"))
    start(node)
    until(lambda: node.process.poll() is not None, "the start fails")
    assert node.process.returncode == 1 and "cannot apply Landlock" in node.log()


def restarted(node, *extra):
    """The state of Landlock in a run with these flags."""
    node.start(extra=extra).wait_ready()
    state = shown(node)["landlock"]
    node.stop()
    return state


@pytest.mark.parametrize("first", [(), ("--confinement.landlock", "false")])
def test_a_new_data_folder_has_landlock_unless_the_setting_says_otherwise(node, first):
    assert [restarted(node, *first), restarted(node)] == ["off" if first else "on", "on"]


@pytest.mark.latest_release
def test_a_folder_of_the_release_stays_without_landlock_and_its_restored_backup_has_it(node, tmp_path):
    node.program = releases.skeind_of(releases.LATEST)
    assert restarted(node) == "off"
    node.program = SKEIND
    assert [restarted(node), restarted(node, "--confinement.landlock", "true"), restarted(node)] == ["off", "on", "off"]
    node.start().wait_ready()
    assert node.ctl("backup", str(tmp_path / "backup")).returncode == 0
    node.stop()
    for folder, wanted in ((node.data, "off"), (str(tmp_path / "new"), "on")):
        result = skeinctl("restore", str(tmp_path / "backup"), "--data-dir", folder, "--key-file", node.key)
        assert result.returncode == 0, result.stderr
        node.data = folder
        assert restarted(node) == wanted
