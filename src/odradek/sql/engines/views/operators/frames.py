"""Consecutive rows of a window's partition in memory, and the frames within them."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Sequence
from decimal import Decimal
from fractions import Fraction
from functools import cached_property
from itertools import accumulate
from typing import Any, Final, TypeAlias, final

from odradek.sql.engines.views.operators.base import cost_of
from odradek.sql.engines.views.relations import Frame, Number, SortKey, Variable
from odradek.sql.language.types.sql_types import Row

# Maps the index of a row to another index of the segment. It never decreases.
Bound: TypeAlias = Callable[[int], int]

# The key of an entry has the partition, the sort key, the row, the row's length, and the number of the copy.
COPY_BYTES: Final = 6
_ROW_END: Final = -4 - COPY_BYTES
_NUMBER: Final = 0


def _row_start(key: bytes) -> int:
    return _ROW_END - int.from_bytes(key[_ROW_END:-COPY_BYTES])


def row_of(key: bytes) -> bytes:
    return key[_row_start(key) : _ROW_END]


@final
class Segment:
    """A bound that would be outside the segment is 0 or `count`."""

    def __init__(self, keys: list[bytes], decode: Callable[[bytes], Row], order: Sequence[SortKey], columns: Sequence[Variable]) -> None:
        self.keys, self.count = keys, len(keys)
        # The size of the rows before each index.
        self.sizes = [0, *accumulate(map(cost_of, keys))]
        self._decode, self._order, self._columns = decode, order, columns
        self._not_null: dict[int, list[int]] = {}

    @cached_property
    def rows(self) -> list[Row]:
        return [self._decode(row_of(key)) for key in self.keys]

    @cached_property
    def peers(self) -> tuple[list[int], list[int]]:
        """The number of each row's group of equal sort keys; and the start of each group, followed by `count`."""
        groups, starts, previous = [], [], None
        for index, key in enumerate(self.keys):
            if (sort_key := key[: _row_start(key)]) != previous:
                starts.append(index)
                previous = sort_key
            groups.append(len(starts) - 1)
        return groups, [*starts, self.count]

    def not_null(self, column: int) -> list[int]:
        """The indexes of the rows that have a value in this column."""
        if column not in self._not_null:
            self._not_null[column] = [index for index, row in enumerate(self.rows) if row[column] is not None]
        return self._not_null[column]

    def bound(self, unit: str, offset: Number | None, *, is_end: bool) -> Bound:
        count = self.count
        if offset is None:
            return lambda index: count * is_end
        if unit == "RANGE" and offset:
            return self._range_bound(offset, is_end)
        shift = int(offset) + is_end
        if unit == "ROWS":
            return lambda index: 0 if (found := index + shift) < 0 else found if found < count else count
        groups, starts = self.peers
        return lambda index: 0 if (found := groups[index] + shift) < 0 else starts[found] if found < len(starts) else count

    def frames(self, frame: Frame) -> Callable[[int], Sequence[range]]:
        """Return the function from a row to the ascending parts of its frame. EXCLUDE gives three parts, some of which can be empty."""
        start, end = self.bound(frame.unit, frame.start, is_end=False), self.bound(frame.unit, frame.end, is_end=True)
        if frame.exclusion is None:
            return lambda index: (range(start(index), end(index)),)
        unit = "ROWS" if frame.exclusion == "CURRENT ROW" else "GROUPS"
        gap_start, gap_end = self.bound(unit, 0, is_end=False), self.bound(unit, 0, is_end=True)

        def parts(index: int) -> Sequence[range]:
            low, high = start(index), end(index)
            has_row = frame.exclusion == "TIES" and low <= index < high
            return range(low, min(high, gap_start(index))), range(index, index + has_row), range(max(low, gap_end(index)), high)

        return parts

    def _range_bound(self, offset: Number, is_end: bool) -> Bound:
        points, search = self._points, bisect_right if is_end else bisect_left
        distance = Fraction(offset)

        def bound(index: int) -> int:
            kind, value = points[index]
            return search(points, (kind, value + (distance if isinstance(offset, Decimal) else offset) if kind == _NUMBER else value))

        return bound

    @cached_property
    def _points(self) -> list[tuple[int, Any]]:
        """The only sort key as ascending numbers. NULL and NaN have no distance from other values."""
        (key,) = self._order
        column, sign = self._columns.index(key.variable), -1 if key.descending else 1

        def point(value: Any) -> tuple[int, Any]:
            if value is None:
                return -2 if key.nulls_first else 2, 0
            return (sign, 0) if value != value else (_NUMBER, sign * (Fraction(value) if isinstance(value, Decimal) else value))

        return [point(row[column]) for row in self.rows]
