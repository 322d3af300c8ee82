"""The PostgreSQL type of each column of a copy, and its rows in the text format of COPY. It does no I/O."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import repeat
from typing import Any, Final

from odradek.changes.row_text import DAY_US, time_text
from odradek.changes.rows import Column, RowType, Table
from odradek.connect.connectors.targets.sql_target import text_parser
from odradek.connect.copying.shapes import holds_all
from odradek.connect.databases.postgres import text_format
from odradek.values.conversion import Convert, nullable

_NULL: Final = "\\N"
_SPECIAL: Final = re.compile(r"[\\\t\n\r]")
_DIGITS_MAX: Final = 1_000
_TYPES: Final = {
    "boolean": "boolean", "string": "text", "bytes": "bytea", "uuid": "uuid", "json": "jsonb", "date": "date",
    "time": "time without time zone", "timestamp": "timestamp without time zone", "timestamptz": "timestamp with time zone",
    "interval": "interval",
}  # fmt: skip
_INTEGERS: Final = {8: "smallint", 16: "smallint", 32: "integer", 64: "bigint"}
# By kind, the declarations that a column keeps. Every PostgreSQL server has these types.
_KEPT: Final = {
    "string": re.compile(
        r"(character|character varying|bit|bit varying)\(\d{1,8}\)|character varying|bit varying|time(\(\d\))? with time zone|money|xml"
        r"|inet|cidr|macaddr8?|tsvector|tsquery|point|line|lseg|box|path|polygon|circle|(int4|int8|num|date|ts|tstz)range"
    ),
    "boolean": re.compile(r"bit\(1\)"),
    "json": re.compile("json"),
    "time": re.compile(r"time\(\d\) without time zone"),
    "timestamp": re.compile(r"timestamp\(\d\) without time zone"),
    "timestamptz": re.compile(r"timestamp\(\d\) with time zone"),
}
_MYSQL_TEXT: Final = re.compile(r"(?:var)?char\(([1-9]\d{0,4})\)")
_NUMERIC: Final = re.compile(r"numeric\((\d+),(\d+)\)")


def column_type(column: Column, table: Table) -> str:
    """It is spelled as `format_type` spells it. `json` has no equality, so a key gets `jsonb`."""
    item, declaration = column.type.item, column.declaration
    if column.name in table.key and (item or column.type).kind == "json":
        declaration = ""
    if item is None:
        return _scalar_type(column.type, declaration, table.dialect)
    return _scalar_type(item, declaration.removesuffix("[]"), table.dialect) + "[]"


def _scalar_type(row_type: RowType, declaration: str, dialect: str) -> str:
    if dialect == "postgresql" and row_type.kind in _KEPT and _KEPT[row_type.kind].fullmatch(declaration):
        return declaration
    if row_type.kind == "string" and dialect == "mysql" and (found := _MYSQL_TEXT.fullmatch(declaration)):
        return f"character varying({found[1]})"
    match row_type.kind:
        case "int":
            return _INTEGERS[row_type.bits]
        case "float":
            return "real" if row_type.bits == 32 else "double precision"
        case "decimal" if row_type.precision is not None and row_type.precision <= _DIGITS_MAX:
            return f"numeric({row_type.precision},{row_type.scale})"
        case "decimal":
            return "numeric"
    return _TYPES[row_type.kind]


def stores_exactly(existing: str, column: Column, table: Table) -> bool:
    """Whether a column of this type keeps each value as it is, or rejects it. For a domain, `existing` is the base type."""
    wanted, row_type = column_type(column, table), column.type.item or column.type
    if existing == wanted:
        return True
    if existing.endswith("[]") != wanted.endswith("[]"):
        return row_type.kind == "string" and column.type.item is None
    existing = existing.removesuffix("[]")
    if digits := _NUMERIC.fullmatch(existing):
        return holds_all(RowType("decimal", precision=int(digits[1]), scale=int(digits[2])), row_type)
    others = {
        "int": ("smallint", "integer", "bigint", "numeric", "oid"), "decimal": ("numeric",), "json": ("json", "jsonb"), "uuid": ("text",),
    }  # fmt: skip
    is_plain = existing == _TYPES.get(row_type.kind) or existing == column.declaration.removesuffix("[]") != "hstore"
    return row_type.kind == "string" or is_plain or existing in others.get(row_type.kind, ())


_FORMATS: Final[Mapping[str, Convert]] = {
    "boolean": ("0", "1").__getitem__,
    "int": str,
    "float": repr,
    "decimal": str,
    "bytes": lambda data: "\\x" + data.hex(),
    "date": lambda days: text_format.timestamp_text(days * DAY_US),
    "time": time_text,
    "timestamp": text_format.timestamp_text,
    "timestamptz": text_format.timestamp_text,
}


def input_format(row_type: RowType) -> Convert | None:
    """From a non-null value to the input of its type. None for text."""
    if row_type.item is None:
        return _FORMATS.get(row_type.kind)
    format_item = input_format(row_type.item) or str

    def array(items: Sequence[Any]) -> str:
        texts = ("NULL" if item is None else '"' + format_item(item).replace("\\", "\\\\").replace('"', '\\"') + '"' for item in items)
        return "{" + ",".join(texts) + "}"

    return array


def copy_lines(prefix: str, numbers: Sequence[int], columns: Sequence[Column], rows: Sequence[Sequence[Any]]) -> Iterator[str]:
    """Each line starts with `prefix` and its row's number. The values are formatted column by column, which takes fewer steps."""
    texts = [_column_texts(column.type, values) for column, values in zip(columns, zip(*rows, strict=True), strict=True)]
    return map("\t".join, zip(repeat(prefix), map(str, numbers), *texts, strict=False))


def _column_texts(row_type: RowType, values: Sequence[Any]) -> Sequence[str]:
    format_value = input_format(row_type)
    if format_value is not None:
        values = [None if value is None else format_value(value) for value in values]
    if row_type.kind in ("string", "json", "uuid", "bytes", "list") and _SPECIAL.search("".join(filter(None, values))):
        values = [value and value.replace("\\", "\\\\").replace("\t", "\\t").replace("\n", "\\n").replace("\r", "\\r") for value in values]
    return [_NULL if value is None else value for value in values] if None in values else values


def output_parser(row_type: RowType) -> Convert | None:
    if row_type.item is not None:
        parse_item = nullable(output_parser(row_type.item))
        return lambda text: list(map(parse_item, text_format.parse_array(text)))
    return text_format.parse_bytes if row_type.kind == "bytes" else text_parser(row_type)
