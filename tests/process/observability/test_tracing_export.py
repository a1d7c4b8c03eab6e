"""Settings.tracing as an object, and the export to collectors that are slow, dead or wrong."""

import json
import os
import ssl
import threading
import time

import pytest

from support import client, otlp, x509
from support.api import apply, route
from support.cluster import Cluster
from support.ports import free_port
from support.problems import await_no_problem, await_problem
from support.wait import until

pytestmark = [pytest.mark.skipif(otlp.schema() is None, reason=otlp.INSTALL),
              pytest.mark.xdist_group("tracing_export")]

SECRET = "s3cr3t-t0ken"
ROUTE = route("fixed", "a.test", respond={"body": "ok"})  # one span for each request


@pytest.fixture(scope="module")
def _node(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("export"), 1, workers=1).start()
    apply(cluster, ROUTE)
    yield cluster[0]
    cluster.stop()


@pytest.fixture
def node(_node):
    _node.sent, before = 0, counts(_node)
    _node.counted = lambda: {key: value - before[key] for key, value in counts(_node).items() if value != before[key]}
    yield _node
    _node.api.put("settings", "default", {})
    until(lambda: sum(_node.counted().values()) == _node.sent, "every span is counted")


@pytest.fixture
def collector():
    made = otlp.Collector()
    yield made
    made.close()


def counts(node):
    metrics = node.api.metrics()
    return {"exported": metrics["skein_tracing_spans_exported_total"],
            **{reason: metrics[f'skein_tracing_spans_dropped_total{{reason="{reason}"}}']
               for reason in ("full", "rejected", "expired", "stopped")}}


def configure(node, url, expect=(200, 201), **tracing):
    return node.api.put("settings", "default", {"tracing": {"url": url, **tracing}}, expect=expect)


def send(node, count=1, path="/"):
    head = f"GET {path} HTTP/1.1\r\nHost: a.test\r\n".encode()
    responses = client.send_raw(node.http_port, (head + b"\r\n") * (count - 1) + head + b"Connection: close\r\n\r\n")
    assert responses.count(b"HTTP/1.1 200 ") == count
    node.sent += count


def warnings(node):
    return " ".join(node.api.get("settings", "default").get("status", {}).get("warnings", []))


def wait_warning(node, text):
    until(lambda: text in warnings(node), f"the status says: {text}")


def test_invalid_settings_are_refused(node):
    url = "http://127.0.0.1:4318"
    for field, tracing in [
        *(("url", {"url": text}) for text in (None, "collector:4318", "grpc://c", "http://", "http://c:99999",
                                              f"http://user:{SECRET}@c", "http://c/a b", "http://c/#a")),
        *(("percent", {"percent": number}) for number in (-1, 100.5, "many")),
        *(("headers", {"headers": text}) for text in (SECRET, f"Authorization: {SECRET}=", f"a={SECRET}%0d%0ab: c",
                                                      "a=", "a=%zz", "a=Bearer ${TOKEN}", "a=b," * 17,
                                                      f"Content-Length={SECRET}")),
        ("serviceName", {"serviceName": ""}), ("attributes", {"attributes": {"service.name": "a"}}),
        ("ca", {"ca": x509.issue("ca").pem}), ("followParent", {"followParent": "Sometimes"}),
    ]:
        text = configure(node, expect=422, **{"url": url, **tracing}).text
        assert f"spec.tracing.{field}" in text and SECRET not in text, tracing
    assert "did you mean url?" in configure(node, url, expect=422, endpoint=url).text
    assert "OTLP over gRPC" in configure(node, "http://127.0.0.1:4317").text


@pytest.mark.parametrize("percent", ["0.1", "33.3", "100", "1.0e-05"])
def test_percent_keeps_its_spelling(node, percent):
    manifest = ("kind: Settings\nmetadata: {name: default}\n"
                f"spec: {{tracing: {{url: 'http://127.0.0.1:{free_port()}', percent: {percent}}}}}\n")
    node.api.apply(manifest)
    as_json = node.api.call("GET", "/v1/settings/default").text
    assert json.loads(as_json, parse_float=str, parse_int=str)["spec"]["tracing"]["percent"] in (percent, "1e-5")
    exported = node.ctl("export").stdout
    assert f"percent: {percent}\n" in exported and f"percent: {percent}\n" in node.ctl("get", "settings", "default",
                                                                                       "-o", "yaml").stdout
    assert node.ctl("diff", "-f", "-", stdin=exported).returncode == 0
    changed = node.ctl("diff", "-f", "-", stdin=manifest.replace(f"percent: {percent}", "percent: 0.7")).stdout
    assert "0.7" in changed and "0.69" not in changed and "0000" not in changed


def test_headers_are_secret_and_stay_with_their_url(node, collector):
    def exported(url, **tracing):
        configure(node, url, **tracing)
        before = len(collector.requests)
        send(node)
        until(lambda: len(collector.requests) > before and node.counted() == {"exported": node.sent}, "it is exported")
        return collector.requests[-1].path, collector.requests[-1].headers["Authorization"]

    headers = f"Authorization=Bearer%20{SECRET}%2C, X-Scope = a"
    assert exported(collector.url + "/", headers=headers) == ("/v1/traces", f"Bearer {SECRET},")
    assert collector.requests[-1].headers["X-Scope"] == "a"
    assert exported(collector.url + "/", followParent="Never") == ("/v1/traces", f"Bearer {SECRET},")
    assert collector.requests[-1] is collector.requests[-2], "the connection is kept"
    commands = ["export"], ["get", "settings", "-o", "json"], ["history", "settings", "default"]
    shown = [node.ctl(*words).stdout for words in commands]
    assert all(shown)
    assert SECRET not in "".join([*shown, node.api.call("GET", "/v1/audit").text, node.log()])
    for folder, _, names in os.walk(node.data):
        for name in names:
            with open(os.path.join(folder, name), "rb") as file:
                assert SECRET.encode() not in file.read()

    def move(path, query="?strict", expect=200):
        patch = {"spec": {"tracing": {"url": collector.url + path}}}
        return node.api.write("PATCH", f"/v1/settings/default{query}", patch, expect=expect).text

    move("/v1/traces")  # the same destination
    assert exported(collector.url)[1] == f"Bearer {SECRET},"
    refusal = move("/other", expect=409)
    assert "tracing.headers would be removed" in refusal and SECRET not in refusal
    move("/other", "")
    assert exported(collector.url + "/other") == ("/other", None)
    configure(node, collector.url, headers=headers)
    assert exported(collector.url, headers="") == ("/v1/traces", None)


def test_retries_respect_retry_after(node, collector):
    times, replies = [], [(429, {"Retry-After": "1"}, b""), (502, {}, b""), (200, {}, b"")]
    warned = threading.Event()

    def reply():
        times.append(time.monotonic())
        return replies.pop(0) if len(replies) > 1 or warned.is_set() else (502, {}, b"")

    collector.reply = reply
    configure(node, collector.url)
    send(node)
    wait_warning(node, "the collector responded with")
    warned.set()
    until(lambda: node.counted() == {"exported": 1} and not warnings(node), "the retry succeeds")
    assert times[1] - times[0] >= 0.99 and len(collector.spans) == 1


def test_refusals_are_counted_and_explained(node, collector):
    def partial(count, message):
        response = otlp.schema().ExportTraceServiceResponse()
        response.partial_success.rejected_spans, response.partial_success.error_message = count, message
        return 200, {}, response.SerializeToString()

    configure(node, collector.url, headers=f"X-Key={SECRET}")
    for reply, text in [((401, {}, b""), "401; check tracing.headers"),
                        (partial(1, "old\x1b[2J"), "1 of 1 spans: old?"),
                        ((307, {"Location": collector.url + "/moved"}, b""), "redirects are not followed"),
                        (partial(2 ** 60, f"bad key {SECRET}"), "rejected 1 of 1 spans"),
                        ((200, {}, b"\r\n<html>Jaeger UI</html>"), "a web page instead of OTLP"),
                        ((200, {}, b"x" * 100000), "the response is larger than")]:
        collector.reply = lambda: reply
        send(node)
        wait_warning(node, text)
        assert SECRET not in warnings(node) + node.log()
        assert node.counted() == {"rejected": node.sent}
    assert len(collector.requests) == node.sent


def test_a_stalled_collector_costs_only_counted_spans(node, collector):
    release = threading.Event()
    stalled = otlp.Collector(decodes=False)
    stalled.reply = lambda: release.wait(120) and (503, {}, b"")
    configure(node, stalled.url)
    path = "/?" + "sig=1&" * 340  # redaction doubles it
    # On a busy machine, the worker's buffer can overflow before the batches are full.
    until(lambda: any(send(node, 100, path) for _ in range(5)) or 0 < node.counted().get("full", 0) < node.sent - 1500,
          "the buffers fill", 60)
    until(lambda: warnings(node), "the status reports it")
    configure(node, collector.url)
    until(lambda: sum(node.counted().values()) == node.sent, "the new collector gets the waiting spans")
    assert len({span.id for span in collector.spans}) == node.counted()["exported"] > 1000
    assert max(int(request.headers["Content-Length"]) for request in collector.requests) < 600000
    release.set()
    stalled.close()


def test_a_dead_collector_is_reported(node):
    configure(node, f"http://127.0.0.1:{free_port()}")
    send(node)
    wait_warning(node, "connect")
    await_problem(node, "TracingFailing", says="connect", severity="Warning")
    node.api.put("settings", "default", {})
    until(lambda: node.counted() == {"stopped": 1} and not warnings(node), "the span is dropped")
    await_no_problem(node, "TracingFailing")


@pytest.mark.long
def test_spans_expire(node, collector):
    collector.reply = lambda: (503, {"Retry-After": "86400"}, b"")
    configure(node, collector.url)
    send(node)
    until(lambda: node.counted() == {"expired": 1}, "the span expires", 45)
    collector.reply = lambda: (200, {}, b"")
    send(node)
    until(lambda: node.counted() == {"expired": 1, "exported": 1}, "the export resumes")


def test_the_certificate_of_the_collector_is_verified(node, tmp_path):
    ca = x509.issue("ca")
    leaf = x509.issue("localhost", ca)
    (tmp_path / "leaf.pem").write_text(leaf.chain + leaf.key_pem)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "leaf.pem")
    collector = otlp.Collector(context)
    configure(node, collector.url)
    send(node)
    wait_warning(node, "check tracing.ca")
    assert collector.requests == []
    configure(node, collector.url, ca=ca.pem)
    until(lambda: node.counted() == {"exported": 1}, "the span is exported")
    collector.close()


@pytest.mark.parametrize("stalls", [False, True])
def test_shutdown_flushes_within_a_bound(make_cluster, collector, stalls):
    (node,) = make_cluster(1, workers=2).start()
    node.sent, release = 0, threading.Event()
    collector.reply = lambda: (not stalls or release.wait(120)) and (200, {}, b"")
    apply(node, ROUTE)
    for _ in range(3):  # the thread ends and starts again
        node.api.put("settings", "default", {})
        configure(node, collector.url)
    send(node, 5)
    node.stop()
    assert collector.requests and len(collector.spans) == (0 if stalls else 5)
    release.set()
