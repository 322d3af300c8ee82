"""Runs a release's own tests of the public API and of its docs' examples against today's code, and compares their commands' exit codes.

    python -m tools.check_release COMMIT                               both
    python -m tools.check_release COMMIT PREFIX ...                    only these tests
    python -m tools.check_release COMMIT --exit-codes [COMMAND ...]    only the exit codes, of all commands or of these

The release is unpacked from git, and its `src` is replaced with that of this checkout. A prefix such as `tests/testing` selects files.
`release_differences.toml` lists the tests that cannot pass and the exit codes that were corrected, each with its reason, and the private
modules that have moved.
"""

from __future__ import annotations

import argparse
import ast
import os
import shlex
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from tools.exit_codes.clusters import KINDS
from tools.exit_codes.comparison import Difference, differences, lines_of_source

PROJECT: Final = Path(__file__).resolve().parents[1]
LAST_RELEASE: Final = "06beed3a"
DIFFERENCES: Final = Path(__file__).with_name("release_differences.toml")
PUBLIC_PACKAGES: Final = frozenset(
    f"odradek.{name}" for name in ("apply", "client", "client.blocking", "connect", "serde", "sql", "streams", "testing")
)
# These tests use the product as a user does.
USER_TESTS: Final = ("tests/docs/", "tests/testing/", "tests/client/test_docstring_examples.py", "tests/connect/test_plugin.py")
# These folders also test internals, so only the files that import a public package are selected.
LIBRARY_FOLDERS: Final = tuple(f"tests/{name}/" for name in ("apply", "client", "connect", "serde", "sql/rest", "streams"))


def unpack_with_current_source(commit: str, folder: Path) -> None:
    """Raises CalledProcessError."""
    archive = subprocess.check_output(["git", "archive", commit, "--", ".", ":!src"], cwd=PROJECT)
    subprocess.run(["tar", "-x", "-C", str(folder)], input=archive, check=True)
    (folder / "src").symlink_to(PROJECT / "src")


def unpack_source(commit: str, folder: Path) -> Path:
    """Returns the release's own `src`. Raises CalledProcessError."""
    archive = subprocess.check_output(["git", "archive", commit, "src"], cwd=PROJECT)
    subprocess.run(["tar", "-x", "-C", str(folder)], input=archive, check=True)
    return folder / "src"


def follow_moved_modules(folder: Path) -> None:
    """Tests of public behaviour import private modules to set up their servers."""
    moved = tomllib.loads(DIFFERENCES.read_text(encoding="utf-8"))["moved"]
    for file in folder.glob("tests/**/*.py"):
        text = file.read_text(encoding="utf-8")
        for old, new in moved.items():
            text = text.replace(old, new)
        file.write_text(text, encoding="utf-8")


def imported_modules(file: Path) -> Iterator[str]:
    for node in ast.walk(ast.parse(file.read_bytes())):
        if isinstance(node, ast.ImportFrom) and node.module:
            yield node.module
        elif isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)


def public_test_files(folder: Path) -> Iterator[str]:
    for file in sorted(folder.glob("tests/**/test_*.py")):
        name = file.relative_to(folder).as_posix()
        uses_public_package = name.startswith(LIBRARY_FOLDERS) and not PUBLIC_PACKAGES.isdisjoint(imported_modules(file))
        if uses_public_package or name.startswith(USER_TESTS):
            yield name


def known_differences() -> list[str]:
    """Files, and prefixes of test ids."""
    entries = tomllib.loads(DIFFERENCES.read_text(encoding="utf-8"))["difference"]
    return [test for entry in entries for test in entry["tests"]]


def run_tests(folder: Path, prefixes: Sequence[str]) -> int:
    """Returns pytest's exit code."""
    omitted = known_differences()
    files = [name for name in public_test_files(folder) if name not in omitted]
    for prefix in prefixes:
        if not any(name.startswith(prefix) for name in files):
            sys.exit(f"error: no public test file of this release starts with {prefix}")
    selected = [name for name in files if name.startswith(tuple(prefixes))]
    print(f"running {len(selected)} of the release's {len(files)} public test files", flush=True)
    options = ["--continue-on-collection-errors", *(f"--deselect={test}" for test in omitted)]
    environment = os.environ | {"PYTHONPATH": str(PROJECT / "src")}
    # Some tests run pytest themselves, and must not inherit these options.
    options += shlex.split(environment.pop("PYTEST_ADDOPTS", ""))
    return subprocess.run([sys.executable, "-m", "pytest", *options, *selected], cwd=folder, env=environment, check=False).returncode


def corrected_exit_codes() -> list[Difference]:
    entries = tomllib.loads(DIFFERENCES.read_text(encoding="utf-8")).get("exit_code", [])
    return [Difference(entry["cluster"], line, entry["released"], entry["now"]) for entry in entries for line in entry["lines"]]


def compare_exit_codes(source: Path, commands: Sequence[str]) -> int:
    """Returns 1 if a command exits with another code than the release in `source` does."""
    lines = lines_of_source(source)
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
    parser.add_argument("prefixes", nargs="*", metavar="prefix", help="run only the test files that start with this")
    parser.add_argument("--exit-codes", nargs="*", metavar="command", help="compare only the exit codes, of all commands or of these")
    options = parser.parse_args()
    checks_everything = not options.prefixes and options.exit_codes is None
    with (
        tempfile.TemporaryDirectory(prefix="odradek-release-") as tests_folder,
        tempfile.TemporaryDirectory(prefix="odradek-release-") as source_folder,
    ):
        try:
            unpack_with_current_source(options.commit, Path(tests_folder))
        except subprocess.CalledProcessError:
            sys.exit(f"error: cannot unpack {options.commit}; a shallow clone needs `git fetch --unshallow`")
        status = 0
        if checks_everything or options.prefixes:
            follow_moved_modules(Path(tests_folder))
            status = run_tests(Path(tests_folder), options.prefixes or ["tests/"])
        if checks_everything or options.exit_codes is not None:
            source = unpack_source(options.commit, Path(source_folder))
            status = compare_exit_codes(source, options.exit_codes or []) or status
        return status


if __name__ == "__main__":
    sys.exit(main())
