"""Debian's Alertmanager gives one notification and one resolution for one incident, whatever happens to the sender."""

import time

import pytest

from support.alerts import Alertmanager, Fault, Receiver, await_incident, by_rank, set_alerts
from support.problems import await_no_problem, await_problem
from support.size import sized
from support.wait import until


@pytest.fixture
def manager():
    with Receiver() as receiver, Alertmanager(receiver) as made:
        yield made


def use(node, manager, **fields):
    set_alerts(node, {"name": "manager", "format": "Alertmanager", "url": manager.url}, **fields)


def await_notified(manager, name, *statuses):
    until(lambda: statuses[-1] in manager.notified(name), f"Alertmanager reports {name} as {statuses[-1]}", 90)
    assert manager.notified(name) == list(statuses)


def test_one_alert_and_one_resolution_although_the_sender_is_killed(make_cluster, manager):
    cluster = make_cluster(sized(3, 8), workers=1).start()
    manager.start()
    sender, *_, last = by_rank(cluster)
    use(last, manager, clusterName="edge")
    with Fault(last, "shop") as fault:
        name = fault.subject.split("/")[1]
        fault.begin()
        await_notified(manager, name, "firing")
        opened = await_incident(last, fault.subject, deliveries={"manager": "Sent"})
        (alert,) = manager.firing(name)
        assert alert["labels"] == {"alertname": opened["code"], "severity": opened["severity"].lower(),
                                   "cluster": "edge", "kind": "Endpoint", "namespace": "shop", "name": name}
        assert alert["annotations"]["incident"] == opened["id"] and alert["startsAt"] <= opened["since"]

        sender.kill()
        until(lambda: manager.notified(sender.name), "another node reports the dead one", 90)
        fault.end()
        await_notified(manager, name, "firing", "resolved")
        cluster.restart(sender).wait_ready()
        until(lambda: not manager.firing(sender.name), "the node's alert ends", 90)
        assert manager.notified(name) == ["firing", "resolved"]


@pytest.mark.parametrize("away_s", [0, pytest.param(600, marks=pytest.mark.long)])
def test_nothing_is_lost_while_alertmanager_is_away(make_cluster, manager, away_s):
    """The node's clock is also two hours behind, which would end each alert before it arrives."""
    node = make_cluster(1, workers=1)[0]
    node.start(env={"SKEIN_TEST_CLOCK_OFFSET_MS": "-7200000"}).wait_ready()
    use(node, manager, closeAfter="5s")
    with Fault(node) as brief, Fault(node) as lasting:
        brief_name, lasting_name = (fault.subject.split("/")[1] for fault in (brief, lasting))
        brief.begin()
        lasting.begin()
        await_incident(node, brief.subject)
        brief.end()
        await_incident(node, brief.subject, "Closed", {"manager": "Pending"})
        await_problem(node, "WebhookFailing", "manager")
        time.sleep(away_s)
        manager.start()
        await_notified(manager, lasting_name, "firing")
        await_notified(manager, brief_name, "firing", "resolved")
        await_no_problem(node, "WebhookFailing")

        manager.kill()
        manager.start()
        until(lambda: manager.firing(lasting_name), "an empty Alertmanager gets the open alert again", 60)
    assert not manager.notified("manager")
