"""A pytest plugin that records the CPU time of each test file. With more workers than cores, elapsed times mostly show the wait for a core.

The time includes fixtures and child processes, but not collection. A child counts when its parent has waited for it, so a server that
several files share counts for the file that stops it, and an orphaned process does not count.
"""

import os
from collections import Counter
from pathlib import Path

import pytest

SHOWN_FILES_MAX = 30


def used_cpu_s():
    times = os.times()
    return times.user + times.system + times.children_user + times.children_system


def pytest_configure(config):
    if report_path := config.getoption("xmlpath"):
        config.pluginmanager.register(CpuTimes(Path(report_path).with_name("cpu_times.txt")))


class CpuTimes:
    """A worker attaches each test's time to its last report, and the main process adds them up."""

    def __init__(self, path):
        self._path = path
        self._before_test_s = 0.0
        self._seconds_by_file = Counter()

    def pytest_runtest_logstart(self):
        self._before_test_s = used_cpu_s()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self):
        report = yield
        if report.when == "teardown":
            report.cpu_s = used_cpu_s() - self._before_test_s
        return report

    def pytest_runtest_logreport(self, report):
        self._seconds_by_file[report.nodeid.partition("::")[0]] += getattr(report, "cpu_s", 0.0)

    def pytest_terminal_summary(self, terminalreporter, config):
        if hasattr(config, "workerinput"):
            return
        lines = [f"{seconds:8.2f} {file}\n" for file, seconds in self._seconds_by_file.most_common()]
        self._path.parent.mkdir(parents=True, exist_ok=True)
        self._path.write_text("".join(lines), encoding="utf-8")
        terminalreporter.section(f"{self._seconds_by_file.total():.0f} CPU seconds; {self._path} lists every file")
        terminalreporter.write("".join(lines[:SHOWN_FILES_MAX]))
