"""Separates the two sides of a condition on a table: its columns, and the values that are known before the table is read.

A *known* value is a constant, an argument of the plan, or a column of a table that a join has already read. It is a function of the
*prefix*, which is the row of those arguments and columns. So a plan chooses its keys and ranges once, and computes them for each run.
"""

from __future__ import annotations

from collections.abc import Callable
from operator import itemgetter
from typing import Any, NamedTuple

from odradek.sql.errors import SqlError
from odradek.sql.language.binder.conditions import is_volatile
from odradek.sql.language.codegen.compiler import compile_value
from odradek.sql.language.expressions.checker import check_value
from odradek.sql.language.expressions.scope import Scope
from odradek.sql.language.expressions.typed import Constant, Slot
from odradek.sql.language.syntax.expressions import Expression, Literal
from odradek.sql.language.types.sql_types import Row, SqlType


class Known(NamedTuple):
    """`evaluate` takes the prefix, and raises SqlError."""

    evaluate: Callable[[Row], Any]
    type: SqlType | None


class Condition(NamedTuple):
    """Every wanted row meets `expression`. `column_of` returns the name of a column of the table, and `scope` resolves the prefix."""

    expression: Expression
    column_of: Callable[[Expression], str | None]
    scope: Scope

    def is_given(self, expression: Expression) -> bool:
        """Whether a value needs no computation, so that it cannot fail."""
        return isinstance(expression, Literal) or self.scope.resolve(expression) is not None

    def known(self, expression: Expression) -> Known | None:
        """Return None if the expression depends on the table's row, or is invalid."""
        if isinstance(expression, Literal):
            return _constant(expression.value, expression.type)
        try:
            node = check_value(expression, self.scope)
            if isinstance(node, Constant):
                return _constant(node.value, node.type)
            if isinstance(node, Slot):
                return Known(itemgetter(node.index), node.type)
            if is_volatile(expression, self.scope.functions):
                return None
            return Known(compile_value(expression, self.scope), node.type)
        except SqlError:
            return None


def _constant(value: object, sql_type: SqlType | None) -> Known:
    return Known(lambda _: value, sql_type)
