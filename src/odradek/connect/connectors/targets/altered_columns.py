"""Finds the rows whose values a relational target would change, because its owner has altered a column's type. It does no I/O.

Both databases round without an error. Say that `price` was numeric(12,2), and is now numeric(12,0). A row with 20.00 or NULL is still
written, and a row with 19.49 is rejected. Where the effect of a type is unknown, only NULL is written.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from decimal import Decimal
from functools import partial
from typing import Any, Final, NamedTuple

from odradek.changes.rows import RowType
from odradek.values.scalars import unscaled

_DECIMAL: Final = re.compile(r"(?:numeric|decimal)\(\d+,(-?\d+)\)( unsigned)?")
_INTEGER: Final = re.compile(r"(tiny|small|medium|big)?int(eger)?(\(\d+\))?( unsigned)?")
# A value that is too long for one of these is an error.
_TEXT: Final = re.compile(r"(tiny|medium|long)?text|(character varying|varchar)(\(\d+\))?")
# By kind. The group has the number of digits after the seconds.
_TIMES: Final = {
    "time": re.compile(r"time(?:\((\d)\))?(?: without time zone)?"),
    "timestamp": re.compile(r"timestamp\((\d)\) without time zone|datetime(?:\((\d)\))?"),
    "timestamptz": re.compile(r"timestamp\((\d)\) with time zone|(?:datetime|timestamp)(?:\((\d)\))?"),
}
_MICROSECOND_DIGITS: Final = 6


class AlteredColumn(NamedTuple):
    """`keeps` takes a value that is not NULL."""

    position: int
    keeps: Callable[[Any], bool]
    problem: str


def altered_column(position: int, name: str, row_type: RowType, existing: str, wanted: str) -> AlteredColumn:
    """`existing` is the column's SQL type, which does not store every value exactly."""
    problem = f"the target's column {name} has the type {existing}, which could change the value. Alter it to {wanted}"
    return AlteredColumn(position, _value_test(row_type, existing), problem)


def _value_test(row_type: RowType, existing: str) -> Callable[[Any], bool]:
    kind = row_type.kind
    if row_type.item is not None and existing.endswith("[]"):
        keeps_item = _value_test(row_type.item, existing.removesuffix("[]"))
        return lambda items: all(item is None or keeps_item(item) for item in items)
    if kind in ("int", "decimal") and (digits := _DECIMAL.fullmatch(existing)):
        return partial(_has_scale, int(digits[1]))
    if kind == "decimal" and _INTEGER.fullmatch(existing):
        return partial(_has_scale, 0)
    if kind in _TIMES and (found := _TIMES[kind].fullmatch(existing)):
        # Only MySQL omits the number for a type with fewer than six digits.
        step_us = 10 ** (_MICROSECOND_DIGITS - int(next(filter(None, found.groups()), 0)))
        return lambda microseconds: isinstance(microseconds, float) or microseconds % step_us == 0
    is_wider_float = kind == "float" and existing in ("double", "double precision")
    is_number_as_text = kind in ("int", "decimal") and _TEXT.fullmatch(existing) is not None
    return lambda _: is_wider_float or is_number_as_text


def _has_scale(scale: int, number: Decimal | int) -> bool:
    try:
        unscaled(Decimal(number), scale)
    except ValueError:
        return False
    return True


def changed_rows(columns: Sequence[AlteredColumn], rows: Sequence[Sequence[Any]]) -> dict[int, str]:
    """By its index, the problem of each row that the target would not store exactly."""
    return {
        index: column.problem
        for column in columns
        for index, row in enumerate(rows)
        if row[column.position] is not None and not column.keeps(row[column.position])
    }


def changed_keys(columns: Sequence[AlteredColumn], key_positions: Sequence[int], keys: Sequence[Sequence[Any]]) -> dict[int, str]:
    """The same for keys. A delete with a rounded key would remove another row."""
    in_key = [column._replace(position=key_positions.index(column.position)) for column in columns if column.position in key_positions]
    return changed_rows(in_key, keys)
