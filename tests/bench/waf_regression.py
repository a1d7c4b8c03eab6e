#!/usr/bin/python3
"""Replays the Core Rule Set's regression tests through skeind with skein-waf, and through nginx with ModSecurity.

Both use Debian's rules. It compares the verdict and the matched rules, and ignores what the tests expect.
The exit code is 1 if both evaluated the rules for a request and disagree.
"""

import argparse
import base64
import collections
import contextlib
import json
import os
import re
import socket
import sys
import tempfile
import urllib.parse
from pathlib import Path

import yaml

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))

from support.origin import Nginx  # noqa: E402
from support.waf_program import ModSecurityNginx, protected_node  # noqa: E402

FORM = "application/x-www-form-urlencoded"


def render(given):
    """The bytes of a stage's input, with the defaults of the suite's own runner."""
    if "encoded_request" in given:
        return base64.b64decode(given["encoded_request"])
    if "raw_request" in given:
        return given["raw_request"].replace("\\r\\n", "\r\n").encode()
    headers, data = dict(given.get("headers") or {}), given.get("data") or ""
    data = "\r\n".join(data) if isinstance(data, list) else str(data)
    if data and not given.get("stop_magic") and given.get("autocomplete_headers", True):
        named = {name.lower(): str(value) for name, value in headers.items()}
        if "content-type" not in named:
            headers["Content-Type"] = named["content-type"] = FORM
        if named["content-type"] == FORM and urllib.parse.unquote(data) == data:
            data = urllib.parse.urlencode(urllib.parse.parse_qsl(data)) or data
        if named["content-type"].startswith("multipart/"):
            data = re.sub(r"\r?\n", "\r\n", data)
        if "content-length" not in named:
            headers["Content-Length"] = len(data.encode())
    lines = [f"{given.get('method', 'GET')} {given.get('uri', '/')} {given.get('version', 'HTTP/1.1')}",
             *(f"{name}: {value}" for name, value in headers.items())]
    return "\r\n".join([*lines, "", data]).encode()


def requests(suite):
    for path in sorted(Path(suite).rglob("*.y*ml")):
        content = yaml.load(path.read_text(), Loader=yaml.CSafeLoader) or {}
        for number, test in enumerate(content.get("tests") or [], 1):
            for stage in test["stages"]:
                yield f"{path.stem}-{number}", render(stage.get("stage", stage)["input"])


def send(port, data):
    """Returns the status, or 0 if there was no response."""
    with socket.create_connection(("127.0.0.1", port), timeout=3) as sock, contextlib.suppress(OSError):
        sock.sendall(data)
        if status := re.match(rb"HTTP/1.\d (\d+)", sock.recv(65536)):
            return int(status[1])
    return 0


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("suite", help="tests/regression/tests in a clone of the Core Rule Set")
    parser.add_argument("--level", type=int, default=1)
    parser.add_argument("--every", type=int, default=1, help="take only every Nth request")
    args = parser.parse_args()
    counts = collections.Counter()
    with contextlib.ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory())
        origin = stack.enter_context(contextlib.closing(Nginx(folder, "origin")))
        nginx = stack.enter_context(ModSecurityNginx(folder, origin.address, args.level))
        chosen = list(requests(args.suite))[::args.every]
        hosts = {host.decode().lower() for _, data in chosen for host in re.findall(rb"(?im)^host: *([\w.]+)", data)}
        node, waf = stack.enter_context(protected_node(folder, origin.address, args.level, sorted(hosts)))
        log = stack.enter_context(open(waf.log_file))
        for name, data in chosen:
            statuses = send(node.http_port, data), send(nginx.port, data)
            ours, theirs = {json.loads(line).get("rule") for line in log.readlines()} - {None}, nginx.new_rules()
            # The origin responds with 200 or 405. A status of 400 without a rule comes from an HTTP parser.
            verdicts = ["pass" if status in (200, 405) else status for status in statuses]
            if (verdicts[0], ours) == (verdicts[1], theirs):
                counts[f"same: {verdicts[0]}"] += 1
                continue
            refused = [side for side, verdict, rules in zip(("skeind", "nginx"), verdicts, (ours, theirs))
                       if verdict != "pass" and not rules]
            kind = f"refused before the rules by {' and '.join(refused)}" if refused else "different"
            if not refused and not re.search(rb"(?im)^host:", data):
                kind = "without Host, for which skeind uses its own address"
            if not refused and ours > theirs and not re.search(rb"(?im)^content-type:", data) \
                    and data.partition(b"\r\n\r\n")[2]:
                kind = "a body without Content-Type, which only skein-waf parses"
            counts[kind] += 1
            print(f"{name}: {kind}: Skein {statuses[0]} {sorted(ours)}, nginx {statuses[1]} {sorted(theirs)}")
    print(*(f"{count:6} {kind}" for kind, count in sorted(counts.items())), sep="\n")
    return 1 if counts["different"] or not counts["same: 403"] else 0


if __name__ == "__main__":
    sys.exit(main())
