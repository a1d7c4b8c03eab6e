"""Gives a soak the incidents of a cluster that has run for long.

The soak's own incidents would need hours to reach the limit, and until then they look like a leak.
"""

import math

from support.api import apply, backend, route
from support.ports import free_port
from support.problems import INCIDENTS_MAX, all_incidents
from support.wait import until

NAMESPACES, BACKENDS = 8, 25  # the problems of two turns fit into the list at once
CHECK = {"type": "Tcp", "interval": "1s", "fall": 1}


def _count(node, state):
    return sum(incident["state"] == state for incident in all_incidents(node))


def fill_incidents(site):
    """Fills the table with closed incidents, and returns their pairs of code and subject."""
    port, caused = free_port(), []
    names = [(f"past{namespace}", f"app{number}") for namespace in range(NAMESPACES) for number in range(BACKENDS)]
    routes = [route(name, f"{name}.{namespace}.test", name, namespace=namespace) for namespace, name in names]
    for turn in range(math.ceil(INCIDENTS_MAX / len(names))):
        addresses = [f"127.1.{turn}.{index % BACKENDS + 1}:{port}" for index in range(len(names))]
        apply(site, *routes, *(backend(name, address, namespace=namespace, healthCheck=CHECK)
                               for (namespace, name), address in zip(names, addresses)))
        caused += [("EndpointDown", f"{namespace}/{address}") for (namespace, _), address in zip(names, addresses)]
        until(lambda: len(all_incidents(site.owner)) >= min(len(caused), INCIDENTS_MAX), "the incidents open", 60)
    for kind in ("routes", "backends"):
        for namespace, name in names:
            site.api.delete(kind, name, namespace, ack=None)
    until(lambda: all(_count(node, "Closed") == INCIDENTS_MAX for node in site), "the incidents close", 60)
    return caused
