"""Faults that leave a node of a SharedFleet running, and clients that keep opening HTTPS connections."""

import contextlib
import os
import random
import signal
import socket
import struct
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from net import https_client
from net.lab import VIP, ip
from net.tier import apply
from support.chaos import is_sanitized
from support.netns import named_network

CLIENTS = ("ip {} 10.77.0.100", "ip6 {} fd77::64")
BODY = 20000  # of a response; it needs full packets, as does the head of a request


@contextlib.contextmanager
def repeating(action, limit):
    """Runs the action in a thread until the block ends, at most `limit` times."""
    def run():
        for _ in range(limit):
            if done.is_set():
                break
            action()

    done = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        thread = pool.submit(run)
        try:
            yield
        finally:
            done.set()
    thread.result()


def add_route(fleet):
    with open(f"{fleet.folder}/page", "wb") as file:
        file.write(bytes(BODY))
    spec = {"host": https_client.HOST, "to": [{"backend": "origin"}], "tls": {"termination": "Edge"}}
    apply(fleet.nodes[0], {"kind": "Route", "metadata": {"name": "secure"}, "spec": spec})


def fetch(fleet, address=VIP, timeout=2):
    """Returns the seconds that a request on a new connection takes, or None if it fails."""
    head = f"GET /page HTTP/1.0\r\nHost: {https_client.HOST}\r\nX-Padding: {'x' * 4000}\r\n\r\n"
    start = time.monotonic()
    with contextlib.suppress(OSError), named_network(f"{fleet.prefix}-cl"):
        plain = socket.create_connection((address, 443), timeout)
        with https_client.Client.context.wrap_socket(plain, server_hostname=https_client.HOST) as client:
            client.sendall(head.encode())
            with client.makefile("rb") as stream:
                if len(stream.read()) > BODY:
                    return time.monotonic() - start
    return None


@contextlib.contextmanager
def clients(fleet, rate, address=VIP):
    """Yields a growing list of each request's start and result."""
    def start():
        pool.submit(lambda: results.append((time.monotonic(), fetch(fleet, address))))
        time.sleep(1 / rate)

    results = []
    with ThreadPoolExecutor(5 * rate) as pool, repeating(start, 900 * rate):
        yield results


@contextlib.contextmanager
def rules(fleet, space, family, **hooks):
    chains = "".join(f"chain {hook} {{ type filter hook {hook} priority 0; {'; '.join(lines)}; }}; "
                     for hook, lines in hooks.items())
    name = f"{family} fault{random.getrandbits(32)}"
    fleet.run(space, ["nft", f"table {name} {{ {chains} }}"])
    yield
    fleet.run(space, ["nft", f"delete table {name}"])


def switch(fleet, *lines):
    return rules(fleet, f"{fleet.prefix}-br", "bridge", forward=lines)


@contextlib.contextmanager
def changed(space, command, undo):
    ip(space, command)
    yield
    ip(space, undo)


def closed_port(node):
    return rules(node.lab, node.ns, "inet", input=["tcp dport 443 drop"])


def port_for_peers_only(node):
    return rules(node.lab, node.ns, "inet", input=[f"{one.format('saddr')} tcp dport 443 drop" for one in CLIENTS])


def full_conntrack(node):
    """The table's size is a setting of the host, so rules drop the TCP packets that would need an entry."""
    lines = ["tcp dport { 80, 443, 9000 } ct state new,invalid drop"]
    return rules(node.lab, node.ns, "inet", prerouting=lines, output=lines)


def output_filter(node):
    return rules(node.lab, node.ns, "inet", output=["meta l4proto tcp ct state untracked drop"])


def small_mtu(node):
    return changed(node.ns, "link set eth0 mtu 1400", "link set eth0 mtu 1500")


def small_switch_port(node):
    return switch(node.lab, *(f"{side} {node.name} meta length > 1400 drop" for side in ("iifname", "oifname")))


def black_hole_to_clients(node):
    return switch(node.lab, *(f"iifname {node.name} {one.format('daddr')} meta length > 1400 drop" for one in CLIENTS))


def lossy_cable(node):
    return switch(node.lab, *(f"{side} {node.name} numgen random mod 5 0 drop" for side in ("iifname", "oifname")))


@contextlib.contextmanager
def frozen(node):
    node.generations[-1].send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        node.generations[-1].send_signal(signal.SIGCONT)


def short_pauses(node, period=0.2):
    def cycle():
        with frozen(node):
            time.sleep(0.9 * period)
        time.sleep(0.1 * period)

    return repeating(cycle, int(600 / period))


def long_pauses(node):
    return short_pauses(node, 1)


@contextlib.contextmanager
def busy_neighbors(node):
    """The node has a low priority on a CPU that three programs keep busy.

    The lowest one leaves it 0.5% of the CPU, with which a sanitizer build cannot even send its heartbeats.
    """
    def schedule(cpus, niceness):
        for thread in map(int, os.listdir(f"/proc/{pid}/task")):
            os.sched_setaffinity(thread, cpus)
            os.setpriority(os.PRIO_PROCESS, thread, niceness)
        with contextlib.suppress(FileNotFoundError), open(f"/proc/{pid}/autogroup", "w", encoding="ascii") as file:
            file.write(str(niceness))

    pid, allowed = node.generations[-1].pid, os.sched_getaffinity(0)
    command = ["taskset", "-c", str(max(allowed)), "timeout", "120", "sh", "-c", "while :; do :; done"]
    with contextlib.ExitStack() as stack:
        for _ in range(3):
            stack.callback(stack.enter_context(subprocess.Popen(command, start_new_session=True)).terminate)
        schedule({max(allowed)}, 10 if is_sanitized(node) else 19)
        stack.callback(schedule, allowed, 0)
        yield


def lossy_clients(node):
    return switch(node.lab, *(f"{side} cl numgen random mod 5 0 drop" for side in ("iifname", "oifname")))


@contextlib.contextmanager
def syn_flood(node):
    """Sends 1,000 SYNs a second from unused addresses of the lab."""
    def send():
        for _ in range(50):
            ends = socket.inet_aton(f"10.77.0.{random.randrange(128, 192)}") + socket.inet_aton(VIP)
            head = struct.pack("!HHIIBBH", random.randrange(1024, 60000), 443, 1, 0, 0x50, 2, 1000)
            checksum = -(sum(struct.unpack("!12H", ends + head)) + 26) % 0xffff
            raw.sendto(bytes([0x45, 0, 0, 0, 0, 0, 0, 0, 64, 6, 0, 0]) + ends + head + struct.pack("!HH", checksum, 0),
                       (VIP, 0))
        time.sleep(0.05)

    with named_network(f"{node.lab.prefix}-cl"):
        raw = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW)
    with raw, repeating(send, 6000):
        yield


@contextlib.contextmanager
def full_link(node):
    """All ports carry 10 Mbit/s, and the client sends 15 to a closed UDP port of the address."""
    def send():
        for _ in range(13):
            sender.sendto(bytes(1400), (VIP, 9))
        time.sleep(0.01)

    def shape(verb, *settings):
        for one in fleet.nodes:
            fleet.run(f"{fleet.prefix}-br", ["tc", "qdisc", verb, "dev", one.name, "root", *settings])

    fleet = node.lab
    shape("add", "tbf", "rate", "10mbit", "burst", "32k", "latency", "300ms")
    with named_network(f"{fleet.prefix}-cl"):
        sender = socket.socket(type=socket.SOCK_DGRAM)
    with sender, repeating(send, 30000):
        yield
    shape("del")


def no_gossip(node):
    return switch(node.lab, "meta l4proto { tcp, udp } th dport { 7946, 7947 } drop")
