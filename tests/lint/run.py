#!/usr/bin/python3
"""Lints every file that exempt.txt does not list, and type-checks those outside tests/.

C goes through clang-tidy (source also with -Wconversion), Python through flake8 and mypy, shell through
shellcheck, and JavaScript through eslint and tsc --checkJs. A missing tool is a failure.
All C files, exempt ones too, go through clang-format.
A C file that passed is checked again only when one of its inputs changes; see cache.py.
base.txt names a commit at which all files passed.
"""

import argparse
import os
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from cache import CLANG_TIDY, PassedChecks  # noqa: E402
from formatting import unformatted  # noqa: E402
from support.files import project_files  # noqa: E402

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
    return [path for path in project_files() if path.endswith((".c", ".cc", ".h", ".py", ".sh", ".js"))
            and exempt_key(path) not in exempt]


def changed_files(files, top=TOP):
    """Those that differ from the commit in base.txt, or all if the rules differ or the clone lacks that commit."""
    def git(*words):
        return subprocess.check_output(["git", "-c", "safe.directory=*", "--git-dir=.git", *words], cwd=top, text=True)

    try:
        base = (top / "tests/lint/base.txt").read_text().strip()
        changed = set(git("diff", "-z", "--name-only", "--no-renames", base, "--").split("\0"))
        changed.update(git("ls-files", "-zo", "--exclude-standard").split("\0"))
    except subprocess.CalledProcessError:
        return files
    if changed & {".clang-format", ".clang-tidy", "tests/lint/eslint.json"}:
        return files
    # A change of one JavaScript module can break the types of those that import it.
    has_javascript = any(path.endswith(".js") for path in changed)
    return [path for path in files if path in changed or (has_javascript and path.endswith(".js"))
            or (path.endswith(".c") and path[:-1] + "h" in changed)]


def commands(files, build):
    """The commands that check these files."""
    for path in files:
        # A header is checked with its source file, or by itself if that is exempt or does not exist.
        if path.endswith((".c", ".cc")) or (path.endswith(".h") and path[:-1] + "c" not in files):
            flags = ["-Wno-error", "-Wno-unknown-warning-option", *ANALYZER_BUDGET]
            flags += ["-Wno-enum-float-conversion"]  # integer constants are declared in enums
            flags += ["-Wno-unused-function", "-Wno-unused-variable"] if path.endswith(".h") else []
            # cmocka's assertions do not return on failure, which the analyzer cannot see.
            mode = "--checks=-clang-analyzer-*" if path.startswith("tests/") else "--extra-arg=-Wconversion"
            yield [CLANG_TIDY, "--quiet", "-p", build, f"--config-file={TOP}/.clang-tidy", "--header-filter=.*",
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
    if (command[0] == CLANG_TIDY and run.returncode == 0) or (command[0] == "tsc" and reported):
        wanted = {(TOP / path).resolve() for path in files} if reported else set()
        return [match[0] for match in reported if (TOP / match[1]).resolve() in wanted]
    return [run.stdout or f"{command[0]} exited with {run.returncode}"] if run.returncode else []


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--build", default="build/clang", help="a build folder with compile_commands.json")
    parser.add_argument("--changed", action="store_true", help="check only files that changed since base.txt")
    parser.add_argument("files", nargs="*", help="check these instead of all new files")
    args = parser.parse_args()
    files = args.files or new_files()
    chosen = changed_files(files) if args.changed else files
    passed = PassedChecks(TOP, TOP / args.build, files)

    def check(command):
        stamp = passed.stamp(command) if command[0] == CLANG_TIDY else None
        lines = [] if stamp and stamp.exists() else findings(command, files)
        if stamp and not lines:
            stamp.touch()
        return lines

    with ThreadPoolExecutor(os.cpu_count()) as pool:
        results = pool.map(check, commands(chosen, args.build))
        found = sorted({line for lines in results for line in lines})
    found += unformatted(TOP, args.files or (changed_files(project_files()) if args.changed else project_files()))
    print(*found, f"lint: {len(chosen)} files, {len(found)} findings", sep="\n")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
