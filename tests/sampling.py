"""Selects the tests of a run from ODRADEK_SAMPLE, which the Makefile sets, and seeds them.

- `quick`: the tests in `quick_selection.txt`. Other files are not even imported.
- `fixed`, or unset: a fixed seed, and the slow tests of the commit's date, or of the date in ODRADEK_ROTATION. CI runs this.
- `fresh`: another sample, with a fresh seed. Any other word is used as that seed.
- `all`: every test, with a fresh seed.

A sample has one in so many of a file's tests with the mark `sampled`. With `sampled_files` it has one in so many files, for tests that
share an expensive start and for `slow_files.txt`. Any five consecutive dates run every test. The commits of one day have
the same sample, so a fix is checked by the tests that found the fault.
The mark `always`, the quick selection and `required.py` override this, as does naming a file or a test.

ODRADEK_SEED overrides the seed. A test's input depends only on that seed and on the test's id.
"""

from __future__ import annotations

import hashlib
import os
import random
import subprocess
from collections import Counter
from collections.abc import Sequence
from datetime import UTC, date, datetime
from pathlib import Path
from typing import Final

import pytest

from tests import required

MARK: Final = "sampled"
FILES_MARK: Final = "sampled_files"
ALWAYS_MARK: Final = "always"
SAMPLE_VARIABLE: Final = "ODRADEK_SAMPLE"
SEED_VARIABLE: Final = "ODRADEK_SEED"
ROTATION_VARIABLE: Final = "ODRADEK_ROTATION"
ONE_IN_MAX: Final = 5
SLOW_FILES_ONE_IN: Final = 4
QUICK: Final = "quick"
FIXED: Final = "fixed"
FRESH: Final = "fresh"
ALL: Final = "all"
SAMPLE: Final = os.environ.get(SAMPLE_VARIABLE) or FIXED


def entries_of(name: str) -> list[str]:
    lines = Path(__file__).with_name(name).read_text(encoding="utf-8").splitlines()
    return [line.strip() for line in lines if line.strip() and not line.startswith("#")]


class Selection:
    """Prefixes of test ids. An entry that starts with `!` excludes its tests."""

    def __init__(self, entries: Sequence[str]) -> None:
        self.included = tuple(entry for entry in entries if not entry.startswith("!"))
        self.excluded = tuple(entry[1:] for entry in entries if entry.startswith("!"))

    def has(self, test_id: str) -> bool:
        return test_id.startswith(self.included) and not test_id.startswith(self.excluded)

    def reaches(self, path: str) -> bool:
        """Whether a file, or a folder with its final slash, can hold selected tests."""
        return self.has(path) or any(entry.startswith(path) for entry in self.included)


QUICK_SELECTION: Final = Selection(entries_of("quick_selection.txt"))
SLOW_FILES: Final = frozenset(entries_of("slow_files.txt"))


def configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", f"{MARK}(one_in): a sample has one in so many of these tests of a file")
    config.addinivalue_line("markers", f"{FILES_MARK}(one_in): a sample has these tests of one file in so many")
    config.addinivalue_line("markers", f"{ALWAYS_MARK}: a kill test or a release test, which every sample has")
    # The workers inherit the variable.
    os.environ.setdefault(SEED_VARIABLE, {QUICK: FIXED, FRESH: fresh_seed(), ALL: fresh_seed()}.get(SAMPLE, SAMPLE))
    if ROTATION_VARIABLE not in os.environ:
        os.environ[ROTATION_VARIABLE] = rotation_of(run_seed(), config.rootpath)


def rotation_of(seed: str, checkout: Path) -> str:
    """The word that selects the slow tests. With the fixed seed it is the commit's date in UTC, or today outside a repository."""
    if seed != FIXED:
        return seed
    try:
        committed_s = subprocess.check_output(["git", "log", "-1", "--format=%ct"], cwd=checkout, stderr=subprocess.DEVNULL)
    except (OSError, subprocess.CalledProcessError):
        return datetime.now(UTC).date().isoformat()
    return datetime.fromtimestamp(int(committed_s), UTC).date().isoformat()


def turn_of(rotation: str) -> int:
    """Consecutive dates have consecutive turns. Any other word has an arbitrary one."""
    try:
        return date.fromisoformat(rotation).toordinal()
    except ValueError:
        return _hash_of(rotation)


def _hash_of(text: str) -> int:
    return int.from_bytes(hashlib.sha256(text.encode()).digest())


def fresh_seed() -> str:
    return os.urandom(4).hex()


def run_seed() -> str:
    """The seed of this run. Outside pytest, it is a fresh one."""
    return os.environ.get(SEED_VARIABLE) or fresh_seed()


def random_seed() -> int:
    """A 31-bit seed for the running test."""
    return random.Random(f"{run_seed()} {os.environ.get('PYTEST_CURRENT_TEST', '')}").getrandbits(31)


def has_whole_files(config: pytest.Config) -> bool:
    """Whether the command line selects no tests by name, keyword or mark."""
    return not config.getoption("keyword") and not config.getoption("markexpr") and not any("::" in word for word in config.args)


def is_sampled(config: pytest.Config) -> bool:
    return has_whole_files(config) and SAMPLE != ALL and not any(word.endswith(".py") for word in config.args)


def is_ignored(config: pytest.Config, path: Path) -> bool:
    return SAMPLE == QUICK and not QUICK_SELECTION.reaches(path.relative_to(config.rootpath).as_posix() + ("/" if path.is_dir() else ""))


def sample(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Remove the tests that this run omits from `items`."""
    if not is_sampled(config):
        return
    kept = selected(items, None if SAMPLE == QUICK else os.environ[ROTATION_VARIABLE])
    if SAMPLE != QUICK:
        kept |= required.additions([item.nodeid for item in items], kept, required.citations())
    config.hook.pytest_deselected(items=[item for item in items if item.nodeid not in kept])
    items[:] = [item for item in items if item.nodeid in kept]


def selected(items: Sequence[pytest.Item], rotation: str | None) -> set[str]:
    """The ids of the quick selection, and with a rotation those of its sample too."""
    quick = {item.nodeid for item in items if QUICK_SELECTION.has(item.nodeid)}
    if rotation is None:
        return quick
    always = {item.nodeid for item in items if item.get_closest_marker(ALWAYS_MARK) and not required.is_of_earlier_release(item.nodeid)}
    return quick | always | _drawn([item for item in items if item.nodeid not in always], turn_of(rotation))


def _drawn(items: Sequence[pytest.Item], turn: int) -> set[str]:
    """A test's turns depend only on its name, so a new test displaces no other. The cases of one function take turns in their order."""
    drawn = set()
    case_counts: Counter[str] = Counter()
    for item in items:
        # The path is relative, so that the sample does not depend on where the checkout is.
        path = item.nodeid.partition("::")[0]
        function = item.nodeid.partition("[")[0]
        case_index = case_counts[function]
        case_counts[function] += 1
        file_one_in = _one_in(item, FILES_MARK, SLOW_FILES_ONE_IN if path in SLOW_FILES else 1)
        # The chances of both draws multiply.
        test_one_in = min(_one_in(item, MARK, 1), ONE_IN_MAX // file_one_in)
        has_file = (_hash_of(path) + turn) % file_one_in == 0
        # A file's tests advance by one turn each time that the file runs.
        has_test = (_hash_of(function) + case_index + turn // file_one_in) % test_one_in == 0
        if has_file and has_test:
            drawn.add(item.nodeid)
    return drawn


def _one_in(item: pytest.Item, mark_name: str, default: int) -> int:
    mark = item.get_closest_marker(mark_name)
    one_in = default if mark is None else mark.kwargs["one_in"]
    if one_in > ONE_IN_MAX:
        raise pytest.UsageError(f"{item.nodeid}: a test must run at least once in {ONE_IN_MAX} samples; lower its one_in={one_in}")
    return one_in


def summary(config: pytest.Config) -> str:
    """What the run omitted, and how to run it."""
    if SAMPLE != QUICK:
        command = f"{ROTATION_VARIABLE}={os.environ[ROTATION_VARIABLE]} make test SAMPLE={run_seed()}"
        return f"omitted: part of the slow tests; `{command}` repeats this sample, and SAMPLE=all runs them"
    ignored = [is_ignored(config, path) for path in Path(__file__).parent.rglob("test_*.py")]
    return (
        f"omitted: the compiled build, mypy, the check of generated files, and {sum(ignored)} of {len(ignored)} test files: slow tests,\n"
        "  kill and upgrade tests, and those that need Java, Go, Node.js, a database or a browser.\n"
        "  `make test SAMPLE=fixed` runs them as CI does, with a sample of the slow tests; SAMPLE=all runs every test."
    )
