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

from odradek.sql.errors import SqlError
from odradek.sql.language.binder import tree
from odradek.sql.language.binder.conditions import is_volatile
from odradek.sql.language.binder.terms import cast_term
from odradek.sql.language.codegen.compiler import compile_value
from odradek.sql.language.expressions.checker import Checker
from odradek.sql.language.expressions.scope import Scope
from odradek.sql.language.expressions.standard_casts import postgres_type
from odradek.sql.language.expressions.text_order import DURATION, MISSING, NUMBER
from odradek.sql.language.expressions.time_units import is_time_column
from odradek.sql.language.expressions.typed import Constant
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.functions.standard.source_values import PREFIX as SOURCE_PREFIX
from odradek.sql.language.syntax import expressions as e
from odradek.sql.language.syntax.formatting import format_expression
from odradek.sql.language.types.sql_types import BIGINT, INTEGER, STRING, ArrayType, Row, SqlType
from odradek.sql.serving.reads.query_shapes import Shape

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

    def condition_for(self, condition: tree.Scalar, literals: Row) -> tree.Scalar:
        """Return a bound condition as it would be for these values."""

        def with_literals(term: tree.Term) -> tree.Term:
            if isinstance(term.form, e.Literal):
                return tree.Term(self._with_literals(term.form, literals), term.type)
            return term.with_operands(list(map(with_literals, term.operands)))

        return replace(condition, root=with_literals(condition.root), written=self._with_literals(condition.written, literals))

    def _with_literals(self, expression: e.Expression, literals: Row) -> e.Expression:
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
            return format_expression(self._with_literals(self._arguments[position].operand, literals))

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
        return replace(condition, root=self._lifted(condition.root, Checker(condition.scope(self._functions)), inputs), inputs=inputs)

    def output(self, output: tree.Scalar) -> tree.Scalar:
        """For a constant in the select list of a query without a table."""
        inputs = dict(output.inputs)
        return replace(output, root=self._argument(output.expression, None, inputs) or output.root, inputs=inputs)

    def _lifted(self, term: tree.Term, checker: Checker, inputs: dict[e.Expression, tree.Input]) -> tree.Term:
        def operand(value: tree.Term, other: tree.Term, target: SqlType | None, *, is_ordering: bool = False) -> tree.Term:
            """`target` is the type that a quoted literal gets."""
            kinds = _source_types(other)
            if not kinds <= {"text", "uuid"} or (is_time_column(other.form) and not _is_integer(value.form)):
                return value
            typed = value
            if _is_quoted(value.form) and target != STRING:
                if target is None or not self._functions.dialect.is_standard:
                    return value
                typed = cast_term(value, target)
            guard: Callable[[Any], object] | None = None
            if "uuid" in kinds:
                guard = _CANONICAL_UUID.fullmatch
            elif is_ordering and typed.type == STRING:
                guard = _is_word
            return self._argument(typed.form, guard, inputs) or value

        def compared(value: tree.Term, other: tree.Term, *, is_ordering: bool = False) -> tree.Term:
            needs_rules = self._functions.dialect.is_standard and _is_quoted(value.form)
            target = checker.rules.compared_type(other.form, value.form) if needs_rules else other.type
            return operand(value, other, target, is_ordering=is_ordering)

        match term.form, term.operands:
            case e.Logical() | e.Not(), parts:
                return term.with_operands([self._lifted(part, checker, inputs) for part in parts])
            case e.Comparison(_, e.FunctionCall("SORT_KEY"), e.FunctionCall("SORT_KEY")), [left, right] if left.operands and right.operands:
                # Python compares the values themselves.
                return self._lifted(term.with_operands([left.operands[0], right.operands[0]]), checker, inputs)
            case e.Comparison(sign), [left, right] if _has_input(left):
                return term.with_operands([left, compared(right, left, is_ordering=sign not in _EQUALITIES)])
            case e.Comparison(sign), [left, right] if _has_input(right):
                return term.with_operands([compared(left, right, is_ordering=sign not in _EQUALITIES), right])
            case e.Between(), [value, *bounds] if _has_input(value):
                return term.with_operands([value, *(compared(bound, value, is_ordering=True) for bound in bounds)])
            case e.InList(), [value, *items] if _has_input(value) and self._has_one_type(value, items):
                return term.with_operands([value, *(compared(item, value) for item in items)])
            case e.FunctionCall("ANY" | "ALL", (e.Literal("=" | "<>"), _, _)), [sign_term, value, array] if _has_input(value):
                return term.with_operands([sign_term, value, operand(array, value, ArrayType(postgres_type(value.type or STRING)))])
            case e.Arithmetic(sign), [text, pattern] if sign in _PATTERN_OPERATORS and text.type == STRING:
                return term.with_operands([text, operand(pattern, text, STRING)])
        return term

    def _has_one_type(self, operand: tree.Term, items: Sequence[tree.Term]) -> bool:
        """The constants of a list get a common type, but arguments are compared one by one."""
        if len(items) > self.width - len(self._arguments):
            return False
        types = {item.type for item in items}
        is_untyped = self._functions.dialect.is_standard and all(_is_quoted(item.form) for item in items)
        return is_untyped or types == {operand.type} or {operand.type, *types} <= {*_INTEGERS}

    def _argument(
        self, operand: e.Expression, guard: Callable[[Any], object] | None, inputs: dict[e.Expression, tree.Input]
    ) -> tree.Term | None:
        """Return None if the operand cannot be an argument."""
        literals = {
            id(literal): (literal, index) for literal in _variable_literals(operand) if (index := self._index(literal, guard)) is not None
        }
        if not literals or len(self._arguments) >= self.width or is_volatile(operand, self._functions):
            return None
        texts = [index for literal, index in literals.values() if literal.type == STRING]
        if guard is not None and not all(guard(self._shape.literals[index].value) for index in texts):
            return None

        def resolve(node: e.Expression) -> tuple[int, SqlType] | None:
            literal, index = literals.get(id(node), (None, 0))
            return None if literal is None or literal.type is None else (index, literal.type)

        with suppress(SqlError):
            constant = Checker(Scope(lambda _: None, self._functions)).check(operand)
            scope = Scope(resolve, self._functions)
            if not isinstance(constant, Constant) or constant.type is None or Checker(scope).check(operand).type != constant.type:
                return None
            evaluate = itemgetter(literals[id(operand)][1]) if id(operand) in literals else compile_value(operand, scope)
            if repr(evaluate(tuple(literal.value for literal in self._shape.literals))) != repr(constant.value):
                return None
            for node in e.walk(operand):
                if isinstance(node, e.Literal) and id(node) not in literals:
                    self.note_constants(node)
            self._indexes |= {literal_id: index for literal_id, (_, index) in literals.items()}
            self._guards += [(index, guard) for index in texts if guard is not None]
            placeholder = e.Parameter(_FIRST_NUMBER + len(self._arguments), position=operand.position)
            inputs[placeholder] = field = tree.Field(constant.type)
            self.positions[field] = len(self._arguments)
            self._arguments.append(_Argument(operand, evaluate))
            return tree.Term(placeholder, constant.type, input=field)
        return None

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


def _source_types(term: tree.Term) -> set[str]:
    """The source types that an expression reads. The binder may check or convert a literal that is compared with one."""
    kinds = (part.input.source_type for part in term.walk() if part.input is not None)
    return {kind.name for kind in kinds if kind is not None}


def _has_input(term: tree.Term) -> bool:
    return any(part.input is not None for part in term.walk())


def _is_quoted(expression: e.Expression) -> bool:
    return isinstance(expression, e.Literal) and expression.type == STRING


def _is_integer(expression: e.Expression) -> bool:
    inner = expression.operand if isinstance(expression, e.Cast) and expression.type in _INTEGERS else expression
    return isinstance(inner, e.Literal) and inner.type in _INTEGERS


def _is_word(text: str) -> bool:
    """A query that orders other text needs a warning if the column holds numbers."""
    return text not in MISSING and _NUMBER_OR_DURATION.fullmatch(text) is None
