"""Tracks the rows whose events have a substitute for a value that does not fit its type, such as NaN or a zero date.

The catalog lists such a column as unreadable before the first substitute is sent, and until the last one is replaced in the topic. The
table's other columns stay readable.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final, final

from odradek.changes.catalog import ROW_KEY
from odradek.changes.channels import BEFORE_SUBSTITUTES_HEADER, SUBSTITUTES_HEADER
from odradek.connect.cdc.common.capture import Capture
from odradek.connect.cdc.common.envelope import OddRow
from odradek.connect.cdc.repair.state import digests
from odradek.connect.cdc.repair.turns import Output
from odradek.connect.cdc.repair.watch import Watch
from odradek.connect.core.offset_entries import entries, partition_of
from odradek.connect.core.source_offsets import Fields
from odradek.connect.data.record import ConnectHeader, ConnectRecord
from odradek.connect.data.schema import STRING
from odradek.connect.tasks.source_writing import Row

# With more such rows in a column, only a repair makes it readable again.
ROWS_MAX: Final = 200
_MANY: Final = "many"
_KIND: Final = "odd"


@dataclass
class _OddColumn:
    """`rows` has the digests of record keys. Those in `replaced` have a newer event, whose transaction may be unfinished."""

    reason: str
    rows: set[str]
    replaced: set[str] = field(default_factory=set)


@final
class OddValues:
    """Its asynchronous methods need the turn."""

    def __init__(self, capture: Capture, watch: Watch, output: Output, offsets: Sequence[tuple[Fields, Fields]]) -> None:
        self._capture, self._watch, self._output = capture, watch, output
        self._tables: dict[str, dict[str, _OddColumn]] = {}
        for name, entry in entries(offsets, _KIND).items():
            for column, (reason, rows) in json.loads(entry["columns"]).items():
                self._tables.setdefault(name, {})[column] = _OddColumn(reason, set(rows))
        self._unstored: set[str] = set()

    def columns(self, name: str) -> list[str]:
        """The table's unreadable columns."""
        shape = self._watch.shapes.get(name)
        return [column for column in self._tables.get(name, ()) if shape is not None and column in shape.columns]

    def problem(self, name: str) -> str:
        causes = [f"the column {column} cannot be read: {self._tables[name][column].reason}" for column in self.columns(name)]
        if not causes:
            return ""
        return (
            f"{'; '.join(causes)}. The other columns can be read. The topic's consumers get null or zero instead. "
            "List it in the source's TEXT COLUMNS, or change those values in the "
            f"database. With more than {ROWS_MAX} such rows, then request a repair with POST /connectors/NAME/tables/repair"
        )

    def note(self, records: Sequence[ConnectRecord]) -> None:
        """Call it and then `store` before the records are sent."""
        for record in records:
            event = record.value or {}
            row = event.get("after")
            if not self._tables and not isinstance(row, OddRow) and not isinstance(event.get("before"), OddRow):
                continue
            _mark_substitutes(record)
            name = self._watch.table_of(record.topic)
            if name is not None and (name in self._tables or isinstance(row, OddRow)):
                self._note_row(name, record, row.reasons if isinstance(row, OddRow) else {})

    def _note_row(self, name: str, record: ConnectRecord, reasons: dict[str, str]) -> None:
        if ROW_KEY in record.key and not (reasons or isinstance((record.value or {}).get("before"), OddRow)):
            # Without a primary key, a row whose value equals the substitute has the same digest.
            return
        (key,) = digests([repr(record.key)])
        columns = self._tables.setdefault(name, {})
        for column_name, column in columns.items():
            if key in column.rows and column_name not in reasons:
                column.replaced.add(key)
        for column_name, reason in reasons.items():
            column = columns.setdefault(column_name, _OddColumn(reason, set()))
            column.replaced.discard(key)
            if key not in column.rows and _MANY not in column.rows:
                column.rows = column.rows | {key} if len(column.rows) < ROWS_MAX else {_MANY}
                self._unstored.add(name)

    def on_repair_needed(self, name: str) -> None:
        """A repair of the whole table, or of a column, finds its odd values again."""
        state = self._watch.states[name]
        for column in list(self._tables.get(name, ())):
            if not state.scope or column.lower() in state.filling:
                del self._tables[name][column]
                self._unstored.add(name)

    async def settle(self) -> None:
        """Forget the replaced values, between two transactions. The caller must cancel outdated jobs."""
        names = [name for name, columns in self._tables.items() if any(column.replaced for column in columns.values())]
        position = self._capture.stream_position()
        if names and position is not None and self._capture.has_passed(position):
            await self._output.flush()
            for name in names:
                await self._settle_table(name)
        await self.store()

    async def _settle_table(self, name: str) -> None:
        columns, shape = self._tables[name], self._watch.shapes.get(name)
        remaining = {key: _OddColumn(column.reason, rows) for key, column in columns.items() if (rows := column.rows - column.replaced)}
        if len(remaining) < len(columns) and shape is not None and shape.has_row_keys:
            # An equal row may remain.
            await self._watch.require_repair(name, "an unreadable value was changed")
            await self._output.flush()
        self._tables[name] = remaining
        self._unstored.add(name)

    async def store(self) -> None:
        if not self._unstored:
            return
        self._watch.revision += 1
        while self._unstored:
            name = self._unstored.pop()
            columns = {key: (column.reason, sorted(column.rows)) for key, column in self._tables[name].items()}
            if not columns:
                del self._tables[name]
            await self._output.advance(partition_of(_KIND, name), {"columns": json.dumps(columns)})
        await self._output.flush()


def _mark_substitutes(record: ConnectRecord) -> None:
    """The headers are for consumers that do not read the catalog."""
    for image, header_name in (("before", BEFORE_SUBSTITUTES_HEADER), ("after", SUBSTITUTES_HEADER)):
        row = record.value and record.value.get(image)
        if isinstance(row, OddRow):
            others = [header for header in record.headers if header.key != header_name]
            record.headers = (*others, ConnectHeader(header_name, ",".join(row.reasons), STRING))


@final
class NotingOutput:
    """The `Output` of the jobs, whose rows can have odd values too."""

    def __init__(self, output: Output, odd_values: OddValues) -> None:
        self._output, self._odd_values = output, odd_values

    async def send(self, records: Sequence[ConnectRecord]) -> None:
        # A table without a key is noted when it is read, because its repair sends only the missing rows.
        self._odd_values.note([record for record in records if ROW_KEY not in record.key])
        for record in records:
            _mark_substitutes(record)
        await self._odd_values.store()
        await self._output.send(records)

    async def send_serialized(self, topic: str, rows: Sequence[Row], partition: Fields, offset: Fields) -> None:
        await self._output.send_serialized(topic, rows, partition, offset)

    async def advance(self, partition: Fields, offset: Fields) -> None:
        await self._output.advance(partition, offset)

    async def flush(self) -> None:
        await self._output.flush()

    async def deliver(self) -> None:
        await self._output.deliver()

    async def use_partitions(self, topic: str, count: int) -> None:
        await self._output.use_partitions(topic, count)
