"""Compares two plans apart from the width of their numbers, which is all that the repair of an overflow changes."""

from __future__ import annotations

from collections.abc import Iterator

from odradek.sql.errors import SqlError
from odradek.sql.language.analysis.scopes import scope_of
from odradek.sql.language.catalog.plan import Aggregate, Explode, Filter, Join, Project, QueryPlan, Read, Rekey, Step
from odradek.sql.language.expressions.checker import type_of
from odradek.sql.language.expressions.coercion import as_decimal
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.expressions import Cast, ColumnRef, Expression, rewrite
from odradek.sql.language.types.sql_types import BIGINT, INTEGER, ArrayType, DecimalType, SqlType


def holds(wide: SqlType | None, narrow: SqlType | None) -> bool:
    """Return whether a type is another one, or has more digits before the point."""
    if isinstance(wide, ArrayType) and isinstance(narrow, ArrayType):
        return holds(wide.item, narrow.item)
    if isinstance(wide, DecimalType) and narrow is not None and narrow.base in ("INTEGER", "BIGINT", "DECIMAL"):
        return wide.scale == as_decimal(narrow).scale and wide.precision >= as_decimal(narrow).precision
    return wide == narrow or (wide, narrow) == (BIGINT, INTEGER)


def without_widening(expression: Expression, source: Step, functions: Functions) -> Expression:
    """Remove the casts that only widen. `source` is the step whose columns the expression reads."""
    scope = scope_of(source.shape.columns, functions)

    def replacement(node: Expression) -> Expression | None:
        try:
            is_widening = isinstance(node, Cast) and holds(type_of(node, scope), type_of(node.operand, scope))
        except SqlError:
            # A lambda's variable has no type outside its call.
            return None
        return rewrite(node.operand, replacement) if isinstance(node, Cast) and is_widening else None

    return rewrite(expression, replacement)


def keeps_aggregates(old: Aggregate, new: Aggregate, functions: Functions) -> bool:
    """Return whether the new calls can continue from the states of the old ones."""
    before, after = ([without_widening(call, step.input, functions) for call in step.calls] for step in (old, new))
    return before == after and all(map(holds, _call_types(new, functions), _call_types(old, functions)))


def _call_types(step: Aggregate, functions: Functions) -> list[SqlType | None]:
    scope = scope_of(step.input.shape.columns, functions)
    return [type_of(one, scope) for call in step.calls for one in (call, *call.arguments)]


def only_widens(old: QueryPlan, new: QueryPlan, functions: Functions) -> bool:
    """Return whether the plans are the same, or the new one computes the same with wider numbers."""
    return list(_outline(old.root, functions, False)) == list(_outline(new.root, functions, False)) and all(
        keeps_aggregates(before, after, functions)
        for before, after in zip(old.root.walk(), new.root.walk(), strict=True)
        if isinstance(before, Aggregate) and isinstance(after, Aggregate)
    )


def _outline(step: Step, functions: Functions, is_stored: bool) -> Iterator[object]:
    """Yield what defines a step and those below it. `is_stored` is set if a later step keeps state from its rows."""
    yield type(step), step.id, step.shape.keys, step.shape.key_format
    match step:
        case Read():
            yield step.source.name
        case Filter() | Project():
            expressions = [step.predicate] if isinstance(step, Filter) else step.expressions
            origin = next(one for one in step.walk() if isinstance(one, Aggregate | Join | Read))
            # Stored rows of a table are not computed again, so the expressions that produced them cannot change at all.
            if not (step.shape.is_table and (is_stored or isinstance(origin, Join))):
                expressions = [without_widening(one, step.input, functions) for one in expressions]
            # The column of an aggregate call is named by its text, which includes the casts.
            computed = origin.shape.columns if isinstance(origin, Aggregate) else ()
            numbers: dict[Expression, Expression] = {ColumnRef(one.name): ColumnRef(str(n), "") for n, one in enumerate(computed)}
            yield [rewrite(one, numbers.get) for one in expressions]
            yield [column.name for column in step.shape.columns if isinstance(step, Project)]
        case Aggregate():
            yield step.group_by, step.window, step.emits_final
        case Join():
            yield step.kind, step.condition, step.within
        case Rekey():
            yield step.expressions
        case Explode():
            yield step.calls
    for below in step.inputs:
        yield from _outline(below, functions, is_stored or isinstance(step, Aggregate | Join))
