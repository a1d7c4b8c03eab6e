"""Checks that C files are formatted as clang-format 14 writes them. Other versions format differently."""

import re
import shutil
import subprocess


def _formatter():
    for program in filter(None, map(shutil.which, ("clang-format-14", "clang-format"))):
        if b"version 14." in subprocess.check_output([program, "--version"]):
            return program
    return None


def unformatted(top, files):
    """A finding for each line that the formatter would change."""
    paths = [path for path in files if path.endswith((".c", ".cc", ".h"))]
    if not paths:
        return []
    if (program := _formatter()) is None:
        print("SKIPPED: the format check needs clang-format 14: use Debian 12, or put conda-forge's build in PATH")
        return []
    run = subprocess.run([program, "--dry-run", "-Werror", "--style=file", *paths], cwd=top, text=True,
                         stderr=subprocess.PIPE, check=False)
    places = re.findall(r"^(\S+?:\d+):\d+: error: code should be clang-formatted", run.stderr, re.M)
    if run.returncode != 0 and not places:
        return [f"clang-format exited with {run.returncode}: {run.stderr[:500]}"]
    return [f"{place}: not as clang-format 14 writes it" for place in places]
