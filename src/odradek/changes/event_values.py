"""Decodes Debezium's encodings of a column to the values of `odradek.changes.rows`. Every sink and `ChangeSerde` use these conversions.

`row_text` turns the results into text and JSON, and `row_objects` into Python's classes. A conversion takes a non-null value.
"""

from __future__ import annotations

import math
from typing import Final

from odradek.base.java.numbers import shortest_float32
from odradek.changes.column_types import connect_name, exact_decimal, logical_type
from odradek.values.conversion import Convert
from odradek.values.model import PER_SECOND, TIME_KINDS, Type

BITS_NAME: Final = "io.debezium.data.Bits"
# PostgreSQL's `infinity` and `-infinity`, as Debezium writes them. Python has no such date or datetime, so they stay integers.
INFINITE_DATES: Final = {"infinity": -2_147_472_692, "-infinity": -2_147_472_691}
NEWER_INFINITE_DATES: Final = INFINITE_DATES | {"infinity": 2_146_033_979}
INFINITE_TIMESTAMPS: Final = {"infinity": 9_223_372_036_825_200_000, "-infinity": -9_223_372_036_832_400_000}

_INFINITE_DAYS: Final = {days: float(text) for table in (INFINITE_DATES, NEWER_INFINITE_DATES) for text, days in table.items()}
# Every number that stands for an infinite timestamp, in any unit, is at least this large.
_INFINITE_COUNT_MIN: Final = INFINITE_TIMESTAMPS["infinity"]
# No database has a finite date beyond this.
_DAYS_MAX: Final = 2_145_042_905


def column_decoding(written: Type) -> Convert | None:
    """For a decimal, a float, a date, a time, a timestamp or a bit string. None for a type whose values are usable as they are."""
    meaning = logical_type(written)
    if meaning.kind == "decimal":
        return exact_decimal if written.kind == "struct" else None
    if meaning.kind in TIME_KINDS:
        return time_decoding(meaning)
    if meaning.kind == "float" and meaning.bits == 32:
        return decode_float32
    return decode_bits if connect_name(written) == BITS_NAME else None


def time_decoding(meaning: Type) -> Convert:
    """To the days of a date, or to the microseconds of a time or a timestamp. It drops nanoseconds, and raises ValueError."""
    if meaning.kind == "date":
        return _decode_days
    microseconds_per_second, units_per_second = PER_SECOND["us"], PER_SECOND[meaning.unit]
    is_timestamp = meaning.kind == "timestamp"

    def decode(count: int) -> float:
        if is_timestamp and abs(count) >= _INFINITE_COUNT_MIN:
            return math.copysign(math.inf, count)
        return count * microseconds_per_second // units_per_second

    return decode


def _decode_days(days: int) -> float:
    if -_DAYS_MAX <= days <= _DAYS_MAX:
        return days
    if days not in _INFINITE_DAYS:
        raise ValueError("no database has such a date")
    return _INFINITE_DAYS[days]


def decode_float32(number: float) -> float:
    return shortest_float32(number) if math.isfinite(number) else number


def decode_bits(data: bytes) -> int:
    return int.from_bytes(data, "little")
