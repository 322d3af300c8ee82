"""Decodes the records of a declared stream into columns. A record that has no value or cannot be read is not a row."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Final, NamedTuple, final

import pyarrow as pa
import pyarrow.compute as pc

from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.consumer.partition_reader import ReadBatches
from odradek.sql.engines.adhoc.cached_scan import Decoding
from odradek.sql.engines.adhoc.conditions import Span
from odradek.sql.engines.adhoc.json_fields import can_decode, decode_fields
from odradek.sql.engines.adhoc.raw_records import byte_strings, raw_batches_within, records_of
from odradek.sql.engines.adhoc.registered_columns import RegisteredColumns
from odradek.sql.engines.adhoc.schema_lookups import SchemaLookups, fingerprint
from odradek.sql.engines.adhoc.sources import ColumnBatch
from odradek.sql.engines.duck.storage import storage_of
from odradek.sql.errors import FormatError
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.key_checks import FRAME_BYTES
from odradek.sql.language.rows.source_rows import key_reader, source_columns, warning_reader
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import STRING, Row

OnSkip = Callable[[ConsumerRecord, str], None]

_RAW_NAMES: Final = {"ROWTIME": "timestamp", "ROWPARTITION": "partition", "ROWOFFSET": "offset"}


def stream_decoding(source: Source, used: Sequence[Column], formats: Formats, on_skip: OnSkip, on_ambiguous: OnSkip) -> Decoding:
    lookups = SchemaLookups(formats)
    checks = formats.truncates, source.key_format.checks_keys, source.key_format.likely_format
    stream = fingerprint(source.schema, source.key_format, source.value_format, source.window, source.timestamp, *checks)
    return Decoding(
        decode=_StreamDecoder(source, used, lookups.formats, on_skip, on_ambiguous).decode,
        columns=[(stream, column.name) for column in used],
        marker=stream,
        lookups=lookups,
    )


class _BulkDecoder(NamedTuple):
    """`decode` returns the value columns with these names, or None if any record is unusual."""

    names: list[str]
    decode: Callable[[pa.RecordBatch], list[pa.Array] | None]


def _bulk_decoder(source: Source, used: Sequence[Column], formats: Formats) -> _BulkDecoder | None:
    spec, values = source.value_format, source.schema.values
    if spec.unwrap or not values or source.key_format.uses_registry or source.window or source.timestamp or spec.has_standard_encoding:
        return None
    if any(column in source.schema.headers for column in used):
        return None
    fields = {column.name: column.type for column in values if column in used}
    if spec.name == "JSON" and can_decode(fields, folds_case=True):
        return _BulkDecoder(list(fields), lambda records: decode_fields(records["value"], fields, folds_case=True))
    if spec.name == "AVRO":
        # A query that only counts must still skip unreadable records.
        indexes = [index for index, column in enumerate(values) if column in used] or [0]
        reader = RegisteredColumns(formats, spec, values, source.topic, indexes, is_key=False, on_misfit=lambda _: None, checks_unused=True)
        return _BulkDecoder([values[index].name for index in indexes], reader.decode_regular)
    return None


def _may_have_records(keys: pa.Array) -> bool:
    return any(pc.any(pc.starts_with(keys, start)).as_py() for start in ("{", "\0"))


@final
class _StreamDecoder:
    def __init__(self, source: Source, used: Sequence[Column], formats: Formats, on_skip: OnSkip, on_ambiguous: OnSkip) -> None:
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

    def _in_bulk(self, records: pa.RecordBatch, bulk: _BulkDecoder) -> ColumnBatch | None:
        """Return None if any record is unusual."""
        if records["value"].null_count:
            records = records.filter(records["value"].is_valid())
        if self._has_ambiguous_key(records["key"]):
            return None
        values = bulk.decode(records)
        if values is None:
            return None
        try:
            arrays = self._key_columns(records["key"])
        except (FormatError, pa.ArrowInvalid):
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

    def _key_columns(self, keys: pa.Array) -> dict[str, pa.Array]:
        """A key that cannot be read skips its record, even if the query does not use it."""
        columns = self._source.schema.keys
        if not columns:
            return {}
        spec = self._source.key_format
        if spec.name == "KAFKA" and columns[0].type == STRING and not (spec.checks_keys and _may_have_records(keys)):
            return {columns[0].name: keys.cast(pa.string())}
        read_key = key_reader(self._source, self._formats)
        rows = [read_key(key, ()) for key in byte_strings(keys)]
        return {
            column.name: storage_of(column.type).array([row[index] for row in rows])
            for index, column in enumerate(columns)
            if column.name in self._names
        }

    def _one_by_one(self, records: list[ConsumerRecord], read_row: Callable[[ConsumerRecord], Row | None]) -> ColumnBatch:
        rows = []
        for record in records:
            try:
                row = read_row(record)
            except FormatError as error:
                self._on_skip(record, error.message)
                continue
            if row is not None:
                rows.append(row)
        return ColumnBatch(len(rows), [storage.array([row[index] for row in rows]) for index, storage in self._storages.items()])
