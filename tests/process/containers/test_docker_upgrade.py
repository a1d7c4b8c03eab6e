"""The agent of the latest release and its routes keep working while the nodes and then the agent are upgraded."""

import pytest

from support import docker_agent, releases
from support.cluster import SKEINCTL
from support.docker_agent import traefik
from support.steady_client import SteadyClient
from support.wait import until


@pytest.mark.latest_release
def test_an_upgrade_under_traffic_keeps_the_containers_and_admits_the_next(make_cluster, make_fleet, monkeypatch):
    def ask(node):
        answer = node.get(fleet.host, headers={"X-Forwarded-For": "192.0.2.1"})
        return answer.status, "192.0.2.1" in answer.text

    cluster = make_cluster(2, workers=1)
    for node in cluster:
        node.program = releases.skeind_of(releases.LATEST)
    fleet = make_fleet(cluster.start(), grants=())
    monkeypatch.setattr(docker_agent, "SKEINCTL", releases.program_of(releases.LATEST, "skeinctl"))
    engine = fleet.machine()
    engine.run("web-1", traefik("web", f"Host(`{fleet.host}`)"), fleet.origin("web", echoes=True).port)
    until(lambda: all(ask(node) == (200, True) for node in cluster), "both nodes serve the container")
    with SteadyClient(cluster, ask) as client:
        client.upgrade_nodes(lambda node, peers: node.start(peers))
        agent, = fleet.agents
        agent.stop()
        agent.command[0] = SKEINCTL
        agent.start()
        engine.run("next-1", traefik("next", f"Host(`next.{fleet.host}`)"), fleet.origin("next").port)
        assert fleet.await_status(200, host=f"next.{fleet.host}").text == "next\n"
    assert list(client.seen) == [(200, True)]
    cluster[0].ctl("patch", "settings", "default", "-p", "spec: {forwarded: Trusted}")
    until(lambda: ask(cluster[1]) == (200, False), "the container gets no header of a stranger")
