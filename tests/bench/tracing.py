#!/usr/bin/python3
"""The cost of tracing: the CPU time of the whole node per request, with tracing off, at 1% and at 100%.

    tests/bench/tracing.py                   # alternating rounds; about two minutes
    tests/bench/tracing.py --instructions    # user-space instructions under callgrind instead
"""

import argparse
import contextlib
import os
import random
import re
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any, Iterator, Optional

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

import load  # noqa: E402
import machine  # noqa: E402
from origin import Origin, make_files  # noqa: E402
from routers import Plan, Skein  # noqa: E402
from support import gauge  # noqa: E402
from support.otlp import Collector  # noqa: E402
from support.proxy_driver import dial  # noqa: E402
from support.wait import until  # noqa: E402

PERCENTS = (None, 1, 100)
CONNECTIONS, HOSTS, WARM_UP_SECONDS = 64, 100, 0.2
COUNTED_ROUNDS = 300


@contextlib.contextmanager
def start(folder: str, under_callgrind: bool) -> Iterator[Any]:
    origin = Origin(folder, "origin", make_files(folder))
    router = Skein(Plan(folder, [(load.host(number), [origin.address]) for number in range(HOSTS)]))
    if under_callgrind:
        script = Path(folder) / "callgrind"
        script.write_text(f'#!/bin/sh\nexport SKEIN_CONFINEMENT_WRITE_PATHS={folder}\n'
                          f'exec valgrind -q --tool=callgrind --callgrind-out-file={folder}/counts '
                          f'{router.node.program} "$@"\n')
        script.chmod(0o755)
        router.node.program = str(script)
    try:
        yield router.start()
    finally:
        router.stop()
        origin.stop()


def configure(router: Any, url: str, percent: Optional[int]) -> None:
    tracing = {} if percent is None else {"tracing": {"url": url, "percent": percent}}
    router.api.apply(router.settings(**tracing))


def flush(router: Any, url: str) -> None:
    """Turns tracing off, so that the cost of the last batch counts, and waits for the exporter's thread to end."""
    def has_stopped() -> bool:
        with contextlib.suppress(OSError):  # a thread may end meanwhile
            names = Path(f"/proc/{router.process.pid}/task").glob("*/comm")
            return all(name.read_text() != "skein-spans\n" for name in names)
        return False

    configure(router, url, None)
    until(has_stopped, "the exporter has stopped", 60, 0.002)


def time_round(router: Any, wrk: Any, url: str, percent: Optional[int]) -> dict[str, float]:
    """The exporter has started and has a backlog when the measured second begins, so that second has an export."""
    configure(router, url, percent)
    wrk.run(router.ports["plain"], CONNECTIONS, WARM_UP_SECONDS)
    before = machine.cpu_ns([router.process.pid])
    result = wrk.run(router.ports["plain"], CONNECTIONS, 1)
    used = machine.cpu_ns([router.process.pid]) - before
    flush(router, url)
    assert result["errors"] == 0, result
    return {**result, "cpu": used / result["requests"] / 1000}


def interval(ratios: list[float]) -> str:
    """The median, and its 95% interval by resampling."""
    medians = sorted(statistics.median(random.choices(ratios, k=len(ratios))) for _ in range(1000))
    return f"{statistics.median(ratios):.3f} ({medians[25]:.3f} to {medians[974]:.3f})"


def measure_time(router: Any, folder: str, url: str, rounds: int) -> None:
    wrk = load.Wrk(folder, hosts=HOSTS)
    time_round(router, wrk, url, 100)
    results: dict[Optional[int], list[dict[str, float]]] = {percent: [] for percent in PERCENTS}
    for number in range(rounds):
        for percent in (*PERCENTS[number % 3:], *PERCENTS[:number % 3]):
            results[percent].append(time_round(router, wrk, url, percent))
    for percent, own in results.items():
        cpu, rate, p50, p99 = (statistics.median(one[key] for one in own) for key in ("cpu", "rate", "p50", "p99"))
        ratios = [one["cpu"] / off["cpu"] for one, off in zip(own, results[None])]
        print(f"{percent or 'off':>3}: CPU {cpu:.1f} us, ratio {interval(ratios)}; {rate:.0f} requests/s; "
              f"p50 {p50 / 1000:.2f} ms, p99 {p99 / 1000:.2f} ms")


def count_instructions(router: Any, folder: str, url: str) -> None:
    request = gauge.REQUEST.replace(b"/1k.html", b"/1k").replace(b"a.test", load.host(0).encode())
    wires = [dial(router.ports["plain"], 60) for _ in range(CONNECTIONS)]

    def count(percent: Optional[int], rounds: int) -> int:
        configure(router, url, percent)
        for _ in range(rounds):
            with gauge.paused(router.process):
                for wire in wires:
                    wire.send(request)
            for wire in wires:
                wire.until(b"\r\n\r\n")
                wire.exactly(1024)
        flush(router, url)
        subprocess.run(["callgrind_control", "-d", str(router.process.pid)], check=True, capture_output=True)
        newest = max(Path(folder).glob("counts.*"), key=lambda path: int(path.suffix[1:]))
        return int(re.findall(r"^(?:summary|totals): (\d+)", newest.read_text(), re.M)[0])

    count(100, 10)
    for percent in PERCENTS:
        few, many = count(percent, 20), count(percent, 20 + COUNTED_ROUNDS)
        print(f"{percent or 'off':>3}: {(many - few) / COUNTED_ROUNDS / CONNECTIONS:.0f} instructions per request")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=30)
    parser.add_argument("--instructions", action="store_true")
    options = parser.parse_args()
    os.sched_setaffinity(0, machine.REST_CPUS)  # the collector runs in this process
    collector = Collector(decodes=False)
    with tempfile.TemporaryDirectory() as folder, start(folder, options.instructions) as router:
        if options.instructions:
            count_instructions(router, folder, collector.url)
        else:
            measure_time(router, folder, collector.url, options.rounds)
        for name, value in router.api.metrics().items():
            if name.startswith("skein_tracing_spans"):
                print(f"{name} {value:.0f}")
    collector.close()


if __name__ == "__main__":
    main()
