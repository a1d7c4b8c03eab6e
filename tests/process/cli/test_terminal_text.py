"""Text from users cannot control the terminal, forge a line or reorder the dashboard."""

import json
import re
import subprocess

import pytest

from support.api import backend, documents
from support.browser import CHROMIUM

TEXT = "J\u00f6rg \x1b[2J \x9b2J \x7f \u202egpj \u2066\u2028\nforged"
BLOCK = "first \u202e\nsecond\n"
UNSAFE = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069]|^forged", re.M)


def annotated(**annotations):
    web = backend("web")
    web["metadata"]["annotations"] = annotations
    return web


@pytest.fixture
def node(make_cluster):
    made = make_cluster(1).start()[0]
    made.api.apply([annotated(spec=TEXT, block=BLOCK)])
    made.api.put("namespaces", "shop", {"description": re.sub("[\x1b\x7f]", "", TEXT)})
    return made


def test_commands_print_no_control_characters(node):
    for words, stdin in [
        ("describe backend web", None),
        ("describe namespace shop", None),
        ("get namespaces", None),
        ("get backends -o json", None),
        ("get backends -o yaml", None),
        ("export", None),
        ("diff -f -", documents(annotated(spec=TEXT + "\u20ac" * 100))),
        ("delete --dry-run -f -", documents(annotated())),
        ("apply -f -", documents(backend(TEXT))),
        ("apply -f -", documents(backend("web", **{TEXT: 1}))),
    ]:
        result = node.ctl(*words.split(), stdin=stdin)
        shown = result.stdout + result.stderr
        assert "[2J" in shown and not UNSAFE.search(shown), (words, shown)
    assert "J\u00f6rg \\u001B[2J" in node.ctl("describe", "backend", "web").stdout


def test_escaping_keeps_the_meaning_of_json_and_yaml(node):
    notes = {f"n{i}": "\u20ac\u202e\U0001f600" * 300 for i in range(12)}  # crosses the buffers of stdio
    notes.update(text=TEXT, block=BLOCK)
    node.api.apply([annotated(**notes)])
    shown = node.ctl("get", "backend", "web", "-o", "json").stdout
    assert json.loads(shown)["metadata"]["annotations"] == notes and not UNSAFE.search(shown)
    for words in ("get backends -o yaml", "export", "export -o json"):
        assert node.ctl("diff", "-f", "-", stdin=node.ctl(*words.split()).stdout).returncode == 0, words


@pytest.mark.scale
@pytest.mark.timing
def test_the_dashboard_shows_control_characters_as_escapes(node, tmp_path):
    page = subprocess.run(
        [*CHROMIUM, "--headless", "--no-sandbox", "--disable-gpu", "--no-first-run", "--disable-dev-shm-usage",
         "--disable-background-networking", f"--user-data-dir={tmp_path}/browser", "--virtual-time-budget=4000",
         "--dump-dom", f"{node.url}/#kind=backends&open=default/web"],
        capture_output=True, text=True, check=False, timeout=120).stdout
    assert "\\u202Egpj" in page and not re.search("[\x1b\x9b\u202e]", page)
