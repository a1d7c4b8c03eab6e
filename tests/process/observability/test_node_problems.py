"""What the cluster reports about a node that is stopped, is killed or fails to upgrade."""

import contextlib
import signal

from support.alerts import Receiver, set_alerts
from support.cluster import SKEIND, skeinctl
from support.problems import await_problem, problems
from support.upgrade import Generations, start_installed
from support.upgrade_faults import expect_failure, install_script
from support.wait import until

KILL_LOGGED = "did not stop cleanly"


def test_a_node_that_stays_away_resolves_none_of_its_incidents(make_cluster):
    def states():
        return {item["code"]: item["state"] for item in peer.api.list("incidents")}

    def resolutions():
        return [request.body for request in receiver.got("chat") if "Resolved" in request.body]

    peer, node = make_cluster(2, workers=1)
    peer.start().wait_ready()
    start_installed(node, join=[peer.gossip_address])
    with Receiver() as receiver:
        set_alerts(peer, receiver.webhook("chat", format="Text"), closeAfter="1s",
                   heartbeat={"url": f"{receiver.url}/beat", "interval": "1s"})
        install_script(node, f'#!/bin/sh\nexec {SKEIND} "$@" --log.acess off\n')
        expect_failure(node, "exited")
        until(lambda: any("log[.]acess" in request.body for request in receiver.got("chat")), "the reason is sent", 30)

        node.stop()
        beats = len(receiver.got("beat"))
        until(lambda: len(receiver.got("beat")) >= beats + 6, "closeAfter passes several times", 60)
        assert states()["UpgradeFailed"] == "Open" and not resolutions()
        await_problem(peer, "NodeStopped", node.name, "after a failed upgrade", severity="Warning")
        assert peer.ctl("problems", "--nagios").returncode == 1

        assert peer.ctl("forget", node.name).returncode == 0
        until(lambda: set(states().values()) == {"Closed"}, "the incidents of a forgotten node close", 30)
        until(lambda: any("UpgradeFailed" in line and "the node is out of service" in line
                          for text in resolutions() for line in text.splitlines()), "the message says why", 30)


def test_a_stop_keeps_its_age_across_restarts_of_the_other_nodes(make_cluster):
    cluster = make_cluster(3, workers=1).start()
    witness, late, stopped = cluster
    late.stop()
    stopped.stop()
    since = await_problem(witness, "NodeStopped", stopped.name, severity="Notice")["since"]
    witness.end()
    later = {"SKEIN_TEST_CLOCK_OFFSET_MS": str(11 * 60000)}
    cluster.restart(witness, env=later, extra=["--node.joinWait", "1s"]).wait_ready()
    assert await_problem(witness, "NodeStopped", stopped.name, severity="Warning", timeout=10)["since"] <= since
    cluster.restart(late, env=later).wait_ready()
    assert await_problem(late, "NodeStopped", stopped.name, severity="Warning", timeout=10)["since"] <= since


def test_kills_are_a_notice_and_then_a_warning(make_cluster):
    node = make_cluster(1, workers=1).start()[0]
    for count, severity in enumerate(("Notice", "Notice", "Warning"), 1):
        node.kill()
        node.start().wait_ready()
        await_problem(node, "NodeKilled", node.name, severity=severity, timeout=10)
        assert node.log().count(KILL_LOGGED) == count
    assert node.api.metric("skein_last_crash_timestamp_seconds") == 0, "crash containment does not count them"
    node.end()
    node.start().wait_ready()
    await_problem(node, "NodeKilled", node.name, severity="Warning")
    node.end()
    node.start(env={"SKEIN_TEST_CLOCK_OFFSET_MS": str(11 * 60000)}, join=["127.0.0.1:9"],
               extra=["--node.joinWait", "1s"]).wait_ready()
    await_problem(node, "JoinUnanswered")  # the node has made its list
    assert not problems(node, "NodeKilled") and node.log().count(KILL_LOGGED) == 3


def test_other_ends_of_a_process_are_no_kill(make_cluster, tmp_path):
    node = make_cluster(1, workers=1).start()[0]
    assert node.ctl("backup", str(tmp_path / "backup.db")).returncode == 0
    with contextlib.closing(Generations(node.data)) as processes:
        processes.upgrade()
        assert node.wait_exit() == 0
        processes[-1].send_signal(signal.SIGTERM)
        assert processes[-1].exits()
    node.start().wait_ready().end()  # with a second SIGTERM
    node.start().wait_ready().kill()
    assert skeinctl("restore", str(tmp_path / "backup.db"), "--data-dir", node.data).returncode == 0
    node.start().wait_ready()
    assert KILL_LOGGED not in node.log()

    with contextlib.closing(Generations(node.data)) as processes:
        processes.upgrade()
        assert node.wait_exit() == 0
        processes[-1].send_signal(signal.SIGKILL)
        assert processes[-1].exits()
    node.start().wait_ready()
    await_problem(node, "NodeKilled", node.name, severity="Notice", timeout=10)
