"""Frequent full TLS handshakes run on a low-priority thread, and clients see no difference."""

import base64
import contextlib
import copy
import os
import select
import socket
import ssl
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

import pytest

from support.api import backend, documents
from support.mounts import own_mounts
from support.non_owner import start_sharded
from support.ports import free_port
from support.size import sized
from support.threads import stopped
from support.wait import SLOW, until
from support.x509 import TlsSite, costly_key, edge, issue, ocsp_response

HOST = "a.example.test"
HANDSHAKE = b"\x16"  # the type of a TLS record
OFFLOADED = "skein_tls_handshakes_offloaded_total"
CLIENTS = sized(4, 16)
TAKEOVERS = "skein_tls_handshake_takeovers_total"
pytestmark = [pytest.mark.smoke, pytest.mark.alone]  # other tests would starve the thread


@pytest.fixture(name="site")
def fixture_site(make_site):
    site = make_site(TlsSite, workers=1)
    site.leaf = issue(HOST, site.intermediate, key=costly_key(2048))
    site.apply(site.leaf.document(), settings())
    for task in os.listdir(f"/proc/{site.node.process.pid}/task"):
        set_nice(int(task), -20)  # other processes then cannot starve the handshake thread
    return site


def set_nice(thread, nice):
    with contextlib.suppress(PermissionError, ProcessLookupError):  # without the privilege, the tests take longer
        os.setpriority(os.PRIO_PROCESS, thread, nice)


@pytest.fixture(name="established")
def fixture_established(site):
    with socket.create_connection(("127.0.0.1", site.node.http_port), 10 * SLOW) as sock:
        sock.sendall(b"GET / HTTP/1.1\r\nHost: other.test\r\n\r\n")
        assert sock.recv(4096).startswith(b"HTTP/1.1 404")
        yield


def settings(**spec):
    return {"kind": "Settings", "metadata": {"name": "default"}, "spec": {"timeouts": {"client": "10m"}, **spec}}


def context_for(site, version=ssl.TLSVersion.TLSv1_3, alpn=("http/1.1",)):
    context = ssl.create_default_context(cadata=site.root.pem)
    context.minimum_version = context.maximum_version = version
    context.set_alpn_protocols(alpn)
    return context


def connect(site, context, session=None):
    with socket.create_connection(("127.0.0.1", site.port), 20 * SLOW) as sock:
        return context.wrap_socket(sock, server_hostname=HOST, session=session)


def fetch(site, context, session=None):
    with connect(site, context, session) as sock:
        sock.sendall(f"GET / HTTP/1.1\r\nHost: {HOST}\r\nConnection: close\r\n\r\n".encode())
        with sock.makefile("rb") as reader:
            assert reader.read().startswith(b"HTTP/1.1 200")
        assert sock.session_reused == (session is not None)
        return sock.session


def client_hello(site):
    wire = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        context_for(site).wrap_bio(ssl.MemoryBIO(), wire, server_hostname=HOST).do_handshake()
    return wire.read()


def burst(site, stack, count):
    """Returns connections that have sent a ClientHello."""
    hello = client_hello(site)
    socks = [stack.enter_context(socket.create_connection(("127.0.0.1", site.port), 60 * SLOW)) for _ in range(count)]
    for sock in socks:
        sock.sendall(hello)
    return socks


def hello_sender(site):
    """Returns an action that costs the node far more than the test, so that jobs are always pending."""
    hello = client_hello(site)

    def send():
        with socket.create_connection(("127.0.0.1", site.port), 20 * SLOW) as sock:
            sock.sendall(hello)
            sock.recv(1)

    return send


def repeat_until(site, metric, action, growth=sized(2, 5), clients=CLIENTS):
    """Runs the action from several clients at once until the metric has grown. A busy machine takes longer."""
    goal = site.node.api.metric(metric) + growth
    deadline = time.monotonic() + 120 * SLOW
    with ThreadPoolExecutor(clients) as pool:
        while site.node.api.metric(metric) < goal:
            assert time.monotonic() < deadline, f"{metric} did not reach {goal}"
            list(pool.map(lambda _: action(), range(2 * clients)))


def threads(node):
    tasks = Path(f"/proc/{node.process.pid}/task")
    return {path.read_text().strip(): int(path.parent.name) for path in tasks.glob("*/comm")}


@contextlib.contextmanager
def in_background(action):
    """Repeats the action from several clients and ignores its connection errors."""
    done = threading.Event()

    def run():
        while not done.is_set():
            try:
                action()
            except OSError:
                done.wait(0.001)

    with ThreadPoolExecutor(CLIENTS) as pool:
        clients = [pool.submit(run) for _ in range(CLIENTS)]
        try:
            yield
        finally:
            done.set()
    for client in clients:
        client.result()


@contextlib.contextmanager
def starved(node):
    """Puts the handshake thread on a CPU that a normal process keeps busy."""
    cpu = {min(os.sched_getaffinity(0))}
    thread = threads(node)["handshake-0"]
    nice = os.getpriority(os.PRIO_PROCESS, thread)
    spin = f"import time\nend = time.time() + {120 * SLOW}\nwhile time.time() < end: pass"
    with subprocess.Popen([sys.executable, "-c", spin]) as rival:
        try:
            os.sched_setaffinity(rival.pid, cpu)
            os.sched_setaffinity(thread, cpu)
            set_nice(thread, max(nice, 15))
            yield
        finally:
            rival.kill()
            set_nice(thread, nice)


def test_a_single_client_needs_no_thread(site):
    context = context_for(site)
    for _ in range(sized(5, 20)):
        fetch(site, context)
    assert site.node.api.metric(OFFLOADED) == 0
    assert "handshake-0" not in threads(site.node)


@own_mounts
@pytest.mark.parametrize("cpus", [1, 2])
def test_a_cpu_quota_must_have_room_for_the_thread(make_site, tmp_path, cpus):
    site = make_site(TlsSite, start=False, workers=1)
    cgroups, node = tmp_path / "cgroups", site.node
    (cgroups / "cpu").mkdir(parents=True)
    for name, text in (("cpu.max", f"{cpus}00000 100000"), ("cpu/cpu.cfs_quota_us", f"{cpus}00000"),
                       ("cpu/cpu.cfs_period_us", "100000")):
        (cgroups / name).write_text(text)
    wrapper = tmp_path / "skeind"
    wrapper.write_text(f"""#!/bin/sh
        exec unshare -m sh -c 'mount --bind {cgroups} /sys/fs/cgroup && exec "$@"' - {node.program} "$@" """)
    wrapper.chmod(0o755)
    node.program = str(wrapper)
    site.start()
    has_room = cpus >= min(2, len(os.sched_getaffinity(0)))

    def has_thread_after_a_burst():
        with contextlib.ExitStack() as stack:
            with stopped(node.process):
                socks = burst(site, stack, sized(15, 50))
            assert all(sock.recv(1) == HANDSHAKE for sock in socks)
        return "handshake-0" in threads(node)

    site.apply(settings(timeouts={"clientHeader": "10m"}))
    with socket.create_connection(("127.0.0.1", node.http_port), 10 * SLOW) as sock:
        sock.sendall(b"GET")
        assert until(has_thread_after_a_burst, "the thread starts") if has_room else not has_thread_after_a_burst()


@pytest.mark.usefixtures("established")
@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3], ids=["1.2", "1.3"])
def test_mtls_alpn_and_resumption(site, version):
    client = issue("client", site.root)
    site.apply(settings(tls={"clientAuth": {"policy": "Required", "ca": site.root.pem}}), edge(tickets=True))
    context, http2 = context_for(site, version), context_for(site, version, ["h2", "http/1.1"])
    for each in (context, http2):
        each.load_cert_chain(site.file("client.pem", client.chain + client.key_pem))

    def visit():
        fetch(site, context, fetch(site, context))
        with connect(site, http2) as sock:
            assert sock.selected_alpn_protocol() == "h2"
            assert sock.recv(9)[3] == 4  # SETTINGS

    repeat_until(site, OFFLOADED, visit)
    assert site.node.api.metrics()['skein_tls_handshakes_total{result="failed"}'] == 0
    ids = threads(site.node)
    nice = os.getpriority(os.PRIO_PROCESS, site.node.process.pid)
    assert os.getpriority(os.PRIO_PROCESS, ids["worker-0"]) == nice
    assert os.getpriority(os.PRIO_PROCESS, ids["handshake-0"]) == min(nice + 15, 19)


@pytest.mark.usefixtures("established")
def test_stapling_after_a_hello_retry_request(site):
    der = ocsp_response(site.leaf, site.intermediate, site.intermediate)
    site.apply(site.leaf.document(ocsp=base64.b64encode(der).decode()))
    command = ["openssl", "s_client", "-status", "-msg", "-groups", "ffdhe2048:P-256", "-servername", HOST,
               f"127.0.0.1:{site.port}"]

    def visit():
        text = subprocess.run(command, input="", capture_output=True, text=True, check=True, timeout=60).stdout
        assert text.count("ClientHello") == 2 and "Cert Status: good" in text

    repeat_until(site, OFFLOADED, visit, clients=1)


@pytest.mark.usefixtures("established")
def test_a_failure_on_the_thread_reaches_the_client(site):
    context = context_for(site, ssl.TLSVersion.TLSv1_2)
    context.set_ciphers("ECDHE-ECDSA-AES128-GCM-SHA256")  # the certificate has an RSA key

    def visit():
        with pytest.raises(ssl.SSLError, match="ALERT_HANDSHAKE_FAILURE"):
            connect(site, context)

    repeat_until(site, OFFLOADED, visit)
    until(lambda: site.node.api.metric("skein_listener_tls_handshakes") == 0, "no handshake is left")
    assert site.node.api.metrics()['skein_tls_handshakes_total{result="failed"}'] >= site.node.api.metric(OFFLOADED)


@pytest.mark.usefixtures("established")
def test_the_worker_takes_over_from_a_starved_thread(site):
    context = context_for(site)
    repeat_until(site, OFFLOADED, lambda: fetch(site, context), 1)
    with starved(site.node):
        repeat_until(site, TAKEOVERS, lambda: fetch(site, context), sized(1, 2))
    repeat_until(site, OFFLOADED, lambda: fetch(site, context))


@pytest.mark.usefixtures("established")
def test_clients_that_gave_up_cost_no_signature(site):
    with contextlib.ExitStack() as stack:
        with stopped(site.node.process):
            socks = burst(site, stack, sized(40, 200))
            for sock in socks[1::2]:
                sock.shutdown(socket.SHUT_WR)
        assert all(sock.recv(1) == HANDSHAKE for sock in socks[::2])
        assert sum(sock.recv(1) == b"" for sock in socks[1::2]) >= len(socks) // 8  # a rare handshake is not checked


@pytest.mark.scale
def test_a_forwarded_burst_does_not_hold_up_other_clients(make_cluster, make_origin):
    owner, front = start_sharded(make_cluster(2, workers=1))
    leaf = issue(HOST, root := issue("root"), key=costly_key())
    owner.api.apply(documents(backend("b", make_origin("origin").address), leaf.document(), edge(),
                              settings(timeouts={"client": "10m", "clientHeader": "10m"})))
    direct, forwarded = (SimpleNamespace(root=root, port=node.https_port) for node in (owner, front))
    until(lambda: fetch(forwarded, context_for(forwarded)), "the host is forwarded")
    context = context_for(direct)
    owner.api.pid = None  # otherwise reading a metric waits for the handshake thread to become idle
    with contextlib.ExitStack() as stack:
        stack.enter_context(socket.create_connection(("127.0.0.1", owner.http_port))).sendall(b"GET")
        with stopped(front.process):
            socks = burst(forwarded, stack, 600)
        until(lambda: owner.api.metric("skein_worker_connections") >= 550, "the owner has read the burst", 60)
        fetch(direct, context)
        poller = select.poll()
        for sock in socks:
            poller.register(sock, select.POLLIN)
        assert len(poller.poll(0)) < 550, "the direct client was served last"
        assert all(sock.recv(1) == HANDSHAKE for sock in socks)


@pytest.mark.usefixtures("established")
def test_connections_time_out_while_their_jobs_are_pending(site):
    site.apply(settings(timeouts={"client": "10m", "clientHeader": "1ms"}))
    timeouts = f'skein_listener_tls_failures_total{{listener="127.0.0.1:{site.port}",reason="timeout"}}'
    site.node.api.pid = None  # otherwise reading a metric waits for the handshake thread to become idle
    with in_background(hello_sender(site)):
        until(lambda: site.node.api.metric(OFFLOADED) >= 5, "the thread is busy", 120)
        until(lambda: site.node.api.metrics().get(timeouts, 0) >= sized(3, 20), "handshakes time out", 120)
    site.apply(settings())
    fetch(site, context_for(site))
    until(lambda: site.node.api.metric("skein_listener_tls_handshakes") == 0, "no handshake is left")


@pytest.mark.usefixtures("established")
def test_a_listener_and_the_node_stop_while_jobs_are_pending(site):
    standard = hello_sender(copy.copy(site))
    site.port = free_port()
    spec = {"port": site.port, "protocol": "Https", "addresses": ["127.0.0.1"]}
    site.apply({"kind": "Listener", "metadata": {"name": "extra"}, "spec": spec},
               {**edge(), "spec": {**edge()["spec"], "listeners": ["default", "extra"]}})
    site.node.api.pid = None  # otherwise reading a metric waits for the handshake thread to become idle
    with in_background(standard), in_background(hello_sender(site)):
        repeat_until(site, OFFLOADED, lambda: time.sleep(0.01), clients=1)
        until(lambda: fetch(site, context_for(site)), "the Listener serves")
        site.node.api.call("DELETE", "/v1/listeners/extra", expect=200)
        repeat_until(site, OFFLOADED, lambda: time.sleep(0.01), clients=1)
        site.node.end()
    assert site.node.faults() is None
