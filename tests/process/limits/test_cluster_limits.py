"""limits.scope: Cluster on real nodes. tests/unit/node/control/limits simulates faults and larger tiers."""

import contextlib
import signal
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from support import client, h2_site
from support.api import apply, backend, route, tcp_route
from support.concurrency import Concurrency
from support.non_owner import start_sharded
from support.ports import free_port
from support.size import sized
from support.upgrade import Generations, TunnelOrigin, echoes, install, open_tunnel, start_installed
from support.wait import SLOW, until


def limited(name, *addresses, limit, scope="Cluster", protocol="Http1", **limits):
    limits = {"requestsPerEndpoint": limit, "scope": scope, "queueTimeout": "60s", **limits}
    return backend(name, *addresses, limits=limits, protocol=protocol)


@pytest.fixture
def app(make_origin):
    gauge = Concurrency()
    gauge.origin = make_origin("app", status=gauge)
    gauge.address = gauge.origin.address
    yield gauge
    gauge.release.set()


def serve(nodes, app, name, limit, **limits):
    apply(nodes, limited(name, app.address, limit=limit, **limits),
          route(name, f"{name}.test", name, timeouts={"server": "5m"}))
    return f"{name}.test"


def leased(node, name):
    prefix = f'skein_endpoint_leased_slots{{backend="default/{name}"'
    return sum(value for series, value in node.api.metrics().items() if series.startswith(prefix))


def states(node):
    return [member["state"] for member in node.api.cluster()["members"]]


def progress(*loads, count=5):
    """Waits until each load has completed some more requests."""
    goals = [load.sent + count for load in loads]
    until(lambda: all(load.sent >= goal for load, goal in zip(loads, goals)), "every node is served", 30)


@contextlib.contextmanager
def loaded(nodes, host, path="/10", clients=6):
    with contextlib.ExitStack() as stack:
        loads = [stack.enter_context(client.Load([node.http_port], host, path, clients)) for node in nodes]
        yield loads
    assert [load.lost for load in loads] == [[]] * len(loads)


def test_the_tier_keeps_one_limit(shared, app, unique):
    host = serve(shared, app, unique, 6)
    until(lambda: [leased(node, unique) for node in shared] == [1, 1, 1], "idle nodes have a slot in advance")
    with loaded(shared, host) as loads:
        progress(*loads, count=20)
    assert app.peak <= 6

    with ThreadPoolExecutor(7) as pool:  # One node gets the whole limit, and then another has to wait.
        held = [pool.submit(shared[0].get, host, "/hold", timeout=60) for _ in range(6)]
        until(lambda: app.now == 6, "one node uses all slots")
        held.append(pool.submit(shared[1].get, host, timeout=60))
        until(lambda: "leases 0, uses 0 and has 1 waiting" in shared[1].api.call(
            "POST", "/v1/explain", {"host": host}, expect=200).text, "explain shows why the request waits")
        app.release.set()
        assert [future.result().status for future in held] == [200] * 7
    assert app.peak == 6


def test_one_slot_serves_every_node_and_protocol(shared, app, unique):
    port, front = free_port(), f"{unique}-front"
    host = serve(shared, app, unique, 1)
    apply(shared, tcp_route(unique, port, unique),
          route(front, f"{front}.test", unique, mirrors=[{"backend": unique}]))
    with loaded(shared, host, "/2", clients=1) as loads:
        for node in shared:
            assert client.request(port, "GET", "/2", host=node.tcp_host, timeout=60).status == 200
        progress(*loads, count=3)
    assert [node.get(f"{front}.test", "/3", timeout=60).status for node in shared] == [200] * 3
    until(lambda: sum(path == "/3" for _, path, _, _ in app.origin.requests) == 6, "the mirrors have arrived")
    assert app.peak == 1
    shared[0].api.delete("tcproutes", unique)


def test_the_scope_needs_a_limit(shared):
    refused = shared[0].api.apply(backend("unlimited", limits={"scope": "Cluster", "queue": 1}), expect=422)
    assert "without connectionsPerEndpoint or requestsPerEndpoint" in refused.text


@pytest.mark.long
@pytest.mark.timing
def test_without_a_queue_only_a_full_endpoint_refuses(shared, app, unique):
    host = serve(shared, app, unique, 1, queue=0)
    assert [node.get(host).status for node in shared.nodes * 10] == [200] * 30
    serve(shared, app, unique, 12, queue=0)
    with ThreadPoolExecutor(12) as pool:
        held = [pool.submit(shared[2].get, host, "/hold", timeout=60) for _ in range(12)]
        until(lambda: app.now == 12, "a burst on an idle node gets the whole limit")
        assert [node.get(host).status for node in shared] == [503] * 3
        app.release.set()
        assert [future.result().status for future in held] == [200] * 12
    series = 'skein_answers_total{status="503",reason="queue_timeout"}'
    assert not any(node.api.metrics().get(series) for node in shared)


@pytest.mark.long
def test_limit_scope_and_endpoints_change_under_load(shared, app, unique):
    host = serve(shared, app, unique, 4, scope="Node")
    with loaded(shared, host, "/30", clients=8) as loads:
        for scope, limit, most in (("Cluster", 4, 4), ("Cluster", 9, 9), ("Cluster", 2, 2), ("Node", 2, 6),
                                   ("Cluster", 5, 5)):
            serve(shared, app, unique, limit, scope=scope)
            progress(*loads, count=12)
            app.reset()
            until(lambda: app.peak >= most, "the limit is used", 30)
            progress(*loads, count=12)
            assert app.peak == most

    with ThreadPoolExecutor(6) as pool:  # Requests at an endpoint that was removed and added again still count.
        held = [pool.submit(shared[0].get, host, "/hold", timeout=60) for _ in range(5)]
        until(lambda: app.now == 5, "all slots are in use")
        apply(shared, limited(unique, "127.0.0.1:1", limit=5))
        serve(shared, app, unique, 5)
        held.append(pool.submit(shared[0].get, host, timeout=60))
        time.sleep(0.5)
        app.release.set()
        assert [future.result().status for future in held] == [200] * 6
    assert app.peak == 5


@pytest.mark.long
def test_long_requests_do_not_block_their_own_node(shared, app, unique):
    host = serve(shared, app, unique, 6)
    with ThreadPoolExecutor(5) as pool:
        held = [pool.submit(shared[0].get, host, "/hold", timeout=60) for _ in range(5)]
        until(lambda: app.now == 5, "one node holds more than its share")
        with loaded(shared, host, "/5", clients=3) as loads:
            progress(*loads, count=20)
        app.release.set()
        assert [future.result().status for future in held] == [200] * 5
    assert app.peak == 6


@pytest.mark.long
def test_http2_endpoints_and_dns_names(shared, app, unique):
    apply(shared, limited(unique, f"localhost:{app.origin.port}", limit=2), route(unique, f"{unique}.test", unique))
    until(lambda: all(node.get(f"{unique}.test").status == 200 for node in shared), "the name is resolved")
    with loaded(shared, f"{unique}.test") as loads:
        progress(*loads, count=20)
    assert app.peak == 2

    gauge = Concurrency()
    endpoint = h2_site.Endpoint(lambda request: gauge("/10") and request.echo())
    try:
        apply(shared, limited(unique, endpoint.address, limit=2, protocol="Http2"))
        with loaded(shared, f"{unique}.test") as loads:
            progress(*loads, count=20)
        assert gauge.peak == 2
    finally:
        endpoint.close()


@pytest.mark.long
def test_a_shard_s_owner_gets_the_whole_limit(make_cluster, app):
    nodes = start_sharded(make_cluster(3))
    host = serve(nodes, app, "app", 6)
    for owner in (nodes[0], nodes[2]):
        selector = f"name={owner.name}"
        apply(nodes, {"kind": "Shard", "metadata": {"name": "all"}, "spec": {"nodeSelector": selector}})
        until(lambda: [node.api.metric("skein_leases") for node in nodes] == [int(node is owner) for node in nodes],
              "only the owner has a lease", 30)
        with loaded(nodes, host, "/30") as loads:
            progress(*loads, count=20)
            assert leased(owner, "app") == 6
    assert app.peak == 6


@pytest.mark.long
def test_nodes_die_restart_and_pause(cluster, app):
    """Each node takes its turn, so one of them is the coordinator."""
    host = serve(cluster, app, "app", 6)
    for victim in cluster:
        survivors = [node for node in cluster if node is not victim]
        with loaded(survivors, host) as loads:
            progress(*loads)
            victim.kill()
            cluster.restart(victim)
            victim.wait_ready()
            with loaded([victim], host) as own:
                progress(*own, *loads)
            victim.process.send_signal(signal.SIGSTOP)
            until(lambda: "dead" in states(survivors[0]), "the paused node is declared dead", 30)
            progress(*loads, count=20)
            with loaded([victim], host) as own:
                victim.process.send_signal(signal.SIGCONT)
                progress(*own, *loads)
        cluster.wait_members()
    assert app.peak == 6

    for node in cluster.nodes[1:]:
        node.kill()
    with loaded([cluster[0]], host, clients=8):
        until(lambda: leased(cluster[0], "app") == 6, "a lone survivor gets the whole limit", 30)
    assert app.peak == 6


def test_a_draining_node_keeps_its_slots_while_another_joins(make_cluster, app):
    cluster = make_cluster(3)
    leaver, stayer, joiner = cluster
    leaver.start(extra=("--node.drainTimeout", "120s"))
    stayer.start(join=[leaver.gossip_address]).wait_ready()
    names = [f"app{i}" for i in range(8)]  # so that the new node coordinates some
    hosts = [serve([leaver, stayer], app, name, 2) for name in names]
    with ThreadPoolExecutor(8) as pool, contextlib.ExitStack() as stack:
        stack.callback(app.release.set)  # so that a failure does not wait for the long requests
        held = [pool.submit(leaver.get, host, "/hold", timeout=120) for host in hosts]
        until(lambda: app.now == 8, "the requests have arrived")
        leaver.terminate()
        until(lambda: "left" in states(stayer), "it has left", 30)
        joiner.start(join=[stayer.gossip_address]).wait_ready()
        for host in hosts:
            with loaded([stayer, joiner], host, clients=3) as loads:
                progress(*loads, count=sized(5, 20))
            assert app.peak == 9
        app.release.set()
        assert [future.result().status for future in held] == [200] * 8
    leaver.check_end()


@pytest.mark.long
def test_upgrades_in_place_keep_the_limit(make_cluster, app):
    cluster = make_cluster(2)
    node, other = cluster
    start_installed(node)
    other.start(join=[node.gossip_address]).wait_ready()
    host = serve(cluster, app, "app", 4)
    with contextlib.closing(Generations(node.data)) as processes, TunnelOrigin() as tunnels, \
            ThreadPoolExecutor(2) as pool, contextlib.ExitStack() as stack:
        apply(cluster, limited("ws", tunnels.address, limit=1, queueTimeout="300ms"), route("ws", "ws.test", "ws"))
        tunnel = open_tunnel(node.http_port)
        with loaded([other], host) as loads, client.Load([node.http_port], host, "/10", 6, failover=True) as own:
            held = []
            stack.callback(app.release.set)  # so that a failure does not wait for the long requests
            for count in (1, 2):
                held.append(pool.submit(node.get, host, "/hold", timeout=120))
                until(lambda: app.holding == count, "the long request has arrived")
                processes.upgrade()
                progress(own, *loads, count=10)
            install(node, "/bin/false")
            processes[-1].send_signal(signal.SIGUSR2)
            progress(own, *loads, count=10)
            assert [each.get("ws.test").status for each in cluster] == [503, 503] and echoes(tunnel)
            app.release.set()
            assert [future.result().status for future in held] == [200] * 2
        assert (app.peak, own.lost) == (4, [])
        processes[0].send_signal(signal.SIGKILL)  # Its slot returns although it cannot give it back.
        assert processes[0].exits()
        node.process = None
        apply(cluster, limited("ws", tunnels.address, limit=1, queueTimeout=f"{int(5 * SLOW) + 1}s"))
        open_tunnel(other.http_port).close()
        tunnel.close()
