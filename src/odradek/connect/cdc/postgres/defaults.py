"""The default values in Debezium's schemas, which are part of the key bytes with JsonConverter. It does no I/O.

A literal is its value. A function call, such as the `nextval` of a serial column, is the zero of the column's type.
"""

from __future__ import annotations

import re
from decimal import ROUND_HALF_UP, Context, Decimal
from typing import Any, Final

from odradek.connect.cdc.postgres.column_values import ColumnReader
from odradek.connect.data.debezium_types import MICRO_TIMESTAMP
from odradek.connect.data.logical_types import INFINITE_DEFAULT_DATES
from odradek.connect.databases.postgres.column_types import ColumnType, TableColumn

_CASTS: Final = r"""(?:::[\w ."]+(?:\([\d,]+\))?[\w ]*)*"""
_LITERAL: Final = re.compile(rf"\(?(?:'((?:[^']|'')*)'|(-?[\d.]+|true|false)){_CASTS}\)?{_CASTS}")
_CALL: Final = re.compile(r"\(?[\w.]+\(.*\)|(?:CURRENT_(?:DATE|TIME|TIMESTAMP)|LOCALTIME(?:STAMP)?)$", re.DOTALL)
_EXACT: Final = Context(prec=2_000, rounding=ROUND_HALF_UP)
# The first number has overflowed in Debezium.
_INFINITE_MICROSECONDS: Final = {"infinity": -9_223_372_036_853_775_810, "-infinity": -(1 << 63)}
# The types whose defaults Debezium reads, with the text that stands for a function call.
_CALL_RESULTS: Final = {
    **dict.fromkeys(("int2", "int4", "int8", "float4", "float8", "bit", "varbit"), "0"),
    **dict.fromkeys(("text", "varchar", "bpchar", "xml", "enum"), ""),
    **dict.fromkeys(("date", "timestamp", "timestamptz"), "1970-01-01"),
    "numeric": "0.0", "bool": "f", "json": "{}", "jsonb": "{}", "time": "00:00:00", "interval": "PT0S",
    "uuid": "00000000-0000-0000-0000-000000000000",
}  # fmt: skip
_ZEROS: Final = _CALL_RESULTS | {
    "numeric": "0", "json": "", "jsonb": "", "uuid": "", "oid": "0", "money": "0", "bytea": "\\x", "array": "{}", "timetz": "00:00:00",
    "point": "(0,0)", "circle": "<(0,0),0>", "line": "{0,1,0}", "lseg": "[(0,0),(1,0)]", "path": "[(0,0),(1,0)]", "box": "(0,0),(1,1)",
    "polygon": "((0,0),(1,0),(0,1))",
}  # fmt: skip


def default_value(column: TableColumn, kind: ColumnType, reader: ColumnReader) -> Any:
    """None if the schema has no default."""
    if column.default is None or column.is_generated or kind.is_domain or kind.name not in _CALL_RESULTS or reader.schema.type == "struct":
        return None
    if literal := _LITERAL.fullmatch(column.default):
        text = literal[2] or literal[1].replace("''", "'")
    elif _CALL.match(column.default):
        text = _CALL_RESULTS[kind.name]
    elif kind.name in ("text", "varchar", "bpchar") and column.default.isidentifier():
        text = column.default  # Debezium takes a keyword such as CURRENT_USER for a string
    else:
        return None
    if kind.name == "date" and text in INFINITE_DEFAULT_DATES:
        return INFINITE_DEFAULT_DATES[text]
    if kind.name.startswith("timestamp") and text in _INFINITE_MICROSECONDS:
        return _INFINITE_MICROSECONDS[text] if reader.schema == MICRO_TIMESTAMP else None
    try:
        return reader.read(text[:1] if kind.name == "bool" else _scaled(text, kind))
    except ValueError, ArithmeticError:
        return None


def zero_value(kind: ColumnType, reader: ColumnReader) -> Any:
    """The value of a required column without a default, in an old row that lacks the column."""
    if kind.name == "timestamptz":
        return "1970-01-01T00:00:00Z"
    value = reader.read(_scaled(_ZEROS.get(kind.name, ""), kind))
    return value | {"extensions": {"type": "path"}} if kind.name == "path" else value


def _scaled(text: str, kind: ColumnType) -> str:
    digits = kind.digits if kind.name == "numeric" else None
    return text if digits is None else f"{Decimal(text).quantize(Decimal(1).scaleb(-digits[1]), context=_EXACT):f}"
