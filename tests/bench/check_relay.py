#!/usr/bin/python3
"""Checks that relay.c, the benchmark's floor, delivers whole responses in each of its modes."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

import load  # noqa: E402
import routers  # noqa: E402
import table  # noqa: E402
from tlsfiles import TlsFiles  # noqa: E402

REQUESTS = 3


def main():
    with tempfile.TemporaryDirectory() as folder:
        os.chmod(folder, 0o755)
        with table.Field(f"{folder}/field", (routers.Floor,), hosts=1, tls=TlsFiles(f"{folder}/tls")) as field:
            expected = Path(field.root, "1k").read_bytes() * REQUESTS
            for mode in routers.MODES:
                scheme = "http" if mode in ("plain", "tcp") else "https"
                url = f"{scheme}://127.0.0.1:{field.routers[0].ports[mode]}/1k"
                for connection in ("keep-alive", "close"):
                    received = subprocess.check_output(
                        ["curl", "-fsSk", "--http1.1", "--noproxy", "*", "-H", f"Host: {load.host(0)}",
                         "-H", f"Connection: {connection}", *[url] * REQUESTS], timeout=60)
                    assert received == expected, f"{mode}, {connection}: wrong response bodies"


if __name__ == "__main__":
    main()
