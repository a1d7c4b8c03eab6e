"""In-place upgrades by SIGUSR2, without a service manager."""

import contextlib
import fcntl
import os
import re
import signal
import socket
import ssl
import subprocess
import threading
import time

import pytest

from net.lab import HOST, VIP, VIP6, Lab
from support.api import ApiError, backend, documents, route, tcp_route
from support.client import Load
from support.cluster import BIN, SKEIND, Cluster, skeinctl
from support.echo import Echo, ok
from support.non_owner import start_sharded
from support.origin import Origin
from support.otlp import Collector
from support.ports import free_port
from support.problems import await_only, await_problem
from support.size import sized
from support.upgrade import Generations, Process, TunnelOrigin, echoes, install, open_tunnel, start_installed
from support.upgrade_faults import STAGES, expect_failure, install_faulty, install_script
from support.wait import SLOW, until

PAUSE = sized(0.05, 0.005)


@pytest.fixture
def stack():
    with contextlib.ExitStack() as made:
        yield made


def make_cluster(stack, folder, size):
    cluster = Cluster(folder, size)
    stack.callback(cluster.stop)
    return cluster


def follow(stack, data):
    return stack.enter_context(contextlib.closing(Generations(data)))


def add_routes(stack, node):
    """Routes for web.test and ws.test, and a TcpRoute whose port is returned."""
    web = stack.enter_context(contextlib.closing(Origin("web")))
    port = free_port()
    node.api.apply(documents(backend("web", web.address), route("web", "web.test", "web"),
                             backend("ws", stack.enter_context(TunnelOrigin()).address), tcp_route("ws", port, "ws"),
                             route("ws", "ws.test", "ws", tls={"termination": "Edge", "insecure": "Allow"})))
    return port


def write_during_upgrade(node, item, began):
    """Admin connections wait for 3 s. Only a slower upgrade may reject a write, which can then be repeated."""
    try:
        node.api.apply(item, ack=None)
    except (ApiError, ConnectionError):
        assert time.monotonic() - began >= 3
        until(lambda: node.api.apply(item, ack=None), "the write succeeds", 30)


def test_connections_and_writes_survive_upgrades(stack, tmp_path):
    https, tls = free_port(), ssl._create_unverified_context()
    node = start_installed(make_cluster(stack, tmp_path, 1)[0], extra=("--listen.https", f"127.0.0.1:{https}"))
    processes, port, tunnels = follow(stack, node.data), add_routes(stack, node), []
    identity = node.api.cluster()["members"][0]["id"]
    writes = 0
    with Load([node.http_port], "web.test", pause=PAUSE) as load:
        for _ in range(3):
            tunnels += [open_tunnel(node.http_port), open_tunnel(https, tls=tls), open_tunnel(port, node.tcp_host)]
            upgrading = threading.Thread(target=processes.upgrade)
            began = time.monotonic()
            upgrading.start()
            while upgrading.is_alive():
                write_during_upgrade(node, backend(f"b{writes}", "127.0.0.1:9"), began)
                writes += 1
    assert len(processes) == 4 and load.sent > 0 and load.lost == []
    assert all(echoes(tunnel) for tunnel in tunnels)
    assert node.api.metrics()['skein_objects{kind="Backend"}'] == writes + 2
    assert [member["id"] for member in node.api.cluster()["members"]] == [identity]
    await_only(node)
    processes[0].send_signal(signal.SIGUSR2)
    until(lambda: "SIGUSR2 ignored" in node.log(), "a replaced process does not upgrade")
    for tunnel in tunnels:
        tunnel.close()
    assert all(process.exits() for process in processes[:-1]) and node.wait_exit() == 0
    assert skeinctl("get", "routes", server=f"unix://{node.socket}").returncode == 0


def sockets(pid):
    """Returns their inodes."""
    targets = []
    for fd in os.listdir(f"/proc/{pid}/fd"):
        with contextlib.suppress(FileNotFoundError):
            targets.append(os.readlink(f"/proc/{pid}/fd/{fd}"))
    return set(re.findall(r"socket:\[(\d+)\]", " ".join(targets)))


@pytest.mark.parametrize("lowest_fd", [4, 200])
def test_upgrade_passes_on_only_the_descriptors_of_the_start(stack, tmp_path, lowest_fd):
    """The exporter of spans uses libcurl, whose sockets lack close-on-exec. They are above or below the log."""
    access_log = tmp_path / "access.log"
    with access_log.open("ab") as file:
        fd = fcntl.fcntl(file, fcntl.F_DUPFD_CLOEXEC, lowest_fd)
    stack.callback(os.close, fd)
    node = make_cluster(stack, tmp_path, 1)[0]
    node.access_log = f"/dev/fd/{fd}"
    processes = follow(stack, start_installed(node, pass_fds=[fd]).data)
    collector = stack.enter_context(contextlib.closing(Collector(decodes=False)))
    add_routes(stack, node)
    node.api.put("settings", "default", {"tracing": {"url": collector.url}})
    until(lambda: node.get("web.test") and collector.requests, "spans are exported", pause=0.2)

    before = sockets(processes[0].pid)
    processes.upgrade()
    assert processes[0].exits()
    listening = subprocess.check_output(["ss", "-tuxlneH"], text=True)
    assert {inode for inode in before & sockets(processes[1].pid) if not re.search(rf"\b{inode}\b", listening)} == set()
    node.get("web.test", "/after")
    until(lambda: b"/after" in access_log.read_bytes(), "the new process writes to the same log")


def test_upgrade_waits_for_the_request_of_a_new_admin_connection(stack, tmp_path):
    node = start_installed(make_cluster(stack, tmp_path, 1)[0])
    processes = follow(stack, node.data)
    began = time.monotonic()
    with socket.create_connection(("127.0.0.1", node.admin_port)):
        assert node.api.is_ready()  # so the node has accepted the silent connection too
        processes.upgrade()
    assert time.monotonic() - began > 0.6


def test_old_process_ends_at_the_timeout(stack, tmp_path):
    node = start_installed(make_cluster(stack, tmp_path, 1)[0], extra=("--node.upgradeTimeout", "200ms"))
    add_routes(stack, node)
    with open_tunnel(node.http_port) as tunnel:
        follow(stack, node.data).upgrade()
        assert node.wait_exit() == 0 and not echoes(tunnel)
    assert "connections_cut=1" in node.log() and node.get("web.test").status == 200


def test_old_process_survives_a_failure_at_every_stage(stack, tmp_path):
    peer, node = make_cluster(stack, tmp_path, 2)
    peer.start().wait_ready()
    start_installed(node, join=[peer.gossip_address])
    processes, port = follow(stack, node.data), add_routes(stack, node)
    taken = stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
    with Load([node.http_port], "web.test", pause=PAUSE) as load, open_tunnel(port, node.tcp_host) as tunnel:
        install(node, tmp_path / "missing")
        expect_failure(node, "cannot run")
        for flags, reason in (("--no.such.setting 1", "exited"),
                              (f"--node.dataDir {tmp_path}", "node.dataDir: .* needs a restart"),
                              (f"--admin.listen 127.0.0.1:{taken}", "in use"),
                              (f"--listen.https 127.0.0.1:{taken}", "in use")):
            install_script(node, f'#!/bin/sh\nexec {SKEIND} "$@" {flags}\n')
            expect_failure(node, reason)
        for stage in STAGES.values():
            install_faulty(node, stage, signal.SIGKILL)
            expect_failure(node, "exited")
        assert skeinctl("get", "routes", server=f"unix://{node.socket}").returncode == 0
        install(node)
        processes.upgrade()
        assert echoes(tunnel)
    assert load.lost == []
    assert node.api.metrics()['skein_objects{kind="Backend"}'] == 10


def test_unfit_settings_and_binaries_are_refused_with_the_cause(stack, tmp_path):
    peer, node = make_cluster(stack, tmp_path, 2)
    peer.start().wait_ready()
    add_routes(stack, start_installed(node, join=[peer.gossip_address]))
    processes = follow(stack, node.data)
    taken = stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
    assert skeinctl("keygen", "--out", f"{tmp_path}/other.key").returncode == 0
    for setting, value, remedy in (("cluster.keyFile", f"{tmp_path}/other.key", "restore the file"),
                                   ("node.name", peer.name, "is already named"),
                                   ("node.dataDir", peer.data, "needs a restart"),
                                   ("listen.http", f"0.0.0.0:{node.http_port}", "needs a restart"),
                                   ("cluster.bind", f"127.0.0.1:{taken}", "stop the program"),
                                   ("listen.cluster", f"127.0.0.1:{taken}", "stop the program"),
                                   ("listen.https", f"127.0.0.1:{taken}", "stop the program")):
        install_script(node, f'#!/bin/sh\nexec {SKEIND} "$@" --{setting} {value}\n')
        expect_failure(node, f"{setting}: .*{remedy}")
    for command, reason in (("exit 127", "status 127"), ("kill -KILL $$", "signal 9")):
        install_script(node, f"#!/bin/sh\n{command}\n")
        expect_failure(node, reason)
    assert processes.current_pid() == node.process.pid and node.get("web.test").status == 200
    await_problem(peer, "UpgradeFailed", node.name, "its upgrade failed: ")


def test_upgrade_keeps_a_fixed_hop_port_and_follows_a_key_rotation(stack, tmp_path):
    node = start_installed(make_cluster(stack, tmp_path, 1)[0], extra=("--listen.cluster", f"127.0.0.1:{free_port()}"))
    assert skeinctl("key", "rotate", server=f"unix://{node.socket}").returncode == 0
    follow(stack, node.data).upgrade()
    assert node.wait_exit() == 0 and node.api.is_ready()


@pytest.mark.long
def test_old_process_rejoins_after_the_new_one_hangs(stack, tmp_path):
    cluster = make_cluster(stack, tmp_path, 2)
    peer, node = cluster
    peer.start().wait_ready()
    add_routes(stack, start_installed(node, join=[peer.gossip_address]))
    install_faulty(node, STAGES["synced"], signal.SIGSTOP)
    with Load([node.http_port], "web.test", pause=0.1) as load:
        expect_failure(node, "timed out", 90)
    cluster.wait_members()
    peer.api.apply(route("late", "late.test", "web"))
    assert load.lost == [] and node.get("late.test").status == 200


def test_stop_cancels_an_upgrade_that_hangs(stack, tmp_path):
    node = start_installed(make_cluster(stack, tmp_path, 1)[0])
    install_script(node, '#!/bin/sh\necho "hanging=$$"\nexec sleep 60\n')
    node.process.send_signal(signal.SIGUSR2)
    hanging = Process(int(until(lambda: re.search(r"hanging=(\d+)\n", node.log()), "it starts")[1]))
    stack.callback(hanging.close)
    node.end()
    assert hanging.exits()


def test_the_first_process_of_a_pod_with_a_shared_pid_namespace_refuses(stack, tmp_path):
    """The shell stays outside the namespace, so its second child is not PID 1 and has no visible parent."""
    node = Cluster(tmp_path, 1)[0]
    script = 'sleep 600 & init=$!; "$@" & echo "first=$!"; read -r line; kill -KILL $init; wait'
    unshare = ["unshare", "--pid", *(["--map-root-user"] if os.geteuid() else [])]
    with open(node.log_path, "wb") as log:
        shell = subprocess.Popen([*unshare, "sh", "-c", script, "sh", SKEIND, *node.arguments()],
                                 stdin=subprocess.PIPE, stdout=log, stderr=log,
                                 env={**node.environment(), "KUBERNETES_SERVICE_HOST": "192.0.2.1"})
    stack.callback(shell.communicate)
    node.api.wait_ready()
    os.kill(int(re.search(r"first=(\d+)", node.log())[1]), signal.SIGUSR2)
    until(lambda: "would end the container" in node.log(), "the upgrade is refused")
    assert node.api.is_ready()


def test_start_down_keeps_an_endpoint_that_is_up(stack, tmp_path):
    node = make_cluster(stack, tmp_path, 1)[0].start().wait_ready()
    processes = follow(stack, node.data)
    good = stack.enter_context(contextlib.closing(Echo()))
    check = {"type": "Http", "path": "/health", "timeout": "60s", "startDown": True}
    node.api.apply(documents(route("c", "checked.test", "c"),
                             backend("c", good.address, healthCheck=check, panicPercent=0)))
    until(lambda: node.get("checked.test").status == 200, "the probe passes")
    done = threading.Event()
    stack.callback(done.set)
    good.answers = {"/health": lambda _: done.wait(60) and ok(b"")}
    processes.upgrade()
    assert node.get("checked.test").status == 200


def test_shard_owner_keeps_its_hosts_and_health_verdicts(stack, tmp_path):
    owner, other = start_sharded(make_cluster(stack, tmp_path, 2))
    processes = follow(stack, owner.data)
    add_routes(stack, owner)
    good, bad = (stack.enter_context(contextlib.closing(Echo())) for _ in range(2))
    failure = ok(b"", status="500 Broken")
    bad.answers = {"/": failure, "/health": lambda _: time.sleep(0.3) or failure}
    owner.api.apply(documents(route("c", "checked.test", "c"), backend(
        "c", good.address, bad.address, healthCheck={"type": "Http", "path": "/health"})))
    until(lambda: "endpoint is down" in owner.log(), "the probe fails")
    seen = len(other.log())
    with Load([other.http_port], "checked.test", pause=PAUSE) as load, open_tunnel(other.http_port) as tunnel:
        for _ in range(2):
            processes.upgrade()
            until(lambda: owner.api.metric("skein_listener_connections_total") > 0, "the hop reaches the new process")
        other.api.apply(route("late", "late.test", "web"))
        assert echoes(tunnel)
    assert load.lost == [] and owner.get("late.test").status == 200
    assert "owners of hosts have changed" not in other.log()[seen:]


@pytest.mark.timing
@pytest.mark.alone  # at full size, a node that is silent for 350 ms loses its addresses
def test_virtual_addresses_stay_on_the_link(stack):
    lab = stack.enter_context(contextlib.closing(Lab(BIN, count=2, unprivileged=True)))
    lab.start_routers(addresses=False)
    for name, address in (("four", f"{VIP}/24"), ("six", f"{VIP6}/64")):
        item = {"spec": {"address": address, **sized({"detectionTime": "5s"}, {})}}
        assert lab.nodes[0].call("PUT", f"/v1/virtualaddresses/{name}", item, 20 * SLOW)[0] == 201
    owner = until(lambda: lab.owners(VIP6) and lab.moves() and lab.owners(), "the addresses are held", 20)[0]
    other = next(node for node in lab.nodes if node is not owner)
    term = lab.moves()
    monitors = [lab.spawn(node.ns, ["ip", "monitor", "address"], stdout=subprocess.PIPE) for node in lab.nodes]
    processes = follow(stack, os.path.join(owner.folder, "data"))
    for generations in (processes, follow(stack, os.path.join(other.folder, "data")), processes):
        generations.upgrade()
        assert generations[-2].exits()

    def heartbeats():
        return int(re.search(rb"\nskein_vip_beats_received_total (\d+)", other.call("GET", "/metrics")[1])[1])

    before = heartbeats()
    until(lambda: heartbeats() > before + 7, "the peer accepts the new process's heartbeats")
    lab.run(f"{lab.prefix}-cl", ["curl", "-fsS", "--noproxy", "*", "-H", f"Host: {HOST}", f"http://{VIP}/"])
    for monitor in monitors:
        monitor.terminate()
        assert b"Deleted" not in monitor.communicate()[0]
    assert lab.owners() == [owner] and lab.moves() == term
    processes[-1].send_signal(signal.SIGKILL)
    until(lambda: lab.owners() == [other], "the new process's guard releases the address")


@pytest.mark.timing
def test_only_node_accepts_clients_while_a_websocket_delays_its_stop(stack, tmp_path):
    node = start_installed(make_cluster(stack, tmp_path, 1)[0])
    add_routes(stack, node)
    with open_tunnel(node.http_port) as tunnel:
        node.terminate()
        end = time.monotonic() + 1.6  # listeners otherwise close after 1.1 s
        while time.monotonic() < end:
            assert node.get("web.test").status == 200 and echoes(tunnel)
            time.sleep(0.05)
        assert not node.api.is_ready()
    node.check_end(10)


def test_second_signal_ends_a_stop_that_a_websocket_delays(stack, tmp_path):
    node = start_installed(make_cluster(stack, tmp_path, 1)[0])
    add_routes(stack, node)
    with open_tunnel(node.http_port):
        node.process.send_signal(signal.SIGTERM)
        until(lambda: not node.api.is_ready(), "the node drains")
        time.sleep(1.2)  # from 1.1 s on, each drain tick asks the proxy for its streams
        node.process.send_signal(signal.SIGTERM)
        assert node.wait_exit() == 0
