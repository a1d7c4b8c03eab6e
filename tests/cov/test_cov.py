"""The coverage check, on the program that sample.py builds."""

import runpy
import shutil
import subprocess
from pathlib import Path

import pytest
from sample import FOLDER, SOURCES

COV = runpy.run_path(str(Path(__file__).with_name("run.py")))


@pytest.fixture(name="top", scope="module")
def fixture_top():
    shutil.rmtree(FOLDER / "build/fuzz-results", ignore_errors=True)
    subprocess.run([FOLDER / "build/program"], check=True)
    return FOLDER


@pytest.fixture(name="evaluate")
def fixture_evaluate(top):
    return lambda sources, floor: COV["evaluate"](sources, COV["measure"](top / "build", top, sources), floor)


def test_files_and_units_are_reported(evaluate):
    rows, failures = evaluate(["store/half.c", "store/main.c", "store/table.c"], 83)
    assert [" ".join(row.split()) for row in rows] == [
        "75.0% 3 of 4 store/half.c", "100.0% 2 of 2 store/main.c", "83.3% 5 of 6 unit store"]
    assert failures == []


@pytest.mark.parametrize("sources,floor,culprit", [
    (["store/half.c", "store/main.c"], 84, "unit store"),
    (["store/main.c", "proto/unused.c"], 0, "proto/unused.c"),
    (["store/main.c", "proto/main.c"], 0, "proto/main.c"),
], ids=["below the floor", "never executed", "never compiled"])
def test_gaps_fail(evaluate, sources, floor, culprit):
    assert [failure.split(":")[0] for failure in evaluate(sources, floor)[1]] == [culprit]


def test_parsers_are_reported_from_separate_counters(top):
    build = top / "build"
    counters = build / "fuzz-results/counters"
    parsers = ["proto", "store", "store/half.c"]
    COV["link_notes"](build, counters)
    assert len(COV["evaluate_parsers"](parsers, COV["measure"](counters, top, list(SOURCES)))[1]) == len(parsers)

    subprocess.run([build / "program"], check=True,
                   env={"GCOV_PREFIX": str(counters), "GCOV_PREFIX_STRIP": str(len(build.parts) - 1)})
    rows, failures = COV["evaluate_parsers"](parsers, COV["measure"](counters, top, list(SOURCES)))
    assert [" ".join(row.split()) for row in rows[-2:]] == [
        "83.3% 5 of 6 parser store", "75.0% 3 of 4 parser store/half.c"]
    assert failures == ["proto: no fuzz target executes any line"]
