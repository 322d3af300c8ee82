"""Publishes the chunks of first snapshots and repairs. Columns become serialized records, and only an unusual row a `ConnectRecord`."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, final

from odradek.connect.connectors.cdc.column_chunks import ColumnChunk
from odradek.connect.connectors.cdc.envelope import UnconvertibleValue
from odradek.connect.connectors.cdc.incremental import UnreadableTable
from odradek.connect.data.errors import DataError
from odradek.connect.data.record import ConnectHeader, ConnectRecord
from odradek.connect.plugin.errors import RetriableError
from odradek.connect.repair.odd_values import OddValues
from odradek.connect.repair.state import TABLE, TableState, partition_of
from odradek.connect.repair.turns import Output
from odradek.connect.tasks.batch_conversion import BatchConversion
from odradek.connect.tasks.conversion import SourceOutlet
from odradek.connect.tasks.source_writing import Row, large_rows


@final
class ChunkRows:
    """Its methods raise UnreadableTable. Each row gets the `marks` as additional headers."""

    def __init__(self, outlet: SourceOutlet, output: Output, odd_values: OddValues, record_bytes_max: Callable[[str], int]) -> None:
        self._outlet, self._output, self._odd_values, self._record_bytes_max = outlet, output, odd_values, record_bytes_max

    def convert(
        self, chunk: ColumnChunk, source: Mapping[str, Any], marks: Sequence[ConnectHeader]
    ) -> tuple[list[Row], list[ConnectRecord]]:
        # `OddValues` must see the records of a repair, which may replace its rows.
        batches = None if marks and self._odd_values.columns(str(chunk.builder.table)) else self._outlet.batches
        try:
            return convert_chunk(batches, chunk, {**source, "snapshot": "incremental"}, self._record_bytes_max(chunk.builder.topic), marks)
        except UnconvertibleValue as error:
            raise UnreadableTable(str(error)) from error

    async def send(self, state: TableState, chunk: ColumnChunk, source: Mapping[str, Any], marks: Sequence[ConnectHeader] = ()) -> None:
        """It needs the turn. `state` has the table's position before the chunk."""
        rows, records = self.convert(chunk, source, marks)
        partition, offset = partition_of(TABLE, str(chunk.builder.table)), state._asdict()
        for record in records:
            record.source_partition, record.source_offset = partition, offset
        if rows:
            await self._output.send_serialized(chunk.builder.topic, rows, partition, offset)
        await self._output.send(records)


def convert_chunk(
    batches: BatchConversion | None, chunk: ColumnChunk, source: Mapping[str, Any], record_bytes_max: int, marks: Sequence[ConnectHeader]
) -> tuple[list[Row], list[ConnectRecord]]:
    """The serialized rows, and the records that need the general path. Raises UnconvertibleValue."""
    sample = chunk.builder.record("r", None, chunk.row(0), source, source["ts_ms"])
    # Records that share their tuple of headers convert it only once.
    sample.headers = (*sample.headers, *marks)

    def record(index: int) -> ConnectRecord:
        event = chunk.builder.record("r", None, chunk.row(index), source, source["ts_ms"]) if index else sample
        event.headers = sample.headers
        return event

    rows = None if batches is None else _serialized(batches, chunk, sample)
    if rows is None:
        return [], list(map(record, range(chunk.row_count)))
    # The general path checks the size of a large record exactly.
    unusual = set(large_rows(rows, record_bytes_max))
    unusual.update(index for index, row in enumerate(rows) if not row[0] or not row[1])
    if not unusual:
        return rows, []
    return [row for index, row in enumerate(rows) if index not in unusual], list(map(record, sorted(unusual)))


def _serialized(batches: BatchConversion, chunk: ColumnChunk, sample: ConnectRecord) -> list[Row] | None:
    # Connect loads fastavro only for a connector that writes Avro.
    from odradek.serde.avro_batch_encoder import RecordColumns

    builder, count = chunk.builder, chunk.row_count
    if sample.value_schema is not builder.schema:
        return None
    keys, fields = builder.convert_columns(chunk.columns)
    events = RecordColumns(count, {"after": RecordColumns(count, fields)}, sample.value)
    try:
        return batches.of_columns(sample, RecordColumns(count, keys), events, sample.value["ts_ms"])
    except (DataError, RetriableError):
        return None  # the general path retries, or reports the error
