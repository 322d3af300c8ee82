"""Implicit conversions. Numbers widen from INT through BIGINT and DECIMAL to DOUBLE. Literals also convert to and from strings."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from decimal import Decimal
from typing import Any, Final

from odradek.sql.errors import SqlError
from odradek.sql.language.expressions.casts import ConversionError, cast, caster, parse_boolean
from odradek.sql.language.expressions.standard_casts import is_implicit, shared_type
from odradek.sql.language.expressions.typed import Constant, Typed
from odradek.sql.language.functions.java_numbers import BIGINT_MAX, INT_MAX, parse_decimal
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.functions.values import to_text
from odradek.sql.language.syntax import expressions as ast
from odradek.sql.language.syntax.formatting import format_expression
from odradek.sql.language.types.sql_types import (
    BIGINT,
    BOOLEAN,
    BYTES,
    DATE,
    DOUBLE,
    INTEGER,
    STANDARD_TYPES,
    STRING,
    TIMESTAMP,
    ArrayType,
    DecimalType,
    Field,
    MapType,
    SqlType,
    StructType,
    decimal_type_of,
    is_number,
    is_standard_only,
    is_time,
    nested_types,
    units_per_ms,
)
from odradek.sql.sqlstates import INVALID_TEXT, sqlstate_of

_WIDTH: Final = {"INTEGER": 0, "BIGINT": 1, "DECIMAL": 2, "DOUBLE": 3}


class CoercionError(SqlError):
    """A constant does not fit a type without an explicit cast."""

    def __init__(self, value: Any, source: SqlType, target: SqlType) -> None:
        super().__init__(f"Expected type {target} but got {source.base}({to_text(value, source)[:200]})")
        self.value = value
        self.source = source


def as_decimal(sql_type: SqlType) -> DecimalType:
    """Return the narrowest DECIMAL that holds every value of an INT, BIGINT or DECIMAL."""
    return sql_type if isinstance(sql_type, DecimalType) else DecimalType(10 if sql_type == INTEGER else 19, 0)


def widens(source: SqlType, target: SqlType) -> bool:
    """Return whether an argument converts to a parameter's type without CAST."""
    if isinstance(source, ArrayType) and isinstance(target, ArrayType):
        return widens(source.item, target.item)
    if isinstance(source, MapType) and isinstance(target, MapType):
        return widens(source.key, target.key) and widens(source.value, target.value)
    if isinstance(source, StructType) and isinstance(target, StructType):
        fields = dict(target.fields)
        return len(fields) == len(source.fields) and all(name in fields and widens(part, fields[name]) for name, part in source.fields)
    if is_number(source) and is_number(target):
        return _WIDTH[source.base] <= _WIDTH[target.base]
    if is_standard_only(source) or is_standard_only(target):
        return is_implicit(source, target) and (is_standard_only(target) or target == DOUBLE)
    return source == target or (source, target) == (DATE, TIMESTAMP)


def common_type(left: SqlType | None, right: SqlType | None) -> SqlType | None:
    """Return the narrowest type that both types widen to, or None if there is none. An untyped NULL widens to every type."""
    if left is None or right is None:
        return left or right
    return _combined(left, right, _wider)


def unified_type(left: SqlType | None, right: SqlType | None, functions: Functions) -> SqlType | None:
    """Like `common_type`, by the rules of the dialect."""
    return shared_type(left, right) if functions.dialect.is_standard else common_type(left, right)


def _wider(left: SqlType, right: SqlType) -> SqlType | None:
    wider = right if widens(left, right) else left if widens(right, left) else None
    if not isinstance(wider, DecimalType):
        return wider
    first, second = as_decimal(left), as_decimal(right)
    scale = max(first.scale, second.scale)
    return DecimalType(max(first.precision - first.scale, second.precision - second.scale) + scale, scale)


def _combined(left: SqlType, right: SqlType, of_scalars: Callable[[SqlType, SqlType], SqlType | None]) -> SqlType | None:
    """Combine two types part by part. A struct gets the fields of both."""
    if left == right and list(map(units_per_ms, nested_types(left))) == list(map(units_per_ms, nested_types(right))):
        return left
    if left == right == BIGINT:
        # A mix of time units has no unit.
        return BIGINT
    if isinstance(left, ArrayType) and isinstance(right, ArrayType):
        item = _combined(left.item, right.item, of_scalars)
        return item and ArrayType(item)
    if isinstance(left, MapType) and isinstance(right, MapType):
        key, value = _combined(left.key, right.key, of_scalars), _combined(left.value, right.value, of_scalars)
        return key and value and MapType(key, value)
    if isinstance(left, StructType) and isinstance(right, StructType):
        fields = dict(left.fields)
        for name, part in right.fields:
            if (both := _combined(fields.get(name, part), part, of_scalars)) is None:
                return None
            fields[name] = both
        return StructType(tuple(Field(name, part) for name, part in fields.items()))
    return of_scalars(left, right)


def _is_parsed_from_text(sql_type: SqlType) -> bool:
    return is_time(sql_type) or sql_type == BYTES or sql_type.base in STANDARD_TYPES


def coerce_value(value: Any, source: SqlType | None, target: SqlType) -> Any:
    """Convert a constant as INSERT VALUES does: numbers widen without rounding, and strings become times or bytes."""
    if value is None or source is None or source == target:
        return value
    try:
        if isinstance(source, ArrayType) and isinstance(target, ArrayType):
            return [coerce_value(item, source.item, target.item) for item in value]
        if isinstance(source, MapType) and isinstance(target, MapType):
            return {
                coerce_value(key, source.key, target.key): coerce_value(item, source.value, target.value) for key, item in value.items()
            }
        if isinstance(source, StructType) and isinstance(target, StructType):
            fields = dict(source.fields)
            return {name: coerce_value(value.get(name), fields.get(name), part) for name, part in target.fields}
        if widens(source, target) or (source == STRING and _is_parsed_from_text(target)):
            converted = caster(source, target)(value)
            if not isinstance(target, DecimalType) or converted == value:
                return converted
    except ValueError, ArithmeticError, CoercionError:
        pass
    raise CoercionError(value, source, target)


def is_string_literal(node: Typed) -> bool:
    return isinstance(node, Constant) and node.is_literal and node.type == STRING


def parsed_literal(node: Typed, target: SqlType) -> Constant:
    """Read a string literal as a value of the target's kind. A number keeps all of its digits, so its type may be wider than the target."""
    assert isinstance(node, Constant)
    text = node.value
    try:
        if text is None:
            return Constant(target, None)
        if is_number(target):
            return _number(text, parse_decimal(text))
        if target == BOOLEAN and (truth := parse_boolean(text)) is not None:
            return Constant(BOOLEAN, truth)
        if target == STRING or _is_parsed_from_text(target):
            return Constant(target, caster(STRING, target)(text))
    except ValueError as error:
        if is_time(target):
            raise ConversionError(str(error), sqlstate=sqlstate_of(error)) from None
    raise ConversionError(f'invalid input syntax for type {target.base}: "{text[:200]}".', sqlstate=INVALID_TEXT)


def _number(text: str, value: Decimal) -> Constant:
    if text.strip().lstrip("+-").isdigit() and value.copy_abs() <= BIGINT_MAX:
        return Constant(INTEGER if value.copy_abs() <= INT_MAX else BIGINT, int(value))
    sql_type = decimal_type_of(value)
    return Constant(sql_type, caster(STRING, sql_type)(text))


def coerce_list(expressions: Sequence[ast.Expression], check: Callable[[ast.Expression], Typed]) -> tuple[SqlType | None, list[Typed]]:
    """Convert the elements of IN, ARRAY or MAP to one type. The first element that is not NULL determines its kind."""
    target = _list_type(None, expressions, check)
    nodes = [check(expression) for expression in expressions]
    if target is None:
        return None, nodes
    return target, [cast(parsed_literal(node, target) if is_string_literal(node) else node, target) for node in nodes]


def _list_type(target: SqlType | None, expressions: Sequence[ast.Expression], check: Callable[[ast.Expression], Typed]) -> SqlType | None:
    for expression in expressions:
        node = check(expression)
        if target is None or node.type is None:
            target = target or node.type
        elif (extended := _extended(target, expression, check)) is not None:
            target = extended
        else:
            raise _NoOperator(
                f"operator does not exist: {target} = {node.type} ({format_expression(expression)})",
                expression.position,
                "Hint: You might need to add explicit type casts.",
            ).expecting(target, node.type)
    return target


class _NoOperator(ConversionError):
    """Two elements have no common type. The outermost constructor reports it."""


def _extended(target: SqlType, expression: ast.Expression, check: Callable[[ast.Expression], Typed]) -> SqlType | None:
    """Return the type that holds the list so far and one more element. The literals inside a constructor adapt too."""
    node = check(expression)
    assert node.type is not None
    try:
        if isinstance(expression, ast.ArrayConstructor) and isinstance(target, ArrayType):
            return ArrayType(_list_type(target.item, expression.items, check) or target.item)
        if isinstance(expression, ast.MapConstructor) and isinstance(target, MapType):
            key, value = _list_type(target.key, expression.keys, check), _list_type(target.value, expression.values, check)
            return MapType(key or target.key, value or target.value)
        if isinstance(expression, ast.StructConstructor) and isinstance(target, StructType):
            fields: dict[str, SqlType | None] = dict(target.fields)
            for name, item in zip(expression.names, expression.values, strict=True):
                fields[name] = _list_type(fields.get(name), [item], check)
            return StructType(tuple(Field(name, part) for name, part in fields.items() if part is not None))
    except _NoOperator:
        return None
    if is_string_literal(node) and (is_number(target) or target == BOOLEAN):
        return common_type(target, parsed_literal(node, target).type)
    if target == STRING and isinstance(node, Constant) and node.is_literal and node.type != BYTES:
        return STRING
    return _combined(target, node.type, _wider_or_parsed)


def _wider_or_parsed(left: SqlType, right: SqlType) -> SqlType | None:
    if STRING in (left, right) and _is_parsed_from_text(other := right if left == STRING else left):
        return other
    return _wider(left, right)
