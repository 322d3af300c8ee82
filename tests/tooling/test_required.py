"""CI runs the release tests and the tests that `required_tests.toml` cites."""

import os

import pytest

from tests import required, tiers


def test_first_tier_gains_release_tests_cited_cases_and_one_case_of_each_cited_function():
    kept = {"a/test_seeds.py::test_search[2]"}
    cited = {"a/test_seeds.py::test_search", "a/test_seeds.py::test_one", "a/test_file.py", "a/test_stores.py::test_store[azure]"}
    gained = [
        "a/test_file.py::test_first",
        "a/test_file.py::test_second[1]",
        "a/test_seeds.py::test_one",
        "a/test_stores.py::test_store[azure]",
        "a/test_owners_releases.py::test_upgrade[1]",
        "a/test_owners_releases.py::test_upgrade[2]",
    ]
    omitted = ["a/test_seeds.py::test_search[1]", "a/test_seeds.py::test_one_more", "a/test_file.py::test_second[2]"]

    assert required.additions([*gained, *omitted, *kept], kept, cited) == set(gained)
    assert required.unmatched([*gained, *kept], cited) == []
    assert required.unmatched([*gained[2:], *kept], cited) == ["a/test_file.py"]


def test_only_the_last_release_is_opened_in_the_first_tier():
    name = "tests/system/interop/test_views_releases.py::test_rows"
    last = [f"{name}[{required.LAST_RELEASE[:7]}]", f"{name}[{required.LAST_RELEASE[:7]}-changelog]"]
    earlier = [f"{name}[d3b563c]", f"{name}[d3b563c-local state]", f"{name}[rocksdb-0b64167]"]

    assert required.additions([*earlier, *last], set(), set()) == set(last)


@pytest.mark.parametrize("folder", sorted(required.PROJECT.glob("tests/system/interop/releases/*/")), ids=lambda folder: folder.name)
def test_archives_have_a_test_that_counts_as_a_release_test(folder):
    test_file = folder.parents[1] / f"test_{folder.name}_releases.py"

    assert test_file.exists()
    assert required.RELEASE_TEST.search(f"{test_file}::")


def test_this_run_has_every_cited_test(request):
    """Only CI must collect them all. Another run checks that their files exist."""
    cited = required.citations()
    assert len(cited) > 100
    assert [citation for citation in cited if not (required.PROJECT / citation.partition("::")[0]).exists()] == []

    names_no_path = request.config.args_source is pytest.Config.ArgsSource.TESTPATHS
    is_whole_suite = names_no_path and tiers.has_whole_files(request.config) and tiers.TIER == tiers.CI
    if is_whole_suite and os.environ.get("CI") == "true":
        assert required.unmatched([item.nodeid for item in request.session.items], cited) == []
