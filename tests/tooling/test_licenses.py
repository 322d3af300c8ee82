"""The rules of the license check. `make check` applies them to the installed libraries."""

import pytest

from tools.generate_licenses import closure, license_of, problems_of


@pytest.mark.parametrize(
    ("expression", "is_required", "problem"),
    [
        ("Apache-2.0 OR BSD-3-Clause", True, None),
        ("MPL-2.0 AND (Apache-2.0 OR MIT)", False, None),
        ("MPL-2.0 AND (Apache-2.0 OR MIT)", True, "must not be required"),
        ("GPL-3.0-only", False, "review it"),
        ("", False, "review it"),
    ],
)
def test_only_reviewed_licenses_pass_and_copyleft_needs_an_extra(expression, is_required, problem):
    found = problems_of("library", expression, is_required=is_required)

    assert [problem in text for text in found] == ([] if problem is None else [True])


def test_lgpl_library_of_earlier_releases_would_be_rejected():
    assert problems_of("crc32c", license_of("crc32c"), is_required=True)


def test_extras_and_indirect_dependencies_are_followed():
    assert closure(["odradek[console]", "pywin32; sys_platform == 'win32'"], {"console": ["jinja2"]}) == {"jinja2", "markupsafe"}
