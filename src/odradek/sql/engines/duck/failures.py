"""Classifies the errors that come from DuckDB, which reports only their text."""

from __future__ import annotations

import re
from typing import Final

from odradek.sql import sqlstates
from odradek.sql.errors import SqlError

# DuckDB's own wording. The first match counts.
_SQLSTATES: Final = {
    "by zero": sqlstates.DIVISION_BY_ZERO,
    r"Invalid RANGE \w+ value": sqlstates.INVALID_FRAME_SIZE,
    "(field value|timestamp|interval|date value) out of range": sqlstates.DATETIME_OVERFLOW,
    "out of range|overflow|INT128 with value": sqlstates.OUT_OF_RANGE,
    "cannot take logarithm": sqlstates.INVALID_LOGARITHM,
    "cannot take square root": sqlstates.INVALID_POWER,
    "escape string must be|must not end with escape": sqlstates.INVALID_ESCAPE,
    "more than one row": sqlstates.CARDINALITY_VIOLATION,
    "ntile must be greater": sqlstates.INVALID_NTILE,
    "(is|are) not supported": sqlstates.NOT_SUPPORTED,
}
# A message quotes the user's values, which must not decide.
_QUOTED: Final = re.compile(r"\".*\"|'[^']*'", re.DOTALL)
_OUT_OF_MEMORY: Final = ("Out of Memory", "bad_alloc", "Allocation failure", "malloc of size")
_TEXT_LENGTH_MAX: Final = 2_000


class JobFailed(SqlError):
    """DuckDB reported an error, or its process ended."""


class OutOfMemory(JobFailed):
    """The job needs more memory and disk space than it may use."""


def raising(message: str, sqlstate: str) -> str:
    """DuckDB's SQL for a call that fails. The message must not contain a quote."""
    return f"error('{sqlstates.tagged(message, sqlstate)}')"


def failure_of(reported: str) -> JobFailed:
    if any(words in reported for words in _OUT_OF_MEMORY):
        return OutOfMemory(reported)
    message, sqlstate = sqlstates.untagged(reported)
    unquoted = _QUOTED.sub("", message[:_TEXT_LENGTH_MAX].partition("\n")[0])
    matches = (code for pattern, code in _SQLSTATES.items() if re.search(pattern, unquoted, re.IGNORECASE))
    return JobFailed(message, sqlstate=sqlstate or next(matches, None))
