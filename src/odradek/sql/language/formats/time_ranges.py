"""Checks that the dates and times of a record with a schema fit their SQL types.

A schema's time can outgrow 64 bits when it is converted to microseconds, and the Avro decoder accepts an `int` of any size. Neither a sort
key nor an Arrow column can hold such a value. A TIME outside its day would be shown as another time than it compares as.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from functools import partial
from typing import Final

from odradek.sql.language.formats.scalars import in_range
from odradek.sql.language.formats.schema_types import outline_of
from odradek.sql.language.functions.standard.timestamps import INFINITY
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import Row
from odradek.sql.sqlstates import OUT_OF_RANGE, DataError
from odradek.values.conversion import Convert, conversion
from odradek.values.model import Type

# Debezium writes PostgreSQL's infinite timestamps as numbers beyond this one, in every unit. Java's `Long.MAX_VALUE` is beyond it too.
FINITE_MAX: Final = 9_223_372_036_000_000_000
_LIMIT: Final = 1 << 63
_MICROS_PER_MS: Final = 1_000


def time_check(columns: Sequence[Column], used: Collection[str] | None) -> Callable[[Row], Row] | None:
    """Return the function that checks a row, or None if no used column needs it. The function raises DataError."""
    checks: list[tuple[int, Convert]] = []
    for index, column in enumerate(columns):
        if (used is None or column.name in used) and (check := conversion(outline_of(column.type), _rule)):
            checks.append((index, check))

    def check_row(row: Row) -> Row:
        values = list(row)
        for index, check in checks:
            if values[index] is not None:
                values[index] = check(values[index])
        return tuple(values)

    return check_row if checks else None


def _rule(type_: Type) -> Convert | None:
    if type_.kind == "date":
        return partial(in_range, base="DATE")
    if type_.kind == "time" and type_.unit == "ms":
        return partial(in_range, base="TIME")
    if type_.kind in ("time", "timestamp") and type_.unit == "us":
        return _checked_timestamp if type_.kind == "timestamp" else _checked_micros
    return None


def _checked_timestamp(micros: int) -> int:
    """The largest and the smallest 64-bit counts of milliseconds stand for infinity, as they do in a change event."""
    if FINITE_MAX * _MICROS_PER_MS < abs(micros) <= _LIMIT * _MICROS_PER_MS:
        return INFINITY if micros > 0 else -INFINITY
    return _checked_micros(micros)


def _checked_micros(micros: int) -> int:
    if not -_LIMIT <= micros < _LIMIT:
        raise DataError("a time is out of range, because it does not fit 64 bits of microseconds", sqlstate=OUT_OF_RANGE)
    return micros
