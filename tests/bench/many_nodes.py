#!/usr/bin/python3
"""Measures a large cluster of real nodes in a private network namespace: idle cost, writes, a shared rate limit,
tier-wide queries, forwarding and key rotation. Needs root.

    tests/bench/many_nodes.py --nodes 100
    tests/bench/many_nodes.py --nodes 45 --old PATH/skeind rate_limit    # every third node runs another version
"""

import argparse
import os
import sys
import tempfile
import traceback

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

from support.large_cluster import CHECKS, large_cluster, measure_idle, wait_quiet  # noqa: E402
from support.netns import private_network  # noqa: E402


def main() -> None:
    parts = {part.__name__.split("_", 1)[1]: part for part in (measure_idle, *CHECKS)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nodes", type=int, default=100)
    parser.add_argument("--old", metavar="SKEIND")
    parser.add_argument("parts", nargs="*", default=list(parts), metavar="|".join(parts))
    options = parser.parse_args()
    if not set(options.parts) <= set(parts):
        parser.error(f"the parts are {', '.join(parts)}")
    failed = []
    with private_network(), tempfile.TemporaryDirectory(prefix="skein-many-") as folder:
        with large_cluster(folder, options.nodes, options.old) as cluster:
            for name in options.parts:
                wait_quiet(cluster)
                try:
                    parts[name](cluster, lambda line: print(line, flush=True))
                except AssertionError:  # starting the nodes again would take minutes
                    traceback.print_exc()
                    failed.append(name)
    sys.exit(f"failed: {', '.join(failed)}" if failed else 0)


if __name__ == "__main__":
    main()
