"""node/base/kernel_file.h lists every file of /proc and /sys that a program uses, and no unit hides one."""

import re
from pathlib import Path

import pytest

TOP = Path(__file__).resolve().parents[2]
TABLE = TOP / "node/base/kernel_file.h"
KERNEL_PATH = re.compile(r'"(/(?:proc|sys)(?:/[^"]*)?)"')
PATHS = KERNEL_PATH.findall(TABLE.read_text())


def test_only_the_table_names_files_of_the_kernel():
    sources = [path for folder in ("node", "admin", "gossip", "proto") for path in (TOP / folder).rglob("*.[ch]")]
    assert [str(path.relative_to(TOP)) for path in sources
            if KERNEL_PATH.search(path.read_text()) and path != TABLE] == []


def hidden_by(unit):
    hidden = set()
    for name, value in re.findall(r"^\s*(\w+)\s*=\s*(.*)", unit, re.M):
        if name == "ProcSubset" and value != "all":
            hidden |= {path for path in PATHS if re.match("/proc/(?!self/)", path)}
        elif name in ("InaccessiblePaths", "TemporaryFileSystem"):
            folders = [word.lstrip("-+").partition(":")[0] for word in value.split()]
            hidden |= {path for path in PATHS if any(Path(path).is_relative_to(folder) for folder in folders)}
        elif name == "ProtectControlGroups" and value in ("private", "strict"):  # hides the limits of parents
            hidden.add("/sys/fs/cgroup")
    return hidden


def test_no_unit_hides_a_file():
    units = [*TOP.glob("deploy/**/*.service"), *TOP.glob("deploy/**/*.service.*")]
    assert units and {unit.name: hidden for unit in units if (hidden := hidden_by(unit.read_text()))} == {}


@pytest.mark.parametrize("line", ["ProcSubset=pid", "InaccessiblePaths=/etc -/proc/sys/net",
                                  "TemporaryFileSystem=/proc:ro"])
def test_the_check_itself(line):
    assert "/proc/sys/net/ipv4/ip_local_port_range" in hidden_by(f"[Service]\n{line}\n")
