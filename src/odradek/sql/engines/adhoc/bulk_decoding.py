"""Decodes the keys or values of many records into columns. Ad hoc queries, views and persistent queries share these decoders.

    {"page": "/a", "cents": 5}
    {"page": "/b", "cents": 7}    ->    PAGE ["/a", "/b"], CENTS [5, 7]

The readers of `Formats` define the results. A decoder declines the whole batch if any record needs a conversion or has an error, as
`{"cents": "5"}` and `{"cents":` do. The caller then passes those records to a reader, so only the readers coerce values and report errors.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from functools import cached_property, partial
from operator import attrgetter
from typing import Final, NamedTuple, TypeVar, final

import pyarrow as pa
import pyarrow.compute as pc

from odradek.records.record import Header
from odradek.serde.frame import KEY_HEADER, VALUE_HEADER
from odradek.sql.engines.adhoc import json_times
from odradek.sql.engines.adhoc.arrays import python_type_of
from odradek.sql.engines.adhoc.json_fields import can_decode, decode_fields
from odradek.sql.engines.adhoc.raw_records import byte_strings
from odradek.sql.engines.adhoc.registered_columns import RegisteredColumns
from odradek.sql.engines.duck.storage import storage_of
from odradek.sql.errors import FormatError
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.double_range import EXTREME_NUMBER
from odradek.sql.language.rows.source_rows import key_reader
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import (
    BIGINT,
    DATE,
    INTEGER,
    STRING,
    TIMESTAMP,
    TIMESTAMP_TZ,
    TIMESTAMP_US,
    Primitive,
    Row,
    SqlType,
)
from odradek.streams.records import RawRecord

T = TypeVar("T")

# The most records that are decoded together. If such a run is declined, each of its pieces is tried once more.
RUN_RECORDS: Final = 8_192
PIECE_RECORDS: Final = 1_024


class ValueDecoder(NamedTuple):
    """`decode` returns the columns with these names, or None. It takes values without nulls, whose records have no schema id header."""

    names: list[str]
    decode: Callable[[pa.Array], list[pa.Array] | None]


def value_decoder(source: Source, used: Collection[str], formats: Formats) -> ValueDecoder | None:
    """Return None if only a reader can decode the source's values."""
    spec, values = source.value_format, source.schema.values
    if spec.unwrap or not values or spec.has_standard_encoding or spec.is_debezium:
        return None
    if spec.name == "JSON":
        return _json_decoder([column for column in values if column.name in used], formats)
    if spec.name == "AVRO":
        # A query that only counts must still skip unreadable records.
        indexes = [index for index, column in enumerate(values) if column.name in used] or [0]
        reader = RegisteredColumns(
            formats, spec, values, source.topic, indexes, is_key=False, on_misfit=lambda *_: None, checks_unused=True
        )
        return ValueDecoder([values[index].name for index in indexes], reader.decode_regular)
    return None


def _json_decoder(columns: Sequence[Column], formats: Formats) -> ValueDecoder | None:
    if formats.is_inferred and any(column.label is None for column in columns):
        return None
    fields = {column.standard_name if formats.is_inferred else column.name: column.type for column in columns}
    written = {key: _written_type(sql_type) for key, sql_type in fields.items()}
    if not can_decode(written, folds_case=not formats.is_inferred):
        return None
    return ValueDecoder([column.name for column in columns], partial(_decode_json, fields, written, formats))


def has_scalar_array(sql_type: SqlType) -> bool:
    """Whether `to_pylist` gives the values of such a column as the readers do."""
    return python_type_of(sql_type) is not None or pa.types.is_decimal(storage_of(sql_type).arrow)


def _written_type(sql_type: SqlType) -> SqlType:
    """Return the type that a column's values usually have in JSON."""
    if sql_type in (TIMESTAMP_US, TIMESTAMP_TZ) or (isinstance(sql_type, Primitive) and sql_type.accepts_text):
        return STRING
    return BIGINT if sql_type == TIMESTAMP else INTEGER if sql_type == DATE else sql_type


def _decode_json(
    fields: Mapping[str, SqlType], written: Mapping[str, SqlType], formats: Formats, values: pa.Array
) -> list[pa.Array] | None:
    arrays = decode_fields(values, written, folds_case=not formats.is_inferred)
    if arrays is None or (formats.checks_doubles and _may_have_underflow(values, arrays)):
        return None
    try:
        return [
            json_times.parsed_strictly(array, sql_type, is_inferred=formats.is_inferred) if written[name] == STRING != sql_type else array
            for array, (name, sql_type) in zip(arrays, fields.items(), strict=True)
        ]
    except pa.ArrowInvalid:
        return None


def _may_have_underflow(values: pa.Array, arrays: Sequence[pa.Array]) -> bool:
    """`decode_fields` declines an overflow itself."""
    zeros = (values.filter(pc.equal(array, 0.0)) for array in arrays if pa.types.is_floating(array.type))
    return any(pc.any(pc.match_substring_regex(records, EXTREME_NUMBER)).as_py() for records in zeros if len(records))


@final
class KeyDecoder:
    """For a source without windows. A key that cannot be read skips its record, so even unused keys are checked."""

    def __init__(self, source: Source, used: Collection[str], formats: Formats) -> None:
        self._source, self._used, self._formats = source, used, formats

    @cached_property
    def _read_key(self) -> Callable[[bytes | None, Sequence[Header]], Row]:
        return key_reader(self._source, self._formats)

    def decode(self, keys: pa.Array) -> dict[str, pa.Array] | None:
        """Return the used columns by name, or None. The records must have no schema id header."""
        columns, spec = self._source.schema.keys, self._source.key_format
        if not columns:
            return {}
        try:
            if spec.name == "KAFKA" and columns[0].type == STRING and not (spec.checks_keys and _may_have_records(keys)):
                return {columns[0].name: keys.cast(pa.string())}
            rows = [self._read_key(key, ()) for key in byte_strings(keys)]
        except FormatError, pa.ArrowInvalid:
            return None
        return {
            column.name: storage_of(column.type).array([row[index] for row in rows])
            for index, column in enumerate(columns)
            if column.name in self._used
        }


def _may_have_records(keys: pa.Array) -> bool:
    return any(pc.any(pc.starts_with(keys, start)).as_py() for start in ("{", "\0"))


def has_id_headers(records: Sequence[RawRecord]) -> bool:
    all_headers = filter(None, map(attrgetter("headers"), records))
    return any(name in (KEY_HEADER, VALUE_HEADER) for headers in all_headers for name, _ in headers)


def decoded_runs(
    records: Sequence[RawRecord], decode: Callable[[Sequence[RawRecord]], T | None]
) -> Iterator[tuple[Sequence[RawRecord], T | None]]:
    """Yield all records in order, in runs. Each comes with the result of `decode`, which is None for a run that has an unusual record."""
    for run in _slices(records, RUN_RECORDS):
        decoded = decode(run)
        if decoded is not None or len(run) <= PIECE_RECORDS:
            yield run, decoded
        else:
            yield from ((piece, decode(piece)) for piece in _slices(run, PIECE_RECORDS))


def _slices(records: Sequence[RawRecord], size: int) -> Iterator[Sequence[RawRecord]]:
    return (records[start : start + size] for start in range(0, len(records), size))
