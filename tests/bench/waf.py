#!/usr/bin/python3
"""Measures CPU time and latency per request: skeind with skein-waf, beside nginx with ModSecurity and the same rules.

Each client sends harmless requests one after the other. Rounds are short and alternate between the two.
"""

import argparse
import contextlib
import http.client
import json
import os
import statistics
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))

from support.origin import Nginx  # noqa: E402
from support.process_tree import descendants  # noqa: E402
from support.waf_program import HEADERS, ModSecurityNginx, protected_node  # noqa: E402

WORDS = "some ordinary words here"
# Name, body, requests per client and round, and clients.
CELLS = [("GET", None, 50, 1),
         ("GET, 8 clients", None, 25, 8),
         ("1 kB of JSON, 25 fields", json.dumps({f"field{n}": WORDS for n in range(25)}), 20, 1),
         ("36 kB of JSON, 900 fields", json.dumps({f"field{n}": WORDS for n in range(900)}), 2, 1),
         ("120 kB of JSON, 1 field", json.dumps({"text": f"{WORDS} " * 4800}), 1, 1)]


def cpu_ms(pids):
    return sum(int((task / "schedstat").read_text().split()[0])
               for pid in pids for one in (pid, *descendants(pid))
               for task in Path(f"/proc/{one}/task").iterdir()) / 1e6


def run_client(port, body, count):
    """Returns the latencies in milliseconds."""
    headers = {**HEADERS, **({"Content-Type": "application/json"} if body else {})}
    latencies = []
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port)) as connection:
        for _ in range(count):
            start = time.perf_counter()
            connection.request("POST" if body else "GET", "/shop?item=12", body and body.encode(), headers)
            response = connection.getresponse()
            response.read()
            latencies.append((time.perf_counter() - start) * 1e3)
            assert response.status == (405 if body else 200), response.status  # the origin has only static files
    return latencies


def run_round(port, pids, body, count, clients):
    """Returns the CPU time per request and the median latency, in milliseconds."""
    before = cpu_ms(pids)
    with ThreadPoolExecutor(clients) as pool:
        latencies = sum(pool.map(lambda _: run_client(port, body, count), range(clients)), [])
    return (cpu_ms(pids) - before) / len(latencies), statistics.median(latencies)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=21)
    args = parser.parse_args()
    with contextlib.ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory())
        origin = stack.enter_context(contextlib.closing(Nginx(folder, "origin")))
        nginx = stack.enter_context(ModSecurityNginx(folder, origin.address, log_level="error"))
        node, waf = stack.enter_context(protected_node(folder, origin.address))
        sides = [(node.http_port, [node.process.pid, waf.process.pid]), (nginx.port, [nginx.process.pid])]
        print("| Request | CPU, Skein | CPU, nginx | Ratio (quartiles) | Latency, Skein | Latency, nginx |")
        for name, *load in CELLS:
            rounds = []
            for number in range(args.rounds + 1):
                results = {side: run_round(*sides[side], *load) for side in (number % 2, 1 - number % 2)}
                rounds.append((results[0][0], results[1][0], results[0][1], results[1][1]))
            del rounds[0]  # warms up
            ours, theirs, our_latency, their_latency = map(statistics.median, zip(*rounds))
            low, ratio, high = statistics.quantiles(one[0] / one[1] for one in rounds)
            print(f"| {name} | {ours:.2f} ms | {theirs:.2f} ms | {ratio:.2f} ({low:.2f} to {high:.2f}) "
                  f"| {our_latency:.2f} ms | {their_latency:.2f} ms |", flush=True)


if __name__ == "__main__":
    main()
