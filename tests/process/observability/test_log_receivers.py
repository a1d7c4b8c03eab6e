"""The access log goes to syslog and journald, and the node's JSON log has fields."""

import json
import os
import re
import socket
import subprocess
import tempfile
from pathlib import Path

import pytest

from support import client
from support.api import apply, backend, route
from support.cluster import run_skeind
from support.ports import free_port
from support.problems import await_no_problem, await_problem
from support.wait import SLOW, until

AGENT = b'x" \\ SKEIN_STATUS=200 \xc2\x9b\xff\t<0>'


@pytest.fixture(name="folder")
def fixture_folder():
    """The path of a Unix socket must be short, which pytest's folders are not."""
    with tempfile.TemporaryDirectory() as folder:
        yield Path(folder)


def request(node, path):
    head = b"GET %s HTTP/1.1\r\nHost: a.test\r\nUser-Agent: %s\r\nConnection: close\r\n\r\n" % (path.encode(), AGENT)
    assert b" 404 " in client.send_raw(node.http_port, head)


def receiver(family, address):
    sock = socket.socket(family, socket.SOCK_DGRAM)
    sock.settimeout(10 * SLOW)
    sock.bind(address)
    return sock


def dropped(node, reason):
    return node.api.metrics()[f'skein_access_log_dropped_total{{reason="{reason}"}}']


def test_syslog_receiver_is_absent_restarts_and_stalls(make_cluster, folder):
    node = make_cluster(1)[0]
    path = str(folder / "log")
    node.start(extra=["--log.access", f"syslog:server=unix:{path},facility=local3,tag=edge"]).wait_ready()
    request(node, "/absent")
    until(lambda: dropped(node, "write") == 1 and "access log lines are lost" in node.log(), "the loss is reported")
    await_problem(node, "AccessLogLost", node.name, "cannot write", severity="Warning")
    for target in ("/first", "/restarted"):
        with receiver(socket.AF_UNIX, path) as sock:
            request(node, target)
            found = re.fullmatch(rb"<158>\w{3} [ \d]\d \d\d:\d\d:\d\d edge\[\d+\]: ({.*})", sock.recv(65536))
            assert json.loads(found[1])["path"] == target
        os.unlink(path)
    assert dropped(node, "write") == 1
    await_no_problem(node, "AccessLogLost")

    def overflow():
        client.send_raw(node.http_port, b"GET /%s HTTP/1.1\r\nHost: a.test\r\n\r\n" % (b"x" * 2000) * 50
                        + b"GET / HTTP/1.0\r\n\r\n")
        return dropped(node, "full") > 0

    with receiver(socket.AF_UNIX, path):
        until(overflow, "the node serves until its buffer overflows", 60, pause=0)
        request(node, "/stalled")
        node.stop()


def test_syslog_over_udp_and_json_fields(make_cluster):
    node, port, dead = make_cluster(1)[0], free_port(), f"127.0.0.1:{free_port()}"
    node.start(extra=["--log.access", f"syslog:server=localhost:{port}", "--log.accessFormat", "combined",
                      "--log.format", "json"]).wait_ready()
    request(node, "/absent")
    until(lambda: dropped(node, "write") == 1, "the ICMP error is counted")
    with receiver(socket.AF_INET, ("127.0.0.1", port)) as sock:
        request(node, "/udp")
        assert re.fullmatch(rb'<134>.{15} r1 skein-access\[\d+\]: 127.0.0.1 - .* "GET /udp HTTP/1.1" 404 [ -~]*',
                            sock.recv(65536))

    apply(node, backend("web", dead, healthCheck={"type": "Tcp", "interval": "100ms"}), route("web", "web.test", "web"))
    until(lambda: "endpoint is down" in node.log(), "the endpoint is down")
    events = {line["event"]: line for line in map(json.loads, node.log().splitlines())}
    down = events["endpoint is down"]
    assert (down["node"], down["backend"], down["endpoint"], down["suppressed"]) == ("r1", "default/web", dead, 0)
    assert "refused" in down["error"] and down["detail"].startswith(f"backend=default/web address={dead} reason=")
    assert events["access log lines are lost"]["lines"] == 1


@pytest.mark.parametrize("value,message", [
    ("syslog:server=a:0", "is not HOST"), ("syslog:facility=local8", "not a syslog facility"),
    ("syslog:tag=a b", "tag: expected"), ("syslog:server=a,level=info", '"level" is not an option'),
    ("journald:server=a", "absolute path"), ("tcp://127.0.0.1:514", "write syslog:server="),
    ("syslog:server=/" + "x" * 107, "at most 107 bytes"),
])
def test_bad_destinations_are_refused(make_cluster, value, message):
    result = run_skeind(*make_cluster(1)[0].arguments(), "--log.access", value, "--check")
    assert result.returncode == 64 and "log.access" in result.stderr and message in result.stderr, result.stderr


def test_an_existing_file_keeps_its_name(make_cluster, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    name = "syslog:127.0.0.1:9"
    Path(name).touch()
    node = make_cluster(1)[0].start(extra=["--log.access", name]).wait_ready()
    request(node, "/file")
    until(lambda: "/file" in Path(name).read_text(), "the line is in the file")


def test_journald_stores_fields(make_cluster, folder):
    node = make_cluster(1)[0]
    # In private namespaces, the journal has only folders of this test, and no device or kernel log.
    script = (f"mount --bind {folder} /run; mount -t tmpfs none /var/log; mount -t tmpfs none /dev; "
              "mount -t tmpfs none /etc; echo 0123456789abcdef0123456789abcdef >/etc/machine-id; "
              "mkdir /etc/systemd; printf '[Journal]\\nReadKMsg=no\\nAudit=no\\n' >/etc/systemd/journald.conf; "
              "exec /lib/systemd/systemd-journald")
    address = folder / "systemd/journal/socket"

    def entries():
        found = subprocess.run(["journalctl", "-D", folder / "log/journal", "-a", "-o", "json", "-t", "skein-access",
                                "SKEIN_STATUS=404"], capture_output=True, check=False)
        return [json.loads(line) for line in found.stdout.splitlines()]

    with subprocess.Popen(["unshare", "--mount", "--net", "sh", "-ec", script]) as journald:
        try:
            until(address.exists, "journald listens")
            node.start(extra=["--log.access", f"journald:server={address}", "--log.accessFormat", "combined"])
            apply(node.wait_ready(), {"kind": "Settings", "metadata": {"name": "default"},
                                      "spec": {"captures": {"request": [{"name": "User-Agent"}]}}})
            request(node, "/journal")
            entry, = until(entries, "the journal has the entry", pause=0.1)
        finally:
            journald.kill()
    assert '"GET /journal HTTP/1.1" 404' in entry["MESSAGE"]
    assert (entry["PRIORITY"], entry["SYSLOG_FACILITY"], entry["SKEIN_NODE"]) == ("6", "16", "r1")
    assert (entry["SKEIN_STATUS"], entry["SKEIN_REASON"], entry["SKEIN_BYTES_IN"]) == ("404", "no_route", "0")
    assert entry["SKEIN_USER_AGENT"] == entry["SKEIN_REQUEST_HEADERS_USER_AGENT"]
    assert entry["SKEIN_USER_AGENT"] == r'x" \ SKEIN_STATUS=200 \u009b\ufffd\u0009<0>'
