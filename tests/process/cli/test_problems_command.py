"""GET /v1/problems agrees with ?troubled and names each cause once, and skeinctl shows it to people, cron and Nagios.

With SKEIN_UPDATE_DOCS=1, test_the_guide_has_every_code rewrites the table in docs/guides/troubleshooting.md.
"""

import json
import os
import re
from pathlib import Path

import pytest

from support.alerts import await_incident, set_alerts
from support.api import apply, backend, route
from support.cluster import TOP, skeinctl
from support.openapi import Contract
from support.origin import Origin
from support.ports import free_port
from support.problems import await_problem, subject_of
from support.wait import until

pytestmark = pytest.mark.xdist_group("problems_command")

PERFORMANCE_DATA = r" \| problems=\d+;;;0 critical=\d+;;;0"


@pytest.fixture(name="node", scope="module")
def fixture_node(module_site):
    """The namespaces shop and bank have only notices."""
    site = module_site(size=1)
    web = site.closing(Origin("web"))
    site.apply(
        backend("web", web.address, namespace="shop"), backend("empty", namespace="shop"),
        backend("zoned", web.address, namespace="shop", preferZone=True),
        route("good", "good.test", "web", namespace="shop"),
        *(route(f"{name}{i}", f"{name}{i}.test", name, namespace="shop")
          for name in ("gone", "empty") for i in range(3)),
        route("foreign", "foreign.test", namespace="shop", to=[{"backend": "vault", "namespace": "bank"}]),
        backend("vault", namespace="bank"), route("lost", "lost.test", "gone", namespace="bank"))
    site.apply(route("second", "good.test", "web", namespace="shop"))
    return site.owner


def get(node, query="", token=None, expect=200):
    headers = {"Authorization": f"Bearer {token}"} if token else None
    return node.api.call("GET", f"/v1/problems?{query}", headers=headers, expect=expect).json()


def listed(node, query="", token=None):
    items = get(node, query, token)["items"]
    return sorted((item["code"], item["subject"]["kind"], subject_of(item)) for item in items)


def troubled(node, kind, namespace):
    return [item["metadata"]["name"] for item in node.api.list(kind, f"?troubled&namespace={namespace}")]


def viewer(node, name, namespace):
    body = {"metadata": {"name": name}, "spec": {"role": "Viewer", "namespace": namespace}}
    return node.api.call("POST", "/v1/tokens", body, expect=201).json()["secret"]


def test_each_cause_is_named_once(node):
    assert troubled(node, "routes", "shop") == [
        "empty0", "empty1", "empty2", "foreign", "gone0", "gone1", "gone2", "second"]
    assert troubled(node, "backends", "shop") == ["empty", "zoned"]
    shop = [("BackendEmpty", "Backend", "shop/empty"), ("BackendMissing", "Backend", "shop/bank/vault"),
            ("BackendMissing", "Backend", "shop/gone"), ("NotAdmitted", "Route", "shop/second"),
            ("ObjectWarning", "Backend", "shop/zoned")]
    token = viewer(node, "shop", "shop")
    assert listed(node, "namespace=shop") == listed(node, token=token) == shop
    assert set(listed(node)) >= {*shop, ("BackendMissing", "Backend", "bank/gone")}
    get(node, "namespace=bank", token, expect=403)

    response = Contract(node.api).call("GET", "/v1/problems?namespace=shop")
    messages = {subject_of(item): item["message"] for item in response["items"]}
    assert messages["shop/empty"] == "it has no endpoints" and "Route shop/gone0" in messages["shop/gone"]
    assert messages["shop/second"] == node.api.get("routes", "second", "shop")["status"]["message"]
    assert len({item["id"] for item in response["items"]}) == len(shop)


def test_filters_and_limits(node):
    page = get(node, "namespace=shop&limit=2")
    assert (len(page["items"]), page["total"], page["truncated"]) == (2, 5, True)
    assert page["counts"] == {"Critical": 0, "Warning": 0, "Notice": 5}
    assert listed(node, "namespace=shop&code=BackendEmpty") == [("BackendEmpty", "Backend", "shop/empty")]
    assert listed(node, "namespace=shop&kind=routes") == [("NotAdmitted", "Route", "shop/second")]
    assert listed(node, "namespace=shop&severity=warning") == listed(node, "minAge=1h") == []
    assert len(listed(node, "namespace=shop&minAge=1ms")) == 5
    derived = node.api.call("GET", "/v1/problems?code=ObjectWarning", expect=200).json()["items"]
    assert derived and not any("since" in item for item in derived), "a status does not say when its fault began"
    for query in ("severity=Warn", "code=NodeDwon", "kind=Nod", "limit=0", "minAge=5", "namespace=shop/web"):
        assert get(node, query, expect=400)["detail"].startswith(query.partition("=")[0] + ":")
    assert "Open or Closed" in node.api.call("GET", "/v1/incidents?state=opened", expect=400).text


def test_notices_fail_nothing_unless_asked(node):
    shown = node.ctl("problems", "-n", "shop")
    assert shown.returncode == 0 and re.search(r"^Notice +BackendEmpty +Backend shop/empty ", shown.stdout, re.M)
    assert shown.stdout.count("BackendMissing: Create the Backend") == 1
    quiet = node.ctl("problems", "-n", "shop", "--quiet")
    assert (quiet.returncode, quiet.stdout, quiet.stderr) == (0, "", "")
    strict = node.ctl("problems", "-n", "shop", "--severity", "notice", "-o", "json")
    assert strict.returncode == 4 and json.loads(strict.stdout)["total"] == 5
    assert node.ctl("problems", "--severity", "notice", "--for", "1h").returncode == 0
    assert [node.ctl("problems", *words).returncode for words in (["--severity", "bad"], ["--for", "5"])] == [2, 2]


def test_nagios(node):
    def check(*words, server=node):
        result = skeinctl("problems", *words, "--nagios", server=server)
        assert result.stdout.count("|") == (result.returncode != 3)
        return result.returncode, result.stdout.splitlines()[0]

    assert check("-n", "shop") == (0, "SKEIN OK - no problems | problems=0;;;0 critical=0;;;0")
    status, line = check("-n", "shop", "--severity", "notice")
    assert status == 1 and re.fullmatch(r"SKEIN WARNING - .* \(\+4 more\)" + PERFORMANCE_DATA, line)
    for words in (["--sevrity=a|b"], ["--code", "a|b"], ["--token", "skein_wrong"], ["-o", "json"], ["more"]):
        status, line = check(*words)
        assert status == 3 and line.startswith("SKEIN UNKNOWN - skeinctl: "), words
    assert check(server=f"http://127.0.0.1:{free_port()}")[0] == 3


def test_the_users_of_a_faulty_endpoint_are_troubled(node, make_origin):
    dead, check = f"127.0.0.1:{free_port()}", {"type": "Tcp", "interval": "100ms", "fall": 1}
    node.api.apply([backend("db", make_origin("db").address, dead, namespace="lab", healthCheck=check,
                            allowNamespaces=["guest"]),
                    route("own", "lab.test", "db", namespace="lab"),
                    route("visit", "guest.test", namespace="guest", to=[{"backend": "db", "namespace": "lab"}])])
    remedy = await_problem(node, "EndpointDown", f"lab/{dead}", severity="Warning")["remedy"]
    until(lambda: listed(node, "namespace=lab") == [("EndpointDown", "Endpoint", f"lab/{dead}")], "one is down")
    assert [troubled(node, kind, "lab") for kind in ("routes", "backends", "endpoints")] == [
        ["own"], ["db"], [f"db/{dead}"]]
    assert "see skeinctl problems" in node.ctl("get", "routes", "--troubled", "-n", "lab").stdout
    assert re.search(f"^Warning: EndpointDown, Endpoint lab/db/{dead}: .+\n  {re.escape(remedy)}$",
                     node.ctl("explain", "http://lab.test/").stdout, re.M)
    assert node.ctl("problems", "-n", "lab", "--nagios").returncode == 1

    assert troubled(node, "routes", "guest") == ["visit"]
    assert listed(node, "namespace=guest") == [("ObjectImpaired", "Route", "guest/visit")]
    assert dead not in json.dumps(get(node, "namespace=guest"))
    assert ("ObjectImpaired", "Route", "guest/visit") not in listed(node), "an admin sees the cause"


def test_the_timeline_shows_the_change_before_an_incident(node):
    def events(*words):
        result = node.ctl("incidents", "-n", "late", *words)
        assert result.returncode == 0, result.stderr
        return [line.split()[1:5] for line in result.stdout.splitlines()[1:]]

    dead, check = f"127.0.0.1:{free_port()}", {"type": "Tcp", "interval": "100ms", "fall": 1}
    set_alerts(node, {"name": "chat", "url": f"http://{dead}/"}, openAfter="1s", closeAfter="1s")
    node.api.apply(route("web", "late.test", "web", namespace="late"))
    node.api.apply(backend("web", dead, namespace="late", healthCheck=check))
    await_incident(node, f"late/{dead}")
    incident, *changes = events()
    assert incident[1:] == ["Endpoint", f"late/web/{dead}", "open"] and events("--no-changes", "--open") == [incident]
    assert [row[:3] for row in changes] == [["change", "Backend", "late/web"], ["change", "Route", "late/web"]]
    assert Contract(node.api).call("GET", "/v1/incidents")["items"][0]["deliveries"]

    node.api.delete("backends", "web", "late")
    end = await_incident(node, f"late/{dead}", "Closed")["until"]
    assert [row[3] for row in events()] == ["-", end, "-", "-"] and events("--no-changes", "--open") == []
    assert len(json.loads(node.ctl("incidents", "-n", "late", "-o", "json").stdout)["changes"]) == 3

    tested = node.ctl("alerts", "test")
    assert tested.returncode == 1 and re.search(r"^chat +r1 +false ", tested.stdout, re.M)
    assert "/v1/alerts/test" in [record["path"] for record in node.api.list("audit")]
    set_alerts(node)


def test_a_dead_node(make_cluster):
    first, _, third = cluster = make_cluster(3, workers=1).start()
    apply(cluster, route("lost", "lost.test", "gone"))
    token = viewer(first, "team", "default")
    first.api.write("POST", "/v1/nodes/r2/drain", expect=(200, 201))
    assert "`skeinctl undrain r2`" in await_problem(first, "NodeDrained", "r2")["remedy"]
    third.kill()
    await_problem(first, "NodeDown", "r3")
    assert [code for code, _, name in listed(first, "kind=Node") if name == "r3"] == ["NodeDown"]
    assert listed(first, token=token) == [("BackendMissing", "Backend", "default/gone")]

    cron = first.ctl("problems", "-q")
    assert cron.returncode == 4 and "Node r3" in cron.stdout and "Notice" not in cron.stdout
    assert first.ctl("problems", "-q", "--for", "1h").returncode == 0
    assert first.ctl("problems", "--token", token).returncode == 0
    nagios = first.ctl("problems", "--nagios", "--code", "NodeDown")
    assert nagios.returncode == 2 and nagios.stdout.startswith("SKEIN CRITICAL - NodeDown, Node r3: ")

    assert re.search(r"^nodes:\n(.+\n)+r3 .* dead", first.ctl("get", "--troubled").stdout, re.M)
    scoped = first.ctl("get", "--troubled", "--token", token)
    assert scoped.returncode == 0 and "lost" in scoped.stdout and "nodes:" not in scoped.stdout
    for_scripts = json.loads(first.ctl("get", "--troubled", "-o", "json").stdout)
    assert [item["kind"] for item in for_scripts["items"]] == ["Route"]


def test_the_guide_has_every_code():
    rows = [f"| `{item['code']}` | {item['severity']} | {item['meaning']} | {item['remedy']} |\n"
            for item in sorted(json.loads(skeinctl("problems", "--codes", "-o", "json").stdout)["items"],
                               key=lambda item: item["code"])]
    assert all(row.count("|") == 5 for row in rows)
    page = Path(TOP, "docs/guides/troubleshooting.md")
    head = "| Code | Severity | Meaning | Remedy |\n| --- | --- | --- | --- |\n"
    text = page.read_text().partition(head)[0] + head + "".join(rows)
    if os.environ.get("SKEIN_UPDATE_DOCS"):
        page.write_text(text)
    assert page.read_text() == text, "run this test with SKEIN_UPDATE_DOCS=1"
