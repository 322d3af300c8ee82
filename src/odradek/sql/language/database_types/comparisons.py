"""Lowers comparisons, sorts, groups and patterns to those of plain values. `default` is the default collation of the database.

The functions return an operand's own node where it needs no change, and raise SqlError where the result could differ from the source's.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from odradek.changes.source_types import SourceType, sorts_by_code_point
from odradek.sql.language.database_types import casts
from odradek.sql.language.database_types.collations import final_type, holds_text, text_type, with_one_collation
from odradek.sql.language.database_types.operands import REALS, Value, as_array, call, cast_node, is_null, unsupported, unsupported_among
from odradek.sql.language.database_types.operators import COMPARISONS, NUMBERS, PATTERNS, UNKNOWN, name_of
from odradek.sql.language.functions.source.behaviors import behavior_of, unchanged
from odradek.sql.language.functions.source.letter_case import case_locale, case_rules
from odradek.sql.language.syntax.expressions import Comparison, Expression, FunctionCall, Literal
from odradek.sql.language.syntax.queries import AnalyticCall
from odradek.sql.language.types.sql_types import INTEGER, JSONB, STRING, ArrayType

_COMPARED: Final = "compared in this way"
# Any total order serves to pick one spelling from a group.
_SPELLING: Final = SourceType("text")
# These have no source type, but their order depends on the database.
DOCUMENTS: Final = (JSONB, ArrayType(JSONB))


# Keys of one value


def key_type(kind: SourceType, default: str) -> SourceType:
    """A citext sorts in its collation, but always folds its case in that of the database."""
    element = kind.element
    if kind.name != "citext" or case_rules(kind.collation) == case_rules(default):
        return element
    return element._replace(collation=f"{kind.collation.partition('/')[0]}/{case_locale(default)}")


def group_key(value: Value, default: str) -> Expression:
    if value.type is None or value.behavior.is_canonical:
        return value.node
    if value.behavior.equality_key is None:
        raise unsupported(value, "grouped")
    return call("EQUALITY_KEY", value.node, key_type(value.type, default))


def sorted_type(value: Value, default: str) -> SourceType | None:
    """The type by whose keys a value sorts, or None if it is its own key."""
    kind = final_type(value, default) or _document_type(value, default)
    if kind is None or is_null(value.node):
        return None
    key = behavior_of(key_type(kind, default)).sort_key
    if key is None:
        raise unsupported(value._replace(type=kind), "sorted")
    return None if key is unchanged else key_type(kind, default)


def _document_type(value: Value, default: str) -> SourceType | None:
    """The strings in a jsonb value always sort in the default collation of the database."""
    if value.type is not None or value.sql_type not in DOCUMENTS or sorts_by_code_point(default):
        return None
    return SourceType("jsonb", collation=default)


def _document_key(value: Value, kind: SourceType) -> Expression:
    """The value can also be a quoted literal."""
    document, text = (ArrayType(JSONB), ArrayType(STRING)) if value.is_array else (JSONB, STRING)
    return call("SORT_KEY", cast_node(cast_node(value.node, document), text), kind)


def sort_key(value: Value, default: str) -> Expression:
    kind = sorted_type(value, default)
    if kind is None:
        return value.node
    return _document_key(value, kind) if kind.name == "jsonb" else call("SORT_KEY", value.node, kind)


def ranked(value: Value, default: str) -> Expression | None:
    """Text that sorts like the value, and from which `SOURCE_UNRANKED` restores it. None if the value is its own key."""
    kind = sorted_type(value, default)
    if kind is not None and (value.is_array or kind.name == "jsonb"):
        raise unsupported(value._replace(type=kind), "sorted")
    return None if kind is None else call("RANKED", value.node, kind)


def any_spelling(value: Value) -> AnalyticCall:
    """An aggregate whose ranked result is one of the equal values of a group."""
    if value.is_array:
        raise unsupported(value, "grouped")
    return AnalyticCall("MIN", (call("RANKED", value.node, _SPELLING),), position=value.node.position)


def condition(value: Value) -> Expression:
    """MySQL reads a BIT as a number, which is true unless it is zero."""
    if value.type is None or value.type.name != "mysql bit bytes":
        return value.node
    return Comparison("<>", call("BIT_NUMBER", value.node), Literal(0, INTEGER), position=value.node.position)


# Two values


def compared_name(left: Value, right: Value) -> str:
    """The type in which two operands are compared. At least one of them must not be plain."""
    first, second = casts.names_among([left, right])
    name = COMPARISONS.get((first, second)) or COMPARISONS.get((second, first))
    if name is None and first != second and UNKNOWN not in (first, second):
        raise unsupported_among([left, right], _COMPARED)
    return name or (second if first == UNKNOWN else first)


def compared(left: Value, right: Value, default: str, *, is_ordering: bool) -> tuple[Expression, Expression]:
    """Return operands whose plain comparison gives the source's result. An array stands for each of its elements."""
    left, right = values = with_one_collation([left, right])
    if is_ordering and all(value.is_unknown or value.sql_type in DOCUMENTS for value in values):
        kind = _document_type(left, default) or _document_type(right, default)
        if kind is not None:
            return _document_key(left, kind), _document_key(right, kind)
    if left.is_plain and right.is_plain:
        kind = _ordering_collation(values, default) if is_ordering else None
        return (left.node, right.node) if kind is None else _keys(left, right, kind, is_ordering=True)
    name = compared_name(left, right)
    if name in NUMBERS:
        return _number(left, name), _number(right, name)
    if name in REALS:
        return _real(left, name), _real(right, name)
    kind = casts.type_named(name, values, default)
    if name == "text":
        left, right = _as_text(left, right, kind), _as_text(right, left, kind)
    if kind is None:
        return left.node, right.node
    return _keys(left, right, key_type(kind, default), is_ordering=is_ordering)


def _as_text(value: Value, other: Value, kind: SourceType | None) -> Value:
    node = call("UNPADDED", value.node) if _is_ambiguous(value, other) else casts.as_text(value)
    return value._replace(node=node, type=kind and kind._replace(is_array=value.is_array))


def _is_ambiguous(value: Value, other: Value) -> bool:
    return (name_of(value), name_of(other)) == ("text or varchar", "char")


def _ordering_collation(values: Sequence[Value], default: str) -> SourceType | None:
    """A quoted literal beside a number or a time is not text. A column that is not from a source sorts by code point."""
    if not all(value.is_unknown or holds_text(value.sql_type) for value in values):
        return None
    if not any(value.type for value in values) and not all(value.is_constant for value in values):
        return None
    return text_type(values, default)


def _number(value: Value, name: str) -> Expression:
    if name_of(value) == "boolean":
        return cast_node(value.node, INTEGER)
    return casts.converted(value, name)


def _real(value: Value, name: str) -> Expression:
    return value.node if is_null(value.node) else casts.exact_real(casts.converted(value, name))


def _keys(left: Value, right: Value, kind: SourceType, *, is_ordering: bool) -> tuple[Expression, Expression]:
    behavior = behavior_of(kind)
    shown = (right if left.type is None else left)._replace(type=kind)
    if is_ordering and behavior.sort_key is None:
        raise unsupported(shown, "sorted")

    def key(value: Value) -> Expression:
        if is_null(value.node):
            return value.node
        if value.type is None and kind.name.startswith("money"):
            # The source reads a constant by its monetary locale.
            raise unsupported(shown, "compared with a constant")
        casts.check_labels(value, kind)
        if is_ordering and behavior.sort_key is not unchanged:
            return call("SORT_KEY", as_array(value).node if value.is_array else value.node, kind)
        if behavior.equality_key is unchanged or (behavior.is_canonical and _is_stored(value, kind)):
            return value.node
        if behavior.equality_key is None:
            raise unsupported(shown, _COMPARED)
        return casts.converted_text(value, kind, behavior.equality_key)

    return key(left), key(right)


def _is_stored(value: Value, kind: SourceType) -> bool:
    """Whether a value has the form in which the source stores this type."""
    if kind.name == "char":
        return name_of(value) == "char"
    return not (value.is_plain and value.is_constant)


def matched(subject: Value, pattern: Value, default: str) -> tuple[Value, Value, SourceType | None]:
    """Return the operands of LIKE or a regular expression, and the type by which they ignore case, if they do."""
    subject, pattern = values = with_one_collation([subject, pattern])
    if subject.is_plain and pattern.is_plain:
        return subject, pattern, None
    first, second = casts.names_among(values)
    name = PATTERNS.get((first, second))
    if name is None:
        raise unsupported_among(values, "matched with a pattern")
    # The padding of the subject counts.
    pattern = pattern._replace(node=casts.converted(pattern, "text"))
    kind = None if name == "text" else casts.type_named(name, values, default)
    if kind is not None and behavior_of(kind).like_key is None:
        raise unsupported_among(values, "matched with a pattern")
    return subject, pattern, None if kind is None or behavior_of(kind).like_key is unchanged else kind


def null_if(first: Value, second: Value, default: str) -> Value:
    """As in PostgreSQL, the result has the type to which the comparison converts the first argument."""
    left, right = compared(first, second, default, is_ordering=False)
    first, second = values = with_one_collation([first, second])
    plain = FunctionCall("NULLIF", (left, right), position=first.node.position)
    if first.is_plain and second.is_plain:
        return Value(plain, text_type(values, default), is_varchar=False)
    name = compared_name(first, second)
    if _is_ambiguous(first, second) or _is_ambiguous(second, first):
        raise unsupported_among(values, "used in NULLIF")
    if name in (*NUMBERS, *REALS):
        kind = first.type if name in NUMBERS else casts.type_named(name, values, default)
        if kind is not None and kind.name in REALS:
            return Value(call("SHORTEST_REAL", plain), kind)
        return Value(plain, first.type if left is first.node else None)
    kind = casts.type_named(name, values, default)
    if name == "text":
        return Value(plain, kind, is_varchar=False)
    assert kind is not None
    is_constant = casts.names_among(values)[0] == UNKNOWN
    result = casts.constant_of(first, kind) if is_constant else casts.converted(first, name)
    result_type = kind._replace(is_array=first.is_array)
    if name == "char":
        result_type = result_type._replace(length=first.type.length if first.type else None)
    if result == left:
        return Value(plain, result_type)
    if first.is_array:
        raise unsupported_among(values, "used in NULLIF")
    return Value(call("NULL_IF", result, second.node, key_type(kind, default)), result_type)
