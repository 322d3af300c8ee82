"""Decodes the records of a declared stream into columns. A record that has no value or cannot be read is not a row."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Final, final

import pyarrow as pa
import pyarrow.compute as pc

from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.consumer.partition_reader import ReadBatches
from odradek.serde.frame import VALUE_HEADER
from odradek.sql.engines.adhoc.bulk_decoding import KeyDecoder, ValueDecoder, value_decoder
from odradek.sql.engines.adhoc.cached_scan import Decoding
from odradek.sql.engines.adhoc.conditions import Span
from odradek.sql.engines.adhoc.raw_records import byte_strings, raw_batches_within, records_of
from odradek.sql.engines.adhoc.registered_columns import has_header
from odradek.sql.engines.adhoc.schema_lookups import SchemaLookups, fingerprint
from odradek.sql.engines.adhoc.sources import ColumnBatch
from odradek.sql.engines.duck.storage import storage_of
from odradek.sql.errors import FormatError
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.key_checks import FRAME_BYTES
from odradek.sql.language.rows.source_rows import source_columns, warning_reader
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import Row

OnSkip = Callable[[ConsumerRecord, FormatError], None]
OnAmbiguous = Callable[[ConsumerRecord, str], None]

_RAW_NAMES: Final = {"ROWTIME": "timestamp", "ROWPARTITION": "partition", "ROWOFFSET": "offset"}


def stream_decoding(source: Source, used: Sequence[Column], formats: Formats, on_skip: OnSkip, on_ambiguous: OnAmbiguous) -> Decoding:
    lookups = SchemaLookups(formats)
    checks = formats.truncates, formats.checks_doubles, formats.keeps_json, source.key_format.checks_keys, source.key_format.likely_format
    stream = fingerprint(source.schema, source.key_format, source.value_format, source.window, source.timestamp, *checks)
    return Decoding(
        decode=_StreamDecoder(source, used, lookups.formats, on_skip, on_ambiguous).decode,
        columns=[(stream, column.name) for column in used],
        marker=stream,
        lookups=lookups,
    )


def _bulk_decoder(source: Source, used: Sequence[Column], formats: Formats) -> ValueDecoder | None:
    if source.key_format.uses_registry or source.window or source.timestamp or any(column in source.schema.headers for column in used):
        return None
    return value_decoder(source, {column.name for column in used}, formats)


@final
class _StreamDecoder:
    def __init__(self, source: Source, used: Sequence[Column], formats: Formats, on_skip: OnSkip, on_ambiguous: OnAmbiguous) -> None:
        self._source = source
        self._names = {column.name for column in used}
        self._storages = {source_columns(source).index(column): storage_of(column.type) for column in used}
        self._formats = formats
        self._on_skip = on_skip
        self._on_ambiguous = on_ambiguous
        self._ambiguity_of = formats.key_ambiguity(source.key_format, source.schema.keys, source.topic)
        self._read_row: Callable[[ConsumerRecord], Row | None] | None = None
        self._used = used
        self._bulk = _bulk_decoder(source, used, formats)
        self._keys = KeyDecoder(source, self._names, formats)

    def decode(self, read: ReadBatches, timestamps: Span) -> Iterator[ColumnBatch]:
        next_offset = 0
        if self._bulk is not None:
            for raw in raw_batches_within(read, timestamps):
                batch = self._in_bulk(raw, self._bulk)
                if batch is None:
                    break
                yield batch
                next_offset = raw["offset"][-1].as_py() + 1
            else:
                return
        # A JSON reader stops validating the unused fields that it has seen. A chunk's rows must not depend on the chunks before it.
        if self._read_row is None or self._source.value_format.name in ("JSON", "JSON_SR"):
            self._read_row = warning_reader(self._source, self._formats, self._names, self._on_ambiguous)
        for records in records_of(read, next_offset):
            wanted = records
            if timestamps != Span():
                wanted = [record for record in records if record.timestamp_ms in timestamps]
            yield self._one_by_one(wanted, self._read_row)

    def _in_bulk(self, records: pa.RecordBatch, bulk: ValueDecoder) -> ColumnBatch | None:
        """Return None if any record is unusual."""
        if records["value"].null_count:
            records = records.filter(records["value"].is_valid())
        if self._has_ambiguous_key(records["key"]):
            return None
        if self._source.value_format.uses_registry and has_header(records, VALUE_HEADER):
            return None
        values = bulk.decode(records["value"])
        if values is None:
            return None
        arrays = self._keys.decode(records["key"])
        if arrays is None:
            return None
        arrays.update(zip(bulk.names, values, strict=True))
        for name in self._names - arrays.keys():
            arrays[name] = records[_RAW_NAMES[name]].cast(pa.int64())
        return ColumnBatch(len(records), [arrays[column.name] for column in self._used])

    def _has_ambiguous_key(self, keys: pa.Array) -> bool:
        if self._ambiguity_of is None:
            return False
        # Small numbers are the usual keys, and they are neither JSON nor have a schema id.
        candidates = keys.filter(pc.invert(pc.starts_with(keys, "\0" * FRAME_BYTES)))
        return any(map(self._ambiguity_of, filter(None, byte_strings(candidates))))

    def _one_by_one(self, records: list[ConsumerRecord], read_row: Callable[[ConsumerRecord], Row | None]) -> ColumnBatch:
        rows = []
        for record in records:
            try:
                row = read_row(record)
            except FormatError as error:
                self._on_skip(record, error)
                continue
            if row is not None:
                rows.append(row)
        return ColumnBatch(len(rows), [storage.array([row[index] for row in rows]) for index, storage in self._storages.items()])
