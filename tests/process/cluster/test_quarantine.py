"""A node that was away for so long that the others have forgotten what was deleted meanwhile."""

from support.api import backend, documents, policy, route
from support.problems import await_no_problem, await_problem
from support.wait import until

DAYS_91 = {"SKEIN_TEST_CLOCK_OFFSET_MS": str(91 * 24 * 3600 * 1000)}
OLD = 110


def _names(node):
    return {item["metadata"]["name"] for item in node.api.list("routes")}


def _stop(*nodes):
    for node in nodes:
        node.terminate()
    for node in nodes:
        node.cut_short()
    for node in nodes:
        node.check_end()


def test_a_node_returns_after_its_deletions_are_forgotten(make_cluster):
    cluster = make_cluster(3, workers=1)
    cluster.start()
    first, second, away = cluster
    old = [route(f"old{i}", f"old{i}.example.com", "web") for i in range(OLD)]
    kept = route("kept", "kept.example.com", "web")
    first.api.apply(documents(backend("web", "127.0.0.1:1"), kept, *old))

    # Alone, it writes something that nobody hears of; then the others delete, and it hears nothing.
    _stop(first, second)
    away.api.apply(documents(*(route(name, f"{name}.example.com", "web") for name in ("late", "lost"))), ack=None)
    _stop(away)
    cluster.restart(first)
    cluster.restart(second)
    cluster.wait_ready()
    first.api.apply(documents(*old), "?delete=1", ack=None)
    cluster.wait_in_step()
    _stop(first, second)

    for node in (first, second):
        cluster.restart(node, env=DAYS_91)
    cluster.wait_ready()
    for node in (first, second):
        until(lambda node=node: node.api.metric("skein_gossip_rows_purged_total") >= OLD,
              f"{node.name} forgets")

    cluster.restart(away, env=DAYS_91)
    cluster.wait_ready()
    assert _names(away) <= {"kept", "late", "lost"}
    until(lambda: _names(away) == {"kept"}, "the unshared writes go into quarantine", 40)
    assert away.api.metric("skein_deletions_waiting") == 0
    cluster.wait_in_step()
    assert _names(first) == {"kept"}
    shown = first.ctl("quarantine")
    assert "Route/default/late" in shown.stdout and "r3" in shown.stdout, shown.stdout
    await_problem(first, "DeletionsWaiting", says="quarantine")

    result = second.ctl("quarantine", "accept", "Route/default/late")
    assert result.returncode == 0, result.stderr
    assert second.ctl("quarantine", "drop", "all").returncode == 0
    for node in cluster:
        until(lambda node=node: _names(node) == {"kept", "late"}, f"{node.name} has what was decided")
        until(lambda node=node: node.api.metric("skein_quarantined") == 0, f"{node.name} is done")
    await_no_problem(first, "DeletionsWaiting")


def test_a_policy_in_quarantine_closes_its_routes(make_cluster, make_origin):
    cluster = make_cluster(3, workers=1).start()
    first, second, away = cluster
    hosts = ("plain.test", "sealed.test", "free.test")
    first.api.apply(documents(backend("web", make_origin("web").address), route("gone", "gone.test", "web"),
                              *(route(host, host, "web") for host in hosts)))
    _stop(first, second)
    away.api.apply(documents(
        policy("plain", {"allowFrom": ["192.0.2.0/24"]}, hosts=[hosts[0]]),
        policy("sealed", {"auth": {"basic": {"users": "ann:{PLAIN}correct-horse-7"}}}, hosts=[hosts[1]])), ack=None)
    _stop(away)
    for node in (first, second):
        cluster.restart(node)
    cluster.wait_ready()
    first.api.delete("routes", "gone")
    _stop(first, second)
    for node in (first, second):
        cluster.restart(node, env=DAYS_91)
    cluster.wait_ready()
    for node in (first, second):
        until(lambda: node.api.metric("skein_gossip_rows_purged_total") >= 1, f"{node.name} forgets the deletion")
    cluster.restart(away, env=DAYS_91).wait_ready()
    until(lambda: "Policy/default/sealed" in first.ctl("quarantine").stdout, "the Policies are in quarantine", 40, 0.5)
    _stop(first)
    cluster.restart(first, env=DAYS_91).wait_ready()
    assert [first.get(host).status for host in hosts] == [503, 503, 200]
    assert "Policy default/sealed is in quarantine" in str(first.api.get("routes", hosts[1])["status"])
    assert first.ctl("quarantine", "accept", "Policy/default/sealed").returncode == 0
    assert first.ctl("quarantine", "drop", "all").returncode == 0
    assert [first.get(host).status for host in hosts] == [200, 401, 200]
