"""Chooses the index of a view that narrows a read the most: by equalities on its leading columns, and then by one range."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Mapping, Sequence
from functools import reduce
from itertools import starmap
from operator import attrgetter, itemgetter
from typing import Final, NamedTuple

from odradek.sql.catalog.catalog import Catalog
from odradek.sql.catalog.model import Source
from odradek.sql.functions.registry import Functions
from odradek.sql.reads.index_ranges import ColumnRanges, Range, intersection
from odradek.sql.syntax.expressions import Expression
from odradek.sql.types.sql_types import STRING, Row
from odradek.sql.views.encoding import END
from odradek.sql.views.indexes import IndexLayout, key_index_columns

_RANGES_MAX: Final = 10_000


class IndexRead(NamedTuple):
    """With `is_exact`, the conditions are true exactly for the rows in the ranges. The read with the highest `rank` is the best."""

    label: str
    layout: IndexLayout
    ranges: list[Range]
    is_exact: bool
    rank: int

    def contains(self, row: Row) -> bool:
        """A partition returns other rows too if it has to scan."""
        sort_key = self.layout.sort_key(row)
        following = bisect_right(self.ranges, sort_key, key=itemgetter(0))
        return following > 0 and sort_key < self.ranges[following - 1][1]


def index_layouts(view: Source, catalog: Catalog) -> dict[str, IndexLayout]:
    """The indexes of a view, by their names in EXPLAIN."""
    columns = {f"index {one.name}": one.columns for one in catalog.indexes_of(view.name)} | {"key": key_index_columns(view.schema)}
    return {name: IndexLayout(view.schema, names) for name, names in columns.items() if names}


def choose_index(
    layouts: Mapping[str, IndexLayout], conditions: Sequence[Expression], alias: str, functions: Functions, *, has_text_times: bool = False
) -> IndexRead | None:
    """Every wanted row meets all `conditions`. With `has_text_times`, text does not compare by its bytes."""

    def read_of(name: str, layout: IndexLayout) -> IndexRead:
        ranges, used, rank = [(b"", END)], [], 0
        exact: set[int] = set()
        for column in layout.columns:
            limits = map(ColumnRanges(column, alias, functions).of, () if has_text_times and column.type == STRING else conditions)
            found = {number: one for number, one in enumerate(limits) if one is not None}
            if not found or len(ranges) * len(parts := reduce(intersection, found.values()).parts) > _RANGES_MAX:
                break
            ranges = [(prefix + start, prefix + end) for prefix, _ in ranges for start, end in parts]
            exact.update(number for number, one in found.items() if one.is_exact)
            used.append(column.name)
            if not all(end == start + END for start, end in parts):
                rank += 1
                break
            rank += 2
        return IndexRead(f"{name} ({', '.join(used)})", layout, ranges, len(exact) == len(conditions), rank)

    best = max(starmap(read_of, layouts.items()), key=attrgetter("rank"), default=None)
    return best if best and best.rank else None
