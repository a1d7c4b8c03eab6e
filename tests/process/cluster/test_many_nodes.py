"""A cluster of 100 real nodes. tests/sim/tier runs the same code for calls and rate limits on 200 simulated nodes."""

from collections.abc import Callable
from pathlib import Path

import pytest

from support.large_cluster import CHECKS, large_cluster, wait_quiet
from support.netns import private_network


@pytest.mark.long
@pytest.mark.timing
@pytest.mark.alone
def test_a_hundred_nodes_share_limits_and_respond_to_queries(tmp_path: Path, show: Callable[[str], None]) -> None:
    with private_network(), large_cluster(str(tmp_path), 100) as cluster:
        for check in CHECKS:
            wait_quiet(cluster)
            check(cluster, show)
