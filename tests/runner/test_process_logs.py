"""Which files of a sanitizer fail a test."""

import pytest

from support.process_logs import sanitizer_reports

INTERRUPTED = "==1465==Unable to get registers from thread 1455.\n"
CONFINED = "==1455==WARNING: TestPTrace() failed to fork (errno 1)\n"


@pytest.mark.parametrize("line", [INTERRUPTED, CONFINED])
def test_a_remark_of_the_leak_check_is_no_fault(tmp_path, line):
    (tmp_path / "san.1").write_text(line * 2)
    (tmp_path / "san.2").write_text(line + "==1455==ERROR: LeakSanitizer: detected memory leaks\n")
    assert sanitizer_reports(tmp_path) == [tmp_path / "san.2"]
