"""Decides once per process whether the modules in `compiled_modules.txt` load as machine code or as source.

Compiled modules call each other directly, so a process must never mix the two kinds. A build publishes their shared library last and
removes it first. A process that starts without that library therefore loads only source, even if a build finishes while it runs or has left
some of its files. `ODRADEK_PURE=1` selects source too, so that a debugger can step through every module.

Every import of Odradek loads this module, so it imports as little as possible.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.machinery import SOURCE_SUFFIXES, FileFinder, ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType

SHARED_LIBRARY = "odradek__mypyc"


class SourceFinder:
    """Finds the project's modules as source files, never as extension modules."""

    @classmethod
    def find_spec(cls, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        """Return the spec of a source module, or None to defer to Python's finders (other packages, namespace packages)."""
        if path is None or not fullname.startswith("odradek."):
            return None
        for entry in path:
            specification = FileFinder(entry, (SourceFileLoader, SOURCE_SUFFIXES)).find_spec(fullname, target)
            if specification is not None and specification.loader is not None:
                return specification
        return None


def choose_module_kind() -> None:
    """Load all further modules from source, unless a complete build exists. This cannot affect modules that are already loaded."""
    root = os.path.dirname(os.path.dirname(os.path.dirname(__file__)))
    if os.environ.get("ODRADEK_PURE") == "1" or PathFinder.find_spec(SHARED_LIBRARY, [root]) is None:
        sys.meta_path.insert(0, SourceFinder)


def c_module(name: str) -> ModuleType | None:
    """Import a module that is written in C. Returns None if this process loads only source, or the module was not built."""
    if SourceFinder in sys.meta_path:
        return None
    try:
        return import_module(name)
    except ModuleNotFoundError:
        return None
