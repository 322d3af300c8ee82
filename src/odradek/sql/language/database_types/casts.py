"""Applies the casts of `operators`, and chooses one type for several values as PostgreSQL does. The functions raise SqlError."""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC
from typing import Final

from odradek.changes.source_types import SourceType
from odradek.sql.errors import SqlError, nearest
from odradek.sql.language.database_types.collations import COLLATED_TEXTS, holds_text, text_type, with_collation, with_one_collation
from odradek.sql.language.database_types.operands import REALS, Value, as_array, call, cast_node, is_null, unsupported, unsupported_among
from odradek.sql.language.database_types.operators import CASTS, NUMBERS, PLAIN_TEXT, STRINGS, UNKNOWN, name_of, own_name
from odradek.sql.language.expressions.standard_casts import ObservedText, UntypedParameter
from odradek.sql.language.functions.source.behaviors import UNPRINTABLE, Convert, behavior_of, unchanged
from odradek.sql.language.functions.standard import text_forms
from odradek.sql.language.functions.standard.source_values import PREFIX
from odradek.sql.language.syntax.expressions import Cast, Expression, FunctionCall, Literal
from odradek.sql.language.types.sql_types import DOUBLE, STRING, ArrayType, SqlType
from odradek.sql.sqlstates import sqlstate_of

_COMBINED: Final = "combined with a value of another type"
_OCTET: Final = "(25[0-5]|2[0-4][0-9]|1[0-9]{2}|[1-9]?[0-9])"
_PRINTED_IPV4: Final = re.compile(rf"({_OCTET}\.){{3}}{_OCTET}(/(3[0-2]|[12]?[0-9]))?")


class UnknownLabel(SqlError):
    """A constant is not a label of its enum."""


def names_among(values: Sequence[Value]) -> list[str]:
    """The names by which `operators` finds the rule for these operands together."""
    names = list(map(name_of, values))
    if all(name in (*STRINGS, UNKNOWN) for name in names):
        return names
    return [UNKNOWN if name in PLAIN_TEXT and value.is_constant else name for name, value in zip(names, values, strict=True)]


def type_named(name: str, values: Sequence[Value], default: str) -> SourceType | None:
    """Complete a name from `operators` with the length, labels or collation of the operands. None for a type of the engine."""
    if name in NUMBERS:
        return None
    kinds = list(dict.fromkeys(value.type.element for value in values if value.type is not None and name_of(value) == name))
    if name in ("char", "citext", *COLLATED_TEXTS):
        kind = with_collation(name, values, default)
        return kind._replace(length=kinds[0].length) if kind and len({own.length for own in kinds}) == 1 else kind
    if len(kinds) <= 1:
        return kinds[0] if kinds else SourceType(name)
    if name == "money text":
        raise unsupported_among(values, _COMBINED)
    # The tables may have been declared before and after an enum gained a label.
    return SourceType(name, labels=kinds[0].labels if len({own.labels for own in kinds}) == 1 else ())


# Several values


def unified(values: Sequence[Value], default: str) -> tuple[list[Expression], Value]:
    """Convert the alternatives of a result, such as those of COALESCE, or arrays and their elements.

    Return them, and a value that has the type of the result. The earlier of two types wins if each casts to the other.
    """
    values = with_one_collation(values)
    names = names_among(values)
    if "mysql float4" in names:
        names = [UNKNOWN if isinstance(value.node, Literal) else name for name, value in zip(names, values, strict=True)]
    first = next((value for name, value in zip(names, values, strict=True) if name != UNKNOWN), values[0])
    result = first._replace(is_constant=all(value.is_constant for value in values), explicit_collation=values[0].explicit_collation)
    if all(value.is_plain for value in values):
        has_other_type = any(value.sql_type is not None and not holds_text(value.sql_type) for value in values)
        kind = None if result.is_constant or has_other_type else text_type(values, default)
        return [value.node for value in values], result._replace(type=kind, is_varchar=False if first.is_unknown else first.is_varchar)
    name = _common_name(names, values)
    kind = type_named(name, values, default)
    nodes = [_assigned(value, own, name, kind) for own, value in zip(names, values, strict=True)]
    if kind is not None and name == "char" and not all(name_of(value) == name or is_null(value.node) for value in values):
        # PostgreSQL does not pad the other values.
        kind = kind._replace(length=None)
    is_varchar = next((value.is_varchar for own, value in zip(names, values, strict=True) if own in PLAIN_TEXT), None)
    is_array = any(value.is_array for value in values)
    return nodes, result._replace(type=kind and kind._replace(is_array=is_array), is_varchar=is_varchar)


def _common_name(names: Sequence[str], values: Sequence[Value]) -> str:
    known = ["text" if name in PLAIN_TEXT else name for name in names if name != UNKNOWN]
    common = known[0]
    for name in known[1:]:
        if _is_implicit(common, name) and not _is_implicit(name, common):
            common = name
    # MySQL turns a BIT into the digits of its number.
    if common == "mysql bit bytes" or not all(_is_implicit(name, common) for name in known):
        raise unsupported_among(values, _COMBINED)
    return common


def _is_implicit(source: str, target: str) -> bool:
    return source == target or ((source, target) in CASTS and CASTS[source, target].is_implicit)


def _assigned(value: Value, own: str, name: str, kind: SourceType | None) -> Expression:
    if is_null(value.node) and (own == UNKNOWN or name not in REALS):
        return value.node
    if kind is not None and own == UNKNOWN:
        return constant_of(value, kind)
    return converted(value, name)


# One value


def converted(value: Value, target: str) -> Expression:
    """Apply a cast of `CASTS`, if there is one."""
    own = name_of(value)
    if target in REALS and own != target:
        return call("SHORTEST_REAL", cast_node(value.node, ArrayType(DOUBLE) if value.is_array else DOUBLE))
    conversion = CASTS.get((own, target))
    if conversion is None or conversion.function is None:
        return value.node
    assert value.type is not None
    match conversion.function:
        case "AS_TEXT":
            return call("AS_TEXT", value.node, value.type.element)
        case "AMOUNT":
            return call("AMOUNT", value.node, value.type.length or 0)
        case "EXACT_REAL":
            return exact_real(value.node)
    return call(conversion.function, value.node)


def exact_real(node: Expression) -> Expression:
    """The double that equals a real."""
    if isinstance(node, FunctionCall) and node.name == f"{PREFIX}SHORTEST_REAL":
        node = node.arguments[0]
    return call("EXACT_REAL", node)


def constant_of(value: Value, kind: SourceType) -> Expression:
    """Read a constant as a value of this type."""
    if kind.name in REALS:
        return converted(value, kind.name)
    check_labels(value, kind)
    literal = _literal_in(value.node)
    if kind.name == "inet" and literal is not None and _PRINTED_IPV4.fullmatch(str(literal.value)):
        return converted_text(value, kind, lambda text: text.removesuffix("/32"))
    convert = behavior_of(kind).constant
    if convert is None:
        raise unsupported(value._replace(type=kind), "combined with this constant")
    return value.node if convert is unchanged else converted_text(value, kind, convert)


def converted_text(value: Value, kind: SourceType, convert: Convert) -> Expression:
    """Apply the equality key of a type. A literal stays one, so that it can still select a key of a table."""
    literal = _literal_in(value.node)
    mark_parameter(value.node, kind)
    if literal is None or value.is_array or isinstance(literal.value, UntypedParameter):
        return call("EQUALITY_KEY", as_array(value).node if value.is_array else value.node, kind)
    try:
        text = convert(str(literal.value))
    except ValueError as error:
        raise SqlError(str(error), literal.position, sqlstate=sqlstate_of(error)) from None
    # The new object shows a plan cache that the plan depends on the literal's value.
    changed = replace(literal, value=text)
    return replace(value.node, operand=changed) if isinstance(value.node, Cast) else changed


def mark_parameter(node: Expression, kind: SourceType) -> None:
    """If the node is a parameter, a driver can then pass its own objects for UUIDs and addresses."""
    while isinstance(node, Cast):
        node = node.operand
    if isinstance(node, Literal) and isinstance(node.value, UntypedParameter):
        node.value.is_uuid |= kind.name == "uuid"
        node.value.is_address |= kind.name in ("inet", "cidr")


def _literal_in(node: Expression) -> Literal | None:
    """Drivers cast their parameters."""
    inner = node.operand if isinstance(node, Cast) and own_name(node.type) == "text" else node
    return inner if isinstance(inner, Literal) and inner.type == STRING and inner.value is not None else None


def check_labels(value: Value, kind: SourceType) -> None:
    literal = _literal_in(value.node)
    if literal is not None and isinstance(literal.value, ObservedText):
        literal.value.labels, literal.value.is_label_array = kind.labels, value.is_array
    if not (kind.has_all_labels and kind.labels) or literal is None or isinstance(literal.value, UntypedParameter):
        return
    labels = [literal.value]
    if value.is_array:
        labels = []
        # The engine's own cast reports an invalid array.
        with suppress(ValueError):
            labels = text_forms.parser(ArrayType(STRING), UTC)(str(literal.value))
    for label in labels:
        if isinstance(label, str) and label not in kind.labels:
            raise UnknownLabel(f'invalid input value for enum: "{label[:100]}"', literal.position, nearest(label, kind.labels))


def explicit_cast(value: Value, target: SqlType) -> Expression:
    """Return the operand for the engine's own cast to this type."""
    if value.type is None:
        return value.node
    if value.is_array and target == STRING:
        return printed(value).node
    own, name = name_of(value), own_name(target)
    if (own, name) in CASTS:
        return converted(value, name)
    if name != "text" and not value.behavior.is_text:
        raise unsupported(value, "cast to this type")
    return as_text(value)


def as_text(value: Value) -> Expression:
    """The result of a cast to text."""
    if value.type is None or (name_of(value), "text") in CASTS:
        return converted(value, "text")
    convert = value.behavior.as_text
    if convert is None:
        raise unsupported(value, "converted to text")
    return value.node if convert is unchanged else call("AS_TEXT", value.node, value.type.element)


def text_argument(value: Value) -> Expression:
    if value.type is not None and not value.behavior.is_text:
        raise unsupported(value, "used in this expression")
    return as_text(value)


def require_printable(value: Value) -> None:
    if value.type is not None and value.type.name in UNPRINTABLE:
        raise unsupported(value, "printed")


def printed(value: Value) -> Value:
    """Unlike a cast to text, printing keeps the padding of a char and omits the netmask of a host."""
    require_printable(value)
    return value._replace(node=as_text(value)) if value.is_real else value


def require_json(value: Value) -> None:
    """Some types, such as a composite one, do not become a JSON string."""
    if value.type is None or value.type.name == "money text":
        return
    if value.type.name == "oid" or (value.behavior.equality_key is None and not value.behavior.is_text):
        raise unsupported(value, "converted to JSON")


def require_plain_text(values: Sequence[Value]) -> None:
    """For a use that may compare text for equality, but does not order it."""
    for value in with_one_collation(values):
        if not value.is_plain and name_of(value) != "uuid":
            raise unsupported(value, "used in this expression")
