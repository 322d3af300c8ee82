"""Keeps the import paths of a release working after its modules have moved.

A user's function may import `odradek.sql.functions.user_functions`, which is now in `odradek.sql.language`. The former path returns the
very same module, so classes, `isinstance` and pickled names agree under both. Our own code uses only the current paths: mypy and
import-linter do not know the former ones.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec
from importlib.util import find_spec
from types import ModuleType
from typing import TYPE_CHECKING, cast, final

if TYPE_CHECKING:
    from importlib.abc import Loader


def keep_former_paths(package: str, moves: Mapping[str, str]) -> None:
    """`moves` has the current path for each former one, both relative to `package`. A folder's entry covers everything in it."""
    absolute_moves = {f"{package}.{former}": f"{package}.{current}" for former, current in moves.items()}
    # It must precede Python's finders, which would load a second copy of each module in a moved folder.
    sys.meta_path.insert(0, FormerPaths(absolute_moves))


@final
class FormerPaths:
    """An import finder. `moves` has absolute paths."""

    def __init__(self, moves: Mapping[str, str]) -> None:
        self._moves = dict(moves)
        # `from FORMER_FOLDER import NAME` looks for NAME in the current folder, which that module may have left.
        for former, current in moves.items():
            folder, _, name = former.rpartition(".")
            self._moves[f"{self.current_path(folder)}.{name}"] = current

    def current_path(self, path: str) -> str:
        prefix = path
        while prefix:
            if prefix in self._moves:
                return self._moves[prefix] + path.removeprefix(prefix)
            prefix = prefix.rpartition(".")[0]
        return path

    def find_spec(self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        current = self.current_path(fullname)
        if current == fullname or find_spec(current) is None:
            return None
        return ModuleSpec(fullname, cast("Loader", _Alias(current)))


@final
class _Alias:
    """A loader. It does not subclass `importlib.abc.Loader`, whose import would slow down every command."""

    def __init__(self, current: str) -> None:
        self._current = current

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        # An import returns what `sys.modules` has under its name afterwards.
        sys.modules[module.__name__] = import_module(self._current)
