"""A run continues after a failure, and the next one repeats only what has not passed with the same inputs."""

import os
import shutil
import subprocess
import sys

import pytest

from support.files import TOP

PROGRAM = """
import os, pathlib, sys
from runner.run import Run
from runner.sections import Section
os.environ.pop("PYTEST_CURRENT_TEST")
run = Run(pathlib.Path.cwd(), "ci", {"x": "${BUILD:-true}"}, resume=True, no_skips=True)
try:
    sys.exit(not run.sections([Section(name, name, "x" * (name == "c"), f'printf {name} >>build/ran; eval "${name}"')
                               for name in "abc"]))
finally:
    print(run.summary())
"""


@pytest.fixture(name="run")
def fixture_run(tmp_path):
    """run(b="false") runs three sections with such commands. It returns what ran, and whether the run succeeded."""
    (tmp_path / ".gitignore").write_text("/build/\n")
    for folder in ("build", "tests/a", "tests/b"):
        (tmp_path / folder).mkdir(parents=True)

    def run(**commands):
        (tmp_path / "build/ran").write_text("")
        result = subprocess.run([sys.executable, "-c", PROGRAM], cwd=tmp_path, stdout=subprocess.PIPE, text=True,
                                env={**os.environ, "PYTHONPATH": f"{TOP}/tests", **commands}, check=False)
        run.output = result.stdout
        return (tmp_path / "build/ran").read_text(), result.returncode == 0

    return run


def test_a_failure_runs_again_and_is_named(run):
    assert run(b="false") == ("abc", False)
    assert run(b="false") == ("b", False)
    assert run() == ("b", True) and "FAILED EARLIER" in run.output
    assert run() == ("abc", True)


def test_an_interrupted_run_resumes(run):
    assert run(b="sh -c 'kill $0; exec sleep 600' $PPID") == ("ab", False) and "INTERRUPTED" in run.output
    assert run() == ("bc", True)


def test_neither_a_skip_nor_a_failed_build_passes(run):
    assert run(a="echo SKIPPED: no tool") == ("abc", False) and "Skipped 1: no tool" in run.output
    assert run() == ("a", True)
    assert run(BUILD="false") == ("ab", False) and "NOT RUN" in run.output


def test_changed_inputs_repeat_their_sections(run, tmp_path):
    run(c="false")
    (tmp_path / "tests/a/data").touch()
    assert run(c="false") == ("ac", False)
    (tmp_path / "source.c").touch()
    assert run(c="false") == ("abc", False)
    assert run(c="false", SKEIN_SOAK_SECONDS="1", a="touch tests/a/edit") == ("abc", False)
    (tmp_path / "tests/a/edit").unlink()
    assert run(SKEIN_SOAK_SECONDS="1") == ("ac", True)


def test_pytest_repeats_only_failed_and_changed_files(run, tmp_path):
    def write(number, check):
        (tmp_path / f"tests/a/test_{number}.py").write_text(
            f"def test():\n    open('build/ran', 'a').write('{number}')\n    assert {check}\n")

    command = f"{sys.executable} -B -m pytest -p no:cacheprovider tests/a"
    shutil.copy(TOP / "tests/conftest.py", tmp_path / "tests")
    for number in range(3):
        write(number, number != 1)
    assert run(a=command) == ("a012bc", False)
    write(2, "'edited'")
    assert run(a=command) == ("a12", False)
