"""In PostgreSQL, a quoted literal in one part of a set operation or of VALUES takes its type from the other parts."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from odradek.sql.language.binder import tree
from odradek.sql.language.binder.scalars import ScalarBinder
from odradek.sql.language.expressions.standard_casts import postgres_type, shared_type
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.expressions import Cast, Literal
from odradek.sql.language.types.sql_types import STRING, SqlType


def with_typed_literals(parts: Sequence[tree.Query], functions: Functions) -> list[tree.Query]:
    """Raises SqlError if a literal is not valid for its type."""
    typed = list(parts)
    for index in range(min(len(part.types) for part in parts)):
        target = None
        for part in parts:
            if not _is_untyped(part, index):
                target = shared_type(target, part.types[index])
        if target is not None and target != STRING:
            typed = [_with_type(part, index, postgres_type(target), functions) for part in typed]
    return typed


def _is_untyped(part: tree.Query, index: int) -> bool:
    """Sorting or grouping by a literal would have made it text."""
    if not isinstance(part, tree.Select) or part.distinct or part.distinct_on or part.order_by or part.grouping:
        return False
    return isinstance(part.outputs[index].written, Literal) and part.types[index] == STRING


def _with_type(part: tree.Query, index: int, target: SqlType, functions: Functions) -> tree.Query:
    if not (isinstance(part, tree.Select) and _is_untyped(part, index)):
        return part
    outputs, columns = list(part.outputs), list(part.columns)
    literal = outputs[index].written
    outputs[index] = ScalarBinder(functions, lambda _: None).value(Cast(literal, target, position=literal.position))
    columns[index] = replace(columns[index], type=outputs[index].type or target)
    return replace(part, outputs=outputs, columns=tuple(columns), types=[output.type for output in outputs])
