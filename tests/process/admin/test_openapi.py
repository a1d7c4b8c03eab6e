"""Every operation of the admin API succeeds on real nodes and matches /openapi.json."""

import base64
import contextlib
import http.client
import json
import re
import subprocess
from pathlib import Path
from urllib.parse import quote

import pytest
import yaml
from jsonschema import Draft202012Validator

from support.api import route
from support.cluster import TOP, Node
from support.openapi import Contract
from support.ports import free_port
from support.showcase import HOST, showcase
from support.size import sized
from support.wait import until
from support.x509 import issue

ALONE = ["--node.joinWait", "100ms"]
DAYS_91 = {"SKEIN_TEST_CLOCK_OFFSET_MS": str(91 * 24 * 3600 * 1000)}


@pytest.fixture(scope="module")
def api(module_site):
    return module_site(size=1).api


def test_every_operation_has_schemas(api):
    contract = Contract(api)
    schemas = list(contract.document["components"]["schemas"].values())
    for operation in contract.operations.values():
        schemas += [parameter["schema"] for parameter in operation["parameters"]]
        for body in (*operation["responses"].values(), operation.get("requestBody", {})):
            schemas += [media["schema"] for media in body.get("content", {}).values()]
    assert all(schemas)
    for schema in list({str(schema): schema for schema in schemas}.values())[::sized(10, 1)]:
        Draft202012Validator.check_schema(schema)
    messages = re.findall(r"^message (\w+)", Path(TOP, "proto/objects.proto").read_text(), re.M)
    assert not set(messages) & set(yaml.safe_load(Path(TOP, "admin/server/openapi.yaml").read_text())["schemas"])
    kinds = [kind["kind"] for kind in api.call("GET", "/v1").json()["kinds"]]
    assert not set(messages) & {*(f"{name}Patch" for name in messages), *(f"{kind}List" for kind in kinds)}


def test_every_operation_suits_client_generators(api):
    contract = Contract(api)
    ids = [operation["operationId"] for operation in contract.operations.values()]
    assert len(set(ids)) == len(ids) and all(re.fullmatch(r"[a-z][A-Za-z]+", name) for name in ids)
    assert {"listPolicies", "listTcpRoutesInNamespace", "getAddressList", "putSettings", "patchRoute"} <= set(ids)
    assert [contract.operations[method, "/v1/settings/{name}"]["x-role"] for method in ("GET", "PUT")] == [
        "viewer", "admin"]
    for key, operation in contract.operations.items():
        [tag] = operation["tags"]
        assert re.fullmatch(r"[A-Z][A-Za-z]+", tag)
        statuses = [int(status) for status in operation["responses"] if status != "default"]
        assert 200 <= min(statuses) <= 202
        for status in statuses:
            content = contract.response(key, status).get("content", {})
            assert bool(content) == (status != 304) and ("application/problem+json" in content) == (status >= 400)
        assert (401 in statuses) == (operation.get("security") != [])
        assert (412 in statuses) == ("If-Match" in [parameter["name"] for parameter in operation["parameters"]])
        assert all(parameter["description"] for parameter in operation["parameters"])


def test_a_patch_takes_any_fields_and_null(api):
    schemas = Contract(api).document["components"]["schemas"]
    patches = [name for name in schemas if name.endswith("Patch")]
    assert {"RoutePatch", "RouteTlsPatch", "SettingsSpecPatch"} <= set(patches)
    for name in patches:
        whole = schemas[name.removesuffix("Patch")]
        fields = [field for field, schema in whole["properties"].items() if not schema.get("readOnly")]
        assert list(schemas[name]["properties"]) == fields and "required" not in whole
        validator = Draft202012Validator({**schemas[name], "components": {"schemas": schemas}})
        validator.validate({field: None for field in fields if "const" not in whole["properties"][field]})


def test_every_operation_declares_its_errors(make_cluster):
    """Sends each operation requests that are wrong in different ways."""
    node = make_cluster(1).start()[0]
    contract = Contract(node.api)
    viewer = contract.call("POST", "/v1/tokens", {"metadata": {"name": "v"}, "spec": {"role": "Viewer"}})["secret"]
    seen = set()
    for method, path in contract.operations:
        url = re.sub(r"\{\w+\}", "absent", path) + ("?since=0" if path == "/v1/watch" else "")
        body = "{" if method != "GET" else None
        cases = [(url, body, {}), (url.partition("?")[0] + "?unknown=1", body, {}),
                 (url, body, {"Authorization": "Bearer skein_wrong"} if path == "/v1/apply" else {"Host": "a.test"}),
                 (url, body, {"Authorization": f"Bearer {viewer}"}), (url, body, {"Content-Type": "image/png"}),
                 (url, body and '{"unknown": 1}', {}), (url, body, {"If-Match": '"stale"'})]
        for target, text, headers in cases[:2] if path == "/v1/backup" else cases:
            response = node.api.call(method, target, text, headers)
            declared = contract.response((method, path), response.status)
            assert response.headers["content-type"].partition(";")[0] in declared["content"], (method, target)
            seen.add(response.status)
    assert seen >= {400, 401, 403, 404, 412, 415, 422}


def test_every_property_is_described(api):
    properties = []

    def collect(schema):
        properties.extend(schema.get("properties", {}).items())
        return schema

    schemas = json.loads(api.call("GET", "/openapi.json").text, object_hook=collect)["components"]["schemas"]
    assert len(properties) > 1200
    assert [name for name, schema in properties if not schema.get("description", "").endswith(".")] == []
    spec = schemas["RouteSpec"]["properties"]
    tiers = [field["x-tier"] for field in spec.values()]
    assert tiers == sorted(tiers, key=["core", "advanced", "import"].index) and tiers.count("core") == 9
    assert (spec["aliases"]["maxItems"], spec["aliases"]["x-since"]) == (100, "0.3")


def test_manual_lists_every_operation(api):
    page = Path(TOP, "docs/reference/api.md").read_text()
    for row in api.call("GET", "/v1").json()["endpoints"]:
        section = page.partition(f"### Role: {row['role']}\n")[2].partition("\n#")[0]
        assert f"- `{row['method']} {row['path']}`: {row['doc']}\n" in section


def node_operations(call):
    call("POST", "/v1/tokens", {"metadata": {"name": "ci"}, "spec": {"role": "Viewer"}})
    for url in ("/", "/web/main.js", "/web/style.css", "/web/icon.svg", "/healthz", "/readyz", "/metrics",
                "/openapi.json", "/v1/cluster", "/v1/keys", "/v1/tickets", "/v1/export?format=yaml",
                "/v1/shards/all/hosts?limit=1", "/v1/nodes/r1/hosts", "/v1/traffic", "/v1/traffic/history",
                "/v1/top?by=client",
                f"/v1/tail?host={HOST}", "/v1/audit?allNodes=true", "/v1/totals", "/v1/routes?sort=-host&limit=1",
                "/v1/traffic?backend=default/web", "/v1/history?byWrite=true",
                "/v1/traffic?route=default/web&failures=true", "/v1/problems", "/v1/incidents"):
        call("GET", url)
    for url in (f"https://{HOST}/", "http://unknown.test/", "tcp://:9000"):
        call("POST", "/v1/explain", {"url": url, "client": "192.0.2.7"})
    call("POST", "/v1/apply", call("GET", "/v1/export"))
    call("POST", "/v1/diff", call("GET", "/v1/export"))
    assert call("POST", "/v1/apply?dryRun=true", "kind: Shard\nmetadata: {name: all}\nspec: {owners: 2}")["moves"]
    assert call("POST", "/v1/apply", [route("bad", "not a host", "web")], expect=422)["errors"]
    call("POST", "/v1/vips/front/move", {"to": "r1"})
    call("POST", "/v1/nodes/r2/drain", {"force": True})
    call("POST", "/v1/nodes/r2/undrain")
    endpoints = "/v1/namespaces/default/endpoints"
    endpoint = f"{endpoints}/{quote(call('GET', endpoints)['items'][0]['metadata']['name'], safe='')}"
    call("POST", f"{endpoint}/undrain")
    call("POST", f"{endpoint}/drain", {"force": True})
    call("POST", "/v1/namespaces/default/agents/vm-1/renew")
    call("POST", "/v1/namespaces/default/backends/web/probe", {"addresses": [f"127.0.0.1:{free_port()}"]})
    call("POST", "/v1/certificate-files", {"files": [base64.b64encode(issue("ca").pem.encode()).decode()]})
    call("POST", "/v1/tickets/rotate", {"revoke": True})
    assert call("POST", "/v1/purge?ack=all&namespace=default", {"urls": ["nowhere.test/a"], "soft": True})["warnings"]
    call("POST", "/v1/bans?ack=all", {"addresses": ["192.0.2.7", "192.0.2.8"], "duration": "1m", "reason": "test"})
    assert call("GET", "/v1/bans?limit=1")["continue"]
    call("POST", "/v1/unban", {"addresses": ["192.0.2.7"]})
    call("POST", "/v1/backup")
    webhook = {"name": "chat", "url": f"http://127.0.0.1:{free_port()}/"}
    call("PATCH", "/v1/settings/default", {"spec": {"alerts": {"webhooks": [webhook]}}})
    assert call("POST", "/v1/alerts/test", {"name": "chat"})["items"][0]["error"]
    call("PATCH", "/v1/settings/default", {"spec": {"alerts": None}})


def object_operations(call):
    urls = []
    for kind in call("GET", "/v1")["kinds"]:
        call("GET", f"/v1/{kind['path']}?limit=1")
        folder = f"/v1/{'namespaces/default/' if kind['namespaced'] else ''}{kind['path']}"
        url = f"{folder}/{quote(call('GET', folder)['items'][0]['metadata']['name'], safe='')}"
        shown = call("GET", url)
        if kind["kind"] != "Token":
            current = f'"{shown["metadata"]["resourceVersion"]}"'
            call("GET", url, headers={"If-None-Match": current}, expect=304)
            call("PUT", url, shown, headers={"If-Match": '"stale"'}, expect=412)
            call("PUT", url, shown)
            for query in ("?dryRun=true", ""):
                call("PATCH", url + query, {"metadata": {"labels": {"tier": "gold"}}})
        urls.append(url)
    assert call("PATCH", urls[0] + "?ack=2", {"metadata": {"labels": None}})["wait"]
    for url in sorted(urls, key=len, reverse=True):  # an Endpoint before its Backend
        call("DELETE", url)
    call("GET", "/v1/shards/all", expect=404)
    assert call("GET", "/v1/history")["items"]
    assert call("GET", "/v1/history?kind=shards&name=all")["items"]
    call("POST", "/v1/rollback?kind=shards&name=all&dryRun=true")
    call("DELETE", "/v1/history?kind=shards&name=all")
    assert call("GET", "/v1/audit")["items"]


def watch(contract, since):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", contract.api.port, timeout=30)) as connection:
        connection.request("GET", f"/v1/watch?since={since}")
        response = connection.getresponse()
        line = ""
        while '"deleted"' not in line:
            line = response.readline().decode()
            assert line
            contract.check_response("GET", "/v1/watch", response.status, response.headers["Content-Type"], line)


def guard_operations(call):
    guard = call("POST", "/v1/apply?guard=1m", route("guarded", "guarded.test", "web"))["guard"]
    call("GET", "/v1/guards")
    call("GET", f"/v1/guards/{guard['id']}")
    call("DELETE", f"/v1/guards/{guard['id']}")
    call("DELETE", "/v1/namespaces/default/routes/guarded?guard=5s")


def conflict_operations(call, cluster):
    one, two = cluster
    two.kill()
    one.api.apply(route("both", "one.test", "web"), ack=None)
    one.kill()
    cluster.restart(two, extra=ALONE).wait_ready().api.apply(route("both", "two.test", "web"), ack=None)
    cluster.restart(one).wait_ready()
    conflicts = until(lambda: call("GET", "/v1/conflicts")["items"], "the conflict is recorded", 30)
    call("POST", f"/v1/conflicts/{conflicts[0]['id']}/restore")


def quarantine_operations(call, cluster):
    """r1 misses many deletions and returns after r2 has discarded their tombstones."""
    one, two = cluster
    old = [route(f"old{i}", f"old{i}.test", "web") for i in range(110)]
    one.api.apply(old, "?ack=2")
    two.end()
    unshared = ["late", *(f"lost{i}" for i in range(110))]
    one.api.apply([route(name, f"{name}.test", "web") for name in unshared], ack=None)
    one.end()
    cluster.restart(two, extra=ALONE).wait_ready().api.apply(old, "?delete=true", ack=None)
    two.end()
    cluster.restart(two, extra=ALONE, env=DAYS_91).wait_ready()
    three = Node(cluster.folder, "r3", cluster.key, 1)  # a node without peers keeps its tombstones
    cluster.nodes.append(three.start([two.gossip_address], env=DAYS_91))
    until(lambda: two.api.metric("skein_gossip_rows_purged_total") >= len(old), "r2 discards tombstones", 30)
    three.end()
    cluster.restart(one, env=DAYS_91).wait_ready()
    until(lambda: call("GET", "/v1/quarantine")["waiting"] >= len(unshared), "the quarantine is pending", 40)
    call("POST", "/v1/quarantine/agree")
    until(lambda: len(one.api.list("routes")) == 1, "the routes are deleted", 40)
    until(lambda: call("GET", "/v1/quarantine")["count"] >= 2, "the new routes are in quarantine", 40)
    call("POST", "/v1/quarantine/accept", {"items": ["Route/default/late"]})
    call("POST", "/v1/quarantine/drop", {"all": True})


def certificate_operations(contract, node):
    """These need a node whose admin port speaks TLS."""
    node.start(extra=["--admin.tls.shared=true"])
    for method, path, words in (("GET", "", []), ("POST", "/rotate", ["rotate", "--force"])):
        text = until(lambda: node.ctl("admin-cert", *words, "-o", "json", "--server", f"unix://{node.socket}").stdout,
                     "the node has its certificate")
        contract.check_response(method, f"/v1/admin-certificate{path}", 200, "application/json", text)


@pytest.mark.scale
@pytest.mark.timing
def test_every_operation_matches_its_schemas(tmp_path, make_cluster):
    with showcase(tmp_path) as cluster:
        contract = Contract(cluster[0].api)
        call = contract.call
        since = call("GET", "/v1/routes")["since"]
        node_operations(call)
        object_operations(call)
        guard_operations(call)
        watch(contract, since)
        cluster.wait_in_step()
        conflict_operations(call, cluster)
        quarantine_operations(call, cluster)
        cluster[1].stop()
        until(lambda: "forgotten" in call("DELETE", "/v1/cluster/members/r2", expect=(200, 409)), "r2 is removed", 30)
        call("POST", "/v1/keys/rotate", {"keep": "1h"})
        certificate_operations(contract, make_cluster(1)[0])
        call("GET", "/manual/missing.html", expect=404)  # setup/test_installed_manual.py gets the pages
        assert contract.succeeded == set(contract.operations) - {("GET", "/manual/{name}")}


def test_the_operations_of_a_node_match_their_schemas(tmp_path):
    with showcase(tmp_path) as cluster:
        node_operations(Contract(cluster[0].api).call)


def test_manual_examples_work(make_cluster, tmp_path):
    node = make_cluster(1).start()[0]
    page = Path(TOP, "docs/reference/api.md").read_text()
    examples = page.partition("## Examples")[2].split("```")[1].removeprefix("sh")
    script = f'API={node.url}; curl() {{ command curl -sS --fail-with-body "$@"; }}{examples}'
    subprocess.run(["sh", "-ec", script], cwd=tmp_path, check=True)
    assert "/checkout" in (tmp_path / "shop.yaml").read_text()
    assert not node.api.list("routes")
