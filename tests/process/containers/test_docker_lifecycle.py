"""Containers, engines, agents and nodes come and go on several machines, and neither routes nor requests are lost."""

import concurrent.futures
import os
import re
import subprocess

import pytest

from support import gossip_filter
from support.client import Load
from support.docker_agent import Engine, middleware, traefik
from support.mounts import own_mounts
from support.netns import private_network
from support.problems import await_no_problem, await_problem
from support.wait import until


def await_states(fleet, *states):
    until(lambda: sorted(item["spec"].get("state", "Active") for item in fleet.objects("endpoints").values())
          == list(states), f"the endpoints are {states}", 20)


def versions(fleet):
    return {name: item["metadata"]["resourceVersion"]
            for kind in ("routes", "backends") for name, item in fleet.objects(kind).items()}


def await_lists(engine, count=1):
    """The agent lists the containers every five seconds, and has had many rounds meanwhile."""
    def lists():
        return sum(path.endswith("/containers/json") for path in engine.paths)
    before = lists()
    until(lambda: lists() >= before + count, "the agent lists again", 30)


def test_two_machines_share_a_route_and_drain_at_the_stop_signal(fleet):
    one, two = fleet.machine("--linger", "1s"), fleet.machine("--linger", "1s")
    labels = traefik("web", f"Host(`{fleet.host}`)")
    origins = [fleet.origin("one"), fleet.origin("two")]
    first, second = one.run("web-1", labels, origins[0].port), two.run("web-1", labels, origins[1].port)
    await_states(fleet, "Active", "Active")
    fleet.await_status(200)
    with Load([fleet.node.http_port], fleet.host, clients=2, pause=0.01) as load:
        until(lambda: all(origin.count for origin in origins), "both serve")
        one.event(first, "kill", signal="1")
        two.event(second, "kill", signal="15")
        await_states(fleet, "Active", "Disabled")
        two.remove(second)
        await_states(fleet, "Active")
        until(lambda: " m1/" in fleet.objects("routes")["shop.web"]["metadata"]["annotations"]["skein.dev/container"],
              "the remaining container takes the Route over")
    assert load.sent and not load.lost, load.summary()
    one.remove(first)
    until(lambda: not versions(fleet), "the last agent deletes the objects")


def test_requests_wait_while_the_only_container_is_recreated(fleet):
    engine, labels = fleet.machine(), traefik("web", f"Host(`{fleet.host}`)")
    old = engine.run("web-1", labels, fleet.origin("old").port)
    fleet.await_status(200)
    engine.event(old, "kill", signal="15")
    await_states(fleet, "Disabled")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        waiting = pool.submit(fleet.node.get, fleet.host, timeout=60)
        until(lambda: sum(fleet.node.api.metrics("skein_backend_queue_length").values()), "the request waits")
        engine.remove(old)
        await_states(fleet)
        new = engine.run("web-1", labels, fleet.origin("new").port, health="starting")
        await_states(fleet, "Disabled")
        new["State"]["Health"]["Status"] = "healthy"
        engine.event(new, "health_status: healthy")
        assert waiting.result().text == "new\n"
    new["State"]["Health"]["Status"] = "unhealthy"
    engine.event(new, "health_status: unhealthy")
    await_problem(fleet.node, "ContainerClosed", f"{fleet.namespace}/m1/web-1", "is unhealthy")


def test_the_newest_container_wins_and_the_agents_do_not_fight(fleet):
    one, two = fleet.machine(), fleet.machine()
    one.run("web-1", traefik("web", f"Host(`{fleet.host}`) || Host(`old.{fleet.host}`)"), fleet.origin("old").port)
    fleet.await_status(200, host=f"old.{fleet.host}")
    new = two.run("web-1", traefik("web", f"Host(`{fleet.host}`)", middlewares="office")
                  | middleware("office", "ipallowlist", sourcerange="192.0.2.0/24"), fleet.origin("new").port)
    fleet.await_status(403)
    fleet.await_status(404, host=f"old.{fleet.host}")
    await_problem(fleet.node, "ContainerExposed", f"{fleet.namespace}/m2/web-1")
    before = versions(fleet)
    fleet.agents[1].stop()
    fleet.agents[0].stop()
    fleet.agents[0].start()
    await_lists(one, 2)
    assert versions(fleet) == before
    fleet.agents[1].start()
    two.remove(new)
    fleet.await_status(200, host=f"old.{fleet.host}")


@pytest.mark.parametrize("machines", [1, 2])
def test_a_clash_of_router_names_removes_no_access_rule(fleet, machines):
    one, origin = fleet.machine(), fleet.origin("web")

    def run(engine, name):
        host = f"Host(`{name}.{fleet.host}`)"
        return engine.run(name, traefik(name, host)
                          | traefik("admin", f"{host} && PathPrefix(`/admin`)", middlewares="login")
                          | middleware("login", "basicauth", users="ann:{PLAIN}secret"), origin.port, project="")

    first = run(one, "first")
    until(lambda: all(node.get(f"first.{fleet.host}", "/admin").status == 401 for node in fleet.nodes), "all serve it")
    run(one if machines == 1 else fleet.machine(), "second")
    fleet.await_status(503, "/admin", f"second.{fleet.host}")
    await_problem(fleet.node, "ContainerClosed", f"{fleet.namespace}/m{machines}/second", "m1/first defines this name")
    assert fleet.node.get(f"first.{fleet.host}", "/admin").status == 401 and origin.count == 0
    fleet.await_status(200, "/", f"second.{fleet.host}")
    one.remove(first)
    fleet.await_status(401, "/admin", f"second.{fleet.host}")


def test_forward_authentication_moves_to_another_machine_when_an_engine_goes_down(fleet):
    engines = [fleet.machine(), fleet.machine()]
    for engine, name in zip(engines, ("one", "two")):
        judge = fleet.origin(name, status=lambda path: 401)
        engine.run("auth-1", traefik("auth", f"Host(`auth.{fleet.host}`)"), judge.port)
        engine.run("web-1", traefik("web", f"Host(`{fleet.host}`)", middlewares="sso")
                   | middleware("sso", "forwardauth", address="http://auth"), fleet.origin("web").port)
    until(lambda: fleet.node.get(fleet.host).text == "two\n", "the second machine's container decides")
    engines[1].is_down = True
    engines[1].end_streams()
    until(lambda: all(fleet.node.get(fleet.host).text == "one\n" for _ in range(10)), "only the first one's decides")


def test_a_renamed_router_replaces_the_old_one_without_lingering(fleet):
    engine = fleet.machine()
    old = engine.run("web-1", traefik("old", f"Host(`{fleet.host}`)"), fleet.origin("old").port)
    fleet.await_status(200)
    engine.remove(old)
    await_states(fleet)
    assert list(fleet.objects("routes")) == ["shop.old"]
    engine.run("site-1", traefik("new", f"Host(`{fleet.host}`)"), fleet.origin("new").port, project="other")
    until(lambda: list(fleet.objects("routes")) == ["other.new"], "the old Route is gone")
    assert fleet.await_status(200).text == "new\n"


def test_a_failing_engine_deletes_nothing(fleet):
    engine = fleet.machine("--linger", "1s", engine=Engine(versions=range(50, 53)))
    web = engine.run("web-1", traefik("web", f"Host(`{fleet.host}`)"), fleet.origin("web").port)
    fleet.await_status(200)
    engine.failure = (200, {"message": "not a list"})
    engine.end_streams()
    fleet.agents[0].stop()
    fleet.agents[0].start()
    await_lists(engine, 2)
    engine.failure = (500, {"message": "the disk is full"})
    await_problem(fleet.node, "EngineUnreachable", f"{fleet.namespace}/m1")
    assert fleet.node.get(fleet.host).status == 200
    del engine.containers[web["Id"]]
    engine.failure = None
    await_no_problem(fleet.node, "EngineUnreachable", f"{fleet.namespace}/m1")
    until(lambda: not versions(fleet), "the objects of the vanished container are deleted")


def test_a_container_that_cannot_be_inspected_stops_no_other(fleet):
    engine, origin = Engine(), fleet.origin("web")
    bad = engine.run("bad-1", traefik("bad", f"Host(`{fleet.host}`) && PathPrefix(`/admin`)", middlewares="office")
                     | middleware("office", "ipallowlist", sourcerange="192.0.2.0/24"), origin.port)
    engine.damaged.add(bad["Id"])
    fleet.machine(engine=engine)
    web = engine.run("web-1", traefik("web", f"Host(`{fleet.host}`)"), origin.port)
    fleet.await_status(200)
    fleet.await_status(403, "/admin")
    await_problem(fleet.node, "ContainerClosed", f"{fleet.namespace}/m1/bad-1", "cannot be inspected")
    engine.damaged.add(web["Id"])
    engine.event(web, "restart")
    await_states(fleet, "Disabled")
    engine.remove(web)
    await_states(fleet)
    engine.damaged.clear()
    await_states(fleet, "Active")


def test_the_agent_changes_nodes_repairs_edits_and_needs_no_events(make_fleet, cluster):
    fleet = make_fleet(cluster)
    engine = fleet.machine()
    fleet.node = cluster[1]
    cluster[0].kill()
    engine.run("web-1", traefik("web", f"Host(`{fleet.host}`)"), fleet.origin("web").port, announce=False)
    until(lambda: fleet.node.get(fleet.host).status == 200, "the periodic list finds the container", 20)
    fleet.node.api.delete("backends", "shop.web-shop", fleet.namespace, ack=None)
    until(lambda: fleet.objects("backends") and fleet.objects("endpoints"), "the agent writes them again")
    fleet.await_status(200)


def watch_port(node):
    """The local port of the agent's watch, whose only request is shorter than any other."""
    shown = subprocess.check_output(["ss", "-HOtni", "state", "established", f"dport = :{node.admin_port}"], text=True)
    return min((int(size), port) for port, size in re.findall(r"127.0.0.1:(\d+) .* bytes_sent:(\d+)", shown))[1]


def test_the_agent_notices_a_dead_watch_without_a_request(make_fleet, make_cluster):
    """A request would find a dead machine late, because libcurl repeats it on each idle connection."""
    with private_network():
        fleet = make_fleet(make_cluster(3, workers=1).start())
        fleet.machine()
        agent, = fleet.agents
        gossip_filter.drop(f"tcp dport {watch_port(fleet.node)}", f"tcp dport {fleet.nodes[1].admin_port}")
        until(lambda: agent.log().count("connected to Skein") == 2, "the agent connects again", 60)
        assert "Connection timed out" in agent.log() and "the watch is silent" not in agent.log()
        waited_ms = re.search(rf":{fleet.nodes[1].admin_port} error=.* after (\d+) m", agent.log())[1]
        assert int(waited_ms) < 5000, "the next server gets a short try"


def test_a_refused_token_is_retried_slowly_until_its_file_changes(fleet, tmp_path):
    token = tmp_path / "token"
    token.write_text(fleet.token)
    engine = fleet.machine("--token-file", str(token))
    agent, = fleet.agents
    fleet.node.api.write("DELETE", f"/v1/tokens/{fleet.namespace}")
    until(lambda: agent.log().count("revoked") >= len(fleet.nodes), "all nodes refuse the token", 30)
    await_lists(engine)
    assert agent.log().count("revoked") <= 2 * len(fleet.nodes) + 1, agent.log()
    made = fleet.node.ctl("token", "create", "--role", "editor", "-n", fleet.namespace, "--wait", "replacement")
    token.write_text(made.stdout)
    engine.run("web-1", traefik("web", f"Host(`{fleet.host}`)"), fleet.origin("web").port)
    fleet.await_status(200)


def test_agents_with_one_name_slow_down_and_say_why(fleet):
    one, two = fleet.machine(), fleet.machine("--machine", "m1")
    for engine in (one, two):
        engine.run("web-1", traefik("web", f"Host(`{fleet.host}`)"), fleet.origin("web").port)
    until(lambda: any("its own --machine name" in agent.log() for agent in fleet.agents), "an agent warns", 60)
    await_problem(fleet.node, "AgentConflict", f"{fleet.namespace}/m1")


def test_routes_that_linger_and_go_are_no_conflict(fleet):
    engine, origin = fleet.machine("--linger", "1s"), fleet.origin("web")
    containers = [engine.run(f"job{number}x", traefik(f"job{number}", f"Host(`j{number}.{fleet.host}`)"), origin.port)
                  for number in range(12)]
    until(lambda: len(fleet.objects("routes")) == len(containers), "the routes exist")
    while containers:
        engine.remove(containers.pop())
        until(lambda: len(fleet.objects("routes")) == len(containers), "the route is deleted", 20)
    assert "another writer" not in fleet.agents[0].log()


def test_endpoints_are_renewed_only_while_the_engine_responds(make_fleet, make_cluster):
    fleet = make_fleet(make_cluster(1).start())
    fleet.node.api.put("settings", "default", {"agentTimeout": "4s"})
    engines = [fleet.machine(), fleet.machine()]
    for engine in engines:
        engine.run("web-1", traefik("web", f"Host(`{fleet.host}`)"), fleet.origin("web").port)

    def lost():
        return [item["spec"]["agent"] for item in fleet.objects("endpoints").values()
                if item["status"].get("agentLost")]

    await_states(fleet, "Active", "Active")
    engines[1].failure = (500, {"message": "the engine hangs"})
    engines[1].end_streams()
    until(lambda: lost() == ["m2"], "only the second agent is lost", 30)
    engines[1].failure = None
    until(lambda: not lost(), "it returns")


def test_endpoints_are_disabled_when_the_engine_takes_its_containers_down(fleet):
    engine = fleet.machine()
    agent, = fleet.agents
    engine.run("web-1", traefik("web", f"Host(`{fleet.host}`)"), fleet.origin("web").port)
    fleet.await_status(200)
    agent.stop()
    await_states(fleet, "Active")
    agent.start()
    until(lambda: agent.log().count("connected to the engine") == 2, "the agent returns")
    engine.is_down = True
    engine.end_streams()
    await_states(fleet, "Disabled")
    engine.is_down = False
    await_states(fleet, "Active")
    engine.is_down = True  # the stream of events stays open while an engine stops its containers
    agent.stop()
    await_states(fleet, "Disabled")
    assert list(fleet.objects("routes")) == ["shop.web"]


def test_endpoints_stay_active_with_live_restore(fleet):
    engine = fleet.machine(engine=Engine(live_restore=True))
    engine.run("web-1", traefik("web", f"Host(`{fleet.host}`)"), fleet.origin("web").port)
    fleet.await_status(200)
    os.unlink(engine.socket)
    engine.end_streams()
    until(lambda: "cannot use the engine" in fleet.agents[0].log(), "the agent notices")
    fleet.agents[0].stop()
    await_states(fleet, "Active")
    fleet.agents[0].start()
    until(lambda: f"cannot connect to {engine.socket}: No such file" in fleet.agents[0].log(), "it names the socket")
    assert fleet.node.get(fleet.host).status == 200


@own_mounts
def test_the_agent_exits_when_its_mounted_socket_is_stale(fleet):
    engine = fleet.machine(engine=Engine(live_restore=True))
    agent, mounted = fleet.agents[0], f"{engine.folder}/mounted"
    agent.stop()
    command = agent.command
    script = f'touch {mounted}; mount --bind {engine.socket} {mounted}; exec "$@"'
    agent.command = ["unshare", "-m", "sh", "-ec", script, "sh",
                     *(word.replace(engine.socket, mounted) for word in command)]
    agent.start()
    engine.run("web-1", traefik("web", f"Host(`{fleet.host}`)"), fleet.origin("web").port)
    fleet.await_status(200)
    engine.stop()
    await_problem(fleet.node, "EngineUnreachable", f"{fleet.namespace}/m1", "this mount is stale")
    assert agent.process.wait(60) == 3
    assert fleet.node.get(fleet.host).status == 200
    agent.command = command
    agent.start()
    until(lambda: f"cannot connect to {engine.socket}" in agent.log(), "the agent runs again")
