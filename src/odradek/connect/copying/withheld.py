"""The keys whose last record is not in the target, with the reason. They are in a temporary file, so their number is not limited."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Iterator
from typing import final


@final
class WithheldKeys:
    """They are record keys. The file is created for the first one."""

    def __init__(self) -> None:
        self.count = 0
        self._database: sqlite3.Connection | None = None

    def update(self, replaced: Iterable[bytes], withheld: Iterable[tuple[bytes, str]]) -> None:
        """Forget the keys that have a newer record, and then add those whose newer record is withheld."""
        if self._database is not None:
            self.count -= self._database.executemany("DELETE FROM withheld WHERE key = ?", zip(replaced)).rowcount
        if added := list(withheld):
            if self._database is None:
                self._database = sqlite3.connect("")
                self._database.executescript("PRAGMA journal_mode = OFF; CREATE TABLE withheld (key BLOB PRIMARY KEY, problem TEXT)")
            self.count += self._database.executemany("INSERT OR IGNORE INTO withheld VALUES (?, ?)", added).rowcount
        if not self.count:
            self.clear()

    def pages(self, size: int) -> Iterator[list[tuple[bytes, str]]]:
        if self._database is not None:
            cursor = self._database.execute("SELECT key, problem FROM withheld")
            while page := cursor.fetchmany(size):
                yield page

    @property
    def problem(self) -> str:
        if not self.count:
            return ""
        ((_, first),) = next(self.pages(1))
        rows = "1 row is" if self.count == 1 else f"{self.count:,} rows are"
        return f"{rows} missing or outdated in the target, because {first.rstrip('.')}. The sink writes such a row when it changes"

    def clear(self) -> None:
        if self._database is not None:
            self._database.close()
        self.count, self._database = 0, None
