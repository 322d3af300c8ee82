"""The tests that no sample may omit: the release tests, and those that the docs cite.

A page cites `tests/x/test_y.py`, `tests/x/test_y.py::test_z`, or one case as `tests/x/test_y.py::test_z[case]`. Each cited function
runs with at least one case, so the seeds of a long search stay sampled. A release test runs with all of its cases.
"""

import re
from collections import defaultdict
from functools import cache
from pathlib import Path

PROJECT = Path(__file__).resolve().parents[1]
CITATION = re.compile(r"tests/[\w/]+/test_\w+\.py(?:::\w+)*(?:\[[^]\n]+\])?")
RELEASE_TEST = re.compile(r"/test_(\w*releases|released_\w+)\.py::")


@cache
def citations():
    pages = [*PROJECT.glob("*.md"), *PROJECT.glob("docs/**/*.md")]
    return frozenset(citation for page in pages for citation in CITATION.findall(page.read_text(encoding="utf-8")))


def _function_of(test_id):
    return test_id.partition("[")[0]


def _scopes_of(test_id):
    """The test's file, class and function."""
    parts = _function_of(test_id).split("::")
    return {"::".join(parts[: index + 1]) for index in range(len(parts))}


def additions(test_ids, kept, cited):
    """The ids that the sample `kept` lacks. A function without any case gets its first one."""
    added = {name for name in test_ids if name in cited or RELEASE_TEST.search(name)}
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
