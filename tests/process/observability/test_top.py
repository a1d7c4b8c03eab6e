"""`top --by` and GET /v1/top. r1 owns every route, and r2 has a TLS admin port, for tokens."""

import contextlib
import json
import random
import signal
import socket
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from support import client
from support.admin_tls import Files, Secure
from support.api import apply, backend, route, tcp_route
from support.cluster import Cluster
from support.origin import Origin
from support.ports import free_port
from support.size import sized
from support.wait import until

pytestmark = pytest.mark.xdist_group("top")

Get = Callable[[str], Any]


@pytest.fixture(scope="module", name="tier")
def fixture_tier(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    cluster: Any = Cluster(tmp_path_factory.mktemp("top"), 2)
    files = Files(tmp_path_factory.mktemp("pki"))
    chain, key = files.server()
    with contextlib.ExitStack() as stack:
        stack.callback(cluster.stop)
        web = stack.enter_context(contextlib.closing(Origin("web")))
        options = ("--cluster.ownerJoin", "300ms", "--node.labels")
        cluster[0].start([], (*options, "name=r1")).wait_ready()
        cluster[1].start([cluster[0].gossip_address],
                         (*options, "name=r2", "--admin.tls.certificate", chain, "--admin.tls.key", key))
        cluster.secure = Secure(cluster[1], files)
        until(lambda: cluster[0].api.metric("skein_owner_members") == 2, "the nodes agree on the members", 30)
        until(lambda: all(member["ready"] for member in cluster[0].api.cluster()["members"]), "both are ready", 30)
        apply(cluster, {"kind": "Shard", "metadata": {"name": "all"}, "spec": {"nodeSelector": "name=r1"}},
              {"kind": "Settings", "metadata": {"name": "default"}, "spec": {"trustedProxies": ["127.0.0.1"]}},
              *(backend("web", web.address, namespace=name) for name in ("default", "shop", "shop2")))
        yield cluster


def getter(tier: Any, token: str = "") -> Get:
    if token:
        return lambda query: tier.secure.call("GET", f"/v1/top?{query}&timeout=15s", token).json()
    return lambda query: tier[0].api.call("GET", f"/v1/top?{query}&timeout=15s").json()


def errors(report: Any) -> dict[str, str]:
    return {node["name"]: node["error"] for node in report["nodes"] if "error" in node}


def rows(get: Get, query: str, total: int) -> dict[str, tuple[int, int, int]]:
    """Waits for `total` requests, and returns the requests, refusals and errors of each key."""
    def complete() -> Any:
        report = get(query)
        assert report["total"]["requests"] == total and not errors(report), report
        return report

    return {row["key"]: (row["requests"], row["refused"], row["errors"])
            for row in until(complete, "all requests are counted")["items"]}


def test_each_request_counts_once_under_its_client_path_and_reason(tier: Any) -> None:
    apply(tier, route("once", "once.test", "web", accessLog=False, denyFrom=["192.0.2.66"]))
    get, scope = getter(tier), "route=default/once"
    assert rows(get, f"by=client&{scope}", 0) == {}
    for node in tier:
        for sender, target, status in (("192.0.2.1", "/a?secret=1", 200), ("2001:db8::1", "/a;secret", 200),
                                       ("2001:db8::2", "http://once.test/b?secret", 200), ("192.0.2.66", "/b", 403)):
            headers = {"Host": "once.test", "X-Forwarded-For": sender}
            assert client.request(node.http_port, "GET", target, headers=headers).status == status
    assert rows(get, f"by=client&{scope}", 8) == {
        "2001:db8::/64": (4, 0, 0), "192.0.2.1": (2, 0, 0), "192.0.2.66": (2, 2, 0)}
    assert rows(get, f"by=path&{scope}", 8) == {"once.test/a": (4, 0, 0), "once.test/b": (4, 2, 0)}
    assert rows(get, f"by=reason&{scope}", 8) == {"200": (6, 0, 0), "403 denied": (2, 2, 0)}
    first = get(f"by=client&limit=1&{scope}")
    assert (first["items"][0]["percent"], first["truncated"], first["maxUndercount"]) == (50, True, 0)


def test_requests_without_a_route_failures_and_connections(tier: Any) -> None:
    port, get = free_port(), getter(tier)
    apply(tier, backend("dead", f"127.0.0.1:{free_port()}"), route("dead", "dead.test", "dead"),
          tcp_route("db", port, "web"))
    until(lambda: socket.create_connection((tier[0].tcp_host, port), 20), "the port is open").close()
    until(lambda: tier[0].api.call("GET", "/v1/traffic?route=default/db").json()["routes"], "that connection ended")
    get("by=reason")
    assert client.request(port, "GET", "/", host=tier[0].tcp_host).status == 200
    assert tier[1].get("dead.test").status == 502
    client.send_raw(tier[1].http_port, "GET /\u009b HTTP/1.0\r\nHost: unrouted.test\r\n\r\n".encode())
    client.send_raw(tier[1].http_port, b"GET / HTTP/1.1\r\nbad header\r\n\r\n")
    assert rows(get, "by=reason", 4) == {
        "tcp": (1, 0, 0), "502 connect_failed": (1, 0, 1), "404 no_route": (1, 1, 0), "400 bad_request": (1, 1, 0)}
    assert set(rows(get, "by=path", 2)) == {"dead.test/", "unrouted.test/%C2%9B"}


def test_the_stated_error_bound_holds_with_more_keys_than_rows(tier: Any) -> None:
    apply(tier, route("flood", "flood.test", respond={"status": 204}))
    chance, total = random.Random(1), sized(2000, 20000)
    paths = [f"/{int(chance.paretovariate(1)) if chance.random() < 0.5 else -i}" for i in range(total)]
    exact, get, query = Counter(paths), getter(tier), "by=path&limit=100&route=default/flood"
    get(query)
    heads = [f"GET {path} HTTP/1.1\r\nHost: flood.test\r\n" for path in paths]
    for start in range(0, total, 500):
        batch = "\r\n".join(heads[start:start + 500]) + "Connection: close\r\n\r\n"
        client.send_raw(tier[0].http_port, batch.encode())
    found = {key.removeprefix("flood.test"): row[0] for key, row in rows(get, query, total).items()}
    bound = get(query)["maxUndercount"]
    assert 0 < bound <= total / 50
    assert all(0 <= exact[path] - count <= bound for path, count in found.items())
    assert all(path in found for path, count in exact.items() if count > total / 50)
    assert list(found)[:3] == ["/1", "/2", "/3"]


def test_a_tenant_sees_only_its_routes_and_cannot_take_the_places_of_others(tier: Any) -> None:
    apply(tier, route("own", "own.test", "web", namespace="shop"),
          route("other", "other.test", "web", namespace="shop2"))
    own, other = (getter(tier, tier.secure.token(name, "viewer", "-n", name)) for name in ("shop", "shop2"))
    assert rows(own, "by=path", 0) == {}
    for host in ("other.test", "unrouted.test", "own.test"):
        tier[1].get(host)
    assert rows(own, "by=path", 1) == {"own.test/": (1, 0, 0)}
    for query in ("namespace=shop2", "route=shop2/other"):
        assert own(f"by=path&{query}")["status"] == 403
    assert [len(errors(own(f"by=path&route=shop/{i}"))) for i in range(5)] == [0, 0, 0, 2, 2]
    assert "4 for those of one namespace" in errors(own("by=path&route=shop/own"))["r1"]
    assert not errors(other("by=path")) and not errors(getter(tier)("by=path&route=shop/own"))


def test_the_command(tier: Any) -> None:
    apply(tier, route("busy", "busy.test", "web", namespace="shop2"))

    def top(*options: str) -> str:
        with ThreadPoolExecutor(1) as pool:
            running = pool.submit(tier[0].ctl, "top", "--every", "300ms", *options)
            until(lambda: tier[1].get("busy.test", headers={"X-Forwarded-For": "192.0.2.9"}) and running.done(),
                  "top ends", 30)
        assert running.result().returncode == 0, running.result()
        return str(running.result().stdout)

    lines = top("--by", "client", "-n", "shop2", "--route", "busy").splitlines()
    assert lines[0].split()[0] == "CLIENT" and lines[1].split()[0:3:2] == ["192.0.2.9", "100.0"]
    assert json.loads(top("--by", "path", "--route", "shop2/busy", "-o", "json"))["items"][0]["key"] == "busy.test/"
    for options, text in ((["--by", "clinet"], "expected client"), (["--limit", "3"], "need --by"),
                          (["--by", "path", "--every", "1m"], "up to 9s"), (["--by", "path", "r1"], "SERVER")):
        result = tier[0].ctl("top", *options)
        assert result.returncode == 2 and text in result.stderr
    for query in ("by=", "limit=101&by=path", "route=a&by=path", "route=/&by=path", "route=a/b&namespace=c&by=path"):
        assert getter(tier)(query)["detail"].startswith(query.split("=")[0])


def test_a_dry_run_of_a_ban_only_warns(tier: Any) -> None:
    token = {"metadata": {"name": "behind-proxy"}, "spec": {"role": "Admin"}}
    headers = {"Authorization": "Bearer " + tier[0].api.write("POST", "/v1/tokens", token, expect=201).json()["secret"],
               "X-Forwarded-For": "junk, 2001:db8::7"}

    def warnings(address: str) -> str:
        return " ".join(tier[0].api.call("POST", "/v1/bans?dryRun=true", {"addresses": [address], "duration": "1h"},
                                         headers, expect=200).json()["warnings"])

    assert warnings("192.0.2.1") == ""
    assert "your own address" in warnings("2001:db8::/64")
    assert "your own address" in warnings("127.0.0.1") and "trusted proxy" in warnings("127.0.0.1")
    assert tier[0].api.list("bans") == [] and "/v1/bans" not in tier[0].ctl("audit").stdout


def test_a_silent_node_is_named(tier: Any) -> None:
    tier[1].process.send_signal(signal.SIGSTOP)
    try:
        result = tier[0].ctl("top", "--by", "reason", "--every", "1ms")
    finally:
        tier[1].process.send_signal(signal.SIGCONT)
    assert result.returncode == 0 and "no data from node r2" in result.stderr
