"""Recognizes the expressions for which a view's plan of data format 7 can give another result than the source. The view keeps that plan."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from odradek.sql.language.database_types.operands import Value
from odradek.sql.language.database_types.operators import PLAIN_TEXT, UNKNOWN, name_of
from odradek.sql.language.syntax.expressions import Literal

# The construct of a call that depends on the order of a subquery.
SUBQUERY_ORDER: Final = "(order of a subquery)"
# The construct that sorts `jsonb` values, in a database whose text does not sort by code point.
DOCUMENT_ORDER: Final = "(order of documents)"
_UNIFYING: Final = ("CASE", "ARRAY", "UNION", "COALESCE", "IFNULL", "GREATEST", "LEAST", "LAG", "LEAD")
_SELECTING: Final = ("NULLIF", "CASE", "WHEN", "BETWEEN")


def released_fault(construct: str, values: Sequence[Value]) -> str | None:
    """Describe the fault. The arguments are those of an `Observer`."""
    if construct == SUBQUERY_ORDER:
        return "it ignores the order of a subquery"
    if construct == DOCUMENT_ORDER:
        return "it sorts the strings in jsonb values by code point, not in the collation of their database"
    names = list(map(name_of, values))
    has_text = any(name in PLAIN_TEXT for name in names)
    if "citext" in names and has_text and _misread_citext(construct, names, values):
        return f"it applies the wrong rule for case where {construct} combines a citext with text"
    if "char" in names and has_text and (construct == "NULLIF" or (construct in _UNIFYING and _first_known(names) != "char")):
        return f"it keeps the padding where {construct} combines a char with text"
    if "float4" in names and (construct in ("NULLIF", "PERCENTILE_CONT") or (construct == "IN" and _has_lone_number(values[1:]))):
        return f"it uses the wrong precision for a real in {construct}"
    if "cidr" in names and (construct in ("NULLIF", "MIN", "MAX") or (construct in _UNIFYING and "inet" in names)):
        return f"it prints the netmask of a host where {construct} converts a cidr to an inet"
    if construct == "UNION" and "uuid" in names and any(map(_has_capitals, values)):
        return "it does not normalize a UUID constant in a set operation"
    typed = [value for value in values if not value.is_plain]
    if construct in _SELECTING and UNKNOWN in names and any(value.is_array for value in typed):
        return f"it reads a quoted array as a single element in {construct}"
    if construct == "IN" and names[0] == UNKNOWN and typed:
        return "it compares a quoted operand of IN as text"
    return None


def _misread_citext(construct: str, names: Sequence[str], values: Sequence[Value]) -> bool:
    if construct == "LIKE":
        return names[0] == "citext"
    if construct in ("IN", "BETWEEN", "WHEN"):
        # One item of the type text made all comparisons case-sensitive.
        has_text_constant = any(name in PLAIN_TEXT and not value.has_columns for name, value in zip(names, values, strict=True))
        has_caseless_item = "citext" in names[1:] or (UNKNOWN in names[1:] and not (construct == "IN" and has_text_constant))
        return names[0] in ("citext", UNKNOWN) and has_caseless_item
    return construct in ("ANY", "ALL", *_UNIFYING)


def _first_known(names: Sequence[str]) -> str:
    return next(name for name in names if name != UNKNOWN)


def _has_lone_number(items: Sequence[Value]) -> bool:
    constants = [item for item in items if not item.has_columns]
    return len(items) > 1 and len(constants) == 1 and not constants[0].is_unknown


def _has_capitals(value: Value) -> bool:
    return isinstance(value.node, Literal) and str(value.node.value) != str(value.node.value).lower() and value.node.value is not None
