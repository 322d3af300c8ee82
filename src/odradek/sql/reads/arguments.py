"""Turns the constants of bound conditions into *arguments*, so that one compiled plan serves a query with any values there.

An argument replaces a whole constant operand, with the casts that the binder has added, and is computed once for each run. A literal is
*variable* only if the plan depends on its value in no other way. Any other literal is *fixed*: another value needs another plan.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from operator import itemgetter
from typing import Any, Final, NamedTuple, final

from odradek.sql.binder import tree
from odradek.sql.binder.conditions import is_volatile
from odradek.sql.codegen.compiler import compile_value
from odradek.sql.errors import SqlError
from odradek.sql.expressions.checker import Checker
from odradek.sql.expressions.scope import Scope
from odradek.sql.expressions.standard_casts import postgres_type
from odradek.sql.expressions.text_order import DURATION, MISSING, NUMBER
from odradek.sql.expressions.time_units import is_time_column
from odradek.sql.expressions.typed import Constant
from odradek.sql.functions.registry import Functions
from odradek.sql.functions.standard.source_values import PREFIX as SOURCE_PREFIX
from odradek.sql.reads.query_shapes import Shape
from odradek.sql.syntax import expressions as e
from odradek.sql.syntax.formatting import format_expression
from odradek.sql.types.sql_types import BIGINT, INTEGER, STRING, ArrayType, Row, SqlType

ARGUMENTS_MAX: Final = 128
# An argument is a parameter whose number no client can use.
_FIRST_NUMBER: Final = 100_000
_PLACEHOLDER: Final = re.compile(r"\$(100[0-9]{3})")
_INTEGERS: Final = (INTEGER, BIGINT)
_EQUALITIES: Final = ("=", "<>", "IS DISTINCT FROM", "IS NOT DISTINCT FROM")
_PATTERN_OPERATORS: Final = ("~~", "!~~", "~~*", "!~~*")
_TEXT_FUNCTIONS: Final = ("LOWER", "UPPER")
_CANONICAL_UUID: Final = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_NUMBER_OR_DURATION: Final = re.compile(f"{NUMBER}|{DURATION}")


class _Argument(NamedTuple):
    """`evaluate` takes the values of the query's literals."""

    operand: e.Expression
    evaluate: Callable[[Row], Any]


@final
class Arguments:
    """The first `width` values of a plan's rows."""

    def __init__(self, shape: Shape, functions: Functions) -> None:
        self.width = min(len(shape.literals), ARGUMENTS_MAX)
        self.positions: dict[tree.Input, int] = {}
        self._shape = shape
        self._functions = functions
        self._arguments: list[_Argument] = []
        # By the id of a literal in the bound tree, its index in the shape.
        self._indexes: dict[int, int] = {}
        self._used_as_constants: set[int] = set()
        # What a variable's value must be like, so that the binder would treat it as it treated the first one.
        self._guards: list[tuple[int, Callable[[Any], object]]] = []

    # Runs

    def values(self, literals: Row) -> Row | None:
        """Compute the arguments. Return None if the query has to be bound again, which also reports an invalid literal."""
        for index, guard in self._guards:
            if not guard(literals[index]):
                return None
        try:
            values = [argument.evaluate(literals) for argument in self._arguments]
        except SqlError:
            return None
        return (*values, *[None] * (self.width - len(values)))

    def with_literals(self, expression: e.Expression, literals: Row) -> e.Expression:
        """Return a bound expression as it would be for these values."""

        def replacement(node: e.Expression) -> e.Expression | None:
            index = self._indexes.get(id(node))
            return replace(node, value=literals[index]) if isinstance(node, e.Literal) and index is not None else None

        return e.rewrite(expression, replacement)

    def in_message(self, message: str, literals: Row) -> str:
        """Put the constants back into the expression that an error quotes."""

        def operand(placeholder: re.Match[str]) -> str:
            position = int(placeholder[1]) - _FIRST_NUMBER
            if position >= len(self._arguments):
                return placeholder[0]
            return format_expression(self.with_literals(self._arguments[position].operand, literals))

        return _PLACEHOLDER.sub(operand, message)

    # Planning

    def variables(self) -> frozenset[int]:
        """The indexes of the variable literals. Call this after all expressions have been compiled."""
        literals = self._shape.literals
        found = set(self._indexes.values()) - self._used_as_constants
        # The binder merges equal expressions, so an argument may also stand for an equal literal elsewhere.
        others = {literal.value for index, literal in enumerate(literals) if index not in found}
        return frozenset(index for index in found if literals[index].value not in others)

    def note_constants(self, expression: e.Expression) -> None:
        """Call this for each expression that is compiled."""
        for node in e.walk(expression):
            index = self._indexes.get(id(node), self._shape.indexes.get(id(node)))
            if index is not None:
                self._used_as_constants.add(index)

    def condition(self, condition: tree.Scalar) -> tree.Scalar:
        inputs = dict(condition.inputs)
        return replace(condition, expression=self._lifted(condition.expression, condition, inputs), inputs=inputs)

    def output(self, output: tree.Scalar) -> tree.Scalar:
        """For a constant in the select list of a query without a table."""
        inputs = dict(output.inputs)
        return replace(output, expression=self._argument(output.expression, None, inputs), inputs=inputs)

    def _lifted(self, node: e.Expression, condition: tree.Scalar, inputs: dict[e.Expression, tree.Input]) -> e.Expression:
        def operand(value: e.Expression, other: e.Expression, target: SqlType | None, *, is_ordering: bool = False) -> e.Expression:
            """`target` is the type that a quoted literal gets."""
            kinds = _source_types(other, condition)
            if not kinds <= {"text", "uuid"} or (is_time_column(other) and not _is_integer(value)):
                return value
            typed = value
            if _is_quoted(value) and target != STRING:
                if target is None or not self._functions.dialect.is_standard:
                    return value
                typed = e.Cast(value, target, position=value.position)
            guard: Callable[[Any], object] | None = None
            if "uuid" in kinds:
                guard = _CANONICAL_UUID.fullmatch
            elif is_ordering and checker.check(typed).type == STRING:
                guard = _is_word
            argument = self._argument(typed, guard, inputs)
            return value if argument is typed else argument

        def type_for(other: e.Expression, *values: e.Expression) -> SqlType | None:
            is_standard = self._functions.dialect.is_standard
            return checker.rules.compared_type(other, *values) if is_standard else checker.check(other).type

        if node in condition.inputs:
            return node
        checker = Checker(condition.scope(self._functions))
        match node:
            case e.Logical(_, left, right):
                return replace(node, left=self._lifted(left, condition, inputs), right=self._lifted(right, condition, inputs))
            case e.Not(inner):
                return replace(node, operand=self._lifted(inner, condition, inputs))
            case e.Comparison(sign, e.FunctionCall("SORT_KEY", (left,)), e.FunctionCall("SORT_KEY", (right,))):
                # Python compares the values themselves.
                return self._lifted(e.Comparison(sign, left, right, position=node.position), condition, inputs)
            case e.Comparison(sign, left, right):
                is_ordering = sign not in _EQUALITIES
                if _has_input(left, condition):
                    return replace(node, right=operand(right, left, type_for(left, right), is_ordering=is_ordering))
                if _has_input(right, condition):
                    return replace(node, left=operand(left, right, type_for(right, left), is_ordering=is_ordering))
            case e.Between(value, low, high) if _has_input(value, condition):
                low, high = (operand(bound, value, type_for(value, bound), is_ordering=True) for bound in (low, high))
                return replace(node, low=low, high=high)
            case e.InList(value, items) if _has_input(value, condition) and self._has_one_type(value, items, checker):
                return replace(node, values=tuple(operand(item, value, type_for(value, item)) for item in items))
            case e.FunctionCall("ANY" | "ALL", (e.Literal("=" | "<>") as sign_literal, value, array)) if _has_input(value, condition):
                target = ArrayType(postgres_type(checker.check(value).type or STRING))
                return replace(node, arguments=(sign_literal, value, operand(array, value, target)))
            case e.Arithmetic(sign, text, pattern) if sign in _PATTERN_OPERATORS and checker.check(text).type == STRING:
                return replace(node, right=operand(pattern, text, STRING))
        return node

    def _has_one_type(self, operand: e.Expression, items: Sequence[e.Expression], checker: Checker) -> bool:
        """The constants of a list get a common type, but arguments are compared one by one."""
        if len(items) > self.width - len(self._arguments):
            return False
        own = checker.check(operand).type
        types = {checker.check(item).type for item in items}
        is_untyped = self._functions.dialect.is_standard and all(map(_is_quoted, items))
        return is_untyped or types == {own} or {own, *types} <= {*_INTEGERS}

    def _argument(
        self, operand: e.Expression, guard: Callable[[Any], object] | None, inputs: dict[e.Expression, tree.Input]
    ) -> e.Expression:
        """Return the operand itself if it cannot be an argument."""
        literals = {
            id(literal): (literal, index) for literal in _variable_literals(operand) if (index := self._index(literal, guard)) is not None
        }
        if not literals or len(self._arguments) >= self.width or is_volatile(operand, self._functions):
            return operand
        texts = [index for literal, index in literals.values() if literal.type == STRING]
        if guard is not None and not all(guard(self._shape.literals[index].value) for index in texts):
            return operand

        def resolve(node: e.Expression) -> tuple[int, SqlType] | None:
            literal, index = literals.get(id(node), (None, 0))
            return None if literal is None or literal.type is None else (index, literal.type)

        with suppress(SqlError):
            constant = Checker(Scope(lambda _: None, self._functions)).check(operand)
            scope = Scope(resolve, self._functions)
            if not isinstance(constant, Constant) or constant.type is None or Checker(scope).check(operand).type != constant.type:
                return operand
            evaluate = itemgetter(literals[id(operand)][1]) if id(operand) in literals else compile_value(operand, scope)
            if repr(evaluate(tuple(literal.value for literal in self._shape.literals))) != repr(constant.value):
                return operand
            for node in e.walk(operand):
                if isinstance(node, e.Literal) and id(node) not in literals:
                    self.note_constants(node)
            self._indexes |= {literal_id: index for literal_id, (_, index) in literals.items()}
            self._guards += [(index, guard) for index in texts if guard is not None]
            placeholder = e.Parameter(_FIRST_NUMBER + len(self._arguments), position=operand.position)
            inputs[placeholder] = field = tree.Field(constant.type)
            self.positions[field] = len(self._arguments)
            self._arguments.append(_Argument(operand, evaluate))
            return placeholder
        return operand

    def _index(self, literal: e.Literal, guard: object) -> int | None:
        """Find a literal of the bound tree in the query. The binder replaces a UUID with its canonical form."""
        index = self._shape.indexes.get(id(literal))
        if index is not None or guard != _CANONICAL_UUID.fullmatch:
            return index
        folded = str(literal.value).replace("-", "")
        similar = [index for index, given in enumerate(self._shape.literals) if re.sub("[-{}]", "", str(given.value).lower()) == folded]
        return similar[0] if len(similar) == 1 else None


def _variable_literals(operand: e.Expression) -> list[e.Literal]:
    """Return the literals of a constant that keep their meaning as typed values. Elsewhere, quoted text takes its type from its context."""
    match operand:
        case e.Literal(value):
            return [] if value is None else [operand]
        case e.Cast(inner):
            return _variable_literals(inner)
        case e.FunctionCall(name, (first, *_)) if name in _TEXT_FUNCTIONS or name.startswith(SOURCE_PREFIX):
            return _variable_literals(first)
        case e.Arithmetic("+" | "-", left, right):
            return [literal for side in (left, right) if not _is_quoted(side) for literal in _variable_literals(side)]
        case e.ArrayConstructor(items) if not any(map(_is_quoted, items)):
            return [literal for item in items for literal in _variable_literals(item)]
    return []


def _source_types(expression: e.Expression, condition: tree.Scalar) -> set[str]:
    """The source types that an expression reads. The binder may check or convert a literal that is compared with one."""
    inputs = filter(None, map(condition.inputs.get, e.walk(expression)))
    return {found.source_type.name for found in inputs if found.source_type is not None}


def _has_input(expression: e.Expression, condition: tree.Scalar) -> bool:
    return any(node in condition.inputs for node in e.walk(expression))


def _is_quoted(expression: e.Expression) -> bool:
    return isinstance(expression, e.Literal) and expression.type == STRING


def _is_integer(expression: e.Expression) -> bool:
    inner = expression.operand if isinstance(expression, e.Cast) and expression.type in _INTEGERS else expression
    return isinstance(inner, e.Literal) and inner.type in _INTEGERS


def _is_word(text: str) -> bool:
    """A query that orders other text needs a warning if the column holds numbers."""
    return text not in MISSING and _NUMBER_OR_DURATION.fullmatch(text) is None
