"""Joins rows with the table functions of their own columns. That needs no state: the functions run on the rows themselves."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Final

from odradek.sql.engines.views.algebra import TRUE, when
from odradek.sql.engines.views.relations import Compute, Explode, Filter, OneRow, Relation, Variable, unsupported, variables_in
from odradek.sql.engines.views.rows import Rows
from odradek.sql.errors import SqlError
from odradek.sql.language.binder.conditions import all_of
from odradek.sql.language.syntax.expressions import ArrayConstructor, Dereference, Expression, FunctionCall, Lambda, LambdaVariable, rewrite
from odradek.sql.language.types.sql_types import BOOLEAN

_ELEMENT: Final = "(element)"


def unnested(relation: Relation, rows: Relation, *, must_correlate: bool = False) -> Relation | None:
    """If a relation only calls table functions, and perhaps filters and projects their results, return it with `rows` as its input."""
    if isinstance(relation, Compute | Filter) and (inner := unnested(relation.input, rows, must_correlate=True)):
        return replace(relation, input=inner)
    if isinstance(relation, Explode) and isinstance(relation.input, OneRow):
        return replace(relation, input=rows) if variables_in(*relation.values.values()) or not must_correlate else None
    return None


def unsupported_outer_join(condition: str) -> SqlError:
    hint = "Use CROSS JOIN, and add the rows without elements with UNION ALL."
    return unsupported(f"an outer join with a table function {condition}", hint)


def left_join(rows: Rows, relation: Relation, conditions: Sequence[Expression]) -> None:
    """`relation` is one that `unnested` accepts.

    The table functions of one step are padded with NULLs to the longest. One more function with a single value thus keeps every row.
    """
    algebra = rows.algebra
    explode, values, tests = _flattened(relation)
    tests += [_inlined(condition, values) for condition in conditions if condition != TRUE]
    calls = dict(explode.values)
    if tests or not all(_is_field(value, explode) for value in values.values()):
        match list(calls.items()):
            case [(element, FunctionCall("EXPLODE", (array,)))]:
                (array,) = rows.compute([_matching(array, element, tests)])
            case _:
                raise unsupported_outer_join("that has a condition or an expression, unless it unnests one array")
        has_element = algebra.variable("HAS_ELEMENT", BOOLEAN)
        marks = FunctionCall("TRANSFORM", (array, Lambda((_ELEMENT,), TRUE)))
        calls = {element: FunctionCall("EXPLODE", (array,)), has_element: FunctionCall("EXPLODE", (marks,))}
        values = {target: when(has_element, value) if algebra.type(value) else value for target, value in values.items()}
    calls[algebra.variable("PADDING", BOOLEAN)] = FunctionCall("EXPLODE", (ArrayConstructor((TRUE,)),))
    rows.relation = Compute(Explode(rows.relation, calls), values)


def _flattened(relation: Relation) -> tuple[Explode, dict[Variable, Expression], list[Expression]]:
    """Return the table functions, and the columns and conditions above them as expressions of their results."""
    if isinstance(relation, Explode):
        return relation, {}, []
    assert isinstance(relation, Compute | Filter)
    explode, values, tests = _flattened(relation.input)
    if isinstance(relation, Filter):
        return explode, values, tests + [_inlined(condition, values) for condition in relation.conditions]
    return explode, values | {target: _inlined(value, values) for target, value in relation.values.items()}, tests


def _inlined(expression: Expression, values: Mapping[Variable, Expression]) -> Expression:
    return rewrite(expression, lambda node: values.get(node) if isinstance(node, Variable) else None)


def _is_field(value: Expression, explode: Explode) -> bool:
    """Such a value is NULL in a padded row."""
    return _is_field(value.base, explode) if isinstance(value, Dereference) else value in explode.values


def _matching(array: Expression, element: Variable, tests: Sequence[Expression]) -> Expression:
    if not tests:
        return array
    test = _inlined(all_of(tests), {element: LambdaVariable(_ELEMENT)})
    return FunctionCall("FILTER", (array, Lambda((_ELEMENT,), test)))
