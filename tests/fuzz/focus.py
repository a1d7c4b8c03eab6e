#!/usr/bin/python3
"""Fuzzes with feedback from a few files, without a build of the fuzz preset.

Clang compiles those files and the target, and links them ahead of the libraries of the asan preset.
Without arguments, they are the files that changed last since the commit in tests/lint/base.txt. That run is
short, and starts from the corpora with a fixed seed.
"""

import argparse
import functools
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

HERE = Path(__file__).resolve().parent
TOP = HERE.parent.parent
ASAN = TOP / "build/asan"
JOBS = int(os.environ.get("SKEIN_FUZZ_JOBS", os.cpu_count()))
CLANG = "clang-22"
SANITIZERS = ["-fsanitize=address,undefined", "-fno-sanitize-recover=all"]

# The limits of a run for changed code. One of its targets is always STATEFUL.
TARGETS_MAX, FILES_MAX, SECONDS = 4, 24, 12
STATEFUL = "scenario"
STATEFUL_FILES = ["node/proxy/exchange/exchange_try.c", "node/proxy/route/queue.c", "node/proxy/route/hold.c"]


def output(*command, cwd=TOP):
    run = subprocess.run(command, cwd=cwd, text=True, capture_output=True, check=False)
    if run.returncode != 0:
        sys.exit(f"{shlex.join(map(str, command))}\n{run.stdout}{run.stderr}")
    return run.stdout


def changed_sources(top=TOP):
    """The C files that changed, latest first. A header stands for its source file."""
    def git(*words):
        return output("git", "-c", "safe.directory=*", "--git-dir=.git", *words, cwd=top).split("\0")

    paths = git("diff", "-z", "--name-only", "HEAD", "--") + git("ls-files", "-zo", "--exclude-standard")
    base = (top / "tests/lint/base.txt").read_text().strip()
    # If the clone lacks the base, all of its commits count.
    paths += git("log", "-z", "--name-only", "--format=", "--ignore-missing", "HEAD", f"^{base}", "--")
    sources = dict.fromkeys(path[:-1] + "c" for path in paths if path.endswith((".c", ".h")))
    return [path for path in sources if (top / path).exists()]


@functools.cache
def table():
    """The pairs of a file or folder and a target in README.md. Each target also covers its own file."""
    rows = [line.split("|") for line in (HERE / "README.md").read_text().splitlines() if line.count("|") == 5]
    pairs = [(path, target) for row in rows for path in re.findall(r"`(.+?)`", row[3])
             for target in re.findall(r"`(\w+)`", row[4])]
    return pairs + [(f"tests/fuzz/fuzz_{target}.c", target) for _, target in pairs]


def targets_of(source):
    """The targets for a file. Those of its closest folder come first, and among them those with a similar name."""
    words = set(re.split(r"[/_.]", source))
    ranked = sorted((-path.count("/"), -len(words & set(target.split("_"))), position, target)
                    for position, (path, target) in enumerate(table()) if f"{source}/".startswith(f"{path}/"))
    return list(dict.fromkeys(target for *_, target in ranked))


def choose(sources, links):
    """Maps targets to the files that they get feedback from. `links(target, source)` says if the target has its code.

    Each file gets its best target before any file gets a further one.
    """
    chosen, taken = {STATEFUL: []}, []
    for source in sources:
        if len(taken) == FILES_MAX:
            break
        for target in targets_of(source):
            if (target in chosen or len(chosen) < TARGETS_MAX) and links(target, source):
                chosen.setdefault(target, [])
                taken.append(source)
                break
    for source in taken:
        for target in targets_of(source):
            if (target in chosen or len(chosen) < TARGETS_MAX) and links(target, source):
                chosen.setdefault(target, []).append(source)
    chosen[STATEFUL] = list(dict.fromkeys(chosen[STATEFUL] + STATEFUL_FILES))
    return chosen


@functools.cache
def compile_commands():
    entries = json.loads((ASAN / "compile_commands.json").read_text())
    return {os.path.relpath(Path(entry["file"]).resolve(), TOP): entry["command"] for entry in reversed(entries)}


def asan_object(source):
    words = shlex.split(compile_commands()[source])
    return words[words.index("-o") + 1]


@functools.cache
def symbols(path):
    """The global symbols that a file of the asan build defines, if that build has the file."""
    if not (ASAN / path).exists():
        return set()
    return set(output("nm", "--extern-only", "--defined-only", "--no-sort", "-j", ASAN / path).split())


def update_asan_build(*targets):
    output("ninja", "-C", ASAN, f"-j{JOBS}", "fuzz_mutate_objects", *(f"fuzz_{target}" for target in targets))


def is_linked(target, source):
    if not (ASAN / f"fuzz/fuzz_{target}").exists():
        update_asan_build(target)
    defined = symbols(asan_object(source)) if source in compile_commands() else set()
    return bool(defined) and defined <= symbols(f"fuzz/fuzz_{target}")


def instrument(source, folder):
    words = shlex.split(compile_commands()[source])
    flags = [word for previous, word in zip(words, words[1:])
             if word.startswith(("-D", "-I", "-isystem", "-std")) or previous == "-isystem"]
    path = folder / "objects" / f"{source}.o"
    path.parent.mkdir(parents=True, exist_ok=True)
    launcher = os.environ.get("CMAKE_C_COMPILER_LAUNCHER", "").split()
    output(*launcher, CLANG, *flags, *SANITIZERS, "-fsanitize=fuzzer-no-link", "-O1", "-g1",
           "-w", "-fno-omit-frame-pointer", "-MD", "-c", TOP / source, "-o", path, cwd=ASAN)
    return path


def link(target, objects, folder):
    """`objects` maps sources to instrumented objects. The linker then leaves their copies in the libraries."""
    words = shlex.split(output("ninja", "-C", ASAN, "-t", "commands", "-s", f"fuzz/fuzz_{target}"))
    replaced = {asan_object(source) for source in (*objects, "tests/fuzz/replay.c")}
    inputs = [word for word in words
              if re.match(r"-l|-fuse-ld|[^-].*\.(o|a|so)$", word) and word not in replaced]
    if "fuzz_mutate" in (HERE / f"fuzz_{target}.c").read_text().partition("\n")[0]:
        inputs[:0] = [asan_object(f"tests/fuzz/support/mutate_{kind}.c") for kind in ("json", "pem")]
    (folder / "fuzz").mkdir(exist_ok=True)
    output(CLANG, *SANITIZERS, "-fsanitize=fuzzer", "-no-pie", *objects.values(), *inputs,
           "-o", folder / f"fuzz/fuzz_{target}", cwd=ASAN)


def build(chosen, folder):
    chosen = {target: sorted({*sources, f"tests/fuzz/fuzz_{target}.c"}) for target, sources in chosen.items()}
    sources = sorted(set().union(*chosen.values()))
    with ThreadPoolExecutor(JOBS) as pool:
        objects = dict(zip(sources, pool.map(lambda source: instrument(source, folder), sources)))
    for target, own in chosen.items():
        link(target, {source: objects[source] for source in own}, folder)


def plan_changed():
    update_asan_build(STATEFUL)
    sources = [source for source in changed_sources() if targets_of(source)]
    chosen = choose(sources, is_linked)
    update_asan_build(*chosen)
    for target, own in chosen.items():
        print(f"{target} gets feedback from:", *own)
    left_out = [source for source in sources if not any(source in own for own in chosen.values())]
    print(f"Left out, beyond {TARGETS_MAX} targets and {FILES_MAX} files or not linked into their targets: "
          f"{len(left_out)} of the {len(sources)} changed files that the table covers.", *left_out)
    return chosen


def plan_named(targets, paths):
    update_asan_build(*targets)
    sources = [source for source in compile_commands() if any(Path(source).is_relative_to(path) for path in paths)]
    chosen = {target: [source for source in sources if is_linked(target, source)] for target in targets}
    for target, own in chosen.items():
        if not own:
            sys.exit(f"{target} links no file of {' '.join(paths)}")
        print(f"{target} gets feedback from {len(own)} files")
    return chosen


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("targets", nargs="*", help="run a campaign of these in build/fuzz-focus; see run.sh")
    parser.add_argument("--paths", nargs="+", default=[], help="the files and folders that give them feedback")
    args = parser.parse_args()
    if bool(args.targets) != bool(args.paths):
        parser.error("targets and --paths need each other")
    if args.targets:
        folder, chosen, env = TOP / "build/fuzz-focus", plan_named(args.targets, args.paths), {}
    else:
        folder, chosen = TOP / "build/fuzz-changed", plan_changed()
        env = {"SKEIN_FUZZ_SECONDS": str(SECONDS), "SKEIN_FUZZ_SEED": "1"}
        shutil.rmtree(folder, ignore_errors=True)
    sys.stdout.flush()
    build(chosen, folder)
    return subprocess.run([HERE / "run.sh", "fuzz", folder, *chosen], env=env | os.environ, check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
