"""skeinctl register, and what the nodes do with the endpoints of an agent that falls silent."""

import concurrent.futures
import contextlib
import itertools
import os
import re
import shutil
import signal
import time
from pathlib import Path

import pytest

from process.backends.deployments import Command, addresses
from support import gossip_filter
from support.api import apply, backend, route
from support.client import Load
from support.cluster import SKEINCTL, TOP, Cluster
from support.netns import private_network
from support.origin import Origin
from support.ports import free_port
from support.problems import await_no_problem, await_problem
from support.systemd import ADMIN_PORT, Systemd
from support.tenants import tenant_headers
from support.wait import SLOW, Hopeless, until

SHORTEST = {"agentTimeout": "2s"}
STEADY = {"agentTimeout": f"{round(3 * SLOW)}s"}
SLOW_APP = """
import http.server, time
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        time.sleep(0.7)
        self.wfile.write(b"HTTP/1.0 200 OK\\r\\nContent-Length: 1\\r\\n\\r\\na")
http.server.ThreadingHTTPServer(("127.0.0.1", 3000), Handler).serve_forever()
"""


@pytest.fixture(name="nodes", scope="module")
def nodes_fixture(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("register"), 2, workers=1).start()
    cluster[0].api.put("settings", "default", STEADY)
    yield cluster
    cluster.stop()


@pytest.fixture(name="register")
def register_fixture(tmp_path):
    numbers = itertools.count()
    with contextlib.ExitStack() as stack:
        yield lambda nodes, *words: stack.enter_context(
            contextlib.closing(Command(tmp_path / f"register{next(numbers)}", nodes, "register", *words)))


def serve(nodes, name, *endpoints, **spec):
    apply(nodes, backend(name, *endpoints, **spec), route(name, f"{name}.test", name))


def add(node, name, address, agent):
    node.api.put("endpoints", f"{name}/{address}", {"agent": agent})


def status(node, name, address):
    return node.api.get("endpoints", f"{name}/{address}")["status"]


def renew(node, agent, namespace="default", **options):
    return node.api.call("POST", f"/v1/namespaces/{namespace}/agents/{agent}/renew", **options)


def servers(node, name):
    return {node.get(f"{name}.test").text.strip() for _ in range(24)}


def test_an_endpoint_joins_when_it_listens_and_drains_before_it_leaves(nodes, register, make_origin):
    port, other = free_port(), make_origin("other")
    serve(nodes, "life")
    command = register(nodes, "life", f"127.0.0.1:{port}", "--weight", "50").await_text("refused")
    assert addresses(nodes[0], "life") == set()
    with contextlib.closing(Origin("app", port)) as app, concurrent.futures.ThreadPoolExecutor() as pool:
        command.await_text("registered")
        nodes[0].api.delete("endpoints", f"life/{app.address}")
        until(lambda: addresses(nodes[1], "life") == {app.address}, "it is created again")
        app.delay = 600
        pending = pool.submit(nodes[1].get, "life.test", timeout=100)
        try:
            until(lambda: app.count, "the request has arrived")
            app.delay = 0
            serve(nodes, "life", other.address)
            assert addresses(nodes[0], "life") == {app.address, other.address}
            with Load([node.http_port for node in nodes], "life.test", clients=2, pause=0.02) as load:
                command.process.terminate()
                command.await_text(f"1 at {app.address}")
                assert servers(nodes[1], "life") == {"other"} and command.process.poll() is None
                app.released.set()
                assert command.wait() == 0 and pending.result().text == "app\n"
        finally:
            app.released.set()
    assert load.lost == [] and addresses(nodes[1], "life") == {other.address}


def test_the_drain_is_bounded(nodes, register, make_origin):
    app = make_origin("app", delay=600)
    serve(nodes, "bound")
    command = register(nodes, "bound", app.address, "--drain-timeout", "1s").await_text("registered")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        try:
            pool.submit(nodes[0].get, "bound.test", timeout=100)
            until(lambda: app.count, "the request has arrived")
            command.process.send_signal(signal.SIGINT)
            assert command.wait() == 0 and addresses(nodes[0], "bound") == set()
        finally:
            app.released.set()


def test_a_name_and_a_udp_endpoint(nodes, register, make_origin):
    address = f"localhost:{make_origin('app').port}"
    apply(nodes, backend("name"), backend("udp", protocol="Udp"))
    for name, word in ("name", address), ("udp", f"[::1]:{free_port()}"):
        command = register(nodes, name, word).await_text("registered")
        assert addresses(nodes[1], name) == {word}
        assert command.stop() == 0 and addresses(nodes[1], name) == set()


def test_a_restart_may_overlap(nodes, register, make_origin):
    app = make_origin("app")
    serve(nodes, "twice")
    first = register([nodes[0]], "twice", app.address).await_text("registered")
    with Load([node.http_port for node in nodes], "twice.test", clients=2, pause=0.02) as load:
        second = register([nodes[1]], "twice", app.address).await_text("registered")
        first.await_text("standing by")
        assert first.stop() == 0 and addresses(nodes[0], "twice") == {app.address}
    assert load.lost == [] and second.stop() == 0 and addresses(nodes[0], "twice") == set()


def test_an_operators_endpoint_is_left_alone(nodes, register, make_origin):
    app = make_origin("app")
    serve(nodes, "own", app.address)
    refused = register(nodes, "own", app.address)
    assert refused.wait() == 1 and "--force" in refused.text()
    forced = register(nodes, "own", app.address, "--force").await_text("registered")
    serve(nodes, "own", app.address)  # the list names it without an agent
    forced.await_text("standing by")
    assert forced.stop() == 0 and addresses(nodes[0], "own") == {app.address}
    absent = register(nodes, "absent", app.address)
    assert absent.wait() == 1 and "no Backend" in absent.text()


def test_a_removed_endpoint_is_created_again(nodes, register, make_origin):
    app = make_origin("app")
    serve(nodes, "again", make_origin("fixed").address)
    command = register(nodes, "-n", "default", "default/again", app.address).await_text("registered")
    assert nodes[0].ctl("endpoint", "remove", "again", app.address).returncode == 0
    assert command.await_text("creating it again").await_text("registered", 2).stop() == 0


def test_a_refused_token_is_retried_slowly(nodes, register, make_origin, tmp_path):
    one, token = nodes[0], tmp_path / "token"
    serve(nodes, "revoked")
    one.api.grant("default", "127.0.0.1")

    def issue(name):
        token.write_text(one.ctl("token", "create", "--role", "editor", "-n", "default", name, "--wait").stdout)

    issue("first")
    commands = [register([one], "revoked", make_origin("app").address, "--token-file", str(token))
                .await_text("registered") for _ in range(3)]
    one.api.write("DELETE", "/v1/tokens/first")
    for command in commands:
        command.await_text("status 401").process.terminate()  # leaving polls four times a second
    assert one.ctl("deploy", "revoked", make_origin("other").address).returncode == 0  # two seconds of probes
    issue("second")
    assert all(command.wait() == 0 and "status 429" not in command.text() for command in commands)


def test_the_agent_survives_export_and_apply(nodes, make_origin):
    app = make_origin("app")
    apply(nodes, backend("web", namespace="moved"))
    nodes[0].api.put("endpoints", f"web/{app.address}", {"agent": "vm-1"}, "moved")
    export = nodes[0].ctl("export", "-n", "moved").stdout
    nodes[0].api.delete("backends", "web", "moved")
    assert nodes[0].ctl("apply", "-f", "-", stdin=export).returncode == 0
    assert nodes[0].api.get("endpoints", f"web/{app.address}", "moved")["spec"]["agent"] == "vm-1"
    nodes[0].api.put("endpoints", f"web/{app.address}", {"agent": "Not A Name"}, "moved", expect=422)
    nodes[0].api.delete("backends", "web", "moved")


def test_renewals_write_nothing_and_keep_to_their_namespace(nodes):
    node, headers = nodes[0], tenant_headers(nodes[0], "shop")
    node.api.put("endpoints", "web/127.0.0.1:9", {"agent": "vm-1"}, "shop")

    def traces():
        return [node.api.call("GET", path, expect=200).json()["items"] for path in ("/v1/history", "/v1/audit")]

    before = traces()
    assert renew(node, "vm-1", "shop", headers=headers, expect=200).json()["endpoints"] == 1
    assert renew(node, "unknown", "shop", headers=headers, expect=200).json()["endpoints"] == 0
    assert traces() == before
    assert renew(node, "vm-1", headers=headers).status == 403 and renew(node, "Bad_Name").status == 400
    node.api.delete("endpoints", "web/127.0.0.1:9", "shop")


def test_a_lost_agent_is_demoted_until_it_renews(make_cluster, make_origin):
    one, two = cluster = make_cluster(2, workers=1).start()
    fixed, lost, second = make_origin("fixed"), make_origin("lost"), make_origin("second")
    one.api.put("settings", "default", SHORTEST)
    serve(cluster, "web", fixed.address)
    add(one, "web", lost.address, "vm-1")
    for node in cluster:
        until(lambda: status(node, "web", lost.address)["verdict"]["reason"] == "Demoted", "it is demoted")
        assert servers(node, "web") == {"fixed"} and status(node, "web", lost.address)["agentLost"]
    await_problem(two, "AgentLost", says="vm-1")
    assert "no renewals" in two.ctl("explain", "http://web.test/").stdout
    assert "Demoted" in two.ctl("get", "endpoints").stdout

    add(one, "web", second.address, "vm-2")  # two of three would overload the third
    await_problem(two, "AgentLost", says="keeps its traffic")
    assert servers(two, "web") == {"fixed", "second"}, "the earlier demotion stays"
    one.api.delete("endpoints", f"web/{second.address}")

    serve(cluster, "both", fixed.address)
    for origin in lost, second:
        add(one, "both", origin.address, "vm-3")
    await_problem(two, "AgentLost", "default/both", says="2 of its 3 endpoints")
    assert servers(two, "both") == {"fixed", "lost", "second"}
    one.api.delete("endpoints", f"both/{second.address}")
    until(lambda: servers(two, "both") == {"fixed"}, "one of two is demoted")
    one.api.delete("endpoints", f"both/{lost.address}")

    one.api.put("settings", "default", {"agentTimeout": "1h"})
    renew(one, "vm-1", expect=200)
    assert "agentLost" not in status(one, "web", lost.address)
    until(lambda: servers(two, "web") == {"fixed", "lost"}, "the other node has heard of the renewal")
    await_no_problem(two, "AgentLost")


def test_only_an_unreachable_endpoint_is_removed_and_never_the_last(make_cluster, make_origin):
    cluster = make_cluster(2, workers=1).start()
    node, fixed, reachable = cluster[0], make_origin("fixed"), make_origin("reachable")
    gone = f"127.0.0.1:{free_port()}"
    node.api.put("settings", "default", SHORTEST)
    serve(cluster, "last")
    add(node, "last", gone, "vm-1")
    serve(cluster, "web", fixed.address)
    add(node, "web", reachable.address, "vm-1")
    await_problem(node, "AgentLost", "default/last")
    add(node, "web", gone, "vm-1")
    until(lambda: addresses(node, "web") == {fixed.address, reachable.address}, "it is removed", 60, pause=0.5)
    assert addresses(node, "last") == {gone}
    assert "agent timeout" in node.ctl("history").stdout


def test_restarts_and_a_bad_token_remove_nothing(make_cluster, make_origin, register, tmp_path):
    one, two = cluster = make_cluster(2, workers=1).start()
    app, token = make_origin("app"), tmp_path / "token"
    one.api.put("settings", "default", STEADY)
    serve(cluster, "web", make_origin("fixed").address)
    one.api.grant("default", "127.0.0.1")

    def issue(name):
        token.write_text(one.ctl("token", "create", "--role", "editor", "-n", "default", name, "--wait").stdout)

    issue("first")
    command = register(cluster, "web", app.address, "--token-file", str(token)).await_text("registered")
    one.kill()
    until(lambda: two.api.cluster()["members"][1]["state"] == "dead", "the node is dead", 30)
    assert "an agent is lost" not in two.log()
    two.kill()
    command.await_text("retrying")
    for node in cluster:
        cluster.restart(node)
    cluster.wait_ready()
    command.await_text("registered", 2)
    assert servers(one, "web") == {"app", "fixed"}

    one.api.write("DELETE", "/v1/tokens/first")
    command.await_text("revoked")
    issue("second")
    command.await_text("registered", 3)
    assert addresses(two, "web") >= {app.address} and command.stop() == 0 and len(addresses(two, "web")) == 1


@pytest.mark.scale
def test_a_partition_removes_nothing(tmp_path):
    """The other side may reach the endpoint. It is removed once all members agree."""
    if os.geteuid() != 0:
        pytest.skip("needs root")
    with private_network(), contextlib.closing(Origin("fixed")) as fixed, contextlib.ExitStack() as stack:
        cluster = Cluster(tmp_path, 3, workers=1)
        stack.callback(cluster.stop)
        gossip_filter.start_all(cluster)
        cluster[0].api.put("settings", "default", SHORTEST)
        names = [f"web{i}" for i in range(6)]  # so that the task falls to both sides
        for name in names:
            serve(cluster, name, fixed.address)
            add(cluster[0], name, "127.0.0.1:9", "vm-1")
        gossip_filter.split(cluster, [cluster[2]])
        end = time.monotonic() + 30  # more than ten timeouts

        def is_over():
            if any(len(addresses(node, name)) != 2 for node in cluster for name in names):
                raise Hopeless("an endpoint was removed during the partition")
            return time.monotonic() > end

        until(is_over, "the partition has lasted", 60, 1)
        gossip_filter.drop()
        until(lambda: all(len(addresses(node, name)) == 1 for node in cluster for name in names), "they go", 90, 1)


@pytest.mark.long
@pytest.mark.timing
def test_the_guides_unit_drains_before_the_application_stops(tmp_path):
    unit = re.findall(r"```ini\n(.*?)```", Path(TOP, "docs/guides/registering.md").read_text(), re.S)[0]
    unit = re.sub(r"https://r1.*", f"http://127.0.0.1:{ADMIN_PORT}", re.sub(r"Environment=SKEIN_CA.*\n", "", unit))
    with private_network(), contextlib.closing(Systemd(tmp_path)) as systemd, contextlib.closing(Origin("b")) as other:
        systemd.wait_booted()
        systemd.configure(workers=1)
        shutil.copy(SKEINCTL, tmp_path / "etc/skeinctl")
        systemd.run("install", "/etc/skeinctl", "/usr/bin/skeinctl")
        (tmp_path / "etc/app.py").write_text(SLOW_APP)
        (systemd.units / "app.service").write_text("[Service]\nExecStart=/usr/bin/python3 /etc/app.py\n")
        (systemd.units / "app-register.service").write_text(unit.replace("10.0.0.5", "127.0.0.1"))
        systemd.systemctl("daemon-reload")
        systemd.systemctl("start", "skeind")
        apply(systemd, backend("app", other.address, namespace="shop", balance="RoundRobin"),
              route("app", "app.test", "app", namespace="shop"))
        (tmp_path / "etc/skein/app.token").write_text(tenant_headers(systemd, "shop")["Authorization"].split()[1])
        systemd.systemctl("enable", "app-register")
        seen = []
        with Load([80], "app.test", expect=lambda answer: seen.append(answer.text) or answer.status == 200) as load:
            for verb in ("start", "restart"):
                systemd.systemctl(verb, "app")
                seen.clear()
                until(lambda: seen.count("a") > 4, "the application serves", 30)
            systemd.systemctl("stop", "app")
            assert addresses(systemd, "app", "shop") == {other.address}
        assert load.lost == [] and systemd.api.metric("skein_backend_retries_total") == 0
