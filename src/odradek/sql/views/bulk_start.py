"""What a server and the tasks of a view exchange to start it from the copies of its tables. Tasks do no I/O, so the server opens those."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from odradek.client import TopicPartition
from odradek.sql.types.sql_types import Row
from odradek.sql.views.plan import ReadStep

# The input of a table step that a `Skipped` item is addressed to.
SKIPPED_INPUT: Final = -2


class TableSlice(NamedTuple):
    """Parallel lists of packed keys, their versions as a reader would send them, and their rows. A deletion has no row."""

    keys: list[bytes]
    versions: list[Any]
    rows: list[Row | None]
    # How many rows and bytes of the copy were read for them.
    scanned_rows: int
    size_bytes: int
    # The copy's key of the last of those rows.
    cursor: bytes


class TableContents(NamedTuple):
    """`versions` is the text of the table versions."""

    row_count: int
    versions: str
    slices: Iterator[TableSlice]


@dataclass
class CopyRequest:
    """The server sets `contents` to the rows after `cursor` from the partitions in `offsets`, as of those offsets or any later ones."""

    step: ReadStep
    offsets: Mapping[int, int]
    cursor: bytes
    contents: TableContents | None = None
    failure: str | None = None
    is_cancelled: bool = False

    def cancel(self) -> None:
        self.is_cancelled, self.contents = True, None


@dataclass
class BulkStart:
    """A server sets the fields before it starts the tasks, which may call `request` in another thread."""

    # Where the readers start that have no committed offset.
    offsets: dict[TopicPartition, int] = field(default_factory=dict)
    # Kafka has all events of the transactions that began up to this time, so they need not be counted.
    history_ms: int = -1
    request: Callable[[CopyRequest], object] | None = None
