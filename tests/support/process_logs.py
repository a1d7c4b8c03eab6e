"""The logs of the nodes and servers that the current test uses, for the report of its failure."""

import re
from pathlib import Path

_TAIL_LINES = 40
_processes = {}  # by the path of the log
# The helper of LeakSanitizer writes this if SIGKILL ends a process during the leak check at its exit.
_INTERRUPTED_LEAK_CHECK = re.compile(r"(==\d+==Unable to get registers from thread \d+\.\n?)+")


def sanitizer_reports(folder):
    """The files in which a sanitizer has reported a fault."""
    return [path for path in Path(folder).glob("san.*")
            if not _INTERRUPTED_LEAK_CHECK.fullmatch(path.read_text(errors="replace"))]


def watch(process, path):
    _processes[Path(path)] = process
    return process


def forget_ended():
    """A process that ended unnoticed stays, because its log explains the failures that follow."""
    for path, process in list(_processes.items()):
        if process.returncode is not None:
            del _processes[path]


def kill_all():
    for process in list(_processes.values()):
        process.kill()


def tails():
    """The end of each log, and the start of each sanitizer report beside it."""
    lines = []
    for path in filter(Path.exists, list(_processes)):
        lines += [f"--- last lines of {path}:", *path.read_text(errors="replace").splitlines()[-_TAIL_LINES:]]
        for report in path.parent.glob("san.*"):
            lines += [f"--- {report}:", *report.read_text(errors="replace").splitlines()[:2 * _TAIL_LINES]]
    return "\n".join(lines)
