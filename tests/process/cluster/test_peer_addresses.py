"""Settings and commands that name a node refuse addresses that cannot name one."""

import pathlib
from typing import Any

import pytest

from support.cluster import run_skeind, skeinctl
from support.netns import private_network


@pytest.mark.parametrize("setting, value, cause", [
    ("cluster.join", "0.0.0.0:7946", "unspecified"),
    ("cluster.join", "127.0.0.1:7946,[::]:7946", "unspecified"),
    ("cluster.join", "[::ffff:0.0.0.0]:7946", "unspecified"),
    ("cluster.join", "*:7946", "unspecified"),
    ("cluster.join", "0:7946", "unspecified"),
    ("cluster.join", "224.0.0.1:7946", "multicast"),
    ("cluster.join", "[ff02::1]:7946", "multicast"),
    ("cluster.join", "255.255.255.255:7946", "broadcast"),
    ("cluster.join", "127.255.255.255:7946", "broadcast address of a local network"),
    ("cluster.join", "127.0.0.300:7946", "127.0.0.300"),
    ("cluster.join", "a..test:7946", "a..test"),
    ("cluster.join", "a/b.test:7946", "a/b.test"),
    ("cluster.join", "a" * 64 + ".test:7946", "aaaa"),
    ("cluster.join", "127.0.0.1:0", "address:port"),
    ("cluster.advertise", "[::ffff:0.0.0.0]:7946", "unspecified"),
    ("cluster.advertise", "[::ffff:224.0.0.1]:7946", "multicast"),
    ("cluster.advertise", "255.255.255.255:7946", "broadcast"),
    ("cluster.bind", "224.0.0.1:7946", "multicast"),
    ("cluster.beatBind", "224.0.0.1:7947", "multicast"),
    ("listen.cluster", "255.255.255.255:7947", "broadcast"),
])
def test_new_node_refuses(make_cluster: Any, setting: str, value: str, cause: str) -> None:
    node = make_cluster(1)[0]
    with private_network():
        for mode in (["--check"], []):
            result = run_skeind(*node.arguments(), f"--{setting}", value, *mode)
            assert result.returncode == 64 and setting in result.stderr and cause in result.stderr, result.stderr


def test_unusual_names_are_accepted(make_cluster: Any) -> None:
    join = ["Peer.Test.:7946", "app_skein_1:7946", "3f2a9c:7946", "127.1:7946"]
    with private_network():
        result = run_skeind(*make_cluster(1)[0].arguments(join), "--check")
    assert result.returncode == 0, result.stderr


def test_node_that_has_run_before_still_starts(make_cluster: Any) -> None:
    node = make_cluster(1)[0]
    node.start().wait_ready().end()
    join = [f"0.0.0.0:{node.gossip_port}"]
    assert run_skeind(*node.arguments(join), "--check").returncode == 0
    node.start(join, extra=["--node.joinWait", "100ms"]).wait_ready()
    assert "is the unspecified address" in node.log()


@pytest.fixture(scope="module")
def key() -> str:
    return str(skeinctl("keygen").stdout)


@pytest.mark.parametrize("words, cause", [
    ("join 0.0.0.0", "not a unicast address"),
    ("join ::", "not a unicast address"),
    ("join [::ffff:0.0.0.0]", "not a unicast address"),
    ("join 127.0.0.1 224.0.0.1", "not a unicast address"),
    ("join 255.255.255.255:7946", "not a unicast address"),
    ("join _gossip._tcp.peers.test", "SRV name"),
    ("init --advertise ff02::1", "not a unicast address"),
    ("init --advertise 127.0.0.1:0", "no port from 1"),
])
def test_setup_refuses(tmp_path: pathlib.Path, key: str, words: str, cause: str) -> None:
    result = skeinctl(*words.split(), "--key-file", "-", "--config-dir", str(tmp_path), stdin=key)
    assert result.returncode != 0 and cause in result.stderr, result.stderr
    assert not list(tmp_path.iterdir())


def test_join_keeps_the_final_dot(tmp_path: pathlib.Path, key: str) -> None:
    result = skeinctl("join", "peer.test.", "--key-file", "-", "--config-dir", str(tmp_path), stdin=key)
    assert result.returncode == 0, result.stderr
    assert "peer.test.:7946" in (tmp_path / "skein.yaml").read_text()
