"""Every reader refuses input that would make its parser recurse without end or take quadratic time."""

import pytest

from support.cluster import run_skeind, skeinctl
from support.size import sized

COUNT = 200000
NESTED = {"lists": "[" * COUNT, "value": "a: " + "[" * COUNT, "maps": "a: " + "{a: " * COUNT, "blocks": "- " * COUNT,
          "json": '{"a":' * COUNT, "second document": "node: {}\n---\n" + "[" * COUNT}


def tags(count, end="\n"):
    return "".join(f"%TAG !{number}! a{end}" for number in range(count)) + "---\na: 1"


def settings_error(folder, text, encoding="utf-8"):
    (folder / "skein.yaml").write_text(text, encoding)
    result = run_skeind("--config", folder / "skein.yaml", "--check")
    assert result.returncode > 0
    return result.stderr


@pytest.mark.parametrize("name", NESTED)
def test_deep_nesting(tmp_path, name):
    assert "nested more than 32 levels" in settings_error(tmp_path, NESTED[name])
    assert "nested more than 32 levels" in settings_error(tmp_path, NESTED[name][:COUNT], "utf-16")
    assert "nested too deeply" in skeinctl("validate", "-f", "-", stdin=NESTED[name]).stderr


def test_many_anchors_aliases_and_directives(tmp_path):
    aliases = "a0: &a0 {}\n" + "".join(f"a{level + 1}: &a{level + 1} {{{f'b: *a{level}, ' * 9000}}}\n"
                                       for level in range(3))
    for text in (tags(50000), "a: [" + "".join(f"&a{number} 1," for number in range(90000)) + "]", aliases):
        assert "more than 100 anchors" in settings_error(tmp_path, text)
    for end in ("\n", "\r", "\x85", "\u2028"):
        text = tags(sized(5000, 500000), end)
        assert "%TAG is not accepted" in skeinctl("validate", "-f", "-", stdin=text).stderr
