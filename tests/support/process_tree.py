"""Finds the processes below a process, such as the keeper and the watchdog of a node."""

import contextlib
from pathlib import Path


def descendants(pid, name=None):
    """Their IDs, parents first. With a name, only those that have it. A process may end during the search."""
    found = []
    with contextlib.suppress(OSError):
        for task in Path(f"/proc/{pid}/task").iterdir():
            with contextlib.suppress(OSError):
                for child in map(int, (task / "children").read_text().split()):
                    found += [child, *descendants(child)]
    return [child for child in found if name is None or name_of(child) == name]


def name_of(pid):
    try:
        return Path(f"/proc/{pid}/comm").read_text().strip()
    except OSError:
        return None


def status_field(pid, name):
    return next(line.split(":")[1].strip() for line in Path(f"/proc/{pid}/status").read_text().splitlines()
                if line.startswith(f"{name}:"))
