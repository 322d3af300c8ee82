"""Derives the collation of an expression from its operands, by PostgreSQL's rules.

COLLATE overrides the collation of a column, which overrides the default of the database. Text without a source type sorts by code point.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import reduce
from typing import Final

from odradek.changes.source_types import SourceType, description_id, order_name, sorts_by_code_point, without_descriptions
from odradek.sql.errors import SqlError
from odradek.sql.language.database_types.operands import MYSQL_TEXTS, Value, unsupported
from odradek.sql.language.functions.source.letter_case import case_locale, case_rules
from odradek.sql.language.types.sql_types import STRING, ArrayType, SqlType, nested_types

# The types that are only text with a collation.
COLLATED_TEXTS: Final = ("text", "nondeterministic text", "mysql text")
_IN_C: Final = SourceType("text", collation="C")


def in_code_point_order(collation: str) -> str:
    """A PostgreSQL collation that changes case like this one."""
    return collation if sorts_by_code_point(collation) else f"C/{case_locale(collation)}"


def merged_collation(first: str, second: str) -> str:
    """The default for a query of two databases. It sorts text and changes its case only where both give the same result."""
    if not first or not second or first == second:
        return first or second
    order = (second if sorts_by_code_point(first) else first).partition("/")[0]
    if order_name(first) != order_name(second):
        order = order_name(order)
    elif description_id(first) is None:
        order = second.partition("/")[0]
    locales = dict.fromkeys(locale for collation in (first, second) for locale in case_locale(collation).split("+"))
    return f"{order}/{'+'.join(locales)}"


def default_text(default: str) -> SourceType | None:
    return None if sorts_by_code_point(default) else SourceType("text", collation=default)


def text_type(values: Sequence[Value], default: str) -> SourceType | None:
    """The type of text that is computed from these operands. Raises SqlError."""
    if explicit := explicit_collation(values):
        return SourceType("text", collation=explicit)
    collated = [value for value in values if value.type is not None and _has_own_collation(value.type, default)]
    kinds = list(dict.fromkeys(_as_text(value.type) for value in collated if value.type is not None))
    if len(kinds) <= 1:
        return kinds[0] if kinds else default_text(default)
    if len({(kind.name, without_descriptions(kind.collation)) for kind in kinds}) == 1:
        # Two sources, or a source and a table that was declared by hand, have described one collation differently.
        return max(kinds, key=lambda kind: description_id(kind.collation) is not None)
    if any(kind.name != "text" for kind in kinds):
        raise unsupported(min(collated, key=lambda value: value.is_plain), "combined with text of another collation")
    return SourceType("text", collation=reduce(merged_collation, (kind.collation for kind in kinds)))


def _has_own_collation(kind: SourceType, default: str) -> bool:
    if kind.name in ("nondeterministic text", *MYSQL_TEXTS):
        return True
    if not sorts_by_code_point(kind.collation):
        return kind.collation != default
    # A source omits such a default from the type of a column, except that of a citext.
    is_default = kind.name == "citext" and sorts_by_code_point(default) and case_rules(kind.collation) == case_rules(default)
    is_declared = "/" in kind.collation.removeprefix(default)
    return bool(kind.collation) and (is_declared or not is_default)


def _as_text(kind: SourceType) -> SourceType:
    name = "mysql text" if kind.is_mysql else kind.name if kind.name in COLLATED_TEXTS else "text"
    return SourceType(name, collation=kind.collation)


def case_collation(values: Sequence[Value], default: str) -> str:
    """The PostgreSQL collation in which a function changes the case of these operands. Empty for the engine's own."""
    if not explicit_collation(values) and any(value.type and value.type.is_mysql for value in values):
        return ""
    kind = text_type(values, default)
    return default if kind is None else kind.collation


def with_collation(name: str, values: Sequence[Value], default: str) -> SourceType | None:
    """The type of this name with the collation of these operands."""
    text = text_type(values, default)
    if name in COLLATED_TEXTS:
        return text
    if text is None:
        return SourceType(name, collation=default if name == "citext" else "")
    return SourceType(name, collation=text.collation)


def explicit_collation(values: Sequence[Value]) -> str:
    """That of a COLLATE clause among the operands, if any. Raises SqlError."""
    collations = {value.explicit_collation for value in values} - {""}
    if len(collations) > 1:
        raise SqlError("The operands have different COLLATE clauses.", values[0].node.position, "Use the same collation for all of them.")
    return collations.pop() if collations else ""


def with_collate(value: Value, collation: str) -> Value:
    """Apply COLLATE."""
    kind = value.type
    if kind is not None and kind.name in ("char", "citext"):
        kind = kind._replace(collation=collation)
    elif kind is not None and kind.name in (*COLLATED_TEXTS, *MYSQL_TEXTS):
        kind = SourceType("text", collation=collation, is_array=kind.is_array)
    return value._replace(type=kind, explicit_collation=collation)


def with_one_collation(values: Sequence[Value]) -> Sequence[Value]:
    explicit = explicit_collation(values)
    return [with_collate(value, explicit) for value in values] if explicit else values


def holds_text(sql_type: SqlType | None) -> bool:
    return sql_type is not None and STRING in nested_types(sql_type)


def fitted(kind: SourceType | None, sql_type: SqlType | None) -> SourceType | None:
    """A result has the collation of its operands only if it holds text."""
    if kind is None or kind.name not in COLLATED_TEXTS or sql_type is None:
        return kind
    return kind._replace(is_array=isinstance(sql_type, ArrayType)) if holds_text(sql_type) else None


def final_type(value: Value, default: str) -> SourceType | None:
    """The type of a value that meets no other operand, such as a sort key. Constant text then has the default collation."""
    if value.type is not None or not (value.is_constant or value.explicit_collation) or not holds_text(value.sql_type):
        return value.type
    return fitted(text_type([value], default), value.sql_type)
