"""Five sharded nodes serve clients behind a slow link while objects change, and nodes are upgraded and killed.

SKEIN_SOAK_SECONDS sets the length. SKEIN_SEED repeats the choices of a run, though not its timing.
"""

import collections
import contextlib
import functools
import os
import random
import re
import statistics
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from process.combinations.feature_traffic import HOSTS, add_routes, requests_in_flight, run_changes, run_moves
from process.combinations.soak_clients import PROTECTED, IntruderVisit, SoakVisit, run_visits
from process.combinations.soak_history import fill_incidents
from process.combinations.soak_site import SoakSite
from support.feature_site import TCP_CLIENTS
from support.link import slow_link
from support.problems import assert_no_incident
from support.wait import SLOW, until

pytestmark = pytest.mark.soak

SEED = int(os.environ.get("SKEIN_SEED", "1"))
SECONDS = float(os.environ.get("SKEIN_SOAK_SECONDS", "120"))
NODES, WORKERS, USERS, INTRUDERS = 5, 2, 12, 2
MIB = 1 << 20

CACHE = 256 * MIB  # reference/objects.md: the default of Settings.cache.sizeBytes, and the largest size in use here
BUFFERS = WORKERS * 128 * MIB  # reference/protection.md: buffered bodies, waiting checks and mirror copies
WINDOWS = WORKERS * 128 * MIB  # design/memory.md, "Receive windows"
DATABASE = (22 + 2) * MIB  # reference/changes.md and backups.md: the history and the records of deletions
RESERVED_DESCRIPTORS = 256 + 10 * WORKERS  # reference/http.md, "Descriptor budget", at the lowest file limit
BOUNDS = {
    # reference/benchmarks.md: an empty node takes 20 MB, and a cache up to 1.09 times its size.
    "memory": 20e6 + 1.09 * CACHE + BUFFERS + WINDOWS,
    "skein_cache_bytes": CACHE,
    "skein_request_buffer_bytes": BUFFERS,
    # The same budget: two for a client, one for each of its further streams, and a fifth for idle connections.
    "descriptors": RESERVED_DESCRIPTORS + (USERS + INTRUDERS) * (2 + 7) * 5 / 4,
    "processes": 2,  # reference/restarts.md: an old process exits after its last connection, before the next upgrade
    "disk": 2 * DATABASE + 2 * MIB,  # reference/protection.md: the file `reserve` is 2 MiB larger than the database
    "audit log": (2 * 16 + 4) * MIB,  # guides/security.md; it grows with each write until it is rotated
}
# Caches fill during the first minutes, so only a longer run can show a leak.
GROWTH_FROM_S, GROWTH_PARTS = 600, 5
DISK_GROWTH_FROM_S = 1800  # the history of the on-demand certificates takes a quarter of an hour to fill
# The traffic rests after each of these parts. The last rest may find this much more on the heap than the one before.
PARTS, HEAP_ALLOWED = 4, 1.03
FEATURE_PAUSE_S = 5
GROWTH_ALLOWED = {"memory": 1.05, "descriptors": 1.25, "threads": 1, "disk": 1.1, "disk without WAL": 1.1}


@pytest.fixture
def link():
    with slow_link(round_trip_ms=40, rate_bits=100_000_000, loss=0.001, seed=SEED) as made:
        yield made


@contextlib.contextmanager
def recorded(site, check, node=None):
    try:
        yield
    except Exception as error:
        site.journal.fail(check, node.name if node else "cluster", repr(error))


def restart_crashed_nodes(site):
    for node in site:
        if not node.is_running():
            site.journal.fail("crash", node.name, f"ended with {node.process.returncode}\n{node.log_tail()}")
            site.start_node(node, site.others(node))
            node.wait_ready()


def run_faults(site, rng, stop):
    """A node stays down for less or for more than cluster.ownerLoss."""
    while not stop.is_set():
        for is_kill in rng.sample([True, False], 2):
            if stop.wait(rng.uniform(1, 8)):
                return
            restart_crashed_nodes(site)
            node, down_s = rng.choice(site.victims), rng.choice([0, 1, 8])
            with recorded(site, "restart" if is_kill else "upgrade", node):
                if is_kill:
                    site.kill_and_restart(node, functools.partial(stop.wait, down_s))
                else:
                    site.upgrade(node)
                site.wait_members()


def run_samples(site, _, stop, samples):
    journal = site.journal
    while not stop.wait(1):
        for node in site.steady:
            site.owners(node)
        for node in site:
            start, figures = journal.now(), site.usage(node)
            try:
                metrics = node.api.metrics()
                journal.note_adoptions(node.name, start, metrics["skein_adaptive_adopted_total"],
                                       metrics["skein_adaptive_returned_total"])
                figures |= {name: metrics.get(name, 0) for name in BOUNDS if name.startswith("skein_")}
            except Exception as error:
                if not any(fault.node == node.name and start <= fault.end for fault in journal.faults):
                    journal.fail("metrics", node.name, repr(error))
            for name, value in figures.items():
                series = samples[node.name, name]
                if exceeds(site, name, value) and not (series and exceeds(site, name, series[-1][1])):
                    journal.fail("bound", node.name, f"{name} is {value:,.0f}, above {BOUNDS[name]:,.0f}")
                series.append((start, value))
            with contextlib.suppress(FileNotFoundError):
                if node.access_log.stat().st_size > 4 * MIB:
                    node.access_log.unlink()  # as a rotation does


def run_feature(site, rng, stop, feature):
    while not stop.wait(rng.uniform(0, 2 * FEATURE_PAUSE_S)):
        feature.round(rng)
        site.journal.count(type(feature).__name__)


def applies(site, name):
    """A sanitizer replaces the allocator. ASan reports leaks whenever a process exits."""
    return name != "memory" or not site.is_sanitized


def exceeds(site, name, value):
    tracers = name == "processes" and site.is_sanitized  # LeakSanitizer starts a process when an old one exits
    return name in BOUNDS and applies(site, name) and value > BOUNDS[name] + tracers


def check_growth(site, samples, show):
    """Growth is steady if the median of each part of the second half is above that of the part before.

    The size of a restarted node's write-ahead log (WAL) follows the random time since its last start.
    """
    steady = {node.name for node in site.steady}
    names = [name for name in GROWTH_ALLOWED
             if applies(site, name) and SECONDS >= (DISK_GROWTH_FROM_S if "disk" in name else GROWTH_FROM_S)]
    show(f"growth is checked for: {', '.join(names) or 'nothing, because the run is too short'}")
    for (node, name), series in samples.items():
        if name in names and (node in steady or name != "disk"):
            values = [value for time, value in series if time >= series[-1][0] - SECONDS / 2]
            size = len(values) // GROWTH_PARTS
            medians = [statistics.median(values[part * size:][:size]) for part in range(GROWTH_PARTS)]
            if name == "memory" and node in steady:
                show(f"resident memory of {node} in the second half: {', '.join(f'{one:,.0f}' for one in medians)}")
            if medians == sorted(set(medians)) and medians[-1] > medians[0] * GROWTH_ALLOWED[name]:
                site.journal.fail("growth", node, f"{name}: {medians}")


def check_rest(site, idle):
    with recorded(site, "convergence"):
        restart_crashed_nodes(site)
        site.wait_ready()
        site.wait_in_step()
        until(lambda: all(site.owners(node) == site.owners(site.owner) for node in site), "the owners are the same")
        for kind in ("routes", "settings", "shards"):
            specs = [[item["spec"] for item in node.api.list(kind)] for node in site]
            assert specs[0] and specs == specs[:1] * NODES, f"the {kind} differ"
    with recorded(site, "gauges"):
        until(lambda: expect_no_requests(site), "the nodes have released every slot and buffer")
    with recorded(site, "release"):  # a pooled connection to an owner may be idle for 60 s
        site.apply(site.settings(()))  # as before the traffic; HTTP/3 alone has three sockets in each worker
        until(lambda: all(expect_idle(site, node, idle[node]) for node in site), "the nodes are idle",
              60 / SLOW + 15, pause=0.5)


def measure_heaps(site):
    """Each measurement has the same routes, and an empty cache."""
    add_routes(site, random.Random(SEED))
    settings = site.settings(())
    site.apply({**settings, "spec": {**settings["spec"], "cache": {"sizeBytes": 0}}})
    until(lambda: not any(node.api.metric("skein_cache_bytes") for node in site.steady), "the caches are empty")
    return {node.name: site.heap(node) for node in site.steady}


def check_heaps(site, heaps):
    for node, last in heaps[-1].items():
        if last > heaps[-2][node] * HEAP_ALLOWED:
            site.journal.fail("growth", node, f"heap after each rest: {[rest[node] for rest in heaps]}")


def check_silence(site, earlier):
    """Only a node that was killed, and the endpoints that are faulty on purpose, may have opened an incident."""
    victims = [fault.node for fault in site.journal.faults if fault.kind == "kill"]
    killed = {("NodeDown", name) for name in victims} | {("NodeKilled", name) for name in victims
                                                         if victims.count(name) >= 3}
    with recorded(site, "incident"):
        assert_no_incident(site.owner, *earlier, *killed, ("EndpointUnreachable", f"default/{site.address('dead')}"),
                           *(incident for feature in site.features for incident in feature.incidents))


def expect_no_requests(site):
    gauges = requests_in_flight(site)
    assert set(gauges.values()) == {0}, str({name: value for name, value in gauges.items() if value})
    return True


def expect_idle(site, node, before):
    usage = site.usage(node)
    is_idle = usage["processes"] == 1 and usage["descriptors"] <= before["descriptors"] + 10 * WORKERS
    assert is_idle, f"{node.name} has {usage}, and had {before} before the traffic\n{site.sockets(node)}"
    return True


def check_exits(site):
    """The nodes stop gracefully, so that LeakSanitizer runs."""
    for node in site:
        with recorded(site, "crash", node):
            node.stop()
        for report in filter(None, [node.faults(), *re.findall(".*(?:this node|a member) crashed.*", node.log())]):
            site.journal.fail("crash", node.name, report)


def check_counts(site, excused):
    """Each entry is the time in which the event must occur once, on average."""
    actions = [action.__name__ for action in (*SoakVisit.ACTIONS, *SoakVisit.ENDINGS, *SoakVisit.INTRUSIONS)]
    periods = {**dict.fromkeys(actions, 2), **{f"host {name}": 2 for name in HOSTS},
               **{f"node {node.name}": 1 for node in site}, **{f"protocol {name}": 1 for name in TCP_CLIENTS},
               "change Route": 1, "change Settings": 10, "change Shard": 10, "kill": 30, "upgrade": 30,
               "adoption": 30, **{type(feature).__name__: 30 for feature in site.features}}
    counts = site.journal.counts
    for name, period in periods.items():
        if counts[name] < (least := max(1, int(SECONDS / period / SLOW))):
            site.journal.fail("too little", "cluster", f"{name}: {counts[name]} of at least {least}")
    if excused.total() > sum(counts[name] for name in set(actions)) / 10:
        site.journal.fail("too little", "cluster", f"faults excuse too many failures: {dict(excused)}")


def run_traffic(site, link, rng, samples, seconds):
    stop = threading.Event()

    def repeat(task, side, rng):
        with side():
            while not stop.is_set():
                with recorded(site, "task"):
                    task(site, rng, stop)
                stop.wait(1)

    near = [functools.partial(run_changes, pause=0.2), run_faults,
            functools.partial(run_moves, modes=("Adaptive", "Adaptive", "Forward")),
            functools.partial(run_samples, samples=samples),
            *(functools.partial(run_feature, feature=feature) for feature in site.features)]
    far = [*[run_visits] * USERS, *[functools.partial(run_visits, kind=IntruderVisit, hosts=PROTECTED)] * INTRUDERS]
    with ThreadPoolExecutor(len(near) + len(far)) as pool:
        runs = [pool.submit(repeat, task, side, random.Random(rng.random()))
                for tasks, side in ((near, contextlib.nullcontext), (far, link.far)) for task in tasks]
        try:
            stop.wait(seconds)
        finally:
            stop.set()
    for run in runs:
        run.result()


def test_five_nodes_under_traffic_and_faults(link, make_site, show):
    site, rng = make_site(SoakSite, size=NODES, workers=WORKERS), random.Random(SEED)
    journal, samples, heaps = site.journal, collections.defaultdict(list), []
    parts = PARTS if SECONDS >= GROWTH_FROM_S and applies(site, "memory") else 1
    earlier = fill_incidents(site) if parts > 1 else ()
    add_routes(site, rng)
    idle = {node: site.usage(node) for node in site}
    site.ack = None  # a write must not wait for a killed node
    journal.counts.clear()

    for _ in range(parts):
        run_traffic(site, link, rng, samples, SECONDS / parts)
        check_rest(site, idle)
        check_silence(site, earlier)  # before later incidents evict these
        if applies(site, "memory"):
            heaps.append(measure_heaps(site))
            show(f"heap after {journal.now():.0f} s and a rest: {heaps[-1]}")
    if parts > 1:
        check_heaps(site, heaps)
    check_exits(site)
    check_growth(site, samples, show)
    check_counts(site, journal.evaluate()[0])
    excused, failures = journal.evaluate()
    show(f"seed {SEED}, {SECONDS:g} s: {dict(sorted(journal.counts.items()))}")
    show(f"failures that a fault explains: {dict(sorted(excused.items()))}")
    for name in sorted({name for _, name in samples}):
        peaks = ", ".join(f"{max(value for _, value in samples[node.name, name]):,.0f}" for node in site)
        show(f"peak {name}: {peaks}" + (f" of {BOUNDS[name]:,.0f}" if name in BOUNDS and applies(site, name) else ""))
    if failures:
        totals = collections.Counter(failure.check for failure in failures)
        pytest.fail("\n".join([f"{dict(totals)}; logs are in {site.folder}", *map(journal.describe, failures)]), False)
