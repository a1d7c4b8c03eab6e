"""Remembers which runs of clang-tidy found nothing, by a hash of everything that their result depends on."""

import functools
import hashlib
import json
import os
import re
import shutil
from pathlib import Path

CLANG_TIDY = "clang-tidy-22"
INCLUDE = re.compile(rb'^\s*#\s*include\s+"([^"]+)"', re.M)


class PassedChecks:
    def __init__(self, top, build, files):
        self._top, self._folder = top, Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "skein/lint")
        self._folder.mkdir(parents=True, exist_ok=True)
        self._roots = (top, build / "generated")
        self._linted = {top / path for path in files}
        database = build / "compile_commands.json"
        self._flags = {}
        for entry in json.loads(database.read_text()) if database.exists() else ():
            self._flags.setdefault(Path(entry["directory"], entry["file"]), []).append(entry["command"])
        # The list of installed packages stands for the system's headers.
        tools = (top / ".clang-tidy", Path(__file__).with_name("run.py"), Path("/var/lib/dpkg/status"),
                 Path(shutil.which(CLANG_TIDY) or CLANG_TIDY))
        self._tools = [self._read(path)[0] for path in tools if path.exists()]

    @functools.cache
    def _read(self, path):
        """The hash of a file, and the project's files that it includes under any condition."""
        text = path.read_bytes()
        named = (root / name.decode() for name in INCLUDE.findall(text) for root in (path.parent, *self._roots))
        return hashlib.sha256(text).hexdigest(), [file.resolve() for file in named if file.exists()]

    def stamp(self, command):
        """The file that exists if this command has passed with the current inputs."""
        source = self._top / command[-1]
        inputs, pending = {}, [source]
        while pending:
            if (path := pending.pop()) not in inputs:
                digest, includes = self._read(path)
                inputs[path] = (digest, path in self._linted)  # only findings in linted files count
                pending += includes
        key = repr((self._tools, command, self._flags.get(source), inputs))
        key = key.replace(str(self._top), "")  # all clones share the results
        return self._folder / hashlib.sha256(key.encode()).hexdigest()
