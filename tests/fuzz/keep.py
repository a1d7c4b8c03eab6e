#!/usr/bin/python3
"""Merges the inputs of a campaign into a corpus. usage: keep.py PROGRAM CORPUS INPUTS

Seeds and regressions have names, and always stay. The other files are named by their SHA-1. They are chosen anew
from the corpus and the campaign: first the input that adds the most edges, until none adds any or a limit is reached.
"""

import hashlib
import re
import subprocess
import sys
import tempfile
from pathlib import Path

KEPT_FILES_MAX, KEPT_BYTES_MAX = 32, 16 * 1024
CORPUS_BYTES_MAX = 64 * 1024


def is_kept(path):
    return re.fullmatch(r"[0-9a-f]{40}", path.name) is not None


def measure(program, folders):
    """Maps each input to its edges, which libFuzzer lists in the control file of a merge."""
    with tempfile.TemporaryDirectory() as scratch:
        control, merged = Path(scratch, "control"), Path(scratch, "merged")
        merged.mkdir()
        run = subprocess.run([program, "-set_cover_merge=1", "-use_counters=0", "-detect_leaks=0", "-timeout=300",
                              f"-artifact_prefix={folders[-1]}-", f"-merge_control_file={control}", merged, *folders],
                             check=False)
        if run.returncode != 0:
            sys.exit(run.returncode)
        lines = control.read_text().splitlines()
    paths = [Path(line) for line in lines[2:2 + int(lines[0])]]
    rows = [line.split() for line in lines if line.startswith("FT ")]
    edges = {paths[int(row[1])]: set(row[2:]) for row in rows}
    if failed := [str(path) for path in paths if path not in edges]:
        sys.exit(f"these inputs fail: {' '.join(failed)}")
    return edges


def select(candidates, covered, room):
    """`candidates` maps contents to edges. Returns those to keep within `room` bytes, and all edges then covered."""
    kept = []
    while len(kept) < KEPT_FILES_MAX:
        useful = [(-len(edges - covered), len(content), content) for content, edges in candidates.items()
                  if len(content) <= room and not edges <= covered]
        if not useful:
            break
        content = min(useful)[-1]
        kept.append(content)
        covered, room = covered | candidates[content], room - len(content)
    return kept, covered


def merge(corpus, edges):
    """Rewrites the corpus, given the edges of its files and of the new inputs. Returns a summary."""
    named = [path for path in corpus.iterdir() if not is_kept(path)]
    seeded = set().union(*(edges.get(path, ()) for path in named))
    room = min(KEPT_BYTES_MAX, CORPUS_BYTES_MAX - sum(path.stat().st_size for path in named))
    candidates = {path.read_bytes(): own for path, own in edges.items() if path not in named}
    kept, covered = select(candidates, seeded, room)
    for path in filter(is_kept, list(corpus.iterdir())):
        path.unlink()
    for content in kept:
        (corpus / hashlib.sha1(content).hexdigest()).write_bytes(content)
    return (f"kept {len(kept)} of {len(candidates)} inputs, {sum(map(len, kept))} bytes; edges: {len(seeded)} from "
            f"named files, {len(covered)} in the corpus, {len(set().union(*edges.values()))} in all inputs")


if __name__ == "__main__":
    program, corpus, inputs = map(Path, sys.argv[1:])
    print(merge(corpus, measure(program, [corpus, inputs])))
