"""Labs in which a router, and not ARP, brings the clients to an address.

RouterLab is the bridge of lab.py, with the origin's namespace as a router that runs BIRD.
CloudLab gives each node a subnet of its own, behind a fabric whose routes an HTTP API changes.
In both, the client is behind the router and the addresses belong to no subnet.
"""

import contextlib
import http.client
import http.server
import json
import os
import pathlib
import re
import select
import socket
import struct
import subprocess
import threading
import time

from net.lab import HOST, TOP, Lab, ip
from support.netns import named_network
from support.wait import until

FOUR = "203.0.113.10"
SIX = "2001:db8:a::10"
ADDRESSES = {"four": FOUR, "six": SIX}


def put(node, name, spec, expect=(200, 201)):
    document = {"kind": "VirtualAddress", "metadata": {"name": name}, "spec": spec}
    code, body = node.call("PUT", f"/v1/virtualaddresses/{name}", document)
    assert code in expect, body
    return body


def status(node, name="four"):
    code, body = node.call("GET", f"/v1/virtualaddresses/{name}")
    assert code == 200
    return body.get("status", {})


def metric(node, name):
    """The sum of the series whose names begin like this."""
    text = node.call("GET", "/metrics")[1].decode()
    return sum(float(line.split()[-1]) for line in text.splitlines() if line.startswith(name))


def show(space, *words):
    return json.loads(subprocess.check_output(["ip", "-j", "-n", space, *words]))


def gateways(space, address):
    routes = show(space, "-6" if ":" in address else "-4", "route", "show", address)
    return {hop["gateway"] for route in routes for hop in route.get("nexthops", [route])}


def bird(lab, space, name, config):
    with open(f"{lab.folder}/bird-{name}.log", "ab") as log:
        return lab.spawn(space, ["bird", "-f", "-c", config, "-s", f"{lab.folder}/bird-{name}.sock"],
                         stdout=log, stderr=log)


def on_loopback(node):
    return {one["local"] for one in show(node.ns, "address", "show", "dev", "lo")[0]["addr_info"]} & {FOUR, SIX}


def local_routes(node):
    return {route["dst"] for family in ("-4", "-6")
            for route in show(node.ns, family, "route", "show", "table", "local", "proto", "83")}


def arp_settings(node):
    paths = [f"/proc/sys/net/ipv4/conf/eth0/arp_{name}" for name in ("ignore", "announce")]
    return node.lab.run(node.ns, ["cat", *paths]).split()


def is_running(pid):
    try:
        return pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


class Watch:
    """The events of /v1/watch on one node."""

    def __init__(self, node):
        self._path = pathlib.Path(node.lab.folder, f"watch-{node.name}")
        node.lab.spawn(node.ns, ["curl", "-sN", "--noproxy", "*", "--unix-socket", node.socket, "-o", str(self._path),
                                 "http://localhost/v1/watch?kind=virtualaddresses"])
        until(self._path.read_text, "the watch is open")

    def moves(self, name="four"):
        events = [json.loads(line) for line in self._path.read_text().split("\n")[:-1]]
        assert {event["type"] for event in events} <= {"start", "changed", "deleted", "heartbeat"}
        return [event["object"].get("status", {}) for event in events
                if event.get("moved") and event["object"]["metadata"]["name"] == name]


class _BehindRouter(Lab):
    router = ""

    def __init__(self, binaries, count=3, unprivileged=True):
        self.flags = []  # these two apply to the nodes that start from now on
        self.program = None
        super().__init__(binaries, count=count, unprivileged=unprivileged)

    def skeind(self):
        command = super().skeind()
        return [*command[:-1], self.program or command[-1]]

    def spawn(self, space, command, **options):
        return super().spawn(space, [*command, *self.flags] if "--node.name" in command else command, **options)

    def _attach(self, name, number, host=2):
        """Gives the namespace a subnet of its own, with the router as host 1."""
        space = f"{self.prefix}-{name}"
        ip(self.router, f"link add {name} type veth peer name eth0 netns {space}",
           f"address add 10.77.{number}.1/24 dev {name}", f"address add fd77:{number}::1/64 dev {name} nodad",
           f"link set {name} up")
        ip(space, f"address add 10.77.{number}.{host}/24 dev eth0", "link set eth0 up",
           f"address add fd77:{number}::{host}/64 dev eth0 nodad",
           f"route add default via 10.77.{number}.1", f"route add default via fd77:{number}::1")

    def _space(self, name):
        super()._space(name)
        self._sysctl(f"{self.prefix}-{name}", "ipv6/conf/default/accept_dad", 0)

    @staticmethod
    def _sysctl(space, name, value):
        with named_network(space):
            pathlib.Path("/proc/sys/net", name).write_text(str(value))

    def _forward(self):
        for name in ("ipv4/ip_forward", "ipv6/conf/all/forwarding", "ipv4/fib_multipath_hash_policy",
                     "ipv6/fib_multipath_hash_policy"):
            self._sysctl(self.router, name, 1)
        self._space("far")
        self._attach("far", 100)

    def use_command(self, script, timeout="30s"):
        """Returns a folder that the script can write to, and gets as its first argument."""
        folder = pathlib.Path(self.folder, "command")
        folder.mkdir()
        folder.chmod(0o777)
        folder.parent.chmod(0o755)
        (folder / "run").write_text(f"#!/bin/sh\n{script}\n")
        (folder / "run").chmod(0o755)
        self.flags = ["--virtualAddresses.command", f"{folder}/run,{folder}",
                      "--virtualAddresses.commandTimeout", timeout]
        return folder

    def connect(self, address, timeout=5.0):
        connection = http.client.HTTPConnection(address, 80, timeout=timeout)
        with named_network(f"{self.prefix}-far"):
            connection.connect()
        return connection

    def serves(self, address, timeout=1.0):
        try:
            with contextlib.closing(self.connect(address, timeout)) as connection:
                connection.request("GET", "/", headers={"Host": HOST})
                return connection.getresponse().read() == b"origin\n"
        except (OSError, http.client.HTTPException):
            return False

    def logs(self):
        return "\n".join(f"== {path.name}\n{path.read_text()[-6000:]}"
                         for path in sorted(pathlib.Path(self.folder).glob("*.log")))


class Clients:
    """One client for each address. Each request has its own connection and fails after `timeout`."""

    def __init__(self, lab, timeout=2.0):
        self.done = dict.fromkeys(ADDRESSES.values(), 0)
        self.failed = 0
        self._stop = threading.Event()
        self._threads = [threading.Thread(target=self._run, args=(lab, address, timeout)) for address in self.done]

    def _run(self, lab, address, timeout):
        while not self._stop.wait(0.005):
            if lab.serves(address, timeout):
                self.done[address] += 1
            else:
                self.failed += 1

    def progress(self, count=30):
        before = dict(self.done)

        def has_progressed():
            assert min(self.done[address] - before[address] for address in before) >= count, (self.done, self.failed)
            return True

        until(has_progressed, "clients are served", 25)

    def __enter__(self):
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self._stop.set()
        for thread in self._threads:
            thread.join()


class RouterLab(_BehindRouter):
    """The nodes also have 192.0.2.11.. and 2001:db8::11.., as deploy/examples/bird.conf expects."""

    def _make(self, count):
        super()._make(count)
        self.router = f"{self.prefix}-or"
        self._forward()
        ip(self.router, "address add 192.0.2.1/24 dev eth0", "address add 2001:db8::1/64 dev eth0 nodad")
        for node in self.nodes:
            ip(node.ns, f"address add 192.0.2.1{node.number}/24 dev eth0", "route add default via fd77::fe",
               f"address add 2001:db8::1{node.number}/64 dev eth0 nodad")

    def route_to(self, node):
        ip(self.router, f"route replace {FOUR} via {node.address}", f"route replace {SIX} via fd77::{node.number}")

    def start_node_bird(self, node):
        return bird(self, node.ns, node.name, f"{TOP}/deploy/examples/bird.conf")

    def start_router_bird(self):
        lines = ["router id 192.0.2.1;", "log stderr all;", "protocol device {}",
                 'protocol bfd { interface "*" { interval 200 ms; multiplier 3; }; }']
        for family, prefix in (("ipv4", "192.0.2.1"), ("ipv6", "2001:db8::1")):
            lines.append(f"protocol kernel {{ merge paths on; {family} {{ export all; }}; }}")
            lines += [f"protocol bgp {{ local {prefix} as 65000; neighbor {prefix}{node.number} as 65010; bfd on; "
                      f"passive on; error wait time 1, 2; {family} {{ import all; export none; }}; }}"
                      for node in self.nodes]
        pathlib.Path(self.folder, "router.conf").write_text("\n".join(lines))
        bird(self, self.router, "router", f"{self.folder}/router.conf")

    def next_hops(self, address):
        """The names of the nodes to which the router's kernel sends the address."""
        return {f"n{gateway[-1]}" for gateway in gateways(self.router, address)}

    def wait_next_hops(self, *nodes, timeout=30):
        """Returns the seconds that it took."""
        started = time.monotonic()
        names = {node.name for node in nodes}
        until(lambda: self.next_hops(FOUR) == self.next_hops(SIX) == names, f"the router uses {names}", timeout, 0.005)
        return time.monotonic() - started


class _CloudApi(http.server.BaseHTTPRequestHandler):
    """POST /EVENT/ADDRESS/NODE/TERM. A gain routes the address to the node, whatever its term."""

    def do_POST(self):
        lab = self.server.lab
        _, event, address, name, term = self.path.split("/")
        lab.attempts.append((event, address, name, int(term)))
        lab.gate.wait()
        if name in lab.refused:
            self.send_error(503)
            return
        if event == "gain":
            ip(lab.router, f"route replace {address} via " + (f"fd77:{name[1]}::2" if ":" in address
                                                              else f"10.77.{name[1]}.2"))
            lab.assigned[address] = name
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_):
        pass


def _answer_arp(frame, mac):
    if frame[12:14] != b"\x08\x06" or frame[20:22] != b"\0\1":
        return None
    return frame[6:12] + mac + frame[12:20] + b"\0\2" + mac + frame[38:42] + frame[22:32]


def _answer_solicitation(frame, mac):
    if frame[12:14] != b"\x86\xdd" or frame[20] != 58 or frame[54] != 135 or not any(frame[22:38]):
        return None
    target = frame[62:78]
    body = b"\x88\0\0\0\xe0\0\0\0" + target + b"\2\1" + mac
    total = sum(struct.unpack("!32H", target + frame[22:38] + body)) + len(body) + 58
    body = body[:2] + struct.pack("!H", 0xffff - total % 0xffff) + body[4:]
    return frame[6:12] + mac + b"\x86\xdd\x60\0\0\0\0\x20\x3a\xff" + target + frame[22:38] + body


class CloudLab(_BehindRouter):
    """No broadcast passes between nodes, and the fabric answers every ARP request and solicitation."""

    SCRIPT = 'exec curl -fsS --noproxy "*" -X POST "http://10.77.0.1:8080/$2/$4/$SKEIN_VIP_NODE/$5"'

    def __init__(self, binaries, count=3):
        self.assigned = {}
        self.attempts = []
        self.refused = set()  # names of nodes
        self.gate = threading.Event()  # the API responds while it is set
        self.gate.set()
        self.answers = 0
        self._closing = threading.Event()
        self._api = None
        super().__init__(binaries, count)

    def _wire(self, name, number):
        self.router = f"{self.prefix}-br"
        if name == "or":
            self._attach(name, 0, host=254)
        elif name != "cl":
            self._attach(name, number)
            ip(f"{self.prefix}-{name}", "route del default", "route add 10.77.0.254 dev eth0")  # for Lab._make

    def _make(self, count):
        super()._make(count)
        self._forward()
        for node in self.nodes:
            node.address = f"10.77.{node.number}.2"
            ip(node.ns, f"route replace default via 10.77.{node.number}.1", "route del 10.77.0.254")
            ip(self.router, f"link set {node.name} allmulticast on")
        with named_network(self.router):
            wire = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
            self._api = http.server.ThreadingHTTPServer(("10.77.0.1", 8080), _CloudApi, bind_and_activate=False)
            self._api.socket.bind(self._api.server_address)  # server_bind would look up a name
        self._api.server_activate()
        self._api.lab = self
        macs = {link["ifname"]: bytes.fromhex(link["address"].replace(":", "")) for link in show(self.router, "link")
                if re.fullmatch(r"n\d", link["ifname"])}
        threading.Thread(target=self._api.serve_forever, args=(0.05,), daemon=True).start()
        threading.Thread(target=self._fabric, args=(wire, macs), daemon=True).start()

    def _fabric(self, wire, macs):
        with wire, named_network(self.router):
            while not self._closing.is_set():
                if not select.select([wire], [], [], 0.1)[0]:
                    continue
                frame, (name, _, kind, *_) = wire.recvfrom(200)
                if name in macs and kind != socket.PACKET_OUTGOING:
                    frame = frame.ljust(80, b"\0")
                    answer = _answer_arp(frame, macs[name]) or _answer_solicitation(frame, macs[name])
                    if answer is not None:
                        self.answers += 1
                        with contextlib.suppress(OSError):  # the link may be down
                            wire.sendto(answer, (name, 0))

    def close(self):
        self._closing.set()
        self.gate.set()
        if self._api is not None:
            self._api.shutdown()
            self._api.server_close()
        super().close()


def skeinctl(node, *words):
    command = [os.path.join(node.lab.bin, "skeinctl"), *words]
    return subprocess.run(command, env={**os.environ, "SKEIN_SERVER": f"unix://{node.socket}"}, capture_output=True,
                          text=True, timeout=60, check=False)


@contextlib.contextmanager
def running(lab):
    """Closes the lab, and prints its logs if the block fails."""
    try:
        yield lab
    except BaseException:
        print(lab.logs())
        raise
    finally:
        lab.close()
