"""Rewrites an expression for columns whose decimals are narrower than the plan's, so that DuckDB's operators can compute it.

A plan reads the decimals of a followed table with 64 digits, and their products are NUMERIC. DuckDB holds both as text. The rewritten
expression has the same value with the same scale. It keeps narrow operands only for operations that do not depend on a precision, and
casts them back to the planned type for all others.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from decimal import Decimal
from typing import final

from odradek.sql.engines.duck.storage import DECIMAL_DIGITS_MAX
from odradek.sql.engines.views.relations import Variable
from odradek.sql.language.expressions.checker import type_of
from odradek.sql.language.expressions.scope import Scope
from odradek.sql.language.expressions.standard_casts import exact_type
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.expressions import (
    Arithmetic,
    Between,
    Case,
    Cast,
    Comparison,
    Expression,
    FunctionCall,
    InList,
    IsNull,
    Lambda,
    Literal,
    When,
    rewrite,
    walk,
)
from odradek.sql.language.types.sql_types import BIGINT, DOUBLE, INTEGER, NUMERIC, DecimalType, SqlType, decimal_type_of


def is_decimal(sql_type: SqlType | None) -> bool:
    return isinstance(sql_type, DecimalType) or sql_type == NUMERIC


def stands_for(actual: SqlType | None, planned: SqlType | None) -> bool:
    """Whether each value of the actual type is, as it is, a value of the planned one."""
    if not isinstance(actual, DecimalType) or actual.precision > DECIMAL_DIGITS_MAX:
        return actual == planned
    if isinstance(planned, DecimalType):
        return actual.scale == planned.scale and actual.precision <= planned.precision
    return planned == NUMERIC


@final
class Narrowing:
    """`types` has the actual type of each variable."""

    def __init__(self, types: Mapping[Variable, SqlType], functions: Functions) -> None:
        self._types = types
        self._planned = Scope(lambda node: (0, node.type) if isinstance(node, Variable) else None, functions, standard=True)
        # The scope of a narrowed expression.
        self.scope = Scope(lambda node: (0, types[node]) if isinstance(node, Variable) else None, functions, standard=True)

    def type(self, rewritten: Expression) -> SqlType | None:
        return type_of(rewritten, self.scope)

    def narrow(self, expression: Expression) -> Expression:
        """Return an equal expression whose type stands for the planned one."""
        if not any(isinstance(node, Variable) and self._types[node] != node.type for node in walk(expression)):
            return self._narrow_constant(expression)
        if isinstance(expression, Variable):
            return expression
        narrowed = self._with_narrow_operands(expression)
        if narrowed is not None and stands_for(self.type(narrowed), type_of(expression, self._planned)):
            return narrowed
        return rewrite(expression, lambda node: None if node is expression else self._as_planned(node))

    def _as_planned(self, expression: Expression) -> Expression:
        if isinstance(expression, Lambda):
            # Its body has no type outside of its call.
            return rewrite(expression, lambda node: self._as_planned(node) if isinstance(node, Variable) else None)
        if not any(isinstance(node, Variable) and self._types[node] != node.type for node in walk(expression)):
            return expression
        if type(expression) is When:
            return When(self._as_planned(expression.condition), self._as_planned(expression.result))
        narrowed, planned = self.narrow(expression), type_of(expression, self._planned)
        return narrowed if planned is None or self.type(narrowed) == planned else Cast(narrowed, planned)

    def _narrow_constant(self, expression: Expression) -> Expression:
        """The binder casts the other operand of a comparison to the wide type too."""
        if isinstance(expression, Cast) and is_decimal(expression.type):
            return self._narrow_cast(expression.operand, expression.type) or expression
        return expression

    def _narrow_cast(self, operand: Expression, target: SqlType) -> Expression | None:
        narrowed = self.narrow(operand)
        source = self._exact_type(narrowed)
        if source is None:
            return None
        scale = target.scale if isinstance(target, DecimalType) else source.scale
        wanted = DecimalType(source.precision - source.scale + scale, scale)
        if scale < source.scale or not stands_for(wanted, target):
            return None
        return narrowed if self.type(narrowed) == wanted else Cast(narrowed, wanted)

    def _exact_type(self, expression: Expression) -> DecimalType | None:
        if isinstance(expression, Literal) and type(expression.value) is int and expression.type in (INTEGER, BIGINT):
            return decimal_type_of(Decimal(expression.value))
        return exact_type(self.type(expression))

    def _are_exact(self, *operands: Expression) -> bool:
        types = [type_of(operand, self._planned) for operand in operands]
        return all(sql_type in (None, INTEGER, BIGINT) or is_decimal(sql_type) for sql_type in types)

    def _factor(self, operand: Expression) -> Expression:
        """An integer literal would count with all the digits of its type."""
        narrowed = self.narrow(operand)
        if isinstance(narrowed, Literal) and type(narrowed.value) is int and narrowed.type in (INTEGER, BIGINT):
            return Literal(Decimal(narrowed.value), self._exact_type(narrowed))
        return narrowed

    def _with_narrow_operands(self, node: Expression) -> Expression | None:
        narrow = self.narrow
        match node:
            case Arithmetic("+" | "-" | "*", left, right) if self._are_exact(left, right) and is_decimal(type_of(node, self._planned)):
                return replace(node, left=self._factor(left), right=self._factor(right))
            case Comparison(_, FunctionCall("SORT_KEY", (left,)), FunctionCall("SORT_KEY", (right,))) if self._are_exact(left, right):
                if all(exact_type(self.type(narrow(side))) for side in (left, right)):
                    return replace(node, left=narrow(left), right=narrow(right))
            case Comparison(_, left, right) if self._are_exact(left, right):
                return replace(node, left=narrow(left), right=narrow(right))
            case Between(operand, low, high) if self._are_exact(operand, low, high):
                return replace(node, operand=narrow(operand), low=narrow(low), high=narrow(high))
            case InList(operand, values) if self._are_exact(operand, *values):
                return replace(node, operand=narrow(operand), values=tuple(map(narrow, values)))
            case IsNull(operand) if self._are_exact(operand):
                return replace(node, operand=narrow(operand))
            case Cast(operand, target) if self._are_exact(operand) and (is_decimal(target) or target in (INTEGER, BIGINT, DOUBLE)):
                lossless = self._narrow_cast(operand, target) if is_decimal(target) else None
                return lossless or replace(node, operand=narrow(operand))
            case Case(None, whens, default) if is_decimal(type_of(node, self._planned)):
                branches = tuple(When(narrow(when.condition), narrow(when.result)) for when in whens)
                return replace(node, whens=branches, default=default and narrow(default))
            case FunctionCall("COALESCE", arguments) if self._are_exact(*arguments):
                return replace(node, arguments=tuple(map(narrow, arguments)))
        return None
