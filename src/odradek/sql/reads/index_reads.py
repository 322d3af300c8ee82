"""Chooses the index that narrows a read the most: by equalities on its leading columns, and then by one range."""

from __future__ import annotations

from collections.abc import Hashable, Mapping, Sequence
from typing import Final, NamedTuple, final

from odradek.sql.catalog.catalog import Catalog
from odradek.sql.catalog.model import Source
from odradek.sql.copies.table_layout import key_layout
from odradek.sql.errors import SqlError
from odradek.sql.expressions.scope import Scope
from odradek.sql.functions.registry import Functions
from odradek.sql.reads.index_ranges import ColumnRanges, Limit, Range, all_of
from odradek.sql.reads.known_values import Condition
from odradek.sql.syntax.expressions import ColumnRef, Expression
from odradek.sql.types.sql_types import STRING, Row
from odradek.sql.views.encoding import END
from odradek.sql.views.indexes import IndexLayout, key_index_columns

_RANGES_MAX: Final = 10_000


class IndexRead(NamedTuple):
    """The ranges have at least the wanted rows."""

    label: str
    layout: IndexLayout
    ranges: list[Range]

    @property
    def identity(self) -> Hashable:
        """Reads of one path with equal identities have equal rows."""
        return tuple(self.ranges)


@final
class IndexPath:
    """An index, and the limits on its leading columns. The path with the highest `rank` is the best."""

    def __init__(self, name: str, layout: IndexLayout, limits: Sequence[Limit]) -> None:
        self.label = f"{name} ({', '.join(column.name for column in layout.columns[: len(limits)])})"
        self.rank = sum(2 if limit.is_equality else 1 for limit in limits)
        self._layout = layout
        self._first, *self._later = (limit.ranges for limit in limits)

    def read(self, prefix: Row) -> IndexRead | None:
        """Return None if the values of this run do not narrow the read."""
        try:
            ranges = self._first(prefix)
            if ranges is None or len(ranges) > _RANGES_MAX:
                return None
            for limit in self._later:
                parts = limit(prefix) if all(end == start + END for start, end in ranges) else None
                if parts is None or len(ranges) * len(parts) > _RANGES_MAX:
                    break
                ranges = [(leading + start, leading + end) for leading, _ in ranges for start, end in parts]
        except SqlError:
            # The filter reports it.
            return None
        return IndexRead(self.label, self._layout, ranges)


def index_layouts(source: Source, catalog: Catalog) -> dict[str, IndexLayout]:
    """The indexes of a view or of a database source's table, by their names in EXPLAIN."""
    if source.upstream is not None:
        return {"key": key_layout(source)}
    if source.view is None:
        return {}
    columns = {f"index {index.name}": index.columns for index in catalog.indexes_of(source.name)}
    columns["key"] = key_index_columns(source.schema)
    return {name: IndexLayout(source.schema, names) for name, names in columns.items() if names}


def choose_path(layouts: Mapping[str, IndexLayout], conditions: Sequence[Condition], *, has_text_times: bool = False) -> IndexPath | None:
    """With `has_text_times`, text does not compare by its bytes."""
    paths = []
    for name, layout in layouts.items():
        limits = []
        for column in layout.columns:
            found = [limit for condition in conditions if (limit := ColumnRanges(column, condition).limit()) is not None]
            if not found or (has_text_times and column.type == STRING):
                break
            limits.append(all_of(found))
            if not limits[-1].is_equality:
                break
        if limits:
            paths.append(IndexPath(name, layout, limits))
    return max(paths, key=lambda path: path.rank, default=None)


def choose_index(
    layouts: Mapping[str, IndexLayout], conditions: Sequence[Expression], alias: str, functions: Functions, *, has_text_times: bool = False
) -> IndexRead | None:
    """For a scan of DuckDB, whose `conditions` compare the columns of `alias` with constants."""

    def column_of(expression: Expression) -> str | None:
        return expression.name if type(expression) is ColumnRef and expression.source in (None, alias) else None

    scope = Scope(lambda _: None, functions, standard=True)
    path = choose_path(layouts, [Condition(condition, column_of, scope) for condition in conditions], has_text_times=has_text_times)
    return None if path is None else path.read(())
