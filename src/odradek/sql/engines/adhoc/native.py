"""Writes common expressions with DuckDB's own operators, where those give exactly the engine's result.

The text never raises an error. For the rows in which it could differ, such as those with an overflow, one of `exceptions` is true, and
the caller evaluates those rows in Python. An expression therefore means the same whether or not this module can write it.
"""

from __future__ import annotations

from typing import Any, Final, final

from odradek.base.java.calendar import DAY_MS
from odradek.sql.engines.adhoc.program import Sql
from odradek.sql.engines.adhoc.text_times import sortable
from odradek.sql.engines.duck.storage import DECIMAL_DIGITS_MAX, literal, storage_of
from odradek.sql.language.binder.comparable import compared_types, is_container
from odradek.sql.language.binder.conditions import is_volatile
from odradek.sql.language.codegen.compiler import EvaluationError, compile_value
from odradek.sql.language.expressions import typed
from odradek.sql.language.expressions.checker import Checker
from odradek.sql.language.expressions.coercion import as_decimal, common_type
from odradek.sql.language.expressions.scope import Scope
from odradek.sql.language.functions.iso_time import UNIT_MS
from odradek.sql.language.syntax import expressions as ast
from odradek.sql.language.syntax.expressions import Expression
from odradek.sql.language.types.sql_types import (
    BIGINT,
    BOOLEAN,
    DATE,
    DOUBLE,
    INTEGER,
    STRING,
    TIMESTAMP,
    DecimalType,
    SqlType,
    StructType,
    units_per_ms,
)

# Some forms repeat an operand, so nested ones grow exponentially.
TEXT_LENGTH_MAX: Final = 50_000
_INTEGERS: Final = (INTEGER, BIGINT)
_DAY_PATTERN: Final = r"[1-9]\d{3}-\d\d-\d\d"
_CLOCK_PATTERN: Final = r"[T ]([01]\d|2[0-3]):[0-5]\d:[0-5]\d(\.\d{1,3})?Z?"
PLAIN_NUMBERS: Final[dict[SqlType | None, str]] = {INTEGER: r"-?\d{1,9}", BIGINT: r"-?\d{1,18}", DOUBLE: r"-?\d{1,18}(\.\d{1,18})?"}
_CALENDAR_UNITS: Final = ("YEAR", "QUARTER", "MONTH", "WEEK", "DAY", "HOUR", "MINUTE", "SECOND")
_YEAR_10000_MS: Final = 253_402_300_800_000
_CASE_FUNCTIONS: Final = {"LCASE": "lower", "LOWER": "lower", "UCASE": "upper", "UPPER": "upper"}


class NotNative(Exception):
    """Only Python can evaluate the expression."""


def comparison(operator: str, left: str, right: str, sql_type: SqlType | None) -> str:
    """In DuckDB, NaN equals itself and exceeds every number. In the engine, it is unequal to everything and unordered."""
    text = f"({left} {operator} {right})"
    if sql_type != DOUBLE:
        return text
    if operator.startswith("IS"):
        return f"(CASE WHEN isnan({left}) THEN {operator == 'IS DISTINCT FROM'} ELSE {text} END)"
    larger, other = (right, left) if operator in ("<", "<=") else (left, right)
    is_nan = f"(isnan({larger}) AND {other} IS NOT NULL)"
    return f"({text} OR {is_nan})" if operator == "<>" else f"({text} AND NOT {is_nan})"


@final
class NativeWriter:
    """Writes one checked expression. `inputs` has the value of each index that the scope resolves to."""

    def __init__(self, scope: Scope, inputs: list[Sql]) -> None:
        self.exceptions: dict[str, None] = {}
        self._scope = scope
        self._inputs = inputs
        self._checker = Checker(scope)

    def write(self, node: Expression, *, as_test: bool = False) -> str:
        """With `as_test`, the text need not distinguish false from NULL. Raises NotNative."""
        checked = self._checker.check(node)
        if (slot := self._scope.resolve(node)) is not None:
            return self._inputs[slot[0]].text
        if not self._is_constant(node):
            if self._checker.uses_postgres_rules(node):
                raise NotNative
            text = self._operation(node, checked.type, as_test)
        elif is_container(checked.type):
            raise NotNative
        else:
            text = literal(self._constant(node), checked.type)
        if len(text) > TEXT_LENGTH_MAX:
            raise NotNative
        return text

    def _type(self, node: Expression) -> SqlType | None:
        return self._checker.check(node).type

    def _as(self, node: Expression, target: SqlType | None) -> str:
        return self.write(node if target is None or self._type(node) == target else ast.Cast(node, target))

    def _is_constant(self, node: Expression) -> bool:
        return all(self._scope.resolve(one) is None for one in ast.walk(node)) and not is_volatile(node, self._scope.functions)

    def _constant(self, node: Expression) -> Any:
        if isinstance(checked := self._checker.check(node), typed.Constant):
            return checked.value
        try:
            return compile_value(node, self._scope)(())
        except EvaluationError:
            raise NotNative from None

    def _unless(self, exception: str, text: str) -> str:
        self.exceptions[f"({exception})"] = None
        return text

    def _truth(self, text: str, as_test: bool) -> str:
        return text if as_test or self._scope.standard else f"coalesce({text}, false)"

    def _operation(self, node: Expression, result: SqlType | None, as_test: bool) -> str:
        match node:
            case ast.Logical(operator, left, right):
                return f"({self.write(left, as_test=as_test)} {operator} {self.write(right, as_test=as_test)})"
            case ast.Not(operand):
                return f"(NOT {self._as(operand, BOOLEAN)})"
            case ast.IsNull(operand, negated):
                return f"({self.write(operand)} IS {'NOT ' * negated}NULL)"
            case ast.Comparison(operator, left, right):
                if (types := compared_types(self._type(left), self._type(right))) and not is_container(types[0]):
                    return self._truth(comparison(operator, self._as(left, types[0]), self._as(right, types[1]), types[0]), as_test)
            case ast.Between(operand, low, high):
                return self.write(ast.Logical("AND", ast.Comparison(">=", operand, low), ast.Comparison("<=", operand, high)))
            case ast.InList(operand, values):
                if (kinds := set(map(self._type, (operand, *values)))) == {STRING} or kinds <= {*_INTEGERS}:
                    return self._truth(f"({self.write(operand)} IN ({', '.join(map(self.write, values))}))", as_test)
            # DuckDB backtracks over percent signs.
            case ast.Like(operand, ast.Literal(str() as pattern), None) if pattern.count("%") <= 3 and "\0" not in pattern:
                return f"({self.write(operand)} LIKE {literal(pattern, STRING)})"
            case ast.Case(subject, whens, default):
                tests = [one.condition if subject is None else ast.Comparison("=", subject, one.condition) for one in whens]
                branches = (f"WHEN {self.write(test)} THEN {self._as(one.result, result)}" for test, one in zip(tests, whens, strict=True))
                return f"(CASE {' '.join(branches)} ELSE {self._as(default or ast.Literal(None, None), result)} END)"
            case ast.Dereference(base, name) if isinstance(struct := self._type(base), StructType):
                return f"struct_extract({self.write(base)}, 'f{[field.name for field in struct.fields].index(name)}')"
            case ast.Arithmetic(operator, left, right) if not isinstance(left, ast.Interval):
                return self._arithmetic(operator, left, right, result)
            case ast.Cast(operand, target):
                return self._cast(self.write(operand), self._type(operand), target)
            case ast.FunctionCall(name, arguments) if self._scope.functions.get(name).path == "internal":
                return self._call(name, arguments, result)
        raise NotNative

    def _arithmetic(self, operator: str, left: Expression, right: Expression, result: SqlType | None) -> str:
        if isinstance(right, ast.Interval):
            shift = right.ms * units_per_ms(result)
            if right.months or result not in (BIGINT, TIMESTAMP) or shift.bit_length() > 62:
                raise NotNative
            return self._integer_arithmetic(operator, self._as(left, result), literal(shift, BIGINT), result)
        if {self._type(left), self._type(right)} & {STRING, None}:
            raise NotNative
        if result in _INTEGERS:
            return self._integer_arithmetic(operator, self.write(left), self.write(right), result)
        if result == DOUBLE and operator != "%":
            one, other = self._as(left, DOUBLE), self._as(right, DOUBLE)
            return self._unless(f"{other} = 0", f"({one} / nullif({other}, 0))") if operator == "/" else f"({one} {operator} {other})"
        if isinstance(result, DecimalType) and operator in "+-*" and result.precision < DECIMAL_DIGITS_MAX - 1:
            one, other = (
                f"CAST({self.write(side)} AS DECIMAL(38, {as_decimal(self._type(side) or result).scale}))" for side in (left, right)
            )
            return f"CAST({one} {operator} {other} AS {storage_of(result).name})"
        raise NotNative

    def _integer_arithmetic(self, operator: str, one: str, other: str, result: SqlType | None) -> str:
        text = f"TRY({one} {operator} {f'nullif({other}, 0)' if operator in '/%' else other})"
        if result == INTEGER:
            text = f"CAST(TRY_CAST({text} AS INTEGER) AS BIGINT)"
        return self._unless(f"{text} IS NULL AND {one} IS NOT NULL AND {other} IS NOT NULL", text)

    def _cast(self, text: str, source: SqlType | None, target: SqlType) -> str:
        stored = storage_of(target).name
        if source == target or (source, target) == (INTEGER, BIGINT):
            return text
        if source in _INTEGERS and target in (DOUBLE, STRING):
            return f"CAST({text} AS {stored})"
        if isinstance(target, DecimalType) and target.precision <= DECIMAL_DIGITS_MAX and common_type(source, target) == target:
            return f"CAST({text} AS {stored})"
        if (source, target) == (DATE, TIMESTAMP):
            return f"({text} * {DAY_MS})"
        if (source, target) == (TIMESTAMP, DATE):
            return f"({self._ordinary_time(text)} // {DAY_MS})"
        if source == STRING and target in (DATE, TIMESTAMP):
            ms = self._parsed_time(text, _DAY_PATTERN if target == DATE else f"{_DAY_PATTERN}({_CLOCK_PATTERN})?")
            return f"({ms} // {DAY_MS})" if target == DATE else ms
        if source == STRING and target in PLAIN_NUMBERS:
            return self._unless(f"NOT regexp_full_match({text}, '{PLAIN_NUMBERS[target]}')", f"TRY_CAST({text} AS {stored})")
        raise NotNative

    def _parsed_time(self, text: str, pattern: str) -> str:
        ms = f"epoch_ms(TRY_CAST({text} AS TIMESTAMP))"
        return self._unless(f"{text} IS NOT NULL AND ({ms} IS NULL OR NOT regexp_full_match({text}, '{pattern}'))", ms)

    def _milliseconds(self, time: Expression) -> str:
        """DuckDB's division rounds a negative time in the wrong direction."""
        text, scale = self.write(time), units_per_ms(self._type(time))
        return text if scale == 1 else self._unless(f"{text} < 0", f"({text} // {scale})")

    def _ordinary_time(self, ms: str) -> str:
        return self._unless(f"{ms} NOT BETWEEN 0 AND {_YEAR_10000_MS}", ms)

    def _call(self, name: str, arguments: tuple[Expression, ...], result: SqlType | None) -> str:
        match name, arguments:
            case "COALESCE" | "IFNULL", _:
                return f"coalesce({', '.join(self._as(one, result) for one in arguments)})"
            case "FROM_UNIXTIME" | "UNIX_TIMESTAMP", [value] if self._type(value) in (BIGINT, TIMESTAMP):
                ms = self._milliseconds(value)
                return self._unless(f"{ms} > {_YEAR_10000_MS}", ms) if name == "FROM_UNIXTIME" else ms
            case "LENGTH" | "CHAR_LENGTH", [value] if self._type(value) == STRING:
                return f"length({self.write(value)})"
            case _, [value] if name in _CASE_FUNCTIONS:
                text = self.write(value)
                return self._unless(f"strlen({text}) <> length({text})", f"{_CASE_FUNCTIONS[name]}({text})")
            case "SORTABLE_TIME", [value]:
                return sortable(self.write(value))
            case "DATE_TRUNC" | "DATE_PART", [ast.Literal(str() as written), value] if self._type(value) in (BIGINT, TIMESTAMP):
                ms, unit = self._ordinary_time(self._milliseconds(value)), written.upper()
                if name == "DATE_TRUNC" and (size := UNIT_MS.get(f"{unit}S")):
                    return f"({ms} // {size} * {size})"
                if unit in _CALENDAR_UNITS:
                    text = f"{name}('{unit}', make_timestamp({ms} * 1000))"
                    return f"TRY({text})" if name == "DATE_PART" else f"TRY(epoch_ms({text}))"
        raise NotNative
