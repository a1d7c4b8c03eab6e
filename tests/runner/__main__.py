"""Installs what the tests need, builds, and runs the tests. It needs root, and uses sudo to become root.

Without an option, it runs the unit tests and selected process tests of every feature, on the build of deploy/run.sh.
"""

import argparse
import fcntl
import os
import shlex
import shutil
import subprocess
import sys

from runner.run import Run
from runner.sections import MODES, builds
from support.files import TOP

HELP = {
    "quick": "the same as no option",
    "merge": "what every change must pass: all unit and process tests at a small size under ASan and UBSan, "
             "the instruction and memory gates, failover, an upgrade from the latest release, "
             "and lint of changed files",
    "ci": "adds the full sizes, TSan, all Kubernetes and browser tests, and lint of all files",
    "long": "adds slow tests, the latest release's own tests, five CPU hours of fuzzing, valgrind, bare Debian "
            "systems, a kubelet, clang, arm64, line coverage and 90 minutes of soak tests",
}


class Parser(argparse.ArgumentParser):
    def error(self, message):
        self.exit(os.EX_USAGE, f"{self.format_usage()}{self.prog}: {message}\n")


def parse_arguments():
    parser = Parser(prog="tests/run.sh", description=__doc__, allow_abbrev=False)
    for mode, text in HELP.items():
        parser.add_argument(f"--{mode}", dest="mode", action="store_const", const=mode, help=text)
    parser.add_argument("--list", action="store_true", help="prints the sections of the mode, by default of --long")
    parser.add_argument("--section", action="append", default=[], metavar="NAME",
                        help="runs only this section of the mode, by default of --long; may be repeated")
    parser.add_argument("--resume", action=argparse.BooleanOptionalAction,
                        help="leaves out what has passed with the same inputs; the default for all of --ci or --long")
    parser.add_argument("--no-skips", action="store_true", help="a skipped test fails the run")
    args = parser.parse_args()
    args.mode = args.mode or ("long" if args.list or args.section else "quick")
    if args.resume is None:
        args.resume = args.mode in ("ci", "long") and not args.section
    sections = MODES[args.mode]()
    for name in set(args.section) - {section.name for section in sections}:
        parser.error(f'there is no section "{name}"; --{args.mode} --list prints the names')
    return args, [section for section in sections if section.name in args.section or not args.section]


def set_environment(mode):
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    os.environ["PYTHONPYCACHEPREFIX"] = f"{TOP}/build/pycache"
    os.environ["PATH"] += f":{TOP}/build/recipes/bin"
    os.environ.setdefault("SKEIN_KUBE_BIN", f"{TOP}/build/kubernetes/bin")
    if mode in ("ci", "long"):
        os.environ["SKEIN_SCALE"] = "1"
    if mode == "long":
        os.environ["SKEIN_LONG"] = "1"
    # All clones share the cache. In depend mode, a miss does not run the preprocessor twice.
    if shutil.which("ccache"):
        os.environ.update(CMAKE_C_COMPILER_LAUNCHER="ccache", CCACHE_BASEDIR=str(TOP), CCACHE_NOHASHDIR="1",
                          CCACHE_DEPEND="1")


def report(run, args, status):
    print(f"\n---- summary ({args.mode}) ----\n{run.summary()}")
    if run.skipped and not shutil.which("micromamba"):
        print("To get micromamba, see https://mamba.readthedocs.io/ and put it into /usr/local/bin.")
    if args.mode == "quick":
        print("Not run: most process tests (tests/runner/quick.ini lists those that ran), sanitizers, lint,\n"
              "the gates, the Kubernetes controller and chart, upgrades from releases and full sizes; see --help.")
    if status != 0:
        again = shlex.join([*(word for word in sys.argv[1:] if not word.endswith("-resume")), "--resume"])
        print(f"tests/run.sh: FAILED. To run what has not passed: tests/run.sh {again}")
    elif run.skipped:
        print("tests/run.sh: nothing failed, but some tests were skipped")
    else:
        print(f"tests/run.sh: {'the selected' if args.section else 'all'} sections passed")


def main():
    args, sections = parse_arguments()
    if args.list:
        print(*(section.name for section in sections), sep="\n")
        return 0
    if os.geteuid() != 0:
        print("tests/run.sh: the tests create namespaces, so they need root", file=sys.stderr, flush=True)
        if not shutil.which("sudo"):
            return 1
        os.execvp("sudo", ["sudo", f"{TOP}/tests/run.sh", *sys.argv[1:]])
    run = Run(TOP, args.mode, builds(args.mode), ". tests/runner/commands.sh", args.resume, args.no_skips)
    try:
        fcntl.flock(os.open(TOP / "build/test-logs", os.O_RDONLY), fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return "tests/run.sh: another run uses this build folder"
    status = 1
    try:
        if run.step("install", f"tests/runner/install.sh {args.mode}", prelude=False):
            set_environment(args.mode)
            status = 0 if run.sections(sections, is_whole=not args.section) else 1
    except KeyboardInterrupt:
        status = 130
    finally:
        subprocess.run(["bash", "-c", ". deploy/packages.sh && return_build_folder"], cwd=TOP, check=False)
    report(run, args, status)
    return status


sys.exit(main())
