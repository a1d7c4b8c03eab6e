"""Which files of a sanitizer fail a test."""

from support.process_logs import sanitizer_reports

INTERRUPTED = "==1465==Unable to get registers from thread 1455.\n"


def test_a_leak_check_that_a_kill_interrupts_is_no_fault(tmp_path):
    (tmp_path / "san.1").write_text(INTERRUPTED * 2)
    (tmp_path / "san.2").write_text(INTERRUPTED + "==1455==ERROR: LeakSanitizer: detected memory leaks\n")
    assert sanitizer_reports(tmp_path) == [tmp_path / "san.2"]
