"""Small and full sizes of tests. tests/run.sh --ci sets SKEIN_SCALE, and --long sets SKEIN_LONG."""

import os

LONG = bool(os.environ.get("SKEIN_LONG"))
SCALE = LONG or bool(os.environ.get("SKEIN_SCALE"))


def sized(small, full):
    """The full size with --ci and --long. The small one must still reach the code that the test examines."""
    return full if SCALE else small
