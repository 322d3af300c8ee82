"""The chunks in which a source reads a table while it streams. They hold columns, so that no object is created for a row."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from odradek.connect.cdc.common.envelope import ChangeEvents, Values

# A reader ends its chunk early at either limit. The source streams no changes meanwhile.
CHUNK_BYTES_MAX: Final = 8 << 20
CHUNK_S_MAX: Final = 1.0
NOT_VISIBLE: Final = "a transaction in the log is not visible to queries yet"
BUSY_RETRY_S: Final = 1.0


class TableBusy(Exception):
    """A chunk cannot be read now, but a retry may succeed. The stream is not affected."""


class ColumnChunk(NamedTuple):
    """`columns` is in the order of the values in a row. `keys` has the text of each column that orders the rows."""

    builder: ChangeEvents
    columns: Sequence[Sequence[Any]]
    keys: Sequence[Sequence[Any]]
    size_bytes: int
    is_last: bool

    @property
    def row_count(self) -> int:
        return len(self.columns[0])

    def row(self, index: int) -> Values:
        return [column[index] for column in self.columns]

    @property
    def end(self) -> list[str]:
        return [column[-1] for column in self.keys]
