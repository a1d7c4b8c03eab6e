"""What applies to every pytest suite: the selection of tests, timeouts, and logs in the report of a failure."""

import faulthandler
import os
import signal
import sys
import threading

import pytest

pytest.register_assert_rewrite("support", "process")

from support import cpu_time, process_logs  # noqa: E402
from support.resume import Resume  # noqa: E402
from support.size import LONG, SCALE  # noqa: E402
from support.wait import SLOW  # noqa: E402

TIMEOUT = float(os.environ.get("SKEIN_TEST_TIMEOUT", (1200 if LONG else 150) * max(SLOW, 2)))
LOGS = pytest.StashKey()


def pytest_configure(config):
    config.pluginmanager.register(cpu_time)
    if "SKEIN_PASSED" in os.environ and "PYTEST_CURRENT_TEST" not in os.environ:  # not in a pytest that a test starts
        config.pluginmanager.register(Resume(os.environ["SKEIN_PASSED"]))


def pytest_collection_modifyitems(config, items):
    for marker, is_wanted in (("scale", SCALE), ("long", LONG), ("soak", config.option.markexpr == "soak")):
        if not is_wanted:
            config.hook.pytest_deselected(items=[item for item in items if item.get_closest_marker(marker)])
            items[:] = [item for item in items if not item.get_closest_marker(marker)]


def pytest_runtest_logstart():
    process_logs.forget_ended()


@pytest.hookimpl(hookwrapper=True)
def with_timeout(item):
    """Limits one phase of a test. The alarm repeats, because the cleanup of a hung test often hangs too."""

    def interrupt(*_):
        item.stash.setdefault(LOGS, process_logs.tails())  # before the cleanup removes them
        faulthandler.dump_traceback(sys.__stderr__)
        pytest.fail(f"timed out after {TIMEOUT:g} s")

    def abort():
        """Ends this pytest process, if no alarm could interrupt the test."""
        item.config.pluginmanager.getplugin("capturemanager").suspend_global_capture()
        print(f"\n{item.nodeid} timed out and cannot be interrupted\n{process_logs.tails()}",
              file=sys.__stderr__, flush=True)
        faulthandler.dump_traceback(sys.__stderr__)
        process_logs.kill_all()
        os._exit(os.EX_SOFTWARE)

    if threading.current_thread() is threading.main_thread():  # pytest-xdist does not promise it
        signal.signal(signal.SIGALRM, interrupt)
        signal.setitimer(signal.ITIMER_REAL, TIMEOUT, TIMEOUT / 10)
    watchdog = threading.Timer(1.5 * TIMEOUT + 2, abort)
    watchdog.start()
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        watchdog.cancel()


pytest_runtest_setup = pytest_runtest_call = pytest_runtest_teardown = with_timeout


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item):
    report = (yield).get_result()
    if report.failed and (logs := item.stash.get(LOGS, None) or process_logs.tails()):
        report.sections.append(("node logs", logs))
