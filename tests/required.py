"""The tests that CI runs however slow they are: the release tests, and those that `required_tests.toml` cites for the manual's claims.

A citation is `tests/x/test_y.py`, `tests/x/test_y.py::test_z`, or one case as `tests/x/test_y.py::test_z[case]`. Each cited function
runs with at least one case, so the seeds of a long search stay in the slow tier. A release test runs with all of its cases, except that
those with the data of a release before the last one are in the slow tier. Otherwise every release would make CI longer.
"""

import re
import tomllib
from collections import defaultdict
from pathlib import Path

from tools.check_release import LAST_RELEASE

PROJECT = Path(__file__).resolve().parents[1]
_LISTED = tomllib.loads(Path(__file__).with_name("required_tests.toml").read_text(encoding="utf-8"))
TESTS_BY_GUARANTEE = _LISTED["guarantees"]
TESTS_BY_PAGE = _LISTED["pages"]
RELEASE_TEST = re.compile(r"/test_(\w*releases|released_\w+)\.py::")
# An archive is named after the first seven digits of its commit.
ARCHIVE_CASE = re.compile(r"/interop/test_\w*releases\.py::\w+\[(?:.*-)?([0-9a-f]{7})[-\]]")


def is_of_earlier_release(test_id):
    archive = ARCHIVE_CASE.search(test_id)
    return archive is not None and not LAST_RELEASE.startswith(archive[1])


def citations():
    return frozenset(test for tests in [*TESTS_BY_GUARANTEE.values(), *TESTS_BY_PAGE.values()] for test in tests)


def _function_of(test_id):
    return test_id.partition("[")[0]


def _scopes_of(test_id):
    """The test's file, class and function."""
    parts = _function_of(test_id).split("::")
    return {"::".join(parts[: index + 1]) for index in range(len(parts))}


def additions(test_ids, kept, cited):
    """The ids that the selection `kept` lacks. A function without any case gets its first one."""
    added = {name for name in test_ids if name in cited or (RELEASE_TEST.search(name) and not is_of_earlier_release(name))}
    cases_by_function = defaultdict(list)
    for name in test_ids:
        cases_by_function[_function_of(name)].append(name)
    for function, cases in cases_by_function.items():
        if _scopes_of(function) & cited and kept.isdisjoint(cases) and added.isdisjoint(cases):
            added.add(cases[0])
    return added - kept


def unmatched(test_ids, cited):
    """The citations that name none of these tests."""
    return sorted(cited.difference(test_ids, *map(_scopes_of, test_ids)))
