"""Converts a column of many change events to its storage type. `ColumnRules` defines the results.

Common types are converted by Arrow. Any other column goes through `ColumnRules` value by value, which slows only that column.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final, TypeAlias

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from odradek.changes.column_types import connect_name, logical_type
from odradek.changes.placeholders import DEFAULT_PLACEHOLDER
from odradek.changes.source_types import split_database_collation
from odradek.sql.engines.adhoc.avro_cursor import AvroCursor, Irregular, within
from odradek.sql.engines.adhoc.raw_records import value_bounds
from odradek.sql.engines.columnar.arrays import arrow_of, flags_of
from odradek.sql.engines.duck.storage import storage_of
from odradek.sql.errors import SqlError
from odradek.sql.language.formats.change_columns import ColumnRules
from odradek.sql.language.formats.scalars import INTEGER_RANGES
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import DecimalType
from odradek.values.conversion import Convert, conversion, entries_to_map, nullable
from odradek.values.model import PER_SECOND, Type
from odradek.values.scalars import decimal_from_bytes

ConvertArray: TypeAlias = Callable[[pa.Array], pa.Array]

_UNCHANGED: Final = {("string", "STRING"), ("boolean", "BOOLEAN"), ("bytes", "BYTES"), ("float", "DOUBLE")}
_COUNTS: Final = {("int", "INTEGER"), ("int", "BIGINT"), ("date", "DATE")}
_MICROSECONDS: Final = {("timestamp", "TIMESTAMP_US"), ("timestamp", "TIMESTAMP_TZ"), ("time", "TIME_US")}
# Far from the numbers that stand for infinity.
_MICROSECONDS_MAX: Final = 1 << 62
_UTC_TIME: Final = r"^[1-9]\d{3}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{1,6})?Z$"


def column_conversion(written: Type, column: Column, *, is_from_postgres: bool) -> ConvertArray:
    """The function takes a result of `field_reader`. It raises Irregular if a value does not fit or is a placeholder."""
    storage = storage_of(column.type)
    vectorized = _vectorized(written, column, is_from_postgres)
    # A list of entries must become a map before its values are converted.
    exact = nullable(conversion(written, _exact_rule, is_writing=True))
    convert_value = nullable(ColumnRules(is_json=False, is_key=column.part == "key").conversion(written, column.type))

    def convert(array: pa.Array) -> pa.Array:
        if vectorized is not None and not _may_have_placeholder(array):
            with suppress(Irregular, pa.ArrowInvalid):
                return vectorized(array)
        try:
            values = list(map(exact, array.to_pylist()))
            if any(DEFAULT_PLACEHOLDER.columns({column.name: value}) for value in values):
                raise Irregular
            return storage.array(list(map(convert_value, values)))
        except (ValueError, TypeError, ArithmeticError, RecursionError, SqlError) as error:
            raise Irregular from error

    return convert


def _exact_rule(written: Type) -> Convert | None:
    if written.kind == "decimal":
        return partial(decimal_from_bytes, scale=written.scale or 0)
    return entries_to_map if written.kind == "map" else None


def _may_have_placeholder(array: pa.Array) -> bool:
    if array.type not in (pa.string(), pa.binary()):
        return False
    return bool(pc.is_in(array, pa.array(DEFAULT_PLACEHOLDER.texts, array.type)).true_count)


def _vectorized(written: Type, column: Column, is_from_postgres: bool) -> ConvertArray | None:
    logical, declared = logical_type(written), column.type
    storage = storage_of(declared)
    kinds = logical.kind, declared.base
    if kinds in _UNCHANGED:
        return lambda array: array.cast(storage.arrow)
    if kinds in _COUNTS:
        return partial(within, *INTEGER_RANGES[declared.base])
    if kinds in _MICROSECONDS and logical.unit != "ns":
        factor = PER_SECOND["us"] // PER_SECOND[logical.unit]
        return lambda array: within(-_MICROSECONDS_MAX, _MICROSECONDS_MAX, pc.multiply_checked(array, factor))
    if kinds == ("string", "TIMESTAMP_TZ"):
        return _utc_times
    if written.kind == "decimal" and isinstance(declared, DecimalType) and written.scale == declared.scale and storage.is_plain:
        return partial(_decimals, declared)
    if is_from_postgres and connect_name(written) == "io.debezium.data.Json" and declared.base in ("JSON", "JSONB"):
        # The database has validated and normalized the text, unless the connector made it from another type.
        source_type, _ = split_database_collation(column.source_type)
        return None if source_type else lambda array: array
    return None


def _utc_times(texts: pa.Array) -> pa.Array:
    if pc.match_substring_regex(texts, _UTC_TIME).false_count:
        raise Irregular
    return texts.cast(pa.timestamp("us", "UTC")).cast(pa.int64())


def _decimals(declared: DecimalType, array: pa.Array) -> pa.Array:
    is_valid = flags_of(array.is_valid())
    buffer, starts, ends = value_bounds(array)
    # A null has no bytes, and may become any number.
    numbers = AvroCursor(buffer).int128(starts, np.where(is_valid, ends, starts + 1))
    validity = arrow_of(is_valid).buffers()[1] if array.null_count else None
    decimals = pa.Array.from_buffers(pa.decimal128(declared.precision, declared.scale), len(array), [validity, numbers])
    decimals.validate(full=True)
    return decimals.view(storage_of(declared).arrow)
