"""Remembers the bounds of range partitions, because a statement that drops one has only its name. It does no I/O."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Sequence
from datetime import datetime, timedelta
from typing import Any, Final, final

from odradek.connect.cdc.common.capture import LogPosition
from odradek.connect.cdc.common.row_ranges import RowRange, ValueKind, time_us
from odradek.connect.cdc.mysql.columns import DATE_TYPES, EPOCH, INTEGER_BITS
from odradek.connect.data.database_table import Table

PARTITIONS: Final = """
    SELECT DISTINCT PARTITION_NAME, PARTITION_EXPRESSION, PARTITION_DESCRIPTION FROM information_schema.PARTITIONS
    WHERE TABLE_SCHEMA = %s AND TABLE_NAME = %s AND PARTITION_METHOD LIKE 'RANGE%%'"""
_EXPRESSION: Final = re.compile(r"(?:(?P<function>\w+)\()?`(?P<column>[^`%]+)`\)?")
_DAYS_OF_YEAR_ZERO: Final = 365


@final
class PartitionBounds:
    """Names of partitions are in lower case."""

    def __init__(self) -> None:
        # Each with a position of the binlog after it was read. An earlier statement may mean another partition with that name.
        self._known: dict[tuple[Table, str], tuple[RowRange, LogPosition]] = {}

    def add(self, table: Table, types: dict[str, str], partitions: Iterable[Sequence[Any]], position: LogPosition) -> None:
        """`partitions` is the result of PARTITIONS, and `types` has the declared type of each column."""
        for name, expression, bound in partitions:
            rows = rows_below(expression, bound, types)
            if rows is not None:
                self._known.setdefault((table, name.lower()), (rows, position))

    def rows(self, table: Table, name: str, position: LogPosition) -> RowRange | None:
        """For a statement that ends at this position."""
        rows, read_at = self._known.get((table, name), (None, position))
        return rows if read_at < position else None

    def forget(self, names: Collection[str] | None = None) -> None:
        """Those with these names, or all."""
        self._known = {key: known for key, known in self._known.items() if names is not None and key[1] not in names}


def rows_below(expression: str, bound: str, types: dict[str, str]) -> RowRange | None:
    """The rows of a partition and of all earlier ones. Its own lower bound changes whenever one of those is dropped."""
    found = _EXPRESSION.fullmatch(expression.strip())
    if found is None or found["column"] not in types:
        return None
    column, function = found["column"], (found["function"] or "").lower()
    type_name = re.split("[ (]", types[column])[0]
    try:
        if type_name in INTEGER_BITS and not function:
            kind, high, literal = ValueKind.INTEGER, int(bound), str(int(bound))
        elif type_name in DATE_TYPES:
            time = _time(function, bound)
            kind, high, literal = ValueKind.TIME, time_us(time.isoformat()), f"'{time}'"
        else:
            return None
    except ValueError, OverflowError:
        return None
    return RowRange(column, kind, f"t.`{column}` < {literal} OR t.`{column}` IS NULL", high=high, has_null=True)


def _time(function: str, bound: str) -> datetime:
    match function:
        case "":
            return datetime.fromisoformat(bound.strip("'"))
        case "to_days":
            return datetime.fromordinal(int(bound) - _DAYS_OF_YEAR_ZERO)
        case "year":
            return datetime(int(bound), 1, 1)
        case "unix_timestamp":
            return EPOCH + timedelta(seconds=int(bound))
    raise ValueError("the function does not keep the order of times")
