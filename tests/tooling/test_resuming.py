"""`make test-slow` continues where it has stopped, on the same code only."""

import os
import subprocess
import sys

import pytest

TEST_FILE = """
import os

import pytest


@pytest.mark.parametrize("case", [1, 2])
def test_case(case):
    with open(os.environ["RAN"], "a") as ran:
        print("{name}", file=ran)
    assert os.environ["FAILING"] != f"{name}{{case}}"
"""


@pytest.fixture
def checkout(tmp_path):
    folder = tmp_path / "checkout"
    folder.mkdir()
    for name in "ab":
        (folder / f"test_{name}.py").write_text(TEST_FILE.format(name=name))
    (folder / ".gitignore").write_text("__pycache__\n.hypothesis\n.pytest_cache\n")
    git = ["git", "-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"]
    for words in (["init", "--quiet"], ["add", "."], ["commit", "--quiet", "--message", "tests"]):
        subprocess.run([*git, *words], cwd=folder, check=True)
    return folder


@pytest.fixture
def run(checkout, tmp_path, pytestconfig):
    def run_pytest(*options, failing=""):
        """Returns the exit code, and the files whose tests ran."""
        ran = tmp_path / "ran"
        ran.write_text("")
        environment = os.environ | {"RAN": str(ran), "FAILING": failing, "PYTHONPATH": str(pytestconfig.rootpath)}
        command = [sys.executable, "-m", "pytest", "-p", "tests.resuming", f"--resume={tmp_path / 'passed'}", *options]
        done = subprocess.run(command, cwd=checkout, env=environment)
        return done.returncode, set(ran.read_text().split())

    return run_pytest


@pytest.mark.parametrize("options", [[], ["-n", "1"]], ids=["one process", "workers"])
def test_only_the_files_that_have_not_passed_run_again(run, options):
    assert run(*options, failing="b1") == (1, {"a", "b"})
    assert run(*options) == (0, {"b"})
    assert run(*options) == (0, set())


@pytest.mark.parametrize("changed", ["test_a.py", "new.py"])
def test_run_starts_from_the_beginning_after_a_change(run, checkout, changed):
    assert run() == (0, {"a", "b"})

    with (checkout / changed).open("a") as file:
        file.write("\n# changed\n")

    assert run() == (0, {"a", "b"})


def test_part_of_a_file_is_never_recorded_as_the_whole(run):
    assert run("-k", "1") == (pytest.ExitCode.USAGE_ERROR, set())
