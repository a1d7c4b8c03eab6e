"""firstByteMs of /v1/traffic: long responses raise the duration of requests, but not their time to first byte."""

import contextlib
import http.client
import socket
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from support import releases
from support.api import apply, backend, route
from support.long_responses import FILE, STREAM_S, fixture_origin  # noqa: F401
from support.wait import until

pytestmark = pytest.mark.timing


def traffic(node, requests, query=""):
    def counted():
        response = node.api.call("GET", f"/v1/traffic?window=60s&{query}", expect=200).json()
        return response["total"]["requests"] == requests and response

    return until(counted, f"{requests} requests are counted")


def download_slowly(node):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.http_port)) as connection:
        connection.connect()
        connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 16)
        connection.request("GET", "/file", headers={"Host": "files.test"})
        response = connection.getresponse()
        time.sleep(STREAM_S)
        assert response.read() == FILE


def test_streams_and_downloads_count_until_their_headers(make_cluster, origin):
    cluster = make_cluster(2, workers=1).start()
    apply(cluster, backend("web", origin), route("app", "app.test", "web"), route("slow", "slow.test", "web"),
          route("files", "files.test", "web", cache={"defaultTtl": "1h", "objectBytes": 32 << 20}))
    assert cluster[1].get("files.test", "/file").body == FILE
    with ThreadPoolExecutor(4) as pool:
        others = [pool.submit(node.get, "app.test", "/events") for node in cluster]
        others += [pool.submit(cluster[1].get, "slow.test", "/slow"), pool.submit(download_slowly, cluster[1])]
        assert all(cluster[0].get("app.test").status == 200 for _ in range(20))
        for other in others:
            other.result()
    rows = {row["name"]: row for row in traffic(cluster[0], 25)["routes"]}
    assert rows["default/files"]["cacheHits"] == 1
    for name in ("default/app", "default/files"):
        assert rows[name]["latencyMs"]["p99"] > 2500 and rows[name]["firstByteMs"]["p99"] <= 2500, rows[name]
    assert rows["default/slow"]["firstByteMs"]["p50"] > 1000
    for key in ("firstByte", "latency"):
        times = [row[f"{key}Ms"]["p99"] for row in traffic(cluster[0], 25, f"sort={key}")["routes"]]
        assert times == sorted(times, reverse=True)
    for query in ("", "?route=default/app"):
        points = cluster[0].api.call("GET", f"/v1/traffic/history{query}", expect=200).json()["points"]
        assert max(point["firstByteMs"]["p99"] for point in points if point["requests"]) <= 2500


@pytest.mark.old_release
def test_a_member_without_the_field_contributes_its_durations(make_cluster, origin):
    new, old = cluster = make_cluster(2, workers=1)
    old.program = releases.skeind_of(releases.THIRD)
    apply(cluster.start(), backend("web", origin), route("app", "app.test", "web"))
    with ThreadPoolExecutor(2) as pool:
        assert list(pool.map(lambda node: node.get("app.test", "/events").status, cluster)) == [200, 200]
    own, other = sorted(traffic(new, 2, "sort=firstByte")["nodes"], key=lambda row: row["name"])
    assert own["firstByteMs"]["p99"] <= 1000 and other["firstByteMs"] == other["latencyMs"]
    assert traffic(old, 2)["total"]["latencyMs"]["p50"] > 2500
