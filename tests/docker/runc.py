#!/usr/bin/python3 -BS
"""runc for an engine whose cgroups are read-only: containers get no cgroup and no resource limits."""

import json
import os
import sys

if "--bundle" in sys.argv:
    path = os.path.join(sys.argv[sys.argv.index("--bundle") + 1], "config.json")
    with open(path) as file:
        config = json.load(file)
    for name in ("cgroupsPath", "resources"):
        config["linux"].pop(name, None)
    with open(path, "w") as file:
        json.dump(config, file)
os.execvpe("runc", ["runc", "--rootless=true", *sys.argv[1:]], {**os.environ, "PATH": "/usr/sbin:/usr/bin"})
