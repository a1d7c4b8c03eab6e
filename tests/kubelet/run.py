#!/usr/bin/python3 -B
"""Builds the image from the Containerfile and runs the Helm chart under real kubelets.

Needs root, debootstrap, overlayfs, a Debian mirror, and the Kubernetes programs in SKEIN_KUBE_BIN. The cluster runs in
private namespaces without a route out, in which the machine's sysctls, sysfs and cgroups are read-only.
"""

import argparse
import os
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path += [str(HERE.parent), str(HERE.parent / "kube")]

import image  # noqa: E402
import lab  # noqa: E402
import machines  # noqa: E402
import protection  # noqa: E402
import scenarios  # noqa: E402
import shared_address  # noqa: E402

# In this order, because the last one adds a machine.
SCENARIOS = {"load_balancer": scenarios.load_balancer, "host_network": scenarios.host_network,
             "shared_address": shared_address.run}
PROGRAMS = ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubelet", "kube-proxy", "kubectl",
            "helm")


def print_pods(cluster):
    print(cluster.tool("kubectl", "get", "pods", "-A", "-o", "wide"))
    print(cluster.tool("kubectl", "get", "events", "-A", "--field-selector=type=Warning")[-4000:])
    for path in sorted(cluster.folder.glob("machine-*/log/pods/*/*/*.log")):
        print(f"--- {path.relative_to(cluster.folder)}\n{path.read_text(errors='replace')[-3000:]}")


def run_inside(folder, names):
    protection.protect(folder)
    subprocess.run(["sh", "-ec", f"""
        {image.mount_tools()}
        for path in /run /var/lib /var/log; do mount -n -t tmpfs tmpfs $path; done
        [ ! -e /etc/resolv.conf ] || mount -n --bind /dev/null /etc/resolv.conf
    """], check=True)
    cluster = machines.Cluster(folder, sorted(folder.glob("*.tar")))
    try:
        for name in sorted(names, key=list(SCENARIOS).index):
            SCENARIOS[name](cluster)
            print(f"== {name} passed", flush=True)
    except Exception:
        print_pods(cluster)
        raise


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--scenario", choices=SCENARIOS, nargs="+", default=list(SCENARIOS))
    parser.add_argument("--image", type=Path, help="reuse this archive; each build writes build/kubelet/image.tar")
    parser.add_argument("--programs", type=Path, help="put the programs of this build folder into the image")
    parser.add_argument("--inside", type=Path, help=argparse.SUPPRESS)
    args = parser.parse_args()
    if args.inside:
        return run_inside(args.inside, args.scenario)
    if os.geteuid() != 0:
        parser.error("this test needs root")
    if missing := [name for name in PROGRAMS if not lab.program(name)]:
        parser.error(f"{', '.join(missing)} not found: set SKEIN_KUBE_BIN as docs/design/contributing.md describes")
    archive = args.image or image.build(image.CACHE / "image.tar")
    with tempfile.TemporaryDirectory(prefix="skein-kubelet.", dir="/var/tmp") as folder:
        image.prepare(Path(folder), archive, args.programs)
        return protection.run_isolated(__file__, "--inside", folder, "--scenario", *args.scenario)


if __name__ == "__main__":
    sys.exit(main())
