"""Runs the examples of a release's manual with today's code, and compares the exit codes of their commands.

    python -m tools.check_release COMMIT                               both
    python -m tools.check_release COMMIT PREFIX ...                    only these examples
    python -m tools.check_release COMMIT --exit-codes [COMMAND ...]    only the exit codes, of all commands or of these

The tests in `tests/docs` read their examples from the pages. Here they run in a copy of this checkout that has the release's pages, so
only the examples are old, and no private module needs to keep its path. The release's own `tests/docs` gives the names of the tests to run.
Deleting or renaming one therefore fails the check. A prefix such as `tests/docs/test_client` selects tests.
`release_differences.toml` lists the deliberate breaks, each with its reason.
"""

from __future__ import annotations

import argparse
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from tools.exit_codes.clusters import KINDS
from tools.exit_codes.comparison import Difference, differences, lines_of_source
from tools.exit_codes.lines import Line

PROJECT: Final = Path(__file__).resolve().parents[1]
LAST_RELEASE: Final = "42a573fd7"
DIFFERENCES: Final = Path(__file__).with_name("release_differences.toml")
MANUAL: Final = ("README.md", "docs", "examples")
# Prefixes of the tests in `tests/docs` that run no example. They compare the pages with the source tree, or build it.
NOT_EXAMPLES: Final = tuple(
    f"tests/docs/test_{prefix}"
    for prefix in (
        "connectors_page.py::test_each_connector_has_",
        "connectors_page.py::test_page_",
        "coordination_pages.py::test_files_",
        "coordination_pages.py::test_page_explains_",
        "coordinator_errors.py",
        "documents.py",
        "first_run.py::test_make_run_",
        "guarantees_page.py",
        "messages_page.py",
        "mirror_page.py::test_the_file_of_the_page_",
        "quoted_commands.py",
        "rest_page.py::test_every_setting_",
        "settings_page.py",
        "site.py",
        "sql_page.py::test_the_page_has_",
        "streams_operations_page.py",
    )
)


def _unpack(commit: str, paths: Sequence[str], folder: Path) -> None:
    archive = subprocess.check_output(["git", "archive", commit, *paths], cwd=PROJECT)
    subprocess.run(["tar", "-x", "-C", str(folder)], input=archive, check=True)


def unpack_source(commit: str, folder: Path) -> Path:
    """Returns the release's own `src`. Raises CalledProcessError."""
    _unpack(commit, ["src"], folder)
    return folder / "src"


def copy_checkout_with_manual(commit: str, folder: Path) -> None:
    """Copy today's files, and overwrite the manual with the release's. Raises CalledProcessError."""
    names = subprocess.check_output(
        ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", ":!src"], cwd=PROJECT, text=True
    )
    for name in names.split("\0"):
        if (PROJECT / name).is_file():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(PROJECT / name, folder / name)
    (folder / "src").symlink_to(PROJECT / "src")
    _unpack(commit, MANUAL, folder)


def example_tests(commit: str) -> list[str]:
    """The ids of the test functions that ran the release's examples. Raises CalledProcessError."""
    command = ["git", "grep", "--only-matching", "-E", "^(async )?def test_[A-Za-z0-9_]+", commit, "--", "tests/docs/test_*.py"]
    matches = [line.split(":") for line in subprocess.check_output(command, cwd=PROJECT, text=True).splitlines()]
    tests = [f"{file}::{definition.split()[-1]}" for _, file, definition in matches]
    return [test for test in tests if not test.startswith(NOT_EXAMPLES)]


def broken_examples() -> tuple[str, ...]:
    """Prefixes of test ids."""
    entries = tomllib.loads(DIFFERENCES.read_text(encoding="utf-8")).get("example", [])
    return tuple(test for entry in entries for test in entry["tests"])


def run_examples(commit: str, folder: Path, prefixes: Sequence[str]) -> int:
    """Returns pytest's exit code."""
    omitted = broken_examples()
    tests = [test for test in example_tests(commit) if not test.startswith(omitted)]
    for prefix in prefixes:
        if not any(test.startswith(prefix) for test in tests):
            sys.exit(f"error: no test of this release's examples starts with {prefix}")
    selected = [test for test in tests if test.startswith(tuple(prefixes))]
    print(f"running {len(selected)} of the {len(tests)} tests of the release's examples", flush=True)
    options = [f"--deselect={test}" for test in omitted]
    environment = os.environ | {"PYTHONPATH": str(PROJECT / "src")}
    # Some tests run pytest themselves, and must not inherit these options.
    options += shlex.split(environment.pop("PYTEST_ADDOPTS", ""))
    return subprocess.run([sys.executable, "-m", "pytest", *options, *selected], cwd=folder, env=environment, check=False).returncode


def corrected_exit_codes() -> list[Difference]:
    entries = tomllib.loads(DIFFERENCES.read_text(encoding="utf-8")).get("exit_code", [])
    return [Difference(entry["cluster"], line, entry["released"], entry["now"]) for entry in entries for line in entry["lines"]]


def deliberate_removals() -> set[str]:
    entries = tomllib.loads(DIFFERENCES.read_text(encoding="utf-8")).get("removal", [])
    return {name for entry in entries for name in entry["names"]}


def compared_lines(source: Path) -> list[Line]:
    """The command lines of the release in `source`, without those of removed commands."""
    removals = deliberate_removals()
    return [line for line in lines_of_source(source) if f"flags of {line.command}" not in removals]


def compare_exit_codes(source: Path, commands: Sequence[str]) -> int:
    """Returns 1 if a command exits with another code than the release in `source` does."""
    lines = compared_lines(source)
    for command in commands:
        if not any(line.command.startswith(command) for line in lines):
            sys.exit(f"error: no compared command of this release starts with {command}")
    selected = [line for line in lines if not commands or line.command.startswith(tuple(commands))]
    changed_count = 0
    for kind in KINDS:
        print(f"comparing the exit codes of {len(selected)} command lines against a {kind} cluster", flush=True)
        for found, errors in differences(source, PROJECT / "src", kind, selected, corrected_exit_codes()).items():
            print(f"odradek {found.example}: was {found.released}, and is now {found.now}\n{errors}", flush=True)
            changed_count += 1
    print(f"{changed_count} exit codes have changed")
    return 1 if changed_count else 0


def main() -> int:
    parser = argparse.ArgumentParser(description="Check today's code against a release. PYTEST_ADDOPTS passes options to its tests.")
    parser.add_argument("commit", help="the release's commit or tag")
    parser.add_argument("prefixes", nargs="*", metavar="prefix", help="run only the tests whose ids start with this")
    parser.add_argument("--exit-codes", nargs="*", metavar="command", help="compare only the exit codes, of all commands or of these")
    options = parser.parse_args()
    checks_everything = not options.prefixes and options.exit_codes is None
    with (
        tempfile.TemporaryDirectory(prefix="odradek-release-") as tests_folder,
        tempfile.TemporaryDirectory(prefix="odradek-release-") as source_folder,
    ):
        try:
            copy_checkout_with_manual(options.commit, Path(tests_folder))
        except subprocess.CalledProcessError:
            sys.exit(f"error: cannot unpack {options.commit}; a shallow clone needs `git fetch --unshallow`")
        status = 0
        if checks_everything or options.prefixes:
            status = run_examples(options.commit, Path(tests_folder), options.prefixes or ["tests/"])
        if checks_everything or options.exit_codes is not None:
            source = unpack_source(options.commit, Path(source_folder))
            status = compare_exit_codes(source, options.exit_codes or []) or status
        return status


if __name__ == "__main__":
    sys.exit(main())
