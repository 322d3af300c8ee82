"""Converts the columns of change events to their declared SQL types. The conversions raise ValueError for a value that does not fit."""

from __future__ import annotations

import re
from decimal import Decimal
from typing import Any, Final, NamedTuple

from odradek.changes.column_types import exact_decimal, logical_type
from odradek.sql.language.formats.adaptation import MICROSECOND_TIMES
from odradek.sql.language.formats.json_coercion import coercion
from odradek.sql.language.formats.schema_types import outline_of, value_reader
from odradek.sql.language.formats.standard_values import from_text
from odradek.sql.language.formats.time_ranges import FINITE_MAX
from odradek.sql.language.functions.iso_time import finer_unit, parse_timestamp
from odradek.sql.language.functions.standard.intervals import DAY, interval, split
from odradek.sql.language.functions.standard.timestamps import INFINITY
from odradek.sql.language.types.sql_types import STRING, ArrayType, DecimalType, SqlType
from odradek.values.conversion import Convert, nullable
from odradek.values.model import ANY, PER_SECOND, TIME_KINDS, Type

_FINER_FRACTION: Final = re.compile(r"\.[0-9]{3}0*[1-9]")
_INTEGERS: Final = ("INTEGER", "BIGINT")
_NUMBERS: Final = (*_INTEGERS, "DECIMAL", "DECFLOAT", "DOUBLE")


class TruncatedTime(ValueError):
    """A time has more digits than its column. `value` is what remains."""

    def __init__(self, value: int) -> None:
        super().__init__("The time is finer than its column")
        self.value = value


class ColumnRules(NamedTuple):
    is_json: bool
    is_key: bool

    def conversion(self, written: Type, declared: SqlType, pinned: Type = ANY) -> Convert:
        """For values other than null. `pinned` is the column's type when the table was declared, if that is known."""
        logical, base, coerce = logical_type(written), declared.base, coercion(declared)
        if isinstance(declared, ArrayType) and written.kind in ("list", "any"):
            item = nullable(self.conversion(written.item if written.parts else ANY, declared.item, pinned.item if pinned.parts else ANY))
            return lambda value: list(map(item, value)) if type(value) is list else coerce(value)
        if not self.is_json and written.kind == "decimal" and isinstance(declared, DecimalType):
            return value_reader(written, declared) or Decimal
        if logical.kind == "decimal" and (base in _NUMBERS or (base == "STRING" and not (self.is_key and logical.scale is None))):
            return lambda value: coerce(exact_decimal(value, logical.scale))
        if logical.kind in TIME_KINDS:
            return self._time(logical, declared, logical_type(pinned))
        if base in ("TIME", "TIMESTAMP") and written.kind in ("string", "any"):
            return lambda value: self._untyped_time(value, base)
        if base in ("JSON", "JSONB"):
            parse = from_text(declared)
            return lambda value: parse(value) if type(value) is str else coerce(value)
        if base == "INTERVAL":
            return lambda value: interval(0, *split(value, DAY)) if type(value) is int else coerce(value)
        if base in MICROSECOND_TIMES and written.kind == "any":
            return lambda value: coerce(value) if type(value) is not int or finer_unit(value) else self._untyped_time(value, base)
        if written.kind == "any" and base in ("DECIMAL", "DECFLOAT", "DOUBLE"):
            return lambda value: coerce(_untyped_number(value))
        if not self.is_json and logical.kind == "int" and (base == "BIGINT" or (base == "INTEGER" and logical.bits < 64)):
            return int
        if self.is_json or written.kind in ("string", "int", "boolean"):
            return coerce
        if written.kind == "float" and base in (*_INTEGERS, "DECIMAL", "DECFLOAT"):
            return lambda value: coerce(Decimal(repr(value)))
        return nullable(value_reader(written, declared))

    def _time(self, written: Type, declared: SqlType, pinned: Type) -> Convert:
        # An integer column keeps the unit that it was declared with.
        wanted, coerce = pinned if declared.base in _INTEGERS else outline_of(declared), coercion(declared)
        if wanted.kind not in TIME_KINDS:
            return coerce if pinned.kind in (*TIME_KINDS, "any") else _mismatch
        if (written.kind == "time") != (wanted.kind == "time"):
            return _mismatch
        old, new = _per_day(written), _per_day(wanted)
        # Declaring a finer column as TIME or TIMESTAMP is the documented way to truncate it.
        may_truncate = not self.is_key and wanted.kind != "date" and (pinned.kind not in TIME_KINDS or _per_day(pinned) > new)

        def convert(count: int) -> Any:
            if declared.base in MICROSECOND_TIMES and abs(count) > FINITE_MAX:
                return INFINITY if count > 0 else -INFINITY
            whole, rest = divmod(int(count) * new, old)
            if rest and not may_truncate:
                raise TruncatedTime(whole)
            if declared.base not in MICROSECOND_TIMES:
                return coerce(whole)
            # PostgreSQL's last 30 years fit 64 bits of milliseconds, but not of microseconds.
            if abs(whole) > FINITE_MAX:
                raise ValueError("The time does not fit 64 bits of microseconds")
            return whole

        return convert

    def _untyped_time(self, value: Any, base: str) -> int:
        if base == "TIMESTAMP" and type(value) is str:
            time_ms, is_truncated = parse_timestamp(value), self.is_key and _FINER_FRACTION.search(value) is not None
        elif base == "TIMESTAMP" and type(value) is int and (unit := finer_unit(value)):
            time_ms, is_truncated = value // unit[1], self.is_key and value % unit[1] != 0
        else:
            raise ValueError("The unit of a time is unknown without a schema; declare a BIGINT, or capture with schemas.enable=true")
        if is_truncated:
            raise TruncatedTime(time_ms)
        return time_ms


def is_verbatim(declared: SqlType, label: str, *, is_json: bool) -> bool:
    """Whether a column shows the unit of a time or the scale of a decimal, which a migration can change."""
    while isinstance(declared, ArrayType):
        declared = declared.item
    kind = label.lstrip("[]").partition(" ")[0]
    if kind in TIME_KINDS:
        return outline_of(declared).kind not in TIME_KINDS and (is_json or declared.base not in _INTEGERS)
    return kind == "decimal" and declared == STRING


def _per_day(time: Type) -> int:
    return 1 if time.kind == "date" else 86_400 * PER_SECOND[time.unit]


def _mismatch(value: Any) -> Any:
    raise ValueError("The column has become another kind of time")


def _untyped_number(value: Any) -> Any:
    if type(value) is str and value.endswith("="):
        raise ValueError("The scale of a decimal is unknown without a schema; set the connector's decimal.handling.mode=string")
    return exact_decimal(value) if type(value) is dict else value
