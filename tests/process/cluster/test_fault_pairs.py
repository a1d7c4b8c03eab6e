"""Eight nodes under random pairs of faults and a hostile tenant: another tenant is served again within 10 s.

The tenant `shop` is reached through a virtual address, and through every node that says that it is ready. The tenant
`bank` has a Refuse Shard of two nodes. SKEIN_CHAOS_SEEDS ("7" or "100-120") replays seeds.
"""

import contextlib
import itertools
import os
import random
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from net.lab import VIP
from net.tier import ORIGIN, TierLab, dead_port, firewall, missed_write, readiness, restart_without_dns
from support.api import backend, route
from support.cluster import BIN
from support.crashes import LIBRARY
from support.future import cluster_wide
from support.threads import frozen_thread, frozen_worker
from support.wait import until

pytestmark = [pytest.mark.long, pytest.mark.timing, pytest.mark.alone]
HOSTS = [f"shop{i}.test" for i in range(8)]
OUTAGE_MAX = 10
FAULT_SECONDS = 18  # a node counts as behind only after 10 s


def seeds():
    first, _, last = os.environ.get("SKEIN_CHAOS_SEEDS", "1-4").partition("-")
    return range(int(first), int(last or first) + 1)


class Faults:
    """Each method takes the victim and a node that has no fault, and returns a context manager."""

    NAMES = ("worker", "worker_everywhere", "control", "port", "firewall", "dns", "shard_behind", "bad_object")

    def __init__(self, lab):
        self.lab = lab

    def worker(self, node, _):
        return frozen_worker(node)

    @contextlib.contextmanager
    def worker_everywhere(self, *_):
        with contextlib.ExitStack() as stack:
            for node in self.lab.nodes:
                stack.enter_context(frozen_worker(node))
            yield

    def control(self, node, _):
        return frozen_thread(node.process.pid)

    def port(self, node, _):
        return dead_port(node)

    def firewall(self, node, _):
        return firewall(node)

    def dns(self, node, _):
        return restart_without_dns(node)

    def shard_behind(self, _, writer):
        return missed_write(self.lab.nodes[6:], writer)

    @contextlib.contextmanager
    def bad_object(self, node, _):
        """The pattern compiler aborts, and a supervisor restarts the node."""
        name = f"bad{os.urandom(4).hex()}"
        bad = route(name, f"{name}.test", "web", namespace=name, path="/FATAL-abort.*", pathType="Regex")
        node.call("POST", "/v1/apply", [bad])
        assert node.reap() == -signal.SIGABRT
        node.start()
        yield


class HostileTenant(threading.Thread):
    """Uses expensive patterns and silent endpoints, with its own token."""

    def __init__(self, lab):
        super().__init__(daemon=True)
        self.lab, self.stop, self.rounds = lab, threading.Event(), 0
        code, body = lab.nodes[0].call("POST", "/v1/tokens?ack=all",
                                       {"metadata": {"name": "evil"}, "spec": {"role": "Editor", "namespace": "evil"}})
        assert code == 201, body
        self.token = body["secret"]
        lab.run(f"{lab.prefix}-or", ["nft", "add table ip t; add chain ip t c { type filter hook input priority 0; };"
                                            "add rule ip t c tcp dport 20000-20599 drop"])
        check = {"type": "Http", "path": "/", "interval": "10m", "timeout": "10m"}
        silent = backend("web", *(f"{ORIGIN}:{20000 + i}" for i in range(600)), namespace="evil", healthCheck=check)
        code, body = self.apply(lab.nodes[0], silent, *self.routes("slow", 20, "/(a|aa)+(a|aa)+[b-z]"))
        assert code == 200, body

    @staticmethod
    def routes(name, count, pattern):
        return [route(f"{name}{i}", f"{name}.test", "web", namespace="evil", path=f"{pattern}x{{0,{i + 1}}}",
                      pathType="Regex") for i in range(count)]

    def apply(self, node, *objects):
        return node.call("POST", "/v1/apply", list(objects), token=self.token)

    def run(self):
        for node in itertools.cycle(self.lab.nodes):
            if self.stop.wait(0.5):
                return
            self.apply(node, *self.routes("large", 160, "/(a*)(?1){20000}"))
            for _ in range(20):
                self.lab.get(VIP, "slow.test", "/" + "a" * 2000, timeout=0.05)
            self.rounds += 1


def failures(lab, pool):
    """Describes each way in which a tenant is not served now."""
    states = pool.map(readiness, lab.nodes)
    ready = [node for node, state in zip(lab.nodes, states) if state.startswith("200")]
    bank = [node for node in ready if node.number > 6]
    requests = [(address, host) for address in [VIP] + [node.public for node in ready] for host in HOSTS]
    requests += [(node.public, "bank.test") for node in bank]
    codes = pool.map(lambda request: lab.get(*request, timeout=1.5), requests)
    found = [f"{request}: {code}" for request, code in zip(requests, codes) if code != 200]
    return found + ["bank has no ready node"] * (not bank) + ["two holders"] * (len(lab.owners()) > 1)


def last_failure(lab, pool, began):
    """Returns the seconds from the faults to the end of the last round of requests that had a failure."""
    outage = 0
    while time.monotonic() < began + FAULT_SECONDS:
        if found := failures(lab, pool):
            outage = time.monotonic() - began
            assert outage < OUTAGE_MAX, (outage, found, [readiness(node) for node in lab.nodes])
        time.sleep(0.2)
    return outage


@pytest.mark.parametrize("seed", seeds())
def test_a_tenant_is_served_under_pairs_of_faults(seed, show):
    rng = random.Random(seed)
    with contextlib.closing(TierLab(BIN, 8)) as lab, ThreadPoolExecutor(80) as pool:
        lab.environment = [f"LD_PRELOAD={LIBRARY}"]
        bank = route("web", "bank.test", "web", namespace="bank")
        bank["metadata"]["labels"] = {"tier": "bank"}
        lab.start_shop(HOSTS, bank, backend("web", "origin.test:8000", namespace="bank"),
                       cluster_wide("Shard", "bank", routeSelector="tier", nodeSelector="name in (n7,n8)",
                                    mode="Refuse"),
                       cluster_wide("Shard", "rest", routeSelector="!tier", owners=2))
        faults, tenant = Faults(lab), HostileTenant(lab)
        tenant.start()
        names = rng.sample(Faults.NAMES, len(Faults.NAMES))
        try:
            for pair in zip(names[::2], names[1::2]):
                until(lambda: lab.whole() and not failures(lab, pool), "the tier is whole", 60, pause=0.5)
                # One victim holds the address. At most one is in the Refuse Shard, so that the other can serve it.
                holder, = lab.owners()
                other = rng.choice([node for node in lab.nodes[:6 if holder.number > 6 else 8] if node is not holder])
                writer = next(node for node in lab.nodes if node not in (holder, other))
                plan = sorted(zip(pair, (holder, other)), key=lambda step: step[0] == "worker_everywhere")
                text = ", ".join(f"{name} on {node.name}" for name, node in plan)
                print(text)
                with contextlib.ExitStack() as stack:
                    began = time.monotonic()
                    for name, node in plan:
                        stack.enter_context(getattr(faults, name)(node, writer))
                    show(f"seed {seed}: {text}: served after {last_failure(lab, pool, began):.1f} s")
            assert tenant.is_alive() and tenant.rounds > 10
        except BaseException:
            for node in lab.nodes:
                with open(node.log_path, encoding="utf-8") as log:
                    print(*log.readlines()[-30:], sep="")
            raise
        finally:
            tenant.stop.set()
            tenant.join()
