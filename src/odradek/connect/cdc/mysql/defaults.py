"""Parses `information_schema.COLUMNS.COLUMN_DEFAULT` into the default of a schema. It does no I/O.

A default is part of the key bytes, so it keeps the escapes that Debezium reads in SHOW CREATE TABLE.
"""

from __future__ import annotations

import re
from datetime import date, datetime, timedelta
from decimal import Decimal
from typing import Any, Final

from odradek.connect.cdc.mysql.columns import CURRENT_TIME, INTEGER_BITS, ColumnType, zero_date

_ESCAPES: Final = {"''": "'", r"\\": "\\", r"\n": "\n", r"\r": "\r", r"\0": "\0"}
_ESCAPE: Final = re.compile("|".join(map(re.escape, _ESCAPES)))
_MARIADB_LITERAL: Final = re.compile(r"'((?:[^']|'')*)'|(-?[\d.]+(?:e-?\d+)?|b'[01]*')")


def unescaped(text: str) -> str:
    """The content of a quoted string in the catalog."""
    return _ESCAPE.sub(lambda found: _ESCAPES[found[0]], text)


def default_value(kind: ColumnType, text: str | None, extra: str, *, is_padded: bool, is_mariadb: bool) -> Any:
    """None if the column has no default, or if it is an expression other than the current time."""
    if text is None:
        return None
    if kind.name in ("datetime", "timestamp") and text.lower().startswith("current_timestamp"):
        return CURRENT_TIME
    if is_mariadb:
        if (found := _MARIADB_LITERAL.fullmatch(text)) is None:
            return None
        text = found[2] or unescaped(found[1])
    elif "DEFAULT_GENERATED" in extra:
        return None
    try:
        value = _parsed(kind, text, is_mariadb=is_mariadb)
    except ValueError, ArithmeticError:
        return zero_date(kind) if kind.name in ("date", "datetime", "timestamp") else None
    if is_padded:
        return value.ljust(kind.length_max or 0, b"\0").replace(b"\0", rb"\0")
    return value.replace("'", "''") if kind.name == "text" else value


def _parsed(kind: ColumnType, text: str, *, is_mariadb: bool) -> Any:
    match kind.name:
        case "text" | "enum" | "set":
            return text
        case "decimal":
            return Decimal(text)
        case "float" | "double":
            return float(text)
        case "bit":
            return int(text[2:-1], 2)
        case "bytes":
            return text.encode() if is_mariadb else bytes.fromhex(text[2:])
        case "date":
            return date.fromisoformat(text)
        case "datetime" | "timestamp":
            return datetime.fromisoformat(text)
        case "time":
            hours, minutes, seconds = map(float, text.lstrip("-").split(":"))
            return timedelta(hours=hours, minutes=minutes, seconds=seconds) * (-1 if text.startswith("-") else 1)
    return int(text) if kind.name in INTEGER_BITS or kind.name == "year" else None
