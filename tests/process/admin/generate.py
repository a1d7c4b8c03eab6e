"""Generates random objects from a node's OpenAPI document, which mirrors the protobuf descriptors.

The generator knows no validation rule. It sets each field or leaves it unset, and then repairs the
fields that a dry run rejects. A new field is therefore generated without a change here.
"""

import random
import re
from typing import Any

NUMBERS = [0, 1, 2, 50, 100, 256, 4096, 65535, 2**32 - 1]
DURATIONS = ["30s", "1m", "1h", "24d"]
REPAIRS = 40


class Generator:
    """hints maps a pattern for a field path ("Route.to.backend") to its values; the first match wins."""

    def __init__(self, api: Any, seed: int, hints: dict[str, list[Any]], texts: list[str]) -> None:
        self.api = api
        self.random = random.Random(seed)
        self.hints = hints
        self.texts = texts
        self.schemas = api.call("GET", "/openapi.json", expect=200).json()["components"]["schemas"]
        self.density = 0.5
        self.tried: set[str] = set()
        self.accepted: set[str] = set()
        self.unsupported: set[str] = set()

    def resolve(self, schema: Any) -> Any:
        return self.schemas[schema["$ref"].rpartition("/")[2]] if "$ref" in schema else schema

    def value(self, schema: Any, path: str) -> Any:
        schema = self.resolve(schema)
        self.tried.add(path)
        if schema["type"] == "array":
            return [self.value(schema["items"], path) for _ in range(self.random.randint(1, 2))]
        if "properties" in schema:
            return {name: self.value(field, f"{path}.{name}") for name, field in schema["properties"].items()
                    if self.wants(f"{path}.{name}")}
        return self.random.choice(self.choices(schema, path))

    def wants(self, path: str) -> bool:
        chance = self.density if path in self.accepted else 0.7
        return path not in self.unsupported and self.random.random() < chance

    def choices(self, schema: Any, path: str) -> list[Any]:
        if "enum" in schema:
            return list(schema["enum"])
        if schema["type"] == "boolean":
            return [True, False]
        if schema["type"] == "object":
            return [{}, {"tier": "gold"}]
        if re.search(r"[qQ]uota\.\w+$", path):
            return [2**32 - 1, 2**40]  # a small quota would refuse all later objects
        for pattern, values in self.hints.items():
            if re.search(f"(?:{pattern})$", path):
                return values
        if schema.get("format") == "skein-duration":
            return DURATIONS
        return NUMBERS if schema["type"] == "integer" or "pattern" in schema else self.texts

    def repair(self, item: Any, error: Any) -> None:
        """Removes the field that the error names, or generates it again."""
        steps = re.findall(r"\w+", error["path"].rpartition(": ")[2])
        if len(steps) > 2 and not error["message"].startswith("is not available") and self.random.random() < 0.2:
            steps.pop()  # perhaps no value fits, so repair the enclosing field
        parent, path = item, item["kind"]
        key: Any = "spec"
        schema = self.resolve(self.schemas[path]["properties"]["spec"])
        for step in steps[1:] if steps[:1] == ["spec"] else []:
            child = parent[key] if isinstance(parent, list) else parent.get(key)
            if child is None or (isinstance(child, list) and step.isdigit() and int(step) >= len(child)):
                return  # an earlier repair removed it
            if step.isdigit() and "items" in schema:
                parent, key, schema = child, int(step), self.resolve(schema["items"])
            elif step in schema.get("properties", {}):
                parent, key, schema, path = child, step, self.resolve(schema["properties"][step]), f"{path}.{step}"
        if error["message"].startswith("is not available"):
            self.unsupported.add(path)
        if parent is not item and (isinstance(parent, list) or key in parent) and self.random.random() < 0.5:
            del parent[key]
        else:
            parent[key] = self.value(schema, path)

    def record(self, value: Any, path: str) -> None:
        self.accepted.add(path)
        if isinstance(value, list):
            for element in value:
                self.record(element, path)
        elif isinstance(value, dict):
            for name, field in value.items():
                self.record(field, f"{path}.{name}")

    def generate(self, kind: str, metadata: dict[str, Any]) -> Any:
        """Returns an object that a dry run accepts, or None."""
        self.density = self.random.choice([0.2, 0.5, 0.8])
        item = {"kind": kind, "metadata": metadata, "spec": self.value(self.schemas[kind]["properties"]["spec"], kind)}
        for _ in range(REPAIRS):
            response = self.api.apply(item, "?dryRun=true", expect=(200, 422))
            if response.status == 200:
                self.record(item["spec"], kind)
                return item
            for error in reversed(response.json().get("errors") or [{"path": "", "message": ""}]):
                self.repair(item, error)
        return None

    def missed(self) -> list[str]:
        """The supported fields that no accepted object has set."""
        return sorted(path for path in self.tried - self.accepted
                      if not any(f"{path}.".startswith(f"{prefix}.") for prefix in self.unsupported))
