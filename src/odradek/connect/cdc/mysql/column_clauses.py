"""Parses the clauses of an ALTER TABLE that add or redefine a column. It does no I/O.

The catalog cannot tell which value older rows got, because migration tools drop the default immediately.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from datetime import date, datetime
from decimal import Decimal
from typing import Any, Final, NamedTuple

from odradek.connect.cdc.common.declarations import Declaration
from odradek.connect.cdc.mysql.columns import INTEGER_BITS
from odradek.connect.cdc.mysql.statements import unquoted

_ALIASES: Final = {"integer": "int", "bool": "tinyint", "boolean": "tinyint", "numeric": "decimal"}
_TEXT_TYPES: Final = ("varchar", "char", "tinytext", "text", "mediumtext", "longtext")
_TYPES: Final = frozenset({*INTEGER_BITS, *_TEXT_TYPES, "decimal", "double", "enum", "date", "datetime"})
_NOT_COLUMNS: Final = frozenset({"index", "key", "unique", "fulltext", "spatial", "constraint", "partition"})
_NUMBER_WORDS: Final = {"true": "1", "false": "0", "b'1'": "1", "b'0'": "0"}
_NUMBER: Final = re.compile(r"-?[0-9]+(\.[0-9]+)?")
_DATETIME: Final = re.compile(r"\d{4}-\d\d-\d\d( \d\d:\d\d:\d\d)?")
_DISPLAY_WIDTH: Final = re.compile(r"^(\w*int)\(\d+\)|^(datetime)\(0\)")


class ColumnClause(NamedTuple):
    """`name` is in lower case. `is_plain` means that the rest is understood, and that older rows of a new column have `value`."""

    name: str
    is_added: bool
    type: str
    is_required: bool = False
    is_plain: bool = False
    value: Any = None

    def declares(self, current: Declaration) -> bool:
        """False if the column was redefined again, which may have changed values."""
        has_same_type = _DISPLAY_WIDTH.sub(r"\1\2", self.type) == _DISPLAY_WIDTH.sub(r"\1\2", current.type)
        return has_same_type and self.is_required == current.is_required


def column_clause(tokens: Sequence[str]) -> ColumnClause | None:
    """None for any other clause, and for an unusual type."""
    match [token for token in tokens if token != "column"]:
        case ["add" | "modify" as verb, name, type_name, *rest] if name not in _NOT_COLUMNS:
            pass
        case ["change" as verb, name, new_name, type_name, *rest] if unquoted(name) == unquoted(new_name):
            pass
        case _:
            return None
    type_name = _ALIASES.get(type_name, type_name)
    if type_name not in _TYPES:
        return None
    end = rest.index(")") + 1 if rest[:1] == ["("] else 0
    arguments, attributes = rest[1:end:2], rest[end:]
    declared = type_name + "".join(rest[:end]) + " unsigned" * ("unsigned" in attributes)
    clause = ColumnClause(unquoted(name), verb == "add", declared, "not" in attributes)
    try:
        default = _default(attributes, is_added=clause.is_added)
        if not clause.is_added or (default in (None, "null") and not clause.is_required):
            return clause._replace(is_plain=True)
        return clause._replace(is_plain=True, value=_value(type_name, arguments, default))
    except ValueError, ArithmeticError:
        return clause


def _default(attributes: Sequence[str], *, is_added: bool) -> str | None:
    """Raises ValueError for an attribute that may compute or convert values."""
    default = None
    while attributes:
        match attributes:
            case ["default", literal, *rest]:
                default = literal
            case ["not" | "null" | "unsigned" | "precision" | "first", *rest] | ["comment" | "after", _, *rest]:
                pass
            case ["collate", _, *rest] | ["character", "set", _, *rest] if is_added:
                pass
            case _:
                raise ValueError("an attribute is not understood")
        attributes = rest
    return default


def _value(type_name: str, arguments: Sequence[str], literal: str | None) -> Any:
    """As the binlog would have it. Raises ValueError unless the server certainly stores the literal unchanged."""
    if literal is None:
        literal = "''" if type_name in _TEXT_TYPES else "0"
    is_string = literal.startswith("'")
    text = literal[1:-1].replace("''", "'") if is_string else _NUMBER_WORDS.get(literal, literal)
    if type_name in _TEXT_TYPES or (type_name == "enum" and literal in arguments):
        # Other characters depend on the client's character set.
        if is_string and text.isascii() and not text.endswith(" "):
            return text
    elif _NUMBER.fullmatch(text):
        if type_name in INTEGER_BITS:
            return int(text)
        if type_name == "double" and not arguments:
            return float(text)
        if type_name == "decimal" and len(arguments) == 2 and len(text.partition(".")[2]) <= int(arguments[1]):
            return Decimal(f"{Decimal(text):.{arguments[1]}f}")
    elif _DATETIME.fullmatch(text):
        if type_name == "date":
            return date.fromisoformat(text)
        if type_name == "datetime":
            return datetime.fromisoformat(text)
    raise ValueError("the default is not a plain literal")
