"""The alert rules, the Grafana dashboard and the manual agree with the metrics of real nodes.

With SKEIN_UPDATE_DOCS=1, test_reference_is_current rewrites docs/reference/metrics.md.
"""

import json
import os
import re
import subprocess
from contextlib import closing
from pathlib import Path

import pytest
import yaml

from process.observability import metrics_page
from support import exposition
from support.acme_nodes import certificate
from support.api import backend, route, tcp_route
from support.cluster import TOP, Node
from support.pki import Pki, TlsScript, server_context
from support.showcase import HOST, showcase
from support.wait import until

pytestmark = [pytest.mark.timing, pytest.mark.xdist_group("monitoring")]
RULES, CONTROLLER_RULES = (group["rules"] for group in
                           yaml.safe_load(Path(TOP, "deploy/monitoring/alerts.yaml").read_text())["groups"])
PANELS = json.loads(Path(TOP, "deploy/monitoring/grafana-dashboard.json").read_text())["panels"]
TARGETS = [target for panel in PANELS for target in panel["targets"]]
SCRAPE_LABELS = {"instance", "job"}


def create_lazy_series(node, folder):
    """Some series appear only after their first event: 5xx, gRPC, TLS to endpoints and TCP connections."""
    def complete():
        node.get("tls.test")
        node.get("untrusted.test")
        subprocess.run(["curl", "-m5", *(f"http://{node.tcp_host}:{port}/" for port in (9000, 9001))],
                       capture_output=True)
        subprocess.run(["curl", "-m5", "--http2-prior-knowledge", "-d", "", "-HHost: grpc.test", "-HTE: trailers",
                        "-HContent-Type: application/grpc", f"http://127.0.0.1:{node.http_port}/"], capture_output=True)
        scraped = exposition.parse(node.api.call("GET", "/metrics").text)
        missing = [name for name in scraped if re.match("skein_(route|backend)_", name) and not scraped[name].samples]
        assert not missing, missing
        return True

    with closing(TlsScript(server_context(Pki(folder).leaf("tls.test")))) as origin:
        address = f"127.0.0.1:{origin.port}"
        managed = [backend("managed", address), route("managed", "managed.test", "managed")]
        for item in managed:
            item["metadata"]["annotations"] = {"skein.dev/source": "Ingress/default/web", "skein.dev/service": "web"}
        expired = Pki(folder).leaf("expired.test", span=("20200101000000Z", "20200102000000Z"))
        node.api.apply([certificate("expired", expired)])
        node.api.apply([*managed, {"kind": "Shard", "metadata": {"name": "all"}, "spec": {"nodeSelector": "edge"}},
                        backend("tls", address, tls={"verify": "Skip"}, pool={"idlePerEndpoint": 0}),
                        backend("untrusted", address, tls={"serverName": "tls.test"}),
                        backend("grpc", "127.0.0.1:1", protocol="Http2"),
                        backend("shared", "127.0.0.1:1", limits={"requestsPerEndpoint": 1, "scope": "Cluster"}),
                        backend("dead", "127.0.0.1:1"), tcp_route("dead", 9001, "dead"),
                        *(route(name, f"{name}.test", name) for name in ("tls", "untrusted", "grpc"))])
        assert node.api.get("tcproutes", "dead")["status"]["admitted"], "the showcase uses the same port"
        until(complete, "every route and backend metric has a series", 20)


@pytest.fixture(scope="module")
def families(tmp_path_factory):
    """The metrics of the showcase cluster and of a node whose admin API uses TLS."""
    with showcase(tmp_path_factory.mktemp("monitoring")) as cluster:
        create_lazy_series(cluster[0], tmp_path_factory.mktemp("pki"))
        until(lambda: cluster[1].get(HOST).status == 200 and cluster[1].api.metric("skein_forward_sent_total"),
              "r2 forwards a request", 30)
        texts = [node.api.call("GET", "/metrics", expect=200).text for node in cluster]
        secure = Node(cluster.folder, "secure", cluster.key, 1).start(extra=["--admin.tls.selfSigned", "true"])
        cluster.nodes.append(secure)
        scrape = ["curl", "-sf", "--unix-socket", secure.socket, "http://localhost/metrics"]
        texts.append(until(lambda: subprocess.run(scrape, capture_output=True, text=True).stdout, "a scrape", 30))
    merged = {}
    for text in texts:
        for name, family in exposition.parse(text).items():
            if merged.setdefault(name, family) is not family:
                merged[name].samples += family.samples
    return merged


def promtool(*words):
    result = subprocess.run(["promtool", *words], capture_output=True, text=True)
    assert result.returncode == 0, result.stdout + result.stderr


def check_query(families, query, legend=""):
    """Every metric, label and label value that the query names must exist."""
    grouping = re.findall(r"(?:by|without|ignoring|on) \((.*?)\)", query) + re.findall(r"\{\{(\w+)", legend)
    labels = set(SCRAPE_LABELS)
    for metric, matchers in re.findall(r"\b((?:skein|process)_\w+)(?:\{(.*?)\})?", query):
        series = [dict(pairs) for family in families.values() for name, pairs, _ in family.samples if name == metric]
        assert series, f"no series of {metric}"
        labels.update(*series)
        for label, values in re.findall(r'(\w+)[=!~]+"(.*?)"', matchers):
            for value in [] if label in SCRAPE_LABELS else values.split("|"):
                assert any(re.fullmatch(value, one.get(label, "")) for one in series), f"{metric}: no {label}={value}"
    assert set(re.findall(r"\w+", " ".join(grouping))) <= labels, query


def test_the_alert_rules_are_valid():
    promtool("check", "rules", Path(TOP, "deploy/monitoring/alerts.yaml"))


def test_every_alert_fires_only_on_failure():
    cases = Path(TOP, "tests/fixtures/alert_cases.yaml")
    tested = set(re.findall(r'alertname="(\w+)"', cases.read_text()))
    assert tested == {rule["alert"] for rule in RULES + CONTROLLER_RULES}
    promtool("test", "rules", cases)


def test_dashboard_queries_are_valid_promql(tmp_path):
    rules = [{"record": f"panel{i}", "expr": target["expr"].replace("$__rate_interval", "1m")}
             for i, target in enumerate(TARGETS)]
    (tmp_path / "rules").write_text(json.dumps({"groups": [{"name": "dashboard", "rules": rules}]}))
    promtool("check", "rules", tmp_path / "rules")


def test_queries_match_real_series(families):
    for item in RULES + TARGETS:
        check_query(families, item["expr"], item.get("legendFormat", ""))
    for wrong in ('skein_ticket_keys{state="active"}', "skein_readiness", "sum by (route) (skein_ready)"):
        with pytest.raises(AssertionError):
            check_query(families, wrong)


def test_the_manuals_query_selects_one_service(families, tmp_path):
    queries = re.findall(r"```promql\n(.*?)```", Path(TOP, "docs/guides/observability.md").read_text(), re.S)
    (query,) = [text for text in queries if "source_info" in text]
    check_query(families, query.replace('"shop"', '"default"').replace("web-canary", "web"))
    series = []
    for name, good, bad in ("web-canary", 9, 1), ("web", 0, 50):
        label = f'backend="shop/{name}-1"'
        series += [{"series": f'skein_backend_source_info{{{label},source_namespace="shop",source_name="{name}"}}',
                    "values": "1+0x8"},
                   *({"series": f'skein_backend_responses_total{{{label},code="{code}"}}', "values": f"0+{step}x8"}
                     for code, step in (("2xx", good), ("5xx", bad)))]
    check = {"expr": f"round({query})", "eval_time": "2m", "exp_samples": [{"labels": "{}", "value": 90}]}
    (tmp_path / "cases").write_text(
        json.dumps({"tests": [{"interval": "15s", "input_series": series, "promql_expr_test": [check]}]}))
    promtool("test", "rules", tmp_path / "cases")


def test_manual_lists_every_local_response_reason(families):
    page = Path(TOP, "docs/reference/logs.md").read_text()
    for _, pairs, _ in families["skein_answers_total"].samples:
        assert "| `{reason}` | {code} |".format(**dict(pairs)) in page


def test_every_metric_in_the_source_was_scraped(families):
    sources = [path for folder in ("node", "gossip", "admin/server") for path in Path(TOP, folder).rglob("*.[ch]")]
    names = {name for path in sources for name in re.findall(r'"((?:skein|process)_\w+)"', path.read_text())}
    names -= {"process_madvise", "process_vm_readv", "process_vm_writev"}  # system calls
    assert not names - set(families), "use the feature in support/showcase.py"
    assert not [name for name, family in families.items() if not family.samples], "their labels are unknown"


def test_reference_is_current(families):
    text = metrics_page.render(families)
    page = Path(TOP, "docs/reference/metrics.md")
    if os.environ.get("SKEIN_UPDATE_DOCS"):
        page.write_text(text)
    assert page.read_text() == text, "run this test with SKEIN_UPDATE_DOCS=1"


def test_a_metric_needs_a_group():
    assert metrics_page.group_of("skein_dns_zone_new_total") != metrics_page.group_of("skein_dns_new_total")
    with pytest.raises(AssertionError, match="add the prefix"):
        metrics_page.group_of("skein_new_total")
