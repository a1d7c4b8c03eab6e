"""The repository obeys every rule of rules.py."""

import os
import re
import sys

import pytest

sys.path.insert(0, os.path.dirname(__file__))
import rules  # noqa: E402

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
TREE = rules.load(ROOT)


@pytest.mark.parametrize("rule", rules.RULES, ids=lambda rule: rule.__name__[5:])
def test_rule(rule):
    bad = rule(TREE)
    assert not bad, f"{rule.__doc__}\n" + "\n".join(bad)


def test_there_is_something_to_check():
    assert len(rules.sources(TREE)) > 20


def test_each_option_of_the_cli_has_its_own_bit():
    with open(os.path.join(ROOT, "admin/cli/args.h"), encoding="ascii") as header:
        bits = [int(bit) for bit in re.findall(r"OPTION_BIT\((\d+)\)", header.read())]
    assert len(bits) == len(set(bits)) > 50 and max(bits) < 128
