"""Rewrites the expressions whose meaning depends on their operands' types: `->>`, and times that are stored as text or BIGINT."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Final, TypeAlias

from odradek.sql.errors import SqlError, nearest
from odradek.sql.language.binder.conditions import VOLATILE
from odradek.sql.language.binder.names import UnknownName, field_name
from odradek.sql.language.expressions.checker import Checker
from odradek.sql.language.expressions.scope import Scope
from odradek.sql.language.expressions.time_units import unit_factors
from odradek.sql.language.functions.iso_time import sortable_time
from odradek.sql.language.syntax import expressions as ast
from odradek.sql.language.syntax.expressions import Cast, Comparison, Expression, FunctionCall, Literal
from odradek.sql.language.syntax.parameters import nodes_of
from odradek.sql.language.syntax.queries import FieldText
from odradek.sql.language.types.sql_types import BIGINT, DATE, DOUBLE, STRING, TIMESTAMP, MapType, SqlType, StructType, has_spellings

_TypeOf: TypeAlias = Callable[[Expression], SqlType | None]
# The positions of the arguments that are times.
_TIME_ARGUMENTS: Final = {"DATE_TRUNC": (1,), "DATE_PART": (1,), "DATE_DIFF": (1, 2), "TO_CHAR": (0,), "CONVERT_TZ": (0,)}


def lowered(expression: Expression, scope: Scope, *, converts_text_times: bool, known: Checker | None = None) -> Expression:
    """`known` is a checker for this scope that the caller also uses."""
    checker = known or Checker(scope)

    def type_of(node: Expression) -> SqlType | None:
        try:
            return checker.check(node).type
        except SqlError:
            # The check of the whole expression reports it.
            return None

    def lower(node: Expression) -> Expression:
        if isinstance(node, Literal) or scope.resolve(node) is not None:
            return node
        rebuilt = ast.rewrite(node, lambda child: None if child is node else lower(child))
        if isinstance(rebuilt, FieldText):
            return _field_text(rebuilt, type_of)
        rebuilt = _in_one_unit(rebuilt, type_of)
        if scope.functions.dialect.is_standard or (
            isinstance(rebuilt, Comparison) and type_of(rebuilt) and checker.uses_postgres_rules(rebuilt)
        ):
            return _standard(rebuilt, checker, type_of)
        return _with_times(rebuilt, type_of, scope) if converts_text_times else rebuilt

    return lower(expression)


def _standard(node: Expression, checker: Checker, type_of: _TypeOf) -> Expression:
    """Give both sides of a comparison one type that compares by its stored value, so that a join can evaluate each side alone."""
    match node:
        case Comparison(_, left, right) if type_of(node):
            target = checker.rules.compared_type(left, right)
            left, right = (one if type_of(one) == target else Cast(one, target, position=one.position) for one in (left, right))
            if has_spellings(target):
                left, right = (FunctionCall("SORT_KEY", (one,), position=one.position) for one in (left, right))
            return replace(node, left=left, right=right)
        case ast.Arithmetic("->" | "->>" as sign, base, Literal(str(key))):
            if (struct := _struct_at(base, type_of)) and isinstance(kind := type_of(struct), StructType):
                if key not in (keys := [kind.key_of(one.name) for one in kind.fields]):
                    # The sample of a topic may lack the key, so NULL could be wrong.
                    raise UnknownName(key, f"Could not find the key '{key}'.", node.position, nearest(key, keys))
                return ast.Arithmetic(sign, struct, node.right, position=node.position)
    return node


def _struct_at(node: Expression, type_of: _TypeOf) -> Expression:
    """In `a->'b'->>'c'`, the struct `b` need not become JSON."""
    match node:
        case ast.Arithmetic("->", base, Literal(key)) if isinstance(kind := type_of(base), StructType):
            return next((ast.Dereference(base, one.name) for one in kind.fields if kind.key_of(one.name) == key), node)
    return node


def _field_text(node: FieldText, type_of: _TypeOf) -> Expression:
    base, position = type_of(node.base), node.position
    value: Expression
    if isinstance(base, StructType):
        value = ast.Dereference(node.base, field_name(base, node.base, node.name, position), position=position)
    elif isinstance(base, MapType):
        value = ast.Subscript(node.base, Literal(node.name, STRING), position=position)
    else:
        path = node.name if node.name.startswith("$") else f"$.{node.name}"
        return FunctionCall("EXTRACTJSONFIELD", (node.base, Literal(path, STRING)), position=position)
    is_nested = (type_of(value) or STRING).base in ("ARRAY", "MAP", "STRUCT")
    return FunctionCall("TO_JSON_STRING", (value,), position=position) if is_nested else Cast(value, STRING, position=position)


def _in_one_unit(node: Expression, type_of: _TypeOf) -> Expression:
    def scaled(*operands: Expression) -> list[Expression]:
        pairs = zip(operands, unit_factors(operands, type_of), strict=True)
        return [one if factor == 1 else ast.Arithmetic("*", one, Literal(factor, BIGINT), position=one.position) for one, factor in pairs]

    match node:
        case Comparison(_, left, right):
            left, right = scaled(left, right)
            return replace(node, left=left, right=right)
        case ast.Between(operand, low, high):
            operand, low, high = scaled(operand, low, high)
            return replace(node, operand=operand, low=low, high=high)
    return node


def _with_times(node: Expression, type_of: _TypeOf, scope: Scope) -> Expression:
    def as_time(value: Expression) -> Expression:
        return Cast(value, TIMESTAMP, position=value.position) if not isinstance(value, Literal) and type_of(value) == STRING else value

    match node:
        case Cast(operand, target) if target == DATE:
            return replace(node, operand=as_time(operand))
        case Comparison(_, left, right):
            if (types := {type_of(left), type_of(right)}) == {STRING, DATE}:
                return replace(node, left=as_time(left), right=as_time(right))
            if types == {STRING} and _may_be_time(left) and _may_be_time(right):
                return replace(node, left=_sortable(left), right=_sortable(right))
        case ast.Between(operand, low, high) if type_of(operand) == STRING and _is_repeatable(operand, scope):
            one, other = (Comparison(sign, operand, bound, position=node.position) for sign, bound in ((">=", low), ("<=", high)))
            return ast.Logical("AND", _with_times(one, type_of, scope), _with_times(other, type_of, scope), position=node.position)
        case ast.Between(operand, low, high) if type_of(operand) == STRING:
            if type_of(low) == type_of(high) == STRING:
                return replace(node, operand=_sortable(operand), low=_sortable(low), high=_sortable(high))
            if DATE in (type_of(low), type_of(high)):
                return replace(node, operand=as_time(operand))
        case ast.InList(operand, values) if any(map(_may_be_time, values)) and {*map(type_of, (operand, *values))} <= {STRING, None}:
            return replace(node, operand=_sortable(operand), values=tuple(map(_sortable, values)))
        case ast.Arithmetic(_, left, ast.Interval()):
            return replace(node, left=as_time(left))
        case FunctionCall("DATE_PART", (Literal(str() as part), ast.Arithmetic("-", end, start))) if (
            part.upper() == "EPOCH" and type_of(as_time(end)) == type_of(as_time(start)) == TIMESTAMP
        ):
            end_ms, start_ms = (FunctionCall("UNIX_TIMESTAMP", (as_time(side),)) for side in (end, start))
            return ast.Arithmetic("/", ast.Arithmetic("-", end_ms, start_ms), Literal(1000.0, DOUBLE), position=node.position)
        case FunctionCall(name, arguments) if name in _TIME_ARGUMENTS and type_of(node) is None:
            return replace(node, arguments=tuple(as_time(one) if n in _TIME_ARGUMENTS[name] else one for n, one in enumerate(arguments)))
    return node


def _is_repeatable(node: Expression, scope: Scope) -> bool:
    """Only an input or a struct's field is repeated, because nested expressions would grow exponentially."""
    if isinstance(node, ast.Dereference):
        return True
    is_random = any(isinstance(part, FunctionCall) and part.name in VOLATILE for part in nodes_of(node))
    return scope.resolve(node) is not None and not is_random


def _may_be_time(node: Expression) -> bool:
    return not isinstance(node, Literal) or (isinstance(node.value, str) and sortable_time(node.value) is not None)


def _sortable(node: Expression) -> Expression:
    return FunctionCall("SORTABLE_TIME", (node,), position=node.position)
