#!/usr/bin/python3
"""Failover by DNS with the default TTL and the profile wan, and HTTP during a flood of queries. Needs root.

    tests/bench/dns_failover.py --runs 3 --only power,site,partition,flood

The clients ask Unbound and BIND for every request, 20 times a second each, and try only the first address.
"""

import argparse
import contextlib
import multiprocessing
import os
import random
import re
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

os.environ["SKEIN_SCALE"] = "1"  # both resolvers
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

import dns.message  # noqa: E402

from support.api import apply  # noqa: E402
from support.internet import ZONE, Clients, await_answer, follow_page, ip, one_site, two_sites, zone  # noqa: E402
from support.wait import until  # noqa: E402


def cut(clients, lost, survivors):
    """Seconds from the power cut until the survivors' answers change, and until the last client is sent there."""
    clients.await_served_by([*lost, *survivors], 120)
    time.sleep(random.uniform(0, 10))  # a random point of the TTL
    began = time.monotonic()
    for machine in lost:
        machine.lose_power()
    await_answer(survivors, survivors, timeout=60)
    detected = time.monotonic() - began
    time.sleep(45)  # the resolvers refresh the name several times, also from a dead name server
    visits = [visit for visit in clients.visits if visit.began > began]
    dead = {machine.address for machine in lost}
    return {"detection, s": detected,
            "last client sent there, s": max([began, *(v.resolved for v in visits if v.address in dead)]) - began,
            "longest lookup, s": max(visit.resolved - visit.began for visit in visits),
            "failed lookups": sum(not visit.address for visit in visits)}


def power(folder):
    with one_site(folder, start=False) as (network, cluster):
        network.serve_application("198.51.100.80")
        follow_page("docs/guides/rented-servers.md", [network], cluster)
        with Clients(network) as clients:
            return cut(clients, cluster.nodes[1:2], cluster.nodes[::2])


def reboot(folder):
    with one_site(folder, start=False) as (network, cluster):
        network.serve_application("198.51.100.80")
        follow_page("docs/guides/rented-servers.md", [network], cluster)
        with Clients(network) as clients:
            for machine in cluster:
                clients.await_served_by(cluster, 120)
                machine.stop()
                machine.block("iifname != lo")
                time.sleep(10)
                machine.block()
                machine.start().wait_ready()
        return {"requests": len(clients.visits), "failed": len(clients.failures()),
                "longest lookup, s": max(visit.resolved - visit.began for visit in clients.visits)}


@contextlib.contextmanager
def sites(folder):
    with two_sites(folder) as (link, networks, cluster):
        for network in networks:
            network.serve_application(f"{network.subnet}.80")
        follow_page("docs/guides/two-sites.md", networks, cluster)
        yield link, networks, cluster


def site(folder):
    with sites(folder) as (_, networks, cluster), Clients(networks[0]) as clients:
        return cut(clients, cluster.nodes[2:], cluster.nodes[:2])


def partition(folder):
    with sites(folder) as (link, networks, cluster), Clients(networks[0]) as clients:
        near = cluster.nodes[:2]
        clients.await_served_by(cluster, 120)
        began = time.monotonic()
        link.configure(round_trip_ms=80, loss=1)
        await_answer(near, near)
        result = {"detection, s": time.monotonic() - began}
        until(lambda: [member["state"] for member in near[0].api.cluster()["members"]].count("dead") == 2, "death", 120)
        result["declared dead by gossip, s"] = time.monotonic() - began
        apply(cluster[2], {"kind": "Namespace", "metadata": {"name": "far"}}, ack=None)
        time.sleep(max(0, began + 60 - time.monotonic()))
        healed = time.monotonic()
        link.configure(round_trip_ms=80)
        await_answer(cluster, cluster, timeout=180)
        cluster.wait_in_step(180)
        own = {machine.address for machine in near}
        return {**result, "agreement after the link returns, s": time.monotonic() - healed,
                "failed requests to the own site": sum(visit.address in own for visit in clients.failures())}


def send_queries(address, port, seconds):
    """From 2,000 networks, as fast as one process can."""
    message = dns.message.make_query(ZONE, "NS").to_wire()
    sockets = [socket.socket(type=socket.SOCK_DGRAM) for _ in range(2000)]
    for index, sock in enumerate(sockets):
        sock.bind((f"100.{64 + index // 256}.{index % 256}.1", 0))
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        for sock in sockets:
            sock.sendto(message, (address, port))


def flood(folder, seconds=4):
    """A flood to a port that nobody reads costs the machine the same, except for the node's own work."""
    with one_site(folder) as (_, cluster):
        node, result = cluster[0], {}
        apply(cluster, zone())
        await_answer(cluster, cluster)
        ip("route add local 100.64.0.0/10 dev lo")
        with node.inside():
            sink = socket.socket(type=socket.SOCK_DGRAM)
        sink.bind((node.address, 54))
        for name, port in random.sample([("port 53", 53), ("an unread port", 54)], 2):
            node.block("udp dport 53 counter accept; udp dport 1", "udp sport 53 counter accept; udp dport 1")
            sender = multiprocessing.Process(target=send_queries, args=(node.address, port, seconds + 0.5))
            sender.start()
            report = subprocess.run(["wrk", "-t1", "-c2", f"-d{seconds}s", "--latency", "-H", "Host: app.example.com",
                                     f"http://{node.address}/"], capture_output=True, text=True, check=True).stdout
            sender.join()
            result[f"requests/s, {name}"] = float(re.search(r"Requests/sec: *([\d.]+)", report)[1])
            for share, number, unit in re.findall(r"(50|99)% +([\d.]+)(\w+)", report):
                result[f"p{share} in ms, {name}"] = float(number) * {"us": 0.001, "ms": 1, "s": 1000}[unit]
            if port == 53:
                with node.inside():
                    rules = subprocess.check_output(["nft", "list", "ruleset"], text=True)
                (queries, received), (_, sent) = re.findall(r"packets (\d+) bytes (\d+)", rules)
                result |= {"queries/s": int(queries) / (seconds + 0.5),
                           "bytes out per byte in": int(sent) / int(received)}
        sink.close()
        return {**result, "suspicions": sum(machine.log().count("suspect") for machine in cluster)}


def main():
    cases = {case.__name__: case for case in (reboot, power, site, partition, flood)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--only", default=",".join(cases))
    args = parser.parse_args()
    for name in args.only.split(","):
        runs = []
        for _ in range(args.runs):
            with tempfile.TemporaryDirectory() as folder:
                runs.append(cases[name](Path(folder)))
        for figure in sorted(runs[0]):
            found = [run[figure] for run in runs]
            print(f"{name}: {figure}: median {statistics.median(found):.2f}, {min(found):.2f} to {max(found):.2f}",
                  flush=True)


if __name__ == "__main__":
    main()
