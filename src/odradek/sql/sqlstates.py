"""Finds PostgreSQL's SQLSTATE for an error. Functions raise Python's exceptions with PostgreSQL's wording, so the text decides."""

from __future__ import annotations

import re
from typing import Final

from odradek.sql.errors import SqlError

DATA_EXCEPTION: Final = "22000"
# The SQLSTATE, its condition in PostgreSQL's appendix, and the texts that mean it. The first match counts.
_CONDITIONS: Final = (
    ("22012", "division by zero", r"by zero"),
    ("22007", "invalid datetime format", r"invalid input syntax for type (date|time|interval)|does not match the template|12-hour clock"),
    ("22P02", "invalid text representation", r"invalid input syntax|is not a JSON value"),
    (
        "22008",
        "datetime field overflow",
        r"(field value|timestamp|interval|date value|(year -?\d+|day) is) out of range|\w must be in \d+\.\.",
    ),
    ("22003", "numeric value out of range", r"out of range|numeric field overflow|overflow"),
    ("22001", "string data right truncation", r"value too long"),
    ("2201E", "invalid argument for logarithm", r"cannot take logarithm"),
    ("2201F", "invalid argument for power function", r"cannot take square root|sqrt.*math domain|this power is undefined"),
    ("2201G", "invalid argument for width_bucket function", r"width_bucket needs"),
    ("2201B", "invalid regular expression", r"regular expression is invalid"),
    ("22011", "substring error", r"negative substring length"),
    ("22025", "invalid escape sequence", r"escape string must be|must not end with (an )?escape"),
    ("21000", "cardinality violation", r"more than one row"),
    ("22023", "invalid parameter value", r"field position must|step size cannot|a JSON \w+ is required|cannot cast the jsonb value"),
)
_PATTERNS: Final = [(code, re.compile(pattern, re.IGNORECASE)) for code, _, pattern in _CONDITIONS]
CONDITION_NAMES: Final = {code: name for code, name, _ in _CONDITIONS}
# A message quotes the user's values and expressions, which must not decide.
_QUOTED: Final = re.compile(r"\".*\"|'[^']*'", re.DOTALL)
_TEXT_LENGTH_MAX: Final = 2_000


def sqlstate_of_text(text: str) -> str | None:
    unquoted = _QUOTED.sub("", text[-_TEXT_LENGTH_MAX:])
    return next((code for code, pattern in _PATTERNS if pattern.search(unquoted)), None)


def sqlstate_of(error: BaseException) -> str | None:
    """The innermost cause has the text of the function that failed, without the expression around it."""
    if isinstance(error, SqlError) and error.sqlstate is not None:
        return error.sqlstate
    code = sqlstate_of(error.__cause__) if error.__cause__ is not None else None
    return code or sqlstate_of_text(error.message if isinstance(error, SqlError) else str(error))
