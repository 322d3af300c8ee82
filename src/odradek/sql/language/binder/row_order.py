"""Carries the order of a subquery's rows to the query that reads them.

SQL does not promise this order, but PostgreSQL keeps it, and libraries rely on that. A subquery whose order is needed gets hidden columns
with its sort keys, or with the positions of a table function's results. Its reader then sorts by those like by any other columns.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from enum import IntEnum
from typing import Final

from odradek.sql.language.binder import tree
from odradek.sql.language.binder.conditions import columns_in
from odradek.sql.language.functions.aggregate_forms import InView, aggregate_form
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax import queries as ast
from odradek.sql.language.syntax.expressions import ColumnRef, Expression, FunctionCall, Literal, walk
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import INTEGER, STRING

# These depend on the order of the rows, but not on a frame.
_POSITIONAL: Final = ("ROW_NUMBER", "NTILE", "LAG", "LEAD")
_FROM_FRAME: Final = ("FIRST_VALUE", "LAST_VALUE", "NTH_VALUE")
_WHOLE_PARTITION: Final = (ast.FrameBound("PRECEDING"), ast.FrameBound("FOLLOWING"))


class Need(IntEnum):
    """Which order of a query its reader uses."""

    NONE = 0
    # That of ORDER BY. It is enough for a result, because the executors keep the order of a function's rows there.
    SORTED = 1
    # Also that of a table function and of VALUES.
    ANY = 2


def inherits_order(select: ast.Select, functions: Functions) -> bool:
    """Whether a SELECT only filters and projects its rows, unless it has an aggregate."""
    nodes = _selected_nodes(select)
    is_resorted = any(isinstance(node, ast.Over) and (node.base or node.partition_by or node.order_by) for node in nodes)
    combines_rows = select.group_by or select.grouping_sets or select.distinct or select.distinct_on
    return functions.dialect.is_standard and not (select.order_by or combines_rows or is_resorted)


def need_of_sources(select: ast.Select, need: Need, functions: Functions, *, is_nested: bool) -> Need:
    """`need` is that of the SELECT's reader. `is_nested` is set within an expression or a lateral subquery."""
    nodes = _selected_nodes(select)
    if any(_reads_in_order(node, functions) for node in nodes):
        return Need.ANY
    if not inherits_order(select, functions):
        return Need.NONE
    if select.limit is not None or select.offset:
        need = max(need, Need.ANY if is_nested else Need.SORTED)
    # An executor joins the rows with their subqueries, in any order.
    has_subquery = any(isinstance(node, ast.ScalarSubquery | ast.InSubquery | ast.Exists) for node in nodes)
    return Need.ANY if need and has_subquery else need


def _selected_nodes(select: ast.Select) -> list[Expression]:
    roots = [item.expression for item in select.items if isinstance(item, ast.SelectExpression)]
    return [node for root in (*roots, select.having, select.qualify) if root is not None for node in walk(root)]


def _reads_in_order(node: Expression, functions: Functions) -> bool:
    if isinstance(node, ast.AnalyticCall) and node.over is not None:
        return not node.over.order_by and _depends_on_rows(node, functions)
    return isinstance(node, FunctionCall | ast.AnalyticCall) and is_unsorted_collection(node, functions)


def is_unsorted_collection(call: FunctionCall | ast.AnalyticCall, functions: Functions) -> bool:
    is_sorted = call.distinct or (isinstance(call, ast.AnalyticCall) and bool(call.order_by))
    return not is_sorted and aggregate_form(call.name, functions).in_view is InView.COLLECTION


def _depends_on_rows(call: ast.AnalyticCall, functions: Functions) -> bool:
    has_rows_frame = call.over is not None and call.over.unit == "ROWS"
    return call.name in (*_POSITIONAL, *_FROM_FRAME) or has_rows_frame or is_unsorted_collection(call, functions)


# Readers


def input_order(sources: Sequence[tree.FromItem]) -> list[ast.OrderItem]:
    """The order of the joined rows. Rows with equal sort keys must not be interleaved by the order of a later source."""
    items: list[ast.OrderItem] = []
    for source in sources:
        items += [ast.OrderItem(key.value.written, key.descending, key.nulls_first) for key in source.order]
        if not have_positions([source]):
            break
    return items


def have_positions(sources: Sequence[tree.FromItem]) -> bool:
    """Whether each source has the order of positions, of which no two are equal."""
    orders = [() if isinstance(source.relation, tree.Scan) else source.relation.order_columns for source in sources]
    return all(order and all(column.is_position for column in order) for order in orders)


def with_input_order(call: ast.AnalyticCall, order: Sequence[ast.OrderItem], functions: Functions) -> ast.AnalyticCall:
    """Make a window without ORDER BY read its rows in this order. All rows of a partition must stay peers."""
    over = call.over
    if over is None or over.order_by or over.exclusion or not order or not _depends_on_rows(call, functions):
        return call
    if over.unit != "ROWS" and call.name not in _POSITIONAL:
        over = replace(over, unit="ROWS", bounds=_WHOLE_PARTITION)
    return replace(call, over=replace(over, order_by=tuple(order)))


def sources_in_order(select: tree.Select, call: tree.Call) -> list[tree.FromItem]:
    """The sources by whose order an aggregate reads its rows. Those of its arguments count first, and lateral ones last."""
    aliases = {column.source for column in columns_in(call.written)}
    return sorted(select.sources, key=lambda item: (item.is_lateral, item.alias not in aliases))


# Subqueries


def position_call(select: ast.Select, calls: Sequence[Expression], functions: Functions) -> FunctionCall | None:
    """A table function that numbers the results of the only one among the `calls` of a SELECT."""
    match calls:
        case [FunctionCall("EXPLODE", (array,)) as call] if inherits_order(select, functions):
            return replace(call, arguments=(FunctionCall("GENERATE_SUBSCRIPTS", (array, Literal(1, INTEGER)), position=call.position),))
    return None


def with_order_columns(select: tree.Select, keys: Sequence[tree.SortKey], *, are_positions: bool) -> tree.Select:
    """Append a hidden column for each key that is not selected."""
    outputs = list(select.outputs)
    hidden = [value for value in dict.fromkeys(key.value for key in keys) if value not in outputs]
    outputs += hidden
    return replace(
        select,
        columns=(*select.columns, *(Column(f"(order {index})", value.type or STRING) for index, value in enumerate(hidden))),
        types=[*select.types, *(value.type for value in hidden)],
        source_types=[*select.source_types, *(None for _ in hidden)],
        outputs=outputs,
        hidden_count=len(hidden),
        order_columns=[tree.OrderColumn(outputs.index(key.value), key.descending, key.nulls_first, are_positions) for key in keys],
    )


def with_part_numbers(union: tree.SetOperation) -> tree.SetOperation:
    """Number the rows of VALUES, which is a UNION ALL of SELECTs without a source."""
    parts = [part for part in union.parts if isinstance(part, tree.Select) and not (part.sources or part.table_calls or part.distinct)]
    if union.distinct or union.operator != "UNION" or len(parts) != len(union.parts):
        return union
    numbered = []
    for number, part in enumerate(parts):
        literal = Literal(number, INTEGER)
        key = tree.SortKey(tree.Scalar(root=tree.Term(literal, INTEGER), written=literal, inputs={}), False, None)
        numbered.append(with_order_columns(part, [key], are_positions=True))
    first = numbered[0]
    return replace(
        union,
        parts=numbered,
        columns=(*union.columns, first.columns[-1]),
        types=[*union.types, INTEGER],
        source_types=[*union.source_types, None],
        fields=[*union.fields, tree.Field(INTEGER)],
        hidden_count=1,
        order_columns=first.order_columns,
    )


def order_of_source(relation: tree.Query, alias: str, names: Sequence[str], fields: Sequence[tree.Field]) -> list[tree.SortKey]:
    """The columns already hold sort keys, so the rules of a source type must not apply to them again."""
    keys = []
    for index, descending, nulls_first, _ in relation.order_columns:
        name, field = ColumnRef(names[index], alias), fields[index]
        value = tree.Scalar(root=tree.Term(name, field.type, input=field), written=name, inputs={name: field})
        keys.append(tree.SortKey(value, descending, nulls_first))
    return keys
