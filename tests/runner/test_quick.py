"""The default mode has a process test for every feature, and each name in quick.ini selects a test that it runs."""

import os
import re
import subprocess
import sys

from runner import quick
from runner.sections import QUICK_MARKS
from support.files import TOP

CONNECTIVES = {"a", "an", "and", "by", "or", "the", "with"}
NEEDS_KUBERNETES = ["Helm chart"]  # the summary of the default mode says that Kubernetes was not tested


def words_without_a_test(text):
    for feature in sorted([*quick.features(), *NEEDS_KUBERNETES], key=len, reverse=True):
        text = re.sub(rf"(?<!\w){re.escape(feature)}(?!\w)", ",", text)
    return set(re.findall(r"\w+", text)) - CONNECTIVES


def test_every_feature_of_the_readme_has_a_test():
    section = (TOP / "README.md").read_text().partition("\n## Features\n")[2].partition("\n## ")[0]
    listed = re.sub(r"\*\*.*?\*\*", "", section)
    assert "HTTP/2" in listed and all(quick.features().values())
    assert words_without_a_test(listed) == set(), "add the feature and a test of it to tests/runner/quick.ini"
    assert words_without_a_test("gRPC, and FastCGI") == {"FastCGI"}


def test_every_folder_has_a_test():
    folders = {path.parent.name for path in TOP.glob("tests/process/*/test_*.py")}
    assert folders == {name.split("/")[2] for name in quick.tests()}


def test_every_name_selects_a_test_once():
    """A marker such as `long` or `alone` would leave a test out although it is listed."""
    env = {name: value for name, value in os.environ.items()
           if name not in ("SKEIN_SCALE", "SKEIN_LONG", "SKEIN_CPU_REPORT")}
    result = subprocess.run([sys.executable, "-m", "pytest", "--collect-only", "-q", "-m", QUICK_MARKS, *quick.tests()],
                            cwd=TOP, env=env, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout[-2000:] + result.stderr
    found = [f"tests/{line}" for line in result.stdout.splitlines() if line.startswith("process/")]
    assert len(found) == len(set(found))
    selected = {name for test in found for name in (test.partition("[")[0], test.partition("::")[0])}
    assert set(quick.tests()) - selected == set()
