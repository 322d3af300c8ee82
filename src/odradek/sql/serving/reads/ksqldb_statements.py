"""ksqlDB's rules for its pull and push queries, which only filter and project one source.

They are rules of the language, and choose no route. A name must match exactly, a result has no duplicate names, and a constant that is
compared with a key converts to the key's type. `for_binder` checks and applies them, so that the one binder can do the rest.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from itertools import count
from typing import Final

from odradek.sql.errors import SqlError, nearest
from odradek.sql.language.binder import tree
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.model import WINDOW_NAMES, Source
from odradek.sql.language.codegen.compiler import constant_value
from odradek.sql.language.expressions.coercion import CoercionError
from odradek.sql.language.functions.aggregate_forms import function_kind
from odradek.sql.language.functions.registry import FunctionKind, Functions
from odradek.sql.language.syntax import expressions as e
from odradek.sql.language.syntax import queries as ast
from odradek.sql.language.syntax.batch_features import batch_feature
from odradek.sql.language.syntax.formatting import format_expression
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import BIGINT, INTEGER, is_standard_only
from odradek.sql.serving.reads.bound_queries import BoundTable, stored_columns
from odradek.sql.sqlstates import UNDEFINED_COLUMN, UNDEFINED_TABLE

_IN_WHERE: Final = "Error in WHERE expression: "
_CONTAINERS: Final = ("ARRAY", "MAP", "STRUCT")


def ksqldb_source(query: ast.Query, catalog: Catalog, functions: Functions) -> Source | None:
    """Return the source of a query that has the grammar of ksqlDB's pull queries, with or without EMIT."""
    if not isinstance(query, ast.Select) or not isinstance(query.source, ast.SourceRef):
        return None
    if query.source.schema == "" or (query.emit is None and (query.source.schema or functions.dialect.is_standard)):
        return None
    if query.window or query.group_by or query.partition_by or query.having or query.distinct or query.order_by or query.ctes:
        return None
    source = catalog.sources.get(query.source.full_name)
    if source is None or query.offset is not None or batch_feature(query) or (source.upstream and source.upstream.children):
        return None
    for node in (node for root in (*_selected(query), query.where) if root is not None for node in e.walk(root)):
        if isinstance(node, e.ColumnRef):
            if node.name in ("ROWPARTITION", "ROWOFFSET"):
                return None
        elif isinstance(node, e.FunctionCall):
            kind = function_kind(node.name, functions)
            if kind is FunctionKind.AGGREGATE or (kind is FunctionKind.TABLE and source.kind == "TABLE"):
                return None
        elif isinstance(node, ast.ScalarSubquery | ast.InSubquery | ast.Exists) or batch_feature(node):
            return None
    return source


def ksqldb_table(source: Source) -> BoundTable:
    """`*` has the columns in their stored order, unless a query or a source's database has defined another one."""
    visible = _visible_columns(source)
    names = {column.name for column in visible}
    hidden = [column for column in stored_columns(source) if column.name not in names]
    reference = ast.SourceRef(source.name, schema="")
    return BoundTable(
        reference, (*visible, *hidden), frozenset(column.name for column in hidden), True, (), source.upstream, source.kind == "TABLE"
    )


def for_binder(select: ast.Select, source: Source, functions: Functions) -> ast.Select:
    """Return the query to bind to `ksqldb_table`. Its messages qualify a column only if the statement does. Raises SqlError."""
    assert isinstance(select.source, ast.SourceRef)
    qualifiers = (None, select.source.alias or select.source.name, source.name)
    names = [column.name for column in stored_columns(source)]
    is_like_ksqldb = not (source.is_view_or_captured or functions.dialect.is_standard)
    used_qualifier = ""

    def unqualified(expression: e.Expression, prefix: str = "") -> e.Expression:
        def replacement(node: e.Expression) -> e.Expression | None:
            nonlocal used_qualifier
            if not isinstance(node, e.ColumnRef):
                return None
            _check_name(node, qualifiers, names, prefix)
            used_qualifier = used_qualifier or node.source or ""
            return e.ColumnRef(node.name, position=node.position)

        return e.rewrite(expression, replacement)

    generated = (name for number in count() if (name := f"KSQL_COL_{number}") not in names)
    items: list[ast.SelectItem] = []
    for item in select.items:
        if isinstance(item, ast.AllColumns):
            unqualified(e.ColumnRef(names[0], item.source, position=item.position))
            items.append(replace(item, source=None))
        elif isinstance(item, ast.AllFields):
            items.append(replace(item, base=unqualified(item.base)))
        else:
            natural = item.expression.name if isinstance(item.expression, e.ColumnRef | e.Dereference) else None
            items.append(replace(item, expression=unqualified(item.expression), alias=item.alias or (None if natural else next(generated))))
    where = select.where and unqualified(select.where, _IN_WHERE if is_like_ksqldb else "")
    if where is not None and select.emit is None:
        where = _with_key_types(where, source, functions)
    relation = ast.SourceRef(used_qualifier, schema="", position=select.source.position)
    return replace(select, items=tuple(items), source=relation, where=where, emit=None)


def result_columns(select: ast.Select, bound: tree.Select, source: Source, functions: Functions) -> tuple[Column, ...]:
    """`select` is the result of `for_binder`. Raises SqlError."""
    visible = _visible_columns(source)
    if [type(item) for item in select.items] == [ast.AllColumns]:
        # Only a bare star marks header columns as such. The binder converts the form in which events have some source types.
        pairs = zip(visible, bound.columns, strict=True)
        return tuple(stored if stored.type == shown.type else replace(shown, part=stored.part) for stored, shown in pairs)
    aliases = {item.alias for item in select.items if isinstance(item, ast.SelectExpression)}
    given_names = aliases | {column.name for column in stored_columns(source)}
    key_names = {column.name for column in source.schema.keys} | (WINDOW_NAMES if source.window else set())
    for column, output in zip(bound.columns, bound.outputs, strict=True):
        if column.name not in given_names and column.name != getattr(output.written, "name", None):
            # The binder has added a number.
            name = column.name.rpartition("_")[0]
            first = bound.outputs[[other.name for other in bound.columns].index(name)]
            raise SqlError(f"Duplicate value columns found in schema: `{name}`", first.written.position, "Give one of them an alias.")
        if output.type is None and not functions.dialect.is_standard:
            raise SqlError("Can't infer a type of null. Please explicitly cast it to a required type.", output.written.position)
    return tuple(replace(column, part="key" if column.name in key_names else "value") for column in bound.columns)


def _selected(select: ast.Select) -> list[e.Expression]:
    return [
        item.base if isinstance(item, ast.AllFields) else item.expression for item in select.items if not isinstance(item, ast.AllColumns)
    ]


def _visible_columns(source: Source) -> Sequence[Column]:
    if source.view or source.has_source_order:
        return source.visible_columns
    return [
        replace(column, part="key") if column.name in WINDOW_NAMES and source.window else column for column in stored_columns(source)[:-1]
    ]


def _check_name(column: e.ColumnRef, qualifiers: Sequence[str | None], names: Sequence[str], prefix: str) -> None:
    if column.source not in qualifiers:
        raise SqlError(f"{prefix}'{column.source}' is not a valid stream/table name or alias.", column.position, sqlstate=UNDEFINED_TABLE)
    if column.name in names:
        return
    if column.name in WINDOW_NAMES:
        raise SqlError(f"{prefix}Cannot use WINDOWSTART/WINDOWEND on non-windowed source", column.position)
    raise SqlError(
        f"{prefix}Column '{column.name}' cannot be resolved.", column.position, nearest(column.name, names), sqlstate=UNDEFINED_COLUMN
    )


def _with_key_types(condition: e.Expression, source: Source, functions: Functions) -> e.Expression:
    def converted(reference: e.Expression, value: e.Expression) -> e.Expression:
        key = source.schema.column(reference.name) if isinstance(reference, e.ColumnRef) else None
        if key is None or key.part != "key" or is_standard_only(key.type) or any(isinstance(node, e.ColumnRef) for node in e.walk(value)):
            return value
        try:
            return _key_value(key, value, functions)
        except SqlError:
            if not source.is_view_or_captured:
                raise
            # In standard SQL, a key can be compared with a value that it cannot have, such as NULL.
            return value

    match condition:
        case e.Logical(_, left, right):
            return replace(condition, left=_with_key_types(left, source, functions), right=_with_key_types(right, source, functions))
        case e.Comparison("=", left, right):
            return replace(condition, left=converted(right, left), right=converted(left, right))
        case e.InList(operand, values):
            return replace(condition, values=tuple(converted(operand, value) for value in values))
    return condition


def _key_value(key: Column, expression: e.Expression, functions: Functions) -> e.Expression:
    if isinstance(expression, e.Literal) and (expression.type == key.type or (expression.type, key.type) == (INTEGER, BIGINT)):
        return expression
    try:
        value = constant_value(expression, functions, key.type)
    except CoercionError as error:
        shown = expression.value if isinstance(expression, e.Literal) else format_expression(expression)
        message = f"'{shown!s}' can not be converted to the type of the key column: {key.name} {key.type} KEY"
        raise SqlError(message, expression.position) from error
    if value is None:
        raise SqlError(f"Primary key columns can not be NULL: {key.name}", expression.position)
    if isinstance(expression, e.Cast) and (expression.type == key.type or {expression.type, key.type} == {INTEGER, BIGINT}):
        return expression
    # A function may read the clock, so each run must call it.
    if key.type.base in _CONTAINERS or any(isinstance(node, e.FunctionCall) for node in e.walk(expression)):
        return e.Cast(expression, key.type, position=expression.position)
    return e.Literal(value, key.type, position=expression.position)
