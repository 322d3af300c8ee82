"""The directories of one engine's followed tables, each a subdirectory of the engine's state directory."""

from __future__ import annotations

import hashlib
import random
import shutil
import threading
from collections.abc import Collection
from typing import Final, final

from odradek.base.path_checks import path_exists
from odradek.sql.engines.columnar.block_files import CopyDirectory, FileBudget
from odradek.sql.engines.columnar.index_upkeep import IndexBuilder
from odradek.streams.runtime.state.state_directory import StateDirectory, application_directory
from odradek.streams.settings import StreamsSettings

_PREFIX: Final = "table-"


@final
class TableDirectories:
    """Any thread may call the methods. They block, and raise StartRefused if the state directory is unusable."""

    def __init__(self, settings: StreamsSettings, budget: FileBudget, index_builder: IndexBuilder) -> None:
        self.budget = budget
        self.index_builder = index_builder
        self._settings = settings
        self._state_directory: StateDirectory | None = None
        self._open_names: set[str] = set()
        self._lock = threading.Lock()

    def open(self, table: str) -> CopyDirectory | None:
        """Return None while a dropped table of the same name still has the directory."""
        with self._lock:
            if table in self._open_names:
                return None
            directory = CopyDirectory(self._locked().path / _directory_name(table), self.budget)
            self._open_names.add(table)
            return directory

    def close(self, table: str, directory: CopyDirectory, *, keeps_files: bool) -> None:
        if not keeps_files:
            shutil.rmtree(directory.path, ignore_errors=True)
        directory.close()
        self._open_names.discard(table)

    def _locked(self) -> StateDirectory:
        if self._state_directory is None:
            self._state_directory = StateDirectory(self._settings, random.Random())
        return self._state_directory

    def remove_others(self, declared: Collection[str]) -> None:
        """Delete the directories of the tables that are neither declared nor open."""
        with self._lock:
            if not path_exists(application_directory(self._settings)):
                return
            kept = set(map(_directory_name, {*declared, *self._open_names}))
            for path in self._locked().path.glob(f"{_PREFIX}*"):
                if path.name not in kept:
                    shutil.rmtree(path, ignore_errors=True)

    def release(self) -> None:
        self.index_builder.close()
        if self._state_directory is not None:
            self._state_directory.release()


def _directory_name(table: str) -> str:
    return _PREFIX + hashlib.sha256(table.encode(errors="surrogatepass")).hexdigest()[:24]
