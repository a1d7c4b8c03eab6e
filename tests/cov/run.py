#!/usr/bin/python3
"""Reports the line coverage of each source file, from the tests that have run on a build of the cov preset.

Fails if a source file has no executed line, or if a unit's coverage is below the floor. With --parsers, it reports the
parsers that tests/fuzz/README.md names, and fails if the fuzz targets execute no line of one.
"""

import argparse
import collections
import json
import os
import re
import subprocess
import sys
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]
sys.dont_write_bytecode = True
sys.path[:0] = [str(TOP / "tests"), str(TOP / "tests/structure")]
import rules  # noqa: E402

FLOOR_PERCENT = 70
# Only a build without HTTP/3 compiles the first file, and only the portable packages have the second.
NOT_BUILT = ("node/proxy/quic/quic_absent.c", "node/app/portable_host.c")


def measure(build, top, sources):
    """Returns {source: {line number: whether it ran}} for the compiled sources. Lines without code are left out."""
    names = {os.path.basename(path) for path in sources}
    lines = {}
    for notes in build.rglob("*.c.gcno"):
        if notes.stem not in names or "fuzz-results" in notes.relative_to(build).parts:
            continue
        run = subprocess.run(["gcov", "--json-format", "--stdout", notes], cwd=build, capture_output=True, text=True,
                             check=False)
        if run.returncode != 0:
            sys.exit(f"gcov cannot read {notes}: {run.stderr.strip()}")
        lines.setdefault(source_of(notes, build), {})
        report = json.loads(run.stdout)
        for file in report["files"]:
            path = os.path.relpath(Path(report["current_working_directory"], file["file"]).resolve(), top)
            # Several programs can compile one source, each with counters of its own.
            for line in file["lines"] if path in sources else ():
                known = lines.setdefault(path, {})
                known[line["line_number"]] = known.get(line["line_number"], False) or line["count"] > 0
    return lines


def source_of(notes, build):
    """CMake puts the notes of a/b/c.c into a/CMakeFiles/TARGET.dir/b/c.c.gcno."""
    parts = [part for part in notes.relative_to(build).parts if part != "CMakeFiles" and not part.endswith(".dir")]
    return "/".join(parts).removesuffix(".gcno")


def row(name, executed, total):
    return f"{100 * executed / total:5.1f}% {executed:6} of {total:6}  {name}"


def evaluate(sources, lines, floor):
    """Returns the rows of the report and the failures."""
    rows, failures = [], []
    executed, total = collections.Counter(), collections.Counter()
    for path in sources:
        if path not in lines:
            failures.append(f"{path}: not compiled with coverage")
        elif lines[path]:  # a file that only defines data has no lines
            count = sum(lines[path].values())
            rows.append(row(path, count, len(lines[path])))
            executed[rules.unit_of(path)] += count
            total[rules.unit_of(path)] += len(lines[path])
            if count == 0:
                failures.append(f"{path}: no test executes any line")
    for unit in sorted(total):
        rows.append(row(f"unit {unit}", executed[unit], total[unit]))
        if 100 * executed[unit] < floor * total[unit]:
            failures.append(f"unit {unit}: {executed[unit]} of {total[unit]} lines is below the floor of {floor}%")
    return rows, failures


def parser_paths():
    """Returns the files and folders in the Parser column of the table of fuzz targets."""
    rows = [line.split("|") for line in (TOP / "tests/fuzz/README.md").read_text().splitlines()]
    return sorted({path for cells in rows if len(cells) == 6 for path in re.findall(r"`(.+?)`", cells[3])})


def link_notes(build, counters):
    """gcov expects the compiler's notes next to the counters, which GCOV_PREFIX has moved out of the build."""
    for notes in [path for path in build.rglob("*.c.gcno") if counters not in path.parents]:
        link = counters / notes.relative_to(build)
        link.parent.mkdir(parents=True, exist_ok=True)
        link.unlink(missing_ok=True)
        link.symlink_to(notes)


def evaluate_parsers(parsers, lines):
    """Returns a row for each file and for each parser, and the failures."""
    rows = [row(path, sum(lines[path].values()), len(lines[path])) for path in sorted(lines) if lines[path]]
    failures = []
    for name in parsers:
        ran = [has_run for path in lines if f"{path}/".startswith(f"{name}/") for has_run in lines[path].values()]
        if any(ran):
            rows.append(row(f"parser {name}", sum(ran), len(ran)))
        else:
            failures.append(f"{name}: no fuzz target executes any line")
    return rows, failures


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--build", type=Path, default=TOP / "build/cov", help="the build folder")
    parser.add_argument("--only", nargs="+", default=[""], metavar="PREFIX",
                        help="check only the sources whose paths start with one of these")
    parser.add_argument("--parsers", type=Path, metavar="COUNTERS",
                        help="report the parsers, from the counters of tests/fuzz/run.sh coverage")
    options = parser.parse_args()
    sources = [path for path in rules.sources(rules.load(TOP), ".c") if path.startswith(tuple(options.only))
               and path not in NOT_BUILT]
    if not sources:
        parser.error("--only matches no source file")
    if options.parsers:
        parsers, counters = parser_paths(), options.parsers.resolve()
        sources = [path for path in sources if path.startswith(tuple(parsers))]
        link_notes(options.build.resolve(), counters)
        rows, failures = evaluate_parsers(parsers, measure(counters, TOP, sources))
    else:
        rows, failures = evaluate(sources, measure(options.build.resolve(), TOP, sources), FLOOR_PERCENT)
    print("\n".join(rows + [f"FAILED {failure}" for failure in failures]))
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
