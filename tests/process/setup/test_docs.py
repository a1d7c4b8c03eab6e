"""The manual's objects are accepted as they stand there, and its commands work; see support/recipe.py."""

import glob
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
    page for part in ("start", "recipes", "guides", "reference")
    for page in glob.glob(f"docs/{part}/*.md", root_dir=TOP)))
WITH_EXAMPLES = {f"docs/guides/{page}.md" for page in (
    "routing", "hosts", "backends", "rate-limits", "rewrites", "headers", "errors", "cors", "compression")}
# The features of the other recipes and guides have their own tests, so those pages run only at full size.
DEFAULT_PAGES = {"autoscaling", "backup", "bans", "basic-auth", "changes", "cli", "http3", "logs", "migration", "paths",
                 "remote-access", "sites", "teams", "tls", "tracing", "troubleshooting"}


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
    """The files that the manifests name."""
    folder = tmp_path_factory.mktemp("pems")
    subprocess.run(
        ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
         "-subj", "/CN=shop.example.com", "-keyout", folder / "key.pem", "-out", folder / "cert.pem"],
        check=True, capture_output=True,
    )
    chain = (folder / "cert.pem").read_text()
    return {"fullchain.pem": chain, "ca.pem": chain, "privkey.pem": (folder / "key.pem").read_text()}


@pytest.mark.parametrize("name", [name for name in DOCUMENTS if name in WITH_EXAMPLES or _manifests(name)])
def test_shown_objects_are_accepted(node, pems, name, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("users.htpasswd").write_text(f"ann:{{PLAIN}}{secrets.token_hex()}\n")
    for file, text in pems.items():
        Path(file).write_text(text)
    found = _manifests(name)
    assert found, "no manifest was recognised"
    for line, text in found:
        env = {variable: secrets.token_hex() for variable in re.findall(r"fromEnv: (\w+)", text)}
        result = node.ctl("apply", "--dry-run", "-f", "-", stdin=text, env=env)
        assert result.returncode == 0, f"{name}:{line}: {result.stderr}"


def _pages_with_commands():
    for name in DOCUMENTS:
        text = Path(TOP, name).read_text()
        if "<!-- run" in text or "<!-- page: all" in text:
            marks = [pytest.mark.long] if "<!-- page: long" in text else []
            if Path(name).parent.name in ("recipes", "guides") and Path(name).stem not in DEFAULT_PAGES:
                marks.append(pytest.mark.scale)
            marks += [pytest.mark.skipif(not shutil.which(program), reason=f"{program} is not in PATH")
                      for program in re.findall(r"<!-- page:.*needs (\S+) -->", text)]
            yield pytest.param(name, marks=marks)


@pytest.mark.parametrize("name", list(_pages_with_commands()))
def test_shown_commands_work(name):
    recipe.follow(name)
