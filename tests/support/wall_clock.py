"""Moves the wall clock of a node."""

import glob
import pathlib
import time


class Clock:
    """The wall clock of a node under libfaketime."""

    def __init__(self, folder: pathlib.Path) -> None:
        libraries = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
        assert libraries, "install libfaketime"
        self.path = folder / "clock"
        self.env = {"LD_PRELOAD": libraries[0], "FAKETIME_TIMESTAMP_FILE": str(self.path), "FAKETIME_NO_CACHE": "1",
                    "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
        self.move_to(time.time())

    def move_to(self, moment: float) -> None:
        self.path.with_name("next").write_text(f"{moment - time.time():+.3f}\n")
        self.path.with_name("next").replace(self.path)
