"""Events that lack the large values which their update did not change. `repair.earlier_rows` completes them before they are sent."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple, Protocol

from odradek.connect.cdc.common.envelope import UNCHANGED, Values
from odradek.connect.data.database_table import Table
from odradek.connect.data.record import ConnectRecord


class PartialRow(NamedTuple):
    """`record` has UNCHANGED for each missing value. `first` has the row's earlier key, and is another record if the key has changed."""

    first: ConnectRecord
    record: ConnectRecord
    # The missing fields that equal their earlier values. A generated column can depend on a changed column too.
    kept_fields: Sequence[str]
    # The source's builder of the record, and the values in the log.
    builder: Any
    values: Values

    @property
    def row(self) -> dict[str, Any]:
        after: dict[str, Any] = self.record.value["after"]
        return after

    @property
    def missing_fields(self) -> list[str]:
        return [name for name, value in self.row.items() if value is UNCHANGED]


class PartialRows(Protocol):
    """The source's part. `position`, `on_queried` and `query` block, and belong in `in_thread`."""

    def take(self) -> list[PartialRow]:
        """Those since the last call, which can include some of a poll that has failed."""

    def may_be_overtaken(self, partial: PartialRow) -> bool:
        """Whether the topic can have rows that are newer than this event, as after a snapshot or a restart."""

    def on_queried(self, table: Table) -> None:
        """The topic gets values that may be newer than the stream."""

    def position(self) -> int:
        """The end of the log, to compare with the `lsn` of events."""

    def query(self, partials: Sequence[PartialRow]) -> bool:
        """Get the values that are still missing from the database. Returns whether any came from a table's present rows."""

    def abandon(self, partial: PartialRow) -> None:
        """Replace the missing values with empty ones."""
