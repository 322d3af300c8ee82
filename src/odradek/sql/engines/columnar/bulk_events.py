"""Decodes many Avro change events into a batch of a table's layout, without an object for each record.

`ChangeRows` defines the results. This module declines the records for which it would report anything, and those with unusual schemas.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from itertools import pairwise
from math import ceil
from typing import Final, NamedTuple, final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from odradek.changes.channels import REPAIR_HEADER
from odradek.changes.differences import is_same_key
from odradek.changes.envelopes import DELETE, ROW_OPERATIONS, SCHEMAS_CACHED, field_type
from odradek.changes.order import POSITION_MAX, Stamp, log_position
from odradek.changes.reader import ROUTED_KEY, ChangeReader, table_version
from odradek.changes.versions import TableVersion
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.avro_parsing import parse_avro
from odradek.serde.errors import SerdeError
from odradek.serde.formats.codec import open_codec
from odradek.serde.frame import KEY_HEADER, VALUE_HEADER
from odradek.sql.engines.adhoc.avro_columns import Read
from odradek.sql.engines.adhoc.avro_cursor import AvroCursor, Irregular, Numbers
from odradek.sql.engines.adhoc.raw_records import value_bounds
from odradek.sql.engines.columnar.arrays import arrow_of, flags_of, numbers_of
from odradek.sql.engines.columnar.bulk_conversions import ConvertArray, column_conversion
from odradek.sql.engines.columnar.event_fields import Wanted, field_reader
from odradek.sql.engines.columnar.table_layout import TableLayout
from odradek.sql.errors import SqlError
from odradek.sql.language.formats.codecs import Formats
from odradek.values.model import ANY, Type, TypeTooLarge

# Fewer records are faster one by one.
RECORDS_MIN: Final = 128
_DIVISOR: Final = 8
_PREFIX_BYTES: Final = 5
_NO_ID: Final = -1
_SOURCE_KINDS: Final = {"lsn": "int", "pos": "int", "file": "string", "snapshot": "string"}
_EVENT_FIELDS: Final[Wanted] = {"op": True, "after": True, "source": dict.fromkeys(_SOURCE_KINDS, True)}


class _Decoder(NamedTuple):
    """For one key schema and one value schema."""

    read_key: Read
    read_event: Read
    # The field and the conversion of each column that the schemas have.
    columns: dict[str, tuple[str, ConvertArray]]
    version: TableVersion
    tombstone_version: TableVersion


@final
class BulkEvents:
    """Takes batches with `RAW_SCHEMA` from one partition. It updates `events` as if that had read the decoded records."""

    def __init__(self, layout: TableLayout, formats: Formats, events: ChangeReader) -> None:
        source = layout.source
        has_only_avro = all(spec.name == "AVRO" and not spec.reader_id for spec in (source.key_format, source.value_format))
        has_only_fields = not source.schema.headers and source.timestamp is None
        self._registry = formats.registry if has_only_avro and has_only_fields else None
        self._layout = layout
        self._events = events
        self._decoders: dict[tuple[int, int], _Decoder | None] = {}

    def runs(self, records: pa.RecordBatch) -> deque[pa.RecordBatch]:
        """Divide the records where one of their schemas changes."""
        bounds = {0, len(records)}
        for part in ("key", "value") if self._registry is not None else ():
            rows = np.flatnonzero(flags_of(records[part].is_valid()))
            bounds.update(rows[1:][np.diff(_schema_ids(records[part])[rows]) != 0].tolist())
        return deque(records[start:end] for start, end in pairwise(sorted(bounds)))

    def divide(self, declined: pa.RecordBatch) -> list[pa.RecordBatch]:
        """Return smaller parts, most of which `decode` may accept, or none if the records are to be read one by one."""
        if len(declined) < _DIVISOR * RECORDS_MIN:
            return []
        size = ceil(len(declined) / _DIVISOR)
        return [declined.slice(start, size) for start in range(0, len(declined), size)]

    def decode(self, records: pa.RecordBatch, tag_number: Callable[[str], int]) -> pa.RecordBatch | None:
        """Decode one of the `runs`, or return None without any effect."""
        if self._registry is None or len(records) < RECORDS_MIN or records["key"].null_count:
            return None
        ids = int(_schema_ids(records["key"][:1])[0]), int(_schema_ids(records["value"]).max())
        if _NO_ID in ids or _has_header(records, (KEY_HEADER, VALUE_HEADER)).any():
            return None
        if ids not in self._decoders:
            if len(self._decoders) >= SCHEMAS_CACHED:
                del self._decoders[next(iter(self._decoders))]
            self._decoders[ids] = self._new_decoder(*ids)
        decoder = self._decoders[ids]
        try:
            return None if decoder is None else self._changes(records, decoder, tag_number)
        except Irregular, pa.ArrowInvalid:
            return None

    def _changes(self, records: pa.RecordBatch, decoder: _Decoder, tag_number: Callable[[str], int]) -> pa.RecordBatch:
        key_fields = _fields(_read_all(decoder.read_key, records["key"]))
        event = _fields(_read_all(decoder.read_event, records["value"]))
        is_event = flags_of(records["value"].is_valid())
        has_row = flags_of(event["after"].is_valid())
        is_regular = np.where(has_row, _is_in(event["op"], ROW_OPERATIONS), ~is_event | _is_in(event["op"], [DELETE]))
        if not is_regular.all():
            raise Irregular
        columns = self._columns(decoder, key_fields, _fields(event["after"]), has_row)
        keys = self._layout.stored_keys(columns[: len(key_fields)])

        source = _fields(event["source"])
        has_position, own_positions = _log_positions(source)
        stamps = self._stamps(records, has_position, own_positions)
        shows_version = has_row | ~_has_header(records, [REPAIR_HEADER])
        for version, is_shown in ((decoder.version, is_event), (decoder.tombstone_version, ~is_event)):
            for stamp in _extremes(stamps, is_shown & shows_version):
                self._events.versions.note(version, stamp)
        is_snapshot = _is_in(event["op"], ["r"]) & has_position & ~_is_in(source["snapshot"], [None, "false", "incremental"])
        for position in np.unique(own_positions[is_snapshot]):
            self._events.versions.note_snapshot(_extremes(stamps, is_snapshot & (own_positions == position))[0])

        tags = has_row.astype(np.int32) * np.int32(tag_number(decoder.version.id))
        return pa.RecordBatch.from_arrays([keys, *map(arrow_of, (*stamps, tags, has_row)), *columns], schema=self._layout.schema)

    def _columns(self, decoder: _Decoder, key: dict[str, pa.Array], row: dict[str, pa.Array], has_row: Numbers) -> list[pa.Array]:
        layout, arrays = self._layout, []
        for column in layout.columns:
            if column.name in decoder.columns:
                field, convert = decoder.columns[column.name]
                arrays.append(convert(key[field] if column.part == "key" else row[field]))
            else:
                choices = layout.storages[column.name].array([None, layout.missing_values.get(column.name)])
                arrays.append(choices.take(arrow_of(has_row.astype(np.int8))))
        return arrays

    def _stamps(self, records: pa.RecordBatch, has_position: Numbers, own_positions: Numbers) -> list[Numbers]:
        """Return the four parts of the stamps, and advance `events` past the records."""
        events = self._events
        partition = records["partition"][0].as_py()
        offsets = numbers_of(records["offset"]).copy()
        # A record without a log position has that of the previous event.
        previous = np.maximum.accumulate(np.where(has_position, np.arange(len(records)), -1))
        positions = np.where(previous >= 0, own_positions[previous], events.positions.get(partition, 0))
        stamps = [numbers_of(records["timestamp"]).copy(), positions, np.full(len(records), partition, np.int64), offsets]
        expected = np.append(events.next_offsets.get(partition, offsets[0]), offsets[:-1] + 1)
        for stamp in _extremes(stamps, offsets - expected > 1):
            events.versions.note_gap(stamp)
        events.next_offsets[partition] = int(offsets[-1]) + 1
        if has_position.any():
            events.positions[partition] = int(positions[-1])
        return stamps

    def _new_decoder(self, key_id: int, value_id: int) -> _Decoder | None:
        try:
            key_type, read_key = self._open(key_id, True)
            event_type, read_event = self._open(value_id, _EVENT_FIELDS)
        except Irregular, TypeTooLarge:
            return None
        key_names = tuple(field.name for field in key_type.fields)
        declared = [column.name for column in self._layout.source.schema.keys]
        if len(key_names) != len(declared) or not is_same_key(key_names, declared) or ROUTED_KEY in key_names:
            return None
        if key_type.is_nullable or not _is_usual_envelope(event_type):
            return None
        version = table_version(event_type, key_names)
        columns = {}
        for column in self._layout.columns:
            fields = (key_type if column.part == "key" else field_type(event_type, "after")).fields
            matches = [field for field in fields if field.name.upper() == column.name]
            if len(matches) > 1 or column.name != column.name.upper():
                return None
            for field in matches:
                try:
                    columns[column.name] = field.name, column_conversion(field.type, column, is_from_postgres=version.has_fixed_order)
                except SqlError:
                    return None
        return _Decoder(read_key, read_event, columns, version, table_version(ANY, key_names))

    def _open(self, schema_id: int, wanted: Wanted) -> tuple[Type, Read]:
        assert self._registry is not None
        schema = self._registry.schema(schema_id)
        if schema is None or schema.schema_type is not SchemaType.AVRO:
            raise Irregular
        referenced = self._registry.referenced(schema)
        try:
            parsed = parse_avro(schema.text, {name: other.text for name, other in referenced.items()}, is_strict=False)
            return open_codec(schema, referenced).type, field_reader(parsed.root, parsed.types, wanted)
        except SerdeError as error:
            raise Irregular from error


def _is_usual_envelope(event: Type) -> bool:
    kinds = {field.name: field.type.kind for field in event.fields}
    source_kinds = {field.name: field.type.kind for field in field_type(event, "source").fields if field.name in _SOURCE_KINDS}
    has_fields = kinds.items() >= {("op", "string"), ("after", "struct"), ("source", "struct")} and bool(field_type(event, "after").fields)
    has_one_position = source_kinds.keys() in ({"snapshot", "lsn"}, {"snapshot", "file", "pos"})
    return has_fields and has_one_position and source_kinds.items() <= _SOURCE_KINDS.items()


def _schema_ids(data: pa.Array) -> Numbers:
    ids = np.full(len(data), _NO_ID, np.int64)
    if data.null_count < len(data):
        buffer, starts, ends = value_bounds(data)
        rows = np.flatnonzero(ends - starts >= _PREFIX_BYTES)
        prefixes = np.frombuffer(buffer, np.uint8)[starts[rows, None] + np.arange(_PREFIX_BYTES)]
        ids[rows] = np.where(prefixes[:, 0] == 0, prefixes[:, 1:].copy().view(">u4")[:, 0].astype(np.int64), _NO_ID)
    return ids


def _read_all(read: Read, data: pa.Array) -> pa.Array:
    buffer, starts, ends = value_bounds(data)
    is_present = flags_of(data.is_valid())
    struct, after = read(AvroCursor(buffer), starts[is_present] + _PREFIX_BYTES)
    if (after != ends[is_present]).any():
        raise Irregular
    return struct.take(pa.array(is_present.cumsum() - 1, mask=~is_present)) if data.null_count else struct


def _fields(struct: pa.Array) -> dict[str, pa.Array]:
    return {field.name: array for field, array in zip(struct.type, struct.flatten(), strict=True)}


def _is_in(texts: pa.Array, choices: Sequence[str | None]) -> Numbers:
    return flags_of(pc.is_in(texts, pa.array(choices, pa.string())))


def _has_header(records: pa.RecordBatch, names: Sequence[str]) -> Numbers:
    headers = records["headers"]
    found = np.zeros(len(records), bool)
    owners = np.repeat(np.arange(len(records)), numbers_of(headers.value_lengths().fill_null(0), np.int32))
    found[owners[_is_in(headers.flatten().field("key"), names)]] = True
    return found


def _log_positions(source: dict[str, pa.Array]) -> tuple[Numbers, Numbers]:
    """`log_position` for many events. Return which of them have one, and the positions."""
    if "lsn" in source:
        positions = source["lsn"]
    else:
        files = source["file"].dictionary_encode()
        starts = [log_position({"file": name, "pos": 0}) for name in files.dictionary.to_pylist()]
        positions = pc.add(pa.array(starts, pa.int64()).take(files.indices), source["pos"])
    return flags_of(positions.is_valid()), numbers_of(positions.fill_null(0)) & POSITION_MAX


def _extremes(stamps: Sequence[Numbers], is_chosen: Numbers) -> list[Stamp]:
    """Return the smallest and the largest of the chosen stamps, if there are any."""
    found = []
    for extreme in (np.min, np.max) if is_chosen.any() else ():
        rows = np.flatnonzero(is_chosen)
        for part in stamps:
            rows = rows[part[rows] == extreme(part[rows])]
        timestamp_ms, position, partition, offset = (int(part[rows[0]]) for part in stamps)
        found.append((timestamp_ms, position, partition, offset))
    return found
