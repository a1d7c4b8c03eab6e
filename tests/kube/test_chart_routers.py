"""The chart's values for one router among several: its name, its namespaces and its addresses."""

import hashlib
import json
import re
import subprocess

import pytest
import yaml

import lab
import objects
from pod_runner import NETWORK, Runner
from support import client, releases
from support.wait import SLOW, until
from test_chart import CHART, INTERNAL, VALUES, start_nodes, wait_served, wait_status

HOST = "strategy=HostNetwork"
GROUPS_ON_HOSTS = f"{HOST},node.nodeSelector.pool=main,nodeGroups.gold.nodeSelector.pool=gold"
OWNER = "skein.dev/controller"


def helm(*args, kube=None, fails=False):
    if not lab.program("helm"):
        pytest.skip(lab.unavailable(["helm"]))
    env = {"HOME": str(kube.folder), "KUBECONFIG": kube.kubeconfig()} if kube else {"HOME": "/nonexistent"}
    result = subprocess.run([lab.program("helm"), *map(str, args)], capture_output=True, text=True, check=False,
                            timeout=180 * SLOW, env=env)
    assert bool(result.returncode) == fails, result.stderr
    return result.stderr if fails else result.stdout


def render(*values, flags=(), name="skein", namespace="edge", chart=CHART):
    text = helm("template", name, chart, "-n", namespace, VALUES, "-a", f"{lab.GATEWAY}/GatewayClass", *flags,
                *(f"--set={value}" for value in values))
    return [item for item in yaml.load_all(text, yaml.CSafeLoader) if item]


def find(release, kind):
    return {item["metadata"]["name"]: item for item in release if item["kind"] == kind}


def container(workload):
    return workload["spec"]["template"]["spec"]["containers"][0]


def controller_args(release):
    return container(find(release, "Deployment")["skein-controller"])["args"]


@pytest.fixture
def install(kube):
    """Installs or upgrades a release, and removes it after the test."""
    made = set()

    def run(name, namespace, *values, flags=(), chart=CHART, fails=False):
        made.add((name, namespace))
        return helm("upgrade", "--install", name, chart, "-n", namespace, VALUES, "--disable-openapi-validation",
                    "--skip-crds", *flags, *(f"--set={value}" for value in values), kube=kube, fails=fails)

    yield run
    for name, namespace in made:
        helm("uninstall", name, "-n", namespace, "--ignore-not-found", kube=kube)


@pytest.fixture(scope="module")
def old_chart(tmp_path_factory):
    folder = tmp_path_factory.mktemp("release")
    releases.extract(releases.LATEST, folder)
    return folder / "deploy/helm/skein"


@pytest.mark.parametrize("values", [
    f"gatewayServices.enabled=true,waf.enabled=true,{INTERNAL},nodeGroups.gold.service.type=NodePort,"
    "shards.gold.nodeSelector=group=gold,settings.mergeSlashes=true,controller.configMap=nginx/settings",
    GROUPS_ON_HOSTS, f"{HOST},runAsUser=null,controller.args={{--router-name=old}}"], ids=["pods", "host", "no user"])
def test_the_values_of_the_latest_release_keep_all_names_and_specs(old_chart, values):
    def specs(chart):
        release = render(values, f"image.tag={releases.LATEST}", chart=chart)
        found = {(item["kind"], item["metadata"]["name"]): item.get("spec") for item in release
                 if item["kind"] != "Job"}
        for spec in found.values():
            if "template" in (spec or {}):
                del spec["template"]["metadata"]["labels"]["app.kubernetes.io/version"]
        return found

    assert specs(CHART) == specs(old_chart)


@pytest.mark.smoke
def test_two_named_releases_share_no_object():
    values = (f"{GROUPS_ON_HOSTS},settings.mergeSlashes=true,waf.enabled=true,"
              "watchNamespaces={shop},openshift.enabled=true")
    names = set()
    for name, address in (("skein", "192.0.2.10/24"), ("inner", "192.0.2.11/24")):
        release = render(values, f"routerName={name}", f"node.virtualAddress={address}", name=name)
        own = {(item["kind"], item["metadata"].get("namespace"), item["metadata"]["name"]) for item in release}
        assert len(own) == len(release) and not own & names
        names |= own
    assert find(release, "IngressClass")["inner"]["spec"] == {"controller": "skein.dev/ingress/inner"}
    assert find(release, "GatewayClass")["inner"]["spec"] == {"controllerName": "skein.dev/gateway/inner"}
    assert find(release, "Settings").keys() == {"inner"}
    assert {item["metadata"]["labels"].get(OWNER) for item in release
            if item["kind"] in ("IngressClass", "GatewayClass", *lab.OWN_CRDS)} == {"edge.skein-inner-controller"}
    # Helm refuses a second release with the same address, because the object exists.
    rival = render(values, "routerName=rival", "node.virtualAddress=192.0.2.11/24", name="rival")
    assert find(rival, "VirtualAddress").keys() == find(release, "VirtualAddress").keys() != set()


@pytest.mark.parametrize("values, wanted", [((), None), (["node.landlock=true"], "true"),
                                            (["node.landlock=false"], "false")])
def test_the_node_decides_on_landlock_unless_the_values_do(values, wanted):
    variables = container(find(render(*values), "StatefulSet")["skein"])["env"]
    assert {item["name"]: item.get("value") for item in variables}.get("SKEIN_CONFINEMENT_LANDLOCK") == wanted


def test_the_label_has_the_id_of_the_lease():
    def label(*values, **options):
        return find(render(*values, **options), "IngressClass")["skein"]["metadata"]["labels"].get(OWNER)

    full = f"{'n' * 60}.skein-controller"
    assert label(namespace="n" * 60) == f"{full[:54]}-{hashlib.sha256(full.encode()).hexdigest()[:8]}"
    assert label("controller.args={--lease,edge/own}") is None


def test_the_values_of_a_router_give_flags_and_annotations():
    release = render(
        "routerName=inner,watchNamespaces={a,b},ingressClass.controllerName=skein.dev/ingress", INTERNAL,
        "controller.routeSelector=type=inner,controller.routeNamespaceSelector=team,controller.domain=apps.test",
        "controller.canonicalHostname=router.test,controller.sharedHosts=true,controller.foreignAnnotations=true",
        "shards.gold.mode=Refuse,shards.gold.routerName=gold,shards.gold.addresses={192.0.2.1,lb.test}",
        "shards.gold.canonicalHostname=gold.test,shards.gold.defaultCertificate=pair")
    assert set(controller_args(release)) - set(controller_args(render())) == {
        "--router-name=inner", "--named-router", "--managed-by=default", "--require-shard", "--namespace=a",
        "--namespace=b", "--route-selector=type=inner", "--route-namespace-selector=team", "--domain=apps.test",
        "--canonical-hostname=router.test", "--shared-hosts", "--foreign-annotations"}
    shard = find(release, "Shard")["gold"]
    assert (shard["spec"], shard["metadata"]["annotations"]) == ({"mode": "Refuse"}, {
        "skein.dev/router-name": "gold", "skein.dev/addresses": "192.0.2.1,lb.test",
        "skein.dev/canonical-hostname": "gold.test", "skein.dev/default-certificate": "edge/pair"})
    assert {item["spec"]["controller"] for item in find(release, "IngressClass").values()} == {"skein.dev/ingress"}
    assert "middlewares" in json.dumps(find(release, "Role")) and "middlewares" not in json.dumps(render())


@pytest.mark.parametrize("kind, definition", [("Shard", "shard"), ("VirtualAddress", "virtualAddress")])
def test_the_schema_has_all_fields_of_a_spec(kind, definition):
    with open(f"{CHART}/values.schema.json", encoding="utf-8") as file:
        known = json.load(file)["definitions"][definition]["properties"]
    schema = lab.OWN_CRDS[kind]["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
    assert schema["properties"]["spec"]["properties"].keys() <= known.keys()


def test_services_say_which_nodes_they_lead_to():
    services = find(render(f"gatewayServices.enabled=true,{INTERNAL},nodeGroups.plain.replicas=1",
                           "nodeGroups.gold.service.annotations.scheme=internal"), "Service")
    assert {name: (item["metadata"]["labels"].get("skein.dev/publish"),
                   item["metadata"]["annotations"]["skein.dev/nodes"])
            for name, item in services.items() if OWNER in item["metadata"]["labels"]} == {
        "skein": ("true", "!group"), "skein-ingress-internal": (None, "!group"),
        "skein-group-gold": ("group", "group=gold"), "skein-group-plain-nodes": ("group", "group=plain")}
    assert services["skein-group-plain-nodes"]["spec"]["clusterIP"] == "None"
    assert json.loads(services["skein-group-gold"]["metadata"]["annotations"]["skein.dev/gateway-defaults"]) == {
        "scheme": "internal", "skein.dev/external-traffic-policy": "Local", "skein.dev/service-type": "LoadBalancer"}


def test_only_the_holders_of_addresses_get_capabilities():
    values = (f"{GROUPS_ON_HOSTS},dualStack=true,nodeGroups.plain.nodeSelector.pool=plain,"
              "nodeGroups.gold.gatewayAddresses[0].address=192.0.2.20/24,"
              "nodeGroups.gold.gatewayAddresses[0].mode=Failover,nodeGroups.gold.gatewayAddresses[0].nodeSelector=a")
    release = render(values, "node.virtualAddress={192.0.2.10/24,2001:db8::10/64}")
    assert [(item["spec"], item["metadata"]["labels"].get("skein.dev/publish"))
            for _, item in sorted(find(release, "VirtualAddress").items())] == [
        ({"address": "192.0.2.10/24", "mode": "Shared", "nodeSelector": "!group"}, None),
        ({"address": "192.0.2.20/24", "mode": "Failover", "nodeSelector": "group=gold,a"}, "group"),
        ({"address": "2001:db8::10/64", "mode": "Shared", "nodeSelector": "!group"}, None)]
    assert "--gateway-addresses=192.0.2.20" in controller_args(release)
    nodes = {name: container(item) for name, item in find(release, "DaemonSet").items()}
    assert {name: (item["command"][0], "NET_ADMIN" in item["securityContext"]["capabilities"]["add"])
            for name, item in nodes.items()} == {
        "skein": ("skeind-vip", True), "skein-group-gold": ("skeind-vip", True),
        "skein-group-plain": ("skeind-host", False)}
    assert "--virtualAddresses.networks=192.0.2.10/32,2001:db8::10/128" in nodes["skein"]["args"]
    reordered = render(values, "node.virtualAddress={2001:db8::10/64,192.0.2.10/24}")
    assert all(find(reordered, kind) == find(release, kind) for kind in ("VirtualAddress", "DaemonSet"))


@pytest.mark.parametrize("values, message", [
    ("node.virtualAddress=192.0.2.10/24", "node.virtualAddress needs the strategy HostNetwork"),
    ("nodeGroups.a.gatewayAddresses=192.0.2.10/24", "nodeGroups.a.gatewayAddresses needs the strategy"),
    (f"{HOST},node.virtualAddress=192.0.2.10", "such as 192.0.2.10/24"),
    (f"{HOST},node.virtualAddress=192.0.2.256/24", "such as 192.0.2.10/24"),
    (f"{HOST},dualStack=true,node.virtualAddress=2001::1::2/64", "not an IPv6 address"),
    (f"{HOST},node.virtualAddress=2001:db8::1/64", "set dualStack=true"),
    (f"{HOST},node.virtualAddress[0].address=192.0.2.10/24,node.virtualAddress[0].mod=Shared", "mod"),
    (f"{HOST},dualStack=true,node.virtualAddress=2001:db8::1/64,node.gatewayAddresses=2001:DB8:0::01/128", "twice"),
    (f"{HOST},node.gatewayAddresses=192.0.2.10/24,controller.args={{--gateway-addresses,192.0.2.1}}", "set either"),
    (f"{HOST},node.virtualAddress=192.0.2.1/24,controller.args={{--gateway-addresses=192.0.2.1}}", "is also in"),
    pytest.param(f"{HOST},node.virtualAddress=192.0.2.99/24,node.gatewayAddresses={{" +
                 ",".join(f"192.0.2.{number}/24" for number in range(1, 33)) + "}", "at most 32 Shared", id="33"),
    ("routerName=Inner", "routerName"), ("routerName=a,controller.args={--router-name=b}", "excludes --router-name"),
    ("routerName=a,controller.args={--lease=a/b}", "excludes --lease"),
    (f"routerName=internal,{INTERNAL}", "class internal appears twice"),
    ("shards.a.addresses={10.0.0.1:80}", "10.0.0.1:80"), ("controller.canonicalHostname=10.0.0.300", "canonical"),
    ("shards.a.adresses={192.0.2.1}", "adresses"), ("gatewayClass.controllerName=skein.dev/ingress", "controllerName"),
    ("watchNamespaces={a,a}", "watchNamespaces"), ("watchNamespaces={a},controller.configMap=b/c", "b/c is outside"),
    ("watchNamespaces={a},shards.a.defaultCertificate=b/c", "b/c is outside"), ("openshift.enable=true", "enable")])
def test_invalid_values_are_refused(values, message):
    assert message in helm("template", "skein", CHART, VALUES, f"--set={values}", fails=True)


@pytest.mark.timing
def test_an_installation_gets_a_name_and_keeps_its_classes(kube, make_ns, install, old_chart):
    system = make_ns()

    def stored():
        return (kube.get("StatefulSet", "skein", system)["spec"]["template"]["spec"],
                kube.get("IngressClass", system)["spec"], kube.get("GatewayClass", system)["spec"])

    def upgrade(*values, fails=False):
        return install("skein", system, *values, flags=["--reuse-values"], fails=fails)

    install("skein", system, f"ingressClass.name={system},gatewayClass.name={system},image.tag={releases.LATEST}",
            "controller.args={--router-name=old}", "node.landlock=true", chart=old_chart)
    before, args = stored(), container(kube.get("Deployment", "skein-controller", system))["args"]
    upgrade()
    assert container(kube.get("Deployment", "skein-controller", system))["args"] == args
    assert stored() == before
    assert "add --managed-by=old" in upgrade("routerName=new,controller.args={--shared-hosts}", fails=True)
    upgrade("routerName=new,controller.args={--managed-by=old}")
    assert stored() == before
    assert "--managed-by=default" not in container(kube.get("Deployment", "skein-controller", system))["args"]
    assert "add --managed-by=old" in upgrade("controller.args={--shared-hosts}", fails=True)


@pytest.mark.timing
def test_a_new_name_deletes_no_class_by_accident(kube, make_ns, install):
    system = make_ns()
    install("skein", system, f"routerName={system}")
    assert f"Class.name={system} to keep it" in install("skein", system, "routerName=renamed", fails=True)
    install("skein", system, f"routerName=renamed,ingressClass.name={system},gatewayClass.name={system}")
    assert kube.get("IngressClass", system)["spec"]["controller"] == f"skein.dev/ingress/{system}"


@pytest.mark.timing
def test_a_limited_release_reads_no_secret_of_other_namespaces(kube, make_ns, install):
    system, inside, outside = make_ns(), make_ns(), make_ns()
    install("skein", system, f"routerName={system},watchNamespaces={{{inside}}},gatewayServices.enabled=true")
    token = kube.token("skein-controller", system)

    def status(kind, namespace):
        return kube.call("GET", kube.path(kind, None, namespace) + "?limit=1", token=token, expect=None).status

    until(lambda: status("Secret", inside) == status("Secret", system) == status("Shard", None) == 200,
          "the roles are in effect", 60)
    for kind in ("Secret", "ConfigMap", "Service", "Ingress", "Route", "Gateway", "Policy"):
        assert [status(kind, namespace) for namespace in (inside, outside, None)] == [200, 403, 403], kind
    kube.call("GET", kube.path("Secret", "any", outside), token=token, expect=(403,))
    kube.call("POST", kube.path("Service", None, outside), objects.service(outside, "web")[0], token=token,
              expect=(403,))


def set_address(kube, name, namespace, address):
    kube.patch("Service", name, namespace, {"status": {"loadBalancer": {"ingress": [{"ip": address}]}}})


def get(node, host):
    return client.request(80, "GET", "/", headers={"Host": host}, host=node.address).status


@pytest.mark.timing
def test_a_limited_and_an_unlimited_release_in_one_namespace(kube, make_ns, pods, install, tmp_path):
    system, inside, outside = make_ns(), make_ns(), make_ns()
    install("skein", system, "routerName=outer,node.replicas=1")
    install("inner", system, f"routerName=inner,node.replicas=1,watchNamespaces={{{inside}}}",
            "controller.foreignAnnotations=true")
    for namespace in (inside, outside):
        kube.apply(*objects.service(namespace, "web", pods[0]), objects.route(namespace, "web", f"{namespace}.test"),
                   *(objects.ingress(namespace, name, f"{name}.{namespace}.test", class_name=name)
                     for name in ("inner", "outer")))
    with Runner(kube, tmp_path) as runner:
        nodes, controllers, hosts = [], [], ""
        for name, number in (("skein", 131), ("skein-inner", 135)):
            set_address(kube, name, system, f"192.0.2.{number}")
            nodes += start_nodes(runner, kube.get("StatefulSet", name, system), number)
            hosts += (tmp_path / "hosts").read_text()
            (tmp_path / "hosts").write_text(hosts)
            controllers.append(runner.start(kube.get("Deployment", f"{name}-controller", system), 0,
                                            f"{NETWORK}.{number + 1}").wait_ready())
        outer, inner = nodes
        wait_served([outer], f"outer.{inside}.test", f"outer.{outside}.test", f"{inside}.test", f"{outside}.test")
        wait_served([inner], f"inner.{inside}.test", f"{inside}.test")
        for name, address in (("outer", "192.0.2.131"), ("inner", "192.0.2.135")):
            wait_status(kube, "Route", "web", inside, f'"routerName": "{name}"')
            wait_status(kube, "Ingress", name, inside, address)
            assert kube.get("Ingress", name, inside)["status"]["loadBalancer"]["ingress"] == [{"ip": address}]
            wait_status(kube, "GatewayClass", name, None, '"True"')
        assert [get(outer, f"inner.{inside}.test"), get(inner, f"outer.{inside}.test"),
                get(inner, f"inner.{outside}.test"), get(inner, f"{outside}.test")] == [404] * 4
        assert not any(re.search("forbidden", controller.log(), re.I) for controller in controllers)


@pytest.mark.timing
def test_a_refusing_shard_publishes_the_service_of_its_group(kube, make_ns, pods, install, tmp_path):
    system, gold_ns, plain_ns = make_ns(), make_ns(plan="gold"), make_ns()
    install("skein", system, f"routerName={system},node.replicas=1,nodeGroups.gold.service.type=LoadBalancer",
            r"node.settings.node\.joinWait=1s,node.settings.cluster\.ownerJoin=1s,gatewayServices.enabled=true",
            "shards.gold.namespaceSelector=plan=gold,shards.gold.nodeSelector=group=gold,shards.gold.mode=Refuse",
            "shards.others.namespaceSelector=plan!=gold,shards.others.nodeSelector=!group")
    for namespace in (gold_ns, plain_ns):
        kube.apply(*objects.service(namespace, "web", pods[0]),
                   objects.ingress(namespace, "web", f"{namespace}.test", class_name=system),
                   objects.route(namespace, "web", f"route.{namespace}.test"))
    kube.apply(objects.make("Gateway", gold_ns, "web", spec={
        "gatewayClassName": system, "listeners": [{"name": "http", "port": 80, "protocol": "HTTP"}]}))
    with Runner(kube, tmp_path) as runner:
        main, = start_nodes(runner, kube.get("StatefulSet", "skein", system), 141)
        gold = runner.start(kube.get("StatefulSet", "skein-group-gold", system), 0, f"{NETWORK}.142").wait_ready()
        for name, node in (("skein", main), ("skein-group-gold", gold)):
            set_address(kube, name, system, node.address.replace(NETWORK, "192.0.2"))
            kube.apply({**objects.endpoint_slice(system, name),
                        "endpoints": [{"addresses": [node.address], "conditions": {"ready": True}}]})
        controller = runner.start(kube.get("Deployment", "skein-controller", system), 0, f"{NETWORK}.143").wait_ready()
        for namespace, node, shard in ((gold_ns, gold, "gold"), (plain_ns, main, "others")):
            wait_served([node], f"{namespace}.test", f"route.{namespace}.test")
            until(lambda: kube.get("Ingress", "web", namespace)["status"]["loadBalancer"].get("ingress") == [
                {"ip": node.address.replace(NETWORK, "192.0.2")}], "the Ingress shows the Service of its nodes", 60)
            wait_status(kube, "Route", "web", namespace, f'"routerName": "{system}-{shard}"')
        until(lambda: get(main, f"{gold_ns}.test") == 421, "the main nodes refuse the Shard's host", 60)
        until(lambda: [endpoint["addresses"] for item in kube.list("EndpointSlice", gold_ns)
                       if item["metadata"]["name"] != "web" for endpoint in item["endpoints"]] == [[gold.address]],
              "the Gateway's Service leads to the group", 60)
        # The manual's command for removing these Services.
        selector = f"?limit=100&labelSelector=skein.dev/managed-by,{OWNER}={system}.skein-controller"
        assert [item["metadata"]["namespace"]
                for item in kube.call("GET", kube.path("Service") + selector).json()["items"]] == [gold_ns]
        assert not re.search("forbidden", controller.log(), re.I)
