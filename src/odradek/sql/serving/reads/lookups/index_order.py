"""Reads the entries of an index that come first in the order of a query, for followed tables and views alike.

An index is stored in ascending order with NULL last, and serves any directions. A read takes entries in the direction of the first sort
key. It may have cut off the group of entries that share the last value, so it reads that group again by the next sort key, and so on.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from operator import itemgetter
from typing import Any, Generic, NamedTuple, TypeAlias, TypeVar, final

from odradek.sql.engines.views.encoding import END
from odradek.sql.engines.views.indexes import value_end
from odradek.sql.language.types.sql_types import SqlType
from odradek.sql.serving.reads.lookups.index_ranges import NULL, Range

# Its first item has the bytes of the entry.
EntryT = TypeVar("EntryT", bound=tuple[Any, ...])
# Takes a start, an end, a count and a direction, like `Backend.scan`.
ScanIndex: TypeAlias = Callable[[bytes, bytes, int, bool], list[EntryT]]


class SortedColumn(NamedTuple):
    type: SqlType
    is_descending: bool
    nulls_first: bool


class FirstRows(NamedTuple):
    """The first `row_count` rows in the order of `columns`, which follow `prefix` in every entry of the read.

    With `has_all_keys`, the query has no further sort key. Otherwise the read also needs all rows that tie with its last one.
    """

    row_count: int
    prefix: bytes
    columns: tuple[SortedColumn, ...]
    has_all_keys: bool


def read_entries(scan: ScanIndex[EntryT], ranges: Sequence[Range], first: FirstRows | None, count_max: int) -> list[EntryT] | None:
    """Return the entries of a read, or None if there are more than `count_max`."""
    if first is None:
        entries = _scanned(scan, ranges, count_max + 1, is_reverse=False)
    else:
        entries = _FirstEntries(scan, first, count_max).of_group(ranges, first.prefix, first.columns, first.row_count)
        # The query's own sort is stable, so ties get the same order on each page.
        entries.sort(key=itemgetter(0), reverse=bool(first.columns) and first.columns[-1].is_descending)
    return entries if len(entries) <= count_max else None


@final
class _FirstEntries(Generic[EntryT]):
    def __init__(self, scan: ScanIndex[EntryT], first: FirstRows, count_max: int) -> None:
        self._scan = scan
        self._has_all_keys = first.has_all_keys
        self._count_max = count_max

    def of_group(self, ranges: Sequence[Range], prefix: bytes, columns: Sequence[SortedColumn], count: int) -> list[EntryT]:
        """Return the first `count` entries of ranges in which `columns` follow `prefix`."""
        if not columns:
            return _scanned(self._scan, ranges, count if self._has_all_keys else self._count_max + 1, is_reverse=False)
        column, later = columns[0], columns[1:]
        is_reverse = column.is_descending
        found = _scanned(self._scan, _in_null_order(ranges, prefix, column), count, is_reverse=is_reverse)
        is_stored_order = all(other.is_descending == other.nulls_first == is_reverse for other in later)
        if len(found) < count or (self._has_all_keys and is_stored_order):
            return found
        last = found[-1][0]
        group = last[: value_end(column.type, last, len(prefix))]
        before = [entry for entry in found if not entry[0].startswith(group)]
        return before + self.of_group(_clipped(ranges, group, group + END), group, later, count - len(before))


def _in_null_order(ranges: Sequence[Range], prefix: bytes, column: SortedColumn) -> Sequence[Range]:
    """Move NULL to the front of the ranges if the column's direction would read it at the wrong end."""
    if column.nulls_first == column.is_descending:
        return ranges
    return [*_clipped(ranges, prefix + NULL, prefix + END), *_clipped(ranges, prefix, prefix + NULL)]


def _clipped(ranges: Sequence[Range], low: bytes, high: bytes) -> list[Range]:
    return [(max(start, low), min(end, high)) for start, end in ranges if start < high and low < end]


def _scanned(scan: ScanIndex[EntryT], ranges: Sequence[Range], count: int, *, is_reverse: bool) -> list[EntryT]:
    found: list[EntryT] = []
    for start, end in reversed(ranges) if is_reverse else ranges:
        if start < end:
            found += scan(start, end, count - len(found), is_reverse)
        if len(found) >= count:
            break
    return found
