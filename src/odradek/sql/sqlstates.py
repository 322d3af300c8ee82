"""Finds PostgreSQL's SQLSTATE for an error. Functions raise Python's exceptions with PostgreSQL's wording, so the text decides."""

from __future__ import annotations

import re
from typing import Final

from odradek.sql.errors import SqlError

DATA_EXCEPTION: Final = "22000"
NOT_SUPPORTED: Final = "0A000"
# The SQLSTATE, its condition in PostgreSQL's appendix, and the texts that mean it. The first match counts.
_CONDITIONS: Final = (
    ("22012", "division by zero", r"by zero"),
    ("22015", "interval field overflow", r"interval field value out of range"),
    ("22013", "invalid preceding or following size", r"Invalid RANGE \w+ value"),
    ("22007", "invalid datetime format", r"invalid input syntax for type (date|time|interval)|does not match its template|12-hour clock"),
    ("22P02", "invalid text representation", r"invalid input syntax|is not a JSON value|position \d+ is not an integer"),
    (
        "22008",
        "datetime field overflow",
        r"(field value|timestamp|interval|date value|(year -?\d+|day) is) out of range|\w must be in \d+\.\.|the stride must be",
    ),
    ("22003", "numeric value out of range", r"out of range|overflow|math (range|domain) error|digits on each side|cannot convert float"),
    ("22001", "string data right truncation", r"value too long"),
    ("2201E", "invalid argument for logarithm", r"cannot take logarithm"),
    ("2201F", "invalid argument for power function", r"cannot take square root|this power is undefined"),
    ("2201G", "invalid argument for width_bucket function", r"width_bucket needs"),
    ("22023", "invalid parameter value", r"it has the flags|invalid value for parameter|(time zone|unit) +not recognized|fromhex"),
    ("2201B", "invalid regular expression", r"regular expression is invalid|invalid regular expression"),
    ("22011", "substring error", r"negative substring length"),
    ("22025", "invalid escape sequence", r"escape string must be|must not end with (an )?escape"),
    ("21000", "cardinality violation", r"more than one row"),
    ("22023", "invalid parameter value", r"field position must|step size cannot|a JSON \w+ is required|cannot cast the jsonb value"),
    ("22023", "invalid parameter value", r"JSON object (needs pairs|cannot be)|cannot replace existing|null_value_treatment|format\(\)"),
    ("22P05", "untranslatable character", r"unsupported Unicode escape"),
    ("22004", "null value not allowed", r"(position|threshold|identifier|JSON \w+) must not be null|position \d+ is null"),
    ("2202E", "array subscript error", r"mismatched array dimensions|elements to trim|out of valid range"),
    ("22014", "invalid argument for ntile function", r"ntile must be greater"),
    ("22016", "invalid argument for nth_value function", r"nth_value must be greater"),
)
# The same for an invalid statement. These match the start of a message.
_STATEMENT_CONDITIONS: Final = (
    ("42883", "undefined function", r"Can't find any functions|(Function|Operator) .* does not exist|Cannot compare "),
    ("42883", "undefined function", r"The number of arguments of|Values of the type JSON cannot"),
    ("42725", "ambiguous function", r"(Function|Operator) .* is not unique"),
    ("42702", "ambiguous column", r"Column .* is ambiguous"),
    ("42703", "undefined column", r"Column .* cannot be resolved|Unknown column|Could not find field"),
    ("42P01", "undefined table", r"'.*' is not a valid stream/table name"),
    ("42704", "undefined object", r"Cannot resolve unknown type|The window .* is not defined"),
    ("42712", "duplicate alias", r"FROM has two sources|WITH defines"),
    ("42803", "grouping error", r"Column .* must appear in GROUP BY|The aggregate function \w+ is not allowed|GROUPING accepts only"),
    ("42P20", "windowing error", r"The window function \w+ is not allowed|WINDOW defines|A frame cannot|A window can only"),
    ("42P19", "invalid recursion", r"The recursive CTE .* must be a UNION"),
    ("42P10", "invalid column reference", r"(GROUP|ORDER) BY -?\d+ is out of range|With SELECT DISTINCT|`.*` has \d+ column aliases"),
    ("42846", "cannot coerce", r"Cannot cast type"),
    ("42883", "undefined function", r"The compared types"),
    ("42804", "datatype mismatch", r"\w+ types .* cannot be matched|Column \d+ of the \w+ has the types|Type error in|The column is of"),
    ("42804", "datatype mismatch", r"The (argument|operand|subscript) of .* must be (of type|BOOLEAN)|Subscript expression"),
    ("42809", "wrong object type", r"ANY and ALL need|\w+ is not a function of the kind"),
    ("42P18", "indeterminate datatype", r"Cannot determine the type"),
    ("42601", "syntax error", r"The subquery .*must return one column|(Each query|The compared rows) .*same number|WITH TIES cannot"),
    ("0A000", "feature not supported", r"The table function \w+ is not allowed|The aggregate function \w+ uses only|This distance does"),
)
_STATEMENT_PATTERNS: Final = [(code, re.compile(pattern)) for code, _, pattern in _STATEMENT_CONDITIONS]
_UNSUPPORTED: Final = re.compile(r"(is|are) not supported|is supported only")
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
    if isinstance(error, SqlError):
        for statement_code, pattern in _STATEMENT_PATTERNS:
            if pattern.match(error.message[:_TEXT_LENGTH_MAX]):
                return statement_code
    code = sqlstate_of(error.__cause__) if error.__cause__ is not None else None
    text = error.message if isinstance(error, SqlError) else str(error)
    code = code or sqlstate_of_text(text)
    if code is None and _UNSUPPORTED.search(_QUOTED.sub("", text[-_TEXT_LENGTH_MAX:])):
        return NOT_SUPPORTED
    return code
