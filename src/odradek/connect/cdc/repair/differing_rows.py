"""Publishes the rows of a chunk in which a topic differs from its table, so that a reader that adds up events counts each row once.

A row that the topic lacks is a read event, and one that it has with other content is an update. The other rows are skipped. An update
has the topic's former row, even if the database does not log that for its own updates.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, final

from odradek.client.producer.core.partitioner import partition_of_key
from odradek.connect.cdc.common.column_chunks import ColumnChunk
from odradek.connect.cdc.common.envelope import OddRow
from odradek.connect.cdc.repair.chunk_rows import ChunkRows, EventForm
from odradek.connect.cdc.repair.key_differences import DIFFERENT, KeyDifferences, key_id
from odradek.connect.cdc.repair.state import TableState
from odradek.connect.cdc.repair.stored_events import StoredEvents
from odradek.connect.data.losses import counting_losses
from odradek.connect.data.record import ConnectHeader, ConnectRecord
from odradek.connect.tasks.conversion import SourceOutlet
from odradek.connect.tasks.source_writing import Row, large_rows


@final
class DifferingRows:
    def __init__(
        self,
        index: KeyDifferences,
        chunk_rows: ChunkRows,
        outlet: SourceOutlet,
        events: StoredEvents,
        partition_count: int,
        equal_form: EventForm | None,
        *,
        hides_former_values: bool,
    ) -> None:
        """With an `equal_form`, the rows that do not differ are published too. With `hides_former_values`, `before` equals `after`."""
        self._hides_former_values = hides_former_values
        self._index, self._chunk_rows, self._outlet, self._events = index, chunk_rows, outlet, events
        self._partition_count, self._equal_form = partition_count, equal_form
        # The form of most rows in the last chunk. A chunk is converted again for each other form that it needs.
        self._usual_form = equal_form or EventForm.UPDATE

    async def send(self, state: TableState, chunk: ColumnChunk, source: Mapping[str, Any], marks: Sequence[ConnectHeader]) -> None:
        """It needs the turn, and the index must have all changes of the stream."""
        converted = {self._usual_form: self._converted(chunk, source, marks, self._usual_form)}
        differences = self._index.differences_of(converted[self._usual_form])
        forms: dict[bytes, EventForm | None] = dict.fromkeys(converted[self._usual_form], self._equal_form)
        forms.update((key, EventForm.UPDATE if kind == DIFFERENT else EventForm.READ) for key, (kind, _) in differences.items())
        rows: list[Row] = []
        records: list[ConnectRecord] = []
        for key, form in forms.items():
            if form is None:
                continue
            if form not in converted:
                with counting_losses(None):
                    converted[form] = self._converted(chunk, source, marks, form)
            event = converted[form][key]
            if key in differences and (stored := differences[key][1]) is not None:
                event = self._with_former_row(event, stored, chunk)
            if isinstance(event, ConnectRecord):
                records.append(event)
            else:
                rows.append(event)
        self._usual_form = max(converted, key=list(forms.values()).count)
        await self._chunk_rows.send_converted(state, chunk, rows, records)

    def _converted(
        self, chunk: ColumnChunk, source: Mapping[str, Any], marks: Sequence[ConnectHeader], form: EventForm
    ) -> dict[bytes, Row | ConnectRecord]:
        """By the ID of the key."""
        rows, records = self._chunk_rows.convert(chunk, source, marks, form)
        events: dict[bytes, Row | ConnectRecord] = {self._key_id(row[0]): row for row in rows}
        for record in records:
            with counting_losses(None):
                written = self._outlet.write(record, has_value=False)
            events[self._key_id(written and written.key)] = record
        return events

    def _key_id(self, key: bytes | None) -> bytes:
        return key_id(partition_of_key(key or b"", self._partition_count), key or b"")

    def _with_former_row(self, event: Row | ConnectRecord, stored: bytes, chunk: ColumnChunk) -> Row | ConnectRecord:
        """The event stays without it if it has substitutes, or would become too large."""
        row = event if isinstance(event, tuple) else self._serialized(event)
        hidden = set(chunk.builder.field_names.values()) if self._hides_former_values else chunk.builder.masked_fields
        value = None if row is None else self._events.with_former_row(row, stored, hidden)
        if row is None or value is None:
            return event
        update: Row = (row[0], value, *row[2:])
        return event if large_rows([update], self._chunk_rows.record_bytes_max(chunk.builder.topic)) else update

    def _serialized(self, record: ConnectRecord) -> Row | None:
        written = None if isinstance(record.value["after"], OddRow) else self._outlet.write(record)
        return written and (written.key, written.value, written.partition, written.timestamp_ms, written.headers)
