"""The notices for constructs that have another meaning in ksqlDB's dialect than in PostgreSQL.

They follow from the syntax and the declared columns, so a notice does not mean that this result differs.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Final

from odradek.sql.language.catalog.model import Source
from odradek.sql.language.syntax import expressions as e
from odradek.sql.language.syntax import queries as q
from odradek.sql.language.syntax.parameters import nodes_of
from odradek.sql.language.syntax.statements import CreateSource, Statement
from odradek.sql.language.types.sql_types import STRING, Primitive

_TIMES: Final = "a time has milliseconds and no zone, and an offset converts it to UTC"
_TIME_WITH_OFFSET_OR_MICROS: Final = re.compile(r"(\d{4}-\d\d-\d\d[ T])?\d\d:\d\d(:\d\d)?(\.\d{4}|[.\d]* ?[+-]\d\d)")
_CASTS: Final = {
    **dict.fromkeys(("INTEGER", "BIGINT"), "a cast to an integer truncates instead of rounding"),
    **dict.fromkeys(("TIME", "TIMESTAMP", "DATE"), _TIMES),
    "STRING": "a cast to text ignores a length, and formats doubles, times and arrays as Java does",
    "DECIMAL": "NUMERIC without a precision is DECIMAL(38, 12)",
    "BOOLEAN": "a cast of text to BOOLEAN accepts other words",
    "BYTES": "a cast to BYTES does not read PostgreSQL's escapes",
    "JSONB": "a cast to JSONB accepts the escape of a NUL character",
    "ARRAY": "a cast of an array uses ksqlDB's casts for its items",
}
_FUNCTIONS: Final = {
    name: f"{name} {difference}"
    for names, difference in {
        "LOG": "with one argument is the natural logarithm, and the result is a double",
        "REGEXP_REPLACE": "replaces every match, and uses Java's patterns with $1 for a group",
        "SUBSTRING SUBSTR": "counts positions below 1 differently",
        "NOW CURRENT_TIMESTAMP CURRENT_DATE TO_TIMESTAMP CONVERT_TZ DATE_TRUNC DATE_PART": "uses UTC times with milliseconds and no zone",
        "ROUND TRUNC CEIL CEILING FLOOR SIGN MOD": "has another type or scale, or rounds halves differently",
        "SQRT CBRT LN LOG10 EXP POW POWER SIN COS TAN COT ASIN ACOS DEGREES RADIANS": "computes with Java's doubles, and never fails",
        "AVG STDDEV STDDEV_POP STDDEV_SAMP VARIANCE VAR_POP VAR_SAMP": "does not return an exact numeric",
        "UPPER LOWER INITCAP": "follows Java for letters such as ß, and only white space separates words",
        "LPAD RPAD LEFT RIGHT SPLIT_PART REPLACE CHR": "treats empty, negative or invalid arguments differently",
        "REGEXP_LIKE REGEXP_SPLIT_TO_ARRAY": "uses Java's patterns",
        "TO_CHAR TO_DATE ENCODE SHA256 ARRAY_LENGTH JSON_ARRAY_LENGTH GENERATE_SERIES": "has other formats and edge cases",
        "TRIM LTRIM RTRIM": "also removes tabs and line breaks",
        "ARRAY_AGG CORR": "of no rows is not NULL",
    }.items()
    for name in names.split()
}
# The types whose operators, comparisons and conversions differ.
_OPERANDS: Final = {
    "DOUBLE": "a double can overflow to Infinity, and a comparison with NaN is false",
    "DECIMAL": "a computed decimal has the same scale in every row",
    "BYTES": "text that is used as BYTES is read as base64",
}
_NAMED_ALIKE: Final = ("COUNT", "SUM", "MIN", "MAX", "AVG")
# The syntax tree does not keep these spellings.
_SPELLINGS: Final = {
    re.compile(r'\b(?i:as) +("[A-Z][A-Z0-9_ ]*"|"?\w*ß)'): "upper-case and unquoted names are shown in lower case, with ss for ß",
    re.compile(r"(?i)(::|\bas )\s*(real|float4)\b"): "REAL is the same as DOUBLE",
    re.compile(r"(?<![\w'])\d++[eE][+-]?\d+\b"): "a number with an exponent is a double instead of a numeric",
}
_QUOTED_NUMBER: Final = re.compile(r"-?(\d*\.\d+|\d+e-?\d+|\d{10,})")


def difference_notices(statement: Statement, sources: Mapping[str, Source], text: str) -> list[str]:
    nodes = list(nodes_of(statement))
    declared = [sources[node.full_name] for node in nodes if isinstance(node, q.SourceRef) and node.full_name in sources]
    types = {column.name: column.type.base for source in declared for column in source.visible_columns}
    found = dict.fromkeys(one for node in nodes for one in (_difference(node), *_operand_differences(node, types)) if one)
    found |= dict.fromkeys(difference for pattern, difference in _SPELLINGS.items() if pattern.search(text))
    if any(isinstance(node, q.AllColumns) for node in nodes) and len(declared) < sum(isinstance(node, q.SourceRef) for node in nodes):
        found["the fields of a topic are shown in lower case"] = None
    return [f"Unlike in PostgreSQL, {one}. For PostgreSQL's rules, connect to the database standard." for one in found]


def _operand_differences(node: e.Node, types: Mapping[str, str]) -> Iterator[str | None]:
    if not isinstance(node, e.Expression) or isinstance(node, e.ColumnRef | e.Literal | e.IsNull | q.OrderItem):
        return
    operands, compares = list(e.children(node)), isinstance(node, e.Comparison | e.Between | e.InList)
    bases = [types.get(one.name) if isinstance(one, e.ColumnRef) else getattr(getattr(one, "type", None), "base", None) for one in operands]
    yield from (_OPERANDS.get(base) for base in bases if base and not (base == "DECIMAL" and (compares or isinstance(node, e.Cast))))
    if isinstance(node, e.Arithmetic) and node.operator in "/%" and not {*bases} <= {"INTEGER", "BIGINT"}:
        yield "a quotient of decimals has fewer digits, and a double divided by zero is Infinity"
    if isinstance(node, e.Arithmetic) and node.operator != "||":
        yield "an overflow or a division by zero does not fail the query"
    if {*bases} != {"STRING"}:
        if isinstance(node, e.Arithmetic) and node.operator == "||":
            yield "|| formats values as Java does"
        if any(isinstance(one, e.Literal) and isinstance(one.value, str) and _QUOTED_NUMBER.fullmatch(one.value) for one in operands):
            yield "a number in quotes does not take the type of the other operand"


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
        case e.Subscript(_, index) if not isinstance(index, e.Literal) or str(index.value).startswith("-"):
            return "a negative subscript counts from the end"
        case e.ArrayConstructor(items) if not all(isinstance(one, e.Literal) for one in items):
            return "an array of arrays is nested instead of multidimensional"
        case q.FieldText():
            return "->> matches a key in any case, and formats values as Java does"
        case q.SelectExpression(value, None) if not isinstance(value, e.ColumnRef) and getattr(value, "name", "") not in _NAMED_ALIKE:
            return "a column without AS can get a name such as ksql_col_0"
        case CreateSource(columns=columns) if any(one.type.base in ("TIME", "TIMESTAMP") for one in columns):
            return _TIMES
        case q.OrderItem(descending=True, nulls_first=None):
            return "ORDER BY ... DESC puts NULL last"
        case e.Like(_, pattern, None) if not isinstance(pattern, e.Literal) or "\\" in str(pattern.value):
            return "a backslash in a LIKE pattern is not an escape"
    return None
