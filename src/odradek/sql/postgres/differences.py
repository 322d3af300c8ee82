"""The notices for constructs that have another meaning in ksqlDB's dialect than in PostgreSQL. They depend only on the syntax."""

from __future__ import annotations

import re
from typing import Final

from odradek.sql.syntax import expressions as e
from odradek.sql.syntax import queries as q
from odradek.sql.syntax.parameters import nodes_of
from odradek.sql.syntax.statements import Statement
from odradek.sql.types.sql_types import STRING, Primitive

_TIMES: Final = "a time has milliseconds and no zone, and an offset converts it to UTC"
_TIME_WITH_OFFSET_OR_MICROS: Final = re.compile(r"(\d{4}-\d\d-\d\d[ T])?\d\d:\d\d(:\d\d)?(\.\d{4}|[.\d]* ?[+-]\d\d)")
_CASTS: Final = {
    **dict.fromkeys(("INTEGER", "BIGINT"), "a cast to an integer truncates instead of rounding"),
    **dict.fromkeys(("TIME", "TIMESTAMP", "DATE"), _TIMES),
    "STRING": "a cast to text ignores a length, and formats doubles, times and arrays as Java does",
    "DECIMAL": "NUMERIC without a precision is DECIMAL(38, 12)",
    "BOOLEAN": "a cast of text to BOOLEAN accepts other words",
    "BYTES": "a cast to BYTES does not read PostgreSQL's escapes",
    "ARRAY": "a cast of an array uses ksqlDB's casts for its items",
}
_FUNCTIONS: Final = {
    name: f"{name} {difference}"
    for names, difference in {
        "LOG": "with one argument is the natural logarithm, and the result is a double",
        "REGEXP_REPLACE": "replaces every match, and uses Java's patterns with $1 for a group",
        "SUBSTRING SUBSTR": "counts positions below 1 differently",
        "NOW CURRENT_TIMESTAMP CURRENT_DATE TO_TIMESTAMP": "is in UTC and has no zone",
        "ARRAY_AGG CORR": "of no rows is not NULL",
    }.items()
    for name in names.split()
}


def difference_notices(statement: Statement) -> list[str]:
    found = dict.fromkeys(filter(None, map(_difference, nodes_of(statement))))
    return [f"Unlike in PostgreSQL, {one}. For PostgreSQL's rules, connect to the database standard." for one in found]


def _difference(node: e.Node) -> str | None:
    match node:
        case e.FunctionCall(name) | q.AnalyticCall(name):
            return _FUNCTIONS.get(name)
        case e.Cast(e.Literal(int() | None), target) if target.base in ("INTEGER", "BIGINT"):
            return None
        case e.Cast(operand, target) if not (isinstance(operand, e.Literal) and operand.type == target != STRING):
            return _CASTS.get(target.base)
        case e.Literal(str(text)) if _TIME_WITH_OFFSET_OR_MICROS.match(text):
            return _TIMES
        case e.Literal(_, Primitive("TIME" | "TIMESTAMP")):
            return _TIMES
        case q.OrderItem(descending=True, nulls_first=None):
            return "ORDER BY ... DESC puts NULL last"
        case e.Like(_, pattern, None) if not isinstance(pattern, e.Literal) or "\\" in str(pattern.value):
            return "a backslash in a LIKE pattern is not an escape"
    return None
