"""One Shared address on three machines, beside kube-proxy's rules, while pods and machines come and go."""

import concurrent.futures
import contextlib
import http.client
import json
import os
import signal
import socket
import ssl
import struct
import threading
import time

import gateways
import image
import lab
import objects
from machines import ip
from scenarios import HOST, OUTAGE_MAX_S, Release, get, under_load
from support import client
from support.process_tree import descendants
from support.wait import SLOW

ADDRESS, POOL, NOT_OFFERED = "10.245.0.100", ("10.245.0.101", "10.245.0.102"), "10.245.0.103"
TLS_HOST, POD_HOST, GATEWAY_HOST = "tls.example.com", "pods.example.com", "gateway.example.com"
NODE_PORT = 30080
ETHERTYPE_ARP = 0x806
BUSY_PER_MACHINE = 3


def interfaces_with(machine, address):
    links = json.loads(machine.run("ip", "-json", "address"))
    return [link["ifname"] for link in links if address in [item["local"] for item in link["addr_info"]]]


def holders(cluster, address):
    return [machine for machine in cluster.machines if "eth0" in interfaces_with(machine, address)]


def arp_responders(cluster, address):
    """The MAC addresses that respond for an address. Each machine's response for its own address ends the wait."""
    own = {socket.inet_aton(machine.address) for machine in cluster.machines}
    wanted, found = socket.inet_aton(address), set()
    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM) as sock:
        sock.bind(("machines", ETHERTYPE_ARP))
        sock.settimeout(5 * SLOW)
        for target in (wanted, *own):
            request = bytes.fromhex("0001 0800 06 04 0001") + sock.getsockname()[4] + bytes(10) + target
            sock.sendto(request, ("machines", ETHERTYPE_ARP, 0, 0, b"\xff" * 6))
        while own:
            _, mac, sender = struct.unpack_from("8s6s4s", sock.recv(100))
            own.discard(sender)
            if sender == wanted:
                found.add(mac)
    return found


def footprint(machine):
    """What a node may change on its machine."""
    return {
        "addresses": [address for address in (ADDRESS, *POOL, NOT_OFFERED) if interfaces_with(machine, address)],
        "tables": [line for line in machine.run("nft", "list", "tables").splitlines() if "skein" in line],
        "arp": machine.run("sh", "-c", "grep -v -H '^0$' /proc/sys/net/ipv4/conf/*/arp_[ia][gn]* || true").split()}


def ask(connection, host=HOST):
    connection.request("GET", "/", headers={"Host": host})
    response = connection.getresponse()
    response.read()
    assert response.status == 200, response.status


def connect(address=ADDRESS, host=HOST, context=None):
    """A connection that has had a response."""
    connection = http.client.HTTPConnection(address, timeout=20 * SLOW)
    if context:
        connection.sock = context.wrap_socket(socket.create_connection((address, 443), 20 * SLOW), server_hostname=host)
    ask(connection, host)
    connection.auto_open = False
    return connection


def by_machine(cluster, connections):
    """The kernels' sockets show which machine serves each connection."""
    found = {}
    for machine in cluster.machines:
        ends = {tuple(line.split()[2:4]) for line in machine.run("ss", "-Htn", "state", "established").splitlines()}
        found[machine] = [one for one in connections
                          if ("%s:%d" % one.sock.getpeername(), "%s:%d" % one.sock.getsockname()) in ends]
    assert sum(map(len, found.values())) == len(connections)
    return found


@contextlib.contextmanager
def spread_connections(cluster, count=60, **where):
    """Waits until every machine gets its part of new connections, and yields these by machine."""
    def attempt():
        with contextlib.ExitStack() as stack:
            found = by_machine(cluster, [stack.enter_context(contextlib.closing(connect(**where)))
                                         for _ in range(count)])
            assert min(map(len, found.values())) >= count // 10, [len(part) for part in found.values()]
            return found, stack.pop_all()

    found, stack = cluster.wait(attempt, "all machines serve the address", 120)
    with stack:
        yield found


def wait_shared(cluster, what=None, count=60, **where):
    """Returns the holder."""
    with spread_connections(cluster, count, **where) as found:
        address = where.get("address", ADDRESS)
        cluster.wait(lambda: len(arp_responders(cluster, address)) == 1, "one machine responds to ARP", 30)
        holder, = cluster.wait(lambda: len(now := holders(cluster, address)) == 1 and now, "it has one holder", 30)
        if what:
            print(f"== {what}: {[len(part) for part in found.values()]} connections by machine, "
                  f"{holder.name} is the holder", flush=True)
    return holder


def reach_pods(release):
    """Real pods are endpoints, and clients of the address and of a Service."""
    cluster, labels = release.cluster, {"app.kubernetes.io/component": "httpd"}
    serve = "echo $HOSTNAME >/www/index.html; exec /busybox httpd -f -p 8080 -h /www"
    release.kube.apply(
        objects.make("DaemonSet", release.namespace, "httpd", spec={"selector": {"matchLabels": labels}, "template": {
            "metadata": {"labels": labels},
            "spec": {"terminationGracePeriodSeconds": 0, "volumes": [{"name": "www", "emptyDir": {}}], "containers": [{
                "name": "httpd", "image": image.BUSYBOX, "command": ["/busybox", "sh", "-c", serve],
                "volumeMounts": [{"name": "www", "mountPath": "/www"}]}]}}}),
        objects.ingress(release.namespace, "httpd", POD_HOST, to="httpd"))
    service = release.kube.apply(objects.make("Service", release.namespace, "httpd", spec={
        "type": "NodePort", "selector": labels, "ports": [{"port": 80, "targetPort": 8080, "nodePort": NODE_PORT}]}))
    release.kubectl("rollout", "status", "daemonset/httpd")
    release.wait_served([ADDRESS], POD_HOST)
    names = {pod["metadata"]["name"] for pod in release.pods("httpd")}

    def from_outside(address, port):
        return {client.request(port, "GET", "/", headers={"Host": POD_HOST}, host=address).text.strip()
                for _ in range(40)}

    def from_pod(name, address):
        fetch = f"/busybox wget -q -O - --header 'Host: {POD_HOST}' http://{address}/"
        return set(release.kubectl("exec", name, "--", "/busybox", "timeout", "60", "/busybox", "sh", "-ec",
                                   "; ".join([fetch] * 40)).split())

    for target in [(ADDRESS, 80), *((machine.address, NODE_PORT) for machine in cluster.machines)]:
        cluster.wait(lambda: from_outside(*target) == names, f"{target} leads to all pods", 60)
    for name in names:
        for address in (ADDRESS, service["spec"]["clusterIP"]):
            cluster.wait(lambda: from_pod(name, address) == names, f"{name} reaches all pods at {address}", 60)


def replace_pods(release, how):
    cluster = release.cluster
    pods = release.wait_pods(3, restarts=None)
    with under_load(f"upgrade {how}", [ADDRESS]):
        release.upgrade("--set-string=image.tag=2")
        pods = release.wait_pods(3, without=pods)
        wait_shared(cluster)
    with under_load(f"rollout restart {how}", [ADDRESS]):
        release.kubectl("rollout", "restart", "daemonset/skein")
        release.wait_pods(3, without=pods)
        wait_shared(cluster)
    for role, machine in roles(cluster):
        with under_load(f"deleted pod of {role} {how}", [ADDRESS]):
            pod = pod_on(release, machine)
            release.kube.delete("Pod", pod["metadata"]["name"], release.namespace)
            # The new container starts again if it asks for the handover just before the old one gets its signal.
            release.wait_pods(3, without=[pod], restarts=None)
            wait_shared(cluster)


def roles(cluster):
    yield "the holder", wait_shared(cluster)
    holder = wait_shared(cluster)
    yield "another node", next(machine for machine in cluster.machines if machine is not holder)


def pod_on(release, machine):
    pod, = [pod for pod in release.pods() if pod["spec"]["nodeName"] == machine.name]
    return pod


def container_of(pod):
    return pod["status"]["containerStatuses"][0]["containerID"].partition("://")[2]


def processes_of(machine, pod):
    """The node first."""
    tasks = dict(line.split()[:2] for line in machine.run("ctr", "-n", "k8s.io", "tasks", "list").splitlines())
    node = int(tasks[container_of(pod)])
    return [node, *descendants(node)]


def kill_together(pids):
    for number in (signal.SIGSTOP, signal.SIGKILL):
        for pid in reversed(pids):
            os.kill(pid, number)


def wait_restarted(release, machine, pod):
    release.cluster.wait(lambda: container_of(pod_on(release, machine)) != container_of(pod), "the container restarts")
    release.wait_pods(3, restarts=None)
    wait_shared(release.cluster)


@contextlib.contextmanager
def costing_only(cluster, victim, what, may_cut=False):
    """The block makes a machine fail. Busy connections of the others must survive, and new ones soon work again."""
    stop, cut, slowest, fresh = threading.Event(), [], [0.0], []

    def keep_busy(connection):
        try:
            while not stop.wait(0.02):
                start = time.monotonic()
                ask(connection)
                slowest.append(time.monotonic() - start)
        except (OSError, AssertionError, http.client.HTTPException) as error:
            cut.append(repr(error))

    def open_one():
        start = time.monotonic()
        try:
            # A client would repeat its SYN after a second, which would hide the end of the gap.
            with contextlib.closing(http.client.HTTPConnection(ADDRESS, timeout=0.9)) as connection:
                connection.connect()
                connection.sock.settimeout(OUTAGE_MAX_S)
                ask(connection)
            fresh.append((start, True))
        except (OSError, AssertionError, http.client.HTTPException):
            fresh.append((start, False))

    def keep_opening():
        with concurrent.futures.ThreadPoolExecutor(100) as pool:
            while not stop.wait(0.02):
                pool.submit(open_one)

    def has_recovered():
        latest = sorted(fresh)[-150:]
        return len(latest) == 150 and latest[0][0] > failed_at and all(is_served for _, is_served in latest)

    with spread_connections(cluster) as found:
        others = [one for machine, part in found.items() if machine is not victim for one in part[:BUSY_PER_MACHINE]]
        threads = [threading.Thread(target=keep_opening), *(threading.Thread(target=keep_busy, args=(one,))
                                                            for one in others)]
        for thread in threads:
            thread.start()
        try:
            yield
            failed_at = time.monotonic()
            cluster.wait(has_recovered, "new connections work again", 60)
        finally:
            stop.set()
            for thread in threads:
                thread.join()
    failures = [start for start, is_served in fresh if not is_served]
    gap = max(failures, default=0) - min(failures, default=0)
    print(f"== {what}: {len(cut)} of {len(others)} connections of other machines were cut, and the slowest of their "
          f"{len(slowest) - 1} requests took {max(slowest):.2f} s; {len(failures)} of {len(fresh)} new connections "
          f"failed, within {gap:.2f} s", flush=True)
    assert may_cut or not cut, cut
    assert gap < OUTAGE_MAX_S


def cut_power(release):
    for role, machine in roles(release.cluster):
        pod = pod_on(release, machine)
        node, *_ = processes_of(machine, pod)
        with costing_only(release.cluster, machine, f"power cut of {role}"):
            ip(f"link set {machine.name} down")
            os.kill(node, signal.SIGSTOP)
        # The guard of the frozen node does what a reboot would.
        release.cluster.wait(lambda: not footprint(machine)["addresses"], "the machine has lost its addresses", 30)
        os.kill(node, signal.SIGKILL)
        with under_load(f"return after the power cut of {role}", [ADDRESS]):
            ip(f"link set {machine.name} up")
            wait_restarted(release, machine, pod)


def kill_nodes(release):
    """A crash leaves the guard running."""
    for role, machine in roles(release.cluster):
        pod = pod_on(release, machine)
        node, *_ = processes_of(machine, pod)
        with costing_only(release.cluster, machine, f"crash of {role}"):
            os.kill(node, signal.SIGKILL)
        wait_restarted(release, machine, pod)


def kill_containers(release):
    """As a lack of memory does. The holder's rules end before its address, so its kernel resets any connection."""
    for role, machine in roles(release.cluster):
        pod = pod_on(release, machine)
        pids, is_holder = processes_of(machine, pod), machine in holders(release.cluster, ADDRESS)
        with costing_only(release.cluster, machine, f"killed container of {role}", may_cut=is_holder):
            kill_together(pids)
        wait_restarted(release, machine, pod)


def serve_gateways(release):
    kube, cluster = release.kube, release.cluster
    tenant = kube.namespace("tenant")

    def add_gateway(name, **spec):
        kube.apply(objects.make("Gateway", tenant, name, spec={
            "gatewayClassName": "skein", "listeners": [gateways.listener()], **spec}),
            objects.make("HTTPRoute", tenant, name, spec={
                "parentRefs": [{"name": name}], "hostnames": [GATEWAY_HOST], "rules": [gateways.rule("shop")]}))

    def status(name):
        return kube.get("Gateway", name, tenant).get("status", {})

    kube.apply(*objects.service(tenant, "shop", lab.Pod("shop")))
    add_gateway("pooled")
    address, = [item["value"] for item in cluster.wait(lambda: status("pooled").get("addresses"), "it has an address")]
    assert address in POOL
    wait_shared(cluster, "a Gateway of the pool", address=address, host=GATEWAY_HOST)
    assert get(ADDRESS, GATEWAY_HOST) == get(address, HOST) == 404
    release.wait_status("web", [ADDRESS])

    add_gateway("greedy", addresses=[{"type": "IPAddress", "value": NOT_OFFERED}])
    cluster.wait(lambda: "AddressNotUsable" in [item["reason"] for item in status("greedy").get("conditions", [])],
                 "another address is refused")
    assert not status("greedy").get("addresses")
    assert not [machine for machine in cluster.machines if interfaces_with(machine, NOT_OFFERED)]
    kube.delete("Gateway", None, tenant)


def install(cluster, namespace, *values):
    release = Release(cluster, namespace, "privileged")
    release.kube.apply(objects.tls_secret(namespace, "tls", release.kube.pki.leaf(TLS_HOST)),
                       objects.ingress(namespace, "tls", TLS_HOST, tls=[{"hosts": [TLS_HOST], "secretName": "tls"}]))
    release.install("--set=strategy=HostNetwork,node.drainDelaySeconds=3", f"--set=node.virtualAddress={ADDRESS}/24",
                    *values)
    release.wait_pods(3)
    release.wait_status("web", [ADDRESS])
    wait_shared(cluster, "HTTP", 300)
    wait_shared(cluster, "HTTPS", 300, host=TLS_HOST, context=ssl.create_default_context(cafile=release.kube.ca))
    return release


def uninstall(release, before):
    release.kube.delete("DaemonSet", "httpd", release.namespace)
    release.uninstall()
    assert [footprint(machine) for machine in release.cluster.machines] == before


def run(cluster):
    cluster.add_machines(1, proxy_mode="iptables")
    before = [footprint(machine) for machine in cluster.machines]

    release = install(cluster, "shared", "--set=node.landlock=true",
                      "--set-json=node.gatewayAddresses=" + json.dumps([f"{address}/24" for address in POOL]))
    reach_pods(release)
    serve_gateways(release)
    replace_pods(release, "with the handover")
    cut_power(release)
    kill_nodes(release)
    uninstall(release, before)

    release = install(cluster, "ephemeral", "--set=storage.persistent=false")
    replace_pods(release, "with an emptyDir")
    kill_containers(release)
    uninstall(release, before)
