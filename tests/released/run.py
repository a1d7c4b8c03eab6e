#!/usr/bin/python3
"""Runs the process tests of the latest release against the binaries in SKEIN_BIN.

The tests get the manual and the support code of their own release. Only those that differences.txt lists may fail.
The long tests and those that run earlier releases are left out. So are those of the importers, which expect the
translation without --name.
Options such as -k go to pytest.
"""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent))

from support import releases  # noqa: E402
from support.cluster import BIN, TOP  # noqa: E402

# What tests/run.sh installs.
SHARED = ("aioquic", "http-cache-tests", "oidc-provider", "openapi-clients", "otlp")
NO_TEST_SELECTED = 5
CURRENT = "not latest_release and not old_release"
# The rows that must remain in pages that the current tests compare with the binaries.
INTERFACES = {"reference/settings.md": r"^\| `(\w+\.[\w.]+)` \|(?:.*(Default: `.*?`))?",
              "reference/metrics.md": r"^\| `\w+` \|.*?\|.*?\|", "reference/logs.md": r"^\| `\w+` \| \d+ \|"}
CHANGED = {("confinement.landlock", "Default: `false`")}  # each has a step in the changelog


def check_out():
    tree = Path(TOP, "build/released")
    shutil.rmtree(tree, ignore_errors=True)
    (tree / "build").mkdir(parents=True)
    releases.extract(releases.LATEST, tree)
    for name in SHARED:
        (tree / "build" / name).symlink_to(tree.parent / name)
    return tree


def check_interfaces(tree):
    for page, pattern in INTERFACES.items():
        paths = Path(tree, "docs", page), Path(TOP, "docs", page)
        old, new = (set(re.findall(pattern, path.read_text(), re.M)) for path in paths)
        assert old and old - new <= CHANGED, f"{page} has lost or changed {old - new}"


def main():
    tree = check_out()
    check_interfaces(tree)
    pytest = [sys.executable, "-m", "pytest", "-q", "-rfEsx", "-p", "known_differences", "-p", "upgrade_steps",
              "tests/process", "--ignore", "tests/process/importers", *sys.argv[1:]]
    env = {"SKEIN_TEST_SLOW": "3", **os.environ, "SKEIN_BIN": BIN, "PYTHONPATH": f"{HERE}:{tree}/tests",
           "SKEIN_CONFINEMENT_LANDLOCK": "false"}  # as for the data folders of that release
    env.pop("SKEIN_LONG", None)
    codes = {subprocess.run([*pytest, *selection], cwd=tree, env=env, check=False).returncode for selection in (
        ["-m", f"not alone and {CURRENT}", "-n", str(len(os.sched_getaffinity(0)) + 3), "--dist", "loadfile"],
        ["-m", f"alone and {CURRENT}"])}
    return 0 if codes - {NO_TEST_SELECTED} == {0} else 1


if __name__ == "__main__":
    sys.exit(main())
