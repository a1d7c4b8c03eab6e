"""What applications on OpenShift rely on: Ingresses that become Routes, and idled Services."""

import concurrent.futures
import contextlib
import socket
import subprocess

import pytest

import lab
from gateways import open_site, rule
from objects import endpoint_slice, ingress, make, policy, route, service
from support.pki import server_context
from support.wait import until

ADDRESS = "192.0.2.10"
IDLED, UNIDLED = "idling.alpha.openshift.io/idled-at", "k8s.ovn.org/unidled-at"
NOW = "2027-01-01T00:00:00Z"
OPENSHIFT = make("IngressClass", None, "openshift-default", spec={"controller": "openshift.io/ingress-to-route"})
DEFAULT = make("IngressClass", None, "fallback", spec={"controller": "skein.dev/ingress"},
               annotations={"ingressclass.kubernetes.io/is-default-class": "true"})


@pytest.fixture(scope="module", name="shared")
def fixture_shared(kube, pods, tmp_path_factory):
    yield from open_site(kube, pods, tmp_path_factory.mktemp("tier"), "apps", "--service-ca", kube.ca,
                         "--address", ADDRESS)


@pytest.fixture(name="site")
def fixture_site(shared):
    yield shared
    shared.clear()


def classless(site, name, to="p0", annotations=None, path_type="Prefix", **spec):
    """Applies an Ingress without a class. The API server would fill in a default class that already exists."""
    item = ingress(site.ns, name, f"{name}.tls.test", to, annotations=annotations, **spec)
    del item["spec"]["ingressClassName"]
    item["spec"]["rules"][0]["http"]["paths"][0]["pathType"] = path_type
    return site.apply(item)


def convert(site, item, to, **spec):
    """Applies a Route as OpenShift makes it. The UID is that of another cluster, as after a restore."""
    name = item["metadata"]["name"]
    made = route(site.ns, f"{name}-x7k2p", item["spec"]["rules"][0]["host"], to,
                 annotations=item["metadata"].get("annotations"), **spec)
    made["metadata"]["ownerReferences"] = [{"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "name": name,
                                            "uid": "restored", "controller": True}]
    return site.apply(made)


def events(site, item):
    return [event["message"] for event in site.kube.list("Event", site.ns)
            if event["involvedObject"].get("uid") == item["metadata"]["uid"]]


def wait_addresses(site, item, *wanted):
    until(lambda: site.status(item)["loadBalancer"].get("ingress", []) == list(wanted), f"the status has {wanted}", 60)


@pytest.mark.smoke
def test_an_ingress_is_left_to_its_route(site):
    item = classless(site, "shop", annotations={
        "route.openshift.io/termination": "reencrypt", "route.openshift.io/reconcile-labels": "true",
        "route.openshift.io/destination-ca-certificate-secret": "ca", "cert-manager.io/cluster-issuer": "acme"})
    site.apply(DEFAULT)
    site.expect({"shop.tls.test/": "p0"})
    wait_addresses(site, item, {"ip": ADDRESS})

    leaf = site.kube.pki.leaf(f"secure.{site.ns}.svc")
    with contextlib.closing(lab.Pod("secure", context=server_context(leaf))) as pod:
        site.apply(*service(site.ns, "secure", pod))
        item["metadata"]["annotations"]["kubernetes.io/ingress.class"] = "openshift-default"
        made = convert(site, item, "secure", tls={"termination": "reencrypt", "insecureEdgeTerminationPolicy": "Allow"})
        site.expect({"shop.tls.test/": "secure"})
    site.wait(made, Admitted=True)
    wait_addresses(site, item)
    site.tier.controller.wait_synced()
    assert not events(site, made)

    site.delete(made)
    site.expect({"shop.tls.test/": "p0"})


def test_an_openshift_class_decides_before_a_route_exists(site):
    item = classless(site, "new", defaultBackend={"service": {"name": "p1", "port": {"number": 80}}})
    paths = item["spec"]["rules"][0]["http"]["paths"]
    rules = [{"host": "new.tls.test", "http": {"paths": [*paths, {**paths[0], "path": "/a", "pathType": "Exact"}]}},
             {"http": {"paths": [{**paths[0], "path": "/b"}]}}]
    site.kube.patch("Ingress", "new", site.ns, {"spec": {"rules": rules}})
    classless(site, "exact", path_type="Exact")
    office = {"nginx.ingress.kubernetes.io/whitelist-source-range": "127.0.0.0/8"}
    convert(site, classless(site, "listed", annotations=office), "p1")
    guarded = classless(site, "guarded")
    convert(site, guarded, "p0")
    site.apply(policy(site.ns, "office", "Ingress/guarded", route={"allowFrom": ["192.0.2.0/24"]}),
               ingress(site.ns, "own", "own.test", "p1"), DEFAULT)
    wait_addresses(site, item, {"ip": ADDRESS})

    # The address must also go if another process wrote it.
    site.tier.controller.stop()
    site.apply(OPENSHIFT)
    site.tier.controller.start().wait_synced()
    site.expect({"new.tls.test/": 404, "exact.tls.test/": "p0", "own.test/": "p1", "guarded.tls.test/": 403,
                 "listed.tls.test/": "p0"})
    wait_addresses(site, item)
    for text in ("path /a of host new.tls.test", "path /b of host *", "default backend"):
        until(lambda text=text: text in " ".join(events(site, item)), f"an Event names {text}", 60)

    theirs = {"hostname": "router.apps.test"}
    site.kube.patch("Ingress", "new", site.ns, {"status": {"loadBalancer": {"ingress": [theirs]}}})
    site.wait(convert(site, item, "p2"), Admitted=True)
    site.tier.controller.wait_synced()
    assert site.status(item)["loadBalancer"]["ingress"] == [theirs]


def test_the_route_of_a_solver_is_served(site):
    solver = classless(site, "solver", annotations={
        "nginx.ingress.kubernetes.io/whitelist-source-range": "0.0.0.0/0,::/0"})
    convert(site, solver, "p1", path="/.well-known/acme-challenge/aB")
    site.expect({"solver.tls.test/.well-known/acme-challenge/aB": "p1"})


def annotate(site, annotations):
    return site.kube.patch("Service", "idle", site.ns, {"metadata": {"annotations": annotations}})


def drop_packets(stack, address):
    """As OVN-Kubernetes does. A listener with a full queue ignores further connections."""
    stack.enter_context(socket.create_server((address, 80), backlog=0))
    stack.enter_context(socket.create_connection((address, 80)))


def is_connecting(address):
    return subprocess.check_output(["ss", "-Htn", "state", "syn-sent", "dst", address])


@pytest.mark.parametrize("kind, drops", [("Route", True), ("Ingress", False), ("HTTPRoute", False)])
def test_the_request_that_wakes_a_service_is_served(site, pods, kind, drops):
    site.apply(*service(site.ns, "idle"))
    address = annotate(site, {IDLED: NOW})["spec"]["clusterIP"]
    subprocess.run(["ip", "address", "replace", f"{address}/32", "dev", "lo"], check=True)
    if kind == "Route":
        site.apply(route(site.ns, "web", "idle.test", "idle", port={"targetPort": "http"},
                         annotations={"router.openshift.io/haproxy.health.check.interval": "1s"}))
    elif kind == "Ingress":
        site.apply(ingress(site.ns, "web", "idle.test", "idle"))
    else:
        site.attach(site.gateway(), rule("idle"), hosts=["idle.test"])
    api = site.tier[0].api

    def wait_backend(*addresses):
        def check():
            specs = [item["spec"] for item in api.list("backends") if item["metadata"]["name"].startswith("idle-")]
            assert [[entry["address"] for entry in spec.get("endpoints", [])] for spec in specs] == [list(addresses)]
            return specs[0]

        spec = until(check, f"the Backend has {addresses}", 60)
        site.tier.controller.wait_synced()
        return spec

    assert wait_backend(f"{address}:80")["healthCheck"] == {"type": "None"}
    with concurrent.futures.ThreadPoolExecutor(1) as pool, contextlib.ExitStack() as stack:
        if drops:
            drop_packets(stack, address)
        response = pool.submit(until, lambda: (found := site.reaches("idle.test/")) != 404 and found, "a response", 90)
        until(lambda: is_connecting(address) if drops else api.metric("skein_backend_queue_length"),
              "the request waits", 60)
        annotate(site, {IDLED: None, UNIDLED: NOW})
        assert wait_backend().get("healthCheck") != {"type": "None"}
        site.apply(endpoint_slice(site.ns, "idle", pods[1]))
        assert response.result() == "p1"

    annotate(site, {IDLED: NOW})
    site.apply(endpoint_slice(site.ns, "idle", pods[2]))
    wait_backend(f"{pods[2].ip}:8080")
