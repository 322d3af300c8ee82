"""Binds the sources and joins of one SELECT."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple, final

from odradek.changes.source_types import SourceType
from odradek.sql.errors import Position, SqlError
from odradek.sql.language.binder.conditions import conjuncts
from odradek.sql.language.binder.converted_columns import fields_of
from odradek.sql.language.binder.names import NamedColumns, Namespace
from odradek.sql.language.binder.row_order import order_of_source
from odradek.sql.language.binder.scalars import ScalarBinder
from odradek.sql.language.binder.tree import Field, FromItem, Query, Scan
from odradek.sql.language.database_types.columns import SourceDatabases
from odradek.sql.language.expressions.standard_casts import shared_type
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.expressions import Case, Cast, ColumnRef, Comparison, Expression, FunctionCall, Literal, When, walk
from odradek.sql.language.syntax.queries import Join, TableBinding
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import BOOLEAN
from odradek.sql.sqlstates import DUPLICATE_ALIAS


class NamedRelation(NamedTuple):
    """A table, subquery or CTE."""

    names: NamedColumns
    relation: Scan | Query
    is_lateral: bool = False
    # Set if `names` has only some columns of a table: all of them in their order, with an empty name for the others.
    all_columns: Sequence[Column] | None = None


def with_former_names(scan: Scan, alias: str, binding: TableBinding) -> NamedRelation:
    """A table as a stored query has known it."""
    table = scan.table
    current = {column.name: column for column in table.columns}
    remaining = [bound for bound in binding.columns if not bound.is_dropped and bound.current in current]
    named = {bound.current: replace(current[bound.current], name=bound.name, label=bound.label) for bound in remaining}
    named |= {column.name: column for column in table.columns if column.name in table.hidden}
    all_columns = [named.get(column.name) or replace(column, name="") for column in table.columns]
    return NamedRelation(NamedColumns(alias, list(named.values()), table.hidden), scan, all_columns=all_columns)


class _Entry(NamedTuple):
    """An item whose join conditions are not bound yet. `visible` has what its ON can name."""

    item: FromItem
    column_names: Sequence[str]
    using: Sequence[Expression]
    on: Expression | None
    visible: Namespace


@final
class FromClause:
    def __init__(self, functions: Functions, databases: SourceDatabases) -> None:
        self.names = Namespace([])
        self.databases = databases
        # The aliases of the sources whose whole rows the SELECT uses, as a NATURAL JOIN does.
        self.read_whole: set[str] = set()
        self._functions = functions
        self._by_alias: dict[str | None, _Entry] = {}

    @property
    def is_declared(self) -> bool:
        relations = [entry.item.relation for entry in self._by_alias.values() if not entry.item.is_lateral]
        return bool(relations) and all(relation.is_declared for relation in relations)

    def add(self, source: NamedRelation, join: Join | None) -> None:
        alias, columns = source.names.alias, source.all_columns or source.names.columns
        relation, names = source.relation, [column.name for column in columns]
        fields = self._table_fields(relation, columns) if isinstance(relation, Scan) else fields_of(relation)
        order = [] if isinstance(relation, Scan) else order_of_source(relation, alias, names, fields)
        item = FromItem(alias=alias, relation=relation, fields=fields, is_lateral=source.is_lateral, order=order)
        merged: dict[str, Expression] = {}
        using: list[Comparison] = []
        on = None
        if join is not None:
            if join.within is not None:
                hint = "Add EMIT CHANGES, or compare the ROWTIME columns of both sides in ON."
                raise SqlError("WITHIN needs a push or persistent query.", join.within.position or join.position, hint)
            if alias in self._by_alias:
                raise SqlError(
                    f"FROM has two sources named `{alias}`.", join.right.position, "Give one of them an alias.", sqlstate=DUPLICATE_ALIAS
                )
            if join.using == ():
                self.read_whole.update([alias, *filter(None, self._by_alias)])
            if join.using is not None:
                merged, using = self._using(source.names, dict(zip(names, fields, strict=True)), join)
            item = replace(item, join_kind=join.kind, is_asof=join.is_asof)
            on = join.condition
        self.names = self.names.joined(source.names, merged, using)
        self._by_alias[alias] = _Entry(item, names, using, on, self.names)

    def _table_fields(self, scan: Scan, columns: Sequence[Column]) -> list[Field]:
        upstream = getattr(scan.table, "upstream", None)
        kinds = self.databases.add_table(columns, is_mysql=None if upstream is None else upstream.is_mysql)
        return [Field(column.type, source_type=kind) for column, kind in zip(columns, kinds, strict=True)]

    def _using(self, source: NamedColumns, fields: Mapping[str, Field], join: Join) -> tuple[dict[str, Expression], list[Comparison]]:
        """Like `using_columns`. In PostgreSQL, the column that replaces a pair has the wider of their types."""
        merged, conditions = using_columns(self.names, source, join)
        if self._functions.dialect.is_standard:
            own = Namespace([source])
            for name, condition in zip(merged, conditions, strict=True):
                left, right = self.names.column(condition.left), own.column(condition.right)
                if right and self._source_type(condition.left) != fields[right.name].source_type:
                    merged[name] = _of_common_type(condition, join)
                elif left and right and left.type != right.type and (wider := shared_type(left.type, right.type)):
                    merged[name] = Cast(merged[name], wider)
        return merged, conditions

    def _source_type(self, column: Expression) -> SourceType | None:
        """A column that an earlier USING has merged has the type of its first part."""
        first = next(node for node in walk(column) if isinstance(node, ColumnRef))
        return self.field(first).source_type

    def bind_joins(self, resolve_names: Callable[[Expression, Namespace], Expression], scalars: ScalarBinder) -> list[FromItem]:
        items = []
        for entry in self._by_alias.values():
            on = [resolve_names(condition, entry.visible) for condition in conjuncts(entry.on)]
            items.append(replace(entry.item, conditions=scalars.conditions([*entry.using, *on], "ON")))
        return items

    def field(self, column: ColumnRef) -> Field:
        """Return the field of a resolved name, and record that the query reads it."""
        entry = self._by_alias[column.source]
        index = entry.column_names.index(column.name)
        if isinstance(entry.item.relation, Scan):
            entry.item.relation.used.add(index)
        return entry.item.fields[index]

    def record_time(self, position: Position | None) -> Expression:
        """As in a persistent query, a joined row has the time of its stream, or the latest one of several. Its names are not resolved."""
        items = [entry.item for entry in self._by_alias.values() if "ROWTIME" in entry.column_names and not entry.item.is_asof]
        streams = [item for item in items if not (isinstance(item.relation, Scan) and getattr(item.relation.table, "is_table", False))]
        times = tuple(ColumnRef("ROWTIME", item.alias, position=position) for item in streams or items)
        if len(times) > 1:
            return FunctionCall("GREATEST", times, position=position)
        return times[0] if times else ColumnRef("ROWTIME", position=position)

    def is_whole_key(self, expression: Expression) -> bool:
        """Whether it is the only key column of its table. No two of its values are then equal in any collation."""
        return isinstance(expression, ColumnRef) and self.is_determined(expression, [expression])

    def is_determined(self, column: ColumnRef, keys: Collection[Expression]) -> bool:
        """Whether the keys of a GROUP BY include the primary key of a column's table."""
        entry = self._by_alias.get(column.source)
        if entry is None or not isinstance(entry.item.relation, Scan):
            return False
        primary_key = getattr(entry.item.relation.table, "primary_key", ())
        names = dict(zip((own.name for own in entry.item.relation.table.columns), entry.column_names, strict=True))
        return bool(primary_key) and all(ColumnRef(names.get(part.name, ""), column.source) in keys for part in primary_key)


def _of_common_type(pair: Comparison, join: Join) -> Expression:
    """The merged column of two source types. The left one decides a tie between the types, as ELSE does."""
    if join.kind == "RIGHT":
        return Case(None, (When(Literal(True, BOOLEAN), pair.right),), pair.left)
    return FunctionCall("COALESCE", (pair.left, pair.right))


def using_columns(before: Namespace, source: NamedColumns, join: Join) -> tuple[dict[str, Expression], list[Comparison]]:
    """Return the columns that replace each pair of USING or NATURAL, and the conditions of the pairs."""
    own = Namespace([source])
    merged: dict[str, Expression] = {}
    conditions = []
    names = join.using or [name for name, _ in before.visible() if name in dict(own.visible())]
    if not names:
        raise SqlError("The sides of the NATURAL JOIN have no common column.", join.position, "Use ON or CROSS JOIN.")
    for name in dict.fromkeys(names):
        left, right = (side.bind(ColumnRef(name, position=join.position)) for side in (before, own))
        conditions.append(Comparison(">=" if join.is_asof and name == names[-1] else "=", left, right, position=join.position))
        merged[name] = FunctionCall("COALESCE", (left, right)) if join.kind == "FULL" else right if join.kind == "RIGHT" else left
    return merged, conditions
