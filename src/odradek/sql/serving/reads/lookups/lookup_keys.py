"""Finds the whole keys that bound conditions select, converted to the types of the key columns."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import product
from math import prod
from typing import Any, Final, TypeAlias, final

from odradek.sql.engines.views.encoding import are_plain
from odradek.sql.errors import SqlError
from odradek.sql.language.expressions.standard_casts import postgres_type
from odradek.sql.language.formats.scalars import INTEGER_RANGES
from odradek.sql.language.syntax.expressions import Cast, Comparison, Expression, FunctionCall, InList, IsNull, Literal, Logical
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import BIGINT, DOUBLE, INTEGER, STRING, ArrayType, Row, SqlType, has_spellings, is_standard_only
from odradek.sql.serving.reads.lookups.known_values import Condition, Known

# Conditions that select more keys than this are answered by a scan.
KEYS_MAX: Final = 10_000
_INTEGERS: Final = (INTEGER, BIGINT)
_EXACT_BASES: Final = ("INTEGER", "BIGINT", "DECIMAL", "DECFLOAT")

# Takes the prefix of a run, and returns the values that one key column may have.
_Values: TypeAlias = Callable[[Row], list[Any]]
# The conditions are true only if the key has the values of one alternative.
_Alternative: TypeAlias = dict[str, _Values]


@final
class KeyPath:
    """With `is_exact`, the conditions are true for the rows of all these keys."""

    def __init__(self, columns: Sequence[Column], alternatives: Sequence[_Alternative], *, is_exact: bool) -> None:
        self.label = f"key ({', '.join(column.name for column in columns)})"
        self.is_exact = is_exact
        self._alternatives = [[alternative[column.name] for column in columns] for alternative in alternatives]
        self._is_hashable = are_plain(column.type for column in columns)

    def keys(self, prefix: Row) -> list[Row] | None:
        """Return the distinct keys in the order of the text, or None if this run needs a scan."""
        keys: list[Row] = []
        try:
            for alternative in self._alternatives:
                columns = [values(prefix) for values in alternative]
                if len(columns) > 1 and prod(map(len, columns)) > KEYS_MAX:
                    return None
                keys += product(*columns)
        except SqlError:
            # The filter reports it, or finds that no key equals such a value.
            return None
        if len(keys) <= 1:
            return keys
        if len(keys) > KEYS_MAX:
            return None
        return list(dict.fromkeys(keys) if self._is_hashable else {repr(key): key for key in keys}.values())


def choose_keys(columns: Sequence[Column], conditions: Sequence[Condition], *, compares_bytes: bool) -> KeyPath | None:
    """With `compares_bytes`, a key equals a value of its type if both are serialized alike, as in ksqlDB's pull queries."""
    finder = _KeyFinder(columns, compares_bytes=compares_bytes)
    alternatives: list[_Alternative] = [{}]
    for condition in conditions:
        alternatives = finder.combined(alternatives, finder.alternatives(condition.expression, condition))
    if not columns or any(len(alternative) < len(columns) for alternative in alternatives):
        return None
    return KeyPath(columns, alternatives, is_exact=finder.is_exact)


@final
class _KeyFinder:
    def __init__(self, columns: Sequence[Column], *, compares_bytes: bool) -> None:
        self.is_exact = True
        self._columns: dict[str | None, Column] = {column.name: column for column in columns}
        self._compares_bytes = compares_bytes

    def combined(self, left: list[_Alternative], right: list[_Alternative]) -> list[_Alternative]:
        if len(left) * len(right) > KEYS_MAX:
            self.is_exact = False
            return left
        if any(first.keys() & second.keys() for first, second in product(left, right)):
            self.is_exact = False
        return [second | first for first, second in product(left, right)]

    def alternatives(self, expression: Expression, condition: Condition) -> list[_Alternative]:
        found = None
        match expression:
            case Logical(operator, left, right):
                sides = self.alternatives(left, condition), self.alternatives(right, condition)
                return self.combined(*sides) if operator == "AND" else [*sides[0], *sides[1]]
            case Comparison("=", FunctionCall("SORT_KEY", (left,)), FunctionCall("SORT_KEY", (right,))) | Comparison("=", left, right):
                found = self._among(left, [right], condition) or self._among(right, [left], condition)
            case InList(operand, values):
                found = self._among(operand, values, condition)
            case FunctionCall("ANY", (Literal("="), operand, array)):
                found = self._in_array(operand, array, condition)
            case IsNull(operand, negated=False) if condition.scope.standard and condition.column_of(operand) in self._columns:
                found = {self._columns[condition.column_of(operand)].name: lambda _: [None]}
        if found is None:
            self.is_exact = False
        return [found or {}]

    def _column(self, side: Expression, condition: Condition) -> Column | None:
        """Return the key column of which `side` has the value, if equal values of it are stored alike."""
        column = self._columns.get(condition.column_of(side.operand if isinstance(side, Cast) else side))
        if column is None or (isinstance(side, Cast) and not _is_widening(column.type, side.type)):
            return None
        if self._compares_bytes and not is_standard_only(column.type):
            return column
        is_container = column.type.base in ("ARRAY", "MAP", "STRUCT")
        return None if column.type == DOUBLE or has_spellings(column.type) or is_container else column

    def _among(self, side: Expression, candidates: Sequence[Expression], condition: Condition) -> _Alternative | None:
        column = self._column(side, condition)
        if column is None:
            return None
        evaluators = []
        for candidate in candidates:
            known = self._converted(candidate, column.type, condition)
            if known is None:
                return None
            evaluators.append(known.evaluate)
        stored = _storable(column.type)
        return {column.name: lambda prefix: stored([evaluate(prefix) for evaluate in evaluators])}

    def _in_array(self, side: Expression, array: Expression, condition: Condition) -> _Alternative | None:
        column = self._column(side, condition)
        if column is None:
            return None
        if isinstance(array, Literal) and array.type == STRING:
            array = Cast(array, ArrayType(postgres_type(column.type)))
        known = condition.known(array)
        if known is None or not isinstance(known.type, ArrayType) or not _is_same(known.type.item, column.type):
            return None
        evaluate, stored = known.evaluate, _storable(column.type)
        return {column.name: lambda prefix: stored(evaluate(prefix) or [])}

    def _converted(self, candidate: Expression, target: SqlType, condition: Condition) -> Known | None:
        known = condition.known(candidate)
        if known is None or known.type is None or _is_same(known.type, target):
            return known
        is_untyped = isinstance(candidate, Literal) and known.type == STRING and condition.scope.functions.dialect.is_standard
        if not (is_untyped or postgres_type(known.type) == postgres_type(target) or {known.type.base, target.base} <= {*_EXACT_BASES}):
            return None
        # The cast may round the value.
        self.is_exact = False
        return condition.known(Cast(candidate, target))


def _is_same(given: SqlType, target: SqlType) -> bool:
    return given == target or (given in _INTEGERS and target in _INTEGERS)


def _is_widening(source: SqlType, target: SqlType) -> bool:
    """Whether a cast gives each value of `source` an equal value."""
    if source in _INTEGERS:
        return target == BIGINT or target.base in ("DECIMAL", "DECFLOAT")
    if source.base == "DECIMAL":
        return target.base == "DECFLOAT" or getattr(target, "scale", -1) >= getattr(source, "scale", 0)
    return target == postgres_type(source)


def _storable(sql_type: SqlType) -> Callable[[list[Any]], list[Any]]:
    """Return the function that drops the values which no key of this type equals."""
    if sql_type in _INTEGERS:
        lowest, highest = INTEGER_RANGES[sql_type.base]
        return lambda values: [value for value in values if value is not None and lowest <= value <= highest]
    return lambda values: [value for value in values if value is not None]
