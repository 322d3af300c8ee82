"""Turns the columns of a snapshot chunk into serialized records. Only an unusual row becomes a `ConnectRecord`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from odradek.connect.connectors.cdc.column_chunks import ColumnChunk
from odradek.connect.data.errors import DataError
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.errors import RetriableError
from odradek.connect.tasks.batch_conversion import BatchConversion
from odradek.connect.tasks.source_writing import Row, large_rows


def convert_chunk(
    batches: BatchConversion | None, chunk: ColumnChunk, source: Mapping[str, Any], record_bytes_max: int
) -> tuple[list[Row], list[ConnectRecord]]:
    """The serialized rows, and the records that need the general path. Raises UnconvertibleValue."""

    def record(index: int) -> ConnectRecord:
        return chunk.builder.record("r", None, chunk.row(index), source, source["ts_ms"])

    rows = None if batches is None else _serialized(batches, chunk, record(0))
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
