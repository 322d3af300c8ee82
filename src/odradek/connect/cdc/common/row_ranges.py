"""Some rows of a table, selected by one column, both as SQL and as a test of records. It does no I/O."""

from __future__ import annotations

import math
from collections.abc import Collection
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from enum import StrEnum
from typing import Final

import msgspec

from odradek.connect.data import debezium_types as debezium

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MICROSECOND: Final = timedelta(microseconds=1)
_TIME_UNITS: Final = {
    debezium.DATE.name: timedelta(days=1),
    debezium.TIMESTAMP.name: timedelta(milliseconds=1),
    debezium.MICRO_TIMESTAMP.name: _MICROSECOND,
}


class ValueKind(StrEnum):
    INTEGER = "integer"
    # In microseconds since 1970.
    TIME = "time"
    # It is compared only for equality, because its order depends on a collation.
    TEXT = "text"


class RowRange(msgspec.Struct, frozen=True, omit_defaults=True):
    """The rows with one of the `values` or, if there are none, those from `low` to before `high`. `condition` is the same in SQL."""

    column: str
    kind: ValueKind
    condition: str
    values: frozenset[int | str] = frozenset()
    low: int | None = None
    high: int | None = None
    has_null: bool = False
    # Whether these rows can only have been deleted.
    is_deleted: bool = False
    # If it has these instead of values and bounds, it selects all other rows.
    excluded: tuple[RowRange, ...] = ()
    # For `other_rows`: the column, `low` and `high` in SQL.
    terms: tuple[str, str, str] = ("", "", "")

    def includes(self, value: object, schema_name: str | None) -> bool:
        """`value` is from a record. Raises ValueError unless the database would certainly decide the same."""
        if value is None:
            return self.has_null
        if self.excluded:
            return not any(rows.includes(value, schema_name) for rows in self.excluded)
        comparable = self._comparable(value, schema_name)
        if self.values or isinstance(comparable, str):
            return comparable in self.values
        return (self.low is None or comparable >= self.low) and (self.high is None or comparable < self.high)

    def _comparable(self, value: object, schema_name: str | None) -> int | str:
        match value:
            case int() | Decimal() if self.kind is ValueKind.INTEGER and not isinstance(value, bool):
                return int(value)
            case str(text) if self.kind is ValueKind.TEXT:
                return text
            case str(text) if self.kind is ValueKind.TIME:
                return time_us(text)
            case int(count) if self.kind is ValueKind.TIME and schema_name in _TIME_UNITS:
                try:
                    # This rules out the numbers that stand for infinity, which are not in order.
                    time = _EPOCH + count * _TIME_UNITS[schema_name]
                except OverflowError as error:
                    raise ValueError(str(error)) from error
                return (time - _EPOCH) // _MICROSECOND
        raise ValueError(f"a record has no {self.kind} in {self.column}")


def rows_between(column: str, kind: ValueKind, low: int | None, high: int | None, terms: tuple[str, str, str]) -> RowRange:
    name, low_sql, high_sql = terms
    conditions = [f"{name} {operator} {literal}" for operator, literal in ((">=", low_sql), ("<", high_sql)) if literal]
    return RowRange(column, kind, " AND ".join(conditions) or f"{name} IS NOT NULL", low=low, high=high, terms=terms)


def other_rows(ranges: Collection[RowRange]) -> RowRange:
    """The rows in none of these partitions of one table. Adjacent ones are merged, because a table can have thousands."""
    merged: list[RowRange] = []
    for rows in sorted(ranges, key=lambda rows: (-math.inf if rows.low is None else rows.low, rows.condition)):
        if merged and rows.low is not None and merged[-1].high == rows.low:
            last = merged.pop()
            merged.append(rows_between(rows.column, rows.kind, last.low, rows.high, (*last.terms[:2], rows.terms[2])))
        else:
            merged.append(rows)
    first, listed = merged[0], " OR ".join(rows.condition for rows in merged)
    return RowRange(first.column, first.kind, f"NOT ({listed}) OR {first.terms[0]} IS NULL", has_null=True, excluded=tuple(merged))


def time_us(text: str) -> int:
    """Of a date or a timestamp in ISO format. Raises ValueError."""
    time = datetime.fromisoformat(text)
    return (time.replace(tzinfo=time.tzinfo or UTC) - _EPOCH) // _MICROSECOND
