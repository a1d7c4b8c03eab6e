"""Runs sections after the builds that they need, continues after a failure, and summarizes the results."""

import collections
import contextlib
import ctypes
import os
import re
import shutil
import signal
import subprocess
import time
from pathlib import Path

from runner.record import Record
from runner.sections import SLOW

PR_SET_CHILD_SUBREAPER = 36
# pytest writes "SKIPPED [COUNT] PLACE: REASON", and the other suites "SKIPPED: REASON".
SKIPPED = re.compile(r"^SKIPPED(?: \[(\d+)\] \S+)?:? *(.*)", re.M)
STOP_SECONDS = 30


def _cpu_seconds():
    times = os.times()
    return times.children_user + times.children_system


def _stop(group):
    """SIGINT lets tests remove their processes and namespaces. A second interruption ends the wait."""
    deadline = time.monotonic() + STOP_SECONDS
    with contextlib.suppress(ProcessLookupError, ChildProcessError, KeyboardInterrupt):
        os.killpg(group, signal.SIGINT)
        while os.waitpid(-1, os.WNOHANG)[0] != group and time.monotonic() < deadline:
            time.sleep(0.05)
    with contextlib.suppress(ProcessLookupError):
        os.killpg(group, signal.SIGKILL)


class Run:
    """`prelude` is shell code that runs before each command. `builds` maps the name of a build to its command."""

    def __init__(self, top, mode, builds, prelude="", resume=False, no_skips=False):
        self._top, self._builds, self._prelude, self._resume, self._no_skips = top, builds, prelude, resume, no_skips
        self._logs, self._records = Path(top, "build/test-logs"), Path(top, "build/test-results", mode)
        self._logs.mkdir(parents=True, exist_ok=True)
        self._built, self._rows = {}, []
        self.skipped = collections.Counter()
        self._deferred = None  # the signals that arrive while a command starts
        # A node that upgrades in place loses its parent. As its new parent, this process counts its CPU time.
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, self._interrupt)
        if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:  # as under nohup
            signal.signal(signal.SIGHUP, self._interrupt)

    def _interrupt(self, number, _):
        """An exception inside Popen would leave a command that nobody can stop."""
        if self._deferred is None:
            raise KeyboardInterrupt
        self._deferred.append(number)

    def step(self, name, command, env=None, prelude=True):
        """Runs one command, and returns whether it succeeded."""
        print(f"\n---- {name} ----", flush=True)
        log, started, cpu = self._logs / f"{name}.log", time.monotonic(), _cpu_seconds()
        script = self._prelude if prelude else ""
        script += f'\n{{ {command}; }} 2>&1 | tee -i "$1"; exit "${{PIPESTATUS[0]}}"'
        deferred = self._deferred = []
        process = subprocess.Popen(["bash", "-c", script, name, log], cwd=self._top, stdin=subprocess.DEVNULL,
                                   env={**os.environ, **(env or {})}, process_group=0)
        outcome = "INTERRUPTED"
        try:
            self._deferred = None
            if deferred:
                raise KeyboardInterrupt
            while (ended := os.wait())[0] != process.pid:
                pass
            process.returncode = os.waitstatus_to_exitcode(ended[1])
            skips = SKIPPED.findall(log.read_text(errors="replace"))
            for count, reason in skips:
                self.skipped[reason] += int(count or 1)
            outcome = "SKIPPED some tests" if skips else "passed"
            if process.returncode != 0:
                outcome = f"FAILED: {log.relative_to(self._top)}"
        except KeyboardInterrupt:
            _stop(process.pid)
            raise
        finally:
            self._rows.append([name, time.monotonic() - started, _cpu_seconds() - cpu, outcome])
        return process.returncode == 0 and not (skips and self._no_skips)

    def _build(self, name):
        if name not in self._built:
            self._built[name] = self.step(f"build-{name}", self._builds[name])
        return self._built[name]

    def _section(self, section, record):
        if self._resume and record.passed.exists():
            self._rows.append([section.name, 0, 0, "passed in an earlier run"])
            return True
        for name in filter(None, (section.build, *section.needs)):
            if not self._build(name):
                self._rows.append([section.name, 0, 0, f"NOT RUN: build-{name} failed"])
                return False
        env = {"SKEIN_PASSED": str(record.tests), "SKEIN_CPU_REPORT": str(self._logs / f"{section.name}.cpu")}
        if section.build:
            env |= {"SKEIN_BIN": str(self._top / "build" / section.build),
                    "SKEIN_TEST_SLOW": os.environ.get("SKEIN_TEST_SLOW", str(SLOW.get(section.build, 1)))}
        try:
            succeeded = self.step(section.name, section.command, env)
            if self._rows[-1][-1] == "passed":
                record.passed.touch()
                if record.failed.exists():
                    self._rows[-1][-1] += ", but FAILED EARLIER with the same inputs"
            elif self._rows[-1][-1].startswith("FAILED"):
                record.failed.touch()
        finally:
            if Record(self._top, self._records, section).passed != record.passed:  # its files were edited meanwhile
                record.forget()
        return succeeded

    def sections(self, sections, is_whole=True):
        """Returns whether all succeeded. After a whole run that succeeds, the next one starts from the beginning."""
        records = {section: Record(self._top, self._records, section) for section in sections}
        if not self._resume:
            for record in records.values():
                record.forget()
        succeeded = all([self._section(section, record) for section, record in records.items()])
        if succeeded and is_whole:
            shutil.rmtree(self._records)
        return succeeded

    def summary(self):
        total = ["total", sum(row[1] for row in self._rows), sum(row[2] for row in self._rows), ""]
        lines = [f"{name:36} {wall:6.0f} {cpu:6.0f}  {outcome}" for name, wall, cpu, outcome in (*self._rows, total)]
        lines += [f"Skipped {count}: {reason}" for reason, count in self.skipped.items()]
        return "\n".join([f"{'':36} wall s  CPU s", *lines])
