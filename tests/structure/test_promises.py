"""promises.txt accounts for each sentence and table row of the pages that it names, and its tests exist."""

import functools
import re
from pathlib import Path

import pytest

TOP = Path(__file__).resolve().parents[2]
PAGES = ["docs/reference/failover.md", "docs/reference/guarantees.md"]
NO_PROMISE = {"advice", "limit", "text"}


def statements(text):
    """Returns the sentences and table rows, without headings, code blocks, link targets and bold marks."""
    text = re.sub(r"^```.*?^```|^#[^\n]*", "", text, flags=re.S | re.M)
    text = re.sub(r"^\|.*\n\| ---.*", "", text, flags=re.M)
    text = re.sub(r"(?<=^- )\*\*[\w ]{1,20}\.\*\* ", "", text, flags=re.M)  # a label, such as "Arguments."
    text = re.sub(r"\[([^]]*)\]\([^)]*\)", r"\1", text).replace("**", "")
    found = []
    for block in re.split(r"\n+(?:- |\d+\. |(?=\|))|\n\n", text):
        block = " ".join(block.split())
        found += [block] if block.startswith("|") else re.split(r"(?<=\.) (?=[A-Z`])", block)
    return [statement for statement in found if statement]


def entries(page):
    """Returns [quotation, tests, ...] for each line under the page's name."""
    section = Path(__file__).with_name("promises.txt").read_text().split(f"\n[{page}]\n")[1].split("\n[")[0]
    return [line.split(" | ") for line in section.splitlines() if line and not line.startswith("#")]


def mismatches(found, quotations):
    return ([f"matches {count} statements: {quotation}" for quotation in quotations
             if (count := sum(quotation in statement for statement in found)) != 1]
            + [f"has {count} entries: {statement}" for statement in found
               if (count := sum(quotation in statement for quotation in quotations)) != 1])


@functools.cache
def sources():
    return [*TOP.glob("tests/process/**/test_*.py"), *TOP.glob("tests/unit/**/test_*.c")]


def exists(test):
    file, _, name = test.partition(":")
    pattern = rf"^def {name}\(" if file.endswith(".py") else rf"cmocka_unit_test\w*\(\s*{name}\b"
    return bool(name) and any(re.search(pattern, path.read_text(), re.M) for path in sources() if path.name == file)


@pytest.mark.parametrize("page", PAGES)
def test_each_statement_has_one_entry(page):
    wrong = mismatches(statements((TOP / page).read_text()), [entry[0] for entry in entries(page)])
    assert not wrong, "update tests/structure/promises.txt:\n" + "\n".join(wrong)


@pytest.mark.parametrize("page", PAGES)
def test_the_named_tests_exist(page):
    assert [test for _, tests, *_ in entries(page) if tests not in NO_PROMISE
            for test in tests.split(" ") if not exists(test)] == []


def test_the_checks_notice_a_new_promise_and_a_missing_test():
    found = statements("# T\n\n- **Label.** It [moves](a.md). It\n  stays.\n\n| A | B |\n| --- | --- |\n| x | y |\n")
    assert found == ["It moves.", "It stays.", "| x | y |"]
    assert mismatches(found, ["It moves", "x", "gone"]) == ["matches 0 statements: gone", "has 0 entries: It stays."]
    assert exists("test_claim.c:talk_cut") and not exists("test_claim.c:settle") and not exists("test_vips.py:test_no")
