"""Compares strings, numbers, enums and constants, and the limits and annotations of any schema."""

from __future__ import annotations

import re
from collections.abc import Iterator
from decimal import Context, Decimal, InvalidOperation

from odradek.schema.json_schema.finding import Found
from odradek.schema.json_schema.json_text import JsonValue, Sameness
from odradek.schema.json_schema.keywords import Draft
from odradek.schema.json_schema.node import Kind, Node, shortened, shown
from odradek.schema.json_schema.subschema import Subschema

# Enough precision for realistic numbers. A larger quotient counts as not a multiple.
_DIVISION = Context(prec=400)


def in_capitals(keyword: str) -> str:
    """Converts `maxLength` to `MAX_LENGTH`, as in the names of differences."""
    return re.sub("([A-Z])", r"_\1", keyword).upper()


def annotation_changes(old: Subschema, new: Subschema) -> Iterator[Found]:
    if _identifier(old) != _identifier(new):
        yield Found("ID_CHANGED")
    for keyword in ("title", "description", "default"):
        if old.keywords.get(keyword) != new.keywords.get(keyword):
            yield Found(f"{keyword.upper()}_CHANGED", (), shown(old, keyword), shown(new, keyword))


def _identifier(schema: Subschema) -> str | None:
    return schema.text("id" if schema.draft == Draft.DRAFT_4 else "$id")


def string_changes(old: Node, new: Node) -> Iterator[Found]:
    yield from limit_changes(old.schema, new.schema, "maxLength", "minLength")
    before, after = old.schema.text("pattern"), new.schema.text("pattern")
    if before != after:
        change = "ADDED" if before is None else "REMOVED" if after is None else "CHANGED"
        yield Found(f"PATTERN_{change}", ("pattern",), shown(old.schema, "pattern"), shown(new.schema, "pattern"))


def number_changes(old: Node, new: Node) -> Iterator[Found]:
    if old.is_integer != new.is_integer:
        yield Found("TYPE_EXTENDED" if old.is_integer else "TYPE_NARROWED", (), str(old), str(new))
    yield from limit_changes(old.schema, new.schema, "maximum", "minimum")
    yield from limit_changes(old.schema, new.schema, "exclusiveMaximum", "exclusiveMinimum")
    before, after = old.schema.number("multipleOf"), new.schema.number("multipleOf")
    if before != after:
        yield Found(f"MULTIPLE_OF_{_multiple_change(before, after)}", ("multipleOf",), _text(before), _text(after))


def _multiple_change(before: Decimal | None, after: Decimal | None) -> str:
    if before is None:
        return "ADDED"
    if after is None:
        return "REMOVED"
    return "REDUCED" if _is_multiple(before, after) else "EXPANDED" if _is_multiple(after, before) else "CHANGED"


def _is_multiple(number: Decimal, divisor: Decimal) -> bool:
    try:
        return _DIVISION.remainder(number, divisor) == 0
    except InvalidOperation, ZeroDivisionError:
        return False


def limit_changes(old: Subschema, new: Subschema, upper: str, lower: str) -> Iterator[Found]:
    for keyword in (upper, lower):
        before, after = _limit(old, keyword), _limit(new, keyword)
        if before == after:
            continue
        if before is None:
            change = "ADDED"
        elif after is None:
            change = "REMOVED"
        else:
            change = "INCREASED" if after > before else "DECREASED"
        yield Found(f"{in_capitals(keyword)}_{change}", (keyword,), _text(before), _text(after))


def _limit(schema: Subschema, keyword: str) -> Decimal | None:
    """In draft 4, `exclusiveMinimum` is a boolean, and the limit is in `minimum`."""
    if schema.keywords.get(keyword) is True:
        return schema.number(keyword.removeprefix("exclusive").lower())
    return schema.number(keyword)


def _text(number: Decimal | None) -> str:
    return "none" if number is None else shortened(str(number))


def value_changes(old: Node, new: Node, same: Sameness) -> Iterator[Found]:
    """Compares `enum` or `const` values."""
    keyword = old.kind.value
    before = {same.number_of(value) for value in _values(old)}
    after = {same.number_of(value) for value in _values(new)}
    if before != after:
        change = "EXTENDED" if before < after else "NARROWED" if after < before else "CHANGED"
        yield Found(f"ENUM_ARRAY_{change}", (keyword,), str(old), str(new))


def _values(node: Node) -> list[JsonValue]:
    value = node.schema.keywords[node.kind.value]
    return value if node.kind is Kind.ENUM and isinstance(value, list) else [value]
