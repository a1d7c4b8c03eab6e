"""The release programs have the compiler's and the linker's protections."""

import json
import platform
import re
import subprocess
from pathlib import Path

import pytest

from support import gauge
from support.cluster import BIN

# For each processor: the option for control-flow protection, and how it makes a function begin.
CONTROL_FLOW = {"x86_64": ("-fcf-protection=full", "endbr64"),
                "aarch64": ("-mbranch-protection=standard", "paciasp|bti")}

pytestmark = [pytest.mark.timing, pytest.mark.optimized,
              pytest.mark.skipif(bool(gauge.why_not()), reason="for release builds only")]


def output(*command):
    return subprocess.check_output(command, text=True, errors="replace")


@pytest.mark.parametrize("name", ["skeind", "skeinctl", "skein-kube"])
def test_program(name):
    program = Path(BIN, name)
    linked = output("readelf", "-W", "--segments", "--dynamic", "--dyn-syms", program)
    for mark in ("GNU_RELRO", r"Flags: NOW PIE", r"GNU_STACK.* RW ", "__stack_chk_fail", "__snprintf_chk"):
        assert re.search(mark, linked), mark
    option, landing = CONTROL_FLOW[platform.machine()]
    assert re.search(rf"<main>:\n.*\t({landing})", output("objdump", "--disassemble=main", program))
    # The debug information has each distinct set of options with which a source was compiled.
    strings = output("readelf", "--string-dump=.debug_str", program)
    option_sets = re.findall(r"GNU C23 (?!.*-fbuilding-libgcc).*", strings)
    assert option_sets
    for options in option_sets:
        assert {option, "-fstack-protector-strong", "-fstack-clash-protection",
                "-ftrivial-auto-var-init=zero", "-fzero-init-padding-bits=all"} <= set(options.split())


@pytest.mark.parametrize("name", ["skeind", "skeinctl", "skein-kube", "skein-waf"])
def test_a_program_needs_no_library_of_its_compiler(name):
    """A package must run on a machine that has only Debian's older libstdc++ and libgcc."""
    linked = output("readelf", "-W", "--dynamic", "--dyn-syms", Path(BIN, name))
    assert "libc.so.6" in linked
    assert not re.findall(r"libstdc\+\+|libatomic|RUNPATH|RPATH|@GCC_1[3-9]|__cxa_throw", linked)


def test_skeind_links_no_library_that_it_does_not_call():
    """pkg-config names these, and only some builds of GCC leave them out by default."""
    linked = output("readelf", "--dynamic", Path(BIN, "skeind"))
    assert "libssl" in linked and not re.findall("libldap|liblber|libcurl", linked)


def test_every_source_is_fortified_at_level_3():
    """A program does not record the level."""
    entries = json.loads(Path(BIN, "compile_commands.json").read_text())
    levels = {tuple(re.findall(r"-[DU]_FORTIFY_SOURCE\S*", entry["command"])[-1:])
              for entry in entries if not entry["command"].partition(" -o ")[2].startswith("tests/")}
    assert levels == {("-D_FORTIFY_SOURCE=3",)}
