"""PostgreSQL's `PartialRows`: the updates that omit a TOASTed value.

A value that the topic lacks is read from the table, with one query for all such rows of a poll. It can be newer than its event, so
the event gets a header, and the table is not ready until the changes in between have followed.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final, final

from odradek.changes.channels import RESELECTED_HEADER
from odradek.connect.cdc.common.envelope import UNCHANGED, UnconvertibleValue
from odradek.connect.cdc.common.partial_rows import PartialRow
from odradek.connect.cdc.postgres.current_rows import CurrentRows
from odradek.connect.cdc.postgres.envelope import TableRecords
from odradek.connect.cdc.postgres.pgoutput import Values
from odradek.connect.cdc.postgres.replication import Replication
from odradek.connect.data.database_table import Table
from odradek.connect.data.losses import Loss, count_loss
from odradek.connect.data.record import ConnectHeader, ConnectRecord
from odradek.connect.data.schema import STRING

if TYPE_CHECKING:
    from odradek.connect.cdc.common.capture import Capture

# The elements of these types are published in a form that PostgreSQL reads.
_PLAIN_ELEMENTS: Final = frozenset({"text", "varchar", "bpchar", "json", "jsonb", "uuid", "bool", "int2", "int4", "int8", "float8"})


@final
class LargeValues:
    def __init__(self, replication: Replication, capture: Capture) -> None:
        self._replication, self._capture = replication, capture
        self._partials: list[PartialRow] = []
        # The end of the WAL when the stream started, and when each table was last queried.
        self._start_lsn = 0
        self._queried_lsns: dict[Table, int] = {}

    def on_connected(self, current_rows: CurrentRows) -> None:
        self._current_rows = current_rows
        self._start_lsn = self.position()
        self._queried_lsns.clear()

    def add(self, table: TableRecords, values: Values, records: Sequence[ConnectRecord]) -> None:
        """`records` are those of one change."""
        omitted = {name for name, position in table.positions.items() if values[position] is UNCHANGED}
        kept = omitted - {column.name for column in table.layout.computed if not omitted.issuperset(column.inputs)}
        kept_fields = [field for name, field in table.field_names.items() if name in kept]
        self._partials.append(PartialRow(records[0], records[-1], kept_fields, table, values))

    def take(self) -> list[PartialRow]:
        partials, self._partials = self._partials, []
        return partials

    def may_be_overtaken(self, partial: PartialRow) -> bool:
        lsn: int = partial.record.value["source"]["lsn"]
        return lsn < self._queried_lsns.get(partial.builder.table, self._start_lsn)

    def on_queried(self, table: Table) -> None:
        self._queried_lsns[table] = self.position()

    def position(self) -> int:
        return self._replication.wal_end()

    def query(self, partials: Sequence[PartialRow]) -> bool:
        has_read = False
        by_table: dict[TableRecords, list[PartialRow]] = defaultdict(list)
        for partial in partials:
            by_table[partial.builder].append(partial)
        for table, rows in by_table.items():
            try:
                for partial in rows if table.layout.computed else ():
                    self._compute_generated(table, partial)
                if incomplete := [partial for partial in rows if partial.missing_fields]:
                    has_read = True
                    self._read_current(table, incomplete)
            except UnconvertibleValue as error:
                self._capture.on_unconvertible(table, error)
        return has_read

    def _compute_generated(self, table: TableRecords, partial: PartialRow) -> None:
        logged = list(partial.values[: -len(table.layout.computed)])
        for name in {name for column in table.layout.computed for name in column.inputs}:
            if logged[table.positions[name]] is UNCHANGED and table.publishes_clear(name):
                element = table.layout.columns[name].element
                if element is None or element.name in _PLAIN_ELEMENTS:
                    logged[table.positions[name]] = _as_text(partial.row[table.field_names[name]])
        table.complete(partial.record, self._current_rows.with_generated(table, tuple(logged)))

    def _read_current(self, table: TableRecords, partials: Sequence[PartialRow]) -> None:
        found = self._current_rows.find_all(table, [tuple(partial.values) for partial in partials])
        self.on_queried(table.table)
        for partial, current in zip(partials, found, strict=True):
            header = ConnectHeader(RESELECTED_HEADER, ",".join(partial.missing_fields), STRING)
            partial.record.headers = (*partial.record.headers, header)
            if current is not None:
                # A null has replaced the large value, and may not fit the event's schema.
                table.complete(partial.record, tuple(UNCHANGED if value is None else value for value in current))
        if None in found and (self._current_rows.has_failed(table) or not self._current_rows.may_read(table)):
            raise UnconvertibleValue("a large value could not be read")

    def abandon(self, partial: PartialRow) -> None:
        for field in partial.missing_fields:
            count_loss(Loss.VALUE)
            partial.row[field] = partial.builder.empty_value(field)


def _as_text(value: Any) -> Any:
    """PostgreSQL's text of a published value, or UNCHANGED if that is not known."""
    if isinstance(value, bytes):
        return f"\\x{value.hex()}"
    if isinstance(value, list):
        items = ("NULL" if item is None else '"' + str(item).replace("\\", "\\\\").replace('"', '\\"') + '"' for item in value)
        return "{" + ",".join(items) + "}"
    return value if isinstance(value, str) else UNCHANGED
