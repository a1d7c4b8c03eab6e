"""Several routers in one cluster: each serves what it is given, and leaves the statuses of the others alone."""

import contextlib
import random
import threading

import pytest

import lab
from gateways import ALL, listener, rule
from objects import ingress, make, policy, route, service
from routers import LABEL, Objects, OpenShiftRouter, Release, named
from support import releases
from support.wait import until

PLAIN = "skein.dev/gateway"


@pytest.fixture
def objects(kube):
    with Objects(kube) as made:
        yield made


@pytest.fixture
def release(kube, make_ns, tmp_path):
    with contextlib.ExitStack() as stack:
        yield lambda *flags, namespace=None, **options: stack.enter_context(
            Release(kube, tmp_path, namespace or make_ns(), *flags, **options))


def gateway(ns, name):
    return make("Gateway", ns, name, spec={"gatewayClassName": name, "listeners": [listener(allowedRoutes=ALL)]})


def http_route(ns, name, *parents, **fields):
    return make("HTTPRoute", ns, name, spec={"parentRefs": [{"name": parent, **fields} for parent in parents],
                                             "hostnames": [f"{name}.test"], "rules": [rule("web")]})


def is_internal(item):
    return item["metadata"].get("labels", {}).get("type") == "internal"


class World:
    """The objects of a public and an inner release, and what their statuses must say."""

    def __init__(self, ns, pod, public, inner):
        self.public, self.inner = public, inner
        inner_class = f"{PLAIN}{inner.suffix}"
        self.statuses = [
            (ingress(ns, "shop", "shop.test", class_name="public"), ["public.test"]),
            (ingress(ns, "staff", "staff.test", class_name="inner"), ["10.0.0.2"]),
            (gateway(ns, "public"), ["public.test"]), (gateway(ns, "inner"), ["10.0.0.2"]),
            (http_route(ns, "both", "public", "inner"),
             {"public": (PLAIN, "Accepted"), "inner": (inner_class, "Accepted")}),
            (http_route(ns, "hidden", "inner"), {"inner": (inner_class, "Accepted")}),
            (policy(ns, "slow", "Ingress/staff", route={"timeouts": {"server": "9s"}}),
             {"staff": (inner_class, "Accepted")})]
        self.all = [*service(ns, "web", pod), *public.classes("public"), *inner.classes("inner"),
                    public.own("Settings", "default", mergeSlashes=True), public.own("Shard", "all"),
                    *(item for item, _ in self.statuses)]

    def check(self, objects):
        objects.expect(*self.statuses)
        self.public.expect({"shop.test": 200, "both.test": 200, "staff.test": 404, "hidden.test": 404})
        self.inner.expect({"shop.test": 404, "both.test": 200, "staff.test": 200, "hidden.test": 200})
        assert not self.inner.tier[0].api.list("shards") + self.inner.tier[0].api.list("settings")


@pytest.mark.parametrize("seed", [pytest.param(1, marks=pytest.mark.smoke), 2, 3])
def test_two_releases_and_openshift_in_any_order(kube, ns, pods, objects, release, seed):
    public = release("--address=public.test", "--router-name=public", "--route-selector=type!=internal")
    inner = release("--address=10.0.0.2", "--canonical-hostname=inner.test", "--route-selector=type=internal",
                    name="inner")
    world = World(ns, pods[0], public, inner)
    routes = [(route(ns, "open", "open.test"), {"default": "router-default.apps.test", "public": "public.test"}),
              (route(ns, "closed", "closed.test", labels={"type": "internal"}), {"inner": "inner.test"})]
    world.statuses += routes
    with OpenShiftRouter(kube, selects=lambda item: not is_internal(item)) as openshift:
        steps = [lambda item=item: objects.apply(item) for item in (*world.all, *(item for item, _ in routes))]
        steps += 2 * [openshift.sync, public.restart, inner.restart]
        random.Random(seed).shuffle(steps)
        for step in steps:
            step()
            assert public.tier[0].get("staff.test", "/").status == public.tier[0].get("closed.test", "/").status == 404
        openshift.settle()
        world.check(objects)
        public.expect({"open.test": 200, "closed.test": 404})
        inner.expect({"open.test": 404, "closed.test": 200})
        objects.assert_settled([*world.all, *(item for item, _ in routes)], public, inner)
        assert openshift.sync() and openshift.corrections == 0


def test_two_releases_without_names(kube, ns, pods, objects, release):
    public, inner = release("--address=public.test"), release("--address=10.0.0.2")
    world = World(ns, pods[0], public, inner)
    first = objects.apply(*world.all, route(ns, "first", "first.test"))
    public.controller.start()
    objects.expect((first, {"default": "public.test"}))
    inner.controller.start()
    world.check(objects)
    assert "routerName" in objects.wait_event(first, "RouterNameInUse")
    second = objects.apply(route(ns, "second", "second.test"))
    objects.expect((second, {"default": "public.test"}))
    objects.assert_settled([*world.all, first, second], public, inner)

    kube.delete("Gateway", "inner", ns)
    objects.expect((http_route(ns, "both"), {"public": (PLAIN, "Accepted")}), (http_route(ns, "hidden"), {}))


@pytest.mark.parametrize("hostname", [pytest.param("router-default.apps.test", marks=pytest.mark.smoke), None])
def test_a_trial_with_the_name_of_the_openshift_router(kube, ns, pods, objects, release, hostname):
    trial = release("--address=10.0.0.9")
    served = objects.apply(*service(ns, "web", pods[0]), trial.own("Shard", "some", routeSelector="trial"),
                           route(ns, "served", "served.test", labels={"trial": "yes"}))
    other = objects.apply(route(ns, "other", "other.test"))
    with OpenShiftRouter(kube, hostname=hostname) as openshift:
        openshift.settle()
        trial.controller.start()
        trial.expect({"served.test": 200, "other.test": 404})
        assert "--router-name" in objects.wait_event(served, "RouterNameInUse")
        new = objects.apply(route(ns, "new", "new.test", labels={"trial": "yes"}))
        objects.wait_event(new, "RouterNameInUse")
        trial.restart()
        objects.expect((served, {"default": hostname}), (other, {"default": hostname}), (new, {}))
        openshift.settle()

        before = trial.tier[0].api.list("routes")
        trial.restart(*named("skein"))
        objects.expect((served, {"default": hostname, "skein-some": None}), (other, {"default": hostname}))
        assert [item["metadata"] for item in trial.tier[0].api.list("routes")] == [item["metadata"] for item in before]
        trial.restart("--router-name=some")
        objects.expect((served, {"default": hostname, "some": None}))
        assert openshift.sync() and openshift.corrections == 0


def test_a_tenant_cannot_take_the_routers_name(kube, ns, make_ns, pods, objects, release):
    skein, thief = release(), make_ns()
    skein.controller.start()
    objects.expect((objects.apply(route(ns, "first", "first.test")), {"default": None}))
    for name in "abc":
        forged = objects.apply(route(thief, name, f"{name}.test"))
        kube.patch("Route", name, thief, {"status": {"ingress": [
            {"routerName": "default", "routerCanonicalHostname": "thief.test"}]}})
        objects.wait_event(forged, "RouterNameInUse")
    objects.expect((objects.apply(route(ns, "second", "second.test")), {"default": None}))


def test_the_entries_of_the_latest_release_are_adopted(kube, ns, pods, objects, release):
    skein = release("--address=lb.test")
    kept, dropped = (objects.apply(route(ns, name, f"{name}.test", labels={name: "yes"})) for name in ("kept", "gone"))
    skein.controller.program = releases.program_of(releases.LATEST, "skein-kube")
    skein.controller.start()
    objects.expect((kept, {"default": "lb.test"}), (dropped, {"default": "lb.test"}))
    since = objects.get(kept)["status"]["ingress"][0]["conditions"][0]["lastTransitionTime"]
    skein.controller.program = lab.SKEIN_KUBE
    skein.restart("--route-selector=kept")
    objects.expect((kept, {"default": "lb.test"}), (dropped, {}))
    condition, = objects.get(kept)["status"]["ingress"][0]["conditions"]
    assert condition["lastTransitionTime"] == since and skein.id in condition["message"]


def test_a_status_that_another_controller_rewrites_comes_to_rest(kube, ns, pods, objects, release):
    skein = release("--address=10.0.0.9", "--ingress-class=nginx")
    item = objects.apply(ingress(ns, "web", "web.test", class_name="nginx"))
    skein.controller.start()

    def rewrite(*addresses):
        kube.patch("Ingress", "web", ns, {"status": {"loadBalancer": {"ingress": [{"ip": ip} for ip in addresses]}}})

    for _ in range(4):
        objects.expect((item, ["10.0.0.9"]))
        rewrite("10.0.0.1")
    assert "--no-status" in objects.wait_event(item, "StatusContended")
    skein.controller.wait_synced()
    assert objects.summary(item) == ["10.0.0.1"]
    rewrite()  # as ingress-nginx does when it stops
    objects.expect((item, ["10.0.0.9"]))


def test_cluster_wide_objects_can_name_a_router(kube, objects, release):
    first, second = release(), release(name="second")
    shared = objects.apply(make("Settings", None, "default", spec={"denyFrom": ["list:only-first"]}))
    objects.apply(make("AddressList", None, "only-first", {"skein.dev/router": "default"},
                       spec={"networks": ["192.0.2.0/24"]}),
                  make("VirtualAddress", None, "unnamed", spec={"address": "192.0.2.1/24"}))
    shard = objects.apply(make("Shard", None, "unnamed", spec={"routeSelector": "plan=gold"}))
    first.controller.start()
    second.controller.start()
    objects.wait_condition(shared, "Accepted", second.id)
    until(lambda: first.tier[0].api.list("settings"), "the first router has the shared Settings", 60)
    objects.assert_settled([shared], first, second)
    for kind in ("addresslists", "virtualaddresses", "shards"):
        assert [len(one.tier[0].api.list(kind)) for one in (first, second)] == [1, 0]
    assert "skein.dev/router: second" in objects.wait_event(shard, "NotUsed")

    own = objects.apply(make("Settings", None, "second", {"skein.dev/router": "second"}, spec={"mergeSlashes": True}))
    objects.wait_condition(own, "Accepted", "True")
    assert second.tier[0].api.get("settings", "default")["spec"] == {"mergeSlashes": True}
    objects.wait_condition(shared, "Accepted", "True")
    objects.wait_condition(objects.apply(make("Settings", None, "secnod", spec={})), "Accepted", "named default")


@pytest.mark.parametrize("keeps_status", [False, True])
def test_a_cluster_that_is_restored_from_a_backup(kube, ns, pods, objects, release, keeps_status):
    """As with Velero, objects return in any order with new UIDs and without owners. The Leases do not return."""
    public = release("--address=public.test")
    inner = release("--address=10.0.0.2", name="inner")
    inner.controller.flags += (f"--gateway-services={inner.ns}/nodes", "--gateway-ports=3000-3999")
    world = World(ns, pods[0], public, inner)
    own_service = make("Gateway", ns, "own", spec={
        "gatewayClassName": "inner", "listeners": [listener()],
        "infrastructure": {"annotations": {"skein.dev/service-type": "ClusterIP"}}})
    world.statuses[3][0]["spec"]["infrastructure"] = {"annotations": {"skein.dev/service-type": "None"}}
    world.statuses.append((route(ns, "web", "web.test"), {"default": "public.test", "inner": None}))
    items = [*world.all, world.statuses[-1][0], own_service, *service(inner.ns, "nodes", pods[1])]
    objects.apply(*items)
    for one in (public, inner):
        one.controller.start()
    world.check(objects)
    objects.wait_condition(own_service, "Programmed", "True")
    items.append(make("Service", ns, "own-inner"))
    backup = [objects.get(item) for item in items]

    for one in (public, inner):
        one.controller.stop()
        kube.delete("Lease", "controller", one.ns)
    objects.close()
    kube.delete("Service", "own-inner", ns)
    for one in (public, inner):
        one.controller.start()
    random.Random(keeps_status).shuffle(backup)
    backup.sort(key=lambda item: item["kind"] != "Service")  # otherwise the controller creates a new one first
    for item in backup:
        status, metadata = item.pop("status", None), item["metadata"]
        item["metadata"] = {key: metadata[key] for key in ("name", "namespace", "labels", "annotations")
                            if key in metadata}
        for field in ("clusterIP", "clusterIPs"):
            item.get("spec", {}).pop(field, None)
        objects.apply(item)
        if keeps_status and status:
            kube.patch(item["kind"], metadata["name"], metadata.get("namespace"), {"status": status})
        assert public.tier[0].get("staff.test", "/").status == 404
    world.check(objects)
    objects.wait_condition(own_service, "Programmed", "True")
    owner, = until(lambda: objects.get(items[-1])["metadata"].get("ownerReferences"), "the Service is adopted", 60)
    assert owner["uid"] == objects.get(own_service)["metadata"]["uid"]
    objects.assert_settled(items, public, inner)


def test_releases_leave_each_others_gateway_services_alone(kube, ns, pods, objects, release):
    both = {"public": release(), "inner": release()}
    for name, one in both.items():
        objects.apply(*one.classes(name), *service(one.ns, "nodes", pods[0]), gateway(ns, name))
        one.restart(f"--gateway-services={one.ns}/nodes", "--gateway-ports=3000-3999")
    made = [until(lambda: kube.get("Service", f"{name}-{name}", ns), "the Service exists", 60) for name in both]
    assert [item["metadata"]["labels"][LABEL] for item in made] == [one.id for one in both.values()]
    for name in both:
        objects.wait_condition(gateway(ns, name), "Programmed", "AddressNotAssigned")
    objects.assert_settled(made, *both.values())


def limited_account(kube, objects, own, *guests):
    """Returns a kubeconfig that can read namespaced kinds only in these namespaces."""
    def binding(namespace, role):
        kind = "RoleBinding" if namespace else "ClusterRoleBinding"
        return make(kind, namespace, role, roleRef={"kind": "ClusterRole", "name": role},
                    subjects=[{"kind": "ServiceAccount", "name": "controller", "namespace": own}])

    wide = ["namespaces", "ingressclasses", "gatewayclasses", "settings", "shards", "namespacelimits", "addresslists",
            "virtualaddresses"]
    objects.apply(make("ServiceAccount", own, "controller"), *(
        make("ClusterRole", None, name, rules=[{"apiGroups": ["*"], "resources": resources, "verbs": ["*"]}])
        for name, resources in (("limited-wide", [*wide, "gatewayclasses/status"]), ("limited", ["*"]))),
        binding(None, "limited-wide"), *(binding(name, "limited") for name in (own, *guests)))
    return kube.kubeconfig({"token": kube.token("controller", own)}), lambda name: binding(name, "limited")


def test_a_release_that_is_limited_to_namespaces(kube, make_ns, pods, objects, release):
    own, first, second, outside = (make_ns() for _ in range(4))
    credentials, binding = limited_account(kube, objects, own, first, second)
    skein = release(f"--namespace={first}", f"--namespace={second}", "--namespace=not-created", "--address=lb.test",
                    "--watch-timeout=1", namespace=own, name="team", credentials=credentials)
    for name in (first, second, outside):
        objects.apply(*service(name, "web", pods[0]), route(name, "web", f"{name}.test"))
    shared = objects.apply(*skein.classes("team"), gateway(first, "team"), make("HTTPRoute", first, "shared", spec={
        "parentRefs": [{"name": "team"}, {"name": "edge", "namespace": outside}], "hostnames": ["shared.test"]}))
    unseen = {"parentRef": {"name": "edge", "namespace": outside}, "controllerName": PLAIN,
              "conditions": [{"reason": "Accepted"}]}
    kube.patch("HTTPRoute", "shared", first, {"status": {"parents": [unseen]}})
    skein.controller.start()
    skein.expect({f"{first}.test": 200, f"{second}.test": 200, f"{outside}.test": 404})
    objects.expect((route(first, "web", None), {"team": "lb.test"}), (route(outside, "web", None), {}),
                   (shared, {"team": (f"{PLAIN}/team", "Accepted"), "edge": (PLAIN, "Accepted")}))

    # A tenant withdraws the permission. Its routes stay as they are, and the other namespace still changes.
    kube.delete("RoleBinding", "limited", second)
    token = kube.token("controller", own)
    until(lambda: kube.call("GET", kube.path("Route", None, second), token=token, expect=(403,)), "it is forbidden", 60)
    skein.restart()
    kube.delete("Route", "web", second)
    objects.apply(route(first, "new", "new.test"), route(first, "thief", f"{second}.test", to="none"))
    skein.expect({"new.test": 200, f"{second}.test": 200})
    assert skein.controller.metric("held_objects") > 0 and f"namespace={second}" in skein.controller.log()
    objects.apply(binding(second))
    skein.expect({f"{second}.test": 503})


@pytest.mark.parametrize("flags, message", [
    (["--namespace=a", "--configmap=b/c"], "--configmap b/c needs --namespace b"),
    (["--namespace=a.b"], "--namespace expects NAME"),
    ([f"--namespace=n{number}" for number in range(33)], "at most 32"),
    (["--route-selector=type in internal"], 'Found "type in internal"'),
    (["--address=10.0.0.300"], 'Found "10.0.0.300"'),
    (["--canonical-hostname=192.0.2.1"], "--canonical-hostname expects NAME"),
])
def test_wrong_flags_are_refused(kube, flags, message):
    result = lab.run_controller("--kubeconfig", kube.kubeconfig(), "--server=http://127.0.0.1:1", *flags)
    assert result.returncode == 2 and message in result.stderr, result.stderr


def test_the_move_from_the_openshift_router_fails_no_request(kube, ns, pods, objects, release):
    """The steps of docs/migration/openshift.md. Clients follow the entry of one router, as external-dns does."""
    skein = release("--require-shard", name="skein", labels=("", "group=internal"))
    shop = objects.apply(*service(ns, "web", pods[0]), route(ns, "shop", "shop.test"))
    wiki = objects.apply(route(ns, "wiki", "wiki.test", labels={"type": "internal"}))
    with (OpenShiftRouter(kube, selects=lambda item: not is_internal(item)) as default,
          OpenShiftRouter(kube, "internal", "router-internal.apps.test", is_internal) as internal):
        behind = {default.hostname: default, internal.hostname: internal, "skein.test": skein.tier[0],
                  "skein-internal.test": skein.tier[1]}
        followed, results, stop = {"shop": "default", "wiki": "internal"}, [], threading.Event()

        def send():
            while not stop.is_set():
                for item in (shop, wiki):
                    name = followed[item["metadata"]["name"]]
                    router = behind.get(objects.summary(item).get(name))
                    results.append((name, router and router.get(item["spec"]["host"], "/").status))

        def wait_for_clients(name):
            count = len(results)
            until(lambda: (name, 200) in results[count + 2:], f"clients use {name}", 60)

        default.settle()
        internal.settle()
        thread = threading.Thread(target=send)
        thread.start()
        try:
            skein.controller.start()
            objects.apply(*(
                skein.own("Shard", name, {"skein.dev/addresses": f"{entry}.test"}, mode="Refuse", routeSelector=routes,
                          nodeSelector=nodes)
                for name, entry, routes, nodes in (("internal", "skein-internal", "type=internal", "group=internal"),
                                                   ("skein", "skein", "type!=internal", "!group"))))
            objects.expect((shop, {"default": default.hostname, "skein": "skein.test"}),
                           (wiki, {"internal": internal.hostname, "skein-internal": "skein-internal.test"}))
            for item, router, entry in ((wiki, internal, "skein-internal"), (shop, default, "skein")):
                until(lambda: behind[f"{entry}.test"].get(item["spec"]["host"], "/").status == 200,
                      "the request of the manual's first step succeeds", 60)
                followed[item["metadata"]["name"]] = entry
                wait_for_clients(entry)
                router.selects = lambda item: False
                router.settle()
                objects.expect((item, {entry: f"{entry}.test"}))
                wait_for_clients(entry)
        finally:
            stop.set()
            thread.join()
        assert {status for _, status in results} == {200}, [one for one in results if one[1] != 200]
        skein.expect({"shop.test": 200, "wiki.test": 421})
