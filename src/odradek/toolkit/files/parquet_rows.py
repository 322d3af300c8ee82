"""Reads a Parquet file a batch at a time. A row becomes a JSON object, but a row of `topic export` becomes its record again."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from tempfile import TemporaryFile
from typing import Any, BinaryIO, Final

import pyarrow as pa
import pyarrow.compute as pc
from pyarrow import parquet

from odradek.base.errors import InvalidInput, Misuse
from odradek.base.path_checks import is_regular_file
from odradek.client.frames.frame_records import BLOCK_BYTES_MAX, plain_batches, timestamps_ms
from odradek.client.frames.json_rows import as_bytes, cell_texts, json_headers, json_rows
from odradek.records.record import Header
from odradek.tables.layout import Layout
from odradek.tables.record_columns import RAW_SCHEMA
from odradek.tables.topic_files import TOPIC_NOTE
from odradek.toolkit.files.input_record import InputRecord

_BATCH_ROWS_MAX: Final = 1_024
_BUFFER_BYTES: Final = 64 << 10


def parquet_records(file: BinaryIO, name: str, on_note: Callable[[str], None]) -> Iterator[InputRecord]:
    """Raises InvalidInput."""
    try:
        with ExitStack() as stack:
            if not file.seekable():
                # The index is at the end of the file.
                shutil.copyfileobj(file, copy := stack.enter_context(TemporaryFile()))
                file = copy
            opened = parquet.ParquetFile(file, buffer_size=_BUFFER_BYTES, pre_buffer=False)
            if is_export := _is_export(opened):
                on_note(f"{name} is a topic export, so its keys, values, headers and timestamps are restored")
            for batch in plain_batches(_batches(opened), lambda text: on_note(f"{name}: {text}")):
                yield from _exported(batch) if is_export else _rows(batch)
    except (pa.ArrowException, OSError, Misuse) as error:
        raise InvalidInput(f"{name} cannot be read as Parquet: {error}") from error


def value_columns(path: Path) -> pa.Schema | None:
    """Return the columns that become the fields of the values, or None if there are none or the file cannot be read."""
    if is_regular_file(path):
        with suppress(pa.ArrowException, OSError), parquet.ParquetFile(path) as opened:
            value = opened.schema_arrow.field("value").type if _is_export(opened) else pa.struct(opened.schema_arrow)
            return pa.schema(list(value)) if pa.types.is_struct(value) else None
    return None


def _is_export(opened: parquet.ParquetFile) -> bool:
    return TOPIC_NOTE.encode() in (opened.metadata.metadata or {}) and set(RAW_SCHEMA.names) <= set(opened.schema_arrow.names)


def _batches(opened: parquet.ParquetFile) -> Iterator[pa.RecordBatch]:
    for index in range(opened.num_row_groups):
        group = opened.metadata.row_group(index)
        count = max(1, min(_BATCH_ROWS_MAX, BLOCK_BYTES_MAX * group.num_rows // max(1, group.total_byte_size)))
        yield from opened.iter_batches(count, [index], use_threads=False)


def _rows(batch: pa.RecordBatch) -> Iterator[InputRecord]:
    headers = json_headers(batch.schema)
    return (InputRecord(row, headers=headers, is_frame_row=True) for row in json_rows(batch))


def _exported(batch: pa.RecordBatch) -> Iterator[InputRecord]:
    typed = Layout.of_schema(batch.schema).typed

    def restored(part: str) -> list[Any]:
        column = batch[part]
        if part not in typed and (pa.types.is_integer(column.type) or pa.types.is_floating(column.type)):
            # Java's numbers are big-endian.
            cells = as_bytes(pc.binary_reverse(column.view(pa.binary(column.type.byte_width)).cast(pa.binary())))
        else:
            cells = cell_texts(column)
        originals = batch[f"{part}_bytes"].to_pylist() if f"{part}_bytes" in batch.schema.names else cells
        return [cell if original is None else original for cell, original in zip(cells, originals, strict=True)]

    is_struct, times = pa.types.is_struct(batch["value"].type), timestamps_ms(batch["timestamp"], "timestamp")
    # A schema id no longer describes a part that was decoded.
    decoded = {f"__{part}_schema_id" for part in (*typed, *["value"] * is_struct)}
    for key, value, pairs, time_ms in zip(restored("key"), restored("value"), batch["headers"].to_pylist(), times, strict=True):
        headers = [Header(one["key"], one["value"]) for one in pairs or () if one["key"] not in decoded]
        yield InputRecord(value, key, headers=headers, timestamp_ms=time_ms, is_frame_row=is_struct)
