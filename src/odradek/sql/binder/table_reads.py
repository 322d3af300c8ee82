"""Binds a filter and a projection of one table, for a lookup or a follower.

These are ksqlDB's pull and push queries, so they keep its rules for names: a name must match exactly, and a duplicate is an error.
Python evaluates each of their expressions as a whole, so they need none of the conversions of `lowering`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import Final, final

from odradek.sql.binder.lookup_keys import KeyFinder, Keys
from odradek.sql.binder.scalars import ScalarBinder, operand_of
from odradek.sql.binder.tree import Field, Input, Scalar, TableRead
from odradek.sql.catalog.model import Source
from odradek.sql.errors import SqlError, nearest
from odradek.sql.expressions.checker import check_predicate, check_value, type_of
from odradek.sql.expressions.scope import Scope
from odradek.sql.expressions.typed import Typed
from odradek.sql.functions.registry import Functions
from odradek.sql.rows.source_rows import query_columns
from odradek.sql.source_types.casts import require_printable
from odradek.sql.source_types.columns import SourceDatabases
from odradek.sql.source_types.expressions import is_binder_function
from odradek.sql.syntax.expressions import ColumnRef, Dereference, Expression, walk
from odradek.sql.syntax.parameters import nodes_of
from odradek.sql.syntax.queries import AllColumns, Select, SelectExpression, SelectItem
from odradek.sql.types.schema import Column
from odradek.sql.types.sql_types import BIGINT, STRING, SqlType, StructType

_WINDOW_COLUMNS: Final = (Column("WINDOWSTART", BIGINT, "key"), Column("WINDOWEND", BIGINT, "key"))


@final
class TableBinder:
    """Binds the select list and the filter separately, so that one compiled projection serves many lookups. The methods raise SqlError."""

    def __init__(self, source: Source, alias: str, functions: Functions) -> None:
        self._source = source
        self._alias = alias
        self._functions = functions
        self._is_three_valued = source.is_view_or_captured or functions.dialect.is_standard
        self._keys = source.schema.keys
        if source.window is not None:
            self._keys += _WINDOW_COLUMNS
        stored = (*self._keys, *(column for column in source.schema.columns if column.part != "key"))
        self._fields = {column.name: Field(column.type) for column in (*stored, Column("ROWTIME", BIGINT))}
        self._visible = source.visible_columns if source.view or source.has_source_order else stored

    def projection(self, select: Select) -> TableRead:
        named = list(_named(select, self._visible, self._scope({})))
        name_counts = Counter(name for name, _ in named)
        key_names = {column.name for column in self._keys}
        labels = {column.name: column.label for column in self._visible}
        labels |= {item.alias: item.label for item in select.items if isinstance(item, SelectExpression) and item.alias}
        columns, outputs = [], []
        for name, expression in named:
            if name_counts[name] > 1:
                raise SqlError(f"Duplicate value columns found in schema: `{name}`", expression.position, "Give one of them an alias.")
            output = self._scalar(expression, check_value)
            if output.type is None and not self._functions.dialect.is_standard:
                raise SqlError("Can't infer a type of null. Please explicitly cast it to a required type.", expression.position)
            outputs.append(output)
            columns.append(Column(name, output.type or STRING, "key" if name in key_names else "value", label=labels.get(name)))
        if [type(item) for item in select.items] == [AllColumns]:
            # Only a bare star marks header columns as such, as in ksqlDB.
            columns = list(self._visible)
        return TableRead(self._fields, tuple(columns), outputs)

    def condition(self, where: Expression) -> Scalar:
        return self._scalar(where, check_predicate)

    def keys(self, where: Expression) -> Keys | None:
        """Return the keys that can match a condition, or None if it needs a scan."""
        try:
            return KeyFinder(self._source.schema.keys, self._scope({}), self._functions).find(where)
        except SqlError:
            if not self._is_three_valued:
                raise
            # In standard SQL, a key can be compared with a value that it cannot have, such as NULL. The filter then decides.
            return None

    def _scalar(self, expression: Expression, check: Callable[[Expression, Scope], Typed]) -> Scalar:
        inputs: dict[Expression, Input] = {}
        sql_type = check(expression, self._scope(inputs)).type
        return Scalar(expression=expression, written=expression, type=sql_type, inputs=inputs, is_three_valued=self._is_three_valued)

    def _scope(self, inputs: dict[Expression, Input]) -> Scope:
        """Return a scope for checking, which adds the columns that it resolves to `inputs`."""

        def resolve(node: Expression) -> tuple[int, SqlType] | None:
            if not isinstance(node, ColumnRef):
                return None
            inputs[node] = field = self._field(node)
            return 0, field.type

        return Scope(resolve, self._functions, standard=self._is_three_valued)

    def _field(self, column: ColumnRef) -> Field:
        if column.source not in (None, self._alias, self._source.name):
            raise SqlError(f"'{column.source}' is not a valid stream/table name or alias.", column.position)
        if column.name in self._fields:
            return self._fields[column.name]
        if column.name in ("WINDOWSTART", "WINDOWEND"):
            raise SqlError("Cannot use WINDOWSTART/WINDOWEND on non-windowed source", column.position)
        raise SqlError(f"Column '{column.name}' cannot be resolved.", column.position, nearest(column.name, self._fields))


def adapt_select(select: Select, source: Source, functions: Functions) -> Select:
    """Lower the source types of a filter and a projection with the binder's rules. Raises SqlError."""
    has_binder_function = any(isinstance(node, Expression) and is_binder_function(node, functions) for node in nodes_of(select))
    if not has_binder_function and not any(column.source_type for column in source.schema.columns):
        return select
    databases, columns = SourceDatabases(functions), {column.name: column for column in query_columns(source)}
    fields = {name: Field(column.type, source_type=databases.add_column(column)) for name, column in columns.items()}
    scalars = ScalarBinder(functions, lambda node: fields.get(node.name) if isinstance(node, ColumnRef) else None, databases=databases)
    items: list[SelectItem] = []
    for item in select.items:
        parts = [item]
        if isinstance(item, AllColumns):
            parts = [SelectExpression(ColumnRef(column.name, item.source), column.name, column.label) for column in source.visible_columns]
        lowered: list[SelectItem] = []
        for part in parts:
            if isinstance(part, SelectExpression):
                value = scalars.value(part.expression)
                if functions.dialect.is_standard:
                    require_printable(operand_of(value))
                column = columns.get(part.expression.name) if isinstance(part.expression, ColumnRef) and not part.alias else None
                named = part if column is None else replace(part, alias=column.name, label=column.label)
                part = part if value.written == part.expression else replace(named, expression=value.written)
            lowered.append(part)
        items += [item] if lowered == parts else lowered
    return replace(select, items=tuple(items), where=select.where and scalars.conditions([select.where], "WHERE")[0].written)


def needs_standard_names(query: Select, source: Source, functions: Functions) -> bool:
    """Whether a query that ends would get other names from `TableBinder` than its dialect requires."""
    return functions.dialect.is_standard and not _has_plain_names(query, source)


def _has_plain_names(query: Select, source: Source) -> bool:
    """Whether a query over a table needs none of PostgreSQL's rules for names, such as for another case or a duplicate."""
    labels = {one.name: one.standard_name for one in query_columns(source)}
    items = [one for one in query.items if isinstance(one, SelectExpression)]
    names = [one.alias or getattr(one.expression, "name", "") for one in items] + [*labels] * (len(query.items) - len(items))
    used = (one for root in (*(item.expression for item in items), query.where) if root for one in walk(root) if isinstance(one, ColumnRef))
    qualifiers = (None, source.name, getattr(query.source, "alias", None))
    is_unique = len(set(names)) == len(names) and len({one.upper() for one in labels.values()}) == len(labels)
    return source.kind == "TABLE" and is_unique and all(one.name in labels and one.source in qualifiers for one in used)


def _named(query: Select, visible: Sequence[Column], scope: Scope) -> Iterator[tuple[str, Expression]]:
    taken = {column.name for column in visible}
    generated = (name for number in range(len(taken) + len(query.items)) if (name := f"KSQL_COL_{number}") not in taken)
    for item in query.items:
        if isinstance(item, AllColumns):
            yield from ((column.name, ColumnRef(column.name, item.source, position=item.position)) for column in visible)
        elif isinstance(item, SelectExpression):
            expression = item.expression
            yield item.alias or (expression.name if isinstance(expression, ColumnRef | Dereference) else next(generated)), expression
        elif isinstance(struct := type_of(item.base, scope), StructType):
            yield from ((field.name, Dereference(item.base, field.name)) for field in struct.fields)
        else:
            raise SqlError(f"Expected STRUCT type, got: {struct}", item.position)
