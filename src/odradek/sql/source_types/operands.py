"""The rules for operands with a source type: how they are compared, ordered, combined and converted to text.

The functions return an operand's own node where it needs no change, and raise SqlError where the result could differ from the source's.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from odradek.changes.source_types import GEOMETRIES, SourceType, sorts_by_code_point
from odradek.sql.dialect import COLLATIONS_SETTING
from odradek.sql.errors import SqlError
from odradek.sql.functions.source.behaviors import UNPRINTABLE, Behavior, Convert, behavior_of, unchanged
from odradek.sql.functions.source.letter_case import case_locale
from odradek.sql.functions.standard.source_values import PREFIX
from odradek.sql.syntax.expressions import Cast, ColumnRef, Expression, FunctionCall, Literal, walk
from odradek.sql.types.sql_types import DOUBLE, INTEGER, STRING, ArrayType, SqlType, unfolded

# A real whose value is the double that prints like it.
FLOAT4: Final = SourceType("float4")
_REALS: Final = ("float4", "mysql float4")
_MYSQL_TEXTS: Final = ("mysql text", "mysql enum", "mysql set")
# A value of these types that meets plain text needs no conversion. The source would reject such a query.
_LABELS: Final = ("enum", "uuid", "mysql uuid")
_COLLATION_HINT: Final = (
    f"To compare and sort text by code point, write {{name}} COLLATE \"C\", or run SET '{COLLATIONS_SETTING}' = 'false'."
)
_HINTS: Final = {
    "enum": "Order its values with CASE, or cast it to text.",
    "citext": "Use lower({name}) to ignore case, or cast it to text.",
    "char": "Cast it to text, which removes the padding.",
    "hstore text": "Cast it to jsonb.",
    "money": "Cast it to numeric.",
    "money text": "Cast it to numeric.",
    "oid": "Cast it to bigint.",
    "mysql bit bytes": "Cast it to bigint.",
    "float4": "Cast it to double precision.",
    "mysql float4": "Cast it to double precision.",
}
_OTHER_HINT: Final = "Use concat({name}) to treat it as the text in its change events."
_EVENT_HINT: Final = "Use event_value({name}) for the value in its change events, or read the table of a CREATE SOURCE."
_SHOWN: Final = {"float4": "real", "bit bytes": "bit", "hstore map": "hstore"} | {
    f"{name} text": name for name in ("bit", "money", "timetz", "hstore", *GEOMETRIES)
}


class Value(NamedTuple):
    """An adapted expression. It has no `type` if its SQL type determines its behavior."""

    node: Expression
    type: SourceType | None = None
    # Whether its value comes from constants, so that it adapts to the other operands.
    is_constant: bool = False
    # Whether it has COLLATE "C", which overrides the collations of the other operands.
    is_explicit: bool = False


def call(name: str, value: Expression, *arguments: SourceType | Expression | int) -> FunctionCall:
    def argument_node(argument: SourceType | Expression | int) -> Expression:
        if isinstance(argument, SourceType):
            return Literal(str(argument), STRING)
        return Literal(argument, INTEGER) if isinstance(argument, int) else argument

    return FunctionCall(PREFIX + name, (value, *map(argument_node, arguments)), position=value.position)


def unsupported(value: Value, use: str) -> SqlError:
    kind = value.type
    assert kind is not None
    column = next((node for node in walk(value.node) if isinstance(node, ColumnRef)), None)
    name = "value" if column is None else column.label or unfolded(column.name)
    subject = "This value" if column is None else f"The value of {name}"
    has_collation = kind.name in _MYSQL_TEXTS or not sorts_by_code_point(kind.collation)
    hint = _HINTS.get(kind.name, _EVENT_HINT if kind.name in UNPRINTABLE else _OTHER_HINT)
    if has_collation and kind.collation:
        hint = _COLLATION_HINT.replace("{name}", "{name}" if value.node is column else "(expression)")
    shown = _SHOWN.get(kind.name.removeprefix("mysql "), kind.shown)
    message = f"{subject} cannot be {use}: it has the type {shown} in its source database, whose result could differ."
    return SqlError(message, value.node.position, hint.replace("{name}", name))


def has_array(values: Sequence[Value]) -> bool:
    return any(value.type and value.type.is_array for value in values)


def has_real(values: Sequence[Value]) -> bool:
    return any(value.type and value.type.name in _REALS for value in values)


def without_collation(kind: SourceType | None) -> SourceType | None:
    if kind is None or kind.name in ("text", "nondeterministic text", "mysql text"):
        return None
    return kind if kind.collation in ("C", "POSIX") else kind._replace(collation="")


def in_code_point_order(collation: str) -> str:
    """A PostgreSQL collation that changes case like this one."""
    return collation if sorts_by_code_point(collation) else f"C/{case_locale(collation)}"


def merged_collation(first: str, second: str) -> str:
    """A collation that allows only what gives the same result in both."""
    if not first or not second or first == second:
        return first or second
    order = (second if sorts_by_code_point(first) else first).partition("/")[0]
    locales = dict.fromkeys(locale for collation in (first, second) for locale in case_locale(collation).split("+"))
    return f"{order}/{'+'.join(locales)}"


def with_code_point_order(value: Value) -> Value:
    kind = value.type
    if kind is not None and kind.name in _MYSQL_TEXTS:
        kind = None
    return value._replace(type=without_collation(kind), is_explicit=True)


# Keys


def _behavior(value: Value) -> Behavior:
    assert value.type is not None
    return behavior_of(value.type.element)


def group_key(value: Value) -> Expression:
    if value.type is None or _behavior(value).is_canonical:
        return value.node
    if _behavior(value).equality_key is None:
        raise unsupported(value, "grouped")
    return call("EQUALITY_KEY", value.node, value.type.element)


def sort_key(value: Value) -> Expression:
    if value.type is None or _behavior(value).sort_key is unchanged:
        return value.node
    if _behavior(value).sort_key is None:
        raise unsupported(value, "sorted")
    return call("SORT_KEY", value.node, value.type.element)


def require_text_order(value: Value) -> None:
    if sort_key(value) is not value.node:
        raise unsupported(value, "sorted by this function")


def representative(value: Value) -> Expression:
    """An aggregate that returns one of the equal values of a group."""
    if has_array([value]):
        raise unsupported(value, "grouped")
    return call("UNRANKED", FunctionCall("MIN", (call("RANKED", value.node, SourceType("text")),), position=value.node.position))


def extreme(values: Sequence[Value], with_arguments: Callable[[Sequence[Expression]], Expression]) -> Value:
    """Adapt MIN, MAX, GREATEST or LEAST."""
    values = _with_one_collation(values)
    nodes, kind = unified([value._replace(type=_compared_type(value.type)) for value in values])
    if kind is None or sort_key(Value(nodes[0], kind)) is nodes[0]:
        return Value(with_arguments(nodes), kind)
    if kind.is_array:
        raise unsupported(Value(nodes[0], kind), "sorted")
    return Value(call("UNRANKED", with_arguments([call("RANKED", node, kind) for node in nodes])), kind)


# Comparisons


def _compared_type(kind: SourceType | None) -> SourceType | None:
    """MySQL compares an enum or a set as text."""
    return kind._replace(name="mysql text", labels=()) if kind is not None and kind.name in _MYSQL_TEXTS else kind


def _with_one_collation(values: Sequence[Value]) -> Sequence[Value]:
    return list(map(with_code_point_order, values)) if any(value.is_explicit for value in values) else values


def _shared_type(values: Sequence[Value], use: str) -> SourceType | None:
    """The type of the values that have one. Only a constant adapts to it, and plain text where that cannot change a result."""
    typed = [value for value in values if value.type is not None]
    kinds = list(dict.fromkeys(value.type for value in typed if value.type is not None))
    if not kinds:
        return None
    kind = kinds[0]
    for other in kinds[1:]:
        if (merged := _merged(kind, other)) is None:
            raise unsupported(typed[0]._replace(type=other if kind.name == "text" else kind), use)
        kind = merged
    if kind.name not in ("text", *_LABELS) and any(value.type is None and not value.is_constant for value in values):
        raise unsupported(typed[0], use)
    return kind


def _merged(first: SourceType, second: SourceType) -> SourceType | None:
    names = {first.name, second.name}
    if first.name == second.name == "text":
        return first._replace(collation=merged_collation(first.collation, second.collation))
    if first.name == "text" and second.name in _LABELS:
        return first
    if second.name == "text" and first.name in _LABELS:
        return second
    if names <= {"inet", "cidr"}:
        return first._replace(name="inet")
    if first._replace(length=None, labels=()) != second._replace(length=None, labels=()):
        return None
    if first.name == "money text":
        return first if first == second else None
    # The tables may have been declared before and after an enum gained a label.
    return first._replace(length=None, labels=())


def compared(values: Sequence[Value], *, is_ordering: bool, is_list: bool = False) -> list[Expression]:
    """Return operands whose plain comparison gives the source's result."""
    if has_real(values):
        return _compared_reals(values, ArrayType(DOUBLE) if has_array(values) else DOUBLE, is_list=is_list)
    values = [value._replace(type=_compared_type(value.type)) for value in _with_one_collation(values)]
    if any(value.type and value.type.name == "citext" for value in values) and any(map(_is_typed_text, values)):
        # PostgreSQL then uses the operator of text.
        values = [as_text(value) for value in values]
    is_array = has_array(values)
    elements = [value._replace(type=value.type and value.type.element) for value in values]
    kind = _shared_type(elements, "compared in this way")
    if kind is None:
        return [value.node for value in values]
    if is_array and kind.name != "text":
        values = [value if value.type else as_array(value) for value in values]
    return _keys(values, kind, is_ordering=is_ordering)


def compared_with_array(operand: Value, array: Value, *, is_ordering: bool) -> list[Expression]:
    if has_real([operand, array]):
        return _compared_reals([operand, array], DOUBLE if array.type else ArrayType(DOUBLE), is_list=False)
    operand, array = (value._replace(type=_compared_type(value.type)) for value in _with_one_collation([operand, array]))
    kind = _shared_type([operand, array._replace(type=array.type and array.type.element)], "compared in this way")
    if kind is None:
        return [operand.node, array.node]
    return _keys([operand, array if array.type or kind.name == "text" else as_array(array)], kind, is_ordering=is_ordering)


def _is_typed_text(value: Value) -> bool:
    if value.type is not None:
        return value.type.name == "text"
    return not isinstance(value.node, Literal) and not value.is_explicit


def as_array(value: Value) -> Value:
    """A quoted array would match the overload for text."""
    if not isinstance(value.node, Literal):
        return value
    return value._replace(node=Cast(value.node, ArrayType(STRING), position=value.node.position))


def _keys(values: Sequence[Value], kind: SourceType, *, is_ordering: bool) -> list[Expression]:
    behavior = behavior_of(kind)
    typed = next(value for value in values if value.type is not None)
    if kind.name.startswith("money") and any(value.type is None and not is_null(value.node) for value in values):
        # The source reads a constant by its monetary locale.
        raise unsupported(typed, "compared with a constant")
    if is_ordering and behavior.sort_key is None:
        raise unsupported(typed._replace(type=kind), "sorted")
    if is_ordering and behavior.sort_key is not unchanged:
        return [value.node if is_null(value.node) else call("SORT_KEY", value.node, kind) for value in values]
    nodes = []
    for value in values:
        # Such a value is its own key.
        is_stored = behavior.is_canonical and (value.type is not None or not value.is_constant)
        if is_stored or is_null(value.node) or behavior.equality_key is unchanged:
            nodes.append(value.node)
        elif behavior.equality_key is None:
            raise unsupported(typed._replace(type=kind), "compared in this way")
        else:
            nodes.append(_converted_literal(value.node, behavior.equality_key) or call("EQUALITY_KEY", value.node, kind))
    return nodes


def _compared_reals(values: Sequence[Value], constant_type: SqlType, *, is_list: bool) -> list[Expression]:
    """PostgreSQL reads a quoted constant, and the constants of an IN list, as reals. It widens a real for any other number."""
    is_mysql = any(value.type and value.type.is_mysql for value in values)
    nodes = []
    for value in values:
        node = value.node
        is_quoted = isinstance(node, Literal) and node.type == STRING
        if value.type is not None:
            node = call("EXACT_REAL", node)
        elif value.is_constant and (is_quoted or is_list) and not is_mysql:
            node = call("EXACT_REAL", Cast(node, constant_type, position=node.position))
        nodes.append(node)
    return nodes


def matched(values: Sequence[Value], *, escape: str | None) -> list[Expression]:
    """Return the text and the pattern of LIKE."""
    subject, pattern = (value._replace(type=_compared_type(value.type)) for value in _with_one_collation(values))
    if subject.type is not None and subject.type.name == "citext" and _is_typed_text(pattern):
        subject = as_text(subject)
    if pattern.type is not None and pattern.type.name == "char":
        pattern = as_text(pattern)
    folding = [value for value in (subject, pattern) if value.type is not None and _behavior(value).like_key is not unchanged]
    if not folding:
        return [subject.node, pattern.node]
    kind = _shared_type([subject, pattern], "matched in this way")
    if kind is None or behavior_of(kind).like_key is None or (escape or "").isalpha():
        raise unsupported(folding[0], "matched with a pattern")
    return [call("LIKE_KEY", value.node, kind) for value in (subject, pattern)]


def null_if(values: Sequence[Value], with_arguments: Callable[[Sequence[Expression]], Expression]) -> Value:
    first, second = values
    left, right = compared(values, is_ordering=False)
    if left is first.node:
        return Value(with_arguments([left, right]), first.type)
    if has_real(values):
        return Value(with_arguments([left, right]))
    if first.type is None or first.type.is_array:
        raise unsupported(first if first.type else second, "used in NULLIF")
    return Value(call("NULL_IF", first.node, second.node, first.type), first.type)


# Results


def unified(values: Sequence[Value], *, keeps_constants: bool = False) -> tuple[list[Expression], SourceType | None]:
    """Return the alternatives of a result such as that of CASE, and its type."""
    nodes = [value.node for value in values]
    present = [value for value in values if not is_null(value.node)]
    if has_real(present):
        return _unified_reals(values)
    # MySQL turns an enum or a set into text here, even if all alternatives have that type.
    present = [value._replace(type=_compared_type(value.type)) for value in present]
    if len({value.type for value in present}) > 1:
        present = list(_with_one_collation(present))
    kind = _shared_type(present, "combined with a value of another type")
    if kind is not None and kind.name == "mysql bit bytes":
        # MySQL turns it into the digits of its number.
        raise unsupported(next(value for value in present if value.type), "used in this expression")
    if kind is None or all(value.type is not None for value in present):
        return nodes, kind
    convert = behavior_of(kind.element).constant
    if kind.name == "char":
        # PostgreSQL does not pad the constant.
        return nodes, kind._replace(length=None)
    if convert is unchanged or keeps_constants:
        return nodes, kind
    for index, value in enumerate(values):
        if value.type is None and value.is_constant and not is_null(value.node):
            converted = None if convert is None or kind.is_array else _converted_literal(value.node, convert)
            if converted is None and kind.name not in _LABELS:
                raise unsupported(next(other for other in present if other.type), "combined with this constant")
            nodes[index] = converted or value.node
    return nodes, kind


def _unified_reals(values: Sequence[Value]) -> tuple[list[Expression], SourceType | None]:
    """A real prevails over an integer and a numeric, but not over a double."""
    real = next(value for value in values if value.type is not None)
    assert real.type is not None
    nodes = []
    for value in values:
        if value.type == real.type or is_null(value.node):
            nodes.append(value.node)
        elif isinstance(value.node, Literal) and not real.type.is_array:
            nodes.append(call("PRINTED_REAL", Cast(value.node, DOUBLE, position=value.node.position)))
        else:
            raise unsupported(real, "combined with a value of another type")
    return nodes, real.type


def is_null(node: Expression) -> bool:
    inner = node.operand if isinstance(node, Cast) else node
    return isinstance(inner, Literal) and inner.value is None


def _converted_literal(node: Expression, convert: Convert) -> Expression | None:
    """A literal can still select a key of a table. Drivers cast their parameters."""
    if isinstance(node, Cast) and node.type == STRING and (operand := _converted_literal(node.operand, convert)):
        return replace(node, operand=operand)
    if not isinstance(node, Literal) or not isinstance(node.value, str) or node.type != STRING:
        return None
    try:
        return replace(node, value=convert(node.value))
    except ValueError as error:
        raise SqlError(str(error), node.position) from None


# Text


def _text_type(kind: SourceType) -> SourceType | None:
    if kind.name in _MYSQL_TEXTS or kind.name == "nondeterministic text":
        return _compared_type(kind)
    return SourceType("text", collation=kind.collation, is_array=kind.is_array) if kind.collation else None


def as_text(value: Value) -> Value:
    """The result of a cast to text."""
    if value.type is None:
        return value
    convert = _behavior(value).as_text
    if convert is None:
        raise unsupported(value, "converted to text")
    node = value.node if convert is unchanged else call("AS_TEXT", value.node, value.type.element)
    return value._replace(node=node, type=_text_type(value.type))


def as_text_argument(value: Value) -> Value:
    if value.type is not None and not _behavior(value).is_text:
        raise unsupported(value, "used in this expression")
    return as_text(value)


def require_printable(value: Value) -> None:
    if value.type is not None and value.type.name in UNPRINTABLE:
        raise unsupported(value, "printed")


def printed(value: Value) -> Value:
    require_printable(value)
    return value._replace(type=value.type and _text_type(value.type.element))


def as_json(value: Value) -> Value:
    """Some types, such as a composite one, do not become a JSON string."""
    if value.type is None or value.type.name == "money text":
        return value._replace(type=None)
    if value.type.name == "oid" or (_behavior(value).equality_key is None and not _behavior(value).is_text):
        raise unsupported(value, "converted to JSON")
    return value._replace(type=None)


def require_plain_text(values: Sequence[Value]) -> None:
    """For a use that may compare text for equality, but does not order it."""
    for value in _with_one_collation(values):
        if value.type is not None and value.type.name not in ("text", "uuid"):
            raise unsupported(value, "used in this expression")


def text_result(values: Sequence[Value]) -> SourceType | None:
    """The type of text that a function computes from these values. It has their collation."""
    texts = [value._replace(type=value.type and _text_type(value.type.element)) for value in _with_one_collation(values)]
    return _shared_type([text for text in texts if text.type is not None], "combined with text of another collation")
