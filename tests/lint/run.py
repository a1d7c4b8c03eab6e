#!/usr/bin/python3
"""Lints every file that exempt.txt does not list, and type-checks those outside tests/.

C goes through clang-tidy (source also with -Wconversion), Python through flake8 and mypy, shell through
shellcheck, and JavaScript through eslint and tsc --checkJs. A missing tool is a failure.
A C file that passed is checked again only when one of its inputs changes; see cache.py.
"""

import argparse
import os
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.dont_write_bytecode = True
from cache import PassedChecks  # noqa: E402

HERE = Path(__file__).resolve().parent
TOP = HERE.parent.parent
DIAGNOSTIC = re.compile(r"^(\S+?)(?::\d+:\d+|\(\d+,\d+\)): (?:fatal )?(?:warning|error)\b.*", re.M)
# The analyzer's default of 225,000 states per function takes a fifth of a test run, so only --long uses it.
ANALYZER_BUDGET = [] if os.environ.get("SKEIN_LONG") else ["-Xclang", "-analyzer-config", "-Xclang", "max-nodes=20000"]


def exempt_key(path):
    """The unit and name of a file, as exempt.txt lists them. node/control was part of node/app."""
    *folders, name = path.replace("node/control/", "node/app/").split("/")
    start = 2 if path.startswith("tests/unit/") else 0
    depth = 1 if folders[start:start + 1] == ["proto"] else 2
    return "/".join(folders[:start + depth]), name


def new_files():
    rows = [line.split(":") for line in (HERE / "exempt.txt").read_text().splitlines() if line[0] != "#"]
    exempt = {(unit, name) for unit, names in rows for name in names.split()}
    listed = subprocess.check_output(["git", "-c", "safe.directory=*", "ls-files", "-co", "--exclude-standard"],
                                     cwd=TOP, text=True).splitlines()
    return [path for path in listed if path.endswith((".c", ".cc", ".h", ".py", ".sh", ".js"))
            and exempt_key(path) not in exempt and (TOP / path).exists()]


def commands(files, build):
    """The commands that check these files."""
    for path in files:
        # A header is checked with its source file, or by itself if that is exempt or does not exist.
        if path.endswith((".c", ".cc")) or (path.endswith(".h") and path[:-1] + "c" not in files):
            flags = ["-Wno-error", "-Wno-unknown-warning-option", *ANALYZER_BUDGET]
            flags += ["-Wno-unused-function", "-Wno-unused-variable"] if path.endswith(".h") else []
            # cmocka's assertions do not return on failure, which the analyzer cannot see.
            mode = "--checks=-clang-analyzer-*" if path.startswith("tests/") else "--extra-arg=-Wconversion"
            yield ["clang-tidy", "--quiet", "-p", build, f"--config-file={TOP}/.clang-tidy", "--header-filter=.*",
                   mode, *(f"--extra-arg={flag}" for flag in flags), path]
    for suffix, command in (
        (".py", ["/usr/bin/python3", "-m", "flake8", "--max-line-length=120"]),
        (".sh", ["shellcheck", "--external-sources"]),
        # eslint 6 fails on a file outside its working directory.
        (".js", ["env", "--chdir=/", "eslint", "--no-ignore", "--no-eslintrc", "--format=unix",
                 "--config", f"{HERE}/eslint.json"]),
        (".js", ["tsc", "--noEmit", "--allowJs", "--checkJs", "--strict", "--target", "es2020",
                 "--moduleResolution", "node", "--typeRoots", str(HERE)]),
    ):
        chosen = [str(TOP / path) for path in files if path.endswith(suffix)]
        if chosen:
            yield command + chosen
    for path in files:
        if path.endswith(".py") and not path.startswith("tests/"):
            yield ["/usr/bin/python3", "-m", "mypy", "--strict", f"--cache-dir={build}/mypy", path]


def findings(command, files):
    """What one command reports about these files. Exempt files that they include are left out."""
    try:
        run = subprocess.run(command, cwd=TOP, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                             env={**os.environ, "NODE_PATH": "/usr/share/nodejs"}, check=False)
    except FileNotFoundError:
        return [f"{command[0]} is not installed"]
    reported = list(DIAGNOSTIC.finditer(run.stdout))
    if (command[0] == "clang-tidy" and run.returncode == 0) or (command[0] == "tsc" and reported):
        wanted = {(TOP / path).resolve() for path in files} if reported else set()
        return [match[0] for match in reported if (TOP / match[1]).resolve() in wanted]
    return [run.stdout or f"{command[0]} exited with {run.returncode}"] if run.returncode else []


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--build", default="build/clang", help="a build folder with compile_commands.json")
    parser.add_argument("files", nargs="*", help="check these instead of all new files")
    args = parser.parse_args()
    files = args.files or new_files()
    passed = PassedChecks(TOP, TOP / args.build, files)

    def check(command):
        stamp = passed.stamp(command) if command[0] == "clang-tidy" else None
        lines = [] if stamp and stamp.exists() else findings(command, files)
        if stamp and not lines:
            stamp.touch()
        return lines

    with ThreadPoolExecutor(os.cpu_count()) as pool:
        results = pool.map(check, commands(files, args.build))
        found = sorted({line for lines in results for line in lines})
    print(*found, f"lint: {len(files)} files, {len(found)} findings", sep="\n")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
