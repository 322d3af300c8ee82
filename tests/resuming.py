"""A pytest plugin that lets a long run continue where it has stopped. `make test-slow` enables it with `--resume FOLDER`.

The parts of a run are its test files. Each file whose tests have all passed is added to a record in the folder, and the next run omits it.
A record belongs to one state of the checkout, one tier and one seed. After any change the run starts from the beginning, so a complete
run always proves one version of the code. Delete the folder to repeat a run.
"""

import hashlib
import subprocess
from collections import Counter
from pathlib import Path

import pytest

from tests import sampling, tiers

# The key under which the main process passes the files to its workers. A restarted worker must collect the same tests as the others.
PASSED_FILES = "passed_files"


def pytest_addoption(parser):
    parser.addoption("--resume", metavar="FOLDER", type=Path, help="omit the files that have passed on this code, and record them here")


def pytest_configure(config):
    folder = config.getoption("resume")
    if folder is None:
        return
    if not tiers.has_whole_files(config):
        raise pytest.UsageError("--resume records whole files, so it cannot be combined with -k, -m or the name of a test")
    if hasattr(config, "workerinput"):
        config.pluginmanager.register(Omission(config.workerinput[PASSED_FILES]))
        return
    record = folder / f"{tiers.TIER}-{sampling.run_seed()}-{fingerprint_of(config.rootpath)}.txt"
    passed_files = record.read_text(encoding="utf-8").splitlines() if record.exists() else []
    config.pluginmanager.register(Omission(passed_files))
    config.pluginmanager.register(Progress(record, passed_files))


def fingerprint_of(checkout):
    """Identifies the commit together with its uncommitted changes and new files."""

    def git(*words):
        return subprocess.check_output(["git", *words], cwd=checkout)

    digest = hashlib.sha256(git("rev-parse", "HEAD^{tree}") + git("diff", "--binary", "HEAD"))
    for name in git("ls-files", "--others", "--exclude-standard", "-z").split(b"\0")[:-1]:
        digest.update(name + (checkout / name.decode()).read_bytes())
    return digest.hexdigest()[:16]


def file_of(test_id):
    return test_id.partition("::")[0]


class Omission:
    def __init__(self, passed_files):
        self._passed_files = frozenset(passed_files)

    def pytest_ignore_collect(self, collection_path, config):
        return collection_path.relative_to(config.rootpath).as_posix() in self._passed_files or None


class Progress:
    """Counts each file's tests down in the main process."""

    def __init__(self, record, passed_files):
        self._record = record
        self._earlier_files = passed_files
        self._unfinished_counts = Counter()
        self._failed_files = set()
        self._passed_count = len(passed_files)

    @pytest.hookimpl(optionalhook=True)
    def pytest_configure_node(self, node):
        node.workerinput[PASSED_FILES] = self._earlier_files

    @pytest.hookimpl(optionalhook=True)
    def pytest_xdist_node_collection_finished(self, ids):
        self._expect(ids)

    def pytest_collection_finish(self, session):
        self._expect(item.nodeid for item in session.items)

    def _expect(self, test_ids):
        """Every worker reports the same tests."""
        if not self._unfinished_counts:
            self._unfinished_counts.update(map(file_of, test_ids))

    def pytest_runtest_logreport(self, report):
        file = file_of(report.nodeid)
        if report.failed:
            self._failed_files.add(file)
        if report.when != "teardown":
            return
        self._unfinished_counts[file] -= 1
        if self._unfinished_counts[file] == 0 and file not in self._failed_files:
            self._passed_count += 1
            self._record.parent.mkdir(parents=True, exist_ok=True)
            with self._record.open("a", encoding="utf-8") as record:
                record.write(f"{file}\n")

    def pytest_sessionfinish(self, session):
        if session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and self._earlier_files:
            session.exitstatus = pytest.ExitCode.OK

    def pytest_terminal_summary(self, terminalreporter):
        total = len(self._earlier_files) + len(self._unfinished_counts)
        line = f"{self._passed_count} of {total} files have passed on this code, {len(self._earlier_files)} of them in earlier runs"
        if self._passed_count < total:
            line += "; the same command runs the others"
        terminalreporter.write_line(line)
