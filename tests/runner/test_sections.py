"""tests/run.sh can select each of its sections by name, and has a command for each build that they need."""

import subprocess

import pytest

from runner.sections import MODES, builds
from support.files import TOP


def run(*arguments):
    return subprocess.run([TOP / "tests/run.sh", *arguments], capture_output=True, text=True, check=False)


@pytest.mark.parametrize("mode", MODES)
def test_each_section_has_its_own_name_and_known_inputs(mode):
    sections = MODES[mode]()
    assert len(set(run(f"--{mode}", "--list").stdout.split())) == len(sections)
    for section in sections:
        assert {section.build, *section.needs} <= {"", *builds(mode)}
        assert all(folder == "*" or (TOP / "tests" / folder).is_dir() for folder in section.folders.split())


def test_an_unknown_section_is_refused():
    result = run("--section", "process")
    assert (result.returncode, result.stdout) == (64, "")
    assert 'there is no section "process"' in result.stderr
    assert run("--section").returncode == run("--lon").returncode == 64
