"""Reads the records of a source as rows, outside a topology."""

from __future__ import annotations

import struct
from collections.abc import Callable, Collection, Sequence
from typing import Any

from odradek.base.java.date_time_formatter import timestamp_parser
from odradek.client import ConsumerRecord, Header
from odradek.sql.errors import FormatError
from odradek.sql.language.catalog.model import PSEUDO_COLUMNS, WINDOW_COLUMNS, Source
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.functions.iso_time import finer_unit
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import TIMESTAMP_TZ, TIMESTAMP_US, Row, units_per_ms
from odradek.streams.records import RawRecord

_START = struct.Struct(">q")
_END_AND_START = struct.Struct(">qq")


def source_columns(source: Source) -> tuple[Column, ...]:
    """Return the key columns, the window bounds if there are any, the value columns, the header columns and the pseudo-columns."""
    schema = source.schema
    return (*schema.keys, *(() if source.window is None else WINDOW_COLUMNS), *schema.values, *schema.headers, *PSEUDO_COLUMNS)


def query_columns(source: Source) -> tuple[Column, ...]:
    """Return those of `source_columns` that a query can name, in the order of `*`."""
    if source.has_source_order:
        return (*source.visible_columns, *PSEUDO_COLUMNS)
    return source_columns(source) if source.view is None else (*source.view.columns, *PSEUDO_COLUMNS)


def header_reader(column: Column) -> Callable[[Sequence[Header]], Any]:
    """Return the function that computes a header column. If several headers have its key, the last one counts."""
    wanted = column.header_key
    if wanted is None:
        return lambda headers: [{"KEY": key, "VALUE": value} for key, value in headers]
    return lambda headers: next((value for key, value in reversed(headers) if key == wanted), None)


def timestamp_converter(source: Source) -> Callable[[Any], int]:
    """Return the function from the value of a source's timestamp column to milliseconds. It raises ValueError."""
    assert source.timestamp is not None
    name, parse = source.timestamp.column, int if source.timestamp.format is None else timestamp_parser(source.timestamp.format)
    sql_type = next(column.type for column in source.schema.columns if column.name == name)
    divisor = 1000 if sql_type in (TIMESTAMP_US, TIMESTAMP_TZ) else units_per_ms(sql_type)

    def convert(value: Any) -> int:
        if value is None:
            raise ValueError(f"the timestamp column {name} is null")
        if (timestamp := parse(value)) < 0:
            raise ValueError(f"the timestamp column {name} is negative: {value}")
        if divisor > 1:
            return timestamp // divisor
        return timestamp // found[1] if (found := finer_unit(timestamp)) else timestamp

    return convert


def key_reader(source: Source, formats: Formats) -> Callable[[bytes | None, Sequence[Header]], Row]:
    """Return the function from a record's key and headers to the key columns and the window bounds. It raises FormatError."""
    keys, window = source.schema.keys, source.window
    nulls = (None,) * len(keys)
    if not keys:
        return lambda data, headers: ()
    read = formats.reader(source.key_format, keys, source.topic, True)
    if window is None:
        return lambda data, headers: nulls if data is None else read(data, headers) or nulls
    size_ms, length = window.size_ms, 16 if window.size_ms is None else 8

    def read_windowed(data: bytes | None, headers: Sequence[Header]) -> Row:
        if data is None:
            return (*nulls, None, None)
        if len(data) < length:
            raise FormatError(f"A key of {len(data)} bytes is too short to contain a window.")
        if size_ms is None:
            end, start = _END_AND_START.unpack(data[-16:])
        else:
            (start,) = _START.unpack(data[-8:])
            end = start + size_ms
        return (*(read(data[:-length], headers) or nulls), start, end)

    return read_windowed


def warning_reader(
    source: Source, formats: Formats, used: Collection[str], on_ambiguous: Callable[[ConsumerRecord, str], None]
) -> Callable[[ConsumerRecord], Row | None]:
    """Like `record_reader`, but it also passes a record with an ambiguous key to `on_ambiguous`, with the reason."""
    read = record_reader(source, formats, used)
    ambiguity_of = formats.key_ambiguity(source.key_format, source.schema.keys, source.topic)
    if ambiguity_of is None:
        return read

    def read_and_warn(record: ConsumerRecord) -> Row | None:
        row = read(record)
        if row is not None and record.key is not None and (reason := ambiguity_of(record.key)) is not None:
            on_ambiguous(record, reason)
        return row

    return read_and_warn


def record_reader(source: Source, formats: Formats, used: Collection[str] | None = None) -> Callable[[RawRecord], Row | None]:
    """Return the function from a record to a row of `source_columns`, or to None for a null value. It raises FormatError.

    Columns that are not in `used` may be None.
    """
    timestamp, values = source.timestamp, source.schema.values
    if used is not None and timestamp is not None:
        used = {*used, timestamp.column}
    read_key, headers = key_reader(source, formats), [header_reader(column) for column in source.schema.headers]
    read_value = formats.reader(source.value_format, values, source.topic, False, used)
    index = None if timestamp is None else [column.name for column in source_columns(source)].index(timestamp.column)
    convert = int if timestamp is None else timestamp_converter(source)

    def read(record: RawRecord) -> Row | None:
        if record.value is None or (value := read_value(record.value, record.headers)) is None:
            return None
        row = read_key(record.key, record.headers) + value
        if headers:
            row += tuple([header(record.headers) for header in headers])
        try:
            return (*row, record.timestamp_ms if index is None else convert(row[index]), record.partition, record.offset)
        except ValueError as error:
            raise FormatError(f"Failed to extract timestamp from row: {error}") from None

    return read


def time_reader(source: Source, formats: Formats) -> Callable[[RawRecord], int]:
    """Return the function from a record to its ROWTIME. A record without a readable TIMESTAMP column has its own timestamp."""
    if source.timestamp is None:
        return lambda record: record.timestamp_ms
    read, index = record_reader(source, formats, ()), source_columns(source).index(PSEUDO_COLUMNS[0])

    def time_of(record: RawRecord) -> int:
        try:
            row = read(record)
        except FormatError:
            row = None
        return record.timestamp_ms if row is None else int(row[index])

    return time_of


def topic_reader(source: Source, formats: Formats, used: Sequence[int]) -> Callable[[RawRecord], Row]:
    """Read the `used` columns of an undeclared topic. As in an ad hoc query, a null value is a row, and unused parts are not decoded."""
    schema, names = source.schema, {source_columns(source)[index].name for index in used}
    uses_key, uses_value, uses_headers = (any(one.name in names for one in part) for part in (schema.keys, schema.values, schema.headers))
    read_key, read_headers = key_reader(source, formats), header_reader(*schema.headers)
    read_value, nulls = formats.reader(source.value_format, schema.values, source.topic, False, names), (None,) * len(schema.values)

    def read(record: RawRecord) -> Row:
        key = read_key(record.key if uses_key else None, record.headers)
        value = read_value(record.value, record.headers) if uses_value and record.value is not None else None
        headers = read_headers(record.headers) if uses_headers else None
        row = (*key, *(value or nulls), headers, record.timestamp_ms, record.partition, record.offset)
        return tuple([row[index] for index in used])

    return read
