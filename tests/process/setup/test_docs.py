"""The manual's objects are accepted as they stand there, and its commands work; see support/recipe.py."""

import glob
import json
import os
import re
import secrets
import shutil
import subprocess
from pathlib import Path

import pytest

from support import recipe
from support.cluster import TOP

DOCUMENTS = ("README.md", "deploy/README.md", *sorted(
    page for part in ("start", "recipes", "guides", "reference") for page in glob.glob(f"docs/{part}/*.md", root_dir=TOP)))
WITH_EXAMPLES = {f"docs/guides/{page}.md" for page in (
    "routing", "hosts", "backends", "rate-limits", "rewrites", "headers", "errors", "cors", "compression")}
# The features of the other recipes have their own tests, so those recipes run only at full size.
DEFAULT_RECIPES = {f"docs/recipes/{page}.md" for page in ("backup", "basic-auth", "paths", "teams", "undo")}
_PEM = r"-----BEGIN (CERTIFICATE|PRIVATE KEY)-----"


def _manifests(name):
    """(line, text) of each block with objects."""
    with open(os.path.join(TOP, name), encoding="utf-8") as file:
        text = file.read()
    blocks = re.finditer(r"^```yaml\n(.*?)^```", text, re.S | re.M)
    return [(text.count("\n", 0, m.start()) + 1, m[1]) for m in blocks
            if re.search("^(kind|items):", m[1], re.M) and not re.search("^apiVersion:", m[1], re.M)]


@pytest.fixture(name="node", scope="module")
def fixture_node(module_site):
    return module_site(size=1).owner


@pytest.fixture(name="pems", scope="module")
def fixture_pems(tmp_path_factory):
    """What stands for "..." in certificates and keys."""
    folder = tmp_path_factory.mktemp("pems")
    subprocess.run(
        ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
         "-subj", "/CN=shop.example.com", "-keyout", folder / "key.pem", "-out", folder / "cert.pem"],
        check=True, capture_output=True,
    )
    return {"CERTIFICATE": (folder / "cert.pem").read_text(), "PRIVATE KEY": (folder / "key.pem").read_text()}


def _filled(text, pems):
    text = re.sub(f'"{_PEM} \\.\\.\\."', lambda m: json.dumps(pems[m[1]]), text)
    return re.sub(f"^( +){_PEM}\n +\\.\\.\\.\n", lambda m: re.sub("^", m[1], pems[m[2]].strip(), flags=re.M) + "\n",
                  text, flags=re.M)


@pytest.mark.parametrize("name", [name for name in DOCUMENTS if name in WITH_EXAMPLES or _manifests(name)])
def test_shown_objects_are_accepted(node, pems, name, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("users.htpasswd").write_text(f"ann:{{PLAIN}}{secrets.token_hex()}\n")
    found = _manifests(name)
    assert found, "no manifest was recognised"
    for line, text in found:
        env = {variable: secrets.token_hex() for variable in re.findall(r"fromEnv: (\w+)", text)}
        result = node.ctl("apply", "--dry-run", "-f", "-", stdin=_filled(text, pems), env=env)
        assert result.returncode == 0, f"{name}:{line}: {result.stderr}"


def _pages_with_commands():
    for name in DOCUMENTS:
        text = Path(TOP, name).read_text()
        if "<!-- run" in text:
            marks = [pytest.mark.long] if "<!-- page: long" in text else []
            marks += [pytest.mark.scale] if "/recipes/" in name and name not in DEFAULT_RECIPES else []
            marks += [pytest.mark.skipif(not shutil.which(program), reason=f"{program} is not in PATH")
                      for program in re.findall(r"<!-- page:.*needs (\S+) -->", text)]
            yield pytest.param(name, marks=marks)


@pytest.mark.parametrize("name", list(_pages_with_commands()))
def test_shown_commands_work(name):
    recipe.follow(name)
