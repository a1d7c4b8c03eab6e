"""What a user of the compose file expects. Each check continues with the containers that the previous one left."""

import json
import re
import socket
import subprocess
import time

import image
from support.wait import SLOW, until

NODES = ("r1", "r2", "r3")
PAGE = image.TOP / "docs/start/containers.md"
BLOCKS = {section.partition("\n")[0]: "".join(re.findall(r"```sh\n(.*?)```", section, re.S))
          for section in PAGE.read_text().split("\n## ") if "```sh" in section}
assert list(BLOCKS) == ["Build the image", "Start the cluster", "Route to a container", "Open the dashboard",
                        "Upgrade", "Stop"]


def sh(script):
    result = subprocess.run(["sh", "-ec", script], stdin=subprocess.DEVNULL, capture_output=True, text=True,
                            check=False, timeout=300 * SLOW)
    assert result.returncode == 0, f"{script}\n{result.stdout}{result.stderr}"
    return result.stdout


def ctl(node, arguments):
    return sh(f"docker exec skein-{node}-1 skeinctl {arguments}")


def inspect(service):
    return json.loads(sh(f"docker inspect skein-{service}-1"))[0]


def address(service):
    return inspect(service)["NetworkSettings"]["Networks"]["skein_default"]["IPAddress"]


def fetch(node, host="app"):
    return sh(f"curl -sSL --max-time 5 --cacert ca.pem http://{host}.localhost:808{node[1]}/")


def wait_served(nodes=NODES, host="app"):
    """The deadline is below the default resolveInterval."""
    until(lambda: all(fetch(node, host) == "hello\n" for node in nodes), f"{nodes} serve {host}", 20, pause=0.5)


def wait_health(node, status):
    until(lambda: inspect(node)["State"]["Health"]["Status"] == status, f"{node} is {status}", 120, pause=1)


def members(node):
    return json.loads(ctl(node, "cluster -o json"))["members"]


def wait_cluster():
    for node in NODES:
        wait_health(node, "healthy")
        until(lambda: sorted((member["name"], member["state"].lower()) for member in members(node))
              == [(name, "alive") for name in NODES], f"{node} lists three live members", 60, pause=1)


def start_stranger(ip):
    """Another application takes this address."""
    name = sh("docker run -d --label stranger --network skein_default busybox "
              "sh -c 'echo stranger >index.html; httpd -f -p 3000'").strip()
    assert f'"{ip}"' in sh(f"docker inspect {name}")


def remove_strangers():
    sh("docker rm -f $(docker ps -q --filter label=stranger)")


def stop_cluster():
    started = time.time()
    sh(BLOCKS["Stop"])
    for node in NODES:
        kill, end = map(json.loads, sh(f"docker events --since {started} --until {time.time()} -f event=kill "
                                       f"-f event=die -f container=skein-{node}-1 --format '{{{{json .}}}}'")
                        .splitlines())
        assert end["Actor"]["Attributes"]["exitCode"] == "0"
        assert end["time"] - kill["time"] < 25, "an idle node must not wait for node.drainTimeout"


def cluster_forms():
    print(sh(BLOCKS["Start the cluster"]))
    assert [inspect(node)["State"]["Health"]["Status"] for node in NODES] == ["healthy"] * 3
    wait_cluster()
    status = sh("docker compose exec r1 cat /proc/1/status")
    assert "Uid:\t10001" in status and "CapBnd:\t0000000000000000" in status


def published_ports_serve():
    assert sh(BLOCKS["Route to a container"]).endswith("hello\n")
    wait_served()
    ctl("r1", "patch settings default -p 'spec: {tls: {http3: true}}' --wait")
    for number in "123":
        url = f"https://app.localhost:844{number}/"
        assert url in sh(f"curl -sSI http://app.localhost:808{number}/")
        until(lambda: f'h3=":844{number}"' in sh(f"curl -sSI --cacert ca.pem {url}"), "Alt-Svc has the published port")
        assert ":status: 200" in sh(f"gtlsclient --exit-on-all-streams-close --sni app.localhost "
                                    f"127.0.0.1 844{number} {url} 2>&1")


def dashboard_needs_a_token():
    sh(BLOCKS["Open the dashboard"])
    for number in "123":
        curl = f"curl -ks -o /dev/null -w '%{{http_code}}' https://127.0.0.1:798{number}"
        assert sh(f"{curl}/ -L") == "200" and sh(f"{curl}/v1/routes") == "401"
        assert sh(f'{curl}/v1/routes -H "Authorization: Bearer $(cat me.token)"') == "200"


def deployment_loses_no_request():
    with subprocess.Popen("docker compose up -d --force-recreate app".split(), stderr=subprocess.DEVNULL) as deployment:
        while deployment.poll() is None:
            assert sh("curl -sS --cacert ca.pem https://app.localhost:8441/") == "hello\n"
    assert deployment.returncode == 0
    wait_served()


def route_follows_the_service():
    ctl("r1", "patch backend app -p 'spec: {waitForEndpoint: null}' --wait")
    old = address("app")
    sh("docker compose rm --stop --force app")
    start_stranger(old)
    until(lambda: all(" 503" in sh(f"curl -sSI -m 5 --cacert ca.pem https://app.localhost:844{number}/")
                      for number in "123"), "the nodes drop the address that another container has taken", 20, pause=1)
    sh("docker compose up -d app")
    wait_served()
    remove_strangers()
    sh("docker compose up -d --scale app=2 app; docker exec skein-app-2 sh -c 'mkdir -p /www; touch /www/second'")
    until(lambda: sh("curl -fsSI --cacert ca.pem https://app.localhost:8441/second"), "the second container serves", 20)
    sh("docker compose up -d --scale app=1 app")
    wait_served()


def health_follows_readiness():
    ctl("r1", "drain r2")
    wait_health("r2", "unhealthy")
    assert "drained" in inspect("r2")["State"]["Health"]["Log"][-1]["Output"]
    ctl("r1", "undrain r2")
    wait_cluster()


def absent_node_catches_up():
    for action, status in (("stop", 0), ("kill", 137)):
        sh(f"docker compose {action} r3")
        assert int(sh("docker wait skein-r3-1")) == status
        ctl("r1", f"expose {action}.localhost app:3000 --cluster-ca")
        wait_served(NODES[:2], action)
        sh("docker compose start r3")
        wait_cluster()
        wait_served(host=action)


def node_restarts():
    sh("docker compose restart r1")
    sh(f"kill -KILL {inspect('r2')['State']['Pid']}")
    until(lambda: inspect("r2")["RestartCount"] == 1, "the engine restarts a node that has crashed", 60, pause=1)
    wait_cluster()
    wait_served()


def stop_finishes_requests():
    gateway = inspect("r1")["NetworkSettings"]["Networks"]["skein_default"]["Gateway"]
    with socket.create_server((gateway, 3000)) as server:
        server.settimeout(60 * SLOW)
        ctl("r1", f"expose slow.localhost {gateway}:3000 --name slow --wait")
        client = subprocess.Popen(["curl", "-sS", "http://slow.localhost:8081/"], stdout=subprocess.PIPE)
        with server.accept()[0] as connection:
            assert connection.recv(4096).startswith(b"GET / ")
            stop = subprocess.Popen(["docker", "stop", "skein-r1-1"], stdout=subprocess.DEVNULL)
            until(lambda: sh("curl -s -o /dev/null http://127.0.0.1:8081/ || echo refused"), "r1 stops listening", 20)
            connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\nConnection: close\r\n\r\nlate")
    assert client.communicate(timeout=15 * SLOW)[0] == b"late"
    assert stop.wait(15 * SLOW) == 0 and inspect("r1")["State"]["ExitCode"] == 0
    ctl("r2", "delete route/slow backend/slow --yes")
    sh("docker compose start r1")
    wait_cluster()


def upgrade_replaces_each_node():
    before = {inspect(node)["Id"] for node in NODES}
    sh(BLOCKS["Upgrade"])
    assert before.isdisjoint(inspect(node)["Id"] for node in NODES)
    wait_cluster()
    wait_served()


def down_and_up_keep_the_data():
    """Each node returns with another address, first among those of the other nodes and then in another subnet."""
    identities = {member["id"] for member in members("r1")}
    old = [address(node) for node in NODES]
    for label, new in (("swapped", old[1:] + old[:1]), ("moved", [f"10.99.0.{number}" for number in (2, 3, 4)])):
        stop_cluster()
        prefix = new[0].rpartition(".")[0]
        pool = {"subnet": f"{prefix}.0/24", "ip_range": f"{prefix}.128/25", "gateway": f"{prefix}.1"}
        with open("addresses.json", "w") as file:
            json.dump({"networks": {"default": {"ipam": {"config": [pool]}}}, "services": {
                node: {"networks": {"default": {"ipv4_address": ip}}} for node, ip in zip(NODES, new)}}, file)
        sh("export COMPOSE_FILE=compose.yaml:compose.override.yaml:addresses.json\n" + BLOCKS["Start the cluster"])
        assert [address(node) for node in NODES] == new
        wait_cluster()
        wait_served()
        assert {member["id"] for member in members("r1")} == identities
        ctl("r2", f"expose {label}.localhost app:3000 --cluster-ca --wait")
        wait_served(host=label)


def down_with_volumes_leaves_nothing():
    sh("docker compose down --volumes")
    assert sh("docker ps -aq; docker volume ls -q") == ""


def image_runs_the_waf():
    command = re.search(r"the entry point `(\S+) (.*?)`", PAGE.read_text())
    sh(f"docker run -d --name waf -p 127.0.0.1:7948:7948 --entrypoint {command[1]} {image.SKEIN} {command[2]}")
    until(lambda: sh("curl -fsSi http://127.0.0.1:7948/healthz"), "the rules are loaded", 60, pause=0.5)
    assert sh("docker stop waf; docker wait waf") == "waf\n0\n"


IN_ORDER = (cluster_forms, published_ports_serve, dashboard_needs_a_token, deployment_loses_no_request,
            route_follows_the_service, health_follows_readiness,
            absent_node_catches_up, node_restarts, stop_finishes_requests, upgrade_replaces_each_node,
            down_and_up_keep_the_data, down_with_volumes_leaves_nothing, image_runs_the_waf)
