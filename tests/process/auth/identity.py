"""Reads the verified identity of a request from the access log."""

import pathlib
import uuid

from support.wait import until


def settings(log_format="json", **spec):
    return {"kind": "Settings", "metadata": {"name": "default"},
            "spec": {"accessLog": {"enabled": True, "format": log_format}, **spec}}


def captures(*names, **options):
    return {"request": [{"name": name, **options} for name in names]}


def logged(node, path):
    def find():
        lines = pathlib.Path(node.log_path).read_text(encoding="utf-8").split("\n")[:-1]
        return [line for line in lines if path in line]

    return until(find, f"{node.name} has logged {path}")[0]


def unique_path():
    return "/" + uuid.uuid4().hex
