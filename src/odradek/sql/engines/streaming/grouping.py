"""Plans GROUP BY, its window and HAVING."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from odradek.sql.engines.streaming.environment import Facts
from odradek.sql.engines.streaming.keys import internal_key_format
from odradek.sql.errors import LimitExceeded, SqlError
from odradek.sql.language.analysis.calls import aggregate_calls
from odradek.sql.language.analysis.names import joined
from odradek.sql.language.analysis.scopes import required_type, scope_of
from odradek.sql.language.catalog.model import WINDOW_COLUMNS, WindowInfo
from odradek.sql.language.catalog.plan import Aggregate, Filter, Shape, Step
from odradek.sql.language.codegen.aggregation import compile_aggregates
from odradek.sql.language.codegen.compiler import compile_predicate
from odradek.sql.language.syntax.expressions import ColumnRef, Expression, Literal, rewrite
from odradek.sql.language.syntax.formatting import format_expression
from odradek.sql.language.syntax.queries import Window
from odradek.sql.language.types.schema import Column

DAY_MS: Final = 86_400_000
# The default with which a window's grace period starts at its end, and its row stays as long as in the query's topic.
LASTING_WINDOWS: Final = "lasting-windows"
# Each record updates this many windows at most.
_MAX_OVERLAPPING_WINDOWS: Final = 100_000


def computed_names(expressions: Sequence[Expression], taken: set[str]) -> dict[Expression, str]:
    """Name the columns that hold the results of expressions. Their SQL text makes EXPLAIN and error messages readable."""
    names: dict[Expression, str] = {expression: expression.name for expression in expressions if isinstance(expression, ColumnRef)}
    for expression in expressions:
        if expression not in names:
            name = format_expression(expression)
            while name in taken or name in names.values():
                name += "'"
            names[expression] = name
    return names


def substituted(expression: Expression, names: dict[Expression, str]) -> Expression:
    """Replace subexpressions with the columns that hold their results. A literal operand stays a literal."""

    def replacement(node: Expression) -> Expression | None:
        is_computed = node in names and (node is expression or not isinstance(node, Literal))
        return ColumnRef(names[node], position=node.position) if is_computed else None

    return rewrite(expression, replacement)


def plan_grouping(
    step: Step,
    selected: Sequence[Expression],
    group_by: tuple[Expression, ...],
    having: Expression | None,
    window: Window | None,
    emits_final: bool,
    scope_name: str,
    facts: Facts,
) -> tuple[Step, list[Expression]]:
    """Return the aggregated table, and the selected expressions in terms of its columns."""
    shape, scope = step.shape, scope_of(step.shape.columns, facts.functions)
    calls = aggregate_calls(selected, group_by, having, window is not None, facts.functions)
    aggregates = compile_aggregates(calls, scope)
    if shape.is_table and window is not None:
        raise SqlError("Windowing not supported for table aggregations.", window.position)
    if shape.is_table and (irreversible := list(dict.fromkeys(aggregates.without_undo))):
        raise SqlError(
            f"The aggregation function{'s' if len(irreversible) > 1 else ''} {joined(irreversible)} cannot be applied to a table source, "
            "only to a stream source."
        )
    names = computed_names([*group_by, *calls], {column.name for column in shape.columns})
    keys = tuple(Column(names[expression], required_type(expression, scope), "key") for expression in group_by)
    results = tuple(Column(names[call], sql_type) for call, sql_type in zip(calls, aggregates.result_types, strict=True))
    columns = tuple(Column(key.name, key.type) for key in keys) + (() if window is None else WINDOW_COLUMNS) + results
    info = None if window is None else WindowInfo(window.kind, None if window.kind == "SESSION" else window.size.ms)
    is_computed = not shape.is_keyed_by(group_by)
    grouped = Shape(columns, keys, internal_key_format(shape.key_format, keys, facts, is_computed=is_computed), info, True)
    grace_ms = 0 if window is None else _checked_grace_ms(window, emits_final, facts)
    step = Aggregate(f"{scope_name}Aggregate", grouped, step, group_by, calls, window, grace_ms, emits_final)
    if having is not None:
        having = substituted(having, names)
        compile_predicate(having, scope_of(columns, facts.functions), clause="HAVING")
        step = Filter(f"{scope_name}Aggregate-HavingFilter", grouped, step, having, "HAVING")
    return step, [substituted(expression, names) for expression in selected]


def _default_grace_ms(window: Window, emits_final: bool, *, is_lasting: bool) -> int:
    size_ms, retention_ms = window.size.ms, None if window.retention is None else window.retention.ms
    if not is_lasting:
        return 0 if emits_final else max(min(DAY_MS, retention_ms or DAY_MS) - size_ms, 0)
    if emits_final:
        raise SqlError(
            "EMIT FINAL needs a GRACE PERIOD, which decides how long a window waits for late records before its result is emitted.",
            window.position,
            "Add one to the WINDOW clause, such as GRACE PERIOD 1 MINUTE. With 0 SECONDS, a window drops every late record.",
        )
    return DAY_MS if retention_ms is None else max(min(DAY_MS, retention_ms - size_ms), 0)


def _checked_grace_ms(window: Window, emits_final: bool, facts: Facts) -> int:
    size_ms, advance_ms = window.size.ms, (window.advance or window.size).ms
    if not 0 < size_ms < 2**62:
        raise SqlError(f"Invalid window size: {window.size}", window.position)
    if not 0 < advance_ms <= size_ms:
        raise SqlError(
            f"Window advancement interval should be more than zero and at most the window size of {window.size}.", window.position
        )
    if size_ms > advance_ms * _MAX_OVERLAPPING_WINDOWS:
        raise LimitExceeded(f"A window's SIZE can be at most {_MAX_OVERLAPPING_WINDOWS} times its ADVANCE BY.", window.position)
    retention_ms = None if window.retention is None else window.retention.ms
    is_lasting = facts.adopts(LASTING_WINDOWS)
    grace_ms = _default_grace_ms(window, emits_final, is_lasting=is_lasting) if window.grace is None else window.grace.ms
    if max(grace_ms, retention_ms or 0) >= 2**62:
        raise SqlError("The window's GRACE PERIOD or RETENTION is too long.", window.position)
    if retention_ms is not None and retention_ms < size_ms + grace_ms:
        raise SqlError(
            "The retention period of the window store must be no smaller than its window size plus the grace period. "
            f"Got size=[{size_ms}], grace=[{grace_ms}], retention=[{retention_ms}]",
            window.position,
        )
    return grace_ms
