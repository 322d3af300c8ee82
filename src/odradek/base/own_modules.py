"""A short way to the modules of the project and of asyncio, of which a node imports five hundred when it starts.

For each module Python asks three finders, looks twice at its folder and twice at its source, and works out the name of its bytecode two
times. This finder lists a folder once and reads the same bytecode, after the same check against the source (PEP 552). Whatever is out of
the ordinary it leaves to Python: a folder without `__init__`, a module that is not in the list, bytecode that is missing, old or from
another place.
"""

from __future__ import annotations

import marshal
import os
import struct
import sys
from collections.abc import Sequence
from importlib.machinery import EXTENSION_SUFFIXES, ExtensionFileLoader, ModuleSpec, PathFinder, SourceFileLoader
from importlib.util import MAGIC_NUMBER
from types import CodeType, ModuleType
from typing import Final, final

PREFIXES: Final = ("odradek.", "asyncio.")
# Behind the magic number: no flags, and the time and the size that the source had.
_HEAD: Final = struct.Struct("<4sIII")
_UINT32_MAX: Final = 0xFFFF_FFFF


@final
class _BytecodeLoader(SourceFileLoader):
    """Python's loader of source files, which knows where the bytecode is."""

    def __init__(self, name: str, path: str, bytecode_path: str) -> None:
        super().__init__(name, path)
        self._bytecode_path = bytecode_path

    def get_code(self, fullname: str) -> CodeType | None:
        try:
            source = os.stat(self.path)
            with open(self._bytecode_path, "rb", buffering=0) as file:
                data = file.read()
        except OSError:
            return super().get_code(fullname)
        if data.startswith(_HEAD.pack(MAGIC_NUMBER, 0, int(source.st_mtime) & _UINT32_MAX, source.st_size & _UINT32_MAX)):
            code: CodeType = marshal.loads(memoryview(data)[_HEAD.size :])
            if code.co_filename == self.path:
                return code
        return super().get_code(fullname)


@final
class OwnFinder:
    """Finds the modules whose names begin with one of `prefixes`: machine code before source, as Python does."""

    def __init__(self, prefixes: str | tuple[str, ...] = PREFIXES) -> None:
        self._prefixes = prefixes
        # The names in each folder as one text, `/a.py/b.py/`: a set would keep an object for each.
        self._names_by_folder: dict[str, str] = {}

    def find_spec(self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        """None lets Python's own finders look."""
        if not isinstance(path, list) or len(path) != 1 or not fullname.startswith(self._prefixes):
            return None
        folder, last_name = path[0], fullname.rpartition(".")[2]
        if f"/{last_name}/" not in self._names_in(folder):
            return self._in_file(fullname, folder, last_name)
        package = self._in_file(fullname, f"{folder}/{last_name}", "__init__")
        if package is not None:
            package.submodule_search_locations = [f"{folder}/{last_name}"]
        return package

    def _in_file(self, fullname: str, folder: str, stem: str) -> ModuleSpec | None:
        names = self._names_in(folder)
        for suffix in EXTENSION_SUFFIXES:
            if f"/{stem}{suffix}/" in names:
                return _specification(ExtensionFileLoader(fullname, f"{folder}/{stem}{suffix}"))
        if f"/{stem}.py/" not in names:
            return None
        bytecode_path = f"{folder}/__pycache__/{stem}.{sys.implementation.cache_tag}.pyc"
        specification = _specification(_BytecodeLoader(fullname, f"{folder}/{stem}.py", bytecode_path))
        specification.cached = bytecode_path
        return specification

    def _names_in(self, folder: str) -> str:
        if folder not in self._names_by_folder:
            try:
                self._names_by_folder[folder] = "/".join(["", *os.listdir(folder), ""])
            except OSError:  # it is in an archive, or clients hold every descriptor
                return ""
        return self._names_by_folder[folder]


def _specification(loader: SourceFileLoader | ExtensionFileLoader) -> ModuleSpec:
    specification = ModuleSpec(loader.name, loader, origin=loader.path)
    specification.has_location = True
    return specification


def take_short_way() -> None:
    """Have these modules found by `OwnFinder` from now on, unless Python was told to keep bytecode in another way.

    Finders that others have put in front, as `interpreted` does, stay there.
    """
    if not sys.flags.optimize and sys.pycache_prefix is None and PathFinder in sys.meta_path:
        sys.meta_path.insert(sys.meta_path.index(PathFinder), OwnFinder())
