"""The text of a value in a column of `column.text.list`. Dates and times are as the server prints them in UTC, also invalid ones."""

from __future__ import annotations

from datetime import date, datetime, timedelta
from decimal import Decimal
from typing import Any

from odradek.base.java.numbers import shortest_float32
from odradek.connect.cdc.common.envelope import Column
from odradek.connect.cdc.mysql.columns import DATE_TYPES, ColumnType, InvalidDate, fraction_text
from odradek.connect.data.schema import OPTIONAL_STRING, STRING


def text_column(kind: ColumnType, usual: Column) -> Column:
    schema = OPTIONAL_STRING if kind.is_nullable else STRING
    if usual.schema.type == "string" and kind.name not in DATE_TYPES:
        return usual._replace(schema=schema)
    return Column(schema, lambda value: _text(kind, value))


def _text(kind: ColumnType, value: Any) -> str:
    match value:
        case InvalidDate():
            return value.text
        case datetime():
            return value.isoformat(" ", "seconds") + fraction_text(value.microsecond, kind.scale)
        case date():
            return value.isoformat()
        case timedelta():
            minutes, seconds = divmod(abs(value) // timedelta(seconds=1), 60)
            sign = "-" if value < timedelta() else ""
            return f"{sign}{minutes // 60:02}:{minutes % 60:02}:{seconds:02}{fraction_text(abs(value).microseconds, kind.scale)}"
        case bytes():
            return f"0x{value.hex().upper()}"
        case Decimal():
            return f"{value:.{kind.scale}f}"
        case float():
            return repr(shortest_float32(value) if kind.name == "float" else value).removesuffix(".0")
    return f"{value:04}" if kind.name == "year" else str(value)
