"""Parses and formats PostgreSQL's text representation of values. It expects the session settings in `SESSION_SETTINGS`.

Dates are days and timestamps are microseconds since 1970, because PostgreSQL has years that Python's `datetime` does not.
Every parser raises ValueError for text that it cannot represent.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from datetime import datetime, timedelta
from typing import Final

from odradek.changes.row_objects import to_datetime
from odradek.changes.row_text import DAY_US as DAY_US
from odradek.changes.row_text import civil_date, date_text, interval_parts, parse_finite_timestamp
from odradek.changes.row_text import parse_time as parse_time
from odradek.changes.row_text import time_text as time_text

SESSION_SETTINGS: Final = (
    "SET datestyle = 'ISO'",
    "SET intervalstyle = 'iso_8601'",
    "SET bytea_output = 'hex'",
    "SET extra_float_digits = 3",
)
# Debezium's average month: 365.25 / 12 days.
MONTH_US: Final = DAY_US * 1_461 // 48

_EPOCH: Final = datetime.fromisoformat("1970-01-01")
_MICROSECOND: Final = timedelta(microseconds=1)
# Python parses these several times faster.
_USUAL_TIMESTAMP: Final = re.compile(r"[1-9]\d{3}-\d\d-\d\d(?: (?:[01]\d|2[0-3]):[0-5]\d:[0-5]\d(?:\.\d{1,6})?)?", re.ASCII)
_QUOTED: Final = r'"((?:[^"\\]++|\\.)*+)"'
_ARRAY_ELEMENT: Final = re.compile(rf"{_QUOTED}|([^,]+)", re.DOTALL)
_HSTORE_PAIR: Final = re.compile(rf"{_QUOTED}=>(?:{_QUOTED}|NULL)", re.DOTALL)
_ESCAPE: Final = re.compile(r"\\(.)", re.DOTALL)


def quoted(name: str) -> str:
    """An SQL identifier."""
    return '"' + name.replace('"', '""') + '"'


def parse_timestamp(text: str) -> int:
    """Microseconds since 1970 for a date or timestamp, in PostgreSQL's format or in ISO 8601. Without an offset, it is in UTC."""
    if _USUAL_TIMESTAMP.fullmatch(text):
        return (datetime.fromisoformat(text) - _EPOCH) // _MICROSECOND
    return parse_finite_timestamp(text)


def interval_microseconds(text: str) -> int:
    """The approximate length of an interval in ISO 8601, with average months."""
    parts = interval_parts(text)
    return (parts.years * 12 + parts.months) * MONTH_US + parts.days * DAY_US + parts.time_us


def parse_bytes(text: str) -> bytes:
    """A `bytea` value."""
    return bytes.fromhex(text[2:])


def parse_array(text: str) -> list[str | None]:
    """The elements of a one-dimensional array. A lower bound other than 1 is not preserved."""
    body = text[text.index("{") + 1 : -1]
    if body.startswith("{"):
        raise ValueError("the array has several dimensions, but its column is declared with one")
    return [
        _unescaped(found[1]) if found[2] is None else None if found[2] == "NULL" else found[2] for found in _ARRAY_ELEMENT.finditer(body)
    ]


def parse_hstore(text: str) -> dict[str, str | None]:
    """An `hstore` value."""
    return {_unescaped(found[1]): None if found[2] is None else _unescaped(found[2]) for found in _HSTORE_PAIR.finditer(text)}


def hstore_text(pairs: dict[str, str | None]) -> str:
    """The input for an `hstore` column."""
    return ", ".join(f"{_escaped(key)}=>{'NULL' if value is None else _escaped(str(value))}" for key, value in pairs.items())


def timestamp_text(microseconds: float) -> str:
    """The input for a date or timestamp column, in UTC. It can be infinite."""
    try:
        return f"{to_datetime(microseconds).isoformat()}+00"
    except OverflowError:
        return _distant_timestamp_text(microseconds) if isinstance(microseconds, int) else date_text(microseconds)


def _distant_timestamp_text(microseconds: int) -> str:
    days, time_us = divmod(microseconds, DAY_US)
    year, month, day = civil_date(days)
    rest = f"{month:02}-{day:02}T{time_text(time_us)}"
    return f"{year:04}-{rest}+00" if year > 0 else f"{1 - year:04}-{rest}+00 BC"


def _unescaped(text: str) -> str:
    return _ESCAPE.sub(r"\1", text)


def _escaped(text: str) -> str:
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'


def without_placeholders(sql: str) -> str:
    """Escape a part of a statement. The driver takes any percent sign for a placeholder, even in a quoted name."""
    return sql.replace("%", "%%")


def identifier(*parts: str) -> str:
    """A qualified name for a statement that goes through the driver's parameter substitution."""
    return without_placeholders(".".join(map(quoted, parts)))


def oid_array(oids: Iterable[int]) -> str:
    """The text of a parameter that is cast to oid[]."""
    return f"{{{','.join(map(str, oids))}}}"
