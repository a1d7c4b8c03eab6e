"""Files that Skein generates: how they are written, and what a start does when they are damaged."""

import os
import pathlib
import resource
import shutil
import signal
import ssl
import subprocess
from typing import Any, Callable

import pytest

from support.api import backend, documents
from support.cluster import SKEINCTL, SKEIND, run_skeind, skeinctl
from support.ports import free_port
from support.size import sized
from support.wait import until
from support.x509 import issue

SELF_SIGNED = ["--admin.tls.selfSigned", "true"]
CERT, KEY = "admin-cert.pem", "admin-key.pem"
DAMAGE: dict[str, tuple[str, Callable[[bytes], Any]]] = {
    "empty certificate": (CERT, lambda text: b""),
    "truncated certificate": (CERT, lambda text: text[:200]),
    "zeroed certificate": (CERT, lambda text: bytes(len(text))),
    "empty key": (KEY, lambda text: b""),
    "truncated key": (KEY, lambda text: text[:100]),
    "missing key": (KEY, lambda text: None),
    "another key": (KEY, lambda text: issue("other").key_pem.encode()),
}


@pytest.fixture(name="node")
def fixture_node(make_cluster: Any) -> Any:
    return make_cluster(1)[0]


def start_with_tls(node: Any, *flags: str, **options: Any) -> str:
    """Returns the certificate that the admin API presents."""
    node.start(extra=flags, **options)
    until(lambda: not node.is_running() or ssl.get_server_certificate(("127.0.0.1", node.admin_port))
          and skeinctl("cluster", server=f"unix://{node.socket}").returncode == 0, "the node starts")
    assert node.is_running(), node.log_tail()
    return ssl.get_server_certificate(("127.0.0.1", node.admin_port))


def pem_files(node: Any) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in pathlib.Path(node.data).glob("admin-*")}


@pytest.mark.parametrize("case", sized(["truncated certificate", "another key"], DAMAGE))
def test_damaged_admin_certificate_is_generated_again(node: Any, case: str) -> None:
    first = start_with_tls(node, *SELF_SIGNED)
    node.kill()
    name, damage = DAMAGE[case]
    path = pathlib.Path(node.data, name)
    text = damage(path.read_bytes())
    path.unlink()
    if text is not None:
        path.write_bytes(text)
    before = pem_files(node)
    assert run_skeind(*node.arguments(), *SELF_SIGNED, "--check").returncode == 0
    assert pem_files(node) == before
    second = start_with_tls(node, *SELF_SIGNED)
    assert first != second == pem_files(node)[CERT].decode()
    assert "admin certificate is unusable" in node.log()
    assert set(before.values()) - {b""} <= set(pem_files(node).values()), "the old files are kept"
    assert os.stat(os.path.join(node.data, KEY)).st_mode & 0o777 == 0o600
    node.kill()
    assert start_with_tls(node, *SELF_SIGNED) == second


def test_expired_admin_certificate_is_generated_again(node: Any) -> None:
    pathlib.Path(node.data).mkdir(mode=0o700)
    old = issue("localhost", subject="CN=skein default,O=Skein", expires=-60)
    pathlib.Path(node.data, CERT).write_text(old.pem)
    pathlib.Path(node.data, KEY).write_text(old.key_pem)
    assert start_with_tls(node, *SELF_SIGNED) != old.pem
    assert "it has expired" in node.log()


def test_running_node_keeps_its_admin_certificate(node: Any) -> None:
    first = start_with_tls(node, *SELF_SIGNED)
    pathlib.Path(node.data, CERT).write_text("")
    node.process.send_signal(signal.SIGHUP)
    until(lambda: "the admin API keeps its certificate" in node.log(), "the reload fails")
    assert ssl.get_server_certificate(("127.0.0.1", node.admin_port)) == first


@pytest.mark.parametrize("how", ["setting", "link"])
def test_files_of_the_operator_are_never_replaced(node: Any, how: str) -> None:
    pathlib.Path(node.data).mkdir(mode=0o700)
    folder = pathlib.Path(node.data if how == "setting" else node.folder)
    (folder / CERT).write_text("")
    (folder / KEY).write_text(issue("localhost").key_pem)
    flags = ["--admin.tls.certificate", str(folder / CERT), "--admin.tls.key", str(folder / KEY)]
    if how == "link":
        flags = SELF_SIGNED
        for name in (CERT, KEY):
            pathlib.Path(node.data, name).symlink_to(folder / name)
    before = pem_files(node)
    assert run_skeind(*node.arguments(), *flags).returncode == 78
    assert pem_files(node) == before


@pytest.mark.parametrize("length", sized([240], [0, 240]))
def test_development_key_is_replaced_only_without_a_database(tmp_path_factory: Any, length: int) -> None:
    state = tmp_path_factory.mktemp("dev")
    key = state / "skein-dev" / "cluster.key"
    env = {**os.environ, "XDG_STATE_HOME": str(state)}
    flags = [f"--{name}=127.0.0.1:{free_port()}"
             for name in ("listen.http", "listen.https", "cluster.bind", "admin.listen")]

    def run() -> str:
        with open(state / "log", "w+", encoding="utf-8") as log, \
                subprocess.Popen([SKEIND, "--dev", "--node.workers=1", *flags], env=env, stderr=log) as process:
            try:
                until(lambda: skeinctl("apply", "-f", "-", stdin=documents(backend("web", "127.0.0.1:1")),
                                       server=f"unix://{key.parent}/admin.sock").returncode == 0, "the node serves")
            finally:
                process.kill()
        return str((state / "log").read_text())

    run()
    damaged = key.read_text()[:length]
    data = key.parent / "data"

    def end(*mode: str) -> Any:
        before = {path: path.read_bytes() for path in key.parent.glob("cluster.key*")}
        result = subprocess.run([SKEIND, "--dev", *flags, *mode], env=env, capture_output=True, text=True,
                                timeout=60, check=False)
        assert {path: path.read_bytes() for path in key.parent.glob("cluster.key*")} == before
        return result

    key.unlink()
    for cause in ("missing", "damaged"):
        for result in (end("--check"), end()):
            assert result.returncode == 78 and f"{key} is {cause}" in result.stderr, result.stderr
            assert f"delete {data}" in result.stderr
        key.touch(0o600)
        key.write_text(damaged)
    shutil.rmtree(data)
    assert end("--check").returncode == 0
    assert "the development key is damaged" in run()
    assert [path.read_text() for path in key.parent.glob("cluster.key.*")] == ([damaged] if damaged else [])


@pytest.fixture(name="source", scope="module")
def fixture_source(module_site: Any) -> Any:
    site = module_site(size=1)
    site.apply(backend("web", "127.0.0.1:1"))
    return site.owner


def limit_file_size() -> None:
    signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
    resource.setrlimit(resource.RLIMIT_FSIZE, (64, 64))


@pytest.mark.parametrize("command", [["export", "--out"], ["backup"]])
def test_failed_write_keeps_the_previous_file(source: Any, tmp_path: pathlib.Path, command: list[str]) -> None:
    path = tmp_path / "out" / "file"
    path.parent.mkdir()
    path.write_text("previous")
    words = [SKEINCTL, "--server", source.url, *command, str(path)]
    assert subprocess.run(words, preexec_fn=limit_file_size, capture_output=True, check=False).returncode == 1
    assert [(one.name, one.read_text()) for one in path.parent.iterdir()] == [("file", "previous")]
    subprocess.run(words, capture_output=True, check=True)
    assert b"web" in path.read_bytes()


def test_export_keeps_links_modes_and_pipes(source: Any, tmp_path: pathlib.Path) -> None:
    (tmp_path / "file").touch(0o600)
    (tmp_path / "link").symlink_to("file")
    assert source.ctl("export", "--out", str(tmp_path / "link")).returncode == 0
    assert (tmp_path / "file").stat().st_mode & 0o777 == 0o600
    assert "web" in (tmp_path / "file").read_text()
    assert "web" in source.ctl("export", "--out", "/dev/stdout").stdout
