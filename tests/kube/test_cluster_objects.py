"""The cluster-wide kinds of skein.dev: Settings, Shard, NamespaceLimits and AddressList."""

import json

import pytest

from fault_proxy import FaultProxy
from gateways import open_site
from objects import ingress, make
from support.pki import Pki
from support.wait import until


@pytest.fixture(scope="module", name="shared")
def fixture_shared(kube, pods, tmp_path_factory):
    yield from open_site(kube, pods, tmp_path_factory.mktemp("tier"), "wide", "--http3")


@pytest.fixture(name="site")
def fixture_site(shared):
    shared.apply(ingress(shared.ns, "web", "web.test", "p0"))
    yield shared
    shared.clear()


def put(site, kind, name, **spec):
    return site.apply(make(kind, None, name, spec=spec))


def stored(site, plural, name):
    return next((item for item in site.tier[0].api.list(plural) if item["metadata"]["name"] == name), None)


def restart(site, *flags):
    """Restarts the controller, with further flags for this run only."""
    controller = site.tier.controller
    controller.stop()
    usual, controller.flags = controller.flags, (*controller.flags, *flags)
    controller.start().wait_synced()
    controller.flags = usual


def test_settings_keep_hand_written_fields_and_the_last_good_version(site):
    api, tracing = site.tier[0].api, {"url": "http://127.0.0.1:9/v1/traces", "percent": 0}
    api.write("PATCH", "/v1/settings/default", {"spec": {"tls": {"profile": "Modern"}}})
    reference = {"secretKeyRef": {"namespace": site.other, "name": "traces", "key": "headers"}}
    item = put(site, "Settings", "default", denyFrom=["list:blocked"], timeouts={"client": "60s"},
               tracing={**tracing, "headers": reference})
    assert "Secret traces" in site.wait(item, Accepted="False Invalid")["conditions"][0]["message"]
    site.apply(make("Secret", site.other, "traces", stringData={"headers": "key=secret"}))
    until(lambda: "kube-system/blocked" in site.status(item)["conditions"][0]["message"], "the list is missed", 60)
    site.wait(put(site, "AddressList", "blocked", networks=["127.0.0.0/8"]), Accepted=True)
    site.wait(item, Accepted=True)
    site.expect({"web.test/": 403})
    good = stored(site, "settings", "default")
    assert good["spec"]["tls"] == {"profile": "Modern", "http3": True}
    restart(site)
    assert stored(site, "settings", "default")["metadata"] == good["metadata"]

    with site.kube.lenient("Settings"):
        misspelled = site.kube.patch("Settings", "default", None, {"spec": {"denyFrom": None, "denyFrm": []}})
        status = site.wait(misspelled, Accepted="False Invalid")
    assert "denyFrm" in status["conditions"][0]["message"]
    restart(site)
    api.write("PATCH", "/v1/settings/default", {"spec": {"tls": {"http3": None}}})
    until(lambda: stored(site, "settings", "default")["spec"] == good["spec"], "the flag still applies", 60)

    site.kube.patch("Settings", "default", None, {"spec": {"denyFrm": None, "denyFrom": ["office"]}})
    site.wait(site.kube.get("Settings", "default"), Accepted="False Invalid")
    api.write("PATCH", "/v1/settings/default", {"spec": {"tls": {"http3": None}}})
    until(lambda: stored(site, "settings", "default")["spec"] == good["spec"], "the flag survives a refusal", 60)

    site.kube.patch("Settings", "default", None, {"spec": {"denyFrom": None}})
    site.wait(put(site, "Settings", "default", tls={"http3": False}), Accepted=True)
    assert stored(site, "settings", "default")["spec"] == {"tls": {"profile": "Modern", "http3": False}}
    site.wait(put(site, "Settings", "second", mergeSlashes=True), Accepted="False Invalid")
    site.delete(item)
    until(lambda: stored(site, "settings", "default")["spec"] == {"tls": good["spec"]["tls"]}, "the fields go", 60)


def test_a_shard_selects_routes(site):
    site.expect({"web.test/": "p0"})
    shard = put(site, "Shard", "gold", routeSelector="plan=gold")
    site.wait(shard, Accepted=True)
    site.expect({"web.test/": 404})
    site.wait(put(site, "Shard", "gold", routeSelector="plan in ("), Accepted="False Invalid")
    restart(site)
    assert stored(site, "shards", "gold")["spec"] == {"routeSelector": "plan=gold"}
    site.delete(shard)
    site.expect({"web.test/": "p0"})


def test_hand_written_objects_stay(site):
    for kind, plural, name in (("Shard", "shards", "own"), ("NamespaceLimits", "namespaces", "own")):
        site.tier[0].api.write("PUT", f"/v1/{plural}/{name}", {"spec": {"description": "by hand"}}, expect=201)
        item = put(site, kind, name, description="from Kubernetes")
        site.wait(item, Accepted="False NameConflict")
        assert stored(site, plural, name)["spec"] == {"description": "by hand"}
        site.tier[0].api.write("DELETE", f"/v1/{plural}/{name}")
        site.wait(item, Accepted=True)


def test_limits_apply_and_stay_while_their_kinds_are_unreadable(site):
    networks = [f"10.{number // 250}.{number % 250}.1" for number in range(1500)]
    items = [put(site, "NamespaceLimits", site.ns, quota={"hosts": 1}), put(site, "Shard", "all"),
             put(site, "AddressList", "large", networks=networks), put(site, "Settings", "default", mergeSlashes=True)]
    for item in items:
        site.wait(item, Accepted=True)
    site.expect({"web.test/": "p0"})
    site.apply(ingress(site.ns, "more", "more.test", "p1"))
    until(lambda: any("quota" in event["message"] for event in site.kube.list("Event", site.ns)), "an Event", 60)

    def versions():
        return [stored(site, *key)["metadata"]["resourceVersion"] for key in (
            ("namespaces", site.ns), ("shards", "all"), ("addresslists", "large"), ("settings", "default"))]

    before = versions()
    with FaultProxy(site.kube) as proxy:
        proxy.fault = lambda exchange: exchange.resource in (
            "settings", "shards", "namespacelimits", "addresslists") and exchange.reply(403)
        restart(site, "--kubeconfig", proxy.kubeconfig)
        assert versions() == before and site.tier.controller.metric("held_objects") == 3
        restart(site)
        proxy.shutdown()
    assert versions() == before and site.tier.controller.metric("object_writes_total") == 0
    site.delete(items[0])
    site.expect({"more.test/": "p1"})


def test_only_a_served_ingress_has_an_address(site):
    def has_address(name):
        found = next(item for item in site.kube.list("Ingress", site.ns) if item["metadata"]["name"] == name)
        return bool(found["status"]["loadBalancer"].get("ingress"))

    def is_refused(name):
        return any("quota" in event["message"] and event["involvedObject"]["name"] == name
                   for event in site.kube.list("Event", site.ns))

    until(lambda: has_address("web"), "the served Ingress has an address", 60)
    site.wait(put(site, "NamespaceLimits", site.ns, quota={"objects": 2}), Accepted=True)
    edited = ingress(site.ns, "web", "web.test", "p0")
    paths = edited["spec"]["rules"][0]["http"]["paths"]
    paths[:] = [{**paths[0], "path": path} for path in ("/a", "/b")]
    site.apply(ingress(site.ns, "new", "new.test", "p0"), edited)
    until(lambda: is_refused("new") and is_refused("web") and not has_address("new"), "both are refused", 60)
    site.tier.controller.wait_synced()
    assert has_address("web")


def test_a_warning_about_settings_becomes_an_event_and_a_condition(site, tmp_path):
    item = put(site, "Settings", "default", tls={"defaultCertificate": "default/absent"})
    until(lambda: any("default/absent" in event["message"] for event in site.kube.list("Event", "default")),
          "an Event names the Certificate", 60)

    def is_reported():
        return "default/absent" in json.dumps(site.wait(item, Accepted=True))

    site.wait(item, Degraded="True Warning")
    leaf = Pki(tmp_path).self_signed("a.test")
    ctl = site.tier[0].ctl
    assert ctl("create", "certificate", "absent", "--cert", leaf.cert, "--key", leaf.key).returncode == 0
    until(lambda: not is_reported(), "the condition no longer names the Certificate", 60)
    assert ctl("delete", "certificate", "absent").returncode == 0
    until(is_reported, "the condition names it again", 60)


def test_a_namespace_keeps_the_grants_of_an_upgrade(site):
    """The upgrade creates such an object for a namespace that has none, and the controller may need it later."""
    for name in (site.other, "unused"):
        site.tier[0].api.write("PUT", f"/v1/namespaces/{name}", {
            "metadata": {"annotations": {"skein.dev/kept-from": "0.6"}}, "spec": {"grants": ["127.0.0.1:3000"]}},
            expect=(200, 201))
    site.apply(ingress(site.other, "web", "other.test", "p3"))
    site.expect({"other.test/": "p3"})
    until(lambda: stored(site, "namespaces", site.other)["metadata"].get("labels", {}).get("team"), "it has labels", 30)
    site.tier.controller.wait_synced()
    restart(site)
    assert site.tier.controller.metric("object_writes_total") == 0
    for name in (site.other, "unused"):
        assert stored(site, "namespaces", name)["spec"] == {"grants": ["127.0.0.1:3000"]}
