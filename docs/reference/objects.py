#!/usr/bin/python3
"""Prints objects.md from the schema, the table of refused fields and proto/fields.txt.

Fails if a supported field has no description, or if a description has no field.
"""

import configparser
import re
import sys
from pathlib import Path
from typing import NamedTuple

PROTO = Path(__file__).resolve().parents[2] / "proto"
SCALARS = {"string": "string", "bool": "boolean", "uint32": "integer", "uint64": "integer", "bytes": "base64",
           "double": "number", "Duration": "duration", "Time": "time", "Pair": "map of strings"}
INTRODUCTION = """# Object reference

<!-- Generated: docs/reference/objects.py > docs/reference/objects.md -->

An object has a `kind`, [`metadata`](#metadata), a `spec` and a `status` that the server computes.
[Manifests](manifests.md) describes the file formats and units.

| Kind | Spec | Status |
| --- | --- | --- |"""


class Field(NamedTuple):
    name: str
    type: str
    repeated: bool
    comment: str


def read_schema() -> tuple[dict[str, list[Field]], dict[str, list[str]]]:
    """Returns the fields of each message and the values of each enum, by qualified name."""
    messages: dict[str, list[Field]] = {}
    enums: dict[str, list[str]] = {}
    scope: list[str] = []
    comment = ""
    for line in map(str.strip, (PROTO / "objects.proto").read_text().splitlines()):
        if match := re.match(r"(?:message|enum) (\w+) \{", line):
            scope.append(match[1])
        elif line == "}":
            scope.pop()
        elif match := re.match(r"(optional|repeated) (?:skein\.)?(\S+) (\w+) =", line):
            name = re.sub(r"_(\w)", lambda letter: letter[1].upper(), match[3])
            field = Field(name, match[2], match[1] == "repeated", comment.strip().replace("*", r"\*"))
            messages.setdefault(".".join(scope), []).append(field)
        elif match := re.match(r"(\w+) = \d", line):
            enums.setdefault(".".join(scope), []).append(match[1])
        comment = comment + line[2:] if line.startswith("//") else ""
    return messages, enums


class Reference:
    """Collects one table per message."""

    def __init__(self) -> None:
        self.messages, self.enums = read_schema()
        rows = re.findall(r'\{"(\w+)", (?:NULL|"(\w+)"), "(\w+)"\}', (PROTO / "offered.c").read_text())
        self.refused = {".".join(filter(None, row)) for row in rows}
        parser = configparser.RawConfigParser(delimiters=(":",))
        parser.read(PROTO / "fields.txt")
        self.texts = {(message, name): text for message in parser for name, text in parser.items(message)}
        self.unused = set(self.texts)
        self.tables: dict[str, dict[str, str]] = {}

    def describe(self, message: str, field: Field) -> str:
        own, shared = (message, field.name.lower()), ("*", field.name.lower())
        self.unused -= {own, shared}
        text = self.texts.get(own) or (field.comment if field.comment.endswith(".") else self.texts.get(shared))
        return text or sys.exit(f"{message}.{field.name} has no description: write a sentence above it")

    def add(self, message: str, prefix: str = "") -> None:
        """Adds a message and those it contains. With a prefix, only the fields that apply accepts below it."""
        rows = self.tables.setdefault(message, {})
        for field in self.messages[message]:
            path = prefix + field.name
            if path in self.refused:
                continue
            values = self.enums.get(f"{message}.{field.type}") or self.enums.get(field.type)
            if values:
                shown = ", ".join(f"`{value}`" for value in values)
            elif field.type in SCALARS:
                shown = SCALARS[field.type]
            else:
                shown = link(field.type)
                self.add(field.type, path + ".")
            if field.repeated and field.type != "Pair":
                shown = f"list of {shown}"
            rows.setdefault(field.name, f"| `{field.name}` | {shown} | {self.describe(message, field)} |")


def link(message: str) -> str:
    return f"[{message}](#{message.lower()})"


def main() -> None:
    reference = Reference()
    reference.add("Metadata")
    print(INTRODUCTION)
    for kind in sorted(name for name, fields in reference.messages.items() if fields[0].type == "Metadata"):
        _, spec, status = reference.messages[kind]
        print(f"| {kind} | {link(spec.type)} | {link(status.type)} |")
        reference.add(spec.type, kind + ".")
        reference.add(status.type)
    if reference.unused:
        sys.exit(f"proto/fields.txt describes fields that do not exist: {sorted(reference.unused)}")
    for message, rows in reference.tables.items():
        print(f"\n## {message}\n\n| Field | Type | Description |\n| --- | --- | --- |", *rows.values(), sep="\n")


if __name__ == "__main__":
    main()
