"""Finds the aggregate and table function calls of a SELECT, and checks where they appear."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence

from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.model import WINDOW_NAMES
from odradek.sql.language.functions.registry import FunctionKind, Functions
from odradek.sql.language.syntax.expressions import Case, ColumnRef, Expression, FunctionCall, children, walk
from odradek.sql.language.syntax.formatting import format_expression


def calls_of(kind: FunctionKind, expressions: Iterable[Expression], functions: Functions) -> tuple[FunctionCall, ...]:
    """Return the distinct calls of one kind of function, in the order of the text."""
    nodes = (node for expression in expressions for node in walk(expression))
    return tuple(dict.fromkeys(node for node in nodes if isinstance(node, FunctionCall) and functions.kind(node.name) is kind))


def table_calls(selected: Sequence[Expression], functions: Functions) -> tuple[FunctionCall, ...]:
    calls = calls_of(FunctionKind.TABLE, selected, functions)
    for call in calls:
        if inner := calls_of(FunctionKind.TABLE, call.arguments, functions):
            raise SqlError(f"Table functions cannot be nested: `{call.name}`(`{inner[0].name}`())", inner[0].position)
    for node in (node for expression in selected for node in walk(expression)) if calls else ():
        if isinstance(node, Case) and calls_of(FunctionKind.TABLE, [node], functions):
            raise SqlError(f"Table functions cannot be used in CASE: {format_expression(node)}", node.position)
    return calls


def aggregate_calls(
    selected: Sequence[Expression], group_by: Sequence[Expression], having: Expression | None, is_windowed: bool, functions: Functions
) -> tuple[FunctionCall, ...]:
    """Check the rules of GROUP BY, and return the aggregates that the query computes."""
    results = [*selected, *([] if having is None else [having])]
    for node in (node for expression in results for node in walk(expression)):
        if isinstance(node, FunctionCall):
            functions.get(node.name)
    calls = calls_of(FunctionKind.AGGREGATE, results, functions)
    for call in calls:
        if inner := calls_of(FunctionKind.AGGREGATE, call.arguments, functions):
            raise SqlError(f"Aggregate functions can not be nested: {call.name}({inner[0].name}())", inner[0].position)
    if grouped := calls_of(FunctionKind.AGGREGATE, group_by, functions):
        raise SqlError(f"GROUP BY does not support aggregate functions: {grouped[0].name} is an aggregate function.", grouped[0].position)
    if is_windowed:
        reject_window_bounds([*results[len(selected) :], *calls, *group_by])
    if not calls:
        raise SqlError("GROUP BY requires aggregate functions in either the SELECT or HAVING clause.", group_by[0].position)
    known = {*group_by, *calls, *(map(ColumnRef, WINDOW_NAMES) if is_windowed else ())}
    if ungrouped := [expression for expression in selected if any(_ungrouped(expression, known))]:
        raise SqlError(
            f"Non-aggregate SELECT expression(s) not part of GROUP BY: {', '.join(map(format_expression, ungrouped))}",
            ungrouped[0].position,
            "Either add the column(s) to the GROUP BY or remove them from the SELECT.",
        )
    if having is not None and (columns := list(_ungrouped(having, known))):
        raise SqlError(
            f"Non-aggregate HAVING expression not part of GROUP BY: {', '.join(column.name for column in columns)}",
            columns[0].position,
            "Consider switching the HAVING clause to a WHERE clause before the GROUP BY.",
        )
    return calls


def reject_window_bounds(expressions: Iterable[Expression]) -> None:
    for node in (node for expression in expressions for node in walk(expression)):
        if isinstance(node, ColumnRef) and node.name in WINDOW_NAMES:
            raise SqlError(
                f"Window bounds column {node.name} can only be used in the SELECT clause of windowed aggregations "
                "and can not be passed to aggregate functions.",
                node.position,
            )


def _ungrouped(expression: Expression, known: Collection[Expression]) -> Iterator[ColumnRef]:
    if expression in known:
        return
    if isinstance(expression, ColumnRef):
        yield expression
    for child in children(expression):
        yield from _ungrouped(child, known)
