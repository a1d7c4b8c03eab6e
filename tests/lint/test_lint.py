"""Each linter accepts a clean file and reports a faulty one."""

import json
import runpy
import subprocess
from pathlib import Path

import pytest

RUN = Path(__file__).with_name("run.py")
TYPED = "/** @param {number} n */\nexport function twice(n) { return 2 * n; }\n"


@pytest.fixture(autouse=True)
def own_cache(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))


@pytest.mark.parametrize("name,clean,faulty,finding", [
    ("a.c", "long f(long n) { return n; }\n", "short f(long n) { return n; }\n", "conversion"),
    ("a.c", "#define TWICE(n) (2 * (n))\n", "#define TWICE(n) 2 * n\n", "bugprone-macro-parentheses"),
    ("a.c", "long f(void);\n", "long   f(void) ;\n", "clang-format"),
    ("a.py", "print(1)\n", "import os\n", "F401"),
    ("a.py", "n: int = 1\n", "n: int = 'one'\n", "[assignment]"),
    ("a.sh", '#!/bin/sh\nls "$1"\n', "#!/bin/sh\nls $1\n", "SC2086"),
    ("a.js", TYPED, TYPED + "const unused = 1;\n", "no-unused-vars"),
    ("a.js", TYPED, TYPED + "twice('x');\n", "TS2345"),
])
def test_linter(tmp_path, name, clean, faulty, finding):
    (tmp_path / "compile_commands.json").write_text(
        json.dumps([{"directory": str(tmp_path), "file": "a.c", "command": f"cc -c {tmp_path}/a.c"}]))

    def lint(text):
        (tmp_path / name).write_text(text)
        return subprocess.run([RUN, "--build", tmp_path, tmp_path / name], capture_output=True, text=True)

    result = lint(clean)
    assert result.returncode == 0, result
    if finding == "clang-format" and "SKIPPED" in result.stdout:
        pytest.skip("the format check needs clang-format 14")
    result = lint(faulty)
    assert result.returncode == 1 and finding in result.stdout, result


def test_a_file_that_passed_is_checked_again_when_a_nested_include_changes(tmp_path):
    (tmp_path / "compile_commands.json").write_text(
        json.dumps([{"directory": str(tmp_path), "file": "a.c", "command": f"cc -c {tmp_path}/a.c"}]))
    (tmp_path / "a.c").write_text('#include "b.h"\nnumber f(long n) { return n; }\n')
    (tmp_path / "b.h").write_text('#include "c.h"\n')
    for kind, code in (("long", 0), ("short", 1), ("short", 1), ("long", 0)):
        (tmp_path / "c.h").write_text(f"typedef {kind} number;\n")
        assert subprocess.run([RUN, "--build", tmp_path, tmp_path / "a.c"]).returncode == code
        assert len(list((tmp_path / "skein/lint").iterdir())) == 1


def test_changed_files(tmp_path):
    def changed_after(script):
        subprocess.run(["sh", "-ec", script], cwd=tmp_path, check=True)
        return runpy.run_path(str(RUN))["changed_files"](files, tmp_path)

    files = ["a.c", "a.h", "b.c", "new.py", "x.js", "y.js"]
    commit = "git add .; git -c user.name=test -c user.email=test@example.test commit -qm test"
    assert changed_after("mkdir -p tests/lint; echo 1234567 >tests/lint/base.txt") == files
    assert changed_after(f"git init -q; touch a.c a.h b.c x.js y.js; {commit}") == files
    assert changed_after("git rev-parse HEAD >tests/lint/base.txt") == []
    assert changed_after(f"echo >a.h; {commit}; echo >x.js; touch new.py") == ["a.c", "a.h", "new.py", "x.js", "y.js"]
    assert changed_after("touch .clang-tidy") == files
