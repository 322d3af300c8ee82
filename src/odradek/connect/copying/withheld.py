"""The keys whose last record is not in the target, with the reason. They are in a temporary file, so their number is not limited."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Iterator
from typing import Final, final

_CAUSES_SHOWN: Final = 3
_TABLES: Final = """
    PRAGMA journal_mode = OFF;
    CREATE TABLE withheld (key BLOB PRIMARY KEY, problem TEXT);
    CREATE TABLE causes (problem TEXT PRIMARY KEY, count INTEGER);
    CREATE TRIGGER added AFTER INSERT ON withheld BEGIN
        INSERT INTO causes VALUES (new.problem, 1) ON CONFLICT (problem) DO UPDATE SET count = count + 1;
    END;
    CREATE TRIGGER removed AFTER DELETE ON withheld BEGIN
        UPDATE causes SET count = count - 1 WHERE problem = old.problem;
        DELETE FROM causes WHERE problem = old.problem AND count = 0;
    END"""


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
                self._database.executescript(_TABLES)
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
        if self._database is None:
            return ""
        query = "SELECT problem, count FROM causes ORDER BY count DESC, problem LIMIT ?"
        causes = self._database.execute(query, (_CAUSES_SHOWN,)).fetchall()
        summary = f"{'1 row is' if self.count == 1 else f'{self.count:,} rows are'} missing or outdated in the target"
        if len(causes) == 1:
            sentences = [f"{summary}, because {causes[0][0].rstrip('.')}"]
        else:
            sentences = [summary, *(f"For {count:,}, {cause.rstrip('.')}" for cause, count in causes)]
        if other_count := self.count - sum(count for _, count in causes):
            sentences.append(f"Other causes affect {other_count:,}")
        return ". ".join([*sentences, "`odradek sink compare` lists the keys. The sink writes such a row when it changes"])

    def clear(self) -> None:
        if self._database is not None:
            self._database.close()
        self.count, self._database = 0, None
