"""deploy/toolchain.sh finds or installs the build tools. Stubs replace the tools and micromamba."""

import shutil
import subprocess

import pytest

from support.cluster import TOP

NEW_ENOUGH = {"cc": "16", "cmake": "cmake version 4.10.1", "node": "v26.0.0"}
TOO_OLD = {"cc": "9.5.0", "cmake": "cmake version 3.31.6", "node": "v20.19.2"}


def stub(folder, name, script):
    (folder / name).write_text(f"#!/bin/sh\n{script}\n")
    (folder / name).chmod(0o755)


def need(folder, versions, then="true", **env):
    for name, version in versions.items():
        stub(folder, name, f"echo {version}")
    for name in ("bash", "chmod", "ln", "mkdir", "mv", "rm", "sed", "sort", "uname"):
        if not (folder / name).exists():
            (folder / name).symlink_to(shutil.which(name))
    script = f". {TOP}/deploy/toolchain.sh; toolchain_need gcc cmake node || exit; {then}"
    return subprocess.run(["bash", "-c", script], cwd=folder, env={"PATH": str(folder), **env}, text=True,
                          stdin=subprocess.DEVNULL, capture_output=True)


def test_tools_that_are_new_enough_are_used(tmp_path):
    result = need(tmp_path, NEW_ENOUGH, "command -v cmake")
    assert (result.returncode, result.stdout, result.stderr) == (0, f"{tmp_path}/cmake\n", "")


@pytest.mark.parametrize("name,wanted", [("cc", "gcc 16"), ("cmake", "cmake 4.4"), ("node", "node 26")])
def test_an_old_tool_is_named(tmp_path, name, wanted):
    result = need(tmp_path, NEW_ENOUGH | {name: TOO_OLD[name]})
    assert result.returncode == 1 and f"needs {wanted} or later" in result.stderr
    stub(tmp_path, "micromamba", "exit 1")
    result = need(tmp_path, {})
    assert result.returncode == 1 and f"Installing {wanted} failed" in result.stderr


def test_the_compiler_in_cc_is_left_to_cmake(tmp_path):
    assert need(tmp_path, NEW_ENOUGH | {"cc": TOO_OLD["cc"]}, CC="clang-22").returncode == 0


def test_an_interrupted_installation_is_repeated_and_a_complete_one_is_kept(tmp_path):
    install = ('while [ "$1" != -p ]; do shift; done; echo >>calls; mkdir -p "$2/bin"\n'
               'printf "#!/bin/sh\\necho installed\\n" >"$2/bin/cmake"; chmod +x "$2/bin/cmake"')
    old = NEW_ENOUGH | {"cmake": TOO_OLD["cmake"]}
    stub(tmp_path, "micromamba", f"{install}; exit 1")
    assert need(tmp_path, old).returncode == 1
    stub(tmp_path, "micromamba", install)
    for _ in range(2):
        assert need(tmp_path, old, "cmake").stdout == "installed\n"
    assert (tmp_path / "calls").read_text() == "\n\n"
