"""Divides the tests into two fixed tiers, and selects those that ODRADEK_TIER names. The Makefile sets that variable.

- `ci`, or unset: the first tier, which CI runs for every commit.
- `slow`: the second tier, which is every other test.
- `all`: both tiers.
- `quick`: the part of the first tier that `quick_selection.txt` lists. Other files are not even imported.

A test is in the second tier if it has the mark `slow`, if `slow_tests.txt` lists it, or if it opens the data of a release before the last.
The mark `always`, the quick selection and `required.py` keep a test in the first. A file or a test that the command line names always runs.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import pytest

from tests import required

SLOW_MARK: Final = "slow"
ALWAYS_MARK: Final = "always"
TIER_VARIABLE: Final = "ODRADEK_TIER"
QUICK: Final = "quick"
CI: Final = "ci"
SLOW: Final = "slow"
ALL: Final = "all"
TIERS: Final = (QUICK, CI, SLOW, ALL)
TIER: Final = os.environ.get(TIER_VARIABLE) or CI
HAS_SLOW_TESTS: Final = TIER in (SLOW, ALL)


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
SLOW_SELECTION: Final = Selection(entries_of("slow_tests.txt"))


def configure(config: pytest.Config) -> None:
    if TIER not in TIERS:
        raise pytest.UsageError(f"there is no tier {TIER!r}; {TIER_VARIABLE} and the Makefile's TIER take one of {', '.join(TIERS)}")
    config.addinivalue_line("markers", f"{SLOW_MARK}: a test of the second tier, which `make test-slow` runs")
    config.addinivalue_line("markers", f"{ALWAYS_MARK}: a kill test or a release test, which CI runs however slow it is")


def has_whole_files(config: pytest.Config) -> bool:
    """Whether the command line selects no tests by name, keyword or mark."""
    return not config.getoption("keyword") and not config.getoption("markexpr") and not any("::" in word for word in config.args)


def omits_tests(config: pytest.Config) -> bool:
    names_files = any(word.endswith(".py") for word in config.args)
    return TIER != ALL and has_whole_files(config) and not names_files


def is_ignored(config: pytest.Config, path: Path) -> bool:
    return TIER == QUICK and not QUICK_SELECTION.reaches(path.relative_to(config.rootpath).as_posix() + ("/" if path.is_dir() else ""))


def deselect_other_tiers(config: pytest.Config, items: list[pytest.Item]) -> None:
    if not omits_tests(config):
        return
    kept = tests_of(TIER, items)
    config.hook.pytest_deselected(items=[item for item in items if item.nodeid not in kept])
    items[:] = [item for item in items if item.nodeid in kept]


def tests_of(tier: str, items: Sequence[pytest.Item]) -> set[str]:
    """The ids of the tests in the tier `quick`, `ci` or `slow`. A test's tier depends only on the tests of its own function."""
    test_ids = [item.nodeid for item in items]
    quick = set(filter(QUICK_SELECTION.has, test_ids))
    if tier == QUICK:
        return quick
    first_tier = quick | {item.nodeid for item in items if not _is_slow(item)}
    first_tier |= required.additions(test_ids, first_tier, required.citations())
    return first_tier if tier == CI else set(test_ids) - first_tier


def _is_slow(item: pytest.Item) -> bool:
    if required.is_of_earlier_release(item.nodeid):
        return True
    if item.get_closest_marker(ALWAYS_MARK):
        return False
    return item.get_closest_marker(SLOW_MARK) is not None or SLOW_SELECTION.has(item.nodeid)


def summary(config: pytest.Config) -> str:
    """What the run omitted, and how to run it."""
    if TIER == CI:
        return "omitted: the slow tier, which `make test-slow` runs"
    if TIER == SLOW:
        return "omitted: CI's tier, which `make test TIER=ci` runs"
    ignored = [is_ignored(config, path) for path in Path(__file__).parent.rglob("test_*.py")]
    return (
        f"omitted: the compiled build, mypy, the check of generated files, and {sum(ignored)} of {len(ignored)} test files: slow tests,\n"
        "  kill and upgrade tests, and those that need Java, Go, Node.js, a database or a browser.\n"
        "  `make test TIER=ci` runs what CI runs, and `make test-slow` the rest."
    )
