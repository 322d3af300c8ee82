"""PostgreSQL's SQLSTATEs. An error carries its own, from the place that raises it, so its wording can change."""

from __future__ import annotations

import decimal
import re
from typing import Final

NOT_SUPPORTED: Final = "0A000"
CARDINALITY_VIOLATION: Final = "21000"

DATA_EXCEPTION: Final = "22000"
STRING_TRUNCATION: Final = "22001"
OUT_OF_RANGE: Final = "22003"
NULL_NOT_ALLOWED: Final = "22004"
INVALID_DATETIME: Final = "22007"
DATETIME_OVERFLOW: Final = "22008"
SUBSTRING_ERROR: Final = "22011"
DIVISION_BY_ZERO: Final = "22012"
INVALID_FRAME_SIZE: Final = "22013"
INVALID_NTILE: Final = "22014"
INTERVAL_OVERFLOW: Final = "22015"
INVALID_NTH_VALUE: Final = "22016"
INVALID_REGULAR_EXPRESSION: Final = "2201B"
INVALID_LOGARITHM: Final = "2201E"
INVALID_POWER: Final = "2201F"
INVALID_WIDTH_BUCKET: Final = "2201G"
INVALID_PARAMETER: Final = "22023"
INVALID_ESCAPE: Final = "22025"
SUBSCRIPT_ERROR: Final = "2202E"
INVALID_TEXT: Final = "22P02"
UNTRANSLATABLE_CHARACTER: Final = "22P05"

SYNTAX_ERROR: Final = "42601"
AMBIGUOUS_COLUMN: Final = "42702"
UNDEFINED_COLUMN: Final = "42703"
UNDEFINED_OBJECT: Final = "42704"
DUPLICATE_ALIAS: Final = "42712"
AMBIGUOUS_FUNCTION: Final = "42725"
GROUPING_ERROR: Final = "42803"
TYPE_MISMATCH: Final = "42804"
WRONG_OBJECT_TYPE: Final = "42809"
CANNOT_CAST: Final = "42846"
UNDEFINED_FUNCTION: Final = "42883"
UNDEFINED_TABLE: Final = "42P01"
INVALID_COLUMN_REFERENCE: Final = "42P10"
INDETERMINATE_TYPE: Final = "42P18"
INVALID_RECURSION: Final = "42P19"
WINDOWING_ERROR: Final = "42P20"
# Drivers and pools retry on another connection after this.
ADMIN_SHUTDOWN: Final = "57P01"
# A source cannot read a table of its database. PostgreSQL has this class for foreign tables.
UNREADABLE_TABLE: Final = "HV00R"

# The conditions with which an expression can fail for a row, by their names in PostgreSQL's appendix. A view reports them in this order.
CONDITION_NAMES: Final = {
    DIVISION_BY_ZERO: "division by zero",
    INTERVAL_OVERFLOW: "interval field overflow",
    INVALID_FRAME_SIZE: "invalid preceding or following size",
    INVALID_DATETIME: "invalid datetime format",
    INVALID_TEXT: "invalid text representation",
    DATETIME_OVERFLOW: "datetime field overflow",
    OUT_OF_RANGE: "numeric value out of range",
    STRING_TRUNCATION: "string data right truncation",
    INVALID_LOGARITHM: "invalid argument for logarithm",
    INVALID_POWER: "invalid argument for power function",
    INVALID_WIDTH_BUCKET: "invalid argument for width_bucket function",
    INVALID_PARAMETER: "invalid parameter value",
    INVALID_REGULAR_EXPRESSION: "invalid regular expression",
    SUBSTRING_ERROR: "substring error",
    INVALID_ESCAPE: "invalid escape sequence",
    CARDINALITY_VIOLATION: "cardinality violation",
    UNTRANSLATABLE_CHARACTER: "untranslatable character",
    NULL_NOT_ALLOWED: "null value not allowed",
    SUBSCRIPT_ERROR: "array subscript error",
    INVALID_NTILE: "invalid argument for ntile function",
    INVALID_NTH_VALUE: "invalid argument for nth_value function",
}

# Python's own library has one class for all of these, so only its messages distinguish them.
_PYTHON_MESSAGES: Final = (
    (DATETIME_OVERFLOW, re.compile(r"date value out of range|year -?\d+ is out of range|\w+( \d+)? must be in (range )?\d+\.\.")),
    (OUT_OF_RANGE, re.compile(r"math domain error|expected (a \w+ input|a number (in range|between)|argument value)|cannot convert float")),
    (INVALID_PARAMETER, re.compile(r"(non-hexadecimal number found in )?fromhex\(\)")),
)
_TAG: Final = re.compile(r"\[SQLSTATE (\w{5})\] ")


class DataError(ValueError):
    """A function or a cast cannot accept a value."""

    def __init__(self, message: str, *, sqlstate: str = DATA_EXCEPTION) -> None:
        super().__init__(message)
        self.sqlstate = sqlstate


class TimeOverflow(OverflowError):
    """A time or an interval exceeds its type. Any other OverflowError concerns a number."""

    def __init__(self, message: str, *, sqlstate: str = DATETIME_OVERFLOW) -> None:
        super().__init__(message)
        self.sqlstate = sqlstate


def sqlstate_of(error: BaseException | None) -> str | None:
    """An error without a SQLSTATE has that of its cause."""
    if error is None:
        return None
    return getattr(error, "sqlstate", None) or sqlstate_of(error.__cause__) or _of_python_error(error)


def _of_python_error(error: BaseException) -> str | None:
    if isinstance(error, ZeroDivisionError):
        return DIVISION_BY_ZERO
    if type(error) in (ValueError, OverflowError):
        for sqlstate, pattern in _PYTHON_MESSAGES:
            if pattern.match(str(error)):
                return sqlstate
    return OUT_OF_RANGE if isinstance(error, OverflowError | decimal.Overflow) else None


def tagged(text: str, sqlstate: str | None) -> str:
    """For a message that passes through something that carries only text, such as DuckDB or a view's state."""
    return text if sqlstate is None else f"[SQLSTATE {sqlstate}] {text}"


def untagged(text: str) -> tuple[str, str | None]:
    tag = _TAG.search(text)
    return (text, None) if tag is None else (_TAG.sub("", text, count=1), tag[1])
