"""Imports a program from a file or a module name, and shows where that failed."""

from __future__ import annotations

import ast
import importlib
import importlib.util
import pkgutil
import sys
import sysconfig
import traceback
from pathlib import Path
from types import ModuleType
from typing import Final

from odradek.base.interpreted import PACKAGE_DIRECTORY
from odradek.base.path_checks import is_regular_file

_LINES_SHOWN_MAX: Final = 8
# Aligns a line with the first one, which follows the label of an error's cause.
_NEXT_LINE: Final = "\n        "


def import_program(source: str, script_name: str) -> ModuleType:
    """`source` is a file or a module. A file that does not import from its package runs as a script.

    A script gets `script_name`, because its own name could shadow a module. Pickled state can refer to that name.
    """
    if not source.endswith(".py"):
        sys.path.insert(0, str(Path.cwd()))
        return importlib.import_module(source)
    path = Path(source).resolve()
    root = import_root(path)
    parts = path.relative_to(root).with_suffix("").parts
    if len(parts) == 1 or "." in parts[-1] or parts[0] in sys.modules or not _needs_package(path, parts[0]):
        return _run_script(path, script_name)
    # The package must win against an installed copy, but a neighbor such as `shop/queue.py` must not shadow a library.
    sys.path.insert(0, str(root))
    sys.path.append(str(path.parent))
    importlib.import_module(parts[0])
    sys.path.remove(str(root))
    sys.path.append(str(root))
    module = sys.modules[script_name] = importlib.import_module(".".join(parts).removesuffix(".__init__"))
    return module


def _needs_package(path: Path, package: str) -> bool:
    """A file that imports a neighbor by its plain name was written for `python FILE`, where the neighbor wins against any other module."""
    nodes = list(ast.walk(ast.parse(path.read_bytes(), str(path))))
    if any(isinstance(node, ast.ImportFrom) and node.level for node in nodes):
        return True
    modules = [alias.name for node in nodes if isinstance(node, ast.Import) for alias in node.names]
    modules += [node.module or "" for node in nodes if isinstance(node, ast.ImportFrom)]
    names = {module.partition(".")[0] for module in modules}
    neighbors = {module.name for module in pkgutil.iter_modules([str(path.parent)])} - {path.stem}
    return package in names and names.isdisjoint(neighbors)


def import_root(path: Path) -> Path:
    """The directory that contains a file's outermost package, or else the file."""
    root = path.parent
    while root.name.isidentifier() and is_regular_file(root / "__init__.py"):
        root = root.parent
    return root


def _run_script(path: Path, name: str) -> ModuleType:
    """The file can import its neighbors, as with `python FILE`. Below the working directory, it is also part of a namespace package."""
    sys.path.insert(0, str(path.parent))
    sys.path += [str(import_root(path)), str(Path.cwd())]
    spec = importlib.util.spec_from_file_location(name, path)
    assert spec is not None
    assert spec.loader is not None
    module = sys.modules[name] = importlib.util.module_from_spec(spec)
    packages = path.parent.relative_to(Path.cwd()).parts if path.is_relative_to(Path.cwd()) else ()
    if packages and all(map(str.isidentifier, packages)):
        # As with `python -m`, relative imports follow the specification's name, and not `__name__`.
        spec.name = ".".join((*packages, path.stem.replace(".", "_")))
        module.__package__ = spec.parent
    spec.loader.exec_module(module)
    return module


def failure_location(error: Exception) -> str | None:
    """The application's lines that led to an error, with the innermost last. If there are none, those of the libraries."""
    frames = [frame for frame in traceback.extract_tb(error.__traceback__) if not _is_loader(frame.filename)]
    own = [frame for frame in frames if not _is_library(frame.filename)]
    lines = [_line(frame.filename, frame.lineno, frame.line) for frame in own or frames]
    if isinstance(error, SyntaxError) and error.filename is not None:
        lines.append(_line(error.filename, error.lineno, error.text))
    return _NEXT_LINE.join(lines[-_LINES_SHOWN_MAX:]) or None


def _is_loader(file: str) -> bool:
    return (
        file.startswith("<frozen ") or file in (importlib.__file__, ast.__file__) or Path(file).resolve().is_relative_to(PACKAGE_DIRECTORY)
    )


def _is_library(file: str) -> bool:
    """A compiled module's file name is relative to where it was built."""
    path = Path(file)
    is_installed = "site-packages" in path.parts or path.is_relative_to(sysconfig.get_path("stdlib"))
    return is_installed or not path.is_absolute()


def _line(file: str, number: int | None, text: str | None) -> str:
    path = Path(file)
    shown = path.relative_to(Path.cwd()) if path.is_relative_to(Path.cwd()) else path
    return f"{shown}:{number}: {(text or '').strip()}"
