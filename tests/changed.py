"""Runs the tests that a change can affect, from both tiers and with a fresh seed. `make test CHANGED=REVISION` calls this.

    python -m tests.changed REVISION [--list] [PYTEST_ARGUMENT ...]

For example, an edit of `src/odradek/storage/cleaner/plan.py` selects `tests/storage/cleaner`, which has that package's tests, and
`tests/broker/logs`, because `odradek.broker.logs` imports the package. `covered_paths.toml` adds the folders that test whole processes.
Only direct importers count: every package is an indirect import of the command line, so following imports further would select everything.
"""

import argparse
import os
import re
import subprocess
import sys
import tomllib
from collections import defaultdict
from itertools import accumulate
from pathlib import Path, PurePosixPath

import grimp

from tests import sampling, tiers

PROJECT = Path(__file__).resolve().parents[1]
SOURCE = PurePosixPath("src/odradek")
TESTS = PurePosixPath("tests")
COVERED_PATHS = tomllib.loads(Path(__file__).with_name("covered_paths.toml").read_text(encoding="utf-8"))
# The settings and libraries of all tests.
GLOBAL_FILES = ("constraints.txt", "pyproject.toml", "setup.py", "tests/conftest.py", "tests/hypothesis_settings.py")
REASONS_SHOWN_MAX = 3
FROM_IMPORT = re.compile(r"^ *from ([\w.]+) import (\([^)]*\)|.*)", re.MULTILINE)
# Tests also name a module in `import`, in `python -m` and in the target of a patch.
DOTTED_NAME = re.compile(r"\b(?:odradek|tests|tools|benchmarks)(?:\.\w+)+")
# The end of a string, such as a file's name after its folder.
QUOTED_WORD = re.compile(r"""["'/]([\w.-]+)(?=["':])""")


def changed_files(revision, checkout):
    """The files that differ from the common ancestor, also uncommitted and new ones. Raises CalledProcessError."""

    def git(*words):
        return subprocess.check_output(["git", *words], cwd=checkout, text=True)

    ancestor = git("merge-base", revision, "HEAD").strip()
    names = git("diff", "--name-only", "--no-renames", "-z", ancestor) + git("ls-files", "--others", "--exclude-standard", "-z")
    return sorted({PurePosixPath(name) for name in names.split("\0") if name})


def module_of(path):
    """The dotted name of a Python file or a folder."""
    parts = path.with_suffix("").parts
    return ".".join(part for part in parts if part not in ("src", "__init__"))


def prefixes_of(module):
    return accumulate(module.split("."), "{}.{}".format)


def is_test_file(path):
    return path.is_relative_to(TESTS) and path.match("test_*.py")


def named_modules(text):
    """Every dotted name in a file that may be a module, with its parent."""
    names = set(DOTTED_NAME.findall(text))
    for module, imported in FROM_IMPORT.findall(text):
        names.update(f"{module}.{name}" for name in re.findall(r"\w+", imported))
    return names | {name.rpartition(".")[0] for name in names}


class Project:
    """`texts` has each Python file below `tests`. `source_imports` has the modules that each module of the source imports."""

    def __init__(self, texts, source_imports, covered_paths):
        self._covered_paths = covered_paths
        self._test_files = {path for path in texts if is_test_file(path)}
        self._test_folders = {folder for path in self._test_files for folder in path.parents} - {TESTS, PurePosixPath()}
        self._users_by_module = defaultdict(set)
        self._users_by_word = defaultdict(set)
        for path, text in texts.items():
            for module in named_modules(text):
                self._users_by_module[module].add(path)
            for word in QUOTED_WORD.findall(text):
                self._users_by_word[word].add(path)
        # For each package, the test folders of the modules that import anything in it.
        self._importers_tests = defaultdict(set)
        for importer, imported in source_imports.items():
            if folder := self._tests_of(importer):
                for package in {prefix for module in imported for prefix in prefixes_of(module)}:
                    self._importers_tests[package].add(folder)

    def selection(self, changed):
        """The reasons for each selected folder and file. Nothing in a selected folder is listed again."""
        reasons = defaultdict(dict)
        for path in changed:
            for target, reason in self._targets_of(path):
                reasons[target][reason] = None
        return {target: list(reasons[target]) for target in sorted(reasons) if reasons.keys().isdisjoint(target.parents)}

    def has_tests_for(self, path):
        return any(self._targets_of(path))

    def _targets_of(self, path):
        if path.is_relative_to(SOURCE):
            yield from self._targets_of_source(path)
        users = list(self._targets_of_file(path))
        yield from users
        # A test can find a file without naming it, for example with a pattern.
        may_be_unnamed = path.suffix != ".py" or not (users or is_test_file(path))
        if may_be_unnamed and (folder := self._nearest_test_folder(path)):
            yield folder, f"its file {path.name} has changed"
        for folder, prefixes in self._covered_paths.items():
            for prefix in prefixes:
                if path.is_relative_to(prefix):
                    yield PurePosixPath(folder), f"it covers {prefix}"

    def _targets_of_source(self, path):
        """A subpackage without its own folder of tests counts as a part of the package around it."""
        own_tests = self._tests_of(module_of(path.parent))
        package = module_of(path.parent if own_tests is None else SOURCE / own_tests.relative_to(TESTS))
        if own_tests is not None:
            yield own_tests, f"{package} has changed"
        for folder in sorted(self._importers_tests[package] - {own_tests}):
            yield folder, f"its package imports {package}"

    def _tests_of(self, module):
        """The deepest folder of tests that mirrors the module's path."""
        return self._nearest_test_folder(TESTS.joinpath(*module.split(".")[1:], "test_.py"))

    def _nearest_test_folder(self, path):
        return next((folder for folder in path.parents if folder in self._test_folders), None)

    def _targets_of_file(self, changed):
        """The test files that are this file, or that use it directly or through their helpers."""
        reached, pending = {changed}, [changed]
        while pending:
            path = pending.pop()
            reason = "it has changed" if path == changed else f"it uses {changed}"
            if path in self._test_files:
                yield path, reason
            elif path.name == "conftest.py" and path.parent != TESTS and path.parent in self._test_folders:
                yield path.parent, f"its conftest.py: {reason}"
            # A helper for starting servers imports much of the source, and nearly every test uses one.
            if path == changed or not changed.is_relative_to(SOURCE):
                users = self._users_of(path) - reached
                reached |= users
                pending += sorted(users)

    def _users_of(self, path):
        users = self._users_by_module[module_of(path)] if path.suffix == ".py" else set()
        if path.is_relative_to(TESTS) and not is_test_file(path) and path.stem not in ("conftest", "__init__"):
            # A test names the script that it runs, or the Java class that it compiles.
            users = users | self._users_by_word[path.name]
            if path.suffix == ".java":
                users |= self._users_by_word[path.stem]
        return users


def read_project():
    texts = {PurePosixPath(path.relative_to(PROJECT)): path.read_text(encoding="utf-8") for path in PROJECT.glob("tests/**/*.py")}
    graph = grimp.build_graph("odradek", cache_dir=str(PROJECT / ".import_linter_cache"))
    source_imports = {module: graph.find_modules_directly_imported_by(module) for module in graph.modules}
    return Project(texts, source_imports, COVERED_PATHS)


def explanation(target, reasons):
    hidden_count = len(reasons) - REASONS_SHOWN_MAX
    more = f"; and {hidden_count} more" if hidden_count > 0 else ""
    return f"{target}: {'; '.join(reasons[:REASONS_SHOWN_MAX])}{more}"


def main():
    parser = argparse.ArgumentParser(description="Run the tests that a change can affect. Other options go to pytest.", allow_abbrev=False)
    parser.add_argument("revision", help="the commit or branch that the change started from")
    parser.add_argument("--list", action="store_true", help="only print the selection")
    options, pytest_arguments = parser.parse_known_args()
    try:
        changed = changed_files(options.revision, PROJECT)
    except subprocess.CalledProcessError:
        sys.exit(f"error: cannot compare with {options.revision!r}; name a commit or a branch, as in CHANGED=main")
    project = read_project()
    selection = project.selection(changed)
    print(f"{len(changed)} files have changed since {options.revision}, which selects {len(selection)} folders and files of tests")
    for target, reasons in selection.items():
        print(f"  {explanation(target, reasons)}", flush=True)
    for path in changed:
        if str(path) in GLOBAL_FILES:
            print(f"warning: {path} can affect every test; also run `make test TIER=ci`", flush=True)
        elif not is_test_file(path) and not project.has_tests_for(path):
            print(f"warning: no test was found for {path}; if one covers it, add that to tests/covered_paths.toml", flush=True)
    if options.list or not selection:
        return 0
    environment = {sampling.SEED_VARIABLE: sampling.FRESH} | os.environ | {tiers.TIER_VARIABLE: tiers.ALL}
    command = [sys.executable, "-m", "pytest", *pytest_arguments, *map(str, selection)]
    return subprocess.run(command, cwd=PROJECT, env=environment).returncode


if __name__ == "__main__":
    sys.exit(main())
