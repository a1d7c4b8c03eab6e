"""Reads quick.ini, which selects the process tests of the default mode."""

import configparser
from pathlib import Path


def features() -> dict[str, list[str]]:
    """The files and tests of each feature, relative to tests/process."""
    parser = configparser.ConfigParser(allow_no_value=True, delimiters=("=",))
    parser.optionxform = str  # type: ignore[assignment, method-assign]
    parser.read_string(Path(__file__).with_suffix(".ini").read_text())
    return {feature: list(parser[feature]) for feature in parser.sections()}


def tests() -> list[str]:
    """Arguments for pytest, which then imports no other test file. The tests of one file are adjacent."""
    names = [name for names in features().values() for name in names]
    return [f"tests/process/{name}" for name in sorted(names, key=lambda name: name.partition("::")[0])]
