"""Takes conditions apart, and finds what an expression depends on."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.expressions import ColumnRef, Expression, FunctionCall, Logical, walk

# These return another value for each row.
VOLATILE: Final = ("RANDOM", "UUID")


def conjuncts(condition: Expression | None) -> list[Expression]:
    """Split a condition at its top-level ANDs."""
    found: list[Expression] = []
    pending = [] if condition is None else [condition]
    while pending:
        current = pending.pop()
        if isinstance(current, Logical) and current.operator == "AND":
            pending += (current.right, current.left)
        else:
            found.append(current)
    return found


def all_of(conditions: Sequence[Expression]) -> Expression:
    combined = conditions[0]
    for condition in conditions[1:]:
        combined = Logical("AND", combined, condition, position=combined.position)
    return combined


def columns_in(expression: Expression) -> set[ColumnRef]:
    return {node for node in walk(expression) if isinstance(node, ColumnRef)}


def is_volatile(expression: Expression, functions: Functions, *, with_user_functions: bool = True) -> bool:
    """Return whether two evaluations may differ. Nothing is known about a user function."""
    names = {node.name for node in walk(expression) if isinstance(node, FunctionCall) and functions.kind(node.name)}
    return any(name in VOLATILE or (with_user_functions and functions.get(name).path != "internal") for name in names)
