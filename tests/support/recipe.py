"""Runs the commands of a manual page as its reader does. Needs root.

Comments in the page, which a reader does not see, say what to run:

    <!-- run -->              the next code block, with bash -e; it must succeed
    <!-- run: retry -->       the same, repeated until it passes
    <!-- run: fails -->       the same, and it must fail; combines with retry
    <!-- run: background -->  the same, left running, as in a second terminal
    <!-- save: NAME -->       writes the next code block to the file NAME
    <!-- setup: COMMAND -->   runs a command that provides what the page assumes; may span lines
    <!-- page: all -->        also runs each unmarked `sh` block, and applies each unmarked manifest
    <!-- page: long -->       the page runs only with --long; ", needs PROGRAM" after "long" skips it without PROGRAM

A `text` block directly after a block that runs is its output: its lines must appear in that order, each as a part of
a line. `...` stands for any text, and the amount of white space does not matter.

The blocks share variables and a folder, which is also their home. They run in a private network with `skeind --dev`
on its default ports, unless the page starts that itself. Applications on ports 3000 and 3001 respond "v1" and "v2".
The one on port 3002 responds with the head of the request that it received, and the size of its body.
"""

import contextlib
import dataclasses
import os
import re
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from support import process_logs
from support.api import Api
from support.cluster import BIN, TOP
from support.netns import private_network
from support.origin import Origin
from support.wait import SLOW, until

_MARK = re.compile(r"^<!-- (run|save|setup)(?::\s(.*?))? -->\n|^(?=```(sh\n|yaml\nkind:))", re.S | re.M)
_BLOCK = re.compile(r"```\w*\n(.*?)^```\n(?:\n```text\n(.*?)^```\n)?", re.S | re.M)
_FAULT = re.compile(r"ERROR: \w+Sanitizer|WARNING: ThreadSanitizer|runtime error:|assertion failed")


@dataclasses.dataclass
class Step:
    place: str
    code: str
    options: frozenset[str] = frozenset()
    output: str = ""


def steps(page: str) -> Iterator[Step]:
    text = Path(TOP, page).read_text()
    end = 0
    for mark in _MARK.finditer(text):
        if mark[3] and (mark.start() < end or "<!-- page: all -->" not in text):
            continue
        line = text.count("\n", 0, mark.start()) + 1
        place = f"{page}:{line}"
        if mark[1] == "setup":
            yield Step(place, mark[2])
            continue
        block = _BLOCK.match(text, mark.end())
        assert block, f"{place}: a code block must follow"
        end = block.end()
        if block[0].startswith("```yaml") and not mark[1]:
            yield Step(place, f"skeinctl apply -f - <<'END_OF_FILE'\n{block[1]}END_OF_FILE")
            continue
        if mark[1] == "save":
            yield Step(place, f"cat >{mark[2]} <<'END_OF_FILE'\n{block[1]}END_OF_FILE")
            continue
        options = frozenset(re.findall(r"\w+", mark[2] or ""))
        assert options <= {"retry", "fails", "background"}, f"{place}: unknown option"
        yield Step(place, block[1], options, block[2] or "")


def _first_missing_line(expected: str, output: str) -> str | None:
    lines = (" ".join(line.split()) for line in output.splitlines())
    for line in filter(str.strip, expected.splitlines()):
        pattern = ".*".join(re.escape(" ".join(part.split())) for part in line.split("..."))
        if not any(re.search(pattern, candidate) for candidate in lines):
            return line
    return None


class Terminal:
    """Runs each step in a new shell that inherits the variables and the folder of the one before."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._started: list[subprocess.Popen[bytes]] = []
        self._logs: list[Path] = []
        (folder / "home").mkdir()
        (folder / "state").write_text("cd\n")
        self._env = {name: value for name, value in os.environ.items()
                     if name.endswith("SAN_OPTIONS") or name.startswith("SKEIN_TEST_")}
        # SKEIN_SERVER keeps the commands away from a system node of this machine.
        self._env.update(HOME=f"{folder}/home", PATH=f"{BIN}:{os.environ['PATH']}", TOP=TOP, LC_ALL="C.UTF-8",
                         SKEIN_SERVER=f"unix://{folder}/home/.local/state/skein-dev/admin.sock")

    def run(self, step: Step) -> None:
        if "background" in step.options:
            self._start(step.code)
        elif "retry" in step.options:
            until(lambda: self._check(step), step.place, 20, 0.1)
        else:
            self._check(step)

    def _start(self, code: str) -> subprocess.Popen[bytes]:
        self._logs.append(self._folder / f"{len(self._logs)}.log")
        with open(self._logs[-1], "wb") as log:
            self._started.append(subprocess.Popen(
                ["bash", "-eo", "pipefail", "-c", f"set -a; . {self._folder}/state\n{code}"], env=self._env,
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True))
        return process_logs.watch(self._started[-1], self._logs[-1])

    def _check(self, step: Step) -> bool:
        keep = f'{{ export -p; echo "cd $PWD"; }} >{self._folder}/state'
        status = self._start(f"trap '{keep}' EXIT\n{step.code}").wait(180 * SLOW)
        output = self._logs[-1].read_text(errors="replace")
        assert (status != 0) == ("fails" in step.options), f"{step.place}: exit code {status}\n{step.code}\n{output}"
        missing = _first_missing_line(step.output, output)
        assert missing is None, f"{step.place}: the output lacks {missing!r}\n{step.code}\n{output}"
        return True

    def close(self) -> None:
        """Ends what the steps left running, and fails on the report of a sanitizer."""
        for process in self._started:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        for log in self._logs:
            output = log.read_text(errors="replace")
            assert not _FAULT.search(output), output


def follow(page: str) -> None:
    """Runs the marked blocks of a page, given by its path in the repository."""
    found = list(steps(page))
    # The path of a Unix socket must be short, which pytest's folders are not.
    with private_network(), tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as stack:
        for name, port in (("v1", 3000), ("v2", 3001), ("echo", 3002)):
            stack.enter_context(contextlib.closing(Origin(name, port, echoes=name == "echo")))
        terminal = stack.enter_context(contextlib.closing(Terminal(Path(folder))))
        if not any("skeind --dev" in step.code for step in found):
            found.insert(0, Step(page, "skeind --dev --node.workers=1", frozenset({"background"})))
        for step in found:
            terminal.run(step)
            if "skeind --dev" in step.code and "background" in step.options:
                until(Api(7980).is_ready, f"{step.place}: the development node is ready", 30)
