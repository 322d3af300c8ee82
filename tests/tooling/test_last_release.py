"""The examples of the last release's manual run with today's code (see `tools/check_release.py`)."""

import subprocess
import sys

import pytest

from tools.check_release import LAST_RELEASE, PROJECT, broken_examples, example_tests

HAS_RELEASE = subprocess.run(["git", "cat-file", "-e", LAST_RELEASE], cwd=PROJECT, capture_output=True, check=False).returncode == 0
TESTS = [test for test in example_tests(LAST_RELEASE) if not test.startswith(broken_examples())] if HAS_RELEASE else []
# Each part has the files whose names start with these letters.
PARTS = ("abc", "d", "efghijkl", "mnopqr", "s", "tuvwxyz")

pytestmark = pytest.mark.skipif(not HAS_RELEASE, reason="the checkout lacks the commit of the release")


def test_every_example_of_the_last_release_still_has_its_test():
    def exists(test):
        file, _, function = test.partition("::")
        return (PROJECT / file).exists() and f"def {function}(" in (PROJECT / file).read_text(encoding="utf-8")

    assert TESTS
    assert [test for test in TESTS if not exists(test)] == []


@pytest.mark.slow
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("letters", PARTS)
def test_examples_of_the_last_release_run(letters):
    prefixes = tuple(f"tests/docs/test_{letter}" for letter in letters)
    selected = [test for test in TESTS if test.startswith(prefixes)]

    subprocess.run([sys.executable, "-m", "tools.check_release", LAST_RELEASE, *selected], cwd=PROJECT, check=True)
