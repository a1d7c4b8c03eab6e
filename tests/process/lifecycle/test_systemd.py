"""The shipped unit under a real systemd."""

import contextlib
import socket
import time

import pytest

from support import client, h3, quic, udp
from support.api import backend, documents, route, tcp_route, udp_route
from support.netns import private_network
from support.origin import Origin
from support.size import sized
from support.systemd import Systemd
from support.upgrade import TunnelOrigin, echoes, open_tunnel
from support.wait import until

pytestmark = pytest.mark.timing


@pytest.fixture
def systemd(tmp_path):
    with private_network(), contextlib.closing(Systemd(tmp_path)) as made:
        made.wait_booted()
        made.configure()
        yield made


@pytest.fixture
def start(systemd):
    """A function that starts the unit, adds routes and returns the origin of web.test."""
    with contextlib.closing(Origin("web")) as web, TunnelOrigin() as echo:
        def run():
            systemd.systemctl("start", "skeind")
            systemd.api.apply(documents(backend("web", web.address), route("web", "web.test", "web"),
                                        backend("ws", echo.address), route("ws", "ws.test", "ws")))
            return web

        yield run


def upgrade(systemd):
    old = systemd.show("MainPID")
    systemd.signal("USR2")
    until(lambda: systemd.show("MainPID") != old and systemd.api.is_ready(), "systemd follows the new process")
    assert systemd.show("NRestarts") == "0"


def wait_stored(systemd, count):
    until(lambda: systemd.show("NFileDescriptorStore") == str(count), f"{count} sockets are stored")


def refuses(host):
    with socket.socket() as sock:
        return sock.connect_ex((host, 80)) != 0


def test_upgrade_then_crash(systemd, start):
    start()
    assert abs(systemd.api.metric("process_start_time_seconds") - time.time()) < 120
    log = (systemd.folder / "log/skeind").read_text()
    assert "starting" in log and "kernel is hidden" not in log
    with client.Load([80], "web.test", pause=sized(0.05, 0.005)) as load:
        tunnels = []
        for _ in range(2):
            tunnels.append(open_tunnel(80))
            systemd.run("sh", "-c", "cp /usr/bin/skeind /usr/bin/new && mv /usr/bin/new /usr/bin/skeind")
            fed = systemd.show("WatchdogTimestampMonotonic")
            upgrade(systemd)
        assert systemd.run("readlink", f"/proc/{systemd.show('MainPID')}/exe") == "/usr/bin/skeind"
        assert all(echoes(tunnel) for tunnel in tunnels)
        tunnels[0].close()
        until(lambda: "old process finished" in (systemd.folder / "log/skeind").read_text(), "the first process exits")
        until(lambda: systemd.show("WatchdogTimestampMonotonic") != fed, "the new process feeds the watchdog", 15, 0.1)
    assert load.lost == [] and systemd.show("ActiveState") == "active"
    assert "web.test" in (systemd.folder / "log/skein/access.log").read_text()
    systemd.signal("KILL")
    until(lambda: systemd.show("NRestarts") == "1", "the remaining old process does not delay the restart", pause=0.1)
    assert client.get(80, "web.test").status == 200


@pytest.mark.scale
def test_a_crashed_node_serves_again_and_no_client_is_refused(systemd, start, show):
    """More crashes than systemd's default start limit allows."""
    start()
    pauses = []
    for count in range(1, 8):
        wait_stored(systemd, 2 * 2)
        pid = systemd.show("MainPID")
        began = time.monotonic()
        systemd.run("sh", "-c", f"kill -SEGV {pid}; while kill -0 {pid} 2>/dev/null; do sleep 0.005; done")
        assert client.get(80, "web.test").status == 200
        pauses.append(time.monotonic() - began)
        assert systemd.show("NRestarts") == str(count)
    show(f"from a crash to the next response: at most {max(pauses):.2f} s")
    assert systemd.show("RestartUSec") == "100ms"
    assert (systemd.folder / "log/skeind").read_text().count("this node crashed") == 7


def test_a_node_that_cannot_start_pauses_between_attempts(systemd):
    with socket.create_server(("127.0.0.1", 7946)):
        began = time.monotonic()
        systemd.systemctl("start", "--no-block", "skeind")
        until(lambda: int(systemd.show("NRestarts")) >= 2, "systemd tries again", 20, 0.1)
        assert time.monotonic() - began >= 2
    until(systemd.api.is_ready, "the node starts once the port is free", 20)


def test_restart_with_fewer_workers_and_another_address(systemd, start):
    systemd.configure(workers=4)
    start()
    systemd.api.apply(documents(*(tcp_route(f"t{port}", port, "web") for port in range(2000, 2100))))
    wait_stored(systemd, 4 * 102)  # the TcpRoutes, HTTP and the hop
    systemd.configure(workers=2, http="127.0.0.1:80")
    systemd.systemctl("restart", "skeind")
    wait_stored(systemd, 2 * 102)
    assert client.get(80, "web.test").status == client.get(2099, "web.test").status == 200
    assert refuses("127.0.0.2") and systemd.show("NRestarts") == "0"


@pytest.mark.scale
def test_restart_serves_and_stop_refuses_while_a_websocket_is_open(systemd, start):
    start()
    old = systemd.show("MainPID")
    with client.Load([80], "web.test", clients=1, pause=0.01) as load:
        with open_tunnel(80) as tunnel:
            systemd.systemctl("restart", "--no-block", "skeind")
            goal = load.sent + 140  # takes longer than the 1.1 s after which listeners otherwise close
            until(lambda: load.sent > goal, "the draining node serves new clients", 20)
            assert echoes(tunnel)
        until(lambda: systemd.show("MainPID") != old and systemd.api.is_ready(), "the restart ends", pause=0.1)
    assert load.lost == []
    with open_tunnel(80) as tunnel:
        systemd.systemctl("stop", "--no-block", "skeind")
        until(lambda: refuses("127.0.0.1"), "new clients are refused")
        assert echoes(tunnel)
    until(lambda: systemd.show("ActiveState") == "inactive", "the unit stops cleanly", pause=0.1)


def test_socket_unit_with_only_a_port(systemd, start):
    (systemd.units / "skeind.socket").write_text("[Socket]\nListenStream=80\n")
    systemd.systemctl("start", "skeind.socket")
    web = start()
    upgrade(systemd)
    assert client.get(80, "web.test").status == 200
    assert {name.lower(): value for name, value in web.requests[-1][2].items()}["x-forwarded-for"] == "127.0.0.1"


@pytest.mark.parametrize("has_socket_unit", [False, True])
@pytest.mark.scale
def test_http3_and_udp_routes_survive_upgrades_and_restarts(systemd, start, has_socket_unit):
    """The unit's restrictions must allow the UDP sockets, and the Unix socket between an old and a new process."""
    quic.require()
    systemd.configure(https=["0.0.0.0:443"])
    if has_socket_unit:
        (systemd.units / "skeind.socket").write_text("[Socket]\nListenDatagram=443\nListenDatagram=53\n")
        systemd.systemctl("start", "skeind.socket")
    start()
    with contextlib.closing(udp.Server(b"dns ")) as server, udp.Client("127.0.0.2", 53) as flow:
        systemd.api.apply(documents(
            {"kind": "Settings", "metadata": {"name": "default"}, "spec": {"tls": {"http3": True}}},
            route("secure", "localhost", "web", tls={"termination": "Edge"}),
            udp.udp_backend("dns", server.address), udp_route("dns", 53, "dns")))
        if has_socket_unit:  # a node takes the sockets of a socket unit only when it starts
            systemd.systemctl("restart", "skeind")

        def check(step):
            assert quic.gtlsclient(("127.0.0.2", 443), "https://localhost/")[0] == [200], step
            flow.ask_until(step, b"dns " + step)

        check(b"start")
        with h3.Peer(443, "localhost") as peer:
            upload = peer.open("/", "POST", fields=[("content-length", "2")], end=False)
            peer.ping()
            upgrade(systemd)
            peer.until(lambda: peer.goaway)
            peer.write(upload, b"ok")
            assert peer.answer(upload)[0] == 200
        check(b"upgrade")
        systemd.signal("KILL")
        until(lambda: systemd.show("NRestarts") == "1" and systemd.api.is_ready(), "the node restarts", pause=0.1)
        check(b"crash")
        systemd.configure(workers=1, https=["0.0.0.0:443"])
        systemd.systemctl("restart", "skeind")
        for number in range(8):  # each is a new flow, so none may reach a socket of the removed worker
            with udp.Client("127.0.0.2", 53) as other:
                other.ask_until(b"%d" % number, b"dns %d" % number)
        check(b"restart")


def test_pid_1_refuses_an_upgrade(systemd):
    output = systemd.run("sh", "-c", """
        mkdir /run/skein /var/lib /var/log/skein
        unshare --pid --fork skeind --config /etc/skein/skein.yaml > /tmp/log 2>&1 &
        until grep -q ready /tmp/log; do sleep 0.05; done
        kill -USR2 $(pgrep -P $!)
        until grep 'upgrade failed' /tmp/log; do sleep 0.05; done""")
    assert "PID 1" in output and systemd.api.is_ready()


def test_a_unix_socket_in_the_runtime_folder_of_another_unit(systemd):
    (systemd.units / "skeind.service.d/sockets.conf").write_text(
        "[Service]\nEnvironment=SKEIN_NODE_SOCKET_FOLDERS=/run/app\n")
    (systemd.units / "app.service").write_text(
        "[Service]\nRuntimeDirectory=app\nGroup=skein\n"
        "ExecStart=/usr/bin/gunicorn --bind unix:/run/app/web.sock --umask 007 wsgiref.simple_server:demo_app\n")
    systemd.systemctl("daemon-reload")
    systemd.systemctl("start", "skeind")
    systemd.api.apply(documents(backend("app", "unix:/run/app/web.sock"), route("app", "app.test", "app")))
    for _ in range(2):
        systemd.systemctl("start", "app")
        until(lambda: "Hello world" in client.get(80, "app.test").text, "the application responds")
        systemd.systemctl("stop", "app")
        assert client.get(80, "app.test").status in (502, 503)
