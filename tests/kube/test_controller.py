"""The controller in normal operation: ownership, repair, isolation and status."""

import json
import pathlib
import socket
import ssl

import pytest

import lab
from objects import encoded, endpoint_slice, ingress, make, route, service, tls_secret
from support import api, client, exposition
from support.cluster import TOP
from support.wait import until


def wait_admitted(kube, ns, name, status="True"):
    def check():
        entries = kube.get("Route", name, ns).get("status", {}).get("ingress") or []
        return [{**entry, **item} for entry in entries if entry["routerName"] == "default"
                for item in entry["conditions"] if (item["type"], item["status"]) == ("Admitted", status)]

    return until(check, f"Admitted of {name} is {status}", 60)[0]


def stored(tier, kind, ns):
    return tier[0].api.list(kind, f"?namespace={ns}")


def wait_certificate(tier, host, leaf):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE

    def check():
        with context.wrap_socket(socket.create_connection(("127.0.0.1", tier[2].https_port), 30),
                                 server_hostname=host) as connection:
            return connection.getpeercert(True) == ssl.PEM_cert_to_DER_cert(pathlib.Path(leaf.cert).read_text())

    until(check, f"{host} has its certificate", 60)


@pytest.mark.smoke
def test_a_route_follows_its_pods_and_leaves_nothing_behind(kube, tier, ns, pods):
    kube.apply(*service(ns, "web", pods[0]), route(ns, "a", "life.test"))
    assert wait_admitted(kube, ns, "a")["host"] == "life.test"
    tier.wait_response("life.test", pod=pods[0])
    assert "healthCheck" not in stored(tier, "backends", ns)[0]["spec"]
    kube.apply(endpoint_slice(ns, "web", pods[1], terminating=[pods[0]]))
    tier.wait_response("life.test", pod=pods[1])
    assert {item["spec"]["address"]: item["spec"].get("state", "Active") for item in stored(tier, "endpoints", ns)} == {
        f"{pods[0].ip}:8080": "Drain", f"{pods[1].ip}:8080": "Active"}
    kube.delete("Route", "a", ns)
    until(lambda: not any(stored(tier, kind, ns) for kind in ("routes", "backends", "endpoints")), "all is gone", 60)


@pytest.mark.smoke
def test_switching_services_fails_no_request(kube, tier, ns, pods):
    kube.apply(*(item for pod in pods for item in service(ns, pod.name, pod)), route(ns, "a", "switch.test", "p3"))
    tier.wait_response("switch.test", pod=pods[3])
    with client.Load([node.http_port for node in tier], "switch.test", clients=3, pause=0.001) as load:
        for pod in pods * 2:
            kube.apply(route(ns, "a", "switch.test", pod.name))
            tier.wait_response("switch.test", pod=pod)
    assert load.sent and not load.lost, load.summary()


@pytest.mark.smoke
def test_an_ingress_follows_an_explicit_client_timeout(kube, tier, ns, pods):
    def timeouts():
        return [item["spec"]["timeouts"].get("client") for item in stored(tier, "routes", ns)]

    kube.apply(*service(ns, "web", pods[0]), ingress(ns, "a", "slow.test"))
    until(lambda: timeouts() == ["1m"], "the Route has the default of Ingresses")
    tier[0].api.put("settings", "default", {"timeouts": {"client": "300ms"}})
    try:
        until(lambda: timeouts() == [None], "the Route leaves the timeout to Settings")
        request = b"POST / HTTP/1.1\r\nHost: slow.test\r\nContent-Length: 2\r\n\r\na"
        assert client.send_raw(tier[0].http_port, request).startswith(b"HTTP/1.1 408")
    finally:
        tier[0].api.delete("settings", "default")
    until(lambda: timeouts() == ["1m"], "the default returns")


def test_a_renewed_secret_is_served_and_a_restart_writes_nothing(kube, tier, ns, pods):
    kube.apply(*service(ns, "web", *pods), ingress(ns, "b", "plain.test"),
               route(ns, "a", "tls.test", annotations={"haproxy.router.openshift.io/timeout": "120000"},
                     tls={"termination": "edge", "externalCertificate": {"name": "tls"}}))
    for label in ("first", "renewed"):
        leaf = kube.pki.leaf("tls.test", label=label)
        kube.apply(tls_secret(ns, "tls", leaf))
        wait_certificate(tier, "tls.test", leaf)
    for _ in range(2):  # the first restart catches up with events that were still in flight
        tier.controller.stop()
        tier.controller.start().wait_synced()
    assert [tier.controller.metric(f"{name}_total") for name in ("object_writes", "status_writes", "events")] == [0] * 3


def test_drift_is_repaired(kube, tier, ns, pods):
    def specs():
        return [item["spec"] for kind in ("routes", "backends") for item in stored(tier, kind, ns)]

    kube.apply(*service(ns, "web", pods[0]), route(ns, "a", "a.drift.test"), route(ns, "b", "b.drift.test"))
    for name in "ab":
        tier.wait_response(f"{name}.drift.test")
    before, admin = specs(), tier[0].api
    first, second = (admin.path("routes", item["metadata"]["name"], ns) for item in stored(tier, "routes", ns))
    admin.call("DELETE", first, expect=200)
    admin.call("PATCH", second, {"spec": {"path": "/edited"}}, expect=200)
    admin.delete("endpoints", stored(tier, "endpoints", ns)[0]["metadata"]["name"], ns)
    until(lambda: specs() == before, "the objects are restored", 60)

    tier.controller.stop()
    admin.call("PATCH", second, {"spec": {"path": "/edited"}}, expect=200)
    kube.delete("Route", "a", ns)
    tier.controller.start().wait_synced()
    assert specs() == before[1:]


def test_metrics_name_the_source_and_an_edit_is_warned_of(kube, tier, ns, pods):
    kube.apply(*service(ns, "web", pods[0]), route(ns, "a", "source.test"))
    tier.wait_response("source.test")
    node = tier[0]
    (name,), (backend,) = ([item["metadata"]["name"] for item in stored(tier, kind, ns)]
                           for kind in ("routes", "backends"))
    families = exposition.parse(node.api.call("GET", "/metrics").text)
    assert exposition.value(families, "skein_route_source_info", route=f"{ns}/{name}", source_kind="Route",
                            source_namespace=ns, source_name="a") == 1
    assert exposition.value(families, "skein_backend_source_info", backend=f"{ns}/{backend}", source_kind="Service",
                            source_namespace=ns, source_name="web") == 1

    result = node.ctl("patch", "route", name, "-n", ns, "-p", '{"spec": {"path": "/edited"}}')
    assert result.returncode == 0 and f"will undo this change; change Route/{ns}/a in Kubernetes" in result.stderr
    until(lambda: stored(tier, "routes", ns)[0]["spec"].get("path") != "/edited", "the edit is undone", 60)


def test_hand_written_objects_and_other_routers_entries_stay(kube, tier, ns, pods):
    admin = tier[0].api
    admin.apply([api.backend("manual", f"{pods[1].ip}:8080"), api.route("manual", "taken.test", "manual")])
    kube.apply(*service(ns, "web", pods[0]), route(ns, "a", "taken.test"))
    assert wait_admitted(kube, ns, "a", "False")["reason"] == "HostAlreadyClaimed"
    tier.wait_response("taken.test", pod=pods[1])
    other = {"routerName": "other", "host": "taken.test", "conditions": [{"type": "Admitted", "status": "False"}]}
    kube.patch("Route", "a", ns, {"status": {"ingress": [other]}})
    admin.delete("routes", "manual")
    wait_admitted(kube, ns, "a")
    assert other in kube.get("Route", "a", ns)["status"]["ingress"]

    name = stored(tier, "routes", ns)[0]["metadata"]["name"]
    tier.controller.stop()
    admin.apply([api.route(name, "mine.test", "none", namespace=ns)])
    tier.controller.start()
    assert wait_admitted(kube, ns, "a", "False")["reason"] == "NameConflict"
    kube.delete("Route", "a", ns)
    until(lambda: not stored(tier, "backends", ns), "the managed Backend is gone", 60)
    assert admin.get("routes", name, ns)["spec"]["host"] == "mine.test"
    admin.delete("routes", name, ns)
    admin.delete("backends", "manual")


@pytest.mark.smoke
def test_a_bad_object_affects_only_itself(kube, tier, ns, pods):
    leaf = kube.pki.leaf("bad.test")
    mismatched = tls_secret(ns, "tls", leaf)
    mismatched["data"]["tls.key"] = encoded(kube.pki.leaf("another.test").key)
    tier.controller.stop()  # so that everything is in one batch
    kube.apply(*service(ns, "web", pods[0]), mismatched, route(ns, "good", "good.test", annotations={"x": "\0\\u0000"}),
               route(ns, "bad", "bad.test", tls={"termination": "edge", "externalCertificate": {"name": "tls"}}))
    tier.controller.start()
    tier.wait_response("good.test")
    assert "key" in wait_admitted(kube, ns, "bad", "False")["message"]
    events = until(lambda: [event for event in kube.list("Event", ns) if event["involvedObject"]["name"] == "bad"],
                   "there is an Event", 60)
    assert events[0]["type"] == "Warning" and "PRIVATE KEY" not in json.dumps(events) + tier.controller.log()
    tier.controller.wait_synced().stop()
    tier.controller.start().wait_synced()
    assert tier.controller.metric("status_writes_total") == tier.controller.metric("object_writes_total") == 0
    kube.apply(tls_secret(ns, "tls", leaf))
    wait_admitted(kube, ns, "bad")
    wait_certificate(tier, "bad.test", leaf)


def test_batches_keep_a_host_together_and_delete_wildcards_first(kube, tier, ns, pods):
    tier.controller.stop()
    kube.apply(*service(ns, "web", pods[0]), route(ns, "wild", "www.batch.test", wildcardPolicy="Subdomain"),
               *(route(ns, f"r{i}", f"h{i % 3}.batch.test", path=f"/{i}") for i in range(600)))

    def restart_and_read(action, routes):
        """{host: the numbers of the requests that did this to its routes}"""
        hosts = {f"{ns}/{item['metadata']['name']}": item["spec"]["host"] for item in stored(tier, "routes", ns)}
        tier.controller.start()
        until(lambda: len(stored(tier, "routes", ns)) == routes, "the controller has written", 120, 0.5)
        hosts |= {f"{ns}/{item['metadata']['name']}": item["spec"]["host"] for item in stored(tier, "routes", ns)}

        def read():
            found = {}
            for number, record in enumerate(tier[0].api.list("audit", "?limit=1000")):
                for change in record.get("changes", []):
                    if (change["kind"], change["action"]) == ("Route", action) and change["id"] in hosts:
                        found.setdefault(hosts[change["id"]], []).append(number)
            return found if sum(map(len, found.values())) == len(hosts) else None

        requests = until(read, "the audit log has every write", 30)
        assert all(len(set(numbers)) == 1 for numbers in requests.values())
        return {host: numbers[0] for host, numbers in requests.items()}

    created = restart_and_read("created", 601)
    assert created["*.batch.test"] == max(created.values())
    tier.controller.stop()
    kube.delete("Route", namespace=ns)
    deleted = restart_and_read("deleted", 0)
    assert deleted["*.batch.test"] == min(deleted.values())


def test_shards_select_by_route_and_namespace_labels(kube, tier, make_ns, pods):
    ns = make_ns(team="shop")
    host = f"a-{ns}.gold.test"
    kube.apply(*service(ns, "web", pods[0]), route(ns, "a", None, labels={"tier": "gold"}), route(ns, "b", "b.test"))
    tier.wait_response("b.test")
    tier[1].api.put("shards", "gold", {"routeSelector": "tier=gold", "namespaceSelector": "team=shop",
                                       "domain": "gold.test"})
    try:
        tier.wait_response(host)
        until(lambda: len(stored(tier, "routes", ns)) == 1, "the unselected route is withdrawn", 60)
        assert wait_admitted(kube, ns, "a")["host"] == host
        kube.namespace(ns, team="other")
        until(lambda: not stored(tier, "routes", ns), "the route leaves the Shard", 60)
    finally:
        kube.delete("Route", "a", ns)
        until(lambda: tier[1].api.delete("shards", "gold"), "the Shard is deleted", 60)
    tier.wait_response("b.test")


def test_addresses_come_from_the_published_service_or_the_nodes(kube, tier, ns, pods):
    def wait_for(*addresses):
        until(lambda: kube.get("Ingress", "a", ns)["status"]["loadBalancer"].get("ingress", []) == list(addresses),
              f"the status has {addresses}", 60)

    kube.apply(ingress(ns, "theirs", "theirs.test", class_name="other"), ingress(ns, "a", "address.test"))
    for namespace, name in ((ns, "tenant.test"), ("default", "balancer.test")):
        wait_for({"ip": "127.0.0.1"})
        kube.apply(make("Service", namespace, "router", {"skein.dev/publish": "true"},
                        spec={"type": "LoadBalancer", "ports": [{"port": 80}]}))
        if namespace == "default":
            wait_for()  # the balancer is pending
        kube.patch("Service", "router", namespace, {"status": {"loadBalancer": {"ingress": [{"hostname": name}]}}})
    wait_for({"hostname": "balancer.test"})
    kube.patch("Service", "router", "default", {"status": {"loadBalancer": {"ingress": None}}})
    wait_for()
    kube.delete("Service", "router", "default")
    wait_for({"ip": "127.0.0.1"})
    assert kube.get("Ingress", "theirs", ns)["status"] == {"loadBalancer": {}}


def test_probes_respond_and_metrics_and_flags_are_documented(tier):
    probes = tier.controller.wait_synced().api
    with socket.create_connection(("127.0.0.1", probes.port)):
        assert [probes.call("GET", path).status for path in ("/healthz", "/readyz?x", "/")] == [200, 200, 404]
    names = {name.removeprefix("skein_kube_").partition("{")[0] for name in probes.metrics()}
    names |= {line.split()[0] for line in lab.run_controller("--help").stdout.splitlines() if line.startswith("  --")}
    page = pathlib.Path(TOP, "docs/reference/kubernetes.md").read_text()
    assert {name for name in names if f"`{name}" not in page} == {"--help", "--version", "--reference"}
