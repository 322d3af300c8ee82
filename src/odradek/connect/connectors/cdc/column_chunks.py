"""The chunks of a snapshot that runs while its source streams. They hold columns, so that no object is created for a row."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from odradek.connect.connectors.cdc.envelope import ChangeEvents, Values

# A reader ends its chunk early at either limit. The source streams no changes meanwhile.
CHUNK_BYTES_MAX: Final = 8 << 20
CHUNK_S_MAX: Final = 1.0
NOT_VISIBLE: Final = "a transaction in the log is not visible to queries yet"
_GROWTH: Final = 4


class TableBusy(Exception):
    """A chunk cannot be read now, but a retry may succeed. The stream is not affected."""


class ColumnChunk(NamedTuple):
    """`columns` is in the order of the values in a row. `end` has the text of the last row's key, in index order."""

    builder: ChangeEvents
    columns: Sequence[Sequence[Any]]
    end: Sequence[str]
    size_bytes: int
    is_last: bool

    @property
    def row_count(self) -> int:
        return len(self.columns[0])

    def row(self, index: int) -> Values:
        return [column[index] for column in self.columns]

    def next_limit(self, limit: int, read_s: float) -> int:
        """How many rows to request after this chunk, for which `limit` were requested. Ending a query early wastes the database's work."""
        if self.row_count < limit:
            return max(self.row_count // 2, 1)
        # A slow read may be due to round trips, which larger chunks save.
        grown = limit * _GROWTH if read_s * _GROWTH < CHUNK_S_MAX else limit + limit // _GROWTH + 1
        fitting = self.row_count * (CHUNK_BYTES_MAX * 3 // 4) // max(self.size_bytes, 1)
        return max(min(grown, fitting), 1)
