"""Random feature sets change under traffic on three sharded nodes, while clients and endpoints misbehave.

SKEIN_SEED repeats the choices of a run, though not its timing. SKEIN_RANDOM_SECONDS sets its minimum length.
"""

import collections
import contextlib
import functools
import os
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from process.combinations.feature_traffic import (ABORTED, HOSTS, Visit, add_routes, requests_in_flight, run_changes,
                                                  run_moves)
from support import features
from support.feature_site import TCP_CLIENTS, Client, FeatureSite
from support.size import sized
from support.wait import until

SEEDS = [int(os.environ.get("SKEIN_SEED", "1")), *(pytest.param(seed, marks=pytest.mark.long) for seed in range(2, 11))]
SECONDS = float(os.environ.get("SKEIN_RANDOM_SECONDS", sized(2, 60)))
CLIENTS = sized(6, 24)


def run_client(site, rng, stop, seen):
    done, identities = collections.Counter(), {}
    user = rng.choice(features.USERS)
    while not stop.is_set():
        name, node, protocol = rng.choice(list(HOSTS)), rng.choice(site.nodes), rng.choice(TCP_CLIENTS)
        with contextlib.closing(Client(node, protocol, f"{name}.site.test")) as client:
            if (name, client.scheme) not in identities:
                identities[name, client.scheme] = site.identity(client, HOSTS[name], user)[0]
            visit = Visit(rng, client, user, identities[name, client.scheme], stop)
            for action in visit.choose_actions():
                try:
                    action(visit)
                except (AssertionError, *ABORTED) as error:
                    raise AssertionError(f"{action.__name__} of {name} at {node.name} over {protocol}: {error!r}\n"
                                         f"{site.api.get('routes', name)['spec']}") from error
                done[action.__name__] += 1
                seen.add(action.__name__)
    return done


@pytest.mark.parametrize("seed", SEEDS)
def test_no_request_to_a_healthy_endpoint_fails(make_site, seed, show):
    site, rng, stop = make_site(FeatureSite, size=3, workers=2), random.Random(seed), threading.Event()
    add_routes(site, rng)
    seen, actions = set(), {action.__name__ for action in (*Visit.ACTIONS, *Visit.ENDINGS)}
    shard = site.api.get("shards", "all")["spec"]
    tasks = [run_changes, run_moves, *[functools.partial(run_client, seen=seen)] * CLIENTS]
    with ThreadPoolExecutor(len(tasks)) as pool:
        runs = [pool.submit(task, site, random.Random(rng.random()), stop) for task in tasks]
        for run in runs:
            run.add_done_callback(lambda _: stop.set())
        end = time.monotonic() + SECONDS
        try:
            until(lambda: stop.is_set() or site.api.get("shards", "all")["spec"] != shard, "the hosts move")
            stop.wait(max(end - time.monotonic(), 1))
            until(lambda: stop.is_set() or seen >= actions, "every action has run", 30)
        finally:
            stop.set()
    site.assert_running()
    done = sum((run.result() for run in runs), collections.Counter())
    show(dict(done))
    assert done.keys() >= {"change", "move", *actions}
    until(lambda: set(requests_in_flight(site).values()) == {0}, "the nodes have released every slot and buffer")
