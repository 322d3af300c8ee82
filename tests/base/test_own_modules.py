"""The short way to modules gives what Python's own way gives."""

from __future__ import annotations

import os
import py_compile
import shutil
import subprocess
import sys
from importlib.machinery import EXTENSION_SUFFIXES, PathFinder, SourceFileLoader
from importlib.util import module_from_spec
from pathlib import Path

import pytest

import odradek
from odradek.base.own_modules import OwnFinder

NAME = "shop.orders"


def loaded(folder: Path) -> dict[str, object]:
    specification = OwnFinder("shop.").find_spec(NAME, [str(folder)])
    assert specification is not None
    assert specification.loader is not None
    module = module_from_spec(specification)
    specification.loader.exec_module(module)
    return vars(module)


@pytest.fixture
def source(tmp_path: Path) -> Path:
    """A module with its bytecode."""
    path = tmp_path / "shop" / "orders.py"
    path.parent.mkdir()
    path.write_text("COUNT = 1\nPLACE = (lambda: None).__code__.co_filename\n")
    py_compile.compile(str(path), invalidation_mode=py_compile.PycInvalidationMode.TIMESTAMP)
    return path


def test_every_module_of_the_project_is_found_where_python_finds_it() -> None:
    root, finder = Path(odradek.__file__).parent, OwnFinder()
    paths = [path.parent if path.stem == "__init__" else path for path in root.rglob("*.py") if path != root / "__init__.py"]
    assert paths
    for path in paths:
        name = ".".join(path.relative_to(root.parent).with_suffix("").parts)
        ours, usual = finder.find_spec(name, [str(path.parent)]), PathFinder.find_spec(name, [str(path.parent)])
        assert ours is not None
        assert usual is not None
        assert (ours.origin, ours.cached, ours.parent, ours.has_location) == (usual.origin, usual.cached, usual.parent, True)
        assert ours.submodule_search_locations == usual.submodule_search_locations


def test_fresh_bytecode_is_read_the_short_way(source: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(SourceFileLoader, "get_code", lambda *_: pytest.fail("Python's own way was taken"))

    assert loaded(source.parent)["COUNT"] == 1


@pytest.mark.parametrize(("text", "later_s"), [("COUNT = 2", 5), ("COUNT = 1 + 1", 0)], ids=["same size", "same time"])
def test_source_that_was_changed_wins_over_its_bytecode(source: Path, text: str, later_s: int) -> None:
    written_s = source.stat().st_mtime
    source.write_text(source.read_text().replace("COUNT = 1", text))
    os.utime(source, (written_s + later_s, written_s + later_s))

    assert loaded(source.parent)["COUNT"] == 2


@pytest.mark.parametrize("is_empty", [False, True])
def test_module_loads_without_bytecode(source: Path, is_empty: bool) -> None:
    (bytecode,) = source.parent.glob("__pycache__/*")
    bytecode.unlink()
    if is_empty:
        bytecode.touch()

    assert loaded(source.parent)["COUNT"] == 1


def test_tracebacks_name_the_new_place_of_a_folder_that_was_moved(source: Path, tmp_path: Path) -> None:
    moved = Path(shutil.move(source.parent, tmp_path / "moved"))

    assert loaded(moved)["PLACE"] == str(moved / source.name)


def test_machine_code_wins_over_source_and_a_package_over_both(source: Path) -> None:
    machine_code = source.with_name(f"orders{EXTENSION_SUFFIXES[0]}")
    machine_code.touch()
    found = OwnFinder("shop.").find_spec(NAME, [str(source.parent)])
    source.with_suffix("").mkdir()
    without_file = OwnFinder("shop.").find_spec(NAME, [str(source.parent)])
    (source.with_suffix("") / "__init__.py").touch()
    package = OwnFinder("shop.").find_spec(NAME, [str(source.parent)])

    assert found is not None
    assert found.origin == str(machine_code)
    assert without_file is None
    assert package is not None
    assert package.origin == str(source.with_suffix("") / "__init__.py")


@pytest.mark.parametrize(("name", "folder"), [("shop.absent", "shop"), ("other.orders", "shop"), (NAME, "nowhere")])
def test_all_else_is_left_to_python(source: Path, tmp_path: Path, name: str, folder: str) -> None:
    assert OwnFinder("shop.").find_spec(name, [str(tmp_path / folder)]) is None


@pytest.mark.parametrize(
    ("variables", "loader"),
    [({}, "_BytecodeLoader"), ({"ODRADEK_PURE": "1"}, "SourceFileLoader"), ({"PYTHONOPTIMIZE": "1"}, "SourceFileLoader")],
    ids=str,
)
def test_short_way_is_not_taken_where_another_was_asked_for(variables: dict[str, str], loader: str) -> None:
    program = (
        "from odradek.base.own_modules import take_short_way\n"
        "take_short_way()\n"
        "from odradek.base import json_value\n"
        "print(type(json_value.__loader__).__name__)"
    )
    environment = {name: value for name, value in os.environ.items() if name not in ("ODRADEK_PURE", "PYTHONPYCACHEPREFIX")} | variables

    assert subprocess.check_output([sys.executable, "-c", program], env=environment, text=True).strip() == loader
