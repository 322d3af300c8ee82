"""Chooses the indexes that narrow a read the most: by equalities on their leading columns, then by one range, and then by their order."""

from __future__ import annotations

from collections.abc import Hashable, Mapping, Sequence
from typing import Final, NamedTuple, final

from odradek.sql.engines.columnar.index_definitions import index_definitions
from odradek.sql.engines.views.encoding import END
from odradek.sql.engines.views.indexes import IndexColumns, IndexedColumn, IndexLayout, TextKey, key_index_columns
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.expressions.scope import Scope
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.expressions import ColumnRef, Expression, walk
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import NUMERIC, STRING, Row
from odradek.sql.serving.reads.lookups.index_order import FirstRows, SortedColumn
from odradek.sql.serving.reads.lookups.index_ranges import ColumnRanges, Limit, Range, all_of, indexed_column
from odradek.sql.serving.reads.lookups.known_values import Condition

_RANGES_MAX: Final = 10_000
# There are no statistics, so a run tries the next index if one has too many rows.
_PATHS_MAX: Final = 3
_KEY: Final = "key"


class OrderKey(NamedTuple):
    """A key of ORDER BY. `column` is None unless it is a column of the table."""

    column: IndexedColumn | None
    is_descending: bool
    nulls_first: bool


class Wanted(NamedTuple):
    """A query needs only its first rows by these keys. With `may_walk`, an index can serve it without any condition."""

    keys: Sequence[OrderKey]
    may_walk: bool


class IndexRead(NamedTuple):
    """The ranges have at least the wanted rows. With `first`, a result of fewer rows than it asks for must have all rows in them."""

    label: str
    layout: IndexLayout
    ranges: list[Range]
    # A secondary index of a copy. It is empty for the key, and for state stores.
    index_columns: IndexColumns = ()
    first: FirstRows | None = None

    @property
    def is_narrowed(self) -> bool:
        return self.ranges != [(b"", END)]

    @property
    def identity(self) -> Hashable:
        """Reads of one table with equal identities have equal rows."""
        return self.layout.id, self.index_columns, self.first, *self.ranges


class _Order(NamedTuple):
    """The columns of an index that are the query's first sort keys. Each of the `skipped_count` before them needs a single value."""

    skipped_count: int
    columns: tuple[SortedColumn, ...]
    has_all_keys: bool


@final
class IndexPath:
    """An index, the limits on its leading columns, and the order that it serves. The path with the highest `rank` is the best."""

    def __init__(self, name: str, layout: IndexLayout, columns: IndexColumns, limits: Sequence[Limit], order: _Order | None) -> None:
        used_count = max(len(limits), 0 if order is None else order.skipped_count + len(order.columns))
        self.label = f"{name} ({', '.join(column.name for column in columns[:used_count])})" if used_count else name
        self.limited_names = {column.name for column in columns[: len(limits)]}
        self.is_ordered = order is not None
        equality_count = sum(limit.is_equality for limit in limits)
        self.rank = len(limits) + equality_count, 0 if order is None else len(order.columns), 0 < layout.own_count <= equality_count
        is_key = name == _KEY and not any(column.text_key for column in columns)
        self._index_columns = () if is_key else columns[: layout.own_count]
        self._layout = layout
        self._limits = [limit.ranges for limit in limits]
        self._order = order

    def read(self, prefix: Row, row_count: int | None = None) -> IndexRead | None:
        """Return None if the values of this run do not narrow the read. With `row_count`, it may stop after that many rows."""
        ranges: list[Range] = [(b"", END)]
        # For each number of leading columns that have a single value, their bytes.
        single_values = [b""]
        try:
            for position, limit in enumerate(self._limits):
                parts = limit(prefix) if all(end == start + END for start, end in ranges) else None
                if parts is None or len(ranges) * len(parts) > _RANGES_MAX:
                    if not position:
                        return None
                    break
                ranges = [(leading + start, leading + end) for leading, _ in ranges for start, end in parts]
                if len(ranges) == 1 and ranges[0][1] == ranges[0][0] + END:
                    single_values.append(ranges[0][0])
        except SqlError:
            # The filter reports it.
            return None
        order, first = self._order, None
        if row_count is not None and order is not None and order.skipped_count < len(single_values):
            first = FirstRows(row_count, single_values[order.skipped_count], order.columns, order.has_all_keys)
        return IndexRead(self.label, self._layout, ranges, self._index_columns, first)


def index_layouts(source: Source, catalog: Catalog, *, has_copy: bool) -> dict[str, IndexLayout]:
    """The indexes of a view or of a database source's table, by their names in EXPLAIN. Of equally good ones, the first is used."""
    schema, key = source.schema, key_index_columns(source.schema)
    if has_copy:
        layouts = {_KEY: IndexLayout(schema, key, len(key))}
        for names, name in sorted(index_definitions(source, catalog).items(), key=lambda definition: len(definition[0])):
            layouts[f"index {name}"] = IndexLayout(schema, (*names, *key), len(names))
        return layouts
    if source.view is None:
        return {}
    columns = {f"index {index.name}": index.columns for index in catalog.indexes_of(source.name)}
    columns[_KEY] = key
    return {name: IndexLayout(schema, names) for name, names in columns.items() if names}


def choose_paths(
    layouts: Mapping[str, IndexLayout], conditions: Sequence[Condition], wanted: Wanted | None = None, *, has_text_times: bool = False
) -> list[IndexPath]:
    """Return the paths in the order in which to try them. With `has_text_times`, text does not compare by its bytes."""
    chooser = _Chooser(conditions, wanted, has_text_times=has_text_times)
    candidates = [path for name, layout in layouts.items() for path in chooser.paths(name, layout)]
    paths: list[IndexPath] = []
    for path in sorted(candidates, key=lambda path: path.rank, reverse=True):
        if not any(path.limited_names <= better.limited_names and better.is_ordered >= path.is_ordered for better in paths):
            paths.append(path)
    return paths[:_PATHS_MAX]


def whole_table_path(layouts: Mapping[str, IndexLayout]) -> IndexPath:
    """It reads all rows of a followed table in the order of its key."""
    layout = layouts[_KEY]
    return IndexPath(_KEY, layout, tuple(IndexedColumn(column.name) for column in layout.columns), (), None)


@final
class _Chooser:
    def __init__(self, conditions: Sequence[Condition], wanted: Wanted | None, *, has_text_times: bool) -> None:
        self._conditions = conditions
        self._wanted = wanted
        self._has_text_times = has_text_times
        self._sorted_columns = [key.column for key in wanted.keys if key.column is not None] if wanted else []
        found = (indexed_column(node, condition) for condition in conditions for node in walk(condition.expression))
        self._compared_columns = list(dict.fromkeys(filter(None, found)))

    def paths(self, name: str, layout: IndexLayout) -> list[IndexPath]:
        """The conditions and the order may compare a column in different ways, as in `WHERE name LIKE 'a%' ORDER BY name`."""
        paths = []
        has_text_order = any(column.text_key for column in self._sorted_columns)
        for prefers_order in (False, True) if has_text_order else (False,):
            columns, limits = self._columns_and_limits(layout, prefers_order=prefers_order)
            order = self._order(layout, columns, limits)
            if limits or (order is not None and self._wanted is not None and self._wanted.may_walk):
                paths.append(IndexPath(name, layout, columns, limits, order))
        return paths

    def _columns_and_limits(self, layout: IndexLayout, *, prefers_order: bool) -> tuple[IndexColumns, list[Limit]]:
        columns: list[IndexedColumn] = []
        limits: list[Limit] = []
        for position, column in enumerate(layout.columns):
            can_limit = len(limits) == position and all(limit.is_equality for limit in limits)
            text_keys = self._text_keys(column, prefers_order=prefers_order) if position < layout.own_count else [None]
            found = {text_key: self._limit(column, text_key) if can_limit else None for text_key in text_keys}
            # The first of the best ones is chosen.
            text_key = max(found, key=lambda text_key: _strength(found[text_key], counts_range=not prefers_order))
            columns.append(IndexedColumn(column.name, text_key))
            limits += filter(None, [found[text_key]])
        return tuple(columns), limits

    def _text_keys(self, column: Column, *, prefers_order: bool) -> list[TextKey | None]:
        """The ways in which an index could store a column for this query."""
        if column.type != STRING:
            return [None]
        of_order = [sorted_column.text_key for sorted_column in self._sorted_columns if sorted_column.name == column.name]
        of_conditions = [compared.text_key for compared in self._compared_columns if compared.name == column.name]
        return [*of_order, None, *of_conditions] if prefers_order else [None, *of_conditions]

    def _limit(self, column: Column, text_key: TextKey | None) -> Limit | None:
        if self._has_text_times and column.type == STRING:
            return None
        found = [limit for condition in self._conditions if (limit := ColumnRanges(column, condition, text_key).limit()) is not None]
        return all_of(found) if found else None

    def _order(self, layout: IndexLayout, columns: IndexColumns, limits: Sequence[Limit]) -> _Order | None:
        if self._wanted is None:
            return None
        keys = self._wanted.keys
        if not keys:
            return _Order(0, (), has_all_keys=True)
        orders = []
        for skipped_count in range(1 + sum(limit.is_equality for limit in limits)):
            matched: list[SortedColumn] = []
            for key, indexed, column in zip(keys, columns[skipped_count:], layout.columns[skipped_count:], strict=False):
                if key.column != indexed or (matched and _is_approximate(matched[-1])):
                    break
                matched.append(SortedColumn(column.type, key.is_descending, key.nulls_first))
            if matched:
                orders.append(_Order(skipped_count, tuple(matched), len(matched) == len(keys) and not _is_approximate(matched[-1])))
        return max(orders, key=lambda order: len(order.columns), default=None)


def _strength(limit: Limit | None, *, counts_range: bool) -> int:
    if limit is None:
        return 0
    return 2 if limit.is_equality else int(counts_range)


def _is_approximate(column: SortedColumn) -> bool:
    """Close values have the same bytes, so the index does not order them."""
    return column.type == NUMERIC


def choose_index(
    layouts: Mapping[str, IndexLayout],
    conditions: Sequence[Expression],
    alias: str,
    functions: Functions,
    *,
    has_text_times: bool = False,
    is_key_only: bool = False,
) -> IndexRead | None:
    """For a scan of DuckDB, whose `conditions` compare the columns of `alias` with constants."""

    def column_of(expression: Expression) -> str | None:
        return expression.name if type(expression) is ColumnRef and expression.source in (None, alias) else None

    scope = Scope(lambda _: None, functions, standard=True)
    usable = {name: layout for name, layout in layouts.items() if name == _KEY or not is_key_only}
    paths = choose_paths(usable, [Condition(condition, column_of, scope) for condition in conditions], has_text_times=has_text_times)
    read = paths[0].read(()) if paths else None
    return None if read is None or (is_key_only and read.index_columns) else read
