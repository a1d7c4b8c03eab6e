"""SIGHUP after an edit of the settings file names the command that applies it."""

import contextlib
import signal
import subprocess

import pytest

from support import client
from support.api import backend, documents, tcp_route
from support.netns import private_network
from support.ports import free_port
from support.systemd import Systemd
from support.upgrade import Generations
from support.wait import until


def test_reload_reports_changes_and_errors(make_cluster, tmp_path):
    node = make_cluster(1, workers=1)[0]
    port = free_port()
    settings, report = tmp_path / "skein.yaml", tmp_path / "report"
    settings.write_text(f"monitoring: {{listen: '127.0.0.1:{port}'}}\nlisten: {{tcp: {node.tcp_host}}}\n")
    arguments = node.arguments()
    del arguments[arguments.index("--listen.tcp"):arguments.index("--listen.tcp") + 2]
    node.arguments = lambda join: arguments
    node.start(extra=["--config", str(settings)], env={"SKEIN_RELOAD_REPORT": str(report)}).wait_ready()
    node.api.apply(documents(backend("b", "127.0.0.1:9"), tcp_route("t", free_port(), "b")))
    running = settings.read_text()

    def reload(text):
        report.unlink(missing_ok=True)
        settings.unlink(missing_ok=True)
        if text is not None:
            settings.write_text(text)
        node.process.send_signal(signal.SIGHUP)
        until(report.exists, "the node reports")
        return report.read_text()

    node.process.send_signal(signal.SIGUSR1)  # from a logrotate script; the node must survive it
    assert reload(running + "# a comment\nnode: {drainTimeout: 30000ms}\n") == ""
    assert "skein.yaml:3: node.worker is not a setting" in reload(running + "node: {worker: 2}\n")
    assert "cluster.profile" in reload(running + "cluster: {profile: lna}\n")
    assert "a?ready=1" in reload(running + 'cluster: {profile: "a\\nREADY=1"}\n')
    assert "No such file" in reload(None)
    assert reload(running.replace("127.0.0.1:", "0.0.0.0:")).endswith("monitoring.listen; next: restart the node")
    assert reload(running.replace(node.tcp_host, "0.0.0.0")).endswith("listen.tcp; next: restart the node")

    moved = free_port()
    command = f"kill -USR2 {node.process.pid}"
    assert reload(running.replace(str(port), str(moved)) + "node: {labels: {rack: private}}\n").endswith(
        f": node.labels, monitoring.listen; next: {command}")
    assert command in node.log() and "private" not in node.log()
    assert client.request(port, "GET", "/readyz").status == 200
    with contextlib.closing(Generations(node.data)) as processes:
        processes.upgrade()
        assert client.request(moved, "GET", "/readyz").status == 200
        assert processes[0].exits()
        processes[-1].send_signal(signal.SIGKILL)


@pytest.mark.timing
def test_systemctl_reload_fails_until_the_named_command_has_run(tmp_path):
    with private_network(), contextlib.closing(Systemd(tmp_path)) as systemd:
        systemd.wait_booted()
        systemd.configure(workers=1)
        systemd.systemctl("start", "skeind")
        systemd.systemctl("reload", "skeind")
        for http, setting, verb in (("0.0.0.0:81", "listen.http", "kill"), ("127.0.0.1:81", "listen.http", "restart")):
            systemd.configure(workers=1, http=http)
            pid = systemd.show("MainPID")
            with pytest.raises(AssertionError, match="skeind.service failed"):
                systemd.systemctl("reload", "skeind")
            assert (systemd.show("ActiveState"), systemd.show("MainPID")) == ("active", pid)
            status, _, command = systemd.show("StatusText").partition("; next: ")
            assert status.endswith(setting) and command.startswith(f"systemctl {verb}")
            systemd.run(*command.split())
            until(lambda: systemd.show("MainPID") != pid and systemd.show("StatusText") == "serving", "a new process")
            assert http in subprocess.check_output(["ss", "-Hltn"], text=True)
            systemd.systemctl("reload", "skeind")
