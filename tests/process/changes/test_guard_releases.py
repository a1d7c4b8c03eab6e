"""A guard does not pass a release whose broken endpoints the nodes avoid, and ignores those of no release."""

import contextlib
import itertools

from support.api import backend, route
from support.checked import Checked
from support.client import Load
from support.guards import ended, guarded, warm
from support.ports import free_port
from support.wait import until

CHECK = {"type": "Http", "path": "/healthz", "interval": "200ms", "timeout": "30s", "rise": 1, "fall": 1}
RETRIES = {"attempts": 2, "on": ["ConnectFailure", "Status"], "statuses": [500], "budgetPercent": 800}


def test_broken_endpoints_of_a_release_count_although_no_client_sees_them(site, make_origin):
    """All cases run at once. The non-owner takes the writes, and retries hide every failure."""
    with contextlib.ExitStack() as stack:
        old, new, failing, down, replica, aging = (stack.enter_context(contextlib.closing(Checked())) for _ in range(6))
        failing.traffic_status = 500
        statuses = itertools.cycle([500, 200])
        flaky = make_origin("flaky", status=lambda _: next(statuses))
        down.status = replica.status = 503
        dead, also_dead = f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}"
        roles = {"healthCheck": CHECK, "panicPercent": 0}
        # name: the endpoints before and after, the rest of the spec, and the culprit
        cases = {
            "fails": ([old.address], [new.address, failing.address], {}, f"{failing.address}: it fails"),
            "partly": ([old.address], [new.address, flaky.address], {}, f"{flaky.address}: it fails"),
            "turns": ([old.address], [new.address, failing.address], {"balance": "RoundRobin"},
                      f"{failing.address}: it fails"),
            "refuses": ([old.address], [old.address, dead], {}, f"{dead}: connections to it fail"),
            "down": ([old.address], [new.address, down.address], roles, f"{down.address}: it is down"),
            "switch": ([old.address], None, {}, f"{dead}: connections to it fail"),
            "allowed": ([old.address], [old.address, dead], {}, None),
            "repair": ([old.address, dead], [old.address, new.address, also_dead], {}, None),
            "role": ([old.address, down.address], [old.address, down.address, replica.address], roles, None),
            "unrelated": ([old.address, aging.address], [old.address, aging.address, new.address], roles, None),
        }
        site.apply(*(item for name, (before, _, spec, _) in cases.items()
                     for item in (backend(name, *before, **spec), route(name, f"{name}.test", name, retries=RETRIES))))
        loads = [stack.enter_context(Load([site.owner.http_port], f"{name}.test", "/", clients=1, pause=0.05))
                 for name in cases]
        warm(*loads)
        until(lambda: "ConnectFailed" in site.front.api.call("POST", "/v1/explain", {"host": "repair.test"}).text,
              "the writer knows what is broken before the change")
        guards = {}
        for name, (_, after, spec, _) in cases.items():
            objects = [backend(name, *after, **spec)] if after else [
                backend("green", new.address, dead), route(name, f"{name}.test", "green", retries=RETRIES)]
            guards[name] = guarded(site.front, objects, "12s", "&allowRefusals=true" * (name == "allowed"))
        aging.status = 503
        results = {name: ended(site.owner, guard) for name, guard in guards.items()}
    assert {name: result["state"] for name, result in results.items()} == {
        name: "RolledBack" if culprit else "Passed" for name, (*_, culprit) in cases.items()}, results
    for name, (*_, culprit) in cases.items():
        assert not culprit or f"One is {culprit}" in results[name]["evidence"], results[name]
