"""The copies of one engine's captured tables, each in a subdirectory of the engine's state directory."""

from __future__ import annotations

import hashlib
import random
import shutil
import threading
from collections.abc import Callable, Mapping
from typing import Final, final

from odradek.sql.catalog.model import Source
from odradek.sql.copies.block_files import CopyDirectory, FileBudget
from odradek.sql.copies.table_copy import TableCopy
from odradek.sql.errors import SqlError
from odradek.streams.runtime.state_directory import StateDirectory, application_directory
from odradek.streams.settings import StreamsSettings

_PREFIX: Final = "table-"


@final
class TableCopies:
    """Any thread may call the methods. `declared` returns the catalog's current sources. See `TopicFollower` for `trusted_ms`."""

    def __init__(
        self,
        settings: StreamsSettings,
        budget: FileBudget,
        declared: Callable[[], Mapping[str, Source]],
        now_ms: Callable[[], int],
        trusted_ms: int = 0,
    ) -> None:
        self.budget = budget
        # By table name.
        self.opened: dict[str, TableCopy] = {}
        self._settings = settings
        self._declared = declared
        self._now_ms = now_ms
        self._trusted_ms = trusted_ms
        self._directory: StateDirectory | None = None
        self._is_closed = False
        self._lock = threading.Lock()

    def of(self, source: Source) -> TableCopy:
        """The copy has the table's latest definition, even if `source` is an earlier one. Raises SqlError and StartRefused."""
        with self._lock:
            latest = self._declared().get(source.name)
            if self._is_closed or latest is None or latest.upstream is None:
                raise SqlError(f"The table {source.name} was dropped, or the server is stopping.")
            if source.name not in self.opened:
                directory = CopyDirectory(self._open_directory().path / _directory_name(source.name), self.budget)
                self.opened[source.name] = TableCopy(latest, directory, self._now_ms, self._trusted_ms)
            copy = self.opened[source.name]
            copy.source = latest
            return copy

    def _open_directory(self) -> StateDirectory:
        if self._directory is None:
            self._directory = StateDirectory(self._settings, random.Random())
        return self._directory

    def remove_dropped(self) -> bool:
        """Delete the copies of tables that are not declared. Return False if one of them is still in use. Raises StartRefused."""
        with self._lock:
            if self._is_closed or not application_directory(self._settings).exists():
                return True
            names = {name for name, source in self._declared().items() if source.upstream is not None}
            for name in self.opened.keys() - names:
                if not self.opened[name].is_busy:
                    self.opened.pop(name).close(keeps_files=False)
            kept = set(map(_directory_name, names | self.opened.keys()))
            for path in self._open_directory().path.glob(f"{_PREFIX}*"):
                if path.name not in kept:
                    shutil.rmtree(path, ignore_errors=True)
            return self.opened.keys() <= names

    def close(self, *, keeps_files: bool = True) -> None:
        """This waits for the readers that are advancing a copy."""
        with self._lock:
            self._is_closed = True
        while self.opened:
            _, copy = self.opened.popitem()
            copy.close(keeps_files=keeps_files)
        if self._directory is not None:
            self._directory.release()


def _directory_name(table: str) -> str:
    return _PREFIX + hashlib.sha256(table.encode(errors="surrogatepass")).hexdigest()[:24]
