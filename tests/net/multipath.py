"""A fleet with the addresses of docs/guides/multipath.md, behind a Linux router that hashes by ports.

The origin's namespace is the router, and runs BIRD. The client reaches it over a link of its own, and uses its port
of the bridge only to watch ARP. Node N also has 192.0.2.N+10 and 2001:db8::N+10, as deploy/examples expects.
"""

import shutil
import subprocess
from pathlib import Path

import yaml

from net.fleet import Machine
from net.lab import TOP, ip
from net.routed import ADDRESSES, FOUR, SIX, bird, gateways, on_loopback
from net.shared import SharedFleet
from net.tier import apply
from support.wait import until

PAGE = Path(TOP, "docs/guides/multipath.md")
EXAMPLES = Path(TOP, "deploy/examples")
PREFIXES = {FOUR: "192.0.2.", SIX: "2001:db8::"}


class Speaker(Machine):
    """Its routing daemon runs while the machine has power."""

    def __init__(self, lab, number):
        super().__init__(lab, number)
        self.hops = {address: f"{prefix}{number + 10}" for address, prefix in PREFIXES.items()}
        self.daemons = []

    def link(self, up):
        super().link(up)
        if not up:
            self.stop_daemon()
        elif self.lab.daemon == "bird" and not self.daemons:
            self.daemons = [bird(self.lab, self.ns, self.name, EXAMPLES / "bird.conf")]
        elif self.lab.daemon == "frr" and not self.daemons:
            self._start_frr()

    def stop_daemon(self):
        while self.daemons:
            self.daemons[-1].kill()
            self.daemons.pop().wait()

    def _start_frr(self):
        run = Path(self.folder, "run")
        shutil.rmtree(run, ignore_errors=True)
        (run / "frr").mkdir(parents=True)
        shutil.chown(run / "frr", "frr", "frr")
        (run / "vtysh.conf").touch()
        (run / "frr.conf").write_text((EXAMPLES / "frr.conf").read_text().replace("192.0.2.11", self.hops[FOUR]))
        private = ["unshare", "-m", "sh", "-ec",
                   'for to in /var/tmp /etc/frr /run; do mount -n --bind "$0" $to; done; exec "$@"', run]
        for name in ("zebra", "bfdd", "bgpd"):
            command = [*private, f"/usr/lib/frr/{name}", "-P", "0"]
            self.daemons.append(self.lab.spawn(self.ns, command, stdout=subprocess.DEVNULL))
            until((run / f"frr/{name}.vty").exists, f"{name} starts")
        self.lab.run(self.ns, [*private, "vtysh", "--boot"])


class MultipathFleet(SharedFleet):
    """`daemon` is "bird", "frr", or None for static routes."""

    vip = FOUR
    machine = Speaker

    def __init__(self, binaries, daemon="bird", bfd_ms=200):
        self.daemon = daemon
        self.bfd_ms = bfd_ms
        super().__init__(binaries)

    def _space(self, name):
        super()._space(name)
        self.run(f"{self.prefix}-{name}", ["sysctl", "net.ipv6.conf.default.accept_dad=0"])

    def _make(self, count):
        super()._make(count)
        self.router, client = f"{self.prefix}-or", f"{self.prefix}-cl"
        # Policy 1 would use the hash of the client's socket, which a veth pair preserves.
        settings = ("conf.all.forwarding=1", "fib_multipath_hash_fields=0x37", "fib_multipath_hash_policy=3")
        self.run(self.router, ["sysctl", *(f"net.ipv{family}.{one}" for family in "46" for one in settings)])
        ip(self.router, f"link add far type veth peer name far netns {client}",
           "address add 192.0.2.1/24 dev eth0", "address add 2001:db8::1/64 dev eth0")
        for host, space in enumerate((self.router, client), 1):
            ip(space, f"address add 10.77.100.{host}/24 dev far", f"address add fd77:100::{host}/64 dev far",
               "link set far up")
        ip(client, "route add default via 10.77.100.1", "route add default via fd77:100::1")
        if self.daemon:
            bird(self, self.router, "router", self._configure_router())
            until(Path(self.folder, "bird-router.sock").exists, "the router starts")

    def _configure_router(self):
        lines = ["router id 192.0.2.1;", "log stderr all;", "protocol device {}",
                 f'protocol bfd {{ interface "*" {{ interval {self.bfd_ms} ms; multiplier 3; }}; }}']
        for family, address in (("ipv4", FOUR), ("ipv6", SIX)):
            lines.append(f"protocol kernel {{ merge paths on; {family} {{ export all; }}; }}")
            lines += [f"protocol bgp {node.name}_{family} {{ local {PREFIXES[address]}1 as 65000; "
                      f"neighbor {node.hops[address]} as 65010; bfd on; passive on; error wait time 1, 2; "
                      f"{family} {{ import all; export none; }}; }}" for node in self.machines]
        path = Path(self.folder, "router.conf")
        path.write_text("\n".join(lines))
        return path

    def logs(self):
        return "\n".join(f"== {node.name}: {on_loopback(node)} on lo, {node.status()}\n"
                         f"{Path(node.log_path).read_text()[-12000:]}" for node in self.machines if node.process)

    def birdc(self, command):
        return self.run(self.router, ["birdc", "-s", f"{self.folder}/bird-router.sock", command])

    def provide(self):
        node = super().provide()
        ip(node.ns, f"address add {node.hops[FOUR]}/24 dev eth0", f"address add {node.hops[SIX]}/64 dev eth0",
           "route add default via fd77::fe")
        self.run(node.ns, ["sysctl", "net.ipv4.conf.all.rp_filter=1"])
        if self.daemon:
            self._configure_router()
            self.birdc("configure")
        return node

    def start_routers(self, addresses=True):
        super().start_routers(addresses=False)
        if addresses:
            self.set_mode("Shared")

    def set_mode(self, mode, **spec):
        documents = yaml.safe_load_all(PAGE.read_text().split("```")[1].removeprefix("yaml"))
        spec |= {} if mode == "Shared" else {"mode": mode, "multipath": False}
        return apply(self.nodes[0], *({**one, "metadata": {"name": name}, "spec": one["spec"] | spec}
                                      for name, one in zip(ADDRESSES, documents)))

    def settle(self):
        if len(self.nodes) > 1:
            super().settle()

    def open_tunnels(self, count, address=None):
        """Without an address, half of them use each IP family."""
        if address:
            return super().open_tunnels(count, address)
        return self.open_tunnels(count - count // 2, FOUR) + self.open_tunnels(count // 2, SIX)

    def route_to(self, nodes):
        for address in PREFIXES:
            hops = " ".join(f"nexthop via {node.hops[address]}" for node in nodes)
            ip(self.router, f"route replace {address} {hops}")

    def await_routes(self, nodes, addresses=(FOUR, SIX)):
        """The router uses exactly these nodes, and BFD watches them."""
        def is_done():
            watched = {line.split()[0] for line in self.birdc("show bfd sessions").splitlines() if " Up " in line}
            for address in addresses:
                used = gateways(self.router, address)
                assert used == {node.hops[address] for node in nodes} and used <= watched, (used, watched)
            return True

        until(is_done, f"the router uses {[node.name for node in nodes]}", 30)
