"""Installing with a compiler, without one, with one that fails: the same program each time, and a note that says what happened.

The project's own `setup.py` builds a small tree of the same shape: the rooms that `odradek version` needs and one hot module, so that
a compile takes seconds. The real modules are compiled by `make compile`.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

import pytest

PROJECT = Path(__file__).resolve().parents[2]
HOT_MODULE = "odradek.wire.doubling"
HOT_SOURCE = """
from mypy_extensions import i64

def doubled(number: i64) -> i64:
    return number + number
"""

pytestmark = pytest.mark.slow
needs_compiler = pytest.mark.skipif(shutil.which("cc") is None, reason="there is no C compiler")


@dataclass
class Tree:
    """A checkout in small."""

    root: Path

    def build(self, *arguments: str, environment: Mapping[str, str] | None = None) -> subprocess.CompletedProcess[str]:
        """Compile in place, as `make compile` does."""
        command = [sys.executable, "setup.py", "-q", *(arguments or ("build_ext", "--inplace"))]
        return self._run(command, environment or {})

    def version(self, environment: Mapping[str, str] | None = None) -> dict[str, list[str]]:
        """What `odradek version` reports in this tree."""
        done = self._run([sys.executable, "-m", "odradek", "version", "-o", "json"], environment or {})
        version: dict[str, list[str]] = json.loads(done.stdout)
        return version

    def doubled(self, environment: Mapping[str, str] | None = None) -> tuple[int, str]:
        """What the hot module computes, and the ending of the file that it was loaded from."""
        program = "import odradek.wire.doubling as module; print(module.doubled(21), module.__file__)"
        result, file = self._run([sys.executable, "-c", program], environment or {}).stdout.split()
        return int(result), Path(file).suffix

    def add_hot_module(self, name: str, source: str) -> None:
        """One more module to compile, in a package that exists or in a new one."""
        path = self.root / "src" / Path(*name.split(".")).with_suffix(".py")
        path.parent.mkdir(exist_ok=True)
        (path.parent / "__init__.py").touch()
        path.write_text(source, encoding="ascii")
        with (self.root / "src" / "odradek" / "compiled_modules.txt").open("a", encoding="ascii") as listed:
            listed.write(f"{name}\n")

    def run(self, program: str) -> str:
        """What a Python program prints that imports this tree."""
        return self._run([sys.executable, "-c", program], {}).stdout

    def note(self) -> str:
        return (self.root / "src" / "odradek" / "compilation.txt").read_text(encoding="utf-8")

    def libraries(self) -> list[str]:
        return sorted(path.name.split(".")[0] for path in (self.root / "src").rglob("*.so"))

    def script(self, text: str) -> str:
        """The path of a new executable shell script."""
        path = self.root / "script"
        path.write_text(f"#!/bin/sh\n{text}\n", encoding="ascii")
        path.chmod(0o755)
        return str(path)

    def _run(self, command: list[str], environment: Mapping[str, str]) -> subprocess.CompletedProcess[str]:
        mine = {name: value for name, value in os.environ.items() if not name.startswith("ODRADEK_")}
        mine |= {"PYTHONPATH": str(self.root / "src"), **environment}
        done = subprocess.run(command, cwd=self.root, env=mine, capture_output=True, text=True, check=False)
        done.stdout += "" if done.returncode == 0 else f"\n{done.stderr}"
        return done


@pytest.fixture
def tree(tmp_path: Path) -> Tree:
    for name in ("setup.py", "pyproject.toml", "README.md", "LICENSE"):
        shutil.copy(PROJECT / name, tmp_path / name)
    package = tmp_path / "src" / "odradek"
    for room in ("base", "cli"):
        shutil.copytree(PROJECT / "src" / "odradek" / room, package / room, ignore=shutil.ignore_patterns("*.so", "__pycache__"))
    for name in ("__init__.py", "__main__.py", "py.typed", "commit.txt"):
        shutil.copy(PROJECT / "src" / "odradek" / name, package / name)
    (package / "wire").mkdir()
    (package / "wire" / "__init__.py").touch()
    (package / "wire" / "doubling.py").write_text(HOT_SOURCE, encoding="ascii")
    (package / "compiled_modules.txt").write_text(f"# a comment\n{HOT_MODULE}\n", encoding="ascii")
    return Tree(tmp_path)


@needs_compiler
def test_hot_modules_are_compiled_and_can_still_run_as_source(tree: Tree) -> None:
    built = tree.build()

    assert built.returncode == 0, built.stdout
    assert "hot modules compiled: 1" in built.stdout
    assert tree.note() == f"compiled: {HOT_MODULE}\n"
    assert tree.version()["compiled"] == [HOT_MODULE]
    assert tree.doubled() == (42, ".so")
    assert tree.version({"ODRADEK_PURE": "1"})["interpreted"] == [HOT_MODULE]
    assert tree.doubled({"ODRADEK_PURE": "1"}) == (42, ".py")

    # A source that was saved without a change counts as compiled after the next build.
    for library in tree.root.rglob("*.so"):
        os.utime(library, (0, 0))
    assert tree.version()["stale"] == [HOT_MODULE]
    tree.build()
    assert tree.version()["stale"] == []

    # What fails later leaves no machine code of the earlier build: it would run instead of the newer source.
    rebuilt = tree.build(environment={"CC": "/bin/false"})

    assert rebuilt.returncode == 0, rebuilt.stdout
    assert tree.libraries() == []
    assert tree.doubled() == (42, ".py")


@pytest.mark.parametrize(
    ("environment", "reason"),
    [
        ({"ODRADEK_PURE": "1"}, "interpreted, because ODRADEK_PURE=1 was set during the build"),
        ({"CC": "no-such-compiler"}, "interpreted, because there is no C compiler (no-such-compiler: No such file or directory)"),
        ({"CC": "false"}, "interpreted, because the C compiler does not work (false: exit code 1)"),
    ],
)
def test_install_goes_on_and_says_why_when_nothing_can_be_compiled(tree: Tree, environment: Mapping[str, str], reason: str) -> None:
    built = tree.build(environment=environment)

    assert built.returncode == 0, built.stdout
    assert built.stdout.count("WARNING") == 1
    assert reason in built.stdout
    assert tree.note() == f"{reason}\n"
    assert tree.libraries() == []
    assert tree.doubled() == (42, ".py")


def test_install_that_leaves_compiling_for_later_says_so_and_keeps_what_is_known(tree: Tree) -> None:
    later = {"ODRADEK_COMPILE": "later"}

    tree.build(environment=later)
    assert tree.note() == "interpreted, because nothing has been compiled yet\n"

    tree.build(environment={"ODRADEK_PURE": "1"})
    tree.build(environment=later)
    assert tree.note() == "interpreted, because ODRADEK_PURE=1 was set during the build\n"


@needs_compiler
def test_every_compiled_module_runs_its_own_code_when_modules_share_their_last_name(tree: Tree) -> None:
    """All modules are entry points into one library, and several of these are copies of one file."""
    tree.add_hot_module("odradek.wire.inner.doubling", HOT_SOURCE.replace("number + number", "number * 200"))
    tree.add_hot_module("odradek.wire.halving", HOT_SOURCE.replace("doubled", "halved").replace("number + number", "number // 2"))

    built = tree.build()

    assert built.returncode == 0, built.stdout
    imports = "from odradek.wire import doubling, halving; from odradek.wire.inner import doubling as other"
    printed = tree.run(f"{imports}; print(doubling.doubled(4), halving.halved(4), other.doubled(4), other.__name__, other.__file__[-3:])")
    assert printed.split() == ["8", "2", "800", "odradek.wire.inner.doubling", ".so"]


@needs_compiler
def test_compiler_that_knows_c23_only_by_its_draft_name_is_enough(tree: Tree) -> None:
    compiler = tree.script('case "$*" in *-std=gnu23*) echo "unrecognized option" >&2; exit 1;; *) exec cc "$@";; esac')
    (tree.root / "src/odradek/wire/_by_hand.c").write_text('static_assert(__STDC_VERSION__ > 201710L, "C23");\n')

    tree.build(environment={"CC": compiler})

    assert tree.note().startswith("compiled")


@needs_compiler
def test_install_goes_on_when_the_compiler_fails_on_the_real_code(tree: Tree) -> None:
    compiler = tree.script('case "$*" in *build/mypyc*) echo "internal compiler error" >&2; exit 1;; *) exec cc "$@";; esac')

    built = tree.build(environment={"CC": compiler})

    assert built.returncode == 0, built.stdout
    assert tree.note().startswith("interpreted, because the C compiler failed")
    assert tree.libraries() == []
    assert tree.doubled() == (42, ".py")


@needs_compiler
def test_install_goes_on_when_the_types_of_a_hot_module_are_wrong(tree: Tree) -> None:
    source = tree.root / "src" / "odradek" / "wire" / "doubling.py"
    source.write_text(HOT_SOURCE + "\nwrong: str = doubled(1)\n", encoding="ascii")

    built = tree.build()

    assert built.returncode == 0, built.stdout
    assert "Incompatible types in assignment" in built.stdout
    assert tree.note().startswith("interpreted, because mypyc rejected the sources")
    assert tree.doubled() == (42, ".py")


@needs_compiler
def test_listed_name_without_a_file_is_left_out_with_a_message(tree: Tree) -> None:
    with (tree.root / "src" / "odradek" / "compiled_modules.txt").open("a", encoding="ascii") as listed:
        listed.write("odradek.wire.planned\n")

    built = tree.build()

    assert "odradek.wire.planned is listed for compilation but has no source file; skipping it" in built.stdout
    assert tree.version()["compiled"] == [HOT_MODULE]


def test_build_fails_without_compiler_when_compiling_is_required(tree: Tree) -> None:
    built = tree.build(environment={"CC": "false", "ODRADEK_REQUIRE_COMPILED": "1"})

    assert built.returncode != 0


@needs_compiler
def test_wheel_with_compiled_modules_installs_and_runs_without_a_compiler(tree: Tree, tmp_path: Path) -> None:
    # Its entry point is a link to that of the first module until the wheel is written.
    tree.add_hot_module("odradek.wire.halving", HOT_SOURCE)
    built = tree.build("bdist_wheel")
    assert built.returncode == 0, built.stdout
    (wheel,) = (tree.root / "dist").glob("odradek-*.whl")
    shutil.rmtree(tree.root / "src")
    elsewhere, nothing = tmp_path / "elsewhere", tmp_path / "nothing"
    nothing.mkdir()

    command = [sys.executable, "-m", "pip", "install", "--quiet", "--no-index", "--no-deps", "--target", str(elsewhere), str(wheel)]
    installed = subprocess.run(command, env={"PATH": str(nothing)}, capture_output=True, text=True, check=False)

    assert installed.returncode == 0, installed.stderr
    environment = {"PATH": str(nothing), "PYTHONPATH": str(elsewhere)}
    assert tree.version(environment)["compiled"] == [HOT_MODULE, "odradek.wire.halving"]
    assert tree.doubled(environment) == (42, ".so")


def test_wheel_is_built_and_carries_the_reason_when_there_is_no_compiler(tree: Tree) -> None:
    built = tree.build("bdist_wheel", environment={"CC": "false"})

    assert built.returncode == 0, built.stdout
    (wheel,) = (tree.root / "dist").glob("odradek-*.whl")
    unpacked = tree.root / "unpacked"
    shutil.unpack_archive(wheel, unpacked, "zip")
    assert (unpacked / "odradek" / "compilation.txt").read_text(encoding="utf-8").startswith("interpreted, because")
    assert (unpacked / "odradek" / "compiled_modules.txt").is_file()
    assert (unpacked / "odradek" / "wire" / "doubling.py").is_file()


@needs_compiler
def test_process_stays_interpreted_when_a_build_finishes_while_it_runs(tree):
    build = "subprocess.run([sys.executable, 'setup.py', 'build_ext', '--inplace'], capture_output=True, check=True)"

    printed = tree.run(f"import odradek, subprocess, sys; {build}; import {HOT_MODULE} as module; print(module.__file__)")

    assert printed.endswith("doubling.py\n")
    assert tree.doubled() == (42, ".so")

    # This is what a build leaves if it is killed while it publishes its files.
    next((tree.root / "src").glob("odradek__mypyc.*")).unlink()
    assert tree.doubled() == (42, ".py")


@needs_compiler
def test_killed_build_leaves_a_working_install_and_the_next_build_completes(tree):
    kill = 'for word; do [ "$last" = -o ] && echo torn >"$word"; last=$word; done; kill -9 $PPID'
    killed = tree.build(environment={"CC": tree.script(f'case "$*" in *build/mypyc*) {kill};; *) exec cc "$@";; esac')})

    assert killed.returncode == -9
    assert tree.doubled() == (42, ".py")
    assert "has not finished" in tree.note()

    tree.build()
    assert tree.doubled() == (42, ".so")
