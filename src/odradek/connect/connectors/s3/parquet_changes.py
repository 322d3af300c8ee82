"""The Parquet columns of Debezium's types, whose values mean nothing without the name of their Connect schema."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta
from typing import Any, Final, NamedTuple

import pyarrow

from odradek.changes.column_types import DEBEZIUM_TIMES, exact_decimal
from odradek.connect.data import debezium_types as debezium
from odradek.connect.data.schema import Schema
from odradek.connect.transforms.change_rows import decoding, is_variable_decimal
from odradek.values.conversion import Convert

# Parquet has no infinities. These are DuckDB's, and they sort correctly in any engine.
_INFINITE_DAYS: Final = {"infinity": 2**31 - 1, "-infinity": 1 - 2**31}
_INFINITE_COUNTS: Final = {"infinity": 2**63 - 1, "-infinity": 1 - 2**63}
_FINITE_COUNT_MAX: Final = 2**62
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MICROSECOND: Final = timedelta(microseconds=1)
_YEAR_AND_REST: Final = re.compile(r"([+-]?[0-9]+)(-.+)")
# The calendar repeats after this many years.
_CYCLE_YEARS: Final = 400
_CYCLE_US: Final = timedelta(days=146_097) // _MICROSECOND


class Column(NamedTuple):
    """An Arrow type, and the conversion of its non-null values, which raises ValueError or TypeError."""

    type: Any
    convert: Convert


def debezium_column(schema: Schema, *, is_item: bool) -> Column | None:
    """None if the schema's base type suits its values. `is_item` is true for the items of an array or a map."""
    if is_variable_decimal(schema):
        # A decimal column needs one scale for all values.
        return Column(pyarrow.string(), lambda value: f"{exact_decimal(value):f}")
    # An array can hold the placeholder for an unchanged value.
    if schema.name == debezium.ZONED_TIMESTAMP.name and not is_item:
        return Column(pyarrow.timestamp("us", "UTC"), _instant_us)
    meaning = DEBEZIUM_TIMES.get(schema.name or "")
    if meaning is None:
        return None
    if meaning.kind == "date":
        return Column(pyarrow.date32(), lambda days: _INFINITE_DAYS.get(debezium.INFINITIES.get(days, ""), days))
    if meaning.kind == "timestamp":
        return Column(pyarrow.timestamp(meaning.unit), _timestamp_count)
    # A time can be 24:00:00 or, in MySQL, a duration. Parquet's time of day holds neither.
    return Column(pyarrow.string(), decoding(schema) or str)


def _timestamp_count(count: int) -> int:
    return count if abs(count) < _FINITE_COUNT_MAX else _INFINITE_COUNTS.get(debezium.INFINITIES.get(count, ""), count)


def _instant_us(text: str) -> int:
    """PostgreSQL has years that Python does not have."""
    if text in _INFINITE_COUNTS:
        return _INFINITE_COUNTS[text]
    parts = _YEAR_AND_REST.fullmatch(text)
    if parts is None:
        raise ValueError("a timestamp is not in ISO 8601 format")
    cycles, year = divmod(int(parts[1]) - 2000, _CYCLE_YEARS)
    return (datetime.fromisoformat(f"{2000 + year}{parts[2]}") - _EPOCH) // _MICROSECOND + cycles * _CYCLE_US
