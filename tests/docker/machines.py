#!/usr/bin/python3 -B
"""Runs docs/guides/docker.md on two machines with Docker, adds a third with Podman, and counts failed requests.

Traefik follows the same labels on the first machine. The machines are private namespaces on one bridge, without a
route out. Needs root, the image that run.py has built, Compose in build/compose and Traefik in build/traefik.
"""

import argparse
import concurrent.futures
import contextlib
import http.client
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
sys.path += [str(HERE.parent), str(HERE.parent / "kubelet")]

import engine  # noqa: E402
import image  # noqa: E402
import protection  # noqa: E402
from support.wait import SLOW, until  # noqa: E402

PAGE = (image.TOP / "docs/guides/docker.md").read_text()
BLOCKS = {section.partition("\n")[0]: "".join(re.findall(r"```sh\n(.*?)```", section, re.S))
          for section in PAGE.split("\n## ")}
PACKAGES = (*engine.PACKAGES, "podman")
FRONT, HOST, TRAEFIK_PORT = "10.0.0.100", "shop.example.com", 8000
PODMAN_SETUP = """
mkdir -p /etc/containers
echo '{"default": [{"type": "insecureAcceptAnything"}]}' >/etc/containers/policy.json
cat >/etc/containers/containers.conf <<END
[containers]
cgroups = "no-conmon"
default_ulimits = ["nofile=1024:1024", "nproc=1024:1024"]
default_sysctls = []
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
lock_type = "file"
runtime = "$HOME/bin/runc"
END
"""


class Machine:
    def __init__(self, root: Path, number: int) -> None:
        self.name, self.address, self.folder = f"m{number}", f"10.0.0.{number}", root / f"m{number}"
        shutil.copytree(image.TOP / "deploy/container", self.folder / "container")
        self.environment = {protection.HOST_VARIABLE: os.environ[protection.HOST_VARIABLE], "HOME": str(self.folder),
                            "PATH": f"{self.folder}/bin:/usr/sbin:/usr/bin", "LANG": "C.UTF-8"}
        script = f"{image.mount_tools(PACKAGES)}{engine.SETUP}hostname {self.name}; touch ready; exec sleep infinity"
        self.pid = subprocess.Popen(["unshare", "--net", "--mount", "--uts", "sh", "-ec", script, "sh", "127.0.0.1",
                                     HERE / "runc.py", engine.PLUGINS], cwd=self.folder, env=self.environment).pid
        until((self.folder / "ready").exists, f"{self.name} exists", 30)
        subprocess.run(f"ip link add {self.name} up master lan type veth peer name eth0 netns {self.pid}".split(),
                       check=True)
        self.sh(f"ip addr add {self.address}/24 dev eth0; ip link set eth0 up; ip route add default via 10.0.0.254")

    def command(self, script: str) -> list[str]:
        return ["nsenter", "-t", str(self.pid), "-n", "-m", "-u", "sh", "-ec", f"cd ~/container\n{script}"]

    def sh(self, script: str) -> str:
        result = subprocess.run(self.command(script), env=self.environment, stdin=subprocess.DEVNULL, text=True,
                                capture_output=True, check=False, timeout=200 * SLOW)
        assert result.returncode == 0, f"{self.name}: {script}\n{result.stdout}{result.stderr}"
        return result.stdout

    def spawn(self, name: str, script: str) -> subprocess.Popen[bytes]:
        with (self.folder / f"{name}.log").open("a") as log:
            return subprocess.Popen(self.command(script), env=self.environment, stdin=subprocess.DEVNULL, stdout=log,
                                    stderr=log, start_new_session=True)

    def start_docker(self) -> None:
        self.daemon = self.spawn("dockerd", f"exec {protection.__file__} dockerd")
        until(lambda: self.sh("docker version"), f"the engine of {self.name} responds", 120, pause=0.5)

    def ctl(self, arguments: str) -> Any:
        return json.loads(self.sh(f"docker exec skein-node-1 skeinctl {arguments} -o json"))


def together(*jobs: Callable[[], object]) -> None:
    with concurrent.futures.ThreadPoolExecutor() as pool:
        for future in [pool.submit(job) for job in jobs]:
            future.result()


def fetch(address: str, port: int = 80) -> str:
    """Returns the name of the container that has responded."""
    with contextlib.closing(http.client.HTTPConnection(address, port, timeout=40)) as connection:
        connection.request("GET", "/", headers={"Host": HOST})
        response = connection.getresponse()
        assert response.status == 200, response.status
        return response.read().decode().strip()


@contextlib.contextmanager
def load(title: str, **targets: tuple[str, int]) -> Iterator[None]:
    """Starts 25 requests a second at each target, without retries, and requires that Skein fails none."""
    results: dict[str, list[str]] = {name: [] for name in targets}
    threads, done = [], threading.Event()

    def request(name: str) -> None:
        try:
            fetch(*targets[name])
            results[name].append("")
        except (AssertionError, OSError, http.client.HTTPException) as error:
            results[name].append(repr(error))

    def generate() -> None:
        while not done.wait(0.04):
            for name in targets:
                threads.append(threading.Thread(target=request, args=(name,)))
                threads[-1].start()

    def await_more() -> None:
        count = len(results["skein"])
        until(lambda: len(results["skein"]) > count + 50, "requests finish", 60)

    generator = threading.Thread(target=generate)
    generator.start()
    try:
        await_more()
        yield
        await_more()
    finally:
        done.set()
        for thread in [generator, *threads]:
            thread.join()
    counts = (f"{name} failed {sum(map(bool, found))} of {len(found)}" for name, found in results.items())
    print(f"== {title}: {', '.join(counts)}", flush=True)
    assert not any(results["skein"]), set(results["skein"])


def await_containers(count: int, address: str = FRONT, port: int = 80) -> None:
    until(lambda: len({fetch(address, port) for _ in range(8 * count)}) == count, f"{count} containers serve", 90, 0.5)


def follow_the_guide(root: Path, one: Machine, two: Machine, archive: Path) -> None:
    def prepare(machine: Machine) -> None:
        machine.start_docker()
        machine.sh(f"docker load --input {archive}; tar -C {root}/busybox -c . | docker import - busybox")

    together(lambda: prepare(one), lambda: prepare(two))
    one.sh(BLOCKS["Create the cluster key"])
    shutil.copy(one.folder / "container/cluster.key", two.folder / "container")
    start = BLOCKS["Start the nodes"]
    together(lambda: one.sh(start), lambda: two.sh(start.replace("ADDRESS=10.0.0.1", f"ADDRESS={two.address}")))
    token = one.sh(BLOCKS["Add the address and a token"] + 'echo "$TOKEN"').split()[-1]
    for machine in (one, two):
        machine.sh(f"TOKEN={token}\n{BLOCKS['Start the agents']}")
        machine.sh(BLOCKS["Label a service"])
    await_containers(2)
    (root / "token").write_text(token)


def check_privileges(machine: Machine) -> None:
    node, agent = json.loads(machine.sh("docker inspect skein-node-1 skein-agent-1"))
    assert not [mount for mount in node["Mounts"] if "docker.sock" in mount["Source"]]
    assert [mount["Destination"] for mount in agent["Mounts"]] == ["/var/run/docker.sock"]
    for container in (node, agent):
        status = Path(f"/proc/{container['State']['Pid']}/status").read_text()
        permitted = int(status.split("CapPrm:")[1].split()[0], 16)
        assert permitted & ~(1 << 10) == 0 and "Uid:\t10001" in status, status  # at most NET_BIND_SERVICE


def check_deployments(one: Machine, two: Machine) -> None:
    traefik = one.spawn("traefik", f"exec {image.TOP}/build/traefik/bin/traefik --global.checkNewVersion=false "
                                   "--providers.docker.exposedByDefault=false "
                                   f"--entryPoints.web.address=:{TRAEFIK_PORT}")
    skein, reference = (FRONT, 80), (one.address, TRAEFIK_PORT)
    with load("a container on another machine stops", skein=skein):
        two.sh("cd ~/shop; docker compose down")
    one.sh("cd ~/shop; docker compose up -d --scale web=2")
    await_containers(2)
    await_containers(2, *reference)
    with load("one of two containers stops", skein=skein, traefik=reference):
        one.sh("docker stop shop-web-2; docker rm shop-web-2")
    with load("compose up recreates the only container", skein=skein, traefik=reference):
        one.sh("cd ~/shop; docker compose up -d --force-recreate")
    traefik.kill()
    two.sh("cd ~/shop; docker compose up -d")
    await_containers(2)


def check_restarts(one: Machine, two: Machine) -> None:
    created = one.ctl("get route -n apps shop.web")["metadata"]["created"]
    with load("both agents restart", skein=(FRONT, 80)):
        together(lambda: one.sh("docker compose restart agent"), lambda: two.sh("docker compose restart agent"))
    with load("a node restarts", skein=(FRONT, 80)):
        one.sh(BLOCKS["Upgrade"])
    with load("an engine restarts, with its node and its agent", skein=(FRONT, 80)):
        two.daemon.terminate()
        two.daemon.wait(90)
        two.start_docker()
        two.sh("docker compose up --wait; cd ~/shop; docker compose up -d")
    await_containers(2)
    assert one.ctl("get route -n apps shop.web")["metadata"]["created"] == created


def check_podman(root: Path, one: Machine) -> None:
    three = Machine(root, 3)
    three.sh(f"{PODMAN_SETUP}tar -C {root}/busybox -c . | podman import - localhost/busybox")
    three.spawn("podman", f"exec {protection.__file__} podman system service --time 0 unix:///run/podman.sock")
    three.spawn("agent", f"exec {os.environ['SKEIN_BIN']}/skeinctl docker --engine /run/podman.sock -n apps "
                         f"--token-file {root}/token --machine-address {three.address} --entrypoint web=http "
                         "-s https://10.0.0.1:7980")
    labels = json.loads(one.sh("docker inspect shop-web-1"))[0]["Config"]["Labels"]
    (three.folder / "labels").write_text("".join(f"{key}={value}\n" for key, value in labels.items()))
    three.sh("podman run -d --name web --label-file ~/labels -p 3000 --stop-signal KILL localhost/busybox "
             "/bin/sh -c 'mkdir /www && hostname >/www/index.html && exec httpd -f -p 3000 -h /www'")
    await_containers(3)
    with load("a container of Podman stops", skein=(FRONT, 80)):
        three.sh("podman stop web")
        until(lambda: len(one.ctl("get endpoints -n apps")["items"]) == 2, "its endpoint is removed", 30, 0.5)


def check_failover(one: Machine, two: Machine) -> None:
    def holders() -> list[Machine]:
        return [machine for machine in (one, two) if FRONT in machine.sh("ip -br addr show eth0")]

    until(lambda: len(re.findall(r"m\d:[1-9]\d*%", one.sh("docker compose exec -T node skeinctl vip list"))) == 2,
          "both nodes have a share of the address", 120, 1)
    holder, = holders()
    start = time.monotonic()
    subprocess.run(["ip", "link", "set", holder.name, "down"], check=True)
    other = two if holder is one else one
    until(lambda: other in holders(), "the other machine holds the address", 30)
    until(lambda: fetch(FRONT), "it serves", 60)
    print(f"== the address served again {time.monotonic() - start:.1f} s after its holder lost its link", flush=True)
    subprocess.run(["ip", "link", "set", holder.name, "up"], check=True)
    until(lambda: len(holders()) == 1, "one machine holds the address", 60)
    await_containers(2)


def run_inside(root: Path, archive: Path) -> int:
    protection.protect(root)
    subprocess.run("ip link set lo up; ip link add lan up type bridge; ip addr add 10.0.0.254/24 dev lan", shell=True,
                   check=True)
    one, two = Machine(root, 1), Machine(root, 2)
    try:
        follow_the_guide(root, one, two, archive)
        check_privileges(one)
        check_deployments(one, two)
        check_restarts(one, two)
        check_failover(one, two)
        check_podman(root, one)
    except Exception:
        for machine in (one, two):
            subprocess.run(machine.command("tail -n 5 ~/../*/*.log; docker compose logs --tail 20"),
                           env=machine.environment, check=False)
        raise
    return 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--image", type=Path, default=image.CACHE / "docker.tar", help="the archive of the image")
    parser.add_argument("--inside", type=Path, help=argparse.SUPPRESS)
    args = parser.parse_args()
    if args.inside:
        return run_inside(args.inside, args.image.resolve())
    if not args.image.exists():
        parser.error("run tests/docker/run.py first, which builds the image")
    os.environ["SKEIN_BIN"] = str(Path(os.environ.get("SKEIN_BIN", image.TOP / "build/release")).resolve())
    with tempfile.TemporaryDirectory(prefix="skein-machines.", dir="/var/tmp") as folder:
        programs = Path(folder) / "busybox/bin"
        programs.mkdir(parents=True)
        busybox = shutil.copy(next(image.tools(PACKAGES).rglob("bin/busybox")), programs)
        subprocess.run([busybox, "--install", programs], check=True)
        return int(protection.run_isolated(__file__, *sys.argv[1:], "--inside", folder))


if __name__ == "__main__":
    sys.exit(main())
